# SPDX-License-Identifier: Apache-2.0
"""The filters of a source's session, and the properties of messages. The broker is Mosquitto, or a second Thebes."""
import base64
import types

import pytest

from brokers import PASSWORD, Mosquitto
from mqtt.mqtt_wire import CONFIG, Client, port_config, unique
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


@pytest.fixture(params=["thebes", pytest.param("mosquitto", marks=pytest.mark.bulk)])
def device(request, make_server):
    """A client of the broker. Its member `url` is that for a connector."""
    def connect(server):
        client = Client(server).connect(user="shop", password=PASSWORD)
        client.url = server.mqtt.replace("//", "//shop@")
        yield client
        client.drop()

    if request.param == "thebes":
        yield from connect(make_server(jetstream=True, config=CONFIG + port_config()))
    else:
        with Mosquitto() as server:
            yield from connect(types.SimpleNamespace(mqtt=f"mqtt://127.0.0.1:{server.port}"))


def stored_after(pipeline, device, last_topic, *topics):
    """Publishes to the topics and then to `last_topic`. Returns the topics under which the first ones have reached the station."""
    payload, mark = unique(), unique()
    for topic in topics:
        device.publish(topic, payload)
    device.publish(last_topic, mark)
    pipeline.await_all([mark])
    return [m["headers"]["Mqtt-Topic"] for m in pipeline.messages() if m["payload"] == payload]


@pytest.mark.parametrize("version, old, new", [("5", "plant/#", "plant/heat"), ("3.1.1", "+/+", "plant/heat"),
                                               ("5", "+/badges", "plant/heat"), ("5", "plant/heat", "+/heat")])
def test_a_named_session_loses_its_earlier_filter(device, pipeline, version, old, new):
    pipeline.connect(f"{device.url}?version={version}&client_id=line-1")
    pipeline.read_from(old)
    pipeline.await_start()
    good(pipeline.run("flow", "set", "f", "--from", f"c:{new}"))
    pipeline.await_start()
    assert set(stored_after(pipeline, device, "plant/heat", "plant/heat", "plant/badges")) == {"plant/heat"}
    stored_after(pipeline, device, "plant/heat")
    assert stored_after(pipeline, device, "plant/heat", "plant/heat", "plant/badges") == ["plant/heat"]

    good(pipeline.run("flow", "rm", "f", "-y"))
    session = Client(types.SimpleNamespace(mqtt=device.url)).connect("line-1", keep=True, user="shop", password=PASSWORD)
    assert session.unsubscribe(old, new) == [0x11, 0]
    session.drop()


def test_a_new_flow_keeps_the_waiting_messages_that_its_filter_matches(device, pipeline):
    pipeline.connect(device.url)
    pipeline.read_from("plant/#?client_id=line-1")
    pipeline.await_start()
    good(pipeline.run("flow", "rm", "f", "-y"))
    for topic in "plant/badges", "plant/heat":
        device.publish(topic, topic)
    pipeline.read_from("plant/heat?client_id=line-1")
    assert stored_after(pipeline, device, "plant/heat", "plant/badges") == []
    assert [m["payload"] for m in pipeline.messages() if "/" in m["payload"]] == ["plant/heat"]


def test_standard_properties_pass_a_source_and_a_sink(device, pipeline):
    given = {"response": "answers/7", "correlation": b"\0\xff\n", "content_type": "text/plain", "format": 1}
    pipeline.connect(device.url)
    pipeline.read_from("in")
    pipeline.await_start()
    good(pipeline.run("flow", "add", "back", "--from", "s", "--to", "c:out"))
    device.subscribe("out")
    device.publish("in", "question", expiry=3600, user=("Unit", "K"), **given)

    headers = pipeline.messages()[0]["headers"]
    assert (headers["Mqtt-Response-Topic"], base64.b64decode(headers["Mqtt-Correlation-Data"])) == (given["response"], given["correlation"])
    assert 3000 < int(headers["Mqtt-Expiry"]) <= 3600
    arrived = device.receive().properties
    assert given.items() <= arrived.items() and 3000 < arrived["expiry"] <= 3600
    assert {name for name, _ in arrived["user"]} == {"Thebes-Id", "Thebes-Flow-Hops", "Mqtt-Topic", "Content-Type", "Unit"}

    invalid = {"Mqtt-Response-Topic": "a/#", "Mqtt-Correlation-Data": "no base64!", "Mqtt-Expiry": "soon"}
    pipeline.produce(["odd"], *(word for name, value in invalid.items() for word in ("-H", f"{name}: {value}")))
    arrived = device.receive().properties
    assert list(arrived) == ["user"] and invalid.items() <= dict(arrived["user"]).items()
