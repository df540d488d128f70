# SPDX-License-Identifier: Apache-2.0
"""Passwords, tokens and cookies on the web port."""
import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.cli_run import thebes
from support.harness import Server, until
from support.replicas import Nodes
from support.small_disk import on_tmpfs as on_tmpfs  # a fixture
from support.web_client import WEB, Answer, Web, basic
from test_web_port import reload

pytestmark = pytest.mark.thebes
USERS = """journal { slot_size: 1MB, slot_count: 4 }
accounts {
    shop { jetstream: enabled, users: [{ user: ann, password: secret }, { user: eve, password: secret }] }
    SYS { users: [{ user: sys, password: secret }] }
}
system_account: SYS
"""
CONSOLE = {"X-Thebes-Console": "1"}


@pytest.fixture(scope="module")
def shop(module_path):
    server = Server(module_path, *WEB, config=USERS, jetstream=True).start()
    yield server
    assert server.stop() == 0, server.log_text()


def as_ann(server, *words, **how):
    code, out, err = thebes(*words, "--server", server.url("ann", "secret"), "--timeout", "30s", **how)
    assert code == 0, err
    return out


def token_of(server, user, password, **more):
    answer = Web(server).post("login", json={"user": user, "password": password, **more})
    assert answer.status == 200, answer
    return answer.json["token"]


def status(server, token):
    return Web(server, token=token).get("session").status


def test_basic_and_bearer_give_the_session_of_the_user(shop):
    session = Web(shop, "ann", "secret").get("session").json
    assert (session["user"], session["account"], session["login"], session["expires"]) == ("ann", "shop", "password", None)
    assert session["rights"] == {"management": True, "manage_users": True, "operator": False, "system": False}
    assert session["client_urls"] == [shop.url()] and session["health"] == {"disk_full": False, "nodes": 1, "nodes_online": 1, "has_leader": True}
    token = token_of(shop, "sys", "secret")
    system = Web(shop, token=token).get("session").json
    assert system["rights"]["operator"] and not any(system["may_create"].values()) and all(session["may_create"].values())
    assert b"secret" not in bytes.fromhex(token.removeprefix("thb1_"))


def test_a_request_without_a_valid_login_is_challenged(shop):
    token = token_of(shop, "ann", "secret")
    changed = [token[:-1] + "01"[token[-1] == "0"], token.replace(b"ann".hex(), b"eve".hex()), token[:-2], "secret"]
    for header in ("", "Basic", "Basic !!", "Basic YW5u", "Digest x", basic("ann", "wrong"), basic("nobody", "secret"), *(f"Bearer {t}" for t in changed)):
        answer = Web(shop).get("session", headers={"Authorization": header})
        assert answer.status == 401 and answer.headers["WWW-Authenticate"].startswith("Basic"), header
    assert Web(shop).get("session", headers=CONSOLE).headers.get_all("WWW-Authenticate") == ['Bearer realm="Thebes"']
    assert Web(shop).get("session", params={"authorization": token}).status == 401
    assert Web(shop).get("login").json == {"logged_in": False, "method": "password"}


def test_the_cookie_is_hidden_from_scripts_and_other_sites(shop):
    answer = Web(shop).post("login", json={"user": "ann", "password": "secret", "cookie": True})
    cookie, *attributes = answer.headers["Set-Cookie"].split("; ")
    assert attributes == ["Max-Age=43200", "HttpOnly", "SameSite=Strict"] and "token" not in answer.json
    browser = Web(shop, headers={"Cookie": f"a=b; {cookie}; c"})
    assert browser.get("session").json["login"] == "cookie" and browser.get("login").json["logged_in"]
    assert browser.get("session", headers={"Origin": "http://127.0.0.1:1"}).status == 403
    assert Web(shop).post("login", json={"user": "ann", "password": "secret"}, headers={"Origin": "https://other.example"}).status == 403
    assert browser.post("logout").headers["Set-Cookie"].startswith(cookie.split("=")[0] + "=; Max-Age=0")


def test_a_token_ends_with_its_time(shop):
    token = token_of(shop, "ann", "secret", lifetime_seconds=1.0)
    until(lambda: status(shop, token) == 401, "the end of the token", pause=0.1)


def test_failed_logins_are_slowed_down_and_audited_without_locking_anybody_out(shop):
    def on_old_connection():
        eve.send(connection, "GET", "session")
        return Answer(connection.getresponse()).status
    eve, token = Web(shop, "eve", "secret", source="127.0.0.9"), token_of(shop, "eve", "secret")
    connection = eve.connect()
    assert on_old_connection() == 200
    guess = Web(shop, "eve", "guess", source="127.0.0.9")
    assert [guess.get("session").status for _ in range(10)] == [401] * 10

    def is_refused_even_if_right():
        refused = guess.get("session")
        return refused.status == 429 and refused.headers["Retry-After"] == "2" and eve.get("session").status == 429
    until(is_refused_even_if_right, "slowed logins")
    assert on_old_connection() == Web(shop, token=token, source="127.0.0.9").get("session").status == 200
    assert Web(shop, "eve", "secret").get("session").status == Web(shop, "ann", "secret", source="127.0.0.9").get("session").status == 200
    connection.close()
    until(lambda: eve.get("session").status == 200, "the next allowed login", pause=0.2)
    until(lambda: "127.0.0.9" in as_ann(shop, "audit", "--json"), "the entry in the audit log", pause=0.2)


def test_a_login_of_a_stored_user_holds_on_every_node_and_follows_the_user(make_server):
    nodes = Nodes(make_server, config='web { listen: "127.0.0.1:-1" }\nauthorization { users: [{ user: ann, password: secret }] }').start()

    def everywhere(what, is_so):
        for node in nodes.nodes:
            until(lambda node=node: is_so(Web(node, token=token).get("session")), what, pause=0.05)
    as_ann(nodes[0], "user", "add", "bob", "--management", "--new-password-file", "/dev/stdin", input="first password")
    until(lambda: Web(nodes[0], "bob", "first password").get("session").status == 200, "the user", pause=0.2)
    token = token_of(nodes[0], "bob", "first password")
    nodes[2].again()
    everywhere("the login", lambda answer: answer.status == 200 and answer.json["rights"]["management"])
    with ThreadPoolExecutor(32) as pool:
        assert set(pool.map(lambda _: Web(nodes[1], "bob", "first password").get("session").status, range(32))) == {200}
    nodes.ready()
    as_ann(nodes[1], "user", "set", "bob", "--application", "--read", "orders")
    everywhere("the new rights", lambda answer: answer.status == 200 and not answer.json["rights"]["management"])
    as_ann(nodes[1], "user", "passwd", "bob", "--new-password-file", "/dev/stdin", input="second password")
    everywhere("the end of the login", lambda answer: answer.status == 401)
    assert Web(nodes[1], "bob", "first password").get("session").status == 401
    token = token_of(nodes[1], "bob", "second password")
    everywhere("the second login", lambda answer: answer.status == 200)
    as_ann(nodes[1], "user", "rm", "bob", "-y")
    everywhere("the end of the user", lambda answer: answer.status == 401)


def test_a_token_survives_a_restart_but_not_a_new_password_or_secret(shop, make_server):
    server = make_server(*WEB, config=USERS, jetstream=True)
    ann, eve = token_of(server, "ann", "secret"), token_of(server, "eve", "secret")
    assert status(shop, ann) == 401  # the same user and password, but another store
    assert status(server.again(), ann) == 200 and Web(server, "ann", "secret").get("session").status == 200
    reload(server, USERS.replace("ann, password: secret", "ann, password: other"))
    assert (status(server, ann), status(server, eve), Web(server, "ann", "secret").get("session").status) == (401, 200, 401)
    reload(server, USERS + f"web {{ secret: {'s' * 32} }}")
    assert status(server, eve) == 401


def test_servers_without_a_store_share_logins_by_their_secret(make_server):
    first, second = (make_server(*WEB, "--auth", "open-sesame", config=f"web {{ secret: {'s' * 32} }}") for _ in range(2))
    assert Web(first).get("login").json == {"logged_in": False, "method": "token"}
    assert status(second, token_of(first, "", "open-sesame")) == status(first, "open-sesame") == 200
    assert Web(first, "anybody", "open-sesame").get("session").status == Web(first, "open-sesame", "").get("session").status == 200
    assert status(first, "closed") == Web(first).get("session").status == 401


def test_no_auth_user_is_anonymous_and_other_users_still_log_in(make_server):
    server = make_server(*WEB, config=USERS + "no_auth_user: eve", jetstream=True)
    session, far = Web(server).get("session").json, {"X-Forwarded-For": "192.0.2.1", "Host": "mq.example"}
    assert (session["user"], session["login"], session["rights"]["manage_users"]) == ("eve", "anonymous", False)
    assert Web(server).get("session", headers=far).status == 403
    assert Web(server, token=token_of(server, "", "")).get("session", headers=far).status == 403
    assert Web(server, "ann", "secret").get("session", headers=far).json["user"] == "ann"


@pytest.mark.store_files
def test_logins_work_on_a_full_disk(on_tmpfs):
    on_tmpfs.kill()
    on_tmpfs.flags += [*WEB, "--user", "ann", "--pass", "secret"]
    on_tmpfs.leave_free(0)
    web = Web(on_tmpfs.start(), token=token_of(on_tmpfs, "ann", "secret"))
    until(lambda: json.loads(web.get("session").body)["health"]["disk_full"], "a full disk", pause=0.1)
