# SPDX-License-Identifier: Apache-2.0
"""Duplicate payloads and message ids, and the counts of the publish pipeline. THEBES_TEST_FULL runs 10 million messages, without sanitizers.
tests/bench/limits measures the start with so many.

The store with ids of format level 1 was written by the commit in its name:

    build/venv/bin/python tests/e2e/streams/test_dedup.py PATH/TO/thebes tests/e2e/upgrade/stores/ids/0.1.0-level1.tar.xz
"""
import asyncio
import json
import os
import random
import re
import socket
import subprocess
import sys
import tarfile
import tempfile
import urllib.request
from pathlib import Path
from typing import Any

import nats
import pytest
from nats.js.errors import APIError, ServiceUnavailableError

from support import harness
from support.cli_run import bad, good, lines, thebes
from support.harness import nth_seq
from support.releases import STORES, unpack
from support.replicas import RETRIED, Nodes, all_current, lead_at, request, wipe

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

FULL = bool(os.environ.get("THEBES_TEST_FULL")) and not harness.is_sanitized()
SMALL_JOURNAL = "max_payload: 100KB\njournal { slot_size: 1MB, slot_count: 4 }\n"


async def add_stream(nc, window="1h", **config):
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s.>"], metadata={"thebes.dedup_content": window} if window else None, **config)
    return js


async def verdict(js, payload, subject="s.a", **headers):
    """Returns the number of the message that the PubAck names, and whether it reports a duplicate."""
    ack = await js.publish(subject, payload, headers={k.replace("_", "-"): v for k, v in headers.items()} or None)
    return ack.seq - nth_seq(0), bool(ack.duplicate)


def varz(server):
    with urllib.request.urlopen(f"{server.monitoring}/varz", timeout=30) as page:
        return json.load(page)["thebes"]


class Publisher:
    """Publishes numbered payloads of 128 bytes over a plain socket, 2,000 at a time, and checks every PubAck."""
    ACK = re.compile(rb'"seq":(\d+)(,"duplicate")?')

    def __init__(self, server, with_ids=False):
        self.socket = socket.create_connection(("127.0.0.1", server.port), timeout=60)
        self.socket.sendall(b'CONNECT {"verbose":false,"headers":true}\r\nSUB r 1\r\n')
        self.line = b"HPUB s.a r 49 177\r\nNATS/1.0\r\nNats-Msg-Id: %022d\r\n\r\n" + b"." * 128 + b"\r\n" if with_ids else b"PUB s.a r 128\r\n%0128d\r\n"
        self.socket.sendall(b"PING\r\n")
        greeting = b""
        while not greeting.endswith(b"PONG\r\n"):
            greeting += self.socket.recv(1 << 16)

    def send(self, numbers):
        self.socket.sendall(b"".join([self.line % n for n in numbers]))
        answers = b""
        while answers.count(b"}\r\n") < len(numbers):
            more = self.socket.recv(1 << 20)
            assert more, "the server closed the connection"
            answers += more
            if b"PING\r\n" in more:
                self.socket.sendall(b"PONG\r\n")
        return [(int(seq), bool(duplicate)) for seq, duplicate in self.ACK.findall(answers)]

    def check(self, numbers, stored):
        """Payload n is the n-th new one, so its sequence is n. Returns the number of stored messages."""
        for at in range(0, len(numbers), 2000):
            expected = []
            for n in numbers[at:at + 2000]:
                expected.append((n, n <= stored))
                stored = max(stored, n)
            assert self.send(numbers[at:at + 2000]) == expected
        return stored


def with_duplicates(chance, stored, count):
    """Returns the next numbers: every tenth repeats any earlier one."""
    numbers = []
    for i in range(count):
        stored += i % 10 != 9
        numbers.append(stored if i % 10 != 9 else chance.randint(1, stored))
    return numbers


async def fill_window(server, connect, by, chance, total, step):
    """Publishes `total` messages, of which a tenth repeats an earlier "payload" or "id". Returns the number of stored ones."""
    nc = await connect(server)
    await add_stream(nc, "1h" if by == "payload" else None, duplicate_window=3600)
    await nc.close()
    publisher, stored = Publisher(server, by == "id"), 0
    for _ in range(total // step):
        stored = publisher.check(with_duplicates(chance, stored, step), stored)
    assert stored == total * 9 // 10
    return stored


async def test_a_repeated_payload_gets_the_first_sequence(nc):
    js = await add_stream(nc, compression="s2")
    long = b"compressible " * 100
    assert [await verdict(js, p) for p in (b"a", b"b", b"a", b"a\0", long, long)] == [(1, False), (2, False), (1, True), (3, False), (4, False), (4, True)]
    assert await verdict(js, b"b", "s.other", Nats_Msg_Id="new") == (2, True)
    assert await verdict(js, b"c", Nats_Msg_Id="new") == (5, False)
    assert await verdict(js, b"a", Nats_Msg_Id="new") == (5, True)  # the id decides first
    assert [await verdict(js, b"") for _ in range(2)] == [(6, False), (7, False)]
    assert (await js.get_msg("S", nth_seq(4))).data == long
    await js.purge_stream("S")
    assert await verdict(js, b"a") == (1, True)


async def test_of_two_id_headers_that_of_nats_counts_in_any_order(nc):
    js = await add_stream(nc, None)
    for headers, expected in (({"msg-id": "a", "Nats-Msg-Id": "b"}, (1, False)), ({"msg-id": "a", "Nats-Msg-Id": "b"}, (1, True)),
                              ({"Nats-Msg-Id": "b", "msg-id": "c"}, (1, True)), ({"msg-id": "b", "Nats-Msg-Id": "d"}, (2, False)), ({"msg-id": "d"}, (2, True))):
        assert await verdict(js, b"x", **headers) == expected


async def test_a_mixed_burst_gets_the_verdicts_of_single_publishes(make_server, connect):
    """The server looks ahead in a burst. Streams, sizes, ids and other operations change within the messages that it sees together."""
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=30)
    for name in "ABC":
        await js.add_stream(name=name, duplicate_window=3600, metadata={"thebes.dedup_content": "1h"} if name != "C" else None)
    chance, burst, expected, seen, last = random.Random(1), [], {}, {}, dict.fromkeys("ABC", 0)
    for number in range(5000):
        name, payload = chance.choice("AAABC"), b"%0*d" % (chance.choices((8, 5000), (50, 1))[0], chance.randrange(2000))
        header = b"NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n" % chance.randrange(1000) if chance.random() < 0.3 else b""
        sizes = b"%d %d" % (len(header), len(header + payload)) if header else b"%d" % len(payload)
        burst.append(b"%s %s r.%d %s\r\n%s\r\n" % (b"HPUB" if header else b"PUB", name.encode(), number, sizes, header + payload))
        burst.append(chance.choices((b"", b"PING\r\n", b"PUB nobody 1\r\nx\r\n"), (100, 1, 5))[0])
        keys = [(name, key) for key in (header, payload if name != "C" else b"") if key]
        earlier = next((seen[key] for key in keys if key in seen), None)
        if not earlier:
            last[name] += 1
            seen.update(dict.fromkeys(keys, last[name]))
        expected[number] = (name, earlier or last[name], bool(earlier))
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    writer.write(b'CONNECT {"verbose":false,"headers":true}\r\nSUB r.* 1\r\n' + b"".join(burst))
    verdicts = {}
    while len(verdicts) < len(expected):
        line = await reader.readuntil(b"\n")
        if line.startswith(b"MSG r."):
            ack = json.loads(await reader.readline())
            verdicts[int(line.split()[1][2:])] = (ack["stream"], ack["seq"], ack.get("duplicate", False))
    writer.close()
    assert verdicts == expected


async def test_messages_that_were_not_stored_are_not_remembered(nc):
    js = await add_stream(nc, retention="interest")
    assert await verdict(js, b"a") == (1, False)  # no consumer needs it
    await js.add_consumer("S", durable_name="c", ack_policy="explicit")
    with pytest.raises(APIError):
        await verdict(js, b"a", Nats_Expected_Last_Sequence="9")
    assert [await verdict(js, b"a") for _ in range(2)] == [(2, False), (2, True)]


async def test_a_dead_letter_that_is_resent_to_its_station_is_no_duplicate(nc):
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s.>"], metadata={"thebes.dedup_content": "1h", "thebes.dead_letters": "on"})
    await verdict(js, b"a")
    message, = await (await js.pull_subscribe("s.a", "g")).fetch(1, timeout=30)
    await nc.request(message.reply, b"+TERM", timeout=30)
    assert (await request(nc, "DLS.RESEND.S", {"id": 1, "to": "station"}))["seq"] == 2
    assert await verdict(js, b"a") == (2, True)


async def test_the_window_ends_and_can_be_changed(nc):
    js = await add_stream(nc, "100ms")
    await verdict(js, b"a")
    await harness.eventually(lambda: verdict(js, b"a"), lambda v: v == (2, False), "the end of the window")
    config = (await js.stream_info("S")).config
    for window, expected in (("1h", [(3, False), (3, True)]), ("0", [(4, False), (5, False)])):
        config.metadata = {"thebes.dedup_content": window}
        await js.update_stream(config)
        assert [await verdict(js, b"b") for _ in range(2)] == expected


@pytest.mark.parametrize("metadata", [{"thebes.dedup_content": v} for v in ("", "soon", "-1s", "1ms", "9000h")] + [{"thebes.dedup": "1m"}])
async def test_bad_settings_are_refused(nc, metadata):
    await add_stream(nc, None)
    for verb, name in (("CREATE", "T"), ("UPDATE", "S")):
        error = (await request(nc, f"STREAM.{verb}.{name}", {"name": name, "metadata": metadata}))["error"]
        assert error["err_code"] == 10052 and next(iter(metadata)) in error["description"]


@pytest.mark.parametrize("name", ["KV_settings", "OBJ_files"])
async def test_a_bucket_or_object_store_cannot_compare_payloads(nc: Any, name: str) -> None:
    comparing = {"name": name, "metadata": {"thebes.dedup_content": "1h"}}
    refusals = [await request(nc, f"STREAM.CREATE.{name}", comparing)]
    assert "error" not in await request(nc, f"STREAM.CREATE.{name}", {"name": name})
    refusals.append(await request(nc, f"STREAM.UPDATE.{name}", comparing))
    assert all("cannot use content-based deduplication" in answer["error"]["description"] for answer in refusals)


async def test_stages_count_for_the_node_and_for_the_station(make_server, connect):
    server = make_server("-m", "-1", jetstream=True)
    nc = await connect(server)
    js = await add_stream(nc, max_msg_size=100)
    await js.add_stream(name="OTHER")
    await js.publish("OTHER", b"a")
    for payload, headers in ((b"a", {"Nats_Msg_Id": "1"}), (b"b", {"Nats_Msg_Id": "1"}), (b"a", {}), (b"a", {})):
        await verdict(js, payload, **headers)
    with pytest.raises(APIError):
        await verdict(js, b"x" * 101)
    own, node = (await request(nc, "STREAM.INFO.S", {"stages": True}))["stages"], varz(server)["stages"]
    expected = {"request": (5, 0, 0), "duplicate_id": (4, 1, 0), "duplicate_content": (2, 2, 0), "expectations": (2, 0, 0), "limits": (1, 0, 1)}
    for name, (passed, duplicate, rejected) in expected.items():
        assert own[name] == {"passed": passed, "duplicate": duplicate, "rejected": rejected, "dead_letter": 0}
        assert node[name].pop("time")["count"] == 1
        assert node[name] == {**own[name], "passed": passed + 1}
    assert "stages" not in await request(nc, "STREAM.INFO.S")


@pytest.mark.release
@pytest.mark.timeout(1800 if FULL else 600)
@pytest.mark.parametrize("by", ["payload", "id"])
async def test_duplicates_from_the_whole_window_are_refused_after_a_crash(make_server, connect, by):
    total, step = (10_000_000, 100_000) if FULL else (20_000, 10_000)
    server, chance = make_server(jetstream=True, config=None if FULL else SMALL_JOURNAL), random.Random(1)
    stored = await fill_window(server, connect, by, chance, total, step)
    nc = await connect(server.again())
    assert (await nc.jetstream(timeout=30).stream_info("S")).state.messages == stored
    Publisher(server, by == "id").check(with_duplicates(chance, stored, step // 10) + chance.sample(range(1, stored + 1), step), stored)


@pytest.mark.bulk
async def test_a_large_window_survives_a_failed_start_and_a_stop(make_server, connect):
    """A worker prepares its memory, and must have finished when the process ends."""
    server = make_server(jetstream=True)
    nc = await connect(server)
    await add_stream(nc)
    await nc.close()
    chance = random.Random(1)
    stored = Publisher(server).check(with_duplicates(chance, 0, 320_000), 0)
    server.kill()
    failed = subprocess.run([*server.argv(), "-P", server.directory / "missing/pid"], capture_output=True, text=True, timeout=120)
    assert failed.returncode == 1 and "missing/pid" in failed.stderr, failed.stderr
    for _ in range(2):
        stored = Publisher(server.start()).check(with_duplicates(chance, stored, 20_000) + chance.sample(range(1, stored + 1), 10_000), stored)
        assert server.stop() == 0


async def publish_until_acknowledged(js, payload):
    """A number stands for a payload of 30,000 bytes."""
    data = payload if isinstance(payload, bytes) else b"%030000d" % payload

    async def attempt():
        try:
            return await verdict(js, data)
        except (*RETRIED, ServiceUnavailableError):
            return None
    return await harness.eventually(attempt, bool, f"a PubAck for the payload that ends in {data[-8:]}", seconds=90)


@pytest.mark.store_files
async def test_every_replica_knows_the_payloads_also_after_an_install(make_server, connect):
    three = Nodes(make_server).start()
    nc = await connect(three[0])
    js = await add_stream(nc, num_replicas=3)
    await lead_at(nc, "n0")
    three[2].kill()
    wipe(three[2])
    for number in range(1, 201):  # more than the journal holds
        assert (await publish_until_acknowledged(js, number))[0] == number
    three.ready([three[2].start()])
    await all_current(nc)
    assert varz(three[2])["counters"]["raft_installs"] > 0
    for new, name in enumerate(("n2", "n1", "n0"), 201):
        await lead_at(nc, name)
        assert (await publish_until_acknowledged(js, new))[0] == new
        for number in (1, 100, *range(198, new + 1)):
            assert await publish_until_acknowledged(js, number) == (number, True)


@pytest.mark.timeout(600)
@pytest.mark.bulk
@pytest.mark.store_files
async def test_a_large_window_is_installed_and_survives_the_crash_of_its_leader(make_server, connect):
    """Above 256,000 entries a window lies in slabs."""
    three = Nodes(make_server, journal="slot_size: 4MB, slot_count: 4").start()
    nc = await connect(three[1])
    await add_stream(nc, num_replicas=3)
    await lead_at(nc, "n0")
    three[2].kill()
    wipe(three[2])
    chance = random.Random(1)
    stored = Publisher(three[0]).check(with_duplicates(chance, 0, 320_000), 0)
    three.ready([three[2].start()])
    await all_current(nc)
    assert varz(three[2])["counters"]["raft_installs"] > 0
    three[0].kill()
    assert await publish_until_acknowledged(nc.jetstream(timeout=5), b"%0128d" % stored) == (stored, True)
    for name in ("n2", "n1"):
        await lead_at(nc, name)
        assert await publish_until_acknowledged(nc.jetstream(timeout=5), b"%0128d" % 1) == (1, True)
        stored = Publisher(three[name]).check(with_duplicates(chance, stored, 20_000) + chance.sample(range(1, stored + 1), 10_000), stored)


def test_the_command_line_sets_the_window_and_sends_equal_payloads_to_one_partition(run):
    good(run("station", "add", "readings", "--dedup-content", "1d", "--partitions", "3"))
    good(run("station", "add", "readings", "--dedup-content", "24h", "--partitions", "3"))
    assert "2 stored, 3 already stored (same id or payload)" in good(run("produce", "readings", input="a\na\nb\na\nb\n"))
    good(run("station", "set", "readings", "-y", "--max-age", "2h"))
    info = good(run("station", "info", "readings"))
    assert "stored only once within 24h0m0s" in info and "by the stage duplicate_content" in info
    good(run("station", "set", "readings", "--dedup-content", "0s"))
    assert [ack.get("duplicate") for ack in lines(run("produce", "readings", "--json", input="a\n" * 6))] == [None] * 6
    bad(run("station", "set", "readings", "--dedup-content", "1ms"), 2, "100ms to 366d")


LEVEL1_IDS = 1500


def id_header(number):
    return {"Nats_Msg_Id": f"id-{number}"}


async def write_level1_store(binary, archive):
    """Older ids are in the state store, the newest ones only in the journal. The window is 200 years."""
    with tempfile.TemporaryDirectory() as directory:
        server = harness.Server(directory, jetstream=True, config=SMALL_JOURNAL, binary=binary).start()
        nc = await nats.connect(server.url())
        js = await add_stream(nc, None, duplicate_window=200 * 365 * 86400, max_msgs=10)
        for number in range(1, LEVEL1_IDS + 1):
            await verdict(js, b"." * 4000, **id_header(number))
        await nc.close()
        server.kill()
        with tarfile.open(archive, "w:xz") as tar:
            tar.add(server.store, "store")


async def test_ids_in_a_store_of_level_1_are_honoured_before_and_after_their_conversion(make_server, connect, tmp_path):
    unpack(STORES / "ids/0.1.0-level1.tar.xz", tmp_path / "server0")
    server = make_server(jetstream=True, config=SMALL_JOURNAL)
    numbers = [*range(1, LEVEL1_IDS, 7), LEVEL1_IDS]
    for _ in range(2):
        js = (await connect(server)).jetstream(timeout=30)
        assert await asyncio.gather(*(verdict(js, b"", **id_header(n)) for n in numbers)) == [(n, True) for n in numbers]
        for _ in range(60):  # more than the journal holds, so that there are checkpoints
            await verdict(js, b"." * 90_000)
        server.again()
    assert "[ERR]" not in server.log_text()


if __name__ == "__main__":
    asyncio.run(write_level1_store(Path(sys.argv[1]), sys.argv[2]))


@pytest.mark.store_files
async def test_a_restored_delayed_job_is_compressed_and_its_payload_is_a_duplicate(make_server, connect, tmp_path):
    origin, restored = make_server(jetstream=True), make_server(jetstream=True)
    payload = "the same words " * 100
    good(thebes("queue", "add", "jobs", "--compression", "s2", "--dedup-content", "1h", "--server", origin.url()))
    good(thebes("job", "add", "jobs", payload, "--delay", "3d", "--server", origin.url()))
    good(thebes("backup", tmp_path / "backup", "--server", origin.url()))
    good(thebes("restore", tmp_path / "backup", "--server", restored.url()))

    nc = await connect(restored)
    assert json.loads((await nc.request("jobs", payload.encode(), timeout=30)).data).get("duplicate")
    good(thebes("job", "retry", "jobs", "--all", "--state", "delayed", "--server", restored.url()))
    job = await nc.request("$JS.API.CONSUMER.MSG.NEXT.jobs$1.workers", b"1", timeout=30, old_style=True)
    assert job.data == payload.encode()
    restored.stop()
    assert not any(job.data in path.read_bytes() for path in restored.store.rglob("*") if path.is_file())
