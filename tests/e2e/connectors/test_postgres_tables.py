# SPDX-License-Identifier: Apache-2.0
"""Tables of which PostgreSQL sends less than a copy needs, and tables that refuse the usual statements of a sink."""
import json

import pytest

from brokers import Postgres
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.xdist_group("postgres-tables")]

LARGE = "(SELECT string_agg(md5(g || '-' || {}), '') FROM generate_series(1, 200) g)"
ARTICLES = """CREATE TABLE t (id int, status text, body text, PRIMARY KEY (id, status))"""
EVENTS = """CREATE TABLE t (id int, day int, note text) PARTITION BY LIST (day); CREATE TABLE t1 PARTITION OF t (PRIMARY KEY (id)) FOR VALUES IN (1);
    CREATE TABLE t2 PARTITION OF t (PRIMARY KEY (id)) FOR VALUES IN (2); CREATE TABLE t3 PARTITION OF t DEFAULT; ALTER TABLE t3 REPLICA IDENTITY FULL"""
GENERATED = "CREATE TABLE t (shop int, doc jsonb, n int, id text GENERATED ALWAYS AS (doc->>'id') STORED, PRIMARY KEY (shop, id))"


@pytest.fixture(scope="module")
def server():
    with Postgres() as server:
        server.sql("ALTER SYSTEM SET fsync = off; SELECT pg_reload_conf()")
        yield server


@pytest.fixture
def db(server, pipeline):
    """The empty schemas `origin` and `public`."""
    server.sql("""SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'shop';
        SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots; DROP PUBLICATION IF EXISTS p;
        DROP SCHEMA IF EXISTS public, origin CASCADE; CREATE SCHEMA public; CREATE SCHEMA origin; GRANT ALL ON SCHEMA public, origin TO shop;
        ALTER DEFAULT PRIVILEGES GRANT DELETE ON TABLES TO shop; ALTER ROLE shop SET session_replication_role = replica""")
    pipeline.connect(f"postgres://shop@127.0.0.1:{server.port}/postgres?sslmode=disable")
    return server


def write(db, statements):
    db.sql(f"SET search_path = origin; {statements}")


def start(db, pipeline, tables, rows="SELECT", published="", to="c:{payload.table}?format=changes"):
    db.sql(f"{tables}; SET search_path = origin; {tables}; {rows}; CREATE PUBLICATION p FOR TABLE t {published}")
    good(pipeline.run("flow", "add", "f", "--from", "c:p?snapshot=initial", "--to", to))
    pipeline.await_text("the snapshot is complete")


def rows(db, table="t"):
    return db.sql(f"SELECT * FROM {table} t ORDER BY t::text").splitlines()


def await_equal(db, pipeline, condition="true"):
    pipeline.until(lambda: rows(db) == rows(db, f"(SELECT * FROM origin.t WHERE {condition})"), "equal tables")
    pipeline.await_written()


def await_trouble(pipeline, part):
    pipeline.until(lambda: part in pipeline.info().get("trouble", ""), f"a wait for {part!r}")
    assert pipeline.info()["failed"] == 0


def start_articles(db, pipeline):
    start(db, pipeline, ARTICLES, f"INSERT INTO t SELECT i, 'draft', {LARGE.format('i')} FROM generate_series(1, 4) i", "WHERE (status = 'public')")


def test_rows_that_enter_a_row_filter_keep_their_large_values(db, pipeline):
    start_articles(db, pipeline)
    write(db, """BEGIN; UPDATE t SET status = 'public'; DELETE FROM t WHERE id = 4;
        UPDATE t SET id = 5 WHERE id = 1; UPDATE t SET id = 1 WHERE id = 2; UPDATE t SET id = 6 WHERE id = 5; COMMIT""")
    await_equal(db, pipeline, "status = 'public'")
    assert db.sql("SELECT string_agg(id || ':' || length(body), ' ' ORDER BY id) FROM t") == "1:6400 3:6400 6:6400"


@pytest.mark.bulk
def test_a_row_whose_large_values_cannot_be_read_makes_the_flow_wait(db, pipeline):
    start_articles(db, pipeline)
    write(db, "REVOKE SELECT ON t FROM shop; UPDATE t SET status = 'public' WHERE id = 1")
    await_trouble(pipeline, "no large values for a row that enters a row filter")
    assert rows(db) == []


def test_changes_of_partitions_find_their_rows_or_say_why_not(db, pipeline):
    start(db, pipeline, EVENTS, "INSERT INTO t VALUES (1, 1, 'a'), (2, 1, 'b'), (3, 2, 'c'), (4, 3, NULL), (4, 3, 'd'), (9, 1, 'x'), (9, 2, 'y')",
          "WITH (publish_via_partition_root = true)")
    write(db, "DELETE FROM t WHERE id = 1 OR note IS NULL; UPDATE t SET note = 'e' WHERE id IN (2, 4); UPDATE t SET id = 5 WHERE id = 3")
    await_equal(db, pipeline)
    write(db, "DELETE FROM t WHERE id = 9 AND day = 2")
    await_trouble(pipeline, "no single row has these old values")
    assert db.sql("SELECT count(*) FROM t WHERE id = 9") == "2"


def test_a_table_with_a_generated_key_and_a_rule_is_copied(db, pipeline):
    start(db, pipeline, f"{GENERATED}; ALTER TABLE t REPLICA IDENTITY FULL; CREATE RULE r AS ON UPDATE TO t DO ALSO NOTIFY t",
          "INSERT INTO t SELECT 1, jsonb_build_object('id', i), 0 FROM generate_series(1, 20) i")
    write(db, """UPDATE t SET n = 1 WHERE id < '2'; UPDATE t SET doc = '{"id": "new"}' WHERE id = '2'; DELETE FROM t WHERE id = '3'""")
    await_equal(db, pipeline)


@pytest.mark.bulk
def test_a_delete_by_a_part_of_a_generated_key_takes_no_other_row(db, pipeline):
    start(db, pipeline, GENERATED, """INSERT INTO t VALUES (1, '{"id": 1}', 0), (2, '{"id": 1}', 0), (2, '{"id": 2}', 0)""")
    write(db, "UPDATE t SET n = 1; DELETE FROM t WHERE shop = 1")
    await_equal(db, pipeline)
    write(db, "DELETE FROM t WHERE id = '2'")
    await_trouble(pipeline, "only a part of the key")
    assert len(rows(db)) == 2
    good(pipeline.run("flow", "recopy", "-y", "f", "origin.t"))
    await_equal(db, pipeline)


@pytest.mark.bulk
def test_a_document_with_many_members_reaches_a_computed_table(db, pipeline):
    start(db, pipeline, "CREATE TABLE t (id int PRIMARY KEY, doc jsonb)", "INSERT INTO t SELECT 1, jsonb_object_agg('k' || g, g % 10) FROM generate_series(1, 70000) g")
    await_equal(db, pipeline)


@pytest.mark.bulk
def test_a_table_may_be_named_like_the_row_of_a_conflict(db, pipeline):
    db.sql("CREATE TABLE excluded (id int PRIMARY KEY, n int)")
    pipeline.produce(['{"id": 1, "n": 1}', '{"id": 1, "n": 2}'])
    pipeline.write_to("excluded?key=id")
    pipeline.await_written()
    assert rows(db, "excluded") == ["1|2"]


@pytest.mark.parametrize("tables,published", [(GENERATED, ""), ("CREATE TABLE t (shop int, doc jsonb, id serial, PRIMARY KEY (shop, id))", "(shop, doc)")],
                         ids=["generated", "column_list"])
def test_rows_with_a_part_of_their_key_get_no_key(db, pipeline, tables, published):
    start(db, pipeline, tables, """INSERT INTO t VALUES (1, '{"id": 1}')""", f"{published} WITH (publish = 'insert')", to="s")
    write(db, """INSERT INTO t VALUES (1, '{"id": 2}')""")
    assert ["Thebes-Key" in message["headers"] for message in pipeline.messages(2)] == [False, False]
    pipeline.await_text("only a part of the key of table origin.t, so its rows get no Thebes-Key")


@pytest.mark.parametrize("rule", ["", pytest.param("CREATE RULE r AS ON INSERT TO t DO ALSO NOTIFY t", marks=pytest.mark.bulk)], ids=["plain", "rule"])
def test_null_is_a_value_of_the_key_of_rows(db, pipeline, rule):
    db.sql(f"CREATE TABLE t (shop text, coupon text, total int, note text, UNIQUE (shop, coupon)); {rule}")
    keys = [("a", None), ("a", "x"), (None, None), ("b", None)]
    pipeline.produce(json.dumps({"shop": shop, "coupon": coupon, "total": total, **({"note": "first"} if total == 1 else {})})
                     for total in (1, 2) for shop, coupon in keys)
    pipeline.write_to("t?key=shop,coupon")
    pipeline.await_written()
    assert sorted(rows(db)) == ["a|x|2|first", "a||2|first", "b||2|first", "||2|first"]


@pytest.mark.bulk
def test_a_copy_keeps_rows_apart_that_have_null_in_its_key(db, pipeline):
    start(db, pipeline, "CREATE TABLE t (mail text UNIQUE, n int); ALTER TABLE t REPLICA IDENTITY FULL", "INSERT INTO t VALUES (NULL, 1), (NULL, 2), ('a', 3), (NULL, 4)",
          to="c:t?format=changes&key=mail")
    write(db, "UPDATE t SET n = 10 WHERE n = 1; UPDATE t SET mail = NULL WHERE n = 3; UPDATE t SET mail = 'b' WHERE n = 2; DELETE FROM t WHERE n = 4")
    await_equal(db, pipeline)


def test_a_copy_advances_its_sequences_on_request(db, pipeline):
    start(db, pipeline, """CREATE TABLE t (id serial PRIMARY KEY, down int GENERATED ALWAYS AS IDENTITY (INCREMENT -1), ahead serial)""",
          "INSERT INTO t SELECT FROM generate_series(1, 5); SELECT setval('public.t_ahead_seq', 100)", to="c:t?format=changes&sequences=advance")
    pipeline.await_text("GRANT SELECT, UPDATE ON SEQUENCE")
    db.sql("GRANT SELECT, UPDATE ON ALL SEQUENCES IN SCHEMA public TO shop")
    write(db, "INSERT INTO t DEFAULT VALUES; DELETE FROM t WHERE id IN (1, 6)")
    await_equal(db, pipeline)
    assert db.sql("INSERT INTO t DEFAULT VALUES RETURNING *") == "7|-7|101"
