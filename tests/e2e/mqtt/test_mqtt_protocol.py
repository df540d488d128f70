# SPDX-License-Identifier: Apache-2.0
"""The protocol, packet by packet. Each case also runs against Mosquitto 2.0.11; where that differs, the case says so.

tests/conformance/mqtt.md assigns the normative statements to these cases."""
import re
import time

import pytest
from websockets.sync.client import connect as websocket_connect

from mqtt_wire import (
    AUTH,
    CONNACK,
    CONNECT,
    DISCONNECT,
    KEEP_RETAIN,
    NO_LOCAL,
    NO_RETAINED,
    PINGREQ,
    PINGRESP,
    PUBACK,
    PUBCOMP,
    PUBLISH,
    PUBREC,
    PUBREL,
    RETAINED_IF_NEW,
    SUBSCRIBE,
    UNSUBSCRIBE,
    packet,
    properties,
    text,
    unique,
)
from support.harness import ROOT, until

pytestmark = pytest.mark.thebes
both_versions = pytest.mark.parametrize("version", [4, 5])


def hello(name="MQTT", level=5, flags=2, props=b"\0", tail=b"\0\1a", head_flags=0):
    return packet(CONNECT, text(name) + bytes([level, flags, 0, 0]) + (props if level == 5 else b"") + tail, head_flags)


# The bytes, the reason of the CONNACK or None, and whether Mosquitto refuses them too.
BAD_HELLOS = {
    "first packet": (packet(PINGREQ), None, True),
    "protocol name": (hello(name="HTTP"), None, True),
    "level 6": (hello(level=6), 1, True),
    "name of 3.1 with a later level": (hello(name="MQIsdp", level=4), 1, True),
    "level of 3.1 with the later name": (hello(level=3), 1, True),
    "flags of the head": (hello(head_flags=1), 0x81, False),
    "reserved flag": (hello(flags=3), 0x81, True),
    "reserved flag of 3.1.1": (hello(level=4, flags=3), None, True),
    "will QoS without a will": (hello(flags=10), 0x81, False),
    "will RETAIN without a will": (hello(flags=34), 0x81, True),
    "will QoS 3": (hello(flags=30, tail=text("a") + b"\0" + text("t") + text("p")), 0x81, True),
    "will is missing": (hello(flags=6), 0x81, True),
    "will with a wildcard": (hello(flags=6, tail=text("a") + b"\0" + text("t/#") + text("p")), 0x90, True),
    "password without a user": (hello(level=4, flags=66, tail=text("a") + text("p")), None, True),
    "user is missing": (hello(flags=130), 0x81, True),
    "user without its flag": (hello(tail=text("a") + text("u")), 0x81, True),
    "user is no UTF-8": (hello(flags=130, tail=text("a") + text(b"\xff")), 0x81, True),
    "id is no UTF-8": (hello(tail=text(b"\xed\xa0\x80")), 0x81, True),
    "persistent without an id": (hello(level=4, flags=0, tail=text("")), 2, True),
    "long id": (hello(tail=text("a" * 1025)), 0x85, False),
    "property twice": (hello(props=properties(session=[1, 2])), 0x82, True),
    "window of 0": (hello(props=properties(window=0)), 0x82, True),
    "property of another packet": (hello(props=properties(alias=1)), 0x81, True),
    "authentication method": (hello(props=properties(method="SCRAM-SHA-1")), 0x8c, True),
}


def test_invalid_connects_are_refused(broker, dial, join):
    watcher = join(broker)
    watcher.subscribe("behind/refusal")
    for name, (data, reason, is_for_both) in BAD_HELLOS.items():
        if broker.is_thebes or is_for_both:
            client = dial(broker)
            client.send(data + client.message("behind/refusal"))
            got = client.last_words()
            assert got == reason if broker.is_thebes else got != 0, name
    assert watcher.drain() == []


def bad_packets(v5):
    """The bytes, the reason of the DISCONNECT, and whether Mosquitto refuses them too."""
    none = b"\0" * v5
    cases = {
        "second CONNECT": (hello(level=4 + v5), 0x82, True),
        "type 0": (packet(0), 0x81, True),
        "CONNACK": (packet(CONNACK, b"\0\0" + none), 0x82, True),
        "AUTH": (packet(AUTH), 0x82, True),
        "length of five bytes": (b"\x30\x80\x80\x80\x80\x01", 0x81, True),
        "too large": (b"\x30\x80\x80\x10", 0x95, False),
        "QoS 3": (packet(PUBLISH, text("a") + b"\0\1" + none, 6), 0x81, True),
        "DUP with QoS 0": (packet(PUBLISH, text("a") + none, 8), 0x81, False),
        "packet id 0": (packet(PUBLISH, text("a") + b"\0\0" + none, 2), 0x81, True),
        "empty topic": (packet(PUBLISH, text("") + none), 0x82, True),
        "wildcard in a topic": (packet(PUBLISH, text("a/+") + none), 0x90, True),
        "NUL in a topic": (packet(PUBLISH, text("a\0") + none), 0x81, True),
        "surrogate in a topic": (packet(PUBLISH, text(b"\xed\xa0\x80") + none), 0x81, True),
        "flags of PUBREL": (packet(PUBREL, b"\0\1"), 0x81, False),
        "flags of SUBSCRIBE": (packet(SUBSCRIBE, b"\0\1" + none + text("a") + b"\0"), 0x81, False),
        "flags of UNSUBSCRIBE": (packet(UNSUBSCRIBE, b"\0\1" + none + text("a")), 0x81, False),
        "flags of PINGREQ": (packet(PINGREQ, flags=1), 0x81, False),
        "flags of DISCONNECT": (packet(DISCONNECT, flags=1), 0x81, True),
        "SUBSCRIBE without a filter": (packet(SUBSCRIBE, b"\0\1" + none, 2), 0x82, False),
        "UNSUBSCRIBE without a filter": (packet(UNSUBSCRIBE, b"\0\1" + none, 2), 0x82, False),
        "filter is no UTF-8": (packet(SUBSCRIBE, b"\0\1" + none + text(b"\xff") + b"\0", 2), 0x81, True),
        "subscription with QoS 3": (packet(SUBSCRIBE, b"\0\1" + none + text("a") + b"\3", 2), 0x82, True),
        "reserved option": (packet(SUBSCRIBE, b"\0\1" + none + text("a") + b"\x40", 2), 0x81, v5),
    }
    return cases | ({
        "padded length": (b"\xc0\x80\x00", 0x81, False),
        "alias 0": (packet(PUBLISH, text("a") + properties(alias=0)), 0x94, True),
        "alias above the maximum": (packet(PUBLISH, text("a") + properties(alias=65)), 0x94, True),
        "unknown alias": (packet(PUBLISH, text("") + properties(alias=1)), 0x82, True),
        "subscription id in PUBLISH": (packet(PUBLISH, text("a") + properties(subscription=1)), 0x82, False),
        "wildcard in the response topic": (packet(PUBLISH, text("a") + properties(response="#")), 0x82, False),
        "user property is no UTF-8": (packet(PUBLISH, text("a") + properties(user=("k", b"\xff"))), 0x81, True),
        "subscription id 0": (packet(SUBSCRIBE, b"\0\1" + properties(subscription=0) + text("a") + b"\0", 2), 0x82, True),
        "shared and not local": (packet(SUBSCRIBE, b"\0\1\0" + text("$share/g/a") + b"\4", 2), 0x82, False),
        "expiry of a clean session": (packet(DISCONNECT, b"\0" + properties(session=5)), 0x82, True),
    } if v5 else {})


@both_versions
def test_invalid_packets_close_the_connection(broker, join, version):
    for name, (data, reason, is_for_both) in bad_packets(version == 5).items():
        if broker.is_thebes or is_for_both:
            client = join(broker, version=version)
            client.send(data)
            got = client.last_words()
            assert not broker.is_thebes or got == (reason if version == 5 else None), name


@both_versions
def test_packets_may_be_split_and_may_follow_connect_at_once(broker, dial, version):
    client, topic = dial(broker, version), unique()
    for byte in client.hello("") + packet(SUBSCRIBE, b"\0\7" + client.props() + text(topic) + b"\0", 2):
        client.send(bytes([byte]))
    client.send(client.message(topic, "x" * 20000) + packet(PINGREQ))
    connack = client.read()
    assert (connack.kind, connack.reason, connack.present) == (CONNACK, 0, False)
    assert version == 4 or connack.properties["assigned"]
    assert len(client.receive().payload) == 20000 and client.expect(PINGRESP)


@both_versions
def test_delivery_has_the_lower_qos_and_keeps_its_order(broker, join, version):
    sender, base = join(broker, version=version), unique()
    readers = [join(broker, version=version) for _ in range(3)]
    for qos, reader in enumerate(readers):
        assert reader.subscribe(f"{base}/+", options=qos) == [qos]
    for n in range(9):
        sender.publish(f"{base}/{n // 3}", str(n), qos=n // 3, dup=n == 5)
    for qos, reader in enumerate(readers):
        got = [reader.receive() for _ in range(9)]
        assert [(p.payload, p.qos, p.dup, p.retain) for p in got] == [(b"%d" % n, min(n // 3, qos), False, False) for n in range(9)]


def test_filters_match_levels_without_normalizing(broker, join):
    base, sender = unique(), join(broker)
    topics = ["B", "B/", "B/a", "B/A", "B/a/b", "B//b", "/B", "B/a.b", "B/a b", "B/a%20b", "B/*", "B/>", "B/\ufeffé", "$B/a", "B/."]
    expected = {"B/#": [t for t in topics if t[0] == "B"], "B/+": [t for t in topics if t.startswith("B/") and t.count("/") == 1], "B/+/b": ["B/a/b", "B//b"],
                "+/B": ["/B"], "+/a": ["B/a"], "$B/#": ["$B/a"], "B/a/#": ["B/a", "B/a/b"], **{t: [t] for t in topics}}
    readers = {name: join(broker) for name in expected}
    for name, reader in readers.items():
        assert reader.subscribe(name.replace("B", base)) == [1]
    for topic in topics:
        sender.publish(topic.replace("B", base), topic, retain=True)
    for name, reader in readers.items():
        assert [(p.topic.replace(base, "B"), p.payload.decode()) for p in reader.drain()] == [(t, t) for t in expected[name]], name
        reader.subscribe(name.replace("B", base))
        assert sorted(reader.payloads()) == sorted(expected[name]), name
    if broker.is_thebes:  # Mosquitto closes the connection
        assert sender.subscribe("a/#/b", "a+", "", "a#", "$share/g", "$share//a", "$share/+/a", "a/" * 200, base) == [0x8f] * 8 + [1]


@both_versions
def test_subscriptions_are_replaced_and_removed(broker, join, version):
    client, base = join(broker, version=version), unique()
    assert client.subscribe((f"{base}/a", 0), (f"{base}/+", 2), (f"{base}/a", 1)) == [0, 2, 1]
    client.publish(f"{base}/a", "both", qos=2)
    got = client.drain()
    assert max(p.qos for p in got) == 2 if version == 5 or broker.is_thebes else got  # Mosquitto takes the first match for 3.1.1
    assert len(got) == 1 or not broker.is_thebes  # Mosquitto sends version 5 a copy for each subscription
    assert client.unsubscribe(f"{base}/+", f"{base}/#") == ([0, 0x11] if version == 5 else [])
    assert client.publish(f"{base}/b", "none").reason == (0x10 if version == 5 else 0)
    client.publish(f"{base}/a", "one", qos=2)
    assert [(p.payload, p.qos) for p in client.drain()] == [(b"one", 1)]


@both_versions
def test_retained_message_is_replaced_and_removed(broker, join, version):
    sender, reader, base = join(broker, version=version), join(broker, version=version), unique()
    sender.publish(f"{base}/a", "old", retain=True)
    sender.publish(f"{base}/a", "new", qos=0, retain=True)
    sender.publish(f"{base}/a", "passing")
    sender.publish(f"{base}/b", "second", qos=2, retain=True)
    reader.subscribe(f"{base}/#")
    assert sorted((p.payload, p.qos, p.retain) for p in reader.drain()) == [(b"new", 0, True), (b"second", 1, True)]
    sender.publish(f"{base}/a", "", retain=True)
    assert [(p.payload, p.retain) for p in reader.drain()] == [(b"", False)]
    reader.subscribe(f"{base}/#")
    assert reader.payloads() == ["second"]


def test_subscription_options_and_identifiers(broker, join):
    client, other, topic = join(broker), join(broker), unique()
    other.publish(topic, "kept", retain=True)
    for options, expected in (RETAINED_IF_NEW, ["kept"]), (RETAINED_IF_NEW, []), (NO_RETAINED, []):
        client.subscribe(topic, options=1 | options)
        assert client.payloads() == expected
    if not broker.is_thebes:  # Mosquitto does not replace the options of a subscription
        client.unsubscribe(topic)
    client.subscribe(topic, options=1 | NO_RETAINED | NO_LOCAL | KEEP_RETAIN, subscription=268435455)
    client.publish(topic, "own")
    other.publish(topic, "foreign", retain=True)
    assert [(p.payload, p.retain, p.properties) for p in client.drain()] == [(b"foreign", True, {"subscription": [268435455]})]
    client.subscribe(f"{topic}/#", options=1 | NO_RETAINED, subscription=7)
    other.publish(topic, "twice")
    assert sorted(n for p in client.drain() for n in p.properties["subscription"]) == [7, 268435455]


def test_properties_reach_subscribers_unchanged(broker, join):
    sender, reader, old, topic = join(broker), join(broker), join(broker, version=4), unique()
    given = {"format": 1, "content_type": "text/plain", "response": "back/here", "correlation": b"\0\xff", "user": [("b", "1"), ("a: b", ""), ("b", "2")]}
    reader.subscribe(topic)
    old.subscribe(topic)
    sender.publish(topic, "text", retain=True, **given)
    assert reader.receive().properties == given and old.receive().payload == b"text"
    reader.subscribe(topic)
    assert reader.receive().properties == given


def test_topic_aliases_in_both_directions(broker, join):
    sender, plain, reader, base = join(broker, "alias" + unique(), keep=True), join(broker), join(broker, aliases=2), unique()
    plain.subscribe(f"{base}/+")
    reader.subscribe(f"{base}/+")
    most = sender.connack.properties["aliases"]
    for topic in "a", "", "b", "c", "":
        sender.publish(topic and f"{base}/{topic}", alias=most)
    assert [(p.topic[-1], p.properties) for p in plain.drain()] == [(t, {}) for t in "aabcc"]
    got = [(p.topic[-1:], p.properties.get("alias")) for p in reader.drain()]
    assert got == ([("a", 1), ("", 1), ("b", 2), ("c", None), ("c", None)] if broker.is_thebes else [(t, None) for t in "aabcc"])  # Mosquitto sends none
    sender.disconnect()
    sender = join(broker, sender.name, keep=True)
    sender.send(sender.message("", alias=most))
    assert sender.last_words() >= 0x80


@both_versions
def test_persistent_session_queues_and_resends_with_the_same_ids(broker, join, version):
    name, topic, sender = unique(), unique(), join(broker)
    client = join(broker, name, version, keep=True)
    assert not client.connack.present
    client.subscribe(topic, options=2)
    for n, qos in enumerate((2, 1, 2)):
        sender.publish(topic, str(n), qos=qos)
    first = [client.expect(PUBLISH) for _ in range(3)]
    client.ack(PUBREC, first[0].id)
    client.expect(PUBREL)
    client.disconnect()
    sender.publish(topic, "offline")
    client = join(broker, name, version, keep=True)
    assert client.connack.present
    again = [client.read() for _ in range(4)]
    assert [(p.kind, p.id, p.dup) for p in again[:3]] == [(PUBREL, first[0].id, False), (PUBLISH, first[1].id, True), (PUBLISH, first[2].id, True)]
    assert (again[3].payload, again[3].dup) == (b"offline", False) and again[3].id not in [p.id for p in first]
    client.disconnect()
    client = join(broker, name, version)
    assert not client.connack.present
    sender.publish(topic, "unsubscribed")
    assert client.drain() == []
    client.disconnect()
    assert not join(broker, name, version, keep=True).connack.present


@both_versions
def test_qos2_packet_id_counts_once_until_it_is_released(broker, join, version):
    name, topic, reader = unique(), unique(), join(broker)
    reader.subscribe(topic, options=2)
    for attempt in range(2):
        sender = join(broker, name, version, keep=True)
        sender.send(sender.message(topic, "once", 2, id=9, dup=attempt > 0))
        assert sender.expect(PUBREC).id == 9
    for _ in range(2):
        sender.ack(PUBREL, 9)
        assert sender.expect(PUBCOMP).id == 9
    sender.publish(topic, "new", qos=2, id=9)
    for _ in range(2):
        sender.publish(topic, "QoS 1", id=9, dup=True)
    assert sorted(reader.payloads()) == ["QoS 1", "QoS 1", "new", "once"]


def test_receive_maximum_limits_deliveries_and_nothing_else(broker, join):
    reader, sender, topic = join(broker, window=2), join(broker), unique()
    reader.subscribe(topic, options=2)
    for n in range(4):
        sender.publish(topic, str(n))
    first, second = reader.expect(PUBLISH), reader.expect(PUBLISH)
    reader.sync()
    reader.send(packet(PINGREQ))
    assert reader.read().kind == PINGRESP and reader.early == []
    reader.ack(PUBACK, first.id, 0x80)
    reader.ack(PUBACK, second.id)
    assert reader.payloads() == ["2", "3"]


def test_message_above_the_maximum_packet_size_is_discarded(broker, join):
    reader, sender, topic = join(broker, packet=100, window=1), join(broker), unique()
    reader.subscribe(topic, options=2)
    for qos in range(3 if broker.is_thebes else 1):  # Mosquitto does not free the window
        sender.publish(topic, "x" * 100, qos=qos)
    sender.publish(topic, "small")
    assert reader.payloads() == ["small"]


@both_versions
def test_will_follows_every_end_but_a_normal_one(broker, join, version):
    watcher, topic = join(broker), unique()
    watcher.subscribe(topic, options=2)
    join(broker, version=version, will=(topic, "normal")).disconnect()
    join(broker, version=version, will=(topic, "lost", 2, True, {"user": [("k", "1"), ("k", "2")]})).drop()
    will = watcher.receive()
    assert (will.payload, will.qos, will.properties) == (b"lost", 2, {"user": [("k", "1"), ("k", "2")]} if version == 5 else {})
    join(broker, version=version, will=(topic, "error", 0)).send(packet(0))
    assert watcher.receive().payload == b"error"
    old = join(broker, version=version, will=(topic, "taken over"))
    join(broker, old.name, version)
    assert old.last_words() == (0x8e if version == 5 and broker.is_thebes else None)  # Mosquitto sends no DISCONNECT
    assert watcher.receive().payload == b"taken over"
    if version == 5:
        join(broker, will=(topic, "requested")).disconnect(reason=4)
        assert watcher.receive().payload == b"requested"
    watcher.subscribe(topic)
    assert watcher.payloads() == ["lost"]


def test_no_local_withholds_the_own_will(broker, join):
    watcher, topic = join(broker), unique()
    watcher.subscribe(topic)
    device = join(broker, keep=True, will=(topic, "gone"))
    device.subscribe(topic, options=1 | NO_LOCAL)
    device.drop()
    assert watcher.receive().payload == b"gone"
    watcher.publish(topic, "foreign")
    assert join(broker, device.name, keep=True).payloads() == ["foreign"]


def test_time_ends_keep_alives_wills_messages_and_sessions(broker, join):
    watcher, sender, base = join(broker), join(broker), unique()
    watcher.subscribe(f"{base}/will")
    sleeper, brief, shortened = join(broker, keep=True), join(broker, keep=True, session=1), join(broker, keep=True)
    sleeper.subscribe(f"{base}/data")
    sleeper.disconnect()
    brief.disconnect()
    shortened.disconnect(session=0)
    sender.publish(f"{base}/data", "expired", retain=True, expiry=1)
    sender.publish(f"{base}/data", "fresh", expiry=1000)
    returner = join(broker, keep=True, will=(f"{base}/will", "returned", 1, False, {"delay": 1000}))
    returner.drop()
    join(broker, returner.name, keep=True).disconnect(session=0)
    began = time.monotonic()
    silent = join(broker, keepalive=1, will=(f"{base}/will", "silent"))
    join(broker, keep=True, will=(f"{base}/will", "delayed", 1, False, {"delay": 3})).drop()
    ending = join(broker, keep=True, session=1, will=(f"{base}/will", "session ended", 1, False, {"delay": 1000}))
    ending.drop()
    assert silent.last_words() == (0x8d if broker.is_thebes else None) and time.monotonic() - began >= 1
    assert sorted(watcher.receive().payload for _ in range(3)) == [b"delayed", b"session ended", b"silent"]
    assert time.monotonic() - began >= 2 and watcher.drain() == []
    assert [join(broker, each.name, keep=True).connack.present for each in (brief, shortened)] == [False, False]
    sleeper = join(broker, sleeper.name, keep=True)
    sleeper.subscribe(f"{base}/data")
    assert [(p.payload, 0 < p.properties["expiry"] < 1000) for p in sleeper.drain()] == [(b"fresh", True)]


@both_versions
def test_shared_subscription_gives_each_message_to_one_member(broker, join, version):
    sender, topic = join(broker), unique()
    if broker.is_thebes:  # Mosquitto sends it to each member
        sender.publish(topic, "retained", retain=True)
    members, other = [join(broker, version=version) for _ in range(2)], join(broker, version=version)
    for member in members:
        member.subscribe(f"$share/a/{topic}")
    other.subscribe(f"$share/b/{topic}", options=0)
    for n in range(10):
        sender.publish(topic, str(n), qos=1 + n % 2)
    shares = [member.payloads(sender) for member in members]
    assert all(shares) and sorted(shares[0] + shares[1]) == list("0123456789")
    assert [(p.payload, p.qos) for p in other.drain(sender)] == [(b"%d" % n, 0) for n in range(10)]


def test_nothing_overtakes_the_messages_of_a_shared_subscription(broker, join):
    sender, member, base = join(broker), join(broker), unique()
    member.subscribe(f"$share/g/{base}/jobs", f"{base}/own")
    messages = ("jobs", 1), ("jobs", 0), ("jobs", 1), ("own", 1), ("jobs", 1), ("jobs", 0)
    sender.send(b"".join(sender.message(f"{base}/{topic}", str(n), qos) for n, (topic, qos) in enumerate(messages)))
    assert member.payloads(sender) == list("012345")


def test_messages_of_a_member_that_ends_go_to_the_others(broker, join):
    if not broker.is_thebes:
        pytest.skip("Mosquitto assigns a message to a member for good")
    sender, leaver, stayer, topic = join(broker), join(broker, window=2), join(broker, keep=True), unique()
    for member in leaver, stayer:
        member.subscribe(f"$share/g/{topic}", options=2)
    stayer.disconnect()
    for payload, qos in ("unacknowledged", 1), ("begun", 2), ("waiting", 2):
        sender.publish(topic, payload, qos=qos)
    assert [leaver.expect(PUBLISH).payload for _ in range(2)] == [b"unacknowledged", b"begun"]
    leaver.disconnect()
    stayer = join(broker, stayer.name, keep=True)
    assert sorted(stayer.receive().payload for _ in range(2)) == [b"unacknowledged", b"waiting"] and stayer.drain() == []


def test_websocket_frames_need_not_align_with_packets(broker):
    with websocket_connect(broker.websocket + "/mqtt", subprotocols=["mqtt"], proxy=None) as ws:
        data, received = hello(level=4, tail=text(unique())) + packet(PINGREQ), bytearray()
        ws.send(data[:5])
        ws.send(data[5:])
        until(lambda: received.extend(ws.recv(60)) or len(received) >= 6, "two packets")
        assert ws.subprotocol == "mqtt" and received == packet(CONNACK, b"\0\0") + packet(PINGRESP)


def test_websocket_confirms_the_subprotocol_of_version_31(broker):
    with websocket_connect(broker.websocket + "/mqtt", subprotocols=["mqttv3.1"], proxy=None) as ws:
        ws.send(packet(CONNECT, text("MQIsdp") + b"\3\2\0\0" + text("old")))
        assert (ws.subprotocol, ws.recv(60)) == ("mqttv3.1", packet(CONNACK, b"\0\0"))


def test_table_of_statements_names_existing_cases():
    table = (ROOT / "tests/conformance/mqtt.md").read_text()
    cases = {name for path in (ROOT / "tests/e2e/mqtt").glob("test_*.py") for name in re.findall(r"def (test_\w+)", path.read_text())}
    named = set(re.findall(r"`(test_\w+)`", table))
    assert named and named <= cases
    for part, count in zip(table.split("\n## ")[1:], (141, 251), strict=True):
        numbers = [f"{section}-{n}" for section, first, last in re.findall(r"(\d+\.\d+\.\d+)-(\d+)(?: to (\d+))?", "\n".join(re.findall(r"(?m)^\|[^|]*", part)))
                   for n in range(int(first), int(last or first) + 1)]
        assert len(numbers) == len(set(numbers)) == count
