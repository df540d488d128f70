# SPDX-License-Identifier: Apache-2.0
"""The procedures of docs/operate/backup.md."""
import re
import secrets
import shutil

import pytest

from connectors.connector_tools import PASSWORD, Receiver
from remedies.printed import Operator, section
from remedies.remedy_sites import payloads, procedure, remedy
from support.harness import read_files, until
from support.leaf_sites import BINARIES
from support.replicas import wipe
from tiering.test_tiers import events
from tiering.tier_tools import Admin, Bucket

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
PAGE = "backup.md"
LOOPBACK = 'outbound_allow: ["127.0.0.1"]'


@procedure(PAGE, "Backup and restore", "Incremental backups and verification")
@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.bulk)])
def test_a_backup_is_made_each_night_and_restored(make_site, count):
    site, text = make_site(count), section(PAGE, "Backup and restore")
    with site.follows(text, {"/mnt/backups": "backups"}) as step:
        step("mkdir -p /mnt/backups")
        step("thebes station add orders")
        step("thebes backup /mnt/backups/shop --keep 14")
        orders = site.produce("orders", payloads(5))
        (site.directory / "backup.env").write_text(f"export THEBES_URL={site.url}\n")
        (nightly,) = re.findall(r"^30 2 \* \* \* (.*)", text, re.M)
        site.run("unset NATS_URL; " + nightly.replace("/mnt/backups", "backups"))
        step("thebes backups ls /mnt/backups/shop")
        step("thebes backups verify /mnt/backups/shop")
        site.replace_disks(*site.nodes)
        site.awaits_clean_doctor()
        step("thebes restore /mnt/backups/shop")
        site.serves("orders", orders)
        site.run("thebes station rm orders")
        step("thebes restore /mnt/backups/shop --station orders")
    with site.obeys(section(PAGE, "Incremental backups and verification")) as step:
        step("thebes backups verify", more="backups/shop")
    site.awaits_health()
    site.serves("orders", orders)


@pytest.mark.bulk
@procedure(PAGE, "Backing up to S3")
def test_a_backup_in_a_bucket_is_restored(make_site):
    site = make_site()
    orders = site.station("orders")
    with Bucket() as bucket:
        endpoint = site.env["AWS_ENDPOINT_URL"] = f"http://127.0.0.1:{bucket.port}"
        with site.follows(section(PAGE, "Backing up to S3"), {"…": "key", "https://minio.example.com:9000": endpoint}) as step:
            keys = step.filled("export AWS_ACCESS_KEY_ID=… AWS_SECRET_ACCESS_KEY=…")
            site.run(f"{keys}; " + step.filled("thebes backup s3://backups/shop --region eu-west-1"))
            site.run(f"{keys}; " + step.filled("thebes backup s3://backups/shop --endpoint https://minio.example.com:9000"))
        site.replace_disks(site.nodes[0])
        assert "backup 2 " in site.run(f"{keys}; thebes restore s3://backups/shop")
    site.awaits_clean_doctor()
    site.serves("orders", orders)


def backup_bytes(site):
    return sum(read_files(site.directory / "shop", lambda path: path.stat().st_size).values())


@pytest.mark.bulk
@procedure(PAGE, "Failed backups and backup retention")
def test_a_full_backup_drops_the_files_with_a_removed_message(make_site):
    site = make_site()
    site.station("orders", "--no-protect", count=0)
    orders = site.produce("orders", ["before", secrets.token_hex(20_000), "behind"])
    site.run("thebes backup shop")
    assert backup_bytes(site) > 20_000
    assert site.api("STREAM.MSG.DELETE.orders$1", {"seq": site.info("orders$1")["state"]["first_seq"] + 1})["success"]
    (options,) = re.findall(r"run a backup with `(.*?)`", section(PAGE, "Failed backups and backup retention"))
    site.run(f"thebes backup shop {options}")
    assert backup_bytes(site) < 20_000
    site.run("thebes station rm orders && thebes restore shop")
    site.awaits_clean_doctor()
    site.serves("orders", orders[:1] + orders[2:])


@pytest.mark.bulk
@procedure(PAGE, "Restoring a backup")
def test_a_restored_flow_continues_when_it_is_resumed(make_site):
    site = make_site()
    orders = site.station("orders")
    site.run("thebes station add copy && thebes flow add f --from orders --to copy")
    site.produce("orders", ["last"])
    until(lambda: "last" in site.read("copy"), "the flow", 180)
    copied = site.read("copy")
    site.run("thebes backup shop")
    site.replace_disks(site.nodes[0])
    site.run("thebes restore shop")
    site.serves("orders", [*orders, "last"])
    with site.obeys(section(PAGE, "Restoring a backup")) as step:
        step("thebes flow resume", more="f")
    until(lambda: site.read("copy") == sorted([*copied, "new"]), "the new message in the target", 180)
    site.awaits_clean_doctor()


@pytest.mark.bulk
@procedure(PAGE, "Restoring a station that has flows or mirrors")
def test_a_restored_station_stops_keeping_messages_for_a_copy_that_is_gone(make_site):
    site = make_site()
    site.run("thebes station add jobs --retention ack --no-needs-group && thebes station add copy --mirror jobs")
    until(lambda: site.info("jobs$1")["state"]["consumer_count"], "the group of the mirror", 180)
    site.produce("jobs", ["copied"])
    until(lambda: site.read("copy") == ["copied"], "the copy", 180)
    site.run("thebes backup shop")
    site.replace_disks(site.nodes[0])
    assert "`thebes group rm`" in site.run("thebes restore shop --station jobs")
    (group,) = re.findall(r"JS_MIRROR_\S+", site.run("thebes group ls jobs"))
    with site.obeys(section(PAGE, "Restoring a station that has flows or mirrors")) as step:
        step("thebes group rm", more=f"jobs '{group}'")
        assert site.info("jobs$1")["state"]["consumer_count"] == 0

        site.run("thebes station add in && thebes station add out && thebes flow add f --from in --to out")
        site.run("thebes backup later")
        for station, command, more in (("out", "thebes flow set", "f --start 1 -y"),
                                       ("in", "thebes flow resume", "f --accept-loss")):
            site.run(f"thebes station rm {station} -y && thebes restore later --station {station}")
            assert "was restored" in step("thebes flow info", more="f")
            step(command, more=more)
            site.produce("in", [station])
            until(lambda station=station: station in site.read("out"), "the flow", 180)
    site.awaits_clean_doctor()


@pytest.mark.bulk
@procedure(PAGE, "Monitoring backups")
def test_the_last_backup_is_shown_and_a_missing_one_fires_an_alert(make_site):
    site = make_site(1, LOOPBACK)
    site.station("orders")
    with Receiver() as slack, site.obeys(section(PAGE, "Monitoring backups"), {"26h": "1s"}) as step:
        (site.directory / "slack-url.txt").write_text(slack.url)
        site.run("thebes backup shop")
        assert "shop" in step("thebes backups status")
        step("thebes alert add backups --on backup --backup-age 26h --slack @slack-url.txt", more="--interval 100ms")
        until(lambda: slack.accepted, "the alert", 180)


@pytest.mark.bulk
@remedy("secret_missing")
@procedure(PAGE, "Users, owners and secrets")
def test_a_restored_connector_gets_its_secret_and_a_removed_user_is_added_again(make_site):
    site = make_site(1, LOOPBACK + "\nauthorization { users: [{user: root, password: p}] }")
    site.url = site.nodes[0].url("root", "p")
    (site.directory / "secret").write_text(PASSWORD)
    site.run("thebes user add ann <secret")
    site.run("thebes connector add cache redis://127.0.0.1:1 --secret-file secret && thebes backup shop")
    site.replace_disks(site.nodes[0])
    assert "`thebes connector set cache --secret-file FILE`" in site.run("thebes restore shop")
    assert "`thebes connector set cache --secret-file FILE`" in site.awaits_finding("secret_missing", "warning")["remedy"]
    with site.obeys(section(PAGE, "Users, owners and secrets")) as step:
        step("thebes connector set", more="cache --secret-file secret")
        assert "skipped" in site.run("thebes user rm ann && thebes restore shop")
        step("thebes user add", more="ann <secret")
    assert "has no secrets" in site.run("thebes backup shop")
    site.awaits_clean_doctor()


@pytest.mark.bulk
@procedure(PAGE, "Backups of tiered storage")
def test_a_restored_station_moves_to_its_tier_once_that_has_its_key(make_site):
    site = make_site()
    admin = Admin(site.nodes[0])
    with Bucket() as bucket:
        lines = events(admin, bucket, count=1500)
        site.run("thebes backup shop")
        site.replace_disks(site.nodes[0])
        assert "`thebes tier set cold --secret-file FILE`" in site.run("thebes restore shop")
        (site.directory / "secret").write_text(PASSWORD)
        with site.obeys(section(PAGE, "Backups of tiered storage")) as step:
            step("thebes tier set", more="cold --secret-file secret")
        admin.tiered(800)
        site.awaits_clean_doctor()
        assert admin.all("all") == lines


def add_orders(operator):
    operator.run("nats stream add ORDERS --subjects orders --defaults && nats consumer add ORDERS billing --pull --defaults")
    for line in payloads(3):
        operator.run(f"nats request orders '{line}'")


@pytest.mark.bulk
@procedure(PAGE, "Backing up a single stream")
def test_one_stream_is_saved_and_restored_with_the_nats_command(make_site):
    site = make_site()
    add_orders(site)
    with site.follows(section(PAGE, "Backing up a single stream")) as step:
        step("nats stream backup ORDERS ./orders --consumers")
        site.replace_disks(site.nodes[0])
        step("nats stream restore ./orders")
    site.awaits_clean_doctor()
    assert site.info("ORDERS")["state"]["consumer_count"] == 1
    site.serves("ORDERS", payloads(3))


@pytest.mark.bulk
@procedure(PAGE, "Backing up all streams with the nats command")
def test_all_streams_are_saved_and_restored_with_the_nats_command(make_site):
    site = make_site()
    add_orders(site)
    with site.follows(section(PAGE, "Backing up all streams with the nats command")) as step:
        step("nats backup account ./streams --force")
        site.replace_disks(site.nodes[0])
        step("nats backup restore account ./streams")
    assert site.info("ORDERS")["state"]["consumer_count"] == 1
    site.serves("ORDERS", payloads(3))


@pytest.mark.bulk
@procedure(PAGE, "Migrating from nats-server with a backup")
def test_a_stream_moves_from_nats_server(make_site, make_server):
    site, old = make_site(), make_server(jetstream=True, binary=BINARIES["nats"])
    add_orders(Operator(site.directory, old.url()))
    with site.follows(section(PAGE, "Migrating from nats-server with a backup"), {"nats://OLD": old.url(), "nats://NEW": site.url}) as step:
        step("nats --server nats://OLD stream backup ORDERS ./orders --consumers")
        step("nats --server nats://NEW stream restore ./orders")
    site.awaits_clean_doctor()
    assert site.info("ORDERS")["state"]["consumer_count"] == 1
    site.serves("ORDERS", payloads(3))


@pytest.mark.bulk
@procedure(PAGE, "Volume snapshots and file-level copies")
def test_the_copy_of_a_stopped_store_is_checked_and_put_back(make_site, tmp_path):
    site = make_site()
    node, orders = site.nodes[0], site.station("orders")
    assert node.stop() == 0
    shutil.copytree(node.store, tmp_path / "copy", ignore=shutil.ignore_patterns("lock"))
    with site.obeys(section(PAGE, "Volume snapshots and file-level copies")) as step:
        step("thebes check", more=tmp_path / "copy")
    wipe(node)
    shutil.copytree(tmp_path / "copy", node.store)
    node.start()
    site.awaits_clean_doctor()
    site.serves("orders", orders)


@pytest.mark.parametrize("option", ["", pytest.param("--skip-sequences 1000", marks=pytest.mark.bulk)])
def test_a_restore_can_be_repeated_although_the_last_message_was_deleted_before_the_backup(make_site, option):
    site = make_site()

    def fill():
        orders = site.station("orders", "--no-protect")
        assert site.api("STREAM.MSG.DELETE.orders$1", {"seq": site.info("orders$1")["state"]["last_seq"]})["success"]
        return orders[:-1]

    orders = fill()
    site.run("thebes backup shop && thebes station rm orders")
    assert "1 restored" in site.run(f"thebes restore shop {option}")
    assert "1 there already" in site.run(f"thebes restore shop {option}")
    site.serves("orders", orders)
    assert "1 there already" in site.run(f"thebes restore shop {option}")
    site.run("thebes station rm orders")
    fill()
    assert "with other messages" in site.run(f"thebes restore shop {option}", code=1)
