# SPDX-License-Identifier: Apache-2.0
"""Consumers with the same names in several domains or accounts: an ack reaches all of them, and counts at one."""
import json
import time
from collections.abc import Callable
from typing import Any

import nats.errors
import pytest
from nats.aio.client import Client
from nats.aio.msg import Msg

from support.cli_run import good, thebes
from support.gateway_sites import Mesh, joined, listing
from support.harness import eventually, free_port
from support.leaf_sites import Sites, cluster_of, drain, settle
from support.tenants import accounts

pytestmark = pytest.mark.thebes
BULK = pytest.mark.bulk
LEASE_CHECK = {"Thebes-Lease": "check"}
KINDS = [b"+ACK", b"", b"-NAK", b"+TERM", b"+WPI", b"+NXT"]


async def api(client: Client, subject: str, body: dict[str, Any] | None = None) -> dict[str, Any]:
    async def once() -> dict[str, Any]:
        try:
            answer = await client.request(subject, json.dumps(body).encode() if body else b"", timeout=2)
        except (nats.errors.NoRespondersError, nats.errors.TimeoutError) as e:  # no leader yet
            return {"error": repr(e)}
        return json.loads(answer.data)

    return await eventually(once, lambda answer: "error" not in answer, subject, pause=0.05)


async def add_jobs(owner: Client, subject: str, count: int, policy: str = "explicit", **stream: object) -> None:
    """Creates the stream JOBS with the consumer w. The payload of each job is the subject."""
    config = {"durable_name": "w", "ack_policy": policy, "ack_wait": 3600 * 10**9}
    await api(owner, "$JS.API.STREAM.CREATE.JOBS", {"name": "JOBS", "subjects": [subject], **stream})
    await api(owner, "$JS.API.CONSUMER.CREATE.JOBS.w", {"stream_name": "JOBS", "config": config})
    for _ in range(count):
        await owner.request(subject, subject.encode(), timeout=30)


async def take(worker: Client, prefix: str, count: int = 1, names: str = "JOBS.w") -> list[Msg]:
    await api(worker, f"{prefix}.CONSUMER.INFO.{names}")
    inbox = await worker.subscribe(worker.new_inbox())
    await worker.publish(f"{prefix}.CONSUMER.MSG.NEXT.{names}", b"%d" % count, inbox.subject)
    return [await inbox.next_msg(30) for _ in range(count)]


async def unacknowledged(owner: Client) -> int:
    return (await api(owner, "$JS.API.CONSUMER.INFO.JOBS.w"))["num_ack_pending"]


async def expect_untouched(owner: Client, worker: Client, jobs: list[Msg], undelivered: int = 0) -> None:
    """The confirmation of a report shows that the consumer has handled all earlier acks of the worker."""
    await worker.request(jobs[-1].reply, b"+WPI", timeout=30)
    info = await api(owner, "$JS.API.CONSUMER.INFO.JOBS.w")
    assert (info["num_ack_pending"], info["num_pending"]) == (len(jobs), undelivered)
    if not undelivered:  # a nak would have made one due
        answer = await owner.request("$JS.API.CONSUMER.MSG.NEXT.JOBS.w", b'{"no_wait":true}', timeout=30)
        assert answer.headers["Status"] == "404"


async def answer_in_every_way(worker: Client, jobs: list[Msg]) -> None:
    for job, kind in zip(jobs, KINDS, strict=True):
        await worker.publish(job.reply, kind)


@pytest.mark.parametrize("worker_at, other_kind, restarts", [
    ("hub", "thebes", False), ("hub", "nats", True), ("own", "thebes", True),
    pytest.param("own", "nats", False, marks=BULK), pytest.param("other", "thebes", False, marks=BULK)])
async def test_no_kind_of_ack_counts_at_another_site(
        sites: Sites, connect: Callable, worker_at: str, other_kind: str, restarts: bool) -> None:
    hub = sites.hub(domain="hub")
    own = sites.spoke("thebes", hub, name="own", domain="own")
    other = sites.spoke(other_kind, hub, name="other", domain="other")
    worker = await connect({"hub": hub, "own": own, "other": other}[worker_at])
    at_own, at_other = await connect(own), await connect(other)
    await add_jobs(at_own, "own", len(KINDS))
    await add_jobs(at_other, "other", len(KINDS))
    kept = await take(worker, "$JS.own.API", len(KINDS))
    foreign = await take(worker, "$JS.other.API", len(KINDS))
    if restarts:  # its leader then has to read the messages
        await worker.request(kept[0].reply, b"+WPI", timeout=30)
        assert own.stop() == 0
        at_own = await connect(own.start())
        worker = at_own if worker_at == "own" else worker
        await unacknowledged(at_own)
        await settle(at_other, at_own)
        await settle(at_own, at_other)

    await answer_in_every_way(worker, foreign)
    await eventually(lambda: unacknowledged(at_other), lambda count: count == 2, "the acks at their own site")
    await expect_untouched(at_own, worker, kept)
    for job in kept:
        await worker.request(job.reply, b"+ACK", timeout=30)
    assert await unacknowledged(at_own) == 0


async def test_the_ack_of_a_message_from_a_lost_hub_does_not_count_at_the_site(sites: Sites, connect: Callable) -> None:
    hub = sites.hub(domain="hub")
    worker = await connect(sites.spoke("thebes", hub, domain="site"))
    await add_jobs(worker, "site", 1)
    await add_jobs(await connect(hub), "hub", 1)
    kept, (foreign,) = await take(worker, "$JS.API"), await take(worker, "$JS.hub.API")
    hub.kill()

    async def is_refused() -> bool:
        try:
            await worker.request(foreign.reply, b"+ACK", timeout=0.2)
        except (nats.errors.NoRespondersError, nats.errors.TimeoutError) as e:
            return isinstance(e, nats.errors.NoRespondersError)
        pytest.fail("the site has confirmed the ack")

    await eventually(is_refused, bool, "the refusal")
    await expect_untouched(worker, worker, kept)
    await worker.request("$JS.ACK.JOBS.w.1.%d.1.0.0" % kept[0].metadata.sequence.stream, b"+ACK", timeout=30)
    assert await unacknowledged(worker) == 0


async def test_only_the_owner_of_a_job_answers_a_double_ack(sites: Sites, connect: Callable) -> None:
    hub = sites.hub(domain="hub")
    spokes = [sites.spoke("thebes", hub, name=name, domain=name) for name in ("a", "b")]
    worker = await connect(hub)
    for spoke in spokes:
        good(thebes("queue", "add", "jobs", "--server", spoke.url()))
    for spoke in spokes:
        for _ in range(2):
            good(thebes("job", "add", "jobs", "work", "--server", spoke.url()))
    of_a, of_b = [await take(worker, f"$JS.{name}.API", 2, "jobs.workers") for name in ("a", "b")]
    await worker.request(of_b[0].reply, b"+ACK", timeout=30)

    answers = await worker.subscribe(worker.new_inbox())
    for job in of_a:  # b has finished its first job, and runs its second
        await worker.publish(job.reply, b"+WPI", answers.subject, LEASE_CHECK)
        await worker.publish(job.reply, b"+ACK", answers.subject, {"Thebes-Result": '"of a"'})
    for job in (of_a[0], of_b[0]):  # a repetition is confirmed too
        await worker.request(job.reply, b"+ACK", timeout=30)
    await worker.request(of_b[1].reply, b"+WPI", timeout=30, headers=LEASE_CHECK)
    assert [answer.headers for answer in await drain(answers)] == [None] * 4
    assert (await api(worker, "$JS.b.API.CONSUMER.INFO.jobs.workers"))["num_ack_pending"] == 1


async def test_a_cumulative_ack_of_another_site_ends_no_earlier_message(sites: Sites, connect: Callable) -> None:
    hub = sites.hub(domain="hub")
    worker, at_site = await connect(hub), await connect(sites.spoke("thebes", hub, domain="site"))
    await add_jobs(at_site, "site", 3, "all")
    await add_jobs(worker, "hub", 3, "all")
    kept, foreign = await take(worker, "$JS.site.API", 3), await take(worker, "$JS.API", 3)
    await api(at_site, "$JS.API.STREAM.MSG.DELETE.JOBS", {"seq": kept[2].metadata.sequence.stream, "no_erase": True})

    await worker.request(foreign[2].reply, b"+ACK", timeout=30)
    await expect_untouched(at_site, worker, kept[:2])
    await worker.request(kept[2].reply, b"+ACK", timeout=30)
    assert await unacknowledged(at_site) == 0


async def test_a_new_leader_tells_its_acks_from_those_of_a_site(sites: Sites, connect: Callable) -> None:
    hubs = [sites.hub(name=f"h{i}", domain="hub", config=text) for i, text in enumerate(cluster_of("centre", 3))]
    worker, at_hub = await connect(sites.spoke("thebes", hubs[0], domain="site")), await connect(hubs[1])
    await add_jobs(at_hub, "hub", len(KINDS), num_replicas=3)
    await add_jobs(worker, "site", len(KINDS))
    await settle(await connect(hubs[0]), at_hub)
    kept, foreign = await take(worker, "$JS.hub.API", len(KINDS)), await take(worker, "$JS.API", len(KINDS))
    await worker.request(kept[0].reply, b"+WPI", timeout=30)

    async def leader() -> str | None:
        return (await api(at_hub, "$JS.API.STREAM.INFO.JOBS"))["cluster"].get("leader")

    former = await leader()
    await api(at_hub, "$JS.API.STREAM.LEADER.STEPDOWN.JOBS")
    await eventually(leader, lambda name: name not in (None, "", former), "another leader")
    await answer_in_every_way(worker, foreign)
    await expect_untouched(at_hub, worker, kept)
    for job in kept:
        await worker.request(job.reply, b"+ACK", timeout=30)
    assert await unacknowledged(at_hub) == 0


async def test_the_ack_for_a_site_behind_a_gateway_does_not_count_in_the_cluster_of_the_worker(
        make_server: Callable, sites: Sites, connect: Callable) -> None:
    mesh, port = Mesh(make_server), free_port()
    west = mesh.cluster("west", config=f'leafnodes {{ listen: "127.0.0.1:{port}" }}')
    east = mesh.cluster("east", gateway=listing(west), jetstream=True)
    joined(east, west)
    west[0].leaf_port = port
    worker, at_site = await connect(east[0]), await connect(sites.spoke("thebes", west[0], domain="site"))
    await add_jobs(worker, "east", len(KINDS))
    await add_jobs(at_site, "site", len(KINDS))
    kept, foreign = await take(worker, "$JS.API", len(KINDS)), await take(worker, "$JS.site.API", len(KINDS))
    await settle(worker, at_site)

    await answer_in_every_way(worker, foreign)
    await eventually(lambda: unacknowledged(at_site), lambda count: count == 2, "the acks at their own site")
    await expect_untouched(worker, worker, kept)


async def test_no_ack_counts_on_the_other_side_of_an_import(make_server: Callable, connect: Callable) -> None:
    server = make_server(jetstream=True, config=accounts(
        SHOP='jetstream: true, exports: [{service: "$JS.API.>", response_type: stream}, {service: "$JS.ACK.>"}]',
        BILLING="""jetstream: true, imports: [{service: {account: SHOP, subject: "$JS.API.>"}, to: "shop.API.>"}
                                              {service: {account: SHOP, subject: "$JS.ACK.>"}}]"""))
    shop, worker = [await connect(server, user=name, password="pw") for name in ("shop", "billing")]
    await add_jobs(shop, "shop", 0)
    await add_jobs(worker, "billing", 3)
    for _ in range(3):
        await shop.request("shop", b"shop", timeout=30)
    imported, own = await take(worker, "shop.API", 2), await take(worker, "$JS.API", 2)

    await worker.request(own[0].reply, b"+ACK", timeout=30)
    await expect_untouched(shop, worker, imported, undelivered=1)
    inbox = await worker.subscribe(worker.new_inbox())
    await worker.publish(imported[1].reply, b"+NXT", inbox.subject)
    assert (await inbox.next_msg(30)).data == b"shop"
    await expect_untouched(worker, worker, own[1:], undelivered=1)


async def test_the_present_time_in_a_subject_does_not_count_beside_links(sites: Sites, connect: Callable) -> None:
    worker = await connect(sites.hub(domain="hub"))
    await add_jobs(worker, "hub", 1)
    job, = await take(worker, "$JS.API")
    with pytest.raises(nats.errors.NoRespondersError):
        await worker.request(f"$JS.ACK.JOBS.w.1.{job.metadata.sequence.stream}.1.{time.time_ns()}.0", timeout=30)
    assert await unacknowledged(worker) == 1


async def test_requests_for_flow_control_have_long_random_ids(sites: Sites, connect: Callable) -> None:
    reader = await connect(sites.hub(domain="hub"))
    await api(reader, "$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    for _ in range(25):  # more than half of the window
        await reader.request("s", b"x" * 50_000, timeout=30)
    feed = await reader.subscribe("feed")
    await api(reader, "$JS.API.CONSUMER.CREATE.S.c", {"stream_name": "S", "config": {
        "durable_name": "c", "deliver_subject": "feed", "ack_policy": "none", "flow_control": True,
        "idle_heartbeat": 10**11}})
    request = await eventually(lambda: feed.next_msg(30), lambda m: m.reply.startswith("$JS.FC."), "flow control")
    assert len(request.reply.removeprefix("$JS.FC.S.c.")) == 16
