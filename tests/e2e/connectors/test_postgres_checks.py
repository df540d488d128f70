# SPDX-License-Identifier: Apache-2.0
"""`connector test` and `flow add` name the settings and tables of PostgreSQL that the manual warns about, and their remedies work."""
import json
import re
import subprocess

import pytest

from brokers import PgBouncer, Postgres, Standby
from pipeline import Pipeline
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good
from support.harness import until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.xdist_group("postgres-checks")]

T = "CREATE TABLE t (id int PRIMARY KEY, n int, body text)"
P = "CREATE PUBLICATION p FOR TABLE t"
PARTS = "CREATE TABLE t (id int, day int) PARTITION BY LIST (day); CREATE TABLE t1 PARTITION OF t (PRIMARY KEY (id)) DEFAULT"
RUN = "the statement in the finding"
COPY = "t?format=changes"
# The objects, the resource, whether the test fails, a part of the finding, and the remedy.
FINDINGS = [
    (f"{T}; {P}; ALTER ROLE shop NOREPLICATION", "p", True, "may not replicate", RUN),
    (f"{T}; {P}; REVOKE SELECT ON t FROM shop", "p?snapshot=initial", True, "the snapshot cannot read table public.t", RUN),
    (f"{T}; {P}; REVOKE USAGE ON SCHEMA public FROM shop", "p?snapshot=initial", True, "USAGE ON SCHEMA", RUN),
    (f"{T}; {P}; ALTER TABLE t ENABLE ROW LEVEL SECURITY", "p?snapshot=initial", True, "row security", RUN),
    (f"{T}; {P}; SELECT pg_create_physical_replication_slot('mine')", "p?slot=mine", True, "not one of pgoutput", "SELECT pg_drop_replication_slot('mine')"),
    (f"{T}; {P}; SELECT pg_create_physical_replication_slot('s' || i) FROM generate_series(1, 20) i", "p", True, "max_replication_slots",
     "SELECT pg_drop_replication_slot('s1')"),
    (f"{T}; {P}; SELECT pg_create_physical_replication_slot('s' || i) FROM generate_series(1, 19) i", "p?snapshot=initial", False, "a second replication slot",
     "SELECT pg_drop_replication_slot('s1')"),
    (f"{T}; {P}; SELECT pg_create_logical_replication_slot('thebes_old', 'pgoutput')", "p", False, "thebes_old is not being read", RUN),
    (f"{T}; {P} WITH (publish = 'insert, update')", "p", False, "leaves out each delete, truncate", RUN),
    (f"CREATE TABLE t (id int); {P}", "p", False, "has no replica identity", RUN),
    (f"CREATE TABLE t (id int PRIMARY KEY DEFERRABLE); {P}", "p", False, "has no replica identity", RUN),
    (f"{T}; {P} (n)", "p", False, "does not cover the replica identity", "ALTER PUBLICATION p SET TABLE t (id, n)"),
    (f"{T}; {P} WHERE (n > 0)", "p", False, "reads the column n", RUN),
    (f"{T}; {P} WHERE (id > 0)", "p", False, "without its large values", RUN),
    (f"CREATE TABLE t (mail text, id text GENERATED ALWAYS AS (lower(mail)) STORED PRIMARY KEY); {P}", "p", False, "the key has a generated column", RUN),
    (f"{PARTS}; {P}", "p", False, "lose partition_of", "ALTER TABLE t1 REPLICA IDENTITY FULL; ALTER PUBLICATION p SET (publish_via_partition_root = true)"),
    (f"{PARTS}; {P} WITH (publish_via_partition_root = true)", "p", False, "partition public.t1 differs", RUN),

    (f"{T}; ALTER ROLE shop SET default_transaction_read_only = on", "t?key=id", True, "read-only", "ALTER ROLE shop RESET default_transaction_read_only"),
    (f"{T}; ALTER TABLE t ENABLE ROW LEVEL SECURITY", "t?key=id", True, "no policy", RUN),
    (T, "t?key=code", True, "has no column code", "ALTER TABLE t ADD code int UNIQUE"),
    (T, "t?key=n,body", True, "needs a unique index", RUN),
    (T, "t", False, "can get rows twice", RUN),
    (f"{T}; ALTER TABLE t ADD thebes_id text", "t", False, "can get rows twice", RUN),
    (f"{T}; ALTER TABLE t ADD thebes_id text UNIQUE; REVOKE SELECT ON t FROM shop", "t", True, "cannot recognize repeats", RUN),
    (f"{T}; ALTER TABLE t ADD place serial", "t?key=id", False, "USAGE ON SEQUENCE", RUN),
    (f"{T}; ALTER TABLE t ADD place serial", f"{COPY}&sequences=advance", True, "sequences=advance needs a privilege", RUN),
    (f"{T}; ALTER TABLE t ADD place serial", COPY, False, "set sequences=advance", "ALTER TABLE t DROP place"),
    (f"{T}; ALTER TABLE t ADD place serial; GRANT ALL ON t_place_seq TO shop; INSERT INTO t (id, place) VALUES (1, 7)", f"{COPY}&sequences=advance", False,
     "has rows already", RUN),
    (f"{T}; ALTER TABLE t ADD place serial; GRANT ALL ON t_place_seq TO shop; ALTER SEQUENCE t_place_seq CYCLE", f"{COPY}&sequences=advance", False, "cycles",
     "ALTER SEQUENCE t_place_seq NO CYCLE"),
    (f"{T}; CREATE SEQUENCE invoices", f"{COPY}&sequences=advance", False, "public.invoices numbers no column", "DROP SEQUENCE invoices"),
    (f"{T}; REVOKE CREATE ON SCHEMA public FROM shop", COPY, False, "cannot create the table thebes_progress", RUN),
    (f"{T}; CREATE TABLE thebes_progress (); REVOKE UPDATE ON thebes_progress FROM shop", COPY, True, "cannot record its progress", RUN),
    ("CREATE TABLE t (id int)", COPY, False, "REPLICA IDENTITY FULL", "ALTER TABLE t ADD PRIMARY KEY (id)"),
    (f"{T}; CREATE TABLE child (id int REFERENCES t)", COPY, False, "the foreign keys of table public.t", RUN),
    (f"{T}; CREATE TRIGGER g BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger(); CREATE RULE r AS ON UPDATE TO t DO ALSO NOTIFY t",
     COPY, False, "the triggers and rules of", RUN),
    (f"{T}; ALTER TABLE t ADD CONSTRAINT sign CHECK (n > 0) NOT VALID", COPY, False, "NOT VALID", "ALTER TABLE t DROP CONSTRAINT sign"),
]
# The objects of the origin, those of the copy, more words of `flow add`, and a part of the only warning.
TO_COPY = "c:copy.{payload.table}?format=changes"
COMPARISONS = [
    (T, T, [TO_COPY], None),
    (f"{T}; CREATE TABLE u (id int PRIMARY KEY)", T, [TO_COPY], "there is no table copy.u"),
    (f"{T}; CREATE TABLE u (id int PRIMARY KEY)", T, [TO_COPY, "--where", "payload.table <> 'u'"], None),
    (f"{T}; CREATE TABLE u (id int PRIMARY KEY)", T, ["c:copy.t?format=changes"], "would get the changes of origin.t and origin.u"),
    (f'{T}; CREATE TABLE "a.b" (id int PRIMARY KEY)', T, [TO_COPY], "need a flow with a fixed target"),
    (T, f"{T}; ALTER TABLE t DROP body", [TO_COPY], "lacks the column body"),
    (T, f"{T}; ALTER TABLE t DROP body", [TO_COPY, "--remove", "payload.new.body"], None),
    (T, f"{T}; ALTER TABLE t ADD code int NOT NULL", [TO_COPY], "no value for the column code"),
    (f"{T}; ALTER TABLE t ADD twice int GENERATED ALWAYS AS (2 * n) STORED", f"{T}; ALTER TABLE t ADD twice int", [TO_COPY], "the origin generates it"),
    (T, "CREATE TABLE t (id int, n int PRIMARY KEY, body text)", [TO_COPY], "the column n of the key of table copy.t is not in the replica identity"),
    (T, T, ["c:{payload.schema}.{payload.table}?format=changes"], "c:{payload.schema}.{payload.table}: table origin.t is its own origin"),
    (T, T, ["c:copy.t?key=id", "--as-log"], "set format=changes"),
]


@pytest.fixture(scope="module")
def server():
    with Postgres() as server:
        server.sql("ALTER SYSTEM SET fsync = off; ALTER SYSTEM SET max_slot_wal_keep_size = '1GB'; SELECT pg_reload_conf()")
        yield server


def reset(db):
    db.sql("""SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'shop';
        SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots; ALTER ROLE shop RESET ALL; ALTER ROLE shop REPLICATION NOBYPASSRLS;
        DROP PUBLICATION IF EXISTS p; DROP SCHEMA IF EXISTS public, origin, copy CASCADE; CREATE SCHEMA public; CREATE SCHEMA origin; CREATE SCHEMA copy;
        GRANT ALL ON SCHEMA public, origin, copy TO shop; ALTER DEFAULT PRIVILEGES GRANT DELETE ON TABLES TO shop""")


def connect(pipeline, *servers):
    pipeline.connect(f"postgres://shop@{','.join(f'127.0.0.1:{db.port}' for db in servers)}/postgres?sslmode=disable")


@pytest.fixture
def db(server, pipeline):
    reset(server)
    connect(pipeline, server)
    return server


def findings(pipeline, resource):
    """Returns whether the test has failed, and its failure and warnings."""
    code, out, _ = pipeline.run("connector", "test", f"c:{resource}", "--json")
    result = json.loads(out)
    assert (code == 0) == result["success"]
    return code != 0, [result["failure"], *result["warnings"]] if code else result["warnings"]


def warnings_of(pipeline, *words):
    """The checks have a time limit, so the flow is saved until they have ended."""
    def save():
        warnings = json.loads(good(pipeline.run(*commands.pop(0) if commands else ("flow", "set", "f", "--description", "again"), "--json"))).get("warnings", [])
        return not any("in time" in warning for warning in warnings) and [warnings]

    commands = [("flow", "add", "f", *words)]
    return until(save, "the end of the checks", 180, 0)[0]


def check_finding(db, pipeline, objects, resource, fails, part, remedy):
    reset(db)
    db.sql(objects)
    has_failed, texts = findings(pipeline, resource)
    found = [text for text in texts if part in text]
    assert (has_failed, len(found)) == (fails, 1), (objects, texts)
    db.sql(re.split("[Rr]un:? ", found[0])[-1] if remedy is RUN else remedy)
    assert findings(pipeline, resource) == (False, []), objects


@pytest.mark.costly
def test_each_finding_ends_with_its_remedy(db, pipeline):
    for case in FINDINGS:
        check_finding(db, pipeline, *case)


@pytest.mark.costly
def test_flow_add_compares_a_copy_with_its_origin(db, pipeline):
    for origin, copy, words, part in COMPARISONS:
        reset(db)
        db.sql(f"SET search_path = copy; {copy}; SET search_path = origin; {origin}; CREATE PUBLICATION p FOR TABLES IN SCHEMA origin")
        warnings = warnings_of(pipeline, "--from", "c:p", "--to", *words)
        assert len(warnings) == bool(part) and all(part in warning for warning in warnings), (origin, copy, warnings)
        good(pipeline.run("flow", "rm", "f", "-y"))


def test_a_flow_is_stored_with_the_warnings_of_both_ends(db, pipeline, tmp_path):
    db.sql(f"CREATE TABLE t (id int); {P}; CREATE TABLE copy.t (id int PRIMARY KEY); CREATE TABLE copy.child (id int REFERENCES copy.t)")
    source, sink = warnings_of(pipeline, "--from", "c:p", "--to", TO_COPY)
    assert source.startswith("c:p: table public.t has no replica identity") and "session_replication_role" in sink
    db.sql("INSERT INTO t VALUES (1)")

    until(lambda: "no replica identity" in pipeline.run("flow", "set", "f", "--description", "a copy")[2], "a warning of the command")
    assert "warnings" not in json.loads(good(pipeline.run("flow", "pause", "f", "--json")))
    files = (tmp_path / f"{number}.yaml" for number in range(100))

    def apply():
        path = next(files)
        path.write_text(json.dumps({"flows": {"g": {"from": ["s"], "to": "c:t", "description": path.name}}}))
        return "can get rows twice" in pipeline.run("apply", "-f", path)[2]

    until(apply, "a warning of apply")


def test_a_pooled_session_stays_as_its_application_has_left_it(server, pipeline):
    state = "SELECT name, setting FROM pg_settings WHERE source = 'session' UNION ALL SELECT name, '' FROM pg_prepared_statements"
    reset(server)
    server.sql(f"{T}; {P}; ALTER TABLE t ADD place serial; GRANT ALL ON t_place_seq TO shop")
    with PgBouncer(server) as pool:
        pipeline.connect(pool.url())
        pool.sql("SET lock_timeout = '7s'; PREPARE own AS SELECT 1")
        before = pool.sql(state)
        assert findings(pipeline, "t?key=id")[0] is False and "pooler" in str(findings(pipeline, "p"))
        pipeline.produce(json.dumps({"op": "delete", "old": {"id": n - 1}} if n % 3 == 0 else {"op": "insert", "new": {"id": n}}) for n in range(1, 31))
        pipeline.write_to(f"{COPY}&sequences=advance")
        pipeline.await_written()
        assert (pool.sql("SELECT count(*) FROM t"), pool.sql(state)) == ("10", before)


@pytest.mark.costly
def test_a_check_that_the_role_cannot_see_says_so(db, pipeline):
    db.sql(f"{T}; {P}")
    with subprocess.Popen([db.bin / "psql", "-Xq", f"host=127.0.0.1 port={db.port} user=admin dbname=postgres"], stdin=subprocess.PIPE, text=True) as writer:
        print("BEGIN; INSERT INTO t VALUES (1);", file=writer.stdin, flush=True)
        hidden, = until(lambda: findings(pipeline, "p")[1], "a warning")
        assert "cannot see" in hidden
        db.sql(hidden.split("run ")[-1])
        until(lambda: "end it" in str(findings(pipeline, "p")), "the age of the transaction", pause=1)
    db.sql("REVOKE pg_read_all_stats FROM shop")


@pytest.mark.costly
def test_no_value_uses_a_sequence_up(db, pipeline):
    columns = {  # the definition, the values of three rows, and the next number
        "marked": ("int GENERATED BY DEFAULT AS IDENTITY UNIQUE", (5, 2**31 - 1, 2**31 - 9), 6),
        "small": ("smallint GENERATED BY DEFAULT AS IDENTITY", (2**15 - 1, 7, 3), 8),
        "narrow": ("smallint DEFAULT nextval('wide')", (9, 2**15 - 1, 2), 10),
        "digits": ("numeric(4) DEFAULT nextval('long')", (9999, 12, 2), 13),
        "falling": ("bigint GENERATED BY DEFAULT AS IDENTITY (INCREMENT -1) UNIQUE", (-4, -2**63, 8), -5),
        "cycling": ("int GENERATED BY DEFAULT AS IDENTITY (MAXVALUE 50 CYCLE)", (1, 50, 20), 21),
        "striding": ("int GENERATED BY DEFAULT AS IDENTITY (MAXVALUE 50 INCREMENT 10)", (11, 45, 1), 21),
        "ending": ("int GENERATED BY DEFAULT AS IDENTITY (MAXVALUE 1000)", (990, 993, 996), 997),
    }
    db.sql(f"""CREATE SEQUENCE wide; CREATE SEQUENCE long; CREATE TABLE t (id int PRIMARY KEY, {", ".join(f"{name} {c[0]}" for name, c in columns.items())});
        GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO shop""")
    pipeline.write_to("t?key=id&sequences=advance")
    for rows in ([{"id": n} | {name: c[1][n] for name, c in columns.items()} for n in range(3)], [{"id": 3} | {name: 0 for name in columns}]):
        pipeline.produce(map(json.dumps, rows))  # the second write finds the markers in the indexes
        pipeline.await_written()
    assert json.loads(db.sql("INSERT INTO t (id) VALUES (9) RETURNING to_json(t)")) == {"id": 9} | {name: c[2] for name, c in columns.items()}
    assert "would be used up" in pipeline.story()


@pytest.mark.bulk
def test_changes_from_several_partitions_get_a_warning(db, pipeline):
    db.sql(T)
    good(pipeline.run("station", "add", "wide", "--partitions", "2"))
    assert ["one partition" in warning for warning in warnings_of(pipeline, "--from", "wide", "--to", f"c:{COPY}")] == [True]


@pytest.mark.bulk
def test_a_server_that_cannot_replicate_is_named_and_the_flow_waits_for_it(pipeline):
    with Postgres() as db:
        db.sql(f"{T}; {P}; ALTER SYSTEM SET wal_level = replica; ALTER SYSTEM SET max_wal_senders = 0")
        db.stop()
        db.start()
        connect(pipeline, db)
        has_failed, texts = findings(pipeline, "p")
        assert has_failed and [re.search("wal_level|max_wal_senders|max_slot_wal_keep_size", text)[0] for text in texts] == [
            "wal_level", "max_wal_senders", "max_slot_wal_keep_size"]
        assert findings(pipeline, "") == (False, texts)
        assert warnings_of(pipeline, "--from", "c:p?snapshot=initial", "--to", "s") == [f"c:p: {text}" for text in texts]

        db.sql("INSERT INTO t VALUES (1); ALTER SYSTEM RESET ALL")
        db.stop()
        db.start()
        pipeline.await_count(1)


@pytest.mark.bulk
@pytest.mark.parametrize("version,parts", [(15, ["before PostgreSQL 17"]), (18, ["synchronized_standby_slots", "sync_replication_slots = on"])])
def test_the_settings_of_a_fail_over_are_checked_on_each_server(make_server, version, parts):
    with Postgres(version) as db:
        db.sql(f"{T}; {P}; ALTER SYSTEM SET max_slot_wal_keep_size = '1GB'; SELECT pg_reload_conf()")
        with Standby(db) as standby:
            if version >= 17:
                standby.sql("ALTER SYSTEM SET sync_replication_slots = off; SELECT pg_reload_conf()")
                db.sql("ALTER SYSTEM SET synchronized_standby_slots = ''; SELECT pg_reload_conf()")
            alone, both = Pipeline(make_server(jetstream=True)), Pipeline(make_server(jetstream=True))
            connect(alone, db)
            connect(both, standby, db)
            until(lambda: "the URL names one host" in str(findings(alone, "p")), "the warning of one host")
            assert ("cannot see whether the standby" in str(findings(both, "p"))) == (version >= 17)
            db.sql("GRANT pg_read_all_settings TO shop")
            until(lambda: standby.sql("SELECT pg_has_role('shop', 'pg_read_all_settings', 'USAGE')") == "t", "the grant")
            texts = findings(both, "p")[1]
            assert [part in text for part, text in zip(parts, texts, strict=True)] == [True] * len(parts), texts
        assert "accepts no connection" in findings(both, "p")[1][-1]


@pytest.mark.bulk
def test_the_source_does_not_take_the_place_of_the_synchronous_standby(pipeline):
    def states():
        return db.sql("SELECT string_agg(application_name || ' ' || sync_state, ', ' ORDER BY application_name) FROM pg_stat_replication")

    with Postgres() as db:
        db.sql(f"{T}; {P}")
        connect(pipeline, db)
        pipeline.read_from("p?slot=own")
        pipeline.until(lambda: states() == "thebes async", "the source")
        with Standby(db):  # it comes second, so PostgreSQL would choose the source
            db.sql("ALTER SYSTEM SET synchronous_standby_names = '*'; SELECT pg_reload_conf()")
            pipeline.await_text("synchronous_standby_names has *")
            assert "synchronous_standby_names has *" in str(findings(pipeline, "p"))
            lsn = db.sql("INSERT INTO t VALUES (1); SELECT pg_current_wal_lsn()")
            pipeline.until(lambda: db.sql(f"SELECT confirmed_flush_lsn >= '{lsn}' FROM pg_replication_slots WHERE slot_name = 'own'") == "t", "the slot's move")
            pipeline.until(lambda: states() == "thebes async, walreceiver sync", "the real standby")

            db.sql("ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (Thebes, other)'; SELECT pg_reload_conf()")
            pipeline.await_text("synchronous_standby_names lists thebes")
            db.sql("CREATE TABLE unpublished ()")
