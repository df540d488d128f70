# SPDX-License-Identifier: Apache-2.0
"""Drawn schemas (postgres_schemas.py) are copied to a second database under writes, and the tables are compared.

A table must be equal. Only one with a limit that the manual lists may differ: then `flow add` has warned of it, and a dead letter or the flow's
trouble gives the reason, unless PostgreSQL itself does not publish the change. A flow that waits is mended as its trouble says.

The role has only the rights that the manual lists. Every second sink writes through PgBouncer.

THEBES_SCHEMAS_SEED is the first seed, and THEBES_SCHEMAS_COUNT the number of schemas. `pytest -s` shows the counts.
"""
import collections
import concurrent.futures
import contextlib
import itertools
import json
import os
import re
import shlex
import subprocess

import pytest

from brokers import PgBouncer, Postgres
from pipeline import SECONDS, Pipeline
from postgres_migrations import Migrations
from postgres_schemas import TYPES, Schema, literal
from support.cli_run import good, lines
from support.harness import until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.timeout(1800)]  # at full size, a case takes 300 s of processor

AT_A_TIME = 4
REMEDIES_MAX = 40  # of one schema
# For each limit: a part of the warning, and parts of the reasons.
LIMITS = {
    "a generated key": ("only a part of the key", ("no old values of the row", "only a part of the key", "no large values", "lacks the row",
                                                   "outside the origin's replica identity")),
    "keys of partitions": ("differs from that of", ("only a part of the key", "outside the origin's replica identity", "no large values", "lacks the row")),
    "large values under a row filter": ("without its large values", ("not-null constraint", "lacks the row")),
    "a dot in a name": ("need a flow with a fixed target", ("cannot be computed",)),
}


class Session:
    """One psql for all statements of a schema, because a new connection costs more than most of them."""

    def __init__(self, db, database):
        self.process = subprocess.Popen([db.bin / "psql", "-XAtq", "-v", "VERBOSITY=terse", f"host=127.0.0.1 port={db.port} user=admin dbname={database} sslmode=disable"],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.run("SET client_min_messages = error")

    def attempt(self, *statements):
        """Returns the lines of results and errors."""
        self.process.stdin.write("".join(f"{statement};\n" for statement in statements) + "\\echo ---\n")
        self.process.stdin.flush()
        output = []
        while (line := self.process.stdout.readline()) != "---\n":
            assert line, f"psql has ended: {output}"
            output.append(line.rstrip("\n"))
        return output

    def run(self, *statements):
        output = self.attempt(*statements)
        assert not any(line.startswith(("ERROR", "psql:")) for line in output), output
        return output

    def close(self):
        self.process.communicate()


class Trial:
    """The flow of one schema."""

    def __init__(self, pipeline, schema, origin, copy, sink, migrations):
        self.pipeline, self.schema, self.origin, self.copy, self.name = pipeline, schema, origin, copy, schema.name
        self.sink, self.migrations, self.remedies = sink, migrations, collections.Counter()

    def info(self):
        return json.loads(good(self.pipeline.run("flow", "info", self.name, "--json")))

    def start(self):
        schema = self.schema
        self.copy.run(*schema.definition(is_origin=False))
        self.origin.run(*schema.definition(is_origin=True))
        if self.migrations:
            statements = self.migrations.preparation()
            self.origin.run(*statements)
            self.copy.run(*statements, *self.migrations.ownership("shop"))
        usage, of_all = f"GRANT USAGE ON SCHEMA {self.name} TO shop", f"IN SCHEMA {self.name} TO shop"
        self.origin.run(usage, f"GRANT SELECT ON ALL TABLES {of_all}")
        self.copy.run(usage, f"GRANT SELECT, INSERT, UPDATE, DELETE, TRUNCATE ON ALL TABLES {of_all}",
                      *[f"GRANT SELECT, UPDATE ON ALL SEQUENCES {of_all}"] * schema.advances_sequences)
        options = schema.sink_options() + "&migrations=follow" * bool(self.migrations and self.migrations.are_followed)
        self.origin.attempt(*schema.rows(), *(table.block() for table in schema.blocked))
        self.origin.run(schema.publication())
        added = self.pipeline.run("flow", "add", self.name, "--from", f"origin:{self.name}?snapshot=initial&slot={self.name}",
                                  "--to", self.sink + ":{payload.schema}.{payload.table}?" + options, "--json")
        self.warnings = json.loads(good(added)).get("warnings", [])
        assert not any("could not run" in warning and "lock" not in warning for warning in self.warnings), self.warnings

    def mend(self, trouble):
        """Follows the advice of a flow that waits. Returns false if there is none, or if the wait has no cause in the schema."""
        statement = re.search(r"Run in the copy: (.*?)(\. To copy the table afresh|$)", trouble)
        command = re.search(r"afresh, run thebes flow recopy \S+ (.*)$", trouble)
        is_migration = self.migrations and "differs from its origin" in trouble
        has_kept_rows = "duplicate key value" in trouble and command and any(
            table.listed and shlex.split(command[1]) == [f"{self.name}.{table.name}"] for table in self.schema.tables)
        if not (is_migration or has_kept_rows or any(self.explains(table, trouble) for table in self.schema.tables)):
            return False
        if self.remedies.total() >= REMEDIES_MAX or not (command or statement):
            return False
        good(self.pipeline.run("flow", "pause", self.name))  # so the next trouble is a new one
        if statement and is_migration and not any("ERROR" in line for line in self.copy.attempt(statement[1])):
            self.remedies["statements"] += 1
        elif command:
            good(self.pipeline.run("flow", "recopy", "-y", self.name, *shlex.split(command[1])))
            self.remedies["fresh copies"] += 1
        else:
            return False
        good(self.pipeline.run("flow", "resume", self.name))
        return True

    def await_mark(self, number, or_blocker=False):
        """Sets `trouble` if the sink stops before the copy has the mark."""
        def has_ended():
            if self.copy.run(f"SELECT count(*) FROM {self.name}.done WHERE u1 = {number}") == ["1"]:
                return True
            trouble = self.info().get("trouble", "")
            self.trouble = trouble if trouble.startswith(f"connector {self.sink}") and not self.mend(trouble) else ""
            return self.trouble or (or_blocker and "max_payload" in trouble)

        self.trouble = ""
        self.origin.run(f"INSERT INTO {self.name}.done VALUES ({number})")
        try:
            until(has_ended, f"the mark {number} of {self.name}", SECONDS, 0.25)
        except TimeoutError as e:
            raise AssertionError(f"{e}\n{self.pipeline.run('flow', 'logs', self.name)[1]}") from None

    def write(self):
        """A snapshot that has stopped at a large row continues later, and must first catch up with the writes."""
        for number, table in enumerate(table for table in self.schema.tables if table in self.schema.blocked):
            self.await_mark(number, or_blocker=True)
            self.origin.attempt(*self.schema.writes(30), table.unblock())
        for statement in [table.widen() for table in self.schema.widened]:
            self.copy.run(statement)
            self.origin.run(statement)
        self.origin.attempt(*self.schema.writes(20))
        self.await_mark(10)

        if self.migrations:
            self.migrate()
        self.origin.attempt(*self.schema.writes(25))
        if self.schema.loses_connection:
            self.origin.run(f"SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '{self.name}'")
        self.origin.attempt(*self.schema.writes(25))
        self.await_mark(11)
        self.await_fresh_copies()

    def await_fresh_copies(self):
        """The changes of the other tables overtake a fresh copy, so a mark does not show its end."""
        def are_equal():
            self.await_mark(next(marks))
            return self.trouble or all(table.listed or self.rows(table, self.origin) == self.rows(table, self.copy) for table in self.schema.tables)

        marks = itertools.count(20)
        with contextlib.suppress(TimeoutError):  # the verdict shows the difference
            until(lambda: not self.remedies["fresh copies"] or are_equal(), "the fresh copies", SECONDS, 0.5)

    def migrate(self):
        """A paused source later finds a catalog that is newer than its changes."""
        if self.migrations.meet_a_paused_flow:
            good(self.pipeline.run("flow", "pause", self.name))
        for statements, writes in self.migrations.steps():
            self.origin.run(*statements)
            self.origin.attempt(*writes, *self.schema.writes(6))
        good(self.pipeline.run("flow", "resume", self.name))

    def rows(self, table, db):
        """An empty table has no changes, so its copy may lack columns."""
        if db is self.copy and db.run(f"SELECT EXISTS (SELECT FROM {table.sql_name})") == ["f"]:
            return collections.Counter()
        output = db.attempt(table.contents(db is self.origin))
        return collections.Counter(output if db is self.copy and "ERROR" in output[0] else json.loads("".join(output)))

    def reasons_of(self, table):
        """Returns those of its dead letters."""
        where = f"payload.table = {literal(table.name)} OR payload.partition_of = {literal(f'{self.name}.{table.name}')}"
        return [letter["reason"] for letter in lines(self.pipeline.run("dls", "ls", f"flow~{self.name}", "--where", where, "--json"))]

    def explains(self, table, reason):
        warning, reasons = LIMITS.get(table.limit, ("", ()))
        return any(part in reason for part in reasons) and any(warning in text or "ended in time" in text for text in self.warnings)

    def sequence_problem(self, table):
        for column in table.numbered if self.schema.advances_sequences else ():
            name = table.sql_name.replace("'", "''")
            if self.copy.run(f"SELECT abs(nextval(pg_get_serial_sequence('{name}', '{column}'))) > COALESCE(max(abs({column})), 0) FROM {table.sql_name}") != ["t"]:
                return f"the sequence of {column} is behind"
        return None

    def judge_table(self, table, reasons):
        """Returns a verdict and its reason."""
        wanted, got = self.rows(table, self.origin), self.rows(table, self.copy)
        if table.listed and (reasons or wanted != got):
            return "listed", table.listed
        if reasons:
            # A refused change leaves its row in the copy, so a later row with that key is refused too.
            causes = [reasons[0], *(reason for reason in reasons[1:] if "duplicate key value" not in reason)]
            unexpected = [reason for reason in causes if not self.explains(table, reason)]
            return ("unexpectedly refused", unexpected[0]) if unexpected else ("refused", table.limit)
        if wanted != got:
            return "wrong", f"the copy lacks {list(wanted - got)[:2]}, and has {list(got - wanted)[:2]}"
        problem = self.sequence_problem(table)
        return ("wrong", problem) if problem else ("equal", "")

    def judge(self):
        """Returns the verdict, the reason and the name of each table. A flow that waits refuses them all."""
        tables = self.schema.tables
        if self.trouble:
            cause = next((table for table in tables if self.explains(table, self.trouble)), None)
            return [("refused", f"waits for {cause.limit}", table.sql_name) if cause else ("unexpectedly refused", self.trouble, table.sql_name) for table in tables]
        info = until(lambda: (info := self.info())["lag"] == 0 and info["failed"] == info["dead_letters"] and info, "the dead letters", SECONDS, 0.25)
        return [(*self.judge_table(table, self.reasons_of(table) if info["failed"] else []), table.sql_name) for table in tables]

    def remove(self):
        good(self.pipeline.run("flow", "rm", self.name, "-y", "--accept-loss"))
        until(lambda: not any("ERROR" in line for line in self.origin.attempt(f"SELECT pg_drop_replication_slot('{self.name}')")), "the slot's release", SECONDS, 0.05)
        self.origin.run(f"DROP PUBLICATION {self.name}", f"DROP SCHEMA {self.name} CASCADE")
        self.copy.run(f"DROP SCHEMA {self.name} CASCADE")


def prepare(db, pool, pipeline):
    db.write("data/pg_hba.conf", "host all admin,shop 127.0.0.1/32 trust\n")
    db.sql("""ALTER SYSTEM SET fsync = off; ALTER SYSTEM SET autovacuum = off; ALTER SYSTEM SET jit = off; ALTER SYSTEM SET log_min_messages = fatal;
        ALTER SYSTEM SET logical_decoding_work_mem = '16MB'; SELECT pg_reload_conf();
        CREATE DATABASE origin; CREATE DATABASE copy;
        ALTER ROLE shop IN DATABASE copy SET session_replication_role = replica""")
    for database in ("origin", "copy"):
        db.sql(f"\\c {database}\n{TYPES}; CREATE TABLE thebes_progress (sink text PRIMARY KEY, version bigint, messages bytea);"
               "GRANT SELECT, INSERT, UPDATE ON thebes_progress TO shop")
        pipeline.connect(f"postgres://shop@127.0.0.1:{db.port}/{database}?sslmode=disable", secret=None, name=database)
    pipeline.connect(pool.url("copy"), name="pool")


def copy_schemas(pipeline, version, count, are_migrated=False):
    def try_seed(seed):
        with contextlib.closing(Session(db, "origin")) as origin, contextlib.closing(Session(db, "copy")) as copy:
            schema = Schema(seed, version)
            trial = Trial(pipeline, schema, origin, copy, ("copy", "pool")[seed % 2], are_migrated and Migrations(schema, seed))
            trial.start()
            trial.write()
            result = trial.judge(), trial.remedies + collections.Counter(changes=trial.info()["written"], migrations=are_migrated and trial.migrations.count)
            trial.remove()
            return result

    first = int(os.environ.get("THEBES_SCHEMAS_SEED", 1))
    seeds = range(first, first + int(os.environ.get("THEBES_SCHEMAS_COUNT", count)))
    with Postgres(version) as db, PgBouncer(db, size=3) as pool, concurrent.futures.ThreadPoolExecutor(AT_A_TIME) as threads:
        prepare(db, pool, pipeline)
        results = list(threads.map(try_seed, seeds))

    tables = [table for verdicts, _ in results for table in verdicts]
    counts = collections.Counter(verdict for verdict, _, _ in tables)
    equal_count = sum(all(verdict == "equal" for verdict, _, _ in verdicts) for verdicts, _ in results)
    print(f"\nPostgreSQL {version}, seeds {seeds[0]} to {seeds[-1]}: {equal_count} of {len(seeds)} schemas equal;",
          ", ".join(f"{number} {what}" for what, number in sum((figures for _, figures in results), collections.Counter()).items()) + ";",
          f"{len(tables)} tables:", ", ".join(f"{counts[verdict]} {verdict}" for verdict in ("equal", "listed", "refused", "unexpectedly refused", "wrong")))
    for (verdict, reason), number in collections.Counter(table[:2] for table in tables if table[0] in ("listed", "refused")).most_common():
        print(f"  {number} {verdict}: {reason}")
    faults = [f"{name} is {verdict}: {reason}" for verdict, reason, name in tables if verdict in ("unexpectedly refused", "wrong")]
    assert not faults, "\n".join(faults)
    assert counts["equal"] >= 0.8 * len(tables) - 4  # refusals must stay rare


@pytest.mark.costly
def test_drawn_schemas_are_copied(make_server):
    copy_schemas(Pipeline(make_server(jetstream=True)), 15, 60 if "THEBES_TEST_FULL" in os.environ else 6)


def test_drawn_schemas_are_copied_under_migrations(make_server):
    copy_schemas(Pipeline(make_server(jetstream=True)), 15, 40 if "THEBES_TEST_FULL" in os.environ else 2, are_migrated=True)


@pytest.mark.bulk
def test_drawn_schemas_are_copied_with_postgresql_18(make_server):
    copy_schemas(Pipeline(make_server(jetstream=True)), 18, 30)
