# SPDX-License-Identifier: Apache-2.0
"""A NATS client that records what it receives. A library would merge repeated headers, and hide status messages."""
import asyncio
import itertools
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from support.harness import ANSWER_SECONDS, Server


class Message(NamedTuple):
    subject: str
    reply: str
    header: str  # the whole block
    payload: str

    @property
    def status(self) -> str:
        return self.header.partition("\r\n")[0].removeprefix("NATS/1.0").strip()


@dataclass(frozen=True)
class Login:
    node: str
    account: str  # "A" exports, and "B" imports
    has_echo: bool = True
    has_headers: bool = True

    @property
    def is_far(self) -> bool:
        """Returns true for a client behind the leaf connections or the gateway."""
        return self.node.startswith("f")


@dataclass(eq=False)
class Subscription:
    client: Client
    sid: str
    subject: str
    queue: str
    messages: list[Message] = field(default_factory=list)
    is_active: bool = True

    def take(self) -> list[Message]:
        taken, self.messages = self.messages, []
        return taken

    def end(self) -> None:
        self.is_active = False
        self.client.send(f"UNSUB {self.sid}\r\n")


class Arrivals:
    """Wakes the tasks that wait for input on any of several connections."""

    def __init__(self) -> None:
        self.waiters: dict[asyncio.Future, Callable[[], object]] = {}

    def notify(self) -> None:
        for future, happened in self.waiters.items():
            if not future.done() and happened():
                future.set_result(None)

    async def within(self, seconds: float, happened: Callable[[], object]) -> bool:
        if not happened():
            future = asyncio.get_running_loop().create_future()
            self.waiters[future] = happened
            try:
                await asyncio.wait([future], timeout=seconds)
            finally:
                del self.waiters[future]
        return bool(happened())

    async def until(self, happened: Callable[[], object], what: str) -> None:
        if not await self.within(ANSWER_SECONDS, happened):
            raise TimeoutError(f"{what}: not within {ANSWER_SECONDS} s")


class Client(asyncio.Protocol):
    def __init__(self, name: str, login: Login, user: str, arrivals: Arrivals) -> None:
        self.name, self.login, self.user, self.arrivals = name, login, user, arrivals
        self.subscriptions: dict[str, Subscription] = {}
        self.numbers = itertools.count()
        self.errors: list[str] = []
        self.transport: asyncio.Transport | None = None
        self.inbox = self.subscribe(f"_INBOX.{name}.*")

    async def connect(self, server: Server) -> None:
        """Also reconnects, with the subscriptions that are active."""
        self.close()
        self.server, self.input, self.pings, self.pongs = server, "", 0, 0
        self.transport, _ = await asyncio.get_running_loop().create_connection(lambda: self, "127.0.0.1", server.port)
        options = {"verbose": False, "protocol": 1, "user": self.user, "pass": "pw", "echo": self.login.has_echo,
                   "headers": self.login.has_headers, "no_responders": self.login.has_headers}
        active = [each for each in self.subscriptions.values() if each.is_active]
        self.send(f"CONNECT {json.dumps(options)}\r\n")
        self.send("".join(f"SUB {each.subject} {each.queue} {each.sid}\r\n" for each in active))
        await self.flush()

    def close(self) -> None:
        if self.transport:
            self.transport.abort()
        self.transport = None

    def send(self, text: str) -> None:
        if self.transport:
            self.transport.write(text.encode("latin-1"))

    def data_received(self, data: bytes) -> None:
        text, at = self.input + data.decode("latin-1"), 0
        while (end := text.find("\r\n", at)) >= 0:
            line, body = text[at:end], end + 2
            if line.startswith(("MSG ", "HMSG ")):
                words = line.split()
                has_header, end = words[0] == "HMSG", body + int(words[-1])
                if len(text) < end + 2:
                    break
                payload = body + (int(words[-2]) if has_header else 0)
                reply = words[3] if len(words) == 5 + has_header else ""
                message = Message(words[1], reply, text[body:payload], text[payload:end])
                self.subscriptions[words[2]].messages.append(message)
            elif line == "PING":
                self.send("PONG\r\n")
            elif line == "PONG":
                self.pongs += 1
            elif line.startswith("-ERR"):
                self.errors.append(line)
            at = end + 2
        self.input = text[at:]
        self.arrivals.notify()

    def subscribe(self, subject: str, queue: str = "") -> Subscription:
        sid = str(next(self.numbers))
        self.subscriptions[sid] = Subscription(self, sid, subject, queue)
        self.send(f"SUB {subject} {queue} {sid}\r\n")
        return self.subscriptions[sid]

    def new_reply(self) -> str:
        return f"_INBOX.{self.name}.{next(self.numbers)}"

    def publish(self, subject: str, payload: str = "", reply: str = "", headers: tuple[str, ...] = ()) -> None:
        self.send(encode(subject, payload, reply, headers))

    def ping(self) -> None:
        self.pings += 1
        self.send("PING\r\n")

    def has_pong(self) -> bool:
        return self.pongs == self.pings

    async def flush(self) -> None:
        self.ping()
        await self.arrivals.until(self.has_pong, f"a PONG for {self.name}")

    async def request(self, subject: str, payload: str = "", headers: tuple[str, ...] = (),
                      seconds: float = ANSWER_SECONDS) -> Message | None:
        """Returns None if there is no answer in time."""
        reply = self.new_reply()
        self.inbox.take()
        self.publish(subject, payload, reply, headers)

        def answer() -> Message | None:
            return next((message for message in self.inbox.messages if message.subject == reply), None)

        await self.arrivals.within(seconds, answer)
        return answer()


def encode(subject: str, payload: str = "", reply: str = "", headers: tuple[str, ...] = ()) -> str:
    if not headers:
        return f"PUB {subject} {reply} {len(payload)}\r\n{payload}\r\n"
    block = "".join(f"{line}\r\n" for line in ("NATS/1.0", *headers, ""))
    return f"HPUB {subject} {reply} {len(block)} {len(block + payload)}\r\n{block}{payload}\r\n"
