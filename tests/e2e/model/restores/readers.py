# SPDX-License-Identifier: Apache-2.0
"""The readers of the stream, each with its part of the model and its rules. `differences` yields what is wrong or still missing."""
import asyncio
import contextlib
import json
from collections import Counter

from model.aggregates import counted_numbers
from model.compare import summary
from model.ledger import Difference
from model.load import pull
from model.sites import Retry, patiently
from model.trial import MIRROR_IS_AHEAD, ORIGIN
from model.views import Message, messages_of


async def writes_in(trial, site, stream):
    return [trial.ledger.write_of(message, stream) for message in await messages_of(site, stream)]


class Target:
    """A stream that a source, a flow or `copy_to` fills. `middle` is the mirror that it reads instead of the origin."""

    def __init__(self, name, site, stream, middle=None):
        self.name, self.site, self.stream, self.middle = name, site, stream, middle
        self.had = set()  # the writes that were seen there

    async def read(self, trial):
        return await writes_in(trial, self.site, self.stream)

    def owed(self, trial, owed):
        return [w for w in owed if self.name not in w.may_miss and (not self.middle or not self.middle.has_stopped or w in self.middle.had)]

    async def differences(self, trial, owed):
        counts = Counter(await self.read(trial))
        if doubled := [w for w, count in counts.items() if count > 1 and self.name not in w.may_repeat and w not in trial.revived]:
            raise Difference("; ".join(summary(f"writes that the {self.name} has twice", doubled)))
        missing = [*summary(f"writes that the {self.name} has lost", self.had - set(counts)),
                   *summary(f"acknowledged writes that the {self.name} lacks", (w for w in self.owed(trial, owed) if w not in counts))]
        self.had |= set(counts)
        return [f"{'; '.join(missing)}; it reports {await self.state()}"] if missing else []

    async def state(self):
        info = await self.site.api(f"STREAM.INFO.{self.stream}")
        return info.get("mirror") or info["sources"]


class Flow(Target):
    async def state(self):
        info = json.loads(await self.site.command("flow", "info", self.name, "--json"))
        return {name: info[name] for name in ("state", "lag", "missed", "dead_letters", "error") if name in info}


class Aggregate(Flow):
    async def read(self, trial):
        self.had.clear()  # if the state has gone back, a new result replaces one with more writes
        return [trial.ledger.writes[number] for number in counted_numbers(await messages_of(self.site, self.stream)).elements()]


class DeadLetters(Target):
    def owed(self, trial, owed):
        return trial.workers.refused

    async def state(self):
        return "nothing"


class Mirror(Target):
    """May stop if it has sequences that the origin has used again. It never has messages of two histories."""
    has_stopped = False

    async def read(self, trial):
        info = await self.site.api(f"STREAM.INFO.{self.stream}")
        messages = await messages_of(self.site, self.stream)
        writes = [trial.ledger.write_of(message, self.stream) for message in messages]
        if any(write.seq not in (None, message.seq) for write, message in zip(writes, messages)):
            raise Difference(f"the {self.name} has messages under other sequences than the origin gave them")
        if not any(set(writes) <= set(history) for history in trial.histories):
            raise Difference(f"the {self.name} mixes two histories, up to {writes[-1]}; it reports {info['mirror']}")
        self.has_stopped = info["mirror"].get("error", {}).get("err_code") == MIRROR_IS_AHEAD
        ends_with_gap = info["state"]["last_seq"] > (messages[-1].seq if messages else 0)
        if self.has_stopped and not ends_with_gap and not trial.was_recreated and not any(w.is_lost or w in trial.revived for w in writes):
            raise Difference(f"the {self.name} stops although the origin has lost none of its messages: {info['mirror']}")
        return writes

    def owed(self, trial, owed):
        return [] if self.has_stopped else super().owed(trial, owed)

    async def is_reported(self):
        async def attempt():
            _, out, _ = await self.site.run("doctor", "--json")
            if not any(each["check"] == "source_stopped" and each.get("stream") == self.stream for each in json.loads(out or "{}").get("findings", [])):
                raise Retry(f"thebes doctor does not report that the {self.name} has stopped: {out.strip()[:500]}")
        await patiently(attempt)


class Group:
    """A durable consumer of the stream, at the origin or in a region."""

    def __init__(self, name, durable, may_refuse=False):
        self.name, self.durable, self.may_refuse = name, durable, may_refuse
        self.got = set()
        self.finished = set()  # the server has confirmed the ack
        self.refused = set()  # since the last restore

    async def add(self, site):
        config = {"durable_name": self.durable, "ack_policy": "explicit", "ack_wait": 10**9}
        await site.api(f"CONSUMER.CREATE.{ORIGIN}.{self.durable}", {"stream_name": ORIGIN, "config": config})

    async def work(self, trial, site):
        """Finishes the messages that are ready."""
        while messages := await pull(site, ORIGIN, 100, self.durable):
            writes = [trial.ledger.write_of(Message(m.metadata.sequence.stream, m.subject, m.headers or {}, m.data), self.name) for m in messages]
            if again := [w for w in writes if w in self.finished and w not in trial.revived]:
                raise Difference("; ".join(summary(f"writes that the {self.name} gets again after their ack", again)))
            self.got |= set(writes)
            await asyncio.gather(*(self.finish(site, write, message.reply) for write, message in zip(writes, messages)))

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
            await self.group.work(trial, self.site)
        if differences := list(content_differences(trial, self.name, await content_of(self.site), content)):
            return [f"{'; '.join(differences)}; it reports { {name: status.get(name) for name in ('role', 'up_to_date', 'trouble', 'streams')} }"]
        self.had = {trial.ledger.writes[number] for number in content[1].values()}
        differences = await self.group.differences(trial, self.site, self.had) if self.group else []
        return differences + await self.saving_differences(trial, status)

    async def saving_differences(self, trial, status):
        saved = {write for each in status["saved"] if each["from"] == ORIGIN for write in await writes_in(trial, self.site, each["stream"])}
        if shared := [w for w in saved if not w.is_lost and w not in trial.revived]:
            raise Difference("; ".join(summary(f"writes that {self.name} saves as unmerged, although the origin has never lost them", shared)))
        return list(summary(f"lost writes that {self.name} had, and has not saved", (w for w in self.must_save - saved if w.is_lost)))
