# SPDX-License-Identifier: Apache-2.0
"""Settings of streams that nats-server 2.10 and later have. The same tests pass on nats-server, so answers, errors and headers are the same."""
import asyncio
import base64
import json
import subprocess
import time

import pytest
from nats.js import api

from support import harness

pytestmark = pytest.mark.jetstream

SECOND = 1_000_000_000


async def ask(nc, subject, **body):
    return json.loads((await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=10)).data)


async def create(nc, name, **config):
    answer = await ask(nc, f"STREAM.CREATE.{name}", name=name, **config)
    assert "error" not in answer, answer
    return answer["config"]


async def refused(nc, name, **config):
    """Returns code and text of the error."""
    error = (await ask(nc, f"STREAM.CREATE.{name}", name=name, **config))["error"]
    return error["err_code"], error["description"]


async def update_refused(nc, name, **config):
    error = (await ask(nc, f"STREAM.UPDATE.{name}", name=name, **config))["error"]
    return error["err_code"], error["description"]


async def publish(nc, subject, payload=b"", **headers):
    headers = {key.replace("_", "-"): str(value) for key, value in headers.items()}
    return json.loads((await nc.request(subject, payload, headers=headers or None)).data)


async def stored(nc, stream, seq):
    return (await ask(nc, f"STREAM.MSG.GET.{stream}", seq=seq))["message"]


# ---- republish ----

async def test_republish_sends_a_copy_of_each_stored_message(nc):
    config = await create(nc, "S", subjects=["a.*"], republish={"src": "a.*", "dest": "copy.{{wildcard(1)}}"})
    assert config["republish"] == {"src": "a.*", "dest": "copy.{{wildcard(1)}}"}
    copies = await nc.subscribe("copy.>")
    await publish(nc, "a.1", b"one")
    await publish(nc, "a.2", b"two", Own="kept")
    await nc.publish("a.1", b"three")  # without a reply subject
    received = [await copies.next_msg(timeout=5) for _ in range(3)]
    assert [(m.subject, m.data, m.reply) for m in received] == [("copy.1", b"one", ""), ("copy.2", b"two", ""), ("copy.1", b"three", "")]
    for seq, (subject, last, msg) in enumerate(zip(["a.1", "a.2", "a.1"], [0, 0, 1], received), 1):
        time = (await stored(nc, "S", seq))["time"]
        expected = {"Nats-Stream": "S", "Nats-Subject": subject, "Nats-Sequence": str(seq), "Nats-Time-Stamp": time, "Nats-Last-Sequence": str(last)}
        assert msg.headers == ({"Own": "kept"} | expected if seq == 2 else expected)


async def test_republish_of_headers_only_has_the_size(nc):
    config = await create(nc, "S", subjects=["a"], republish={"dest": "copy.>", "headers_only": True})
    assert config["republish"] == {"src": ">", "dest": "copy.>", "headers_only": True}
    copies = await nc.subscribe("copy.>")
    await publish(nc, "a", b"12345")
    await publish(nc, "a", b"")
    for size in "5", "0":
        msg = await copies.next_msg(timeout=5)
        assert (msg.subject, msg.data, msg.headers["Nats-Msg-Size"]) == ("copy.a", b"", size)


async def test_republish_only_what_is_stored_and_selected(nc):
    await create(nc, "S", subjects=["a.>"], republish={"src": "a.b", "dest": "copy"})
    copies = await nc.subscribe("copy")
    await publish(nc, "a.c", b"other subject")
    await publish(nc, "a.b", b"1", Nats_Msg_Id="x")
    assert (await publish(nc, "a.b", b"duplicate", Nats_Msg_Id="x"))["duplicate"]
    assert "error" in await publish(nc, "a.b", b"refused", Nats_Expected_Last_Sequence=9)
    await publish(nc, "a.b", b"2")
    assert [(await copies.next_msg(timeout=5)).data for _ in range(2)] == [b"1", b"2"]


async def test_republish_into_another_stream(nc):
    await create(nc, "A", subjects=["a"], republish={"src": "a", "dest": "b"})
    await create(nc, "B", subjects=["b"])
    await publish(nc, "a", b"x")
    await harness.eventually(lambda: messages(nc, "B"), bool, "the copy")
    assert (await stored(nc, "B", 1))["subject"] == "b"


async def test_republish_can_be_changed_and_removed(nc):
    await create(nc, "S", subjects=["a"])
    copies = await nc.subscribe("copy.*")
    for n, dest in enumerate(["copy.1", "copy.2", None]):
        republish = {"republish": {"src": "a", "dest": dest}} if dest else {}
        assert "error" not in await ask(nc, "STREAM.UPDATE.S", name="S", subjects=["a"], **republish)
        await publish(nc, "a", str(n).encode())
    await nc.publish("copy.end")
    assert [(await copies.next_msg(timeout=5)).subject for _ in range(3)] == ["copy.1", "copy.2", "copy.end"]


async def test_republish_refusals(nc):
    assert await refused(nc, "S", subjects=["a.>"], republish={"src": "a.x", "dest": "a.y"}) == (
        10052, "stream configuration for republish destination forms a cycle")
    assert await refused(nc, "S", subjects=["a.*"], republish={"src": "a.*", "dest": "b.$2"}) == (
        10052, "stream configuration for republish with transform from 'a.*' to 'b.$2' not valid")
    assert await refused(nc, "S", subjects=["a"], republish={"dest": "b.>"}, pedantic=True) == (
        10157, "pedantic mode: republish source can not be empty")


@pytest.mark.thebes  # nats-server lets the messages go round
async def test_republish_refuses_cycles_over_several_streams(nc):
    await create(nc, "A", subjects=["a.>"], republish={"src": "a.>", "dest": "b.>"})
    await create(nc, "B", subjects=["b.*.x", "b2.>"], republish={"src": "b.*.x", "dest": "c.$1"})
    assert (await refused(nc, "C", subjects=["c.*"], republish={"src": "c.*", "dest": "a.$1.x"}))[0] == 10052
    await create(nc, "C", subjects=["c.*"], republish={"src": "c.*", "dest": "d.$1"})
    update = {"subjects": ["c.*"], "republish": {"src": "c.*", "dest": "a.$1.x"}}
    assert (await update_refused(nc, "C", **update))[0] == 10052


@pytest.mark.thebes  # nats-server publishes with its own permissions
async def test_republish_gives_no_user_new_permissions(make_server, connect):
    server = make_server(jetstream=True, config="""
        authorization { users: [
            { user: admin, password: p }
            { user: guest, password: p, permissions: { publish: { allow: ["$JS.API.>", "a", "own.>"], deny: "own.no" }, subscribe: ">" } }
        ] }""")
    admin = await connect(server, url=server.url("admin", "p"))
    guest = await connect(server, url=server.url("guest", "p"))
    for dest in "secret", "own.{{wildcard(1)}}", "own.no", "*":
        assert (await refused(guest, "S", subjects=["a"], republish={"src": "a", "dest": dest}))[0] == 10052
    config = await create(guest, "S", subjects=["a"], republish={"src": "a", "dest": "own.yes"})
    config["republish"]["dest"] = "secret"
    assert (await update_refused(guest, **config)) == (10052, "no permission to publish to the republish destination")
    assert "error" not in await ask(admin, "STREAM.UPDATE.S", **config)
    config["max_msgs"] = 10
    assert "error" not in await ask(guest, "STREAM.UPDATE.S", **config)  # it keeps what the administrator has set


# ---- subject_transform ----

async def test_subject_transform_changes_the_stored_subject(nc):
    transform = {"src": "a.*.*", "dest": "t.{{partition(5,1,2)}}.{{left(1,2)}}.$2"}
    config = await create(nc, "S", subjects=["a.>"], subject_transform=transform, max_msgs_per_subject=1)
    assert config["subject_transform"] == transform
    for subject in "a.xyz.b", "a.xyz.b", "a.other":
        await publish(nc, subject)
    assert [(await stored(nc, "S", seq))["subject"] for seq in (2, 3)] == ["t.2.xy.b", "a.other"]
    assert (await ask(nc, "STREAM.INFO.S"))["state"]["messages"] == 2  # the limit applies to the new subject
    assert (await publish(nc, "a.xyz.b", Nats_Expected_Last_Subject_Sequence=2))["seq"] == 4


async def test_subject_transform_and_republish(nc):
    everything = {"src": ">", "dest": ">"}
    config = await create(nc, "S", subjects=["a"], subject_transform={"src": "a", "dest": "t"}, republish=everything)
    assert config["republish"] == {"src": "t", "dest": "t"}
    copies = await nc.subscribe("t")
    await publish(nc, "a", b"x")
    assert (await copies.next_msg(timeout=5)).headers["Nats-Subject"] == "t"


async def test_subject_transform_refusals(nc):
    async def error(src, dest):
        return await refused(nc, "S", subjects=["a.>"], subject_transform={"src": src, "dest": dest})

    assert await error("a..b", "b") == (10155, "stream transform source: invalid subject a..b")
    assert await error("a.*", "b.$2") == (10156, "stream transform: invalid mapping destination: wildcard index out of range in $2: [2]")
    assert await error("a.*", "b.{{no(1)}}") == (10156, "stream transform: invalid mapping destination: unknown function in {{no(1)}}")
    assert await error("a.*", "b.*") == (10156, "stream transform: invalid subject")


# ---- message TTL ----

async def messages(nc, stream):
    return (await ask(nc, f"STREAM.INFO.{stream}"))["state"]["messages"]


async def gone(nc, stream, count):
    """Waits until the stream has so many messages."""
    await harness.eventually(lambda: messages(nc, stream), lambda n: n == count, f"{count} messages in {stream}")


async def test_ttl_values(nc):
    assert (await create(nc, "S", subjects=["a"], allow_msg_ttl=True))["allow_msg_ttl"] is True
    for value in "1", "1s", "90m", "1d", "1.5s", "never", "NEVER", "123456789012":
        assert "error" not in await publish(nc, "a", b"x", Nats_TTL=value), value
    for value in "0", "0s", "-1", "999ms", "soon", "5 s":
        assert (await publish(nc, "a", b"x", Nats_TTL=value))["error"]["err_code"] == 10165, value
    await create(nc, "NONE", subjects=["none"])
    assert (await publish(nc, "none", b"x", Nats_TTL="1"))["error"]["err_code"] == 10166


async def test_messages_expire_after_their_ttl(nc):
    await create(nc, "S", subjects=["a.*"], allow_msg_ttl=True)
    began = time.monotonic()
    await publish(nc, "a.1", b"x", Nats_TTL="1")
    await publish(nc, "a.2", b"x")
    await publish(nc, "a.3", b"x", Nats_TTL="2s")
    await publish(nc, "a.4", b"x", Nats_TTL="1h")
    await harness.eventually(lambda: messages(nc, "S"), lambda count: count < 4, "the end of the first message")
    assert time.monotonic() - began > 0.95
    await gone(nc, "S", 2)
    assert time.monotonic() - began > 1.95
    assert (await stored(nc, "S", 4))["hdrs"]


async def test_many_messages_expire_together(nc):
    await create(nc, "S", subjects=["a"], allow_msg_ttl=True)
    for _ in range(50_000):
        await nc.publish("a", b"x", headers={"Nats-TTL": "2"})
    await publish(nc, "a", b"x", Nats_TTL="2")
    await gone(nc, "S", 0)


async def test_ttl_never_outlives_max_age(nc):
    await create(nc, "S", subjects=["a.*"], allow_msg_ttl=True, max_age=SECOND)
    for i, ttl in enumerate(["never", None, "1h", "never", None]):
        await publish(nc, f"a.{i}", b"x", **({"Nats_TTL": ttl} if ttl else {}))
    await gone(nc, "S", 2)
    assert [(await stored(nc, "S", seq))["subject"] for seq in (1, 4)] == ["a.0", "a.3"]
    assert "error" not in await ask(nc, "STREAM.UPDATE.S", name="S", subjects=["a.*"], allow_msg_ttl=True, max_age=SECOND, max_msgs=2)
    await publish(nc, "a.5", b"x", Nats_TTL="never")
    await gone(nc, "S", 2)
    assert (await ask(nc, "STREAM.INFO.S"))["state"]["first_seq"] == 4  # other limits remove them


@pytest.mark.parametrize("limits", [{"max_age": SECOND}, {}])
async def test_expired_subjects_leave_markers(nc, limits):
    config = await create(nc, "S", subjects=["a.*"], subject_delete_marker_ttl=SECOND, **limits)
    assert config["allow_msg_ttl"] and config["allow_rollup_hdrs"]
    sub = await nc.subscribe("seen.>")
    assert "error" not in await ask(nc, "STREAM.UPDATE.S", **(config | {"republish": {"src": ">", "dest": "seen.>"}}))
    ttl = {} if limits else {"Nats_TTL": "1s"}
    await asyncio.gather(publish(nc, "a.1", b"one", **ttl), publish(nc, "a.1", b"two", **ttl))  # else the first may expire alone
    await publish(nc, "a.2", b"purged", KV_Operation="PURGE", **ttl)
    markers = [m for m in [await sub.next_msg(timeout=10) for _ in range(4)] if "Nats-Marker-Reason" in m.headers]
    assert [(m.headers["Nats-Subject"], m.data) for m in markers] == [("a.1", b"")]
    own = {key: value for key, value in markers[0].headers.items() if key in ("Nats-Marker-Reason", "Nats-TTL", "Nats-Rollup")}
    assert own == {"Nats-Marker-Reason": "MaxAge", "Nats-TTL": "1s", "Nats-Rollup": "sub"}
    await gone(nc, "S", 0)  # markers expire, too, and leave no markers


async def test_short_ttl_is_raised_to_that_of_markers(nc):
    await create(nc, "S", subjects=["a"], subject_delete_marker_ttl=500 * SECOND, max_msgs_per_subject=2)
    await publish(nc, "a", b"x", Nats_TTL="1", Own="x")
    headers = base64.b64decode((await stored(nc, "S", 1))["hdrs"])
    assert headers == b"NATS/1.0\r\nOwn: x\r\nNats-TTL: 500\r\n\r\n"


async def test_ttl_survives_a_restart(server, connect):
    nc = await connect(server)
    await create(nc, "S", subjects=["a.*"], allow_msg_ttl=True)
    for i in range(300):
        await nc.publish(f"a.{i}", b"x", headers={"Nats-TTL": "2" if i % 3 else "1h"})
    await publish(nc, "a.last", b"x", **{"Nats_TTL": "never"})
    server.again()
    nc = await connect(server)
    await gone(nc, "S", 101)


async def test_ttl_settings(nc):
    async def error(**config):
        return await refused(nc, "S", subjects=["a"], **config)

    assert await error(subject_delete_marker_ttl=1) == (10052, "subject delete marker TTL must be at least 1 second")
    assert await error(subject_delete_marker_ttl=-1) == (10052, "subject delete marker TTL must not be negative")
    assert await error(subject_delete_marker_ttl=SECOND, pedantic=True) == (
        10052, "subject delete marker cannot be set if message TTLs are disabled")
    await create(nc, "S", subjects=["a"], allow_msg_ttl=True)
    assert await update_refused(nc, "S", subjects=["a"]) == (10052, "message TTL status can not be disabled")


# ---- first_seq and consumer_limits ----

async def test_first_seq(server, connect):
    nc = await connect(server)
    answer = await ask(nc, "STREAM.CREATE.S", name="S", subjects=["a"], first_seq=1000)
    assert (answer["config"]["first_seq"], answer["state"]["first_seq"], answer["state"]["last_seq"]) == (1000, 1000, 999)
    server.again()
    nc = await connect(server)
    assert [(await publish(nc, "a"))["seq"] for _ in range(2)] == [1000, 1001]
    await ask(nc, "STREAM.UPDATE.S", name="S", subjects=["a"], first_seq=5)  # has no effect any more
    await ask(nc, "STREAM.PURGE.S")
    assert (await publish(nc, "a"))["seq"] == 1002


async def test_consumer_limits(nc):
    limits = {"max_ack_pending": 50, "inactive_threshold": 10 * SECOND}
    assert (await create(nc, "S", subjects=["a"], consumer_limits=limits))["consumer_limits"] == limits

    async def consumer(name, **config):
        answer = await ask(nc, f"CONSUMER.CREATE.S.{name}", stream_name="S", config={"name": name, "ack_policy": "explicit"} | config)
        error = answer.get("error")
        return (error["err_code"], error["description"]) if error else [answer["config"].get(key) for key in limits]

    assert await consumer("c1") == [50, 10 * SECOND]
    assert await consumer("c2", durable_name="c2", max_ack_pending=40, inactive_threshold=SECOND) == [40, SECOND]
    assert await consumer("c3", max_ack_pending=51) == (10121, "consumer max ack pending exceeds system limit of 50")
    assert await consumer("c3", inactive_threshold=11 * SECOND) == (10153, "consumer inactive threshold exceeds system limit of 10s")
    assert await update_refused(nc, "S", subjects=["a"], consumer_limits={"max_ack_pending": 45}) == (
        10069, "change to limits violates consumers: c1")
    assert "error" not in await ask(nc, "STREAM.UPDATE.S", name="S", subjects=["a"])
    assert await consumer("c3", max_ack_pending=51) == [51, 5 * SECOND]


async def test_pedantic_requests_are_not_adjusted(nc):
    limits = {"max_ack_pending": 50}
    await create(nc, "S", subjects=["a"], pedantic=True, consumer_limits=limits)

    async def error(**config):
        answer = await ask(nc, "CONSUMER.CREATE.S.c", stream_name="S", pedantic=True, config={"name": "c", "ack_policy": "explicit"} | config)
        return answer["error"]["description"] if "error" in answer else None

    assert await error() == "pedantic mode: max_ack_pending must be set if it's configured in stream limits"
    assert await error(max_ack_pending=5, max_deliver=-5) == "pedantic mode: max_deliver must be set to -1"
    assert await error(max_ack_pending=5) is None


# ---- compression ----

def documents(count):
    for i in range(count):
        items = [{"sku": f"A{i * 7 % 997}", "name": f"item {i * 13 % 499}", "quantity": i % 9, "currency": "EUR"} for _ in range(12)]
        yield json.dumps({"order": i, "items": items}).encode()


async def test_compression_changes_no_answer(nc):
    states = []
    for name, compression in ("P", "none"), ("C", "s2"):
        config = await create(nc, name, subjects=[f"{name}.>"], compression=compression, max_msgs_per_subject=5)
        assert config["compression"] == compression
        for i, document in enumerate(documents(30)):
            await publish(nc, f"{name}.{i % 4}", document, Own=i)
        assert base64.b64decode((await stored(nc, name, 30))["data"]) == list(documents(30))[-1]
        states.append((await ask(nc, f"STREAM.INFO.{name}"))["state"])
    for state in states:
        del state["first_ts"], state["last_ts"]
    assert states[0] == states[1] and states[0]["bytes"] > 10_000
    assert (await refused(nc, "X", compression="s3"))[0] == 10025


@pytest.mark.thebes
@pytest.mark.store_files
async def test_compressed_messages_need_less_space_and_survive(make_server, connect):
    sizes = {}
    for compression in "none", "s2":
        server = make_server(jetstream=True, config="journal { slot_size: 1MB, slot_count: 4 }\n")
        nc = await connect(server)
        await create(nc, "S", subjects=["a"], compression=compression)
        for document in documents(6000):  # more than the journal takes
            await nc.publish("a", document)
        await publish(nc, "a", b"last")
        await ask(nc, "STREAM.UPDATE.S", name="S", subjects=["a"])  # stored messages stay compressed
        server.again()
        nc = await connect(server)
        js = nc.jetstream(timeout=10)
        sub = await js.pull_subscribe("a", "c", stream="S", config=api.ConsumerConfig(ack_policy=api.AckPolicy.NONE))
        read = []
        while len(read) < 6001:
            read += [m.data for m in await sub.fetch(500, timeout=10)]
        assert read == [*documents(6000), b"last"]
        assert server.stop() == 0
        check = subprocess.run([server.binary, "check", server.store], capture_output=True, text=True)
        assert check.returncode == 0, check.stdout + check.stderr
        sizes[compression] = sum(path.stat().st_size for path in server.store.rglob("*.seg"))
    assert sizes["s2"] < sizes["none"] / 3, sizes
