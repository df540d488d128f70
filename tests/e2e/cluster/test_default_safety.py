# SPDX-License-Identifier: Apache-2.0
"""With no option but names, a cluster loses no confirmed message: not to a week without consumers, not with a disk,
and not in a restore."""
import asyncio
import contextlib
import json
import queue
from urllib.parse import urlparse

import pytest
from paho.mqtt import client as paho

from support.cli_run import good, lines, thebes
from support.harness import ANSWER_SECONDS, eventually
from support.replicas import Nodes, all_current, lead_at, publish, request, wipe
from support.shifted_clock import Clock

pytestmark = pytest.mark.thebes

OVER_A_WEEK = 7 * 86400 + 3600
STREAMS = ["orders$1", "orders-eu$1", "mqtt~store"]
TOPIC = "orders$1/final"

# The group billing rejects an order that is `poison`, and fails at every attempt of one that is `failing`.
# The flow has no target for one that is `misrouted`.
KINDS = ["plain", "poison", "plain", "failing", "plain", "misrouted"]


def orders(batch):
    return [json.dumps({"id": f"{batch}-{number}", "kind": kind, "region": "mars" if kind == "misrouted" else "eu"})
            for number, kind in enumerate(KINDS)]


def of_kind(texts, *kinds):
    return [text for text in texts if json.loads(text)["kind"] in kinds]


class Site:
    """Three nodes, and the clients of the first one."""

    def __init__(self, make_server, connect, clock):
        self.nodes = Nodes(lambda **options: make_server(env=clock.env, **options),
                           config='mqtt { listen: "127.0.0.1:-1" }')
        self.connect = connect

    async def open(self):
        """Waits until all nodes are ready, and connects."""
        self.nodes.start()
        self.nc = await self.connect(self.nodes[0])
        self.js = self.nc.jetstream()
        return self

    def run(self, *words):
        return thebes(*words, "--server", self.nodes[0].url())

    @contextlib.contextmanager
    def device(self, name):
        """Connects Paho with a persistent session. Yields it, and a function that returns its next event or message."""
        events = queue.Queue()
        client = paho.Client(paho.CallbackAPIVersion.VERSION2, name, clean_session=False)
        client.on_connect = lambda _client, _data, flags, *_: events.put(flags)
        client.on_subscribe = lambda *_: events.put("subscribed")
        client.on_message = lambda _client, _data, message: events.put(message.payload.decode())
        client.connect("127.0.0.1", urlparse(self.nodes[0].mqtt).port)
        client.loop_start()
        try:
            yield client, lambda: events.get(timeout=ANSWER_SECONDS)
        finally:
            client.disconnect()
            client.loop_stop()

    def send_from_device(self, texts):
        with self.device("till") as (client, next_event):
            next_event()
            for text in texts:
                sent = client.publish(TOPIC, text, qos=2)
                sent.wait_for_publish(ANSWER_SECONDS)
                assert sent.is_published()
        return texts

    async def send_from_program(self, texts):
        for text in texts:
            await publish(self.js, "orders$1.final", text, timeout=ANSWER_SECONDS)
        return texts

    async def work(self, station, group, fails=False):
        """Works until the group has nothing left, and returns the messages whose ack is confirmed."""
        done = []
        worker = await self.js.pull_subscribe_bind(group, f"{station}$1")

        async def step():
            info = await worker.consumer_info()
            if not (left := info.num_pending + info.num_ack_pending):
                return 0
            with contextlib.suppress(asyncio.TimeoutError):
                for message in await worker.fetch(1, timeout=1):
                    assert message.metadata.num_delivered < 100, "the attempts have no limit"
                    kind = json.loads(message.data)["kind"] if fails else "plain"
                    if kind == "poison":
                        await message.term()
                    elif kind == "failing":
                        await message.nak(delay=0.001)
                    else:
                        await message.ack_sync()
                        done.append(message.data.decode())
            return left

        await eventually(step, lambda left: left == 0, f"the end of the work of {group}", pause=0)
        await worker.unsubscribe()
        return done

    async def flow_finishes(self):
        await eventually(lambda: request(self.nc, "CONSUMER.INFO.orders$1.flow~route"),
                         lambda info: info.get("num_pending") == info.get("num_ack_pending") == 0,
                         "the end of the flow's work")

    def dead(self, station, group):
        letters = lines(self.run("dlq", "ls", station, "--group", group, "--json"))
        return [good(self.run("dlq", "show", station, letter["id"], "--raw")) for letter in letters]

    async def check_billing(self, station, confirmed, billed_before):
        billed = billed_before + await self.work(station, "billing", fails=True)
        assert sorted(billed) == sorted(of_kind(confirmed, "plain", "misrouted"))
        assert sorted(self.dead(station, "billing")) == sorted(of_kind(confirmed, "poison", "failing"))

    async def check_flow(self, confirmed):
        good(self.run("flow", "resume", "route"))
        await self.flow_finishes()
        assert await self.work("orders-eu", "shipping") == of_kind(confirmed, "plain", "poison", "failing")
        assert self.dead("orders", "flow~route") == of_kind(confirmed, "misrouted")

    def check_display(self, confirmed):
        """A last message shows that the session has nothing further."""
        with self.device("display") as (_, next_event):
            assert next_event().session_present
            self.send_from_device(["last"])
            assert list(iter(next_event, "last")) == confirmed


async def test_a_week_without_consumers_a_lost_disk_and_an_old_backup_lose_nothing(make_server, connect, tmp_path):
    clock = Clock(tmp_path / "clock")
    live = await Site(make_server, connect, clock).open()
    good(live.run("station", "add", "orders"))
    good(live.run("station", "add", "orders-eu"))
    good(live.run("group", "add", "orders", "billing"))
    good(live.run("group", "add", "orders-eu", "shipping"))
    good(live.run("flow", "add", "route", "--from", "orders", "--to", "orders-{payload.region}"))
    with live.device("display") as (display, next_event):
        next_event()
        display.subscribe(TOPIC, qos=1)
        assert next_event() == "subscribed"

    # The group and the flow handle the first orders, and each has dead letters.
    from_device = live.send_from_device(orders("a"))
    confirmed = from_device + await live.send_from_program(orders("b"))
    billed = await live.work("orders", "billing", fails=True)
    await live.flow_finishes()
    assert (len(live.dead("orders", "billing")), len(live.dead("orders", "flow~route"))) == (4, 2)

    # The consumers stop, and the producers continue, before the backup and after it.
    good(live.run("flow", "pause", "route"))
    from_device += live.send_from_device(orders("c"))
    confirmed += orders("c") + await live.send_from_program(orders("d"))
    good(live.run("backup", tmp_path / "backup"))
    saved, saved_from_device = list(confirmed), list(from_device)
    from_device += live.send_from_device(orders("e"))
    confirmed += orders("e")

    # A week passes. Timers do not follow the wall clock, but a start removes all that has expired.
    await live.nc.close()
    for node in live.nodes.nodes:
        node.kill()
    clock.shift(OVER_A_WEEK)
    for node in live.nodes.nodes:
        node.start()
    await live.open()

    # The node that leads all streams confirms further orders, and loses its disk.
    for stream in STREAMS:
        await all_current(live.nc, stream)
        await lead_at(live.nc, "n2", stream)
    from_device += live.send_from_device(orders("f"))
    confirmed += orders("f") + await live.send_from_program(orders("g"))
    await live.nc.close()
    live.nodes["n2"].kill()
    wipe(live.nodes["n2"])
    live.nodes["n2"].start()
    await live.open()
    for stream in STREAMS:
        await all_current(live.nc, stream)

    # The backup is restored beside the original: as another station, and into another cluster.
    good(live.run("restore", tmp_path / "backup", "--station", "orders", "--as", "last-week"))
    spare = await Site(make_server, connect, clock).open()
    good(spare.run("restore", tmp_path / "backup"))

    await live.check_billing("orders", confirmed, billed)
    await live.check_flow(confirmed)
    live.check_display(from_device)

    await live.check_billing("last-week", saved, billed)
    assert live.dead("last-week", "flow~route") == of_kind(orders("a") + orders("b"), "misrouted")

    await spare.check_billing("orders", saved, billed)
    await spare.check_flow(saved)
    spare.check_display(saved_from_device)
