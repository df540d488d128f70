# SPDX-License-Identifier: Apache-2.0
"""A pull that waits at a lost leader is ended with a status, on which clients pull again. These pulls never expire, so no case depends on time."""
import asyncio
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys

import pytest

from support.cli_run import thebes
from support.gateway_sites import Mesh, joined, listing
from support.harness import BUILD, ROOT, eventually, free_port, until
from support.leaf_sites import Sites, leafs, settle
from support.replicas import RETRIED, Nodes, all_current, lead_at, publish, request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
DOMAIN = "jetstream { domain: hub }\n"
NEXT = "$JS.hub.API.CONSUMER.MSG.NEXT.S."


class Hub(Nodes):
    """Three nodes with the stream S, led by n0. `own(index)` is a further part of a node's file."""

    def __init__(self, make_server, own=lambda index: "", config=""):
        super().__init__(make_server, config=DOMAIN + config)
        self.own = own

    def text(self, index):
        return f"{super().text(index)}\n{self.own(index)}"

    async def open(self, connect, consumers=("C",), **login):
        self.start()
        self.admin = await connect(self[2], **login)
        await self.admin.jetstream(timeout=60).add_stream(name="S", subjects=["s.*"], num_replicas=3)
        for name in consumers:
            await self.admin.jetstream(timeout=60).add_consumer("S", durable_name=name, ack_wait=3600)
        await all_current(self.admin)
        await lead_at(self.admin, "n0")
        return self

    async def has_waiting(self, count, consumer="C"):
        async def ask():
            try:
                return (await request(self.admin, f"CONSUMER.INFO.S.{consumer}", timeout=3)).get("num_waiting")
            except RETRIED:
                return None
        await eventually(ask, lambda waiting: waiting == count, f"{count} waiting pulls of {consumer}", seconds=90)

    async def publish(self, text):
        await publish(self.admin.jetstream(), "s.a", text)


async def pull(client, batch, subject=NEXT + "C", inbox=None):
    inbox = inbox or await client.subscribe(client.new_inbox())
    await client.publish(subject, json.dumps({"batch": batch}).encode(), reply=inbox.subject)
    return inbox


async def answer(inbox):
    message = await inbox.next_msg(timeout=90)
    return message.data.decode() or f"{message.headers['Status']} {message.headers.get('Description')}"


async def goes_on_after_kill(hub, client, subject=NEXT + "C"):
    inbox = await pull(client, 2, subject)
    await hub.has_waiting(1)
    hub[0].kill()
    assert await answer(inbox) == "409 Leadership Change"
    await pull(client, 1, subject, inbox)
    await hub.publish("job")
    assert await answer(inbox) == "job"


@pytest.mark.parametrize("loss", ["kill", "step down", "drain", "stop", "pause"])
async def test_each_inbox_with_an_open_pull_gets_one_status(make_server, connect, loss):
    hub = await Hub(make_server).open(connect)
    client = await connect(hub[1])
    served = await pull(client, 1)
    await hub.publish("first")
    assert await answer(served) == "first"
    partly = await pull(client, 5)
    await hub.publish("second")
    assert await answer(partly) == "second"
    await pull(client, 1, inbox=partly)
    await hub.has_waiting(2)
    if loss == "step down":
        await lead_at(hub.admin, "n2")
    elif loss == "drain":
        _, _, error = await asyncio.to_thread(thebes, "cluster", "drain", "n0", "--server", hub[2].url())
        assert "cannot move" in error  # only the leadership can
    else:
        hub[0].process.send_signal({"kill": signal.SIGKILL, "stop": signal.SIGTERM, "pause": signal.SIGSTOP}[loss])
    status = (await partly.next_msg(timeout=90)).headers
    assert (status["Description"], status["Nats-Pending-Messages"]) == ("Leadership Change", "5")
    if loss in ("kill", "pause"):
        hub[0].kill()
    await hub.publish("third")  # nobody has asked for it
    await hub.has_waiting(0)
    await client.flush(timeout=60)
    assert (served.pending_msgs, partly.pending_msgs) == (0, 0)


async def test_workers_of_three_languages_go_on_before_their_pulls_expire(make_server, connect):
    programs = {"go": [BUILD / "tools/bin/nats_go_worker"], "python": [sys.executable, ROOT / "tests/e2e/support/job_worker.py"],
                "node": [shutil.which("node"), BUILD / "e2e-node/job_worker.mjs"]}
    hub = await Hub(make_server).open(connect, programs)
    await hub.publish("before")
    spy = await connect(hub[1])
    pulls = await spy.subscribe("$JS.API.CONSUMER.MSG.NEXT.S.*")
    lookups = await spy.subscribe("$JS.API.CONSUMER.INFO.S.node")
    await spy.flush(timeout=60)
    workers = {name: await asyncio.create_subprocess_exec(*argv, "S", name, stdout=subprocess.PIPE, env={**os.environ, "NATS_URL": hub[1].url()})
               for name, argv in programs.items()}
    try:
        for name, worker in workers.items():
            assert await worker.stdout.readline() == b"before\n"
            await hub.has_waiting(1, name)
        await spy.flush(timeout=60)
        while lookups.pending_msgs:
            await lookups.next_msg()
        hub[0].kill()
        await hub.publish("after")
        for worker in workers.values():
            while await worker.stdout.readline() not in (b"after\n", b""):
                pass
            assert worker.returncode is None
        await spy.flush(timeout=60)
        assert lookups.pending_msgs == 0  # nats.js looks its consumer up when it has missed heartbeats
        asked = [(m.subject.rpartition(".")[2], json.loads(m.data)["batch"]) for m in [await pulls.next_msg() for _ in range(pulls.pending_msgs)]]
        assert max(batch for name, batch in asked if name == "node") == 100  # never more than its buffer
    finally:
        for worker in workers.values():
            worker.kill()
            await worker.wait()


@pytest.mark.parametrize("loss", ["kill", "step down"])
async def test_fetch_of_nats_py_needs_no_timeout_and_gets_no_more_than_its_batch(make_server, connect, loss):
    hub = await Hub(make_server).open(connect, ["one", "many", "partly"])
    js = (await connect(hub[1])).jetstream(timeout=60)
    workers = {name: await js.pull_subscribe_bind(name, "S") for name in ("one", "many", "partly")}
    partly = asyncio.create_task(workers["partly"].fetch(5, timeout=3600))
    await hub.has_waiting(1, "partly")
    await hub.publish("first")
    for name in ("one", "many"):
        await (await workers[name].fetch(1, timeout=60))[0].ack_sync(timeout=60)
    one, many = asyncio.create_task(workers["one"].fetch(1, timeout=3600)), asyncio.create_task(workers["many"].fetch(2, timeout=3600))
    for name in ("one", "many"):
        await hub.has_waiting(1, name)
    await eventually(lambda: js.consumer_info("S", "partly"), lambda info: info.num_ack_pending == 1, "the delivery")
    if loss == "kill":
        hub[0].kill()
    else:
        await lead_at(hub.admin, "n2")
    assert [m.data for m in await asyncio.wait_for(partly, 90)] == [b"first"]
    for text in ("second", "third", "fourth"):
        await hub.publish(text)
    assert [[m.data for m in await asyncio.wait_for(task, 90)] for task in (one, many)] == [[b"second"], [b"second", b"third"]]
    assert [(await js.consumer_info("S", name)).num_pending for name in ("one", "many")] == [2, 1]


async def test_a_pull_through_an_import_is_ended(make_server, connect):
    accounts = """accounts {
        A { jetstream: enabled, users: [{ user: a, password: p }], exports: [{ service: "$JS.API.CONSUMER.MSG.NEXT.S.C", response: stream }] }
        B { users: [{ user: b, password: p }], imports: [{ service: { account: A, subject: "$JS.API.CONSUMER.MSG.NEXT.S.C" }, to: next }] } }"""
    hub = await Hub(make_server, config=accounts).open(connect, user="a", password="p")
    await goes_on_after_kill(hub, await connect(hub[1], user="b", password="p"), "next")


@pytest.mark.parametrize("kind, entry", [("thebes", 0), ("thebes", 1), ("nats", 1)])
async def test_a_pull_from_behind_a_leaf_connection_is_ended(make_server, connect, kind, entry):
    """The connection leads to the node `entry` first, and n0 is the leader."""
    ports = [free_port() for _ in range(3)]
    hub = await Hub(make_server, lambda i: f'leafnodes {{ listen: "127.0.0.1:{ports[i]}" }}').open(connect)
    spoke = Sites(make_server).start(kind, "spoke", f'remotes: [{{ url: "nats-leaf://127.0.0.1:{ports[entry]}", no_randomize: true }}]')
    until(lambda: leafs(hub[entry]), "the leaf connection")
    client = await connect(spoke)
    await settle(client, hub.admin)
    await goes_on_after_kill(hub, client)


@pytest.mark.parametrize("entry", [0, 1])
async def test_a_pull_from_behind_a_gateway_is_ended(make_server, connect, entry):
    ports = [free_port() for _ in range(3)]
    hub = await Hub(make_server, lambda i: f'gateway {{ name: c, listen: "127.0.0.1:{ports[i]}" }}').open(connect)
    for node, port in zip(hub.nodes, ports):
        node.cluster, node.name, node.gateway_port = "c", "a node of c", port
    far = Mesh(make_server).cluster("far", gateway=listing([hub[entry]]))
    joined(far, hub.nodes)
    client = await connect(far[0])
    await settle(client, hub.admin)
    await goes_on_after_kill(hub, client)


@pytest.mark.parametrize("upstream", [0, 1])
async def test_a_pull_at_a_node_without_jetstream_is_ended(make_server, connect, upstream):
    hub = await Hub(make_server).open(connect)
    route = f"nats://127.0.0.1:{hub.ports[upstream]}"  # the node that answers first usually stays the upstream
    edge = make_server(config=f'server_name: edge\ncluster {{ name: c, listen: "127.0.0.1:{free_port()}", routes: ["{route}"] }}')
    until(lambda: "Clients of this node can use JetStream" in edge.log_text(), "an upstream")
    client = await connect(edge)
    for node in hub.nodes:
        await settle(await connect(node), client)
    await goes_on_after_kill(hub, client, "$JS.API.CONSUMER.MSG.NEXT.S.C")


async def test_a_pull_of_a_stream_with_one_replica_is_ended_when_its_node_is_back(make_server, connect):
    nodes = Nodes(make_server).start()
    js = (await connect(nodes[0])).jetstream(timeout=60)
    home = nodes[(await js.add_stream(name="S", subjects=["s.*"], num_replicas=1)).cluster.leader]
    await js.add_consumer("S", durable_name="C")
    client = await connect(nodes.others(home)[0])
    inbox = await pull(client, 1, "$JS.API.CONSUMER.MSG.NEXT.S.C")
    await eventually(lambda: client.jetstream(timeout=60).consumer_info("S", "C"), lambda info: info.num_waiting == 1, "the pull")
    home.stop()
    assert await answer(inbox) == "409 Server Shutdown"
    home.start()
    assert await answer(inbox) == "409 Leadership Change"


async def test_a_leader_that_hands_over_stores_its_deliveries_first(make_server, connect):
    nc = await connect(Nodes(make_server).start()[0])
    js = nc.jetstream()
    await js.add_stream(name="S", subjects=["s.*"], num_replicas=3)
    await js.add_consumer("S", durable_name="C", ack_wait=3600)
    delivered = []

    async def on_message(message):
        delivered.extend([message.data] if message.reply else [])

    async def produce_and_pull():
        for number in itertools.count():
            await publish(js, "s.a", str(number))
            await nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch": 5, "no_wait": true}', reply="inbox")

    async def count():
        return len(delivered)

    await nc.subscribe("inbox", cb=on_message)
    load = asyncio.create_task(produce_and_pull())
    try:
        for successor in ("n1", "n2", "n0", "n1"):
            await lead_at(nc, successor)
            wanted = len(delivered) + 5
            await eventually(count, lambda n: n >= wanted, "deliveries of the successor")
    finally:
        load.cancel()

    assert len(delivered) == len(set(delivered))
