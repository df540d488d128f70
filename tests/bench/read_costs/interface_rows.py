# SPDX-License-Identifier: Apache-2.0
"""The reads whose cost a front end decides: REST, the command line and the job libraries. nats-server has none of
them, so a row about messages has a neighbour that reads them through JetStream."""
import asyncio
import base64
import itertools
import json
from typing import Any
from urllib.parse import urlsplit

from load_generator import orders

from support.web_client import Web, web_url

from .measurement import Bed, DataSet, Row, expect

WEB = 'web { listen: "127.0.0.1:-1" }'
PAGE, FEW, MESSAGE_BYTES, READ_MESSAGES = 100, 50, 128, 10_000


async def get(bed: Bed, path: str, **params: object) -> Any:
    answer = await asyncio.to_thread(Web(bed.server).get, path, params=params)
    expect(answer.status, 200)
    return answer.json


# ---- a bucket and an object store. The first page after a start sorts the names ----


async def fill_names(bed: Bed) -> None:
    await bed.add_stream("KV_b", "$KV.b.>", max_msgs_per_subject=1, allow_rollup_hdrs=True, allow_direct=True)
    await bed.add_stream("OBJ_o", "$O.o.>", allow_rollup_hdrs=True, allow_direct=True)
    step = bed.size // FEW
    await bed.store((f"$KV.b.{'user' if n % step else 'admin'}.{n}", b"x") for n in range(bed.size))
    await bed.store((f"$O.o.M.{base64.urlsafe_b64encode(b'f%d' % n).decode()}",
                     json.dumps({"name": f"f{n}", "nuid": f"n{n}", "size": 0, "chunks": 0}).encode())
                    for n in range(bed.size))


async def page_keys(bed: Bed, number: int) -> None:
    expect(len((await get(bed, "buckets/b/keys", limit=PAGE, after=f"user.{number % 8 + 1}{number}"))["keys"]), PAGE)


async def page_keys_of_prefix(bed: Bed, _: int) -> None:
    expect(len((await get(bed, "buckets/b/keys", pattern="admin.>"))["keys"]), FEW)


async def page_keys_of_id(bed: Bed, number: int) -> None:
    expect(len((await get(bed, "buckets/b/keys", pattern=f"*.{number}"))["keys"]), 1)


async def page_objects(bed: Bed, number: int) -> None:
    expect(len((await get(bed, "object-stores/o/objects", limit=PAGE, after=f"f{number % 8 + 1}"))["objects"]), PAGE)


async def search_keys(bed: Bed, _: int) -> None:
    expect(len((await get(bed, "buckets/b/keys", search="admin"))["keys"]), FEW)


async def list_keys_of_prefix(bed: Bed, _: int) -> None:
    expect(len((await bed.command("kv", "ls", "b", "admin.>")).split()), FEW)


# ---- a stream of small messages, of which each operation reads the first READ_MESSAGES ----


async def fill_events(bed: Bed) -> None:
    await bed.add_stream("events", "events")
    await bed.store(("events", next(orders(MESSAGE_BYTES))) for _ in range(max(bed.size, READ_MESSAGES)))


async def read_ordered(bed: Bed, number: int) -> None:
    config = {"name": f"o{number}", "ack_policy": "none", "mem_storage": True}
    await bed.api(f"CONSUMER.CREATE.events.o{number}", {"stream_name": "events", "config": config})
    await bed.receive(READ_MESSAGES, f"$JS.API.CONSUMER.MSG.NEXT.events.o{number}", {"batch": READ_MESSAGES})


async def page_messages(bed: Bed, number: int) -> None:
    page = await get(bed, "stations/events/messages", seq=max(1, number - 10), direction="forward", limit=10)
    expect(len(page["messages"]), 10)


async def page_messages_backward(bed: Bed, number: int) -> None:
    expect(len((await get(bed, "stations/events/messages", seq=max(10, number), limit=10))["messages"]), 10)


async def read_events(bed: Bed, _: int) -> None:
    url = urlsplit(web_url(bed.server))
    reader, writer = await asyncio.open_connection(url.hostname, url.port, limit=64 << 20)
    writer.write(b"GET /api/v1/stations/events/events?seq=1 HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
    await reader.readuntil(b'"seq":%d,' % READ_MESSAGES)
    writer.close()


async def consume(bed: Bed, number: int) -> None:
    output = await bed.command("consume", "events", "--group", f"g{number}", "-n", str(READ_MESSAGES))
    expect(output.count("\n"), READ_MESSAGES)


# ---- a queue with a backlog ----


async def fill_queue(bed: Bed) -> None:
    await bed.command("queue", "add", "jobs", "--partitions", "3")
    await bed.store(("jobs", next(orders(MESSAGE_BYTES))) for _ in range(bed.size))


async def count_jobs(bed: Bed, _: int) -> None:
    answer = await bed.api("THEBES.STATION.INFO", {"station": "jobs", "groups": True, "only_jobs": True})
    expect(sum(partition["jobs"]["waiting"] for partition in answer["partitions"]), bed.size)


# ---- stations that have a group and a message each ----

LISTED, CREATED_AT_ONCE = 20, 100


async def add_station(bed: Bed, stream: str) -> None:
    await bed.add_stream(stream, stream)
    config = {"durable_name": "workers", "ack_policy": "explicit"}
    await bed.api(f"CONSUMER.CREATE.{stream}.workers", {"stream_name": stream, "config": config})
    await bed.store([(stream, b"x")])


async def fill_stations(bed: Bed) -> None:
    for numbers in itertools.batched(range(bed.size), CREATED_AT_ONCE, strict=False):
        await asyncio.gather(*(add_station(bed, f"station-{number}$1") for number in numbers))


async def page_stations(bed: Bed, number: int) -> None:
    expect(len((await get(bed, "stations", limit=LISTED, offset=number % (bed.size - LISTED)))["stations"]), LISTED)


async def page_stations_by_lag(bed: Bed, _: int) -> None:
    expect(len((await get(bed, "stations", limit=LISTED, sort="lag", order="desc"))["stations"]), LISTED)


async def page_groups(bed: Bed, _: int) -> None:
    expect(len((await get(bed, "groups", limit=LISTED))["groups"]), LISTED)


async def get_overview(bed: Bed, _: int) -> None:
    expect((await get(bed, "overview"))["totals"]["lag"], bed.size)


STATIONS = DataSet(300, "stations", fill_stations, WEB)
NAMES = DataSet(30_000, "names", fill_names, WEB)
EVENTS = DataSet(20_000, "messages of 128 B", fill_events, WEB)
QUEUE = DataSet(10_000, "jobs", fill_queue)

ROWS = [
    Row("REST: a page of 20 stations", STATIONS, 50, page_stations, has_peer=False, visits_all=True),
    Row("REST: the 20 stations with the most lag", STATIONS, 50, page_stations_by_lag, has_peer=False, visits_all=True),
    Row("REST: a page of 20 groups of all stations", STATIONS, 50, page_groups, has_peer=False, visits_all=True),
    Row("REST: the overview of all stations", STATIONS, 50, get_overview, has_peer=False, visits_all=True),
    Row("REST: a page of 100 keys", NAMES, 300, page_keys, has_peer=False),
    Row("REST: the 50 keys of a prefix", NAMES, 300, page_keys_of_prefix, has_peer=False),
    Row("REST: the keys *.ID", NAMES, 300, page_keys_of_id, has_peer=False),
    Row("REST: the first page of keys after a start", NAMES, 1, page_keys, has_peer=False, visits_all=True),
    Row("REST: a search with 50 matching keys", NAMES, 20, search_keys, has_peer=False, visits_all=True),
    Row("REST: a page of 100 objects", NAMES, 300, page_objects, has_peer=False),
    Row("kv ls: the 50 keys of a prefix", NAMES, 20, list_keys_of_prefix, has_peer=False),
    Row("REST: ten messages from a sequence", EVENTS, 20, page_messages, has_peer=False),
    Row("REST: ten messages before a sequence", EVENTS, 20, page_messages_backward, has_peer=False),
    Row("10,000 messages through an ordered consumer", EVENTS, 50, read_ordered),
    Row("10,000 messages as server-sent events", EVENTS, 10, read_events, has_peer=False),
    Row("10,000 messages through thebes consume", EVENTS, 10, consume, has_peer=False),
    Row("counts() of a queue with 3 partitions", QUEUE, 2000, count_jobs, has_peer=False),
]
