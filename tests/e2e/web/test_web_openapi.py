# SPDX-License-Identifier: Apache-2.0
"""The OpenAPI document: it is valid, covers the command line, and the server keeps to it whatever it is sent."""
import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from support.harness import BUILD, ROOT, Server
from support.web_client import WEB, Web

pytestmark = pytest.mark.thebes
TOOLS = BUILD / "openapi-venv" / "bin"
CONFIG = """journal { slot_size: 4MB, slot_count: 4 }
authorization { users: [{ user: ann, password: secret }] }
memphis { enabled: true }"""
# A generated alert would make the server look up and call a made-up host.
CALLS_OTHER_HOSTS = "alert_put|alert_test"


@pytest.fixture(scope="module")
def document(module_path):
    server = Server(module_path, *WEB).start()
    answer = Web(server).get("openapi.json")
    server.end()
    return answer


def operations(document):
    return [operation for path in document.json["paths"].values() for operation in path.values()]


@pytest.mark.costly
def test_the_document_is_valid(document, tmp_path):
    (tmp_path / "openapi.json").write_bytes(document.body)
    done = subprocess.run([TOOLS / "openapi-spec-validator", tmp_path / "openapi.json"], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout[:3000]
    assert set(re.findall(r'"#/components/schemas/(\w+)', document.body.decode())) == set(document.json["components"]["schemas"])


def test_no_two_topics_define_the_same_schema():
    names = [name for path in (ROOT / "src/frontends/web/schemas").glob("*.json") for name in json.loads(path.read_text())]
    assert "Error" in names and {name for name in names if names.count(name) > 1} == set()


def test_every_command_that_talks_to_a_server_has_a_route(document):
    rows = "".join(path.read_text() for path in (ROOT / "include/base/thebes/operations").glob("*.def"))
    commands = set(re.findall(r'^(?:FORWARD_)?COMMAND\(\w+, "([^"]+)"', rows, re.M))
    assert {"station add", "tier ls"} <= commands
    routed = {command for operation in operations(document) for command in operation.get("x-commands", [])}
    # These work with the files, the buckets or the other servers that the machine of the command reaches. A route would let users name the server's.
    local = {"backup", "restore"} | {command for command in commands if command.startswith(("bench ", "move "))}
    assert commands - routed - local == set()
    assert "station add" in routed


def test_the_document_names_every_check_of_a_group(document):
    checks = set(re.findall(r'diagnosis_add\(d, "(\w+)"', (ROOT / "src/features/stations/group_findings.c").read_text()))
    assert "flow_waits" in checks
    assert checks <= set(document.json["components"]["schemas"]["GroupFinding"]["properties"]["check"]["enum"])


def fill(web):
    """Creates what schemathesis_hooks.py names."""
    def must(answer):
        assert answer.status < 300, answer
        return answer.json
    must(web.post("schemas/order/versions", json={"content": '{"type": "object"}', "schema_type": "json"}))
    for station, more in (("orders", {}), ("parts", {"partitions": 2}), ("checked", {"schema": "order"})):
        must(web.post("stations", json={"name": station, "groups": ["workers"], **more}))
        for number in range(6):
            must(web.post(f"stations/{station}/messages", json={"number": number}, params={"key": number, "header": "a:b"}))
        first, *_ = must(web.post(f"stations/{station}/groups/workers/consume", json={"limit": 3, "wait": "30s"}))["messages"]
        must(web.post(f"stations/{station}/groups/workers/refuse", json={"handles": [first["handle"]], "reason": "bad"}))
    must(web.post("queues", json={"name": "mails"}))
    must(web.post("users", json={"name": "bob", "password": "a long password"}))
    must(web.post("buckets", json={"name": "settings"}))
    must(web.put("buckets/settings/keys/a", data=b"\xff"))
    must(web.post("object-stores", json={"name": "files"}))
    must(web.put("object-stores/files/objects/a", data=b"content"))


@pytest.mark.costly
@pytest.mark.parametrize("phases, examples", [("fuzzing", 3), pytest.param("coverage,fuzzing", 30, marks=[pytest.mark.bulk, pytest.mark.timeout(3600)])])
def test_generated_requests_get_no_server_error_and_only_documented_answers(make_server, tmp_path, phases, examples):
    server = make_server(*WEB, config=CONFIG, jetstream=True)
    fill(Web(server, "ann", "secret"))
    (tmp_path / "schemathesis.toml").write_text("max-stream-events = 1\n")
    hooks = {"SCHEMATHESIS_HOOKS": str(Path(__file__).with_name("schemathesis_hooks.py")), "PYTHONDONTWRITEBYTECODE": "1", "NO_PROXY": "*"}
    removes = "_remove|_drop|_purge|_kick"
    for selection in (["--exclude-operation-id-regex", f"{CALLS_OTHER_HOSTS}|{removes}"], ["--include-operation-id-regex", removes]):
        done = subprocess.run(
            [TOOLS / "schemathesis", "run", f"{server.web}/api/v1/openapi.json", "--url", server.web, "--auth", "ann:secret", *selection,
             "--checks", "no_server_error,status_code_conformance,content_type_conformance,response_schema_conformance",
             "--phases", phases, "--max-examples", str(examples), "--seed", os.environ.get("THEBES_SEED", "1"), "--no-shrink", "--max-redirects", "0",
             "--request-timeout", "120", "--suppress-health-check", "all", "--warnings", "off", "--generation-database", "none", "--no-color"],
            cwd=tmp_path, env={**os.environ, **hooks}, capture_output=True, text=True)
        print(done.stdout, done.stderr)
        assert done.returncode == 0, server.log_text()[-3000:]
    assert server.stop() == 0, server.log_text()[-3000:]
