# SPDX-License-Identifier: Apache-2.0
"""Paused consumers. The same tests pass on nats-server."""
import asyncio
import json
from datetime import datetime, timedelta, timezone

import pytest

pytestmark = pytest.mark.jetstream

ZERO_TIME = "0001-01-01T00:00:00Z"


async def ask(nc, subject, **body):
    return json.loads((await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=10)).data)


def time_in(seconds):
    return (datetime.now(timezone.utc) + timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def is_same_time(text, other):
    """Servers leave out the zeros at the end of a fraction."""
    return abs(datetime.fromisoformat(text) - datetime.fromisoformat(other)) < timedelta(milliseconds=1)


async def create(nc, name="C", **config):
    answer = await ask(nc, f"CONSUMER.CREATE.S.{name}", stream_name="S", config={"name": name, "durable_name": name, "ack_policy": "explicit"} | config)
    assert "error" not in answer, answer
    return answer


@pytest.fixture
async def stream(nc):
    assert "error" not in await ask(nc, "STREAM.CREATE.S", name="S", subjects=["a"])
    for i in range(3):
        await nc.request("a", str(i).encode(), timeout=30)
    return "S"


async def expect_heartbeats_until_the_pause_ends(nc, sub):
    assert [(await sub.next_msg(timeout=30)).headers["Status"] for _ in range(2)] == ["100", "100"]
    await ask(nc, "CONSUMER.PAUSE.S.C", pause_until=(until := time_in(0.5)))
    while (msg := await sub.next_msg(timeout=30)).headers:
        assert msg.headers["Status"] == "100"
    assert msg.data == b"0" and time_in(0) >= until


async def test_paused_pull_consumer_delivers_after_the_pause(nc, stream):
    await create(nc)
    answer = await ask(nc, "CONSUMER.PAUSE.S.C", pause_until=(until := time_in(600)))
    assert answer["type"] == "io.nats.jetstream.api.v1.consumer_pause_response"
    assert answer["paused"] and is_same_time(answer["pause_until"], until) and 0 < answer["pause_remaining"] <= 600e9
    info = await ask(nc, "CONSUMER.INFO.S.C")
    assert info["paused"] and 0 < info["pause_remaining"] <= 600e9 and is_same_time(info["config"]["pause_until"], until)
    inbox = await nc.subscribe("inbox")
    await nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", json.dumps({"batch": 1, "expires": 600_000_000_000, "idle_heartbeat": 200_000_000}).encode(), "inbox")
    await expect_heartbeats_until_the_pause_ends(nc, inbox)
    info = await ask(nc, "CONSUMER.INFO.S.C")
    assert "paused" not in info and "pause_remaining" not in info


async def test_resume_and_advisories(nc, stream):
    advisories = await nc.subscribe("$JS.EVENT.ADVISORY.CONSUMER.PAUSE.S.C")
    await create(nc, pause_until=(until := time_in(60)))
    inbox = await nc.subscribe("inbox")
    await nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", json.dumps({"batch": 1, "expires": 600_000_000_000}).encode(), "inbox")
    with pytest.raises(asyncio.TimeoutError):
        await inbox.next_msg(timeout=0.3)
    answer = await ask(nc, "CONSUMER.PAUSE.S.C")
    assert not answer["paused"] and answer["pause_until"] == ZERO_TIME and "pause_remaining" not in answer
    assert (await inbox.next_msg(timeout=5)).data == b"0"
    assert "pause_until" not in (await ask(nc, "CONSUMER.INFO.S.C"))["config"]
    paused, resumed = [json.loads((await advisories.next_msg(timeout=5)).data) for _ in range(2)]
    assert paused["type"] == "io.nats.jetstream.advisory.v1.consumer_pause"
    assert (paused["stream"], paused["consumer"], paused["paused"]) == ("S", "C", True)
    assert is_same_time(paused["pause_until"], until)
    assert (resumed["paused"], resumed["pause_until"]) == (False, ZERO_TIME)


async def test_paused_push_consumer_sends_heartbeats(nc, stream):
    await create(nc, pause_until=time_in(600), deliver_subject="to", idle_heartbeat=200_000_000)
    await expect_heartbeats_until_the_pause_ends(nc, await nc.subscribe("to"))


async def test_update_keeps_the_pause(nc, stream):
    await create(nc, pause_until=(until := time_in(60)))
    assert is_same_time((await create(nc, description="changed"))["config"]["pause_until"], until)
    assert (await create(nc, description="again", pause_until=time_in(-60)))["paused"]


async def test_requests_that_do_not_wait_end_during_a_pause(nc, stream):
    await create(nc, pause_until=time_in(60))
    answer = await nc.request("$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch": 1, "no_wait": true}', timeout=5)
    assert (answer.headers["Status"], answer.headers["Description"]) == ("404", "No Messages")


async def test_redeliveries_wait_for_the_end_of_the_pause(nc, stream):
    await create(nc, ack_wait=100_000_000, max_deliver=2)
    inbox = await nc.subscribe("inbox")
    await nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", b"3", "inbox")
    for _ in range(3):
        await inbox.next_msg(timeout=5)
    await ask(nc, "CONSUMER.PAUSE.S.C", pause_until=time_in(600))
    await nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", b"3", "inbox")
    with pytest.raises(asyncio.TimeoutError):
        await inbox.next_msg(timeout=0.4)
    await ask(nc, "CONSUMER.PAUSE.S.C", pause_until=time_in(0.1))
    assert {(await inbox.next_msg(timeout=5)).data for _ in range(3)} == {b"0", b"1", b"2"}


async def test_pause_survives_a_crash(make_server, connect):
    server = make_server(jetstream=True)
    nc = await connect(server)
    await ask(nc, "STREAM.CREATE.S", name="S", subjects=["a"])
    await nc.request("a", b"0", timeout=30)
    await create(nc)
    await ask(nc, "CONSUMER.PAUSE.S.C", pause_until=time_in(600))
    nc = await connect(server.again())
    assert (await ask(nc, "CONSUMER.INFO.S.C"))["paused"]
    await ask(nc, "CONSUMER.PAUSE.S.C", pause_until=(until := time_in(1.5)))
    nc = await connect(server.again())
    inbox = await nc.subscribe("inbox")
    await nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"expires": 60000000000}', "inbox")
    assert (await inbox.next_msg(timeout=30)).data == b"0" and time_in(0) >= until


async def test_pause_refusals(nc, stream):
    await create(nc)
    assert (await ask(nc, "CONSUMER.PAUSE.S.other", pause_until=time_in(1)))["error"]["err_code"] == 10014
    assert (await ask(nc, "CONSUMER.PAUSE.other.C", pause_until=time_in(1)))["error"]["err_code"] == 10059
    assert (await ask(nc, "CONSUMER.PAUSE.S.C", pause_until="tomorrow"))["error"]["err_code"] == 10025
