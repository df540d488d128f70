# SPDX-License-Identifier: Apache-2.0
"""The server renews the leases of a connected worker, and a worker can release or snooze a job.

The simulators cover the timing. Here a lease has outlasted its ack wait once the node has counted enough renewals.
"""
import json
import re
import socket
import subprocess
import sys
import urllib.request

import pytest

from support.cli_run import good, thebes
from support.harness import until
from support.leaf_sites import Sites, remotes, settle
from support.replicas import Nodes, all_current, lead_at
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

PULL = "$JS.API.CONSUMER.MSG.NEXT.jobs.workers"
CHECK = {"Thebes-Lease": "check"}
MONITOR = 'http: "127.0.0.1:-1"\n'

# The usual loop of a NATS client. While it blocks, it answers no PINGs and sends none of its acks.
BLOCKING_WORKER = """
import asyncio, sys, nats

async def main():
    nc = await nats.connect(sys.argv[1], allow_reconnect=False)
    workers = await nc.jetstream().pull_subscribe("jobs", "workers")
    jobs = []
    while len(jobs) < 10:
        jobs += await workers.fetch(10 - len(jobs), timeout=60)
    print("fetched", flush=True)
    sys.stdin.readline()
    for job in jobs:
        await job.ack_sync(timeout=60)

asyncio.run(main())
"""


def runner(server, login=""):
    url = server.url().replace("://", f"://{login}")
    return lambda *words: thebes(*words, "--server", url, "--timeout", "30s")


def add_queue(run, *options):
    good(run("station", "add", "jobs", "--queue", "--auto-renew", "30m", "--retry-delay", "1ms", *options))


def counts(run):
    return json.loads(good(run("group", "info", "jobs", "workers", "--json")))["jobs"]


def metric(server, name):
    with urllib.request.urlopen(server.monitoring + "/metrics", timeout=30) as answer:
        return int(re.search(rf"^thebes_{name}_total\S* (\d+)$", answer.read().decode(), re.MULTILINE)[1])


def outlast_ack_wait(server, jobs):
    enough = metric(server, "leases_renewed") + 4 * jobs
    until(lambda: metric(server, "leases_renewed") >= enough, "four renewals of each lease", 60, pause=0.1)


def start_blocking_worker(url):
    worker = subprocess.Popen([sys.executable, "-c", BLOCKING_WORKER, url], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, text=True)
    assert worker.stdout.readline() == "fetched\n"
    return worker


async def pull(nc):
    return await nc.request(PULL, b"1", timeout=30, old_style=True)


async def status_of(nc, job, word, headers=CHECK):
    answer = await nc.request(job.reply, word, timeout=30, headers=headers)
    return (answer.headers or {}).get("Status")


def test_a_blocked_worker_with_least_privilege_keeps_its_batch_and_a_killed_one_loses_it(make_server):
    rights = f"""publish: ["$JS.API.STREAM.NAMES", "$JS.API.CONSUMER.INFO.jobs.workers", "{PULL}", "$JS.ACK.jobs.>"],
                 subscribe: "_INBOX.>" """
    users = f"""ping_interval: "500ms"
        authorization {{ users: [{{ user: admin, password: secret }},
                                 {{ user: worker, password: secret, permissions: {{ {rights} }} }}] }}"""
    nodes = Nodes(make_server, config=users).start()
    run = runner(nodes[0], "admin:secret@")
    add_queue(run, "--replicas", 3, "--partitions", 3, "--ack-wait", "3s")
    url = nodes[1].url().replace("://", "://worker:secret@")

    for is_killed in (False, True):
        good(run("produce", "jobs", "job", "--count", 10))
        with start_blocking_worker(url) as worker:
            if is_killed:
                worker.kill()
                until(lambda: counts(run)["retrying"] == 10, "the end of the ack wait", 60, pause=0.2)
                continue
            outlast_ack_wait(nodes[1], 10)
            assert counts(run)["running"] == 10
            worker.communicate("\n", timeout=60)
            assert worker.returncode == 0 and not any(counts(run).values())


def test_a_worker_that_does_not_read_its_large_batch_stays_connected(make_server):
    server = make_server(config=MONITOR + 'write_deadline: "200ms"', jetstream=True)
    run = runner(server)
    add_queue(run, "--ack-wait", "3s")
    good(run("produce", "jobs", "x" * 100_000, "--count", 100))

    with socket.create_connection(("127.0.0.1", server.port)) as worker:
        worker.sendall(f'CONNECT {{"verbose":false}}\r\nSUB inbox 1\r\nPUB {PULL} inbox 3\r\n100\r\n'.encode())
        outlast_ack_wait(server, 100)
        assert counts(run)["running"] == 100 and "Slow Consumer" not in server.log_text()


async def test_a_leaf_node_renews_the_leases_of_its_clients(make_server, connect):
    sites = Sites(make_server)
    hub = sites.start("thebes", "hub", domain="hub", listens=True)
    leaf = sites.start("thebes", "leaf", remotes(hub))
    run, nc = runner(hub), await connect(leaf)
    add_queue(run, "--ack-wait", "3s")
    good(run("produce", "jobs", "job"))
    await settle(await connect(hub), nc)

    await nc.request("$JS.hub.API.CONSUMER.MSG.NEXT.jobs.workers", b"1", timeout=30, old_style=True)
    outlast_ack_wait(leaf, 1)
    assert counts(run)["running"] == 1


async def test_a_hung_worker_loses_its_job_after_the_job_timeout(make_server, connect):
    server = make_server(config=MONITOR, jetstream=True)
    run, nc = runner(server), await connect(server)
    add_queue(run, "--ack-wait", "300ms")
    good(run("group", "set", "jobs", "workers", "--auto-renew", "500ms"))
    assert "job timeout" in good(run("group", "info", "jobs", "workers"))
    good(run("produce", "jobs", "job"))

    first = await pull(nc)
    assert first.headers["Thebes-Lease"] == "300 500"
    assert (await pull(await connect(server))).metadata.num_delivered == 2
    until(lambda: metric(server, "leases_timed_out") >= 1, "the job timeout")


async def test_a_producer_cannot_set_the_lease_of_its_job(make_server, connect):
    server = make_server(jetstream=True)
    run, nc = runner(server), await connect(server)
    add_queue(run)
    headers = {"Thebes-Lease": "1 999999999", "Mine": "kept"}

    await nc.jetstream().publish("jobs", b"job", headers=headers)
    assert (await pull(nc)).headers == {"Thebes-Lease": "30000 1800000", "Mine": "kept"}
    good(run("group", "set", "jobs", "workers", "--auto-renew", "0s"))
    await nc.jetstream().publish("jobs", b"job", headers=headers)
    assert (await pull(nc)).headers == {"Mine": "kept"}


async def test_each_new_group_of_a_queue_gets_a_job_timeout(make_server, connect):
    server = make_server(*WEB, jetstream=True)
    run, js = runner(server), (await connect(server)).jetstream(timeout=30)

    def minutes(*groups):
        return [json.loads(good(run("group", "info", "jobs", name, "--json"))).get("auto_renew", 0) / 60e9 for name in groups]

    good(run("queue", "add", "jobs", "--partitions", 2, "--auto-renew", "4h", "--no-protect"))
    for _ in range(2):
        good(run("group", "add", "jobs", "cli"))
        good(run("group", "add", "jobs", "off", "--auto-renew", "0s"))
    assert Web(server).post("stations/jobs/groups", json={"name": "rest"}).status in (200, 201)
    file = "queues: {jobs: {partitions: 2, protect: false, groups: {applied: {}}}}"
    good(thebes("apply", "-f", "-", "--server", server.url(), input=file))
    assert "matches the file" in good(thebes("apply", "-f", "-", "--dry-run", "--server", server.url(), input=file))
    good(run("queue", "set", "jobs", "--partitions", 3))
    good(run("group", "reset", "jobs", "off", "--from", "first", "-y"))
    assert minutes("cli", "rest", "applied", "off") == [240, 240, 240, 0]
    assert "thebes.auto_renew" not in (await js.consumer_info("jobs$3", "off")).config.metadata

    exported, other = good(run("export")), make_server(jetstream=True)
    good(thebes("apply", "-f", "-", "--server", other.url(), input=exported))
    assert good(runner(other)("export")) == exported

    for name in "cli", "rest", "applied", "off", "workers":
        good(run("group", "rm", "jobs", name, "-y"))
    for _ in range(2):  # as a worker does at each start
        await js.add_consumer("jobs", durable_name="workers", metadata={})
    assert minutes("workers") == [30]


async def test_a_worker_at_a_follower_learns_that_its_lease_is_lost(make_server, connect):
    nodes = Nodes(make_server).start()
    run, nc = runner(nodes[0]), await connect(nodes[0])
    add_queue(run, "--replicas", 3, "--ack-wait", "1h")
    await all_current(nc, "jobs$1")
    await lead_at(nc, "n1", "jobs$1")
    good(run("produce", "jobs", "job", "--id", "seven"))

    first = await pull(nc)
    assert await status_of(nc, first, b"+WPI") is None
    assert await status_of(nc, first, b"-NAK thebes_return") is None
    assert await status_of(nc, first, b"+WPI") == "409"
    second = await pull(nc)
    for word in (b"+WPI", b"-NAK", b"-NAK thebes_return", b"+TERM"):
        assert await status_of(nc, first, word) == "409"
        assert await status_of(nc, first, word, headers=None) is None  # released clients take any answer for success
    assert await status_of(nc, second, b"+WPI") is None

    assert await status_of(nc, second, b"-NAK thebes_return 1h") is None
    for leader in ("n1", "n2"):
        await lead_at(nc, leader, "jobs$1")
        for job, word in ((first, b"+TERM"), (first, b"-NAK"), (second, b"-NAK"), (second, b"+TERM")):
            assert await status_of(nc, job, word) == "409"
    assert counts(run)["retrying"] == 1
    assert run("cancel", "jobs", "--id", "seven")[1].startswith("already_delivered")
    assert await status_of(nc, second, b"+WPI") == "409"


def test_release_and_snooze_cost_no_attempt_and_a_snooze_survives_a_restart_and_a_restore(make_server, tmp_path):
    server = make_server(*WEB, jetstream=True)
    run = runner(server)
    add_queue(run, "--max-deliveries", 1)
    good(run("produce", "jobs", "job"))

    def post(verb, **body):
        answer = Web(server).post(f"stations/jobs/groups/workers/{verb}", json=body)
        assert answer.status == 200, answer.text
        return answer.json

    for delay in ({}, {"delay": "1ms"}, {}, {"delay": "3d"}):
        [job] = post("consume", limit=1, wait="30s")["messages"]
        assert job["deliveries"] == 1
        post("release", handles=[job["handle"]], **delay)

    for end in (server.end, server.stop):  # from the journal, then from a checkpoint
        end()
        server.start()
    good(runner(server)("backup", tmp_path / "backup"))
    restored = runner(make_server(jetstream=True))
    good(restored("restore", tmp_path / "backup"))
    for each in (runner(server), restored):
        assert good(each("consume", "jobs", "--group", "workers")) == ""
        assert counts(each) == {"delayed": 0, "waiting": 0, "running": 0, "retrying": 1, "dead": 0}
