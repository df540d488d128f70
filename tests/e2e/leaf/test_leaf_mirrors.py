# SPDX-License-Identifier: Apache-2.0
"""Mirrors and sources over a leaf connection, with nats-server on either side."""
import asyncio
import contextlib

import pytest

from support.leaf_sites import Sites, settle
from support.mirroring import add, contents, fill, holds, info_when, numbers, publish_once, reaches
from support.replicas import request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

OLD = {"api": "$JS.old.API"}


def joined(make_server, origin_kind, target_kind):
    sites = Sites(make_server)
    origin = sites.hub(origin_kind, domain="old")
    return origin, sites.spoke(target_kind, origin, domain="new")


# nats-server waits 10 to 30 seconds before it asks a silent origin again.
@pytest.mark.parametrize("kinds", [("nats", "thebes"), pytest.param(("nats-2.10", "thebes"), marks=pytest.mark.bulk),
                                   pytest.param(("thebes", "nats"), marks=pytest.mark.bulk)], ids="-to-".join)
async def test_messages_and_sequences_are_equal_after_kills_on_both_sides(make_server, connect, kinds):
    origin, target = joined(make_server, *kinds)
    there, here = await connect(origin), await connect(target)
    await add(there, "O", subjects=["o"], first_seq=100)
    await fill(there, "o", range(1000), size=500)
    await request(there, "STREAM.MSG.DELETE.O", {"seq": 500, "no_erase": True})
    await add(here, "M", mirror={"name": "O", "external": OLD})
    await add(here, "S", sources=[{"name": "O", "external": OLD}])
    count = 1000
    for victim in (target, origin):
        await reaches(here, "M", 99 + count)
        await fill(there, "o", range(count, count + 3000), size=500)
        victim.again()
        there, here = await connect(origin), await connect(target)
        await publish_once(there, "o", count + 3000)
        count += 3001
    await reaches(here, "M", 99 + count)
    assert await contents(here, "M") == await contents(there, "O")
    await holds(here, "S", count - 1)
    assert await numbers(here, "S") == [n for n in range(count) if n != 400]


async def test_a_delivery_that_is_lost_on_the_way_is_fetched_again(make_server, connect):
    sites, dropped = Sites(make_server), []
    origin = sites.hub(domain="old")

    async def copy(reader, writer):
        with contextlib.suppress(OSError, asyncio.IncompleteReadError), contextlib.closing(writer):
            while frame := await reader.readline():
                if frame.startswith((b"LMSG", b"HMSG")):
                    frame += await reader.readexactly(int(frame.split()[-1]) + 2)
                if frame.endswith(b"\r\n5\r\n") and not dropped:
                    dropped.append(frame)
                else:
                    writer.write(frame)

    async def relay(from_spoke, to_spoke):
        from_hub, to_hub = await asyncio.open_connection("127.0.0.1", origin.leaf_port)
        await asyncio.gather(copy(from_spoke, to_hub), copy(from_hub, to_spoke))

    # `async with` would wait until the spoke disconnects.
    with contextlib.closing(await asyncio.start_server(relay, "127.0.0.1")) as lossy:
        target = sites.start("thebes", "spoke", f'remotes: [{{ url: "nats://127.0.0.1:{lossy.sockets[0].getsockname()[1]}" }}]', domain="new")
        there, here = await connect(origin), await connect(target)
        await settle(here, there)
        await add(there, "O", subjects=["o"])
        await fill(there, "o", range(10))
        await add(here, "M", mirror={"name": "O", "external": OLD})
        await reaches(here, "M", 10)
        assert dropped and await numbers(here, "M") == list(range(10))


@pytest.mark.parametrize("kinds", [("nats", "thebes"), ("thebes", "nats")], ids="-to-".join)
async def test_a_work_queue_is_emptied_by_its_source(make_server, connect, kinds):
    origin, target = joined(make_server, *kinds)
    there, here = await connect(origin), await connect(target)
    await add(there, "Q", subjects=["q"], retention="workqueue")
    await fill(there, "q", range(1500))
    await add(here, "S", sources=[{"name": "Q", "external": OLD}])
    await holds(here, "S", 1500)
    await holds(there, "Q", 0)
    assert await numbers(here, "S") == list(range(1500))


async def test_a_recreated_stream_of_nats_server_stops_its_mirror(make_server, connect):
    origin, target = joined(make_server, "nats", "thebes")
    there, here = await connect(origin), await connect(target)
    await add(there, "O", subjects=["o"])
    await fill(there, "o", range(3))
    await add(here, "M", mirror={"name": "O", "external": OLD})
    await holds(here, "M", 3)
    await request(there, "STREAM.DELETE.O")
    await add(there, "O", subjects=["o"])
    await fill(there, "o", range(10, 20))
    await info_when(here, "M", lambda info: info["mirror"].get("error", {}).get("err_code") == 15421, "a stopped mirror")
    assert await numbers(here, "M") == [0, 1, 2]


@pytest.mark.bulk
async def test_a_source_in_nats_server_gets_all_of_a_recreated_stream(make_server, connect):
    origin, target = joined(make_server, "thebes", "nats")
    there, here = await connect(origin), await connect(target)
    await settle(here, there)
    for first, end in (0, 5), (5, 13):
        await add(there, "O", subjects=["o"])
        await fill(there, "o", range(first, end))
        await add(here, "S", sources=[{"name": "O", "external": OLD}])
        await holds(here, "S", end)
        await request(there, "STREAM.DELETE.O")
    assert await numbers(here, "S") == list(range(13))


@pytest.mark.bulk
@pytest.mark.parametrize("kind", ["nats", "thebes"])
async def test_a_delayed_message_crosses_to_a_mirror(make_server, connect, kind):
    origin, target = joined(make_server, "thebes", kind)
    there, here = await connect(origin), await connect(target)
    await add(there, "O", subjects=["o"])
    await add(here, "M", mirror={"name": "O", "external": OLD})
    await fill(there, "o", [1])
    await holds(here, "M", 1)
    for delay in "1h", "0s":
        await there.jetstream().publish("o", b"2", headers={"Thebes-Delay": delay}, timeout=30)
    assert "missed" not in (await holds(here, "M", 2))["mirror"]
    assert await contents(here, "M") == await contents(there, "O")
    if kind == "thebes":
        await info_when(here, "M", lambda info: info["mirror"].get("origin_delayed") == 1, "the waiting message")
