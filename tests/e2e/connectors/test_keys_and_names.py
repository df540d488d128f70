# SPDX-License-Identifier: Apache-2.0
"""The keys against repeats, and the names of slots and sessions: in other installations, after an upgrade, a restore and a promotion.

A server of format level 5 is this version on an archived store. With THEBES_OLDER_BIN it is that binary, until it is upgraded.
Run as a program, with that variable and the paths of pytest.ini, this file writes OLDER_BACKUPS."""
import json
import os
import re
import shutil
import subprocess
import tarfile
import tempfile
from pathlib import Path

import pytest

from connector_tools import WEED, Operator, Receiver, Seaweed
from support.harness import ROOT, Server, binary_under_test, free_port, until
from support.region_sites import PASSWORD, Region, become_equal
from support.replicas import Nodes
from test_released_stores import CONFIG as ARCHIVE_CONFIG
from test_released_stores import unpack

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

OLDER = os.environ.get("THEBES_OLDER_BIN")
OLDER_BACKUPS = ROOT / "tests/e2e/upgrade/stores/backups/0.2.0.tar.xz"
OLD_KEY, TIMED_KEY = re.compile(r"f:\d+:\d+:0"), re.compile(r"f:\d+:\d+:\d{19}:0")
SECRET = "k" * 32
CONFIG = ARCHIVE_CONFIG + f'backup_key: "{SECRET}"'
SYSTEM = "accounts { SYS { users: [{user: operator, password: p}] } }\nsystem_account: SYS"


@pytest.fixture
def make_older(make_server, tmp_path):
    """Like make_server, for the first servers of a test."""
    if not OLDER:
        unpack(ROOT / "tests/e2e/upgrade/stores/0.2.0.tar.xz", tmp_path)
    return lambda *flags, **options: make_server(*flags, binary=OLDER and Path(OLDER), **options)


@pytest.fixture
def hook():
    with Receiver() as receiver:
        yield receiver


def upgrade(server):
    assert server.stop() == 0
    server.binary = binary_under_test()
    server.start()


def add_flow(op, hook, *station):
    op("station", "add", "sales", *station)
    op.connector("hook", hook.url, secret=SECRET)
    op("flow", "add", "f", "--from", "sales", "--to", "hook:")


def keys_of(hook, numbers):
    """Waits for these payloads, and returns the key of each. All requests with one payload must have had the same key."""
    until(lambda: {int(r.body) for r in hook.accepted} >= set(numbers), f"the payloads {numbers}", 60, 0.02)
    pairs = {(int(r.body), r.headers["Idempotency-Key"]) for r in hook.accepted}
    assert len(pairs) == len(dict(pairs)) == len({key for _, key in pairs}), sorted(pairs)
    return [dict(pairs)[number] for number in numbers]


def send(op, hook, numbers, form):
    op.produce("sales", numbers)
    assert all(form.fullmatch(key) for key in keys_of(hook, numbers)), keys_of(hook, numbers)


def repeat(op, hook, numbers):
    """Makes the flow write these messages again."""
    before = len(hook.accepted)
    op("flow", "set", "f", "--start", "all")
    until(lambda: {int(r.body) for r in hook.accepted[before:]} >= set(numbers), "the repeats", 60, 0.02)
    keys_of(hook, numbers)


def restore(make_server, backup, taken_ids=1):
    """Other streams have the first ids of the new server, and the first revisions of its catalogue."""
    op = Operator(make_server(jetstream=True, config=CONFIG))
    op("station", "add", f"unrelated-{op.server.port}", "--partitions", str(taken_ids))
    code, _, warnings = op.run("restore", str(backup))
    assert code == 0 and "new keys" not in warnings, warnings
    return op


def test_keys_differ_after_a_restore_and_on_a_second_server(make_server, hook, tmp_path):
    first, second = (Operator(make_server(jetstream=True, config=CONFIG)) for _ in range(2))
    for op in (first, second):
        add_flow(op, hook, "--partitions", "2")
    send(first, hook, range(4), TIMED_KEY)
    send(second, hook, range(10, 14), TIMED_KEY)
    first("backup", str(tmp_path / "backup"))
    send(first, hook, range(20, 24), TIMED_KEY)
    restored = restore(make_server, tmp_path / "backup")
    restored("flow", "resume", "f")
    send(restored, hook, range(30, 34), TIMED_KEY)
    repeat(restored, hook, range(4))


def test_old_messages_keep_their_keys_through_an_upgrade_and_restores(make_older, make_server, hook, tmp_path):
    op = Operator(make_older(jetstream=True, config=CONFIG))
    add_flow(op, hook, "--partitions", "2")
    send(op, hook, range(4), OLD_KEY)
    upgrade(op.server)
    send(op, hook, range(4, 8), OLD_KEY)
    op("backup", str(tmp_path / "level-5"))
    op("cluster", "finish-upgrade")
    send(op, hook, range(8, 12), TIMED_KEY)
    op.server.again()
    repeat(op, hook, range(12))
    for step, (backup, count) in enumerate((("level-6", 12), ("restored", 12), ("level-5", 8)), 1):
        if backup != "level-5":
            op("backup", str(tmp_path / backup))
        op = restore(make_server, tmp_path / backup, step)
        op("flow", "resume", "f")
        send(op, hook, range(100 * step, 100 * step + 4), TIMED_KEY)
        repeat(op, hook, range(count))


@pytest.mark.bulk
def test_keys_do_not_recur_after_a_restore_at_level_5(make_older, hook, tmp_path):
    """The second server is the first one before it got the station, so the restored stream has the id of the saved one."""
    server = make_older(jetstream=True, config=CONFIG)
    assert server.stop() == 0
    shutil.copytree(server.directory, tmp_path / "before")
    server.binary = binary_under_test()
    op = Operator(server.start())
    add_flow(op, hook)
    send(op, hook, range(4), OLD_KEY)
    op("backup", str(tmp_path / "backup"))
    send(op, hook, range(4, 8), OLD_KEY)
    assert server.stop() == 0
    assert server.log_text().count("stream sales$1 sends keys of format level 5") == 1
    shutil.rmtree(server.directory)
    shutil.copytree(tmp_path / "before", server.directory)
    op = Operator(server.start())
    op("restore", str(tmp_path / "backup"))
    if OLDER:
        assert server.stop() == 0
        server.binary = Path(OLDER)
        assert Operator(server.start()).read("sales", 4) == list("0123")
        upgrade(server)
    op("flow", "resume", "f")
    send(op, hook, range(10, 14), TIMED_KEY)
    op("cluster", "finish-upgrade")
    repeat(op, hook, [*range(4), *range(10, 14)])
    assert "stream sales$1 sends keys" not in server.log_text()


@pytest.mark.bulk
async def test_keys_survive_a_promotion_at_level_5(make_older, make_server, connect, hook):
    west = Region(make_older, connect, "west")
    upgrade(west.server)
    east = await Region(make_server, connect, "east").open()
    there, here = (Operator(region.server, "admin", PASSWORD) for region in (east, await west.open()))
    add_flow(there, hook)
    send(there, hook, range(4), TIMED_KEY)
    if not OLDER:  # the archived store is not empty
        for name in (await west.do("STREAM.NAMES"))["streams"]:
            await west.do(f"STREAM.DELETE.{name}")
        await west.do("SCHEMA.DELETE.number")
    await west.follow(east)
    await west.promote()
    here.connector("hook", hook.url, secret=SECRET)
    here("flow", "add", "f", "--from", "sales", "--to", "hook:")
    send(here, hook, range(4, 8), TIMED_KEY)
    repeat(here, hook, range(8))


def write_older_backups():
    """Each has a paused flow, which has written the messages 0 to 3, and not yet 4 to 7."""
    with tempfile.TemporaryDirectory() as directory, tarfile.open(OLDER_BACKUPS, "w:xz") as tar:
        for partitions in ("1", "2"):
            (home := Path(directory, partitions)).mkdir()
            op = Operator(Server(home, jetstream=True, config=CONFIG, binary=Path(OLDER)).start())
            with Receiver() as hook:
                add_flow(op, hook, "--partitions", partitions, "--retention", "messages", "--max-msgs", "1000")
                send(op, hook, range(4), re.compile(r"f:2:\d:0") if partitions == "1" else OLD_KEY)
            op("flow", "pause", "f")
            op.produce("sales", range(4, 8))
            op("backup", str(home / "backup"))
            op.server.kill()
            tar.add(home / "backup", partitions)


@pytest.mark.bulk
@pytest.mark.parametrize("partitions", ["1", "2"])
def test_backup_of_the_older_version_loses_nothing(make_server, hook, tmp_path, partitions):
    """It lacks the ids of its streams. The new ids may be those of other streams that the flow has read."""
    subprocess.run(["tar", "--no-same-owner", "-xf", OLDER_BACKUPS, "-C", tmp_path], check=True)
    op = Operator(make_server(jetstream=True, config=CONFIG))
    code, _, warnings = op.run("restore", str(tmp_path / partitions))
    assert code == 0 and warnings.count("get new keys against repeats") == int(partitions), warnings
    op("connector", "set", "hook", hook.url, "--secret-file", "-", input=SECRET)
    op("flow", "resume", "f")
    assert all(map(TIMED_KEY.fullmatch, keys_of(hook, range(4, 8))))
    send(op, hook, range(8, 12), TIMED_KEY)
    repeat(op, hook, range(12))


@pytest.mark.bulk
@pytest.mark.parametrize("finishes", [True, False], ids=["origin at level 6", "origin at level 5"])
async def test_keys_survive_a_promotion(make_older, make_server, connect, hook, finishes):
    east = Region(make_older, connect, "east", more=SYSTEM)
    west = await Region(make_server, connect, "west").open()
    there, here = (Operator(region.server, "admin", PASSWORD) for region in (east, west))
    add_flow(there, hook, "--partitions", "2")
    send(there, hook, range(4), OLD_KEY)
    upgrade(east.server)
    await east.open()
    await west.follow(east, stations=["sales"])
    send(there, hook, range(4, 8), OLD_KEY)
    if finishes:
        Operator(east.server, "operator", "p")("cluster", "finish-upgrade")
    send(there, hook, range(8, 12), TIMED_KEY if finishes else OLD_KEY)
    await become_equal(west, east, "sales$1", "sales$2")
    wanted = {"f": "copied", "hook": "missing"} if finishes else {}  # this connector is not valid without its secret
    await west.status(lambda status: status["settled"] and {row["name"]: row["state"] for row in status["definitions"]} == wanted, "the definitions")
    assert west.server.stop() == 0
    send(there, hook, range(20, 24), TIMED_KEY if finishes else OLD_KEY)  # the copy never gets these
    east.server.kill()
    west.server.start()
    await west.open()
    await west.promote(force=True)
    here.connector("hook", hook.url, secret=SECRET)
    if not finishes:
        here("flow", "add", "f", "--from", "sales", "--to", "hook:")
    send(here, hook, range(30, 34), TIMED_KEY)
    repeat(here, hook, range(12))


@pytest.mark.bulk
def test_every_replica_sends_the_same_keys(make_older, hook):
    nodes = Nodes(make_older).start()
    op = Operator(nodes[0])
    add_flow(op, hook, "--partitions", "3", "--replicas", "3")
    send(op, hook, range(6), OLD_KEY)
    for node in nodes.nodes:
        upgrade(node)
        nodes.ready()
    send(op, hook, range(6, 12), OLD_KEY)
    until(lambda: op.run("cluster", "finish-upgrade")[0] == 0, "the end of the upgrade", 60, 0.2)
    send(op, hook, range(12, 18), TIMED_KEY)
    for node in nodes.nodes:
        node.kill()
        other = Operator(nodes.ready(nodes.others(node)).others(node)[0])
        until(lambda other=other: json.loads(other.run("flow", "info", "f", "--json")[1] or "{}").get("state") == "running", "new leaders", 60, 0.2)
        repeat(other, hook, range(18))
        node.start()
        nodes.ready()


@pytest.mark.bulk
@pytest.mark.skipif(not WEED.exists(), reason="SeaweedFS is missing: .ci/run installs it where there is micromamba")
def test_object_is_replaced_only_by_a_repeat(make_server, tmp_path):
    def written(op, count):
        until(lambda: json.loads(op("flow", "info", "f", "--json"))["written"] >= count, f"{count} writes", 120, 0.1)
        return len(re.findall("<Key>", lake.request("GET", query="list-type=2&prefix=out%2F")[1].decode()))

    with Seaweed(tmp_path) as lake:
        op = Operator(make_server(jetstream=True, config=CONFIG))
        op("station", "add", "sales")
        op.connector("lake", lake.url, "--option", "interval_ms=200")
        op("flow", "add", "f", "--from", "sales", "--to", "lake:out/?format=payload")
        op("backup", str(tmp_path / "backup"))
        op.produce("sales", [7])
        assert written(op, 1) == 1
        op = Operator(make_server(jetstream=True, config=CONFIG))
        op("restore", str(tmp_path / "backup"))
        op("flow", "resume", "f")
        op.produce("sales", [7])
        assert written(op, 1) == 2
        op("flow", "set", "f", "--start", "all")
        assert written(op, 2) == 2


def add_sources(op, port):
    """Nothing listens at the port: the names are known without a connection."""
    op("station", "add", "changes")
    op("connector", "add", "db", f"postgres://shop@127.0.0.1:{port}/shop")
    op("connector", "add", "broker", f"mqtt://127.0.0.1:{port}")
    op("flow", "add", "f", "--from", "db:orders,broker:events", "--to", "changes", "--paused")


def names_of(op):
    flow = json.loads(op("flow", "info", "f", "--json"))
    assert "naming" not in flow["definition"]
    return {claim["source"]: re.search(r"thebes_\w+", claim["claim"])[0] for claim in flow["claims"]}


def test_new_names_differ_between_installations_and_survive_a_restore(make_server, tmp_path):
    first, second = (Operator(make_server(jetstream=True, config=CONFIG)) for _ in range(2))
    port = free_port()
    for op in (first, second):
        add_sources(op, port)
    names = names_of(first)
    assert len({*names.values(), *names_of(second).values()}) == 4
    first("flow", "set", "f", "--description", "changed")
    first("backup", str(tmp_path / "backup"))
    assert names_of(first) == names_of(restore(make_server, tmp_path / "backup")) == names


@pytest.mark.bulk
def test_existing_sources_keep_their_names(make_older, make_server, tmp_path):
    op = Operator(make_older(jetstream=True, config=CONFIG))
    add_sources(op, free_port())
    op("flow", "set", "f", "--description", "changed")
    names = names_of(op)
    op("backup", str(tmp_path / "level-5"))
    upgrade(op.server)
    op("cluster", "finish-upgrade")
    assert names_of(op) == names
    restored = restore(make_server, tmp_path / "level-5")
    assert "flow f is there already" in restored("restore", str(tmp_path / "level-5"))
    added = set()
    for each in (op, restored):
        assert names_of(each) == names
        each("flow", "set", "f", "--from", "db:refunds")
        added.add(names_of(each)["db:refunds"])
        each("flow", "set", "f", "--from", "db:orders,broker:events")
        assert names_of(each) == names
    assert len(added) == 2
    restored("backup", str(tmp_path / "level-6"))
    assert names_of(restore(make_server, tmp_path / "level-6", 2)) == names


@pytest.mark.parametrize("start", ["3", "2126-01-01 00:00"])
async def test_start_does_not_apply_to_a_partition_that_is_added_later(make_server, connect, start):
    op = Operator(make_server(jetstream=True))
    op("station", "add", "sales")
    op("station", "add", "copy")
    op.produce("sales", [1, 2])
    op("flow", "add", "f", "--from", "sales", "--to", "copy", "--start", start)
    op("station", "add", "sales", "--partitions", "2")
    js = (await connect(op.server)).jetstream(timeout=30)
    for payload in (b"11", b"12", b"13"):
        await js.publish((await js.stream_info("sales$2")).config.subjects[0], payload)
    assert op.read("copy", 3) == ["11", "12", "13"]


if __name__ == "__main__":
    write_older_backups()
