# SPDX-License-Identifier: Apache-2.0
"""Stored users: the HTTP calls of Memphis, $JS.API.USER and `thebes user`."""
import asyncio
import json
import os
import pty
import select
import socket
from urllib.request import urlopen

import pytest

from support.cli_run import bad, good, lines, spawn, thebes
from support.harness import eventually, nth_seq, read_files, until
from support.memphis_sdks import CONFIG, MEMPHIS, SdkError, texts
from support.memphis_sdks import broker as broker  # fixtures
from support.memphis_sdks import sdk as sdk
from support.memphis_wire import Web
from support.replicas import Nodes, all_current, leader_of, request, wipe
from support.store_bytes import read_unpacked

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

FULL = bool(os.environ.get("THEBES_TEST_FULL"))
SECRET, OTHER = "Sesame-1!", "Sesame-2!"
ACCEPTED, REFUSED, CLOSED = "PONG", "-ERR 'Authorization Violation'", ""


class Login:
    """A connection that shows the server's first line after the login, and the line that ends it."""

    def __init__(self, server, user, password=SECRET):
        with socket.create_connection(("127.0.0.1", server.port), timeout=30) as s:
            self.file = s.makefile("rwb")
        self.send("CONNECT " + json.dumps({"user": user, "pass": password, "verbose": False}))

    def send(self, *texts):
        self.file.write("".join(f"{text}\r\n" for text in (*texts, "PING")).encode())
        self.file.flush()
        return self

    def next(self):
        try:
            while (line := self.file.readline().decode().strip()).startswith(("INFO", "PING")):
                continue
        except ConnectionResetError:
            return CLOSED
        return line

    def open(self):
        assert self.next() == ACCEPTED
        return self

    def may_publish(self, subject):
        is_allowed = self.send(f"PUB {subject} 0\r\n").next() == ACCEPTED
        assert is_allowed or self.next() == ACCEPTED
        return is_allowed


def verdict(server, user, password=SECRET):
    return Login(server, user, password).next()


def add(web, name, status=200, **fields):
    return web.call("POST", "usermgmt/addUser", status, **{"username": name, "password": SECRET, "user_type": "application", **fields})


def remove(web, name, status=200):
    return web.call("DELETE", "usermgmt/removeUser", status, username=name)


def change_password(web, name, status=200):
    return web.call("PUT", "usermgmt/changePassword", status, username=name, password=OTHER)


def names(web):
    return {kind: [user["username"] for user in users] for kind, users in web.call("GET", "usermgmt/getAllUsers").items()}


def reload(server, config):
    count = server.log_text().count("Reloaded server configuration")
    (server.directory / "server.conf").write_text(config)
    server.reload()
    until(lambda: server.log_text().count("Reloaded server configuration") > count, "the reload")


def user_command(server, *words, login=("root", "memphis"), **how):
    return thebes("user", *words, "--server", server.url(), "--user", login[0], "--password", login[1], "--timeout", "30s", **how)


async def test_a_user_lives_from_its_addition_to_its_removal(broker, connect):
    root = Web(broker)
    added = add(root, "Ann", allow_write_permissions=["a*"], allow_read_permissions=["*"], deny_read_permissions=["b"], deny_write_permissions=["ab"])
    assert (added["username"], added["user_type"], added["permissions"]["deny_read_permissions"]) == ("ann", "application", ["b"])
    add(root, "boss", user_type="management", allow_read_permissions=[], full_name="The Boss")
    broker.again()
    boss = Web(broker, "boss", SECRET)
    assert names(boss) == {"management_users": ["root", "boss"], "application_users": ["reader", "writer", "ann"]}
    nc = await connect(broker, user="ann", password=SECRET)
    await nc.jetstream(timeout=30).add_stream(name="a$1", subjects=["a$1.>"])
    assert (await nc.jetstream(timeout=30).publish("a$1.final", b"x")).seq == nth_seq(1)
    ann, token = Login(broker, "ann$1").open(), Web(broker, "ann", SECRET)
    subjects = ("ac$1.final", "ab$1.final", "c$1.final", "$JS.API.CONSUMER.INFO.c$1.g", "$JS.API.CONSUMER.INFO.b$1.g", "$JS.API.USER.LIST")
    assert [ann.may_publish(subject) for subject in subjects] == [True, False, False, True, False, False]
    assert verdict(broker, "ann", OTHER) == verdict(broker, "ann$2") == REFUSED

    change_password(boss, "ann")
    assert ann.next() == verdict(broker, "ann") == REFUSED
    token.call("GET", "usermgmt/getAllUsers", 401)
    assert "your own user" in remove(boss, "boss", 406)["message"]
    remove(Web(broker), "boss")
    boss.call("GET", "usermgmt/getAllUsers", 401)
    for _ in ("from the journal", "from the checkpoint"):
        assert (verdict(broker, "ann", OTHER), verdict(broker, "boss")) == (ACCEPTED, REFUSED)
        assert broker.stop() == 0
        broker.start()
    assert "does not exist" in remove(Web(broker), "boss", 406)["message"]


async def test_only_management_users_manage_the_stored_users_of_their_account(broker, connect):
    root, acme = Web(broker), Web(broker, "acme$2")
    add(root, "app")
    add(acme, "app", password=OTHER)
    add(acme, "only")
    assert [verdict(broker, *login) for login in (("app$2", OTHER), ("app$2", SECRET), ("only", SECRET))] == [ACCEPTED, REFUSED, REFUSED]
    assert names(acme) == {"management_users": ["root", "acme"], "application_users": ["app", "only"]}
    for web in (Web(broker, "reader"), Web(broker, "app", SECRET)):
        for answer in (add(web, "new", 406), remove(web, "app", 406), change_password(web, "app", 406)):
            assert "only a management user" in answer["message"]
        web.call("GET", "usermgmt/getAllUsers", 406)
    for name in ("app", "root", "reader"):
        assert "already exists" in add(root, name, 406)["message"]
    for answer in (remove(root, "reader", 406), change_password(root, "root", 406)):
        assert "configuration file" in answer["message"]
    remove(root, "only$2", 406)

    one, two, app = [await connect(broker, user=user, password=password) for user, password in (("root", "memphis"), ("acme$2", "memphis"), ("app", SECRET))]
    new = {"name": "new", "password": SECRET}
    for nc, verb, body, code in [
        (app, "ADD", new, 15301), (app, "LIST", {}, 15301),
        (one, "DELETE", {"name": "only$2"}, 15303), (one, "PASSWORD", {**new, "name": "only$2"}, 15303), (two, "DELETE", {"name": "app"}, 15303),
        (one, "ADD", {**new, "name": "new$2"}, 15300), (two, "ADD", new, 15300), (one, "ADD", {**new, "name": "root$1"}, 15302),
        *[(one, "ADD", {**new, **wrong}, 15300) for wrong in (
            {"name": ""}, {"name": "a b"}, {"name": "n" * 61}, {"password": "7 bytes"}, {"password": "p" * 73}, {"user_type": "root"}, {"account": "two"},
            {"read_station": ["a"]}, {"read_stations": "a"}, {"read_stations": ["a,b"]}, {"read_stations": ["a"] * 65}, {"write_stations": ["a" * 128] * 33},
            {"user_type": "management", "read_stations": ["a"]})],
    ]:
        assert (await request(nc, f"USER.{verb}", body, timeout=30))["error"]["err_code"] == code, (verb, body)
    longest = {"name": "n" * 60, "password": "p" * 72, "read_stations": ["a" * 64] * 64, "request_id": 7}
    for _ in ("added", "repeated"):
        assert (await request(one, "USER.ADD", longest, timeout=30))["success"]
    assert (verdict(broker, "n" * 60, "p" * 72), verdict(broker, "n" * 60, "p" * 73)) == (ACCEPTED, REFUSED)


async def test_a_password_reaches_no_subscriber_log_or_file(make_server, connect):
    server = make_server("-DV", config=CONFIG + MEMPHIS, jetstream=True)
    nc = await connect(server, user="root", password="memphis")
    everything = await nc.subscribe(">")
    await nc.flush()
    add(Web(server), "ann")
    assert (await request(nc, "USER.PASSWORD", {"name": "ann", "password": OTHER}, timeout=30))["success"]
    await nc.request("$JS.API.USER.ADD", b'{"password": "Sesame', timeout=30)
    await request(nc, "USER.LIST", timeout=30)
    await nc.publish("end", b"end")
    seen = [b""]
    while seen[-1] != b"end":
        seen.append((await everything.next_msg(timeout=30)).data)
    assert verdict(server, "ann", OTHER) == ACCEPTED and server.stop() == 0
    assert any(b"api_audit" in data for data in seen) and "PUB $JS.API.USER.PASSWORD" in server.log_text()
    shown = b"".join(seen) + server.log_path.read_bytes()
    assert b"Sesame" not in shown and b"$2b$" not in shown
    stored = b"".join(read_files(server.store, read_unpacked).values())
    assert b"Sesame" not in stored and b"$2b$10$" in stored


def test_the_file_takes_precedence_after_a_reload(broker):
    root = Web(broker)
    for name in ("ann", "bob"):
        add(root, name)
    add(Web(broker, "acme$2"), "eve")
    ann, bob, eve = (Login(broker, name).open() for name in ("ann", "bob", "eve$2"))
    assert ann.may_publish("x")
    reload(broker, CONFIG + """memphis { enabled: true, http: "127.0.0.1:-1" }
        accounts {
          one { jetstream: enabled, default_permissions: { publish: y }, users: [
            { user: root, password: memphis, permissions: { publish: ">" } }, { user: "bob$1", password: other } ] }
          two { jetstream: enabled } }""")
    assert (ann.may_publish("x"), ann.may_publish("y"), verdict(broker, "ann")) == (False, True, ACCEPTED)
    assert bob.next() == eve.next() == verdict(broker, "bob") == verdict(broker, "eve$2") == REFUSED
    reload(broker, CONFIG + MEMPHIS)
    assert ann.may_publish("x") and verdict(broker, "bob") == verdict(broker, "eve$2") == ACCEPTED
    assert broker.stop() == 0
    (broker.directory / "server.conf").write_text(CONFIG + MEMPHIS.replace("two { jetstream: enabled,", "two {") + "system_account: two")
    assert (verdict(broker.start(), "eve$2"), verdict(broker, "acme$2", "memphis")) == (REFUSED, ACCEPTED)


def test_a_server_without_named_users_has_no_stored_ones(make_server):
    server = make_server(config=CONFIG + "authorization { user: root, password: memphis }", jetstream=True)
    good(user_command(server, "add", "ann", input=SECRET))
    assert verdict(server, "ann") == ACCEPTED
    for config, flags, stranger in [
        ("authorization { token: secret }", ["--token", "secret"], REFUSED),
        ("accounts { A { users: [{user: a, password: p}] } }", None, REFUSED),
        ("", [], ACCEPTED),
        ("authorization { users: [{user: guest}] }\nno_auth_user: guest", [], ACCEPTED),
    ]:
        assert server.stop() == 0
        (server.directory / "server.conf").write_text(CONFIG + config)
        assert verdict(server.start(), "ann") == stranger
        if flags is not None:
            bad(thebes("user", "add", "bob", "--server", server.url(), *flags, input=SECRET), 1, "15301", "configuration file")


def test_the_command_line_manages_users(broker, tmp_path):
    assert "no stored users" in good(user_command(broker, "ls"))
    (tmp_path / "secret").write_text(SECRET + "\r\n")
    assert good(user_command(broker, "add", "ann", "--read", "a*, b", "--deny-read", "ab", "--new-password-file", tmp_path / "secret")) == "added user ann\n"
    (boss,) = lines(user_command(broker, "add", "boss", "--management", "--json", input=SECRET + "\n"))
    assert lines(user_command(broker, "ls", "--json"))[1] == boss and boss["user_type"] == "management"
    assert "read a*,b; deny-read ab" in good(user_command(broker, "ls", login=("boss", SECRET)))
    bad(user_command(broker, "add", "ann", input=SECRET), 1, "already exists")
    bad(user_command(broker, "add", "bob", input=""), 1, "8 to 72 bytes")
    bad(user_command(broker, "add", "bob", input=SECRET, login=("acme$2", "memphis")), 1, "end with $2")
    bad(user_command(broker, "rm", "ann"), 2, "-y")

    ours, theirs = pty.openpty()
    process = spawn("user", "passwd", "ann", "--server", broker.url("root", "memphis"), "--timeout", "30s", stdin=theirs, stderr=theirs)
    screen = b""
    for prompt in (b"New password: ", b"Repeat it: "):
        while prompt not in screen:
            assert select.select([ours], [], [], 30)[0], screen
            screen += os.read(ours, 100)
        os.write(ours, OTHER.encode() + b"\n")
    assert process.communicate(timeout=60)[0] == "changed the password of user ann\n" and OTHER.encode() not in screen
    os.close(ours)
    os.close(theirs)
    assert verdict(broker, "ann", OTHER) == ACCEPTED
    assert good(user_command(broker, "rm", "ann", "-y")) == "removed user ann\n"
    bad(user_command(broker, "rm", "ann", "-y"), 1, "does not exist")


async def catalogue_leader(nodes, nc):
    info = await eventually(lambda: request(nc, "THEBES.CLUSTER.INFO", timeout=30), lambda info: info["cluster"].get("leader"), "a leader")
    return nodes[info["cluster"]["leader"]]


async def test_three_nodes_keep_users_through_the_loss_of_the_leader(make_server, connect):
    nodes = Nodes(make_server, config=MEMPHIS).start()
    lost = await catalogue_leader(nodes, await connect(nodes[0], user="root", password="memphis"))
    first, second = nodes.others(lost)
    add(Web(first), "ann")
    add(Web(first), "boss", user_type="management")
    for node in nodes:
        until(lambda: verdict(node, "boss") == ACCEPTED, "the user on every node")
    assert (await request(await connect(first, user="ann", password=SECRET), "USER.DELETE", {"name": "boss"}, timeout=30))["error"]["err_code"] == 15301
    logins, token = [Login(node, "ann").open() for node in (first, second)], Web(second, "ann", SECRET)

    lost.kill()
    remove(Web(first, "boss", SECRET), "ann")
    assert [login.next() for login in logins] == [REFUSED, REFUSED]
    token.call("GET", "usermgmt/getAllUsers", 401)
    good(user_command(second, "passwd", "boss", login=("boss", SECRET), input=OTHER))
    if FULL:
        check_start_without_a_majority_and_without_a_disk(nodes, lost)
    else:
        lost.start()
    for node in (lost, first, second):
        verdicts = [until(lambda: verdict(node, *login), "a verdict", seconds=60) for login in (("ann", SECRET), ("boss", SECRET), ("boss", OTHER))]
        assert verdicts == [REFUSED, REFUSED, ACCEPTED]


def check_start_without_a_majority_and_without_a_disk(nodes, lost):
    first, second = nodes.others(lost)
    first.kill()
    second.kill()
    lost.start()
    assert verdict(lost, "root", "memphis") == ACCEPTED
    undecided = [Login(lost, "ann"), Login(lost, "boss", OTHER)]
    Web(lost, None).call("POST", "usermgmt/login", 503, username="ann", password=SECRET)
    assert [login.next() for login in undecided] == [CLOSED, CLOSED]
    first.start()
    second.start()
    nodes.ready()
    assert second.stop() == 0
    wipe(second)
    second.start()


def connections(server):
    with urlopen(f"{server.monitoring}/varz", timeout=30) as page:
        return json.load(page)["connections"]


@pytest.mark.other_client
def test_an_sdk_works_as_a_stored_user(sdk, broker):
    add(Web(broker, "acme$2"), "ann", allow_write_permissions=["orders"], allow_read_permissions=["orders"])
    client = sdk.connect(broker, user="ann", password=SECRET, account=2)
    client.producer(station="orders").produce(values=["first"])
    assert texts(client.consumer(station="orders").take(1)) == ["first"]
    with pytest.raises(SdkError, match="not allowed"):
        client.producer(station="payments")
    client.close()
    remove(Web(broker, "acme$2"), "ann")
    with pytest.raises(SdkError, match="(?i)authorization violation"):
        sdk.connect(broker, user="ann", password=SECRET, account=2, reconnect=False)


@pytest.mark.other_client
@pytest.mark.skipif(not FULL, reason="waits for logins that a node cannot check")
async def test_an_sdk_reconnects_after_its_node_started_without_a_majority(sdk, make_server, connect):
    nodes = Nodes(make_server, config=MEMPHIS).start()
    nc = await connect(nodes[0], user="root", password="memphis")
    leader = await catalogue_leader(nodes, nc)
    home, other = nodes.others(leader)
    add(Web(home), "ann")
    client = sdk.connect(home, user="ann", password=SECRET)
    client.station(name="orders", replicas=3)
    await all_current(nc, "orders$1")
    producer = client.producer(station="orders")
    producer.produce(values=["before"])
    leader.kill()
    other.kill()
    home.again()
    until(lambda: home.log_text().count("is not checked") >= 2, "two logins without a verdict", seconds=60)
    other.start()
    await leader_of(await connect(home, user="root", password="memphis"), "orders$1")
    until(lambda: connections(home) + connections(other) == 2, "a reconnect", seconds=60)
    producer.produce(values=["after"])
    assert texts(client.consumer(station="orders").take(2)) == ["before", "after"]


@pytest.mark.bulk
@pytest.mark.skipif(not FULL, reason="hashes 1,000 passwords")
@pytest.mark.timeout(600)
async def test_an_account_has_at_most_1000_users(broker, connect):
    nc = await connect(broker, user="root", password="memphis")
    answers = await asyncio.gather(*(request(nc, "USER.ADD", {"name": f"u{i:04}", "password": SECRET}, timeout=500) for i in range(1001)))
    assert [answer.get("error", {}).get("err_code") for answer in answers] == [None] * 1000 + [15305]
    add(Web(broker, "acme$2"), "ann")
    assert [user["name"] for user in lines(user_command(broker.again(), "ls", "--json"))] == [f"u{i:04}" for i in range(1000)]
