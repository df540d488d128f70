# SPDX-License-Identifier: Apache-2.0
"""What all routes have in common: parameters, large bodies, and the end of a call whose client or login is gone."""
import json
import socket
import urllib.request
from urllib.parse import urlparse

import pytest

from support.harness import Server, until
from support.web_client import WEB, Answer, Web
from test_web_logins import CONSOLE, USERS, token_of

pytestmark = pytest.mark.thebes


@pytest.fixture(scope="module")
def shop(module_path):
    server = Server(module_path, *WEB, "-m", "-1", config=USERS, jetstream=True).start()
    yield server
    with Web(server, "ann", "secret").open("subjects/open.at.the.end/events"):
        assert server.stop() == 0, server.log_text()


@pytest.fixture
def ann(shop):
    return Web(shop, "ann", "secret")


def gauge(server, name):
    with urllib.request.urlopen(f"{server.monitoring}/varz") as varz:
        return json.load(varz)["thebes"]["now"][name]


def last_event(stream):
    name, data = stream.read().decode().strip().split("\n\n")[-1].split("\n")
    return name, json.loads(data.removeprefix("data: "))


@pytest.mark.parametrize("path, text", [
    ("stations?limit=0", "limit: expected a whole number from 1 to 1000"), ("stations?limit=1&limit=2", "limit is given too often"),
    ("stations?order=up", "one of asc|desc"), ("stations?search=%00", "search"), ("stations/%ff", "station: expected UTF-8"),
    ("stations/s?exact=maybe", "true or false"), ("stations/s?station=t", "unknown parameter"), ("doctor?stuck_after=2d", "at most 24h"),
    ("stations/s/messages?time=noon", "a time such as"), ("stations/s/messages/-1", "seq"),
])
def test_an_invalid_parameter_is_named(ann, path, text):
    answer = ann.get(path)
    assert answer.status == 400 and text in answer.message, answer


def test_a_change_with_a_cookie_needs_the_header_of_the_console(shop):
    cookie = Web(shop).post("login", json={"user": "ann", "password": "secret", "cookie": True}).headers["Set-Cookie"].split(";")[0]
    browser = Web(shop, headers={"Cookie": cookie})
    assert "X-Thebes-Console" in browser.post("subjects/a/publish").message
    assert browser.post("subjects/a/publish", headers=CONSOLE).status == 202


def test_the_system_account_cannot_create_stations(shop):
    answer = Web(shop, "sys", "secret").post("stations", json={"name": "s"})
    assert answer.status == 403, answer


def test_a_large_body_is_read_only_after_the_login_and_up_to_its_limit(shop, ann):
    guess, address = Web(shop, "ann", "wrong"), urlparse(shop.web)
    connection = guess.connect()
    guess.send(connection, "POST", "subjects/a/publish", headers={"Content-Length": "60000000"})
    assert Answer(connection.getresponse()).status == 401
    connection.close()

    for parts, status in ((3, 404), (5, 413)):  # of 60 kB each; the limit is 256 KiB
        body = [b'{"handles": ["x"]}', *[b" " * 60_000] * parts]
        answer = ann.post("stations/nothing/groups/g/nak", data=iter(body), headers={"Content-Type": "application/json"})
        assert answer.status == status, answer

    idle = gauge(shop, "memory_used")
    with socket.create_connection((address.hostname, address.port)) as unfinished:
        head = f"POST /api/v1/stations/orders/messages/batch HTTP/1.1\r\nHost: h\r\nAuthorization: {ann.headers['Authorization']}\r\nContent-Length: 4000000\r\n\r\n"
        unfinished.sendall(head.encode() + bytes(3_000_000))
        until(lambda: gauge(shop, "memory_used") > idle + 2_000_000, "the charge for the body")
    until(lambda: gauge(shop, "memory_used") < idle + 1_000_000, "the release of the body")


def test_a_client_that_leaves_a_long_poll_takes_no_message(ann):
    assert ann.post("stations", json={"name": "polled", "groups": ["g"]}).status == 201

    def waiting():
        with urllib.request.urlopen(f"{ann.server.monitoring}/jsz?consumers=true") as jsz:
            streams = [stream for account in json.load(jsz)["account_details"] for stream in account.get("stream_detail", [])]
        return sum(consumer["num_waiting"] for stream in streams for consumer in stream.get("consumer_detail", []))
    connection = ann.connect()
    ann.send(connection, "POST", "stations/polled/groups/g/consume", json={"wait": "5m"})
    until(waiting, "the pull")
    connection.close()
    until(lambda: gauge(ann.server, "web_connections") == 0, "the end of the connection")
    assert ann.post("stations/polled/messages", data=b"1").status == 200
    assert len(ann.post("stations/polled/groups/g/consume", json={"wait": "20s"}).json["messages"]) == 1


def test_a_stream_of_events_ends_with_its_token_and_with_its_user(shop, ann):
    assert ann.post("users", json={"name": "bob", "password": "a long password"}).status == 201
    with Web(shop, "bob", "a long password").open("subjects/a/events") as stream:
        assert gauge(shop, "web_event_streams") == 1 and ann.delete("users/bob").status == 200
        name, data = last_event(stream)
        assert (name, data["error"]["status"]) == ("event: error", 401)

    def expiring():
        with Web(shop, token=token_of(shop, "ann", "secret", lifetime_seconds=1)).open("subjects/a/events") as stream:
            return stream.status == 200 and last_event(stream)
    assert until(expiring, "a stream") == ("event: error", {"error": {"status": 401, "cause": "unauthenticated", "message": "the login has expired"}})
    assert gauge(shop, "web_event_streams") == 0


def test_a_download_is_never_rendered_and_keeps_its_name(ann):
    path = "object-stores/files/objects/%22%3B%C3%A4%2Fa.html"
    assert ann.post("object-stores", json={"name": "files"}).status == 201 and ann.put(path, data=b"<script>").status < 300
    headers = ann.get(path).headers
    assert (headers["Content-Type"], headers["X-Content-Type-Options"]) == ("application/octet-stream", "nosniff")
    assert headers["Content-Disposition"].startswith('attachment; filename="') and headers["Content-Disposition"].count('"') == 2
    assert "sandbox" in headers.get_all("Content-Security-Policy")
