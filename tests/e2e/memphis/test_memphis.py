# SPDX-License-Identifier: Apache-2.0
"""The control protocol of the Memphis SDKs on the wire: exact replies, old and invalid requests, rights, members of groups."""
import asyncio
import json
import os
import random

import nats
import pytest

from support.cli_run import good, thebes
from support.harness import eventually
from support.memphis_sdks import CONFIG, MEMPHIS
from support.memphis_sdks import broker as broker  # a fixture
from support.memphis_wire import Web, next_json
from support.memphis_wire import login as login  # a fixture
from support.replicas import Nodes

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

NO_SCHEMA = {"schema_name": "", "active_version": {"version_number": 0, "descriptor": "", "schema_content": "", "message_struct_name": ""}, "type": ""}


async def test_a_server_without_memphis_is_unchanged(make_server, connect):
    server = make_server(config=CONFIG + "authorization { user: root, password: memphis }", jetstream=True)
    with pytest.raises(nats.errors.NoRespondersError):
        await (await connect(server, user="root", password="memphis")).request("$memphis_station_creations", b"{}", timeout=30)
    with pytest.raises(nats.errors.Error, match="Authorization Violation"):
        await connect(server, user="root$1", password="memphis")


def test_contradictory_settings_are_refused(tmp_path):
    for text, expected in (("memphis { enabled: true }", "expected jetstream"), ("jetstream {}\nmemphis { http: 9000 }", "expected memphis.enabled")):
        (tmp_path / "c.conf").write_text(text)
        code, out, err = thebes("server", "-t", "-c", tmp_path / "c.conf")
        assert code != 0 and expected in out + err


async def test_an_sdk_uses_a_station_with_several_limits_and_keeps_them(broker, login):
    wire = await login(broker)
    good(thebes("station", "add", "bounded", "--max-age", "2h", "--max-bytes", "1M", "--server", broker.url("root", "memphis")))
    assert await wire.station("bounded", retention_type="messages", retention_value=5) == ""
    config = (await wire.api("STREAM.INFO.bounded$1"))["config"]
    assert (config["max_age"], config["max_msgs"], config["max_bytes"]) == (7200 * 10**9, -1, 10**6)


async def test_both_spellings_of_a_user_and_a_token_log_in(broker, make_server, login, connect):
    for user in ("root", "root$1", "reader", "reader$1", "root$2"):
        await login(broker, user)
    for user in ("acme", "acme$1", "writer$2", "$1"):
        with pytest.raises(nats.errors.Error, match="Authorization Violation"):
            await login(broker, user)
    server = make_server(config=CONFIG + "memphis { enabled: true }\nauthorization { token: secret }", jetstream=True)
    for token in ("secret", "ann::secret"):
        await connect(server, token=token)
    with pytest.raises(nats.errors.Error, match="Authorization Violation"):
        await connect(server, token="secret::")


async def test_settings_of_a_station_become_those_of_its_streams(broker, login):
    root = await login(broker)
    for name, fields, expected in (
            ("Orders.EU", {}, dict(name="orders#eu$1", subjects=["orders#eu$1.>"], max_age=3600 * 10**9, duplicate_window=120 * 10**9, storage="file")),
            ("count", dict(Retention_Type="messages", RETENTION_VALUE=10), dict(max_msgs=10, max_age=0)),
            ("size", dict(retention_type="bytes", retention_value=4096, idempotency_window_in_ms=1), dict(max_bytes=4096, duplicate_window=10**8)),
            ("volatile", dict(storage_type="memory"), dict(storage="memory")),
            ("acked", dict(retention_type="ack_based", storage_type="memory"), dict(retention="interest", storage="memory"))):
        assert await root.station(name, **fields) == ""
        config = (await root.api(f"STREAM.INFO.{expected.get('name', name + '$1')}"))["config"]
        assert {key: config[key] for key in expected} == expected
    assert await root.station("count", retention_type="bytes", retention_value=1, partitions_number=2) == ""
    for _ in range(25):
        await root.publish("count$1.final")
    assert (await root.api("STREAM.INFO.count$1"))["state"]["messages"] == 10 and "count$2" not in await root.streams()
    await root.consumer("acked")
    await root.publish("acked$1.final")
    broker.again()
    root = await login(broker)
    assert [(await root.api(f"STREAM.INFO.{stream}"))["state"]["messages"] for stream in ("count$1", "acked$1")] == [10, 0]
    assert "error" not in await root.publish("volatile$1.final")
    await root.consumer("acked", "second")
    await root.publish("acked$1.final")
    for name, left in (("c", 1), ("second", 0)):
        await (await root.pull("acked$1", name)).ack_sync(30)
        assert (await root.api("STREAM.INFO.acked$1"))["state"]["messages"] == left


@pytest.mark.parametrize("how", ["kill", "stop"])
async def test_a_restart_empties_a_station_in_memory_and_keeps_its_groups(broker, login, how):
    root = await login(broker)
    await root.station("s", storage_type="memory", retention_type="ack_based")
    await root.consumer("s", max_ack_time_ms=600_000, max_msg_deliveries=3)
    await root.api("STREAM.CREATE.PLAIN", {"name": "PLAIN", "storage": "memory"})
    await root.api("CONSUMER.DURABLE.CREATE.PLAIN.c", {"stream_name": "PLAIN", "config": {"durable_name": "c", "ack_policy": "explicit"}})
    for text in ("refused", "delivered", "waiting"):
        await root.publish("s$1.final", text.encode(), **{"msg-id": text})
    await root.refuse("s$1", "c")
    delivered = await root.pull("s$1", "c")
    getattr(broker, how)()
    root = await login(broker.start())
    info = await root.api("CONSUMER.INFO.s$1.c")
    assert (info["config"]["ack_wait"], info["config"]["max_deliver"], info["num_pending"], info["num_ack_pending"]) == (600 * 10**9, 3, 0, 0)
    assert (await root.api("STREAM.INFO.s$1"))["state"]["messages"] == 0 and await root.groups("PLAIN") == []
    acks = [await root.publish("s$1.final", b"again", **{"msg-id": "waiting"}) for _ in range(2)]
    assert [(ack["seq"], ack.get("duplicate", False)) for ack in acks] == [(4, False), (4, True)]
    await root.nc.publish(delivered.reply, b"+ACK")  # was buffered during the reconnect
    assert (await root.pull("s$1", "c")).data == b"again"
    assert Web(broker).dead_letters("s", 1)[0]["message"]["data"] == b"refused".hex()


async def test_both_headers_of_message_ids_count_in_each_partition(broker, login):
    root = await login(broker)
    await root.station("s", partitions_number=2)
    sent = ((1, "msg-id"), (1, "Nats-Msg-Id"), (2, "Nats-Msg-Id"), (2, "msg-id"))
    assert [(await root.publish(f"s${n}.final", **{header: "a"})).get("duplicate", False) for n, header in sent] == [False, True, False, True]
    assert [(await root.publish("s$1.final"))["seq"] for _ in range(2)] == [2, 3]  # equal payloads without an id


async def test_an_account_without_jetstream_gets_errors_instead_of_no_responders(make_server, login):
    """memphis.go panics if a request has no responder."""
    root = await login(make_server(config=CONFIG + MEMPHIS.replace("two { jetstream: enabled,", "two {"), jetstream=True), "root$2")
    replies = {subject: await root.ask(subject, body) for subject, body in VALID.items()}
    assert all("not enabled" in replies[f"{thing}_creations"] for thing in ("station", "producer", "consumer", "schema")), replies


async def test_invalid_requests_get_one_clear_error(broker, login):
    root = await login(broker)
    for fields, expected in (
            (dict(name=""), "Station name can not be empty"),
            (dict(name="a b"), "Only alphanumeric and the '_', '-', '.' characters are allowed in Station"),
            (dict(name="a\0b"), "the request is not a JSON object|name must be a string without NUL"),
            (dict(name=7), "name must be a string"),
            (dict(partitions_number=0), "you are using an old SDK"),
            (dict(partitions_number=10001), "cannot create station with 10001 partitions"),
            (dict(replicas=2), "replicas count is larger than the cluster size"),
            (dict(retention_type="ever"), "retention type can be one of"),
            (dict(storage_type="tape"), "storage type can be one of"),
            (dict(retention_value=60, idempotency_window_in_ms=60001), "cannot be greater than the station retention"),
            (dict(tiered_storage_enabled=True), "tiered storage is not supported"),
            (dict(padding="x" * 20000), "larger than 16384 bytes")):
        reply = await root.station(**{"name": "s", **fields})
        assert any(text in reply for text in expected.split("|")), reply
    for fields, expected in (
            (dict(start_consume_from_sequence=0), "startConsumeFromSequence has to be a positive number"),
            (dict(last_messages=-2), "min value for LastMessages is -1"),
            (dict(start_consume_from_sequence=2, last_messages=1), "consumer creation options can't contain both startConsumeFromSequence and lastMessages"),
            (dict(name="-c"), "Consumer name can not start or end with non alphanumeric character"),
            (dict(req_version=1), "This station does not exist, a default station can not be created automatically, please upgrade your SDK version")):
        assert await root.consumer("s", **fields) == expected
    replies = await root.nc.subscribe("replies")
    subjects = [f"{thing}_{verb}" for thing in ("station", "producer", "consumer") for verb in ("creations", "destructions")]
    for subject in subjects:
        for body in (b"", b"[]", b"{}", b'{"name":{"a":[]},"station_name":1}', b"\xff" * 9):
            await root.nc.publish(f"$memphis_{subject}", body, reply="replies")
    assert await root.streams() == []
    assert replies.pending_msgs == 5 * len(subjects)


VALID = {
    "station_creations": dict(name="s", retention_type="messages", retention_value=9, storage_type="file", replicas=1, idempotency_window_in_ms=100, schema_name="j",
                              dls_configuration={"poison": True}, partitions_number=2, dls_station="d"),
    "station_destructions": dict(station_name="s"),
    "producer_creations": dict(name="p", station_name="s", req_version=4),
    "producer_destructions": dict(name="p", station_name="s"),
    "consumer_creations": dict(name="c", station_name="s", consumers_group="g", max_ack_time_ms=1, max_msg_deliveries=1, start_consume_from_sequence=1, last_messages=-1,
                               req_version=4),
    "consumer_destructions": dict(name="c", station_name="s"),
    "schema_creations": dict(name="j", type="json", schema_content="{}", message_struct_name=""),
    "schema_attachments": dict(name="j", station_name="s"),
    "schema_detachments": dict(station_name="s"),
    "nacked_dls": dict(station_name="s", partition=1, cg_name="g", seq=1, error="e"),
    "schemaverse_dls": dict(station_name="s", partition_number=1, message={"data": "00", "headers": {"a": "b"}}, validation_error="e"),
}
ODD = [None, True, 0, -1, 3, 2**63 - 1, -2**63, 2**64, 0.5, "", "s", "d", "s$1", "a.>", "%s%n", "\ud800", "x" * 129, "é" * 300, [], [[]], {}, {"headers": {"\r\n": 1, "a": "\n"}}]


async def test_concurrent_requests_with_odd_fields_are_all_answered(broker, login):
    root, rng = await login(broker), random.Random(15)

    def body(subject):
        return {key: rng.choice(ODD) if rng.random() < 0.15 else value for key, value in VALID[subject].items()}
    for _ in range(2000 if "THEBES_TEST_FULL" in os.environ else 60):
        await asyncio.gather(*(root.ask(subject, body(subject)) for subject in rng.choices([name for name in VALID if name != "station_destructions"], k=8)))
        await root.ask("station_destructions", body("station_destructions"))
    assert await root.station("last") == "" and broker.stop() == 0


async def test_replies_have_all_keys_in_every_version(broker, login):
    root = await login(broker)
    assert "a default station can not be created automatically" in (await root.producer("s", req_version=1))["error"]
    for version in (4, 3, 2):
        reply = await root.producer("s", req_version=version)
        assert isinstance(reply.pop("schemaverse_to_dls"), bool)
        assert reply == {"schema_update": NO_SCHEMA, "partitions_update": {"partitions_list": [1]}, "send_notification": False, "station_version": 2,
                         "station_partitions_first_functions": {}, "error": ""}
    assert await root.producer("s", req_version=None) == {**reply, "partitions_update": {"partitions_list": []}, "schemaverse_to_dls": False,
                                                          "error": "to produce to this station please upgrade your SDK version"}
    assert await root.consumer("s") == {"schema_update": NO_SCHEMA, "partitions_update": {"partitions_list": [1]}, "error": ""}
    assert await root.ask("producer_destructions", {"name": "unknown", "station_name": "s"}) == ""
    assert await root.leave("s", "unknown") == "Consumer unknown at station s does not exist"


async def test_a_removal_is_announced_to_its_tenant_only(broker, login):
    one, two = await login(broker), await login(broker, "root$2")
    of_one, of_two = [await wire.nc.subscribe("$memphis_sdk_clients_updates") for wire in (one, two)]
    await two.station("a.b", partitions_number=20)
    assert await one.streams() == [] and len(await two.streams()) == 20
    assert await two.ask("station_destructions", {"station_name": "A.b"}) == ""
    assert await next_json(of_two) == {"station_name": "a#b", "type": "remove_station", "update": None}
    assert await two.streams() == [] == await one.streams() and of_one.pending_msgs == 0
    assert await two.ask("station_destructions", {"station_name": "a.b"}) == "Station a.b does not exist"
    assert (await two.api("CONSUMER.INFO.a#b$1.g"))["error"]["description"] == "stream not found"  # the ping of the SDKs looks for this text


async def test_a_station_has_all_its_partitions_or_none(make_server, login):
    server = make_server(config=CONFIG + MEMPHIS.replace("two { jetstream: enabled", "two { jetstream: { max_streams: 2 }"), jetstream=True)
    root, limited = await login(server), await login(server, "root$2")
    _, *replies = await asyncio.gather(root.station("s", partitions_number=4), root.producer("s"), root.producer("s"))
    assert [reply["partitions_update"]["partitions_list"] for reply in replies] == [[1, 2, 3, 4]] * 2
    await root.api("STREAM.DELETE.s$3")  # as after a crash during the creation
    assert (await root.producer("s"))["partitions_update"]["partitions_list"] == [1, 2, 3, 4]
    assert await root.streams() == ["s$1", "s$2", "s$3", "s$4"]
    assert "maximum number of streams" in await limited.station("s", partitions_number=3)
    assert await limited.streams() == []


async def test_a_station_of_the_command_line_without_its_last_partition_gets_no_producer(broker, login):
    root = await login(broker)
    await root.api("THEBES.STATION.CREATE", {"station": "s", "partitions": 3})
    assert (await root.api("STREAM.DELETE.s$3"))["success"]
    assert "partition 3 of the station is missing" in (await root.producer("s"))["error"]


async def test_stations_and_groups_of_the_command_line_are_served(broker, login):
    admin = ("-s", broker.url(), "--user", "root", "--password", "memphis")
    good(thebes("station", "add", "orders", *admin))
    good(thebes("group", "add", "orders", "billing", "--backoff", "1s,2s,3s", *admin))
    root = await login(broker)
    assert (await root.consumer("orders", group="billing", max_msg_deliveries=2))["error"] == ""
    assert len((await root.api("CONSUMER.INFO.orders$1.billing"))["config"]["backoff"]) == 3


async def test_a_later_member_changes_ack_wait_and_deliveries_but_not_the_position(broker, login):
    root = await login(broker)
    await root.producer("s")
    await root.publish("s$1.final")
    for fields, wait_s, deliveries in ((dict(last_messages=0), 30, 10), (dict(max_ack_time_ms=2000, max_msg_deliveries=3, last_messages=5), 2, 3),
                                       (dict(max_ack_time_ms=-1, max_msg_deliveries=11), 30, 10)):
        await root.consumer("s", group="g", **fields)
        info = await root.api("CONSUMER.INFO.s$1.g")
        assert (info["config"]["ack_wait"], info["config"]["max_deliver"], info["num_pending"]) == (wait_s * 10**9, deliveries, 0)


async def test_requests_have_the_rights_of_the_login(make_server, login):
    limited = """{ user: joiner, password: memphis, permissions: { read_stations: "a1", publish: { deny: ["$JS.API.CONSUMER.DURABLE.>", "$JS.API.CONSUMER.DELETE.>"] } } }
        { user: half, password: memphis, permissions: { write_stations: "*", publish: { deny: "$JS.API.STREAM.*.b$2" } } }
        { user: nothing, password: memphis, permissions: { read_stations: [] } }
        { user: root,"""
    server = make_server(config=CONFIG + MEMPHIS.replace("{ user: root,", limited), jetstream=True)
    root, writer, joiner, half, nothing = [await login(server, user) for user in ("root", "writer", "joiner", "half", "nothing")]
    for name, is_allowed in (("a", True), ("a1", True), ("orders.eu", True), ("ba", False), ("orders.eu2", False), ("orders", False)):
        refusal = (f"user writer is not allowed to create station {name}: it lacks permission to write station {name} "
                   f"(to grant it: add {name} to write_stations)")
        assert await writer.station(name, username="root") == ("" if is_allowed else refusal)
    assert await half.station("b", partitions_number=2) == "user half is not allowed to create station b"
    assert await nothing.station("a1") == ("user nothing is not allowed to create station a1: it lacks permission to "
                                           "write station a1 (to grant it: add a1 to write_stations)")
    assert await root.streams() == ["a$1", "a1$1", "orders#eu$1"]
    assert await joiner.consumer("a1", group="g") == "user joiner is not allowed to publish to $JS.API.CONSUMER.DURABLE.CREATE.a1$1.g"
    await root.api("CONSUMER.DURABLE.CREATE.a1$1.g", {"stream_name": "a1$1", "config": {"durable_name": "g", "ack_policy": "explicit", "max_deliver": 7}})
    assert (await joiner.consumer("a1", group="g"))["error"] == "" and await joiner.leave("a1") == ""
    assert (await root.api("CONSUMER.INFO.a1$1.g"))["config"]["max_deliver"] == 7


async def test_a_message_of_the_server_is_not_a_request(broker, login):
    root = await login(broker)
    await root.station("kept")
    await root.api("STREAM.CREATE.R", {"name": "R", "subjects": ["r"], "republish": {"src": "r", "dest": "$memphis_station_destructions"}})
    await root.publish("r", json.dumps({"station_name": "kept"}).encode())
    await root.station("later")
    assert await root.streams() == ["R", "kept$1", "later$1"]


async def test_a_group_ends_with_the_destruction_of_its_last_member_on_any_node(make_server, login):
    nodes = Nodes(make_server, config=MEMPHIS).start()
    first, second, absent = [await login(node) for node in nodes]
    for wire in (absent, second, first):
        await wire.consumer("s", group="g")
    await absent.consumer("s", group="alone", name="d")
    await absent.nc.close()
    await second.consumer("s", group="h", name="d")
    behind_the_subscriptions = await first.nc.subscribe("mark")

    async def marks():
        await second.nc.publish("mark")
        return behind_the_subscriptions.pending_msgs
    await eventually(marks, bool, "a message from the second node")
    assert await first.leave("s") == ""
    assert "does not exist" in await first.leave("s")
    assert await first.groups("s$1") == ["alone", "g", "h"]

    async def last_member_leaves():
        await second.consumer("s", group="g")
        await second.leave("s")
        return await second.groups("s$1")
    await eventually(last_member_leaves, lambda groups: groups == ["alone", "h"], "the removal of g")


async def test_an_unknown_consumer_never_ends_a_group_that_has_a_member(broker, login):
    root = await login(broker)
    await root.consumer("s", group="g")
    await root.consumer("s", group="h")
    broker.again()
    in_two, in_one = await login(broker), await login(broker)
    for wire, group in ((in_two, "g"), (in_two, "h"), (in_one, "h"), (in_one, "h")):
        await wire.nc.subscribe(f"$memphis_dls_s.{group}", queue="q")
    assert "does not exist" in await in_two.leave("s", "g")
    await in_two.nc.close()
    assert await in_one.leave("s", "first") == "" and "does not exist" in await in_one.leave("s", "first")
    assert await in_one.groups("s$1") == ["g", "h"]


async def test_a_tenant_that_a_reload_adds_is_served(broker, login):
    (broker.directory / "server.conf").write_text(CONFIG + MEMPHIS.replace("  two {", '  three { jetstream: enabled, users: [{ user: "root$3", password: memphis }] }\n  two {'))
    broker.reload()

    async def log():
        return broker.log_text()
    await eventually(log, lambda text: "Reloaded server configuration" in text, "the reload")
    assert await (await login(broker, "root$3")).station("s") == ""
    assert broker.stop() == 0
