# SPDX-License-Identifier: Apache-2.0
"""What ordinary identity providers send and demand."""
import base64
import hmac
import json
import time
from urllib.parse import parse_qsl, unquote, urlparse

import pytest

from support.cli_run import bad, good, thebes
from support.harness import free_port, until
from support.identity_provider import Handler, Provider, base64url, openssl, role
from support.jwt_tools import Key
from support.web_client import Web

pytestmark = pytest.mark.thebes
WEB = 'web { listen: "127.0.0.1:-1" }\n'
SECRET = "a secret: +%& of at least 32 bytes"
CLIENT = f'client_id: thebes, client_secret: "{SECRET}"'
MARK = "\ufeff"
BASIC, POST, JWT = METHODS = ["client_secret_basic", "client_secret_post", "client_secret_jwt"]


class TokenHandler(Handler):
    """Is behind a firewall that demands a User-Agent. Its client may use only `provider.method`. Like Okta, it refuses a
    client_id beside HTTP Basic, unless `provider.demands_id` for the request that begins the device flow."""

    def do_GET(self):
        if self.headers.get_all("User-Agent", [""])[0].startswith("thebes/"):
            super().do_GET()
        else:
            self.answer(403, {})

    def methods_used(self, form):
        pair = base64.b64decode(self.headers.get("Authorization", "").removeprefix("Basic ")).decode()
        covered, _, signature = form.get("client_assertion", "").rpartition(".")
        is_signed = signature == base64url(hmac.digest(SECRET.encode(), covered.encode(), "sha256"))
        claims = json.loads(base64.urlsafe_b64decode(covered.split(".")[1] + "==")) if is_signed else {}
        used = {BASIC: [*map(unquote, pair.split(":"))] == ["thebes", SECRET],
                POST: (form.get("client_id"), form.get("client_secret")) == ("thebes", SECRET),
                JWT: claims.get("aud") == self.server.provider.discovery["token_endpoint"] and claims["sub"] == "thebes" and claims["exp"] > time.time()}
        return [method for method in METHODS if used[method]]

    def do_POST(self):
        provider, form = self.server.provider, dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        provider.posts.append((self.path, self.methods_used(form)))
        if provider.posts[-1][1] != [provider.method] or len(self.headers.get_all("User-Agent")) != 1:
            self.answer(401, {"error": "invalid_client"})
        elif provider.method == BASIC and ("client_id" in form) != (provider.demands_id and self.path == "/device"):
            self.answer(400, {"error": "invalid_request"})
        elif self.path == "/device":
            self.answer(200, {"device_code": "d", "user_code": "u", "verification_uri": provider.issuer, "interval": 1})
        else:
            self.answer(200, {"id_token": provider.token(nonce=form.get("code"), iat=int(time.time())), "refresh_token": "r"})


@pytest.fixture
def provider(tmp_path):
    with Provider(tmp_path, TokenHandler) as made:
        made.posts, made.method, made.demands_id = [], BASIC, False
        made.discovery |= {f"{name}_endpoint": f"{made.issuer}/{path}" for name, path in (
            ("authorization", "authorize"), ("token", "token"), ("device_authorization", "device"), ("revocation", "revoke"))}
        yield made


def status(server, token):
    return until(lambda: (code := Web(server, token=token).get("session").status) != 503 and code, "a verdict", pause=0.05)


def sign_in(server):
    """Plays the browser. Returns where it was sent, and the answer to the code."""
    headers, body = {"Origin": "http://127.0.0.1:1", "Sec-Fetch-Site": "same-origin"}, {"provider": "corp", "redirect_uri": "http://127.0.0.1:1/"}
    start = until(lambda: (answer := Web(server).post("login-start", json=body, headers=headers)).status == 200 and answer.json, "discovery", pause=0.05)
    query = dict(parse_qsl(urlparse(start["url"]).query))
    return start["url"], Web(server).post("login-finish", json={**body, "ticket": start["ticket"], "state": query["state"], "code": query["nonce"]}, headers=headers)


def test_an_access_token_without_an_audience_needs_the_setting(make_server, provider):
    plain, cognito = (make_server(config=WEB + provider.config(more=more)) for more in ("", "audience_claim: client_id"))
    access = provider.token(aud=None, client_id="thebes")
    assert (status(plain, access), status(cognito, access), status(cognito, provider.token())) == (401, 200, 200)
    assert "audience_claim: client_id" in Web(plain, token=access).get("session").json["error"]["message"]
    for claims in {"aud": None, "client_id": "other"}, {"aud": None}, {"aud": "another-api", "client_id": "thebes"}:
        assert status(cognito, provider.token(**claims)) == 401


def test_one_group_may_be_a_text(make_server, provider):
    staff = """{ name: staff, when: "payload.staff AND 'guests' <> ALL(payload.groups)", permissions {} }"""
    server = make_server(config=WEB + provider.config(role("ops") + staff))
    assert [status(server, provider.token(groups=groups)) for groups in ("ops", ["ops"], "devops", "ops dev", "")] == [200, 200, 401, 401, 401]
    assert [status(server, provider.token(groups=groups, staff=True)) for groups in ("sales", "guests")] == [200, 401]


@pytest.mark.parametrize("named", ["public", "internal"])
def test_the_server_reaches_the_provider_at_its_internal_address(make_server, provider, named):
    internal, provider.issuer = provider.issuer, f"http://127.0.0.1:{free_port()}/realms/corp"  # where nobody listens
    if named == "public":
        provider.discovery = {key: url.replace(internal, provider.issuer) for key, url in provider.discovery.items()}
    provider.method = JWT
    provider.discovery["token_endpoint_auth_methods_supported"] = [JWT]
    server = make_server(config=WEB + provider.config(more=f'{CLIENT}, internal_url: "{internal}/"'))
    url, answer = sign_in(server)
    assert url.startswith(f"{provider.issuer}/authorize?") and answer.status == 200
    assert (status(server, provider.token()), status(server, provider.token(iss=internal))) == (200, 401)


@pytest.mark.parametrize("method, listed", [(BASIC, None), (POST, None), (POST, [POST]), (JWT, ["private_key_jwt", JWT]), (POST, METHODS), (JWT, METHODS)])
def test_console_and_command_line_authenticate_in_the_way_that_the_provider_takes(make_server, provider, tmp_path, method, listed):
    provider.method = method
    provider.discovery |= {"token_endpoint_auth_methods_supported": listed} if listed else {}
    server, env = make_server(config=WEB + provider.config(more=CLIENT)), {"XDG_CONFIG_HOME": str(tmp_path)}
    assert sign_in(server)[1].status == 200
    of_console, provider.posts = [used for _, used in provider.posts], []
    assert all(used[0] in (listed or METHODS) for used in of_console)
    login = ("login", "--issuer", provider.issuer, "--client-id", "thebes", "--secret-file", "-", "--server", server.url())
    good(thebes(*login, input=MARK + SECRET, env=env))
    assert json.loads(good(thebes("logout", "--json", env=env)))["revoked"]
    again = [("/device", [BASIC])] if of_console[0] == [BASIC] != [method] else []  # with the client's id in the form
    assert provider.posts == [*again, *(("/device", used) for used in of_console), ("/token", [method]), ("/revoke", [method])]
    provider.method = None
    assert "check client_id and client_secret" in sign_in(server)[1].json["error"]["message"]
    bad(thebes(*login, input=SECRET, env=env), 1, "invalid_client")


def test_the_client_is_named_twice_only_for_a_provider_that_demands_it(make_server, provider, tmp_path):
    provider.demands_id = True
    server = make_server(config=provider.config(more=CLIENT))
    good(thebes("login", "--issuer", provider.issuer, "--client-id", "thebes", "--secret-file", "-", "--server", server.url(), input=SECRET, env={"XDG_CONFIG_HOME": str(tmp_path)}))
    assert [path for path, _ in provider.posts] == ["/device", "/device", "/token"]


def test_files_of_keys_and_tokens_may_begin_with_a_byte_order_mark(make_server, provider, tmp_path):
    def marked(name, text):
        (tmp_path / name).write_text(f"{MARK}{text}\r\n")
        return tmp_path / name

    key, token = Key("U"), marked("token", provider.token())
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=a", "-addext", "subjectAltName=IP:127.0.0.1",
            "-keyout", tmp_path / "key.pem", "-out", tmp_path / "cert.pem")
    cert, private = (marked(name, (tmp_path / name).read_text()) for name in ("cert.pem", "key.pem"))
    files = f'{CLIENT}, jwks_file: "{marked("keys", json.dumps({"keys": [provider.keys[0].jwk]}))}", token_file: "{marked("bearer", "own")}", ca_file: "{cert}"'
    server = make_server(jetstream=True, config=f'tls {{ cert_file: "{cert}", key_file: "{private}", ca_file: "{cert}", verify: true }}\n'
                         f"authorization {{ users: [{{ nkey: {key.public} }}] }}\n" + provider.config(more=files))

    def run(*words):
        return thebes(*words, "--server", server.url(), "--tlscacert", cert, "--tlscert", cert, "--tlskey", private, "--timeout", "30s")

    assert until(lambda: provider.requests, "discovery")[0][1] == "Bearer own"
    good(run("oidc", "test", token, "--token-file", token))
    good(run("station", "ls", "--nkey", marked("seed", key.seed)))
    good(run("user", "add", "app", "--new-password-file", marked("password", "a long password"), "--token-file", token))
    good(run("station", "ls", "--user", "app", "--password", "a long password"))
