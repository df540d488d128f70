# SPDX-License-Identifier: Apache-2.0
"""The disks of a cluster are put back from copies of different moments, and the newest starts last."""
import asyncio
import base64
import json
import shutil

import pytest

from support.cli_run import bad, good, thebes
from support.harness import eventually, nth_seq
from support.replicas import Nodes, all_current, lead_at, publish, read_all, request
from support.store_bytes import filler_text

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def take_copy(node):
    node.kill()
    shutil.copytree(node.store, node.directory / "copy")


def put_back(node):
    node.kill()
    shutil.rmtree(node.store)
    shutil.move(node.directory / "copy", node.store)
    (node.store / "jetstream/peers").unlink(missing_ok=True)


async def create(nc, name, **settings):
    config = {"name": name, "subjects": [name], "num_replicas": 3, **settings}
    await eventually(lambda: request(nc, f"STREAM.CREATE.{name}", config, timeout=30), lambda answer: "error" not in answer, f"the stream {name}")


async def fill(nc, name, tag, count):
    texts = [f"{tag} {number} " + filler_text(500) for number in range(count)]
    return {(await publish(nc.jetstream(), name, text)).seq: text for text in texts}


async def findings_become(node, wanted):
    def findings():
        report = json.loads(thebes("doctor", "--json", "--server", node.url())[1])
        return [f["node"] for f in report["findings"] if f["check"] == "replica_set_aside"]
    await eventually(lambda: asyncio.to_thread(findings), lambda found: found == wanted, f"findings about {wanted}")


@pytest.mark.parametrize("is_encrypted", [False, pytest.param(True, marks=pytest.mark.costly)], ids=["plain", "encrypted"])
async def test_the_newest_copy_is_set_aside_and_refilled(make_server, connect, tmp_path, is_encrypted):
    key = tmp_path / "key"
    key.write_text("0123456789abcdef" * 4)
    nodes = Nodes(make_server, config=f'jetstream {{ key_file: "{key}" }}' if is_encrypted else "").start()
    oldest, middle, newest = nodes.nodes
    nc = await connect(newest)
    await create(nc, "S", compression="s2")
    kept = await fill(nc, "S", "kept", 3)
    await all_current(nc)
    for node in oldest, middle:
        take_copy(node)
    for node in oldest, middle:
        node.start()
    nodes.ready()
    await create(nc, "GONE")
    lost = {"GONE": await fill(nc, "GONE", "gone", 2), "S": await fill(nc, "S", "lost", 10)}
    for name in lost:
        await all_current(nc, name)
    take_copy(newest)

    for node in nodes.nodes:
        put_back(node)
    for node in oldest, middle:
        node.start()
    nodes.ready([oldest, middle])
    nc = await connect(oldest)
    await create(nc, "OTHER")  # with the group id of GONE
    new = {"OTHER": await fill(nc, "OTHER", "other", 1), "S": kept | await fill(nc, "S", "new", 5)}
    assert max(new["S"]) == nth_seq(8)
    newest.start()
    await asyncio.to_thread(nodes.ready)
    for name, messages in new.items():
        await lead_at(nc, "n2", name)
        assert await read_all(nc, name) == messages

    await findings_become(oldest, ["n2"])
    command = ["cluster", "set-aside", str(newest.store)]
    if is_encrypted:
        bad(thebes(*command), 1, "--key-file")
    lines = [json.loads(line) for line in good(thebes(*command, *(["--key-file", str(key)] if is_encrypted else []))).splitlines()]
    for name, messages in lost.items():
        assert {line["seq"]: base64.b64decode(line["data"]).decode() for line in lines if line["stream"] == name and "seq" in line} == messages
    assert {line["config"]["name"] for line in lines if "config" in line} >= {"S", "GONE"}

    newest.kill()
    newest.start()
    nodes.ready()
    await findings_become(oldest, ["n2"])
    shutil.rmtree(newest.store / "jetstream/set-aside")
    await findings_become(oldest, [])
