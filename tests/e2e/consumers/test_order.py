# SPDX-License-Identifier: Apache-2.0
"""Order by key in consumer groups."""
import asyncio
import json
import random

import nats
import pytest

from support.cli_run import bad, good, lines
from support.harness import eventually
from support.replicas import Nodes, all_current, lead_at, publish, request
from test_dedup import Publisher
from test_restore import backup, restore

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

HOUR = 3600 * 10**9


async def put_consumer(nc, by="subject", **config):
    config = {"durable_name": "g", "ack_policy": "explicit", "ack_wait": HOUR, "metadata": {"thebes.ordered_by": by} if by else {}, **config}
    return await request(nc, "CONSUMER.CREATE.S.g", {"stream_name": "S", "config": config}, timeout=30)


async def prepare(nc, messages, stream=None, **config):
    """Publishes messages such as "a1", whose first letter is the last token of the subject."""
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s.*"], **(stream or {}))
    assert "error" not in await put_consumer(nc, **config)
    for text in messages.split():
        await publish(js, f"s.{text[0]}", text, timeout=10)
    return js


async def pull(nc, batch=1000, **body):
    """Returns the messages of one pull request by their payload; without `body` those that can be delivered now."""
    inbox = await nc.subscribe(nc.new_inbox())
    await nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.g", json.dumps({"batch": batch, **(body or {"no_wait": True})}).encode(), reply=inbox.subject)
    got = {}
    while len(got) < batch and (m := await inbox.next_msg(timeout=30)).reply:
        got[m.data.decode()] = m
    await inbox.unsubscribe()
    return got


async def expect(nc, names):
    """Waits for exactly these messages, and checks that no other can be delivered."""
    got = {}
    while len(got) < len(names.split()):
        got |= await pull(nc, 1, expires=HOUR)
    got |= await pull(nc)
    assert sorted(got) == sorted(names.split())
    return got


async def ack(m, word=b"+ACK"):
    await m._client.request(m.reply, word, timeout=30)


async def test_a_key_waits_for_its_message_while_other_keys_go_on(nc):
    await prepare(nc, "a1 a2 b1 a3 b2 c1")
    got = await pull(nc, expires=HOUR)  # ends early
    assert list(got) == ["a1", "b1", "c1"]
    info = await request(nc, "CONSUMER.INFO.S.g")
    assert (info["num_ack_pending"], info["num_pending"], info["delivered"]["consumer_seq"]) == (3, 3, 3)
    await ack(got["b1"])
    await ack(got["a1"], b"-NAK")
    got = await expect(nc, "a1 b2")
    assert (got["a1"].metadata.num_delivered, got["b2"].metadata.num_delivered) == (2, 1)
    await ack(got["a1"], b"+TERM")
    await (await expect(nc, "a2"))["a2"].ack()
    assert list(await pull(nc)) == ["a3"]  # waits for the ack in flight


async def test_a_key_goes_on_when_its_message_is_given_up_or_removed(nc):
    js = await prepare(nc, "a1 a2 a3 a4 a5", max_deliver=1)
    await ack((await expect(nc, "a1"))["a1"], b"-NAK")
    await expect(nc, "a2")
    await js.delete_msg("S", 3)
    await expect(nc, "")
    await js.purge_stream("S", seq=3)
    await expect(nc, "a4")


async def test_a_header_is_the_key_and_messages_without_it_are_not_ordered(nc):
    js = await prepare(nc, "", by="header:Customer")
    for text, subject, customer in (("x1", "s.a", "x"), ("x2", "s.b", "x"), ("y1", "s.a", "y"), ("n1", "s.a", None), ("n2", "s.a", None)):
        await js.publish(subject, text.encode(), headers={"Customer": customer} if customer else None)
    await ack((await expect(nc, "x1 y1 n1 n2"))["x1"])
    await expect(nc, "x2")


async def test_held_messages_do_not_count_against_max_ack_pending(nc):
    await prepare(nc, "a1 a2 a3 b1 c1", max_ack_pending=2)
    got = await pull(nc)
    assert list(got) == ["a1", "b1"]
    await ack(got["a1"])
    assert list(await pull(nc)) == ["a2"]
    await ack(got["b1"])
    assert list(await pull(nc)) == ["c1"]


async def test_another_key_passes_50000_held_messages(server, nc):
    js = await prepare(nc, "")
    await asyncio.to_thread(Publisher(server).check, range(1, 50_002), 0)
    await js.publish("s.b", b"b1")
    got = await pull(nc)
    assert list(got) == [f"{1:0128}", "b1"]
    assert await pull(nc) == {}  # a request that must not wait is answered
    await ack(got[f"{1:0128}"])
    await expect(nc, f"{2:0128}")


async def test_a_resent_dead_letter_waits_for_its_key_and_goes_before_held_messages(nc):
    await prepare(nc, "a1 a2 a3", {"metadata": {"thebes.dead_letters": "on"}})
    await ack((await expect(nc, "a1"))["a1"], b"+TERM")
    second = (await expect(nc, "a2"))["a2"]
    assert (await request(nc, "DLS.RESEND.S", {"id": 1}))["success"]
    await expect(nc, "")
    await ack(second)
    await ack((await expect(nc, "a1"))["a1"])
    await expect(nc, "a3")


async def test_a_restored_backup_keeps_the_order_and_knows_its_payloads(server, nc, tmp_path):
    js = await prepare(nc, "a1 a2 a3 b1", {"metadata": {"thebes.dedup_content": "1h"}})
    got = await expect(nc, "a1 b1")
    await ack(got["b1"])
    await asyncio.to_thread(backup, server, "S", tmp_path / "backup")
    await js.delete_stream("S")
    await asyncio.to_thread(restore, server, tmp_path / "backup")
    repeated = await js.publish("s.b", b"a2")
    assert (repeated.seq, repeated.duplicate) == (2, True)
    await expect(nc, "")
    await ack(got["a1"])
    await expect(nc, "a2")


async def test_order_can_be_turned_on_and_off_for_a_running_group(nc):
    await prepare(nc, "a1 a2 a3 a4", by=None)
    got = await pull(nc, 2)
    await put_consumer(nc)
    await ack(got["a1"])
    await expect(nc, "")
    await ack(got["a2"])
    await expect(nc, "a3")
    await put_consumer(nc, None)
    await expect(nc, "a4")


async def test_a_push_consumer_is_ordered_too(nc):
    pushed = await nc.subscribe("pushed")
    await prepare(nc, "a1 a2 b1", deliver_subject="pushed")
    first = [await pushed.next_msg(timeout=30) for _ in range(2)]
    assert [m.data for m in first] == [b"a1", b"b1"]
    await ack(first[0])
    assert (await pushed.next_msg(timeout=30)).data == b"a2"


@pytest.mark.parametrize("config", [{"by": "key"}, {"by": "header:"}, {"by": "header:a b"}, {"by": "header:" + "x" * 256}, {"by": 1},
                                    {"ack_policy": "all"}, {"metadata": {"thebes.order": "subject"}}])
async def test_bad_settings_are_refused(nc, config):
    await nc.jetstream(timeout=30).add_stream(name="S")
    assert "metadata thebes.order" in (await put_consumer(nc, **config))["error"]["description"]


@pytest.mark.parametrize("retention", ["limits", "workqueue"])
@pytest.mark.store_files
async def test_order_survives_crashes_and_checkpoints(make_server, connect, retention):
    server = make_server(jetstream=True, config="max_payload: 100KB\njournal { slot_size: 1MB, slot_count: 4 }")
    nc = await connect(server)
    await prepare(nc, "a1 a2 b1 b2 a3 b3 c1", {"retention": retention})
    got = await expect(nc, "a1 b1 c1")
    await ack(got["b1"])
    nc = await connect(server.again())
    second = (await expect(nc, "b2"))["b2"]
    await nc.request(got["c1"].reply, b"+ACK", timeout=30)  # its record has the delivery of b2 too
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="FILL", max_msgs=1)
    for _ in range(60):  # more than the journal holds
        await js.publish("FILL", b"." * 90_000)
    await js.publish("s.a", b"a4")
    nc = await connect(server.again())
    await expect(nc, "")
    await nc.request(got["a1"].reply, b"+ACK", timeout=30)
    await nc.request(second.reply, b"-NAK", timeout=30)
    await expect(nc, "a2 b2")


async def test_members_see_each_key_in_order_across_naks_time_outs_and_leaders(make_server, connect):
    three = Nodes(make_server).start()
    clients = [await connect(node) for node in three]
    keys, each = "abcdef", 12
    await prepare(clients[0], " ".join(f"{key}{n}" for n in range(each) for key in keys), {"num_replicas": 3}, ack_wait=300 * 10**6)
    await all_current(clients[0])
    chance, acked, faults = random.Random(1), {key: set() for key in keys}, []
    delivered = {}  # the number of deliveries of each message

    async def member(nc):
        inbox = await nc.subscribe(nc.new_inbox())
        while True:
            await nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.g", b'{"batch":3,"expires":200000000}', reply=inbox.subject)
            try:
                m = await inbox.next_msg(timeout=0.3)
            except nats.errors.TimeoutError:
                continue
            if not m.reply:
                continue
            key, number = m.data.decode()[0], int(m.data[1:])
            if not acked[key] >= set(range(number)):
                faults.append((key, number, sorted(acked[key])))
            delivered[key, number] = m.metadata.num_delivered
            fate = chance.random()
            if fate < 0.15:
                await m.nak()
            elif fate > 0.2:
                acked[key].add(number)
                await m.ack()

    async def progress():
        return sum(map(len, acked.values()))

    members = [asyncio.create_task(member(nc)) for nc in clients]
    try:
        for goal, leader in ((15, "n0"), (30, "n1"), (45, "n2")):
            await eventually(progress, lambda count, goal=goal: count >= goal, f"{goal} acks")
            await lead_at(clients[0], leader)
        await eventually(progress, lambda count: count == len(keys) * each, "all acks")
    finally:
        for task in members:
            task.cancel()
    assert faults == [] and max(delivered.values()) > 1


async def test_order_survives_a_change_of_leader(make_server, connect):
    three = Nodes(make_server).start()
    nc = await connect(three[0])
    await prepare(nc, "a1 a2 b1 b2 a3", {"num_replicas": 3})
    await lead_at(nc, "n0")
    got = await expect(nc, "a1 b1")
    await ack(got["b1"])
    await lead_at(nc, "n1")
    await expect(nc, "b2")
    await ack(got["a1"])
    await expect(nc, "a2")


def test_the_command_line_produces_and_consumes_by_key(run):
    good(run("station", "add", "orders", "--partitions", "3"))
    for group in ("ship", "ship", "run"):
        good(run("group", "add", "orders", group, "--ordered-by", "key"))
    bad(run("group", "add", "orders", "ship", "--ordered-by", "subject"), 1, "other settings")
    bad(run("group", "add", "orders", "x", "--ordered-by", "colour"), 2, "header:NAME")
    bad(run("produce", "orders", "x", "--key", ""), 2, "--key")
    partitions = {"a": 1, "customer-7": 3, "hello": 3, "four": 3, "abc": 1}  # by mmh3.hash(key, 31, signed=False) % 3 + 1, as in the SDKs
    for key, partition in partitions.items():
        acks = lines(run("produce", "orders", "--key", key, "--json", input="".join(f"{key} {n}\n" for n in range(4))))
        assert {a["stream"] for a in acks} == {f"orders${partition}"}
    good(run("group", "reset", "orders", "ship", "--from", "first", "-y"))
    assert lines(run("group", "info", "orders", "ship", "--json"))[0]["ordered_by"] == "header:Thebes-Key"
    for words in (("--group", "ship", "--null"), ("--group", "run", "--exec", "cat; echo")):
        out = good(run("consume", "orders", *words)).replace("\0", "\n").splitlines()
        assert {key: [line for line in out if line.split()[0] == key] for key in partitions} == {key: [f"{key} {n}" for n in range(4)] for key in partitions}
    good(run("group", "set", "orders", "ship", "--ordered-by", "none"))
    assert "ordered by" not in good(run("group", "info", "orders", "ship"))
