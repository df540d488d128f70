# SPDX-License-Identifier: Apache-2.0
"""rumqttc, a strict client for Rust: it ends its connection at any packet that it does not expect."""
import subprocess
from urllib.parse import urlparse

import pytest

from mqtt_wire import CONFIG, port_config
from support.harness import BUILD, free_port, until
from support.replicas import Nodes, lead_at, leader_of

DEVICE = BUILD / "tools/bin/rumqttc_device"
pytestmark = [pytest.mark.thebes, pytest.mark.bulk, pytest.mark.parametrize("version", [4, 5]),
              pytest.mark.skipif(not DEVICE.exists(), reason="rumqttc is missing: scripts/test --full builds it")]


class Echo:
    """The program of the folder rumqttc, which returns each message of `device/in` on `device/out`."""

    def __init__(self, server, version, path):
        self.path, self.count = path, 0
        with path.open("w") as log:
            self.process = subprocess.Popen([DEVICE, str(urlparse(server.mqtt).port), str(version), "device"], stdout=log)

    def lines(self, start=""):
        return [line for line in self.path.read_text().splitlines() if line.startswith(start)]

    def check(self, peer):
        """Messages with QoS 1 and 2 come back once and in order, and all their exchanges end."""
        sent = [(b"%d" % (self.count + n), 1 + n % 2) for n in range(20)]
        for payload, qos in sent:
            peer.publish("device/in", payload, qos)
        self.count += len(sent)
        until(lambda: self.lines("error MqttState(Unsolicited") or len(self.lines("received")) >= self.count, "the deliveries to rumqttc")
        assert self.lines("error MqttState(Unsolicited") == []
        until(lambda: len(self.lines("published")) >= self.count, "the answers to rumqttc")
        assert [(p.payload, p.qos) for p in peer.drain()] == sent


@pytest.fixture
def start_echo(tmp_path, version):
    started = []

    def start(server):
        started.append(Echo(server, version, tmp_path / "rumqttc.log"))
        until(lambda: started[-1].lines("subscribed"), "the subscription of rumqttc")
        return started[-1]

    yield start
    for echo in started:
        echo.process.kill()
        echo.process.wait()


def test_rumqttc_resumes_its_session_after_a_restart(make_server, start_echo, join):
    server = make_server(jetstream=True, config=CONFIG + f'mqtt {{ listen: "127.0.0.1:{free_port()}" }}')
    echo, peer = start_echo(server), join(server, keep=True)
    peer.subscribe("device/out", options=2)
    echo.check(peer)

    peer.sync()
    assert server.stop() == 0
    server.start()
    echo.check(join(server, peer.name, keep=True))
    assert echo.lines("connected") == ["connected false", "connected true"]


async def test_rumqttc_keeps_its_connection_through_changes_of_leader(make_server, connect, start_echo, join):
    nodes = Nodes(make_server, config="stations { default_replicas: 3 }\n" + port_config()).start()
    echo, peer, nc = start_echo(nodes[0]), join(nodes[1], keep=True), await connect(nodes[0])
    peer.subscribe("device/out", options=2)
    echo.check(peer)

    first = int((await leader_of(nc, "mqtt~store"))[1:])
    for step in 1, 2:
        await lead_at(nc, f"n{(first + step) % 3}", "mqtt~store")
        echo.check(peer)
    assert echo.lines("connected") == ["connected false"] and echo.lines("error") == []
