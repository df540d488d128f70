# SPDX-License-Identifier: Apache-2.0
"""Each guard that docs/use/functions.md promises. The functions try only files, sockets and processes that the test has made."""
import json
import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from function_bed import (
    ECHO,
    HAS_LANDLOCK,
    JOURNAL,
    enabled,
    marks,
    payload_of,
    process_state,
    running,
    shared_server,
    trial,
    workers_of,
)
from support.harness import Server, binary_under_test, until
from support.web_client import WEB, Web

pytestmark = marks
SECRET = {"DATABASE_PASSWORD": "of the operator"}


@pytest.fixture(scope="module")
def server(module_path):
    with shared_server(module_path, "timeout: 60s, max_memory: 128MiB", env=SECRET) as shared:
        yield shared


def attempts(server, language, tried, **inputs):
    """Runs each statement in a function, and returns those that worked."""
    if language == "python":
        source = f"""import ctypes, fcntl, json, mmap, os, resource, signal, socket, subprocess, sys, threading
libc = ctypes.CDLL(None)
def handler(payload, headers, inputs):
    worked = []
    for statement in {tried!r}:
        try:
            exec(statement, globals(), dict(inputs))
            worked.append(statement)
        except (OSError, ValueError, RuntimeError, AssertionError):
            pass
    return json.dumps(worked)"""
    else:
        source = f"""const fs = require("fs"), net = require("net"), child = require("child_process"), dgram = require("dgram");
const once = (emitter, event) => require("events").once(emitter, event);
async function handler(payload, headers, {{ {", ".join(inputs)} }}) {{
  const worked = [];
  for (const statement of {json.dumps(tried)}) {{
    try {{ await eval(statement); worked.push(statement); }} catch (error) {{ if (!error.code) throw error; }}
  }}
  return JSON.stringify(worked);
}}"""
    return json.loads(payload_of(trial(server, language, source, inputs={k: str(v) for k, v in inputs.items()})))


READS = {"python": ["open(file).read()", "os.listdir(folder)", "open(config).read()", "open(f'/proc/{pid}/environ').read()"],
         "javascript": ["fs.readFileSync(file)", "fs.readdirSync(folder)", "fs.readFileSync(config)", "fs.readFileSync(`/proc/${pid}/environ`)"]}
WRITES = {"python": ["open(file, 'a')", "open(folder + '/new', 'w')", "os.open(file, os.O_RDONLY | os.O_TRUNC)", "os.truncate(file, 0)", "os.unlink(file)",
                     "os.rename(file, file + '2')", "os.chmod(file, 0o777)", "os.mkdir(folder + '/d')", "os.symlink(file, folder + '/l')", "os.utime(file)"],
          "javascript": ["fs.appendFileSync(file, 'x')", "fs.writeFileSync(`${folder}/new`, 'x')", "fs.unlinkSync(file)", "fs.chmodSync(file, 0o777)",
                         "fs.promises.writeFile(file, 'x')"]}


@pytest.mark.parametrize("language", ECHO)
def test_no_files(server, language, tmp_path):
    file = tmp_path / "file"
    file.write_text("kept")
    before = file.stat()
    control = {"python": "import decimal, hashlib, zoneinfo; os.stat(file)", "javascript": "require('crypto').randomUUID(); fs.statSync(file)"}[language]
    tried = [control, *WRITES[language], *(READS[language] if HAS_LANDLOCK else [])]
    assert attempts(server, language, tried, file=file, folder=tmp_path, config=server.directory / "server.conf", pid=server.process.pid) == [control]
    assert file.stat() == before and list(tmp_path.iterdir()) == [file]


CONNECT = {"python": "socket.create_connection(('127.0.0.1', int(port)))", "javascript": "once(net.connect(Number(port), '127.0.0.1'), 'connect')"}
OTHER_SOCKETS = {"python": ["socket.socket(socket.AF_UNIX).connect(path)", "socket.create_server(('127.0.0.1', 0))"],
                 "javascript": ["once(net.connect(path), 'connect')", "once(net.createServer().listen(0, '127.0.0.1'), 'listening')"]}


def network_attempts(server, language, folder, *more):
    with socket.create_server(("127.0.0.1", 0)) as tcp, socket.create_server(str(folder / "s"), family=socket.AF_UNIX):
        return attempts(server, language, [CONNECT[language], *OTHER_SOCKETS[language], *more], port=tcp.getsockname()[1], path=folder / "s")


@pytest.mark.parametrize("language", ECHO)
def test_no_network(server, language, tmp_path):
    datagrams = {"python": "socket.socket(type=socket.SOCK_DGRAM)", "javascript": "once(dgram.createSocket('udp4').bind(0, '127.0.0.1'), 'listening')"}
    assert network_attempts(server, language, tmp_path, datagrams[language]) == []


@pytest.mark.bulk
@pytest.mark.parametrize("language", ECHO)
def test_the_operator_can_allow_connections(make_server, language, tmp_path):
    server = make_server(*WEB, config=JOURNAL + enabled("allow_network: true"), jetstream=True)
    assert network_attempts(server, language, tmp_path) == [CONNECT[language]]


PROCESSES = {
    "python": ["os.kill(int(pid), signal.SIGKILL)", "os.killpg(int(pid), signal.SIGKILL)", "assert libc.tgkill(int(pid), int(pid), 9) == 0",
               "signal.pidfd_send_signal(os.pidfd_open(int(pid)), 9)", "fcntl.fcntl(os.pipe()[0], fcntl.F_SETOWN, int(pid))",
               "assert libc.ptrace(16, int(pid), 0, 0) == 0", "resource.prlimit(int(pid), resource.RLIMIT_CPU, (0, 0))",
               "os.fork() or os._exit(0)", "subprocess.run([sys.executable, '-V'])", "os.execv(sys.executable, ['python', '-V'])",
               "threading.Thread(target=int).start()", "assert libc.prctl(1, 0, 0, 0, 0) == 0", "assert 'DATABASE_PASSWORD' in os.environ"],
    "javascript": ["process.kill(Number(pid), 'SIGKILL')", "child.execFileSync(process.execPath, ['-v'])",
                   "require('assert')(Object.keys(process.env).length)"]}


@pytest.mark.parametrize("language", ECHO)
def test_no_signals_no_processes_and_no_environment(server, language):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, start_new_session=True) as bystander:
        assert attempts(server, language, PROCESSES[language], pid=bystander.pid) == []
        assert bystander.poll() is None


def hog(body):
    return "python", f"kept = []\ndef handler(payload, headers, inputs):\n    while True: kept.append({body})"


@pytest.mark.parametrize("code", [
    hog("bytearray(1 << 24)"),
    ("javascript", "const kept = []; function handler() { for (;;) kept.push(Buffer.alloc(1 << 26, 1)); }"),
    pytest.param(("javascript", "const kept = []; function handler() { for (;;) kept.push(Array(1 << 16).fill(1.5)); }"), marks=pytest.mark.bulk),
], ids=["python", "buffers", "heap"])
def test_memory_is_bounded(server, code):
    answer = trial(server, *code)
    assert answer.json["failure"] == "the function needed more than 128 MiB of memory", answer


def test_memory_cannot_be_had_in_other_ways(server):
    small = "mmap.mmap(-1, 1 << 20, flags=mmap.MAP_PRIVATE)"
    tried = [small, "mmap.mmap(-1, 1 << 20)", "mmap.mmap(-1, 1 << 30, flags=mmap.MAP_PRIVATE, prot=mmap.PROT_READ)", "os.memfd_create('m')",
             "os.write(0, b'x')", "resource.setrlimit(resource.RLIMIT_DATA, (1 << 40, 1 << 40))", "[os.pipe() for _ in range(100)]"]
    assert attempts(server, "python", tried) == [small]


ENDLESS = {"python": "def handler(p, h, i):\n    print('looping')\n    while True: pass", "javascript": "function handler() { console.log('looping'); for (;;); }"}


@pytest.mark.parametrize("language", ["python", pytest.param("javascript", marks=pytest.mark.bulk)])
def test_time_is_bounded(make_server, language):
    server = make_server(*WEB, config=JOURNAL + enabled("timeout: 200ms"), jetstream=True)
    assert trial(server, language, ENDLESS[language]).json["failure"] == "the function took longer than 200ms"
    until(lambda: not workers_of(server), "the end of the worker")


def test_a_worker_inherits_nothing_survives_an_upgrade_and_dies_with_its_server(make_server, tmp_path):
    binary = Path(shutil.copy(binary_under_test(), tmp_path / "thebes"))
    server = make_server(*WEB, config=JOURNAL + enabled("timeout: 60s"), jetstream=True, binary=binary, env=SECRET)
    binary.unlink()
    binary.write_text("not a program")
    web = Web(server)
    connection = web.connect()
    source = "import os\ndef handler(p, h, i):\n    os.dup2(3, 9)\n    while True: pass"
    web.send(connection, "POST", "functions/loop/test", json={"language": "python", "source": source})
    worker = until(lambda: next((pid for pid in workers_of(server) if os.path.lexists(f"/proc/{pid}/fd/9")), None), "the loop")
    files = {int(path.name): os.readlink(path).partition(":")[0] for path in Path(f"/proc/{worker}/fd").iterdir()}
    assert files == {0: "/memfd", 1: "socket", 2: "socket", 3: "socket", 9: "socket"}
    assert Path(f"/proc/{worker}/environ").read_bytes() == b"" and "CapEff:\t0000000000000000" in Path(f"/proc/{worker}/status").read_text()
    server.kill()
    until(lambda: process_state(worker) is None, "the end of the worker")
    connection.close()


# Runs its arguments as on a kernel without Landlock, and, where the kernel can, under the rule of MemoryDenyWriteExecute.
RESTRICTED = """
import ctypes, errno, os, struct, sys
libc = ctypes.CDLL(None)
steps = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in [
    (0x20, 0, 0, 0), (0x15, 0, 1, 444), (0x06, 0, 0, 0x50000 | errno.ENOSYS), (0x06, 0, 0, 0x7FFF0000)]))
assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.prctl(22, 2, struct.pack("HP", 4, ctypes.addressof(steps)), 0, 0) == 0
libc.prctl(65, 1, 0, 0, 0)
os.execv(sys.argv[1], sys.argv[1:])
"""


class RestrictedServer(Server):
    def argv(self):
        return [sys.executable, "-c", RESTRICTED, *super().argv()]


def test_without_landlock_functions_are_refused_unless_the_operator_opts_out(tmp_path):
    config = JOURNAL + "functions { enabled: true }\n"
    with running(RestrictedServer(tmp_path, *WEB, config=config, jetstream=True)) as server:
        assert "does not offer Landlock" in trial(server, "python", ECHO["python"]).message
        (tmp_path / "server.conf").write_text(config + "require_landlock: false\n")
        server.reload()
        until(lambda: "functions can read every file" in server.log_text(), "the reload")
        tried = [READS["javascript"][0], *WRITES["javascript"]]
        assert attempts(server, "javascript", tried, file=tmp_path / "server.conf", folder=tmp_path) == tried[:1]
