# SPDX-License-Identifier: Apache-2.0
"""A mirror is up to date only when its origin has confirmed that."""
import asyncio
import os
import signal
import urllib.request

import pytest

from support.cli_run import bad, good, thebes
from support.leaf_sites import Sites, settle
from support.mirroring import add, fill, holds, info_when
from support.replicas import request, stream_info

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

WITHOUT_FLOW_CONTROL = """accounts {
  SHOP { jetstream: enabled, users: [{user: shop, password: p}], exports: [{service: "$JS.API.>", response_type: stream}, {stream: "out.>"}] }
  AUDIT { jetstream: enabled, users: [{user: audit, password: p}],
    imports: [{service: {account: SHOP, subject: "$JS.API.>"}, to: "shop.API.>"}, {stream: {account: SHOP, subject: "out.>"}}] } }"""


async def is_up_to_date(nc, count):
    await info_when(nc, "M", lambda i: i["state"]["messages"] == count and i["mirror"]["up_to_date"], "no lag")


async def fails_with(nc, text):
    return (await info_when(nc, "M", lambda i: text in i["mirror"].get("error", {}).get("description", ""), text))["mirror"]


def behind_in_metrics(server):
    with urllib.request.urlopen(f"{server.monitoring}/metrics") as page:
        return [line.split()[-1] for line in page.read().decode().splitlines() if line.startswith("thebes_stream_sources_behind")]


async def test_unanswered_flow_control_is_reported_and_the_mirror_catches_up(make_server, connect):
    server = make_server(config=WITHOUT_FLOW_CONTROL, jetstream=True)
    shop, audit = [await connect(server, user=name, password="p") for name in ("shop", "audit")]
    await add(shop, "O", subjects=["o"])
    await add(audit, "M", mirror={"name": "O", "external": {"api": "shop.API", "deliver": "out"}})
    await is_up_to_date(audit, 0)
    for number in range(80):  # two windows: the error comes after the first, and lasts while the second one stalls
        await fill(shop, "o", [number], size=60000)
    assert not (await fails_with(audit, "$JS.FC.>"))["up_to_date"]
    await is_up_to_date(audit, 80)


async def test_an_origin_that_withholds_messages_shows_them_as_lag(make_server, connect):
    server = make_server("-m", "-1", jetstream=True)
    nc = await connect(server)
    await add(nc, "O", subjects=["o"], retention="interest")
    await add(nc, "M", mirror={"name": "O", "filter_subject": "o"})
    await is_up_to_date(nc, 0)
    name, = (await request(nc, "CONSUMER.NAMES.O"))["consumers"]
    assert (await request(nc, f"CONSUMER.PAUSE.O.{name}", {"pause_until": "2200-01-01T00:00:00Z"}))["paused"]
    await fill(nc, "o", range(5))
    bad(thebes("station", "set", "M", "--promote", "--server", server.url()), 1, "behind")
    assert (await fails_with(nc, "paused"))["lag"] == 5 and behind_in_metrics(server) == ["1"]
    await request(nc, f"CONSUMER.PAUSE.O.{name}", {})
    await is_up_to_date(nc, 5)
    good(thebes("station", "set", "M", "--promote", "--server", server.url()))


async def test_a_mirror_is_not_promoted_just_after_its_origin_fell_silent(make_server, connect):
    sites = Sites(make_server)
    origin = sites.hub(domain="old")
    target = sites.spoke("thebes", origin, domain="new")
    there, here = await connect(origin), await connect(target)
    await settle(here, there)
    await add(there, "O", subjects=["o"])
    await add(here, "M", mirror={"name": "O", "external": {"api": "$JS.old.API"}})
    await fill(there, "o", [1])
    await is_up_to_date(here, 1)
    os.kill(origin.process.pid, signal.SIGSTOP)
    try:
        bad(await asyncio.to_thread(thebes, "station", "set", "M", "--promote", "--server", target.url(), "--timeout", "60s"), 1, "behind")
        assert not (await stream_info(here, "M"))["mirror"]["up_to_date"]
        assert "up to date" not in good(thebes("station", "info", "M", "--server", target.url()))
    finally:
        os.kill(origin.process.pid, signal.SIGCONT)
    await fill(there, "o", [2])
    await holds(here, "M", 2)
