# SPDX-License-Identifier: Apache-2.0
"""Secure deletes: STREAM.MSG.DELETE without no_erase removes the bytes of a message from every file of the store within some seconds, also if the
process is killed meanwhile. Other messages stay."""
import asyncio
import json
import os
import random
import time

import pytest

from support.erasure import GONE_SECONDS, check_whole, delete, files_with, wait_gone
from support.harness import nth_seq

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]


def secret(i):
    return b"<secret %06d %s>" % (i, b"%08x" % (i * 2654435761 % 2**32))


async def fill(js, count, first=1):
    """Publishes several messages per entry, so that a secret shares its entry with others."""
    for at in range(first, first + count, 50):
        pending = [js.publish(f"s.{i % 7}", secret(i), headers={"Which": f"head-{secret(i).decode()}"})
                   for i in range(at, min(at + 50, first + count))]
        await asyncio.gather(*pending)


async def check_neighbours(js, count, deleted):
    sub = await js.pull_subscribe("s.>", stream="S")
    seen = {}
    while len(seen) < count - len(deleted):
        for m in await sub.fetch(200):
            seen[m.metadata.sequence.stream] = m.data
    assert seen == {nth_seq(i): secret(i) for i in range(1, count + 1) if i not in deleted}


async def test_what_is_deleted_is_nowhere_in_the_store(server, connect):
    nc = await connect(server)
    js = nc.jetstream()
    await js.add_stream(name="S", subjects=["s.>"])
    await fill(js, 1000)
    await js.publish("s.kept", secret(1001))
    deleted = {1, 2, 3, 77, 500, 1000}
    assert set(files_with(server, [secret(i) for i in deleted])) == {secret(i) for i in deleted}
    for number in deleted:
        await delete(nc, "S", nth_seq(number))
    wait_gone(server, [secret(i) for i in deleted])
    await check_neighbours(js, 1001, deleted)

    # and of messages that are published and deleted repeatedly, also while the first ones are being erased
    last = 1001
    deadline = time.monotonic() + GONE_SECONDS
    while last < 1010 or files_with(server, [secret(1002)]):
        assert time.monotonic() < deadline
        last += 1
        await js.publish("s.more", secret(last))
        await delete(nc, "S", nth_seq(last))
    wait_gone(server, [secret(i) for i in range(1002, last + 1)])
    assert server.stop() == 0
    assert files_with(server, [secret(i) for i in deleted]) == {}
    check_whole(server)


@pytest.mark.bulk
async def test_a_killed_server_goes_on_erasing(make_server, connect):
    server = make_server(jetstream=True)
    choice = random.Random(int(os.environ.get("THEBES_SEED", "7")))
    nc = await connect(server)
    js = nc.jetstream(timeout=10)
    await js.add_stream(name="S", subjects=["s.>"])
    await fill(js, 500)
    deleted = set()
    for _ in range(6):
        now = set(choice.sample(range(1, 501), 4)) - deleted
        for seq in now:
            await delete(nc, "S", seq)
        deleted |= now
        time.sleep(choice.uniform(0, 2.5))
        server.kill()
        check_whole(server)
        server.start()
        nc = await connect(server)
    js = nc.jetstream(timeout=10)
    wait_gone(server, [secret(i) for i in deleted])
    await check_neighbours(js, 500, deleted)
    server.kill()
    assert files_with(server, [secret(i) for i in deleted]) == {}
    check_whole(server)


@pytest.mark.bulk
async def test_a_delayed_message_is_erased_with_its_waiting_copy(server, nc):
    js = nc.jetstream()
    await js.add_stream(name="S", subjects=["s.>"])
    sub = await js.subscribe("s.a")
    await js.publish("s.b", secret(1), headers={"Thebes-Delay": "1h"})
    await js.publish("s.a", secret(2), headers={"Thebes-Delay": "0s"})
    await sub.next_msg(timeout=30)
    await js.publish("s.a", b"forged", headers={"Thebes-Delayed": "1"})
    for seq in 4, 3:
        await delete(nc, "S", seq)
    await asyncio.to_thread(wait_gone, server, [secret(2)])
    assert json.loads((await nc.request("$JS.API.THEBES.SCHEDULE.LIST.S", timeout=30)).data)["total"] == 1


async def test_no_erase_leaves_the_bytes_to_time(server, connect):
    nc = await connect(server)
    js = nc.jetstream(timeout=10)
    await js.add_stream(name="S", subjects=["s.>"])
    await fill(js, 20)
    await js.add_stream(name="OTHER", subjects=["other"])
    await js.publish("other", secret(21))
    await delete(nc, "S", 7, no_erase=True)
    await delete(nc, "OTHER", 1)
    wait_gone(server, [secret(21)])  # the pass is complete
    assert files_with(server, [secret(7)]), "nobody asked for this"
