# SPDX-License-Identifier: Apache-2.0
"""All views give a group the same state, and the commands of findings work as they are printed."""
import json
import re
import socket
import subprocess

import pytest

from support.cli_run import good, lines, thebes
from support.harness import until
from support.region_sites import Region
from support.replicas import Nodes, lead_at, request
from support.web_client import WEB, Web
from test_flows import USERS, Shop

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


@pytest.fixture
def shop(make_server):
    return Shop(make_server(*WEB, config=USERS, jetstream=True))


def states(shop, station, group):
    web = Web(shop.server, "root", "secret")
    lists = [web.get(path).json["groups"] for path in ("groups", f"stations/{station}/groups")]
    rows = [next(row for row in each if row["group"] == group) for each in lists]
    rows.append(web.get(f"stations/{station}/groups/{group}").json)
    (line,) = (line for line in good(shop.run("group", "ls", station)).splitlines() if f" {group} " in line)
    return {row["state"] for row in rows} | {line.split()[9], web.get(f"stations/{station}").json["group_states"][group]}


def findings(shop, *words):
    return {f["check"]: f for f in json.loads(shop.run("doctor", "--json", *words)[1])["findings"] if "group" in f}


def run_words(shop, *words):
    """Appends no option, so the words may contain `--`."""
    return thebes("--server", shop.server.url("root", "secret"), *words)


def run_as_printed(shop, text):
    """Lets a shell split each command of the text, and returns the outputs."""
    outputs = []
    for command in re.findall("`thebes ([^`]*)`", text):
        words = subprocess.run(["bash", "-c", f"printf '%s\\n' {command}"], capture_output=True, check=True).stdout.decode().splitlines()
        outputs.append(good(run_words(shop, *(["-y"] if words[1] == "rm" else []), *words)))
    return outputs


async def test_all_views_follow_a_group_from_abandoned_to_stuck(shop, connect):
    shop.stations("orders", partitions=2)
    good(shop.run("group", "add", "orders", "billing", "--ack-wait", "1h", "--retry-delay", ""))
    assert states(shop, "orders", "billing") == {"up_to_date"}
    nc = await connect(shop.server, url=shop.server.url("root", "secret"))
    for payload in (b"slow", b"poison"):
        await nc.jetstream(timeout=30).publish("orders$1.final", payload)
    assert states(shop, "orders", "billing") == {"no_members"}
    pull = await nc.jetstream().pull_subscribe_bind("billing", "orders$1")
    _, poison = await pull.fetch(2, timeout=30)
    for state in ("working", "retrying"):
        assert states(shop, "orders", "billing") == {state} and findings(shop) == {}
        await poison.nak()
        (poison,) = await pull.fetch(1, timeout=30)
    assert states(shop, "orders", "billing") == {"stuck"}
    assert "thebes_state" not in await request(nc, "CONSUMER.INFO.orders$1.billing")

    found = findings(shop)["group_stuck"]
    assert "orders (partition 1) has been stuck at message 2" in found["summary"] and "`thebes trace orders 1:2`" in found["remedy"]
    assert "`thebes group give-up orders billing 1:2`" in run_as_printed(shop, found["remedy"])[1]
    assert states(shop, "orders", "billing") == {"working"}


def test_the_group_of_a_flow_has_the_state_of_the_flow(shop):
    shop.stations("in", partitions=2)
    good(shop.run("station", "add", "out", "--retention", "ack"))
    shop.produce("in", 1)
    assert shop.run("flow", "add", "f", "--from", "in", "--to", "out")[0] == 0
    until(lambda: states(shop, "in", "flow~f") == {"waiting"}, "the wait")
    found = until(lambda: findings(shop, "--stuck-after", "1ms"), "the finding")["flow_waits"]
    assert f"station in (partition {found['partition']})" in found["summary"] and run_as_printed(shop, found["remedy"])
    assert shop.run("flow", "pause", "f")[0] == 0
    until(lambda: states(shop, "in", "flow~f") == {"paused"}, "the pause")
    assert findings(shop, "--stuck-after", "1ms") == {}


async def test_names_stay_text_in_findings_and_their_commands_work(shop, connect):
    stream, group = "S`x`", "it's`1`\u202e\u2066g"
    nc = await connect(shop.server, url=shop.server.url("root", "secret"))
    await request(nc, f"STREAM.CREATE.{stream}", {"name": stream, "subjects": ["s"]})
    await request(nc, f"CONSUMER.DURABLE.CREATE.{stream}.{group}", {"stream_name": stream, "config": {"durable_name": group, "ack_policy": "explicit"}})
    await nc.jetstream(timeout=30).publish("s", b"m")
    until(lambda: findings(shop, "--stuck-after", "1ms"), "the finding")
    doctor, info = shop.run("doctor", stream, "--stuck-after", "1ms")[1], good(shop.run("group", "info", stream, group))
    assert doctor.isascii() and info.isascii()
    (command,) = re.findall("`thebes .*", doctor)
    assert command.count("`") == 2 and command in info
    run_as_printed(shop, command)
    assert lines(shop.run("group", "ls", stream, "--json")) == []


@pytest.mark.bulk
async def test_each_node_shows_the_state_that_the_leader_decides(make_server, connect):
    three = Nodes(make_server)
    three.start()
    nc = await connect(three[0])
    good(Shop(three[0]).run("station", "add", "orders", "--replicas", 3, "--group", "billing"))
    await lead_at(nc, "n0", "orders$1")
    await nc.jetstream(timeout=30).publish("orders$1.final", b"m")
    for node in three.nodes:
        listed = await request(await connect(node), "THEBES.CLUSTER.INVENTORY", {"view": "groups"})
        assert [row["state"] for row in listed["groups"] + lines(Shop(node).run("group", "ls", "--json"))] == ["no_members"] * 2


@pytest.mark.parametrize("stream, group", [("S", "-y"), pytest.param("-S", "--json", marks=pytest.mark.bulk)])
async def test_commands_work_for_names_that_look_like_options(shop, connect, stream, group):
    nc = await connect(shop.server, url=shop.server.url("root", "secret"))
    js = nc.jetstream(timeout=30)
    await js.add_stream(name=stream, subjects=["s"])
    pull = await js.pull_subscribe("s", group, stream)
    await js.publish("s", b"m")
    for _ in range(3):
        await (await pull.fetch(1, timeout=30))[0].nak()
    code, _, hint = run_words(shop, "group", "give-up", "--", stream, group, 1)
    assert code == 1 and run_as_printed(shop, hint)
    remedy = findings(shop)["group_stuck"]["remedy"]
    _, info, given_up, _ = run_as_printed(shop, remedy)
    assert remedy[remedy.index("Raise"):] in info and run_as_printed(shop, given_up)
    assert (await pull.consumer_info()).config.max_deliver == 3


async def test_a_group_at_its_limit_is_blocked(shop, connect):
    shop.stations("orders")
    shop.produce("orders", 1, 2)
    js = (await connect(shop.server, url=shop.server.url("root", "secret"))).jetstream(timeout=30)
    await js.add_consumer("orders$1", durable_name="g", max_ack_pending=1, ack_wait=3600)
    pull = await js.pull_subscribe_bind("g", "orders$1")
    for state in ("blocked", "working"):
        (message,) = await pull.fetch(1, timeout=30)
        assert states(shop, "orders", "g") == {state}
        await message.ack_sync(30)


@pytest.mark.bulk
async def test_a_copied_group_stands_by_until_the_promotion(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    good(east.run("station", "add", "orders", "--group", "billing"))
    good(east.run("produce", "orders", "m"))
    await west.follow(east)

    def listed():
        return [row["state"] for row in lines(west.run("group", "ls", "--json")) if row["lag"]]
    until(lambda: listed() == ["standby"], "the copy of the group", pause=0.1)
    assert findings(west, "--stuck-after", "1ms") == {} and "group_unread" in findings(east, "--stuck-after", "1ms")
    await west.promote()
    assert listed() == ["no_members"]


@pytest.mark.bulk
def test_the_group_of_a_flow_is_starting_until_its_source_answers(make_server):
    shop = Shop(make_server(config=USERS + '\noutbound_allow: ["127.0.0.1"]', jetstream=True))
    shop.stations("out")

    def listed():
        return [json.loads(line)["state"] for line in shop.run("group", "ls", "flow~f", "--json")[1].splitlines()]
    with socket.create_server(("127.0.0.1", 0)) as silent:
        good(shop.run("connector", "add", "db", f"redis://127.0.0.1:{silent.getsockname()[1]}"))
        good(shop.run("pub", "--reply", "r", "$JS.API.THEBES.FLOW.ADD.f", json.dumps({"from": ["db:changes?start=new"], "to": "out"})))
        until(lambda: listed() == ["starting"], "the start")
    until(lambda: listed() == ["waiting"], "the failure", pause=0.1)


def test_the_finding_of_a_waiting_flow_names_the_kind_of_its_trouble(shop):
    shop.stations("in", "gone", "out")
    good(shop.run("station", "add", "full", "--retention", "ack"))
    good(shop.run("user", "add", "ann", "--read", "in", "--write", "out", input="secret-enough"))
    good(shop.run("flow", "add", "missing", "--from", "in", "--to", "gone"))
    good(shop.run("flow", "add", "denied", "--from", "in", "--to", "out", user="ann"))
    assert shop.run("flow", "add", "refused", "--from", "in", "--to", "full")[0] == 0
    good(shop.run("station", "rm", "gone", "-y"))
    good(shop.run("user", "rm", "ann", "-y"))
    shop.produce("in", {})

    def causes():
        found = json.loads(shop.run("doctor", "--json", "--stuck-after", "1ms")[1])["findings"]
        return {f["details"]["flow"]: f["details"]["cause"] for f in found if f["check"] == "flow_waits"}

    wanted = {"missing": "a target station does not exist", "denied": "its user lacks a permission, or does not exist",
              "refused": "a target station does not accept its messages"}
    until(lambda: causes() == wanted, "the three causes", pause=0.1)


def test_a_loss_has_the_words_of_a_queue_but_keeps_names(shop):
    good(shop.run("queue", "add", "mails"))
    shop.stations("out")
    good(shop.run("flow", "add", "messages", "--from", "out", "--to", "mails"))
    good(shop.run("job", "add", "mails", "one"))
    loss = json.loads(good(shop.run("station", "rm", "mails", "--dry-run", "--json")))["loss"]
    assert "removes 1 message" in loss["text"] and "removes 1 job" in loss["queue_text"]
    assert loss["queue_text"].endswith("stops the flow messages")
    assert loss["queue_text"] in good(shop.run("queue", "rm", "mails", "--dry-run"))


def test_a_new_flow_is_reported_once_it_has_its_inbox(shop):
    shop.stations("in", "out")
    web = Web(shop.server, "root", "secret")
    flow = json.loads(good(shop.run("flow", "add", "count", "--from", "in", "--select", "n = count(*)", "--window", "none", "--to", "out", "--json")))
    assert flow["state"] == "running" and "trouble_kind" not in flow, flow
    good(shop.run("station", "rm", "in", "-y"))
    assert web.get("flows/count").json["trouble_kind"] == "no_source"
