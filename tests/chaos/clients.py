# SPDX-License-Identifier: Apache-2.0
"""The clients, on nats-py: publishers and workers that each stay with one node, and the reader of replicas."""
import asyncio
import contextlib
import json
import time

import nats

from history import Message, name_of, payload_of

FAILURES = (OSError, asyncio.TimeoutError, nats.errors.Error)
TICK_SECONDS = 0.02
IN_FLIGHT_MAX = 50
ACK_SECONDS = 1  # then the message is sent again
REFUSED_SECONDS = 0.2


async def ignore(_):
    pass


@contextlib.asynccontextmanager
async def connection(machine):
    nc = await nats.connect(machine.url, allow_reconnect=False, max_reconnect_attempts=1, reconnect_time_wait=0, connect_timeout=2, error_cb=ignore)
    try:
        yield nc
    finally:
        with contextlib.suppress(*FAILURES):
            await nc.close()


class Client:
    """Calls serve(nc) with a new connection whenever the last one has ended."""

    def __init__(self, machine, history):
        self.machine, self.history = machine, history
        self.name = f"{history.stream}-{machine.name}"
        self.is_over = False

    async def run(self):
        while not self.is_over:
            with contextlib.suppress(*FAILURES):
                async with connection(self.machine) as nc:
                    await self.serve(nc)
            await asyncio.sleep(0.1)


class Publisher(Client):
    """Sends without waiting for each PubAck, and repeats a message under its id until it has one."""

    def __init__(self, machine, history, rate):
        super().__init__(machine, history)
        self.rate = rate
        self.in_flight = {}
        self.count = self.acked_count = 0

    async def serve(self, nc):
        inbox = nc.new_inbox()
        await nc.subscribe(f"{inbox}.*", cb=self.on_answer)
        credit = 0
        while nc.is_connected and not self.is_over:
            credit = min(credit + self.rate * TICK_SECONDS, IN_FLIGHT_MAX - len(self.in_flight))
            while credit >= 1:
                credit -= 1
                self.count += 1
                message = Message(f"{self.name}-{self.count}", connection=inbox)
                self.history.sent[message.name] = self.in_flight[message.name] = message
            now = time.monotonic()
            for message in [m for m in self.in_flight.values() if m.retry_at <= now]:
                message.attempts += 1
                message.retry_at = now + ACK_SECONDS
                await nc.publish(self.history.stream, payload_of(message.name), f"{inbox}.{message.name}", {"Nats-Msg-Id": message.name})
            await asyncio.sleep(TICK_SECONDS)

    async def on_answer(self, answer):
        message = self.history.sent[answer.subject.rpartition(".")[2]]
        ack = json.loads(answer.data or "{}")
        if "error" in ack or "seq" not in ack:
            message.retry_at = time.monotonic() + REFUSED_SECONDS
            return
        self.history.acks.add((ack["seq"], message.name))
        if self.in_flight.pop(message.name, None):
            message.seq = ack["seq"]
            self.acked_count += 1


class Worker(Client):
    """Pulls from the consumer C, and acknowledges each message."""

    async def serve(self, nc):
        inbox = nc.new_inbox()
        await nc.subscribe(inbox, cb=self.on_message)
        while nc.is_connected and not self.is_over:
            await nc.publish(f"$JS.API.CONSUMER.MSG.NEXT.{self.history.stream}.C", b'{"batch":200,"expires":300000000}', inbox)
            await asyncio.sleep(0.25)

    async def on_message(self, message):
        if message.reply:
            self.history.deliveries.add((message.metadata.sequence.stream, name_of(message.data)))
            await message.ack()


async def request(nc, subject, body=None):
    """Raises one of FAILURES unless the request succeeds."""
    answer = json.loads((await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=3)).data)
    if "error" in answer:
        raise OSError(f"{subject}: {answer['error']}")
    return answer


async def create_stream(machine, stream):
    async with connection(machine) as nc:
        await request(nc, f"STREAM.CREATE.{stream}", {"name": stream, "num_replicas": 3, "duplicate_window": 86400 * 10**9})
        config = {"durable_name": "C", "ack_policy": "explicit", "ack_wait": 2 * 10**9}
        await request(nc, f"CONSUMER.DURABLE.CREATE.{stream}.C", {"stream_name": stream, "config": config})


async def leader_of(machine, stream):
    async with connection(machine) as nc:
        return (await request(nc, f"STREAM.INFO.{stream}"))["cluster"]["leader"]


async def expect_broken_link(machine, pair):
    async with connection(machine) as nc:
        cluster = (await request(nc, "THEBES.CLUSTER.INFO"))["cluster"]
    if [sorted(link) for link in cluster["broken_links"]] != [pair]:
        raise OSError(f"{pair} is not the broken link of {cluster}")


async def read_replica(machine, stream):
    """Returns {sequence: message id} from the store of this node, or raises one of FAILURES. Only a leader delivers, and its pull requests end with
    its leadership: so all messages of one request come from one replica."""
    async with connection(machine) as nc:
        info = await request(nc, f"STREAM.INFO.{stream}")
        if info["cluster"]["leader"] != machine.name:
            await request(nc, f"STREAM.LEADER.STEPDOWN.{stream}", {"placement": {"preferred": machine.name}})
            raise OSError(f"{machine.name} does not lead {stream}")
        config = {"ack_policy": "none", "inactive_threshold": 10 * 10**9}
        reader = await request(nc, f"CONSUMER.CREATE.{stream}", {"stream_name": stream, "config": config})
        inbox, stored = nc.new_inbox(), {}
        sub = await nc.subscribe(inbox, pending_bytes_limit=1 << 30)
        while len(stored) < info["state"]["messages"]:
            batch = min(2000, info["state"]["messages"] - len(stored))
            await nc.publish(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{reader['name']}", b"%d" % batch, inbox)
            for _ in range(batch):
                message = await sub.next_msg(timeout=5)
                if not message.reply:
                    raise OSError(f"reading {stream} on {machine.name}: {message.headers}")
                stored[message.metadata.sequence.stream] = name_of(message.data)
            if (await request(nc, f"STREAM.INFO.{stream}"))["cluster"]["leader"] != machine.name:
                raise OSError(f"{machine.name} has stopped leading {stream}")
        return stored
