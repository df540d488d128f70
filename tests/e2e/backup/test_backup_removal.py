# SPDX-License-Identifier: Apache-2.0
"""A run of `thebes backup` removes or replaces no backup that may still be needed."""
import pytest

from backup import test_whole_backup
from backup.test_whole_backup import SMALL, Admin, flip_bit, texts
from support.cli_run import bad, good, thebes
from tiering.tier_tools import Bucket

pytestmark = [pytest.mark.thebes, pytest.mark.bulk]
start = test_whole_backup.start  # a fixture
AWS = {"AWS_ACCESS_KEY_ID": "shop", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_SESSION_TOKEN": ""}


class Objects(dict):
    """Calls `on_get` with the key before each read, which fails if that returns true."""

    def get(self, key):
        return None if self.on_get(key) else super().get(key)

    def on_get(self, _key):
        return False


@pytest.fixture
def bucket():
    with Bucket() as made:
        made.objects = Objects()
        made.place = "s3://lake/shop", "--endpoint", f"http://127.0.0.1:{made.port}"
        yield made


def test_a_backup_that_cannot_be_read_for_a_while_stays(start, bucket):
    old, new = start(), start()
    old.produce("jobs", range(10))
    old("backup", *bucket.place, env=AWS)
    bucket.objects.on_get = lambda key: key.endswith("backups/00000001")
    code, _, err = new.run("backup", *bucket.place, "--keep", 1, env=AWS)
    assert code == 0 and "old backups stay" in err
    del bucket.objects.on_get
    new("restore", *bucket.place, "--number", 1, env=AWS)
    assert new.all("jobs") == texts(0, 10)


def test_a_backup_of_a_later_format_stays(start, tmp_path):
    admin, first = start(), tmp_path / "place/backups/00000001"
    admin.produce("jobs", range(10))
    admin("backup", tmp_path / "place")
    first.write_bytes(first.read_bytes().replace(b"thebes-backup 1", b"thebes-backup 9"))
    code, _, err = admin.run("backup", tmp_path / "place", "--keep", 1)
    assert code == 0 and "old backups stay" in err and first.exists()


def test_a_manifest_that_cannot_be_listed_is_not_overwritten(start, tmp_path):
    admin, first = start(), tmp_path / "place/backups/00000001"
    admin("backup", tmp_path / "place")
    first.unlink()
    first.symlink_to(first)  # an error that root gets too
    bad(admin.run("backup", tmp_path / "place"), 1, "cannot be listed")
    assert first.is_symlink()


def test_a_stream_that_was_created_again_does_not_replace_the_backup_of_a_lost_store(start, tmp_path):
    old, new, place = start(), start(), tmp_path / "place"
    old.produce("orders", range(10))
    old.produce("settings", range(2))
    old("backup", place)
    new.produce("settings", range(2))
    code, _, err = new.run("backup", place, "--keep", 1)
    assert code == 0 and "backup 1 stays" in err
    new("restore", place, "--number", 1, "--station", "orders")
    assert new.all("orders") == texts(0, 10)


def test_a_damaged_manifest_does_not_open_the_location_to_another_account(make_server, tmp_path):
    accounts = ", ".join(f"{name}: {{jetstream: true, users: [{{user: {name}, password: secret}}]}}" for name in "ab")
    server, place = make_server(config=SMALL + f"accounts {{ {accounts} }}", jetstream=True), tmp_path / "place"
    for _ in range(2):
        Admin(server, "a", "secret")("backup", place)
    flip_bit(place / "backups/00000002")
    code, _, err = Admin(server, "b", "secret").run("backup", place, "--keep", 1)
    assert code == 1 and "of account a" in err
    good(thebes("backups", "verify", place, "--number", 1))


def test_a_backup_without_users_does_not_replace_one_with_them(make_server, tmp_path):
    users = "authorization { users: [{user: root, password: secret}, {user: guest, password: secret}] }, no_auth_user: guest"
    server, place = make_server(config=SMALL + users, jetstream=True), tmp_path / "place"
    root = Admin(server, "root", "secret")
    root("user", "add", "ann", input="ann's password")
    root("backup", place)
    code, _, err = Admin(server).run("backup", place, "--keep", 1)
    assert code == 0 and "backup 1 stays, because the newest one lacks" in err, err
    assert root.json("backup", place, "--keep", 1)["removed_backups"] == 2


@pytest.mark.parametrize("others", [1, 2])
def test_the_slower_of_two_runs_in_a_bucket_fails(start, bucket, others):
    admin = start()
    admin.produce("jobs", range(10))
    admin("backup", *bucket.place, env=AWS)
    made = {}

    def overtake(key):
        if "/data/" in key:
            del bucket.objects.on_get
            for _ in range(others):
                admin("backup", *bucket.place, env=AWS)
            made.update(bucket.objects)
    bucket.objects.on_get = overtake
    code, _, err = admin.run("backup", *bucket.place, "--keep", 1, env=AWS)
    assert code == 1 and "another backup was written" in err and made.items() <= bucket.objects.items()


def test_incomplete_backups_do_not_count_as_kept(make_server, tmp_path):
    users = ", ".join(f'{{user: {name}, password: secret, permissions {{ publish {{ deny: "{denied}" }} }} }}'
                      for name, denied in [("whole", "other"), ("partial", "$JS.API.STREAM.INFO.>")])
    server, place = make_server(config=SMALL + f"authorization {{ users: [{users}] }}", jetstream=True), tmp_path / "place"
    whole = Admin(server, "whole", "secret")
    whole.produce("jobs", range(10))
    whole("backup", place)
    code, _, err = Admin(server, "partial", "secret").run("backup", place)
    assert code == 1 and "the backup lacks 1 stream" in err, err
    assert [whole.json("backup", place, "--keep", 2)["removed_backups"] for _ in range(2)] == [0, 2]
