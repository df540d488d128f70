# SPDX-License-Identifier: Apache-2.0
"""Sends a row's volume of messages, and counts those that arrive. Payloads are random, because servers compress."""
import asyncio
import contextlib
import dataclasses
import os
import time
from collections.abc import Callable, Coroutine
from typing import Any

from nats.aio.client import Client
from nats.aio.msg import Msg

from .site import Site

MESSAGE_BYTES, IN_FLIGHT = 8192, 4000


@dataclasses.dataclass
class Figure:
    value: float
    lost: int = 0  # messages that were dropped, refused or too late


def payload() -> bytes:
    return os.urandom(MESSAGE_BYTES)


def is_stored(ack: Msg) -> bool:
    return b'"seq"' in ack.data and b'"error"' not in ack.data


class Transfer:
    def __init__(self, site: Site) -> None:
        self.site, self.count = site, site.volume_bytes // MESSAGE_BYTES
        self.arrived = self.failed = 0
        self.last = 0.0
        self.is_complete = asyncio.Event()

    def note(self, has_arrived: bool = True, count: int = 1) -> None:
        if has_arrived:
            self.arrived += count
            self.last = time.monotonic()
        else:
            self.failed += count
        if self.arrived + self.failed >= self.count:
            self.is_complete.set()

    async def run(self, *senders: Coroutine[Any, Any, None]) -> Figure:
        """Returns the rate of payload as a share of the link's bandwidth."""
        began = time.monotonic()
        tasks = [asyncio.create_task(sender) for sender in senders]
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self.is_complete.wait(), self.site.deadline() - began)
        for task in tasks:
            if task.done():
                task.result()
            task.cancel()

        rate = self.arrived * MESSAGE_BYTES / (self.last - began) if self.arrived else 0
        return Figure(rate / self.site.line.link.bytes_per_second, max(0, self.count - self.arrived))


async def publish(site: Site, client: Client, subject: str, next_payload: Callable[[], bytes] = payload) -> Figure:
    """Publishes to a stream, with as many messages in flight as the asynchronous API of nats.go allows."""
    transfer, window, inbox = Transfer(site), asyncio.Semaphore(IN_FLIGHT), client.new_inbox()

    async def on_ack(ack: Msg) -> None:
        window.release()
        transfer.note(is_stored(ack))

    async def send() -> None:
        for _ in range(transfer.count):
            await window.acquire()
            await client.publish(subject, next_payload(), reply=inbox)

    await client.subscribe(inbox, cb=on_ack)
    return await transfer.run(send())


async def fill(site: Site, client: Client, subject: str) -> int:
    """Returns the number of messages."""
    if lost := (await publish(site, client, subject)).lost:
        raise RuntimeError(f"{lost} messages to {subject} were not stored")
    return site.volume_bytes // MESSAGE_BYTES
