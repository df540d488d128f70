# SPDX-License-Identifier: Apache-2.0
"""node-nats-streaming, on one node and on three."""
import asyncio
import shutil

import pytest

from stan_wire import CLUSTER
from support.harness import BUILD
from support.replicas import Nodes, all_current, lead_at, request, stream_info

pytestmark = [pytest.mark.thebes, pytest.mark.other_client]


async def run_worker(servers, at_half):
    """No acknowledged message may be missing. The worker's ack_wait is ten minutes, so it cannot be what repairs a lost delivery."""
    worker = await asyncio.create_subprocess_exec(shutil.which("node"), BUILD / "e2e-stan" / "worker.mjs", ",".join(s.url() for s in servers), "200",
                                                  stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE)
    try:
        assert await asyncio.wait_for(worker.stdout.readline(), 120) == b"half\n"
        await at_half()
        worker.stdin.write(b"\n")
        assert await asyncio.wait_for(worker.stdout.readline(), 120) == b"done\n"
    finally:
        if worker.returncode is None:
            worker.kill()
        await worker.wait()


async def test_node_client_continues_after_a_crash_of_the_server(streaming):
    server = streaming()
    await run_worker([server], lambda: asyncio.to_thread(server.again))


@pytest.mark.parametrize("leads", ["both", pytest.param("catalogue", marks=pytest.mark.bulk), pytest.param("channel", marks=pytest.mark.bulk)])
async def test_node_client_continues_when_a_leader_is_killed(make_server, connect, join, leads):
    nodes = Nodes(make_server, config=f"streaming {{ cluster_id: {CLUSTER} }}").start()
    me = await join(nodes[0], "me")
    await (await me.subscribe("numbers")).unsubscribe()
    await all_current(me.nc, "numbers$1")
    first = nodes[(await request(me.nc, "THEBES.CLUSTER.INFO"))["cluster"]["leader"]]
    second = first if leads == "both" else nodes.others(first)[0]
    await lead_at(me.nc, f"n{nodes.nodes.index(second)}", "numbers$1")
    victim = second if leads == "channel" else first
    await me.close()
    await run_worker(nodes.nodes, lambda: asyncio.to_thread(victim.kill))
    nc = await connect(nodes.others(victim)[0])
    assert (await stream_info(nc, "numbers$1"))["state"]["messages"] >= 201
    for node in nodes.others(victim):
        assert node.stop() == 0
