# SPDX-License-Identifier: Apache-2.0
"""Where a source begins and continues, what it keeps in the other system, and which answers make a flow wait."""
import json

import pytest

from brokers import Mosquitto, Postgres
from connector_tools import Receiver
from pipeline import Pipeline
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import bad, good, thebes
from support.harness import until
from support.replicas import Nodes
from test_connectors import lake as lake
from test_connectors import redis as redis
from test_connectors import root as root

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk]


@pytest.fixture(scope="module")
def db():
    with Postgres() as server:
        server.url = f"postgres://shop@localhost:{server.port}/postgres"
        yield server


def publish(db, *tables):
    db.sql("".join(f"CREATE TABLE {table} (id int PRIMARY KEY);" for table in tables) + f"CREATE PUBLICATION {tables[0]} FOR TABLE {','.join(tables)}")


def logs(root, text):
    until(lambda: text in root("flow", "logs", "f"), text, pause=0.1)


def test_redis_keeps_its_position_when_an_option_changes(root, redis):
    root("station", "add", "in")
    root.connector("cache", redis.url)
    redis.add("s", [1, 2])
    root("flow", "add", "f", "--from", "cache:s", "--to", "in")
    assert root.read("in", 2) == ["1", "2"]
    for n, options in ((3, "oversize=skip"), (4, "start=new")):
        root("flow", "pause", "f")
        redis.add("s", [n])
        root("flow", "set", "f", "--from", f"cache:s?{options}")
        root("flow", "resume", "f")
        assert root.read("in", 1) == [str(n)]
    bad(root.run("flow", "set", "f", "--from", "cache:s,cache:s?field=x"), 1, "cache:s twice")
    assert "--start has no effect on cache:s" in root.run("flow", "set", "f", "--start", "all")[2]


def test_s3_keeps_its_position_and_drops_a_byte_order_mark(root, lake):
    root("station", "add", "in")
    root.connector("lake", lake.url, "--option", "order=name", "--option", "interval_ms=100")
    lake.put("in/a", b"\xef\xbb\xbf1\n2\n")
    root("flow", "add", "f", "--from", "lake:in/", "--to", "in")
    assert root.read("in", 2) == ["1", "2"]
    root("flow", "set", "f", "--from", "lake:in/?suffix=")
    lake.put("in/b", b"3\n")
    assert root.read("in", 1) == ["3"]


def test_secret_may_begin_with_a_byte_order_mark(root, redis):
    root.connector("cache", redis.url, secret="\ufeffgeheim-4711\r\n")
    root("connector", "test", "cache")


def test_redis_stream_that_is_created_again_or_trimmed_is_reported(root, redis):
    root("station", "add", "in")
    root.connector("cache", redis.url)
    redis.cli("XADD", "s", "100-0", "payload", "old")
    root("flow", "add", "f", "--from", "cache:s", "--to", "in")
    assert root.read("in", 1) == ["old"]
    redis.cli("DEL", "s")
    redis.cli("XADD", "s", "1-0", "payload", "new")
    assert root.read("in", 1) == ["new"]
    logs(root, "after it was read up to 100-0")
    root("flow", "pause", "f")
    redis.add("s", range(5))
    redis.cli("XTRIM", "s", "MAXLEN", 2)
    root("flow", "resume", "f")
    assert root.read("in", 2) == ["3", "4"]
    logs(root, "3 of its entries are missing")


def test_redis_is_read_without_the_right_to_xinfo(root, redis):
    root("station", "add", "in")
    assert redis.cli("ACL", "SETUSER", "shop", "-xinfo") == "OK\n"
    root.connector("cache", redis.url.replace("//", "//shop@"))
    root("flow", "add", "f", "--from", "cache:s", "--to", "in")
    redis.add("s", [1])
    assert root.read("in", 1) == ["1"]


@pytest.mark.parametrize("paused", [(), ("--paused",)])
def test_redis_begins_when_the_flow_is_added(root, redis, paused):
    root("station", "add", "in")
    root.connector("cache", redis.url)
    redis.add("s", [0])
    root("flow", "add", "f", "--from", "cache:s?start=new", "--to", "in", *paused)
    redis.add("s", [1])
    root("flow", "resume", "f")
    assert root.read("in", 1) == ["1"]


def add_and_await_beginning(pipeline, source, *words):
    """The command waits only a few seconds, and then warns."""
    code, _, warnings = pipeline.run("flow", "add", "f", "--from", source, "--to", "s", *words)
    assert code == 0, warnings
    if "has not begun" in warnings:
        pipeline.until(lambda: [p.get("unready_sources") for p in pipeline.info()["partitions"]] == [[]], "the beginning")


@pytest.mark.parametrize("paused", [(), ("--paused",)])
def test_postgres_begins_when_the_flow_is_added(db, pipeline, paused):
    table = f"early{len(paused)}"
    publish(db, table)
    pipeline.connect(db.url)
    add_and_await_beginning(pipeline, f"c:{table}?slot={table}", *paused)
    assert db.sql(f"SELECT count(*) FROM pg_replication_slots WHERE slot_name = '{table}'") == "1"
    db.sql(f"INSERT INTO {table} VALUES (1)")
    pipeline.resume()
    assert json.loads(pipeline.messages()[0]["payload"])["new"] == {"id": 1}


def test_mqtt_begins_when_a_paused_flow_is_added(pipeline):
    with Mosquitto() as broker:
        pipeline.connect(f"mqtt://shop@localhost:{broker.port}")
        add_and_await_beginning(pipeline, "c:a?client_id=mine", "--paused")
        assert "has begun a new session" in pipeline.story()
        good(pipeline.run("station", "add", "out"))
        good(pipeline.run("produce", "out", "1"))
        good(pipeline.run("flow", "add", "g", "--from", "out", "--to", "c:a"))
        pipeline.until(lambda: json.loads(good(pipeline.run("flow", "info", "g", "--json")))["written"], "the message in the broker")
        pipeline.resume()
        pipeline.await_all([1])
        bad(pipeline.run("flow", "add", "h", "--from", "c:b?client_id=mine", "--to", "s"), 1, "another source uses the MQTT session mine")


@pytest.mark.release  # the checks have three seconds
def test_source_that_cannot_begin_is_named(db, pipeline):
    pipeline.connect(db.url)
    assert "c:absent has not begun" in pipeline.run("flow", "add", "f", "--from", "c:absent", "--to", "s", "--paused")[2]
    pipeline.await_text("there is no publication absent")


def test_equal_keys_of_two_tables_stay_apart(db, pipeline):
    publish(db, "one", "two")
    pipeline.connect(db.url)
    pipeline.read_from("one")
    pipeline.await_text("created the replication slot")
    db.sql("INSERT INTO one VALUES (50); INSERT INTO two VALUES (50)")
    assert [m["headers"]["Thebes-Key"] for m in pipeline.messages(2)] == ['["public","one",{"id":50}]', '["public","two",{"id":50}]']


def test_two_sources_cannot_share_a_slot(db, pipeline):
    publish(db, "shared")
    pipeline.connect(db.url)
    pipeline.connect(db.url, name="d")
    pipeline.read_from("shared?slot=mine")
    bad(pipeline.run("flow", "add", "g", "--from", "d:shared?slot=mine", "--to", "s"), 1, "another source uses the replication slot mine")
    bad(pipeline.run("flow", "add", "g", "--from", "c:a?slot=x,c:b?slot=x", "--to", "s"), 1, "another source uses")
    good(pipeline.run("flow", "add", "g", "--from", "d:shared", "--to", "s"))
    good(pipeline.run("connector", "set", "d", "--option", "slot=mine"))
    pipeline.until(lambda: "another source uses" in pipeline.run("flow", "info", "g")[1], "the younger flow's wait")
    assert "another source uses" not in pipeline.story()


def has_slot(db, slot):
    return slot in db.psql("SELECT slot_name FROM pg_replication_slots").stdout


@pytest.mark.parametrize("is_paused", [False, True])
def test_slot_is_dropped_with_its_flow(db, pipeline, is_paused):
    publish(db, f"dropped{is_paused:d}")
    pipeline.connect(db.url)
    add_and_await_beginning(pipeline, f"c:dropped{is_paused:d}")
    slot = pipeline.info()["claims"][0]["claim"].split()[-1]
    if is_paused:
        good(pipeline.run("flow", "pause", "f"))
    assert has_slot(db, slot)
    assert pipeline.run("flow", "rm", "f", "-y") == (0, "removed flow f\n", "") and not has_slot(db, slot)


def test_slot_is_dropped_whichever_node_has_the_inbox(db, make_server):
    publish(db, "spread")
    nodes = Nodes(make_server).start()
    entries = [Pipeline(nodes[n]) for n in range(3)]
    entries[0].connect(db.url)
    for entry in entries:
        add_and_await_beginning(entry, "c:spread")
        slot = entry.info()["claims"][0]["claim"].split()[-1]
        assert entry.run("flow", "rm", "f", "-y") == (0, "removed flow f\n", "") and not has_slot(db, slot)


def test_slot_that_another_client_has_read_remains(db, pipeline):
    publish(db, "passed")
    pipeline.connect(db.url)
    add_and_await_beginning(pipeline, "c:passed")
    slot = pipeline.info()["claims"][0]["claim"].split()[-1]
    good(pipeline.run("flow", "pause", "f"))
    db.sql("CREATE TABLE later (id int)")
    until(lambda: db.psql(f"SELECT pg_replication_slot_advance('{slot}', pg_current_wal_lsn())").returncode == 0, "the slot's release", pause=0.1)
    code, _, warning = pipeline.run("flow", "rm", "f", "-y")
    assert code == 0 and "another client has read" in warning and has_slot(db, slot)
    db.sql(warning[warning.index("SELECT"):])


def test_slot_of_a_restored_flow_that_has_not_run_remains(db, pipeline, make_server, tmp_path):
    publish(db, "restored")
    pipeline.connect(db.url)
    add_and_await_beginning(pipeline, "c:restored")
    slot = pipeline.info()["claims"][0]["claim"].split()[-1]
    good(pipeline.run("flow", "pause", "f"))
    good(pipeline.run("backup", tmp_path / "backup"))
    trial = ("--server", make_server(jetstream=True).url(), "--timeout", "30s")
    good(thebes("connector", "add", "c", db.url, *trial))
    thebes("restore", tmp_path / "backup", *trial)
    code, _, warning = thebes("flow", "rm", "f", "-y", "--accept-loss", *trial)
    assert code == 0 and slot in warning and "not removed" not in warning and has_slot(db, slot)


def test_a_new_copy_takes_the_snapshot_and_apply_keeps_that_option(db, pipeline):
    publish(db, "copied")
    db.sql("INSERT INTO copied VALUES (7); CREATE TABLE copy (LIKE copied INCLUDING ALL); GRANT ALL ON copy TO PUBLIC")
    pipeline.connect(db.url)
    file = "flows:\n  f: {from: ['c:copied'], to: 'c:copy?format=changes'}\n"
    good(pipeline.run("apply", "-f", "-", input=file))
    assert pipeline.info()["definition"]["from"] == ["c:copied?snapshot=initial"]
    pipeline.until(lambda: "7" in db.psql("SELECT id FROM copy").stdout, "the row that existed")
    assert not json.loads(good(pipeline.run("apply", "-f", "-", "--dry-run", "--json", input=file)))["changes"]

    good(pipeline.run("flow", "add", "g", "--from", "c:copied?snapshot=never", "--to", "c:copy?format=changes", "--paused"))
    assert json.loads(good(pipeline.run("flow", "info", "g", "--json")))["definition"]["from"] == ["c:copied?snapshot=never"]


def test_slot_that_a_flow_leaves_is_named(db, pipeline):
    publish(db, "leftover")
    pipeline.connect(db.url)
    add_and_await_beginning(pipeline, "c:leftover?slot=leftover")
    slot = pipeline.info()["claims"][0]["claim"].split()[-1]
    assert slot in pipeline.run("flow", "info", "f")[1]
    assert "remains" not in pipeline.run("flow", "set", "f", "--from", "c:leftover?slot=leftover&oversize=skip")[2]
    code, _, warning = pipeline.run("flow", "rm", "f", "-y")
    assert code == 0 and slot in warning and slot in pipeline.server.log_text()
    until(lambda: db.psql(warning[warning.index("SELECT"):]).returncode == 0, "the advice to work", pause=0.1)


@pytest.mark.parametrize("status", [401, 403, 404])
def test_webhook_that_refuses_the_login_or_the_path_makes_the_flow_wait(root, status):
    root("station", "add", "out")
    root.produce("out", [1, 2])
    with Receiver() as hook:
        hook.answer = lambda request: status
        root("connector", "add", "hook", hook.url)
        assert root.run("connector", "test", "hook")[0] == (status == 401)
        root("flow", "add", "f", "--from", "out", "--to", "hook:")
        root.waits("f", f"HTTP status {status}")
        hook.answer = lambda request: 200
        until(lambda: len(hook.accepted) == 2, "both requests")
