# SPDX-License-Identifier: Apache-2.0
"""Who sees and controls a flow, and who reaches its inbox."""
import asyncio
import json

import pytest

from connector_tools import Operator, Receiver, Redis
from support.cli_run import bad, lines
from support.harness import until
from support.replicas import Nodes
from support.web_client import WEB, Web

PASSWORD = "secret-enough"
CONFIG = 'authorization { users: [{user: root, password: secret-enough}] }\noutbound_allow: ["127.0.0.1"]\n'
CONTROLS = (("logs",), ("test",), ("test", "--to", "mine"), ("pause",), ("resume",), ("set", "--where", "false"), ("rm", "-y"))


def user(root, name, *rights):
    root("user", "add", name, *rights, "--new-password-file", "-", input=PASSWORD + "\n")
    return Operator(root.server, name, PASSWORD)


def info(who, flow):
    return json.loads(who("flow", "info", flow, "--json"))


def refuses_controls(who, flow, text):
    for verb, *words in CONTROLS:
        bad(who.run("flow", verb, flow, *words), 1, text)


def ask(who, request, body=""):
    """Returns the description of the answer's error."""
    answer = json.loads(who("request", f"$JS.API.{request}", body if isinstance(body, str) else json.dumps(body)))
    return answer.get("error", {}).get("description", "")


@pytest.fixture
def root(make_server):
    return Operator(make_server(*WEB, config=CONFIG + "require_landlock: false\nfunctions { enabled: true }", jetstream=True), "root", PASSWORD)


@pytest.fixture
def redis(tmp_path):
    with Redis(tmp_path) as started:
        yield started


def test_computed_target_is_no_right_of_a_reader(root):
    for station in ("orders", "mine"):
        root("station", "add", station)
    assert ask(root, "STREAM.CREATE.EV", {"name": "EV", "subjects": ["ev.>"]}) == ""
    bob = user(root, "bob", "--read", "orders", "--write", "mine")
    flows = {"to": ("--to", "out-{payload.r}"), "else": ("--to", "mine", "--where", "true", "--else", "{payload.r}"),
             "subject": ("--to", "EV", "--subject", "ev.{payload.r}")}
    for name, words in flows.items():
        root("flow", "add", name, "--from", "orders", *words)
        bad(bob.run("flow", "pause", name), 1, "computed target")
    refuses_controls(bob, "to", "computed target")
    assert Web(root.server, "bob", PASSWORD).patch("flows/to", json={"where": "false"}).status == 403

    bob("flow", "add", "own", "--from", "orders", *flows["to"])
    bob("flow", "set", "own", "--to", "mine")
    root("user", "set", "bob", "--read", "nothing", "--write", "nothing")
    bad(bob.run("flow", "logs", "own"), 1, "is not allowed to read")
    bob("flow", "rm", "own", "-y")


@pytest.mark.bulk
def test_inputs_and_errors_are_hidden_like_the_log(root):
    for station in ("orders", "vault"):
        root("station", "add", station)
    root("function", "add", "boom", "-", "--language", "python", input="def handler(p, h, i):\n    raise ValueError(i.get('token', 'plain'))")
    bob = user(root, "bob", "--read", "orders")
    root("flow", "add", "f", "--from", "orders", "--to", "vault", "--function", "boom", "--input", "token=HIDDEN")
    root("flow", "add", "g", "--from", "orders", "--to", "vault", "--function", "boom")
    root.produce("orders", [1])
    until(lambda: len(lines(bob.run("dls", "ls", "orders", "--json"))) == 2, "the dead letters", pause=0.1)
    reasons = {letter["group"]: letter["reason"] for letter in lines(bob.run("dls", "ls", "orders", "--json"))}
    assert reasons["flow~f"] == "function boom: ValueError; `thebes flow logs f` has the details" and "ValueError: plain" in reasons["flow~g"]
    assert "HIDDEN" in info(root, "f")["last_error"]["text"] and info(root, "f")["definition"]["inputs"] == {"token": "HIDDEN"}
    assert "ValueError: HIDDEN" in root("flow", "logs", "f")
    web = Web(root.server, "bob", PASSWORD)
    seen = (bob("flow", "info", "f", "--json"), bob("flow", "ls", "--json"), bob("request", "$JS.API.THEBES.FLOW.STATUS.orders$1.f", ""),
            web.get("flows/f").body.decode(), web.get("flows").body.decode())
    assert all("dead_letters" in text and "HIDDEN" not in text for text in seen), seen
    bad(bob.run("flow", "test", "f", "--to", ""), 1, "is not allowed to write station vault")

    root("station", "rm", "vault", "-y")
    root.produce("orders", [2])
    root.waits("f", "vault")
    assert info(bob, "f")["state"] == "waiting" and "only to users who may change" in info(bob, "f")["trouble"]


COUNTS = ("STREAM.INFO.flow~f", "CONSUMER.INFO.flow~f.flow~f", "CONSUMER.LIST.flow~f", "DLS.INFO.flow~f")


def check_inbox(root, redis, servers):
    """`ann` is listed by both connectors, `viewer` by the source, `app` and `bob` by none."""
    app, ann, bob = user(root, "app"), user(root, "ann", "--read", "mine", "--write", "mine"), user(root, "bob", "--read", "*", "--write", "*")
    root("station", "add", "mine")
    viewer = user(root, "viewer")
    root.connector("cache", redis.url, "--allow-user", "ann", "--allow-user", "viewer")
    redis.add("in", [1])
    ann("flow", "add", "f", "--from", "cache:in", "--to", "mine")
    assert ann.read("mine", 1) == ["1"]
    ann("flow", "test", "f")
    for stranger in (app, bob):
        assert stranger("flow", "ls", "--json") == ""
        refuses_controls(stranger, "f", "may not use connector cache")
        for request, body in (("STREAM.MSG.GET", {"seq": 2}), ("DLS.LIST", ""), ("DLS.GET", {"id": 1}), ("DLS.DROP", {"all": True}), ("DLS.RESEND", {"all": True})):
            assert "may not use connector cache" in ask(stranger, f"{request}.flow~f", body), request
        assert "flow~f" not in stranger("station", "ls")
        for body in ("", '{"kind": "internal"}', '{"view": "streams"}'):
            assert "flow~f" not in stranger("request", "$JS.API.THEBES.CLUSTER.INVENTORY", body), body
    for request in COUNTS:
        assert "may not use connector cache" in ask(app, request, ""), request
    for server in servers:
        for name, streams in (("app", {"mine$1"}), ("viewer", {"mine$1", "flow~f"})):
            names, infos = (json.loads(Operator(server, name, PASSWORD)("request", f"$JS.API.STREAM.{kind}", "")) for kind in ("NAMES", "LIST"))
            assert set(names["streams"]) == {each["config"]["name"] for each in infos["streams"]} == streams
            assert names["total"] == infos["total"] == len(streams)
    assert [ask(viewer, request, "") for request in COUNTS] == [""] * len(COUNTS)
    assert "flow~f" in viewer("request", "$JS.API.THEBES.CLUSTER.INVENTORY", '{"kind": "internal"}')

    config = json.loads(root("request", "$JS.API.STREAM.INFO.flow~f", ""))["config"]
    for request, body in (("STREAM.SNAPSHOT", {"deliver_subject": "tap"}), ("THEBES.TRACE.SEARCH", "")):
        assert "may not use connector cache" in ask(app, f"{request}.flow~f", body), request
    for request, body in (("STREAM.UPDATE.flow~f", config | {"republish": {"src": ">", "dest": "tap.>"}}), ("STREAM.DELETE.flow~f", ""),
                          ("STREAM.RESTORE.flow~g", {"config": {"name": "flow~g"}, "state": {}}), ("SCHEMA.ATTACH.flow~f", {"schema": "s"})):
        assert "takes a management user" in ask(app, request, body), request
    for request, body in (("STREAM.PURGE.flow~f", ""), ("STREAM.MSG.DELETE.flow~f", {"seq": 2}), ("DLS.REJECT.flow~f", {"subject": "flow~f.in"}),
                          ("CONSUMER.CREATE.flow~f", {"stream_name": "flow~f", "config": {}}), ("STREAM.CREATE.flow~g", {"name": "flow~g"}),
                          ("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "flow~f"}}), ("STREAM.CREATE.S", {"name": "S", "sources": [{"name": "flow~f"}]})):
        assert "inbox of a flow" in ask(root, request, body), request

    assert ask(app, "STREAM.CREATE.R", {"name": "R", "subjects": ["r"], "republish": {"src": "r", "dest": "flow~f.in"}}) == ""
    app("request", "r", "FORGED")
    assert app.run("request", "flow~f.in", "FORGED")[0] != 0
    redis.add("in", [2])
    assert ann.read("mine", 1) == ["2"]
    return app, ann


@pytest.mark.bulk
def test_connector_guards_its_flow_and_the_inbox(root, redis):
    app, ann = check_inbox(root, redis, [root.server])
    web = Web(root.server, "app", PASSWORD)
    for answer in (web.get("flows/f"), web.get("flows/f/logs"), web.post("flows/f/pause"), web.delete("flows/f"), web.get("stations/flow~f/messages"),
                   web.get("stations/flow~f"), web.delete("stations/flow~f")):
        assert answer.status == 403, answer
    assert b"mine" in web.get("stations").body and b"flow~f" not in web.get("stations").body
    assert "belongs to a flow" in Web(root.server, "root", PASSWORD).post("stations/flow~f/groups/flow~f/consume", json={}).message

    with Receiver() as hook:
        statuses = [422, 200]
        hook.answer = lambda request: statuses.pop(0)
        root("connector", "add", "hook", hook.url, "--allow-user", "ann")
        ann("flow", "set", "f", "--to", "hook:in")
        redis.add("in", [3])
        until(lambda: "422" in ann("dls", "ls", "flow~f", "--exact"), "the dead letter", pause=0.1)
        ann("dls", "resend", "flow~f", "--exact", "--all")
        until(lambda: [request.body for request in hook.accepted] == [b"3"], "the resent message")
    root("connector", "set", "cache", "--allow-user", "app")
    refuses_controls(app, "f", "may not use connector hook")
    ann("flow", "rm", "f", "-y")


@pytest.mark.bulk
async def test_subscriber_sees_nothing_of_an_inbox(root, redis, connect):
    user(root, "app")
    root("station", "add", "vault")
    root.connector("cache", redis.url)
    nc = await connect(root.server, user="app", password=PASSWORD)
    everything = await nc.subscribe(">")
    await nc.flush()
    redis.add("in", ["HIDDEN"])
    root("flow", "add", "f", "--from", "cache:in", "--to", "vault")
    await asyncio.to_thread(until, lambda: info(root, "f")["written"] == 1, "the message")
    await nc.publish("end")
    while (message := await everything.next_msg(30)).subject != "end":
        assert b"HIDDEN" not in message.data and not message.subject.startswith(("_GR_", "flow~")), message


@pytest.mark.bulk
def test_inbox_is_guarded_in_a_cluster(make_server, redis):
    nodes = Nodes(make_server, config=CONFIG).start()
    check_inbox(Operator(nodes[1], "root", PASSWORD), redis, nodes.nodes)
