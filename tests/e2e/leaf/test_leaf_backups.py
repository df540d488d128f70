# SPDX-License-Identifier: Apache-2.0
"""Backups and restores of the streams on the other side of a leaf connection."""
import json
import os

import pytest

from support.harness import BUILD, run_client, until
from support.leaf_sites import PAIRS, cluster_of, settle
from support.replicas import trouble

pytestmark = pytest.mark.thebes
NATS = BUILD / "tools/bin/nats"


async def fill(client, count, replicas=1):
    js = client.jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s"], num_replicas=replicas)
    bodies = [os.urandom(20_000) for _ in range(count)]
    for body in bodies:
        await js.publish("s", body)
    return bodies


async def check_round_trip(owner, near, domain, connect, folder, replicas=1):
    client = await connect(owner)
    js = client.jetstream(timeout=30)
    bodies = await fill(client, 40, replicas)
    await settle(await connect(near), client)
    nats = [NATS, "--js-domain", domain, "--timeout", "30s", "stream"]
    run_client([*nats, "backup", "S", folder, "--no-progress", "--chunk-size", "16KB", "--window-size", "64KB"], near)
    await js.delete_stream("S")
    run_client([*nats, "restore", folder, "--no-progress"], near)
    assert [(await js.get_msg("S", seq + 1)).data for seq in range(len(bodies))] == bodies


@pytest.mark.parametrize("hub_kind, spoke_kind, owner", [
    pytest.param(*pair, owner, marks=[] if (*pair, owner) in [("thebes", "thebes", "hub"), ("thebes", "nats", "spoke")] else pytest.mark.bulk)
    for pair in PAIRS for owner in ("hub", "spoke")])
async def test_a_stream_is_saved_and_restored_from_the_other_side(sites, connect, tmp_path, hub_kind, spoke_kind, owner):
    hub = sites.hub(hub_kind, domain="hub")
    spoke = sites.spoke(spoke_kind, hub, domain="spoke")
    await check_round_trip(*((hub, spoke) if owner == "hub" else (spoke, hub)), owner, connect, tmp_path / "saved")


@pytest.mark.bulk
@pytest.mark.parametrize("owner", ["hub", "spoke"])
async def test_three_replicas_are_saved_and_restored_from_the_other_side(sites, connect, tmp_path, owner):
    if owner == "hub":
        nodes = [sites.hub(name=f"h{i}", domain="hub", config=text) for i, text in enumerate(cluster_of("centre", 3))]
        near = sites.spoke("thebes", nodes[2])
    else:
        near = sites.hub()
        nodes = [sites.spoke("thebes", near, name=f"s{i}", domain="spoke", config=text) for i, text in enumerate(cluster_of("edge", 3))]
    until(lambda: not any(trouble(node) for node in nodes), "the cluster")
    await check_round_trip(nodes[0], near, owner, connect, tmp_path / "saved", replicas=3)


async def start_backup(client, **request):
    chunks = await client.subscribe(client.new_inbox())
    await client.request("$JS.hub.API.STREAM.SNAPSHOT.S", json.dumps({"deliver_subject": chunks.subject, **request}).encode(), timeout=30)
    return chunks


async def test_a_backup_fails_if_its_chunks_are_too_large_for_the_other_side(sites, connect):
    hub = sites.hub(domain="hub")
    owner, client = await connect(hub), await connect(sites.spoke("thebes", hub, config="max_payload: 16KB"))
    await fill(owner, 10)
    await settle(client, owner)
    chunks = await start_backup(client)
    assert (await chunks.next_msg(30)).headers["Status"] != "204"


async def test_a_backup_is_complete_only_when_its_last_chunk_has_arrived(sites, connect):
    hub = sites.hub(domain="hub")
    owner, client = await connect(hub), await connect(sites.spoke("thebes", hub))
    await fill(owner, 2)
    await settle(client, owner)
    chunks = await start_backup(client, chunk_size=12_000, window_size=24_000)
    while len((last := await chunks.next_msg(30)).data) == 12_000:
        await client.publish(last.reply)
    await settle(owner, client)
    assert chunks.pending_msgs == 0
    await client.publish(last.reply)
    assert (await chunks.next_msg(30)).headers["Status"] == "204"
