# SPDX-License-Identifier: Apache-2.0
"""Tables that leave a publication, snapshots on request, and what `connector test` checks in PostgreSQL."""
import pytest

from brokers import Postgres
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk, pytest.mark.xdist_group("postgres-publication")]

REPLACE = "BEGIN; CREATE TABLE t2 (id int PRIMARY KEY); {}; ALTER TABLE t2 RENAME TO t; COMMIT"


@pytest.fixture(scope="module")
def server():
    with Postgres() as server:
        yield server


@pytest.fixture
def db(server, pipeline):
    server.sql("""SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'shop';
        SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots; DROP PUBLICATION IF EXISTS p;
        DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT ALL ON SCHEMA public TO shop;
        CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)""")
    pipeline.connect(f"postgres://shop@127.0.0.1:{server.port}/postgres")
    return server


def follow(db, pipeline, tables="TABLE t", snapshot="initial"):
    db.sql(f"CREATE PUBLICATION p FOR {tables}")
    pipeline.read_from(f"p?snapshot={snapshot}")
    if snapshot != "never":
        pipeline.await_text("the snapshot is complete")
    pipeline.await_text("created the replication slot")
    db.sql("INSERT INTO t VALUES (2)")
    pipeline.await_count(1 if snapshot == "never" else 2)


def operations(pipeline, count):
    return " ".join(m["headers"]["Postgres-Operation"] for m in pipeline.messages(count))


@pytest.mark.parametrize("tables,removal", [("TABLE t", "DROP TABLE t"), ("TABLE t", "ALTER TABLE t RENAME TO former"), ("ALL TABLES", "DROP TABLE t")])
def test_a_replaced_table_is_a_gap(db, pipeline, tables, removal):
    follow(db, pipeline, tables, "never")
    db.sql(REPLACE.format(removal))
    pipeline.await_missed(1, "the table public.t was replaced")


def test_a_gap_is_found_after_a_restart_and_a_label_requests_one_snapshot(db, pipeline):
    follow(db, pipeline)
    pipeline.pause()
    pipeline.server.again()
    db.sql("ALTER PUBLICATION p DROP TABLE t; INSERT INTO t VALUES (3); ALTER PUBLICATION p ADD TABLE t")
    pipeline.resume()
    pipeline.await_missed(1, "a new snapshot_label")
    assert "needs snapshot=initial" in pipeline.run("flow", "set", "f", "--from", "c:p?snapshot_label=a")[2]
    good(pipeline.run("flow", "set", "f", "--from", "c:p?snapshot=initial&snapshot_label=a"))
    pipeline.await_count(6)
    db.sql("DELETE FROM t WHERE id = 1")
    pipeline.await_count(7)
    pipeline.server.again()
    db.sql("DELETE FROM t WHERE id = 2")
    pipeline.await_count(8)
    good(pipeline.run("flow", "set", "f", "--from", "c:p?snapshot=initial&snapshot_label=b"))
    assert operations(pipeline, 10) == "read insert truncate read read read delete delete truncate read"
    assert pipeline.info()["missed"] == 1


def test_a_table_that_returns_is_copied_when_needed(db, pipeline):
    follow(db, pipeline, snapshot="when_needed")
    db.sql("ALTER PUBLICATION p DROP TABLE t; INSERT INTO t VALUES (3)")
    pipeline.await_missed(1, "the table public.t was removed from the publication")
    pipeline.until(lambda: pipeline.story().count("the snapshot is complete") >= 2, "a snapshot without the table")
    db.sql("ALTER PUBLICATION p ADD TABLE t")
    assert operations(pipeline, 6) == "read insert truncate read read read"


@pytest.mark.parametrize("tables", ["TABLE t, parted", "TABLE t, part", "ALL TABLES"])
def test_a_dropped_partition_and_an_added_table_are_no_gap(db, pipeline, tables):
    db.sql("CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF parted DEFAULT")
    follow(db, pipeline, tables)
    db.sql("DROP TABLE part; CREATE TABLE added (id int);" + ("" if tables == "ALL TABLES" else "ALTER PUBLICATION p ADD TABLE added"))
    former = db.sql("SELECT active_pid FROM pg_replication_slots")
    pipeline.server.again()
    pipeline.until(lambda: db.sql("SELECT active_pid FROM pg_replication_slots") not in ("", former), "the source")  # it has seen the table empty
    db.sql("INSERT INTO added VALUES (1)")
    assert operations(pipeline, 3) == "read insert insert"
    assert pipeline.info()["missed"] == 0


def test_connector_test_needs_published_tables_and_the_rights_of_a_sink(db, pipeline):
    db.sql("CREATE PUBLICATION p; REVOKE INSERT, UPDATE, DELETE ON t FROM shop")
    for resource, reason, remedy in (("p", "has no tables", "ALTER PUBLICATION p ADD TABLE t"),
                                     ("t", "grant it INSERT", "GRANT INSERT (id) ON t TO shop"),
                                     ("t?key=id", "grant it UPDATE", "GRANT UPDATE ON t TO shop"),
                                     ("t?format=changes", "grant it DELETE", "GRANT DELETE ON t TO shop")):
        code, out, err = pipeline.run("connector", "test", f"c:{resource}")
        assert code != 0 and reason in out + err
        db.sql(remedy)
        good(pipeline.run("connector", "test", f"c:{resource}"))
