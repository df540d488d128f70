# SPDX-License-Identifier: Apache-2.0
"""Generated expressions and aggregates have the results of DuckDB in each path. against_duckdb.py has the rule, and needs packages of its own."""
import os
import subprocess
from pathlib import Path

import pytest

from support.harness import BUILD

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.release]


@pytest.mark.parametrize("seed, count, options", [pytest.param(0, 400, (), marks=pytest.mark.costly, id="0-400"), pytest.param(2, 4000, (), marks=pytest.mark.bulk, id="2-4000"),
                                                  pytest.param(0, 1000, ("--all-years",), marks=pytest.mark.bulk, id="all-years")])
def test_results_are_those_of_duckdb(seed, count, options):
    words = [BUILD / "duckdb-venv/bin/python", Path(__file__).with_name("against_duckdb.py"), "--seed", os.environ.get("SEED", str(seed)), "--count", str(count)]
    done = subprocess.run([*words, *options], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
