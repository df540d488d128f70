# SPDX-License-Identifier: Apache-2.0
"""A group of the Memphis SDKs ends with its last member, and never before: on several nodes, at the same time, and after restarts."""
import asyncio

import pytest

from support.harness import eventually, until
from support.memphis_sdks import MEMPHIS
from support.memphis_wire import login as login  # a fixture
from support.replicas import Nodes

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
ROUTE_OPEN = "Route to node n1 is open"


async def join(wire, group, name="c"):
    """Joins without the subscription, which an SDK makes later."""
    reply = await wire.ask("consumer_creations", {"name": name, "station_name": "s", "consumers_group": group, "req_version": 4})
    assert reply.startswith("{"), reply


async def has_group(wire, group):
    return "error" not in await wire.api(f"CONSUMER.INFO.s$1.{group}")


async def test_joins_and_destructions_in_any_order_on_three_nodes(make_server, login):
    nodes = Nodes(make_server, config=MEMPHIS).start()
    wires = [await login(node) for node in nodes]
    await wires[0].station("s", replicas=3, retention_type="ack_based")
    await wires[0].consumer("s", group="rolling")
    await wires[0].publish("s$1.final")
    for step in range(6):
        await join(wires[(step + 1) % 3], "rolling")
        assert await wires[step % 3].leave("s") == ""
        assert (await wires[0].api("STREAM.INFO.s$1"))["state"]["messages"] == 1
    assert await wires[0].leave("s") == "" and not await has_group(wires[0], "rolling")

    async def join_after(delay, wire):
        await asyncio.sleep(delay)
        await join(wire, "racing")

    for step in range(30):
        old, new = wires[step % 3], wires[(step + step // 3) % 3]
        await join(old, "racing", "old")
        await asyncio.gather(old.leave("s", "old"), join_after(step % 10 / 3000, new))
        assert await has_group(new, "racing"), step
        await new.leave("s")
        assert not await has_group(new, "racing"), step

    for wire in wires:
        await wire.consumer("s", group="together")
    await asyncio.gather(*(wire.leave("s") for wire in wires))
    assert not await has_group(wires[0], "together")


async def test_a_member_whose_node_restarts_keeps_its_group(make_server, login):
    nodes = Nodes(make_server, config=MEMPHIS).start()
    old, new = await login(nodes[0]), await login(nodes[1], connection="new")
    await old.station("s", replicas=3)
    for group in ("down", "back"):
        await old.consumer("s", name=group)
        await new.consumer("s", name=group)
    nodes[1].kill()

    async def is_unsubscribed():
        return "is kept, because a node is not connected" in nodes[0].log_text() or (await old.consumer("s", name="down"), await old.leave("s", "down"))
    await eventually(is_unsubscribed, lambda answer: answer is True, "a destruction that finds no other subscription")
    assert await has_group(old, "down")

    # The members of a node get five seconds from the opening of its route, so the test does not wait for readiness.
    routes = nodes[0].log_text().count(ROUTE_OPEN)
    nodes[1].start()
    new = await login(nodes[1], connection="new")
    await asyncio.to_thread(until, lambda: nodes[0].log_text().count(ROUTE_OPEN) > routes, "the route to the node")
    leaving = asyncio.create_task(old.leave("s", "back"))
    await asyncio.wait([leaving], timeout=0.2)
    await new.nc.subscribe("$memphis_dls_s.back", queue="q")
    assert await leaving == "" and await has_group(old, "back")
    nodes.ready()
    assert await new.leave("s", "back") == "" and not await has_group(old, "back")
