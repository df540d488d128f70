# SPDX-License-Identifier: Apache-2.0
"""The steady load: for each stream a writer, and a worker that is a member of its group. In some seeds an MQTT device publishes too."""
import asyncio
import contextlib
import json

from model.ledger import Difference
from model.sites import NO_ANSWER, Retry, patiently
from model.views import Message

GROUP = "workers"


async def pull(site, stream, count, group=GROUP):
    """Returns the messages that the group has ready. Each pull has its own inbox, so none of them was sent before this call."""
    messages = []
    with contextlib.suppress(*NO_ANSWER):
        client = await site.connection()
        inbox = await client.subscribe(client.new_inbox())
        await client.publish(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{group}", json.dumps({"batch": count, "no_wait": True}).encode(), reply=inbox.subject)
        with contextlib.suppress(*NO_ANSWER):
            while len(messages) < count and (message := await inbox.next_msg(timeout=3)).reply:
                messages.append(message)
        await inbox.unsubscribe()
    return messages


async def work(site, ledger, stream, count):
    """Pulls once, and treats each message as its write has drawn. Returns the number of messages."""
    asked = ledger.tick()
    messages = await pull(site, stream, count)
    answers = []
    for message in messages:
        write = ledger.write_of(Message(message.metadata.sequence.stream, message.subject, message.headers or {}, message.data), f"the group of {stream}")
        if write.finished < asked:
            raise Difference(f"finished work returns: {write} is delivered after its {write.fate == 'refuse' and 'refusal' or 'ack'} was confirmed")
        if write.is_lost or write.stays_delayed or (write.increment is None and message.data != write.payload):
            raise Difference(f"the group delivers {write}, which the stream does not have in this form")
        write.deliveries += 1
        if write.fate != "ignore" or write.deliveries > 1:
            answers.append((write, message.reply))
    await asyncio.gather(*(finish(site, ledger, write, subject) for write, subject in answers))
    return len(messages)


async def finish(site, ledger, write, subject):
    write.ack_sent = min(write.ack_sent, ledger.tick())
    with contextlib.suppress(Retry):  # the message comes again
        answer = await site.request(subject, b"+TERM" if write.fate == "refuse" else b"+ACK", timeout=3)
        if not answer.data and not answer.headers:
            write.finished = min(write.finished, ledger.tick())


async def drain(site, ledger, stream):
    """Works until the group has nothing to deliver."""
    async def attempt():
        while await work(site, ledger, stream, 50):
            pass
        info = await site.api(f"CONSUMER.INFO.{stream}.{GROUP}")
        if info["num_pending"] or info["num_ack_pending"]:
            raise Retry(f"the group of {stream} does not deliver its {info['num_pending']} new and {info['num_ack_pending']} unacknowledged messages")
    await patiently(attempt)


def pause_after(steps):
    """The pauses grow, which bounds the amount of a load that a slow machine keeps running."""
    return 0.01 * (1 + (steps / 80) ** 2)


class Load:
    """Runs from `async with` to its end, which leaves the writes in flight with an unknown outcome."""

    def __init__(self, site, ledger, writers, devices):
        self.site, self.ledger, self.writers, self.devices = site, ledger, list(writers), devices
        self.steps = {}
        self.tasks = []
        self.is_over = False

    async def __aenter__(self):
        for writer in self.writers:
            self.add(writer)
        if self.devices:
            self.steps[self.devices] = 0
            self.tasks.append(asyncio.create_task(self.publish()))
        return self

    async def __aexit__(self, *_):
        self.is_over = True
        for task in self.tasks:
            task.cancel()
        for result in await asyncio.gather(*self.tasks, return_exceptions=True):
            if isinstance(result, Exception):
                raise result

    def add(self, writer):
        self.steps[writer.stream] = 0
        self.tasks += [asyncio.create_task(self.write(writer)), asyncio.create_task(self.consume(writer.stream))]

    async def write(self, writer):
        await writer.repeat_unknown(self.site)
        while not self.is_over:
            await writer.step(self.site)
            self.steps[writer.stream] += 1
            await asyncio.sleep(pause_after(self.steps[writer.stream]))

    async def publish(self):
        try:
            while not self.is_over:
                await self.devices.step(self.site)
                self.steps[self.devices] += 1
                await asyncio.sleep(pause_after(self.steps[self.devices]))
        finally:
            self.devices.rest()

    async def consume(self, stream):
        steps = 0
        while not self.is_over:
            await work(self.site, self.ledger, stream, 4)
            steps += 1
            await asyncio.sleep(pause_after(steps))

    async def advances(self, steps):
        """Waits until each writer has made so many more steps. A writer that gets no PubAck fails by itself."""
        wanted = {stream: count + steps for stream, count in self.steps.items()}
        while any(self.steps[stream] < count for stream, count in wanted.items()):
            for task in self.tasks:
                if task.done():
                    task.result()
            await asyncio.sleep(0.01)
