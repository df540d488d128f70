# SPDX-License-Identifier: Apache-2.0
"""Consumers while their stream, their configuration or other consumers change."""
import asyncio
import json
import signal

import pytest

from support.harness import eventually

pytestmark = pytest.mark.jetstream

SECOND = 10**9


async def ask(nc, subject, **body):
    return json.loads((await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=10)).data)


async def stream(nc, count, subject="s.a", **config):
    assert "error" not in await ask(nc, "STREAM.CREATE.S", name="S", subjects=["s.>"], **config)
    for _ in range(count):
        await nc.request(subject, b"", timeout=10)


async def consumer(nc, name="c", **config):
    """Returns the error code, or 0."""
    config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": 60 * SECOND, **config}
    answer = await ask(nc, f"CONSUMER.DURABLE.CREATE.S.{name}", stream_name="S", config=config)
    return answer.get("error", {}).get("err_code", 0)


async def pull(nc, **request):
    """Returns the subscription that receives the pulled messages."""
    sub = await nc.subscribe(nc.new_inbox())
    await nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.c", json.dumps(request).encode(), reply=sub.subject)
    return sub


async def take(sub, count):
    """Fetches this number of messages and returns stream sequence and delivery count of each."""
    replies = [(await sub.next_msg(timeout=5)).reply.split(".") for _ in range(count)]
    return [(int(reply[5]), int(reply[4])) for reply in replies]


async def update(nc):
    await consumer(nc, max_ack_pending=5)


async def delete(nc):
    await ask(nc, "STREAM.MSG.DELETE.S", seq=1)


async def purge(nc):
    await ask(nc, "STREAM.PURGE.S", seq=2)


@pytest.mark.parametrize("change", [update, delete, pytest.param(purge, marks=pytest.mark.thebes)])
async def test_a_pull_that_waits_for_room_goes_on_when_there_is(nc, change):
    await stream(nc, 3)
    await consumer(nc, max_ack_pending=1)
    assert await take(await pull(nc, batch=1), 1) == [(1, 1)]
    # when this request ends by the server's clock, deliveries are logged, which also checks waiting requests
    assert (await (await pull(nc, batch=1, expires=SECOND // 4)).next_msg(timeout=5)).headers["Status"] == "408"
    waits = await pull(nc, batch=1, expires=60 * SECOND)
    await nc.flush()
    await change(nc)
    assert await take(waits, 1) == [(2, 1)]


@pytest.mark.thebes
async def test_a_pull_that_waits_gets_what_an_update_of_the_filter_lets_in(nc):
    await stream(nc, 1)
    await consumer(nc, filter_subject="s.b")
    waits = await pull(nc, batch=1, expires=60 * SECOND)
    await nc.flush()
    await consumer(nc, filter_subject="s.a")
    assert await take(waits, 1) == [(1, 1)]


async def test_an_update_of_the_time_to_ack_holds_for_what_is_delivered(nc):
    await stream(nc, 2)
    await consumer(nc, ack_wait=600 * SECOND, max_deliver=2)
    assert await take(await pull(nc, batch=2), 2) == [(1, 1), (2, 1)]
    await consumer(nc, ack_wait=SECOND // 10, max_deliver=2)
    assert sorted(await take(await pull(nc, batch=2), 2)) == [(1, 2), (2, 2)]  # both are due at once


async def test_ack_all_of_a_message_that_has_left_ends_those_before_it(nc):
    await stream(nc, 3)
    await consumer(nc, ack_policy="all")
    sub = await pull(nc, batch=3)
    last = [await sub.next_msg(timeout=5) for _ in range(3)][-1]
    await ask(nc, "STREAM.MSG.DELETE.S", seq=3)
    await nc.request(last.reply, b"", timeout=5)
    info = await ask(nc, "CONSUMER.INFO.S.c")
    assert (info["num_ack_pending"], info["ack_floor"]["stream_seq"]) == (0, 3)


@pytest.mark.parametrize("policy", ["new", "last", "by_start_sequence"])
async def test_a_consumer_begins_behind_what_was_published_before(nc, policy):
    await stream(nc, 0)
    for _ in range(50):
        await nc.publish("s.a", b"")  # no client waits for a reply
    options = {"opt_start_seq": 50} if policy == "by_start_sequence" else {}
    await consumer(nc, deliver_policy=policy, **options)
    await nc.request("s.a", b"", timeout=5)
    assert await take(await pull(nc, batch=1), 1) == [(51 if policy == "new" else 50, 1)]


async def test_a_consumer_begins_at_a_time(nc):
    await stream(nc, 3)
    second = (await ask(nc, "STREAM.MSG.GET.S", seq=2))["message"]["time"]
    await consumer(nc, deliver_policy="by_start_time", opt_start_time=second)
    assert await take(await pull(nc, batch=2), 2) == [(2, 1), (3, 1)]


async def test_who_does_not_wait_goes_behind_those_who_wait_for_more_than_there_is(nc):
    await stream(nc, 4)
    await consumer(nc, max_ack_pending=1)
    assert await take(await pull(nc, batch=1), 1) == [(1, 1)]
    await pull(nc, batch=5, expires=60 * SECOND)
    status = (await (await pull(nc, batch=1, no_wait=True)).next_msg(timeout=5)).headers
    assert (status["Status"], status["Description"]) == ("408", "Requests Pending")


@pytest.mark.parametrize("options, refused", [({"retention": "workqueue"}, 10099), ({"max_consumers": 1}, 10026)])
async def test_of_consumers_that_are_made_at_once_only_those_that_may_be_are(nc, options, refused):
    await stream(nc, 0, **options)
    codes = await asyncio.gather(*(consumer(nc, name) for name in ("a", "b", "a", "d")))
    assert sorted(codes) == [0, 0, refused, refused]
    assert (await ask(nc, "CONSUMER.NAMES.S"))["consumers"] == ["a"]


async def test_a_work_queue_is_free_as_soon_as_its_consumer_goes(nc):
    await stream(nc, 0, retention="workqueue")
    await consumer(nc, "a")
    gone = asyncio.create_task(ask(nc, "CONSUMER.DELETE.S.a"))
    await asyncio.sleep(0)  # it goes first
    assert await consumer(nc, "b") == 0
    assert (await gone)["success"]
    assert (await ask(nc, "CONSUMER.NAMES.S"))["consumers"] == ["b"]


async def test_what_was_published_while_the_last_interest_went_does_not_stay(nc):
    await stream(nc, 0, retention="interest")
    await consumer(nc)
    gone = asyncio.create_task(ask(nc, "CONSUMER.DELETE.S.c"))
    await asyncio.sleep(0)  # it goes first
    await asyncio.gather(*(nc.request("s.a", b"", timeout=10) for _ in range(20)))
    assert (await gone)["success"]
    await eventually(lambda: ask(nc, "STREAM.INFO.S"), lambda i: i["state"]["messages"] == 0, "nobody wants them")


async def test_updates_at_once_all_hold_one_after_the_other(nc):
    await stream(nc, 0)
    await consumer(nc)
    assert await asyncio.gather(*(consumer(nc, description=str(i)) for i in range(4))) == [0, 0, 0, 0]
    assert (await ask(nc, "CONSUMER.INFO.S.c"))["config"]["description"] == "3"


async def test_replay_as_it_was_published(nc):
    await stream(nc, 0)
    for pause in (0.5, 0.5, 0):
        await nc.request("s.a", b"", timeout=10)
        await asyncio.sleep(pause)  # this tests the time itself
    await consumer(nc, replay_policy="original")
    loop = asyncio.get_running_loop()
    began = loop.time()
    waits = await pull(nc, batch=4, expires=60 * SECOND)
    assert await take(waits, 3) == [(1, 1), (2, 1), (3, 1)]
    assert loop.time() - began > 0.9
    await nc.request("s.a", b"", timeout=10)  # it has caught up: new messages are delivered at once
    await ask(nc, "STREAM.INFO.S")
    assert (await ask(nc, "CONSUMER.INFO.S.c"))["delivered"]["stream_seq"] == 4
    assert await take(waits, 1) == [(4, 1)]


async def test_a_list_tells_num_pending_exactly_after_a_restart(server, connect):
    nc = await connect(server)
    await stream(nc, 1)
    for name in "abc":
        await consumer(nc, name, deliver_policy="new", filter_subject="s.a")
    await nc.request("s.b", b"", timeout=10)
    await nc.close()
    server.stop()
    nc = await connect(server.start())
    listed = await ask(nc, "CONSUMER.LIST.S")
    assert [k["num_pending"] for k in listed["consumers"]] == [0, 0, 0]


async def test_who_asks_while_the_stream_goes_is_answered(nc):
    await stream(nc, 0)
    await consumer(nc)
    asked = [asyncio.create_task(nc.request(subject, b"", timeout=30)) for subject in ("s.a", "s.a", "$JS.API.CONSUMER.DELETE.S.c")]
    await asyncio.sleep(0)  # they go first
    assert (await ask(nc, "STREAM.DELETE.S"))["success"]
    for answer in await asyncio.gather(*asked):  # late replies would be "no responders"
        assert "seq" in json.loads(answer.data) or "type" in json.loads(answer.data)


async def test_a_consumer_that_is_made_again_while_it_goes_is_there(nc):
    await stream(nc, 3)
    await consumer(nc, deliver_policy="new")
    gone = asyncio.create_task(ask(nc, "CONSUMER.DELETE.S.c"))
    await asyncio.sleep(0)  # it goes first
    assert await consumer(nc) == 0
    assert (await gone)["success"]
    assert (await ask(nc, "CONSUMER.INFO.S.c"))["num_pending"] == 3


@pytest.mark.thebes
async def test_a_pull_that_comes_while_its_consumer_goes_is_answered(nc):
    await stream(nc, 0)
    await consumer(nc)
    gone = asyncio.create_task(ask(nc, "CONSUMER.DELETE.S.c"))
    await asyncio.sleep(0)  # it goes first
    late = await pull(nc, batch=1, expires=60 * SECOND)
    assert (await late.next_msg(timeout=5)).headers["Status"] in ("409", "503")
    assert (await gone)["success"]


@pytest.mark.parametrize("how", ["stop", "kill"])
async def test_the_first_message_after_a_start_says_how_many_follow(server, connect, how):
    nc = await connect(server)
    await stream(nc, 5)
    for _ in range(5):
        await nc.request("s.b", b"", timeout=10)
    await consumer(nc, deliver_policy="by_start_sequence", opt_start_seq=5, filter_subject="s.a")
    await nc.close()
    getattr(server, how)()
    nc = await connect(server.start())
    message = await (await pull(nc, batch=1)).next_msg(timeout=5)
    assert message.reply.split(".")[-1] == "0"


@pytest.mark.parametrize("restart", [False, True])
async def test_last_per_subject_with_another_filter(make_server, connect, restart):
    """The newest messages that were looked up have other subjects. No message that matches now may be missed because of them."""
    server = make_server(jetstream=True)
    js = (await connect(server)).jetstream(timeout=10)
    await js.add_stream(name="L", subjects=["l.*"])
    for i in (2, 1, 2, 2, 2):
        await js.publish(f"l.{i}", b"x")
    for subject, pending in (("l.1", 1), ("l.2", 3)):
        info = await js.add_consumer("L", durable_name="c", ack_policy="explicit", deliver_policy="last_per_subject", filter_subject=subject)
        assert info.num_pending == pending
    if restart:
        js = (await connect(server.again())).jetstream(timeout=10)
    sub = await js.pull_subscribe_bind("c", "L")
    assert [m.metadata.sequence.stream for m in await sub.fetch(3, timeout=5)] == [3, 4, 5]
    assert (await js.consumer_info("L", "c")).num_pending == 0


async def messages(nc):
    return (await ask(nc, "STREAM.INFO.S"))["state"]["messages"]


async def retain(nc, how):
    assert "error" not in await ask(nc, "STREAM.UPDATE.S", name="S", subjects=["s.>"], retention=how)


@pytest.mark.thebes  # and nats-server from 2.10 on
async def test_retention_becomes_interest_and_limits_again(nc):
    """Messages that all consumers have finished are removed. Messages that a consumer gave up, or that no consumer matches, stay."""
    await stream(nc, 4)
    await nc.request("s.b", b"", timeout=10)
    await retain(nc, "interest")
    assert await messages(nc) == 5  # without consumers nothing is removed
    await retain(nc, "limits")
    await consumer(nc, filter_subject="s.a", max_deliver=1)
    sub = await pull(nc, batch=3)
    for i in range(3):
        m = await sub.next_msg(timeout=5)
        if i:
            await nc.request(m.reply, b"", timeout=5)
    assert await take(await pull(nc, batch=1), 1) == [(4, 1)]
    await consumer(nc, filter_subject="s.a", max_deliver=1, ack_wait=SECOND // 10)

    async def open_count():
        await (await pull(nc, batch=1, no_wait=True)).next_msg(timeout=30)
        return (await ask(nc, "CONSUMER.INFO.S.c"))["num_ack_pending"]

    await eventually(open_count, lambda count: count == 0, "the end of the time to ack")
    assert await messages(nc) == 5
    await retain(nc, "interest")
    assert await messages(nc) == 3  # 1 and 4 were given up; 5 matches no consumer
    await nc.request("s.b", b"", timeout=10)
    assert await messages(nc) == 3
    await consumer(nc, filter_subject="s.a", max_deliver=1, ack_wait=SECOND)  # as before, except for ack_wait
    assert await messages(nc) == 3
    await retain(nc, "limits")
    await nc.request("s.b", b"", timeout=10)
    await ask(nc, "CONSUMER.DELETE.S.c")
    assert await messages(nc) == 4


@pytest.mark.thebes  # and nats-server from 2.10 on
async def test_acks_on_their_way_while_the_retention_changes(nc):
    for _ in range(10):
        await stream(nc, 0)
        await asyncio.gather(*(nc.request("s.a", b"", timeout=30) for _ in range(200)))  # they share their syncs
        await consumer(nc)
        sub = await pull(nc, batch=200)
        got = [await sub.next_msg(timeout=5) for _ in range(200)]
        change = asyncio.create_task(retain(nc, "interest"))
        for m in got:
            await nc.publish(m.reply, b"")
            if m is got[100]:
                await asyncio.sleep(0)
        await change
        await eventually(lambda: messages(nc), lambda n: n == 0, "all that was acknowledged has left")
        await ask(nc, "STREAM.DELETE.S")


@pytest.mark.parametrize("how", ["term", pytest.param("lame duck", marks=pytest.mark.thebes)])
async def test_who_waits_is_told_that_the_server_ends(make_server, connect, how):
    flags = {"config": "lame_duck_duration: 30s\nlame_duck_grace_period: 1s\n"} if how == "lame duck" else {}
    server = make_server(jetstream=True, **flags)
    nc = await connect(server)
    await stream(nc, 0)
    await consumer(nc)
    waits = await pull(nc, batch=5, expires=60 * SECOND)
    await nc.flush()
    server.process.send_signal(signal.SIGUSR2 if how == "lame duck" else signal.SIGTERM)
    msg = await waits.next_msg(timeout=20)
    assert (msg.headers["Status"], msg.headers["Description"]) == ("409", "Server Shutdown")
    assert msg.headers["Nats-Pending-Messages"] == "5"


@pytest.mark.thebes  # and nats-server from 2.12 on
async def test_filters_that_cross(nc):
    """A message that matches both filters is delivered once, and counted once."""
    await stream(nc, 1, subject="s.c.d")
    for subject in ("s.c.x", "s.x.d", "s.x.y"):
        await nc.request(subject, b"", timeout=10)
    assert await consumer(nc, filter_subjects=["s.*.d", "s.c.*"]) == 0
    assert await consumer(nc, "d", filter_subjects=["s.*.d", "s.c.d"]) == 10138

    async def pending():
        return (await ask(nc, "CONSUMER.INFO.S.c"))["num_pending"]

    assert await pending() == 3
    await nc.request("s.c.d", b"", timeout=10)
    assert await pending() == 4
    await ask(nc, "STREAM.MSG.DELETE.S", seq=5)
    assert await pending() == 3
    assert await take(await pull(nc, batch=3), 3) == [(1, 1), (2, 1), (3, 1)]


@pytest.mark.thebes  # nats-server treats the last token as text, and shows such a subject in the same way
async def test_subjects_that_are_no_text(nc):
    await stream(nc, 0)
    await nc._send_command(b"PUB s.\xff\xc3( 1\r\nx\r\n")
    await nc.request("s.a", b"", timeout=10)
    shown = (await ask(nc, "STREAM.INFO.S", subjects_filter=">"))["state"]["subjects"]
    assert shown == {"s.\ufffd\ufffd(": 1, "s.a": 1}
    assert (await ask(nc, "STREAM.MSG.GET.S", seq=1))["message"]["subject"] == "s.\ufffd\ufffd("
    answer = json.loads((await nc.request("$JS.API.STREAM.PURGE.S", b'{"filter":"s.\xff"}', timeout=10)).data)
    assert answer["purged"] == 0


async def test_a_stream_made_by_a_client_that_knows_more(nc):
    """NATS' own benchmark sets the option for batches. A client that publishes a batch gets an error."""
    await stream(nc, 1, allow_atomic=True, allow_batched=True)
    if (await ask(nc, "STREAM.INFO.S"))["config"].get("allow_atomic"):
        return
    for code, reply, headers in [(10174, "r", {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1"}), (10205, "r.b.10.fail.1.0.$FI", None)]:
        sub = await nc.subscribe(reply)
        await nc.publish("s.a", b"", reply=reply, headers=headers)
        assert json.loads((await sub.next_msg(timeout=5)).data)["error"]["err_code"] == code
    assert await messages(nc) == 1
