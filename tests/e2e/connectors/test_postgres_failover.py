# SPDX-License-Identifier: Apache-2.0
"""A PostgreSQL source while its server shuts down or is replaced by a standby."""
import json
import signal

import pytest

from brokers import Postgres, Standby
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk]

PUBLISH = "CREATE TABLE t (id int PRIMARY KEY, body text); CREATE PUBLICATION p FOR TABLE t"


def connect(pipeline, *servers):
    pipeline.connect(f"postgres://shop@{','.join(f'127.0.0.1:{server.port}' for server in servers)}/postgres")


def summary(pipeline, count):
    return [(change["op"], change.get("new", {}).get("id")) for change in (json.loads(m["payload"]) for m in pipeline.messages(count))]


def await_streaming(db, pipeline):
    pipeline.until(lambda: db.sql("SELECT state FROM pg_stat_replication WHERE application_name = 'thebes'") == "streaming", "replication")


def copy_slot(primary, standby, pipeline):
    pipeline.until(lambda: primary.sql("SELECT pg_log_standby_snapshot()") and standby.psql(
        "SELECT FROM pg_sync_replication_slots(); SELECT count(*) FROM pg_replication_slots WHERE NOT temporary").stdout.strip() == "1", "the slot's copy")


def await_replay(primary, standby, pipeline):
    lsn = primary.sql("SELECT pg_current_wal_flush_lsn()")
    pipeline.until(lambda: standby.sql(f"SELECT pg_last_wal_replay_lsn() >= '{lsn}'") == "t", "the standby")


def test_a_source_continues_on_the_promoted_standby(pipeline):
    with Postgres(18) as primary, Standby(primary) as standby:
        primary.sql(PUBLISH + "; ALTER SYSTEM SET synchronized_standby_slots = standby; SELECT pg_reload_conf()")
        connect(pipeline, primary, standby)
        pipeline.read_from("p")
        copy_slot(primary, standby, pipeline)
        primary.sql("INSERT INTO t VALUES (1), (2)")
        pipeline.await_count(2)
        pipeline.pause()
        primary.sql("INSERT INTO t VALUES (3)")
        await_replay(primary, standby, pipeline)
        primary.kill()
        standby.sql("SELECT pg_promote(); INSERT INTO t VALUES (4)")
        pipeline.resume()
        pipeline.await_count(4)
        pipeline.server.again()
        standby.sql("INSERT INTO t VALUES (5)")
        assert summary(pipeline, 5) == [("insert", n) for n in range(1, 6)]
        assert pipeline.info()["missed"] == 0


def test_a_standby_that_lacks_what_was_read_is_a_gap(pipeline):
    with Postgres(18) as primary, Standby(primary) as standby:
        primary.sql(PUBLISH)
        connect(pipeline, primary, standby)
        pipeline.read_from("p")
        copy_slot(primary, standby, pipeline)
        standby.kill()
        primary.sql("INSERT INTO t VALUES (1)")
        pipeline.await_count(1)
        primary.kill()
        standby.start()
        standby.sql("SELECT pg_promote(); INSERT INTO t VALUES (2)")  # at an LSN that the source may have passed
        assert summary(pipeline, 2) == [("insert", 1), ("insert", 2)]
        pipeline.await_text("it lacks the changes in between")
        pipeline.until(lambda: pipeline.info()["missed"] > 0, "the gap's count")


def test_a_standby_without_the_slot_is_copied_again(pipeline):
    with Postgres(15) as primary, Standby(primary) as standby:
        primary.sql(PUBLISH + "; INSERT INTO t VALUES (1)")
        connect(pipeline, primary, standby)
        pipeline.read_from("p?snapshot=when_needed")
        pipeline.await_count(1)
        pipeline.pause()
        primary.sql("INSERT INTO t VALUES (2)")
        await_replay(primary, standby, pipeline)
        primary.kill()
        standby.sql("SELECT pg_promote()")
        pipeline.resume()
        assert summary(pipeline, 4) == [("read", 1), ("truncate", None), ("read", 1), ("read", 2)]
        pipeline.await_text("was lost. The tables are copied again")
        pipeline.until(lambda: pipeline.info()["missed"] > 0, "the gap's count")


@pytest.mark.parametrize("version", [15, 18])
def test_postgres_shuts_down_while_the_flow_waits(pipeline, version):
    with Postgres(version) as db:
        db.sql(PUBLISH)
        connect(pipeline, db)
        pipeline.read_from("p")
        await_streaming(db, pipeline)
        good(pipeline.run("station", "rm", "s", "-y"))
        db.sql("INSERT INTO t SELECT n, repeat(md5(n::text), 3000) FROM generate_series(1, 900) n")  # more than the inbox takes
        pipeline.until(lambda: pipeline.info()["lag"] > 600, "a full inbox")
        db.process.send_signal(signal.SIGINT)
        db.process.wait(50)  # less than the time after which the source hangs up in any case
        db.start()
        good(pipeline.run("station", "add", "s"))
        db.sql("INSERT INTO t VALUES (901)")
        pipeline.until(lambda: '"id":901' in pipeline.run("consume", "s", "--from", max(pipeline.count(), 1))[1], "the last row")
        assert pipeline.count() == 901


@pytest.mark.timeout(900)
def test_a_long_wait_ends_the_transaction_of_a_snapshot(pipeline):
    with Postgres() as db:
        db.sql(PUBLISH + "; INSERT INTO t SELECT n, repeat(md5(n::text), 3000) FROM generate_series(1, 900) n")
        connect(pipeline, db)
        good(pipeline.run("flow", "add", "f", "--from", "c:p?snapshot=initial", "--to", "s", "--paused"))
        good(pipeline.run("station", "rm", "s", "-y"))
        pipeline.resume()
        pipeline.until(lambda: pipeline.info()["lag"] > 600, "a full inbox")
        pipeline.until(lambda: db.sql("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'thebes'") == "0", "the end of the connections")
        db.sql("DELETE FROM t WHERE id IN (1, 899)")
        good(pipeline.run("station", "add", "s"))
        pipeline.await_count(900)
        last = [json.loads(json.loads(line)["payload"]) for line in good(pipeline.run("consume", "s", "--from", "899", "--json")).splitlines()]
        assert [(change["op"], change["new"]["id"]) for change in last] == [("read", 898), ("read", 900)]
