# SPDX-License-Identifier: Apache-2.0
"""A store is put back from a copy of its files, and uses its sequences again. Every reader gets the new messages once, or stops and says why."""
import asyncio
import base64
import json
import shutil
import subprocess

import pytest

from support.cli_run import environment, good, thebes
from support.harness import binary_under_test, eventually, free_port, nth_seq, until
from support.leaf_sites import Sites
from support.mirroring import add, fill, holds, info_when, numbers, publish_once
from support.region_sites import Region, become_equal, messages_of
from support.replicas import Nodes, request, stream_info
from support.shifted_clock import Clock
from support.store_copies import put_back, save

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

AT_EDGE = {"name": "S", "external": {"api": "$JS.edge.API"}}


async def went_back(url, stream):
    """Returns the details of the doctor's finding."""
    def findings():
        report = json.loads(thebes("doctor", "--json", "--server", url)[1])
        return [f["details"] for f in report["findings"] if f["check"] == "stream_went_back" and f["stream"] == stream]
    return (await eventually(lambda: asyncio.to_thread(findings), bool, f"a finding about {stream}"))[0]


# ---- mirrors and sources ----


@pytest.fixture
def sites(make_server):
    sites = Sites(make_server)
    hub = sites.hub(domain="hub")
    return hub, sites.spoke("thebes", hub, name="edge", domain="edge")


@pytest.mark.parametrize("retention, new_count", [("limits", 8), ("limits", 15), ("workqueue", 8), ("interest", 15)])
async def test_a_source_gets_each_new_message_once_also_after_a_second_time(sites, connect, retention, new_count):
    hub, edge = sites
    at_hub, at_edge = await connect(hub), await connect(edge)
    await add(at_edge, "S", subjects=["s"], retention=retention)
    await add(at_hub, "ALL", sources=[AT_EDGE])
    await info_when(at_hub, "ALL", lambda info: info["sources"][0]["up_to_date"], "a source that reads")
    await fill(at_edge, "s", wanted := list(range(5)))
    await holds(at_hub, "ALL", 5)
    save(edge)
    for base, count in (100, 10), (200, new_count), (300, 3):
        at_edge = await connect(edge.start())
        await fill(at_edge, "s", range(base, base + count))
        wanted += range(base, base + count)
        await holds(at_hub, "ALL", len(wanted))
        if base == 200:
            assert await went_back(hub.url(), "ALL") == {"origin": "S", "seq": 5, "lost": 10}
        if retention != "limits":
            assert (await holds(at_edge, "S", 0))["state"]["consumer_count"] == 1
        put_back(edge)
    assert await numbers(at_hub, "ALL") == wanted


@pytest.mark.costly  # needs nats-server 2.10
async def test_a_source_finds_the_new_keys_of_a_nats_server_although_its_last_message_is_replaced(make_server, connect):
    sites = Sites(make_server)
    hub = sites.hub(domain="hub")
    edge = sites.spoke("nats-2.10", hub, name="edge", domain="edge")
    at_hub, at_edge = await connect(hub), await connect(edge)
    await add(at_edge, "S", subjects=["s.*"], max_msgs_per_subject=1)
    await add(at_hub, "ALL", sources=[AT_EDGE])
    await fill(at_edge, "s.old", [0])
    edge.stop()
    shutil.copytree(edge.store, edge.directory / "copy")
    at_edge = await connect(edge.start())
    for number in 1, 2:
        await fill(at_edge, f"s.{number}", [number])
    await holds(at_hub, "ALL", 3)
    assert hub.stop() == 0
    put_back(edge)
    at_edge = await connect(edge.start())
    for key, number in ("a", 100), ("b", 101), ("b", 102):
        await fill(at_edge, f"s.{key}", [number])
    at_hub = await connect(hub.start())
    await holds(at_hub, "ALL", 5)
    assert await numbers(at_hub, "ALL") == [0, 1, 2, 100, 102]


async def test_a_source_takes_the_jobs_that_come_back_after_a_mistaken_purge(sites, connect):
    hub, edge = sites
    at_hub, at_edge = await connect(hub), await connect(edge)
    await add(at_edge, "S", subjects=["s"], retention="workqueue")
    await add(at_hub, "ALL", sources=[AT_EDGE])
    await fill(at_edge, "s", range(2))
    await holds(at_edge, "S", 0)
    assert hub.stop() == 0
    await fill(at_edge, "s", range(2, 6))
    save(edge)
    at_edge = await connect(edge.start())
    await request(at_edge, "STREAM.PURGE.S")
    await fill(at_edge, "s", [100])
    at_hub = await connect(hub.start())
    assert (await holds(at_hub, "ALL", 3))["sources"][0]["missed"] == 4
    put_back(edge)
    await fill(await connect(edge.start()), "s", [200])
    assert "missed" not in (await holds(at_hub, "ALL", 8))["sources"][0]
    assert await numbers(at_hub, "ALL") == [0, 1, 100, 2, 3, 4, 5, 200]


async def test_a_mirror_stops_although_its_last_message_is_gone_and_continues_with_the_right_copy(sites, connect):
    hub, edge = sites
    at_hub, at_edge = await connect(hub), await connect(edge)
    await add(at_edge, "S", subjects=["s"], max_msgs=2)
    await add(at_hub, "M", mirror=AT_EDGE)
    for name, number in ("old", 1), ("new", 2):
        await fill(at_edge, "s", [number])
        await holds(at_hub, "M", number)
        save(edge, name)
        at_edge = await connect(edge.start())
    assert hub.stop() == 0
    put_back(edge, "old")
    await fill(await connect(edge.start()), "s", range(100, 110))
    at_hub = await connect(hub.start())
    await info_when(at_hub, "M", lambda info: info["mirror"].get("error", {}).get("err_code") == 15421, "a stopped mirror")
    assert await went_back(hub.url(), "M") == {"origin": "S", "seq": 1, "lost": 1}
    put_back(edge, "new")
    await fill(await connect(edge.start()), "s", [3])
    at_hub = await connect(hub.again())
    await holds(at_hub, "M", 3)
    assert await numbers(at_hub, "M") == [1, 2, 3]


@pytest.mark.parametrize("copied", [5, 0])
async def test_readers_wait_for_a_mirror_that_was_put_back(sites, connect, copied):
    hub, edge = sites
    at_hub, at_edge = await connect(hub), await connect(edge)
    middle = {"name": "MIDDLE", "external": {"api": "$JS.hub.API"}}
    await add(at_edge, "S", subjects=["s"])
    limit = {"max_msgs": copied, "discard": "new"} if copied else {"max_msg_size": 1}  # in the copy it takes no more
    await add(at_hub, "MIDDLE", mirror=AT_EDGE, **limit)
    await add(at_edge, "M", mirror=middle)
    await add(at_edge, "ALL", sources=[middle])
    await fill(at_edge, "s", range(10), size=2)
    await holds(at_hub, "MIDDLE", copied)
    save(hub)

    async def let_it_copy(client):
        assert "error" not in await request(client, "STREAM.UPDATE.MIDDLE", {"name": "MIDDLE", "mirror": AT_EDGE})

    await let_it_copy(await connect(hub.start()))
    for name in "M", "ALL":
        await holds(at_edge, name, 10)
    put_back(hub)
    at_hub = await connect(hub.start())
    for name in "M", "ALL":
        await info_when(at_edge, name, lambda info: f"ends before sequence {nth_seq(10)}" in json.dumps(info), "a waiting reader")
    await let_it_copy(at_hub)
    await fill(at_edge, "s", range(10, 12))
    for name in "M", "ALL":
        assert "recreated" not in json.dumps(await holds(at_edge, name, 12))
        assert await numbers(at_edge, name) == list(range(12))


# ---- flows and copies of dead letters ----


class TaggedNodes(Nodes):
    def text(self, index):
        return f"server_tags: [n{index}]\n{super().text(index)}"


async def refuse_next(nc):
    message, = await (await nc.jetstream().pull_subscribe_bind("worker", "orders")).fetch(1, timeout=60)
    await nc.request(message.reply, b"+TERM", timeout=60)


async def test_flows_aggregates_and_copies_of_dead_letters_go_on_although_the_clock_went_back_too(make_server, connect, tmp_path):
    clock = Clock(tmp_path / "clock", 3600)
    nodes = TaggedNodes(lambda **options: make_server(env=clock.env, **options), config="stations { default_replicas: 3 }").start()
    nc = await connect(nodes[1])
    copied = {"thebes.dead_letters": "on", "thebes.dead_letters.copy_to": "failed"}
    for name, node, metadata in ("billing", "n1", {}), ("counts", "n1", {}), ("failed", "n1", {}), ("orders", "n0", copied):
        await add(nc, name, subjects=[name], placement={"tags": [node]}, num_replicas=1, metadata=metadata, duplicate_window=10**14)
    await request(nc, "CONSUMER.CREATE.orders.worker", {"stream_name": "orders", "config": {"durable_name": "worker", "ack_policy": "explicit", "deliver_policy": "by_start_sequence", "opt_start_seq": 6}})
    good(thebes("flow", "add", "bill", "--from", "orders", "--to", "billing", "--server", nodes[1].url()))
    good(thebes("flow", "add", "count", "--from", "orders", "--to", "counts", "--window", "none", "--select", "n = count(*)", "--server", nodes[1].url()))

    async def total():
        last = (await request(nc, "STREAM.MSG.GET.counts", {"last_by_subj": "counts"})).get("message")
        return last and json.loads(base64.b64decode(last["data"]))["n"]

    async def has_handled(count):
        await holds(nc, "billing", count)
        await eventually(total, lambda n: n == count, f"the total {count}")

    await fill(nc, "orders", range(5))
    await has_handled(5)
    save(nodes[0])
    nodes[0].start()
    nodes.ready()
    await stream_info(nc, "orders")  # fill does not wait until this client's node knows the leader
    await fill(nc, "orders", range(100, 110))
    await refuse_next(nc)
    await has_handled(15)
    await holds(nc, "failed", 1)
    put_back(nodes[0])
    for node in nodes[1], nodes[2]:
        assert node.stop() == 0
        (node.store / "jetstream/peers").unlink()
    clock.shift(0)
    nodes[1].start()
    nodes[2].start()
    nodes.ready([nodes[1], nodes[2]])
    nodes[0].start()
    nodes.ready()
    nc = await connect(nodes[1])
    await stream_info(nc, "orders")
    await fill(nc, "orders", range(200, 208))
    await refuse_next(nc)
    await has_handled(23)
    await holds(nc, "failed", 2)
    assert await numbers(nc, "billing") == [*range(5), *range(100, 110), *range(200, 208)]
    assert await numbers(nc, "failed") == [100, 200]
    assert {"seq": 5, "lost": 10}.items() <= (await went_back(nodes[1].url(), "orders")).items()


async def test_a_flow_that_was_paused_for_more_epochs_than_the_list_has_skips_nothing(make_server, connect):
    nodes = TaggedNodes(make_server).start()
    nc = await connect(nodes[1])
    for name, node in ("billing", "n1"), ("orders", "n0"):
        await add(nc, name, subjects=[name], placement={"tags": [node]})

    def flow(*words):
        good(thebes("flow", *words, "--server", nodes[1].url()))

    async def restart_and_publish(numbers):
        nodes[0].start()
        nodes.ready()
        for number in numbers:
            await publish_once(nc, "orders", number)

    flow("add", "bill", "--from", "orders", "--to", "billing")
    await fill(nc, "orders", range(5))
    await holds(nc, "billing", 5)
    save(nodes[0])
    await restart_and_publish(range(100, 110))
    await holds(nc, "billing", 15)
    flow("pause", "bill")
    put_back(nodes[0])
    for node in nodes[1], nodes[2]:
        assert node.stop() == 0
        (node.store / "jetstream/peers").unlink()
    nodes.ready([nodes[1].start(), nodes[2].start()])
    nc = await connect(nodes[1])
    await restart_and_publish([])
    for number in range(200, 220):
        assert nodes[0].stop() == 0
        await restart_and_publish([number])
    flow("resume", "bill")
    await holds(nc, "billing", 35)
    assert await numbers(nc, "billing") == [*range(5), *range(100, 110), *range(200, 220)]
    assert await went_back(nodes[1].url(), "orders") == {"flow": "bill", "seq": 5, "lost": 10, "is_estimate": True}


async def test_a_reader_without_a_group_goes_back_with_its_stream(make_server, connect, tmp_path):
    server = make_server("-p", str(free_port()), jetstream=True, config="journal { slot_size: 1MB, slot_count: 4 }")
    await add(nc := await connect(server), "S", subjects=["s"])
    await fill(nc, "s", range(2))
    save(server)
    await fill(await connect(server.start()), "s", range(100, 105))
    printed = tmp_path / "printed"
    with printed.open("w") as output:
        reader = subprocess.Popen([binary_under_test(), "consume", "S", "--from", "first", "--follow", "--server", server.url()], stdout=output, env=environment())
    try:
        until(lambda: len(printed.read_text().split()) == 7, "the first messages")
        put_back(server)
        await fill(await connect(server.start()), "s", range(200, 203))
        until(lambda: len(printed.read_text().split()) >= 10, "the new messages")
    finally:
        reader.kill()
        reader.wait()
    assert list(map(int, printed.read_text().split())) == [0, 1, *range(100, 105), *range(200, 203)]


# ---- regions ----


@pytest.fixture
async def regions(make_server, connect):
    return [await Region(make_server, connect, name).open() for name in ("east", "west")]


async def start(*sides):
    for side in sides:
        side.server.start()
        await side.open()


async def saved_messages(side):
    status = await side.status(lambda s: s.get("up_to_date") and all(saved["complete"] for saved in s["saved"]), "a complete copy")
    return [message["seq"] for saved in status["saved"] for message in await messages_of(side.nc, saved["stream"])]


async def test_a_planned_switch_has_the_new_keys_of_a_bucket(regions):
    east, west = regions
    await east.add("s", max_msgs_per_subject=1)
    await east.fill("s.old", [0])
    await west.follow(east)
    save(east.server)
    await start(east)
    for key in "lost1", "lost2", "old":
        await east.fill(f"s.{key}", [1])
    await become_equal(west, east, "s")
    assert west.server.stop() == 0
    put_back(east.server)
    await start(east)
    for key in "new1", "new2", "old", "old":
        await east.send(f"s.{key}", 2)
    await start(west)
    await west.promote()
    assert [m["subject"] for m in await messages_of(west.nc, "s")] == ["s.new1", "s.new2", "s.old"]
    assert [len(await messages_of(west.nc, saved["stream"])) for saved in (await west.status())["saved"]] == [3]
    assert await went_back(west.server.url("admin", "admin-secret"), "s") == {"seq": nth_seq(1), "lost": 3}


async def test_a_copy_gets_back_what_was_removed_by_mistake(regions):
    east, west = regions
    await east.add("s", metadata={"thebes.dead_letters": "on"})
    await east.add_group("s", "g")
    await east.fill("s.a", range(4))
    await east.nc.request((await east.fetch("s", "g", 1))[0].reply, b"+TERM", timeout=30)
    await west.follow(east)
    save(east.server)
    await start(east)
    await east.do("DLS.DROP.s", {"all": True})
    await east.do("STREAM.MSG.DELETE.s", {"seq": 2, "no_erase": True})
    await become_equal(west, east, "s")
    assert west.server.stop() == 0
    put_back(east.server)
    await start(east)
    await east.do("STREAM.MSG.DELETE.s", {"seq": 3, "no_erase": True})  # the counts are equal again
    await start(west)
    await become_equal(west, east, "s")
    assert [m["seq"] for m in await messages_of(west.nc, "s")] == [1, 2, 4]


async def test_a_copy_saves_a_stream_that_its_origin_has_lost_and_drops_one_that_it_has_deleted(regions):
    east, west = regions
    await east.add("deleted")
    await east.fill("deleted.a", range(2))
    await west.follow(east)
    save(east.server)
    await start(east)
    for name in "lost", "replaced":
        await east.add(name)
        await east.fill(f"{name}.a", range(3))
    await become_equal(west, east, "deleted", "lost", "replaced")
    assert west.server.stop() == 0
    put_back(east.server)
    await start(east)
    await east.add("new")  # it gets the id of "lost"
    await east.do("STREAM.DELETE.deleted")
    await start(west)
    assert await saved_messages(west) == [1, 2, 3] * 2
    assert [saved["from"] for saved in (await west.status())["saved"]] == ["lost", "replaced"]


async def test_a_third_region_keeps_its_copy_through_a_switch_and_back(regions, make_server, connect):
    east, west = regions
    north = await Region(make_server, connect, "north").open()
    await east.add("s", max_msgs=3)
    await east.fill("s.a", range(3))
    for side in west, north:
        await side.follow(east)
    await become_equal(north, east, "s")
    await north.add_group("s", "local")
    for message in await north.fetch("s", "local", 3):
        await message.ack_sync(30)
    assert north.server.stop() == 0
    await west.promote()
    await west.fill("s.a", range(3, 6))
    await east.follow(west)
    await east.promote()
    await start(north)
    await become_equal_messages(north, east)
    assert await saved_messages(north) == []
    assert [m.data for m in await north.fetch("s", "local", 3)] == [b"3", b"4", b"5"]


async def become_equal_messages(copy, origin):
    wanted = await messages_of(origin.nc, "s")
    await eventually(lambda: messages_of(copy.nc, "s"), lambda found: found == wanted, "the origin's messages")
