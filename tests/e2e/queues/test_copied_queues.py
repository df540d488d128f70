# SPDX-License-Identifier: Apache-2.0
"""A work queue keeps a job until its worker and every mirror and source have it."""
import asyncio
from typing import Any

import pytest

from support.harness import eventually
from support.mirroring import add, fill, holds, info_when, numbers, update
from support.replicas import Nodes, all_current, leader_of, request, stream_info

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

FULL = {"max_msgs": 1, "discard": "new"}  # such a copy stops after one job


async def add_queue(nc, **config):
    await add(nc, "Q", subjects=["q.*"], retention="workqueue", metadata={"thebes.dead_letters": "on"}, **config)
    worker = {"durable_name": "w", "ack_policy": "explicit", "filter_subject": "q.work"}
    assert "error" not in await request(nc, "CONSUMER.CREATE.Q.w", {"stream_name": "Q", "config": worker})


async def has_consumers(nc, count):
    await info_when(nc, "Q", lambda i: i["state"]["consumer_count"] == count, f"{count} consumers")


async def work(nc, count, refuses=()):
    """Finishes the next jobs, and returns their numbers."""
    inbox = nc.new_inbox()
    sub = await nc.subscribe(inbox)
    await nc.publish("$JS.API.CONSUMER.MSG.NEXT.Q.w", b"%d" % count, reply=inbox)
    jobs = [await sub.next_msg(timeout=60) for _ in range(count)]
    for job in jobs:
        await nc.request(job.reply, b"+TERM" if int(job.data) in refuses else b"+ACK", timeout=60)
    return [int(job.data) for job in jobs]


async def is_copied(nc):
    def is_done(answer):
        return not any(c["num_pending"] or c["num_ack_pending"] for c in answer["consumers"] if c["name"] != "w")
    await eventually(lambda: request(nc, "CONSUMER.LIST.Q"), is_done, "the acks of the copies", seconds=60)


async def test_copies_leave_the_jobs_of_a_worker_and_take_the_others(server, connect):
    nc = await connect(server)
    await add_queue(nc)
    await add(nc, "M", mirror={"name": "Q"})
    await add(nc, "S", sources=[{"name": "Q"}])
    await has_consumers(nc, 3)
    await fill(nc, "q.work", range(10))
    await fill(nc, "q.other", range(10, 15))
    for name in "MS":
        await holds(nc, name, 15)
    await holds(nc, "Q", 10)
    nc = await connect(server.again())
    await request(nc, "STREAM.DELETE.S")
    await has_consumers(nc, 2)
    assert await work(nc, 10, refuses=[3]) == list(range(10))
    assert (await holds(nc, "Q", 0))["state"]["num_dead_letters"] == 1


def ask_as_source(nc, **start):
    config = {"name": "JS_SRC_x", "deliver_subject": nc.new_inbox(), "ack_policy": "none", "direct": True, "sourcing": True, **start}
    return request(nc, "CONSUMER.CREATE.Q.JS_SRC_x", {"stream_name": "Q", "config": config}, timeout=60)


def delete_as_source(nc):
    return request(nc, "CONSUMER.DELETE.Q.JS_SRC_x", timeout=60)


@pytest.mark.parametrize("replicas", [1, 3])
async def test_a_source_that_is_removed_while_it_asks_for_its_consumer_leaves_none(make_server, connect, replicas):
    nodes = Nodes(make_server).start() if replicas == 3 else [make_server(jetstream=True)]
    nc = await connect(nodes[0])
    await add_queue(nc, num_replicas=replicas)
    for start in ({}, {"deliver_policy": "by_start_sequence", "opt_start_seq": 1}):
        for asks_again in (False, True):
            if asks_again:
                assert "error" not in await ask_as_source(nc, **start)
            created, deleted = await asyncio.gather(ask_as_source(nc, **start), delete_as_source(nc))
            assert "error" not in created and deleted.get("success"), (created, deleted)
            assert (await request(nc, "CONSUMER.NAMES.Q"))["consumers"] == ["w"]
    await fill(nc, "q.work", range(3))
    await work(nc, 3)
    await holds(nc, "Q", 0)

    # A source that is added again at once keeps its consumer.
    for _ in range(2):
        await asyncio.gather(ask_as_source(nc), delete_as_source(nc), ask_as_source(nc))
        assert (await request(nc, "CONSUMER.NAMES.Q"))["consumers"] == ["JS_SRC_x", "w"]


@pytest.mark.parametrize("replicas", [1, 3])
async def test_finished_jobs_wait_for_the_last_copy_or_its_removal(make_server, connect, replicas):
    nodes = Nodes(make_server).start() if replicas == 3 else [make_server(jetstream=True)]
    nc = await connect(nodes[0])
    await add_queue(nc, num_replicas=replicas)
    for name in "AB":
        await add(nc, name, sources=[{"name": "Q"}], num_replicas=replicas, **FULL)
    await has_consumers(nc, 3)
    await fill(nc, "q.work", range(10))
    assert await work(nc, 8, refuses=[4]) == list(range(8))
    if replicas == 3:
        victim = nodes[await leader_of(nc, "Q")]
        nc = await connect(nodes.others(victim)[0])
        victim.again()
        for name in "QAB":
            await all_current(nc, name)
    else:
        nc = await connect(nodes[0].again())
    assert "error" not in await update(nc, "A", sources=[{"name": "Q"}], num_replicas=replicas)
    await holds(nc, "A", 10)
    assert await numbers(nc, "A") == list(range(10))
    state = (await stream_info(nc, "Q"))["state"]
    assert state["messages"] >= 9 and state["num_dead_letters"] == 1

    await request(nc, "STREAM.DELETE.B")
    await is_copied(nc)
    await holds(nc, "Q", 2)
    assert await work(nc, 2) == [8, 9]
    await holds(nc, "Q", 0)


@pytest.mark.parametrize("copy", [{"mirror": {"name": "Q"}}, {"sources": [{"name": "Q"}]}], ids=["mirror", "source"])
async def test_a_copy_of_a_protected_queue_waits_for_the_consumer_of_the_workers(
        server: Any, connect: Any, copy: dict[str, Any]) -> None:
    nc = await connect(server)
    await add(nc, "Q", subjects=["q.*"], retention="workqueue", metadata={"thebes.protect": "on"})
    await fill(nc, "q.work", [1, 2])
    await add(nc, "COPY", **copy)
    await info_when(nc, "COPY", lambda info: "would drain the protected work queue Q" in str(info), "the refusal")
    assert (await stream_info(nc, "Q"))["state"]["messages"] == 2

    worker = {"durable_name": "w", "ack_policy": "explicit"}
    assert "error" not in await request(nc, "CONSUMER.CREATE.Q.w", {"stream_name": "Q", "config": worker})
    await holds(nc, "COPY", 2)
    await is_copied(nc)
    assert await work(nc, 2) == [1, 2]
