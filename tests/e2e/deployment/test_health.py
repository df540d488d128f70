# SPDX-License-Identifier: Apache-2.0
"""/healthz, as Kubernetes and monitoring use it: status codes and texts are those of nats-server."""
import json
import time
import urllib.error
import urllib.request
from typing import Any

import pytest

from support.harness import until
from support.jwt_tools import Operator
from support.leaf_sites import Sites
from test_doubt import flip, run

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def health(server, query=""):
    """Returns status code and JSON."""
    url = server._read_ports()["monitoring"][0] + "/healthz?" + query
    try:
        with urllib.request.urlopen(url, timeout=10) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


@pytest.mark.holds_checkpoint
@pytest.mark.store_files
async def test_streams_that_can_only_be_read_are_not_ok(make_server, connect):
    server = make_server("-m", "-1", jetstream=True)
    js = (await connect(server)).jetstream()
    for name in ("A", "B", "C"):
        await js.add_stream(name=name, subjects=[name])
        for i in range(3):
            await js.publish(name, b"<%s-%d>" % (name.encode(), i))
    assert health(server) == (200, {"status": "ok"})
    server.kill()
    assert flip(server, "journal/*", b"<A-1>") + flip(server, "journal/*", b"<C-1>") == 2
    server.start()

    status, answer = health(server)
    assert status == 503 and answer["status"] == "unavailable"
    assert "stream A " in answer["error"] and "thebes station recover A" in answer["error"] and "1 more" in answer["error"]
    status, answer = health(server, "details=true")
    assert status == 503 and answer["status"] == "error"
    assert [(e["type"], e["account"], e["stream"]) for e in answer["errors"]] == [("STREAM", "$G", "A"), ("STREAM", "$G", "C")]
    # a probe that restarts the process must not fail for this: a restart does not help, and interrupts the other streams
    for query in ("js-server-only=true", "js-enabled-only=true", "js-enabled=1", "js-meta-only=true", "account=$G&stream=B"):
        assert health(server, query) == (200, {"status": "ok"}), query
    assert health(server, "account=$G&stream=A")[0] == 503
    run(server, "station", "recover", "A", "--accept-loss")
    run(server, "station", "rm", "C", "-y")
    assert health(server) == (200, {"status": "ok"})


async def test_what_does_not_exist_is_404(make_server, connect):
    server = make_server("-m", "-1", jetstream=True)
    js = (await connect(server)).jetstream()
    await js.add_stream(name="A", subjects=["A"])
    await js.pull_subscribe("A", "worker")
    assert health(server, "account=$G&stream=A&consumer=worker") == (200, {"status": "ok"})
    for query, word in {"account=X": "account", "account=$G&stream=X": "stream", "account=$G&stream=A&consumer=X": "consumer"}.items():
        status, answer = health(server, query)
        assert (status, answer["status"]) == (404, "unavailable") and f'JetStream {word} "X" not found' in answer["error"]
    for query, word in {"stream=A": "account", "account=$G&consumer=X": "stream"}.items():
        status, answer = health(server, query)
        assert (status, answer["status"]) == (400, "error") and f'"{word}" must not be empty' in answer["error"]


def test_a_name_that_is_not_utf8_is_404(make_server):
    status, answer = health(make_server("-m", "-1", jetstream=True), "account=%ff")
    assert status == 404 and "\ufffd" in answer["error"]


def test_a_node_without_jetstream_is_ok(make_server):
    assert health(make_server("-m", "-1")) == (200, {"status": "ok"})


async def test_leaf_remotes_count_on_request(make_server: Any, connect: Any) -> None:
    sites = Sites(make_server)
    hub = sites.hub(leafnodes="authorization { user: u, password: secret }")
    url = f"127.0.0.1:{hub.leaf_port}"
    spoke = sites.start("thebes", "spoke", f"""remotes: [{{ url: "nats://u:secret@{url}", account: A }},
        {{ url: "nats://u:secret@{url}", account: B }}, {{ url: "nats://{url}", account: C, disabled: true }}]""",
        config="system_account: SYS\naccounts { A {}, B {}, C {}, SYS { users: [{ user: sys, password: sys }] } }")
    query = "leaf-remotes-connected=true"
    until(lambda: health(spoke, query) == (200, {"status": "ok"}), "both connections")
    assert health(hub, query)[0] == 200

    hub.kill()
    texts = [f'leafnode remote for account "{name}" (urls=["{url}"]) is not connected' for name in "AB"]
    details = {"status": "error", "errors": [{"type": "CONNECTION", "error": text} for text in texts]}
    until(lambda: health(spoke, query + "&details=true") == (503, details), "the end of both connections")
    status, answer = health(spoke, query + "&js-server-only=true")
    assert (status, answer["status"]) == (503, "unavailable") and answer["error"].startswith(texts[0])
    assert health(spoke) == (200, {"status": "ok"})
    system = await connect(spoke, user="sys", password="sys")
    reply = await system.request("$SYS.REQ.SERVER.PING.HEALTHZ", b'{"leaf-remotes-connected":true}', timeout=30)
    assert json.loads(reply.data)["data"] == {**answer, "status_code": 503}

    hub.start()
    until(lambda: health(spoke, query)[0] == 200, "the new connections")


@pytest.mark.parametrize(("validities", "problem"), [
    ([{}], None),
    ([{"exp": 1000}, {"exp": int(time.time()) + 86400}], None),
    ([{"nbf": 4102444800}, {"exp": 1000}], "expired at 1970-01-01T00:16:40Z"),
    ([{"nbf": 4102444801}, {"nbf": 4102444800}], "is not valid before 2100-01-01T00:00:00Z"),
], ids=["unlimited", "one-valid", "expired", "early"])
def test_operators_count_on_request(make_server: Any, validities: list[dict[str, int]], problem: str | None) -> None:
    operators = [Operator() for _ in validities]
    tokens = [o.issue("operator", o.public, {}, name="O", **times) for o, times in zip(operators, validities)]
    server = make_server("-m", "-1", config=f"operator: {json.dumps(tokens)}\nresolver: MEMORY")
    failure = {"status": "unavailable", "error": f'trusted operator "{operators[-1].public}" JWT {problem}'}
    assert health(server, "operators-valid=true") == ((503, failure) if problem else (200, {"status": "ok"}))
    assert health(server) == (200, {"status": "ok"})
