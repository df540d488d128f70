# SPDX-License-Identifier: Apache-2.0
"""A copy in PostgreSQL ends equal to its origin, or its flow waits: with a second table, foreign keys, another key and a restore."""
import json

import pytest

from brokers import Postgres
from pipeline import Pipeline
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good
from support.shifted_clock import Clock

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk, pytest.mark.xdist_group("postgres-drift")]

SKIP_FOREIGN_KEYS = "ALTER ROLE shop SET session_replication_role = replica"


@pytest.fixture(scope="module")
def server():
    with Postgres() as server:
        yield server


@pytest.fixture
def db(server, pipeline):
    """The empty schemas `origin` and `public`. The connector's role may not truncate."""
    server.sql("""SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'shop';
        SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots; ALTER ROLE shop RESET ALL; DROP PUBLICATION IF EXISTS p;
        DROP SCHEMA IF EXISTS public, origin, b CASCADE; CREATE SCHEMA public; CREATE SCHEMA origin; GRANT ALL ON SCHEMA public, origin TO shop;
        ALTER DEFAULT PRIVILEGES GRANT DELETE ON TABLES TO shop""")
    pipeline.connect(f"postgres://shop@127.0.0.1:{server.port}/postgres")
    return server


def make_tables(db, definitions, rows, published):
    db.sql(f"{definitions}; SET search_path = origin; {definitions}; {rows}; CREATE PUBLICATION p FOR TABLE {published}")


def copy(pipeline, to, *words):
    good(pipeline.run("flow", "add", "f", "--from", "c:p?snapshot=when_needed", "--to", f"c:{to}?format=changes", *words))


def rows(db, table):
    return db.sql(f"SELECT * FROM {table} ORDER BY 1").split()


def await_equal(db, pipeline, *tables, name="{}"):
    pipeline.until(lambda: all(rows(db, name.format(table)) == rows(db, f"origin.{table}") for table in tables), "equal tables")
    pipeline.await_written()


def lose_slot(db, pipeline, changes):
    pipeline.pause()
    pipeline.until(lambda: db.psql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots").returncode == 0, "the slot's release")
    db.sql(f"SET search_path = origin; {changes}")
    pipeline.resume()


@pytest.mark.parametrize("name,has_progress", [("{}", True), ("{}", False), ("{}_copy", True), ("{}_copy", False)])
def test_a_fixed_table_takes_no_changes_of_a_second_table(db, pipeline, name, has_progress):
    make_tables(db, "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE other (id int PRIMARY KEY)", "INSERT INTO t VALUES (1), (2)", "t")
    db.sql("CREATE TABLE t_copy (id int PRIMARY KEY);" + ("" if has_progress else "REVOKE CREATE ON SCHEMA public FROM shop"))
    copy(pipeline, name.format("t"))
    await_equal(db, pipeline, "t", name=name)
    db.sql("ALTER PUBLICATION p ADD TABLE origin.other; INSERT INTO origin.other VALUES (900)")
    pipeline.await_text("gets a change of origin.other")
    lose_slot(db, pipeline, "DELETE FROM t WHERE id = 1")
    assert rows(db, name.format("t")) == ["1", "2"]
    good(pipeline.run("flow", "set", "f", "--where", "payload.table = 't'"))
    if name != "{}" and not has_progress:
        pipeline.await_text("gets a change of origin.t.")
        db.sql("GRANT CREATE ON SCHEMA public TO shop")
    await_equal(db, pipeline, "t", name=name)


def test_a_snapshot_of_two_tables_does_not_empty_a_fixed_table(db, pipeline):
    make_tables(db, "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE other (id int PRIMARY KEY)", "INSERT INTO t VALUES (1); INSERT INTO other VALUES (9)", "t")
    copy(pipeline, "t")
    await_equal(db, pipeline, "t")
    lose_slot(db, pipeline, "ALTER PUBLICATION p ADD TABLE other")
    pipeline.await_text("gets a change of origin.other after those of origin.t")
    assert rows(db, "t") == ["1"]
    good(pipeline.run("flow", "set", "f", "--set", "payload.partition_of = 'origin.t'"))
    pipeline.until(lambda: rows(db, "t") == ["1", "9"], "the rows of both")


def test_a_repeated_snapshot_empties_a_parent_together_with_its_child(db, pipeline):
    make_tables(db, "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int PRIMARY KEY, p int REFERENCES parent)",
                "INSERT INTO parent VALUES (1), (2); INSERT INTO child VALUES (1, 1)", "parent, child")
    copy(pipeline, "{payload.table}")
    await_equal(db, pipeline, "parent", "child")
    lose_slot(db, pipeline, "DELETE FROM parent WHERE id = 2")
    await_equal(db, pipeline, "parent", "child")


@pytest.mark.parametrize("kind", ["ON DELETE CASCADE", "DEFERRABLE INITIALLY DEFERRED"])
def test_a_child_before_its_parent_makes_the_flow_wait(db, pipeline, kind):
    make_tables(db, f"""CREATE TABLE child (id int PRIMARY KEY, p int); CREATE TABLE parent (id int PRIMARY KEY);
        ALTER TABLE child ADD FOREIGN KEY (p) REFERENCES parent {kind}""", "SELECT", "parent, child")
    copy(pipeline, "{payload.table}")
    pipeline.await_text("the snapshot is complete")
    db.sql("INSERT INTO origin.parent VALUES (1), (2); INSERT INTO origin.child VALUES (1, 1)")
    await_equal(db, pipeline, "parent", "child")
    lose_slot(db, pipeline, "DELETE FROM parent WHERE id = 2; INSERT INTO child SELECT generate_series(2, 5000), 1")
    pipeline.await_text("session_replication_role")
    db.sql(SKIP_FOREIGN_KEYS)
    await_equal(db, pipeline, "parent", "child")


@pytest.mark.parametrize("kind,text", [("", "the copy refuses a truncate"), ("ON DELETE CASCADE", "would change other tables")])
def test_a_truncate_that_concerns_another_copy_makes_the_flow_wait(db, pipeline, kind, text):
    make_tables(db, f"CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (p int REFERENCES parent {kind})", "INSERT INTO parent VALUES (1), (2)", "parent")
    copy(pipeline, "parent")
    await_equal(db, pipeline, "parent")
    db.sql("INSERT INTO child VALUES (1)")
    lose_slot(db, pipeline, "DELETE FROM parent WHERE id = 2")
    pipeline.await_text(text)
    db.sql(SKIP_FOREIGN_KEYS)
    await_equal(db, pipeline, "parent")
    assert rows(db, "child") == ["1"]


def test_an_update_of_a_key_outside_the_replica_identity_makes_the_flow_wait(db, pipeline):
    make_tables(db, "CREATE TABLE t (id int PRIMARY KEY, mail text, n int)", "SELECT", "t")
    db.sql("ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (mail)")
    copy(pipeline, "t")
    pipeline.await_text("the snapshot is complete")
    db.sql("BEGIN; SET search_path = origin; INSERT INTO t VALUES (1, 'a', 0); UPDATE t SET n = 1; UPDATE t SET mail = 'b'; UPDATE t SET n = 2; COMMIT")
    pipeline.await_text("outside the origin's replica identity")
    assert rows(db, "t") == ["1|a|1"]
    db.sql("UPDATE t SET mail = 'b'")
    await_equal(db, pipeline, "t")


def connect_without_secret(db, pipeline):
    """A backup has secrets only if the server has a key for them."""
    good(pipeline.run("connector", "rm", "c", "-y"))
    pipeline.connect(f"postgres://admin@127.0.0.1:{db.port}/postgres", secret=None)


def restore(make_server, backup, *options):
    restored = Pipeline(make_server(jetstream=True))
    good(restored.run("station", "rm", "s", "-y"))
    good(restored.run("restore", backup, *options))
    restored.resume()
    return restored


def change_of_t(op, **more):
    return json.dumps({"op": op, "schema": "origin", "table": "t", "lsn": "0/1"} | more)


def test_a_snapshot_continues_after_a_restore_that_has_lost_nothing(db, pipeline, make_server, tmp_path):
    db.sql("CREATE TABLE t (n int)")
    connect_without_secret(db, pipeline)
    pipeline.write_to("t?format=changes")
    pipeline.produce([change_of_t("read", new={"n": 1})])
    pipeline.await_written()
    good(pipeline.run("backup", tmp_path / "backup"))
    good(pipeline.run("flow", "rm", "f", "-y"))
    restored = restore(make_server, tmp_path / "backup")
    restored.produce([change_of_t("read", new={"n": 2})])
    restored.until(lambda: rows(db, "t") == ["1", "2"], "the rest of the snapshot")


@pytest.mark.parametrize("begins_again,key,skip", [(False, "", 1000), (False, "PRIMARY KEY", "auto"), (True, "", "auto")])
def test_a_restored_snapshot_doubles_no_rows(db, pipeline, make_server, tmp_path, begins_again, key, skip):
    db.sql(f"CREATE TABLE t (n int {key})")
    connect_without_secret(db, pipeline)
    pipeline.write_to("t?format=changes")
    pipeline.pause()
    pipeline.produce([change_of_t("read", new={"n": 1})])
    good(pipeline.run("backup", tmp_path / "backup"))
    pipeline.resume()
    pipeline.produce(change_of_t("read", new={"n": n}) for n in (2, 3))
    pipeline.until(lambda: rows(db, "t") == ["1", "2", "3"], "the rows")
    good(pipeline.run("flow", "rm", "f", "-y"))
    restored = restore(make_server, tmp_path / "backup", "--skip-sequences", skip)
    restored.produce([change_of_t("truncate") if begins_again else change_of_t("insert", new={"n": 0})])
    restored.await_written()
    restored.produce([change_of_t("read", new={"n": 2})])
    if begins_again:
        restored.until(lambda: rows(db, "t") == ["2"], "the new snapshot")
    else:
        restored.await_text("the snapshot continues after a restore")
        assert rows(db, "t") == ["0", "1", "2", "3"]


def test_a_restored_flow_keeps_its_slot_and_applies_no_change_twice(db, pipeline, make_server, tmp_path):
    def insert(n):
        db.sql(f"INSERT INTO origin.t VALUES ({n})")

    make_tables(db, "CREATE TABLE t (n int); ALTER TABLE t REPLICA IDENTITY FULL", "INSERT INTO t VALUES (1), (1)", "t")
    connect_without_secret(db, pipeline)
    good(pipeline.run("flow", "add", "f", "--from", "c:p?snapshot=initial", "--to", "c:t?format=changes"))
    await_equal(db, pipeline, "t")
    slots = db.sql("SELECT slot_name FROM pg_replication_slots")
    db.sql("ALTER TABLE t RENAME TO away")
    insert(2)
    insert(3)
    pipeline.until(lambda: pipeline.info()["lag"] == 2, "two changes in the inbox")
    good(pipeline.run("backup", tmp_path / "backup"))
    db.sql("ALTER TABLE away RENAME TO t")
    await_equal(db, pipeline, "t")
    insert(4)
    await_equal(db, pipeline, "t")
    end = db.sql("SELECT pg_current_wal_lsn()")
    pipeline.until(lambda: db.sql(f"SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots") == "t", "the slot's move")
    pipeline.pause()
    insert(5)
    restored = restore(make_server, tmp_path / "backup")
    await_equal(db, restored, "t")
    restored.await_text("or Thebes was restored")
    assert db.sql("SELECT slot_name FROM pg_replication_slots") == slots


def test_as_a_log_a_resent_dead_letter_is_applied_behind_later_changes(db, pipeline):
    make_tables(db, "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1), (2)", "t")
    copy(pipeline, "t", "--set", "payload.op = CASE WHEN payload.new.id = 1 THEN 'spoilt' ELSE payload.op END", "--as-log")
    pipeline.until(lambda: rows(db, "t") == ["2"], "the second row")
    db.sql("INSERT INTO origin.t VALUES (3)")
    pipeline.until(lambda: rows(db, "t") == ["2", "3"], "a later change")
    good(pipeline.run("flow", "set", "f", "--set", "payload.op = payload.op"))
    good(pipeline.run("dls", "resend", "flow~f", "--all"))
    pipeline.until(lambda: rows(db, "t") == ["1", "2", "3"], "the resent row")


@pytest.mark.parametrize("has_progress", [True, False])
def test_a_computed_table_takes_no_changes_of_a_second_schema(db, pipeline, has_progress):
    make_tables(db, "CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t VALUES (1, 1)", "t")
    db.sql("CREATE SCHEMA b; CREATE TABLE b.t (LIKE t INCLUDING ALL);" + ("" if has_progress else "REVOKE CREATE ON SCHEMA public FROM shop"))
    copy(pipeline, "{payload.table}")
    await_equal(db, pipeline, "t")
    db.sql("ALTER PUBLICATION p ADD TABLE b.t; INSERT INTO b.t VALUES (1, 9); INSERT INTO origin.t VALUES (2, 2)")
    pipeline.until(lambda: "gets a change of b.t" in pipeline.story() or rows(db, "t") != ["1|1"], "the change")
    assert rows(db, "t") == ["1|1"]
    good(pipeline.run("flow", "set", "f", "--where", "payload.schema = 'origin'"))
    db.sql("GRANT CREATE ON SCHEMA public TO shop")
    await_equal(db, pipeline, "t")


def await_row(db, pipeline, row):
    pipeline.until(lambda: row in rows(db, "t"), f"the row {row}")


@pytest.mark.parametrize("ahead_s", [0, 600])
def test_a_restored_source_that_reads_changes_again_applies_each_once(db, make_server, tmp_path, ahead_s):
    """The slot returns to its earlier position, as it may when PostgreSQL crashes. The second server's clock may be behind."""
    clock = Clock(tmp_path / "clock")
    first = Pipeline(make_server(jetstream=True, env=clock.env))
    first.connect(f"postgres://admin@127.0.0.1:{db.port}/postgres", secret=None)
    make_tables(db, "CREATE TABLE t (n int)", "INSERT INTO t VALUES (1)", "t")
    good(first.run("flow", "add", "f", "--from", "c:p?snapshot=initial&slot=own", "--to", "c:t?format=changes"))
    first.await_text("the snapshot is complete")
    db.sql("INSERT INTO origin.t VALUES (1)")
    await_equal(db, first, "t")
    db.sql("SELECT pg_copy_logical_replication_slot('own', 'earlier')")
    good(first.run("backup", tmp_path / "backup"))
    clock.shift(ahead_s)
    for n in (2, 3, 4):
        db.sql(f"INSERT INTO origin.t VALUES ({n})")
        await_row(db, first, str(n))
    good(first.run("flow", "rm", "f", "-y"))
    first.until(lambda: db.psql("SELECT pg_drop_replication_slot('own')").returncode == 0, "the slot's release")
    db.sql("SELECT pg_copy_logical_replication_slot('earlier', 'own'); INSERT INTO origin.t SELECT generate_series(5, 50)")
    restored = restore(make_server, tmp_path / "backup")
    await_row(db, restored, "50")
    assert rows(db, "t") == rows(db, "origin.t")
    restored.await_written()


def test_a_change_without_a_stamp_is_a_dead_letter_while_the_clock_is_behind(db, make_server, tmp_path):
    def insert(pipeline, *numbers):
        pipeline.produce(json.dumps({"op": "insert", "new": {"n": n}}) for n in numbers)
        await_row(db, pipeline, str(numbers[-1]))

    clock = Clock(tmp_path / "clock")
    first = Pipeline(make_server(jetstream=True, env=clock.env))
    first.connect(f"postgres://admin@127.0.0.1:{db.port}/postgres", secret=None)
    db.sql("CREATE TABLE t (n int)")
    first.write_to("t?format=changes")
    insert(first, 1)
    first.await_written()
    good(first.run("backup", tmp_path / "backup"))
    clock.shift(1800)
    insert(first, 2, 3)
    good(first.run("flow", "rm", "f", "-y"))
    restored = restore(make_server, tmp_path / "backup", "--skip-sequences", 0)
    insert(restored, 4, 5)
    restored.await_written(dead_letters=1)
    restored.await_text("clock is behind")
    good(restored.run("dls", "resend", "s", 1, "--overwrite"))
    restored.until(lambda: rows(db, "t") == ["1", "2", "3", "4", "5"], "the resent row")


def test_a_late_change_for_a_table_without_a_key_is_a_dead_letter(db, pipeline):
    db.sql("CREATE TABLE t (n int)")
    pipeline.write_to("t?format=changes")
    for n in (1, 2, 1):
        pipeline.produce([json.dumps({"op": "insert", "new": {"n": n}})], "--header", f"Postgres-Stamp:7:1:5:6:100:{n}")
    pipeline.await_written(dead_letters=1)
    assert rows(db, "t") == ["1", "2"]


@pytest.mark.parametrize("removal", ["DROP TABLE low", "ALTER TABLE t DETACH PARTITION low"])
def test_a_condition_on_the_root_of_a_removed_partition_makes_the_flow_wait(db, pipeline, removal):
    make_tables(db, """CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10);
        CREATE TABLE high PARTITION OF t DEFAULT; CREATE TABLE other (id int)""", "SELECT", "t, other")
    good(pipeline.run("flow", "add", "f", "--from", "c:p?snapshot=never", "--to", "c:t?format=changes", "--where", "payload.partition_of = 'origin.t'"))
    pipeline.await_written()
    pipeline.pause()
    pipeline.until(lambda: db.sql("SELECT active FROM pg_replication_slots") == "f", "the slot's release")
    db.sql(f"SET search_path = origin; INSERT INTO t VALUES (1); INSERT INTO other VALUES (2); {removal}; INSERT INTO t VALUES (11)")
    pipeline.resume()
    pipeline.await_text("needs the field partition_of")
    assert rows(db, "t") == []
    good(pipeline.run("flow", "set", "f", "--where", "payload.partition_of = 'origin.t' OR payload.table = 'low'", "--set", "payload.partition_of = 'origin.t'"))
    pipeline.until(lambda: rows(db, "t") == ["1", "11"], "both rows")


def test_a_truncate_of_one_of_two_partitions_with_one_name_does_not_empty_their_copy(db, pipeline):
    db.sql("""CREATE TABLE t (id int PRIMARY KEY); CREATE SCHEMA b; GRANT USAGE ON SCHEMA b TO shop; SET search_path = origin;
        CREATE TABLE root (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE b.t PARTITION OF root FOR VALUES IN (1);
        CREATE TABLE t PARTITION OF root DEFAULT; INSERT INTO root VALUES (1), (2); CREATE PUBLICATION p FOR TABLE root""")
    copy(pipeline, "{payload.table}")
    await_row(db, pipeline, "2")
    db.sql("TRUNCATE b.t; INSERT INTO origin.root VALUES (3)")
    pipeline.await_text("thebes flow recopy f origin.root")
    assert rows(db, "t") == ["1", "2"]
    good(pipeline.run("flow", "recopy", "f", "origin.root", "-y"))
    pipeline.until(lambda: rows(db, "t") == ["2", "3"], "the fresh copy")
    pipeline.await_written()


def test_json_keeps_the_blanks_around_its_value(db, pipeline):
    values = r"""INSERT INTO origin.t VALUES (' {"a": 1} '), (E'\n1\t'), ('1'), (' null '), ('"x" '), (NULL)"""
    make_tables(db, "CREATE TABLE t (j json); ALTER TABLE t REPLICA IDENTITY FULL", values, "t")
    copy(pipeline, "t")
    pipeline.await_text("the snapshot is complete")
    db.sql(rf"{values}; DELETE FROM origin.t WHERE j::text = E'\n1\t'; INSERT INTO origin.t VALUES ('7')")
    pipeline.until(lambda: db.sql("SELECT count(*) FROM t WHERE j::text = '7'") == "1", "the last row")
    ours, theirs = (db.sql(f"SELECT json_agg(j::text ORDER BY j::text) FROM {table}") for table in ("t", "origin.t"))
    assert ours == theirs
