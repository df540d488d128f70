# SPDX-License-Identifier: Apache-2.0
"""Samples of format level 8: flows, connectors and sources. store_samples.py has the rules for samples."""
import json
import re

from connectors.brokers import Postgres
from connectors.connector_tools import PASSWORD
from store_samples_level_8 import files_with
from store_site import connected, do, flow_shows, stations, stored
from support.harness import eventually, until


def start_database(site, sql):
    db = site.enter_context(Postgres())
    db.sql(f"ALTER ROLE shop SUPERUSER PASSWORD '{PASSWORD}'; {sql}")
    return db


def url_of(db):
    return f"postgres://shop@127.0.0.1:{db.port}/postgres"


def start_with_database(site, db, *connectors):
    """Starts the archived server, with the new address in these connectors."""
    admin = site.start(may_connect=False)
    for name in connectors:
        admin("connector", "set", name, url_of(db), "--secret-file", "-", input=PASSWORD)
    return site.start()


class OverlappingTransforms:
    """Both transforms of a source match the subject `in.a.a`, and the first one applies."""

    async def copy(self, nc, subject, seq):
        """Returns the subject of the copy."""
        await nc.request(subject, b"", timeout=30)
        await eventually(lambda: do(nc, "STREAM.INFO.ALL"), lambda info: info["state"]["messages"] == seq, "the copy")
        return (await nc.jetstream(timeout=30).get_msg("ALL", seq)).subject

    async def write(self, site):
        transforms = [{"src": "in.*.a", "dest": "first.{{wildcard(1)}}"}, {"src": "in.a.*", "dest": "second.{{wildcard(1)}}"}]
        async with connected(site.start()) as nc:
            await do(nc, "STREAM.CREATE.IN", {"name": "IN", "subjects": ["in.>"]})
            await do(nc, "STREAM.CREATE.ALL", {"name": "ALL", "sources": [{"name": "IN", "subject_transforms": transforms}]})
            await self.copy(nc, "in.b.a", 1)

    async def check(self, site):
        async with connected(site.start()) as nc:
            assert [await self.copy(nc, "in.a.a", 2), await self.copy(nc, "in.a.b", 3)] == ["first.a", "second.b"]


class NewerExpressions:
    """A flow and the filter of a group have the newer forms of expressions."""
    ROW = """payload.row = {'size': CASE payload.n WHEN 1 THEN 'one' ELSE 'more' END, 'parts': [split_part(payload.t, '-', 1)],
        'due': (payload.t::timestamp + INTERVAL 3 DAY)::date, 'days': date_diff('day', '1971-01-01'::date, payload.t::date)}"""

    async def write(self, site):
        admin = site.start()
        stations(admin, "orders", "rows")
        admin("group", "add", "orders", "others", "--where", "payload.n IS DISTINCT FROM 1")
        admin("flow", "add", "rows", "--from", "orders", "--set", self.ROW, "--to", "rows")
        admin("produce", "orders", '{"n": 1, "t": "1971-01-02"}')
        stored(admin, "rows", 1)

    async def check(self, site):
        admin = site.start()
        admin("produce", "orders", '{"t": "1972-01-01"}')
        assert [json.loads(line)["row"] for line in stored(admin, "rows", 2)] == [{"size": "one", "parts": ["1971"], "due": "1971-01-05", "days": 1},
                                                                                {"size": "more", "parts": ["1972"], "due": "1972-01-04", "days": 365}]
        assert json.loads(admin("consume", "orders", "--group", "others", "--count", 1)) == {"t": "1972-01-01"}


class WaitingResults:
    """The result of an aggregate waits in the inbox for its table. Its header has the unit of a time."""

    async def write(self, site):
        admin = site.start()
        stations(admin, "people")
        admin.connector("db", url_of(start_database(site, "")))
        admin("flow", "add", "ends", "--from", "people", "--window", "none", "--select", "last = max(payload.t::timestamp)", "--to", "db:ends?unknown=ignore",
              "--timeout", "60s")
        admin("produce", "people", '{"t": "9999-12-30"}')
        until(lambda: files_with(admin.server.store, b"Thebes-Flow-Marks"), "the result in the inbox", pause=0.1)
        assert admin.server.stop() == 0

    async def check(self, site):
        db = start_database(site, "CREATE TABLE ends (last timestamptz)")
        start_with_database(site, db, "db")
        assert until(lambda: db.sql("SELECT extract(year FROM last) FROM ends"), "the row", pause=0.1) == "9999"


class FollowedMigrations:
    """A station has the changes of a table that got a column. One sink follows migrations by its connector, and one by its target."""
    COPIES = "CREATE TABLE by_connector (id int PRIMARY KEY); CREATE TABLE by_target (id int PRIMARY KEY)"
    TARGETS = {"by_connector": "following:by_connector?format=changes", "by_target": "db:by_target?format=changes&migrations=follow"}

    async def write(self, site):
        db = start_database(site, f"{self.COPIES}; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE PUBLICATION p FOR TABLE t")
        admin = site.start()
        stations(admin, "changes")
        admin.connector("db", url_of(db))
        admin.connector("following", url_of(db), "--option", "migrations=follow")
        admin("flow", "add", "reader", "--from", "db:p?snapshot=initial", "--to", "changes", "--timeout", "60s")
        stored(admin, "changes", 1)
        db.sql("ALTER TABLE t ADD n int DEFAULT 7; INSERT INTO t VALUES (2, 8)")
        stored(admin, "changes", 2)
        admin("flow", "pause", "reader")
        for name, target in self.TARGETS.items():
            admin("flow", "add", name, "--from", "changes", "--to", target, "--paused", "--timeout", "60s")

    async def check(self, site):
        db = start_database(site, self.COPIES)
        admin = start_with_database(site, db, "db", "following")
        for name in self.TARGETS:
            admin("flow", "resume", name)
            until(lambda: db.sql(f"SELECT t::text FROM {name} t ORDER BY id").split() == ["(1,7)", "(2,8)"], f"the new column in {name}", pause=0.1)


class RecopiedTable:
    """A reader has copied a table afresh into a station. The sink behind it must skip an earlier row, which its table would refuse."""
    TABLES = "CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t; CREATE TABLE copy (id int PRIMARY KEY CHECK (id > 0))"

    async def write(self, site):
        db = start_database(site, f"{self.TABLES}; INSERT INTO t VALUES (-1), (1)")
        admin = site.start()
        stations(admin, "changes")
        admin.connector("db", url_of(db))
        admin("flow", "add", "reader", "--from", "db:p?snapshot=initial", "--to", "changes", "--timeout", "60s")
        admin("flow", "add", "sink", "--from", "changes", "--to", "db:copy?format=changes", "--paused", "--timeout", "60s")
        stored(admin, "changes", 2)
        db.sql("DELETE FROM t WHERE id < 0")
        stored(admin, "changes", 3)
        yes = ["-y"] if "--yes" in admin.run("help", "flow", "recopy")[1] else []  # 0.6.0 asks no question
        until(lambda: admin.run("flow", "recopy", "sink", "t", *yes, "--timeout", "60s")[0] == 0, "the request", pause=0.1)  # its check has a time limit
        stored(admin, "changes", 5)  # with the truncate and the remaining row
        site.notes["slot"] = re.search(r"thebes_[0-9a-z_]+", admin("flow", "info", "reader"))[0]

    async def check(self, site):
        db = start_database(site, f"{self.TABLES}; INSERT INTO copy VALUES (99)")
        admin = start_with_database(site, db, "db")
        admin("flow", "resume", "sink")
        until(lambda: db.sql("SELECT id FROM copy") == "1", "the fresh copy", pause=0.1)
        flow_shows(admin, "sink", lag=0, dead_letters=0)
        admin.waits("reader", site.notes["slot"])  # a source without a position would create the slot


LEVEL_8_FLOW_SAMPLES = {"overlapping-transforms": OverlappingTransforms(), "newer-expressions": NewerExpressions(), "waiting-results": WaitingResults(),
                        "followed-migrations": FollowedMigrations(), "recopied-table": RecopiedTable()}
