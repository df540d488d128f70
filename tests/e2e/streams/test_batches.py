# SPDX-License-Identifier: Apache-2.0
"""Atomic batches, fast batches, counters and batched direct gets (docs/use/batches.md)."""
import asyncio
import json
import random
import subprocess

import pytest

from support import harness
from support.batching import SECONDS, Fast, atomic, code, create, direct, marks, send, seqs
from support.harness import eventually, nth_seq
from support.replicas import RETRIED, Nodes, lead_at, leader_of, request, stream_info

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


@pytest.fixture(scope="module")
def server(module_path):
    """One server for the tests that do not stop it; each has streams of its own."""
    shared = harness.Server(module_path, jetstream=True).start()
    yield shared
    shared.end()
    assert "runtime error:" not in shared.log_text() and "Sanitizer" not in shared.log_text(), shared.log_text()[-5000:]


async def count(nc, name):
    return (await stream_info(nc, name))["state"]["messages"]


def incr(by):
    return {"Nats-Incr": str(by)}


async def test_an_atomic_batch_is_invisible_until_its_commit(nc):
    info = await create(nc, "A", allow_atomic=True)
    assert info["config"]["metadata"]["_nats.req.level"] == "2"
    assert await send(nc, "A.a", b"1", marks("b", 1)) is None
    assert (await send(nc, "A.single"))["seq"] == nth_seq(1)
    assert await send(nc, "A.b", b"2", marks("b", 2)) is None
    assert await count(nc, "A") == 1
    assert await send(nc, "A.c", b"", marks("b", 3, "eob")) == {"stream": "A", "seq": nth_seq(3), "batch": "b", "count": 2}
    messages, _ = await direct(nc, "A", seq=nth_seq(2), batch=9)
    assert [(m.data, m.headers.get("Nats-Batch-Commit")) for m in messages] == [(b"1", None), (b"2", "1")]


async def test_a_batch_of_the_largest_size_is_stored_and_a_larger_one_is_not(nc):
    await create(nc, "L", allow_atomic=True)
    assert (await atomic(nc, [("L.a", bytes(2000), {})] * 1000))["count"] == 1000
    assert code(await atomic(nc, [("L.a", b"", {})] * 1001)) == 10199
    assert code(await atomic(nc, [("L.a", bytes(1_000_000), {})] * 17)) == 10199
    assert await count(nc, "L") == 1000


async def test_one_refused_message_refuses_the_batch(nc):
    await create(nc, "R", allow_atomic=True, allow_rollup_hdrs=True, discard="new", max_msgs=3)
    await send(nc, "R.old", headers={"Nats-Msg-Id": "old"})
    first = ("R.a", b"", {"Nats-Msg-Id": "new"})
    for subject, headers, expected in [
        ("R.b", {"Nats-Msg-Id": "old"}, 10201), ("R.b", {"Nats-Msg-Id": "new"}, 10201),
        ("R.old", {"Nats-Expected-Last-Subject-Sequence": "0"}, 10071), ("R.a", {"Nats-Expected-Last-Subject-Sequence": "0"}, 10164),
        ("R.b", {"Nats-Expected-Last-Sequence": "1"}, 10071), ("R.b", {"Nats-Expected-Last-Msg-Id": "old"}, 10177),
        ("R.a", {"Nats-Rollup": "sub"}, 10111), ("R.b", {"Nats-Rollup": "all"}, 10111),
        ("R.b", {"Nats-Required-Api-Level": "99"}, 10185), ("R.b", incr(1), 10168),
    ]:
        assert code(await atomic(nc, [first, (subject, b"", headers)])) == expected, headers
    assert code(await atomic(nc, [first, ("R.b", b"", {}), ("R.c", b"", {})])) == 10077
    assert await count(nc, "R") == 1
    assert (await atomic(nc, [first, ("R.old", b"", {"Nats-Expected-Last-Subject-Sequence": "1"})]))["seq"] == 3


async def test_the_schema_checks_each_message_of_a_batch(nc):
    added = await request(nc, "SCHEMA.ADD.number", {"schema_type": "json", "content": '{"type":"integer"}'})
    assert "error" not in added, added
    await create(nc, "V", allow_atomic=True, metadata={"thebes.schema": "number"})
    assert code(await atomic(nc, [("V.a", text, {}) for text in (b"1", b"no", b"3")])) == 15100
    assert (await atomic(nc, [("V.a", text, {}) for text in (b"1", b"2")], commit="eob"))["seq"] == 2


async def test_open_batches_are_limited_and_a_gap_abandons_one_with_an_advisory(nc):
    await create(nc, "G", allow_atomic=True)
    advisories = await nc.subscribe("$JS.EVENT.ADVISORY.STREAM.BATCH_ABANDONED.G")
    answers = await asyncio.gather(*[send(nc, "G.a", headers=marks(f"b{n}", 1)) for n in range(51)])
    assert answers[:50] == [None] * 50 and code(answers[50]) == 10210
    assert code(await send(nc, "G.a", headers=marks("b7", 3, "1"))) == 10176
    advisory = json.loads((await advisories.next_msg(timeout=SECONDS)).data)
    assert (advisory["batch"], advisory["reason"]) == ("b7", "incomplete")


async def test_the_limits_of_batches_are_settings(make_server, connect):
    limits = 'jetstream { limits { batch { max_msgs: 3, max_inflight_per_stream: 2, max_inflight_total: 3, timeout: "1h" } } }'
    nc = await connect(make_server(config=limits, jetstream=True))
    for name in "AB":
        await create(nc, name, allow_atomic=True)
    assert (await atomic(nc, [("A.a", b"", {})] * 3))["count"] == 3
    assert code(await atomic(nc, [("A.a", b"", {})] * 4)) == 10199
    opened = [await send(nc, f"{name}.a", headers=marks(f"b{n}", 1)) for n, name in enumerate("AAABB")]
    assert [answer and code(answer) for answer in opened] == [None, None, 10210, None, 10210]


@pytest.mark.bulk
async def test_an_idle_batch_is_abandoned(nc):
    await create(nc, "I", allow_atomic=True)
    advisories = await nc.subscribe("$JS.EVENT.ADVISORY.STREAM.BATCH_ABANDONED.I")
    await send(nc, "I.a", headers=marks("idle", 1))
    assert json.loads((await advisories.next_msg(timeout=SECONDS)).data)["reason"] == "timeout"
    assert code(await send(nc, "I.a", headers=marks("idle", 2, "1"))) == 10176


async def test_a_fast_batch_has_acks_and_ends_at_a_gap_unless_it_allows_gaps(nc):
    await create(nc, "F", allow_batched=True)
    for gaps, last, total in ("fail", 2, 2), ("ok", 5, 4):
        fast = Fast(nc, "F.a", gaps)
        await fast.send(1, Fast.START)
        assert await fast.answer() == {"type": "ack", "seq": 0, "msgs": 2}
        await fast.send(2, Fast.APPEND)
        assert await fast.answer() == {"type": "ack", "seq": 2, "msgs": 2}
        await fast.send(2, Fast.PING)
        assert await fast.answer() == {"type": "ack", "seq": 2, "msgs": 2}
        await fast.send(4, Fast.COMMIT)
        assert await fast.answer() == {"type": "gap", "last_seq": 3, "seq": 4}
        assert await fast.answer() == {"stream": "F", "seq": last, "batch": "f", "count": total}
        await fast.send(5, Fast.APPEND)
        assert code(await fast.answer()) == 10208
    fast = Fast(nc, "F.a", "fail", flow=10)
    for seq in 1, 3, 4:  # in one write, so the first is in flight when the last arrives
        await fast.send(seq, Fast.START if seq == 1 else Fast.APPEND)
    answers = [await fast.answer() for _ in range(4)]
    assert (answers[1]["type"], answers[2]["count"], code(answers[3])) == ("gap", 1, 10208)


async def test_the_last_answer_of_a_fast_batch_goes_to_the_message_that_ends_it(nc):
    await create(nc, "F", allow_batched=True)
    for seq, op in (2, Fast.COMMIT), (2, Fast.EOB), (3, Fast.APPEND), (3, Fast.PING):  # the last two after a gap
        fast = Fast(nc, "F.a", flow=10)
        await fast.send(1, Fast.START)  # in one write with the next, so it is still in flight
        await fast.send(seq, op)
        while "batch" not in json.loads((answer := await fast.sub.next_msg(timeout=SECONDS)).data):
            pass
        assert answer.subject.endswith(f".{seq}.{op}.$FI")


async def test_a_counter_adds_large_numbers_and_increments_in_flight(nc):
    await create(nc, "C", allow_msg_counter=True, allow_atomic=True, max_msgs_per_subject=1)
    acks = await asyncio.gather(*[send(nc, "C.a", headers=incr(1)) for _ in range(200)])
    assert [ack["val"] for ack in acks] == [str(n) for n in range(1, 201)]
    total = 200
    for by in 10**40, -(10**40) - 201, 1, -(10**999):
        total += by
        assert (await send(nc, "C.a", headers=incr(by)))["val"] == str(total)
    for payload, headers, expected in (b"", incr(-9 * 10**999), 10171), (b"", incr("1.5"), 10171), (b"x", incr(1), 10170), (b"", None, 10169):
        assert code(await send(nc, "C.a", payload, headers)) == expected
    await atomic(nc, [("C.b", b"", incr(2)), ("C.c", b"", incr(7)), ("C.b", b"", incr(3))])
    messages, _ = await direct(nc, "C", multi_last=["C.b", "C.c"])
    assert [m.data for m in messages] == [b'{"val":"7"}', b'{"val":"5"}']


async def test_a_counter_sums_its_sources(nc):
    for name in "EU", "US":
        await create(nc, name, allow_msg_counter=True)
    await send(nc, "EU.hits", headers=incr(5))
    await send(nc, "EU.hits", headers=incr(5))
    await request(nc, "STREAM.MSG.DELETE.EU", {"seq": 1})  # the sum does not depend on missed increments
    await send(nc, "US.hits", headers=incr(1))
    sources = [{"name": name, "subject_transforms": [{"src": f"{name}.>", "dest": "ALL.>"}]} for name in ("EU", "US")]
    await create(nc, "ALL", allow_msg_counter=True, sources=sources)
    await eventually(lambda: count(nc, "ALL"), lambda n: n == 2, "both sources")
    assert (await send(nc, "ALL.hits", headers=incr(100) | {"Nats-Counter-Sources": "{}"}))["val"] == "111"
    (last,), _ = await direct(nc, "ALL", multi_last=["ALL.hits"])
    assert sorted(json.loads(last.headers["Nats-Counter-Sources"]).values(), key=str) == [{"EU.hits": "10"}, {"US.hits": "1"}]


async def test_counters_continue_from_disk_after_a_restart_and_after_a_deletion(make_server, connect):
    server = make_server(jetstream=True)
    nc = await connect(server)
    await create(nc, "S", allow_msg_counter=True, allow_atomic=True)
    for _ in range(2):
        await atomic(nc, [(f"S.{n}", b"", incr(n)) for n in range(20)])
    server.stop()
    nc = await connect(server.start())
    await stream_info(nc)
    batch, single = await asyncio.gather(atomic(nc, [(f"S.{n}", b"", incr(n)) for n in range(20)]), send(nc, "S.7", headers=incr(1)))
    assert (batch["count"], single["val"]) == (20, "22")
    await request(nc, "STREAM.MSG.DELETE.S", {"seq": single["seq"]})
    assert (await send(nc, "S.7", headers=incr(2)))["val"] == "23"


async def test_direct_gets_return_ranges_and_last_messages(nc):
    await create(nc, "D", allow_atomic=True)
    for _ in range(3):  # message n has the subject D.(n % 3)
        await atomic(nc, [(f"D.{n % 3}", b"x", {}) for n in range(1, 403)])
    messages, end = await direct(nc, "D", seq=nth_seq(10), next_by_subj="D.1", batch=300)
    assert seqs(messages) == list(range(nth_seq(10), nth_seq(910), 3))
    assert (messages[1].headers["Nats-Num-Pending"], messages[1].headers["Nats-Last-Sequence"]) == ("397", str(nth_seq(10)))
    assert (end["Status"], end["Nats-Num-Pending"], end["Nats-Last-Sequence"]) == ("204", "99", str(nth_seq(907)))
    assert seqs((await direct(nc, "D", start_time=messages[1].headers["Nats-Time-Stamp"], batch=9, max_bytes=1))[0]) == [nth_seq(13)]
    await request(nc, "STREAM.MSG.DELETE.D", {"seq": nth_seq(1206)})
    assert seqs((await direct(nc, "D", multi_last=["D.*", "D.1"]))[0]) == [nth_seq(1203), nth_seq(1204), nth_seq(1205)]
    messages, end = await direct(nc, "D", multi_last=["D.>"], up_to_seq=nth_seq(1100), batch=2)
    assert (seqs(messages), end["Nats-Num-Pending"], end["Nats-UpTo-Sequence"]) == ([nth_seq(1098), nth_seq(1099)], "1", str(nth_seq(1100)))
    for body, status in ({"seq": nth_seq(2000), "batch": 2}, "404"), ({"multi_last": ["D.x"]}, "404"), ({"batch": 2}, "408"), (
            {"last_by_subj": "D.1", "batch": 2}, "408"), ({"multi_last": ["D.1"] * 1025}, "413"):
        assert (await direct(nc, "D", **body))[1]["Status"] == status, body


async def test_a_denied_subject_is_in_no_batch_of_a_direct_get(make_server, connect):
    server = make_server(jetstream=True, config="""authorization { users: [{user: all, password: p},
        {user: some, password: p, permissions: {publish: {deny: ["$JS.API.DIRECT.GET.S.S.secret"]}}}] }""")
    nc, limited = [await connect(server, url=server.url(user, "p")) for user in ("all", "some")]
    await create(nc, "S")
    for subject in "S.open", "S.secret", "S.open":
        await send(nc, subject)
    for body, expected, status in ({"seq": 1, "batch": 9}, [1], "403"), ({"multi_last": ["S.*"]}, [], "403"), (
            {"next_by_subj": "S.open", "batch": 9}, [1, 3], "204"):
        messages, end = await direct(limited, "S", **body)
        assert (seqs(messages), end["Status"]) == (expected, status), body


@pytest.mark.bulk
async def test_a_long_answer_waits_for_a_reader_with_a_small_buffer(make_server, connect):
    nc = await connect(make_server(jetstream=True, config="max_pending: 4MB"))
    await create(nc, "S")
    for _ in range(100):
        await send(nc, "S.a", bytes(400_000))
    assert seqs((await direct(nc, "S", seq=1, batch=100))[0]) == list(range(1, 101))


@pytest.mark.bulk
async def test_a_mirror_answers_batched_direct_gets_for_its_origin(nc):
    await create(nc, "O")
    await create(nc, "M", subjects=[], mirror={"name": "O"}, mirror_direct=True)
    for subject in "O.a", "O.b", "O.a":
        await send(nc, subject)
    await eventually(lambda: count(nc, "M"), lambda n: n == 3, "the mirror")
    assert seqs((await direct(nc, "M", seq=2, batch=5))[0]) == [2, 3]
    await request(nc, "STREAM.DELETE.O")
    assert seqs((await direct(nc, "O", multi_last=["O.*"]))[0]) == [2, 3]


@pytest.mark.bulk
async def test_batches_and_counters_work_on_every_node_and_through_kills_of_the_leader(make_server, connect):
    three = Nodes(make_server, journal="slot_size: 32MB, slot_count: 4").start()
    clients = [await connect(node) for node in three.nodes]
    await create(clients[0], "S", num_replicas=3, allow_atomic=True, allow_batched=True, allow_msg_counter=True)
    await create(clients[0], "BIG", num_replicas=3, allow_atomic=True)
    for number, nc in enumerate(clients, 1):
        assert (await atomic(nc, [("BIG.a", bytes(7000), {})] * 1000))["seq"] == number * 1000
        assert len((await direct(nc, "BIG", seq=1, batch=5000))[0]) == number * 1000
        fast = Fast(nc, "S.fast", flow=10)
        await fast.send(1, Fast.START, headers=incr(1))
        await fast.send(2, Fast.COMMIT, headers=incr(1))
        assert [(await fast.answer())["seq"] for _ in range(2)] == [0, 2 * number]
    done = []

    async def transfer(nc):
        """Repeats each batch until it is stored; a repetition is refused as a duplicate."""
        while True:
            name = f"t{len(done)}"
            try:
                ack = await asyncio.wait_for(atomic(nc, [("S.from", b"", incr(-1) | {"Nats-Msg-Id": name}), ("S.to", b"", incr(1))], f"{name}-{random.random()}"), 2)
            except RETRIED:
                ack = {"error": {"err_code": 0}}
            if code(ack) in (None, 10201):
                done.append(name)
            await asyncio.sleep(0.002)

    async def advances():
        async def transfers():
            return len(done)
        wanted = len(done) + 30
        await eventually(transfers, lambda n: n >= wanted, "more batches", seconds=120)

    task = asyncio.create_task(transfer(clients[0]))
    for victim in "n1", "n2":
        await lead_at(clients[0], victim)
        await advances()
        three[await leader_of(clients[0])].kill()
        await advances()
        three.ready([three[victim].start()])
        values = [int(json.loads(m.data)["val"]) for m in (await direct(clients[0], "S", multi_last=["S.from", "S.to"]))[0]]
        assert sum(values) == 0
    task.cancel()
    (last,), _ = await direct(clients[0], "S", multi_last=["S.to"])
    assert int(json.loads(last.data)["val"]) - len(done) in (0, 1)


def test_produce_stores_all_lines_or_none(server):
    def thebes(*words, lines=""):
        return subprocess.run([server.binary, *words, "--server", server.url()], input=lines, capture_output=True, text=True, timeout=60)

    assert thebes("station", "add", "transfers", "--partitions", "2").returncode == 0
    assert "--batches atomic" in thebes("produce", "transfers", "--atomic", lines="a\n").stderr
    assert thebes("station", "set", "transfers", "--batches", "atomic").returncode == 0
    words = "produce", "transfers", "--atomic", "--key", "k", "--id-prefix", "t"
    assert thebes(*words, lines="a\nb\n").stdout == "2 stored, last sequence 2\n"
    again = thebes(*words, lines="a\nb\nc\n")
    assert again.returncode == 1 and "nothing was stored" in again.stderr and "duplicate" in again.stderr
    assert thebes("station", "add", "hits", "--counters").returncode == 0
    assert json.loads(thebes("produce", "hits", "", "-H", "Nats-Incr: 4", "--json").stdout)["val"] == "4"
