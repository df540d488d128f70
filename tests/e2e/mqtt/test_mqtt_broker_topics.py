# SPDX-License-Identifier: Apache-2.0
"""The topics under $SYS/broker."""
import re

import pytest

from mqtt_wire import port_config
from support.harness import until
from support.replicas import Nodes

pytestmark = pytest.mark.thebes
ACCOUNTS = """accounts { A { jetstream: enabled, users: [{ user: a, password: a }, { user: device, password: device, permissions: { subscribe: "down.>" } },
                   { user: partly, password: partly, permissions: { subscribe: { deny: "$SYS.broker.clients.>" } } }] },
               B { jetstream: enabled, users: [{ user: b, password: b }] } }
"""


def figures(client, below="#"):
    """Subscribes, and returns the values that the subscription begins with."""
    client.subscribe(f"$SYS/broker/{below}")
    messages = [m for m in client.drain() if m.retain]
    client.unsubscribe(f"$SYS/broker/{below}")
    return {m.topic.removeprefix("$SYS/broker/"): m.payload.decode() for m in messages}


def test_a_subscription_begins_with_the_figures_of_its_own_account(serve, join):
    server = serve(ACCOUNTS)
    away, foreign = join(server, "away", user="a", keep=True), join(server, user="b")
    away.subscribe("t")
    away.disconnect()
    monitor = join(server, user="a")
    monitor.publish("t", "12345", retain=True)
    foreign.publish("t", "x" * 50000, retain=True)

    found = figures(monitor)
    assert found["version"].startswith("thebes version ") and re.fullmatch(r"\d+ seconds", found["uptime"])
    assert [found[name] for name in ("clients/connected", "clients/disconnected", "clients/total", "subscriptions/count",
                                     "retained messages/count", "messages/stored")] == ["1", "1", "2", "2", "1", "2"]
    found = until(lambda: (now := figures(monitor))["publish/messages/sent"] != "0" and now, "the report of the traffic")
    assert 0 < int(found["publish/messages/received"]) < int(found["messages/received"]) < int(found["bytes/received"]) < 50000
    assert list(figures(monitor, "+/total")) == ["clients/total"] and list(figures(monitor, "version/#")) == ["version"]


async def test_figures_need_the_right_to_subscribe_and_cannot_be_forged(serve, join, connect):
    server = serve(ACCOUNTS)
    assert join(server, user="device").subscribe("$SYS/broker/#") == [0x87]
    names = figures(join(server, user="partly"))
    assert "uptime" in names and not [name for name in names if name.startswith("clients/")]

    monitor, nc = join(server, user="a"), await connect(server, user="a", password="a")
    monitor.subscribe("#", "+/broker/uptime", "$SYS/broker/version")
    await nc.publish("$SYS.broker.version", b"forged")
    await nc.flush()
    assert [payload.split()[0] for payload in monitor.payloads()] == ["thebes"]


@pytest.mark.bulk
def test_changed_figures_of_all_nodes_are_sent_again(make_server, join):
    nodes = Nodes(make_server, config="stations { default_replicas: 3 }\n" + port_config()).start()
    monitor, latest = join(nodes[0]), {}
    monitor.subscribe("$SYS/broker/clients/connected", "$SYS/broker/publish/messages/received", "$SYS/broker/version")
    assert [monitor.receive().retain for _ in range(3)] == [True] * 3
    for index in range(3):
        join(nodes[index]).publish("t", "x")
    while latest != {"connected": b"4", "received": b"3"}:
        message = monitor.receive()
        assert not message.retain and "version" not in message.topic
        latest[message.topic.rpartition("/")[2]] = message.payload
