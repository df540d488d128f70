# SPDX-License-Identifier: Apache-2.0
"""Workers that pull from a station by its name, on three nodes: from each client, and from behind each kind of link."""
import asyncio
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
from collections import Counter

import pytest

from consumers.test_dispatcher import HOUR, Jobs, counter, read, texts
from support.cli_run import good
from support.gateway_sites import Mesh, joined, listing
from support.harness import BUILD, ROOT, binary_under_test, eventually, free_port, until
from support.leaf_sites import Sites, leafs, settle
from support.replicas import Nodes, all_current, lead_at, leader_of, publish, request
from test_waiting_pulls import Hub

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
TOOLS = BUILD / "tools/bin"
WORKERS = {  # the group follows
    "go": [TOOLS / "nats_go_worker", "jobs", "go"],
    "gofetch": [TOOLS / "nats_go_fetcher", "jobs", "gofetch"],
    "python": [sys.executable, ROOT / "tests/e2e/support/job_worker.py", "jobs", "python", "10"],
    "node": [shutil.which("node"), BUILD / "e2e-node/job_worker.mjs", "jobs", "node"],
    "nats": [TOOLS / "nats", "consumer", "next", "jobs", "nats", "--raw", "--count", "1000000", "--timeout", "10m"],
    "thebes": [binary_under_test(), "consume", "jobs", "--group", "thebes", "--follow", "--exec", "cat; echo", "--timeout", "60s"],
    "rust": [TOOLS / "async_nats_worker", "jobs", "rust"],
}


class Tap:
    """Passes connections on to a node, and compares what each inbox receives with what it has asked for."""

    def __init__(self, node):
        self.node, self.surplus, self.delivered = node, [], 0

    async def open(self):
        self.listener = await asyncio.start_server(self.serve, "127.0.0.1", 0)
        self.url = f"nats://127.0.0.1:{self.listener.sockets[0].getsockname()[1]}"
        return self

    async def serve(self, from_client, to_client):
        sids, credit = {}, Counter()

        def on_operation(words, body):
            if words[0] == "SUB":
                sids[words[1].removesuffix(".*")] = words[-1]
            elif words[0] in ("PUB", "HPUB") and ".CONSUMER.MSG.NEXT.jobs." in words[1]:
                credit[sids.get(words[2]) or sids[words[2].rpartition(".")[0]]] += json.loads(body).get("batch", 1)
            elif words[0] in ("MSG", "HMSG"):
                is_job = words[3].startswith("$JS.ACK.jobs$")
                self.delivered += is_job
                credit[words[2]] -= is_job + int(body.partition(b"Nats-Pending-Messages: ")[2].partition(b"\r")[0] or 0)
                if credit[words[2]] < 0:
                    self.surplus.append((words, body))

        async def pass_on(reader, writer):
            with contextlib.suppress(ConnectionError, asyncio.IncompleteReadError), contextlib.closing(writer):
                while line := await reader.readline():
                    words = line.decode().split()
                    body = await reader.readexactly(int(words[-1]) + 2) if words[0] in ("PUB", "HPUB", "MSG", "HMSG") else b""
                    on_operation(words, body)
                    writer.write(line + body)

        with contextlib.suppress(ConnectionError), contextlib.closing(to_client):
            from_node, to_node = await asyncio.open_connection("127.0.0.1", self.node.port)
            await asyncio.gather(pass_on(from_client, to_node), pass_on(from_node, to_client))


@pytest.mark.parametrize("clients, victims", [
    pytest.param("go gofetch python node nats thebes", [1], id="usual"),
    pytest.param("rust", [1, 2], id="rust", marks=[pytest.mark.costly, pytest.mark.skipif(not WORKERS["rust"][0].exists(), reason="the worker is not built")]),
    pytest.param("go gofetch python node thebes", [1, 2, 0], id="every node", marks=pytest.mark.bulk)])
async def test_the_usual_loop_of_each_client_gets_every_job_under_kills_and_added_partitions(make_server, connect, clients, victims):
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[0], allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.1)
    jobs, tap, sent = Jobs(nodes[0], nc), await Tap(nodes[0]).open(), set()
    station = ("station", "add", "jobs", "--by-name", "--replicas", 3, "--partitions")
    good(jobs.run(*station, 1))
    for name in clients.split():
        good(jobs.run("group", "add", "jobs", name, "--ack-wait", "3s", "--retry-delay", "", "--max-deliveries", 0))
    env = {**os.environ, "NATS_URL": tap.url, "THEBES_URL": tap.url}

    def start(name):
        return asyncio.create_subprocess_exec(*WORKERS[name], stdout=subprocess.PIPE, env=env)

    workers = {name: await start(name) for name in clients.split()}
    done = {name: set() for name in workers}

    async def send(count):
        for _ in range(count):
            await publish(nc.jetstream(), "jobs", text := f"job{len(sent)}")
            sent.add(text)

    async def all_are_done():
        for name in workers:
            while not done[name] >= sent:
                line = await asyncio.wait_for(workers[name].stdout.readline(), 120)
                assert line or name == "nats", f"{name} has ended"
                if not line:  # `nats consumer next` exits at any status, such as that of a growth, so scripts repeat it
                    await workers[name].wait()
                    workers[name] = await start(name)
                done[name].add(line.decode().strip())

    try:
        await send(5)
        await all_are_done()
        for partitions, victim in enumerate(victims, start=3):
            await asyncio.gather(send(20), asyncio.to_thread(lambda count=partitions: good(jobs.run(*station, count))))
            await all_current(nc, "jobs$2")
            await lead_at(nc, f"n{victim}", "jobs$2")
            await send(20)
            nodes[victim].kill()
            await send(20)
            if victim != 0:  # the command line reconnects only to its own URL
                await all_are_done()
            await asyncio.to_thread(nodes[victim].start)
            await asyncio.to_thread(nodes.ready)
        await all_are_done()
        assert not tap.surplus and tap.delivered >= 45 * len(workers)
        assert (await request(nc, "STREAM.INFO.jobs$3", timeout=60))["state"]["messages"] > 0
    finally:
        tap.listener.close()
        for worker in workers.values():
            with contextlib.suppress(ProcessLookupError):
                worker.kill()
            await worker.wait()


async def test_a_paused_partition_delays_nobody_and_its_late_answer_costs_no_attempt(make_server, connect):
    nodes = Nodes(make_server).start()
    jobs = await Jobs(nodes[0], await connect(nodes[0])).create("--replicas", 1, max_deliver=1)
    homes = {number: nodes[await leader_of(jobs.nc, f"jobs${number}")] for number in (1, 2, 3)}
    slow = next(number for number, home in homes.items() if home is not nodes[0])
    quick = next(number for number, home in homes.items() if home is not homes[slow])
    await jobs.put(slow, *"abcdef")
    taken, _ = await jobs.take(batch=1)
    homes[slow].process.send_signal(signal.SIGSTOP)
    try:
        waiting = await jobs.pull(batch=2, expires=HOUR)
        await jobs.put(quick, "x", "y")
        assert texts((await read(waiting, 2))[0]) == ["x", "y"]
        assert await jobs.take(batch=1, no_wait=True) == ([], (408, "Request Timeout", 1))  # not "No Messages"
    finally:
        homes[slow].process.send_signal(signal.SIGCONT)
    rest, _ = await jobs.take(batch=5)
    assert texts(taken + rest) == list("abcdef") and waiting.pending_msgs == 0


@pytest.mark.parametrize("link", ["leaf", pytest.param("leaf of nats-server", marks=pytest.mark.costly),
                                  pytest.param("gateway", marks=pytest.mark.costly), pytest.param("no JetStream", marks=pytest.mark.costly)])
async def test_a_pull_from_another_server_survives_the_loss_of_a_leader_and_of_its_dispatcher(make_server, connect, link):
    ports = [free_port() for _ in range(3)]
    listener = {"gateway": "gateway {{ name: c, listen: '127.0.0.1:{}' }}", "no JetStream": ""}.get(link, "leafnodes {{ listen: '127.0.0.1:{}' }}")
    hub = Hub(make_server, lambda i: listener.format(ports[i])).start()
    admin = await Jobs(hub[2], await connect(hub[2])).create("--replicas", 3)
    if link == "gateway":
        for node, port in zip(hub.nodes, ports):
            node.cluster, node.name, node.gateway_port = "c", "a node of c", port
        far = Mesh(make_server).cluster("far", gateway=listing([hub[1]]))
        joined(far, hub.nodes)
        other = far[0]
    elif link == "no JetStream":
        other = make_server(config=f'server_name: edge\ncluster {{ name: c, listen: "127.0.0.1:{free_port()}", routes: ["nats://127.0.0.1:{hub.ports[1]}"] }}')
        until(lambda: "Clients of this node can use JetStream" in other.log_text(), "an upstream")
    else:
        other = Sites(make_server).start("thebes" if link == "leaf" else "nats", "spoke", f'remotes: [{{ url: "nats-leaf://127.0.0.1:{ports[1]}", no_randomize: true }}]')
        until(lambda: leafs(hub[1]), "the leaf connection")
    remote = Jobs(other, await connect(other), api="$JS.API" if link == "no JetStream" else "$JS.hub.API")
    for node in hub.nodes:
        await settle(await connect(node), remote.nc)

    waiting = await remote.pull(batch=4)
    for number in 1, 2, 3:
        await admin.put(number, f"job{number}")
    messages, _ = await read(waiting, 3)
    assert texts(messages) == ["job1", "job2", "job3"]
    for message in messages:
        await message.ack_sync(60)
    (dispatcher,) = [node for node in hub.nodes if counter(node, "dispatcher_pulls")]
    victim = hub.others(dispatcher)[0] if link == "leaf of nats-server" else dispatcher  # it has no ledger
    admin.nc = await connect(hub.others(victim)[0])
    await all_current(admin.nc, "jobs$2")
    await lead_at(admin.nc, f"n{hub.nodes.index(victim)}", "jobs$2")
    victim.kill()
    if victim is dispatcher:
        assert await read(waiting, 1) == ([], (409, "Leadership Change", 1))
        waiting = await remote.pull(batch=1)
    await publish(admin.nc.jetstream(), "jobs$2.final", "after")
    assert texts((await read(waiting, 1))[0]) == ["after"]


@pytest.mark.parametrize("partitions", [1, 2])
async def test_a_pull_behind_a_leaf_connection_ends_with_the_right_to_send_it(make_server, connect, partitions):
    def users(allowed):
        return f"""authorization {{ users: [{{ user: loser, password: p, permissions {{ publish: "{allowed}" }} }},
            {{ user: keeper, password: p, permissions {{ publish: "$JS.hub.API.CONSUMER.MSG.NEXT.jobs.workers" }} }}] }}"""

    port = free_port()
    hub = make_server(jetstream=True, config=f'jetstream {{ domain: hub }}\nleafnodes {{ listen: "127.0.0.1:{port}" }}')
    admin = await Jobs(hub, await connect(hub)).create(partitions=partitions)
    link = f'server_name: spoke\nleafnodes {{ remotes: [{{ url: "nats-leaf://127.0.0.1:{port}" }}] }}\n'
    spoke = make_server(config=link + users("$JS.hub.API.CONSUMER.MSG.NEXT.jobs.workers"))
    loser, keeper = [Jobs(spoke, await connect(spoke, user=user, password="p"), api="$JS.hub.API") for user in ("loser", "keeper")]
    await eventually(lambda: loser.take(no_wait=True), lambda answer: answer[1][0] == 404, "the leaf connection")
    lost, kept = [await client.pull(batch=1, expires=HOUR) for client in (loser, keeper)]
    (spoke.directory / "server.conf").write_text(link + users("other"))
    spoke.reload()
    assert await read(lost, 1) == ([], (409, "Permission Revoked", 1))
    await admin.put(partitions, "job")
    assert texts((await read(kept, 1))[0]) == ["job"]
