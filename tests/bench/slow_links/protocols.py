# SPDX-License-Identifier: Apache-2.0
"""The rows of MQTT and REST: their clients are faster than the links between the nodes."""
import asyncio
import base64
import json
import struct

from support.web_client import basic

from .site import MQTT_PORT, PASSWORD, USER, WEB_PORT, Node, Site, add_stream, until
from .transfer import Figure, Transfer, payload, publish

CONNECT, PUBLISH_QOS_1, PUBACK, SUBSCRIBE = 0x10, 0x32, 0x40, 0x82
LOGIN_FLAGS, TOPIC, MQTT_IN_FLIGHT = 0xC0, "load", 500
REST_CONNECTIONS, REST_BATCH = 16, 16


def text(value: str) -> bytes:
    return struct.pack("!H", len(value)) + value.encode()


class Mqtt:
    """A persistent session of MQTT 3.1.1."""

    async def open(self, node: Node, name: str) -> bool:
        self.reader, self.writer = await asyncio.open_connection(node.host, MQTT_PORT)
        self.send(CONNECT, text("MQTT") + bytes([4, LOGIN_FLAGS, 0, 0]) + text(name) + text(USER) + text(PASSWORD))
        try:
            return (await self.receive())[1] == 0
        except EOFError:
            return False

    def send(self, first: int, body: bytes) -> None:
        head, rest = bytearray([first]), len(body)
        while rest >= 128:
            head.append(rest & 127 | 128)
            rest >>= 7
        self.writer.write(bytes([*head, rest]) + body)

    async def receive(self) -> bytes:
        """Returns the body of the next packet."""
        await self.reader.readexactly(1)
        size = shift = 0
        while (digit := (await self.reader.readexactly(1))[0]) >= 128:
            size, shift = size | (digit & 127) << shift, shift + 7
        return await self.reader.readexactly(size | digit << shift)


async def mqtt(site: Site) -> Figure:
    nodes = await site.cluster(f"mqtt {{ port: {MQTT_PORT} }}")
    sender, receiver, transfer = Mqtt(), Mqtt(), Transfer(site)
    await until(lambda: sender.open(nodes[0], "sender"), "the session of the publisher")
    await until(lambda: receiver.open(nodes[1], "receiver"), "the session of the subscriber")
    receiver.send(SUBSCRIBE, b"\0\1" + text(TOPIC) + b"\1")
    await receiver.receive()

    async def send() -> None:
        for number in range(transfer.count):
            if number >= MQTT_IN_FLIGHT:
                await sender.receive()
            sender.send(PUBLISH_QOS_1, text(TOPIC) + struct.pack("!H", 1 + number % 65535) + payload())
            await sender.writer.drain()

    async def receive() -> None:
        seen: set[bytes] = set()
        while True:
            body = (await receiver.receive())[len(text(TOPIC)):]
            receiver.send(PUBACK, body[:2])
            if body[-16:] not in seen:  # else a redelivery
                seen.add(body[-16:])
                transfer.note()

    site.line.limit()
    try:
        return await transfer.run(send(), receive())
    finally:
        sender.writer.close()
        receiver.writer.close()


async def post_batches(node: Node, transfer: Transfer, sizes: list[int]) -> None:
    reader, writer = await asyncio.open_connection(node.host, WEB_PORT)
    try:
        while sizes:
            size = sizes.pop()
            texts = [base64.b64encode(payload()).decode() for _ in range(size)]
            messages = [{"payload": each, "encoding": "base64"} for each in texts]
            body = json.dumps({"messages": messages})
            writer.write(f"POST /api/v1/stations/load/messages/batch HTTP/1.1\r\nHost: {node.host}:{WEB_PORT}\r\n"
                         f"Authorization: {basic(USER, PASSWORD)}\r\nContent-Type: application/json\r\n"
                         f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
            head = (await reader.readuntil(b"\r\n\r\n")).lower()
            answer = await reader.readexactly(int(head.split(b"content-length:")[1].split()[0]))
            transfer.note(head.startswith(b"http/1.1 2") and b'"error"' not in answer, size)
    finally:
        writer.close()


async def rest(site: Site) -> Figure:
    """nats-server has no such API, and gets the messages from a NATS client."""
    nodes = await site.cluster(f'web {{ listen: "0.0.0.0:{WEB_PORT}" }}' if site.is_thebes else "")
    client, transfer = await site.connect(nodes[1]), Transfer(site)
    await add_stream(client, "load", nodes[0])
    site.line.limit()
    if not site.is_thebes:
        return await publish(site, client, "load")

    sizes = [min(REST_BATCH, transfer.count - done) for done in range(0, transfer.count, REST_BATCH)]
    return await transfer.run(*(post_batches(nodes[1], transfer, sizes) for _ in range(REST_CONNECTIONS)))
