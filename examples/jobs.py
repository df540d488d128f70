# SPDX-License-Identifier: Apache-2.0
"""Stores three jobs in a queue, and works until they are done. One of them fails once, and comes again.

thebes queue add jobs
pip install nats-py
"""
import asyncio
import os
import sys

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg


def resize(image: str, attempt: int) -> None:
    """Runs in a thread, so it may block for as long as it needs."""
    if image == "image 2" and attempt == 1:
        raise OSError("the disk is busy")


async def acknowledge(nc: Client, job: Msg) -> None:
    """Repeats the ack until the server confirms it, which outlasts an outage."""
    while not nc.is_closed:
        try:
            await job.ack_sync()
            return
        except (asyncio.TimeoutError, nats.errors.Error):
            await asyncio.sleep(1)


async def handle(nc: Client, job: Msg, ack_wait: float) -> bool:
    """Runs the job, with heartbeats that keep it from other workers. Returns True if it is done."""
    image = job.data.decode()
    work = asyncio.create_task(asyncio.to_thread(resize, image, job.metadata.num_delivered))
    while not work.done():
        await job.in_progress()
        await asyncio.wait([work], timeout=ack_wait / 3)

    if error := work.exception():
        print(f"{image} failed: {error}")
        await job.nak()  # retry with backoff, then dead-letter
        return False
    print(f"{image} is done")
    await acknowledge(nc, job)
    return True


async def main() -> None:
    nc = await nats.connect(os.environ.get("NATS_URL", "nats://127.0.0.1:4222"), max_reconnect_attempts=-1)
    js = nc.jetstream()

    # The publish returns when the job is on disk. With the header Nats-Msg-Id, repeating it would be harmless.
    for number in range(1, 4):
        await js.publish("jobs", f"image {number}".encode())

    # All processes that name the group "workers" share the jobs. A real worker does not stop after three.
    workers = await js.pull_subscribe("jobs", "workers")
    done = 0
    while done < 3 and not nc.is_closed:
        try:
            group = await workers.consumer_info()  # wait for an answer: fetches would pile up during an outage
            [job] = await workers.fetch(1)  # a second job would use up its ack wait in the buffer
            done += await handle(nc, job, group.config.ack_wait)
        except asyncio.TimeoutError:  # an empty queue, or an outage
            continue
        except nats.errors.Error as error:
            print(f"cannot reach the queue: {error}", file=sys.stderr)
            await asyncio.sleep(1)
    await nc.close()


asyncio.run(main())
