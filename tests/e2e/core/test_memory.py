# SPDX-License-Identifier: Apache-2.0
"""Stored messages cost disk space, not memory or start time: after kill -9 the server starts without reading its segments.

With THEBES_TEST_FULL, as in the gate, the test stores 10 million messages and checks the documented memory of the
process. Without it the test stores little in a small journal, and checks the server's own counter, because the memory
of the process depends on how the machine schedules its threads. tests/bench/limits measures the time of the start."""
import asyncio
import contextlib
import json
import os
import signal
import socket
import threading
import time
import urllib.request
from pathlib import Path

import pytest

from support import harness
from support.replicas import Nodes, leader_of
from support.small_disk import server_on_tmpfs
from support.thread_reads import checkpoint_reads, process_reads

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.release, pytest.mark.store_files]

FULL = bool(os.environ.get("THEBES_TEST_FULL"))
MESSAGES = 10_000_000 if FULL else 250_000
UNANSWERED = 4_000_000 if FULL else 1_000_000
RING = "" if FULL else "journal { slot_size: 1MB, slot_count: 4 }"
RING_BYTES = 6 * 64 * 2**20 if FULL else 4 * 10**6
PAYLOAD = b"x" * 128
MIB = 2**20
SANITIZED = harness.is_sanitized()  # the sanitizer's shadow memory would be counted
MEASURES_PROCESS = FULL and not SANITIZED
if SANITIZED:
    UNANSWERED = 100_000


def publish_all(server, subject, count):
    """Publishes without acknowledgements, as fast as the server reads. The PONG at the end shows that it has read everything."""
    one = b"PUB %s %d\r\n%s\r\n" % (subject, len(PAYLOAD), PAYLOAD)
    chunk = one * 1000
    with socket.create_connection(("127.0.0.1", server.port), timeout=300) as s:
        stream = s.makefile("rb")
        stream.readline()
        s.sendall(b'CONNECT {"verbose":false}\r\n')
        for _ in range(count // 1000):
            s.sendall(chunk)
        s.sendall(b"PING\r\n")
        while (line := stream.readline()) != b"PONG\r\n":
            if line == b"PING\r\n":
                s.sendall(b"PONG\r\n")
            assert line.strip() in (b"PING", b"+OK"), line


def anonymous_bytes(pid):
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()
    return sum(int(line.split()[1]) * 1024 for line in lines if line.startswith("Anonymous:"))


def message_memory(server):
    """Returns the server's gauges, among them memory_used and memory_peak."""
    with urllib.request.urlopen(f"{server.monitoring}/varz", timeout=30) as answer:
        return json.load(answer)["thebes"]["now"]


class Peak(threading.Thread):
    """Measures the maximum anonymous memory of a process during the block."""

    def __init__(self, pid):
        super().__init__(daemon=True)
        self.pid, self.bytes, self.over = pid, 0, threading.Event()

    def run(self):
        while not self.over.wait(0.02):
            self.bytes = max(self.bytes, anonymous_bytes(self.pid))

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *exc):
        self.over.set()
        self.join()


def tree_bytes(directory, pattern):
    return sum(harness.read_files(directory, lambda path: path.stat().st_size, pattern).values())


def falls_below(server, bound):
    """Returns the anonymous memory when it is below the limit: freed memory is returned to the system within seconds."""
    def now():
        return anonymous_bytes(server.process.pid)

    if MEASURES_PROCESS:
        harness.until(lambda: now() < bound, f"anonymous memory below {bound} bytes")
    return now()


async def store_messages(server, connect, count):
    js = (await connect(server)).jetstream(timeout=60)
    await js.add_stream(name="S", subjects=["s"])
    publish_all(server, b"s", count)
    await harness.eventually(lambda: js.stream_info("S"), lambda i: i.state.messages >= count, f"{count} messages stored", seconds=300)


async def serve_again(server, connect, count):
    """Starts the server, and returns a client of JetStream once the stream has reported all its messages."""
    js = (await connect(server.start())).jetstream(timeout=60)
    info = await js.stream_info("S")
    assert (info.state.messages, info.state.last_seq) == (count, count)
    return js


async def test_what_is_stored_costs_neither_memory_nor_start(make_server, connect):
    server = make_server("-m", "-1", jetstream=True, config=RING)
    await store_messages(server, connect, MESSAGES)
    before = anonymous_bytes(server.process.pid)
    server.kill()

    segments = tree_bytes(server.store, "*.seg")
    state = tree_bytes(server.store, "state.lmdb")
    js = await serve_again(server, connect, MESSAGES)
    total, background = process_reads(server).bytes, checkpoint_reads(server).bytes
    read, memory = total - background, anonymous_bytes(server.process.pid)
    print(f"{segments / 2**20:.0f} MiB in segments; serving after {read / 2**20:.1f} MiB read; "
          f"anonymous memory {before / 2**20:.1f} MiB when stored, {memory / 2**20:.1f} MiB after the start")
    # The journal, which is searched again after its end; the state store, which is verified twice; libraries.
    assert read < 2 * RING_BYTES + 4 * state + 16 * 2**20
    assert background < RING_BYTES + 4 * state  # a checkpoint copies the journal once
    assert segments > 2 * read, "the bound says nothing"
    assert message_memory(server)["memory_peak"] < 64 * MIB
    if MEASURES_PROCESS:
        assert before < 64 * MIB and memory < 64 * MIB
    # And the messages that were not read exist.
    for seq in (1, MESSAGES // 2, MESSAGES):
        assert (await js.get_msg("S", seq)).data == PAYLOAD


async def test_who_asks_for_no_answer_costs_no_memory(make_server, connect):
    """Four publishers send a million messages as fast as the server reads, without waiting, and the stream keeps a thousand. The amount of data that
    waits for the disk is limited, and memory is returned after the burst."""
    server = make_server("-m", "-1", jetstream=True)
    js = (await connect(server)).jetstream(timeout=60)
    await js.add_stream(name="S", subjects=["s"], max_msgs=1000)
    publishers = [threading.Thread(target=publish_all, args=(server, b"s", UNANSWERED // 4)) for _ in range(4)]
    with Peak(server.process.pid) as peak:
        for p in publishers:
            p.start()
        for p in publishers:
            await asyncio.to_thread(p.join)
    await harness.eventually(lambda: js.stream_info("S"), lambda i: i.state.last_seq == UNANSWERED, "the last message")
    assert message_memory(server)["memory_peak"] < 64 * MIB
    harness.until(lambda: message_memory(server)["memory_used"] < 8 * MIB, "the release of the burst's memory")
    after = falls_below(server, 32 * MIB)
    server.kill()
    server.start()
    js = (await connect(server)).jetstream(timeout=60)
    assert (await js.stream_info("S")).state.messages == 1000
    again = falls_below(server, 16 * MIB)
    print(f"anonymous memory {peak.bytes / 2**20:.1f} MiB at most, {after / 2**20:.1f} MiB when it was over, {again / 2**20:.1f} MiB after a start")
    if MEASURES_PROCESS:
        assert peak.bytes < 64 * MIB


@pytest.mark.skipif(not MEASURES_PROCESS, reason="it measures the process, which needs THEBES_TEST_FULL")
@pytest.mark.parametrize("compression", ["none", "s2"])
async def test_drained_queues_keep_no_messages(make_server, connect, compression):
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=60)
    job = os.urandom(1_000_000)
    for name in (f"q{i}" for i in range(100)):
        await js.add_stream(name=name, retention="workqueue", compression=compression)
        await js.publish(name, job)
        await js.purge_stream(name)
    falls_below(server, 64 * MIB)


def unsent_bytes(server):
    """Returns the size of the server's output in the kernel, which also counts against a container's limit."""
    rows = [line.split() for line in Path(f"/proc/{server.process.pid}/net/tcp").read_text().splitlines()[1:]]
    # The list can repeat a socket if others are opened while it is read.
    by_peer = {row[2]: int(row[4].split(":")[0], 16) for row in rows if int(row[1].split(":")[1], 16) == server.port}
    return sum(by_peer.values())


def test_who_does_not_read_costs_no_more_than_the_budget(make_server):
    """Forty subscribers read nothing, while a publisher sends as much as it can for some seconds."""
    server = make_server("-m", "-1", config="memory_budget: 64MB")
    subscribers = [socket.create_connection(("127.0.0.1", server.port)) for _ in range(40)]
    for s in subscribers:
        s.sendall(b'CONNECT {"verbose":false}\r\nSUB s 1\r\n')
    held = 0
    with socket.create_connection(("127.0.0.1", server.port)) as publisher, Peak(server.process.pid) as peak:
        publisher.settimeout(0.1)
        deadline, rest = time.monotonic() + (5 if FULL else 2), b""
        publisher.sendall(b'CONNECT {"verbose":false}\r\n')
        while time.monotonic() < deadline:
            rest = rest or b"PUB s 1000\r\n%s\r\n" % (b"x" * 1000) * 1000
            try:
                rest = rest[publisher.send(rest):]
            except TimeoutError:
                pass
            held = max(held, unsent_bytes(server))
    print(f"anonymous memory {peak.bytes / 2**20:.1f} MiB at most, in the kernel {held / 2**20:.1f} MiB")
    assert held < len(subscribers) * 2**19
    assert message_memory(server)["memory_peak"] < 96 * MIB
    if MEASURES_PROCESS:
        assert peak.bytes < 96 * MIB
    for s in subscribers:
        s.close()


async def test_a_burst_of_large_messages_is_stored_within_the_budget(tmp_path, connect):
    """Sixty publishers send a message at the same moment, together almost four times the budget.

    The store is on a tmpfs: with so small a budget, the server refuses large messages if a disk stalls for most of a second."""
    budget, count = 16 * MIB, 60
    with server_on_tmpfs(tmp_path, f'http: "127.0.0.1:-1", memory_budget: {budget}') as server:
        await (await connect(server)).jetstream(timeout=60).add_stream(name="S", subjects=["s"])
        publishers = [(await connect(server)).jetstream(timeout=60) for _ in range(count)]
        acks = await asyncio.gather(*(js.publish("s", bytes(1_000_000)) for js in publishers))
        assert sorted(ack.seq for ack in acks) == list(range(1, count + 1))
        assert message_memory(server)["memory_peak"] < 1.25 * budget


async def test_publishers_wait_while_nothing_is_committed(make_server, connect):
    """The followers are paused, which is like a disk that does not answer. The leader stops reading long before its journal is full."""
    nodes = Nodes(make_server, journal="slot_size: 16MB, slot_count: 6").start()
    nc = await connect(nodes[0])
    await nc.jetstream(timeout=30).add_stream(name="S", subjects=["s"], num_replicas=3)
    leader = nodes[await leader_of(nc)]
    for node in nodes.others(leader):
        node.process.send_signal(signal.SIGSTOP)
    try:
        with socket.create_connection(("127.0.0.1", leader.port), timeout=0.5) as publisher, contextlib.suppress(TimeoutError):
            publisher.sendall(b'CONNECT {"verbose":false}\r\n')
            for _ in range(200):
                publisher.sendall(b"PUB s 1\r\nx\r\n" * 5000)
        assert message_memory(leader)["memory_peak"] < 24 * MIB
    finally:
        for node in nodes.others(leader):
            node.process.send_signal(signal.SIGCONT)
