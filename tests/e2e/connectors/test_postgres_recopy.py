# SPDX-License-Identifier: Apache-2.0
"""`flow recopy` copies one table afresh, and leaves the others alone."""
import asyncio

import nats
import pytest

from brokers import Postgres
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good
from support.replicas import Nodes, leader_of
from test_postgres_copy import Copy

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.xdist_group("postgres-recopy")]

TO = "c:copy.{payload.table}?format=changes"
FAMILY = "CREATE TABLE parent (id int PRIMARY KEY, n int); CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE)"
ROWS = "INSERT INTO parent VALUES (1, 1), (2, 2); INSERT INTO child VALUES (1, 1)"


@pytest.fixture(scope="module")
def server():
    with Postgres() as server:
        server.sql("ALTER SYSTEM SET fsync = off; SELECT pg_reload_conf()")
        yield server


@pytest.fixture
def db(server, pipeline):
    server.sql("""ALTER ROLE shop NOLOGIN; SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'shop';
        SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots; DROP PUBLICATION IF EXISTS p;
        DROP SCHEMA IF EXISTS public, copy, other CASCADE; CREATE SCHEMA public; CREATE SCHEMA copy; CREATE SCHEMA other;
        GRANT ALL ON SCHEMA public, copy, other TO shop; ALTER DEFAULT PRIVILEGES GRANT DELETE, TRUNCATE ON TABLES TO shop;
        ALTER ROLE shop SET session_replication_role = replica; ALTER ROLE shop LOGIN""")
    pipeline.connect(f"postgres://shop@127.0.0.1:{server.port}/postgres")
    return server


def create(db, tables=FAMILY, rows=ROWS, published="TABLES IN SCHEMA public"):
    db.sql(f"{tables}; {rows}; CREATE PUBLICATION p FOR {published}; SET search_path = copy; {tables}")


def start(pipeline, *words, source="c:p?snapshot=initial", to=TO):
    good(pipeline.run("flow", "add", "f", "--from", source, "--to", to, *words))


def await_equal(db, pipeline, *tables):
    def rows(schema):
        return db.sql("".join(f"SELECT t::text FROM {schema}.{name} t ORDER BY 1;" for name in tables))

    pipeline.until(lambda: rows("public") == rows("copy"), f"equal rows in {tables}")


def recopy(pipeline, table, flow="f"):
    good(pipeline.run("flow", "recopy", "-y", flow, table))


def refusal(pipeline, table, flow="f"):
    code, _, err = pipeline.run("flow", "recopy", "-y", flow, table)
    assert code != 0
    return err


@pytest.mark.parametrize("way", ["direct", pytest.param("station", marks=pytest.mark.costly)])
def test_a_recopy_frees_a_waiting_flow_and_keeps_the_other_tables(db, pipeline, way):
    create(db)
    if way == "station":
        good(pipeline.run("flow", "add", "reader", "--from", "c:p?snapshot=initial", "--to", "s"))
    start(pipeline, source="s" if way == "station" else "c:p?snapshot=initial")
    await_equal(db, pipeline, "parent", "child")
    db.sql("""INSERT INTO copy.child VALUES (99, 1); INSERT INTO copy.parent VALUES (99, 0); ALTER TABLE parent ADD brief int;
        UPDATE parent SET n = 5; INSERT INTO child VALUES (2, 2); ALTER TABLE parent DROP brief; DELETE FROM parent WHERE id = 1""")
    pipeline.await_text("brief")

    recopy(pipeline, "parent")
    await_equal(db, pipeline, "parent")
    db.sql("INSERT INTO parent VALUES (3, 3)")
    await_equal(db, pipeline, "parent")
    assert db.sql("SELECT array_agg(id ORDER BY id) FROM copy.child") == "{2,99}"
    assert (pipeline.info()["dead_letters"], pipeline.info()["missed"]) == (0, 0)


@pytest.mark.costly
def test_a_request_skips_no_change_of_a_later_source(db, pipeline):
    create(db)
    good(pipeline.run("flow", "add", "reader", "--from", "c:p?snapshot=initial", "--to", "s"))
    pipeline.messages(3)
    good(pipeline.run("flow", "pause", "reader"))
    start(pipeline, source="c:p?snapshot=never")
    good(pipeline.run("flow", "pause", "f"))
    recopy(pipeline, "parent")
    good(pipeline.run("flow", "set", "f", "--from", "s"))
    good(pipeline.run("flow", "resume", "f"))
    await_equal(db, pipeline, "child", "parent")


@pytest.mark.costly
def test_a_request_is_carried_out_once_also_without_snapshots(db, pipeline):
    def changes(count):
        return [f"{m['headers']['Postgres-Operation']} {m['headers']['Postgres-Table']}" for m in pipeline.messages(count)]

    create(db)
    start(pipeline, source="c:p", to="s")
    pipeline.await_text("created the replication slot")
    pipeline.pause()
    recopy(pipeline, "public.child")
    db.sql("INSERT INTO parent VALUES (3, 3); INSERT INTO child VALUES (2, 3)")
    pipeline.resume()
    assert changes(4) == ["insert parent", "truncate child", "read child", "read child"]
    pipeline.server.again()
    good(pipeline.run("flow", "set", "f", "--description", "later"))
    db.sql("DELETE FROM child WHERE id = 2")
    assert changes(5)[4:] == ["delete child"]
    good(pipeline.run("flow", "set", "f", "--from", "c:p?snapshot=initial"))
    assert changes(11)[5:7] == ["truncate parent", "truncate child"]


@pytest.mark.costly
def test_a_foreign_key_does_not_empty_another_table(db, pipeline):
    db.sql("ALTER ROLE shop RESET session_replication_role")
    create(db)
    start(pipeline)
    await_equal(db, pipeline, "parent", "child")
    db.sql("ALTER TABLE copy.child RENAME TO away; INSERT INTO child VALUES (2, 2)")  # so that one batch has both tables
    pipeline.await_text("there is no table")
    recopy(pipeline, "parent")
    pipeline.await_text("the snapshot copies the table public.parent")
    pipeline.until(lambda: pipeline.info()["lag"] >= 4, "the truncate")
    pipeline.server.again()
    db.sql("ALTER TABLE copy.away RENAME TO child")
    pipeline.await_text("would change other tables by ON DELETE")
    await_equal(db, pipeline, "child")
    db.sql("ALTER ROLE shop SET session_replication_role = replica; UPDATE parent SET n = 7")
    await_equal(db, pipeline, "parent", "child")


@pytest.mark.costly
def test_partitions_are_copied_together_and_wrong_requests_are_refused(db, pipeline):
    db.sql(f"""{FAMILY}; CREATE TABLE other.child (id int PRIMARY KEY); CREATE TABLE sales (id int PRIMARY KEY) PARTITION BY LIST (id);
        CREATE TABLE low PARTITION OF sales FOR VALUES IN (1); CREATE TABLE high PARTITION OF sales DEFAULT; INSERT INTO sales VALUES (1), (2);
        CREATE TABLE copy.sales (id int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE parent, child, other.child, sales""")
    start(pipeline, "--where", "payload.partition_of = 'public.sales'", to="c:copy.sales?format=changes")
    await_equal(db, pipeline, "sales")
    db.sql("ALTER TABLE sales ADD brief int; INSERT INTO sales VALUES (3); ALTER TABLE sales DROP brief")
    pipeline.await_text("brief")
    recopy(pipeline, "sales")
    await_equal(db, pipeline, "sales")

    for table, reason in {"low": "name public.sales", "child": "name one with its schema", "none'; --": "has no table", "parent": "leaves out the truncate"}.items():
        assert reason in refusal(pipeline, table)
    good(pipeline.run("flow", "set", "f", "--where", "", "--set", "payload.partition_of = 'public.sales'"))
    assert "also has the rows of" in refusal(pipeline, "sales")
    db.sql("REVOKE SELECT ON parent FROM shop")
    assert "GRANT SELECT" in refusal(pipeline, "parent")
    good(pipeline.run("flow", "add", "plain", "--from", "s", "--to", "c:copy.sales"))
    assert "only source is PostgreSQL" in refusal(pipeline, "sales", "plain")


@pytest.mark.costly
@pytest.mark.parametrize("published,joining", [("TABLE parent, child", "SET SCHEMA public; ALTER PUBLICATION p ADD TABLE late"),
                                               ("TABLES IN SCHEMA public", "SET SCHEMA public")])
def test_a_table_that_joins_with_rows_is_reported(db, pipeline, published, joining):
    create(db, published=published)
    db.sql("CREATE TABLE other.late (id int PRIMARY KEY); INSERT INTO other.late VALUES (1); CREATE TABLE copy.late (id int PRIMARY KEY); CREATE TABLE copy.born (id int)")
    start(pipeline)
    await_equal(db, pipeline, "parent", "child")
    db.sql(f"CREATE TABLE born (id int); INSERT INTO born VALUES (1); ALTER TABLE other.late {joining}")
    pipeline.await_missed(1, "run thebes flow recopy f public.late")
    recopy(pipeline, "public.late")
    await_equal(db, pipeline, "late", "parent", "child")
    assert pipeline.info()["missed"] == 1


@pytest.mark.bulk
def test_the_other_tables_go_on_during_a_long_copy(db, pipeline):
    """A source with a full inbox neither finishes the copy nor ends its turn. So the sink takes rows slowly until the next turn has begun."""
    create(db, "CREATE TABLE big (id int PRIMARY KEY, body text); CREATE TABLE small (id int PRIMARY KEY, seen int)",
           "INSERT INTO big SELECT i, repeat('x', 100000) FROM generate_series(1, 1000) i")
    db.sql("""CREATE FUNCTION copy.note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.seen = (SELECT count(*) FROM copy.big); RETURN NEW; END';
        CREATE TRIGGER note BEFORE INSERT ON copy.small FOR EACH ROW EXECUTE FUNCTION copy.note(); ALTER TABLE copy.small ENABLE ALWAYS TRIGGER note;
        CREATE TABLE other.delay AS SELECT 0.2 AS seconds; GRANT SELECT ON other.delay TO shop;
        CREATE FUNCTION copy.slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(seconds) FROM other.delay; RETURN NEW; END';
        CREATE TRIGGER slow BEFORE INSERT ON copy.big FOR EACH ROW EXECUTE FUNCTION copy.slow(); ALTER TABLE copy.big ENABLE ALWAYS TRIGGER slow;
        ALTER TABLE copy.big RENAME TO away""")
    start(pipeline, source="c:p?snapshot=never")
    recopy(pipeline, "big")
    pipeline.until(lambda: pipeline.info()["lag"] > 600, "a full inbox")
    db.sql("INSERT INTO small VALUES (1)")
    db.sql("ALTER TABLE copy.away RENAME TO big")
    pipeline.until(lambda: db.sql("""SELECT pid FROM pg_stat_activity JOIN pg_locks USING (pid) WHERE usename = 'shop'
        AND relation = 'public.big'::regclass AND age(backend_xmin) < (SELECT age(xmin) FROM small)"""), "a turn whose snapshot has the insert")
    db.sql("DELETE FROM other.delay")
    pipeline.until(lambda: db.sql("SELECT count(*) FROM copy.big") == "1000", "all rows")
    assert 0 < int(db.sql("SELECT seen FROM copy.small")) < 1000


@pytest.mark.bulk
@pytest.mark.timeout(1800)
def test_recopies_under_writes_and_kills_leave_an_equal_copy(make_server):
    async def find_leader():
        async with await nats.connect([node.url() for node in nodes.nodes]) as nc:
            return nodes[await leader_of(nc, "flow~copy")]

    rows, nodes = 20_000, Nodes(make_server, journal="slot_size: 8MB, slot_count: 4").start()
    with Postgres() as db:
        copy = Copy(nodes.nodes, db, db, rows)
        with copy.under_changes():
            copy.start()
            good(copy.run("flow", "recopy", "-y", "copy", "journal"))  # during the first snapshot
            for table in ("orders", "journal", "orders"):
                copy.await_current_change()
                if table == "orders":
                    db.sql("INSERT INTO public.orders (id, version, notes) VALUES (0, 0, 'only in the copy')")
                good(copy.run("flow", "recopy", "-y", "copy", table))
                copy.await_true("SELECT NOT EXISTS (SELECT FROM orders WHERE id = 0)")
                asyncio.run(find_leader()).again()
                nodes.ready()
            copy.await_current_change()
        copy.await_true(f"SELECT count(*) = {db.sql('SELECT count(*) FROM origin.orders')} FROM orders")
        copy.check_equal()
