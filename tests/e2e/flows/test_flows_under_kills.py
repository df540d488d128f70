# SPDX-License-Identifier: Apache-2.0
"""Messages pass two chained flows on three nodes, while the leaders and the workers of a function are killed in turn: each arrives once, and in order.

THEBES_FLOW_MESSAGES=1000000 sets the size of the bulk run.
"""
import asyncio
import contextlib
import functools
import json
import os
import signal

import pytest

from functions.function_bed import ECHO, enabled, workers_of
from support.cli_run import good, thebes
from support.replicas import RETRIED, Nodes, leader_of, request, stream_info

CHUNK = 1000
STREAMS = ("in$1", "in$2", "middle$1", "middle$2", "out$1")


async def last_seq(nc, stream):
    return (await stream_info(nc, stream))["state"]["last_seq"]


async def produce(nc, stream, first, end):
    """Stores the numbers at their own sequences, so that a repeated publish is refused."""
    while (stored := await last_seq(nc, stream)) < end:
        assert stored >= first
        numbers = range(stored, min(stored + CHUNK, end))
        try:
            for n in numbers:
                send = functools.partial(nc.request, timeout=0.5) if n == numbers[-1] else nc.publish
                await send(f"{stream}.final", b'{"from":"%s","n":%d}' % (stream.encode(), n), headers={"Nats-Expected-Last-Sequence": str(n)})
        except RETRIED:
            await asyncio.sleep(0.05)


async def check_outputs(nc, each):
    config = {"durable_name": "check", "ack_policy": "none"}
    assert "error" not in await request(nc, "CONSUMER.CREATE.out$1.check", {"stream_name": "out$1", "config": config})
    inbox, wanted = nc.new_inbox(), {"in$1": 0, "in$2": 0}
    sub = await nc.subscribe(inbox)
    for done in range(0, 2 * each, CHUNK):
        count = min(CHUNK, 2 * each - done)
        await nc.publish("$JS.API.CONSUMER.MSG.NEXT.out$1.check", b"%d" % count, reply=inbox)
        for _ in range(count):
            m = json.loads((await sub.next_msg(timeout=60)).data)
            assert m == {"from": m["from"], "n": wanted[m["from"]], "seen": True}
            wanted[m["from"]] += 1
    assert await last_seq(nc, "out$1") == 2 * each


@pytest.mark.parametrize("count,kills", [(2000, 1), pytest.param(int(os.environ.get("THEBES_FLOW_MESSAGES", 20_000)), 10, marks=pytest.mark.bulk)])
@pytest.mark.timeout(1800)
async def test_each_message_arrives_once_and_in_order(make_server, connect, count, kills):
    nodes = Nodes(make_server, config=enabled("timeout: 60s"), journal="slot_size: 8MB, slot_count: 4").start()
    urls = [node.url() for node in nodes.nodes]

    def run(*words, **how):
        return good(thebes(*words, "--server", ",".join(urls), **how))

    for name, partitions in (("in", 2), ("middle", 2), ("out", 1)):
        run("station", "add", name, "--partitions", partitions, "--replicas", 3)
    run("flow", "add", "first", "--from", "in", "--to", "middle", "--set", "payload.seen = true", "--paused")
    run("function", "add", "echo", "-", "--language", "python", input=ECHO["python"])
    run("flow", "add", "second", "--from", "middle", "--to", "out", "--where", "payload.seen", "--function", "echo")
    nc = await connect(nodes[0], allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05)
    each, killed_workers = count // 2, 0
    for kill in range(kills):
        # A backlog, so that the kill meets batches in flight.
        run("flow", "pause", "first")
        for stream in STREAMS[:2]:
            await produce(nc, stream, each * kill // kills, each * (kill + 1) // kills)
        victim, before = nodes[await leader_of(nc, STREAMS[(kill + 2) % len(STREAMS)])], await last_seq(nc, "middle$1")
        await request(nc, "THEBES.FLOW.SET.first", {"paused": False})
        while await last_seq(nc, "middle$1") == before:
            await asyncio.sleep(0.001)
        for worker in [pid for node in nodes.nodes for pid in workers_of(node)] if kill else []:
            killed_workers += 1
            with contextlib.suppress(ProcessLookupError):
                os.kill(worker, signal.SIGKILL)
        victim.kill()
        victim.start()
        await asyncio.to_thread(nodes.ready)
    while await last_seq(nc, "out$1") < 2 * each or any(flow["lag"] for flow in (await request(nc, "THEBES.FLOW.LIST"))["flows"]):
        await asyncio.sleep(0.05)
    await check_outputs(nc, each)
    print(f"killed {kills} leaders and {killed_workers} workers")
    assert killed_workers > 0 or kills == 1
