# SPDX-License-Identifier: Apache-2.0
"""`thebes schema add` with schemas that refer to other files."""
import json
import shutil
import socket

import pytest

from support.cli_run import bad, good

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

PROTO3 = 'syntax = "proto3"; '
PROTOS = {
    "api/shop/v1/order.proto": PROTO3 + """package shop.v1;
        import "shop/v1/all.proto"; import "item.proto"; import "legacy.proto"; import "options.proto"; import "google/protobuf/timestamp.proto";
        message Order { string id = 1 [(options.secret) = true]; repeated Item items = 2; Legacy legacy = 3; google.protobuf.Timestamp at = 4;
                        map<string, google.type.Money> fees = 5; reserved 9; }
        message google_ {} service Orders { rpc Get (Order) returns (options.Unused); }""",
    "api/shop/v1/all.proto": PROTO3 + 'import public "shop/v1/item.proto"; import public "google/type/money.proto";',
    "api/shop/v1/item.proto": PROTO3 + 'package shop.v1; import "shop/v1/order.proto"; message Item { string sku = 1; Order returned = 2; }',
    "vendor/google/type/money.proto": PROTO3 + "package google.type; message Money { string currency = 1; int64 units = 2; }",
    "vendor/options.proto": PROTO3 + """package options; import "google/protobuf/descriptor.proto"; message Unused { google.protobuf.FileOptions o = 1; }
        extend google.protobuf.FieldOptions { bool secret = 5000 [retention = RETENTION_SOURCE]; }""",
    "old/legacy.proto": """message Legacy { required int32 n = 1; optional string latin = 2 [default = "a\\n"]; extensions 10 to 20;
        oneof kind { group Part = 3 { required int32 m = 1; } } } extend Legacy { optional fixed32 more = 10; }""",
}


def write(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(content if isinstance(content, str) else json.dumps(content))


def verdicts(run, name, messages):
    return [json.loads(line)["valid"] for line in run("schema", "check", name, "--json", input="".join(json.dumps(m) + "\n" for m in messages))[1].splitlines()]


async def test_imports_are_followed_checked_and_compared(run, nc, tmp_path):
    def add(folder, *more):
        return run("schema", "add", "order", "api/shop/v1/order.proto", "-I", "vendor", *more, cwd=tmp_path / folder)

    write(tmp_path / "a", PROTOS)
    bad(add("a"), 1, "order.proto: line 2", '"legacy.proto" is not found', "-I DIR")
    bad(add("a", "-I", "nowhere"), 1, "nowhere is not a folder")
    assert "version 1" in good(add("a", "-I", "old"))
    await nc.jetstream().add_stream(name="S", metadata={"thebes.schema": "order"})
    for message, problem in ((b"\x0a\x01a\x12\x03\x0a\x01b\x1a\x05\x08\x01\x12\x01\xff", ""), (b"\x12\x05\x12\x03\x0a\x01\xff", "/items/returned/id"),
                             (b"\x1a\x00", "required"), (b"\x1a\x04\x08\x01\x50\x01", "more"), (b"\x1a\x04\x08\x01\x1b\x1c", "required"),
                             (b"\x2a\x03\x0a\x01\xff", "UTF-8"), (b"\x2a\x04\x12\x02\x08\x01", "currency"), (b"\x22\x02\x0a\x00", "seconds")):
        error = json.loads((await nc.request("S", message, timeout=30)).data).get("error", {}).get("description", "")
        assert problem in error and bool(error) == bool(problem), (message, error)

    shutil.copytree(tmp_path / "a", tmp_path / "b")
    assert "already, as version 1" in good(add("b", "-I", "old"))
    text = good(run("schema", "info", "order", "--raw"))
    assert "message Money" in text and "Unused" not in text
    assert "already, as version 1" in good(run("schema", "add", "order", "-", input=text))
    write(tmp_path / "b", {"vendor/google/type/money.proto": PROTOS["vendor/google/type/money.proto"].replace("int64", "double")})
    bad(add("b", "-I", "old"), 1, "not compatible", "Money.units")
    write(tmp_path / "b", {"vendor/google/type/money.proto": PROTOS["vendor/google/type/money.proto"].replace("int64", "Long")})
    bad(add("b", "-I", "old"), 1, "money.proto: line 1", '"Long" is not defined')
    write(tmp_path / "b", {"vendor/google/type/money.proto": PROTOS["vendor/google/type/money.proto"].replace("= 2", "= 1")})
    bad(add("b", "-I", "old"), 1, "`optional int64 units = 1;`")


def test_references_are_followed_checked_and_compared(run, tmp_path):
    references = {"beside": "name.json", "below": "parts/line.json", "above": "../common/types.json#/definitions/a~1b%20c", "anchor": "../common/types.json#old",
                  "url": "https://example.com/ids/country", "included": "lib.json#/components/id", "own": "#/$defs/own", "self": "order.json"}
    write(tmp_path, {
        "shop/order.json": {"$id": "https://example.com/shop/order.json", "type": "object", "properties": {key: {"$ref": to} for key, to in references.items()},
                            "$defs": {"own": {"$id": "parts/", "$ref": "name.json"}, "name.json": False}},
        "shop/name.json": {"type": "string"},
        "shop/parts/name.json": {"type": "boolean"},
        "shop/parts/line.json": {"properties": {"name": {"$ref": "name.json"}, "order": {"$ref": "../order.json"}, "same": {"$ref": "./../parts/name.json"},
                                                "$ref": {"const": {"$ref": "no reference", "$id": "x"}}}},
        "shop/deep/down/any-name.json": {"$id": "https://example.com/ids/country", "enum": ["DE"]},
        "shop/broken.json": "{",
        "common/types.json": {"$schema": "http://json-schema.org/draft-04/schema#", "definitions": {
            "a/b c": {"maximum": 9007199254740993, "exclusiveMaximum": True}, "named": {"id": "#old", "$comment": 1, "type": "null"}, "unused": {"$ref": "missing.json"}}},
        "lib/lib.json": {"components": {"id": {"$ref": "#/components/number"}, "number": {"type": "integer"}}},
    })
    add = ("schema", "add", "order", tmp_path / "shop/order.json")
    bad(run(*add), 1, 'order.json refers to "lib.json#/components/id", which is not found')
    good(run(*add, "-I", tmp_path / "lib"))
    cases = [("beside", "a", 1), ("below", {"name": True}, {"name": "a"}), ("below", {"order": {}}, {"order": {"beside": 1}}), ("below", {"same": True}, {"same": 1}),
             ("below", {"$ref": {"$ref": "no reference", "$id": "x"}}, {"$ref": {}}), ("above", 9007199254740992, 9007199254740993), ("anchor", None, 1),
             ("url", "DE", "X"), ("included", 1, "a"), ("own", True, "a"), ("self", {}, 1)]
    assert verdicts(run, "order", [{key: value} for key, *values in cases for value in values]) == [True, False] * len(cases)

    assert "already, as version 1" in good(run("schema", "add", "order", "order.json", "-I", "../lib", cwd=tmp_path / "shop"))
    write(tmp_path, {"shop/name.json": {"type": "string", "minLength": 1}})
    bad(run(*add, "-I", tmp_path / "lib"), 1, "not compatible")
    write(tmp_path, {"shop/name.json": {"type": ["string", "null"]}})
    assert "version 2" in good(run(*add, "-I", tmp_path / "lib"))


def test_a_dynamic_reference_leads_to_the_outermost_anchor(run, tmp_path):
    write(tmp_path, {"strict.json": {"$dynamicAnchor": "node", "$ref": "tree.json", "unevaluatedProperties": False}, "either.json": {"anyOf": [{"$ref": "strict.json"}]},
                     "tree.json": {"$dynamicAnchor": "node", "properties": {"child": {"$dynamicRef": "#node"}}}})
    good(run("schema", "add", "strict", tmp_path / "strict.json"))
    assert verdicts(run, "strict", [{"child": {"child": {}}}, {"child": {"chlid": {}}}]) == [True, False]
    bad(run("schema", "add", "either", tmp_path / "either.json"), 1, 'dynamic anchor "node"')


def test_problems_and_limits_are_named_and_nothing_is_fetched(run, tmp_path):
    write(tmp_path, {f"chain/{i}.json": {"items": {"$ref": f"{i + 1}.json"}} for i in range(1001)})
    write(tmp_path, {"broken.json": "{,", "large.json": {"enum": ["x" * 600_000]}, "folder.json/a": "", "plain.json": {}})
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/plain.json"
        for reference, problem in ((url, "never fetched"), ("broken.json", "broken.json: invalid JSON"), ("plain.json#/a", "does not exist in"), ("folder.json", "not found"),
                                   ("large.json", "512 KiB"), ("chain/0.json", "at most 1000 files"), (str(tmp_path / "plain.json"), "not found")):
            bad(run("schema", "add", "s", "-", "--type", "json", input=json.dumps({"$ref": reference}), cwd=tmp_path), 1, problem)
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()
