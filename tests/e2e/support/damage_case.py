# SPDX-License-Identifier: Apache-2.0
"""One damaged store: the steps of the test, and the expected results for clients, operators and monitoring.

A problem is a pair of one of these words and a sentence with details.

    died        the server ended unexpectedly, or did not start
    stream      a stream is not listed
    lost        a message outside of the damaged place is not found
    wrong       a message has different content
    hidden      a message outside of the damaged place is refused until an operator accepts a loss
    silent      the reply for a lost message is "no message found"
    back        a deleted message is there again
    consumer    a consumer is missing, or has another position
    read-only   a stream is read-only although none of its data is damaged
    refused     a publish fails although the stream is in service, or without a reason
    health      /healthz gives a wrong state
    list        `thebes station ls` gives a wrong state
    log         the log reports a loss that did not happen, or does not name the affected stream
    check       `thebes check` gives a wrong result
    recover     `thebes station recover` fails, or lists messages that are not lost
    deleted     a segment was deleted, with messages that are not available otherwise
"""
import asyncio
import os
import re
import shutil
import signal
from random import Random

import nats
import nats.errors
import nats.js.errors

from support import damage_store
from support.damage import Census, Damage, body, inflict, messages_in
from support.damage_store import IN_DOUBT, look, subject, thebes
from support.harness import Server
from support.store_bytes import filler


def some(messages, count=6):
    """Formats a list of (stream, number), shortened."""
    shown = ", ".join(f"{stream} {number}" for stream, number in sorted(messages)[:count])
    return f"{len(messages)} messages: {shown}{' …' if len(messages) > count else ''}"


class Case:
    def __init__(self, base, content, directory, kind, how, when, seed):
        self.kind, self.how, self.when = kind, how, when
        self.random = Random(f"{seed} {kind} {how} {when}")
        self.content = content.copy()
        self.problems = []
        self.moment = "before"
        self.damage = None
        directory.mkdir(parents=True)
        self.directory = directory
        self.server = Server(directory, jetstream=True, config=damage_store.CONFIG)
        shutil.copytree(base, self.server.store)

    def problem(self, what, details):
        self.problems.append((what, f"{self.moment}: {details}"))

    # ---- steps ----

    async def run(self):
        """Returns False if the store has no such file."""
        try:
            return await self.steps()
        except (RuntimeError, TimeoutError, nats.errors.Error, OSError) as error:
            self.problem("died", f"{error!r}"[-2000:])
            return True
        finally:
            self.server.end()
            if self.damage and self.damage.held:
                self.damage.held.close()

    async def steps(self):
        if self.when == "running":
            checkpointed_before = Census(self.server.store).checkpointed
            nc = await self.start()
            if not self.inflict_in_a_pause(checkpointed_before):
                return False
            self.moment = "running"
            await self.publish(nc)
            await self.end(nc)
            self.look_into_what_was_deleted(checkpointed_before)
            if self.kind.startswith("journal"):  # a checkpoint that was under way may have read the messages before the damage
                self.damage.certain -= Census(self.server.store).checkpointed
        elif not self.inflict():
            return False
        await self.check()
        for self.moment in ("first start", "second start"):
            nc = await self.start()
            seen = await look(self.server, nc, self.content)
            self.judge(seen)
            if self.moment == "first start":
                await self.fill_a_slot(nc)
                await self.end(nc)
        self.moment = "recovery"
        nc = await self.recover(nc, seen)
        await self.end(nc)
        return True

    async def start(self):
        log = self.server.log_path
        self.log_from = log.stat().st_size if log.exists() else 0
        await asyncio.to_thread(self.server.start)
        return await nats.connect(self.server.url(), allow_reconnect=False)

    async def end(self, nc):
        """Stops or kills the server."""
        await nc.close()
        if not self.server.is_running():
            self.problem("died", f"the server ended with {self.server.process.returncode}: {self.alarms()}")
        elif self.random.random() < 0.5:
            self.server.kill()
        elif code := await asyncio.to_thread(self.server.stop):
            self.problem("died", f"a stop ended with {code}: {self.alarms()}")
        self.content.restart()

    def inflict(self, checkpointed_before=None):
        census = Census(self.server.store)
        if self.kind == "none":
            self.damage = Damage(self.kind, self.how, self.server.store)
        elif census.kinds.get(self.kind):
            self.damage = inflict(census, self.kind, self.how, self.random, self.directory / "aside", checkpointed_before)
        else:
            return False
        self.segments = {path: found for path, found in census.messages.items() if path.suffix == ".seg" and path.exists()}
        self.segments.pop(self.damage.path, None)
        return True

    def inflict_in_a_pause(self, checkpointed_before):
        """Pauses the server, so that no checkpoint adds messages to a file between their count and the damage."""
        process = self.server.process
        process.send_signal(signal.SIGSTOP)
        try:
            os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            return self.inflict(checkpointed_before)
        finally:
            process.send_signal(signal.SIGCONT)

    def look_into_what_was_deleted(self, checkpointed_before):
        """Updates the damage: a running server continues to write to a deleted file, and to a directory after the census."""
        if self.how == "deleted" and (kept := self.damage.kept).exists():
            files = kept.rglob("*.seg") if kept.is_dir() else [kept]
            is_journal = self.kind.startswith("journal")
            # A kill can interrupt a checkpoint. The next start discards its copies in the segments, and needs the journal for them.
            may_be_interrupted = is_journal and self.server.process.returncode == -signal.SIGKILL
            safe = checkpointed_before if may_be_interrupted else Census(self.server.store).checkpointed
            written = {(s, n) for file in files for _, s, n in messages_in(file.read_bytes())} - safe
            self.damage.hit |= written
            if is_journal:
                self.damage.hit -= safe
            self.damage.takes_records |= is_journal and bool(written)

    async def publish(self, nc):
        """Publishes a few more messages to each stream. Only acknowledged ones must exist later."""
        js = nc.jetstream()
        for _ in range(4):
            for stream in self.content.last:
                number = self.content.last[stream] + 1
                try:
                    ack = await js.publish(subject(stream, number), body(stream, number))
                except nats.js.errors.APIError as error:
                    if error.err_code != IN_DOUBT or not self.may_be_in_doubt(stream):
                        self.problem("refused", f"{stream}: {error.description}")
                    continue
                if ack.seq != number:
                    self.problem("wrong", f"{stream}: the next message is {ack.seq}, not {number}")
                self.content.add(stream)
        self.content.limit()
        for stream, consumer in self.content.consumers:
            self.content.consumers[stream, consumer] = damage_store.position(await js.consumer_info(stream, consumer))

    async def fill_a_slot(self, nc):
        """Publishes enough to the stream in memory that the journal is copied to segments."""
        for _ in range(12):
            await nc.publish("CACHE.noise", filler(100_000))
        try:
            await nc.request("CACHE.noise", b"")
        except nats.errors.NoRespondersError:
            pass  # it is not in the list either

    # ---- checks ----

    def lost(self):
        return self.damage.hit & self.content.messages()

    def may_be_in_doubt(self, stream):
        return self.damage.takes_records or stream in {s for s, _ in self.damage.hit}

    def is_catalogue_damaged(self):
        return self.damage.takes_records and any("thebes catalogue recover" in line for line in self.alarms())

    def judge(self, seen):
        live, lost, in_doubt = self.content.messages(), self.lost(), seen.in_doubt()
        expected = set(self.content.last)
        missing = expected - set(seen.streams)
        # A stream in memory begins anew after each start, by a record of the catalogue.
        waits = {"CACHE"} & missing if self.is_catalogue_damaged() else set()
        if missing - waits:
            self.problem("stream", f"not listed: {sorted(missing)}")
        for how, what in (("absent", "lost"), ("refused", "hidden"), ("wrong", "wrong")):
            if found := (seen.those(how) & live) - lost - self.damage.batches:
                self.problem(what, some(found))
        if found := seen.those("absent") & lost:
            self.problem("silent", some(found))
        may_come_back = in_doubt if self.kind.startswith("journal") else set()  # the record that removed them may be damaged
        if found := {m for m in seen.those("served") - live if m[0] not in may_come_back}:
            self.problem("back", some(found))
        if found := {stream for stream in in_doubt if not self.may_be_in_doubt(stream)}:
            self.problem("read-only", f"{sorted(found)}: {seen.streams[min(found)]['doubt']}")
        for (stream, consumer), right in self.content.consumers.items():
            if stream in seen.streams and stream not in in_doubt and seen.consumers[stream, consumer] != right:
                self.problem("consumer", f"{consumer} of {stream}: {seen.consumers[stream, consumer]}, not {right}")
        self.judge_reports(seen, missing | in_doubt, waits)
        for path, found in self.segments.items():
            if not path.exists() and (gone := (found & live) - seen.those("served")):
                self.problem("deleted", f"{path.relative_to(self.server.store)} with {some(gone)}")

    def judge_reports(self, seen, affected, waits):
        """Compares the reports for monitoring and operators with the actual state."""
        status, page = seen.health
        if (status == 200 and page.get("status") == "ok") != (not affected):
            self.problem("health", f"{status} {page}, affected: {sorted(affected)}")
        plain = set(re.findall(r"^(\S+) +\d+ +\d+ +\d+ +\d+ *$", seen.listed, re.M))
        if plain != set(self.content.last) - affected:
            self.problem("list", f"without a remark: {sorted(plain)}, affected: {sorted(affected)}")
        alarms = self.alarms()
        if not affected:
            if len(alarms) > 1 or any("[WRN]" not in line for line in alarms):
                self.problem("log", f"nothing is lost: {alarms}")
        elif unnamed := {stream for stream in affected - waits if not any(stream in line for line in alarms)}:
            self.problem("log", f"{sorted(unnamed)} not named: {alarms}")

    def alarms(self):
        with open(self.server.log_path, errors="replace") as log:
            log.seek(self.log_from)
            return [line[line.index("["):].strip() for line in (line[8:] for line in log) if re.search(r"\[(WRN|ERR|FTL)\]", line)]

    async def check(self):
        """Checks the result of `thebes check` on the damaged store."""
        code, out = await asyncio.to_thread(thebes, self.server, "check", str(self.server.store))
        streams = {stream for stream, _ in self.lost() & self.damage.certain}
        if code not in (0, 1) or (streams and code != 1):
            self.problem("check", f"ends with {code}, lost is {some(self.lost())}: {out}")
        if unnamed := {stream for stream in streams if stream not in out}:
            self.problem("check", f"{sorted(unnamed)} not named: {out}")

    # ---- recovery ----

    async def recover(self, nc, before):
        """Accepts the losses. Then all streams must be in service, with all messages outside of the damage."""
        told, is_catalogue_damaged = {}, self.is_catalogue_damaged()
        for stream in sorted(before.in_doubt()):
            code, out = await asyncio.to_thread(thebes, self.server, "station", "recover", stream, "--accept-loss", "-s", self.server.url())
            if code != 0:
                self.problem("recover", f"{stream}: {out}")
            count = re.search(r"(\d+) messages?\b", out)
            told[stream] = (int(count[1]) if count else 0, out)
        if is_catalogue_damaged:
            code, out = await asyncio.to_thread(thebes, self.server, "catalogue", "recover", "--accept-loss", "-s", self.server.url())
            if code != 0 or "restart the server" not in out:
                self.problem("recover", f"the catalogue: {out}")
            await self.end(nc)
            nc = await self.start()
        seen = await look(self.server, nc, self.content)
        live, lost = self.content.messages(), self.lost()
        gone = live - seen.those("served")
        if found := gone - lost - self.damage.batches:
            self.problem("lost", some(found))
        for stream, (count, out) in told.items():
            newest = re.search(r"unknown number of messages after sequence (\d+)", out)
            counted = {m for m in gone if m[0] == stream and not (newest and m[1] > int(newest[1]))}
            if count != len(counted) and stream != "CACHE":
                self.problem("recover", f"lost are {some({m for m in gone if m[0] == stream})}, told was: {out}")
        js = nc.jetstream()
        for stream in self.content.last:
            try:
                ack = await js.publish(subject(stream, 1), b"after the damage")
                if ack.seq <= self.content.last[stream]:
                    self.problem("wrong", f"{stream}: the sequence {ack.seq} is given out again")
            except (nats.js.errors.Error, nats.errors.Error) as error:
                self.problem("refused", f"{stream}: {error!r}")
        return nc
