# SPDX-License-Identifier: Apache-2.0
"""When the memory or the disk space for finished jobs is short, the account and the queue that hold the most evict."""
import asyncio
import json
import urllib.request

import pytest

from support.cli_run import good, thebes
from support.harness import until
from support.replicas import Nodes, lead_at, leader_of
from support.retry_storm import QueueClient
from support.small_disk import server_on_tmpfs

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

USERS = "".join(f"{name} {{ jetstream: enabled, users: [{{ user: {name}, password: p }}] }}\n" for name in ("a", "b"))


async def add(nc, queue, numbers):
    """Returns the number of jobs that were accepted."""
    answers = await asyncio.gather(
        *(nc.request(queue, b"x", headers={"Thebes-Job-Id": f"id-{n}"}, timeout=30) for n in numbers))
    return sum("error" not in json.loads(answer.data) for answer in answers)


async def complete(nc, queue, numbers, headers=None):
    count = await add(nc, queue, numbers)
    if not count:
        return 0
    jobs = await nc.subscribe(nc.new_inbox())
    await nc.publish(f"$JS.API.CONSUMER.MSG.NEXT.{queue}.workers", str(count).encode(), reply=jobs.subject)
    for _ in range(count):
        await nc.publish((await jobs.next_msg(30)).reply, b"+ACK", headers=headers)
    await nc.flush()
    return count


async def test_only_the_largest_queue_of_the_largest_account_evicts(make_server, connect):
    server = make_server(jetstream=True, config=f"memory_budget: 4MB\naccounts {{ {USERS} }}")

    def run(user, *words):
        return thebes(*words, "--server", server.url().replace("//", f"//{user}:p@"), "--timeout", "30s")

    def evicting(user):
        findings = json.loads(run(user, "doctor", "--json")[1])["findings"]
        return [finding["station"] for finding in findings if finding["check"] == "results_evicted"]

    busy, quiet = [await connect(server, user=user, password="p") for user in ("a", "b")]
    for user, nc, queue in ("b", quiet, "reports"), ("a", busy, "small"):
        good(run(user, "queue", "add", queue))
        await complete(nc, queue, range(20))
    good(run("a", "queue", "add", "mails"))
    count = 0
    while await complete(busy, "mails", range(count, count + 250)) == 250:
        count += 250
        if "evicts finished jobs" in server.log_text():
            break
        assert count < 30_000

    until(lambda: evicting("a"), "the finding")
    assert (evicting("a"), evicting("b")) == (["mails"], [])
    assert run("a", "job", "get", "mails", "id-0")[1].startswith("unknown")
    for user, queue in ("b", "reports"), ("a", "small"):
        assert "completed" in good(run(user, "job", "get", queue, "id-0"))


@pytest.mark.store_files
async def test_a_full_disk_evicts_only_from_the_queue_that_takes_the_most_space(tmp_path, connect):
    with server_on_tmpfs(tmp_path, f"journal {{ slot_size: 1MB, slot_count: 4 }}\naccounts {{ {USERS} }}") as server:
        def run(user, *words):
            return thebes(*words, "--server", server.url().replace("//", f"//{user}:p@"), "--timeout", "30s")

        busy, quiet = [await connect(server, user=user, password="p") for user in ("a", "b")]
        for user, nc, queue, count in ("b", quiet, "reports", 40), ("a", busy, "small", 1), ("a", busy, "mails", 400):
            good(run(user, "queue", "add", queue))
            await complete(nc, queue, range(count), {"Thebes-Result": json.dumps("x" * 30_000)})
            last = user, "job", "get", queue, f"id-{count - 1}"
            until(lambda last=last: "completed" in run(*last)[1], "the last result")

        server.leave_free(128 << 20)
        until(lambda: run("a", "job", "get", "mails", "id-0")[1].startswith("unknown"), "the eviction", pause=0.2)
        for user, queue in ("b", "reports"), ("a", "small"):
            assert "completed" in good(run(user, "job", "get", queue, "id-0"))


async def test_a_leader_evicts_for_another_node_only_if_its_queue_is_the_largest_there(make_server, connect):
    nodes = Nodes(make_server, config="memory_budget: 4MB").start().nodes
    nc = await connect(nodes[0])

    def run(*words):
        return thebes(*words, "--server", nodes[0].url(), "--timeout", "30s")

    good(run("queue", "add", "reports", "--replicas", 3))
    good(run("queue", "add", "mails", "--replicas", 1))
    await lead_at(nc, "n1" if await leader_of(nc, "mails$1") == "n0" else "n0", "reports$1")
    await complete(nc, "reports", range(20))
    count = 0
    while await complete(nc, "mails", range(count, count + 250)) == 250 and count < 30_000:
        count += 250

    until(lambda: run("job", "get", "mails", "id-0")[1].startswith("unknown"), "the eviction")
    assert "completed" in good(run("job", "get", "reports", "id-0"))


async def test_a_shortage_of_memory_evicts_jobs_without_an_id_first(make_server, connect):
    server = make_server(jetstream=True, config="memory_budget: 4MB")
    nc = await connect(server)

    def run(*words):
        return thebes(*words, "--server", server.url(), "--timeout", "30s")

    good(run("queue", "add", "mails"))
    await complete(nc, "mails", range(20))
    QueueClient(server.port).run("mails", 12_000, window=500)
    until(lambda: "evicted early" in good(run("queue", "info", "mails")), "the eviction", pause=0.2)
    assert "completed" in good(run("job", "get", "mails", "id-0"))


@pytest.mark.costly
async def test_results_that_go_at_the_limit_of_a_partition_are_reported(make_server, connect):
    server = make_server("-m", "-1", jetstream=True)
    nc = await connect(server)

    def run(*words):
        return thebes(*words, "--server", server.url(), "--timeout", "30s")

    good(run("queue", "add", "mails"))
    for first in range(0, 8500, 250):
        await complete(nc, "mails", range(first, first + 250), {"Thebes-Result": json.dumps("x" * 32_000)})
    until(lambda: "its limit of finished jobs" in run("doctor")[1], "the finding", pause=0.2)
    assert json.loads(good(run("queue", "info", "mails", "--json")))["evicted_early"] > 0
    with urllib.request.urlopen(f"{server.monitoring}/metrics", timeout=30) as page:
        counts = [line.split()[-1] for line in page if line.startswith(b"thebes_finished_jobs_evicted_total")]
    assert float(counts[0]) > 0
