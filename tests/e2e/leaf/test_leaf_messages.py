# SPDX-License-Identifier: Apache-2.0
"""Messages and JetStream over one leaf connection, with Thebes as the hub, as the spoke, and as both."""
import json

import pytest
from nats.errors import NoRespondersError
from nats.js.api import ConsumerConfig
from nats.js.errors import NotFoundError

from support.harness import eventually, nth_seq, until
from support.leaf_sites import PAIRS, drain, leafs, settle

pytestmark = pytest.mark.thebes
OLD = [pytest.param(*pair, marks=pytest.mark.bulk) for pair in [("thebes", "nats-2.10"), ("nats-2.10", "thebes")]]


async def check_core(near, far):
    plain, wide = await far.subscribe("news.a"), await far.subscribe("news.>")
    workers = [await far.subscribe("news.*", queue=queue) for queue in ("q", "q", "r")]
    own = await near.subscribe("news.a")

    async def answer(m):
        await m.respond(m.data + b"!")

    service = await far.subscribe("service", cb=answer)
    await settle(near, far)
    bodies = [b"", b"x" * 900_000] + [str(i).encode() for i in range(50)]
    for i, body in enumerate(bodies):
        await near.publish("news.a", body, headers={"Number": str(i)} if i % 2 else None, reply="back" if i % 3 else "")
    assert (await near.request("service", b"hello", timeout=30)).data == b"hello!"
    await settle(near, far)
    await settle(far, near)
    for sub in (plain, wide, own, workers[2]):
        got = await drain(sub)
        assert [(m.data, m.headers, m.reply) for m in got] == [
            (body, {"Number": str(i)} if i % 2 else None, "back" if i % 3 else "") for i, body in enumerate(bodies)]
    assert sorted([m.data for sub in workers[:2] for m in await drain(sub)]) == sorted(bodies)
    for sub in (plain, wide, own, service, *workers):
        await sub.unsubscribe()
    await settle(near, far)
    with pytest.raises(NoRespondersError):
        await near.request("service", timeout=30)


async def check_jetstream(near, far, domain):
    """`near` uses the streams of the server of `far`."""
    js = near.jetstream(domain=domain, timeout=30)
    name = domain.upper()
    await settle(near, far)
    await js.add_stream(name=name, subjects=[f"{domain}.*"], allow_direct=True)
    with pytest.raises(NotFoundError):
        await near.jetstream().stream_info(name)
    await settle(near, far)
    assert [(await js.publish(f"{domain}.{i}", b"m", headers={"Key": "v"})).seq for i in range(3)] == [nth_seq(1), nth_seq(2), nth_seq(3)]

    pull = await js.pull_subscribe(f"{domain}.*", "pull", stream=name)
    got = await pull.fetch(3, timeout=30)
    assert [(m.subject, m.headers["Key"], m.metadata.sequence.stream) for m in got] == [(f"{domain}.{i}", "v", nth_seq(i + 1)) for i in range(3)]
    for m in got:
        await m.ack_sync(timeout=30)
    push = await js.subscribe(f"{domain}.*", stream=name, durable="push", manual_ack=True, config=ConsumerConfig(), flow_control=True, idle_heartbeat=5)
    for i in range(3):
        m = await push.next_msg(30)
        assert m.subject == f"{domain}.{i}"
        await m.ack()
    for consumer in ("pull", "push"):
        await eventually(lambda: js.consumer_info(name, consumer), lambda info: info.ack_floor.stream_seq == nth_seq(3), "the acks")

    await far.jetstream().create_key_value(bucket=name)
    await settle(near, far)
    assert json.loads((await near.request(f"$JS.{domain}.API.$KV.{name}.key", b"value", timeout=30)).data)["seq"] == nth_seq(1)
    assert (await (await far.jetstream().key_value(name)).get("key")).value == b"value"
    with pytest.raises(NoRespondersError):
        await near.request(f"$KV.{name}.key", b"stays here", timeout=30)


@pytest.mark.parametrize("hub_kind, spoke_kind", PAIRS + OLD)
async def test_messages_and_streams_cross_in_both_directions(sites, connect, hub_kind, spoke_kind):
    hub = sites.hub(hub_kind, domain="hub")
    spoke = sites.spoke(spoke_kind, hub, domain="edge")
    at_hub, at_spoke = await connect(hub), await connect(spoke)
    await check_core(at_hub, at_spoke)
    await check_core(at_spoke, at_hub)
    await check_jetstream(at_spoke, at_hub, "hub")
    await check_jetstream(at_hub, at_spoke, "edge")
    assert [(leaf["name"], leaf["is_spoke"], leaf["account"]) for leaf in leafs(hub) + leafs(spoke)] == [("spoke", False, "$G"), ("hub", True, "$G")]
    assert {leaf["compression"] for leaf in leafs(hub) + leafs(spoke)} == {"off"}

    hub.again()
    until(lambda: leafs(hub), "the next connection")
    at_hub = await connect(hub)
    await settle(at_hub, at_spoke)
    await settle(at_spoke, at_hub)
    assert (await at_spoke.jetstream(timeout=30).publish("hub.x", b"")).stream == "HUB"
    for server, kind in ((spoke, spoke_kind), (hub, hub_kind)):
        assert server.stop() == 0 or kind != "thebes"
