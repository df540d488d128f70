# SPDX-License-Identifier: Apache-2.0
"""`jetstream.restored` says that stores were put back. Their streams then skip sequences once, and nothing counts those as messages."""
import asyncio
import contextlib
import itertools
import json
import os
import shutil
import signal
import subprocess

import pytest

from backup.test_put_back import AT_EDGE, saved_messages, start, went_back
from support.cli_run import good, thebes
from support.harness import BUILD, eventually, nth_seq, until
from support.leaf_sites import Sites
from support.mirroring import add, fill, holds, info_when, numbers, publish_once, reaches
from support.region_sites import Region, become_equal
from support.replicas import Nodes, all_current, lead_at, read_all, request, stream_info, wipe
from support.store_copies import label, save

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

GO_WATCHER = os.environ.get("THEBES_GO_WATCHER", BUILD / "tools/bin/nats_go_watcher")
SMALL = "journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n"
FAR = 10**14  # nothing could visit so many sequences


def put_back(server, text, skip=None, name="copy"):
    """Leaves the server stopped."""
    server.end()
    wipe(server)
    shutil.copytree(server.directory / name, server.store)
    return label(server, text, skip)


async def state_of(nc, name="S"):
    return (await stream_info(nc, name))["state"]


async def skips_of(nc, name="S"):
    return (await state_of(nc, name)).get("skipped", [])


def run(server, *words):
    code, out, err = thebes(*words, "--json", "--server", server.url())
    assert code == 0, err
    return [json.loads(line) for line in out.splitlines()]


@pytest.fixture
def single(make_server):
    return make_server(jetstream=True, config=SMALL)


# ---- unmodified clients ----


@contextlib.asynccontextmanager
async def readers_of_bucket(servers, connect, printed):
    """Yields a function that returns the keys which a watcher and an ordered consumer of nats.py and of nats.go have got."""
    urls = [server.url() for server in servers]
    got = {"watch": [], "ordered": []}

    async def ignore(error):
        pass

    async def on_message(message):
        got["ordered"].append(message.subject.split(".")[-1])

    async def watch(watcher):
        async for entry in watcher:
            if entry:
                got["watch"].append(entry.key)

    def keys():
        lines = [line.split() for line in printed.read_text().split("\n")[:-1]]
        return [*got.values(), *([key for reader, key in lines if reader == name] for name in got)]

    js = (await connect(servers[0], url=urls, allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05, error_cb=ignore)).jetstream(timeout=60)
    await js.subscribe("$KV.b.>", ordered_consumer=True, cb=on_message, idle_heartbeat=1)
    watching = asyncio.create_task(watch(await (await js.key_value("b")).watchall()))
    with printed.open("w") as output, subprocess.Popen([GO_WATCHER, ",".join(urls), "b"], stdin=subprocess.PIPE, stdout=output):
        try:
            yield keys
        finally:
            watching.cancel()


@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.bulk)])
async def test_watchers_that_have_read_lost_messages_get_every_new_one(make_server, connect, tmp_path, count):
    nodes = Nodes(make_server).start() if count > 1 else None
    servers = nodes.nodes if nodes else [make_server(jetstream=True, config=SMALL)]
    await (await connect(servers[0])).jetstream(timeout=60).create_key_value(bucket="b", replicas=count)
    wanted = []

    async def put(numbers):
        if nodes:
            nodes.ready()
        nc = await connect(servers[0])
        for number in numbers:
            await publish_once(nc, f"$KV.b.{number}", number)
            wanted.append(str(number))
        await eventually(lambda: asyncio.to_thread(keys), lambda found: found == [wanted] * 4, "each key once at each reader", seconds=180)

    async with readers_of_bucket(servers, connect, tmp_path / "printed") as keys:
        await put(range(5))
        for server in servers:
            server.process.send_signal(signal.SIGSTOP)  # like a snapshot, so the lost messages have the epoch of the copy
        for server in servers:
            os.waitpid(server.process.pid, os.WUNTRACED)
            shutil.copytree(server.store, server.directory / "copy")
        for server in servers:
            server.process.send_signal(signal.SIGCONT)
        await put(range(100, 120))
        for text, first in ("2027-01-01", 200), ("the same copy again", 300):
            for server in servers:
                put_back(server, text)
            for server in servers:
                server.start()
            await put(range(first, first + 10))


# ---- once for each stream and label ----


async def test_a_label_acts_once_and_only_on_the_streams_that_exist(single, connect):
    async def restart(text, skip=1000, kills=False):
        single.kill() if kills else single.stop()
        return await connect(label(single, text, skip).start())

    nc = await connect(single)
    await add(nc, "S", subjects=["s"])
    await add(nc, "FROM", subjects=["from"], first_seq=nth_seq(500))
    await add(nc, "M", mirror={"name": "S"})
    await fill(nc, "s", range(3))
    await holds(nc, "M", 3)
    nc = await restart("a")
    await add(nc, "LATER", subjects=["later"])
    first = [[nth_seq(4), nth_seq(1003)]]
    assert (await nc.jetstream().publish("from", b"")).seq == nth_seq(1500)
    for text, kills in ("a", True), ("a", False), (None, False), ("a", False):
        nc = await restart(text, kills=kills)
        assert [await skips_of(nc, name) for name in ("S", "LATER")] == [first, []]
    assert 'has run with jetstream.restored "a" before' in single.log_text()
    await fill(nc, "s", [3])
    await holds(nc, "M", 4)
    for text in "b", "a":
        nc = await restart(text, 50)
        assert await skips_of(nc) == [*first, [nth_seq(1005), nth_seq(1054)]]
        assert (await state_of(nc, "LATER"))["last_seq"] == nth_seq(50)
    await fill(nc, "s", [4])
    await holds(nc, "M", 5)
    assert await skips_of(nc, "M") == await skips_of(nc)
    assert "error" not in await request(nc, "STREAM.UPDATE.M", {"name": "M", "subjects": ["m"]})
    nc = await restart("b")
    assert (await nc.jetstream().publish("m", b"")).seq == nth_seq(1056)


async def test_skipped_sequences_count_as_nothing(single, connect, make_server, tmp_path):
    nc = await connect(single)
    for name in "S", "T", "LATE":
        await add(nc, name, subjects=[name.lower()])
    await add(nc, "Q", subjects=["q"], retention="workqueue")
    await add(nc, "ALL", sources=[{"name": "S"}])
    good(thebes("flow", "add", "copy", "--from", "S", "--to", "T", "--server", single.url()))
    for name in "S", "Q":
        await nc.jetstream().add_consumer(name, durable_name="g", ack_policy="explicit")
        await fill(nc, name.lower(), range(3))
    await holds(nc, "T", 3)
    await request(nc, "STREAM.MSG.DELETE.S", {"seq": nth_seq(2)})
    good(thebes("backup", tmp_path / "backup", "--server", single.url()))
    assert single.stop() == 0
    nc = await connect(label(single, "a", FAR).start())

    async def publish_after(seq, number):
        return json.loads((await nc.request("s", b"%d" % number, timeout=30, headers={"Nats-Expected-Last-Sequence": str(seq)})).data)

    assert (await publish_after(nth_seq(4), 3))["error"]["err_code"] == 10071  # a lost message
    assert (await publish_after(nth_seq(3), 3))["seq"] == nth_seq(FAR + 4)
    assert (await publish_after(nth_seq(3), 4))["error"]["err_code"] == 10071
    await request(nc, "STREAM.MSG.DELETE.S", {"seq": (await publish_after(nth_seq(FAR + 4), 4))["seq"]})
    await fill(nc, "q", [3])
    state = (await request(nc, "STREAM.INFO.S", {"deleted_details": True}))["state"]
    assert (state["num_deleted"], state["deleted"]) == (2, [nth_seq(2), nth_seq(FAR + 5)])
    for name, count in ("S", 3), ("Q", 4):
        assert (await nc.jetstream().consumer_info(name, "g")).num_pending == count
        group = await nc.jetstream().pull_subscribe_bind("g", name)
        for _ in range(count):
            await (await group.fetch(1, timeout=60))[0].ack_sync(60)
    await holds(nc, "Q", 0)
    assert len(run(single, "tail", "S")) == 3
    assert run(single, "query", "S", "--select", "n = count(*)") == [{"n": 3}]

    good(thebes("backup", tmp_path / "backup", "--server", single.url()))
    other = make_server(jetstream=True, config=SMALL)
    good(thebes("restore", tmp_path / "backup", "--skip-sequences", 0, "--server", other.url()))
    restored = await state_of(await connect(other))
    assert [restored[key] for key in ("skipped", "num_deleted", "last_seq")] == [state[key] for key in ("skipped", "num_deleted", "last_seq")]


async def test_a_flow_misses_only_the_messages_around_a_skip(single, connect):
    nc = await connect(single)
    for name in "S", "T":
        await add(nc, name, subjects=[name.lower()])
    run(single, "flow", "add", "copy", "--from", "S", "--to", "T")
    await fill(nc, "s", [0])
    await holds(nc, "T", 1)
    run(single, "flow", "pause", "copy")
    await fill(nc, "s", [1, 2])
    assert single.stop() == 0
    nc = await connect(label(single, "a", FAR).start())
    await fill(nc, "s", [3, 4])
    await request(nc, "STREAM.PURGE.S", {"keep": 1})
    run(single, "flow", "resume", "copy")
    await holds(nc, "T", 2)
    assert run(single, "flow", "info", "copy")[0]["missed"] == 3


# ---- readers in other places ----


async def test_sources_and_mirrors_elsewhere_miss_nothing(make_server, connect):
    sites = Sites(make_server)
    hub = sites.hub(domain="hub")
    edge = sites.spoke("thebes", hub, name="edge", domain="edge")
    at_hub, at_edge = await connect(hub), await connect(edge)
    await add(at_edge, "S", subjects=["s"])
    await add(at_hub, "ALL", sources=[AT_EDGE])
    await add(at_hub, "BEHIND", mirror=AT_EDGE, max_msgs=5, discard="new")  # it takes no lost message
    await fill(at_edge, "s", wanted := list(range(5)))
    await holds(at_hub, "BEHIND", 5)
    await add(at_hub, "AHEAD", mirror=AT_EDGE)
    save(edge)
    await fill(await connect(edge.start()), "s", range(100, 110))
    wanted += range(100, 110)
    for name in "ALL", "AHEAD":
        await holds(at_hub, name, 15)
    for text, first, lost_count in ("a", 200, 10), ("b", 300, 3):
        await fill(await connect(put_back(edge, text).start()), "s", range(first, first + 3))
        wanted += range(first, first + 3)
        assert "missed" not in (await holds(at_hub, "ALL", len(wanted)))["sources"][0]
        assert await went_back(hub.url(), "ALL") == {"origin": "S", "seq": nth_seq(5), "lost": lost_count}
    assert await numbers(at_hub, "ALL") == wanted
    await info_when(at_hub, "AHEAD", lambda info: info["mirror"].get("error", {}).get("err_code") == 15421, "a stopped mirror")


async def test_a_region_saves_the_lost_messages_and_its_groups_miss_nothing(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]

    async def has_copied():
        for name in "s", "whole":
            await reaches(west.nc, name, (await state_of(east.nc, name))["last_seq"])

    for name in "s", "whole":
        await east.add(name)
        await east.fill(f"{name}.a", range(2))
    await west.follow(east)
    await become_equal(west, east, "s", "whole")
    for name in "s", "whole":
        await west.add_group(name, "local")
    save(east.server)
    await start(east)
    await east.fill("s.a", range(100, 103))
    await has_copied()
    assert west.server.stop() == 0
    put_back(east.server, "a", FAR)
    label(west.server, "b", 7)
    await start(east, west)
    for name in "s", "whole":
        await east.fill(f"{name}.a", [200])
    await has_copied()
    assert await saved_messages(west) == [nth_seq(number) for number in (3, 4, 5)]
    for name in "s", "whole":
        assert [m.data for m in await west.fetch(name, "local", 3)] == [b"0", b"1", b"200"]
        assert (await west.do(f"CONSUMER.INFO.{name}.local"))["num_missed"] == 0
    await west.promote()
    assert (await west.send("s.a", 201))["seq"] == nth_seq(FAR + 4)
    assert "num_deleted" not in await state_of(west.nc, "s")


# ---- clusters ----


async def copies_of_three(make_server, connect):
    """Returns stopped nodes whose copies were taken one after the other, with the messages up to 0, 1 and 2."""
    nodes = Nodes(make_server).start()
    await add(await connect(nodes[0]), "S", subjects=["s"], num_replicas=3)
    for number, node in enumerate(nodes):
        await publish_once(nc := await connect(node), "s", number)
        await all_current(nc)
        save(node)
        node.start()
        nodes.ready()
    await publish_once(await connect(nodes[0]), "s", 100)
    for node in nodes:
        assert node.stop() == 0
    return nodes


ORDERS = [pytest.param(order, id="".join(map(str, order)), marks=() if order == (2, 1, 0) else pytest.mark.bulk) for order in itertools.permutations(range(3))
          if order[0] > order[1]]


@pytest.mark.parametrize("order", ORDERS)
async def test_the_nodes_of_a_cluster_skip_once_and_an_old_copy_is_still_found(make_server, connect, order):
    nodes = await copies_of_three(make_server, connect)
    *early, late = (put_back(nodes[number], "a", FAR) for number in order)
    nodes.ready([node.start() for node in early])
    nc = await connect(early[0])
    await publish_once(nc, "s", 200)
    await add(nc, "LATER", subjects=["later"], num_replicas=1)
    count = max(order[:2]) + 1
    wanted = {nth_seq(number + 1): str(number) for number in range(count)} | {nth_seq(FAR + count + 1): "200"}
    late.start()
    nodes.ready()
    assert "error" not in await request(nc, "STREAM.UPDATE.LATER", {"name": "LATER", "subjects": ["later"], "num_replicas": 3})
    for name in "S", "LATER":
        await all_current(nc, name)
        await lead_at(nc, f"n{order[2]}", name)
    assert await read_all(nc) == wanted
    assert [await skips_of(nc, name) for name in ("S", "LATER")] == [[[nth_seq(count + 1), nth_seq(FAR + count)]], []]
    assert not any("older copy" in node.log_text() for node in nodes)

    put_back(early[1], "a", FAR).start()
    until(lambda: "the store of this node is an older copy" in early[1].log_text(), "the finding")
    nodes.ready()
    assert not any("stream LATER: the replica is of another history" in node.log_text() for node in nodes)
    await all_current(nc)
    await lead_at(nc, f"n{order[1]}")
    assert await read_all(nc) == wanted
    assert (await state_of(nc))["last_seq"] == max(wanted)


@pytest.mark.bulk
async def test_nodes_with_different_labels_skip_once_for_each_and_say_so(make_server, connect):
    nodes = await copies_of_three(make_server, connect)
    for node, text in zip(nodes, "aab"):
        label(node, text, 1000).start()
    nodes.ready()
    nc = await connect(nodes[0])
    for name in ["n0", "n1", "n2"] * 2:
        await all_current(nc)
        await lead_at(nc, name)
    assert (await state_of(nc))["last_seq"] == nth_seq(2004)
    assert "node n2 has another jetstream.restored" in nodes[0].log_text()


# ---- restores and recoveries ----


@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.bulk)])
async def test_a_restore_skips_on_request(single, make_server, connect, tmp_path, count):
    nc = await connect(single)
    await add(nc, "S", subjects=["s"])
    await add(nc, "M", mirror={"name": "S"})
    await fill(nc, "s", range(3))
    await holds(nc, "M", 3)
    good(thebes("backup", tmp_path / "backup", "--server", single.url()))
    other = Nodes(make_server).start()[0] if count > 1 else make_server(jetstream=True, config=SMALL)
    restore = ["restore", tmp_path / "backup", "--replicas", str(count), "--server", other.url(), "--skip-sequences"]
    for wrong in "-1", "many", "", str(10**15 + 1):
        assert thebes(*restore, wrong)[0] == 2
    for _ in range(2):
        good(thebes(*restore, "1000"))
    nc = await connect(other)
    await publish_once(nc, "s", 3)
    assert await read_all(nc) == {nth_seq(1): "0", nth_seq(2): "1", nth_seq(3): "2", nth_seq(1004): "3"}
    assert "missed" not in (await holds(nc, "M", 4))["mirror"]
    assert await skips_of(nc, "M") == await skips_of(nc) == [[nth_seq(4), nth_seq(1003)]]


async def test_a_restore_uses_no_sequence_again(single, connect, tmp_path):
    def run(*words):
        return thebes(*words, "--server", single.url())

    nc = await connect(single)
    await add(nc, "S", subjects=["s"])
    await fill(nc, "s", range(3))
    await request(nc, "CONSUMER.CREATE.S.reader", {"stream_name": "S", "config": {"durable_name": "reader"}})
    good(run("backup", tmp_path / "backup"))
    for number in range(2):  # the second restore also passes the skip of the first
        await fill(nc, "s", [f"lost {number}"])
        highest = (await state_of(nc))["last_seq"]
        await request(nc, "STREAM.DELETE.S")
        good(run("restore", tmp_path / "backup"))
        await fill(nc, "s", [f"new {number}"])
        assert (await state_of(nc))["last_seq"] > highest

    await request(nc, "CONSUMER.DELETE.S.reader")
    assert "deletes 1 message that is newer than the backup:" in run("restore", tmp_path / "backup")[2]


async def test_a_recovery_skips_the_sequences_of_lost_messages(make_server, connect):
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[0])
    await add(nc, "S", subjects=["s"], num_replicas=3)
    await publish_once(nc, "s", 0)
    await all_current(nc)
    assert nodes[0].stop() == 0
    await publish_once(await connect(nodes[1]), "s", 100)
    for node in nodes[1], nodes[2]:
        node.kill()
        wipe(node)
    for node in nodes:
        node.start()
    recover = ["cluster", "recover", "--accept-loss", "--server", nodes[1].url()]
    await eventually(lambda: asyncio.to_thread(thebes, *recover), lambda result: result[0] == 0 and "recovered" in result[1], "a recovery")
    nodes[0].again()
    nodes.ready()
    nc = await connect(nodes[1])
    await publish_once(nc, "s", 200)
    await all_current(nc)
    await lead_at(nc, "n2")
    (first, last), = await skips_of(nc)
    assert first == nth_seq(2) and last > first + 10**9
    assert await read_all(nc) == {nth_seq(1): "0", last + 1: "200"}
    assert "num_deleted" not in await state_of(nc)
    assert (await request(nc, "THEBES.CLUSTER.RECOVER", {"skip_sequences": -2}))["error"]["code"] == 400
