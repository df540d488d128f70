# SPDX-License-Identifier: Apache-2.0
"""Neighbours that stay above their quota: repeating schedules, and a core publisher."""
import asyncio
import json
import subprocess
import time

from support import harness

from .connection import PASSWORD
from .neighbour import Neighbour, Outcome
from .probes import Probe


class Schedules(Neighbour):
    title = "10,000 schedules fire each second, under a quota of 100 a second"
    QUOTA = 100

    async def prepare(self) -> list[Probe]:
        await self.servers.add_stream("noisy", "jobs", allow_msg_schedules=True)
        self.connection = await self.servers.connect("noisy")
        return await super().prepare()

    async def count_messages(self) -> int:
        return int((await self.connection.request("$JS.API.STREAM.INFO.jobs"))["state"]["messages"])

    async def start(self) -> None:
        """Sets the quota last, because it would let the schedules in only within minutes."""
        subjects = (f"jobs.schedule.{number}" for number in range(self.size(10_000)))
        await self.connection.store(subjects, b"x" * 128, {"Nats-Schedule": "@every 1s", "Nats-Schedule-Target": "jobs.due"})
        await self.servers.set_quota(self.QUOTA)
        self.began, self.count_before = time.monotonic(), await self.count_messages()

    async def finish(self) -> Outcome:
        await asyncio.sleep(self.began + 2 - time.monotonic())  # a short run ends before the first firing
        self.stored = await self.count_messages()
        fired, seconds = self.stored - self.count_before, time.monotonic() - self.began
        await self.servers.remove_quota()
        allowed = self.QUOTA * (seconds + 2)  # a second's burst, and as much for firings in flight
        return Outcome(f"{fired:,} firings, {fired / seconds:,.0f} a second", fired > 0, "the schedules passed the quota" if fired > allowed else "")


class CorePublisher(Neighbour):
    title = "nats.go publishes 2,000 core messages of 1 KiB a second, under a quota of 500"
    QUOTA, NAME = 500, "firehose"  # of the program and of its connection

    async def prepare(self) -> list[Probe]:
        self.received, self.program = 0, self.servers.directory / self.NAME
        subprocess.run(["go", "-C", harness.ROOT / "tests/e2e/go", "build", "-gcflags=all=-dwarf=false", "-o", self.program, f"./{self.NAME}"], check=True)
        await (await self.servers.connect("noisy")).subscribe("feed", self.on_message)
        await self.servers.set_quota(self.QUOTA)
        return await super().prepare()

    def on_message(self, subject: bytes, reply: bytes, payload: bytes) -> None:
        self.received += 1

    async def start(self) -> None:
        argv = [str(self.program), self.servers.nodes[0].url("noisy", PASSWORD)]
        self.publisher = self.servers.stack.enter_context(subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.servers.stack.callback(self.publisher.kill)
        assert self.publisher.stdout
        await asyncio.to_thread(self.publisher.stdout.readline)
        self.began = time.monotonic()

    async def finish(self) -> Outcome:
        """Removes the quota before it counts, so that messages which only wait do not count as lost."""
        await asyncio.sleep(self.began + 4 - time.monotonic())  # a short run ends before the library gives up its connection
        await self.servers.remove_quota()
        output, _ = await asyncio.to_thread(self.publisher.communicate, timeout=60)
        counts, earlier = json.loads(output), -1
        while earlier < self.received < counts["sent"]:
            earlier = self.received
            await asyncio.sleep(1)
        is_reported = any("quota" in line.lower() and self.NAME in line for line in self.servers.nodes[0].log_text().splitlines())
        text = (f"{counts['sent']:,} sent, {self.received:,} received, {counts['reconnects']} reconnects; "
                f"the log {'reports' if is_reported else 'does not report'} the connection")
        is_silent_loss = self.received < counts["sent"] and not is_reported
        return Outcome(text, self.received > 0 and counts["reconnects"] > 0, "messages were lost without a report" if is_silent_loss else "")
