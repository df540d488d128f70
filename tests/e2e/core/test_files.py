# SPDX-License-Identifier: Apache-2.0
"""Configuration files that nats-server and Thebes both accept, and the small settings among them."""
import json
import os
import socket
import ssl
import subprocess
import urllib.request
from pathlib import Path

import pytest

from support.harness import BUILD, ROOT, binary_under_test, free_port, until

pytestmark = pytest.mark.thebes
CERTS = ROOT / "tests/wire/certs"
FILES = f'cert_file: "{CERTS}/server.pem", key_file: "{CERTS}/server-key.pem"'


def check(path, tmp_path):
    """Returns the results of -t, by Thebes and by nats-server."""
    return [subprocess.run([*program, "-t", "-c", path], cwd=ROOT, env={**os.environ, "RESOLVER_DIR": f'"{tmp_path}/jwt"'}, capture_output=True, text=True)
            for program in ([binary_under_test(), "server"], [BUILD / "tools/bin/nats-server-2.15"])]


def test_both_servers_give_the_same_verdict(tmp_path):
    for path in sorted(Path(__file__).with_name("files").glob("*.conf")):
        ours, theirs = check(path, tmp_path)
        assert (ours.returncode, theirs.returncode) == (0, 0), (path.name, ours.stderr, theirs.stderr)
        assert path.stem != "warnings" or ours.stderr.count("warnings.conf:") == 3, ours.stderr
    for text in ["", "ping_interval: 30", 'cluster { listen: 6222, authorization { user: a, password: b, permissions { import: "a" } } }',
                 "cluster { listen: 6222, permissions { allow_responses: true } }", "ocsp { mode: sometimes }"]:
        (tmp_path / "wrong.conf").write_text(text)
        assert [done.returncode for done in check(tmp_path / "wrong.conf", tmp_path)] == [1, 1], text


def test_http_beside_https_and_the_rate_of_handshakes(make_server):
    plain, secure, context = free_port(), free_port(), ssl.create_default_context(cafile=CERTS / "ca.pem")
    server = make_server(config=f'http: "127.0.0.1:{plain}"\nhttps: "127.0.0.1:{secure}"\ntls {{ {FILES}, connection_rate_limit: 2 }}')
    for url in (f"http://127.0.0.1:{plain}/varz", f"https://localhost:{secure}/varz"):
        with urllib.request.urlopen(url, context=context) as answer:
            varz = json.load(answer)
        assert (varz["http_port"], varz["https_port"]) == (plain, secure)

    def first_answer(link):
        with link, link.makefile("rb") as lines:
            lines.readline()
            link.shutdown(socket.SHUT_WR)
            return lines.readline()

    answers = [first_answer(link) for link in [socket.create_connection(("127.0.0.1", server.port), timeout=60) for _ in range(100)]]
    throttled = b"-ERR 'Connection throttling is active. Please try again later.'\r\n"
    assert throttled not in answers[:2] and throttled in answers and "TLS rate limiting" in server.log_text()
    command = [BUILD / "tools/bin/nats", "--no-context", "-s", f"tls://localhost:{server.port}", "--tlsca", CERTS / "ca.pem", "pub", "a", "b"]
    until(lambda: subprocess.run(command, capture_output=True).returncode == 0, "a handshake in a later second", pause=0.5)
    assert server.stop() == 0
