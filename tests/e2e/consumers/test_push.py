# SPDX-License-Identifier: Apache-2.0
"""Push consumers with nats-py: js.subscribe() is the first call of most tutorials."""
import asyncio

import nats
import pytest
from nats.js.api import AckPolicy, ConsumerConfig
from nats.js.errors import APIError, NotFoundError

from support.harness import eventually, nth_seq

pytestmark = pytest.mark.jetstream


async def stream(nc, count=0, size=4, **config):
    js = nc.jetstream()
    await js.add_stream(name="S", subjects=["s.>"], **config)
    for first in range(0, count, 500):
        await asyncio.gather(*[js.publish("s.a", str(i).encode().rjust(size, b"0")) for i in range(first, min(first + 500, count))])
    return js


async def take(sub, count, ack=True):
    """Returns the stream sequences of this number of messages."""
    seqs = []
    for _ in range(count):
        m = await sub.next_msg()
        seqs.append(m.metadata.sequence.stream)
        if ack:
            await m.ack()
    return seqs


async def test_durable_subscription_goes_on_after_a_restart(server):
    nc = await nats.connect(server.url())
    js = await stream(nc, 10)
    sub = await js.subscribe("s.a", durable="d", config=ConsumerConfig(ack_wait=1))
    assert await take(sub, 6) == list(range(nth_seq(1), nth_seq(7)))
    await nc.flush()
    await eventually(lambda: js.consumer_info("S", "d"), lambda info: info.ack_floor.stream_seq == nth_seq(6), "ack floor")
    await nc.close()
    server.kill()
    server.again()
    nc = await nats.connect(server.url())
    js = nc.jetstream()
    sub = await js.subscribe("s.a", durable="d")
    assert sorted(await take(sub, 4)) == list(range(nth_seq(7), nth_seq(11)))
    assert (await js.consumer_info("S", "d")).push_bound
    with pytest.raises(nats.js.errors.Error, match="already bound"):
        await js.subscribe("s.a", durable="d")
    await nc.close()


async def test_queue_group_shares_the_messages(server):
    async with await nats.connect(server.url()) as nc:
        js = await stream(nc)
        counts = [0, 0, 0]

        def worker(i):
            async def handle(m):
                counts[i] += 1
                await m.ack()

            return handle

        for i in range(3):
            await js.subscribe("s.*", queue="workers", durable="workers", cb=worker(i))
        await asyncio.gather(*[js.publish("s.a", b"") for _ in range(300)])
        await eventually(lambda: js.consumer_info("S", "workers"), lambda info: info.num_ack_pending == 0 and info.num_pending == 0, "all acks")
        assert sum(counts) == 300 and min(counts) > 0


async def test_ordered_consumer_gets_more_than_its_window(server):
    """40 MB: the server waits for answers to its requests for flow control on the way."""
    async with await nats.connect(server.url()) as nc:
        js = await stream(nc, 4000, size=10_000)
        sub = await js.subscribe("s.>", ordered_consumer=True, pending_bytes_limit=1 << 30, pending_msgs_limit=100_000)
        assert await take(sub, 4000, ack=False) == list(range(1, 4001))
        await js.publish("s.new", b"")
        assert await take(sub, 1, ack=False) == [4001]


async def test_subscriber_that_answers_no_flow_control_is_not_flooded(server):
    async with await nats.connect(server.url()) as nc:
        js = await stream(nc, 1000, size=10_000)
        sub = await nc.subscribe("deliver", pending_bytes_limit=1 << 30)
        config = ConsumerConfig(name="c", deliver_subject="deliver", ack_policy=AckPolicy.NONE, flow_control=True, idle_heartbeat=0.2)
        await js.add_consumer("S", config)
        received, question = 0, None
        while question is None:
            m = await sub.next_msg(timeout=5)
            received += len(m.data)
            question = (m.headers or {}).get("Nats-Consumer-Stalled")
        assert 2_000_000 <= received < 3 << 20
        await nc.publish(question)
        for _ in range(100):
            assert len((await sub.next_msg(timeout=5)).data) in (0, 10_000)


async def test_slow_subscriber_without_flow_control_is_not_cut_off(make_server):
    """The server adapts to a client that reads slowly instead of closing its connection."""
    server = make_server(config="max_pending: 2MB", jetstream=True)
    async with await nats.connect(server.url()) as nc:
        js = await stream(nc, 2000, size=10_000)
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port, limit=1 << 16)
        writer.write(b'CONNECT {"verbose":false}\r\nSUB deliver 1\r\nPING\r\n')
        while b"PONG" not in await reader.readline():
            pass
        await js.add_consumer("S", ConsumerConfig(name="c", deliver_subject="deliver", ack_policy=AckPolicy.NONE))
        received = 0
        while received < 20_000_000:
            part = await asyncio.wait_for(reader.read(1 << 16), 10)
            assert part, "the server closed the connection"
            received += len(part)
            await asyncio.sleep(0.001)
        writer.close()


async def test_ephemeral_consumer_ends_with_its_subscriber(server):
    async with await nats.connect(server.url()) as nc:
        js = await stream(nc, 1)
        sub = await nc.subscribe("deliver")  # js.subscribe would leave the new consumer without a subscriber at first
        name = (await js.add_consumer("S", ConsumerConfig(deliver_subject="deliver", inactive_threshold=0.5))).name
        await take(sub, 1)
        await asyncio.sleep(1)
        assert (await js.consumer_info("S", name)).push_bound
        await sub.unsubscribe()

        async def is_gone():
            try:
                await js.consumer_info("S", name)
            except NotFoundError:
                return True

        await eventually(is_gone, bool, "deletion")


async def test_wildcard_subscriber_does_not_consume(server):
    async with await nats.connect(server.url()) as nc:
        js = await stream(nc, 1)
        everything = await nc.subscribe(">")
        await js.add_consumer("S", ConsumerConfig(durable_name="d", deliver_subject="deliver", ack_policy=AckPolicy.EXPLICIT))
        info = await js.consumer_info("S", "d")
        assert not info.push_bound and info.num_pending == 1
        await everything.unsubscribe()


async def test_deliver_subject_in_use_cannot_be_changed(server):
    async with await nats.connect(server.url()) as nc:
        js = await stream(nc, 1)
        sub = await nc.subscribe("one")
        config = ConsumerConfig(durable_name="d", deliver_subject="one", ack_policy=AckPolicy.EXPLICIT)
        await js.add_consumer("S", config)
        config.deliver_subject = "two"
        with pytest.raises(APIError) as refused:
            await js.add_consumer("S", config)
        assert refused.value.err_code == 10013
        await sub.unsubscribe()
        await nc.flush()
        await js.add_consumer("S", config)
        sub = await nc.subscribe("two")
        assert (await sub.next_msg(timeout=5)).reply.startswith("$JS.ACK.S.d.2.1.")
