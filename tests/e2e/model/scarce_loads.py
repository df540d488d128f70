# SPDX-License-Identifier: Apache-2.0
"""The loads of the search `scarce`. Each lasts for one round, and numbers its messages.

A message is sent once, and is owed only if it was acknowledged. So a load needs no retries, and any refusal is right.
"""
import asyncio
import contextlib
import json
import re

from model.age_loads import create, is_idle, noise
from model.compare import summary
from model.devices import FAILURE, in_thread
from model.sites import PASSWORD, Retry, patiently
from model.views import pages_of
from mqtt.mqtt_wire import PUBACK, Client
from support.memory_group import MIB

PAGE = 1000
PATIENCE = 600  # seconds, for work that takes long even when all is well


def number_of(payload):
    return int(payload[:payload.index(b" ")])


async def payloads_of(site, stream):
    """Reads without a consumer, so that it needs no space."""
    def read(pipeline):
        payloads, seq = [], 1
        while page := pipeline.fetch(b"$JS.API.DIRECT.GET." + stream.encode(),
                                     {"seq": seq, "next_by_subj": ">", "batch": PAGE, "max_bytes": 4 * MIB}):
            payloads += [payload for *_, payload in page]
            seq = int(re.search(rb"Nats-Sequence: (\d+)", page[-1][2])[1]) + 1
        return payloads

    async def attempt():
        count = (await site.api(f"STREAM.INFO.{stream}"))["state"]["messages"]
        if len(payloads := await site.call(read)) < count:
            raise Retry(f"{stream} reports {count} messages, and returns {len(payloads)}")
        return payloads
    return await patiently(attempt)


async def letter_seqs_of(site, stream):
    return {row["seq"] for row in await pages_of(site, f"DLS.LIST.{stream}", "dead_letters")}


async def delete(site, stream):
    async def attempt():
        answer = json.loads((await site.request(f"$JS.API.STREAM.DELETE.{stream}")).data)
        if "error" in answer and answer["error"]["code"] != 404:
            raise Retry(f"{stream} cannot be deleted: {answer['error']}")
    await patiently(attempt)


class Load:
    """A stream of messages with ids. `amount` is the number of messages in a round, and `step` those of one write."""
    amount, step, size, config = 60_000, 2000, 20, {}

    def __init__(self, name, draw):
        self.name, self.draw = name, draw
        self.count, self.owed = 0, {}  # the sequence of each acknowledged number

    async def set_up(self, site):
        await create(site, self.name, [f"{self.name}.>"], 1, allow_direct=True, **self.config)

    def payload(self, number):
        return b"%d %s" % (number, noise(number, self.size))

    def message(self, number):
        return b"%s.in" % self.name.encode(), self.payload(number), b"Nats-Msg-Id: %d" % number

    async def write(self, site, count, index=None):
        """Returns the outcomes of `count` new messages, as ScarceSite.publish does."""
        numbers = range(self.count, self.count + count)
        self.count += count
        outcomes = await site.publish([self.message(number) for number in numbers], index)
        self.owed |= {number: seq for number, seq in zip(numbers, outcomes) if isinstance(seq, int)}
        return outcomes

    async def grow(self, site, share):
        """Writes this share of the amount, or less if a limit is reached."""
        end = self.count + max(1, round(share * self.amount))
        while self.count < end:
            outcomes = await patiently(lambda: self.write(site, max(1, min(self.step, end - self.count))))
            if not any(isinstance(outcome, int) for outcome in outcomes):
                return

    async def accept(self, site):
        """Waits until a write is accepted."""
        async def attempt():
            if not isinstance(outcome := (await self.write(site, 1))[0], int):
                raise Retry(f"writes to {self.name} are not accepted again; the limit is: {outcome}")
        await patiently(attempt)

    def missing(self, found):
        return list(summary(f"messages of {self.name} that are missing or changed", sorted(self.owed.keys() - found)))

    async def differences(self, site, is_copy):
        payloads = await payloads_of(site, self.name)
        return self.missing({number for each in payloads if each == self.payload(number := number_of(each))})

    async def clear(self, site):
        await delete(site, self.name)


class Keys(Load):
    """A bucket with long keys, which fill the memory quickly."""
    amount, config = 30_000, {"max_msgs_per_subject": 1, "discard": "new"}

    def __init__(self, name, draw):
        super().__init__(name, draw)
        self.key_size, self.version, self.versions = draw.randrange(500, 1000), 0, {}

    def message(self, number, version=0):
        return b"%s.%d.%s" % (self.name.encode(), number, noise(number, self.key_size)), b"%d %d" % (number, version)

    async def overwrite(self, site, count, index=None):
        self.version += 1
        version, numbers = self.version, self.draw.sample(list(self.owed), min(count, len(self.owed)))
        outcomes = await site.publish([self.message(number, version) for number in numbers], index)
        self.versions |= {number: version for number, seq in zip(numbers, outcomes) if isinstance(seq, int)}

    async def differences(self, site, is_copy):
        pairs = (map(int, payload.split()) for payload in await payloads_of(site, self.name))
        return self.missing({number for number, version in pairs if version >= self.versions.get(number, 0)})


class Blobs(Load):
    """Messages of almost the default max_payload. They come in bursts, from many publishers at all nodes."""
    amount, step, size = 120, 4, 1_000_000

    async def grow(self, site, share):
        indexes = [self.draw.randrange(len(site.nodes)) for _ in range(max(1, round(share * self.amount)))]
        await asyncio.gather(*(patiently(lambda index=index: self.write(site, 1, index)) for index in indexes))


class Jobs(Load):
    """A work queue. Of its workers some are slow, so that their jobs come again, and some fail and ask for a retry."""
    amount, step, size, config = 20_000, 500, 500, {"retention": "workqueue"}
    verdict = b"+ACK"

    async def set_up(self, site):
        await super().set_up(site)
        config = {"durable_name": "workers", "ack_policy": "explicit", "ack_wait": 10 * 10**9, "max_ack_pending": -1}
        await site.api(f"CONSUMER.CREATE.{self.name}.workers", {"stream_name": self.name, "config": config})

    def message(self, number):
        return super().message(number)[:2]

    async def work(self, site, verdict, received):
        """Pulls once, and answers unless `verdict` is None. Returns the number of confirmed answers."""
        def use(pipeline):
            pull = {"batch": self.step, "expires": 10**9, "no_wait": True}
            jobs = pipeline.fetch(b"$JS.API.CONSUMER.MSG.NEXT.%s.workers" % self.name.encode(), pull)
            received.update(number for *_, each in jobs if each == self.payload(number := number_of(each)))
            answers = pipeline.ask_all([(reply, verdict) for _, reply, *_ in jobs if verdict])
            return answers.count(b"")
        return await site.call(use)

    async def grow(self, site, share):
        await super().grow(site, share)
        for verdict in (None, b"-NAK"):
            await patiently(lambda: self.work(site, verdict, set()))

    async def drain(self, site, count=None):
        """Finishes `count` jobs, or all. Returns the numbers that it has received."""
        received, finished = set(), 0

        async def attempt():
            nonlocal finished
            while done := await self.work(site, self.verdict, received):
                finished += done
                if count and finished >= count:
                    return
            if await self.has_delayed_jobs(site) or not await is_idle(site, self.name, "workers"):
                raise Retry(f"a worker cannot drain {self.name}: it has finished {finished} jobs")
        await patiently(attempt, PATIENCE)
        return received

    async def has_delayed_jobs(self, site):
        return bool((await site.api(f"THEBES.SCHEDULE.LIST.{self.name}", {"limit": 1})).get("schedules"))

    async def finish(self, site, count=None):
        for number in await self.drain(site, count):
            self.owed.pop(number, None)

    async def differences(self, site, is_copy):
        return self.missing(await self.drain(site))


class DelayedJobs(Jobs):
    amount, step, size = 1000, 200, 16_000

    def message(self, number):
        return *super().message(number), b"Thebes-Delay: 20s"


class DeadLetters(Jobs):
    """Jobs with long subjects that their worker gives up."""
    amount, size, verdict = 10_000, 20, b"+TERM " + noise(0, 200)
    config = Jobs.config | {"metadata": {"thebes.dead_letters": "on", "thebes.dead_letters.max_count": "1000000"}}

    def message(self, number):
        return b"%s.%s" % (self.name.encode(), noise(number, 900)), self.payload(number)

    async def write(self, site, count, index=None):
        outcomes = await super().write(site, count, index)
        await self.work(site, self.verdict, set())
        return outcomes

    async def differences(self, site, is_copy):
        await self.drain(site)
        seqs = await letter_seqs_of(site, self.name)
        return self.missing({number for number, seq in self.owed.items() if seq in seqs})


class DrainedQueues:
    """Many queues that are empty again after a few large jobs."""

    def __init__(self, name, draw):
        self.queues = [Jobs(f"{name}{number}", draw) for number in range(40)]
        for queue in self.queues:
            queue.size = draw.choice([1000, 100_000, 900_000])

    async def set_up(self, site):
        await asyncio.gather(*(queue.set_up(site) for queue in self.queues))

    async def grow(self, site, share):
        for queue in self.queues[:max(1, round(share * len(self.queues)))]:
            await patiently(lambda: queue.write(site, 2))
            await queue.finish(site, len(queue.owed))

    async def differences(self, site, is_copy):
        return [text for queue in self.queues if queue.owed for text in await queue.differences(site, is_copy)]

    async def clear(self, site):
        await asyncio.gather(*(queue.clear(site) for queue in self.queues))


class Devices(Load):
    """MQTT: retained messages with long topics, each of which is also queued for many offline sessions."""
    amount, step, session_count = 2000, 500, 100

    async def call(self, site, name, use):
        def attempt():
            with contextlib.closing(Client(site.nodes[site.entry])) as client:
                if reason := client.connect(name, keep=bool(name), user="admin", password=PASSWORD,
                                            session=86_400 * bool(name)).connack.reason:
                    raise Retry(f"an MQTT client is refused with reason {reason:#x}")
                return use(client)
        return await in_thread(attempt)

    async def set_up(self, site):
        def subscribe(client):
            if client.subscribe("plant/#") != [1]:
                raise Retry("an MQTT subscription is refused")
        await asyncio.gather(*(patiently(lambda number=number: self.call(site, f"device{number}", subscribe))
                               for number in range(self.session_count)))

    async def write(self, site, count, index=None):
        numbers = range(self.count, self.count + count)
        self.count += count

        def publish(client):
            client.send(b"".join(client.message(b"plant/%d-%s" % (n, noise(n, 500)), self.payload(n), 1, retain=True)
                                 for n in numbers))
            reasons = {(ack := client.expect(PUBACK)).id: ack.reason for _ in numbers}
            return [reasons[id] for id in range(1, count + 1)]
        reasons = await self.call(site, None, publish)
        self.owed |= {number: 0 for number, reason in zip(numbers, reasons) if reason < FAILURE}
        site.refusals.update((f"{reason:#x}", "MQTT") for reason in reasons if reason >= FAILURE)
        return [0 if reason < FAILURE else None for reason in reasons]

    async def differences(self, site, is_copy):
        """One session drains its queue, which needs no new subscription."""
        name, queued = f"device{self.draw.randrange(self.session_count)}", set()

        def read(client):
            while len(queued) < len(self.owed):
                if (number := number_of(payload := client.receive().payload)) in self.owed:
                    queued.update([number] * (payload == self.payload(number)))
        await patiently(lambda: self.call(site, name, read))
        rows = map(json.loads, (await site.command("mqtt", "retained", "plant/#", "--json")).splitlines())
        return self.missing({number_of(row["payload"].encode()) for row in rows})

    async def clear(self, site):
        await site.command("mqtt", "prune", "device", "--connected", "-y")
        await site.command("mqtt", "clear", "plant/#", "-y")


class Flows(Load):
    """Many flows read one stream, and each copies a part of it to the target."""
    amount, step, size, flow_count = 5000, 1000, 2000, 24

    def __init__(self, name, draw):
        super().__init__(name, draw)
        self.target = f"{name}-out"

    def payload(self, number):
        return b'{"n":%d,"text":"%s"}' % (number, noise(number, self.size))

    def definitions(self):
        return [("--where", f"payload.n % {self.flow_count} = {part}") for part in range(self.flow_count)]

    async def set_up(self, site):
        await super().set_up(site)
        await create(site, self.target, [self.target], 1, allow_direct=True)
        for part, options in enumerate(self.definitions()):
            await site.create("flow", "add", f"{self.name}{part}", "--from", self.name, "--to", self.target, *options)

    def may_fail(self, number):
        return False

    async def differences(self, site, is_copy):
        """Restored flows are paused, so a copy need not have all results."""
        async def attempt():
            for part in range(0 if is_copy else len(self.definitions())):
                if not await is_idle(site, self.name, f"flow~{self.name}{part}"):
                    raise Retry(f"the flow {self.name}{part} does not catch up")
            results = [json.loads(payload)["n"] for payload in await payloads_of(site, self.target)]
            failed = await letter_seqs_of(site, self.name)
            excused = {number for number, seq in self.owed.items() if seq in failed and self.may_fail(number)}
            if not is_copy and (differences := self.missing({*results, *excused})):
                raise Retry(f"in {self.target}, {differences[0]}")
            return [f"{self.target} has {repeats} results twice"] if (repeats := len(results) - len({*results})) else []
        inputs = {json.loads(payload)["n"] for payload in await payloads_of(site, self.name)}
        return self.missing(inputs) + await patiently(attempt, PATIENCE)

    async def clear(self, site):
        async def attempt(flow):
            code, _, err = await site.run("flow", "rm", flow, "-y")
            if code and "there is no flow" not in err:
                raise Retry(f"the flow {flow} cannot be removed: {err}")
        for part in range(len(self.definitions())):
            await patiently(lambda: attempt(f"{self.name}{part}"))
        await super().clear(site)
        await delete(site, self.target)


class Aggregate(Flows):
    """Running totals, where each message has a new long key. At the limit of their memory it becomes a dead letter."""
    amount, size = 15_000, 800
    config = {"metadata": {"thebes.dead_letters.max_count": "1000000"}}

    def definitions(self):
        keys = "--group-by", "payload.text", "--group-by", "payload.n"
        return [(*keys, "--window", "none", "--select", "n = sum(payload.n)")]

    def may_fail(self, number):
        return True


class Functions(Flows):
    """A function in each language passes half of the messages on. For a few it takes 100 MiB, which may not fit."""
    amount, size, greedy_every = 4000, 500, 997
    sources = {
        "py": f"""import json
def handler(payload, headers, inputs):
    n = json.loads(payload)["n"]
    kept = b"x" * (100 << 20 if n % {greedy_every} == 0 else 0)
    return payload if n % 2 == 0 else None""",
        "js": f"""function handler(payload) {{
  const n = JSON.parse(payload).n;
  if (n % {greedy_every} === 0) Buffer.alloc(100 << 20, 1);
  return n % 2 ? payload : null;
}}"""}

    def definitions(self):
        return [("--function", extension) for extension in self.sources]

    async def set_up(self, site):
        for extension, source in self.sources.items():
            if not (path := site.directory / f"function.{extension}").exists():
                path.write_text(source)
                await site.create("function", "add", extension, str(path))
        await super().set_up(site)

    def may_fail(self, number):
        return number % self.greedy_every == 0
