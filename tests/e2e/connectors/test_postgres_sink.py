# SPDX-License-Identifier: Apache-2.0
"""The PostgreSQL sink against versions 15 and 18: bad messages, trouble of the database, partial updates, changes and computed tables."""
import contextlib
import json
import subprocess

import pytest

from brokers import Postgres
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good, lines

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk, pytest.mark.xdist_group("postgres-sink")]


@pytest.fixture(scope="module", params=[15, 18])
def server(request):
    with Postgres(version=request.param) as server:
        yield server


@pytest.fixture
def db(server, pipeline):
    """An empty schema `public`, in which the connector's role has all rights."""
    server.sql("""SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'shop';
        SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots; ALTER ROLE shop RESET ALL;
        DROP SCHEMA IF EXISTS public, origin CASCADE; CREATE SCHEMA public; GRANT ALL ON SCHEMA public TO shop;
        ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO shop""")
    pipeline.connect(f"postgres://shop@localhost:{server.port}/postgres")
    return server


@contextlib.contextmanager
def transaction(db, sql):
    """Keeps a transaction open after these statements. Yields a function that runs more."""
    def run(more):
        print(f"{more};\n\\echo done", file=psql.stdin, flush=True)
        while (line := psql.stdout.readline()) != "done\n":
            assert line

    with subprocess.Popen([db.bin / "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", f"host=127.0.0.1 port={db.port} user=admin dbname=postgres"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as psql:
        run(f"BEGIN; {sql}")
        yield run


def produce(pipeline, *rows):
    pipeline.produce(map(json.dumps, rows))


def trigger(table, body, when="TRIGGER check_it BEFORE INSERT", each="FOR EACH ROW"):
    return f"""CREATE FUNCTION {table}_check() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN {body}; RETURN NEW; END$$;
        CREATE {when} ON {table} {each} EXECUTE FUNCTION {table}_check();"""


def await_lock(db, pipeline):
    pipeline.until(lambda: db.sql("SELECT count(*) FROM pg_locks WHERE NOT granted") == "1", "the sink's wait for a lock")


def ids(db, table="t"):
    return [int(n) for n in db.sql(f"SELECT id FROM {table} ORDER BY id").split()]


def test_settings_of_the_role_do_not_change_arrays_or_refuse_xml(db, pipeline):
    db.sql("CREATE TABLE t (a text[], x xml); ALTER ROLE shop SET array_nulls = off; ALTER ROLE shop SET xmloption = document")
    produce(pipeline, {"a": '{NULL,"NULL"}', "x": "text<b/>"})
    pipeline.write_to("t")
    pipeline.await_written()
    assert db.sql("SELECT a, x FROM t") == '{NULL,"NULL"}|text<b/>'


def test_a_resent_dead_letter_replaces_a_row_only_on_request(db, pipeline):
    def letters():
        return lines(pipeline.run("dlq", "ls", "s", "--json"))

    db.sql("CREATE TABLE t (id int PRIMARY KEY, price int CONSTRAINT cheap CHECK (price < 100))")
    produce(pipeline, {"id": 1, "price": 100}, {"id": 2, "price": 200}, {"id": 1, "price": 5})
    pipeline.write_to("t?key=id")
    pipeline.await_written(dead_letters=2)
    db.sql("ALTER TABLE t DROP CONSTRAINT cheap")

    good(pipeline.run("dlq", "resend", "s", "--all"))
    pipeline.until(lambda: ["--overwrite" in letter["reason"] for letter in letters()] == [True], "the refusal")
    assert db.sql("SELECT * FROM t ORDER BY id").split() == ["1|5", "2|200"]

    good(pipeline.run("dlq", "resend", "s", letters()[0]["id"], "--overwrite"))
    pipeline.until(lambda: not letters(), "the overwrite")
    pipeline.until(lambda: db.sql("SELECT * FROM t ORDER BY id").split() == ["1|100", "2|200"], "the replaced row")


def test_a_time_is_written_as_a_time(db, pipeline):
    db.sql("""ALTER ROLE shop SET timezone = 'Asia/Tokyo'; CREATE DOMAIN moment AS timestamp;
        CREATE TABLE t (id int, at timestamptz, plain moment, day date, times timestamptz[], took interval, seconds numeric, sent timestamptz)""")
    times = ["0001-01-01 00:00:00", "1971-06-17 23:59:59.5", "2026-03-01 01:55:01", "9999-12-31 23:00:00"]
    produce(pipeline, *({"id": n, "at": at, "sent": 1772330101000} for n, at in enumerate(times)))
    edits = [*(f"{name} = payload.at::timestamp" for name in ("at", "plain", "day", "seconds")), "times = [payload.at::timestamp, NULL]", "took = -INTERVAL '26 hours'"]
    good(pipeline.run("flow", "add", "f", "--from", "s", "--to", "c:t", *(word for edit in edits for word in ("--set", f"payload.{edit}"))))
    pipeline.await_written()
    assert db.sql("""SET timezone = 'UTC'; SET datestyle = ISO; SELECT at::timestamp FROM t WHERE plain = at::timestamp AND day = at::date AND times = ARRAY[at, NULL] AND
        took = '-26 hours' AND seconds = extract(epoch FROM at) AND sent = '2026-03-01 01:55:01' ORDER BY id""").splitlines()[-4:] == times


def test_times_of_avro_and_of_aggregates_are_written_as_times(db, pipeline):
    db.sql("CREATE TABLE t (day date, at timestamp, opens time); CREATE TABLE months (key date PRIMARY KEY, last date)")
    types = {"day": ("int", "date"), "at": ("long", "timestamp-micros"), "opens": ("int", "time-millis")}
    schema = {"type": "record", "name": "R", "fields": [{"name": name, "type": {"type": kind, "logicalType": unit}} for name, (kind, unit) in types.items()]}
    good(pipeline.run("schema", "add", "r", "-", "--type", "avro", input=json.dumps(schema)))
    good(pipeline.run("schema", "attach", "r", "s"))
    produce(pipeline, {"day": 400, "at": 1_000_001, "opens": 30_600_000})
    good(pipeline.run("flow", "add", "f", "--from", "s", "--to", "c:t", "--set", "payload = json(payload)"))
    good(pipeline.run("flow", "add", "months", "--from", "s", "--to", "c:months?key=key", "--window", "none", "--group-by", "truncate_time(payload.day, 'month')",
                      "--select", "last = max(payload.day)"))
    pipeline.await_written()
    assert db.sql("SET datestyle = ISO; SELECT * FROM t") == "1971-02-05|1970-01-01 00:00:01.000001|08:30:00"
    assert pipeline.until(lambda: db.sql("SET datestyle = ISO; SELECT * FROM months"), "the result") == "1971-02-01|1971-02-05"


def test_any_error_of_a_type_an_extension_or_a_trigger_makes_a_dead_letter(db, pipeline):
    db.sql("""CREATE EXTENSION hstore; CREATE SCHEMA origin; CREATE TABLE origin.hidden ();
        CREATE TABLE t (id int, code text, run text, c regclass, p regproc, r regrole, h hstore, q tsquery, j jsonb, v varchar(2));
        ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (id >= 0);"""
           + trigger("t", "IF NEW.code <> '' THEN RAISE 'refused' USING ERRCODE = NEW.code; END IF; IF NEW.run <> '' THEN EXECUTE NEW.run; END IF"))
    codes = ["P0001", "AB123", "XX000", "0A000", "08006", "25006", "28000", "40001", "40P01", "42501", "42P01", "53100", "55P03", "57014", "57P01", "58030"]
    bad = [{"code": code} for code in codes] + [{"run": "SELECT FROM missing"}, {"run": "SELECT missing()"}, {"run": "VACUUM"}, {"id": -1}]
    bad += [{"c": "missing"}, {"c": "a.b.c"}, {"c": "origin.hidden"}, {"p": "missing"}, {"r": "missing"}, {"h": "a=>"}, {"q": "a b &"}, {"j": "\0"}, {"v": "abc"}]
    produce(pipeline, *(row for n, fields in enumerate(bad) for row in ({"id": n} | fields, {"id": n})))
    pipeline.write_to("t")
    pipeline.await_written(dead_letters=len(bad))
    assert ids(db) == list(range(len(bad)))
    produce(pipeline, {"id": 99, "code": "40001"})  # alone in its batch
    pipeline.await_written(dead_letters=len(bad) + 1)


def test_a_trigger_that_is_broken_for_some_rows_makes_dead_letters(db, pipeline):
    db.sql("CREATE SCHEMA origin; CREATE TABLE origin.hidden (); CREATE TABLE t (id int PRIMARY KEY);" + trigger("t", """CASE NEW.id
        WHEN 0 THEN PERFORM FROM missing; WHEN 1 THEN PERFORM missing(); WHEN 3 THEN PERFORM NEW.missing; WHEN 5 THEN PERFORM FROM origin.hidden;
        ELSE END CASE"""))
    produce(pipeline, *({"id": n} for n in range(6)))
    pipeline.write_to("t")
    pipeline.await_written(dead_letters=4)
    assert ids(db) == [2, 4]


def test_trouble_of_the_database_makes_the_flow_wait(db, pipeline):
    def reloaded(statement):
        return f"ALTER SYSTEM {statement}; SELECT pg_reload_conf(); SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'shop'"

    db.sql("""CREATE TABLE t (id int PRIMARY KEY, n serial, filler int); CREATE TABLE audit (id int); GRANT USAGE ON t_n_seq TO shop;
        ALTER ROLE shop SET temp_file_limit = 0; ALTER ROLE shop SET work_mem = 64; CREATE TABLE size AS SELECT 1 AS n;
        CREATE FUNCTION helper(int) RETURNS int RETURN 1;"""
           + trigger("t", "INSERT INTO audit VALUES (NEW.id); PERFORM helper(NEW.n), count(*) FROM generate_series(1, (SELECT n FROM size))"))
    troubles = [
        ("REVOKE INSERT ON t FROM shop", "permission denied for table t", "GRANT INSERT ON t TO shop"),
        ("REVOKE USAGE ON t_n_seq FROM shop", "permission denied for sequence", "GRANT USAGE ON t_n_seq TO shop"),
        ("REVOKE INSERT ON audit FROM shop", "permission denied for table audit", "GRANT INSERT ON audit TO shop"),
        ("ALTER TABLE audit RENAME TO away", '"audit" does not exist', "ALTER TABLE away RENAME TO audit"),
        ("ALTER TABLE t RENAME TO away", "there is no table t", "ALTER TABLE away RENAME TO t"),
        ("ALTER TABLE t DROP CONSTRAINT t_pkey", "no unique or exclusion constraint", "ALTER TABLE t ADD PRIMARY KEY (id)"),
        ("ALTER TABLE t ENABLE ROW LEVEL SECURITY", "no policy", "ALTER TABLE t DISABLE ROW LEVEL SECURITY"),
        ("ALTER SEQUENCE t_n_seq MAXVALUE 9999; SELECT setval('t_n_seq', 9999)", "maximum value", "ALTER SEQUENCE t_n_seq NO MAXVALUE"),
        ("UPDATE size SET n = 100000", "temp_file_limit", "UPDATE size SET n = 1"),
        (reloaded("SET default_transaction_read_only = on"), "read-only", reloaded("RESET default_transaction_read_only")),
        (trigger("audit", "PERFORM NEW.missing"), 'no field "missing"', "DROP TRIGGER check_it ON audit"),
        ("ALTER FUNCTION helper RENAME TO away", "function helper(integer) does not exist", "ALTER FUNCTION away RENAME TO helper"),
        (trigger("t", "RAISE 'closed today'", each="").replace("_check", "_shut").replace("check_it", "shut"), "closed today", "DROP TRIGGER shut ON t"),
    ]
    pipeline.write_to("t?key=id")
    for n, (cause, text, cure) in enumerate(troubles):
        db.sql(cause)
        produce(pipeline, {"id": 2 * n, "filler": 0}, {"id": 2 * n + 1, "filler": 0})
        pipeline.await_text(text)
        db.sql(cure)
        pipeline.await_written()
    assert ids(db) == list(range(2 * len(troubles)))


@pytest.mark.parametrize("setting,text", [("lock_timeout = 500", "lock timeout"), ("statement_timeout = 2000", "statement timeout"),
                                          ("default_transaction_isolation = serializable", "could not serialize")])
def test_a_locked_row_makes_the_flow_wait(db, pipeline, setting, text):
    db.sql(f"CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0); ALTER ROLE shop SET {setting}")
    produce(pipeline, {"id": 1, "n": 1}, {"id": 2, "n": 1})
    with transaction(db, "UPDATE t SET n = 0 WHERE id = 2") as run:
        pipeline.write_to("t?key=id")
        if "serializable" in setting:
            await_lock(db, pipeline)
            run("COMMIT")
        pipeline.await_text(text)
    pipeline.await_written()
    assert db.sql("SELECT n FROM t").split() == ["1", "1"]


def test_a_deadlock_makes_the_flow_wait(db, pipeline):
    # The trigger takes its lock only when the other transaction waits, so the sink closes the cycle.
    db.sql("CREATE TABLE t (id int); CREATE SEQUENCE attempts; GRANT USAGE ON attempts TO shop;" + trigger("t", """
        IF nextval('attempts') = 1 THEN
            PERFORM pg_advisory_xact_lock(2);
            WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted) LOOP PERFORM pg_sleep(0.01); END LOOP;
            PERFORM pg_advisory_xact_lock(1);
        END IF"""))
    produce(pipeline, {"id": 1})
    with transaction(db, "SET deadlock_timeout = '1h'; SELECT pg_advisory_xact_lock(1)") as run:
        pipeline.write_to("t")
        pipeline.until(lambda: db.sql("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'") == "2", "the sink's lock")
        run("SELECT pg_advisory_xact_lock(2)")
    pipeline.await_text("deadlock detected")
    pipeline.await_written()
    assert ids(db) == [1]


def test_deferred_constraints_see_the_rows_together(db, pipeline):
    db.sql("CREATE TABLE t (id int PRIMARY KEY, parent int REFERENCES t DEFERRABLE INITIALLY DEFERRED);"
           + trigger("t", "IF NEW.id = 99 THEN RAISE 'late' USING ERRCODE = '40001'; END IF", "CONSTRAINT TRIGGER late AFTER INSERT",
                     "DEFERRABLE INITIALLY DEFERRED FOR EACH ROW"))
    pairs = [row for n in range(0, 20, 2) for row in ({"id": n, "parent": n + 1}, {"id": n + 1})]
    produce(pipeline, pairs[0], {"id": "x"}, *pairs[1:6], {"id": 50, "parent": 51}, *pairs[6:14], {"id": 99}, *pairs[14:])
    pipeline.write_to("t")
    pipeline.await_written(dead_letters=3)
    assert ids(db) == list(range(20))


def test_a_partial_update_needs_no_other_columns(db, pipeline):
    db.sql("""CREATE DOMAIN word AS text NOT NULL;
        CREATE TABLE t (id int PRIMARY KEY, a text NOT NULL, w word, n int, m int CHECK (m IS NOT NULL), place int GENERATED ALWAYS AS IDENTITY, j json, b bytea)""")
    whole = {"a": "a", "w": "w", "n": 1, "m": 1}
    produce(pipeline, {"id": 1} | whole, {"id": 1, "n": 2, "place": 7}, {"id": 1}, {"id": 2, "n": 2}, {"id": 1, "j": ["\0", None], "b": "\\x00ff"},
            {"id": 3, "j": None} | whole, {"id": 3, "a": None})
    pipeline.write_to("t?key=id")
    pipeline.await_written(dead_letters=2)
    assert db.sql("SELECT id, a, w, n, m, place = 7, j, b FROM t ORDER BY id").splitlines() == ['1|a|w|2|1|f|["\\u0000", null]|\\x00ff', "3|a|w|1|1|f||"]


def test_views_and_partitioned_tables_take_rows(db, pipeline):
    db.sql("""CREATE TABLE t (id int PRIMARY KEY, a text NOT NULL, n int) PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (9);
        CREATE VIEW v AS SELECT *, n + 1 AS next FROM t WHERE n > 0 WITH CHECK OPTION""")
    produce(pipeline, *({"to": to} | row for to, n in (("t", 1), ("v", 2)) for row in ({"id": n, "a": to, "n": 1}, {"id": n, "n": 2}, {"id": 9, "a": "", "n": 1})),
            {"to": "v", "id": 3, "a": "", "n": 0}, {"to": "v", "id": 3, "a": "", "next": 0})
    pipeline.write_to("{payload.to}?key=id&unknown=ignore")
    pipeline.await_written(dead_letters=4)
    assert db.sql("SELECT * FROM t ORDER BY id").split() == ["1|t|2", "2|v|2"]


@pytest.mark.parametrize("columns,keys", [("id", ["1", '{"id":2}', '["public","t",{"id":3}]']),
                                          ("id,name", ['{"name":"a","id":1}', '{"id":2,"name":"a"}', '["s","t",{"id":3,"name":"a"}]'])])
def test_a_tombstone_deletes_its_row(db, pipeline, columns, keys):
    db.sql(f"CREATE TABLE t (id int, name text, PRIMARY KEY ({columns})); INSERT INTO t SELECT generate_series(1, 4), 'a'")
    good(pipeline.run("station", "add", "keyed", "--retention", "key"))
    good(pipeline.run("flow", "add", "f", "--from", "keyed", "--to", f"c:t?key={columns}"))
    good(pipeline.run("produce", "keyed", "--key", keys[1].replace("2", "4"), ""))
    pipeline.await_written(dead_letters=1)
    good(pipeline.run("flow", "set", "f", "--to", f"c:t?key={columns}&tombstones=delete"))
    for key in [*keys, "1 OR true"]:
        good(pipeline.run("produce", "keyed", "--key", key, ""))
    pipeline.until(lambda: pipeline.info()["failed"] == 2, "the last tombstone")
    pipeline.await_written(dead_letters=1)
    assert ids(db) == []  # the change has made the flow read the first tombstone again
    assert "needs key=" in pipeline.run("flow", "set", "f", "--to", "c:t?tombstones=delete")[2]


def test_a_filter_deletes_rows_or_is_refused(db, pipeline):
    db.sql("CREATE TABLE t (key text PRIMARY KEY, id int)")
    totals = ("flow", "add", "f", "--from", "s", "--window", "none", "--group-by", "payload.name", "--select",
              "id = sum(payload.n)", "--having", "payload.id > 0")
    assert "add &tombstones=delete" in pipeline.run(*totals, "--to", "c:t?key=key")[2]
    good(pipeline.run(*totals, "--to", "c:t?key=key&tombstones=delete"))
    names = ["plain", "42", 'a "b"', " c", "stays"]
    pipeline.produce(json.dumps({"name": name, "n": n}) for n, name in enumerate(names, 1))
    pipeline.until(lambda: ids(db) == [1, 2, 3, 4, 5], "the rows")
    pipeline.produce(json.dumps({"name": name, "n": -9}) for name in names[:-1])
    pipeline.until(lambda: ids(db) == [5], "the deletes")

    good(pipeline.run("station", "add", "keyed", "--retention", "key"))
    for remedy, *options in (("row filter", "--to", "c:t?format=changes", "--where", "payload.new.id > 1"),
                             ("row filter", "--to", "c:t?format=changes", "--where", "payload.table = 't' AND payload.op <> 'delete'"),
                             ("row filter", "--to", "c:t_{payload.new.id}?format=changes"),
                             ("format=changes", "--to", "keyed"), ("format=changes", "--to", "c:u?key=id")):
        code, _, err = pipeline.run("flow", "add", "g", "--from", "c:p", *options)
        assert code == 1 and remedy in err and "--as-log" in err, err


def test_a_message_chooses_its_table(db, pipeline):
    db.sql("CREATE SCHEMA origin; GRANT USAGE ON SCHEMA origin TO shop; CREATE TABLE origin.t (id int);"
           "CREATE TABLE closed (id int); REVOKE ALL ON closed FROM shop; CREATE TABLE thebes_progress (id int);"
           'CREATE TABLE "x""; --" (id int);' + "".join(f"CREATE TABLE t{n} (id int);" for n in range(300)))
    missing = ["missing", "closed", "thebes_progress", "origin.t", "pg_class", "t1; DROP TABLE t2", "t1" + " " * 70]
    produce(pipeline, *({"id": n, "kind": kind} for n, kind in enumerate([*missing, 'x"; --'])), {"id": 0},
            *({"id": n, "kind": f"t{n % 300}"} for n in range(600)))
    pipeline.write_to("{payload.kind}?unknown=ignore")
    pipeline.await_written(dead_letters=len(missing) + 1)
    assert (ids(db, '"x""; --"'), ids(db, "origin.t")) == ([len(missing)], [])
    assert db.sql("".join(f"SELECT sum(id) FROM t{n};" for n in range(300))).split() == [str(2 * n + 300) for n in range(300)]


def test_a_flow_can_let_messages_choose_the_schema(db, pipeline):
    db.sql("CREATE SCHEMA origin; GRANT USAGE ON SCHEMA origin TO shop; CREATE TABLE origin.t (id int PRIMARY KEY); CREATE TABLE t (id int PRIMARY KEY)")
    produce(pipeline, *({"op": "insert", "schema": schema, "table": "t", "new": {"id": n}} for n, schema in enumerate(["origin", "public", "missing"])))
    pipeline.write_to("{payload.schema}.{payload.table}?format=changes")
    pipeline.await_text("thebes group give-up")
    assert (ids(db, "origin.t"), ids(db)) == ([0], [1])


TABLES = {
    "kinds": """id bigint PRIMARY KEY, n numeric, f float8, j json, jb jsonb, d public.document, b bytea, a int[], at timestamptz, v varchar(3),
        "odd ""name" text, twice numeric GENERATED ALWAYS AS (n * 2) STORED""",
    "large": "id int PRIMARY KEY, n int, body text NOT NULL, mail text UNIQUE",
    "counted": "id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, place int GENERATED ALWAYS AS IDENTITY, n int",
    "keyless": "n int, j json, p point, place int GENERATED ALWAYS AS IDENTITY",
    "twins": "n int",
    "parents": "id int PRIMARY KEY",
    "children": "id int PRIMARY KEY, parent int REFERENCES parents ON DELETE CASCADE",
}
CHANGES = r"""
    INSERT INTO twins VALUES (7); TRUNCATE twins; INSERT INTO parents VALUES (1); INSERT INTO children VALUES (1, 1); TRUNCATE parents, children;
    INSERT INTO twins SELECT i % 2 FROM generate_series(1, 20) i;
    DELETE FROM twins WHERE ctid = (SELECT min(ctid) FROM twins); UPDATE twins SET n = 5 WHERE ctid = (SELECT min(ctid) FROM twins);
    INSERT INTO parents VALUES (2), (3); INSERT INTO children VALUES (2, 2), (3, 3); DELETE FROM parents WHERE id = 2;
    INSERT INTO kinds VALUES (9007199254740993, 12345678901234567890.1234567890, '-0', '{"a":  "\u0000"}', 'null', '{"a": 1}', '\x00ff', '{1,NULL}', now(), 'ä"\', ''),
        (2, 'NaN', 'Infinity', '{"a":1,"a":2}', '"text"', '"text"', '', '{}', 'infinity', NULL, NULL), (3, NULL, 1e-300, 'null', NULL, 'null', NULL, NULL, NULL, '', '');
    INSERT INTO kinds (id, jb) SELECT i, (repeat('[', i) || repeat(']', i))::jsonb FROM generate_series(125, 130) i;
    INSERT INTO kinds (id, j, n) VALUES (4, '"\ud800"', 1e1500), (5, '1e999999999', 0);
    INSERT INTO kinds (id, n) SELECT i, i FROM generate_series(10, 99) i; UPDATE kinds SET n = n + 1 WHERE id % 2 = 0; DELETE FROM kinds WHERE id > 50 AND id < 80;
    INSERT INTO large SELECT i, 0, repeat(i::text, 5000), i FROM generate_series(1, 4) i; UPDATE large SET n = 1;
    UPDATE large SET id = 9 WHERE id = 1; UPDATE large SET id = 1 WHERE id = 2; UPDATE large SET id = 2 WHERE id = 9;
    UPDATE large SET mail = 'x' WHERE id = 3; DELETE FROM large WHERE id = 3; UPDATE large SET mail = 'x' WHERE id = 4;
    INSERT INTO counted (n) SELECT generate_series(1, 20); UPDATE counted SET n = -n; UPDATE counted SET id = DEFAULT WHERE id = 1;
    UPDATE counted SET place = DEFAULT WHERE id > 5;
    INSERT INTO keyless VALUES (1, 'null', '(1,2)'), (1, NULL, '(1,2)'), (2, '[ 1 ]', NULL); UPDATE keyless SET n = 3 WHERE j IS NOT NULL;
    UPDATE keyless SET place = DEFAULT WHERE j IS NULL; DELETE FROM keyless WHERE p IS NULL;"""


def make_tables(db):
    """Makes the tables in the schemas `origin` and `public`."""
    definitions = "".join(f"CREATE TABLE {name} ({columns});" for name, columns in TABLES.items())
    db.sql(f"""CREATE DOMAIN document AS jsonb; {definitions} CREATE SCHEMA origin; SET search_path = origin; {definitions}
        ALTER TABLE large ALTER body SET STORAGE EXTERNAL; ALTER TABLE keyless REPLICA IDENTITY FULL; ALTER TABLE twins REPLICA IDENTITY FULL;
        DROP PUBLICATION IF EXISTS everything; CREATE PUBLICATION everything FOR TABLES IN SCHEMA origin""")


def dump(db, schema):
    return {name: db.sql(f"SELECT t::text FROM {schema}.{name} t ORDER BY 1").splitlines() for name in TABLES}


def test_changes_make_equal_tables_also_when_they_are_repeated(db, pipeline):
    make_tables(db)
    good(pipeline.run("flow", "add", "changes", "--from", "c:everything", "--to", "s"))
    pipeline.until(lambda: db.sql("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'") == "1", "replication")
    db.sql(f"SET search_path = origin; {CHANGES} INSERT INTO parents VALUES (99)")
    pipeline.until(lambda: any('"table":"parents"' in m["payload"] and '"id":99' in m["payload"] for m in pipeline.messages()), "the last change")
    good(pipeline.run("flow", "rm", "changes", "-y"))
    # The last transaction commits after the server has stopped, so its messages come again.
    db.sql(trigger("parents", "IF NEW.id = 99 THEN PERFORM pg_advisory_xact_lock(1); END IF"))
    with transaction(db, "SELECT pg_advisory_xact_lock(1)"):
        pipeline.write_to("{payload.table}?format=changes")
        await_lock(db, pipeline)
        pipeline.freeze()
    pipeline.until(lambda: 99 in ids(db, "parents"), "the commit")
    pipeline.server.again()
    pipeline.await_written()
    assert dump(db, "public") == dump(db, "origin")
    db.sql("TRUNCATE " + ", ".join(TABLES))
    good(pipeline.run("flow", "set", "f", "--start", "all", "-y"))
    pipeline.until(lambda: 99 in ids(db, "parents"), "the second copy")
    assert dump(db, "public") == dump(db, "origin")


def test_changes_without_the_table_of_progress(db, pipeline):
    def change(op, **more):
        return {"op": op, "table": "t"} | more

    db.sql("REVOKE CREATE ON SCHEMA public FROM shop; CREATE TABLE t (id int, n int, body text NOT NULL)")
    changes = [change("read", new={"id": 1, "n": 0, "body": "a"}), change("update", old={"id": 1}, new={"id": 2, "n": 1}, unchanged=["body"]),
               change("insert", new={"id": 1, "n": 2, "body": "b"}), change("delete", old={"id": 5})]
    produce(pipeline, *changes, *changes[1:], change("update", new={"id": 7, "n": 1}, unchanged=["body"]), change("delete", old={}), change("drop"),
            change("truncate", table="thebes_progress"))
    pipeline.write_to("t?format=changes", "--as-log")
    pipeline.await_text("has no primary key, so a repeat would double its rows")
    db.sql("ALTER TABLE t ADD PRIMARY KEY (id)")
    pipeline.await_written(dead_letters=3)
    assert db.sql("SELECT * FROM t ORDER BY id").splitlines() == ["1|2|b", "2|1|a"]
    pipeline.await_text("lacks the row that this change updates")


def test_a_copy_can_skip_foreign_keys_and_triggers(db, pipeline):
    db.sql("ALTER ROLE shop SET session_replication_role = replica; CREATE TABLE t (id int PRIMARY KEY, parent int REFERENCES t);" + trigger("t", "RAISE 'no'"))
    produce(pipeline, {"op": "read", "new": {"id": 1, "parent": 2}}, {"op": "read", "new": {"id": 2, "parent": None}})
    pipeline.write_to("t?format=changes")
    pipeline.await_written()
    assert ids(db) == [1, 2]


def test_a_bad_change_leaves_its_neighbours_in_order(db, pipeline):
    db.sql("CREATE TABLE t (id int PRIMARY KEY, n int CHECK (n % 500 <> 7))")
    produce(pipeline, *({"op": "update", "lsn": "0/1", "new": {"id": n % 100, "n": n}} for n in range(3000)))
    pipeline.write_to("t?format=changes", "--as-log")
    pipeline.await_written(dead_letters=6)
    assert db.sql("SELECT n FROM t ORDER BY id").split() == [str(n) for n in range(2900, 3000)]


@pytest.mark.parametrize("spoilt, reason", [({"n": "text"}, "message 2 fails"), ({"n": -1}, "check constraint"),
                                            ({"n": 2, "other": 1}, "other")], ids=["edit", "constraint", "column"])
def test_no_change_overtakes_one_that_fails(db, pipeline, spoilt, reason):
    def values():
        return db.sql("SELECT n FROM t").split()

    db.sql("CREATE TABLE t (id int PRIMARY KEY, n int CHECK (n > 0))")
    produce(pipeline, *({"op": "insert", "new": {"id": 1, **row}} for row in ({"n": 1}, spoilt, {"n": 3})))
    pipeline.write_to("t?format=changes", "--set", "payload.new.n = payload.new.n + 0")
    pipeline.until(lambda: (info := pipeline.info())["state"] == "waiting" and info["lag"] == 2, "the wait")
    assert reason in pipeline.story() and "thebes group give-up" in pipeline.story()
    assert (values(), pipeline.info()["dead_letters"]) == (["1"], 0)

    good(pipeline.run("group", "give-up", "s", "flow~f", 2))
    pipeline.await_written(dead_letters=1)
    good(pipeline.run("flow", "set", "f", "--set", "payload.new.n = 2", "--remove", "payload.new.other"))
    good(pipeline.run("dlq", "resend", "s", "--all"))
    pipeline.await_text("--overwrite")
    assert values() == ["3"]
    good(pipeline.run("dlq", "resend", "s", 1, "--overwrite"))
    pipeline.until(lambda: values() == ["2"], "the confirmed change")


def test_a_copy_waits_for_the_definitions_of_its_origin(db, pipeline):
    db.sql("CREATE SCHEMA origin; CREATE TABLE origin.t (id int PRIMARY KEY, a int); CREATE PUBLICATION drifting FOR TABLE origin.t")
    good(pipeline.run("flow", "add", "f", "--from", "c:drifting?snapshot=never", "--to", "c:{payload.table}?format=changes"))
    pipeline.until(lambda: db.sql("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'") == "1", "replication")
    db.sql("""BEGIN; SET search_path = origin; INSERT INTO t VALUES (1, 1), (2, 2); UPDATE t SET a = 3 WHERE id = 2;
        ALTER TABLE t RENAME a TO b; INSERT INTO t VALUES (4, 4); COMMIT""")
    for text, cure in [("there is no table t", "CREATE TABLE t (id int, a int)"), ("the update has no old values", "ALTER TABLE t ADD PRIMARY KEY (id)"),
                       ("has renamed its column a to b", "ALTER TABLE t RENAME a TO b")]:
        pipeline.await_text(text)
        db.sql(cure)
    pipeline.until(lambda: 4 in ids(db), "the last row")
    pipeline.await_written()
    assert db.sql("SELECT * FROM t ORDER BY id").split() == ["1|1", "2|3", "4|4"]
