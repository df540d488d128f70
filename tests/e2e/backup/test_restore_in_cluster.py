# SPDX-License-Identifier: Apache-2.0
"""A restore in a cluster begins and ends with a configuration in the stream's log, which a slow disk applies late."""
import asyncio
import json
from pathlib import Path

import pytest

from support.cli_run import good, thebes
from support.hostile_schemas import compiled
from support.replicas import Nodes, request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

IDS = [f"reminder-{n}" for n in range(10)]
TAKEN = 15650


def slow_nodes(make_server):
    library = compiled("slow_syncs.so", [Path(__file__).with_name("slow_syncs.c")], "-fPIC", "-shared")
    env = {"LD_PRELOAD": str(library), "ASAN_OPTIONS": "verify_asan_link_order=0"}
    return Nodes(lambda **options: make_server(env=env, **options)).start()


def run(server, *words):
    return good(thebes(*words, "--server", server.url(), "--timeout", "60s"))


async def add_jobs(nc):
    """Returns the error code for each id. Every second job is delayed."""
    async def add(n, job_id):
        headers = {"Thebes-Job-Id": job_id, **({"Thebes-Delay": "3d"} if n % 2 else {})}
        return json.loads((await nc.request("jobs", b"x", headers=headers, timeout=60)).data).get("error", {})
    return [error.get("err_code") for error in await asyncio.gather(*(add(*job) for job in enumerate(IDS)))]


async def test_restored_jobs_keep_their_ids_and_no_publish_exceeds_the_limit(make_server, connect, tmp_path):
    origin = make_server(jetstream=True)
    nc = await connect(origin)
    run(origin, "queue", "add", "jobs")
    assert await add_jobs(nc) == [None] * len(IDS)
    await nc.jetstream().add_stream(name="FULL", subjects=["full"], max_msgs=1, discard="new")
    await nc.jetstream().publish("full", b"saved")
    run(origin, "backup", tmp_path / "backup")

    three = slow_nodes(make_server)
    clients = [await connect(node) for node in three.nodes]
    restore = asyncio.create_task(asyncio.to_thread(run, three[0], "restore", tmp_path / "backup", "--skip-sequences", 0))
    while not restore.done():
        for client in clients:
            await client.publish("full", b"beyond the limit")
        await asyncio.wait([restore], timeout=0.02)
    await restore

    state = (await request(clients[0], "STREAM.INFO.FULL"))["state"]
    assert (await add_jobs(clients[0]), state["first_seq"], state["last_seq"]) == ([TAKEN] * len(IDS), 1, 1)
