# SPDX-License-Identifier: Apache-2.0
"""The end of a restore reaches the catalogue one sync before the stream, and nothing changes the catalogue after that."""
from pathlib import Path

import pytest

from support.cli_run import good, thebes
from support.hostile_schemas import compiled
from support.mirroring import add, fill, holds, numbers

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


async def test_a_flow_continues_when_its_source_is_restored_on_a_slow_disk(make_server, connect, tmp_path):
    library = compiled("slow_syncs.so", [Path(__file__).with_name("slow_syncs.c")], "-fPIC", "-shared")
    server = make_server(jetstream=True, config="journal { slot_size: 1MB, slot_count: 4 }",
                         env={"LD_PRELOAD": str(library), "ASAN_OPTIONS": "verify_asan_link_order=0"})

    def run(*words):
        good(thebes(*words, "--server", server.url(), "--timeout", "60s"))

    nc = await connect(server)
    for name in "S", "OUT":
        await add(nc, name, subjects=[name.lower()])
    run("flow", "add", "copy", "--from", "S", "--to", "OUT")
    await fill(nc, "s", range(3))
    await holds(nc, "OUT", 3)
    run("backup", tmp_path / "backup")
    run("station", "rm", "S", "-y")
    run("restore", tmp_path / "backup", "--station", "S")
    run("flow", "resume", "copy", "--accept-loss")
    await fill(nc, "s", range(3, 6))
    await holds(nc, "OUT", 6)
    assert await numbers(nc, "OUT") == list(range(6))
