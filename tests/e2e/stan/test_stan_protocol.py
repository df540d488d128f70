# SPDX-License-Identifier: Apache-2.0
"""What Thebes has in common with nats-streaming-server 0.25.6, on which these tests pass too."""
import asyncio
import time

import pytest

from stan_wire import FIRST, LAST, NEW_ONLY, SEQUENCE, TIME_DELTA, Client, encode, refusal
from support.harness import eventually

REPLACED = "client has been replaced or is no longer registered"


async def test_invalid_requests_get_the_errors_of_the_protocol(streaming, join):
    me = await join(streaming(), "me")
    assert (me.answer[8], me.answer[9], me.answer[10]) == (5, 88, 1)
    await me.publish("foo")
    sub = await me.subscribe("foo")
    good = {1: "me", 2: "foo", 4: "_INBOX.x", 5: 1, 6: 1}
    cases = [
        ("discover", b"\xff", "stan: invalid connection request"),
        ("discover", {1: "a"}, "stan: invalid connection request"),
        ("discover", {1: "a.b", 2: "_INBOX.x"}, "stan: invalid clientID: only alphanumeric and `-` or `_` characters allowed"),
        ("discover", {2: "_INBOX.x"}, "stan: invalid clientID: only alphanumeric and `-` or `_` characters allowed"),
        ("discover", {1: "me", 2: "_INBOX.x"}, "stan: clientID already registered"),
        ("pub", b"\x0a\x7f", "stan: invalid publish request"),
        ("pub", {2: 5}, "stan: invalid publish request"),
        ("pub", {1: "me", 3: "foo"}, "stan: invalid publish request"),
        ("pub", {1: "nobody", 2: "g", 3: "foo"}, "stan: invalid publish request"),
        ("pub", {1: "me", 2: "g", 3: "foo", 6: "other"}, "stan: invalid publish request"),
        *(("pub", {1: "me", 2: "g", 3: name}, "stan: invalid publish request") for name in ("", "a.*", "a>", "a/b", "a..b", ".a", "a.")),
        ("pub", {1: "me", 2: "g", 3: "foo"}, None),
        ("pub", encode({2: "g", 3: "foo", 6: me.conn_id, 99: "unknown field"}), None),
        ("sub", b"\xff", "stan: invalid subscription request"),
        ("sub", {**good, 1: ""}, "stan: clientID missing"),
        ("sub", {**good, 6: 0}, "stan: invalid ack wait time, should be >= 1s"),
        ("sub", {**good, 6: -1}, "stan: invalid ack wait time, should be >= 1s"),
        ("sub", {**good, 5: 0}, "stan: invalid MaxInflight, should be >= 1"),
        ("sub", {**good, 10: 5}, "stan: invalid start position"),
        ("sub", {**good, 2: "foo.>"}, "stan: invalid subject"),
        ("sub", {**good, 1: "nobody"}, "stan: unknown clientID"),
        ("sub", {**good, 3: "q", 7: "a:b"}, "stan: durable name of a durable queue subscriber can't contain the character ':'"),
        ("sub", {**good, 5: 2**31 - 1, 6: 2**31 - 1, 10: SEQUENCE, 11: 2**64 - 1}, None),
        ("sub", {**good, 10: TIME_DELTA, 12: 2**63 - 1}, None),
        ("unsub", b"\xff", "stan: invalid unsubscribe request"),
        ("subclose", b"\xff", "stan: invalid unsubscribe request"),
        ("unsub", {1: "me", 2: "bar", 3: sub.ack_inbox}, "stan: unknown channel"),
        ("unsub", {1: "me", 2: "foo", 3: "none"}, "stan: invalid subscription"),
        ("unsub", {1: "nobody", 2: "foo", 3: sub.ack_inbox}, "stan: unknown clientID"),
        ("subclose", {1: "me", 2: "foo", 3: sub.inbox.subject}, None),
        ("close", b"\xff", "stan: invalid close request"),
        ("close", {1: "nobody"}, "stan: unknown clientID"),
    ]
    error_fields = {"discover": 5, "pub": 2, "sub": 3, "unsub": 3, "subclose": 3, "close": 1}
    for verb, body, error in cases:
        assert await refusal(me.request(verb, body, error_fields[verb], ".foo" if verb == "pub" else "")) == error, (verb, body)
    await me.close()
    assert await refusal(me.ping()) == REPLACED


async def test_subscriptions_begin_at_their_start_position(streaming, join):
    me = await join(streaming("-mm", "4"), "me")
    on_empty = [await me.subscribe("Foo:1", start, seq=7) for start in (NEW_ONLY, LAST, TIME_DELTA, SEQUENCE, FIRST)]
    began_ns = time.time_ns()
    await me.publish("Foo:1", b"first", reply="answer.here")
    for sub in on_empty:
        message = await sub.next()
        assert message[:4] == (1, "Foo:1", "answer.here", b"first") and not message.redelivered
        assert began_ns - 10**9 < message.time_ns < time.time_ns() + 10**9
    await me.fill("Foo:1", 5)
    cases = [(7, NEW_ONLY, {}), (6, LAST, {}), (3, FIRST, {}), (5, SEQUENCE, {"seq": 5}), (3, SEQUENCE, {"seq": 0}), (7, SEQUENCE, {"seq": 100}),
             (3, TIME_DELTA, {"delta_ns": 10**13}), (7, TIME_DELTA, {"delta_ns": -10**13}), (7, TIME_DELTA, {})]
    subs = [await me.subscribe("Foo:1", start, **options) for _, start, options in cases]
    early = {i: (await sub.next()).seq for i, sub in enumerate(subs) if cases[i][0] < 7}
    await me.publish("Foo:1")
    assert [early.get(i) or (await sub.next()).seq for i, sub in enumerate(subs)] == [first for first, _, _ in cases]


async def test_max_in_flight_stalls_and_ack_wait_redelivers_in_order(streaming, join):
    me = await join(streaming(), "me")
    await me.fill("foo", 5)
    patient = await me.subscribe("foo", in_flight=2)
    assert await patient.take(2, ack=False) == [1, 2] and await patient.is_quiet()
    await patient.ack(2)
    assert await patient.take(1, ack=False) == [3] and await patient.is_quiet()
    sub = await me.subscribe("foo", in_flight=2, ack_wait=1)
    got = [await sub.next() for _ in range(4)]
    assert [(m.seq, m.redelivered, m.redeliveries) for m in got] == [(1, False, 0), (2, False, 0), (1, True, 1), (2, True, 1)]


async def test_durable_subscription_resumes_with_its_unacknowledged_messages(streaming, join):
    server = streaming()
    me = await join(server, "me")
    await me.fill("foo", 5)
    sub = await me.subscribe("foo", durable="d", in_flight=4)
    assert await sub.take(4, ack=False) == [1, 2, 3, 4]
    assert await refusal(me.subscribe("foo", durable="d")) == "stan: duplicate durable registration"
    assert await (await (await join(server, "other")).subscribe("foo", durable="d")).take(1) == [1]
    await sub.ack(2)
    assert await sub.take(1, ack=False) == [5]
    await me.close()
    me = await join(server, "me")
    await me.publish("foo")
    sub = await me.subscribe("foo", NEW_ONLY, durable="d")
    got = [await sub.next(ack=True) for _ in range(5)]
    assert [(m.seq, m.redelivered) for m in got] == [(1, True), (3, True), (4, True), (5, True), (6, False)]
    await sub.unsubscribe()
    assert await (await me.subscribe("foo", SEQUENCE, seq=2, durable="d")).take(1) == [2]


async def test_queue_group_shares_messages_and_takes_over_those_of_a_member_that_leaves(streaming, join):
    server = streaming()
    a, b = await join(server, "a"), await join(server, "b")
    first, second = await a.subscribe("foo", queue="q", in_flight=1), await b.subscribe("foo", NEW_ONLY, queue="q", in_flight=3)
    await a.fill("foo", 5)
    held = await first.take(1, ack=False)
    assert sorted(held + await second.take(3, ack=False)) == [1, 2, 3, 4] and await first.is_quiet()
    await a.close()
    message = await second.next()
    assert ([message.seq], message.redelivered) == (held, True)
    await second.close()
    assert await (await b.subscribe("foo", queue="q")).take(5) == [1, 2, 3, 4, 5]


async def test_durable_queue_group_lasts_until_its_last_member_unsubscribes(streaming, join):
    server = streaming()
    a, b = await join(server, "a"), await join(server, "b")
    await a.fill("foo", 2)
    first = await a.subscribe("foo", queue="q", durable="d")
    assert await first.take(2) == [1, 2]
    await (await b.subscribe("foo", queue="q", durable="d")).unsubscribe()
    await first.close()
    await a.publish("foo")
    second = await b.subscribe("foo", queue="q", durable="d")
    assert await second.take(1) == [3]
    await second.unsubscribe()
    assert await (await a.subscribe("foo", queue="q", durable="d")).take(1) == [1]


async def test_silent_client_is_replaced(streaming, join):
    server = streaming()
    old = await join(server, "me", answers_heartbeats=False)
    await old.publish("foo")
    await (await old.subscribe("foo", durable="d")).next()
    new = await join(server, "me")
    assert await refusal(old.ping()) == REPLACED
    assert await refusal(old.publish("foo")) == "stan: invalid publish request"
    await new.ping()
    assert (await (await new.subscribe("foo", durable="d")).next()).redelivered


async def test_client_that_misses_heartbeats_is_closed(streaming, join):
    server = streaming("-hbi", "50ms", "-hbt", "250ms", "-hbf", "20")  # the live client survives a stall of 6 s
    alive, silent = await join(server, "alive"), await join(server, "silent", answers_heartbeats=False)
    await eventually(lambda: refusal(silent.ping()), lambda error: error == REPLACED, "the end of the silent client", pause=0.1)
    await alive.ping()


async def test_limits_of_channels(streaming, join):
    limits = 'max_channels: 3, max_subs: 2, max_msgs: 5, channels: { "few.>": { max_msgs: 2 }, "few.subs": { max_subs: 1 } }'
    me = await join(streaming(config=f"streaming {{ replace_durable: true, store_limits {{ {limits} }} }}"), "me")
    for channel in ("many", "few.messages", "few.subs"):
        await me.fill(channel, 6)
    assert await refusal(me.publish("fourth")) == await refusal(me.subscribe("fourth")) == "too many channels"
    assert [(await (await me.subscribe(channel)).next()).seq for channel in ("many", "few.messages", "few.subs")] == [2, 5, 5]
    assert await refusal(me.subscribe("few.subs")) == "too many subscriptions per channel"
    await me.subscribe("many", durable="d")
    await (await me.subscribe("many", durable="d")).close()
    assert await refusal(me.subscribe("many")) == "too many subscriptions per channel"


@pytest.mark.bulk
async def test_unused_channel_is_deleted(streaming, join):
    me = await join(streaming("-mi", "1s", "-mc", "2"), "me")
    await me.publish("used")
    await me.subscribe("used")
    await me.publish("unused")
    await eventually(lambda: refusal(me.publish("third")), lambda error: error is None, "room for a channel", pause=0.1)
    await asyncio.sleep(2)
    assert await (await me.subscribe("used")).take(1) == [1]


async def test_clients_and_subscriptions_survive_a_crash(streaming, join, connect):
    server = streaming()
    me = await join(server, "me", allow_reconnect=True, reconnect_time_wait=0.05, max_reconnect_attempts=-1)
    plain, durable = await me.subscribe("foo"), await me.subscribe("foo", durable="d")
    await me.fill("foo", 2)
    assert await plain.take(2) == await durable.take(2) == [1, 2]
    await durable.close()
    await me.publish("other")
    server.again()
    await Client(await connect(server), "probe").connect()
    await eventually(lambda: asyncio.sleep(0, me.nc.stats["reconnects"]), lambda count: count and me.nc.is_connected, "the reconnect")
    await me.ping()
    await me.publish("foo")
    assert await plain.take(1) == await (await me.subscribe("foo", durable="d")).take(1) == [3]
