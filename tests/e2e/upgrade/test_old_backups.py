# SPDX-License-Identifier: Apache-2.0
"""Backups of 0.2.0, which lack the ids of their streams.

Each has the station `sales` and a paused flow, which has sent the messages 0 to 3 to a webhook, and not yet 4 to 7."""
import pytest

from connectors.connector_tools import Operator, Receiver
from support.idempotency_keys import SECRET, TIMED_KEY, keys_of, repeat, send
from support.releases import ARCHIVE_CONFIG, STORES, unpack

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk]


@pytest.mark.parametrize("partitions", [1, 2])
def test_sink_of_a_restored_backup_loses_nothing(make_server, tmp_path, partitions):
    """The messages get new keys, because the new ids may be those of other streams that the flow has read."""
    unpack(STORES / "backups/0.2.0.tar.xz", tmp_path)
    op = Operator(make_server(jetstream=True, config=f'{ARCHIVE_CONFIG}backup_key: "{SECRET}"'))
    code, _, warnings = op.run("restore", tmp_path / str(partitions))
    assert code == 0 and warnings.count("get new keys against repeats") == partitions, warnings

    with Receiver() as hook:
        op("connector", "set", "hook", hook.url, "--secret-file", "-", input=SECRET)
        op("flow", "resume", "f")
        assert all(map(TIMED_KEY.fullmatch, keys_of(hook, range(4, 8))))
        send(op, hook, range(8, 12), TIMED_KEY)
        repeat(op, hook, range(12))
