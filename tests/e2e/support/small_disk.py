# SPDX-License-Identifier: Apache-2.0
"""Small disks in a private mount namespace, whose size a test changes: a tmpfs for one server, and volumes with ext4."""
import contextlib
import ctypes
import os
import shutil
import subprocess

import pytest

from support.harness import Server, until

CLONE_NEWNS = 0x20000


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


@pytest.fixture
def on_tmpfs(tmp_path):
    with server_on_tmpfs(tmp_path, "journal { slot_size: 1MB, slot_count: 4 }") as server:
        yield server


def run_tool(*argv):
    done = subprocess.run(argv, capture_output=True, text=True)
    if done.returncode:
        raise OSError(f"{argv[0]} fails: {done.stderr.strip()}")
    return done.stdout.strip()


def unshare_mounts():
    """Makes the later mounts of this process end with it, even after kill -9. Call it before any thread starts."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS):
        raise OSError(f"no mount namespace: {os.strerror(ctypes.get_errno())}")
    run_tool("mount", "--make-rprivate", "/")


class Volume:
    """A file system on a loop device. Unlike a tmpfs, it does not count as memory. Raises OSError without root."""

    def __init__(self, path, size):
        self.path, image = path, path.with_suffix(".img")
        path.mkdir()
        try:
            with open(image, "wb") as file:
                file.truncate(size)
            run_tool("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1,nodiscard", image)
            run_tool("mount", "-o", "loop,noinit_itable", image, path)
        finally:
            image.unlink()
        with contextlib.suppress(OSError):  # without this, the image is cached a second time
            run_tool("losetup", "--direct-io=on", run_tool("findmnt", "-n", "-o", "SOURCE", path))

    def resize(self, size):
        """Lets a file take all space beyond `size`."""
        with open(self.path / "ballast", "ab") as file:
            ballast = max(0, shutil.disk_usage(self.path).total - size)
            file.truncate(min(ballast, file.tell()))
            if ballast:
                os.posix_fallocate(file.fileno(), 0, ballast)

    def close(self):
        run_tool("umount", "--lazy", self.path)
