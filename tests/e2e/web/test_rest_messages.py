# SPDX-License-Identifier: Apache-2.0
"""The REST routes that carry messages."""
import asyncio
import base64
import json
import re
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlparse

import pytest

from support.cli_run import thebes
from support.harness import Server, eventually, nth_seq, until
from support.replicas import Nodes, all_current, lead_at, request
from support.store_copies import put_back, save
from support.thread_reads import NO_SCRUB, foreground_reads
from support.web_client import WEB, Answer, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
CONFIG = """journal { slot_size: 8MB, slot_count: 4 }
accounts { shop { jetstream: enabled, users: [
    { user: ann, password: secret }
    { user: writer, password: secret, permissions: { write_stations: "mine*" } }
    { user: reader, password: secret, permissions: { read_stations: "mine*" } }
    { user: sensor, password: secret, permissions: { publish: "weather.sun" } }
    { user: partly, password: secret, permissions: { publish: { deny: "$JS.API.DIRECT.GET.HIDDEN.h.secret" } } }
] } }
"""


class Shop(Web):
    def run(self, *words, **how):
        code, out, err = thebes(*words, "--server", self.server.url("ann", "secret"), "--timeout", "30s", **how)
        assert code == 0, err
        return out

    def as_user(self, name):
        return Shop(self.server, name, "secret")

    def api(self, subject, body=None):
        answer = json.loads(ok(self.post(f"subjects/$JS.API.{subject}/request?timeout=1m", json=body))["payload"])
        assert "error" not in answer, answer
        return answer

    def station(self, name, partitions=1):
        self.api("THEBES.STATION.CREATE", {"station": name, "partitions": partitions})
        return f"stations/{name}"

    def stream(self, name, **config):
        self.api(f"STREAM.CREATE.{name}", {"name": name, **config})
        return f"stations/{name}"

    def batch(self, station, messages):
        return self.post(f"{station}/messages/batch", json={"messages": [m if isinstance(m, dict) else {"payload": m} for m in messages]})

    def pages(self, station, **params):
        while True:
            yield (page := ok(self.get(f"{station}/messages", params=params)))
            if page["is_end"]:
                return
            params = {**{k: v for k, v in params.items() if k not in ("seq", "time")}, "cursor": page["next"]}

    def read(self, station, **params):
        return [m["payload"] for page in self.pages(station, **params) for m in page["messages"]]

    def consume(self, group, **body):
        return ok(self.post(f"{group}/consume", json=body))["messages"]


class Events:
    def __init__(self, web, path, **options):
        self.response = web.open(path, **options)
        assert self.response.status == 200, self.response.read()
        self.id = None
        self.take("ready")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.response.close()

    def next(self):
        fields = {}
        while (line := self.response.readline().decode()) != "\n" or "data" not in fields:
            assert line, "the stream has ended"
            name, _, value = line.rstrip("\n").partition(": ")
            fields[name] = value
        self.id = fields.get("id", self.id)
        return fields["event"], json.loads(fields["data"])

    def take(self, name="message"):
        event, data = self.next()
        assert event == name, data
        return data

    def payloads(self, count):
        return [self.take()["payload"] for _ in range(count)]


@pytest.fixture(scope="module")
def shop(module_path):
    server = Server(module_path, *WEB, config=CONFIG, jetstream=True).start()
    yield Shop(server, "ann", "secret")
    assert server.stop() == 0, server.log_text()


def ok(answer, status=200):
    assert answer.status == status, answer
    return answer.json


def refused(answer, status, words):
    assert answer.status == status and words in answer.message, answer


def numbers(count, first=0):
    return [str(n) for n in range(first, first + count)]


def payloads(messages):
    return [m["payload"] for m in messages]


def handles(messages):
    return {"handles": [m["handle"] for m in messages]}


# ---- produce ----


def test_a_message_keeps_its_bytes_id_key_and_named_headers_only(shop):
    station = shop.station("Plain.Bytes")
    headers = {"Idempotency-Key": "a-1", "Thebes-Header-Colour": "red", "Cookie": "a=b", "X-Other": "1", "Content-Type": "application/x-www-form-urlencoded"}
    for is_duplicate in (False, True):
        answer = shop.post(f"{station}/messages", data=b"\0\xff", headers=headers, params={"key": "k", "header": ["Size: 1", "Size:2"]})
        assert ok(answer) == {"partition": 1, "seq": nth_seq(1), "duplicate": is_duplicate}
    m = ok(shop.get(f"{station}/messages/{nth_seq(1)}"))
    assert m["headers"] == {"Colour": ["red"], "Nats-Msg-Id": ["a-1"], "Size": ["1", "2"], "Thebes-Key": ["k"]}
    assert (m["id"], m["key"], m["encoding"], m["payload"], m["subject"]) == ("a-1", "k", "base64", "AP8=", "plain#bytes$1.final")
    refused(shop.get(f"{station}/messages/{nth_seq(2)}"), 404, "no message")


def test_keys_choose_the_partitions_of_the_command_line(shop):
    station = shop.station("keyed", 5)
    for key in ("a", "customer-17", "é"):
        stream = json.loads(shop.run("produce", "keyed", "x", "--key", key, "--json"))["stream"]
        partitions = {ok(shop.post(f"{station}/messages", params={"key": key}))["partition"], ok(shop.batch(station, [{"payload": "", "key": key}]))["results"][0]["partition"]}
        assert partitions == {int(stream[-1])}
    assert sorted(r["partition"] for r in ok(shop.batch(station, numbers(10)))["results"]) == [1, 1, 2, 2, 3, 3, 4, 4, 5, 5]
    assert [ok(shop.post(f"{station}/messages?id=once"))["duplicate"] for _ in range(8)] == [False] + [True] * 7
    assert ok(shop.post(f"{station}/messages?partition=4"))["partition"] == 4
    refused(shop.post(f"{station}/messages?partition=6"), 404, "no partition 6")
    shop.api("STREAM.DELETE.keyed$2")
    refused(shop.post(f"{station}/messages"), 409, "partition 2")
    assert {m["partition"] for m in ok(shop.get(f"{station}/messages"))["messages"]} == {1, 3, 4, 5}


def test_a_batch_keeps_its_order_and_reports_each_message(shop):
    station = shop.station("checked")
    shop.run("schema", "add", "number", "-", "--type", "json", input='{"type": "integer"}')
    shop.run("schema", "attach", "number", "checked")
    answer = shop.batch(station, [{"payload": "1", "id": "x"}, '"text"', {"payload": "Mg==", "encoding": "base64"}, {"payload": "3", "id": "x"}])
    result = ok(answer, 400)
    assert (result["stored"], result["failed"], result["error"]["code"]) == (3, 1, 15100)
    assert [r.get("duplicate") for r in result["results"]] == [False, None, False, True] and result["results"][1]["error"] == result["error"]
    many = numbers(3000, 10)
    assert ok(shop.post(f"{station}/messages/batch?format=lines", data="\r\n".join(many) + "\n\n"))["stored"] == 3000
    assert shop.read(station, direction="forward", limit=1000) == ["1", "2", *many]
    assert ok(shop.post("schemas/number/check", data="1")) == {"valid": True, "version": 1}
    assert "integer" in ok(shop.post("schemas/number/check", data="1.5"))["reason"]


def test_an_invalid_request_stores_nothing(shop):
    station = shop.station("strict")
    for message, words in [({"payload": 1}, "must be a string"), ({"paylod": "x"}, '"paylod" is not a member'), ({}, "missing"),
                           ({"payload": "!", "encoding": "base64"}, "not base64"), ({"payload": "", "key": " k"}, '"key"'),
                           ({"payload": "", "id": "1\r\nNats-Rollup: all"}, '"id"'), ({"payload": "", "headers": {"A: b\r\nC": "d"}}, "character"),
                           ({"payload": "", "headers": {"A": ["b", "c\nD: e"]}}, "character"), ({"payload": "", "subject": "$JS.API.STREAM.PURGE.strict$1"}, "does not store")]:
        refused(shop.batch(station, ["good", message]), 400, words)
    for body in ("", "[]", "{}", '{"messages": [{"payload": "x"}]} x', '{"messages": [{"payload": "x"},]}'):
        refused(shop.post(f"{station}/messages/batch", data=body), 400, "must be JSON")
    for params in ({"header": "A:b\r\nC:d"}, {"header": "no colon"}, {"header": "A B:c"}, {"id": "a\nb"}, {"key": ""}):
        assert shop.post(f"{station}/messages", params=params).status == 400
    refused(shop.batch(station, [""] * 10001), 413, "10000")
    refused(shop.post(f"{station}/messages", data=bytes(2**20 + 1)), 413, "max_payload")
    refused(shop.post("stations/absent/messages"), 404, "absent")
    assert shop.read(station) == [] and ok(shop.batch(station, []))["results"] == []


def test_plain_streams_take_their_subjects(shop):
    weather, one = shop.stream("WEATHER", subjects=["weather.*"]), shop.stream("ONE", subjects=["one"])
    assert ok(shop.post(f"{one}/messages"))["partition"] == 0
    refused(shop.post(f"{one}/messages", params={"header": "Nats-Expected-Last-Sequence:7"}), 409, "wrong last sequence")
    refused(shop.post(f"{weather}/messages"), 400, "no single subject")
    sensor = shop.as_user("sensor")
    ok(sensor.post(f"{weather}/messages?subject=weather.sun", data="hot"))
    assert sensor.post(f"{weather}/messages?subject=weather.rain").status == 403
    assert shop.read(weather, subject="weather.sun") == ["hot"]
    refused(shop.post(shop.stream("UNHEARD", retention="interest") + "/messages"), 409, "no group")
    refused(shop.post(shop.stream("SILENT", no_ack=True) + "/messages"), 409, "no_ack")


def test_a_user_has_only_its_rights_and_learns_no_other_names(shop):
    mine, writer, reader = shop.station("mine", 2), shop.as_user("writer"), shop.as_user("reader")
    shop.station("theirs"), shop.stream("theirstream")
    ok(writer.post(f"{mine}/messages", data="1")), ok(writer.batch(mine, ["2"]))
    assert reader.read(mine) == ["2", "1"]
    taken = reader.consume(f"{mine}/groups/g")
    assert writer.post(f"{mine}/groups/g/ack", json=handles(taken)).status == 403
    assert ok(reader.post(f"{mine}/groups/g/ack", json=handles(taken)))["confirmed"] == 2
    for answer in (reader.post(f"{mine}/messages"), reader.batch(mine, ["x"]), writer.get(f"{mine}/messages"), writer.get(f"{mine}/events"),
                   writer.get(f"{mine}/messages/1/payload?partition=1"), writer.post(f"{mine}/groups/g/consume"), reader.get("subjects/%3E/events"),
                   reader.post("subjects/mine$1.final/publish")):
        assert answer.status == 403, answer
    for user, method, path in [(writer, "POST", "messages?partition=9"), (reader, "GET", "messages"), (reader, "GET", "events"), (reader, "POST", "groups/g/consume")]:
        answers = {name: user.request(method, f"stations/{name}/{path}") for name in ("theirs", "theirstream", "nothing")}
        assert {(a.status, a.message.replace(name, "")) for name, a in answers.items()} == {(403, answers["theirs"].message.replace("theirs", ""))}


# ---- browse ----


def test_pages_go_both_ways_merged_by_time_and_change_nothing(shop):
    station, texts = shop.station("paged", 3), numbers(30)
    shop.run("group", "add", "paged", "g")
    for text in texts:
        ok(shop.post(f"{station}/messages?partition={int(text) % 7 % 3 + 1}", data=text))
    assert shop.read(station, direction="forward", limit=7) == texts and shop.read(station, limit=4) == texts[::-1]
    first = ok(shop.get(f"{station}/messages?limit=10"))
    second = ok(shop.get(f"{station}/messages", params={"limit": 10, "cursor": first["next"]}))
    assert (second["examined"], second["remaining"]) == (10, 10)
    assert shop.read(station, direction="forward", cursor=second["previous"]) == texts[20:]
    middle = second["messages"][0]
    assert shop.read(station, time=middle["time"]) == texts[19::-1] and shop.read(station, time=middle["time"], direction="forward") == texts[19:]
    assert shop.read(station, partition=2, seq=3, limit=2) == ["8", "4", "1"]
    for params, words in [({"seq": 1}, "needs the parameter partition"), ({"cursor": "1-1-1-1"}, "cursor"), ({"cursor": first["next"], "partition": 1}, "cursor"),
                          ({"cursor": "1", "seq": 1}, "one of them"), ({"subject": "a..b"}, "subject")]:
        refused(shop.get(f"{station}/messages", params=params), 400, words)
    group = shop.api("CONSUMER.INFO.paged$1.g")
    assert (group["num_pending"], group["delivered"]["consumer_seq"]) == (13, 0)
    assert shop.api("STREAM.INFO.paged$1")["state"]["consumer_count"] == 1


def test_a_small_page_reads_little_from_the_disk_and_passes_over_deleted_messages(make_server):
    server = make_server(*WEB, config=CONFIG + NO_SCRUB, jetstream=True)
    web = Shop(server, "ann", "secret")
    station = web.stream("COLD", subjects=["cold"])
    for _ in range(60):
        ok(web.batch(station, ["x" * 1000] * 50))
    for seq in range(1047, 1050):
        web.api("STREAM.MSG.DELETE.COLD", {"seq": seq, "no_erase": True})
    server.stop()
    web = Shop(server.start(), "ann", "secret")
    ok(web.get(f"{station}/messages/3000"))

    for direction, start, wanted in (("forward", 1045, [1045, 1046, *range(1050, 1058)]),
                                     ("backward", 505, list(range(505, 495, -1)))):
        before = foreground_reads(server).bytes
        page = ok(web.get(f"{station}/messages", params={"direction": direction, "seq": start, "limit": 10}))
        assert [m["seq"] for m in page["messages"]] == wanted
        assert foreground_reads(server).bytes - before < 250_000


def test_a_search_is_bounded_and_resumes(shop):
    station = shop.stream("HAY", subjects=["hay", "hay.*"], storage="memory")
    ok(shop.batch(station, [{"payload": "a Needle", "key": "k", "subject": "hay.old", "headers": {"Colour": "dark red"}}]))
    for _ in range(8):
        ok(shop.post(f"{station}/messages/batch?format=lines", data="straw\n" * 10000))
    ok(shop.batch(station, [{"payload": "NEEDLES", "key": "kk", "headers": {"Colour": "blue"}}]))
    pages = list(shop.pages(station, text="needle"))
    assert [payloads(page["messages"]) for page in pages] == [["NEEDLES"], ["a Needle"]]
    assert pages[0]["examined"] + pages[0]["remaining"] == 80002 == pages[0]["examined"] + pages[1]["examined"]
    assert shop.read(station, text="needle", direction="forward") == ["a Needle", "NEEDLES"]
    shop.api("STREAM.PURGE.HAY", {"filter": "hay", "seq": 80002})
    for params in ({"key": "k"}, {"subject": "hay.*"}, {"header": "colour: RED"}, {"header": "Colour", "text": "a n"}):
        assert shop.read(station, **params) == ["a Needle"]
    assert payloads(ok(shop.get(f"{station}/messages"))["messages"]) == ["NEEDLES", "a Needle"]


def test_a_search_skips_the_subjects_that_a_user_may_not_get(shop):
    station = shop.stream("HIDDEN", subjects=["h.*"])
    ok(shop.batch(station, [{"payload": name, "subject": f"h.{name}"} for name in ("open", "secret", "too")]))
    partly = shop.as_user("partly")
    assert partly.read(station) == ["too", "open"] and partly.get(f"{station}/messages/2").status == 403


def test_large_payloads_are_cut_and_downloaded(shop):
    station, large = shop.station("large"), ("<b>" + "é" * 500000).encode()
    for _ in range(6):
        ok(shop.post(f"{station}/messages", data=large))
    messages = [m for page in shop.pages(station, payload_bytes=100) for m in page["messages"]]
    assert [(m["seq"], m["size"], m["truncated"], m["payload"]) for m in messages] == [(n, len(large), True, "<b>" + "é" * 48) for n in range(6, 0, -1)]
    assert ok(shop.get(f"{station}/messages/1?payload_bytes=2000000"))["payload"] == large.decode()
    download = shop.get(f"{station}/messages/1/payload")
    assert download.body == large and download.headers["Content-Disposition"].startswith("attachment")
    taken = shop.consume(f"{station}/groups/g")
    assert 1 < len(taken) < 6 and not taken[0]["truncated"]


def test_binary_payloads_are_decoded_and_schemas_tried(shop):
    station = shop.station("mine.binary")
    for payload in (b"\xff", b"\x08\x81\x80\x80\x80\x80\x80\x80\x10\x12\x02hi"):
        ok(shop.post(f"{station}/messages", data=payload))
    shop.run("schema", "add", "order", "-", "--type", "protobuf", input='syntax = "proto3"; message Order { int64 id = 1; string note = 2; }')
    trial = ok(shop.post("schemas/order/trial", json={"station": "mine.binary"}))
    assert (trial["valid"], trial["is_end"], [(f["seq"], base64.b64decode(f["payload"])) for f in trial["failures"]]) == (1, True, [(1, b"\xff")])
    draft = {"station": "mine.binary", "content": 'syntax = "proto3"; message Order { string id = 1; }', "limit": 1}
    trial = ok(shop.post("schemas/order/trial", json=draft))
    assert (trial["checked"], trial["remaining"], trial["failures"][0]["path"]) == (1, 1, "/id")
    assert ok(shop.post("schemas/new/trial", json={**draft, "schema_type": "protobuf", "cursor": trial["next"]}))["failures"][0]["seq"] == 1
    refused(shop.post("schemas/order/trial", json={**draft, "content": "message"}), 400, "invalid schema")
    refused(shop.post("schemas/order/trial", json={"station": "mine.binary", "version": 2}), 404, "no version 2")
    reader, decoded = shop.as_user("reader"), '{"id":"9007199254740993","note":"hi"}'
    assert reader.post("schemas/order/trial", json={"station": "mine.binary"}).status == 403
    shop.run("schema", "attach", "order", "mine.binary")
    page = ok(reader.get(f"{station}/messages"))
    assert page["schema"] == {"name": "order", "type": "protobuf", "version": 1}
    assert page["messages"][0]["decoded"] == decoded and "not protobuf" in page["messages"][1]["decode_error"]
    cut = ok(reader.get(f"{station}/messages/2?payload_bytes=4"))
    assert (cut["decoded"], cut["decoded_truncated"]) == ('{"id', True)
    assert "decoded" not in ok(reader.get(f"{station}/messages/2?decode=false"))
    assert reader.consume(f"{station}/groups/g", decode=True)[1]["decoded"] == decoded
    with Events(reader, f"{station}/events?seq=2") as events:
        assert events.take()["decoded"] == decoded


# ---- follow ----


def test_following_resumes_and_sees_new_partitions(shop):
    station = shop.station("live", 2)
    ok(shop.batch(station, ["old"]))
    with Events(shop, f"{station}/events") as events:
        start = events.id
        for text in numbers(3):
            ok(shop.batch(station, [text]))
            assert events.payloads(1) == [text]
    ok(shop.batch(station, ["missed\nline"]))
    with Events(shop, f"{station}/events", params={"cursor": start}, headers={"Last-Event-ID": events.id}) as events:
        assert events.payloads(1) == ["missed\nline"]
        shop.api("THEBES.STATION.GROW", {"station": "live", "partitions": 3})
        ok(shop.batch(station, [{"payload": "grown", "partition": 3}]))
        assert events.payloads(1) == ["grown"]
        shop.api("THEBES.STATION.DELETE", {"station": "live"})
        assert events.take("error")["error"]["status"] == 404


@pytest.mark.parametrize("new_count", [2, 8])
def test_cursors_go_back_with_a_store_that_was_put_back(make_server, new_count):
    server = make_server(*WEB, config=CONFIG, jetstream=True)
    shop = Shop(server, "ann", "secret")
    station = shop.stream("S", subjects=["s"])
    ok(shop.batch(station, numbers(3)))
    save(server)
    server.start()
    ok(shop.batch(station, numbers(5, 100)))
    with Events(shop, f"{station}/events", params={"seq": nth_seq(1)}) as events:
        events.payloads(2)
        shared = events.id
        assert events.payloads(6)[-1] == "104"
    last_page = list(shop.pages(station, direction="forward"))[-1]
    put_back(server)
    server.start()
    ok(shop.batch(station, new := numbers(new_count, 200)))

    with Events(shop, f"{station}/events", headers={"Last-Event-ID": events.id}) as resumed:
        assert resumed.payloads(new_count) == new
    assert shop.read(station, direction="forward", cursor=last_page["next"]) == new
    for cursor in shared, shared.partition(".")[0]:  # the second is of a release that had no epochs in cursors
        assert shop.read(station, direction="forward", cursor=cursor) == ["2", *new]
    for cursor in f"{shared}.1", "1.", ".1":
        refused(shop.get(f"{station}/messages", params={"cursor": cursor}), 400, "cursor")


def test_a_slow_follower_misses_nothing_and_takes_nothing(shop):
    station = shop.stream("JOBS", retention="workqueue", storage="memory")
    texts = [text.ljust(60000, ".") for text in numbers(200)]
    with Events(shop, f"{station}/events") as events:
        ok(shop.batch(station, texts[:100])), ok(shop.batch(station, texts[100:]))
        assert events.payloads(200) == texts
        state = shop.api("STREAM.INFO.JOBS")["state"]
    assert (state["messages"], state["consumer_count"]) == (200, 0)


def test_following_and_polling_end_with_the_right(shop):
    station = shop.station("revoked")
    shop.api("USER.ADD", {"name": "guest", "password": "long secret", "read_stations": ["revoked"]})
    guest = Shop(shop.server, "guest", "long secret")
    with Events(guest, f"{station}/events") as events:
        poll = waiting_poll(guest, shop, "revoked", "g")
        shop.api("USER.UPDATE", {"name": "guest", "read_stations": []})
        ok(shop.batch(station, ["secret"]))
        assert events.take("error")["error"]["status"] == 403 and answer_of(poll).status == 403


# ---- consume ----


def waiting_poll(web, admin, station, group, **body):
    """Returns the connection of a long poll that waits on the first partition."""
    assert web.consume(f"stations/{station}/groups/{group}") == []
    connection = web.connect()
    web.send(connection, "POST", f"stations/{station}/groups/{group}/consume", json={"wait": "1m", **body})
    until(lambda: admin.api(f"CONSUMER.INFO.{station}$1.{group}")["num_waiting"], "a waiting pull")
    return connection


def answer_of(connection):
    try:
        return Answer(connection.getresponse())
    finally:
        connection.close()


def test_a_group_gets_each_message_once_and_answers_it(shop):
    station = shop.station("work", 3)
    group = f"{station}/groups/Billing.EU"
    ok(shop.batch(station, numbers(9)))
    first, rest = shop.consume(group, limit=4), shop.consume(group)
    assert len(first) == 4 and sorted(payloads(first + rest)) == numbers(9) and {m["deliveries"] for m in first + rest} == {1}
    assert ok(shop.post(f"{group}/progress", json=handles(first)))["confirmed"] == 4
    for _ in range(2):
        assert ok(shop.post(f"{group}/ack", json=handles(rest)))["confirmed"] == 5
    ok(shop.post(f"{group}/refuse", json={**handles(first[:1]), "reason": "no such customer"}))
    ok(shop.post(f"{group}/nak", json={**handles(first[1:3]), "delay": "1h"}))
    ok(shop.post(f"{group}/nak", json=handles(first[3:])))
    again = shop.consume(group, wait="1m", ack=True)
    assert [(m["payload"], m["deliveries"], m["acknowledged"]) for m in again] == [(first[3]["payload"], 2, True)]
    assert "no such customer" in shop.run("dls", "ls", "work", "--json")
    assert sum(shop.api(f"CONSUMER.INFO.work${n}.billing%23eu")["num_ack_pending"] for n in (1, 2, 3)) == 2
    assert shop.consume(group, wait="30ms") == [] == shop.consume(f"{station}/groups/late", start="new")
    shop.run("group", "rm", "work", "billing.eu", "--yes")
    refused(shop.post(f"{group}/ack", json=handles(first)), 404, "removed")


def test_a_handle_is_valid_only_for_its_group(shop):
    station = shop.station("handled")
    ok(shop.batch(station, ["x"]))
    handle = shop.consume(f"{station}/groups/a")[0]["handle"]
    shop.consume(f"{station}/groups/b")
    refused(shop.post(f"{station}/groups/b/ack", json={"handles": [handle]}), 400, "handle 1")
    for wrong in ("", "handled$1.final", "$JS.API.STREAM.PURGE.handled$1", "1" + handle, handle + ".1", re.sub(r"\.1\.", ".*.", handle)):
        refused(shop.post(f"{station}/groups/a/ack", json={"handles": [handle, wrong]}), 400, "handle 2")
    assert shop.api("CONSUMER.INFO.handled$1.a")["num_ack_pending"] == 1
    refused(shop.post(f"{station}/groups/a/consume", json={"wait": "6m"}), 400, "at most 5m")
    refused(shop.post(f"{station}/groups/a%20b/consume"), 400, "not a group name")


@pytest.mark.parametrize("partitions", [1, 3])
def test_a_long_poll_takes_no_more_than_it_returns(shop, partitions):
    name = f"polled{partitions}"
    station = shop.station(name, partitions)
    waiting_poll(shop, shop, name, "g").close()
    until(lambda: not shop.api(f"CONSUMER.INFO.{name}$1.g")["num_waiting"], "the end of the pull")
    poll = waiting_poll(shop, shop, name, "g", limit=1)
    ok(shop.batch(station, numbers(6)))
    taken = ok(answer_of(poll))["messages"]
    assert len(taken) == 1
    assert sorted((m["payload"], m["deliveries"]) for m in taken + shop.consume(f"{station}/groups/g")) == [(text, 1) for text in numbers(6)]
    poll = waiting_poll(shop, shop, name, "g")
    shop.run("group", "rm", name, "g", "--yes")
    assert answer_of(poll).status == 404


def test_consumers_of_nats_clients_keep_their_names_and_limits(shop):
    station = shop.stream("FOREIGN")
    ok(shop.batch(station, numbers(5)))
    for name, config in [("Small", {"max_batch": 2, "max_expires": 10**9}), ("Pushed", {"deliver_subject": "there"})]:
        shop.api(f"CONSUMER.CREATE.FOREIGN.{name}", {"stream_name": "FOREIGN", "config": {"durable_name": name, "ack_policy": "explicit", **config}})
    taken = shop.consume(f"{station}/groups/Small", wait="1m")
    assert payloads(taken) == ["0", "1"] and ok(shop.post(f"{station}/groups/Small/ack", json=handles(taken)))["confirmed"] == 2
    refused(shop.post(f"{station}/groups/Pushed/consume"), 409, "push consumer")
    assert shop.api("CONSUMER.NAMES.FOREIGN")["consumers"] == ["Pushed", "Small"]


# ---- subjects ----


def test_a_message_that_is_only_to_be_traced_is_refused(shop: Shop) -> None:
    station, header = shop.station("untraced"), {"header": "Nats-Trace-Only:true"}
    for answer in (shop.post(f"{station}/messages", data="a", params=header),
                   shop.post("subjects/untraced$1.final/publish", data="b", params=header),
                   shop.batch(station, ["c", {"payload": "d", "headers": {"Nats-Trace-Only": "true"}}])):
        assert answer.status == 400 and "Nats-Trace-Only needs a NATS client" in answer.message, answer
    assert shop.read(station) == []


async def test_publish_subscribe_and_request(shop, connect):
    with Events(shop, "subjects/help.*/events") as events:
        ok(shop.post("subjects/help.me/publish", data="one\ntwo", params={"header": "A:b"}), 202)
        assert events.take() == {"subject": "help.me", "headers": {"A": ["b"]}, "size": 7, "payload": "one\ntwo", "encoding": "utf8", "truncated": False}
        assert shop.post("subjects/help.late/request?timeout=1ms").status == 504
    nc = await connect(shop.server, user="ann", password="secret")
    service = await nc.subscribe("upper")
    await nc.flush()
    asked = asyncio.create_task(asyncio.to_thread(shop.post, "subjects/upper/request?timeout=1m", data="quiet"))
    question = await service.next_msg(timeout=60)
    await question.respond(question.data.upper())
    assert ok(await asked)["payload"] == "QUIET"
    refused(shop.post("subjects/nobody/request"), 404, "no responders")
    refused(shop.post("subjects/a.*/publish"), 400, "wildcard")


def test_a_slow_subscriber_is_told_what_it_has_missed(shop):
    with Events(shop, "subjects/flood/events?payload_bytes=1000000") as events:
        for _ in range(30):
            ok(shop.post("subjects/flood/publish", data=b"x" * 1000000), 202)
        received = dropped = 0
        while received + dropped < 30:
            name, data = events.next()
            received, dropped = received + (name == "message"), dropped + data.get("count", 0)
    assert received and dropped and received + dropped == 30


# ---- three nodes ----


async def test_messages_taken_for_a_client_that_has_left_return_at_once(make_server, connect):
    nodes = Nodes(make_server, config='web { listen: "127.0.0.1:-1" }').start()
    nc, web, station = await connect(nodes[0]), Shop(nodes[0]), "stations/orders"
    assert thebes("station", "add", "orders", "--replicas", 3, "-s", nodes[0].url(), "--timeout", "30s")[0] == 0
    web.api("THEBES.GROUP.CREATE", {"station": "orders", "group": "g", "changes": {"ack_wait": 3600 * 10**9}})
    ok(web.batch(station, ["a"]))
    await all_current(nc, "orders$1")
    await lead_at(nc, "n1", "orders$1")
    nodes[1].process.send_signal(signal.SIGSTOP)
    try:
        with socket.create_connection(("127.0.0.1", urlparse(web.url).port), timeout=60) as client:
            client.sendall(f"POST /api/v1/{station}/groups/g/consume HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n".encode())
            ok(web.get("session"))
        ok(web.get("session"))
    finally:
        nodes[1].process.send_signal(signal.SIGCONT)
    again = web.consume(f"{station}/groups/g", wait="1m")
    assert payloads(again) == ["a"]


async def test_messages_acks_and_followers_outlast_a_killed_leader(make_server, connect):
    nodes = Nodes(make_server, config='web { listen: "127.0.0.1:-1" }').start()
    nc, webs, station = await connect(nodes[1]), [Shop(node) for node in nodes.nodes], "stations/orders"
    assert thebes("station", "add", "orders", "--replicas", 3, "--partitions", 2, "--group", "g", "-s", nodes[1].url(),
                  "--timeout", "30s")[0] == 0
    for stream in ("orders$1", "orders$2"):
        await all_current(nc, stream)
        await lead_at(nc, "n0", stream)
    ok(webs[1].batch(station, ["a", "b", "c", "d"]))
    taken = webs[1].consume(f"{station}/groups/g")
    ok(webs[2].post(f"{station}/groups/g/ack", json=handles(taken[:3])))
    confirmed, is_over = [], threading.Event()

    def produce(name):
        for number in range(10**6):
            if is_over.is_set():
                return
            texts = [f"{name}-{number}-{i}" for i in range(name % 2 * 4 + 1)]
            answer = webs[1 + name // 2].batch(station, texts)
            assert answer.status in (200, 503, 504), answer
            confirmed.extend((text, r["partition"], r["seq"]) for text, r in zip(texts, answer.json["results"]) if "seq" in r)

    async def advance():
        async def count():
            return len(confirmed)
        wanted = len(confirmed) + 100
        await eventually(count, lambda n: n >= wanted, "more confirmed messages", seconds=90)

    with Events(webs[2], f"{station}/events") as events, ThreadPoolExecutor() as pool:
        producers = [pool.submit(produce, name) for name in range(4)]
        try:
            await advance()
            nodes[0].kill()
            ok(await asyncio.to_thread(webs[2].post, f"{station}/groups/g/ack", json=handles(taken[3:])))
            producers.append(pool.submit(produce, 1))
            await advance()
        finally:
            is_over.set()
        for producer in producers:
            producer.result()
        stored = [(m["payload"], m["partition"], m["seq"]) for page in webs[1].pages(station, limit=1000) for m in page["messages"]]
        assert set(confirmed) <= set(stored)
        assert sorted((m["payload"], m["partition"], m["seq"]) for m in (events.take() for _ in stored[4:])) == sorted(stored[:-4])
    for stream in ("orders$1", "orders$2"):
        assert (await request(nc, f"CONSUMER.INFO.{stream}.g"))["ack_floor"]["stream_seq"] == 2
    assert all("-" in text for text in payloads(webs[2].consume(f"{station}/groups/g", wait="1m")))
