# SPDX-License-Identifier: Apache-2.0
"""Neighbours that take memory: output that waits for subscribers, and unacknowledged deliveries."""
import asyncio
import contextlib
import itertools

from .connection import Refused, publish_command
from .neighbour import Neighbour, Outcome
from .probes import Delivery, Probe, StoredPublish

MESSAGE_BYTES, FEED_PER_SECOND = 16_000, 50


class StuckSubscribers(Neighbour):
    title = "400 subscribers stop reading a feed of 800 kB/s"
    runs_on_nats_server = True

    async def prepare(self) -> list[Probe]:
        await self.connect_subscribers(self.servers.port)
        return [Delivery(self.servers.port, size=MESSAGE_BYTES)]

    async def connect_subscribers(self, port: int) -> None:
        self.feed = await self.servers.connect("noisy", port)
        self.subscribers = [await self.servers.connect("noisy", port, receive_buffer_bytes=16384) for _ in range(self.size(400))]
        for subscriber in self.subscribers:
            await subscriber.subscribe("feed", lambda *message: None)
            subscriber.transport.pause_reading()

    async def run(self) -> None:
        for _ in range(round(self.seconds * FEED_PER_SECOND)):
            self.feed.send(publish_command("feed", b"x" * MESSAGE_BYTES))
            await asyncio.sleep(1 / FEED_PER_SECOND)

    async def finish(self) -> Outcome:
        monitor = await self.servers.connect("root")
        answer = await monitor.request("$SYS.REQ.ACCOUNT.noisy.STATZ", {"server_name": self.node_name()})
        (account,) = answer["data"]["account_statz"]
        read, queued = account["received"]["bytes"], account["sent"]["bytes"]
        return Outcome(f"{read / 1e6:.1f} MB of the feed read, {queued / 1e6:,.0f} MB passed to subscribers, {account['slow_consumers']} slow consumers",
                       queued >= len(self.subscribers) * MESSAGE_BYTES)

    def node_name(self) -> str:
        return "n0"


class StuckSubscribersInCluster(StuckSubscribers):
    title = "400 subscribers stop reading, at the one of three nodes that leads the quiet tenant's stream"
    node_count = 3

    async def prepare(self) -> list[Probe]:
        self.leader = str((await self.servers.add_stream("quiet", "orders"))["cluster"]["leader"])
        index = int(self.leader.removeprefix("n"))
        port, other_port = self.servers.nodes[index].port, self.servers.nodes[index - 1].port
        await self.connect_subscribers(port)
        self.observer = await self.servers.connect("quiet", other_port)
        return [Delivery(port, publisher_port=other_port, size=MESSAGE_BYTES), StoredPublish(other_port)]

    async def record_leader(self) -> None:
        """Waits until the stream has a leader that answers. The time tells two terms of one node apart."""
        while True:
            with contextlib.suppress(Refused, TimeoutError):
                async with asyncio.timeout(1):
                    cluster = (await self.observer.request("$JS.API.STREAM.INFO.orders"))["cluster"]
                if cluster.get("leader_since"):
                    return self.terms.add((cluster["leader"], cluster["leader_since"]))
            await asyncio.sleep(0.1)

    async def start(self) -> None:
        self.terms: set[tuple[str, str]] = set()
        await self.record_leader()

    async def watch_leader(self) -> None:
        while True:
            await asyncio.sleep(0.1)
            await self.record_leader()

    async def run(self) -> None:
        await asyncio.gather(super().run(), self.watch_leader())

    async def finish(self) -> Outcome:
        outcome = await super().finish()
        await self.record_leader()
        count = len(self.terms) - 1
        return Outcome(f"{outcome.text}; {count} changes of the stream's leader", outcome.has_acted, "the leader changed" if count else "")

    def node_name(self) -> str:
        return self.leader


class UnacknowledgedDeliveries(Neighbour):
    title = "20 consumers take 50,000 messages each, and acknowledge none"
    runs_on_nats_server = runs_to_its_end = True
    CONSUMERS = 20

    async def prepare(self) -> list[Probe]:
        self.stored, self.delivered, self.refused = self.size(50_000), 0, 0
        await self.servers.add_stream("noisy", "jobs")
        self.admin, self.worker = await self.servers.connect("noisy"), await self.servers.connect("noisy")
        await self.admin.store(itertools.repeat("jobs.new", self.stored), b"x")
        await self.worker.subscribe("in", self.on_delivery)
        return await super().prepare()

    def on_delivery(self, subject: bytes, reply: bytes, payload: bytes) -> None:
        self.delivered += bool(reply)

    async def run(self) -> None:
        for number in range(self.CONSUMERS):
            name, expected = f"w{number}", self.delivered + self.stored
            config = {"durable_name": name, "ack_policy": "explicit", "max_ack_pending": -1, "ack_wait": 3600 * 10**9}
            try:
                await self.admin.request(f"$JS.API.CONSUMER.CREATE.jobs.{name}", {"stream_name": "jobs", "config": config})
            except Refused:
                self.refused += 1
                continue
            self.worker.send(publish_command(f"$JS.API.CONSUMER.MSG.NEXT.jobs.{name}", b'{"batch":%d}' % self.stored, "in"))
            await self.wait_for_deliveries(expected, 0.2)
        await self.wait_for_deliveries(self.CONSUMERS * self.stored, 1)

    async def wait_for_deliveries(self, expected: int, pause_seconds: float) -> None:
        """Also returns after a pause of the deliveries, because the server may let a consumer wait."""
        earlier = -1
        while earlier < self.delivered < expected:
            earlier = self.delivered
            await asyncio.sleep(pause_seconds)

    async def finish(self) -> Outcome:
        return Outcome(f"{self.delivered:,} of {self.CONSUMERS * self.stored:,} deliveries, {self.refused} consumers refused", self.delivered > 0)
