# SPDX-License-Identifier: Apache-2.0
"""What functions use first: numpy and pandas, and web services through fetch and urllib. All services are on loopback."""
import contextlib
import gzip
import http.server
import json
import socket
import ssl
import subprocess
import threading

import pytest

from function_bed import HAS_LANDLOCK, JOURNAL, add, enabled, marks, payload_of, running, trial
from support.harness import BUILD, Server
from support.web_client import WEB, Web
from test_function_flows import dead_letters, flow, outputs, produce
from test_sandbox import PROCESSES, READS, WRITES, attempts

pytestmark = marks
PYTHON = BUILD / "functions-venv" / "bin" / "python"
LARGE = bytes(range(256)) * 8192


@pytest.mark.bulk
@pytest.mark.skipif(not PYTHON.exists(), reason="build/functions-venv is missing: scripts/test --full installs it")
def test_numpy_and_pandas_work_within_the_default_memory_and_without_threads(make_server):
    server = make_server(*WEB, config=JOURNAL + enabled(f'timeout: 60s, python: "{PYTHON}"'), jetstream=True)
    source = """import io, json, threading, numpy, pandas
def handler(payload, headers, inputs):
    table = pandas.read_csv(io.BytesIO(payload), parse_dates=["at"])
    square = numpy.ones((300, 300))
    try:
        threading.Thread(target=int).start()
    except RuntimeError:
        return json.dumps([table.groupby("name")["total"].sum().to_dict(), (square @ square)[0, 0], table["at"].dt.tz_convert("Asia/Tokyo")[0].hour])"""
    rows = "name,total,at\na,1,2026-01-01T00:00Z\nb,2,2026-01-01T00:00Z\na,3,2026-01-01T00:00Z\n"
    assert json.loads(payload_of(trial(server, "python", source, rows))) == [{"a": 4, "b": 2}, 300, 9]


class Service(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def answer(self, status, body, *headers, length=None):
        self.send_response(status)
        for name, value in (*headers, ("Content-Length", length or len(body))):
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.server.connections.add(self.connection)
        if self.path == "/moved":
            self.answer(302, b"", ("Location", "/packed"))
        elif self.path == "/packed":
            self.answer(200, gzip.compress(b"unpacked"), ("Content-Encoding", "gzip"), ("X-Twice", "a"), ("X-Twice", "b"))
        elif self.path == "/large":
            self.answer(200, LARGE)
        elif self.path == "/cut":
            self.answer(200, b"half", length=8)
            self.close_connection = True
        elif self.path == "/silent":
            self.close_connection = not self.rfile.read(1)
        else:
            self.answer(200 if self.path == "/" else 404, b"hello")

    def do_POST(self):
        self.answer(201, self.headers["X-Name"].encode() + self.rfile.read(int(self.headers["Content-Length"])))


@contextlib.contextmanager
def service(certificate=None):
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Service) as httpd:
        httpd.connections = set()
        httpd.handle_error = lambda *_: None  # clients abort on purpose
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate, certificate.with_suffix(".key"))
            httpd.socket = context.wrap_socket(httpd.socket, server_side=True)
        threading.Thread(target=httpd.serve_forever, args=(0.01,), daemon=True).start()
        httpd.url = f"http{'s' if certificate else ''}://localhost:{httpd.server_port}"
        yield httpd
        httpd.shutdown()


NETWORK = JOURNAL + enabled("allow_network: true, timeout: 60s")


@pytest.fixture(scope="module")
def server(module_path):
    with running(Server(module_path, *WEB, config=NETWORK, jetstream=True)) as shared:
        yield shared


def test_fetch_posts_follows_decompresses_and_aborts(server):
    source = """async function handler(payload, headers, { url }) {
  const failure = (promise) => promise.then(() => "no failure", (error) => error.name);
  const posted = await fetch(new Request(url, { method: "POST", headers: { "X-Name": "to:" }, body: payload }));
  const moved = await fetch(url + "/moved");
  const large = Buffer.from(await (await fetch(url + "/large")).arrayBuffer());
  const many = await Promise.all(Array.from({ length: 70 }, async () => (await fetch(url)).text()));
  return JSON.stringify([posted.status, await posted.text(), moved.redirected, moved.headers.get("x-twice"), await moved.text(),
    large.length, large.every((byte, at) => at % 256 === byte), [...new Set(many)], (await fetch(url + "/none")).status,
    await failure(fetch(url + "/cut").then((answer) => answer.text())),
    await failure(fetch(url + "/silent", { signal: AbortSignal.timeout(20) })), typeof WebAssembly]);
}"""
    with service() as web:
        web.socket.listen(100)
        answer = trial(server, "javascript", source, "Zoë", inputs={"url": web.url})
    assert json.loads(payload_of(answer)) == [201, "to:Zoë", True, "a, b", "unpacked", len(LARGE), True, ["hello"], 404, "TypeError", "TimeoutError",
                                              "undefined"]
    assert answer.json["log"] == []


GET = {"javascript": "const handler = async (url) => (await fetch(url.toString())).text();",
       "python": "import urllib.request\ndef handler(url, headers, inputs): return urllib.request.urlopen(url.decode()).read()"}


@pytest.mark.bulk
def test_fetch_keeps_its_connection_and_notices_that_it_was_closed(server):
    add(server, "get", "javascript", GET["javascript"])
    with service() as web:
        flow(server, "get", [web.url] * 20)
        assert outputs(Web(server), "get", 20) == ["hello"] * 20 and len(web.connections) < 20
        for connection in web.connections:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        produce(Web(server), "get", [web.url])
        assert outputs(Web(server), "get", 21) == ["hello"] * 21 and dead_letters(server, "get") == {}


@pytest.mark.bulk
def test_fetch_names_the_setting_that_it_needs(make_server):
    server = make_server(*WEB, config=JOURNAL + enabled("timeout: 60s"), jetstream=True)
    with service() as web:
        answer = trial(server, "javascript", GET["javascript"], f"http://127.0.0.1:{web.server_port}")
        assert "functions.allow_network" in answer.json["failure"] and not web.connections
        assert "fetch failed" in trial(server, "javascript", GET["javascript"], web.url).json["failure"] and not web.connections


@pytest.mark.bulk
@pytest.mark.parametrize("language", GET)
def test_the_network_loosens_no_other_guard(server, language, tmp_path):
    file = tmp_path / "file"
    file.write_text("kept")
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, start_new_session=True) as bystander:
        tried = [*WRITES[language], *(READS[language] if HAS_LANDLOCK else []), *PROCESSES[language]]
        assert attempts(server, language, tried, file=file, folder=tmp_path, config=server.directory / "server.conf", pid=bystander.pid) == []


def certificate_make(path):
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={path.stem}",
                    "-addext", "subjectAltName=DNS:localhost", "-keyout", path.with_suffix(".key"), "-out", path], check=True, capture_output=True)
    return path


class ServerWithAuthorities(Server):
    """Sees its folder `certs` as /etc/ssl/certs."""

    def argv(self):
        return ["unshare", "--map-root-user", "--mount", "sh", "-c", 'mount --bind "$0" /etc/ssl/certs && exec "$@"', self.directory / "certs",
                *super().argv()]


@pytest.mark.bulk
def test_tls_is_verified_with_the_authorities_of_the_system(tmp_path):
    if subprocess.run(["unshare", "--map-root-user", "--mount", "true"], check=False).returncode:
        pytest.skip("no mount namespace")
    trusted, unknown = (certificate_make(tmp_path / f"{name}.pem") for name in ("trusted", "unknown"))
    (tmp_path / "certs").mkdir()
    (tmp_path / "certs" / "ca-certificates.crt").write_text(trusted.read_text())
    with running(ServerWithAuthorities(tmp_path, *WEB, config=NETWORK, jetstream=True)) as server, service(trusted) as good, service(unknown) as bad:
        for language, source in GET.items():
            assert payload_of(trial(server, language, source, good.url)) == "hello"
            assert "self-signed" in trial(server, language, source, bad.url).json["failure"]
            assert "match" in trial(server, language, source, good.url.replace("localhost", "127.0.0.1")).json["failure"]
