# SPDX-License-Identifier: Apache-2.0
"""Neighbours in the quiet user's own account, which use up the quota of that account."""
import asyncio
import collections
import itertools
import math

from mqtt.mqtt_wire import PUBLISH, port_config
from mqtt.mqtt_wire import Client as Mqtt

from .connection import PASSWORD, publish_command
from .http_post import post
from .neighbour import Neighbour, Outcome
from .probes import Delivery, Probe, PullAndAck, RestPublish


class RestBatch(Neighbour):
    title = "one user sends REST batches of 10,000 messages, under a quota of 200 a second for the account"

    def config(self) -> str:
        return super().config() + 'web { listen: "127.0.0.1:-1" }\n'

    async def prepare(self) -> list[Probe]:
        self.web_port = int(str(self.servers.nodes[0].web).rpartition(":")[2])
        self.statuses: collections.Counter[int] = collections.Counter()
        for name in ("orders", "imports"):
            await self.servers.add_stream("noisy", name, subjects=[name])
        await self.servers.set_quota(200)
        return [RestPublish(self.web_port, "colleague"), Delivery(self.servers.port, "colleague", per_second=20)]

    async def run(self) -> None:
        count = self.size(10_000)
        while True:
            status, retry_seconds = await post(self.web_port, "noisy", "stations/imports/messages/batch?format=lines", b"x\n" * count)
            self.statuses[status] += 1
            self.stored += count if status == 200 else 0
            await asyncio.sleep(max(retry_seconds, 0.1))

    async def finish(self) -> Outcome:
        """A batch that the server slows down has no answer yet, so the stream has the count."""
        stored = (await (await self.servers.connect("noisy")).request("$JS.API.STREAM.INFO.imports"))["state"]["messages"]
        await self.servers.remove_quota()
        answers = ", ".join(f"{count} with {status}" for status, count in sorted(self.statuses.items()))
        return Outcome(f"{stored:,} messages stored; answers: {answers or 'none yet'}", stored > 0)


class MqttWildcard(Neighbour):
    title = "an MQTT client subscribes to #, while a consumer acknowledges 100 messages a second under a quota of 50"

    def config(self) -> str:
        return super().config() + str(port_config())

    async def prepare(self) -> list[Probe]:
        self.stored = 2 * math.ceil(self.seconds * PullAndAck.per_second)
        await self.servers.add_stream("noisy", "orders")
        self.admin = await self.servers.connect("noisy")
        await self.admin.store(itertools.repeat("orders.new", self.stored), b"x" * 128)
        config = {"durable_name": "worker", "ack_policy": "explicit"}
        await self.admin.request("$JS.API.CONSUMER.CREATE.orders.worker", {"stream_name": "orders", "config": config})
        await self.servers.set_quota(50)
        return [PullAndAck(self.servers.port, "colleague")]

    async def start(self) -> None:
        self.subscriber = Mqtt(self.servers.nodes[0], version=4).connect(user="noisy", password=PASSWORD)
        self.servers.stack.callback(self.subscriber.socket.close)
        self.subscriber.subscribe("#", options=0)

    async def finish(self) -> Outcome:
        await self.servers.remove_quota()
        self.admin.send(publish_command("last", b""))
        await self.admin.ping()
        earlier = 0
        while self.subscriber.expect(PUBLISH).topic != "last":
            earlier += 1
        return Outcome(f"the subscription received {earlier:,} messages meanwhile, and one that was sent to check it", True)
