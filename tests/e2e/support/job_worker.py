# SPDX-License-Identifier: Apache-2.0
"""A worker for the tests of a failover. There is one for each language: job_worker.py, node/job_worker.mjs, go/worker, go/fetcher
and cluster/async_nats.

    NATS_URL=... worker STREAM CONSUMER

It prints the payload of each message as a line, and acknowledges it. Its pulls wait for 30 s, the default in Go and JavaScript."""
import asyncio
import contextlib
import os
import sys

import nats


async def main(stream, consumer, batch="1"):
    client = await nats.connect(os.environ["NATS_URL"], connect_timeout=60)
    jobs = await client.jetstream(timeout=60).pull_subscribe_bind(consumer, stream)
    while True:
        with contextlib.suppress(asyncio.TimeoutError, nats.js.errors.ServiceUnavailableError):
            for message in await jobs.fetch(int(batch), timeout=30):
                print(message.data.decode(), flush=True)
                await message.ack()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
