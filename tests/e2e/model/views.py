# SPDX-License-Identifier: Apache-2.0
"""Reads what a stream has, without a consumer, so that reading changes nothing."""
import base64
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from model.sites import Retry, patiently

NUMBER = "Write-Number"


@dataclass
class Message:
    seq: int
    subject: str
    headers: dict
    payload: bytes
    time: str = field(default="", compare=False)

    @classmethod
    def parse(cls, fields):
        lines = base64.b64decode(fields.get("hdrs", "")).decode().split("\r\n")[1:]
        headers = {name: value.strip() for name, _, value in (line.partition(":") for line in lines if line)}
        return cls(fields.get("seq", 0), fields["subject"], headers, base64.b64decode(fields.get("data", "")),
                   fields.get("time", ""))

    @property
    def number(self):
        return int(self.headers.get(NUMBER, 0))

    @property
    def first_seq(self):
        """Returns the sequence of the PubAck. A delayed message gets another one when it is due."""
        return int(self.headers.get("Thebes-Delayed", self.seq))


@dataclass
class View:
    name: str
    info: dict
    messages: list
    waiting: set = field(default_factory=set)  # the sequences of delayed messages
    letters: list = field(default_factory=list)

    @property
    def state(self):
        return self.info["state"]

    @property
    def origins(self):
        """Returns the information about the mirror or the sources, by the name of the origin."""
        return {origin["name"]: origin for origin in [*self.info.get("sources", []), self.info.get("mirror")] if origin}

    def last_published_seq(self):
        """Returns the last sequence before the delayed messages at the end, which may have become due after an operation."""
        due = {m.seq for m in self.messages if m.first_seq != m.seq}
        end = self.state["last_seq"]
        while end in due:
            end -= 1
        return end


async def messages_of(site, name):
    messages, position = [], 1
    while True:
        page = await site.api(f"STREAM.MSG.GET.{name}", {"thebes_scan": {"from": position, "limit": 1000}})
        messages += map(Message.parse, page.get("messages", []))
        if not page.get("remaining"):
            return messages
        position = page["next"]


async def pages_of(site, subject, member):
    rows, page = [], {"next": 1}
    while "next" in page:
        page = await site.api(subject, {"from": page["next"], "limit": 1000})
        rows += page.get(member, [])
    return rows


async def waiting_of(site, name):
    """Waits until only the long delays are left, and returns their sequences."""
    async def attempt():
        rows = await pages_of(site, f"THEBES.SCHEDULE.LIST.{name}", "schedules")
        soon = datetime.now(UTC) + timedelta(hours=1)
        if due := [row for row in rows if "due" not in row or datetime.fromisoformat(row["due"]) < soon]:
            raise Retry(f"delayed messages of {name} are not stored when they are due: {due[:3]}")
        return {row["seq"] for row in rows}
    return await patiently(attempt)


async def letters_of(site, name):
    rows = await pages_of(site, f"DLS.LIST.{name}", "dead_letters")
    return [Message.parse((await site.api(f"DLS.GET.{name}", {"id": row["id"]}))["message"]) for row in rows]


async def view_of(site, name):
    """Reads a stream again until it has not changed meanwhile."""
    async def attempt():
        waiting = await waiting_of(site, name)
        before = (await site.api(f"STREAM.INFO.{name}"))["state"]
        messages, letters = await messages_of(site, name), await letters_of(site, name)
        view = View(name, await site.api(f"STREAM.INFO.{name}"), messages, waiting, letters)
        if any(before.get(figure) != view.state.get(figure) for figure in ("messages", "last_seq", "num_dead_letters")):
            raise Retry(f"{name} keeps changing without clients: {before}, then {view.state}")
        if len(messages) != view.state["messages"]:
            raise Retry(f"{name} reports {view.state['messages']} messages, and returns {len(messages)}")
        return view
    return await patiently(attempt)
