# SPDX-License-Identifier: Apache-2.0
"""The limits of an account hold for the whole cluster. The cases with a `kind` also run on nats-server."""
import json
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from support.both_clusters import KINDS, TaggedNodes, ask_until_served, start_cluster
from support.cli_run import thebes
from support.harness import Server, binary_under_test, free_port, until
from support.jwt_tools import JETSTREAM, Account, Operator, User, login_error
from support.leaf_sites import BINARIES, Sites, leafs, logged, page
from support.releases import earlier_releases
from support.tenants import Tenant, accounts, reload_with

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
type MakeServer = Callable[..., Server]
SHOP = {"user": "shop", "pass": "pw"}
FULL = "maximum account active connections exceeded"
TENTH = "x" * 9_000  # of the limit of bytes
NO_SPACE = 10002


def with_shop(settings: str) -> str:
    return accounts(SHOP=settings, SYS="") + "system_account: SYS\n"


def findings(node: Server, check: str) -> list[dict]:
    """Returns those of all nodes."""
    report = json.loads(thebes("doctor", "--json", "--timeout", "30s", "--server", node.url("sys", "pw"))[1])
    return [finding for finding in report["findings"] if finding["check"] == check]


def expect_connection_finding(node: Server, **details: int) -> None:
    def found() -> list[tuple]:
        return [(finding["account"], finding["details"]) for finding in findings(node, "account_connection_limit")]

    until(lambda: found() == [("SHOP", details)], "the finding", pause=0.05)


def admit(node: Server) -> Tenant:
    """Waits for a free place."""
    def attempt() -> Tenant | None:
        client = Tenant(node, "shop")
        return client.close() if client.error else client

    return until(attempt, "a login", pause=0.05)


def add_streams(client: Tenant, storage: str = "file") -> list[str]:
    """Returns the names of three streams with one replica, each on another node. A name is also the subject."""
    for number in range(3):
        config = {"name": f"s{number}", "storage": storage, "placement": {"tags": [f"n{number}"]}}
        ask_until_served(client, f"STREAM.CREATE.s{number}", config)
    return ["s0", "s1", "s2"]


def expect_refusal(client: Tenant, stream: str) -> None:
    """The stream is emptied after each attempt, so only the bytes on other nodes can cause the refusal."""
    def attempt() -> bool:
        error = client.ask(stream, TENTH).get("error", {})
        ask_until_served(client, f"STREAM.PURGE.{stream}")
        return error.get("err_code") == NO_SPACE

    until(attempt, f"the limit at the node of {stream}", pause=0.1)


@pytest.mark.parametrize("kind", KINDS)
def test_connections_add_up_and_those_of_a_lost_node_make_room(make_server: MakeServer, kind: str) -> None:
    nodes = start_cluster(make_server, kind, with_shop("limits { max_connections: 3, max_subscriptions: 1 }"))
    clients = [Tenant(node, "shop", "a") for node in nodes]
    assert [client.error or client.sync() for client in clients] == [[], [], []]  # subscriptions do not add up
    for node in nodes:
        until(lambda node=node: login_error(node, **SHOP) == FULL, "the limit", pause=0.05)
    if kind != "thebes":
        return

    expect_connection_finding(nodes[0], used=3, limit=3)
    clients.pop(1).close()
    clients.append(admit(nodes[0]))
    nodes[2].kill()
    clients.append(admit(nodes[1]))
    nodes[2].start()
    until(lambda: login_error(nodes[2], **SHOP) == FULL, "the limit at the restarted node", pause=0.05)


def test_a_new_limit_counts_the_open_connections(make_server: MakeServer) -> None:
    nodes = TaggedNodes(make_server, config=with_shop("")).start()
    clients = [Tenant(node, "shop") for node in nodes.nodes]
    nodes.config = with_shop("limits { max_connections: 2 }")
    for index, node in enumerate(nodes.nodes):
        reload_with(node, nodes.text(index))
    expect_connection_finding(nodes[0], used=3, limit=2)
    assert login_error(nodes[0], **SHOP) == FULL and not any(client.sync() for client in clients)


@pytest.mark.parametrize("kind", KINDS)
def test_leaf_connections_add_up(make_server: MakeServer, kind: str) -> None:
    ports = [free_port(), free_port()]
    routes = [free_port(), free_port()]
    hubs = [make_server(binary=BINARIES[kind], config=f"""server_name: hub{i}
        http: "127.0.0.1:-1"
        leafnodes {{ listen: "127.0.0.1:{ports[i]}", no_advertise: true }}
        cluster {{ name: hub, listen: "127.0.0.1:{routes[i]}", routes: ["nats://127.0.0.1:{routes[1 - i]}"] }}
        {with_shop("limits { max_leafnodes: 1 }")}""") for i in range(2)]
    for hub, port in zip(hubs, ports, strict=True):
        hub.leaf_port = port
        until(lambda hub=hub: page(hub, "/routez")["routes"], "the route")
    sites = Sites(make_server)
    first = sites.spoke("thebes", hubs[0], login="shop:pw@", name="first")
    with Tenant(first, None, "ping") as far, Tenant(hubs[1], "shop") as near:
        until(lambda: near.put("ping") or far.take(), "the interest, which follows the report", pause=0.05)

    second = sites.spoke("thebes", hubs[1], login="shop:pw@", name="second", waits=False)
    logged(second, "aximum account active connections exceeded")
    first.kill()
    until(lambda: leafs(hubs[1]), "the second connection", pause=0.05)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("storage", ["file", pytest.param("memory", marks=pytest.mark.bulk)])
def test_stored_bytes_add_up(make_server: MakeServer, kind: str, storage: str) -> None:
    nodes = start_cluster(make_server, kind, with_shop("jetstream { max_file: 95000, max_mem: 95000 }"))
    with Tenant(nodes[0], "shop") as client:
        streams = add_streams(client, storage)
        assert all("error" not in client.ask(streams[0], TENTH) for _ in range(10))
        for stream in streams[1:]:
            expect_refusal(client, stream)

        ask_until_served(client, f"STREAM.PURGE.{streams[0]}")
        until(lambda: "error" not in client.ask(streams[1], TENTH), "the free space", pause=0.05)


def test_a_message_counts_once_and_a_lower_limit_removes_none(make_server: MakeServer) -> None:
    nodes = TaggedNodes(make_server, config=with_shop("jetstream: enabled")).start()
    client = Tenant(nodes[0], "shop")
    streams = add_streams(client)
    ask_until_served(client, "STREAM.CREATE.wide", {"name": "wide", "num_replicas": 3})
    ask_until_served(client, "STREAM.CREATE.pair", {"name": "pair", "num_replicas": 2})
    for stream in [*streams, "wide", "pair"] * 3:
        assert "error" not in client.ask(stream, TENTH)
    stored = ask_until_served(client, "INFO")["storage"]

    nodes.config = with_shop("jetstream { max_file: 95000 }")
    for index, node in enumerate(nodes.nodes):
        reload_with(node, nodes.text(index))
    for node in nodes.nodes:
        expect_usage(node, stored)
    [finding] = findings(nodes[0], "account_storage_limit")
    assert (finding["account"], finding["severity"]) == ("SHOP", "critical")
    assert {client.ask(stream, "x")["error"]["err_code"] for stream in [*streams, "wide", "pair"]} == {NO_SPACE}

    nodes[2].kill()
    nodes[2].start()
    expect_usage(nodes.ready()[2], stored)
    until(lambda: ask_until_served(client, "INFO")["storage"] == stored, "all messages", pause=0.1)
    nodes[2].kill()
    assert client.ask(streams[0], "x")["error"]["err_code"] == NO_SPACE


def expect_usage(node: Server, stored: int) -> None:
    def counted() -> list[int]:
        return [f["details"]["used"] for f in page(node, "/doctor")["findings"] if f["check"] == "account_storage_limit"]

    until(lambda: counted() == [stored], f"{stored} bytes in the node's count", pause=0.05)


def test_the_limit_of_a_tier_adds_up(make_server: MakeServer) -> None:
    operator, limits = Operator(), {**JETSTREAM, "disk_storage": 95_000}
    shop = Account(operator, limits={"tiered_limits": {"R1": limits, "R3": limits}})
    nodes = TaggedNodes(make_server, config=operator.config(shop)).start()
    with Tenant(nodes[0], User(shop)) as client:
        streams = add_streams(client)
        ask_until_served(client, "STREAM.CREATE.wide", {"name": "wide", "num_replicas": 3})
        assert all("error" not in client.ask(stream, TENTH) for stream in [streams[0], "wide"] * 10)
        expect_refusal(client, streams[1])


@pytest.mark.parametrize("release", earlier_releases("THEBES_PREVIOUS_BIN"))
def test_an_upgrade_keeps_the_messages_of_an_account_above_its_limit(make_server: MakeServer, release: Path) -> None:
    nodes = TaggedNodes(partial(make_server, binary=release), config=with_shop("jetstream { max_file: 95000 }")).start()
    with Tenant(nodes[0], "shop") as client:
        streams = add_streams(client)
        assert all("error" not in client.ask(stream, TENTH) for stream in streams * 5)
    for node in nodes.nodes:
        assert node.stop() == 0
        node.binary = binary_under_test()
        node.start()
        nodes.ready()

    with Tenant(nodes[0], "shop") as client:
        assert [ask_until_served(client, f"STREAM.INFO.{name}")["state"]["messages"] for name in streams] == [5] * 3
        expect_usage(nodes[0], ask_until_served(client, "INFO")["storage"])
        assert client.ask(streams[0], "x")["error"]["err_code"] == NO_SPACE
