# SPDX-License-Identifier: Apache-2.0
"""Logs in at any port of Thebes or nats-server, over plain sockets."""
import base64
import contextlib
import http.client
import itertools
import json
import socket
import ssl

from guard_sites import WAYS, has_only_password
from mqtt.mqtt_wire import CONNECT, packet, text

NUMBERS = itertools.count(2)
CONNACK_REFUSALS = (4, 5)  # other codes follow the login, such as that for an account without JetStream


class Visitor:
    """One login. Each comes from an address of its own, because a server slows repeated wrong passwords of one address."""

    def __init__(self, site, login, keys, addresses):
        number = next(NUMBERS)
        self.login, self.keys, self.name = login, keys, f"visitor{number}"
        self.outer, self.inner = WAYS[login.way]
        self.is_admitted = self.is_open = self.is_framed = False
        self.account, self.unread = None, b""
        self.socket = socket.create_connection(("127.0.0.1", addresses[self.outer or "web"]), 60, (f"127.0.{number // 250 % 250}.{number % 250 + 1}", 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            info = self.read_info() if self.outer in ("client", "leaf") else None
            if self.outer and site.port(self.outer).tls:
                self.socket = keys.authorities.client_context(login.certificate).wrap_socket(self.socket)
            if self.outer == "websocket":
                self.upgrade()
            if not self.outer:
                self.greet_web()
            elif self.inner == "mqtt":
                self.greet_mqtt()
            else:
                self.greet_nats(info or self.read_info())
        if not self.is_open:
            self.socket.close()

    # ---- bytes ----

    def receive(self, count):
        data = b""
        while len(data) < count:
            if not (more := self.socket.recv(count - len(data))):
                raise ConnectionResetError
            data += more
        return data

    def read_more(self):
        if not self.is_framed:
            self.unread += self.socket.recv(65536) or self.receive(1)
            return
        kind, size = self.receive(2)
        size = int.from_bytes(self.receive({126: 2, 127: 8}[size]), "big") if size >= 126 else size
        self.unread += self.receive(size)
        if kind & 15 == 8:
            raise ConnectionResetError

    def read(self, count):
        while len(self.unread) < count:
            self.read_more()
        data, self.unread = self.unread[:count], self.unread[count:]
        return data

    def read_line(self):
        while b"\r\n" not in self.unread:
            self.read_more()
        return self.read(self.unread.index(b"\r\n") + 2)

    def send(self, data):
        size = bytes([128 | len(data)]) if len(data) < 126 else b"\xfe" + len(data).to_bytes(2, "big")
        self.socket.sendall(b"\x82" + size + bytes(4) + data if self.is_framed else data)

    def upgrade(self):
        path = {"mqtt": "/mqtt", "leaf": "/leafnode"}.get(self.inner, "/")
        protocol = "Sec-WebSocket-Protocol: mqtt\r\n" * (self.inner == "mqtt")
        self.send(f"GET {path} HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
                  f"Sec-WebSocket-Key: {base64.b64encode(bytes(16)).decode()}\r\n{protocol}\r\n".encode())
        answer = b""
        while not answer.endswith(b"\r\n\r\n"):
            answer += self.receive(1)
        assert answer.startswith(b"HTTP/1.1 101"), answer
        self.is_framed = True

    # ---- protocols ----

    def secrets(self):
        login, keys = self.login, self.keys
        jwt = {"jwt": keys.jwt_user.jwt, "wrong jwt": keys.forged_user.jwt}.get(login.proof, "")
        token = {"provider": keys.token, "expired provider": keys.expired_token}.get(login.proof, login.token)
        if has_only_password(login):
            return {"user": login.user, "pass": login.password or token or jwt}
        return {"user": login.user, "pass": login.password, "auth_token": token, "jwt": jwt}

    def read_info(self):
        return json.loads(self.read_line()[len("INFO "):])

    def greet_nats(self, info):
        fields = {"verbose": False, "name": self.name, **self.secrets()}
        if "key" in self.login.proof:
            nonce = info.get("nonce", "") if self.login.proof == "key" else "another"
            fields |= {"nkey": self.keys.user.public, "sig": self.keys.user.sign(nonce.encode())}
        self.send(f"CONNECT {json.dumps(fields)}\r\n".encode())
        self.is_admitted = self.is_open = self.answers()

    def greet_mqtt(self):
        user, password = self.secrets().values()
        has_user = bool(user or password)  # MQTT 3.1.1 has no password without the flag for a user
        body = text("MQTT") + bytes([4, 2 | 128 * has_user | 64 * bool(password), 0, 0]) + text(self.name)
        self.send(packet(CONNECT, body + text(user or "ANY") * has_user + text(password) * bool(password)))
        code = self.read(4)[3]
        self.is_admitted, self.is_open = code not in CONNACK_REFUSALS, code == 0

    def greet_web(self):
        user, password = self.secrets().values()
        header = f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}" if user else f"Bearer {password}"
        web = http.client.HTTPConnection("127.0.0.1")
        web.sock = self.socket
        web.request("GET", "/api/v1/session", headers={} if self.login.is_anonymous else {"Authorization": header})
        with web.getresponse() as answer:
            body = answer.read()
        assert answer.status in (200, 401), body
        self.is_admitted = answer.status == 200
        self.account = json.loads(body)["account"] if self.is_admitted else None

    def answers(self):
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            self.send(b"\xc0\0" if self.inner == "mqtt" else b"PING\r\n")
            if self.inner == "mqtt":
                return self.read(2) == b"\xd0\0"
            while (line := self.read_line()) != b"PONG\r\n":
                if line.startswith(b"-ERR"):
                    return False
            return True
        return False
