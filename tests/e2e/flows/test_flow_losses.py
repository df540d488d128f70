# SPDX-License-Identifier: Apache-2.0
"""Targets and commands through which a flow could lose a message or a deletion, and what the user is told."""
import json

import pytest

from support.cli_run import bad, good, lines
from support.harness import until
from support.web_client import WEB, Web
from test_flows import USERS, Shop


@pytest.fixture
def shop(make_server):
    return Shop(make_server(*WEB, config=USERS, jetstream=True))


def keyed(shop, *names):
    for name in names:
        assert "hello --key" in good(shop.run("station", "add", name, "--retention", "key"))


def values(shop, station):
    messages = Web(shop.server, "root", "secret").get(f"stations/{station}/messages").json["messages"]
    return sorted(message["payload"] for message in messages)


def warnings(result):
    code, _, err = result
    assert code == 0, err
    return err


def test_flow_waits_for_the_first_group_of_a_target_with_retention_ack(shop):
    shop.stations("in")
    good(shop.run("station", "add", "out", "--retention", "ack"))
    shop.produce("in", 1)
    warnings(shop.run("flow", "add", "f", "--from", "in", "--to", "out"))
    assert "has no group" in shop.reaches("f", state="waiting", lag=1, written=0)["trouble"]
    (found,) = (f for f in json.loads(shop.run("doctor", "in", "--stuck-after", "1ms", "--json")[1])["findings"] if "stream" in f)
    assert found["check"] == "flow_waits" and "thebes flow info f" in found["remedy"]
    good(shop.run("group", "add", "out", "g"))
    shop.reaches("f", lag=0, written=1)
    assert good(shop.run("consume", "out", "--group", "g")) == "1\n"
    assert "flow f writes to station out" in warnings(shop.run("station", "rm", "out", "-y"))
    assert "flow f reads station in" in warnings(shop.run("station", "rm", "in", "-y"))


def test_tombstone_passes_and_a_replaced_value_is_not_resent(shop):
    keyed(shop, "in", "out")
    good(shop.run("flow", "add", "f", "--from", "in", "--to", "out", "--where", "header['Skip'] IS NULL AND (payload = 'old' OR payload.p > 0)",
                  "--set", "payload.x = 1", "--start", 1))  # so that a change does not read the table again
    for count, (key, payload) in enumerate((("a", "old"), ("b", "old"), ("a", '{"p":2}'), ("c", '{"p":3}'), ("c", "")), 1):
        good(shop.run("produce", "in", payload, "--key", key))
        shop.reaches("f", read=count)
    assert values(shop, "out") == ["", '{"p":2,"x":1}']
    good(shop.run("flow", "set", "f", "--set", ""))
    bad(shop.run("dls", "resend", "in", "--all"), 1, "1 dead letters were skipped")
    shop.reaches("f", read=6, dead_letters=1)
    assert values(shop, "out") == ["", "old", '{"p":2,"x":1}']
    good(shop.run("dls", "resend", "in", 1, "--overwrite"))
    until(lambda: values(shop, "out") == ["", "old", "old"], "the confirmed value")


def test_a_value_that_is_replaced_after_its_resend_is_not_written(shop):
    keyed(shop, "in", "out")
    good(shop.run("flow", "add", "f", "--from", "in", "--to", "out", "--set", "payload.x = 1"))
    good(shop.run("produce", "in", "old", "--key", "a"))
    shop.reaches("f", dead_letters=1)
    good(shop.run("flow", "pause", "f"))
    good(shop.run("dls", "resend", "in", 1))
    good(shop.run("produce", "in", "", "--key", "a"))
    good(shop.run("flow", "set", "f", "--set", ""))
    good(shop.run("flow", "resume", "f"))
    until(lambda: "no longer the current value" in good(shop.run("dls", "show", "in", 1)), "the refusal")
    assert "old" not in values(shop, "out")


def test_the_backlog_of_a_flow_into_a_table_prevents_further_partitions(shop):
    shop.stations("in", "log")
    keyed(shop, "table", "totals")
    good(shop.run("flow", "add", "f", "--from", "in", "--to", "table"))
    good(shop.run("flow", "add", "audit", "--from", "in", "--to", "log"))
    good(shop.run("flow", "add", "count", "--from", "in", "--to", "totals", "--window", "none", "--group-by", "payload",
                  "--select", "n = count(*)"))
    for flow in "f", "audit", "count":
        good(shop.run("flow", "pause", flow))
    good(shop.run("produce", "in", "1", "--key", "a"))
    bad(shop.run("station", "add", "in", "--partitions", 2), 1, "a flow into a table", "--force")

    good(shop.run("flow", "resume", "f"))
    shop.reaches("f", read=1, lag=0)
    good(shop.run("station", "add", "in", "--partitions", 2))
    good(shop.run("produce", "in", "2", "--key", "a"))
    until(lambda: values(shop, "table") == ["2"], "the later value")


@pytest.mark.parametrize("restarts", [False, True])
def test_resent_message_replaces_a_newer_value_of_the_target_only_if_confirmed(shop, restarts):
    shop.stations("in")
    keyed(shop, "out")
    good(shop.run("produce", "out", "seed", "--key", "b"))
    good(shop.run("flow", "add", "f", "--from", "in", "--to", "out", "--set", "payload.x = 1"))
    for key, payload in ("a", "a1"), ("b", "b1"), ("b", "b2"), ("c", "c1"), ("a", '{"p":2}'):
        good(shop.run("produce", "in", payload, "--key", key))
    good(shop.run("produce", "out", "direct", "--key", "c"))
    shop.reaches("f", lag=0, dead_letters=4)
    good(shop.run("flow", "set", "f", "--set", ""))
    if restarts:  # the values are read from disk
        shop.server.stop()
        shop.server.start()
    good(shop.run("dls", "resend", "in", "--all"))
    until(lambda: [bool(letter.get("resent")) for letter in lines(shop.run("dls", "ls", "in", "--json"))] == [False] * 2, "the refusals")
    assert "newer value" in good(shop.run("dls", "show", "in", 1))
    assert values(shop, "out") == ["b2", "direct", '{"p":2,"x":1}']

    good(shop.run("dls", "resend", "in", 1, "--overwrite"))
    until(lambda: values(shop, "out") == ["a1", "b2", "direct"], "the confirmed value")


def test_republished_message_replaces_a_newer_value_only_if_confirmed(shop):
    keyed(shop, "prices")
    good(shop.run("group", "add", "prices", "g"))
    for key in "ab":
        good(shop.run("produce", "prices", f"{key}1", "--key", key))
        seq = lines(shop.run("consume", "prices", "--group", "g", "--no-ack", "--json"))[0]["seq"]
        good(shop.run("group", "give-up", "prices", "g", seq))
    good(shop.run("produce", "prices", "a2", "--key", "a"))
    bad(shop.run("dls", "resend", "prices", "--all", "--to-station"), 1, "1 dead letters were skipped")
    bad(shop.run("dls", "resend", "prices", 1, "--to-station"), 1, "newer value", "--overwrite")
    bad(shop.run("dls", "resend", "prices", "--all", "--to-station", "--overwrite"), 1, "goes with ids")
    assert values(shop, "prices") == ["a2", "b1"]
    good(shop.run("dls", "resend", "prices", 1, "--to-station", "--overwrite"))
    assert values(shop, "prices") == ["a1", "b1"]


@pytest.mark.bulk
def test_message_that_the_target_never_takes_is_a_dead_letter(shop):
    shop.stations("in")
    keyed(shop, "latest")
    good(shop.run("station", "add", "sums", "--counters"))
    shop.produce("in", 1)
    good(shop.run("produce", "in", "2", "--key", "k"))
    assert good(shop.run("flow", "test", "--from", "in", "--to", "latest")).count("dead letter: latest$1 would refuse it") == 1
    for name in ("latest", "sums"):
        good(shop.run("flow", "add", name, "--from", "in", "--to", name))
    assert "needs a key" in shop.reaches("latest", lag=0, dead_letters=1, written=1)["last_error"]["text"]
    shop.reaches("sums", lag=0, dead_letters=2)


@pytest.mark.bulk
def test_commands_explain_what_is_missing_or_replaced(shop):
    shop.stations("in", "other")
    keyed(shop, "prices")
    shop.produce("in", 1)
    assert "the flow would wait: there is no station or stream big" in good(shop.run("flow", "test", "--from", "in", "--to", "big"))
    bad(shop.run("flow", "add", "f", "--from", "in", "--to", "big"), 1, "thebes station add")
    assert "one target only" in warnings(shop.run("flow", "add", "f", "--from", "prices,in", "--where", "payload.p > 0", "--to", "other", "--else", "other"))
    assert "--from replaces the whole list" in warnings(shop.run("flow", "set", "f", "--from", "in"))
    until(lambda: "acknowledged; the flow writes to other, else other" in good(shop.run("trace", "in", "1")), "the flow in the trace", pause=0.1)
    page = Web(shop.server, "root", "secret").get("map?limit=2").json
    assert (page["is_complete"], page["has_all_figures"], page["total"]) == (False, True, 3)
