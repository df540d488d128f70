# SPDX-License-Identifier: Apache-2.0
"""The habits of real devices, on a real server. tests/unit/features/mqtt_store has the variants of each, in virtual time."""
import json

import nats.errors
import pytest

from mqtt_wire import PUBACK, PUBREC, port_config
from support.cli_run import good, lines, thebes
from support.harness import until
from support.replicas import Nodes, stream_info

pytestmark = pytest.mark.thebes


def test_schema_stops_neither_a_will_nor_the_clearing_of_a_status(serve, join, tmp_path):
    server = serve()

    def run(*words):
        return thebes(*words, "--server", server.url())

    def retained():
        visitor = join(server)
        visitor.subscribe("plant/status")
        return visitor.payloads()

    (tmp_path / "s.json").write_text('{"type": "object"}')
    good(run("station", "add", "readings", "--subjects", "plant.>"))
    good(run("schema", "add", "reading", tmp_path / "s.json"))
    good(run("schema", "attach", "reading", "readings", "--mode", "dead-letter"))
    watcher, device = join(server), join(server, version=4, will=("plant/status", "offline", 1, True))
    watcher.subscribe("plant/status")
    device.send(b"".join(device.message("plant/status", json.dumps({"n": n}), qos, retain=True) for n, qos in enumerate((1, 0, 1))))
    for _ in range(2):
        device.expect(PUBACK)
    device.drop()
    assert [watcher.receive().payload for _ in range(4)] == [b'{"n": 0}', b'{"n": 1}', b'{"n": 2}', b"offline"]
    assert retained() == ["offline"]

    assert join(server, version=4).publish("plant/status", retain=True).kind == PUBACK
    assert retained() == []
    until(lambda: len(lines(run("dls", "ls", "readings", "--json"))) == 2, "two dead letters")


def test_subscriber_outlasts_the_write_deadline(serve, join):
    server = serve('write_deadline: "10ms"\nmax_pending: 128KB')
    reader, sender = join(server), join(server)
    reader.subscribe("t")
    for n in range(200):
        sender.publish("t", f"{n:60000}")
    assert join(server, keepalive=1).last_words() == 0x8d  # takes longer than the deadline
    assert [int(text) for text in reader.payloads()] == list(range(200))


def test_publisher_beyond_the_receive_maximum_is_disconnected(serve, join):
    sender = join(serve())
    maximum = sender.connack.properties["window"]
    sender.send(b"".join(sender.message("t", qos=2) for _ in range(maximum)))
    assert all(sender.read().kind == PUBREC for _ in range(maximum))
    sender.send(sender.message("t", qos=1))
    assert sender.last_words() == 0x93


def test_reloaded_limit_ends_an_offline_session(serve, join):
    server = serve()
    join(server, "sleeper", 4, keep=True).disconnect()
    path = server.directory / "server.conf"
    path.write_text(path.read_text().replace("mqtt { ", 'mqtt { consumer_inactive_threshold: "1s", '))
    server.reload()
    until(lambda: lines(thebes("mqtt", "ls", "--json", "--server", server.url())) == [], "the end of the session", pause=0.2)
    assert not join(server, "sleeper", 4, keep=True).connack.present


async def test_device_answers_a_request_and_a_monitor_is_no_responder(serve, join, connect):
    server = serve("""authorization { users: [{ user: root, password: root }
        { user: pump, password: pump, permissions: { subscribe: "commands.>", allow_responses: true } }] }""")
    nc, monitor, pump = await connect(server, url=server.url("root", "root")), join(server, user="root"), join(server, user="pump")
    monitor.subscribe("#", "+/#")
    with pytest.raises(nats.errors.NoRespondersError):
        await nc.request("commands.stop", b"early", timeout=60)
    assert monitor.receive().payload == b"early"

    pump.subscribe("commands/#")
    inbox = await nc.subscribe(nc.new_inbox())
    await nc.publish("commands.stop", reply=inbox.subject)
    await nc.flush()
    assert pump.publish(pump.receive().properties["response"], "done").reason == 0
    assert (await inbox.next_msg(60)).data == b"done"


async def test_stopped_node_publishes_its_wills_before_its_clients_move(make_server, connect, join):
    nodes = Nodes(make_server, config="stations { default_replicas: 3 }\n" + port_config()).start()
    join(nodes[0])  # creates the store
    leader = nodes[(await stream_info(await connect(nodes[0]), "mqtt~store"))["cluster"]["leader"]]
    gateway = join(leader, will=("status", "offline", 1, True))
    assert leader.stop() == 0 and gateway.last_words() == 0x8b
    panel = join(nodes.others(leader)[0])
    panel.subscribe("status")
    assert [(p.payload, p.retain) for p in panel.drain()] == [(b"offline", True)]
