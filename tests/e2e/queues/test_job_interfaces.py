# SPDX-License-Identifier: Apache-2.0
"""The command, the REST API and the NATS API keep a worker's bytes, name delayed jobs, and report what a purge leaves."""
import json
import re

import pytest

from support.cli_run import good, lines
from support.job_queue import JobQueue
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

WORKERS = "stations/jobs/groups/workers"
VALUES = ["19.90", r'{"z":1.0, "2":[1E2,-0,9007199254740993],"z":"\u00e9\/","result":{"progress":"},"}}', '"19.90"']


@pytest.fixture
def node(make_server):
    return make_server(*WEB, jetstream=True, config="authorization { users: [{user: root, password: p}] }")


@pytest.fixture
def web(node):
    return Web(node, "root", "p")


def queue_at(node, *options):
    queue = JobQueue(node, "root", "p")
    good(queue.run("queue", "add", "jobs", *options))
    return queue


def take(web, **body):
    return web.post(f"{WORKERS}/consume", json={"wait": "30s", **body}).json["messages"]


def report(web, verb, job, member, text):
    body = f'{{"handles": ["{job["handle"]}"], "{member}": {text} }}'
    return web.post(f"{WORKERS}/{verb}", data=body.encode(), headers={"Content-Type": "application/json"})


async def test_results_and_progress_keep_their_bytes(node, web, connect):
    queue, nc = queue_at(node, "--partitions", 2), await connect(node, url=node.url("root", "p"))

    async def answers(state):
        request = json.dumps({"station": "jobs", "job_id": "sum"}).encode()
        return [(await nc.request("$JS.API.THEBES.STATION.JOB_GET", request, timeout=30)).data.decode(),
                web.post("stations/jobs/jobs/get", json={"job_id": "sum"}).body.decode(),
                web.get("stations/jobs/jobs", params={"state": state}).body.decode(),
                good(queue.run("job", "get", "jobs", "sum", "--json")),
                good(queue.run("job", "ls", "jobs", "--state", state, "--json"))]

    for text in VALUES:
        good(queue.run("job", "add", "jobs", "x", "--id", "sum"))
        [job] = take(web)
        for verb, member, state in ("progress", "progress", "running"), ("ack", "result", "completed"):
            assert report(web, verb, job, member, text).status == 200
            for answer in await answers(state):
                assert f'"{member}":{text}' in answer and json.loads(answer)
            shown = json.loads(text) if member == "progress" and text[0] == '"' else text
            assert f" {shown}\n" in good(queue.run("job", "get", "jobs", "sum"))


def test_rest_takes_any_json_as_a_result_and_refuses_other_text(node, web):
    queue = queue_at(node)
    cases = [(str(2**70), f'"result_text":"{2**70}"'), ('{\n  "a": 1.50\n}', '"result":{"a":1.50}'),
             (json.dumps("é" * 16_000), '"result_size":32002'), (json.dumps("x" * 300_000), '"result_dropped":true')]
    for text, expected in cases:
        good(queue.run("job", "add", "jobs", "x", "--id", "sum"))
        [job] = take(web)
        for invalid in "done", "[1}", "1 2", "", '"open':
            assert report(web, "ack", job, "result", invalid).status == 400
            assert report(web, "progress", job, "progress", invalid).status == 400
        assert report(web, "ack", job, "result", text).status == 200
        assert expected in good(queue.run("job", "get", "jobs", "sum", "--json"))


def test_a_delayed_job_gets_an_id_by_which_it_is_cancelled_when_due(node):
    queue = queue_at(node, "--partitions", 3)
    ids = [re.search(r", id (\S+)", good(queue.run("job", "add", "jobs", "x", "--delay", "1ms")))[1]]
    ids += [ack["job_id"] for ack in lines(queue.run("job", "add", "jobs", "x", "--delay", "1ms", "-n", 3, "--json"))]
    assert sorted(job["job_id"] for job in queue.reaches(*["waiting"] * 4)) == sorted(ids)
    for job_id in ids:
        good(queue.run("job", "cancel", "jobs", job_id))
    assert "job_id" not in lines(queue.run("job", "add", "jobs", "x", "--json"))[0]


def test_generated_ids_leave_deduplication_and_given_ids_alone(node):
    queue = queue_at(node, "--partitions", 8, "--dedup-content", "1h")
    later = "job", "add", "jobs", "--at", "2200-01-01 08:00"
    acks = lines(queue.run(*later, "same", "-n", 5, "--json"))
    assert ["job_id" in ack for ack in acks] == [True, False, False, False, False]
    good(queue.run(*later, "own", "--header", "Thebes-Job-Id:mine"))
    good(queue.run(*later, "keyed", "--key", "k"))
    ids = {job["payload"]: job["job_id"] for job in queue.list()}
    assert len(queue.list()) == len(set(ids.values())) == 3 and ids["own"] == "mine"


def test_rest_takes_one_job_of_a_queue_unless_it_asks_for_more(node, web):
    queue = queue_at(node)
    good(queue.run("job", "add", "jobs", "x", "-n", 20))
    assert (len(take(web)), len(take(web, limit=5)), len(take(web, ack=True))) == (1, 5, 10)
    good(queue.run("station", "add", "log"))
    good(queue.run("produce", "log", "x", "-n", 20))
    assert len(web.post("stations/log/groups/readers/consume", json={"wait": "30s"}).json["messages"]) == 10


@pytest.mark.parametrize(("noun", "thing", "keep"), [("station", "message", 0), ("queue", "job", 1)])
def test_a_purge_reports_the_delayed_messages_that_it_leaves(node, web, noun, thing, keep):
    queue = queue_at(node, "--partitions", 2, "--no-protect")
    purge, path, body = (noun, "purge", "jobs", "--keep", keep), f"{noun}s/jobs/purge", {"keep": keep} if keep else {}
    assert "delayed" not in queue.run(*purge, "-y")[2]

    good(queue.run("job", "add", "jobs", "x", "--delay", "1h", "-n", 3))
    assert f"leaves 3 delayed {thing}s" in good(queue.run(*purge, "--dry-run"))
    code, _, err = queue.run(*purge, "-y")
    assert code == 0 and f"still has 3 delayed {thing}s" in err
    assert web.post(path, params={"dry_run": "true"}, json=body).json["loss"]["kept_delayed"] == 3
    assert web.post(path, json=body).json["kept"]["delayed"] == 3
