# SPDX-License-Identifier: Apache-2.0
"""A full disk admits the changes that free space, and refuses those that would use up its reserve."""
import contextlib
import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from nats.aio.client import Client
from nats.js.errors import APIError

from support.cli_run import good, thebes
from support.harness import Server, eventually
from support.replicas import Nodes, all_current, request
from support.small_disk import ServerOnTmpfs, server_on_tmpfs
from support.store_bytes import filler
from support.web_client import Web
from tiering.tier_tools import Admin, Bucket

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
NO_SPACE = 10047
MIB = 1 << 20
WEB = 'web { listen: "127.0.0.1:-1" }'


@pytest.fixture
def server(tmp_path: Path) -> Iterator[ServerOnTmpfs]:
    with server_on_tmpfs(tmp_path, f"journal {{ slot_size: 1MB, slot_count: 4 }}\n{WEB}") as server:
        yield server


@pytest.fixture
def nodes(make_server, tmp_path: Path) -> Iterator[Nodes]:
    nodes = Nodes(make_server)
    with contextlib.ExitStack() as stack:
        for index in range(3):
            (tmp_path / f"small{index}").mkdir()
            nodes.nodes.append(stack.enter_context(server_on_tmpfs(tmp_path / f"small{index}", nodes.text(index))))
        yield nodes.ready()


def run(server: Server, line: str, text: str = "") -> str:
    return good(thebes(*line.split(), "--server", server.url(), input=text))


async def publish_error(nc: Client, subject: str, payload: bytes = b"new") -> int | None:
    return json.loads((await nc.request(subject, payload, timeout=60)).data).get("error", {}).get("err_code")


async def awaits_space(nc: Client) -> None:
    await eventually(lambda: publish_error(nc, "probe$1.final"), lambda code: code is None, "space", pause=0.1)


async def make_full(nc: Client, *servers: ServerOnTmpfs, free: int = 160 * MIB) -> None:
    run(servers[0], "station add probe")
    for server in servers:
        server.leave_free(free)
    await eventually(lambda: publish_error(nc, "probe$1.final"), lambda code: code == NO_SPACE, "a full disk",
                     pause=0.05)


async def stored(nc: Client, stream: str) -> int:
    return (await request(nc, f"STREAM.INFO.{stream}"))["state"]["messages"]


async def test_settings_are_changed_through_every_interface(server: ServerOnTmpfs, connect) -> None:
    nc = await connect(server)
    run(server, "station add orders --group billing")
    run(server, "queue add jobs --keep-finished 1h")
    run(server, "produce orders order --count 20")
    await make_full(nc, server)

    run(server, "station set orders --max-msgs 15 -y")
    assert await stored(nc, "orders$1") == 15
    assert Web(server).patch("stations/orders", json={"max_msgs": 12, "accept_loss": True}).status == 200
    run(server, "apply -f - -y", "stations:\n  orders: {max_age: 1h, max_msgs: 12, groups: {billing: {}}}\n")
    assert await stored(nc, "orders$1") == 12

    run(server, "station set orders --no-protect -y")
    config = (await request(nc, "STREAM.INFO.orders$1"))["config"]
    assert config["max_age"] == 3600 * 10**9
    updated = await request(nc, "STREAM.UPDATE.orders$1", {**config, "max_msgs_per_subject": 8})
    assert updated["state"]["messages"] == 8
    assert (await request(nc, "STREAM.PURGE.orders$1", {"keep": 6}))["purged"] == 2
    run(server, "station set orders --retention ack --no-needs-group -y")
    run(server, "group reset orders billing --from new --accept-loss -y")
    await eventually(lambda: stored(nc, "orders$1"), lambda count: count == 0, "the skipped messages are removed")
    run(server, "group rm orders billing -y")
    run(server, "queue set jobs --keep-finished 0s --dls-max-count 1 --dls-max-age 1h --dls-full discard -y")


async def test_a_large_configuration_may_get_limits_but_not_grow(server: ServerOnTmpfs, connect) -> None:
    nc = await connect(server)
    config = {"name": "S", "subjects": ["s"], "metadata": {"note": "x" * 10_000}}
    assert "error" not in await request(nc, "STREAM.CREATE.S", config)
    await make_full(nc, server)

    config["max_age"] = 10**12
    config["metadata"]["thebes.dead_letters.max_count"] = "5"
    assert "error" not in await request(nc, "STREAM.UPDATE.S", config)
    for more in ({"subjects": ["s", "t"]}, {"metadata": {"note": "x" * 10_001}}):
        assert (await request(nc, "STREAM.UPDATE.S", {**config, **more}))["error"]["err_code"] == NO_SPACE


async def test_keys_and_objects_are_deleted(server: ServerOnTmpfs, connect) -> None:
    nc = await connect(server)
    js = nc.jetstream(timeout=60)
    keys, objects = await js.create_key_value(bucket="keys", history=2), await js.create_object_store("files")
    for key in ("deleted", "deleted", "purged", "single"):
        await keys.put(key, b"value")
    await objects.put("file", filler(300_000))
    await make_full(nc, server)

    await keys.purge("purged")
    await keys.delete("deleted")
    await objects.delete("file")
    assert (await stored(nc, "KV_keys"), await stored(nc, "OBJ_files")) == (4, 1)
    for growth in (keys.delete("single"), keys.purge("missing"), keys.put("deleted", b"value")):
        with pytest.raises(APIError, match=str(NO_SPACE)):
            await growth


@pytest.mark.bulk
async def test_a_new_tier_takes_the_old_messages(server: ServerOnTmpfs, connect) -> None:
    nc = await connect(server)
    run(server, "station add orders")
    for _ in range(400):
        assert await publish_error(nc, "orders$1.final", filler(60_000)) is None
    await make_full(nc, server, free=184 * MIB)

    with Bucket() as bucket:
        Admin(server).tier(bucket)
        run(server, "station set orders --tier cold --local-max-bytes 1M -y")
        await awaits_space(nc)
        assert await stored(nc, "orders$1") == 400


@pytest.mark.bulk
@pytest.mark.parametrize("change", ["set orders --max-bytes 1M", "purge orders --keep 10", "set orders --replicas 1"])
async def test_a_full_cluster_takes_messages_again(nodes: Nodes, connect, change: str) -> None:
    nc = await connect(nodes[0])
    run(nodes[0], "station add orders --replicas 3")
    run(nodes[0], "station add single --replicas 1")
    for _ in range(400):
        assert await publish_error(nc, "orders$1.final", filler(60_000)) is None
    await all_current(nc, "orders$1")
    await make_full(nc, *nodes.nodes, free=184 * MIB)
    config = (await request(nc, "STREAM.INFO.single$1"))["config"]
    more = await request(nc, "STREAM.UPDATE.single$1", {**config, "num_replicas": 3})
    assert more["error"]["err_code"] == NO_SPACE

    run(nodes[1], f"station {change} -y")
    await awaits_space(nc)
    assert await stored(nc, "orders$1") >= 10
