# SPDX-License-Identifier: Apache-2.0
"""Far more data passes through a station than its nodes may store, while its leader and the S3 server are killed.
THEBES_TIER_MB sets the size: 600 by default."""
import asyncio
import os
import random

import nats
import pytest

from connectors.connector_tools import WEED, Seaweed
from support.harness import until
from support.replicas import RETRIED, Nodes, request, stream_info
from tiering.tier_tools import Admin

pytestmark = [pytest.mark.thebes, pytest.mark.bulk, pytest.mark.timeout(3000), pytest.mark.skipif(not WEED.exists(), reason="needs SeaweedFS"),
              pytest.mark.store_files]
STREAM, MSG_BYTES, LOCAL_BYTES, WINDOW = "events$1", 50_000, 100_000_000, 40
COUNT = int(os.environ.get("THEBES_TIER_MB", "600")) * 1_000_000 // MSG_BYTES
NOISE = random.Random(1).randbytes(4_000_000)


def payload(number):
    at = number * 7919 % (len(NOISE) - MSG_BYTES)
    return b"%08d" % number + NOISE[at:at + MSG_BYTES - 8]


def store_bytes(node):
    total = 0
    for folder, _, names in os.walk(node.directory):
        for name in names:
            try:
                total += os.stat(os.path.join(folder, name)).st_blocks * 512
            except FileNotFoundError:
                continue
    return total


class Producer:
    def __init__(self, nc):
        self.js, self.numbers, self.next, self.refusals = nc.jetstream(), {}, 0, 0

    async def store(self, number):
        while True:
            try:
                return (await self.js.publish(f"{STREAM}.final", payload(number), timeout=5, headers={"Nats-Msg-Id": str(number)})).seq
            except (*RETRIED, nats.js.errors.APIError) as e:
                self.refusals += "insufficient resources" in str(e)
                await asyncio.sleep(0.2)

    async def run(self):
        while self.next < COUNT:
            number, self.next = self.next, self.next + 1
            self.numbers[await self.store(number)] = number


async def reach(condition):
    async with asyncio.timeout(1000):
        while not condition():
            await asyncio.sleep(0.05)


async def test_more_data_than_local_space_is_read_back_equal(make_server, connect, tmp_path):
    nodes = Nodes(make_server, config=f"jetstream {{ max_file_store: {LOCAL_BYTES} }}", journal="slot_size: 4MB, slot_count: 4").start()
    (tmp_path / "s3").mkdir()
    with Seaweed(tmp_path / "s3") as lake:
        admin = Admin(nodes[0])
        admin.tier(lake)
        until(lambda: admin.run("tier", "test", "cold")[0] == 0, "a test of the tier", 180, 0.5)
        admin("station", "add", "events", "--replicas", 3, "--tier", "cold", "--local-max-bytes", "32MB", "--dedup", "1h")
        nc = await connect(nodes[0], url=[node.url() for node in nodes.nodes], allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.1)
        producer, peak = Producer(nc), 0

        async def kill_leader():
            leader = nodes[(await stream_info(nc, STREAM))["cluster"]["leader"]]
            leader.kill()
            await asyncio.sleep(1)
            await asyncio.to_thread(leader.again)

        async def kill_bucket(is_felt):
            lake.kill()
            await reach(is_felt)
            await asyncio.to_thread(lake.start)

        async def faults():
            await reach(lambda: producer.next > COUNT // 5)
            await kill_leader()
            await reach(lambda: producer.next > COUNT // 3)
            refusals = producer.refusals
            await kill_bucket(lambda: producer.refusals > refusals + 10 * WINDOW or producer.next == COUNT)
            await reach(lambda: producer.next > COUNT * 4 // 5)
            await kill_leader()

        work = asyncio.gather(faults(), *(producer.run() for _ in range(WINDOW)))
        while not work.done():
            peak = max(peak, *map(store_bytes, nodes.nodes))
            await asyncio.sleep(0.5)
        await work
        assert sorted(producer.numbers.values()) == list(range(COUNT)) and producer.refusals > 0

        await request(nc, f"CONSUMER.DURABLE.CREATE.{STREAM}.all", {"stream_name": STREAM, "config": {"durable_name": "all", "ack_policy": "all", "ack_wait": 5 * 10**9}})
        reader, unread, outage = await nc.jetstream().pull_subscribe_bind("all", STREAM), dict(producer.numbers), None
        while unread:
            try:
                messages = await reader.fetch(100, timeout=5)
            except RETRIED:
                continue
            for m in messages:
                assert m.data == payload(producer.numbers[m.metadata.sequence.stream])
                unread.pop(m.metadata.sequence.stream, None)
            await messages[-1].ack()
            if not outage and len(unread) < COUNT * 3 // 4:
                outage = asyncio.create_task(kill_bucket(lambda: True))
        await outage
        info = await stream_info(nc, STREAM)
        print(f"{COUNT * MSG_BYTES} bytes in {info['tier']['objects']} objects; {producer.refusals} refusals; the largest store had {peak} bytes")
        assert info["state"]["messages"] == COUNT and info["tier"]["local_bytes"] <= LOCAL_BYTES
        assert peak < LOCAL_BYTES + 300_000_000  # the journal, segments that wait for compaction, and an install
        await reach(lambda: max(map(store_bytes, nodes.nodes)) < 1.3 * LOCAL_BYTES)
