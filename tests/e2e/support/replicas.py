# SPDX-License-Identifier: Apache-2.0
"""A cluster of processes with JetStream, and clients that check what it stores."""
import asyncio
import json
import shutil
import urllib.error
import urllib.request

import nats
from nats.js.errors import APIError, NoStreamResponseError

from support.harness import ANSWER_SECONDS, eventually, free_port, until

RETRIED = (NoStreamResponseError, nats.errors.NoRespondersError, asyncio.TimeoutError)


class Nodes:
    """Nodes n0, n1, … that name each other in their routes.

    Leaders move only with `balances_leaders`, because balancing starts by a timer, at any point of a test."""

    def __init__(self, make_server, count=3, config="", journal="slot_size: 1MB, slot_count: 4",
                 balances_leaders=False):
        self.make_server = make_server
        self.ports = [free_port() for _ in range(count)]
        self.config = config
        self.journal = journal
        self.healing = "" if balances_leaders else "healing { balance_leaders: false }"
        self.nodes = []

    def __getitem__(self, key):
        return self.nodes[int(key[1:]) if isinstance(key, str) else key]

    def text(self, index):
        routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in self.ports)
        return f"""server_name: n{index}
            http: "127.0.0.1:-1"
            journal {{ {self.journal} }}
            max_payload: 64KB
            cluster {{ name: c, listen: "127.0.0.1:{self.ports[index]}", routes: [{routes}] }}
            {self.healing}
            {self.config}"""

    def start(self):
        while len(self.nodes) < len(self.ports):
            self.nodes.append(self.make_server(config=self.text(len(self.nodes)), jetstream=True))
        return self.ready()

    def ready(self, nodes=None):
        for node in nodes or self.nodes:
            try:
                until(lambda: trouble(node) is None, "readiness", seconds=60, pause=0.02)
            except TimeoutError:
                raise AssertionError(f"{trouble(node)}\n" + "\n".join(n.log_text()[-2500:] for n in self.nodes)) from None
        return self

    def others(self, node):
        return [other for other in self.nodes if other is not node]


def trouble(node):
    """Returns the error of /healthz, None if the node is ready."""
    try:
        with urllib.request.urlopen(f"{node.monitoring}/healthz", timeout=ANSWER_SECONDS):
            return None
    except urllib.error.HTTPError as e:
        return json.load(e)["error"]


def wipe(node):
    shutil.rmtree(node.store)


async def request(nc, subject, body=None, timeout=ANSWER_SECONDS):
    answer = await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=timeout)
    return json.loads(answer.data)


async def stream_info(nc, name="S"):
    """Asks until a leader answers."""
    async def ask():
        try:
            return await request(nc, f"STREAM.INFO.{name}", timeout=3)
        except RETRIED as e:
            return {"error": repr(e)}
    return await eventually(ask, lambda info: "error" not in info, f"a leader of {name}")


async def leader_of(nc, name="S"):
    return (await stream_info(nc, name))["cluster"]["leader"]


async def all_current(nc, name="S", replicas=3):
    def is_current(info):
        return [r["current"] for r in info["cluster"].get("replicas", [])] == [True] * (replicas - 1)
    return await eventually(lambda: stream_info(nc, name), is_current, f"{replicas} current replicas of {name}")


async def lead_at(nc, wanted, name="S"):
    """Moves the leadership until this node has it."""
    async def move():
        if (leader := await leader_of(nc, name)) != wanted:
            await request(nc, f"STREAM.LEADER.STEPDOWN.{name}", {"placement": {"preferred": wanted}})
        return leader
    await eventually(move, lambda leader: leader == wanted, f"{wanted} as leader of {name}")


async def publish(js, subject, text, timeout=1):
    """Publishes under a message id until there is a PubAck."""
    async def attempt():
        try:
            return await js.publish(subject, text.encode(), timeout=timeout, headers={"Nats-Msg-Id": text})
        except RETRIED:
            pass
        except APIError as e:
            assert e.code == 503, e
    return await eventually(attempt, bool, f"a PubAck for {text[:80]}", seconds=120)


async def read_all(nc, name="S"):
    """Returns the payloads by sequence, as the current leader has them."""
    count = (await stream_info(nc, name))["state"]["messages"]
    inbox = nc.new_inbox()
    sub = await nc.subscribe(inbox)
    config = {"deliver_subject": inbox, "ack_policy": "none", "inactive_threshold": 5_000_000_000}
    assert "error" not in await request(nc, f"CONSUMER.CREATE.{name}", {"stream_name": name, "config": config})
    messages = [await sub.next_msg(timeout=ANSWER_SECONDS) for _ in range(count)]
    await sub.unsubscribe()
    return {m.metadata.sequence.stream: m.data.decode(errors="surrogateescape") for m in messages}


class Load:
    """Publishers that each wait for a PubAck before their next message, and retry under its message id."""

    def __init__(self, clients, each=4, subject="s.load", pause=0):
        self.subject, self.pause = subject, pause
        self.acked = {}
        self.is_over = False
        self.tasks = [asyncio.create_task(self.run(nc.jetstream(), f"p{i}-{k}")) for i, nc in enumerate(clients) for k in range(each)]

    async def run(self, js, name):
        number = 0
        while not self.is_over:
            text = f"{name}:{number}"
            ack = await publish(js, self.subject, text)
            assert self.acked.setdefault(ack.seq, text) == text, "two messages have one sequence"
            number += 1
            if self.pause:
                await asyncio.sleep(self.pause)

    async def advances(self, count=200):
        async def acked():
            for task in self.tasks:
                if task.done():
                    task.result()
            return len(self.acked)
        wanted = len(self.acked) + count
        await eventually(acked, lambda n: n >= wanted, "more PubAcks")

    async def end(self):
        self.is_over = True
        await asyncio.gather(*self.tasks)
        return self.acked
