# SPDX-License-Identifier: Apache-2.0
"""Single tokens of the web port end by a logout or a revocation."""
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from typing import Any

import pytest

from support.cli_run import bad, good, thebes
from support.harness import free_port, until
from support.jwt_tools import Account, Key, Operator, User
from support.replicas import Nodes
from support.web_client import WEB, Web
from test_callout import Service
from test_jwt import JETSTREAM, SMALL, hours
from test_web_logins import USERS, as_ann, status, token_of

pytestmark = pytest.mark.thebes


def log_out(server, token):
    answer = Web(server, token=token).post("logout")
    assert answer.status == 204
    return answer.headers["Thebes-Revoked"]


def test_a_mistyped_id_is_refused(make_server: Any) -> None:
    server = make_server(*WEB, config=USERS, jetstream=True)
    token = token_of(server, "eve", "secret")
    web = Web(server, token=token)
    right = web.get("session").json["token_id"]
    changed = {right[:at] + f"{int(right[at], 16) ^ 1:x}" + right[at + 1:] for at in range(32)}
    swapped = {right[:at] + right[at + 1] + right[at] + right[at + 2:] for at in range(31)}
    unchecked = right[:12] + "0000" + right[16:]
    for wrong in (changed | swapped) - {right, unchecked}:
        answer = web.post("tokens/revoke", json={"token": wrong})
        assert answer.status == 400 and "mistyped" in answer.message, wrong

    assert web.post("tokens/revoke", json={"token": unchecked}).json["token_id"] == unchecked  # as 0.6.0 shows it
    assert status(server, token) == 401


def test_one_token_ends_with_its_streams_and_stays_ended(make_server):
    server = make_server(*WEB, config=USERS.replace("SYS {", "plain { users: [{ user: joe, password: secret }] }\nSYS {"), jetstream=True)
    as_ann(server, "station", "add", "orders")
    as_ann(server, "user", "add", "bob", "--view", "*", input="long password")
    kept, by_command, by_id = (token_of(server, "eve", "secret") for _ in range(3))
    viewer, without_jetstream = token_of(server, "bob", "long password"), token_of(server, "joe", "secret")
    with Web(server, token=by_command).open("stations/orders/events") as events:
        assert events.status == 200
        as_ann(server, "token", "revoke", by_command)
        assert b'"status":401' in events.read()
    token_id = Web(server, token=by_id).get("session").json["token_id"]
    assert Web(server, token=viewer).post("tokens/revoke", json={"token": kept}).status == 403
    assert Web(server, token=by_id).post("tokens/revoke", json={"token": token_id.upper()}).json["token_id"] == token_id
    assert [log_out(server, token) for token in (viewer, without_jetstream, kept[:-2])] == ["everywhere", "everywhere", "no"]
    for wrong in ("", "thb1_", "f" * 32, token_id[1:]):
        assert Web(server, token=kept).post("tokens/revoke", json={"token": wrong}).status == 400
    until(lambda: token_id.encode() in Web(server, token=kept).get("audit").body, "the entry of the audit log", pause=0.1)
    assert by_command not in as_ann(server, "audit") + server.log_text()

    server.again()
    assert status(server, kept) == 200
    assert {status(server, token) for token in (by_command, by_id, viewer, without_jetstream, "thb1_" + by_id[5:].upper())} == {401}
    assert server.stop() == 0, server.log_text()


def test_a_logout_without_a_store_holds_on_its_node(make_server):
    server = make_server(*WEB, config="authorization { user: ann, password: secret }")
    token = token_of(server, "ann", "secret")
    assert log_out(server, token) == "node" and status(server, token) == 401


@pytest.mark.bulk
def test_a_restored_backup_does_not_revive_a_token(make_server, tmp_path):
    old, new = (make_server(*WEB, config=USERS + 'web { secret: "the same long secret on both of the servers" }', jetstream=True) for _ in range(2))
    as_ann(old, "station", "add", "orders")
    token = token_of(old, "ann", "secret")
    assert log_out(old, token) == "everywhere"
    as_ann(old, "backup", tmp_path / "saved")
    as_ann(new, "restore", tmp_path / "saved")
    assert "orders" in as_ann(new, "station", "ls") and status(new, token) == 401


@pytest.mark.bulk
def test_logouts_of_one_user_leave_room_for_others(make_server):
    server = make_server(*WEB, config=USERS, jetstream=True)
    for number in range(6):  # obsolete ones do not count
        old = struct.pack("<QQ", int(time.time() - 7200) * 1000, number).hex()
        assert Web(server, "eve", "secret").post("tokens/revoke", json={"token": old}).status == 200
    assert [log_out(server, token_of(server, "eve", "secret")) for _ in range(1001)] == ["everywhere"] * 1000 + ["node"]
    assert "thebes token revoke" in server.log_text()
    assert log_out(server, token_of(server, "ann", "secret")) == "everywhere"
    as_ann(server, "token", "revoke", token_of(server, "eve", "secret"))


@pytest.mark.bulk
def test_a_revocation_reaches_nodes_that_were_down(make_server):
    nodes = Nodes(make_server, config='web { listen: "127.0.0.1:-1" }\nauthorization { users: [{ user: ann, password: secret }] }').start()
    kept, first, second = (token_of(nodes[0], "ann", "secret") for _ in range(3))
    as_ann(nodes[0], "station", "add", "orders", "--replicas", "3")
    with Web(nodes[1], token=first).open("stations/orders/events") as events:
        as_ann(nodes[2], "token", "revoke", first)
        assert b'"status":401' in events.read()
    nodes[1].kill()
    nodes[2].kill()
    assert log_out(nodes[0], second) == "node" and [status(nodes[0], token) for token in (kept, second)] == [200, 401]
    for node in nodes.nodes[1:]:
        node.start()
        until(lambda node=node: [status(node, token) for token in (kept, first, second)] == [200, 401, 401], "the revocations", seconds=60, pause=0.1)


def seconds_left(server, token):
    return datetime.fromisoformat(Web(server, token=token).get("session").json["expires"]).timestamp() - time.time()


def test_tokens_end_with_the_jwt_and_its_hours(make_server):
    operator = Operator()
    shop = Account(operator, limits=JETSTREAM)
    server = make_server(*WEB, config=SMALL + operator.config(shop), jetstream=True)
    for limit in ({"claims": {"exp": int(time.time()) + 300}}, hours(-600, 300)):
        token = token_of(server, "", User(shop, bearer_token=True, **limit).jwt, lifetime_seconds=86400)
        assert seconds_left(server, token) <= 301 and log_out(server, token) == "everywhere"


def test_a_token_of_memphis_ends_with_the_hours_that_the_callout_gave(make_server):
    issuer, address = Key("A"), f'"127.0.0.1:{free_port()}"'
    server = make_server(jetstream=True, config=f"""{SMALL}
        web {{ listen: {address} }}, memphis {{ enabled: true, http: {address} }}
        authorization {{ timeout: 30, users: [{{user: service, password: p}}], auth_callout {{ issuer: {issuer.public}, auth_users: [service] }} }}""")
    with Service(server, issuer, user="service", **{"pass": "p"}) as service, ThreadPoolExecutor() as pool:
        login = pool.submit(Web(server).post, "/api/usermgmt/login", json={"username": "ann", "password": "secret"})
        service.answer(user={"aud": "$G"}, nats=hours(-600, 100))
        assert login.result().json["expires_in"] <= 101_000 and seconds_left(server, login.result().json["jwt"]) <= 101


def test_token_file_is_read_for_each_connection(make_server, tmp_path):
    server = make_server(config="authorization { token: right }")
    env, link = {"XDG_CONFIG_HOME": str(tmp_path)}, tmp_path / "token"
    for name in ("wrong", "right"):
        (tmp_path / name).write_text(name + "\n")
    bad(thebes("pub", "a", "b", "--server", server.url(), "--token-file", link), 1, "can not read")
    link.symlink_to("wrong")
    good(thebes("context", "add", "pod", "--server", server.url(), "--token-file", "token", env=env, cwd=tmp_path))
    bad(thebes("pub", "a", "b", "--context", "pod", env=env), 1, "Authorization Violation")
    link.unlink()
    link.symlink_to("right")
    good(thebes("pub", "a", "b", "--context", "pod", env=env))
    good(thebes("pub", "a", "b", "--server", server.url(), env={"THEBES_TOKEN_FILE": str(link)}))
    for text in ("", "a\nb", "x" * 70_000):
        link.write_text(text)
        bad(thebes("pub", "a", "b", "--context", "pod", env=env), 1, "one line")


def test_token_file_of_a_connector_is_not_the_login(make_server, tmp_path):
    server = make_server(config=SMALL + 'authorization { token: right }, outbound_allow: ["127.0.0.1"]', jetstream=True)
    for name in ("right", "theirs"):
        (tmp_path / name).write_text(name)
    good(thebes("--token-file", tmp_path / "theirs", "connector", "add", "hook", f"http://127.0.0.1:{server.port}/", "--server", server.url(),
                env={"THEBES_TOKEN_FILE": str(tmp_path / "right")}))
    assert '"token"' in good(thebes("connector", "ls", "--json", "--server", server.url(), "--token", "right"))
