# SPDX-License-Identifier: Apache-2.0
"""The consumer of the durability test. Fetches from the consumer W of the stream D, acks each message and waits for the confirmation. Prints
"try SEQUENCE" before and "done SEQUENCE" after it. Exits with 0 when the connection is lost."""
import asyncio
import os

import nats


async def end(*_):
    os._exit(0)


async def main():
    nc = await nats.connect(os.environ["NATS_URL"], connect_timeout=60, error_cb=end, disconnected_cb=end)
    sub = await nc.jetstream(timeout=20).pull_subscribe_bind("W", "D")

    async def finish(msg):
        seq = msg.metadata.sequence.stream
        print("try", seq, flush=True)
        await msg.ack_sync(timeout=20)
        print("done", seq, flush=True)

    while True:
        try:
            messages = await sub.fetch(50, timeout=1)
        except asyncio.TimeoutError:  # a fetch of several messages may raise this base class
            continue
        await asyncio.gather(*(finish(m) for m in messages))


if __name__ == "__main__":
    try:
        asyncio.run(main())
    except Exception:  # any error that a lost connection causes
        os._exit(0)
