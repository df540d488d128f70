# SPDX-License-Identifier: Apache-2.0
"""Replicated streams on three processes, used through nats-py."""
import asyncio
import contextlib
import json
import os
import shutil
import signal
import subprocess

import nats
import pytest
from nats.js.errors import APIError, NotFoundError

from support.cli_run import thebes
from support.harness import ROOT, binary_under_test, eventually, read_files, until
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
from support.store_bytes import damage_text, filler_text

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


@pytest.fixture
def three(make_server):
    return Nodes(make_server).start()


async def add_stream(nc, replicas=3, name="S", **config):
    return await nc.jetstream(timeout=20).add_stream(name=name, subjects=[f"{name.lower()}.>"], num_replicas=replicas, **config)


async def fill(nc, count, start=0):
    js = nc.jetstream()
    acks = await asyncio.gather(*(publish(js, "s.a", f"m{i}", timeout=5) for i in range(start, start + count)))
    return {ack.seq: f"m{start + i}" for i, ack in enumerate(acks)}


async def every_replica_has(nodes, nc, messages):
    for i in range(len(nodes.nodes)):
        await lead_at(nc, f"n{i}")
        assert await read_all(nc) == messages


async def test_streams_consumers_and_buckets_work_at_every_node(three, connect):
    clients = [await connect(node) for node in three]
    js = [nc.jetstream(timeout=20) for nc in clients]
    for name, replicas in (("S", 3), ("ONE", 1)):
        info = await add_stream(clients[0], replicas, name)
        assert info.cluster.name == "c" and len(info.cluster.replicas or []) == replicas - 1
        subject = f"{name.lower()}.a"
        assert [(await j.publish(subject, b"%d" % i)).seq for i, j in enumerate(js)] == [1, 2, 3]
        for i, j in enumerate(js):
            pull = await j.pull_subscribe(subject, f"pull{i}")
            got = await pull.fetch(3, timeout=10)
            assert [m.data for m in got] == [b"0", b"1", b"2"]
            for m in got:
                await m.ack_sync(timeout=10)
            consumer = await pull.consumer_info()
            assert consumer.ack_floor.stream_seq == 3 and consumer.cluster.leader == info.cluster.leader
            push = await j.subscribe(subject, durable=f"push{i}")
            assert [(await push.next_msg(timeout=10)).data for _ in range(3)] == [b"0", b"1", b"2"]
            assert (await j.get_msg(name, 2)).data == b"1"
    await js[1].create_key_value(bucket="B", replicas=3, direct=True)
    for i, j in enumerate(js):
        await (await j.key_value("B")).put("key", b"%d" % i)
        assert (await (await js[i - 1].key_value("B")).get("key")).value == b"%d" % i
    for j in js:
        assert {s.config.name: s.state.messages for s in await j.streams_info()} == {"KV_B": 1, "ONE": 3, "S": 3}
        account = await j.account_info()
        assert (account.streams, account.consumers) == (3, 12)

    config = (await js[2].stream_info("S")).config
    config.max_msgs, config.subjects = 1, ["s.>", "more"]
    assert (await js[2].update_stream(config)).state.messages == 1
    assert [(await j.publish("more", b"")).seq for j in js] == [4, 5, 6]
    await js[1].delete_stream("S")
    for nc, j in zip(clients, js):
        with pytest.raises(NotFoundError):
            await j.stream_info("S")
        with pytest.raises(nats.errors.NoRespondersError):
            await nc.request("more", b"", timeout=30)


async def test_requests_that_cannot_be_met_are_refused_with_a_reason(three, connect):
    nc = await connect(three[0])
    await add_stream(nc)
    for subject, body, text in [
        ("STREAM.CREATE.T", {"name": "T", "num_replicas": 5}, "no suitable peers"),
        ("STREAM.CREATE.T", {"name": "T", "subjects": ["s.a"]}, "overlap"),
        ("STREAM.CREATE.T", {"name": "T", "placement": {"tags": ["ssd"]}}, "tags not matched"),
        ("STREAM.PEER.REMOVE.S", {"peer": "n1"}, "no other node can take the replica"),
        ("STREAM.PEER.REMOVE.S", {"peer": "n7"}, "peer not a member"),
        ("SERVER.REMOVE", {"peer": "n1"}, "a cluster needs 3 nodes"),
        ("SERVER.REMOVE", {"peer": "n7"}, "not a member of the cluster"),
        ("THEBES.CLUSTER.INIT", None, "belongs to a cluster already"),
    ]:
        assert text in (await request(nc, subject, body))["error"]["description"]

    node = three[2]
    assert node.stop() == 0
    for config, text in [(three.text(2).replace("n2", "other"), "belongs to node n2"), ("", "belongs to a member of a cluster")]:
        (node.directory / "server.conf").write_text(config)
        with pytest.raises(RuntimeError, match=text):
            node.start()
        assert node.process.returncode == 1


async def test_permissions_of_a_client_hold_at_the_leader(make_server, connect):
    users = """authorization { users: [{user: admin, password: p},
        {user: narrow, password: p, permissions: {publish: ["s.>", "$JS.API.>"], subscribe: "_INBOX.>"}}] }"""
    three = Nodes(make_server, config=users).start()
    admin = await connect(three[0], url=three[0].url("admin", "p"))
    await add_stream(admin)
    await add_stream(admin, name="SECRET")
    for i, node in enumerate(three):
        narrow = await connect(node, url=node.url("narrow", "p"))
        await narrow.publish("s.a", b"", reply="secret.a")
        await narrow.publish("$JS.API.STREAM.INFO.S", b"", reply="secret.a")
        await narrow.jetstream(timeout=20).publish("s.a", b"")
        config = {"name": f"R{i}", "republish": {"src": ">", "dest": "secret.>"}}
        assert "no permission" in (await request(narrow, f"STREAM.CREATE.R{i}", config))["error"]["description"]
    assert (await stream_info(admin, "S"))["state"]["messages"] == 6
    assert (await stream_info(admin, "SECRET"))["state"]["messages"] == 0


async def test_no_acknowledged_message_is_lost_when_leaders_are_killed_under_load(three, connect):
    clients = [await connect(node, allow_reconnect=True, reconnect_time_wait=0.05, max_reconnect_attempts=-1) for node in three]
    await add_stream(clients[0])
    load = Load(clients)
    for _ in range(3):
        await load.advances()
        victim = three[await leader_of(clients[0])]
        victim.kill()
        await load.advances()
        await asyncio.to_thread(lambda: three.ready([victim.start()]))
    acked = await load.end()
    await every_replica_has(three, clients[0], acked)
    for name in {text.split(":")[0] for text in acked.values()}:
        numbers = [int(text.split(":")[1]) for _, text in sorted(acked.items()) if text.startswith(name + ":")]
        assert numbers == list(range(len(numbers)))


async def test_a_consumer_continues_where_it_was_under_the_next_leader(three, connect):
    leader = three[(await add_stream(await connect(three[0]))).cluster.leader]
    nc = await connect(three.others(leader)[0])
    await fill(nc, 10)
    pull = await nc.jetstream(timeout=20).pull_subscribe("s.a", "C", config=nats.js.api.ConsumerConfig(ack_wait=60))
    got = await pull.fetch(5, timeout=10)
    for m in got[:2] + got[3:]:
        await m.ack_sync(timeout=10)
    leader.kill()
    await stream_info(nc)
    info = await pull.consumer_info()
    assert (info.ack_floor.stream_seq, info.num_ack_pending, info.num_pending) == (2, 1, 5)
    await nc.request(got[2].reply, b"-NAK", timeout=10)
    again = await pull.fetch(6, timeout=10)
    assert sorted((m.metadata.sequence.stream, m.metadata.num_delivered) for m in again) == [(3, 2)] + [(i, 1) for i in range(6, 11)]


async def test_nothing_is_acknowledged_without_a_majority(three, connect):
    leader = three[(await add_stream(await connect(three[0]))).cluster.leader]
    nc = await connect(leader)
    for node in three.others(leader):
        node.process.send_signal(signal.SIGSTOP)
    with pytest.raises((asyncio.TimeoutError, nats.js.errors.NoStreamResponseError)):
        await nc.jetstream().publish("s.a", b"m", timeout=0.5, headers={"Nats-Msg-Id": "m"})
    three.others(leader)[0].process.send_signal(signal.SIGCONT)
    assert (await publish(nc.jetstream(), "s.a", "m")).seq == 1


async def test_a_clean_stop_hands_the_leadership_over(three, connect):
    leader = three[(await add_stream(await connect(three[0]))).cluster.leader]
    nc = await connect(three.others(leader)[0])
    await all_current(nc)
    load = Load([nc])
    await load.advances()
    assert await asyncio.to_thread(leader.stop) == 0
    await load.advances()
    assert await load.end() == await read_all(nc)


async def test_a_wiped_node_is_refilled_and_two_wiped_nodes_found_no_cluster(three, connect):
    nc = await connect(three[0])
    await add_stream(nc)
    messages = await fill(nc, 300)
    three[2].kill()
    wipe(three[2])
    messages |= await fill(nc, 100, 300)
    three.ready([three[2].start()])
    await every_replica_has(three, nc, messages)

    for node in three:
        node.kill()
    for node in three[1:]:
        wipe(node)
        node.start()
    for node in three[1:]:
        until(lambda: f"{three.ports[0]} (cluster.routes) does not answer" in trouble(node), "the reason")
    with pytest.raises(APIError) as refused:
        await add_stream(await connect(three[1]), 1)
    assert refused.value.err_code == 10008


async def test_a_store_that_is_an_older_copy_does_not_vote(three, connect, tmp_path):
    nc = await connect(three[0])
    await add_stream(nc)
    messages = await fill(nc, 10)
    assert three[1].stop() == 0
    shutil.copytree(three[1].store, tmp_path / "backup")
    three.ready([three[1].start()])
    three[2].kill()
    messages |= await fill(nc, 10, 10)  # only n0 and n1 have these
    three[1].kill()
    wipe(three[1])
    shutil.copytree(tmp_path / "backup", three[1].store)
    three[1].start()
    until(lambda: "is an older copy" in three[1].log_text(), "the line about the copy")
    three[2].start()
    three.ready()
    await every_replica_has(three, nc, messages)


async def test_a_single_node_founds_a_cluster_and_its_stream_gets_replicas(make_server, connect):
    three = Nodes(make_server)
    first = make_server(config="journal { slot_size: 1MB, slot_count: 4 }", jetstream=True)
    nc = await connect(first)
    await add_stream(nc, 1)
    messages = await fill(nc, 50)
    assert first.stop() == 0
    (first.directory / "server.conf").write_text(three.text(0))
    three.nodes.append(first.start())
    three.start()
    nc = await connect(three[2])
    config = (await nc.jetstream(timeout=20).stream_info("S")).config
    config.num_replicas = 3
    await nc.jetstream(timeout=20).update_stream(config)
    messages |= await fill(nc, 50, 50)
    await all_current(nc)
    await every_replica_has(three, nc, messages)


@pytest.mark.parametrize("copied", ["single", "member"])
async def test_a_copy_from_before_the_stream_was_replicated_acknowledges_nothing_alone(make_server, connect, tmp_path, copied):
    three = Nodes(make_server)
    first = make_server(config="journal { slot_size: 1MB, slot_count: 4 }", jetstream=True)
    await add_stream(await connect(first), 1)
    assert first.stop() == 0
    shutil.copytree(first.store, tmp_path / "single")
    (first.directory / "server.conf").write_text(three.text(0))
    three.nodes.append(first.start())
    three.start()
    assert first.stop() == 0
    shutil.copytree(first.store, tmp_path / "member")
    three.ready([first.start()])
    nc = await connect(three[2])
    config = (await stream_info(nc))["config"]
    assert "error" not in await request(nc, "STREAM.UPDATE.S", {**config, "num_replicas": 3}, timeout=20)
    await all_current(nc)
    messages = await fill(nc, 20)
    await all_current(nc)
    first.kill()
    wipe(first)
    shutil.copytree(tmp_path / copied, first.store)
    for start in ("first", "second"):
        js = (await connect(first.start())).jetstream()
        for text in ("early", "late"):
            with contextlib.suppress(*RETRIED):  # or it is relayed to the leader
                ack = await js.publish("s.a", f"{start} {text}".encode(), timeout=3)
                assert ack.seq not in messages
        if copied == "single":
            return
        if start == "first":
            until(lambda: "is an older copy" in first.log_text(), "the finding")
            assert first.stop() == 0
    three.ready()
    await lead_at(nc, "n0")
    assert (await read_all(nc)).items() >= messages.items()


@pytest.mark.store_files
async def test_a_replica_with_damaged_segments_is_refilled(three, connect):
    nc = await connect(three[0])
    await add_stream(nc)
    js = nc.jetstream()
    acks = [await js.publish("s.a", filler_text(30_000, i).encode(), timeout=20) for i in range(100)]
    messages = {ack.seq: filler_text(30_000, i) for i, ack in enumerate(acks)}
    await all_current(nc)
    until(lambda: max(read_files(three[1].store, os.path.getsize, "*.seg").values(), default=0) > 100_000, "a segment")
    assert three[1].stop() == 0
    segments = [path for path in (three[1].store / "jetstream" / "groups").rglob("*") if path.is_file() and path.stat().st_size > 100_000]
    assert segments
    for path in segments:
        path.unlink()
    three.ready([three[1].start()])
    await every_replica_has(three, nc, messages)


@pytest.mark.store_files
async def test_a_leader_that_finds_old_damage_goes_on_with_the_only_other_replica(three, connect):
    nc = await connect(three[1])
    await add_stream(nc)
    acks = [await nc.jetstream().publish("s.a", filler_text(30_000, i).encode(), timeout=20) for i in range(200)]
    messages = {ack.seq: filler_text(30_000, i) for i, ack in enumerate(acks)}
    await all_current(nc)
    await lead_at(nc, "n2")
    await all_current(nc)
    three[0].kill()
    read_files(three[2].store, lambda path: damage_text(path, filler_text(30_000, 50).encode()), "*.seg")
    await nc.publish("$JS.API.STREAM.MSG.GET.S", b'{"seq":51}', reply=nc.new_inbox())
    await asyncio.to_thread(until, lambda: "stream S: is repaired" in three[2].log_text(), "the repair")
    messages[(await publish(nc.jetstream(), "s.a", "afterwards")).seq] = "afterwards"
    three.ready([three[2], three[0].start()])
    await every_replica_has(three, nc, messages)


def test_the_quickstart_loses_nothing_when_it_kills_a_leader(tmp_path):
    done = subprocess.run([ROOT / "scripts" / "quickstart-cluster", binary_under_test(), tmp_path / "nodes"], capture_output=True, text=True)
    assert done.returncode == 0 and "were consumed, each once" in done.stdout, done.stdout + done.stderr


async def test_the_command_line_moves_a_leader_and_reports_a_node_that_is_down(three, connect):
    nc = await connect(three[0])
    leader = (await add_stream(nc)).cluster.leader
    wanted = "n1" if leader == "n0" else "n0"
    await all_current(nc)
    assert thebes("-s", three[0].url(), "cluster", "step-down", "S", wanted)[0] == 0
    await eventually(lambda: leader_of(nc), lambda name: name == wanted, "the new leader")
    assert three[2].stop() == 0
    code, out, _ = thebes("-s", three[0].url(), "cluster", "status", "--json")
    members = json.loads(out.splitlines()[0])["members"]
    assert code == 1 and {m["name"]: m["ready"] for m in members} == {"n0": True, "n1": True, "n2": False}


async def test_all_nodes_continue_from_copies_of_different_age_without_their_file_peers(three, connect, tmp_path):
    nc = await connect(three[0])
    await add_stream(nc)
    messages = await fill(nc, 10)
    for i, node in enumerate(three):
        assert node.stop() == 0
        shutil.copytree(node.store, tmp_path / f"copy{i}", ignore=shutil.ignore_patterns("peers"))
        three.ready([node.start()])
    for i, node in enumerate(three):
        node.kill()
        wipe(node)
        shutil.copytree(tmp_path / f"copy{i}", node.store)
    three.ready([three[2].start(), three[1].start()])  # the newest copies first, as the manual says
    three[0].start()
    three.ready()
    assert await read_all(await connect(three[0])) == messages
