# SPDX-License-Identifier: Apache-2.0
"""Generated, well-typed conditions select the same messages as in SQLite: those for which they are true, and those for which they are NULL.

SQLite computes with doubles, so numbers are small multiples of 1/4, which it adds and multiplies exactly. SEED=N repeats or varies a run."""
import json
import os
import random
import sqlite3

import pytest

from support.replicas import request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

WORDS = ["", "a", "A", "ab", "abc", "b a", " a ", "a%", "a_c", "it's", "é", "Zoë", "aab!"]
PATTERNS = ["%", "a%", "%a", "%a%b%", "_", "a_c", "__", "%_", "a!%", "a!_c", "%!!", "Zo_", "", "%é%", "%ab%c"]
FIELDS = {"number": ["n", "m", "o.n", "list[0]", "list[2]"], "text": ["s", "o.s"], "boolean": ["b"]}


def quoted(text):
    return "'" + text.replace("'", "''") + "'"


class Generator:
    """Each method returns one expression twice: for Thebes, and for SQLite."""

    def __init__(self, seed):
        self.random = random.Random(seed)

    def some_number(self):
        return self.random.randint(-3, 5) if self.random.random() < 0.6 else self.random.randint(-12, 20) / 4

    def message(self):
        r = self.random

        def sparse(members):
            return {name: None if r.random() < 0.05 else value for name, value in members.items() if r.random() < 0.85}

        payload = sparse({"n": self.some_number(), "m": r.randint(-9, 9), "s": r.choice(WORDS), "b": r.random() < 0.5,
                          "o": sparse({"n": self.some_number(), "s": r.choice(WORDS)})})
        payload["list"] = [None if r.random() < 0.1 else self.some_number() for _ in range(r.randint(0, 3))]
        return f"s.{r.choice(['a', 'ab', 'A'])}", r.choice([None, "a", "ab", "a_c"]), json.dumps(payload, ensure_ascii=r.random() < 0.5)

    def field(self, kind):
        path = self.random.choice(FIELDS[kind])
        return f"payload.{path}", f"json_extract(payload, '$.{path}')"

    def form(self, forms, depth):
        """A form is a text with a placeholder for each operand, or two texts if the dialects differ."""
        kinds, *texts = self.random.choice(forms)
        operands = [{"n": self.number, "t": self.text, "c": self.condition}[kind](depth - 1) for kind in kinds]
        return texts[0].format(*(o[0] for o in operands)), texts[-1].format(*(o[1] for o in operands))

    def number(self, depth):
        if depth <= 0 or self.random.random() < 0.4:
            return self.field("number") if self.random.random() < 0.6 else (str(self.some_number()),) * 2
        return self.form([("nn", "({} + {})"), ("nnn", "({} - {} * {})"), ("nnn", "({} - {} - {})"), ("n", "(- {})"), ("n", "({} / 4.0)"),
                          ("n", "({} / 0)"), ("n", "abs({})"), ("n", "round({})"), ("nn", "(round({}) % round({}))"), ("t", "length({})"),
                          ("tt", "instr({}, {})"), ("nn", "coalesce({}, {})"), ("cnn", "CASE WHEN {} THEN {} ELSE {} END"),
                          ("", "length(payload.list)", "json_array_length(payload, '$.list')")], depth)

    def text(self, depth):
        r = self.random
        if depth <= 0 or r.random() < 0.5:
            return r.choice([self.field("text"), self.field("text"), (quoted(r.choice(WORDS)),) * 2, ("subject",) * 2, ("header['Type']", "kind")])
        start = r.randint(-4, 4)
        return self.form([("tt", "({} || {})"), ("t", "lower({})"), ("t", "upper({})"), ("t", "trim({})"), ("tt", "replace({}, 'a', {})"),
                          ("t", f"substr({{}}, {start})"), ("t", f"substr({{}}, {start}, {r.randint(0, 3)})"), ("tt", "coalesce({}, {})"),
                          ("ct", "CASE WHEN {} THEN {} END")], depth)

    def condition(self, depth):
        r = self.random
        if depth <= 0:
            return self.field("boolean")
        kind, compare, no, pattern = r.choice("nt"), r.choice(["=", "<>", "!=", "<", "<=", ">", ">="]), r.choice(["", "NOT "]), quoted(r.choice(PATTERNS))
        items = "FROM json_each(payload, '$.list')"
        logic = [("cc", "{} AND {}"), ("cc", "{} OR {}"), ("ccc", "({} OR {} AND NOT {})"), ("c", "NOT {}"),
                 ("c", f"({{}}) IS {no}{r.choice(['TRUE', 'FALSE', 'NULL'])}")]
        tests = [(kind * 2, f"{{}} {compare} {{}}")] * 3 + [
            (kind * 3, f"{{}} {no}IN ({{}}, {{}}{r.choice(['', ', NULL'])})"), (kind * 3, f"{{}} {no}BETWEEN {{}} AND {{}}"), (kind, f"{{}} IS {no}NULL"),
            ("t", f"{{}} {no}LIKE {pattern}"), ("t", f"{{}} {no}LIKE {pattern} ESCAPE '!'"), ("tt", "{} LIKE {}"),
            ("t", f"{{}} ILIKE {pattern}", f"lower({{}}) LIKE lower({pattern})"),
            ("n", "{} = ANY(payload.list)", f"{{}} IN (SELECT value {items})"), ("n", "{} <> ALL(payload.list)", f"{{}} NOT IN (SELECT value {items})"),
            ("n", f"ANY(i IN payload.list WHERE i {compare} {{}}) IS TRUE", f"EXISTS (SELECT 1 {items} WHERE value {compare} {{}})")]
        return self.form(logic if depth > 1 and r.random() < 0.5 else tests, depth)


@pytest.mark.parametrize("count", [300, pytest.param(3000, marks=pytest.mark.bulk)])
async def test_conditions_agree_with_sqlite(nc, count):
    seed = int(os.environ.get("SEED", count))
    generator, js, db = Generator(seed), nc.jetstream(timeout=30), sqlite3.connect(":memory:")
    db.executescript("PRAGMA case_sensitive_like = ON; CREATE TABLE messages (seq, subject, kind, payload)")
    for name in ("lower", "upper"):  # its own know only ASCII
        db.create_function(name, 1, lambda text, name=name: text and getattr(text, name)())
    await js.add_stream(name="S", subjects=["s.*"])
    for seq in range(1, 41):
        subject, kind, payload = generator.message()
        await js.publish(subject, payload.encode(), headers=kind and {"Type": kind})
        db.execute("INSERT INTO messages VALUES (?, ?, ?, ?)", (seq, subject, kind, payload))
    selective = 0
    for _ in range(count):
        ours, theirs = generator.condition(generator.random.randint(1, 4))
        results = db.execute(f"SELECT seq, {theirs} FROM messages").fetchall()
        for where, wanted in ((ours, 1), (f"({ours}) IS NULL", None)):
            answer = await request(nc, "STREAM.MSG.GET.S", {"thebes_scan": {"where": where, "payload_bytes": 0}}, timeout=30)
            assert "error" not in answer, (seed, where, answer)
            assert [m["seq"] for m in answer["messages"]] == [seq for seq, result in results if result == wanted], (seed, where)
        selective += len({result for _, result in results}) > 1
    assert selective > count / 2
