# SPDX-License-Identifier: Apache-2.0
"""The sink of the kind http, and the HTTP client below it: answers, used connections, proxies and computed paths."""
import base64
import json
import signal
import socket

import pytest

from connectors.http_tools import OK, PROXY_PASSWORD, KeepingReceiver, Proxy, proxy_variables
from pipeline import CA, WRONG_CA, Pipeline
from support.cli_run import bad, good, thebes
from support.harness import free_port, until
from tiering.tier_tools import Bucket

LOOPBACK = 'outbound_allow: ["127.0.0.1", "::1"]\n'
ELSEWHERE = 'outbound_allow: ["127.0.0.2"]\n'
PROXIED = "proxy_from_environment: true\n"


def start(make_server, config="", **variables):
    return Pipeline(make_server(jetstream=True, config=config, env=proxy_variables(**variables)))


def reload(p, config):
    count = p.server.log_text().count("Reloaded server configuration")
    (p.server.directory / "server.conf").write_text(config)
    p.server.reload()
    until(lambda: p.server.log_text().count("Reloaded server configuration") > count, "the reload")


@pytest.fixture
def proxy(tmp_path):
    with Proxy(tmp_path) as running:
        yield running


def test_status_decides_whatever_follows_it(make_server):
    ok = b"HTTP/1.1 200 OK\r\n"
    answers = {
        "large": ok + b"Content-Length: 2000000\r\n\r\n" + b"x" * 2000000,
        "cut": ok + b"Content-Length: 9\r\n\r\nx",
        "chunks": ok + b"Transfer-Encoding: chunked\r\n\r\nno chunk\r\n",
        "head": ok + b"A: " + b"x" * 70000 + b"\r\n\r\n",
        "lengths": ok + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\nx",
        "lines": b"HTTP/1.0 200 OK\n\n",
        "empty": b"HTTP/1.1 204 No Content\r\nContent-Length: 5\r\n\r\n",
        "stalled": ok + b"Content-Length: 9\r\n\r\nx",
        "refused": b"HTTP/1.1 422 No\r\nContent-Length: 3000000\r\n\r\n" + "€".encode() * 1000000,
        "last": OK,
    }

    def answer(request):
        request.close_connection = request.body in (b"cut", b"lines")
        return answers[request.body.decode()]

    p = start(make_server)
    with KeepingReceiver() as hook:
        hook.answer = answer
        p.connect(hook.url, secret=None)
        p.produce(answers)
        p.write_to("")
        p.await_written(dead_letters=1)
        assert hook.bodies() == list(answers)


def test_connection_is_reused_and_a_repeat_is_logged(make_server):
    dropped = []

    def answer(request):
        is_reused = [port for *_, port in hook.requests].count(request.client_address[1]) > 1
        request.close_connection = is_reused and not dropped and int(request.body) >= 50
        if request.close_connection:
            dropped.append(int(request.body))
        return b"" if request.close_connection else OK

    p = start(make_server, LOOPBACK)
    with KeepingReceiver(tls=True) as hook:
        hook.answer = answer
        p.connect(hook.url, *CA, secret=None)
        p.produce(range(100))
        p.write_to("")
        p.await_written()
        assert hook.bodies() == [str(n) for n in [*range(dropped[0] + 1), *range(dropped[0], 100)]]
        assert len({port for *_, port in hook.requests}) < 10
        key = hook.requests[dropped[0]][1]["Idempotency-Key"]
        assert key == hook.requests[dropped[0] + 1][1]["Idempotency-Key"]
        p.await_text(f"{key} twice")
        reload(p, ELSEWHERE)
        p.produce(["denied"])
        p.await_text("outbound_allow")
        assert len(hook.requests) == 101
        reload(p, LOOPBACK)
        p.await_written()
        assert p.server.stop() == 0  # with an idle connection


def test_computed_path_keeps_values_apart(make_server):
    ids = ["7", "a/b?c#d %41é", "..", "../admin", "a\\..", "gone", "x" * 9000, "last"]
    p = start(make_server)
    with KeepingReceiver() as hook:
        hook.answer = lambda request: OK.replace(b"200", b"404") if b"gone" in request.body else OK
        p.connect(f"{hook.url}/api?v=1", secret=None)
        p.produce((json.dumps({"id": value}) for value in ids), "--header", "Odd:a\x01b")
        p.write_to("/users/{payload.id}")
        p.await_written(dead_letters=5)
        assert [path for path, *_ in hook.requests] == [f"/api/users/{value}?v=1" for value in ("7", "a%2Fb%3Fc%23d%20%2541%C3%A9", "gone", "last")]
        assert hook.requests[0][1]["Thebes-Header-Odd"] == "=?binary?B?" + base64.b64encode(b"a\x01b").decode() + "?="


def test_proxy_gets_only_allowed_destinations(make_server, proxy):
    with KeepingReceiver(tls=True) as hook, KeepingReceiver() as plain, KeepingReceiver() as near:
        p = start(make_server, LOOPBACK, HTTPS_PROXY=proxy.url, http_proxy=proxy.url, NO_PROXY=f"example.com, localhost:{near.server_port}")
        p.accepts(hook.url, *CA, secret=None)
        reload(p, PROXIED + ELSEWHERE)
        p.refuses("outbound_allow", hook.url, *CA, secret=None)
        p.refuses("outbound_allow", near.url, secret=None)
        reload(p, PROXIED + 'outbound_allow: ["127.0.0.1"]')
        p.accepts(near.url, secret=None)
        assert proxy.requests() == []
        p.refuses("TLS failed", hook.url, *WRONG_CA, secret=None)
        p.accepts(plain.url, secret=None)
        assert proxy.requests() == [f"CONNECT 127.0.0.1:{server.server_port}" for server in (hook, plain)]
        reload(p, PROXIED + ELSEWHERE + 'proxy_allow: ["localhost"]')
        p.accepts(f"{plain.url}/in", secret=None)
        p.connect(hook.url, *CA, secret=None)
        p.produce(range(50))
        p.write_to("")
        p.await_written()
        assert proxy.requests()[2:4] == [f"HEAD {plain.url}/in", f"CONNECT localhost:{hook.server_port}"] and len(proxy.requests()) < 10
        assert [headers["Host"] for _, headers, *_ in plain.requests] == [f"localhost:{plain.server_port}"] * 2
        assert not any("Proxy-Authorization" in headers for _, headers, *_ in hook.requests + plain.requests)
        reload(p, PROXIED + ELSEWHERE)
        p.produce(["denied"])
        p.await_text("outbound_allow")
        assert "denied" not in hook.bodies() and "pforte" not in p.server.log_text()


def test_request_never_goes_around_a_proxy_that_fails(make_server, proxy):
    p = start(make_server, PROXIED, HTTPS_PROXY=proxy.url.replace("0815@", "wrong@"), HTTP_PROXY=f"socks5://a:{PROXY_PASSWORD}@127.0.0.1:{proxy.port}")
    with KeepingReceiver(tls=True) as hook, KeepingReceiver() as plain:
        texts = [p.test(hook.url, *CA, secret=None)[1], p.test(plain.url, secret=None)[1], p.server.log_text()]
        assert "check the login in the URL of the proxy" in texts[0] and all("HTTP_PROXY does not have the form" in text for text in texts[1:])
        assert hook.requests + plain.requests == [] and "pforte" not in "".join(texts)


def test_backup_uses_the_proxy_on_request(make_server, proxy):
    p = start(make_server)
    p.produce(range(10))
    env = proxy_variables(HTTP_PROXY=proxy.url, AWS_ACCESS_KEY_ID="key", AWS_SECRET_ACCESS_KEY="secret")
    with Bucket() as bucket:
        place = ("s3://lake/backups", "--endpoint", f"http://127.0.0.1:{bucket.server_port}")
        good(p.run("backup", *place, env=env))
        assert proxy.requests() == []
        good(p.run("backup", *place, "--proxy-from-environment", env=env))
        assert any(request.startswith("PUT http://127.0.0.1:") for request in proxy.requests())
        bad(thebes("backups", "ls", *place, "--proxy-from-environment", env=env | {"HTTP_PROXY": "socks5://127.0.0.1"}), 1, "HTTP_PROXY")


def test_idle_time_of_the_web_port_is_a_setting(make_server):
    port = free_port()
    server = make_server(config=f'web {{ listen: "127.0.0.1:{port}", idle_timeout: "1s" }}')
    server.process.send_signal(signal.SIGSTOP)  # so the idle time cannot pass before the request is sent
    with socket.create_connection(("127.0.0.1", port), timeout=50) as connection:
        connection.sendall(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
        server.process.send_signal(signal.SIGCONT)
        answer = connection.makefile("rb").read()  # until the server closes
    assert answer.startswith(b"HTTP/1.1 200") and b"close" not in answer.lower()
