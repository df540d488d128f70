# SPDX-License-Identifier: Apache-2.0
"""The example programs run as they are, against a server without any configuration, with the queue that they name."""
import shutil
import subprocess

import pytest

from support.cli_run import good, thebes
from support.harness import BUILD, ROOT, run_client

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.other_client]

EXPECTED = ["image 1 is done", "image 2 failed: the disk is busy", "image 2 is done", "image 3 is done"]
EXAMPLES = ROOT / "examples"


@pytest.fixture(autouse=True)
def queue(server):
    good(thebes("station", "add", "jobs", "--queue", "--retry-delay", "10ms", "--server", server.url()))


def test_python(server):
    assert sorted(run_client([BUILD / "venv" / "bin" / "python", EXAMPLES / "jobs.py"], server).splitlines()) == EXPECTED


def test_javascript(server, tmp_path):
    """The packages are found beside the program, as after npm install."""
    shutil.copy(EXAMPLES / "jobs.mjs", tmp_path)
    (tmp_path / "node_modules").symlink_to(BUILD / "e2e-node" / "node_modules")
    assert sorted(run_client([shutil.which("node"), tmp_path / "jobs.mjs"], server).splitlines()) == EXPECTED


def test_go(server):
    assert sorted(run_client([BUILD / "tools" / "bin" / "go_example"], server).splitlines()) == EXPECTED


def test_c(server, tmp_path):
    subprocess.run(["cc", "-Wall", "-Werror", EXAMPLES / "jobs.c", "-lnats", "-pthread", "-o", tmp_path / "jobs"],
                   check=True)
    assert sorted(run_client([tmp_path / "jobs"], server).splitlines()) == EXPECTED
