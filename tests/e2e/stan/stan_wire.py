# SPDX-License-Identifier: Apache-2.0
"""The protocol of NATS Streaming over a nats-py connection, for the requests that no client library sends."""
import asyncio
import contextlib
import uuid
from collections import namedtuple

import nats

from support.harness import is_thebes

CLUSTER = "test-cluster"
NEW_ONLY, LAST, TIME_DELTA, SEQUENCE, FIRST = range(5)
WAIT = 30
Delivery = namedtuple("Delivery", "seq channel reply data time_ns redelivered redeliveries")


class Refused(Exception):
    pass


def varint(number):
    number &= 2**64 - 1
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def encode(fields):
    out = b""
    for number, value in fields.items():
        value = value.encode() if isinstance(value, str) else value
        out += varint(number << 3) + varint(value) if isinstance(value, int) else varint(number << 3 | 2) + varint(len(value)) + value
    return out


def decode(data):
    def take():
        nonlocal data
        size = next(i for i, byte in enumerate(data) if byte < 0x80) + 1
        number, data = sum((byte & 0x7F) << 7 * i for i, byte in enumerate(data[:size])), data[size:]
        return number

    fields = {}
    while data:
        tag, value = take(), take()
        if tag & 7 == 2:
            value, data = data[:value], data[value:]
        fields[tag >> 3] = value
    return fields


class Subscription:
    def __init__(self, client, channel, inbox):
        self.client, self.channel, self.inbox, self.ack_inbox = client, channel, inbox, None

    async def next(self, ack=False):
        f = decode((await self.inbox.next_msg(timeout=WAIT)).data)
        message = Delivery(f[1], f[2].decode(), f.get(3, b"").decode(), f.get(4, b""), f[5], bool(f.get(6)), f.get(7, 0))
        if ack:
            await self.ack(message.seq)
        return message

    async def take(self, count, ack=True):
        return [(await self.next(ack)).seq for _ in range(count)]

    async def is_quiet(self):
        with contextlib.suppress(nats.errors.TimeoutError):
            await self.inbox.next_msg(timeout=0.2)
            return False
        return True

    async def ack(self, seq, by=None):
        await (by or self.client).nc.publish(self.ack_inbox, encode({1: self.channel, 2: seq}))

    async def end(self, verb, by=None, client_id=None):
        await (by or self.client).request(verb, {1: client_id or self.client.id, 2: self.channel, 3: self.ack_inbox}, 3)

    async def close(self):
        await self.end("subclose")

    async def unsubscribe(self):
        await self.end("unsub")


class Client:
    def __init__(self, nc, client_id):
        self.nc, self.id, self.conn_id, self.heartbeats = nc, client_id, uuid.uuid4().hex, None

    async def request(self, verb, body, error_field, suffix=""):
        answer = await self.nc.request(f"_STAN.{verb}.{CLUSTER}{suffix}", body if isinstance(body, bytes) else encode(body), timeout=WAIT)
        fields = decode(answer.data)
        if error_field in fields:
            raise Refused(fields[error_field].decode())
        return fields

    async def connect(self, answers_heartbeats=True):
        async def answer(message):
            if answers_heartbeats:
                await message.respond(b"")
        self.heartbeats = await self.nc.subscribe(self.nc.new_inbox(), cb=answer)
        while True:
            try:
                self.answer = await self.request("discover", {1: self.id, 2: self.heartbeats.subject, 3: 1, 4: self.conn_id, 5: 5, 6: 88}, 5)
                return self
            except nats.errors.NoRespondersError:
                assert not is_thebes()  # the old server accepts connections before it serves
                await asyncio.sleep(0.02)

    async def publish(self, channel, data=b"x", reply=""):
        fields = await self.request("pub", {1: self.id, 2: "guid", 3: channel, 4: reply, 5: data, 6: self.conn_id}, 2, f".{channel}")
        assert fields == {1: b"guid"}

    async def fill(self, channel, count):
        await asyncio.gather(*(self.publish(channel) for _ in range(count)))

    async def subscribe(self, channel, start=FIRST, *, seq=0, delta_ns=0, queue="", durable="", in_flight=100, ack_wait=600, inbox=None):
        sub = Subscription(self, channel, await self.nc.subscribe(self.nc.new_inbox()))
        body = {1: self.id, 2: channel, 3: queue, 4: inbox or sub.inbox.subject, 5: in_flight, 6: ack_wait, 7: durable, 10: start, 11: seq, 12: delta_ns}
        sub.ack_inbox = (await self.request("sub", body, 3))[2].decode()
        return sub

    async def ping(self):
        await self.request("discover", {1: self.conn_id}, 1, ".pings")

    async def close(self):
        await self.request("close", {1: self.id}, 1)


async def refusal(call):
    """Returns the error of a request, or None if it succeeds."""
    try:
        await call
    except Refused as e:
        return str(e)
