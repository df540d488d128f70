# SPDX-License-Identifier: Apache-2.0
"""Expressions over messages that the protobuf and Avro libraries have written."""
import base64
import io
import json
import random
import struct
from decimal import Decimal

import fastavro
import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2, wrappers_pb2

from model.views import messages_of
from support.cli_run import good

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

PROTO = """syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
message Order { enum State { NEW = 0; PAID = 1; }
  int64 id = 1; double total = 2; State state = 3; repeated string tags = 4; google.protobuf.Timestamp at = 5; google.protobuf.Int64Value points = 6; }"""
DESCRIPTOR = """name: "order.proto" syntax: "proto3" message_type { name: "Order"
  enum_type { name: "State" value { name: "NEW" number: 0 } value { name: "PAID" number: 1 } }
  field { name: "id" number: 1 type: TYPE_INT64 } field { name: "total" number: 2 type: TYPE_DOUBLE }
  field { name: "state" number: 3 type: TYPE_ENUM type_name: ".Order.State" } field { name: "tags" number: 4 type: TYPE_STRING label: LABEL_REPEATED }
  field { name: "at" number: 5 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }
  field { name: "points" number: 6 type: TYPE_MESSAGE type_name: ".google.protobuf.Int64Value" } }"""
FILE = text_format.Parse(DESCRIPTOR, descriptor_pb2.FileDescriptorProto(dependency=[timestamp_pb2.DESCRIPTOR.name, wrappers_pb2.DESCRIPTOR.name]))
Order = message_factory.GetMessageClass(descriptor_pool.Default().AddSerializedFile(FILE.SerializeToString()).message_types_by_name["Order"])
ORDERS = [order.SerializeToString() for order in (
    Order(id=2**62 + 1, total=150.1, tags=["gift"], at={"seconds": 1709210090, "nanos": 250_000_000}, points={"value": 0}),
    Order(id=2, total=0.2, state="PAID", at={"seconds": 0}), Order())]
MAPS = """name: "maps.proto" syntax: "proto3" message_type { name: "Maps"
  nested_type { name: "NamesEntry" options { map_entry: true } field { name: "key" number: 1 type: TYPE_STRING } field { name: "value" number: 2 type: TYPE_INT32 } }
  nested_type { name: "NumbersEntry" options { map_entry: true } field { name: "key" number: 1 type: TYPE_INT32 } field { name: "value" number: 2 type: TYPE_INT32 } }
  field { name: "names" number: 1 type: TYPE_MESSAGE type_name: ".Maps.NamesEntry" label: LABEL_REPEATED }
  field { name: "numbers" number: 2 type: TYPE_MESSAGE type_name: ".Maps.NumbersEntry" label: LABEL_REPEATED } }"""
MAPS_FILE = text_format.Parse(MAPS, descriptor_pb2.FileDescriptorProto())
Maps = message_factory.GetMessageClass(descriptor_pool.Default().AddSerializedFile(MAPS_FILE.SerializeToString()).message_types_by_name["Maps"])
WHERE = "payload.state = 'NEW' AND payload.id > 1 AND format_time(payload.at, '%Y') = 2024 AND source = 'orders' AND stored_time > 1e9"


async def attach(site, text, kind):
    await site.command("schema", "add", "order", "-", "--type", kind, input=text)
    await site.command("schema", "attach", "order", "orders")


async def payloads(site, station):
    return [m.payload for m in await messages_of(site, f"{station}$1")]


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.bulk)])
async def test_protobuf_is_read_by_flows_groups_searches_and_dead_letters(make_shop, nodes):
    site = await make_shop(nodes)
    await site.command("station", "add", "orders", "--replicas", 1)  # the other nodes preview without a replica
    await site.stations("sales", "plain")
    await attach(site, PROTO, "protobuf")
    await site.produce(*ORDERS)
    for site.entry in range(nodes):
        await site.disconnect()
        shown = await site.ask("TEST", {"flow": {"from": ["orders"], "where": WHERE}})
        assert [m["outcome"] for m in shown["messages"]] == ["written", "unmatched", "unmatched"]
    for name, fields in {"f": {"where": WHERE, "to": "sales"}, "json": {"set": ["payload.from = source"], "to": "plain"}, "fails": {"to": "no{payload.id}"}}.items():
        await site.api(f"THEBES.FLOW.ADD.{name}", {"from": ["orders"], **fields})
        await site.flow(lambda flow: flow["read"] == 3, name)
    assert await payloads(site, "sales") == ORDERS[:1]
    empty = {"id": 0, "total": 0, "state": "NEW", "tags": [], "from": "orders"}
    assert await site.stored("plain") == [empty | {"id": 2**62 + 1, "total": Decimal("150.1"), "tags": ["gift"], "at": "2024-02-29T12:34:50.25Z", "points": 0},
                                          empty | {"id": 2, "total": Decimal("0.2"), "state": "PAID", "at": "1970-01-01T00:00:00Z"}, empty]
    found = await site.api("STREAM.MSG.GET.orders$1", {"thebes_scan": {"where": WHERE}})
    assert [base64.b64decode(m["data"]) for m in found["messages"]] == ORDERS[:1]
    await site.flow(lambda flow: flow["dead_letters"] == 3, "fails")
    for command in (("consume", "orders", "--group", "g"), ("dls", "ls", "orders")):
        assert [json.loads(line)["seq"] for line in (await site.command(*command, "--where", WHERE, "--json")).splitlines()] == [1]


async def test_the_last_entry_of_a_repeated_protobuf_map_key_counts(shop):
    """A merge of messages is their concatenation."""
    def message(**maps):
        return Maps(**maps).SerializeToString()

    await attach(shop, 'syntax = "proto3"; message Maps { map<string, int32> names = 1; map<int32, int32> numbers = 2; }', "protobuf")
    merged = message(names={"a": 1, "b": 2, "": 3}, numbers={-1: 1, 0: 2}) + message(names={"a": 4}, numbers={-1: 5, 7: 6}) + b"\x0a\x00\x12\x00"
    await shop.produce(merged)
    read = Maps.FromString(merged)
    row = json.loads(await shop.command("query", "orders", "--select", "maps = json(payload)", "--json"))
    assert row["maps"] == {"names": dict(read.names), "numbers": {str(key): value for key, value in read.numbers.items()}}
    assert row["maps"]["names"] == {"a": 4, "b": 2, "": 0}


def avro(schema, datum):
    fastavro.schemaless_writer(out := io.BytesIO(), schema, datum)
    return out.getvalue()


async def test_earlier_avro_is_read_as_the_library_reads_it_with_the_active_version(shop):
    def record(name, *fields):
        return {"type": "record", "name": name, "fields": list(fields)}

    def items(*more):
        return {"name": "items", "type": {"type": "array", "items": ["null", record("Item", {"name": "sku", "type": "string"}, *more)]}}

    price = {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}}
    first = record("Order", {"name": "id", "type": "int"}, {"name": "gone", "type": "string"}, items(), price)
    second = record("Order", price, {"name": "number", "aliases": ["id"], "type": "long"}, items({"name": "n", "type": "int", "default": 1}),
                    {"name": "marks", "type": {"type": "map", "values": "boolean"}, "default": {"old": True}})
    old = avro(first, {"id": -5, "gone": "x", "items": [{"sku": "é"}, None], "price": Decimal("12.30")})
    new = {"price": Decimal("-0.05"), "number": 2**60, "items": [{"sku": "b", "n": 4}], "marks": {}}
    await shop.produce({"number": 1})
    await attach(shop, json.dumps(first), "avro")
    await shop.produce(old)
    await shop.command("schema", "add", "order", "-", "--type", "avro", input=json.dumps(second))
    await shop.command("schema", "activate", "order", 2)
    await shop.produce(avro(second, new))
    await shop.command("flow", "add", "f", "--from", "orders", "--to", "sales", "--where", "payload.number <> 0", "--set", "payload = json(payload)")
    await shop.flow(lambda flow: flow["read"] == 3)
    assert await shop.stored() == [{"number": 1}, fastavro.schemaless_reader(io.BytesIO(old), first, second), new]


@pytest.mark.bulk
@pytest.mark.parametrize("kind,count", [("float", 15_000), ("double", 3000)])
async def test_long_vectors_are_read_exactly(shop, kind, count):
    schema, chance, layout = {"type": "array", "items": kind}, random.Random(1), f"{count}{kind[0]}"
    vector = [0.1, 1e30, 1e-30] + [chance.gauss(0, 10 ** chance.randint(-4, 6)) for _ in range(count - 3)]
    await attach(shop, json.dumps(schema), "avro")
    await shop.produce(avro(schema, vector))
    await shop.command("flow", "add", "f", "--from", "orders", "--to", "sales", "--where", "payload[0] = 0.1", "--set", "payload = json(payload)")
    await shop.flow(lambda flow: flow["read"] == 1)
    assert [struct.pack(layout, *json.loads(text)) for text in await payloads(shop, "sales")] == [struct.pack(layout, *vector)]


@pytest.mark.bulk
async def test_protobuf_is_aggregated_and_queried(shop):
    await attach(shop, PROTO, "protobuf")
    await shop.produce(*ORDERS)
    await shop.add_flow(group_by=["source || payload.state"], window="none", where="payload.id >= 0 AND stored_time > 1e9")
    await shop.totals_become({"ordersNEW": (2, Decimal("150.1")), "ordersPAID": (1, Decimal("0.2"))})
    row = await shop.command("query", "orders", "--select", "total = sum(payload.total)", "--select", "n = count(source || stored_time)", "--json")
    assert json.loads(row) == {"total": 150.3, "n": 3}


@pytest.mark.bulk
async def test_nothing_is_skipped_while_a_schema_is_compiled(shop):
    await shop.produce(*ORDERS)
    await shop.command("group", "add", "orders", "g", "--where", WHERE)
    await shop.command("flow", "add", "f", "--from", "orders", "--to", "sales", "--where", WHERE, "--paused")
    good(await shop.run("schema", "add", "order", "-", "--type", "protobuf", input=PROTO + "".join(f"message M{i}{{Order o=1;}}" for i in range(2200))))
    good(await shop.run("schema", "attach", "order", "orders"))
    await shop.change(paused=False)
    assert (await shop.client.request("$JS.API.CONSUMER.MSG.NEXT.orders$1.g", b'{"batch":1,"no_wait":true}', timeout=60, old_style=True)).data == ORDERS[0]
    await shop.flow(lambda flow: flow["read"] == 3)
    assert await payloads(shop, "sales") == ORDERS[:1]


@pytest.mark.bulk
@pytest.mark.parametrize("attaches", [True, False])
async def test_change_of_the_schema_in_the_middle_of_a_batch_stores_nothing_twice(shop, attaches):
    await shop.stations("other")
    await shop.command("station", "add", "held", "--retention", "ack")  # it takes nothing without a group
    await shop.produce(ORDERS[0], {"to": "held"})
    if not attaches:
        await attach(shop, PROTO, "protobuf")
    await shop.command("flow", "add", "f", "--from", "orders", "--where", "json(payload) IS NULL OR payload.id IS NULL",
                       "--to", "{CASE WHEN json(payload) IS NULL THEN 'sales' ELSE payload.to END}", "--else", "other")
    first, second = ("sales", "other") if attaches else ("other", "sales")
    await shop.api_until(f"STREAM.INFO.{first}$1", lambda info: info["state"]["messages"], "the first write")
    await shop.change(paused=True)
    await (attach(shop, PROTO, "protobuf") if attaches else shop.command("schema", "detach", "orders"))
    await shop.command("group", "add", "held", "g")
    await shop.change(paused=False)
    await shop.flow(lambda flow: flow["state"] == "running" and flow["lag"] == 0)
    assert [len(await payloads(shop, name)) for name in (first, second, "held")] == [1, 0, 1]
