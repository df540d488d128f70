# SPDX-License-Identifier: Apache-2.0
"""A cluster of the previous release is upgraded node by node under load. THEBES_PREVIOUS_BIN names the binary of that release; `scripts/test --full`
builds it from the history of the repository."""
import asyncio
import contextlib
import os
import random
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from nats.js.errors import APIError

from connectors.connector_tools import WEED, Seaweed
from support.cli_run import environment, good, thebes
from support.harness import binary_under_test, eventually, until
from support.releases import FORMAT_LEVEL, store_level
from support.replicas import RETRIED, Load, Nodes, all_current, lead_at, publish, read_all, request, stream_info, wipe
from support.shifted_clock import Clock
from support.web_client import Web
from survivors import DAY, HIGH, KINDS
from tiering.tier_tools import Admin

PREVIOUS = os.environ.get("THEBES_PREVIOUS_BIN")
pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.release,
              pytest.mark.skipif(not PREVIOUS, reason="needs the previous release in THEBES_PREVIOUS_BIN, which scripts/test --full builds")]


@contextlib.contextmanager
def unless_unavailable():
    try:
        yield
    except RETRIED:
        pass
    except APIError as e:
        # A direct get has the status 500 in its place: clients take 503 for "no responders".
        assert e.code == 503 or (e.code, e.description) == (500, "JetStream system temporarily unavailable"), e


class Readers:
    """On each connection a member of the consumer `g`, and gets of acknowledged messages."""

    def __init__(self, clients, load, stream):
        self.load, self.stream = load, stream
        self.consumed = {}
        self.counts = {(kind, nc): 0 for nc in clients for kind in ("consume", "get", "direct get")}
        self.is_over = False
        self.tasks = [asyncio.create_task(self.repeat(kind, nc)) for kind, nc in self.counts]

    async def repeat(self, kind, nc):
        js = nc.jetstream(timeout=1)
        sub = await js.pull_subscribe_bind("g", self.stream) if kind == "consume" else None
        while not self.is_over:
            with unless_unavailable():
                await (self.consume(sub) if sub else self.get(js, direct=kind == "direct get"))
                self.counts[kind, nc] += 1
            await asyncio.sleep(0.005)

    async def consume(self, sub):
        for message in await sub.fetch(1, timeout=1):
            seq, text = message.metadata.sequence.stream, message.data.decode()
            assert self.consumed.setdefault(seq, text) == text, "two messages have one sequence"
            await message.ack_sync(timeout=1)

    async def get(self, js, direct):
        if not self.load.acked:
            raise asyncio.TimeoutError
        seq = random.choice(list(self.load.acked))
        try:
            assert (await js.get_msg(self.stream, seq, direct=direct)).data.decode() == self.load.acked[seq]
        except APIError as e:
            if not (direct and e.code in (None, 404)):  # any replica may answer a direct get, also one that is behind
                raise
            raise asyncio.TimeoutError from e

    async def advance(self):
        async def counts():
            for task in self.tasks:
                if task.done():
                    task.result()
            return dict(self.counts)
        before = await counts()
        await eventually(counts, lambda now: all(now[key] >= before[key] + 3 for key in before), "progress of each reader")

    async def end(self):
        self.is_over = True
        await asyncio.gather(*self.tasks)


class BoundedLoad(Load):
    """Publishes only as many messages as the test has allowed, so a slow restart does not make the stream larger."""

    def __init__(self, clients, subject):
        self.allowed_count, self.numbers = 0, asyncio.Queue()
        super().__init__(clients, each=1, subject=subject, pause=0.05)

    def allow(self, count):
        for _ in range(count):
            self.allowed_count += 1
            self.numbers.put_nowait(self.allowed_count)

    async def run(self, js, name):
        while number := await self.numbers.get():
            text = f"{name}:{number}"
            ack = await publish(js, self.subject, text)
            assert self.acked.setdefault(ack.seq, text) == text, "two messages have one sequence"
            await asyncio.sleep(self.pause)

    async def advances(self, count):
        """Allows further messages, and waits until all are acknowledged."""
        self.allow(count)
        await super().advances(self.allowed_count - len(self.acked))

    async def end(self):
        for _ in self.tasks:
            self.numbers.put_nowait(None)
        return await super().end()


class BusyStream:
    """A stream with a publisher and readers on each connection."""

    async def start(self, clients, name, first_seq):
        self.nc, self.name, self.first_seq = clients[0], name, first_seq
        js = self.nc.jetstream(timeout=30)
        await js.add_stream(name=name, subjects=[name], num_replicas=3, allow_direct=True, duplicate_window=3600, first_seq=first_seq)
        await js.add_consumer(name, durable_name="g", ack_policy="explicit", ack_wait=2)
        self.load = BoundedLoad(clients, name)
        self.readers = Readers(clients, self.load, name)
        await self.load.advances(20)
        return self

    async def advance(self):
        """Publishes further messages only while a reader lacks progress."""
        progress = asyncio.create_task(self.readers.advance())
        while not progress.done():
            await self.load.advances(20)
            await asyncio.wait([progress], timeout=3)
        await progress

    async def lead_at(self, node):
        await all_current(self.nc, self.name)
        await lead_at(self.nc, node, self.name)

    async def check_at(self, node):
        await self.lead_at(node)
        assert await read_all(self.nc, self.name) == self.load.acked

    async def end(self):
        acked, consumed = await self.load.end(), self.readers.consumed
        assert sorted(acked) == list(range(self.first_seq, self.first_seq + self.load.allowed_count))
        await eventually(lambda: asyncio.sleep(0, len(consumed)), lambda count: count >= len(acked), "all messages at the consumer", seconds=120)
        await self.readers.end()
        assert consumed == acked


def finish_upgrade(nodes):
    until(lambda: thebes("cluster", "finish-upgrade", "--server", nodes[0].url())[0] == 0, "the end of the upgrade")
    until(lambda: all(store_level(node.store) == FORMAT_LEVEL for node in nodes), "the level on all nodes")


@pytest.mark.bulk
@pytest.mark.timeout(1800)
async def test_cluster_of_the_previous_release_is_upgraded_under_load(make_server, connect, tmp_path):
    """All nodes are upgraded, rolled back and upgraded again. After each phase, every replica has every message."""
    old, new = Path(PREVIOUS), binary_under_test()
    clock = Clock(tmp_path / "clock")
    nodes = Nodes(lambda **options: make_server(binary=old, env=clock.env, **options), config="healing { balance_leaders: false }",
                  journal="slot_size: 4MB, slot_count: 4").start()
    clients = [await connect(node, allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05) for node in nodes]
    await clients[0].subscribe("$JS.EVENT.ADVISORY.STREAM.>")  # so that relayed requests describe their client
    crossing = await BusyStream().start(clients, "crossing", 2**32 - 250)
    busy = [crossing, await BusyStream().start(clients, "high", HIGH)]
    survivors = [kind(clients[0]) for kind in KINDS]
    for each in survivors:
        await each.create()

    @contextlib.asynccontextmanager
    async def under_load(count):
        for each in busy:
            each.load.allow(count)
        yield
        await asyncio.gather(*(each.advance() for each in busy))

    def restart(node, binary):
        assert node.stop() == 0
        node.binary = binary
        node.start()
        nodes.ready()

    async def roll(binary, *names):
        """Both versions lead in turn, with followers of the other."""
        for name in names:
            async with under_load(100):
                await asyncio.to_thread(restart, nodes[name], binary)
            async with under_load(20):
                for each in busy:
                    with unless_unavailable():
                        await each.lead_at(name)

    async def check_replicas():
        for name in ("n0", "n1", "n2"):
            await asyncio.gather(*(each.check_at(name) for each in busy + survivors))

    async def end_phase():
        for each in survivors:
            await each.add(removed_bytes=5000)
        await check_replicas()

    await end_phase()
    assert max(crossing.load.acked) < 2**32
    await roll(new, "n0", "n1")
    assert max(crossing.load.acked) > 2**32
    await roll(new, "n2")
    await end_phase()

    await roll(old, "n1", "n0", "n2")
    await end_phase()

    await roll(new, "n2", "n0", "n1")
    async with under_load(100):
        await asyncio.to_thread(finish_upgrade, nodes)
    await end_phase()

    for each in busy:
        await each.end()
    await check_replicas()

    clock.shift(DAY)
    for each in survivors:
        await lead_at(clients[0], "n0", each.stream)  # a new leader sets its timers by the shifted clock
        assert sorted(await each.deliver()) == sorted(each.kept.values())


async def test_each_version_refills_an_empty_disk_of_the_other(make_server, connect):
    old, new = Path(PREVIOUS), binary_under_test()
    nodes = Nodes(lambda **options: make_server(binary=old, **options)).start()
    await (await connect(nodes[0])).jetstream().add_stream(name="S", subjects=["s.>"], num_replicas=3)
    acked = {}

    for name, binary in ("n0", new), ("n1", new), ("n2", new), ("n0", old):
        assert nodes[name].stop() == 0
        wipe(nodes[name])
        nodes[name].binary = binary
        nodes.ready([nodes[name].start()])

        nc = await connect(nodes[name])
        await all_current(nc)
        await lead_at(nc, name)
        text = f"message {len(acked)}"
        acked[(await publish(nc.jetstream(), "s.a", text)).seq] = text
        assert await read_all(nc) == acked


async def test_only_memory_streams_from_after_the_upgrade_acknowledge_early(make_server, connect):
    nodes = Nodes(lambda **options: make_server(binary=Path(PREVIOUS), **options)).start()

    async def create(name):
        nc = await connect(nodes[0], allow_reconnect=False)
        await nc.jetstream(timeout=60).add_stream(name=name, storage="memory", num_replicas=3)
        await publish(nc.jetstream(), name, "kept")
        return nc

    await create("BEFORE")
    for node in nodes.nodes:
        assert node.stop() == 0
        node.binary = binary_under_test()
        nodes.ready([node.start()])
    await create("DURING")
    finish_upgrade(nodes)
    nc = await create("AFTER")
    await nc.jetstream(timeout=60).update_stream(name="BEFORE", storage="memory", num_replicas=3, max_msgs=5)

    for name, acks in ("BEFORE", None), ("DURING", None), ("AFTER", "early"):
        assert (await stream_info(nc, name)).get("thebes_acks") == acks and await read_all(nc, name) == {1: "kept"}


def test_rest_on_an_upgraded_node_reads_partitions_that_earlier_versions_lead(make_server):
    binaries = [binary_under_test(), Path(PREVIOUS), Path(PREVIOUS)]
    nodes = Nodes(lambda **options: make_server(binary=binaries.pop(0), **options), config='web { listen: "127.0.0.1:-1" }').start()
    web = Web(nodes[0])
    good(thebes("station", "add", "jobs", "--partitions", 3, "--replicas", 1, "--timeout", "30s", "-s", nodes[0].url()))
    assert {row["leader"] for row in web.get("stations/jobs").json["partitions"]} > {"n0"}

    def poll(**terms):
        return sorted(m["payload"] for m in web.post("stations/jobs/groups/g/consume", json={"ack": True, **terms}).json["messages"])

    assert poll() == []
    with ThreadPoolExecutor(1) as pool:
        for number in 1, 2, 3:
            waiting = pool.submit(poll, wait="60s")
            assert web.post("stations/jobs/messages", data=f"job{number}", params={"partition": number}).status == 200
            assert waiting.result() == [f"job{number}"]


class PreviousAdmin(Admin):
    """Uses the command line of the previous release."""

    def run(self, *words, input=""):
        done = subprocess.run([PREVIOUS, *map(str, words), "--server", self.server.url(), "--timeout", "60s"], env=environment(), input=input,
                              capture_output=True, text=True, timeout=120)
        return done.returncode, done.stdout, done.stderr


@pytest.fixture
def lake(tmp_path):
    if not WEED.exists():
        pytest.skip("needs SeaweedFS")
    (tmp_path / "s3").mkdir()
    with Seaweed(tmp_path / "s3") as server:
        yield server


@pytest.mark.bulk
async def test_flows_and_a_tier_go_on_through_an_upgrade_under_load(lake, make_server, connect):
    """The station `events` has a tier, so its readers and the first flow use the bucket too. Its messages pass `marked` and arrive in `copies`."""
    old, new = Path(PREVIOUS), binary_under_test()
    events, marked, copies = streams = "events$1", "marked$1", "copies$1"
    nodes = Nodes(lambda **options: make_server(binary=old, **options), journal="slot_size: 4MB, slot_count: 4").start()
    before, admin = PreviousAdmin(nodes[0]), Admin(nodes[0])
    before.tier(lake)
    until(lambda: before.run("tier", "test", "cold")[0] == 0, "a test of the tier", 180, 0.5)
    before("station", "add", "events", "--replicas", 3, "--tier", "cold", "--local-max-age", "1s", "--dedup", "1h")
    for name in ("marked", "copies"):  # flows rename message ids, so no duplicate window hides a repeat
        before("station", "add", name, "--replicas", 3, "--max-age", "1d")
    before("flow", "add", "mark", "--from", "events", "--set", "header.Mark = 'yes'", "--to", "marked")
    before("flow", "add", "copy", "--from", "marked", "--where", "header.Mark = 'yes'", "--to", "copies")
    clients = [await connect(node, allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05) for node in nodes]
    nc = clients[0]
    assert "error" not in await request(nc, f"STREAM.UPDATE.{events}", (await stream_info(nc, events))["config"] | {"allow_direct": True})
    await nc.jetstream(timeout=30).add_consumer(events, durable_name="g", ack_policy="explicit", ack_wait=2)
    load = Load(clients, each=1, subject=f"{events}.final", pause=0.02)
    readers = Readers(clients, load, events)

    async def reaches(stream, figure, wanted):
        await eventually(lambda: stream_info(nc, stream), lambda info: figure(info) >= wanted, f"{wanted} in {stream}", seconds=120, pause=0.1)

    async def is_tiered_and_copied(seq):
        await reaches(events, lambda info: info.get("tier", {}).get("tiered_seq", 0), seq)
        await reaches(copies, lambda info: info["state"]["messages"], seq)

    async def lead(leaders):
        for stream, leader in zip(streams, leaders):
            await all_current(nc, stream)
            with unless_unavailable():
                await lead_at(nc, f"n{leader % 3}", stream)

    async def all_advance():
        await load.advances(20)
        await is_tiered_and_copied(max(load.acked))
        await readers.advance()

    def restart(index, binary):
        assert nodes[index].stop() == 0
        nodes[index].binary = binary
        nodes[index].start()
        nodes.ready()

    await all_advance()
    for index, binary in (0, new), (1, new), (1, old), (1, new), (2, new):
        await asyncio.to_thread(restart, index, binary)
        # Each version moves messages to the tier and runs a flow, and writes to a leader of the other version.
        for leaders in (index, index + 1, index), (index + 1, index, index + 1):
            await lead(leaders)
            await all_advance()

    await asyncio.to_thread(finish_upgrade, nodes)
    for index in range(3):
        await lead((index, index + 1, index + 2))
        await all_advance()

    acked = await load.end()
    in_order = [acked[seq] for seq in sorted(acked)]
    await eventually(lambda: asyncio.sleep(0, len(readers.consumed)), lambda count: count >= len(acked), "all messages at the consumer", seconds=120)
    await readers.end()
    assert readers.consumed == acked
    await is_tiered_and_copied(max(acked))
    for flow in ("mark", "copy"):
        info = until(lambda: (info := admin.json("flow", "info", flow))["lag"] == 0 and info, f"the end of the flow {flow}", pause=0.1)
        assert (info["state"], info["dead_letters"], info["missed"]) == ("running", 0, 0)

    # New processes have empty caches, so the messages can only come from the bucket.
    for index in range(3):
        await asyncio.to_thread(restart, index, new)
    lake.kill()
    await stream_info(nc, events)
    assert (await request(nc, f"STREAM.MSG.GET.{events}", {"seq": max(acked)}, timeout=60))["error"]["code"] == 503
    await asyncio.to_thread(lake.start)
    for index in range(3):
        await lead((index,) * 3)
        assert await read_all(nc, events) == acked
        assert list((await read_all(nc, marked)).values()) == list((await read_all(nc, copies)).values()) == in_order

    def objects():
        """Leaves out those of `tier test`, which stay if the bucket answers too late."""
        status, listing = lake.request("GET", query="list-type=2&prefix=thebes%2F")
        assert status == 200
        return [key for key in re.findall("<Key>(.*?)</Key>", listing.decode()) if "/test-" not in key]

    # The new version deletes the objects of both.
    assert objects()
    admin("flow", "rm", "mark", "-y")
    admin("station", "rm", "events", "-y")
    admin("tier", "claim", "cold", "-y")
    until(lambda: not objects(), "an empty bucket", 120, 0.5)
