# SPDX-License-Identifier: Apache-2.0
"""The unmodified Memphis SDKs for Python, JavaScript and Go. Starting an SDK takes a second, so a test is a whole story; memphis/CHECKLIST.md names its parts.

The user `app` may only write and read stations."""
import contextlib
import json
import os
import subprocess
import time
import urllib.request

import pytest

from support.cli_run import good, thebes
from support.harness import eventually, nth_seq, until
from support.memphis_sdks import CONFIG, DRIVERS, MEMPHIS, SdkError, texts
from support.memphis_sdks import sdk as sdk  # a fixture
from support.memphis_wire import Web
from support.replicas import RETRIED, Nodes, all_current, lead_at, leader_of, request

pytestmark = [pytest.mark.costly, pytest.mark.other_client, pytest.mark.thebes, pytest.mark.jetstream]

WITH_TOKEN = CONFIG + "memphis { enabled: true }\nauthorization { token: secret }\n"
APP = '{ user: app, password: memphis, permissions: { write_stations: "*", read_stations: "*" } }'
WITH_APP = MEMPHIS.replace("{ user: writer,", APP + "\n{ user: writer,")


@pytest.fixture
def broker(make_server):
    return make_server(config=CONFIG + WITH_APP, jetstream=True)


def numbers(count, first=1):
    return [str(n) for n in range(first, first + count)]


async def stored(nc, stream):
    return (await request(nc, f"STREAM.INFO.{stream}"))["state"]["messages"]


async def groups(nc, stream):
    return (await request(nc, f"CONSUMER.NAMES.{stream}"))["consumers"]


async def stream_names(nc):
    with contextlib.suppress(*RETRIED):
        return (await request(nc, "STREAM.NAMES", timeout=3)).get("streams")


async def settled(nc, stream, group):
    await eventually(lambda: request(nc, f"CONSUMER.INFO.{stream}.{group}"), lambda info: info.get("num_ack_pending") == 0, "all acks")
    await request(nc, f"CONSUMER.INFO.{stream}.{group}")  # waits until the acks that the last answer counted are durable


def connections(server):
    with urllib.request.urlopen(f"{server.monitoring}/varz", timeout=30) as page:
        return json.load(page)["connections"]


def error_of(action):
    """Returns the SDK's error, or an empty text: an SDK fails while it reconnects, or until it has a new schema."""
    try:
        action()
        return ""
    except SdkError as e:
        return str(e) or "an error without a text"


def check_logins(sdk, broker, make_server):
    for wrong in (dict(password="wrong"), dict(user="acme", account=1), dict(user="nobody")):
        with pytest.raises(SdkError, match="(?i)authorization violation"):
            sdk.connect(broker, **wrong)
    with_token = make_server(config=WITH_TOKEN, jetstream=True)
    sdk.connect(with_token, user="anybody", password="", token="secret").producer(station="s").produce(values=["x"])
    with pytest.raises(SdkError, match="(?i)authorization violation"):
        sdk.connect(with_token, password="", token="wrong", reconnect=False)


def check_mutual_tls(sdk, make_server):
    cert, key = sdk.directory / "cert.pem", sdk.directory / "key.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-subj", "/CN=test",
                    "-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost", "-keyout", key, "-out", cert], check=True, capture_output=True)
    server = make_server(config=WITH_TOKEN + f'tls {{ cert_file: "{cert}", key_file: "{key}", ca_file: "{cert}", verify: true, timeout: 30 }}', jetstream=True)
    client = sdk.connect(server, password="", token="secret", cert=str(cert), cert_key=str(key), ca=str(cert))  # memphis-py fails with TLS and a password
    client.producer(station="s").produce(values=["x"])
    assert texts(client.consumer(station="s").take(1)) == ["x"]


def check_tenants(sdk, broker):
    one, two = sdk.connect(broker), sdk.connect(broker, user="acme", account=2)
    one.producer(station="shared").produce(values=["of one"])
    two.producer(station="shared").produce(values=["of two"])
    assert texts(two.consumer(station="shared").take(1)) == ["of two"]
    assert texts(one.consumer(station="shared").take(1)) == ["of one"]


def check_rights(sdk, broker):
    reader, writer = sdk.connect(broker, user="reader"), sdk.connect(broker, user="writer")
    writer.station(name="a1", partitions=2)
    writer.producer(station="a1").produce(values=["x"], partition=2)
    station = reader.station(name="a1")
    consumer = reader.consumer(station="a1")
    [message] = consumer.take(1, partition=2)
    message.ack()
    consumer.destroy()
    for action, text in ((lambda: reader.producer(station="a1"), "reader is not allowed to access station a1"),
                         (lambda: writer.consumer(station="a1"), "writer is not allowed to access station a1: .* to read_stations"),
                         (lambda: writer.producer(station="ba1"), "writer is not allowed to access station ba1"),
                         (lambda: reader.station(name="a2"), "reader is not allowed to create station a2"),
                         (station.destroy, "reader is not allowed to remove station a1: .* to manage_stations")):
        with pytest.raises(SdkError, match=text):
            action()


def check_creators(sdk, broker):
    root, app, url = sdk.connect(broker), sdk.connect(broker, user="app"), broker.url("root", "memphis")
    root.station(name="theirs", partitions=2)
    good(thebes("group", "add", "theirs", "team", "--server", url))
    app.producer(station="theirs").destroy()
    app.consumer(station="theirs", group="team").destroy()
    app.consumer(station="theirs", name="d", group="own").destroy()
    with pytest.raises(SdkError, match="app is not allowed to remove station theirs"):
        app.station(name="theirs").destroy()
    def names():
        return [json.loads(line)["group"] for line in good(thebes("group", "ls", "theirs", "--json", "--server", url)).splitlines()]
    until(lambda: names() == ["team"], "the removal of its own group only")
    app.station(name="own", partitions=3).destroy()
    assert "own" not in good(thebes("station", "ls", "--server", url)).split()


def test_logins_tenants_and_rights(sdk, broker, make_server):
    check_logins(sdk, broker, make_server)
    check_mutual_tls(sdk, make_server)
    check_tenants(sdk, broker)
    check_rights(sdk, broker)
    check_creators(sdk, broker)


async def check_producing(sdk, client, nc):
    name = "my.station" if sdk.language == "node" else "My.Station"  # memphis-dev fails on capitals by itself
    station = client.station(name=name)
    client.station(name=name, partitions=5)
    producer = client.producer(station=name)
    producer.produce(values=["first", "repeated"], id="x", headers={"a": "b"})
    producer.produce(values=numbers(500), wait=False)
    await eventually(lambda: stored(nc, "my#station$1"), lambda count: count == 501, "all messages")
    messages = client.consumer(station=name).take(501)
    assert texts(messages) == ["first", *numbers(500)] and messages[0].headers["a"] == "b"
    producer.destroy()
    station.destroy()
    await eventually(lambda: request(nc, "STREAM.NAMES"), lambda names: names["total"] == 0, "the removal")
    client.producer(station=["left", "right"]).produce(values=["both"])
    assert [await stored(nc, "left$1"), await stored(nc, "right$1")] == [1, 1]
    with pytest.raises(SdkError, match="can not exceed 24 hours"):
        client.station(name="long", window_ms=25 * 3600_000)


async def check_partitions(sdk, client, nc):
    client.station(name="parts", partitions=3)
    producer, consumer = client.producer(station="parts"), client.consumer(station="parts")
    producer.produce(values=numbers(9))
    assert [await stored(nc, f"parts${n}") for n in (1, 2, 3)] == [3, 3, 3]
    assert sorted(texts(consumer.take(3) + consumer.take(3) + consumer.take(3))) == numbers(9)
    keys = ["ann", "bob", "cy", "dan", "eve", "fay", "a", "b"]
    for key in keys:
        producer.produce(values=[key, key], key=key)
    counts = [await stored(nc, f"parts${n}") - 3 for n in (1, 2, 3)]
    assert sum(counts) == 16 and all(counts)
    by_partition = [texts(consumer.take(count, partition=n)) for n, count in enumerate(counts, 1)]
    assert all(sum(key in found for found in by_partition) == 1 for key in keys)
    key = by_partition[1][0]
    producer.produce(values=["again"], key=key)
    assert texts(consumer.take(1, key=key)) == ["again"]


async def check_groups(sdk, client, nc):
    client.producer(station="work").produce(values=numbers(10))
    first, second = (client.consumer(station="work", name=name, group="team") for name in ("first", "second"))
    assert texts(first.take(4) + second.take(6)) == numbers(10)
    assert texts(client.consumer(station="work", name="other").take(10)) == numbers(10)
    assert texts(client.consumer(station="work", name="late", start=nth_seq(5)).take(6)) == numbers(6, 5)
    assert texts(client.consumer(station="work", name="tail", last=3).take(3)) == numbers(3, 8)
    if sdk.language != "python":  # it would wait for 5 s
        assert client.consumer(station="work", name="new", last=0, wait_ms=1000).fetch(batch=1) == []
    first.destroy()
    assert "team" in await groups(nc, "work$1")
    second.destroy()
    await eventually(lambda: groups(nc, "work$1"), lambda names: "team" not in names, "the removal of the group")


async def check_redelivery(client, nc):
    producer, consumer = client.producer(station="retry"), client.consumer(station="retry", deliveries=5, ack_ms=600_000)
    producer.produce(values=["m"])
    consumer.take(1)[0].nack()
    [message] = consumer.take(1)
    delayed = time.monotonic()
    message.delay(ms=200)
    [message] = consumer.take(1)
    assert time.monotonic() - delayed > 0.15
    message.ack()
    await settled(nc, "retry$1", "c")
    forgetful = client.consumer(station="retry", name="forgetful", ack_ms=100)
    assert texts(forgetful.take(1) + forgetful.take(1)) == ["m", "m"]


async def test_stations_partitions_and_groups(sdk, broker, connect):
    nc, client = await connect(broker, user="root", password="memphis"), sdk.connect(broker, user="app")
    await check_producing(sdk, client, nc)
    await check_partitions(sdk, client, nc)
    await check_groups(sdk, client, nc)
    await check_redelivery(client, nc)


def check_dead_letters(sdk, client, web):
    client.station(name="jobs", dls_station="failed.jobs")
    client.producer(station="jobs").produce(values=["poison", "refused"], headers={"a": "b"})
    worker = client.consumer(station="jobs", name="worker", deliveries=1, ack_ms=600_000)
    poison, refused = worker.take(2)
    poison.nack()
    web.dead_letters("jobs", 1)
    with pytest.raises(SdkError, match="not callable") if sdk.language == "python" else contextlib.nullcontext():  # after its +TERM, without the reason
        refused.dead_letter(reason="why")
    reasons = {b"poison".hex(): "", b"refused".hex(): "" if sdk.language == "python" else "why"}
    letters = web.dead_letters("jobs", 2, so_that=lambda letter: letter["validation_error"] == reasons[letter["message"]["data"]])
    assert [letter["poisoned_cgs"] for letter in letters] == [[{"cg_name": "worker"}]] * 2
    assert texts(client.consumer(station="jobs", name="other").take(2)) == ["poison", "refused"]
    copies = client.consumer(station="failed.jobs").take(2)
    assert [(m.text, m.headers["station"], m.headers["type"], m.headers["a"]) for m in copies] == [(text, "jobs", "unacked", "b") for text in ("poison", "refused")]
    for ids, text, left in (([letters[1]["id"]], "refused", 1), ([], "poison", 0)):
        web.resend("jobs", ids)
        [again] = worker.take(1)
        assert (again.text, again.headers["a"]) == (text, "b")
        again.ack()
        web.dead_letters("jobs", left)


SCHEMAS = {  # type: text, a valid message, an invalid one
    "json": ('{"type":"object","required":["id"],"properties":{"id":{"type":"string"}}}', {"id": "x"}, '{"other":1}'),
    "avro": ('{"type":"record","name":"Order","fields":[{"name":"id","type":"string"}]}', {"id": "x"}, '{"id":1}'),
    "graphql": ("type Query { id: String }", "{ id }", "{ other }"),
    "protobuf": ('syntax = "proto3"; message Order { string id = 1; }', {"id": "x"}, "\x1f"),
}


def create_schema(sdk, client, kind, text):
    path = sdk.directory / f"schema.{kind}"
    path.write_text(text)
    client.schema(name=f"order.{kind}", type=kind, path=str(path))


def check_schema(sdk, client, web, kind):
    text, valid, invalid = SCHEMAS[kind]
    producer = client.producer(station=kind)
    producer.produce(values=[invalid])
    create_schema(sdk, client, kind, text)
    create_schema(sdk, client, kind, text)
    client.attach(name=f"order.{kind}", station=kind)
    by_server = sdk.language == "python" and kind != "protobuf"
    until(lambda: ("does not match" if by_server else "Schema validation has failed") in error_of(lambda: producer.produce(values=[invalid])), "the new schema")
    until(lambda: invalid.encode().hex() in [letter["message"]["data"] for letter in web.overview(kind)["schema_failed_messages"]], "a dead letter")
    consumer = client.consumer(station=kind, last=0)
    producer.produce(values=[valid])
    assert consumer.take(1)[0].decode() == valid
    return producer


def check_schema_versions(sdk, client, web):
    producers = {kind: check_schema(sdk, client, web, kind) for kind in SCHEMAS}
    create_schema(sdk, client, "protobuf", 'syntax = "proto3"; message Order { string id = 1; string note = 2; }')
    web.call("PUT", "schemas/rollBackVersion", schema_name="order.protobuf", version_number=2)
    consumer = client.consumer(station="protobuf", name="second", last=0)
    newer = {"id": "x", "note": "new"}
    until(lambda: not error_of(lambda: producers["protobuf"].produce(values=[newer])) and consumer.take(1)[0].decode() == newer, "version 2")
    client.detach(station="json")
    until(lambda: not error_of(lambda: producers["json"].produce(values=["anything"])), "the push of the detach")


SEVERAL_FILES = {
    "order.proto": 'syntax = "proto3"; package shop; import "lib/money.proto"; import "google/protobuf/timestamp.proto";'
                   "message Order { string id = 1; acme.type.Money price = 2; google.protobuf.Timestamp at = 3; }",
    "lib/money.proto": 'syntax = "proto2"; package acme.type; message Money { required string currency = 1; }',
    "order.json": '{"$schema": "http://json-schema.org/draft-07/schema#", "$id": "https://example.com/order.json", "type": "object",'
                  '"properties": {"price": {"$ref": "lib/money.json#/definitions/money"}}}',
    "lib/money.json": '{"$id": "https://example.com/lib/money.json", "definitions": {"money": {"type": "object", "required": ["currency"]}}}',
}


@pytest.mark.parametrize("ending", ["proto", "json"])
def test_a_schema_of_several_files(sdk, broker, tmp_path, ending):
    (tmp_path / "lib").mkdir()
    for name, text in SEVERAL_FILES.items():
        (tmp_path / name).write_text(text)
    good(thebes("schema", "add", "order", tmp_path / f"order.{ending}", "--server", broker.url("root", "memphis")))
    client = sdk.connect(broker, user="app")
    client.station(name="orders", schema="order")
    producer, consumer = client.producer(station="orders"), client.consumer(station="orders")
    assert error_of(lambda: producer.produce(values=[{"id": "x", "price": {}}]))
    order = {"id": "x", "price": {"currency": "EUR"}}
    producer.produce(values=[order])
    assert consumer.take(1)[0].decode() == order


def test_dead_letters_and_schemas(sdk, broker):
    client, web = sdk.connect(broker, user="app"), Web(broker)
    check_dead_letters(sdk, client, web)
    check_schema_versions(sdk, client, web)


@pytest.mark.parametrize("sdk", DRIVERS if os.environ.get("THEBES_TEST_FULL") else ["go"], indirect=True)
async def test_dead_letters_and_schemas_with_three_replicas(sdk, make_server, connect):
    """The node of the SDK leads neither the catalogue nor a station, and a third node serves the HTTP API."""
    nodes = Nodes(make_server, config=WITH_APP).start()
    nc = await connect(nodes[0], user="root", password="memphis")
    leader = (await eventually(lambda: request(nc, "THEBES.CLUSTER.INFO"), lambda info: info["cluster"].get("leader"), "a leader"))["cluster"]["leader"]
    of_sdk, of_web = nodes.others(nodes[leader])
    client, web = sdk.connect(of_sdk, user="app"), Web(of_web)
    for name in ("failed.jobs", "jobs", *SCHEMAS):
        client.station(name=name, replicas=3, dls_station="failed.jobs" if name == "jobs" else "")
        stream = name.replace(".", "#") + "$1"
        await all_current(nc, stream)
        await lead_at(nc, leader, stream)
    check_dead_letters(sdk, client, web)
    check_schema_versions(sdk, client, web)


async def test_producers_and_consumers_continue_after_a_restart(sdk, broker, connect):
    nc, client = await connect(broker, user="root", password="memphis"), sdk.connect(broker, user="app")
    producer = client.producer(station="orders")
    first, second = (client.consumer(station="orders", name=name, group="team", deliveries=10, ack_ms=600_000) for name in ("first", "second"))
    producer.produce(values=["before", "waiting"])
    first.take(1)[0].ack()
    await settled(nc, "orders$1", "team")
    in_memory = {}
    for retention in ("message_age_sec", "ack_based"):
        client.station(name=retention, storage="memory", retention=retention)
        consumer, sender = in_memory[retention] = client.consumer(station=retention), client.producer(station=retention)
        sender.produce(values=["taken", "lost"])
        assert texts(consumer.take(1)) == ["taken"]
    await nc.close()
    broker.again()
    until(lambda: connections(broker) == 1, "a reconnect")
    nc = await connect(broker, user="root", password="memphis")
    until(lambda: not error_of(lambda: producer.produce(values=["after"], id="after")), "a reconnect")
    assert texts(first.take(2)) == ["waiting", "after"]
    for retention, (consumer, sender) in in_memory.items():
        sender.produce(values=["new"])
        [message] = consumer.take(1)
        assert message.text == "new"
        message.ack()
        await settled(nc, f"{retention}$1", "c")
    assert [await stored(nc, f"{retention}$1") for retention in in_memory] == [1, 0]
    first.destroy()
    assert await groups(nc, "orders$1") == ["team"]
    second.destroy()
    await eventually(lambda: groups(nc, "orders$1"), lambda names: names == [], "the removal of the group")


async def test_three_nodes_serve_after_the_loss_of_one(sdk, make_server, connect):
    nodes = Nodes(make_server, config=WITH_APP).start()
    nc = await connect(nodes[0], user="root", password="memphis")
    sdk.connect(nodes[0]).station(name="orders", partitions=2, replicas=3)
    for partition in (1, 2):
        await all_current(nc, f"orders${partition}")
    lost = nodes[await leader_of(nc, "orders$1")]
    nc, client = await connect(nodes.others(lost)[0], user="root", password="memphis"), sdk.connect(lost, user="app")
    producer, consumer = client.producer(station="orders"), client.consumer(station="orders", group="team")
    producer.produce(values=["before"], partition=1)
    survivor = sdk.connect(nodes.others(lost)[1])
    lost.kill()
    for stream in ("orders$1", "orders$2"):
        await leader_of(nc, stream)
    await eventually(lambda: stream_names(nc), bool, "a leader of the catalogue")
    other = survivor.consumer(station="orders", name="other", group="team")
    until(lambda: not error_of(lambda: producer.produce(values=["after"], id="after", partition=1)), "a reconnect")
    assert texts(consumer.take(1, partition=1) + other.take(1, partition=1)) == ["before", "after"]
    other.destroy()
    assert await groups(nc, "orders$2") == ["team"]
