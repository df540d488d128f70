# SPDX-License-Identifier: Apache-2.0
"""The tarball on a minimal Debian 13. Needs root."""
import os
import re
import shutil
import sys
from pathlib import Path

import pytest

from debian_13 import fresh as fresh  # a fixture
from support import harness
from test_helm import CERTS, HASH
from test_install import run

pytestmark = [pytest.mark.thebes, pytest.mark.install, pytest.mark.bulk, pytest.mark.timeout(3600), pytest.mark.xdist_group("install")]


@pytest.fixture(scope="module")
def tarball(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tarball")
    run("cpack", "-G", "TGZ", "--config", harness.binary_under_test().parent / "CPackConfig.cmake", "-B", directory)
    (made,) = directory.glob("thebes-*-linux-*.tar.gz")
    return made


@pytest.fixture
def machine(fresh, tarball):
    run("tar", "-C", fresh.root / "usr/local", "--strip-components=1", "--no-same-owner", "-xf", tarball)
    return fresh


def test_executable_needs_only_glibc_and_comes_with_its_licences(machine):
    headers = run("objdump", "-p", machine.root / "usr/local/bin/thebes")
    assert set(re.findall(r"NEEDED +(lib\S+)", headers)) <= {"libc.so.6", "libm.so.6"}
    needed = max(int(minor) for minor in re.findall(r"GLIBC_2\.(\d+)", headers))
    assert f"glibc 2.{needed} or later" in (harness.ROOT / "docs/start/installing.md").read_text()
    licences = machine.root / "usr/local/share/doc/thebes/licences"
    links = set(re.findall(r"\]\(([^)]+)\)", (licences / "README.md").read_text()))
    assert links == {path.name for path in licences.glob("*.txt")} | {"../LICENSE"} and (licences / "../LICENSE").exists()
    assert "links statically" in (licences / "libraft.txt").read_text()
    assert "/usr/local/bin/thebes server -c /etc/thebes/thebes.conf" in (machine.root / "usr/local/lib/systemd/system/thebes.service").read_text()
    assert "is valid" in machine.run("thebes", "server", "-t", "-c", "/usr/local/share/doc/thebes/thebes.conf")


def test_main_job_runs(machine):
    machine.start("")
    machine.run("thebes", "station", "add", "orders")
    machine.run("thebes", "produce", "orders", "first order")
    machine.stop()
    machine.start("")
    assert machine.run("thebes", "consume", "orders", "--group", "billing") == "first order\n"

    machine.run("thebes", "connector", "add", "broker", f"kafka://127.0.0.1:{harness.free_port()}")
    assert "lacks the library librdkafka.so.1: install the package librdkafka1" in machine.run("thebes", "connector", "test", "broker", expect=1)


@pytest.mark.parametrize("authorities", ["etc/ssl/certs/ca-certificates.crt", "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"])
def test_passwords_and_the_authorities_of_the_system_work(machine, authorities):
    shutil.copytree(CERTS, machine.root / "certs")
    machine.start(f'tls {{ cert_file: "/certs/server.pem", key_file: "/certs/server-key.pem" }}\nauthorization {{ user: ann, password: "{HASH}" }}')

    def thebes(user, password, *words, **options):
        return machine.run("thebes", "--tls", "--user", user, "--password", password, *words, **options)

    assert "certificate" in thebes("ann", "second", "station", "ls", expect=1)
    (machine.root / authorities).parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(CERTS / "ca.pem", machine.root / authorities)
    thebes("ann", "wrong", "station", "ls", expect=1)
    thebes("ann", "second", "user", "add", "bob", "--management", input="a long password\n")
    thebes("bob", "a long password", "station", "ls")
    thebes("bob", "a wrong password", "station", "ls", expect=1)


def test_connectors_use_tls_through_the_libraries_of_the_system(tarball, tmp_path):
    """The executable has an OpenSSL of its own. The connectors' tests run with it, on this machine."""
    run("tar", "-C", tmp_path, "--strip-components=1", "-xf", tarball)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")} | {"THEBES_BIN": str(tmp_path / "bin/thebes")}
    run(sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", f"--basetemp={tmp_path}/inner", Path(__file__).parent.parent / "connectors",
        "-k", "test_tls_", env=environment)
