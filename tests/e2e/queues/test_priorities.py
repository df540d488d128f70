# SPDX-License-Identifier: Apache-2.0
"""Priorities, --per-key and --rate as users meet them. tests/unit/storage/consumer/test_lanes.c has the timing."""
import asyncio
import json
import re
import shlex
import time
from pathlib import Path

import pytest
from nats.js.errors import APIError

from support.cli_run import bad, good, lines, thebes
from support.harness import eventually, nth_seq, until
from support.region_sites import Region, become_equal
from support.replicas import Nodes, all_current, lead_at, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
ROOT = Path(__file__).parents[3]


def command_of(server):
    return lambda *words, **how: thebes(*words, "-s", server.url(), "--timeout", "60s", timeout=600, **how)


def take(run, *options, group="workers"):
    return good(run("consume", "jobs", "--group", group, *options)).split()


def produce(run, jobs, *options):
    good(run("produce", "jobs", *options, input="".join(f"{job}\n" for job in jobs)))


def group_info(run):
    return lines(run("group", "info", "jobs", "workers", "-j"))[0]


def run_example(run, page):
    commands = re.search(r"```sh\n(.*?)```", page.read_text(), re.S)[1].splitlines()
    return [good(run(*shlex.split(line, comments=True)[1:])) for line in commands][-1]


def test_the_example_of_the_manual_runs_the_urgent_job(run):
    assert run_example(run, ROOT / "docs/use/priorities.md") == "reset password\n"
    info = group_info(run)
    assert (info["lag"], info["per_key"], info["rate"]) == (1, 2, "100/s")
    assert info["oldest_unacknowledged"]["seq"] == nth_seq(1)
    assert "priority 5" in good(run("job", "ls", "jobs"))


async def test_every_way_in_sets_the_level(make_server, connect):
    server = make_server(*WEB, jetstream=True)
    run, web, nc = command_of(server), Web(server), await connect(server)
    js = nc.jetstream(timeout=30)
    good(run("station", "add", "jobs", "--queue", "--priorities"))
    produce(run, ["five"], "--priority", 5)
    await js.publish("jobs$1.lane.1", b"three")  # only the header counts
    assert web.post("stations/jobs/messages?priority=4", data=b"four").status == 200
    await js.publish("jobs", b"two", headers={"Thebes-Priority": "2"})
    produce(run, ["one"], "--priority", 1, "--delay", "10ms")
    for value in ("0", "6", "high", "11"):
        with pytest.raises(APIError, match="from 1 .first. to 5"):
            await js.publish("jobs", b"no", headers={"Thebes-Priority": value})
    until(lambda: group_info(run)["lag"] == 5, "the delayed job")
    workers, got = await js.pull_subscribe("jobs", "workers"), []
    while len(got) < 5:
        got += await workers.fetch(5 - len(got), timeout=30)
    assert [job.data for job in got] == [b"one", b"two", b"three", b"four", b"five"]
    assert [job.metadata.num_pending for job in got] == [4, 3, 2, 1, 0]

    for job in got:
        await job.term()
    await eventually(lambda: request(nc, "CONSUMER.INFO.jobs$1.workers"), lambda info: info.get("num_dead_letters") == 5, "the dead letters")
    produce(run, ["new"])
    good(run("dls", "resend", "jobs", "--all"))
    assert take(run) == ["one", "two", "three", "new", "four", "five"]


def overtake(run, *options, backlog=3000):
    """The station keeps finished jobs, so only the group's state shows that `done` has run."""
    good(run("station", "add", "jobs", "--priorities", "--retention", "forever", "--group", "workers", "--ack-wait", "1h", *options))
    produce(run, range(backlog))
    produce(run, ["done", "running", "urgent"], "--priority", 1)
    assert take(run, "-n", 1) == ["done"] and take(run, "-n", 1, "--no-ack") == ["running"]
    produce(run, ["second"], "--priority", 2)
    assert take(run, "-n", 1) == ["urgent"]  # its ack also logs the delivery before it


def expect_the_rest(run, backlog=3000):
    info = group_info(run)
    assert (info["lag"], info["unacknowledged"]) == (backlog + 1, 1)
    assert take(run, "-n", 3001) == ["second", *map(str, range(3000))]


@pytest.mark.parametrize("backlog", [3000, pytest.param(10_000_000, marks=[pytest.mark.bulk, pytest.mark.release])])
def test_overtaking_outlives_a_crash_and_a_restart(make_server, backlog):
    server = make_server(jetstream=True)
    overtake(command_of(server), backlog=backlog)
    for end in (server.kill, server.stop):
        end()
        server.start()
    expect_the_rest(command_of(server), backlog)


async def test_overtaking_outlives_the_leader(make_server, connect):
    nodes = Nodes(make_server).start()
    run, nc = command_of(nodes[0]), await connect(nodes[0])
    overtake(run, "--replicas", 3)
    await all_current(nc, "jobs$1")
    for leader in ("n1", "n2"):
        await lead_at(nc, leader, "jobs$1")
    expect_the_rest(run)


def test_overtaking_outlives_a_restore(make_server, tmp_path):
    old, new = (command_of(make_server(jetstream=True)) for _ in range(2))
    overtake(old)
    good(old("backup", tmp_path / "backup"))
    good(new("restore", tmp_path / "backup"))
    expect_the_rest(new)


async def test_overtaking_outlives_a_switch_of_regions(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    await west.follow(east)
    overtake(east.run)
    await become_equal(west, east, "jobs$1")
    await west.promote()
    expect_the_rest(west.run)


def test_a_group_skips_and_repeats_nothing_when_priorities_end(run):
    overtake(run, backlog=3)
    good(run("station", "set", "jobs", "--no-priorities"))
    assert take(run) == ["0", "1", "2", "second"]


def test_removing_a_group_removes_only_the_jobs_that_the_other_has_finished(run):
    good(run("station", "add", "jobs", "--queue", "--priorities", "--group", "workers,audit"))
    produce(run, ["a", "b"])
    produce(run, ["urgent"], "--priority", 1)
    assert take(run, "-n", 1) == ["urgent"]
    good(run("group", "rm", "jobs", "audit", "-y"))
    until(lambda: good(run("tail", "jobs")).split() == ["a", "b"], "the removal of the finished job")
    assert take(run) == ["a", "b"]


def test_a_flow_copies_in_the_stored_order_and_keeps_the_levels(run):
    good(run("station", "add", "source", "--priorities"))
    good(run("station", "add", "jobs", "--queue", "--priorities"))
    for priority in (5, 1, 3):
        good(run("produce", "source", priority, "--priority", priority))
    good(run("flow", "add", "copy", "--from", "source", "--to", "jobs", "--start", "first"))
    until(lambda: good(run("tail", "jobs")).split() == ["5", "1", "3"], "the copies")
    assert take(run) == ["1", "3", "5"]


async def test_unsupported_combinations_are_refused_when_they_are_set(make_server, connect):
    server = make_server(*WEB, jetstream=True)
    run, nc = command_of(server), await connect(server)
    good(run("station", "add", "jobs", "--partitions", 2))
    bad(run("produce", "jobs", "x", "--priority", 1), 1, "has no priorities")
    assert Web(server).post("stations/jobs/messages?priority=1", data=b"x").status == 409
    for options in (("--retention", "key"), ("--subjects", "a.b"), ("--counters",), ("--mirror", "jobs"), ("--sources", "jobs")):
        bad(run("station", "add", "other", "--priorities", *options), 1, "priorities cannot be combined")
    good(run("group", "add", "jobs", "workers", "--ordered-by", "key"))
    bad(run("station", "set", "jobs", "--priorities"), 1, "workers", "ordered by key")
    bad(run("group", "set", "jobs", "workers", "--per-key", 2), 1, "cannot be combined")
    bad(run("group", "set", "jobs", "workers", "--rate", "100"), 2, "100/s")
    good(run("group", "set", "jobs", "workers", "--ordered-by", "none"))

    def create(**config):
        return request(nc, "CONSUMER.DURABLE.CREATE.jobs$2.c", {"stream_name": "jobs$2", "config": {"durable_name": "c", "ack_policy": "explicit", **config}})
    assert "config" in await create(filter_subject="jobs$2.final")
    bad(run("station", "set", "jobs", "--priorities"), 1, "subject filter")
    assert "thebes.priorities" not in json.dumps(await request(nc, "STREAM.INFO.jobs$1"))
    await request(nc, "CONSUMER.DELETE.jobs$2.c")
    good(run("station", "set", "jobs", "--priorities"))
    bad(run("group", "set", "jobs", "workers", "--ordered-by", "key"), 1, "ordered by key")
    for config, reason in (({"filter_subject": "jobs$2.final"}, "subject filter"), ({"deliver_subject": "to", "metadata": {"thebes.rate": "1/s"}}, "pull consumer"),
                           ({"ack_policy": "all", "metadata": {"thebes.per_key": "1"}}, "explicit")):
        assert reason in (await create(**config))["error"]["description"]


async def test_a_priority_for_a_queue_without_priorities_is_refused_or_reported(make_server, connect):
    server = make_server(*WEB, jetstream=True)
    run, web, js = command_of(server), Web(server), (await connect(server)).jetstream(timeout=30)
    good(run("queue", "add", "jobs"))
    for query, headers in ("?priority=1", {}), ("", {"Thebes-Priority": "1"}), ("?header=thebes-priority:1", {}):
        assert web.post(f"stations/jobs/messages{query}", data=b"refused", headers=headers).status == 409
    assert "priority_ignored" not in run("doctor", "--json")[1]

    await js.publish("jobs", b"accepted", headers={"thebes-priority": "1"})
    assert "priority_ignored" in run("doctor", "--json")[1] and "jobs --priorities" in run("doctor")[1]
    assert take(run) == ["accepted"]
    good(run("station", "set", "jobs", "--priorities"))
    assert "priority_ignored" not in run("doctor", "--json")[1]


@pytest.mark.parametrize("backlog", [60_000, pytest.param(1_000_000, marks=[pytest.mark.bulk, pytest.mark.release])])
@pytest.mark.parametrize(("setting", "first"), [(("--per-key", 2), ["0", "1"]), (("--ordered-by", "key"), ["0"])], ids=["per-key", "ordered"])
def test_a_key_with_a_long_backlog_holds_up_no_other(make_server, setting, first, backlog):
    server = make_server(jetstream=True)
    run = command_of(server)
    good(run("station", "add", "jobs", "--queue", "--ack-wait", "1h"))
    good(run("group", "set", "jobs", "workers", *setting))
    produce(run, range(backlog), "--key", "hot")
    produce(run, ["a"], "--key", "cold")
    assert sorted(take(run, "--no-ack")) == [*first, "a"]
    server.stop()
    server.start()
    produce(run, ["b"], "--key", "other")
    assert take(run) == ["b"]
    info = group_info(run)
    assert info["lag"] == info["waiting_for_key"] == backlog - len(first)
    good(run("group", "give-up", "jobs", "workers", nth_seq(1)))
    assert take(run, "-n", 100) == [str(len(first) + i) for i in range(100)]


@pytest.mark.parametrize("kind", [("--queue",), ("--group", "workers")], ids=["queue", "log"])
@pytest.mark.parametrize("setting", [("--per-key", 1), ("--ordered-by", "key")], ids=["per-key", "ordered"])
def test_unfinished_jobs_with_keys_hold_back_a_growth(run, kind, setting):
    good(run("station", "add", "jobs", *kind))
    good(run("group", "set", "jobs", "workers", *setting))
    produce(run, ["first"], "--key", "a")
    bad(run("station", "add", "jobs", "--partitions", 2), 1, "unfinished jobs", "--force")
    produce(run, ["second"], "--key", "a")
    assert take(run, "--follow", "-n", 2) == ["first", "second"]

    good(run("station", "add", "jobs", "--partitions", 2))
    produce(run, ["third"], "--key", "a")
    assert take(run, "--no-ack") == ["third"]
    bad(run("station", "add", "jobs", "--partitions", 3), 1, "unfinished jobs")
    good(run("station", "add", "jobs", "--partitions", 3, "--force"))


async def test_a_growth_pauses_the_keys_of_a_drained_queue(server, run, connect):
    good(run("station", "add", "jobs", "--queue", "--per-key", 1))
    nc = await connect(server)
    js = nc.jetstream(timeout=30)
    assert not (await request(nc, "THEBES.JOB.PAUSE_IDS.jobs$1", {"partitions": 2}))["keyed"]
    with pytest.raises(APIError, match="getting more partitions"):
        await js.publish("jobs", b"early", headers={"Thebes-Key": "a"})
    await request(nc, "THEBES.JOB.PAUSE_IDS.jobs$1", {"partitions": 0})
    await js.publish("jobs", b"late", headers={"Thebes-Key": "a"})


def test_keys_take_turns_although_a_rate_keeps_none_busy(run):
    good(run("station", "add", "jobs", "--queue", "--per-key", 1, "--rate", "50/s"))
    produce(run, range(30), "--key", "a")
    produce(run, ["b"], "--key", "b", "--id", "mail-7")
    assert "id mail-7, key b" in good(run("job", "ls", "jobs"))
    order = take(run)
    assert order.index("b") <= 2 and len(order) == 31


@pytest.mark.parametrize("partitions", [1, 3])
async def test_a_newcomer_overtakes_many_keys_under_a_new_leader(make_server, connect, partitions):
    keys, backlog = 600, 12_000
    nodes = Nodes(make_server).start()
    run, nc = command_of(nodes[0]), await connect(nodes[0])
    js = nc.jetstream(timeout=30)
    good(run("station", "add", "jobs", "--queue", "--per-key", 1, "--replicas", 3, "--partitions", partitions))
    for first in range(0, backlog, keys):
        await asyncio.gather(*(js.publish("jobs", b"%d" % first, headers={"Thebes-Key": str(key)}) for key in range(keys)))
    produce(run, ["newcomer"], "--key", "new")
    await all_current(nc, "jobs$1")
    for leader in ("n1", "n2"):
        await lead_at(nc, leader, "jobs$1")
    workers, got = await js.pull_subscribe("jobs", "workers"), []
    while b"newcomer" not in got:
        jobs = await workers.fetch(20, timeout=30)
        await asyncio.gather(*(job.ack_sync(30) for job in jobs))
        got += [job.data for job in jobs]
    assert len(got) < 4 * keys


@pytest.mark.parametrize("options", [(), ("--exec", "cat; echo")], ids=["print", "exec"])
@pytest.mark.parametrize("partitions", [1, 2])
def test_consume_waits_for_a_slow_rate(run, partitions, options):
    good(run("station", "add", "jobs", "--queue", "--partitions", partitions, "--rate", f"{45 * partitions}/m"))
    produce(run, range(3 * partitions))
    assert sorted(map(int, take(run, *options))) == list(range(3 * partitions))


def test_partitions_share_the_rate_and_apply_removes_the_limits(run, tmp_path):
    good(run("station", "add", "jobs", "--queue", "--partitions", 3, "--rate", "20/s", "--per-key", 4))
    produce(run, range(24))
    began = time.monotonic()
    assert sorted(map(int, take(run))) == list(range(24))
    assert time.monotonic() - began > 1
    exported = good(run("export"))
    assert "rate: '20/s'" in exported and "per_key: 4" in exported
    (tmp_path / "all.yaml").write_text(re.sub(r" *(rate|per_key): .*\n", "", exported))
    good(run("apply", "-f", tmp_path / "all.yaml"))
    assert "rate" not in group_info(run) and group_info(run)["per_key"] == 0
