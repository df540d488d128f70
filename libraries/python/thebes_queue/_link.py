# SPDX-License-Identifier: Apache-2.0
"""One socket to a server, and the check that it is alive. Only this file uses the internals of nats-py."""

import asyncio
import os
import weakref
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, override

import nats.errors
from nats.aio.client import PING_PROTO, Client
from nats.aio.msg import Msg

TICK_S = 0.1
BYTES_PER_S_MIN = 50_000  # a slower upload of one large job looks like a dead link

# Link sends the pings. write() must never wait, because nats-py swallows a cancellation there.
CLIENT_OPTIONS = {"ping_interval": 1e9, "pending_size": 0, "flusher_queue_size": 0}

Message = tuple[bytes, bytes]  # the encoded headers, and the payload

_clients: weakref.WeakSet[NatsClient] = weakref.WeakSet()


def message_of(payload: bytes, headers: Mapping[str, str] | None = None) -> Message:
    """The caller has checked the names, and that no value has a line break."""
    if not headers:
        return b"", payload
    lines = "".join([f"{name}: {value.strip()}\r\n" for name, value in headers.items()])
    return f"NATS/1.0\r\n{lines}\r\n".encode(), payload


def size_of(message: Message) -> int:
    return len(message[0]) + len(message[1])


class NatsClient(Client):
    """Drops a lost socket at once. nats-py would first flush it, which takes 15 minutes if the host has vanished."""

    def __init__(self, on_message: Callable[[Msg], None], on_lost: Callable[[], None]) -> None:
        super().__init__()
        self._on_message, self._on_lost = on_message, on_lost
        _clients.add(self)

    @property
    def enforces_tls(self) -> bool:
        """Before 2.17, nats-py logs in without TLS if the server offers none."""
        return hasattr(self, "_tls_required")

    @property
    def read_position(self) -> tuple[int, int]:
        """Changes while bytes arrive, also in the middle of a message."""
        return self.stats["in_msgs"], len(self._ps.buf)

    @property
    def socket_transport(self) -> asyncio.WriteTransport | None:
        writer: asyncio.StreamWriter | None = getattr(self._transport, "_bare_io_writer", None)  # not for WebSocket
        return writer.transport if writer else None

    async def ping(self) -> asyncio.Future[Any]:
        """Returns the future of the PONG. The PING of flush() would overtake buffered messages."""
        self._pongs.append(pong := asyncio.get_running_loop().create_future())
        await self.write(PING_PROTO)
        return pong

    async def write(self, commands: bytes) -> None:
        await self._send_command(commands)
        await self._flush_pending()

    async def give_up_socket(self) -> None:
        await self._error_cb(nats.errors.StaleConnectionError())
        await self._process_op_err(nats.errors.StaleConnectionError())

    def _drop_socket(self) -> None:
        self._pending, self._pending_data_size = [], 0
        if transport := self.socket_transport:
            with suppress(AttributeError):  # asyncio has closed it already
                transport.abort()
        self._on_lost()

    @override
    async def _attempt_reconnect(self) -> None:
        self._drop_socket()
        await super()._attempt_reconnect()

    @override
    async def _close(self, status: int, do_cbs: bool = True) -> None:
        self._drop_socket()
        await super()._close(status, do_cbs)

    @override
    async def _process_msg(self, sid: int, subject: bytes, reply: bytes, data: bytes, headers: bytes) -> None:
        """Bypasses the queue of the one subscription. An exception would end the loop that reads the socket."""
        self.stats["in_msgs"] += 1
        try:
            fields = await self._process_headers(headers) if headers else None
        except (ValueError, IndexError):
            fields = self._parse_header_lines(headers.partition(b"\r\n")[2])
        self._on_message(Msg(self, subject.decode(errors="replace"), reply.decode(errors="replace"), data, fields))


class Link:
    """Lasts from a connect to the next disconnect. It is given up after `silence_max` seconds without progress."""

    def __init__(self, client: NatsClient, ping_interval: float, silence_max: float) -> None:
        self.client, self.is_lost = client, False
        self._ping_interval, self._silence_max = ping_interval, silence_max
        self._largest_bytes = 0  # of the messages since the last PING
        self._is_ping_wanted = asyncio.Event()
        self._next_round_trip: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._watcher = asyncio.create_task(self._watch())

    async def publish(self, subject: str, inbox: str, messages: Mapping[int, Message]) -> None:
        """The reply subject of a message is the inbox and its number. One write is much faster than one for each."""
        subjects, parts = f"{subject} {inbox}".encode(), []
        for number, (headers, payload) in messages.items():
            size = len(headers) + len(payload)
            self._largest_bytes = max(self._largest_bytes, size)
            parts.append(b"HPUB %b%d %d %d\r\n%b%b\r\n" % (subjects, number, len(headers), size, headers, payload)
                         if headers else b"PUB %b%d %d\r\n%b\r\n" % (subjects, number, size, payload))
        with suppress(OSError):
            await self.client.write(b"".join(parts))

    def round_trip(self) -> asyncio.Future[None]:
        """The future is done when the server has read all that was sent, and all its earlier output has arrived."""
        self._is_ping_wanted.set()
        return self._next_round_trip

    def end(self) -> None:
        self.is_lost = True
        self._watcher.cancel()

    async def _watch(self) -> None:
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._ping_interval):
                    await self._is_ping_wanted.wait()
            self._is_ping_wanted.clear()
            round_trip, self._next_round_trip = self._next_round_trip, asyncio.get_running_loop().create_future()
            if not await self._is_ping_answered():
                return await self.client.give_up_socket()
            round_trip.set_result(None)

    async def _is_ping_answered(self) -> bool:
        """Counts ticks, because time in which this process was blocked is no silence of the server."""
        ticks_max = (self._silence_max + self._largest_bytes / BYTES_PER_S_MIN) / TICK_S
        self._largest_bytes, silent_ticks = 0, 0
        pong = await self.client.ping()
        while not pong.done() and silent_ticks < ticks_max:
            position = self.client.read_position
            await asyncio.wait([pong], timeout=TICK_S)
            silent_ticks = silent_ticks + 1 if position == self.client.read_position else 0
        return pong.done()


def _disown_sockets() -> None:
    """A child must neither use its parent's connections nor keep them open. Their objects still own the numbers."""
    for client in list(_clients):
        if (transport := client.socket_transport) and (socket := transport.get_extra_info("socket")):
            with suppress(OSError), open(os.devnull, "rb") as null:
                os.dup2(null.fileno(), socket.fileno(), inheritable=False)
    _clients.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disown_sockets)
