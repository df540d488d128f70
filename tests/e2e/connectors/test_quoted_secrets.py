# SPDX-License-Identifier: Apache-2.0
"""Other systems quote the credentials that they refuse. No dead letter, log or answer repeats them."""
import base64
import http.server
import json
import threading
from urllib.parse import quote

import pytest

from support.cli_run import thebes
from support.harness import until
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
PASSWORD, URL_KEY, SIGNING_KEY = 'Pw"7/ä+x', "Url-K3y-0815", "Signing-K3y-4711-of-the-hook"
LOGIN = base64.b64encode(f"shop:{PASSWORD}".encode()).decode()
ACCESS_KEY, SESSION = "AKIA0PERAT0R", "FwoG/ZXIv+YXdzEXAMPLE"
QUOTED = [LOGIN, PASSWORD, quote(PASSWORD, safe=""), json.dumps(PASSWORD)[1:-1], URL_KEY, SIGNING_KEY[:12]]


class Quoting(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if token := self.headers.get("x-amz-security-token"):
            text = f"<Error><Code>InvalidToken</Code><Message>{ACCESS_KEY} has no {quote(token, safe='')}, {'-' * 250} {token}</Message></Error>"
        else:
            text = f"refused: {' | '.join(QUOTED)} | end"
        self.send_response(400)
        self.send_header("Content-Length", str(len(text.encode())))
        self.send_header("Set-Cookie", "large=" + "c" * 32_000)
        self.end_headers()
        self.wfile.write(text.encode())

    do_PUT = do_GET = do_DELETE = do_POST

    def log_message(self, *_):
        pass


@pytest.fixture
def url():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Quoting) as mock:
        threading.Thread(target=mock.serve_forever, args=(0.02,), daemon=True).start()
        yield f"http://127.0.0.1:{mock.server_port}"
        mock.shutdown()


def test_quoted_secrets_become_stars(make_server, url):
    server = make_server(*WEB, jetstream=True, config=f"""outbound_allow: ["127.0.0.1"]
        tiering {{ endpoint: "{url}", buckets: [cold], access_key: {ACCESS_KEY}, secret_key: of-the-operator, session_token: "{SESSION}" }}""")
    web = Web(server)
    for answer in (web.post("stations", json={"name": "orders"}), web.post("stations/orders/messages", data="x"),
                   web.put("connectors/hook", json={"fields": {"url": f"{url}/in?key={URL_KEY}", "secret": SIGNING_KEY, "token": f"Basic {LOGIN}"}}),
                   web.post("flows/notify", json={"from": ["orders"], "to": "hook:"}),
                   web.put("tiers/cold", json={"fields": {"url": "s3://cold/a", "endpoint": url}})):
        assert answer.status < 300, answer
    letters = until(lambda: web.get("stations/orders/dead-letters").json["dead_letters"], "the dead letter", pause=0.05)
    assert letters[0]["reason"] == "connector hook: HTTP status 400: refused: " + "*** | " * len(QUOTED) + "end"
    tested = web.post("tiers/cold/test").body.decode()
    assert "InvalidToken: *** has no ***, " in tested and SESSION[:5] not in tested + server.log_text()

    environment = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": "of-the-operator", "AWS_SESSION_TOKEN": SESSION}
    _, _, error = thebes("backup", "s3://cold/backup", "--endpoint", url, "--server", server.url(), env=environment)
    assert "InvalidToken: *** has no ***, " in error and SESSION[:5] not in error
