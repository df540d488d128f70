# SPDX-License-Identifier: Apache-2.0
"""Whatever a publish stores is restored, and the numbers in an archive do not decide how much memory it takes."""
import asyncio
import base64
import json
import os
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

from support.cli_run import good, thebes
from support.dead_letters import add_group, add_stream, count_is, done, fetch, letters, settings
from support.harness import eventually
from support.replicas import request
from support.shifted_clock import Clock
from test_backup import backup as snapshot
from test_backup_dead_letters import send_archive
from test_restore import backup, restore

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
full = pytest.mark.skipif(not os.environ.get("THEBES_TEST_FULL"), reason="only with THEBES_TEST_FULL")

CONFIG = {"name": "S", "subjects": ["s.>"], "metadata": settings()}
NOW = time.time_ns()


def crc_of_byte(crc):
    for _ in range(8):
        crc = crc >> 1 ^ (0x82f63b78 if crc & 1 else 0)
    return crc


CRC = [crc_of_byte(byte) for byte in range(256)]


def numbers(*values):
    out = bytearray()
    for value in values:
        while value >= 0x80:
            out.append(value & 0x7f | 0x80)
            value >>= 7
        out.append(value)
    return bytes(out)


def entry(name, seq=0, header=b"", payload=b""):
    return numbers(len(name), NOW * 2, seq, len(header), len(payload)) + name + header + payload


def archive(*entries, last_seq=0, first_frame_bytes=None):
    data = b"".join([b"NATSARC1", entry(b"state.json", payload=json.dumps({"last_seq": last_seq}).encode()), *entries, entry(b"")])
    parts = [data[:first_frame_bytes], data[first_frame_bytes:]] if first_frame_bytes else [data]
    return b"\xff\x06\x00\x00S2sTwO" + b"".join(map(frame, parts))


def frame(data):
    crc = 0xffffffff
    for byte in data:
        crc = CRC[(crc ^ byte) & 0xff] ^ crc >> 8
    crc ^= 0xffffffff
    masked = ((crc >> 15 | crc << 17) + 0xa282ead8) & 0xffffffff
    return b"\x01" + (len(data) + 4).to_bytes(3, "little") + masked.to_bytes(4, "little") + data


def dead_letters(ids):
    """Returns refused messages of the group g that have left the stream."""
    return [entry(b"thebes/dead-letter", payload=numbers(number, seq, seq, 2, NOW, 0, 1, 0, 0, 1, 0) + b"g") + entry(b"s.a", seq)
            for seq, number in enumerate(ids, 1)]


async def stored(nc, **which):
    message = (await request(nc, "STREAM.MSG.GET.S", which))["message"]
    return message["seq"], message["subject"], base64.b64decode(message.get("hdrs", ""))


def peak_mib(server):
    return int(Path(f"/proc/{server.process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) // 1024


@pytest.mark.parametrize("subject, header", [
    ("s.a", b"NATS/1.0\r\nMy Key: v\r\n\r\n"), ("s.a", b"NATS/1.0\nno colon\n\nPING\r\n"), ("s.a", b"\0\xff"),
    ("s.>.a", b""), ("s.a\fb", b""),
], ids=["blank in key", "bare lines", "no block", "inner wildcard", "form feed"])
async def test_what_a_publish_stores_is_restored(nc, server, subject, header):
    js = await add_stream(nc, max_msgs=1)
    await add_group(js, "g")
    _, writer = await asyncio.open_connection("127.0.0.1", server.port)
    publish = b"HPUB %s %d %d\r\n%sx\r\n" % (subject.encode(), len(header), len(header) + 1, header)
    writer.write(b'CONNECT {"headers":true,"verbose":false}\r\n' + publish * 2)  # the first one expires
    await count_is(nc, 1)
    writer.close()
    dead = await done(nc, "GET", id=1)
    answer, chunks, _ = await snapshot(nc, "S")
    await js.delete_stream("S")
    assert "error" not in await send_archive(nc, answer["config"], b"".join(chunks))
    assert (await stored(nc, seq=2), await done(nc, "GET", id=1)) == ((2, subject, header), dead)


async def test_an_archive_cannot_forge_lines_or_a_status_for_subscribers(nc):
    for subject in (b"s.a b", b"s.a\tb", b"s.a\rb", b"s.a\nb", b"s..a", b"s.", b""):
        assert "damaged" in (await send_archive(nc, CONFIG, archive(entry(subject, 1))))["error"]["description"], subject
    await send_archive(nc, CONFIG, archive(entry(b"s.a", 1, b"NATS/1.0 409 Consumer Deleted\r\nA: b\n\n")))
    assert await stored(nc, seq=1) == (1, "s.a", b"NATS/1.0\r\nA: b\n\n")


@pytest.mark.parametrize("first_frame_bytes", [4, 8, 30])
async def test_the_first_frame_may_end_before_the_first_entry(nc, first_frame_bytes):
    data = archive(entry(b"s.a", 1, payload=b"x" * 300), first_frame_bytes=first_frame_bytes)
    assert "error" not in await send_archive(nc, CONFIG, data)
    assert await stored(nc, seq=1) == (1, "s.a", b"")


async def test_sparse_ids_of_dead_letters_are_restored(nc, server, connect):
    ids = [i * 262080 for i in range(600, 0, -1)] + [5 * 10**14]  # the highest; local groups have those from 10**15 on
    assert "damaged" in (await send_archive(nc, CONFIG, archive(*dead_letters([ids[-1] + 1]))))["error"]["description"]
    assert "error" not in await send_archive(nc, CONFIG, archive(*dead_letters(ids)))
    assert server.stop() == 0
    assert [letter["id"] for letter in await letters(await connect(server.start()))] == sorted(ids)


async def test_sparse_sequences_are_restored(nc, server, connect):
    seqs = [1, 2**20, 2**35, 2**36]
    answer = await send_archive(nc, CONFIG, archive(*(entry(b"s.a", seq) for seq in seqs)))
    assert answer["state"]["messages"] == 4
    assert server.stop() == 0
    nc = await connect(server.start())
    js = nc.jetstream(timeout=20)
    await eventually(lambda: request(nc, "STREAM.INFO.S"), lambda info: "state" in info, "the stream")
    group = await add_group(js, "g", deliver_policy="by_start_sequence", opt_start_seq=2, filter_subject="s.a")
    assert [(m.metadata.sequence.stream, m.metadata.num_pending) for m in await fetch(group, 3)] == list(zip(seqs[1:], (2, 1, 0), strict=True))
    await js.delete_msg("S", seqs[3])
    assert (await stored(nc, last_by_subj="s.a"))[0] == seqs[2]
    await js.purge_stream("S", keep=1)
    assert (await js.stream_info("S")).state.first_seq == seqs[2]


async def test_a_stream_of_any_span_is_restored_with_its_consumers(make_server, connect, nc, server, tmp_path):
    seqs = [1, 2**33, 2**47, 2**60]
    await send_archive(nc, {"name": "S", "subjects": ["s.>"]}, archive(*(entry(b"s.%d" % seq, seq) for seq in seqs), last_seq=2**62))
    js = nc.jetstream(timeout=20)
    await fetch(await add_group(js, "watcher", deliver_policy="last_per_subject", filter_subject="s.>"), 1)
    for m in await fetch(await add_group(js, "failing", max_deliver=1), 4):
        await m.nak()
    await eventually(lambda: js.consumer_info("S", "failing"), lambda info: info.num_ack_pending == 0, "the end of the deliveries")
    assert server.stop() == 0
    nc = await connect(server.start())
    await eventually(lambda: request(nc, "STREAM.INFO.S"), lambda info: "state" in info, "the stream")

    fresh = make_server(jetstream=True)
    good(thebes("backup", tmp_path / "saved", "--server", server.url()))
    good(thebes("restore", tmp_path / "saved", "--skip-sequences", 0, "--server", fresh.url()))
    nc = await connect(fresh)
    js = nc.jetstream(timeout=20)
    assert [m.metadata.sequence.stream for m in await fetch(await js.pull_subscribe_bind("watcher", "S"), 3)] == seqs[1:]
    assert (await js.publish("s.a", b"")).seq == 2**62 + 1
    _, chunks, _ = await snapshot(nc, "S")
    assert b'"redelivered":{%s}' % b",".join(b'"%d":1' % seq for seq in seqs) in b"".join(chunks)
    if os.environ.get("THEBES_TEST_FULL"):
        assert peak_mib(fresh) - peak_mib(make_server(jetstream=True)) < 100


async def test_a_backward_scan_passes_a_gap(nc):
    seqs = [1, 2**33, 2**47]
    await send_archive(nc, CONFIG, archive(*(entry(b"s.a", seq) for seq in seqs)))
    page = await request(nc, "STREAM.MSG.GET.S", {"thebes_scan": {"backward": True, "from": seqs[-1] + 1, "limit": 10}})
    assert [m["seq"] for m in page["messages"]] == seqs[::-1]


@pytest.mark.parametrize("options", [[], ["--quick"]], ids=["full", "quick"])
async def test_a_backup_that_a_restore_would_refuse_fails(make_server, connect, tmp_path, options):
    server = make_server(jetstream=True, env=Clock(tmp_path / "clock", int(datetime(2201, 1, 1, tzinfo=UTC).timestamp() - time.time())).env)
    await (await add_stream(await connect(server))).publish("s.a", b"from the year 2201")
    code, _, err = thebes("backup", tmp_path / "saved", *options, "--server", server.url())
    assert code == 1 and "stream S is not saved: a restore would refuse it" in err and "invalid sequence or time" in err, err


@full
@pytest.mark.parametrize("entries", [dead_letters(i * 262080 for i in range(1, 1001)), [entry(b"s.a", 1), entry(b"s.a", 2**34)]], ids=["ids", "sequences"])
async def test_gaps_take_no_memory(nc, server, entries):
    before = peak_mib(server)
    assert "error" not in await send_archive(nc, CONFIG, archive(*entries))
    assert peak_mib(server) - before < 40


@full
@pytest.mark.release
async def test_a_message_over_64_mib_is_restored(make_server, connect, tmp_path):
    server = make_server(jetstream=True, config="max_payload: 70MB\nmax_pending: 200MB\njournal { slot_size: 300MB }")
    nc = await connect(server)
    js = await add_stream(nc)
    await js.publish("s.a", bytes(65 << 20))
    await asyncio.to_thread(backup, server, "S", tmp_path / "backup")
    await js.delete_stream("S")
    await asyncio.to_thread(restore, server, tmp_path / "backup")
    assert (await js.stream_info("S")).state.bytes > 65 << 20
