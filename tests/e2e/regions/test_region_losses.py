# SPDX-License-Identifier: Apache-2.0
"""The writable region loses streams or messages, or an old side returns from before a switch. No region deletes a last copy, and one stays writable."""
import asyncio
import json

import pytest

from support.cli_run import good, thebes
from support.harness import eventually, free_port, nth_seq
from support.region_sites import PASSWORD, READ_ONLY, become_equal, messages_of
from support.releases import earlier_releases
from support.replicas import Nodes, request, wipe
from support.store_copies import put_back, save
from test_doubt import flip
from test_put_back import start

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


async def saved_by(side, *names):
    """Waits until the side is a whole copy that has saved just these streams. Returns the number of messages in each."""
    status = await side.status(lambda s: s.get("up_to_date") and [(row["from"], row["complete"]) for row in s["saved"]] == [(name, True) for name in names],
                               f"a copy that has saved {names}")
    return [len(await messages_of(side.nc, row["stream"])) for row in status["saved"]]


async def has_streams(side, *names):
    await eventually(lambda: side.do("STREAM.NAMES"), lambda answer: [n for n in answer["streams"] or [] if "unmerged" not in n] == list(names), f"the streams {names}")


async def finds(side, *checks):
    async def found():
        return sorted({f["check"] for f in (await side.do("THEBES.DOCTOR", {}))["findings"] if f["check"].startswith("region_")})
    await eventually(found, lambda now: now == list(checks), f"the findings {checks}", pause=0.1)


async def add_filled(side, name, count=3, **config):
    await side.add(name, **config)
    await side.fill(f"{name}.a", [f"<{name}-{number}>" for number in range(1, count + 1)])


# ---- deletions ----


async def test_a_copy_deletes_only_the_streams_that_a_user_has_deleted(east, west):
    await add_filled(east, "deleted")
    await west.follow(east)
    save(east.server)
    await start(east)
    await add_filled(east, "lost")
    await become_equal(west, east, "deleted", "lost")
    assert west.server.stop() == 0
    put_back(east.server)
    await start(east)
    await east.add("lost")  # the same name, and the same group
    for name in "lost", "deleted":
        await east.do(f"STREAM.DELETE.{name}")
    await start(west)
    await has_streams(west)
    assert await saved_by(west, "lost") == [3]
    await finds(west, "region_unmerged")


@pytest.mark.bulk
async def test_a_deletion_waits_for_each_copy_through_restarts_and_reaches_the_old_side(east, west, make_region):
    north = await make_region("north")
    for name in "a", "b", "c", "d":
        await add_filled(east, name)
    for side in west, north:
        await side.follow(east)
        await become_equal(side, east, "a", "b", "c", "d")
    assert north.server.stop() == 0
    for name, left in ("a", "bcd"), ("b", "cd"):
        east.server.kill()
        await start(east)
        await east.do(f"STREAM.DELETE.{name}")
        await has_streams(west, *left)
        assert await saved_by(west) == []
    await start(north)
    await has_streams(north, "c", "d")
    await west.promote()
    for side in east, north:
        await side.follow(west)
    await west.fill("c.a", ["new"])
    for side in east, north:
        await become_equal(side, west, "c")
    await west.do("STREAM.DELETE.c")
    for side in east, north:
        await has_streams(side, "d")
        assert await saved_by(side) == []


@pytest.mark.bulk
@pytest.mark.parametrize("earlier", earlier_releases("THEBES_PREVIOUS_BIN"))
async def test_deletions_pass_from_and_to_an_earlier_release(make_region, west, earlier):
    east = await make_region("east", binary=earlier)
    for name in "a", "b", "c":
        await add_filled(east, name)
    for origin, copy, name, left in (east, west, "a", "bc"), (west, east, "b", "c"):
        await copy.follow(origin)
        await origin.fill(f"{name}.a", ["new"])
        await eventually(lambda copy=copy, name=name: messages_of(copy.nc, name), lambda found: len(found) == 4, "the new message")
        await origin.do(f"STREAM.DELETE.{name}")
        await has_streams(copy, *left)
        assert await saved_by(copy) == []
        await copy.promote()


@pytest.mark.bulk
async def test_a_lost_stream_that_returns_in_memory_is_saved(east, west):
    await west.follow(east)
    save(east.server)
    await start(east)
    await add_filled(east, "s")
    await become_equal(west, east, "s")
    assert west.server.stop() == 0
    put_back(east.server)
    await start(east)
    await east.add("s", storage="memory")
    await start(west)
    assert await saved_by(west, "s") == [3]


@pytest.mark.bulk
async def test_a_saved_stream_keeps_its_dead_letters_and_its_schema(east, west, tmp_path):
    await west.follow(east)
    save(east.server)
    await start(east)
    (tmp_path / "order.json").write_text('{"type": "object"}')
    good(east.run("schema", "add", "order", tmp_path / "order.json", "--type", "json"))
    good(east.run("station", "add", "orders", "--retention", "ack", "--group", "g"))
    good(east.run("schema", "attach", "order", "orders"))
    good(east.run("produce", "orders", "{}"))
    await east.nc.request((await east.fetch("orders$1", "g", 1))[0].reply, b"+TERM", timeout=30)
    await become_equal(west, east, "orders$1")
    put_back(east.server)
    await start(east)
    await has_streams(west)
    await saved_by(west, "orders$1")
    [saved] = (await west.status())["saved"]
    assert [letter["seq"] for letter in (await west.do(f"DLS.LIST.{saved['stream']}"))["dead_letters"]] == [nth_seq(1)]
    good(west.run("schema", "info", "order"))
    await west.do(f"STREAM.DELETE.{saved['stream']}")
    await eventually(lambda: asyncio.to_thread(west.run, "schema", "info", "order"), lambda result: result[0] == 1, "the end of the schema", pause=0.1)


@pytest.mark.holds_checkpoint
@pytest.mark.store_files
async def test_a_copy_saves_the_messages_that_its_origin_gives_up(east, west):
    await add_filled(east, "s", 6)
    await west.follow(east)
    await become_equal(west, east, "s")
    assert west.server.stop() == 0
    east.server.kill()
    assert flip(east.server, "journal/*", b"<s-4>")
    await start(east)
    good(east.run("station", "recover", "s", "--accept-loss"))
    await east.fill("s.a", ["new"])
    east.server.kill()
    await start(east, west)
    assert await saved_by(west, "s") == [3]
    await become_equal(west, east, "s")
    assert nth_seq(4) not in [message["seq"] for message in await messages_of(west.nc, "s")]


@pytest.mark.bulk
@pytest.mark.holds_checkpoint
async def test_a_copy_saves_a_stream_whose_row_the_catalogue_gives_up(east, west):
    await west.follow(east)
    for name in "a", "b", "c":
        await add_filled(east, name)
    await become_equal(west, east, "a", "b", "c")
    east.server.kill()
    assert flip(east.server, "journal/*", b'"name":"b"')
    await start(east)
    good(east.run("catalogue", "recover", "--accept-loss"))
    assert east.server.stop() == 0
    await start(east)
    await has_streams(west, "a", "c")
    status = await west.status(lambda s: s.get("up_to_date"))
    assert [len(await messages_of(west.nc, row["stream"])) for row in status["saved"] if row["from"] == "b"] == [3]


class NodesWithLeafPorts(Nodes):
    def __init__(self, make_server):
        super().__init__(make_server)
        self.leaf_ports = [free_port() for _ in self.ports]

    def text(self, index):
        return f'{super().text(index)}\nleafnodes {{ listen: "127.0.0.1:{self.leaf_ports[index]}", no_advertise: true }}'


@pytest.mark.bulk
async def test_a_copy_saves_a_stream_that_a_recovered_cluster_lacks(make_server, connect, west):
    three = NodesWithLeafPorts(make_server).start()
    await west.do("THEBES.REGION.FOLLOW", {"url": ",".join(f"nats-leaf://127.0.0.1:{port}" for port in three.leaf_ports)})
    await west.status(lambda s: s.get("up_to_date"))
    nc = await connect(three[2])
    await eventually(lambda: request(nc, "THEBES.REGION.STATUS"), lambda s: s.get("role") == "primary", "the role")
    assert three[2].stop() == 0

    async def run(node, *words):
        await eventually(lambda: asyncio.to_thread(thebes, *words, "--server", node.url()), lambda result: result[0] == 0, " ".join(words), pause=0.2)
    await run(three[0], "station", "add", "orders", "--replicas", "2")
    await run(three[0], "produce", "orders", "x", "--id", "1")
    await eventually(lambda: messages_of(west.nc, "orders$1"), bool, "the copy")
    for node in three[0], three[1]:
        node.kill()
    for node in three[0], three[1]:
        wipe(node)
    for node in three.nodes:
        node.start()
    await run(three[2], "cluster", "recover", "--accept-loss")
    assert await saved_by(west, "orders$1") == [1]


# ---- an old side that returns ----


@pytest.mark.parametrize("history", ["followed", *(pytest.param(name, marks=pytest.mark.bulk) for name in ("never followed", "forced", "before the first copy"))])
async def test_an_old_side_from_before_the_switch_is_fenced_and_saves_its_messages(east, west, history):
    await add_filled(east, "s")
    if history != "before the first copy":
        await west.follow(east)
    save(east.server)
    await start(east)
    await west.follow(east)
    await become_equal(west, east, "s")
    await west.promote(**{"force": True} if history == "forced" else {})
    await east.status(lambda s: s["role"] == "fenced")
    await west.status(lambda s: not s["fence_pending"])
    await west.fill("s.a", ["in the west"])
    if history == "followed":
        await east.follow(west)
    west.server.kill()
    put_back(east.server)
    await start(east)
    await east.fill("s.a", ["in the east", "again"])
    await start(west)
    await east.status(lambda s: s["role"] == "fenced" and s["settled"], "the fence")
    assert (await east.send("s.a", "refused"))["error"]["err_code"] == READ_ONLY
    await finds(east, "region_fenced")
    await finds(west, "region_not_followed")
    assert f"the old side {east.url} is fenced" in good(west.run("region", "status"))
    await east.follow(west)
    assert await saved_by(east, "s") == [2]
    await become_equal(east, west, "s")
    await finds(west)


@pytest.mark.bulk
async def test_a_region_fences_each_of_its_former_origins(east, west, make_region):
    north = await make_region("north")
    for side in west, north:
        await side.follow(east)
    save(east.server)
    await start(east)
    await west.promote()
    await north.follow(west)
    await north.promote()
    assert west.server.stop() == 0
    put_back(east.server)
    await start(east)
    assert (await east.status(lambda s: s["role"] == "fenced", "the fence"))["epoch"] == 3


@pytest.mark.bulk
async def test_a_region_that_has_forgotten_the_other_is_left_alone(east, west):
    await add_filled(east, "s")
    await west.follow(east)
    await become_equal(west, east, "s")
    await west.promote()
    assert west.server.stop() == 0
    await east.promote(force=True)
    await east.do("THEBES.REGION.FORGET")
    await start(west)
    status = await west.status(lambda s: any("is not the one" in row.get("trouble", "") for row in s.get("former_origins", [])), "the refusal")
    assert status["writable"] and (await east.status())["role"] == "none" and PASSWORD not in json.dumps(status)
    await west.do("THEBES.REGION.FORGET")
    assert "former_origins" not in await west.status(lambda s: s["role"] == "none")


async def test_a_copy_saves_a_lost_partition_that_is_removed_for_a_restore(make_server, connect, west):
    three = NodesWithLeafPorts(make_server).start()
    await west.do("THEBES.REGION.FOLLOW", {"url": ",".join(f"nats-leaf://127.0.0.1:{port}" for port in three.leaf_ports)})
    await west.status(lambda s: s.get("up_to_date"))

    async def run(node, *words):
        await eventually(lambda: asyncio.to_thread(thebes, *words, "--server", node.url()), lambda result: result[0] == 0, " ".join(words), pause=0.2)
    await run(three[0], "station", "add", "orders", "--replicas", "1")
    await run(three[0], "produce", "orders", "x", "--id", "1")
    await eventually(lambda: messages_of(west.nc, "orders$1"), bool, "the copy")
    lost = int((await request(await connect(three[0]), "STREAM.INFO.orders$1"))["cluster"]["leader"][1:])
    three[lost].kill()
    wipe(three[lost])
    three[lost].start()
    await run(three[(lost + 1) % 3], "station", "rm", "orders", "-y")
    assert await saved_by(west, "orders$1") == [1]
