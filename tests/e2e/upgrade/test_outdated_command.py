# SPDX-License-Identifier: Apache-2.0
"""The `thebes` command before 0.7.0 may publish, read and back up, but neither change settings nor remove anything."""
from typing import Any

import pytest

from cluster.test_mixed import USABLE, start_edge
from support.cli_run import good, thebes
from support.harness import Server, until
from support.replicas import Nodes
from support.tenants import Tenant

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

STATION, GROUP = {"station": "orders"}, {"station": "orders", "group": "billing"}
CONSUMER = {"stream_name": "orders$1", "config": {"durable_name": "billing", "ack_policy": "explicit"}}
CHANGES: list[tuple[str, Any]] = [
    ("THEBES.STATION.UPDATE", STATION), ("THEBES.STATION.PURGE", STATION), ("THEBES.STATION.QUEUE_PURGE", STATION),
    ("THEBES.STATION.DELETE", STATION), ("THEBES.STATION.DLS_DROP", STATION), ("THEBES.STATION.CANCEL", STATION),
    ("THEBES.GROUP.UPDATE", GROUP), ("THEBES.GROUP.RESET", GROUP), ("THEBES.GROUP.DELETE", GROUP),
    ("STREAM.UPDATE.orders$1", {"name": "orders$1"}), ("STREAM.PURGE.orders$1", ""), ("STREAM.DELETE.orders$1", ""),
    ("STREAM.MSG.DELETE.orders$1", {"seq": 1}), ("CONSUMER.DELETE.orders$1.billing", ""),
    ("CONSUMER.DURABLE.CREATE.orders$1.billing", {**CONSUMER, "action": "update"}), ("USER.DELETE", {"name": "ann"}),
    ("THEBES.FLOW.SET.copy", {}), ("THEBES.OBJECT.PUT.alert.lag", {"fields": {}}), ("SCHEMA.DELETE.order", ""),
]
OTHERS: list[tuple[str, Any]] = [
    ("THEBES.STATION.LIST", {}), ("THEBES.STATION.DELETE", {**STATION, "dry_run": True}), ("STREAM.INFO.orders$1", ""),
    ("THEBES.STATION.CREATE", {"station": "more"}), ("THEBES.GROUP.CREATE", {**STATION, "group": "audit"}),
    ("CONSUMER.CREATE.orders$1._reader-1", {"stream_name": "orders$1", "config": {"name": "_reader-1"}}),
    ("CONSUMER.DELETE.orders$1._reader-1", ""), ("SCHEMA.ADD.order", {"schema_type": "json", "content": "{}"}),
    ("SCHEMA.ACTIVATE.order", {"version": 1}),
]


def command(server: Server, version: str = "0.6.0", name: str = "thebes", lang: str = "c") -> Tenant:
    return Tenant(server, None, name=name, lang=lang, version=version)


def is_refused(client: Tenant, request: str, body: Any, prefix: str = "$JS.API.") -> bool:
    return "upgrade the `thebes` command" in client.ask(prefix + request, body).get("error", {}).get("description", "")


def add_orders(server: Server) -> None:
    good(thebes("station", "add", "orders", "--no-protect", "--group", "billing", "-s", server.url()))


def test_only_changes_and_removals_are_refused(make_server) -> None:
    server = make_server(config="jetstream { domain: hub }", jetstream=True)
    add_orders(server)
    with command(server) as old:
        assert "error" not in old.ask("orders$1.final", "paid")
        assert [request for request, body in CHANGES if not is_refused(old, request, body)] == []
        assert is_refused(old, "STREAM.DELETE.orders$1", "", prefix="$JS.hub.API.")
        assert [answer for request, body in OTHERS if "error" in (answer := old.ask("$JS.API." + request, body))] == []
        assert old.ask("$JS.API.THEBES.SCHEDULE.SET.orders$1", {})["error"]["err_code"] == 15601
        state = old.ask("$JS.API.STREAM.INFO.orders$1")["state"]
        assert (state["messages"], state["consumer_count"]) == (1, 2)


def test_only_the_command_before_that_version_is_refused(make_server) -> None:
    server = make_server(jetstream=True)
    add_orders(server)
    refused = {("0.6.0", "thebes", "c"): True, ("0.4.1", "thebes", "c"): True, ("0.6.0-dev", "thebes", "c"): True,
               ("0.7.0", "thebes", "c"): False, ("0.10.0", "thebes", "c"): False, ("1.0.0", "thebes", "c"): False,
               ("", "thebes", "c"): False, ("0.6.0", "thebes", "python3"): False, ("0.6.0", "shop", "c"): False}
    for who, expected in refused.items():
        with command(server, *who) as client:
            assert is_refused(client, "STREAM.PURGE.orders$1", "") == expected, who


def test_each_node_refuses_also_one_without_jetstream(make_server) -> None:
    nodes = Nodes(make_server).start()
    edge = start_edge(make_server, nodes, "")
    until(lambda: USABLE in edge.log_text(), "an upstream")
    add_orders(edge)
    for node in [*nodes, edge]:
        with command(node) as old:
            assert is_refused(old, "THEBES.STATION.UPDATE", STATION) and is_refused(old, "STREAM.DELETE.orders$1", "")
