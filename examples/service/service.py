# SPDX-License-Identifier: Apache-2.0
"""Scores orders for a flow, and writes an invoice for each scored order with a low risk.

pip install nats-py
"""
import asyncio
import contextlib
import json
import os

import nats
import nats.micro
from nats.js import JetStreamContext
from nats.micro.request import Request


async def score(request: Request) -> None:
    """The flow may ask twice, and stores one answer. The code 400 makes the order a dead letter; 500 would make the flow wait."""
    try:
        total = float(json.loads(request.data)["total"])
    except (KeyError, TypeError, ValueError):
        await request.respond_error("400", "the order has no total")
    else:
        await request.respond(json.dumps({"level": "low" if total < 1000 else "high"}).encode())


async def write_invoices(js: JetStreamContext) -> None:
    """Each invoice names its order, so `thebes trace` follows the order through this program."""
    orders = await js.pull_subscribe_bind("billing", stream="scored$1")
    while True:
        with contextlib.suppress(asyncio.TimeoutError):  # there is no order, or it will be delivered again
            for message in await orders.fetch(1, timeout=30):
                order = json.loads(message.data)
                cause = f"{message.metadata.stream}:{message.metadata.sequence.stream}"
                if order["risk"]["level"] == "low":
                    invoice = json.dumps({"amount": order["total"]}).encode()
                    await js.publish("invoices$1.final", invoice, headers={"Thebes-Cause": cause, "Nats-Msg-Id": cause})
                await message.ack()


async def main() -> None:
    nc = await nats.connect(os.environ.get("NATS_URL", "nats://127.0.0.1:4222"), name="risk", max_reconnect_attempts=-1)
    service = await nats.micro.add_service(nc, name="risk", version="1.0.0")
    await service.add_endpoint(name="score", subject="risk.score", handler=score)  # all copies of the program share the requests
    await write_invoices(nc.jetstream())


asyncio.run(main())
