# SPDX-License-Identifier: Apache-2.0
"""A job with one attempt runs at most once if its leader is killed, and exactly once if that hands over."""
import asyncio
import contextlib

import nats
import pytest

from support.harness import eventually
from support.replicas import Nodes, all_current, lead_at, request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

PULL = "$JS.API.CONSUMER.MSG.NEXT.JOBS.once"


async def start(make_server, connect):
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[2])
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="JOBS", subjects=["jobs"], retention="workqueue", num_replicas=3)
    await js.add_consumer("JOBS", durable_name="once", max_deliver=1, ack_wait=3600, max_ack_pending=-1)
    await all_current(nc, "JOBS")
    await lead_at(nc, "n0", "JOBS")
    return nodes, nc, js


async def test_the_next_leader_does_not_repeat_the_last_delivery_of_a_killed_one(make_server, connect):
    nodes, nc, js = await start(make_server, connect)
    await js.publish("jobs", b"running")
    assert (await nc.request(PULL, b"1", timeout=30, old_style=True)).data == b"running"
    nodes[0].end()

    info = await eventually(lambda: request(nc, "CONSUMER.INFO.JOBS.once"),
                            lambda info: info.get("cluster", {}).get("leader") in ("n1", "n2"), "the next leader")
    assert (info["num_ack_pending"], info["num_pending"]) == (1, 0)


async def test_a_handover_loses_no_delivery_that_waits_for_its_record(make_server, connect):
    _, nc, js = await start(make_server, connect)
    received, sent, inbox = [], [], nc.new_inbox()

    async def on_message(message):
        if message.reply:
            received.append(message.data)
        else:  # the request has ended
            await nc.publish(PULL, b"1000000", inbox)

    async def publish(job):
        while True:
            with contextlib.suppress(nats.errors.TimeoutError):  # its outcome is unknown
                return await js.publish("jobs", job, timeout=2, headers={"Nats-Msg-Id": job.decode()})

    async def produce():
        while not is_over:
            sent.extend(jobs := [b"%d" % number for number in range(len(sent), len(sent) + 5)])
            await asyncio.gather(*map(publish, jobs))

    await nc.subscribe(inbox, cb=on_message)
    await nc.publish(PULL, b"1000000", inbox)
    is_over, producer = False, asyncio.create_task(produce())
    for name in ["n1", "n0"] * 3:
        await lead_at(nc, name, "JOBS")
    is_over = True
    await producer

    await eventually(nc.flush, lambda _: len(received) >= len(sent), "all jobs")
    assert sorted(received) == sorted(sent)
