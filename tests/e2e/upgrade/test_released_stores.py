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
import sys
import tarfile
import tempfile
from datetime import datetime, timedelta, timezone
from pathlib import Path

import nats
import pytest

from store_samples import SAMPLES, check_sample, write_sample
from store_site import GrowingSite, RestartingSite, Site
from support import harness
from support.cli_run import good, lines, thebes
from support.dead_letters import add_group, add_stream, fetch, letters, payload, refuse, settings
from support.releases import ARCHIVE_CONFIG, ARCHIVE_LEVELS, RAISED_LEVEL, STORES, level_in, store_level, unpack
from support.replicas import Nodes, all_current, eventually, lead_at, request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.release, pytest.mark.store_files,
              pytest.mark.filterwarnings("ignore:(read|open)_text is deprecated")]

COUNT, FETCHED, ACKED, DELETED = 500, 100, 90, 200
STREAMS = {"LOG": "limits", "QUEUE": "workqueue"}
GIVEN = os.environ.get("THEBES_STORE_ARCHIVE")
ARCHIVES = [Path(GIVEN)] if GIVEN else sorted(STORES.glob("*.tar.xz"))
LEGACY_ARCHIVES = [] if GIVEN else sorted(STORES.glob("legacy/*.tar.xz"))
IDENTITY = "jetstream/identity.0"
SITES = {"direct": Site, "restarted": RestartingSite, "grown": GrowingSite}
CLUSTERS = {"old-keys-in-cluster", "vacancy", "kept-segments", "two-histories", "set-aside", "missed-erasure",
            "older-copy"}
NOT_GROWN = {*CLUSTERS, "findings"}  # that sample needs its damaged segment unrepaired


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


async def write_store(archive):
    """Older messages are in segments, the newest ones only in the journal."""
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as undo:
        server = harness.Server(directory, jetstream=True, config=ARCHIVE_CONFIG).start()
        undo.callback(server.end)
        nc = await nats.connect(server.url())
        js = nc.jetstream()
        await add_features_of_level_2(nc)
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
        for name in SAMPLES:
            await write_sample(name, Path(directory, name))
        with tarfile.open(archive, "x:xz") as tar:
            for name in SAMPLES:
                tar.add(Path(directory, name), f"samples/{name}")
            tar.add(server.store, "store")


async def check_messages_and_positions(nc, added):
    """Each stream has got `added` new messages, and gets one more."""
    js = nc.jetstream(timeout=20)
    live = {"LOG": set(range(1, COUNT + 1)) - {DELETED}, "QUEUE": set(range(ACKED + 1, COUNT + 1))}
    for name, numbers in live.items():
        assert (await js.stream_info(name)).state.messages == len(numbers) + added
        for number in numbers:
            message = await js.get_msg(name, number)
            assert (message.subject, message.data) == (f"{name}.{number % 7}", body(number))
            assert message.headers == {"Number": str(number)}

        reader = await js.consumer_info(name, "reader")
        assert (reader.ack_floor.stream_seq, reader.num_ack_pending) == (ACKED, FETCHED - ACKED)
        assert (await js.publish(f"{name}.new", b"")).seq == COUNT + 1 + added


async def check_store(nc, server, level, added):
    if level >= 2:
        await check_features_of_level_2(nc)
    if level >= 5 and not added:
        await check_features_of_level_5(nc, server)
    await check_messages_and_positions(nc, added)


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda path: path.name)
async def test_store_opens_with_all_messages_and_positions(archive, make_server, connect, tmp_path):
    level = level_of(archive)
    unpack(archive, tmp_path / "server0", "store")
    server = make_server(jetstream=True, config=ARCHIVE_CONFIG)
    assert store_level(server.store) == max(level, RAISED_LEVEL)

    await check_store(await connect(server), server, level, added=0)
    await check_store(await connect(server.again()), server, level, added=1)
    assert server.stop() == 0
    await check_store(await connect(server.start()), server, level, added=2)
    assert "[ERR]" not in server.log_text() and "[WRN]" not in server.log_text()


@pytest.mark.bulk
@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda path: path.name)
async def test_store_grows_to_three_nodes(archive, make_server, connect, tmp_path):
    """Two empty nodes join. Each node then leads all streams in turn, with a restart of all in between."""
    level = level_of(archive)
    unpack(archive, tmp_path / "server0", "store")
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[0])
    configs = [info["config"] for info in (await request(nc, "STREAM.LIST"))["streams"]]
    for config in configs:
        assert "error" not in await request(nc, f"STREAM.UPDATE.{config['name']}", {**config, "num_replicas": 3})

    for added, name in enumerate(("n1", "n2", "n0")):
        nc = await connect(nodes[name])
        for config in configs:
            await all_current(nc, config["name"])
            await lead_at(nc, name, config["name"])
        await check_store(nc, nodes[name], level, added)
        assert store_level(nodes[name].store) == max(level, RAISED_LEVEL)

        assert [node.stop() for node in nodes] == [0] * 3
        nodes.ready([node.start() for node in nodes])
    errors = [line for node in nodes for line in node.log_text().splitlines() if "[ERR]" in line]
    assert all("Cannot connect to node" in line for line in errors), errors


async def test_old_store_skips_sequences_for_a_label_at_its_first_start(make_server, connect, tmp_path):
    unpack(STORES / "0.4.0.tar.xz", tmp_path / "server0", "store")
    server = make_server(jetstream=True, config=ARCHIVE_CONFIG + 'jetstream { restored: "a", restored_skip: 1000 }')
    js = (await connect(server)).jetstream()
    assert (await js.publish("LOG.new", b"")).seq == COUNT + 1001


def sample_cases():
    """The gate restarts and grows only the oldest store of each sample, if it needs a raise. The soak has the rest."""
    seen = set()
    for archive in ARCHIVES + LEGACY_ARCHIVES:
        is_legacy = archive in LEGACY_ARCHIVES
        is_raised = is_legacy or ARCHIVE_LEVELS.get(archive.name.removesuffix(".tar.xz"), RAISED_LEVEL) < RAISED_LEVEL
        for name in samples_in(archive):
            for way, make_site in SITES.items():
                if make_site is GrowingSite and name in NOT_GROWN:
                    continue
                is_in_gate = make_site is Site or (is_raised and name not in seen)
                yield pytest.param(archive, name, make_site, id=f"{'legacy-' * is_legacy}{archive.name}-{name}-{way}",
                                   marks=() if is_in_gate else pytest.mark.soak)
            seen.add(name)


@pytest.mark.bulk
@pytest.mark.parametrize("archive, name, make_site", list(sample_cases()))
async def test_archived_sample_continues(archive, name, make_site, tmp_path):
    unpack(archive, tmp_path, f"samples/{name}")
    await check_sample(name, tmp_path / "samples" / name, make_site)


@pytest.mark.bulk
@pytest.mark.parametrize("name", SAMPLES)
async def test_sample_of_this_version_continues(name, tmp_path):
    """The next archive can be written."""
    await write_sample(name, tmp_path / name)
    await check_sample(name, tmp_path / name)


@pytest.mark.skipif(bool(GIVEN), reason="THEBES_STORE_ARCHIVE replaces the archives")
def test_table_of_releases_has_the_level_of_each_archive():
    assert {archive.name.removesuffix(".tar.xz"): level_of(archive) for archive in ARCHIVES} == ARCHIVE_LEVELS


if __name__ == "__main__":
    asyncio.run(write_store(sys.argv[1]))
