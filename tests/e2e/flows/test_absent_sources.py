# SPDX-License-Identifier: Apache-2.0
"""A changed flow keeps its group in a source that it cannot read yet."""
import pytest

from support.cli_run import good, thebes
from support.mirroring import add, info_when
from support.replicas import request, stream_info

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def run(server, *words):
    good(thebes(*words, "--server", server.url(), "--timeout", "60s"))


async def has_groups(nc, stream, count):
    await info_when(nc, stream, lambda info: info["state"]["consumer_count"] == count, f"{count} groups")


async def test_a_partition_keeps_its_group_while_many_before_it_are_absent(make_server, connect):
    server = make_server(jetstream=True)
    nc = await connect(server)
    for name in "DROPPED", "OUT":
        await add(nc, name)
    run(server, "station", "add", "wide", "--no-protect", "--partitions", "10")
    run(server, "flow", "add", "copy", "--from", "wide", "--from", "DROPPED", "--to", "OUT")
    for name in "wide$10", "DROPPED":
        await has_groups(nc, name, 1)
    for number in range(2, 10):
        assert (await request(nc, f"STREAM.DELETE.wide${number}"))["success"]
    run(server, "flow", "set", "copy", "--from", "wide")
    await has_groups(nc, "DROPPED", 0)
    assert (await stream_info(nc, "wide$10"))["state"]["consumer_count"] == 1
