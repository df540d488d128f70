# SPDX-License-Identifier: Apache-2.0
"""The requests of the Memphis SDKs, sent with nats-py: for exact replies, and for requests that no current SDK sends."""
import json
import uuid

import pytest

from replicas import request


class Wire:
    """A connection that is named as those of the SDKs."""

    def __init__(self, nc):
        self.nc = nc

    async def ask(self, subject, body):
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        return (await self.nc.request(f"$memphis_{subject}", data, timeout=30)).data.decode()

    async def station(self, name, **fields):
        return await self.ask("station_creations", {"name": name, "partitions_number": 1, **fields})

    async def producer(self, station, **fields):
        return json.loads(await self.ask("producer_creations", {"name": "p", "station_name": station, "req_version": 4, **fields}))

    async def consumer(self, station, name="c", group="", **fields):
        """Returns the error, or the reply as an object. Subscribes to resent messages as the SDKs do."""
        reply = await self.ask("consumer_creations", {"name": name, "station_name": station, "consumers_group": group, "req_version": 4, **fields})
        if not reply.startswith("{"):
            return reply
        subject = f"$memphis_dls_{station}.{group or name}"
        self.resent = await self.nc.subscribe(subject, queue=subject)
        await self.nc.flush(30)
        return json.loads(reply)

    async def leave(self, station, name="c"):
        return await self.ask("consumer_destructions", {"name": name, "station_name": station, "req_version": 1})

    async def api(self, subject, body=None):
        return await request(self.nc, subject, body, timeout=30)

    async def streams(self):
        return (await self.api("STREAM.NAMES"))["streams"] or []

    async def groups(self, stream):
        return (await self.api(f"CONSUMER.NAMES.{stream}"))["consumers"]

    async def publish(self, subject, data=b"x", **headers):
        return json.loads((await self.nc.request(subject, data, headers=headers or None, timeout=30)).data)


@pytest.fixture
def login(connect):
    async def make(server, user="root", connection=None, **options):
        return Wire(await connect(server, user=user, password="memphis", name=f"{connection or uuid.uuid4()}::{user}", **options))
    return make


async def next_json(sub):
    return json.loads((await sub.next_msg(timeout=30)).data)
