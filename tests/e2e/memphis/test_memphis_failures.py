# SPDX-License-Identifier: Apache-2.0
"""Schemas and dead letters in the protocol of the Memphis SDKs and in the HTTP API of Memphis."""
import asyncio
import base64
import json
import socket
from urllib.parse import urlparse

import pytest

from support.harness import eventually, until
from support.memphis_sdks import CONFIG, MEMPHIS
from support.memphis_sdks import broker as broker  # a fixture
from support.memphis_wire import Web, next_json
from support.memphis_wire import login as login  # a fixture
from support.replicas import Nodes, all_current, leader_of

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

WITH_ID = '{"required":["id"]}'


async def updates(wire, station):
    sub = await wire.nc.subscribe(f"$memphis_schema_updates_{station}")
    await wire.nc.flush(30)
    return sub


async def holds(wire, stream, count):
    await eventually(lambda: wire.api(f"STREAM.INFO.{stream}"), lambda info: info.get("state", {}).get("messages") == count, f"{count} messages in {stream}")


async def test_schema_requests_name_their_errors(broker, login):
    root, writer = await login(broker), await login(broker, "writer")
    assert await root.schema("order", "json", WITH_ID) == ""
    assert "already exists" in await root.schema("order", "json", WITH_ID)
    assert "has the type json" in await root.schema("order", "protobuf", "message A {}")
    assert "invalid schema" in await root.schema("broken", "json", "{")
    assert await root.attach("order", "s") == "Station s does not exist"
    assert await root.station("s", schema_name="missing") == "Schema missing does not exist" and await root.streams() == []
    assert await root.station("s", schema_name="order", partitions_number=2) == ""
    assert await root.attach("missing", "s") == "Schema missing does not exist"
    assert (await root.producer("s"))["schema_update"]["active_version"]["schema_content"] == WITH_ID
    assert "Schema validation has failed" not in (await root.publish("s$2.final", b"{}"))["error"]["description"]  # memphis-dev would report it again
    await writer.station("a1")
    assert await writer.attach("order", "a1") == "" == await writer.schema("a.schema", "json", "{}")
    assert "not allowed" in await writer.attach("order", "s") and "not allowed" in await writer.schema("order", "json", "{}")
    assert "not allowed" in await writer.ask("schema_detachments", {"station_name": "s"})


async def test_changes_of_a_schema_are_pushed_once_on_every_node(make_server, login):
    nodes = Nodes(make_server, config=MEMPHIS).start()
    wires, other_tenant = [await login(node) for node in nodes], await login(nodes[0], "root$2")
    root, web = wires[0], Web(nodes[1])
    await root.station("a.b", partitions_number=2, replicas=3)
    subs, foreign = [await updates(wire, "a#b") for wire in wires], await updates(other_tenant, "a#b")
    for text in ("message A { optional int32 a = 1; }", "message B { optional string a = 1; }"):
        assert await root.schema("p", "protobuf", text) == ""
    web.call("POST", "stations/useSchema", station_names=["a.b"], schema_name="p")
    for version, message in ((1, "A"), (2, "B")):
        details = web.call("PUT", "schemas/rollBackVersion", schema_name="p", version_number=version)
        assert [v["version_number"] for v in details["versions"] if v["active"]] == [version] and details["used_stations"] == ["a.b"]
        for sub in subs:
            push = await next_json(sub)
            active = push["init"]["active_version"]
            assert (push["UpdateType"], active["version_number"], active["message_struct_name"]) == (1, version, message)
            assert f"p_{version}.proto".encode() in base64.b64decode(active["descriptor"])
    web.call("DELETE", "stations/removeSchemaFromStation", station_name="a.b")
    for sub in subs:
        push = await next_json(sub)
        active = {"version_number": 0, "descriptor": "", "schema_content": "", "message_struct_name": ""}
        assert push == {"UpdateType": 2, "init": {"schema_name": "", "active_version": active, "type": ""}}
    assert foreign.pending_msgs == 0


async def test_the_server_accepts_a_graphql_query_in_quotes_as_the_go_sdk_sends_it(broker, login):
    root = await login(broker)
    await root.schema("q", "graphql", "type Query { id: String }")
    await root.station("s", schema_name="q")
    assert "error" not in await root.publish("s$1.final", json.dumps("{ id }").encode())
    assert "error" in await root.publish("s$1.final", json.dumps("{ other }").encode())


async def test_reports_of_failures_need_a_valid_message_and_the_right(broker, login):
    root, reader, writer, other_tenant = [await login(broker, user) for user in ("root", "reader", "writer", "root$2")]
    await root.consumer("a1", group="g")
    await root.publish("a1$1.final")
    await root.pull("a1$1", "g")
    refusal = dict(station_name="a1", partition=1, cg_name="g", seq=1, error="why")
    violation = dict(station_name="a1", message={"data": "6162", "headers": {"k": "v", "$memphis_producedBy": "p"}}, validation_error="no id")
    for wire, fields in ((root, dict(partition=0)), (root, dict(partition=9)), (root, dict(seq=2)), (root, dict(cg_name="h")), (writer, {}), (other_tenant, {})):
        await wire.tell("nacked_dls", **{**refusal, **fields})
    for wire, fields in ((root, dict(message={"data": "6"})), (root, dict(message={"data": "zz"})), (root, dict(message=3, station_name=4)), (reader, {})):
        await wire.tell("schemaverse_dls", **{**violation, **fields})
    await other_tenant.tell("pm_acks", id=100001, cg_name="g")
    web = Web(broker)
    assert web.overview("a1")["total_dls_messages"] == 0
    await reader.tell("nacked_dls", **refusal)
    await writer.tell("schemaverse_dls", **violation)
    assert web.dead_letters("a1", 1)[0]["validation_error"] == "why"
    [letter] = web.dead_letters("a1", 1, "schema_failed_messages")
    details = web.call("GET", "stations/getMessageDetails", station_name="a1", is_dls="true", message_id=letter["id"])
    assert (details["message"]["data"], details["message"]["headers"], details["producer"], details["validation_error"]) == ("6162", {"k": "v"}, {"name": "p"}, "no id")


async def test_the_last_delivery_becomes_a_dead_letter_without_another_pull(broker, login):
    root, web = await login(broker), Web(broker)
    await root.consumer("s", max_ack_time_ms=50, max_msg_deliveries=1)
    await root.publish("s$1.final")
    await root.pull("s$1", "c")
    assert web.dead_letters("s", 1)[0]["cause"] == "max_deliver"
    assert await root.leave("s") == "" and await root.groups("s$1") == []
    web.dead_letters("s", 1)


async def test_a_station_can_keep_no_dead_letters(broker, login):
    root = await login(broker)
    await root.schema("order", "json", WITH_ID)
    await root.station("s", dls_configuration={"poison": False, "Schemaverse": False})
    await root.attach("order", "s")
    assert (await root.producer("s"))["schemaverse_to_dls"] is False
    await root.consumer("s")
    await root.publish("s$1.final", b'{"id":1}')
    assert "error" in await root.publish("s$1.final", b"{}")
    await root.tell("schemaverse_dls", station_name="s", message={"data": "00"})
    await root.refuse("s$1", "c")
    assert Web(broker).overview("s")["total_dls_messages"] == 0


async def test_the_switches_of_dead_letters_change_all_partitions_and_reach_the_producers_of_the_tenant(broker, login):
    acme, other_tenant, web = await login(broker, "acme$2"), await login(broker), Web(broker, "acme$2")
    await acme.schema("order", "json", WITH_ID)
    await acme.station("a.b", partitions_number=2, schema_name="order", dls_configuration={"poison": False, "schemaverse": False})
    flags, foreign = [await wire.nc.subscribe("$memphis_sdk_clients_updates") for wire in (acme, other_tenant)]
    await updates(acme, "a#b")
    await acme.consumer("a.b")
    for is_on in (True, False):
        assert web.call("PUT", "stations/updateDlsConfig", station_name="a.b", poison=is_on, schemaverse=is_on) == {"poison": is_on, "schemaverse": is_on}
        assert await next_json(flags) == {"station_name": "a#b", "type": "schemaverse_to_dls", "update": is_on}
        assert (await acme.producer("a.b"))["schemaverse_to_dls"] is is_on
        assert "error" in await acme.publish("a#b$2.final", b"{}")
        await acme.publish("a#b$2.final", b'{"id":1}')
        await acme.refuse("a#b$2", "c")
        for kind in ("poison_messages", "schema_failed_messages"):
            web.dead_letters("a.b", 1, kind)
    await acme.api("SCHEMA.ATTACH.a#b", {"schema": "order", "mode": "dead-letter"})  # as `thebes schema attach` does
    assert (await next_json(flags))["update"] is True and foreign.pending_msgs == 0
    await other_tenant.station("a1")
    assert "not allowed" in Web(broker, "reader").call("PUT", "stations/updateDlsConfig", 406, station_name="a1", poison=False)["message"]
    assert "does not exist" in web.call("PUT", "stations/updateDlsConfig", 406, station_name="a1", poison=False)["message"]


async def test_switches_of_dead_letters_that_change_at_once_do_not_undo_each_other(broker, login):
    root, web, partitions = await login(broker), Web(broker), 16
    await root.station("s", partitions_number=partitions)
    for value in ("on", "off", "on", "off"):
        await asyncio.gather(*(asyncio.to_thread(web.call, "PUT", "stations/updateDlsConfig", station_name="s", **{switch: value == "on"})
                               for switch in ("poison", "schemaverse")))
        for partition in range(1, partitions + 1):
            metadata = (await root.api(f"STREAM.INFO.s${partition}"))["config"]["metadata"]
            assert (metadata["thebes.dead_letters"], metadata["memphis.schemaverse_to_dls"]) == (value, value)


async def test_a_dls_station_with_several_partitions_gets_each_copy_once(broker, login):
    root = await login(broker)
    await root.station("d", partitions_number=3)
    await root.station("s", partitions_number=2, dls_station="d")
    await root.consumer("s")
    for partition in (1, 2):
        await root.publish(f"s${partition}.final")
        await root.refuse(f"s${partition}", "c")
    await holds(root, "d$1", 2)
    assert Web(broker).overview("d")["total_messages"] == 2


async def test_a_large_schema_is_pushed_to_every_station_and_client(make_server, login):
    """The pushes take several turns."""
    server = make_server(config=CONFIG.replace("64KB", "128KB") + MEMPHIS, jetstream=True)
    wires, stations = [await login(server) for _ in range(2)], ["a", "b", "c", "d"]
    texts = [f"message M {{}} // {letter * 100_000}" for letter in "xy"]
    for text in texts:
        assert await wires[0].schema("p", "protobuf", text) == ""
    for station in stations:
        await wires[0].station(station, schema_name="p")
    subs = [await updates(wire, station) for wire in wires for station in stations]
    for version in (2, 1):
        await wires[0].api("SCHEMA.ACTIVATE.p", {"version": version})
        assert [(await next_json(sub))["init"]["active_version"]["schema_content"] == texts[version - 1] for sub in subs] == [True] * 8


async def test_dead_letters_are_resent_dropped_and_purged_over_http(broker, login):
    root, web = await login(broker), Web(broker)
    await root.station("a1", partitions_number=2)
    await root.consumer("a1")
    for partition in (1, 2, 2):
        await root.publish(f"a1${partition}.final", b"y" * 100, **{"$memphis_producedBy": "p"})
        await root.refuse(f"a1${partition}", "c")
    letters = web.dead_letters("a1", 3)
    assert sorted(letter["id"] for letter in letters) == [100001, 100002, 200002] and letters[0]["message"]["data"] == "79" * 40
    live = web.call("GET", "stations/getMessageDetails", station_name="a1", is_dls="false", message_seq=2, partition_number=2)
    assert (live["message"]["data"], live["producer"]["name"]) == ("79" * 100, "p")
    for client, fields, text in ((Web(broker, "reader"), {}, "not allowed"), (Web(broker, "root$2"), {}, "does not exist"),
                                 (web, dict(dls_message_ids=[100001, 100003]), "not the id"), (web, dict(dls_message_ids=None), "must be a list")):
        assert text in client.call("POST", "stations/dropDlsMessages", 406, **{"station_name": "a1", "dls_message_ids": [100001], **fields})["message"]
    web.resend("a1", [200002])
    broker.again()  # a resend is durable, and waits for a member
    root, web = await login(broker), Web(broker)
    await (await root.pull("a1$2", "c")).ack_sync(30)
    web.call("POST", "stations/dropDlsMessages", station_name="a1", dls_type="poison", dls_message_ids=[100001])
    assert [letter["id"] for letter in web.dead_letters("a1", 1)] == [100002]
    web.call("DELETE", "stations/purgeStation", station_name="a1", purge_dls=True, purge_station=True, partitions_list=[-1])
    web.dead_letters("a1", 0)
    assert web.overview("a1")["total_messages"] == 0


async def test_a_dls_station_needs_the_right_and_gets_no_copy_of_a_copy(broker, login):
    root, writer = await login(broker), await login(broker, "writer")
    assert await root.station("s", dls_station="S") == "a station cannot be its own dls_station"
    assert await root.station("left", dls_station="right") == ""
    assert await writer.station("a1", dls_station="right") == (
        "user writer is not allowed to access station right: it lacks permission to write station right "
        "(to grant it: add right to write_stations)")
    config = {"name": "a2$1", "metadata": {"thebes.dead_letters.copy_to": "right$1.final"}}
    assert "may publish" in (await writer.api("STREAM.CREATE.a2$1", config))["error"]["description"]
    config = (await root.api("STREAM.INFO.right$1"))["config"]
    config["metadata"]["thebes.dead_letters.copy_to"] = "left$1.final"
    assert "error" not in await root.api("STREAM.UPDATE.right$1", config)
    for station in ("left", "right"):
        await root.consumer(station)
    await root.publish("left$1.final", b"first")
    await root.refuse("left$1", "c")
    assert (await root.refuse("right$1", "c")).data == b"first"
    await root.publish("right$1.final", b"second")
    await root.refuse("right$1", "c")
    assert (await root.pull("left$1", "c")).data == b"second"


async def test_copies_continue_at_their_position_after_a_restart(broker, login):
    root = await login(broker)
    await root.station("s", dls_station="d")
    await root.consumer("s")
    for text in (b"1", b"2"):
        await root.publish("s$1.final", text)
    await root.refuse("s$1", "c")
    await holds(root, "d$1", 1)
    await root.ask("station_destructions", {"station_name": "d"})  # with the message ids that would hide a second copy
    await root.refuse("s$1", "c")
    until(lambda: "dead letter 2 waits to be copied to d$1.final" in broker.log_text(), "the warning")
    assert broker.stop() == 0
    root = await login(broker.start())
    await root.consumer("d")
    assert (await root.pull("d$1", "c")).data == b"2"


async def test_dead_letters_are_copied_and_resent_after_the_loss_of_the_leader(make_server, login):
    nodes = Nodes(make_server, config=MEMPHIS).start()
    root = await login(nodes[0])
    await root.station("d", replicas=3)
    await root.station("s", replicas=3, dls_station="d")
    await root.consumer("s")
    for stream in ("s$1", "d$1"):
        await all_current(root.nc, stream)
    for text in (b"1", b"2"):
        await root.publish("s$1.final", text)
    lost = nodes[await leader_of(root.nc, "s$1")]
    root, web = await login(nodes.others(lost)[0]), Web(nodes.others(lost)[1])
    await root.refuse("s$1", "c")
    lost.kill()
    web.resend("s", [web.dead_letters("s", 1)[0]["id"]])
    assert sorted([(await root.refuse("s$1", "c")).data for _ in range(2)]) == [b"1", b"2"]
    await root.tell("schemaverse_dls", station_name="s", message={"data": "33"})
    await leader_of(root.nc, "d$1")
    await holds(root, "d$1", 3)


def test_the_http_api_needs_a_login_and_follows_a_reload(broker):
    nobody, root, reader = Web(broker, None), Web(broker), Web(broker, "reader")
    assert nobody.call("GET", "status") == "Ok"
    nobody.call("GET", "usermgmt/getAllUsers", 401)
    nobody.call("POST", "usermgmt/login", 401, username="root", password="wrong")
    nobody.call("POST", "usermgmt/login", 400, username=1)
    root.call("GET", "tags/getTags", 404)
    users = root.call("GET", "usermgmt/getAllUsers")
    assert users["management_users"] == [{"username": "root", "user_type": "management"}]
    assert [(user["username"], user["permissions"]["allow_read_permissions"]) for user in users["application_users"]] == [("reader", ["a*"]), ("writer", [])]
    assert root.call("GET", "usermgmt/getApplicationUsers") == users["application_users"]
    reader.call("GET", "usermgmt/getAllUsers", 406)
    assert "configuration file" in root.call("DELETE", "usermgmt/removeUser", 406, username="reader")["message"]
    (broker.directory / "server.conf").write_text(CONFIG + MEMPHIS.replace("user: root, password: memphis", "user: root, password: other"))
    broker.reload()
    until(lambda: "Reloaded server configuration" in broker.log_text(), "the reload")
    root.call("GET", "usermgmt/getAllUsers", 401)
    reader.call("GET", "usermgmt/getAllUsers", 406)


def test_the_http_api_checks_a_hashed_password(make_server):
    hashed = '{ user: bob, password: "$2a$04$mGGQqxOAYRUIu2aVZrnGkOrovoyAc2MziDu5b/eOXW1H/5Q5IkecG" }\n{ user: root,'
    server = make_server(config=CONFIG + MEMPHIS.replace("{ user: root,", hashed), jetstream=True)
    Web(server, "bob", "bobsecret").call("GET", "usermgmt/getAllUsers")
    Web(server, None).call("POST", "usermgmt/login", 401, username="bob", password="secret")


async def test_http_requests_are_answered_in_order_and_may_be_abandoned(broker, login):
    await (await login(broker)).station("s")
    token, address = Web(broker).token, urlparse(broker.memphis_http)
    slow = f"GET /api/monitoring/getStationOverviewData?station_name=s HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer {token}\r\n\r\n".encode()
    for _ in range(5):
        with socket.create_connection((address.hostname, address.port), timeout=30) as abandoned:
            abandoned.sendall(slow * 3)
    with socket.create_connection((address.hostname, address.port), timeout=30) as s:
        s.sendall(slow * 2 + b"GET /api/status HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
        text = s.makefile("rb").read()
    assert text.count(b"total_dls_messages") == 2 and text.endswith(b'"Ok"') and b"Access-Control" not in text
    with socket.create_connection((address.hostname, address.port), timeout=30) as open_at_the_end:
        open_at_the_end.sendall(slow * 50)
        assert broker.stop() == 0


def test_tokens_outlast_many_later_logins_and_a_restart(broker):
    root = Web(broker)
    readers = [Web(broker, "reader") for _ in range(65)]
    readers[0].call("GET", "usermgmt/getAllUsers", 406)
    root.url = broker.again().memphis_http
    root.call("GET", "usermgmt/getAllUsers")


async def test_replies_and_deliveries_cannot_go_to_subjects_of_the_sdks(broker, login):
    errors = []

    async def on_error(error):
        errors.append(str(error))
    root, reader = await login(broker), await login(broker, "reader", error_cb=on_error)
    await root.station("a")
    await root.consumer("a", "g")
    await root.publish("a$1.final")
    subjects = ("$memphis_dls_b.g", "$memphis_schema_updates_b", "$memphis_sdk_clients_updates")
    subs = [await root.nc.subscribe(subject) for subject in subjects]
    await root.nc.flush(30)
    for subject in subjects:
        answer = await reader.api("CONSUMER.DURABLE.CREATE.a$1.p", {"stream_name": "a$1", "config": {"durable_name": "p", "deliver_subject": subject}})
        assert answer["error"]["err_code"] == 10112
        await reader.nc.publish("$JS.API.CONSUMER.MSG.NEXT.a$1.g", b"1", reply=subject)
    assert (await reader.pull("a$1", "g")).data == b"x"
    await root.nc.flush(30)
    assert len(errors) == 3 and all("publish with reply" in error.lower() for error in errors)
    assert [sub.pending_msgs for sub in subs] == [0, 0, 0]


async def test_a_consumer_stops_delivering_to_a_subject_of_the_sdks_when_they_are_enabled(make_server, login):
    server = make_server(config=CONFIG + MEMPHIS.replace('enabled: true, http: "127.0.0.1:-1"', "enabled: false"), jetstream=True)
    root = await login(server)
    await root.api("STREAM.CREATE.S", {"name": "S"})
    for name, subject in (("first", "$memphis_sdk_clients_updates"), ("second", "plain")):
        assert "error" not in await root.api(f"CONSUMER.DURABLE.CREATE.S.{name}", {"stream_name": "S", "config": {"durable_name": name, "deliver_subject": subject}})
    (server.directory / "server.conf").write_text(CONFIG + MEMPHIS)
    server.again()
    root = await login(server)
    trusted, plain = await root.nc.subscribe("$memphis_sdk_clients_updates"), await root.nc.subscribe("plain")
    await root.publish("S")
    await plain.next_msg(timeout=30)
    assert (await root.api("CONSUMER.INFO.S.first"))["num_pending"] == 1 and trusted.pending_msgs == 0


async def test_a_message_that_the_sdk_has_rejected_is_kept_in_the_partition_of_its_key(broker, login):
    root = await login(broker, "root")
    await root.station("keyed", partitions_number=4, dls_configuration={"poison": True, "schemaverse": True})
    await root.tell("schemaverse_dls", station_name="keyed", message={"data": "61", "headers": {"Thebes-Key": "job-2"}}, validation_error="no id")
    assert [letter["partition_number"] for letter in Web(broker).dead_letters("keyed", 1, "schema_failed_messages")] == [3]
