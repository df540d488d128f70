# SPDX-License-Identifier: Apache-2.0
"""`thebes job retry` runs retrying, delayed and dead jobs now, and their errors keep the line that matters."""
import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.cli_run import bad, good, lines
from support.harness import nth_seq, until
from support.job_queue import JobQueue
from support.replicas import Nodes, all_current, lead_at, request
from support.retry_storm import QueueClient
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

PYTHON = "Traceback (most recent call last):\n" + '  File "é.py", line 1\n    f()\n' * 99 + "\nsmtplib.Gone: try later"
JAVASCRIPT = "TypeError: x is null\n" + "    at f (é.js:1:2)\n" * 99 + "    at main (é.js:9:9)"


@pytest.fixture
def node(make_server):
    return make_server(*WEB, jetstream=True)


async def answer(nc, verb, group="workers", **how):
    """Takes the next job, and returns its payload."""
    job = await nc.request(f"$JS.API.CONSUMER.MSG.NEXT.jobs.{group}", b"1", timeout=30, old_style=True)
    await nc.request(job.reply, verb.encode(), timeout=30, **how)
    return job.data.decode()


async def one_in_each_state(queue, nc):
    for name, verb in (("retrying", "-NAK"), ("dead", "+TERM")):
        queue.add(name)
        await answer(nc, verb)
    queue.add("delayed", "--delay", "720h", "--id", "reminder")
    return {job["state"]: f"@{job['ref']}" for job in queue.reaches("retrying", "dead", "delayed")}


def retry(queue, *words):
    (result,) = lines(queue.run("job", "retry", "jobs", *words, "--json"))
    return [result[name] for name in ("retrying", "dead", "delayed", "skipped")]


async def test_named_jobs_run_now_and_others_are_explained(node, connect):
    queue, nc = JobQueue(node).create("--partitions", 2), await connect(node)
    refs = await one_in_each_state(queue, nc)
    bad(queue.run("job", "retry", "jobs", "@9:1", refs["dead"]), 1, "9:1")
    assert retry(queue, *refs.values(), refs["retrying"]) == [1, 1, 1, 0]
    code, out, _ = queue.run("job", "retry", "jobs", refs["dead"], refs["delayed"])
    assert code == 1 and [line.split(":")[0] for line in out.splitlines()[:2]] == ["waiting", "unchanged"]
    assert sorted(queue.take()) == ["dead", "delayed", "retrying"] and queue.states() == []
    for words in ([], ["1:1", "--all"], ["1:1", "--state", "dead"], ["--all", "--state", "running"]):
        bad(queue.run("job", "retry", "jobs", *words), 2)


async def test_all_leaves_delayed_jobs_unless_they_are_named_and_never_fires_recurring_ones(node, connect):
    queue, nc, web = JobQueue(node).create(), await connect(node), Web(node)
    await one_in_each_state(queue, nc)
    good(queue.run("schedule", "add", "jobs", "report", "--cron", "@yearly"))
    good(queue.run("group", "pause", "jobs", "workers"))
    assert retry(queue, "--all") == [1, 1, 0, 0] and queue.states() == ["delayed", "retrying", "waiting"]
    good(queue.run("group", "resume", "jobs", "workers"))
    assert sorted(queue.take()) == ["dead", "retrying"]

    assert queue.run("job", "retry", "jobs", f"@{nth_seq(4)}")[0] == 1
    queue.add("second", "--delay", "1h", "--id", "second")
    assert retry(queue, "--id", "second") == [0, 0, 1, 0]
    assert web.post("stations/jobs/jobs/retry", json={"all": True, "state": "delayed"}).json["retried"] == 1
    assert queue.take() == ["second", "delayed"] and "report" in good(queue.run("schedule", "ls", "jobs"))
    for body in ({}, {"jobs": ["x"]}, {"state": "dead"}, {"all": True, "id": "a"}):
        assert web.post("stations/jobs/jobs/retry", json=body).status == 400


async def test_a_group_is_selected_and_a_job_without_a_dead_letter_is_skipped(node, connect):
    queue, nc = JobQueue(node).create("--dead-letters", "off", group=("--max-deliveries", 2)), await connect(node)
    good(queue.run("group", "add", "jobs", "audit", "--retry-delay", "1h"))
    queue.add("x")
    for group in ("workers", "audit"):
        await answer(nc, "-NAK", group)
    assert retry(queue, "--all", "--group", "workers") == [1, 0, 0, 0] and queue.take("audit") == []
    await answer(nc, "-NAK")
    queue.reaches("dead", "retrying")
    assert retry(queue, "--all") == [1, 0, 0, 1]
    bad(queue.run("job", "retry", "jobs", "--all", "--group", "nobody"), 1, "nobody")


async def test_lowering_the_attempts_ends_the_delay_of_a_job_that_has_none_left(node, connect):
    queue, nc, web = JobQueue(node).create(), await connect(node), Web(node)
    for name in ("twice", "once"):
        good(queue.run("job", "add", "jobs", name, "--id", name))
    await answer(nc, "-NAK")
    await answer(nc, "-NAK")
    good(queue.run("job", "retry", "jobs", "twice"))
    await answer(nc, "-NAK")

    good(queue.run("queue", "set", "jobs", "--max-deliveries", 2))
    jobs = {job["job_id"]: job for job in queue.reaches("dead", "retrying")}
    assert jobs["twice"]["state"] == "dead" and "due" in jobs["once"]
    assert [letter["job_id"] for letter in web.get("stations/jobs/dead-letters").json["dead_letters"]] == ["twice"]
    assert retry(queue, "twice") == [0, 1, 0, 0]


async def test_a_full_station_keeps_a_delayed_job_delayed(node, connect):
    queue, nc = JobQueue(node).create(), await connect(node)
    queue.add("a", "--delay", "1h")
    queue.add("b")
    config = (await request(nc, "STREAM.INFO.jobs$1"))["config"]
    assert "error" not in await request(nc, "STREAM.UPDATE.jobs$1", {**config, "max_msgs": 1, "discard": "new", "thebes_accept_loss": True})
    bad(queue.run("job", "retry", "jobs", "--all", "--state", "delayed"), 1, "cannot be stored")
    assert queue.states() == ["delayed", "waiting"]


def test_many_jobs_are_counted_exactly(node):
    queue = JobQueue(node).create("--partitions", 2)
    queue.add("x", "--delay", "1h", "--count", 3000)
    assert retry(queue, "--all", "--state", "delayed") == [0, 0, 3000, 0] and len(queue.take()) == 3000
    client = QueueClient(node.port)
    client.run("jobs", 5000, b"-NAK")
    client.run("jobs", 3000, b"+TERM")
    assert retry(queue, "--all") == [5000, 3000, 0, 0] and len(queue.take()) == 8000


def test_all_retries_each_job_once_although_it_fails_again_at_once(node):
    queue = JobQueue(node).create("--partitions", 2, group=("--max-deliveries", 2))
    client = QueueClient(node.port)
    client.run("jobs", 3000, b"+TERM")
    client.run("jobs", 3000, b"-NAK")

    def fail_each_once():
        for _ in range(60):
            client.answer(client.fetch("jobs", 100), b"-NAK")

    with ThreadPoolExecutor() as pool:
        failing = pool.submit(fail_each_once)
        assert retry(queue, "--all") == [3000, 3000, 0, 0]
        failing.result()


async def test_a_retried_job_still_precedes_the_later_jobs_of_its_key(node, connect):
    queue, nc = JobQueue(node).create(group=("--ordered-by", "key")), await connect(node)
    for name in "abc":
        queue.add(name, "--key", "k")
    await answer(nc, "-NAK")
    assert queue.take() == [] and retry(queue, "--all") == [1, 0, 0, 0] and queue.take() == ["a", "b", "c"]


async def test_retried_jobs_and_their_errors_survive_a_change_of_leader(make_server, connect):
    nodes = Nodes(make_server).start()
    queue, nc = JobQueue(nodes[0]).create("--replicas", 3), await connect(nodes[0])
    await all_current(nc, "jobs$1")
    await lead_at(nc, "n1", "jobs$1")
    queue.add("python")
    client = QueueClient(nodes[0].port)  # writes line feeds into the header, as some clients do
    client.answer(client.fetch("jobs", 1), b"-NAK", PYTHON.encode() + b" #")
    for name, verb in (("javascript", "-NAK " + json.dumps({"reason": JAVASCRIPT})), ("dead", "+TERM " + PYTHON)):
        queue.add(name)
        await answer(nc, verb)
    queue.add("delayed", "--delay", "1h")
    assert retry(queue, "--all") == [2, 1, 0, 0] and retry(queue, "--all", "--state", "delayed") == [0, 0, 1, 0]

    await lead_at(nc, "n2", "jobs$1")
    failed = [job for job in queue.list() if "last_error" in job]
    for job, whole, line in zip(failed, (f"{PYTHON} #{nth_seq(1)}", JAVASCRIPT, PYTHON), (-1, 0, -1), strict=True):
        error = job["last_error"]
        assert error[:99] == whole[:99] and error[-99:] == whole[-99:] and "…" in error and len(error.encode()) <= 512
        assert job["last_error_line"] == whole.splitlines()[line]
    assert sorted(queue.take()) == ["dead", "delayed", "javascript", "python"]


def test_rest_keeps_both_ends_of_an_error(node):
    queue, web = JobQueue(node).create(), Web(node)
    for route, reason in (("nak", JAVASCRIPT), ("refuse", PYTHON)):
        queue.add("x")
        (job,) = web.post("stations/jobs/groups/workers/consume", json={}).json["messages"]
        body = {"handles": [job["handle"]], "reason": reason}
        assert web.post(f"stations/jobs/groups/workers/{route}", json=body).status == 200
    failed, dead = queue.reaches("retrying", "dead")
    assert failed["last_error"].endswith("\n    at main (é.js:9:9)")
    assert failed["last_error_line"] == "TypeError: x is null"
    assert dead["last_error_line"] == "smtplib.Gone: try later"
    assert good(queue.run("dls", "ls", "jobs")).endswith(" smtplib.Gone: try later\n")


def test_retrying_needs_a_permission_and_is_audited(make_server):
    server = make_server(jetstream=True, config="""authorization { users: [{user: root, password: p},
        {user: reader, password: p, permissions: {read_stations: "jobs/workers"}},
        {user: writer, password: p, permissions: {write_stations: jobs}},
        {user: app, password: p, permissions: {publish: {deny: "$JS.API.DLS.RESEND.>"}}}] }""")
    root, reader, writer, app = [JobQueue(server, user, "p") for user in ("root", "reader", "writer", "app")]
    root.create().add("x", "--delay", "1h")
    bad(reader.run("job", "retry", "jobs", f"@{nth_seq(1)}"), 1, "read all groups of station jobs")
    bad(app.run("job", "retry", "jobs", "--all"), 1, "not allowed")
    assert retry(writer, f"@{nth_seq(1)}") == [0, 0, 1, 0]

    def retriers():
        return [entry["user"] for entry in lines(root.run("audit", "--json")) if entry["action"] == "retry"]

    until(lambda: retriers() == ["writer"], "the entry of the audit log")
