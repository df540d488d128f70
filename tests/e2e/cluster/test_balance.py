# SPDX-License-Identifier: Apache-2.0
"""Placement by tags, zones and space; leaders and replicas that move by themselves; `thebes cluster drain`."""
import asyncio
import json
import re
import time
import urllib.request
from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest

from support.cli_run import thebes
from support.harness import Server, eventually, free_port, nth_seq
from support.replicas import (
    RETRIED,
    Load,
    Nodes,
    all_current,
    lead_at,
    leader_of,
    publish,
    read_all,
    request,
    stream_info,
)
from support.store_bytes import filler
from support.web_client import Web
from targets import Hooks

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
QUICK = "healing { delay: 200ms }"
ONLY_REPLICAS = "healing { delay: 200ms, balance_leaders: false }"  # a leader that moves interrupts a read
ACCOUNTS = """system_account: SYS
    accounts { SYS { users: [{user: root, password: p}] }
               shop { jetstream: enabled, users: [{user: shop, password: p}] }
               bank { jetstream: enabled, users: [{user: bank, password: p}, {user: reader, password: p, permissions: {read_stations: x}}] } }
    web { listen: "127.0.0.1:-1" }
    """


class Tagged(Nodes):
    """`own` has further settings for each node."""

    def __init__(self, make_server, own, config="", **options):
        super().__init__(make_server, len(own), config, balances_leaders=True, **options)
        self.own = list(own)

    def text(self, index):
        return f"{super().text(index)}\n{self.own[index]}"

    def add(self, own=""):
        self.ports.append(free_port())
        self.own.append(own)
        return self.start()

    def reload(self):
        for index, node in enumerate(self.nodes):
            (node.directory / "server.conf").write_text(self.text(index))
            if node.is_running():
                node.reload()


def tags(*each):
    return [f"server_tags: {json.dumps(text.split())}" for text in each]


async def create(nc, name, replicas=3, tags=None, verb="CREATE", **config):
    placement = {"placement": {"tags": tags}} if tags else {}
    body = {"name": name, "subjects": [f"{name.lower()}.>"], "num_replicas": replicas, **placement, **config}
    return await request(nc, f"STREAM.{verb}.{name}", body, timeout=30)


async def create_many(nc, count, prefix="B", **options):
    for first in range(0, count, 20):
        answers = await asyncio.gather(*(create(nc, f"{prefix}{i}", **options) for i in range(first, min(count, first + 20))))
        assert not [answer for answer in answers if "error" in answer]


async def holders(nc, name="S"):
    cluster = (await stream_info(nc, name))["cluster"]
    return {cluster["leader"], *(r["name"] for r in cluster.get("replicas", []))}


async def balance(nc, is_so=lambda report: True, what="a report", seconds=90):
    """Waits until the report meets the condition, and nothing is moving."""
    async def ask():
        try:
            return await request(nc, "THEBES.CLUSTER.BALANCE", timeout=3)
        except RETRIED as e:
            return {"error": repr(e)}
    return await eventually(ask, lambda r: "error" not in r and "pending" not in r and not r["moving_count"] and is_so(r), what, seconds, 0.05)


def figures(report, key):
    return [node[key] for node in sorted(report["nodes"], key=lambda node: node["name"])]


async def cluster(node, *words, user=None):
    return await asyncio.to_thread(thebes, "-s", node.url(user, "p"), "cluster", *words, timeout=120)


def logs(nodes):
    return "".join(node.log_text() for node in nodes.nodes)


def metric(nodes, name):
    pages = [urllib.request.urlopen(f"{node.monitoring}/metrics", timeout=10).read().decode() for node in nodes.nodes if node.is_running()]
    return sum(float(re.search(rf"^thebes_{name} (\S+)$", page, re.M)[1]) for page in pages)


async def test_reserved_bytes_count_on_each_node(make_server, connect):
    three = Tagged(make_server, ["jetstream { max_file: 100M }"] * 2 + ["jetstream { max_file: 200M }"]).start()
    nc = await connect(three[0])
    await balance(nc, lambda report: figures(report, "capacity_bytes")[2] > 10**8)
    answers = await asyncio.gather(*(create(nc, f"R{i}", 1, max_bytes=60_000_000) for i in range(7)))
    assert Counter(a["error"]["err_code"] if "error" in a else a["cluster"]["leader"] for a in answers) == {"n0": 1, "n1": 1, "n2": 3, 10047: 2}
    assert (await create(nc, "T", 3, max_bytes=30_000_000))["error"]["err_code"] == 10047
    assert "error" not in await create(nc, "T", 3, max_bytes=10_000_000)
    assert (await create(nc, "T", 3, verb="UPDATE", max_bytes=30_000_000))["error"]["err_code"] == 10047
    assert "error" not in await create(nc, "T", 3, verb="UPDATE", max_bytes=20_000_000)
    assert figures(await balance(nc), "reserved_bytes") == [80_000_000, 80_000_000, 200_000_000]


async def test_replicas_follow_zones_and_tags(make_server, connect):
    four = Tagged(make_server, tags("az:a ssd", "az:a", "az:b ssd", "az:c"), f'jetstream {{ unique_tag: "az:" }}\n{ONLY_REPLICAS}').start()
    nc = await connect(four[0])
    await create_many(nc, 4)
    assert Counter([name for i in range(4) for name in await holders(nc, f"B{i}")]) == {"n0": 2, "n1": 2, "n2": 4, "n3": 4}
    for replicas, wanted, text in [(4, None, "server tag not unique"), (3, ["ssd"], "tags not matched"), (1, ["tape"], "tags not matched")]:
        error = (await create(nc, "T", replicas, wanted))["error"]
        assert error["err_code"] == 10005 and text in error["description"]
    assert "error" not in await create(nc, "S", 2, ["AZ:A"]) and await holders(nc) == {"n0", "n1"}
    await nc.jetstream().publish("s.a", b"kept")
    assert "tags not matched" in (await create(nc, "S", 2, ["tape"], "UPDATE"))["error"]["description"]
    assert "error" not in await create(nc, "S", 2, ["!az:a"], "UPDATE")
    await eventually(lambda: holders(nc), lambda names: names == {"n2", "n3"}, "the new tags", 60)
    await all_current(nc, replicas=2)
    assert await read_all(nc) == {nth_seq(1): "kept"} and "does not have the tags for the stream" in logs(four)
    code, _, err = await cluster(four[0], "remove", "n3", "-y")
    assert code == 1 and "no other node can take the replica" in err


async def test_two_nodes_on_each_machine_survive_the_loss_of_any_machine(make_server, connect):
    """The first three members would hold the catalogue's majority on one machine, if tags did not count."""
    hosts = "aabbcc"
    six = Tagged(make_server, tags(*(f"host:{host}" for host in hosts)),
                 'jetstream { unique_tag: "host:" }\nhealing { balance_leaders: false }').start()
    nc = await connect(six[0])
    await eventually(lambda: balance(nc), lambda status: len(status["nodes"]) == len(hosts), "six members", 60)
    await create(nc, "S")
    await create_many(nc, 3)
    acked = {}
    for host in sorted(set(hosts)):
        lost = [node for node, its_host in zip(six.nodes, hosts, strict=True) if its_host == host]
        nc = await connect(next(node for node in six.nodes if node not in lost))
        await all_current(nc)
        for node in lost:
            node.kill()

        for text in (f"{host}{i}" for i in range(20)):
            acked[(await publish(nc.jetstream(), "s.a", text)).seq] = text
        for i in range(3):
            await publish(nc.jetstream(), f"b{i}.a", host)
        await eventually(lambda nc=nc, host=host: create(nc, host.upper(), 1), lambda info: "error" not in info,
                         "a change of the catalogue", 60)
        for node in lost:
            node.start()
        six.ready()
    await all_current(nc)
    assert len(acked) == 60 and await read_all(nc) == acked


async def test_a_new_node_gets_replicas_and_a_drained_one_none(make_server, connect):
    nodes = Tagged(make_server, [""] * 3, ONLY_REPLICAS).start()
    nc = await connect(nodes[1])
    await create(nc, "S")
    await create_many(nc, 3)
    await create_many(nc, 3, "ONE", replicas=1)
    for i in range(3):
        await nc.jetstream().publish(f"one{i}.a", b"only")
    code, _, err = await cluster(nodes[1], "drain", "n0")
    assert code == 1 and "that cannot move: 4" in err and "no further node" in err
    report = await balance(nc, lambda report: report["unplaced_count"] == 4)
    assert (figures(report, "replicas")[0], figures(report, "leaders")[0]) == (4, 0)
    assert "drained" in (await create(nc, "T"))["error"]["description"]
    assert (await cluster(nodes[1], "undrain", "n0"))[0] == 0

    load = Load([nc], each=1)
    await asyncio.to_thread(nodes.add)
    await balance(nc, lambda report: min(figures(report, "replicas")) >= 3, "replicas on the new node")
    assert re.search(r"the replica of stream \w+ of account \$G moves from n\d to n3: n\d has \d replicas, and n3 has \d", logs(nodes))
    code, out, _ = await cluster(nodes[1], "drain", "n0")
    assert code == 0 and "node n0 is empty" in out
    nodes[0].kill()
    await load.advances(20)
    assert await load.end() == await read_all(nc)
    assert [await read_all(nc, f"ONE{i}") for i in range(3)] == [{nth_seq(1): "only"}] * 3
    code, out, _ = await cluster(nodes[1], "balance")
    assert code == 0 and re.search(r"n0 +down, drained +0 +0", out)
    assert (await cluster(nodes[1], "drain", "n9"))[0] == 1


@pytest.mark.bulk
async def test_the_replicas_and_the_vote_of_an_absent_node_are_rebuilt(make_server, connect):
    four = Tagged(make_server, [""] * 4, "healing { rebuild_after: 0 }").start()
    nc = await connect(four[1])
    await create(nc, "S")
    members = (await request(nc, "THEBES.CLUSTER.INFO"))["cluster"]["members"]
    lost = min({m["name"] for m in members if m["voter"]} & await holders(nc))
    nc = await connect(four.others(four[lost])[0])
    await create_many(nc, 4, "ONE", replicas=1)
    only, = [name for i in range(4) if await holders(nc, name := f"ONE{i}") == {lost}][:1]
    await nc.jetstream().publish(f"{only.lower()}.a", b"only")
    await create(nc, "FOUR", 4)
    load = Load([nc], each=1)
    with Hooks() as hooks:
        assert thebes("-s", four[lost].url(), "alert", "add", "a", "--on", "unplaced", "--interval", "100ms", "--webhook", hooks.url("a"))[0] == 0
        four[lost].kill()
        await load.advances(50)
        assert lost in await holders(nc)
        four.config = "healing { rebuild_after: 1s }"
        four.reload()
        await eventually(lambda: holders(nc), lambda names: lost not in names, "a new replica", 60)
        await all_current(nc)
        report = await balance(nc)
        assert {row["stream"]: row["obstacle"][:22] for row in report["unplaced"]} == {only: "the stream has no lead", "FOUR": "the cluster has no fur"}
        assert metric(four, "healing_streams_unplaced") == 2 and metric(four, "healing_replicas_rebuilt_total") == 1
        assert f"node {lost} has been down for longer than healing.rebuild_after" in logs(four)
        assert (await asyncio.to_thread(hooks.changes, "a", 1))[0]["text"].startswith("streams lack a replica")
        await eventually(lambda: request(nc, "THEBES.CLUSTER.INFO"),
                         lambda info: {m["name"] for m in info["cluster"]["members"] if not m["voter"]} == {lost}, "a new voter")
        second = four.others(four[lost])[1]
        second.kill()
        await load.advances(50)
        assert await load.end() == await read_all(nc)
        await eventually(lambda: create(nc, "LATER", 1), lambda answer: "error" not in answer, "a catalogue with a leader")
        await asyncio.to_thread(four.ready, [second.start(), four[lost].start()])
        assert await read_all(nc, only) == {1: "only"}
        await balance(nc, lambda report: not report["unplaced"])


@pytest.mark.bulk
async def test_a_tenant_has_machines_of_its_own(make_server, connect):
    nodes = Tagged(make_server, [""] * 3 + tags("dedicated:bank", "dedicated:bank"), ACCOUNTS + QUICK).start()
    shop, bank, root = [await connect(nodes[0], user=user, password="p") for user in ("shop", "bank", "root")]
    await create_many(shop, 4)
    await create_many(bank, 2, replicas=2)
    assert figures(await balance(root), "replicas") == [4, 4, 4, 2, 2]
    assert (await create(bank, "T", 3))["error"]["err_code"] == (await create(shop, "T", 1, ["dedicated:bank"]))["error"]["err_code"] == 10005

    # Nodes that have never seen the tenant's machines know their tags from the catalogue.
    for node in nodes.nodes[3:]:
        node.kill()
    for node in nodes.nodes[:3]:
        node.kill()
    await asyncio.to_thread(nodes.ready, [node.start() for node in nodes.nodes[:3]])
    shop, bank, root = [await connect(nodes[0], user=user, password="p") for user in ("shop", "bank", "root")]
    assert (await create(bank, "T", 1))["error"]["err_code"] == 10005
    await asyncio.to_thread(nodes.ready, [node.start() for node in nodes.nodes[3:]])

    nodes.own[4] = ""
    nodes.own[2] = tags("dedicated:bank")[0]
    nodes.reload()
    await balance(root, lambda report: figures(report, "replicas") == [4, 4, 2, 2, 4], "the exchange of two machines")
    assert await holders(bank, "B0") == {"n2", "n3"}
    own = await balance(bank)
    assert own["nodes"] == [] and {row["account"] for row in own["recent"]} <= {"bank"}

    operator, tenant, reader = [Web(nodes[0], user, "p") for user in ("root", "bank", "reader")]
    assert [web.request("PUT", "cluster/nodes/n0/drain").status for web in (tenant, reader)] == [403, 403]
    assert reader.get("cluster/balance").status == 403 and tenant.get("cluster/balance").json["nodes"] == []
    assert not operator.get("cluster/nodes/n0/drain").json["drained"]
    assert operator.request("PUT", "cluster/nodes/n0/drain").json.items() >= {"drained": True, "remaining": 4, "blocked": 4}.items()
    assert figures(operator.get("cluster/balance").json, "drained") == [True] + [False] * 4
    assert not operator.request("DELETE", "cluster/nodes/n0/drain").json["drained"]


@pytest.mark.bulk
async def test_chosen_leaders_stay_and_balancing_can_be_switched_off(make_server, connect):
    three = Tagged(make_server, [""] * 3, ONLY_REPLICAS).start()
    nc = await connect(three[0])
    await create_many(nc, 12)
    for i in range(8):
        await lead_at(nc, "n1", f"B{i}")
        await lead_at(nc, "n0", f"B{i}")
    for node in three.nodes[1:]:
        node.stop()
        await asyncio.to_thread(three.ready, [node.start()])
    await asyncio.sleep(4)
    assert figures(await balance(nc), "leaders")[2] == metric(three, "healing_leaders_moved_total") == 0
    three.config = QUICK
    three.reload()
    await balance(nc, lambda report: figures(report, "leaders") == [8, 2, 2], "the other leaders")
    assert {await leader_of(nc, f"B{i}") for i in range(8)} == {"n0"}
    three.config = "healing { delay: 200ms, manual_hold: 0 }"
    three.reload()
    await balance(nc, lambda report: figures(report, "leaders") == [4, 4, 4], "the end of the holds")


@pytest.mark.bulk
async def test_a_drain_of_many_small_streams_keeps_their_messages_and_the_usage(make_server: Callable[..., Server], connect: Callable[..., Any]) -> None:
    four = Tagged(make_server, [""] * 4, QUICK, journal="slot_size: 4MB, slot_count: 4").start()
    nc = await connect(four[0])
    await create_many(nc, 100)
    await create_many(nc, 100, "ONE", replicas=1)
    names = [f"{prefix}{i}" for prefix in ("B", "ONE") for i in range(100)]
    for name in names:
        await publish(nc.jetstream(), f"{name.lower()}.a", name)
    stored = sum([(await stream_info(nc, name))["state"]["bytes"] for name in names])

    assert (await cluster(four[0], "drain", "n3"))[0] == 0
    assert sum(figures(await balance(nc, lambda report: figures(report, "replicas")[3] == 0), "replicas")) == 400
    assert [(await stream_info(nc, name))["state"]["messages"] for name in names] == [1] * len(names)
    await eventually(lambda: request(nc, "INFO"), lambda info: (info["streams"], info["storage"]) == (200, stored), "the usage")


@pytest.mark.bulk
async def test_a_crowded_node_gives_replicas_at_the_set_rate(make_server, connect):
    own = ['server_tags: small\njetstream { max_file: 20MB }'] + ["jetstream { max_file: 200MB }"] * 2
    three = Tagged(make_server, own, "healing { delay: 200ms, move_rate: 2MB }", journal="slot_size: 4MB, slot_count: 4").start()
    nc = await connect(three[0])
    for name in "SB":
        await create(nc, name, 1, ["small"])
        for _ in range(140):
            await nc.jetstream().publish(f"{name.lower()}.a", filler(60_000), timeout=20)
    await balance(nc, lambda report: figures(report, "free_bytes")[0] < 5_000_000)
    assert (await create(nc, "NEW", 2))["cluster"]["leader"] != "n0" and "n0" not in await holders(nc, "NEW")
    began = time.monotonic()
    await create(nc, "S", 1, verb="UPDATE")
    await eventually(lambda: stream_info(nc), lambda info: info["cluster"]["leader"] != "n0", "the move", 90)
    assert time.monotonic() - began > 2.5, "8 MB at 2 MB/s"
    assert re.search(r"stream S of account \$G moves from n0 to n\d: n0 is (7[6-9]|8\d) % full", logs(three)) and len(await read_all(nc)) == 140


@pytest.mark.bulk
async def test_300_leaders_are_even_a_minute_after_a_rolling_restart(make_server, connect):
    three = Nodes(make_server, journal="slot_size: 8MB, slot_count: 4", balances_leaders=True).start()
    await create_many(await connect(three[0]), 300)
    for node in three.nodes:
        node.stop()
        await asyncio.to_thread(three.ready, [node.start()])
    began, nc = time.monotonic(), await connect(three[0])
    before = figures(await balance(nc), "leaders")
    report = await balance(nc, lambda report: all(90 <= count <= 110 for count in figures(report, "leaders")), "even leaders", 60)
    print(f"leaders {before}, and {figures(report, 'leaders')} after {time.monotonic() - began:.0f} s")
    assert min(before) < 90
