# SPDX-License-Identifier: Apache-2.0
"""The log, the counters and the doctor name the background job beside a slow write of the journal."""
import asyncio
import json
import re
import time
import urllib.request
from pathlib import Path

import pytest

from support.cli_run import thebes
from support.hostile_schemas import compiled
from support.store_bytes import filler

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]
CONFIG = 'http: "127.0.0.1:-1"\njournal { slot_size: 1MB }\n'


@pytest.fixture
async def slowed(make_server, connect):
    """Returns a server whose disk takes 0.7 s to sync a segment, and makes the journal wait for that; and a publisher."""
    library = compiled("slow_segments.so", [Path(__file__).parents[1] / "hostile" / "slow_segments.c"], "-fPIC", "-shared")
    server = make_server(config=CONFIG, jetstream=True, env={"LD_PRELOAD": str(library), "ASAN_OPTIONS": "verify_asan_link_order=0"})
    js = (await connect(server)).jetstream(timeout=60)
    await js.add_stream(name="S", subjects=["s"])
    return server, js


async def test_the_log_names_the_checkpoint_that_delayed_a_block(slowed):
    server, js = slowed
    for _ in range(20000):
        await js.publish("s", filler(4000))
        if "while a checkpoint ran" in server.log_text():
            break
    assert re.search(r"journal: a block took \d+ ms \(write \d+ ms, sync \d+ ms\) while a checkpoint ran", server.log_text())
    with urllib.request.urlopen(server.monitoring + "/varz", timeout=60) as page:
        counters = json.load(page)["thebes"]["counters"]
    assert counters["log_blocks_slow"] >= counters["log_blocks_delayed"] >= 1 and counters["log_pieces_paced"] >= 1
    server.kill()  # a stop would wait for the slow disk


@pytest.mark.bulk
async def test_the_doctor_names_the_job_that_delays_blocks_for_minutes(slowed):
    server, js = slowed
    began, found = time.monotonic(), []
    while not found:
        assert time.monotonic() - began < 280
        for _ in range(100):
            await js.publish("s", filler(4000))
            await asyncio.sleep(0.02)  # a light load
        _, out, _ = thebes("doctor", "--json", "--server", server.url(), "--timeout", "60s")
        found = [f for f in json.loads(out)["findings"] if f["check"] == "journal_delayed"]
    assert time.monotonic() - began > 60, "one bad minute is no finding"
    assert found[0]["details"]["job"] == "checkpoint" and "while a checkpoint ran" in found[0]["summary"] and "journal.dir" in found[0]["remedy"]
    server.kill()
