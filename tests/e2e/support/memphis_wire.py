# SPDX-License-Identifier: Apache-2.0
"""The requests of the Memphis SDKs, sent with nats-py: for exact replies, and for requests that no current SDK sends. A client of the HTTP API."""
import functools
import json
import uuid
from collections.abc import Awaitable, Callable
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import Request, urlopen

import pytest
from nats import NATS

from support.harness import Server, until
from support.replicas import request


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
        """Returns the error, or the reply as an object. Subscribes as the members of a group do."""
        reply = await self.ask("consumer_creations", {"name": name, "station_name": station, "consumers_group": group, "req_version": 4, **fields})
        if not reply.startswith("{"):
            return reply
        subject = f"$memphis_dls_{station}.{group or name}"
        await self.nc.subscribe(subject, queue=subject)
        await self.nc.flush(30)
        return json.loads(reply)

    async def leave(self, station, name="c"):
        return await self.ask("consumer_destructions", {"name": name, "station_name": station, "req_version": 1})

    async def schema(self, name, kind, content):
        return json.loads(await self.ask("schema_creations", {"name": name, "type": kind, "schema_content": content}))["error"]

    async def attach(self, name, station):
        return await self.ask("schema_attachments", {"name": name, "station_name": station})

    async def tell(self, subject, **body):
        await self.nc.publish(f"$memphis_{subject}", json.dumps(body).encode())
        await self.nc.flush(30)

    async def pull(self, stream, group):
        inbox = await self.nc.subscribe(self.nc.new_inbox())
        await self.nc.publish(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{group}", b"1", reply=inbox.subject)
        return await inbox.next_msg(timeout=30)

    async def refuse(self, stream, group):
        """Makes a dead letter of the next message."""
        message = await self.pull(stream, group)
        await self.nc.request(message.reply, b"+TERM", timeout=30)
        return message

    async def api(self, subject, body=None):
        return await request(self.nc, subject, body, timeout=30)

    async def streams(self):
        return (await self.api("STREAM.NAMES"))["streams"] or []

    async def groups(self, stream):
        return (await self.api(f"CONSUMER.NAMES.{stream}"))["consumers"]

    async def publish(self, subject, data=b"x", **headers):
        return json.loads((await self.nc.request(subject, data, headers=headers or None, timeout=30)).data)


async def log_in(connect: Callable[..., Awaitable[NATS]], server: Server, user: str = "root", connection: str | None = None, **options: object) -> Wire:
    return Wire(await connect(server, user=user, password="memphis", name=f"{connection or uuid.uuid4()}::{user}", **options))


@pytest.fixture
def login(connect):
    return functools.partial(log_in, connect)


async def next_json(sub):
    return json.loads((await sub.next_msg(timeout=30)).data)


class Web:
    """A client of the HTTP API."""

    def __init__(self, server, user="root", password="memphis"):
        self.url, self.token = server.memphis_http, ""
        if user:
            self.token = self.call("POST", "usermgmt/login", username=user, password=password)["jwt"]

    def call(self, method, path, status=200, **fields):
        query, body = (f"?{urlencode(fields)}", None) if method == "GET" else ("", json.dumps(fields).encode())
        try:
            response = urlopen(Request(f"{self.url}/api/{path}{query}", body, {"Authorization": f"Bearer {self.token}"}, method=method), timeout=60)
        except HTTPError as e:
            response = e
        with response:
            answer = json.load(response)
        assert response.status == status, answer
        return answer

    def overview(self, station):
        return self.call("GET", "monitoring/getStationOverviewData", station_name=station, partition_number=-1)

    def dead_letters(self, station, count, kind="poison_messages", so_that=lambda letter: True):
        """Waits until the station has that many."""
        def listed():
            letters = self.overview(station)[kind]
            return len(letters) == count and all(map(so_that, letters)) and [letters]
        return until(listed, f"{count} dead letters in {station}", pause=0.02)[0]

    def resend(self, station, ids):
        self.call("POST", "stations/resendPoisonMessages", station_name=station, poison_message_ids=ids)
