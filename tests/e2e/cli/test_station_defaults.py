# SPDX-License-Identifier: Apache-2.0
"""A new station loses nothing by default, whichever interface creates it, and an existing one keeps its settings."""
import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import binary_under_test
from support.memphis_wire import login as login  # a fixture
from support.releases import earlier_releases
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
CONFIG = 'web { listen: "127.0.0.1:-1" }\nmemphis { enabled: true }\n'
HOUR, DAY = 3600 * 10**9, 86400 * 10**9
SAFE = {"retention": "forever", "max_age": None, "dls_max_age": 0, "dls_full": "hold", "protect": True}
OF_MEMPHIS = {"retention": "age", "max_age": HOUR, "dls_max_age": 7 * DAY, "dls_full": "discard", "protect": False}


class Node:
    def __init__(self, server):
        self.server = server

    def run(self, *words, **how):
        return thebes(*words, "--server", self.server.url(), **how)

    def apply(self, stations, *options):
        return self.run("apply", "-f", "-", *options, input=f"stations: {stations}")

    def settings(self, name, keys=SAFE):
        settings = Web(self.server).get(f"stations/{name}").json["settings"]
        return {key: settings.get(key) for key in keys}

    def changes(self, text):
        return lines(self.run("apply", "-f", "-", "--dry-run", "--json", input=text))[0]["changes"]


@pytest.fixture
def node(make_server):
    return Node(make_server(config=CONFIG, jetstream=True))


async def test_each_interface_creates_a_protected_station_without_limits(node, connect):
    good(node.run("station", "add", "command", "--partitions", "2"))
    assert Web(node.server).post("stations", json={"name": "rest"}).status == 201
    good(node.apply("{file: {}}"))
    nc = await connect(node.server)
    for name in "command", "rest", "file":
        assert node.settings(name) == SAFE
        assert b"15630" in (await nc.request(f"$JS.API.STREAM.DELETE.{name}$1", timeout=30)).data


async def test_an_implicit_station_has_the_defaults_without_protection(node, login):
    wire = await login(node.server)
    assert not (await wire.producer("sdk"))["error"]
    assert Web(node.server).post("/stations/gateway/produce/single", data="x").status == 200
    for name in "sdk", "gateway":
        assert node.settings(name) == SAFE | {"protect": False}
        assert await wire.ask("station_destructions", {"station_name": name}) == ""

    assert await wire.station("declared") == ""
    assert node.settings("declared") == OF_MEMPHIS


def test_a_limit_implies_its_retention_and_an_age_must_be_given(node):
    good(node.run("station", "add", "hour", "--max-age", "1h"))
    good(node.run("station", "add", "sized", "--max-bytes", "1MiB"))
    assert node.settings("hour") == SAFE | {"retention": "age", "max_age": HOUR}
    assert node.settings("sized") == SAFE | {"retention": "bytes"}
    bad(node.run("station", "add", "vague", "--retention", "age"), 2, "--max-age")
    bad(node.run("station", "set", "sized", "--retention", "age", "-y"), 2, "--max-age")


def test_a_mirror_takes_the_limits_of_its_origin_but_not_retention_ack(node):
    good(node.run("station", "add", "origin", "--max-age", "1m", "--max-msgs", "50"))
    good(node.run("station", "add", "acked", "--retention", "ack", "--group", "billing"))
    good(node.run("station", "add", "copy", "--mirror", "origin"))
    good(node.run("station", "add", "archive", "--mirror", "acked"))
    text = "{applied: {mirror: origin}, named: {mirror: origin, retention: forever}}"
    good(node.apply(text))
    for name in "copy", "applied":
        assert node.settings(name, ["max_age", "max_msgs"]) == {"max_age": 60 * 10**9, "max_msgs": 50}
    assert node.settings("archive") == node.settings("named") == SAFE

    good(node.run("station", "set", "origin", "--max-age", "1h"))
    good(node.run("station", "add", "copy", "--mirror", "origin"))
    assert not node.changes(f"stations: {text}")


def test_dead_letters_of_expired_messages_exclude_hold(node):
    code, _, err = node.run("station", "add", "all", "--dead-letters", "all")
    assert code == 0 and "discards its oldest dead letters" in err
    assert node.settings("all") == SAFE | {"dls_full": "discard"}

    good(node.run("station", "add", "later"))
    bad(node.run("station", "set", "later", "--dead-letters", "all"), 2, "discards dead letters")
    good(node.run("station", "set", "later", "--dead-letters", "all", "-y"))
    assert node.settings("later") == node.settings("all")


async def test_retention_ack_refuses_a_message_without_a_group(node, connect):
    good(node.run("station", "add", "added", "--retention", "ack"))
    good(node.run("station", "add", "dropping", "--retention", "ack", "--no-needs-group"))
    for name in "changed", "applied", "declined":
        good(node.run("station", "add", name, "--group", "billing"))
    good(node.run("station", "set", "changed", "--retention", "ack", "-y"))
    good(node.apply("{applied: {retention: ack}, declined: {retention: ack, needs_group: false}}", "-y"))
    for name in "changed", "applied", "declined":
        good(node.run("group", "rm", name, "billing", "-y"))

    nc = await connect(node.server)
    for name in "added", "changed", "applied", "dropping", "declined":
        reply = await nc.request(f"{name}$1.final", b"x", timeout=30)
        assert (b"error" in reply.data) == (name not in ("dropping", "declined")), name


async def test_subscribers_add_their_groups_to_a_station_with_retention_ack(node, connect):
    good(node.run("station", "add", "events", "--retention", "ack", "--group", "billing"))
    await (await connect(node.server)).jetstream().add_consumer("events$1", durable_name="shipping")
    good(node.run("produce", "events", "hello"))
    assert good(node.run("consume", "events", "--group", "shipping")) == "hello\n"
    good(node.run("apply", "-f", "-", "--prune", "-y", input="queues: {}"))
    assert good(node.run("consume", "events", "--group", "billing")) == "hello\n"


def test_an_export_reproduces_the_settings_that_are_off(node, make_server):
    good(node.run("station", "add", "old", "--retention", "ack", "--no-needs-group", "--no-protect",
                  "--dls-max-age", "7d", "--dls-full", "discard"))
    export, other = good(node.run("export")), Node(make_server(config=CONFIG, jetstream=True))
    good(other.run("apply", "-f", "-", input=export))
    assert good(other.run("export")) == export
    assert other.settings("old", ["protect", "needs_group"]) == {"protect": False, "needs_group": False}


@pytest.mark.release
@pytest.mark.parametrize("previous", earlier_releases("THEBES_UNSUPPORTED_BIN"))
def test_stations_of_0_6_keep_their_settings(make_server, monkeypatch, previous):
    stations = {"plain": [], "acked": ["--retention", "ack"], "letters": ["--dead-letters", "all"],
                "copy": ["--mirror", "plain"], "jobs": ["--queue"]}
    node = Node(make_server(config=CONFIG, jetstream=True, binary=previous))
    with monkeypatch.context() as patch:
        patch.setattr("support.cli_run.MINE", lambda: previous)
        for name, options in stations.items():
            good(node.run("station", "add", name, *options))
        export = good(node.run("export"))

    node.server.stop()
    node.server.binary = binary_under_test()
    node.server.start()
    assert not node.changes(export)
    assert not node.changes("stations: {plain: {}, acked: {retention: ack}, letters: {dead_letters: all}}")
    for name, options in stations.items():
        good(node.run("station", "add", name, *options))
    assert node.settings("plain") == OF_MEMPHIS
    assert node.settings("acked", ["protect", "needs_group"]) == {"protect": False, "needs_group": False}
