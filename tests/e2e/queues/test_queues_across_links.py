# SPDX-License-Identifier: Apache-2.0
"""With a queue of one name on both sides of a leaf connection or a gateway, each job runs once."""
import pytest

from support.cli_run import good, thebes
from support.gateway_sites import Mesh, joined, listing
from support.harness import until
from support.leaf_sites import Sites, cluster_of, drain, page, settle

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
    plain, member = await at_second.subscribe("jobs"), await at_first.subscribe("jobs", queue="audit")
    for subject in "jobs", "jobs$1.final":
        await publish(at_first, at_second, subject, b"first")
        await publish(at_second, at_first, subject, b"second")
    assert run(first, "consume", "jobs", "--group", "workers").split() == ["observed", "remote", "first", "first"]
    assert run(second, "consume", "jobs", "--group", "workers").split() == ["second", "second"]
    for subscription in plain, member:
        assert [message.data for message in await drain(subscription)] == [b"first", b"second"]


async def test_a_job_passes_a_hub_for_subscribers_but_not_for_streams(make_server, connect):
    sites = Sites(make_server)
    hubs = [sites.hub(name=f"hub{number}", config=config) for number, config in enumerate(cluster_of("hub", 2))]
    until(lambda: all(page(hub, "/routez")["routes"] for hub in hubs), "the route")
    near, far = [sites.spoke("thebes", hub, name=name, domain=name) for hub, name in zip(hubs, ("near", "far"), strict=True)]
    foreign = sites.spoke("nats", hubs[1], name="foreign", domain="foreign")
    at_near, at_hub, at_far, at_foreign = [await connect(server) for server in (near, hubs[1], far, foreign)]
    for server in near, far:
        run(server, "queue", "add", "jobs")
    await at_foreign.jetstream(timeout=30).add_stream(name="JOBS", subjects=["jobs"])
    subscriptions = [await nc.subscribe("jobs") for nc in (at_hub, at_far)]

    async def settle_all():
        for nc in at_hub, at_far, at_foreign:
            await settle(at_near, nc)

    await settle_all()
    await at_near.jetstream(timeout=30).publish("jobs", b"job")
    await settle_all()
    assert [len(await drain(subscription)) for subscription in subscriptions] == [1, 1]
    assert [run(server, "consume", "jobs", "--group", "workers").split() for server in (near, far)] == [["job"], []]
    assert (await at_foreign.jetstream(timeout=30).stream_info("JOBS")).state.messages == 0
