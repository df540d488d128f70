# SPDX-License-Identifier: Apache-2.0
"""A station whose only replica, or whose majority, is lost can be removed and restored, and holds up no drain or removal without end."""
import shutil

import pytest

from remedies.printed import section
from remedies.remedy_sites import payloads, procedure, remedy
from support.harness import until
from support.replicas import trouble, wipe
from support.store_copies import label, save
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
REMOVAL = "thebes station rm --exact 'orders$1'"


def lose(site, stream="orders$1", replaces=True):
    (node,) = site.holders(stream)
    site.avoid(node)
    node.kill()
    if replaces:
        site.replace_disks(node)
        until(lambda: stream in (trouble(node) or ""), "the lost stream in /healthz", 180)
    site.awaits_finding("stream_unavailable", having=stream)
    return node


@procedure("members.md", "Replace a failed node or disk")
@remedy("stream_unavailable")
def test_a_station_is_removed_and_restored_after_its_only_disk_was_replaced(make_site):
    site = make_site(3)
    orders, safe = site.station("orders", "--replicas 1"), site.station("safe", "--replicas 3")
    site.run("thebes backup shop")
    site.holders("safe$1")
    lose(site)
    with site.follows(section("members.md", "Replace a failed node or disk"), {"/mnt/backups/shop": "shop"}) as step:
        assert "orders$1" in step.until("thebes cluster status", code=1, having="none")
        assert "has no leader" in step("thebes station rm 'orders$1'")
        step("thebes restore /mnt/backups/shop --station orders")
    site.awaits_health()
    site.serves("orders", orders)
    site.serves("safe", safe)


@pytest.mark.bulk
@remedy("stream_unavailable")
@pytest.mark.parametrize("partition", [1, 2, 3])
def test_a_lost_partition_is_restored_and_the_others_keep_their_later_messages(make_site, partition):
    site, stream = make_site(3), f"orders${partition}"
    site.station("orders", "--replicas 1 --partitions 3 --group billing", count=9)
    site.run("thebes backup shop")
    saved = site.read(f"'{stream}'")
    site.produce("orders", payloads(9, 10))
    kept = set(site.read("orders")) - set(site.read(f"'{stream}'"))
    lose(site, stream)
    advice = site.awaits_finding("stream_unavailable", having=stream)["remedy"]
    with site.follows(advice) as step:
        step("thebes cluster status", code=1)
        step(f"thebes station rm --exact '{stream}'")
    site.run("thebes produce orders x --key a", code=1)
    site.run("thebes restore shop --station orders")
    site.awaits_health()
    assert sorted(site.run("thebes consume orders --group billing 2>/dev/null").split()) == sorted([*kept, *saved])
    site.serves("orders", [*kept, *saved])


@remedy("partition_missing")
@pytest.mark.parametrize("removed, options", [
    ([2], ""), ([4], ""), pytest.param([3, 4], "--retention key", marks=pytest.mark.bulk),
    pytest.param([1], "", marks=pytest.mark.bulk), pytest.param([2, 3], "", marks=pytest.mark.bulk),
    pytest.param([2], "--retention key", marks=pytest.mark.bulk)])
def test_a_missing_partition_is_found_and_created_again_or_restored(make_site, removed, options):
    site = make_site(1, 'web { listen: "127.0.0.1:-1" }')
    site.run(f"thebes station add orders --partitions 4 {options} && thebes backup shop")
    for way in "add", "restore":
        for number in removed:
            site.run(f"thebes station rm 'orders${number}'")
        site.run("thebes produce orders x --key a", code=1)
        page = Web(site.nodes[0]).request("GET", "stations/orders/messages").json
        assert (page["partial"], page["missing_partition"]) == (True, removed[0])
        finding = site.awaits_finding("partition_missing", having=f"station orders lacks partition {removed[0]}")
        assert finding["details"] == {"first": removed[0], "last": removed[-1]}
        if way == "add":
            with site.obeys(finding["remedy"]) as step:
                step("thebes station add orders --partitions 4")
        else:
            site.run("thebes restore shop --station orders")
        site.awaits_clean_doctor()
        site.run("thebes produce orders x --key a")


@pytest.mark.bulk
@remedy("stream_unavailable", "node_not_ready")
def test_disks_that_were_put_back_without_a_label_get_the_advice_to_set_one(make_site):
    site = make_site(3)
    orders, safe = site.station("orders", "--replicas 1"), site.station("safe", "--replicas 3")
    site.holders("safe$1")
    for node in site.nodes:
        save(node)
        node.start()
        site.awaits_health()
    site.produce("safe", ["lost"])
    site.holders("safe$1")

    def start_from_copies(text):
        for node in site.nodes:
            assert node.stop() == 0
        for node in site.nodes:
            wipe(node)
            shutil.copytree(node.directory / "copy", node.store)
            label(node, text).start()

    start_from_copies(None)
    findings = site.awaits(lambda answer: "jetstream.restored" in str(answer) and answer["findings"], "the advice of a label")
    assert all("jetstream.restored" in f["remedy"] for f in findings if f["check"] in ("stream_unavailable", "node_not_ready", "store_damaged"))
    assert "station rm" not in str(findings)
    start_from_copies("a")
    site.awaits_clean_doctor("single_replica", "replica_set_aside")
    site.serves("orders", orders)
    site.serves("safe", safe)


@pytest.mark.bulk
@pytest.mark.parametrize("way", ["command", "rest"])
def test_a_station_is_removed_as_a_whole_although_a_partition_is_lost(make_site, way):
    site = make_site(3, 'web { listen: "127.0.0.1:-1" }')
    orders = site.station("orders", "--replicas 1 --partitions 3", count=9)
    site.run("thebes backup shop")
    lost = lose(site, "orders$2")
    if way == "command":
        assert "`thebes station rm 'orders$2'` removes only this partition" in site.run("thebes station rm orders")
    else:
        assert Web(site.avoid(lost)).request("DELETE", "stations/orders?accept_loss=true").status == 200
    assert not site.api("STREAM.NAMES")["streams"]
    site.run("thebes restore shop")
    site.awaits_health()
    site.serves("orders", orders)


@pytest.mark.bulk
def test_a_restore_deletes_no_station_without_a_leader_and_names_the_way_out(make_site):
    site = make_site(3)
    orders = site.station("orders", "--replicas 1")
    site.run("thebes backup shop")
    later = site.produce("orders", payloads(1, 6))
    node = lose(site, replaces=False)
    assert REMOVAL in site.run("thebes restore shop --station orders", code=1)
    node.start()
    site.awaits_health()
    assert site.read("orders") == orders + later

    lose(site)
    with site.obeys(site.run("thebes restore shop --station orders", code=1)) as step:
        step(REMOVAL)
    site.run("thebes restore shop --station orders")
    site.awaits_health()
    site.serves("orders", orders)


@pytest.mark.bulk
@pytest.mark.parametrize("replicas", [1, 2])
def test_a_node_that_returns_with_its_disk_leaves_the_restored_station_alone(make_site, replicas):
    site = make_site(3)
    orders = site.station("orders", f"--replicas {replicas}")
    site.run("thebes backup shop")
    site.produce("orders", ["given-up"])
    node = site.holders("orders$1")[0]
    site.avoid(node)
    node.kill()
    site.awaits_finding("stream_unavailable")
    site.run("thebes station rm orders")
    site.run("thebes restore shop --station orders")
    later = site.produce("orders", ["after-the-restore"])
    node.start()
    site.awaits_health()
    site.url = node.url()
    site.serves("orders", orders + later)


@pytest.mark.bulk
def test_the_disk_of_a_lost_station_is_brought_back(make_site, tmp_path):
    site = make_site(3)
    orders = site.station("orders", "--replicas 1")
    node = lose(site, replaces=False)
    shutil.copytree(node.store, tmp_path / "disk")
    site.replace_disks(node)
    until(lambda: "bring that store back" in (trouble(node) or ""), "the lost stream in /healthz", 180)
    node.kill()
    wipe(node)
    shutil.copytree(tmp_path / "disk", node.store)
    node.start()
    site.awaits_health()
    site.serves("orders", orders)


@pytest.mark.bulk
@pytest.mark.parametrize("command, replaces", [("drain", True), ("drain", False), ("remove", True)])
def test_a_drain_or_removal_names_a_lost_station_and_ends_once_that_is_removed(make_site, command, replaces):
    site = make_site(4)
    site.station("orders", "--replicas 1")
    safe = site.station("safe", "--replicas 3")
    node = lose(site, replaces=replaces)
    line = f"thebes cluster {command} {site.name(node)}"
    refusal = site.run(line, code=1)
    assert "stream orders$1 of account $G: no running node has its messages" in refusal
    with site.follows(refusal) as step:
        step(REMOVAL)
    site.run(line)
    site.serves("safe", safe)


@pytest.mark.bulk
def test_a_lost_station_does_not_hold_up_the_drain_of_another_node(make_site):
    site = make_site(3)
    site.station("orders", "--replicas 1")
    other = site.avoid(lose(site))
    assert "is empty" in site.run(f"thebes cluster drain {site.name(other)}")


@pytest.mark.bulk
@pytest.mark.parametrize("command", ["drain", "remove"])
def test_a_drain_or_removal_names_a_station_without_a_majority_and_ends_after_the_recovery(make_site, command):
    site = make_site(4)
    orders = site.station("orders", "--replicas 2")
    node = site.holders("orders$1")[0]
    site.avoid(node)
    site.replace_disks(node)
    until(lambda: "orders$1" in (trouble(node) or ""), "the return of the node to the cluster", 180)
    site.awaits_finding("stream_unavailable")
    line = f"thebes cluster {command} {site.name(node)}"
    with site.follows(site.run(line, code=1)) as step:
        step.until("thebes cluster recover", code=1, having="--accept-loss")
        step("thebes cluster recover", more="--accept-loss")
    site.run(line)
    site.serves("orders", orders)
