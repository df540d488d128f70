# SPDX-License-Identifier: Apache-2.0
"""Bulk adds, names, replacing, progress, the hook for failures, and the helpers for tests."""
import time

import pytest

from libraries.installed import LANGUAGES, run
from libraries.test_queue_libraries import SMALL, USERS, Site, fields
from support.harness import until
from support.plain_client import Client
from support.replicas import Nodes
from support.retry_storm import QueueClient

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.xdist_group("libraries")]


@pytest.fixture(params=LANGUAGES)
def site(request, make_server, start):
    return Site(make_server(config=f"{SMALL}\n{USERS}", jetstream=True), start, request.param)


def test_a_bulk_add_keeps_the_order_and_has_an_outcome_for_each_job(site):
    site.add_queue()
    producer, jobs = site.client(), [{"data": {"name": f"é{number}"}, "id": number} for number in range(5000)]
    jobs[1500] |= {"id": 7}
    jobs[2500] |= {"data": "x" * 70_000}
    jobs[3500] |= {"priority": 1}
    assert producer.call("add_many", [*jobs, {"data": {}, "id": ""}])["error"] == "invalid" and not site.jobs()

    outcomes = producer.call("add_many", jobs)
    errors = {number: outcome["error"] for number, outcome in enumerate(outcomes) if "error" in outcome}
    assert errors == {1500: "taken", 2500: "refused", 3500: "refused"}
    stored = [str(number) for number in range(5000) if number not in errors]
    assert [(job["id"], job["ref"]) for job in outcomes if "ref" in job] == [
        (name, f"1:{sequence}") for sequence, name in enumerate(stored, 1)]
    assert "3 of 5000 jobs have an error" in producer.log.read_text()
    assert producer.call("get", outcomes[-1])["state"] == "waiting" and producer.call("add_many", []) == []

    for client, code in (site.client(queue="jobs2"), "not_found"), (site.client("worker"), "denied"):
        assert [outcome["error"] for outcome in client.call("add_many", jobs[:1200])] == [code] * 1200


@pytest.mark.costly
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_bulk_add_outlasts_the_loss_of_the_leader(make_server, start, language):
    nodes = Nodes(make_server, config=USERS).start()
    Site(nodes[0], start, language).add_queue()

    def info(node):
        return Client(node.port, {"user": "admin", "pass": "secret"}).request("$JS.API.STREAM.INFO.jobs$1")

    leader = nodes[info(nodes[0])["cluster"]["leader"]]
    follower = nodes.others(leader)[0]
    producer = Site(follower, start, language).client(timeout=100)
    producer.send("add_many", [{"data": number, "id": number} for number in range(20_000)])
    until(lambda: info(leader)["state"]["messages"], "the first jobs")
    leader.kill()

    assert len({outcome["ref"] for outcome in producer.results(120)[-1]}) == 20_000
    assert until(lambda: info(follower).get("state"), "a leader")["messages"] == 20_000


def test_a_name_selects_the_handler_and_an_unknown_name_is_retried(site):
    site.add_queue("--retry-delay", "1h")
    producer = site.client()
    site.worker(named=True)
    for name in "constructor", None:
        producer.call("add", {}, name=name)
    named = [producer.call("add", {"name": "a", "returns": 1}, name=name, id=name) for name in ("task", "grüße")]
    assert [producer.call("result", job) for job in named] == [1, "by name: grüße"]

    assert [(job["state"], job["last_error_line"].partition("no handler for ")[2]) for job in site.jobs()] == [
        ("retrying", "the name constructor"), ("retrying", "jobs without a name")]
    for name in "", "a\tb", " a", "é" * 65:
        assert producer.call("add", {}, name=name)["error"] == "invalid"


def test_a_job_runs_at_a_given_time(site):
    site.add_queue()
    producer, worker, began = site.client(), site.worker(), time.time()
    later = producer.call("add", {"name": "later"}, at=began + 3600)
    producer.call("add", {"name": "overdue"}, at=began - 3600)
    assert producer.call("add", {}, at=began, delay=1)["error"] == "invalid"

    [started] = worker.awaits("start")
    assert started["name"] == "overdue" and began - 0.01 <= started["added_at"] <= time.time()
    assert producer.call("get", later["id"])["state"] == "delayed"


def test_the_hook_gets_each_failure_and_cannot_harm_the_worker(site):
    site.add_queue("--max-deliveries", 2, "--retry-delay", "10ms")
    producer, worker = site.client(), site.worker(hook=True, timeout=1, concurrency=4)
    producer.call("add_many", [{"data": task} for task in (
        {"name": "broken", "failures": 9, "error": "busy"}, {"name": "invalid", "permanent": "no user"},
        {"name": "sleepy", "snooze": 0.01}, {"name": "slow", "seconds": 600})])

    slow = "the job ran for longer than 1s"
    assert fields(worker.awaits("failure", 5), "name", "is_last_attempt", "is_permanent", "error") == [
        ("broken", False, False, "busy"), ("broken", True, False, "busy"), ("invalid", True, True, "no user"),
        ("slow", False, False, slow), ("slow", True, False, slow)]
    assert all(job["is_last_attempt"] == (job["attempt"] == 2) for job in worker.events("start"))
    assert producer.call("result", producer.call("add", {"name": "next", "returns": 1}, id="next")) == 1
    assert "the hook is broken" in worker.log.read_text()


def test_a_job_is_kept_or_replaced_unless_it_has_started(site):
    site.add_queue()
    producer = site.client()
    first = producer.call("add", {"name": "first"}, id="r", delay=3600, if_exists="replace")
    assert producer.call("add", {"name": "ignored"}, id="r", if_exists="keep") == first | {"is_duplicate": True}
    second = producer.call("add", {"name": "second", "seconds": 600}, id="r", if_exists="replace")
    assert not second["is_duplicate"] and producer.call("result", first)["error"] == "replaced"

    assert fields(site.worker().awaits("start"), "name", "ref") == [("second", second["ref"])]
    assert producer.call("add", {}, id="r", if_exists="replace")["error"] == "taken"
    assert producer.call("add", {}, id="r", if_exists="keep")["is_duplicate"] and len(site.jobs()) == 1
    for options in {"if_exists": "keep"}, {"if_exists": "update", "id": "r"}:
        assert producer.call("add", {}, **options)["error"] == "invalid"


@pytest.mark.parametrize("processes", [False, True])
def test_progress_appears_before_the_next_heartbeat_is_due(site, processes):
    site.add_queue("--ack-wait", "1h", "--max-deliveries", 1)
    producer = site.client()
    site.worker(processes=processes, threads=True)
    too_long = producer.call("add", {"name": "a", "progress": ["x" * 511]}, id=1)
    assert producer.call("result", too_long)["error"] == "dead"

    job = producer.call("add", {"name": "b", "progress": [1, {"step": "é\n"}], "seconds": 600}, id=2, name="upload")
    status = until(lambda: (status := producer.call("get", job))["progress"] not in (None, 1) and status, "progress")
    assert (status["progress"], status["name"], status["state"]) == ({"step": "é\n"}, "upload", "running")


def test_python_tests_need_no_server(installed):
    run(installed, "python", "nats://127.0.0.1:1", """
        import asyncio
        from datetime import datetime
        from thebes_queue import FakeQueue, FakeSyncQueue, Job, QueueError

        def code_of(call):
            try:
                call()
            except QueueError as error:
                return error.code

        job = Job.fake({"to": "ada"}, name="mail", id=7, attempt=3, is_last_attempt=True)
        job.progress({"sent": 1})
        assert (job.json(), job.name, job.id, job.attempt, job.is_last_attempt) == ({"to": "ada"}, "mail", "7", 3, True)
        assert job.reported_progress == {"sent": 1} and job.added_at.tzinfo and not job.cancelled.is_set()

        with FakeSyncQueue() as queue:
            first = queue.add("a", id=1, delay=60)
            assert queue.add("b", id=1, if_exists="keep").ref == first.ref and queue.get(1).state == "delayed"
            second, taken = queue.add_many([{"data": "c", "id": 1, "if_exists": "replace"}, {"data": "d", "id": 1}])
            assert taken.code == "taken" and queue.cancel(first) == "unknown"
            assert queue.retry(queue.add("e", delay=60)) and not queue.retry(second)
            assert [job.text() for job in queue.jobs] == ["c", "e"] and queue.counts()["waiting"] == 2
            assert queue.cancel(second) == "cancelled" and queue.get(1).state == "cancelled"
            assert code_of(second.result) == "cancelled" and queue.cancel(second) == "unknown"
            assert queue.add("f", id=1) and queue.get(second) is None and code_of(second.result) == "replaced"
            assert {code_of(lambda: queue.add("g", id=id)) for id in ("@ada", "é" * 129, "a\\tb")} == {"refused"}

        queue = FakeQueue("mails")
        for options in {"at": datetime.now()}, {"countdown": 5}, {"name": ""}:
            try:
                asyncio.run(queue.add({}, **options))
            except (TypeError, ValueError):
                pass
        asyncio.run(queue.add({}, name="mail"))
        assert [job.name for job in queue.jobs] == ["mail"]
    """)


def test_javascript_tests_need_no_server(installed):
    run(installed, "javascript", "nats://127.0.0.1:1", """
        import assert from "node:assert/strict";
        import { FakeQueue, Job } from "thebes-queue";

        const job = Job.fake({ to: "ada" }, { name: "mail", id: 7, attempt: 3, isLastAttempt: true });
        job.progress({ sent: 1 });
        assert.deepEqual([job.json(), job.name, job.id, job.attempt], [{ to: "ada" }, "mail", "7", 3]);
        assert.deepEqual([job.reportedProgress, job.isLastAttempt, job.signal.aborted], [{ sent: 1 }, true, false]);
        assert(Job.fake(1, { signal: AbortSignal.abort() }).signal.aborted);

        for (const id of ["c0ffee00-7f3a-4c1e-9d55-0123456789ab", "order-7"]) { // data, although it is one word
            await new FakeQueue().add(id, { name: "ship" });
        }

        const queue = new FakeQueue();
        const first = await queue.add("a", { id: 1, delay: 60 });
        assert.equal((await queue.add("b", { id: 1, ifExists: "keep" })).ref, first.ref);
        assert.equal((await queue.get(1)).state, "delayed");
        const [second, taken] = await queue.addMany([{ data: "c", id: 1, ifExists: "replace" }, { data: "d", id: 1 }]);
        assert.deepEqual([taken.code, await queue.cancel(first)], ["taken", "unknown"]);
        assert((await queue.retry(await queue.add("e", { delay: 60 }))) && !(await queue.retry(second)));
        await assert.rejects(queue.add({}, { at: "tomorrow" }), TypeError);
        assert.deepEqual([queue.jobs.map((one) => one.text()), (await queue.counts()).waiting], [["c", "e"], 2]);
        assert.deepEqual([await queue.cancel(second), (await queue.get(1)).state], ["cancelled", "cancelled"]);
        await assert.rejects(second.result(), { code: "cancelled" });
        await queue.add({}, { id: 1 });
        assert.equal(await queue.get(second), undefined);
        await assert.rejects(second.result(), { code: "replaced" });
        for (const id of ["@ada", "é".repeat(129), "a\\tb"]) {
            await assert.rejects(queue.add({}, { id }), { code: "refused" });
        }
    """)


def test_the_status_has_the_stored_text_of_a_result(site):
    site.add_queue()
    producer, worker = site.client(), QueueClient(site.server.port, **{"user": "admin", "pass": "secret"})
    for text in '{"2":19.90,"1":[9007199254740993,"}"],"result":null}', "null", str(2**64):
        job = producer.call("add", {}, id="sum")
        header = f"NATS/1.0\r\nThebes-Result: {text}\r\n\r\n".encode()
        ack = worker.fetch("jobs", 1)[0], worker.reply, len(header), len(header) + 4, header
        worker.socket.sendall(b"HPUB %s %s %d %d\r\n%s+ACK\r\n" % ack)
        worker.next_message()
        assert producer.call("get", job)["result_text"] == text
