# SPDX-License-Identifier: Apache-2.0
"""A time keeps its unit in each path, and no path is silent about a value of the wrong type."""
import io
import json
import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path

import fastavro
import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import binary_under_test, free_port, nth_seq, until
from support.plain_client import Client
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


@pytest.fixture
def server(make_server):
    return make_server(*WEB, jetstream=True)


def produce(run, station, *payloads):
    good(run("produce", station, input="".join(json.dumps(payload) + "\n" for payload in payloads)))


def stored(run, station):
    return [row["payload"] for row in lines(run("query", station, "--json", "--select", "payload"))]


def await_flow(run, name, read):
    return until(lambda: (info := lines(run("flow", "info", name, "--json"))[0])["read"] >= read and info["lag"] == 0 and info, f"the flow {name}", pause=0.05)


def selected(run, station, *selects, options=()):
    return lines(run("query", station, "--json", *options, *(word for select in selects for word in ("--select", select))))


def test_no_path_takes_a_wrong_type_for_null(server, run):
    for name in ("orders", "large"):
        good(run("station", "add", name))
    produce(run, "orders", {"price": "19.90"}, {"price": 20}, {"price": 5}, {}, {"price": "7"})
    where = ("--where", "payload.price > 10")

    bad(run("query", "orders", *where, "--select", "n = count(*)"), 1, f"1:{nth_seq(1)} of orders", "a text is compared with a number")
    bad(run("query", "orders", "--select", "sum(payload.price)"), 1, f"1:{nth_seq(1)} of orders", "used as a number")
    bad(run("query", "orders", "--select", "p = first(payload.price)", "--having", "payload.p > 10"), 1, "the result for the key")
    assert run("query", "orders", "--where", "payload.price::numeric > 10", "--select", "n = count(*)", "--csv") == (0, "n\n2\n", "")

    good(run("flow", "add", "large", "--from", "orders", *where, "--to", "large"))
    assert {"written": 1, "unmatched": 2, "unreadable": 2, "failed": 2}.items() <= await_flow(run, "large", 5).items()
    assert lines(run("consume", "orders", "--group", "g", *where)) == [{"price": 20}]
    assert lines(run("group", "info", "orders", "g", "--json"))[0]["unevaluated"] == 2
    assert "for 2 of the messages" in run("consume", "orders", *where)[2]
    found = Web(server).get("stations/orders/messages", params={"where": where[1]}).json
    assert (len(found["messages"]), found["unevaluated"]) == (1, 2) and "compared" in found["unevaluated_reason"]

    good(run("flow", "add", "fails", "--from", "orders", "--to", "no{payload.absent}"))
    until(lambda: len(lines(run("dls", "ls", "orders", "--json"))) == 2 + 2 + 5, "the dead letters of the flows and the group", pause=0.05)
    code, out, err = run("dls", "ls", "orders", *where, "--json")
    assert (code, out.count("\n")) == (0, 1) and "leaves out 6 of the dead letters" in err


def test_an_aggregate_makes_dead_letters_of_what_it_cannot_add(server, run):
    for name in ("sales", "strict", "mixed", "highest"):
        good(run("station", "add", name))
    good(run("produce", "sales", input='{"total": 250}\n{"total": "250"}\n{"total": 250, "note": "cut\n{}\n'))
    totals = ("--from", "sales", "--window", "none", "--select")
    mixed = ("total = sum(TRY_CAST(payload.total AS NUMERIC))", "--where", "json(payload) IS NOT NULL")
    good(run("flow", "add", "strict", *totals, "total = sum(payload.total)", "--to", "strict"))
    good(run("flow", "add", "mixed", *totals, *mixed, "--to", "mixed"))
    good(run("flow", "add", "highest", *totals, "total = max(payload.total)", *mixed[1:], "--having", "payload.total > 300", "--to", "highest"))

    assert (await_flow(run, "strict", 4)["failed"], await_flow(run, "mixed", 4)["failed"]) == (2, 0)
    until(lambda: stored(run, "mixed")[-1:] == [{"total": 500}], "the sum of both types", pause=0.05)
    until(lambda: lines(run("flow", "info", "highest", "--json"))[0]["dead_letters"], "the value that is a text", pause=0.05)
    assert lines(run("query", "sales", "--json", "--select", *mixed)) == [{"total": 500}]
    bad(run("query", "sales", "--select", mixed[0]), 1, "the payload is not JSON")


@pytest.mark.parametrize("values, failed, reason, of_query", [
    ([250, "9", 1000], 2, "a number in quotes", "a number in quotes"),
    (["9", 250, 1000], 1, "a number in quotes", "a number in quotes"),
    ([250, "n/a", 1000], 2, "another type than the earlier values", "values of different types"),
    ([250, True, 1000], 2, "another type than the earlier values", "values of different types"),
])
def test_a_value_of_another_type_for_max_is_the_dead_letter(server, run, values, failed, reason, of_query):
    for name in ("values", "highest"):
        good(run("station", "add", name))
    produce(run, "values", *({"n": n} for n in values))
    for function in ("min", "max"):
        bad(run("query", "values", "--select", f"{function}(payload.n)"), 1, of_query)
    assert selected(run, "values", "hi = max(TRY_CAST(payload.n AS NUMERIC))") == [{"hi": 1000}]

    totals = ("--from", "values", "--select", "hi = max(payload.n)", "--select", "n = count(*)", "--window", "none")
    assert good(run("flow", "test", *totals)).count(reason) == 1
    good(run("flow", "add", "f", *totals, "--to", "highest"))
    until(lambda: stored(run, "highest")[-1:] == [{"hi": 1000, "n": 2}], "the totals of the numbers", pause=0.05)
    (letter,) = until(lambda: lines(run("dls", "ls", "values", "--json")), "the dead letter", pause=0.05)
    assert letter["seq"] == nth_seq(failed) and reason in letter["reason"]

    server.again()
    produce(run, "values", {"n": 2000})
    until(lambda: stored(run, "highest")[-1:] == [{"hi": 2000, "n": 3}], "the totals after a restart", pause=0.05)


def test_min_and_max_of_a_value_without_a_type_need_a_cast(server, run):
    good(run("station", "add", "s"))
    for n in ("9", "10", "8"):
        good(run("produce", "s", json.dumps({"n": n}), "--header", f"N:{n}"))
    for value in ("header['N']", "coalesce(header.N, 0)", "token(subject, 1)", "split_part(payload.n, '-', 1)"):
        bad(run("query", "s", "--select", f"max({value})"), 2, "cast it")
    bad(run("flow", "add", "f", "--from", "s", "--to", "t", "--window", "1m", "--select", "1 + min(header.N)"), 1, "cast it")
    bad(run("query", "s", "--select", "max(payload.n)"), 1, "a number in quotes")
    assert selected(run, "s", "a = max(header.N::int)", "b = max(header.N::text)", "c = max(payload.n::text)",
                    "d = max(greatest(header.N, 0))", "e = length(max(format_time(stored_time, '%Y')))") == [
        {"a": 10, "b": "9", "c": "9", "d": 10, "e": 4}]


def avro_schema(unit):
    return {"type": "record", "name": "Birth", "fields": [{"name": "day", "type": {"type": "int", "logicalType": "date"}},
                                                          {"name": "at", "type": ["null", {"type": "long", "logicalType": f"timestamp-{unit}"}]}]}


def avro_of(schema, time):
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, {"day": time.date(), "at": time})
    return out.getvalue()


def test_avro_has_its_units_and_may_not_change_them(server, run):
    times = [datetime(1, 1, 1, tzinfo=UTC), datetime(1970, 1, 2, 3, tzinfo=UTC), datetime(9999, 12, 31, 23, tzinfo=UTC)]
    good(run("station", "add", "births"))
    good(run("schema", "add", "birth", "-", "--type", "avro", input=json.dumps(avro_schema("millis"))))
    good(run("schema", "attach", "birth", "births"))
    client = Client(server.port)
    for time in times:
        client.request("births$1.final", avro_of(avro_schema("millis"), time))

    rows = selected(run, "births", "at = format_time(payload.at)", "day = payload.day::date", "ms = payload.at", "old = payload.at < stored_time")
    assert rows == [{"at": time.isoformat().replace("+00:00", "Z"), "day": time.date().isoformat(), "old": time.year < 2000,
                     "ms": (time - datetime.fromtimestamp(0, UTC)) // timedelta(milliseconds=1)} for time in times]
    assert selected(run, "births", "last = max(payload.at)::date", "days = max(payload.day) - min(payload.day)") == [{"last": "9999-12-31", "days": 3652058}]
    assert selected(run, "births", "hours = sum(payload.at - (payload.at - 3600000)) / INTERVAL '1 hour'") == [{"hours": 3}]
    windows = selected(run, "births", "n = count(*)", options=("--where", "payload.day = DATE '1970-01-02'", "--window", "1h", "--time", "payload.at"))
    assert [row["window_start"][:13] for row in windows] == ["1970-01-02T03"]
    bad(run("schema", "add", "birth", "-", "--type", "avro", input=json.dumps(avro_schema("micros"))), 1, "the unit of the date or time changes")


def test_protobuf_has_times_and_values_that_its_enum_lacks(server, run):
    good(run("station", "add", "orders"))
    good(run("schema", "add", "order", "-", "--type", "protobuf", input="""syntax = "proto3"; import "google/protobuf/timestamp.proto";
        message Order { enum State { NEW = 0; PAID = 1; } State state = 1; google.protobuf.Timestamp at = 2; }"""))
    good(run("schema", "attach", "order", "orders"))
    client = Client(server.port)
    for payload in (b"\x08\x01\x12\x02\x08\x3c", b"\x08\x07\x12\x04\x08\x3c\x10\x05"):  # a minute after 1970, and 5 ns later
        client.request("orders$1.final", payload)

    assert selected(run, "orders", "state = payload.state", options=("--where", "payload.state <> 'PAID' AND payload.at < stored_time")) == [{"state": 7}]
    assert selected(run, "orders", "last = max(payload.at)") == [{"last": "1970-01-01T00:01:00.000000005Z"}]
    assert good(run("consume", "orders", "--where", "payload.state NOT IN ('NEW', 'PAID')", "--json")).count("\n") == 1


def test_the_results_of_an_aggregate_keep_their_times(server, run):
    for name in ("people", "months"):
        good(run("station", "add", name))
    produce(run, "people", {"t": "9999-12-31"})
    good(run("flow", "add", "months", "--from", "people", "--window", "none", "--group-by", "truncate_time(payload.t, 'month')", "--to", "months",
             "--select", "last = max(payload.t::timestamp)", "--set", "payload.days = [payload.key::date, payload.last::date]"))
    assert until(lambda: stored(run, "months"), "the result", pause=0.05) == [{"key": 253399622400, "last": 253402214400, "days": ["9999-12-01", "9999-12-31"]}]
    assert "Marks" not in good(run("tail", "months", "--json"))


def zone_findings(server):
    findings = Client(server.port).request("$JS.API.THEBES.DOCTOR", {})["findings"]
    return [(f["node"], f["severity"], f["details"]["tzdata"], f["details"]["other_tzdata"]) for f in findings if f["check"] == "zone_rules_differ"]


def test_the_doctor_compares_the_rules_of_zones_with_those_of_the_system(make_server, tmp_path):
    own = json.loads(good(thebes("version", "--json")))["tzdata"]
    for release, wanted in ((own, []), ("2999a", [("n", "warning", own, "2999a")])):
        (tmp_path / "tzdata.zi").write_text(f"# version {release}\n")
        assert zone_findings(make_server("--name", "n", jetstream=True, env={"TZDIR": str(tmp_path)})) == wanted


@pytest.mark.bulk
def test_the_doctor_compares_the_rules_of_zones_between_nodes(make_server, tmp_path):
    own, older = json.loads(good(thebes("version", "--json")))["tzdata"], tmp_path / "older"
    shutil.copy(binary_under_test(), older)
    older.write_bytes(Path(binary_under_test()).read_bytes().replace(own.encode() + b"\0", b"1999a\0"))
    ports = [free_port() for _ in range(3)]
    routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in ports)
    servers = [make_server(config=f'server_name: n{n}\ncluster {{ name: c, listen: "127.0.0.1:{port}", routes: [{routes}] }}', jetstream=True,
                           binary=older if n == 2 else None, env={"TZDIR": str(tmp_path)}) for n, port in enumerate(ports)]
    assert until(lambda: zone_findings(servers[0]), "the finding", pause=0.1) == [("n2", "warning", "1999a", own)]
