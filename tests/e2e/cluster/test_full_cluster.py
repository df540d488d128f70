# SPDX-License-Identifier: Apache-2.0
"""A cluster of the largest size replaces nodes as the manual describes: the new node joins before the old one goes."""
import asyncio
from collections.abc import Callable

import pytest

from support.cli_run import thebes
from support.harness import free_port
from support.replicas import publish, read_all, request
from test_balance import Tagged, create, holders, tags

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk, pytest.mark.timeout(900)]


async def test_15_nodes_replace_a_live_node_and_then_a_dead_one(make_server: Callable, connect: Callable) -> None:
    nodes = await asyncio.to_thread(Tagged(make_server, [""] * 14 + tags("ssd")).start)
    nc = await connect(nodes[0])
    await create(nc, "ONE", 1, ["ssd"])
    await publish(nc.jetstream(), "one.a", "kept")

    async def remove(name: str) -> None:
        words = ("cluster", "remove", name, "--yes", "--timeout", "60s", "-s", nodes[0].url())
        code, _, error = await asyncio.to_thread(thebes, *words)
        assert code == 0, error

    await asyncio.to_thread(nodes.add, *tags("ssd"))
    await remove("n14")
    assert nodes[14].stop() == 0 and await holders(nc, "ONE") == {"n15"}

    nodes[13].kill()
    nodes.ports.append(free_port())
    nodes.own.append("")
    nodes.nodes.append(make_server(config=nodes.text(16), jetstream=True))
    await asyncio.to_thread(nodes.ready, [nodes[16]])
    await remove("n13")

    members = (await request(nc, "THEBES.CLUSTER.INFO"))["cluster"]["members"]
    assert {member["name"] for member in members} == {f"n{i}" for i in (*range(13), 15, 16)}
    assert await read_all(nc, "ONE") == {1: "kept"}
