# SPDX-License-Identifier: Apache-2.0
"""A queue whose leader has disk space, and whose followers have little."""
import contextlib
import json
import urllib.request

import pytest

from support.harness import eventually, until
from support.replicas import Nodes, all_current, lead_at, request, stream_info
from support.small_disk import server_on_tmpfs

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.store_files]
NO_SPACE = 10047
MIB = 1 << 20


@pytest.fixture
def nodes(make_server, tmp_path):
    """n1 and n2 have disks whose size the test changes."""
    nodes = Nodes(make_server)
    nodes.nodes.append(make_server(config=nodes.text(0), jetstream=True))
    with contextlib.ExitStack() as stack:
        for index in (1, 2):
            directory = tmp_path / f"small{index}"
            directory.mkdir()
            text = f"{nodes.text(index)}\nserver_tags: [small]"
            nodes.nodes.append(stack.enter_context(server_on_tmpfs(directory, text)))
        yield nodes.ready()


async def add_queue(nc):
    js = nc.jetstream(timeout=60)
    await js.add_stream(name="S", subjects=["s"], num_replicas=3, retention="workqueue")
    await all_current(nc)
    await lead_at(nc, "n0")
    return js, await js.pull_subscribe("s", "workers")


async def publish_error(nc):
    return json.loads((await nc.request("s", b"job", timeout=60)).data).get("error", {}).get("err_code")


async def test_growth_is_refused_while_acks_and_purges_are_stored(nodes, connect):
    nc = await connect(nodes[0])
    js, workers = await add_queue(nc)
    for _ in range(3):
        await js.publish("s", b"job")

    for follower in nodes.others(nodes[0]):
        follower.leave_free(128 * MIB)
    await eventually(lambda: publish_error(nc), lambda code: code == NO_SPACE, "a refusal", pause=0.05)
    assert "the disk is almost full on other nodes" in nodes[0].log_text()
    for replicas in (1, 3):
        created = await request(nc, "STREAM.CREATE.NEW", {"name": "NEW", "num_replicas": replicas})
        assert created["error"]["err_code"] == NO_SPACE

    before = (await stream_info(nc))["state"]["messages"]
    await (await workers.fetch(1, timeout=60))[0].ack_sync(timeout=60)
    assert (await request(nc, "STREAM.PURGE.S"))["purged"] == before - 1

    nodes[1].leave_free(512 * MIB)
    await eventually(lambda: publish_error(nc), lambda code: code is None, "a majority with space", pause=0.05)
    on_small = {"name": "NEW", "num_replicas": 2, "placement": {"tags": ["small"]}}
    assert (await request(nc, "STREAM.CREATE.NEW", on_small))["error"]["err_code"] == NO_SPACE

    nodes[1].stop()
    await eventually(lambda: publish_error(nc), lambda code: code == NO_SPACE, "a refusal", pause=0.05)
    assert (await request(nc, "STREAM.PURGE.S"))["success"]


async def test_a_stream_is_deleted_below_the_second_threshold(nodes, connect):
    nc = await connect(nodes[0])
    await add_queue(nc)
    for follower in nodes.others(nodes[0]):
        follower.leave_free(32 * MIB)
        monitor = f"{follower.monitoring}/doctor"
        until(lambda url=monitor: b"is full" in urllib.request.urlopen(url, timeout=60).read(), "a full disk", pause=0.1)
    assert (await request(nc, "STREAM.DELETE.S"))["success"]
    assert (await request(nc, "STREAM.NAMES"))["total"] == 0


async def test_a_delayed_job_fires_for_a_worker(nodes, connect):
    nc = await connect(nodes[0])
    js, workers = await add_queue(nc)
    await js.publish("s", b"delayed", headers={"Thebes-Delay": "7s"})

    for follower in nodes.others(nodes[0]):
        follower.leave_free(180 * MIB)
    await eventually(lambda: publish_error(nc), lambda code: code == NO_SPACE, "a refusal", pause=0.05)
    while (job := (await workers.fetch(1, timeout=60))[0]).data != b"delayed":
        await job.ack()
    await job.ack_sync(timeout=60)
    assert await publish_error(nc) == NO_SPACE
