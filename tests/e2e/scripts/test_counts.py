# SPDX-License-Identifier: Apache-2.0
"""The check of a release that counts instructions and system calls."""
import json
import subprocess
import sys

import pytest

from support.harness import BUILD, ROOT

pytestmark = [pytest.mark.thebes, pytest.mark.costly]
ROW = "core publish"


def counts(records, *flags):
    """Counts the optimised build, because valgrind cannot run a sanitized one."""
    return subprocess.run([sys.executable, ROOT / "tests/bench/counts", "--thebes", BUILD / "release/thebes", "--rows", ROW, "--records", records, *flags],
                          capture_output=True, text=True)


def failed_counts(result):
    return [what for what in ("instructions", "system calls") for line in result.stdout.splitlines() if what in line and "FAILED" in line]


def test_a_count_that_has_grown_by_five_percent_fails(tmp_path):
    records = tmp_path / "counts.json"
    recording = counts(records, "--record", "first")
    assert recording.returncode == 0, recording.stderr
    recorded = json.loads(records.read_text())["first"][ROW]

    for growths, failed in [((1.03, 1.03), []), ((1.07, 0.5), ["instructions"]), ((0.5, 1.07), ["system calls"])]:
        earlier = {what: count / growth for (what, count), growth in zip(recorded.items(), growths)}
        records.write_text(json.dumps({"first": {ROW: recorded}, "last": {ROW: earlier}}))
        result = counts(records)
        assert (result.returncode, failed_counts(result)) == (len(failed), failed), result.stdout + result.stderr


def test_a_row_without_a_record_fails(tmp_path):
    result = counts(tmp_path / "counts.json")
    assert result.returncode == 1 and "no record" in result.stdout, result.stdout + result.stderr
