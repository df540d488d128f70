# SPDX-License-Identifier: Apache-2.0
"""The quickstart and scripts/test on a minimal Debian 13, whose libraft Thebes cannot use. Needs root."""
import shutil

import pytest

from debian_13 import fresh as fresh  # a fixture
from debian_roots import AUTHORITIES, micromamba
from support.harness import ROOT
from test_install import run

pytestmark = [pytest.mark.thebes, pytest.mark.install, pytest.mark.bulk, pytest.mark.timeout(3600)]


@pytest.fixture
def machine(fresh):
    """Has the working tree in /thebes, and the compiler."""
    files = run("git", "ls-files", "-co", "--exclude-standard", cwd=ROOT).splitlines()
    (fresh.root / "thebes").mkdir()
    run("cp", "--parents", "-t", fresh.root / "thebes", *[name for name in files if (ROOT / name).exists()], cwd=ROOT)
    shutil.copy("/etc/hosts", fresh.root / "etc/hosts")
    run("install", "-D", AUTHORITIES, fresh.root / AUTHORITIES.lstrip("/"))
    shutil.copy(micromamba(), fresh.root / "usr/local/bin")
    fresh.run("env", "HOME=/root", "/thebes/scripts/install-toolchain", "gcc", "cmake")
    return fresh


def test_quickstart_runs(machine):
    assert "Messages were produced and consumed" in machine.run("/thebes/scripts/quickstart", "--once")
    assert "libraft" not in machine.run("ldd", "/thebes/build/release/thebes")


@pytest.mark.soak
def test_the_default_tests_run(machine):
    machine.run("env", "HOME=/root", "/thebes/scripts/install-toolchain", "python", "node")
    assert " 0 failed" in machine.run("env", "HOME=/root", "/thebes/scripts/test").splitlines()[-1]
