# SPDX-License-Identifier: Apache-2.0
"""Open windows through backups, switches of regions, tiers, more partitions, a full memory and an upgrade."""
import asyncio
import contextlib
from collections import Counter

import pytest

from flows.aggregate_bed import brief, sale
from model.changes import use_node
from model.sites import PASSWORD
from support.cli_run import bad, good
from support.replicas import all_current
from tiering.tier_tools import Bucket

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk]


@contextlib.asynccontextmanager
async def load(site):
    """Writes to the first partition during the block."""
    is_over = asyncio.Event()

    async def write():
        while not is_over.is_set():
            await site.produce(*(sale(f"s{n}") for n in range(20)))
            await asyncio.sleep(0.005)
    task = asyncio.create_task(write())
    await site.flow(lambda flow: flow.get("aggregate", {}).get("open_keys", 0) >= 20)
    try:
        yield
    finally:
        is_over.set()
        await task


async def check_first_hour(site, *more):
    """The results must be those of the messages that this site has."""
    await site.produce(sale("s0"))
    counts = Counter(order["shop"] for order in [*await site.stored("orders"), *more])
    assert brief(await site.results_at(1)) == sorted((0, key, n, n) for key, n in counts.items())
    flow = await site.flow()
    assert (flow["dead_letters"], flow["missed"]) == (0, 0)


@pytest.mark.parametrize("nodes", [1, 3])
async def test_a_backup_under_load_has_the_open_windows(shop, make_shop, tmp_path, nodes):
    await shop.add_flow()
    await shop.produce(sale("purged"))
    await shop.has_keys(1)
    await shop.command("station", "purge", "orders", "-y")
    async with load(shop):
        for _ in range(2):
            await shop.command("backup", tmp_path / "backup")
    await shop.end()
    restored = await make_shop(nodes)
    good(await restored.run("restore", tmp_path / "backup"))
    await restored.command("flow", "resume", "f")
    await check_first_hour(restored, sale("purged"))


@pytest.mark.parametrize("how", ["--planned", "--force"])
async def test_another_region_continues_the_open_windows(shop, make_shop, how):
    await shop.add_flow()
    await shop.produce(sale("purged"))
    await shop.has_keys(1)
    await shop.command("station", "purge", "orders", "-y")
    other = await make_shop()
    async with load(shop):
        await other.follow(shop)
    if how == "--force":
        await shop.has_keys(21)
        for stream in ("orders$1", "flow~f"):
            last = await shop.last_seq(stream)
            await other.api_until(f"STREAM.INFO.{stream}", lambda info, last=last: info["state"]["last_seq"] >= last, "a complete copy")
        await other.flow()
        await shop.end()
    await other.command("region", "promote", how)
    await check_first_hour(other, sale("purged"))


async def test_a_copied_flow_keeps_its_window_there_and_back(shop, make_shop):
    await shop.add_flow(start="new")
    await shop.produce(sale("a", 1))
    other = await make_shop()
    await other.follow(shop)
    for site, key in ((other, "b"), (shop, "c")):
        if site is shop:
            await shop.follow(other)
        await site.command("region", "promote", "--planned")
        await site.produce(sale("a", 1), sale(key, 5))
        await site.flow(lambda flow: flow["lag"] == 0 and flow["state"] == "running")
    assert brief(await shop.results_at(1)) == [(0, "a", 3, 3), (0, "b", 1, 5), (0, "c", 1, 5)]


async def test_the_state_gets_more_replicas_with_its_stations(make_shop):
    site = await make_shop(3)
    for name in ("orders", "sales"):
        await site.command("station", "add", name, "--replicas", 1, "--max-age", "1d")
    await site.add_flow()
    await site.produce(sale("a", 1))
    await site.has_keys(1)
    first = site.cluster[(await site.api("STREAM.INFO.flow~f"))["cluster"]["leader"]]
    for name in ("orders", "sales"):
        await site.command("station", "set", name, "--replicas", 3)
    for stream in ("orders$1", "sales$1", "flow~f"):
        await all_current(await site.connection(), stream)
    await site.ready()
    await use_node(site, (site.nodes.index(first) + 1) % 3)
    first.kill()
    await site.produce(sale("a", 2))
    assert brief(await site.results_at(1)) == [(0, "a", 2, 3)]


async def test_a_lost_inbox_is_reported(shop):
    await shop.add_flow(window="none")
    await shop.produce(sale("a", 1), sale("a", 2))
    await shop.totals_become({"a": (2, 3)})
    await shop.api("STREAM.DELETE.flow~f")
    await shop.produce(sale("a", 4))
    await shop.flow(lambda flow: flow["missed"] == 2 and flow["lag"] == 0)
    await shop.command("flow", "set", "f", "--start", "first", "-y")
    await shop.totals_become({"a": (3, 7)})


async def test_open_windows_follow_their_station_to_another_region_and_back(shop, make_shop):
    await shop.add_flow()
    other = await make_shop()
    async with load(shop):
        await other.command("region", "follow", f"nats-leaf://127.0.0.1:{shop.leaf_ports[0]}", "--stations", "orders,sales",
                            "--login", "admin", "--secret-file", "-", input=PASSWORD)
    for stream in ("orders$1", "sales$1", "flow~f"):
        await other.api_until(f"STREAM.INFO.{stream}", lambda info: "state" in info, "the copy")
    await other.command("region", "promote", "--planned")
    await other.produce(sale("there"))
    await other.has_keys(21)
    await other.api_until("STREAM.INFO.flow~f", lambda info: "revision 0;" not in info["config"]["description"], "the claim")
    await shop.command("region", "follow", f"nats-leaf://127.0.0.1:{other.leaf_ports[0]}", "--stations", "orders,sales",
                       "--login", "admin", "--secret-file", "-", input=PASSWORD)
    await shop.command("region", "promote", "--planned")
    await check_first_hour(shop)


async def test_partitions_that_are_added_under_load_count_in_the_open_window(shop):
    await shop.add_flow()
    async with load(shop):
        await shop.stations("orders", partitions=3)
    await shop.produce(sale("s1"), sale("new"), stream="orders$3")
    await check_first_hour(shop, sale("s1"), sale("new"))


async def test_a_partition_that_is_added_during_a_pause_is_not_late(shop):
    await shop.add_flow()
    await shop.produce(sale("a", 1))
    await shop.has_keys(1)
    await shop.change(paused=True)
    await shop.stations("orders", partitions=2)
    await shop.produce(*[sale("a", 2)] * 5000, stream="orders$2")
    shop.set_clock(2)
    await shop.change(paused=False)
    assert brief(await shop.results_at(3)) == [(0, "a", 5001, 10_001)]


async def test_windows_wait_for_messages_in_a_tier_that_is_down(shop):
    with Bucket() as bucket:
        await shop.command("tier", "add", "cold", "s3://lake/thebes", "--endpoint", f"http://127.0.0.1:{bucket.port}", "--access-key", "shop",
                           "--secret-file", "-", input=PASSWORD)
        await shop.command("station", "set", "orders", "--tier", "cold", "--local-max-bytes", "64KiB")
        await shop.stations("refunds")
        await shop.produce(*[sale("a", 2, note="." * 2000)] * 2000)
        await shop.produce(sale("a", -1), stream="refunds$1")
        await shop.api_until("STREAM.INFO.orders$1", lambda info: info["tier"].get("tiered_seq", 0) > 500, "the move to the tier")
        bucket.is_down = True
        shop.set_clock(2)
        await shop.add_flow(**{"from": ["orders", "refunds"]})
        await shop.flow(lambda flow: flow.get("aggregate", {}).get("waits_for") == "orders$1" and flow["read"] == 1)
        assert await shop.stored() == []
        bucket.is_down = False
        assert brief(await shop.results_at(3)) == [(0, "a", 2001, 3999)]


async def test_results_wait_for_a_missing_target_and_are_not_removed_unasked(shop):
    await shop.add_flow()
    await shop.command("station", "rm", "sales", "-y")
    await shop.produce(sale("a", 1))
    shop.set_clock(1)
    await shop.flow(lambda flow: flow["state"] == "waiting" and "sales" in flow["trouble"])
    bad(await shop.run("flow", "rm", "f", "-y"), 1, "--accept-loss")
    await shop.stations("other")
    bad(await shop.run("flow", "set", "f", "--to", "other", "--start", "new", "-y"), 1, "--accept-loss")
    await shop.produce(sale("a", 2))
    await shop.stations("sales")
    assert brief(await shop.results_at(2)) == [(0, "a", 1, 1), (1, "a", 1, 2)]


async def test_a_source_that_is_created_again_adds_to_the_totals(shop):
    await shop.add_flow(window="none")
    await shop.produce(sale("a", 1), sale("a", 2))
    await shop.totals_become({"a": (2, 3)})
    await shop.command("station", "rm", "orders", "-y")
    await shop.stations("orders")
    await shop.produce(sale("a", 4))
    await shop.totals_become({"a": (3, 7)})


async def test_a_state_of_many_pieces_is_loaded_from_its_copy(shop):
    keys, rounds = [f"{n:04}" * 100 for n in range(1000)], 7
    await shop.add_flow()
    for _ in range(rounds):
        await shop.produce(*(sale(key, 1) for key in keys))
    await shop.flow(lambda flow: flow["read"] == rounds * len(keys))
    state = (await shop.api("STREAM.INFO.flow~f", {"subjects_filter": ">"}))["state"]
    assert state["subjects"]["flow~f.state.copy"] > 3
    await shop.change(max_keys=len(keys))
    assert brief(await shop.results_at(1)) == [(0, key, rounds, rounds) for key in keys]


async def test_state_counts_against_the_memory_budget(make_shop):
    site, count, budget = await make_shop(config="memory_budget: 32MB"), 1200, 32 * 2**20
    await site.stations("orders", "sales")
    for first in range(0, count, 100):
        await site.produce(*(sale(n, note="." * 40_000) for n in range(first, first + 100)))
    await site.add_flow(select=["size = length(last(payload.note))"])
    flow = await site.flow(lambda flow: flow["lag"] == 0 and flow["read"] == count)
    assert flow["aggregate"]["state_bytes"] < budget
    reasons = await site.reasons(flow["failed"])
    assert reasons and all("memory" in reason for reason in reasons.values())
    assert sorted([r["key"] for r in await site.results_at(1)] + [seq - 1 for seq in reasons]) == list(range(count))
