# SPDX-License-Identifier: Apache-2.0
"""Certificates and logins that are withdrawn: at the handshake, in resumed sessions, and on open connections of every kind."""
import contextlib
import socket
import ssl
import subprocess
import time
import urllib.request

import pytest

from support.authority import DAY, Authority
from support.gateway_sites import gatewayz
from support.harness import binary_under_test, free_port, until
from support.leaf_sites import leafs, logged, page
from support.tenants import reload_with

pytestmark = pytest.mark.thebes
VERSIONS = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
HEAD = 'http: "127.0.0.1:-1"\njournal { slot_size: 1MB, slot_count: 4 }\n'
LOGIN = b'CONNECT {"verbose":false}\r\nPING\r\n'
UPGRADE = b"GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
PAGE = b"GET /api/v1/nothing HTTP/1.1\r\nHost: localhost\r\n\r\n", b"}"


def frame(text):
    return bytes([0x82, 0x80 | len(text), 0, 0, 0, 0]) + text


# What a client sends and expects at each port: to log in, and last to see that it is still served.
TALKS = {"client": [(LOGIN, b"PONG\r\n"), (b"PING\r\n", b"PONG\r\n")],
         "websocket": [(UPGRADE, b"INFO"), (frame(LOGIN), b"PONG\r\n"), (frame(b"PING\r\n"), b"PONG\r\n")],
         "mqtt": [(b"\x10\x0c\0\x04MQTT\x04\x02\0\0\0\0", b"\x20\x02\0\0"), (b"\xc0\0", b"\xd0\0")],
         "web": [PAGE]}


def answers(link, question, answer):
    got = b""
    with contextlib.suppress(ssl.SSLError, ConnectionError):
        link.sendall(question)
        while answer not in got and (more := link.recv(65536)):
            got += more
    return answer in got


class Site:
    """Two trusted authorities, and the files of tls maps."""

    def __init__(self, directory, make_server):
        self.directory, self.make_server, self.links = directory, make_server, contextlib.ExitStack()
        self.ca, self.other = Authority(directory), Authority(directory, "other")
        self.ca.issue("server")
        self.ca.issue("kept")
        self.other.issue("lost")
        self.ports = {name: free_port() for name in TALKS}
        self.write(trusted=self.ca.pem() + self.other.pem(), lists=self.ca.revoke())

    def write(self, **files):
        for name, content in files.items():
            (self.directory / name).write_bytes(content)

    def tls(self, own="server", more="", trusted="trusted", lists="lists"):
        at = self.directory
        crl = f'crl_file: "{at}/{lists}"' if lists else ""
        return f'tls {{ cert_file: "{at}/{own}.pem", key_file: "{at}/{own}.key", ca_file: "{at}/{trusted}"\n{crl}\n{more} }}'

    def config(self, more="", **options):
        tls = self.tls(more=f"verify: true\n{more}", **options)
        at = {name: f'listen: "127.0.0.1:{port}"' for name, port in self.ports.items()}
        return f"""{HEAD}{tls[:-1]}\ntimeout: 60, handshake_first: true }}
            websocket {{ {at["websocket"]}, handshake_timeout: "60s", {tls} }}
            mqtt {{ {at["mqtt"]}, {tls} }}
            web {{ {at["web"]}, {tls} }}"""

    def start(self, **options):
        self.server = self.make_server(config=self.config(**options), jetstream=True)
        self.ports["client"] = self.server.port
        return self.server

    def context(self, name, version=VERSIONS[1]):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, version
        context.load_cert_chain(self.directory / f"{name}.pem", self.directory / f"{name}.key")
        return context

    def connect(self, port):
        return self.links.enter_context(socket.create_connection(("127.0.0.1", self.ports[port]), timeout=60))

    def log_in(self, port, who, session=None):
        """Returns the connection, or None if it is refused. `who` is a name or a context."""
        try:
            link = self.links.enter_context((self.context(who) if isinstance(who, str) else who).wrap_socket(self.connect(port), session=session))
        except (ssl.SSLError, ConnectionError):
            return None
        return link if all(answers(link, *talk) for talk in TALKS[port]) else None

    def withdraw(self, way):
        """Ends the trust in the certificate "lost". Returns further settings for the tls map, and the reason that is logged."""
        if way == "revoked":
            self.write(lists=self.ca.revoke() + self.other.revoke("lost"))
            return "", "certificate revoked"
        if way == "authority":
            self.write(trusted=self.ca.pem())
            return "", "certificate verify failed"
        return f'pinned_certs: ["{self.ca.pin("kept")}"]', "not in pinned_certs"

    def check(self, config):
        self.write(checked=config.encode())
        return subprocess.run([binary_under_test(), "server", "-t", "-c", self.directory / "checked"], capture_output=True, text=True)


@pytest.fixture
def site(tmp_path, make_server):
    (tmp_path / "site").mkdir()
    made = Site(tmp_path / "site", make_server)
    with made.links:
        yield made


def lines(server, *words):
    return [line for line in server.log_text().splitlines() if all(word in line for word in words)]


def findings(server, check):
    return {f["details"]["listener"]: f for f in page(server, "/doctor")["findings"] if f["check"] == check}


# ---- clients ----

@pytest.mark.parametrize("way", ["revoked", "authority", "unpinned"])
def test_a_reload_closes_and_refuses_a_withdrawn_certificate_at_every_port(site, way):
    server = site.start()
    devices = [(port, site.context("lost", version)) for port in TALKS for version in VERSIONS]
    lost = [site.log_in(port, context) for port, context in devices]
    kept = {port: site.log_in(port, "kept") for port in TALKS}
    sessions = [link.session for link in lost]
    more, reason = site.withdraw(way)
    reload_with(server, site.config(more))
    until(lambda: len(lines(server, "closed after the reload", reason, 'subject "CN=lost", serial number 01')) == len(lost), "a line for each connection")
    for (port, context), link, session in zip(devices, lost, sessions):
        assert not answers(link, *TALKS[port][-1]), port
        assert not site.log_in(port, context) and not site.log_in(port, context, session), port
        assert answers(kept[port], *TALKS[port][-1]) and site.log_in(port, "kept"), port
    until(lambda: len(lines(server, "TLS handshake error", reason, 'subject "CN=lost"')) == 2 * len(lost), "a line for each handshake")


def test_a_handshake_that_spans_a_reload_is_checked_with_the_new_lists(site):
    server = site.start()
    plain, received, sent = site.connect("client"), ssl.MemoryBIO(), ssl.MemoryBIO()
    link = site.context("lost").wrap_bio(received, sent)
    while True:
        with contextlib.suppress(ssl.SSLWantReadError):
            link.do_handshake()
            break
        plain.sendall(sent.read())
        received.write(plain.recv(65536))
    site.withdraw("revoked")
    reload_with(server, site.config())
    plain.sendall(sent.read())  # the certificate
    logged(server, 'TLS handshake error: certificate verify failed: certificate revoked; subject "CN=lost"')


def test_a_session_is_resumed_only_at_its_port_and_until_its_certificate_expires(site):
    server = site.start()
    issuing = Authority(site.directory, "issuing", site.ca)

    def twice(port, context):
        first = site.log_in(port, context)
        second = first and site.log_in(port, context, first.session)
        return second and site.log_in(port, context, second.session)

    issuing.issue("device")
    for version in VERSIONS:
        context = site.context("device", version)
        assert all(twice(port, context).session_reused for port in TALKS)
        assert not site.log_in("mqtt", context, site.log_in("client", context).session).session_reused
    for life in 3, 12, 60:  # the first that this machine can use
        expiry = int(time.time()) + life
        issuing.issue("device", expiry)
        devices = [(port, site.context("device", version)) for port in TALKS for version in VERSIONS]
        links = [twice(port, context) for port, context in devices]
        if all(links):
            break
    until(lambda: time.time() > expiry + 1, "the expiry", seconds=life + 60, pause=0.1)
    for (port, context), link in zip(devices, links):
        assert not site.log_in(port, context, link.session), port
    logged(server, 'certificate has expired; subject "CN=device"')
    reload_with(server, site.config())
    until(lambda: len(lines(server, "closed after the reload", "certificate has expired")) >= 3 * len(links), "the end of the connections")
    assert not any(answers(link, *TALKS[port][-1]) for (port, _), link in zip(devices, links))


def test_lists_of_several_authorities_and_forms(site):
    issuing, twin = Authority(site.directory, "issuing", site.ca), Authority(site.directory, "twin", subject="ca")
    below = Authority(site.directory, "below", issuing)
    for authority, name in (issuing, "first"), (issuing, "second"), (below, "deep"), (twin, "stranger"), (twin, "namesake"):
        authority.issue(name)
    server = site.start()
    connected = site.log_in("client", "kept")

    def admitted(lists, *authorities):
        site.write(lists=lists, trusted=b"".join(authority.pem() for authority in (site.ca, site.other, twin, *authorities)))
        reload_with(server, site.config())
        return {name for name in ("kept", "lost", "first", "second", "deep", "namesake") if site.log_in("client", name)}

    assert admitted(site.other.revoke("lost", form="DER") + issuing.revoke("first", form="DER")) == {"kept", "second", "deep", "namesake"}
    assert lines(server, '"CN=issuing" is from an authority that is not in ca_file')
    assert admitted(twin.revoke("namesake")) == {"kept", "lost", "first", "second", "deep"}  # "kept" has the same issuer's name and serial number
    for configured in (), (issuing, below):
        assert admitted(site.ca.revoke(*([] if configured else ["issuing"])), *configured) == {"kept", "lost", "namesake"}
    assert lines(server, 'certificate revoked, at the authority "CN=issuing"; subject "CN=deep"')
    site.ca.openssl("req", "-x509", "-key", "ca.key", "-subj", "/CN=ca", "-out", "ca.pem")  # renews the authority
    assert "kept" in admitted(site.ca.revoke()) and answers(connected, *TALKS["client"][-1])


def test_an_outdated_list_applies_and_is_reported(site):
    site.write(lists=site.ca.revoke() + site.other.revoke("lost", due_in=-DAY))
    done = site.check("jetstream {}\n" + site.config())
    assert done.returncode == 0 and 'mqtt.tls.crl_file: the list of "CN=other" is past its next update' in done.stderr
    server = site.start()
    site.other.issue("good")
    assert site.log_in("client", "good") and not site.log_in("client", "lost")
    assert set(findings(server, "crl_outdated")) == set(TALKS)
    with urllib.request.urlopen(server.monitoring + "/metrics", timeout=30) as metrics:
        assert b'crl_next_update_time_seconds{listener="mqtt"}' in metrics.read()
    site.write(lists=site.other.revoke())
    reload_with(server, site.config())
    assert not findings(server, "crl_outdated")


def test_lists_that_cannot_be_used_are_named(site):
    good, der = site.ca.revoke(), site.ca.revoke(form="DER")
    for content, reason in ((b"", "the file is empty"), (good + good[:100], "list 2 is damaged"), (der + der[:-1], "list 2 is damaged"), (b"<html>", "list 1 is damaged"),
                            (site.ca.pem(), "BEGIN X509 CRL"), (Authority(site.directory, "twin", subject="ca").revoke(), '"CN=ca" is not signed by the authority')):
        site.write(lists=content)
        done = site.check(site.tls(more="verify: true"))
        assert done.returncode == 1 and "tls.crl_file: expected certificate revocation lists" in done.stderr and reason in done.stderr, done.stderr
    site.write(lists=good)
    assert "tls.crl_file: has no effect without verify" in site.check(site.tls()).stderr


def test_every_list_of_a_joined_file_applies(site):
    own, own_der = site.ca.revoke(), site.ca.revoke(form="DER")
    pem, der = site.other.revoke("lost"), site.other.revoke(form="DER")
    text, bom = site.other.openssl("crl", "-in", "last.crl", "-text"), b"\xef\xbb\xbf"
    server = site.start()
    for content in (own + der, der + own, own.strip() + der, own.strip() + pem.strip(), own_der + pem, own + der + own,
                    own_der + b"\r\n" + der + b"\n", (bom + own + bom + pem).replace(b"\n", b"\r\n"), own + text,
                    own + b"# the other one" + pem, own + b"# the other one" + der, own + pem.replace(b"\n", b"\n  "),
                    b"".join(b"# " + line for line in own.splitlines(True)) + pem):
        site.write(lists=content)
        reload_with(server, site.config())
        assert site.log_in("client", "kept") and not site.log_in("client", "lost"), content
    assert not lines(server, "crl_file")


def test_parts_that_are_no_list_are_reported(site):
    own, error = site.ca.revoke(), b'{"errors":["unavailable"]}\n'
    pem, der = site.other.revoke("lost"), site.other.revoke(form="DER")
    dump = site.other.openssl("crl", "-in", "last.crl", "-text", "-noout")
    line = own.count(b"\n") + 1
    for rest in error, error + pem, dump, dump + own, site.ca.pem(), b"\0\0":
        site.write(lists=own + rest)
        done = site.check(site.tls(more="verify: true"))
        assert done.returncode == 0, done.stderr
        assert f"tls.crl_file: ignores 1 part that is no revocation list, from line {line} on" in done.stderr, rest
    for rest in der[:-1], der[1:], der[:-20] + pem, pem[:100] + pem, pem[:100] + der, pem[30:], pem.decode().encode("utf-16"):
        site.write(lists=own + rest)
        done = site.check(site.tls(more="verify: true"))
        assert done.returncode == 1 and "tls.crl_file: expected certificate revocation lists" in done.stderr, rest

    site.write(lists=own + error)
    server = site.start()
    assert len(lines(server, "tls.crl_file: ignores 1 part")) == len(TALKS)
    site.write(lists=error + pem + error)
    reload_with(server, site.config())
    assert len(lines(server, "tls.crl_file: ignores 2 parts")) == len(TALKS) and not site.log_in("client", "lost")


def test_ignored_parts_of_ca_file_that_weaken_revocation_are_reported(site):
    site.write(trusted=site.ca.pem() + site.ca.revoke())
    assert "the revocation lists in ca_file have no effect" in site.check(site.tls(more="verify: true", lists="")).stderr
    site.write(trusted=site.ca.pem() + (site.directory / "lists").read_bytes() + site.other.revoke("lost"))
    assert "crl_file: lacks 1 of the revocation lists in ca_file" in site.check(site.tls(more="verify: true")).stderr
    site.write(trusted=site.ca.pem() + site.other.openssl("x509", "-in", "other.pem", "-outform", "DER"))
    done = site.check(site.tls(more="verify: true"))
    assert done.returncode == 0 and "1 of the certificates in ca_file cannot be read" in done.stderr


def test_a_subject_cannot_begin_another_line_of_the_log(site):
    Authority(site.directory, "unknown").issue("forger", subject="x\n[1] forged")
    server = site.start()
    assert not site.log_in("web", "forger")
    until(lambda: lines(server, "web.tls - TLS handshake error", 'subject "CN=x\\0A[1] forged"'), "the refusal")


def test_monitoring_over_https_needs_no_certificate_beside_pins(site):
    port = free_port()
    site.make_server(config=f'https: "127.0.0.1:{port}"\n' + site.tls(more=f'verify: true, pinned_certs: ["{site.ca.pin("kept")}"]'))
    with urllib.request.urlopen(f"https://127.0.0.1:{port}/healthz", timeout=30, context=ssl.create_default_context(cafile=site.directory / "ca.pem")) as answer:
        assert answer.status == 200


# ---- other servers ----

def two_ports():
    return free_port(), free_port()


def listens(kind, name, port, settings):
    block = {"route": "cluster { name: c", "gateway": f"gateway {{ name: {name}", "leaf": "leafnodes { no_advertise: true"}[kind]
    return f'{HEAD}server_name: {name}\n{block}, listen: "127.0.0.1:{port}"\n{settings} }}'


def dials(kind, own_ports, port, settings, login="", remote=""):
    """Listens at the first of its ports, and advertises the second, so that the other side cannot dial back."""
    url = f'"nats://{login}127.0.0.1:{port}"'
    if kind == "leaf":
        return f'{HEAD}server_name: dialer\nleafnodes {{ reconnect: "100ms", remotes: [{{ url: {url}, {settings} }}] }}'
    peers = f"routes: [{url}]" if kind == "route" else f"gateways: [{{ name: acceptor, url: {url}, {remote} }}]"
    return listens(kind, "dialer", own_ports[0], f'advertise: "127.0.0.1:{own_ports[1]}"\n{peers}\n{settings}')


def links_of(server, kind):
    if kind == "gateway":
        report = gatewayz(server)
        return len(report["inbound_gateways"]) + len(report["outbound_gateways"])
    return len(leafs(server)) if kind == "leaf" else page(server, "/routez")["num_routes"]


def linked(kind, count, *servers):
    until(lambda: all(links_of(server, kind) == count for server in servers), f"{count} of {kind}", pause=0.02)


@pytest.mark.parametrize("way", ["revoked", pytest.param("authority", marks=pytest.mark.bulk), "unpinned"])
@pytest.mark.parametrize("kind, side", [(kind, side) for kind in ("route", "gateway", "leaf") for side in ("acceptor", "dialer")] + [("gateway", "entry")])
def test_a_reload_closes_the_link_of_a_withdrawn_certificate(site, kind, side, way):
    port, own_ports = free_port(), two_ports()
    site.write(both=site.ca.pem() + site.other.pem())
    common = "timeout: 60, verify: true\n"
    peer = site.tls("lost", common, "both", None)

    def config(more="", lists=None):
        tls = site.tls(more=common + more, lists=lists)
        if side == "acceptor":
            return listens(kind, "acceptor", port, tls)
        return dials(kind, own_ports, port, site.tls(more=common, trusted="both", lists=None), remote=tls) if side == "entry" else dials(kind, own_ports, port, tls)

    server = site.make_server(config=config())
    other = site.make_server(config=dials(kind, own_ports, port, peer) if side == "acceptor" else listens(kind, "acceptor", port, peer))
    linked(kind, 1, server, other)
    reload_with(server, config(lists="lists"))
    assert links_of(server, kind) == 1 and not lines(server, "closed")
    more, reason = site.withdraw(way)
    reload_with(server, config(more, "lists"))
    until(lambda: lines(server, "closed after the reload", reason, 'subject "CN=lost"'), "the end of the link")
    until(lambda: lines(server, "handshake", reason, 'subject "CN=lost"'), "the refusal of the next attempt", pause=0.02)
    linked(kind, 0, server)


@pytest.mark.parametrize("kind, side", [("route", "acceptor"), ("route", "dialer"), ("gateway", "acceptor"), ("gateway", "dialer"), ("leaf", "acceptor")])
@pytest.mark.parametrize("changed", ["user: u, password: new", pytest.param("user: v, password: old", marks=pytest.mark.bulk)])
def test_a_link_ends_with_its_login(site, kind, side, changed):
    port, own_ports = free_port(), two_ports()

    def config(of, login):
        settings = f"authorization {{ {login}, timeout: 60 }}"
        if of == "acceptor":
            return listens(kind, of, port, settings)
        return dials(kind, own_ports, port, "", "u:old@") if kind == "leaf" else dials(kind, own_ports, port, settings)

    servers = {of: site.make_server(config=config(of, "user: u, password: old")) for of in ("acceptor", "dialer")}
    linked(kind, 1, *servers.values())
    reload_with(servers[side], config(side, "user: u, password: old"))
    assert links_of(servers[side], kind) == 1 and not lines(servers[side], "closed")
    reload_with(servers[side], config(side, changed))
    linked(kind, 0, *servers.values())
    if kind != "leaf":
        other = "dialer" if side == "acceptor" else "acceptor"
        reload_with(servers[other], config(other, changed))
        linked(kind, 1, *servers.values())


@pytest.mark.parametrize("kind, password", [("route", ""), ("route", "password: pw"), ("gateway", ""), ("gateway", "password: pw")])
def test_verify_and_map_admits_only_the_named_server_also_after_a_reload(site, kind, password):
    port = free_port()

    def config(user):
        return listens(kind, "acceptor", port, f'authorization {{ user: "{user}", {password}\ntimeout: 60 }}\n' + site.tls(more="timeout: 60, verify_and_map: true"))

    server = site.make_server(config=config("CN=kept"))
    assert bool(lines(server, "[WRN]", "this node's certificate does not name")) == (kind == "route")
    login = "CN=kept:pw@" if password else ""
    named = site.make_server(config=dials(kind, two_ports(), port, site.tls("kept", "timeout: 60"), login))
    linked(kind, 1, server)
    named.end()
    linked(kind, 0, server)
    stranger = site.make_server(config=dials(kind, two_ports(), port, site.tls("lost", "timeout: 60"), login))
    logged(stranger, 'does not name the user of cluster.authorization (verify_and_map); subject "CN=lost"' if kind == "route" else "Authorization Violation")
    stranger.end()
    named.start()
    linked(kind, 1, server)
    reload_with(server, config("CN=another"))
    linked(kind, 0, server)


def test_verify_and_map_without_a_user_admits_no_node_and_warns(site):
    port = free_port()
    server = site.make_server(config=listens("route", "acceptor", port, site.tls(more="timeout: 60, verify_and_map: true")))
    assert lines(server, "[WRN]", "cluster.tls.verify_and_map: no node can join")
    logged(site.make_server(config=dials("route", two_ports(), port, site.tls("kept", "timeout: 60"))), "admits no node without a user")


# ---- ports that are not served ----

def test_a_wrong_key_of_the_mqtt_port_is_named_by_the_reload_the_test_and_the_doctor(site):
    site.ca.issue("mqtt")
    config = f'{HEAD}jetstream {{}}\nmqtt {{ listen: "127.0.0.1:-1", {site.tls("mqtt", lists=None)} }}'
    server = site.make_server(config=config, jetstream=True)
    key = (site.directory / "mqtt.key").read_bytes()
    site.write(**{"mqtt.key": (site.directory / "kept.key").read_bytes()})
    server.reload()
    until(lambda: lines(server, "Failed to reload", "MQTT would not be served", "mqtt.tls.key_file"), "the reason")
    done = site.check(config)
    assert done.returncode == 1 and "MQTT is not served" in done.stderr and "mqtt.tls.key_file" in done.stderr
    found = findings(server.again(), "port_not_served")["mqtt"]
    assert found["severity"] == "critical" and "mqtt.tls.key_file" in found["remedy"]
    site.write(**{"mqtt.key": key})
    server.reload()
    logged(server, "its port opens only at the next start")
    assert not findings(server.again(), "port_not_served") and "mqtt.listen" not in server.log_text()


def test_addresses_that_are_taken_are_reported(site):
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        mqtt, web = (f'listen: "127.0.0.1:{held.getsockname()[1]}"' for held in (first, second))
        found = findings(site.make_server(config=f"{HEAD}mqtt {{ {mqtt} }}\nweb {{ {web}, optional: true }}", jetstream=True), "port_not_served")
    assert {port: f["severity"] for port, f in found.items() if "in use" in f["summary"]} == {"mqtt": "critical", "web": "warning"}
    done = site.check("jetstream {}\nport: 1883\nmqtt { port: 1883 }")
    assert done.returncode == 1 and "in use by another port of this server" in done.stderr
