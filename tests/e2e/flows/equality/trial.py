# SPDX-License-Identifier: Apache-2.0
"""Plays the plan of one seed on a site, which it shares with other seeds, and compares the result with the oracle."""
import contextlib
import json

from flows.equality.oracle import Oracle
from flows.equality.plans import REGIONS, Plan, Write
from model.ledger import Difference
from model.sites import Retry, patiently
from model.views import NUMBER, Message, letters_of, messages_of

NUMBERS = {False: "payload.n", True: "TRY_CAST(payload.n AS NUMERIC)"}  # before and after the repair


class Trial:
    def __init__(self, plan: Plan, stage):
        self.plan, self.stage = plan, stage
        self.name = f"s{plan.seed}"
        self.sources = [f"{self.name}-in{number}" for number in range(plan.source_count)]
        self.targets = [f"out-{region}" for region in REGIONS] if plan.is_computed else ["out"]
        self.targets += ["else"] * plan.has_else
        self.writes: list[Write] = []
        self.saved_count = 0  # of the writes in the stage's backup
        self.is_repaired = False
        self.outcome = "equal"

    @property
    def site(self):
        return self.stage.site

    def source_names(self) -> list[str]:
        return [f"KV_{name}" if self.plan.source == "bucket" else name for name in self.sources]

    # ---- the definition ----

    def changeable_options(self) -> list[str]:
        plan, n = self.plan, NUMBERS[self.is_repaired]
        options = ["--where", plan.where.text.format(n=n)] if plan.where else []
        return options + (["--set", f"payload.twice = {n} * 2"] if plan.edit == "set" else [])

    def options(self) -> list[str]:
        plan, out = self.plan, f"{self.name}-out"
        key = "token(subject, -1)" if plan.source == "bucket" else "header['Thebes-Key']"
        options = ["--from", ",".join(self.source_names()), *self.changeable_options()]
        if plan.target == "bucket":
            options += ["--to", f"KV_{out}", "--subject", f"$KV.{out}.{{{key}}}"]
        else:
            options += ["--to", out + "-{header['Region']}" * plan.is_computed]
        if plan.window:
            options += ["--window", plan.window, "--group-by", "lower(payload.shop)", "--select", "n = count(*)",
                        "--select", "total = sum(payload.n)", "--select", "highest = max(payload.n)"]
        needs_key = plan.source == "bucket" and plan.target == "table"
        return options + [word for is_given, *words in (
            (plan.window == "1s", "--grace", "0s"), (plan.has_having, "--having", "payload.total > 10"),
            (plan.edit == "remove", "--remove", "payload.at"), (plan.has_else, "--else", f"{self.name}-else"),
            (plan.has_key or needs_key, "--key", "payload.shop" if plan.has_key else key),
            (plan.has_function, "--function", "eu"), (plan.is_as_log, "--as-log")) if is_given for word in words]

    async def add_store(self, kind: str, name: str, partitions: int, *options: str) -> None:
        if kind == "bucket":
            await self.site.command("kv", "add", name)
        else:
            retention = ("--retention", "key") if kind == "table" else ()
            await self.site.command("station", "add", name, "--partitions", partitions, *retention, *options)

    async def set_up(self) -> None:
        plan = self.plan
        for name in self.sources:
            await self.add_store(plan.source, name, plan.source_partitions, "--by-name")
        for name in self.targets:
            await self.add_store(plan.target, f"{self.name}-{name}", plan.target_partitions)

        code, _, error = await self.site.run("flow", "add", self.name, *self.options())
        if code and (plan.is_ordinary or "--as-log" not in error):
            raise Difference(f"the flow is refused: {error}")
        if code:
            self.outcome = "refused"

    # ---- the history ----

    async def write(self, write: Write) -> None:
        name, headers = self.sources[write.source], {NUMBER: str(write.number), "Region": write.region}
        headers |= {"Nats-Msg-Id": str(write.number)} | ({"Bad": write.bad} if write.bad else {})
        if self.plan.source == "bucket":
            subject, headers = f"$KV.{name}.{write.key}", headers | ({} if write.payload else {"KV-Operation": "DEL"})
        else:
            subject, headers = name, headers | {"Thebes-Key": write.key}

        async def attempt():
            answer = json.loads((await self.site.request(subject, write.payload.encode(), headers, timeout=3)).data)
            if "error" in answer:
                raise Retry(f"write {write.number} is refused: {answer['error']}")
        await patiently(attempt)
        self.writes.append(write)

    async def pause(self) -> None:
        await self.site.command("flow", "pause", self.name)

    async def resume(self) -> None:
        await self.site.command("flow", "resume", self.name)

    async def redrive(self, *options: str) -> None:
        """The command fails if it skips a dead letter, which is right for an outdated value."""
        for name in self.source_names():
            await self.site.run("dlq", "resend", name, "--all", *options)

    async def repair(self) -> None:
        """Changes the result only for the writes that failed."""
        self.is_repaired = True
        if options := self.changeable_options():
            await self.site.command("flow", "set", self.name, *options)

    async def grow(self, name: str) -> None:
        """The server may refuse, because the order of a key is at risk."""
        async with self.stage.calm:
            await self.site.run("station", "add", name, "--partitions", 4)

    async def grow_source(self) -> None:
        await self.grow(self.sources[0])

    async def grow_target(self) -> None:
        await self.grow(f"{self.name}-{self.targets[0]}")

    async def play(self, act: int) -> None:
        for step in self.plan.acts[act]:
            if isinstance(step, Write):
                await self.write(step)
            elif self.outcome != "refused":
                await (self.redrive("--no-wait") if step == "redrive" else getattr(self, step)())

    # ---- the comparison ----

    async def streams(self, kind: str, name: str) -> list[str]:
        return [f"KV_{name}"] if kind == "bucket" else await self.site.streams(name)

    async def info(self) -> dict:
        return await self.site.api(f"THEBES.FLOW.INFO.{self.name}")

    def oracle(self, is_repaired: bool, stored: list[Message] = ()) -> contextlib.closing[Oracle]:
        seconds = {message.number: message.time[:len("2026-03-01T14:30:00")] for message in stored}
        return contextlib.closing(Oracle(self.plan, self.writes, seconds, is_repaired))

    async def compare(self) -> None:
        """Raises Retry unless the flow is idle, and its targets equal the oracle."""
        plan = self.plan
        if (flow := await self.info())["state"] != "running" or flow["lag"]:
            raise Retry(f"the flow is not idle: {flow}")
        streams = [stream for name in self.sources for stream in await self.streams(plan.source, name)]
        dead = {letter.number for stream in streams for letter in await letters_of(self.site, stream)}
        stored = [m for stream in streams for m in await messages_of(self.site, stream)] if plan.window else []
        targets = {name: [await messages_of(self.site, stream)
                          for stream in await self.streams(plan.target, f"{self.name}-{name}")]
                   for name in self.targets}

        with self.oracle(is_repaired=False) as original:
            if unfounded := dead - original.may_fail():
                raise Retry(f"good writes are dead letters: {unfounded}")
        with self.oracle(self.is_repaired, stored) as oracle:
            if unnoticed := oracle.numbers("SELECT number FROM judged WHERE fails AND is_live") - dead:
                raise Retry(f"bad writes are no dead letters: {unnoticed}")
            for name, partitions in targets.items():
                messages = [message for partition in partitions for message in partition]
                if plan.window:
                    oracle.check_aggregate(sorted(messages, key=lambda message: message.time))
                elif plan.target == "log":
                    oracle.check_log(name, partitions, dead)
                else:
                    oracle.check_table(name, messages, dead)

    async def compare_query(self) -> None:
        where = self.plan.where
        condition = "TRUE" if not where else where.text.format(n=NUMBERS[False])
        query = ["query", *self.source_names(), "--json", "--group-by", "header['Region']",
                 "--select", "n = count(*)", "--select", "total = sum(payload.n)", "--where"]
        with self.oracle(is_repaired=False) as oracle:
            if oracle.numbers("SELECT number FROM judged WHERE is_live AND where_fails"):
                code, rows, _ = await self.site.run(*query, condition)
                if not code:
                    raise Retry(f"the query hides a failure: {rows}")
            divides = "/" in condition
            guard = "header['Bad'] IS NULL" + " AND payload.n <> 0" * divides
            rows = await self.site.command(*query, f"CASE WHEN {guard} THEN {condition} END")
            oracle.check_query([json.loads(line) for line in rows.splitlines()])

    async def settle(self) -> None:
        patience = self.stage.patience
        await patiently(self.compare_query, patience)
        if self.outcome == "refused":
            return
        await self.resume()
        await patiently(self.compare, patience)
        if self.is_repaired:
            await self.redrive()
            await patiently(self.compare, patience)

    async def waits_or_equals(self, cause: str | None) -> None:
        flow = await self.info()
        if cause and flow["state"] == "waiting" and cause in flow.get("trouble", ""):
            self.outcome = "waits"
        else:
            await self.compare()
            self.outcome = "equal"

    async def restore_one_end(self) -> None:
        """The flow must wait, unless its target is right. Reading the source again repairs a restored table."""
        plan = self.plan
        if not plan.restored_end or self.outcome == "refused":
            return
        name = self.sources[0] if plan.restored_end == "source" else f"{self.name}-out"
        await self.site.command("station", "rm", name, "-y")
        await self.site.command("restore", self.stage.backup, "--station", name)
        if plan.restored_end == "source":
            self.writes[self.saved_count:] = [write for write in self.writes[self.saved_count:] if write.source]
        await patiently(lambda: self.waits_or_equals("was restored"), self.stage.patience)

        if self.outcome == "waits" and (plan.restored_end, plan.target) == ("target", "table"):
            await self.site.command("flow", "set", self.name, "--start", "first", "-y", "--accept-loss")
            cause = "now belongs to partition" if plan.has("grow_source") else None
            await patiently(lambda: self.waits_or_equals(cause), self.stage.patience)
