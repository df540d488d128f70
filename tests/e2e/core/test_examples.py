# SPDX-License-Identifier: Apache-2.0
"""The example programs run as they are, against a server without any configuration."""
import shutil
import subprocess

import pytest

from harness import BUILD, ROOT, run_client

pytestmark = [pytest.mark.jetstream, pytest.mark.other_client]

EXPECTED = "".join(f"stored order {i} as message {i}\n" for i in (1, 2, 3)) + "order 2 is paid\n"
EXAMPLES = ROOT / "examples"


def test_python(server):
    assert run_client([BUILD / "venv" / "bin" / "python", EXAMPLES / "orders.py"], server) == EXPECTED


def test_javascript(server, tmp_path):
    """The packages are found beside the program, as after npm install."""
    shutil.copy(EXAMPLES / "orders.mjs", tmp_path)
    (tmp_path / "node_modules").symlink_to(BUILD / "e2e-node" / "node_modules")
    assert run_client([shutil.which("node"), tmp_path / "orders.mjs"], server) == EXPECTED


def test_go(server):
    assert run_client([BUILD / "tools" / "bin" / "go_example"], server) == EXPECTED


def test_c(server, tmp_path):
    subprocess.run(["cc", "-Wall", "-Werror", EXAMPLES / "orders.c", "-lnats", "-o", tmp_path / "orders"], check=True)
    assert run_client([tmp_path / "orders"], server) == EXPECTED
