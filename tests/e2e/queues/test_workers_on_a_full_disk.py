# SPDX-License-Identifier: Apache-2.0
"""Workers go on while the disk is full: neither their acks nor their failures lock the queue."""
import json

import pytest

from support.cli_run import good
from support.harness import eventually
from support.job_queue import JobQueue
from support.replicas import request, stream_info
from support.retry_storm import TRACEBACK, QueueClient
from support.small_disk import on_tmpfs as on_tmpfs  # a fixture

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]
MIB = 1 << 20
WINDOW = 4096  # of docs/operate/storage.md


async def fill_queue_and_disk(server, nc, jobs, free):
    queue, worker = JobQueue(server), QueueClient(server.port)
    good(queue.run("queue", "add", "jobs", "--retry-delay", "10m"))
    await request(nc, "STREAM.CREATE.probe", {"name": "probe"})
    worker.add("jobs", jobs)
    server.leave_free(free)
    await eventually(lambda: nc.request("probe", timeout=20), lambda reply: b"10047" in reply.data, "a full disk")
    return queue, worker


async def test_refused_acks_are_stored_when_there_is_space_again(on_tmpfs, connect):
    nc = await connect(on_tmpfs)
    _, worker = await fill_queue_and_disk(on_tmpfs, nc, 3000, 64 * MIB)
    for _ in range(6):
        worker.socket.sendall(b"".join(b"PUB %s 4\r\n+ACK\r\n" % job for job in worker.fetch("jobs", 500)))
    assert (await stream_info(nc, "jobs$1"))["state"]["messages"] == 3000

    on_tmpfs.leave_free(1024 * MIB)
    await eventually(lambda: stream_info(nc, "jobs$1"), lambda info: info["state"]["messages"] == 0, "the acks")


async def test_an_outage_holds_new_jobs_back_until_one_succeeds(on_tmpfs, connect):
    nc = await connect(on_tmpfs)
    queue, worker = await fill_queue_and_disk(on_tmpfs, nc, WINDOW + 500, 185 * MIB)
    for _ in range(WINDOW // 512):
        worker.answer(worker.fetch("jobs", 512), b"-NAK", TRACEBACK)

    report = json.loads(queue.run("group", "info", "jobs", "workers", "--json")[1])
    assert "disk_full" in [finding["check"] for finding in report["findings"]]

    for count in (1, 1, 2, 4, 8, 16, 32, 64, 128):  # each success opens the window
        worker.answer(worker.fetch("jobs", count), b"+ACK")
    good(queue.run("queue", "purge", "jobs", "-y"))
