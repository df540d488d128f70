# SPDX-License-Identifier: Apache-2.0
"""Keys of any length are stretched, for stores, tiers and backups."""

import pytest

from support.cli_run import good, thebes
from support.key_rounds import ROUNDS, backup_rounds, key_ids, store_rounds, tier_key_id
from support.replicas import Nodes
from tiering import test_tiers
from tiering.test_tiers import SMALL, fill
from tiering.tier_tools import Admin

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
bucket = test_tiers.bucket  # a fixture
KEY = "correct-horse-battery-staple-and-more"
STORE = f'jetstream {{ key: "{KEY}" }}\n'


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
    assert store_rounds(admin.server.store) == backup_rounds(tmp_path / "backup", KEY) == {ROUNDS}
    assert admin.json("tier", "info", "cold")["fields"]["key_rounds"] == ROUNDS
    admin.server.kill()
    admin.server.again()
    lines += fill(admin, 2000, 2001)
    admin.tiered(2500)
    assert admin.all("all") == lines and key_ids(bucket) == {tier_key_id(KEY, ROUNDS)}
    assert "variable" not in admin.server.log_text()


def test_the_stores_of_a_new_cluster_are_stretched(make_server):
    for node in Nodes(make_server, config=STORE).start():
        assert store_rounds(node.store) == {ROUNDS}
    node.kill()
    node.again()


def test_a_backup_through_each_node_of_a_cluster_is_stretched(make_server, tmp_path):
    for index, node in enumerate(Nodes(make_server).start()):
        admin = Admin(node)
        with_key(admin, "backup", tmp_path / str(index))
        assert backup_rounds(tmp_path / str(index), KEY) == {ROUNDS}


@pytest.mark.parametrize("setting", ["jetstream.key", "jetstream.key_file", "backup_key"])
def test_a_key_that_looks_like_a_variable_is_reported_and_not_shown(make_server, tmp_path, setting):
    text = "${A_VARIABLE_WITH_A_NAME_OF_32_BYTES}"
    (tmp_path / "key").write_text(text + "\n")
    value = f'{setting.split(".")[-1]}: "{tmp_path / "key" if "file" in setting else text}"'
    server = make_server(config=f"jetstream {{ {value} }}" if "." in setting else value, jetstream=True)
    assert f"{setting}: the key looks like a variable" in server.log_text() and "A_VARIABLE" not in server.log_text()
    good(thebes("station", "ls", "--server", server.url()))
    assert "looks like a variable" in thebes("backups", "ls", tmp_path, "--key-file", tmp_path / "key")[2]
