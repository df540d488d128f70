# SPDX-License-Identifier: Apache-2.0
"""The audit log, read with `thebes audit`."""
import asyncio
import json
import socket

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.memphis_sdks import CONFIG
from support.memphis_wire import Web
from support.replicas import Nodes, request
from test_users import catalogue_leader

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

SECRET = "open-sesame-4711"
USERS = f"""authorization {{ users: [{{user: root, password: {SECRET}}}, {{user: ann, password: {SECRET}}},
    {{user: app, password: {SECRET}, permissions: {{read_stations: "*", write_stations: "*", manage_stations: "*"}}}}] }}"""


def command(server, user="root"):
    return lambda *words, **how: thebes(*words, "--server", server.url(user, SECRET), "--timeout", "30s", **how)


def summary(entries):
    return [(e.get("user"), e["action"], e["kind"], e.get("name"), e.get("group")) for e in entries]


def fail_login(server, **credentials):
    with socket.create_connection(("127.0.0.1", server.port), timeout=30) as s, s.makefile("rb") as answer:
        answer.readline()
        s.sendall(f"CONNECT {json.dumps(credentials)}\r\n".encode())
        assert b"Authorization Violation" in answer.readline()


def test_the_log_shows_who_changed_what_and_survives_a_restart(make_server, tmp_path):
    server = make_server(config=CONFIG + USERS, jetstream=True)
    root, ann, app = (command(server, user) for user in ("root", "ann", "app"))
    schema = tmp_path / "order.json"
    schema.write_text('{"type": "object"}')
    for _ in range(2):  # a repetition changes nothing
        good(root("station", "add", "orders.eu", "--max-age", "1h", "--no-protect", "--group", "billing"))
    good(ann("station", "set", "orders.eu", "--max-age", "2h"))
    good(ann("group", "set", "orders.eu", "billing", "--max-deliveries", "3"))
    good(app("produce", "orders.eu", "x"))
    good(app("station", "purge", "orders.eu", "-y"))
    good(root("schema", "add", "order", schema, "--dry-run"))
    good(root("schema", "add", "order", schema))
    good(root("schema", "attach", "order", "orders.eu"))
    good(root("user", "add", "bob", "--read", "orders*", input=SECRET))
    good(root("user", "passwd", "bob", input=SECRET + "2"))
    assert ann("station", "rm", "missing", "-y")[0] == 1
    good(ann("group", "rm", "orders.eu", "billing", "-y"))
    good(ann("station", "rm", "orders.eu", "-y"))
    assert server.stop() == 0
    server.start()

    entries = lines(root("audit", "--json"))
    assert summary(entries) == [
        ("root", "create", "station", "orders.eu", None), ("root", "create", "group", "orders.eu", "billing"),
        ("ann", "change", "station", "orders.eu", None), ("ann", "change", "group", "orders.eu", "billing"),
        ("app", "purge", "station", "orders.eu", None), ("root", "create", "schema", "order", None),
        ("root", "attach", "station", "orders.eu", None), ("root", "create", "user", "bob", None), ("root", "password", "user", "bob", None),
        ("ann", "remove", "group", "orders.eu", "billing"), ("ann", "remove", "station", "orders.eu", None)]
    assert [e["id"] for e in entries] == list(range(1, 12)) and all(e["address"].startswith("127.0.0.1:") for e in entries)
    assert [entries[i]["details"] for i in (2, 3, 4)] == ["max_age 3600000000000 -> 7200000000000", "max_deliver 10 -> 3", "purged 1"]
    assert "max_age 1h -> 2h" in good(root("audit")) and "max_deliver 10 -> 3" in good(root("audit"))
    assert 'read_stations ["orders*"]' in entries[7]["details"] and SECRET not in json.dumps(entries)

    def ids(*words):
        return [e["id"] for e in lines(root("audit", "--json", *words))]

    assert ids("--by", "ann", "--action", "remove") == [10, 11]
    assert ids("billing") == ids("--kind", "group") == [2, 4, 10]
    assert ids("--count", "2") == [10, 11]
    assert ids("--since", entries[4]["time"], "--until", entries[6]["time"]) == [5, 6]
    assert "purge     station orders.eu: purged 1" in good(root("audit"))
    bad(root("audit", "--since", "soon"), 2, "--since")
    bad(app("audit"), 1)


async def test_clients_neither_see_nor_change_the_log(make_server, connect):
    server = make_server(config=CONFIG, jetstream=True)
    nc = await connect(server, name="two\nlines\x1b[2J")
    before = await request(nc, "INFO")
    await request(nc, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    await request(nc, "STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "description": SECRET, "metadata": {"key": SECRET}})
    await request(nc, "CONSUMER.CREATE.S", {"stream_name": "S", "config": {"ack_policy": "none"}})
    await request(nc, "STREAM.DELETE.S")
    other = (await connect(server)).client_id
    await request(nc, "THEBES.CLIENTS.KICK", {"id": other})
    page = {"fields": {"first": 1, "senders": {}, "entries": []}}
    for subject, body in (("PUT.audit.setup-0", page), ("DELETE.audit.setup-0", None), ("GET.audit.setup-0", None), ("LIST.audit", None)):
        assert (await request(nc, f"THEBES.OBJECT.{subject}", body))["error"]["code"] == 403

    entries = (await request(nc, "THEBES.AUDIT.LIST"))["entries"]
    assert [(e["action"], e["kind"], e.get("details")) for e in entries] == [
        ("kick", "client", f"id {other}"), ("remove", "stream", None), ("change", "stream", "description, metadata key"), ("create", "stream", None)]
    assert entries[0]["client"] == "two\\x0alines\\x1b[2J"
    after = await request(nc, "INFO")
    assert {**after, "api": None} == {**before, "api": None} and not (await request(nc, "STREAM.NAMES"))["streams"]


def test_a_flood_of_failed_logins_is_counted_and_names_no_secret(make_server):
    server = make_server(config=CONFIG + USERS + '\nmemphis { enabled: true, http: "127.0.0.1:-1" }', jetstream=True)
    root = command(server)
    good(root("station", "add", "orders"))
    for i in range(200):
        fail_login(server, **{"user": "ann", "pass": f"wrong-{i}"})
        fail_login(server, **{"user": f"{SECRET}-{i}", "pass": "typed into the wrong field"})
    fail_login(server, auth_token=SECRET)
    Web(server, user=None).call("POST", "usermgmt/login", status=401, username="root", password="wrong")

    entries = lines(root("audit", "--json", "--count", "0"))
    counts = {user: sum(e["count"] for e in entries[1:] if e.get("user") == user) for user in ("ann", "root", None)}
    assert counts == {"ann": 200, "root": 1, None: 201} and {(e["kind"], e["address"]) for e in entries[1:]} == {("login", "127.0.0.1")}
    assert entries[0]["name"] == "orders" and len(entries) < 100
    assert SECRET not in json.dumps(entries) and "wrong" not in json.dumps(entries)


@pytest.mark.bulk
async def test_a_full_section_drops_only_its_own_oldest_entries(make_server, connect):
    """The flood comes from a user without management rights, and leaves the manager's entry of the same kind."""
    users = USERS.replace('read_stations: "*", write_stations: "*", manage_stations: "*"', 'publish: "$JS.API.>"')
    server = make_server(config=CONFIG + users, jetstream=True)
    root = command(server)
    manager, app = [await connect(server, user=user, password=SECRET) for user in ("root", "app")]
    await request(app, "STREAM.CREATE.KV_s", {"name": "KV_s", "subjects": ["s.>"]})
    await request(manager, "STREAM.PURGE.KV_s", {"filter": "s.first"})
    for step in range(44):
        await asyncio.gather(*(request(app, "STREAM.PURGE.KV_s", {"filter": f"s.{step}.{i}.{'x' * 1000}"}, timeout=60) for i in range(50)))

    until(lambda: lines(root("audit", "--json", "--count", "1"))[0]["id"] == 2202, "the last entry")
    first, second, *purges = lines(root("audit", "--json", "--count", "0"))
    assert first["action"] == "create" and (second["user"], second["action"]) == ("root", "purge") and 1000 < len(purges) < 2048
    assert [e["id"] for e in purges] == list(range(2203 - len(purges), 2203))


async def test_a_kick_by_the_system_account_is_recorded(make_server, connect):
    server = make_server(jetstream=True, config=CONFIG + f"""accounts {{ shop {{ jetstream: enabled, users: [{{user: root, password: {SECRET}}}] }},
        sys {{ users: [{{user: ops, password: {SECRET}}}] }} }}, system_account: sys""")
    victim, ops = [await connect(server, user=user, password=SECRET) for user in ("root", "ops")]
    cid = victim.client_id
    await ops.request(f"$SYS.REQ.SERVER.{ops._server_info['server_id']}.KICK", json.dumps({"cid": cid}).encode(), timeout=30)
    (entry,) = lines(command(server)("audit", "--json"))
    assert (entry["action"], entry["details"]) == ("kick", f"id {cid}, by the system account")


def test_each_account_has_a_log_of_its_own(make_server):
    server = make_server(jetstream=True, config=CONFIG + f"""accounts {{ shop {{ jetstream: enabled, users: [{{user: ann, password: {SECRET}}}] }},
        bank {{ jetstream: enabled, users: [{{user: bob, password: {SECRET}}}] }}, sys {{ users: [{{user: ops, password: {SECRET}}}] }} }}
        system_account: sys""")
    ann, bob, ops = (command(server, user) for user in ("ann", "bob", "ops"))
    good(ann("station", "add", "orders"))
    fail_login(server, **{"user": "bob", "pass": "wrong"})
    fail_login(server, **{"user": "nobody", "pass": "wrong"})
    assert summary(lines(ann("audit", "--json"))) == [("ann", "create", "station", "orders", None)]
    assert summary(lines(bob("audit", "--json"))) == [("bob", "fail", "login", None, None)]
    assert summary(lines(ops("audit", "--json"))) == [(None, "fail", "login", None, None)]
    assert lines(ops("audit", "--json", "--account", "shop")) == lines(ann("audit", "--json"))
    bad(bob("audit", "--account", "shop"), 1, "system account")


async def test_the_log_of_a_cluster_outlives_any_node(make_server, connect):
    nodes = Nodes(make_server, config=USERS).start()
    good(command(nodes[0])("station", "add", "orders", "--replicas", "3"))
    for node, user in zip(nodes, ("root", "ann", "app")):
        good(command(node, user)("station", "purge", "orders", "-y"))
        fail_login(node, **{"user": user, "pass": "wrong"})

    def log_at(node):
        code, out, _ = command(node)("audit", "--json")
        return [json.loads(line) for line in out.splitlines()] if code == 0 else []

    entries = until(lambda: len(log := log_at(nodes[1])) >= 7 and log, "seven entries")
    assert sorted(e["user"] for e in entries if e["action"] == "purge" and e["address"]) == ["ann", "app", "root"]
    assert sorted((e["node"], e["user"]) for e in entries if e["kind"] == "login") == [("n0", "root"), ("n1", "ann"), ("n2", "app")]
    leader = await catalogue_leader(nodes, await connect(nodes[0], user="root", password=SECRET))
    leader.kill()
    survivor = nodes.others(leader)[0]
    fail_login(survivor, **{"user": "ann", "pass": "while there is no leader"})
    later = until(lambda: len(log := log_at(survivor)) > 7 and log, "the entry from the election")
    assert later[:7] == entries and summary(later[7:]) == [("ann", "fail", "login", None, None)]
