# SPDX-License-Identifier: Apache-2.0
"""Draws a flow and a history of its sources from a seed."""
import json
import random
from dataclasses import dataclass, field

ACTS = 3  # the site may be killed, backed up or restored between them
KEYS = [f"k{number}" for number in range(20)]
REGIONS = ("eu", "us")
SHOPS = ("north", "south", "Köln", "KÖLN")
TIMES = ("2025-12-31T23:59:59Z", "2026-01-01T00:00:00Z", "2026-03-01T14:30:00Z")


@dataclass(frozen=True)
class Condition:
    text: str  # {n} stands for the number in the payload
    sql: str
    sql_fails: str  # by the manual's rules of evaluation errors


CONDITIONS = (
    Condition("payload.active", "active", "bad = 'payload'"),
    Condition("{n} > 3", "n > 3", "bad IN ('payload', 'n')"),
    Condition("NOT ({n} BETWEEN 0 AND 4)", "NOT (n BETWEEN 0 AND 4)", "bad IN ('payload', 'n')"),
    Condition("{n} IS NULL OR {n} % 2 = 0", "n IS NULL OR n % 2 = 0", "bad IN ('payload', 'n')"),
    Condition("payload.active AND {n} > 0", "active AND n > 0", "bad = 'payload' OR bad = 'n' AND active"),
    Condition("payload.shop = 'north' OR {n} < 5", "shop = 'north' OR n < 5",
              "bad = 'payload' OR bad = 'n' AND shop <> 'north'"),
    Condition("12 / {n} > 2", "12.0 / n > 2", "bad IN ('payload', 'n') OR n = 0"),
    Condition("lower(payload.shop) IN ('köln', 'north')", "lower(shop) IN ('köln', 'north')", "bad = 'payload'"),
    Condition("parse_time(payload.at) >= '2026-01-01'", "at >= '2026-01-01'", "bad IN ('payload', 'at')"),
    Condition("header['Region'] = 'eu'", "region = 'eu'", "FALSE"),
)
FUNCTION = 'def handler(payload, headers, inputs):\n    return payload if headers["Region"] == "eu" else None\n'


@dataclass(frozen=True)
class Write:
    number: int
    source: int
    key: str
    region: str
    payload: str  # empty: deletes the key
    bad: str | None  # what a flow cannot use: the payload, or its field `n` or `at`


@dataclass
class Plan:
    seed: int
    source: str  # log, table or bucket; so is the target
    target: str
    source_count: int
    source_partitions: int
    target_partitions: int
    where: Condition | None
    window: str | None = None  # of an aggregate
    has_having: bool = False
    edit: str | None = None  # set or remove
    has_else: bool = False
    has_key: bool = False
    is_computed: bool = False
    has_function: bool = False
    is_as_log: bool = False
    restored_end: str | None = None  # the source or the target is restored alone, at the end
    acts: list[list[Write | str]] = field(default_factory=list, repr=False)

    def has(self, *steps: str) -> bool:
        return any(step in act for step in steps for act in self.acts)

    @property
    def is_ordinary(self) -> bool:
        """Returns true if the manual gives no reason to refuse the flow."""
        if self.source == "log":
            return self.target != "bucket" or not self.window
        if self.window:
            return False
        keeps_keys = not (self.has_key or self.has_else or self.is_computed) and self.source_count == 1
        return self.target == "log" or self.is_as_log or keeps_keys and self.source == self.target == "table"


def draw_flow(rng: random.Random, seed: int) -> Plan:
    def sometimes(share: float) -> bool:
        return rng.random() < share

    source, target = rng.choices(("log", "table", "bucket"), (4, 5, 1))[0], rng.choices(("log", "table"), (1, 2))[0]
    plan = Plan(seed, source, target, 1 + sometimes(0.1), 1 if source == "bucket" else rng.choice((1, 1, 3)),
                rng.choice((1, 1, 2)), rng.choice(CONDITIONS) if sometimes(0.8) else None)
    if sometimes(0.4 if source == "log" else 0.05):
        plan.window = "1s" if target == "log" and sometimes(0.5) else "none"
        plan.has_having = sometimes(0.6)
        return plan

    plan.edit = rng.choice((None, None, "set", "remove"))
    plan.has_function = sometimes(0.1)
    if sometimes(0.08):
        plan.target, plan.target_partitions = "bucket", 1
        return plan
    share = 0.04 if source != "log" and target == "table" else 0.12  # between tables these are refused
    plan.has_else = plan.where is not None and sometimes(share)
    plan.has_key = not plan.has_else and sometimes(share)
    plan.is_computed = sometimes(share)
    plan.is_as_log = source == "table" and not (plan.has_else or plan.has_key or plan.is_computed) and sometimes(0.05)
    return plan


def draw_write(rng: random.Random, plan: Plan, number: int) -> Write:
    fields = {"shop": rng.choice(SHOPS), "n": rng.randint(-5, 9), "active": rng.random() < 0.6, "at": rng.choice(TIMES)}
    bad = rng.choices((None, "n", "at", "payload"), (40, 5, 1, 1))[0]
    if rng.random() < 0.1:
        del fields["n"]
    fields |= {"n": {"n": "7"}, "at": {"at": "Sun, 01 Mar 2026"}}.get(bad, {})
    payload = "<order/>" if bad == "payload" else json.dumps(fields, ensure_ascii=False)
    if plan.source != "log" and rng.random() < 0.2:
        payload, bad = "", None
    return Write(number, rng.randrange(plan.source_count), rng.choice(KEYS), rng.choice(REGIONS), payload, bad)


def draw(seed: int) -> Plan:
    rng = random.Random(seed)
    plan = draw_flow(rng, seed)
    if "bucket" not in (plan.source, plan.target) and not plan.is_computed and rng.random() < 0.2:
        plan.restored_end = rng.choice(("source", "target"))

    steps = ["pause", "resume", "resume", "redrive"]
    steps += ["grow_source"] * (plan.source == "log") + ["grow_target"] * (plan.target == "log")
    steps += ["repair", "repair"] * (not plan.window and not plan.restored_end)
    numbers = iter(range(1, 1000))
    for _ in range(ACTS):
        act = [draw_write(rng, plan, next(numbers)) for _ in range(rng.randint(10, 30))]
        for step in rng.choices(steps, k=rng.randint(0, 2)):
            act.insert(rng.randint(0, len(act)), step)
        plan.acts.append(act)
    return plan
