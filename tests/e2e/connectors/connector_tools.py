# SPDX-License-Identifier: Apache-2.0
"""The counterparts of the kinds that run in the server: a receiver of webhooks, Redis and SeaweedFS."""
import hashlib
import hmac
import http.client
import http.server
import json
import socket
import ssl
import subprocess
import threading
import time
from urllib.parse import quote

from support.cli_run import good, thebes
from support.harness import BUILD, ROOT, free_port, until

CERTS = ROOT / "tests/wire/certs"
PASSWORD = "geheim-4711"
WEED = BUILD / "tools/seaweedfs/bin/weed"


class Operator:
    """The command line against one server."""

    def __init__(self, server, *login):
        self.server, self.login = server, login

    def run(self, *words, **how):
        return thebes(*words, "--server", self.server.url(*self.login), **how)

    def __call__(self, *words, **how):
        """Runs a command that must succeed, so it gets a long timeout. A later --timeout replaces that."""
        return good(self.run("--timeout", "50s", *words, **how))

    def connector(self, name, url, *words, secret=PASSWORD):
        self("connector", "add", name, url, "--secret-file", "-", *words, input=secret)

    def waits(self, flow, reason):
        until(lambda: reason in json.loads(self("flow", "info", flow, "--json")).get("trouble", ""), f"{reason} of flow {flow}", pause=0.1)

    def produce(self, station, numbers):
        self("produce", station, input="".join(f"{n}\n" for n in numbers))

    def read(self, station, count):
        """Returns the payloads that follow those of the last call, once there are at least `count`."""
        got = []
        until(lambda: got.extend(self("consume", station).splitlines()) or len(got) >= count, f"{count} messages in {station}", 180, 0.1)
        return got


class Receiver(http.server.ThreadingHTTPServer):
    """`answer(request)` returns the status; `accepted` has the requests that got 200."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status = self.server.answer(self)
            if status == 200 and self.command == "POST":
                self.server.accepted.append(self)
            self.send_response(status)
            self.end_headers()

        do_HEAD = do_POST

        def log_message(self, *_):
            pass

    def __init__(self, port=0, tls=False):
        super().__init__(("127.0.0.1", port), self.Handler)
        self.accepted, self.answer = [], lambda request: 200
        self.url = f"http{'s' * tls}://127.0.0.1:{self.server_port}"
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(CERTS / "server.pem", CERTS / "server-key.pem")
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def handle_error(self, *_):
        """A killed server leaves in the middle of a request."""

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Counterpart:
    def start(self):
        with open(self.directory / "output", "ab") as log:
            self.process = subprocess.Popen([str(word) for word in self.argv], cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        until(self.has_started, f"the start of {type(self).__name__}", 180, 0.05)
        return self

    def has_started(self):
        assert self.process.poll() is None, (self.directory / "output").read_text()[-3000:]
        try:
            return self.is_ready()
        except (OSError, http.client.HTTPException):
            return False

    def kill(self):
        self.process.kill()
        self.process.wait()

    def __enter__(self):
        try:
            return self.start()
        except BaseException:
            self.kill()
            raise

    def __exit__(self, *_):
        self.kill()


class Redis(Counterpart):
    """Syncs each write. Its TLS port demands a client certificate."""

    def __init__(self, directory):
        self.directory, self.port, self.tls_port = directory, free_port(), free_port()
        self.url = f"redis://127.0.0.1:{self.port}"
        (directory / "redis-server").symlink_to("/usr/bin/redis-check-rdb")  # as the package redis-server does, which would also start a service
        self.argv = ["./redis-server", "--bind", "127.0.0.1", "--port", self.port, "--requirepass", PASSWORD, "--appendonly", "yes", "--appendfsync", "always",
                     "--tls-port", self.tls_port, "--tls-cert-file", CERTS / "server.pem", "--tls-key-file", CERTS / "server-key.pem",
                     "--tls-ca-cert-file", CERTS / "ca.pem", "--user", "shop", "on", f">{PASSWORD}", "~*", "+@all"]

    def cli(self, *words, input=None):
        return subprocess.run(["redis-cli", "-h", "127.0.0.1", "-p", str(self.port), *map(str, words)], env={"REDISCLI_AUTH": PASSWORD, "PATH": "/usr/bin"},
                              input=input, capture_output=True, text=True, timeout=120).stdout

    def is_ready(self):
        return self.cli("PING") == "PONG\n"

    def add(self, stream, numbers):
        assert "errors: 0" in self.cli("--pipe", input="".join(f"XADD {stream} * payload {n}\r\n" for n in numbers))

    def entries(self, stream):
        return [dict(zip(fields[::2], fields[1::2], strict=True)) for _, fields in json.loads(self.cli("-2", "--json", "XRANGE", stream, "-", "+"))]


class Seaweed(Counterpart):
    """Has the bucket `lake`. `next_port` returns each of the ports that it needs."""

    def __init__(self, directory, next_port=free_port):
        self.directory, self.port = directory, next_port()
        self.url = f"s3+http://shop@127.0.0.1:{self.port}/lake"
        identity = {"name": "shop", "credentials": [{"accessKey": "shop", "secretKey": PASSWORD}], "actions": ["Admin", "Read", "Write", "List"]}
        (directory / "keys.json").write_text(json.dumps({"identities": [identity]}))
        self.ports = {f"{part}.port{kind}": next_port() for part in ("master", "volume", "filer") for kind in ("", ".grpc")}
        ports = [f"-{name}={port}" for name, port in self.ports.items()]
        self.argv = [WEED, "server", f"-dir={directory}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-s3", f"-s3.port={self.port}",
                     f"-s3.port.grpc={next_port()}", "-s3.port.iceberg=0", "-s3.config=keys.json", "-master.volumeSizeLimitMB=64", "-volume.max=100", *ports]

    def request(self, method, key="", body=b"", query=""):
        path, stamp, host = quote(f"/lake/{key}".rstrip("/")), time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), f"127.0.0.1:{self.port}"
        digest, scope, names = hashlib.sha256(body).hexdigest(), f"{stamp[:8]}/us-east-1/s3/aws4_request", "host;x-amz-date"
        canonical = f"{method}\n{path}\n{query}\nhost:{host}\nx-amz-date:{stamp}\n\n{names}\n{digest}"
        mac = f"AWS4{PASSWORD}".encode()
        for part in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"):
            mac = hmac.digest(mac, part.encode(), "sha256")
        headers = {"x-amz-date": stamp, "x-amz-content-sha256": digest,
                   "Authorization": f"AWS4-HMAC-SHA256 Credential=shop/{scope}, SignedHeaders={names}, Signature={mac.hex()}"}
        connection = http.client.HTTPConnection(host, timeout=60)
        try:
            connection.request(method, f"{path}?{query}".rstrip("?"), body, headers)
            response = connection.getresponse()
            return response.status, response.read()
        finally:
            connection.close()

    def put(self, key, body):
        until(lambda: self.request("PUT", key, body)[0] == 200, f"the upload of {key}", pause=0.2)

    def is_ready(self):
        with socket.create_connection(("127.0.0.1", self.port)):
            return self.request("PUT")[0] in (200, 409) and self.request("PUT", "ready", b"x" * 5000)[0] == 200
