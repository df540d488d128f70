# SPDX-License-Identifier: Apache-2.0
"""A snapshot has the state of one moment, whatever happens to the stream while the client reads it."""
import asyncio
import base64
import json
import os

import pytest

from support.harness import eventually, read_files, until
from support.store_bytes import filler, filler_text, read_unpacked
from test_backup import ask
from tiering.tier_tools import Admin, Bucket

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
SMALL = 'journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n'
FILLERS = 40  # of 30 KB each, so the server has not read what follows them when the snapshot stalls


class Snapshot:
    """Stalls after its first chunk, until `finish`."""

    async def begin(self, nc, stream):
        self.nc, self.chunks, self.sub = nc, [], await nc.subscribe(nc.new_inbox())
        self.answer = await ask(nc, f"STREAM.SNAPSHOT.{stream}", deliver_subject=self.sub.subject, chunk_size=32768, window_size=32768)
        self.first = await self.sub.next_msg(timeout=60)
        self.keeper = asyncio.create_task(self.keep())
        return self

    async def keep(self):
        while True:
            await self.nc.publish(self.first.reply.rsplit(".", 2)[0] + ".thebes.keep", b"")
            await asyncio.sleep(1)

    async def finish(self):
        """Returns the headers of the last status."""
        self.keeper.cancel()
        msg = self.first
        while msg.data:
            self.chunks.append(msg.data)
            await self.nc.publish(msg.reply, b"")
            msg = await self.sub.next_msg(timeout=60)
        return msg.headers

    async def restore(self, nc):
        config = self.answer["config"]
        subject = (await ask(nc, f"STREAM.RESTORE.{config['name']}", config=config, state=self.answer["state"]))["deliver_subject"]
        for chunk in [*self.chunks, b""]:
            answer = await nc.request(subject, chunk, timeout=60)
        assert "error" not in json.loads(answer.data)

    async def move_to(self, nc):
        assert (await self.finish())["Status"] == "204"
        await self.restore(nc)


@pytest.fixture
async def pair(make_server, connect):
    """The server that is saved, a connection to it, and one to an empty server."""
    old, new = (make_server(config=SMALL, jetstream=True) for _ in range(2))
    return old, await connect(old), await connect(new)


async def put(nc, subject, payload, **headers):
    answer = json.loads((await nc.request(subject, payload, timeout=60, headers=headers or None)).data)
    assert "error" not in answer, answer
    return answer["seq"]


async def create(nc, **config):
    assert "error" not in await ask(nc, "STREAM.CREATE.S", name="S", subjects=["s.>"], **config)
    for i in range(FILLERS):
        headers = {"Nats-Incr": "+1", "Filler": filler_text(30_000)} if config.get("allow_msg_counter") else {}
        await put(nc, f"s.filler.{i}", b"" if headers else os.urandom(30_000), **headers)


async def content(nc):
    messages, seq = {}, 0
    while "message" in (answer := await ask(nc, "STREAM.MSG.GET.S", seq=seq + 1, next_by_subj=">")):
        seq = answer["message"]["seq"]
        messages[seq] = answer["message"]
    return messages


async def turn_the_journal(nc):
    """Checkpoints then have left out every entry that is dead."""
    await ask(nc, "STREAM.CREATE.NOISE", name="NOISE", subjects=["noise"], max_msgs=1)
    for _ in range(120):
        await put(nc, "noise", filler(50_000))


def disk_has(server, text):
    return any(read_files(server.store, lambda path: text in read_unpacked(path)).values())


CHANGES = {
    "keys": ({"max_msgs_per_subject": 1}, {}),
    "rollup": ({"allow_rollup_hdrs": True}, {"Nats-Rollup": "all"}),
    "counter": ({"allow_msg_counter": True, "max_msgs_per_subject": 1}, {"Nats-Incr": "+1"}),
    "limit": ({"max_msgs": FILLERS + 3}, {}),
    "schedule": ({"allow_msg_schedules": True}, {"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": "s.out"}),
}


@pytest.mark.parametrize("kind", [kind if kind in ("keys", "rollup") else pytest.param(kind, marks=pytest.mark.bulk) for kind in CHANGES])
async def test_replaced_messages_are_saved(pair, kind):
    (_, nc, there), (config, headers) = pair, CHANGES[kind]
    await create(nc, **config)
    for key in range(3):
        await put(nc, f"s.key.{key}", b"" if kind == "counter" else b"old", **({} if kind == "rollup" else headers))
    before, snapshot = await content(nc), await Snapshot().begin(nc, "S")
    for i in range(60):
        await put(nc, f"s.key.{i % 3}", b"" if kind == "counter" else b"new", **headers)
    assert FILLERS + 1 not in await content(nc)
    await turn_the_journal(nc)
    await snapshot.move_to(there)
    assert await content(there) == before


@pytest.mark.store_files
async def test_purged_messages_are_saved_and_then_leave_the_disk(pair):
    old, nc, there = pair
    await create(nc)
    await put(nc, "s.last", b"only the snapshot needs this")
    await turn_the_journal(nc)
    before, snapshot = await content(nc), await Snapshot().begin(nc, "S")
    await ask(nc, "STREAM.PURGE.S")
    await turn_the_journal(nc)
    await snapshot.move_to(there)
    assert await content(there) == before

    async def is_gone():
        await turn_the_journal(nc)
        return not disk_has(old, b"only the snapshot needs this")

    await eventually(is_gone, bool, "the space")


async def test_work_queue_is_saved_with_the_acks_and_dead_letters_of_its_moment(pair):
    _, nc, there = pair
    await create(nc, retention="workqueue", metadata={"thebes.dead_letters": "on"})
    for i in range(6):
        await put(nc, "s.job", b"%d" % i)
    await ask(nc, "CONSUMER.CREATE.S.w", stream_name="S", config={"durable_name": "w", "ack_policy": "explicit", "filter_subject": "s.job"})
    jobs = await (await nc.jetstream(timeout=60).pull_subscribe_bind("w", "S")).fetch(6, timeout=60)
    await jobs[0].ack_sync(timeout=60)
    for job in jobs[1:3]:
        await nc.request(job.reply, b"+TERM before", timeout=60)

    async def state(conn):
        info = await ask(conn, "CONSUMER.INFO.S.w")
        return await content(conn), (await ask(conn, "DLS.LIST.S"))["dead_letters"], info["num_ack_pending"], info["delivered"]["stream_seq"]

    before, snapshot = await state(nc), await Snapshot().begin(nc, "S")
    assert (len(before[1]), before[2]) == (2, 3)
    assert "error" not in await ask(nc, "DLS.DROP.S", id=1)
    assert "error" not in await ask(nc, "DLS.RESEND.S", id=2)
    await nc.request(jobs[3].reply, b"+TERM after", timeout=60)
    await jobs[4].ack_sync(timeout=60)
    await turn_the_journal(nc)
    await snapshot.move_to(there)
    assert await state(there) == before


async def test_delayed_message_that_becomes_due_is_saved_once(pair):
    _, nc, there = pair
    await create(nc, allow_msg_schedules=True)
    await put(nc, "s.later", b"once", **{"Thebes-Delay": "1s"})
    snapshot = await Snapshot().begin(nc, "S")

    async def has_fired(conn):
        return not (await ask(conn, "STREAM.INFO.S"))["state"].get("scheduled")

    await eventually(lambda: has_fired(nc), bool, "the delayed message")
    await snapshot.move_to(there)
    await eventually(lambda: has_fired(there), bool, "the restored delayed message")
    assert [base64.b64decode(m["data"]) for m in (await content(there)).values() if m["subject"] == "s.later"] == [b"once"]


@pytest.mark.store_files
async def test_secure_delete_neither_waits_for_a_snapshot_nor_reaches_it(pair):
    old, nc, there = pair
    await create(nc)
    secret, removed = await put(nc, "s.secret", b"to be forgotten"), await put(nc, "s.removed", b"only removed")
    before, snapshot = await content(nc), await Snapshot().begin(nc, "S")
    assert (await ask(nc, "STREAM.MSG.DELETE.S", seq=removed, no_erase=True))["success"]
    assert (await ask(nc, "STREAM.MSG.DELETE.S", seq=secret))["success"]
    await asyncio.to_thread(until, lambda: not disk_has(old, b"to be forgotten"), "the erasure", 120, 0.2)
    status = await snapshot.finish()
    assert (status["Status"], status["Thebes-Erased-Count"]) == ("204", "1")
    await snapshot.restore(there)
    assert await content(there) == {seq: message for seq, message in before.items() if seq != secret}


async def test_tier_keeps_purged_messages_for_a_snapshot(pair):
    old, nc, there = pair
    with Bucket() as bucket:
        admin = Admin(old)
        admin.tier(bucket)
        await create(nc, metadata={"thebes.tier": "cold", "thebes.tier.local_max_bytes": "262144"})
        admin.tiered(FILLERS - 12, "S")
        before, snapshot = await content(nc), await Snapshot().begin(nc, "S")
        await ask(nc, "STREAM.PURGE.S")
        for _ in range(30):
            last = await put(nc, "s.more", os.urandom(30_000))
        await asyncio.to_thread(admin.tiered, last - 12, "S")
        await turn_the_journal(nc)
        snapshot.answer["config"]["metadata"] = {}
        await snapshot.move_to(there)
        assert await content(there) == before
        purged = base64.b64decode(before[FILLERS - 12]["data"])[100:200]
        until(lambda: not any(purged in stored for stored in list(bucket.objects.values())), "the deletion of the objects", 120, 0.1)


async def test_snapshots_keep_no_more_removed_messages_than_the_account_may_store(make_server, connect):
    server = make_server(config=SMALL + "accounts { A { jetstream { max_file: 2MB }, users: [{user: a, password: p}] } }", jetstream=True)
    nc, snapshots = await connect(server, url=server.url("a", "p")), []
    for _ in range(2):
        await create(nc)
        snapshots.append(await Snapshot().begin(nc, "S"))
        await ask(nc, "STREAM.PURGE.S")
    await asyncio.to_thread(until, lambda: "more removed messages than its storage limit" in server.log_text(), "the end of a snapshot")
    assert sorted([(await snapshot.finish())["Status"] for snapshot in snapshots]) == ["204", "500"]
