# SPDX-License-Identifier: Apache-2.0
"""A flow that could not run is refused, and the counts of one that runs outlast its leaders."""
import json

import pytest

from support.cli_run import bad
from support.flow_waits import await_drained
from support.harness import until
from support.replicas import Nodes
from tiering.tier_tools import Admin

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
SMALL = "journal { slot_size: 1MB, slot_count: 4 }, max_payload: 64KB\n"
COUNT = ("--select", "n = count(*)", "--window", "none")


def account(limits):
    return f"accounts {{ shop {{ jetstream: {{ {limits} }}, users: [{{user: root, password: p}}] }} }}\n"


def add_stream(admin, name, **config):
    assert "error" not in admin.api(f"STREAM.CREATE.{name}", {"name": name, "subjects": [name], "max_bytes": 100000, **config})


def add_group(admin, stream):
    assert "error" not in admin.api(f"CONSUMER.CREATE.{stream}.g", {"stream_name": stream, "config": {"durable_name": "g", "ack_policy": "explicit"}})


def is_refused(admin, reason, *options):
    bad(admin.run("flow", "add", "f", "--from", "IN", "--to", "OUT", *options), 1, reason)
    return admin("flow", "ls", "--json") == ""


@pytest.mark.parametrize("limits, source, options, reason", [
    ("max_streams: 2", {}, COUNT, "its inbox flow~f cannot be created: maximum number of streams reached"),
    ("max_bytes_required: true", {}, COUNT, "its inbox flow~f cannot be created: account requires a stream config to have max bytes set"),
    ("", {"subjects": ["*.in"], "no_ack": True}, COUNT, "stream IN stores its subjects flow~f.>"),
    ("max_consumers: 1", {}, (), "its group cannot be created on IN: maximum consumers limit reached"),
    ("", {"max_consumers": 1}, ("--paused",), "its group cannot be created on IN: maximum consumers limit reached"),
    ("", {"retention": "workqueue"}, (), "its group cannot be created on IN: multiple non-filtered consumers not allowed")])
def test_a_flow_without_room_for_its_inbox_or_group_is_refused(make_server, limits, source, options, reason):
    admin = Admin(make_server(config=SMALL + account(limits), jetstream=True), "root", "p")
    add_stream(admin, "IN", **source)
    add_stream(admin, "OUT")
    add_group(admin, "IN")
    assert is_refused(admin, reason, *options)


def test_a_flow_needs_a_start_a_target_and_a_function_that_can_work(make_server, tmp_path):
    server = make_server(config=SMALL + account("") + "functions { enabled: true }, require_landlock: false", jetstream=True)
    admin = Admin(server, "root", "p")
    add_stream(admin, "IN", retention="workqueue")
    add_stream(admin, "OUT")
    assert is_refused(admin, "consumer must be deliver all on workqueue stream", "--start", "new")

    (tmp_path / "same.py").write_text("def handler(payload, headers, inputs):\n    return payload, headers\n")
    admin("function", "add", "same", tmp_path / "same.py")
    file = server.directory / "server.conf"
    file.write_text(file.read_text().replace("enabled: true", "enabled: false"))
    server.reload()
    until(lambda: "Reloaded server configuration" in server.log_text(), "the reload")
    assert is_refused(admin, "functions are off", "--function", "same")

    assert "error" not in admin.api("STREAM.UPDATE.OUT", admin.api("STREAM.INFO.OUT")["config"] | {"sealed": True})
    assert is_refused(admin, "stream OUT is sealed")


def test_a_flow_takes_the_place_of_a_removed_one_at_once(make_server):
    admin = Admin(make_server(config=SMALL + account("max_streams: 3, max_consumers: 1"), jetstream=True), "root", "p")
    add_stream(admin, "IN")
    add_stream(admin, "OUT")
    for name in ("f", "g", "g"):
        admin("flow", "add", name, "--from", "IN", "--to", "OUT", *COUNT, "-y")
        until(lambda: admin.json("flow", "info", name)["state"] == "running", "the start", pause=0.05)
        admin("flow", "set", name, "--description", "its own group and inbox are no obstacle")
        admin("flow", "rm", name, "-y")


def test_the_leader_of_each_partition_is_asked_and_hands_on_the_counts(make_server):
    nodes = Nodes(make_server).start()
    admin = Admin(nodes[0])
    for name in ("orders", "big"):
        admin("station", "add", name, "--partitions", "3", "--replicas", "3", "--timeout", "30s")
    add_stream(admin, "OUT")
    for node in ("n0", "n1", "n2"):
        add_stream(admin, f"FULL{node}", max_consumers=1)  # placed on one node after the other
        add_group(admin, f"FULL{node}")
        bad(admin.run("flow", "add", "f", "--from", f"orders,FULL{node}", "--to", "OUT"), 1, f"on FULL{node}")
    admin("flow", "add", "f", "--from", "orders", "--where", "payload > 4", "--to", "big")
    bad(admin.run("flow", "set", "f", "--from", "orders,FULLn0"), 1, "on FULLn0")

    def counts_reach(asker, *wanted):
        def counts():
            code, out, _ = asker.run("flow", "info", "f", "--json")
            flow = json.loads(out) if code == 0 else {}
            return flow.get("state") == "running" and flow["lag"] == 0 and (flow["read"], flow["written"], flow["unmatched"])
        until(lambda: counts() == wanted, f"the counts {wanted}", pause=0.05)

    admin.produce("orders", range(1, 11))
    counts_reach(admin, 10, 6, 4)
    assert nodes[0].stop() == 0
    counts_reach(Admin(nodes[1]), 10, 6, 4)
    Admin(nodes[1]).produce("orders", range(1, 11))
    counts_reach(Admin(nodes[1]), 20, 12, 8)
    nodes[0].start()
    nodes.ready()
    nodes[1].kill()
    counts_reach(admin, 20, 12, 8)


def test_counts_outlast_a_restart_but_not_the_flow(make_server):
    admin = Admin(make_server(config=SMALL, jetstream=True))
    for name in ("orders", "big"):
        admin("station", "add", name)
    admin.produce("orders", range(3))
    admin("flow", "add", "f", "--from", "orders", "--to", "big")
    await_drained(lambda: admin.json("flow", "info", "f"))
    admin.api("CONSUMER.INFO.orders$1.flow~f")  # waits until the acks are durable, and the counts with them
    admin.server.again()
    flow = await_drained(lambda: admin.json("flow", "info", "f"))
    assert (flow["read"], flow["written"], flow["read_rate"]) == (3, 3, 0)
    admin("flow", "rm", "f", "-y")
    assert admin.json("flow", "add", "f", "--from", "orders", "--to", "big", "--start", "new")["read"] == 0
