# SPDX-License-Identifier: Apache-2.0
"""MQTT 3.1, where it differs from 3.1.1. Each case also runs against Mosquitto."""
import queue
import struct
from urllib.parse import urlparse

import pytest
from paho.mqtt import client as paho

from mqtt_wire import (
    CONNACK,
    CONNECT,
    PUBCOMP,
    PUBREC,
    PUBREL,
    SUBACK,
    SUBSCRIBE,
    UNSUBACK,
    UNSUBSCRIBE,
    packet,
    text,
    unique,
)

pytestmark = pytest.mark.thebes
DUP_AND_QOS_1 = 0x0a


def test_paho_exchanges_messages_with_a_newer_client(broker, join):
    events, topic, newer = queue.Queue(), unique(), join(broker)
    newer.publish(f"{topic}/down", "retained", 2, retain=True, content_type="text/plain")
    newer.subscribe(f"{topic}/up", options=2)
    client = paho.Client(paho.CallbackAPIVersion.VERSION2, topic, protocol=paho.MQTTv31)
    client.on_connect = lambda *_: client.subscribe(f"{topic}/down", 2)
    client.on_message = lambda _client, _data, message: events.put((message.qos, message.retain, message.payload))
    client.connect("127.0.0.1", urlparse(broker.mqtt).port)
    client.loop_start()
    try:
        assert events.get(timeout=60) == (2, True, b"retained")
        for qos in range(3):
            client.publish(f"{topic}/up", "reading", qos)
            assert (lambda p: (p.qos, p.payload))(newer.receive()) == (qos, b"reading")
    finally:
        client.disconnect()
        client.loop_stop()


def test_session_and_will_work_and_connack_has_no_flag(broker, join):
    topic, watcher = unique(), join(broker)
    watcher.subscribe(f"{topic}/will")
    device = join(broker, topic, 3, keep=True, will=(f"{topic}/will", "gone"))
    device.subscribe(topic)
    device.drop()
    assert watcher.receive().payload == b"gone"
    watcher.publish(topic, "queued")
    device = join(broker, topic, 3, keep=True)
    assert not device.connack.present or not broker.is_thebes
    assert device.receive().payload == b"queued"


def test_repeated_packets_may_have_dup(broker, join):
    topic, device = unique(), join(broker, version=3)
    device.send(packet(SUBSCRIBE, b"\0\7" + text(topic) + b"\0", DUP_AND_QOS_1))
    assert device.expect(SUBACK).payload == b"\0"
    device.send(device.message(topic, "once", 2, id=8))
    assert device.expect(PUBREC).id == 8
    device.send(packet(PUBREL, b"\0\x08", DUP_AND_QOS_1))
    assert (device.expect(PUBCOMP).id, device.receive().payload) == (8, b"once")
    device.send(packet(UNSUBSCRIBE, b"\0\x09" + text(topic), DUP_AND_QOS_1))
    assert device.expect(UNSUBACK).id == 9


@pytest.mark.parametrize("flags, name, code", [(0xc2, "announces a login", 0), (0x03, "reserved flag", 0), (0x02, "x" * 40, 0), (0x02, "", 2)])
def test_connect_follows_the_older_rules(broker, dial, flags, name, code):
    device = dial(broker, 3)
    device.send(packet(CONNECT, text("MQIsdp") + struct.pack("!BBH", 3, flags, 0) + text(name)))
    assert device.expect(CONNACK).reason == code
