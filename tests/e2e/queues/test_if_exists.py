# SPDX-License-Identifier: Apache-2.0
"""A new job keeps or replaces the unfinished job that has its id."""
import asyncio
import json
from typing import Any

import pytest

from support.cli_run import bad, good, lines
from support.harness import eventually
from support.web_client import WEB, Web
from test_job_ids import Queue

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

CONFIG = """accounts {
    A { jetstream: enabled, exports: [{service: jobs}], users: [{user: root, password: p},
        {user: writer, password: p, permissions: {write_stations: jobs}},
        {user: publisher, password: p, permissions: {publish: jobs}},
        {user: denied, password: p, permissions: {publish: {deny: "$JS.API.STREAM.MSG.DELETE.>"}}}] }
    B { imports: [{service: {account: A, subject: jobs}}], users: [{user: importer, password: p}] } }"""
TAKEN, INVALID, DENIED = 15650, 15651, 15601


@pytest.fixture
def node(make_server: Any) -> Any:
    return make_server(*WEB, jetstream=True, config=CONFIG)


async def add(queue: Queue, job_id: str, text: str, if_exists: str, **more: str) -> Any:
    """Returns the PubAck. `more` are headers, with _ for -."""
    headers = {"Thebes-Job-Id": job_id, "thebes-if-exists": if_exists} | {k.replace("_", "-"): v for k, v in more.items()}
    return json.loads((await queue.nc.request("jobs", text.encode(), timeout=30, headers=headers)).data)


def payloads(queue: Queue) -> list[str]:
    return sorted(job["payload"] for job in lines(queue.job("ls", "--json")))


async def test_only_a_job_that_was_never_delivered_is_replaced(node: Any, connect: Any) -> None:
    queue = await Queue(node).open(connect, "--priorities", "--dedup-content", "1h")
    first = await add(queue, "a", "one", "replace", Thebes_Delay="1h")
    waiter = asyncio.create_task(queue.ask(job_id="a", seq=f"1:{first['seq']}", wait=30 * 10**9))
    kept = await add(queue, "a", "two", "keep")
    assert first["outcome"] == "added"
    assert [kept[key] for key in ("outcome", "state", "seq", "duplicate")] == ["kept", "delayed", first["seq"], True]

    last = first
    for text, more in (("one", {"Thebes_Delay": "2h"}), ("two", {"Thebes_Priority": "1"}), ("one", {})):
        previous, last = last, await add(queue, "a", text, "replace", **more)
        assert (last["outcome"], last["replaced_seq"], payloads(queue)) == ("replaced", previous["seq"], [text])
    assert (await waiter)["outcome"] == "replaced"

    delivery = await queue.take()
    for state, answer in (("running", b"-NAK 1h"), ("retrying", b"+ACK")):
        error = (await add(queue, "a", "three", "replace"))["error"]
        assert error["err_code"] == TAKEN and f"is {state} and cannot be replaced" in error["description"]
        assert (await add(queue, "a", "three", "keep"))["state"] == state and payloads(queue) == ["one"]
        await queue.nc.request(delivery.reply, answer, timeout=30)
    assert (await add(queue, "a", "three", "replace"))["outcome"] == "added"
    assert (await add(queue, "b", "four", "overwrite"))["error"]["err_code"] == INVALID
    assert lines(queue.job("ls", "--state", "cancelled", "--json")) == []


async def test_a_burst_of_replacements_leaves_the_last_job_also_after_a_crash(node: Any, connect: Any) -> None:
    queue = await Queue(node).open(connect, "--partitions", 2)
    delays = [{"Thebes_Delay": "1h"}, {}, {}]
    acks = await asyncio.gather(*(add(queue, "ab"[n % 2], str(n), "replace", **delays[n % 3]) for n in range(600)))
    assert [ack["outcome"] for ack in acks] == ["added"] * 2 + ["replaced"] * 598
    assert [ack["replaced_seq"] for ack in acks[2:]] == [ack["seq"] for ack in acks[:-2]]

    node.kill()
    node.again()
    await eventually(lambda: asyncio.to_thread(queue.get, "a"), lambda found: found[0] == 0, "the queue")
    assert payloads(queue) == ["598", "599"]
    assert "1 replaced" in good(queue.job("add", "read from the disk", "--id", "a", "--if-exists", "replace"))
    assert "0 stored, 1 kept" in good(queue.job("add", "never", "--id", "a", "--if-exists", "keep"))
    assert sorted(good(queue.run("consume", "jobs", "--group", "workers")).splitlines()) == ["599", "read from the disk"]


async def test_a_late_retry_neither_undoes_a_replacement_nor_a_cancellation(node: Any, connect: Any) -> None:
    queue = await Queue(node).open(connect, "--partitions", 1)
    acks = [await add(queue, "a", text, "replace", Nats_Msg_Id=text) for text in ("old", "new", "old", "new")]
    assert [(ack["seq"], ack["duplicate"], "outcome" in ack) for ack in acks[2:]] == [(ack["seq"], True, False) for ack in acks[:2]]
    assert payloads(queue) == ["new"]

    await add(queue, "b", "plain", "fail", Nats_Msg_Id="plain")
    for job_id, text, if_exists in (("a", "new", "replace"), ("b", "plain", "fail")):
        good(queue.job("cancel", job_id))
        assert (await add(queue, job_id, text, if_exists, Nats_Msg_Id=text))["duplicate"]
    assert payloads(queue) == []


def test_a_retried_add_leaves_a_cancelled_job_cancelled_without_the_header(make_server: Any) -> None:
    queue = Queue(make_server(*WEB, jetstream=True))
    good(queue.run("queue", "add", "jobs"))

    def add_all(request: str) -> None:
        for job_id, options in ("waiting", ()), ("delayed", ("--delay", "1h")):
            good(queue.run("produce", "jobs", request, "--id", f"{request}-{job_id}", "-H", f"Thebes-Job-Id:{job_id}", *options))
        assert Web(queue.server).post("stations/jobs/messages", params={"id": f"{request}-rest", "job_id": "rest"}, json={}).status == 200

    def states() -> list[str]:
        return [json.loads(good(queue.job("get", job_id, "--json")))["jobs"][0]["state"] for job_id in ("waiting", "delayed", "rest")]

    add_all("first")
    for job_id in "waiting", "delayed", "rest":
        good(queue.job("cancel", job_id))
    add_all("first")
    queue.server.end()
    queue.server.start()
    add_all("first")
    assert states() == ["cancelled"] * 3

    add_all("second")
    assert states() == ["waiting", "delayed", "waiting"]


async def test_replacing_needs_the_permission_to_cancel(node: Any, connect: Any) -> None:
    root = await Queue(node).open(connect, "--partitions", 2)
    await add(root, "a", "root", "keep")
    for user in ("writer", "publisher", "denied", "importer"):
        queue = await Queue(node, user).open(connect)
        assert (await add(queue, "a", user, "keep"))["outcome"] == "kept"
        ack = await add(queue, "a", user, "replace")
        assert ack["outcome"] == "replaced" if user == "writer" else ack["error"]["err_code"] == DENIED, user
    assert payloads(root) == ["writer"]


def test_commands_and_rest_report_each_outcome(make_server: Any) -> None:
    queue = Queue(make_server(*WEB, jetstream=True))
    web = Web(queue.server)
    good(queue.run("queue", "add", "jobs"))
    for summary in ("2 stored, last", "2 stored, 2 replaced"):
        assert summary in good(queue.job("add", "cli", "--count", 2, "--id-prefix", "p", "--if-exists", "replace"))
    bad(queue.job("add", "cli", "--if-exists", "keep"), 2, "needs --id")

    messages = [{"payload": "rest", "job_id": f"p-{n}"} for n in (1, 2, 3)]
    messages[1]["if_exists"] = "keep"
    results = web.post("stations/jobs/messages/batch?if_exists=replace", json={"messages": messages}).json["results"]
    assert [result["outcome"] for result in results] == ["replaced", "kept", "added"]
    kept = web.post("stations/jobs/messages?job_id=p-1&if_exists=keep", json=1).json
    assert (kept["seq"], kept["state"]) == (results[0]["seq"], "waiting") and payloads(queue) == ["cli", "rest", "rest"]
