# SPDX-License-Identifier: Apache-2.0
"""Classes of faults from the security advisories of nats-server that no test of a single feature covers.

Elsewhere: input before a login (test_leaf_guards.py, test_websocket.py, tests/fuzz), expiry and revocation (test_jwt.py),
tokens, cycles and Nats-Request-Info (test_sharing.py), injection into routes (tests/unit/messaging/routes), ciphers (test_tls_choices.py)."""
import socket
import urllib.error
import urllib.request

import pytest

from support.jwt_tools import login_error
from support.tenants import Tenant, accounts

PLANTED = "planted-secret"
USERS = f"""jetstream: true
users: [{{user: a, password: pw}}, {{user: planted, password: {PLANTED}}}
  {{user: queue, password: pw, permissions: {{subscribe: {{allow: [">", "> q"], deny: ["secret.*", "job bad"]}}}}}}]"""
EDGES = [-2**63, -1, 0, 2**31, 2**63 - 1, 2**64 - 1]


@pytest.fixture
def server(make_server):
    config = accounts(A=USERS, B="jetstream: true", SYS="") + 'system_account: SYS\nhttp: "127.0.0.1:-1"\njournal { slot_size: 1MB, slot_count: 4 }'
    return make_server(config=config, jetstream=True)


def page(server, path):
    try:
        with urllib.request.urlopen(server.monitoring + path, timeout=30) as answer:
            return answer.read().decode()
    except urllib.error.HTTPError as error:
        assert error.code < 500, path
        return error.read().decode()


def test_no_way_around_the_login_or_a_deny_entry(server):
    witness, denied = Tenant(server, "a", ">"), Tenant(server, "queue", "> q", "*.* other", "* bad")
    for first in ("PUB x 0\r\n\r\n", "HPUB x 12 12\r\nNATS/1.0\r\n\r\n\r\n", "SUB > 1\r\n", "RMSG A x 0\r\n\r\n", "LMSG x 0\r\n\r\n", "LS+ >\r\n"):
        with socket.create_connection(("127.0.0.1", server.port), timeout=30) as s:
            s.sendall(first.encode() + b"PING\r\n")
            assert b"PONG" not in s.makefile("rb").read(), first
    for fields in ({"account": "A"}, {"new_account": True, "account": "C"}):
        assert login_error(server, user="b", **{"pass": "pw"}, **fields)
    for fields in ({}, {"nkey": "UAA", "sig": "AA"}, {"jwt": "e30.e30.AA", "sig": ""}):
        assert login_error(server, **fields)
    assert witness.take() == []
    witness.sync("PUB secret.x 0\r\n\r\nPUB job 0\r\n\r\n")
    assert denied.subjects() == ["job"]  # once, for the queue q


def test_users_beside_a_lone_system_account_need_a_login(make_server):
    assert login_error(make_server(config=accounts(SYS="") + "system_account: SYS\nauthorization { users: [{user: a, password: pw}] }"))


def test_requests_stay_in_their_account_and_survive_extreme_numbers(server):
    a, b = Tenant(server, "a"), Tenant(server, "b")
    assert "error" not in a.ask("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]}) and a.ask("s", "x")["seq"] == 1
    for request in ("STREAM.PURGE.S", "STREAM.DELETE.S", "STREAM.SNAPSHOT.S", "ACCOUNT.PURGE.A", "ACCOUNT.STREAM.MOVE.A.S", "SERVER.REMOVE", "THEBES.CLUSTER.RECOVER"):
        assert "error" in (b.ask(f"$JS.API.{request}") or {"error": "no responders"}), request
    for name in ("OTHER", "../R", "/tmp/R"):
        assert "error" in a.ask("$JS.API.STREAM.RESTORE.R", {"config": {"name": name, "storage": "file"}, "state": {}})
    for number in EDGES:
        for field in ("num_replicas", "max_msgs", "max_bytes", "max_age", "max_msg_size", "duplicate_window", "first_seq", "max_msgs_per_subject"):
            if "error" not in b.ask("$JS.API.STREAM.CREATE.N", {"name": "N", "storage": "memory", field: number}):
                assert b.ask("$JS.API.STREAM.DELETE.N")["success"]
        for field in ("num_replicas", "ack_wait", "max_deliver", "max_ack_pending", "max_waiting", "inactive_threshold"):
            assert a.ask("$JS.API.CONSUMER.CREATE.S", {"stream_name": "S", "config": {field: number}})
        for request in ("STREAM.LIST", "STREAM.INFO.S", "CONSUMER.NAMES.S"):
            assert a.ask(f"$JS.API.{request}", {"offset": number, "subjects_filter": ">"})
        for path in ("connz", "subsz", "jsz"):
            page(server, f"/{path}?offset={number}&limit={number}&subs=1&accounts=1")
    assert a.ask("$JS.API.STREAM.INFO.S")["state"]["messages"] == 1


def test_no_page_or_log_line_has_a_password(make_server):
    server = make_server("--user", "planted", "--pass", PLANTED, "-m", "-1", "-DV")
    with Tenant(server, None, user="planted", **{"pass": PLANTED}) as client:
        assert not client.error and login_error(server, user="planted", **{"pass": PLANTED + "x"})
        pages = ["varz", "connz?auth=1&subs=detail", "connz?auth=1&state=closed", "accountz", "accstatz", "routez", "leafz", "jsz", "metrics", "debug/vars"]
        assert [path for path in pages if PLANTED in page(server, f"/{path}")] == []
    assert PLANTED not in server.log_text()
