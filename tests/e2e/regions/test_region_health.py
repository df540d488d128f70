# SPDX-License-Identifier: Apache-2.0
"""A copy that no longer follows its origin shows wherever an operator looks."""
import asyncio
import json

import pytest

from support.cli_run import good
from support.doctor import OF_THE_MACHINE
from support.harness import eventually
from support.region_sites import Region

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


async def test_a_copy_that_is_cut_off_shows_in_the_doctor_the_timeline_and_its_groups(make_server, connect):
    more = 'history { interval: "1s" }\naccounts { SYS { users: [{ user: sys, password: sys }] } }\nsystem_account: SYS'
    east, west = [await Region(make_server, connect, name, more=more).open() for name in ("east", "west")]
    good(east.run("station", "add", "orders", "--max-age", "7d"))
    await west.follow(east)
    await west.status(lambda status: status["up_to_date"])
    good(west.run("group", "add", "orders", "reports"))

    async def checks(**body):
        findings = (await west.do("THEBES.DOCTOR", body))["findings"]
        return [finding["check"] for finding in findings if finding["check"] not in OF_THE_MACHINE]

    async def shown(*words):
        return [json.loads(line) for line in good(await asyncio.to_thread(west.run, *words, "--json")).splitlines()]

    async def events():
        return [event["kind"] for event in await shown("history", "events") if event.get("check") == "region_cut_off"]

    assert await checks() == []
    east.server.stop()
    assert await eventually(checks, bool, "a finding", pause=0.2) == ["region_cut_off"]
    await eventually(lambda: checks(station="orders"), lambda found: found == ["copy_stopped"], "a finding of the station", pause=0.2)
    assert "stale" in good(west.run("group", "ls"))
    assert [finding["check"] for finding in (await shown("group", "info", "orders", "reports"))[0]["findings"]] == ["copy_stale"]
    await eventually(events, lambda kinds: kinds == ["problem"], "the event", pause=0.2)
    assert "server east" not in json.dumps(await shown("history", "events"))  # every user sees this event

    east.server.start()
    await west.status(lambda status: status["up_to_date"])
    assert await checks() == []
    assert "up_to_date" in good(west.run("group", "ls"))
    await eventually(events, lambda kinds: sorted(kinds) == ["problem", "problem_ended"], "the end", pause=0.2)
