# SPDX-License-Identifier: Apache-2.0
"""Everything that was confirmed to a client survives kill -9: streams, messages, sequences, consumers and their acks, the duplicate window."""
import json

import nats.errors
import pytest

from support import harness
from support.harness import nth_seq
from support.store_bytes import filler

pytestmark = pytest.mark.jetstream


async def test_everything_survives_kill(make_server, connect):
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream()
    await js.add_stream(name="S", subjects=["s.>"], duplicate_window=600)
    for i in range(1, 101):
        await js.publish(f"s.{i % 5}", b"%d" % i, headers={"Nats-Msg-Id": str(i)})
    await js.delete_msg("S", nth_seq(50))
    await js.add_consumer("S", durable_name="c", ack_policy="explicit")
    before = await js.stream_info("S")
    js = (await connect(server.again())).jetstream()
    after = await js.stream_info("S")
    assert after.config == before.config
    assert (after.state.messages, after.state.first_seq, after.state.last_seq, after.state.num_deleted) == (99, nth_seq(1), nth_seq(100), 1)
    for i in (1, 49, 51, 100):
        msg = await js.get_msg("S", nth_seq(i))
        assert (msg.subject, msg.data) == (f"s.{i % 5}", b"%d" % i)
    info = await js.consumer_info("S", "c")
    assert (info.ack_floor.stream_seq, info.num_pending) == (nth_seq(0), 99)
    again = await js.publish("s.1", b"100", headers={"Nats-Msg-Id": "100"})
    assert again.duplicate is True and again.seq == nth_seq(100)
    assert (await js.publish("s.1", b"101", headers={"Nats-Msg-Id": "101"})).seq == nth_seq(101)


@pytest.mark.thebes  # nats-server finds ids in the stored messages
async def test_the_id_of_what_nobody_wanted_survives_kill(make_server, connect):
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=10)
    await js.add_stream(name="I", subjects=["i"], retention="interest", duplicate_window=600)
    assert (await js.publish("i", b"", headers={"Nats-Msg-Id": "1"})).seq == 1
    js = (await connect(server.again())).jetstream(timeout=10)
    again = await js.publish("i", b"", headers={"Nats-Msg-Id": "1"})
    assert (again.seq, again.duplicate) == (1, True)


@pytest.mark.thebes  # nats-server answers a double ack before the consumer's state is stored, and forgets it when it is killed
async def test_answered_acks_survive_kill(make_server, connect):
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream()
    await js.add_stream(name="S", subjects=["s"])
    for i in range(1, 101):
        await js.publish("s", b"%d" % i)
    sub = await js.pull_subscribe("s", "c")
    for msg in await sub.fetch(30):
        await msg.ack_sync(timeout=30)
    js = (await connect(server.again())).jetstream()
    info = await js.consumer_info("S", "c")
    assert (info.ack_floor.stream_seq, info.num_pending) == (nth_seq(30), 70)
    sub = await js.pull_subscribe_bind("c", "S")
    assert [int(m.data) for m in await sub.fetch(5)] == [31, 32, 33, 34, 35]


@pytest.mark.bulk
async def test_many_restarts(make_server, connect):
    server = make_server(jetstream=True)
    expected = []
    for round in range(6):
        js = (await connect(server)).jetstream(timeout=10)
        if round == 0:
            await js.add_stream(name="S", subjects=["s"])
        for i in range(200):
            ack = await js.publish("s", b"%d.%d" % (round, i))
            expected.append((ack.seq, b"%d.%d" % (round, i)))
        server.kill()
        server.start()
    js = (await connect(server)).jetstream(timeout=10)
    sub = await js.pull_subscribe("s", "c")
    got = []
    while len(got) < len(expected):
        for msg in await sub.fetch(100, timeout=5):
            got.append((msg.metadata.sequence.stream, msg.data))
            await msg.ack()
    assert got == expected


async def test_ordinary_end_keeps_everything(make_server, connect):
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=10)
    await js.add_stream(name="S", subjects=["s"])
    await js.publish("s", b"x")
    server.stop()
    server.start()
    js = (await connect(server)).jetstream(timeout=10)
    assert (await js.get_msg("S", 1)).data == b"x"


async def test_a_deleted_stream_stays_deleted(make_server, connect):
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=10)
    for name in ("KEPT", "GONE"):
        await js.add_stream(name=name, subjects=[name])
        await js.publish(name, b"x")
    await js.delete_stream("GONE")
    js = (await connect(server.again())).jetstream(timeout=10)
    assert [s.config.name for s in await js.streams_info()] == ["KEPT"]


@pytest.mark.thebes  # nats-server forgets the stream itself: docs/internals/decisions/0002-memory-streams.md
@pytest.mark.parametrize("how", ["kill", "stop"])
async def test_a_stream_in_memory_begins_anew(make_server, connect, how):
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=10)
    await js.add_stream(name="M", subjects=["m"], storage="memory", max_msgs=7)
    await js.add_stream(name="F", subjects=["f"])
    created = None
    for run in range(3):
        for i in range(1, 6):
            assert (await js.publish("m", b"%d" % run, headers={"Nats-Msg-Id": str(i)})).seq == i
            await js.publish("f", b"")
        sub = await js.pull_subscribe("m", "c")
        assert [m.data for m in await sub.fetch(5, timeout=5)] == [b"%d" % run] * 5
        getattr(server, how)()
        server.start()
        nc = await connect(server)
        js = nc.jetstream(timeout=10)
        info = await js.stream_info("M")
        assert info.config.max_msgs == 7 and info.config.subjects == ["m"]
        assert (info.state.messages, info.state.last_seq, info.state.consumer_count) == (0, 0, 0)
        assert (await js.stream_info("F")).state.messages == (run + 1) * 5
        assert info.created != created
        created = info.created
    assert "streams: 2" in server.log_text()
    assert await js.delete_stream("M")
    js = (await connect(server.again())).jetstream(timeout=10)
    assert [s.config.name for s in await js.streams_info()] == ["F"]


@pytest.mark.parametrize("how", ["stop", "kill"])
async def test_a_restart_frees_the_name_of_an_ordered_consumer(make_server, connect, how):
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=30)
    await js.add_stream(name="L", subjects=["l"])
    await js.add_stream(name="I", subjects=["i"], retention="interest")
    ordered = {"ack_policy": "none", "mem_storage": True, "inactive_threshold": 3600}
    others = {"acks": {"ack_policy": "explicit"}, "durable": {"durable_name": "durable"}, "file": {"mem_storage": False}}
    for name, change in ({"pull": {}, "push": {"deliver_subject": "to"}} | others).items():
        await js.add_consumer("L", name=name, **ordered | change)
    await js.add_consumer("I", name="interest", **ordered)
    last_seq = (await js.publish("l", b"")).seq
    await js.publish("i", b"")
    getattr(server, how)()
    js = (await connect(server.start())).jetstream(timeout=30)
    assert [c.name for c in await js.consumers_info("L")] == list(others)
    assert (await js.consumer_info("I", "interest")).num_pending == 1
    await js.add_consumer("L", name="push", deliver_subject="other", deliver_policy="by_start_sequence", opt_start_seq=last_seq + 1, **ordered)


@pytest.mark.parametrize("again", ["consumer", "stream", "retention"])
async def test_interest_that_a_restart_forgot(make_server, connect, again):
    """After a restart a stream in memory with interest retention has no consumers, so publishers get an error instead of a PubAck."""
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=10)
    config = {"name": "M", "subjects": ["m"], "storage": "memory"}
    await js.add_stream(**config, retention="interest")
    await js.pull_subscribe("m", "c")
    await js.publish("m", b"")
    for _ in range(2):
        js = (await connect(server.again())).jetstream(timeout=10)
        with pytest.raises(nats.errors.Error):
            await js.publish("m", b"")
    if again == "consumer" and harness.is_thebes():
        await js.add_consumer("M", durable_name="c", ack_policy="explicit")
    elif again == "retention" and harness.is_thebes():
        await js.update_stream(**config, retention="limits")
    else:
        await js.add_stream(**config, retention="interest")
    await js.publish("m", b"")
    assert (await js.stream_info("M")).state.messages == (1 if again != "stream" and harness.is_thebes() else 0)


@pytest.mark.thebes
async def test_a_journal_full_of_messages_in_memory(make_server, connect):
    """Data that a stream in memory left on disk after a kill is deleted, whatever its size, and clients can publish."""
    server = make_server(jetstream=True, config="journal { slot_size: 1MB, slot_count: 4 }\n")
    nc = await connect(server)
    await nc.jetstream().add_stream(name="M", subjects=["m"], storage="memory")
    await nc.jetstream().add_stream(name="F", subjects=["f"])
    for count in range(8, 20):
        for _ in range(count):
            await nc.publish("m", filler(100_000))
        assert (await nc.jetstream().publish("f", b"")).stream == "F"
        nc = await connect(server.again())
        for subject in "fm":
            assert (await nc.jetstream(timeout=5).publish(subject, b"")).seq
        assert (await nc.jetstream().stream_info("M")).state.messages == 1


@pytest.mark.parametrize("policy", ["none", "all", "explicit"])
async def test_ordinary_end_keeps_deliveries(make_server, connect, policy):
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=10)
    await js.add_stream(name="S", subjects=["s"])
    for i in range(1, 21):
        await js.publish("s", b"%d" % i)
    await js.add_consumer("S", durable_name="c", ack_policy=policy, ack_wait=60)
    sub = await js.pull_subscribe_bind("c", "S")
    assert len(await sub.fetch(10, timeout=5)) == 10
    server.stop()
    server.start()
    js = (await connect(server)).jetstream(timeout=10)
    info = await js.consumer_info("S", "c")
    assert (info.delivered.stream_seq, info.delivered.consumer_seq) == (10, 10)
    assert (info.num_ack_pending, info.num_pending) == (0 if policy == "none" else 10, 10)
    sub = await js.pull_subscribe_bind("c", "S")
    assert [int(m.data) for m in await sub.fetch(5, timeout=5)] == [11, 12, 13, 14, 15]


@pytest.mark.bulk
async def test_the_server_ends_while_streams_are_being_made(make_server, connect):
    server = make_server(jetstream=True)
    for turn in range(8):
        nc = await connect(server)
        await nc.jetstream().add_stream(name=f"B{turn}", subjects=[f"B{turn}"], storage="memory")
        for _ in range(30):  # the disk is busy
            await nc.publish(f"B{turn}", filler(1_000_000))
        for i in range(20):
            name = f"S{turn}x{i}"
            await nc.publish(f"$JS.API.STREAM.CREATE.{name}", json.dumps({"name": name, "subjects": [name]}).encode(), reply="nobody")
        await nc.flush()
        assert server.stop() == 0
        server.start()
    js = (await connect(server)).jetstream(timeout=10)
    for info in await js.streams_info():
        assert (await js.publish(info.config.name, b"x")).seq == info.state.last_seq + 1
