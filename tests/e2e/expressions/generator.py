# SPDX-License-Identifier: Apache-2.0
"""Draws expressions and aggregates for a data set, each for Thebes and for DuckDB, where all numbers are doubles.

Where the manual lists a difference, DuckDB gets a second text that behaves as the manual says, so the result is still checked. Only the
difference between decimals and doubles cannot be written so. For it an expression has *ties*: conditions for the rows in which a last digit decides.
"""
import re
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import reduce
from operator import or_

# The first column of the table of differences in docs/use/expressions.md.
DECIMALS, BY_ZERO, HALVES, FIRST_LAST, YEARS = DIFFERENCES = (
    "decimals", "division by zero", "a half in `CAST`", "`first`, `last`", "times")

MACROS = """
    CREATE MACRO near(a, b) AS abs(a - b) <= 1e-9 * greatest(abs(a), abs(b));
    CREATE MACRO near_step(a) AS abs(a - round(a)) <= 1e-9 * greatest(abs(a), 1);
    CREATE MACRO cancels(a, b) AS a <> 0 AND abs(a - b) <= 1e-4 * abs(a);
    CREATE MACRO wall(t, zone) AS timezone(zone, to_timestamp(t));
    CREATE MACRO utc(t) AS make_timestamp((t * 1000)::BIGINT * 1000);
    CREATE MACRO is_outside(t) AS t < epoch(DATE '0001-01-01') OR t >= epoch(DATE '10000-01-01');
"""
ZONES = ["America/New_York", "Europe/Berlin", "Europe/London", "Australia/Lord_Howe", "Asia/Kathmandu", "America/St_Johns", "America/Sao_Paulo",
         "Pacific/Auckland", "America/Los_Angeles"]
CONSTANTS = {
    "compare": ["=", "<>", "<", "<=", ">", ">="], "not": ["", "NOT "], "truth": ["TRUE", "FALSE"], "extreme": ["greatest", "least"],
    "places": ["-1", "0", "1", "2", "5"], "scale": ["0", "1", "3"], "integer": ["SMALLINT", "INTEGER", "BIGINT"],
    "start": ["-9", "-2", "-1", "0", "1", "2", "5"], "length": ["0", "1", "2", "7"], "exponent": ["2", "3", "0.5", "-1", "1.5", "0"],
    "like": ["'%A%'", "'_F%'", "'%r'", "'N___%'", "'%o%o%'", "'%É%'", "''"], "pattern": ["'[0-9]+'", "'^[A-K]'", "'[aeiou]{1,2}'", "'.$'", "'\\s'"],
    "zone": [f"'{zone}'" for zone in ZONES], "unit": ["'day'", "'week'", "'month'", "'quarter'", "'year'"],
    "format": ["'%Y-%m-%d'", "'%H:%M'", "'%a %d %b %H'", "'%u %B %A'"], "seconds": ["1800", "3600", "-7200", "86399", "12345678"],
    "interval": ["INTERVAL '1 day'", "INTERVAL '1 month'", "INTERVAL '1 year 2 months 3 days'", "INTERVAL '-36 hours'", "INTERVAL '90' MINUTE", "INTERVAL 2 WEEK",
                 "INTERVAL '01:30:15'", "'3 months'::INTERVAL", "(INTERVAL '11 months' * 2)"],
    "span": ["INTERVAL '1 day'", "INTERVAL '36 hours'", "INTERVAL '-90 minutes'", "INTERVAL 1000 DAY"], "sign": ["+", "-"], "days": ["1", "31", "365"],
    "part": ["'second'", "'minute'", "'hour'", "'day'", "'week'", "'month'", "'quarter'", "'year'"], "separator": ["' '", "'A'", "'-'", "'1'", "'er'"],
    "field": ["-9", "-2", "-1", "1", "2", "5"], "digest": ["md5", "sha1", "sha256"],
}
ZERO_DIVISOR = "{1} = 0 AND {0} IS NOT NULL"
NUMBERS = ["0", "1", "2", "3", "-1", "7", "10", "60", "100", "0.5", "0.1", "2.5", "-1.5", "1.15078", "0.3048", "3.141592653589793", "1e6", "1e-7"]
TEXTS = ["", " ", "A", "a", "JFK", " 12 ", "1.5e2", "-.5", "true", "it's", "Zoë", "É", "%"]


@dataclass(frozen=True)
class Expression:
    ours: str
    plain: str  # for DuckDB, as a user would write it
    listed: str  # for DuckDB, with the differences of the manual
    is_exact: bool = True  # a double has the same value, or one that compares alike
    differences: frozenset = frozenset()
    ties: tuple = ()
    may_fail: tuple = ()  # conditions for the rows in which a part has no value
    must_fail: tuple = ()  # those of the parts that are always evaluated


@dataclass(frozen=True)
class Form:
    """{0} and so on stand for operands, and $name for one of CONSTANTS. Kinds are n number, t text, c condition and w time."""
    operands: str
    ours: str
    plain: str = ""
    listed: str = ""
    difference: str = ""
    exact: str = "operands"  # or "always", "never"
    tie: str = ""  # if an operand is not exact
    any_tie: str = ""
    fails: str = ""
    may_fail: str = ""
    is_strict: bool = False  # all operands are evaluated, not only the first


def arithmetic(symbol, **more):
    return Form("nn", f"({{0}} {symbol} {{1}})", exact="never", is_strict=True, **more)


def moved(ours, plain):
    """Beyond the years 1 to 9999 there is no time here."""
    return Form("w", ours, plain, f"CASE WHEN NOT is_outside({plain}) THEN {plain} END", YEARS, fails=f"is_outside({plain})")


def choices(kind):
    tie = "near({0}, {1})" if kind == "n" else ""
    return [Form(kind * 2, "coalesce({0}, {1})"), Form(kind * 2, "nullif({0}, {1})", tie=tie), Form(kind * 2, "$extreme({0}, {1})", is_strict=True),
            Form(kind * 3, "$extreme({0}, {1}, {2})", is_strict=True), Form("c" + kind * 2, "CASE WHEN {0} THEN {1} ELSE {2} END"),
            Form("c" + kind, "CASE WHEN {0} THEN {1} END"), Form("ttt" + kind * 2, "CASE {0} WHEN {1} THEN {3} WHEN {2} THEN {4} END"),
            Form("nn" + kind * 2, "CASE {0} WHEN {1} THEN {2} ELSE {3} END", tie="near({0}, {1})")]


def comparisons(kind):
    tie, ties = ("near({0}, {1})", "near({0}, {1}) OR near({0}, {2})") if kind == "n" else ("", "")
    return [*[Form(kind * 2, "({0} $compare {1})", tie=tie, is_strict=True)] * 3, Form(kind * 3, "({0} $notIN ({1}, {2}))", tie=ties),
            Form(kind * 3, "({0} $notBETWEEN {1} AND {2})", tie=ties), Form(kind, "({0} IS $notNULL)"),
            Form(kind * 2, "({0} IS $notDISTINCT FROM {1})", tie=tie, is_strict=True)]


FORMS = {
    "n": [
        *[arithmetic("+", any_tie="cancels({0}, -{1})"), arithmetic("-", any_tie="cancels({0}, {1})"), arithmetic("*"), arithmetic("*"),
          Form("nn", "try_divide({0}, {1})", "({0} / nullif({1}, 0))", exact="never", is_strict=True)] * 3,
        arithmetic("/", listed="({0} / nullif({1}, 0))", difference=BY_ZERO, fails=ZERO_DIVISOR),
        Form("nnn", "({0} * {1} * {2})", exact="never", is_strict=True),
        arithmetic("%", listed="({0} % nullif({1}, 0))", difference=BY_ZERO, fails=ZERO_DIVISOR, may_fail="abs({0} / {1}) > 9e15 AND {1} <> 0",
                   any_tie="{1} <> 0 AND abs({0} / {1} - round({0} / {1})) <= 1e-6 * abs({0} / {1})"),
        Form("n", "(- {0})"), Form("n", "abs({0})"),
        Form("n", "floor({0})", tie="near_step({0})"), Form("n", "ceil({0})", tie="near_step({0})"),
        Form("n", "round({0})", tie="near_step({0} + 0.5)"),
        Form("n", "round({0}, $places)", any_tie="near_step({0} * 1e$places + 0.5)", exact="never"),
        Form("n", "sqrt({0})", exact="never", fails="{0} < 0"), Form("n", "sqrt(abs({0}))", exact="never"),
        Form("n", "ln({0})", exact="never", fails="{0} <= 0", tie="cancels({0}, 1)"),
        Form("n", "ln(2 + abs({0}))", exact="never"),
        Form("n", "exp({0} / 100)", exact="never", fails="isinf(exp({0} / 100))"),
        Form("n", "power({0}, $exponent)", exact="never", fails="NOT isfinite(power({0}, $exponent))"),
        Form("nn", "power({0}, {1} / 50)", exact="never", fails="NOT isfinite(power({0}, {1} / 50))", any_tie="{0} < 0 AND near_step({1} / 50)"),
        Form("n", "CAST({0} AS DOUBLE)"),
        *(form for cast in ("CAST", "TRY_CAST") for form in (
            Form("n", cast + "({0} AS $integer)", cast + "({0} AS $integer)::DOUBLE", cast + "(round({0}) AS $integer)::DOUBLE", HALVES,
                 tie="near_step({0} + 0.5)", fails="TRY_CAST(round({0}) AS $integer) IS NULL AND {0} IS NOT NULL" * (cast == "CAST")),
            Form("n", cast + "({0} AS DECIMAL(9, $scale))", cast + "({0} AS DECIMAL(9, $scale))::DOUBLE", any_tie="near_step({0} * 1e$scale + 0.5)",
                 fails="TRY_CAST({0} AS DECIMAL(9, $scale)) IS NULL AND {0} IS NOT NULL" * (cast == "CAST")),
            Form("t", cast + "({0} AS DOUBLE)", fails="TRY_CAST({0} AS DOUBLE) IS NULL AND {0} IS NOT NULL" * (cast == "CAST")))),
        Form("c", "CAST({0} AS INTEGER)", "CAST({0} AS INTEGER)::DOUBLE"),
        Form("t", "length({0})", "length({0})::DOUBLE"), Form("tt", "instr({0}, {1})", "instr({0}, {1})::DOUBLE"),
        Form("t", "octet_length({0})", "strlen({0})::DOUBLE"), Form("ww", "({0} - {1})", is_strict=True),
        Form("n", "({0})::float8"), Form("ww", "EXTRACT(EPOCH FROM {0} - {1})", "epoch(utc({0}) - utc({1}))", is_strict=True),
        Form("ww", "number(({0})::date - ({1})::date)", "(utc({0})::date - utc({1})::date)::DOUBLE", is_strict=True),
        Form("ww", "date_diff($part, {0}, {1})", "date_diff($part, utc({0}), utc({1}))::DOUBLE"),
        Form("nnn", "length([{0}, {1}, {2}])", "length([{0}, {1}, {2}])::DOUBLE", exact="always", is_strict=True),
        *choices("n")],
    "t": [
        Form("tt", "({0} || {1})", is_strict=True), Form("t", "trim({0})"), Form("ttt", "replace({0}, {1}, {2})"),
        Form("t", "lower({0})"), Form("t", "upper({0})"),
        Form("t", "substr({0}, $start)"), Form("t", "substr({0}, $start, $length)"), Form("t", "$digest({0})"),
        Form("t", "regexp_replace({0}, $pattern, '<\\0>')", "regexp_replace({0}, $pattern, '<\\0>', 'g')"),
        Form("t", "text(regexp_extract({0}, $pattern))", "nullif(regexp_extract({0}, $pattern), '')"),
        Form("n", "CAST(TRY_CAST(floor({0}) AS INTEGER) AS TEXT)", tie="near_step({0})"), Form("c", "CAST({0} AS VARCHAR)"),
        *[Form("w", "text(format_time({0}, $format, $zone))", "strftime(wall({0}, $zone), $format)")] * 2,
        Form("w", "CAST(format_time({0}) AS DATE)", "CAST(wall({0}, 'UTC') AS DATE)::VARCHAR"),
        *[Form("w", "CAST({0} AS DATE)", "utc({0})::DATE::VARCHAR")] * 2, Form("t", "text(split_part({0}, $separator, $field))", "split_part({0}, $separator, $field)"),
        Form("w", "text(({0})::date $sign $days)", "(utc({0})::date $sign $days)::VARCHAR",
             "CASE WHEN NOT is_outside(epoch(utc({0})::date $sign $days)) THEN (utc({0})::date $sign $days)::VARCHAR END", YEARS,
             fails="is_outside(epoch(utc({0})::date $sign $days))"),
        Form("tc", "json_object('a', {0}, 'b', json_array({1}, NULL))::text", is_strict=True),
        Form("tc", "{{'a': [{0}], 'b': {1}}}::text", "to_json({{'a': [{0}], 'b': {1}}})::text", is_strict=True),
        *choices("t")],
    "c": [
        *comparisons("n") * 3, *comparisons("t"), *comparisons("w"), *[Form("cc", "({0} AND {1})"), Form("cc", "({0} OR {1})")] * 4,
        Form("c", "(NOT {0})"), Form("c", "({0} IS $not$truth)"), Form("cc", "coalesce({0}, {1})"), Form("n", "CAST({0} AS BOOLEAN)"),
        Form("t", "TRY_CAST(trim({0}) AS BOOLEAN)"), Form("t", "({0} $notLIKE $like)"), Form("t", "regexp_like({0}, $pattern)", "regexp_matches({0}, $pattern)"),
        Form("ww", "({0} - {1} $compare $span)", "(utc({0}) - utc({1}) $compare $span)", is_strict=True),
        Form("t", "({0} $notILIKE $like)")],
    "w": [
        moved("parse_time({0} + $seconds)", "({0} + $seconds)"), *[moved("({0} $sign $interval)", "epoch(utc({0}) $sign $interval)")] * 2,
        Form("w", "({0})::timestamp", "{0}"), Form("w", "truncate_time({0}, 'hour')", "epoch(date_trunc('hour', wall({0}, 'UTC')))"),
        *[moved("truncate_time({0}, $unit, $zone)", "epoch(timezone($zone, date_trunc($unit, wall({0}, $zone))::TIMESTAMP))")] * 2,
        moved("parse_time(format_time({0}, '%Y-%m-%d %H:%M:%S'), $zone)", "epoch(timezone($zone, wall({0}, 'UTC')))"),
        Form("ww", "$extreme({0}, {1})", is_strict=True)],
}

# {0} is the argument. Doubles lose the digits of a sum that cancels, and of a deviation that is small beside its mean.
AGGREGATES = [
    *(Form("n", name + "({0}) $filter", exact="never", any_tie="abs(sum({0}) $filter) < 1e-4 * sum(abs({0})) $filter") for name in ("sum", "avg") * 2),
    *[Form("n", "stddev({0}) $filter", exact="never", any_tie="stddev({0}) $filter < 1e-4 * max(abs({0})) $filter")] * 2,
    Form("n", "min({0}) $filter"), Form("n", "max({0}) $filter"), Form("t", "length(max(({0})::text) $filter)", "length(max({0}) $filter)::DOUBLE"),
    Form("n", "count({0}) $filter", "(count({0}) $filter)::DOUBLE", exact="always"),
    *(Form(kind, "count(DISTINCT {0}) $filter", "(count(DISTINCT {0}) $filter)::DOUBLE", exact="always", tie=tie) for kind, tie in (
        ("n", "count(DISTINCT printf('%.9e', {0} + 0)) $filter < count({0}) $filter"), ("t", ""), ("w", ""))),
    *(Form("n", name + "({0}) $filter", name + "({0} ORDER BY number) $filter", f"{chooser}({{0}}, number) $filter", FIRST_LAST)
      for name, chooser in (("first", "arg_min"), ("last", "arg_max"))),
]


def quoted(text):
    return "'" + text.replace("'", "''") + "'"


def constant(value):
    if isinstance(value, str):
        return Expression(*[quoted(value)] * 3)
    return Expression(repr(value), *[f"'{value!r}'::DOUBLE"] * 2)


def any_time(random):
    """Prefers the ends, and the years whose seconds look like a date or like milliseconds."""
    year = random.choice([random.randint(1, 9999)] * 4 + [1, 9999, random.randint(1966, 1974), random.randint(5100, 5200)])
    return datetime(year, 1, 1) + timedelta(seconds=random.randrange(365 * 86400))


def combine(form, operands, constants):
    def fill(template, side):
        text = re.sub(r"\$([a-z]+)", lambda name: constants[name[1]].replace("{", "{{").replace("}", "}}"), template)
        return text.format(*(getattr(operand, side) for operand in operands))

    def conditions(*templates):
        return tuple(fill(template, "listed") for template in templates if template)

    def of(name, some):
        return tuple(condition for operand in some for condition in getattr(operand, name))

    are_exact = all(operand.is_exact for operand in operands)
    listed = fill(form.listed or form.plain or form.ours, "listed")
    may_overflow = form.is_strict and form.exact == "never" and re.search(r"exp\(|power\(", listed)
    return Expression(
        fill(form.ours, "ours"), fill(form.plain or form.ours, "plain"), listed,
        is_exact=form.exact == "always" or (form.exact == "operands" and are_exact),
        differences=reduce(or_, (operand.differences for operand in operands), frozenset({form.difference} - {""})),
        ties=of("ties", operands) + conditions(form.any_tie, "" if are_exact else form.tie),
        may_fail=of("may_fail", operands) + conditions(form.fails, form.may_fail) + ((f"isinf({listed})",) if may_overflow else ()),
        must_fail=of("must_fail", operands if form.is_strict else operands[:1]) + conditions(form.fails))


class Generator:
    def __init__(self, random, data, rows, has_all_years):
        self.random, self.data, self.rows, self.has_all_years = random, data, rows, has_all_years
        self.avoids_failures = False
        self.has_aggregates = False  # the leaves of numbers are aggregates

    def constants(self):
        return {name: self.random.choice(values) for name, values in CONSTANTS.items()}

    def field(self, names):
        name = self.random.choice(names.split())
        if self.random.random() < 0.75 and not self.has_aggregates:
            return Expression(f"payload.{name}", f'"{name}"', f'"{name}"')
        value = self.random.choice(self.rows)[name]
        return constant(value or (0 if name in self.data.numbers.split() else ""))

    def time(self):
        if self.data.time and not self.has_aggregates and self.random.random() < 0.85:
            ours = self.random.choice(["parse_time(payload.{})", "CAST(payload.{} AS TIMESTAMPTZ)"]).format(self.data.time)
            return Expression(ours, *[f'epoch("{self.data.time}"::TIMESTAMPTZ)'] * 2)
        at = any_time(self.random) if self.has_all_years else datetime(1970, 1, 1) + timedelta(seconds=self.random.randrange(400_000_000, 1_700_000_000, 1800))
        time = Expression(f"TIMESTAMP '{at}'", *[f"epoch(TIMESTAMP '{at}')"] * 2)
        if not self.data.zone or self.has_aggregates or self.avoids_failures:
            return time
        zone = self.data.zone
        return combine(moved(f"truncate_time({{0}}, 'month', payload.{zone})",
                             f"epoch(timezone({zone}, date_trunc('month', wall({{0}}, {zone}))::TIMESTAMP))"), [time], {})

    def leaf(self, kind):
        r = self.random
        if kind == "w":
            return self.time()
        if kind == "c":
            return self.compose(r.choice(comparisons("n")), 1)
        if kind == "t":
            return constant(r.choice(TEXTS)) if r.random() < 0.25 else self.field(self.data.texts)
        if r.random() < 0.2:
            number = r.choice(NUMBERS)
            return Expression(number, *[f"'{number}'::DOUBLE"] * 2)
        return self.aggregate() if self.has_aggregates else self.field(self.data.numbers)

    def compose(self, form, depth):
        return combine(form, [self.expression(kind, depth - 1) for kind in form.operands], self.constants())

    def expression(self, kind, depth):
        if depth <= 0:
            return self.leaf(kind)
        form = self.random.choice([form for form in FORMS[kind] if not (self.avoids_failures and (form.fails or form.may_fail))])
        return self.compose(form, self.random.randint(1, depth))

    def aggregate(self):
        """Returns one call. The ties of its rows become one of the group."""
        r, form = self.random, self.random.choice(AGGREGATES)
        self.has_aggregates = False
        operands = [self.expression(form.operands, r.randint(0, 2)), *([self.expression("c", 1)] if r.random() < 0.3 else [])]
        self.has_aggregates = True

        operands = [Expression(**vars(o) | {"ties": tuple(f"bool_or({tie})" for tie in o.ties)}) for o in operands]
        clause = "FILTER (WHERE {1})" if len(operands) > 1 else ""
        templates = {name: value.replace("$filter", clause) for name, value in vars(form).items() if isinstance(value, str)}
        return combine(Form(**templates), operands, {})

    def over_groups(self, kind):
        """Returns an expression around aggregates. It never fails, because one failure would take all other results of its flow or query."""
        self.avoids_failures = self.has_aggregates = True
        expression = self.aggregate() if kind == "n" and self.random.random() < 0.6 else self.expression(kind, 1)
        self.avoids_failures = self.has_aggregates = False
        return expression
