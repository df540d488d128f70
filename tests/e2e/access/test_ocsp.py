# SPDX-License-Identifier: Apache-2.0
"""OCSP stapling. The test is the certificate authority and its responder; OpenSSL signs, and is the client."""
import base64
import http.server
import subprocess
import threading
import time
import urllib.parse

import pytest

from support.gateway_sites import Mesh, gatewayz, joined, listing
from support.harness import BUILD, binary_under_test, free_port, until
from support.leaf_sites import reconfigure
from support.replicas import trouble

pytestmark = pytest.mark.thebes


def openssl(*words, **how):
    return subprocess.run(["openssl", *map(str, words)], capture_output=True, check=True, **how).stdout


def der(tag, *parts):
    body = b"".join(parts)
    size = len(body).to_bytes(2, "big")
    return bytes([tag]) + (size[1:] if len(body) < 128 else b"\x81" + size[1:] if len(body) < 256 else b"\x82" + size) + body


def der_time(seconds):
    return der(0x18, time.strftime("%Y%m%d%H%M%SZ", time.gmtime(seconds)).encode())


class Authority(http.server.ThreadingHTTPServer):
    """Issues certificates with serial numbers below 128, and answers about them. `signer` None is an outage."""

    def __init__(self, directory):
        super().__init__(("127.0.0.1", 0), Responder)
        self.directory, self.serials, self.revoked = directory, {}, set()
        self.signer, self.lifetime, self.takes_post, self.seconds_ahead = "ca", 3600, True, 0
        openssl("req", "-x509", *self.new_key("ca"))

    def new_key(self, name):
        return ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}", "-keyout", self.directory / f"{name}.key",
                "-out", self.directory / f"{name}.pem"]

    def issue(self, name, *extensions):
        """Returns the keys of a tls map."""
        self.serials[name] = len(self.serials) + 1
        extensions = ["basicConstraints=CA:false", "subjectAltName=IP:127.0.0.1", f"authorityInfoAccess=OCSP;URI:http://127.0.0.1:{self.server_port}", *extensions]
        openssl("req", "-x509", *self.new_key(name), "-CA", self.directory / "ca.pem", "-CAkey", self.directory / "ca.key", "-set_serial", self.serials[name],
                *(word for extension in extensions for word in ("-addext", extension)))
        return f'cert_file: "{self.directory}/{name}.pem", key_file: "{self.directory}/{name}.key", ca_file: "{self.directory}/ca.pem"'

    def response(self, request, signer):
        certificate_id, now = request[8:], time.time() + self.seconds_ahead  # of a request with one certificate and no extensions
        is_revoked = request[-1] in {self.serials[name] for name in self.revoked}
        single = der(0x30, certificate_id, der(0xA1, der_time(now - 5)) if is_revoked else der(0x80), der_time(now), der(0xA0, der_time(now + self.lifetime)))
        name = der(0x30, der(0x31, der(0x30, bytes.fromhex("0603550403"), der(0x0C, signer.encode()))))
        data = der(0x30, der(0xA1, name), der_time(now), der(0x30, single))
        signature = openssl("dgst", "-sha256", "-sign", self.directory / f"{signer}.key", input=data)
        chain = b"" if signer == "ca" else der(0xA0, der(0x30, openssl("x509", "-in", self.directory / f"{signer}.pem", "-outform", "DER")))
        basic = der(0x30, data, bytes.fromhex("300a06082a8648ce3d040302"), der(0x03, b"\0", signature), chain)
        return der(0x30, der(0x0A, b"\0"), der(0xA0, der(0x30, bytes.fromhex("06092b0601050507300101"), der(0x04, basic))))


class Responder(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer(base64.b64decode(urllib.parse.unquote(self.path[1:])))

    def do_POST(self):
        request = self.rfile.read(int(self.headers["Content-Length"]))
        self.answer(request if self.server.takes_post else None)

    def answer(self, request):
        signer = self.server.signer
        body = self.server.response(request, signer) if request and signer else b""
        self.send_response(200 if body else 503)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture
def ca(tmp_path):
    authority = Authority(tmp_path)
    threading.Thread(target=authority.serve_forever, daemon=True).start()
    yield authority
    authority.shutdown()
    authority.server_close()


def stapled(server, asks=True):
    """Returns the status that the server staples, "none", or None if it serves no client."""
    done = subprocess.run(["openssl", "s_client", "-connect", f"127.0.0.1:{server.port}", "-ign_eof", *(["-status"] if asks else [])],
                          input="WRONG\r\n", capture_output=True, text=True, timeout=60)
    if "INFO {" not in done.stdout:
        return None
    return done.stdout.partition("Cert Status: ")[2].split("\n")[0] or "none"


def config(files, mode, more=""):
    return f'http: "127.0.0.1:-1"\ntls {{ {files}, handshake_first: true, timeout: 60 }}\nocsp {{ mode: {mode} }}\n{more}'


def test_only_a_verified_status_is_stapled_and_a_revocation_stops_the_server(make_server, ca):
    files = ca.issue("server")
    ca.issue("delegate", "extendedKeyUsage=OCSPSigning")
    ca.signer = "server"  # of the same authority, but no responder
    server = make_server(config=config(files, "always", "io_threads: 1"))
    assert (stapled(server), stapled(server, asks=False)) == (None, None)
    until(lambda: "signed neither" in trouble(server), "the refusal of the first response")
    assert stapled(server) is None
    ca.signer, ca.lifetime, ca.takes_post = "delegate", 4, False
    until(lambda: stapled(server) == "good" and trouble(server) is None, "a status", pause=0.2)
    ca.revoked.add("server")
    assert server.process.wait(timeout=60) == 1 and "is revoked" in server.log_text()


def test_the_clock_of_a_responder_may_be_ahead_by_the_allowed_skew(make_server, ca):
    files, ca.seconds_ahead = ca.issue("server"), 250
    by_default, strict = (make_server(config=config(files, f"always{more}")) for more in ("", ", allowed_clockskew: 0"))
    until(lambda: stapled(by_default) == "good", "a status", pause=0.2)
    until(lambda: "not valid yet" in trouble(strict), "the refusal of the response")


@pytest.mark.bulk
@pytest.mark.parametrize("binary", [None, BUILD / "tools/bin/nats-server-2.15"], ids=["thebes", "nats"])
def test_modes_outages_and_reloads(make_server, ca, binary):
    plain, marked, renewed = ca.issue("plain"), ca.issue("marked", "tlsfeature=status_request"), ca.issue("renewed", "tlsfeature=status_request")
    assert stapled(make_server(config=config(plain, "auto"), binary=binary)) == "none"
    assert stapled(make_server(config=config(marked, "never"), binary=binary)) == "none"
    server = make_server(config=config(marked, "auto"), binary=binary)
    assert stapled(server) == "good"
    ca.signer = None
    (server.directory / "server.conf").write_text(config(renewed, "auto"))
    server.reload()
    until(lambda: ("Can't restart OCSP" if binary else "Failed to reload") in server.log_text(), "the refusal of a certificate without a status")
    assert binary or stapled(server) == "good"
    ca.signer, ca.lifetime = "ca", 4
    ca.revoked.add("renewed")
    server.reload()
    until(lambda: stapled(server) == "revoked", "the status of the new certificate", pause=0.2)
    ca.signer = None
    until(lambda: stapled(server) is None, "the end of the last status", pause=0.2)
    assert server.stop() == 0


@pytest.mark.bulk
def test_a_node_without_a_good_status_gets_no_route(make_server, ca):
    ports = {name: free_port() for name in ("a", "b", "revoked", "silent")}
    files = {name: ca.issue(name, "tlsfeature=status_request") for name in ports}
    ca.revoked.add("revoked")

    def start(name, *dialed):
        routes = ", ".join(f'"nats://127.0.0.1:{ports[other]}"' for other in dialed)
        return make_server(config=f"""server_name: {name}\nocsp: {str(name != "silent").lower()}
            cluster {{ listen: "127.0.0.1:{ports[name]}", routes: [{routes}], tls {{ {files[name]} }} }}""")
    a, b, revoked = start("a", "silent"), start("b", "a"), start("revoked", "a")
    start("silent")
    until(lambda: "Route to node a is open" in b.log_text(), "the route between good nodes")
    until(lambda: "no good OCSP status" in revoked.log_text(), "the refusal of the node that dials")
    until(lambda: f"{ports['silent']}: the node has presented no good OCSP status" in a.log_text(), "the refusal of the node that is dialed")
    assert "node revoked is open" not in a.log_text() and "node silent is open" not in a.log_text()


@pytest.mark.bulk
def test_the_port_for_gateways_staples_and_clusters_still_join(make_server, ca):
    mesh, files = Mesh(make_server), {name: ca.issue(name) for name in ("east", "west", "renewed")}
    west = mesh.cluster("west", gateway=f"tls {{ {files['west']} }}", config="ocsp { mode: always }")
    east = mesh.cluster("east", gateway=f"tls {{ {files['east']} }}\n{listing(west)}", config="ocsp { mode: always }")
    joined(east, west)

    def status():
        words = "-connect", f"127.0.0.1:{west[0].gateway_port}", "-status", "-cert", ca.directory / "east.pem", "-key", ca.directory / "east.key"
        return openssl("s_client", *words, input=b"", timeout=60).decode()
    assert "Cert Status: good" in status()
    reconfigure(west[0], f"tls {{ {files['renewed']} }}")
    assert "Cert Status: good" in status() and f"Serial Number: {ca.serials['renewed']:02X}" in status()

    # nats-server accepts the status of this port, and demands one of the node that dials it back.
    old = mesh.cluster("old", "nats", gateway=f"tls {{ {ca.issue('old')} }}\n{listing(west)}", config="ocsp { mode: always }")[0]
    until(lambda: "west" in gatewayz(old)["outbound_gateways"] and "missing OCSP Staple" in old.log_text(), "one direction", pause=0.1)


@pytest.mark.parametrize("is_on", [True, False])
def test_a_tls_map_without_stapling_is_reported(tmp_path, ca, is_on):
    tls = f"port: -1, tls {{ {ca.issue('server')} }}"
    (tmp_path / "f.conf").write_text(f"ocsp: {str(is_on).lower()}\ngateway {{ name: east, {tls} }}\nleafnodes {{ {tls} }}\n")
    done = subprocess.run([binary_under_test(), "server", "-t", "-c", tmp_path / "f.conf"], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    assert [f"{title}.tls: ocsp does not apply" in done.stderr for title in ("gateway", "leafnodes")] == [False, is_on]
