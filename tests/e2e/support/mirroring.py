# SPDX-License-Identifier: Apache-2.0
"""Creates streams with mirrors and sources, and compares them with their origins."""
import asyncio

from support.harness import eventually
from support.replicas import RETRIED, request, stream_info

PATIENCE = 120


async def add(nc, name, **config):
    answer = await request(nc, f"STREAM.CREATE.{name}", {"name": name, **config}, timeout=30)
    assert "error" not in answer, answer
    return answer


async def update(nc, name, **config):
    return await request(nc, f"STREAM.UPDATE.{name}", {"name": name, **config}, timeout=30)


async def fill(nc, subject, numbers, size=0):
    """Publishes the numbers, and waits until the last one is stored."""
    *most, last = (str(n).encode().ljust(size) for n in numbers)
    for payload in most:
        await nc.publish(subject, payload)
    await nc.jetstream().publish(subject, last, timeout=60)


async def info_when(nc, name, is_so, what):
    return await eventually(lambda: stream_info(nc, name), is_so, f"{what} in {name}", seconds=PATIENCE, pause=0.03)


async def holds(nc, name, count):
    return await info_when(nc, name, lambda info: info["state"]["messages"] == count, f"{count} messages")


async def reaches(nc, name, seq):
    return await info_when(nc, name, lambda info: info["state"]["last_seq"] == seq, f"sequence {seq}")


async def contents(nc, name):
    """Returns sequence, time in nanoseconds, subject, headers and payload of each message."""
    count = (await stream_info(nc, name))["state"]["messages"]
    inbox = nc.new_inbox()
    sub = await nc.subscribe(inbox)
    config = {"deliver_subject": inbox, "ack_policy": "none"}
    assert "error" not in await request(nc, f"CONSUMER.CREATE.{name}", {"stream_name": name, "config": config}, timeout=30)
    messages = [await sub.next_msg(timeout=60) for _ in range(count)]
    await sub.unsubscribe()
    return [(m.metadata.sequence.stream, int(m.reply.split(".")[-2]), m.subject, m.headers or {}, m.data) for m in messages]


async def numbers(nc, name):
    return [int(message[4]) for message in await contents(nc, name)]


async def publish_once(nc, subject, number):
    """Repeats the publish under a message id until there is a PubAck."""
    async def attempt():
        try:
            return await nc.jetstream().publish(subject, str(number).encode(), timeout=5, headers={"Nats-Msg-Id": str(number)})
        except RETRIED:
            await asyncio.sleep(0.05)
    await eventually(attempt, bool, f"a PubAck for {number}", seconds=PATIENCE)
