# SPDX-License-Identifier: Apache-2.0
"""The snapshot of a PostgreSQL source. A row that is too large for a message stops it at a known place, until the row is shortened."""
import collections
import json
import random
import subprocess

import pytest

from brokers import Postgres
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk, pytest.mark.xdist_group("postgres_snapshot")]

TOO_LARGE = "repeat('x', 2000000)"


@pytest.fixture(scope="module", params=[15, 18])
def db(request):
    with Postgres(request.param) as server:
        server.url = f"postgres://shop@127.0.0.1:{server.port}/postgres"
        yield server


def follow(db, pipeline, name, tables, snapshot="initial"):
    """The publication and the slot have the same name."""
    db.sql(f"CREATE PUBLICATION {name} FOR TABLE {tables}")
    pipeline.connect(db.url)
    pipeline.read_from(f"{name}?slot={name}&snapshot={snapshot}")


def set_snapshot(pipeline, name, value):
    good(pipeline.run("flow", "set", "f", "--from", f"c:{name}?slot={name}&snapshot={value}"))


def changes(pipeline, count=1):
    return [json.loads(m["payload"]) for m in pipeline.messages(count)]


def summary(pipeline, count):
    return [(change["op"], change.get("new", {}).get("id")) for change in changes(pipeline, count)]


def text(row):
    return json.dumps(row, sort_keys=True)


def replay(messages, table, key):
    """Returns the rows that the messages add up to. Each must fit the rows before it. Without a key, `old` is the whole row."""
    rows = collections.defaultdict(list)
    for change in (m for m in messages if m["table"] == table):
        old = {}
        if change["op"] == "truncate":
            rows.clear()
        if change["op"] in ("update", "delete"):
            before = change.get("old") or change["new"]
            found = rows[text([before[name] for name in key or sorted(before)])]
            assert found, f"a row that was not sent: {change}"
            old = found.pop()
        if "new" in change:
            row = old | change["new"]
            found = rows[text([row[name] for name in key or sorted(row)])]
            assert not (key and found), f"a row that was sent before: {change}"
            found.append(row)
    return sorted(text(row) for found in rows.values() for row in found)


def assert_copied(db, pipeline, keys):
    """`keys` has the key of each table. The first table has the column `n`, by which a last change is recognized."""
    pipeline.await_text("the snapshot is complete")
    first = next(iter(keys))
    db.sql(f"UPDATE {first} SET n = -1 WHERE ctid = (SELECT ctid FROM {first} LIMIT 1)")
    pipeline.until(lambda: '"n":-1' in pipeline.run("consume", "s", "--from", pipeline.count())[1], "the last change")
    messages = changes(pipeline)
    assert len({(m["lsn"], m["row"]) for m in messages}) == len(messages)
    for table, key in keys.items():
        assert replay(messages, table, key) == sorted(text(json.loads(line)) for line in db.sql(f"SELECT to_jsonb(t) FROM {table} t").splitlines())
    return messages


def drop_slot(db, pipeline, name):
    pipeline.pause()
    pipeline.until(lambda: db.psql(f"SELECT pg_drop_replication_slot('{name}')").returncode == 0, "the slot's removal")


def test_a_row_that_is_read_looks_like_one_that_is_inserted(db, pipeline):
    values = r"""12345678901234567890.5, 'NaN', true, '2026-01-02 03:04:05Z', '1 day', '{1,2}', '\x00ff', 'ä"', 'null', NULL, '{"a":1,"a":2}'"""
    db.sql(f"""CREATE TABLE "Odd ""name" ("i'd" int PRIMARY KEY, n numeric, f float8, b bool, at timestamptz, span interval, a int[], bytes bytea, gone int,
            note text, nothing jsonb, missing jsonb, twice json, computed int GENERATED ALWAYS AS (1) STORED);
        ALTER TABLE "Odd ""name" DROP gone; INSERT INTO "Odd ""name" VALUES (1, {values})""")
    follow(db, pipeline, "kinds", '"Odd ""name"')
    pipeline.await_count(1)
    db.sql(f"""DELETE FROM "Odd ""name"; INSERT INTO "Odd ""name" VALUES (1, {values})""")
    read, _, insert = changes(pipeline, 3)
    assert (read["op"], read["table"], read["json_nulls"], read["json_texts"]) == ("read", 'Odd "name', ["nothing"], ["twice"])
    assert read["new"]["nothing"] is None and read["new"]["missing"] is None
    assert all(read[field] == insert[field] for field in ("schema", "table", "new", "json_nulls", "json_texts"))
    assert len({m["headers"]["Thebes-Key"] for m in pipeline.messages(3)}) == 1


def test_the_publication_chooses_rows_columns_and_names(db, pipeline):
    db.sql("""CREATE TABLE chosen (id int PRIMARY KEY, secret text); INSERT INTO chosen VALUES (1, 'a'), (2, 'b');
        CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY HASH (id);
        CREATE TABLE even PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE TABLE odd PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 1); INSERT INTO parted VALUES (3), (4), (5);
        CREATE TABLE parent (id int); CREATE TABLE child () INHERITS (parent); INSERT INTO parent VALUES (6); INSERT INTO child VALUES (7);
        CREATE TABLE empty (id int)""")
    follow(db, pipeline, "chosen", "chosen (id) WHERE (id > 1), parted, parent, empty WITH (publish_via_partition_root)")
    pipeline.await_text("the snapshot is complete")
    assert [(m["table"], m["new"]) for m in changes(pipeline, 6)] == [
        (table, {"id": n}) for n, table in enumerate(("chosen", "parted", "parted", "parted", "parent", "child"), 2)]


def test_a_snapshot_waits_rather_than_leave_rows_out(db, pipeline):
    db.sql("CREATE TABLE guarded (id int PRIMARY KEY); INSERT INTO guarded VALUES (1); REVOKE SELECT ON guarded FROM shop")
    follow(db, pipeline, "guarded", "guarded")
    pipeline.await_text("permission denied for table guarded")
    db.sql("INSERT INTO guarded VALUES (2); ALTER TABLE guarded ENABLE ROW LEVEL SECURITY; GRANT SELECT ON guarded TO shop")
    pipeline.await_text("row-level security")
    db.sql("ALTER TABLE guarded DISABLE ROW LEVEL SECURITY")
    assert summary(pipeline, 2) == [("read", 1), ("read", 2)]


def test_an_interrupted_snapshot_adds_up_to_the_tables(db, pipeline):
    """`words` has a key whose order is not that of its bytes, and large values that updates do not send. `bag` has no key, and many equal rows."""
    choose = random.Random(1)
    db.sql(f"""CREATE TABLE numbers (id int PRIMARY KEY, n int, body text);
        CREATE TABLE words (n int, word text COLLATE "und-x-icu", part int, body text, PRIMARY KEY (word, part));
        ALTER TABLE words ALTER body SET STORAGE EXTERNAL;
        CREATE TABLE bag (n int, body text); ALTER TABLE bag REPLICA IDENTITY FULL;
        INSERT INTO numbers SELECT 10 * i, 0, CASE WHEN i IN (500, 1000) THEN {TOO_LARGE} END FROM generate_series(1, 1500) i;
        INSERT INTO words SELECT 0, (ARRAY['a', 'B', 'c', 'D'])[1 + i % 4], i, repeat('w', 2500 * (i % 3 = 0)::int) FROM generate_series(1, 1200) i;
        INSERT INTO words VALUES (0, 'B', 5000, {TOO_LARGE});
        INSERT INTO bag SELECT i % 6 FROM generate_series(1, 1500) i;
        INSERT INTO bag SELECT i, {TOO_LARGE} FROM generate_series(10, 40) i, hashtextextended(ROW(i, {TOO_LARGE})::text COLLATE "C", 0) hash
            ORDER BY abs(hash) LIMIT 1""")
    serial = iter(range(10000, 10 ** 6))

    def write():
        def some(table):
            return f"WHERE ctid IN (SELECT ctid FROM {table} WHERE coalesce(octet_length(body), 0) < 9999 ORDER BY random() LIMIT 1)"

        for _ in range(40):
            db_id, word = choose.randrange(1500) * 10 + choose.randrange(1, 10), choose.choice("aBcD")
            yield f"INSERT INTO numbers VALUES ({db_id}, 0) ON CONFLICT DO NOTHING; DELETE FROM numbers {some('numbers')};"
            yield f"UPDATE numbers SET id = {db_id + 10} {some('numbers')} AND NOT EXISTS (SELECT FROM numbers WHERE id = {db_id + 10});"
            yield f"INSERT INTO words VALUES (0, '{word}', -{next(serial)}); UPDATE words SET word = '{word}', part = -{next(serial)} {some('words')};"
            yield f"INSERT INTO bag VALUES ({choose.randrange(6)}); DELETE FROM bag {some('bag')}; UPDATE bag SET n = {choose.randrange(6)} {some('bag')};"
            yield f"BEGIN; UPDATE numbers SET n = n + 1 {some('numbers')}; UPDATE words SET n = n + 1 {some('words')}; COMMIT;"

    def restart_database():
        db.kill()
        db.start()

    follow(db, pipeline, "busy", "numbers, words, bag")
    for table, row, interrupt in (("numbers", "id = 5000", pipeline.server.again), ("numbers", "id = 10000", restart_database),
                                  ("words", "part = 5000", pipeline.server.again), ("bag", "n >= 10", restart_database)):
        pipeline.await_text(f"the snapshot continues in the table public.{table}")
        interrupt()
        db.sql("".join(write()) + f"UPDATE {table} SET body = NULL WHERE {row};" + "".join(write()))
    messages = assert_copied(db, pipeline, {"numbers": ["id"], "words": ["word", "part"], "bag": None})
    assert {m["op"] for m in messages} == {"read", "insert", "update", "delete"}


def test_a_table_whose_key_changes_is_copied_again(db, pipeline):
    db.sql(f"""CREATE TABLE turned (id int PRIMARY KEY, n int, body text);
        INSERT INTO turned SELECT i, 1000 - i, CASE i WHEN 500 THEN {TOO_LARGE} END FROM generate_series(1, 600) i""")
    follow(db, pipeline, "turned", "turned")
    pipeline.await_text("the snapshot continues in")
    db.sql("BEGIN; UPDATE turned SET body = NULL WHERE id = 500; ALTER TABLE turned DROP CONSTRAINT turned_pkey, ADD PRIMARY KEY (n); COMMIT")
    assert [m["op"] for m in assert_copied(db, pipeline, {"turned": ["n"]})].count("truncate") == 1


def test_a_lost_slot_is_followed_by_a_snapshot_on_request(db, pipeline):
    db.sql("CREATE TABLE lost (id int PRIMARY KEY); INSERT INTO lost VALUES (1)")
    follow(db, pipeline, "lost", "lost")
    pipeline.await_count(1)
    db.sql("INSERT INTO lost VALUES (2)")
    pipeline.await_count(2)
    drop_slot(db, pipeline, "lost")
    db.sql("UPDATE lost SET id = 3 WHERE id = 1")
    pipeline.resume()
    pipeline.await_text("set the option snapshot=when_needed")
    set_snapshot(pipeline, "lost", "when_needed")
    pipeline.await_count(5)
    db.sql("INSERT INTO lost VALUES (4)")
    pipeline.await_count(6)
    pipeline.server.again()
    db.sql("INSERT INTO lost VALUES (5)")
    assert summary(pipeline, 7) == [("read", 1), ("insert", 2), ("truncate", None), ("read", 2), ("read", 3), ("insert", 4), ("insert", 5)]


def test_an_invalidated_slot_is_replaced(db, pipeline):
    db.sql("CREATE TABLE late (id int PRIMARY KEY); INSERT INTO late VALUES (1)")
    follow(db, pipeline, "late", "late", "when_needed")
    pipeline.await_count(1)
    pipeline.pause()
    db.sql("ALTER SYSTEM SET max_slot_wal_keep_size = 0; SELECT pg_reload_conf()")
    pipeline.until(lambda: db.sql("""UPDATE late SET id = 2; SELECT FROM pg_switch_wal(); CHECKPOINT;
        SELECT wal_status FROM pg_replication_slots WHERE slot_name = 'late'""") == "lost", "the slot's invalidation")
    db.sql("ALTER SYSTEM RESET max_slot_wal_keep_size; SELECT pg_reload_conf()")
    pipeline.resume()
    assert summary(pipeline, 3) == [("read", 1), ("truncate", None), ("read", 2)]


def test_a_flow_that_runs_can_be_given_a_snapshot(db, pipeline):
    db.sql("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
    follow(db, pipeline, "later", "later", "never")
    pipeline.until(lambda: db.sql("SELECT active AND confirmed_flush_lsn IS NOT NULL FROM pg_replication_slots WHERE slot_name = 'later'") == "t", "the slot")
    db.sql("INSERT INTO later VALUES (2)")
    pipeline.await_count(1)
    set_snapshot(pipeline, "later", "initial")
    assert summary(pipeline, 4) == [("insert", 2), ("truncate", None), ("read", 1), ("read", 2)]


def test_a_snapshot_waits_for_a_transaction_in_progress(db, pipeline):
    db.sql("CREATE TABLE slow (id int PRIMARY KEY); INSERT INTO slow VALUES (1); SELECT pg_create_logical_replication_slot('slow', 'pgoutput')")
    with subprocess.Popen([db.bin / "psql", "-XAtq", f"host=127.0.0.1 port={db.port} user=admin dbname=postgres"], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True) as session:
        print("BEGIN; INSERT INTO slow VALUES (2) RETURNING id;", file=session.stdin, flush=True)
        assert session.stdout.readline() == "2\n"
        follow(db, pipeline, "slow", "slow")
        pipeline.await_text("the snapshot waits for the end of transactions")
        session.communicate("COMMIT;")
    pipeline.await_count(2)
    db.sql("INSERT INTO slow VALUES (3)")
    assert summary(pipeline, 3) == [("read", 1), ("read", 2), ("insert", 3)]
