# SPDX-License-Identifier: Apache-2.0
"""A backup carries the dead letters of its stream, and nats-server restores the same backup without them."""
import asyncio
import json

import pytest
from nats.js.errors import APIError

from support.dead_letters import add_group, add_stream, count_is, done, fetch, fill, letters, refuse, settings
from support.harness import eventually
from support.replicas import Nodes, all_current, lead_at, leader_of, request
from test_backup import backup as snapshot
from test_restore import PEERS, backup, content, restore

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


async def dead_state(nc):
    """Returns each dead letter with its message, and the counters."""
    found = [await done(nc, "GET", id=letter["id"]) for letter in await letters(nc)]
    return found, {key: value for key, value in (await done(nc, "INFO")).items() if key != "job"}


async def stream_with_every_cause(nc, **config):
    """The stream keeps five messages. The group `b` has failed, and `late` has read nothing."""
    await request(nc, "SCHEMA.ADD.number", {"schema_type": "json", "content": '{"type": "number"}'})
    js = await add_stream(nc, {**settings(), "thebes.schema": "number", "thebes.schema_mode": "dead-letter"}, max_msgs=5, **config)
    b = await add_group(js, "b", max_deliver=1)
    await add_group(js, "late")
    for i in range(1, 13):
        if i in (3, 9):
            with pytest.raises(APIError):
                await js.publish("s.bad", b'"%d"' % i, headers={"Nats-Msg-Id": f"id{i}"})
            continue
        await js.publish(f"s.{i}", b"%d" % i + b" " * 20000, headers={"Trace": str(i)})
        (m,) = await fetch(b, 1)
        await (refuse(nc, [m], f"reason {i}") if i in (1, 5, 8, 12) else m.nak() if i in (2, 10) else m.ack_sync(timeout=30))
    await count_is(nc, 13)
    for letter in await letters(nc, group="b"):
        if letter["seq"] in (1, 12):
            await done(nc, "RESEND" if letter["seq"] == 1 else "DROP", id=letter["id"])
    assert (await done(nc, "INFO"))["causes"] == {"max_deliver": 2, "refused": 3, "schema": 2, "expired": 5}


async def test_dead_letters_of_every_cause_are_restored_and_nats_server_skips_them(make_server, connect, tmp_path):
    source, target, peer = make_server(jetstream=True), make_server(jetstream=True), make_server(jetstream=True, binary=PEERS["2.15"])
    nc = await connect(source)
    await stream_with_every_cause(nc)
    dead, messages = await dead_state(nc), await content(nc, "S")
    backup(source, "S", tmp_path / "backup")

    restore(peer, tmp_path / "backup")
    assert await content(await connect(peer), "S") == messages and [m[0] for m in messages] == [7, 8, 10, 11, 12]

    assert "schema number, which does not exist" in restore(target, tmp_path / "backup", fails=True)
    nc = await connect(target)
    await request(nc, "SCHEMA.ADD.number", {"schema_type": "json", "content": '{"type": "number"}'})
    restore(target, tmp_path / "backup")
    assert await dead_state(nc) == dead
    nc = await connect(target.again())
    assert await dead_state(nc) == dead
    assert target.stop() == 0
    nc = await connect(target.start())
    assert (await dead_state(nc), await content(nc, "S")) == (dead, messages)

    js = nc.jetstream(timeout=20)
    b = await js.pull_subscribe_bind("b", "S")
    (resent,) = await fetch(b, 1)
    assert resent.metadata.sequence.stream == 1
    await resent.ack_sync(timeout=30)
    assert (await js.publish("s.a", b"13", headers={"Nats-Msg-Id": "id9"})).seq == 13  # the id of a rejected message is free
    await refuse(nc, await fetch(b, 1))
    assert [x["id"] for x in await letters(nc) if x["seq"] in (1, 13) and x["group"] == "b"] == [15]  # 14 is the expiry of sequence 7


async def test_every_replica_of_a_restored_work_queue_has_its_dead_letters(make_server, connect, tmp_path):
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[0])
    js = await add_stream(nc, retention="workqueue", num_replicas=3)
    group = await add_group(js, "g")
    await fill(js, 600)
    await refuse(nc, await fetch(group, 600))
    before, last = await letters(nc), await done(nc, "GET", id=600)
    await asyncio.to_thread(backup, nodes[1], "S", tmp_path / "backup")
    await js.delete_stream("S")
    await asyncio.to_thread(restore, nodes[2], tmp_path / "backup")
    await all_current(nc)
    await lead_at(nc, nodes.others(nodes[await leader_of(nc)])[0].info()["server_name"])
    await count_is(nc, 600)
    assert (await letters(nc), await done(nc, "GET", id=600)) == (before, last)


async def test_copy_to_continues_where_the_backup_was(nc, server, tmp_path):
    js = await add_stream(nc, settings(copy_to="t.a"))
    await js.add_stream(name="T", subjects=["t.a"], max_msgs=2, discard="new")
    group = await add_group(js, "g")
    await fill(js, 3)
    await refuse(nc, await fetch(group, 3))
    await eventually(lambda: js.stream_info("T"), lambda _: "dead letter 3 waits to be copied" in server.log_text(), "two copies")
    backup(server, "S", tmp_path / "backup")
    await js.delete_stream("S")
    await js.purge_stream("T")
    restore(server, tmp_path / "backup")
    await eventually(lambda: js.stream_info("T"), lambda info: info.state.messages, "the third copy")
    assert (await js.get_msg("T", 3)).data == b"m2"


def frames(archive):
    while archive:
        size = 4 + int.from_bytes(archive[1:4], "little")
        yield archive[:size]
        archive = archive[size:]


async def send_archive(nc, config, archive):
    subject = (await request(nc, "STREAM.RESTORE.S", {"config": config, "state": {}}))["deliver_subject"]
    for chunk in (archive, b""):
        if answer := (await nc.request(subject, chunk, timeout=30)).data:
            return json.loads(answer)


async def test_an_archive_whose_dead_letters_are_damaged_restores_nothing(nc):
    js = await add_stream(nc)
    group = await add_group(js, "g")
    await fill(js, 2)
    await refuse(nc, await fetch(group, 2))
    answer, chunks, _ = await snapshot(nc, "S")
    await js.delete_stream("S")
    magic, head, letter1, message1, letter2, message2 = frames(b"".join(chunks))
    damaged = {"a flipped bit": [letter1[:-1] + bytes([letter1[-1] ^ 1]), message1, letter2, message2],
               "another message": [letter2, message1, message2],
               "no message": [letter1, letter2, message2],
               "twice": [letter1, message1, letter2, letter2, message2]}
    for what, rest in damaged.items():
        refusal = await send_archive(nc, answer["config"], b"".join([magic, head, *rest]))
        assert "the archive is damaged" in refusal["error"]["description"], what
        assert not (await request(nc, "STREAM.NAMES"))["streams"]
    assert (await send_archive(nc, answer["config"], b"".join(chunks)))["state"]["num_dead_letters"] == 2
