# SPDX-License-Identifier: Apache-2.0
"""The `nats` command with the system account: each subcommand of `nats server` works, or is refused with a reason."""
import json
import os
import pty
import re
import select
import subprocess

import pytest

from pages import ACCOUNTS, ask, fill, page
from support.gateway_sites import Mesh, joined, listing
from support.harness import BUILD, eventually, run_client, until
from support.replicas import Nodes, all_current, leader_of, trouble

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.other_client]

NATS = BUILD / "tools/bin/nats"
SHARING = """
    accounts {
        SYS { users: [{user: admin, password: secret}] }
        SHOP { jetstream: enabled, users: [{user: shop, password: secret}], mappings: {old: new}
               imports: [{service: {account: BANK, subject: pay}, to: money}] }
        BANK { exports: [{service: pay, response_type: stream}] }
    }
    system_account: SYS
"""
DURATION = r"[\d.]+[µm]?s"

# A command, and a pattern for its output.
FOR_THE_SYSTEM = {
    "account info SHOP": "old.*new.*money from subject pay in account BANK",
    "account info BANK": "pay.*Streamed",
    "check connection": "OK",
    "check meta --expect 4 --lag-critical 100 --seen-critical 1m": "OK",
    "check server --name east2": "OK",
    "cluster rescue --js-domain east": "no rescue needed",
    "info east2": "east2.*JetStream.*west",
    "list 4": r"east +│ +4 │ +4 │ +1 │",  # nodes, outgoing and incoming gateways
    "ping 4": "4 replies",
    "report accounts": "SHOP",
    "report connections": "till.*SHOP",
    "report cpu": "east2",
    "report downgrade 0": "Obtaining JetStream Asset",
    "report gateways": rf"Outbound +│ west[^\n]* {DURATION} +│ +1000 B +│ +2 ",
    "report health": r"east2.*ok \(200\)",
    "report jetstream": "RAFT Meta Group.*east4",
    "report leafnodes": "No leaf|Leafnode",
    "report mem": "east2",
    "report routes": rf"east2[^\n]*[1-9]{DURATION}",
    "request accounts 4": "BANK",
    "request connections 4": "till",
    "request gateways 4": '"rtt"',
    "request jetstream --all 4": "billing",
    "request jetstream-health 4": '"ok"',
    "request leafnodes 4": '"leafs"',
    "request routes 4": '"rtt"',
    "request subscriptions 4": "num_subscriptions",
    "request variables 4": '"east2"',
    # These print the refusals as they arrive.
    "request ipqueue": "internals of nats-server",
    "request profile heap": "internals of nats-server",
    "request raft": "internals of nats-server",
}
FOR_A_TENANT = {
    "check consumer --stream ORDERS --consumer billing": "OK",
    "check jetstream": "OK",
    "check kv --bucket B --key k": "OK",
    "check message --stream ORDERS --subject orders.new": "OK",
    "check request --subject $JS.API.INFO": "OK",
    "check stream --stream ORDERS --peer-expect 3": "OK",
}
REFUSED = {
    "account purge SHOP -f": "not purged as a whole",
    "check server --name west1": "do not cross gateways: connect to a node of cluster west",
    "cluster step-down -f --cluster west": "stays in this cluster",
    "cluster step-down -f --tags ssd": "not by tags",
    "report routes --cluster west": "do not cross gateways: connect to a node of cluster west",
}
ON_A_TERMINAL = {
    "graph east1": ["CPU", "Connections"],
    "watch accounts": ["SHOP"],
    "watch api requests": ["SHOP", "ORDERS"],
    "watch jetstream": ["east1"],
    "watch servers": ["east1"],
}
CHANGES = ["cluster balance", "cluster evacuate", "cluster peer-remove", "config reload", "request kick"]
WITHOUT_A_SERVER = ["check credential", "generate", "mappings", "passwd"]


def argv(node, command, user="admin"):
    return [NATS, "--no-context", "--server", node.url(user, "secret"), "--timeout", "30s", *command.split()]


def run(node, command, user="admin"):
    """Returns the exit code and the output of a subcommand of `nats server`."""
    done = subprocess.run(argv(node, f"server {command}", user), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=100)
    return done.returncode, done.stdout


def output_until(argv, words, then=lambda: None):
    """Runs a command on a terminal until it has printed the words."""
    ours, theirs = pty.openpty()
    process = subprocess.Popen(["sh", "-c", 'stty rows 40 cols 200; exec setsid -c "$@"', "sh", *map(str, argv)], stdin=theirs, stdout=theirs, stderr=theirs,
                               env={**os.environ, "TERM": "xterm"})
    text = bytearray()

    def has_printed():
        then()
        while select.select([ours], [], [], 0)[0]:
            text.extend(os.read(ours, 65536))
        assert process.poll() is None, text
        return all(word.encode() in text for word in words)

    try:
        until(has_printed, f"{words} from {argv}", pause=0.2)
    finally:
        process.kill()
        process.wait()
        os.close(ours)
        os.close(theirs)


@pytest.fixture
async def east(make_server, connect):
    """Returns four nodes with a stream and a bucket, of which the first has sent 1000 bytes to another cluster."""
    mesh = Mesh(make_server)
    west = mesh.cluster("west", config=f'{SHARING}\noutbound_allow: ["127.0.0.1"]')
    nodes = mesh.cluster("east", size=4, gateway=listing(west), config=f"{SHARING}\nmax_payload: 64KB", jetstream=True)
    joined(nodes, west)
    until(lambda: not any(map(trouble, nodes)), "readiness", seconds=60)
    far = await connect(west[0], user="shop", password="secret")
    news = await far.subscribe("news")
    await far.flush()
    shop = await connect(nodes[0], user="shop", password="secret", name="till")
    await fill(shop, replicas=3)
    await (await shop.jetstream(timeout=30).create_key_value(bucket="B")).put("k", b"v")
    await all_current(shop, "ORDERS")
    await shop.publish("news", bytes(1000))
    await news.next_msg(timeout=30)
    return nodes


def test_no_subcommand_is_left_out():
    text = subprocess.run([NATS, "server", "--help-long"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout
    names = re.findall(r"^server((?: [a-z-]+)+)", text, re.MULTILINE)
    tested = [f" {command} " for command in (*FOR_THE_SYSTEM, *FOR_A_TENANT, *REFUSED, *ON_A_TERMINAL, *CHANGES, *WITHOUT_A_SERVER)]
    assert len(names) > 50 and [name for name in names if not any(command.startswith(f"{name} ") for command in tested)] == []


async def test_reports_are_true_or_refused_with_a_reason(east):
    wrong = []
    for user, commands in (("admin", FOR_THE_SYSTEM), ("shop", FOR_A_TENANT), ("admin", REFUSED)):
        for command, pattern in commands.items():
            code, text = run(east[0], command, user)
            if (code != 0) != (commands is REFUSED) or not re.search(pattern, text, re.DOTALL):
                wrong.append(f"{command} ended with {code}:\n{text}")
    assert not wrong, "\n".join(wrong)
    for command, words in ON_A_TERMINAL.items():
        output_until(argv(east[0], f"server {command}"), words, lambda: run(east[0], "check stream --stream ORDERS", "shop"))


async def test_changes_of_a_cluster(east, connect):
    admin = await connect(east[0], user="admin", password="secret")
    shop = await connect(east[0], user="shop", password="secret")

    def change(command):
        return run_client(argv(east[0], f"server {command}"), east[0])

    def catalogue():
        return page(east[0], "/jsz")["meta_cluster"]

    (gateway,) = (await ask(admin, f"$SYS.REQ.SERVER.{east[0].info()['server_id']}.STATSZ"))["statsz"]["gateways"]
    assert (gateway["name"], gateway["sent"]) == ("west", {"msgs": 1, "bytes": 1000})
    change(f"config reload {east[0].info()['server_id']} -f")
    guest = await connect(east[0], user="shop", password="secret", allow_reconnect=False)
    change(f"request kick {guest.client_id} {east[0].info()['server_id']}")
    await eventually(lambda: ask(admin, "$SYS.REQ.SERVER.PING.IDZ"), lambda _: guest.is_closed, "the end of the connection")

    assert "thebes cluster recover" in (await ask(admin, "$JS.east.API.META.RESCUE"))["error"]["description"]
    old = catalogue()["leader"]
    change("cluster step-down -f")
    until(lambda: catalogue().get("leader", old) != old, "another leader")

    leaving = await leader_of(shop, "ORDERS")
    assert f'"{leaving}": Streams: 0 Consumers: 0' in change(f"cluster evacuate {leaving} -f --js-domain east")
    members = (await ask(admin, "$JS.API.THEBES.CLUSTER.BALANCE"))["nodes"]
    assert [member["name"] for member in members if member["drained"]] == [leaving]
    assert (await all_current(shop, "ORDERS"))["state"]["messages"] == 5
    until(lambda: catalogue().get("leader", leaving) != leaving, "a leader that stays")
    change(f"cluster peer-remove {leaving} -f")
    until(lambda: "was removed" in (trouble(east[int(leaving[-1]) - 1]) or ""), "the removed node's trouble")
    before = east[0].log_text().count("closed at the request of the system account")
    change("cluster balance 1s -f")
    assert east[0].log_text().count("closed at the request of the system account") > before


async def test_what_three_nodes_cannot_do_is_refused(make_server, connect):
    nodes = Nodes(make_server, config=ACCOUNTS).start()
    await fill(await connect(nodes[0], user="shop", password="secret"), replicas=3)
    follower = min({"n0", "n1", "n2"} - {page(nodes[0], "/jsz")["meta_cluster"]["leader"]})
    code, text = run(nodes[0], f"cluster peer-remove {follower} -f")
    assert code == 1 and "a cluster needs 3 nodes" in text
    code, text = run(nodes[0], f"cluster evacuate {follower} -f")
    assert code == 1 and "stays drained until `thebes cluster undrain`" in text
    for command in ("stream cluster evacuate ORDERS n1", "stream cluster cancel-move ORDERS", "consumer cluster evacuate ORDERS billing n1"):
        done = subprocess.run(argv(nodes[0], f"{command} -f", "shop"), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=100)
        assert done.returncode == 1 and "needs API level 5" in done.stderr, command
    tenant = await connect(nodes[0], user="bank", password="secret")
    for subject, body in (("SERVER.EVACUATE", {"peer": "n1"}), ("META.LEADER.STEPDOWN", {})):
        answer = json.loads((await tenant.request(f"$JS.API.{subject}", json.dumps(body).encode(), timeout=30)).data)
        assert "only users of the system account" in answer["error"]["description"]


async def test_connections_and_events_are_shown(make_server, connect):
    nodes = Nodes(make_server, config=ACCOUNTS).start()
    await connect(nodes[1], user="shop", password="secret", name="till")
    for command, words in [("account report connections", ["till"]), ("account report statistics", ["Server Statistics", "2.15"]), ("account info", ["SHOP"])]:
        text = run_client(argv(nodes[0], command, "shop"), nodes[0])
        assert all(word in text for word in words), f"{command}:\n{text}"
    output_until(argv(nodes[0], "top n1"), ["till"])
    output_until(argv(nodes[0], "events"), ["Client Connection", "Client Disconnection", "BANK"], lambda: run_client(argv(nodes[0], "pub a b", "bank"), nodes[0]))
