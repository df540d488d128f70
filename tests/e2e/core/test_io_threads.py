# SPDX-License-Identifier: Apache-2.0
"""The setting io_threads. With THEBES_E2E_IO_THREADS all other tests run with threads too (harness.py)."""
import asyncio
import contextlib
import json
import random
import shutil
import signal
import socket
import ssl
import threading
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from websockets.asyncio.client import connect as open_websocket

from exposition import Scrape
from support.harness import IO_THREADS, ROOT, until
from support.hostile_schemas import SOURCES, compiled
from support.replicas import Load, Nodes, all_current, read_all, request

pytestmark = pytest.mark.thebes

CERTS = ROOT / "tests/wire/certs"
THREADS = ("--io_threads", "2", "-m", "-1")
HASH = "$2a$04$mGGQqxOAYRUIu2aVZrnGkOrovoyAc2MziDu5b/eOXW1H/5Q5IkecG"
BOTH = pytest.mark.parametrize("secure", [False, True], ids=["plain", "tls"])


def tls(more="", name="server", directory=CERTS):
    return f'tls {{ cert_file: "{directory}/{name}.pem", key_file: "{directory}/{name}-key.pem", ca_file: "{CERTS}/ca.pem", timeout: 60\n{more} }}\n'


def context(name=None):
    made = ssl.create_default_context(cafile=CERTS / "ca.pem")
    if name:
        made.load_cert_chain(CERTS / f"{name}.pem", CERTS / f"{name}-key.pem")
    return made


def page(server, path):
    with urllib.request.urlopen(server.monitoring + path, timeout=60) as answer:
        return json.load(answer)


class Client:
    """A socket that speaks the protocol, so that a test decides when it reads."""

    def __init__(self, server, secure=False, certificate=None, subject=None):
        self.link = socket.create_connection(("127.0.0.1", server.port), timeout=60)
        with self.link.makefile("rb") as lines:
            assert lines.readline().startswith(b"INFO ")
        if secure:
            self.link = context(certificate).wrap_socket(self.link, server_hostname="localhost", suppress_ragged_eofs=False)
        self.lines = self.link.makefile("rb")
        self.link.sendall(b'CONNECT {"verbose":false,"protocol":1}\r\n' + (b"SUB %b 1\r\n" % subject if subject else b""))

    def __enter__(self):
        self.ping()
        return self

    def __exit__(self, *_):
        self.lines.close()
        self.link.close()

    def line(self):
        while (line := self.lines.readline()) == b"PING\r\n" or line.startswith(b"INFO ") and b'"connect_info"' in line:
            pass
        return line

    def ping(self):
        self.link.sendall(b"PING\r\n")
        assert self.line() == b"PONG\r\n"

    def publish(self, payloads, subject=b"a"):
        self.link.sendall(b"".join(b"PUB %b %d\r\n%b\r\n" % (subject, len(p), p) for p in payloads))

    def receive(self, count):
        return [self.lines.read(int(self.line().split()[-1]) + 2)[:-2] for _ in range(count)]


def payloads(count):
    rng = random.Random(count)
    return [rng.randbytes(rng.choice((0, 10, 100, 3000, 3000, 70_000, 300_000))) for _ in range(count)]


@BOTH
def test_each_subscriber_receives_all_bytes_in_order(make_server, secure):
    server = make_server(*THREADS, config=tls() if secure else "")
    sent = payloads(100)
    with contextlib.ExitStack() as stack, ThreadPoolExecutor() as pool:
        late, *others = [stack.enter_context(Client(server, secure, subject=b"a")) for _ in range(4)]
        reading = [pool.submit(client.receive, len(sent)) for client in others]
        stack.enter_context(Client(server, secure)).publish(sent)
        assert all(result.result() == sent for result in reading)
        assert late.receive(len(sent)) == sent
    threads = [(task / "comm").read_text() for task in Path(f"/proc/{server.process.pid}/task").iterdir()]
    metrics = Scrape(server)
    assert threads.count("thebes-io\n") == metrics.value("thebes_io_threads") == 2 and metrics.value("thebes_loop_cpu_seconds_total") > 0


@BOTH
def test_connections_that_move_to_threads_and_back_lose_nothing(make_server, secure):
    server = make_server("--io_threads", "auto", "-m", "-1", config="failpoints: true\n" + (tls() if secure else ""),
                         env={"THEBES_FAILPOINT": "connections_move_at_random"})
    sent = payloads(40)
    with contextlib.ExitStack() as stack, ThreadPoolExecutor() as pool:
        publisher, *subscribers = [stack.enter_context(Client(server, secure, subject=s)) for s in (None, b"a", b"a")]

        def has_moved_often():
            reading = [pool.submit(client.receive, len(sent)) for client in subscribers]
            publisher.publish(sent)
            assert all(result.result() == sent for result in reading)
            for payload in sent[:10]:
                publisher.publish([payload])
                assert all(client.receive(1) == [payload] for client in subscribers)
            return Scrape(server).value("thebes_conns_moved_to_loop_total") >= 30

        until(has_moved_often, "thirty returns to the loop", seconds=120)


@pytest.mark.release
@pytest.mark.skipif(bool(IO_THREADS), reason="it tests the default of io_threads")
def test_by_default_a_busy_connection_moves_to_a_thread_until_its_load_ends(make_server: Callable) -> None:
    library = compiled("idle_cores.so", [SOURCES / "idle_cores.c"], "-fPIC", "-shared")
    server, has_moved = make_server("-m", "-1", env={"LD_PRELOAD": str(library)}), threading.Event()

    def moves(to: str) -> float:
        return Scrape(server).value(f"thebes_conns_moved_to_{to}_total")

    def saturate_loop(client: Client) -> list[bytes]:
        """Returns the numbers that it has published between the messages without a subscriber."""
        sent, load = [], b"PUB nobody 0\r\n\r\n" * 100_000
        while not has_moved.is_set():
            client.link.sendall(load)
            sent.append(b"%d" % len(sent))
            client.publish(sent[-1:])
        return sent

    with Client(server, subject=b"a") as client, ThreadPoolExecutor() as pool:
        assert Scrape(server).value("thebes_io_threads") == 0
        sending = pool.submit(saturate_loop, client)
        try:
            until(lambda: moves("threads") > 0, "a move to a thread", pause=0.1)
        finally:
            has_moved.set()
        assert client.receive(len(sent := sending.result())) == sent

        until(lambda: moves("loop") == moves("threads"), "the return to the loop", pause=0.1)
        client.ping()


@BOTH
def test_output_is_written_before_the_close(make_server, secure):
    server = make_server(*THREADS, config=tls() if secure else "")
    sent = payloads(60)
    with Client(server, secure, subject=b"a") as client:
        client.publish(sent)
        client.link.sendall(b"WRONG\r\n")
        until(lambda: "WRONG" in server.log_text(), "the error")
        assert client.receive(len(sent)) == sent
        assert client.line() == b"-ERR 'Unknown Protocol Operation'\r\n"
        assert client.lines.read() == b""  # with TLS, an end without close_notify raises


def test_input_that_waits_for_a_login_is_processed_before_its_end(make_server):
    server = make_server(*THREADS, config=f'authorization {{ users: [{{user: bob, password: "{HASH}"}}, {{user: eve, password: x}}] }}\nno_auth_user: eve\n')
    with Client(server) as reader, socket.create_connection(("127.0.0.1", server.port), timeout=60) as writer:
        reader.link.sendall(b"".join(b"SUB a %d\r\n" % sid for sid in range(200)) + b"SUB last 200\r\n")  # more work than a turn has
        reader.ping()
        assert writer.recv(65536).startswith(b"INFO ")
        writer.sendall(b'CONNECT {"verbose":false,"user":"bob","pass":"bobsecret"}\r\n' + b"PUB a 0\r\n\r\n" * 1500 + b"PUB last 1\r\n!\r\n")
        writer.shutdown(socket.SHUT_WR)
        assert reader.receive(200 * 1500 + 1)[-1] == b"!"


def test_certificates_select_users_and_are_reloaded(make_server, tmp_path):
    def present(name):
        for end in (".pem", "-key.pem"):
            shutil.copy(CERTS / f"{name}{end}", tmp_path / f"own{end}")

    def presented():
        with Client(server, True, "client") as client:
            return client.link.getpeercert()["subject"][0][0][1]

    present("server")
    server = make_server(*THREADS, config=tls("verify_and_map: true", "own", tmp_path) + 'authorization { users: [{ user: "CN=client" }] }')
    with Client(server, True, "client") as old, socket.create_connection(("127.0.0.1", server.port)) as unfinished:
        unfinished.sendall(b"\x16\x03\x01\x02\x00\x01")
        [shown] = [c for c in page(server, "/connz?auth=1")["connections"] if c.get("tls_version")]
        assert (shown["authorized_user"], shown["tls_version"], shown["tls_cipher_suite"]) == ("CN=client", "1.3", old.link.cipher()[0])
        with pytest.raises((ssl.SSLError, ConnectionError)), Client(server, True, "stranger"):
            pass
        until(lambda: "TLS handshake error: certificate verify failed" in server.log_text(), "the reason in the log")
        present("server2")
        server.reload()
        until(lambda: presented() == "localhost again", "the new certificate")
        old.ping()


async def test_websocket_over_tls(make_server):
    """Not with websockets.sync: it uses one TLS socket from two threads, and about one of its handshakes in 300 stalls."""
    server = make_server(*THREADS, config=f'websocket {{ listen: "127.0.0.1:-1", compression: true\n{tls()} }}')
    sent = payloads(20)
    expected = b"".join(b"MSG a 1 %d\r\n%b\r\n" % (len(p), p) for p in sent)
    async with open_websocket(server.websocket, ssl=context(), proxy=None, max_size=None, max_queue=None, open_timeout=60) as link:
        assert (await link.recv()).startswith(b"INFO ")
        await link.send(b'CONNECT {"verbose":false}\r\nSUB a 1\r\n' + b"".join(b"PUB a %d\r\n%b\r\n" % (len(p), p) for p in sent))
        received = b""
        while len(received) < len(expected):
            received += await asyncio.wait_for(link.recv(), 60)
        assert received == expected


@BOTH
def test_only_the_subscriber_that_does_not_read_is_a_slow_consumer(make_server, secure):
    server = make_server(*THREADS, config="max_pending: 1MB\nmax_payload: 600KB\n" + (tls() if secure else ""))
    with Client(server, secure, subject=b"a"), Client(server, secure, subject=b"a") as healthy:
        burst = [b"x" * 50_000] * 8
        while "Slow Consumer Detected: MaxPending" not in server.log_text():
            healthy.publish(burst)
            assert healthy.receive(len(burst)) == burst
        healthy.ping()
        assert page(server, "/varz")["slow_consumers"] == 1


def test_shutdown_during_traffic_and_handshakes(make_server):
    def keep_connecting():
        with contextlib.suppress(OSError, AssertionError):
            while True:
                with Client(server, True) as client:
                    client.publish([bytes(1000)] * 300)
                    client.ping()
                    has_published.set()

    server, has_published = make_server(*THREADS, config=tls()), threading.Event()
    with Client(server, True, subject=b"a") as reader, ThreadPoolExecutor() as pool:
        running = [pool.submit(keep_connecting) for _ in range(3)] + [pool.submit(reader.lines.read)]
        assert has_published.wait(60)
        assert server.stop() == 0
        assert [task.result() for task in running][-1].endswith(b"\r\n")


def test_lame_duck(make_server):
    server = make_server(*THREADS, config=tls() + 'lame_duck_grace_period: "1ms"')
    with Client(server, True) as client:
        server.process.send_signal(signal.SIGUSR2)
        assert json.loads(client.line().removeprefix(b"INFO "))["ldm"]
        assert client.lines.read() in (b"", b"PING\r\n")
    assert server.process.wait(timeout=60) == 0


async def test_a_cluster_with_tls_replicates(make_server, connect):
    class SecureNodes(Nodes):
        def text(self, index):
            return super().text(index).replace("cluster { ", f"io_threads: 2\ncluster {{ {tls()}")

    clients = [await connect(node) for node in SecureNodes(make_server).start().nodes]
    assert "error" not in await request(clients[0], "STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"], "num_replicas": 3})
    load = Load(clients)
    await load.advances(100)
    acked = await load.end()
    await all_current(clients[1])
    assert await read_all(clients[2]) == acked


@pytest.mark.bulk
def test_the_doctor_suggests_threads_only_to_a_saturated_loop(make_server):
    """Whether the loop is saturated and a core idle depends on the machine."""
    def findings():
        return [finding for finding in page(server, "/doctor")["findings"] if finding["check"] == "loop_saturated"]

    server = make_server("--io_threads", "0", "-m", "-1")
    assert not findings()
    with Client(server) as client:
        batch = b"PUB a 0\r\n\r\n" * 100_000
        while not (found := findings()) and Scrape(server).value("thebes_loop_cpu_seconds_total") < 12:
            for _ in range(20):
                client.link.sendall(batch)
        assert Scrape(server).value("thebes_loop_busy_percent") > 0
    if not found:
        pytest.skip("the machine has no idle core beside a saturated loop")
    assert found[0]["details"]["busy_percent"] >= 85 and "io_threads: auto" in found[0]["remedy"]
