# SPDX-License-Identifier: Apache-2.0
"""The inbox of a flow has messages that its source may have forgotten."""
import json

import pytest

from connector_tools import Operator, Redis
from support.cli_run import bad
from support.harness import until
from support.replicas import Nodes
from support.web_client import WEB, Web


def check_removal(run, redis):
    def reaches(**wanted):
        until(lambda: wanted.items() <= json.loads(run("flow", "info", "f", "--json")).items(), str(wanted), pause=0.1)

    run("station", "add", "out", "--retention", "ack")
    run.connector("cache", redis.url)
    run("flow", "add", "f", "--from", "cache:in", "--set", "payload.seen = true", "--to", "out")
    redis.add("in", ["{}", "{}"])
    reaches(lag=2)
    bad(run.run("flow", "rm", "f", "-y"), 1, "2 not delivered")
    run("group", "add", "out", "g")
    redis.add("in", ["text"])
    reaches(lag=0, dead_letters=1)
    bad(run.run("flow", "rm", "f", "-y"), 1, "--accept-loss")
    assert "came from    connector cache:in" in run("trace", "out", "1")


@pytest.mark.bulk
def test_flow_with_messages_in_its_inbox_is_removed_only_on_demand(make_server, tmp_path):
    run = Operator(make_server(*WEB, config='outbound_allow: ["127.0.0.1"]', jetstream=True))
    with Redis(tmp_path) as redis:
        check_removal(run, redis)
        web = Web(run.server)
        assert web.delete("flows/f").status == 409
        assert web.delete("flows/f?accept_loss=true").status == 200
        run("flow", "add", "empty", "--from", "cache:none", "--to", "out")
        run("flow", "rm", "empty", "-y")
        run("flow", "add", "g", "--from", "cache:in", "--set", "payload.seen = true", "--to", "out")
        until(lambda: json.loads(run("flow", "info", "g", "--json"))["dead_letters"], "the dead letter", pause=0.1)
        run("flow", "rm", "g", "-y", "--accept-loss")


@pytest.mark.bulk
def test_inbox_is_counted_in_a_cluster(make_server, tmp_path):
    nodes = Nodes(make_server, config='outbound_allow: ["127.0.0.1"]\n').start()
    with Redis(tmp_path) as redis:
        check_removal(Operator(nodes[1]), redis)
