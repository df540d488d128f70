# SPDX-License-Identifier: Apache-2.0
"""MQTT connections in /connz, in `thebes clients`, and in the events of the system account."""
import json
import types
import urllib.request

import pytest

from mqtt_wire import port_config
from support.cli_run import bad, good, lines, thebes
from support.harness import BUILD, free_port, until
from support.leaf_sites import page
from support.replicas import Nodes, request

pytestmark = pytest.mark.thebes
ACCOUNTS = """system_account: SYS
accounts { A { jetstream: enabled, users: [{ user: a, password: a }] }, B { jetstream: enabled, users: [{ user: b, password: b }] },
           SYS { users: [{ user: sys, password: sys }] } }
"""


async def next_event(events, kind="mqtt"):
    while True:
        message = await events.next_msg(60)
        if (body := json.loads(message.data)).get("client", {}).get("client_type") == kind:
            return message.subject.split(".")[-1], body


@pytest.mark.parametrize("kind", ["thebes", pytest.param("nats-server", marks=pytest.mark.bulk)])
async def test_connz_and_events_have_the_fields_of_nats_server(serve, make_server, join, dial, connect, kind):
    if kind == "thebes":
        server = port = serve(ACCOUNTS)
    else:
        number = free_port()
        server = make_server(jetstream=True, binary=BUILD / "tools/bin/nats-server-2.15",
                             config=f'server_name: n\nhttp: "127.0.0.1:-1"\nmqtt {{ listen: "127.0.0.1:{number}" }}\n{ACCOUNTS}')
        port = types.SimpleNamespace(mqtt=f"mqtt://127.0.0.1:{number}")
    system = await connect(server, user="sys", password="sys")
    events = await system.subscribe("$SYS.>")
    await system.flush()
    device = join(port, "sensor", 4, user="a")
    name, connected = await next_event(events)
    assert (name, *map(connected["client"].get, ("client_id", "acc", "user", "kind"))) == ("CONNECT", "sensor", "A", "a", "Client")
    device.subscribe("t", options=0)
    device.publish("t", "12345", qos=0)
    device.receive()
    row, = page(server, "/connz?mqtt_client=sensor&auth=1")["connections"]
    assert [row[key] for key in ("cid", "type", "mqtt_client", "authorized_user", "in_msgs", "subscriptions")] == [
        connected["client"]["id"], "mqtt", "sensor", "a", 1, 1]
    assert (row["out_msgs"], row["out_bytes"]) == (1, 5) or kind != "thebes"
    assert [row["type"] for row in page(server, "/connz")["connections"]] == ["nats", "mqtt"] and page(server, "/varz")["connections"] == 2
    assert page(server, "/connz?mqtt_client=other")["connections"] == []
    await system.request(f"$SYS.REQ.SERVER.{server.info()['server_id']}.KICK", json.dumps({"cid": row["cid"]}).encode(), 60)
    name, left = await next_event(events)
    assert (name, left["reason"], left["client"]["client_id"], left["sent"]["msgs"], device.last_words()) == ("DISCONNECT", "Kicked", "sensor", 1, None)
    closed, = until(lambda: page(server, "/connz?mqtt_client=sensor&state=closed")["connections"], "the closed connection")
    assert (closed["type"], closed["reason"]) == ("mqtt", "Kicked")
    assert dial(port, 4).connect("intruder", user="a", password="wrong").connack.reason == 5
    name, refused = await next_event(events)
    assert (name, refused["client"]["user"], refused["reason"]) == ("ERR", "a", "Authentication Failure")


def test_operator_lists_and_kicks_the_connections_of_its_account(serve, join):
    server = serve(ACCOUNTS + 'web { listen: "127.0.0.1:-1" }')

    def run(user, *words):
        return thebes("clients", *words, "--server", server.url(user, user))

    def devices():
        return {(row["name"], row["client"], row.get("reason")): row["id"] for row in lines(run("a", "ls", "--json")) if row["client"].startswith("MQTT")}

    old, watcher, foreign = join(server, "sensor", user="a"), join(server, "watcher", 4, user="a"), join(server, "foreign", user="b")
    device = join(server, "sensor", user="a", will=("will", "kicked"))
    watcher.subscribe("will")
    assert old.last_words() == 0x8e
    ids = devices()
    assert list(ids) == [("watcher", "MQTT 3.1.1", None), ("sensor", "MQTT 5", None), ("sensor", "MQTT 5", "Duplicate Client ID")]
    login = {"Authorization": "Basic YTph"}  # a:a
    with urllib.request.urlopen(urllib.request.Request(f"{server.web}/api/v1/clients", headers=login), timeout=30) as answer:
        assert set(ids.values()) <= {row["id"] for row in json.load(answer)["clients"]}
    bad(run("b", "kick", ids["sensor", "MQTT 5", None]), 1, "no connection")
    bad(run("a", "kick", ids["sensor", "MQTT 5", "Duplicate Client ID"]), 1, "no connection")
    good(run("a", "kick", ids["sensor", "MQTT 5", None]))
    assert device.last_words() == 0x98 and watcher.receive().payload == b"kicked" and ("sensor", "MQTT 5", "Kicked") in devices()
    foreign.sync()


async def test_pages_name_no_connection_of_another_account(serve, join, connect):
    server = serve(ACCOUNTS)
    for n in range(256):
        join(server, f"d{n}", user="a")
    join(server, "foreign", user="b")
    await connect(server, user="b", password="b")
    nc = await connect(server, user="a", password="a", name="last")
    first = await request(nc, "THEBES.CLIENTS.LIST", {})
    assert [row["name"] for row in first["clients"]] == [f"d{n}" for n in range(256)]
    last, = (await request(nc, "THEBES.CLIENTS.LIST", {"from": first["next"]}))["clients"]
    assert (last["name"], first["next"]) == ("last", {last["node"]: last["id"]})


@pytest.mark.bulk
def test_connections_of_all_nodes_are_listed_in_pages(make_server, join):
    nodes = Nodes(make_server, config="stations { default_replicas: 3 }\n" + port_config()).start()
    devices = {f"d{n}": join(nodes[1 if n else 2], f"d{n}") for n in range(300)}
    rows = [row for row in lines(thebes("clients", "ls", "--json", "--server", nodes[0].url())) if row["client"] == "MQTT 5"]
    assert sorted(row["name"] for row in rows) == sorted(devices)
    good(thebes("clients", "kick", rows[0]["id"], rows[0]["node"], "--server", nodes[0].url()))
    assert devices[rows[0]["name"]].last_words() == 0x98
