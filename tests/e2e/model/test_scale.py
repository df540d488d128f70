# SPDX-License-Identifier: Apache-2.0
"""Keeps the search `scale` of scripts/soak working, on a very small node."""
import json
import subprocess
import sys
from pathlib import Path

import pytest

from model.scale.calls import all_calls
from support.harness import ROOT
from support.operations import all_requests, all_routes, monitoring_pages, system_reports

pytestmark = [pytest.mark.release, pytest.mark.jetstream, pytest.mark.thebes]

ROWS = {*all_requests(), *all_routes(), *monitoring_pages(), *system_reports()}


def test_each_row_has_a_call() -> None:
    assert {call.row for call in all_calls()} >= ROWS


@pytest.mark.costly
def test_each_call_gets_its_expected_answer(tmp_path: Path) -> None:
    """A row that needs a body fails here until calls.py has an example. The limits are left to the soak."""
    size = "--nodes 1 --memory 0 --scale 0.002 --calls 2 --idle 0".split()
    subprocess.run([sys.executable, "-m", "model.scale", tmp_path, *size], cwd=ROOT / "tests/e2e")
    results = json.loads((tmp_path / "results.json").read_text())

    assert [(result["name"], finding) for result in results for finding in result["findings"]
            if not finding.startswith(("a turn of the loop took", "one call added"))] == []
    assert {result["row"] for result in results if result["all"]["turn_ms"] > 0} >= ROWS
