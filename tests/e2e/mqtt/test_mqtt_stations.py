# SPDX-License-Identifier: Apache-2.0
"""MQTT beside NATS clients and stations, and the life of its store."""
import json
import os
import socket
import urllib.request

import pytest

from mqtt_wire import CONFIG, PUBACK, PUBLISH, PUBREC, PUBREL, port_config
from support.cli_run import bad, good, lines, thebes
from support.harness import eventually, free_port, until
from support.region_sites import PASSWORD, Region
from support.replicas import request

pytestmark = pytest.mark.thebes


def metric(server, name):
    with urllib.request.urlopen(f"{server.monitoring}/metrics", timeout=30) as page:
        return sum(float(line.split()[-1]) for line in page.read().decode().splitlines() if line.split()[0] in (f"thebes_{name}", f"thebes_{name}_total"))


async def test_topics_are_subjects_and_properties_are_headers(serve, join, connect):
    server = serve('mappings { "old.*": "new.{{wildcard(1)}}" }')
    nc, device = await connect(server), join(server)
    sub = await nc.subscribe(">")
    await nc.flush()
    subjects = {"a/b": "a.b", "/a//b/": "/.a./.b./", "a.b/c d": "a//b.c%20d", "*/>/a*": "%2A.%3E.a*", "%20/5%": "%2520.5%", "old/x": "new.x"}
    for topic, subject in subjects.items():
        device.publish(topic, qos=0)
        assert (await sub.next_msg(30)).subject == subject
    device.publish("p", "text", content_type="text/plain", correlation=b"\0\1", response="a/b", format=1, user=[("Line", "7"), ("Nats-Rollup", "all"), ("thebes-if-exists", "replace")])
    assert (await sub.next_msg(30)).headers == {"Nmqtt-Pub": "1", "Content-Type": "text/plain", "Mqtt-Correlation-Data": "AAE=", "Mqtt-Response-Topic": "a/b",
                                                "Mqtt-Payload-Format": "1", "Line": "7"}
    await sub.unsubscribe()
    device.subscribe("in/#", "in/+")
    await nc.publish("in.a//b", b"plain")
    await nc.publish("in.a+", b"safe", reply="back.here", headers={"Nmqtt-Pub": "1", "Line": "7", "Content-Type": "a/b"})
    await nc.flush()
    assert [(p.topic, p.qos, p.properties) for p in device.drain()] == [
        ("in/a.b", 0, {}), ("in/a%2B", 1, {"user": [("Line", "7")], "content_type": "a/b", "response": "back/here"})]
    assert [device.publish(topic).reason for topic in ("$JS/API/STREAM/DELETE/x", "_GR_/a", "a/" * 200)] == [0x87, 0x87, 0x90]


def test_a_user_property_in_lower_case_delays_a_message(serve, join):
    server = serve()
    good(thebes("station", "add", "readings", "--subjects", "plant.>", "--server", server.url()))
    join(server).publish("plant/a", "text", user=[("thebes-delay", "3d")])
    assert len(lines(thebes("schedule", "ls", "readings", "--json", "--server", server.url()))) == 1


@pytest.mark.parametrize("more, reason", [((), 0x83), (("--no-needs-group",), 0)])
def test_a_station_that_needs_a_group_confirms_no_message_without_one(serve, join, more, reason):
    server = serve()
    url = ("--server", server.url())
    good(thebes("station", "add", "readings", "--subjects", "plant.>", "--retention", "ack", *more, *url))
    device = join(server)
    for qos in (1, 2):
        device.send(device.message("plant/a", "early", qos))
    assert [device.read().reason for _ in range(2)] == [reason] * 2

    good(thebes("group", "add", "readings", "archive", *url))
    assert device.publish("plant/a", "kept").reason == 0
    assert good(thebes("consume", "readings", "--group", "archive", *url)) == "kept\n"


def test_station_checks_deduplicates_and_keeps_dead_letters(serve, join, tmp_path):
    server = serve()

    def run(*words):
        return thebes(*words, "--server", server.url())

    (tmp_path / "s.json").write_text('{"type": "object", "required": ["t"]}')
    good(run("station", "add", "readings", "--subjects", "plant.>"))
    good(run("schema", "add", "reading", tmp_path / "s.json"))
    good(run("schema", "attach", "reading", "readings"))
    device, old, reader = join(server), join(server, version=4), join(server)
    reader.subscribe("plant/#", options=2)
    for qos, payload in (1, '{"t":1}'), (1, "{}"), (2, "{}"), (2, '{"t":2}'):
        device.send(device.message("plant/a", payload, qos))
    answers = [device.read() for _ in range(4)]
    assert [(p.kind, p.id, p.reason) for p in answers] == [(PUBACK, 1, 0), (PUBACK, 2, 0x99), (PUBREC, 3, 0x99), (PUBREC, 4, 0)]
    assert "schema" in answers[1].properties["reason"]
    assert device.publish("plant/a", '{"t":3}', qos=2, id=3).reason == 0
    for _ in range(2):
        device.publish("plant/a", '{"t":4}', user=("Nats-Msg-Id", "four"))
    old.send(old.message("plant/a", "{}", 1))
    assert old.last_words() is None
    assert join(server, problems=0).publish("plant/a", "{}").properties == {}
    good(run("schema", "attach", "reading", "readings", "--mode", "dead-letter"))
    assert join(server, version=4).publish("plant/a", "{}").kind == PUBACK
    assert device.publish("plant/a", "[]", qos=2).reason == 0x99
    assert len(lines(run("dls", "ls", "readings", "--json"))) == 2
    assert [json.loads(text)["t"] for text in reader.payloads()] == [1, 2, 3, 4, 4]
    assert json.loads(good(run("request", "$JS.API.STREAM.INFO.readings$1", "")))["state"]["messages"] == 4


@pytest.mark.bulk
async def test_inbox_of_a_flow_takes_no_message(serve, join, connect):
    server = serve()
    nc = await connect(server)
    for words in ("station", "add", "a"), ("station", "add", "b"), ("flow", "add", "sum", "--from", "a", "--to", "b", "--select", "n = count(*)", "--window", "1m"):
        good(thebes(*words, "--server", server.url()))
    await eventually(lambda: request(nc, "STREAM.INFO.flow~sum"), lambda info: "error" not in info, "the inbox")
    assert join(server).publish("flow~sum/state/log", "forged").reason == 0x10


def test_acknowledged_state_survives_a_kill(serve, join):
    server = serve()
    reader, sender = join(server, "reader", keep=True), join(server, "sender", keep=True, will=("t/will", "will"))
    reader.subscribe("t/#", "$share/g/s", options=2)
    for topic, qos in ("t/done", 1), ("t/released", 2), ("t/sent", 2):
        sender.publish(topic, topic, qos=qos, retain=qos == 1)
    reader.receive()
    released, sent = reader.expect(PUBLISH), reader.expect(PUBLISH)
    reader.ack(PUBREC, released.id)
    reader.expect(PUBREL)
    reader.disconnect()
    sender.publish("s", "shared")
    sender.send(sender.message("t/open", "open", 2, id=77))
    sender.expect(PUBREC)
    server.again()
    sender = join(server, "sender", keep=True)
    assert sender.connack.present and sender.publish("t/open", "open", qos=2, id=77, dup=True).reason == 0
    reader = join(server, "reader", keep=True)
    assert reader.expect(PUBREL).id == released.id
    got = reader.drain()
    assert (got[0].id, got[0].dup) == (sent.id, True)
    assert [p.payload for p in got] == [b"t/sent", b"open", b"will", b"shared"]
    sender.subscribe("t/+")
    assert sender.payloads() == ["t/done"]


def test_compaction_frees_the_disk_and_keeps_what_is_needed(serve, join):
    server = serve()
    sleeper, busy = join(server, "sleeper", keep=True), join(server, "busy", keep=True)
    sleeper.subscribe("slow", "$share/g/shared")
    sleeper.disconnect()
    busy.subscribe("fast")
    busy.send(busy.message("slow", "open", 2, id=60000))
    busy.expect(PUBREC)
    busy.publish("shared", "shared", retain=True)
    expected = ["open"]
    while metric(server, "mqtt_compactions") < 2:
        expected.append(str(len(expected)) * 2000)
        busy.publish("slow", expected[-1])
        busy.send(b"".join(busy.message("fast", b"x" * 60000, 1) for _ in range(20)))
        for _ in range(20):
            busy.receive()
            busy.expect(PUBACK)
    stored = json.loads(good(thebes("request", "$JS.API.STREAM.INFO.mqtt~store", "", "--server", server.url())))["state"]
    assert stored["bytes"] < len(expected) * 20 * 60000 / 2
    server.again()
    busy = join(server, "busy", keep=True)
    busy.publish("slow", "open", qos=2, id=60000, dup=True)
    assert join(server, "sleeper", keep=True).payloads() == [*expected, "shared"]
    busy.drain()
    busy.subscribe("shared")
    assert busy.payloads() == ["shared"]


def test_limits_refuse_messages(serve, join, dial):
    server = serve(mqtt='max_queued_messages: 5, max_memory: 30KB, max_keepalive: "30s", consumer_inactive_threshold: "1h", reject_qos2_publish: true, '
                        'downgrade_qos2_subscribe: true')
    sender, sleeper = join(server, keepalive=60), join(server, "sleeper", keep=True, session=7200)
    assert [sender.connack.properties[name] for name in ("keepalive", "qos", "packet")] == [30, 1, 65536] and sleeper.connack.properties["session"] == 3600
    assert sleeper.subscribe("t", options=2) == [1]
    sleeper.disconnect()
    for n in range(7):
        assert sender.publish("t", str(n)).reason == 0
    assert (metric(server, "mqtt_queue_refused"), server.log_text().count("mqtt.max_queued_messages")) == (2, 1)
    sleeper = join(server, "sleeper", keep=True)
    assert sleeper.connack.present and [sleeper.receive().payload for _ in range(5)] == [b"0", b"1", b"2", b"3", b"4"]
    full = next(n for n in range(1000) if sender.publish(f"r/{n}", "x", retain=True).reason == 0x97)
    assert dial(server).connect(keep=True).connack.reason == 0x97
    for n in range(full):
        assert sender.publish(f"r/{n}", retain=True).reason < 0x80
    assert sender.publish("r/again", "x", retain=True).reason < 0x80
    assert dial(server).connect(will=("t", "x", 2)).connack.reason == 0x9b
    sender.send(sender.message("t", qos=2))
    assert sender.last_words() == 0x9b


def test_shared_subscription_with_too_many_messages_keeps_its_queue_and_members(serve, join):
    server = serve(mqtt="max_queued_messages: 5")
    sender, sleeper, slow = join(server), join(server, "sleeper", keep=True), join(server, window=1)
    for member in sleeper, slow:
        member.subscribe("$share/g/t")
    sleeper.disconnect()
    for _ in range(6):
        sender.publish("t")
    assert metric(server, "mqtt_queued") == 6
    sender.publish("t")
    assert (metric(server, "mqtt_queued"), metric(server, "mqtt_queue_refused")) == (6, 1)
    assert 'shared subscription "$share/g/t" has reached' in server.log_text()
    sleeper = join(server, "sleeper", keep=True)
    assert sleeper.connack.present and [sleeper.receive().topic for _ in range(5)] == ["t"] * 5


@pytest.mark.bulk
def test_wills_exceed_a_limit_of_storage_by_a_bounded_amount(serve, join):
    server = serve("accounts { A { users: [{ user: a, password: a }], jetstream { max_file: 1MB } } }\nno_auth_user: a")
    watcher, sender = join(server), join(server)
    watcher.subscribe("will/+")
    next(n for n in range(100) if sender.publish(f"r/{n}", b"x" * 60000, retain=True).reason == 0x97)
    levels = []
    for n in range(80):
        join(server, will=(f"will/{n}", b"x" * 60000, 1, True)).drop()
        levels.append(watcher.receive().qos)
    stored = levels.count(1)
    assert 69 <= stored < 80 and levels == sorted(levels, reverse=True)
    assert metric(server, "mqtt_retained") < stored + 18 and metric(server, "mqtt_refused") == 81 - stored


@pytest.mark.parametrize("subject, is_first", [("$MQTT.>", True), pytest.param(">", False, marks=pytest.mark.bulk)])
async def test_stream_may_overlap_the_subject_of_the_store(serve, join, connect, subject, is_first):
    server = serve()
    nc = await connect(server)
    if not is_first:
        join(server)
    assert "error" not in await request(nc, "STREAM.CREATE.all", {"name": "all", "subjects": [subject], "no_ack": subject == ">"})
    device = join(server)
    device.subscribe("$MQTT/store/parts")
    assert device.publish("$MQTT/store/parts", "own", 2).reason == 0 and device.receive().payload == b"own"
    info = await request(nc, "STREAM.INFO.all", {"subjects_filter": "$MQTT.>"})
    assert info["state"]["subjects"] == {"$MQTT.store.parts": 1}


def test_operator_lists_and_ends_sessions(serve, join):
    server = serve('web { listen: "127.0.0.1:-1" }')

    def run(*words):
        return thebes("mqtt", *words, "--server", server.url())

    assert good(run("ls")) == "no MQTT sessions\n"
    sleeper, device = join(server, "sleeper", keep=True), join(server, "device")
    sleeper.subscribe("t", "$share/g/t")
    sleeper.disconnect()
    device.publish("t", "x", retain=True)
    assert [(row["client_id"], row["state"], row["subscriptions"], row["queued"]) for row in lines(run("ls", "--json"))] == [
        ("device", "connected", 0, 0), ("sleeper", "offline", 2, 1), ("$share/g/t", "shared", 1, 1)]
    with urllib.request.urlopen(f"{server.web}/api/v1/mqtt/sessions?prefix=sl", timeout=30) as page:
        assert {key: value for key, value in json.load(page).items() if key in ("total", "connected", "retained")} == {"total": 1, "connected": 1, "retained": 1}
    assert [metric(server, f"mqtt_{name}") for name in ("connections", "sessions", "queued", "retained")] == [1, 3, 2, 1]
    assert "discarded 1 " in good(run("rm", "sleeper", "-y"))
    with urllib.request.urlopen(urllib.request.Request(f"{server.web}/api/v1/mqtt/sessions?client_id=device", method="DELETE"), timeout=30) as page:
        assert json.load(page)["discarded"] == 0
    assert device.last_words() == 0x98 and good(run("ls")) == "no MQTT sessions\n"
    bad(run("rm", "sleeper", "-y"), 1, "no MQTT session")


@pytest.mark.bulk
def test_map_that_cannot_be_served_warns(make_server):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for config, jetstream, words in (
                (port_config(), False, "needs jetstream"), (port_config("js_domain: hub"), True, "js_domain"), (port_config("colour: red"), True, "colour"),
                (port_config("no_auth_user: nobody"), True, "no_auth_user"), (port_config('tls { cert_file: "absent", key_file: "absent" }'), True, "mqtt.tls"),
                (f'mqtt {{ listen: "127.0.0.1:{taken.getsockname()[1]}" }}', True, "in use")):
            server = make_server(jetstream=jetstream, config=(CONFIG if jetstream else "") + config)
            assert server.mqtt is None and any("MQTT is not served" in line and words in line for line in server.log_text().splitlines()), server.log_text()
            server.end()


@pytest.mark.bulk
def test_backup_restores_sessions_and_retained_messages(serve, join, tmp_path):
    first, second = serve(), serve()
    sleeper = join(first, "sleeper", keep=True)
    sleeper.subscribe("t")
    sleeper.disconnect()
    join(first).publish("t", "kept", retain=True)
    good(thebes("backup", tmp_path / "backup", "--server", first.url()))
    good(thebes("restore", tmp_path / "backup", "--server", second.url()))
    sleeper = join(second, "sleeper", keep=True)
    assert sleeper.connack.present and sleeper.payloads() == ["kept"]
    sleeper.subscribe("t")
    assert sleeper.payloads() == ["kept"]


@pytest.mark.bulk
async def test_region_copies_sessions_and_serves_them_after_its_promotion(make_server, connect, join, dial):
    east, west = [await Region(make_server, connect, name, more=port_config()).open() for name in ("east", "west")]
    login = {"user": "admin", "password": PASSWORD}
    sleeper = join(east.server, "sleeper", keep=True, **login)
    sleeper.subscribe("t")
    sleeper.disconnect()
    await west.follow(east)
    sender = join(east.server, **login)
    sender.publish("t", "copied")
    assert dial(west.server).connect(**login).connack.reason == 0x88
    await west.promote()
    assert sender.last_words() == 0x89
    assert join(west.server, "sleeper", keep=True, **login).payloads() == ["copied"]


@pytest.mark.bulk
async def test_storage_limit_refuses_messages_until_they_are_read(serve, join, connect):
    server = serve("accounts { A { users: [{user: a, password: a}], jetstream { max_store: 400KB } } }")
    sleeper, sender = join(server, "sleeper", keep=True, user="a"), join(server, user="a")
    sleeper.subscribe("t")
    sleeper.disconnect()
    count = next(n for n in range(100) if sender.publish("t", b"x" * 20000).reason == 0x97)
    sleeper = join(server, "sleeper", keep=True, user="a")
    assert count > 10 and all(sleeper.receive() for _ in range(count))
    until(lambda: sender.publish("t", b"x" * 20000).reason == 0, "room", pause=0.05)
    nc = await connect(server, url=server.url("a", "a"))
    assert (await request(nc, "STREAM.INFO.mqtt~store"))["state"]["bytes"] < 100_000


@pytest.mark.bulk
async def test_stored_message_also_reaches_imports_and_other_clusters(serve, join, connect):
    ports = {"east": free_port(), "west": free_port()}
    remotes = ", ".join(f'{{ name: {name}, url: "nats://127.0.0.1:{port}" }}' for name, port in ports.items())
    accounts = """accounts {
        A { users: [{user: a, password: a}], jetstream: enabled, exports: [{stream: "t.>"}], imports: [{service: {account: C, subject: "t.>"}}] }
        B { users: [{user: b, password: b}], jetstream: enabled, imports: [{stream: {account: A, subject: "t.>"}}] }
        C { users: [{user: c, password: c}], jetstream: enabled, exports: [{service: "t.>"}] } }\n"""
    east, west = [serve(accounts + f'gateway {{ name: {name}, listen: "127.0.0.1:{port}", gateways: [{remotes}] }}') for name, port in ports.items()]
    clients = [await connect(server, url=server.url(user, user)) for server, user in ((east, "a"), (east, "b"), (east, "c"), (west, "a"))]
    for nc in clients:
        assert "error" not in await request(nc, "STREAM.CREATE.S", {"name": "S", "subjects": ["t.>"]})

    async def counts(subject):
        return [(await request(nc, "STREAM.INFO.S", {"subjects_filter": subject}))["state"].get("subjects", {}).get(subject, 0) for nc in clients]

    async def probe():
        await clients[0].publish("t.probe")
        return await counts("t.probe")

    await eventually(probe, all, "the interest of the other cluster", pause=0.05)
    assert join(east, user="a").publish("t/reading", "x", qos=2).reason == 0
    await clients[0].publish("t.mark")
    await eventually(lambda: counts("t.mark"), all, "the later message")
    assert await counts("t.reading") == [1, 1, 1, 1]


def test_empty_retained_messages_do_not_pass_the_memory_limit(serve, join):
    server = serve(mqtt="max_memory: 10KB")
    sleeper, sender = join(server, "sleeper", keep=True), join(server)
    sleeper.subscribe("$share/g/t")
    sleeper.disconnect()
    assert any(sender.publish("t", retain=True).reason == 0x97 for _ in range(200))


def test_topic_that_is_mapped_to_a_wildcard_is_refused(serve, join):
    device = join(serve('mappings { "old.*": "new.{{split(1,-)}}" }'))
    device.socket.settimeout(10)
    assert [device.publish(topic).reason for topic in ("old/a-*", "old/a-b")] == [0x90, 0x10]


@pytest.mark.bulk
def test_retained_messages_with_qos_0_do_not_pile_up_before_the_disk(make_server, join):
    server = make_server(jetstream=True, config=CONFIG + port_config(), env={"ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":quarantine_size_mb=1"})
    sender = join(server)

    def peak_bytes():
        with open(f"/proc/{server.process.pid}/status") as status:
            return next(int(line.split()[1]) for line in status if line.startswith("VmHWM")) * 1024

    before = peak_bytes()
    burst = sender.message("r", b"x" * 60000, retain=True) * 50
    for _ in range(100):
        sender.send(burst)
    assert peak_bytes() - before < 150e6
    assert sender.publish("r", "last", retain=True).reason == 0x10


def test_wills_do_not_fill_the_memory(serve, join, dial):
    server = serve(mqtt="max_memory: 4KB")
    sleeper = join(server, "sleeper", keep=True)
    sleeper.subscribe("$share/g/t")
    sleeper.disconnect()
    assert any(dial(server).connect("device", will=("t", "x")).connack.reason == 0x97 for _ in range(100))
    assert join(server, "sleeper", keep=True).receive().payload == b"x"
