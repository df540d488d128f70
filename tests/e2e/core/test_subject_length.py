# SPDX-License-Identifier: Apache-2.0
"""Subjects from JSON fields and transforms can be longer than any protocol line. The limit is 65,535 bytes."""
import json

import pytest

from support.harness import eventually
from support.replicas import Nodes, request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

LONG = "x" * 70000


async def api(nc, subject, /, **body):
    return await request(nc, subject, body, timeout=30)


async def publish(nc, subject):
    return json.loads((await nc.request(subject, b"x", timeout=30)).data)


@pytest.mark.parametrize("dest", [LONG, ".".join(["$1"] * 100)], ids=["literal", "wildcards"])
async def test_a_message_whose_transformed_subject_is_too_long_is_rejected(nc, dest):
    assert "error" not in await api(nc, "STREAM.CREATE.S", name="S", subjects=["in.*", "other"], subject_transform={"src": "in.*", "dest": dest})
    assert (await publish(nc, "in." + "y" * 1000))["error"]["description"] == "stream transform: the subject exceeds 65535 bytes"
    assert (await publish(nc, "other"))["seq"] == 1


async def test_the_longest_transformed_subject_is_stored(nc):
    await api(nc, "STREAM.CREATE.S", name="S", subjects=["in"], subject_transform={"src": "in", "dest": LONG[:65535]})
    assert (await publish(nc, "in"))["seq"] == 1
    assert (await api(nc, "STREAM.MSG.GET.S", seq=1))["message"]["subject"] == LONG[:65535]


async def test_requests_with_long_subjects_are_answered(nc):
    await api(nc, "STREAM.CREATE.S", name="S", subjects=["in.*"])
    await publish(nc, "in.a")
    assert (await api(nc, "CONSUMER.CREATE.S.c", stream_name="S", config={"deliver_subject": LONG}))["error"]["err_code"] == 10112
    assert (await api(nc, "STREAM.SNAPSHOT.S", deliver_subject=LONG))["error"]["err_code"] == 10015
    assert "error" in await api(nc, "DLS.REJECT.S", subject=f"in.{LONG}", reason="r", data_hex="00")
    assert "error" in await api(nc, "STREAM.UPDATE.S", name="S", subjects=["in.*"], metadata={"thebes.dead_letters.copy_to": LONG})
    assert "error" in await api(nc, "STREAM.MSG.GET.S", last_by_subj=f"in.{LONG}")
    assert (await api(nc, "STREAM.PURGE.S", filter=f"in.{LONG}"))["purged"] == 0


async def test_a_subject_that_is_too_long_is_not_republished_to_other_nodes(make_server, connect):
    nodes = Nodes(make_server).start()
    clients = [await connect(node) for node in nodes]
    subs = [await nc.subscribe("out.>") for nc in clients]
    nc = clients[0]
    assert "error" not in await api(nc, "STREAM.CREATE.S", name="S", subjects=["in.*"], republish={"src": "in.*", "dest": "out" + ".$1" * 100})

    async def all_receive():
        await publish(nc, "in.a")
        return all(sub.pending_msgs for sub in subs)
    await eventually(all_receive, bool, "a republished message on every node")
    assert "error" not in await publish(nc, "in." + "y" * 1000)
    await publish(nc, "in.z")
    for sub in subs:
        while (subject := (await sub.next_msg(timeout=30)).subject) != "out" + ".z" * 100:
            assert subject == "out" + ".a" * 100


def s2_frame(data):
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82f63b78 if crc & 1 else 0)
    crc ^= 0xffffffff
    masked = ((crc >> 15 | crc << 17) + 0xa282ead8) & 0xffffffff
    return b"\x01" + (len(data) + 4).to_bytes(3, "little") + masked.to_bytes(4, "little") + data


async def test_an_archive_with_a_subject_that_is_too_long_is_refused(nc):
    # An entry begins with five varints: length of the name, time, sequence, lengths of header and payload.
    state = b"NATSARC1" + bytes([10, 0, 0, 0, 2]) + b"state.json{}"
    archive = state + b"\x80\x80\x04" + bytes([2, 1, 0, 0]) + b"x" * 65536
    data = b"\xff\x06\x00\x00S2sTwO" + s2_frame(archive[:40000]) + s2_frame(archive[40000:])
    subject = (await api(nc, "STREAM.RESTORE.S", config={"name": "S"}, state={}))["deliver_subject"]
    answer = await nc.request(subject, data, timeout=30)
    assert "error" in json.loads(answer.data or (await nc.request(subject, b"", timeout=30)).data)
    assert not (await api(nc, "STREAM.NAMES"))["streams"]


@pytest.mark.parametrize("field, refusal", [("subject_transform", "more than 256 references"), ("republish", "republish with transform not valid: invalid mapping destination: more than 256 references")])
@pytest.mark.parametrize("repeat", [lambda n: "{{partition(3%s)}}" % (",1" * n), lambda n: ".".join(["{{partition(3)}}"] * n),
                                    lambda n: ".".join(["{{split(1,y)}}"] * n)], ids=["arguments", "whole subject", "split"])
async def test_a_destination_reads_the_subject_at_most_256_times(nc, field, refusal, repeat):
    async def create(count):
        return await api(nc, "STREAM.CREATE.S", name="S", subjects=["in.*"], **{field: {"src": "in.*", "dest": "out." + repeat(count)}})
    assert refusal in (await create(257))["error"]["description"]
    assert "error" not in await create(256)
