# SPDX-License-Identifier: Apache-2.0
"""The readers that fill a stream, each with its part of the model and its rules. `differences` returns what is wrong or still missing."""
import json
from collections import Counter

from model.aggregates import counted_numbers
from model.compare import summary
from model.ledger import Difference
from model.sites import Retry, patiently
from model.trial import MIRROR_IS_AHEAD
from model.views import messages_of


async def writes_in(trial, site, stream):
    return [trial.ledger.write_of(message, stream) for message in await messages_of(site, stream)]


async def doctor_finds(site, check, is_so, what):
    async def attempt():
        _, out, _ = await site.run("doctor", "--json")
        findings = [finding for finding in json.loads(out or "{}").get("findings", []) if finding["check"] == check]
        if not any(map(is_so, findings)):
            raise Retry(f"thebes doctor in {site.directory.name} does not report {what}: {findings}")
    await patiently(attempt)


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
