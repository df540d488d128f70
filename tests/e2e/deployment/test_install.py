# SPDX-License-Identifier: Apache-2.0
"""The Debian package on a clean Debian 12, and an installation from a clone of the repository.

dpkg installs the package in root directories that are made for these tests. No systemd runs there, so the test starts the command of the
service itself; test_systemd.py runs the unit. Needs root, or sudo without a password.
"""
import os
import re
import shutil
import subprocess

import pytest

from support import harness
from support.shells import check_each_shell

pytestmark = [pytest.mark.thebes, pytest.mark.install, pytest.mark.costly, pytest.mark.timeout(3600), pytest.mark.xdist_group("install")]

CONF = "etc/thebes/thebes.conf"
VERSION = re.search(r"set\(THEBES_VERSION (\S+)\)", (harness.ROOT / "CMakeLists.txt").read_text())[1]


def run(*argv, expect=0, **options):
    """Returns the output of a command. Shows it if the exit code differs."""
    done = subprocess.run([str(a) for a in argv], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, timeout=3000, **options)
    assert done.returncode == expect, f"{' '.join(map(str, argv))} ended with {done.returncode}:\n{done.stdout[-5000:]}"
    return done.stdout


def as_root(*argv):
    return list(argv) if os.geteuid() == 0 else ["sudo", "-n", *argv]


def script(function, *arguments, cwd=harness.ROOT):
    """Calls a function of scripts/lib.sh."""
    return run("bash", "-c", '. scripts/lib.sh; "$@"', "bash", function, *arguments, cwd=cwd)


class Machine:
    """A root directory with the packages that Thebes depends on."""

    def __init__(self, root):
        self.root = root
        self.port = harness.free_port()
        self.server = None

    def run(self, *argv, **options):
        settings = ("env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive", f"THEBES_URL=127.0.0.1:{self.port}")
        return run(*as_root("chroot", str(self.root), *settings, *argv), **options)

    def dpkg(self, *argv):
        return self.run("dpkg", "--force-unsafe-io", *argv)

    def install(self, package):
        run(*as_root("cp", str(package), str(self.root / "thebes.deb")))
        return self.dpkg("--force-confold", "--install", "/thebes.deb")

    def configure(self, old, new):
        """Replaces text in the configuration file, as an administrator does."""
        text = self.run("cat", f"/{CONF}")
        assert text.count(old) == 1
        run(*as_root("tee", str(self.root / CONF)), input=text.replace(old, new))

    def start(self, log):
        """Starts the command of the unit as its user."""
        unit = (self.root / "lib/systemd/system/thebes.service").read_text()
        command, user = (re.search(f"^{key}=(.*)$", unit, re.MULTILINE)[1] for key in ("ExecStart", "User"))
        with open(log, "wb") as f:
            self.server = subprocess.Popen(as_root("chroot", f"--userspec={user}:{user}", str(self.root), *command.split()), stdout=f, stderr=f)
        harness.until(lambda: b"Server is ready" in log.read_bytes() or self.server.poll() is not None, "the installed server")
        assert self.server.poll() is None, log.read_text()

    def stop(self):
        if self.server:
            run(*as_root("kill", str(self.server.pid)))
            assert self.server.wait(harness.START_SECONDS) == 0
            self.server = None


def make_package(directory):
    """Returns the package of the build under test."""
    run("cpack", "-G", "DEB", "--config", harness.binary_under_test().parent / "CPackConfig.cmake", "-B", directory)
    (deb,) = directory.glob("*.deb")
    return deb


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    deb = make_package(tmp_path_factory.mktemp("package"))
    script("install_root_make", deb)
    return deb


@pytest.fixture
def machine(tmp_path, package):
    yield from machine_of(tmp_path)


@pytest.fixture(scope="module")
def installed(module_path, package):
    """A machine with the package, for tests that do not change what is installed."""
    for made in machine_of(module_path):
        made.install(package)
        yield made


def machine_of(directory):
    made = Machine(directory / "root")
    made.root.mkdir()
    try:
        run(*as_root("tar", "-C", str(made.root), "-xf", str(harness.BUILD / "install-root.tar")))
        yield made
    finally:
        if made.server and made.server.poll() is None:
            run(*as_root("kill", "-9", str(made.server.pid)))
            made.server.wait()
        run(*as_root("rm", "-rf", str(made.root)))


def earlier(package, directory):
    """Returns a package of an earlier version, whose configuration file has another comment."""
    tree = directory / "earlier"
    run("dpkg-deb", "--raw-extract", package, tree)
    for name, old, new in (("DEBIAN/control", r"(?m)^Version: .*$", "Version: 0.0.1"), (CONF, r"\A", "# Earlier version.\n")):
        (tree / name).write_text(re.sub(old, new, (tree / name).read_text()))
    run("dpkg-deb", "--root-owner-group", "--build", tree, directory / "earlier.deb")
    return directory / "earlier.deb"


def test_package_follows_the_policy_of_debian(package):
    run("lintian", "--allow-root", "--fail-on", "error,warning", package)


def test_package_contains_libraft_and_has_the_notices_of_its_libraries(package, installed):
    assert "libraft" not in run("dpkg-deb", "--field", package, "Depends")
    contained = re.findall(r"(?m)^(\w+)\|.*\|all$", (harness.ROOT / "packaging/libraries.txt").read_text())
    notices = installed.run("cat", "/usr/share/doc/thebes/copyright")
    assert "libraft" in contained and re.findall(r"(?m)^Files: (\w+)/", notices) == contained


def test_installed_service_and_commands_work(installed, tmp_path):
    machine = installed
    assert machine.run("stat", "-c", "%U:%G %a", "/var/lib/thebes") == "thebes:thebes 700\n"
    assert machine.run("stat", "-c", "%U:%G %a", f"/{CONF}") == "root:thebes 640\n"
    machine.run("systemd-analyze", "verify", "thebes.service")
    assert "is valid" in machine.run("thebes", "server", "-t", "-c", f"/{CONF}")
    machine.configure("#port: 4222", f"port: {machine.port}")
    machine.start(tmp_path / "log")
    machine.run("thebes", "station", "add", "orders")
    machine.run("thebes", "produce", "orders", "first order")
    assert machine.run("thebes", "consume", "orders", "--group", "cli") == "first order\n"
    assert re.match(r"\[\d+\] \[INF\] ", (tmp_path / "log").read_text()), "the journal adds the time"
    machine.stop()


def test_installed_documents_name_existing_files(installed):
    for page, words in (("thebes", ("station add NAME", "--retention", "--jetstream")), ("thebes.conf", ("max_payload", "jetstream.limits"))):
        text = installed.run("man", "--warnings", page)
        assert all(word in text for word in words) and " warning: " not in text, text[:2000]
        files = re.findall(r"^ +(/[\w/.]+)$", text.partition("\nFILES")[2] or text.partition("\nSYNOPSIS")[2].partition("\nDESC")[0], re.MULTILINE)
        assert files
        for name in files:
            assert (installed.root / name[1:]).exists(), name
    documents = installed.root / "usr/share/doc/thebes"
    links = [(path, link) for path in documents.rglob("*.md") for link in re.findall(r"\]\(([^)#:]+)[^):]*\)", path.read_text())]
    assert links and [(path, link) for path, link in links if not (path.parent / link).exists()] == []
    assert (documents / "operate/upgrade.md", "../CHANGELOG.md") in links


def test_completion_in_each_shell(installed, tmp_path):
    share = installed.root / "usr/share"
    scripts = {"bash": share / "bash-completion/completions/thebes", "zsh": share / "zsh/vendor-completions/_thebes",
               "fish": share / "fish/vendor_completions.d/thebes.fish"}
    for shell, script in scripts.items():
        assert installed.run("thebes", "completion", shell) == script.read_text()
    check_each_shell(tmp_path, **scripts)


def test_upgrade_and_removal_keep_data_and_changed_configuration(machine, package, tmp_path):
    machine.install(earlier(package, tmp_path))
    machine.configure("#port: 4222", f"port: {machine.port}")
    machine.start(tmp_path / "log")
    machine.run("thebes", "station", "add", "orders")
    machine.run("thebes", "produce", "orders", "before the upgrade")
    machine.run("chown", "root:root", f"/{CONF}")  # as in version 0.2
    machine.run("chmod", "644", f"/{CONF}")
    machine.install(package)
    assert machine.run("stat", "-c", "%U:%G %a", f"/{CONF}") == "root:thebes 640\n"
    assert f"\nport: {machine.port}\n" in machine.run("cat", f"/{CONF}")
    machine.stop()
    machine.start(tmp_path / "log")
    assert machine.run("thebes", "consume", "orders", "--group", "cli") == "before the upgrade\n"
    machine.stop()

    machine.dpkg("--remove", "thebes")
    assert not (machine.root / "usr/bin/thebes").exists() and (machine.root / CONF).exists()
    assert "Stored messages are kept in /var/lib/thebes" in machine.dpkg("--purge", "thebes")
    assert not (machine.root / "etc/thebes").exists()
    machine.run("test", "-e", "/var/lib/thebes/jetstream/state.lmdb")
    machine.install(package)
    machine.configure("#port: 4222", f"port: {machine.port}")
    machine.start(tmp_path / "log")
    assert "orders" in machine.run("thebes", "station", "ls")
    machine.stop()


@pytest.mark.bulk
def test_clone_of_the_repository_builds_and_installs(tmp_path):
    """Nothing depends on files outside the repository."""
    clone, target = tmp_path / "clone", tmp_path / "target"
    run("git", "clone", "--quiet", "--depth", "1", f"file://{harness.ROOT}", clone)
    script("preset_build", "release", "thebes", "thebes_packaging", cwd=clone)
    run("cmake", "--install", clone / "build/release", "--prefix", "/usr", env={**os.environ, "DESTDIR": str(target)})
    assert run(target / "usr/bin/thebes", "version").startswith("thebes: v")
    run(target / "usr/bin/thebes", "server", "-t", "-c", target / CONF)
    assert (target / "lib/systemd/system/thebes.service").exists()

    (target / CONF).write_text("port: 4711\n")
    run("cmake", "--install", clone / "build/release", "--prefix", "/usr", env={**os.environ, "DESTDIR": str(target)})
    assert (target / CONF).read_text() == "port: 4711\n"
    run("cmake", "--install", clone / "build/release", "--prefix", tmp_path / "home")
    run(tmp_path / "home/bin/thebes", "server", "-t", "-c", tmp_path / "home" / CONF)
    shutil.rmtree(clone)
