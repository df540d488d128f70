# SPDX-License-Identifier: Apache-2.0
"""Compares what the clients of the two servers have observed in a step."""
import collections
import json
import math
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from parity.connection import Message
from support.differences import intended

FALSE_ALARM_RATE = 1e-12  # of one comparison of shares

type Observation = dict[str, Any]


@dataclass(frozen=True)
class Share:
    """The number of messages that a receiver has got by chance."""
    count: int

    def fits(self, other: Share) -> bool:
        """If each message has the same chance on both servers, the difference is a sum of at most `total` fair signs.
        Hoeffding's inequality bounds that sum, whatever the chances are."""
        total = self.count + other.count
        return abs(self.count - other.count) <= math.sqrt(2 * total * math.log(2 / FALSE_ALARM_RATE))


@dataclass(frozen=True)
class Survivors:
    """Messages that have raced with a leaving member. Thebes may lose none that nats-server delivers."""
    messages: list[Any]

    def fits(self, theirs: Survivors) -> bool:
        return len(set(self.messages)) == len(self.messages) and set(self.messages) >= set(theirs.messages)

    def __repr__(self) -> str:
        return f"{len(self.messages)} messages, {len(set(self.messages))} distinct"


@dataclass(frozen=True)
class Required:
    """A property that Thebes must have, whether or not nats-server has it."""
    holds: bool

    def fits(self, _: Required) -> bool:
        return self.holds


@dataclass(frozen=True)
class Refusal:
    """The error for a configuration, which may have several mistakes."""
    code: int
    description: str

    def fits(self, theirs: Refusal) -> bool:
        return self.code == theirs.code or bool(intended("first-mistake"))


def header_view(message: Message) -> tuple[str, ...]:
    """Returns the status and the headers without times. Only the values of one name have an order."""
    lines = []
    for line in filter(None, message.header.split("\r\n")[1:]):
        name, _, value = line.partition(":")
        value = value.strip()
        if name == "Nats-Time-Stamp":
            value = re.sub(r"^\d{4}-\d\d-\d\dT[\d:.]+Z$", "TIME", value)
        if name == "Nats-Request-Info":
            value = json.loads(value)["acc"]
        lines.append((name, value))
    return (message.status, *(f"{name}: {value}" for name, value in sorted(lines, key=lambda line: line[0])))


def differences(ours: Any, theirs: Any, path: str = "") -> Iterator[str]:
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for key in ours | theirs:
            yield from differences(ours.get(key, "absent"), theirs.get(key, "absent"), f"{path}/{key}")
    elif isinstance(ours, Share | Survivors | Required | Refusal) and type(ours) is type(theirs):
        if not ours.fits(theirs):
            yield f"{path}: Thebes has {ours}, nats-server {theirs}"
    elif isinstance(ours, list) and isinstance(theirs, list) and ours != theirs:
        yield f"{path}: {list_difference(ours, theirs)}"
    elif ours != theirs:
        yield f"{path}: Thebes has {ours!r}, nats-server {theirs!r}"


def list_difference(ours: list[Any], theirs: list[Any]) -> str:
    here, there = (collections.Counter(map(repr, each)) for each in (ours, theirs))
    if here == there:
        return f"the order differs: Thebes has {ours[:8]}, nats-server {theirs[:8]}"
    return (f"Thebes has {len(ours)}, nats-server {len(theirs)}; only Thebes: {', '.join(list(here - there)[:3])}; "
            f"only nats-server: {', '.join(list(there - here)[:3])}")
