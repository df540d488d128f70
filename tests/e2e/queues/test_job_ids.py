# SPDX-License-Identifier: Apache-2.0
"""A job is looked up, awaited, cancelled, retried and removed by its id."""
import asyncio
import json
import re
import shlex
from pathlib import Path

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.replicas import Nodes, lead_at, leader_of, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

ROOT = Path(__file__).parents[3]
WAIT_NS = 30 * 10**9
USERS = """authorization { users: [{user: root, password: p},
    {user: reader, password: p, permissions: {read_stations: jobs}},
    {user: writer, password: p, permissions: {write_stations: jobs}},
    {user: viewer, password: p, permissions: {view_stations: jobs, view_payloads: true}},
    {user: counter, password: p, permissions: {view_stations: jobs, view_payloads: false}},
    {user: stranger, password: p, permissions: {write_stations: other, read_stations: other}},
    {user: listed, password: p, permissions: {publish: [jobs, "$JS.API.STREAM.INFO.jobs",
        "$JS.API.THEBES.STATION.JOB_GET", "$JS.API.THEBES.JOB.STATUS.jobs"]}}] }"""


class Queue:
    """The queue `jobs`, as one user sees it."""

    def __init__(self, server, user="root"):
        self.server, self.user = server, user

    def run(self, *words, **how):
        return thebes(*words, "--server", self.server.url(self.user, "p"), "--timeout", "30s", **how)

    def job(self, verb, *words):
        return self.run("job", verb, "jobs", *words)

    def get(self, *words):
        """Returns the exit code, the outcome and the first job."""
        code, out, err = self.job("get", *words, "--json")
        assert out, err
        answer = json.loads(out)
        return code, answer["outcome"], next(iter(answer["jobs"]), None)

    def add(self, name, *options):
        good(self.job("add", f"text of {name}", "--id", name, *options))

    async def open(self, connect, *options):
        if options:
            good(self.run("queue", "add", "jobs", *options))
        self.nc = await connect(self.server, url=self.server.url(self.user, "p"))
        return self

    async def take(self, answer=None, result=None):
        message = await self.nc.request("$JS.API.CONSUMER.MSG.NEXT.jobs.workers", b"1", timeout=30, old_style=True)
        if answer:
            await self.nc.request(message.reply, answer, timeout=30, headers=result and {"Thebes-Result": result})
        return message

    async def ask(self, **body):
        return await request(self.nc, "THEBES.STATION.JOB_GET", {"station": "jobs", **body}, timeout=60)


@pytest.fixture
def node(make_server):
    return make_server(*WEB, jetstream=True, config=USERS)


async def one_in_each_state(queue):
    answers = {"completed": b"+ACK", "dead": b"+TERM no disk", "retrying": b"-NAK 1h", "running": None}
    for name, answer in answers.items():
        queue.add(name)
        await queue.take(answer, '{"sum":3}')
    queue.add("waiting")
    queue.add("delayed", "--delay", "3d")
    queue.add("cancelled", "--delay", "3d")
    good(queue.job("cancel", "cancelled"))
    return [*answers, "waiting", "delayed", "cancelled"]


def test_the_example_of_the_manual_cancels_a_reminder(node):
    commands = re.search(r"```sh\n(.*?)```", (ROOT / "docs/use/job-ids.md").read_text(), re.S)[1].splitlines()
    said = [good(Queue(node).run(*shlex.split(line, comments=True)[1:])) for line in commands]
    assert re.search(r"state +delayed, due .*payload +remind 7", said[2], re.S) and "cancelled, at " in said[4]


async def test_a_job_is_found_and_listed_with_its_id_in_every_state(node, connect):
    queue = await Queue(node).open(connect, "--partitions", 3)
    for state in await one_in_each_state(queue):
        code, outcome, job = queue.get(state)
        [row] = lines(queue.job("ls", "--state", state, "--json"))
        payload = None if state in ("completed", "cancelled") else f"text of {state}"
        assert (code, outcome) == (0, "found") and queue.get("@" + job["ref"])[2] == job
        for seen in (job, row):
            assert [*map(seen.get, ("state", "job_id", "payload", "ref"))] == [state, state, payload, job["ref"]]

    assert queue.get("completed")[2]["result"] == {"sum": 3} and queue.get("dead")[2]["last_error"] == "no disk"
    codes = {"completed": 0, "dead": 4, "cancelled": 4, "waiting": 5, "x": 1}
    assert {name: queue.get(name, "--wait", "1ms")[0] for name in codes} == codes
    assert len(lines(queue.job("ls", "--json"))) == 5 and "payload: text of delayed" in good(queue.job("ls"))
    assert re.search(r"finished jobs +1 completed, 1 cancelled", good(queue.run("queue", "info", "jobs")))
    assert "of queue jobs" in good(queue.run("dlq", "show", "jobs", "{partition}:1".format(**queue.get("dead")[2])))
    bad(queue.job("add", "again", "--id", "running"), 1, "taken")

    outcomes = [queue.job("rm", name)[1].split(":")[0] for name in ("completed", "completed", "dead")]
    assert outcomes == ["removed", "unknown", "unfinished"]
    assert queue.get("completed")[:2] == (1, "unknown")
    assert good(queue.job("retry", "delayed", "dead", "retrying")).count("retried: ") == 3
    until(lambda: queue.get("delayed")[2]["state"] == "waiting", "the retried job")
    assert queue.get("dead")[2]["state"] == "waiting"


async def test_an_id_is_never_taken_for_the_sequence_of_another_job(node, connect):
    queue = await Queue(node).open(connect, "--keep-finished", "0s")
    named = lines(queue.job("add", "named", "--id", "a", "--json"))[0]["seq"]
    plain = lines(queue.job("add", "plain", "--json"))[0]["seq"]
    for word in named, plain, f"1:{plain}":
        for verb in "get", "retry", "rm", "cancel":
            code, out, _ = queue.job(verb, word)
            assert code == 1 and out.startswith("unknown"), (verb, word)
    assert [line.split()[0] for line in good(queue.job("ls")).splitlines()[1:]] == ["a", f"@{plain}"]
    good(queue.job("cancel", f"@{plain}"))
    good(queue.job("cancel", f"@{named}"))
    assert "no waiting jobs" in good(queue.job("ls", "--state", "waiting"))


async def test_pages_of_finished_jobs_come_newest_first_whatever_their_results(node, connect):
    queue = await Queue(node).open(connect, "--partitions", 1)
    results = ["null", str(2**64), "[" * 125 + "]" * 125, json.dumps("x" * 2000), "no JSON"]
    for number, result in enumerate(results):
        queue.add(f"n{number}")
        await queue.take(b"+ACK", result)
    web, rows, cursor = Web(node, "root", "p"), [], {}
    while cursor is not None:
        page = web.get("stations/jobs/jobs", params={"state": "completed", "limit": 2, **cursor}).json
        rows, cursor = rows + page["jobs"], page["next"] and {"cursor": page["next"]}
    assert [row["job_id"] for row in rows] == ["n4", "n3", "n2", "n1", "n0"] and page["total"] == 5
    assert rows[0]["result_dropped"] and "result" not in rows[1] and queue.get("n3")[2]["result"] == "x" * 2000
    assert rows[3]["result_text"] == str(2**64) and rows[4]["result"] is None


async def test_waiters_get_the_end_of_their_own_job_and_do_not_block_other_requests(node, connect):
    queue = await Queue(node).open(connect, "--partitions", 2)
    queue.add("a", "--delay", "1h")
    first = queue.get("a")[2]["ref"]
    waiters = [asyncio.create_task(queue.ask(job_id="a", seq=first, wait=WAIT_NS)) for _ in range(300)]
    assert "error" not in await request(queue.nc, "THEBES.STATION.QUEUE_LIST", {"partial": True})
    await request(queue.nc, "THEBES.STATION.JOB_RETRY", {"station": "jobs", "job_id": "a"})
    await queue.take(b"+ACK", "7")
    assert {answer["jobs"][0]["result"] for answer in await asyncio.gather(*waiters)} == {7}

    queue.add("a")
    assert (await queue.ask(job_id="a", seq=first, wait=WAIT_NS))["outcome"] == "replaced"
    waiter = asyncio.create_task(queue.ask(job_id="a", wait=WAIT_NS))
    await queue.take(b"+TERM")
    [dead] = (await waiter)["jobs"]
    queue.add("a", "--delay", "1h")
    assert dead["state"] == "dead" and "another unfinished job has its id" in queue.job("retry", "@" + dead["ref"])[1]

    queue.add("late", "--delay", "1h", "--key", "k")
    late, writer = queue.get("late")[2], await Queue(node, "writer").open(connect)
    body = {"seq": late["seq"], "wait": WAIT_NS}
    waiter = asyncio.create_task(request(writer.nc, f"THEBES.JOB.STATUS.{late['stream']}", body, timeout=60))
    await asyncio.sleep(0)
    await writer.ask(job_id="late")  # follows the request that waits
    good(queue.job("retry", "late"))
    await queue.take(b"+ACK", '"secret"')
    job = (await waiter)["job"]
    assert (job["state"], job["first_seq"]) == ("completed", late["seq"]) and not {"job_id", "result"} & set(job)

    producer = asyncio.create_task(asyncio.to_thread(Queue(node, "writer").job, "add", "sum", "--wait", "1m"))
    await queue.take(b"+ACK", '"done"')
    assert re.search(r'result +"done"', good(await producer))
    bad(queue.run("job", "add", "jobs", "--wait", "1m", input="a\nb\n"), 2, "one job")


async def test_rest_adds_completes_gets_and_removes_a_job(node, connect):
    await Queue(node).open(connect, "--partitions", 2)
    web = Web(node, "root", "p")
    def post(path, **body):
        return web.post(f"stations/jobs/{path}", json=body)
    for name, result in (("a/é", {"lines": "1\n2"}), ("large", "x" * 300_000)):
        added = [web.post("stations/jobs/messages", params={"job_id": name}, data=b"x").status for _ in range(2)]
        [message] = post("groups/workers/consume", wait="30s").json["messages"]
        assert added == [200, 409]
        assert post("groups/workers/ack", handles=[message["handle"]], result=result).status == 200
    assert post("jobs/get", job_id="a/é", wait="30s").json["jobs"][0]["result"] == {"lines": "1\n2"}
    assert post("jobs/get", job_id="large").json["jobs"][0]["result_dropped"]
    assert post("jobs/cancel", job_id="large").json["outcome"] == "already_delivered"
    assert [post("jobs/remove", job_id="large").json["outcome"] for _ in range(2)] == ["removed", "unknown"]
    wrong = ({}, {"job": "3:1"}, {"job": "1:1", "job_id": "a"}, {"job_id": "a", "wait": "31s"})
    assert [post("jobs/get", **body).status for body in wrong] == [400] * 4
    assert web.post("stations/none/jobs/get", json={"job_id": "a"}).status == 404


async def test_each_user_sees_only_what_its_permissions_allow(node, connect):
    root = await Queue(node).open(connect, "--partitions", 2)
    await one_in_each_state(root)
    for user in ("reader", "viewer"):
        queue = Queue(node, user)
        assert queue.get("dead") == root.get("dead") and queue.get("completed") == root.get("completed")
        assert Web(node, user, "p").post("stations/jobs/jobs/get", json={"job_id": "dead"}).json["outcome"] == "found"
    for user in ("writer", "listed"):
        queue = Queue(node, user)
        assert queue.get("completed")[2]["result"] == {"sum": 3} and queue.get("x")[1] == "unknown"
        for state in ("dead", "running", "completed"):
            assert not {"payload", "last_error", "member"} & set(queue.get(state)[2])
            by_sequence = queue.get("@" + root.get(state)[2]["ref"])[2]
            assert by_sequence["state"] == state and not {"job_id", "result", "payload"} & set(by_sequence)
    assert not {"job_id", "payload"} & set(lines(Queue(node, "writer").job("ls", "--state", "delayed", "--json"))[0])

    for user in ("counter", "stranger"):
        bad(Queue(node, user).job("get", "completed"), 3)
    for user in ("reader", "viewer", "listed"):
        for verb, name in (("rm", "completed"), ("cancel", "waiting"), ("retry", "dead"))[:2 if user == "reader" else 3]:
            bad(Queue(node, user).job(verb, name), 1)
    bad(Queue(node, "writer").job("rm", "completed"), 1, "manage station jobs")
    for verb, name in (("cancel", "waiting"), ("retry", "dead")):
        good(Queue(node, "writer").job(verb, name))


async def test_a_wait_outlasts_its_leader_and_an_outage_is_never_unknown(make_server, connect):
    three = Nodes(make_server, config=USERS).start()
    queue = await Queue(three[0]).open(connect, "--partitions", 2)
    queue.add("a")
    stream = queue.get("a")[2]["stream"]
    await lead_at(queue.nc, "n1", stream)
    waiter = asyncio.create_task(asyncio.to_thread(Queue(three[0], "writer").get, "a", "--wait", "2m"))
    message = await queue.take()
    await lead_at(queue.nc, "n2", stream)
    await queue.nc.request(message.reply, b"+ACK", timeout=30, headers={"Thebes-Result": "[1]"})
    code, _, job = await waiter
    assert (code, job["result"]) == (0, [1]) and queue.get("x")[1] == "unknown"

    await lead_at(queue.nc, "n0", stream)
    assert await leader_of(queue.nc, stream) == "n0"
    three[1].kill()
    three[2].kill()
    answers = await asyncio.gather(*(queue.ask(job_id=name, timeout=10**9) for name in "ax"))
    assert [(answer["outcome"], answer["jobs"]) for answer in answers] == [("unavailable", [])] * 2


def test_a_lookup_that_fails_does_not_exit_like_unknown(node):
    bad(Queue(node).job("get", "a"), 1, "no queue")
    bad(Queue(node, "nobody").job("get", "a"), 3)
    node.kill()
    bad(Queue(node).job("get", "a"), 3)


async def test_a_result_from_before_a_growth_is_not_taken_for_that_of_a_later_job(make_server, connect):
    three = Nodes(make_server, config=USERS).start()
    queue = await Queue(three[0]).open(connect, "--replicas", 1)
    for name in "abcdef":
        queue.add(name)
        await queue.take(b"+ACK", '"old"')
    good(queue.run("queue", "add", "jobs", "--partitions", 3))
    for name in "abcdef":
        queue.add(name)
    jobs = {name: queue.get(name, "--wait", "1ms")[2] for name in "abcdef"}
    assert {job["state"] for job in jobs.values()} == {"waiting"}

    leaders = {name: await leader_of(queue.nc, job["stream"]) for name, job in jobs.items()}
    first = await leader_of(queue.nc, "jobs$1")
    name = next(name for name in leaders if leaders[name] != first)
    queue = await Queue(three[int(first[1:])]).open(connect)
    three[int(leaders[name][1:])].kill()
    answer = await queue.ask(job_id=name, timeout=10**9)
    assert (answer["outcome"], answer["jobs"]) == ("unavailable", [])


async def test_answers_tell_that_another_group_has_yet_to_finish_the_job(node, connect):
    queue = await Queue(node).open(connect, "--partitions", 1)
    good(queue.run("group", "add", "jobs", "audit"))
    queue.add("a")
    await queue.take(b"+ACK")
    assert queue.get("a")[2]["state"] == "completed"
    bad(queue.job("add", "again", "--id", "a"), 1, "is waiting in another group")
    good(queue.job("rm", "a"))
    assert re.search(r"state +waiting.*group +audit", good(queue.job("get", "a")), re.S)
