# SPDX-License-Identifier: Apache-2.0
"""A store with every kind of content, all of it known, and its state as clients, operators and monitoring see it."""
import asyncio
import json
import resource
import subprocess
import urllib.error
import urllib.request
from base64 import b64decode
from dataclasses import dataclass, field

import nats
import nats.errors
import nats.js.errors

from support import harness
from support.damage import body, use_of

CONFIG = """
max_payload: 100KB
journal { slot_size: 1MB }
http_port: -1
"""
SLOT_BYTES = 1 << 20
HOUR = 3600
IN_DOUBT = 10077
NOT_FOUND = 10037


@dataclass
class Content:
    """The content of a store: its streams with their messages, the last assigned numbers, and the positions of the consumers."""
    live: dict = field(default_factory=dict)  # stream -> set of numbers
    last: dict = field(default_factory=dict)  # stream -> number
    consumers: dict = field(default_factory=dict)  # (stream, consumer) -> position()
    earlier: dict = field(default_factory=dict)  # the same at an earlier time, already in segments

    def copy(self):
        return Content({s: set(n) for s, n in self.live.items()}, dict(self.last), dict(self.consumers), dict(self.earlier))

    def add(self, stream):
        """Adds the next message of this stream and returns its number."""
        number = self.last[stream] = self.last[stream] + 1
        self.live[stream].add(number)
        return number

    def limit(self):
        """Removes the messages that the limits of the streams remove."""
        self.live["ORDERS"] = set(sorted(self.live["ORDERS"])[-200:])
        newest = {}
        for number in sorted(self.live["PRICES"]):
            newest.setdefault(subject("PRICES", number), []).append(number)
        self.live["PRICES"] = {n for numbers in newest.values() for n in numbers[-3:]}

    def restart(self):
        self.live["CACHE"], self.last["CACHE"] = set(), 0

    def messages(self):
        return {(stream, number) for stream, numbers in self.live.items() for number in numbers}


SETTINGS = {
    "ARCHIVE": {},
    "ORDERS": {"max_msgs": 200},
    "JOBS": {"retention": "workqueue"},
    "EVENTS": {"retention": "interest"},
    "PRICES": {"max_msgs_per_subject": 3},
    "EMPTY": {},
    "CACHE": {"storage": "memory"},
}
CONSUMERS = [("ARCHIVE", "reader", "explicit"), ("ARCHIVE", "replay", "all"), ("JOBS", "workers", "explicit"),
             ("EVENTS", "billing", "explicit"), ("EVENTS", "audit", "explicit")]


def subject(stream, number):
    return f"{stream}.k{number % 20}"


def position(info):
    return {"acknowledged up to": info.ack_floor.stream_seq, "delivered up to": info.delivered.stream_seq,
            "waiting for acks": info.num_ack_pending, "to come": info.num_pending}


class Builder:
    def __init__(self, js):
        self.js = js
        self.content = Content()

    async def publish(self, counts):
        """Publishes this number of messages to each of these streams, a few at a time."""
        window = asyncio.Semaphore(24)

        async def one(stream, number):
            async with window:
                ack = await self.js.publish(subject(stream, number), body(stream, number))
                assert (ack.stream, ack.seq) == (stream, number)

        tasks = []
        for i in range(max(counts.values())):
            for stream, count in counts.items():
                if i < count:
                    tasks.append(one(stream, self.content.add(stream)))
        await asyncio.gather(*tasks)

    async def consume(self, stream, consumer, count, leave=()):
        """Fetches this number of messages and acknowledges all except the given ones."""
        sub = await self.js.pull_subscribe_bind(consumer, stream)
        taken = []
        while len(taken) < count:
            taken += await sub.fetch(count - len(taken))
        acked = [m for i, m in enumerate(taken) if i not in leave]
        for message in acked:
            await message.ack_sync()
        await sub.unsubscribe()
        return {m.metadata.sequence.stream for m in acked}

    async def positions(self):
        return {(s, c): position(await self.js.consumer_info(s, c)) for s, c, _ in CONSUMERS}


async def build(server):
    """Fills a server and returns its content. The caller stops the server."""
    nc = await nats.connect(server.url())
    js = nc.jetstream()
    make = Builder(js)
    content = make.content
    for stream, settings in SETTINGS.items():
        await js.add_stream(name=stream, subjects=[f"{stream}.*"], **settings)
        content.live[stream], content.last[stream] = set(), 0
    for stream, consumer, policy in CONSUMERS:
        await js.add_consumer(stream, durable_name=consumer, ack_policy=policy, ack_wait=HOUR)

    await make.publish({"ARCHIVE": 150, "ORDERS": 150, "JOBS": 80, "EVENTS": 80, "PRICES": 60, "CACHE": 10})
    await make.consume("ARCHIVE", "reader", 20, leave=(5, 17))
    await make.consume("ARCHIVE", "replay", 10)
    content.live["JOBS"] -= await make.consume("JOBS", "workers", 30, leave=(7,))
    for consumer in ("billing", "audit"):
        done = await make.consume("EVENTS", consumer, 25)
    content.live["EVENTS"] -= done
    # A secure delete rewrites the segment, and later messages are stored in another one.
    await js.delete_msg("ARCHIVE", 70)
    content.live["ARCHIVE"].discard(70)
    await harness.eventually(lambda: counters(server), lambda c: c["stream_erased"] == c["stream_erasures"] > 0, "a secure delete")
    content.earlier = await make.positions()

    await make.publish({"ARCHIVE": 250, "ORDERS": 250, "JOBS": 100, "EVENTS": 60, "PRICES": 100})
    content.live["JOBS"] -= await make.consume("JOBS", "workers", 12, leave=(2, 3))
    await make.consume("EVENTS", "billing", 9)
    for number in (30, 31, 200, 390):
        answer = await nc.request("$JS.API.STREAM.MSG.DELETE.ARCHIVE", json.dumps({"seq": number, "no_erase": True}).encode())
        assert json.loads(answer.data)["success"]
        content.live["ARCHIVE"].discard(number)
    await asyncio.sleep(0.3)

    # The following messages stay in the journal.
    await make.publish({"ARCHIVE": 16, "ORDERS": 16, "JOBS": 16, "EVENTS": 16, "PRICES": 16})
    await make.consume("ARCHIVE", "reader", 10, leave=(3,))
    await make.consume("ARCHIVE", "replay", 5)
    content.limit()
    content.restart()
    await asyncio.sleep(0.3)  # deliveries are recorded within 100 ms
    content.consumers = await make.positions()
    await nc.close()
    return content


async def fill_a_slot_without_checkpoint(server, content):
    """Publishes until the journal begins its next slot. A limit on file sizes makes the checkpoint fail, so the full slot is still needed."""
    def newest_use():
        return max(use_of(slot) for slot in (server.store / "jetstream" / "journal").glob("[0-9]*"))

    resource.prlimit(server.process.pid, resource.RLIMIT_FSIZE, (SLOT_BYTES, SLOT_BYTES))
    nc = await nats.connect(server.url())
    make, use = Builder(nc.jetstream()), newest_use()
    make.content = content
    while newest_use() == use:
        await make.publish({"ARCHIVE": 1})
    content.consumers = await make.positions()
    await nc.close()


def http(server, page):
    """Returns status and JSON of a monitoring page."""
    try:
        with urllib.request.urlopen(f"{server.monitoring}/{page}", timeout=harness.ANSWER_SECONDS) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as answer:
        return answer.code, json.load(answer)


async def counters(server):
    return (await asyncio.to_thread(http, server, "varz"))[1]["thebes"]["counters"]


def thebes(server, *words):
    """Returns exit code and output of `thebes word …`."""
    done = subprocess.run([str(server.binary), *words], capture_output=True, text=True, timeout=60)
    return done.returncode, done.stdout + done.stderr


@dataclass
class Seen:
    """The visible content of a server. A message is "served", "refused" (it may exist, the stream is in doubt), "absent" or "wrong"."""
    streams: dict = field(default_factory=dict)  # stream -> its STREAM.LIST entry
    messages: dict = field(default_factory=dict)  # (stream, number) -> one of these
    consumers: dict = field(default_factory=dict)
    health: tuple = ()
    listed: str = ""

    def in_doubt(self):
        return {name for name, info in self.streams.items() if "doubt" in info}

    def those(self, how):
        return {message for message, seen in self.messages.items() if seen == how}


def judge_message(stream, number, answer):
    if error := answer.get("error"):
        return {IN_DOUBT: "refused", NOT_FOUND: "absent"}.get(error["err_code"], "absent")
    message = answer["message"]
    right = (message["seq"], message["subject"]) == (number, subject(stream, number)) and b64decode(message["data"]) == body(stream, number)
    return "served" if right else "wrong"


async def read_messages(nc, last):
    """Requests every message that was ever stored, many at a time."""
    seen, inbox, done = {}, nc.new_inbox(), asyncio.Event()
    count = sum(last.values())

    async def on_answer(message):
        stream, number = message.subject.split(".")[-2:]
        seen[stream, int(number)] = judge_message(stream, int(number), json.loads(message.data))
        if len(seen) == count:
            done.set()

    sub = await nc.subscribe(f"{inbox}.*.*", cb=on_answer)
    for stream, numbers in last.items():
        for number in range(1, numbers + 1):
            await nc.publish(f"$JS.API.STREAM.MSG.GET.{stream}", b'{"seq":%d}' % number, reply=f"{inbox}.{stream}.{number}")
    try:
        await asyncio.wait_for(done.wait(), 30)
    finally:
        await sub.unsubscribe()
    return seen


async def look(server, nc, content):
    """Returns the visible content of the server."""
    seen = Seen()
    seen.messages = await read_messages(nc, {s: n for s, n in content.last.items() if n})  # first, because reading may detect damage
    answer = json.loads((await nc.request("$JS.API.STREAM.LIST", b"")).data)
    seen.streams = {info["config"]["name"]: info for info in answer["streams"] or []}
    for stream, consumer in content.consumers:
        try:
            seen.consumers[stream, consumer] = position(await nc.jetstream().consumer_info(stream, consumer))
        except nats.js.errors.APIError as error:
            seen.consumers[stream, consumer] = str(error.description)
    seen.health = await asyncio.to_thread(http, server, "healthz")
    seen.listed = (await asyncio.to_thread(thebes, server, "station", "ls", "-s", server.url()))[1]
    return seen
