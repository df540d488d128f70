# SPDX-License-Identifier: Apache-2.0
"""After a clock was wrong, everything follows the present clock again, and stored times stay as they are."""
import json
from datetime import datetime, timedelta, timezone

import pytest

from support.cli_run import good, thebes
from support.dead_letters import add_group, add_stream, fetch, letters, refuse, settings
from support.harness import eventually, until
from support.replicas import Nodes, lead_at, request, stream_info
from support.shifted_clock import YEAR, Clock

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
SECOND = 1_000_000_000


class Site:
    """A server whose clock the test sets."""

    def __init__(self, make_server, connect, path):
        self.clock = Clock(path)
        self.server = make_server(jetstream=True, env=self.clock.env)
        self.connect = connect

    async def join(self):
        self.nc = await self.connect(self.server)
        self.js = self.nc.jetstream(timeout=30)
        return self

    async def correct(self, how):
        if how == "restart":
            await self.nc.close()
            assert self.server.stop() == 0
        self.clock.shift(0)
        if how == "restart":
            self.server.start()
            await self.join()


@pytest.fixture
async def site(make_server, connect, tmp_path):
    return await Site(make_server, connect, tmp_path / "clock").join()


async def create(nc, name, **config):
    assert "error" not in await request(nc, f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.*"], **config})


async def subjects(nc, name):
    return (await request(nc, f"STREAM.INFO.{name}", {"subjects_filter": ">"}))["state"].get("subjects", {})


async def has_subjects(nc, name, *wanted):
    await eventually(lambda: subjects(nc, name), lambda found: set(found) == set(wanted), f"only {wanted} in {name}", pause=0.05)


def is_present(time):
    return abs(datetime.now(timezone.utc) - time) < timedelta(hours=1)


async def store_with_deadlines(js, prefix):
    await js.publish("AGE.a", b"x")
    await js.publish(f"T.{prefix}_brief", b"x", headers={"Nats-TTL": "2s"})
    await js.publish(f"T.{prefix}_lasting", b"x", headers={"Nats-TTL": "24h"})
    await js.publish(f"T.{prefix}_delayed", b"x", headers={"Thebes-Delay": "2s"})
    await js.publish(f"T.{prefix}_waiting", b"x", headers={"Thebes-Delay": "24h"})
    await js.publish(f"JOB.{prefix}", b"x", headers={"Nats-Schedule": "@every 1s", "Nats-Schedule-Target": f"JOB.{prefix}_fired"})


async def create_streams_with_deadlines(nc, **config):
    await create(nc, "AGE", max_age=2 * SECOND, **config)
    await create(nc, "T", allow_msg_ttl=True, **config)
    await create(nc, "JOB", allow_msg_schedules=True, **config)


async def check_deadlines(nc):
    """The messages "ahead" were stored with a clock that was a year ahead."""
    js = nc.jetstream(timeout=30)
    fired = (await subjects(nc, "JOB")).get("JOB.ahead_fired", 0)
    await store_with_deadlines(js, "later")
    await has_subjects(nc, "AGE")
    await has_subjects(nc, "T", "T.ahead_lasting", "T.ahead_delayed", "T.later_lasting", "T.later_delayed")
    await eventually(lambda: subjects(nc, "JOB"), lambda s: s.get("JOB.ahead_fired", 0) > fired and "JOB.later_fired" in s, "firings", pause=0.05)
    assert is_present((await js.get_last_msg("T", "T.later_lasting")).time)
    assert is_present((await js.get_last_msg("T", "T.ahead_lasting")).time - timedelta(seconds=YEAR))
    waiting = (await request(nc, "THEBES.SCHEDULE.LIST.T"))["schedules"]
    assert [is_present(datetime.fromisoformat(w["due"]) - timedelta(days=1)) for w in waiting] == [True, True]


@pytest.mark.parametrize("how", ["step", "restart"])
async def test_ages_delays_and_schedules_follow_the_corrected_clock(site, how):
    await create_streams_with_deadlines(site.nc)
    site.clock.shift(YEAR)
    await store_with_deadlines(site.js, "ahead")
    await site.correct(how)
    await check_deadlines(site.nc)


async def test_the_next_leader_follows_its_own_clock_and_the_doctor_names_the_wrong_one(make_server, connect, tmp_path):
    clock = Clock(tmp_path / "clock")
    three = Nodes(lambda **options: make_server(env={} if three.nodes else clock.env, **options))
    nc = await connect(three.start()[1])

    def wrong_clocks(node):
        answer = json.loads(thebes("doctor", "--json", "--server", node.url())[1])
        return [(f["node"], f["severity"], round(f["details"]["offset_ms"] / 60_000)) for f in answer["findings"] if f["check"] == "clock_differs"]

    await create_streams_with_deadlines(nc, num_replicas=3)
    for name in ("AGE", "T", "JOB"):
        await lead_at(nc, "n0", name)
    assert wrong_clocks(three[1]) == []
    clock.shift(YEAR)
    await store_with_deadlines(nc.jetstream(timeout=30), "ahead")
    for name in ("AGE", "T", "JOB"):
        await lead_at(nc, "n2", name)
    await check_deadlines(nc)
    for seconds in (YEAR, -3600):
        clock.shift(seconds)
        for node in three.nodes[:2]:
            until(lambda node=node, minutes=seconds // 60: wrong_clocks(node) == [("n0", "critical", minutes)], "the finding", pause=0.1)


async def test_a_clock_that_was_behind_removes_and_fires_nothing(site):
    await create(site.nc, "S", max_age=3600 * SECOND, allow_msg_ttl=True)
    await site.js.publish("S.plain", b"x", headers={"Nats-Msg-Id": "1"})
    await site.js.publish("S.lasting", b"x", headers={"Nats-TTL": "30m"})
    await site.js.publish("S.waiting", b"x", headers={"Thebes-Delay": "30m"})
    for seconds in (-YEAR, 0):
        site.clock.shift(seconds)
        await site.js.publish("S.other", b"x", headers={"Nats-Msg-Id": f"at {seconds}"})
        await site.js.publish("S.brief", b"x", headers={"Nats-TTL": "1s"})
        await has_subjects(site.nc, "S", "S.plain", "S.lasting", "S.other")
        assert (await site.js.publish("S.plain", b"x", headers={"Nats-Msg-Id": "1"})).duplicate
    assert await subjects(site.nc, "S") == {"S.plain": 1, "S.lasting": 1, "S.other": 2}


async def test_a_message_that_is_ahead_is_as_old_as_the_next_one_after_a_restart(site):
    await create(site.nc, "S", max_age=86400 * SECOND)
    for seconds, subject in ((YEAR, "S.ahead"), (0, "S.next"), (43200, "S.young")):
        site.clock.shift(seconds)
        for _ in range(20):
            await site.js.publish(subject, b"x")
    assert len(await subjects(site.nc, "S")) == 3
    site.server.kill()
    site.clock.shift(90000)
    site.server.start()
    await has_subjects((await site.join()).nc, "S", "S.young")


@pytest.mark.parametrize("how", ["step", "restart"])
async def test_duplicate_windows_follow_the_corrected_clock(site, how):
    await create(site.nc, "BRIEF", duplicate_window=SECOND)
    await create(site.nc, "LONG", duplicate_window=3600 * SECOND)

    async def is_duplicate(stream, id):
        return bool((await site.js.publish(f"{stream}.a", b"x", headers={"Nats-Msg-Id": id})).duplicate)

    site.clock.shift(YEAR)
    assert not await is_duplicate("BRIEF", "ahead") and not await is_duplicate("LONG", "ahead")
    await site.correct(how)
    assert [await is_duplicate("LONG", id) for id in ("ahead", "later", "later", "ahead")] == [True, False, True, True]
    assert not await is_duplicate("BRIEF", "later")
    for id in ("ahead", "later"):
        await eventually(lambda id=id: is_duplicate("BRIEF", id), lambda is_so: not is_so, f"the end of the window of {id}", pause=0.05)


@pytest.mark.parametrize("wrong", [YEAR, -YEAR])
async def test_a_search_by_time_is_not_misled_by_wrong_times(site, wrong):
    await create(site.nc, "S")
    right = []
    for seconds, count in ((0, 5), (wrong, 30), (0, 3), (wrong, 2), (0, 5)):
        site.clock.shift(seconds)
        seqs = [(await site.js.publish("S.a", b"x")).seq for _ in range(count)]
        right += seqs if seconds == 0 else []
    for before, seq in zip([0, *right], right):
        time = (await request(site.nc, "STREAM.MSG.GET.S", {"seq": seq}))["message"]["time"]
        found = (await request(site.nc, "STREAM.MSG.GET.S", {"start_time": time}))["message"]["seq"]
        assert found == (before + 1 if wrong > 0 else seq)  # those that are ahead may have been stored since that time


async def test_dead_letters_and_delayed_redeliveries_follow_the_corrected_clock(site):
    js = await add_stream(site.nc, settings(max_age="2s"))
    for _ in range(4):
        await js.publish("s.a", b"x")
    dead, *unanswered = await fetch(await add_group(js, "g", ack_wait=3600), 1), *await fetch(await add_group(js, "h", ack_wait=3600), 1)
    site.clock.shift(YEAR)
    await refuse(site.nc, dead)
    await site.nc.request(unanswered[0].reply, b'-NAK {"delay": 2000000000}', timeout=30)
    await site.correct("restart")
    await refuse(site.nc, await fetch(await site.js.pull_subscribe_bind("g", "S"), 1))
    await eventually(lambda: letters(site.nc), lambda found: found == [], "no dead letters", pause=0.05)
    sub = await site.js.pull_subscribe_bind("h", "S")
    while (await sub.fetch(1, timeout=30))[0].metadata.num_delivered == 1:
        pass


async def test_copies_of_messages_that_are_ahead_expire(site, make_server, connect, tmp_path):
    site.clock.shift(YEAR)
    await create(site.nc, "S", allow_msg_ttl=True)
    await site.js.publish("S.plain", b"x")
    await site.correct("step")
    assert "error" not in await request(site.nc, "STREAM.CREATE.COPY", {"name": "COPY", "mirror": {"name": "S"}, "max_age": SECOND})
    await site.js.publish("S.plain", b"x")
    await eventually(lambda: stream_info(site.nc, "COPY"), lambda i: (i["state"]["last_seq"], i["state"]["messages"]) == (2, 0), "an empty mirror", pause=0.05)

    site.clock.shift(YEAR)
    await site.js.publish("S.brief", b"x", headers={"Nats-TTL": "2s"})
    await site.js.publish("S.delayed", b"x", headers={"Thebes-Delay": "2s"})
    good(thebes("backup", str(tmp_path / "backup"), "--server", site.server.url()))
    other = make_server(jetstream=True)
    good(thebes("restore", str(tmp_path / "backup"), "--server", other.url()))
    await has_subjects(await connect(other), "S", "S.plain", "S.delayed")
