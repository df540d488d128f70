# SPDX-License-Identifier: Apache-2.0
"""Starts the server under test like a user: the binary with flags or a file, on a free port, with its own store.

THEBES_BIN names the binary. With the path of a nats-server the same tests run against that server:

    THEBES_BIN=/usr/sbin/nats-server build/venv/bin/pytest tests/e2e

THEBES_E2E_IO_THREADS=2 gives that binary two I/O threads, unless a test sets their number. With auto, its connections
move to threads and back at random.
THEBES_E2E_PACKED=1 makes it pack every batch of a stream, by the failpoint all_batches_packed.
"""
import asyncio
import contextlib
import fnmatch
import itertools
import json
import os
import random
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from urllib.parse import urlparse

ROOT = Path(__file__).resolve().parents[3]
BUILD = ROOT / "build"
# Of the presets, only the sanitized one enables planted bugs.
PLANTED_BINARY = Path(os.environ.get("THEBES_PLANTED_BIN", BUILD / "dev/thebes"))
START_SECONDS = 60
ANSWER_SECONDS = 30  # for an answer that must come
IO_THREADS = os.environ.get("THEBES_E2E_IO_THREADS")
PACKED = bool(os.environ.get("THEBES_E2E_PACKED"))
FAILPOINTS = ["all_batches_packed"] * PACKED + ["connections_move_at_random"] * (IO_THREADS == "auto")


def binary_under_test():
    return Path(os.environ.get("THEBES_BIN", BUILD / "release" / "thebes"))


def is_thebes(binary=None):
    return not (binary or binary_under_test()).name.startswith("nats-server")


def nth_seq(number):
    """Returns the sequence of a new stream's message with this number, from 1. In thebes-high-sequences (CMakeLists.txt) they begin above 2^32."""
    return number + (5_000_000_000 if binary_under_test().name == "thebes-high-sequences" else 0)


def is_sanitized():
    """Sanitizers make figures of time and memory meaningless."""
    program = binary_under_test().read_bytes()
    return b"__asan_init" in program or b"__tsan_init" in program


def until(happened, what, seconds=START_SECONDS, pause=0.005):
    """Waits until happened() returns a true value, and returns it. The pause grows with the wait, up to 100 ms, because some checks start a command."""
    started = time.monotonic()
    deadline = started + seconds
    while True:
        result = happened()
        if result:
            return result
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what}: not within {seconds} s")
        time.sleep(max(pause, min(0.1, (time.monotonic() - started) / 10)))


def read_files(directory, read, pattern="*"):
    """Returns {path: read(path)} for the files below a directory. Leaves out files and folders that a running server removes meanwhile."""
    found = {}
    for folder, _, names in os.walk(directory):
        for name in fnmatch.filter(names, pattern):
            with contextlib.suppress(FileNotFoundError):
                found[Path(folder, name)] = read(Path(folder, name))
    return found


async def eventually(ask, is_so, what, seconds=START_SECONDS, pause=0.01):
    """Awaits ask() repeatedly until is_so(answer) is true, and returns that answer."""
    deadline, is_last = time.monotonic() + seconds, False
    while not is_so(answer := await ask()):
        if is_last:
            raise TimeoutError(f"{what}: not within {seconds} s, but {answer}")
        is_last = time.monotonic() > deadline  # a slow answer may show the state from long before the deadline
        await asyncio.sleep(pause)
    return answer


def own_ports():
    """Returns all ports that this process may use, endlessly and in random order. They are below those that the system gives to outgoing connections,
    and each of pytest's parallel processes has others."""
    worker, workers = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0")[2:]), int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", 1))
    ports = list(range(12_000 + worker, 32_000, workers))
    random.SystemRandom().shuffle(ports)
    return itertools.cycle(ports)


PORTS = own_ports()


def free_port():
    """Returns a port that no other test gets, so that a later start of the server can use it again."""
    while True:
        port = next(PORTS)
        with socket.socket() as s:
            try:
                s.bind(("127.0.0.1", port))
                return port
            except OSError:
                pass


class Server:
    """A server process. start() may be called again after kill() or stop(), with the same store and port."""

    start_seconds = START_SECONDS  # also for a stop
    case_failpoints: tuple[str, ...] = ()  # conftest.py sets those that the marks of the running case require

    def __init__(self, directory, *flags, config=None, jetstream=False, binary=None, env=None):
        self.directory = Path(directory)
        self.binary = binary or binary_under_test()
        self.store = self.directory / "store"
        self.log_path = self.directory / "server.log"
        self.flags = list(flags)
        self.env = env or {}
        self.port = free_port()
        self.process = None
        if jetstream:
            self.flags += ["-js", "-sd", str(self.store)]
        if config is not None:
            path = self.directory / "server.conf"
            path.write_text(config)
            self.flags += ["-c", str(path)]

    def argv(self):
        command = [str(self.binary)] + (["server"] if is_thebes(self.binary) else [])
        if IO_THREADS and self.binary == binary_under_test():
            command += ["--io_threads", IO_THREADS]
        return command + ["-a", "127.0.0.1", "-p", str(self.port), "--ports_file_dir", str(self.directory)] + self._start_flags()

    def _failpoints(self) -> list[str]:
        is_under_test = self.binary == binary_under_test() and is_thebes(self.binary)
        return [*FAILPOINTS, *self.case_failpoints] if is_under_test else []

    def _start_flags(self) -> list[str]:
        """Returns the flags of the test. For failpoints, a second file allows them and includes the test's own, which the test may rewrite."""
        flags = list(self.flags)
        if not self._failpoints():
            return flags
        path, text = self.directory / "failpoints.conf", "failpoints: true\n"
        if "-c" in flags:
            at = flags.index("-c")
            own = Path(flags[at + 1])
            path, text = own.with_name(f"failpoints-{own.name}"), f'include "{own.name}"\n{text}'
            del flags[at:at + 2]
        path.write_text(text)
        return [*flags, "-c", str(path)]

    def _environment(self) -> dict[str, str]:
        env = {**os.environ, **self.env}
        if failpoints := self._failpoints():
            env["THEBES_FAILPOINT"] = ",".join(filter(None, [env.get("THEBES_FAILPOINT"), *failpoints]))
        return env

    def start(self):
        self.log = open(self.log_path, "ab")
        self.process = subprocess.Popen(self.argv(), stdout=self.log, stderr=self.log, stdin=subprocess.DEVNULL, env=self._environment())
        try:
            ports = until(self._read_ports, f"the ports file of {self.binary}", self.start_seconds)
        except BaseException:
            self.end()
            raise
        self.port = urlparse(ports["nats"][0]).port
        self.monitoring = next(iter(ports.get("monitoring", [])), None)
        self.web = next(iter(ports.get("web", [])), None)
        self.websocket = next(iter(ports.get("websocket", [])), None)
        self.mqtt = next(iter(ports.get("mqtt", [])), None)
        self.memphis_http = next(iter(ports.get("memphis", [])), None)
        return self

    def _read_ports(self):
        """Returns the content of the ports file when it is complete. Its name contains the program and the process id."""
        if self.process.poll() is not None:
            raise RuntimeError(f"{' '.join(self.argv())} ended with {self.process.returncode}:\n{self.log_text()[-3000:]}")
        for path in self.directory.glob(f"*_{self.process.pid}.ports"):
            try:
                return json.loads(path.read_text())
            except json.JSONDecodeError:
                return None

    def url(self, user=None, password=None):
        credentials = f"{user}:{password}@" if user else ""
        return f"nats://{credentials}127.0.0.1:{self.port}"

    def info(self):
        """Returns the INFO that the server sends to a new client."""
        with socket.create_connection(("127.0.0.1", self.port), timeout=ANSWER_SECONDS) as s:
            return json.loads(s.makefile("rb").readline()[len(b"INFO "):])

    def kill(self):
        """kill -9."""
        self.process.kill()
        self.process.wait()
        self.log.close()

    def again(self):
        """Kills the server (kill -9) and starts it again."""
        self.kill()
        return self.start()

    def stop(self):
        """Sends SIGTERM, as an init system does, and returns the exit code."""
        self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(timeout=self.start_seconds)
        self.log.close()
        return code

    def reload(self):
        self.process.send_signal(signal.SIGHUP)

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def end(self):
        if self.is_running():
            self.kill()

    def log_text(self):
        return self.log_path.read_text(errors="replace")


def run_client(argv, server, env=None, timeout=100, input=None):
    """Runs another program against the server. If it fails, its output is shown with the test."""
    done = subprocess.run([str(a) for a in argv], env={**os.environ, "NATS_URL": server.url(), **(env or {})}, input=input,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=timeout)
    assert done.returncode == 0, f"{' '.join(map(str, argv))} ended with {done.returncode}:\n{done.stdout}\nserver:\n{server.log_text()[-3000:]}"
    return done.stdout


def says_jetstream():
    """Returns whether the INFO of the server under test announces JetStream."""
    with tempfile.TemporaryDirectory() as directory:
        server = Server(directory, jetstream=True).start()
        try:
            return bool(server.info().get("jetstream"))
        finally:
            server.end()
