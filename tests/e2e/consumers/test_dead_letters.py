# SPDX-License-Identifier: Apache-2.0
"""Dead letters of plain JetStream streams, through nats-py and $JS.API.DLS.*."""
import asyncio
import base64
import json

import pytest
from nats.js.errors import APIError

from support.dead_letters import (
    add_group,
    add_stream,
    count_is,
    dls,
    done,
    error_of,
    fetch,
    fill,
    finished_job,
    letters,
    payload,
    refuse,
    settings,
)
from support.erasure import files_with, wait_gone
from support.harness import eventually, until
from support.replicas import Nodes, all_current, lead_at, leader_of, read_all, request, wipe

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

INVALID, NOT_FOUND, UNSENT, BUSY, DENIED = range(15200, 15205)


async def messages_in(js):
    return (await js.stream_info("S")).state.messages


async def test_a_stream_without_the_setting_keeps_none(nc):
    js = await add_stream(nc, {}, max_msgs=2)
    group = await add_group(js, "g")
    await fill(js, 5)
    await refuse(nc, await fetch(group, 2))
    info = await done(nc, "INFO")
    assert (info["enabled"], info["count"]) == (False, 0)
    assert "dead_letter" not in json.dumps([await request(nc, "STREAM.INFO.S"), await request(nc, "CONSUMER.INFO.S.g")])


@pytest.mark.parametrize("retention", ["limits", "interest", "workqueue"])
async def test_a_refused_message_survives_purge_and_kill_and_is_resent(server, nc, connect, retention):
    js = await add_stream(nc, retention=retention)
    group = await add_group(js, "g")
    await js.publish("s.order", b"one", headers={"Trace": "7"})
    await refuse(nc, await fetch(group, 1), "no such customer")
    assert await messages_in(js) == (1 if retention == "limits" else 0)
    await js.purge_stream("S")

    nc = await connect(server.again())
    got = await done(nc, "GET", id=1)
    letter = {key: got["dead_letter"][key] for key in ("cause", "reason", "group", "subject", "seq", "deliveries")}
    assert letter == {"cause": "refused", "reason": "no such customer", "group": "g", "subject": "s.order", "seq": 1, "deliveries": 1}
    assert b"Trace: 7" in base64.b64decode(got["message"]["hdrs"])
    await done(nc, "RESEND", id=1)

    nc = await connect(server.again())
    group = await nc.jetstream().pull_subscribe_bind("g", "S")
    (m,) = await fetch(group, 1)
    assert (m.subject, m.data, m.headers, m.metadata.num_delivered) == ("s.order", b"one", {"Trace": "7"}, 1)
    await refuse(nc, [m], "still none")
    assert [(x["id"], x["reason"], x["resends"], "resent" in x) for x in await letters(nc)] == [(1, "still none", 1, False)]
    await done(nc, "RESEND", id=1)
    await (await fetch(group, 1))[0].ack_sync(timeout=30)
    assert await letters(nc) == []
    assert (await group.consumer_info()).num_ack_pending == 0


async def test_only_the_push_group_that_failed_gets_the_message_again(nc):
    js = await add_stream(nc)
    other = await add_group(js, "other")
    push = await nc.subscribe("to.push")
    await js.add_consumer("S", durable_name="push", deliver_subject="to.push", ack_policy="explicit", ack_wait=600, max_deliver=2)
    await fill(js, 1)
    await (await fetch(other, 1))[0].ack_sync(timeout=30)
    for _ in range(2):
        await (await push.next_msg(30)).nak()
    await count_is(nc, 1)
    assert [(x["cause"], x["group"], x["deliveries"]) for x in await letters(nc)] == [("max_deliver", "push", 2)]
    await done(nc, "RESEND", id=1)
    await (await push.next_msg(30)).ack_sync(timeout=30)
    await js.publish("s.a", b"next")
    assert (await fetch(other, 1))[0].data == b"next"
    assert await letters(nc) == []


@pytest.mark.parametrize("end", ["ack", "drop"])
async def test_an_interest_stream_keeps_the_message_after_max_deliver_until_its_dead_letter_ends(nc, end):
    js = await add_stream(nc, retention="interest")
    group = await add_group(js, "g", max_deliver=1, ack_wait=0.05)
    await fill(js, 1)
    (m,) = await fetch(group, 1)
    await count_is(nc, 1)
    await refuse(nc, [m])  # too late, and no ack
    assert (await messages_in(js), len(await letters(nc))) == (1, 1)
    await (m.ack_sync(timeout=30) if end == "ack" else done(nc, "DROP", id=1))
    assert (await messages_in(js), await letters(nc)) == (0, [])


@pytest.mark.parametrize("limit", [{"max_age": 0.2, "duplicate_window": 0.1}, {"max_msgs": 1}], ids=["age", "count"])
async def test_messages_that_expire_are_dead_letters_of_the_groups_that_did_not_acknowledge_them(nc, limit):
    js = await add_stream(nc)
    fast, slow = await add_group(js, "fast"), await add_group(js, "slow")
    await add_group(js, "elsewhere", filter_subject="s.b")
    await fill(js, 3)
    await js.publish("s.last", b"last")
    for m in await fetch(fast, 4):
        await m.ack_sync(timeout=30)
    await (await fetch(slow, 2))[0].ack_sync(timeout=30)
    await js.update_stream(name="S", subjects=["s.>"], metadata=settings(), **limit)
    expected = [b"m1", b"m2"] + [b"last"] * ("max_age" in limit)
    await count_is(nc, len(expected))
    assert {(x["cause"], x["group"]) for x in await letters(nc)} == {("expired", "slow")}
    await done(nc, "RESEND", all=True)
    assert (await finished_job(nc))["done"] == len(expected)
    again = await fetch(slow, 3)
    assert [m.data for m in again] == [b"m1", b"m2", b"last"]
    for m in again:
        await m.ack_sync(timeout=30)
    assert await letters(nc) == []


async def test_the_policy_discards_expired_messages_first_and_then_the_oldest(nc):
    js = await add_stream(nc, settings(max_count=3), max_msgs=4)
    group = await add_group(js, "g")
    await fill(js, 2)
    await refuse(nc, await fetch(group, 2))
    await fill(js, 10)
    await eventually(lambda: letters(nc), lambda found: [x["seq"] for x in found] == [1, 2, 8], "the newest expired one")
    size = (await letters(nc))[0]["bytes"]
    await js.update_stream(name="S", subjects=["s.>"], metadata=settings(max_bytes=size))
    await eventually(lambda: letters(nc), lambda found: [x["seq"] for x in found] == [2], "the newest refused one")
    await js.update_stream(name="S", subjects=["s.>"], metadata=settings(max_age="300ms"))
    assert (await count_is(nc, 0))["discarded"] == 8


async def test_resending_to_the_station_stores_a_new_message_or_leaves_the_dead_letter(nc):
    js = await add_stream(nc, {**settings(), "thebes.dedup_content": "1h"}, max_msgs=1, discard="new")
    group = await add_group(js, "g")
    await js.publish("s.a", b"one", headers={"Nats-Msg-Id": "1", "Nats-Expected-Last-Sequence": "0"})
    await refuse(nc, await fetch(group, 1))
    assert "maximum messages" in (await dls(nc, "RESEND", id=1, to="station"))["error"]["description"]
    await done(nc, "RESEND", all=True, to="station")
    job = await finished_job(nc)
    assert (job["total"], job["done"], job["skipped"]) == (1, 0, 1)
    await js.purge_stream("S")
    answers = await asyncio.gather(*(dls(nc, "RESEND", id=1, to="station") for _ in range(3)))
    assert [a["seq"] for a in answers if "error" not in a] == [2]
    (m,) = await fetch(group, 1)
    assert (m.data, m.headers, await letters(nc)) == (b"one", {"Thebes-Original-Msg-Id": "1"}, [])


async def test_large_messages_that_violate_the_schema_are_kept_and_resent_when_a_new_version_allows_them(server, nc, connect):
    async def add_version(kind):
        body = {"schema_type": "json", "content": json.dumps({"items": {"type": kind}}), "activate": True}
        assert "error" not in await request(nc, "SCHEMA.ADD.list", body, timeout=30)

    await add_version("string")
    js = await add_stream(nc, {"thebes.schema": "list", "thebes.schema_mode": "dead-letter"})
    texts = [json.dumps([i] * (150_000 if i == 1 else 1)) for i in range(3)]  # one is checked by a worker
    for text in texts:
        with pytest.raises(APIError, match="does not match"):
            await js.publish("s.a", text.encode())
    nc = await connect(server.again())
    assert (await payload(nc, 2), await read_all(nc)) == (texts[1].encode(), {})
    await add_version(["string", "number"])
    await done(nc, "RESEND", all=True, to="station")
    assert (await finished_job(nc))["done"] == 3
    assert await read_all(nc) == dict(enumerate(texts, 4))


USERS = """authorization { users: [
    {user: admin, password: a},
    {user: operator, password: o, permissions: {publish: ["$JS.API.DLS.*.S", "t.allowed"], subscribe: "_INBOX.>"}}] }"""


async def check_permissions(admin, operator, **config):
    js = await add_stream(admin, **config)
    await js.add_stream(name="T", subjects=["t.>"])
    group = await add_group(js, "g")
    await fill(js, 1)
    await refuse(admin, await fetch(group, 1), "bad")
    assert await error_of(operator, "COPY", id=1, subject="t.secret") == DENIED
    assert await error_of(operator, "RESEND", id=1, to="station") == DENIED
    assert await error_of(operator, "RESEND", all=True, to="station") == DENIED
    assert (await done(operator, "COPY", id=1, subject="t.allowed"))["seq"] == 1
    assert (await done(operator, "COPY", id=1, subject="t.allowed"))["duplicate"]
    copy = await js.get_msg("T", 1)
    assert (copy.data, copy.headers["Thebes-Dead-Letter-Reason"], copy.headers["Thebes-Dead-Letter-Group"]) == (b"m0", "bad", "g")
    await done(operator, "RESEND", id=1)


async def test_copying_and_resending_to_the_station_need_the_permission_to_publish(make_server, connect):
    server = make_server(config=USERS, jetstream=True)
    await check_permissions(await connect(server, user="admin", password="a"), await connect(server, user="operator", password="o"))


async def test_invalid_requests_and_settings_are_refused(nc):
    js = await add_stream(nc)
    group = await add_group(js, "g")
    await fill(js, 1)
    await refuse(nc, await fetch(group, 1), "é" * 1000)
    assert (await letters(nc))[0]["reason"] == "é" * 85 + "…" + "é" * 169
    await js.delete_consumer("S", "g")
    for verb, body, code in [("GET", {}, INVALID), ("GET", {"id": 2}, NOT_FOUND), ("GET", {"id": "1"}, 10025), ("DROP", {}, INVALID),
                             ("DROP", {"id": 1, "all": True}, INVALID), ("LIST", {"cause": "x"}, INVALID), ("LIST", {"group": "g" * 300}, INVALID),
                             ("RESEND", {"id": 1, "to": "x"}, INVALID), ("RESEND", {"id": 1}, UNSENT), ("COPY", {"id": 1}, INVALID),
                             ("COPY", {"id": 1, "subject": "t.*"}, INVALID), ("COPY", {"id": 1, "subject": "s.a"}, INVALID),
                             ("COPY", {"id": 1, "subject": "nowhere"}, INVALID)]:
        assert await error_of(nc, verb, **body) == code, (verb, body)
    for metadata in ({"thebes.dead_letters": "yes"}, settings(max_count=10**7), settings(max_age="soon")):
        with pytest.raises(APIError, match="thebes.dead_letters"):
            await js.update_stream(name="S", subjects=["s.>"], metadata=metadata)
    assert len(await letters(nc)) == 1


async def test_dead_letters_count_for_the_account_until_a_job_drops_them(make_server, connect):
    server = make_server(config="accounts { A { jetstream { max_file: 2500 }, users: [{user: a, password: a}] } }", jetstream=True)
    nc = await connect(server, user="a", password="a")
    js = await add_stream(nc, retention="workqueue")
    group = await add_group(js, "g")
    for _ in range(2):
        await js.publish("s.a", bytes(1000))
    await refuse(nc, await fetch(group, 2))
    assert (await messages_in(js), (await js.account_info()).storage) == (0, (await done(nc, "INFO"))["bytes"])
    with pytest.raises(APIError):
        await js.publish("s.a", bytes(1000))
    first, second = await asyncio.gather(dls(nc, "DROP", all=True), dls(nc, "DROP", all=True))
    assert first["job"]["total"] == 2 and (second.get("error", {}).get("err_code") == BUSY or second["job"]["total"] == 0)
    await count_is(nc, 0)
    await js.publish("s.a", bytes(1000))


async def test_copies_wait_while_the_account_is_full_and_skip_what_is_too_large(make_server, connect):
    server = make_server(config="accounts { A { jetstream { max_mem: 2500, max_file: 1MB }, users: [{user: a, password: a}] } }", jetstream=True)
    nc = await connect(server, user="a", password="a")
    await nc.jetstream(timeout=20).add_stream(name="T", subjects=["t.>"], storage="memory", max_msg_size=2000)
    js = await add_stream(nc, settings(copy_to="t.a"))
    group = await add_group(js, "g")
    for subject, size in (("t.a", 1900), ("s.a", 3000), ("s.a", 1000)):
        await js.publish(subject, bytes(size))
    await refuse(nc, await fetch(group, 2))
    await asyncio.to_thread(until, lambda: "dead letter 2 waits to be copied" in server.log_text(), "the wait", seconds=30)
    await js.purge_stream("T")
    await eventually(lambda: js.stream_info("T"), lambda info: info.state.messages == 1, "the copy")
    assert (await js.get_msg("T", 2)).headers["Thebes-Dead-Letter-Id"] == "2"


@pytest.mark.store_files
async def test_a_secure_delete_erases_a_message_that_only_a_dead_letter_keeps(server, nc, connect):
    js = await add_stream(nc, retention="workqueue")
    group = await add_group(js, "g")
    await asyncio.gather(*(js.publish("s.a", b"<secret %d>" % i) for i in range(2)))
    await refuse(nc, await fetch(group, 2))
    assert files_with(server, [b"<secret 0>"])
    assert (await request(nc, "STREAM.MSG.DELETE.S", {"seq": 1}))["success"]
    wait_gone(server, [b"<secret 0>"])
    nc = await connect(server.again())  # erasing has moved the other one to a segment
    assert ([x["id"] for x in await letters(nc)], await payload(nc, 2)) == ([2], b"<secret 1>")


async def test_a_job_that_resends_to_the_station_survives_kills_without_loss_or_duplicates(server, nc, connect):
    js = await add_stream(nc)
    group = await add_group(js, "g")
    await fill(js, 2000)
    await refuse(nc, await fetch(group, 2000))
    await js.purge_stream("S")
    assert (await done(nc, "RESEND", all=True, to="station"))["job"]["total"] == 2000
    for _ in range(2):
        nc = await connect(server.again())
        await done(nc, "INFO")
    job = await finished_job(nc)
    assert (job["state"], job["done"], job["skipped"], await letters(nc)) == ("done", 2000, 0, [])
    assert list((await read_all(nc)).values()) == [f"m{i}" for i in range(2000)]


@pytest.mark.store_files
async def test_three_nodes_keep_dead_letters_through_changes_of_leader_and_a_wiped_node(make_server, connect):
    three = Nodes(make_server).start()
    nc = await connect(three[0])
    js = await add_stream(nc, num_replicas=3, retention="workqueue")
    group = await add_group(js, "g")
    await fill(js, 300)
    await refuse(nc, await fetch(group, 300))
    for _ in range(8):  # the journal goes round, so the new replica begins with an install
        await asyncio.gather(*(js.publish("s.a", bytes(60_000)) for _ in range(10)))
        for m in await fetch(group, 10):
            await m.ack_sync(timeout=30)
    before = await letters(nc)

    three[2].kill()
    wipe(three[2])
    three.ready([three[2].start()])
    await all_current(nc)
    await lead_at(nc, "n2")
    await count_is(nc, 300)
    assert (await letters(nc), await payload(nc, 7)) == (before, b"m6")

    await done(nc, "RESEND", all=True)
    three[2].kill()
    assert (await finished_job(nc))["done"] == 300
    assert await leader_of(nc) != "n2"
    again = await fetch(group, 300)
    assert [m.data for m in again] == [b"m%d" % i for i in range(300)]
    await asyncio.gather(*(m.ack_sync(timeout=30) for m in again))
    await count_is(nc, 0)


async def test_the_node_of_the_client_checks_permissions_in_a_cluster(make_server, connect):
    three = Nodes(make_server, config=USERS).start()
    admin = await connect(three[0], user="admin", password="a")
    await add_stream(admin, num_replicas=3)
    other = three.others(three[await leader_of(admin)])[0]
    await check_permissions(admin, await connect(other, user="operator", password="o"), num_replicas=3)
