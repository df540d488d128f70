# SPDX-License-Identifier: Apache-2.0
"""Many idle connections on plain sockets: their memory, and the time after which they are closed."""
import resource
import socket
import time
import urllib.request

import nats.errors
import pytest

from support import harness
from support.web_client import WEB

COUNT = 10_000
FILES = COUNT + 500
HALF_LINES = (b"PUB orders.created 1", b'CONNECT {"verbose":false,"name":"hal', b"SUB orders.", b"PUB orders.created 4000\r\n" + b"x" * 20, b"P")


@pytest.fixture
def many_files():
    """Raises the limit of open files for this process, and for the server, which inherits it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard != resource.RLIM_INFINITY and hard < FILES:
        pytest.skip(f"{FILES} open files are needed, {hard} are allowed")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, FILES), hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.fixture
def sockets():
    made = []
    yield made
    for s in made:
        s.close()


def anonymous_bytes(server):
    with open(f"/proc/{server.process.pid}/smaps_rollup") as f:
        return next(int(line.split()[1]) for line in f if line.startswith("Anonymous:")) * 1024


def join(server, sockets, count, text_of):
    for i in range(count):
        s = socket.create_connection(("127.0.0.1", server.port), timeout=20)
        sockets.append(s)
        s.sendall(text_of(i))


def read_all(s):
    """Returns the received bytes until the server closed the connection."""
    got = b""
    while piece := s.recv(65536):
        got += piece
    return got


def server_has_read(server, sockets):
    """Waits until all connections are handled. Input is read in order, so the reply on the last connection comes after the others."""
    with socket.create_connection(("127.0.0.1", server.port), timeout=20) as last:
        last.sendall(b'CONNECT {"verbose":false}\r\nPING\r\n')
        lines = last.makefile("rb")
        while lines.readline() != b"PONG\r\n":
            pass
    for s in sockets:
        assert s.recv(4096).startswith(b"INFO {")


@pytest.mark.thebes
@pytest.mark.release
@pytest.mark.bulk  # measures the memory of the process
def test_ten_thousand_half_lines_cost_little(many_files, sockets, make_server):
    server = make_server()
    if harness.is_sanitized():
        pytest.skip("memory is measured without sanitizers")
    before = anonymous_bytes(server)
    join(server, sockets, COUNT, lambda i: HALF_LINES[i % len(HALF_LINES)])
    server_has_read(server, sockets)
    cost = anonymous_bytes(server) - before
    print(f"{COUNT} connections with half a line each: {cost / 1024 / 1024:.1f} MiB, {cost / COUNT:.0f} bytes each")
    assert cost <= 40 * 1024 * 1024
    for s in sockets:
        s.close()
    sockets.clear()
    # The second group of connections must reuse the memory of the first one.
    join(server, sockets, COUNT // 4, lambda i: b"SUB foo")
    server_has_read(server, sockets)
    assert anonymous_bytes(server) - before <= cost + 4 * 1024 * 1024


@pytest.mark.parametrize("config,half,last", [
    ('authorization { user: a, password: b, timeout: 1 }', b'CONNECT {"user":"a","pa', b"-ERR 'Authentication Timeout'\r\n"),
    ('ping_interval: "300ms"\nping_max: 1', b"PUB orders.created 1", b"PING\r\n-ERR 'Stale Connection'\r\n"),
])
def test_half_a_line_does_not_hold_a_place(sockets, make_server, config, half, last):
    server = make_server(config=config)
    join(server, sockets, 200, lambda i: half)
    for s in sockets:
        assert read_all(s).split(b"\r\n", 1)[1] == last
    harness.until(lambda: socket.create_connection(("127.0.0.1", server.port)).close() is None, "a new connection")


@pytest.mark.thebes
@pytest.mark.jetstream
async def test_idle_clients_leave_descriptors_to_the_store(sockets, make_server, connect, tmp_path):
    """The server may open 300 files, and 400 clients connect: it can still write new segments and read old ones, and
    it answers probes."""
    limited = tmp_path / "thebes-limited"
    limited.write_text(f'#!/bin/sh\nulimit -n 300\nexec "{harness.binary_under_test()}" "$@"\n')
    limited.chmod(0o755)
    server = make_server(*WEB, "-m", "-1", jetstream=True, config="journal { slot_size: 1MB, slot_count: 4 }", binary=limited)
    js = (await connect(server)).jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s"])
    refused = 0
    for _ in range(400):
        s = socket.create_connection(("127.0.0.1", server.port), timeout=20)
        sockets.append(s)
        s.sendall(b'CONNECT {"verbose":false}\r\nPING\r\n')
        lines = s.makefile("rb")
        assert lines.readline().startswith(b"INFO {")
        refused += lines.readline() == b"-ERR 'maximum connections exceeded'\r\n"
    assert 200 < refused < 350
    assert server.log_text().count("Connections are refused: the last 128 file descriptors are reserved") == 1
    for url in f"{server.monitoring}/healthz", f"{server.monitoring}/metrics", server.web:
        with urllib.request.urlopen(url, timeout=30) as answer:
            assert answer.status == 200
    with urllib.request.urlopen(f"{server.monitoring}/doctor", timeout=30) as answer:
        assert b"open_files_limit" in answer.read()
    for _ in range(60):
        await js.publish("s", b"x" * 200_000)
    assert (await js.get_msg("S", 1)).data == b"x" * 200_000
    for s in sockets:
        s.close()

    async def connection():
        try:
            return await connect(server)
        except (OSError, nats.errors.Error):
            return None  # the server has not closed the sockets yet

    await harness.eventually(connection, bool, "a free descriptor")


def test_one_byte_at_a_time_does_not_lengthen_the_login(sockets, make_server):
    """A client that sends single bytes gets no more time than a silent one."""
    server = make_server(config="authorization { user: a, password: b, timeout: 1 }")
    join(server, sockets, 1, lambda i: b"CONNECT ")
    slow = sockets[0]
    slow.settimeout(0.05)
    got, began = b"", time.monotonic()
    while b"Authentication Timeout" not in got:
        assert time.monotonic() - began < 60
        try:
            got += slow.recv(65536)
        except TimeoutError:
            slow.sendall(b" ")
    assert b"-ERR 'Authentication Timeout'" in got
