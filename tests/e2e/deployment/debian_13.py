# SPDX-License-Identifier: Apache-2.0
"""A minimal Debian 13 in a root directory. Needs root."""
import os
import shutil
import subprocess

import pytest

from support import harness
from test_install import run, script


class Debian13:
    def __init__(self, root):
        self.root, self.port, self.server = root, harness.free_port(), None
        root.mkdir()
        run("tar", "-C", root, "-xf", harness.BUILD / "trixie-root.tar")

    def command(self, *argv):
        """Workers need /proc. The mount ends with the command."""
        proxies = [f"{name}={value}" for name, value in os.environ.items() if name.lower().endswith("_proxy")]
        settings = ["PATH=/usr/local/bin:/usr/sbin:/usr/bin", "LC_ALL=C.UTF-8", f"THEBES_URL=localhost:{self.port}", "THEBES_TIMEOUT=60s", *proxies]
        return ["unshare", "--mount", f"--mount-proc={self.root}/proc", "chroot", self.root, "env", "-i", *settings, *argv]

    def run(self, *argv, **options):
        return run(*self.command(*argv), **options)

    def start(self, config):
        (self.root / "etc/hosts").write_text("127.0.0.1 localhost\n")
        (self.root / "thebes.conf").write_text(f'listen: "127.0.0.1:{self.port}"\njetstream {{ store_dir: "/data" }}\njournal {{ slot_size: 8MiB }}\n{config}')
        log = self.root / "log"
        with open(log, "wb") as file:
            self.server = subprocess.Popen(self.command("thebes", "server", "-c", "/thebes.conf"), stdout=file, stderr=file)
        harness.until(lambda: "Server is ready" in log.read_text() or self.server.poll() is not None, "the server")
        assert self.server.poll() is None, log.read_text()

    def stop(self):
        self.server.terminate()
        assert self.server.wait(harness.START_SECONDS) == 0


@pytest.fixture
def fresh(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    script("trixie_root_make")
    made = Debian13(tmp_path / "root")
    yield made
    if made.server:
        made.server.kill()
        made.server.wait()
    shutil.rmtree(made.root)
