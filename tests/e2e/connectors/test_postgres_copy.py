# SPDX-License-Identifier: Apache-2.0
"""A flow copies tables to a second PostgreSQL under inserts, updates and deletes, while leaders, workers and both databases are killed.

THEBES_COPY_ROWS=1000000 sets the size of the bulk run.
"""
import asyncio
import collections
import contextlib
import itertools
import json
import os
import random
import signal
import threading

import nats
import pytest

from brokers import PASSWORD, Postgres
from functions.function_bed import workers_of
from support.cli_run import good, thebes
from support.harness import until
from support.replicas import Nodes, leader_of

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

SECONDS = 300
# A change that is applied twice would double a row of `journal`, which has no key.
TABLES = {"orders": "id bigint PRIMARY KEY, version int NOT NULL, total numeric, at timestamptz, details jsonb, mark bytea, notes text NOT NULL",
          "journal": "round int"}


def orders(first, last):
    """One row in 200 has notes that are too large to come with an update."""
    return f"""INSERT INTO orders SELECT i, 0, i / 100.0, now(), (ARRAY[NULL, 'null', '{{"a": [1]}}'])[1 + i % 3]::jsonb, int4send(i),
        repeat(md5(i::text), CASE i % 200 WHEN 0 THEN 100 ELSE 1 END) FROM generate_series({first}, {last}) i;"""


class Copy:
    """The flow `copy` from the schema `origin` of one server to the schema `public` of another, or of the same."""

    def __init__(self, servers, origin, target, rows):
        self.servers, self.origin, self.target, self.rows = servers, origin, target, rows
        definitions = "".join(f"CREATE TABLE {name} ({columns});" for name, columns in TABLES.items())
        origin.sql(f"""CREATE SCHEMA origin; GRANT USAGE ON SCHEMA origin TO shop; SET search_path = origin; {definitions}
            ALTER TABLE orders ALTER notes SET STORAGE EXTERNAL; ALTER TABLE journal REPLICA IDENTITY FULL; {orders(1, rows)}
            CREATE PUBLICATION shop FOR TABLE orders, journal""")
        target.sql(f"{definitions} GRANT CREATE ON SCHEMA public TO shop; GRANT DELETE ON orders, journal TO shop")
        for name, db in (("origin", origin), ("target", target)):
            good(self.run("connector", "add", name, f"postgres://shop@127.0.0.1:{db.port}/postgres", "--secret-file", "-", input=PASSWORD))

    def run(self, *words, **how):
        return thebes(*words, "--server", ",".join(server.url() for server in self.servers), "--timeout", "50s", **how)

    def start(self):
        good(self.run("flow", "add", "copy", "--from", "origin:shop?snapshot=initial", "--to", "target:{payload.table}?format=changes"))

    def story(self):
        return self.run("flow", "info", "copy")[1] + self.run("flow", "logs", "copy")[1]

    def await_true(self, query):
        try:
            until(lambda: self.target.sql(query) == "t", query, SECONDS, 0.05)
        except TimeoutError as e:
            raise AssertionError(f"{e}\n{self.story()}") from None

    def change(self, number):
        """Commits one transaction, unless the origin is down. It touches few rows, because an update would repair a row that the copy has missed."""
        chosen = random.Random(number)
        a, b, c, large = *(chosen.randint(1, self.rows) for _ in range(3)), 200 * chosen.randint(1, self.rows // 200)
        first = self.rows + 1 + 5 * number
        return self.origin.psql(f"""BEGIN; SET search_path = origin; {orders(first, first + 4)}
            UPDATE orders SET version = version + 1, total = total + 1 WHERE id BETWEEN {a} AND {a + 4} OR id IN ({large}, {first - 3});
            DELETE FROM orders WHERE id IN ({b}, {b + 1}, {first - 6});
            UPDATE orders SET id = -id WHERE id IN ({c}, {large if number % 3 == 0 else c});
            INSERT INTO journal VALUES ({number}), ({number}), ({number});
            DELETE FROM journal WHERE ctid = (SELECT min(ctid) FROM journal WHERE round = {number - 5}); COMMIT""")

    @contextlib.contextmanager
    def under_changes(self):
        def keep_changing():
            for number in itertools.count():
                self.change(number)
                if is_over.wait(0.05):
                    return

        is_over, writer = threading.Event(), threading.Thread(target=keep_changing)
        writer.start()
        try:
            yield
        finally:
            is_over.set()
            writer.join()

    def await_current_change(self):
        newest = until(lambda: self.origin.sql("SELECT max(round) FROM origin.journal"), "a change", SECONDS, 0.05)
        self.await_true(f"SELECT max(round) > {newest} FROM journal")

    def check_equal(self):
        """Waits for the last change, and returns the number of rows."""
        self.origin.sql("INSERT INTO origin.journal VALUES (-1)")
        self.await_true("SELECT min(round) = -1 FROM journal")
        for name in TABLES:
            theirs, ours = (db.sql(f"SELECT left(t::text, 40), md5(t::text) FROM {schema}.{name} t").splitlines()
                            for db, schema in ((self.origin, "origin"), (self.target, "public")))
            assert (len(ours), sorted(set(ours) ^ set(theirs))[:10]) == (len(theirs), []), self.story()
            assert collections.Counter(ours) - collections.Counter(theirs) == {}
        info = json.loads(good(self.run("flow", "info", "copy", "--json")))
        assert (info["dead_letters"], info["missed"]) == (0, 0), self.story()
        return int(self.target.sql("SELECT count(*) FROM orders"))


@pytest.mark.timeout(3 * SECONDS)
def test_a_copy_equals_its_origin(make_server):
    with Postgres() as db:
        server = make_server(jetstream=True)
        copy = Copy([server], db, db, 1000)
        copy.start()
        copy.await_true("SELECT count(*) > 0 FROM orders")
        for number in range(8):
            assert (done := copy.change(number)).returncode == 0, done.stderr
            if number == 3:
                server.again()
        assert copy.check_equal() > 1000


@pytest.mark.bulk
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("origin_version,target_version", [(15, 18), (18, 15)])
def test_a_copy_equals_its_origin_after_kills(make_server, origin_version, target_version):
    async def find_leader():
        async with await nats.connect([node.url() for node in nodes.nodes]) as nc:
            return nodes[await leader_of(nc, "flow~copy")]

    def kill_leader():
        asyncio.run(find_leader()).again()
        nodes.ready()

    def kill_workers():
        for worker in until(lambda: [pid for node in nodes.nodes for pid in workers_of(node)], "a worker", SECONDS, 0.05):
            with contextlib.suppress(ProcessLookupError):
                os.kill(worker, signal.SIGKILL)

    def kill_origin():
        origin.kill()
        origin.start()

    def kill_target():
        target.kill()
        target.start()

    rows, kills = int(os.environ.get("THEBES_COPY_ROWS", 50_000)), [kill_workers, kill_origin, kill_leader, kill_target]
    nodes = Nodes(make_server, journal="slot_size: 8MB, slot_count: 4").start()
    with Postgres(origin_version) as origin, Postgres(target_version) as target:
        copy = Copy(nodes.nodes, origin, target, rows)
        with copy.under_changes():
            copy.start()
            for step, kill in enumerate(2 * kills):
                copy.await_true(f"SELECT max(id) > {rows * step // (2 * len(kills))} FROM orders")
                kill()
            for kill in kills:
                copy.await_current_change()
                kill()
            copy.await_current_change()
        count = copy.check_equal()
        print(f"{count} equal rows after {3 * len(kills)} kills and {origin.sql('SELECT count(DISTINCT round) FROM origin.journal')} transactions")
        print(copy.story())


@pytest.mark.bulk
@pytest.mark.parametrize("version", [15, 18])
def test_a_truncate_takes_no_rows_of_other_partitions_from_the_copy(make_server, version):
    with Postgres(version) as db:
        copy = Copy([make_server(jetstream=True, config='outbound_allow: ["127.0.0.1"]')], db, db, 1)
        db.sql("""CREATE TABLE sales (id int PRIMARY KEY); GRANT DELETE ON sales TO shop; SET search_path = origin;
            CREATE TABLE sales (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF sales FOR VALUES FROM (0) TO (10);
            CREATE TABLE high PARTITION OF sales FOR VALUES FROM (10) TO (20); INSERT INTO sales VALUES (1), (11);
            CREATE PUBLICATION sales FOR TABLE sales""")
        good(copy.run("flow", "add", "copy", "--from", "origin:sales?snapshot=never", "--to", "target:sales?format=changes"))
        until(lambda: db.sql("SELECT active AND confirmed_flush_lsn IS NOT NULL FROM pg_replication_slots") == "t", "the slot", SECONDS)
        db.sql("INSERT INTO origin.sales VALUES (2)")
        copy.await_true("SELECT EXISTS (SELECT FROM sales)")
        good(copy.run("flow", "set", "copy", "--from", "origin:sales?snapshot=initial"))
        copy.await_true("SELECT array_agg(id ORDER BY id) = '{1,2,11}' FROM sales")
        db.sql("TRUNCATE origin.low; INSERT INTO origin.sales VALUES (12)")
        until(lambda: "thebes flow recopy copy origin.sales" in good(copy.run("flow", "info", "copy")), "the wait", SECONDS)
        copy.await_true("SELECT array_agg(id ORDER BY id) = '{1,2,11}' FROM sales")
        good(copy.run("flow", "recopy", "copy", "origin.sales", "-y"))
        copy.await_true("SELECT array_agg(id ORDER BY id) = '{11,12}' FROM sales")
        db.sql("CREATE TABLE origin.late PARTITION OF origin.sales FOR VALUES FROM (20) TO (30); INSERT INTO origin.sales VALUES (21)")
        copy.await_true("SELECT array_agg(id ORDER BY id) = '{11,12,21}' FROM sales")
