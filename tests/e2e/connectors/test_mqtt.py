# SPDX-License-Identifier: Apache-2.0
"""Flows from and to a real Mosquitto. The other side is Paho."""
import contextlib

import pytest

from brokers import CERTS, PASSWORD, Mosquitto
from pipeline import CA, CERTIFICATE, WRONG_CA, pipeline_that_allows
from pipeline import pipeline as pipeline  # a fixture
from support.harness import until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk]


@pytest.fixture
def broker():
    with Mosquitto() as server:
        server.url, server.tls_url = f"mqtt://shop@127.0.0.1:{server.port}", f"mqtts://shop@localhost:{server.tls_port}"
        yield server


@contextlib.contextmanager
def client(broker, received=None):
    """With a list, the client's session lasts, and gets the messages of `out`."""
    from paho.mqtt import client as paho

    c = paho.Client(paho.CallbackAPIVersion.VERSION2, "" if received is None else "reader", protocol=paho.MQTTv5)
    c.username_pw_set("shop", PASSWORD)
    c.on_message = lambda _c, _data, message: received.append(message)
    properties = paho.Properties(paho.PacketTypes.CONNECT)
    properties.SessionExpiryInterval = 3600
    c.connect("127.0.0.1", broker.port, clean_start=False, properties=properties)
    c.loop_start()
    try:
        until(c.is_connected, "Paho's connection")
        if received is not None:
            c.subscribe("out", 1)
            until(lambda: "SUBACK to reader" in broker.output(), "Paho's subscription")
        yield c
    finally:
        c.disconnect()
        c.loop_stop()


def publish(broker, topic, payloads, qos=1, **more):
    with client(broker) as c:
        for sent in [c.publish(topic, str(payload), qos, **more) for payload in payloads]:
            sent.wait_for_publish(120)


def subscribe(broker, pipeline, resource):
    pipeline.read_from(resource)
    pipeline.until(lambda: "SUBACK to thebes_" in broker.output(), "the subscription")


def test_tls_and_logins(broker, pipeline, make_server):
    pipeline.accepts(broker.url)
    pipeline.accepts(broker.url + "?version=3.1.1")
    pipeline.accepts(broker.tls_url, *CA, *CERTIFICATE)
    pipeline.accepts(broker.tls_url.replace("localhost", "127.0.0.1"), *CA, *CERTIFICATE)
    pipeline.refuses("Not authorized", broker.url, secret="wrong")
    pipeline.refuses("certificate of localhost is not accepted", broker.tls_url, *WRONG_CA, *CERTIFICATE)
    pipeline.refuses("certificate of localhost is not accepted", broker.tls_url, *CERTIFICATE)
    pipeline_that_allows(make_server, "127.0.0.2").refuses("outbound_allow", broker.url)
    broker.kill()
    broker.present("elsewhere")
    broker.start()
    pipeline.refuses("hostname mismatch", broker.tls_url, "--tls-ca-file", CERTS / "elsewhere.pem", *CERTIFICATE)


def test_topic_and_properties_become_headers(broker, pipeline):
    from paho.mqtt import client as paho

    properties = paho.Properties(paho.PacketTypes.PUBLISH)
    properties.ContentType, properties.UserProperty = "text/plain", [("Unit", "K"), ("Mqtt-Topic", "false"), ("Room", "7")]
    publish(broker, "sensors/a/heat", ["kept"], retain=True)
    pipeline.connect(broker.tls_url, *CA, *CERTIFICATE)
    subscribe(broker, pipeline, "sensors/+/heat")
    publish(broker, "sensors/b/heat", ["new"], qos=2, properties=properties)
    kept, new = pipeline.messages(2)
    assert (kept["payload"], kept["headers"]["Mqtt-Retained"], new["payload"]) == ("kept", "true", "new")
    assert {"Mqtt-Topic": "sensors/b/heat", "Content-Type": "text/plain", "Unit": "K", "Room": "7"}.items() <= new["headers"].items()


def test_a_source_acknowledges_only_what_is_synced(broker, pipeline):
    pipeline.connect(broker.url)
    subscribe(broker, pipeline, "in")
    pipeline.freeze()
    publish(broker, "in", range(10))
    until(lambda: broker.output().count("Sending PUBLISH to thebes_") == 10, "the deliveries")
    pipeline.server.kill()
    until(lambda: any("Client thebes_" in line for line in broker.output().splitlines()), "the end of the connection")
    assert "PUBACK from thebes_" not in broker.output()
    pipeline.server.start()
    pipeline.await_all(range(10))
    pipeline.until(lambda: broker.output().count("PUBACK from thebes_") >= 10, "the acknowledgements")


@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_a_source_loses_nothing_through_kills(broker, pipeline, version):
    pipeline.connect(f"{broker.tls_url}?version={version}", *CA, *CERTIFICATE)
    subscribe(broker, pipeline, "in")
    pipeline.pause()
    publish(broker, "in", range(6000))
    broker.save()
    pipeline.resume()
    for count in (1, 1500):
        pipeline.await_count(count)
        pipeline.server.again()
    pipeline.await_count(3000)
    broker.kill()
    pipeline.await_text("Connection refused")
    broker.start()
    pipeline.await_all(range(6000))


def test_a_sink_loses_nothing_through_kills(broker, pipeline):
    received = []
    pipeline.connect(broker.tls_url, *CA, *CERTIFICATE)
    pipeline.produce([*range(3000), "x" * 300000], "-H", "Color: red")
    with client(broker, received):
        pipeline.write_to("out")
        pipeline.until(lambda: received, "the first message")
        pipeline.server.again()
        pipeline.until(lambda: len({m.payload for m in received}) == 3000, "all messages")
    pipeline.await_written(dead_letters=1)
    broker.save()
    broker.kill()
    pipeline.produce(range(3000, 3100))
    pipeline.await_text("Connection refused")
    broker.start()
    with client(broker, received):
        pipeline.until(lambda: len({m.payload for m in received}) == 3100, "all messages")
    assert list({dict(m.properties.UserProperty)["Thebes-Id"]: int(m.payload) for m in received}.values()) == list(range(3100))
    assert ("Color", "red") in received[0].properties.UserProperty


def test_a_denied_topic_makes_a_sink_wait(broker, pipeline):
    pipeline.connect(broker.url)
    pipeline.produce(["a"])
    pipeline.write_to("secret/plans")
    pipeline.await_text("Not authorized")
    assert (pipeline.info()["lag"], pipeline.info()["dead_letters"]) == (1, 0)
