# SPDX-License-Identifier: Apache-2.0
"""Every reader decodes a stored message by the version of the schema that it was checked against."""
import io
import json
from decimal import Decimal

import fastavro
import pytest

from model.sites import PASSWORD
from support.cli_run import bad, good, lines
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


def states(*symbols):
    return json.dumps({"type": "record", "name": "Order", "fields": [{"name": "state", "type": {"type": "enum", "name": "State", "symbols": symbols}}]})


FIRST, SECOND = states("NEW", "PAID"), states("NEW", "CANCELLED", "PAID")
SYMBOL_1 = b"\x02"
HISTORY = ["PAID", "CANCELLED", "PAID", "CANCELLED"]
PAID = "payload.state = 'PAID'"


async def add(site, text, *more, name="order", kind="avro"):
    return await site.run("schema", "add", name, "-", "--type", kind, *more, input=text)


async def write_history(site):
    """Stores the same byte under the versions 1, 2, 1 and 2. The last change happens while the schema is detached."""
    good(await add(site, FIRST))
    good(await add(site, SECOND))
    await site.command("schema", "attach", "order", "orders")
    for version in (2, 1):
        await site.produce(SYMBOL_1)
        await site.command("schema", "activate", "order", version)
    await site.produce(SYMBOL_1)
    await site.command("schema", "detach", "orders")
    await site.command("schema", "activate", "order", 2)
    await site.command("schema", "attach", "order", "orders")
    await site.produce(SYMBOL_1)


async def queried(site, station="orders"):
    return [row["s"] for row in lines(await site.run("query", station, "--select", "s = payload.state", "--json"))]


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.bulk)])
async def test_all_readers_use_the_version_of_each_message(make_shop, nodes):
    site = await make_shop(nodes)
    await site.stations("orders", "sales")
    await write_history(site)
    await site.update("orders$1", metadata={"team": "a"})
    assert await queried(site) == HISTORY

    await site.command("flow", "add", "f", "--from", "orders", "--set", "payload = json(payload)", "--to", "sales")
    await site.command("flow", "add", "fails", "--from", "orders", "--to", "no-{payload.state}")
    await site.flow(lambda flow: flow["read"] == 4)
    await site.flow(lambda flow: flow["dead_letters"] == 4, "fails")
    assert [order["state"] for order in await site.stored()] == HISTORY
    shown = await site.ask("TEST", {"flow": {"from": ["orders"], "where": PAID}})
    assert [m["seq"] for m in shown["messages"] if m["outcome"] == "written"] == [1, 3]
    for command in (("consume", "orders", "--from", "first"), ("consume", "orders", "--group", "g"), ("dls", "ls", "orders")):
        assert [row["seq"] for row in lines(await site.run(*command, "--where", PAID, "--json"))] == [1, 3], command

    web = Web(site.nodes[-1], "admin", PASSWORD)
    page = sorted(web.get("stations/orders/messages?decode=true").json["messages"], key=lambda m: m["seq"])
    assert [json.loads(m["decoded"])["state"] for m in page] == HISTORY
    assert "PAID" in web.get("stations/orders/messages/1?decode=true").json["decoded"]


@pytest.mark.bulk
async def test_mirrors_regions_and_backups_keep_the_versions(shop, make_shop, tmp_path):
    await write_history(shop)
    await shop.command("station", "add", "copy", "--mirror", "orders$1")
    await shop.command("schema", "attach", "order", "copy")
    await shop.api_until("STREAM.INFO.copy$1", lambda info: info["state"]["messages"] == 4, "the mirror")
    await shop.stop_and_start()
    assert await queried(shop) == await queried(shop, "copy") == HISTORY

    await shop.command("backup", tmp_path / "backup")
    restored = await make_shop()
    good(await restored.run("restore", tmp_path / "backup"))
    assert await queried(restored) == await queried(restored, "copy") == HISTORY

    other = await make_shop()
    await other.follow(shop)
    await other.api_until("STREAM.INFO.orders$1", lambda info: info["state"]["messages"] == 4, "the copy")
    assert await queried(other) == HISTORY
    await other.command("region", "promote", "--planned")
    await other.produce(SYMBOL_1)
    assert await queried(other) == [*HISTORY, "CANCELLED"]


async def test_a_message_whose_version_is_missing_has_no_fields_until_that_is_added(shop):
    await write_history(shop)
    await shop.command("schema", "detach", "orders")
    await shop.command("schema", "rm", "order", "-y")
    good(await add(shop, SECOND))
    await shop.command("schema", "attach", "order", "orders")
    assert "does not match the schema" in (await shop.run("query", "orders", "--select", "payload.state"))[2]
    assert (await shop.command("query", "orders", "--where", "json(payload) IS NOT NULL", "--select", "payload.state", "--csv")).split()[1:] == ["CANCELLED"] * 2
    good(await add(shop, FIRST, "--skip-compatibility"))
    assert await queried(shop) == HISTORY


async def test_versions_whose_bytes_cannot_be_told_apart_get_a_warning_before_they_are_active(shop):
    good(await add(shop, FIRST))
    await shop.command("schema", "attach", "order", "orders")
    bad(await add(shop, SECOND, "--activate"), 1, "stop the producers of version 1", "in a separate step")
    assert "stop the producers of version 1" in (await add(shop, SECOND))[2]
    assert (await add(shop, states("NEW", "PAID", "CANCELLED")))[2] == ""
    assert (await shop.run("schema", "activate", "order", 3))[2] == ""
    code, _, warning = await shop.run("schema", "activate", "order", 2)
    assert code == 0 and "stop the producers of version 3" in warning


async def test_both_encodings_of_avro_have_the_same_fields(shop):
    price = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
    address = {"type": "record", "name": "Address", "namespace": "shop", "fields": [{"name": "city", "type": ["null", "string"]}]}
    types = {"total": ["null", "double"], "price": price, "raw": "bytes", "to": ["null", address], "tags": {"type": "array", "items": ["int", "string"]}}
    schema = {"type": "record", "name": "Order", "fields": [{"name": name, "type": kind} for name, kind in types.items()]}
    order = {"total": 2.5, "price": Decimal("12.30"), "raw": b"\x00\xff", "to": {"city": "Bonn"}, "tags": [1, "a"]}
    fastavro.schemaless_writer(binary := io.BytesIO(), schema, order)
    fastavro.json_writer(text := io.StringIO(), schema, [order])
    assert '{"double": 2.5}' in text.getvalue()
    good(await add(shop, json.dumps(schema)))
    await shop.command("schema", "attach", "order", "orders")
    await shop.produce(binary.getvalue(), text.getvalue().encode())
    rows = lines(await shop.run("query", "orders", "--select", "p = json(payload)", "--json"))
    assert [row["p"] for row in rows] == [order | {"price": 12.3, "raw": "AP8="}] * 2


async def test_protobuf_whose_bytes_are_json_is_read_as_protobuf(shop):
    note = '"note":"' + "x" * 113 + '"}'
    message = bytes([0x0a, len(note)]) + note.encode()
    assert json.loads(message) == {"note": "x" * 113}
    good(await add(shop, 'syntax = "proto3"; message Order { string note = 1; }', kind="protobuf"))
    await shop.produce({"note": "unchecked"})
    await shop.command("schema", "attach", "order", "orders")
    await shop.produce(message)
    assert [row["n"] for row in lines(await shop.run("query", "orders", "--select", "n = payload.note", "--json"))] == ["unchecked", note]
