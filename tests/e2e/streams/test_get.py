# SPDX-License-Identifier: Apache-2.0
"""Requests for one message: STREAM.MSG.GET and DIRECT.GET. The same tests pass on the newest nats-server."""
import asyncio
import json

import pytest

pytestmark = pytest.mark.jetstream


async def ask(nc, subject, **body):
    return json.loads((await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=10)).data)


async def direct(nc, tail="", **body):
    return await nc.request(f"$JS.API.DIRECT.GET.S{tail}", json.dumps(body).encode() if body else b"", timeout=10)


async def create(nc, **config):
    assert "error" not in await ask(nc, "STREAM.CREATE.S", name="S", subjects=["k.*"], allow_direct=True, **config)


async def test_direct_get_with_no_hdr_returns_only_the_payload(nc):
    await create(nc)
    await nc.request("k.a", b"1", headers={"K": "v"}, timeout=30)
    for got in await direct(nc, seq=1, no_hdr=True), await direct(nc, ".k.a", no_hdr=True):
        assert (got.data, got.headers) == (b"1", None)


async def test_direct_get_by_subject_refuses_a_body_that_names_a_message(nc):
    await create(nc)
    await nc.request("k.a", b"1", timeout=30)
    for body in {"seq": 1}, {"last_by_subj": "k.b"}, {"next_by_subj": "k.a"}:
        assert (await direct(nc, ".k.a", **body)).headers["Description"] == "Bad Request", body


async def test_last_message_is_found_while_it_is_replaced(nc):
    """With many subjects the search takes several turns, in which the message that it found is replaced."""
    await create(nc, max_msgs_per_subject=1)
    for i in range(20_000):
        await nc.publish(f"k.{i}", b"old")
    await nc.request("k.0", b"new")
    for _ in range(30):
        got, _ = await asyncio.gather(direct(nc, ".k.*"), nc.request("k.0", b"new"))
        assert got.data == b"new", got.headers


async def test_get_by_start_time(nc):
    await create(nc)
    assert (await direct(nc, start_time="1970-01-01T00:00:00Z")).headers["Status"] == "404"
    for subject in "k.a", "k.b", "k.b", "k.b", "k.a":
        await nc.request(subject, b"x", timeout=30)
    third = (await direct(nc, seq=3)).headers["Nats-Time-Stamp"]
    assert (await ask(nc, "STREAM.MSG.DELETE.S", seq=3, no_erase=True))["success"]
    for request, seq in ({"start_time": third}, 4), ({"start_time": third, "next_by_subj": "k.a"}, 5), ({"start_time": "1970-01-01T00:00:00Z"}, 1):
        assert (await direct(nc, **request)).headers["Nats-Sequence"] == str(seq), request
    assert (await ask(nc, "STREAM.MSG.GET.S", start_time=third, next_by_subj="k.a"))["message"]["seq"] == 5
    assert (await direct(nc, start_time="2100-01-01T00:00:00Z", next_by_subj="k.a")).headers["Status"] == "404"
    for other in {"seq": 1}, {"last_by_subj": "k.a"}:
        assert (await direct(nc, start_time=third, **other)).headers["Description"] == "Bad Request", other


async def test_last_message_of_a_wildcard_skips_acknowledged_ones_of_a_work_queue(nc):
    await create(nc, retention="workqueue")
    for subject, payload in ("k.a", b"1"), ("k.b", b"2"), ("k.a", b"3"), ("k.b", b"4"):
        await nc.request(subject, payload, timeout=30)
    worker = await nc.jetstream(timeout=30).pull_subscribe("k.*", "C", stream="S")
    delivered = [(await worker.fetch(1, timeout=30))[0] for _ in range(4)]
    for last in b"3", b"2", b"1":
        await nc.request(delivered.pop().reply, b"+ACK", timeout=30)
        assert (await direct(nc, last_by_subj="k.*")).data == last
