# SPDX-License-Identifier: Apache-2.0
"""Unmodified clients: Paho, MQTT.js and those of Mosquitto. Each case also runs against Mosquitto."""
import json
import queue
import subprocess
from urllib.parse import urlparse

import pytest
from paho.mqtt import client as paho

from mqtt_wire import unique
from support.harness import BUILD

pytestmark = pytest.mark.thebes


def output(*argv):
    return subprocess.run(list(map(str, argv)), stdout=subprocess.PIPE, text=True, timeout=60, check=True).stdout


@pytest.mark.parametrize("transport", ["tcp", "websockets"])
@pytest.mark.parametrize("protocol", [paho.MQTTv311, paho.MQTTv5])
def test_paho_publishes_and_subscribes(broker, protocol, transport):
    events, topic = queue.Queue(), unique()
    client = paho.Client(paho.CallbackAPIVersion.VERSION2, topic, protocol=protocol, transport=transport)
    client.on_connect = lambda *_: client.subscribe(topic, 2)
    client.on_subscribe = lambda *_: events.put("subscribed")
    client.on_message = lambda _client, _data, message: events.put((message.qos, int(message.payload)))
    client.connect("127.0.0.1", urlparse(broker.mqtt if transport == "tcp" else broker.websocket).port)
    client.loop_start()
    try:
        assert events.get(timeout=60) == "subscribed"
        for qos in range(3):
            for n in range(15):
                client.publish(topic, str(n), qos)
            assert [events.get(timeout=60) for _ in range(15)] == [(qos, n) for n in range(15)]
    finally:
        client.disconnect()
        client.loop_stop()


@pytest.mark.other_client
@pytest.mark.parametrize("version, over_websocket", [(4, False), (5, True)])
def test_mqtt_js_resumes_its_session(broker, version, over_websocket):
    url = broker.websocket + "/mqtt" if over_websocket else broker.mqtt
    received = json.loads(output("node", BUILD / "e2e-mqtt" / "worker.mjs", url, version, unique()))
    assert sorted(received) == [[True, f"QoS {qos}", qos, "7" if version == 5 else None] for qos in (1, 1, 2)]


@pytest.mark.other_client
@pytest.mark.parametrize("version", ["311", "5"])
def test_clients_of_mosquitto_use_sessions_and_retained_messages(broker, version):
    topic = unique()
    common = ["-h", "127.0.0.1", "-p", urlparse(broker.mqtt).port, "-V", version, "-q", 2]
    output("mosquitto_sub", *common, "-t", f"{topic}/#", "-i", topic, "-c", "-E")
    output("mosquitto_pub", *common, "-t", f"{topic}/a", "-m", "queued", "-r")
    assert output("mosquitto_sub", *common, "-t", "nothing", "-i", topic, "-c", "-C", 1, "-F", "%p %q %r") == "queued 2 0\n"
    assert output("mosquitto_sub", *common, "-t", f"{topic}/+", "-C", 1, "-F", "%p %q %r") == "queued 2 1\n"
