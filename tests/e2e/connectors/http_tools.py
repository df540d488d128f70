# SPDX-License-Identifier: Apache-2.0
"""A receiver of webhooks that keeps its connections, and a real proxy."""
import http.server
import re
import shutil
import socket
import ssl
import threading

import pytest

from connectors.connector_tools import CERTS, Counterpart
from support.harness import free_port

PROXY_USER, PROXY_PASSWORD = "office", "pforte-0815"
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


def proxy_variables(**values):
    """Returns an environment in which no proxy of this machine applies."""
    names = ("http_proxy", "https_proxy", "no_proxy")
    return dict.fromkeys([*names, *(name.upper() for name in names)], "") | values


class KeepingReceiver(http.server.ThreadingHTTPServer):
    """`answer(request)` returns the bytes of the response, and may set `request.close_connection`.
    `requests` has the path, the headers, the body and the client's port of each."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self):
            self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.server.requests.append((self.path, self.headers, self.body, self.client_address[1]))
            self.wfile.write(self.server.answer(self))

        do_HEAD = do_POST

        def log_message(self, *_):
            pass

    def __init__(self, tls=False):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.requests, self.answer = [], lambda request: OK
        self.url = f"http{'s' * tls}://localhost:{self.server_port}"
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(CERTS / "server.pem", CERTS / "server-key.pem")
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def bodies(self):
        return [body.decode() for _, _, body, _ in self.requests]

    def handle_error(self, *_):
        """The server does not read every answer to its end."""

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Proxy(Counterpart):
    """tinyproxy, with a login."""

    def __init__(self, directory):
        if not shutil.which("tinyproxy"):
            pytest.skip("tinyproxy is not installed")
        self.directory, self.port = directory, free_port()
        self.url = f"http://{PROXY_USER}:{PROXY_PASSWORD.replace('-', '%2D')}@127.0.0.1:{self.port}"
        (directory / "proxy.conf").write_text(f'Listen 127.0.0.1\nPort {self.port}\nBasicAuth {PROXY_USER} {PROXY_PASSWORD}\nLogLevel Connect\nLogFile "{directory}/proxy.log"\n')
        self.argv = ["tinyproxy", "-d", "-c", "proxy.conf"]

    def is_ready(self):
        socket.create_connection(("127.0.0.1", self.port)).close()
        return True

    def requests(self):
        """Returns the method and the target of each."""
        return re.findall(r"Request \(file descriptor \d+\): (\S+ \S+)", (self.directory / "proxy.log").read_text())
