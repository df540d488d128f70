# SPDX-License-Identifier: Apache-2.0
"""Without a login, a server with users admits only the hosts that it lists, and those that they announce.

Loopback is always admitted, so the tests run in a network namespace that has further addresses."""
import json
import socket
import ssl

import pytest

from network import Network, Unavailable
from support.cli_run import good, thebes
from support.gateway_sites import JOURNAL, gatewayz, joined
from support.harness import ROOT, Server, free_port, until
from support.jwt_tools import Key, Operator
from support.leaf_sites import BINARIES, cluster_of, page, settle
from support.tenants import Tenant, reload_with

pytestmark = pytest.mark.thebes
HERE, LISTED, ANNOUNCED, NAMED, STRANGER = (f"10.77.9.{i}" for i in range(1, 6))
CERTS = ROOT / "tests" / "wire" / "certs"
CERTIFICATE = f'cert_file: "{CERTS}/server.pem", key_file: "{CERTS}/server-key.pem"'
USERS = "authorization { users: [{ user: ann, password: pw }] }\n"
SYSTEM = "accounts { SYS { users: [{ user: sys, password: pw }] } }\nsystem_account: SYS\n"
REFUSAL = "without gateway.authorization"


def listing(host, port=7222):
    return f'gateways: [{{ name: west, url: "nats://{host}:{port}" }}]'


class Node(Server):
    def __init__(self, directory, prefix, name, gateway, config, host, **how):
        directory.mkdir()
        self.prefix, self.cluster, self.name, self.host, self.gateway_port = prefix, name, name, host, free_port()
        super().__init__(directory, config=self.text(gateway, config), **how)

    def text(self, gateway, config):
        return (f'http: "127.0.0.1:-1"\n{config}\n'
                f'gateway {{\nname: {self.cluster}\nlisten: "{self.host}:{self.gateway_port}"\n{gateway}\n}}\n')

    def argv(self):
        return [*self.prefix, *super().argv()]


@pytest.fixture
def start(tmp_path):
    try:
        network = Network(0).__enter__()
    except Unavailable as why:
        pytest.skip(f"no network namespaces: {why}")
    with network.undo:
        addresses = (f"address add {host}/32 dev lo" for host in (HERE, LISTED, ANNOUNCED, NAMED, STRANGER))
        network.ip(network.router, "link set dev lo up", *addresses)
        network.enter_router()
        (tmp_path / "hosts").write_text(f"{LISTED} west.example\n{NAMED} west2.example\n")

        def start(gateway="", config=USERS, name="east", host=HERE, **how):
            prefix = network.with_names(network.router, tmp_path / "hosts")
            node = Node(tmp_path / f"{name}{free_port()}", prefix, name, gateway, config, host, **how)
            network.undo.callback(node.end)
            return node.start()

        yield start


class Peer:
    """A server that is played by the test. It sends its lines without waiting to be admitted."""

    def __init__(self, node, source, *lines, name="west", announces=(), **login):
        self.socket = socket.create_connection((node.host, node.gateway_port), 30, source_address=(source, 0))
        info = {"gateway": name, "server_id": source, "gateway_nrp": True, "gateway_iom": True,
                "gateway_urls": [f"{host}:7222" for host in announces]}
        self.input = self.socket.makefile("rb")
        self.error = self.ask(f"CONNECT {json.dumps({'gateway': name, **login})}", f"INFO {json.dumps(info)}", *lines)

    def ask(self, *lines):
        """Returns None if the server answers a PING after the lines."""
        try:
            self.socket.sendall("".join(f"{line}\r\n" for line in (*lines, "PING")).encode())
            last = next((line for line in self.input if line.startswith((b"PONG", b"-ERR"))), b"closed")
        except ConnectionError:
            return "closed"
        return None if last.startswith(b"PONG") else last.decode()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.input.close()
        self.socket.close()


def admits(node, source, *lines, **how):
    with Peer(node, source, *lines, **how) as peer:
        assert peer.error is None or REFUSAL in peer.error, peer.error
        return peer.error is None


@pytest.mark.jetstream
def test_a_stranger_deletes_no_stream(start):
    node = start(listing(LISTED), USERS + JOURNAL, jetstream=True)
    delete = "RMSG $G $JS.east.API.STREAM.DELETE.S reply 0", ""
    with Tenant(node, "ann") as ann:
        assert "error" not in ann.ask("$JS.API.STREAM.CREATE.S", {"name": "S"})
        assert not admits(node, STRANGER, *delete)
        assert ann.ask("$JS.API.STREAM.NAMES")["streams"] == ["S"]
        until(lambda: any(STRANGER in line and REFUSAL in line for line in node.log_text().splitlines()), "the log line")
        assert admits(node, LISTED, *delete)
        until(lambda: not ann.ask("$JS.API.STREAM.NAMES")["streams"], "the deletion by a listed host")
    assert "no_password" not in json.dumps(page(node, "/doctor"))
    assert node.stop() == 0


@pytest.mark.parametrize("config", {
    "token": "authorization { token: secret }",
    "no_auth_user": USERS + "no_auth_user: ann",
    "accounts": "accounts { A { users: [{ user: a, password: pw }] } }",
    "accounts_without_users": "accounts { A {} }",
    "system_user": SYSTEM,
    "operator": None,
    "callout": "authorization { users: [{ user: s, password: pw }], auth_callout { issuer: KEY, auth_users: [s] } }",
    "certificates": f'tls {{ {CERTIFICATE}, ca_file: "{CERTS}/ca.pem", verify: true }}',
}.items(), ids=lambda item: item[0])
def test_every_kind_of_login_closes_the_port(start, config):
    node = start(config=config[1].replace("KEY", Key("A").public) if config[1] else Operator().config())
    assert not admits(node, STRANGER) and admits(node, "127.0.0.2")


@pytest.mark.jetstream
def test_stored_accounts_close_the_port_without_a_user_in_the_file(start):
    node = start(config=SYSTEM + JOURNAL, jetstream=True)
    good(thebes("account", "add", "acme", "--server", node.url("sys", "pw")))
    (node.directory / "server.conf").write_text(node.text("", "accounts { SYS {} }\nsystem_account: SYS\n" + JOURNAL))
    assert not admits(node.again(), STRANGER)


def test_the_leaf_port_asks_the_same_stranger_for_a_login(start):
    port = free_port()
    start(config=USERS + f'leafnodes {{ listen: "{HERE}:{port}" }}')
    with socket.create_connection((HERE, port), 30, source_address=(STRANGER, 0)) as leaf, leaf.makefile("rb") as lines:
        leaf.sendall(b'CONNECT {"name":"stranger"}\r\n')
        assert b"Authorization Violation" in lines.read()


def test_listed_hosts_announce_others_and_strangers_do_not(start):
    node = start(listing("west.example"))
    assert not admits(node, STRANGER, announces=[STRANGER, ANNOUNCED])
    assert not any(admits(node, host) for host in (STRANGER, ANNOUNCED, NAMED))
    assert admits(node, LISTED, announces=[ANNOUNCED, "west2.example"])
    assert admits(node, ANNOUNCED) and admits(node, NAMED, name="north") and not admits(node, STRANGER)


def test_a_node_admits_the_host_that_another_node_of_its_cluster_has_reached(start):
    west = start(config="", name="west", host=LISTED)
    routes = cluster_of("east", 2)
    start(listing(LISTED, west.gateway_port), f"server_name: e1\n{USERS}{routes[0]}")
    second = start(config=f"server_name: e2\n{USERS}{routes[1]}")
    until(lambda: admits(second, LISTED), "the address from the route", pause=0.05)
    assert not admits(second, STRANGER)


def test_a_reload_ends_what_the_port_would_no_longer_admit(start):
    node = start(listing(LISTED), config="")
    assert "no_password" in json.dumps(page(node, "/doctor"))
    with Peer(node, STRANGER, announces=[STRANGER]) as early:
        assert early.error is None
        reload_with(node, node.text(listing(LISTED), USERS))
        assert early.ask() == "closed" and not admits(node, STRANGER)

    with Peer(node, LISTED, name="north", announces=[ANNOUNCED]) as listed:
        reload_with(node, node.text(listing(LISTED), USERS + "ping_max: 5"))
        assert listed.ask() is None and admits(node, ANNOUNCED)
        reload_with(node, node.text(listing(NAMED), USERS))
        assert listed.ask() == "closed"
    assert [admits(node, host) for host in (LISTED, ANNOUNCED, NAMED)] == [False, False, True]

    reload_with(node, node.text("authorization { user: mesh }", USERS))
    assert not admits(node, STRANGER, user="mesh")
    reload_with(node, node.text("authorization { user: mesh, password: secret }", USERS))
    assert admits(node, STRANGER, user="mesh", **{"pass": "secret"})
    assert node.stop() == 0


def test_a_certificate_is_a_login(start):
    node = start(f'tls {{ {CERTIFICATE}, timeout: 30, ca_file: "{CERTS}/ca.pem" }}')
    context = ssl.create_default_context(cafile=CERTS / "ca.pem")
    context.check_hostname = False

    def answer():
        plain = socket.create_connection((HERE, node.gateway_port), 30, source_address=(STRANGER, 0))
        with context.wrap_socket(plain) as secure, secure.makefile("rb") as lines:
            assert lines.readline().startswith(b"INFO")
            secure.sendall(b'CONNECT {"gateway":"west"}\r\nPING\r\n')
            return lines.readline().decode()

    with pytest.raises((ssl.SSLError, ConnectionError)):
        answer()
    context.load_cert_chain(CERTS / "client.pem", CERTS / "client-key.pem")
    assert "PONG" in answer()


async def test_a_listed_nats_server_needs_no_login(start, connect):
    west = start(name="west", host=LISTED, binary=BINARIES["nats"])
    east = start(listing(LISTED, west.gateway_port), host=LISTED)  # on one machine, the source is the destination
    joined([east], [west])
    clients = [await connect(node, user="ann", password="pw") for node in (east, west)]
    await settle(*clients)
    await settle(*reversed(clients))
    assert gatewayz(east)["inbound_gateways"]["west"][0]["connection"]["ip"] == LISTED
