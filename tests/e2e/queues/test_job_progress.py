# SPDX-License-Identifier: Apache-2.0
"""A worker reports the progress of its job with a heartbeat."""
from typing import Any

import pytest

from support.cli_run import good, lines, spawn
from support.harness import until
from support.replicas import Nodes, lead_at
from support.web_client import WEB, Web
from test_job_ids import USERS, Queue

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


async def report(queue: Queue, delivery: Any, value: str | None) -> Any:
    """Returns the progress that the job `a` has afterwards."""
    await queue.nc.request(delivery.reply, b"+WPI", timeout=30, headers=value and {"thebes-progress": value})
    return (await queue.ask(job_id="a"))["jobs"][0].get("progress")


async def test_progress_is_shown_for_the_current_attempt(make_server: Any, connect: Any) -> None:
    node = make_server(*WEB, jetstream=True, config=USERS)
    queue, writer = await Queue(node).open(connect, "--partitions", 1), Queue(node, "writer")
    queue.add("a")
    first = await queue.take()
    shown = {"0": 0, '{"done":[1,2]}': {"done": [1, 2]}, "step 2": "step 2", "1,2": "1,2", "[" * 256 + "]" * 256: None,
             "x" * 512: None, "0.1": 0.1, "y" * 513: 0.1, None: 0.1}
    for sent, expected in shown.items():
        assert await report(queue, first, sent) == (sent if expected is None else expected)
    assert "progress: 0.1;" in good(queue.job("ls")) and " 0.1\n" in good(writer.job("get", "a"))
    assert "progress" not in writer.get("@" + queue.get("a")[2]["ref"])[2]

    await queue.nc.request(first.reply, b"-NAK thebes_return", timeout=30)
    second = await queue.take()
    assert [await report(queue, delivery, value) for delivery, value in ((second, None), (first, "8"), (second, "9"))] == [None, None, 9]
    await queue.nc.request(second.reply, b"-NAK 1h", timeout=30)
    assert await report(queue, second, "10") is None


async def test_progress_reaches_the_leader_from_another_node(make_server: Any, connect: Any) -> None:
    nodes = Nodes(make_server, config=USERS).start()
    queue = await Queue(nodes[0]).open(connect, "--partitions", 1)
    await lead_at(queue.nc, "n1", "jobs$1")
    queue.add("a")
    delivery = await queue.take()
    assert [await report(queue, delivery, value) for value in ("1", "y" * 5000)] == [1, 1]
    await lead_at(queue.nc, "n2", "jobs$1")
    assert await report(queue, delivery, "2") == 2

    # A leader that returns does not show that value for the next delivery, which has the same attempt.
    await queue.nc.request(delivery.reply, b"-NAK thebes_return", timeout=30)
    delivery = await queue.take()
    await lead_at(queue.nc, "n1", "jobs$1")
    await lead_at(queue.nc, "n2", "jobs$1")
    assert await report(queue, delivery, None) is None


def test_commands_and_rest_workers_report_progress(make_server: Any) -> None:
    queue = Queue(make_server(*WEB, jetstream=True))
    web = Web(queue.server)
    good(queue.run("queue", "add", "jobs"))
    queue.add("rest")
    handles = [web.post("stations/jobs/groups/workers/consume", json={}).json["messages"][0]["handle"]]
    for progress, status in (({"page": 3}, 200), ("z" * 511, 400)):
        assert web.post("stations/jobs/groups/workers/progress", json={"handles": handles, "progress": progress}).status == status
    assert [job["progress"] for job in web.get("stations/jobs/jobs").json["jobs"]] == [{"page": 3}]
    web.post("stations/jobs/groups/workers/ack", json={"handles": handles})

    good(queue.run("queue", "set", "jobs", "--ack-wait", "1s"))
    queue.add("shell", "--name", "resize")
    script = 'seq 1000 >"$THEBES_PROGRESS_FILE"; echo "$THEBES_JOB_NAME 3 of 4" >>"$THEBES_PROGRESS_FILE"; sleep 600'
    with spawn("work", "jobs", "--drain", "0s", "--", "sh", "-c", script, env={"THEBES_URL": queue.server.url()}) as worker:
        try:
            until(lambda: lines(queue.job("ls", "--json"))[0].get("progress") == "resize 3 of 4", "the progress", pause=0.1)
        finally:
            worker.terminate()
