# SPDX-License-Identifier: Apache-2.0
"""A flow's target equals its query, or the flow is refused, or it waits with a reason. SQLite is the oracle.

THEBES_FLOW_ROUNDS=FIRST-LAST selects other rounds, each of ten seeds."""
import collections
import os

import pytest

from flows.equality.rounds import Stage

pytestmark = [pytest.mark.release, pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.costly]
FIRST, LAST = map(int, os.environ.get("THEBES_FLOW_ROUNDS", "1-3").split("-"))


@pytest.mark.parametrize("number", range(FIRST, LAST + 1))
async def test_a_target_equals_its_query(number, tmp_path):
    stage = Stage(number, tmp_path)
    await stage.run()
    print(f"round {number}:", dict(collections.Counter(trial.outcome for trial in stage.trials)))
    if stage.failures:
        pytest.fail("\n".join(stage.failures.values()), pytrace=False)


@pytest.mark.bulk
@pytest.mark.parametrize("bug, symptom", [("bug_filter_keeps_key", "at the end: the table out differs"),
                                          ("bug_redrive_revives_value", "at the end: the table out differs"),
                                          ("bug_flow_ignores_restore", "after the restore of one end")])
async def test_a_planted_bug_is_found(bug, symptom, tmp_path):
    for number in range(20):
        stage = Stage(number, tmp_path / str(number), bug, patience=20)
        await stage.run()
        if stage.failures:
            print(*stage.failures.values(), sep="\n")
            assert any(symptom in report for report in stage.failures.values())
            return
    pytest.fail(f"no seed has found {bug}")
