# SPDX-License-Identifier: Apache-2.0
"""Tiers with an encryption key."""
import json
import re

import pytest

from connectors.connector_tools import PASSWORD, WEED, Seaweed
from support.cli_run import bad
from support.harness import until
from support.key_rounds import key_ids
from support.region_sites import PASSWORD as REGION_PASSWORD
from support.region_sites import Region
from support.replicas import Nodes, wipe
from support.web_client import WEB, Web
from tiering import test_tiers
from tiering.test_tiers import KEY, SMALL, USERS, events, fill, get
from tiering.tier_tools import Admin

pytestmark = pytest.mark.thebes
bucket, start = test_tiers.bucket, test_tiers.start  # fixtures
FIRST, SECOND = "1f" * 32, "2e" * 32
PATIENT = ("--timeout", "5m")  # stretching a key is slow with sanitizers


def set_key(admin, text):
    admin("tier", "set", "cold", "--key-file", "-", *PATIENT, input=text, timeout=360)


def encrypted_events(admin, lake, *options, local="128KiB", count=3000):
    admin.tier(lake)
    set_key(admin, FIRST)
    admin("station", "add", "events", "--tier", "cold", "--local-max-bytes", local, *options)
    lines = fill(admin, count)
    admin.tiered(count // 4)
    return lines


def readable(objects, lines):
    content = b"".join(list(objects.values()))
    return [line for line in lines[::50] if line[60:100].encode() in content]


def test_objects_are_unreadable_and_outlast_every_change_of_the_key(start, bucket):
    admin = start()
    lines = events(admin, bucket, count=1000)
    for text in (FIRST, f"\ufeff{FIRST} \r\n", SECOND):
        set_key(admin, text)
        lines += fill(admin, 1000, len(lines) + 1)
        admin.tiered(len(lines) - 700)
    assert readable(bucket.objects, lines[:1000]) and not readable(bucket.objects, lines[1000:]) and len(key_ids(bucket)) == 2
    bad(admin.run("tier", "set", "cold", "--key-file", "-", input="short"), 1, "32 to 4096 bytes")
    fields = admin.json("tier", "info", "cold")["fields"]
    assert fields.pop("encrypted") and admin.api("THEBES.OBJECT.PUT.tier.cold", {"fields": {**fields, "known_keys": None}})["success"]
    assert "new objects  encrypted" in admin("tier", "info", "cold")
    assert "not encrypted" in admin.run("tier", "set", "cold", "--key-file", "")[2]
    admin.server.kill()
    admin.server.again()
    assert admin.all("all") == lines and "not encrypted" in admin("tier", "info", "cold")


@pytest.mark.bulk
def test_a_missing_key_is_no_damage_and_an_erasure_rewrites_the_object(start, bucket):
    admin = start()
    lines = encrypted_events(admin, bucket, "--no-protect")
    first = min(bucket.objects)
    intact = bucket.objects[first]
    bucket.objects[first] = intact[:60] + bytes(8) + intact[68:]
    assert get(admin, 1) == 503 and "damaged" in admin.info()["tier"]["trouble"]
    # Adding the polynomial of CRC-32C gives the id of an unknown key, and keeps the checksum.
    bucket.objects[first] = intact[:60] + (int.from_bytes(intact[60:68], "little") ^ 0x105EC76F1).to_bytes(8, "little") + intact[68:]
    assert get(admin, 1) == 503 and "intact, but the tier lacks its key" in admin.info()["tier"]["trouble"]
    bucket.objects[first] = intact
    set_key(admin, SECOND)
    assert admin.api("STREAM.MSG.DELETE.events$1", {"seq": 1})["success"]
    until(lambda: first not in bucket.objects, "the rewrite", 60)
    assert admin.all("all") == lines[1:] and len(key_ids(bucket)) == 2 and not readable(bucket.objects, lines)


@pytest.mark.bulk
@pytest.mark.release
def test_a_restore_never_writes_plain_objects(start, bucket, tmp_path):
    old, same, other = start(KEY), start(KEY), start()
    lines = encrypted_events(old, bucket)
    old("backup", tmp_path / "backup", *PATIENT)
    same("restore", tmp_path / "backup", *PATIENT)
    code, _, err = other.run("restore", tmp_path / "backup", *PATIENT)
    assert code == 0 and "`thebes tier set cold --secret-file FILE --key-file FILE`" in err
    other("tier", "set", "cold", "--secret-file", "-", input=PASSWORD)
    bad(other.run("tier", "test", "cold"), 1, "`thebes tier set cold --key-file FILE`")
    set_key(other, SECOND)
    assert "differs" not in other.run("restore", tmp_path / "backup", *PATIENT)[2]
    for admin in (same, other):
        admin.tiered(2300)
        assert admin.all("all") == lines
    assert not readable(bucket.objects, lines)


@pytest.mark.bulk
@pytest.mark.release
def test_apply_and_rest_set_the_key_and_never_show_it(make_server, bucket, tmp_path):
    admin, file = Admin(make_server(*WEB, config=SMALL + USERS, jetstream=True), "root", "secret"), tmp_path / "thebes.yaml"
    (tmp_path / "key").write_text(FIRST + "\n")

    def apply(more):
        file.write_text(f"tiers:\n  cold: {{url: 's3://lake', endpoint: 'http://127.0.0.1:{bucket.port}', {more}}}\n")
        admin("apply", "-f", file, "-y", *PATIENT)
        return admin.json("tier", "info", "cold")

    assert "encrypted" not in apply("")["fields"]
    made = apply("encryption_key: {file: key}")
    assert made["fields"]["encrypted"] and apply("encryption_key: {file: key}") == made
    file.write_text(exported := admin("export"))
    admin("apply", "-f", file, *PATIENT)
    assert "encryption_key" in exported and apply("region: eu")["fields"]["encrypted"]
    assert "encrypted" not in apply("encryption_key: none")["fields"]
    web = Web(admin.server, "root", "secret")
    assert web.put("/api/v1/tiers/cold", json={"fields": made["fields"]}).status == 400
    assert web.put("/api/v1/tiers/cold", json={"fields": {**made["fields"], "encryption_key": FIRST}}).status == 200
    shown = web.get("/api/v1/tiers/cold").json
    assert shown["fields"] == made["fields"] and FIRST not in json.dumps(shown) + exported + admin.server.log_text() + admin("audit", "--json")


@pytest.mark.bulk
async def test_a_region_copies_the_messages_without_the_key(make_server, connect, bucket):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    there, here = (Admin(region.server, "admin", REGION_PASSWORD) for region in (east, west))
    lines = encrypted_events(there, bucket)
    await west.follow(east)
    await west.promote()
    assert here.all("all") == lines and not readable(bucket.objects, lines)


class NodesWithKeys(Nodes):
    def text(self, index):
        return super().text(index) + f'\njetstream {{ key: "{str(index) * 32}" }}\n'


@pytest.mark.bulk
@pytest.mark.skipif(not WEED.exists(), reason="needs SeaweedFS")
@pytest.mark.release
def test_a_real_bucket_has_no_text_of_a_cluster_or_of_its_backup(make_server, start, tmp_path):
    nodes = NodesWithKeys(make_server, config=KEY).start()
    admin, new = Admin(nodes[0]), start(KEY)
    (tmp_path / "s3").mkdir()
    with Seaweed(tmp_path / "s3") as lake:
        lines = encrypted_events(admin, lake, "--replicas", 3, "--compression", "s2", local="2MiB", count=16000)
        nodes[2].kill()
        wipe(nodes[2])
        nodes[2].again()
        nodes.ready()

        def leads():
            admin.api("STREAM.LEADER.STEPDOWN.events$1", {"placement": {"preferred": "n2"}})
            return admin.info().get("cluster", {}).get("leader") == "n2"
        until(leads, "n2 as the leader", 60, 0.5)
        assert [get(admin, seq) for seq in (1500, 1, 3900)] == [lines[1499], lines[0], lines[3899]]
        place = ["s3://lake/saved", "--endpoint", f"http://127.0.0.1:{lake.port}", "--region", "us-east-1", "--key-file", "-"]
        how = {"input": SECOND, "env": {"AWS_ACCESS_KEY_ID": "shop", "AWS_SECRET_ACCESS_KEY": PASSWORD, "AWS_SESSION_TOKEN": ""}}
        admin("backup", *place, **how)
        new("restore", *place, *PATIENT, **how)
        new.tiered(4000)
        assert new.all("all") == lines
        objects = {name: lake.request("GET", name)[1] for name in re.findall("<Key>(.*?)</Key>", lake.request("GET")[1].decode())}
        assert {b"THEBEST1", b"THEBESB3", b"thebes-b"} <= {stored[:8] for stored in objects.values()}
        assert not readable(objects, lines) and not any(b"events" in name.encode() + stored for name, stored in objects.items())
