# SPDX-License-Identifier: Apache-2.0
"""`thebes schema …`, and what `station info` and `produce` show of schemas."""
import json

import pytest

from support.cli_run import bad, good, lines

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

ORDER = '{\n\t"title": "Bestellung für 😀",\n\t"required": ["n"],\n\t"properties": {"n": {"maximum": 10}}\n}\n'


@pytest.fixture
def order(tmp_path):
    path = tmp_path / "order.json"
    path.write_text(ORDER, encoding="utf-8")
    return path


def test_the_life_of_a_schema(run, order):
    assert "no schemas yet" in good(run("schema", "ls"))
    good(run("station", "add", "shop.eu", "--partitions", 2))
    assert good(run("schema", "add", "Shop.Order", order)) == "added schema shop.order version 1 (json); it is active\n"
    assert "to station shop.eu: messages that do not match are rejected" in good(run("schema", "attach", "shop.order", "shop.eu"))
    good(run("station", "add", "shop.eu", "--partitions", 2))  # neither of these detaches it
    good(run("station", "set", "shop.eu", "-y", "--max-age", "2h"))
    bad(run("produce", "shop.eu", '{"n":11}'), 1, "schema shop.order version 1: /n: maximum", "0 stored")
    assert "schema       shop.order version 1 (json), mode enforce\n    checked: 0 valid, 1 invalid\n    last: " in good(run("station", "info", "shop.eu"))

    bad(run("schema", "add", "shop.order", "-", input=ORDER.replace("10", "5")), 1, "not compatible", "--skip-compatibility")
    assert "thebes schema activate shop.order 2" in good(run("schema", "add", "shop.order", "-", input=ORDER.replace("10", "20")))
    assert good(run("schema", "activate", "shop.order", 2)) == "schema shop.order version 2 is active, in 2 streams\n"
    assert good(run("produce", "shop.eu", '{"n":11}', "-n", 2)).startswith("2 stored")
    assert good(run("schema", "info", "shop.order", 1, "--raw")) == ORDER
    info = good(run("schema", "info", "shop.order"))
    assert "shop.eu, partition 2 (enforce)" in info and info.endswith("version 2:\n" + ORDER.replace("10", "20"))
    assert [(s["name"], s["active_version"], s["stream_count"]) for s in lines(run("schema", "ls", "--json"))] == [("shop.order", 2, 2)]

    bad(run("schema", "rm", "shop.order"), 2, "-y")
    bad(run("schema", "rm", "shop.order", "-y"), 1, "attached to shop.eu", "thebes schema detach")
    assert good(run("schema", "detach", "shop.eu")) == "detached schema shop.order from station shop.eu\n"
    assert lines(run("schema", "rm", "shop.order", "-y", "--json")) == [{"success": True, "name": "shop.order"}]
    bad(run("schema", "attach", "shop.order", "shop.eu"), 1, "schema shop.order not found", "thebes schema ls")


def test_produce_and_check_name_each_line_that_does_not_match(run, order):
    good(run("station", "add", "orders"))
    good(run("schema", "add", "order", order))
    good(run("schema", "attach", "order", "orders"))
    text = '{"n":1}\n{"n":11}\n{"n":2}\nnonsense\n{"n":3}\n'
    code, _, err = run("produce", "orders", "--window", 1, input=text)
    reports = err.splitlines()
    assert code == 1 and reports[0].startswith("thebes: line 2 is not stored: message does not match schema order version 1: /n: maximum")
    assert reports[1].startswith("thebes: line 4 is not stored") and reports[2:] == ["thebes: 2 of 5 lines do not match the schema; 3 stored"]
    code, out, _ = run("produce", "orders", "--json", input=text)
    assert code == 1 and [(ack["seq"], ack.get("line")) for ack in map(json.loads, out.splitlines())] == [(4, None), (0, 2), (5, None), (0, 4), (6, None)]

    code, out, err = run("schema", "check", "order", input=text.replace("\n", "\r\n"))
    assert code == 1 and out.startswith("line 2: /n: maximum") and "\nline 4: " in out and "2 of 5 lines do not match schema order version 1" in err
    code, out, _ = run("schema", "check", "order", '{"n":11}', "--json")
    assert code == 1 and (json.loads(out)["valid"], json.loads(out)["path"]) == (False, "/n")
    assert good(run("schema", "check", "order", "--raw", input='{\n"n": 1\n}')) == "1 valid for schema order version 1\n"
    bad(run("schema", "check", "order", __file__), 1, "--file")
    bad(run("schema", "check", "order", "{}", "--schema-version", 2), 1, "has no version 2")


def test_a_file_is_the_same_version_however_it_was_saved(run, order):
    good(run("schema", "add", "order", order))
    saved = [("utf-8-sig", "\r\n"), ("utf-8", "\r"), ("utf-16", "\r\n"), ("utf-16-be", "\n"), ("utf-32", "\n")]
    for encoding, end in saved:
        order.write_bytes(ORDER.replace("\n", end).encode(encoding))
        assert "has this content already, as version 1" in good(run("schema", "add", "order", order)), encoding
    for content, words in ((ORDER.encode("cp1252", "ignore"), ["line 2 of", "not UTF-8"]), (ORDER.encode("utf-16")[:-1], ["UTF-16"]),
                           (b"\xef\xbb\xbf", ["is empty"]), (b" " * 600_000, ["512 KiB"]), (b'{\r\n"type": }', ["invalid schema", "line 2"])):
        order.write_bytes(content)
        bad(run("schema", "add", "order", order), 1, *words)
    bad(run("schema", "add", "order", order.parent), 1, "can not read")
    bad(run("schema", "add", "other", "-", input="{}"), 2, "--type")
    bad(run("schema", "add", "a b", order), 1, "not a schema name")


@pytest.mark.parametrize("file, content, valid, invalid", [
    ("a.proto", 'syntax = "proto3"; package shop; message Order { string id = 1; } message Other { int32 n = 1; }', b"\x0a\x01a", b"\x0a\x05a"),
    ("a.avsc", '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"}]}', b'{"id":"a"}', b'{"id":1}'),
    ("a.graphql", "type Query { id: String }", b"{ id }", b"{ name }"),
], ids=["protobuf", "avro", "graphql"])
def test_the_ending_of_the_file_selects_the_type(run, tmp_path, file, content, valid, invalid):
    (tmp_path / file).write_text(content)
    good(run("station", "add", "orders"))
    good(run("schema", "add", "order", tmp_path / file))
    good(run("schema", "attach", "order", "orders"))
    assert run("produce", "orders", "--raw", input=valid, text=False)[0] == 0
    code, _, err = run("produce", "orders", "--raw", input=invalid, text=False)
    assert code == 1 and b"does not match schema order version 1" in err
    assert lines(run("schema", "info", "order", "--json"))[0].get("message") == ("Order" if file == "a.proto" else None)
