# SPDX-License-Identifier: Apache-2.0
"""Three clusters of three nodes in network namespaces, 80 ms apart, under kills and partitions. Also an upgrade from the previous release."""
import asyncio
import collections
import contextlib
import itertools
import os
import subprocess
import sys
from pathlib import Path

import nats
import pytest

import delay
from network import Network, Unavailable
from support.gateway_sites import DUPLICATES, JOURNAL, joined, listing
from support.harness import Server, binary_under_test, eventually, free_port
from support.leaf_sites import cluster_of, drain, settle
from support.replicas import RETRIED, request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk]
NAMES = ["east", "west", "north"]
PREVIOUS = os.environ.get("THEBES_PREVIOUS_BIN")


class Node(Server):
    """Other clusters reach its gateway through a program that delays each direction by 40 ms."""

    def __init__(self, network, directory, host, index):
        self.host, self.inside = network.address(host), network.inside(network.hosts[host])
        routes = ", ".join(f'"nats://127.0.0.1:{6222 + i}"' for i in range(3))
        others = ", ".join(f'{{ name: {name}, url: "nats://{network.address(i)}:7222" }}' for i, name in enumerate(NAMES))
        directory.mkdir()
        super().__init__(directory, jetstream=True, config=f"""server_name: {NAMES[host]}{index}\n{JOURNAL}
            cluster {{ listen: "127.0.0.1:{6222 + index}", routes: [{routes}] }}
            gateway {{ name: {NAMES[host]}, listen: "127.0.0.1:{7322 + index}", advertise: "{self.host}:{7222 + index}"
                       {DUPLICATES}
                       ping_interval: 1s, authorization {{ user: mesh, password: secret, timeout: 10 }}, gateways: [{others}] }}""")

    def argv(self):
        return [*self.inside, *(self.host if word == "127.0.0.1" else word for word in super().argv())]

    def url(self):
        return f"nats://{self.host}:{self.port}"


@pytest.fixture
async def world(tmp_path):
    try:
        network = Network(3).__enter__()
    except Unavailable as why:
        pytest.skip(f"no network namespaces: {why}")
    with network.undo:
        network.enter_router()
        clusters = [[Node(network, tmp_path / f"{name}{i}", host, i) for i in range(3)] for host, name in enumerate(NAMES)]
        for host, nodes in enumerate(clusters):
            pairs = [f"{network.address(host)}:{7222 + i}=127.0.0.1:{7322 + i}" for i in range(3)]
            link = network.undo.enter_context(subprocess.Popen([*nodes[0].inside, sys.executable, delay.__file__, "0.04", *pairs], stdout=subprocess.PIPE))
            network.undo.callback(link.kill)
            assert link.stdout.readline() == b"ready\n"
            for node in nodes:
                network.undo.callback(node.end)
                node.start()
        yield network, clusters


async def persist(nc, subject, body):
    async def attempt():
        with contextlib.suppress(*RETRIED):
            return "error" not in await request(nc, subject, body, timeout=3)

    await eventually(attempt, bool, subject, seconds=120, pause=0.1)


class Traffic:
    """Each client publishes numbers to all clients, and to a queue group and a stream that are in other clusters."""

    def __init__(self, clients):
        self.clients, self.number = clients, 0
        self.received = collections.defaultdict(list)  # by receiver and publisher

    async def start(self):
        for i, nc in enumerate(self.clients):
            await nc.subscribe("all.*", cb=self.receiver(i))
            await nc.subscribe(f"job.{(i + 1) % 3}", "q", cb=self.receiver("workers"))
            await nc.subscribe(f"job.{(i + 2) % 3}", "q", cb=self.receiver("workers"))
            await persist(nc, "STREAM.CREATE.S", {"name": "S", "subjects": [f"kept.{(i + 1) % 3}"], "num_replicas": 3})
        self.task = asyncio.create_task(self.publish())

    def receiver(self, name):
        async def receive(m):
            self.received[name, int(m.subject[-1])].append(int(m.data))
        return receive

    async def publish(self):
        while True:
            self.number += 1
            for (i, nc), kind in itertools.product(enumerate(self.clients), ("all", "job", "kept")):
                await nc.publish(f"{kind}.{i}", b"%d" % self.number)
            await asyncio.sleep(0.02)

    async def flows(self, among=range(3)):
        """Returns when new messages have arrived between all of these clusters, and at their workers."""
        since, pairs = self.number + 25, list(itertools.product([*among, "workers"], among))

        async def silent():
            assert not self.task.done(), self.task.result()
            return [pair for pair in pairs if max(self.received[pair][-10:], default=0) < since]

        await eventually(silent, lambda pairs: not pairs, "messages between all clusters", seconds=120, pause=0.05)


async def test_no_message_arrives_twice_and_interest_returns(world, connect):
    network, clusters = world
    clients = [await connect(nodes[2]) for nodes in clusters]
    traffic = Traffic(clients)
    await traffic.start()
    await traffic.flows()
    for index in 0, 1:  # the other clusters are connected to either
        for nodes in clusters:
            nodes[index].kill()
        await traffic.flows()
        for nodes in clusters:
            await asyncio.to_thread(nodes[index].start)
        for nc in clients:
            await persist(nc, "STREAM.INFO.S", None)
    for lost, others in (0, (1, 2)), (2, (0, 1)):
        network.cut([pair for other in others for pair in ((lost, other), (other, lost))])
        late = await clients[lost].subscribe("late")
        before = clusters[lost][2].log_text().count("does not answer PINGs")

        async def noticed(node=clusters[lost][2]):
            return node.log_text().count("does not answer PINGs")

        await eventually(noticed, lambda count, before=before: count >= before + 2, "the end of both connections", pause=0.1)
        await traffic.flows(others)
        await persist(clients[lost], f"STREAM.CREATE.ALONE{lost}", {"name": f"ALONE{lost}"})
        network.heal()
        await traffic.flows()
        await settle(clients[others[0]], clients[lost])
        await clients[others[0]].publish("late")
        await late.next_msg(30)
        await late.unsubscribe()
    traffic.task.cancel()

    for (receiver, publisher), numbers in traffic.received.items():
        assert len(set(numbers)) == len(numbers), (receiver, publisher)
        assert receiver == "workers" or numbers == sorted(numbers), (receiver, publisher)
    for i, nc in enumerate(clients):
        js = nc.jetstream(domain=NAMES[(i + 1) % 3], timeout=30)
        count = (await js.stream_info("S")).state.messages
        sub = await js.subscribe(f"kept.{(i + 2) % 3}", stream="S", ordered_consumer=True)
        stored = [int((await sub.next_msg(30)).data) for _ in range(count)]
        assert len(set(stored)) == count > 50
    print(f"{traffic.number} rounds, {sum(map(len, traffic.received.values()))} deliveries")


@pytest.mark.skipif(not PREVIOUS, reason="needs the previous release in THEBES_PREVIOUS_BIN, which scripts/test --full builds")
async def test_a_released_cluster_gets_its_gateways_node_by_node(mesh, make_server, connect):
    west = mesh.cluster("west")
    nodes = [make_server(config=f"server_name: east{i}\n{routes}\n{JOURNAL}", jetstream=True, binary=Path(PREVIOUS))
             for i, routes in enumerate(cluster_of("east", 3))]
    await persist(await connect(nodes[2]), "STREAM.CREATE.S", {"name": "S", "subjects": ["kept"], "num_replicas": 3})
    far = await connect(west[0])
    for node in nodes:
        assert node.stop() == 0
        with (node.directory / "server.conf").open("a") as conf:
            conf.write(f'http: "127.0.0.1:-1"\ngateway {{ name: east, listen: "127.0.0.1:{free_port()}", {listing(west)} }}')
        node.binary, node.cluster, node.name = binary_under_test(), "east", "the upgraded node"
        joined([node.start()], west)
        clients = [await connect(each) for each in nodes]
        subs, worker = [await nc.subscribe("n") for nc in clients], await clients[2].subscribe("n", "q")
        for nc in clients:
            await settle(far, nc)
        with contextlib.suppress(nats.errors.TimeoutError):  # its inbox is new, and nobody answers
            await far.request("n", timeout=0.1, old_style=True)
        for nc in clients:
            await settle(far, nc)
        assert [len(await drain(sub)) for sub in [*subs, worker]] == [1] * 4
        await persist(clients[2], "STREAM.INFO.S", None)
        for nc in clients:
            await nc.close()
    assert (await far.jetstream(timeout=30).publish("kept")).seq == 1
    assert not [node.name for node in nodes if "malformed frame" in node.log_text() or "unknown kind" in node.log_text()]
