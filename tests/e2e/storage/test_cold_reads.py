# SPDX-License-Identifier: Apache-2.0
"""Messages that are only on disk: reading them in any order costs about one read for each batch, and little memory if memory is short."""
import asyncio
import random

import pytest

from support.damage_store import http
from support.store_bytes import filler

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]

COUNT, SIZE = 1500, 4000  # about a hundred batches


def value(number):
    return (b"%d " % number).ljust(SIZE, b".")


async def restarted_bucket(make_server, connect, config=""):
    server = make_server(jetstream=True, config="http_port: -1\n" + config)
    nc = await connect(server)
    await nc.jetstream().create_key_value(bucket="B", direct=True)
    for number in range(COUNT - 1):
        await nc.publish(f"$KV.B.{number}", value(number))
    await nc.jetstream(timeout=20).publish(f"$KV.B.{COUNT - 1}", value(COUNT - 1))
    await nc.close()
    assert server.stop() == 0
    return server, await (await connect(server.start())).jetstream(timeout=20).key_value("B")


async def read_all(bucket, seed, at_once=1):
    numbers = random.Random(seed).sample(range(COUNT), COUNT)
    for first in range(0, COUNT, at_once):
        some = numbers[first:first + at_once]
        entries = await asyncio.gather(*(bucket.get(str(number)) for number in some))
        assert [entry.value for entry in entries] == [value(number) for number in some]


async def test_scattered_keys_are_not_read_from_disk_each_time(make_server, connect):
    server, bucket = await restarted_bucket(make_server, connect)
    await read_all(bucket, 1, at_once=20)  # a chunk is evicted after 5 s without use, also on a busy machine
    assert 0 < http(server, "varz")[1]["thebes"]["counters"]["log_reads"] < COUNT / 3


async def test_cache_stays_within_a_small_memory_budget(make_server, connect):
    server, bucket = await restarted_bucket(make_server, connect, "memory_budget: 8MB")
    await asyncio.gather(read_all(bucket, 1), read_all(bucket, 2))
    assert http(server, "varz")[1]["thebes"]["now"]["memory_peak"] < COUNT * SIZE * 0.6


async def test_cache_of_many_streams_makes_no_publish_fail(make_server, connect):
    """Each stream has one message that takes an eighth of the budget, and all are read in turn."""
    budget, names = 4 * 2**20, [f"s{i}" for i in range(24)]
    server = make_server(jetstream=True, config=f"http_port: -1\nmemory_budget: {budget}")
    js = (await connect(server)).jetstream(timeout=20)
    for name in names:
        await js.add_stream(name=name)
        await js.publish(name, name.encode().ljust(budget // 8))
    assert server.stop() == 0

    js = (await connect(server.start())).jetstream(timeout=20)
    for name in names:
        assert (await js.get_msg(name, 1)).data == name.encode().ljust(budget // 8)
        await js.publish(name, bytes(budget // 8))
    assert http(server, "varz")[1]["thebes"]["counters"]["conns_starved"] == 0


async def test_cache_keeps_no_removed_messages(make_server, connect):
    """A full stream reads its oldest messages from disk to remove them."""
    server = make_server(jetstream=True, config="http_port: -1\njournal { slot_size: 1MB, slot_count: 4 }")
    js = (await connect(server)).jetstream(timeout=20)
    await js.add_stream(name="S", subjects=["s"], max_bytes=8_000_000)
    for _ in range(600):
        await js.publish("s", filler(60_000))
    assert http(server, "varz")[1]["thebes"]["now"]["memory_used"] < 8_000_000
