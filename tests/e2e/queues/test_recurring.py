# SPDX-License-Identifier: Apache-2.0
"""Recurring jobs of stations, and the schedules that NATS clients send to stations."""
import asyncio
import datetime
import json
import random
import urllib.request
import zoneinfo

import pytest
import yaml

from support.cli_run import bad, good, lines, thebes
from support.harness import eventually, until
from support.mirroring import add, contents, info_when
from support.replicas import Nodes, leader_of, request, stream_info
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def cli_of(server, *login):
    return lambda *words, **how: thebes(*words, "--server", server.url(*login), "--timeout", "30s", **how)


def jobs_of(cli, station="jobs"):
    return {row["name"]: row for row in lines(cli("schedule", "ls", station, "--json")) if row["kind"] == "recurring"}


def problem_of(cli, words, station="jobs"):
    return until(lambda: [row for row in jobs_of(cli, station).values() if words in row.get("problem", "")], words, pause=0.1)[0]


def take(cli, count):
    return lines(cli("consume", "jobs", "--group", "workers", "--follow", "-n", count, "--json"))


def test_a_recurring_job_fires_and_outlasts_acks_purges_and_restarts(make_server):
    server = make_server("--web", "127.0.0.1:-1", jetstream=True)
    cli, web = cli_of(server), Web(server)
    good(cli("station", "add", "jobs", "--retention", "ack", "--group", "workers", "--partitions", 3, "--dedup-content", "1h"))
    good(cli("produce", "jobs", "by hand", "--key", "billing"))
    by_hand, = take(cli, 1)
    assert "is created" in good(cli("schedule", "add", "jobs", "tick", "run", "--cron", "@every 1s", "--key", "billing", "-H", "Type: report"))
    first, second = take(cli, 2)
    assert first["partition"] == second["partition"] == by_hand["partition"] != 1
    assert first["headers"]["Thebes-Scheduled-For"] != second["headers"]["Thebes-Scheduled-For"]
    assert "run" in second.values() and "report" in json.dumps(second["headers"]["Type"])
    good(cli("schedule", "rm", "jobs", "tick"))
    bad(cli("schedule", "rm", "jobs", "tick"), 1, "no such schedule")

    hourly = {"name": "hourly", "cron": "@every 1h", "payload": "a"}
    due = web.post("stations/jobs/schedules", json=hourly).json["due"]
    good(cli("station", "purge", "jobs", "-y"))
    server.kill()
    server.again()
    answers = [web.post("stations/jobs/schedules", json=hourly | change).json for change in ({}, {"payload": "b"})]
    assert [(answer["change"], answer["due"]) for answer in answers] == [("unchanged", due), ("changed", due)]
    assert [(row["ref"], row["due"]) for row in web.get("stations/jobs/schedules").json["schedules"]] == [("hourly", due)]
    assert web.post("stations/jobs/schedules", json=hourly | {"cron": "@every 2h"}).json["due"] > due
    assert web.post("stations/jobs/schedules", json=hourly | {"cron": "0 0 30 2 *"}).status == 400
    assert [web.delete("stations/jobs/schedules/hourly").status for _ in range(2)] == [200, 404]

    for words, text in ((["a", "--cron", "* * * * * *"], "five fields"), (["a", "--cron", "*/90 * * * *"], "minute"), (["7", "--cron", "@daily"], "name"),
                        (["a", "--cron", "@daily", "--time-zone", "Mars/Olympus"], "time zone"), (["a"], "--cron"),
                        (["a", "--cron", "@daily", "-H", "Nats-Msg-Id: 1"], "Nats-Msg-Id")):
        bad(cli("schedule", "add", "jobs", *words), 2, text)
    good(cli("schedule", "add", "jobs", "daily", "--cron", "@daily"))
    good(cli("station", "rm", "jobs", "-y"))
    good(cli("station", "add", "jobs"))
    assert jobs_of(cli) == {}


async def test_a_refused_firing_is_visible_and_gives_one_job_when_its_reason_ends(make_server, connect):
    server = make_server(jetstream=True, config='http: "127.0.0.1:-1"\nauthorization { users: [{user: root, password: p}] }')
    root, cli = await connect(server, user="root", password="p"), cli_of(server, "root", "p")
    good(cli("station", "add", "jobs", "--retention", "ack", "--group", "workers"))
    good(cli("group", "rm", "jobs", "workers", "-y"))
    for name, right in ("writer", "write_stations"), ("reader", "read_stations"):
        assert "error" not in await request(root, "USER.ADD", {"name": name, "password": "password-1", right: ["jobs"], "user_type": "application"})
    tick = ("schedule", "add", "jobs", "tick", "--cron", "@every 1s")
    assert cli_of(server, "reader", "password-1")(*tick)[0] == 1
    good(cli_of(server, "writer", "password-1")(*tick))

    due = problem_of(cli, "has no group")["due"]
    assert "recurring_refused" in cli("doctor", "--json")[1]
    with urllib.request.urlopen(f"{server.monitoring}/metrics", timeout=30) as page:
        assert [line.split()[-1] for line in page.read().decode().splitlines() if "_recurring_jobs_refused{" in line] == ["1"]
    good(cli("user", "set", "writer", "--write", "other"))
    assert problem_of(cli, "may no longer write")["due"] == due

    good(cli("group", "add", "jobs", "workers"))
    repaired = datetime.datetime.now(datetime.UTC)
    good(cli(*tick))
    await info_when(root, "jobs$1", lambda info: info["state"]["messages"] >= 2, "two firings")
    times = [datetime.datetime.fromisoformat(m[3]["Thebes-Scheduled-For"]) for m in await contents(root, "jobs$1")]
    assert times[0] == datetime.datetime.fromisoformat(due) and times[1] > repaired


def test_apply_and_export_have_the_recurring_jobs(server, tmp_path):
    cli = cli_of(server)
    report = {"cron": "30 8 * * mon", "time_zone": "Europe/Berlin", "payload": "weekly", "key": "k", "headers": {"Type": "report", "To": "a\nb"}}
    schedules = {"report": report, "binary": {"cron": "@daily", "payload": "AP8=", "encoding": "base64"}}

    def apply(station, *words):
        return cli("apply", "-f", "-", "-y", "--json", *words, input=yaml.safe_dump({"stations": {"jobs": station}}))

    def changes(station, *words):
        return [(change["action"], change["name"]) for change in json.loads(good(apply(station, *words)))["changes"]]

    assert changes({"schedules": schedules}) == [("create", "jobs"), ("create", "jobs/binary"), ("create", "jobs/report")]
    assert yaml.safe_load(good(cli("export")))["stations"]["jobs"]["schedules"] == schedules
    assert changes({"schedules": schedules}, "--prune") == changes({}, "--prune") == []
    assert "invalid hour" in "".join(apply({"schedules": {"report": {"cron": "0 24 * * *"}}})[1:])
    assert changes({"schedules": {"report": report | {"payload": "other"}}}, "--prune") == [("update", "jobs/report"), ("remove", "jobs/binary")]

    before = jobs_of(cli)
    good(cli("backup", tmp_path / "saved"))
    good(cli("station", "rm", "jobs", "-y"))
    good(cli("restore", tmp_path / "saved"))
    assert jobs_of(cli) == before and list(before) == ["report"]


async def test_a_schedule_in_a_station_is_no_job(nc):
    """A plain stream delivers it, as in nats-server."""
    for name in "jobs$1", "PLAIN":
        await add(nc, name, subjects=[f"{name}.>"], retention="interest", allow_msg_schedules=True)
    schedule = {"Nats-Schedule": "@every 1s", "Nats-Schedule-Target": "jobs$1.run"}
    await nc.request("jobs$1.early", b"", headers=schedule, timeout=30)  # without interest
    js = nc.jetstream(timeout=30)
    workers, plain = [await js.pull_subscribe(f"{name}.>", "workers", name) for name in ("jobs$1", "PLAIN")]
    await nc.request("jobs$1.late", b"", headers=schedule, timeout=30)
    schedulers = set()
    while len(schedulers) < 2:
        job, = await workers.fetch(1, timeout=30)
        assert job.subject == "jobs$1.run"
        schedulers.add(job.headers["Nats-Scheduler"])
        await job.ack_sync(30)
    await js.delete_consumer("jobs$1", "workers")
    assert (await info_when(nc, "jobs$1", lambda info: info["state"]["messages"] <= 2, "the sweep"))["state"]["scheduled"] == 2

    await nc.request("PLAIN.schedule", b"", headers=schedule | {"Nats-Schedule-Target": "PLAIN.run"}, timeout=30)
    assert (await plain.fetch(1, timeout=30))[0].subject == "PLAIN.schedule"


# ---- the times, against a model that tries each minute ----

FIELDS = [(0, 59, None), (0, 23, None), (1, 31, None), (1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"), (0, 7, "sun mon tue wed thu fri sat sun")]


def random_field(rng, low, high, names):
    """Returns a text, and the values that it is meant to have."""
    if rng.random() < 0.4:
        step = rng.choice([1, 1, 2, 3, 5])
        return "*" if step == 1 else f"*/{step}", set(range(low, high + 1, step))
    texts, values = [], set()
    for _ in range(rng.randint(1, 3)):
        first, last = sorted(rng.sample(range(low, high + 1), 2))
        words = [names.split()[n - low].upper() if names and n % 7 and rng.random() < 0.5 else str(n) for n in (first, last)]
        step = rng.choice([0, 1, 2, 4])
        texts.append(words[0] if step == 0 else "-".join(words) + (f"/{step}" if step > 1 else ""))
        values |= set(range(first, last + 1, step or 100))
    return ",".join(texts), values


def model_next(fields, zone, after):
    texts, (minutes, hours, days, months, weekdays) = zip(*fields, strict=True)
    is_fixed, needs_both = "*" not in texts[0] + texts[1], "*" in texts[2] + texts[4]
    minute = datetime.timedelta(minutes=1)

    def has_day(local):
        matches = local.day in days, local.isoweekday() in weekdays or local.isoweekday() % 7 in weekdays
        return local.month in months and (all if needs_both else any)(matches)

    def local_of(at):
        return at.astimezone(zone).replace(tzinfo=None)

    at = after.replace(second=0, microsecond=0) + minute
    while at.year < after.year + 5:
        if not any(has_day(local_of(at) + datetime.timedelta(hours=n)) for n in (-2, 0, 12, 22)):
            at += datetime.timedelta(hours=20)
            continue
        local, before = local_of(at), local_of(at - minute)
        shown = [local]
        if is_fixed:  # the skipped times count too, and the repeated ones do not
            shown = [] if local.fold else [before + n * minute for n in range(1, (local - before) // minute + 1)]
        if any(has_day(t) and t.hour in hours and t.minute in minutes for t in shown):
            return at
        at += minute
    return None


@pytest.mark.bulk
async def test_times_equal_those_of_a_model(nc):
    rng = random.Random(78)
    await add(nc, "jobs$1", subjects=["jobs$1.>"])
    for number in range(200):
        fields = [random_field(rng, *bounds) for bounds in FIELDS]
        zone = rng.choice(["UTC", "Europe/Berlin", "America/New_York", "America/Santiago", "Australia/Lord_Howe", "Asia/Kathmandu"])
        cron, before = " ".join(text for text, _ in fields), datetime.datetime.now(datetime.UTC)
        answer = await request(nc, "THEBES.SCHEDULE.SET.jobs$1", {"name": f"j{number}", "cron": cron, "time_zone": zone})
        expected = {model_next(fields, zoneinfo.ZoneInfo(zone), at) for at in (before, datetime.datetime.now(datetime.UTC))}
        assert None in expected or datetime.datetime.fromisoformat(answer["due"]) in expected, (cron, zone, answer)


@pytest.mark.bulk
async def test_limits_and_schemas_refuse_visibly(server, nc):
    cli = cli_of(server)
    good(cli("station", "add", "jobs", "--no-protect"))
    config = (await stream_info(nc, "jobs$1"))["config"]
    assert "error" not in await request(nc, "STREAM.UPDATE.jobs$1", config | {"max_msgs": 1, "discard": "new"})
    good(cli("schedule", "add", "jobs", "tick", "5", "--cron", "@every 1s"))
    problem_of(cli, "maximum messages")
    assert "error" not in await request(nc, "SCHEMA.ADD.object", {"schema_type": "json", "content": '{"type": "object"}'})
    assert "error" not in await request(nc, "SCHEMA.ATTACH.jobs", {"schema": "object"})
    good(cli("station", "purge", "jobs", "-y"))
    problem_of(cli, "schema")
    bad(cli("schedule", "add", "jobs", "other", "5", "--cron", "@daily"), 1, "schema")
    good(cli("schedule", "add", "jobs", "tick", "{}", "--cron", "@every 1s"))
    await eventually(lambda: contents(nc, "jobs$1"), lambda found: [m[4] for m in found] == [b"{}"], "the corrected job")


@pytest.mark.bulk
async def test_each_time_is_stored_once_while_leaders_are_killed_and_the_station_grows(make_server, connect):
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[0])
    station = ("station", "add", "jobs", "--replicas", 3, "--dedup", "100ms", "--partitions")
    good(cli_of(nodes[0])(*station, 2))
    for number in range(40):
        job = {"name": f"j{number}", "cron": "@every 1s"} | ({"key": f"k{number}"} if number % 4 else {})
        assert "error" not in await request(nc, "THEBES.SCHEDULE.SET.jobs$1", job)
    for partitions in 3, 3, 4:
        last = (await stream_info(nc, "jobs$1"))["state"]["last_seq"]
        good(await asyncio.to_thread(cli_of(nodes[0]), *station, partitions))
        await info_when(nc, "jobs$1", lambda info, last=last: info["state"]["last_seq"] > last + 200, "firings")
        leader = nodes[await leader_of(nc, "jobs$1")]
        nc = await connect(nodes.others(leader)[0])
        leader.kill()
        leader.again()
        nodes.ready()
    await info_when(nc, "jobs$4", lambda info: info["state"]["messages"] > 0, "a firing in the new partition")
    assert good(cli_of(nodes[0])("schedule", "rm", "jobs", "--all", "-y")) == "40 cancelled\n"
    ids = [m[3]["Nats-Msg-Id"] for number in range(1, 5) for m in await contents(nc, f"jobs${number}")]
    assert len(ids) == len(set(ids)) and len({text.split(":")[1] for text in ids}) == 40


def test_runs_do_not_pile_up_with_overlap_skip_or_a_job_id(make_server, tmp_path):
    server = make_server("--web", "127.0.0.1:-1", jetstream=True)
    cli = cli_of(server)
    good(cli("queue", "add", "jobs", "--partitions", 3))
    every = ("--cron", "@every 1s")
    assert "skips runs" in good(cli("schedule", "add", "jobs", "report", *every, "--overlap", "skip", "--job-name", "sum"))
    assert "skips runs" in good(cli("schedule", "add", "jobs", "sync", *every, "-H", "thebes-job-id: sync"))
    until(lambda: all(row.get("skipped") for row in jobs_of(cli).values()), "skipped runs", pause=0.2)
    first = {job["job_id"]: job for job in lines(cli("job", "ls", "jobs", "--json"))}
    assert len(lines(cli("job", "ls", "jobs", "--json"))) == 2 and first["schedule:report"]["job_name"] == "sum"
    assert {job["partition"] for job in first.values()} != {1}
    for name in first:
        bad(cli("job", "add", "jobs", "by hand", "--id", name), 1, "taken")
    assert "no overlap; " in good(cli("schedule", "ls", "jobs")) and "REFUSED" not in good(cli("schedule", "ls", "jobs"))

    take(cli, 2)
    until(lambda: {job["ref"] for job in lines(cli("job", "ls", "jobs", "--json"))} - {job["ref"] for job in first.values()}, "the next run")
    exported = tmp_path / "jobs.yaml"
    exported.write_text(good(cli("export")))
    assert "overlap: skip" in exported.read_text()
    good(cli("schedule", "add", "jobs", "report", *every))
    assert "overlap" not in jobs_of(cli)["report"]
    good(cli("apply", "-f", exported, "-y"))
    assert jobs_of(cli)["report"]["overlap"] == "skip"

    good(cli("station", "add", "log"))
    bad(cli("schedule", "add", "log", "tick", *every, "--overlap", "skip"), 1, "needs a queue")
    assert "job id has no effect" in cli("schedule", "add", "log", "tick", *every, "-H", "Thebes-Job-Id: tick")[2]
    assert Web(server).post("stations/jobs/schedules", json={"name": "a", "cron": "@daily", "overlap": "never"}).status == 400
