# SPDX-License-Identifier: Apache-2.0
"""Disk usage under constant load: streams that are never empty use only the space of their live messages, the journal and part of a segment."""
import asyncio

import pytest

from support import harness
from support.replicas import request
from support.store_bytes import filler

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]

MIB = 1 << 20
RING = "journal { slot_size: 8MiB, slot_count: 4 }\n"
PAYLOAD = filler(4000)
LOAD_MIB = 100  # of each stream; more than a segment
BATCH = 50


def stored(server):
    """Returns the disk usage without the journal, whose size is fixed."""
    sizes = harness.read_files(server.store, lambda path: path.stat().st_blocks * 512)
    return sum(size for path, size in sizes.items() if path.parent.name != "journal")


async def blast(server, subject_of, mib):
    """Publishes this amount as fast as the stream acknowledges it. Uses a raw socket, because the client library would take most of the time."""
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port, limit=MIB)
    inbox = f"_answer.{id(writer)}"
    writer.write(b'CONNECT {"verbose":false}\r\nSUB %s 1\r\n' % inbox.encode())
    for at in range(0, mib * MIB // len(PAYLOAD), BATCH):
        for i in range(at, at + BATCH):
            writer.write(f"PUB {subject_of(i)} {inbox} {len(PAYLOAD)}\r\n".encode() + PAYLOAD + b"\r\n")
        answers = 0
        while answers < BATCH:
            line = await reader.readline()
            assert line and not line.startswith(b"-ERR"), line
            if line.startswith(b"PING"):
                writer.write(b"PONG\r\n")
            if line.startswith(b"MSG"):
                answer = await reader.readexactly(int(line.split()[-1]) + 2)
                assert b"error" not in answer, answer
                answers += 1
    writer.close()


async def work(js, stream, done):
    """Acknowledges the received messages, except one in five hundred."""
    sub = await js.pull_subscribe(f"{stream}.>", durable="W", stream=stream)
    while not done.is_set():
        try:
            messages = await sub.fetch(200, timeout=0.5)
        except asyncio.TimeoutError:
            continue
        for message in messages:
            if message.metadata.sequence.stream % 500:
                await message.ack()


async def live_bytes(js, streams):
    return sum([(await js.stream_info(name)).state.bytes for name in streams])


STREAMS = {
    "limited": {"max_msgs": 500},
    "memory": {"max_msgs": 500, "storage": "memory"},
    "young": {"max_age": 1},
    "newest": {"max_msgs": 1},
    "keys": {"max_msgs_per_subject": 1},  # some keys are written once, and remain among many that are updated repeatedly
    "queue": {"retention": "workqueue"},  # some are never acknowledged
}


def subject_of(name):
    return lambda i: f"{name}.once.{i}" if name == "keys" and i % 500 == 0 else f"{name}.{i % 40}"


@pytest.mark.bulk
async def test_what_is_dead_leaves_the_disk(make_server, connect):
    server = make_server(jetstream=True, config=RING)
    js = (await connect(server)).jetstream(timeout=30)
    for name, limits in STREAMS.items():
        await js.add_stream(name=name, subjects=[f"{name}.>"], **limits)
    done, most = asyncio.Event(), 0
    worker = asyncio.ensure_future(work(js, "queue", done))
    load = asyncio.gather(*[blast(server, subject_of(name), LOAD_MIB) for name in STREAMS])
    while not load.done():
        most = max(most, stored(server) - 3 * await live_bytes(js, STREAMS))
        await asyncio.sleep(0.5)
    await load
    done.set()
    await worker
    # A full segment has 64 MiB: all streams together stay below that.
    assert most < 64 * MIB, f"{most / MIB:.0f} MiB more than three times what lives"
    # After the load the space is freed, without another message.
    live = await live_bytes(js, STREAMS)
    await harness.eventually(lambda: asyncio.to_thread(stored, server), lambda n: n < 3 * live + 16 * MIB, f"{live} bytes live", pause=0.2)
    first = (await js.stream_info("keys")).state
    assert (await js.get_msg("keys", first.first_seq)).subject == "keys.once.0"
    server.again()
    js = (await connect(server)).jetstream(timeout=30)
    now = (await js.stream_info("keys")).state
    assert (now.messages, now.first_seq, now.last_seq) == (first.messages, first.first_seq, first.last_seq)
    for i in range(0, LOAD_MIB * MIB // len(PAYLOAD), 2500):
        assert (await js.get_last_msg("keys", f"keys.once.{i}")).data == PAYLOAD


async def test_a_delayed_message_outlives_the_other_messages_of_its_segment(make_server, connect):
    server = make_server(jetstream=True, config="journal { slot_size: 1MiB, slot_count: 4 }")
    nc = await connect(server)
    await request(nc, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "allow_msg_schedules": True})
    await nc.jetstream(timeout=30).publish("s", b"later", headers={"Thebes-Delay": "24h"})
    await blast(server, lambda _: "s", 24)
    await request(nc, "STREAM.PURGE.S")
    await harness.eventually(lambda: asyncio.to_thread(stored, server), lambda size: size < 8 * MIB, "the removal of dead segments")
    answer = await request(await connect(server.again()), "THEBES.SCHEDULE.LIST.S")
    assert [row["bytes"] for row in answer.get("schedules", [])] == [5], answer
