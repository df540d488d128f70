# SPDX-License-Identifier: Apache-2.0
"""Power cuts of a queue on a slow disk, while blocks are held for a group commit and checkpoints are deferred."""
import asyncio
import itertools
import json
import urllib.request

import pytest

from support.cli_run import thebes
from support.harness import eventually
from support.powercut import Rig
from support.store_bytes import filler

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.durability]

CONFIG = 'http: "127.0.0.1:-1"\nmax_payload: 32KB\njournal { slot_size: 256KB }'
BACKLOG = 40  # jobs; more than one slot


def body_of(number):
    return (f"{number} ".encode() + filler(8000, number))[:8000]


def number_of(job):
    number = int(job.data.split()[0])
    assert job.data == body_of(number)
    return number


def counters(server):
    with urllib.request.urlopen(f"{server.monitoring}/varz", timeout=60) as page:
        return json.load(page)["thebes"]["counters"]


class Load:
    """Clients that each add a job, and then finish one if the backlog is long enough."""

    def __init__(self):
        self.numbers = itertools.count()
        self.confirmed, self.taken, self.finished = set(), set(), set()

    async def client(self, nc):
        js = nc.jetstream(timeout=60)
        workers = await js.pull_subscribe_bind("workers", "jobs")
        for number in self.numbers:
            await js.publish("jobs", body_of(number))
            self.confirmed.add(number)
            if len(self.confirmed - self.taken) > BACKLOG:
                await self.finish(await workers.fetch(1, timeout=60))

    async def finish(self, jobs):
        for job in jobs:
            number = number_of(job)
            assert number not in self.finished, "a confirmed ack was forgotten"
            self.taken.add(number)
            await job.ack_sync(timeout=60)
            self.finished.add(number)

    async def run_until_killed(self, server, nc):
        clients = [asyncio.ensure_future(self.client(nc)) for _ in range(4)]

        async def progress():
            for client in clients:
                if client.done():
                    client.result()
            return await asyncio.to_thread(counters, server)

        def are_both_active(counts):
            return counts["log_blocks_held"] >= 5 and counts["log_rounds_deferred"] >= 2

        try:
            await eventually(progress, are_both_active, "held blocks and deferred checkpoints", seconds=120)
        finally:
            server.kill()
            for client in clients:
                client.cancel()
            await asyncio.gather(*clients, return_exceptions=True)

    async def drain(self, nc):
        js = nc.jetstream(timeout=60)
        workers = await js.pull_subscribe_bind("workers", "jobs")
        while self.confirmed - self.taken:
            await self.finish(await workers.fetch(1, timeout=60))


async def test_confirmed_jobs_and_acks_survive_power_cuts(make_server, connect, tmp_path):
    rig = Rig(tmp_path / "server0" / "store", tmp_path)
    server = make_server(jetstream=True, config=CONFIG, env=rig.env(sync_us=3000))
    assert thebes("queue", "add", "jobs", "--ack-wait", "5s", "--retry-delay", "1s", "--server", server.url())[0] == 0

    load = Load()
    for seed, keep in enumerate(["nothing", None, None]):
        await load.run_until_killed(server, await connect(server))
        rig.cut(seed, keep)
        server.start()

    assert load.finished and load.confirmed - load.taken
    await load.drain(await connect(server))
