# SPDX-License-Identifier: Apache-2.0
"""The web port: its settings, the console's files, errors, and who is served without a login."""
import gzip
import http.client
import http.server
import json
import shutil
import socket
import ssl
import threading
import urllib.request
from urllib.parse import urlparse

import pytest

from support.cli_run import thebes
from support.harness import ROOT, Server, free_port, until
from support.web_client import WEB, Web

pytestmark = pytest.mark.thebes
CERTS = ROOT / "tests/wire/certs"
USERS = "authorization { users: [{ user: ann, password: secret }] }\n"
ANN = {"user": "ann", "password": "secret"}
JSON = {"Content-Type": "application/json"}


@pytest.fixture(scope="module")
def open_server(module_path):
    server = Server(module_path, *WEB, "-m", "-1").start()
    yield server
    assert server.stop() == 0, server.log_text()


def reload(server, text):
    count = server.log_text().count("Reloaded server configuration")
    (server.directory / "server.conf").write_text(text)
    server.reload()
    until(lambda: server.log_text().count("Reloaded server configuration") > count, "the reload")


def raw(server, request):
    address = urlparse(server.web)
    with socket.create_connection((address.hostname, address.port), timeout=60) as s:
        s.sendall(request)
        response = http.client.HTTPResponse(s)
        response.begin()
        return response.status, json.load(response)


def test_the_address_is_in_the_log_and_in_varz_and_requests_are_counted(open_server):
    def requests(status):
        lines = urllib.request.urlopen(f"{open_server.monitoring}/metrics").read().decode().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(f'thebes_web_requests_total{{status="{status}"}}'))
    before = requests("2xx"), requests("4xx")
    assert [Web(open_server).get(path).status for path in ("/healthz", "session", "nothing")] == [200, 200, 404]
    assert (requests("2xx"), requests("4xx")) == (before[0] + 2, before[1] + 1)
    assert f"Serving the console and the REST API on {open_server.web}/" in open_server.log_text()
    varz = json.load(urllib.request.urlopen(f"{open_server.monitoring}/varz"))
    assert varz["web"] == {"host": "127.0.0.1", "port": urlparse(open_server.web).port, "path_prefix": "", "tls": False}


def test_every_file_of_the_console_is_served_compressed_and_with_a_tag(open_server):
    web = Web(open_server)
    for path in [p for p in (ROOT / "console").rglob("*") if p.suffix in (".html", ".js", ".css", ".svg")]:
        name = f"/{path.relative_to(ROOT / 'console')}".removesuffix("index.html")
        packed = web.get(name, headers={"Accept-Encoding": "br, gzip"})
        assert gzip.decompress(packed.body) == web.get(name).body == path.read_bytes(), name
    page = web.get("/", headers={"Accept-Encoding": "gzip"})
    assert web.get("/", headers={"Accept-Encoding": "gzip", "If-None-Match": page.headers["ETag"]}).status == 304
    assert web.get("/", headers={"If-None-Match": page.headers["ETag"]}).status == 200
    policy = page.headers["Content-Security-Policy"]
    assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy
    assert page.headers["Content-Type"].startswith("text/html") and page.headers["X-Content-Type-Options"] == "nosniff"
    assert [web.get(path).status for path in ("/../CMakeLists.txt", "/%2e%2e/README.md", "//index.html")] == [404] * 3


@pytest.mark.parametrize("method, path, options, status, text", [
    ("GET", "nothing", {}, 404, "no such route"),
    ("DELETE", "session", {}, 405, "method"),
    ("GET", "session?limt=1", {}, 400, 'unknown parameter "limt"'),
    ("GET", "session?a=%zz", {}, 400, "percent-encoded"),
    ("POST", "login", dict(data=b"{}"), 415, "Content-Type"),
    ("POST", "login", dict(data=b'{"password": hunter2}', headers=JSON), 400, "line 1"),
    ("POST", "login", dict(data=b'{"user":"a","user":"b"}', headers=JSON), 400, "repeated"),
    ("POST", "login", dict(json=[]), 400, "object"),
    ("POST", "login", dict(json={"usr": "a"}), 400, "unknown member /usr"),
    ("POST", "login", dict(json={"lifetime_seconds": 0}), 400, "lifetime_seconds"),
    ("POST", "login", dict(data=b'{"user":' + b"[" * 40 + b"]" * 40 + b"}", headers=JSON), 400, "32 levels"),
    ("POST", "login", dict(json={"user": "a" * 20000}), 413, "16384 bytes"),
    ("GET", "session", dict(headers={"X": "a" * 20000}), 431, "16 KiB"),
])
def test_errors_are_json_and_name_their_cause(open_server, method, path, options, status, text):
    answer = Web(open_server).request(method, path, **options)
    assert (answer.status, answer.json["error"]["status"]) == (status, status) and text in answer.message, answer
    assert b"hunter2" not in answer.body


def test_a_malformed_request_gets_json_too(open_server):
    assert raw(open_server, b"GET /api/v1/session HTTP/1.1\r\n\r\n") == (400, {"error": {"status": 400, "cause": "invalid", "message": "exactly one Host header is needed"}})


@pytest.mark.parametrize("headers, status", [
    ({"Host": "localhost:1"}, 200), ({"Host": "[::1]:1"}, 200),
    ({"Host": "rebound.example"}, 403), ({"Host": "localhost.example"}, 403), ({"Host": "127.0.0.1.example"}, 403),
    ({"Host": "localhost:1", "Origin": "http://localhost:1"}, 200),
    ({"Host": "localhost:1", "Origin": "http://localhost:2"}, 403),
    ({"Origin": "null"}, 403), ({"Origin": "https://shop.example"}, 403),
    ({"Sec-Fetch-Site": "cross-site"}, 403), ({"Sec-Fetch-Site": "same-site"}, 403), ({"Sec-Fetch-Site": "none"}, 200),
    ({"X-Forwarded-For": "127.0.0.1"}, 403), ({"Forwarded": "for=192.0.2.1"}, 403),
], ids=str)
def test_without_users_only_this_machine_and_its_own_pages_are_served(open_server, headers, status):
    answer = Web(open_server).get("session", headers=headers)
    assert answer.status == status and "Access-Control-Allow-Origin" not in answer.headers, answer


def test_settings_admit_other_machines_hosts_and_origins_after_a_reload(make_server):
    server = make_server(*WEB, config='web { trusted_proxies: ["127.0.0.1"] }')
    web, far = Web(server), {"X-Forwarded-For": "127.0.0.1, 192.0.2.7"}
    assert web.get("session", headers={"X-Forwarded-For": "192.0.2.7, ::1"}).status == 200
    assert "web.allow_anonymous" in web.get("session", headers=far).message
    assert web.post("login", json={}, headers=far).status == 403
    assert web.get("session", headers={**far, "Authorization": "Basic YTpi"}).status == 403
    assert "web.allow_anonymous" in web.get("login", headers=far).json["refusal"]

    reload(server, 'web { trusted_proxies: ["127.0.0.1"], allow_anonymous: true, allowed_hosts: ["*.example.com"], allowed_origins: ["https://shop.example"] }')
    assert web.get("session", headers={**far, "Host": "MQ.example.com:80"}).json["login"] == "anonymous"
    assert "web.allowed_hosts" in web.get("session", headers={"X-Forwarded-Host": "badexample.com"}).message
    assert web.get("/healthz", headers={"Host": "balancer"}).status == 200
    shop = {"Origin": "https://shop.example", "Sec-Fetch-Site": "cross-site"}
    for answer, status in ((web.get("session", headers=shop), 200), (web.request("OPTIONS", "session", headers=shop), 204)):
        assert (answer.status, answer.headers["Access-Control-Allow-Origin"]) == (status, "https://shop.example")
        assert "Access-Control-Allow-Credentials" not in answer.headers
    assert web.request("OPTIONS", "session", headers={"Origin": "https://other.example"}).status == 405


@pytest.mark.parametrize("text, error", [
    ('allowed_hosts: ["https://a"]', "web.allowed_hosts: expected"), ('allowed_origins: ["*"]', "web.allowed_origins: expected"),
    ('trusted_proxies: ["proxy"]', "web.trusted_proxies: expected"), ('path_prefix: "/api/"', "web.path_prefix: expected"),
    ("secret: short", "web.secret: expected"), ('tls { cert_file: "/nothing", key_file: "/nothing" }', "web.tls.cert_file"),
])
def test_invalid_settings_are_found_by_the_check(tmp_path, text, error):
    (tmp_path / "a.conf").write_text(f"web {{ listen: 9000, {text} }}")
    code, _, err = thebes("server", "-t", "-c", tmp_path / "a.conf")
    assert code == 1 and error in err


def test_a_port_in_use_ends_the_start(open_server, make_server):
    with pytest.raises(RuntimeError, match="Error listening on web port"):
        make_server("--web", urlparse(open_server.web).netloc)


def test_tls_takes_a_new_certificate_at_a_reload(make_server, tmp_path):
    def install(name):
        shutil.copy(CERTS / f"{name}.pem", tmp_path / "cert.pem")
        shutil.copy(CERTS / f"{name}-key.pem", tmp_path / "key.pem")

    def served(name):
        return ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate(("127.0.0.1", urlparse(server.web).port))) == ssl.PEM_cert_to_DER_cert((CERTS / f"{name}.pem").read_text())
    install("server")
    config = USERS + f'web {{ tls {{ cert_file: "{tmp_path}/cert.pem", key_file: "{tmp_path}/key.pem" }} }}'
    server = make_server(*WEB, config=config)
    answer = Web(server, context=ssl.create_default_context(cafile=CERTS / "ca.pem")).post("login", json={**ANN, "cookie": True})
    assert server.web.startswith("https://") and answer.headers["Set-Cookie"].endswith("; Secure") and served("server")
    install("server2")
    reload(server, config)
    assert served("server2")


@pytest.mark.parametrize("strips", [True, False])
def test_console_and_api_work_behind_a_proxy_with_a_prefix(make_server, strips):
    server = make_server(*WEB, config=USERS + ("" if strips else 'web { path_prefix: "tools/mq/" }'))

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            answer = Web(server).request(self.command, self.path.removeprefix("/tools/mq" if strips else ""), data=body, headers=dict(self.headers))
            self.send_response_only(answer.status)
            for name, value in answer.headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(answer.body)
        do_POST = do_GET

    with http.server.HTTPServer(("127.0.0.1", free_port()), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        origin = f"http://127.0.0.1:{proxy.server_port}"
        browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), cookies := urllib.request.HTTPCookieProcessor())
        with browser.open(f"{origin}/tools/mq{'/' if strips else ''}") as page:
            assert page.url == f"{origin}/tools/mq/" and page.read() == (ROOT / "console/index.html").read_bytes()
        browser.open(urllib.request.Request(f"{origin}/tools/mq/api/v1/login", json.dumps({**ANN, "cookie": True}).encode(), {**JSON, "Origin": origin})).close()
        with browser.open(f"{origin}/tools/mq/api/v1/session") as session:
            assert json.load(session)["user"] == "ann"
        assert [cookie.path for cookie in cookies.cookiejar] == ["/tools/mq/api/v1"]
        proxy.shutdown()


def test_the_api_of_memphis_shares_the_port_and_the_logins(make_server):
    port = free_port()
    config = f'web {{ listen: "127.0.0.1:{port}" }}\nmemphis {{ enabled: true, http: "127.0.0.1:{port}" }}\n'
    server = make_server(config=config, jetstream=True)
    web, login = Web(server), {"username": "ann", "password": "secret"}
    assert server.memphis_http == server.web and web.get("/api/status").json == "Ok"
    anonymous = web.post("/api/usermgmt/login", json=login).json["jwt"]
    assert web.post("/api/usermgmt/login", json=login, headers={"Host": "rebound.example"}).status == 403

    reload(server, config + USERS)
    assert Web(server, token=anonymous).get("session").status == 401
    assert Web(server, token=web.post("/api/usermgmt/login", json=login).json["jwt"]).get("session").json["user"] == "ann"
    assert Web(server, token=web.post("login", json=ANN).json["token"]).get("/api/usermgmt/getAllUsers").status == 200
    assert web.get("/api/usermgmt/getAllUsers").json == {"message": "Unauthorized"}
    assert server.stop() == 0
