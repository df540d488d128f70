# SPDX-License-Identifier: Apache-2.0
"""Clusters on both sides of leaf connections, chains, and loops."""
import asyncio
import json
import signal

import pytest
from nats.errors import NoRespondersError
from nats.errors import TimeoutError as NatsTimeout

from support.harness import eventually, until
from support.leaf_sites import cluster_of, drain, leafs, logged, page, remotes, settle

pytestmark = pytest.mark.thebes
PAIRS = [("thebes", "thebes"), ("thebes", "nats"), ("nats", "thebes")]


async def settle_all(clients):
    await asyncio.gather(*(settle(a, b) for a in clients for b in clients if a is not b))


@pytest.mark.parametrize("hub_kind, spoke_kind", PAIRS)
async def test_each_message_arrives_once_between_two_clusters(sites, connect, hub_kind, spoke_kind):
    hubs = [sites.hub(hub_kind, name=f"h{i}", config=text) for i, text in enumerate(cluster_of("centre", 2))]
    spokes = [sites.spoke(spoke_kind, hubs[i], name=f"s{i}", config=text) for i, text in enumerate(cluster_of("edge", 2))]
    lone = sites.spoke("thebes", hubs[1], name="lone")
    clients = [await connect(server) for server in hubs + spokes + [lone]]
    plain = [await client.subscribe("m.*") for client in clients]
    members = {"all": [0, 1, 2, 3, 4], "centre": [1], "edge": [2, 3], "one": [3], "lone": [4]}
    groups = {queue: [await clients[i].subscribe("m.*", queue=queue) for i in at] for queue, at in members.items()}
    await settle_all(clients)
    sent = sorted(f"m.{i}-{k}" for i in range(len(clients)) for k in range(20))
    for subject in sent:
        await clients[int(subject[2])].publish(subject)
    await settle_all(clients)
    for sub in plain:
        assert sorted(m.subject for m in await drain(sub)) == sent
    for queue, subs in groups.items():
        async def count(subs=subs):
            return sum(sub.pending_msgs for sub in subs)

        await eventually(count, lambda n: n >= len(sent), f"the messages of {queue}", seconds=20)
        assert sorted([m.subject for sub in subs for m in await drain(sub)]) == sent, queue


async def ask(client, subject, body=b""):
    """Repeats a request that may be lost while nodes change."""
    async def once():
        try:
            return json.loads((await client.request(subject, body, timeout=2)).data)
        except (NatsTimeout, NoRespondersError):
            return {"error": "no answer"}

    return await eventually(once, lambda answer: "error" not in answer, subject)


@pytest.mark.parametrize("hub_kind", ["nats", pytest.param("thebes", marks=pytest.mark.bulk)])
async def test_a_cluster_of_spokes_stores_each_message_once_and_in_order(sites, connect, hub_kind):
    hub = sites.hub(hub_kind, domain="hub")
    spokes = [sites.spoke("thebes", hub, name=f"s{i}", domain="edge", config=text) for i, text in enumerate(cluster_of("edge", 3))]
    at_hub = await connect(hub)
    listeners = [await connect(spoke) for spoke in spokes]
    await ask(at_hub, "$JS.edge.API.STREAM.CREATE.S", json.dumps({"name": "S", "subjects": ["s.*"], "num_replicas": 3}).encode())
    for listener in listeners:  # so that each node receives each message
        await listener.subscribe("s.*")
        await settle(at_hub, listener)
    js = at_hub.jetstream(domain="edge", timeout=30)
    for i in range(200):
        await at_hub.publish(f"s.{i}")
    assert (await js.publish("s.200")).seq == 201
    for consumer in range(5):  # each has a new inbox, whose interest races with its request
        pull = await js.pull_subscribe("s.*", f"c{consumer}", stream="S")
        got = []
        while len(got) < 201:
            got += await pull.fetch(201 - len(got), timeout=30)
        assert [m.subject for m in got] == [f"s.{i}" for i in range(201)]
        await got[0].ack_sync(timeout=30)

    spokes[0].kill()  # it has the oldest connection
    await ask(at_hub, "$JS.edge.API.STREAM.INFO.S")
    assert (await js.publish("s.201")).seq == 202


async def test_a_cluster_of_hubs_serves_streams_and_names_its_nodes(sites, connect):
    hubs = [sites.hub(name=f"h{i}", domain="hub", config=text + '\nlame_duck_grace_period: "1s"') for i, text in enumerate(cluster_of("centre", 3))]
    spokes = [sites.spoke(kind, hubs[0], name=kind) for kind in ("nats", "thebes")]
    clients = [await connect(spoke) for spoke in spokes]
    await ask(clients[0], "$JS.hub.API.STREAM.CREATE.S", json.dumps({"name": "S", "subjects": ["s"], "num_replicas": 3}).encode())
    await settle(clients[1], await connect(hubs[0]))
    assert [(await client.jetstream(timeout=30).publish("s")).seq for client in clients] == [1, 2]
    hubs[0].process.send_signal(signal.SIGUSR2)
    until(lambda: len(leafs(hubs[1]) + leafs(hubs[2])) == 2, "the move of the spokes")
    for client in clients:
        assert (await ask(client, "$JS.hub.API.STREAM.INFO.S"))["state"]["messages"] == 2


async def test_a_remote_that_is_the_hub_passes_messages_between_its_spokes(sites, connect):
    ends = [sites.hub("nats", name="left"), sites.hub("thebes", name="right")]
    urls = ", ".join(f'{{ url: "nats://127.0.0.1:{end.leaf_port}", hub: true }}' for end in ends)
    middle = sites.start("thebes", "middle", f"remotes: [{urls}]")
    await settle_all([await connect(server) for server in ends + [middle]])
    assert [leaf["is_spoke"] for server in ends + [middle] for leaf in leafs(server)] == [True, True, False, False]


@pytest.mark.parametrize("kind", ["thebes", "nats"])
def test_a_loop_is_refused(sites, kind):
    first = sites.hub(name="first")
    second = sites.hub(kind, remotes(first), name="second")
    until(lambda: leafs(first), "the first connection")
    urls = ", ".join(f'{{ url: "nats://127.0.0.1:{server.leaf_port}" }}' for server in (first, second))
    third = sites.start("thebes", "third", f"remotes: [{urls}]")
    servers = (first, second, third)
    until(lambda: any("Loop detected for leafnode account" in server.log_text() for server in servers), "the refusal", pause=0.02)
    until(lambda: sum(len(leafs(server)) for server in servers) <= 4, "the end of the loop")


@pytest.mark.parametrize("hub_kind", ["thebes", "nats"])
def test_clusters_of_one_name_are_not_joined(sites, hub_kind):
    hub = sites.hub(hub_kind, config=cluster_of("same", 1)[0])
    spoke = sites.spoke("thebes", hub, config=cluster_of("same", 1)[0], waits=False)
    logged(spoke, "remote leafnode has same cluster name")
    assert "same cluster name" in page(spoke, "/leafz")["remotes"][0]["error"]


async def test_isolated_spokes_reach_only_the_hub(sites, connect):
    hub = sites.hub(leafnodes="isolate_leafnode_interest: true")
    at_hub, one, two = [await connect(server) for server in (hub, sites.spoke("nats", hub, name="one"), sites.spoke("thebes", hub, name="two"))]
    await one.subscribe("service")
    await settle(at_hub, one)
    await settle(two, at_hub)
    with pytest.raises(NoRespondersError):
        await two.request("service", timeout=30)


async def test_a_message_that_the_hub_maps_does_not_return_to_its_cluster(sites, connect):
    hubs = [sites.hub(name=f"h{i}", config=f"{text}\nmappings {{ old: new }}")
            for i, text in enumerate(cluster_of("centre", 2))]
    spokes = [sites.spoke("thebes", hubs[at], name=f"s{i}", config=text)
              for i, (at, text) in enumerate(zip((0, 0, 1), cluster_of("edge", 3)))]
    clients = [await connect(server) for server in hubs + spokes]
    subs = [await client.subscribe("new") for client in clients]
    await settle_all(clients)

    await clients[2].publish("old")

    for _ in range(2):  # to the hub, and back
        await settle_all(clients)
    assert [sub.pending_msgs for sub in subs] == [1, 1, 0, 0, 0]
