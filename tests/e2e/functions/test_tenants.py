# SPDX-License-Identifier: Apache-2.0
"""What the users and accounts of a node do not share: processes, the source of a function, and all workers."""
import json

import pytest

from function_bed import ECHO, JOURNAL, enabled, marks, running, workers_of
from support.harness import Server, until
from support.web_client import WEB, Web

pytestmark = marks
ACCOUNTS = """accounts {
  A { jetstream: enabled, users: [{user: admin, password: password},
    {user: ann, password: password, permissions: {read_stations: "ann*", write_stations: "ann*"}}] }
  B { jetstream: enabled, limits { max_payload: 2000 }, users: [{user: bob, password: password}] } }
"""


@pytest.fixture(scope="module")
def server(module_path):
    with running(Server(module_path, *WEB, config=JOURNAL + enabled() + ACCOUNTS, jetstream=True)) as shared:
        yield shared


def post(server, user, path, body):
    answer = Web(server, user, "password").post(path, json=body)
    assert answer.status < 300, answer
    return answer.json


def get(server, user, path):
    return Web(server, user, "password").get(path).json


def prepare(server, user, name, source, language="python", owner="admin"):
    """Adds the function NAME and the stations NAME, with a message, and NAME-out. Returns a flow between them."""
    post(server, owner, f"functions/{name}/versions", {"language": language, "source": source})
    for station in (name, f"{name}-out"):
        post(server, user, "stations", {"name": station})
    post(server, user, f"stations/{name}/messages", 1)
    return {"from": [name], "to": f"{name}-out", "function": name}


def outputs(server, user, name):
    return [message["payload"] for message in get(server, user, f"stations/{name}-out/messages?direction=forward")["messages"]]


def test_a_cached_value_reaches_neither_a_test_nor_the_next_flow_of_that_name(server):
    source = "cache = {}\ndef handler(payload, headers, inputs):\n    return cache.setdefault('tag', inputs['tag'])"
    own, other = prepare(server, "admin", "salaries", source), prepare(server, "ann", "ann-in", source) | {"function": "salaries"}

    def tested(user, flow, tag):
        return post(server, user, "flow-test", {"flow": flow | {"inputs": {"tag": tag}}})["messages"][0]["outputs"][0]["text"]

    assert [tested("admin", own, "first"), tested("ann", other, "second")] == ["first", "second"]
    post(server, "admin", "flows/test", own | {"inputs": {"tag": "of admin"}})
    assert until(lambda: outputs(server, "admin", "salaries"), "the output", pause=0.05) == ["of admin"]
    assert tested("ann", other, "third") == "third"
    assert Web(server, "admin", "password").delete("flows/test").status == 200
    post(server, "ann", "flows/test", other | {"inputs": {"tag": "of ann"}})
    assert until(lambda: outputs(server, "ann", "ann-in"), "the output", pause=0.05) == ["of ann"]


QUOTING = {
    "ann-warning": ("python", """import json, re, traceback
def handler(payload, headers, inputs):
    re.sub(b"[[:digit:]]+|pepper", b"", payload)
    try:
        1 / 0, "pepper"
    except ZeroDivisionError:
        traceback.print_exc()
        raise ValueError(json.dumps(traceback.format_exc()))""", "FutureWarning"),
    "ann-timer": ("javascript", "const handler = () => new Promise(() => setTimeout(() => { null.x('pepper'); }));", "TypeError"),
    "ann-call": ("javascript", "const handler = () => 'pepper'.grind();", "is not a function"),
    "ann-pattern": ("javascript", "const handler = () => new RegExp('pepper(');", "Invalid regular expression"),
    "ann-line": ("javascript", "function handler() {\n  console.log(`${handler}`, 'pepper'.length);\n  throw 1;\n}", "threw 1"),
}


@pytest.mark.parametrize("name", [name if name in ("ann-warning", "ann-timer", "ann-line") else pytest.param(name, marks=pytest.mark.bulk) for name in QUOTING])
def test_a_user_of_a_function_sees_its_errors_but_not_its_source(server, name):
    language, source, error = QUOTING[name]
    flow = prepare(server, "ann", name, source, language)
    tested = json.dumps(post(server, "ann", "flow-test", {"flow": flow}))
    post(server, "ann", f"flows/{name}", flow)
    until(lambda: get(server, "ann", f"stations/{name}/dead-letters")["total"], "the dead letter", pause=0.05)
    stored = json.dumps([get(server, "ann", path) for path in (f"stations/{name}/dead-letters", f"flows/{name}", f"flows/{name}/logs")])
    assert error in tested and error in stored and "pepper" not in tested + stored


def test_each_output_must_fit_the_max_payload_of_the_account(server):
    source = "def handler(payload, headers, inputs):\n    return ['x' * 1500] * 2 if payload == b'1' else 'x' * 2001"
    post(server, "bob", "flows/large", prepare(server, "bob", "large", source, owner="bob"))
    post(server, "bob", "stations/large/messages", 2)
    until(lambda: "limit is 2000 (max_payload)" in json.dumps(get(server, "bob", "stations/large/dead-letters")), "the dead letter", pause=0.05)
    assert until(lambda: outputs(server, "bob", "large"), "the outputs", pause=0.05) == ["x" * 1500] * 2
    assert "limit is 2000" in post(server, "bob", "functions/large/test", {"payload": "2"})["failure"]


def test_a_thread_ends_with_the_time_limit(make_server):
    server = make_server(*WEB, config=JOURNAL + enabled("timeout: 3s") + ACCOUNTS, jetstream=True)
    source = """const { Worker } = require("node:worker_threads");
const helper = new Worker("setInterval(() => {}, 10)", { eval: true });
const handler = (payload) => payload;"""
    post(server, "admin", "flows/thread", prepare(server, "admin", "thread", source, "javascript"))
    until(lambda: outputs(server, "admin", "thread"), "the output", pause=0.05)
    first = set(workers_of(server))

    def has_ended_although_it_is_used():
        post(server, "admin", "stations/thread/messages", 2)
        return not first & set(workers_of(server))

    until(has_ended_although_it_is_used, "the end of the busy process", pause=0.2)
    until(lambda: not workers_of(server), "the end of the idle process", 45, 0.1)  # one without threads stays for a minute
    assert get(server, "admin", "functions/thread")["counts"].items() >= {"failed": 0, "crashes": 0}.items()


def test_an_account_gets_its_share_of_the_workers(make_server):
    server = make_server(*WEB, config=JOURNAL + enabled("timeout: 60s") + ACCOUNTS + "max_workers: 2", jetstream=True)
    flow = prepare(server, "admin", "slow", "import time\ndef handler(p, h, i):\n    time.sleep(59)\n    return p")
    for name in ("one", "two", "three"):
        post(server, "admin", f"flows/{name}", flow)
    until(lambda: len(workers_of(server)) == 2, "busy workers", pause=0.05)
    post(server, "bob", "flows/echo", prepare(server, "bob", "echo", ECHO["python"], owner="bob"))
    assert until(lambda: outputs(server, "bob", "echo"), "the output", pause=0.05) == ["1"]
    assert outputs(server, "admin", "slow") == [] and get(server, "admin", "stations/slow/dead-letters")["total"] == 0
    assert len(workers_of(server)) <= 2
