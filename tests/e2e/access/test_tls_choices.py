# SPDX-License-Identifier: Apache-2.0
"""Several certificates, cipher suites, curves and pinned keys."""
import hashlib
import socket
import ssl
import subprocess

import pytest

from support.harness import ROOT, until

CERTS = ROOT / "tests/wire/certs"


def files(name):
    return f'cert_file: "{CERTS}/{name}.pem", key_file: "{CERTS}/{name}-key.pem"'


def tls(settings):
    return f"tls {{ handshake_first: true\n{settings} }}"


def client(name=None, version=None, ciphers=None, curve=None):
    context = ssl.create_default_context(cafile=CERTS / "ca.pem")
    context.load_verify_locations(CERTS / "elsewhere.pem")
    context.check_hostname = False
    if name:
        context.load_cert_chain(CERTS / f"{name}.pem", CERTS / f"{name}-key.pem")
    if version:
        context.maximum_version = version
    if ciphers:
        context.set_ciphers(ciphers)
    if curve:
        context.set_ecdh_curve(curve)
    return context


def session(server, context, host=None):
    """Returns the socket after a PING was answered, or None if the server refuses the client."""
    try:
        link = context.wrap_socket(socket.create_connection(("127.0.0.1", server.port), timeout=60), server_hostname=host)
        with link.makefile("rb") as lines:
            if not lines.readline():
                return link.close()
            link.sendall(b'CONNECT {"verbose":false}\r\nPING\r\n')
            assert lines.readline() == b"PONG\r\n"
        return link
    except (ssl.SSLError, ConnectionError):
        return None


def test_a_client_gets_the_certificate_for_its_name(make_server):
    server = make_server(config=tls(f"certs: [ {{ {files('server')} }}, {{ {files('elsewhere')} }} ]"))
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        for host, shown in (("broker.example", "broker.example"), ("localhost", "localhost"), ("unknown.example", "localhost"), (None, "localhost")):
            with session(server, client(version=version), host) as link:
                assert link.getpeercert()["subjectAltName"][0] == ("DNS", shown)


def test_ciphers_and_curves(make_server):
    server = make_server(config=tls(f"""{files('server')}, curve_preferences: [X25519MLKEM768, CurveP384, CurveP256]
        cipher_suites: [TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305, TLS_ECDHE_ECDSA_WITH_RC4_128_SHA, TLS_AES_128_GCM_SHA256]"""))
    with session(server, client(version=ssl.TLSVersion.TLSv1_2)) as link:
        assert link.cipher()[0] == "ECDHE-ECDSA-CHACHA20-POLY1305"
    assert not session(server, client(version=ssl.TLSVersion.TLSv1_2, ciphers="ECDHE+AESGCM"))
    session(server, client(curve="secp384r1")).close()
    assert not session(server, client(curve="secp521r1"))


@pytest.mark.thebes
def test_an_optional_certificate_is_verified_if_there_is_one(make_server):
    settings = f'{files("server")}, ca_file: "{CERTS}/ca.pem", verify: '
    server = make_server(config=tls(settings + "optional"))
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        session(server, client(version=version)).close()
        session(server, client("client", version)).close()
        assert not session(server, client("stranger", version))
    (server.directory / "server.conf").write_text(tls(settings + "false"))
    server.reload()
    until(lambda: "Reloaded: tls.verify = false" in server.log_text(), "the reload")
    session(server, client("stranger")).close()

    by_flag = make_server("--tlsverify=optional", config=tls(settings + "true"))
    session(by_flag, client()).close()
    assert not session(by_flag, client("stranger"))


def pin(name):
    key = subprocess.check_output(["openssl", "pkey", "-in", CERTS / f"{name}-key.pem", "-pubout", "-outform", "DER"])
    return hashlib.sha256(key).hexdigest()


def test_only_pinned_keys_connect_and_stay(make_server):
    def pinned(*names):
        return tls(f'{files("server")}, ca_file: "{CERTS}/ca.pem", verify: true, pinned_certs: {[pin(name).upper() for name in names]}')

    server = make_server(config=pinned("client", "server2"))
    assert not session(server, client("server"))
    until(lambda: "not in pinned_certs" in server.log_text(), "the reason in the log")
    with session(server, client("client")) as dropped, session(server, client("server2")) as kept:
        (server.directory / "server.conf").write_text(pinned("server2"))
        server.reload()
        assert b"Authorization Violation" in dropped.makefile("rb").read()
        kept.sendall(b"PING\r\n")
        assert b"PONG\r\n" in kept.makefile("rb")


@pytest.mark.parametrize("settings, message", [
    (f"{files('server')}, cipher_suites: [TLS_FAST]", "unrecognized cipher TLS_FAST"),
    (f"{files('server')}, curve_preferences: [P256]", "unrecognized curve preference P256"),
    (f"{files('server')}, pinned_certs: [abcd]", "tls.pinned_certs: expected SHA-256 digests"),
    (f"{files('server')}, certs: [ {{ {files('server')} }} ]", "not both"),
    (f'certs: [ {{ cert_file: "{CERTS}/server.pem" }} ]', "expected an array of maps with cert_file and key_file"),
    (f'certs: [ {{ {files("server")} }}, {{ cert_file: "{CERTS}/client.pem", key_file: "{CERTS}/server-key.pem" }} ]', "entry 2"),
])
def test_wrong_settings_are_named(server, tmp_path, settings, message):
    (tmp_path / "wrong.conf").write_text(tls(settings))
    done = subprocess.run([server.binary, "server", "-t", "-c", tmp_path / "wrong.conf"], capture_output=True, text=True)
    assert done.returncode == 1 and message in done.stderr
