# SPDX-License-Identifier: Apache-2.0
"""Streams that mirrors, sources and flows connect are restored so that nothing is lost or repeated, and keep their owners."""
import asyncio
import json
import os

import pytest

from support.harness import until
from support.releases import earlier_releases
from support.replicas import Nodes
from test_backup import ask
from test_backup_moment import Snapshot
from test_restore_limits import archive, entry
from test_whole_backup import KEY, SMALL, USERS, Admin, manifest, texts

pytestmark = pytest.mark.thebes


@pytest.fixture
def start(make_server):
    return lambda **how: Admin(make_server(config=SMALL + USERS + KEY, jetstream=True, **how), "root", "secret")


def create(admin, name, **config):
    assert "error" not in (answer := admin.api(f"STREAM.CREATE.{name}", {"name": name, **config})), answer


def wait_for(admin, stream, **wanted):
    until(lambda: wanted.items() <= admin.state(stream).items(), f"{wanted} in {stream}", 120, 0.05)


def consumers(admin, stream):
    return admin.api(f"CONSUMER.NAMES.{stream}")["consumers"]


@pytest.mark.parametrize("damage", [{"position": 0}, {"generation": 2**63}, {"last_ts": 1}], ids=str)
async def test_invalid_position_in_an_archive_is_refused(start, connect, damage):
    admin, source = start(), {"id": 1, "generation": 1, "position": 5, "last_seq": 5}
    nc = await connect(admin.server, url=admin.server.url("root", "secret"))
    state = entry(b"state.json", payload=json.dumps({"thebes_sources": {"former": [{**source, **damage}]}}).encode())
    subject = (await ask(nc, "STREAM.RESTORE.S", config={"name": "S"}, state={}))["deliver_subject"]
    await nc.request(subject, archive(state), timeout=60)
    assert "damaged" in json.loads((await nc.request(subject, b"", timeout=60)).data)["error"]["description"]


def test_source_does_not_deliver_finished_work_again(start, tmp_path):
    old, new = start(), start()
    old("station", "add", "orders")
    old("station", "add", "jobs", "--sources", "orders", "--retention", "ack", "--group", "workers")
    old.produce("orders", range(5))
    wait_for(old, "jobs$1", messages=5)
    assert old("consume", "jobs", "--group", "workers", "-n", 5).split() == texts(0, 5)
    wait_for(old, "jobs$1", messages=0)
    old("backup", tmp_path / "place")
    new("restore", tmp_path / "place")
    last_seq = new.state("jobs$1")["last_seq"]
    new.produce("orders", [5])
    wait_for(new, "jobs$1", last_seq=last_seq + 1)
    assert new.all("jobs", "workers") == ["5"]


def test_removed_source_that_is_added_again_after_a_restore_repeats_nothing(start, tmp_path):
    old, new, sources = start(), start(), [{"name": "orders$1"}]
    old.produce("orders", range(5))
    create(old, "ALL", subjects=["all"], sources=sources)
    wait_for(old, "ALL", messages=5)
    assert "error" not in old.api("STREAM.UPDATE.ALL", {"name": "ALL", "subjects": ["all"]})
    old.api("STREAM.PURGE.ALL")
    old("backup", tmp_path / "place")
    new("restore", tmp_path / "place")
    last_seq = new.state("ALL")["last_seq"]
    assert "error" not in new.api("STREAM.UPDATE.ALL", {"name": "ALL", "subjects": ["all"], "sources": sources})
    new.produce("orders", [5])
    wait_for(new, "ALL", messages=1, last_seq=last_seq + 1)


def fill_lagging_mirror(admin):
    admin("station", "add", "orders", "--retention", "ack", "--group", "billing")
    create(admin, "ARCHIVE", mirror={"name": "orders$1"}, max_msgs=3, discard="new")
    wait_for(admin, "orders$1", consumer_count=2)
    admin.produce("orders", range(10))
    admin("consume", "orders", "--group", "billing", "-n", 10)
    wait_for(admin, "ARCHIVE", messages=3)
    return consumers(admin, "orders$1")


def let_mirror_catch_up(admin, names):
    admin.api("STREAM.UPDATE.ARCHIVE", {**admin.api("STREAM.INFO.ARCHIVE")["config"], "max_msgs": -1})
    wait_for(admin, "ARCHIVE", messages=10)
    wait_for(admin, "orders$1", messages=0)
    assert consumers(admin, "orders$1") == names


def test_lagging_mirror_finds_its_consumer_after_two_restores(start, tmp_path):
    first, second, third = start(), start(), start()
    names = fill_lagging_mirror(first)
    first("backup", tmp_path / "first")
    code, _, err = second.run("restore", tmp_path / "first", "--station", "orders")
    assert code == 0 and "station orders keeps its messages until stream ARCHIVE has copied them" in err
    second("restore", tmp_path / "first")
    second("backup", tmp_path / "second")
    third("restore", tmp_path / "second")
    third.server.again()
    let_mirror_catch_up(third, names)


@pytest.mark.bulk
@pytest.mark.parametrize("release", earlier_releases("THEBES_PREVIOUS_BIN"))
def test_backup_of_an_earlier_release_is_restored_and_continued(start, tmp_path, release):
    old, place = start(binary=release), tmp_path / "place"
    names = fill_lagging_mirror(old)
    old("backup", place)
    restored = start()
    restored("restore", place)
    let_mirror_catch_up(restored, names)

    old.server.stop()
    old.server.binary = restored.server.binary
    old.server.start()
    assert "in full" not in old.run("backup", place)[2]
    assert [saved["messages"] for saved in manifest(place, 2)["streams"]] == [saved["messages"] for saved in manifest(place, 1)["streams"]]
    for new in (start(), start(binary=release)):
        new("restore", place)
        assert new.state("ARCHIVE")["messages"] == 3


async def test_source_that_is_ahead_of_its_restored_work_queue_skips_nothing(start, connect):
    old, new = start(), start()
    nc, there = [await connect(admin.server, url=admin.server.url("root", "secret")) for admin in (old, new)]
    create(old, "JOBS", subjects=["jobs"], retention="workqueue")
    create(old, "ALL", sources=[{"name": "JOBS"}])
    wait_for(old, "JOBS", consumer_count=1)
    await (await Snapshot().begin(nc, "JOBS")).move_to(there)
    for _ in range(5):
        await nc.request("jobs", b"before", timeout=60)
    wait_for(old, "ALL", messages=5)
    await (await Snapshot().begin(nc, "ALL")).move_to(there)
    for _ in range(2):
        await there.request("jobs", b"after", timeout=60)
    wait_for(new, "ALL", messages=7)
    wait_for(new, "JOBS", messages=0, consumer_count=1)


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.bulk)])
async def test_chain_that_is_saved_under_writes_has_each_message_once(start, make_server, connect, tmp_path, nodes):
    old = start() if nodes == 1 else Admin(Nodes(make_server, config=USERS + KEY).start()[0], "root", "secret")
    new, replicas = start(), ("--replicas", nodes)
    old("station", "add", "in", "--no-needs-group", "--retention", "ack", "--group", "none", *replicas)
    old("station", "add", "out", *replicas)
    create(old, "MIRROR", mirror={"name": "in$1"}, num_replicas=nodes)
    create(old, "SOURCED", sources=[{"name": "out$1"}], num_replicas=nodes)
    old("flow", "add", "copy", "--from", "in", "--to", "out")
    wait_for(old, "in$1", consumer_count=3)
    old("group", "rm", "in", "none", "-y")
    nc, backups = await connect(old.server, url=old.server.url("root", "secret")), asyncio.Event()

    async def write():
        for _ in range(20_000):
            await nc.request("in$1.final", os.urandom(200), timeout=60)
            if backups.is_set():
                return

    writers = asyncio.gather(write(), write())
    for _ in range(2):
        await asyncio.to_thread(old, "backup", tmp_path / "place")
    backups.set()
    await writers
    new("restore", tmp_path / "place")
    new("flow", "resume", "copy")
    [[first_skipped, last_skipped]] = new.state("in$1")["skipped"]
    count = first_skipped - 1 + 3
    new.produce("in", range(3))
    wait_for(new, "in$1", messages=0, last_seq=last_skipped + 3)
    assert new.state("out$1")["messages"] == new.state("MIRROR")["messages"] == count
    wait_for(new, "SOURCED", messages=count)


# ---- owners ----


def push(user, stream):
    config = {"durable_name": "push", "deliver_subject": "_INBOX.push", "ack_policy": "explicit"}
    assert "error" not in (answer := user.api(f"CONSUMER.CREATE.{stream}.push", {"stream_name": stream, "config": config})), answer


def is_stopped(admin, stream):
    """Returns this for the mirror and for the push consumer of a stream."""
    error = admin.api(f"STREAM.INFO.{stream}")["mirror"].get("error", {})
    return error.get("err_code") == 15420, admin.api(f"CONSUMER.INFO.{stream}.push").get("suspended", False)


def add_work_of_ann(admin):
    admin("station", "add", "orders")
    admin("station", "add", "out")
    admin("user", "add", "ann", "--read", "orders,copy", "--write", "copy,out", input="password-1")
    ann = Admin(admin.server, "ann", "password-1")
    ann("station", "add", "copy", "--mirror", "orders")
    push(ann, "copy$1")
    ann("flow", "add", "hers", "--from", "orders", "--to", "out")


def test_restored_work_keeps_its_owner(start, tmp_path):
    old, new = start(), start()
    add_work_of_ann(old)
    old("user", "add", "bob", "--management", input="password-2")
    Admin(old.server, "bob", "password-2")("alert", "add", "lagging", "--on", "lag", "--slack", "http://127.0.0.1:1/hook")
    old("backup", tmp_path / "place")
    new("restore", tmp_path / "place")
    new("flow", "resume", "hers")
    assert [new.api(f"THEBES.OBJECT.GET.{name}")["changed_by"] for name in ("flow.hers", "alert.lagging")] == ["ann", "bob"]
    new.produce("orders", [1])
    wait_for(new, "copy$1", messages=1)
    wait_for(new, "out$1", messages=1)
    assert is_stopped(new, "copy$1") == (False, False)
    new("user", "rm", "ann", "-y")
    until(lambda: is_stopped(new, "copy$1") == (True, True), "the end of her work", 120, 0.1)


async def test_restricted_user_owns_what_it_restores(start, make_server, connect):
    old, new = start(), start()
    add_work_of_ann(old)
    new("station", "add", "orders")
    for name in ("ann", "eve"):
        new("user", "add", name, input="password-1")
    snapshot = await Snapshot().begin(await connect(old.server, url=old.server.url("root", "secret")), "copy$1")
    eve = await connect(new.server, url=new.server.url("eve", "password-1"))
    await snapshot.move_to(eve)
    assert (await ask(eve, "THEBES.OBJECT.PUT.flow.f", fields={}, expected_revision=0, restored_owner="root"))["error"]["code"] == 403
    await eve.close()
    new("user", "rm", "eve", "-y")
    until(lambda: is_stopped(new, "copy$1") == (True, True), "the end of her work", 120, 0.1)

    open_server = Admin(make_server(config=SMALL, jetstream=True))
    await snapshot.restore(await connect(open_server.server))
    open_server.produce("orders", [1])
    wait_for(open_server, "copy$1", messages=1)
    assert is_stopped(open_server, "copy$1") == (False, False)
