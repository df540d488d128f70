# SPDX-License-Identifier: Apache-2.0
"""Giving up one message, and selecting dead letters by a condition and by time."""
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import nth_seq, until
from support.replicas import Nodes
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

USERS = """authorization { users: [{ user: admin, password: x }, { user: writer, password: x, permissions: { write_stations: jobs } }] }\n"""


def command_of(server, user="admin"):
    return lambda *words, **how: thebes(*words, "-s", server.url(user, "x"), "--timeout", "30s", **how)


def hold(run, *options):
    """Lets the group g hold two messages of one key: the first is delivered, and the second waits for it."""
    good(run("station", "add", "held", *options))
    good(run("group", "add", "held", "g", "--ack-wait", "1h", "--ordered-by", "key"))
    good(run("produce", "held", "--key", "k", input="bad\nnext\n"))
    assert good(run("consume", "held", "--group", "g", "--no-ack", "-n", 1)) == "bad\n"


def expire(run, count, *options, padding=""):
    good(run("station", "add", "jobs", "--partitions", 2, "--dead-letters", "all", "--retention", "messages", "--max-msgs", 1, "--group", "g", *options))
    good(run("produce", "jobs", "-H", "Kind: job", input="".join(json.dumps({"n": n, "pad": padding}) + "\n" for n in range(count + 2))))
    until(lambda: len(found(run)) == count, "the dead letters")


def found(run, *filters, station="jobs"):
    return lines(run("dls", "ls", station, "-j", *filters))


def test_a_message_that_is_given_up_becomes_a_dead_letter_and_frees_its_key(make_server):
    server = make_server(config=USERS, jetstream=True)
    run = command_of(server)
    hold(run)
    bad(run("group", "give-up", "held", "g", nth_seq(2)), 1, "has not received")
    bad(run("group", "give-up", "held", "g", 0), 1, "not a sequence")
    assert command_of(server, "writer")("group", "give-up", "held", "g", nth_seq(1))[0] == 1
    assert "is a dead letter" in good(run("group", "give-up", "held", "g", nth_seq(1), "--reason", "no such currency"))
    assert [(x["seq"], x["cause"], x["reason"]) for x in found(run, station="held")] == [(nth_seq(1), "refused", "no such currency")]
    assert good(run("consume", "held", "--group", "g")) == "next\n"
    until(lambda: "give-up" in good(run("audit")), "the entry of the audit log")


def test_giving_up_without_dead_letters_needs_consent(run):
    hold(run, "--dead-letters", "off", "--retention", "ack")
    bad(run("group", "give-up", "held", "g", 1), 1, "keeps no dead letters")
    (group,) = lines(run("group", "info", "held", "g", "-j"))
    assert (group["lag"], group["unacknowledged"], group["backlog"]) == (1, 1, 2)
    assert lines(run("group", "give-up", "held", "g", 1, "--accept-loss", "-j"))[0]["outcome"] == "dropped"
    assert good(run("consume", "held", "--group", "g")) == "next\n"


def change_by_filter(run):
    assert len(found(run, "--where", "payload.n < 3 AND header['Kind'] = 'job'", "--since", "24h")) == 3
    assert "no such dead letters" in good(run("dls", "rm", "jobs", "--all", "--until", "24h", "-y"))
    assert len(lines(run("dls", "rm", "jobs", "--all", "--where", "payload.n < 3", "-y", "-j"))) == 3
    good(run("dls", "resend", "jobs", "--all", "--where", "payload.n = 5"))
    assert sorted("resent" in letter for letter in found(run)) == [False] * 4 + [True]
    assert ["resent" in letter for letter in found(run, "--where", "payload.n = 5")] == [True]


def test_filters_select_what_is_listed_resent_and_removed(make_server):
    server = make_server(*WEB, config=USERS, jetstream=True)
    run, web = command_of(server), Web(server, "admin", "x")
    expire(run, 8)
    for mistake in (["--all", "--where", ""], ["--all", "--since", "soon"], ["1:1", "--since", "1h"]):
        assert run("dls", "rm", "jobs", "-y", *mistake)[0] == 2
    for mistake in ({"all": True, "where": "payload.n >"}, {"all": True, "until": ""}, {"all": True, "cursor": "2:1"}, {"ids": ["1:1"], "since": "1h"}):
        assert web.post("stations/jobs/dead-letters/drop", json=mistake).status == 400
    assert Web(server, "writer", "x").post("stations/jobs/dead-letters/drop", json={"all": True, "where": "payload.n = 1", "accept_loss": True}).status == 403
    first = web.get("stations/jobs/dead-letters?since=24h&limit=5").json
    rest = web.get(f"stations/jobs/dead-letters?since=24h&cursor={first['next']}").json
    assert ([letter["ref"] for letter in rest["dead_letters"]], rest["next"]) == (["2:2", "2:3", "2:4"], None)
    change_by_filter(run)


@pytest.mark.bulk
@pytest.mark.parametrize("count, size, examined", [(1100, 0, 1000), (20, 512 * 1024, 16)])
def test_a_search_is_bounded_and_continues(make_server, count, size, examined):
    server = make_server(*WEB, config=USERS, jetstream=True)
    run = command_of(server)
    expire(run, count, padding="x" * size)
    page = Web(server, "admin", "x").get("stations/jobs/dead-letters?where=subject%3D'none'").json
    assert (page["examined"], page["dead_letters"]) == (examined, []) and page["next"]
    assert len(found(run, "--where", f"payload.n >= {count - 2}")) == 2


@pytest.mark.bulk
def test_a_resend_to_the_station_ends_although_its_messages_fail_again(run):
    expire(run, 240)
    assert len(lines(run("dls", "resend", "jobs", "--all", "--to-station", "--since", "24h", "-j"))) == 240


@pytest.mark.bulk
def test_both_work_with_three_replicas(make_server):
    nodes = Nodes(make_server, config=USERS).start()
    run = command_of(nodes[1])
    hold(run, "--replicas", 3)
    assert "is a dead letter" in good(run("group", "give-up", "held", "g", 1))
    good(run("cluster", "step-down", "held"))
    assert len(found(run, station="held")) == 1
    expire(run, 8, "--replicas", 3)
    change_by_filter(run)
