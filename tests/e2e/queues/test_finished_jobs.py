# SPDX-License-Identifier: Apache-2.0
"""An ack stores its result with the completion, and a queue keeps finished jobs for a bounded time and count."""
import json

import pytest

from support.cli_run import bad, good, lines
from support.harness import eventually, nth_seq, until
from support.job_queue import JobQueue
from support.replicas import Nodes, all_current, lead_at, request
from support.retry_storm import QueueClient
from support.small_disk import on_tmpfs as on_tmpfs  # a fixture
from support.store_bytes import read_unpacked

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


@pytest.fixture
def node(make_server):
    return make_server(jetstream=True)


def queue_at(server, *options):
    queue = JobQueue(server)
    good(queue.run("queue", "add", "jobs", *options))
    return queue


async def add(nc, job_id, **headers):
    answer = await nc.request("jobs", b"payload", timeout=30, headers={"Thebes-Job-Id": job_id, **headers})
    return json.loads(answer.data)["seq"]


async def take(nc, group="workers"):
    return await nc.request(f"$JS.API.CONSUMER.MSG.NEXT.jobs.{group}", b"1", timeout=30, old_style=True)


async def complete(nc, job, result):
    answer = await nc.request(job.reply, b"+ACK", timeout=30, headers={"Thebes-Result": result})
    assert not answer.headers


async def get(nc, **name):
    answer = await request(nc, "THEBES.JOB.GET.jobs$1", name)
    return answer.get("job", {"state": answer.get("outcome")})


async def test_first_result_stays_and_unusable_ones_are_dropped(node, connect):
    queue, nc = queue_at(node), await connect(node)
    first_seq = await add(nc, "twice", **{"Thebes-Delay": "1ms"})
    job = await take(nc)
    for result in ('{"n":1}', '{"n":2}'):
        await complete(nc, job, result)
    found = await get(nc, job_id="twice")
    assert (found["state"], found["result"], found["first_seq"]) == ("completed", {"n": 1}, first_seq)

    for job_id, result in (("large", json.dumps("x" * 32 * 1024)), ("text", "done")):
        await add(nc, job_id)
        await complete(nc, await take(nc), result)
        found = await get(nc, job_id=job_id)
        assert found["state"] == "completed" and found["result_dropped"] and "result" not in found

    state = (await request(nc, "STREAM.INFO.jobs$1"))["state"]
    assert state["messages"] == state["bytes"] == 0 and "delayed" not in state and queue.list() == []
    assert (await request(nc, "CONSUMER.INFO.jobs$1.workers"))["num_pending"] == 0


async def test_late_ack_completes_a_dead_job_and_only_workers_complete_jobs(node, connect):
    queue, nc = queue_at(node), await connect(node)
    good(queue.run("group", "add", "jobs", "audit"))
    await add(nc, "late")
    await complete(nc, await take(nc, "audit"), '"audit"')
    job = await take(nc)
    await nc.request(job.reply, b"+TERM", timeout=30)
    assert (await get(nc, job_id="late"))["state"] == "dead"
    await complete(nc, job, '"workers"')
    assert (await get(nc, job_id="late"))["result"] == "workers" and queue.list() == []


async def test_relayed_result_survives_changes_of_leader(make_server, connect):
    nodes = Nodes(make_server).start()
    queue_at(nodes[0])
    nc = await connect(nodes[0])
    await all_current(nc, "jobs$1")
    await lead_at(nc, "n1", "jobs$1")
    await add(nc, "moved")
    job = await take(nc)
    await add(nc, "cancelled", **{"Thebes-Delay": "1h"})
    await add(nc, "another")
    await complete(nc, await take(nc), "null")  # its record has the first delivery too
    await lead_at(nc, "n2", "jobs$1")
    result = "x" * (32 * 1024 - 2)
    await complete(nc, job, json.dumps(result))
    good(JobQueue(nodes[0]).run("job", "cancel", "jobs", "cancelled"))
    await lead_at(nc, "n1", "jobs$1")
    assert (await get(nc, job_id="moved"))["result"] == result
    assert (await get(nc, job_id="cancelled"))["state"] == "cancelled"


async def test_results_survive_a_crash_and_backups(node, make_server, connect, tmp_path):
    queue, nc = queue_at(node), await connect(node)
    for job_id in "abc":
        await add(nc, job_id)
        await complete(nc, await take(nc), json.dumps(job_id))
        good(queue.run("backup", tmp_path / "backup"))
    node.kill()
    node.start()
    other = make_server(jetstream=True)
    good(JobQueue(other).run("restore", tmp_path / "backup"))
    for server in (node, other):
        nc = await connect(server)
        assert [(await get(nc, job_id=job_id))["result"] for job_id in "abc"] == list("abc")
        assert JobQueue(server).list() == []


@pytest.mark.store_files
async def test_secure_delete_erases_the_job_and_its_result(node, connect):
    queue_at(node, "--no-protect")
    nc = await connect(node)
    seq = await add(nc, "private", **{"Thebes-Delay": "1ms", "Note": "top-secret"})
    await complete(nc, await take(nc), '"top-secret"')
    assert (await request(nc, "STREAM.MSG.DELETE.jobs$1", {"seq": seq}))["success"]
    assert (await get(nc, job_id="private"))["state"] == "unknown"
    until(lambda: not any(b"top-secret" in read_unpacked(path) for path in node.store.rglob("*") if path.is_file()),
          "the erasure")


async def test_finished_jobs_expire_and_the_setting_needs_acks(node, connect):
    queue, nc = queue_at(node, "--keep-finished", "1s"), await connect(node)
    await add(nc, "brief")
    await complete(nc, await take(nc), "1")
    await eventually(lambda: get(nc, job_id="brief"), lambda job: job["state"] == "unknown", "the eviction")
    good(queue.run("queue", "set", "jobs", "--keep-finished", "0s", "-y"))
    await add(nc, "unrecorded")
    await complete(nc, await take(nc), "1")
    assert (await get(nc, job_id="unrecorded"))["state"] == "unknown"
    bad(queue.run("station", "add", "log", "--keep-finished", "1h"), 2, "--retention ack")


async def test_oldest_finished_jobs_go_beyond_the_count_but_spare_those_with_an_id(node, connect):
    queue, nc = queue_at(node), await connect(node)
    for job_id in "before", "after":
        await add(nc, job_id)
        await complete(nc, await take(nc), "1")
        if job_id == "before":
            node.stop()
            node.start()
            nc = await connect(node)
    QueueClient(node.port).run("jobs", 102_000)
    await eventually(lambda: get(nc, seq=nth_seq(2000)), lambda job: job["state"] == "unknown", "the eviction")
    assert [(await get(nc, job_id=job_id)).get("result") for job_id in ("before", "after")] == [1, 1]

    def report():
        found = lines(queue.run("queue", "info", "jobs", "--json"))[0]
        return found["jobs"]["completed"] <= 100_002 and found
    info = until(report, "the last eviction")
    assert info["jobs"]["completed"] > 99_000 and info["jobs"]["completed"] + info["evicted_early"] == 102_002
    assert f"{info['evicted_early']} finished jobs, before" in good(queue.run("queue", "info", "jobs"))
    assert "results_evicted" not in queue.run("doctor", "--json")[1]  # no result was lost
    assert not any(lines(queue.run("station", "info", "jobs", "--json"))[0]["jobs"].values())


@pytest.mark.store_files
async def test_full_disk_completes_jobs_without_results_and_evicts_finished_ones(on_tmpfs, connect):
    queue, nc = queue_at(on_tmpfs), await connect(on_tmpfs)
    for job_id in ("before", *map(str, range(40))):
        await add(nc, job_id)
        await complete(nc, await take(nc), json.dumps("x" * 30_000))
    await add(nc, "during")
    on_tmpfs.leave_free(128 << 20)  # messages are refused, acks are not
    await eventually(lambda: get(nc, job_id="before"), lambda job: job["state"] == "unknown", "the eviction")
    await complete(nc, await take(nc), "2")
    assert "result" not in await get(nc, job_id="during") and queue.list() == []


async def test_mirrors_and_flows_miss_nothing_between_finished_jobs(node, connect):
    queue, nc = queue_at(node), await connect(node)
    good(queue.run("station", "add", "copy", "--mirror", "jobs"))
    good(queue.run("station", "add", "log"))
    good(queue.run("flow", "add", "logger", "--from", "jobs", "--to", "log"))
    await eventually(lambda: request(nc, "STREAM.INFO.jobs$1"), lambda info: info["state"]["consumer_count"] == 3,
                     "the consumers of the mirror and the flow")
    for number in range(5):
        await add(nc, str(number))
        await complete(nc, await take(nc), "1")
    for name, count in (("copy", 5), ("log", 5), ("jobs", 0)):
        await eventually(lambda name=name: request(nc, f"STREAM.INFO.{name}$1"),
                         lambda info, count=count: info["state"]["messages"] == count, f"the messages of {name}")
    mirror = (await request(nc, "STREAM.INFO.copy$1"))["mirror"]
    assert mirror["lag"] == 0 and "missed" not in mirror
    assert not lines(queue.run("flow", "info", "logger", "--json"))[0].get("missed")
