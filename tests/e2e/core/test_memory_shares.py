# SPDX-License-Identifier: Apache-2.0
"""An account that fills the memory budget, with output that waits or with unacknowledged deliveries, slows only itself."""
import asyncio
import contextlib
import json
import re
import socket
import urllib.request
from urllib.parse import urlparse

import pytest

from support.cli_run import good, thebes
from support.harness import eventually, free_port, until
from support.plain_client import Client
from support.replicas import Nodes, all_current, lead_at, publish, request, stream_info
from support.web_client import WEB, basic

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
BUDGET = 4 * 2**20
CONFIG = f"""memory_budget: {BUDGET}
write_deadline: 10m
system_account: SYS
accounts {{ SYS {{ users: [{{user: sys, password: pw}}] }}
  loud {{ jetstream: enabled, users: [{{user: loud, password: pw}}] }}
  calm {{ jetstream: enabled, users: [{{user: calm, password: pw}}] }} }}
"""
LOGIN = b'CONNECT {"user":"loud","pass":"pw","verbose":false,"name":"stuck"}\r\n'
SUBSCRIBE = LOGIN + b"SUB feed 1\r\n"
FEED = b"PUB feed 16000\r\n%s\r\n" % (b"x" * 16000)


def metrics(server):
    with urllib.request.urlopen(f"{server.monitoring}/metrics", timeout=30) as answer:
        return {name: float(value) for name, value in re.findall(r"^thebes_(\S+) (\S+)$", answer.read().decode(), re.M)}


def held(server, account, name="unacknowledged_bytes"):
    return metrics(server).get(f'account_{name}{{account="{account}"}}', 0)


def command(server, user, *words):
    return thebes(*words, "--json", "--server", server.url(user, "pw"), "--timeout", "30s")


@pytest.fixture
def stuck():
    """Returns a function that connects, sends each text and reads up to its answer, and then reads no more."""
    with contextlib.ExitStack() as stack:
        def dial(port, *steps):
            link = stack.enter_context(socket.socket())
            link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            link.settimeout(60)
            link.connect(("127.0.0.1", port))
            for text, answer in steps:
                link.sendall(text)
                got = b""
                while answer not in got:
                    got += (part := link.recv(4096))
                    assert part, got
        yield dial


def http_get(path, *headers):
    return "\r\n".join([f"GET {path} HTTP/1.1", "Host: localhost", *headers, "", ""]).encode()


def mqtt_packet(kind, body):
    return bytes([kind, len(body)]) + body


NATS_STEP = SUBSCRIBE + b"PING\r\n"
STEPS = {
    "nats": [(NATS_STEP, b"PONG")],
    "websocket": [(http_get("/", "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ=="), b"INFO"),
                  (bytes([0x82, 0x80 | len(NATS_STEP), 0, 0, 0, 0]) + NATS_STEP, b"PONG")],
    "mqtt": [(mqtt_packet(0x10, b"\0\4MQTT\4\xc2\0\0\0\1c\0\4loud\0\2pw"), b"\x20\2\0\0"), (mqtt_packet(0x82, b"\0\1\0\4feed\0"), b"\x90\3\0\1\0")],
    "leaf": [(b"", b"INFO"), (LOGIN + b"LS+ feed\r\nPING\r\n", b"PONG")],
    "web": [(http_get("/api/v1/subjects/feed/events", f"Authorization: {basic('loud', 'pw')}"), b"event: ready")],
}


@pytest.mark.parametrize("protocol", STEPS)
def test_output_that_waits_is_charged_to_the_account(make_server, stuck, protocol):
    ports = {name: free_port() for name in ("websocket", "mqtt", "leaf")}
    server = make_server(*WEB, "-m", "-1", jetstream=True, config=CONFIG + f"""server_name: n
        journal {{ slot_size: 4MB, slot_count: 4 }}
        websocket {{ listen: "127.0.0.1:{ports['websocket']}", no_tls: true }}
        mqtt {{ listen: "127.0.0.1:{ports['mqtt']}" }}
        leafnodes {{ listen: "127.0.0.1:{ports['leaf']}" }}""")
    stuck({**ports, "nats": server.port, "web": urlparse(server.web).port}[protocol], *STEPS[protocol])
    feed = Client(server.port, {"user": "loud", "pass": "pw"})

    def output_waits():
        feed.socket.sendall(FEED * 4)
        feed.ping_seconds()
        return metrics(server)["memory_used"] > 100_000

    until(output_waits, "output that waits")
    now = metrics(server)
    assert now["memory_used"] - now['account_memory_used{account="loud"}'] < 30_000
    feed.socket.close()


async def test_stuck_subscribers_stop_neither_routes_nor_another_account(make_server, connect, stuck):
    """The subscribers are so many that none has much output, and their publisher is on another node."""
    nodes = Nodes(make_server, config=CONFIG).start()
    calm = await connect(nodes[0], user="calm", password="pw")
    js = calm.jetstream(timeout=30)
    await js.add_stream(name="S", subjects=["s"], num_replicas=3)
    await lead_at(calm, "n0")
    copies = await calm.subscribe("s")
    for _ in range(40):
        stuck(nodes[0].port, *STEPS["nats"])
    feed = await connect(nodes[1], user="loud", password="pw")

    async def step():
        await feed.publish("feed", b"x" * 16000)
        await feed.flush(30)
        await publish(js, "s", f"{calm.stats['out_msgs']}", timeout=30)
        await copies.next_msg(30)
        return metrics(nodes[0])

    now = await eventually(step, lambda now: now["slow_consumers_total"] >= 20, "20 closed subscribers")
    assert calm.is_connected and BUDGET < now["memory_peak"] < 2 * BUDGET
    assert (await stream_info(calm))["state"]["messages"] == copies.delivered
    # No connection of that account sends to this node, so none is paused.
    until(lambda: metrics(nodes[0])["memory_used"] < BUDGET, "free memory")
    assert "in account loud" in nodes[0].log_text()


async def fill(nc, count):
    await nc.jetstream(timeout=30).add_stream(name="S", subjects=["s"], num_replicas=3)
    for done in range(0, count, 1000):
        for _ in range(min(1000, count - done) - 1):
            await nc.publish("s", b"x")
        await nc.jetstream(timeout=30).publish("s", b"x")


async def pull(nc, name, count):
    """Returns the subscription of a request that waits."""
    inbox = await nc.subscribe(nc.new_inbox())
    await nc.publish(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", json.dumps({"batch": count}).encode(), reply=inbox.subject)
    return inbox


async def worker(nc, name, count):
    await nc.jetstream(timeout=30).add_consumer("S", durable_name=name, ack_policy="explicit", max_ack_pending=-1, ack_wait=3600)
    return await pull(nc, name, count)


async def awaits_memory(nc, name):
    info = await eventually(lambda: request(nc, f"CONSUMER.INFO.S.{name}"), lambda info: info.get("thebes_awaits_memory"), f"{name} to wait")
    return info["num_ack_pending"]


async def take(inbox, count):
    return [await inbox.next_msg(30) for _ in range(count)]


async def all_hold(nodes, account, size):
    for node in nodes.nodes:
        await asyncio.to_thread(until, lambda node=node: held(node, account) >= size, f"the charge of {account} on each replica")


async def test_consumers_wait_for_acks_on_three_replicas_and_after_a_restart(make_server, connect):
    count = 8000
    nodes = Nodes(make_server, config=CONFIG).start()
    loud, calm = [await connect(nodes[0], user=user, password="pw") for user in ("loud", "calm")]
    await fill(loud, count)
    await fill(calm, 500)
    inbox = await worker(loud, "greedy", count)
    taken = await take(inbox, await awaits_memory(loud, "greedy"))
    assert count / 2 < len(taken) < count
    for node in nodes.nodes:
        await asyncio.to_thread(until, lambda node=node: BUDGET / 2 <= held(node, "loud") < BUDGET / 2 + 1000, "the charge on each replica")

    # Another account goes on, and so does a redelivery. The operator and the account see the reason.
    await take(await worker(calm, "quiet", 500), 500)
    await all_hold(nodes, "calm", calm_bytes := BUDGET // 2 // len(taken) * 500)
    await taken[0].nak()
    assert (await inbox.next_msg(30)).metadata.num_delivered == 2
    for user, wanted in ("sys", ["loud"] * 3), ("loud", ["loud"] * 3), ("calm", []):
        assert [f["account"] for f in json.loads(command(nodes[0], user, "doctor")[1])["findings"] if f["check"] == "memory_share_full"] == wanted
    group = json.loads(good(command(nodes[0], "loud", "group", "info", "S", "greedy")))
    assert "memory_share_full" in [f["check"] for f in group["findings"]]

    for node in nodes.nodes:
        assert node.stop() == 0
    for node in nodes.nodes:
        node.start()
    loud = await connect(nodes.ready()[0], user="loud", password="pw")
    await all_current(loud)
    await all_hold(nodes, "calm", calm_bytes)
    inbox = await pull(loud, "greedy", count)
    assert await awaits_memory(loud, "greedy") == len(taken)

    # Acks free memory for their own consumer, and a deletion for the others.
    for message in taken[:1000]:
        await loud.publish(message.reply)
    await take(inbox, 100)
    await eventually(lambda: request(loud, "CONSUMER.INFO.S.greedy"), lambda info: info["ack_floor"]["consumer_seq"] >= 1000, "the acks")
    assert await awaits_memory(loud, "greedy") < len(taken), "the other account has taken some of the memory"
    other = await worker(loud, "other", 2000)
    assert await awaits_memory(loud, "other") >= 8
    await loud.jetstream(timeout=30).delete_consumer("S", "greedy")
    for message in await take(other, 2000):
        await message.ack()
    for node in nodes.nodes:
        await asyncio.to_thread(until, lambda node=node: held(node, "loud") == 0, "the release on each replica")
