# SPDX-License-Identifier: Apache-2.0
"""The join of docs/use/aggregates.md finds the unpaid orders, wherever the windows begin."""
import json
import re
import shlex
import time

import pytest

from support.cli_run import good, lines
from support.harness import ROOT

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
MINUTE_MS = 20


@pytest.fixture
def server(make_server):
    return make_server(jetstream=True)


def join_options():
    """Returns the options between the sources and the target, with shorter minutes."""
    manual = (ROOT / "docs/use/aggregates.md").read_text()
    options = re.search(r"thebes flow add unpaid --from orders,payments (.*?) --to unpaid", manual, re.DOTALL)[1]
    scaled = re.sub(r"\b(\d+)([mh])\b", lambda d: f"{int(d[1]) * MINUTE_MS * {'m': 1, 'h': 60}[d[2]]}ms", options)
    return shlex.split(scaled.replace("\\\n", ""))


async def test_each_unpaid_order_is_reported_once_and_no_paid_one(run, nc):
    for name in ("orders", "payments"):
        good(run("station", "add", name))
    js, end, count = nc.jetstream(timeout=30), time.monotonic() + 0.075 * MINUTE_MS, 0
    while time.monotonic() < end or count < 10:  # each payment follows five orders later
        await js.publish("orders$1.final", json.dumps({"order_id": count, "total": 10}).encode())
        if count >= 5 and count % 7:
            await js.publish("payments$1.final", json.dumps({"order_id": count - 5, "amount": 10}).encode())
        count += 1

    def times(station):
        selects = ("--select", "id = payload.order_id", "--select", "at = stored_time")
        rows = lines(run("query", station, "--json", *selects))
        return {row["id"]: row["at"] for row in rows}
    ordered, paid = times("orders"), times("payments")
    reported = [row["key"] for row in lines(run("query", "orders", "payments", "--json", *join_options()))]
    is_late = {n: paid[n] - ordered[n] >= 0.060 * MINUTE_MS for n in paid}  # on a busy machine
    assert sorted(n for n in reported if not is_late.get(n)) == sorted(ordered.keys() - paid.keys())
