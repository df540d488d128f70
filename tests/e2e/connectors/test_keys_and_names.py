# SPDX-License-Identifier: Apache-2.0
"""Idempotency keys, and the names of slots and sessions: in other installations, and after a restore."""
import json
import re

import pytest

from connector_tools import WEED, Operator, Receiver, Seaweed
from support.harness import free_port, until
from support.idempotency_keys import SECRET, TIMED_KEY, add_flow, add_sources, names_of, repeat, send

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

CONFIG = f'max_payload: 100KB\njournal {{ slot_size: 1MB, slot_count: 4 }}\nbackup_key: "{SECRET}"'


@pytest.fixture
def hook():
    with Receiver() as receiver:
        yield receiver


def restore(make_server, backup, taken_ids=1):
    """Other streams have the first ids of the new server, and the first revisions of its catalogue."""
    op = Operator(make_server(jetstream=True, config=CONFIG))
    op("station", "add", f"unrelated-{op.server.port}", "--partitions", str(taken_ids))
    code, _, warnings = op.run("restore", str(backup))
    assert code == 0 and "new keys" not in warnings, warnings
    return op


def test_keys_differ_after_a_restore_and_on_a_second_server(make_server, hook, tmp_path):
    first, second = (Operator(make_server(jetstream=True, config=CONFIG)) for _ in range(2))
    for op in (first, second):
        add_flow(op, hook, "--partitions", "2")
    send(first, hook, range(4), TIMED_KEY)
    send(second, hook, range(10, 14), TIMED_KEY)
    first("backup", str(tmp_path / "backup"))
    send(first, hook, range(20, 24), TIMED_KEY)
    restored = restore(make_server, tmp_path / "backup")
    restored("flow", "resume", "f")
    send(restored, hook, range(30, 34), TIMED_KEY)
    repeat(restored, hook, range(4))


@pytest.mark.bulk
@pytest.mark.skipif(not WEED.exists(), reason="SeaweedFS is missing: .ci/run installs it where there is micromamba")
def test_object_is_replaced_only_by_a_repeat(make_server, tmp_path):
    def written(op, count):
        until(lambda: json.loads(op("flow", "info", "f", "--json"))["written"] >= count, f"{count} writes", 120, 0.1)
        return len(re.findall("<Key>", lake.request("GET", query="list-type=2&prefix=out%2F")[1].decode()))

    with Seaweed(tmp_path) as lake:
        op = Operator(make_server(jetstream=True, config=CONFIG))
        op("station", "add", "sales")
        op.connector("lake", lake.url, "--option", "interval_ms=200")
        op("flow", "add", "f", "--from", "sales", "--to", "lake:out/?format=payload")
        op("backup", str(tmp_path / "backup"))
        op.produce("sales", [7])
        assert written(op, 1) == 1
        op = Operator(make_server(jetstream=True, config=CONFIG))
        op("restore", str(tmp_path / "backup"))
        op("flow", "resume", "f")
        op.produce("sales", [7])
        assert written(op, 1) == 2
        op("flow", "set", "f", "--start", "all", "-y")
        assert written(op, 2) == 2


def test_new_names_differ_between_installations_and_survive_a_restore(make_server, tmp_path):
    first, second = (Operator(make_server(jetstream=True, config=CONFIG)) for _ in range(2))
    port = free_port()
    for op in (first, second):
        add_sources(op, port)
    names = names_of(first)
    assert len({*names.values(), *names_of(second).values()}) == 4
    first("flow", "set", "f", "--description", "changed")
    first("backup", str(tmp_path / "backup"))
    assert names_of(first) == names_of(restore(make_server, tmp_path / "backup")) == names


@pytest.mark.parametrize("start", ["3", "2126-01-01 00:00"])
async def test_start_does_not_apply_to_a_partition_that_is_added_later(make_server, connect, start):
    op = Operator(make_server(jetstream=True))
    op("station", "add", "sales")
    op("station", "add", "copy")
    op.produce("sales", [1, 2])
    op("flow", "add", "f", "--from", "sales", "--to", "copy", "--start", start)
    op("station", "add", "sales", "--partitions", "2")
    js = (await connect(op.server)).jetstream(timeout=30)
    for payload in (b"11", b"12", b"13"):
        await js.publish((await js.stream_info("sales$2")).config.subjects[0], payload)
    assert op.read("copy", 3) == ["11", "12", "13"]
