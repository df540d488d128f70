# SPDX-License-Identifier: Apache-2.0
"""A NATS connection for asyncio that takes little processor time. It never reconnects, so a lost connection shows."""
import asyncio
import itertools
import json
import socket
import uuid
from collections.abc import Callable, Iterable
from typing import Any, cast

PASSWORD = "password"
Receiver = Callable[[bytes, bytes, bytes], None]  # subject, reply subject, payload


class Refused(Exception):
    """The server has answered with an error."""


def publish_command(subject: str, payload: bytes, reply: str = "", headers: dict[str, str] | None = None) -> bytes:
    names = f"{subject} {reply}".strip().encode()
    if not headers:
        return b"PUB %s %d\r\n%s\r\n" % (names, len(payload), payload)
    block = ("NATS/1.0\r\n" + "".join(f"{name}: {value}\r\n" for name, value in headers.items()) + "\r\n").encode()
    return b"HPUB %s %d %d\r\n%s%s\r\n" % (names, len(block), len(block) + len(payload), block, payload)


class Connection(asyncio.Protocol):
    transport: asyncio.Transport

    def __init__(self) -> None:
        self.inbox, self.numbers = f"_INBOX.{uuid.uuid4().hex[:8]}", itertools.count()
        self.input, self.is_lost = b"", False
        self.receivers: dict[bytes, Receiver] = {}
        self.answers: dict[bytes, asyncio.Future[bytes]] = {}  # by reply subject; the PONG's key is b"PONG"
        self.greeted = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def connection_lost(self, error: Exception | None) -> None:
        self.is_lost = True
        self.greeted.set()  # lets the login go on, and fail
        for future in self.answers.values():
            if not future.done():
                future.set_exception(ConnectionError("the server has closed the connection"))

    def data_received(self, data: bytes) -> None:
        data, start = self.input + data, 0
        while (end := data.find(b"\r\n", start)) >= 0:
            words = data[start:end].split()
            if words[0] in (b"MSG", b"HMSG"):
                has_headers, last = words[0] == b"HMSG", end + 2 + int(words[-1])
                if last + 2 > len(data):
                    break
                payload = data[end + 2 + (int(words[-2]) if has_headers else 0):last]
                self.receivers[words[2]](words[1], words[3] if len(words) == 5 + has_headers else b"", payload)
                end = last
            elif words[0] == b"PING":
                self.send(b"PONG\r\n")
            elif words[0] == b"PONG":
                self.on_answer(b"PONG", b"", b"")
            elif words[0] == b"INFO":
                self.greeted.set()
            start = end + 2
        self.input = data[start:]

    def on_answer(self, subject: bytes, reply: bytes, payload: bytes) -> None:
        if (future := self.answers.get(subject)) and not future.done():
            future.set_result(payload)

    def send(self, command: bytes) -> None:
        if not self.transport.is_closing():
            self.transport.write(command)

    def close(self) -> None:
        self.transport.abort()

    async def exchange(self, key: bytes, command: bytes) -> bytes:
        if self.is_lost:
            raise ConnectionError("the server has closed the connection")
        self.answers[key] = asyncio.get_running_loop().create_future()
        self.send(command)
        try:
            return await self.answers[key]
        finally:
            del self.answers[key]

    async def ping(self) -> None:
        """Waits for a PONG. Only one call may wait at a time."""
        await self.exchange(b"PONG", b"PING\r\n")

    async def subscribe(self, subject: str, receiver: Receiver) -> None:
        sid = b"%d" % len(self.receivers)
        self.receivers[sid] = receiver
        self.send(b"SUB %s %s\r\n" % (subject.encode(), sid))
        await self.ping()

    async def request(self, subject: str, body: object = b"", headers: dict[str, str] | None = None) -> dict[str, Any]:
        """Returns the answer of JetStream. A body that is not bytes is sent as JSON."""
        reply, payload = f"{self.inbox}.{next(self.numbers)}", body if isinstance(body, bytes) else json.dumps(body).encode()
        text = await self.exchange(reply.encode(), publish_command(subject, payload, reply, headers))
        answer: dict[str, Any] = json.loads(text) if text else {"error": "no responders"}
        if "error" in answer:
            raise Refused(f"{subject}: {answer['error']}")
        return answer

    async def store(self, subjects: Iterable[str], payload: bytes, headers: dict[str, str] | None = None) -> None:
        """Publishes to each subject, and waits for the PubAck of every thousandth message and of the last one."""
        remaining = iter(subjects)
        while batch := list(itertools.islice(remaining, 1000)):
            self.send(b"".join(publish_command(subject, payload, headers=headers) for subject in batch[:-1]))
            await self.request(batch[-1], payload, headers)


async def connect(port: int, user: str, password: str = PASSWORD, receive_buffer_bytes: int = 0) -> Connection:
    """Returns a connection that has logged in."""
    loop, plain = asyncio.get_running_loop(), socket.socket(proto=socket.IPPROTO_TCP)
    try:
        plain.setblocking(False)
        if receive_buffer_bytes:
            plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer_bytes)
        await loop.sock_connect(plain, ("127.0.0.1", port))
    except BaseException:
        plain.close()
        raise
    _, connection = await loop.create_connection(Connection, sock=plain)
    try:
        await connection.greeted.wait()
        options = {"user": user, "pass": password, "verbose": False, "headers": True, "no_responders": True}
        connection.send(b"CONNECT %s\r\n" % json.dumps(options).encode())
        await connection.subscribe(f"{connection.inbox}.*", connection.on_answer)
    except BaseException:
        connection.close()
        raise
    return connection
