# SPDX-License-Identifier: Apache-2.0
"""A server whose store is on a tmpfs in a private mount namespace. The test changes its size."""
import contextlib
import shutil
import subprocess

import pytest

from support.harness import Server, until


class ServerOnTmpfs(Server):
    """The namespace belongs to a process that ends with its standard input, so the store outlives kill -9 of the server."""

    def __init__(self, directory, holder, config):
        super().__init__(directory, config=config, jetstream=True)
        self.holder = holder
        self.inside = ["nsenter", "--target", str(holder.pid), "--user", "--mount", "--preserve-credentials", "--wd"]

    def argv(self):
        return self.inside + super().argv()

    def leave_free(self, size):
        def resize():
            """Fails if the server has written more than `size` since the measurement."""
            used = shutil.disk_usage(f"/proc/{self.holder.pid}/root{self.store}").used
            return subprocess.call([*self.inside, "mount", "--options-mode", "ignore", "-o", f"remount,size={used + size}", self.store]) == 0

        until(resize, "the new size of the disk")


@contextlib.contextmanager
def server_on_tmpfs(directory, config):
    (directory / "store").mkdir()
    script = 'mount -t tmpfs -o size=1G,mode=700 store "$0" && echo mounted && exec cat'
    with subprocess.Popen(["unshare", "--map-root-user", "--mount", "sh", "-c", script, directory / "store"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as holder:
        if (line := holder.stdout.readline()) != "mounted\n":
            pytest.skip(f"no mount namespace: {line}")
        server = ServerOnTmpfs(directory, holder, config)
        try:
            yield server.start()
        finally:
            server.end()
    assert "Sanitizer" not in server.log_text() and "runtime error" not in server.log_text(), server.log_text()
