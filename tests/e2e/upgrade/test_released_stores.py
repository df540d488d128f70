# SPDX-License-Identifier: Apache-2.0
"""Stores of released versions keep opening. Each archive in stores/ was written by the version in its name, which was then killed.

scripts/archive-store makes an archive. From format level 6 on it also has the stores of store_samples.py. THEBES_STORE_ARCHIVE names an archive that
is tested in place of those in stores/.
"""
import asyncio
import contextlib
import itertools
import json
import os
import re
import subprocess
import sys
import tarfile
import tempfile
from datetime import datetime, timedelta, timezone
from pathlib import Path

import nats
import pytest

from store_samples import SAMPLES, check_sample, write_sample
from support import harness
from support.cli_run import bad, good, lines, thebes
from support.dead_letters import add_group, add_stream, fetch, letters, payload, refuse, settings
from support.releases import ARCHIVE_LEVELS
from support.replicas import eventually, request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.release, pytest.mark.filterwarnings("ignore:(read|open)_text is deprecated")]

CONFIG = "max_payload: 100KB\njournal { slot_size: 1MB, slot_count: 4 }\n"
COUNT, FETCHED, ACKED, DELETED = 500, 100, 90, 200
STREAMS = {"LOG": "limits", "QUEUE": "workqueue"}
GIVEN = os.environ.get("THEBES_STORE_ARCHIVE")
ARCHIVES = [Path(GIVEN)] if GIVEN else sorted((Path(__file__).parents[1] / "upgrade/stores").glob("*.tar.xz"))
IDENTITY = "jetstream/identity.0"
USERS = "authorization { users: [{user: root, password: p}] }\naccounts { SYS { users: [{user: admin, password: p}] } }\nsystem_account: SYS"


def level_in(identity):
    return int.from_bytes(identity[4:8], "little")


def level_of(archive):
    with tarfile.open(archive) as tar:
        return level_in(tar.extractfile(f"store/{IDENTITY}").read())


def samples_in(archive):
    """The samples come first, so an archive without any is not unpacked."""
    with tarfile.open(archive) as tar:
        members = itertools.takewhile(lambda member: member.name != "store", tar)
        return [member.name.split("/")[1] for member in members if re.fullmatch("samples/[^/]+", member.name)]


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
        taken = lines(run("consume", station, "--group", group, "--follow", "-n", "2"))
        assert taken == [{"total": 500}, {"total": 700}]
    assert "2126-01-01" in good(run("schedule", "ls", "orders"))
    assert "select" in good(run("trace", "orders", "2"))


def unpack(archive, tmp_path, *members):
    (tmp_path / "server0").mkdir()
    subprocess.run(["tar", "--no-same-owner", "-xf", archive, "-C", tmp_path / "server0", *members], check=True)


async def write_store(archive):
    """Older messages are in segments, the newest ones only in the journal."""
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as undo:
        server = harness.Server(directory, jetstream=True, config=CONFIG).start()
        undo.callback(server.end)
        level = level_in((server.store / IDENTITY).read_bytes())
        nc = await nats.connect(server.url())
        js = nc.jetstream()
        if level >= 2:
            await add_features_of_level_2(nc)
        if level >= 5:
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
        samples = list(SAMPLES) if level >= 6 else []
        for name in samples:
            await write_sample(name, Path(directory, name))
        with tarfile.open(archive, "x:xz") as tar:
            for name in samples:
                tar.add(Path(directory, name), f"samples/{name}")
            tar.add(server.store, "store")


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda path: path.name)
async def test_store_opens_with_all_messages_and_positions(archive, make_server, connect, tmp_path):
    level = level_of(archive)
    unpack(archive, tmp_path, "store")
    server = make_server(jetstream=True, config=CONFIG)
    live = {"LOG": set(range(1, COUNT + 1)) - {DELETED}, "QUEUE": set(range(ACKED + 1, COUNT + 1))}
    for added in (0, 1):
        nc = await connect(server)
        js = nc.jetstream(timeout=20)
        if level >= 2:
            await check_features_of_level_2(nc)
        if level >= 5 and not added:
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
    assert server.log_text().count("format level 1 becomes 2") == (level == 1)
    assert not re.search(r"has format level \d+ now", server.log_text())
    assert all(int(logged) <= max(2, level) for logged in re.findall(r"has format level (\d+)", server.log_text()))
    assert "[ERR]" not in server.log_text() and "[WRN]" not in server.log_text()


@pytest.mark.bulk
@pytest.mark.parametrize("archive, name", [pytest.param(a, name, id=f"{a.name}-{name}") for a in ARCHIVES for name in samples_in(a)])
async def test_archived_sample_continues(archive, name, tmp_path):
    unpack(archive, tmp_path, f"samples/{name}")
    await check_sample(name, tmp_path / "server0/samples" / name)


@pytest.mark.bulk
@pytest.mark.parametrize("name", SAMPLES)
async def test_sample_of_this_version_continues(name, tmp_path):
    """The next archive can be written."""
    await write_sample(name, tmp_path / name)
    await check_sample(name, tmp_path / name)


def test_store_of_level_2_gets_users_when_the_upgrade_is_finished(make_server, tmp_path):
    unpack(Path(__file__).parents[1] / "upgrade/stores" / "0.1.0-level2.tar.xz", tmp_path)
    server = make_server(jetstream=True, config=CONFIG + USERS)
    add = ("user", "add", "ann", "--timeout", "30s", "--server", server.url("root", "p"))
    bad(thebes(*add, input="open sesame"), 1, "thebes cluster finish-upgrade")
    good(thebes("cluster", "finish-upgrade", "--timeout", "30s", "--server", server.url("admin", "p")))
    good(thebes(*add, input="open sesame"))


@pytest.mark.skipif(bool(GIVEN), reason="THEBES_STORE_ARCHIVE replaces the archives")
def test_table_of_releases_has_the_level_of_each_archive():
    assert {archive.name.removesuffix(".tar.xz"): level_of(archive) for archive in ARCHIVES} == ARCHIVE_LEVELS


if __name__ == "__main__":
    asyncio.run(write_store(sys.argv[1]))
