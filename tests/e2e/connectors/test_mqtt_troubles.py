# SPDX-License-Identifier: Apache-2.0
"""Control characters, computed topics, waits and lost sessions in MQTT. RabbitMQ 4 passes on what Mosquitto refuses."""
import base64
import contextlib
import json
import select
import socket
import socketserver
import threading

import pytest

from brokers import Mosquitto, RabbitMQ, is_listening
from pipeline import Pipeline
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good
from support.harness import free_port, until
from test_mqtt import broker as broker
from test_mqtt import client, publish, subscribe

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk]


def encoded(value):
    return f"=?binary?B?{base64.b64encode(value).decode()}?="


class RabbitWithMqtt(RabbitMQ):
    def __init__(self):
        self.mqtt_port = free_port()
        super().__init__(4, f"mqtt.listeners.tcp.1 = 127.0.0.1:{self.mqtt_port}")

    def configure(self):
        super().configure()
        self.write("plugins", "[rabbitmq_auth_mechanism_ssl, rabbitmq_mqtt].")
        self.port = self.mqtt_port

    def is_ready(self):
        return is_listening(self.port)


class ImpatientMosquitto(Mosquitto):
    """Disconnects a client after 15 seconds of silence."""

    def configure(self):
        super().configure()
        self.write("mosquitto.conf", "max_keepalive 10\n" + (self.directory / "mosquitto.conf").read_text())


class Relay(socketserver.ThreadingTCPServer):
    """Stands before a broker. `greeting` answers CONNECT in the broker's place. A mute relay keeps the broker's answers."""
    daemon_threads, greeting, is_mute, has_kept = True, None, False, False

    def __init__(self, broker):
        super().__init__(("127.0.0.1", 0), None)
        self.broker, self.url = broker, f"mqtt://shop@127.0.0.1:{self.server_address[1]}"

    def finish_request(self, request, client_address):
        with contextlib.suppress(OSError):
            if (greeting := self.greeting) is not None:
                request.recv(65536)
                request.sendall(greeting)
                return
            with socket.create_connection(("127.0.0.1", self.broker.port)) as far:
                is_mute = self.is_mute
                while data := (ready := select.select([request, far], [], [])[0][0]).recv(65536):
                    if ready is far and is_mute:
                        self.has_kept = True
                    else:
                        (request if ready is far else far).sendall(data)


@pytest.fixture
def relay(broker):
    with Relay(broker) as made:
        threading.Thread(target=made.serve_forever, daemon=True).start()
        yield made
        made.shutdown()


def test_a_source_keeps_control_characters_of_topics_and_properties(pipeline):
    from paho.mqtt import client as paho

    properties = paho.Properties(paho.PacketTypes.PUBLISH)
    properties.UserProperty = [("Note", "a\tb"), ("two words", "ä")]
    with RabbitWithMqtt() as rabbit:
        pipeline.connect(f"mqtt://shop@127.0.0.1:{rabbit.port}")
        pipeline.read_from("in/#")
        pipeline.until(lambda: [p.get("unready_sources") for p in pipeline.info()["partitions"]] == [[]], "the subscription")
        publish(rabbit, "in/a", ["property"], properties=properties)
        publish(rabbit, "in/a\tb", ["topic"])
        publish(rabbit, "in/a", ["last"])
        pipeline.await_all(["property", "topic", "last"])
    headers = {m["payload"]: m["headers"] for m in pipeline.messages()}
    assert (headers["property"]["Note"], headers["property"][encoded(b"two words")]) == (encoded(b"a\tb"), "ä")
    assert headers["topic"]["Mqtt-Topic"] == encoded(b"in/a\tb")


def test_a_sink_sets_a_tab_aside_and_keeps_encoded_bytes(broker, pipeline):
    received = []
    pipeline.connect(broker.url)
    for payload, value in (("tab", "a\tb"), ("binary", encoded(b"\0\xff")), ("blank", encoded(b" a"))):
        pipeline.produce([payload], "-H", f"Note: {value}")
    with client(broker, received):
        pipeline.write_to("out")
        pipeline.until(lambda: len({m.payload for m in received}) == 2, "two messages")
    assert {m.payload: dict(m.properties.UserProperty)["Note"] for m in received} == {b"binary": encoded(b"\0\xff"), b"blank": " a"}
    pipeline.await_written(dead_letters=1)
    pipeline.await_text("a header is not printable")


def test_a_message_that_ends_the_connection_becomes_a_dead_letter(broker, pipeline):
    received = []
    pipeline.connect(f"{broker.url}?version=3.1.1")
    pipeline.produce([*range(50), "x" * 300000, *range(50, 100)])
    with client(broker, received):
        pipeline.write_to("out")
        pipeline.until(lambda: len({m.payload for m in received}) == 100, "the other messages")
    assert list(dict.fromkeys(int(m.payload) for m in received)) == list(range(100))
    pipeline.await_written(dead_letters=1)


def test_a_value_stays_in_its_level_of_a_computed_topic(broker, pipeline):
    received = []
    pipeline.connect(broker.url)
    values = ["a", "a/b", "+", "#", "$SYS", "a\tb", "\x85", "", None, "secret", 7, "ä b"]
    pipeline.produce(json.dumps({"id": value}) for value in values)
    with client(broker, received) as reader:
        reader.subscribe("+/cmd", 1)
        until(lambda: broker.output().count("SUBACK to reader") == 2, "Paho's subscription")
        pipeline.write_to("{payload.id}/cmd")
        pipeline.until(lambda: len({m.topic for m in received}) == 3, "three messages")
    assert list(dict.fromkeys(m.topic for m in received)) == ["a/cmd", "7/cmd", "ä b/cmd"]
    pipeline.await_written(dead_letters=9)


def test_a_lost_session_is_a_gap(broker, pipeline):
    pipeline.connect(broker.url)
    subscribe(broker, pipeline, "in")
    for losses in (1, 2):
        publish(broker, "in", [losses])
        pipeline.await_all([losses])
        assert pipeline.info()["missed"] == losses - 1
        broker.kill()  # before it has saved the session
        broker.start()
        pipeline.until(lambda losses=losses: broker.output().count("SUBACK to thebes_") > losses, "the new subscription")
        pipeline.await_missed(losses, "has lost the session")
    pipeline.server.again()
    publish(broker, "in", ["last"])
    pipeline.await_all(["last"])
    assert pipeline.info()["missed"] == 2


def read_one_and_die(broker, pipeline, url):
    pipeline.connect(url)
    subscribe(broker, pipeline, "in")
    publish(broker, "in", ["first"])
    pipeline.until(lambda: "PUBACK from thebes_" in broker.output(), "the acknowledgement")
    pipeline.server.kill()


def await_second_subscription(broker, pipeline):
    pipeline.until(lambda: broker.output().count("SUBACK to thebes_") >= 2, "the new subscription")
    publish(broker, "in", ["last"])
    pipeline.await_all(["last"])


@pytest.mark.parametrize("version, is_lost", [("5", True), ("3.1.1", True), ("5", False)])
def test_a_kill_during_the_login_hides_no_lost_session(broker, relay, pipeline, version, is_lost):
    read_one_and_die(broker, pipeline, f"{relay.url}?version={version}")
    publish(broker, "in", ["meanwhile"])
    if is_lost:
        broker.kill()
        broker.start()
    relay.is_mute = True
    pipeline.server.start()
    pipeline.until(lambda: relay.has_kept, "the broker's answer")
    pipeline.server.kill()
    relay.is_mute = False
    pipeline.server.start()
    await_second_subscription(broker, pipeline)
    assert ("meanwhile" not in [m["payload"] for m in pipeline.messages()], pipeline.info()["missed"]) == (is_lost, is_lost)


@pytest.mark.parametrize("greeting, reason", [(b"\x20\3\0\x87\0", "Not authorized"), (b"", "the connection has ended")], ids=["refused", "closed"])
def test_a_refused_login_is_no_gap(broker, relay, pipeline, greeting, reason):
    read_one_and_die(broker, pipeline, relay.url)
    relay.greeting = greeting
    pipeline.server.start()
    pipeline.await_text(reason)
    relay.greeting = None
    await_second_subscription(broker, pipeline)
    assert pipeline.info()["missed"] == 0


def test_a_source_that_waits_keeps_its_connection(make_server):
    pipeline = Pipeline(make_server(jetstream=True, config="max_payload: 50000"))
    with ImpatientMosquitto() as broker:
        pipeline.connect(f"mqtt://shop@127.0.0.1:{broker.port}")
        subscribe(broker, pipeline, "in")
        publish(broker, "in", ["first", "x" * 100000, "last"])
        pipeline.await_text("max_payload")
        pings = broker.output().count("PINGREQ from thebes_")
        pipeline.until(lambda: broker.output().count("PINGREQ from thebes_") >= pings + 4, "20 seconds of pings")
        assert broker.output().count("Sending CONNACK to thebes_") == 1
        good(pipeline.run("flow", "set", "f", "--from", "c:in?oversize=skip"))
        assert [m["payload"] for m in pipeline.messages(2)] == ["first", "last"]
