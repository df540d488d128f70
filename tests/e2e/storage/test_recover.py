# SPDX-License-Identifier: Apache-2.0
"""The report of `thebes station recover` before and after the recovery: lost messages, and acknowledged ones that are delivered again. The tests damage
one place of the journal and compare the report with the messages that were stored and acknowledged."""
import json
import struct

import pytest

from support.harness import nth_seq, until
from support.store_bytes import read_unpacked
from test_doubt import ask, flip, run

pytestmark = [pytest.mark.costly, pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]

STATE, ACKS_AT = 4, 32  # of a consumer's record: its kind, and the offset of the acknowledged sequences (src/storage/consumer/state/records.c)


def flip_ack(server, seq):
    """Flips a bit in the record of the ack of `seq` by consumer 1, which has the delivery too if the ack came within 100 ms. Else
    the delivery has its own record, and this returns True: the message then comes again only after its ack wait."""
    assert flip(server, "journal/*", struct.pack("<IIQQII", STATE, 1, seq, seq, 0, 1), at=ACKS_AT) == 1
    return journal_has(server, struct.pack("<IIQQII", STATE, 1, seq, seq, 1, 0))


def journal_has(server, record):
    return record in read_unpacked(server.store / "jetstream/journal/00")  # these tests fill no slot


async def take(js, stream, count, ack=True):
    sub = await js.pull_subscribe("", "workers", stream=stream)
    taken = []
    for _ in range(count):
        (message,) = await sub.fetch(1, timeout=60)
        taken.append(message.metadata.sequence.stream)
        if ack:
            await message.ack_sync(timeout=5)
    await sub.unsubscribe()
    return taken


def told(server, stream, *more, code):
    """Returns the report of `station recover --json`, after comparing it with the text output."""
    out = run(server, "station", "recover", stream, "--json", *more, code=code)
    return json.loads(out.splitlines()[0])


async def recover(server, stream):
    """Checks that the reports before and after the recovery are equal."""
    before = told(server, stream, code=1)
    text = run(server, "station", "recover", stream, code=1)
    after = told(server, stream, "--accept-loss", code=0)
    for field in ("lost", "lost_ranges", "kept", "again", "unknown_after"):
        assert before.get(field) == after.get(field), field
    return after, text


@pytest.mark.holds_checkpoint
async def test_messages_of_a_lost_block_are_counted_and_named(make_server, connect):
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream()
    await js.add_stream(name="A", subjects=["A.>"])
    for i in range(1, 21):
        await js.publish("A.k", b"<A-%d>" % i)
    server.kill()
    assert flip(server, "journal/*", b"<A-7>") + flip(server, "journal/*", b"<A-8>") + flip(server, "journal/*", b"<A-15>") == 3
    nc = await connect(server.start())
    answer, text = await recover(server, "A")
    assert answer["lost"] == 3 and answer["lost_ranges"] == [{"first": nth_seq(7), "last": nth_seq(8)}, {"first": nth_seq(15), "last": nth_seq(15)}] and answer["kept"] == 17
    named = f"sequences {nth_seq(7)} to {nth_seq(8)}, {nth_seq(15)}"
    assert f"lost         3 messages: {named}\n" in text and "kept         17 messages\n" in text
    assert f"accepts the loss of 3 messages ({named})" in server.log_text()
    assert (await ask(nc, "STREAM.INFO.A"))["state"]["messages"] == 17


@pytest.mark.holds_checkpoint
async def test_what_was_finished_is_not_lost(make_server, connect):
    """A message in a damaged block that a later record removes is not reported as lost."""
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=5)
    await js.add_stream(name="Q", subjects=["Q"], retention="workqueue")
    for i in range(1, 11):
        await js.publish("Q", b"<Q-%d>" % i)
    assert await take(js, "Q", 5) == [1, 2, 3, 4, 5]
    server.kill()
    assert flip(server, "journal/*", b"<Q-4>") + flip(server, "journal/*", b"<Q-9>") == 2
    await connect(server.start())
    answer, _ = await recover(server, "Q")
    assert answer["lost_ranges"] == [{"first": 9, "last": 9}] and answer["kept"] == 4 and "again" not in answer


@pytest.mark.holds_checkpoint
async def test_a_lost_acknowledgement_comes_again(make_server, connect):
    """The consumer received more messages later. Messages that it acknowledged in the lost block must neither stay forever nor be skipped."""
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=5)
    await js.add_stream(name="Q", subjects=["Q"], retention="workqueue")
    for i in range(1, 21):
        await js.publish("Q", b"<Q-%d>" % i)
    assert await take(js, "Q", 10) == list(range(1, 11))
    server.kill()
    is_pending = flip_ack(server, 5)
    nc = await connect(server.start())
    answer, text = await recover(server, "Q")
    assert answer["lost"] == 0 and answer["kept"] == 11 and answer["again"] == {"messages": 1, "first": 5, "last": 5}
    assert "redelivered  up to 1 message that may have been acknowledged: sequence 5\n" in text
    js = nc.jetstream(timeout=5)
    taken = await take(js, "Q", 11)
    assert (sorted(taken) if is_pending else taken) == [5, *range(11, 21)]
    assert (await js.stream_info("Q")).state.messages == 0


@pytest.mark.holds_checkpoint
async def test_the_newest_acknowledgements_are_lost(make_server, connect):
    """No later record gives the position of the consumer, so it may have finished all following messages."""
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=5)
    await js.add_stream(name="Q", subjects=["Q"], retention="workqueue")
    await js.add_stream(name="B", subjects=["B"])
    for i in range(1, 11):
        await js.publish("Q", b"<Q-%d>" % i)
    assert await take(js, "Q", 4) == [1, 2, 3, 4]
    await js.publish("B", b"behind it")
    server.kill()
    is_pending = flip_ack(server, 4)
    nc = await connect(server.start())
    answer, _ = await recover(server, "Q")
    assert answer["lost"] == 0 and answer["kept"] == 7 and answer["again"] == {"messages": 7, "first": 4, "last": 10}
    taken = await take(nc.jetstream(timeout=5), "Q", 7)
    assert (sorted(taken) if is_pending else taken) == list(range(4, 11))


async def take_of(js, stream, consumer, count, ack=True):
    sub = await js.pull_subscribe_bind(consumer, stream)
    taken = await sub.fetch(count, timeout=5)
    for message in taken:
        if ack:
            await message.ack_sync(timeout=5)
    await sub.unsubscribe()
    return [m.metadata.sequence.stream for m in taken]


@pytest.mark.holds_checkpoint
async def test_a_lost_delivery_keeps_the_message_for_its_consumer(make_server, connect):
    """Interest retention: b received message 4 in the lost block and has not acknowledged it. The ack of a must not remove it."""
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=5)
    await js.add_stream(name="E", subjects=["E"], retention="interest")
    for name in ("a", "b"):
        await js.add_consumer("E", durable_name=name, ack_policy="explicit", ack_wait=3600)
    for i in range(1, 9):
        await js.publish("E", b"<E-%d>" % i)
    assert await take_of(js, "E", "b", 3) == [1, 2, 3]
    assert await take_of(js, "E", "b", 1, ack=False) == [4]
    delivery = struct.pack("<IIQQII", STATE, 2, 4, 4, 1, 0)
    until(lambda: journal_has(server, delivery), "the record of the delivery", pause=0.15)
    assert await take_of(js, "E", "b", 2) == [5, 6]
    assert await take_of(js, "E", "a", 5) == [1, 2, 3, 4, 5]
    server.kill()
    assert flip(server, "journal/*", delivery, at=ACKS_AT) == 1
    nc = await connect(server.start())
    answer, _ = await recover(server, "E")
    js = nc.jetstream(timeout=5)
    kept = (await js.stream_info("E")).state.messages
    assert answer["lost"] == 0 and answer["kept"] == kept == 4  # 5 was finished by both
    assert await take_of(js, "E", "b", 4) == [4, 6, 7, 8]
    assert await take_of(js, "E", "a", 3) == [6, 7, 8]
    assert (await js.stream_info("E")).state.messages == 0


@pytest.mark.holds_checkpoint
@pytest.mark.bulk
async def test_a_gap_before_a_lost_end(make_server, connect):
    """Both damaged messages are counted, also the last one: the heads of their entries are undamaged."""
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=5)
    await js.add_stream(name="A", subjects=["A"])
    await js.add_stream(name="B", subjects=["B"])
    for i in range(1, 21):
        await js.publish("A", b"<A-%d>" % i)
    await js.publish("B", b"behind it")
    server.kill()
    assert flip(server, "journal/*", b"<A-7>") + flip(server, "journal/*", b"<A-20>") == 2
    await connect(server.start())
    answer, text = await recover(server, "A")
    assert answer["lost_ranges"] == [{"first": 7, "last": 7}, {"first": 20, "last": 20}] and answer["lost"] == 2 and answer["kept"] == 18
    assert "unknown_after" not in answer and "an unknown number" not in text
