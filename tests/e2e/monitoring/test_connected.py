# SPDX-License-Identifier: Apache-2.0
"""Who is connected: `thebes clients`, the lists in `station info` and `group info`, and Memphis's station overview."""
import json
import signal
import socket

import pytest

from pages import ask
from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.memphis_wire import Web, Wire
from support.replicas import Nodes

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

ACCOUNTS = """
    accounts {
        SHOP { jetstream: enabled, users: [
            {user: root, password: secret}
            {user: till, password: secret, permissions: {write_stations: [orders, pay]}}
            {user: clerk, password: secret, permissions: {read_stations: [orders]}}
        ] }
        BANK { jetstream: enabled, users: [{user: bank, password: secret}] }
    }
"""


def roles(rows):
    return {(r["name"], r["user"], r["node"], r["role"], r["station"], r.get("group"), r["connected"]) for r in rows if "role" in r}


async def test_producers_and_members_of_all_nodes_are_listed_as_far_as_the_user_may_read(make_server, connect):
    nodes = Nodes(make_server, config=ACCOUNTS).start()

    def run(*words, user="root"):
        return thebes(*words, "--server", nodes[0].url(user, "secret"))

    good(run("station", "add", "orders", "--partitions", 2, "--replicas", 3, "--group", "billing"))
    good(run("station", "add", "pay"))
    till = await connect(nodes[1], user="till", password="secret", name="till\x1b[2J")
    clerk = await connect(nodes[2], user="clerk", password="secret", name="clerk")
    for subject in ("orders$1.final", "orders$2.final", "pay$1.final"):
        await till.request(subject, b"x", timeout=30)
    inbox = await clerk.subscribe(clerk.new_inbox())
    await clerk.publish("$JS.API.CONSUMER.MSG.NEXT.orders$2.billing", b"1", reply=inbox.subject)
    await inbox.next_msg(timeout=30)

    producer, member = ("till\x1b[2J", "till", "n1", "producer", "orders", None, True), ("clerk", "clerk", "n2", "member", "orders", "billing", True)
    assert roles(lines(run("clients", "ls", "--json"))) == {producer, member, (*producer[:4], "pay", None, True)}
    assert roles(lines(run("clients", "ls", "orders", "--json"))) == {producer, member}
    assert roles(lines(run("clients", "ls", "orders", "billing", "--json"))) == {member}
    seen = lines(run("clients", "ls", "--json", user="clerk"))
    assert len(seen) == 2 and roles(seen) == {producer, member}
    assert lines(run("clients", "ls", "--json", user="till")) == []
    assert [r["user"] for r in lines(run("clients", "ls", "--json", user="bank"))] == ["bank"]
    assert roles((await ask(clerk, "$JS.API.THEBES.CLIENTS.LIST", user="root", account="BANK"))["clients"]) == {producer, member}
    assert (await ask(clerk, "$JS.API.THEBES.CLIENTS.LIST", count=True))["groups"] == [{"station": "orders", "group": "billing", "members": 1}]
    assert "role" in (await ask(clerk, "$JS.API.THEBES.CLIENTS.LIST", role="x"))["error"]["description"]
    bad(run("clients", "ls", "orders", "nobody"), 1, "nobody")

    text = good(run("station", "info", "orders"))
    assert "producers    1 connected" in text and "user till, 127.0.0.1:" in text and "at n1, python3 " in text and "\x1b" not in text
    assert roles(lines(run("station", "info", "orders", "--json"))[0]["producers"]["clients"]) == {producer}
    assert "clerk: user clerk" in good(run("group", "info", "orders", "billing"))

    bad(run("clients", "kick", clerk.client_id), 2, "NODE")
    bad(run("clients", "kick", clerk.client_id, "n9"), 1, "no node")
    bad(run("clients", "kick", clerk.client_id, "n2", user="bank"), 1, "no connection")
    bad(run("clients", "kick", clerk.client_id, "n2", user="till"), 1)
    good(run("clients", "kick", clerk.client_id, "n2"))
    [gone] = lines(run("group", "info", "orders", "billing", "--json"))[0]["connections"]["clients"]
    assert (gone["name"], gone["connected"], gone["reason"]) == ("clerk", False, "Kicked")

    good(run("station", "rm", "pay", "-y"))
    good(run("station", "add", "pay"))
    assert lines(run("clients", "ls", "pay", "--json")) == []
    nodes[1].process.send_signal(signal.SIGSTOP)
    waiting = await connect(nodes[2], user="root", password="secret")
    await waiting.publish("$JS.API.THEBES.CLIENTS.LIST", reply=waiting.new_inbox())
    await waiting.flush()
    assert nodes[2].stop() == 0
    code, _, err = run("clients", "ls")
    assert code == 0 and sorted(err.partition("did not answer: ")[2].strip().split(", ")) == ["n1", "n2"]


async def test_many_connections_and_a_push_consumer_are_listed(server, connect, run):
    js = (await connect(server, name="watcher")).jetstream(timeout=30)
    await js.add_stream(name="ORDERS", subjects=["orders"])
    pushed = await js.subscribe("orders", durable="Audit")
    sockets = [socket.create_connection(("127.0.0.1", server.port)) for _ in range(300)]
    for number, s in enumerate(sockets):
        s.sendall(b'CONNECT {"name":"p%d","verbose":false}\r\nPUB orders 1\r\nx\r\n' % number)
    for _ in sockets:
        await pushed.next_msg(timeout=30)
    assert sorted(r["name"] for r in lines(run("clients", "ls", "ORDERS", "--json"))) == sorted(["watcher", *(f"p{i}" for i in range(300))])
    assert [(r["name"], r["group"]) for r in lines(run("clients", "ls", "ORDERS", "Audit", "--json"))] == [("watcher", "Audit")]
    assert "more than 256 connected" in good(run("station", "info", "ORDERS"))
    for s in sockets:
        s.close()
    until(lambda: [r["connected"] for r in lines(run("clients", "ls", "ORDERS", "--json"))] == [True] + [False] * 20, "the last 20 that left")


async def test_the_overview_of_memphis_has_producers_groups_and_messages(make_server, connect):
    server = make_server(jetstream=True, config='authorization { users: [{user: root, password: memphis}] }\nmemphis { enabled: true, http: "127.0.0.1:-1" }')
    first, second = [Wire(await connect(server, user="root", password="memphis", name=f"{i}::root")) for i in range(2)]
    await first.station("orders", partitions_number=2)
    await first.producer("orders", name="shop")
    await first.producer("orders", name="import")
    await first.ask("producer_destructions", {"name": "import", "station_name": "orders"})
    await first.consumer("orders", "one", "billing")
    await first.consumer("orders", "two", "billing")
    await first.leave("orders", "two")
    await second.consumer("orders", "three", "audit")
    for number in range(3):  # a producer that has reconnected does not register again
        await second.nc.request(f"orders${number % 2 + 1}.final", json.dumps([number] * 30).encode(), timeout=30,
                                headers={"$memphis_producedBy": "app", "$memphis_connectionId": "1", "Kind": "order"})
    await second.nc.close()

    web = Web(server)
    overview = until(lambda: (o := web.overview("orders"))["disconnected_producers"] and o, "the producer that left")
    assert [[p["name"] for p in overview[f"{state}_producers"]] for state in ("connected", "disconnected", "deleted")] == [["shop"], ["app"], ["import"]]
    assert [overview["connected_producers"][0][k] for k in ("connected_producers_count", "sdk_language", "created_by_username")] == [1, "python3", "root"]
    [billing], [audit] = overview["connected_cgs"], overview["disconnected_cgs"]
    assert [[c["name"] for c in billing[f"{state}_consumers"]] for state in ("connected", "deleted")] == [["one"], ["two"]]
    assert (audit["disconnected_consumers"][0]["name"], audit["unprocessed_messages"], audit["partitions_list"]) == ("three", 3, [1, 2])
    messages = {(m["partition"], m["message_seq"]): m for m in overview["messages"]}
    assert set(messages) == {(1, 1), (1, 2), (2, 1)}
    assert [messages[1, 2][k] for k in ("produced_by", "connection_id", "headers", "data")] == ["app", "1", {"Kind": "order"}, json.dumps([2] * 30).encode()[:40].hex()]
    one = web.call("GET", "monitoring/getStationOverviewData", station_name="orders", partition_number=2)
    assert [m["partition"] for m in one["messages"]] == [2]
