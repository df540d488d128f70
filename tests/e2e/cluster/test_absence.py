# SPDX-License-Identifier: Apache-2.0
"""A node that was away keeps the messages that it has, and says so if the missed ones do not fit on its disk."""
import asyncio
import os

import pytest

from support.cli_run import thebes
from support.harness import nth_seq, read_files, until
from support.replicas import Nodes, all_current, lead_at, read_all, request, trouble
from support.small_disk import server_on_tmpfs
from support.store_bytes import filler, read_unpacked

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.store_files]
MESSAGE_BYTES = 50_000
ERASURE_SECONDS = 180
RESERVED_BYTES = 96 << 20  # for checkpoints
KEY_SETTING = 'jetstream { key: "Zq3t8vXw1LmN5pRs7uYb0cDe2fGh4jKa" }'


async def fill(nc, subject, count):
    """Returns the new messages by sequence."""
    js, messages = nc.jetstream(timeout=30), {}
    for _ in range(count // 10):
        payloads = [filler(MESSAGE_BYTES) for _ in range(10)]
        acks = await asyncio.gather(*(js.publish(subject, data) for data in payloads))
        messages.update((ack.seq, data.decode(errors="surrogateescape")) for ack, data in zip(acks, payloads, strict=True))
    return messages


async def add_streams(nc):
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s"], num_replicas=3)
    await js.add_stream(name="OTHER", subjects=["other"], num_replicas=3, max_msgs=1)
    for name in ("S", "OTHER"):
        await lead_at(nc, "n0", name)


async def work_and_checkpoint(nc, count):
    """The entries of the acks are left out of the segments, so the leader cannot send them again."""
    worker = await nc.jetstream(timeout=30).pull_subscribe("s", "workers")
    messages = await fill(nc, "s", count)
    for job in await worker.fetch(5, timeout=30):
        await job.ack_sync(timeout=30)
    await fill(nc, "other", 100)
    return messages


def segment_files(node):
    return read_files(node.store, os.path.getsize, "*.seg")


def has_bytes(node, secret):
    return any(read_files(node.store, lambda path: secret in read_unpacked(path)).values())


@pytest.mark.parametrize("settings", ["", pytest.param(KEY_SETTING, marks=pytest.mark.costly)], ids=["plain", "encrypted"])
async def test_node_keeps_its_segments_and_erases_what_was_deleted_meanwhile(make_server, connect, settings):
    nodes = Nodes(make_server, config=settings).start()
    nc, away = await connect(nodes[0]), nodes[2]
    await add_streams(nc)
    messages = await fill(nc, "s", 100)
    for absence in range(2):
        await all_current(nc)
        away.stop()
        own = max((files := segment_files(away)), key=files.get)
        messages |= await work_and_checkpoint(nc, 10)
        nodes.ready([away.start()])
        assert own.exists(), f"absence {absence} has replaced the replica's segment"
    assert len({path.parent for path in segment_files(away) if path.parent.parent == own.parent.parent}) > 1, "no install took place"

    await all_current(nc)  # a leader erases nothing while it refills a follower
    away.kill()
    secret = messages.pop(nth_seq(7)).encode(errors="surrogateescape")
    assert (await request(nc, "STREAM.MSG.DELETE.S", {"seq": nth_seq(7)}))["success"]
    await asyncio.to_thread(until, lambda: not has_bytes(nodes[0], secret), "the erasure", ERASURE_SECONDS)
    messages |= await work_and_checkpoint(nc, 10)
    nodes.ready([away.start()])
    await asyncio.to_thread(until, lambda: not own.exists(), "a new segment without the erased message", ERASURE_SECONDS)
    await asyncio.to_thread(until, lambda: not has_bytes(away, secret), "the erasure", ERASURE_SECONDS)

    nodes.ready([away.again()])
    await lead_at(nc, "n2")
    assert await read_all(nc) == messages
    away.stop()
    if not settings:
        code, out, err = thebes("check", away.store)
        assert code == 0, out + err


@pytest.mark.parametrize("needs_install", [False, pytest.param(True, marks=pytest.mark.bulk)])
async def test_node_without_space_for_the_missed_messages_is_not_ready(make_server, connect, tmp_path, needs_install):
    nodes = Nodes(make_server)
    with server_on_tmpfs(tmp_path, nodes.text(2)) as away:
        nodes.nodes = [make_server(config=nodes.text(i), jetstream=True) for i in range(2)] + [away]
        nc = await connect(nodes.ready()[0])
        await add_streams(nc)
        messages = await fill(nc, "s", 100)
        await all_current(nc)
        away.stop()
        messages |= await work_and_checkpoint(nc, 200)
        if needs_install:  # otherwise the leader may still have the entries in memory
            for node in nodes.others(away):
                node.stop()
            nc = await connect(nodes.ready([node.start() for node in nodes.others(away)])[0])
        away.leave_free(RESERVED_BYTES + 7_000_000 if needs_install else 7_000_000)
        away.start()
        await asyncio.to_thread(until, lambda: "no space for what it has missed" in (trouble(away) or ""), "the reason", 60)
        await asyncio.to_thread(until, lambda: "not ready" in thebes("cluster", "status", "--server", nodes[0].url())[1], "the status")
        assert thebes("cluster", "status", "--server", nodes[0].url())[0] == 1
        until(lambda: "raft stream S: cannot catch up" in away.log_text(), "the line in the log")
        if needs_install:
            until(lambda: "given up: no space" in away.log_text(), "a refill that stops before the disk is full")

        away.leave_free(1 << 29)
        nodes.ready()
        await asyncio.to_thread(until, lambda: thebes("cluster", "status", "--server", nodes[0].url())[0] == 0, "the status")
        await lead_at(nc, "n2")
        assert await read_all(nc) == messages
