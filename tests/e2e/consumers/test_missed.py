# SPDX-License-Identifier: Apache-2.0
"""A group shows the messages that retention removed before its ack."""
import json

import pytest

from connectors.connector_tools import Receiver
from support.cli_run import good, lines, thebes
from support.harness import nth_seq, until
from support.region_sites import Region
from support.replicas import Nodes, lead_at
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def cli(server):
    return lambda *words, **how: thebes(*words, "--server", server.url(), "--timeout", "30s", **how)


def miss_seven(run, *options):
    """The group billing acknowledges the first message, and misses the next seven."""
    good(run("station", "add", "orders", "--retention", "messages", "--max-msgs", 3, "--group", "billing", *options))
    good(run("produce", "orders", "read"))
    good(run("consume", "orders", "--group", "billing", "-n", 1))
    for _ in range(10):
        good(run("produce", "orders", "unread"))


def missed(run, group="billing"):
    code, out, _ = run("group", "info", "orders", group, "--json")
    report = {} if code else json.loads(out)
    return report.get("missed"), report.get("missed_unacknowledged")


def findings(run):
    return [f["summary"] for f in json.loads(run("doctor", "--json")[1])["findings"] if f["check"] == "group_missed"]


def test_every_report_shows_the_loss_until_it_is_acknowledged(make_server):
    server = make_server("-m", "-1", jetstream=True, config='outbound_allow: ["127.0.0.1"]')
    run = cli(server)
    miss_seven(run)
    assert missed(run) == (7, 7) and "7 missed" in good(run("group", "ls"))
    assert "has missed 7 messages" in findings(run)[0]
    metrics = Web(server.monitoring).get("/metrics").body.decode().splitlines()
    assert [line.split()[-1] for line in metrics if line.startswith("thebes_group_missed_total")] == ["7"]
    states = [lines(run("trace", "orders", nth_seq(n), "--json"))[0]["groups"][0]["state"] for n in (1, 2, 8, 9)]
    assert states == ["finished", "missed", "missed", "waiting"]
    with Receiver() as hook:
        good(run("alert", "add", "a", "--on", "missed", "--interval", "100ms", "--webhook", hook.url))
        until(lambda: any(b"has missed 7 messages" in request.body for request in hook.accepted), "the alert")

    good(run("group", "reset", "orders", "billing", "--from", "first", "-y"))
    assert missed(run) == (7, 7)
    good(run("group", "ack-missed", "orders", "billing"))
    assert missed(run) == (7, 0) and findings(run) == []

    good(run("group", "add", "orders", "large", "--where", "payload.total > 100"))
    good(run("produce", "orders", "unread"))
    assert missed(run) == (8, 1)
    assert "at most 1," in good(run("group", "info", "orders", "large"))


def test_the_state_is_missed_until_the_loss_is_acknowledged(make_server):
    server = make_server(jetstream=True, config='web { listen: "127.0.0.1:-1" }')
    run, web = cli(server), Web(server)

    def states():
        reports = [*lines(run("group", "info", "orders", "billing", "--json")), *lines(run("group", "ls", "--json")),
                   *web.request("GET", "groups").json["groups"]]
        return [report["state"] for report in reports] + [web.request("GET", "stations/orders").json["group_states"]["billing"]]

    good(run("station", "add", "orders", "--partitions", 2, "--retention", "messages", "--max-msgs", 3, "--group", "billing"))
    assert states() == ["up_to_date"] * 4
    for _ in range(4):
        good(run("produce", "orders", "unread", "--key", "one"))
    good(run("consume", "orders", "--group", "billing", "-n", 3))
    until(lambda: states() == ["missed"] * 4, "the state")
    good(run("group", "ack-missed", "orders", "billing"))
    until(lambda: states() == ["up_to_date"] * 4, "its end")


async def test_every_leader_has_the_count(make_server, connect):
    nodes = Nodes(make_server).start().nodes
    run, nc = cli(nodes[0]), await connect(nodes[0])
    miss_seven(run, "--replicas", 3)
    good(run("group", "ack-missed", "orders", "billing"))
    good(run("produce", "orders", "unread"))
    for index in range(3):
        await lead_at(nc, f"n{index}", "orders$1")
        until(lambda: missed(run) == (8, 1), "the count")


async def test_a_backup_and_a_region_have_the_count(make_server, connect, tmp_path):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    miss_seven(east.run)
    await west.follow(east)
    until(lambda: missed(west.run) == (7, 7), "the copy")
    good(east.run("group", "ack-missed", "orders", "billing"))
    good(east.run("produce", "orders", "unread"))
    until(lambda: missed(west.run) == (8, 1), "the change")

    good(east.run("backup", tmp_path / "backup"))
    restored = cli(make_server(jetstream=True))
    good(restored("restore", tmp_path / "backup"))
    assert missed(restored) == (8, 1)
