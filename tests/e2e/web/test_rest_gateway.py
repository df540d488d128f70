# SPDX-License-Identifier: Apache-2.0
"""The routes of Memphis's REST gateway."""
import json

import pytest

from support.cli_run import thebes
from support.harness import Server
from support.memphis_sdks import CONFIG, MEMPHIS, texts
from support.memphis_sdks import sdk as sdk  # a fixture
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
SUCCESS = {"success": True, "error": None}


@pytest.fixture(scope="module")
def gateway(module_path):
    server = Server(module_path, *WEB, config=CONFIG + MEMPHIS, jetstream=True).start()
    yield server
    assert server.stop() == 0, server.log_text()


def authenticate(server, username="root", password="memphis", **more):
    return Web(server).post("/auth/authenticate", json={"username": username, "password": password, **more})


def logged_in(server, username="root", **more):
    return Web(server, token=authenticate(server, username, **more).json["jwt"])


def consume(web, station, **more):
    answer = web.post(f"/stations/{station}/consume/batch", json={"consumer_name": "c", "batch_max_wait_time_ms": 1, **more})
    assert answer.status == 200, answer
    return answer.json


def consume_all(web, station, count):
    """Waits for `count` messages, and adds those that are there beyond them."""
    messages = []
    while len(messages) < count:
        batch = consume(web, station, batch_size=count - len(messages), batch_max_wait_time_ms=20000)
        assert batch, messages
        messages += batch
    return messages + consume(web, station, batch_size=5000)


def run(server, *words, **how):
    code, out, err = thebes(*words, "--server", server.url("root", "memphis"), **how)
    assert code == 0, err
    return out


def test_tokens_are_issued_refreshed_and_kept_apart(gateway):
    assert Web(gateway).get("/monitoring/status").json == {"status": "ok"}
    tokens = authenticate(gateway, account_id=1, token_expiry_in_minutes=60).json
    assert (tokens["expires_in"], tokens["refresh_token_expires_in"]) == (3600000, 18000000)
    fresh = Web(gateway).post("/auth/refreshToken", json={"jwt_refresh_token": tokens["jwt_refresh_token"]}).json
    assert Web(gateway, token=fresh["jwt"]).get("session").json["account"] == "one" and fresh["expires_in"] == 900000
    for answer in (authenticate(gateway, password="wrong"), Web(gateway).post("/auth/refreshToken", json={"jwt_refresh_token": tokens["jwt"]}),
                   Web(gateway, token=tokens["jwt_refresh_token"]).post("/stations/s/produce/single"), Web(gateway).post("/stations/s/produce/single")):
        assert (answer.status, answer.json) == (401, {"message": "Unauthorized"})
    assert authenticate(gateway, account_id="2").status == authenticate(gateway, "").status == 400
    for web in (logged_in(gateway, account_id=2), logged_in(gateway, "root$2")):
        assert web.get("session").json["account"] == "two"


def test_a_connection_token_logs_in(make_server):
    server = make_server(*WEB, config=CONFIG + "authorization { token: secret }", jetstream=True)
    assert logged_in(server, "app", password="", connection_token="secret").post("/stations/s/produce/single", data="x").json == SUCCESS
    assert authenticate(server, "app", "", connection_token="wrong").status == 401


def test_headers_become_those_of_the_message_without_credentials(gateway):
    jwt = authenticate(gateway).json["jwt"]
    secret = {"Cookie": "a=b", "Proxy-Authorization": "x", "X-Api-Key": "x", "X-Forwarded-Access-Token": "x", "Nats-Rollup": "all",
              "X-Original-URI": f"/stations/hook/produce/single?authorization={jwt}"}
    headers = {"content-type": "text/plain", "x-github-event": "push", "msg-id": "1", **secret}
    for _ in range(2):
        assert Web(gateway).post("/stations/hook/produce/single", params={"authorization": jwt}, data="hello", headers=headers).json == SUCCESS
    web = Web(gateway, token=jwt)
    assert web.post("/stations/hook/produce/batch", data='[{"id": 9007199254740993}, {}]', headers={"msg-id": "2"}).json == SUCCESS
    messages = consume_all(web, "hook", 3)
    assert [m["message"] for m in messages] == ["hello", '{"id": 9007199254740993}', "{}"]
    usual = {"Host", "Accept-Encoding", "Content-Length"}
    assert {k: v for k, v in messages[0]["headers"].items() if k not in usual} == {"Content-Type": "text/plain", "X-Github-Event": "push", "msg-id": "1"}
    assert set(messages[1]["headers"]) == usual
    assert consume(web, "hook") == [] and len(consume(web, "hook", consumer_group="Other", batch_size=2, batch_max_wait_time_ms=20000)) == 2
    groups = [json.loads(line) for line in run(gateway, "group", "ls", "hook", "--json").splitlines()]
    assert [(g["group"], g["unacknowledged"]) for g in groups] == [("other-rest-gateway", 0), ("rest-gateway", 0)]


def test_a_consumer_shares_the_group_of_a_queue(gateway):
    web = logged_in(gateway)
    run(gateway, "queue", "add", "shared")
    assert web.post("/stations/shared/produce/single", data="job").json == SUCCESS
    assert [m["message"] for m in consume(web, "shared", consumer_group="workers", batch_size=1, batch_max_wait_time_ms=20000)] == ["job"]
    assert [json.loads(line)["group"] for line in run(gateway, "group", "ls", "shared", "--json").splitlines()] == ["workers"]

    run(gateway, "group", "add", "shared", "workers-rest-gateway", "--from", "new")
    assert web.post("/stations/shared/produce/single", data="both").json == SUCCESS
    assert len(consume(web, "shared", consumer_group="workers", batch_size=1, batch_max_wait_time_ms=20000)) == 1
    assert json.loads(run(gateway, "group", "info", "shared", "workers", "--json"))["lag"] == 1


def test_a_batch_stops_at_a_violation_and_rights_apply(gateway):
    web, writer = logged_in(gateway), logged_in(gateway, "writer")
    assert consume(web, "audited") == []
    run(gateway, "schema", "add", "id", "-", "--type", "json", input='{"required": ["id"]}')
    run(gateway, "schema", "attach", "id", "audited")
    answer = writer.post("/stations/audited/produce/batch", json=[{"id": 1}, {}, {"id": 3}])
    assert (answer.status, answer.json["success"]) == (400, False) and answer.json["error"][0].startswith("Schema validation has failed")
    assert writer.post("/stations/audited/produce/single", data="{}").json["error"].startswith("Schema validation has failed")
    for body in ('[{"id": 1}, 2]', '{"id": 1}', '[{"id": 01}]', "[" + '{"id":' * 200):
        assert writer.post("/stations/audited/produce/batch", data=body).status == 400
    assert [m["message"] for m in consume_all(logged_in(gateway, "reader"), "audited", 1)] == ['{"id": 1}']
    assert writer.post("/stations/audited/produce/batch", json=[{"id": n} for n in range(2000)] + [{}, {"id": -1}]).status == 400
    assert [json.loads(m["message"])["id"] for m in consume_all(web, "audited", 2000)] == list(range(2000))
    assert writer.post("/stations/another/produce/single").status == 200
    assert writer.post("/stations/forbidden/produce/single").status == 403
    assert writer.post("/stations/audited/consume/batch", json={"consumer_name": "c"}).status == 403
    assert web.post("/stations/audited/consume/batch", json={}).status == 400


@pytest.mark.other_client
def test_the_sdks_and_the_gateway_read_each_other(gateway, sdk):
    web, client, station = logged_in(gateway), sdk.connect(gateway), f"mixed-{sdk.language}"
    assert web.post(f"/stations/{station}/produce/single", data="from curl", headers={"Colour": "red"}).json == SUCCESS
    client.producer(station=station).produce(values=["from the SDK"], headers={"colour": "blue"})
    messages = client.consumer(station=station).take(2)
    assert texts(messages) == ["from curl", "from the SDK"] and messages[0].headers["Colour"] == "red"
    assert consume_all(web, station, 2)[1] == {"message": "from the SDK", "headers": {"colour": "blue"}}
