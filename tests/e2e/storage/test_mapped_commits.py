# SPDX-License-Identifier: Apache-2.0
"""Crashes in a large checkpoint, which changes the state store through a writable map.

LMDB syncs the whole map, then writes a meta page and syncs that part."""
import asyncio
import base64
import contextlib
import json
import random
import signal

import pytest

from support.cli_run import good, thebes
from support.powercut import Rig
from support.replicas import request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.durability, pytest.mark.store_files]

CONFIG = "journal { slot_size: 4MB, slot_count: 6 }"
KEYS = [f"$KV.b.{random.Random(n).randbytes(120).hex()}" for n in range(40_000)]
BATCH = 1000


class Bucket:
    """Writes the number of a round to its keys, and records what is acknowledged."""

    def __init__(self):
        self.acked = {}

    async def write(self, nc, keys, number):
        replies, inbox = asyncio.Queue(), nc.new_inbox()
        await nc.subscribe(inbox, cb=replies.put)

        for first in range(0, len(keys), BATCH):
            batch = keys[first:first + BATCH]
            for key in batch:
                await nc.publish(key, b"%d" % number, reply=inbox)
            for _ in batch:
                assert "error" not in json.loads((await replies.get()).data)
            self.acked |= dict.fromkeys(batch, number)

    async def overwrite_forever(self, nc):
        for number in range(1, 1000):
            await self.write(nc, random.Random(number).sample(KEYS, 10 * BATCH), number)

    async def check(self, nc):
        """A write that was in flight may be there too."""
        state = (await request(nc, "STREAM.INFO.KV_b", timeout=60))["state"]
        assert state["messages"] == state["num_subjects"] >= len(self.acked)

        for key in list(self.acked)[::100]:
            answer = await request(nc, "STREAM.MSG.GET.KV_b", {"last_by_subj": key}, timeout=60)
            assert int(base64.b64decode(answer["message"]["data"])) >= self.acked[key]


@pytest.mark.parametrize("moment, keep", [
    ("before msync", None),
    ("after msync", None),
    ("before msync of a part", "nothing"),
    ("before msync of a part", "all"),
    ("after msync of a part", "nothing"),
])
async def test_a_power_cut_in_a_mapped_commit_loses_nothing(make_server, connect, tmp_path, moment, keep):
    server, bucket = make_server(jetstream=True, config=CONFIG), Bucket()
    nc = await connect(server)
    await nc.jetstream().add_stream(name="KV_b", subjects=["$KV.b.>"], max_msgs_per_subject=1)
    await bucket.write(nc, KEYS, 0)
    assert server.stop() == 0

    rig = Rig(server.store, tmp_path)
    server.env = rig.env(kill=moment)
    writing = None
    with contextlib.suppress(RuntimeError, OSError):  # the start may already make a large checkpoint
        writing = asyncio.ensure_future(bucket.overwrite_forever(await connect(server.start())))
    assert await asyncio.to_thread(server.process.wait, 300) == -signal.SIGKILL
    if writing:
        writing.cancel()
        await asyncio.gather(writing, return_exceptions=True)

    assert any(undo[0].path.endswith(".lmdb") for undo in rig.unsynced()[0].values())
    rig.cut(1, keep)

    server.env = {}
    await bucket.check(await connect(server.start()))
    assert server.stop() == 0
    good(thebes("check", server.store))
    assert "damage" not in server.log_text()
