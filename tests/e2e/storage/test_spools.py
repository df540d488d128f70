# SPDX-License-Identifier: Apache-2.0
"""Checkpoints and snapshots whose changes are too large for memory, and are read from files."""
import asyncio
import contextlib
import signal

import pytest
from nats.aio.client import Client

from support.cli_run import good, thebes
from support.damage_store import counters
from support.harness import eventually
from support.powercut import WRITE, Rig, read_log
from support.replicas import Nodes, all_current, lead_at, leader_of, request, wipe
from support.store_bytes import filler_text

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.durability, pytest.mark.store_files]

JOURNAL = "slot_size: 16MB, slot_count: 4"
KEYS = [f"$KV.b.{n:04}{filler_text(2996, n)}" for n in range(6000)]  # 18 MB of state
BATCH = 100


async def make_bucket(nc, replicas):
    await nc.jetstream().add_stream(name="KV_b", subjects=["$KV.b.>"], max_msgs_per_subject=1, num_replicas=replicas)


async def checkpoints(server):
    return (await counters(server))["log_rounds"]


async def write(nc, acked):
    js = nc.jetstream()
    for first in range(0, len(KEYS), BATCH):
        batch = KEYS[first:first + BATCH]
        await asyncio.gather(*(js.publish(key, b"value", timeout=60) for key in batch))
        acked += batch


async def check(nc, acked):
    state = (await request(nc, "STREAM.INFO.KV_b", timeout=60))["state"]
    assert state["messages"] == state["num_subjects"] >= len(acked)

    for key in acked[::50]:
        answer = await request(nc, "STREAM.MSG.GET.KV_b", {"last_by_subj": key}, timeout=60)
        assert answer["message"]["subject"] == key


async def test_a_power_cut_in_a_spooled_checkpoint_loses_nothing(make_server, connect, tmp_path):
    server, acked = make_server(jetstream=True, config=f'http: "127.0.0.1:-1"\njournal {{ {JOURNAL} }}'), []
    await make_bucket(await connect(server), 1)
    await eventually(lambda: checkpoints(server), bool, "the checkpoint of the new stream")  # the next takes a slot
    assert server.stop() == 0
    rig = Rig(server.store, tmp_path)
    server.env = rig.env(kill="after msync")

    async def fill_slot(nc: Client) -> None:
        await write(nc, acked)
        await write(nc, [])  # in packed batches the keys take less than a slot

    writing = asyncio.ensure_future(fill_slot(await connect(server.start())))
    assert await asyncio.to_thread(server.process.wait, 300) == -signal.SIGKILL
    writing.cancel()
    await asyncio.gather(writing, return_exceptions=True)

    assert any(r.kind == WRITE and r.path.endswith("/spool (deleted)") for r in read_log(rig.log))
    rig.cut(1)
    server.env = {}
    await check(await connect(server.start()), acked)
    assert server.stop() == 0
    assert not list(server.store.rglob("spool"))
    good(thebes("check", server.store))


@pytest.mark.parametrize("config", ["", f'jetstream {{ key: "{"k" * 32}" }}'], ids=["plain", "encrypted"])
async def test_a_start_finishes_the_install_of_a_spooled_snapshot(make_server, connect, tmp_path, config):
    nodes, acked = Nodes(make_server, config=config, journal=JOURNAL).start(), []
    nc = await connect(nodes[0])
    await make_bucket(nc, 3)
    await lead_at(nc, "n0", "KV_b")
    await write(nc, acked)
    stored_by = await checkpoints(nodes[0]) + 2
    while await checkpoints(nodes[0]) < stored_by:
        await write(nc, [])
    await all_current(nc, "KV_b")

    follower = nodes[1]
    assert follower.stop() == 0
    wipe(follower)
    spooled_before = (await counters(nodes[0]))["log_spooled_bytes"]
    rig = Rig(follower.store, tmp_path)
    follower.env = rig.env(kill="before msync")
    with contextlib.suppress(RuntimeError):
        follower.start()
    assert await asyncio.to_thread(follower.process.wait, 300) == -signal.SIGKILL

    rig.cut(1)
    assert max(path.stat().st_size for path in follower.store.rglob("state")) > 8 << 20
    assert await leader_of(nc, "KV_b") == "n0"
    assert (await counters(nodes[0]))["log_spooled_bytes"] > spooled_before + (8 << 20)

    follower.env = {}
    nodes.ready([follower.start()])
    await all_current(nc, "KV_b")
    await lead_at(nc, "n1", "KV_b")
    await check(nc, acked)
    assert (await counters(follower))["raft_install_state_bytes"] < 1 << 20
    assert "damage" not in follower.log_text()
