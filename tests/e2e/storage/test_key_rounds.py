# SPDX-License-Identifier: Apache-2.0
"""Keys of any length are stretched, for stores, tiers and backups."""
import hashlib
import hmac

import pytest

from support.cli_run import good, thebes
from support.harness import until
from support.releases import FORMAT_LEVEL
from support.replicas import Nodes
from tiering import test_tiers
from tiering.test_tier_encryption import key_ids
from tiering.test_tiers import SMALL, fill
from tiering.tier_tools import Admin

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
bucket = test_tiers.bucket  # a fixture
KEY, ROUNDS = "correct-horse-battery-staple-and-more", 600_000
STORE = f'jetstream {{ key: "{KEY}" }}\n'


def store_rounds(server):
    return {int.from_bytes((server.store / f"jetstream/identity.{copy}").read_bytes()[176:180], "little") for copy in (0, 1)}


def backup_rounds(place):
    """Returns the rounds of the manifests, after checking each against the key."""
    found = set()
    for path in place.glob("*/????????.encrypted"):
        head, sealed = path.read_bytes().split(b"\n", 1)
        rounds, sealed = (int.from_bytes(sealed[:4], "little"), sealed[4:]) if head.split()[1] == b"3" else (1, sealed)
        assert hmac.digest(hashlib.pbkdf2_hmac("sha256", KEY.encode(), sealed[:16], rounds), b"thebes backup check", "sha256")[:16] == sealed[16:32]
        found.add(rounds)
    return found


def tier_key_id(rounds):
    return hmac.digest(hashlib.pbkdf2_hmac("sha256", KEY.encode(), b"thebes tier objects", rounds), b"id", "sha256")[:8]


def with_key(admin, *words):
    return admin(*words, "--key-file", "-", input=KEY, env={"THEBES_TIMEOUT": "50s"})


def tiered_events(admin, bucket):
    admin.tier(bucket)
    with_key(admin, "tier", "set", "cold")
    admin("station", "add", "events", "--tier", "cold", "--local-max-bytes", "128KiB")
    lines = fill(admin, 2000)
    admin.tiered(500)
    return lines


def test_a_long_passphrase_is_stretched_for_the_store_a_tier_and_a_backup(make_server, bucket, tmp_path):
    admin = Admin(make_server(config=SMALL + STORE, jetstream=True))
    lines = tiered_events(admin, bucket)
    admin("tier", "set", "cold", "--region", "eu")
    with_key(admin, "backup", tmp_path / "backup")
    assert store_rounds(admin.server) == backup_rounds(tmp_path / "backup") == {ROUNDS}
    assert admin.json("tier", "info", "cold")["fields"]["key_rounds"] == ROUNDS
    admin.server.kill()
    admin.server.again()
    lines += fill(admin, 2000, 2001)
    admin.tiered(2500)
    assert admin.all("all") == lines and key_ids(bucket) == {tier_key_id(ROUNDS)}
    assert "variable" not in admin.server.log_text()


def test_the_stores_of_a_new_cluster_are_stretched(make_server):
    for node in Nodes(make_server, config=STORE).start():
        assert store_rounds(node) == {ROUNDS}
    node.kill()
    node.again()


def test_each_node_of_a_cluster_gives_its_level_only_to_a_backup(make_server, tmp_path):
    """Clients in a strict mode reject a member of $JS.API.INFO that nats-server lacks."""
    for index, node in enumerate(Nodes(make_server).start()):
        admin = Admin(node)
        until(lambda admin=admin: admin.api("INFO", {"format_level": True}).get("thebes_format_level") == FORMAT_LEVEL, "the level", pause=0.05)
        assert "thebes_format_level" not in admin.api("INFO") and "memory" in admin.api("INFO", "no object")
        with_key(admin, "backup", tmp_path / str(index))
        assert backup_rounds(tmp_path / str(index)) == {ROUNDS}


@pytest.mark.parametrize("setting", ["jetstream.key", "jetstream.key_file", "backup_key"])
def test_a_key_that_looks_like_a_variable_is_reported_and_not_shown(make_server, tmp_path, setting):
    text = "${A_VARIABLE_WITH_A_NAME_OF_32_BYTES}"
    (tmp_path / "key").write_text(text + "\n")
    value = f'{setting.split(".")[-1]}: "{tmp_path / "key" if "file" in setting else text}"'
    server = make_server(config=f"jetstream {{ {value} }}" if "." in setting else value, jetstream=True)
    assert f"{setting}: the key looks like a variable" in server.log_text() and "A_VARIABLE" not in server.log_text()
    good(thebes("station", "ls", "--server", server.url()))
    assert "looks like a variable" in thebes("backups", "ls", tmp_path, "--key-file", tmp_path / "key")[2]
