# SPDX-License-Identifier: Apache-2.0
"""Logins by nkey and JWT, and the resolvers."""
import datetime
import json
import os
import socket
import subprocess
import time
import zoneinfo

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import BUILD, until
from support.jwt_tools import JETSTREAM, Account, Key, Operator, Raw, User, b64, claims_of, login_error
from support.replicas import Nodes
from support.web_client import Web

REFUSED = "Authorization Violation"
FULL = "{ type: full, allow_delete: true }"
SMALL = "journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n"


def denied(action, subject):
    return [f'Permissions Violation for {action} to "{subject}"']


def push(admin, account, count=1):
    answers = admin.request("$SYS.REQ.CLAIMS.UPDATE", account.jwt, count)
    assert all(answer["data"]["message"] == "jwt updated" for answer in (answers if count > 1 else [answers])), answers


def hours(start, end, zone="UTC"):
    """Returns the claims for a time of day from `start` to `end` seconds from now."""
    now = datetime.datetime.now(zoneinfo.ZoneInfo(zone))
    start, end = ((now + datetime.timedelta(seconds=s)).strftime("%H:%M:%S") for s in (start, end))
    return {"times": [{"start": start, "end": end}], "times_location": zone}


def test_only_the_owner_of_an_nkey_logs_in_as_its_user(make_server, tmp_path):
    ann, leaf, stranger = Key("U"), Key("U"), Key("U")
    config = f"""authorization {{ users: [{{ nkey: {ann.public}, permissions: {{ publish: "ann.>" }} }},
        {{ nkey: {leaf.public}, allowed_connection_types: LEAFNODE }}, {{ user: bob, password: p }}] }}"""
    server = make_server(config=config)
    with Raw(server, ann) as first:
        assert first.error is None and len(first.greeting["nonce"]) == 15
        assert first.sync("PUB ann.x 0\r\n\r\nPUB bob.x 0\r\n\r\n") == denied("Publish", "bob.x")
        replayed = ann.sign(first.greeting["nonce"].encode())
        for who, fields in [(stranger, {}), (leaf, {}), (stranger, {"nkey": ann.public}), (ann, {"sig": replayed}),
                            (ann, {"sig": ""}), (ann, {"sig": ann.sign(b"")}), (None, {"user": ann.public}),
                            (None, {"user": ann.public, "pass": ""}), (ann, {"nkey": "bob"}), (ann, {"nkey": ann.public[:-1]})]:
            assert login_error(server, who, **fields) == REFUSED, fields
        assert login_error(server, user="bob", **{"pass": "p"}) is None
        (tmp_path / "ann.nk").write_text(ann.seed + "\n")
        good(thebes("pub", "ann.x", "hello", "--server", server.url(), "--nkey", tmp_path / "ann.nk"))
        (server.directory / "server.conf").write_text(config.replace(ann.public, stranger.public))
        server.reload()
        assert first.next_error() == REFUSED


def test_a_user_jwt_counts_only_with_its_chain_of_trust_and_its_conditions(make_server):
    operator, signer, now = Operator(), Key("A"), int(time.time())
    shop = Account(operator, signing_keys=[signer.public])
    foreign, unknown, strict = Account(Key("O")), Account(operator), Account(operator, limits={"disallow_bearer": True})
    expired, selfmade = Account(operator, claims={"exp": now - 5}), Account(operator)
    selfmade.signer = selfmade
    revoked, renewed = User(shop, claims={"iat": now - 50}), User(shop)
    shop.edit(signing_keys=[signer.public], revocations={revoked.public: now - 50, renewed.public: now - 50})
    server = make_server(config=operator.config(shop, foreign, strict, expired, selfmade.edit()))
    ann, bearer = User(shop), User(shop, bearer_token=True)
    for user in [ann, renewed, User(shop, signer=signer), User(shop, src=["10.0.0.0/8", "127.0.0.9/24"]), User(shop, src="::1/128,127.0.0.1/32"),
                 User(shop, allowed_connection_types=["standard", "FUTURE"]), User(shop, **hours(-600, 600)),
                 User(shop, **hours(-600, 600, "Asia/Kolkata")), User(shop, **hours(-600, -1200, "America/New_York"))]:
        assert login_error(server, user) is None, claims_of(user.jwt)
    assert login_error(server, jwt=bearer.jwt) is None
    for user in [User(foreign), User(unknown), User(expired), User(selfmade), revoked, User(shop, signer=Key("A")), User(shop, signer=strict),
                 User(shop, signer=operator), User(strict, bearer_token=True), User(shop, claims={"exp": now - 5}),
                 User(shop, claims={"nbf": now + 600}), User(shop, src=["10.0.0.0/8"]), User(shop, src=["nonsense"]),
                 User(shop, allowed_connection_types=["WEBSOCKET"]), User(shop, allowed_connection_types=["FUTURE"]),
                 User(shop, proxy_required=True), User(shop, **hours(600, 1200)), User(shop, pub={"deny": "x"}),
                 User(shop, pub={"deny": ["a..b"]}), User(shop, **{**hours(-600, 600), "times_location": "Asia/Kolkata"}),
                 User(shop, **{**hours(-600, 600), "times_location": "Nowhere/Town"})]:
        assert login_error(server, user) == REFUSED, claims_of(user.jwt)
    header, payload, signature = bearer.jwt.split(".")
    short_issuer = b64(json.dumps({**claims_of(bearer.jwt), "iss": shop.public[:40]}).encode())
    for fields in [{}, {"jwt": ann.jwt}, {"jwt": shop.jwt}, {"jwt": operator.jwt}, {"jwt": f"{header}.{payload}."}, {"jwt": "a.b.c"},
                   {"jwt": f"{header}.{short_issuer}.{signature}"}, {"jwt": f"{header}.{b64(b'null')}.{signature}"},
                   {"jwt": f"{b64(json.dumps({'typ': 'JWT', 'alg': 'none'}).encode())}.{payload}.{signature}"},
                   {"jwt": f"{header}.{payload}.{ann.jwt.split('.')[2]}"}, {"jwt": bearer.jwt, "account": operator.system.public},
                   {"user": "ann", "pass": "secret"}]:
        assert login_error(server, **fields) == REFUSED, fields
    assert login_error(server, User(shop), jwt=ann.jwt) == REFUSED
    with Raw(server, ann, waits=False) as replaced:
        assert replaced.sync("CONNECT " + json.dumps({"jwt": User(operator.system).jwt}) + "\r\n") == [REFUSED, "closed"]
    for first in ["PING\r\n", "SUB > 1\r\n", "PUB x 0\r\n\r\n"]:
        with socket.create_connection(("127.0.0.1", server.port), timeout=30) as early:
            early.sendall(first.encode())
            assert early.makefile().read().splitlines()[1:] == [f"-ERR '{REFUSED}'"]
    assert "the JWT does not allow connections from this address" in server.log_text()


def test_permissions_scopes_and_limits_come_from_the_jwts(make_server):
    operator, scoped = Operator(), Key("A")
    template = {"pub": {"allow": ["{{account-name()}}.{{name()}}.>", "team.{{tag(team)}}"]}, "sub": {"allow": ["no.{{tag(missing)}}"]}, "payload": 8}
    shop = Account(operator, "shop", limits={"conn": 2, "subs": 2}, default_permissions={"pub": {"deny": ["secret"]}},
                   signing_keys=[{"kind": "user_scope", "key": scoped.public, "role": "r", "template": template}])
    other = Account(operator)
    server = make_server(config=operator.config(shop, other))
    with Raw(server, User(shop, "ann", scoped, is_scoped=True, tags=["team:red", "team:blue"])) as ann, Raw(server, User(shop)) as plain:
        assert ann.sync("PUB shop.ann.x 0\r\n\r\nPUB team.red 0\r\n\r\nPUB team.blue 0\r\n\r\nPUB team.green 0\r\n\r\n") == denied("Publish", "team.green")
        assert ann.sync("SUB anything 1\r\n") == denied("Subscription", "anything")
        assert plain.sync("PUB secret 0\r\n\r\n") == denied("Publish", "secret")
        assert plain.sync("SUB a 1\r\nSUB b 2\r\nSUB c 3\r\n") == ["maximum subscriptions exceeded"]
        with Raw(server, User(other)) as stranger:
            assert stranger.sync("PUB a 0\r\n\r\n") == [] and plain.sync() == [] and plain.messages == []
        assert login_error(server, User(shop)) == "maximum account active connections exceeded"
        assert ann.info["max_payload"] == 8 and ann.sync("PUB team.red 9\r\n123456789\r\n") == ["Maximum Payload Violation", "closed"]
    assert login_error(server, User(shop, "bob", scoped, is_scoped=True, pub={"allow": [">"]})) == REFUSED


def test_open_connections_end_with_expiry_revocation_and_their_signing_key(make_server):
    operator, signer = Operator(), Key("A")
    shop = Account(operator, signing_keys=[signer.public])
    server = make_server(config=operator.config(shop, brief := Account(operator)))
    admin, revoked = Raw(server, User(operator.system)), User(shop)

    def update(account):
        assert admin.request(f"$SYS.REQ.ACCOUNT.{account.public}.CLAIMS.UPDATE", account.jwt)["data"]["message"] == "jwt updated"
    stays, *ending = [Raw(server, user) for user in (User(shop), revoked, User(shop, signer=signer), User(brief))]
    update(shop.edit(revocations={revoked.public: int(time.time())}, default_permissions={"pub": {"deny": ["x"]}}))

    def soon():
        return {"exp": int(time.time()) + 3}

    for new_user in (lambda: User(shop, claims=soon()), lambda: User(shop, **hours(-600, 3))):
        ending.append(until(lambda: not (client := Raw(server, new_user())).error and client, "a login before the end"))
    update(brief.edit(claims=soon()))
    assert [c.error or c.next_error() for c in ending] == [
        "User Authentication Revoked", REFUSED, "Account Authentication Expired", "User Authentication Expired", "User Authentication Expired"]
    assert stays.sync("PUB x 0\r\n\r\n") == denied("Publish", "x")
    update(brief.edit())
    assert login_error(server, User(brief)) is None
    (server.directory / "server.conf").write_text(operator.config(shop, added := Account(operator)) + f"resolver_pinned_accounts: [{added.public}]")
    server.reload()
    assert stays.next_error() == REFUSED and login_error(server, User(added)) is None and admin.sync() == []
    assert server.stop() == 0


def test_full_resolver_stores_accounts_with_their_jetstream_limits_on_three_nodes(make_server):
    operator = Operator()
    nodes = Nodes(make_server, config=operator.config(resolver=FULL)).start()
    shop = Account(operator, limits={**JETSTREAM, "streams": 1, "conn": 3})
    ann, admin = User(shop), Raw(nodes[0], User(operator.system))
    push(admin, shop, count=3)
    first = Raw(nodes[1], ann)
    assert "error" not in first.request("$JS.API.STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    assert first.request("S", "one")["seq"] == 1
    assert first.request("$JS.API.STREAM.CREATE.T", {"name": "T"})["error"]["err_code"] == 10027

    # A push consumer runs as its user, on whichever node leads.
    bob = User(shop, pub={"deny": ["secret"]})
    with Raw(nodes[2], bob) as maker:
        config = {"durable_name": "c", "deliver_subject": "out", "ack_policy": "none"}
        assert "error" not in maker.request("$JS.API.CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config})
    first.send("SUB out 1\r\n")
    assert first.next_message()[2] == "one"

    others = [Raw(nodes[1], ann), Raw(nodes[1], ann)]
    until(lambda: login_error(nodes[0], ann) == "maximum account active connections exceeded", "the limit of the cluster", pause=0.1)
    for connection in (first, admin, *others):
        connection.close()
    for node in nodes.nodes:
        node.kill()
    for node in nodes.nodes:
        node.start()
    nodes.ready()
    first, admin = Raw(nodes[2], ann), Raw(nodes[0], User(operator.system))
    assert first.request("S", "two")["seq"] == 2
    first.send("SUB out 1\r\n")
    while first.next_message()[2] != "two":
        pass
    old = shop.jwt
    push(admin, shop.edit(JETSTREAM, {"iat": int(time.time()) + 1}, revocations={bob.public: int(time.time())}), count=3)
    until(lambda: any("push consumer c of stream S is suspended" in node.log_text() for node in nodes.nodes), "the suspension")
    for token, why in [(old, "newer"), (Account(Key("O")).jwt, "not trusted"), (ann.jwt, "not that of an account"), ("x", "invalid")]:
        assert why in admin.request("$SYS.REQ.CLAIMS.UPDATE", token)["error"]["description"]

    def delete(signer, account):
        token = signer.issue(None, signer.public, {"accounts": [account.public]}, iat=int(time.time()) + 1)
        return admin.request("$SYS.REQ.CLAIMS.DELETE", token, 3)
    assert all("error" in answer for answer in delete(Key("O"), shop) + delete(operator, operator.system))
    assert admin.request("$SYS.REQ.CLAIMS.LIST")["data"] == sorted([shop.public, operator.system.public])
    assert "is not removed" in admin.request(f"$JS.API.ACCOUNT.PURGE.{shop.public}")["error"]["description"]
    assert [answer["data"]["message"] for answer in delete(operator, shop)] == ["deleted 1 accounts"] * 3
    assert first.next_error() == "Account Authentication Expired"
    assert [login_error(node, ann) for node in nodes.nodes] == [REFUSED] * 3
    assert [row["name"] for row in admin.request("$JS.API.THEBES.CLUSTER.ACCOUNTS")["accounts"] if row["is_removed"]] == [shop.public]
    assert until(lambda: admin.request(f"$JS.API.ACCOUNT.PURGE.{shop.public}").get("streams"), "the purge") == 1
    assert [node.stop() for node in nodes.nodes] == [0] * 3


def test_directory_of_nats_server_is_taken_over_also_without_jetstream(make_server, tmp_path):
    operator = Operator()
    old, new = Account(operator, limits=JETSTREAM), Account(operator)
    (tmp_path / "jwt").mkdir()
    (tmp_path / "jwt" / f"{old.public}.jwt").write_text(old.jwt)
    server = make_server(config=SMALL + operator.config(resolver=f'{{ type: full, dir: "{tmp_path}/jwt", interval: "2m" }}'))
    with Raw(server, User(operator.system)) as admin, Raw(server, User(old)) as ann:
        push(admin, new)
        assert not ann.info.get("jetstream") and "error" in ann.request("$JS.API.INFO")
    (tmp_path / "jwt" / f"{old.public}.jwt").unlink()
    server.again()
    assert login_error(server, User(old)) is None and login_error(server, User(new)) is None


def test_command_line_and_web_port_log_in_with_jwts(make_server, tmp_path):
    operator = Operator()
    shop = Account(operator, limits={"tiered_limits": {"R1": JETSTREAM}})
    wide = Account(operator, limits={"tiered_limits": {"R3": JETSTREAM}})
    server = make_server(config=SMALL + 'web { listen: "127.0.0.1:-1" }\nhttp: "127.0.0.1:-1"\n' + operator.config(shop, wide), jetstream=True)
    ann, bearer, env = User(shop), User(shop, bearer_token=True), {"XDG_CONFIG_HOME": str(tmp_path)}
    good(thebes("station", "add", "orders", "--server", server.url(), "--creds", ann.creds(tmp_path)))
    bad(thebes("station", "add", "orders", "--server", server.url(), "--creds", User(wide).creds(tmp_path)), 1, "tiered limit")
    bad(thebes("station", "ls", "--server", server.url()), 1, REFUSED, "--creds")
    bad(thebes("station", "ls", "--server", server.url(), "--creds", tmp_path / "missing"), 1, "can not read")
    server.again()

    good(thebes("context", "add", "shop", "--server", server.url("u", "hidden"), "--creds", ann.creds(tmp_path), env=env))
    assert (tmp_path / "thebes/context/shop.json").stat().st_mode & 0o077 == 0
    subprocess.run([BUILD / "tools/bin/nats", "context", "add", "theirs", "--server", server.url(), "--creds", ann.creds(tmp_path)],
                   env={**os.environ, **env}, check=True, capture_output=True)
    good(thebes("produce", "orders", "one", "--context", "theirs", env=env))
    good(thebes("context", "use", "shop", env=env))
    assert "orders" in good(thebes("station", "ls", env=env))
    bad(thebes("station", "ls", "--server", server.url(), env=env), 1, REFUSED)  # a named server gets no saved login
    assert [(row["context"], row["source"], row["selected"], row["server"]) for row in lines(thebes("context", "ls", "--json", env=env))] == [
        ("shop", "thebes", True, server.url()), ("theirs", "nats", False, server.url())]
    good(thebes("context", "rm", "shop", env=env))
    bad(thebes("station", "ls", "--context", "shop", env=env), 1, "no readable saved connection")

    assert "orders" in json.dumps(Web(server, token=bearer.jwt).get("stations").json)
    refusal = Web(server, token=ann.jwt).get("stations")
    assert refusal.status == 401 and "bearer token" in refusal.message
    assert Web(server, token=User(shop, bearer_token=True, src=["10.0.0.0/8"]).jwt).get("stations").status == 401
    token = Web(server).post("login", json={"password": bearer.jwt}).json["token"]
    assert Web(server, token=token).get("session").json["account"] == shop.public
    with Raw(server, User(operator.system)) as admin, Raw(server, jwt=bearer.jwt, auth_token="planted"):
        shown = json.dumps([admin.request(f"$SYS.REQ.SERVER.PING.{page}", {"auth": True}) for page in ("CONNZ", "VARZ", "ACCOUNTZ")])
        assert bearer.public in shown
        for secret in (bearer.jwt.split(".")[2], "planted"):
            assert secret not in shown + server.log_text()
        shop.edit(JETSTREAM, revocations={"*": int(time.time())})
        admin.request(f"$SYS.REQ.ACCOUNT.{shop.public}.CLAIMS.UPDATE", shop.jwt)
    assert [Web(server, token=t).get("stations").status for t in (token, bearer.jwt)] == [401, 401]


@pytest.mark.bulk
def test_nsc_pushes_pulls_and_deletes_accounts_on_three_nodes(make_server, tmp_path):
    def nsc(*words):
        done = subprocess.run([BUILD / "tools/bin/nsc", "-H", tmp_path / "nsc", *words], capture_output=True, text=True, cwd=tmp_path,
                              env={**os.environ, "HOME": str(tmp_path), "NSC_NO_SELF_UPDATE": "1"}, timeout=60)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    def stations(node):
        return thebes("station", "ls", "--server", node.url(), "--creds", creds)
    nsc("add", "operator", "--sys", "-n", "post-quantum")
    with pytest.raises(RuntimeError, match="--alg ed25519"):
        make_server(config=nsc("generate", "config", "--mem-resolver"))

    nsc("add", "operator", "--sys", "--generate-signing-key", "-n", "O", "--alg", "ed25519")
    config = nsc("generate", "config", "--nats-resolver").replace("allow_delete: false", "allow_delete: true").replace("./jwt", f"{tmp_path}/jwt")
    nodes = Nodes(make_server, config=config).start()
    nsc("edit", "operator", "--account-jwt-server-url", nodes[0].url())
    nsc("add", "account", "shop")
    nsc("edit", "account", "shop", "--js-disk-storage", "1G", "--sk", "generate")
    nsc("add", "user", "ann", "-a", "shop")
    creds = next((tmp_path / "nsc").rglob("ann.creds"))
    assert "pushed to a total of 3 nats-server" in nsc("push", "-a", "shop")
    good(thebes("station", "add", "orders", "--replicas", "3", "--server", nodes[1].url(), "--creds", creds))
    assert "orders" in good(stations(nodes[2]))
    stored = next((tmp_path / "nsc").rglob("shop.jwt"))
    pushed = stored.read_text()
    stored.unlink()
    nsc("pull", "-A")
    assert stored.read_text() == pushed
    nsc("revocations", "add-user", "-a", "shop", "-n", "ann")
    nsc("push", "-A")
    bad(stations(nodes[2]), 1, REFUSED)
    nsc("revocations", "delete-user", "-a", "shop", "-n", "ann")
    nsc("push", "-a", "shop")
    good(stations(nodes[1]))
    nsc("delete", "account", "-n", "shop", "--force")
    assert "pruned nats-server n2" in nsc("push", "--prune")
    for node in nodes.nodes:
        bad(stations(node), 1, REFUSED)
