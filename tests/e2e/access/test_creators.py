# SPDX-License-Identifier: Apache-2.0
"""The user who has created a station or group manages it, and nobody else can become its creator."""
import json

import pytest

from cluster.test_mixed import USABLE, start_edge
from support.cli_run import bad, good, thebes
from support.harness import eventually, until
from support.replicas import Nodes, request
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

PASSWORD = "password1"
CONFIG = f"""authorization {{ users: [{{user: root, password: {PASSWORD}}}
    {{user: ann, password: {PASSWORD}, permissions: {{read_stations: "*", write_stations: "*"}}}}
    {{user: bob, password: {PASSWORD}, permissions: {{read_stations: "*", write_stations: "*"}}}}
    {{user: subjects, password: {PASSWORD}, permissions: {{publish: {{deny: secret}}}}}}
    {{user: writer, password: {PASSWORD}, permissions: {{write_stations: "*"}}}}] }}\n"""


def run(server, user, line, **how):
    return thebes(*line.split(), "-s", server.url(user, PASSWORD), **how)


def add_user(server, name):
    good(run(server, "root", f"user add {name} --read * --write *", input=PASSWORD + "\n"))


def creators(server, station):
    lines = good(run(server, "root", f"station info {station} --json")).splitlines()
    return [json.loads(line).get("thebes_creator") for line in lines]


def shown_creator(server, line):
    fields = [row.split() for row in good(run(server, "root", line)).splitlines()]
    return next((row[1] for row in fields if row[:1] == ["creator"]), None)


def is_refused(answer):
    return "manage station" in answer.get("error", {}).get("description", "")


@pytest.fixture
def server(make_server):
    return make_server(config=CONFIG, jetstream=True)


def check_creators_manage(node):
    good(run(node, "root", "station add theirs --no-protect --partitions 2"))
    good(run(node, "ann", "station add own --no-protect --partitions 2"))
    good(run(node, "ann", "group add theirs billing"))
    good(run(node, "bob", "group add own mail"))
    until(lambda: run(node, "ann", "station set own --max-age 90d -y")[0] == 0, "the creator's permission")
    good(run(node, "ann", "station add own --partitions 3"))
    good(run(node, "root", "station add theirs --partitions 3"))
    assert creators(node, "own") == ["ann"] * 3 and creators(node, "theirs") == [None] * 3
    assert shown_creator(node, "station info own") == shown_creator(node, "group info theirs billing") == "ann"

    for line in ("group reset theirs billing --start new -y", "group rm theirs billing -y", "station purge own -y",
                 "station set own --max-age 9d -y", "station rm own -y"):
        bad(run(node, "bob", line), 1, "manage station")
    bad(run(node, "ann", "station rm theirs -y"), 1, "manage station theirs")
    for line in ("group reset theirs billing --start new -y", "group rm theirs billing -y",
                 "group reset own mail --start new -y", "group rm own mail -y", "station purge own -y",
                 "station rm own -y"):
        good(run(node, "ann", line))


def test_creators_manage_their_stations_and_groups(server):
    check_creators_manage(server)


@pytest.mark.costly
def test_creators_are_known_at_every_node(make_server):
    nodes = Nodes(make_server, config=CONFIG).start()
    edge = start_edge(make_server, nodes, CONFIG)
    until(lambda: USABLE in edge.log_text(), "an upstream")
    for node in (*nodes.nodes, edge):
        check_creators_manage(node)
        good(run(node, "root", "station rm theirs -y"))


async def test_no_request_changes_a_creator(server, connect):
    good(run(server, "ann", "station add own --no-protect"))
    good(run(server, "ann", "group add own billing"))
    good(run(server, "root", "station add theirs --no-protect"))
    root, bob = [await connect(server, user=name, password=PASSWORD) for name in ("root", "bob")]
    forged = {"thebes_creator": "bob", "thebes_copy_for": "bob"}

    config = (await request(bob, "STREAM.INFO.own$1"))["config"]
    assert "ann" not in json.dumps(config)
    assert "error" not in await request(bob, "STREAM.CREATE.own$1", config | forged)
    config["metadata"] |= forged
    assert "error" not in await request(root, "STREAM.UPDATE.own$1", config | forged)
    assert is_refused(await request(bob, "STREAM.CREATE.own$2", {"name": "own$2"} | forged))
    assert creators(server, "own") == ["ann"]

    config = (await request(bob, "CONSUMER.INFO.own$1.billing"))["config"] | forged | {"description": "mine"}
    answer = await request(bob, "CONSUMER.CREATE.own$1.billing", {"stream_name": "own$1", "config": config} | forged)
    assert answer["thebes_creator"] == "ann" and "ann" not in json.dumps(answer["config"])
    assert is_refused(await request(bob, "CONSUMER.DELETE.own$1.billing"))
    body = {"stream_name": "own$1", "config": {"durable_name": "gift"}, "thebes_copy_for": "ann"}
    assert "thebes_creator" not in await request(bob, "CONSUMER.CREATE.own$1.gift", body)

    # The first partition of a station that has lost it.
    assert "error" not in await request(root, "STREAM.CREATE.gap$2", {"name": "gap$2"})
    answer = await request(bob, "STREAM.CREATE.gap$1", {"name": "gap$1"})
    assert "config" in answer and "thebes_creator" not in answer
    marker = "$THEBES.BY_NAME.theirs$1.creator.Ym9i"
    answer = await request(root, "STREAM.CREATE.marker", {"name": "marker", "subjects": [marker]})
    assert "reserved" in answer["error"]["description"]
    bad(run(server, "bob", "station rm theirs -y"), 1, "manage station theirs")


async def test_a_creator_who_only_writes_gets_no_message(server, connect):
    good(run(server, "writer", "station add jobs --partitions 2"))
    writer = await connect(server, user="writer", password=PASSWORD)
    config = {"durable_name": "workers", "deliver_subject": writer.new_inbox(), "ack_policy": "explicit"}
    answer = await request(writer, "CONSUMER.CREATE.jobs$1.workers", {"stream_name": "jobs$1", "config": config})
    assert "read" in answer["error"]["description"]
    bad(run(server, "writer", "tail jobs"), 1, "read station jobs")


def test_a_creator_needs_its_permission_and_has_no_heir(server):
    add_user(server, "cy")
    good(run(server, "cy", "station add own --no-protect"))
    good(run(server, "root", "station add theirs --no-protect"))
    good(run(server, "cy", "group add theirs billing"))
    good(run(server, "root", "user set cy --write other"))
    bad(run(server, "cy", "station purge own -y"), 1, "manage station own")
    good(run(server, "root", "user set cy --write *"))
    server.stop()
    server.start()
    good(run(server, "cy", "station purge own -y"))

    good(run(server, "root", "user rm cy -y"))
    add_user(server, "cy")
    bad(run(server, "cy", "station rm own -y"), 1, "manage station own")
    bad(run(server, "cy", "group rm theirs billing -y"), 1, "manage station theirs")
    assert shown_creator(server, "station info own") is shown_creator(server, "group info theirs billing") is None


def test_creators_are_in_a_backup_but_not_in_an_export(server, make_server, tmp_path):
    good(run(server, "ann", "station add own --no-protect --partitions 2"))
    good(run(server, "ann", "group add own mail"))
    exported = good(run(server, "root", "export"))
    assert "ann" not in exported.split() and "creator" not in exported
    assert json.loads(good(run(server, "root", "apply -f - --json", input=exported)))["changes"] == []

    add_user(server, "cy")
    good(run(server, "cy", "station add stored --no-protect"))
    good(run(server, "cy", "group add own billing"))
    good(run(server, "root", f"backup {tmp_path}/backup"))
    other = make_server(config=CONFIG, jetstream=True)
    good(run(other, "root", f"restore {tmp_path}/backup"))
    assert creators(other, "own") == ["ann"] * 2
    bad(run(other, "bob", "group rm own billing -y"), 1, "manage station own")
    for user, line in (("cy", "group rm own billing"), ("cy", "station rm stored"), ("ann", "station rm own")):
        good(run(other, user, line + " -y"))


def test_only_a_management_user_restores_the_creators(server, tmp_path):
    good(run(server, "ann", "station add own --no-protect"))
    good(run(server, "bob", "group add own mail"))
    good(run(server, "root", f"backup {tmp_path}/backup"))
    good(run(server, "root", "station rm own -y"))
    good(run(server, "subjects", f"restore {tmp_path}/backup"))
    assert shown_creator(server, "station info own") is shown_creator(server, "group info own mail") is None
    bad(run(server, "bob", "group rm own mail -y"), 1, "manage station own")


def test_the_rest_api_shows_and_obeys_the_creator(make_server):
    server = make_server(config=CONFIG + 'web { listen: "127.0.0.1:-1" }', jetstream=True)
    ann, bob = (Web(server, user=name, password=PASSWORD) for name in ("ann", "bob"))
    good(run(server, "ann", "station add own --no-protect"))
    good(run(server, "ann", "group add own mail"))
    reports = [web.get("/api/v1/stations/own").json for web in (ann, bob)]
    assert [(report["creator"], report["rights"]["manage"]) for report in reports] == [("ann", True), ("ann", False)]
    assert bob.get("/api/v1/stations/own/groups/mail").json["creator"] == "ann"
    for path in ("/api/v1/stations/own/groups/mail", "/api/v1/stations/own"):
        assert bob.delete(path).status == 403 and ann.delete(path).status < 300


def test_the_refusal_to_remove_a_group_comes_before_the_confirmation(make_server):
    server = make_server(config=CONFIG + 'web { listen: "127.0.0.1:-1" }', jetstream=True)
    ann, bob = (Web(server, user=name, password=PASSWORD) for name in ("ann", "bob"))
    for user, line in (("root", "station add theirs"), ("root", "group add theirs billing"),
                       ("ann", "group add theirs mail"), ("root", "produce theirs unread")):
        good(run(server, user, line))
    groups = "/api/v1/stations/theirs/groups"
    for group in ("billing", "mail"):
        answer = bob.delete(f"{groups}/{group}")
        assert answer.status == 403 and b"manage station theirs" in answer.body
        assert bob.post(f"{groups}/{group}/reset", json={"from": "new"}).status == 403
    assert ann.delete(f"{groups}/mail").status == 409
    assert ann.delete(f"{groups}/mail?accept_loss=true").status < 300


async def test_a_reader_removes_only_its_own_temporary_consumers(server, connect):
    good(run(server, "root", "station add theirs"))
    good(run(server, "root", "produce theirs one"))
    root, ann, bob = [await connect(server, user=name, password=PASSWORD) for name in ("root", "ann", "bob")]

    def declare(nc, name, seconds):
        config = {"name": name, "inactive_threshold": seconds * 10**9}
        return request(nc, f"CONSUMER.CREATE.theirs$1.{name}", {"stream_name": "theirs$1", "config": config})

    for nc, name in ((root, "of-root"), (ann, "of-ann")):
        assert "error" not in await declare(nc, name, 600)
        assert "error" not in await declare(bob, name, 600)
        assert is_refused(await declare(bob, name, 1)) and is_refused(await declare(bob, name, 0))
        assert is_refused(await request(bob, f"CONSUMER.DELETE.theirs$1.{name}"))
        assert (await request(nc, f"CONSUMER.DELETE.theirs$1.{name}"))["success"]

    ordered = await bob.jetstream().subscribe("theirs$1.final", stream="theirs$1", ordered_consumer=True)
    assert await bob.jetstream().delete_consumer("theirs$1", (await ordered.consumer_info()).name)
    await ordered.unsubscribe()
    good(run(server, "bob", "tail theirs"))
    await eventually(lambda: request(root, "CONSUMER.NAMES.theirs$1"), lambda got: not got["consumers"], "no consumer")


def test_the_creator_of_a_queue_adds_partitions_and_purges_it(server):
    good(run(server, "root", "user add cy --read * --write * --subscribe jobs", input=PASSWORD + "\n"))
    for line in ("queue add jobs --partitions 2", "station add jobs --partitions 3", "produce jobs one",
                 "queue purge jobs -y"):
        good(run(server, "cy", line))
    bad(run(server, "bob", "queue purge jobs -y"), 1, "manage station jobs")
