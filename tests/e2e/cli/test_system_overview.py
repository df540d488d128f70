# SPDX-License-Identifier: Apache-2.0
"""`thebes cluster accounts` and `thebes cluster settings`."""
import json
import socket

import pytest

from support.cli_run import bad, good, lines, thebes
from support.replicas import Nodes
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

ACCOUNTS = """accounts { SYS { users: [{ user: root, password: hush }] }, shop { jetstream: enabled, users: [{ user: ann, password: hush }] } }
system_account: SYS
"""
SECRETS = """backup_key: "hush-hush-hush-hush-hush-hush-hush-hush"
jetstream { key: "hush-hush-hush-hush-hush-hush-hush-hush", prev_key: hush }
tracing { endpoint: "http://127.0.0.1:PORT/hush", headers: ["Authorization: hush"] }
"""


def command_of(server, user):
    return lambda *words: thebes(*words, "-s", server.url(user, "hush"), "--timeout", "30s")


def check_accounts(server, *options):
    ann = command_of(server, "ann")
    good(ann("station", "add", "orders", "--partitions", 2, *options))
    good(ann("produce", "orders", "x", "-n", 5))
    rows = lines(command_of(server, "root")("cluster", "accounts", "-j"))
    assert [(row["name"], row["streams"], row["measured_streams"], row["messages"]) for row in rows] == [("$G", 0, 0, 0), ("SYS", 0, 0, 0), ("shop", 2, 2, 5)]


def test_only_the_system_account_sees_all_accounts_and_the_settings_without_secrets(make_server):
    with socket.create_server(("127.0.0.1", 0)) as collector:
        server = make_server(*WEB, config=ACCOUNTS + SECRETS.replace("PORT", str(collector.getsockname()[1])), jetstream=True)
        check_accounts(server)
        answer = Web(server, "root", "hush").get("cluster/settings").json
        settings = answer["nodes"][0]["settings"]
        assert (settings["system_account"], settings["max_payload"], settings["backup_key"]) == ("SYS", "1048576", "(hidden)")
        assert "hush" not in json.dumps(answer)
        for name in ("accounts", "settings"):
            bad(command_of(server, "ann")("cluster", name), 1, "only users of the system account")
            assert Web(server, "ann", "hush").get(f"cluster/{name}").status == 403


@pytest.mark.bulk
def test_replicas_count_once_and_a_missing_node_is_named(make_server):
    nodes = Nodes(make_server, config=ACCOUNTS).start()
    check_accounts(nodes[0], "--replicas", 3)
    nodes[2].stop()
    code, out, err = command_of(nodes[0], "root")("cluster", "settings")
    assert code == 0 and "n1  (on n1)" in out and "node n2 is left out" in err
