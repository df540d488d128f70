# SPDX-License-Identifier: Apache-2.0
"""The unit of the Debian package, on a Debian 12 that systemd-nspawn boots in a network of its own. Needs root and namespaces."""
import os
import re
import shutil
import subprocess
import uuid
from pathlib import Path

import pytest

from debian_roots import require_containers, root_archive, systemd_cgroups
from support.harness import START_SECONDS, until
from test_install import CONF, make_package, run

pytestmark = [pytest.mark.thebes, pytest.mark.install, pytest.mark.bulk, pytest.mark.timeout(3600), pytest.mark.xdist_group("install")]

# The filter of systemd-nspawn 252 refuses these calls by default.
LANDLOCK_CALLS = "landlock_create_ruleset landlock_add_rule landlock_restrict_self"
SETTINGS = ("PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive", "THEBES_TIMEOUT=60s")


class System:
    """A root directory with systemd as its first process."""

    def __init__(self, directory):
        self.root, self.log = directory / "root", directory / "nspawn.log"
        self.name = f"thebes-{uuid.uuid4().hex[:12]}"
        # systemd-nspawn divides the control group in which it starts, and does not remove the parts.
        self.cgroups = [Path(parent, self.name) for parent in systemd_cgroups()]
        self.nspawn = self.init = None

    def boot(self):
        for cgroup in self.cgroups:
            cgroup.mkdir()
        join = "".join(f"echo $$ >'{cgroup}/cgroup.procs' && " for cgroup in self.cgroups)
        # --register=no and --keep-unit: the machine itself need not run systemd.
        options = ["--boot", "--private-network", "--register=no", "--keep-unit", "--link-journal=no", "--resolv-conf=off", "--console=pipe",
                   f"--directory={self.root}", f"--machine={self.name}", f"--system-call-filter={LANDLOCK_CALLS}"]
        with open(self.log, "wb") as file:
            self.nspawn = subprocess.Popen(["sh", "-c", join + 'exec systemd-nspawn "$@"', "sh", *options], stdin=subprocess.DEVNULL, stdout=file, stderr=file)
        self.init = until(self.find_init, "systemd", pause=0.1)
        self.run("systemctl", "start", "multi-user.target")

    def find_init(self):
        """Returns the pid of systemd once it accepts commands."""
        assert self.nspawn.poll() is None, self.log.read_text()
        children = subprocess.run(["pgrep", "--parent", str(self.nspawn.pid), "--exact", "systemd"], capture_output=True, text=True).stdout.split()
        return next((pid for pid in children if os.path.exists(f"/proc/{pid}/root/run/systemd/private")), None)

    def end(self):
        if self.nspawn and self.nspawn.poll() is None:
            if self.init:
                run("kill", "-KILL", self.init)  # ends all processes of its namespace
            else:
                self.nspawn.terminate()
            self.nspawn.wait(START_SECONDS)
        for cgroup in self.cgroups:
            for path, _, _ in os.walk(cgroup, topdown=False):
                os.rmdir(path)
        shutil.rmtree(self.root)

    def command(self, *argv):
        return ["nsenter", f"--target={self.init}", "--all", "env", "-i", *SETTINGS, *argv]

    def run(self, *argv, **options):
        return run(*self.command(*argv), **options)

    def unit(self, *names):
        """Returns these properties of the unit."""
        values = dict(line.split("=", 1) for line in self.run("systemctl", "show", "thebes", f"--property={','.join(names)}").splitlines())
        return [values[name] for name in names]

    def status(self, pid):
        return dict(re.findall(r"(?m)^(\w+):\t(.*)$", self.run("cat", f"/proc/{pid}/status")))

    def journal(self):
        self.run("journalctl", "--sync")
        return self.run("journalctl", "--unit=thebes", "--output=cat")

    def configure(self, old, new):
        text = (self.root / CONF).read_text()
        assert text.count(old) == 1
        (self.root / CONF).write_text(text.replace(old, new))


@pytest.fixture(scope="module")
def package(module_path):
    require_containers("systemd-container:systemd-nspawn", "procps:pgrep")
    return make_package(module_path)


@pytest.fixture
def system(package, tmp_path):
    """A running system on which dpkg has just installed the package. It has the recommended packages, which apt would install too."""
    needed = [re.sub(r"\(.*?\)|\s", "", run("dpkg-deb", "--field", package, field)) for field in ("Depends", "Recommends")]
    archive = root_archive("systemd", "--variant=essential", f"--include=systemd,{','.join(needed)}")
    made = System(tmp_path)
    made.root.mkdir()
    try:
        run("tar", "-C", made.root, "-xf", archive)
        shutil.copy(package, made.root / "thebes.deb")
        made.boot()
        made.run("dpkg", "--force-unsafe-io", "--install", "/thebes.deb")
        yield made
    finally:
        made.end()


def test_installation_starts_the_unit_as_its_user_and_in_its_sandbox(system):
    assert system.unit("ActiveState", "SubState", "UnitFileState", "NRestarts") == ["active", "running", "enabled", "0"], system.journal()
    system.run("thebes", "station", "add", "orders")  # at once: an active unit is ready
    (pid,) = system.unit("MainPID")
    status = system.status(pid)
    assert set(status["Uid"].split()) == {system.run("id", "--user", "thebes").strip()} != {"0"}
    assert (int(status["CapBnd"], 16), status["NoNewPrivs"]) == (0, "1")
    assert int(status["Seccomp_filters"]) > int(system.status(1)["Seccomp_filters"])
    # In a container systemd starts the unit without its mounts if it cannot make them.
    in_mounts = ("nsenter", f"--target={pid}", "--mount")
    assert "Read-only file system" in system.run(*in_mounts, "touch", "/etc/thebes/new", expect=1)
    journal = system.journal()
    assert "Server is ready" in journal and not re.search(r"\[(WRN|ERR)\]", journal), journal


def test_reload_applies_a_changed_setting(system):
    pid = system.unit("MainPID")
    system.run("thebes", "station", "add", "orders")
    system.run("thebes", "produce", "orders", "x" * 2000)
    system.configure("#max_payload: 1MiB", "max_payload: 1KiB")
    system.run("systemctl", "reload", "thebes")
    until(lambda: "Reloaded" in system.journal(), "the reload", pause=0.1)
    assert "1024" in system.run("thebes", "produce", "orders", "x" * 2000, expect=1)
    assert system.unit("MainPID") == pid


def test_stop_is_clean_and_keeps_messages(system):
    system.run("thebes", "station", "add", "orders")
    system.run("thebes", "produce", "orders", "first order")
    system.run("systemctl", "stop", "thebes")
    journal = system.journal()
    assert system.unit("ActiveState", "Result", "MainPID") == ["inactive", "success", "0"], journal
    assert "lame duck mode" in journal and "Server Exiting" in journal, journal
    system.run("systemctl", "start", "thebes")
    system.run("thebes", "produce", "orders", "second order")
    system.run("systemctl", "restart", "thebes")
    assert system.run("thebes", "consume", "orders", "--group", "cli") == "first order\nsecond order\n"


# Leaves a second after the notice of lame duck mode, and fails unless the server still answers then.
CLIENT = r"""set -e; exec 3<>/dev/tcp/127.0.0.1/4222
await() { until [[ $line == *"$1"* ]]; do read -r -t 60 line <&3; done; }
printf 'CONNECT {"verbose":false,"protocol":1}\r\nPING\r\n' >&3; await PONG; echo connected
await '"ldm":true'; sleep 1; printf 'PING\r\n' >&3; await PONG"""


def test_stop_gives_clients_time_to_leave(system):
    with subprocess.Popen(system.command("bash", "-c", CLIENT), stdout=subprocess.PIPE) as client:
        assert client.stdout.readline() == b"connected\n"
        system.run("systemctl", "stop", "thebes")
    assert client.returncode == 0 and system.unit("ActiveState", "Result") == ["inactive", "success"], system.journal()


def test_killed_server_is_started_again_with_its_messages(system):
    system.run("thebes", "station", "add", "orders")
    system.run("thebes", "produce", "orders", "first order")
    system.run("systemctl", "kill", "--signal=KILL", "thebes")
    until(lambda: system.unit("NRestarts", "ActiveState") == ["1", "active"], "the restart", pause=0.2)
    assert system.run("thebes", "consume", "orders", "--group", "cli") == "first order\n"


def test_functions_run_in_the_sandbox_of_the_unit(system):
    system.configure("#max_workers: 32", "functions { enabled: true }")
    system.run("systemctl", "restart", "thebes")
    sources = {"py": "def handler(payload, headers, inputs):\n    return payload.upper()\n", "js": "exports.handler = payload => payload.toString().toUpperCase();\n"}
    for language, text in sources.items():
        (system.root / f"upper.{language}").write_text(text)
        system.run("thebes", "function", "add", language, f"/upper.{language}")
        assert "FIRST ORDER" in system.run("thebes", "function", "test", language, "first order")
