# SPDX-License-Identifier: Apache-2.0
"""A user that a certificate selects at one port cannot log in by its name at another. unit/messaging/auth/test_login.c has the rules."""
import contextlib
import json
import socket
import ssl

import pytest
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect as open_websocket

from mqtt.mqtt_wire import Client
from support.cli_run import good, thebes
from support.harness import ROOT, free_port, until
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

CERTS = ROOT / "tests/wire/certs"
DEVICE = "CN=client"


def tls_context():
    context = ssl.create_default_context(cafile=CERTS / "ca.pem")
    context.load_cert_chain(CERTS / "client.pem", CERTS / "client-key.pem")
    return context


class Site:
    """A server with all ports. One of them, `secure`, verifies certificates."""

    def __init__(self, make_server, secure, setting, leaf_users="", key="server-key.pem"):
        self.secure, self.leaf_users, self.key, self.leaf_port = secure, leaf_users, key, free_port()
        self.server = make_server(config=self.config(setting), jetstream=True)

    def config(self, setting):
        tls = {self.secure: f'tls {{ cert_file: "{CERTS}/server.pem", key_file: "{CERTS}/{self.key}", ca_file: "{CERTS}/ca.pem", timeout: 60, {setting}: true }}'}
        return f"""{tls.get("nats", "")}
            authorization {{ timeout: 60, users: [{{ user: "{DEVICE}" }}, {{ user: ann, password: secret }}] }}
            mqtt {{ listen: "127.0.0.1:-1", {tls.get("mqtt", "")} }}
            websocket {{ listen: "127.0.0.1:-1", {tls.get("websocket", "no_tls: true")} }}
            leafnodes {{ listen: "127.0.0.1:{self.leaf_port}", authorization {{ timeout: 60, {self.leaf_users} }}, {tls.get("leaf", "")} }}
            web {{ listen: "127.0.0.1:-1" }}
            memphis {{ enabled: true, http: "127.0.0.1:-1" }}
            journal {{ slot_size: 1MB, slot_count: 4 }}"""

    def reload(self, setting):
        before = self.server.log_text().count("Reloaded server configuration")
        (self.server.directory / "server.conf").write_text(self.config(setting))
        self.server.reload()
        until(lambda: self.server.log_text().count("Reloaded server configuration") > before, "the reload")

    def connect(self, port, user=None, password=None):
        """Logs in, at the secure port with the device's certificate. Returns a function that tells whether the server answers."""
        context = tls_context() if port == self.secure else None
        if port == "mqtt":
            return mqtt_connect(self.server, context, user, password)
        fields = {"verbose": False, "name": f"spoke{free_port()}", "user": user or "", "pass": password or ""}
        if port == "websocket":
            link = open_websocket(self.server.websocket, ssl=context, open_timeout=60, proxy=None).__enter__()
            return nats_connect(link.send, lambda: link.recv(60), fields)
        link = socket.create_connection(("127.0.0.1", self.leaf_port if port == "leaf" else self.server.port), timeout=60)
        link.makefile("rb").readline()
        link = context.wrap_socket(link, server_hostname="localhost") if context else link
        return nats_connect(link.sendall, lambda: link.recv(65536), fields)

    def web_logins(self, user, password):
        """Returns the answers of each way to send a password over HTTP."""
        web, memphis_login = Web(self.server), {"username": user, "password": password}
        return {"basic": Web(self.server, user, password).get("session"),
                "token": web.post("login", json={"user": user, "password": password}),
                "cookie": web.post("login", json={"user": user, "password": password, "cookie": True}),
                "gateway": web.post("/auth/authenticate", json=memphis_login),
                "memphis": Web(self.server.memphis_http).post("/api/usermgmt/login", json=memphis_login)}

    def token_statuses(self, logins):
        tokens = logins["token"].json["token"], logins["gateway"].json["jwt"], logins["memphis"].json["jwt"]
        return {*(Web(self.server, token=token).get("session").status for token in tokens),
                Web(self.server, headers={"Cookie": logins["cookie"].headers["Set-Cookie"].split(";")[0]}).get("session").status,
                Web(self.server).post("/auth/refreshToken", json={"jwt_refresh_token": logins["gateway"].json["jwt_refresh_token"]}).status}


def nats_connect(send, receive, fields):
    def answers():
        text = b""
        with contextlib.suppress(ConnectionError, ConnectionClosed, ssl.SSLError):
            send(b"PING\r\n")
            while b"PONG\r\n" not in text and (more := receive()):
                text += more
        return b"PONG\r\n" in text

    send(b"CONNECT %s\r\n" % json.dumps(fields).encode())
    return answers


def mqtt_connect(server, context, user, password):
    client = Client(server, tls=context).connect(user=user, password=password)

    def answers():
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            client.send(b"\xc0\0")  # PINGREQ
            return client.connack.reason == 0 and client.input.read(2) == b"\xd0\0"
        return False

    return answers


@pytest.mark.parametrize("secure", ["mqtt", *(pytest.param(port, marks=pytest.mark.bulk) for port in ("nats", "websocket", "leaf"))])
def test_a_map_at_one_port_ends_logins_by_name_at_all_others(make_server, secure):
    own_users = f'users: [{{ user: "{DEVICE}" }}, {{ user: ann, password: secret }}]'
    site = Site(make_server, secure, "verify", own_users if secure in ("nats", "leaf") else "")
    others = [port for port in ("nats", "mqtt", "websocket", "leaf") if port != secure]
    by_name = [site.connect(port, DEVICE) for port in others]
    proven = [site.connect(secure, DEVICE), *(site.connect(port, "ann", "secret") for port in others)]
    logins, of_ann = site.web_logins(DEVICE, ""), site.web_logins("ann", "secret")
    assert all(answers() for answers in by_name + proven) and site.token_statuses(logins) == {200}

    site.reload("verify_and_map")
    assert [answers() for answers in by_name] == [False] * 3
    assert all(answers() for answers in proven) and site.connect(secure)()
    assert site.token_statuses(logins) == {401}
    assert site.token_statuses(of_ann) == {401 if secure == "nats" else 200}
    for user, password in (DEVICE, None), (DEVICE, ""), (DEVICE, "guess"), (DEVICE + "$1", ""):
        assert [port for port in others if site.connect(port, user, password)()] == []
        assert [way for way, answer in site.web_logins(user, password or "").items() if answer.status == 200] == []
    assert "needs a certificate" in site.server.log_text()


@pytest.mark.bulk
def test_a_port_that_stays_closed_still_guards_its_users(make_server):
    site = Site(make_server, "mqtt", "verify_and_map", key="missing.pem")
    assert site.server.mqtt is None and site.connect("nats", "ann", "secret")() and not site.connect("nats", DEVICE)()


@pytest.mark.bulk
def test_the_flow_of_a_certificate_user_outlasts_a_reload_and_a_restart(make_server):
    site = Site(make_server, "nats", "verify_and_map")

    def run(*words, **how):
        return good(thebes(*words, "--server", f"tls://localhost:{site.server.port}", "--tlscacert", CERTS / "ca.pem",
                           "--tlscert", CERTS / "client.pem", "--tlskey", CERTS / "client-key.pem", **how))

    for words in "station add orders", "station add copies", "flow add copy --from orders --to copies":
        run(*words.split())
    for count, event in enumerate((lambda: site.reload("verify_and_map"), site.server.again), 1):
        event()
        run("produce", "orders", "one")
        until(lambda count=count: len(run("tail", "copies", "--json").splitlines()) == count, "the copy")
