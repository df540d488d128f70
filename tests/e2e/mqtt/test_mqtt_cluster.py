# SPDX-License-Identifier: Apache-2.0
"""Three nodes: sessions move, connections outlast a change of leader, and kills lose and double nothing."""
import random
import select
import signal

import pytest

from mqtt_load import REPLICATED, MqttNodes, Sender, paho_client
from mqtt_wire import PUBACK, PUBLISH, port_config
from support.harness import eventually, until
from support.replicas import Nodes, request, stream_info

pytestmark = pytest.mark.thebes


async def leader_of(nodes, nc, name="mqtt~store"):
    return nodes[(await stream_info(nc, name))["cluster"]["leader"]]


async def test_session_moves_and_connections_outlast_the_leader(make_server, connect, join):
    nodes = Nodes(make_server, config=REPLICATED + port_config()).start()
    first = join(nodes[0], "mover", keep=True, will=("will", "taken over"))
    first.subscribe("t", options=2)
    nc = await connect(nodes[0])
    assert (await stream_info(nc, "mqtt~store"))["config"]["num_replicas"] == 3
    leader = await leader_of(nodes, nc)
    here, there = nodes.others(leader)
    sender, watcher = join(here), join(there)
    watcher.subscribe("will")
    sender.publish("t", "unacknowledged", qos=2)
    sent = first.expect(PUBLISH)
    mover = join(here if nodes[0] is there else there, "mover", keep=True, will=("will", "connected"))
    assert mover.connack.present and first.last_words() == 0x8e and watcher.receive().payload == b"taken over"
    again = mover.expect(PUBLISH)
    assert (again.id, again.dup) == (sent.id, True)
    doomed = join(leader, will=("will", "of the dead node"))
    leader.kill()
    sender.publish("t", "during the election", qos=2)
    assert mover.payloads() == ["during the election"]
    assert watcher.receive().payload == b"of the dead node" and watcher.drain() == [] and doomed.last_words() is None
    nc = await connect(there)
    await eventually(lambda: nc.publish("will", b"of NATS"), lambda _: select.select([watcher.socket], [], [], 0.1)[0], "the interest of the new leader")
    assert watcher.receive().payload == b"of NATS"


@pytest.mark.bulk
async def test_no_puback_without_a_majority(make_server, connect, join):
    nodes = Nodes(make_server, config=REPLICATED + port_config()).start()
    sleeper = join(nodes[0], "sleeper", keep=True)
    sleeper.subscribe("t")
    sleeper.disconnect()
    leader = await leader_of(nodes, await connect(nodes[0]))
    sender = join(leader)
    for node in nodes.others(leader):
        node.process.send_signal(signal.SIGSTOP)
    sender.send(sender.message("t", "unconfirmed", 1))
    assert sender.read().kind != PUBACK and sender.last_words() is None
    for node in nodes.others(leader):
        node.process.send_signal(signal.SIGCONT)
    nodes.ready()
    join(leader).publish("t", "confirmed")
    assert join(nodes[1], "sleeper", keep=True).payloads() in (["confirmed"], ["unconfirmed", "confirmed"])


@pytest.mark.bulk
async def test_node_without_the_port_leads_and_the_store_gains_replicas(make_server, connect, join):
    nodes = Nodes(make_server)
    plain = nodes.text
    nodes.text = lambda index: plain(index) + (port_config() if index == 0 else "")
    nodes.config = "stations { default_replicas: 1 }\n"
    device = join(nodes.start()[0], keep=True)
    device.subscribe("t")
    nc = await connect(nodes[0])
    assert (await stream_info(nc, "mqtt~store"))["config"]["num_replicas"] == 1
    nodes.config = REPLICATED
    for index, node in enumerate(nodes.nodes):
        (node.directory / "server.conf").write_text(nodes.text(index))
        node.reload()
    await eventually(lambda: stream_info(nc, "mqtt~store"), lambda info: [r["current"] for r in info["cluster"].get("replicas", [])] == [True, True],
                     "three replicas", seconds=60, pause=0.1)
    while await leader_of(nodes, nc) is nodes[0]:
        await request(nc, "STREAM.LEADER.STEPDOWN.mqtt~store")
    device.publish("t", "x", qos=2)
    assert device.payloads() == ["x"]


@pytest.mark.bulk
@pytest.mark.durability
async def test_kills_and_changes_of_leader_lose_and_double_nothing(make_server, connect, join):
    seed = random.randrange(1 << 32)
    print("seed", seed)
    chance, nodes = random.Random(seed), MqttNodes(make_server).start()
    nc = await connect(nodes[0])
    await request(nc, "STREAM.CREATE.S", {"name": "S", "subjects": ["stored.>"], "num_replicas": 3, "duplicate_window": 100_000_000})
    received, clients = [[], [], []], []
    for index, log in enumerate(received):
        subscriber = join(nodes[index], f"reader{index}", 4, keep=True)
        subscriber.subscribe("stored/+", "plain/+", options=2)
        subscriber.disconnect()
        clients.append(paho_client(f"reader{index}", nodes.mqtt_ports[index], on_message=lambda _c, _d, m, log=log: log.append((m.topic, int(m.payload)))))
    senders = [Sender(f"{kind}/{qos}", qos, chance.choice(nodes.mqtt_ports)) for kind in ("stored", "plain") for qos in (1, 2)]
    try:
        for fault in ("mqtt~store", "S", "step down", "any", "all", "mqtt~store", "none"):
            for sender, goal in [(each, each.acknowledged + chance.randrange(20, 100)) for each in senders]:
                until(lambda: sender.acknowledged >= goal, "progress", seconds=120)  # noqa: B023
            nc = await connect(nodes[0])
            if fault == "step down":
                await request(nc, "STREAM.LEADER.STEPDOWN.mqtt~store")
            elif fault != "none":
                victims = nodes.nodes if fault == "all" else [chance.choice(nodes.nodes) if fault == "any" else await leader_of(nodes, nc, fault)]
                for node in victims:
                    node.kill()
                for node in victims:
                    node.start()
                nodes.ready()
        for sender in senders:
            sender.goes_on = False
        until(lambda: all(each.acknowledged == each.sent for each in senders), "the last acknowledgements", seconds=120)
        until(lambda: all(len(set(log)) == sum(each.sent for each in senders) for log in received), "all messages", seconds=120, pause=0.2)
    finally:
        for client in (*clients, *(each.client for each in senders)):
            client.disconnect()
            client.loop_stop()
    total = (await stream_info(nc))["state"]["messages"]
    sub = await nc.jetstream().subscribe("stored.>", ordered_consumer=True)
    stored = [(m.subject.replace(".", "/"), int(m.data)) for m in [await sub.next_msg(60) for _ in range(total)]]
    print([each.sent for each in senders], "messages")
    for sender in senders:
        for log in received + [stored] * sender.topic.startswith("stored"):
            numbers = [number for topic, number in log if topic == sender.topic]
            assert (numbers if sender.qos == 2 else list(dict.fromkeys(numbers))) == list(range(sender.sent)), sender.topic


@pytest.mark.bulk
async def test_permissions_of_routes_hold_for_mqtt(make_server, connect, join):
    class Guarded(Nodes):
        def text(self, index):
            return super().text(index).replace("name: c,", 'name: c, permissions: { export: { deny: "kept.>" }, import: { deny: "foreign.>" } },')

    nodes = Guarded(make_server, config=REPLICATED + port_config()).start()
    join(nodes[0])
    leader = await leader_of(nodes, await connect(nodes[0]))
    sender, reader = [join(node) for node in nodes.others(leader)]
    reader.subscribe("#")
    nc = await connect(leader)
    await nc.publish("kept.a", b"of NATS")
    await nc.flush()
    assert [sender.publish(topic, topic).reason for topic in ("kept/a", "foreign/a", "open")] == [0x87, 0x87, 0]
    assert reader.payloads() == ["open"]
