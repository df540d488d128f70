# SPDX-License-Identifier: Apache-2.0
"""Neither strangers nor one account can fill an HTTP port, a body is refused before it is read, and headers may be repeated."""
import contextlib
import http.client
import resource
import select
import socket
from urllib.parse import urlparse

import pytest

from support.harness import Server, until
from support.web_client import WEB, Web, basic

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
CONFIG = """journal { slot_size: 1MB, slot_count: 4 }
memory_budget: 64MB
web { trusted_proxies: ["127.0.0.1", "10.0.0.0/8"] }
memphis { enabled: true, http: "127.0.0.1:-1" }
websocket { listen: "127.0.0.1:-1", no_tls: true, handshake_timeout: 60s, user_cookie: who, pass_cookie: word }
accounts {
  A { jetstream: enabled, users: [{user: ann, password: password}, {user: reader, password: password, permissions: {read_stations: orders}},
    {user: writer, password: password, permissions: {write_stations: "orders*"}}] }
  B { jetstream: enabled, limits { max_connections: 2, max_payload: 100000 }, users: [{user: bob, password: password}] } }
"""
CROWD = 1400  # more than a port keeps
HANDSHAKE = ["Connection: keep-alive", "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ=="]
COOKIE = "Cookie: large=" + "c" * 32 * 1024


@pytest.fixture(scope="module")
def server(module_path):
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    server = Server(module_path, *WEB, "-m", "-1", config=CONFIG, jetstream=True).start()
    try:
        assert Web(server, "ann", "password").post("stations", json={"name": "orders"}).status == 201
        yield server
        assert server.stop() == 0, server.log_text()[-5000:]
    finally:
        server.end()


@pytest.fixture
def dial():
    """Returns a function that connects and sends a text. The connections stay open during the test."""
    with contextlib.ExitStack() as stack:
        def dial(url, text=""):
            link = stack.enter_context(socket.create_connection(("127.0.0.1", urlparse(url).port), 60))
            link.sendall(text.encode())
            return link
        yield dial


def head(line, *headers, user=None):
    login = [f"Authorization: {basic(user, 'password')}"] if user else []
    return "\r\n".join([f"{line} HTTP/1.1", "Host: localhost", *login, *headers, "", ""])


def status(link):
    return int(link.recv(12, socket.MSG_WAITALL)[9:])


@pytest.mark.parametrize("port, text, expected", [
    ("web", head("GET /healthz"), 200), ("monitoring", head("GET /healthz"), 200), ("memphis_http", head("GET /api/status"), 200),
    ("websocket", head("GET /", *HANDSHAKE), 101)], ids=["web", "monitoring", "memphis", "websocket"])
def test_silent_and_slow_strangers_give_way(server, dial, port, text, expected):
    stream = dial(server.web, head("GET /api/v1/subjects/a/events", user="ann"))
    assert status(stream) == 200
    for number in range(CROWD):
        dial(getattr(server, port), "GET / HT" * (number % 2))
    assert status(dial(getattr(server, port), text)) == expected
    assert Web(server, "ann", "password").post("subjects/a/publish", data="still open").status == 202
    received = b""
    while b"still open" not in received:
        assert (part := stream.recv(4096))
        received += part


def test_one_account_cannot_take_the_port(server, dial):
    statuses = [status(dial(server.web, head("GET /api/v1/subjects/a/events", user="ann"))) for _ in range(CROWD)]
    assert statuses.count(200) >= 1000 and statuses[-1] == 429
    assert [Web(server, "bob", "password").get(path).status for path in ("session", "/healthz")] == [200, 200]


def test_event_streams_count_as_connections_of_the_account(server, dial):
    request = head("GET /api/v1/subjects/a/events", user="bob")
    streams = [dial(server.web, request) for _ in range(2)]
    assert [status(stream) for stream in streams] == [200, 200] and status(dial(server.web, request)) == 429
    assert Web(server, "bob", "password").get("session").status == 200
    streams[0].close()
    until(lambda: status(dial(server.web, request)) == 200, "room for a stream", pause=0.05)


@pytest.mark.parametrize("user, line, size, expected", [
    ("ann", "POST /api/v1/stations/orders/messages", 60_000_000, 413),
    ("bob", "POST /api/v1/subjects/a/publish", 100_001, 413),
    ("bob", "PUT /api/v1/buckets/b/keys/k", 100_001, 413),
    ("bob", "POST /stations/new/produce/single", 100_001, 413),
    (None, "POST /api/v1/stations/orders/messages", 100_000, 401),
    *[("reader", line, 100_000, 403) for line in (
        "POST /api/v1/stations/orders/messages", "POST /api/v1/stations/orders/messages/batch", "POST /stations/orders/produce/batch",
        "POST /stations/new/produce/single", "POST /api/v1/subjects/a/request", "PUT /api/v1/buckets/b/keys/k", "POST /api/v1/functions/f/test",
        "POST /api/v1/stations/other/groups/g/ack", "POST /api/v1/schemas/s/check", "POST /api/v1/schemas/s/versions")]])
def test_size_and_right_are_checked_before_the_body_comes(server, dial, user, line, size, expected):
    for waits in ([], ["Expect: 100-continue"]):
        assert status(dial(server.web, head(line, f"Content-Length: {size}", *waits, user=user))) == expected


def test_a_large_body_with_the_right_is_read(server, dial):
    for path in ("stations/orders/messages", "/stations/orders/produce/single", "/stations/orders-new/produce/single"):
        assert Web(server, "writer", "password").post(path, data="x" * 100_000, headers={"Content-Type": "text/plain"}).status == 200
    assert status(dial(server.web, head("POST /api/v1/stations/orders/messages", "Content-Length: 100000", "Expect: 100-continue", user="writer"))) == 100
    endless = head("POST /api/v1/subjects/a/publish", "Transfer-Encoding: chunked", user="bob") + "1000000\r\n" + "x" * 100_001
    assert status(dial(server.web, endless)) == 413


def test_unfinished_bodies_of_one_account_leave_memory_for_others(server, dial):
    request, links = head("POST /api/v1/stations/orders/messages/batch", "Content-Length: 8000000", user="ann"), []
    for _ in range(3):
        links.append(dial(server.web, request))
        with contextlib.suppress(ConnectionError):
            links[-1].sendall(b" " * 7_900_000)
    assert status(select.select(links, [], [], 60)[0][0]) == 429
    assert Web(server, "bob", "password").post("subjects/a/publish", data="x" * 90_000).status == 202


def test_headers_may_be_repeated_and_cookies_may_be_large(server, dial):
    def answer(text):
        response = http.client.HTTPResponse(dial(server.web, text))
        response.begin()
        return response

    login = Web(server).post("login", json={"user": "ann", "password": "password", "cookie": True}).headers["Set-Cookie"].partition(";")[0]
    assert answer(head("GET /api/v1/session", COOKIE, f"Cookie: {login}")).status == 200
    page = answer(head("GET /", "Accept-Encoding: br", "Accept-Encoding: gzip"))
    assert page.headers["Content-Encoding"] == "gzip"
    assert answer(head("GET /", "Accept-Encoding: gzip", 'If-None-Match: "0"', f"If-None-Match: {page.headers['ETag']}")).status == 304
    assert status(dial(server.monitoring, head("GET /healthz", COOKIE))) == status(dial(server.memphis_http, head("GET /api/status", COOKIE))) == 200

    link = dial(server.websocket, head("GET /", *HANDSHAKE, COOKIE, "Cookie: who=ann", "Cookie: word=password"))
    assert status(link) == 101
    link.sendall(b"\x82\x92\0\0\0\0CONNECT {}\r\nPING\r\n")
    received = b""
    while b"PONG" not in received:
        assert (part := link.recv(4096)), received
        received += part

    stored = answer(head("POST /api/v1/stations/orders/messages", "Thebes-Header-Tag: a", "Thebes-Header-Tag: b", "Content-Length: 0", user="ann"))
    assert stored.status == 200 and Web(server, "ann", "password").get("stations/orders/messages").json["messages"][0]["headers"]["Tag"] == ["a", "b"]


def test_the_client_behind_proxies_is_found_in_several_lines(server, dial):
    def attempt(client):
        return status(dial(server.web, head("GET /api/v1/session", f"X-Forwarded-For: {client}", "X-Forwarded-For: 10.0.0.1", user="nobody")))

    until(lambda: attempt("192.0.2.1") == 429, "the limit of failed logins")
    assert attempt("192.0.2.2") == 401


@pytest.mark.parametrize("lines, expected", [
    (["Host: other"], 400), (["Content-Length: 0", "Content-Length: 1"], 400), ([f"Authorization: {basic('bob', 'password')}"], 400),
    ([f"Authorization: {basic('ann', 'password')}"], 200), ([COOKIE, COOKIE], 431)], ids=["host", "length", "logins", "login", "cookies"])
def test_conflicting_headers_are_refused(server, dial, lines, expected):
    assert status(dial(server.web, head("GET /api/v1/session", *lines, user="ann"))) == expected
