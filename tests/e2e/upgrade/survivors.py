# SPDX-License-Identifier: Apache-2.0
"""Replicated streams with high sequences, in which a few messages stay among many removed ones. Each class keeps its messages in another way."""
import asyncio
import base64

from support.dead_letters import fetch, settings
from support.harness import eventually
from support.replicas import all_current, lead_at, read_all, request, stream_info
from support.store_bytes import filler

HIGH = 5_000_000_000
REMOVED_EACH, BATCH = 400, 100
DAY = 86400
SECONDS = 60


class Survivors:
    stream, config, headers = None, {}, None

    def __init__(self, nc):
        self.nc, self.js = nc, nc.jetstream(timeout=SECONDS)
        self.kept = {}  # payloads by sequence

    async def api(self, verb, **body):
        answer = await request(self.nc, f"{verb}.{self.stream}", body, timeout=SECONDS)
        assert "error" not in answer, (self.stream, verb, body, answer)
        return answer

    async def create(self):
        await self.api("STREAM.CREATE", name=self.stream, subjects=[f"{self.stream}.>"], num_replicas=3, first_seq=HIGH, **self.config)

    async def add(self, removed_bytes):
        """Stores two survivors. Each is followed by REMOVED_EACH messages of this size, which are removed."""
        await all_current(self.nc, self.stream)
        for _ in range(2):
            subject = f"{self.stream}.kept{len(self.kept)}"
            ack = await self.js.publish(subject, subject.encode(), headers=self.headers)
            assert ack.seq == HIGH + len(self.kept) * (1 + REMOVED_EACH)
            self.kept[ack.seq] = subject
            for _ in range(REMOVED_EACH // BATCH):
                await asyncio.gather(*(self.js.publish(f"{self.stream}.busy", filler(removed_bytes)) for _ in range(BATCH)))
            await self.remove_others()

    async def remove_others(self):
        """The limit of the subject has removed all but the last."""
        assert (await self.api("STREAM.PURGE", filter=f"{self.stream}.busy"))["purged"] == 1

    async def has_messages(self, count):
        await eventually(lambda: stream_info(self.nc, self.stream), lambda info: info["state"]["messages"] == count, f"{count} messages in {self.stream}")

    async def get(self, verb, **body):
        return base64.b64decode((await self.api(verb, **body))["message"]["data"]).decode()

    async def check_at(self, node):
        """Reads all survivors from the replica of this node."""
        await all_current(self.nc, self.stream)
        await lead_at(self.nc, node, self.stream)
        found = await self.read()
        assert found == self.kept, (self.stream, node, found, self.kept)


class Keys(Survivors):
    """Keys that are written once, beside a busy key."""
    stream, config = "keys", {"max_msgs_per_subject": 1}

    async def read(self):
        await self.has_messages(len(self.kept))
        return {seq: await self.get("STREAM.MSG.GET", last_by_subj=subject) for seq, subject in self.kept.items()}

    async def deliver(self):
        return (await read_all(self.nc, self.stream)).values()


class Jobs(Survivors):
    """Jobs that stay unacknowledged in a work queue."""
    stream, config = "jobs", {"retention": "workqueue"}
    reply = b"+WPI"

    async def set_group(self, ack_wait):
        await self.js.add_consumer(self.stream, durable_name="g", ack_policy="explicit", ack_wait=ack_wait)

    async def create(self):
        await super().create()
        await self.set_group(ack_wait=DAY)
        self.worker = await self.js.pull_subscribe_bind("g", self.stream)

    async def remove_others(self):
        survivor, *others = await fetch(self.worker, 1 + REMOVED_EACH)
        assert survivor.metadata.sequence.stream == max(self.kept)
        await self.nc.request(survivor.reply, self.reply, timeout=SECONDS)
        await asyncio.gather(*(job.ack_sync(timeout=SECONDS) for job in others))

    async def read(self):
        await self.has_messages(len(self.kept))
        assert (await self.js.consumer_info(self.stream, "g")).num_ack_pending == len(self.kept)
        return {seq: await self.get("STREAM.MSG.GET", seq=seq) for seq in self.kept}

    async def retry(self):
        await self.set_group(ack_wait=1)

    async def deliver(self):
        await self.retry()
        found = set()
        while len(found) < len(self.kept):
            job, = await fetch(self.worker, 1)
            found.add(job.data.decode())
            await job.ack_sync(timeout=SECONDS)
        return found


class DeadLetters(Jobs):
    """Refused jobs, which have left their work queue."""
    stream, config = "dead", {"retention": "workqueue", "metadata": settings()}
    reply = b"+TERM"

    async def letters(self):
        return (await self.api("DLS.LIST"))["dead_letters"]

    async def read(self):
        await self.has_messages(0)
        return {letter["seq"]: await self.get("DLS.GET", id=letter["id"]) for letter in await self.letters()}

    async def retry(self):
        for letter in await self.letters():
            await self.api("DLS.RESEND", id=letter["id"])


class Delayed(Survivors):
    """Messages that are due after a DAY. No request returns their payloads before that, so read() returns their subjects, which are equal."""
    stream, config, headers = "delayed", {"max_msgs_per_subject": 1}, {"Thebes-Delay": f"{DAY}s"}

    async def read(self):
        await self.has_messages(0)
        return {row["seq"]: row["subject"] for row in (await self.api("THEBES.SCHEDULE.LIST"))["schedules"]}

    async def deliver(self):
        """The caller must have set the clocks ahead."""
        await self.has_messages(len(self.kept))
        return (await read_all(self.nc, self.stream)).values()


KINDS = Keys, Jobs, DeadLetters, Delayed
