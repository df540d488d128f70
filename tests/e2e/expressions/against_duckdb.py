# SPDX-License-Identifier: Apache-2.0
"""Compares generated expressions and aggregates with DuckDB, on real data and through each path of a server that it starts.

The rule: a result is equal to nine digits, or differs as the manual lists, or a dead letter or an error says why there is none. That is
accepted only for a row in which DuckDB finds a part without a value, such as the logarithm of 0. Anything else is a finding, and the exit code is 1.

  build/duckdb-venv/bin/python tests/e2e/expressions/against_duckdb.py --count 10000

THEBES_BIN names the program. Each round of 200 expressions has the next seed, so `--seed N --count 200` repeats one.
"""
import argparse
import itertools
import math
import sys
import tempfile
import time
from collections import Counter, defaultdict
from datetime import datetime
from pathlib import Path
from random import Random

import duckdb

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))
from expressions.generator import DECIMALS, DIFFERENCES, MACROS, ZONES, Form, Generator, any_time, combine, constant  # noqa: E402
from expressions.paths import END, SLOTS, TEXT_BYTES_MAX, Failure, Refusal, Station, condition_of  # noqa: E402
from expressions.real_data import DATA_SETS, sample  # noqa: E402
from support.harness import ROOT, Server  # noqa: E402

ROUND_EXPRESSIONS, ROUND_AGGREGATES, ROWS, EXPRESSION_BYTES_MAX = 200, 12, 24, 600
EQUAL, LISTED, REFUSED, WRONG = VERDICTS = ("equal", "listed", "refused", "wrong")  # an expression has the last one of its rows
NO_VALUE = Failure("DuckDB has no value")


def agree(ours, theirs):
    if isinstance(theirs, float) and isinstance(ours, int | float) and not isinstance(ours, bool):
        return math.isclose(ours, theirs, rel_tol=1e-9, abs_tol=1e-300)
    return type(ours) is type(theirs) and ours == theirs


class Oracle:
    """Answers for each row, or for each group of `grouping`."""

    def __init__(self, db, source="rows ORDER BY number", is_grouped=False):
        self.db, self.source, self.is_grouped, self.known = db, source, is_grouped, {}

    def select(self, columns):
        return self.db.execute(f"SELECT {columns} FROM {self.source}").fetchall()

    def values(self, text):
        if text not in self.known:
            try:
                self.known[text] = [row[0] for row in self.select(text)]
            except (duckdb.OutOfRangeException, duckdb.ConversionException, duckdb.InvalidInputException):
                if self.is_grouped:
                    raise
                self.known[text] = [row[0][0] if row[0] else NO_VALUE for row in self.select(f"TRY([{text}])")]
        return self.known[text]

    def holds(self, conditions, at):
        return any(self.values(condition)[at] is True for condition in conditions)

    def judge(self, e, at, ours, is_filter=False):
        """Returns a verdict, and the differences that may explain it."""
        def fits(text):
            theirs = self.values(text)[at]
            return ours == (theirs is True) if is_filter and theirs != NO_VALUE else agree(ours, theirs)

        if isinstance(ours, Failure):
            if self.holds(e.may_fail, at):
                return REFUSED, ()
        elif not self.holds(e.must_fail, at):
            if fits(e.listed):
                return (EQUAL, ()) if fits(e.plain) else (LISTED, e.differences)
            if self.values(e.listed)[at] == NO_VALUE and self.holds(e.may_fail, at):
                return "undecided", ()  # DuckDB has evaluated a part that is not needed
        return (LISTED, (DECIMALS,)) if self.holds(e.ties, at) else (WRONG, ())


class Tally:
    def __init__(self):
        self.values, self.expressions, self.differences, self.findings = defaultdict(Counter), defaultdict(Counter), Counter(), 0

    def report(self, seed, path, text):
        self.findings += 1
        if self.findings <= 30:
            print(f"FINDING seed {seed}, {path}: {text}", flush=True)

    def add(self, seed, path, e, oracle, outcomes, labels, is_filter=False):
        verdicts = set()
        for at, ours in enumerate(outcomes):
            if ours is ...:
                continue
            verdict, differences = oracle.judge(e, at, ours, is_filter)
            if verdict == WRONG and WRONG not in verdicts:
                self.report(seed, path, f"{e.ours}\n  is {ours!r}, but {oracle.values(e.listed)[at]!r} in DuckDB, for {labels[at]}")
            verdicts.add(verdict)
            self.values[path][verdict] += 1
            self.differences.update(differences)
        self.expressions[path][max(verdicts & set(VERDICTS), key=VERDICTS.index, default=EQUAL)] += 1

    def show(self):
        print(f"{'':28}{'expressions':>36}{'values':>50}")
        print(f"{'path':28}" + "".join(f"{name:>9}" for name in VERDICTS) + "".join(f"{name:>10}" for name in (*VERDICTS, "undecided")))
        for path, values in self.values.items():
            print(f"{path:28}" + "".join(f"{self.expressions[path][name]:9}" for name in VERDICTS) +
                  "".join(f"{values[name]:10}" for name in (*VERDICTS, "undecided")))
        print("listed values by difference:", ", ".join(f"{name} {count}" for name, count in self.differences.most_common()))
        print(f"{self.findings} findings")

    def is_convincing(self):
        """Errors and listed differences must not stand in for the comparison."""
        return all(values[EQUAL] >= 0.85 * values.total() for values in self.values.values())


class Round:
    def __init__(self, server, db, seed, tally, has_all_years):
        self.db, self.seed, self.tally, self.random = db, seed, tally, Random(seed)
        self.data = DATA_SETS[seed % len(DATA_SETS)]
        self.rows = sample(self.data, self.random, ROWS)
        for row in self.rows if has_all_years and self.data.time else ():
            row[self.data.time] = any_time(self.random).isoformat() + "Z"
        self.generator, self.oracle = Generator(self.random, self.data, self.rows, has_all_years), Oracle(db)
        self.station, self.checks = Station(server, f"s{seed}", self.rows), []

        columns = [f'"{name}" {"DOUBLE" if name in self.data.numbers.split() else "VARCHAR"}' for name in self.data.fields()]
        db.execute(f"CREATE OR REPLACE TABLE rows (number INTEGER, {', '.join(columns)})")
        db.executemany(f"INSERT INTO rows VALUES (?{', ?' * len(columns)})", [(number, *row.values()) for number, row in enumerate(self.rows)])

    def run(self):
        for kind, share in zip("nctw", (0.25,) * 4 if self.generator.has_all_years else (0.5, 0.25, 0.15, 0.1), strict=True):
            for values, conditions in self.batches(kind, round(share * ROUND_EXPRESSIONS)):
                self.start_batch(kind, values, conditions)
        self.attempt("aggregates", self.start_aggregates)
        self.attempt("windows", self.compare_windows)

        self.station.collect()
        for check in self.checks:
            check()
        self.station.close()

    def attempt(self, path, start, *arguments):
        try:
            start(*arguments)
        except Refusal as refusal:
            self.tally.report(self.seed, path, f"refused: {refusal}")

    # ---- expressions ----

    def as_condition(self, kind, e):
        """Compares a value with one that it has in some row."""
        if kind == "c":
            return e
        known = [value for value in self.oracle.values(e.listed) if isinstance(value, str) or (isinstance(value, float) and math.isfinite(value))]
        bound = self.random.choice(known or ["" if kind == "t" else 0.0])
        if kind == "n":
            bound = float(f"{bound:.4g}")
        return combine(Form(kind * 2, "({0} >= {1})", tie="near({0}, {1})" * (kind == "n"), is_strict=True), [e, constant(bound)], {})

    def batches(self, kind, count):
        values, conditions = [], []
        drawn = (self.generator.expression(kind, self.random.randint(1, 5)) for _ in itertools.count())
        for e in itertools.islice((e for e in drawn if len(e.ours) <= EXPRESSION_BYTES_MAX), count):
            condition = self.as_condition(kind, e)
            if len(values) == SLOTS or len(condition_of(c.ours for c in [*conditions, condition]).encode()) > TEXT_BYTES_MAX:
                yield values, conditions
                values, conditions = [], []
            values.append(e)
            conditions.append(condition)
        yield values, conditions

    def start_batch(self, kind, values, conditions):
        station = self.station
        function = self.random.choice(["min", "max", "first", "last", *(["sum", "avg"] * 2 if kind == "n" else [])])
        cast = "::text" if kind == "t" else ""  # or min and max refuse digits
        for path, start, is_filter in (
                ("query --select", lambda texts: station.by_query(texts, False), False), ("query --where", lambda texts: station.by_query(texts, True), True),
                ("flow --set", station.by_set, False), ("flow --select", lambda texts: station.by_select([f"({t}){cast}" for t in texts], function), False),
                ("flow --where", station.by_where, True), ("flow --having", station.by_having, True), ("group --where", station.by_group, True)):
            self.attempt(path, self.start_path, path, start, conditions if is_filter else values, is_filter)

    def start_path(self, path, start, expressions, is_filter):
        finish = start([e.ours for e in expressions])

        def check():
            outcomes = finish()
            for slot, e in enumerate(expressions):
                of_rows = [outcomes.get(self.station.id_of(slot, number), False if is_filter else "no output") for number in range(ROWS)]
                self.tally.add(self.seed, path, e, self.oracle, of_rows, self.rows, is_filter)
        self.checks.append(check)

    # ---- aggregates, over the messages of the first slot ----

    def selects(self):
        expressions = [self.generator.over_groups(self.random.choice("nnnnc")) for _ in range(ROUND_AGGREGATES)]
        return expressions, [f"v{i} = {e.ours}" for i, e in enumerate(expressions)]

    def compare_groups(self, path, expressions, source, keys, results):
        oracle = Oracle(self.db, source, is_grouped=True)
        wanted = oracle.select(keys)
        if set(wanted) != set(results):
            self.tally.report(self.seed, path, f"the groups are {sorted(results, key=str)}, but {wanted} in DuckDB")
            return
        for i, e in enumerate(expressions):
            self.tally.add(self.seed, path, e, oracle, [results[key][f"v{i}"] for key in wanted], wanted)

    def start_aggregates(self):
        (expressions, selects), key = self.selects(), self.data.texts.split()[0]
        source = f'rows GROUP BY "{key}" ORDER BY "{key}"'
        rows = self.station.query("--where", "payload.slot = 0", "--group-by", f"payload.{key}", *(word for select in selects for word in ("--select", select)))
        self.compare_groups("aggregates of a query", expressions, source, f'"{key}"', {(row["key"],): row for row in rows})

        flow = self.station.add_flow(where=f"payload.slot = 0 OR payload.id = {END}", group_by=[f"payload.{key}", "payload.slot"], window="none",
                                     select=["id = max(payload.id)", *selects])
        self.checks.append(lambda: self.compare_groups("aggregates of a flow", expressions, source, f'"{key}"',
                                                       {(row["key"][0],): row for row in self.station.outputs[flow][:-1]}))

    def compare_windows(self):
        if not self.data.time or self.generator.has_all_years:  # windows have the years 1685 to 2254
            return
        (expressions, selects), zone, days = self.selects(), self.random.choice(ZONES), self.random.choice([1, 1, 3])
        rows = self.station.query("--where", "payload.slot = 0", "--window", f"{days}d", "--every", "1d", "--time-zone", zone, "--time", f"payload.{self.data.time}",
                                  *(word for select in selects for word in ("--select", select)))
        results = {tuple(datetime.fromisoformat(row[name]).timestamp() for name in ("window_start", "window_end")): row for row in rows}

        # A date without a time of day is one of the zone.
        local = f'''CASE WHEN length("{self.data.time}") = 10 THEN "{self.data.time}"::DATE ELSE timezone('{zone}', "{self.data.time}"::TIMESTAMPTZ)::DATE END'''
        source = f"(SELECT *, {local} - back::INTEGER AS first_day FROM rows, range({days}) AS steps(back)) GROUP BY first_day ORDER BY first_day"
        bounds = ", ".join(f"epoch(timezone('{zone}', (first_day + {more})::TIMESTAMP))" for more in (0, days))
        self.compare_groups("windows of a query", expressions, source, bounds, results)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=1000, help="of expressions")
    parser.add_argument("--seconds", type=int, help="start rounds for so long, whatever --count is")
    parser.add_argument("--all-years", action="store_true", help="replace the times of the data by some from the years 1 to 9999")
    options = parser.parse_args()
    manual = (ROOT / "docs/use/expressions.md").read_text()
    assert all(f"\n| {name} |" in manual for name in DIFFERENCES), "the comparison allows a difference that the manual lacks"

    db, tally, started = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}), Tally(), time.monotonic()
    db.execute(f"SET TimeZone = 'UTC'; PRAGMA disable_optimizer; {MACROS}")
    with tempfile.TemporaryDirectory() as directory:
        server = Server(directory, jetstream=True).start()
        try:
            for rounds, seed in enumerate(itertools.count(options.seed)):
                if time.monotonic() - started > options.seconds if options.seconds else rounds * ROUND_EXPRESSIONS >= options.count:
                    break
                Round(server, db, seed, tally, options.all_years).run()
            assert server.stop() == 0, server.log_text()[-5000:]
        finally:
            server.end()

    print(f"{rounds * ROUND_EXPRESSIONS} expressions on {ROWS} rows each, seeds {options.seed} to {seed - 1}, DuckDB {duckdb.__version__}")
    tally.show()
    return 0 if tally.findings == 0 and tally.is_convincing() else 1


if __name__ == "__main__":
    sys.exit(main())
