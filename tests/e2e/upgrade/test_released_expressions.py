# SPDX-License-Identifier: Apache-2.0
"""The flows and filters of the previous release keep their results, until a user changes them after the upgrade."""
import asyncio
import json
import os
from pathlib import Path

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import binary_under_test, eventually

PREVIOUS = os.environ.get("THEBES_PREVIOUS_BIN")
pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.release,
              pytest.mark.skipif(not PREVIOUS, reason="needs the previous release in THEBES_PREVIOUS_BIN")]

WHERE = "coalesce(1 / payload.n, 1) = 1 AND lower(payload.city) = 'kÖln'"  # only the legacy dialect matches
MESSAGE = json.dumps({"n": 0, "city": "KÖLN"})
FLOWS = {
    "filter": ("--where", WHERE),
    "call": ("--call", "nats:silent"),
    "totals": ("--window", "none", "--group-by", "lower(payload.city)", "--select", "n = count(*)",
               "--select", "hi = max(header.N)"),
}


async def test_stored_expressions_keep_their_dialect(make_server, connect):
    server = make_server(jetstream=True, binary=Path(PREVIOUS))

    def run(*words):
        return thebes(*words, "--server", server.url(), "--timeout", "30s")

    async def await_flow(name, **wanted):
        async def info():
            return lines(await asyncio.to_thread(run, "flow", "info", name, "--json"))[0]
        return await eventually(info, lambda flow: wanted.items() <= flow.items(), f"{wanted} in {name}")

    async def await_total(total):
        async def last():
            return lines(await asyncio.to_thread(run, "query", "totals", "--json", "--select", "payload"))[-1:]
        await eventually(last, lambda rows: rows == [{"payload": total}], f"the total {total}")

    def lowered():
        return lines(run("query", "in", "--json", "--select", "city = max(lower(payload.city))"))[0]["city"]

    for name in ("in", *FLOWS):
        good(run("station", "add", name))
    for name, options in FLOWS.items():
        good(run("flow", "add", name, "--from", "in", "--to", name, *options))
    good(run("group", "add", "in", "g", "--where", WHERE))
    good(run("produce", "in", MESSAGE, "--header", "N:9"))
    await await_total({"key": "kÖln", "n": 1, "hi": "9"})

    # Until the upgrade is finished, the previous release may have to run the same expressions.
    assert server.stop() == 0
    server.binary = binary_under_test()
    server.start()
    nc = await connect(server)

    async def answer_nothing(message):
        await nc.publish(message.reply, b"")
    await nc.subscribe("silent", cb=answer_nothing)
    await nc.flush()
    attempt = ("--where", "try_divide(1, payload.n) > 0")
    bad(run("flow", "add", "f", "--from", "in", "--to", "filter", *attempt), 1, "finish-upgrade")
    bad(run("flow", "set", "totals", "--having", "try_divide(1, payload.n) > 0"), 1, "finish-upgrade")
    bad(run("group", "add", "in", "h", *attempt), 1, "finish-upgrade")
    good(run("flow", "set", "filter", "--where", WHERE + " "))
    assert lowered() == "kÖln"

    good(run("cluster", "finish-upgrade"))
    assert lowered() == "köln"
    good(run("flow", "set", "filter", "--description", "no expression changes", "--where", WHERE + " "))
    good(run("flow", "set", "totals", "--where", "payload.n = 0"))
    good(run("group", "set", "in", "g", "--ack-wait", "1m"))
    good(run("produce", "in", MESSAGE, "--header", "N:10"))
    await await_flow("filter", written=2, failed=0, legacy_dialect=True)
    await await_flow("call", dropped=2, failed=0)
    await await_total({"key": "kÖln", "n": 2, "hi": "9"})
    assert len(lines(run("consume", "in", "--group", "g"))) == 2

    good(run("flow", "set", "filter", "--where", WHERE))
    good(run("group", "set", "in", "g", "--where", WHERE + " ", "-y"))
    bad(run("flow", "set", "totals", "--start", "first", "-y"), 1, "cast it")
    good(run("flow", "set", "totals", "--start", "first", "-y", "--accept-loss", "--select", "hi = max(header.N::int)"))
    good(run("produce", "in", MESSAGE, "--header", "N:8"))
    assert "legacy_dialect" not in await await_flow("filter", written=2, failed=1)
    await await_total({"key": "köln", "hi": 10})
    assert lines(run("consume", "in", "--group", "g")) == []
    assert lines(run("group", "info", "in", "g", "--json"))[0]["unevaluated"] == 1
