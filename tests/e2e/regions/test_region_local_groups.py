# SPDX-License-Identifier: Apache-2.0
"""Groups that consume from a copy."""
import asyncio
import json

import pytest

from support.cli_run import bad, good, thebes
from support.harness import eventually, nth_seq
from support.memphis_sdks import sdk as sdk  # a fixture
from support.memphis_sdks import texts
from support.region_sites import PASSWORD, READ_ONLY, content_of, messages_of
from support.replicas import Nodes, leader_of, request
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

DEAD_LETTERS = {"thebes.dead_letters": "on"}
LOCAL_IDS = 10**15
HOUR = 3600 * 10**9


async def has(side, stream, **state):
    await eventually(lambda: side.ask(f"STREAM.INFO.{stream}"), lambda info: state.items() <= info.get("state", {}).items(), f"{state} of {stream}")


async def shows(side, group, **wanted):
    return await eventually(lambda: side.ask(f"CONSUMER.INFO.{group}"), lambda info: wanted.items() <= info.items(), f"{wanted} of {group}")


async def letters(side, stream):
    return [(row["id"], row["group"], row["seq"]) for row in (await side.do(f"DLS.LIST.{stream}"))["dead_letters"]]


async def finish(messages, refused=()):
    for message in messages:
        if message.metadata.sequence.stream in refused:
            await message._client.request(message.reply, b"+TERM", timeout=10)
        else:
            await message.ack_sync(10)


async def restart(side):
    assert side.server.stop() == 0
    side.server.start()
    await side.open()


async def test_a_local_group_changes_neither_the_copy_nor_the_promoted_station(east, west):
    await east.add("s", retention="interest", metadata=DEAD_LETTERS)
    await east.add("jobs", retention="workqueue")
    await east.add_group("s", "g", ack_wait=HOUR)
    await east.fill("s.a", range(1, 7))
    await west.follow(east)
    await has(west, "s", messages=6)
    assert await west.refusal("CONSUMER.CREATE.jobs.v", {"stream_name": "jobs", "config": {"durable_name": "v", "ack_policy": "explicit"}}) == READ_ONLY
    await west.add_group("s", "v", ack_wait=HOUR)
    await finish((await west.fetch("s", "v", 4))[:3], refused={nth_seq(1), nth_seq(2)})
    await finish(await east.fetch("s", "g", 5), refused={nth_seq(2)})  # the local group has not finished 4 and 5
    await has(west, "s", messages=1, num_dead_letters=3)
    await shows(west, "s.v", thebes_local=True, num_missed=2, num_ack_pending=0, num_pending=1)
    assert (await west.ask("THEBES.GROUP.ACK_MISSED", {"station": "s", "group": "v"}))["group"]["missed_unacknowledged"] == 0
    assert await letters(west, "s") == [(1, "g", nth_seq(2)), (LOCAL_IDS + 1, "v", nth_seq(1)), (LOCAL_IDS + 2, "v", nth_seq(2))]
    await west.status(lambda s: s["up_to_date"] and [row.get("local_groups") for row in s["streams"]] == [None, 1], "the leader's next report")
    assert (await west.nc.request("$JS.API.CONSUMER.MSG.NEXT.s.g", b"1")).headers["Status"] == "409"
    for subject, body in [("DLS.DROP.s", {"id": 1}), ("DLS.DROP.s", {"all": True}), ("DLS.RESEND.s", {"all": True, "group": "g"}),
                          ("DLS.RESEND.s", {"id": LOCAL_IDS + 1, "to": "station"}), ("DLS.REFUSE.s.g", {"seq": nth_seq(6)})]:
        assert await west.refusal(subject, body) == READ_ONLY, subject

    await restart(west)
    await west.do("DLS.RESEND.s", {"id": LOCAL_IDS + 1})
    await finish(taken := await west.fetch("s", "v", 2))
    assert sorted(m.data for m in taken) == [b"1", b"6"]
    await shows(west, "s.v", num_missed=2, num_dead_letters=1)
    await west.promote()
    assert [m["seq"] for m in await messages_of(west.nc, "s")] == [nth_seq(6)]
    await west.fill("s.a", [7])
    await finish(await west.fetch("s", "g", 2))
    await has(west, "s", messages=0)
    await shows(west, "s.v", thebes_local=True, num_missed=3)

    await east.follow(west)
    await east.promote()
    assert list((await content_of(east.nc, "s"))["groups"]) == ["g"] and await letters(east, "s") == [(1, "g", nth_seq(2))]
    await west.do("DLS.DROP.s", {"all": True, "group": "v"})
    await has(west, "s", num_dead_letters=1)


@pytest.mark.bulk
async def test_a_promoted_station_with_only_local_groups_drops_nothing_silently(east, make_region):
    west = await make_region("west", more='web { listen: "127.0.0.1:-1" }')
    good(east.run("station", "add", "in"))
    good(east.run("station", "add", "out", "--retention", "ack", "--no-needs-group"))
    good(east.run("group", "add", "out", "g"))
    good(east.run("flow", "add", "f", "--from", "in", "--to", "out"))
    await west.follow(east)
    for name in "in", "out":
        await has(west, f"{name}$1", consumer_count=1)
        await west.add_group(f"{name}$1", "v")
    await west.promote()
    removal = good(west.run("group", "rm", "out", "g", "-y"))
    assert (await west.send("out$1.final", "as in NATS"))["seq"] == 1
    missed = (await west.do("CONSUMER.INFO.out$1.v"))["num_missed"]
    command = west.run("produce", "out", "by the command")
    rest = Web(west.server, "admin", PASSWORD).post("stations/out/messages", data=b"by REST")
    good(west.run("produce", "in", "by the flow"))
    flow = await eventually(lambda: west.do("THEBES.FLOW.INFO.f"), lambda f: "no group" in f.get("trouble", "") or (f["read"] and not f["lag"]), "the flow")
    assert (missed, command[0], rest.status, flow["lag"], "keeps no messages" in removal) == (1, 1, 409, 1, True)
    good(west.run("group", "add", "out", "g"))
    assert [m.data for m in await west.fetch("out$1", "g", 1)] == [b"by the flow"]

    good(west.run("flow", "rm", "f", "-y"))
    await has(west, "in$1", consumer_count=1)
    bad(west.run("station", "set", "in", "--retention", "ack", "-y"), 1, "no group")


@pytest.mark.bulk
async def test_a_new_partition_waits_for_the_local_groups_of_the_first(east, make_server, connect):
    nodes = Nodes(make_server, config='outbound_allow: ["127.0.0.1"]').start()
    good(east.run("station", "add", "orders", "--replicas", 1))
    good(thebes("region", "follow", east.url, "--login", "admin", "--secret-file", "-", "--server", nodes[0].url(), input=PASSWORD))
    holder = nodes[await leader_of(await connect(nodes[0]), "orders$1")]
    good(thebes("group", "add", "orders", "v", "--server", holder.url()))
    for node in nodes.nodes:
        assert node.stop() == 0
    good(east.run("station", "add", "orders", "--partitions", "2"))
    good(east.run("station", "add", "witness"))
    for node in nodes.others(holder):
        node.start()
    await leader_of(nc := await connect(nodes.others(holder)[0]), "witness$1")
    holder.start()
    await leader_of(nc, "orders$2")
    await eventually(lambda: request(nc, "CONSUMER.INFO.orders$2.v"), lambda info: info.get("thebes_local"), "the group on the new partition")


@pytest.mark.bulk
async def test_a_group_that_is_added_beside_a_new_partition_gets_it(east, west):
    stations = [f"s{n}" for n in range(4)]
    for station in stations:
        await east.add(f"{station}$1")
    await west.follow(east)
    await asyncio.sleep(3)  # the controller then asks the streams only twice a second
    for station in stations:
        await east.add(f"{station}$2")
        names = []
        while len(names) < 200 and (not names or await west.refusal(f"STREAM.INFO.{station}$2")):
            names.append(f"g{len(names)}")
            while code := await west.refusal("THEBES.GROUP.CREATE", {"station": station, "group": names[-1]}):
                assert code == 10008  # the new partition is being opened
            await asyncio.sleep(0.02)
        await has(west, f"{station}$2", consumer_count=len(names))
    await west.status(lambda status: status["settled"])


@pytest.mark.bulk
async def test_messages_that_never_reach_the_copy_are_missed(east, west):
    await east.add("s", max_msgs=5)
    await east.add("many")
    await west.follow(east)
    for stream in ("s", "many"):
        await west.add_group(stream, "v")
    for first in range(0, 10000, 500):
        await asyncio.gather(*(east.send("many.a", n) for n in range(first, first + 500)))
    await has(west, "many", messages=10000)
    await east.do("STREAM.PURGE.many", {"keep": 3})
    await shows(west, "many.v", num_missed=9997, num_pending=3)
    assert west.server.stop() == 0
    await east.fill("s.a", range(1, 21))
    west.server.start()
    await west.open()
    await shows(west, "s.v", num_missed=15, num_pending=5)
    assert "missed                 15" in good(west.run("group", "info", "s", "v"))
    assert sorted(west.metric("group_missed_total")) == [15, 9997]
    assert good(west.run("group", "ls", "s")).endswith("  local, 15 missed\n")
    good(west.run("group", "reset", "s", "v", "--from", "new", "-y"))
    await west.do("CONSUMER.RESET.many.v")
    await restart(west)
    await shows(west, "s.v", thebes_local=True, num_missed=15, num_pending=0)
    await shows(west, "many.v", thebes_local=True, num_missed=9997)
    await west.do("CONSUMER.DELETE.s.v")
    await west.add_group("s", "v")
    await shows(west, "s.v", num_missed=0)


@pytest.mark.bulk
async def test_the_origin_takes_the_name_of_a_local_group(east, west):
    await east.add("s", metadata={**DEAD_LETTERS, "thebes.dead_letters.max_count": "2"})
    await east.fill("s.a", range(1, 6))
    await west.follow(east)
    await has(west, "s", messages=5)
    await west.add_group("s", "v", ack_wait=HOUR)
    await finish(await west.fetch("s", "v", 4), refused={1, 2, 3})
    await east.add_group("s", "v")
    await finish(await east.fetch("s", "v", 2), refused={2})
    await has(west, "s", num_dead_letters=3, consumer_count=2)
    assert await letters(west, "s") == [(1, "v", 2), (LOCAL_IDS + 2, "v-local", 2), (LOCAL_IDS + 3, "v-local", 3)]
    assert [m.data for m in await west.fetch("s", "v-local", 1)] == [b"5"]
    assert "local group v of stream s is now named v-local" in west.server.log_text()
    await east.do("CONSUMER.DELETE.s.v")
    await has(west, "s", consumer_count=1)
    assert await west.refusal("CONSUMER.CREATE.s.v", {"stream_name": "s", "config": {"durable_name": "v", "ack_policy": "explicit"}})


@pytest.mark.bulk
async def test_a_stream_that_is_copied_again_resets_its_local_groups(east, west, make_region):
    third = await make_region("third")
    await east.add("s")
    await east.fill("s.a", range(1, 4))
    for side in (west, third):
        await side.follow(east)
        await has(side, "s", messages=3)
    await third.add_group("s", "v")
    await third.add_group("s", "slow")
    assert west.server.stop() == 0
    await east.fill("s.a", ["lost-4", "lost-5"])
    await finish(await third.fetch("s", "v", 5))
    await finish(await third.fetch("s", "slow", 1))
    east.server.kill()
    west.server.start()
    await west.open()
    await west.promote(force=True)
    await west.fill("s.a", ["new-4", "new-5", "new-6"])
    await third.follow(west)
    await has(third, "s", messages=6)
    assert [m.data for m in await third.fetch("s", "v", 3)] == [b"new-4", b"new-5", b"new-6"]
    await shows(third, "s.slow", thebes_local=True, num_pending=5, num_missed=0)
    await eventually(lambda: asyncio.to_thread(third.server.log_text), lambda log: log.count("continues in the new copy") == 2, "the end of the reset")


@pytest.mark.bulk
async def test_rights_new_partitions_and_a_backup(east, west, make_region, tmp_path):
    good(east.run("station", "add", "orders"))
    good(east.run("station", "add", "payroll"))
    await east.do("USER.ADD", {"name": "ann", "password": "ann-secret", "read_stations": ["orders"]})
    good(east.run("produce", "orders", input="1\n2\n"))
    await west.follow(east)
    await has(west, "orders$1", messages=2)

    def ann(*words):
        return west.run_as("ann", "ann-secret", *words)
    assert good(ann("consume", "orders", "--group", "v", "--count", "1")).split() == ["1"]
    bad(ann("group", "add", "payroll", "v"), 1)
    await finish(await west.fetch("orders$1", "v", 1), refused={2})
    good(east.run("station", "add", "orders", "--partitions", "2"))
    await east.send("orders$2.final", "3")
    await eventually(lambda: west.refusal("CONSUMER.INFO.orders$2.v"), lambda code: code is None, "the group on the new partition")
    assert [m.data for m in await west.fetch("orders$2", "v", 1)] == [b"3"]
    await east.do("USER.UPDATE", {"name": "ann", "read_stations": ["nothing"]})
    await eventually(lambda: asyncio.to_thread(ann, "consume", "orders", "--group", "v"), lambda result: result[0] == 1, "the loss of the right")

    await west.promote()
    good(west.run("backup", tmp_path / "backup"))
    restored = await make_region("restored")
    good(restored.run("restore", tmp_path / "backup"))
    assert json.loads(good(restored.run("group", "info", "orders", "v", "--json")))["local"]
    assert await letters(restored, "orders$1") == [(LOCAL_IDS + 1, "v", 2)]


@pytest.mark.bulk
@pytest.mark.other_client
async def test_memphis_sdks_consume_from_a_copy(make_region, sdk):
    east, west = [await make_region(name, more="memphis { enabled: true }") for name in ("east", "west")]
    there, here = (sdk.connect(side.server, user="admin", password=PASSWORD) for side in (east, west))
    there.producer(station="s").produce(values=["a", "b"])
    await west.follow(east)
    consumer = here.consumer(station="s", group="v")
    assert texts(messages := consumer.take(2)) == ["a", "b"]
    for message in messages:
        message.ack()
    await shows(west, "s$1.v", thebes_local=True, num_ack_pending=0)
    consumer.destroy()
    await has(west, "s$1", messages=2, consumer_count=0)
