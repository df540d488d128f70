# SPDX-License-Identifier: Apache-2.0
"""Calls memphis-py for the tests; memphis_sdks.py describes the commands."""
import asyncio
import json
import sys

from google.protobuf.json_format import MessageToDict
from memphis.types import Retention, Storage

from memphis import Headers, Memphis

things = []


def keep(thing):
    things.append(thing)
    return len(things) - 1


async def connect(_, a):
    client = Memphis()
    await client.connect("127.0.0.1", a["user"], account_id=a["account"], password=a["password"], connection_token=a["token"], port=a["port"],
                         reconnect=a["reconnect"], reconnect_interval_ms=100, timeout_ms=20000, cert_file=a["cert"], key_file=a["cert_key"], ca_file=a["ca"])
    return keep(client)


async def station(client, a):
    return keep(await client.station(
        a["name"], retention_type=Retention(a["retention"]), retention_value=a["value"], storage_type=Storage(a["storage"]), replicas=a["replicas"],
        idempotency_window_ms=a["window_ms"], schema_name=a["schema"], send_poison_msg_to_dls=a["poison"], partitions_number=a["partitions"],
        dls_station=a["dls_station"]))


async def producer(client, a):
    return keep(await client.producer(a["station"], a["name"]))


async def consumer(client, a):
    return keep(await client.consumer(a["station"], a["name"], a["group"], max_ack_time_ms=a["ack_ms"], max_msg_deliveries=a["deliveries"],
                                      start_consume_from_sequence=a["start"], last_messages=a["last"]))


async def produce(sender, a):
    for value in a["values"]:
        headers = Headers()
        for key, text in a["headers"].items():
            headers.add(key, text)
        await sender.produce(bytearray(value.encode()) if isinstance(value, str) else value, headers=headers, nonblocking=not a["wait"], msg_id=a["id"] or None,
                             producer_partition_key=a["key"] or None, producer_partition_number=a["partition"])


async def fetch(receiver, a):
    batch = await receiver.fetch(a["batch"], consumer_partition_key=a["key"] or None, consumer_partition_number=a["partition"])
    return [{"handle": keep(m), "text": m.get_data().decode(errors="replace"), "headers": m.get_headers() or {}} for m in batch]


async def decode(message, _):
    value = await message.get_data_deserialized()
    return MessageToDict(value) if hasattr(value, "SerializeToString") else value


COMMANDS = {
    **{function.__name__: function for function in (connect, station, producer, consumer, produce, fetch, decode)},
    "close": lambda client, _: client.broker_manager.close(),
    "destroy": lambda thing, _: thing.destroy(),
    "ack": lambda message, _: message.ack(),
    "nack": lambda message, _: message.nack(),
    "delay": lambda message, a: message.delay(a["ms"] / 1000),
    "dead_letter": lambda message, a: message.dead_letter(a["reason"]),
    "schema": lambda client, a: client.create_schema(a["name"], a["type"], a["path"]),
    "attach": lambda client, a: client.enforce_schema(a["name"], a["station"]),
    "detach": lambda client, a: client.detach_schema(a["station"]),
}


async def main():
    while line := await asyncio.to_thread(sys.stdin.readline):
        a = json.loads(line)
        try:
            answer = {"result": await COMMANDS[a["command"]](things[a["on"]] if a["on"] >= 0 else None, a)}
        except Exception as e:
            answer = {"error": str(e)}
        print("\nanswer", json.dumps(answer), flush=True)


asyncio.run(main())
