# SPDX-License-Identifier: Apache-2.0
"""Computes with SQLite what a flow's targets must contain, from the writes to its sources."""
import json
import sqlite3
from collections import Counter, defaultdict
from dataclasses import astuple

from flows.equality.plans import Plan, Write
from model.sites import Retry
from model.views import Message

# A value that a flow cannot use is NULL here, and `bad` names it. A repaired flow casts the text "7".
INPUTS = """CREATE VIEW inputs AS
    SELECT number, source, key, region, payload, stored, payload = '' AS is_delete,
        iif({is_repaired} AND bad = 'n', NULL, bad) AS bad,
        iif(bad = 'n' AND NOT {is_repaired}, NULL, CAST(fields ->> 'n' AS INTEGER)) AS n,
        iif(bad = 'at', NULL, fields ->> 'at') AS at, fields ->> 'shop' AS shop, fields ->> 'active' AS active,
        {is_log} OR number = max(number) OVER (PARTITION BY source, key) AS is_live
    FROM (SELECT *, iif(json_valid(payload), payload, '{{}}') AS fields FROM writes)"""
EDITS = {None: ("payload", "FALSE"),
         "set": ("json_set(payload, '$.twice', n * 2)", "bad IN ('payload', 'n')"),
         "remove": ("json_remove(payload, '$.at')", "bad = 'payload'")}


def parsed(payload: str | bytes) -> object:
    try:
        return json.loads(payload)
    except ValueError:
        return payload.encode() if isinstance(payload, str) else payload


def key_of(message: Message) -> str:
    return message.subject.rpartition(".")[2] if message.subject.startswith("$KV.") else message.headers["Thebes-Key"]


def expect(what: str, found: dict, wanted: dict) -> None:
    differences = {key: (found.get(key), wanted.get(key))
                   for key in found.keys() | wanted.keys() if found.get(key) != wanted.get(key)}
    if differences:
        raise Retry(f"{what}: {{key: (found, wanted)}} is {differences}")


class Oracle:
    """`stored` has the second in which each write was stored."""

    def __init__(self, plan: Plan, writes: list[Write], stored: dict[int, str], is_repaired: bool):
        self.plan = plan
        self.db = sqlite3.connect(":memory:")
        self.db.row_factory = sqlite3.Row
        self.db.create_function("lower", 1, lambda text: text and text.lower())  # SQLite's own knows only ASCII
        self.db.execute("CREATE TABLE writes (number, source, key, region, payload, bad, stored)")
        self.db.executemany("INSERT INTO writes VALUES (?, ?, ?, ?, ?, ?, ?)",
                            [(*astuple(write), stored.get(write.number)) for write in writes])
        self.db.execute(INPUTS.format(is_repaired=is_repaired, is_log=plan.source == "log"))

        matches, where_fails = (plan.where.sql, plan.where.sql_fails) if plan.where else ("TRUE", "FALSE")
        edited, edit_fails = EDITS["set" if plan.window else plan.edit]  # the aggregate reads the same field
        key_fails = "bad = 'payload'" if plan.has_key else "FALSE"
        target = "'out-' || region" if plan.is_computed else "'out'"
        self.db.execute(f"""CREATE VIEW judged AS
            SELECT *, ({where_fails}) IS TRUE AS where_fails, ({matches}) IS TRUE AS matches,
                (({where_fails}) OR ({matches}) AND ({edit_fails} OR {key_fails})) IS TRUE AS fails
            FROM inputs WHERE NOT is_delete""")
        self.db.execute(f"""CREATE VIEW outputs AS
            SELECT number, source, key, is_live, iif(matches, {target}, 'else') AS target,
                iif(matches AND {plan.has_key}, shop, key) AS output_key, iif(matches, {edited}, payload) AS payload
            FROM judged
            WHERE NOT fails AND iif(matches, NOT {plan.has_function} OR region = 'eu', {plan.has_else})""")

    def close(self) -> None:
        self.db.close()

    def rows(self, sql: str, *parameters: object) -> list[sqlite3.Row]:
        return self.db.execute(sql, parameters).fetchall()

    def numbers(self, sql: str) -> set[int]:
        return {row[0] for row in self.rows(sql)}

    def may_fail(self) -> set[int]:
        """A bucket's delete marker is an ordinary message without fields, so an edit of it fails."""
        has_markers = self.plan.source == "bucket" and self.plan.edit is not None
        return self.numbers(f"""SELECT number FROM judged WHERE fails
            UNION SELECT number FROM inputs WHERE is_delete AND {has_markers}""")

    def check_query(self, rows: list[dict]) -> None:
        """The query has the flow's condition, leaves out the bad writes, and counts by region."""
        wanted = self.rows("""SELECT region, count(*), sum(n) FROM judged JOIN writes USING (number, region)
            WHERE is_live AND matches AND writes.bad IS NULL AND NOT where_fails GROUP BY region""")
        expect("the query differs", {row["key"]: (row["n"], row["total"]) for row in rows},
               {region: (count, total) for region, count, total in wanted})

    def check_aggregate(self, messages: list[Message]) -> None:
        plan = self.plan
        start = "NULL" if plan.window == "none" else "stored || 'Z'"
        wanted = {(key, start): tuple(values) for key, start, *values in self.rows(f"""
            SELECT lower(shop), {start}, count(*), sum(n) AS total, max(n) FROM judged
            WHERE is_live AND matches AND NOT fails GROUP BY 1, 2 HAVING NOT {plan.has_having} OR total > 10""")}
        results = [json.loads(message.payload) for message in messages if message.payload]
        found = {(r["key"], r.get("window_start")): (r["n"], r["total"], r["highest"]) for r in results}
        if plan.window != "none" and len(found) != len(results):
            raise Retry(f"a window has two results: {results}")
        if plan.window == "none" and plan.target == "log":  # earlier results may have passed --having
            found = {key: values for key, values in found.items() if key in wanted}
        expect("the aggregate differs", found, wanted)

    def check_log(self, name: str, partitions: list[list[Message]], dead: set[int]) -> None:
        """A table may replace a value before the flow reads it, so only the live values must arrive."""
        outputs = {row["number"]: row for row in self.rows("SELECT * FROM outputs WHERE target = ?", name)}
        deletes = self.numbers("SELECT number FROM inputs WHERE is_delete")
        messages = [message for partition in partitions for message in partition]
        if doubled := [number for number, count in Counter(m.number for m in messages).items() if count > 1]:
            raise Retry(f"{name} has these writes twice: {doubled}")

        found = {m.number: parsed(m.payload) for m in messages if m.payload or m.number not in deletes}
        expect(f"the log {name} differs", found, {
            number: parsed(row["payload"]) for number, row in outputs.items()
            if number not in dead and (row["is_live"] or number in found)})

        if self.plan.has("repair", "grow_source", "grow_target"):  # the manual promises no order across these
            return
        for partition in partitions:
            last = defaultdict(int)
            for row in (outputs[message.number] for message in partition if message.payload):
                if row["number"] < last[row["source"], row["key"]]:
                    raise Retry(f"in {name}, write {row['number']} follows a newer one of its key")
                last[row["source"], row["key"]] = row["number"]

    def check_table(self, name: str, messages: list[Message], dead: set[int]) -> None:
        """Writes of different sources or source keys have no order, so any of them may be the last of an output key."""
        plan = self.plan
        latest = defaultdict(dict)
        for row in self.rows("SELECT * FROM outputs WHERE target = ? AND is_live ORDER BY number", name):
            if row["number"] not in dead:
                latest[row["output_key"]][row["source"], row["key"]] = (row["number"], parsed(row["payload"]))

        found = {key_of(m): (m.number, parsed(m.payload)) for m in messages if m.payload}
        wanted = {key: found[key] if found.get(key) in values.values() else max(values.values(), key=lambda v: v[0])
                  for key, values in latest.items()}
        if plan.source != "log":
            live = self.rows("SELECT number, key FROM inputs WHERE is_live")
            for key in (key for number, key in live if number in dead):
                found.pop(key, None)
                wanted.pop(key, None)
        if plan.is_as_log:  # nothing but a tombstone deletes, and two sources overwrite each other
            found = {key: value for key, value in found.items() if key in wanted}
            if plan.source_count > 1:
                return
        expect(f"the table {name} differs", found, wanted)
