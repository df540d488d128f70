# SPDX-License-Identifier: Apache-2.0
"""Logins with the tokens of an identity provider."""
import hmac
import json
import re
import socket

import pytest
from websockets.sync.client import connect as websocket

from support.cli_run import bad, good, thebes
from support.harness import ROOT, eventually, until
from support.identity_provider import Provider, SigningKey, base64url, role
from support.jwt_tools import Key, Raw, login_error
from support.replicas import Nodes
from support.web_client import Web
from test_callout import Service

pytestmark = pytest.mark.thebes

REFUSED, EXPIRED = "Authorization Violation", "User Authentication Expired"
WEB = 'web { listen: "127.0.0.1:-1" }\n'
PORTS = WEB + 'http: "127.0.0.1:-1"\nwebsocket { listen: "127.0.0.1:-1", no_tls: true }\njournal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n'
ROLES = (role("ops") + role("readers", 'permissions { read_stations: "orders*" }') + role("viewers", 'permissions { view_stations: "*" }') +
         role("system", 'account: "$SYS", management: true') + role("tenants", "account: later, management: true"))


@pytest.fixture
def provider(tmp_path):
    with Provider(tmp_path) as made:
        yield made


def login(server, token):
    """Tries again while the server closes the connection without a verdict, as clients do."""
    return until(lambda: (client := Raw(server, auth_token=token)).error != "closed" and client, "a verdict", pause=0.05)


def reload(server, config):
    count = server.log_text().count("Reloaded server configuration")
    (server.directory / "server.conf").write_text(config)
    server.reload()
    until(lambda: server.log_text().count("Reloaded server configuration") > count, "the reload")


def command(server, token, *words, **how):
    return thebes(*words, "--server", server.url(), "--token", token, "--timeout", "30s", **how)


def metrics(server):
    return Web(server.monitoring).get("/metrics").body.decode()


def test_claims_select_the_role_on_every_port(make_server, provider):
    server = make_server(jetstream=True, config=PORTS + provider.config(ROLES))
    ann, bob, eve = provider.token(), provider.token("bob", groups=["viewers", "readers"]), provider.token("eve", groups=["viewers"])
    assert login(server, ann).error is None and login_error(server, user="any", **{"pass": ann}) is None
    assert login_error(server) == login_error(server, user="corp:ann") == REFUSED and Web(server).get("stations").status == 401
    assert login_error(server, auth_token=provider.token("mallory", groups=[])) == REFUSED
    ops = Web(server, token=ann)
    assert [ops.post("stations", json={"name": name}).status for name in ("orders", "payments")] == [201, 201]
    reader = login(server, bob)
    assert "error" not in reader.request("$JS.API.STREAM.INFO.orders$1")
    assert len(reader.sync("PUB orders$1.final 0\r\n\r\nPUB $JS.API.STREAM.INFO.payments$1 0\r\n\r\n")) == 2
    viewer = Web(server, token=eve)
    assert [viewer.get("stations/payments").status, viewer.get("stations/orders/messages").status, viewer.delete("stations/orders").status] == [200, 403, 403]

    user = {"name": "billing", "password": "a long password"}
    for token in (bob, eve):
        assert Web(server, token=token).post("users", json=user).status == Web(server, token=token).post("oidc/test", json={"token": ann}).status == 403
    assert ops.post("users", json=user).status == 201 and login_error(server, user="billing", **{"pass": user["password"]}) is None
    assert b'"corp:ann"' in ops.get("audit", params={"name": "orders"}).body
    until(lambda: any(b"corp:mallory" in Web(server, token=token).get("audit", params={"kind": "login"}).body
                      for token in (ann, provider.token(groups=["system"]))), "the failed login in the audit log")

    large = provider.token(groups=[f"{n:036}" for n in range(600)] + ["ops"])
    assert 31 * 1024 < len(large) <= 32 * 1024 and Web(server, token=large).get("session").json["user"] == "corp:ann"
    client = login(server, large)
    assert client.error is None and "control line" in client.sync(f"PUB {'a' * 5000} 0\r\n\r\n")[0].lower()
    for token, answer in [(large, b"PONG"), ("", b"-ERR")]:
        with websocket(server.websocket, proxy=None) as browser:
            browser.recv()
            browser.send(f'CONNECT {{"verbose":false,"auth_token":"{token}"}}\r\nPING\r\n'.encode())
            assert browser.recv().startswith(answer)
    assert re.search(r'oidc_keys\{.*provider="corp".*\} 1\n', metrics(server)) and re.search(r"oidc_tokens_refused\S* 1\n", metrics(server))
    assert server.stop() == 0 and ann.rpartition(".")[2] not in server.log_text()


def test_each_refusal_is_explained(make_server, provider, tmp_path):
    server = make_server(jetstream=True, config=PORTS + provider.config(ROLES))
    token, stranger = provider.token, SigningKey(tmp_path)
    ann = token()
    head, claims, signature = ann.split(".")
    symmetric = f'{base64url({"alg": "HS256", "kid": provider.keys[0].id})}.{claims}'
    twice = base64url(b'{"sub":"ann","sub":"bob"}')
    spy = login(server, ann)
    assert spy.sync("SUB $JS.> 1\r\n") == []
    for text, check, reason in [
        (f"{head}.{twice}.{signature}", "form", "unique members"),
        (token(padding="x" * 25_000), "form", "larger than 32 KiB"),
        (token(iss=provider.issuer + "/"), "issuer", f'"{provider.issuer}/"'),
        (f'{base64url({"alg": "none"})}.{claims}.', "algorithm", '"none"'),
        (f'{symmetric}.{base64url(hmac.digest(provider.keys[0].jwk["x"].encode(), symmetric.encode(), "sha256"))}', "algorithm", '"HS256"'),
        (token(header={"crit": ["b64"]}), "algorithm", "crit"),
        (f'{head}.{token("bob").split(".")[1]}.{signature}', "signature", "is wrong"),
        (f"{head}.{claims}.{base64url(bytes(64))}", "signature", "is wrong"),
        (token(header={"alg": "RS256"}), "signature", "is wrong"),
        (token(key=stranger, header={"jwk": stranger.jwk, "jku": provider.issuer + "/other"}), "signature", stranger.id),
        (token(aud=["other", "thebes2"]), "audience", '"other"'),
        (token(aud=None), "audience", "(none)"),
        (token(events={"http://schemas.openid.net/event/backchannel-logout": {}}), "audience", "logout"),
        (token(seconds=-1), "time", "expired at"),
        (token(exp=None), "time", "no expiry"),
        (token(nbf=1e300), "time", "not valid before"),
        (token("a\nb"), "name", "claim sub"),
        (token("x" * 201), "name", "200"),
        (token(groups=None, _claim_names={"groups": "src1"}), "role", "too many"),
        (token(groups=["tenants"]), "account", "does not exist"),
    ]:
        assert login(server, text).error == REFUSED, reason
        answer, result = Web(server, token=text).get("session"), Web(server, token=ann).post("oidc/test", json={"token": text}).json
        assert (answer.status, result["accepted"], result["failed_check"]) == (401, False, check) and reason in answer.message and reason in result["reason"]
    assert {path for path, _ in provider.requests} == {"/.well-known/openid-configuration", "/keys"}
    assert login_error(server, auth_token=token(aud=["other", "thebes"], header={"kid": None}, exp=1e300, id=2**70)) is None
    assert "accepted as corp:ann with role ops in account $G" in good(command(server, ann, "oidc", "test", "-", input=ann + "\n"))
    result = command(server, ann, "oidc", "test", "-", input=token(groups=["sales"]))
    bad(result, 1, "no role of provider corp")
    assert '["sales"]' in result[1] and "readers does not match" in result[1] and "tenants" not in result[1]
    assert spy.sync() == [] and not any(signature in text or "sales" in text for _, _, text in spy.messages)


def test_keys_rotate_and_outlast_their_provider(make_server, provider):
    provider.is_down = True
    config = PORTS + provider.config(ROLES)
    server, old = make_server(jetstream=True, config=config), provider.token(groups=["system"])
    assert login_error(server, auth_token=old) == "closed" and Web(server, token=old).get("session").status == 503
    provider.is_down = False
    assert login(server, old).error is None
    assert b"account later of role tenants does not exist" in Web(server, token=old).get("doctor").body
    new = provider.token(key=provider.add_key())
    assert login(server, new).error is None

    provider.is_down = True
    reload(server, config)
    until(lambda: b"only tokens with known keys" in Web(server, token=old).get("doctor").body, "the finding")
    assert "status 503" in Web(server, token=old).post("oidc/test", json={"token": new}).json["provider"]["problem"]
    assert login_error(server, auth_token=old) is None and login_error(server, auth_token=new) is None
    provider.is_down, provider.keys = False, provider.keys[1:]
    reload(server, config)
    until(lambda: login_error(server, auth_token=old) == REFUSED, "the withdrawal of the key")
    assert all(login(server, old).error == REFUSED for _ in range(100)) and len(provider.requests) < 70


def test_a_reload_applies_to_open_connections_and_they_end_with_their_token(make_server, provider):
    def config(*roles):
        return WEB + provider.config("".join(roles))

    server = make_server(config=WEB)
    anonymous, sales, support = Raw(server), role("sales", "permissions { publish: a }"), role("support", "permissions {}")
    reload(server, config(role("ops"), sales, support))
    assert anonymous.next_error() == REFUSED
    tokens = [provider.token(name, groups=[name]) for name in ("ops", "sales", "support")]
    ann, bob, eve = (login(server, token) for token in tokens)
    brief = until(lambda: (client := login(server, provider.token(seconds=2))).error is None and client, "a login before the expiry")
    assert bob.sync("PUB a 0\r\n\r\n") == [] and all(Web(server, token=token).get("session").status == 200 for token in tokens)
    reload(server, config(role("first"), role("ops"), sales.replace("publish: a", "publish: b"), support.replace("'support'", "'others'")))
    assert ann.sync() == [] and bob.sync("PUB a 0\r\n\r\nPUB b 0\r\n\r\n") == ['Permissions Violation for Publish to "a"']
    assert eve.next_error() == REFUSED and Web(server, token=tokens[2]).get("session").status == 401
    assert brief.next_error() == EXPIRED and brief.sync() == ["closed"]
    reload(server, WEB + "authorization { token: other }")
    assert ann.next_error() == REFUSED and server.stop() == 0


@pytest.mark.bulk
def test_event_streams_and_web_tokens_end_with_the_token(make_server, provider):
    server = make_server(config=WEB + provider.config())
    assert login(server, provider.token()).error is None
    for seconds in 3, 10, 25:
        token = provider.token(seconds=seconds)
        made = Web(server).post("login", json={"user": "any", "password": token, "lifetime_seconds": 3600})
        with Web(server, token=token).open("subjects/news/events") as events:
            if events.status == 200:
                assert b'"status":401' in events.read() and Web(server, token=made.json["token"]).get("session").status == 401
                return
    pytest.fail("each token expired before its request")


@pytest.mark.bulk
async def test_nats_py_changes_its_token_as_the_manual_says(make_server, provider, connect):
    server, tokens = make_server(config=PORTS + provider.config()), [provider.token("first")]
    assert login(server, provider.token()).error is None
    client = await connect(server, token=lambda: tokens[-1], allow_reconnect=True, reconnect_time_wait=0.05)
    tokens.append(provider.token("second"))
    await client.force_reconnect()

    async def connections():
        return Web(server.monitoring).get("/connz?auth=1").body

    await eventually(connections, lambda text: b"corp:second" in text, "the new connection")
    assert tokens[-1].encode() not in await connections()


@pytest.mark.bulk
def test_all_algorithms_are_verified_and_unfit_keys_are_not_used(make_server, provider):
    tokens = [provider.token(key=provider.add_key(name)) for name in ("ES384", "ES512", "EdDSA", "RS256")]
    rsa = provider.keys[-1]
    for rsa.algorithm in ("RS384", "RS512", "PS256", "PS384", "PS512"):
        tokens.append(provider.token())
    weak, encrypting, bound = provider.add_key("RS256", 1024), provider.add_key(), provider.add_key("RS256")
    encrypting.jwk["use"], bound.jwk["alg"] = "enc", "PS256"
    server = make_server(config=provider.config())
    for token in tokens:
        head, _, signature = token.split(".")
        assert login(server, token).error is None and login(server, f'{head}.{provider.token("bob").split(".")[1]}.{signature}').error == REFUSED
    assert [login(server, provider.token(key=key)).error for key in (weak, encrypting, bound)] == [REFUSED] * 3


@pytest.mark.bulk
def test_sources_of_keys(make_server, provider, tmp_path):
    keys, own = tmp_path / "keys.json", tmp_path / "token"
    keys.write_text(json.dumps({"keys": [provider.keys[0].jwk]}))
    own.write_text("own\n")
    server = make_server(config=provider.config(more=f'jwks_file: "{keys}", user_claim: email') + "accounts { $SYS { users: [{user: a, password: b}] } }")
    assert [login(server, provider.token(email="a@b", email_verified=flag)).error for flag in (True, None, False, "false")] == [None, None, REFUSED, REFUSED]
    assert provider.requests == [] and login_error(server) == REFUSED
    with Provider(tmp_path) as other:
        provider.discovery = other.discovery
        reload(server, provider.config(more=f'token_file: "{own}", key_refresh: "1s"'))
        until(lambda: f"exactly that of its discovery document, {other.issuer}" in server.log_text(), "the warning")
        assert other.requests == []
        provider.discovery = {**other.discovery, "issuer": provider.issuer}
        token = provider.token(key=other.keys[0])
        assert login(server, token).error is None and (provider.requests[0][1], other.requests[0][1]) == ("Bearer own", None)
        other.pages["/keys"] = "maintenance"
        until(lambda: "no JSON web key set" in server.log_text(), "the next fetch")
        assert login_error(server, auth_token=token) is None


@pytest.mark.bulk
def test_a_provider_that_hangs_holds_neither_start_nor_stop(make_server, provider):
    provider.answers.clear()
    config = PORTS + provider.config() + "authorization { users: [{user: root, password: p}] }"
    server = make_server(jetstream=True, config=config)
    assert login_error(server, auth_token=provider.token()) == "closed"
    root = Raw(server, user="root", **{"pass": "p"})
    assert "cannot be fetched now" in root.request("$JS.API.THEBES.OIDC.TEST", {"token": provider.token()})["reason"]
    root.publish("$JS.API.THEBES.OIDC.TEST", json.dumps({"token": provider.token()}), "answer")
    with Raw(server, waits=False, auth_token=provider.token()):
        reload(server, config.replace("audience:", f'jwks_url: "{provider.issuer}/keys", audience:'))
        assert root.sync() == [] and server.stop() == 0
    (server.directory / "plain.conf").write_text(provider.config())
    with socket.create_server(("127.0.0.1", 0)) as taken:
        assert thebes("server", "-c", server.directory / "plain.conf", "-a", "127.0.0.1", "-p", taken.getsockname()[1])[0] == 1


@pytest.mark.bulk
def test_the_callout_gets_only_foreign_tokens_and_cannot_give_their_names(make_server, provider):
    issuer = Key("A")
    server = make_server(config=provider.config() + f"""authorization {{ timeout: 30, users: [{{user: service, password: p}}],
        auth_callout {{ issuer: {issuer.public}, auth_users: [service] }} }}""")
    service, foreign = Service(server, issuer, user="service", **{"pass": "p"}), {"auth_token": provider.token(iss="other")}
    assert login(server, provider.token()).error is None and login(server, provider.token(groups=[])).error == REFUSED
    assert service.login(server, fields=foreign, user={"aud": "$G"}).error is None
    assert service.login(server, fields=foreign, user={"aud": "$G", "name": "corp:ann"}).error == REFUSED


@pytest.mark.bulk
def test_rights_hold_on_every_node(make_server, provider):
    nodes = Nodes(make_server, config=WEB + provider.config(ROLES)).start()
    ann, name = provider.token(), "Bob O'Neil|x" + "ø" * 90
    ops = login(nodes[0], ann)
    for station in ("orders", "payments", "copies"):
        good(command(nodes[0], ann, "station", "add", station, "--replicas", "3"))
    for index, node in enumerate(nodes.nodes):
        assert Web(node, token=ann).post("users", json={"name": f"user{index}", "password": "a long password"}).status == 201
        good(command(node, provider.token(f"owner{index}"), "flow", "add", f"copy{index}", "--from", "payments", "--to", "copies"))
        # One person with two roles: requests in turn have the rights of their own tokens.
        wide, narrow = login(node, provider.token("eve")), login(node, provider.token("eve", groups=["readers"], seconds=600))
        for _ in range(2):
            assert len(wide.request("$JS.API.THEBES.FLOW.LIST")["flows"]) == index + 1
            assert narrow.request("$JS.API.THEBES.FLOW.LIST")["flows"] == []
            assert "error" in narrow.request(f"$JS.API.THEBES.FLOW.INFO.copy{index}")

    def subscribe(node, seconds):
        client = login(node, provider.token(name, groups=["readers"], seconds=seconds))
        assert client.sync("SUB _INBOX.pushed 1\r\n") == []
        return client

    def deliver(client, text):
        good(command(follower, ann, "produce", "orders", text))
        while client.next_message()[2] != text:
            pass

    leader = nodes[ops.request("$JS.API.STREAM.INFO.orders$1")["cluster"]["leader"]]
    follower, third = nodes.others(leader)
    bob = subscribe(follower, 20)
    push = {"stream_name": "orders$1", "config": {"durable_name": "push", "deliver_subject": "_INBOX.pushed", "ack_policy": "explicit", "ack_wait": 10**9}}
    assert "error" not in bob.request("$JS.API.CONSUMER.DURABLE.CREATE.orders$1.push", push)
    deliver(bob, "first")
    assert bob.next_error() == EXPIRED
    bob = subscribe(third, 3600)
    deliver(bob, "with the next token")
    until(lambda: "corp:Bob O'Neil|xø" in str(Web(third, token=ann).get("audit").json), "the beginning of the name in the audit log")
    brief = until(lambda: (client := login(follower, provider.token(name, groups=["readers"], seconds=3))).error is None and client, "a short login")
    assert brief.next_error() == EXPIRED
    leader.again()
    nodes.ready()
    deliver(bob, "after a shorter token and a new leader")
    good(command(third, ann, "produce", "payments", "paid"))
    until(lambda: login(third, ann).request("$JS.API.STREAM.INFO.copies$1").get("state", {}).get("messages") == 3, "the copies", pause=0.1)


@pytest.mark.bulk
def test_a_role_may_name_a_stored_account(make_server, provider):
    server = make_server(jetstream=True, config=PORTS + provider.config(ROLES))
    system, tenant = provider.token(groups=["system"]), provider.token(groups=["tenants"])
    assert login(server, tenant).error == REFUSED
    good(command(server, system, "account", "add", "later"))
    good(command(server, system, "user", "add", "first", "--account", "later", input="a long password"))
    server.again()
    client = login(server, tenant)
    assert [user["name"] for user in client.request("$JS.API.USER.LIST")["users"]] == ["first"]
    good(command(server, system, "user", "rm", "first", "--account", "later", "-y"))
    good(command(server, system, "account", "rm", "later", "-y"))
    assert client.next_error() == REFUSED


@pytest.mark.bulk
def test_a_management_role_saves_and_restores_the_work_of_others(make_server, provider, tmp_path):
    old, new = (make_server(jetstream=True, config=PORTS + provider.config(ROLES)) for _ in range(2))
    ann, bob = provider.token(), provider.token("bob")
    assert login(old, ann).error is None and login(new, ann).error is None
    for words in ("station add orders", "station add copies", "flow add copy --from orders --to copies"):
        good(command(old, bob, *words.split()))
    good(command(old, ann, "backup", tmp_path / "saved"))
    good(command(new, ann, "restore", tmp_path / "saved"))
    assert "corp:bob" in good(command(new, ann, "flow", "info", "copy"))
    good(command(new, bob, "flow", "resume", "copy"))
    good(command(new, bob, "produce", "orders", "after the restore"))
    client = login(new, ann)
    until(lambda: client.request("$JS.API.STREAM.INFO.copies$1")["state"]["messages"] == 1, "the copy", pause=0.1)


def test_mistakes_in_the_file_are_named_and_the_manual_has_none(tmp_path):
    def check(text):
        (tmp_path / "test.conf").write_text(text)
        code, out, err = thebes("server", "-t", "-c", tmp_path / "test.conf", env={"OIDC_SECRET": "secret"})
        return out + err if code else ""

    examples = re.findall(r"```\n([^`]*oidc \{.*?)```", (ROOT / "docs/operate/single-sign-on.md").read_text(), re.S)
    assert [check(text) for text in examples] == ["", "", ""]
    valid = f'oidc {{ providers: [{{ name: corp, issuer: "https://id.invalid", audience: thebes, roles: [{role("ops")}] }}] }}'
    for text, expected in [("oidc {}", "at least one provider"), (valid.replace("https://", "http://localhost."), "allow_http"),
                           (valid.replace("audience: thebes,", ""), "an audience"), (valid.replace("true", "false"), "either permissions or management"),
                           (valid.replace("ANY(", "ANY(("), "when: column"), (valid + "\naccounts { SHOP {} }", "an account"),
                           (valid + '\nauthorization { users: [{user: "corp:ann", password: p}] }', "corp:ann")]:
        assert expected in check(text), text
