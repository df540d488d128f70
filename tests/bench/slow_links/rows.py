# SPDX-License-Identifier: Apache-2.0
"""The rows by the names that `--rows` takes."""
import asyncio
import dataclasses
import functools
import itertools
import os
import time
from collections.abc import Awaitable, Callable

from load_generator import orders
from nats.aio.msg import Msg

from .protocols import mqtt, rest
from .site import Node, Site, add_stream, api, is_replicated, until
from .transfer import MESSAGE_BYTES, Figure, Transfer, fill, is_stored, payload, publish

RESTART_LOAD_SHARE, RESTART_INTERVAL_SECONDS = 0.3, 0.02


async def core(site: Site, source: Node, target: Node) -> Figure:
    sender, receiver, transfer = await site.connect(source), await site.connect(target), Transfer(site)

    async def on_message(message: Msg) -> None:
        if message.reply:
            await message.respond(b"")
        else:
            transfer.note()

    async def send() -> None:
        for _ in range(transfer.count):
            await sender.publish("load", payload())

    await receiver.subscribe("load", cb=on_message)
    await until(lambda: sender.request("load"), "the subscription at the other server")
    site.line.limit()
    return await transfer.run(send())


async def route(site: Site) -> Figure:
    return await core(site, *(await site.cluster())[:2])


async def leaf(site: Site, has_tls: bool = False) -> Figure:
    hub, spoke = await site.hub_and_spoke(site.tls() if has_tls else "")
    return await core(site, spoke, hub)


async def replicate(site: Site, at: int, has_tls: bool = False, is_json: bool = False) -> Figure:
    next_payload = orders(MESSAGE_BYTES).__next__ if is_json else payload
    nodes = await site.cluster(route_settings=site.tls() if has_tls else "")
    client = await site.connect(nodes[at])
    await add_stream(client, "load", nodes[0])
    site.line.limit()
    return await publish(site, client, "load", next_payload)


async def mirror(site: Site) -> Figure:
    hub, spoke = await site.hub_and_spoke()
    origin, copy, transfer = await site.connect(hub), await site.connect(spoke), Transfer(site)
    await api(origin, "STREAM.CREATE.load", {"name": "load"})
    await fill(site, origin, "load")
    await until(lambda: copy.request("$JS.hub.API.INFO"), "the API of the hub")

    async def follow() -> None:
        source = {"name": "load", "external": {"api": "$JS.hub.API"}}
        await api(copy, "STREAM.CREATE.copy", {"name": "copy", "mirror": source})
        while True:
            await asyncio.sleep(0.02)
            if new := (await api(copy, "STREAM.INFO.copy"))["state"]["messages"] - transfer.arrived:
                transfer.note(count=new)

    site.line.limit()
    return await transfer.run(follow())


async def catch_up(site: Site) -> Figure:
    """Returns the bytes that a returning replica is sent, for each byte of payload that it has missed."""
    leader, _, late = await site.cluster()
    client = await site.connect(leader)
    await add_stream(client, "load", leader)
    await asyncio.to_thread(late.stop)
    count = await fill(site, client, "load")

    async def has_all() -> bool:
        return bool((await late.page("/jsz")).get("messages") == count)

    site.line.limit()
    before = site.line.received_bytes(late.index)
    await asyncio.to_thread(late.start)
    await until(has_all, "the catch-up", 10 * site.seconds + 30)
    for _ in range(int(10 * site.seconds)):  # repeated data may still be on its way
        sent = site.line.received_bytes(late.index)
        await asyncio.sleep(0.3)
        if site.line.received_bytes(late.index) - sent < site.line.link.bytes_per_second / 30:
            break
    return Figure((site.line.received_bytes(late.index) - before) / (count * MESSAGE_BYTES))


async def restart(site: Site) -> Figure:
    """Returns the longest time in which one of three streams has acknowledged nothing."""
    nodes = await site.cluster()
    client = await site.connect(nodes[1])
    acks: dict[str, list[float]] = {f"load{node.index}": [] for node in nodes}
    size = int(site.line.link.bytes_per_second * RESTART_LOAD_SHARE * RESTART_INTERVAL_SECONDS / len(acks))
    for name, node in zip(acks, nodes):
        await add_stream(client, name, node)

    async def on_ack(ack: Msg) -> None:
        if is_stored(ack):
            acks[ack.subject.split(".")[-1]].append(time.monotonic())

    async def send() -> None:
        while True:
            for name in acks:
                await client.publish(name, os.urandom(size), reply=f"acks.{id(client)}.{name}")
            await asyncio.sleep(RESTART_INTERVAL_SECONDS)

    site.line.limit()
    began, sender = time.monotonic(), asyncio.create_task(send())
    for node in nodes:
        staying = await site.connect(nodes[(node.index + 1) % len(nodes)])
        await staying.subscribe(f"acks.{id(staying)}.*", cb=on_ack)
        client = staying
        await asyncio.sleep(0.5)
        await asyncio.to_thread(node.stop)
        await asyncio.sleep(site.seconds / 2)
        await asyncio.to_thread(node.start)
        await until(node.is_ready, f"the return of {node.name}", 120)
    await asyncio.sleep(site.seconds)  # leaders move back

    sender.cancel()
    ended = time.monotonic()
    pause = max(b - a for times in acks.values() for a, b in itertools.pairwise([began, *times, ended]))
    for name in acks:
        await until(lambda: is_replicated(client, name), f"the replicas of {name}", 120)
    return Figure(pause)


@dataclasses.dataclass(frozen=True)
class Row:
    measure: Callable[[Site], Awaitable[Figure]]
    layout: str = "{:.0%}"
    least: float = 0
    most: float = float("inf")

    def is_met(self, figure: Figure) -> bool:
        return self.least <= figure.value <= self.most and not figure.lost


ROWS = {
    "route": Row(route),
    "leaf": Row(leaf),
    "leader": Row(functools.partial(replicate, at=0), least=0.85),
    "leader-json": Row(functools.partial(replicate, at=0, is_json=True), least=0.85),
    "follower": Row(functools.partial(replicate, at=1), least=0.85),
    "mirror": Row(mirror, least=0.85),
    "catch-up": Row(catch_up, "{:.2f} x", most=1.2),
    "restart": Row(restart, "{:.2f} s", most=1),
    "tls-leaf": Row(functools.partial(leaf, has_tls=True)),
    "tls-follower": Row(functools.partial(replicate, at=1, has_tls=True), least=0.85),
    "mqtt": Row(mqtt),
    "rest": Row(rest),
}
