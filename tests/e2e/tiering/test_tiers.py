# SPDX-License-Identifier: Apache-2.0
"""Stations with a tier, against a bucket that fails on demand. test_tier_volume.py has a real S3 server."""
import base64
import json
import random
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from connectors.connector_tools import PASSWORD, Receiver
from support.cli_run import bad
from support.harness import nth_seq, until
from support.replicas import Nodes, wipe
from support.web_client import WEB, Web
from tiering.tier_tools import Admin, Bucket

pytestmark = pytest.mark.thebes
SMALL = 'journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\nhttp: "127.0.0.1:-1"\n'
USERS = "authorization { users: [{user: root, password: secret}] }\n"
KEY = 'backup_key: "0123456789abcdef0123456789abcdef"\n'


@pytest.fixture
def bucket():
    with Bucket() as made:
        yield made


@pytest.fixture
def start(make_server):
    return lambda config="", **how: Admin(make_server(config=SMALL + config, jetstream=True, **how))


def fill(admin, count, first=1, station="events"):
    """The payloads hardly compress, so they fill segments and objects."""
    lines = [f"{n}-{base64.b64encode(random.Random(n).randbytes(150)).decode()}" for n in range(first, first + count)]
    admin.produce(station, lines)
    return lines


def get(admin, number):
    answer = admin.api("STREAM.MSG.GET.events$1", {"seq": nth_seq(number)})
    return base64.b64decode(answer["message"]["data"]).decode() if "message" in answer else answer["error"]["code"]


def events(admin, bucket, *options, count=3000):
    admin.tier(bucket)
    admin("station", "add", "events", "--no-protect", "--tier", "cold", "--local-max-bytes", "128KiB", *options)
    lines = fill(admin, count)
    admin.tiered(count - 700)
    return lines


def test_old_messages_move_to_the_bucket_and_are_read_and_erased_there(start, bucket):
    admin = start()
    lines = events(admin, bucket)
    assert admin.info()["state"]["messages"] == 3000 and admin.info()["config"]["max_age"] == 0
    assert admin.all("before") == lines
    admin.server.kill()
    admin.server.again()
    assert [get(admin, number) for number in (1, 1500, 3000)] == [lines[0], lines[1499], lines[2999]]
    assert admin("tail", "events", "-n", 2990).split() == lines[10:]

    secret = lines[99][60:100]
    assert bucket.has(secret)
    assert admin.api("STREAM.MSG.DELETE.events$1", {"seq": nth_seq(100)})["success"]
    until(lambda: not bucket.has(secret), "the rewrite of the object", 60)
    assert admin.all("after") == lines[:99] + lines[100:] and get(admin, 100) == 404

    assert admin.api("STREAM.PURGE.events$1", {"seq": nth_seq(2001)})["purged"] == 1999
    until(lambda: not bucket.has(lines[1499][60:100]) and len(bucket.objects) == admin.info()["tier"]["objects"], "the deletion of objects", 60, 0.1)
    assert admin.all("purged") == lines[2000:]


def test_nothing_is_lost_while_the_bucket_is_down(start, bucket):
    admin = start()
    lines = events(admin, bucket, "--retention", "messages", "--max-msgs", 4000)
    admin.server.stop()
    bucket.is_down = True
    admin.server.again()
    tiered = admin.info()["tier"]["uploaded_seq"]
    lines += fill(admin, 2000, 3001)  # retention cannot read the oldest messages, and holds no publish back
    until(lambda: "503" in admin.info()["tier"].get("trouble", ""), "the report")
    assert admin.info()["tier"]["tiered_seq"] <= tiered
    assert (get(admin, 1500), get(admin, tiered + 1)) == (503, lines[tiered])
    assert "trouble: " in admin("tier", "info", "cold") and "trouble: " in admin("station", "info", "events")
    bad(admin.run("tier", "test", "cold"), 1, "writing: HTTP status 503")
    with urllib.request.urlopen(f"{admin.server.monitoring}/metrics") as page:
        assert [line[-2:] for line in page.read().decode().splitlines() if line.startswith("thebes_stream_tier_failing{")] == [" 1"]
    bucket.is_down = False
    admin.tiered(4300)
    until(lambda: admin.info()["state"]["messages"] == 4000, "retention")
    assert admin.all("all") == lines[1000:]


def test_a_bucket_with_versioning_fails_the_test_and_is_logged(start: Any, bucket: Bucket) -> None:
    admin = start()
    version, none = {"x-amz-version-id": "3HL4kqtJ"}, {"x-amz-version-id": "null"}
    marker = {"x-amz-delete-marker": "true"}
    admin.tier(bucket, "other")
    for put, delete in (none, marker | none), ({}, marker | version), (version, version):  # these delete for good
        bucket.version_headers = {"PUT": put, "DELETE": delete}
        assert "works" in admin("tier", "test", "other")

    bucket.version_headers = {"PUT": version, "DELETE": marker | version}
    events(admin, bucket)
    bad(admin.run("tier", "test", "cold"), 1, "deleting: the bucket has versioning")
    admin("station", "purge", "events", "-y")
    until(lambda: "the bucket has versioning" in admin.server.log_text(), "the warning", 60)


def test_a_missing_object_is_named_to_its_readers_until_it_is_purged(start, bucket):
    admin = start()
    events(admin, bucket, "--group", "workers")
    del bucket.objects[min(bucket.objects)]
    with ThreadPoolExecutor() as pool:  # both wait for their timeout, which also limits the steps that must succeed
        consume = pool.submit(admin.run, "consume", "events", "--group", "workers", "--timeout", "4s")
        tail = pool.submit(admin.run, "tail", "events", "-n", 3000, "--timeout", "4s")
    bad(consume.result(), 1, "its tier may not answer: see `thebes station info events`")
    bad(tail.result(), 1, "station events")
    until(lambda: "fails at reading: sequences 1 to" in admin("group", "info", "events", "workers"), "the finding")
    assert admin.api("STREAM.PURGE.events$1", {"seq": 1024})["purged"] == 1023
    until(lambda: "trouble" not in admin.info()["tier"], "the end of the trouble", 30, 0.1)
    assert "the former one was" in admin.run("tier", "set", "cold", "--endpoint", f"http://localhost:{bucket.port}")[2]


def test_a_flow_waits_for_a_missing_object_and_continues_when_it_is_back(start, bucket):
    admin = start()
    events(admin, bucket)
    admin("station", "add", "copies")
    key = min(bucket.objects)
    lost = bucket.objects.pop(key)
    admin("flow", "add", "copy", "--from", "events", "--to", "copies", "--start", "first")
    until(lambda: admin.json("flow", "info", "copy")["state"] == "waiting", "the state", 60, 0.2)
    trouble = admin.json("flow", "info", "copy")["trouble"]
    assert "of stream events$1 from the tier" in trouble and "`thebes tier test cold`" in trouble
    assert "waiting" in admin("flow", "ls")
    until(lambda: "flow copy waits" in admin.run("doctor", "--stuck-after", "1s")[1], "the finding", 60, 0.2)
    bucket.objects[key] = lost
    until(lambda: admin.info("copies$1")["state"]["messages"] == 3000, "the copies", 60, 0.2)
    assert admin.json("flow", "info", "copy")["state"] == "running"


@pytest.mark.bulk
def test_the_removal_of_a_tier_waits_out_a_short_outage(start, bucket):
    admin = start()
    events(admin, bucket)
    bucket.is_down = True
    admin("station", "rm", "events", "-y")
    until(lambda: "cannot be deleted yet" in admin.server.log_text(), "the first failure")
    assert admin.api("THEBES.OBJECT.DELETE.tier.cold")["error"]["err_code"] == 15822
    bucket.is_down = False
    admin("tier", "rm", "cold", "-y")
    assert not bucket.objects


def test_a_restore_uses_the_tier_that_was_added_for_it(start, bucket, tmp_path):
    old, new = start(), start()
    lines = events(old, bucket)
    old("backup", tmp_path / "backup")
    with Bucket() as other:
        new.tier(other)
        new("restore", tmp_path / "backup")
        new.tiered(2300)
        assert other.objects and new.all("all") == lines


def test_settings_and_rights_are_checked(make_server, bucket):
    root = Admin(make_server(*WEB, config=SMALL + USERS, jetstream=True), "root", "secret")
    bad(root.run("station", "add", "events", "--tier", "cold"), 1, "there is no tier cold")
    for url, endpoint, why in [("s3://lake/../x", "http://127.0.0.1", "prefix"), ("lake", "http://127.0.0.1", "s3://BUCKET"), ("s3://lake", "http://127.0.0.1/x", "endpoint")]:
        bad(root.run("tier", "add", "cold", url, "--endpoint", endpoint), 1, why)
    root.tier(bucket)
    bad(root.run("tier", "test", "cold"), 1, "outbound_allow")
    assert not bucket.keys
    for options in (["--retention", "ack"], ["--retention", "key"], ["--storage", "memory"]):
        bad(root.run("station", "add", "events", "--tier", "cold", *options), 1, "a tier is not possible")
    bad(root.run("station", "add", "events", "--local-max-age", "1h"), 1, "need a tier")
    root("station", "add", "events")
    root("station", "set", "events", "--tier", "cold", "--local-max-age", "10m")
    bad(root.run("station", "set", "events", "--tier", ""), 1, "cannot be changed or removed")
    bad(root.run("tier", "rm", "cold", "-y"), 1, "uses tier cold")

    web = Web(root.server, "root", "secret")
    shown = web.get("/api/v1/tiers/cold").json
    assert shown["secrets"] == ["secret"] and [row["stream"] for row in shown["streams"]] == ["events$1"]
    exported = root("export")
    assert "tier: cold" in exported and "local_max_age: 10m" in exported and "s3://lake/thebes" in exported
    assert PASSWORD not in json.dumps(shown) + json.dumps(web.get("/api/v1/tiers").json) + exported + root.server.log_text()
    root("tier", "set", "cold", "--endpoint", f"http://127.0.0.1:{root.server.port}")
    assert root.json("tier", "info", "cold")["secrets"] == []

    root("user", "add", "ann", input="password-1")
    for words in (["tier", "ls"], ["tier", "info", "cold"], ["tier", "test", "cold"], ["tier", "rm", "cold", "-y"]):
        bad(Admin(root.server, "ann", "password-1").run(*words), 1, "management user")


@pytest.mark.parametrize("source", ["environment", "file"])
def test_the_operators_credentials_go_only_to_the_operators_bucket(make_server, bucket, tmp_path, source):
    (tmp_path / "keys").write_text("[other]\naws_access_key_id = other\n[default]\naws_access_key_id = operator\naws_secret_access_key = s\n")
    keys = f'credentials_file: "{tmp_path}/keys"' if source == "file" else "access_key: $KEY_ID, secret_key: $KEY_SECRET"
    config = f'{SMALL}tiering {{ endpoint: "http://127.0.0.1:{bucket.port}", buckets: [lake], {keys} }}'
    admin = Admin(make_server(config=config, jetstream=True, env={"KEY_ID": "operator", "KEY_SECRET": "s"}))
    with Bucket() as own:
        for name, url, to in [("covered", "s3://lake/a", bucket), ("elsewhere", "s3://lake/a", own), ("payroll", "s3://payroll", bucket)]:
            admin("tier", "add", name, url, "--endpoint", f"http://127.0.0.1:{to.port}")
            admin("tier", "test", name)
        assert (bucket.keys, own.keys) == (["operator"] * 4 + [""] * 4, [""] * 4)


def test_apply_creates_a_tier_before_its_station(start, bucket, tmp_path):
    admin, file = start(), tmp_path / "thebes.yaml"
    file.write_text(f"stations:\n  events: {{tier: cold, local_max_bytes: 1MiB}}\ntiers:\n  cold: {{url: 's3://lake', endpoint: 'http://127.0.0.1:{bucket.port}'}}\n")
    admin("apply", "-f", file)
    config = admin.info()["config"]
    assert (config["metadata"]["thebes.tier"], config["max_age"]) == ("cold", 0)
    exported = admin("export")
    admin("apply", "-f", file)
    assert admin("export") == exported


@pytest.mark.bulk
def test_a_restore_copies_the_messages_and_its_removal_leaves_the_original(start, bucket, tmp_path):
    old, trial, other = start(KEY), start(KEY), start()
    lines = events(old, bucket)
    old("backup", tmp_path / "backup")
    lines += fill(old, 1000, 3001)
    old.tiered(3300)
    assert old.json("backup", tmp_path / "backup")["messages"] == 4000
    trial("restore", tmp_path / "backup", "--station", "events")
    trial.tiered(3300)
    assert trial.all("all") == lines and len({key.split("/")[1] for key in bucket.objects}) == 2
    trial("station", "rm", "events", "-y")
    trial("tier", "rm", "cold", "-y")
    assert len({key.split("/")[1] for key in bucket.objects}) == 1 and old.all("all") == lines

    bucket.objects.clear()
    assert "without its secrets" in other.run("restore", tmp_path / "backup")[2]
    assert other.all("new") == lines
    until(lambda: "--secret-file FILE" in other.info()["tier"].get("trouble", ""), "the report")
    other("tier", "set", "cold", "--secret-file", "-", input=PASSWORD)
    other.tiered(3300)


@pytest.mark.bulk
def test_age_moves_messages_and_removes_them(start, bucket):
    admin = start()
    admin.tier(bucket)
    admin("station", "add", "events", "--tier", "cold", "--local-max-age", "1s", "--max-age", "1h")
    lines = fill(admin, 2500)
    admin.tiered(2500)
    assert admin.all("all") == lines
    admin("station", "set", "events", "--max-age", "1s", "-y")
    until(lambda: admin.info()["state"]["messages"] == 0 and not bucket.objects, "retention", 60, 0.1)


@pytest.mark.bulk
def test_a_dead_letter_keeps_its_message_in_the_bucket(start, bucket):
    admin = start()
    lines = events(admin, bucket)
    admin("group", "add", "events", "workers", "--max-deliveries", 1)
    admin.run("consume", "events", "--group", "workers", "--count", 1, "--exec", "false")
    until(lambda: admin.info()["state"].get("num_dead_letters"), "the dead letter", 60, 0.1)
    admin.api("STREAM.PURGE.events$1")
    until(lambda: len(bucket.objects) == 1, "the deletion of the other objects", 60)
    admin.server.kill()
    admin.server.again()
    assert lines[0] in admin("dls", "show", "events", 1)
    admin("dls", "rm", "events", 1, "-y")
    until(lambda: not bucket.objects, "the deletion of the last object", 60)


@pytest.mark.bulk
def test_a_damaged_object_is_reported_and_never_skipped(start, bucket):
    admin = start()
    lines = events(admin, bucket)
    first = min(bucket.objects)
    intact = bucket.objects[first]
    bucket.objects[first] = intact[:-50] + bytes([intact[-50] ^ 1]) + intact[-49:]
    with Receiver() as hook:
        admin("alert", "add", "tiers", "--on", "tier", "--webhook", hook.url, "--interval", "1s")
        assert get(admin, 1) == 503 and get(admin, 1000) == lines[999]
        assert "damaged" in admin.info()["tier"]["trouble"]
        until(lambda: get(admin, 1) == 503 and hook.accepted, "the alert", 90)
        assert "tier_failing" in admin.run("doctor", "--json")[1]
    bucket.objects[first] = intact
    assert admin.all("all") == lines


@pytest.mark.bulk
def test_the_missing_end_of_an_object_is_reported(start, bucket):
    admin = start()
    admin.tier(bucket)
    admin("station", "add", "events", "--tier", "cold", "--local-max-bytes", "4MiB")
    lines = fill(admin, 30000)
    admin.tiered(4000)
    first = min(bucket.objects)
    assert len(bucket.objects[first]) > 700_000
    bucket.objects[first] = bucket.objects[first][:300_000]
    assert get(admin, 3000) == 503 and get(admin, 1) == lines[0]


@pytest.mark.bulk
def test_an_empty_node_gets_the_manifest_and_leads(make_server, bucket):
    nodes = Nodes(make_server).start()
    admin = Admin(nodes[0])
    lines = events(admin, bucket, "--replicas", 3, count=30000)
    nodes[2].kill()
    wipe(nodes[2])
    nodes[2].again()
    nodes.ready()

    def leads():
        admin.api("STREAM.LEADER.STEPDOWN.events$1", {"placement": {"preferred": "n2"}})
        return admin.info().get("cluster", {}).get("leader") == "n2"
    until(leads, "n2 as the leader", 60, 0.5)
    assert admin.all("all") == lines
    assert admin.json("tier", "info", "cold")["streams"][0]["tiered_seq"] >= 29300
