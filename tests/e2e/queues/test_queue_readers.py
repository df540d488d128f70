# SPDX-License-Identifier: Apache-2.0
"""Flows and mirrors read a queue, but run no job: they keep what they have not read, and finish nothing."""
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.replicas import Nodes, all_current, lead_at

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def request(run, subject):
    return json.loads(good(run("request", f"$JS.API.{subject}", "", "--raw")))


def stored(run, station="jobs"):
    return good(run("tail", station)).splitlines()


def taken(run, group="workers"):
    return good(run("consume", "jobs", "--group", group)).splitlines()


def readers(run):
    consumers = request(run, "CONSUMER.LIST.jobs$1")["consumers"]
    return [info for info in consumers if info["name"].startswith(("flow~", "JS_"))]


def add_reader(run, kind):
    count = len(readers(run))
    if kind == "flow":
        good(run("station", "add", "record"))
        good(run("flow", "add", "f", "--from", "jobs", "--to", "record"))
    else:
        good(run("station", "add", kind, f"--{kind}", "jobs"))
    until(lambda: len(readers(run)) == count + 1, "the reader's consumer")


def wait_for_readers(run):
    until(lambda: all(info["num_pending"] == info["num_ack_pending"] == 0 for info in readers(run)), "the readers' acks", 60)


def finding(run):
    findings = json.loads(run("doctor", "--json")[1])["findings"]
    return next((one for one in findings if one["check"] == "jobs_without_group"), None)


@pytest.mark.parametrize("kind", ["flow", "mirror", "sources"])
def test_a_queue_with_only_a_reader_accepts_jobs_and_keeps_them_for_a_group(server, run, kind):
    good(run("station", "add", "jobs", "--queue"))
    add_reader(run, kind)
    good(run("produce", "jobs", "1"))
    wait_for_readers(run)
    good(run("group", "rm", "jobs", "workers", "-y"))
    good(run("produce", "jobs", "2"))
    wait_for_readers(run)
    assert "`thebes station set jobs --no-needs-group`" in finding(run)["remedy"]

    server.end()
    server.start()
    assert run("group", "add", "jobs", "workers")[::2] == (0, ""), "the reader is no earlier group"
    assert taken(run) == ["1", "2"]
    until(lambda: stored(run) == [], "the removal of the finished jobs")
    assert finding(run) is None


def test_without_needs_group_a_flow_finishes_messages(run):
    good(run("station", "add", "jobs", "--retention", "ack", "--needs-group"))
    add_reader(run, "flow")
    good(run(*finding(run)["remedy"].split("`")[3].split()[1:], "-y"))
    good(run("produce", "jobs", "1"))
    until(lambda: (stored(run, "record"), stored(run)) == (["1"], []), "the removal of the copied message")
    assert finding(run) is None


def test_a_flow_takes_no_job_that_the_filter_of_the_workers_excludes(run):
    good(run("station", "add", "jobs", "--queue"))
    add_reader(run, "flow")
    good(run("flow", "pause", "f"))
    good(run("produce", "jobs", "1"))
    good(run("group", "set", "jobs", "workers", "--where", "payload > 1", "-y"))
    bad(run("produce", "jobs", "0"), 1, "no group would get")
    assert taken(run) == []
    until(lambda: len(lines(run("dls", "ls", "jobs", "--json"))) == 1, "the dead letter")

    good(run("flow", "resume", "f"))
    until(lambda: (stored(run, "record"), stored(run)) == (["1"], []), "the copy")


@pytest.mark.parametrize("end", [("flow", "resume", "f"), ("flow", "rm", "f", "-y")], ids=["resumed", "removed"])
@pytest.mark.parametrize("where", ["", "payload > 0"])
def test_finished_jobs_stay_only_until_a_late_flow_has_read_them(run, where, end):
    good(run("station", "add", "jobs", "--queue"))
    good(run("group", "set", "jobs", "workers", "--where", where, "-y"))
    add_reader(run, "flow")
    good(run("flow", "pause", "f"))
    good(run("produce", "jobs", input="1\n2\n"))
    assert taken(run) == stored(run) == ["1", "2"]
    good(run("produce", "jobs", "3"))

    good(run(*end))
    until(lambda: stored(run) == ["3"], "the removal of the finished jobs")
    assert taken(run) == ["3"]


def test_a_late_flow_leaves_the_jobs_that_the_remaining_group_has_not_run(run):
    good(run("station", "add", "jobs", "--queue", "--group", "workers,low"))
    for group, condition in ("workers", "payload > 2"), ("low", "payload <= 2"):
        good(run("group", "set", "jobs", group, "--where", condition, "-y"))
    add_reader(run, "flow")
    good(run("flow", "pause", "f"))
    good(run("produce", "jobs", input="1\n3\n"))
    assert taken(run) == ["3"]
    good(run("group", "rm", "jobs", "low", "-y"))

    good(run("flow", "resume", "f"))
    until(lambda: stored(run) == ["1"], "the removal of the finished job")
    good(run("group", "add", "jobs", "rest"))
    assert taken(run, "rest") == ["1"]


def test_a_mirror_leaves_the_jobs_from_before_the_start_of_the_only_group(run):
    good(run("station", "add", "jobs", "--queue"))
    good(run("produce", "jobs", "1"))
    good(run("group", "add", "jobs", "late", "--from", "new"))
    good(run("group", "rm", "jobs", "workers", "-y"))
    add_reader(run, "mirror")
    good(run("produce", "jobs", "2"))
    assert taken(run, "late") == ["2"]
    wait_for_readers(run)
    until(lambda: "2" not in stored(run), "the removal of the finished job")
    good(run("group", "add", "jobs", "rest"))
    assert taken(run, "rest") == ["1"]


async def test_three_replicas_keep_the_jobs_that_only_readers_have_read(make_server, connect):
    nodes = Nodes(make_server).start()

    def run(*words):
        return thebes(*words, "--server", nodes[0].url(), "--timeout", "30s")

    good(run("station", "add", "jobs", "--queue", "--replicas", 3))
    add_reader(run, "flow")
    good(run("group", "rm", "jobs", "workers", "-y"))
    nc = await connect(nodes[1])
    for name in "n0", "n1", "n2":
        await all_current(nc, "jobs$1")
        await lead_at(nc, name, "jobs$1")
        good(run("produce", "jobs", name))
        wait_for_readers(run)
    good(run("group", "add", "jobs", "workers"))
    assert taken(run) == ["n0", "n1", "n2"]
    until(lambda: stored(run) == [], "the removal of the finished jobs")
