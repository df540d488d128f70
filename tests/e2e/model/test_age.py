# SPDX-License-Identifier: Apache-2.0
"""Keeps the search `age` of scripts/soak working, with very small turns."""
import json
import subprocess
import sys

import pytest

from connectors.connector_tools import WEED
from model.age_figures import ALLOWANCES, growths
from support.harness import ROOT, until

pytestmark = [pytest.mark.release, pytest.mark.jetstream, pytest.mark.thebes]


@pytest.mark.bulk
@pytest.mark.timeout(1200)
@pytest.mark.skipif(not WEED.exists(), reason="needs SeaweedFS")
def test_a_turn_after_a_killed_one_finds_only_a_real_loss(tmp_path):
    argv, folder, path = [sys.executable, "-m", "model.age", tmp_path, "--rounds", "3", "--size", "40"], ROOT / "tests/e2e", tmp_path / "model.json"
    with subprocess.Popen(argv, cwd=folder) as killed:
        try:
            until(lambda: killed.poll() is not None or (path.exists() and json.loads(path.read_text())["rounds_begun"] > 1), "the second round", 600)
        finally:
            killed.kill()
    assert killed.returncode == -9

    assert subprocess.run(argv, cwd=folder).returncode == 0
    model = json.loads(path.read_text())
    assert "r1" in model["rounds"] and all(model["turns"][0][name] > 0 for name in ("segments_mib", "state_mib", "memory_mib", "processor_ms"))

    path.write_text(json.dumps(model | {"rounds": [*model["rounds"], "never-written"]}))
    turn = subprocess.run(argv, cwd=folder, stdout=subprocess.PIPE, text=True)
    assert turn.returncode == 1 and turn.stdout.count("is missing or changed: 1, such as never-written") == 10, turn.stdout


@pytest.mark.parametrize("values, is_finding", [
    ([1, 50, 900, 200, 210, 190, 220, 230, 200], False),  # the warm-up does not count
    ([200, 200, 200, 200, 200, 200, 900, 200, 900], False),  # space that is freed late
    ([200, 200, 200, 200, 200, 200, 900, 900], False),  # too early to say
    ([40 * turn for turn in range(14)], True),
])
def test_costs_must_level_off(values, is_finding):
    for name in ALLOWANCES:
        turns = [dict.fromkeys(ALLOWANCES, 1) | {"rounds": 40 * number, name: value} for number, value in enumerate(values, 1)]
        assert [text.split()[0] for text in growths(turns)] == [name] * is_finding
