# SPDX-License-Identifier: Apache-2.0
"""Connectors as objects, and the kinds that run in the server: HTTP, Redis and S3."""
import base64
import hmac
import json
import re

import pytest

from connector_tools import CERTS, PASSWORD, WEED, Operator, Receiver, Redis, Seaweed
from support.cli_run import bad
from support.harness import until
from support.replicas import Nodes
from support.web_client import WEB, Web

USERS = 'authorization { users: [{user: root, password: secret}] }\noutbound_allow: ["127.0.0.1"]'
KEY = "whsec_" + base64.b64encode(b"0123456789abcdef").decode()


def numbers(first, end):
    return [str(n) for n in range(first, end)]


@pytest.fixture
def root(make_server):
    return Operator(make_server(*WEB, config=USERS, jetstream=True), "root", "secret")


@pytest.fixture
def redis(tmp_path):
    with Redis(tmp_path) as started:
        yield started


@pytest.fixture
def lake(tmp_path):
    if not WEED.exists():
        pytest.skip("SeaweedFS is missing: .ci/run installs it where there is micromamba")
    with Seaweed(tmp_path) as started:
        yield started


def test_messages_go_from_redis_to_a_signed_webhook(root, redis):
    with Receiver() as hook:
        statuses = {b"1": [503, 429, 200], b"2": [422]}
        hook.answer = lambda request: statuses.get(request.body, [200]).pop(0)
        root.connector("cache", redis.url)
        root.connector("hook", f"{hook.url}/in?a=b", secret=KEY)
        redis.add("orders", range(3))
        redis.cli("XADD", "orders", "*", "total", "5", "city", "Köln")
        root("flow", "add", "f", "--from", "cache:orders", "--to", "hook:orders")
        until(lambda: len(hook.accepted) == 3, "three requests")
    assert [r.body.decode() for r in hook.accepted] == ["0", "1", '{"total":"5","city":"Köln"}']
    assert len({r.headers["Idempotency-Key"] for r in hook.accepted}) == 3
    for r in hook.accepted:
        signed = f"{r.headers['webhook-id']}.{r.headers['webhook-timestamp']}.".encode() + r.body
        assert r.headers["webhook-signature"] == "v1," + base64.b64encode(hmac.digest(b"0123456789abcdef", signed, "sha256")).decode()
        assert (r.path, r.headers["Thebes-Header-Redis-Stream"]) == ("/in/orders?a=b", "orders")
    until(lambda: "HTTP status 422" in root("flow", "logs", "f"), "the dead letter", pause=0.1)
    bad(root.run("connector", "rm", "cache", "-y"), 1, "flow f uses connector cache")
    shown = Web(root.server, "root", "secret").get("connectors/cache")
    assert (shown.json["secrets"], shown.json["flows"]) == (["secret"], ["f"])
    assert PASSWORD not in shown.body.decode() + root.server.log_text()
    assert root.server.stop() == 0


@pytest.mark.bulk
def test_secret_is_moved_out_of_the_url_and_cleared_by_a_new_one(root, redis):
    root("connector", "add", "cache", f"redis://shop:{PASSWORD}@127.0.0.1:{redis.port}")
    root("connector", "set", "cache", "--option", "maxlen=5")
    assert "works" in root("connector", "test", "cache:orders")
    assert PASSWORD not in root("connector", "ls", "--json") + root("connector", "info", "cache") + root("audit")
    assert "cleared the secret" in root.run("connector", "set", "cache", redis.url)[2]
    bad(root.run("connector", "test", "cache"), 1, "NOAUTH")
    bad(root.run("connector", "add", "cache", redis.url), 1, "exists")
    web = Web(root.server, "root", "secret")
    refused = web.put("connectors/other", json={"fields": {"url": f"redis://u:{PASSWORD}@127.0.0.1:{redis.port}"}})
    assert refused.status == 400 and PASSWORD not in refused.message
    assert web.put("connectors/other", json={"fields": {"url": redis.url, "secret": PASSWORD}}).status == 200
    assert web.post("connectors/other/test").json["success"]
    assert web.delete("connectors/other").status == 200
    root("connector", "rm", "cache", "-y")
    assert web.get("connectors").json["total"] == 0


@pytest.mark.bulk
def test_only_listed_users_may_use_a_connector(root, redis):
    root("station", "add", "orders")
    root("user", "add", "clerk", "--read", "orders", "--write", "orders", "--new-password-file", "-", input="secret-enough\n")
    root.connector("cache", redis.url)
    clerk, flow = Operator(root.server, "clerk", "secret-enough"), ("flow", "add", "f", "--from", "orders", "--to", "cache:out")
    assert clerk("connector", "ls", "--json") == ""
    bad(clerk.run(*flow), 1, "may not use connector cache")
    root("connector", "set", "cache", "--allow-user", "clerk")
    assert json.loads(clerk("connector", "ls", "--json")) == {"name": "cache", "kind": "redis", "source": "stream", "sink": "stream"}
    for words in (("info", "cache"), ("test", "cache"), ("rm", "cache", "-y"), ("add", "own", redis.url)):
        assert clerk.run("connector", *words)[0] == 1
    clerk(*flow)
    root.produce("orders", [1])
    until(lambda: redis.entries("out"), "the first entry", pause=0.1)
    root("connector", "set", "cache", "--allow-user", "")
    root.produce("orders", [2])
    root.waits("f", "may not use")
    assert len(redis.entries("out")) == 1


@pytest.mark.bulk
def test_reload_of_the_operators_list_ends_a_connection(root, redis):
    root("station", "add", "in")
    root.connector("cache", redis.url)
    root("flow", "add", "f", "--from", "cache:s", "--to", "in")
    redis.add("s", [1])
    assert root.read("in", 1) == ["1"]
    with Receiver() as hook:
        root.connector("hook", hook.url, secret=KEY)
        root.connector("lake", f"s3+http://k@127.0.0.1:{hook.server_port}/b")
        (root.server.directory / "server.conf").write_text(USERS.replace("127.0.0.1", "127.0.0.2"))
        root.server.reload()
        root.waits("f", "outbound_allow")
        for name in ("cache", "hook", "lake"):
            bad(root.run("connector", "test", name), 1, "outbound_allow")


@pytest.mark.bulk
def test_tls_checks_the_server_and_shows_a_certificate(root, redis):
    own = ("--tls-ca-file", CERTS / "ca.pem")
    root.connector("cache", f"rediss://shop@127.0.0.1:{redis.tls_port}/2")
    bad(root.run("connector", "test", "cache"), 1, "TLS failed")
    root("connector", "set", "cache", *own, "--tls-cert-file", CERTS / "client.pem", "--tls-key-file", CERTS / "client-key.pem")
    root("connector", "test", "cache")
    assert "PRIVATE" not in root("connector", "info", "cache", "--json")
    with Receiver(tls=True) as hook:
        root.connector("hook", hook.url, *own, secret=KEY)
        assert "status 200" in root("connector", "test", "hook")


@pytest.mark.bulk
def test_redis_loses_nothing_when_either_side_is_killed(root, redis):
    root("station", "add", "in")
    root.connector("cache", redis.url)
    redis.add("s", range(10_000))
    root("flow", "add", "take", "--from", "cache:s", "--to", "in")
    root("flow", "add", "give", "--from", "in", "--to", "cache:out")
    for step in range(1, 5):
        redis.add("s", range(step * 10_000, (step + 1) * 10_000))
        if step % 2:
            redis.kill()
            root.waits("take", "connector cache")
            redis.start()
        else:
            root.server.again()
    assert root.read("in", 50_000) == numbers(0, 50_000)
    until(lambda: redis.cli("XREVRANGE", "out", "+", "-", "COUNT", "1").split()[2:3] == ["49999"], "the last entry", 180, 0.2)
    assert list({entry["Thebes-Id"]: entry["payload"] for entry in redis.entries("out")}.values()) == numbers(0, 50_000)


@pytest.mark.bulk
def test_source_continues_on_another_node(make_server, redis):
    nodes = Nodes(make_server).start()
    first = Operator(nodes[0])
    first("station", "add", "in", "--replicas", "3")
    first.connector("cache", redis.url)
    first("flow", "add", "take", "--from", "cache:s", "--to", "in")
    for step, node in enumerate(nodes.nodes):
        redis.add("s", range(step * 2000, (step + 1) * 2000))
        node.again()
        nodes.ready()
    assert first.read("in", 6000) == numbers(0, 6000)


@pytest.mark.bulk
def test_webhook_loses_nothing_when_either_side_is_killed(root):
    root("station", "add", "out")
    root.produce("out", range(1500))
    with Receiver() as before:
        root.connector("hook", before.url, secret=KEY)
        root("flow", "add", "f", "--from", "out", "--to", "hook:")
        until(lambda: len(before.accepted) > 100, "the first requests")
    root.produce("out", range(1500, 2000))
    root.waits("f", "refused")
    with Receiver(before.server_port) as after:
        until(lambda: after.accepted, "further requests")
        root.server.again()
        until(lambda: after.accepted[-1].body == b"1999", "the last request", 180)
    assert list({r.headers["Idempotency-Key"]: r.body.decode() for r in before.accepted + after.accepted}.values()) == numbers(0, 2000)


@pytest.mark.bulk
@pytest.mark.parametrize("order", ["time", "name"])
def test_s3_loses_nothing_when_either_side_is_killed(root, lake, order):
    def upload(step):
        lake.put(f"in/{step} ü+&.txt", "".join(f"{n:0200}\r\n" for n in range(step * 8000, (step + 1) * 8000)).rstrip().encode())

    root("station", "add", "in")
    root.connector("lake", lake.url, "--option", "interval_ms=200", "--option", "settle_s=2")
    root("flow", "add", "take", "--from", f"lake:in/?order={order}", "--to", "in")
    root("flow", "add", "give", "--from", "in", "--to", "lake:out/")
    upload(0)
    got = root.read("in", 1)
    root.server.again()
    upload(1)
    lake.kill()
    root.waits("take", "connector lake")
    lake.start()
    upload(2)
    got += root.read("in", 24_000 - len(got))
    assert got == [f"{n:0200}" for n in range(24_000)]

    def written():
        keys = re.findall(r"<Key>(.*?)</Key>", lake.request("GET", query="list-type=2&prefix=out%2F")[1].decode())
        lines = {line["id"]: line["payload_text"] for key in keys for line in map(json.loads, lake.request("GET", key)[1].splitlines())}
        return len(lines) >= len(got) and list(lines.values())

    assert until(written, "all lines", 180, 1) == got


@pytest.mark.bulk
def test_s3_reports_a_wrong_secret_and_a_line_that_is_too_long(root, lake):
    root("station", "add", "in")
    root.connector("wrong", lake.url, secret="another")
    bad(root.run("connector", "test", "wrong"), 1, "SignatureDoesNotMatch")
    root.connector("lake", lake.url, "--option", "order=name")
    lake.put("in/a", b"1\n" + b"x" * 3_000_000 + b"\n\n2\n")
    root("flow", "add", "take", "--from", "lake:in/", "--to", "in")
    root.waits("take", "S3-Offset 2")
    root("connector", "set", "lake", "--option", "oversize=skip")
    assert root.read("in", 2) == ["1", "2"]
