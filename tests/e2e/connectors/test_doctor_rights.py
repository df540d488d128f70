# SPDX-License-Identifier: Apache-2.0
"""The doctor, its REST route and alerts show a flow, its inbox and the lag of its source to those who may see the flow."""
import json

import pytest

from connector_tools import Operator, Receiver, Redis
from support.harness import until
from support.web_client import WEB, Web

PASSWORD = "secret-enough"
CONFIG = """outbound_allow: ["127.0.0.1"]
authorization { users: [{user: root, password: secret-enough},
                        {user: denied, password: secret-enough, permissions: {publish: {deny: "$JS.API.THEBES.FLOW.>"}}}] }
"""
SECONDS = 120


def user(root, name, *rights):
    root("user", "add", name, *rights, "--new-password-file", "-", input=PASSWORD + "\n")
    return Operator(root.server, name, PASSWORD)


def doctor(who, **body):
    return json.loads(who("request", "$JS.API.THEBES.DOCTOR", json.dumps({"values": True, "stuck_after": 1} | body)))


def checks(who):
    return {finding["check"] for finding in doctor(who)["findings"]}


@pytest.fixture
def root(make_server):
    return Operator(make_server(*WEB, config=CONFIG, jetstream=True), "root", PASSWORD)


@pytest.mark.bulk
def test_inbox_and_source_lag_are_shown_to_those_who_see_the_flow(root, tmp_path):
    viewer, app, reader = user(root, "viewer", "--management"), user(root, "app", "--management"), user(root, "reader", "--read", "*")
    with Redis(tmp_path) as redis, Receiver() as hook, Receiver() as told, Receiver() as untold:
        for owner, name, receiver in ((viewer, "told", told), (app, "untold", untold)):
            owner("alert", "add", name, "--on", "lag", "--lag", "1000", "--interval", "100ms", "--webhook", receiver.url)
        root("user", "set", "viewer", "--application", "--read", "other")
        root("user", "set", "app", "--application")
        hook.answer = lambda request: 422 if request.body == b"1" else 200
        root.connector("cache", redis.url, "--allow-user", "viewer", "--allow-user", "denied")
        root("connector", "add", "hook", hook.url)
        redis.add("in", [1])
        root("flow", "add", "f", "--from", "cache:in", "--to", "hook:in")
        until(lambda: doctor(root)["streams"], "the dead letter", SECONDS, 0.1)
        root("flow", "pause", "f")
        until(lambda: json.loads(root("flow", "info", "f", "--json"))["state"] == "paused", "the pause", SECONDS, 0.1)
        redis.add("in", range(2, 1502))
        for who in (root, viewer):
            until(lambda who=who: "flow_source_lags" in checks(who), "the finding", SECONDS, 0.2)
        seen = doctor(viewer, station="flow~f")
        assert seen["streams"][0]["dead_letters"] == 1 and seen["groups"][0]["source_lag"] >= 1000
        for stranger in (app, reader, Operator(root.server, "denied", PASSWORD)):
            answer = doctor(stranger)
            assert answer["findings"] == answer["streams"] == answer["groups"] == []
            assert doctor(stranger, station="flow~f")["error"]["code"] == 404
        for name, is_shown in (("viewer", True), ("app", False), ("reader", False)):
            findings = Web(root.server, name, PASSWORD).get("doctor?stuck_after=1ms").json["findings"]
            assert any(finding["check"] == "flow_source_lags" for finding in findings) == is_shown
        until(lambda: any(b"behind its source" in request.body for request in told.accepted), "the alert", SECONDS, 0.1)
        assert not untold.accepted


@pytest.mark.bulk
def test_waiting_flow_is_hidden_from_a_reader_of_only_one_source(root):
    for station in ("a", "b", "out"):
        root("station", "add", station)
    one, both = user(root, "one", "--read", "a"), user(root, "both", "--read", "a", "--read", "b")
    root("flow", "add", "f", "--from", "a", "--from", "b", "--to", "out")
    root("station", "rm", "out", "-y")
    root.produce("a", [1])
    until(lambda: "flow_waits" in checks(both), "the finding", SECONDS, 0.1)
    assert "flow_waits" not in checks(one)
    assert [(group["group"], group["lag"]) for group in doctor(one)["groups"]] == [("flow~f", 1)]  # as in `group ls`
