# SPDX-License-Identifier: Apache-2.0
"""`thebes query` and its routes give the rows of SQLite, or no rows at all."""
import csv
import io
import json
import random
import socket
import sqlite3
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import Server
from support.replicas import Nodes
from support.web_client import WEB, Web
from tiering.tier_tools import Admin, Bucket

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
JOURNAL = "journal { slot_size: 4MB, slot_count: 4 }\n"
USERS = """authorization { users: [
    { user: admin, password: pw }
    { user: figures, password: pw, permissions: { view_stations: "*" } }
    { user: payloads, password: pw, permissions: { view_stations: "orders", view_payloads: true } }
] }
"""
SELECTS = ["count(*)", "count(@n)", "sum(@n)", "round(avg(@n) * 1000)", "min(@n)", "max(@shop || '')", "max(@n) - min(@n)",
           "sum(@n * 2) FILTER (WHERE @n > 0)", "count(*) FILTER (WHERE source = 'refunds')"]


def run(server, *words, user="admin", **how):
    return thebes(*words, "--server", server.url(user, "pw"), **how)


def ask(server, stations="orders", user="admin", **members):
    return Web(server, user, "pw").post("query", json={"from": stations.split(), **members})


def rows(server, stations="orders", **members):
    answer = ask(server, stations, **members)
    assert answer.status == 200, answer
    assert all(list(row) == answer.json["columns"] for row in answer.json["rows"][:3])
    return [tuple(row.values()) for row in answer.json["rows"]]


def events_of(response):
    for line in response:
        if line.startswith(b"event: "):
            yield line[7:-1].decode(), json.loads(response.readline()[6:])


def store(server, station, payloads, *options):
    good(run(server, "station", "add", station, *options))
    good(run(server, "produce", station, input="".join(f"{payload}\n" for payload in payloads)))


def ours(text):
    return text.replace("@", "payload.")


@pytest.fixture(scope="module")
def shop(module_path):
    """Has `sql`, which asks the same messages in the table m. The refunds need two scans."""
    server = Server(module_path, *WEB, "-m", "-1", config=JOURNAL + USERS, jetstream=True)
    server.start()
    rng, db = random.Random(41), sqlite3.connect(":memory:")
    db.execute("CREATE TABLE m (source, id, shop, n, at)")
    for station, ids, partitions in (("orders", range(600), 3), ("refunds", range(600, 4800), 1)):
        made = [{"id": id, "shop": rng.choice(["a", "ab", "Zoë", 'q",}\\', "", None, 9, 10]),
                 "n": rng.choice([None, rng.randrange(-99, 99), rng.randrange(-999, 999) / 4]), "at": 1700000000 + rng.randrange(600)} for id in ids]
        store(server, station, map(json.dumps, made), "--partitions", partitions)
        db.executemany(f"INSERT INTO m VALUES ('{station}', :id, :shop, :n, :at)", made)
    server.sql = lambda text: db.execute(text.replace("@", "")).fetchall()
    yield server
    assert server.stop() == 0, server.log_text()


def test_aggregates_are_those_of_sqlite(shop):
    selects, columns = [ours(select) for select in SELECTS], ", ".join(SELECTS)
    for where in ("@id % 5 = 1", "@id < 0"):
        found = rows(shop, "orders refunds", select=selects, where=ours(where))
        assert found == shop.sql(f"SELECT {columns} FROM m WHERE {where}")
    found = lines(run(shop, "query", "orders,refunds", "--group-by", "payload.shop", *(f"--select={select}" for select in selects), "--json"))
    assert [tuple(row.values()) for row in found] == shop.sql(f"SELECT shop, {columns} FROM m GROUP BY 1 ORDER BY 1")
    found = rows(shop, "orders refunds", group_by=["source, coalesce(payload.n, 0)"], having="payload.n > 3", order_by=["n desc"], limit=150)
    assert [(*key, n) for key, n in found] == shop.sql(
        "SELECT source, coalesce(n, 0), count(*) FROM m GROUP BY 1, 2 HAVING count(*) > 3 ORDER BY 3 DESC, 1, 2 LIMIT 150")
    assert rows(shop, "refunds", group_by=["payload.shop"], select=["first(payload.id)", "last(payload.id)"]) == shop.sql(
        "SELECT shop, min(id), max(id) FROM m WHERE source = 'refunds' GROUP BY 1 ORDER BY 1")


@pytest.mark.parametrize("every", [60, 25])
def test_windows_are_those_of_sqlite(shop, every):
    found = rows(shop, group_by=["payload.shop"], select=["sum(payload.n)"], window="1m", every=f"{every}s", time="payload.at")
    assert found == shop.sql(f"""WITH w(s) AS (VALUES (1699999800) UNION SELECT s + {every} FROM w WHERE s < 1700001000)
        SELECT shop, strftime('%Y-%m-%dT%H:%M:%SZ', s, 'unixepoch'), strftime('%Y-%m-%dT%H:%M:%SZ', s + 60, 'unixepoch'), sum(n)
        FROM m JOIN w ON at >= s AND at < s + 60 WHERE source = 'orders' GROUP BY s, shop ORDER BY s, shop""")


def test_plain_rows_are_sorted_and_limited(shop):
    found = rows(shop, select=["shop = payload.shop", "payload.n", "payload.id"], order_by=["shop DESC", "payload.n", "payload.id"], limit=550)
    assert found == shop.sql("SELECT shop, n, id FROM m WHERE source = 'orders' ORDER BY 1 DESC, 2, 3 LIMIT 550")
    first = ask(shop, "refunds", select=["payload.id"], limit=2, max_messages=3).json
    assert (first["rows"], first["has_more"], first["examined"]) == ([{"payload.id": 600}, {"payload.id": 601}], True, 3)
    assert not ask(shop, limit=600).json["has_more"] and ask(shop, limit=599).json["has_more"]
    assert rows(shop, "refunds orders", select=["source"], limit=1) == [("orders",)]


def test_since_and_until_bound_what_is_read(shop):
    middle = Web(shop, "admin", "pw").get("stations/refunds/messages/1").json["time"]
    assert rows(shop, "orders refunds", select=["count(*)"], until=middle, max_messages=600) == [(600,)]
    assert rows(shop, "orders refunds", select=["count(*)"], since=middle, max_messages=4200) == [(4200,)]
    assert lines(run(shop, "query", "orders", "--select", "n = count(*)", "--until", "24h", "--json")) == [{"n": 0}]


def test_a_query_that_cannot_be_whole_has_no_rows(shop):
    for status, text, members in (
            (422, "more than 599 messages", {"select": ["count(*)"], "max_messages": 599}),
            (422, "more than 599 messages", {"where": "FALSE", "limit": 1, "max_messages": 599}),
            (422, "message 1:1 of orders: the time", {"window": "1h", "time": "payload.none"}),
            (422, "cannot be computed", {"select": ["count(*) + 1e400"]}),
            (404, "no station other", {"stations": "orders other"}),
            (400, "twice", {"stations": "orders$2 Orders"}),
            (400, "column 3: expected a value", {"where": "1="}),
            (400, "subject", {"order_by": ["n"]}),
            (400, "at most 64", {"select": [str(n) for n in range(70)]}),
            (400, "bytes together", {"select": [f"'{n:4000}'" for n in range(4)]}),
            (400, "overlap", {"window": "1h", "every": "1s"})):
        answer = ask(shop, **members)
        assert answer.status == status and text in answer.message, answer
    assert rows(shop, select=[f"'{n:3800}'" for n in range(4)], limit=1)
    refused = run(shop, "query", "orders", "--max-messages", 599)
    bad(refused, 1, "--max-messages")
    assert refused[1] == ""
    bad(run(shop, "query", "orders", "--select", "n = summ(1)"), 2, "column 5")


def test_a_query_has_the_rights_of_its_user(shop):
    assert rows(shop, user="payloads", select=["count(*)"]) == [(600,)]
    assert ask(shop, "orders refunds", user="payloads").status == ask(shop, user="figures", select=["count(*)"]).status == 403
    bad(run(shop, "query", "orders", "--select", "count(*)", user="figures"), 1, "permission to see payloads")


@pytest.mark.bulk
def test_a_query_ends_with_its_right_or_its_connection(shop):
    good(run(shop, "user", "add", "ann", "--read", "refunds", input="Sesame-1!"))
    web = Web(shop, "ann", "Sesame-1!")
    slow = {"from": ["refunds"], "select": [f"max('{n:3000}')" for n in range(4)], "window": "100h", "every": "1h"}
    with web.open("query/events", "POST", json=slow) as response:
        assert next(events_of(response))[0] == "progress"
    with web.open("query/events", "POST", json=slow) as response:
        good(run(shop, "user", "set", "ann", "--read", "orders"))
        assert dict(events_of(response))["error"]["error"]["status"] == 403


def test_progress_and_metrics_count_the_messages(shop):
    with Web(shop, "admin", "pw").open("query/events", "POST", json={"from": ["refunds"], "select": ["n = count(*)"]}) as response:
        first, *_, last = events_of(response)
    assert first == ("progress", {"examined": 4096, "total": 4200, "matched": 4096})
    assert last[0] == "result" and last[1]["rows"] == [{"n": 4200}]
    with urllib.request.urlopen(f"{shop.monitoring}/metrics") as page:
        assert [int(line.split()[-1]) >= 4200 for line in page if line.startswith(b"thebes_query_messages_total")] == [True]


def test_values_keep_their_digits_and_their_text(shop):
    store(shop, "odd", ['{"a": 12345678901234567890.10, "b": "x\\",\\n\\u001b"}', '{"a": "Zoë", "b": {"c": [1, ":"]}}', "{}", "no JSON"])
    words = ("query", "odd", "--select", "a = payload.a", "--select", "payload.b")
    code, out, err = run(shop, *words, "--csv")
    assert code == 1 and "message 1:4 of odd: the payload is not JSON" in err
    code, out, err = run(shop, *words, "--where", "json(payload) IS NOT NULL", "--csv")
    assert list(csv.reader(io.StringIO(out))) == [["a", "payload.b"], ["12345678901234567890.10", 'x",\n\x1b'], ["Zoë", '{"c":[1,":"]}'], ["", ""]]
    assert (code, err) == (0, "")
    code, out, err = run(shop, *words, "--where", "json(payload) IS NOT NULL", "-n", 2)
    assert out.splitlines() == [f"{'a':25}payload.b", '12345678901234567890.10  x",\\x0a\\x1b', f"{'Zoë':25}" + '{"c":[1,":"]}'] and "more rows" in err
    assert rows(shop, "odd", select=["sum(number(payload.a)) FILTER (WHERE json(payload) IS NOT NULL)", "last(payload)"], as_text=True) == [("12345678901234567890.1", '"no JSON"')]


def test_a_spreadsheet_that_divides_at_semicolons_finds_no_formula(shop):
    texts = ["a;=1+1;b", "a; @x", 'a;"=1"', "a\n=1", "a\r\n\r\n+1", ["a;-1"]]
    store(shop, "semicolons", [json.dumps({"n": 1, "a": text}) for text in texts] + [json.dumps({"n": -5, "a": "1+SUM(A1)"})])
    words = ("query", "semicolons", "--select", "n = payload.n", "--select", "a = payload.a")
    *rows, last = csv.reader(io.StringIO(good(run(shop, *words, "--spreadsheet"))), delimiter=";")
    assert [cell for row in rows for cell in row if cell.lstrip(' "').startswith(tuple("=+-@"))] == []
    assert last == ['-5,"1+SUM(A1)"']
    assert "6 of these texts for a formula" in run(shop, *words, "--csv")[2]


def test_a_text_stays_a_text_in_a_spreadsheet(shop):
    formulas, others = ["=1+1", "+49 30", "-5", "@sum", " =1", "\t1", "\uff1d1", '=a,"b"'], ["a=1", "a;1", "'a"]
    store(shop, "cells", [json.dumps({"a": value}) for value in [*formulas, *others, -5, -0.5]])
    words = ("query", "cells", "--select", '"=a" = payload.a')
    code, out, err = run(shop, *words, "--spreadsheet")
    assert (code, err) == (0, "") and '"a;1"' in out
    assert [cell for cell, in csv.reader(io.StringIO(out))] == ["\ufeff'=a", *(f"'{text}" for text in formulas), *others, "-5", "-0.5"]
    code, out, err = run(shop, *words, "--csv")
    assert [cell for cell, in csv.reader(io.StringIO(out))] == ["=a", *formulas, *others, "-5", "-0.5"]
    assert code == 0 and "9 of these texts for a formula: use --spreadsheet" in err and "\na;1\n" in out
    assert run(shop, "query", "cells", "--select", "n = -count(*)", "--csv") == (0, "n\n-13\n", "")
    assert run(shop, *words, "--spreadsheet", "--json")[:2] == (2, "")


@pytest.mark.bulk
def test_large_rows_and_tables_meet_their_limits(shop):
    store(shop, "large", ["x" * 1000000] * 10)
    assert [len(row["payload"]) for row in lines(run(shop, "query", "large", "--json"))] == [1000000] * 10
    with Web(shop, "admin", "pw").open("query/events", "POST", json={"from": ["large"]}) as response:
        result = dict(events_of(response))["result"]
    assert result["has_more"] and len(result["rows"]) == 9
    assert "256 KiB" in ask(shop, "large", select=["last(payload)"]).message
    assert "64 MiB" in ask(shop, select=[f"last('{'x' * 4000}')"], group_by=["payload.id"], window="100s", every="1s").message


@pytest.mark.bulk
def test_protobuf_is_read_by_the_schema(shop, tmp_path):
    (tmp_path / "m.proto").write_text('syntax = "proto3"; message M { int32 n = 1; }')
    store(shop, "binary", ["\x08\x02", "\x08\x03"])
    good(run(shop, "schema", "add", "m", tmp_path / "m.proto"))
    good(run(shop, "schema", "attach", "m", "binary"))
    assert rows(shop, "binary", select=["sum(payload.n)", "last(payload)"]) == [(5, {"n": 3})]


@pytest.mark.bulk
def test_a_tier_is_read_or_the_query_fails(make_server):
    admin = Admin(make_server(*WEB, config="journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n", jetstream=True))
    with Bucket() as bucket:
        admin.tier(bucket)
        admin("station", "add", "events", "--tier", "cold", "--local-max-bytes", "128KiB")
        admin.produce("events", [json.dumps([n, random.Random(n).randbytes(100).hex()]) for n in range(3000)])
        admin.tiered(2000)
        assert admin.json("query", "events", "--select", "n = sum(payload[0])", "--since", "24h") == {"n": sum(range(3000))}
        assert len(admin("query", "events", "--json").splitlines()) == 3000
        admin.server.stop()
        bucket.objects.clear()
        admin.server.start()
        bad(thebes("query", "events", "--server", admin.server.url(), "--timeout", "30s"), 1, "cannot be read")


def test_removed_messages_and_partitions_are_noticed(shop):
    store(shop, "gaps", range(9), "--partitions", 3, "--no-protect")
    good(run(shop, "request", "$JS.API.STREAM.PURGE.gaps$1", ""))
    good(run(shop, "request", "$JS.API.STREAM.MSG.DELETE.gaps$3", '{"seq": 3}'))
    assert rows(shop, "gaps", select=["count(*)"], max_messages=5) == [(5,)]
    good(run(shop, "request", "$JS.API.STREAM.DELETE.gaps$2", ""))
    assert "partition 2 of gaps is missing" in ask(shop, "gaps").message


@pytest.mark.bulk
def test_a_query_outlasts_its_leader(make_server):
    nodes = Nodes(lambda **options: make_server(*WEB, **options), config=USERS + "max_payload: 64KB\n").start()
    store(nodes[0], "numbers", range(20000), "--replicas", 3)
    leader = nodes[json.loads(good(run(nodes[0], "request", "$JS.API.STREAM.INFO.numbers$1", "", "--raw")))["cluster"]["leader"]]
    other = nodes.others(leader)[0]
    assert len(rows(other, "numbers", limit=5000)) == 5000
    with Web(other, "admin", "pw").open("query/events", "POST", json={"from": ["numbers"], "select": ["n = sum(payload)"]}) as response:
        events = events_of(response)
        assert next(events)[1]["examined"] < 20000
        leader.kill()
        assert dict(events)["result"]["rows"] == [{"n": sum(range(20000))}]


def write_keys(server, subject, count, value):
    """Returns when the last one is stored."""
    with socket.create_connection(("127.0.0.1", server.port)) as link:
        link.sendall(b'CONNECT {"verbose":false,"headers":true,"user":"admin","pass":"pw"}\r\nSUB done 1\r\n')
        for key in range(count):
            header, body, reply = b"NATS/1.0\r\nThebes-Key: %d\r\n\r\n" % key, b"%d" % value, b"done" if key == count - 1 else b""
            link.sendall(b"HPUB %s %s %d %d\r\n%s%s\r\n" % (subject.format(key).encode(), reply, len(header), len(header) + len(body), header, body))
        assert any(b'"seq"' in line for line in link.makefile("rb"))


@pytest.mark.parametrize("subject", ["balances$1.final", "values.{}"])
def test_the_scans_of_a_query_read_keys_as_of_one_moment(make_server, subject):
    def scan(start, view):
        query = {"select": ["n = sum(payload)"], "max_messages": 10_000, "max_matches": 10_000, "view": view}
        body = {"thebes_scan": {"from": start, "query": query}}
        return json.loads(good(run(server, "request", f"$JS.API.STREAM.MSG.GET.{stream}", json.dumps(body), "--raw")))

    server, stream = make_server(*WEB, jetstream=True, config=USERS), subject.split(".")[0]
    good(run(server, "station", "add", "balances", "--retention", "key"))
    good(run(server, "request", "$JS.API.STREAM.CREATE.values", json.dumps({"name": "values", "subjects": ["values.*"], "max_msgs_per_subject": 1})))
    write_keys(server, subject, 5000, 1)
    first = scan(1, 0)
    write_keys(server, subject, 5000, 2)
    rest = scan(first["next"], first["view"])
    assert 0 < first["query"]["matched"] == 5000 - rest["query"]["matched"] < 5000 and rest["next"] == rest["view_end"] == 5001
    assert scan(first["next"], first["view"])["view_lost"]
    assert rows(server, stream, select=["n = sum(payload)"]) == [(10_000,)]


def test_deleted_keys_are_no_rows_and_the_history_of_a_bucket_needs_as_log(make_server):
    server = make_server(*WEB, jetstream=True, config=USERS)
    good(run(server, "station", "add", "users", "--retention", "key", "--partitions", 2))
    good(run(server, "kv", "add", "versions", "--history", 5))
    for key in ("ann", "bob", "cat"):
        good(run(server, "produce", "users", "30", "--key", key))
        good(run(server, "kv", "put", "people", key, "30"))
        good(run(server, "kv", "put", "versions", "ann", "30"))
    good(run(server, "produce", "users", "", "--key", "bob"))
    good(run(server, "kv", "rm", "people", "bob"))
    good(run(server, "kv", "rm", "people", "cat", "--purge"))
    good(run(server, "kv", "put", "people", "empty", ""))
    store(server, "events", ["1"])
    good(run(server, "produce", "events", "", "--key", "bob"))

    count = {"select": ["count(*)"]}
    assert [rows(server, name, **count) for name in ("users", "KV_people", "events")] == [[(2,)]] * 3
    assert rows(server, "KV_people", select=["subject"]) == [("$KV.people.ann",), ("$KV.people.empty",)]
    assert [rows(server, name, as_log=True, **count) for name in ("KV_people", "KV_versions")] == [[(4,)], [(3,)]]
    deleted = ("--where", "payload = ''", "--select", "key = header['Thebes-Key']", "--csv")
    assert good(run(server, "query", "users", "--as-log", *deleted)).split() == ["key", "bob"]
    refused = ask(server, "users KV_versions", **count)
    assert refused.status == 400 and "KV_versions keeps earlier values" in refused.message


@pytest.mark.bulk
def test_keys_that_are_updated_during_queries_count_once_also_when_the_leader_changes(make_server):
    nodes = Nodes(lambda **options: make_server(*WEB, **options), config=USERS).start()
    good(run(nodes[0], "station", "add", "balances", "--retention", "key", "--replicas", 3))
    leader = nodes[json.loads(good(run(nodes[0], "request", "$JS.API.STREAM.INFO.balances$1", "", "--raw")))["cluster"]["leader"]]
    other = nodes.others(leader)[0]
    write_keys(other, "balances$1.final", 30_000, 1)
    with ThreadPoolExecutor() as pool:
        writing = pool.submit(lambda: [write_keys(other, "balances$1.final", 30_000, 1) for _ in range(2)])
        while not writing.done():
            assert rows(other, "balances", select=["n = sum(payload)"]) == [(30_000,)]
        writing.result()

    with Web(other, "admin", "pw").open("query/events", "POST", json={"from": ["balances"], "select": ["n = sum(payload)"]}) as response:
        events = events_of(response)
        assert next(events)[1]["examined"] < 30_000
        leader.kill()
        assert dict(events)["result"]["rows"] == [{"n": 30_000}]


def test_bytes_that_are_not_text_are_reported(make_server):
    server = make_server(jetstream=True, config=JOURNAL + USERS)
    good(run(server, "station", "add", "images"))
    assert run(server, "produce", "images", input="\uff1d\n".encode() + b"\xff\n", text=False)[0] == 0
    assert run(server, "query", "images", "--select", "p = payload", "--where", "payload = '\uff1d'", "--json") == (0, '{"p":"\uff1d"}\n', "")
    code, out, err = run(server, "query", "images", "--select", "p = payload", "--where", "payload <> '\uff1d'", "--json")
    assert (code, out) == (0, '{"p":"\ufffd"}\n') and "bytes that are not text" in err
