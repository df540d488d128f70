# SPDX-License-Identifier: Apache-2.0
"""Bridges of Mosquitto, which connect a site's broker to Thebes."""
import socket
import subprocess
import types
from urllib.parse import urlparse

import pytest

from mqtt_wire import KEEP_RETAIN, unique
from support.harness import free_port, until

pytestmark = pytest.mark.thebes
BRIDGE_OF_311 = 0x84
STATES = "$SYS/broker/connection/+/state"
USERS = """authorization { users: [{ user: centre, password: centre },
    { user: site, password: site, permissions: { publish: "up.>", subscribe: "down.>" } }] }
"""


@pytest.fixture
def start_site(tmp_path):
    """start_site(server, settings of the bridge): starts a Mosquitto with a bridge to the server."""
    processes = []

    def is_listening(port):
        with socket.socket() as s:
            return s.connect_ex(("127.0.0.1", port)) == 0

    def start(server, settings):
        port, path = free_port(), tmp_path / "site.conf"
        path.write_text(f"listener {port} 127.0.0.1\nallow_anonymous true\nconnection up\naddress 127.0.0.1:{urlparse(server.mqtt).port}\n{settings}\n")
        processes.append(subprocess.Popen(["/usr/sbin/mosquitto", "-c", path], stderr=subprocess.DEVNULL))
        until(lambda: is_listening(port), "the site's port")
        return types.SimpleNamespace(mqtt=f"mqtt://127.0.0.1:{port}", process=processes[-1])

    yield start
    for process in processes:
        process.kill()
        process.wait()


def described(message):
    return message.topic, message.payload.decode(), message.retain


def test_bridge_gets_retain_flags_and_not_its_own_messages(broker, join):
    topic, bridge, other = unique(), join(broker, version=BRIDGE_OF_311), join(broker)
    bridge.subscribe(f"{topic}/#")
    bridge.publish(f"{topic}/own", "from the bridge")
    other.publish(f"{topic}/other", "to the bridge", retain=True)
    assert list(map(described, bridge.drain(other))) == [(f"{topic}/other", "to the bridge", True)]


def test_only_the_state_of_a_bridge_can_be_published_under_sys(serve, join):
    client = join(serve())
    assert client.publish("$SYS/broker/connection/host.up/state", "1", retain=True).reason < 0x80
    for topic in "$SYS/broker/version", "$SYS/broker/connection/state", "$SYS/broker/connection/a/b", "$SYS/REQ/SERVER/PING/state":
        assert client.publish(topic, "1").reason == 0x87


@pytest.mark.other_client
@pytest.mark.parametrize("version", ["", "bridge_protocol_version mqttv31", "bridge_protocol_version mqttv50"])
def test_bridge_carries_both_directions_once_and_reports_its_state(serve, join, start_site, version):
    server = serve()
    centre, monitor = join(server), join(server)
    centre.publish("site/early", "before the bridge", retain=True)
    centre.subscribe("site/#", options=1 | KEEP_RETAIN)
    centre.receive()
    monitor.subscribe(STATES)
    site = start_site(server, f"topic site/# both 1\n{version}")
    state = monitor.receive()
    assert state.payload == b"1"

    sensor = join(site)
    sensor.subscribe("site/#", options=1 | KEEP_RETAIN)
    assert described(sensor.receive()) == ("site/early", "before the bridge", True)
    for sender, topic, retain in (sensor, "site/up", True), (centre, "site/down", True), (sensor, "site/plain", False), (centre, "site/last", False):
        sender.publish(topic, "once", retain=retain)
        assert [described(client.receive()) for client in (sensor, centre)] == [(topic, "once", retain)] * 2
    sensor.publish("site/up", "", retain=True)
    assert described(centre.receive()) == ("site/up", "", True)

    site.process.kill()
    assert monitor.receive().payload == b"0"
    late = join(server)
    late.subscribe("site/#", STATES)
    assert sorted(map(described, late.drain())) == [(state.topic, "0", True), ("site/down", "once", True), ("site/early", "before the bridge", True)]


@pytest.mark.other_client
def test_bridge_works_without_the_right_to_report_its_state(serve, join, start_site):
    server = serve(USERS)
    centre = join(server, user="centre")
    centre.publish("down/setpoint", "21", retain=True)
    centre.subscribe("up/#", STATES)
    sensor = join(start_site(server, "topic up/# out 1\ntopic down/# in 1\nremote_username site\nremote_password site"))
    sensor.subscribe("down/#")
    assert sensor.receive().payload == b"21"
    sensor.publish("up/temperature", "20")
    assert centre.receive().topic == "up/temperature"
    assert '/state" is dropped: the user may not publish' in server.log_text()
