# SPDX-License-Identifier: Apache-2.0
"""The setting `compression` of stations."""
import pytest

from support.harness import PACKED
from support.store_bytes import unpacked
from tiering import test_tiers

pytestmark = [pytest.mark.thebes, pytest.mark.store_files]
start = test_tiers.start  # a fixture


def test_compression_applies_to_new_messages_of_all_partitions(start, tmp_path):
    admin, file = start(), tmp_path / "thebes.yaml"
    packed, plain = "packed " * 100, "plain " * 100  # too small to be packed unasked

    def apply(more):
        file.write_text(f"stations:\n  events: {{partitions: 2, {more}}}\n")
        admin("apply", "-f", file, "-y")
        return {admin.info(f"events${n}")["config"]["compression"] for n in (1, 2)}

    admin("station", "add", "events", "--compression", "s2")
    assert apply("") == {"s2"} and "compression: s2" in admin("export") and "compression  s2" in admin("station", "info", "events")
    admin.produce("events", [packed])
    assert apply("compression: none") == {"none"}
    admin.produce("events", [plain])
    admin("station", "set", "events", "--compression", "s2")
    assert apply("") == {"s2"} and sorted(admin.all("all")) == [packed, plain]
    admin.server.stop()
    stored = b"".join(path.read_bytes() for path in admin.server.store.rglob("*") if path.is_file())
    assert packed.encode() in unpacked(stored) and packed.encode() not in stored
    assert plain.encode() in (unpacked(stored) if PACKED else stored)
