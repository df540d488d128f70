# SPDX-License-Identifier: Apache-2.0
"""`thebes group give-up` for the message on which a flow waits."""
import pytest

from connectors.connector_tools import Receiver
from support.cli_run import bad, good, lines
from support.harness import until
from support.replicas import Nodes
from test_flows import USERS, Shop

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


@pytest.mark.parametrize("replicas", [1, pytest.param(3, marks=pytest.mark.bulk)])
def test_a_flow_continues_behind_the_message_and_writes_each_once(make_server, replicas):
    servers = Nodes(make_server, config=USERS).start().nodes if replicas > 1 else [make_server(config=USERS, jetstream=True)]
    shop = Shop(servers[0])
    for words in (["in"], ["open"], ["closed", "--retention", "ack"]):
        good(shop.run("station", "add", *words, "--replicas", replicas))
    good(shop.run("user", "add", "reader", "--read", "in", input="secret-enough"))
    shop.produce("in", {"to": "closed"}, {"to": "open"}, {"to": "closed"})
    assert shop.run("flow", "add", "f", "--from", "in", "--to", "{payload.to}")[0] == 0
    shop.reaches("f", state="waiting")
    shop.produce("in", {"to": "open"})
    for server in servers:
        bad(Shop(server).run("group", "give-up", "in", "flow~f", 1, user="reader"), 1, "not allowed")
        bad(Shop(server).run("group", "give-up", "in", "flow~f", 9), 1, "has not received")
    for seq in (1, 3):
        shop.reaches("f", state="waiting")
        assert "is a dead letter" in good(Shop(servers[seq % replicas]).run("group", "give-up", "in", "flow~f", seq, "--reason", "not today"))
    shop.reaches("f", state="running", lag=0, dead_letters=2)
    assert good(shop.run("dls", "ls", "in")).count("not today") == 2
    until(lambda: "give-up" in good(shop.run("audit")), "the entry of the audit log")
    good(shop.run("group", "add", "closed", "g"))
    good(shop.run("dls", "resend", "in", "--all"))
    shop.reaches("f", lag=0, dead_letters=0)
    assert [len(shop.payloads(name)) for name in ("open", "closed")] == [2, 2]


@pytest.mark.bulk
def test_a_message_that_a_target_has_stored_becomes_no_dead_letter(make_server):
    shop = Shop(make_server(config=USERS, jetstream=True))
    shop.stations("in", "open")
    good(shop.run("station", "add", "closed", "--retention", "ack"))
    shop.produce("in", {"to": "closed"}, {"to": "open"})
    assert shop.run("flow", "add", "f", "--from", "in", "--to", "{payload.to}")[0] == 0
    until(lambda: shop.payloads("open"), "the write to the other target")
    for seq, outcome in ((2, "finished"), (1, "dead_letter")):
        shop.reaches("f", state="waiting")
        assert lines(shop.run("group", "give-up", "in", "flow~f", seq, "--json"))[0]["outcome"] == outcome
    shop.reaches("f", state="running", lag=0, dead_letters=1)


@pytest.mark.bulk
def test_a_message_on_which_a_sink_keeps_failing_is_given_up(make_server):
    shop = Shop(make_server(config=USERS + '\noutbound_allow: ["127.0.0.1"]', jetstream=True))
    shop.stations("in")
    shop.produce("in", "poison", "good")
    with Receiver() as receiver:
        receiver.answer = lambda request: 503 if b"poison" in request.body else 200
        good(shop.run("connector", "add", "hook", receiver.url))
        assert shop.run("flow", "add", "f", "--from", "in", "--to", "hook:/in")[0] == 0
        shop.reaches("f", state="waiting")
        assert "a connector cannot write" in shop.run("doctor", "--stuck-after", "1ms", "--json")[1]
        assert "is a dead letter" in good(shop.run("group", "give-up", "in", "flow~f", 1))
        shop.reaches("f", state="running", lag=0, dead_letters=1)
        assert {request.body for request in receiver.accepted} == {b'"good"'}
