# SPDX-License-Identifier: Apache-2.0
"""/healthz, as Kubernetes and monitoring use it: status codes and texts are those of nats-server."""
import json
import urllib.error
import urllib.request

import pytest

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
