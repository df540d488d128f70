# SPDX-License-Identifier: Apache-2.0
"""Tokens and JWTs with one name and different rights: each request and all stored work have those of their own login."""
import json
import time

import pytest

from support.cli_run import good
from support.harness import until
from support.identity_provider import Provider, role
from support.jwt_tools import JETSTREAM, Account, Key, Operator, Raw, User
from support.replicas import Nodes
from support.store_bytes import read_unpacked
from test_callout import Service
from test_jwt import FULL, SMALL, push
from test_oidc import command, login, reload

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

ROLES = role("ops") + role("clerks", 'permissions { read_stations: "orders*", write_stations: copies }')
NO_SECRETS = {"pub": {"deny": ["$JS.API.DIRECT.GET.vault.secret"]}}
NO_CONSUMERS = {"pub": {"deny": ["$JS.API.CONSUMER.>"]}}
FLOWS = "$JS.API.THEBES.FLOW"


@pytest.fixture
def provider(tmp_path):
    with Provider(tmp_path) as made:
        yield made


def add_push_consumer(client, stream="vault"):
    config = {"durable_name": "c", "deliver_subject": "_INBOX.pushed", "ack_policy": "none"}
    assert "error" not in client.request(f"$JS.API.CONSUMER.DURABLE.CREATE.{stream}.c", {"stream_name": stream, "config": config})


def is_suspended(admin, stream="vault"):
    info = admin.request(f"$JS.API.CONSUMER.INFO.{stream}.c")
    assert "error" not in info
    return info.get("suspended", False)


def use(client, admin):
    """Makes the server store the client's grant, and returns after a later change of the catalogue."""
    assert "error" not in client.request(f"{FLOWS}.LIST")
    assert "error" not in admin.request("$JS.API.STREAM.CREATE.later", {"name": "later"})
    assert admin.request("$JS.API.STREAM.DELETE.later")["success"]


def add_secret(admin):
    assert "error" not in admin.request("$JS.API.STREAM.CREATE.vault", {"name": "vault", "subjects": ["secret"]})
    assert admin.request("secret", "text")["seq"] == 1


def check_gets(narrow, wide):
    for _ in range(2):
        assert "denied" in narrow.request("$JS.API.STREAM.MSG.GET.vault", {"seq": 1})["error"]["description"]
        assert "error" not in wide.request(f"{FLOWS}.LIST") and "message" in wide.request("$JS.API.STREAM.MSG.GET.vault", {"seq": 1})


def test_work_keeps_the_role_of_its_token(make_server, provider):
    server = make_server(jetstream=True, config=SMALL + provider.config(ROLES))
    wide, narrow = login(server, provider.token()), login(server, provider.token(groups=["clerks"]))
    for stream in "orders$1", "payments$1", "copies$1":
        assert "error" not in wide.request(f"$JS.API.STREAM.CREATE.{stream}", {"name": stream, "subjects": [f"{stream}.>"]})
    add_push_consumer(narrow, "orders$1")
    good(command(server, provider.token(), "flow", "add", "f", "--from", "payments", "--to", "copies"))
    assert "error" in narrow.request(f"{FLOWS}.DELETE.f") and wide.request(f"{FLOWS}.LIST")["flows"][0]["changed_by"] == "corp:ann"
    assert not is_suspended(wide, "orders$1")
    reload(server, SMALL + provider.config(ROLES.replace("orders*", "nothing")))
    use(wide, wide)
    assert is_suspended(wide, "orders$1") and 'because user "corp:ann" has lost' in server.log_text()


def test_a_jwt_gets_no_rights_from_another_one_of_its_user(make_server):
    operator, scoped = Operator(), Key("A")

    def scope(template):
        return [{"kind": "user_scope", "key": scoped.public, "role": "r", "template": {"subs": -1, "payload": -1, **template}}]

    shop = Account(operator, limits=JETSTREAM, signing_keys=scope(NO_SECRETS))
    server = make_server(jetstream=True, config=SMALL + operator.config(shop, resolver=FULL))
    admin, ann = Raw(server, User(shop)), User(shop, signer=scoped, is_scoped=True)
    add_secret(admin)
    narrow = Raw(server, ann)
    add_push_consumer(narrow)
    check_gets(narrow, Raw(server, ann.edit()))
    assert not is_suspended(admin)
    push(Raw(server, User(operator.system)), shop.edit(JETSTREAM, {"iat": int(time.time()) + 1}, signing_keys=scope(NO_CONSUMERS)))
    use(Raw(server, ann.edit()), admin)
    assert is_suspended(admin)


@pytest.mark.bulk
def test_work_continues_with_the_rights_that_the_next_jwt_has_too(make_server):
    operator, now = Operator(), int(time.time())
    shop = Account(operator, limits=JETSTREAM)
    server = make_server(jetstream=True, config=SMALL + operator.config(shop, resolver=FULL))
    admin, ann = Raw(server, User(shop)), User(shop, claims={"iat": now - 100}, pub={"allow": ["$JS.API.CONSUMER.>", "old"]})
    add_secret(admin)
    add_push_consumer(Raw(server, ann))
    push(Raw(server, User(operator.system)), shop.edit(JETSTREAM, {"iat": now + 1}, revocations={ann.public: now - 50}))
    until(lambda: is_suspended(admin), "the revocation")
    for rights, is_allowed in [({"pub": {"allow": ["$JS.API.>"]}}, True), (NO_CONSUMERS, False), ({}, True),
                               ({"pub": {"allow": ["old", "$JS.API.STREAM.>"]}}, False), ({"pub": {"allow": ["$JS.API.CONSUMER.CREATE.vault.*"]}}, True)]:
        assert Raw(server, ann.edit(**rights)).error is None
        until(lambda expected=is_allowed: is_suspended(admin) != expected, f"the effect of {rights}")


def callout_config(issuer):
    return f"""authorization {{ timeout: 30, users: [{{user: service, password: p}}], auth_callout {{ issuer: {issuer.public}, auth_users: [service] }} }}"""


@pytest.mark.bulk
def test_a_callout_may_give_one_name_different_rights(make_server):
    issuer = Key("A")
    server = make_server(jetstream=True, config=SMALL + callout_config(issuer))
    service, admin = Service(server, issuer, user="service", **{"pass": "p"}), Raw(server, user="service", **{"pass": "p"})

    def ann(rights, name="ann"):
        return service.login(server, user={"aud": "$G", "name": name}, nats=rights)

    add_secret(admin)
    narrow = ann(NO_SECRETS)
    check_gets(narrow, ann({}))
    add_push_consumer(narrow)
    assert ann(NO_CONSUMERS).error is None
    until(lambda: is_suspended(admin), "the loss of the right")
    assert ann({}, "ann\x1flatest").error == "Authorization Violation"


@pytest.mark.bulk
def test_new_conditions_end_the_work_of_a_person_whom_they_exclude(make_server, provider):
    server = make_server(jetstream=True, config=SMALL + provider.config(ROLES))
    admin = login(server, provider.token())
    for name in "bob", "eve":
        stream = f"orders-{name}$1"
        assert "error" not in admin.request(f"$JS.API.STREAM.CREATE.{stream}", {"name": stream, "subjects": [f"{stream}.>"]})
        add_push_consumer(clerk := login(server, provider.token(name, groups=["clerks"])), stream)
    reload(server, SMALL + provider.config(ROLES.replace("'clerks' =", "payload.sub <> 'bob' AND 'clerks' =")))
    until(lambda: is_suspended(admin, "orders-bob$1") and not is_suspended(admin, "orders-eve$1"), "the new conditions")
    assert clerk.sync() == []


@pytest.mark.bulk
def test_only_a_management_role_writes_to_its_sections_of_the_audit_log(make_server, provider):
    server = make_server(jetstream=True, config=SMALL + provider.config(ROLES))
    wide, narrow = login(server, provider.token()), login(server, provider.token(groups=["clerks"]))
    for client, station, is_of_others in (wide, "orders", False), (narrow, "copies", True):
        assert "error" not in client.request(f"$JS.API.STREAM.CREATE.{station}$1", {"name": f"{station}$1", "subjects": [f"{station}$1.>"]})
        until(lambda name=station: name in good(command(server, provider.token(), "audit")), "the entry")
        assert any(b"others_setup" in read_unpacked(path) for path in server.directory.rglob("*") if path.is_file()) == is_of_others


@pytest.mark.bulk
def test_roles_stay_apart_on_every_node_and_through_a_restore(make_server, provider, tmp_path):
    nodes = Nodes(make_server, config=SMALL + provider.config(ROLES)).start()
    wide, narrow = provider.token(), provider.token(groups=["clerks"])
    assert all(login(node, wide).error is None for node in nodes.nodes)
    for station in "orders", "payments", "copies":
        good(command(nodes[0], wide, "station", "add", station, "--replicas", "3"))
    good(command(nodes[1], wide, "flow", "add", "wide", "--from", "payments", "--to", "copies"))
    good(command(nodes[2], narrow, "flow", "add", "narrow", "--from", "orders", "--to", "copies"))
    clients = [(login(node, token), names) for node in nodes.nodes for token, names in [(wide, ["narrow", "wide"]), (narrow, ["narrow"])]]
    for i, (client, _) in enumerate(clients):
        assert client.sync(f"SUB _INBOX.list{i} 1\r\n") == []
    for _ in range(30):
        for i, (client, _) in enumerate(clients):
            client.publish(f"{FLOWS}.LIST", reply=f"_INBOX.list{i}")
        for client, names in clients:
            assert sorted(flow["name"] for flow in json.loads(client.next_message()[2])["flows"]) == names
    for node in nodes.nodes:
        assert "payments" in good(command(node, wide, "station", "ls")) and "payments" not in good(command(node, narrow, "station", "ls"))
        assert command(node, narrow, "clients", "ls")[::2] == (0, "")

    good(command(nodes[0], wide, "backup", tmp_path / "saved"))
    for node in nodes.nodes:
        node.kill()
    for node in nodes.nodes:
        node.start()
    nodes.ready()
    assert login(nodes[0], provider.token("bob")).error is None
    for station in "orders", "payments":
        good(command(nodes[0], provider.token("bob"), "produce", station, "after a restart"))
    admin = login(nodes[0], provider.token("bob"))
    until(lambda: admin.request("$JS.API.STREAM.INFO.copies$1").get("state", {}).get("messages") == 2, "both copies", pause=0.1)

    new = make_server(jetstream=True, config=SMALL + provider.config(ROLES))
    admin = login(new, wide)
    good(command(new, wide, "restore", tmp_path / "saved", "--replicas", "1"))
    for flow in "wide", "narrow":
        good(command(new, wide, "flow", "resume", flow))
    until(lambda: "logs in again with the role clerks" in good(command(new, wide, "flow", "info", "narrow")), "the reason", pause=0.2)
    for station in "orders", "payments":
        good(command(new, wide, "produce", station, "after the restore"))
    assert "error" not in login(new, narrow).request(f"{FLOWS}.LIST")
    until(lambda: admin.request("$JS.API.STREAM.INFO.copies$1")["state"]["messages"] == 2, "both copies", pause=0.1)
