# SPDX-License-Identifier: Apache-2.0
"""With a queue of one name on both sides of a leaf connection or a gateway, each job runs once."""
import pytest

from support.cli_run import good, thebes
from support.gateway_sites import Mesh, joined, listing
from support.leaf_sites import Sites, drain, settle

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def run(server, *words):
    return good(thebes(*words, "--server", server.url(), "--timeout", "30s"))


def linked(make_server, link):
    if link == "leaf":
        sites = Sites(make_server)
        hub = sites.hub(domain="hub")
        return hub, sites.spoke("thebes", hub, domain="edge")
    mesh = Mesh(make_server)
    east = mesh.cluster("east", jetstream=True)
    west = mesh.cluster("west", jetstream=True, gateway=listing(east))
    joined(east, west)
    return east[0], west[0]


@pytest.mark.parametrize("link", ["leaf", "gateway"])
async def test_a_job_runs_only_at_the_queue_of_its_own_side(make_server, connect, link):
    first, second = linked(make_server, link)
    at_first, at_second = await connect(first), await connect(second)

    async def publish(nc, other, subject, job):
        await settle(nc, other)
        await nc.jetstream(timeout=30).publish(subject, job)
        await settle(nc, other)

    run(first, "queue", "add", "jobs")
    observer = await at_second.subscribe(">")
    await publish(at_first, at_second, "jobs", b"observed")
    assert b"observed" in [message.data for message in await drain(observer)]
    await publish(at_second, at_first, "jobs", b"remote")

    run(second, "queue", "add", "jobs")
    for subject in "jobs", "jobs$1.final":
        await publish(at_first, at_second, subject, b"first")
        await publish(at_second, at_first, subject, b"second")
    assert run(first, "consume", "jobs", "--group", "workers").split() == ["observed", "remote", "first", "first"]
    assert run(second, "consume", "jobs", "--group", "workers").split() == ["second", "second"]
