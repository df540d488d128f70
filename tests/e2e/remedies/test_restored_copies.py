# SPDX-License-Identifier: Apache-2.0
"""`restore --as` beside live data, and the way back from a `group reset`."""
import asyncio
import json
import re

import pytest

from remedies.printed import section
from remedies.remedy_sites import payloads, procedure
from support.harness import until
from tiering.test_tiers import events
from tiering.tier_tools import Admin, Bucket

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
COUNTS = [1, pytest.param(3, marks=pytest.mark.bulk)]


def update(site, stream, **changes):
    config = site.info(stream)["config"]
    config["metadata"].update(changes.pop("metadata", {}))
    assert "error" not in site.api(f"STREAM.UPDATE.{stream}", config | changes)


def lag(site, station, group):
    return json.loads(site.run(f"thebes group info {station} {group} --json"))["backlog"]


@procedure("backup.md", "Restoring under another name")
@pytest.mark.parametrize("count", COUNTS)
def test_a_copy_gives_purged_messages_back(make_site, count):
    site = make_site(count)
    orders = site.station("orders", f"--partitions 2 --replicas {count} --subjects 'shop.>' --by-name --group billing")
    site.attempt("thebes consume orders --group billing -n 1 --exec false")
    site.run("thebes station add failed && thebes produce orders late --delay 1h")
    site.run("thebes schedule add orders nightly tick --cron @daily")
    for stream in ("orders$1", "orders$2"):
        update(site, stream, republish={"src": ">", "dest": "seen.>"},
               metadata={"thebes.dead_letters.copy_to": "failed$1.final"})
    site.run("thebes group give-up orders billing $(thebes job ls orders --json --state retrying -n 1 | "
             "grep -o '\"ref\": *\"[0-9:]*' | grep -o '[0-9]*:[0-9]*$')")
    failed = until(lambda: site.read("failed"), "the copy of the dead letter", 60)
    backlog = lag(site, "orders", "billing")
    site.run("mkdir backups && thebes backup backups/shop && thebes station purge orders -y")

    names = {"/mnt/backups": "backups", "--number 12": ""}
    with site.obeys(section("backup.md", "Restoring under another name"), names) as step:
        printed = step("thebes restore /mnt/backups/shop --station orders --number 12 --as orders-monday")
        assert "orders-monday is a copy" in printed and "`thebes flow add put-back --from orders-monday" in printed
        for stream in ("orders-monday$1", "orders-monday$2"):
            config = site.info(stream)["config"]
            assert config["subjects"] == [f"{stream}.>"] and len(site.holders(stream)) == count
            assert "republish" not in config and config["max_age"] == 0
            assert not {"thebes.by_name", "thebes.dead_letters.copy_to"} & config["metadata"].keys()
        assert sorted(step("thebes tail orders-monday").split()) == sorted(orders)
        assert lag(site, "orders-monday", "billing") == backlog
        assert re.search(r"nightly", listed := step("thebes schedule ls orders-monday")) and "once" in listed
        assert "there already" in site.run("thebes restore backups/shop --station orders --as orders-monday")

        step("thebes flow add put-back --from orders-monday --to orders --as-log")
        until(lambda: site.read("orders") == sorted(orders), "the messages", 60)
        step("thebes dlq copy orders-monday orders --all")
        assert len(site.read("orders")) == len(orders) + 1
        step("thebes station set orders-monday --no-pause-schedules")
        step("thebes flow rm put-back")
        step("thebes station rm orders-monday")
    assert len(site.read("orders")) == len(orders) + 1 and site.read("failed") == failed


def test_a_copy_fires_nothing_until_its_schedules_are_released(make_site):
    site = make_site()
    site.run("thebes station add jobs --pause-schedules && thebes produce jobs late --delay 1s")
    site.run("thebes schedule add jobs often tick --cron '@every 1s' && thebes backup b")
    site.run("thebes station set jobs --no-pause-schedules && thebes restore b --as old")
    until(lambda: site.read("jobs").count("tick") >= 3, "firings of the original", 60, 0.2)
    assert site.read("old") == []
    site.run("thebes station set old --no-pause-schedules")
    until(lambda: {"late", "tick"} <= set(site.read("old")), "firings of the copy", 60, 0.2)


def test_a_copy_takes_no_name_that_is_in_use(make_site):
    site = make_site()
    site.run("thebes station add orders && thebes station add other && nats stream add plain --subjects p --defaults")
    site.run("thebes backup b")
    for name, why in [("other", "is taken"), ("plain", "is taken"), ("ORDERS", "another name"), ("'a b'", "--as:")]:
        refusal = site.run(f"thebes restore b --station orders --as {name}", code=1)
        assert why in refusal and "remove" not in refusal
    assert "--station" in site.run("thebes restore b --as copy", code=2)


async def test_a_copy_has_no_origin_and_pushes_to_nobody(make_site, connect):
    site = make_site()
    orders = site.station("orders", "--retention ack --group billing --no-protect")
    site.run("thebes station add replica --mirror orders && thebes station add all --sources orders")
    site.run("nats consumer add 'orders$1' pushed --target pushes --filter 'orders$1.final' --deliver all --defaults")
    site.run("thebes kv add settings && thebes kv put settings colour red")
    until(lambda: site.read("replica") == site.read("all") == orders, "the copying", 60)
    site.run("thebes backup b && thebes kv put settings colour blue && nats consumer rm 'orders$1' pushed -f")

    nc = await connect(site.nodes[0])
    pushes = await nc.subscribe("pushes")
    await nc.flush()
    for station in ("orders", "replica", "all"):
        await asyncio.to_thread(site.run, f"thebes restore b --station {station} --as {station}-old")
    site.produce("orders", ["new"])
    until(lambda: "new" in site.read("replica") and "new" in site.read("all"), "the copying", 60)
    await nc.flush()
    assert site.read("replica-old") == site.read("all-old") == orders and pushes.pending_msgs == 0
    assert sorted(site.run("thebes consume orders-old --group pushed -n 5").split()) == orders

    site.run("thebes restore b --station KV_settings --as KV_old")
    assert [site.run(f"thebes kv get {bucket} colour").strip() for bucket in ("old", "settings")] == ["red", "blue"]


@pytest.mark.bulk
def test_a_copy_and_its_original_have_their_own_objects_in_a_tier(make_site):
    site = make_site()
    admin = Admin(site.nodes[0])
    with Bucket() as bucket:
        lines = events(admin, bucket)
        site.run("thebes backup b")
        originals = set(bucket.objects)
        for ending in ("station rm old -y", "station purge old -y", "station set old --retention age --max-age 1s -y"):
            site.run("thebes station rm old -y; thebes restore b --station events --as old")
            admin.tiered(len(lines) - 700, "old$1")
            own = set(bucket.objects) - originals
            site.run(f"thebes {ending}")
            until(lambda own=own: not own & set(bucket.objects), "the deletions", 120, 0.2)
            assert originals <= set(bucket.objects)

        site.run("thebes station rm old -y && thebes restore b --station events --as old")
        admin.tiered(len(lines) - 700, "old$1")
        site.run("thebes station rm events -y")
        until(lambda: not originals & set(bucket.objects), "the deletions", 120, 0.2)
        assert admin.all("reader", "old") == lines


@pytest.mark.parametrize("count", COUNTS)
def test_a_reset_prints_and_audits_the_way_back(make_site, count):
    site = make_site(count)
    site.run(f"thebes station add orders --partitions 2 --replicas {count} --group billing")
    site.produce("orders", payloads(10))
    site.run("thebes consume orders --group billing -n 3")
    printed = site.run("thebes group reset orders billing --from new")
    back = re.findall(r"thebes group reset .* --from (\d+)", printed)
    assert len(back) == 2 and lag(site, "orders", "billing") == 0
    until(lambda: sorted(re.findall(r"previous_seq (\d+)", site.run("thebes audit"))) == sorted(back), "the audit", 60)

    site.run(" && ".join(re.findall(r"thebes group reset .*", printed)))
    assert lag(site, "orders", "billing") == 7
    previous = json.loads(site.run("thebes group reset orders billing --from first -y --json"))["previous"]
    assert [str(row["from"]) for row in previous] == back
