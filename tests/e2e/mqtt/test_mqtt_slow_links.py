# SPDX-License-Identifier: Apache-2.0
"""MQTT over a link with little bandwidth."""
import types
from urllib.parse import urlparse

import pytest

from mqtt_wire import port_config
from support.slow_line import SlowLine

pytestmark = [pytest.mark.thebes, pytest.mark.costly]


def test_a_client_that_receives_a_large_packet_is_not_silent(make_server, join):
    server = make_server(jetstream=True, config="journal { slot_size: 8MB, slot_count: 4 }\n" + port_config())
    sender, payload = join(server), b"x" * 900_000
    with SlowLine(urlparse(server.mqtt).port, 200_000) as line:
        receiver = join(types.SimpleNamespace(mqtt=f"mqtt://127.0.0.1:{line.port}"), keepalive=2)
        receiver.subscribe("large")
        sender.publish("large", payload)
        assert receiver.receive().payload == payload
        receiver.subscribe("more")
