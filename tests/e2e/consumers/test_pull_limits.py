# SPDX-License-Identifier: Apache-2.0
"""The limits of pull requests: max_bytes and max_waiting. The same tests pass on the newest nats-server."""
import json

import pytest

pytestmark = pytest.mark.jetstream


async def ask(nc, subject, **body):
    return json.loads((await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=10)).data)


async def create(nc, name="C", **config):
    assert "error" not in await ask(nc, f"CONSUMER.CREATE.S.{name}", stream_name="S", config={"durable_name": name, "ack_policy": "explicit"} | config)


async def pull(nc, name="C", **request):
    inbox = await nc.subscribe(nc.new_inbox())
    await nc.publish(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", json.dumps({"expires": 60_000_000_000} | request).encode(), inbox.subject)
    return inbox


@pytest.fixture(autouse=True)
async def stream(nc):
    assert "error" not in await ask(nc, "STREAM.CREATE.S", name="S", subjects=["a"])


async def test_headers_only_pull_does_not_count_payloads(nc):
    await create(nc, headers_only=True)
    await nc.request("a", b"x" * 5000, timeout=30)
    inbox = await pull(nc, max_bytes=1000)
    assert (await inbox.next_msg(timeout=5)).headers == {"Nats-Msg-Size": "5000"}


async def test_headers_only_rate_limit_does_not_count_payloads(nc):
    for _ in range(3):
        await nc.request("a", b"x" * 1_000_000, timeout=30)
    to = await nc.subscribe("to")
    await create(nc, headers_only=True, deliver_subject="to", rate_limit_bps=80_000)
    for _ in range(3):
        assert (await to.next_msg(timeout=30)).headers == {"Nats-Msg-Size": "1000000"}


async def test_pull_ends_when_max_bytes_is_used_exactly(nc):
    await create(nc)
    await create(nc, "D")
    await nc.request("a", b"x", timeout=30)
    msg = await (await pull(nc, "D")).next_msg(timeout=5)
    inbox = await pull(nc, batch=10, max_bytes=len(msg.subject) + len(msg.reply) + len(msg.data))
    assert (await inbox.next_msg(timeout=5)).data == b"x"
    assert (await ask(nc, "CONSUMER.INFO.S.C"))["num_waiting"] == 0


async def test_pull_with_heartbeats_beyond_max_waiting_gets_no_status(nc):
    await create(nc, max_waiting=1)
    await pull(nc)
    with_heartbeats = await pull(nc, idle_heartbeat=1_000_000_000)
    without = await pull(nc)
    assert (await without.next_msg(timeout=5)).headers["Description"] == "Exceeded MaxWaiting"
    assert with_heartbeats.pending_msgs == 0
