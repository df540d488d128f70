# SPDX-License-Identifier: Apache-2.0
"""Accounts that are added while the server runs."""
import json

import pytest

from support.cli_run import thebes
from support.harness import nth_seq, until
from support.jwt_tools import Raw, login_error
from support.replicas import Nodes
from support.tenants import accounts, reload_with
from support.web_client import Web

SYSTEM = accounts(SYS="") + "system_account: SYS\n"
ANN = {"user": "ann", "pass": "secret-of-ann"}


def run(server, *words, login=("sys", "pw"), **options):
    code, out, err = thebes(*words, "-s", server.url(*login), "--timeout", "30s", **options)
    return out if code == 0 else f"failed: {err}"


def add_acme(server):
    assert "added account acme" in run(server, "account", "add", "acme", "--max-streams", 1, "--max-store", "1MiB", "--max-connections", 2)
    assert "added user ann" in run(server, "user", "add", "ann", "--account", "acme", "--management", input=ANN["pass"])


def test_life_of_a_stored_account(make_server):
    rest = 'web { listen: "127.0.0.1:-1" }\njournal { slot_size: 1MB, slot_count: 4 }\n'
    guest = "authorization { users: [{ user: guest }] }\nno_auth_user: guest\n"
    server = make_server(config=guest + SYSTEM + rest, jetstream=True)
    add_acme(server)
    with Raw(server, **ANN) as ann, Raw(server, **ANN), Raw(server) as anonymous:
        assert "maximum account" in login_error(server, **ANN).lower()
        assert "error" not in ann.request("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
        assert ann.request("s", "kept")["seq"] == nth_seq(1)
        assert ann.request("$JS.API.STREAM.CREATE.T", {"name": "T"})["error"]["err_code"] == 10027
        assert anonymous.request("$JS.API.STREAM.NAMES")["total"] == 0
        for client in (ann, anonymous):
            assert client.request("$JS.API.THEBES.OBJECT.PUT.account.acme", {"fields": {}})["error"]["code"] == 403
        assert anonymous.request("$JS.API.USER.LIST", {"account": "acme"})["error"]["code"] == 403
        assert ann.request("$JS.API.USER.LIST", {"account": "SYS"})["error"]["err_code"] == 15300
    assert "exists" in run(server, "account", "add", "acme") and "configuration file" in run(server, "account", "add", "SYS")
    assert "changed" in run(server, "account", "set", "acme", "--max-streams", 2, "--unlimited", "max-connections")
    assert json.loads(run(server, "account", "ls", "--json"))["fields"] == {"max_streams": 2, "max_store": 1024 * 1024}

    server.again()
    with Raw(server, **ANN) as ann:
        assert ann.request("s", "more")["seq"] == nth_seq(2) and "error" not in ann.request("$JS.API.STREAM.CREATE.T", {"name": "T"})
        assert "removed" in run(server, "account", "rm", "acme", "-y")
        assert ann.next_error() == "Authorization Violation" == login_error(server, **ANN)

    web = Web(server.again(), "sys", "pw")
    assert web.put("/api/v1/accounts/acme", json={"fields": {"max_streams": 0}}).status == 400
    assert web.put("/api/v1/accounts/acme", json={"fields": {}, "revive": True}).status == 200
    assert web.post("/api/v1/accounts/acme/users", json={"name": "bob", "password": "secret-of-bob"}).status == 201
    assert [account["name"] for account in web.get("/api/v1/accounts").json["accounts"]] == ["acme"]
    assert Web(server, "ann", ANN["pass"]).get("/api/v1/accounts").status == 403
    with Raw(server, **ANN) as ann:
        assert ann.request("s", "back")["seq"] == nth_seq(3)

    # The file takes over the name, and gives it up again.
    reload_with(server, accounts(SYS="", acme="jetstream: false") + "system_account: SYS\n" + rest)
    with Raw(server, user="acme", **{"pass": "pw"}) as of_file:
        assert of_file.request("$JS.API.INFO")["error"]["err_code"] == 10039
    assert "stored account" in run(server, "user", "ls", "--account", "acme")
    reload_with(server, SYSTEM + rest)
    with Raw(server, **ANN) as ann:
        assert ann.request("$JS.API.INFO")["streams"] == 2
    assert web.delete("/api/v1/accounts/acme").status == 200 and web.get("/api/v1/accounts/acme").status == 404
    assert server.stop() == 0


@pytest.mark.bulk
def test_stored_account_is_on_all_nodes(make_server):
    nodes = Nodes(make_server, config=SYSTEM).start()
    nodes.ready()
    add_acme(nodes[1])
    with Raw(nodes[0], **ANN) as first, Raw(nodes[2], **ANN) as third:
        assert "error" not in first.request("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
        assert third.request("s", "one")["seq"] == 1
    nodes[0].again()
    nodes.ready()
    with Raw(nodes[0], **ANN) as ann:
        assert ann.request("s", "two")["seq"] == 2
        assert "removed" in run(nodes[2], "account", "rm", "acme", "-y")
        assert ann.next_error() == "Authorization Violation"
    until(lambda: all(login_error(node, **ANN) for node in nodes[:]), "the end of the logins")
