# SPDX-License-Identifier: Apache-2.0
"""Two stations with four partitions are aggregated on three nodes while leaders are killed. The results are those of SQLite's GROUP BY.

THEBES_FLOW_MESSAGES sets the size of the bulk run.
"""
import os
import random
import sqlite3
from collections import Counter

import pytest

from flows.aggregate_bed import HOUR, MIDNIGHT, hours_of

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.release]
SOURCES = ("orders$1", "refunds$1", "orders$2", "refunds$2")
VICTIMS = ("flow~f", "orders$1", "flow~f", "sales$1", "refunds$2")
WINDOW = 600
# The flow's selects, and SQLite's. Ids grow with the stored time.
SELECTS = {"n": ("count(*)", "count(*)"), "given": ("count(payload.cents)", "count(cents)"), "total": ("sum(payload.cents / 100) * 100", "sum(cents)"),
           "mean": ("floor(avg(payload.cents))", "sum(cents) / count(cents)"), "least": ("min(payload.cents)", "min(cents)"),
           "most": ("max(payload.cents)", "max(cents)"), "opening": ("first(payload.id)", "min(id)"), "closing": ("last(payload.id)", "max(id)"),
           "refunded": ("sum(payload.cents) FILTER (WHERE source = 'refunds')", "sum(cents) FILTER (WHERE stream LIKE 'refunds%')")}


@pytest.mark.parametrize("count,kills", [(4000, 1), pytest.param(int(os.environ.get("THEBES_FLOW_MESSAGES", 1_000_000)), 10, marks=pytest.mark.bulk)])
@pytest.mark.timeout(1800)
async def test_each_window_is_written_once_with_the_rows_of_sqlite(make_shop, count, kills):
    shop, rng, oracle = await make_shop(3), random.Random(41), sqlite3.connect(":memory:")
    oracle.execute("CREATE TABLE sales (stream, id, shop, at, cents)")
    await shop.stations("orders", "refunds", partitions=2)
    await shop.stations("sales")
    await shop.add_flow(**{"from": ["orders", "refunds"]}, window=f"{WINDOW}s", time="payload.at", grace="30m", where="payload.id % 10 <> 0",
                        having="payload.n > 2", select=[f"{name} = {ours}" for name, (ours, _) in SELECTS.items()])
    ids, each, shops = iter(range(count)), count // kills // len(SOURCES), count // kills // 50

    for hour in range(kills):
        await shop.change(paused=True)  # for a backlog, so that the kill meets work in flight
        for stream in SOURCES:
            rows = [{"id": next(ids), "shop": f"s{rng.randrange(shops)}", "at": MIDNIGHT + hour * HOUR + rng.randrange(HOUR),
                     "cents": rng.randrange(100_000) if rng.random() < 0.9 else None} for _ in range(each)]
            oracle.executemany(f"INSERT INTO sales VALUES ('{stream}', :id, :shop, :at, :cents)", rows)
            await shop.produce(*rows, stream=stream)
        victim = shop.cluster[(await shop.api(f"STREAM.INFO.{VICTIMS[hour % len(VICTIMS)]}"))["cluster"]["leader"]]
        watched = "sales$1" if hour % 2 else "flow~f"  # in turn while windows are written, and while rows are folded
        before = await shop.last_seq(watched)
        shop.set_clock(hour + 1)
        await (await shop.connection()).publish("$JS.API.THEBES.FLOW.SET.f", b'{"paused":false}', reply="unheard")
        await shop.api_until(f"STREAM.INFO.{watched}", lambda info, before=before: info["state"]["last_seq"] > before, "work after the pause")
        victim.kill()
        await shop.restart(victim)
        await shop.ready()
        await shop.change(paused=False)

    results = await shop.results_at(kills + 1)
    found = Counter((round(hours_of(r["window_start"]) * HOUR / WINDOW), r["key"], *(r[name] for name in SELECTS)) for r in results)
    wanted = Counter(oracle.execute(f"""SELECT (at - {MIDNIGHT}) / {WINDOW}, shop, {", ".join(theirs for _, theirs in SELECTS.values())}
                                        FROM sales WHERE id % 10 <> 0 GROUP BY 1, 2 HAVING count(*) > 2"""))
    surplus, missing = list(found - wanted), list(wanted - found)
    assert (len(surplus), len(missing)) == (0, 0), (surplus[:3], missing[:3])
    assert len(wanted) > count // 20 and (await shop.flow())["dead_letters"] == 0
    print(f"{count} messages gave {len(wanted)} results through {kills} kills")
