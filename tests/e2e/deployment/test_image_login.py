# SPDX-License-Identifier: Apache-2.0
"""The login of the image: the server runs with the Dockerfile's variables, in a directory that stands for the volume."""
import json
import re
import stat
import subprocess

import pytest

from support.cli_run import environment, good, thebes
from support.harness import ROOT, binary_under_test, free_port, until
from support.kube_pod import DIRECT

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

DOCKERFILE = (ROOT / "Dockerfile").read_text()


class Container:
    """The default command, on free ports of loopback."""

    def __init__(self, directory):
        self.data, self.log, self.process = directory / "data", directory / "log", None
        self.data.mkdir()
        self.ports = {port: str(free_port()) for port in ("4222", "8222", "9000")}
        self.url = f"nats://127.0.0.1:{self.ports['4222']}"
        self.env = dict(self.here(word).split("=") for word in re.search(r"^ENV (.*)$", DOCKERFILE, re.M)[1].split())
        self.env["XDG_CONFIG_HOME"] = ""
        self.command = [self.here(word) for word in json.loads(re.search(r"^CMD (.*)$", DOCKERFILE, re.M)[1])]

    def here(self, word):
        places = self.ports | {"0.0.0.0": "127.0.0.1", "/data": str(self.data)}
        return re.sub("|".join(map(re.escape, places)), lambda found: places[found[0]], word)

    def start(self, *flags, **env):
        """Returns whether the server runs."""
        self.stop()
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen([binary_under_test().resolve(), "server", *self.command, *flags], cwd=self.data,
                                            env=environment(self.env | env), stdout=log, stderr=log)
        until(lambda: self.process.poll() is not None or "Server is ready" in self.log.read_text(), "the start")
        return self.process.poll() is None

    def stop(self):
        if self.process and self.process.poll() is None:
            self.process.terminate()
            self.process.wait(60)

    def execute(self, *words):
        return good(thebes(*words, env=self.env))

    def admits(self, *login):
        code, _, error = thebes("pub", "a", "b", "--server", self.url, *login)
        assert code == 0 or re.search("(?i)authorization|password|credentials", error), error
        return code == 0

    def password(self):
        return (self.data / "admin-password").read_text().strip()

    def page(self, port, path):
        with DIRECT.open(f"http://127.0.0.1:{self.ports[port]}{path}", timeout=60) as answer:
            return answer.read().decode()


@pytest.fixture
def container(tmp_path):
    made = Container(tmp_path)
    yield made
    made.stop()


def test_the_first_start_generates_a_password_that_stays_and_is_not_logged(container):
    assert container.start("-DV")
    password = container.password()
    assert re.fullmatch("[0-9a-f]{32}", password)
    assert not container.admits() and container.admits("--user", "admin", "--password", password)
    with pytest.raises(OSError, match="401"):
        container.page("9000", "/api/v1/stations")
    container.execute("queue", "add", "jobs")
    container.execute("produce", "jobs", "first job")
    container.execute("--context", "system", "cluster", "finish-upgrade")

    shown = container.log.read_text() + container.page("8222", "/varz") + container.page("8222", "/connz?auth=1&state=all")
    assert f"{container.data}/admin-password" in shown and password not in shown
    copies = [path for pattern in ("admin*", ".config/*/context/*") for path in container.data.glob(pattern)]
    assert [stat.S_IMODE(path.stat().st_mode) for path in copies] == [0o600] * 4

    assert container.start() and container.password() == password and not container.admits()
    assert container.execute("consume", "jobs", "--group", "workers", "-n", "1") == "first job\n"


def test_a_store_without_users_needs_a_choice(container):
    assert container.start(THEBES_LOGIN="anonymous") and container.admits()
    container.page("9000", "/api/v1/stations")
    container.execute("station", "add", "orders", "--server", container.url)

    assert not container.start() and container.process.returncode == 1
    assert all(f"THEBES_LOGIN={choice}" in container.log.read_text() for choice in ("admin", "anonymous"))
    assert container.start(THEBES_LOGIN="admin") and not container.admits()
    assert container.start() and "orders" in container.execute("station", "ls")


def test_a_configuration_file_and_a_login_by_flags_keep_their_meaning(container):
    (container.data / "own.conf").write_text("journal { slot_size: 8MiB }")
    assert container.start("-c", "own.conf") and container.admits()
    assert container.start("--auth", "secret") and container.admits("--token", "secret")
    assert not list(container.data.glob("admin*"))


def test_a_given_password_replaces_the_stored_one_and_a_file_can_include_it(container):
    password = '12 "a\\b" $c #\''
    assert container.start("-js=false")
    assert container.start("-js=false", THEBES_ADMIN_PASSWORD=password) and container.password() == password
    (container.data / "own.conf").write_text(f'include "{container.data}/admin.conf"')
    assert container.start("-js=false", "-c", "own.conf")
    assert container.admits("--user", "admin", "--password", password) and not container.admits()


def test_mistakes_stop_the_start(container):
    cluster = ("--cluster", "nats://127.0.0.1:-1", "--cluster_name", "c", "-js=false")
    assert not container.start(*cluster) and "set THEBES_ADMIN_PASSWORD on all" in container.log.read_text()
    for mode in ("", "none"):
        assert not container.start(THEBES_LOGIN=mode) and "expected auto, admin or anonymous" in container.log.read_text()
    (container.data / "admin-password").write_text("\n")
    assert not container.start() and "admin-password: expected a password" in container.log.read_text()
