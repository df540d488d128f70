#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""TLS for clients: INFO without encryption, then the handshake. The certificates in certs/ are only for tests.

    THEBES=build/dev/thebes python3 tests/wire/tls_test.py
"""
import json
import os
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import unittest

from run import Connection, Mismatch
from server import Server

BINARY = os.environ.get("THEBES", "build/dev/thebes")
CERTS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "certs")
DENIED = "-ERR 'Authorization Violation'"


def pem(name):
    return os.path.join(CERTS, name + ".pem")


def config(cert="server", **more):
    keys = {"cert_file": f"'{pem(cert)}'", "key_file": f"'{pem(cert + '-key')}'", "timeout": 60, **more}
    return "tls {\n" + "".join(f"  {key}: {value}\n" for key, value in keys.items()) + "}\n"


class Secure(Connection):
    """Reads INFO without encryption, then does the handshake."""

    def __init__(self, port, certificate=None, version=None):
        super().__init__(port)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(pem("ca"))
        if certificate:
            context.load_cert_chain(pem(certificate), pem(certificate + "-key"))
        if version:
            context.minimum_version = context.maximum_version = version
        self.socket = context.wrap_socket(self.socket, server_hostname="localhost")

    def subject(self):
        return dict(pair for part in self.socket.getpeercert()["subject"] for pair in part)["commonName"]


class SecureFirst(Connection):
    """Does the handshake, then reads INFO."""

    def __init__(self, port):
        context = ssl.create_default_context(cafile=pem("ca"))
        context.verify_flags = ssl.VERIFY_DEFAULT
        super().__init__(port, lambda plain: context.wrap_socket(plain, server_hostname="localhost"))


class TlsTest(unittest.TestCase):
    def setUp(self):
        self.tmp = tempfile.TemporaryDirectory()
        self.server = None
        self.connections = []

    def tearDown(self):
        for connection in self.connections:
            connection.close()
        if self.server:
            self.assertEqual(self.server.stop(), 0, self.server.log())
        self.tmp.cleanup()

    def start(self, text, flags=()):
        self.server = Server(BINARY, self.tmp.name, text, flags)
        return self.server

    def connect(self, kind=Secure, **how):
        connection = kind(self.server.port, **how)
        self.connections.append(connection)
        return connection

    def talk(self, connection):
        connection.send(b'CONNECT {"verbose":false}\r\nSUB foo 1\r\nPUB foo 5\r\nhello\r\nPING\r\n')
        self.assertEqual([connection.line() for _ in range(3)], ["MSG foo 1 5", "hello", "PONG"])

    def test_a_conversation(self):
        server = self.start(config())
        self.assertTrue(server.ports["nats"][0].startswith("tls://"))
        self.assertIn("TLS required for client connections", server.log())
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            connection = self.connect(version=version)
            self.assertTrue(connection.info["tls_required"])
            self.assertNotIn("tls_verify", connection.info)
            self.assertEqual(connection.subject(), "localhost")
            self.talk(connection)

    def test_by_flags(self):
        self.start("", flags=["--tls", "--tlscert", pem("server"), "--tlskey", pem("server-key")])
        self.talk(self.connect())

    def test_much_in_both_directions(self):
        self.start(config() + "max_payload: 8MB\n")
        a, b = self.connect(), self.connect()
        b.send(b'CONNECT {"verbose":false}\r\nSUB foo 1\r\nPING\r\n')
        self.assertEqual([b.any_line(), b.any_line()], ["PONG", "PING"])  # the server's first PING, so that it does not arrive later
        b.send(b"PONG\r\n")
        sizes = [0, 1, 100, 16384, 16385, 70000, 1000000, 3, 5000000, 12] + [50] * 5000
        bodies = [bytes((i * 7 + size) % 251 for i in range(min(size, 251))) * (size // 251 + 1) for size in sizes]
        out = b'CONNECT {"verbose":false}\r\n' + b"".join(
            b"PUB foo %d\r\n" % size + body[:size] + b"\r\n" for size, body in zip(sizes, bodies))
        sender = threading.Thread(target=a.send, args=(out,))
        sender.start()
        want = b"".join(b"MSG foo 1 %d\r\n" % size + body[:size] + b"\r\n" for size, body in zip(sizes, bodies))
        got = bytearray()
        while len(got) < len(want):
            piece = b.socket.recv(65536)
            self.assertTrue(piece)
            got += piece
        sender.join()
        self.assertTrue(bytes(got) == want)

    def test_the_end_is_said(self):
        self.start(config())
        connection = self.connect()
        connection.send(b"FOO\r\n")
        self.assertEqual(connection.line(), "-ERR 'Unknown Protocol Operation'")
        self.assertEqual(connection.socket.recv(100), b"")  # close_notify: without it this would raise

    def test_the_end_is_said_behind_what_the_peer_was_slow_to_take(self):
        server = self.start(config() + 'lame_duck_duration: "30s"\nlame_duck_grace_period: "10ms"\n')
        slow, fast = self.connect(), self.connect()
        slow.send(b'CONNECT {"verbose":false}\r\nSUB foo 1\r\nPING\r\n')
        self.assertEqual(slow.line(), "PONG")
        count, message = 32, b"PUB foo 262144\r\n" + b"x" * 262144 + b"\r\n"
        fast.send(message * count + b"PING\r\n")
        while fast.line() != "PONG":
            pass
        fast.close()
        server.signal(signal.SIGUSR2)
        server.wait_line("Entering lame duck mode")
        got = 0
        while piece := slow.socket.recv(65536):  # close_notify ends it; a plain end of the connection would raise
            got += len(piece)
        self.assertGreaterEqual(got, count * 262144)
        self.assertEqual(server.wait(), 0)

    def test_plain_words_are_no_handshake(self):
        server = self.start(config())
        connection = self.connect(Connection)
        connection.send(b'CONNECT {"verbose":false}\r\nPING\r\n')
        with self.assertRaises(Mismatch):  # possibly an alert, then the end
            while connection.line() != "EOF":
                pass
            raise Mismatch("EOF")
        server.wait_line("TLS handshake error")

    def test_silence_is_no_handshake(self):
        server = self.start(config(timeout="0.3"))
        connection = self.connect(Connection)
        self.assertEqual(connection.line(), "EOF")
        server.wait_line("TLS handshake timeout")

    def test_half_a_handshake(self):
        server = self.start(config(timeout="0.3"))
        connection = self.connect(Connection)
        connection.send(b"\x16\x03\x01\x02\x00\x01\x00")
        self.assertEqual(connection.line(), "EOF")
        server.wait_line("TLS handshake timeout")

    def test_old_versions(self):
        server = self.start(config(min_version='"1.3"'))
        with self.assertRaises((ssl.SSLError, ConnectionResetError)):
            self.connect(version=ssl.TLSVersion.TLSv1_2)
        server.wait_line("TLS handshake error")
        self.talk(self.connect(version=ssl.TLSVersion.TLSv1_3))

    def test_clients_show_certificates(self):
        server = self.start(config(ca_file=f"'{pem('ca')}'", verify="true"))
        connection = self.connect(certificate="client")
        self.assertTrue(connection.info["tls_verify"])
        self.talk(connection)
        for stranger in ("stranger", None):
            seen = len(server.lines)
            with self.assertRaises((ssl.SSLError, ConnectionResetError, BrokenPipeError, Mismatch)):
                refused = self.connect(certificate=stranger)
                refused.send(b"PING\r\n")
                if refused.line() == "EOF":
                    raise Mismatch("EOF")
            server.wait_line("TLS handshake error", seen)

    def login(self, connection, **credentials):
        connection.send(b"CONNECT %s\r\n" % json.dumps(credentials).encode())
        return connection.line()

    def test_the_certificate_selects_the_user(self):
        tls = config(ca_file=f"'{pem('ca')}'", verify_and_map="true")
        self.start(tls + 'authorization { users: [{user: admin}, {user: "cn = client", permissions: {publish: foo}}] }\n')
        connection = self.connect(certificate="client")
        self.assertTrue(connection.info["tls_verify"])
        self.assertEqual(self.login(connection, user="admin"), "+OK")
        connection.send(b"PUB bar 0\r\n\r\n")
        self.assertIn("Permissions Violation", connection.line())
        self.reload(tls + 'authorization { users: [{user: localhost, password: pw}, {user: "CN=client"}] }\n')
        self.assertEqual(self.login(self.connect(certificate="client")), DENIED)
        self.assertEqual(self.login(self.connect(certificate="client"), **{"pass": "pw"}), "+OK")

    def test_without_a_mapped_certificate_nobody_logs_in(self):
        server = self.start(config(ca_file=f"'{pem('ca')}'", verify_and_map="true") +
                            "allow_non_tls: true\nno_auth_user: admin\nauthorization { users: [{user: admin}] }\n")
        self.assertEqual(self.login(self.connect(certificate="client")), DENIED)
        server.wait_line('authentication error - Certificate "localhost" "CN=client"')
        self.assertEqual(self.login(self.connect(Connection), user="admin"), DENIED)
        silent = self.connect(Connection)
        silent.send(b"PING\r\n")
        self.assertEqual(silent.line(), DENIED)

    def test_reload_closes_sessions_whose_certificate_selects_another_user(self):
        users = "authorization { users: [{user: admin}, {user: localhost}] }\n"
        self.start(config(ca_file=f"'{pem('ca')}'", verify="true") + users)
        admin, mapped = self.connect(certificate="client"), self.connect(certificate="client")
        self.assertEqual([self.login(admin, user="admin"), self.login(mapped, user="localhost")], ["+OK", "+OK"])
        self.reload(config(ca_file=f"'{pem('ca')}'", verify_and_map="true") + users)
        self.assertEqual(admin.line(), DENIED)
        mapped.send(b"PING\r\n")
        self.assertEqual(mapped.line(), "PONG")

    def test_an_issuing_authority_without_its_root_is_enough(self):
        self.start(config(ca_file=f"'{pem('issuing')}'", verify="true"))
        self.talk(self.connect(certificate="issued"))

    def test_login_comes_after_the_handshake(self):
        self.start(config() + "authorization { user: a, password: b, timeout: 0.4 }\n")
        connection = self.connect()
        self.assertTrue(connection.info["auth_required"])
        self.assertEqual(connection.line(), "-ERR 'Authentication Timeout'")
        self.assertEqual(self.server.stop(), 0)
        self.start(config() + "authorization { user: a, password: b, timeout: 60 }\n")
        connection = self.connect()
        connection.send(b'CONNECT {"user":"a","pass":"b"}\r\n')
        self.assertEqual(connection.line(), "+OK")

    def test_plain_clients_beside(self):
        server = self.start(config() + "allow_non_tls: true\n")
        self.assertTrue(server.ports["nats"][0].startswith("nats://"))
        plain, secure = self.connect(Connection), self.connect()
        for connection in (plain, secure):
            self.assertTrue(connection.info["tls_available"])
            self.assertNotIn("tls_required", connection.info)
            self.talk(connection)

    def test_handshake_first_sends_nothing_unencrypted(self):
        server = self.start(config(handshake_first="true", timeout="0.3") + "max_connections: 1\n")
        with self.assertRaisesRegex(Mismatch, "not an INFO.*EOF"):
            self.connect(Connection)
        server.wait_line("TLS handshake timeout")
        self.reload(config(handshake_first="true") + "max_connections: 1\n")
        connection = self.connect(SecureFirst)
        self.assertTrue(connection.info["tls_required"])
        self.talk(connection)
        with self.assertRaisesRegex(Mismatch, "not an INFO.*maximum connections exceeded"):
            self.connect(Connection)

    def test_handshake_first_falls_back_to_info_for_a_silent_client(self):
        self.start(config(handshake_first='"1m"'))
        self.talk(self.connect(SecureFirst))
        self.reload(config(handshake_first='"auto"'))
        self.talk(self.connect())
        self.reload(config(handshake_first='"10ms"') + "allow_non_tls: true\n")
        self.talk(self.connect())
        self.talk(self.connect(Connection))

    def test_handshake_first_answers_a_plain_client_that_does_not_wait(self):
        self.start(config(handshake_first='"1m"') + "allow_non_tls: true\n")

        def ping(plain):
            plain.sendall(b"PING\r\n")
            return plain

        self.assertEqual(self.connect(Connection, wrap=ping).line(), "PONG")

    def test_a_proxy_before_the_server_speaks_tls(self):
        """Clients use TLS because INFO announces it, although the connection from the proxy to the server is plain."""
        server = self.start("tls {}\nallow_non_tls: true\n")
        connection = self.connect(Connection)
        self.assertTrue(connection.info["tls_available"])
        self.assertNotIn("tls_required", connection.info)
        self.talk(connection)
        self.assertIn("TLS available for client connections", server.log())

    def reload(self, text, line="Reloaded server configuration"):
        seen = len(self.server.lines)
        self.server.configure(text)
        self.server.signal(signal.SIGHUP)
        self.server.wait_line(line, seen)

    def test_reload_before_the_first_byte(self):
        both = config() + "allow_non_tls: true\n"
        server = self.start(both)
        silent = self.connect(Connection)
        self.reload("")
        silent.send(b"\x16")  # TLS is disabled now
        self.assertEqual(silent.line(), "-ERR 'Unknown Protocol Operation'")
        self.reload(both)
        silent = self.connect(Connection)
        self.reload(config())
        silent.send(b'CONNECT {"verbose":false}\r\nPING\r\n')  # only TLS is accepted now
        server.wait_line("TLS handshake error")

    def test_reload_of_the_certificate(self):
        self.start(config())
        before = self.connect()
        self.talk(before)
        self.reload(config("server2"))
        self.assertEqual(self.connect().subject(), "localhost again")
        before.send(b"PING\r\n")
        self.assertEqual(before.line(), "PONG")
        self.reload(config("nonexistent"),
                    r"Failed to reload server configuration: .*:\d+:\d+: tls\.cert_file: expected .*nonexistent.pem: not found")
        self.assertEqual(self.connect().subject(), "localhost again")

    def file(self, name, text):
        path = os.path.join(self.tmp.name, name)
        with open(path, "w") as f:
            f.write(text)
        return path

    def test_certificates_that_cannot_be_used(self):
        with open(pem("server")) as server, open(pem("ca")) as ca:
            chain = server.read() + ca.read()
        cases = {
            config("nonexistent"): r"tls\.cert_file: expected a certificate.*nonexistent.pem: not found",
            f"tls {{ cert_file: '{pem('server')}', key_file: '{pem('client-key')}' }}\n":
                r"tls\.key_file: expected the certificate's private key in PEM.*client-key.pem: error:",
            f"tls {{ cert_file: '{pem('server-key')}', key_file: '{pem('server-key')}' }}\n":
                r"tls\.cert_file: expected a certificate and its chain in PEM.*server-key.pem: error:",
            config(ca_file=f"'{pem('server-key')}'"): r"tls\.ca_file: expected certificates of authorities in PEM.*error:",
            config(ca_file=f"'{self.file('void', '')}'"): r"tls\.ca_file: expected .*void: the file is empty",
            f"tls {{ cert_file: '{self.file('empty', '')}', key_file: '{pem('server-key')}' }}\n":
                r"tls\.cert_file: expected .*empty: the file is empty",
            f"tls {{ cert_file: '{self.file('half', chain[:-200])}', key_file: '{pem('server-key')}' }}\n":
                r"tls\.cert_file: expected .*half: error:",
            config(ca_file=f"'{self.file('halves', chain[:-200])}'"):
                r"tls\.ca_file: expected .*halves: error:",
        }
        for text, wanted in cases.items():
            with self.subTest(wanted):
                server = Server(BINARY, self.tmp.name, text, wait=False)
                self.assertEqual(server.wait(), 1)
                self.assertRegex(server.log(), r":\d+:\d+: " + wanted)
                tested = subprocess.run([BINARY, "server", "-t", "-c", self.file("tested.conf", text)], capture_output=True, text=True)
                self.assertEqual(tested.returncode, 1)
                self.assertRegex(tested.stderr, r"tested\.conf:\d+:\d+: " + wanted)

    def test_a_slow_reader(self):
        self.start(config() + "max_pending: 2MB\n")
        slow, fast = self.connect(), self.connect()
        slow.send(b'CONNECT {"verbose":false}\r\nSUB foo 1\r\nPING\r\n')
        self.assertEqual(slow.line(), "PONG")
        message = b"PUB foo 65536\r\n" + b"x" * 65536 + b"\r\n"
        while "Slow Consumer Detected" not in self.server.log():
            fast.send(message * 16 + b"PING\r\n")
            while fast.line() != "PONG":
                pass

    def test_varz(self):
        server = self.start(config(), flags=["-m", "-1"])
        port = int(server.ports["monitoring"][0].rsplit(":", 1)[1])
        with socket.create_connection(("127.0.0.1", port), timeout=60) as s:
            s.sendall(b"GET /varz HTTP/1.0\r\n\r\n")
            text = b"".join(iter(lambda: s.recv(65536), b""))
        self.assertTrue(json.loads(text.split(b"\r\n\r\n", 1)[1])["tls_required"])


if __name__ == "__main__":
    sys.exit(unittest.main())
