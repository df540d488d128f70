# SPDX-License-Identifier: Apache-2.0
"""What the receivers of a replaced alert get. Each is a mock on loopback."""
import pytest

from support.cli_run import good
from support.harness import until
from test_alert_offices import LAG, catch_up
from test_alerts import add, add_hook, cli, lagging_station, status
from test_alerts import hooks as hooks
from test_alerts import server as server

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def page(server, hooks, key):
    add(server, "pager", *LAG, "--replace", "--pagerduty", key, "--events-url", hooks.url("events"))


def incidents(hooks, key, action):
    return {post.json["dedup_key"] for post in hooks.at("events") if post.status == 200 and (post.json["routing_key"], post.json["event_action"]) == (key, action)}


def test_only_a_new_receiver_gets_the_current_conditions_again(server, hooks):
    lagging_station(server)
    add_hook(server, hooks, "old", *LAG)
    until(lambda: status(server, "old").get("sent"), "the first message")
    add(server, "old", *LAG, "--replace", "--webhook", hooks.url("new"))
    assert hooks.changes("new", 1) == hooks.changes("old", 1)
    add(server, "old", "--on", "lag", "--lag", "1", "--replace")
    catch_up(server)
    assert [change["state"] for change in hooks.changes("new", 2)] == ["firing", "resolved"]


@pytest.mark.bulk
def test_incidents_keep_their_keys_and_are_resolved_after_a_refusal(server, hooks):
    lagging_station(server)
    lagging_station(server, "returns")
    page(server, hooks, "key")
    until(lambda: status(server, "pager").get("sent") == 2, "two incidents")
    opened = incidents(hooks, "key", "trigger")
    hooks.answers["events"] = [(400, {}, "")]
    catch_up(server)
    until(lambda: "400" in status(server, "pager").get("trouble", ""), "the refusal")
    page(server, hooks, "key")
    assert [post.json["event_action"] for post in hooks.at("events", 5)[3:5]] == ["resolve", "trigger"]
    catch_up(server, "returns")
    until(lambda: incidents(hooks, "key", "resolve") == opened, "both ends")
    assert incidents(hooks, "key", "trigger") == opened


@pytest.mark.bulk
def test_a_corrected_key_gets_more_incidents_than_the_queue_holds(server, hooks):
    lagging_station(server)
    for n in range(22):
        good(cli(server, "group", "add", "orders", f"g{n}"))
    page(server, hooks, "wrong")
    until(lambda: len(status(server, "pager").get("conditions", [])) == 23, "all conditions")
    page(server, hooks, "right")
    until(lambda: len(incidents(hooks, "right", "trigger")) == 23, "23 incidents", 180)
    assert incidents(hooks, "wrong", "trigger") <= incidents(hooks, "right", "trigger")


def test_a_new_key_keeps_the_endpoint(server, hooks):
    """The server has no station, so nothing is sent whatever the endpoint is."""
    page(server, hooks, "old")
    add(server, "pager", *LAG, "--replace", "--pagerduty", "new")
    assert status(server, "pager")["fields"]["events_url"] == hooks.url("events")
