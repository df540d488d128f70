# SPDX-License-Identifier: Apache-2.0
"""A server process whose log is read line by line, so that tests wait for events and never for a fixed time."""
import contextlib
import ctypes
import json
import os
import re
import select
import signal
import subprocess
import tempfile
import threading
import time

LINE_SECONDS = 60


def until(happened, what):
    deadline = time.monotonic() + LINE_SECONDS
    while not happened():
        if time.monotonic() > deadline:
            raise AssertionError(f"{what}: not within {LINE_SECONDS} s")
        time.sleep(0.005)


def wait_for_file(directory, suffix):
    """Waits for events of the directory, and returns the name of a file that was written and closed."""
    libc = ctypes.CDLL(None, use_errno=True)
    watch = libc.inotify_init1(0)
    libc.inotify_add_watch(watch, directory.encode(), 0x8 | 0x80)  # closed after writing, moved to
    try:
        while True:
            for name in os.listdir(directory):
                with contextlib.suppress(FileNotFoundError):  # a rotation removes old logs
                    if name.endswith(suffix) and os.path.getsize(os.path.join(directory, name)):
                        return name
            if not select.select([watch], [], [], LINE_SECONDS)[0]:
                raise AssertionError(f"no file *{suffix} appeared in {directory}")
            os.read(watch, 4096)
    finally:
        os.close(watch)


class Server:
    """Starts `binary` under the name nats-server on a free port, and waits until it is ready or has ended."""

    def __init__(self, binary, directory, config=None, flags=(), wait=True, stdin=None):
        self.dir = tempfile.mkdtemp(dir=directory)
        self.name = os.path.join(self.dir, "nats-server")
        os.symlink(os.path.realpath(binary), self.name)
        command = [self.name, "-a", "127.0.0.1", "--ports_file_dir", self.dir]
        if "-p" not in flags:
            command += ["-p", "-1"]
        if threads := os.environ.get("THEBES_E2E_IO_THREADS"):
            command += ["--io_threads", threads]
        self.config = os.path.join(self.dir, "server.conf")
        if config is not None:
            self.configure(config)
            command += ["-c", self.config]
        self.lines = []
        self.changed = threading.Condition()
        self.process = subprocess.Popen(command + list(flags), cwd=self.dir, stdin=stdin, stderr=subprocess.PIPE, stdout=subprocess.DEVNULL)
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()
        if wait:
            self.wait_line("Server is ready")
            self.ports = self._read_ports()
            self.port = int(self.ports["nats"][0].rsplit(":", 1)[1])

    def _read(self):
        for line in self.process.stderr:
            with self.changed:
                self.lines.append(line.decode("utf-8", "replace").rstrip("\n"))
                self.changed.notify_all()
        with self.changed:
            self.lines.append(None)
            self.changed.notify_all()

    def _read_ports(self):
        with open(os.path.join(self.dir, wait_for_file(self.dir, ".ports"))) as f:
            return json.load(f)

    def configure(self, config):
        with open(self.config, "w") as f:
            f.write(config if isinstance(config, str) else "\n".join(config) + "\n")

    def wait_line(self, pattern, after=0):
        """Waits for the first line from number `after` on that matches the pattern, and returns the number of the next line."""
        def found():
            for number, line in enumerate(self.lines[after:], after):
                if line is None:
                    raise AssertionError(f"the server ended before it said {pattern!r}:\n" + self.log())
                if re.search(pattern, line):
                    return number + 1
            return 0
        with self.changed:
            number = self.changed.wait_for(found, LINE_SECONDS)
        if not number:
            raise AssertionError(f"the server did not say {pattern!r}:\n" + self.log())
        return number

    def log(self):
        return "\n".join(line for line in self.lines if line is not None)

    def signal(self, number):
        self.process.send_signal(number)

    def wait(self):
        """Returns the exit code. Fails if a sanitizer reported an error, whatever the code is."""
        code = self.process.wait(30)
        self.reader.join(LINE_SECONDS)
        if re.search("runtime error:|(ERROR|WARNING): [A-Za-z]+Sanitizer", self.log()):
            raise AssertionError("a sanitizer has found something:\n" + self.log()[-5000:])
        return code

    def stop(self):
        if self.process.poll() is None:
            self.signal(signal.SIGINT)
        try:
            return self.wait()
        except subprocess.TimeoutExpired:
            self.process.kill()
            return self.wait()
