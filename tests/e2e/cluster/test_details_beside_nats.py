# SPDX-License-Identifier: Apache-2.0
"""Statuses, events and leaders that depend on the node of a client. The cases also run on nats-server."""
import json
import subprocess
from collections.abc import Callable

import pytest

from support.both_clusters import KINDS, ask_until_served, start_cluster
from support.harness import BUILD, Server, until
from support.tenants import Tenant, accounts

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
ACCOUNTS = accounts(
    SHOP='jetstream: enabled, exports: [{ service: price, latency: { subject: metrics, sampling: "100%" } }]',
    BILLING="imports: [{ service: { account: SHOP, subject: price } }]",
    SYS="") + "system_account: SYS"


def expect_subject_in_no_responders(nodes: list[Server]) -> None:
    """The pull of a missing consumer is refused by the leader of its stream, which one of the nodes is not."""
    for node in nodes:
        with Tenant(node, "shop", "status") as client:
            for subject in "nobody", "$JS.API.CONSUMER.MSG.NEXT.S.missing":
                client.put(subject, reply="status")
                assert client.next_message().header == f"NATS/1.0 503\r\nNats-Subject: {subject}\r\n\r\n"


def expect_responder_in_latency(nodes: list[Server]) -> None:
    with Tenant(nodes[0], "billing", "answer") as requester, Tenant(nodes[0], "shop", "metrics") as meter:
        for node in nodes:
            with Tenant(node, "shop", "price", name="pricer") as responder:
                def request() -> list:
                    requester.put("price", reply="answer")
                    return responder.take()

                responder.put(until(request, "a request", pause=0.1)[0].reply, "12")
                while (metric := json.loads(meter.next_message().payload))["status"] != 200:
                    pass
                found = {key: metric["responder"][key] for key in ("acc", "user", "name", "server")}
                assert found == {"acc": "SHOP", "user": "shop", "name": "pricer", "server": node.info()["server_name"]}


@pytest.mark.parametrize("kind", KINDS)
def test_statuses_and_latency_events_are_complete_at_each_node(make_server: Callable[..., Server], kind: str) -> None:
    nodes = start_cluster(make_server, kind, ACCOUNTS)
    with Tenant(nodes[0], "shop") as admin:
        ask_until_served(admin, "STREAM.CREATE.S", {"name": "S"})
    expect_subject_in_no_responders(nodes)
    expect_responder_in_latency(nodes)


@pytest.mark.bulk
@pytest.mark.parametrize("kind", KINDS)
def test_balancing_consumers_reports_only_moves_that_last(make_server: Callable[..., Server], kind: str) -> None:
    nodes = start_cluster(make_server, kind, ACCOUNTS)
    admin = Tenant(nodes[0], "shop")
    ask_until_served(admin, "STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    names = [f"c{number}" for number in range(6)]
    for name in names:
        ask_until_served(admin, f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": {"durable_name": name}})

    def leaders() -> list[str]:
        return [ask_until_served(admin, f"CONSUMER.INFO.S.{name}")["cluster"].get("leader") for name in names]

    until(lambda: all(leaders()), "the leaders")
    before = leaders()
    command = [BUILD / "tools/bin/nats", "-s", nodes[0].url("shop", "pw"), "consumer", "cluster", "balance", "S"]
    output = subprocess.run(command, capture_output=True, text=True, timeout=120, check=True).stdout
    moved = int(output.partition("Balanced ")[2].split()[0])
    until(lambda: all(now := leaders()) and sum(map(str.__ne__, before, now)) == moved, f"{moved} moves", pause=0.1)
    admin.close()


def test_a_consumer_gets_no_leader_apart_from_the_others_of_its_stream(make_server: Callable[..., Server]) -> None:
    nodes = start_cluster(make_server, "thebes", ACCOUNTS)
    with Tenant(nodes[0], "shop") as admin:
        leader = ask_until_served(admin, "STREAM.CREATE.S", {"name": "S", "num_replicas": 3})["cluster"]["leader"]
        for name in "a", "b":
            ask_until_served(admin, f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": {"durable_name": name}})
        placement = {"placement": {"preferred": "n0" if leader != "n0" else "n1"}}
        refusal = admin.ask("$JS.API.CONSUMER.LEADER.STEPDOWN.S.a", placement)["error"]["description"]
        assert "choose the leader of the stream" in refusal
        ask_until_served(admin, "CONSUMER.DELETE.S.b")
        assert ask_until_served(admin, "CONSUMER.LEADER.STEPDOWN.S.a", placement)["success"]
