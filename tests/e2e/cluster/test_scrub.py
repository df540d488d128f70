# SPDX-License-Identifier: Apache-2.0
"""The scrub finds damage that nobody reads, and the node repairs it by itself."""
import asyncio
import json
import shutil
import time
import urllib.request

import pytest

from monitoring.targets import Hooks
from support.cli_run import bad, good, thebes
from support.harness import PACKED, Server, eventually, nth_seq, until
from support.replicas import Nodes, all_current, read_all, request, trouble
from support.store_bytes import filler, flip_bit, numbers_lost_with
from support.web_client import Web
from test_repair import COUNT, MESSAGES, counter, every_replica_has, files_with, flip, generations, stop_all, text

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.store_files]
OFTEN = 'scrub { interval: "1s", rate: 64MB }'
ON_REQUEST = "scrub { enabled: false, rate: 64MB }"
REPORTS_ONLY = "scrub { enabled: false, repair: false, rate: 64MB }"
SINGLE = 'server_name: n0\nhttp: "127.0.0.1:-1"\nweb { listen: "127.0.0.1:-1" }\nmax_payload: 64KB\njournal { slot_size: 1MB, slot_count: 4 }\n'


async def fill(nodes, nc, replicas):
    """Publishes twenty messages at a time, so that neighbours share an entry, and waits until all are in segments."""
    js = nc.jetstream(timeout=60)
    await js.add_stream(name="S", subjects=["s.*"], num_replicas=replicas)
    for first in range(1, COUNT + 1, 20):
        await asyncio.gather(*[js.publish("s.a", text(seq).encode()) for seq in range(first, first + 20)])
    await js.add_stream(name="FILLER", subjects=["filler"], num_replicas=replicas, max_msgs=1)

    async def fill_journal():
        await asyncio.gather(*[js.publish("filler", filler(50_000)) for _ in range(4)])
        return [files_with(node, COUNT, ".seg") for node in nodes]
    await eventually(fill_journal, all, "the messages in segments")
    return js


async def cluster(make_server, connect, config):
    three = Nodes(make_server, config=config).start()
    nc = await connect(three[0])
    await fill(three.nodes, nc, 3)
    await all_current(nc)
    return three, nc


async def single(make_server, connect, config=ON_REQUEST):
    server = make_server(config=SINGLE + config, jetstream=True)
    nc = await connect(server)
    return server, nc, await fill([server], nc, 1)


def cli(node, *words):
    return thebes(*words, "--server", node.url(), "--timeout", "30s")


def status(node):
    return json.loads(good(cli(node, "scrub", "status", "--json")))["nodes"]


def one_pass(server):
    passes = counter(server, "scrub_passes")
    assert "n0 verifies" in good(cli(server, "scrub", "start"))
    until(lambda: counter(server, "scrub_passes") > passes, "the end of the pass", pause=0.02)
    return status(server)[0]["last"]


def findings(node):
    return {(f["check"], f["severity"]) for f in json.loads(cli(node, "doctor", "--json")[1])["findings"]}


def metrics(node):
    with urllib.request.urlopen(f"{node.monitoring}/metrics", timeout=30) as page:
        return page.read().decode().splitlines()


def reconfigure(server, config):
    (server.directory / "server.conf").write_text(SINGLE + config)
    server.reload()


def lost_with(server: Server, seq: int) -> set[int]:
    return numbers_lost_with(files_with(server, seq, ".seg")[0][0], seq)


def await_repairs(three):
    until(lambda: all(counter(node, "raft_repairs") for node in three), "the repairs", seconds=120, pause=0.05)
    three.ready()


async def test_a_bit_flipped_on_each_of_three_nodes_heals_without_a_command_or_a_read(make_server, connect):
    three, nc = await cluster(make_server, connect, OFTEN)
    places = [(node, seq, *files_with(node, seq, ".seg")[0]) for node, seq in zip(three, (10, 150, 290))]
    for _, _, path, at in places:
        flip_bit(path, at + 1)
    await_repairs(three)
    for node, seq, path, _ in places:
        assert "scrub: stream S: entries" in node.log_text()
        assert generations(node, seq) == {path.parent} and counter(node, "raft_repair_bytes") > 0
    assert [(row["findings"], row["replicas_repaired"], row["replicas_unrepairable"]) for row in status(three[1])] == [(1, 1, 0)] * 3
    assert await read_all(nc) == {nth_seq(number): message for number, message in MESSAGES.items()}
    stop_all(three)
    assert [thebes("check", str(node.store))[0] for node in three] == [0, 0, 0]


@pytest.mark.skipif(PACKED, reason="damage costs a whole packed batch, so its repair needs one intact copy")
async def test_three_journals_with_damage_in_one_entry_lose_nothing(make_server, connect):
    three = Nodes(make_server, config=ON_REQUEST).start()
    nc = await connect(three[0])
    js = nc.jetstream(timeout=60)
    await js.add_stream(name="S", subjects=["s.*"], num_replicas=3)
    until(lambda: all(counter(node, "log_rounds") for node in three), "the checkpoint after a new stream")
    await asyncio.gather(*[js.publish("s.a", text(seq).encode()) for seq in range(1, 21)])
    await js.publish("s.a", text(21).encode())  # carries the commit index: a follower repairs only applied entries
    await all_current(nc)
    for node, seq in zip(three, (10, 11, 12)):
        flip(node, seq, suffix="")
    assert good(cli(three[0], "scrub", "start")).count(" verifies ") == 3
    await_repairs(three)
    await every_replica_has(three, nc, {seq: text(seq) for seq in range(1, 22)})


async def test_a_single_node_reports_damage_as_after_a_read(make_server, connect):
    server, nc, js = await single(make_server, connect)
    lost = lost_with(server, 100)
    flip(server, 100)
    assert one_pass(server)["findings"] == 1
    assert "stream S is damaged and can only be read" in server.log_text() and "S" in trouble(server)
    assert ("stream_damaged", "critical") in findings(server)
    assert any(line.startswith("thebes_replicas_unrepairable") and line.endswith(" 1") for line in metrics(server))
    assert "n0 has damage that is not repaired" in good(cli(server, "scrub", "status"))
    assert one_pass(server)["findings"] == 0
    good(cli(server, "station", "recover", "S", "--accept-loss"))
    assert await read_all(nc) == {seq: text(seq) for seq in MESSAGES if seq not in lost}


@pytest.mark.parametrize("finder", ["read", "secure delete"])
async def test_damage_to_a_deleted_message_costs_nothing_before_the_scrub_finds_it(make_server, connect, finder):
    server, nc, js = await single(make_server, connect)
    deleted = lost_with(server, 110)
    for seq in deleted:
        assert (await request(nc, "STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True}))["success"]
    await nc.close()
    assert server.stop() == 0  # it completes the checkpoint that has written the segment
    flip(server, 110)
    server.start()
    nc = await connect(server)
    live = {seq: text(seq) for seq in MESSAGES if seq not in deleted}
    if finder == "read":
        assert await read_all(nc) == live
    else:
        assert (await request(nc, "STREAM.MSG.DELETE.S", {"seq": COUNT}))["success"]
        del live[COUNT]
        until(lambda: trouble(server) or not files_with(server, COUNT, ".seg"), "the rewrite", pause=0.05)

    assert trouble(server) is None and counter(server, "log_reads_damaged") > 0
    await nc.jetstream().publish("s.a", text(COUNT + 1).encode())
    assert await read_all(nc) == live | {COUNT + 1: text(COUNT + 1)}


async def test_a_single_node_repairs_what_it_needs_no_replica_for(make_server, connect):
    server, nc, js = await single(make_server, connect)
    assert (await request(nc, "STREAM.PURGE.S", {"seq": 41}))["purged"] == 40
    flip(server, 10)
    flip_bit(server.store / "jetstream/identity.0", 40)
    (server.store / "jetstream/state-copy.lmdb").unlink()
    assert one_pass(server)["findings"] == 3
    until(lambda: files_with(server, 100, "-1.seg"), "the new segment")
    await eventually(lambda: asyncio.to_thread(one_pass, server), lambda last: last["findings"] == 0, "a pass without findings")

    segment = max((path for path, _ in files_with(server, 100, ".seg")), key=lambda path: path.stat().st_mtime_ns)
    flip_bit(segment.with_suffix(".idx"), 80)
    flip_bit(server.store / "jetstream/state.lmdb", 16)
    await js.publish("filler", b"x")
    newest = max((server.store / "jetstream/journal").glob("[0-9]*"), key=lambda path: int.from_bytes(path.read_bytes()[8:16], "little"))
    flip_bit(newest, 100)
    assert one_pass(server)["findings"] == 3
    await eventually(lambda: asyncio.to_thread(one_pass, server), lambda last: last["findings"] == 0, "a pass without findings")

    assert trouble(server) is None and await read_all(nc) == {seq: text(seq) for seq in range(41, COUNT + 1)}
    server.kill()
    assert thebes("check", str(server.store))[0] == 0


@pytest.mark.parametrize("name", ["journal", pytest.param("slots", marks=pytest.mark.bulk)])
async def test_a_journal_that_is_deleted_under_a_running_server_loses_nothing(make_server, connect, name):
    """The server notices that within a second. In tests/sim/test_deleted_files.c the scrub finds it first."""
    server = make_server(config=SINGLE + ON_REQUEST, jetstream=True)
    js = (await connect(server)).jetstream(timeout=60)
    await js.add_stream(name="S", subjects=["s.*"])
    await js.publish("s.a", text(1).encode())
    if name == "journal":
        shutil.rmtree(server.store / "jetstream/journal")
    for slot in server.store.glob("jetstream/journal/[0-9]*"):
        slot.unlink()
    await js.publish("s.a", text(2).encode())
    until(lambda: "the journal is complete again" in server.log_text(), "the new journal")
    assert one_pass(server)["findings"] == (1 if name == "journal" else 0)  # only the scrub misses journal/current
    assert one_pass(server)["findings"] == 0
    await js.publish("s.a", text(3).encode())
    server.kill()
    server.start()
    assert trouble(server) is None and await read_all(await connect(server)) == {seq: text(seq) for seq in (1, 2, 3)}


@pytest.mark.bulk
async def test_a_drain_names_a_damaged_only_replica_and_moves_it_after_the_recovery(make_server, connect):
    three = Nodes(make_server, config=ON_REQUEST).start()
    nc = await connect(three[0])
    js = nc.jetstream(timeout=60)
    await js.add_stream(name="S", subjects=["s.*"])
    for seq in (1, 2, 3):
        await js.publish("s.a", text(seq).encode())
    name = (await js.stream_info("S")).cluster.leader
    holder = next(node for node in three if files_with(node, 2, ""))
    flip(holder, 2, suffix="")
    good(cli(holder, "scrub", "start", name))
    until(lambda: "stream S is damaged and can only be read" in holder.log_text(), "the finding")
    code, _, error = cli(holder, "cluster", "drain", name)
    assert code == 1 and "stream S of account $G: its only replica is damaged" in error
    good(cli(holder, "station", "recover", "S", "--accept-loss"))
    until(lambda: cli(holder, "cluster", "drain", name)[0] == 0, "the end of the drain")
    assert await read_all(nc) == {seq: text(seq) for seq in (1, 3)}


@pytest.mark.bulk
async def test_repairs_and_passes_are_switched_by_a_reload(make_server, connect):
    server, nc, js = await single(make_server, connect, REPORTS_ONLY)
    flip(server, 100)
    assert one_pass(server)["unrepaired"] == 1
    assert "because scrub.repair is off" in server.log_text() and trouble(server) is None
    assert ("store_damaged", "critical") in findings(server)

    reconfigure(server, 'scrub { interval: "1s", repair: false, rate: 64KB }')
    until(lambda: "current" in status(server)[0], "a pass")
    began, before = time.monotonic(), counter(server, "scrub_bytes")
    assert "is already verifying" in good(cli(server, "scrub", "start"))
    state_bytes = sum(path.stat().st_size for path in server.store.glob("jetstream/*.lmdb"))
    assert counter(server, "scrub_bytes") - before <= (time.monotonic() - began + 2) * 65536 + state_bytes
    reconfigure(server, ON_REQUEST)
    until(lambda: "the pass ends early, because scrub.enabled is off" in server.log_text(), "the reload")
    assert good(cli(server, "scrub", "status")).splitlines()[1].split()[:2] == ["n0", "off"]
    assert one_pass(server)["unrepaired"] == 0 and trouble(server)


def unrepaired(server):
    return status(server)[0]["unrepaired"]


def findings_file(server):
    return server.store / "jetstream/findings"


async def test_findings_outlive_restarts_until_their_repair(make_server, connect):
    server, nc, js = await single(make_server, connect, REPORTS_ONLY)
    await js.add_stream(name="GONE", subjects=["gone"])
    await js.publish("gone", text(COUNT + 1).encode())
    await eventually(lambda: js.publish("filler", filler(50_000)), lambda _: files_with(server, COUNT + 1, ".seg"), "the message in a segment")
    assert (await request(nc, "STREAM.PURGE.S", {"seq": 41}))["purged"] == 40
    flip(server, 10)
    flip(server, COUNT + 1)
    assert one_pass(server)["unrepaired"] == 2
    until(lambda: findings_file(server).exists() and findings_file(server).read_bytes().count(b"damaged in") == 2, "the record")
    for _ in range(2):
        server.again()
        assert unrepaired(server) == 2 and ("store_damaged", "critical") in findings(server)
        assert any(line.startswith("thebes_scrub_unrepaired") and line.endswith(" 2") for line in metrics(server))
        assert "n0 has damage that is not repaired" in good(cli(server, "scrub", "status"))
    nc = await connect(server)
    assert (await request(nc, "STREAM.DELETE.GONE"))["success"]
    until(lambda: unrepaired(server) == 1, "the end of the deleted stream's finding")

    (server.directory / "server.conf").write_text(SINGLE + ON_REQUEST)
    server.again()
    until(lambda: files_with(server, 100, "-1.seg") and unrepaired(server) == 0, "the repair, without a command")
    assert trouble(server) is None and "store_damaged" not in dict(findings(server))
    until(lambda: one_pass(server)["findings"] == 0 and not findings_file(server).exists(), "the removal of the record")


@pytest.mark.parametrize("finder", ["scrub", pytest.param("read", marks=pytest.mark.bulk), "scrub without repairs"])
async def test_a_single_node_reports_a_damaged_message_after_restarts_until_the_loss_is_accepted(make_server, connect, finder):
    server, nc, js = await single(make_server, connect, REPORTS_ONLY if finder == "scrub without repairs" else ON_REQUEST)
    server.stop()  # ends the checkpoint, and empties the caches
    server.start()
    flip(server, 100)
    if finder == "read":
        nc = await connect(server)
        assert "error" in await request(nc, "STREAM.MSG.GET.S", {"seq": 100})
        await nc.jetstream(timeout=30).publish("filler", b"")  # the reply does not wait for the record of the damage; a later PubAck does
    else:
        assert one_pass(server)["findings"] == 1
        until(findings_file(server).exists, "the record")
    (server.directory / "server.conf").write_text(SINGLE + ON_REQUEST)
    for _ in range(2):
        server.again()
        until(lambda: "stream S is damaged" in (trouble(server) or ""), "the report")
        assert ("stream_damaged", "critical") in findings(server) and "damaged" in good(cli(server, "station", "ls"))
    good(cli(server, "station", "recover", "S", "--accept-loss"))
    server.again()
    assert trouble(server) is None and unrepaired(server) == 0


async def test_a_replica_that_is_restarted_with_a_finding_is_repaired_without_a_command(make_server, connect):
    three, nc = await cluster(make_server, connect, REPORTS_ONLY)
    flip(three[2], 150)
    good(cli(three[0], "scrub", "start", "n2"))
    until(findings_file(three[2]).exists, "the record")
    three[2].again()
    three.ready()
    assert ("store_damaged", "critical") in findings(three[0])
    three.config = ON_REQUEST
    (three[2].directory / "server.conf").write_text(three.text(2))
    three[2].again()
    until(lambda: counter(three[2], "raft_repairs"), "the repair", seconds=120, pause=0.05)
    three.ready()
    assert files_with(three[2], 150, ".seg") and "store_damaged" not in dict(findings(three[0]))


def test_only_operators_see_and_start_the_scrub(make_server):
    server = make_server(jetstream=True, config=SINGLE + """system_account: SYS
        accounts { SYS { users: [{user: root, password: password}] }, shop { jetstream: enabled, users: [{user: admin, password: password}] } }""")
    for verb in ("status", "start"):
        bad(thebes("scrub", verb, "--server", server.url("admin", "password")), 1, "system account")
    bad(thebes("scrub", "start", "n7", "--server", server.url("root", "password")), 1, "no node of that name")
    assert Web(server, "admin", "password").get("/api/v1/scrub").status == 403
    root = Web(server, "root", "password")
    assert root.post("/api/v1/scrub/start", json={"node": "n0"}).json["nodes"][0]["enabled"]
    until(lambda: "last" in root.get("/api/v1/scrub").json["nodes"][0], "the end of the pass")


@pytest.mark.bulk
async def test_damage_that_no_replica_can_repair_fires_an_alert(make_server, connect):
    three, nc = await cluster(make_server, connect, ON_REQUEST)
    with Hooks() as hooks:
        good(cli(three[0], "alert", "add", "damage", "--on", "damage", "--interval", "100ms", "--webhook", hooks.url("damage")))
        for node in three:
            flip(node, 150)
        good(cli(three[0], "scrub", "start", "n1"))
        until(lambda: any("no other replica can repair it" in change["text"] for change in hooks.changes("damage")), "the alert")
    assert ("stream_damaged", "critical") in findings(three[2])
    assert status(three[0])[1]["replicas_unrepairable"] == 1
