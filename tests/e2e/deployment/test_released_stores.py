# SPDX-License-Identifier: Apache-2.0
"""Stores of released versions keep opening. Each archive in stores/ was written by the commit in its name, which was then killed:

    build/venv/bin/python tests/e2e/deployment/test_released_stores.py PATH/TO/thebes tests/e2e/stores/COMMIT.tar.xz
"""
import asyncio
import json
import re
import subprocess
import sys
import tarfile
import tempfile
from datetime import datetime, timedelta, timezone
from pathlib import Path

import nats
import pytest

import harness
from cli_run import bad, good, lines, thebes
from dead_letters import add_group, add_stream, fetch, letters, payload, refuse, settings
from replicas import eventually, request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.release]

CONFIG = "max_payload: 100KB\njournal { slot_size: 1MB, slot_count: 4 }\n"
COUNT, FETCHED, ACKED, DELETED = 500, 100, 90, 200
STREAMS = {"LOG": "limits", "QUEUE": "workqueue"}
LEVELS = {"5715a45.tar.xz": 1, "c4ab2bd8.tar.xz": 2, "0f997898.tar.xz": 3, "5ba8b3bb.tar.xz": 4, "4e850cb1.tar.xz": 5}
USERS = "authorization { users: [{user: root, password: p}] }\naccounts { SYS { users: [{user: admin, password: p}] } }\nsystem_account: SYS"


def body(number):
    return (b"%d" % number).ljust(3000, b".")


async def add_features_of_level_2(nc):
    """The stream S has a schema, a dead letter, fingerprints, a push consumer and a message that expires in 100 years."""
    await request(nc, "SCHEMA.ADD.number", {"schema_type": "json", "content": '{"type": "number"}'})
    js = await add_stream(nc, {**settings(max_age="87840h"), "thebes.schema": "number", "thebes.dedup_content": "8784h"}, allow_msg_ttl=True)
    await js.add_consumer("S", durable_name="push", deliver_subject="pushed", ack_policy="explicit")
    await js.publish("s.a", b"1")
    await js.publish("s.a", b"2", headers={"Nats-TTL": "876000h"})
    await refuse(nc, await fetch(await add_group(js, "g"), 1))
    pushed = await nc.subscribe("pushed")
    await (await pushed.next_msg(timeout=30)).ack_sync(timeout=30)


async def check_features_of_level_2(nc):
    js = nc.jetstream(timeout=30)
    age = abs(datetime.now(timezone.utc) - (await js.get_msg("S", 2)).time)
    if age < timedelta(days=3650):  # the longest time for which dead letters are kept
        assert [letter["id"] for letter in await letters(nc)] == [1] and await payload(nc, 1) == b"1"
    if age < timedelta(days=365):  # the longest duplicate window
        assert (await js.publish("s.a", b"2")).duplicate
    with pytest.raises(nats.js.errors.APIError, match="does not match schema number"):
        await js.publish("s.a", b'"text"')
    assert (await js.get_msg("S", 2)).headers == {"Nats-TTL": "876000h"}
    push = await js.consumer_info("S", "push")
    assert (push.config.deliver_subject, push.ack_floor.stream_seq) == ("pushed", 1)


async def has_messages(nc, stream, count):
    await eventually(lambda: request(nc, f"STREAM.INFO.{stream}"), lambda info: info["state"]["messages"] == count, f"{count} messages in {stream}")


async def add_features_of_level_5(nc, server):
    """A flow, a mirror and a filtered group read a station with lineage and a delayed message. Streams have a counter and an atomic batch."""
    ageless = ("--retention", "messages", "--max-msgs", "1000")  # the default would empty the archived stations after an hour
    for words in (("station", "add", "orders", "--lineage", *ageless), ("station", "add", "big", *ageless),
                  ("group", "add", "orders", "review", "--where", "payload.total > 100"),
                  ("flow", "add", "select", "--from", "orders", "--where", "payload.total > 100", "--to", "big"),
                  ("produce", "orders", '{"total": 5}'), ("produce", "orders", '{"total": 500}'), ("produce", "orders", "{}", "--at", "2126-01-01 00:00")):
        good(thebes(*words, "--server", server.url()))
    for config in ({"name": "COUNT", "subjects": ["count"], "allow_msg_counter": True}, {"name": "BATCH", "subjects": ["batch"], "allow_atomic": True},
                   {"name": "COPY", "mirror": {"name": "BATCH"}}):
        assert "error" not in await request(nc, f"STREAM.CREATE.{config['name']}", config)
    await nc.request("count", b"", headers={"Nats-Incr": "+5"}, timeout=30)
    await nc.request("batch", b"1", headers={"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "1"}, timeout=30)
    await nc.request("batch", b"2", headers={"Nats-Batch-Id": "b", "Nats-Batch-Sequence": "2", "Nats-Batch-Commit": "1"}, timeout=30)
    await has_messages(nc, "COPY", 2)
    good(thebes("consume", "big", "--group", "first", "--count", "1", "--server", server.url()))


async def check_features_of_level_5(nc, server):
    """The flow and the mirror continue where they were: they neither repeat nor miss a message."""
    def run(*words):
        return thebes(*words, "--server", server.url())

    assert json.loads((await nc.request("count", b"", headers={"Nats-Incr": "+1"}, timeout=30)).data)["val"] == "6"
    await nc.request("batch", b"3", timeout=30)
    await has_messages(nc, "COPY", 3)
    assert [(await nc.jetstream(timeout=30).get_msg("COPY", seq)).data for seq in (1, 2, 3)] == [b"1", b"2", b"3"]
    good(run("produce", "orders", '{"total": 700}'))
    for station, group in (("orders", "review"), ("big", "second")):
        assert lines(run("consume", station, "--group", group, "--count", "2")) == [{"total": 500}, {"total": 700}]
    assert "2126-01-01" in good(run("schedule", "ls", "orders"))
    assert "select" in good(run("trace", "orders", "2"))


def unpack(archive, tmp_path):
    (tmp_path / "server0").mkdir()
    subprocess.run(["tar", "--no-same-owner", "-xf", archive, "-C", tmp_path / "server0"], check=True)


async def write_store(binary, archive):
    """Older messages are in segments, the newest ones only in the journal."""
    with tempfile.TemporaryDirectory() as directory:
        server = harness.Server(directory, jetstream=True, config=CONFIG, binary=binary).start()
        nc = await nats.connect(server.url())
        js = nc.jetstream()
        if LEVELS[Path(archive).name] >= 2:
            await add_features_of_level_2(nc)
        if LEVELS[Path(archive).name] >= 5:
            await add_features_of_level_5(nc, server)
        for name, retention in STREAMS.items():
            await js.add_stream(name=name, subjects=[f"{name}.*"], retention=retention)
            for number in range(1, COUNT + 1):
                await js.publish(f"{name}.{number % 7}", body(number), headers={"Number": str(number)})
            reader = await js.pull_subscribe(f"{name}.*", "reader")
            messages = []
            while len(messages) < FETCHED:
                messages += await reader.fetch(FETCHED - len(messages))
            for message in messages[:ACKED]:
                await message.ack_sync(timeout=30)
        await js.delete_msg("LOG", DELETED)
        await nc.close()
        server.kill()
        with tarfile.open(archive, "w:xz") as tar:
            tar.add(server.store, "store")


@pytest.mark.parametrize("archive", sorted((Path(__file__).parents[1] / "stores").glob("*.tar.xz")), ids=lambda path: path.name)
async def test_store_opens_with_all_messages_and_positions(archive, make_server, connect, tmp_path):
    unpack(archive, tmp_path)
    server = make_server(jetstream=True, config=CONFIG)
    live = {"LOG": set(range(1, COUNT + 1)) - {DELETED}, "QUEUE": set(range(ACKED + 1, COUNT + 1))}
    for added in (0, 1):
        nc = await connect(server)
        js = nc.jetstream(timeout=20)
        if LEVELS[archive.name] >= 2:
            await check_features_of_level_2(nc)
        if LEVELS[archive.name] >= 5 and not added:
            await check_features_of_level_5(nc, server)
        for name, numbers in live.items():
            assert (await js.stream_info(name)).state.messages == len(numbers) + added
            for number in numbers:
                message = await js.get_msg(name, number)
                assert (message.subject, message.data, message.headers) == (f"{name}.{number % 7}", body(number), {"Number": str(number)})
            reader = await js.consumer_info(name, "reader")
            assert (reader.ack_floor.stream_seq, reader.num_ack_pending) == (ACKED, FETCHED - ACKED)
            assert (await js.publish(f"{name}.new", b"")).seq == COUNT + 1 + added
        assert server.stop() == 0
        server.start()
    assert server.log_text().count("format level 1 becomes 2") == (LEVELS[archive.name] == 1)
    assert not re.search(r"has format level \d+ now", server.log_text())
    assert all(int(level) <= max(2, LEVELS[archive.name]) for level in re.findall(r"has format level (\d+)", server.log_text()))
    assert "[ERR]" not in server.log_text() and "[WRN]" not in server.log_text()


def test_store_of_level_2_gets_users_when_the_upgrade_is_finished(make_server, tmp_path):
    unpack(Path(__file__).parents[1] / "stores" / "c4ab2bd8.tar.xz", tmp_path)
    server = make_server(jetstream=True, config=CONFIG + USERS)
    add = ("user", "add", "ann", "--timeout", "30s", "--server", server.url("root", "p"))
    bad(thebes(*add, input="open sesame"), 1, "thebes cluster finish-upgrade")
    good(thebes("cluster", "finish-upgrade", "--timeout", "30s", "--server", server.url("admin", "p")))
    good(thebes(*add, input="open sesame"))


if __name__ == "__main__":
    asyncio.run(write_store(Path(sys.argv[1]), sys.argv[2]))
