# SPDX-License-Identifier: Apache-2.0
"""Damage on several replicas: a message that is whole on any of them survives, and a loss is named by its sequences."""
import asyncio
import contextlib
import json
import os
import shutil
import urllib.request
from pathlib import Path

import pytest

from support.cli_run import thebes
from support.harness import eventually, until
from support.replicas import RETRIED, Nodes, all_current, lead_at, read_all, request, stream_info, trouble, wipe
from support.store_bytes import filler, flip_bit, offsets_of

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.store_files]
COUNT = 300


def text(seq):
    return f"<{seq}>".ljust(2000, "x")


MESSAGES = {seq: text(seq) for seq in range(1, COUNT + 1)}


async def filled(make_server, connect):
    """Publishes twenty messages at a time, so that neighbours share an entry of the log, and waits until all are in segments."""
    three = Nodes(make_server).start()
    nc = await connect(three[0])
    js = nc.jetstream(timeout=60)
    await js.add_stream(name="S", subjects=["s.*"], num_replicas=3)
    await lead_at(nc, "n0")
    for first in range(1, COUNT + 1, 20):
        await asyncio.gather(*[js.publish("s.a", text(seq).encode()) for seq in range(first, first + 20)])
    await js.add_stream(name="FILLER", subjects=["filler"], num_replicas=3, max_msgs=1)

    async def fill_journal():
        await asyncio.gather(*[js.publish("filler", filler(50_000)) for _ in range(4)])
        return [files_with(node, COUNT, ".seg") for node in three]
    await eventually(fill_journal, all, "the messages in segments")
    await all_current(nc)
    return three, nc


def stop_all(three):
    for node in three:
        assert node.stop() == 0


def files_with(node, seq, suffix=""):
    found = []
    for directory, _, names in os.walk(node.store):
        for path in (Path(directory, name) for name in names if name.endswith(suffix)):
            with contextlib.suppress(FileNotFoundError):  # a running server deletes files
                found += [(path, at) for at in offsets_of(f"<{seq}>".encode(), path.read_bytes())[:1]]
    return found


def generations(node, seq):
    """Returns the folders of the message's segments. A snapshot of the stream makes a new one, and a repair does not. The
    counter `raft_installs` cannot show that: it also counts the snapshots that a late follower of FILLER needs."""
    return {path.parent for path, _ in files_with(node, seq, ".seg")}


def flip(node, seq, suffix=".seg"):
    places = files_with(node, seq, suffix)
    assert places
    for path, at in places:
        flip_bit(path, at)


def counter(node, name):
    with urllib.request.urlopen(f"{node.monitoring}/varz", timeout=30) as answer:
        return json.load(answer)["thebes"]["counters"][name]


async def get(nc, body):
    try:
        return await request(nc, "STREAM.MSG.GET.S", body, timeout=3)
    except RETRIED:
        return {"error": {"code": 503}}


async def served_or_refused(nc, body, seq):
    """Asks until the message is served. Meanwhile no answer may call it missing, or be another message."""
    async def ask():
        answer = await get(nc, body)
        assert answer["error"]["code"] == 503 if "error" in answer else answer["message"]["seq"] == seq, answer
        return answer
    await eventually(ask, lambda answer: "message" in answer, f"message {seq}")


async def recover(node, *flags):
    return await asyncio.to_thread(thebes, "-s", node.url(), "cluster", "recover", *flags, timeout=120)


async def every_replica_has(three, nc, messages, damaged=()):
    for i in range(3):
        for seq in damaged:
            three.ready()
            await lead_at(nc, f"n{i}")
            await served_or_refused(nc, {"seq": seq}, seq)
        three.ready()
        await lead_at(nc, f"n{i}")
        assert await read_all(nc) == messages


@pytest.mark.parametrize("damaged", [(10, 100), pytest.param((10, 11), marks=pytest.mark.bulk)], ids=["apart", "in one entry"])
async def test_two_damaged_replicas_repair_each_other_and_refill_the_third(make_server, connect, damaged):
    three, _ = await filled(make_server, connect)
    stop_all(three)
    flip(three[0], damaged[0])
    flip(three[1], damaged[1])
    wipe(three[2])
    three.ready([node.start() for node in three])
    await every_replica_has(three, await connect(three[2]), MESSAGES, damaged)
    assert "is repaired, no message is lost" in three[0].log_text() + three[1].log_text()
    stop_all(three)
    assert [thebes("check", str(node.store))[0] for node in three] == [0, 0, 0]


async def test_a_get_that_finds_damage_is_refused_for_now_and_the_replica_is_repaired_in_place(make_server, connect):
    three, _ = await filled(make_server, connect)
    stop_all(three)
    three.ready([node.start() for node in three])
    nc = await connect(three[1])
    await lead_at(nc, "n0")
    before = generations(three[0], 200)
    flip(three[0], 200)
    await served_or_refused(nc, {"seq": 200, "next_by_subj": "s.a"}, 200)
    until(lambda: "is repaired" in three[0].log_text(), "the repair")
    assert (counter(three[0], "raft_segments_repaired"), generations(three[0], 200)) == (1, before)
    await every_replica_has(three, nc, MESSAGES)


@pytest.mark.bulk
async def test_damage_is_remembered_over_a_restart_and_a_loss_is_named(make_server, connect):
    three, _ = await filled(make_server, connect)
    stop_all(three)
    for node in three:
        flip(node, 150)
    flip(three[0], 10)
    three.ready([node.start() for node in three])
    nc = await connect(three[0])

    async def all_have_found_it():
        assert (await get(nc, {"seq": 150}))["error"]["code"] == 503
        return ["has the messages with the sequences 150." in node.log_text() for node in three]
    await eventually(all_have_found_it, all, "the damage on all nodes")
    stop_all(three)
    for node in three:
        node.start()
    until(lambda: all("stream S is damaged" in (trouble(node) or "") for node in three), "the remembered damage")
    code, out, _ = await eventually(lambda: recover(three[1]), lambda result: "can continue" in result[1], "the report")
    assert code == 1 and "damaged on every replica: 1 message, sequence 150.\n" in out
    report = json.loads((await recover(three[2], "--json"))[1])
    assert (report["lost"], report["lost_ranges"], report["last_seq"]) == (1, [{"first": 150, "last": 150}], COUNT)
    assert (await recover(three[0], "--accept-loss"))[0] == 0
    assert "has lost the messages with the sequences 150\n" in three[report["node"]].log_text()
    await every_replica_has(three, await connect(three[0]), {seq: text(seq) for seq in MESSAGES if seq != 150}, [10])


async def test_a_recovery_fills_the_gaps_of_one_journal_from_another(make_server, connect):
    three, nc = await filled(make_server, connect)
    js = nc.jetstream(timeout=60)
    messages = MESSAGES | {(await js.publish("s.a", text(seq).encode())).seq: text(seq) for seq in range(COUNT + 1, COUNT + 10)}
    await all_current(nc)
    for node in three:
        node.kill()
    flip(three[0], COUNT + 2, suffix="")
    flip(three[1], COUNT + 5, suffix="")
    wipe(three[2])
    for node in three:
        node.start()
    code, out, _ = await eventually(lambda: recover(three[0]), lambda result: "Stream S" in result[1] or not trouble(three[2]), "the report")
    assert "Lost" not in out
    await eventually(lambda: recover(three[0], "--accept-loss"), lambda result: result[0] == 0, "the recovery")
    await every_replica_has(three, await connect(three[0]), messages, [COUNT + 2, COUNT + 5])


@pytest.mark.bulk
async def test_a_donor_that_is_behind_brings_no_erased_message_back(make_server, connect):
    three, nc = await filled(make_server, connect)
    assert three[2].stop() == 0
    assert (await request(nc, "STREAM.MSG.DELETE.S", {"seq": 50}))["success"]
    await eventually(lambda: stream_info(nc), lambda info: info["state"]["messages"] == COUNT - 1, "the deletion")
    until(lambda: counter(three[0], "stream_erased") == 1, "the erasure")
    stop_all([three[0], three[1]])
    shutil.rmtree(files_with(three[0], 49, ".seg")[0][0].parent)
    three[2].start()
    three[0].start()
    until(lambda: "is repaired" in three[0].log_text(), "the repair")
    assert await read_all(await connect(three[0])) == {seq: text(seq) for seq in MESSAGES if seq != 50}
    assert three[0].stop() == 0 and files_with(three[0], 49) and not files_with(three[0], 50)
