# SPDX-License-Identifier: Apache-2.0
"""Replicas `auto`: the default of everything that Thebes creates, and of nothing that a NATS client configures."""
import json

import pytest

from support.cli_run import good, thebes
from support.harness import eventually, until
from support.mqtt_probe import accepts_device
from support.replicas import Nodes, all_current, request, stream_info
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
KEY = "thebes_auto_replicas"
MQTT = 'mqtt { listen: "127.0.0.1:-1" }'
WEB = 'web { listen: "127.0.0.1:-1" }'


def run(node, *words):
    return good(thebes(*words, "--server", node.url(), "--timeout", "30s"))


async def replicas_of(nc, stream):
    """Returns the number, and whether it is auto."""
    config = (await stream_info(nc, stream))["config"]
    return config["num_replicas"], KEY in config["metadata"]


async def test_a_cluster_that_grows_from_one_node_adds_the_replicas(make_server, connect, tmp_path):
    three, export = Nodes(make_server, config=MQTT), tmp_path / "export.yaml"
    first = make_server(config=f"server_name: n0\njournal {{ {three.journal} }}\nmax_payload: 64KB\n{MQTT}", jetstream=True)
    run(first, "station", "add", "orders", "--partitions", "2")
    run(first, "station", "add", "one", "--replicas", "1")
    run(first, "queue", "add", "jobs")
    run(first, "kv", "put", "settings", "colour", "blue")
    until(lambda: accepts_device(first), "a session")
    nc = await connect(first)
    await request(nc, "STREAM.CREATE.PLAIN", {"name": "PLAIN"})
    stale = (await stream_info(nc, "orders$1"))["config"]
    export.write_text(run(first, "export"))
    assert export.read_text().count("replicas: auto") == 2 and "1 (auto)" in run(first, "station", "info", "orders")
    run(first, "apply", "--dry-run", "--exit-code", "-f", export)

    assert first.stop() == 0
    (first.directory / "server.conf").write_text(three.text(0))
    three.nodes.append(first.start())
    three.start()
    nc = await connect(three[1])
    for stream in ("orders$1", "orders$2", "jobs$1", "KV_settings", "mqtt~store"):
        await all_current(nc, stream)
        assert await replicas_of(nc, stream) == (3, True)
    assert [await replicas_of(nc, stream) for stream in ("one$1", "PLAIN")] == [(1, False)] * 2
    run(three[1], "apply", "--dry-run", "--exit-code", "-f", export)
    assert (await request(nc, "STREAM.UPDATE.orders$1", stale))["config"]["num_replicas"] == 3

    assert first.stop() == 0
    until(lambda: accepts_device(three[1]), "a session without the first node", seconds=60)
    assert run(three[2], "kv", "get", "settings", "colour").strip() == "blue"
    run(three[2], "station", "add", "later")
    assert await replicas_of(nc, "later$1") == (3, True)


async def test_a_number_ends_auto_and_a_declaration_does_not(make_server, connect):
    nodes = Nodes(make_server, config=WEB).start()
    nc, web = await connect(nodes[0]), Web(nodes[0])
    for _ in range(2):
        run(nodes[0], "station", "add", "orders", "--no-protect")
        web.post("/api/v1/buckets", json={"name": "b"})
    await all_current(nc, "orders$1")
    await all_current(nc, "KV_b")
    assert thebes("station", "add", "orders", "--no-protect", "--replicas", "1", "--server", nodes[0].url())[0] == 1

    config = (await stream_info(nc, "KV_b"))["config"]
    declared = {key: value for key, value in config.items() if key != "metadata"} | {"num_replicas": 1}
    for verb, body in (("CREATE", declared), ("UPDATE", declared), ("UPDATE", config)):
        assert "error" not in await request(nc, f"STREAM.{verb}.KV_b", body)
        assert await replicas_of(nc, "KV_b") == (3, True)
    await request(nc, "STREAM.UPDATE.KV_b", config | {"num_replicas": 1})
    assert await replicas_of(nc, "KV_b") == (1, False)

    run(nodes[0], "station", "set", "orders", "--replicas", "3")
    assert await replicas_of(nc, "orders$1") == (3, False)
    run(nodes[0], "station", "set", "orders", "--replicas", "1", "-y")
    run(nodes[0], "station", "add", "orders", "--no-protect")
    assert await replicas_of(nc, "orders$1") == (1, False)
    web.patch("/api/v1/stations/orders", json={"replicas": "auto"})
    await all_current(nc, "orders$1")
    settings = web.get("/api/v1/stations/orders").json["settings"]
    assert (settings["replicas"], settings["auto_replicas"]) == (3, True)


async def test_the_setting_decides_what_auto_stands_for(make_server, connect, tmp_path):
    defaults = tmp_path / "defaults.conf"
    defaults.write_text("stations { default_replicas: 1 }")
    nodes = Nodes(make_server, config=f'include "{defaults}"').start()
    nc = await connect(nodes[0])
    run(nodes[0], "station", "add", "orders")
    assert await replicas_of(nc, "orders$1") == (1, True)

    defaults.write_text("stations { default_replicas: 2 }")
    for node in nodes.nodes:
        node.reload()
    await eventually(lambda: replicas_of(nc, "orders$1"), lambda found: found == (2, True), "two replicas")


async def test_a_backup_restores_on_one_node_and_on_three(make_server, connect, tmp_path):
    nodes, single = Nodes(make_server).start(), make_server(jetstream=True)
    nc = await connect(nodes[0])
    run(nodes[0], "station", "add", "orders")
    run(nodes[0], "backup", tmp_path / "of-three")
    run(single, "restore", tmp_path / "of-three")
    assert await replicas_of(await connect(single), "orders$1") == (1, True)

    run(single, "backup", tmp_path / "of-one")
    run(nodes[0], "restore", tmp_path / "of-one", "--station", "orders", "--as", "copy")
    await all_current(nc, "copy$1")
    assert await replicas_of(nc, "copy$1") == (3, True)


def test_a_single_node_ignores_the_setting(make_server):
    server = make_server(config="stations { default_replicas: 3 }", jetstream=True)
    run(server, "station", "add", "orders")
    assert json.loads(run(server, "station", "ls", "--json"))["config"]["num_replicas"] == 1
