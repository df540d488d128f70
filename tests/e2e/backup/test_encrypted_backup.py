# SPDX-License-Identifier: Apache-2.0
"""Backups with --key-file."""
import hashlib
import re
import shutil

import pytest

from support.cli_run import bad, good, thebes
from tiering.test_tiers import SMALL, USERS, fill
from tiering.tier_tools import Admin

pytestmark = pytest.mark.thebes
KEY = "5f1c9b7e3a8d2046c1e7f9b3d5a80264\n9e4b7a1d0c3f6285\n"
STATION = "q7zk4wj9xv"


@pytest.fixture
def start(make_server):
    return lambda config="": Admin(make_server(config=SMALL + USERS + config, jetstream=True), "root", "secret")


@pytest.fixture
def key(tmp_path):
    (tmp_path / "key").write_text(KEY)
    return "--key-file", tmp_path / "key"


def files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def save(admin, place, *key):
    admin("station", "add", STATION)
    lines = fill(admin, 200, station=STATION)
    admin("backup", place, *key)
    return lines


def test_the_backup_of_an_encrypted_store_needs_a_key_or_the_option(start, tmp_path):
    root = start(f'jetstream {{ key: "{"s" * 32}" }}')
    root("schema", "add", "h3yq8ncu5t", "-", "--type", "json", input="{}")
    root("station", "add", STATION)
    root("produce", STATION, "1")
    root("user", "add", "plain", input="a password")
    for name, admin in (("root", root), ("plain", Admin(root.server, "plain", "a password"))):
        bad(admin.run("backup", tmp_path / name), 1, "no backup is made", "--key-file", "--unencrypted")
        assert not any(files(tmp_path / name).values())
        assert admin.json("backup", tmp_path / name, "--unencrypted")["messages"] == 1


def test_no_file_has_the_text_and_only_the_key_restores(start, tmp_path, key):
    old, new, place = start(f'jetstream {{ key: "{"s" * 32}" }}'), start(), tmp_path / "backup"
    old("schema", "add", "h3yq8ncu5t", "-", "--type", "json", input="{}")
    lines = save(old, place, *key) + fill(old, 1, 201, STATION)
    second = old.json("backup", place, *key, "--keep", 1)
    assert second["encrypted"] and second["removed_backups"] == 1 and second["written_bytes"] < second["bytes"] / 4
    old("backup", tmp_path / "plain", "--unencrypted")
    saved = files(place)
    assert not any(re.fullmatch(r"\d{8}|[0-9a-f]{64}", path.name) for path in saved), "these are the names of a plain backup"
    for text in (lines[0][60:100], lines[-1][60:100], STATION, "h3yq8ncu5t"):
        assert text.encode() in b"".join(files(tmp_path / "plain").values()) and text.encode() not in b"".join(saved.values())

    for admin, words in ((new, ["restore", place]), (old, ["backup", place, "--keep", 1])):
        bad(admin.run(*words), 1, "is encrypted", "--key-file")
        bad(admin.run(*words, "--key-file", "-", input="w" * 32), 1, "the key is wrong")
    assert files(place) == saved and not new.api("STREAM.NAMES")["streams"] and "h3yq8ncu5t" not in new("schema", "ls")
    new("restore", place, *key)
    assert new.all("all", STATION) == lines


@pytest.mark.bulk
def test_key_files_as_editors_save_them(start, tmp_path, key):
    admin, place = start(), tmp_path / "backup"
    save(admin, place, *key)
    for text in (KEY.strip(), "\ufeff" + KEY.replace("\n", "\r\n"), f" {KEY} \n\n", KEY.replace("\n", "")):
        good(thebes("backups", "verify", place, "--key-file", "-", input=text))
    bad(thebes("backups", "ls", place, "--key-file", "-", input=KEY.split()[0]), 1, "the key is wrong")
    for content in (b"", b" \n", KEY.encode("utf-16"), b"x" * 5000):
        key[1].write_bytes(content)
        assert admin.run("backup", tmp_path / "none", *key)[0] == 1
    for path in ("", tmp_path, tmp_path / "missing"):
        assert admin.run("backup", tmp_path / "none", "--key-file", path)[0] == 1
    assert not (tmp_path / "none").exists()
    key[1].write_text("short pass phrase")
    admin("backup", tmp_path / "short", *key)
    good(thebes("backups", "verify", tmp_path / "short", *key))


@pytest.mark.bulk
def test_a_cut_swapped_or_changed_file_is_noticed(start, tmp_path, key):
    admin, place = start(), tmp_path / "backup"
    save(admin, place, *key)
    admin("backup", tmp_path / "plain")
    data, manifest = files(place / "data"), place / "backups/00000001.encrypted"

    def refused(path, content, reason):
        intact = path.read_bytes()
        path.write_bytes(content)
        code, _, err = thebes("backups", "verify", place, *key)
        assert code == 1 and reason in err and "key is wrong" not in err, err
        path.write_bytes(intact)

    def flipped(content):
        return content[:-20] + bytes([content[-20] ^ 1]) + content[-19:]

    for path, content in data.items():
        for wrong in (content[:-1], flipped(content), next(other for other in data.values() if other != content)):
            refused(path, wrong, "is damaged")
    body = manifest.read_bytes().partition(b"\n")[2]
    for wrong in (body[:-1], body[:10], flipped(body)):
        refused(manifest, b"thebes-backup 3 %s\n%s" % (hashlib.sha256(wrong).hexdigest().encode(), wrong), "was changed")
    refused(manifest, (tmp_path / "plain/backups/00000001").read_bytes(), "is not encrypted")
    bad(admin.run("backup", tmp_path / "plain", *key), 1, "new location")
    shutil.copy(manifest, place / "backups/00000002.encrypted")
    bad(thebes("backups", "verify", place, *key), 1, "renamed")

    (place / "backups/00000002.encrypted").write_text("damaged")
    code, _, err = admin.run("backup", place, "--keep", 1)
    assert code == 1 and "is encrypted" in err and files(place / "data") == data
    assert admin.json("backup", place, *key, "--keep", 1)["removed_backups"] == 2
    good(thebes("backups", "verify", place, *key))


@pytest.mark.bulk
def test_plain_backups_beside_encrypted_ones_harm_neither(start, tmp_path, key):
    admin, place = start(), tmp_path / "backup"
    save(admin, place, *key)
    encrypted = files(place)
    admin("backup", tmp_path / "plain")
    shutil.copytree(tmp_path / "plain", place, dirs_exist_ok=True)
    assert encrypted.items() < files(place).items()
    plain = files(place).items() - encrypted.items()
    bad(admin.run("backup", place, "--keep", 1), 1, "is encrypted")
    code, out, err = admin.run("backup", place, *key, "--keep", 1, "--quick")
    assert code == 0 and "removed 1 earlier backup" in out and "also has plain backups" in err and plain < files(place).items()
    good(thebes("backups", "verify", place, *key))
    code, _, err = thebes("backups", "verify", place)
    assert code == 0 and "also has encrypted backups" in err
