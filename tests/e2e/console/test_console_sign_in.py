# SPDX-License-Identifier: Apache-2.0
"""The console and `thebes login` sign in at real identity providers."""
import contextlib
import itertools
import json
import os
import signal
import subprocess
import types
from urllib.parse import parse_qsl, urlencode, urlparse

import pytest
from playwright.sync_api import expect

from console_site import check_accessibility
from support.cli_run import bad, good, spawn, thebes
from support.harness import BUILD, free_port, until
from support.replicas import Nodes
from support.web_client import Web
from test_console_frame import click, https_proxy

SECRET = "a secret: +%&"
KEYCLOAK = BUILD / "tools/keycloak/bin/kc.sh"


@pytest.fixture
def background(tmp_path):
    """background(argv, ready): runs a program until the test ends, and waits for a text in its output."""
    processes = []

    def start(argv, ready, env=None):
        log = tmp_path / f"provider-{len(processes)}.log"
        with log.open("w") as out:
            processes.append(subprocess.Popen(argv, stdout=out, stderr=out, env={**os.environ, **(env or {})}, start_new_session=True))
        until(lambda: ready in log.read_text() or processes[-1].poll() is not None, "the provider", seconds=400, pause=0.05)
        assert ready in log.read_text(), log.read_text()[-3000:]

    yield start
    for process in processes:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def start_provider(background, console, seconds=3600):
    """Returns the issuer. For the browser, localhost is another site than the console's 127.0.0.1."""
    port = free_port()
    background(["node", BUILD / "e2e-sign_in/provider.mjs", str(port), console.base, str(seconds)], "listening")
    return f"http://localhost:{port}"


def new_console():
    port = free_port()
    return types.SimpleNamespace(port=port, base=f"http://127.0.0.1:{port}/", has_users=True)


def settings(issuer, port=-1, more=""):
    return f"""web {{ listen: "127.0.0.1:{port}" }}
        oidc {{ providers: [{{ name: corp, title: "Example Corp", issuer: "{issuer}", client_id: thebes, client_secret: "{SECRET}"
            cli_client_id: thebes-cli, roles: [{{ name: ops, when: "'ops' = ANY(payload.groups)", management: true }}]
            {more} }}] }}
        """


def start_sign_in(server, redirect="http://127.0.0.1:1/"):
    headers = {"Origin": "http://127.0.0.1:1", "Sec-Fetch-Site": "same-origin"}
    return Web(server).post("login-start", json={"provider": "corp", "redirect_uri": redirect}, headers=headers)


def with_discovery(server):
    until(lambda: start_sign_in(server).status == 200, "the provider's endpoints", seconds=60, pause=0.05)
    return server


def open_console(visit, console, route="/", **options):
    page = visit(console, route, user=None, **options)
    page.allowed += ["http://localhost:", "status of 401"]
    return page


def sign_in(page, user):
    click(page, "Sign in with Example Corp")
    answer_provider(page, user)


def answer_provider(page, user):
    page.locator("[name=login]").fill(user)
    page.locator("[name=password]").fill("any")
    click(page, "Sign-in")
    click(page, "Continue")


def device_login(page, env, confirm, *words):
    with spawn("login", *words, "--json", env=env, stderr=subprocess.PIPE) as login:
        try:
            line = login.stdout.readline()
            assert line, login.stderr.read()
            page.context.clear_cookies()
            page.goto(json.loads(line)["url"])
            confirm()
            out, err = login.communicate(timeout=100)
        finally:
            login.kill()
    return login.returncode, out, err


def confirm_as(page, user):
    return lambda: (click(page, "Continue"), answer_provider(page, user))


def check_renewal_and_logout(tmp_path, env):
    saved = tmp_path / "thebes/context/127.0.0.1.json"
    before = json.loads(saved.read_text())
    before["oidc"] |= {"renew_at": 0, "expires_at": 0}
    saved.write_text(json.dumps(before))
    for command in [spawn("pub", "a", "b", env=env) for _ in range(3)]:  # a refresh token works only once
        command.communicate(timeout=100)
        assert command.returncode == 0
    after = json.loads(saved.read_text())
    assert after["oidc"]["refresh_token"] != before["oidc"]["refresh_token"]
    assert (saved.stat().st_mode & 0o777, saved.parent.stat().st_mode & 0o777) == (0o600, 0o700)

    assert json.loads(good(thebes("logout", "--json", env=env)))["revoked"]
    assert "_token" not in saved.read_text()
    bad(thebes("pub", "a", "b", env=env), 1, "signed out", "thebes login")
    after["oidc"] |= {"renew_at": 0, "expires_at": 0}
    saved.write_text(json.dumps(after))
    bad(thebes("pub", "a", "b", env=env), 1, "has expired", "invalid_grant", "thebes login")


def test_console_and_command_line_sign_in_and_out(background, make_server, visit, tmp_path):
    console, env = new_console(), {"XDG_CONFIG_HOME": str(tmp_path), "THEBES_TIMEOUT": "50s"}
    server = with_discovery(make_server(config=settings(start_provider(background, console), console.port), jetstream=True))
    page = open_console(visit, console, "/users?x=1")
    sign_in(page, "ann")
    expect(page.locator(".person")).to_contain_text("corp:ann")
    assert page.url == console.base + "#/users?x=1"
    copy = Web(server, token=next(cookie["value"] for cookie in page.context.cookies() if cookie["name"].startswith("thebes_")))
    assert copy.get("session").status == 200
    click(page, "Log out")
    expect(page.get_by_role("button", name="Sign in with")).to_be_visible()
    expect(page.locator("input")).to_have_count(0)
    assert copy.get("session").status == 401

    assert json.loads(good(device_login(page, env, confirm_as(page, "ann"), console.base + "#/users")))["user"] == "corp:ann"
    check_renewal_and_logout(tmp_path, env)


@pytest.mark.bulk
def test_each_step_may_reach_another_node_behind_a_proxy(background, make_server, visit, tmp_path):
    class Balancer:
        base = property(lambda self: next(turns).web)

    with https_proxy(Balancer(), "/tools/broker/", tmp_path) as proxy:
        nodes = Nodes(make_server, config=settings(start_provider(background, proxy, 60), more='session_lifetime: "20h"')).start()
        turns = itertools.cycle([with_discovery(node) for node in nodes.nodes])
        page = open_console(visit, proxy, "/users", ignore_https_errors=True)
        sign_in(page, "ann")
        click(page, "Revoke a token")
        cookie = next(cookie for cookie in page.context.cookies() if cookie["name"].startswith("thebes_"))
        assert cookie["secure"] and cookie["path"] == "/tools/broker/api/v1"
        assert cookie["expires"] > page.evaluate("Date.now() / 1000") + 19 * 3600
        page.get_by_label("Token, or its id").fill(Web(nodes[0], token=cookie["value"]).get("session").json["token_id"])
        page.keyboard.press("Enter")
        expect(page.get_by_text("Your login has ended")).to_be_visible()
        page.close()


@pytest.mark.bulk
def test_refused_sign_ins_are_explained(background, make_server, visit, tmp_path):
    console, env = new_console(), {"XDG_CONFIG_HOME": str(tmp_path)}
    issuer = start_provider(background, console)
    server = with_discovery(make_server(config=settings(issuer, console.port) + "authorization { users: [{ user: root, password: secret }] }"))
    assert [start_sign_in(server, uri).status for uri in ("http://127.0.0.1:12/", "/")] == [400, 400]
    page = open_console(visit, console)

    def refused(text):
        expect(page.get_by_role("alert")).to_contain_text(text)
        assert page.url == console.base + "#/"
        page.context.clear_cookies()

    sign_in(page, "eve")
    refused("role")
    check_accessibility(page)
    click(page, "Sign in with Example Corp")
    page.get_by_role("link", name="Cancel").click()
    refused("has not signed you in")
    page.goto(console.base + "?code=a&state=b")
    refused("has not begun a sign-in")
    for field, text in [("state", "does not belong"), ("nonce", "nonce differs"), ("code_challenge", "refuses the code")]:
        with page.expect_request(f"{issuer}/auth?*") as sent:
            click(page, "Sign in with Example Corp")
        expect(page.locator("[name=login]")).to_be_visible()
        page.goto(f"{issuer}/auth?" + urlencode(dict(parse_qsl(urlparse(sent.value.url).query)) | {field: "x" * 43}))
        answer_provider(page, "ann")
        refused(text)
    started = start_sign_in(server).json
    body = {"provider": "corp", "redirect_uri": "http://127.0.0.1:1/", "ticket": started["ticket"], "code": "c", "state": dict(parse_qsl(started["url"]))["state"]}
    assert "another provider" in Web(server).post("login-finish", json=body | {"iss": issuer + "/other"}).message

    for confirm, text in [(confirm_as(page, "eve"), "role"), (lambda: click(page, "[ Abort ]"), "access_denied")]:
        code, _, err = device_login(page, env, confirm, console.base)
        assert code == 1 and text in err and not (tmp_path / "thebes").exists(), err
    bad(thebes("login", console.base, "--provider", "other", env=env), 1, "--provider: corp")
    bad(thebes("login", env=env), 2, "URL")
    assert server.stop() == 0, server.log_text()


@pytest.mark.bulk
def test_logins_end_with_the_id_token_and_continue(background, make_server, visit, tmp_path):
    console, env = new_console(), {"XDG_CONFIG_HOME": str(tmp_path)}
    issuer = start_provider(background, console, seconds=20)
    server = with_discovery(make_server(config=settings(issuer, console.port), jetstream=True))
    page = open_console(visit, console)
    good(device_login(page, env, confirm_as(page, "ann"), "--issuer", issuer, "--client-id", "thebes-cli", "--server", server.url()))
    good(thebes("station", "add", "orders", env=env))
    id_token = json.loads((tmp_path / "thebes/context/localhost.json").read_text())["oidc"]["id_token"]
    derived = Web(server, token=Web(server).post("login", json={"password": id_token, "lifetime_seconds": 86400}).json["token"])
    with spawn("consume", "orders", "--follow", "--count", "1", env=env) as reader:
        try:
            page = open_console(visit, console, "/stations")
            sign_in(page, "ann")
            expect(page.get_by_text("Your login has ended")).to_be_visible()
            click(page, "Sign in with Example Corp")
            expect(page.get_by_role("heading", name="Stations")).to_be_visible()
            assert derived.get("session").status == 401
            good(thebes("produce", "orders", "late", env=env))
            assert reader.communicate(timeout=100)[0] == "late\n"
        finally:
            reader.kill()
    good(device_login(page, env, confirm_as(page, "ann")))


def start_keycloak(background, console, tmp_path):
    port = free_port()
    background([KEYCLOAK, "start", "--optimized", "--cache=local", "--db-url=jdbc:h2:mem:test;DB_CLOSE_DELAY=-1;NON_KEYWORDS=VALUE", "--http-enabled=true",
                "--http-host=127.0.0.1", f"--http-port={port}", f"--hostname=http://localhost:{port}",
                "--bootstrap-admin-username=admin", "--bootstrap-admin-password=admin"], "Listening on",
               # It would look for SSSD on the machine's bus.
               {"DBUS_SYSTEM_BUS_ADDRESS": f"unix:path={tmp_path}/no-bus", "JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1"})
    keycloak = Web(f"http://127.0.0.1:{port}")
    until(lambda: keycloak.get("/realms/master").status == 200, "Keycloak's first realm", seconds=300, pause=0.5)
    token = keycloak.post("/realms/master/protocol/openid-connect/token", headers={"Content-Type": "application/x-www-form-urlencoded"},
                          data="grant_type=password&client_id=admin-cli&username=admin&password=admin").json["access_token"]
    common = {"attributes": {"pkce.code.challenge.method": "S256", "oauth2.device.authorization.grant.enabled": "true"},
              "protocolMappers": [{"name": "groups", "protocol": "openid-connect", "protocolMapper": "oidc-group-membership-mapper",
                                   "config": {"claim.name": "groups", "full.path": "false", "id.token.claim": "true"}}]}
    realm = {"realm": "corp", "enabled": True, "groups": [{"name": "ops"}],
             "clients": [{"clientId": "thebes", "secret": SECRET, "redirectUris": [console.base], **common}, {"clientId": "thebes-cli", "publicClient": True, **common}],
             "users": [{"username": "ann", "enabled": True, "email": "ann@example.com", "firstName": "Ann", "lastName": "A", "groups": ["ops"],
                        "realmRoles": ["default-roles-corp"], "credentials": [{"type": "password", "value": "secret"}]}]}
    assert keycloak.post("/admin/realms", json=realm, headers={"Authorization": f"Bearer {token}"}).status == 201
    return f"http://localhost:{port}/realms/corp"


@pytest.mark.bulk
@pytest.mark.timeout(600)
@pytest.mark.skipif(not KEYCLOAK.exists(), reason="scripts/test --full installs Keycloak")
def test_keycloak_signs_in_console_and_command_line(background, make_server, visit, tmp_path):
    console, env = new_console(), {"XDG_CONFIG_HOME": str(tmp_path)}
    with_discovery(make_server(config=settings(start_keycloak(background, console, tmp_path), console.port, "user_claim: preferred_username")))
    page = open_console(visit, console)

    def answer():
        page.locator("#username").fill("ann")
        page.locator("#password").fill("secret")
        click(page, "Sign In")

    click(page, "Sign in with Example Corp")
    answer()
    expect(page.locator(".person")).to_contain_text("corp:ann")
    good(device_login(page, env, lambda: (answer(), click(page, "Yes")), console.base))
    check_renewal_and_logout(tmp_path, env)
