# SPDX-License-Identifier: Apache-2.0
"""Queue groups in a cluster, through nats-py. tests/sim/test_queue_groups.c has leaf connections and gateways."""
import asyncio
from collections.abc import Awaitable, Callable

import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.aio.subscription import Subscription
from nats.js.api import AckPolicy

from support.harness import Server, eventually
from support.leaf_sites import settle
from support.replicas import Nodes

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
COUNT = 600
NUMBERS = list(range(COUNT))
type Connect = Callable[[Server], Awaitable[Client]]


class Group:
    """Records which member has received which numbers."""

    def __init__(self, subject: str, queue: str) -> None:
        self.subject, self.queue = subject, queue
        self.shares: list[list[int]] = []

    async def join(self, client: Client, max_msgs: int = 0) -> Subscription:
        share: list[int] = []
        self.shares.append(share)

        async def record(message: Msg) -> None:
            share.append(int(message.data))

        member = await client.subscribe(self.subject, queue=self.queue, cb=record)
        if max_msgs:
            await member.unsubscribe(limit=max_msgs)
        return member

    def received(self) -> list[int]:
        return sorted(number for share in self.shares for number in share)

    async def expect_each_once(self) -> None:
        await eventually(lambda: asyncio.sleep(0, len(self.received())), lambda n: n >= COUNT, "all messages")
        assert self.received() == NUMBERS

    def expect_equal_shares(self) -> None:
        assert min(map(len, self.shares)) > COUNT / len(self.shares) / 2, list(map(len, self.shares))


async def start(make_server: Callable[..., Server], connect: Connect) -> list[Client]:
    clients = [await connect(node) for node in Nodes(make_server).start().nodes]
    await clients[0].jetstream().add_stream(name="WORK", subjects=["work"], num_replicas=3)
    return clients


async def settle_all(clients: list[Client]) -> None:
    await asyncio.gather(*(settle(a, b) for a in clients for b in clients if a is not b))


async def publish_all(client: Client) -> None:
    for number in NUMBERS:
        await client.publish("work", b"%d" % number)


async def test_members_share_the_load_and_leave_without_a_loss(
        make_server: Callable[..., Server], connect: Connect) -> None:
    clients = await start(make_server, connect)
    steady, shrinking, plain = Group("work", "steady"), Group("work", "shrinking"), [Group("work", "") for _ in clients]
    for node in 0, 1, 1, 2:
        await steady.join(clients[node])
    for client, max_msgs, subscriber in zip(clients, (0, 3, 3), plain, strict=True):
        await shrinking.join(client, max_msgs)
        await subscriber.join(client)
    await settle_all(clients)

    await publish_all(clients[0])

    js = clients[0].jetstream()
    for group in steady, shrinking, *plain:
        await group.expect_each_once()
    steady.expect_equal_shares()
    stored = await eventually(lambda: js.stream_info("WORK"), lambda info: info.state.messages >= COUNT, "the stream")
    assert stored.state.messages == COUNT


async def test_a_member_drains_while_messages_are_on_their_way(
        make_server: Callable[..., Server], connect: Connect) -> None:
    clients = await start(make_server, connect)
    group = Group("work", "service")
    await group.join(clients[1])
    for first in range(0, COUNT, 60):
        member = await group.join(clients[2])
        await settle_all(clients)
        draining = asyncio.create_task(member.drain())
        for number in range(first, first + 60):
            await clients[0].publish("work", b"%d" % number)
        await draining

    await group.expect_each_once()


async def test_a_push_consumer_feeds_the_members_on_all_nodes(
        make_server: Callable[..., Server], connect: Connect) -> None:
    clients = await start(make_server, connect)
    group = Group("pushed", "service")
    for client in clients:
        await group.join(client)
    await settle_all(clients)
    await clients[0].jetstream().add_consumer(
        "WORK", durable_name="billing", deliver_subject="pushed", deliver_group="service", ack_policy=AckPolicy.NONE)

    await publish_all(clients[0])

    await group.expect_each_once()
    group.expect_equal_shares()
