# SPDX-License-Identifier: Apache-2.0
"""The first stored account closes the global account to clients without credentials."""
import pytest

from support.cli_run import bad, good, thebes
from support.harness import until
from support.jwt_tools import Raw, login_error
from support.replicas import Nodes
from support.tenants import accounts, reload_with
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

SYSTEM = accounts(SYS="") + "system_account: SYS\n"
JOURNAL = "journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n"
WEB = 'web { listen: "127.0.0.1:-1" }\n'
GUEST = "authorization { users: [{ user: guest }] }\nno_auth_user: guest\n"


def admin(server, *words):
    return thebes(*words, "--server", server.url("sys", "pw"), "--timeout", "60s", input="")


def anonymous(server, *words):
    return thebes(*words, "--server", server.url(), "--timeout", "60s")


def test_an_unused_global_account_is_closed_without_a_question(make_server):
    server = make_server(config=SYSTEM + JOURNAL, jetstream=True)
    good(admin(server, "account", "add", "acme"))
    assert login_error(server)
    assert server.stop() == 0
    assert login_error(server.start())
    good(admin(server, "account", "add", "second"))
    assert admin(server, "account", "rm", "second", "-y")[::2] == (0, "")
    warning = "clients without credentials can use the account $G again"
    assert warning in admin(server, "account", "rm", "acme")[2]
    assert login_error(server)
    code, _, err = admin(server, "account", "rm", "acme", "-y")
    assert code == 0 and warning in err
    assert not login_error(server)


@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.costly)])
def test_connections_need_a_confirmation_and_end(make_server, count):
    nodes = Nodes(make_server, config=SYSTEM).start().nodes if count > 1 else [make_server(config=SYSTEM + JOURNAL, jetstream=True)]
    clients = [Raw(node) for node in nodes]
    bad(admin(nodes[0], "account", "add", "acme"), 1, "no_auth_user", "-y")
    assert not any(client.sync() for client in clients)
    good(admin(nodes[0], "account", "add", "acme", "-y"))
    for node, client in zip(nodes, clients):
        with client:
            until(lambda client=client: "Authorization Violation" in client.read(), "the end of the connection")
        assert login_error(node)
    good(admin(nodes[-1], "account", "add", "second"))


def test_streams_need_a_confirmation_and_no_auth_user_opens_them_again(make_server, tmp_path):
    other = make_server(config=SYSTEM + JOURNAL, jetstream=True)
    good(admin(other, "account", "add", "acme"))
    good(admin(other, "backup", tmp_path / "saved"))
    server = make_server(config=SYSTEM + WEB + JOURNAL, jetstream=True)
    good(anonymous(server, "station", "add", "orders"))

    assert Web(server, "sys", "pw").put("accounts/acme", json={"fields": {}}).status == 409
    code, _, err = admin(server, "restore", tmp_path / "saved")
    assert code == 1 and "no_auth_user" in err
    good(admin(server, "restore", tmp_path / "saved", "-y"))
    assert login_error(server)

    good(admin(server, "account", "rm", "acme", "-y"))
    assert Web(server, "sys", "pw").put("accounts/acme", json={"fields": {}, "accept_loss": True}).status == 200
    assert login_error(server)
    reload_with(server, GUEST + SYSTEM + WEB + JOURNAL)
    assert "orders" in good(anonymous(server, "station", "ls"))
