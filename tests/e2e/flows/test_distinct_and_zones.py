# SPDX-License-Identifier: Apache-2.0
"""Distinct values through a change of leader or site and within the memory budget, and days that end at midnight in a zone."""
import statistics
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from flows.aggregate_bed import DAY, HOUR, MIDNIGHT, sale

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
BERLIN = ZoneInfo("Europe/Berlin")


async def fill_until_copied(site):
    while "flow~f.state.base" not in (await site.api("STREAM.INFO.flow~f", {"subjects_filter": ">"}))["state"].get("subjects", {}):
        await site.produce(*[sale("a", None, note="." * 50_000)] * 10)  # the log outgrows the state
        await site.has_keys(1)


async def test_a_day_of_25_hours_closes_at_its_local_midnight(shop):
    year = datetime.now(UTC).year + 1
    start = next(day for day in (datetime(year, 10, 31 - back, tzinfo=BERLIN) for back in range(7)) if day.weekday() == 6)
    end, first_hour = start + timedelta(days=1), (start.timestamp() - MIDNIGHT) / HOUR
    assert end.timestamp() - start.timestamp() == 25 * HOUR
    assert "expected a time zone" in (await shop.ask("ADD.f", {"from": ["orders"], "to": "sales", "select": ["count(*)"], "window": "1d", "time_zone": "Europe/Bonn"}))["error"]["description"]

    shop.set_clock(first_hour)
    await shop.add_flow(window="1d", time_zone="Europe/Berlin", time="payload.at")
    await shop.produce(sale("a", 1, at=f"{start.astimezone(UTC):%Y-%m-%d %H:%M:%S}+00"), sale("a", 2, at=f"{start:%Y-%m-%d}"))
    assert await shop.results_at(first_hour + 24.5) == []
    await shop.produce(sale("a", 4, at=f"{start:%Y-%m-%d} 23:30:00.123456"), sale("a", 8, at=f"{end.astimezone(UTC):%Y-%m-%d %H:%M:%S}+00"))
    assert await shop.results_at(first_hour + 25) == [{"key": "a", "window_start": start.isoformat(), "window_end": end.isoformat(), "n": 3, "total": 7}]
    assert "needs a start" in (await shop.ask("SET.f", {"time_zone": "Asia/Tokyo"}))["error"]["description"]


@pytest.mark.costly
async def test_distinct_values_outlast_a_copy_of_the_state_and_its_leader(make_shop):
    site, users = await make_shop(3), 5000
    await site.stations("orders", "sales")
    await site.add_flow(select=["users = count(DISTINCT payload.user)", "spread = stddev(payload.total)", "note = length(last(payload.note))"])
    await site.produce(*(sale("a", n, user=f"u{n}") for n in range(users)))
    await fill_until_copied(site)

    leader = (await site.api("STREAM.INFO.flow~f"))["cluster"]["leader"]
    node = next(node for node in site.nodes if node.info()["server_name"] == leader)
    node.kill()
    node.start()
    await site.produce(*(sale("a", n, user=f"u{n}") for n in range(users - 1000, users + 7)))
    (result,) = await site.results_at(1)
    assert result["users"] == users + 7
    assert float(result["spread"]) == pytest.approx(statistics.stdev([*range(users), *range(users - 1000, users + 7)]), rel=1e-13)


@pytest.mark.bulk
async def test_distinct_values_count_against_the_memory_budget(make_shop):
    site, count, calls, budget = await make_shop(config="memory_budget: 32MB"), 600, 32, 32 * 2**20
    await site.stations("orders", "sales")
    await site.produce(*(sale("a", n) for n in range(count)), sale("a", 0))
    await site.add_flow(window="100h", every="1h", select=["n = count(*)", *(f"d{i} = count(DISTINCT payload.total)" for i in range(calls))])
    flow = await site.flow(lambda flow: flow["lag"] == 0 and flow["read"] == count + 1)
    assert budget / 2 <= flow["aggregate"]["state_bytes"] < budget * 3 / 4
    reasons = await site.reasons(flow["over_limit"])
    assert reasons and all("memory" in reason for reason in reasons.values()) and count + 1 not in reasons
    assert [(r["n"], r["d0"]) for r in await site.results_at(1)] == [(count + 1 - len(reasons), count - len(reasons))]


@pytest.mark.parametrize("way", ["backup", "switch"])
async def test_an_open_day_keeps_its_exact_values_on_another_site(shop, make_shop, tmp_path, way):
    """The purge leaves the first values only in the state: some in its copy, the others in its log."""
    start = datetime.fromtimestamp(MIDNIGHT + DAY, BERLIN).replace(hour=0)
    end = start + timedelta(days=1)
    copied, logged, later = range(300), range(290, 310), range(295, 320)

    def sales(numbers):
        return (sale("a", 10**15 + n, user=f"u{n}") for n in numbers)  # sums in doubles would lose the spread

    shop.set_clock((start.timestamp() - MIDNIGHT) / HOUR)
    await shop.add_flow(window="1d", time_zone="Europe/Berlin", select=[
        "users = count(DISTINCT payload.user)", "spread = stddev(payload.total)", "note = length(last(payload.note))"])
    await shop.produce(*sales(copied))
    await fill_until_copied(shop)
    await shop.produce(*sales(logged))
    await shop.has_keys(1)
    await shop.api("STREAM.PURGE.orders$1", {"thebes_accept_loss": True})

    other = await make_shop()
    if way == "backup":
        await shop.command("backup", tmp_path / "backup")
        await shop.end()
        await other.command("restore", tmp_path / "backup")
        await other.command("flow", "resume", "f")
    else:
        await other.follow(shop)
        await other.command("region", "promote", "--planned")

    await other.produce(*sales(later))
    (result,) = await other.results_at((end.timestamp() - MIDNIGHT) / HOUR)
    assert float(result.pop("spread")) == pytest.approx(statistics.stdev([*copied, *logged, *later]), rel=1e-13)
    assert result == {"key": "a", "window_start": start.isoformat(), "window_end": end.isoformat(), "users": 320, "note": 50_000}
    flow = await other.flow()
    assert (flow["dead_letters"], flow["missed"]) == (0, 0)
