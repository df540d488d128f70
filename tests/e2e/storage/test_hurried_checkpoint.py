# SPDX-License-Identifier: Apache-2.0
"""Power cuts in a hurried checkpoint, which syncs the segments of more than eight streams with one syncfs. No other code makes that call.

A checkpoint is hurried if at most one slot is free. With four slots that is true of the second one: the first slot is
kept until it ends (S13), it copies the second, and the third is being written. This needs an idle journal when the
third slot begins. With a block of the second still in flight, a checkpoint without entries frees the first slot, and
the one that copies the second is hurried late or never."""
import asyncio
import json
import signal
import struct
import urllib.request

import pytest

from support.cli_run import thebes
from support.harness import nth_seq, until
from support.powercut import CREATE, SYNC_FS, Rig, read_log
from support.replicas import read_all, request
from support.store_bytes import filler

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.durability, pytest.mark.holds_checkpoint,
              pytest.mark.store_files]

CONFIG = 'http: "127.0.0.1:-1"\nmax_payload: 64KB\njournal { slot_size: 1MB, slot_count: 4 }'
OLD, NEW = [f"OLD{n}" for n in range(6)], [f"NEW{n}" for n in range(6)]
FILLER_BYTES = 60_000

# docs/reference/formats.md#block
BLOCK_HEAD = struct.Struct("<6xH8xQ24xI12x")  # flags, block number, body_bytes
BLOCK_MAGIC, BLOCK_CLOSING, SECTOR_BYTES = b"TBLK", 2, 4096
START_BLOCKS = 1  # log_blocks does not count the block that the start writes


class Streams:
    """Publishes to streams, and records what is acknowledged."""

    def __init__(self, server, nc):
        self.server, self.js, self.acked = server, nc.jetstream(timeout=60), {}
        self.second_slot = server.store / "jetstream" / "journal" / "01"

    async def publish(self, names, count=5, size=1000):
        for name in names:
            if name not in self.acked:
                await self.js.add_stream(name=name)
            acked = self.acked.setdefault(name, {})
            for _ in range(count):
                data = filler(size, f"{name}-{len(acked)}")
                acked[(await self.js.publish(name, data)).seq] = data.decode(errors="surrogateescape")

    async def fill_slots(self, count):
        """Writes a little more than so many slots. Uses a stream of its own, so that later checkpoints sync no segment of the others."""
        await self.publish(["FILLER"], 20 * count, FILLER_BYTES)

    def counter(self, name):
        with urllib.request.urlopen(f"{self.server.monitoring}/varz", timeout=60) as page:
            return json.load(page)["thebes"]["counters"][name]

    def second_slot_end(self):
        """Returns the flags and the number of the last block in the second slot, and the free bytes behind it."""
        slot = self.second_slot.read_bytes()
        offset = max(at for at in range(0, len(slot), SECTOR_BYTES) if slot.startswith(BLOCK_MAGIC, at))
        flags, number, body_bytes = BLOCK_HEAD.unpack_from(slot, offset)
        return flags, number, (len(slot) - offset - BLOCK_HEAD.size - body_bytes) // SECTOR_BYTES * SECTOR_BYTES

    def is_journal_idle(self):
        """A closing block follows the last write after a pause, unless the slot is full."""
        flags, number, free_bytes = self.second_slot_end()
        return (flags & BLOCK_CLOSING or free_bytes == 0) and number == START_BLOCKS + self.counter("log_blocks")

    def free_bytes_when_idle(self):
        until(self.is_journal_idle, "an idle journal")
        return self.second_slot_end()[-1]

    async def prepare(self):
        """After this, the next filler message begins the third slot and starts the hurried checkpoint. That appends to
        the segments of OLD, and creates those of NEW."""
        await self.publish(OLD)
        while self.counter("log_slots_begun") < 2:
            await self.publish(["FILLER"], 1, FILLER_BYTES)
        until(lambda: self.counter("log_rounds"), "the first checkpoint")

        await self.publish(OLD + NEW)
        # The creation of a stream is written to the audit log, and so to the journal, after its reply.
        until(lambda: self.counter("audit_entries") == len(self.acked), "the audit entries of all streams")

        while self.free_bytes_when_idle() >= FILLER_BYTES:
            await self.publish(["FILLER"], 1, FILLER_BYTES)
        assert (self.counter("log_slots_begun"), self.counter("log_rounds")) == (2, 1)

    async def complete_hurried_checkpoint(self):
        await self.prepare()
        await self.fill_slots(1)
        until(lambda: self.counter("log_rounds") >= 2, "the second checkpoint")

    async def die_in_hurried_checkpoint(self):
        await self.prepare()
        filling = asyncio.ensure_future(self.fill_slots(1))
        try:
            assert await asyncio.to_thread(self.server.process.wait, 60) == -signal.SIGKILL
        finally:
            filling.cancel()
            await asyncio.gather(filling, return_exceptions=True)
            self.server.kill()

    async def with_loss(self, nc):
        """Returns the streams that lack an acknowledged message. One that was in flight may be there too."""
        async def is_complete(name):
            first = await request(nc, f"STREAM.MSG.GET.{name}", {"seq": nth_seq(1)}, timeout=60)
            last = await request(nc, f"STREAM.MSG.GET.{name}", {"seq": max(self.acked[name])}, timeout=60)
            return "error" not in first | last and self.acked[name].items() <= (await read_all(nc, name)).items()

        return [name for name in self.acked if not await is_complete(name)]


@pytest.fixture
def rig(tmp_path):
    return Rig(tmp_path / "server0" / "store", tmp_path)


@pytest.fixture
def start(make_server, connect, rig):
    async def make(**options):
        server = make_server(jetstream=True, config=CONFIG, env=rig.env(**options))
        server.env = {}  # the start after the cut needs no library
        return Streams(server, await connect(server))
    return make


def syncfs_count(rig):
    return sum(record.kind == SYNC_FS for record in read_log(rig.log))


def unsynced_counts(rig):
    """Returns the numbers of segments with unsynced bytes, and with unsynced names."""
    of_bytes, of_names = rig.unsynced()
    return (sum(undo[0].path.endswith(".seg") for undo in of_bytes.values()),
            sum(record.kind == CREATE and record.path.endswith(".seg") for record in of_names))


@pytest.mark.parametrize("keep", ["nothing", pytest.param(None, id="a part")])
async def test_a_cut_before_the_syncfs_loses_nothing(start, connect, rig, keep):
    streams = await start(kill="before syncfs")
    await streams.die_in_hurried_checkpoint()
    segments, new_segments = unsynced_counts(rig)
    assert segments >= len(OLD + NEW) and new_segments >= len(NEW) and syncfs_count(rig) == 0
    rig.cut(1, keep)
    assert await streams.with_loss(await connect(streams.server.start())) == []


async def test_a_cut_after_the_syncfs_loses_nothing(start, connect, rig):
    streams = await start(kill="after syncfs")
    await streams.die_in_hurried_checkpoint()
    assert unsynced_counts(rig) == (0, 0) and syncfs_count(rig) == 1
    rig.cut(1, keep="nothing")
    assert await streams.with_loss(await connect(streams.server.start())) == []


@pytest.mark.parametrize("does_nothing", [pytest.param(False, id="works"), pytest.param(True, id="does nothing")])
async def test_only_the_syncfs_keeps_messages_that_have_left_the_journal(start, connect, rig, does_nothing):
    """With a syncfs that does nothing the loss must be detected, otherwise these tests prove nothing."""
    streams = await start(ignore_syncfs=does_nothing)
    await streams.complete_hurried_checkpoint()
    assert syncfs_count(rig) == (0 if does_nothing else 1)
    await streams.fill_slots(4)
    streams.server.kill()
    rig.cut(1, keep="nothing")
    assert await streams.with_loss(await connect(streams.server.start())) == (OLD + NEW if does_nothing else [])


@pytest.mark.parametrize("file_system", ["FUSE", "NFS", "overlayfs", "SMB", "9p"])
async def test_each_file_is_synced_where_syncfs_is_not_known_to_work(start, connect, rig, file_system):
    streams = await start(ignore_syncfs=True, file_system=file_system)
    findings = json.loads(thebes("doctor", "--json", "--server", streams.server.url())[1])["findings"]
    named = [(found["severity"], found["details"]["file_system"]) for found in findings if found["check"] == "unsafe_file_system"]
    assert named == [("warning", file_system)]
    await streams.complete_hurried_checkpoint()
    await streams.fill_slots(4)
    streams.server.kill()
    rig.cut(1, keep="nothing")
    assert await streams.with_loss(await connect(streams.server.start())) == []
