# SPDX-License-Identifier: Apache-2.0
"""Conditions that get worse while they fire, and `thebes alert set`. Each receiver is a mock on loopback."""
import pytest

from support.cli_run import bad, good, lines
from support.harness import until
from support.web_client import WEB, Web
from test_alerts import CONFIG, TRUST, Mailbox, add, add_hook, cli, lagging_station, mail_options, status
from test_alerts import hooks as hooks

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


@pytest.fixture
def server(make_server):
    return make_server(*WEB, config=CONFIG, jetstream=True, env=TRUST)


async def test_a_later_dead_letter_is_reported(server, hooks, connect):
    lagging_station(server)
    add_hook(server, hooks, "dead", "--on", "dead-letters", "--quiet", "1s")
    pull = await (nc := await connect(server)).jetstream().pull_subscribe_bind("billing", "orders$1")
    for count in (1, 2):
        await nc.request((await pull.fetch(1, timeout=30))[0].reply, b"+TERM", timeout=30)
        hooks.changes("dead", count)
    first, second = hooks.changes("dead", 2)
    assert second == first | {"update": "grown", "text": "station orders has 2 dead letters"}
    assert "has 2 dead letters (as of 20" in good(cli(server, "alert", "ls"))


@pytest.mark.bulk
def test_a_warning_that_becomes_critical_keeps_its_incident(server, hooks):
    lagging_station(server, "orders", "--max-msgs", 5, "--retention", "messages")
    good(cli(server, "group", "pause", "orders", "billing"))
    add(server, "pager", "--on", "doctor", "--station", "orders", "--pagerduty", "key", "--events-url", hooks.url("events"))
    hooks.at("events", 1)
    good(cli(server, "produce", "orders", "e"))
    hooks.at("events", 2)
    good(cli(server, "station", "set", "orders", "--max-msgs", 100, "-y"))
    events = [post.json for post in hooks.at("events", 3)]
    assert [(e["event_action"], e.get("payload", {}).get("severity")) for e in events] == [("trigger", "error"), ("trigger", "critical"), ("resolve", None)]
    assert len({e["dedup_key"] for e in events}) == 1


def test_set_changes_only_what_is_given(server, hooks):
    lagging_station(server)
    add_hook(server, hooks, "a", "--on", "lag", "--lag", 100, "--station", "other", "--quiet", "1h")
    fields = status(server, "a")["fields"]
    assert "changed alert a" in good(cli(server, "alert", "set", "a", "--lag", 2, "--station", ""))
    del fields["station"]
    assert status(server, "a")["fields"] == fields | {"lag": 2} and hooks.changes("a", 1)
    good(cli(server, "produce", "orders", "e"))
    until(lambda: "is 5 messages behind" in status(server, "a")["conditions"][0]["text"], "the present figure")
    web = Web(server)
    assert "signing_key" not in web.patch("alerts/a", json={"for": "1s"}).json
    assert [web.patch(path, json=body).status for path, body in (("alerts/b", {}), ("alerts/a", {"smtp": "x"}), ("alerts/a", {"expected_revision": 0}))] == [404, 400, 409]
    bad(cli(server, "alert", "set", "b", "--lag", 1), 1, "there is no alert b")
    bad(cli(server, "alert", "set", "a"), 2, "give a setting")
    assert status(server, "a")["fields"] == fields | {"lag": 2, "for": 10**9}


@pytest.mark.bulk
def test_set_keeps_a_secret_only_for_its_receiver(server, hooks):
    add_hook(server, hooks, "a", "--on", "lag")
    assert lines(cli(server, "alert", "set", "a", "--webhook", hooks.url("new"), "--json"))[0]["signing_key"]
    with Mailbox() as mailbox, Mailbox() as other:
        good(cli(server, "alert", "set", "a", *mail_options(mailbox), input="wrong"))
        good(cli(server, "alert", "set", "a", "--secret-file", "-", input=mailbox.PASSWORD))
        good(cli(server, "alert", "set", "a", "--email", "boss@example.com"))
        good(cli(server, "alert", "test", "a"))
        assert mailbox.mails[0].recipients == ["boss@example.com"] and status(server, "a")["secrets"] == ["password"]
        bad(cli(server, "alert", "set", "a", "--smtp", f"smtp://127.0.0.1:{other.port}"), 1, "whenever smtp changes")
    assert Web(server).patch("alerts/a", json={"target": "slack", "url": hooks.url("chat")}).status == 200
    assert status(server, "a")["secrets"] == ["url"]


@pytest.mark.parametrize("length, commands", [(60, 4), pytest.param(120, 3, marks=pytest.mark.bulk)])
async def test_a_remedy_has_only_whole_commands(server, hooks, connect, length, commands):
    station, group = "s" * length, "g" * length
    good(cli(server, "station", "add", station, "--group", group, "--retry-delay", ""))
    good(cli(server, "produce", station, "m"))
    pull = await (await connect(server)).jetstream().pull_subscribe_bind(group, f"{station}$1")
    for _ in range(3):
        await (await pull.fetch(1, timeout=30))[0].nak()
    add_hook(server, hooks, "stuck", "--on", "doctor", "--station", station)
    assert hooks.changes("stuck", 1)[0]["remedy"].count("`") == 2 * commands
