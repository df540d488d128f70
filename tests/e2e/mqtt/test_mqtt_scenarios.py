# SPDX-License-Identifier: Apache-2.0
"""Plays drawn scenarios on Mosquitto and on Thebes, and compares what each client receives (docs/internals/mqtt.md).

THEBES_MQTT_SEEDS=N runs one seed, and THEBES_MQTT_SEEDS=FIRST-LAST several."""
import os
import re
from pathlib import Path

import pytest

from scenarios.brokers import SETUPS
from scenarios.draw import Scenario
from scenarios.search import BATCH_SIZE, Search, report
from support.harness import ROOT, binary_under_test

pytestmark = pytest.mark.thebes


def batches():
    first, _, last = os.environ.get("THEBES_MQTT_SEEDS", "0-249" if os.environ.get("THEBES_TEST_FULL") else "0-11").partition("-")
    seeds = range(int(first), int(last or first) + 1)
    for part in (seeds[at:at + BATCH_SIZE] for at in range(0, len(seeds), BATCH_SIZE)):
        yield pytest.param(part, id=f"{part[0]}-{part[-1]}", marks=pytest.mark.xdist_group(f"mqtt{part[0]}"))


@pytest.fixture(scope="module", params=list(batches()))
def batch(request):
    """The scenarios, and a list for their records, which the set-ups share."""
    return [Scenario(seed) for seed in request.param], []


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("setup", SETUPS)
async def test_clients_receive_the_same_as_from_mosquitto(batch, setup, tmp_path):
    search, (scenarios, references) = Search(tmp_path), batch
    references[:] = references or await search.record(scenarios)
    failed = await search.compare(references, setup)
    if failed:
        smallest = await search.shrink(min(failed, key=lambda player: player.step_count), setup)
        pytest.fail(f"{len(failed)} of {len(scenarios)} seeds differ: {[player.scenario.seed for player in failed]}\n{report(smallest)}\n"
                    f"logs and stores: {tmp_path}\nrepeat: THEBES_MQTT_SEEDS={smallest.scenario.seed} THEBES_BIN={binary_under_test()} "
                    f"build/venv/bin/pytest {Path(__file__).relative_to(ROOT)}", pytrace=False)


@pytest.mark.bulk
async def test_difference_is_found_and_reported_in_few_steps(tmp_path):
    search = Search(tmp_path, "downgrade_qos2_subscribe: true")
    failed = await search.compare(await search.record([Scenario(seed) for seed in range(5)]), "alone")
    smallest = await search.shrink(failed[0], "alone")
    assert [step.action for step in smallest.scenario.steps[:smallest.step_count] if step.device] == ["connect", "subscribe"]
    assert re.search(r"from Mosquitto: \['SUBACK \[.*2.*\n +from Thebes: +\['SUBACK \[[01, ]+\]", report(smallest))


def test_manual_lists_the_differences_that_are_allowed():
    def statements(text):
        return set(re.findall(r"MQTT-\d[\d.]+-\d+", text))

    listed = (ROOT / "docs/use/mqtt-clients.md").read_text().partition("## Differences from Mosquitto\n")[2].partition("\n## ")[0]
    allowed = "".join(path.read_text() for path in (Path(__file__).parent / "scenarios").glob("*.py"))
    assert statements(listed) == statements(allowed) != set()
