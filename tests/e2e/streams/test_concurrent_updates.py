# SPDX-License-Identifier: Apache-2.0
"""What reads a configuration and writes it back does not undo a change that was made in between."""
import asyncio
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import eventually
from support.memphis_wire import login as login  # a fixture
from support.replicas import RETRIED, Nodes, request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
CHANGED = 15000
REQUESTS = b"API.THEBES.", b"API.OTHERS."
PRODUCT = b'"thebes":', b'"others":'  # in INFO: a reset then uses guards, as with nats-server


async def interrupted(server, subject, change, *words, hide=REQUESTS):
    """Runs `thebes WORD …` through a proxy that calls change() before it passes on the first request to `subject`.
    The proxy hides the server's requests about stations, so that the command line makes their calls itself."""
    changes = [change]

    async def pump(reader, writer):
        try:
            while data := await reader.read(65536):
                if changes and f"PUB $JS.API.{subject}".encode() in data:
                    good(await asyncio.to_thread(changes.pop()))
                writer.write(data.replace(*hide))
        finally:
            writer.close()

    async def serve(client_reader, client_writer):
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
        await asyncio.gather(pump(client_reader, writer), pump(reader, client_writer), return_exceptions=True)

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as proxy:
        url = f"nats://127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        result = await asyncio.to_thread(thebes, *words, "--server", url, "--timeout", "30s")
    assert not changes
    return result


async def test_station_set_keeps_a_schema_that_is_attached_meanwhile(run, server):
    good(run("station", "add", "s", "--max-age", "1h", "--partitions", "2"))
    good(run("schema", "add", "n", "-", "--type", "json", input='{"type": "number"}'))
    good(await interrupted(server, "STREAM.UPDATE.s$2", lambda: run("schema", "attach", "n", "s"), "station", "set", "s", "--max-age", "3d"))
    configs = [info["config"] for info in lines(run("station", "info", "s", "-j"))]
    assert [(c["max_age"], c["metadata"].get("thebes.schema")) for c in configs] == [(3 * 86400 * 10**9, "n")] * 2


async def settings_of(nc):
    config = (await request(nc, "CONSUMER.INFO.s$1.g"))["config"]
    return config["ack_wait"] // 10**9, config["max_deliver"]


async def test_group_set_keeps_another_setting_that_is_changed_meanwhile(run, server, nc):
    good(run("station", "add", "s", "--group", "g"))
    good(await interrupted(server, "CONSUMER.DURABLE.CREATE", lambda: run("group", "set", "s", "g", "--max-deliveries", "7"),
                           "group", "set", "s", "g", "--ack-wait", "5m"))
    assert await settings_of(nc) == (300, 7)


async def test_group_reset_stops_if_a_setting_is_changed_meanwhile(run, server, nc):
    good(run("station", "add", "s", "--group", "g"))
    bad(await interrupted(server, "CONSUMER.DURABLE.CREATE", lambda: run("group", "set", "s", "g", "--max-deliveries", "7", "--ack-wait", "5m"),
                          "group", "reset", "s", "g", "--from", "first", "-y", hide=PRODUCT), 1, "changed meanwhile")
    assert (await request(nc, "CONSUMER.NAMES.s$1"))["consumers"] == ["g"]
    good(run("group", "reset", "s", "g", "--from", "first", "-y"))
    assert await settings_of(nc) == (300, 7)


async def test_only_one_of_several_conditional_updates_succeeds(nc):
    stream = (await request(nc, "STREAM.CREATE.S", {"name": "S"}))["config"]
    consumer = (await request(nc, "CONSUMER.CREATE.S.g", {"stream_name": "S", "config": {"durable_name": "g"}}))["config"]
    updates = {"STREAM.UPDATE.S": lambda text: {**stream, "description": text, "thebes_expected_config": stream},
               "CONSUMER.CREATE.S.g": lambda text: {"stream_name": "S", "config": {**consumer, "description": text}, "thebes_expected_config": consumer}}
    for subject, body in updates.items():
        first, *others = await asyncio.gather(*(request(nc, subject, body(text)) for text in "abc"))
        assert first["config"]["description"] == "a" and [answer["error"]["err_code"] for answer in others] == [CHANGED] * 2
        assert "error" in await request(nc, subject, {**body("d"), "thebes_expected_config": 7})


async def test_a_member_that_joins_with_an_sdk_keeps_a_change_in_flight(make_server, login):
    wire = await login(make_server(jetstream=True, config='authorization { users: [{user: root, password: memphis}] }\nmemphis { enabled: true }'))
    await wire.station("s")
    await wire.consumer("s", "g", max_ack_time_ms=1000)
    for i in range(1, 6):
        config = {**(await wire.api("CONSUMER.INFO.s$1.g"))["config"], "description": str(i)}
        joined, changed = await asyncio.gather(wire.consumer("s", "g", max_ack_time_ms=1000 + i),
                                               wire.api("CONSUMER.CREATE.s$1.g", {"stream_name": "s$1", "config": config}))
        assert joined["error"] == "" and "error" not in changed
        assert (await wire.api("CONSUMER.INFO.s$1.g"))["config"].get("description") == str(i)


async def test_the_removal_of_a_node_keeps_schemas_that_are_attached_meanwhile(make_server, connect):
    nodes = Nodes(make_server, 4).start()
    nc = await connect(nodes[0])
    names = [f"S{i}" for i in range(12)]
    await request(nc, "SCHEMA.ADD.n", {"schema_type": "json", "content": "{}"})
    await asyncio.gather(*(nc.jetstream(timeout=30).add_stream(name=name, num_replicas=3) for name in names))

    async def insist(subject, body, is_done=lambda answer: True):
        async def ask():
            try:
                return await request(nc, subject, body, timeout=10)
            except RETRIED as e:
                return {"error": repr(e)}
        return await eventually(ask, lambda answer: "error" not in answer and is_done(answer), f"{subject} {json.dumps(body)}", seconds=60, pause=0.05)

    async def attach_in_turn(name):
        for mode in ("enforce", "observe") * 2:
            await insist(f"SCHEMA.ATTACH.{name}", {"schema": "n", "mode": mode})
            assert {"name": name, "version": 1, "mode": mode} in (await insist("SCHEMA.INFO.n", None))["streams"]

    leader = (await request(nc, "THEBES.CLUSTER.INFO"))["cluster"]["leader"]
    await asyncio.gather(insist("SERVER.REMOVE", {"peer": "n2" if leader == "n3" else "n3"}, lambda answer: answer["remaining"] == 0),
                         *map(attach_in_turn, names))
