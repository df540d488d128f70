# SPDX-License-Identifier: Apache-2.0
"""Stores three jobs in a queue, and works until they are done. One of them fails once, and comes again.

thebes station add jobs --queue
pip install nats-py
"""
import asyncio
import os

import nats


def resize(image: str, attempt: int) -> None:
    if image == "image 2" and attempt == 1:
        raise OSError("the disk is busy")


async def main() -> None:
    nc = await nats.connect(os.environ.get("NATS_URL", "nats://127.0.0.1:4222"))
    js = nc.jetstream()

    # The publish returns when the job is on disk. With the header Nats-Msg-Id, repeating it would be harmless.
    for number in range(1, 4):
        await js.publish("jobs", f"image {number}".encode())

    # All processes that name the group "workers" share the jobs. A real worker loops for ever.
    workers = await js.pull_subscribe("jobs", "workers")
    done = 0
    while done < 3:
        try:
            jobs = await workers.fetch(10)
        except asyncio.TimeoutError:  # no job is waiting
            continue
        for job in jobs:
            image = job.data.decode()
            try:
                resize(image, job.metadata.num_delivered)
            except OSError as error:
                print(f"{image} failed: {error}")
                await job.nak()  # again after the queue's delay, and at last a dead letter
            else:
                print(f"{image} is done")
                await job.ack()
                done += 1
    await nc.drain()


asyncio.run(main())
