# SPDX-License-Identifier: Apache-2.0
"""Settings that would delete dead letters need the same confirmation as those that would delete messages."""
import json
import time
from datetime import datetime

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


@pytest.fixture
def server(make_server):
    return make_server(config='web { listen: "127.0.0.1:-1" }\n', jetstream=True)


@pytest.fixture
def run(server):
    return lambda *words, **how: thebes(*words, "--server", server.url(), **how)


def dead_count(run):
    return sum(partition["count"] for partition in lines(run("dls", "info", "jobs", "--json")))


def request(run, subject, body=""):
    return json.loads(good(run("request", f"$JS.API.{subject}", body, "--raw")))


async def fail_jobs(nc, count, partition=1):
    js = nc.jetstream(timeout=30)
    workers = await js.pull_subscribe_bind("workers", f"jobs${partition}")
    for _ in range(count):
        await js.publish(f"jobs${partition}.final", b"job")
        [job] = await workers.fetch(1, timeout=30)
        await nc.request(job.reply, b"+TERM", timeout=30)


@pytest.mark.parametrize("key, value", [("dls_max_count", 2), ("dls_max_bytes", 100), ("dls_max_age", "1s")])
async def test_a_lower_limit_needs_confirmation_in_every_interface(server, run, connect, key, value):
    good(run("station", "add", "jobs", "--no-protect", "--queue", "--partitions", 2, "--dls-full", "discard"))
    await fail_jobs(await connect(server), 3, partition=2)
    if key == "dls_max_age":
        oldest = datetime.fromisoformat(request(run, "DLS.INFO.jobs$2")["usage"]["oldest_time"])
        until(lambda: time.time() - oldest.timestamp() > 1.1, "their age", pause=0.2)
    change = ["station", "set", "jobs", "--" + key.replace("_", "-"), value]
    before = good(run("export"))

    bad(run(*change), 2, "remove dead letters of station jobs", "-y")
    refusal = Web(server).patch("stations/jobs", json={key: value})
    assert refusal.status == 409 and "would remove dead letters of jobs" in refusal.message
    kept = "".join(line for line in before.splitlines(keepends=True) if f"{key}:" not in line)
    changed = kept.replace("  jobs:\n", f"  jobs:\n    {key}: {value}\n")
    code, _, err = run("apply", "-f", "-", "-y", input=changed)
    assert code == 1 and "would remove dead letters" in err and "thebes station set jobs" in err
    assert (dead_count(run), good(run("export"))) == (3, before)

    if key == "dls_max_bytes":
        assert Web(server).patch("stations/jobs", json={key: value, "accept_loss": True}).status == 200
    else:
        good(run(*change, "-y"))
    until(lambda: dead_count(run) < 3, "the discard")


async def test_settings_that_delete_no_dead_letter_need_no_confirmation(server, run, connect):
    good(run("station", "add", "jobs", "--queue"))
    await fail_jobs(await connect(server), 3)
    for change in (("--dls-max-count", 1), ("--dls-max-count", 3, "--dls-full", "discard"), ("--dls-max-age", "1d"),
                   ("--dls-max-bytes", "1MiB"), ("--dls-max-age", "0s"), ("--dead-letters", "off")):
        good(run("station", "set", "jobs", *change, "-y"))
    assert dead_count(run) == 3


async def test_held_jobs_count_when_hold_ends_or_dead_letters_are_switched_off(server, run, connect):
    good(run("station", "add", "jobs", "--queue", "--no-protect", "--dls-max-count", 2))
    await fail_jobs(await connect(server), 4)
    for change in ("--dls-full", "discard"), ("--dls-full", "discard", "--dls-max-count", 3), ("--dead-letters", "off"):
        bad(run("station", "set", "jobs", *change), 2, "remove dead letters of station jobs")
    both = "--dls-full", "discard", "--retention", "messages", "--max-msgs", 1
    bad(run("station", "set", "jobs", *both), 2, "stored messages and dead letters")

    good(run("station", "set", "jobs", "--dls-full", "discard", "--dls-max-count", 4, "-y"))
    until(lambda: dead_count(run) == 4, "the dead letters of the held jobs")


async def test_the_previews_of_a_full_dlq_name_what_happens(server, run, connect):
    good(run("queue", "add", "jobs", "--dls-max-count", 3))
    await fail_jobs(await connect(server), 6)
    off = good(run("queue", "set", "jobs", "--dead-letters", "off", "--dry-run"))
    assert "gives up 3 held jobs" in off and "delivery limit of the group workers" in off and "unknown" not in off
    lower = good(run("queue", "set", "jobs", "--dls-max-count", 1, "--dry-run"))
    assert "failed jobs are held" in lower and "keeps only" not in lower
    assert "leaves the dead letters" in good(run("queue", "purge", "jobs", "--dry-run"))
    assert "skipped 3 (held by a full DLQ" in run("job", "retry", "jobs", "--all")[1]


def test_a_queue_without_dead_letters_has_no_delivery_limit(run):
    good(run("queue", "add", "jobs", "--dead-letters", "off"))
    assert lines(run("group", "info", "jobs", "workers", "--json"))[0]["max_deliveries"] == 0
