# SPDX-License-Identifier: Apache-2.0
"""The limits of what users may do with users and with the settings of stations, and where passwords do not go."""
import contextlib
import json
import socket
import subprocess

import pytest

from support.cli_run import bad, good, spawn, thebes
from support.harness import until
from support.memphis_sdks import CONFIG, MEMPHIS
from support.memphis_sdks import broker as broker  # fixture
from support.memphis_wire import Web
from support.replicas import Nodes, request
from test_doubt import flip
from test_users import ACCEPTED, OTHER, REFUSED, SECRET, Login, add, catalogue_leader, user_command, verdict

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


def publication(subject, **body):
    text = json.dumps(body)
    return f"PUB {subject} _INBOX.unread {len(text)}\r\n{text}"


async def test_a_user_without_a_password_manages_no_users(make_server, connect):
    hash_of_nothing = "$2b$04$......................w74bL5gU7LSJClZClCa.Pkz14aTv/XO"
    users = f'authorization {{ users: [{{user: guest}}, {{user: hashed, password: "{hash_of_nothing}"}}] }}\nno_auth_user: guest'
    server = make_server(config=CONFIG + users, jetstream=True)
    for name in ("guest", "hashed"):
        login = Login(server, name, "").open()
        login.send("SUB _INBOX.unread 1", publication("$JS.API.USER.ADD", name="ann", password=SECRET))
        while not (line := login.next()).startswith("{"):
            assert line
        assert json.loads(line).get("error", {}).get("err_code") == 15301


async def check_forwarding_needs_the_right_to_read(root, blind, sighted, name):
    plain = {"name": name, "subjects": [f"{name}.>"]}
    republish = {"src": f"{name}.>", "dest": "mine$1.>"}

    async def refusal(nc, verb, **settings):
        return (await request(nc, f"STREAM.{verb}.{name}", {**plain, **settings}, timeout=30)).get("error", {}).get("description", "")

    for setting in ({"republish": republish}, {"metadata": {"thebes.dead_letters.copy_to": "mine$1.final"}}):
        assert "permission to read" in await refusal(blind, "CREATE", **setting)
        assert await refusal(blind, "CREATE") == ""
        assert "permission to read" in await refusal(blind, "UPDATE", **setting)
        assert await refusal(sighted, "UPDATE", **setting) == ""
        assert await refusal(blind, "UPDATE", **setting, max_msgs=5) == ""
        assert await refusal(blind, "UPDATE") == ""
        assert await refusal(root, "UPDATE", republish={**republish, "headers_only": True}) == ""
        assert "permission to read" in await refusal(blind, "UPDATE", republish=republish)
        assert (await request(blind, f"STREAM.DELETE.{name}", timeout=30))["success"]


async def test_forwarding_the_messages_of_a_station_needs_the_right_to_read_it(make_server, connect):
    server = make_server(jetstream=True, config=CONFIG + """authorization { users: [{user: root, password: memphis},
        {user: blind, password: memphis, permissions: {write_stations: "*", manage_stations: "*", read_stations: mine}},
        {user: sighted, password: memphis, permissions: {write_stations: "*", manage_stations: "*", read_stations: secret}}] }""")
    good(user_command(server, "add", "stored", "--deny-read", "secret", input=SECRET))
    root, blind, sighted = [await connect(server, user=user, password="memphis") for user in ("root", "blind", "sighted")]
    for nc in (blind, await connect(server, user="stored", password=SECRET)):
        await check_forwarding_needs_the_right_to_read(root, nc, sighted, "secret$1")


async def check_a_manager_cannot_undo_a_change(server, root):
    """The second request of each pair is sent while the first one is being written."""
    boss = {"name": "boss", "password": SECRET}

    async def send_pair(first, second):
        login = Login(server, "boss").open().send(first, second)
        while login.next() == ACCEPTED:
            continue
        return [user["name"] for user in (await request(root, "USER.LIST", timeout=30))["users"]]  # waits for both

    assert (await request(root, "USER.ADD", {**boss, "user_type": "management"}, timeout=30))["success"]
    assert "boss" not in await send_pair(publication("$JS.API.USER.DELETE", name="boss"), publication("$JS.API.USER.ADD", **boss))
    assert (await request(root, "USER.ADD", {**boss, "user_type": "management"}, timeout=30))["success"]
    await send_pair(publication("$JS.API.USER.PASSWORD", name="boss", password=OTHER), publication("$JS.API.USER.PASSWORD", **boss))
    assert (verdict(server, "boss"), verdict(server, "boss", OTHER)) == (REFUSED, ACCEPTED)


async def test_a_manager_cannot_undo_its_removal_or_its_new_password(broker, connect):
    await check_a_manager_cannot_undo_a_change(broker, await connect(broker, user="root", password="memphis"))


async def test_relayed_requests_have_the_rights_of_their_sender(make_server, connect):
    nodes = Nodes(make_server, config=MEMPHIS).start()
    leader = await catalogue_leader(nodes, await connect(nodes[0], user="root", password="memphis"))
    follower = nodes.others(leader)[0]
    root, writer = [await connect(follower, user=user, password="memphis") for user in ("root", "writer")]
    config = {"name": "a$1", "subjects": ["a$1.>"], "republish": {"src": "a$1.>", "dest": "ab$1.>"}}
    assert "permission to read" in (await request(writer, "STREAM.CREATE.a$1", config, timeout=30)).get("error", {}).get("description", "")
    assert "error" not in await request(root, "STREAM.CREATE.a$1", config, timeout=30)
    boss = {"name": "boss", "password": SECRET, "user_type": "management"}
    assert (await request(root, "USER.ADD", boss, timeout=30))["success"]
    login = until(lambda: (attempt := Login(follower, "boss")).next() == ACCEPTED and attempt, "the user on the follower", seconds=30)
    login.send(publication("$JS.API.USER.DELETE", name="boss"), publication("$JS.API.USER.ADD", **boss))
    while login.next() == ACCEPTED:
        continue
    assert (await request(root, "USER.LIST", timeout=30))["users"] == []


@pytest.mark.holds_checkpoint
def test_a_single_server_with_a_damaged_catalogue_refuses_unknown_names(make_server):
    server = make_server(config=CONFIG + "authorization { user: root, password: memphis }", jetstream=True)
    good(user_command(server, "add", "ann", input=SECRET))
    for name in ("lost", "last"):
        good(thebes("station", "add", name, "--server", server.url("root", "memphis"), "--timeout", "30s"))
    server.kill()
    assert flip(server, "journal/*", b'"name":"lost$1"') >= 1
    server.start()
    assert [verdict(server, *login) for login in (("nobody",), ("ann",), ("root", "memphis"))] == [REFUSED, REFUSED, ACCEPTED]
    assert "thebes catalogue recover" in server.log_text()


def test_a_node_without_a_majority_refuses_unknown_names_if_no_account_can_have_stored_users(make_server):
    nodes = Nodes(make_server, config="accounts { SYS { users: [{user: root, password: memphis}] } }\nsystem_account: SYS")
    assert verdict(make_server(config=nodes.text(0), jetstream=True), "nobody") == REFUSED


async def test_null_is_no_list_of_stations_except_for_memphis(broker, connect):
    root = await connect(broker, user="root", password="memphis")
    for key in ("read_stations", "write_stations", "deny_read_stations", "deny_write_stations"):
        answer = await request(root, "USER.ADD", {"name": "ann", "password": SECRET, key: None}, timeout=30)
        assert answer.get("error", {}).get("err_code") == 15300
    add(Web(broker), "ann", allow_read_permissions=None, allow_write_permissions=None)
    assert Login(broker, "ann").open().may_publish("anything")


async def test_a_password_under_a_domain_reaches_no_subscriber_stream_or_log(make_server, connect):
    server = make_server("-DV", config=CONFIG + MEMPHIS + "jetstream { domain: hub }", jetstream=True)
    nc = await connect(server, user="root", password="memphis")
    subjects = [f"$JS.{domain}.API.USER.{verb}" for domain in ("hub", "other") for verb in ("ADD", "PASSWORD")]
    await nc.jetstream(timeout=30).add_stream(name="S", subjects=["*.other.API.USER.*"], no_ack=True)
    everything = await nc.subscribe("$JS.*.API.USER.>")
    for subject in subjects:
        await nc.publish(subject, json.dumps({"name": "ann", "password": SECRET}).encode())
    await nc.publish("$JS.other.API.USER.end", b"end")
    assert (await everything.next_msg(timeout=30)).data == b"end"
    assert (await nc.jetstream(timeout=30).get_msg("S", 1)).data == b"end"
    assert server.stop() == 0 and subjects[-1] in server.log_text() and SECRET not in server.log_text()


@pytest.mark.parametrize("verb", ["add", "passwd"])
def test_the_command_line_sends_no_password_to_a_server_without_stored_users(verb, tmp_path):
    (tmp_path / "secret").write_text(SECRET)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(30)
        process = spawn("user", verb, "ann", "--new-password-file", tmp_path / "secret", "--timeout", "30s",
                        "--server", f"nats://127.0.0.1:{listener.getsockname()[1]}", stderr=subprocess.PIPE)
        peer, _ = listener.accept()
    received, sid = b"", b""
    with peer, contextlib.suppress(ConnectionError):
        peer.settimeout(30)
        peer.sendall(b'INFO {"proto":1,"headers":true,"jetstream":true,"max_payload":65536}\r\n')
        for line in peer.makefile("rb"):
            received += line
            words = line.split()
            if line.startswith(b"PING"):
                peer.sendall(b"PONG\r\n")
            elif line.startswith(b"SUB"):
                sid = words[-1]
            elif line.startswith(b"PUB"):
                peer.sendall(b"HMSG %s %s 16 16\r\nNATS/1.0 503\r\n\r\n\r\n" % (words[2], sid))
    out, err = process.communicate(timeout=60)
    assert SECRET.encode() not in received
    bad((process.returncode, out, err), 1, "the password was not sent")
