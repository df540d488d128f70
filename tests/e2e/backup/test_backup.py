# SPDX-License-Identifier: Apache-2.0
"""Backups of a stream (`nats stream backup`): the archive has the content of the stream, and a client that disconnects or stalls blocks no other."""
import asyncio
import json

import pytest

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]  # nats-server compresses its archives


@pytest.fixture
def js(nc):
    return nc.jetstream()


async def ask(nc, subject, **body):
    return json.loads((await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=10)).data)


def unframed(data):
    """Returns the bytes in the uncompressed frames of the framing format of Snappy and S2."""
    assert data[:10] == b"\xff\x06\x00\x00S2sTwO"
    at, out = 10, b""
    while at < len(data):
        kind, n = data[at], int.from_bytes(data[at + 1:at + 4], "little")
        assert kind == 1 and 4 < n <= 65540
        out += data[at + 8:at + 4 + n]
        at += 4 + n
    return out


def entries(archive):
    """Returns name, time, sequence, header and payload of each message."""
    assert archive[:8] == b"NATSARC1"
    at = 8

    def number():
        nonlocal at
        value = shift = 0
        while True:
            byte = archive[at]
            at += 1
            value |= (byte & 0x7f) << shift
            shift += 7
            if byte < 0x80:
                return value

    def text(n):
        nonlocal at
        at += n
        return archive[at - n:at]

    while at < len(archive):
        name, time, seq, header, payload = (number() for _ in range(5))
        yield text(name), time >> 1, seq, text(header), text(payload)


async def backup(nc, stream, acks=True, **request):
    """Returns the chunks and the final status."""
    sub = await nc.subscribe(nc.new_inbox())
    answer = await ask(nc, f"STREAM.SNAPSHOT.{stream}", deliver_subject=sub.subject, **request)
    assert "error" not in answer, answer
    chunks = []
    while (msg := await sub.next_msg(timeout=20)).data:
        chunks.append(msg.data)
        if acks:
            await nc.publish(msg.reply, b"")
    return answer, chunks, msg.headers["Status"]


async def test_an_archive_holds_the_stream(nc, js):
    await js.add_stream(name="B", subjects=["b.*"])
    await js.add_consumer("B", durable_name="c", ack_policy="explicit")
    acks = await asyncio.gather(*[js.publish(f"b.{i % 3}", b"%d" % i * 50, headers={"K": str(i)} if i % 2 else None) for i in range(3000)])
    assert len(acks) == 3000
    await js.delete_msg("B", 7)
    await (await (await js.pull_subscribe_bind("c", "B")).fetch(2))[0].ack_sync(timeout=30)
    answer, chunks, status = await backup(nc, "B", chunk_size=10000)
    assert status == "204" and {len(c) for c in chunks[:-1]} == {10000}
    assert answer["config"]["name"] == "B" and answer["state"]["messages"] == 2999
    state, consumer, *messages, end = entries(unframed(b"".join(chunks)))
    assert (state[0], json.loads(state[4])["last_seq"]) == (b"state.json", 3000)
    assert consumer[0] == b"consumers/c"
    told = json.loads(consumer[4])
    assert told["config"]["durable_name"] == "c" and told["state"]["delivered"] == {"consumer_seq": 2, "stream_seq": 2}
    assert list(told["state"]["pending"]) == ["2"]
    assert end == (b"", 0, 0, b"", b"")
    assert [m[2] for m in messages] == [seq for seq in range(1, 3001) if seq != 7]
    for subject, _, seq, header, payload in messages:
        i = seq - 1
        assert (subject, payload) == (b"b.%d" % (i % 3), b"%d" % i * 50)
        assert header == (b"NATS/1.0\r\nK: %d\r\n\r\n" % i if i % 2 else b"")
    _, chunks, _ = await backup(nc, "B", no_consumers=True)
    assert [e[0] for e in entries(unframed(b"".join(chunks)))][1] == b"b.0"


async def test_a_window_of_chunks(nc, js):
    """A client that acknowledges nothing receives one window of chunks, and then an error."""
    await js.add_stream(name="B", subjects=["b"])
    await asyncio.gather(*[js.publish("b", b"x" * 1000) for _ in range(200)])
    _, chunks, status = await backup(nc, "B", acks=False, chunk_size=5000, window_size=20000)
    assert (len(chunks), status) == (4, "408")


@pytest.mark.parametrize("subject", ["$JS.API.STREAM.DELETE.B", "a.*", "", "a b"])
async def test_where_a_backup_may_go(nc, js, subject):
    await js.add_stream(name="B", subjects=["b"])
    answer = await ask(nc, "STREAM.SNAPSHOT.B", deliver_subject=subject)
    assert answer["error"]["err_code"] == 10015
    assert (await ask(nc, "STREAM.SNAPSHOT.N", deliver_subject="a"))["error"]["err_code"] == 10059


async def test_the_stream_goes_meanwhile(nc, js, server):
    await js.add_stream(name="B", subjects=["b"])
    await asyncio.gather(*[js.publish("b", b"x" * 1000) for _ in range(2000)])
    sub = await nc.subscribe(nc.new_inbox())
    await ask(nc, "STREAM.SNAPSHOT.B", deliver_subject=sub.subject, chunk_size=1024, window_size=1024)
    await js.delete_stream("B")
    while (msg := await sub.next_msg(timeout=20)).data:
        await nc.publish(msg.reply, b"")
    assert msg.headers["Status"] == "500"
    assert server.is_running()
