# SPDX-License-Identifier: Apache-2.0
"""A station with several limits, or with none: what it keeps, and how commands, REST and apply set and show that."""

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.region_sites import Region
from support.replicas import Nodes
from support.shifted_clock import YEAR, Clock
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

DAY = 86400 * 10**9
NONE = (0, -1, -1)


def command_of(server):
    return lambda *words, **how: thebes(*words, "--server", server.url(), "--timeout", "30s", **how)


def limits(run, station):
    """Returns age, number and size, which all partitions must share."""
    (found,) = {(c["max_age"], c["max_msgs"], c["max_bytes"]) for c in (part["config"] for part in lines(run("station", "info", station, "--json")))}
    return found


def counts(run, station):
    return [part["state"]["messages"] for part in lines(run("station", "info", station, "--json"))]


def test_whichever_limit_is_exceeded_removes_messages(make_server, tmp_path):
    clock = Clock(tmp_path / "clock")
    server = make_server(jetstream=True, env=clock.env)
    run = command_of(server)
    assert "the newest 3500 bytes of messages of each partition for 7d" in good(run("station", "add", "logs", "--max-age", "7d", "--max-bytes", "3500", "--partitions", "2"))
    assert "it keeps messages for ever" in good(run("station", "add", "ledger", "--retention", "forever"))
    for station in ("logs", "ledger"):
        good(run("produce", station, "x" * 1000, "--count", "10"))
    until(lambda: counts(run, "logs") == [3, 3], "the removal by size", pause=0.05)

    assert server.stop() == 0
    clock.shift(20 * YEAR)
    server.start()
    until(lambda: counts(run, "logs") == [0, 0], "the removal by age", pause=0.05)
    assert counts(run, "ledger") == [10]
    assert "kept         for ever" in good(run("station", "info", "ledger"))
    assert "at most      3500 bytes\n  kept for     168h" in good(run("station", "info", "logs"))


def test_set_changes_one_limit_and_a_retention_replaces_all(run):
    good(run("station", "add", "s", "--retention", "bytes", "--max-bytes", "1M", "--max-age", "1d", "--partitions", "2"))
    for words, expected in (("--max-age 2d", (2 * DAY, -1, 10**6)), ("--max-msgs 9", (2 * DAY, 9, 10**6)), ("--max-age 0", (0, 9, 10**6)),
                            ("--retention age --max-age 3d", (3 * DAY, -1, -1)), ("--retention forever", NONE), ("--max-bytes 2M", (0, -1, 2 * 10**6))):
        good(run("station", "set", "s", *words.split(), "-y"))
        assert limits(run, "s") == expected, words
    good(run("station", "add", "s", "--partitions", "3"))
    bad(run("station", "set", "s", "--max-bytes", "0"), 2, "--retention forever")
    assert limits(run, "s") == (0, -1, 2 * 10**6)

    good(run("station", "add", "jobs", "--retention", "ack"))
    bad(run("station", "set", "jobs", "--max-age", "1d"), 2, "give both")
    for words, problem in (("--retention age --max-bytes 1G", "or together with --max-age"), ("--retention forever --max-age 1d", "not with forever"),
                           ("--retention bytes --max-bytes 1G --max-age 500ms", "a second or more"), ("--max-age 1d --max-bytes 10000000T", "too large")):
        bad(run("station", "add", "x", *words.split()), 2, problem)


def test_ids_are_remembered_no_longer_than_a_further_limit_of_age(run):
    good(run("station", "add", "s", "--retention", "messages", "--max-msgs", "5", "--max-age", "30s"))
    assert lines(run("station", "info", "s", "--json"))[0]["config"]["duplicate_window"] == 30 * 10**9


def test_rest_sets_and_shows_the_limits(make_server):
    web = Web(make_server(*WEB, jetstream=True))

    def shown():
        (row,) = web.get("stations").json["stations"]
        return [{key: value for key, value in each.items() if key == "retention" or key.startswith("max_")} for each in (row, web.get("stations/s").json["settings"])]
    assert web.post("stations", json={"name": "s", "max_age": "1d", "max_bytes": "1MB"}).status == 201
    assert shown() == [{"retention": "age", "max_age": DAY, "max_bytes": 10**6}] * 2
    assert web.patch("stations/s", json={"max_age": 0}).status == 200
    assert shown() == [{"retention": "bytes", "max_bytes": 10**6}] * 2
    assert web.patch("stations/s", json={"retention": "forever"}).status == 200
    assert shown() == [{"retention": "none"}, {"retention": "forever"}]


def test_an_age_of_zero_is_none_beside_another_limit(run):
    good(run("station", "add", "sized", "--max-age", "0s", "--max-bytes", "1M"))
    assert limits(run, "sized") == (0, -1, 10**6)
    bad(run("station", "add", "other", "--max-age", "0s", "--max-bytes", "1M", "--retention", "age"), 2, "a second or more")


def test_apply_and_export_agree_on_several_limits_and_on_none(run):
    def apply(fields, *words):
        return run("apply", "-f", "-", "-y", *words, input=f"stations: {{s: {{{fields}}}}}")

    def is_unchanged_by(text):
        return run("apply", "-f", "-", "--dry-run", "--exit-code", input=text)[0] == 0
    for fields, expected in (("retention: bytes, max_bytes: 1MB, max_age: 1d", (DAY, -1, 10**6)), ("max_age: 2d, max_msgs: 7", (2 * DAY, 7, -1)),
                             ("max_age: 2d, max_msgs: 0", (2 * DAY, -1, -1)), ("retention: messages, max_msgs: 7, max_bytes: 1MB", (0, 7, 10**6)),
                             ("retention: forever", NONE)):
        good(apply(fields))
        assert limits(run, "s") == expected, fields
        assert is_unchanged_by(f"stations: {{s: {{{fields}}}}}") and is_unchanged_by(good(run("export"))), fields
    assert "retention: forever" in good(run("export"))
    assert is_unchanged_by(f"stations: {{s: {{retention: messages, max_msgs: {2**63 - 1}}}}}")  # the export of version 0.3

    good(apply("max_age: 2d, max_bytes: 1MB"))
    assert "further limits" in "".join(apply("max_age: 2d")[1:])
    assert "name them in the file" in apply("retention: ack, groups: {g: }")[2]
    assert limits(run, "s") == (2 * DAY, -1, 10**6)
    good(apply("retention: ack, max_bytes: 0, groups: {g: }"))
    assert limits(run, "s") == NONE and "retention: ack" in good(run("export"))


def test_three_replicas_and_a_restore_keep_the_limits(make_server, tmp_path):
    nodes = Nodes(make_server).start()
    run = command_of(nodes[0])
    good(run("station", "add", "logs", "--max-age", "7d", "--max-msgs", "3", "--replicas", "3"))
    good(run("station", "add", "ledger", "--retention", "forever", "--replicas", "3"))
    good(run("produce", "logs", input="1\n2\n3\n4\n5\n"))
    until(lambda: counts(run, "logs") == [3], "the removal by number", pause=0.05)
    good(run("backup", tmp_path / "saved"))

    restored = command_of(make_server(jetstream=True))
    good(restored("restore", tmp_path / "saved", "--replicas", "1"))
    assert (limits(restored, "logs"), limits(restored, "ledger")) == ((7 * DAY, 3, -1), NONE)
    assert good(restored("consume", "logs")).split() == ["3", "4", "5"]


async def test_a_promoted_region_has_the_limits(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    good(east.run("station", "add", "logs", "--max-age", "7d", "--max-bytes", "1M"))
    good(east.run("station", "add", "ledger", "--retention", "forever"))
    await west.follow(east)
    await west.promote()
    assert (limits(west.run, "logs"), limits(west.run, "ledger")) == ((7 * DAY, -1, 10**6), NONE)
