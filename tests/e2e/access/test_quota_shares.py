# SPDX-License-Identifier: Apache-2.0
"""Batches, schedules and monitors take no quota from others, and a quota can refuse with an error."""
import asyncio
import json
import time

import nats.errors
import nats.js.errors
import pytest

from access.test_quotas import WEB, Publisher, accounts, metric, slowed, start, stored  # noqa: F401
from mqtt.mqtt_wire import Client as Mqtt
from mqtt.mqtt_wire import port_config
from support.cli_run import bad, lines
from support.harness import until
from support.replicas import Nodes
from support.web_client import Web
from tiering.tier_tools import Admin

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def post_batch(web, count):
    return web.post("stations/orders/messages/batch", params={"format": "lines"}, data=b"x\n" * count)


def test_a_rest_batch_holds_back_only_its_own_user(start):  # noqa: F811
    server, root, ann = start(WEB)
    ann("station", "add", "orders")
    root("quota", "set", "--account", "acme", "--msgs-per-sec", 10)
    bob, other = Web(server, "bob", "p"), Web(server, "ann", "p")

    assert post_batch(bob, 10000).json["stored"] == 10000
    answer = post_batch(bob, 1)
    assert answer.status == 429 and 100 < int(answer.headers["Retry-After"]) <= 1000
    assert post_batch(other, 3).json["stored"] == 3
    ann("produce", "orders", "one")
    assert stored(ann) == 10004


def test_subscribers_of_everything_do_not_make_acks_and_pulls_count(make_server):
    nodes = Nodes(make_server, config=accounts(bob="max_msgs_per_sec: 1") + port_config()).start()
    ann = Admin(nodes[0], "ann", "p")
    ann("station", "add", "orders", "--group", "billing", "--replicas", 3)
    ann("produce", "orders", "x", "--count", 60)
    monitor = Mqtt(nodes[0]).connect("monitor", user="ann", password="p")
    monitor.subscribe("#", options=0)
    watcher = Publisher(nodes[1], "ann")
    watcher.send(b"SUB > 1\r\n")
    watcher.flush()

    for node in nodes.nodes:
        bob = Publisher(node)
        bob.send(b"SUB in 1\r\n")
        for _ in range(4):
            bob.send(b"PUB $JS.API.CONSUMER.MSG.NEXT.orders$1.billing in 1\r\n5\r\n")
            received = b""
            while received.count(b"\r\nx\r\n") < 5:
                received += bob.socket.recv(65536)
            bob.send(b"".join(b"PUB %s 4\r\n+ACK\r\n" % word for word in received.split() if word.startswith(b"$JS.ACK.")))
        bob.publish(20, "_STAN.ack.cluster.1").flush()
        assert metric(node, "quota_pauses_total") == 0
    until(lambda: ann.api("CONSUMER.INFO.orders$1.billing")["ack_floor"]["consumer_seq"] == 60, "the acks")
    seen = watcher.flush()
    assert b"+ACK" not in seen and b"_STAN.ack" not in seen
    assert not any(p.topic.startswith("_STAN") for p in monitor.drain())


def once_after(seconds):
    return time.strftime("@at %Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + seconds))


def send_schedules(server, user, count, when, target):
    client = Publisher(server, user)
    client.send(f'CONNECT {{"verbose":false,"headers":true,"user":"{user}","pass":"p"}}\r\n'.encode())
    header = f"NATS/1.0\r\nNats-Schedule: {when}\r\nNats-Schedule-Target: jobs.{target}\r\n\r\n"
    client.send("".join(f"HPUB jobs.plan.{target}.{i} {len(header)} {len(header)}\r\n{header}\r\n" for i in range(count)).encode())
    client.flush()


@pytest.mark.parametrize("owner", [(), ("bob",)], ids=["account", "user"])
def test_schedules_count_and_none_that_fires_once_is_lost(start, owner):  # noqa: F811
    server, root, ann = start()
    config = {"name": "jobs", "subjects": ["jobs.>"], "allow_msg_schedules": True, "metadata": {"thebes.lineage": "on"}}
    assert "error" not in ann.api("STREAM.CREATE.jobs", config)

    def fired(target):
        return ann.api("STREAM.INFO.jobs", {"subjects_filter": f"jobs.{target}"})["state"].get("subjects", {}).get(f"jobs.{target}", 0)

    send_schedules(server, "bob", 300, "@every 1s", "often")
    send_schedules(server, "bob", 100, once_after(3), "once")
    root("quota", "set", *owner, "--account", "acme", "--msgs-per-sec", 20)
    began, before = time.monotonic(), fired("often")
    ann("request", "jobs.delayed", "x", "-H", "Thebes-Delay:3s")
    until(lambda: fired("delayed") == 1, "the delayed message", pause=0.3)
    assert fired("often") - before <= 20 * (time.monotonic() - began + 2)
    until(lambda: "has reached its quota" in server.log_text(), "the warning")
    if owner:
        send_schedules(server, "ann", 200, once_after(1), "other")
        until(lambda: fired("other") == 200, "the schedules of another user")
        assert fired("often") - before <= 20 * (time.monotonic() - began + 2)

    root("quota", "rm", *owner, "--account", "acme")
    until(lambda: fired("once") == 100, "each schedule with @at", pause=0.1)


def test_a_client_that_gives_up_its_slowed_connection_is_reported(start):  # noqa: F811
    server, root, ann = start()
    ann("station", "add", "orders")
    ann("quota", "set", "bob", "--msgs-per-sec", 100)
    patient = Publisher(server).publish(120)
    patient.flush()
    patient.socket.close()
    until(lambda: not slowed(ann), "the end of a connection that has flushed")

    ann("quota", "set", "bob", "--msgs-per-sec", 1)
    bob = Publisher(server).publish(1000)
    until(lambda: slowed(ann), "the pause")
    bob.send(b"PING\r\n")
    bob.socket.close()

    until(lambda: metric(server, 'quota_disconnects_total{account="acme",user="bob"}') == 1, "the metric")
    until(lambda: 'account acme: the connection "bob-tcp" of user "bob" from 127.0.0.1:' in server.log_text(), "the log line")
    for user, sees in (("root", True), ("ann", True), ("eve", False), ("olga", False)):
        assert ('may have dropped unsent ones: connection "bob-tcp"' in Admin(server, user, "p").run("doctor")[1]) == sees, user
    ann("quota", "rm", "bob")
    until(lambda: "Client Closed While Slowed By Quota" in ann("clients", "ls", "--json"), "the closed connection")
    assert server.log_text().count("was closed by its client") == 1


async def test_an_unmodified_client_gets_an_error_for_each_refused_message_at_each_node(make_server, connect):
    nodes = Nodes(make_server, config=accounts()).start()
    ann = Admin(nodes[0], "ann", "p")
    ann("station", "add", "orders", "--replicas", 3)
    assert "error" not in ann.api("STREAM.CREATE.record", {"name": "record", "subjects": ["service"], "no_ack": True})
    assert ann("quota", "set", "bob", "--bytes-per-sec", 1, "--refuse").endswith("; further messages are refused\n")
    errors = asyncio.Queue()
    for node in nodes.nodes:
        until(lambda node=node: metric(node, "quota_refusals_total") == 0, "the quota")
        bob = await connect(node, url=node.url("bob", "p"), error_cb=errors.put)
        await bob.jetstream().publish("orders$1.final", bytes(3600), timeout=30)

        with pytest.raises(nats.js.errors.APIError) as refusal:
            await bob.jetstream().publish("orders$1.final", b"x", timeout=30)
        assert (refusal.value.code, refusal.value.err_code) == (429, 15440)
        with pytest.raises(nats.errors.NoRespondersError):
            await bob.request("service", b"x", timeout=30)
        await bob.publish("orders$1.final", b"x")
        await bob.flush(30)
        assert "quota exceeded" in str(await errors.get()) and errors.empty() and bob.is_connected
        assert metric(node, "quota_refusals_total") == 3 and metric(node, "quota_pauses_total") == 0
    assert stored(ann) == 3


def test_mqtt_5_is_refused_and_mqtt_without_an_error_is_slowed(start):  # noqa: F811
    server, root, ann = start(port_config(), bob="max_bytes_per_sec: 1, refuse_above_quota: true")
    ann("station", "add", "orders", "--subjects", "meter")
    new = Mqtt(server).connect("new", user="bob", password="p")
    assert new.publish("meter", bytes(3600)).reason == 0
    assert new.publish("meter", "x", qos=1).reason == 0x97

    old = Mqtt(server, version=4).connect("old", user="bob", password="p")
    old.send(old.message("meter", bytes(3600), qos=1))
    new.send(new.message("meter", bytes(3600)))
    once = Mqtt(server).connect("once", user="bob", password="p")
    once.send(once.message("meter", bytes(3600), qos=2))
    until(lambda: set(slowed(ann)) == {"old", "new", "once"}, "the pauses")
    assert stored(ann) == 1


def test_commands_routes_and_apply_set_whether_a_quota_refuses(start, tmp_path):  # noqa: F811
    server, root, ann = start(WEB)
    ann("station", "add", "orders")

    def refuses():
        return lines(ann.run("quota", "ls", "--json"))[0].get("refuse", False)

    bad(ann.run("quota", "set", "bob", "--refuse"), 1, "needs msgs_per_sec")
    bad(ann.run("quota", "set", "bob", "--refuse", "--no-refuse"), 2, "either")
    assert ann.api("THEBES.QUOTA.SET", {"user": "bob", "msgs_per_sec": 1, "refuse": 1})["error"]["code"] == 400
    assert Web(server, "ann", "p").patch("quotas", json={"user": "bob", "bytes_per_sec": 2, "refuse": True}).json["effective"]["refuse"]
    ann("quota", "set", "bob", "--bytes-per-sec", 1)
    server.again()
    assert refuses() and ann("quota", "ls").split()[-1] == "refuses"

    bob = Admin(server, "bob", "p")
    bob("pub", "news", "x" * 3600)
    for words in (("pub", "news", "x"), ("request", "news", "x"), ("request", "orders$1.final", "x")):
        assert "has exceeded its quota" in "".join(bob.run(*words)[1:]), words
    assert "and refuses messages" in json.dumps(ann.run("doctor"))

    file = tmp_path / "thebes.yaml"
    file.write_text(ann("export"))
    ann("quota", "set", "bob", "--no-refuse")
    assert not refuses()
    ann("apply", "-f", file)
    assert refuses()
    file.write_text("quotas:\n  bob: {bytes_per_sec: 1}\n")
    ann("apply", "-f", file)
    assert not refuses()
