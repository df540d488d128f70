# SPDX-License-Identifier: Apache-2.0
"""A window has one whole result with one identity: on copies that lag, in replays, and through switches of regions."""
import asyncio
import threading
from collections import Counter
from types import SimpleNamespace

import pytest

from flows.aggregate_bed import SALES, brief, sale
from model.views import messages_of
from monitoring.targets import HookHandler, Hooks
from support.cli_run import good, lines
from support.region_sites import SlowLink

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


async def keys_at(hooks, path, count):
    """Returns the keys against repeats of the posts, by shop."""
    return [(post.json["key"], post.headers["Idempotency-Key"]) for post in await asyncio.to_thread(hooks.at, path, count)]


async def test_results_keep_their_keys_against_repeats_in_a_replay_and_after_a_restore(shop, make_shop, tmp_path):
    with Hooks() as hooks:
        await shop.command("connector", "add", "c", hooks.url("v1"))
        await shop.add_flow(to="c:results")
        await shop.produce(sale(42), sale("42"))
        await shop.has_keys(2)
        shop.set_clock(1)
        await shop.produce(sale(42))
        await keys_at(hooks, "v1/results", 2)
        await shop.has_keys(1)
        await shop.command("backup", tmp_path / "backup")
        shop.set_clock(2)
        first = await keys_at(hooks, "v1/results", 3)
        assert len({key for _, key in first}) == 3

        await shop.change(start="first", accept_loss=True)
        assert (await keys_at(hooks, "v1/results", 6))[3:] == first
        await shop.flow(lambda flow: flow["lag"] == 0)
        await shop.change(start="first", select=["n = 2 * count(*)"], accept_loss=True)
        assert not set((await keys_at(hooks, "v1/results", 9))[6:]) & set(first)

        await shop.end()
        restored = await make_shop()
        good(await restored.run("restore", tmp_path / "backup"))
        await restored.command("flow", "resume", "f")
        assert (await keys_at(hooks, "v1/results", 10))[9:] == first[2:]


async def test_an_earlier_flow_keeps_the_form_of_its_keys(shop):
    """Objects are stored as they are given, as in the restore of a backup from before the new form."""
    await shop.stations("new")
    with Hooks() as hooks:
        await shop.command("connector", "add", "c", hooks.url("v1"))
        for name, fields in {"f": SALES, "sink": SALES | {"to": "c:results"}}.items():
            await shop.api(f"THEBES.OBJECT.PUT.flow.{name}", {"fields": fields})
        await shop.add_flow("new", to="new")
        await shop.produce(sale(42), sale("42"), sale(""))
        await shop.change(description="changed")
        for name, target, wanted in (("f", "sales", ["42", "42", None]), ("new", "new", ["42", '"42"', '""'])):
            assert len(await shop.results_at(1, name, target)) == 3
            assert [m.headers.get("Thebes-Key") for m in await messages_of(shop, f"{target}$1")] == wanted
        sequences = [int(key.split(":")[2]) for _, key in await keys_at(hooks, "v1/results", 3)]
        assert max(sequences) <= await shop.last_seq("flow~sink")


async def stays_open(site, name="f"):
    """Waits until the clock has closed a later window of another flow."""
    await site.stations("quiet", "proof")
    await site.add_flow("proof", **{"from": ["quiet"], "to": "proof", "window": "200ms", "grace": "1s"})
    await site.produce(sale("a"), stream="quiet$1")
    await site.api_until("STREAM.INFO.proof$1", lambda info: info["state"]["messages"], "a later window")
    return (await site.flow(name=name))["written"] == 0


async def test_a_mirror_that_lacks_messages_keeps_its_windows_open(shop):
    """The second mirror has all that the first one has."""
    await shop.produce(sale("a"))
    await shop.command("station", "add", "near", "--mirror", "orders$1", "--max-age", "30d", "--no-protect")
    await shop.command("station", "add", "far", "--mirror", "near$1", "--max-age", "30d")
    await shop.update("near$1", max_msgs=1, discard="new")
    await shop.produce(sale("a"))
    await shop.add_flow(**{"from": ["far"]})
    await shop.has_keys(1)
    shop.set_clock(1)
    assert await stays_open(shop)

    await shop.update("near$1", max_msgs=-1)
    assert brief(await shop.results_at(1)) == [(0, "a", 2, 2)]
    assert (await shop.flow())["dead_letters"] == 0


async def test_a_stream_with_sources_counts_a_backlog_in_the_window_in_which_it_stores_it(shop):
    await shop.produce(sale("a"), sale("a"))
    await shop.api("STREAM.CREATE.all", {"name": "all", "sources": [{"name": "orders$1"}], "max_msgs": 1, "discard": "new"})
    await shop.add_flow(**{"from": ["all"]})
    await shop.has_keys(1)
    await shop.results_at(1)
    await shop.update("all", max_msgs=-1)
    await shop.flow(lambda flow: flow["read"] == 2)
    assert brief(await shop.results_at(2)) == brief(lines(await shop.run("query", "all", "--group-by", "payload.shop", "--window", "1h", "--select",
                                                                         "n = count(*)", "--select", "total = sum(payload.total)", "--json")))
    assert (await shop.flow())["dead_letters"] == 0


@pytest.mark.bulk
async def test_a_mirror_of_a_regions_copy_that_lags_keeps_its_windows_open(shop, make_shop):
    link, other = await SlowLink(SimpleNamespace(leaf_port=shop.leaf_ports[0])).open(), await make_shop()
    await shop.produce(sale("a"))
    await other.follow(shop, link.url, "--stations", "orders")
    await other.api_until("STREAM.INFO.orders$1", lambda info: info["state"]["messages"], "the copy")
    await other.stations("sales")
    await other.command("station", "add", "near", "--mirror", "orders$1", "--max-age", "30d")
    await other.add_flow(**{"from": ["near"]})
    await other.has_keys(1)
    link.budget = 0
    await shop.produce(sale("a"))
    shop.set_clock(1)
    assert await stays_open(other)

    link.budget = 2**40
    assert brief(await other.results_at(1)) == [(0, "a", 2, 2)]
    link.close()


async def test_a_delayed_message_is_not_missed(shop):
    await shop.command("flow", "add", "f", "--from", "orders", "--to", "sales", "--paused")
    for delay in ("30m", "20h"):
        await shop.request("orders$1.final", b"{}", headers={"Thebes-Delay": delay})
    assert (await shop.flow())["missed"] == 0
    shop.set_clock(1)
    await shop.api_until("STREAM.INFO.orders$1", lambda info: info["state"]["messages"], "the end of the delay")
    await shop.stop_and_start()
    await shop.change(paused=False)
    assert (await shop.flow(lambda flow: flow["written"] == 1))["missed"] == 0

    await shop.change(paused=True)
    for headers in (None, {"Thebes-Delay": "10h"}, None):
        await shop.request("orders$1.final", b"{}", headers=headers)
    await shop.update("orders$1", max_msgs=1)
    await shop.produce({})
    assert (await shop.flow())["partitions"][0]["missed_ranges"] == [{"first": 4, "last": 4}, {"first": 6, "last": 6}]


async def test_a_planned_switch_lets_a_flow_finish_its_batch(shop, make_shop):
    """The station has its part of the batch, and the sink answers only after the fence."""
    has_posted, may_answer = threading.Event(), threading.Event()

    class Slow(HookHandler):
        def do_POST(self):
            has_posted.set()
            may_answer.wait(60)
            super().do_POST()

    other = await make_shop()
    with Hooks() as hooks:
        hooks.RequestHandlerClass = Slow
        await shop.command("connector", "add", "c", hooks.url("v1"))
        await shop.produce(sale("station"), sale("sink"))
        await other.follow(shop)
        await shop.command("flow", "add", "f", "--from", "orders", "--where", "payload.shop = 'sink'", "--to", "c:orders", "--else", "sales")
        await other.api_until("THEBES.FLOW.INFO.f", bool, "the copy of the flow")
        assert await asyncio.to_thread(has_posted.wait, 60)

        switch = asyncio.create_task(other.command("region", "promote", "--planned"))
        await shop.api_until("THEBES.REGION.STATUS", lambda region: region["role"] == "fenced", "the fence")
        await shop.flow(lambda flow: flow["state"] == "paused")
        may_answer.set()
        await switch
        await other.produce(sale("last"))
        await other.flow(lambda flow: flow["state"] == "running" and flow["lag"] == 0)
        assert [order["shop"] for order in await other.stored()] == ["station", "last"]
        assert len(hooks.posts) == 1


@pytest.mark.bulk
async def test_planned_switches_write_each_result_once(shop, make_shop):
    sites = [shop, await make_shop()]
    await shop.add_flow(window="10ms", grace="10ms", select=["n = count(*)"])

    async def write(site):
        while True:
            client = await site.connection()
            for n in range(20):
                await client.publish("orders$1.final", b'{"shop":%d}' % n)
            await asyncio.sleep(0.005)

    for _ in range(8):
        old, new = sites
        await new.follow(old)
        writer = asyncio.create_task(write(old))
        last = await old.last_seq("sales$1")
        await new.api_until("STREAM.INFO.sales$1", lambda info, last=last: info["state"]["last_seq"] > last, "a copy with results")
        await new.command("region", "promote", "--planned")
        writer.cancel()
        sites.reverse()

    await sites[0].results_at(1)
    counts = lines(await sites[0].run("query", "sales", "--group-by", "payload.window_start, payload.key", "--json"))
    assert set(Counter(row["n"] for row in counts)) == {1}
    assert lines(await sites[0].run("query", "sales", "--select", "n = sum(payload.n)", "--json")) == [{"n": await sites[0].last_seq("orders$1")}]
