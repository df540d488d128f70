# SPDX-License-Identifier: Apache-2.0
"""The operations of the quiet tenant whose time is measured."""
import abc
import asyncio
import itertools

from .connection import Connection, Refused, connect, publish_command
from .http_post import post


class Probe(abc.ABC):
    """Is created by a row, and then copied to the quiet tenant's process, where it opens its connections."""

    title: str
    per_second = 200
    stores = False  # each successful operation has stored one message

    def __init__(self, port: int, user: str = "quiet") -> None:
        self.port, self.user = port, user
        self.connections: list[Connection] = []

    async def open(self) -> None:
        self.connections = [await connect(self.port, self.user)]

    @abc.abstractmethod
    async def operate(self) -> None:
        """Does one operation. Further calls begin while it waits."""


class Delivery(Probe):
    title = "message to a subscriber"

    def __init__(self, port: int, user: str = "quiet", publisher_port: int = 0, size: int = 128, per_second: int = 200) -> None:
        super().__init__(port, user)
        self.publisher_port, self.size, self.per_second = publisher_port or port, size, per_second

    async def open(self) -> None:
        self.connections = [await connect(self.port, self.user), await connect(self.publisher_port, self.user)]
        for _ in range(100):  # the subscription has to reach the publisher's node
            try:
                return await asyncio.wait_for(self.operate(), 0.2)
            except TimeoutError:
                pass
        raise Refused("the quiet tenant's subscriber receives nothing")

    async def operate(self) -> None:
        subscriber, publisher = self.connections
        subject = f"{subscriber.inbox}.{next(subscriber.numbers)}"
        publisher.send(publish_command(subject, b"x" * self.size))
        await subscriber.exchange(subject.encode(), b"")


class StoredPublish(Probe):
    """Needs the stream `orders`."""

    title, per_second, stores = "publish to a stream", 100, True

    async def operate(self) -> None:
        await self.connections[0].request("orders.new", b"x" * 128)


class RestPublish(Probe):
    """Needs the stream `orders`. Repeats a request that gets 429, as its Retry-After asks."""

    title, per_second, stores = "publish over REST", 20, True

    async def open(self) -> None:
        """Each request has a connection of its own."""

    async def operate(self) -> None:
        while (answer := await post(self.port, self.user, "stations/orders/messages", b"x" * 128))[0] == 429:
            await asyncio.sleep(max(answer[1], 0.1))
        if answer[0] != 200:
            raise Refused(f"status {answer[0]}")


class PullAndAck(Probe):
    """Needs the consumer `worker` of the stream `orders`, and a message for each operation."""

    title, per_second = "pull, after an ack", 100

    async def open(self) -> None:
        await super().open()
        self.deliveries: asyncio.Queue[bytes] = asyncio.Queue()
        await self.connections[0].subscribe("_INBOX.deliveries", self.on_delivery)

    def on_delivery(self, subject: bytes, reply: bytes, payload: bytes) -> None:
        if reply:
            self.connections[0].send(publish_command(reply.decode(), b"+ACK"))
            self.deliveries.put_nowait(subject)

    async def operate(self) -> None:
        self.connections[0].send(publish_command("$JS.API.CONSUMER.MSG.NEXT.orders.worker", b"1", "_INBOX.deliveries"))
        await self.deliveries.get()


class Login(Probe):
    """Logs in as each of the users in turn."""

    title, per_second = "login", 4

    def __init__(self, port: int, users: list[str]) -> None:
        super().__init__(port)
        self.users = users

    async def open(self) -> None:
        await super().open()
        self.next_users = itertools.cycle(self.users)
        await self.operate()

    async def operate(self) -> None:
        (await connect(self.port, next(self.next_users))).close()
