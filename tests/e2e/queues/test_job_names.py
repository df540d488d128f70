# SPDX-License-Identifier: Apache-2.0
"""Jobs have names, by which lists are filtered."""
from typing import Any

import pytest

from support.cli_run import bad, good, lines
from support.web_client import WEB, Web
from test_job_ids import Queue

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

ANSWERS = {"completed": b"+ACK", "dead": b"+TERM", "retrying": b"-NAK 1h", "running": None}


def named(queue: Queue, *options: str) -> list[str]:
    return [job["job_id"] for job in lines(queue.job("ls", "--name", "größe", *options, "--json"))]


async def test_jobs_are_filtered_by_name_in_every_state(make_server: Any, connect: Any) -> None:
    queue = await Queue(make_server(*WEB, jetstream=True)).open(connect, "--partitions", 2)
    for state, answer in ANSWERS.items():
        for job_id, name in ((state, "größe"), (f"other {state}", "other")):
            queue.add(job_id, "--name", name)
            assert (await queue.take(answer)).headers["Thebes-Job-Name"] == name
    for state, delay in (("waiting", ()), ("delayed", ("--delay", "1h")), ("cancelled", ())):
        good(queue.job("add", "without a name", "--count", 600, *delay))
        queue.add(state, "-H", "thebes-job-name: größe", *delay)
    good(queue.job("cancel", "cancelled"))

    assert named(queue) == ["running", "retrying", "waiting", "delayed", "dead"] and named(queue, "-n", "2") == named(queue)[:2]
    for state in ("completed", "cancelled", "dead"):
        assert named(queue, "--state", state) == [state] and queue.get(state)[2]["job_name"] == "größe"
    assert "name: größe" in good(queue.job("ls", "-n", 2)) and "größe" in good(queue.job("get", "delayed"))
    assert "no jobs with the name nobody" in good(queue.job("ls", "--name", "nobody"))
    bad(queue.job("add", "text", "--name", "n" * 129), 2, "128 bytes")

    web = Web(queue.server)
    web.post("stations/jobs/messages?job_name=other&job_id=rest&delay=1h", json=1)
    page = web.get("stations/jobs/jobs?job_name=other&limit=50").json
    assert [job["job_id"] for job in page["jobs"]] == ["other running", "other retrying", "rest", "other dead"]


async def test_a_finished_job_keeps_its_name_in_a_backup(make_server: Any, connect: Any, tmp_path: Any) -> None:
    queue = await Queue(make_server(jetstream=True)).open(connect, "--partitions", 1)
    queue.add("done", "--name", "größe")
    await queue.take(b"+ACK", "7")
    good(queue.run("backup", tmp_path / "backup"))

    restored = Queue(make_server(jetstream=True))
    good(restored.run("restore", tmp_path / "backup"))
    assert [restored.get("done")[2][key] for key in ("job_name", "result")] == ["größe", 7]
