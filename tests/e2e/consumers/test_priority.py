# SPDX-License-Identifier: Apache-2.0
"""Priority groups of pull consumers. The same tests pass on nats-server."""
import asyncio
import json
import time

import pytest

pytestmark = pytest.mark.jetstream

SECOND = 1_000_000_000


async def ask(nc, subject, **body):
    return json.loads((await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=10)).data)


async def create(nc, **config):
    answer = await ask(nc, "CONSUMER.CREATE.S.C", stream_name="S", config={"name": "C", "durable_name": "C", "ack_policy": "explicit"} | config)
    return answer.get("error", {}).get("err_code") or answer


async def publish(nc, *payloads):
    for payload in payloads:
        await nc.request("a", payload, timeout=30)


class Puller:
    """One subscription, and the pull requests that it sends."""

    def __init__(self, nc, sub):
        self.nc, self.sub = nc, sub

    async def pull(self, batch=1, **options):
        body = {"batch": batch, "expires": 60 * SECOND, "group": "g"} | options
        await self.nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", json.dumps(body).encode(), self.sub.subject)

    async def next(self):
        msg = await self.sub.next_msg(timeout=5)
        return msg if msg.data or "Status" not in (msg.headers or {}) else f"{msg.headers['Status']} {msg.headers.get('Description')}"

    async def nothing(self):
        with pytest.raises(asyncio.TimeoutError):
            await self.sub.next_msg(timeout=0.2)


@pytest.fixture
async def pullers(nc):
    assert "error" not in await ask(nc, "STREAM.CREATE.S", name="S", subjects=["a"])
    return [Puller(nc, await nc.subscribe(f"to.{i}")) for i in range(3)]


async def test_overflow_waits_for_pending_messages(nc, pullers):
    first, second, _ = pullers
    config = (await create(nc, priority_groups=["g"], priority_policy="overflow"))["config"]
    assert (config["priority_groups"], config["priority_policy"]) == (["g"], "overflow")
    await first.pull(min_pending=3)
    await publish(nc, b"0", b"1")
    await first.nothing()
    await second.pull()
    assert (await second.next()).data == b"0"
    await publish(nc, b"2", b"3")
    assert (await first.next()).data == b"1"


async def test_overflow_waits_for_unacknowledged_messages(nc, pullers):
    first, second, _ = pullers
    await create(nc, priority_groups=["g"], priority_policy="overflow")
    await first.pull(min_ack_pending=2)
    await publish(nc, b"0", b"1", b"2")
    await first.nothing()
    await second.pull(batch=2)
    assert [(await second.next()).data for _ in range(2)] == [b"0", b"1"]
    assert (await first.next()).data == b"2"


async def test_pinned_client_gets_all_messages(nc, pullers):
    first, second, _ = pullers
    pinned = await nc.subscribe("$JS.EVENT.ADVISORY.CONSUMER.PINNED.S.C")
    unpinned = await nc.subscribe("$JS.EVENT.ADVISORY.CONSUMER.UNPINNED.S.C")
    config = (await create(nc, priority_groups=["g"], priority_policy="pinned_client"))["config"]
    assert config["priority_timeout"] == 120 * SECOND
    await first.pull(batch=2)
    await second.pull(batch=9)
    await publish(nc, b"0", b"1", b"2")
    received = [await first.next() for _ in range(2)]
    assert [m.data for m in received] == [b"0", b"1"]
    pin = received[0].headers["Nats-Pin-Id"]
    assert len(pin) == 22 and received[1].headers["Nats-Pin-Id"] == pin
    await second.nothing()
    group = (await ask(nc, "CONSUMER.INFO.S.C"))["priority_groups"]
    assert [(g["group"], g["pinned_client_id"]) for g in group] == [("g", pin)] and group[0]["pinned_ts"].startswith("20")
    await first.pull(id=pin)
    assert (await first.next()).data == b"2"
    await second.pull(id="other")
    assert await second.next() == "423 Nats-Pin-Id mismatch"
    event = json.loads((await pinned.next_msg(timeout=5)).data)
    assert event["type"] == "io.nats.jetstream.advisory.v1.consumer_group_pinned"
    assert (event["stream"], event["consumer"], event["group"], event["pinned_id"]) == ("S", "C", "g", pin)

    await first.pull(id=pin)
    assert await ask(nc, "CONSUMER.UNPIN.S.C", group="g") == {"type": "io.nats.jetstream.api.v1.consumer_unpin_response"}
    event = json.loads((await unpinned.next_msg(timeout=5)).data)
    assert event["type"] == "io.nats.jetstream.advisory.v1.consumer_group_unpinned"
    assert (event["stream"], event["consumer"], event["group"], event["reason"]) == ("S", "C", "g", "admin")
    await publish(nc, b"3")
    msg = await second.next()
    assert msg.data == b"3" and msg.headers["Nats-Pin-Id"] not in ("", pin)
    await publish(nc, b"4")
    assert (await second.next()).data == b"4" and await first.next() == "423 Nats-Wrong-Pin-Id"


async def test_pin_ends_without_requests(nc, pullers):
    first, second, _ = pullers
    unpinned = await nc.subscribe("$JS.EVENT.ADVISORY.CONSUMER.UNPINNED.S.C")
    await create(nc, priority_groups=["g"], priority_policy="pinned_client", priority_timeout=SECOND)
    await publish(nc, b"0", b"1")
    began = time.monotonic()
    await first.pull()
    pin = (await first.next()).headers["Nats-Pin-Id"]
    await second.pull()
    msg = await second.next()
    assert time.monotonic() - began > 0.95
    assert msg.data == b"1" and msg.headers["Nats-Pin-Id"] != pin
    assert json.loads((await unpinned.next_msg(timeout=5)).data)["reason"] == "timeout"


async def test_pin_is_not_kept_over_a_restart(make_server, connect):
    server = make_server(jetstream=True)
    nc = await connect(server)
    await ask(nc, "STREAM.CREATE.S", name="S", subjects=["a"])
    await create(nc, priority_groups=["g"], priority_policy="pinned_client")
    await publish(nc, b"0", b"1")
    first = Puller(nc, await nc.subscribe("to"))
    await first.pull()
    pin = (await first.next()).headers["Nats-Pin-Id"]
    server.again()
    nc = await connect(server)
    group = (await ask(nc, "CONSUMER.INFO.S.C"))["priority_groups"][0]
    assert group == {"group": "g", "pinned_ts": "0001-01-01T00:00:00Z"}
    first = Puller(nc, await nc.subscribe("to"))
    await first.pull()
    assert (await first.next()).headers["Nats-Pin-Id"] != pin


async def test_prioritized_serves_the_lowest_number_first(nc, pullers):
    await create(nc, priority_groups=["g"], priority_policy="prioritized")
    for puller, priority in zip(pullers, (5, 1, 1)):
        await puller.pull(batch=2, priority=priority)
    await publish(nc, *(str(i).encode() for i in range(6)))
    received = [{(await puller.next()).data for _ in range(2)} for puller in pullers]
    assert received == [{b"4", b"5"}, {b"0", b"2"}, {b"1", b"3"}]


async def test_redeliveries_keep_the_policy(nc, pullers):
    first, second, _ = pullers
    await create(nc, priority_groups=["g"], priority_policy="pinned_client", ack_wait=200_000_000)
    await publish(nc, b"0")
    await first.pull()
    pin = (await first.next()).headers["Nats-Pin-Id"]
    await second.pull()
    await asyncio.sleep(0.3)
    await second.nothing()
    await first.pull(id=pin)
    assert (await first.next()).data == b"0"


@pytest.mark.parametrize("policy, request_, status", [
    ("overflow", {"group": ""}, "400 Bad Request - Priority Group missing"),
    ("overflow", {"group": "other"}, "400 Bad Request - Invalid Priority Group"),
    ("overflow", {"id": "x"}, "400 Bad Request - Not a Pinned Client Priority consumer"),
    ("pinned_client", {"min_pending": 1}, "400 Bad Request - Not a Overflow Priority consumer"),
    ("pinned_client", {"min_ack_pending": 1}, "400 Bad Request - Not a Overflow Priority consumer"),
    ("prioritized", {"priority": 10}, "400 Bad Request - Priority must be between 0 and 9"),
])
async def test_refused_requests(nc, pullers, policy, request_, status):
    await create(nc, priority_groups=["g"], priority_policy=policy)
    await pullers[0].pull(**request_)
    assert await pullers[0].next() == status


async def test_refused_configurations(nc, pullers):
    assert await create(nc, priority_policy="overflow") == 10159
    assert await create(nc, priority_policy="overflow", priority_groups=[""]) == 10161
    assert await create(nc, priority_policy="overflow", priority_groups=["a b"]) == 10162
    assert await create(nc, priority_policy="overflow", priority_groups=["x" * 17]) == 10162
    assert await create(nc, priority_policy="overflow", priority_groups=["g"], deliver_subject="to") == 10178
    assert await create(nc, priority_groups=["g"]) == 10196
    assert await create(nc, priority_timeout=SECOND) == 10197
    assert await create(nc, priority_policy="other", priority_groups=["g"]) == 10025
    await create(nc, priority_policy="pinned_client", priority_groups=["g"])
    for body, code in ({"group": "x"}, 10160), ({"group": ""}, 10025), ({"group": "a b"}, 10162):
        assert (await ask(nc, "CONSUMER.UNPIN.S.C", **body))["error"]["err_code"] == code
    assert (await ask(nc, "CONSUMER.UNPIN.S.other", group="g"))["error"]["err_code"] == 10014
