# SPDX-License-Identifier: Apache-2.0
"""A restore ends with a record in the catalogue and one in the stream. The loss of these never deletes a stream that was in service, and never
serves a part of a backup unnoticed."""
import json
import re
import shutil
import urllib.request

import pytest

from support.cli_run import thebes
from support.harness import eventually, until
from support.replicas import Nodes, read_all, request, stream_info, wipe

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]

CONFIG = {"name": "S", "subjects": ["s"], "max_msgs": 54321}
END_OF_RESTORE = b'"max_msgs":54321'  # a stream has no limits while it is restored
JOURNAL = 'http: "127.0.0.1:-1", max_payload: 64KB, journal { slot_size: 1MB, slot_count: 4 }'
SAVED = {seq: f"saved {seq}" for seq in range(1, 6)}


@pytest.fixture
async def archive(make_server, connect):
    nc = await connect(make_server(jetstream=True, config=JOURNAL))
    await request(nc, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    for text in SAVED.values():
        await nc.request("s", text.encode(), timeout=60)
    sub, data = await nc.subscribe(nc.new_inbox()), b""
    assert "error" not in await request(nc, "STREAM.SNAPSHOT.S", {"deliver_subject": sub.subject})
    while chunk := (await sub.next_msg(timeout=60)).data:
        data += chunk
    return data


async def restore(nc, archive, finishes=True):
    subject = (await request(nc, "STREAM.RESTORE.S", {"config": CONFIG, "state": {}}))["deliver_subject"]
    assert not (await nc.request(subject, archive, timeout=60)).data
    if finishes:
        assert "error" not in json.loads((await nc.request(subject, b"", timeout=60)).data)


def damage(server, part, numbers):
    """Flips a bit in some occurrences of `part` in the journal."""
    path = server.store / "jetstream/journal/00"
    data = bytearray(path.read_bytes())
    places = [at := data.index(part)]
    while (at := data.find(part, at + 1)) >= 0:
        places.append(at)
    for number in numbers:
        data[places[number]] ^= 1
    path.write_bytes(data)


def recover(server, *words):
    code, out, error = thebes(*words, "--accept-loss", "--server", server.url())
    assert code == 0, out + error
    return out


async def publish(nc, text):
    return (await nc.jetstream(timeout=60).publish("s", text.encode())).seq


async def assert_restored_again(nc, archive):
    async def begin():
        return await request(nc, "STREAM.CREATE.S", CONFIG)
    await eventually(begin, lambda answer: answer.get("state", {}).get("messages") == 0, "a free name")
    assert (await request(nc, "STREAM.DELETE.S"))["success"]
    await restore(nc, archive)
    assert await read_all(nc) == SAVED


async def recovered_catalogue(server, connect):
    """Damages and recovers the catalogue, and loses no record of S."""
    nc = await connect(server)
    for name in ("lost", "later"):
        await request(nc, f"STREAM.CREATE.{name}", {"name": name})
    server.kill()
    damage(server, b'"name":"lost"', [0])
    recover(server.start(), "catalogue", "recover")
    return await connect(server.again())


@pytest.mark.holds_checkpoint
@pytest.mark.parametrize("lost", ["catalogue", pytest.param("stream", marks=pytest.mark.bulk), pytest.param("both", marks=pytest.mark.bulk)])
async def test_a_stream_survives_the_loss_of_the_end_of_its_restore(make_server, connect, archive, lost):
    server = make_server(jetstream=True, config=JOURNAL)
    nc = await connect(server)
    await restore(nc, archive)
    expected = SAVED | {await publish(nc, "in service"): "in service"}
    server.kill()
    damage(server, END_OF_RESTORE, {"catalogue": [0], "stream": [1], "both": [0, 1]}[lost])
    server.start()
    if lost != "stream":
        recover(server, "catalogue", "recover")
        server.again()
    if lost != "catalogue":
        assert ("an unknown number" in recover(server, "station", "recover", "S")) == (lost == "both")
    for start in range(2):
        expected[await publish(await connect(server), f"start {start}")] = f"start {start}"
        nc = await connect(server.again())
        assert await read_all(nc) == expected
    assert (await stream_info(nc))["config"]["max_msgs"] == (-1 if lost == "both" else 54321)
    assert "the restore of stream S" not in server.log_text().rsplit("Starting JetStream", 1)[1]


@pytest.mark.bulk
@pytest.mark.holds_checkpoint
async def test_a_crash_between_the_two_records_and_later_damage_delete_nothing(make_server, connect, archive):
    server = make_server(jetstream=True, config=JOURNAL)
    await restore(await connect(server), archive)
    server.kill()
    path = server.store / "jetstream/journal/00"
    data = path.read_bytes()
    end = data.rindex(END_OF_RESTORE) // 4096 * 4096
    path.write_bytes(data[:end].ljust(len(data), b"\0"))
    nc = await connect(server.start())
    await stream_info(nc)  # the stream is served when its record has been written again
    expected = SAVED | {await publish(nc, "in service"): "in service"}
    server.kill()
    damage(server, END_OF_RESTORE, [0])
    recover(server.start(), "catalogue", "recover")
    assert await read_all(await connect(server.again())) == expected


@pytest.mark.bulk
@pytest.mark.parametrize("action", ["recover", "delete"])
async def test_an_operator_decides_after_a_lost_journal(make_server, connect, archive, action):
    server = make_server(jetstream=True, config=JOURNAL)
    nc = await connect(server)
    subject = (await request(nc, "STREAM.RESTORE.S", {"config": CONFIG, "state": {}}))["deliver_subject"]
    await nc.request(subject, archive, timeout=60)

    async def checkpoints():
        await nc.request(subject, b"\xfe\0\0\0", timeout=60)  # an empty padding frame keeps the restore alive
        with urllib.request.urlopen(server.monitoring + "/metrics", timeout=60) as answer:
            return answer.read().decode()
    await eventually(checkpoints, lambda text: re.search(r"^thebes_log_rounds_total\S* [1-9]", text, re.M), "a checkpoint", pause=0.1)
    server.kill()
    shutil.rmtree(server.store / "jetstream/journal")
    (server.store / "jetstream/journal-lost").touch()
    recover(server.start(), "catalogue", "recover")
    nc = await connect(server.again())
    assert "doubt" in await stream_info(nc) and "may not have been finished" in server.log_text()
    if action == "delete":
        assert (await request(nc, "STREAM.DELETE.S"))["success"]
        await assert_restored_again(nc, archive)
    else:
        assert "an unknown number" in recover(server, "station", "recover", "S")
        seq = await publish(nc, "new")
        assert (await read_all(await connect(server.again())))[seq] == "new"


@pytest.mark.bulk
@pytest.mark.holds_checkpoint
@pytest.mark.parametrize("order", ["before", "after"])
async def test_an_interrupted_restore_is_deleted_also_with_a_recovered_catalogue(make_server, connect, archive, order):
    server = make_server(jetstream=True, config=JOURNAL)
    await restore(await (connect(server) if order == "before" else recovered_catalogue(server, connect)), archive, finishes=False)
    nc = await (recovered_catalogue(server, connect) if order == "before" else connect(server.again()))
    assert "the restore of stream S was not finished" in server.log_text()
    await assert_restored_again(nc, archive)


@pytest.mark.bulk
@pytest.mark.parametrize("action", ["update", "delete"])
async def test_an_operator_decides_after_the_recovery_of_a_cluster(make_server, connect, archive, action):
    nodes = Nodes(make_server).start()
    await restore(await connect(nodes[0]), archive, finishes=False)
    for node in nodes.nodes:
        node.kill()
    survivor = next(node for node in nodes.nodes if "restore of stream S begins" in node.log_text())
    for node in nodes.others(survivor):
        wipe(node)
    for node in nodes.nodes:
        node.start()
    until(lambda: thebes("cluster", "recover", "--accept-loss", "--server", survivor.url())[0] == 0, "the recovery", 120, 0.5)
    nodes.ready()
    nc = await connect(survivor)
    assert "may not have been finished" in survivor.log_text() and not (await request(nc, "STREAM.NAMES"))["streams"]
    if action == "delete":
        assert (await request(nc, "STREAM.DELETE.S"))["success"]
        await assert_restored_again(nc, archive)
    else:
        assert "may not have been finished" in (await request(nc, "STREAM.UPDATE.S", CONFIG))["error"]["description"]
        assert "error" not in await request(nc, "STREAM.UPDATE.S", CONFIG | {"num_replicas": 3, "thebes_accept_partial": True})
        seq = await publish(nc, "new")
        assert (await read_all(nc))[seq] == "new"
