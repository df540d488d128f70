# SPDX-License-Identifier: Apache-2.0
"""Fills a server with a data set, and measures the rows that use it, one after the other."""
import asyncio
import contextlib
import dataclasses
import itertools
import json
import random
import subprocess
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path
from typing import Any

from neighbours.connection import Connection, Refused, connect, publish_command

from support import harness

# Polling and the scrub would add CPU time and bytes that no operation has caused. Whether a stream is packed should not
# depend on the speed of the disk while it is filled.
THEBES_SETTINGS = 'busy_poll: "0s"\nscrub { enabled: false }\nfailpoints: true\n'
THEBES_ENVIRONMENT = {"THEBES_FAILPOINT": "packing_only_on_request"}
ANSWER_SECONDS, BATCH_BYTES = 120, 512 * 1024
IDLE_SECONDS, IDLE_CPU_SECONDS, IDLE_ATTEMPTS = 0.2, 0.002, 50


@dataclasses.dataclass(frozen=True)
class Options:
    is_quick: bool
    is_packed: bool
    settings: str


@dataclasses.dataclass(frozen=True)
class Cost:
    """Of one operation."""
    cpu_us: float
    read_bytes: float


class Bed:
    """A server with a data set of `size` items, and a connection to it."""
    client: Connection

    def __init__(self, server: harness.Server, size: int, options: Options) -> None:
        self.server, self.size, self.options = server, size, options
        self.is_thebes: bool = harness.is_thebes(server.binary)
        self.random, self.numbers = random.Random(1), itertools.count()
        self.facts: dict[Any, Any] = {}  # what the data set leaves for its rows

    async def api(self, name: str, body: object = b"") -> dict[str, Any]:
        return await self.client.request(f"$JS.API.{name}", body)

    async def command(self, *words: str) -> str:
        """Runs `thebes` against the server, and returns its output."""
        argv = [str(self.server.binary), *words, "--server", self.server.url(), "--timeout", f"{ANSWER_SECONDS}s"]
        return await asyncio.to_thread(subprocess.check_output, argv, stdin=subprocess.DEVNULL, text=True)

    async def add_stream(self, name: str, *subjects: str, **settings: object) -> None:
        compression = "s2" if self.options.is_packed else "none"
        config = {"name": name, "subjects": subjects, "compression": compression, **settings}
        await self.api(f"STREAM.CREATE.{name}", config)

    async def store(self, messages: Iterable[tuple[str, bytes]], headers: dict[str, str] | None = None) -> None:
        """Publishes subjects and payloads, and waits for a PubAck after each BATCH_BYTES and after the last one."""
        commands, size = [], 0
        for (subject, payload), following in itertools.pairwise(itertools.chain(messages, [("", b"")])):
            size += len(payload) + 100
            if following[0] and size < BATCH_BYTES:
                commands.append(publish_command(subject, payload, headers=headers))
                continue
            self.client.send(b"".join(commands))
            await self.client.request(subject, payload, headers)
            commands, size = [], 0

    async def ask(self, subject: str, body: object = b"") -> bytes:
        """Returns the payload of the answer as it is."""
        reply = f"{self.client.inbox}.ask{next(self.numbers)}"
        payload = body if isinstance(body, bytes) else json.dumps(body).encode()
        return await self.client.exchange(reply.encode(), publish_command(subject, payload, reply))

    async def receive(self, count: int, subject: str, body: object) -> list[tuple[bytes, bytes]]:
        """Sends a request, and returns the reply subjects and the payloads of so many answers."""
        found: list[tuple[bytes, bytes]] = []
        is_complete = asyncio.Event()

        def on_message(_: bytes, reply: bytes, payload: bytes) -> None:
            found.append((reply, payload))
            if len(found) == count:
                is_complete.set()

        inbox = f"{self.client.inbox}.many.{next(self.numbers)}"
        sid = inbox.encode()
        self.client.receivers[sid] = on_message
        self.client.send(b"SUB %s %s\r\nUNSUB %s %d\r\n" % (sid, sid, sid, count)
                         + publish_command(subject, json.dumps(body).encode(), inbox))
        await is_complete.wait()
        self.client.receivers[sid] = lambda *_: None
        return found

    async def replay(self, stream: str, subject: str, count: int = 0, **settings: object) -> list[bytes]:
        """Returns the payloads of `count` matching messages, or of all, through a new consumer."""
        name = f"c{next(self.numbers)}"
        config = {"name": name, "ack_policy": "none", "filter_subject": subject, "mem_storage": True, **settings}
        info = await self.api(f"CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": config})
        count = count or info["num_pending"]
        found = await self.receive(count, f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}", {"batch": count})
        await self.api(f"CONSUMER.DELETE.{stream}.{name}")
        return [payload for _, payload in found]


@dataclasses.dataclass(frozen=True)
class DataSet:
    size: int  # the usual one
    unit: str
    fill: Callable[[Bed], Awaitable[None]]
    settings: str = ""  # more lines for the configuration of Thebes


@dataclasses.dataclass(frozen=True)
class Row:
    """`operate` does one operation, and checks its result. Its second argument is a different number below the size of
    the data set each time, also in the rows that follow, so an operation may remove the item that it names."""
    name: str
    data: DataSet
    count: int  # of operations
    operate: Callable[[Bed, int], Awaitable[None]]
    has_peer: bool = True  # nats-server can do it too
    visits_all: bool = False  # its total, order or search needs a look at every item, so its cost may grow with them


def expect(found: object, wanted: object) -> None:
    if found != wanted:
        raise RuntimeError(f"expected {wanted!r:.200}, found {found!r:.200}")


def used_by(server: harness.Server) -> tuple[float, int]:
    """Returns the CPU seconds of all threads, and the bytes read from files and sockets."""
    pid = server.process.pid
    clock = (~pid << 3) | 2  # as clock_getcpuclockid(3) makes it
    return time.clock_gettime(clock), int(Path(f"/proc/{pid}/io").read_text().split()[1])


async def until_idle(server: harness.Server) -> None:
    for _ in range(IDLE_ATTEMPTS):
        before = used_by(server)[0]
        await asyncio.sleep(IDLE_SECONDS)
        if used_by(server)[0] - before < IDLE_CPU_SECONDS:
            return


async def start(bed: Bed) -> None:
    bed.client = await connect(bed.server.start().port, "")
    for _ in range(IDLE_ATTEMPTS):
        with contextlib.suppress(Refused):
            await bed.api("STREAM.LIST")
            return
        await asyncio.sleep(IDLE_SECONDS)


async def measure_row(bed: Bed, row: Row, items: list[int]) -> Cost:
    await until_idle(bed.server)
    before = used_by(bed.server)
    for item in items:
        await asyncio.wait_for(row.operate(bed, item), ANSWER_SECONDS)
    seconds, read_bytes = (after - earlier for after, earlier in zip(used_by(bed.server), before))
    return Cost(seconds / len(items) * 1e6, read_bytes / len(items))


async def measure(binary: Path, rows: list[Row], size: int, options: Options) -> dict[str, Cost]:
    """Returns the costs by the name of the row. The rows have the same data set."""
    data, is_thebes = rows[0].data, harness.is_thebes(binary)
    settings = f"{THEBES_SETTINGS}{data.settings}\n{options.settings}\n" if is_thebes else ""
    with tempfile.TemporaryDirectory(prefix="reads-") as directory:
        config = f"max_pending: 512MB\n{settings}"
        server = harness.Server(directory, config=config, jetstream=True, binary=binary, env=THEBES_ENVIRONMENT)
        bed = Bed(server, size, options)
        try:
            await start(bed)
            await data.fill(bed)
            items, costs = iter(random.Random(2).sample(range(size), size)), {}
            for row in rows:
                count = max(1, min(row.count // (5 if options.is_quick else 1), size // len(rows)))
                chosen = list(itertools.islice(items, count))
                if is_thebes or row.has_peer:
                    bed.client.close()
                    bed.server.stop()
                    await start(bed)
                    costs[row.name] = await measure_row(bed, row, chosen)
            bed.client.close()
            return costs
        finally:
            bed.server.end()
