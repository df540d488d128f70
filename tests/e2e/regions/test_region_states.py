# SPDX-License-Identifier: Apache-2.0
"""Whenever a copy is promoted, each stream has a state that its origin had."""
import asyncio
import math

import pytest

from support.cli_run import good
from support.harness import eventually, read_files
from support.region_sites import SlowLink, become_equal, content_of
from support.releases import earlier_releases

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

COUNT = 100
VALUE = "v" * 6000  # COUNT of them take several chunks


async def state_of(side, stream="s"):
    state = (await side.do(f"STREAM.INFO.{stream}", {"deleted_details": True}))["state"]
    return {key: state.get(key) for key in ("messages", "bytes", "last_seq", "deleted", "scheduled")}


async def store(side, subject, text=VALUE, **headers):
    assert "error" not in (answer := await side.send(subject, text, **headers)), answer


async def put_key(east, number):
    await store(east, f"s.{number % COUNT}")


async def put_hot_and_cold_keys(east, number):
    """The origin replaces every other message before the copy can have it."""
    await store(east, "s.hot" if number % 2 else f"s.{number % COUNT}")


async def roll_up(east, number):
    await store(east, f"s.{number % COUNT}", **{"Nats-Rollup": "sub"})


async def count(east, number):
    await store(east, f"s.{number % COUNT}", "", **{"Nats-Incr": "1", "Filling": VALUE})


async def send_batch(east, number):
    for part in range(1, 21 if number % 10 == 0 else 0):
        headers = {"Nats-Batch-Id": f"b{number}", "Nats-Batch-Sequence": str(part)}
        if part < 20:
            await east.nc.publish(f"s.{number % COUNT * 2 + part}", VALUE[:2500].encode(), headers=headers)
        else:
            await store(east, "s.end", VALUE[:2500], **headers, **{"Nats-Batch-Commit": "1"})


async def cancel_delayed(east, number):
    if number < COUNT:
        await store(east, "s.a", "later", **{"Thebes-Delay": "1h"})
    elif number % 2:
        await store(east, "s.a", VALUE * 2)
    else:
        await east.do("THEBES.SCHEDULE.CANCEL.s", {"seq": number - COUNT + 1})


async def pass_job_on(east, number):
    """A worker publishes the next job, and then acknowledges its own."""
    if number == 0:
        await east.add_group("s", "g", ack_wait=3600 * 10**9)
    if number < COUNT or number % 2 == 0:
        await store(east, "s.a", VALUE * 2)
    else:
        await (await east.fetch("s", "g", 1))[0].ack_sync()


def bulk(*values):
    return pytest.param(*values, marks=pytest.mark.bulk)


@pytest.mark.parametrize("step, config", [
    (put_key, {"max_msgs_per_subject": 1}),
    (put_hot_and_cold_keys, {"max_msgs_per_subject": 1}),
    (send_batch, {"allow_atomic": True}),
    (pass_job_on, {"retention": "workqueue"}),
    bulk(send_batch, {"allow_atomic": True, "max_msgs_per_subject": 1}),
    bulk(put_key, {"max_msgs": COUNT + 20}),
    bulk(roll_up, {"allow_rollup_hdrs": True, "max_age": 3600 * 10**9}),
    bulk(count, {"allow_msg_counter": True, "max_msgs_per_subject": 1}),
    bulk(cancel_delayed, {"allow_msg_schedules": True}),
    bulk(pass_job_on, {"retention": "interest"}),
], ids=lambda value: getattr(value, "__name__", None) or "-".join(value))
async def test_a_copy_whose_link_dies_in_a_backlog_has_a_state_of_its_origin(east, west, link, step, config):
    await east.add("s", **config)
    for number in range(COUNT):
        await step(east, number)
    await west.follow(link)
    await west.status(lambda s: s["streams"][0]["copied_seq"] and s["lag_messages"] == s["lag_seconds"] == 0)
    states = [await state_of(east)]
    await link.stall()
    for number in range(COUNT, 2 * COUNT):
        await step(east, number)
        states.append(await state_of(east))

    await link.pass_bytes(250_000)
    await west.status(lambda s: s["streams"][0]["origin_seq"] == states[-1]["last_seq"] and s["lag_messages"] > 0)
    east.server.kill()
    await west.promote(force=True)
    await eventually(lambda: state_of(west), lambda state: state in states, "a state of the origin", seconds=10)
    await west.status(lambda s: s["streams"][0]["origin_seq"] == states[-1]["last_seq"])  # the loss is reported
    if "max_msgs_per_subject" not in config and step in (send_batch, put_key):
        assert await state_of(west) != states[0], "messages that only follow each other are kept"


async def test_only_force_gives_up_messages_and_they_are_counted(east, west, link):
    await east.add("s")
    await east.send("s.a", "copied")
    await west.follow(link)
    await west.status(lambda s: s["streams"][0]["copied_seq"] and s["lag_messages"] == s["lag_seconds"] == 0)
    await link.stall()
    for _ in range(COUNT):
        last = await east.send("s.a", VALUE)
    await east.do("STREAM.MSG.DELETE.s", {"seq": last["seq"] - 1})
    await link.pass_bytes(250_000)
    await west.status(lambda s: s["streams"][0]["origin_seq"] == last["seq"] and s["lag_messages"] > 0)
    east.server.kill()
    lag = (await west.status(lambda s: not s["connected"]))["lag_messages"]

    code, _, error = await asyncio.to_thread(west.run, "region", "promote", "--wait", "100ms")
    assert code == 1 and f"gives up {lag} messages that the copy is known to lack" in error
    assert not (await west.status())["writable"]

    told = good(await asyncio.to_thread(west.run, "region", "promote", "--force"))
    missing = COUNT - (await west.do("STREAM.INFO.s"))["state"]["messages"]
    assert lag == missing and f"at least {missing}\n" in told


async def test_delayed_messages_that_became_due_behind_a_backlog_come_once(east, west, link):
    await east.add("s", allow_msg_schedules=True)
    await west.follow(link)
    for number in range(10):
        await store(east, "s.due", number, **{"Thebes-Delay": "2s"})
    await become_equal(west, east, "s")
    link.budget = 0
    for _ in range(COUNT):
        await store(east, "s.filling")

    async def due(side):
        return (await side.do("STREAM.INFO.s", {"subjects_filter": "s.due"}))["state"]

    await eventually(lambda: due(east), lambda state: not state.get("scheduled"), "the delayed messages")
    await link.pass_bytes(250_000)
    await west.status(lambda s: s["streams"][0]["origin_seq"] == COUNT + 20)
    east.server.kill()
    await west.promote(force=True)
    state = await eventually(lambda: due(west), lambda state: not state.get("scheduled"), "the delayed messages in the new region")
    assert state.get("subjects") == {"s.due": 10}


@pytest.mark.parametrize("key", [pytest.param("", id="plain"), pytest.param("jetstream { key: secret }", id="encrypted", marks=pytest.mark.bulk)])
@pytest.mark.store_files
async def test_a_backlog_waits_in_a_file_and_survives_a_lost_connection(east, make_region, link, key):
    west = await make_region("west", more=f"failpoints: true\n{key}", env={"THEBES_FAILPOINT": "region_spool_on_disk"})
    await east.add("s", max_msgs_per_subject=1)
    await west.follow(link)
    link.budget = 0
    for number in range(3 * COUNT):
        await put_hot_and_cold_keys(east, number // 2 if number % 2 else number)
    await link.pass_bytes(250_000)
    await west.status(lambda s: s["lag_messages"] > 0 and not s["up_to_date"])
    east.server.kill()
    east.server.start()
    await east.open()
    link.budget = math.inf
    await become_equal(west, east, "s")
    await west.status(lambda s: s["up_to_date"] and "mixed" not in s["streams"][0])
    assert west.metric("region_bytes_spooled")[0] > 0
    assert not read_files(west.server.directory, str, "region-*")


@pytest.mark.bulk
async def test_large_first_copies_and_backlogs_are_stored_in_several_entries(east, west, link):
    async def overwrite(keys, text):
        for first in range(0, len(keys), 200):
            await asyncio.gather(*(store(east, f"s.{key:040}", text) for key in keys[first:first + 200]))

    await east.add("s", max_msgs_per_subject=1)
    await overwrite([*range(20_000), 1], "x" * 4000)
    link.budget = 75_000_000
    await west.follow(link)
    await west.status(lambda s: s["streams"][0].get("mixed") and s["streams"][0]["copied_seq"])
    link.budget = math.inf
    await west.status(lambda s: s["up_to_date"] and "mixed" not in s["streams"][0])
    assert (before := await state_of(west)) == await state_of(east)

    await link.stall()
    await overwrite(range(5, 20_000), "y" * 600)
    await link.pass_bytes(9_000_000)
    await overwrite(range(5, 9_000), "z")
    assert await state_of(west) == before
    link.budget = math.inf
    await eventually(lambda: west.do("STREAM.INFO.s"), lambda info: info["state"]["last_seq"] > before["last_seq"], "the begin of the update", pause=0)
    await west.promote(force=True)
    assert await state_of(west) == await state_of(east)


async def test_a_copy_follows_steady_writes_and_does_not_grow(east, west):
    await east.add("s", max_msgs_per_subject=1)
    await asyncio.gather(*(store(east, f"s.{key}", 0) for key in range(COUNT)))
    await west.follow(east)
    seen = set()
    for turn in range(2000):
        await asyncio.gather(*(store(east, f"s.{(turn * 31 + key) % COUNT}", turn) for key in range(20)))
        state = await state_of(west)
        assert state["messages"] == (COUNT if state["last_seq"] else 0)
        seen.add(state["last_seq"])
        if len(seen) > 10:
            return
    pytest.fail("the copy stands still")


async def test_a_stalled_copy_is_not_up_to_date(east, west, link):
    await east.add("s")
    await west.follow(link)
    await west.status(lambda s: s["up_to_date"] and s["lag_seconds"] == 0)
    link.budget = 0
    await store(east, "s.a")
    status = await west.status(lambda s: not s["up_to_date"])
    assert status["lag_seconds"] > 0
    assert any(text in good(west.run("region", "status")) for text in ("not known to be up to date", "more may be missing"))


@pytest.mark.bulk
@pytest.mark.parametrize("release", earlier_releases("THEBES_PREVIOUS_BIN"))
@pytest.mark.parametrize("old", ["east", "west"])
async def test_a_region_of_an_earlier_release_copies_and_is_copied(make_region, old, release):
    east, west = [await make_region(name, **({"binary": release} if name == old else {})) for name in ("east", "west")]
    link = await SlowLink(east).open()
    await east.add("s", max_msgs_per_subject=1)
    await east.add("jobs", retention="interest")
    await east.add_group("jobs", "g")
    await east.do("STREAM.CREATE.m", {"name": "m", "mirror": {"name": "jobs"}})
    await west.follow(link)
    for turn in range(100):
        await asyncio.gather(*(put_hot_and_cold_keys(east, turn * 31 + key) for key in range(20)), store(east, "jobs.a", turn))
    await become_equal(west, east, "s", "m")
    await west.promote()
    link.close()
    await east.follow(west)
    await put_key(west, 1)
    await store(west, "jobs.a", "new")
    await eventually(lambda: state_of(east, "m"), lambda state: state["messages"] == 101, "the mirror")
    await become_equal(east, west, "s")
    await east.promote()
    assert (await east.status())["saved"] == [] and len((await content_of(east.nc, "jobs"))["messages"]) == 101
