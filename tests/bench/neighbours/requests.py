# SPDX-License-Identifier: Apache-2.0
"""Neighbours that take the time of the event loop, with fifty costly requests at a time."""
import abc
import asyncio
import itertools

from .connection import Connection, Refused
from .neighbour import Neighbour, Outcome
from .probes import Probe


class Requests(Neighbour):
    """Each of fifty connections sends its next request when it has the answer."""

    async def prepare(self) -> list[Probe]:
        self.answered = self.refused = 0
        await self.servers.add_stream("noisy", "data")
        self.connections = [await self.servers.connect("noisy") for _ in range(self.size(50))]
        await self.fill(self.connections[0])
        return await super().prepare()

    @abc.abstractmethod
    async def fill(self, connection: Connection) -> None:
        """Stores the messages of the stream `data`."""

    @abc.abstractmethod
    async def request(self, connection: Connection) -> None:
        """Sends one request, and counts its result."""

    async def repeat(self, connection: Connection) -> None:
        while True:
            try:
                await self.request(connection)
                self.answered += 1
            except Refused:
                self.refused += 1
                await asyncio.sleep(0.1)

    async def run(self) -> None:
        await asyncio.gather(*map(self.repeat, self.connections))


class Scans(Requests):
    title = "fifty scans at a time, for a text that no message has"

    async def fill(self, connection: Connection) -> None:
        self.stored, self.examined = self.size(20_000), 0
        await connection.store(itertools.repeat("data.text", self.stored), b"nothing new in this line. " * 20)

    async def request(self, connection: Connection) -> None:
        page = await connection.request("$JS.API.STREAM.MSG.GET.data", {"thebes_scan": {"from": 1, "text": "needle"}})
        self.examined += page["next"] - page["start"]

    async def finish(self) -> Outcome:
        return Outcome(f"{self.answered:,} scans examined {self.examined:,} messages, {self.refused} refused", self.examined > 0)


class Purges(Requests):
    title = "fifty purges at a time, each of one among 100,000 subjects, by a wildcard"
    runs_on_nats_server = True

    async def fill(self, connection: Connection) -> None:
        self.stored = self.next_key = self.size(100_000)
        self.purged = 0
        await connection.store((f"data.{key}.value" for key in range(self.stored)), b"x" * 16)

    async def request(self, connection: Connection) -> None:
        self.next_key -= 1
        self.stored = max(self.next_key, 0)
        answer = await connection.request("$JS.API.STREAM.PURGE.data", {"filter": f"*.{self.next_key}.*"})
        self.purged += answer["purged"]

    async def finish(self) -> Outcome:
        return Outcome(f"{self.answered:,} purges removed {self.purged:,} messages, {self.refused} refused", self.purged > 0)
