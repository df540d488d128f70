# SPDX-License-Identifier: Apache-2.0
"""A store deletes only objects that are its own and dead, also if it is a fork or an older copy."""
import shutil

import pytest

from backup.test_label import FAR
from support.cli_run import good, thebes
from support.harness import until
from support.replicas import Nodes, wipe
from support.store_copies import label
from tiering import test_tiers
from tiering.test_tiers import SMALL, events, fill, get
from tiering.tier_tools import Admin

pytestmark = pytest.mark.thebes
bucket, start = test_tiers.bucket, test_tiers.start  # fixtures


def kept(admin):
    return admin.info().get("tier", {}).get("kept_objects", 0)


def removed(admin):
    return admin.json("tier", "info", "cold")["removed_streams"]


def settled_objects(admin, bucket):
    """Waits until no upload is in progress, or due."""
    def is_settled():
        info = admin.info()
        tier, state = info["tier"], info["state"]
        waiting_bytes = (state["last_seq"] - tier["uploaded_seq"]) * state["bytes"] / state["messages"]  # a quarter of the local limit is an object
        return tier["local_bytes"] <= 128 * 1024 and waiting_bytes < 32 * 1024 and tier["objects"] == len(bucket.objects)
    until(is_settled, "the uploads", 60, 0.1)
    return set(bucket.objects)


def await_listings(bucket, count):
    wanted = bucket.listings + count
    until(lambda: bucket.listings >= wanted, "the listings of the folder", 60)


def put_back(server, copy):
    server.kill()
    wipe(server)
    shutil.copytree(copy, server.store)
    server.start()


def fork_of(stopped, way, make_server):
    """Continues the store of the stopped node n2 without its cluster."""
    if way == "leave":
        good(thebes("cluster", "leave", str(stopped.store), "--accept-loss"))
        (stopped.directory / "server.conf").write_text("server_name: n2\n" + SMALL)
        return Admin(stopped.start())
    others = Nodes(make_server).start()
    for node in others:
        node.kill()
        wipe(node)
    shutil.copytree(stopped.store, others[2].store)
    for node in others:
        node.start()
    fork = Admin(others[2])
    until(lambda: fork.run("cluster", "recover", "--accept-loss")[0] == 0 and "tier" in fork.info(), "the recovery", 120, 0.5)
    others.ready()
    return fork


def test_a_tier_takes_the_messages_on_both_sides_of_a_skip(start, bucket):
    admin = start()
    lines = events(admin, bucket, count=1500)
    admin.server.stop()
    label(admin.server, "a", FAR).start()
    lines += fill(admin, 1500, 1501)
    until(lambda: admin.info()["tier"]["uploaded_seq"] > FAR + 2000 and admin.info()["tier"]["local_bytes"] <= 128 * 1024, "the uploads", 60, 0.1)
    admin.server.again()
    assert admin("consume", "events", "--from", "first", "--count", 3000).splitlines() == lines


@pytest.mark.parametrize("action", ["purge", "rm"])
def test_a_store_that_is_put_back_from_files_leaves_the_objects_of_its_original(start, bucket, tmp_path, action):
    admin = start()
    lines = events(admin, bucket, count=1500)
    admin.server.stop()
    shutil.copytree(admin.server.store, tmp_path / "older")
    admin.server.start()
    lines += fill(admin, 1500, 1501)
    objects = settled_objects(admin, bucket)
    admin.server.stop()
    shutil.copytree(admin.server.store, tmp_path / "newer")

    put_back(admin.server, tmp_path / "older")
    until(lambda: kept(admin), "the report")
    assert "objects are kept" in admin("tier", "info", "cold") and "tier_objects_kept" in admin.run("doctor", "--json")[1]
    admin("station", action, "events", "-y")
    if action == "purge":
        until(lambda: admin.info()["tier"]["objects"] == 0 and kept(admin) >= len(objects), "the end of the purge", 60, 0.1)
    else:
        await_listings(bucket, 5)
        assert removed(admin)[0]["objects"] >= len(objects)
    assert objects <= set(bucket.objects)
    admin.server.stop()
    shutil.copytree(admin.server.store, tmp_path / "emptied")

    put_back(admin.server, tmp_path / "newer")
    assert admin.all("all") == lines

    put_back(admin.server, tmp_path / "emptied")
    admin("tier", "claim", "cold", "-y")
    until(lambda: not bucket.objects and not kept(admin) and not removed(admin), "the deletion of the kept objects", 60, 0.1)


@pytest.mark.parametrize("way", ["leave", pytest.param("recover", marks=pytest.mark.bulk)])
def test_a_fork_leaves_the_objects_that_it_shares_with_the_cluster(make_server, bucket, way):
    nodes = Nodes(make_server).start()
    admin = Admin(nodes[0])
    lines = events(admin, bucket, "--replicas", 3, count=1500)
    objects = settled_objects(admin, bucket)
    until(lambda: all(replica["current"] for replica in admin.info()["cluster"]["replicas"]), "the replicas")
    nodes[2].stop()
    fork = fork_of(nodes[2], way, make_server)

    assert fork.api("STREAM.MSG.DELETE.events$1", {"seq": 1})["success"]
    until(lambda: kept(fork), "the rewrite of the first object", 60, 0.1)
    fill(fork, 1000, 5001)
    fork.tiered(1800)
    assert fork.api("STREAM.PURGE.events$1", {"seq": 1000})["success"]
    until(lambda: kept(fork) > 1, "the end of the purge", 60, 0.1)
    fork("station", "rm", "events", "-y")
    until(lambda: set(bucket.objects) == objects, "the deletion of the fork's own objects", 60)
    await_listings(bucket, 3)
    assert set(bucket.objects) == objects and admin.all("all") == lines

    admin("station", "purge", "events", "-y")
    until(lambda: not bucket.objects, "the deletion by the original", 60)


@pytest.mark.parametrize("way", ["leave", pytest.param("recover", marks=pytest.mark.bulk)])
def test_a_purge_frees_a_fork_whose_oldest_objects_the_cluster_has_deleted(make_server, bucket, way):
    nodes = Nodes(make_server).start()
    admin = Admin(nodes[0])
    lines = events(admin, bucket, "--replicas", 3, "--retention", "messages", "--max-msgs", 2000, count=2000)
    settled_objects(admin, bucket)
    until(lambda: all(replica["current"] for replica in admin.info()["cluster"]["replicas"]), "the replicas")
    nodes[2].stop()
    until(lambda: admin.api("STREAM.PURGE.events$1", {"seq": 1000}).get("success"), "the purge", 120, 0.5)
    until(lambda: not bucket.has(lines[0][60:100]), "the deletion of the first object", 60, 0.1)
    fork = fork_of(nodes[2], way, make_server)

    lines += fill(fork, 100, 2001)
    assert get(fork, 1) == 503 and fork.info()["state"]["first_seq"] == 1
    assert "sequences 1 to" in until(lambda: get(fork, 1) == 503 and fork.info()["tier"].get("trouble"), "the report", 60)
    assert fork.api("STREAM.PURGE.events$1", {"seq": 1024})["purged"] == 1023
    assert fork.all("all") == lines[1023:]
    fill(fork, 1000, 2101)
    until(lambda: fork.info()["state"]["messages"] == 2000, "the retention", 60, 0.1)


def test_an_object_is_not_forgotten_by_a_crash(start, bucket):
    admin = start()
    lines = events(admin, bucket, count=1500)
    settled_objects(admin, bucket)
    secret = lines[9][60:100]
    bucket.unanswered = {"PUT"}
    assert admin.api("STREAM.MSG.DELETE.events$1", {"seq": 10})["success"]
    until(lambda: bucket.held, "the upload of the rewritten object", 60)
    admin.server.kill()
    bucket.unanswered, bucket.refused = set(), {"DELETE"}
    admin.server.start()
    until(lambda: "deleting" in admin.info()["tier"].get("trouble", ""), "the first deletion", 60, 0.1)
    admin.server.kill()
    bucket.refused = set()
    admin.server.start()
    until(lambda: not bucket.has(secret) and len(bucket.objects) == admin.info()["tier"]["objects"], "the deletion", 60, 0.1)
    assert bucket.held[0] in bucket.objects and get(admin, 11) == lines[10] and not kept(admin)

    bucket.is_down = True
    admin("station", "rm", "events", "-y")
    until(lambda: list(admin.server.store.glob("jetstream/tier-removed-*[0-9]")), "the list of its objects")
    admin.server.kill()
    bucket.is_down = False
    admin.server.start()
    until(lambda: not bucket.objects, "the deletion of the station's objects", 60)


def test_failed_uploads_leave_the_bucket(start, bucket):
    admin = start()
    events(admin, bucket, count=1000)
    objects = settled_objects(admin, bucket)
    bucket.refused = {"GET", "DELETE"}
    fill(admin, 500, 1001)
    until(lambda: len(bucket.objects) >= len(objects) + 2, "two failed uploads", 60)
    admin.server.kill()
    bucket.refused = set()
    admin.server.start()
    settled_objects(admin, bucket)
    assert not kept(admin)


@pytest.mark.bulk
def test_the_kept_objects_of_a_removed_station_are_reported_and_do_not_hold_its_tier(start, bucket):
    admin = start()
    events(admin, bucket, count=1000)
    unknown = min(bucket.objects).rsplit("-", 2)[0] + "-0-1"
    bucket.objects[unknown] = b"of an earlier version"
    admin("station", "rm", "events", "-y")
    until(lambda: [(row["objects"], row["kept"]) for row in removed(admin)] == [(1, True)], "the report", 90, 0.5)
    assert "tier_objects_kept" in admin.run("doctor", "--json")[1]
    admin("tier", "rm", "cold", "-y")
    until(lambda: "are left in s3://lake/thebes/" in admin.server.log_text(), "the log line")
    assert list(bucket.objects) == [unknown]
