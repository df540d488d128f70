# SPDX-License-Identifier: Apache-2.0
"""The headers that a station keeps of an incoming webhook, and those that a connector adds to its requests."""
import json
import urllib.request

import pytest

from connector_tools import Receiver
from pipeline import Pipeline
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good
from support.harness import free_port

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

KEY = "k3y-0f-the-sh0p"


def test_a_station_keeps_the_headers_that_it_names(make_server):
    def post(path, body, **headers):
        request = urllib.request.Request(f"http://127.0.0.1:{port}/api/v1/stations/s/{path}", body, {name.replace("_", "-"): v for name, v in headers.items()})
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60).close()

    port = free_port()
    p = Pipeline(make_server(jetstream=True, config=f'web {{ listen: "127.0.0.1:{port}" }}'), "--http-headers", "X-GitHub-Event, X-Event-Key,Referer")
    post("messages", b"1", x_github_event="push", X_Other="no", Nats_Rollup="all", Referer="https://proxy/?authorization=abc")
    post("messages/batch?format=lines", b"2\n3", X_EVENT_KEY="repo:push")
    post("messages?header=X-GitHub-Event:own", b"4", X_GitHub_Event="push")
    for name in ("Authorization", "X-Gitlab-Token", "cookie", "nats-rollup", "Thebes-Delay", "Postgres-Stamp", "a b"):
        code, _, err = p.run("station", "set", "s", "--http-headers", f"X-Fine,{name}")
        assert code != 0 and "cannot be kept" in err and name in err
    good(p.run("station", "set", "s", "--http-headers", ""))
    post("messages", b"5", X_GitHub_Event="push")
    assert [m.get("headers") or {} for m in p.messages(5)] == [
        {"X-GitHub-Event": "push"}, {"X-Event-Key": "repo:push"}, {"X-Event-Key": "repo:push"}, {"X-GitHub-Event": "own"}, {}]


def test_a_sink_sends_chosen_headers_and_hides_the_secret_ones(pipeline, tmp_path):
    def answer(request):
        if request.body != b"bad":
            return 200
        request.wfile.write(f"HTTP/1.0 400 No\r\nContent-Length: {len(KEY) + 6}\r\n\r\nwrong {KEY}".encode())
        return 400

    with Receiver() as hook:
        hook.answer = answer
        good(pipeline.run("connector", "add", "c", hook.url, "--header", "X-Tenant: acme", "--header", "User-Agent:shop", "--secret-headers-file", "-",
                          input=f"X-Api-Key: {KEY}\r\n\nAuthorization: Own {KEY}\n"))
        good(pipeline.run("connector", "set", "c", "--header", "x-tenant:other"))
        pipeline.produce(["bad", "good"])
        pipeline.write_to("")
        pipeline.await_written(dead_letters=1)
        sent = hook.accepted[0].headers
        assert [sent.get_all(name) for name in ("X-Tenant", "User-Agent", "X-Api-Key", "Authorization")] == [["other"], ["shop"], [KEY], [f"Own {KEY}"]]

    exported = good(pipeline.run("export"))
    shown = [exported, pipeline.story(), pipeline.server.log_text()]
    shown += ["".join(pipeline.run(*words, "--json")[1:]) for words in (("connector", "info", "c"), ("connector", "ls"), ("dls", "ls", "s"), ("audit",))]
    assert "wrong ***" in shown[1] and "x-tenant" in exported and KEY not in "".join(shown)
    (tmp_path / "all.yaml").write_text(exported.replace("other", "third"))
    good(pipeline.run("apply", "-f", tmp_path / "all.yaml"))
    info = json.loads(good(pipeline.run("connector", "info", "c", "--json")))
    assert info["fields"]["headers"]["x-tenant"] == "third" and "secret_headers" in info["secrets"]

    for header, reason in {"X-A: a\r\nX-B: b": "control character", "X A: a": "without blanks", "Content-Length: 0": "sets itself", "webhook-id: 1": "sets itself",
                           f"X-Token: {KEY}": "--secret-headers-file"}.items():
        code, _, err = pipeline.run("connector", "set", "c", "--header", header)
        assert code != 0 and reason in err and KEY not in err
    for text, reason in {KEY: "and a value", f"X-Tenant: {KEY}": "twice", f"X-A: {KEY}\rHost: b": "control character"}.items():
        code, _, err = pipeline.run("connector", "set", "c", "--secret-headers-file", "-", input=text)
        assert code != 0 and reason in err and KEY not in err
    assert "--secret-headers-file" in pipeline.run("connector", "set", "c", hook.url + "/elsewhere")[2]
    assert "secret_headers" not in json.loads(good(pipeline.run("connector", "info", "c", "--json")))["secrets"]


@pytest.mark.costly
def test_the_long_definition_of_a_wide_table_does_not_stop_its_webhook(pipeline):
    with Receiver() as hook:
        good(pipeline.run("connector", "add", "c", hook.url))
        for size in (100, 20000):
            good(pipeline.run("produce", "s", "change", "--header", "Postgres-Definition:" + "x" * size))
        pipeline.write_to("")
        pipeline.await_written()
        assert [request.headers.get("Thebes-Header-Postgres-Definition") for request in hook.accepted] == ["x" * 100, None]
