# SPDX-License-Identifier: Apache-2.0
"""Scores orders for a flow, and writes an invoice for each scored order with a low risk.

pip install nats-py
"""
import asyncio
import json
import os
import sys

import nats
import nats.micro
from nats.aio.client import Client
from nats.aio.msg import Msg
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


async def write_invoice(js: JetStreamContext, message: Msg) -> None:
    """Each invoice names its order, so `thebes trace` follows the order through this program.

    The publish times out long before the ack wait ends, so this needs no heartbeats. For slow work, see ../jobs.py.
    """
    order = json.loads(message.data)
    cause = f"{message.metadata.stream}:{message.metadata.sequence.stream}"
    if order["risk"]["level"] == "low":
        invoice = json.dumps({"amount": order["total"]}).encode()
        await js.publish("invoices$1.final", invoice, headers={"Thebes-Cause": cause, "Nats-Msg-Id": cause})


async def write_invoices(nc: Client) -> None:
    js = nc.jetstream()
    orders = await js.pull_subscribe_bind("billing", stream="scored$1")
    while not nc.is_closed:
        try:
            await orders.consumer_info()  # fetch only while the server answers: fetches would pile up during an outage
            [message] = await orders.fetch(1)
            await write_invoice(js, message)
            await message.ack()
        except asyncio.TimeoutError:  # there is no order, or it will be delivered again
            continue
        except nats.errors.Error as error:
            print(f"cannot write invoices: {error}", file=sys.stderr)
            await asyncio.sleep(1)


async def main() -> None:
    nc = await nats.connect(os.environ.get("NATS_URL", "nats://127.0.0.1:4222"), name="risk", max_reconnect_attempts=-1)
    service = await nats.micro.add_service(nc, name="risk", version="1.0.0")
    await service.add_endpoint(name="score", subject="risk.score", handler=score)  # all copies of the program share the requests
    await write_invoices(nc)


asyncio.run(main())
