# SPDX-License-Identifier: Apache-2.0
"""What the REST API refuses or withholds."""
import gzip
import json
import re

import pytest

from support.harness import Server, until
from support.replicas import Nodes
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
ACCOUNTS = """accounts { shop { jetstream: enabled, users: [
    { user: ann, password: secret }
    { user: reader, password: secret, permissions: { read_stations: "mine" } }
    { user: denied, password: secret, permissions: { subscribe: { deny: ">" } } }
    { user: cancelled, password: secret, permissions: { subscribe: { allow: "a.b", deny: "a.>" } } }
    { user: prefixed, password: secret, permissions: { subscribe: "_INBOX_own.>" } }
    { user: noack, password: secret, permissions: { publish: { deny: "$JS.ACK.>" } } }
] } }
"""
CONFIG = "journal { slot_size: 8MB, slot_count: 4 }\n" + ACCOUNTS


@pytest.fixture(scope="module")
def server(module_path):
    server = Server(module_path, *WEB, config=CONFIG, jetstream=True).start()
    yield server
    assert server.stop() == 0, server.log_text()


@pytest.fixture
def ann(server):
    return Web(server, "ann", "secret")


def station(web, name):
    assert web.post("stations", json={"name": name, "groups": ["g"]}).status in (200, 201)
    return f"stations/{name}"


@pytest.mark.parametrize("user", ["denied", "cancelled"])
def test_a_user_who_may_subscribe_to_nothing_only_produces(server, ann, user):
    path, web = station(ann, user), Web(server, user, "secret")
    assert web.post(f"{path}/messages", data="x").status == 200
    assert web.post("subjects/news/publish", data="x").status == 202
    for route in ("stations", path, "buckets", f"{path}/messages", f"{path}/messages/1/payload", f"{path}/events"):
        with web.open(route) as answer:
            assert answer.status == 403 and b"subscribe to no subject" in answer.read(), route
    assert web.post(f"{path}/groups/g/consume", json={}).status == 403
    assert Web(server, "prefixed", "secret").get(f"{path}/messages/1/payload").body == b"x"


@pytest.mark.parametrize("protect", [True, False])
def test_a_user_without_the_permission_is_not_asked_for_a_confirmation(make_server, protect):
    users = """accounts { shop { jetstream: enabled, users: [
        { user: ann, password: secret }
        { user: viewer, password: secret, permissions: { publish: { deny: [%s] } } }
    ] } }"""
    changes = ("STREAM.UPDATE", "STREAM.PURGE", "STREAM.DELETE", "CONSUMER.DELETE", "CONSUMER.DURABLE.CREATE", "DLS.DROP")
    denied = ", ".join(f'"$JS.API.{change}.{name}"' for change in changes for name in ("jobs$2", "jobs$2.>", "KV_b"))
    server = make_server(*WEB, config=users % denied, jetstream=True)
    ann, viewer, path = Web(server, "ann", "secret"), Web(server, "viewer", "secret"), "stations/jobs"
    assert ann.post("queues", json={"name": "jobs", "partitions": 2, "protect": protect}).status == 201
    assert ann.post(f"{path}/messages", data="x").status == 200
    assert ann.post("buckets", json={"name": "b"}).status == 201 and ann.put("buckets/b/keys/k", data="x").status == 200

    for method, route, body in [("patch", path, {"keep_finished": "1h"}), ("post", f"{path}/purge", None), ("delete", path, None),
                                ("post", "queues/jobs/purge", None), ("delete", f"{path}/groups/workers", None),
                                ("post", f"{path}/groups/workers/reset", {"from": "new"}), ("delete", "buckets/b", None),
                                ("post", f"{path}/dead-letters/drop", {"all": True})]:
        assert getattr(ann, method)(route, json=body).status == 409, route
        denial = getattr(viewer, method)(route, json=body)
        assert denial.status == 403 and list(denial.json) == ["error"], (route, denial.body)


# The routes that remove something without accept_loss. Each removes one thing that the request names.
UNCONFIRMED = {
    "an item": "dead_letter_drop job_cancel job_remove key_remove object_remove schedule_cancel",
    "a definition": "account_remove alert_remove connector_remove function_remove function_version_remove quota_remove "
                    "schema_remove tag_remove tier_remove user_remove region_forget station_detach_schema",
    "a login": "client_kick logout token_revoke user_password",
    "no data": "cluster_remove_node cluster_undrain group_resume tier_test",
}


def test_each_route_that_removes_data_takes_a_confirmation(ann):
    document, unconfirmed = ann.get("openapi.json").json, set()
    for operations in document["paths"].values():
        for method, operation in operations.items():
            removes = re.search(r"\b(removes|deletes|discards|empties|ends|afresh|recovers?)\b", operation["summary"].lower())
            if method == "get" or not (method == "delete" or removes):
                continue
            body = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
            members = document["components"]["schemas"].get(body.get("$ref", "").split("/")[-1], {}).get("properties", {})
            if "accept_loss" not in [*members, *(parameter.get("name") for parameter in operation.get("parameters", []))]:
                unconfirmed.add(operation["operationId"])
    assert unconfirmed == set(" ".join(UNCONFIRMED.values()).split())


def test_the_api_of_memphis_answers_no_user_who_may_subscribe_to_nothing(make_server):
    server = make_server(*WEB, config=CONFIG + 'memphis { enabled: true, http: "127.0.0.1:-1" }', jetstream=True)
    station(Web(server, "ann", "secret"), "orders")
    for user, status in (("ann", 200), ("denied", 403)):
        token = Web(server).post("login", json={"user": user, "password": "secret"}).json["token"]
        for route in ("/api/usermgmt/getAllUsers", "/api/monitoring/getStationOverviewData?station_name=orders"):
            answer = Web(server.memphis_http, token=token).get(route)
            assert answer.status == status, answer
    assert "subscribe to no subject" in answer.json["message"]


async def test_an_audit_advisory_has_no_users_or_clients(server, ann, connect):
    nc = await connect(server, user="ann", password="secret")
    audits = await nc.subscribe("$JS.EVENT.ADVISORY.API")
    await nc.flush()
    for route in ("users", "audit", "clients"):
        assert ann.get(route).status == 200
    await nc.request("$JS.API.STREAM.INFO.end", timeout=30)
    seen = []
    while (audit := json.loads((await audits.next_msg(timeout=30)).data))["subject"] != "$JS.API.STREAM.INFO.end":
        seen.append(audit)
    private = [a for a in seen if any(word in a["subject"] for word in ("USER", "AUDIT", "CLIENTS"))]
    assert private and all(a["response"] == "{}" and "request" not in a for a in private), private
    assert "stream not found" in audit["response"]


def share_schema(ann):
    assert ann.post("schemas/shared/versions", json={"schema_type": "json", "content": "{}"}).status in (200, 201)
    for name in ("mine", "theirs"):
        assert ann.put(f"{station(ann, name)}/schema", json={"schema": "shared"}).status == 200


def test_a_schema_shows_only_the_stations_that_the_user_may_see(server, ann):
    share_schema(ann)
    assert ann.get("schemas/shared").json["stream_count"] == 2
    shown = Web(server, "reader", "secret").get("schemas/shared").json
    assert ([s["station"] for s in shown["streams"]], shown["stream_count"]) == (["mine"], 1)


def test_a_long_poll_ends_with_its_token(server, ann):
    path = station(ann, "quiet")
    for route, body in ((f"{path}/groups/g/consume", {"wait": "200s"}),
                        ("/stations/quiet/consume/batch", {"consumer_name": "c", "batch_max_wait_time_ms": 200000})):
        token = Web(server).post("login", json={"user": "ann", "password": "secret", "lifetime_seconds": 1}).json["token"]
        while (answer := Web(server, token=token).post(route, json=body)).status == 200:  # a poll can end a moment before its token
            assert not (answer.json["messages"] if isinstance(answer.json, dict) else answer.json)
        assert answer.status == 401


def test_a_compressed_body_is_refused(ann):
    path = station(ann, "packed")
    for method, route in (("POST", f"{path}/messages"), ("POST", "/stations/packed/produce/single"), ("POST", "stations"),
                          ("PUT", "object-stores/files/objects/a")):
        assert ann.request(method, route, data=gzip.compress(b"x"), headers={"Content-Encoding": "gzip"}).status == 415
    assert ann.post(f"{path}/messages", data="x", headers={"Content-Encoding": "identity"}).json["seq"] == 1


def test_a_batch_refuses_the_headers_of_a_single_message(ann):
    path = station(ann, "batched")
    for header, member in (("Idempotency-Key", "id"), ("thebes-key", "key"), ("Thebes-Header-Source", "headers")):
        answer = ann.post(f"{path}/messages/batch", json={"messages": [{"payload": "x"}]}, headers={header: "a"})
        assert answer.status == 400 and f'"{member}"' in answer.message
    assert ann.get(f"{path}/messages").json["messages"] == []


def test_the_gateway_works_without_the_setting_memphis_and_stores_no_keys(server):
    web = Web(server, token=Web(server).post("/auth/authenticate/", json={"username": "ann", "password": "secret"}).json["jwt"])
    secrets = dict.fromkeys(("X-Access-Key", "X-Functions-Key", "Ocp-Apim-Subscription-Key", "X-Passwd"), "sesame")
    assert web.post("/stations/hook/produce/single/", data="x", headers={**secrets, "X-Routing-Key": "eu"}).status == 200
    assert Web(server, "noack", "secret").post("/stations/hook/consume/batch", json={"consumer_name": "c"}).status == 403
    answer = web.post("/stations/hook/consume/batch", json={"consumer_name": "c"})
    assert answer.json[0]["headers"]["X-Routing-Key"] == "eu" and b"sesame" not in answer.body


def test_no_handles_are_accepted_and_mistakes_in_names_are_explained(ann):
    path = station(ann, "named")
    for verb in ("ack", "nak", "progress", "refuse"):
        assert ann.post(f"{path}/groups/g/{verb}", json={"handles": []}).json == {"results": [], "confirmed": 0, "failed": 0}
    for route in ("stations", "buckets"):
        assert "a name has only letters" in ann.post(route, json={"name": "a b"}).message
    answer = ann.post("stations", json={"name": "named", "max_age": "5h"})
    assert answer.status == 409 and "station named already exists" in answer.message


def test_each_node_hides_the_other_stations_of_a_schema(make_server):
    nodes = Nodes(make_server, config=ACCOUNTS + 'no_auth_user: ann\nweb { listen: "127.0.0.1:-1" }').start()
    share_schema(Web(nodes[0], "ann", "secret"))
    for node in nodes.nodes:
        reader = Web(node, "reader", "secret")
        assert [s["station"] for s in until(lambda r=reader: r.get("schemas/shared").json.get("streams"), "the schema")] == ["mine"]
