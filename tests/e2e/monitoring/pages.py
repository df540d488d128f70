# SPDX-License-Identifier: Apache-2.0
"""What the tests of pages, system requests and clients share."""
import json
import urllib.error
import urllib.request

ACCOUNTS = """
    accounts {
        SYS { users: [{user: admin, password: secret}] }
        SHOP { jetstream: enabled, users: [{user: shop, password: secret}] }
        BANK { jetstream: enabled, users: [{user: bank, password: secret}] }
    }
    system_account: SYS
"""


def get(server, path, **options):
    """Returns the status and the text of a page."""
    try:
        with urllib.request.urlopen(server.monitoring + path, timeout=60, **options) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as e:
        return e.code, e.read().decode()


def page(server, path, **options):
    status, text = get(server, path, **options)
    assert status == 200, text
    return json.loads(text)


async def ask(nc, subject, **options):
    return json.loads((await nc.request(subject, json.dumps(options).encode(), timeout=30)).data)


async def ask_all(nc, subject, count, **options):
    """Returns the answers of so many servers."""
    answers = await nc.subscribe(nc.new_inbox())
    await nc.publish(subject, json.dumps(options).encode(), reply=answers.subject)
    return [json.loads((await answers.next_msg(timeout=30)).data) for _ in range(count)]


async def fill(nc, replicas=1):
    """Leaves a stream with five messages, and a consumer that has acknowledged one, holds one, and has three to read."""
    js = nc.jetstream(timeout=30)
    await js.add_stream(name="ORDERS", subjects=["orders.*"], num_replicas=replicas)
    for number in range(5):
        await js.publish("orders.new", b"order %d" % number)
    billing = await js.pull_subscribe("orders.*", durable="billing", stream="ORDERS")
    first, _ = await billing.fetch(2, timeout=30)
    await first.ack_sync(timeout=30)
