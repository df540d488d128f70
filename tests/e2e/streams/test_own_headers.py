# SPDX-License-Identifier: Apache-2.0
"""The headers Thebes-… work in any case and on every way in, and so do days in durations."""
import json

import pytest

from support.cli_run import good, lines, thebes
from support.harness import nth_seq, until
from support.replicas import request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
BATCH = "stations/jobs/messages/batch"


@pytest.fixture
def node(make_server):
    return make_server(*WEB, jetstream=True)


@pytest.fixture
def run(node):
    return lambda *words: thebes(*words, "--server", node.url(), "--timeout", "30s")


def delayed_count(run, station="jobs"):
    return len(lines(run("schedule", "ls", station, "--json")))


async def publish(nc, subject, headers, payload=b"job"):
    return json.loads((await nc.request(subject, payload, headers=headers, timeout=30)).data)


async def test_names_in_any_case_delay_rank_and_route_a_job(node, run, connect):
    good(run("station", "add", "jobs", "--queue", "--priorities", "--partitions", 4))
    nc = await connect(node)
    spellings = ("Thebes-Key", "thebes-key", "THEBES-KEY", "thebes-Key")
    assert len({(await publish(nc, "jobs", {name: "ann"}))["stream"] for name in spellings}) == 1
    await publish(nc, "jobs", {"thebes-key": "ann", "thebes-priority": "1"}, b"urgent")
    await publish(nc, "jobs", {"thebes-delay": "3d"})
    await publish(nc, "jobs", {"thebes-deliver-at": "2100-01-01T00:00:00Z"})
    good(run("produce", "jobs", "job", "-H", "thebes-delay: 1w"))
    for name in ("thebes-delay", "thebes-deliver-at", "thebes-priority"):
        assert "error" in await publish(nc, "jobs", {name: "soon"})
    assert delayed_count(run) == 3
    assert good(run("consume", "jobs", "--group", "workers")).split() == ["urgent"] + 4 * ["job"]


async def test_only_the_names_of_the_table_change(node, run, connect):
    good(run("station", "add", "jobs", "--queue", "--auto-renew", "0s"))
    good(run("group", "set", "jobs", "workers", "--where", "header['thebes-key'] = 'ann'"))
    nc, others = await connect(node), {"thebes-other": "3d", "nats-msg-id": "1", "nats-rollup": "all"}
    for _ in range(2):
        assert "duplicate" not in await publish(nc, "jobs", {"thebes-key": "ann", "thebes-delayed": "1", **others})
    job = await nc.request("$JS.API.CONSUMER.MSG.NEXT.jobs$1.workers", b"1", timeout=30, old_style=True)
    assert job.headers == {"Thebes-Key": "ann", **others}
    await nc.request(job.reply, b"+TERM", headers={"thebes-reason": "no such user"}, timeout=30)
    assert lines(run("dls", "ls", "jobs", "--json"))[0]["reason"] == "no such user"


async def test_a_batch_over_nats_treats_both_spellings_alike(node, connect):
    nc = await connect(node)
    await request(nc, "STREAM.CREATE.S", {"name": "S", "allow_atomic": True})
    answers = [await publish(nc, "S", {name: "3d", "Nats-Batch-Id": name, "Nats-Batch-Sequence": "1",
                                      "Nats-Batch-Commit": "1"}) for name in ("Thebes-Delay", "thebes-delay")]
    assert answers[0].get("error") == answers[1].get("error")
    assert (await request(nc, "STREAM.INFO.S"))["state"]["messages"] == 0


async def test_the_copy_of_a_dead_letter_is_no_fired_job(node, run, connect):
    good(run("station", "add", "jobs", "--queue"))
    good(run("station", "add", "failed"))
    good(run("produce", "jobs", "job", "--delay", "1ms"))
    nc = await connect(node)
    job = await nc.request("$JS.API.CONSUMER.MSG.NEXT.jobs$1.workers", b"1", timeout=30, old_style=True)
    assert "Thebes-Delayed" in job.headers
    await nc.request(job.reply, b"+TERM", timeout=30)
    good(run("dls", "copy", "jobs", "failed", lines(run("dls", "ls", "jobs", "--json"))[0]["id"]))
    assert "Thebes-Delayed" not in ((await nc.jetstream().get_last_msg("failed$1", "failed$1.final")).headers or {})


def test_a_recurring_job_stores_days_as_hours(run):
    good(run("station", "add", "jobs", "--queue"))
    good(run("schedule", "add", "jobs", "report", "job", "--cron", "@every 3d"))
    assert "@every 72h0m0s" in good(run("schedule", "ls", "jobs", "--json"))


def test_a_flow_sets_a_name_in_any_case(run):
    for name in ("events", "jobs"):
        good(run("station", "add", name))
    good(run("flow", "add", "later", "--from", "events", "--to", "jobs", "--set", "header['thebes-delay'] = '3d'"))
    good(run("produce", "events", "{}"))
    until(lambda: delayed_count(run) == 1, "the delayed output")


def test_a_rest_batch_keeps_delays_and_priorities(node, run):
    good(run("station", "add", "jobs", "--queue", "--priorities"))
    web, later = Web(node), "2100-01-01T00:00:00Z"

    def post(*messages, **how):
        return web.post(BATCH, json={"messages": [{"payload": "job", **m} for m in messages]}, **how).status

    assert post({}, {"at": later}, headers={"thebes-delay": "3d"}) == post({}, params={"at": later}) == 200
    assert post({"delay": "3d"}, {"headers": {"thebes-delay": "1h"}}, {}) == 200
    assert post({"payload": "second"}, {"payload": "first", "priority": 1}, headers={"Thebes-Priority": "2"}) == 200
    for wrong in ({"delay": "soon"}, {"delay": ""}, {"delay": "1h", "at": later}, {"priority": 6}, {"at": "1h"}):
        assert post({}, wrong) == 400
    assert post({}, headers={"Thebes-Delay": "soon"}) == post({}, headers={"thebes-key": "ann"}) == 400
    assert delayed_count(run) == 5
    assert good(run("consume", "jobs", "--group", "workers")).split() == ["first", "second", "job"]
    good(run("station", "add", "plain"))
    assert web.post("stations/plain/messages/batch?priority=1", json={"messages": [{"payload": ""}]}).status == 409


async def test_days_work_in_every_duration(make_server, connect):
    node = make_server(config="ping_interval: 3d\n", jetstream=True)
    nc = await connect(node)
    config = {"name": "S", "subjects": ["s.>"], "allow_msg_ttl": True, "allow_msg_schedules": True,
              "metadata": {"thebes.dedup_content": "3d"}}
    assert "error" not in await request(nc, "STREAM.CREATE.S", config)
    where = "truncate_time(stored_time, '3d') IS NOT NULL"
    group = {"durable_name": "C", "ack_policy": "explicit",
             "metadata": {"thebes.retry_delay": "1ms,3d", "thebes.where": where}}
    created = await request(nc, "CONSUMER.CREATE.S.C", {"stream_name": "S", "config": group})
    assert created["config"]["metadata"]["thebes.retry_delay"] == "1ms,72h0m0s"
    assert (await publish(nc, "s.a", {"Nats-TTL": "3d"}))["seq"] == nth_seq(1)
    job = await nc.request("$JS.API.CONSUMER.MSG.NEXT.S.C", b"1", timeout=30, old_style=True)
    assert job.headers == {"Nats-TTL": "72h0m0s"}
    await nc.request(job.reply, b"-NAK 3d", timeout=30)
    again = await nc.request("$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"expires":100000000}', timeout=30, old_style=True)
    assert again.headers["Status"] == "408"
    assert "error" not in await publish(nc, "s.b", {"Nats-Schedule": "@every 3d", "Nats-Schedule-Target": "s.a"}, b"x")
