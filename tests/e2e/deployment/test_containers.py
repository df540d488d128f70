# SPDX-License-Identifier: Apache-2.0
"""The Dockerfile, built by buildah, and its image under runc. Needs root and namespaces.

No registry is used: mmdebstrap makes the base image."""
import os
import re
from pathlib import Path

import pytest

from debian_roots import AUTHORITIES, micromamba, require_containers, root_archive
from image_runner import Image, RuncContainer
from support.harness import ROOT, until
from test_install import VERSION, run

pytestmark = [pytest.mark.thebes, pytest.mark.install, pytest.mark.bulk, pytest.mark.timeout(3600), pytest.mark.xdist_group("install")]

# As in Debian's images.
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
SLIM = [*(f"path-exclude=/usr/share/{name}/*" for name in ("doc", "info", "lintian", "locale", "man")), "path-include=/usr/share/doc/*/copyright"]


class Buildah:
    """Keeps its images in a directory, apart from those of the machine."""

    def __init__(self, directory):
        self.directory = directory

    def run(self, *argv):
        return run("buildah", "--root", self.directory / "storage", "--runroot", self.directory / "state", *argv, env={**os.environ, "TMPDIR": str(self.directory)})

    def add_image(self, name, files):
        self.run("from", "--name", "base", "scratch")
        for target, source in files.items():
            self.run("add", "base", source, target)
        self.run("config", "--env", f"PATH={PATH}", "base")
        self.run("commit", "--rm", "base", name)

    def build(self, *options):
        """With --layers all targets share one compilation. Only Docker's format has a health check."""
        self.run("build", "--pull-never", "--isolation", "chroot", "--layers", "--format", "docker", *options, ROOT)


@pytest.fixture(scope="module")
def buildah(module_path):
    require_containers("buildah:buildah", "runc:runc", "skopeo:skopeo", "umoci:umoci")
    made = Buildah(module_path)
    slim = root_archive("slim", "--variant=minbase", *(f"--dpkgopt={option}" for option in SLIM))
    made.add_image("debian:12-slim", {"/": slim, "/usr/local/share/ca-certificates/machine.crt": AUTHORITIES})
    made.add_image("mambaorg/micromamba:2", {"/bin/micromamba": micromamba()})
    yield made
    made.run("rmi", "--all", "--force")


@pytest.fixture(scope="module")
def image(buildah, module_path):
    source = f"docker-archive:{module_path}/thebes.tar"
    buildah.build("--tag", "thebes")
    buildah.run("push", "thebes", source)
    return Image(source, module_path)


@pytest.fixture
def container(image, tmp_path):
    with RuncContainer(image, tmp_path) as made:
        yield made


def public_ports(pid):
    """Returns the ports on which the network namespace of a process listens at all its addresses."""
    tables = "".join(path.read_text() for path in Path(f"/proc/{pid}/net").glob("tcp*"))
    return {f"{int(port, 16)}/tcp" for port in re.findall(r"(?m)^ *\d+: 0+:(\w+) 0+:0000 0A ", tables)}


def test_server_is_the_first_process_has_no_privileges_and_listens_on_the_exposed_ports(container, image):
    container.start()
    container.await_health()
    status = container.execute("cat", "/proc/1/status")
    assert all(f"{line}\n" in status for line in ("Name:\tthebes", "Uid:" + "\t10001" * 4, "Gid:" + "\t10001" * 4, "CapEff:\t" + "0" * 16)), status
    assert container.execute("id", "--user", "--name") == "thebes\n"
    assert container.execute("thebes", "version").split()[1] == f"v{VERSION}"
    assert container.execute("readlink", "/proc/1/ns/net").strip() != os.readlink("/proc/self/ns/net")
    assert public_ports(container.pid()) == set(image.config["ExposedPorts"])


def test_next_container_has_the_messages_of_the_volume(container):
    container.start()
    container.await_health()
    container.execute("thebes", "station", "add", "orders")
    container.execute("thebes", "produce", "orders", "first order")
    password = container.execute("cat", "/data/admin-password")
    assert container.stop() == 0, container.log.read_text()
    assert (container.volumes["/data"] / "jetstream").exists()
    container.start()
    container.await_health()
    assert container.execute("thebes", "consume", "orders", "--group", "billing") == "first order\n"
    assert container.execute("cat", "/data/admin-password") == password
    assert container.stop() == 0, container.log.read_text()


def test_other_arguments_store_in_the_volume_and_fail_the_health_check_without_its_port(container):
    container.start("-js")
    until(lambda: "Server is ready" in container.log.read_text(), "the server", pause=0.1)
    assert (container.volumes["/data"] / "thebes-data").exists()
    assert not container.is_healthy()


@pytest.mark.soak
def test_target_tarball_writes_only_a_tarball_that_serves(buildah, tmp_path, make_server):
    buildah.build("--target", "tarball", "--output", tmp_path / "out")
    (tarball,) = (tmp_path / "out").iterdir()
    assert tarball.name == f"thebes-{VERSION}-linux-{os.uname().machine}.tar.gz"
    run("tar", "-C", tmp_path, "--strip-components=1", "-xf", tarball)
    assert (tmp_path / "share/doc/thebes/licences/libraft.txt").stat().st_size > 0
    program = tmp_path / "bin/thebes"
    at = ("--server", make_server(binary=program, jetstream=True, config="journal { slot_size: 8MiB }").url(), "--timeout", "60s")
    run(program, "station", "add", "orders", *at)
    run(program, "produce", "orders", "first order", *at)
    assert run(program, "consume", "orders", "--group", "cli", *at) == "first order\n"
