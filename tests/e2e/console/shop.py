# SPDX-License-Identifier: Apache-2.0
"""Fills a server with the data of a small web shop, for browser tests and screenshots.

`python tests/e2e/console/shop.py nats://root:secret@127.0.0.1:4222` fills a running server and keeps the shop's
clients busy until Ctrl-C. Users and alerts are added only if the URL has a user and a password.
"""
import asyncio
import json
import random
import sys
import tempfile
import threading
from pathlib import Path
from urllib.parse import urlparse

import nats
from nats.js.errors import APIError

if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from support.cli_run import good, thebes
from support.harness import nth_seq

PASSWORD = "a password of the shop"

ORDER_1 = {
    "$schema": "https://json-schema.org/draft/2020-12/schema",
    "title": "Order",
    "type": "object",
    "required": ["id", "customer", "total", "currency"],
    "properties": {
        "id": {"type": "integer"},
        "customer": {"type": "string"},
        "total": {"type": "number", "minimum": 0},
        "currency": {"enum": ["EUR", "USD"]},
    },
}
ORDER_2 = {**ORDER_1, "required": ["id", "customer", "total"],
           "properties": {**ORDER_1["properties"], "currency": {"enum": ["EUR", "USD", "GBP"]}}}
PAYMENT = """syntax = "proto3";
package shop;

message Payment {
  uint64 order_id = 1;
  string method = 2;
  uint32 cents = 3;
}
"""
SHIPMENT = {"type": "record", "name": "Shipment", "fields": [{"name": "order_id", "type": "long"}, {"name": "carrier", "type": "string"}]}
REASONS = ["card declined: insufficient funds", "no such customer", "tax service answered 503", "address has no postal code"]


def order(number, chance):
    items = [{"sku": f"SKU-{chance.randrange(1000, 9999)}", "quantity": chance.randint(1, 4)} for _ in range(chance.randint(1, 3))]
    return json.dumps({"id": 9007199254740993 + number, "customer": f"customer-{chance.randrange(400)}", "total": chance.randrange(500, 40000) / 100,
                       "currency": chance.choice(["EUR", "EUR", "USD"]), "items": items}).encode()


def payment(number):
    """Returns a Payment in protobuf's encoding; both numbers are below 128."""
    return b"\x08" + bytes([number % 127 + 1]) + b"\x12\x04card\x18" + bytes([number * 7 % 127 + 1])


def define(url, replicas):
    """Creates stations, groups, schemas, users and alerts with the command line."""
    def run(*words, **how):
        good(thebes(*words, "--server", url, **how))

    copies = ["--replicas", replicas]
    run("station", "add", "orders", "--partitions", 3, "--max-age", "7d", "--lineage", *copies)
    run("station", "add", "payments", "--max-age", "30d", "--lineage", *copies)
    run("station", "add", "shipments", "--no-protect", "--retention", "ack", "--group", "tracking", *copies)
    run("station", "add", "emails", "--retention", "messages", "--max-msgs", 100000, *copies)
    run("station", "add", "failed-orders", "--max-age", "30d", "--group", "support", *copies)
    run("group", "add", "orders", "billing", "--max-deliveries", 5)
    run("group", "add", "orders", "shipping", "--ordered-by", "key")
    run("group", "add", "orders", "analytics")
    run("group", "add", "payments", "ledger", "--ack-wait", "10m", "--retry-delay", "", "--max-deliveries", 0)
    run("group", "add", "emails", "mailer", "--max-deliveries", 2, "--retry-delay", "")
    with tempfile.TemporaryDirectory() as directory:
        for name, file, text, *more in [("order", "order.json", json.dumps(ORDER_1, indent=2)),
                                        ("order", "order.json", json.dumps(ORDER_2, indent=2), "--activate"),
                                        ("payment", "payment.proto", PAYMENT), ("shipment", "shipment.avsc", json.dumps(SHIPMENT, indent=2))]:
            Path(directory, file).write_text(text)
            run("schema", "add", name, Path(directory, file), *more)
    run("schema", "attach", "order", "orders", "--mode", "dead-letter")
    run("schema", "attach", "payment", "payments")
    if urlparse(url).password:
        run("user", "add", "checkout", "--write", "orders,payments", input=PASSWORD)
        run("user", "add", "billing", "--read", "orders,payments", "--write", "emails", input=PASSWORD)
        run("user", "add", "analyst", "--read", "*", "--deny-read", "payments", input=PASSWORD)
        run("user", "add", "operations", "--management", input=PASSWORD)
        # These thresholds are never reached, so nothing is sent.
        run("alert", "add", "backlog", "--on", "lag", "--lag", 5000000, "--for", "2m", "--webhook", "http://127.0.0.1:9/hooks/thebes")
        run("alert", "add", "payments-schema", "--on", "schema,dead-letters", "--station", "payments", "--email", "on-call@shop.example",
            "--from", "thebes@shop.example", "--smtp", "smtp+plain://127.0.0.1:9")


async def take(js, stream, group, count):
    subscription = await js.pull_subscribe_bind(group, stream)
    messages = await subscription.fetch(count, timeout=20)
    await subscription.unsubscribe()
    return messages


async def nak(nc, message):
    """Waits for the answer, because a pull that arrives before it can get a new message instead of this one."""
    await nc.request(message.reply, b"-NAK", timeout=30)


async def store(url, replicas):
    """Stores messages, keys and objects, and lets the groups succeed and fail."""
    chance = random.Random(1)
    nc = await nats.connect(url, name="checkout", allow_reconnect=False)
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="CLICKS", subjects=["clicks.>"], max_age=86400, num_replicas=replicas)
    await asyncio.gather(
        *(js.publish(f"orders${n % 3 + 1}.final", order(n, chance), headers={"Thebes-Key": f"customer-{n}", "Content-Type": "application/json"})
          for n in range(240)),
        *(js.publish("payments$1.final", payment(n)) for n in range(90)),
        *(js.publish("shipments$1.final", json.dumps({"order_id": n, "carrier": "post"}).encode()) for n in range(35)),
        *(js.publish("emails$1.final", f"To: customer-{n}@shop.example\nSubject: Your order has shipped".encode()) for n in range(20)),
        *(js.publish(f"clicks.{chance.choice(['home', 'cart', 'search'])}", b'{"visitor":%d}' % n) for n in range(150)))
    for wrong in [b'{"id":"A-17","customer":"customer-3","total":12.5}', b'{"id":18,"total":-4}']:
        try:
            await js.publish("orders$1.final", wrong)
        except APIError as error:
            assert error.err_code == 15100, error

    for partition in (1, 2, 3):
        for n, message in enumerate(await take(js, f"orders${partition}", "billing", 80)):
            await nc.request(message.reply, f"+TERM {REASONS[(n + partition) % 4]}".encode() if n % 19 == 2 else b"+ACK", timeout=30)
        for message in await take(js, f"orders${partition}", "shipping", 20 * partition):
            await message.ack()
    for count in (20, 3):
        for message in await take(js, "emails$1", "mailer", count):
            await (nak(nc, message) if message.metadata.sequence.stream <= nth_seq(3) else message.ack())

    settings = await js.create_key_value(bucket="settings", history=10, replicas=replicas, description="Switches and limits of the shop")
    for key, values in {"checkout.enabled": ["true", "false", "true"], "checkout.banner": ["Free shipping over 50 EUR"], "tax.de": ["0.16", "0.19"],
                        "tax.fr": ["0.20"], "search.weights": ['{"title":3,"brand":2}', '{"title":4,"brand":2,"reviews":1}']}.items():
        for value in values:
            await settings.put(key, value.encode())
    carts = await js.create_key_value(bucket="carts", ttl=86400, replicas=replicas)
    await asyncio.gather(*(carts.put(f"customer-{n}", order(n, chance)) for n in range(30)))
    invoices = await js.create_object_store("invoices", replicas=replicas, description="Invoices as they were sent")
    for n in range(1, 7):
        await invoices.put(f"2026/03/invoice-{1040 + n}.pdf", b"%PDF-1.7\n" + chance.randbytes(3000 * n))
    await nc.close()
    good(thebes("dls", "copy", "orders", "failed-orders", "--all", "--cause", "refused", "--server", url))


def fill(url, replicas=1):
    """Fills the server. It has its own thread, because Playwright's thread already runs an event loop."""
    define(url, replicas)
    failures = []

    def work():
        try:
            asyncio.run(store(url, replicas))
        except Exception as error:
            failures.append(error)

    thread = threading.Thread(target=work)
    thread.start()
    thread.join()
    if failures:
        raise failures[0]


class Clients:
    """The shop's running programs: `with Clients(url): …`. The group ledger of payments is stuck at its fourth message."""

    def __init__(self, url, orders_per_second=0):
        self.url = url
        self.orders_per_second = orders_per_second
        self.is_ready = threading.Event()
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=lambda: asyncio.run(self.run()), daemon=True)

    def __enter__(self):
        self.thread.start()
        assert self.is_ready.wait(60), "the clients of the shop did not start"
        return self

    def __exit__(self, *_):
        self.is_over.set()
        self.thread.join()

    async def connect(self, name):
        self.connections.append(await nats.connect(self.url, name=name, allow_reconnect=False))
        return self.connections[-1].jetstream(timeout=30)

    async def work(self, js, stream, group):
        subscription = await js.pull_subscribe_bind(group, stream)
        while True:
            try:
                for message in await subscription.fetch(10, timeout=30):
                    await message.ack()
            except asyncio.TimeoutError:
                pass

    async def sell(self, js):
        chance = random.Random(2)
        for number in range(1000, 10**9):
            await js.publish(f"orders${number % 3 + 1}.final", order(number, chance), headers={"Thebes-Key": f"customer-{number}"})
            await asyncio.sleep(chance.expovariate(self.orders_per_second) if self.orders_per_second else 3600)

    async def run(self):
        self.connections = []
        ledger = await self.connect("ledger-1")
        for message in await take(ledger, "payments$1", "ledger", 12):
            await (nak(self.connections[0], message) if message.metadata.sequence.stream == 4 else message.ack())
        for _ in range(3):
            await nak(self.connections[0], (await take(ledger, "payments$1", "ledger", 1))[0])
        await take(ledger, "payments$1", "ledger", 3)
        tasks = [asyncio.create_task(self.sell(await self.connect("checkout-eu")))]
        for name in ("billing-1", "billing-2"):
            js = await self.connect(name)
            tasks += [asyncio.create_task(self.work(js, f"orders${partition}", "billing")) for partition in (1, 2, 3)]
        self.is_ready.set()
        await asyncio.to_thread(self.is_over.wait)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for connection in self.connections:
            await connection.close()


if __name__ == "__main__":
    fill(sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 1)
    with Clients(sys.argv[1], orders_per_second=3):
        print("The shop is open; Ctrl-C closes it.", flush=True)
        try:
            threading.Event().wait()
        except KeyboardInterrupt:
            pass
