# SPDX-License-Identifier: Apache-2.0
"""Functions without a flow: versions, results, errors, lookups, rights, and nodes that cannot run them."""
import json

import pytest

from function_bed import ECHO, JOURNAL, add, cli, enabled, marks, payload_of, shared_server, trial
from support.cli_run import bad, good, lines
from support.harness import until
from support.replicas import Nodes, request
from support.web_client import WEB, Web

pytestmark = marks


@pytest.fixture(scope="module")
def server(module_path):
    with shared_server(module_path) as shared:
        yield shared


def test_versions_are_added_shown_activated_and_removed(server, tmp_path):
    first, second = tmp_path / "one.py", tmp_path / "two.js"
    first.write_text("def handler(payload, headers, inputs):\n    print('größe', inputs)\n    return payload.upper()\n")
    second.write_text("export function handler(payload) { return `${payload}!`; }")
    assert "added version 1 of function shout, which is active" in good(cli(server, "function", "add", "shout", first))
    assert "version 1 stays active" in good(cli(server, "function", "add", "shout", second, "--inactive"))
    assert cli(server, "function", "test", "shout", "hi", "-H", "A:b", "--input", "k=v") == (0, "A: b\nHI\n", "log: größe {'k': 'v'}\n")
    good(cli(server, "function", "activate", "shout", 2))
    assert good(cli(server, "function", "test", "shout", "--raw", input="hi")) == "hi!"
    assert good(cli(server, "function", "info", "shout", 1, "--raw")) == first.read_text()
    assert [(f["language"], f["active"], f["version_count"]) for f in lines(cli(server, "function", "ls", "--json"))] == [("javascript", 2, 2)]
    bad(cli(server, "function", "rm", "shout", 2, "-y"), 1, "is active")
    web = Web(server)
    assert add(server, "shout", "python", first.read_text()).items() >= {"version": 1, "active": 1, "created": False}.items()
    assert web.delete("functions/shout/versions/2").status == 200
    assert add(server, "shout", "python", ECHO["python"])["version"] == 3  # a number is never used again
    assert web.get("functions/shout?version=2").status == web.post("functions/shout/test", json={"version": 2}).status == 404
    good(cli(server, "function", "rm", "shout", "-y"))
    assert web.get("functions/shout").status == web.get("functions/shout/logs").status == 404
    actions = [entry["action"] for entry in web.get("audit?kind=function").json["entries"]]
    assert actions[::-1] == ["create", "change", "activate", "change", "remove", "change", "remove"]


async def test_sources_reach_no_subscriber_and_go_with_their_function(server, nc):
    everything = await nc.subscribe("$JS.>")
    for name in ("a", "a-1"):
        assert "error" not in await request(nc, f"THEBES.FUNCTION.ADD.{name}", {"language": "python", "source": ECHO["python"]}, timeout=60)
    assert "error" in await request(nc, "THEBES.FUNCTION.DELETE.a", {"verison": 1})
    await request(nc, "THEBES.FUNCTION.DELETE.a")
    assert [o["name"] for o in (await request(nc, "THEBES.OBJECT.LIST.function_source"))["objects"]] == ["a-1-1"]
    await request(nc, "THEBES.FUNCTION.DELETE.a-1")
    while everything.pending_msgs:
        assert b"handler" not in (await everything.next_msg()).data


FORMS = {
    "python": """
def handler(payload, headers, inputs):
    return [b"\\xff\\0", "größe", None, bytearray(b""), (payload, {"New": ["1", 2]}), {"payload": inputs["k"]}, {"payload": "x", "headers": {}},
            {"payload": str(headers["Twice"]), "headers": {**headers, "Once": "changed"}}]
""",
    "javascript": """
exports.handler = async (payload, headers, inputs) => {
  await new Promise((resolve) => setTimeout(resolve, 1));
  return [Buffer.from([255, 0]), "größe", null, new Uint8Array(0), { payload, headers: { New: ["1", 2] } }, { payload: inputs.k },
    { payload: "x", headers: {} }, { payload: `['${headers.Twice.join("', '")}']`, headers: { ...headers, Once: "changed" } }];
};
"""}


@pytest.mark.parametrize("language", FORMS)
def test_every_form_of_result(server, language):
    given = {"Once": "a: b", "Twice": ["1", "2"], "constructor": "c"}
    answer = trial(server, language, FORMS[language], "in", headers=given, inputs={"k": "v"})
    assert answer.json["outputs"] == [
        {"payload_base64": "/wA=", "headers": given}, {"payload": "größe", "headers": given}, {"payload": "", "headers": given},
        {"payload": "in", "headers": {"New": ["1", "2"]}}, {"payload": "v", "headers": given}, {"payload": "x", "headers": {}},
        {"payload": "['1', '2']", "headers": {**given, "Once": "changed"}}], answer


def test_javascript_keeps_large_integers(server):
    text = '{"id":1712238412889623553,"list":[-9007199254740993,9007199254740991,0.1234567890123456],"text":"\\"12345678901234567890"}'
    source = "function handler(p) { const o = thebes.parse(p); o.id += 1n; o.types = o.list.map((n) => typeof n); return thebes.stringify(o); }"
    assert json.loads(payload_of(trial(server, "javascript", source, text))) == {
        **json.loads(text), "id": 1712238412889623554, "types": ["bigint", "number", "number"]}


def python(body):
    return "python", f"def handler(payload, headers, inputs):\n    {body}\n"


def javascript(body):
    return "javascript", f"function handler(payload, headers, inputs) {{\n  {body}\n}}\n"


def bulk(*values):
    return pytest.param(*values, marks=pytest.mark.bulk)


@pytest.mark.parametrize("code, failure", [
    (python("return {}['total']"), "KeyError: 'total' (draft.py, line 2)"),
    (javascript("return payload.a.b;"), "(reading 'b') (draft.js, line 2)"),
    (python("return {'total': 1}"), "use json.dumps"),
    (python("return 'x', {'A': 'b\\r\\nNats-Rollup: all'}"), "the header A must be one line"),
    (python("import os; os.write(3, b'\\4\\0\\0\\0\\25\\1\\0\\0\\0')"), "the process sent an invalid answer"),
    bulk(javascript("return { total: 1 };"), "use thebes.stringify"),
    bulk(javascript("return { payload, headers: { 'A B': 'c' } };"), "not the name of a header"),
    bulk(javascript("return Array(101).fill('x');"), "at most 100 messages"),
    bulk(javascript("throw 'plain';"), "the function threw plain"),
    bulk(javascript("process.exit(7);"), "exited with code 7"),
    bulk(python("return ['x'] * 101"), "at most 100 messages"),
    bulk(python("return [b'x' * 600_000] * 2"), "at most 1048576 bytes"),
    bulk(python("return 7"), "not int"),
    bulk(python("raise SystemExit(3)"), "SystemExit: 3"),
    bulk(python("import ctypes; ctypes.string_at(0)"), "crashed with signal 11"),
    bulk(python("import thebes; thebes.lookup('a')"), "needs a bucket"),
])
def test_a_failure_names_its_reason(server, code, failure):
    answer = trial(server, *code)
    assert answer.json["outputs"] == [] and failure in answer.json["failure"], answer


@pytest.mark.parametrize("language, source, error", [
    ("python", "x = 1\ndef handler(:\n", "SyntaxError: invalid syntax (broken.py, line 2, column 13)"),
    ("javascript", "const a = 1;\nfunction handler( {\n]", "SyntaxError: Unexpected token ']' (broken.js, line 3)"),
    ("python", "def handler(payload): pass", "three arguments"),
    bulk("python", "import absent_module", "No module named 'absent_module' (broken.py, line 1)"),
    bulk("python", "async def handler(a, b, c): pass", "without async"),
    bulk("python", "x = 1", "must define handler"),
    bulk("javascript", "const x = 1;", "must define handler"),
    bulk("python", "while True: pass", "while it was loaded, the function took longer than 5s"),
    ("python", "#" + "ü" * 30_000, "1 to 49152 bytes"),
], ids=lambda value: value[:20])
def test_a_source_with_an_error_is_not_added(server, make_server, language, source, error):
    if "took longer" in error:
        server = make_server(*WEB, config=JOURNAL + enabled("timeout: 5s"), jetstream=True)
    bad(cli(server, "function", "add", "broken", "-", "--language", language, input=source), 1, error)
    assert Web(server).get("functions/broken").status == 404


LOOKUPS = {"python": "import thebes\ndef handler(p, h, i):\n    return str([v and v.decode() for v in map(thebes.lookup, p.decode().split())])",
           "javascript": "const handler = (p) => `[${`${p}`.split(' ').map(thebes.lookup).map((v) => (v ? `'${v}'` : 'None')).join(', ')}]`;"}


@pytest.mark.parametrize("language, is_direct", [("python", True), ("javascript", False)])
async def test_lookups_read_a_bucket(server, nc, language, is_direct):
    bucket = await nc.jetstream().create_key_value(bucket=language, direct=is_direct)
    await bucket.put("eu.7", b"Ann")
    await bucket.put("gone", b"Bob")
    await bucket.delete("gone")
    found = payload_of(trial(server, language, LOOKUPS[language], "eu.7 gone absent eu.* > eu.7", bucket=language))
    assert found == "['Ann', None, None, None, None, 'Ann']"


@pytest.mark.bulk
@pytest.mark.parametrize("language", LOOKUPS)
async def test_lookups_are_bounded_and_need_their_bucket(server, nc, language):
    await nc.jetstream().create_key_value(bucket="many")
    assert "at most 100 keys" in trial(server, language, LOOKUPS[language], " ".join(map(str, range(101))), bucket="many").json["failure"]
    assert trial(server, language, LOOKUPS[language], "a", bucket="absent").message == "the bucket absent cannot be read: it does not exist"


USERS = """accounts {
    shop { jetstream: enabled, users: [{user: admin, password: password}, {user: reader, password: password, permissions: {read_stations: orders}},
                                       {user: app, password: password, permissions: {publish: "$JS.API.>"}}] }
    other { jetstream: enabled, users: [{user: stranger, password: password}] } }
"""


def test_functions_need_the_operator_and_a_managing_user(make_server):
    server = make_server(*WEB, config=JOURNAL + USERS, jetstream=True)
    admin, body = Web(server, "admin", "password"), {"language": "python", "source": ECHO["python"]}
    for path in ("functions/echo/versions", "functions/echo/test"):
        assert "functions { enabled: true }" in admin.post(path, json=body).message
    (server.directory / "server.conf").write_text(JOURNAL + USERS + enabled("node: /nowhere/bin/node"))
    server.reload()
    until(lambda: "problem" not in admin.get("functions").json, "the reload")
    assert admin.post("functions/echo/versions", json=body).status == 200
    assert admin.get("functions/echo").json["versions"][0]["added_by"] == "admin"
    refusal = admin.post("functions/other/versions", json={"language": "javascript", "source": ECHO["javascript"]})
    assert "/nowhere/bin/node is missing: install the package nodejs" in refusal.message
    for name in ("reader", "app"):
        user = Web(server, name, "password")
        assert [f["name"] for f in user.get("functions").json["functions"]] == ["echo"]
        for answer in (user.post("functions/echo/versions", json=body), user.post("functions/echo/test", json=body), user.get("functions/echo"),
                       user.get("functions/echo/logs"), user.post("functions/echo/versions/1/activate"), user.delete("functions/echo")):
            assert answer.status == 403, answer
    stranger = Web(server, "stranger", "password")
    assert stranger.get("functions").json["total"] == 0 and stranger.get("functions/echo").status == 404
    assert Web(server.again(), "admin", "password").get("functions/echo").json["source"] == ECHO["python"]


class UnequalNodes(Nodes):
    def text(self, index):
        return super().text(index) + enabled("python: /nowhere/bin/python3" if index == 1 else "")


@pytest.mark.bulk
def test_a_node_without_the_runtime_is_named(make_server):
    nodes = UnequalNodes(make_server).start()
    missing = "on node n1, /nowhere/bin/python3 is missing: install the package python3"
    for number, node in enumerate(nodes.nodes):
        code, out, err = cli(node, "function", "add", "echo", "-", "--language", "python", input=ECHO["python"] + "#" * number)
        assert code == 0 and f"version {number + 1}" in out and missing in err, err
    assert missing in good(cli(nodes[2], "function", "info", "echo"))
    assert good(cli(nodes[2], "function", "test", "echo@1", "hi")) == "hi\n"
    bad(cli(nodes[1], "function", "test", "echo", "hi"), 1, missing)
