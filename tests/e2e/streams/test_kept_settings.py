# SPDX-License-Identifier: Apache-2.0
"""What an operator has switched on survives applications that declare their streams and consumers, and ends only on purpose."""
import pytest

from support.cli_run import bad, good
from support.harness import eventually
from support.replicas import Nodes, request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

SWITCHED_ON = {"thebes.schema": "any", "thebes.schema_mode": "observe", "thebes.schema_version": "1", "thebes.dedup_content": "1m", "thebes.dead_letters": "on",
               "thebes.dead_letters.expired": "off", "thebes.dead_letters.max_count": "5", "thebes.dead_letters.copy_to": "failed"}


async def done(nc, subject, **body):
    answer = await request(nc, subject, body, timeout=30)
    assert "error" not in answer, answer
    return answer


def metadata_of(answer):
    return {key: value for key, value in answer["config"].get("metadata", {}).items() if not key.startswith("_nats.")}


async def switch_on(nc, name="S", settings=SWITCHED_ON):
    await done(nc, "SCHEMA.ADD.any", schema_type="json", content='{"type": "object"}')
    config = (await done(nc, f"STREAM.INFO.{name}"))["config"]
    await done(nc, f"STREAM.UPDATE.{name}", **{**config, "metadata": {**config.get("metadata", {}), **settings}})


async def test_declarations_keep_the_settings_on_every_node(make_server, connect):
    nodes = Nodes(make_server).start()
    clients = [await connect(node) for node in nodes]
    declared = {"name": "S", "num_replicas": 3, "metadata": {"team": "a", "thebes.dead_letters": "on"}}
    await done(clients[0], "STREAM.CREATE.S", **declared)
    await switch_on(clients[0])
    for nc in clients:
        for verb in ("CREATE", "UPDATE"):
            assert metadata_of(await done(nc, f"STREAM.{verb}.S", **declared)) == {"team": "a", **SWITCHED_ON}
    for nc, metadata in zip(clients, ({"metadata": {}}, {"metadata": None}, {})):
        assert metadata_of(await done(nc, "STREAM.UPDATE.S", name="S", num_replicas=3, max_msgs=7, **metadata)) == SWITCHED_ON
    assert not any("changes settings" in node.log_text() for node in nodes)


async def test_a_bucket_is_declared_again(nc):
    js = nc.jetstream(timeout=30)
    await js.create_key_value(bucket="b")
    settings = {key: value for key, value in SWITCHED_ON.items() if key != "thebes.dedup_content"}  # a bucket refuses it
    await switch_on(nc, "KV_b", settings)
    await js.create_key_value(bucket="b")
    assert metadata_of(await done(nc, "STREAM.INFO.KV_b")) == settings


async def test_settings_end_on_purpose_and_that_is_logged(server, nc):
    await done(nc, "STREAM.CREATE.S", name="S", metadata={"thebes.dedup_content": "1m"})
    read_before = (await done(nc, "STREAM.INFO.S"))["config"]
    await switch_on(nc)
    del read_before["metadata"]["thebes.dedup_content"]
    left = {key: value for key, value in SWITCHED_ON.items() if key != "thebes.dedup_content"}
    assert metadata_of(await done(nc, "STREAM.UPDATE.S", **read_before)) == left

    off = {"thebes.schema": "", "thebes.dead_letters.copy_to": "", "thebes.dead_letters": "off"}
    assert metadata_of(await done(nc, "STREAM.UPDATE.S", name="S", metadata=off)) == {
        "thebes.dead_letters": "off", "thebes.dead_letters.expired": "off", "thebes.dead_letters.max_count": "5"}
    expected = (await done(nc, "STREAM.INFO.S"))["config"]
    assert metadata_of(await done(nc, "STREAM.UPDATE.S", name="S", thebes_expected_config=expected)) == {}

    async def log():
        return server.log_text()
    text = await eventually(log, lambda text: "max_count was 5 and is removed" in text, "the log line")
    assert "stream S: thebes.dedup_content was 1m and is removed" in text and "thebes.dead_letters was on and is off" in text
    assert "thebes.schema was any and is removed" in text


async def test_another_schema_does_not_inherit_the_mode(nc):
    await done(nc, "STREAM.CREATE.S", name="S")
    await switch_on(nc)
    await done(nc, "SCHEMA.ADD.other", schema_type="json", content='{"type": "array"}')
    for schema, mode in (("any", "observe"), ("other", "enforce")):
        assert metadata_of(await done(nc, "STREAM.UPDATE.S", name="S", metadata={"thebes.schema": schema}))["thebes.schema_mode"] == mode


async def test_a_consumer_stays_ordered(nc):
    async def declare(action="", **more):
        return await done(nc, "CONSUMER.CREATE.S.g", stream_name="S", action=action, config={"durable_name": "g", "ack_policy": "explicit", **more})
    await done(nc, "STREAM.CREATE.S", name="S")
    ordered = {"thebes.ordered_by": "subject"}
    await declare(metadata=ordered)
    assert metadata_of(await declare("create")) == ordered == metadata_of(await declare(max_deliver=3))
    read = (await declare(metadata={"team": "a"}))["config"]["metadata"]
    del read["thebes.ordered_by"]
    assert metadata_of(await declare(metadata=read)) == {"team": "a"}
    await declare(metadata=ordered)
    assert metadata_of(await declare(metadata={"thebes.ordered_by": ""})) == {}


def test_a_station_is_added_again_unless_an_option_contradicts(run):
    good(run("station", "add", "s"))
    good(run("station", "set", "s", "--dead-letters", "all", "--dls-max-count", 5, "--dedup-content", "1m", "-y"))
    good(run("station", "add", "s"))
    for contradiction in (("--dead-letters", "off"), ("--dedup-content", 0)):
        bad(run("station", "add", "s", *contradiction), 1, "other settings")
    good(run("station", "set", "s", "--dead-letters", "off", "--dedup-content", 0, "-y"))
    good(run("station", "add", "s", "--dead-letters", "off", "--dedup-content", 0))
