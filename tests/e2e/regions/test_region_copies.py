# SPDX-License-Identifier: Apache-2.0
"""What a region copies, and what it refuses."""
import asyncio
import base64

import nats
import pytest

from support.cli_run import bad, good
from support.harness import eventually, nth_seq
from support.region_sites import READ_ONLY, become_equal, content_of, messages_of
from support.replicas import request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

DEAD_LETTERS = {"thebes.dead_letters": "on"}
SCHEMA = '{"type":"object","required":["id"]}'


def texts(messages):
    return [base64.b64decode(m["data"]).decode() for m in messages]


async def test_a_copy_has_messages_groups_and_dead_letters_and_follows_their_removal(east, west):
    await east.add("orders", first_seq=100, metadata=DEAD_LETTERS)
    await east.add("jobs", retention="workqueue", metadata=DEAD_LETTERS)
    await east.add("keys", max_msgs_per_subject=2)
    await east.add("later", allow_msg_schedules=True)
    for stream in ("orders", "jobs"):
        await east.add_group(stream, "g", ack_wait=3600 * 10**9)
        await east.fill(f"{stream}.a", range(30))
        taken = await east.fetch(stream, "g", 10)
        await taken[1].term()
        await taken[2].term()
        for message in taken[4:]:
            await message.ack_sync()
    await east.send("later.a", "in an hour", **{"Thebes-Delay": "1h"})
    await west.follow(east)
    await become_equal(west, east, "orders", "jobs", "keys", "later")
    assert len((await content_of(west.nc, "jobs"))["letters"]) == 2

    await east.add("new")
    await east.fill("new.a", range(5))
    for number in range(30):
        await east.fill(f"keys.{number % 4}", [number])
    await east.do("STREAM.MSG.DELETE.orders", {"seq": 120})
    await east.do("STREAM.PURGE.orders", {"seq": 102})
    await east.do("DLS.DROP.jobs", {"id": 1})
    await east.add_group("orders", "second", deliver_policy="new")
    await east.do("CONSUMER.DELETE.orders.g")
    await east.do("STREAM.UPDATE.keys", {"name": "keys", "subjects": ["keys.>"], "max_msgs_per_subject": 1})
    await east.do("THEBES.SCHEDULE.CANCEL.later", {"seq": 1})
    await become_equal(west, east, "orders", "jobs", "keys", "later", "new")
    assert (await west.do("DLS.GET.jobs", {"id": 2}))["message"] == (await east.do("DLS.GET.jobs", {"id": 2}))["message"]
    await east.do("STREAM.DELETE.new")
    await eventually(lambda: west.do("STREAM.NAMES"), lambda names: "new" not in names["streams"], "the removal of the copy")
    await become_equal(west, east, "new")
    assert (await east.do("CONSUMER.NAMES.keys"))["total"] == 0
    assert "lag: 0 messages" in good(west.run("region", "status"))


async def test_a_copy_refuses_changes_and_serves_readers(east, west):
    await east.add("s")
    await east.add_group("s", "g")
    await east.fill("s.a", range(3))
    await east.add("queue", retention="workqueue")
    assert "read-only copy" in good(west.follow_command(east))
    await become_equal(west, east, "s")
    assert (await west.send("s.a", "no"))["error"]["err_code"] == READ_ONLY
    for subject, body in [("STREAM.CREATE.t", {"name": "t"}), ("STREAM.UPDATE.s", {"name": "s"}), ("STREAM.DELETE.s", None),
                          ("STREAM.PURGE.s", None), ("STREAM.MSG.DELETE.s", {"seq": 1}), ("CONSUMER.DELETE.s.g", None),
                          ("CONSUMER.RESET.s.g", {"seq": 2}), ("CONSUMER.CREATE.s.g", {"stream_name": "s", "config": {"durable_name": "g"}}),
                          ("USER.ADD", {"name": "eve", "password": "12345678"}), ("SCHEMA.DELETE.x", None)]:
        assert await west.refusal(subject, body) == READ_ONLY, subject
    assert "read-only" in (await west.nc.request("$JS.API.CONSUMER.MSG.NEXT.s.g", b"1")).headers["Description"]
    reader = await west.js.subscribe("s.a", ordered_consumer=True)
    assert [(await reader.next_msg(timeout=10)).data for _ in range(3)] == [b"0", b"1", b"2"]
    assert good(west.run("consume", "s", "--from", "first")).split() == ["0", "1", "2"]
    assert await east.refusal("STREAM.CREATE.f", {"name": "f", "thebes_frozen": "{}"})
    assert await west.refusal("CONSUMER.CREATE.queue.r", {"stream_name": "queue", "config": {"name": "r", "ack_policy": "none"}}) == READ_ONLY


async def test_schemas_and_stored_users_follow(east, west, connect, tmp_path):
    (file := tmp_path / "order.json").write_text(SCHEMA)
    good(east.run("station", "add", "orders", "--partitions", "2"))
    good(east.run("schema", "add", "order", file))
    good(east.run("schema", "attach", "order", "orders"))
    await east.do("USER.ADD", {"name": "ann", "password": "ann-secret", "read_stations": ["orders"]})
    await east.do("USER.ADD", {"name": "bob", "password": "bob-secret"})
    await west.follow(east)
    await connect(west.server, url=west.server.url("ann", "ann-secret"))
    assert (await west.do("SCHEMA.INFO.order"))["active_version"] == 1

    await east.do("USER.DELETE", {"name": "bob"})
    await east.do("USER.UPDATE", {"name": "ann", "write_stations": ["orders"]})
    file.write_text('{"type":"object"}')
    good(east.run("schema", "add", "order", file))
    await east.do("SCHEMA.ACTIVATE.order", {"version": 2})
    await west.promote()
    users = (await west.do("USER.LIST"))["users"]
    assert [(u["name"], u["read_stations"], u["write_stations"]) for u in users] == [("ann", ["orders"], ["orders"])]
    assert (await west.do("SCHEMA.INFO.order"))["active_version"] == 2
    good(west.run("produce", "orders", "{}"))
    assert west.run("produce", "orders", "[]")[0] == 1


async def test_a_planned_switch_carries_positions_duplicates_and_delayed_messages(east, west):
    await east.add("jobs", retention="workqueue")
    await east.add("few", max_msgs=3, allow_msg_schedules=True)
    await east.add_group("jobs", "g", ack_wait=10**9)
    await east.fill("jobs.a", range(6))
    taken = await east.fetch("jobs", "g", 4)
    for message in taken[1:]:
        await message.ack_sync()
    await east.fill("few.a", range(5))
    await west.follow(east)
    await east.send("few.a", "delayed", **{"Thebes-Delay": "1s"})

    assert "nothing is missing" in good(west.run("region", "promote"))
    assert (await east.status())["role"] == "fenced"
    assert (await east.send("jobs.a", "late"))["error"]["err_code"] == READ_ONLY
    assert await west.send("jobs.a", 2, **{"Nats-Msg-Id": "jobs.a:2"}) == {"stream": "jobs", "seq": nth_seq(3), "duplicate": True}
    assert sorted(m.data for m in await west.fetch("jobs", "g", 3)) == [b"0", b"4", b"5"]
    await eventually(lambda: messages_of(west.nc, "few"), lambda found: texts(found) == ["3", "4", "delayed"], "the delayed message")

    status = await east.follow(west)
    await east.promote()
    assert status["saved"] == [] and (await east.status())["epoch"] == 3
    assert texts(await messages_of(east.nc, "few")) == ["3", "4", "delayed"]
    assert (await east.send("jobs.a", "again"))["seq"] == nth_seq(7)


async def test_a_switch_carries_finished_jobs_and_their_removal(east, west):
    good(east.run("queue", "add", "jobs"))

    async def complete(job_id, result):
        await east.send("jobs", "payload", **{"Thebes-Job-Id": job_id})
        (job,) = await east.fetch("jobs$1", "workers", 1)
        await east.nc.request(job.reply, b"+ACK", headers={"Thebes-Result": str(result)})

    await complete("kept", 1)
    await complete("reused", 2)
    await west.follow(east)
    await complete("reused", 3)
    assert "nothing is missing" in good(west.run("region", "promote"))
    names = {"job_id": "kept"}, {"job_id": "reused"}, {"seq": nth_seq(3)}
    answers = [await request(west.nc, "THEBES.JOB.GET.jobs$1", name) for name in names]
    assert [answer.get("job", {}).get("result") for answer in answers] == [1, 3, None]
    assert (await east.follow(west))["saved"] == []


@pytest.mark.bulk
async def test_a_recurring_job_fires_only_in_the_writable_region(east, west):
    good(east.run("station", "add", "jobs"))
    good(east.run("schedule", "add", "jobs", "tick", "--cron", "@every 1s"))
    await west.follow(east)
    for old, new in (east, west), (west, east):
        assert "tick" in good(new.run("schedule", "ls", "jobs"))
        assert await new.refusal("THEBES.SCHEDULE.SET.jobs$1", {"name": "a", "cron": "@daily"}) == READ_ONLY
        await new.promote()
        count = len(await messages_of(old.nc, "jobs$1"))
        await eventually(lambda new=new: messages_of(new.nc, "jobs$1"), lambda found, count=count: len(found) >= count + 2, "two firings")
        assert len(await messages_of(old.nc, "jobs$1")) == count
        assert (await old.follow(new))["saved"] == []
    headers = [m["hdrs"] for m in await messages_of(east.nc, "jobs$1")]
    assert len(headers) == len(set(headers))


async def test_after_an_unplanned_switch_the_old_side_is_fenced_and_saves_its_messages(east, west):
    await east.add("s")
    await east.fill("s.a", range(100))
    await west.follow(east)
    await become_equal(west, east, "s")
    west.server.kill()
    await east.fill("s.a", range(100, 120))
    await east.add("unknown")
    await east.fill("unknown.a", ["only here"])
    east.server.kill()
    west.server.start()
    await west.open()

    bad(west.run("region", "promote", "--wait", "300ms"), 1, "stays read-only. `thebes region promote --force`")
    assert await west.refusal("THEBES.REGION.PROMOTE", {"wait_ms": 1})
    assert (await west.status())["role"] == "following"
    told = good(west.run("region", "promote", "--force"))
    assert "may be missing" in told and ["s", "100", "unknown"] in [line.split() for line in told.splitlines()]
    assert (await west.send("s.a", "new"))["seq"] == 101
    await west.fill("s.a", range(200, 220))  # beyond the end of the old side
    east.server.start()
    await east.open()
    await east.status(lambda s: s["role"] == "fenced" and s["settled"], "the fence")
    bad(east.run("region", "promote"), 1, "--force")

    await east.follow(west)
    await become_equal(east, west, "s", "unknown")
    saved = {row["from"]: row["stream"] for row in (await east.status())["saved"]}
    messages = await messages_of(east.nc, saved["s"])
    assert [m["seq"] for m in messages] == list(range(101, 121)) and texts(messages) == [str(n) for n in range(100, 120)]
    assert texts(await messages_of(east.nc, saved["unknown"])) == ["only here"]
    await east.do(f"STREAM.DELETE.{saved['s']}")


async def test_only_matching_stations_are_copied_and_fenced(east, west):
    for name in ("orders", "orders-eu", "logs"):
        await east.add(name)
    await west.add("local")
    await west.follow(east, stations=["orders*"])
    assert (await west.do("STREAM.NAMES"))["streams"] == ["local", "orders", "orders-eu"]
    await west.fill("local.a", [1])
    await west.promote()
    await east.fill("logs.a", [1])
    assert (await east.send("orders.a", 1))["error"]["err_code"] == READ_ONLY


async def test_the_link_grants_nothing_to_other_users(east, west, connect):
    await east.add("s")
    await east.do("USER.ADD", {"name": "app", "password": "app-secret"})
    bad(west.follow_command(east, user="app", password="app-secret"), 1, "management user")
    assert (await west.status())["trouble_kind"] == "refused"
    await west.follow(east)
    spies = [await connect(side.server, url=side.server.url("app", "app-secret")) for side in (east, west)]
    seen = [await spy.subscribe(">") for spy in spies]
    for spy in spies:
        await spy.flush()
    await east.fill("s.a", ["secret"])
    await east.nc.publish("core", b"stays here")
    await become_equal(west, east, "s")
    for spy, sub in zip(spies, seen):
        await spy.publish("end")
        subjects = []
        while (message := await sub.next_msg(timeout=10)).subject != "end":
            subjects.append(message.subject)
        assert not [s for s in subjects if "REGION" in s or s.startswith("_GR_")]
        assert ("core" in subjects) == (spy is spies[0])
        await sub.unsubscribe()
        for verb in ("STATUS", "FOLLOW", "PROMOTE", "FORGET", "LINK.DESCRIBE", "LINK.FENCE", "LINK.OBJECT", "LINK.READ.s"):
            assert b"15951" in (await spy.request(f"$JS.API.THEBES.REGION.{verb}", b"{}")).data
    assert await east.refusal("THEBES.REGION.LINK.DESCRIBE", {"stations": ["*"]}) == 15951
    assert await west.refusal("THEBES.OBJECT.GET.region.self")
    assert "admin-secret" not in str(await west.status()) + west.server.log_text() + good(west.run("audit"))


async def test_the_status_tells_a_refused_login_from_an_outage(east, west):
    bad(west.follow_command(east, password="wrong"), 1, "Authorization Violation")
    assert (await west.status())["trouble_kind"] == "refused"
    await west.follow(east)
    east.server.stop()
    await west.status(lambda status: status.get("trouble_kind") == "unreachable", "the outage")


async def test_following_changes_nothing_while_it_is_refused(east, make_region):
    guarded = await make_region("guarded", allowed="")
    bad(guarded.follow_command(east), 1, "outbound_allow")
    assert (await guarded.status())["trouble_kind"] == "refused"
    await guarded.add("s")
    await guarded.fill("s.a", [1])
    bad(guarded.follow_command(east), 1, "would replace")
    bad(guarded.run("region", "promote"), 1, "no copy")
    for body in ({"url": "http://127.0.0.1"}, {"url": east.url, "station": ["s"]}, {"url": east.url, "stations": ["a b"]}, {"url": 1}):
        assert await guarded.refusal("THEBES.REGION.FOLLOW", body) == 15952
    assert "no second region" in good(guarded.run("region", "forget", "-y"))


@pytest.mark.bulk
async def test_an_origin_that_has_lost_its_store_removes_nothing(east, west, make_region):
    await east.add("s")
    await east.fill("s.a", range(3))
    await west.follow(east)
    await become_equal(west, east, "s")
    empty = await make_region("empty")
    bad(west.follow_command(empty), 1, "not the one")
    await asyncio.sleep(1)
    assert len(await messages_of(west.nc, "s")) == 3
    with pytest.raises(nats.errors.NoRespondersError):
        await empty.send("s.a", 1)
