# SPDX-License-Identifier: Apache-2.0
"""One node: its process in a network namespace, and its disk."""
import json
import os
import shutil
import signal
import subprocess
import urllib.error
import urllib.request

from network import Unavailable, command
from support.powercut import Rig

TMPFS_BYTES = 4 << 30
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Machine:
    def __init__(self, network, index, directory, binary, failpoint=None):
        self.network, self.index, self.binary, self.failpoint = network, index, binary, failpoint
        self.name = f"n{index}"
        self.url = f"nats://{network.address(index)}:4222"
        self.directory = directory / self.name
        self.disk = self.directory / "disk"
        self.store = self.disk / "store"
        self.log = self.directory / "server.log"
        self.disk.mkdir(parents=True)
        self.process = self.rig = None
        self.is_tmpfs = self.is_full = self.is_paused = False
        routes = ", ".join(f'"nats://{network.address(i)}:6222"' for i in range(len(network.hosts)))
        # A small journal makes checkpoints and installs frequent. Without advertised addresses a client stays with its node.
        (self.directory / "server.conf").write_text(f"""server_name: {self.name}
            listen: "0.0.0.0:4222"
            http: "0.0.0.0:8222"
            max_payload: 64KB
            failpoints: {"true" if failpoint else "false"}
            jetstream {{ store_dir: "{self.store}", max_file_store: 2GB }}
            journal {{ slot_size: 1MB, slot_count: 4 }}
            cluster {{ name: chaos, listen: "0.0.0.0:6222", routes: [{routes}], no_advertise: true
                       authorization {{ user: node, password: chaos }} }}
            """)

    # ---- the process ----

    def start(self):
        env = {**os.environ, **(self.rig.env() if self.rig else {})}
        if self.failpoint:
            env["THEBES_FAILPOINT"] = self.failpoint
        argv = [*self.network.inside(self.network.hosts[self.index]), "setpriv", "--pdeathsig", "KILL",
                self.binary, "server", "-c", self.directory / "server.conf"]
        with open(self.log, "ab") as log:
            self.log_start = log.tell()
            self.process = subprocess.Popen(argv, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def exit_code(self):
        """Returns the exit code of a process that has ended by itself, else None."""
        return self.process.poll() if self.process else None

    def has_served(self):
        """Returns whether the last start was completed."""
        return b"Server is ready" in self.log.read_bytes()[self.log_start:]

    def kill(self):
        """Does nothing to a process that has ended by itself, so that exit_code reports it."""
        if self.process and self.process.poll() is None:
            self.process.kill()
            self.process.wait()
            self.process, self.is_paused = None, False

    def pause(self):
        if self.process:
            self.process.send_signal(signal.SIGSTOP)
            self.is_paused = True

    def heal(self):
        if self.is_full:
            self.resize(TMPFS_BYTES)
        if self.is_paused:
            self.process.send_signal(signal.SIGCONT)
        if not self.process:
            self.start()
        self.is_full = self.is_paused = False

    def trouble(self):
        """Returns the error of /healthz, None if the node is ready."""
        try:
            with HTTP.open(f"http://{self.network.address(self.index)}:8222/healthz", timeout=5):
                return None
        except urllib.error.HTTPError as error:
            return json.load(error)["error"]
        except OSError as error:
            return str(error)

    def last_lines(self, count=3):
        return " | ".join(self.log.read_text(errors="replace").splitlines()[-count:])

    # ---- the disk ----

    def record_writes(self):
        """Allows cut_power. The sanitizers do not allow the preloaded library."""
        if b"__asan_init" in self.binary.read_bytes():
            raise Unavailable("the binary has sanitizers")
        self.rig = Rig(self.store, self.disk)
        self.rig.log = self.directory / "undo.log"  # not on the disk, which may be full

    def cut_power(self, seed, keep=None):
        self.kill()
        if self.is_full:
            self.resize(TMPFS_BYTES)
        if self.rig:
            self.rig.cut(seed, keep)

    def mount_tmpfs(self):
        command("mount", "-t", "tmpfs", "-o", f"size={TMPFS_BYTES}", "chaos", self.disk)
        self.is_tmpfs = True

    def resize(self, size):
        command("mount", "-o", f"remount,size={size}", self.disk)

    def fill_disk(self, free_bytes):
        while True:
            used = shutil.disk_usage(self.disk).used
            try:
                self.resize(used + free_bytes)
                break
            except Unavailable:
                if shutil.disk_usage(self.disk).used <= used:  # else the node has written more meanwhile
                    raise
        self.is_full = True

    def replace_disk(self):
        self.cut_power(0, keep="all")
        shutil.rmtree(self.store)
        self.store.mkdir()

    def damage_file(self, rng):
        """Damages a file of the store, and returns a description. Each folder is equally likely."""
        files = sorted(path for path in self.store.rglob("*") if path.is_file() and path.stat().st_size)
        folder = rng.choice(sorted({path.parent for path in files}))
        path = rng.choice([path for path in files if path.parent == folder])
        how, at = rng.choice(["bit", "bit", "page", "truncated", "deleted"]), rng.randrange(path.stat().st_size)
        with open(path, "r+b") as file:
            if how == "bit":
                os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, at)[0] ^ 1 << rng.randrange(8)]), at)
            elif how == "page":
                os.pwrite(file.fileno(), bytes(min(4096, path.stat().st_size - at // 4096 * 4096)), at // 4096 * 4096)
            elif how == "truncated":
                file.truncate(at)
            else:
                path.unlink()
        return f"{path.relative_to(self.store)} {how} at {at}"

    def end(self, keeps_files):
        self.kill()
        if self.is_tmpfs:
            if keeps_files:
                shutil.copytree(self.store, self.directory / "store-of-tmpfs")
            command("umount", self.disk)
