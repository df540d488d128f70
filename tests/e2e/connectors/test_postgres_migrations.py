# SPDX-License-Identifier: Apache-2.0
"""After a migration of its origin a copy is equal, or its flow waits with the statement that mends it."""
import json
import re

import pytest

from brokers import Postgres
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.xdist_group("postgres-migrations")]

TABLE = """CREATE TYPE state AS ENUM ('new', 'paid');
    CREATE TABLE t (id int PRIMARY KEY, tenant int NOT NULL DEFAULT 1, total numeric(8,2), state state, at timestamp(0), note varchar(4) NOT NULL DEFAULT '')"""
ROWS = "INSERT INTO t (id, total, state, at) SELECT n, 1.5, 'new', '2026-01-01' FROM generate_series(1, 3) n"
WIDER_KEY = "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (tenant, id); INSERT INTO t (id, tenant) VALUES (1, 2)"
HELD = """ALTER TYPE state ADD VALUE 'held' BEFORE 'paid'; UPDATE t SET state = 'held'; UPDATE t SET state = 'paid' WHERE id = 1;
    INSERT INTO t (id, state) VALUES (7, 'held'); DELETE FROM t WHERE id = 7"""
TOUCH = "UPDATE t SET total = 2 WHERE id = 1"


def bulk(*values, id):
    return pytest.param(*values, id=id, marks=pytest.mark.bulk)


@pytest.fixture(scope="module")
def server():
    with Postgres() as server:
        server.sql("ALTER SYSTEM SET fsync = off; CREATE DATABASE origin; ALTER SYSTEM SET max_slot_wal_keep_size = '1GB'; SELECT pg_reload_conf()")
        yield server


class Copy:
    """The flow `f` copies the table `t` of the database `origin`, with the rights that the manual lists."""

    def __init__(self, db, pipeline):
        self.db, self.pipeline = db, pipeline

    def origin(self, sql):
        return self.db.sql(f"\\c origin\n{sql}")

    def start(self, options="", own="SELECT", both="SELECT", target="t"):
        self.origin(f"{TABLE}; {both}; {ROWS}; GRANT SELECT ON t TO shop; CREATE PUBLICATION p FOR TABLE t")
        self.db.sql(f"{TABLE}; {both}; GRANT SELECT, INSERT, UPDATE, DELETE, TRUNCATE ON t TO shop; {own}")
        good(self.pipeline.run("flow", "add", "f", "--from", "origin:p?snapshot=initial", "--to", f"c:{target}?format=changes{options}"))

    def assert_warnings(self, *parts):
        """The checks have a time limit, so the flow is saved until they have ended."""
        def save():
            warnings = json.loads(good(self.pipeline.run("flow", "set", "f", "--description", "again", "--json"))).get("warnings", [])
            return not any("ended in time" in warning for warning in warnings) and [[warning for warning in warnings if warning.startswith("c:")]]

        warnings = self.pipeline.until(save, "the end of the checks")[0]
        assert len(warnings) == len(parts) and all(part in warning for part, warning in zip(parts, warnings)), warnings

    def await_equal(self, table="t"):
        rows = f"SELECT to_jsonb(t) FROM {table} t ORDER BY 1"
        self.pipeline.until(lambda: self.db.sql(rows) == self.origin(rows), "equal tables")
        self.pipeline.await_written()

    def await_trouble(self, part):
        trouble = self.pipeline.until(lambda: part in (trouble := self.pipeline.info().get("trouble", "")) and trouble, f"a wait for {part!r}")
        assert self.pipeline.info()["failed"] == 0
        return trouble

    def mend(self, part):
        trouble = self.await_trouble(part)
        self.db.sql(re.search(r"Run in the copy: (.*?)(\. To copy the table afresh|$)", trouble)[1])
        return trouble

    def recopy(self, part):
        self.pipeline.until(lambda: re.search(f"{part}.*afresh, run thebes flow recopy f public.t$", trouble := self.pipeline.info().get("trouble", "")) and
                            "Run in the copy" not in trouble, f"a wait for {part!r}")
        good(self.pipeline.run("flow", "recopy", "-y", "f", "public.t"))


@pytest.fixture
def copy(server, pipeline):
    server.sql("""SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'shop';
        SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots; ALTER ROLE shop NOBYPASSRLS""")
    for database, name in (("origin", "origin"), ("postgres", "c")):
        server.sql(f"\\c {database}\nDROP PUBLICATION IF EXISTS p; DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT ALL ON SCHEMA public TO shop")
        pipeline.connect(f"postgres://shop@127.0.0.1:{server.port}/{database}?sslmode=disable", name=name)
    return Copy(server, pipeline)


@pytest.mark.parametrize("migration,reasons", [
    pytest.param(f"{WIDER_KEY}; {HELD}; ALTER TABLE t ALTER total TYPE numeric(12,4); UPDATE t SET total = 1.2345 WHERE id = 2",
                 ["its key is (id), and the origin has (id, tenant)", "lacks the value 'held'", "has the type numeric(8,2)"], id="key_enum_type"),
    bulk(f"ALTER TABLE t REPLICA IDENTITY FULL; {WIDER_KEY}", ["its key is (id)"], id="key_with_full_identity"),
    bulk("ALTER TABLE t ALTER at TYPE timestamp(3); UPDATE t SET at = '2026-01-01 00:00:00.25'", ["timestamp(3)"], id="finer_time"),
    bulk(f"ALTER TABLE t ALTER total TYPE numeric(8,0); {TOUCH}", ["has converted its column total"], id="narrower_type"),
    bulk(f"ALTER TABLE t ADD c text DEFAULT 'it''s'; {TOUCH}", ["has no column c"], id="new_column"),
    bulk(f"CREATE TYPE size AS ENUM ('s', 'm'); ALTER TABLE t ADD c size DEFAULT 'm'; {TOUCH}", ["CREATE TYPE"], id="new_type"),
    bulk(f"ALTER TABLE t RENAME state TO status; {TOUCH}", ["has renamed its column state to status"], id="renamed_column"),
    bulk(f"ALTER TYPE state RENAME VALUE 'new' TO 'open'; {TOUCH}", ["RENAME VALUE"], id="renamed_value"),
])
def test_a_flow_waits_at_a_migration_until_its_statement_has_run(copy, migration, reasons):
    copy.start()
    copy.await_equal()
    copy.origin(migration)
    for reason in reasons:
        copy.mend(reason)
    copy.await_equal()


TEXTS = "ALTER TABLE t ADD a text DEFAULT 'a', ADD b text DEFAULT 'b'"
SWAP = "ALTER TABLE t RENAME a TO x; ALTER TABLE t RENAME b TO a; ALTER TABLE t RENAME x TO b"


@pytest.mark.bulk
@pytest.mark.parametrize("both,migration,reason", [
    pytest.param(TEXTS, f"{SWAP}; {TOUCH}", "b to a", id="swap"),
    pytest.param(TEXTS, f"ALTER TABLE t RENAME a TO old; ALTER TABLE t RENAME b TO a; {TOUCH}", "a to old, and b to a", id="chain"),
    pytest.param(TEXTS, f"ALTER TABLE t DROP a; ALTER TABLE t RENAME b TO a; {TOUCH}", "b to a", id="replaced"),
    pytest.param("ALTER TABLE t ADD g int GENERATED ALWAYS AS (2 * id) STORED", "ALTER TABLE t ALTER g DROP EXPRESSION; UPDATE t SET g = 9 WHERE id = 1",
                 "its column g is generated", id="expression"),
    pytest.param("SELECT", "ALTER TABLE t ALTER note DROP NOT NULL; UPDATE t SET note = NULL", "its column note is NOT NULL", id="null"),
    pytest.param("ALTER TABLE t ADD u int UNIQUE", "ALTER TABLE t DROP CONSTRAINT t_u_key; UPDATE t SET u = 1", "not unique in the origin", id="unique"),
    pytest.param("CREATE TYPE k AS (x int); ALTER TABLE t ADD k k", "ALTER TYPE k ADD ATTRIBUTE y varchar(3); UPDATE t SET k = '(1,a)'",
                 "lacks the attribute y", id="attribute"),
])
def test_a_statement_is_the_only_advice_where_it_is_enough(copy, both, migration, reason):
    copy.start(both=both)
    copy.await_equal()
    copy.origin(TOUCH)
    copy.await_equal()
    copy.origin(migration)
    assert "recopy" not in copy.mend(reason)
    copy.await_equal()


@pytest.mark.bulk
@pytest.mark.parametrize("migration", [SWAP, "ALTER TABLE t DROP a; ALTER TABLE t RENAME b TO a"], ids=["swap", "replaced"])
def test_changes_from_before_a_rename_keep_their_columns(copy, migration):
    copy.start(both=TEXTS)
    copy.await_equal()
    good(copy.pipeline.run("flow", "pause", "f"))
    copy.origin(f"UPDATE t SET a = 'first' WHERE id = 2; {migration}; {TOUCH}")
    good(copy.pipeline.run("flow", "resume", "f"))
    copy.mend("b to a")
    copy.await_equal()


@pytest.mark.bulk
def test_a_value_is_renamed_long_after_the_sink_has_seen_that(copy):
    copy.start()
    copy.await_equal()
    copy.origin("ALTER TYPE state RENAME VALUE 'new' TO 'open'; ALTER TYPE state ADD VALUE 'held'; ALTER TABLE t ALTER tenant SET DEFAULT 2; INSERT INTO t (id) VALUES (4)")
    copy.pipeline.until(lambda: copy.db.sql("SELECT count(*) FROM t") == "4", "the new row")
    copy.origin(f"ALTER TABLE t ALTER tenant SET DEFAULT 3; {TOUCH}")
    copy.mend("RENAME VALUE 'new' TO 'open'")
    copy.await_equal()


REWRITE = "ALTER TABLE t ADD c int DEFAULT 7; ALTER TABLE t ALTER c {}; " + TOUCH + "; VACUUM FULL t"


@pytest.mark.bulk
@pytest.mark.parametrize("is_paused,migration,first,reason,last", [
    pytest.param(False, "ALTER TYPE state RENAME VALUE 'new' TO 'old'; ALTER TYPE state ADD VALUE 'new'; UPDATE t SET state = 'new' WHERE id = 1",
                 None, "uses the old name again", "lacks the value 'old'", id="reused_value"),
    pytest.param(True, REWRITE.format("DROP DEFAULT"), "has no column c", "new column c", None, id="dropped_default"),
    pytest.param(False, f"ALTER TABLE t ADD c int DEFAULT 7; ALTER TABLE t ALTER c DROP DEFAULT, ALTER id TYPE bigint; {TOUCH}", "has no column c", "new column c",
                 None, id="dropped_default_and_wider_type"),
    pytest.param(True, REWRITE.format("SET DEFAULT 9"), "has no column c", "new column c", None, id="later_default"),
    pytest.param(True, "UPDATE t SET total = 4; " + REWRITE.format("DROP DEFAULT"), "has no column c", "new column c", None, id="behind_other_changes"),
    pytest.param(False, f"SET timezone = 'Asia/Tokyo'; ALTER TABLE t ALTER at TYPE timestamptz; RESET timezone; {TOUCH}", "time zone", "a fresh copy", None, id="zone"),
])
def test_a_flow_waits_for_a_fresh_copy_if_the_older_values_are_unknown(copy, is_paused, migration, first, reason, last):
    copy.start()
    copy.await_equal()
    for total in (5, 6):  # the source has described the table
        copy.origin(f"UPDATE t SET total = {total}")
        copy.await_equal()
    if is_paused:
        good(copy.pipeline.run("flow", "pause", "f"))
    copy.origin(migration)
    if is_paused:
        good(copy.pipeline.run("flow", "resume", "f"))
    if first:
        copy.mend(first)
    copy.recopy(reason)
    if last:
        copy.mend(last)
    copy.await_equal()


@pytest.mark.bulk
def test_a_new_column_is_followed_behind_other_changes_and_after_an_earlier_rewrite(copy):
    copy.start("&migrations=follow", own="ALTER TABLE t OWNER TO shop")
    copy.await_equal()
    copy.origin(f"VACUUM FULL t; {TOUCH}")
    copy.await_equal()
    good(copy.pipeline.run("flow", "pause", "f"))
    copy.origin(f"UPDATE t SET total = 4; ALTER TABLE t ADD c int; {TOUCH}; ALTER TABLE t ADD d int DEFAULT 7; ALTER TABLE t ALTER d DROP DEFAULT; {TOUCH}")
    good(copy.pipeline.run("flow", "resume", "f"))
    copy.await_equal()


@pytest.mark.bulk
def test_a_copy_with_values_under_both_names_of_a_column_is_copied_afresh(copy):
    copy.start()
    copy.await_equal()
    copy.db.sql("ALTER TABLE t ADD remark text; UPDATE t SET remark = 'newer' WHERE id = 2")
    copy.origin(f"ALTER TABLE t RENAME note TO remark; {TOUCH}")
    copy.recopy("the copy has both")
    copy.db.sql("ALTER TABLE t DROP note")
    copy.await_equal()


@pytest.mark.bulk
def test_a_renamed_table_is_renamed_in_the_copy(copy):
    copy.start(target="{payload.schema}.{payload.table}")
    copy.await_equal()
    copy.origin("ALTER TABLE t RENAME TO u; INSERT INTO u (id) VALUES (4)")
    copy.mend("the origin has renamed it")
    copy.await_equal("u")


def test_a_sink_follows_harmless_migrations_on_request(copy):
    copy.start("&migrations=follow", own="ALTER TABLE t OWNER TO shop; ALTER TYPE state OWNER TO shop")
    copy.await_equal()
    copy.origin(f"""{HELD}; ALTER TABLE t ADD "a b" text DEFAULT 'x''; y', ADD n int, ALTER id TYPE bigint, ALTER total TYPE numeric(12,4), ALTER note TYPE text;
        INSERT INTO t (id, total, note, n) VALUES (1e12, 1.2345, 'longer', 3)""")
    copy.await_equal()
    assert copy.db.sql("SELECT enum_range(NULL::state)") == "{new,held,paid}"
    copy.pipeline.await_text("the copy follows its origin: ALTER TABLE public.t ALTER id TYPE bigint")
    copy.origin("ALTER TYPE state ADD VALUE 'text'; UPDATE t SET state = 'text'")  # the definition has this word already
    copy.await_equal()

    copy.origin(f"ALTER TABLE t ADD luck float8 DEFAULT random(); {TOUCH}")
    copy.mend("has no column luck")
    assert "thebes flow recopy f public.t" in copy.await_trouble("values in the new column luck, which PostgreSQL does not publish")
    assert copy.db.sql("SELECT count(luck) FROM t") == "0"


@pytest.mark.bulk
def test_a_role_that_does_not_own_the_table_cannot_follow(copy):
    copy.start("&migrations=follow")
    copy.assert_warnings("OWNER TO shop")
    copy.await_equal()
    copy.origin(f"ALTER TABLE t ADD n int; {TOUCH}")
    copy.mend("the sink cannot follow: must be owner")
    copy.await_equal()


@pytest.mark.bulk
@pytest.mark.parametrize("theirs,ours,reason", [
    ("ADD c timestamptz DEFAULT now()", "ADD c timestamptz DEFAULT now()", "its older rows lack the value"),
    ("ADD c int DEFAULT 5", "ADD c int", "its older rows lack the value '5'"),
    ("ADD c int DEFAULT 5, ALTER id TYPE bigint", "ADD c int DEFAULT 5, ALTER id TYPE bigint", None),
    ("ADD c int; ALTER TABLE t ALTER id TYPE bigint", "ADD c int, ALTER id TYPE bigint", None),
    ("ALTER id TYPE bigint; ALTER TABLE t ADD c int DEFAULT 5", "ADD c int DEFAULT 5, ALTER id TYPE bigint", None),
    ("ADD c int; ALTER TABLE t ALTER c SET DEFAULT 5", "ADD c int; ALTER TABLE t ALTER c SET DEFAULT 5", None),
    ("ADD c int; UPDATE t SET c = id; ALTER TABLE t ALTER c SET NOT NULL", "ADD c int", None),
])
def test_a_copy_that_is_migrated_first_gets_the_older_values_of_its_origin(copy, theirs, ours, reason):
    copy.start()
    copy.await_equal()
    copy.db.sql(f"ALTER TABLE t {ours}")
    copy.origin(f"ALTER TABLE t {theirs}; {TOUCH}")
    if reason:
        copy.mend(reason)
    copy.await_equal()


@pytest.mark.bulk
def test_a_column_that_the_origin_has_dropped_may_not_need_a_value(copy):
    copy.start(both="ALTER TABLE t ADD c int NOT NULL DEFAULT 0", own="ALTER TABLE t ALTER c DROP DEFAULT")
    copy.await_equal()
    copy.origin("ALTER TABLE t DROP c; INSERT INTO t (id) VALUES (4)")
    copy.await_trouble("ALTER TABLE public.t ALTER c DROP NOT NULL")
    copy.db.sql("ALTER TABLE t DROP c")
    copy.await_equal()


@pytest.mark.bulk
@pytest.mark.release  # the checks have three seconds
@pytest.mark.parametrize("theirs,ours,fitting,other", [
    ("numeric", "numeric(6,2)", "1.25", "1.255"), ("float8", "real", "0.5", "0.1234567891"), ("timestamp", "timestamp(0)", "2026-01-01", "2026-01-01 00:00:00.5"),
    ("text", "varchar(2)", "äö", "ab "), ("numeric[]", "numeric(3,1)[]", "{1.5}", "{1.5,1.25}"), ("bigint", "int", "5", "5000000000"),
])
def test_a_narrower_copy_takes_only_the_values_that_it_holds(copy, theirs, ours, fitting, other):
    copy.start(both=f"ALTER TABLE t ADD c {theirs}", own=f"ALTER TABLE t ALTER c TYPE {ours}")
    copy.assert_warnings("cannot hold: its column c")
    copy.origin(f"UPDATE t SET c = '{fitting}'")
    copy.await_equal()
    copy.origin(f"UPDATE t SET c = '{other}'")
    copy.mend("its column c has the type")
    copy.await_equal()


@pytest.mark.bulk
def test_a_narrower_key_is_found_when_the_flow_is_added(copy):
    copy.start(both="ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (tenant, id)", own="ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (id)")
    copy.assert_warnings("would merge rows of its origin")
    copy.mend("its key is (id)")
    copy.await_equal()


@pytest.mark.bulk
def test_an_insert_replaces_no_row_by_a_key_that_the_origin_lacks(copy):
    copy.start(both="ALTER TABLE t ADD c serial", own="ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (c)")
    copy.await_equal()
    copy.origin("INSERT INTO t (id, c) VALUES (4, 1)")
    copy.mend("duplicate key")
    copy.await_equal()


@pytest.mark.parametrize("policy,change", [
    pytest.param("FOR UPDATE USING (true)", "DELETE FROM t WHERE id < 3", id="delete"),
    bulk("FOR DELETE USING (true)", "UPDATE t SET total = 3", id="update"),
    bulk("FOR DELETE USING (true)", "UPDATE t SET id = 9 WHERE id = 1", id="new_key"),
    bulk("USING (true); CREATE POLICY few ON t AS RESTRICTIVE FOR DELETE USING (id > 1)", "DELETE FROM t", id="restrictive"),
    bulk("FOR UPDATE USING (true); REVOKE TRUNCATE ON t FROM shop", "TRUNCATE t", id="truncate"),
])
def test_row_security_swallows_no_change(copy, policy, change):
    copy.start(own=f"""ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY reads ON t FOR SELECT USING (true);
        CREATE POLICY adds ON t FOR INSERT WITH CHECK (true); CREATE POLICY more ON t {policy}""")
    copy.await_equal()
    copy.origin(change)
    copy.mend("row security")
    copy.await_equal()


@pytest.mark.bulk
def test_row_security_is_found_when_the_flow_is_added(copy):
    copy.start(own="ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY some_rows ON t USING (tenant = 1)")
    copy.assert_warnings("CREATE POLICY thebes ON public.t TO shop USING (true)")
    copy.db.sql("CREATE POLICY thebes ON t TO shop USING (true)")
    copy.assert_warnings()


@pytest.mark.bulk
def test_the_reason_shows_wherever_the_flow_does(copy):
    copy.start()
    copy.await_equal()
    copy.origin(WIDER_KEY)
    copy.await_trouble("ADD PRIMARY KEY")
    assert "ADD PRIMARY KEY (id, tenant)" in "".join(copy.pipeline.run("flow", "ls")[1:])
    copy.pipeline.until(lambda: "differs from its origin" in copy.pipeline.run("doctor")[1], "the doctor's finding")


@pytest.mark.bulk
def test_changes_without_a_definition_are_applied_in_order(copy):
    """As version 0.4.1 has stored them."""
    def change(state):
        return json.dumps({"op": "update", "schema": "public", "table": "t", "lsn": "0/1", "new": {"id": 1, "state": state}})

    copy.db.sql(f"{TABLE}; GRANT ALL ON t TO shop")
    copy.pipeline.produce(map(change, ("new", "held", "paid")))
    copy.pipeline.write_to("t?format=changes")
    copy.await_trouble("invalid input value for enum")
    assert copy.db.sql("SELECT state FROM t") == "new"
    copy.db.sql("ALTER TYPE state ADD VALUE 'held'")
    copy.pipeline.await_written()
    assert copy.db.sql("SELECT state FROM t") == "paid"
