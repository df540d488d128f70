# SPDX-License-Identifier: Apache-2.0
"""A cluster of the previous release is upgraded node by node under load. THEBES_PREVIOUS_BIN names the binary of that release; `scripts/test --full`
builds it from the history of the repository."""
import asyncio
import contextlib
import json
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
from support.releases import FORMAT_LEVEL
from support.replicas import RETRIED, Load, Nodes, all_current, lead_at, publish, read_all, request, stream_info
from support.web_client import Web
from test_mixed import USABLE, start_edge
from tiering.tier_tools import Admin

PREVIOUS, LEVEL_5 = os.environ.get("THEBES_PREVIOUS_BIN"), os.environ.get("THEBES_LEVEL_5_BIN")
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

    def __init__(self, clients, load, stream="S"):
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


async def test_cluster_of_the_previous_release_is_upgraded_under_load(make_server, connect):
    old, new = Path(PREVIOUS), binary_under_test()
    nodes = Nodes(lambda **options: make_server(binary=old, **options), journal="slot_size: 4MB, slot_count: 4").start()
    clients = [await connect(node, allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05) for node in nodes]
    await clients[0].subscribe("$JS.EVENT.ADVISORY.STREAM.>")  # with a subscriber, a new node would describe the client of a request to an old one
    js = clients[0].jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s.>"], num_replicas=3, allow_direct=True, duplicate_window=3600)
    await js.add_consumer("S", durable_name="g", ack_policy="explicit", ack_wait=2)
    load = Load(clients, each=1)
    readers = Readers(clients, load)

    async def all_advance():
        await load.advances(20)
        await readers.advance()

    def restart(node, binary):
        assert node.stop() == 0
        node.binary = binary
        node.start()
        nodes.ready()

    async def roll(node, binary):
        """Both versions lead in turn, with followers of the other."""
        await asyncio.to_thread(restart, node, binary)
        await all_advance()
        await all_current(clients[0])
        with unless_unavailable():
            await lead_at(clients[0], f"n{nodes.nodes.index(node)}")
        await all_advance()

    def finish():
        return thebes("cluster", "finish-upgrade", "--json", "--timeout", "30s", "-s", nodes[0].url())

    await all_advance()
    for node in nodes:
        await roll(node, new)
    await roll(nodes[1], old)
    await asyncio.to_thread(until, lambda: "node n1 runs an older version" in finish()[2], "the refusal to finish")
    await roll(nodes[1], new)

    levels = json.loads(await asyncio.to_thread(until, lambda: (done := finish())[0] == 0 and done[1], "the end of the upgrade"))
    assert levels["level"] == levels["level_max"]
    raised = f"has format level {levels['level']} now"
    await asyncio.to_thread(until, lambda: all(raised in node.log_text() for node in nodes), "the new level on all nodes")
    with pytest.raises(RuntimeError, match="higher format level than this binary supports"):
        await asyncio.to_thread(restart, nodes[2], old)
    nodes[2].binary = new
    await asyncio.to_thread(nodes[2].start)
    await all_advance()

    acked = await load.end()
    await eventually(lambda: asyncio.sleep(0, len(readers.consumed)), lambda count: count >= len(acked), "all messages at the consumer", seconds=120)
    await readers.end()
    assert readers.consumed == acked
    for name in ("n0", "n1", "n2"):
        await all_current(clients[0])
        await lead_at(clients[0], name)
        assert await read_all(clients[0]) == acked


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

    await asyncio.to_thread(until, lambda: admin.run("cluster", "finish-upgrade", "--timeout", "30s")[0] == 0, "the end of the upgrade")
    await asyncio.to_thread(until, lambda: all(f"has format level {FORMAT_LEVEL} now" in node.log_text() for node in nodes), "the new level on all nodes")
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


@pytest.mark.skipif(not LEVEL_5, reason="needs a binary of format level 5 in THEBES_LEVEL_5_BIN")
async def test_a_node_without_jetstream_gets_streams_from_the_first_upgraded_node(make_server, connect):
    nodes = Nodes(lambda **options: make_server(binary=Path(LEVEL_5), **options)).start()
    edge = start_edge(make_server, nodes, "")
    until(lambda: edge.log_text().count("is open") == 3, "the routes")
    nc = await connect(edge)
    await (await connect(nodes[1])).jetstream(timeout=30).add_stream(name="S", subjects=["s.>"], num_replicas=3)
    assert nodes[0].stop() == 0
    nodes[0].binary = binary_under_test()
    nodes.ready([nodes[0].start()])
    until(lambda: USABLE in edge.log_text(), "an upstream")
    await lead_at(nc, "n1")
    await publish(nc.jetstream(), "s.a", "one")
    assert await read_all(nc) == {1: "one"}
