# SPDX-License-Identifier: Apache-2.0
"""With a queue of one name on both sides of a leaf connection or a gateway, each job runs once."""
import json

import pytest

from support.cli_run import good, thebes
from support.gateway_sites import Mesh, joined, listing
from support.harness import eventually, until
from support.leaf_sites import BINARIES, Sites, cluster_of, drain, page, settle
from support.releases import earlier_releases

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


async def publish_to_sites(publisher, others, jobs):
    """Publishes each job twice, as after a lost PubAck. Returns the domains that have answered."""
    answers = await publisher.subscribe(publisher.new_inbox())
    for nc in others:
        await settle(publisher, nc)
        await settle(nc, publisher)
    for job in jobs * 2:
        await publisher.publish("jobs", job.encode(), answers.subject, {"Nats-Msg-Id": job})
    await eventually(lambda: publisher.flush(), lambda _: answers.pending_msgs >= 2 * len(jobs), "the PubAcks")
    for nc in others:
        await settle(publisher, nc)
    return {json.loads(answer.data)["domain"] for answer in await drain(answers)}


def stored(*servers):
    return [run(server, "consume", "jobs", "--group", "workers").split() for server in servers]


@pytest.mark.parametrize("link", ["leaf", "gateway"])
async def test_a_job_from_a_cluster_without_the_queue_goes_to_the_first_site_that_has_it(make_server, connect, link):
    if link == "leaf":
        sites = Sites(make_server)
        hub = sites.hub(domain="hub")
        second, first = [sites.spoke("thebes", hub, name=name, domain=name) for name in "ba"]
    else:
        mesh = Mesh(make_server)
        centre = mesh.cluster("hub")
        b = mesh.cluster("b", jetstream=True, gateway=listing(centre))
        a = mesh.cluster("a", jetstream=True, gateway=listing(centre, b))
        joined(centre, a, b)
        (hub,), (first,), (second,) = centre, a, b
    at_hub, at_first, at_second = [await connect(server) for server in (hub, first, second)]
    for server in second, first:
        run(server, "queue", "add", "jobs", "--no-protect")
    observer = await at_second.subscribe("jobs")

    assert await publish_to_sites(at_hub, [at_first, at_second], ["1", "2"]) == {"a"}
    assert stored(first, second) == [["1", "2"], []]
    assert len(await drain(observer)) == 4

    run(first, "queue", "rm", "jobs", "-y")
    assert await publish_to_sites(at_hub, [at_first, at_second], ["3"]) == {"b"}
    assert stored(second) == [["3"]]


async def test_all_nodes_of_a_hub_and_its_other_spokes_choose_the_same_site(make_server, connect):
    sites = Sites(make_server)
    hubs = [sites.hub(name=f"hub{number}", config=config) for number, config in enumerate(cluster_of("hub", 2))]
    until(lambda: all(page(hub, "/routez")["routes"] for hub in hubs), "the route")
    first = [sites.spoke("thebes", hubs[number % 2], name=f"a{number}", domain="a", config=config)
             for number, config in enumerate(cluster_of("a", 3))]
    others = [sites.spoke("thebes", hub, name=name, domain=name) for hub, name in zip(hubs, "bc", strict=True)]
    producer = sites.spoke("thebes", hubs[1], name="producer")
    for server in first[0], *others:
        run(server, "queue", "add", "jobs")
    at_sites = [await connect(server) for server in (*first, *others)]

    for number, server in enumerate([*hubs, producer]):
        assert await publish_to_sites(await connect(server), at_sites, [str(number)]) == {"a"}
    assert stored(first[0], *others) == [["0", "1", "2"], [], []]


async def test_a_site_that_may_not_get_the_job_is_not_chosen(make_server, connect):
    sites = Sites(make_server)
    hub = sites.hub()
    first = sites.spoke("thebes", hub, name="a", domain="a", remote='deny_imports: ["jobs"]')
    second = sites.spoke("thebes", hub, name="b", domain="b")
    for server in first, second:
        run(server, "queue", "add", "jobs")
    at_hub, *at_sites = [await connect(server) for server in (hub, first, second)]
    assert await publish_to_sites(at_hub, at_sites, ["1"]) == {"b"}
    assert stored(first, second) == [[], ["1"]]


@pytest.mark.release
@pytest.mark.parametrize("previous", earlier_releases("THEBES_PREVIOUS_BIN"))
async def test_a_site_of_the_previous_release_gets_jobs_only_while_no_other_has_the_queue(make_server, connect, previous, monkeypatch):
    monkeypatch.setitem(BINARIES, "previous", previous)
    sites = Sites(make_server)
    hub = sites.hub()
    old, new = sites.spoke("previous", hub, name="a", domain="a"), sites.spoke("thebes", hub, name="b", domain="b")
    at_hub, *at_sites = [await connect(server) for server in (hub, old, new)]
    for server, domain in (old, "a"), (new, "b"):
        run(server, "queue", "add", "jobs")
        assert await publish_to_sites(at_hub, at_sites, [domain]) == {domain}
    assert await publish_to_sites(at_sites[0], [at_hub, at_sites[1]], ["own"]) == {"a"}
    assert stored(old, new) == [["a", "own"], ["b"]]
