# SPDX-License-Identifier: Apache-2.0
"""What a flow stores and shows about the messages that its source has lost, and about those that it has still to read."""
import json

import pytest

from brokers import PASSWORD, Postgres
from connector_tools import Operator, Receiver, Redis
from exposition import RULE_SERIES_OF_SOURCES, Scrape
from support.harness import until
from support.replicas import Nodes
from support.web_client import WEB, Web

LIMITS = 'max_payload: 10000\noutbound_allow: ["127.0.0.1"]\n'
BACKUP_KEY = 'backup_key: "the same key of 32 characters on both servers"'
SECONDS = 120


def info(run, flow="f"):
    code, out, _ = run.run("flow", "info", flow, "--json")
    return json.loads(out) if code == 0 else {}


def reaches(run, flow="f", **wanted):
    last = {}

    def has_reached():
        last.clear()
        last.update(info(run, flow))
        return wanted.items() <= last.items()

    try:
        until(has_reached, str(wanted), SECONDS, 0.1)
    except TimeoutError as e:
        raise AssertionError(f"{e}: {last}") from None
    return last


def await_alert(hook, text):
    until(lambda: any(text in request.body.decode() for request in hook.accepted), text, SECONDS, 0.1)


def skip_two(run, redis, *station_options):
    run("station", "add", "out", *station_options)
    run.connector("cache", redis.url)
    redis.add("in", [1, "x" * 20000, 2, "y" * 20000, 3])
    run("flow", "add", "f", "--from", "cache:in?oversize=skip", "--to", "out")
    assert run.read("out", 3) == ["1", "2", "3"]
    return reaches(run, missed=2)


def test_skipped_messages_are_stored_as_missed_and_raise_an_alert(make_server, tmp_path):
    run = Operator(make_server(config=LIMITS, jetstream=True))
    with Redis(tmp_path) as redis, Receiver() as hook:
        before = skip_two(run, redis)
        run("flow", "pause", "f")
        run.server.again()
        assert reaches(run, missed=2)["last_missed"] == before["last_missed"]
        assert "more than 10000 bytes" in run("flow", "info", "f")
        run("alert", "add", "a", "--on", "flow-missed", "--interval", "100ms", "--webhook", hook.url)
        await_alert(hook, "flow f has missed messages")


@pytest.mark.bulk
def test_backup_has_the_gaps_and_a_restored_flow_connects_to_nothing(make_server, tmp_path):
    old, new = (Operator(make_server(config=LIMITS + BACKUP_KEY, jetstream=True)) for _ in range(2))
    with Redis(tmp_path) as redis:
        outside = skip_two(old, redis)
        old("station", "add", "in")
        old("flow", "add", "g", "--from", "in", "--to", "out", "--paused")
        old.produce("in", [4, 5, 6])
        old("station", "purge", "in", "-y")
        old.produce("in", [7])
        old("flow", "resume", "g")
        inside = reaches(old, "g", missed=3, written=1)
        old("backup", tmp_path / "backup")
        new("restore", tmp_path / "backup")
        assert reaches(new, "g", missed=3)["last_missed"] == inside["last_missed"]
        restored = reaches(new, missed=2, state="paused")
        assert restored["sources"][0]["gaps"] == outside["sources"][0]["gaps"]
        assert "measured" not in restored["sources"][0]
        new("flow", "resume", "f")
        redis.add("in", ["z" * 20000, 8])
        reaches(new, missed=3, written=1)


@pytest.mark.bulk
def test_next_leader_has_the_gaps(make_server, tmp_path):
    nodes = Nodes(make_server, config=LIMITS).start()
    with Redis(tmp_path) as redis:
        before = skip_two(Operator(nodes[0]), redis, "--replicas", "3")
        for at in range(3):
            nodes[at].kill()
            assert reaches(Operator(nodes[(at + 1) % 3]), missed=2, state="running")["last_missed"] == before["last_missed"]
            nodes[at].again()


@pytest.mark.bulk
@pytest.mark.xdist_group("postgres")
def test_wal_that_the_slot_of_a_paused_flow_holds_and_a_lost_slot(make_server):
    run = Operator(make_server(*WEB, config=LIMITS + 'http: "127.0.0.1:-1"', jetstream=True))
    with Postgres() as db:
        db.sql("CREATE TABLE t (n int PRIMARY KEY); CREATE TABLE other (note text); CREATE PUBLICATION p FOR TABLE t")
        run("station", "add", "out")
        run.connector("db", f"postgres://shop@127.0.0.1:{db.port}/postgres", secret=PASSWORD)
        run("flow", "add", "f", "--from", "db:p?slot=held", "--to", "out")
        reaches(run, state="running")
        db.sql("INSERT INTO t VALUES (1)")
        reaches(run, written=1)
        run("flow", "pause", "f")
        db.sql("INSERT INTO other SELECT repeat('x', 1000) FROM generate_series(1, 20000); INSERT INTO t VALUES (2)")
        until(lambda: info(run).get("source_lag_bytes", 0) > 20e6, "the lag", SECONDS, 0.1)
        (source,) = Web(run.server).get("flows/f").json["sources"]
        assert source["held_bytes"] >= source["source_lag_bytes"] > 20e6 and "source_lag" not in source
        metrics = Scrape(run.server)
        assert metrics.value(RULE_SERIES_OF_SOURCES["postgres"], flow="f") >= metrics.value("thebes_flow_source_lag_bytes", flow="f") > 20e6
        assert "its slot holds" in run("flow", "info", "f")
        assert "its replication slot holds" in run.run("doctor", "--stuck-after", "1ms")[1]
        with Receiver() as hook:
            run("alert", "add", "a", "--on", "lag", "--lag-bytes", "10MB", "--interval", "100ms", "--webhook", hook.url)
            await_alert(hook, "behind its source, and its replication slot holds")
        assert "lag_bytes" in run("export")
        db.sql("SELECT pg_drop_replication_slot('held')")
        run("flow", "resume", "f")
        with Receiver() as hook:
            run("alert", "add", "a", "--replace", "--on", "flow-waits", "--interval", "100ms", "--webhook", hook.url)
            await_alert(hook, '"flow f waits"')
        db.sql("SELECT pg_create_logical_replication_slot('held', 'pgoutput')")
        reaches(run, missed=1)
        assert "an unknown number of messages" in run("flow", "info", "f")
        run.server.again()
        reaches(run, missed=1, state="running")
