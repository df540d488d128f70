# SPDX-License-Identifier: Apache-2.0
import subprocess
import types

import pytest

from mqtt_wire import CONFIG, Client, is_listening, port_config
from support.harness import Server, free_port, until


@pytest.fixture(scope="module", params=["thebes", pytest.param("mosquitto", marks=pytest.mark.bulk)])
def broker(request, module_path):
    """The server that the cases of a file share: Thebes, or Mosquitto for comparison. `mqtt` and `websocket` are its URLs."""
    if request.param == "thebes":
        server = Server(module_path, jetstream=True, config=CONFIG + port_config() + 'websocket { listen: "127.0.0.1:-1", no_tls: true }').start()
        server.is_thebes = True
        yield server
        assert server.stop() == 0, server.log_text()[-5000:]
        return
    port, websocket = free_port(), free_port()
    path = module_path / "mosquitto.conf"
    path.write_text(f"allow_anonymous true\nmax_queued_messages 0\nlistener {port} 127.0.0.1\nlistener {websocket} 127.0.0.1\nprotocol websockets\nsocket_domain ipv4\n")
    with subprocess.Popen(["/usr/sbin/mosquitto", "-c", path], stderr=subprocess.DEVNULL) as process:
        try:
            until(lambda: is_listening(port) and is_listening(websocket), "Mosquitto's ports")
            yield types.SimpleNamespace(mqtt=f"mqtt://127.0.0.1:{port}", websocket=f"ws://127.0.0.1:{websocket}", is_thebes=False)
        finally:
            process.kill()


@pytest.fixture
def dial():
    """dial(server, version=5): opens sockets, and closes them after the test."""
    made = []

    def make(server, version=5, **options):
        made.append(Client(server, version, **options))
        return made[-1]

    yield make
    for client in made:
        client.drop()


@pytest.fixture
def join(dial):
    """join(server, client id, version=5, …): connects a client, which the server must accept. A user's password is its name."""
    def make(server, name=None, version=5, user=None, **options):
        client = dial(server, version).connect(name, user=user, **{"password": user, **options})
        assert client.connack.reason == 0
        return client

    return make


@pytest.fixture
def serve(make_server):
    """serve(config="", mqtt=""): starts Thebes with its port for MQTT, and further settings outside and inside that map."""
    return lambda config="", mqtt="": make_server(jetstream=True, config=CONFIG + port_config(mqtt) + config)
