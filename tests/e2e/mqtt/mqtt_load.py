# SPDX-License-Identifier: Apache-2.0
"""A cluster with ports for MQTT, and clients of Paho that continue through its restarts."""
from paho.mqtt import client as paho

from support.harness import free_port
from support.replicas import Nodes

REPLICATED = "stations { default_replicas: 3 }\n"


class MqttNodes(Nodes):
    """The port of a node stays the same over restarts."""

    def __init__(self, make_server, config="", **options):
        super().__init__(make_server, config=REPLICATED + config, **options)
        self.mqtt_ports = [free_port() for _ in self.ports]

    def text(self, index):
        return super().text(index) + f'mqtt {{ listen: "127.0.0.1:{self.mqtt_ports[index]}" }}'


class CorrectedPaho(paho.Client):
    """At its second attempt to reconnect, Paho forgets that it has sent a PUBREL, and publishes that message again. MQTT-4.3.3-1 forbids
    this, and a server must take it as a new message."""

    def _messages_reconnect_reset_out(self):
        for message in self._out_messages.values():
            if message.state == paho.mqtt_ms_resend_pubrel:
                message.state = paho.mqtt_ms_wait_for_pubcomp
        super()._messages_reconnect_reset_out()


def paho_client(name, port, **callbacks):
    client = CorrectedPaho(paho.CallbackAPIVersion.VERSION2, name, clean_session=False)
    client.reconnect_delay_set(1, 1)
    for event, callback in callbacks.items():
        setattr(client, event, callback)
    client.connect_async("127.0.0.1", port)
    client.loop_start()
    return client


class Sender:
    """Publishes rising numbers, `at_once` at a time. It does so only in callbacks, because Paho lets a message that is published during a reconnect overtake."""

    def __init__(self, topic, qos, port, at_once=10):
        self.at_once = at_once
        self.topic, self.qos, self.sent, self.acknowledged, self.goes_on = topic, qos, 0, 0, True
        self.client = paho_client(topic, port, on_connect=self.on_connect, on_publish=self.on_publish)

    def send(self, client):
        self.sent += 1
        client.publish(self.topic, str(self.sent - 1), self.qos)

    def on_connect(self, client, _data, _flags, reason, _properties):
        while self.sent < self.at_once and not reason.is_failure:
            self.send(client)

    def on_publish(self, client, *_):
        if self.goes_on:
            self.send(client)
        self.acknowledged += 1
