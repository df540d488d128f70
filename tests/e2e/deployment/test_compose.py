# SPDX-License-Identifier: Apache-2.0
"""The files for Docker Compose. Compose itself resolves them. Each service then runs as a process in a network namespace, with its volumes mounted at
their places, and with the user, the entry point and the health check of the Dockerfile. No image is built."""
import json
import os
import re
import shutil
import subprocess
import urllib.request
from pathlib import Path

import pytest

from deployment_tools import output, tool
from support.harness import ROOT, binary_under_test, until
from support.kube_pod import DIRECT
from test_hosts import hosts_file, network  # noqa: F401

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.chart, pytest.mark.bulk]

DOCKERFILE = (ROOT / "Dockerfile").read_text()
ENTRYPOINT = json.loads(re.search(r"^ENTRYPOINT (.*)$", DOCKERFILE, re.M)[1])
HEALTHCHECK = json.loads(re.search(r"^HEALTHCHECK .*\n +CMD (.*)$", DOCKERFILE, re.M)[1])
USER = re.search(r"^USER (.*)$", DOCKERFILE, re.M)[1]


class Container:
    """Its root is a read-only file system with the programs of this machine."""

    def __init__(self, name, service, directory, address, enter):
        self.service, self.address, self.process = service, address, None
        self.log, root = directory / f"{name}.log", directory / name
        binds = {"/usr": "/usr", "/dev": "/dev", "/proc": "/proc", "/etc/hosts": directory / "hosts", "/opt/thebes": binary_under_test().resolve()}
        writable = {"/dev", "/proc"}
        for volume in service["volumes"]:
            source = volume["source"]
            if volume["type"] == "volume":  # Docker gives it the owner of the image's folder
                source = directory / "volumes" / source
                source.mkdir(parents=True)
                os.chown(source, *map(int, USER.split(":")))
            binds[volume["target"]] = source
            if not volume.get("read_only"):
                writable.add(volume["target"])
        for target, source in binds.items():
            place = root / target[1:]
            place.parent.mkdir(parents=True, exist_ok=True)
            place.mkdir() if Path(source).is_dir() else place.touch()
        for link in ("bin", "lib", "lib64"):
            (root / link).symlink_to(f"usr/{link}")
        assert service["read_only"] and service["cap_drop"] == ["ALL"]
        mounts = [f"mount --bind -o ro {root} {root}"]
        mounts += [f"mount {'--rbind' if target in writable else '--bind -o ro'} {source} {root}{target}" for target, source in binds.items()]
        self.enter = [*enter, shutil.which("unshare"), "--mount", "/bin/sh", "-c", " && ".join([*mounts, 'exec "$@"']), "sh",
                      shutil.which("chroot"), f"--userspec={USER}", root, "setpriv", "--no-new-privs"]
        self.environment = {"PATH": "/opt:/usr/bin:/usr/sbin", **service.get("environment", {})}

    def start(self):
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen([*self.enter, *ENTRYPOINT, *self.service["command"]], env=self.environment, stdout=log, stderr=log)

    def execute(self, *argv, **options):
        return output(*self.enter, *argv, env=self.environment, **options)

    def is_healthy(self):
        assert self.process.poll() is None, self.log.read_text()
        _, *test = self.service.get("healthcheck", {}).get("test", ["CMD", *HEALTHCHECK])
        test = [word.replace("$$", "$") for word in test]
        return subprocess.run([*self.enter, *test], env=self.environment, capture_output=True).returncode == 0

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0, self.log.read_text()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def http(self, path, host, data=None):
        """Requests a page as it arrives through the published port: from another address, and with the name that the browser used."""
        (port,) = [port["target"] for port in self.service["ports"] if port["published"].startswith("900")]
        request = urllib.request.Request(f"http://{self.address}:{port}{path}", data, {"Host": host})
        with DIRECT.open(request, timeout=60) as answer:
            return answer.read().decode()


@pytest.fixture
def up(network, tmp_path):  # noqa: F811
    """up(file): starts the services, and returns them when all are healthy."""
    def start(file):
        services = json.loads(output(tool("docker-compose"), "--file", ROOT / file, "config", "--format", "json"))["services"]
        assert {port["host_ip"] for service in services.values() for port in service["ports"]} == {"127.0.0.1"}, "there are no users"
        hosts_file(tmp_path, services)
        containers = [Container(name, service, tmp_path, network.address(i), network.inside(network.hosts[i]))
                      for i, (name, service) in enumerate(services.items())]
        for container in containers:
            container.start()
            network.undo.callback(container.kill)
        until(lambda: all(container.is_healthy() for container in containers), "the health checks", seconds=120, pause=0.2)
        return containers

    return start


def test_one_node_serves_the_console_and_keeps_its_messages(up):
    (node,) = up("compose.yaml")
    assert "<html" in node.http("/", "127.0.0.1:9000")
    node.execute("thebes", "apply", "-f", "-", input="stations:\n  orders:\n")
    node.execute("thebes", "produce", "orders", "first order")
    node.http("/api/v1/stations/orders/messages", "thebes:9000", b"second order")
    node.stop()
    node.start()
    until(node.is_healthy, "the second start", pause=0.2)
    assert node.execute("thebes", "consume", "orders", "--group", "billing") == "first order\nsecond order\n"


def test_three_nodes_replicate_and_serve_the_console(up):
    first, second, third = nodes = up("compose.cluster.yaml")
    first.execute("thebes", "station", "add", "orders", "--replicas", "3", "--timeout", "60s")
    for number, node in enumerate(nodes):
        assert "<html" in node.http("/", f"localhost:900{number}")
    first.execute("thebes", "produce", "orders", "first order", "--timeout", "60s")
    first.kill()
    second.execute("thebes", "produce", "orders", "second order", "--timeout", "60s", "--server", "nats://thebes-1:4222,nats://thebes-3:4222")
    first.start()
    until(first.is_healthy, "the return of the first node", seconds=120, pause=0.2)
    third.stop()
    assert first.execute("thebes", "consume", "orders", "--group", "cli", "-n", "2", "--timeout", "60s") == "first order\nsecond order\n"
    second.kill()
    until(lambda: not first.is_healthy(), "a node without a majority is not healthy", seconds=120, pause=0.2)
