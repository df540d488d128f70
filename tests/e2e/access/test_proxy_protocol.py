# SPDX-License-Identifier: Apache-2.0
"""The PROXY protocol. The test is the load balancer; all connections come from 127.0.0.1, and only name other addresses."""
import json
import socket
import ssl
import struct

import pytest

from pages import page
from support.authority import Authority
from support.harness import BUILD, until
from support.jwt_tools import Account, Key, Operator, Raw, User, claims_of, login_error

pytestmark = pytest.mark.thebes

ON = 'proxy_protocol: true\nhttp: "127.0.0.1:-1"\n'
CLIENT, PORT = "192.0.2.7", 40000
V1 = f"PROXY TCP4 {CLIENT} 192.0.2.1 {PORT} 4222\r\n".encode()
SIGNATURE = b"\r\n\r\n\0\r\nQUIT\n"
V2 = SIGNATURE + struct.pack("!BBH4s4sHH4s", 0x21, 0x11, 16, socket.inet_aton(CLIENT), bytes(4), PORT, 4222, b"\4\0\1\0")
HEALTH_CHECK = SIGNATURE + b"\x20\0\0\0"
LOGIN = b'CONNECT {"verbose":false,"protocol":1}\r\nPING\r\n'
BOTH = pytest.mark.parametrize("binary", [None, pytest.param(BUILD / "tools/bin/nats-server-2.15", marks=pytest.mark.other_client)],
                               ids=["thebes", "nats"])


def dial(server):
    return socket.create_connection(("127.0.0.1", server.port), timeout=60)


def read_info(link):
    line = b""
    while not line.endswith(b"\n"):
        line += link.recv(1) or pytest.fail(f"closed after {line}")
    return json.loads(line.removeprefix(b"INFO "))


def log_in(link, before=b""):
    """Returns the address that the server reports after the login."""
    link.sendall(before + LOGIN)
    with link.makefile("rb") as lines:
        assert lines.readline() == b"PONG\r\n"
        return json.loads(lines.readline().removeprefix(b"INFO "))["client_ip"]


class Secured:
    """A TLS client that sends `header` and its first record in one segment."""

    def __init__(self, link, ca, header=b""):
        self.link, self.incoming, self.outgoing = link, ssl.MemoryBIO(), ssl.MemoryBIO()
        self.session = ssl.create_default_context(cadata=ca.pem().decode()).wrap_bio(self.incoming, self.outgoing, server_hostname="127.0.0.1")
        self.outgoing.write(header)
        self.run(self.session.do_handshake)

    def run(self, step, *arguments):
        while True:
            try:
                return step(*arguments)
            except ssl.SSLWantReadError:
                self.link.sendall(self.outgoing.read())
                self.incoming.write(self.link.recv(65536) or pytest.fail("closed"))

    def recv(self, count):
        return self.run(self.session.read, count)

    def log_in(self):
        self.session.write(LOGIN)
        assert self.recv(6) == b"PONG\r\n"
        return read_info(self)["client_ip"]


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    authority = Authority(tmp_path_factory.mktemp("ca"))
    authority.issue("server")
    return authority


def tls(ca, more=""):
    return f'tls {{ cert_file: "{ca.directory}/server.pem", key_file: "{ca.directory}/server.key", timeout: 60\n{more} }}\n'


@BOTH
def test_a_header_is_optional_and_names_the_client(make_server, binary):
    server = make_server(config=ON, binary=binary)
    for header, address in ((V1, CLIENT), (V2, CLIENT), (HEALTH_CHECK, "127.0.0.1"), (b"PROXY UNKNOWN\r\n", "127.0.0.1"), (b"", "127.0.0.1")):
        with dial(server) as link:
            link.sendall(header[:9])
            info = read_info(link)
            assert "client_ip" not in info and log_in(link, header[9:]) == address
            (row,) = page(server, f"/connz?cid={info['client_id']}")["connections"]
            assert (row["ip"], row["port"]) == (address, PORT if address == CLIENT else link.getsockname()[1])


@BOTH
@pytest.mark.parametrize("settings", ["", "allow_non_tls", "handshake_first: true", 'handshake_first: "60s"'])
def test_the_header_precedes_tls(make_server, ca, binary, settings):
    is_first = settings.startswith("handshake_first")
    server = make_server(config=ON + (tls(ca) + "allow_non_tls: true" if settings == "allow_non_tls" else tls(ca, settings)), binary=binary)
    for header, address in ((V1, CLIENT), (V2, CLIENT), (b"", "127.0.0.1")):
        with dial(server) as link:
            assert is_first or "client_ip" not in read_info(link)
            secured = Secured(link, ca, header)
            assert not is_first or read_info(secured)["client_ip"] == address
            assert secured.log_in() == address
    if settings == "allow_non_tls":
        with dial(server) as link:
            read_info(link)
            assert log_in(link, V2) == CLIENT


def test_a_client_that_waits_for_info_gets_the_fallback(make_server, ca):
    server = make_server(config=ON + tls(ca, "handshake_first: auto"))
    for early, late, address in ((V2, b"", CLIENT), (b"", V1, CLIENT), (b"", b"", "127.0.0.1")):
        with dial(server) as link:
            link.sendall(early)
            assert read_info(link)["tls_required"]
            assert Secured(link, ca, late).log_in() == address


def test_a_header_is_refused_unless_the_file_asks_for_it(make_server):
    server = make_server(config="")
    for header in (V1, V2):
        assert login_error(server, proxy_header=header) == "Unknown Protocol Operation"
    (server.directory / "server.conf").write_text("proxy_protocol: true")
    server.reload()
    until(lambda: login_error(server, proxy_header=V1) is None, "the reload")
    assert login_error(server, proxy_header=V1 + V1) == "Unknown Protocol Operation"


def test_invalid_large_and_unfinished_headers_close_the_connection(make_server):
    server = make_server(config=ON)
    problems = {V1[:20]: "timeout", b"PROXY TCP4 a b 1 2\r\n": "an address is invalid", b"PROXY " + b"x" * 101: "the line is too long",
                SIGNATURE + b"\x21\x11\xff\xff": "it is larger than 4 KiB"}
    for header, problem in problems.items():
        with dial(server) as link:
            read_info(link)
            link.sendall(header)
            assert link.recv(1) == b""
        until(lambda: f"Error reading PROXY protocol header: {problem}" in server.log_text(), problem)


def test_the_sources_of_a_jwt_and_events_have_the_address(make_server):
    operator = Operator()
    shop = Account(operator, "SHOP")
    server = make_server(config=ON + operator.config(shop))
    with Raw(server, User(operator.system)) as admin:
        assert admin.sync(f"SUB $SYS.ACCOUNT.{shop.public}.CONNECT 1\r\n") == []
        remote, local = User(shop, src=["192.0.2.0/24"]), User(shop, src=["127.0.0.0/8"])
        assert login_error(server, remote, proxy_header=V2) is None
        assert json.loads(admin.next_message()[2])["client"]["host"] == CLIENT
        assert login_error(server, remote) == login_error(server, local, proxy_header=V1) == "Authorization Violation"
    until(lambda: f"{CLIENT}:{PORT} - cid" in server.log_text(), "the line about the refused login")


def test_a_callout_gets_the_address(make_server):
    server = make_server(config=f"""{ON} authorization {{ timeout: 60, users: [{{user: service, password: p}}]
        auth_callout {{ issuer: {Key("A").public}, auth_users: [service] }} }}""")
    with Raw(server, user="service", **{"pass": "p"}) as service:
        assert service.sync("SUB $SYS.REQ.USER.AUTH 1\r\n") == []
        with Raw(server, waits=False, proxy_header=V2, user="ann"):
            assert claims_of(service.next_message()[2])["nats"]["client_info"]["host"] == CLIENT
