# SPDX-License-Identifier: Apache-2.0
"""Core NATS across gateways, with Thebes or nats-server on the other side."""
import asyncio
import subprocess
import sys

import nats
import pytest

import delay
from support.gateway_sites import gatewayz, joined, listing
from support.harness import eventually, free_port, until
from support.leaf_sites import Sites, drain, leafs, logged, reconfigure, remotes, settle

pytestmark = pytest.mark.thebes
KINDS = ["thebes", "nats"]
ACCOUNTS = """outbound_allow: ["127.0.0.1"]
accounts {
    A { users: [{ user: a, password: a }], exports: [{ stream: "news.>" }, { service: "time" }] }
    B { users: [{ user: b, password: b }], imports: [{ stream: { account: A, subject: "news.>" } }, { service: { account: A, subject: "time" } }] }
    %s
}"""


def accounts(kind, more=""):
    return (ACCOUNTS % more).split("\n", kind != "thebes")[-1]


async def settle_all(clients):
    for publisher in clients:
        for subscriber in clients:
            await settle(publisher, subscriber)


async def numbers(sub):
    return [int(m.data) for m in await drain(sub)]


@pytest.mark.parametrize("kind", [*KINDS, *(pytest.param(kind, marks=pytest.mark.bulk) for kind in ("nats-2.10", "nats-2.9"))])
async def test_three_clusters_find_each_other_and_deliver_each_message_once(mesh, connect, kind):
    middle = mesh.cluster("middle", kind, size=2)
    east, west = mesh.cluster("east", size=2, gateway=listing(middle)), mesh.cluster("west", gateway=listing(middle))
    joined(east, middle, west)
    clients = [await connect(node) for node in east + middle + west]
    everything = [await nc.subscribe("n.>") for nc in clients]
    twice = await clients[0].subscribe("n.*")
    workers = [await clients[i].subscribe("n.*", "q") for i in (1, 3)]
    await settle_all(clients)
    for i, nc in enumerate(clients):
        for k in range(20):
            await nc.publish(f"n.{i}", b"%d" % (100 * i + k), headers={"From": str(i)} if k % 2 else None)
    await settle_all(clients)
    sent = [100 * i + k for i in range(5) for k in range(20)]
    for sub in [*everything, twice]:
        messages = await drain(sub)
        assert sorted((int(m.data) for m in messages), key=lambda n: n // 100) == sent
        assert all(m.headers == ({"From": m.subject[2:]} if int(m.data) % 2 else None) for m in messages)
    at_east, at_middle = await numbers(workers[0]), await numbers(workers[1])
    assert sorted(at_east + at_middle) == sent and set(at_east) >= set(sent[:40]) and set(at_middle) >= set(sent[40:80])

    for sub in [*everything, twice, *workers]:
        await sub.unsubscribe()
    await settle_all(clients)
    with pytest.raises(nats.errors.NoRespondersError):
        await clients[4].request("n.0", timeout=30)
    with pytest.raises(nats.errors.NoRespondersError):
        await clients[2].request("n.0", timeout=30)


@pytest.mark.parametrize("kind", KINDS)
async def test_an_answer_arrives_once_although_its_inbox_is_new(mesh, connect, kind):
    there = mesh.cluster("there", kind, size=2)
    here = mesh.cluster("here", size=2, gateway=listing(there))
    joined(here, there)
    clients = [await connect(node) for node in here + there]
    for i, nc in enumerate(clients):
        async def answer(m):
            assert m.reply.startswith("_INBOX.")
            await m.respond(m.data)
        await nc.subscribe(f"echo.{i}", cb=answer)
    for has_observers in False, True:
        observers = [await nc.subscribe("_INBOX.>") for nc in clients if has_observers]
        await settle_all(clients)
        inboxes = []
        for requester, responder in [(a, b) for a in range(4) for b in range(4) if a // 2 != b // 2] * 10:
            nc = clients[requester]
            inboxes.append(await nc.subscribe(nc.new_inbox()))
            await nc.publish(f"echo.{responder}", b"%d" % len(inboxes), reply=inboxes[-1].subject)
            assert int((await inboxes[-1].next_msg(30)).data) == len(inboxes)
        await settle_all(clients)
        await settle_all(clients)
        assert not any(sub.pending_msgs for sub in inboxes)
        for sub in observers:
            assert sorted(await numbers(sub)) == list(range(1, 81))


@pytest.mark.parametrize("kind", KINDS)
async def test_accounts_stay_apart_and_imports_apply_once(mesh, connect, kind):
    there = mesh.cluster("there", kind, config=accounts(kind))
    here = mesh.cluster("here", gateway=listing(there), config=accounts("thebes"))
    joined(here, there)
    a, b = [[await connect(node, user=name, password=name) for node in here + there] for name in "ab"]
    private, news = [await nc.subscribe("private") for nc in a + b], [await nc.subscribe("news.*") for nc in a + b]
    requests = await a[1].subscribe("time")
    await settle_all(a)
    await settle_all(b)
    for i, nc in enumerate(a):
        await nc.publish("private", b"%d" % i)
        await nc.publish("news.x", b"%d" % i)
    for clients in a, b:
        await settle_all(clients)
    assert [sorted(await numbers(sub)) for sub in private + news] == [[0, 1]] * 2 + [[]] * 2 + [[0, 1]] * 4
    for requester, responder in (b[0], a[1]), (b[1], a[0]):
        if responder is a[0]:
            await requests.unsubscribe()
            requests = await responder.subscribe("time")
            await settle_all(a)
        asking = asyncio.create_task(requester.request("time", timeout=30))
        await (await requests.next_msg(30)).respond(b"noon")
        assert (await asking).data == b"noon" and requests.pending_msgs == 0

    late = "C { users: [{ user: c, password: c }] }"
    for node, its_kind in (here[0], "thebes"), (there[0], kind):
        conf = node.directory / "server.conf"
        conf.write_text(conf.read_text().replace(accounts(its_kind), accounts(its_kind, late)))
        node.reload()
        logged(node, "Reloaded server configuration")
    await settle_all([await connect(node, user="c", password="c") for node in here + there])


@pytest.mark.parametrize("kinds", [("thebes", "nats"), *(pytest.param(kinds, marks=pytest.mark.bulk) for kinds in
                                                         [("nats", "nats"), ("thebes", "thebes"), ("thebes", "nats", "thebes")])], ids="-".join)
async def test_a_queue_group_gets_an_imported_message_once(mesh, connect, kinds):
    clusters = []
    for i, kind in enumerate(kinds):
        config = accounts(kind).replace('subject: "news.>" }', 'subject: "news.>" }, prefix: in')
        clusters.append(mesh.cluster(f"c{i}", kind, gateway=listing(*clusters), config=config))
    joined(*clusters)
    a, b = [[await connect(nodes[0], user=name, password=name) for nodes in clusters] for name in "ab"]
    everywhere = [await nc.subscribe(subject, "all") for nc, subject in zip(b, ["*.*.x", "in.news.x", "*.news.>"], strict=False)]
    alone = [await nc.subscribe("in.news.*", f"only{i}") for i, nc in enumerate(b)]
    ends = [await b[i].subscribe("in.>", "ends") for i in (0, -1)]
    await b[0].subscribe("*.news.other", "only1")  # must attract no message
    for clients in a, b:
        await settle_all(clients)
    for i, nc in enumerate(a):
        await nc.publish("news.x", b"%d" % i)
    for clients in a, b:
        await settle_all(clients)

    async def imported(*subs):
        return sorted([int(m.data) for sub in subs for m in await drain(sub) if m.subject == "in.news.x"])
    sent = list(range(len(kinds)))
    assert [await imported(sub) for sub in everywhere] == [[i] for i in sent]
    assert [await imported(sub) for sub in alone] == [sent] * len(kinds) and await imported(*ends) == sent


async def test_a_queue_group_is_served_by_the_nearest_cluster(mesh, connect):
    port = free_port()
    far, near = mesh.cluster("far", gateway=f'advertise: "127.0.0.1:{port}"'), mesh.cluster("near")
    with subprocess.Popen([sys.executable, delay.__file__, "0.15", f"127.0.0.1:{port}=127.0.0.1:{far[0].gateway_port}"], stdout=subprocess.PIPE) as slow:
        try:
            assert slow.stdout.readline() == b"ready\n"
            here = mesh.cluster("here", gateway=listing(near).replace("]", f', {{ name: far, url: "nats://127.0.0.1:{port}" }}]') + "\nping_interval: 200ms, ping_max: 1000")
            joined(here, near, far)
            nc, *others = [await connect(node) for node in here + near + far]
            at_far, at_near = await others[1].subscribe("job", "q"), await others[0].subscribe("job", "q")

            async def served():
                for other in others:
                    await settle(nc, other)
                for _ in range(10):
                    await nc.publish("job")
                for other in others:
                    await settle(nc, other)
                counts = len(await drain(at_near)), len(await drain(at_far))
                assert sum(counts) == 10
                return counts

            await eventually(served, lambda counts: counts == (10, 0), "all jobs in the near cluster")
            near[0].kill()
            until(lambda: "near" not in gatewayz(here[0])["outbound_gateways"], "the end of the connection")
            await nc.publish("job")
            await at_far.next_msg(30)
        finally:
            slow.kill()


async def test_spokes_are_reached_and_a_second_way_is_refused(mesh, make_server, connect):
    ports = [free_port(), free_port()]
    east = mesh.cluster("east", config=f'leafnodes {{ listen: "127.0.0.1:{ports[0]}", isolate: true }}')
    west = mesh.cluster("west", gateway=listing(east), config=f'leafnodes {{ listen: "127.0.0.1:{ports[1]}" }}')
    east[0].leaf_port, west[0].leaf_port = ports
    joined(east, west)
    sites = Sites(make_server)
    spokes = [sites.spoke("thebes", east[0], name="shop"), sites.spoke("nats", west[0], name="depot")]
    clients = [await connect(node) for node in spokes + east + west]
    subs, worker = [await nc.subscribe("n") for nc in clients], await clients[1].subscribe("n", "q")
    await settle_all(clients)
    for i, nc in enumerate(clients):
        await nc.publish("n", b"%d" % i)
    await settle_all(clients)
    assert [sorted(await numbers(sub)) for sub in [*subs, worker]] == [[0, 1, 2, 3]] * 5

    north = mesh.cluster("north", gateway=listing(east))
    joined(east, north)
    reconfigure(north[0], listing(east), f"leafnodes {{ {remotes(east[0])} }}")
    logged(east[0], "Loop detected")
    assert [leaf["name"] for leaf in leafs(east[0])] == ["shop"]
