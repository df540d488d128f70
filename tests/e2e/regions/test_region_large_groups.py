# SPDX-License-Identifier: Apache-2.0
"""Groups whose state exceeds what a copy below format level 9 can store.
Entries have 256 KiB here: about 2,700 waiting retries."""
import asyncio
import json

import pytest

from support.cli_run import good
from support.harness import eventually, until
from support.region_sites import SlowLink

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

TOO_MANY = 3500
REFUSAL = "group workers of station jobs has more unfinished jobs than can be copied"
LATER = b'-NAK {"delay": 3600000000000}'


@pytest.fixture
async def west(make_region):
    return await make_region("west", more="failpoints: true", env={"THEBES_FAILPOINT": "region_takes_whole_groups"})


async def take_jobs(region, count):
    """Returns `count` running jobs. One more, the last, is finished."""
    await region.add("orders")
    await region.add("jobs")
    await region.add_group("jobs", "workers", max_ack_pending=-1, ack_wait=3600 * 10**9)
    for _ in range(count):
        await region.nc.publish("jobs.mail", b"x")
    await region.send("jobs.mail", "x")

    jobs = await region.fetch("jobs", "workers", count + 1)
    await jobs.pop().ack_sync(timeout=30)
    return jobs


async def answer(region, jobs, word, reason=None):
    headers = {"Thebes-Reason": reason} if reason else None
    for job in jobs[:-1]:
        await region.nc.publish(job.reply, word, headers=headers)
    await region.nc.request(jobs[-1].reply, word, headers=headers, timeout=30)


async def progress(region):
    info = await region.do("CONSUMER.INFO.jobs.workers")
    return info["num_ack_pending"], info["num_pending"]


async def expect_orders_are_copied(origin, copy):
    await origin.status(lambda s: s["writable"] and s["settled"], "a writable origin")
    seq = (await origin.send("orders.new", "x"))["seq"]
    await eventually(lambda: copy.do("STREAM.INFO.orders"), lambda i: i["state"]["last_seq"] == seq, "the order")


async def expect_refusal(east, west):
    code, out, error = await asyncio.to_thread(west.run, "region", "promote", "--planned")
    assert code == 1 and REFUSAL in error and "thebes cancel" in error and "nothing is missing" not in out
    assert (await east.status())["epoch"] == 1
    await expect_orders_are_copied(east, west)


async def test_a_planned_switch_is_refused_until_the_group_fits(east, west):
    jobs = await take_jobs(east, TOO_MANY)
    await west.follow(east)
    await answer(east, jobs, LATER)
    await expect_refusal(east, west)

    status = await west.status(lambda s: "switch_refusal" in s and s["connected"])
    [group] = status["incomplete_groups"]
    assert (group["stream"], group["group"], group["lacks"]) == ("jobs", "workers", "progress")
    assert not status["up_to_date"]
    until(lambda: west.metric("region_lag_seconds")[0] >= 1, "a lag of a second")
    assert REFUSAL in (await west.ask("THEBES.REGION.PROMOTE", {}))["error"]["description"]

    await answer(east, jobs[101:], b"+ACK")
    assert "already_delivered" in east.run("cancel", "jobs", jobs[100].metadata.sequence.stream)[1]
    await west.status(lambda s: s["up_to_date"] and "incomplete_groups" not in s)
    assert "nothing is missing" in good(west.run("region", "promote"))
    assert await progress(west) == (100, 0)


async def test_a_forced_switch_names_the_group_and_no_loss_of_0(east, west):
    await answer(east, await take_jobs(east, TOO_MANY), LATER)
    await west.follow(east)
    await west.status(lambda s: "switch_refusal" in s and s["streams"][0].get("mixed"))
    east.server.kill()
    await west.status(lambda s: not s["connected"])
    assert "lag: an unknown number of messages" in good(west.run("region", "status"))
    assert west.metric("region_lag_messages") == []

    told = good(west.run("region", "promote", "--wait", "100ms"))
    assert "group workers of jobs" in told and "repeats an unknown number of finished jobs" in told
    assert ["orders", "0", "unknown"] in [line.split() for line in told.splitlines()]
    assert all(row["lag_unknown"] for row in json.loads(good(west.run("region", "status", "--json")))["streams"])
    assert await progress(west) == (0, TOO_MANY + 1)


async def test_last_errors_that_exceed_max_pending_are_left_out_and_named(make_region, west):
    east = await make_region("east", more="max_pending: 256KB")
    jobs = await take_jobs(east, 600)
    await west.follow(east)
    await answer(east, jobs, LATER, reason="e" * 500)

    told = good(west.run("region", "promote", "--planned"))
    assert "group workers of jobs" in told and "no last errors" in told and "nothing is missing" not in told
    assert await progress(west) == (600, 0) and "Slow Consumer" not in east.server.log_text()


class FenceDelay(SlowLink):
    """Holds everything for the origin from the first fence on, until `may_pass` is set."""

    def __init__(self, region):
        super().__init__(region)
        self.holds, self.may_pass = asyncio.Event(), asyncio.Event()

    async def carry(self, reader, writer, is_counted):
        read = reader.read

        async def read_late(count):
            data = await read(count)
            if b"FENCE" in data or self.holds.is_set():
                self.holds.set()
                await self.may_pass.wait()
            return data
        if not is_counted:
            reader.read = read_late
        await super().carry(reader, writer, is_counted)


async def test_a_group_that_grows_behind_the_check_ends_the_switch_with_a_way_back(east, west):
    jobs = await take_jobs(east, TOO_MANY)
    link = await FenceDelay(east).open()
    await west.follow(link)
    promotion = asyncio.create_task(asyncio.to_thread(west.run, "region", "promote", "--planned"))
    await asyncio.wait_for(link.holds.wait(), 60)
    await answer(east, jobs, LATER)
    link.may_pass.set()

    code, _, error = await promotion
    assert code == 1 and REFUSAL in error and "`thebes region promote --force` on the old side" in error
    good(await asyncio.to_thread(east.run, "region", "promote", "--force"))
    await expect_orders_are_copied(east, west)
    assert await progress(east) == (TOO_MANY, 0)
    link.close()
