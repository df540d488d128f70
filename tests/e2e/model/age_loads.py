# SPDX-License-Identifier: Apache-2.0
"""The loads of the search `age`. In each round a load writes and removes many messages (the churn), and leaves one survivor of each of its kinds.

A round has a name that no other round gets, and its survivors are made from that name. So the model is only the list of the completed rounds. What a
killed round has left is neither required nor forbidden. `size` is the amount of churn in a round."""
import asyncio
import contextlib
import json
import random

import nats

from model.compare import summary
from model.devices import in_thread
from model.ledger import Difference
from model.load import pull
from model.sites import NO_ANSWER, PASSWORD, Retry, patiently
from model.views import letters_of, messages_of, pages_of
from mqtt.mqtt_wire import PUBACK, Client

NOISE = random.Random(1).randbytes(1 << 19).hex().encode()
BURST = 500  # messages without a PubAck
TEN_YEARS_S = 10 * 365 * 86_400
ROUNDS_KEPT = 100  # by the streams with a limit


def noise(number, size=1000):
    at = number * 7919 % (len(NOISE) - size)
    return NOISE[at:at + size]


def survivor(name):
    return f"survivor {name}".encode()


def missing(what, rounds, found):
    return list(summary(f"rounds whose {what} is missing or changed", [name for name in rounds if survivor(name) not in found]))


async def send(site, messages):
    """Makes one attempt to publish each (subject, payload, headers), and returns the PubAck of the last."""
    try:
        client = await site.connection()
        for subject, payload, headers in messages[:-1]:
            await client.publish(subject, payload, headers=headers)
    except NO_ANSWER as error:
        raise Retry(f"a publish fails: {error!r}") from None
    answer = json.loads((await site.request(*messages[-1], timeout=30)).data)
    if "error" in answer:
        raise Retry(f"a publish to {messages[-1][0]} is refused: {answer['error']}")
    return answer


async def store(site, messages):
    """A retry may store a message twice, which does no harm to churn or survivors."""
    for at in range(0, len(messages), BURST):
        await patiently(lambda: send(site, messages[at:at + BURST]))


async def create(site, name, subjects, first_seq, **config):
    await site.api(f"STREAM.CREATE.{name}", {"name": name, "subjects": subjects, "num_replicas": 3, "first_seq": first_seq, **config})


async def add_station(site, name, first_seq, *options):
    await site.command("station", "add", name, "--no-protect", "--replicas", 3, *options)
    await site.api(f"STREAM.PURGE.{name}$1", {"seq": first_seq})


async def is_idle(site, stream, group):
    info = await site.api(f"CONSUMER.INFO.{stream}.{group}")
    return not info["num_pending"] and not info["num_ack_pending"]


class Load:
    """A subclass has set_up(site), round(site, name), and differences(site), which reads the survivors and returns a sentence for each difference."""
    works_on_copy = True  # its survivors can be read in a read-only region

    def __init__(self, model):
        self.model, self.size = model, model.size

    async def settle(self, site):
        """Waits for the work that the server does by itself."""


class Keys(Load):
    """A bucket with a few busy keys, keys that are purged, and keys that are written once."""

    async def set_up(self, site):
        await create(site, "KV_settings", ["$KV.settings.>"], 2**32 + 10**8, max_msgs_per_subject=1, discard="new", allow_direct=True, allow_rollup_hdrs=True)

    async def round(self, site, name):
        await store(site, [(f"$KV.settings.kept.{name}", survivor(name), None)])
        await store(site, [(f"$KV.settings.busy.{n % 10}", noise(n), None) for n in range(5 * self.size)])
        await store(site, [(f"$KV.settings.brief.{name}.{n}", noise(n, 20), None) for n in range(self.size // 2)])
        await site.api("STREAM.PURGE.KV_settings", {"filter": "$KV.settings.brief.>"})

    async def differences(self, site):
        messages, rounds = await messages_of(site, "KV_settings"), self.model.rounds
        got = {(await patiently(lambda: site.request(f"$JS.API.DIRECT.GET.KV_settings.$KV.settings.kept.{name}"))).data for name in rounds}
        return [*missing("key in a scan", rounds, {m.payload for m in messages}), *missing("key in a get", rounds, got),
                *summary("purged keys that are back", [m.subject for m in messages if ".brief." in m.subject])]


class Objects(Load):
    """An object store with one object that is replaced in each round, and small ones that stay."""

    async def set_up(self, site):
        await create(site, "OBJ_files", ["$O.files.C.>", "$O.files.M.>"], 10**8, discard="new", allow_direct=True, allow_rollup_hdrs=True)

    async def call(self, site, use):
        async def attempt():
            try:
                return await asyncio.wait_for(use(await (await site.connection()).jetstream(timeout=30).object_store("files")), 60)
            except NO_ANSWER as error:
                raise Retry(f"the object store fails: {error!r}") from None
        return await patiently(attempt)

    async def round(self, site, name):
        await self.call(site, lambda files: files.put(name, survivor(name)))
        await self.call(site, lambda files: files.put("busy", noise(0) * self.size))

    async def differences(self, site):
        async def get(files, name):
            with contextlib.suppress(nats.js.errors.NotFoundError):
                return (await files.get(name)).data
        found = {await self.call(site, lambda files: get(files, name)) for name in self.model.rounds}
        return missing("object", self.model.rounds, found)


class Jobs(Load):
    """A work queue. Most jobs are done at once, after a short delay, or refused and dropped. The survivors wait for a worker, are never acknowledged,
    are dead letters, or are delayed: by some turns, or by years."""

    async def set_up(self, site):
        metadata = {"thebes.dead_letters": "on", "thebes.dead_letters.max_age": "87600h", "thebes.dead_letters.max_count": "1000000"}
        await create(site, "jobs", ["jobs.>"], 2**40, retention="workqueue", metadata=metadata)
        for group, seconds in {"quick": 5, "picky": 5, "failing": 5, "slow": TEN_YEARS_S}.items():
            config = {"durable_name": group, "filter_subject": f"jobs.{group}", "ack_policy": "explicit", "ack_wait": seconds * 10**9, "max_ack_pending": -1}
            await site.api(f"CONSUMER.CREATE.jobs.{group}", {"stream_name": "jobs", "config": config})

    async def round(self, site, name):
        for kind, delay in {"waiting": 0, "slow": 0, "failing": 0, "later": 600, "never": TEN_YEARS_S}.items():
            subject = f"jobs.{kind}.{name}" if delay else f"jobs.{kind}"
            await store(site, [(subject, survivor(name), {"Thebes-Delay": f"{delay}s"} if delay else None)])
        await store(site, [("jobs.quick", noise(n), {"Thebes-Delay": "10ms"} if n % 20 == 0 else None) for n in range(self.size)])
        await store(site, [("jobs.picky", noise(n), None) for n in range(self.size // 20)])
        await pull(site, "jobs", BURST, "slow")
        for group, answer in {"quick": b"+ACK", "picky": b"+TERM", "failing": b"+TERM"}.items():
            await self.work(site, group, answer)
        await site.api("DLS.DROP.jobs", {"all": True, "group": "picky"})

    async def work(self, site, group, answer):
        async def attempt():
            while messages := await pull(site, "jobs", BURST, group):
                with contextlib.suppress(*NO_ANSWER):
                    for message in messages:
                        await message.respond(answer)
            if not await is_idle(site, "jobs", group):
                raise Retry(f"the group {group} does not deliver its jobs")
        await patiently(attempt)

    async def settle(self, site):
        async def attempt():
            if any(row["subject"] == "jobs.quick" for row in await pages_of(site, "THEBES.SCHEDULE.LIST.jobs", "schedules")):
                raise Retry("jobs with a delay of 10 ms do not become due")
            if (await site.api("DLS.LIST.jobs", {"group": "picky"})).get("dead_letters"):
                await site.api("DLS.DROP.jobs", {"all": True, "group": "picky"})
                raise Retry("dropped dead letters stay")
        await patiently(attempt)
        await self.work(site, "quick", b"+ACK")

    async def differences(self, site):
        rounds = self.model.rounds
        delayed = {row["subject"] for row in await pages_of(site, "THEBES.SCHEDULE.LIST.jobs", "schedules")}  # first, because they move to the stream
        messages = await messages_of(site, "jobs")
        slow = await site.api("CONSUMER.INFO.jobs.slow")

        def payloads(kind):
            return [m.payload for m in messages if m.subject.split(".")[1] == kind]

        def waiting(kind):
            return {survivor(name) for name in rounds if f"jobs.{kind}.{name}" in delayed}
        found = {"waiting job": set(payloads("waiting")), "unacknowledged job": set(payloads("slow")), "job with a delay of years": waiting("never"),
                 "job with a delay of minutes": waiting("later") | set(payloads("later")), "dead letter": {m.payload for m in await letters_of(site, "jobs")}}
        differences = [text for what, each in found.items() for text in missing(what, rounds, each)]
        if slow["num_pending"] + slow["num_ack_pending"] != len(payloads("slow")):
            differences.append(f"the group slow has {slow['num_pending']} new and {slow['num_ack_pending']} unacknowledged jobs of {len(payloads('slow'))}")
        if done := payloads("quick"):
            differences.append(f"{len(done)} acknowledged jobs are back")
        return differences


class Devices(Load):
    """MQTT: a busy retained topic with a session that acknowledges its messages. The survivors are retained, and queued for one that stays offline."""
    works_on_copy = False

    async def call(self, site, name, use):
        def attempt():
            with contextlib.closing(Client(site.nodes[site.entry])) as client:
                lasting = {"keep": True, "session": 2**32 - 1} if name else {}
                if reason := client.connect(name, user="admin", password=PASSWORD, **lasting).connack.reason:
                    raise Retry(f"an MQTT client is refused with reason {reason:#x}")
                return use(client)
        return await patiently(lambda: in_thread(attempt))

    async def set_up(self, site):
        await self.call(site, "sleeper", lambda client: client.subscribe("kept/#"))
        await self.call(site, "reader", lambda client: client.subscribe("busy"))

    async def round(self, site, name):
        def publish(client):
            messages = [(f"kept/{name}", survivor(name)), *(("busy", noise(n)) for n in range(self.size // 2))]
            client.send(b"".join(client.message(topic, payload, 1, retain=True) for topic, payload in messages))
            if any(client.expect(PUBACK).reason >= 0x80 for _ in messages):
                raise Retry("an MQTT message is refused")
        await self.call(site, None, publish)
        await self.call(site, "reader", Client.drain)

    async def differences(self, site):
        def read_retained(client):
            client.subscribe("kept/#")
            return {p.payload for p in client.drain()}
        retained = await self.call(site, None, read_retained)
        queued = {json.loads(line).get("payload", "").encode() for line in (await site.command("mqtt", "queue", "sleeper", "admin", "--json")).splitlines()}
        return missing("retained MQTT message", self.model.rounds, retained) + missing("queued MQTT message", self.model.rounds, queued)


class Log(Load):
    """A compressed stream that keeps its newest messages, and passes 2^32 on the way. A payload follows from its sequence."""
    stream, subject = "log", "log"

    @property
    def first_seq(self):
        return 2**32 - ROUNDS_KEPT * self.size * 3 // 2

    def payload(self, seq):
        return b"%d %s" % (seq, noise(seq, 100) * 3)

    async def set_up(self, site):
        await create(site, self.stream, [self.subject], self.first_seq, max_msgs=ROUNDS_KEPT * self.size, compression="s2")

    async def round(self, site, _):
        async def attempt():
            last = (await site.api(f"STREAM.INFO.{self.stream}"))["state"]["last_seq"]
            if last < (known := self.model.last_seqs.get(self.stream, 0)):
                raise Difference(f"{self.stream} ends at sequence {last}, but {known} was acknowledged")
            messages = [(self.subject, self.payload(seq), {"Nats-Expected-Last-Sequence": str(seq - 1), "Nats-Msg-Id": str(seq)})
                        for seq in range(last + 1, last + 1 + self.size)]
            self.model.last_seqs[self.stream] = (await send(site, messages))["seq"]
        await patiently(attempt)

    @property
    def written(self):
        return range(self.first_seq, self.model.last_seqs[self.stream] + 1)

    async def differences(self, site):
        found, wanted = {m.seq: m.payload for m in await messages_of(site, self.stream)}, self.written[-ROUNDS_KEPT * self.size:]
        return [*summary(f"sequences of {self.stream} that are missing or changed", [seq for seq in wanted if found.get(seq) != self.payload(seq)]),
                *summary(f"sequences that {self.stream} should not have", [seq for seq in found if seq not in wanted])]


class Events(Log):
    """The same in a station with a tier. A flow copies its rare messages. An aggregate counts all by key, and a rare key returns after some turns."""
    stream, subject, first_seq = "events$1", "shop.events", 2**36

    def key(self, seq):
        return f"rare{seq // self.size % ROUNDS_KEPT}" if seq % self.size == 0 else "busy"

    def payload(self, seq):
        return b'{"seq":%d,"key":"%s","noise":"%s"}' % (seq, self.key(seq).encode(), noise(seq))

    async def set_up(self, site):
        await add_station(site, "events", self.first_seq, "--subjects", self.subject, "--retention", "messages", "--max-msgs", ROUNDS_KEPT * self.size,
                          "--tier", "cold", "--local-max-bytes", max(16_000 * self.size, 64 * 1024))
        await add_station(site, "rare", 10**8, "--retention", "forever")
        await add_station(site, "totals", 2**33, "--retention", "key")
        await site.create("flow", "add", "rare", "--from", "events", "--where", "payload.key != 'busy'", "--to", "rare")
        await site.create("flow", "add", "totals", "--from", "events", "--group-by", "payload.key", "--window", "none", "--select", "n = count(*)", "--to", "totals")

    async def round(self, site, name):
        await super().round(site, name)
        for flow in ("rare", "totals"):  # or the limit could overtake them
            await site.api_until(f"CONSUMER.INFO.{self.stream}.flow~{flow}", lambda info: info["num_pending"] <= 10 * self.size, f"the work of the flow {flow}")

    async def settle(self, site):
        async def attempt():
            if differences := await self.flow_differences(site):
                raise Retry("; ".join(differences))
        await patiently(attempt)

    async def flow_differences(self, site):
        rare = self.written[-self.first_seq % self.size::self.size]
        totals = {"busy": len(self.written) - len(rare)} | {self.key(seq): len(rare[at::ROUNDS_KEPT]) for at, seq in enumerate(rare[:ROUNDS_KEPT])}
        copied = [m.payload for m in await messages_of(site, "rare$1")]
        counted = {result["key"]: result["n"] for result in (json.loads(m.payload) for m in await messages_of(site, "totals$1"))}
        differences = list(summary("wrong totals", [f"{key}: {counted.get(key)} instead of {n}" for key, n in totals.items() if counted.get(key) != n]))
        if copied != [self.payload(seq) for seq in rare]:
            differences.append(f"the {len(copied)} messages that the flow has copied are not the {len(rare)} rare ones")
        return differences

    async def differences(self, site):
        return await super().differences(site) + await self.flow_differences(site)


LOADS = (Keys, Objects, Jobs, Devices, Log, Events)
