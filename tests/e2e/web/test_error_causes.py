# SPDX-License-Identifier: Apache-2.0
"""Errors have a cause over REST and in Thebes's own requests, and none in the answers to JetStream clients."""
import json
import subprocess

import pytest

from support.cli_run import environment, thebes
from support.harness import Server, binary_under_test
from support.releases import earlier_releases
from support.replicas import Nodes, lead_at, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
ACCOUNTS = """no_auth_user: ann
accounts { shop { jetstream: enabled, users: [
    { user: ann, password: secret }
    { user: reader, password: secret, permissions: { read_stations: "mine/own" } }
] } }
"""
READER = ("--user", "reader", "--password", "secret")
NATS_FIELDS = {"code", "err_code", "description"}
FULL_AT_ONE = {"max_msgs": 1, "discard": "new"}


@pytest.fixture(scope="module")
def server(module_path):
    server = Server(module_path, *WEB, config="journal { slot_size: 8MB, slot_count: 4 }\n" + ACCOUNTS, jetstream=True).start()
    for name in ("mine", "other"):
        assert thebes("station", "add", name, "--group", "own", "--group", "foreign", "-s", server.url())[0] == 0
    yield server
    assert server.stop() == 0, server.log_text()


def details(answer):
    """Returns the error of a REST answer without its texts for people."""
    error = answer.json["error"]
    assert error["status"] == answer.status
    return {key: value for key, value in error.items() if key not in ("message", "remedy", "code")}


def refused(field):
    return {"status": 400, "cause": "invalid", "field": field}


@pytest.mark.parametrize("method, path, body, expected", [
    ("GET", "stations/none", None, {"status": 404, "cause": "not_found"}),
    ("GET", "no/such/route", None, {"status": 404, "cause": "not_found"}),
    ("PUT", "stations", {}, {"status": 405, "cause": "method_not_allowed"}),
    ("POST", "stations", {"name": "mine", "create_only": True}, {"status": 409, "cause": "exists"}),
    ("POST", "stations", {"name": "a", "schema": "none"}, {"status": 400, "cause": "unknown_schema"}),
    ("POST", "stations", {"name": "a", "max_age": "soon"}, refused("max_age")),
    ("POST", "stations", {"name": "a", "replicas": 3}, refused("replicas")),
    ("POST", "stations", {"name": "a", "partitions": 0}, refused("partitions")),
    ("POST", "stations/mine/groups", {"name": "g", "rate": "fast"}, refused("rate")),
    ("POST", "stations/mine/groups", {"name": "g", "ordered_by": "header:"}, refused("ordered_by")),
])
def test_a_rest_error_has_its_cause_and_status(server, method, path, body, expected):
    assert details(Web(server, "ann", "secret").request(method, path, json=body)) == expected


def test_a_denial_names_the_permission(server):
    reader = Web(server, "reader", "secret")
    assert details(Web(server, "reader", "wrong").get("stations")) == {"status": 401, "cause": "unauthenticated"}
    denied = {"status": 403, "cause": "denied"}
    written = reader.post("stations/mine/messages", data="x")
    assert details(written) == denied | {"right": "write", "station": "mine"}
    assert written.json["error"]["remedy"] == "to grant it: add mine to write_stations"
    assert details(reader.delete("stations/other")) == denied | {"right": "manage", "station": "other"}
    assert details(reader.get("stations/mine/dead-letters")) == denied | {"right": "read", "station": "mine", "group": "*"}


def test_openapi_lists_the_causes(server):
    schema = Web(server).get("openapi.json").json["components"]["schemas"]["ErrorCause"]
    assert {"invalid", "station_full"} < set(schema["enum"]) and "`station_full` (507)" in schema["description"]


def test_a_schema_violation_has_no_details(server, tmp_path):
    (tmp_path / "object.json").write_text('{"type": "object"}')
    assert thebes("schema", "add", "object", tmp_path / "object.json", "-s", server.url())[0] == 0
    assert thebes("station", "add", "typed", "-s", server.url())[0] == 0
    assert thebes("schema", "attach", "object", "typed", "-s", server.url())[0] == 0
    assert details(Web(server, "ann", "secret").post("stations/typed/messages", data="1")) == {"status": 400, "cause": "schema_violation"}


async def test_only_own_requests_get_a_cause(server, connect):
    nc = await connect(server)
    config = {"max_age": 1000}
    own = await request(nc, "THEBES.STATION.CREATE", {"station": "brief", "partitions": 1, "config": config})
    assert (own["error"]["cause"], own["error"]["field"]) == ("invalid", "max_age"), own
    assert (await request(nc, "SCHEMA.INFO.none"))["error"]["cause"] == "not_found"

    assert thebes("station", "add", "named", "--by-name", "--partitions", 2, "-s", server.url())[0] == 0
    await request(nc, "STREAM.CREATE.strict", {"name": "strict", **FULL_AT_ONE})
    await nc.request("strict", b"stored")
    for subject, body in (("$JS.API.STREAM.CREATE.brief", {"name": "brief", **config}), ("$JS.API.CONSUMER.INFO.named.none", None),
                          ("$JS.API.STREAM.NO_SUCH_REQUEST", None), ("strict", {})):
        answer = await nc.request(subject, json.dumps(body).encode() if body else b"")
        assert set(json.loads(answer.data)["error"]) == NATS_FIELDS and not answer.headers, subject


async def test_a_cause_crosses_nodes(make_server, connect):
    nodes = Nodes(make_server, config=ACCOUNTS + 'web { listen: "127.0.0.1:-1" }').start()
    nc = await connect(nodes[0])
    await request(nc, "STREAM.CREATE.full$1", {"name": "full$1", "subjects": ["full$1.>"], "num_replicas": 3, **FULL_AT_ONE})
    await lead_at(nc, nc._server_info["server_name"], "full$1")
    assert Web(nodes[0], "ann", "secret").post("stations/full/messages", data="x").status == 200
    for node in nodes.nodes:
        web = Web(node, "ann", "secret")
        assert details(web.post("stations/full/messages", data="x")) == {"status": 507, "cause": "station_full"}
        assert details(web.post("stations/full/groups", json={"name": "g", "ordered_by": "header:"})) == refused("ordered_by")
        answer = await (await connect(node)).request("full$1.final", b"x")
        assert set(json.loads(answer.data)["error"]) == NATS_FIELDS


def test_the_command_names_its_option_and_apply_its_key(server, tmp_path):
    for words, option in ((("station", "add", "a", "--replicas", 3), "--replicas"),
                          (("group", "add", "mine", "g", "--ordered-by", "header:"), "--ordered-by"),
                          (("queue", "add", "a", "--replicas", 3), "--replicas")):
        code, _, err = thebes(*words, "-s", server.url())
        assert code == 1 and f"{option}: the server refuses: " in err, err
    (tmp_path / "a.yaml").write_text("stations:\n  applied:\n    groups:\n      g:\n        ack_wait: 5s\n        ordered_by: 'header:'\n")
    code, out, err = thebes("apply", "-f", tmp_path / "a.yaml", "-s", server.url())
    assert code == 1 and "a.yaml:6: " in out + err and ": ordered_by: " in out + err, out + err


def test_the_command_explains_a_schema_that_is_refused(server, tmp_path):
    (tmp_path / "a.json").write_text('{\n"type": "object",\n"required": [,]\n}')
    assert "see line 3 of the schema" in thebes("schema", "add", "a", tmp_path / "a.json", "-s", server.url())[2]
    (tmp_path / "a.txt").write_text("text")
    assert "give --type" in thebes("schema", "add", "a", tmp_path / "a.txt", "-s", server.url())[2]


ADVICE = [(("consume", "other", "-g", "own"), "lacks permission to read station other (to grant it: "),
          (("produce", "other", "x"), "lacks permission to write station other"),
          (("dlq", "ls", "mine"), "name a group that this user may read")]


@pytest.mark.parametrize("words, advice", ADVICE)
def test_the_command_advises_the_permission_that_it_needs(server, words, advice):
    assert advice in thebes(*words, *READER, "-s", server.url())[2]


@pytest.mark.release
@pytest.mark.parametrize("release", earlier_releases("THEBES_PREVIOUS_BIN"))
def test_commands_and_servers_of_two_releases_report_errors(make_server, server, release):
    for words, advice in ADVICE:
        done = subprocess.run([release, *words, *READER, "-s", server.url()], env=environment(), capture_output=True, text=True, timeout=60)
        assert advice in done.stderr

    old = make_server(binary=release, config=ACCOUNTS, jetstream=True)
    assert thebes("station", "add", "other", "-s", old.url())[0] == 0
    code, _, err = thebes("produce", "other", "x", *READER, "-s", old.url())
    assert code == 1 and "lacks permission to write station other" in err, err
    code, _, err = thebes("station", "add", "a", "--replicas", 3, "-s", old.url())
    assert code == 1 and "replicas > 1 not supported" in err, err


@pytest.mark.release
@pytest.mark.parametrize("release", earlier_releases("THEBES_PREVIOUS_BIN"))
async def test_a_leader_of_the_previous_release_gives_the_same_status(make_server, connect, release):
    nodes = Nodes(make_server, config=ACCOUNTS + 'web { listen: "127.0.0.1:-1" }')
    nodes.nodes = [make_server(binary=release, config=nodes.text(i), jetstream=True) for i in range(3)]
    nodes.ready()
    await request(await connect(nodes[0]), "STREAM.CREATE.full$1", {"name": "full$1", "subjects": ["full$1.>"], "num_replicas": 3, **FULL_AT_ONE})
    assert nodes[2].stop() == 0
    nodes[2].binary = binary_under_test()
    nodes[2].start()
    nodes.ready()
    await lead_at(await connect(nodes[0]), "n0", "full$1")
    web = Web(nodes[2], "ann", "secret")
    assert web.post("stations/full/messages", data="x").status == 200
    assert details(web.post("stations/full/messages", data="x")) == {"status": 507, "cause": "station_full"}
