# SPDX-License-Identifier: Apache-2.0
"""Replicas and members that go: lowering, moving, `thebes cluster remove`, `recover`, `init` and `leave`."""
import asyncio
import contextlib
import json
import os
import shutil
import signal
from pathlib import Path

import pytest

from support.cli_run import thebes
from support.harness import eventually, free_port, nth_seq, until
from support.leaf_sites import page
from support.replicas import (
    RETRIED,
    Load,
    Nodes,
    all_current,
    lead_at,
    leader_of,
    publish,
    read_all,
    request,
    stream_info,
    trouble,
    wipe,
)
from support.store_bytes import read_unpacked

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
long_run = pytest.mark.skipif(not os.environ.get("THEBES_TEST_FULL"), reason="only with THEBES_TEST_FULL")


async def add_stream(nc, replicas, name="S"):
    await nc.jetstream(timeout=20).add_stream(name=name, subjects=[f"{name.lower()}.>"], num_replicas=replicas)


async def fill(nc, texts, name="S"):
    return {(await publish(nc.jetstream(), f"{name.lower()}.a", text, timeout=5)).seq: text for text in texts}


async def set_replicas(nc, count, name="S"):
    async def update():
        config = (await stream_info(nc, name))["config"]
        try:
            return await request(nc, f"STREAM.UPDATE.{name}", {**config, "num_replicas": count}, timeout=3)
        except RETRIED as e:  # it went to a leader that is cut off
            return {"error": repr(e)}
    await eventually(update, lambda answer: "error" not in answer, f"{count} replicas")


async def holders(nc, name="S"):
    cluster = (await stream_info(nc, name))["cluster"]
    return {cluster["leader"], *(r["name"] for r in cluster.get("replicas", []))}


async def deletion_on(node, name="S"):
    await asyncio.to_thread(until, lambda: f"the replica of stream {name} on this node is deleted" in node.log_text(), "the deletion", seconds=30)


async def cluster(node, *words):
    """Runs `thebes cluster …` beside the test's clients, and returns exit code, JSON lines and standard error."""
    code, out, err = await asyncio.to_thread(thebes, "-s", node.url(), "cluster", *words, "--json", timeout=120)
    return code, [json.loads(line) for line in out.splitlines()], err


def segments_with(node, text):
    """Files and directories may vanish meanwhile; os.walk skips such directories."""
    found = []
    for directory, _, names in os.walk(node.store):
        for path in (Path(directory, name) for name in names if name.endswith(".seg")):
            with contextlib.suppress(FileNotFoundError):
                found += [path] * (text.encode() in read_unpacked(path))
    return found


@pytest.mark.store_files
async def test_replicas_go_from_3_to_1_to_3_while_a_member_is_cut_off(make_server, connect):
    three = Nodes(make_server).start()
    nc = await connect(three[0])
    await add_stream(nc, 3)
    messages = await fill(nc, ["a message to look for"])
    leader = three[(await all_current(nc))["cluster"]["leader"]]
    cut_off, third = three.others(leader)
    nc = await connect(leader)
    load = Load([nc])
    await load.advances(50)
    await asyncio.to_thread(until, lambda: segments_with(third, "a message to look for"), "a checkpoint", seconds=30)
    os.kill(cut_off.process.pid, signal.SIGSTOP)
    try:
        # A request that went to the stopped node would be carried out when it continues, after the later ones.
        noticed = f"node n{three.nodes.index(cut_off)} does not answer"
        await asyncio.to_thread(until, lambda: noticed in leader.log_text(), "the silence", seconds=30)
        await set_replicas(nc, 1)
        await deletion_on(third)
        await asyncio.to_thread(until, lambda: not segments_with(third, "a message to look for"), "free space", seconds=30)
        await load.advances(50)
        await set_replicas(nc, 3)
        await load.advances(50)
    finally:
        os.kill(cut_off.process.pid, signal.SIGCONT)
    messages |= await load.end()
    await all_current(nc)
    for name in ("n0", "n1", "n2"):
        await lead_at(nc, name)
        assert await read_all(nc) == messages


async def test_replicas_move_and_nodes_are_removed_up_or_down(make_server, connect):
    five = Nodes(make_server, count=5).start()
    nc = await connect(five[0])
    await add_stream(nc, 3)
    await add_stream(nc, 1, "ONE")
    single = await fill(nc, ["only copy"], "ONE")
    old = await leader_of(nc, "ONE")
    assert (await request(nc, "STREAM.PEER.REMOVE.ONE", {"peer": old}))["success"]
    await deletion_on(five[old], "ONE")
    alive = await leader_of(nc, "ONE")
    dead = min(await holders(nc) - {alive})
    stays = next(five[f"n{i}"] for i in range(5) if f"n{i}" not in (alive, dead))
    nc = await connect(stays)
    load = Load([nc], each=2)

    assert (await cluster(stays, "remove", alive))[0] == 2
    code, lines, err = await cluster(stays, "remove", alive, "-y")
    assert (code, lines[0]["remaining"]) == (0, 0), err
    until(lambda: "was removed" in (trouble(five[alive]) or ""), "the removed node's trouble")
    five[alive].kill()
    await load.advances(20)
    five[dead].kill()
    code, _, err = await cluster(stays, "remove", dead, "-y")
    if "has the only replica of stream ONE" in err:
        five.ready([five[dead].start()])
        code, _, err = await cluster(stays, "remove", dead, "-y")
    assert code == 0, err
    messages = await load.end()
    await all_current(nc)
    assert await holders(nc) == {f"n{i}" for i in range(5)} - {alive, dead}
    assert await read_all(nc) == messages and await read_all(nc, "ONE") == single

    wipe(five[alive])
    five.ready([five[alive].start()])
    members = (await request(nc, "THEBES.CLUSTER.INFO"))["cluster"]["members"]
    assert {m["name"] for m in members} == {f"n{i}" for i in range(5)} - {dead}


async def test_a_lost_majority_continues_only_with_consent(make_server, connect):
    three = Nodes(make_server).start()
    nc = await connect(three[0])
    await add_stream(nc, 3)
    messages = await fill(nc, ["a", "b", "c"])
    await lead_at(nc, "n0")
    assert await cluster(three[0], "recover") == (0, [], "")
    for node in (three[1], three[2]):
        node.kill()
        wipe(node)
    three[1].start()
    code, _, err = await cluster(three[0], "recover", "--accept-loss")
    assert code == 1 and "does not answer" in err
    three[2].start()
    wanted = [{"state": "no_majority", "catalogue": True, "node": "n0"},
              {"state": "no_majority", "account": "$G", "stream": "S", "node": "n0", "last_seq": nth_seq(3)}]
    code, _, err = await eventually(lambda: cluster(three[2], "recover"), lambda result: result[1] == wanted, "the report")
    assert code == 1 and "--accept-loss" in err and trouble(three[0])
    assert (await cluster(three[2], "recover", "--accept-loss"))[:2] == (0, wanted)
    three.ready()
    messages |= await fill(nc, ["d"])
    await all_current(nc)
    three[0].kill()
    nc = await connect(three[1])
    assert await read_all(nc) == messages
    await add_stream(nc, 1, "NEW")


async def test_a_recovery_right_after_the_loss_waits_for_the_old_leader_to_step_down(make_server, connect):
    three = Nodes(make_server).start()
    nc = await connect(three[0])
    await add_stream(nc, 3)
    messages = await fill(nc, ["a", "b"])
    await lead_at(nc, "n0")
    for node in (three[1], three[2]):
        node.kill()
        wipe(node)
    for node in (three[1], three[2]):
        node.start()
    await eventually(lambda: cluster(three[0], "recover", "--accept-loss"), lambda result: result[0] == 0, "a recovery")
    three.ready()
    assert await read_all(nc) == messages


async def test_a_stream_with_two_replicas_is_recovered_after_one_disk_is_lost(make_server, connect):
    three = Nodes(make_server).start()
    nc = await connect(three[0])
    await add_stream(nc, 2)
    messages = await fill(nc, ["a", "b"])
    lost = await leader_of(nc)
    kept, = await holders(nc) - {lost}
    three[lost].kill()
    wipe(three[lost])
    three[lost].start()
    await eventually(lambda: cluster(three[kept], "recover"), lambda result: [g.get("node") for g in result[1]] == [kept], "the report")
    assert (await cluster(three[kept], "recover", "--accept-loss"))[0] == 0
    three.ready()
    nc = await connect(three[kept])
    await lead_at(nc, lost)
    assert await read_all(nc) == messages


async def test_a_lost_node_of_three_is_removed_by_its_id_before_the_new_one_starts(make_server, connect):
    four = Nodes(make_server).start()
    nc = await connect(four[0])
    await add_stream(nc, 3)
    messages = await fill(nc, ["before"])
    await all_current(nc)

    async def ask(subject, body=None):
        with contextlib.suppress(*RETRIED):
            return await request(nc, subject, body, timeout=3)
        return {}

    await eventually(lambda: ask("META.LEADER.STEPDOWN", {"placement": {"preferred": "n0"}}), lambda answer: "no other node" in str(answer), "n0 as leader")
    lost = next(r["peer"] for r in page(four[0], "/jsz")["meta_cluster"]["replicas"] if r["name"] == "n2")
    four[2].kill()
    await eventually(lambda: ask("SERVER.REMOVE", {"peer_id": lost}), lambda answer: answer.get("success"), "the removal")
    messages |= await fill(nc, ["on two nodes"])
    code, out, _ = await asyncio.to_thread(thebes, "-s", four[0].url(), "doctor")
    assert code != 0 and "start a third node" in out
    for node in four.nodes[:2]:
        assert node.stop() == 0
    four.ready([node.start() for node in four.nodes[:2]])
    nc = await connect(four[0])
    await add_stream(nc, 1, "ONE")

    four.ports.append(free_port())
    four.ready([make_server(config=four.text(3), jetstream=True)])
    await eventually(lambda: ask("SERVER.REMOVE", {"peer": "n2"}), lambda answer: answer.get("remaining") == 0, "the end of the removal")
    await all_current(nc)
    assert await holders(nc) == {"n0", "n1", "n3"}
    four[0].kill()
    assert await read_all(await connect(four[1])) == messages


async def test_recovery_names_a_removed_node_that_does_not_answer(make_server, connect):
    four = Nodes(make_server, count=4).start()
    nc = await connect(four[0])
    await add_stream(nc, 2)
    messages = await fill(nc, ["a", "b"])
    gone = await leader_of(nc)
    kept, = await holders(nc) - {gone}
    nc = await connect(four[kept])
    four[gone].kill()

    async def remove_and_report():
        with contextlib.suppress(*RETRIED):
            await request(nc, "SERVER.REMOVE", {"peer": gone}, timeout=3)
        return (await cluster(four[kept], "recover"))[1]
    await eventually(remove_and_report, lambda groups: [g.get("unreachable_removed") for g in groups] == [[gone]], "the report")
    code, out, _ = await asyncio.to_thread(thebes, "-s", four[kept].url(), "cluster", "recover")
    assert code == 1 and f"The removed node {gone} does not answer" in out
    assert (await cluster(four[kept], "recover", "--accept-loss"))[0] == 0
    four.ready(four.others(four[gone]))
    assert await read_all(nc) == messages


@long_run
async def test_nodes_that_are_all_older_copies_are_recovered(make_server, connect, tmp_path):
    three = Nodes(make_server).start()
    nc = await connect(three[0])
    await add_stream(nc, 3)
    messages = await fill(nc, ["a", "b"])
    await all_current(nc)
    for i in (0, 1):
        assert three[i].stop() == 0
        shutil.copytree(three[i].store, tmp_path / f"copy{i}")
        three.ready([three[i].start()])
    nc = await connect(three[2])
    await lead_at(nc, "n2")
    messages |= await fill(nc, ["c"])
    await all_current(nc)
    for i in (0, 1):
        three[i].kill()
    for i in (0, 1):
        wipe(three[i])
        shutil.copytree(tmp_path / f"copy{i}", three[i].store)
    assert three[2].stop() == 0
    for node in three.nodes:
        node.start()
    await eventually(lambda: cluster(three[0], "recover"), lambda result: [g.get("node") for g in result[1]][1:] == ["n2"], "the report")
    assert (await cluster(three[0], "recover", "--accept-loss"))[0] == 0
    three.ready()
    nc = await connect(three[0])
    await lead_at(nc, "n0")
    assert await read_all(nc) == messages


async def test_only_the_system_account_founds_removes_and_recovers(make_server, connect):
    accounts = """accounts { A { jetstream: enabled, users: [{user: a, password: p}] }, SYS { users: [{user: admin, password: p}] } }
        system_account: SYS"""
    nodes = Nodes(make_server, count=4, config=accounts)
    nodes.nodes = [make_server(config=nodes.text(i), jetstream=True) for i in range(3)]
    until(lambda: "does not answer" in trouble(nodes[0]), "the wait for the fourth node")
    for words in (["init", "-y"], ["recover", "--accept-loss"]):
        code, _, err = await cluster(nodes[0], *words, "--user", "a", "--password", "p")
        assert code == 1 and "only users of the system account" in err
    admin = ["--user", "admin", "--password", "p"]
    await eventually(lambda: cluster(nodes[0], "init", "-y", *admin), lambda result: result[0] == 0, "the founding")
    nodes.start()
    code, _, err = await cluster(nodes[1], "remove", "n3", "-y", "--user", "a", "--password", "p")
    assert code == 1 and "only users of the system account" in err
    assert (await cluster(nodes[1], "remove", "n3", "-y", *admin))[0] == 0
    assert (await cluster(nodes[2], "recover", *admin))[0] == 0


async def test_a_member_leaves_with_its_streams_and_founds_a_new_cluster(make_server, connect):
    three = Nodes(make_server).start()
    nc = await connect(three[0])
    await add_stream(nc, 3)
    await add_stream(nc, 1, "ONE")
    await nc.jetstream(timeout=20).add_consumer("S", durable_name="C")
    messages = await fill(nc, ["a", "b"])
    await all_current(nc)
    index = 1 if await leader_of(nc, "ONE") == "n0" else 0
    node = three[index]
    code, _, err = thebes("cluster", "leave", node.store, "--accept-loss")
    assert code == 1 and "in use" in err, err
    assert node.stop() == 0
    wanted = [{"account": "$G", "stream": "ONE", "kept": False, "last_seq": 0}, {"account": "$G", "stream": "S", "kept": True, "last_seq": nth_seq(2)}]
    for consent, expected in (([], 1), (["--accept-loss"], 0)):
        code, out, err = thebes("cluster", "leave", node.store, "--json", *consent)
        assert (code, [json.loads(line) for line in out.splitlines()]) == (expected, wanted), err
    for other in three.others(node):
        other.kill()
        wipe(other)

    (node.directory / "server.conf").write_text("max_payload: 64KB")
    nc = await connect(node.start())
    js = nc.jetstream(timeout=20)
    assert (await request(nc, "STREAM.NAMES"))["streams"] == ["S"]
    assert (await js.consumer_info("S", "C")).num_pending == 2
    config = (await js.stream_info("S")).config
    assert config.num_replicas == 1
    config.max_msgs = 100
    assert (await js.update_stream(config)).config.max_msgs == 100
    messages |= await fill(nc, ["c"])
    assert node.stop() == 0

    (node.directory / "server.conf").write_text(three.text(index))
    for each in three.nodes:
        each.start()
    three.ready()
    nc = await connect(three[2])
    await set_replicas(nc, 3)
    await all_current(nc)
    await lead_at(nc, "n2")
    assert await read_all(nc) == messages
