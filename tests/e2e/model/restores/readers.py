# SPDX-License-Identifier: Apache-2.0
"""Groups and regions, each with its part of the model and its rules. `differences` returns what is wrong or still missing."""
import asyncio
import contextlib

from model.compare import summary
from model.ledger import Difference
from model.load import pull
from model.restores.targets import writes_in
from model.sites import Retry
from model.trial import ORIGIN
from model.views import Message, messages_of


class Group:
    """A durable consumer of the stream, at the origin or in a region."""

    def __init__(self, name, durable, may_refuse=False):
        self.name, self.durable, self.may_refuse = name, durable, may_refuse
        self.got = set()
        self.finished = set()  # the server has confirmed the ack
        self.refused = set()  # since the last restore
        self.held = {}  # the ack subject of each write that a worker has not answered yet

    async def add(self, site):
        config = {"durable_name": self.durable, "ack_policy": "explicit", "ack_wait": 10**9}
        await site.api(f"CONSUMER.CREATE.{ORIGIN}.{self.durable}", {"stream_name": ORIGIN, "config": config})

    async def take(self, trial, site):
        """Returns the writes that are ready, each with its ack subject."""
        messages = await pull(site, ORIGIN, 100, self.durable)
        taken = {trial.ledger.write_of(Message(m.metadata.sequence.stream, m.subject, m.headers or {}, m.data), self.name): m.reply for m in messages}
        if again := [w for w in taken if w in self.finished and w not in trial.revived and self.name not in w.may_repeat]:
            raise Difference("; ".join(summary(f"writes that the {self.name} gets again after their ack", again)))
        return taken

    async def hold(self, trial):
        self.held = await self.take(trial, trial.origin)
        self.got |= set(self.held)

    async def answer_late(self, trial):
        """Another worker takes the new messages and dies. Then the answers to the held ones arrive, which must not end those."""
        held, self.held, rng = self.held, {}, trial.plan.random("late answers")
        await self.take(trial, trial.origin)
        for write, subject in held.items():
            word = rng.choice((b"+ACK", b"+ACK", b"+TERM", b"-NAK 24h")) if write.is_lost else b"+ACK"
            with contextlib.suppress(Retry):
                await trial.origin.request(subject, word, timeout=1)

    async def work(self, trial, site):
        """Finishes the messages that are ready."""
        while taken := await self.take(trial, site):
            self.got |= set(taken)
            await asyncio.gather(*(self.finish(site, write, subject) for write, subject in taken.items()))

    async def finish(self, site, write, subject):
        refuses = self.may_refuse and write.number % 4 == 0
        with contextlib.suppress(Retry):  # the message comes again
            answer = await site.request(subject, b"+TERM" if refuses else b"+ACK", timeout=3)
            if not answer.data and not answer.headers:
                self.finished.add(write)
                self.refused |= {write} if refuses else set()

    async def differences(self, trial, site, owed):
        await self.work(trial, site)
        return list(summary(f"acknowledged writes that the {self.name} does not get", (w for w in owed if w not in self.got and self.name not in w.may_miss)))


async def content_of(site):
    """Returns the last sequence of the stream, and the number of each write that it has by sequence."""
    content = {message.seq: message.number for message in await messages_of(site, ORIGIN)}
    return (await site.api(f"STREAM.INFO.{ORIGIN}"))["state"]["last_seq"], content


def content_differences(trial, name, content, wanted):
    (last_seq, numbers), (wanted_last_seq, wanted_numbers) = content, wanted
    yield from summary(f"writes of the origin that {name} lacks", (trial.ledger.writes[n] for seq, n in wanted_numbers.items() if numbers.get(seq) != n))
    yield from summary(f"writes that only {name} has", (trial.ledger.writes[n] for seq, n in numbers.items() if wanted_numbers.get(seq) != n))
    if last_seq != wanted_last_seq:
        yield f"{name} ends at sequence {last_seq}, and the origin at {wanted_last_seq}"


class Region:
    """While it follows, it becomes equal to the origin, and saves exactly the messages that the origin has lost."""

    def __init__(self, site):
        self.site, self.name = site, f"the region {site.directory.name}"
        self.group = None
        self.had = set()  # the writes that it had when it was last equal to the origin
        self.must_save = set()

    async def differences(self, trial, content):
        status = await self.site.api("THEBES.REGION.STATUS")
        if self.group:
            finished = set(self.group.finished)
            await self.group.work(trial, self.site)
            self.group.finished = finished  # these acks are undone if the stream is just being copied again
        if differences := list(content_differences(trial, self.name, await content_of(self.site), content)):
            return [f"{'; '.join(differences)}; it reports { {name: status.get(name) for name in ('role', 'up_to_date', 'trouble', 'streams')} }"]
        self.had = {trial.ledger.writes[number] for number in content[1].values()}
        differences = await self.group.differences(trial, self.site, self.had) if self.group else []
        return differences + await self.saving_differences(trial, status)

    async def saving_differences(self, trial, status):
        saved = {write for each in status["saved"] if each["from"] == ORIGIN for write in await writes_in(trial, self.site, each["stream"])}
        if (shared := [w for w in saved if not w.is_lost and w not in trial.revived]) and not trial.plan.may_lack_proof:
            raise Difference("; ".join(summary(f"writes that {self.name} saves as unmerged, although the origin has never lost them", shared)))
        return list(summary(f"lost writes that {self.name} had, and has not saved", (w for w in self.must_save - saved if w.is_lost)))
