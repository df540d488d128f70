# SPDX-License-Identifier: Apache-2.0
"""A stream answers only for its own cluster, and no limit of a gateway or leaf connection cuts without a word."""
import asyncio
import json

import nats
import pytest
from nats.js.errors import NoStreamResponseError, NotFoundError, ObjectNotFoundError

from support.cli_run import good, thebes
from support.gateway_sites import DUPLICATES, joined, listing
from support.harness import eventually, free_port
from support.leaf_sites import Sites, drain, logged, settle
from support.region_sites import READ_ONLY
from support.replicas import request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
LARGE = bytes(range(256)) * 1500  # three chunks


@pytest.fixture
def pair(mesh, make_server):
    """Starts the servers east and west, joined by a gateway or with west as the hub."""
    def start(way, east="thebes", west="thebes", config=""):
        if way == "leaf":
            sites = Sites(make_server)
            hub = sites.hub(west, name="west", domain="west", config=config)
            return sites.spoke(east, hub, name="east", domain="east", config=config), hub
        first = mesh.cluster("west", west, jetstream=west == "thebes", config=config, gateway=DUPLICATES if west == "thebes" else "")
        second = mesh.cluster("east", east, jetstream=east == "thebes", config=config, gateway=listing(first))
        joined(first, second)
        return second[0], first[0]
    return start


async def meet(one, other):
    await settle(one, other)
    await settle(other, one)


async def content(store):
    try:
        return {info.name: (await store.get(info.name)).data for info in await store.list(ignore_deletes=True)}
    except (NotFoundError, ObjectNotFoundError):
        return {}


@pytest.mark.parametrize("way, kind", [("gateway", "thebes"), ("leaf", "thebes"), ("leaf", "nats")])
async def test_object_stores_of_one_name_stay_apart(pair, connect, way, kind):
    east, west = [await connect(server) for server in pair(way, east=kind)]
    at_east, at_west = [await nc.jetstream().create_object_store("files") for nc in (east, west)]
    await meet(east, west)
    for name in "report", "contract":
        await at_west.put(name, b"west")
        await at_east.put(name, b"east")
    await at_east.delete("contract")
    await meet(east, west)
    assert await content(at_west) == {"report": b"west", "contract": b"west"}
    assert await content(at_east) == {"report": b"east"}

    through_domain = await west.jetstream(domain="east").object_store("files")
    await through_domain.put("report", LARGE)
    await at_west.put("contract", b"newer")  # on the same connection
    assert (await through_domain.get("report")).data == LARGE
    await through_domain.put("gone", b"soon")
    await through_domain.delete("gone")
    await meet(east, west)
    assert await content(at_east) == {"report": LARGE}
    assert await content(at_west) == {"report": b"west", "contract": b"newer"}

    await west.jetstream().delete_object_store("files")
    with pytest.raises((NoStreamResponseError, NotFoundError)):
        await at_west.put("report", b"late")
    await meet(east, west)
    assert await content(at_east) == {"report": LARGE}


@pytest.mark.parametrize("way, kind", [("gateway", "thebes"), ("gateway", "nats"), ("leaf", "thebes"), ("leaf", "nats")])
async def test_an_object_store_works_through_its_domain(pair, connect, way, kind):
    east, west = [await connect(server) for server in pair(way, east=kind)]
    await meet(east, west)
    store = await east.jetstream(domain="west").create_object_store("files")
    await meet(east, west)
    await store.put("report", LARGE)
    await store.put("contract", b"signed")
    await store.delete("contract")
    assert await content(await west.jetstream().object_store("files")) == {"report": LARGE}
    assert (await store.get("report")).data == LARGE


async def test_a_put_that_a_read_in_another_domain_has_interrupted_replaces_nothing(pair, connect):
    east, west = [await connect(server) for server in pair("gateway")]
    at_east, at_west = [await nc.jetstream().create_object_store("files") for nc in (east, west)]
    await meet(east, west)
    await at_west.put("report", b"west")
    await at_west.put("logo", b"logo")
    through_domain = await east.jetstream(domain="west").object_store("files")
    refusal, logo = await asyncio.gather(at_east.put("report", b"east"), through_domain.get("logo"), return_exceptions=True)
    assert isinstance(refusal, NoStreamResponseError) and logo.data == b"logo"
    await at_east.put("report", b"again")
    assert await content(at_west) == {"report": b"west", "logo": b"logo"}
    assert await content(at_east) == {"report": b"again"}


async def test_the_prefix_of_a_domain_gives_no_right_to_an_object_store(pair, connect):
    users = 'outbound_allow: ["127.0.0.1"]\nauthorization { users: [{ user: a, password: a }, { user: b, password: b, permissions: { publish: { deny: "$O.>" } } }] }'
    servers = pair("gateway", config=users)
    east, west = [await connect(server, url=server.url("a", "a")) for server in servers]
    denied = await connect(servers[0], url=servers[0].url("b", "b"))
    await west.jetstream().create_object_store("files")
    await meet(east, west)
    for prefix in "$JS.west.API.", "$JS.west.API.$OBJ.":
        await denied.publish(f"{prefix}$O.files.C.denied", b"x")
    await denied.flush()
    assert json.loads((await east.request("$JS.west.API.$O.files.C.allowed", b"x", timeout=30)).data)["seq"] == 1


@pytest.mark.parametrize("way", ["gateway", "leaf"])
async def test_a_read_only_copy_leaves_the_answer_to_the_writable_region(mesh, make_server, connect, way):
    if way == "gateway":
        port = free_port()
        origin, = mesh.cluster("west", jetstream=True, config=f'leafnodes {{ listen: "127.0.0.1:{port}" }}')
        copy, = mesh.cluster("east", jetstream=True, gateway=listing([origin]))
        joined([origin], [copy])
    else:
        origin = Sites(make_server).hub(name="west", domain="west")
        copy, port = Sites(make_server).spoke("thebes", origin, name="east", domain="east"), origin.leaf_port
    writable, standby = await connect(origin), await connect(copy)
    await writable.jetstream().add_stream(name="orders", subjects=["orders"])
    await writable.jetstream().create_key_value(bucket="b")
    good(thebes("region", "follow", f"nats-leaf://127.0.0.1:{port}", "--server", copy.url()))
    await eventually(lambda: request(standby, "THEBES.REGION.STATUS"), lambda status: status.get("up_to_date"), "the copy")
    await standby.subscribe("orders")  # so that the messages of the writable region arrive
    for number, nc in enumerate([writable, standby], 1):
        answers = await nc.subscribe(nc.new_inbox())
        await meet(writable, standby)
        await nc.publish("orders", b"x", reply=answers.subject)
        assert json.loads((await answers.next_msg(30)).data).items() >= {"seq": number, "domain": "west"}.items()
        await meet(writable, standby)
        assert await drain(answers) == []
    assert json.loads((await standby.request("$KV.b.k", b"x", timeout=30)).data)["error"]["err_code"] == READ_ONLY

    async def alone():
        try:
            return json.loads((await standby.request("orders", b"x", timeout=1)).data)
        except nats.errors.Error:
            return {}

    origin.stop()
    assert (await eventually(alone, bool, "an answer"))["error"]["err_code"] == READ_ONLY


async def reached(publisher, subscriber, groups):
    subs = [await subscriber.subscribe("jobs", queue=name) for name in groups]
    plain = await subscriber.subscribe("jobs")
    await settle(publisher, subscriber)
    await publisher.publish("jobs", b"x", reply="answers")
    await settle(publisher, subscriber)
    assert plain.pending_msgs == 1
    return [sub.pending_msgs for sub in subs]


@pytest.mark.parametrize("way", ["gateway", "leaf"])
@pytest.mark.parametrize("count, length", [(1500, 4), (100, 1000)])
async def test_each_of_many_queue_groups_gets_a_message_once(pair, connect, way, count, length):
    east, west = [await connect(server) for server in pair(way)]
    assert await reached(east, west, [f"{i:0{length}}" for i in range(count)]) == [1] * count


@pytest.mark.parametrize("way", ["gateway", "leaf"])
async def test_queue_groups_that_nats_server_cannot_be_sent_are_logged(pair, connect, way):
    servers = pair(way, west="nats")
    east, west = [await connect(server) for server in servers]
    counts = await reached(east, west, [f"{i:01000}" for i in range(100)])
    assert set(counts) == {0, 1}
    logged(servers[0], f"is dropped for {counts.count(0)} queue groups")


@pytest.mark.parametrize("way", ["gateway", "leaf"])
async def test_a_subscription_that_is_too_long_to_announce_is_logged(pair, connect, way):
    east, _ = pair(way, config="max_control_line: 65536")
    nc = await connect(east)
    await nc.subscribe("s" * 33000, queue="q" * 32520)
    await nc.flush()
    logged(east, "its subject and queue are too long")


async def test_the_subjects_of_the_memphis_sdks_cross_no_leaf_connection(pair, connect):
    east, west = [await connect(server) for server in pair("leaf")]
    updates = await east.subscribe("$memphis_schema_updates_orders")
    await settle(west, east)
    await west.publish(updates.subject, b"{}")
    await settle(west, east)
    assert updates.pending_msgs == 0


async def test_a_request_of_nats_streaming_stays_with_the_server_that_has_its_cluster_id(pair, connect):
    east, west = [await connect(server) for server in pair("leaf", config="streaming { cluster_id: stan }")]
    seen = await west.subscribe("_STAN.>")
    await settle(east, west)
    for subject in "_STAN.discover.stan", "_STAN.pub.stan.orders", "_STAN.discover.other":
        await east.publish(subject)
    await settle(east, west)
    assert [message.subject for message in await drain(seen)] == ["_STAN.discover.other"]
