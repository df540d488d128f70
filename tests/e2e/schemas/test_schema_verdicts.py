# SPDX-License-Identifier: Apache-2.0
"""Avro's wrapped unions and earlier versions, and texts that check nothing."""
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.replicas import Nodes, all_current, lead_at, request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


def record(*fields, name="Order"):
    return {"type": "record", "name": name, "fields": list(fields)}


def field(name, kind, **more):
    return {"name": name, "type": kind, **more}


def test_a_wrapped_value_is_checked_whatever_else_the_union_has(run):
    row, other = record(field("qty", ["null", "int"], default=None), name="db.Row"), record(field("int", "string", default=""), name="db.Other")
    schema = record(field("a", ["null", row, "long"]), field("b", ["null", "db.Row", other, "int"]), field("c", ["null", {"type": "map", "values": "string"}, "int"]))
    good(run("schema", "add", "change", "-", "--type", "avro", input=json.dumps(schema)))
    valid = [{"a": {"db.Row": {"qty": {"int": 1}}}}, {"a": {"Row": {}}}, {"a": {"long": 1}}, {"a": {"qty": 1, "string": "ignored"}}, {"a": {"unknown": 1}},
             {"b": {"int": "a field"}}, {"b": {"int": 1}}, {"c": {"int": "an entry"}}]
    invalid = [{"a": {"db.Row": {"qty": {"string": "many"}}}}, {"a": {"Row": "junk"}}, {"a": {"long": "x"}}, {"a": {"string": "no branch"}}, {"a": {"db.Gone": {}}},
               {"a": {"db.Row": "junk", "more": 1}}, {"b": {"db.Other": {"int": 1}}}, {"b": {"int": 1.5}}]
    _, out, _ = run("schema", "check", "change", "--json", input="".join(json.dumps(m) + "\n" for m in valid + invalid))
    assert [json.loads(line)["valid"] for line in out.splitlines()] == [True] * len(valid) + [False] * len(invalid)


async def test_producers_of_earlier_avro_versions_continue(make_server, connect):
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[0])

    async def add(*fields, **more):
        answer = await request(nc, "SCHEMA.ADD.order", {"schema_type": "avro", "content": json.dumps(record(*fields)), **more}, timeout=30)
        assert "error" not in answer, answer
        answer = await request(nc, "SCHEMA.ACTIVATE.order", {"version": answer["version"]})
        assert "error" not in answer, answer

    async def is_stored(message):
        return "error" not in json.loads((await nc.request("S", message, timeout=30)).data)

    await add(field("id", "string"), field("count", "int"))
    await request(nc, "STREAM.CREATE.S", {"name": "S", "num_replicas": 3, "metadata": {"thebes.schema": "order"}})
    await add(field("key", "string", aliases=["id"]), field("price", "float", default=0))
    await add(field("key", "string"), field("price", "double"))  # it cannot read version 1, but version 2 has accepted that
    valid = [b"\x04a7\x02", b"\x04a7" + bytes(4), b"\x04a7" + bytes(8), b'{"id":"a7","count":1}', b'{"key":"a7"}']
    invalid = [b"\x04a7" + bytes(2), b'{"id":7,"count":1}', b'{"key":"a7","price":"x"}', b'{"id":"a7","count":1,"price":"x"}']
    await all_current(nc)
    for node in ("n0", "n1"):
        await lead_at(nc, node)
        assert [await is_stored(m) for m in valid + invalid] == [True] * len(valid) + [False] * len(invalid)
    good(thebes("schema", "check", "order", valid[3].decode(), "--server", nodes[2].url()))
    await add(field("other", "boolean"), skip_compatibility=True)
    assert not any([await is_stored(m) for m in valid])


def test_the_number_of_a_removed_protobuf_field_does_not_return_with_another_type(run):
    def add(second, *more):
        return run("schema", "add", "order", "-", "--type", "protobuf", "--activate", *more, input=f'syntax = "proto3"; message Order {{ string id = 1; {second} }}')
    good(add("int32 count = 2;"))
    good(add(""))
    bad(add("string note = 2;"), 1, "messages of version 1", "from int32 to string")
    good(add("int64 count = 2;"))
    good(add("string note = 2;", "--skip-compatibility"))
    good(add("string note = 2; bool paid = 3;"))


def test_a_file_that_is_no_schema_is_refused_and_one_that_checks_nothing_gets_a_warning(run):
    for text in ('{"subject":"orders-value","schema":"{}"}', '{"openapi":"3.0.0","components":{"schemas":{"A":{"type":"object"}}}}',
                 '{"swagger":"2.0","definitions":{"A":{"type":"object"}}}', '{"id":7,"title":"an order","items":[{"sku":"a"}]}'):
        bad(run("schema", "add", "s", "-", "--type", "json", input=text), 1, "no JSON Schema")
    for kind, text in (("json", "{}"), ("json", '{"$defs":{"a":{"type":"object"}}}'), ("json", '{"$schema":"http://json-schema.org/draft-07/schema","requird":["a"]}'),
                       ("protobuf", "message Empty {} message Order { optional int32 a = 1; }"), ("avro", json.dumps(record()))):
        code, _, err = run("schema", "add", "s", "-", "--type", kind, "--dry-run", input=text)
        assert code == 0 and "accepts any" in err, (text, err)
    [added] = lines(run("schema", "add", "s", "-", "--type", "json", "--json", input='{"x-team":"a","properties":{"a":{"items":{"minimum":1}}}}'))
    assert "warning" not in added
