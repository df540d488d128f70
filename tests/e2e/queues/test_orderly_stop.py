# SPDX-License-Identifier: Apache-2.0
"""A worker that unsubscribes and closes, as Consume() and Stop() of nats.go do, costs only its oldest job an attempt."""
import json

import nats
import pytest

from support.cli_run import good, thebes
from support.harness import until
from support.replicas import Nodes

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

JOBS = 6


async def prefetch_and_stop(url, count):
    """Returns the attempt of each job that a worker receives before it stops."""
    nc = await nats.connect(url, allow_reconnect=False)
    inbox = await nc.subscribe(nc.new_inbox())
    await nc.publish("$JS.API.CONSUMER.MSG.NEXT.jobs.workers", str(count).encode(), reply=inbox.subject)
    jobs = [await inbox.next_msg(timeout=60) for _ in range(count)]
    await inbox.unsubscribe()
    await nc.flush()
    await nc.close()
    return {job.data: job.metadata.num_delivered for job in jobs}


@pytest.mark.parametrize("partitions", [1, 3])
async def test_an_orderly_stop_costs_only_the_oldest_job_an_attempt(make_server, partitions):
    nodes = Nodes(make_server).start()

    def run(*words):
        return good(thebes(*words, "--server", nodes[0].url(), "--timeout", "30s"))

    run("queue", "add", "jobs", "--replicas", 3, "--partitions", partitions, "--ack-wait", "2s", "--retry-delay", "1ms")
    for number in range(JOBS):
        run("job", "add", "jobs", json.dumps(number))

    oldest, *others = await prefetch_and_stop(nodes[1].url(), JOBS)
    assert await prefetch_and_stop(nodes[2].url(), JOBS) == {oldest: 2} | dict.fromkeys(others, 1)


async def test_a_job_that_stops_every_worker_becomes_a_dead_letter(make_server):
    server = make_server(jetstream=True)

    def run(*words):
        return good(thebes(*words, "--server", server.url(), "--timeout", "30s"))

    run("queue", "add", "jobs", "--max-deliveries", 2, "--ack-wait", "1s", "--retry-delay", "1ms")
    run("job", "add", "jobs", "poison")
    assert await prefetch_and_stop(server.url(), 1) == {b"poison": 1}
    assert await prefetch_and_stop(server.url(), 1) == {b"poison": 2}
    until(lambda: run("dlq", "ls", "jobs", "--json").strip(), "the dead letter", 60, pause=0.2)
