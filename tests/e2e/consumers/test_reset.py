# SPDX-License-Identifier: Apache-2.0
"""CONSUMER.RESET and the other requests by which a client notices nats-server 2.14. Those without a mark pass there too."""
import json

import pytest

from support.mirroring import add, fill, holds, numbers
from support.replicas import request

pytestmark = pytest.mark.jetstream


async def create(nc, stream, name, /, **config):
    answer = await request(nc, f"CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit"} | config})
    assert "error" not in answer, answer
    return answer


async def test_a_reset_keeps_the_settings_and_the_waiting_pull(nc):
    await add(nc, "S", subjects=["s"])
    await fill(nc, "s", range(1, 5))
    config = (await create(nc, "S", "c", deliver_policy="by_start_sequence", opt_start_seq=2))["config"]
    inbox = await nc.subscribe(nc.new_inbox())
    await nc.publish("$JS.API.CONSUMER.MSG.NEXT.S.c", b'{"batch": 100}', reply=inbox.subject)

    async def receive(count):
        return [await inbox.next_msg(timeout=30) for _ in range(count)]

    await (await receive(3))[0].ack_sync(timeout=30)
    for body, expected in (None, [3, 4]), ({"seq": 2}, [2, 3, 4]), ({"seq": 4}, [4]):
        answer = await request(nc, "CONSUMER.RESET.S.c", body)
        assert (answer["reset_seq"], answer["config"]) == (expected[0], config)
        assert [(m.metadata.sequence.consumer, int(m.data), m.metadata.num_delivered) for m in await receive(len(expected))] == [
            (number, seq, 1) for number, seq in enumerate(expected, 1)]
    await create(nc, "S", "new", deliver_policy="new")
    await create(nc, "S", "timed", deliver_policy="by_start_time", opt_start_time="2100-01-01T00:00:00Z")
    for name, why in ("c", "below start seq"), ("new", "not allowed"), ("timed", "below start time"):
        error = (await request(nc, f"CONSUMER.RESET.S.{name}", {"seq": 1}))["error"]
        assert (error["err_code"], error["description"]) == (10204, f"invalid reset: {why}")


@pytest.mark.parametrize("kind", ["mirror", "sources"])
async def test_a_copy_reads_through_a_given_consumer(nc, kind):
    await add(nc, "Q", subjects=["q"], retention="workqueue")
    await create(nc, "Q", "copy", ack_policy="flow_control", deliver_subject="copies")
    await fill(nc, "q", range(20))
    origin = {"name": "Q", "consumer": {"name": "copy", "deliver_subject": "copies"}}
    await add(nc, "C", **{kind: origin if kind == "mirror" else [origin]})
    await holds(nc, "C", 20)
    assert await numbers(nc, "C") == list(range(20))
    if kind == "mirror":  # the acks follow a heartbeat
        await holds(nc, "Q", 0)


@pytest.mark.thebes
async def test_the_level_and_strict_requests(make_server, connect):
    nc = await connect(make_server(jetstream=True, config="jetstream { strict: true }"))
    assert ((await request(nc, "INFO"))["api"]["level"], nc._server_info["api_lvl"], nc.connected_server_version.minor) == (4, 4, 15)
    config = (await add(nc, "S", subjects=["s"], allow_msg_ttl=True, allow_direct=True))["config"]
    assert config["metadata"] == {"_nats.level": "4", "_nats.req.level": "1", "_nats.ver": "2.15.0"}
    consumer = (await create(nc, "S", "c"))["config"]
    assert consumer["metadata"]["_nats.req.level"] == "0"
    assert "error" not in await request(nc, "STREAM.UPDATE.S", config)
    await create(nc, "S", "c", **consumer)
    for subject, body in ("STREAM.UPDATE.S", config | {"sources": [{"name": "O", "oops": 1}]}), ("CONSUMER.CREATE.S", {"config": {"oops": 1}}):
        assert (await request(nc, subject, body))["error"]["description"] == 'invalid JSON: json: unknown field "oops"'

    async def ask(subject, level):
        return await nc.request(f"$JS.API.{subject}", headers={"Nats-Required-Api-Level": level}, timeout=30)

    assert [json.loads((await ask("STREAM.INFO.S", level)).data).get("error", {}).get("err_code") for level in ("4", "5", "x")] == [None, 10185, 10185]
    assert [(await ask(subject, "5")).headers["Status"] for subject in ("DIRECT.GET.S.s", "CONSUMER.MSG.NEXT.S.c")] == ["412", "412"]
