# SPDX-License-Identifier: Apache-2.0
"""While a full disk refuses a stream's batches, no answer counts on a refused message."""
import asyncio
import json

import pytest

from support.harness import eventually
from support.replicas import request
from support.small_disk import server_on_tmpfs

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]
NO_SPACE = 10047
MIB = 1 << 20


@pytest.fixture
def on_tmpfs(tmp_path):
    with server_on_tmpfs(tmp_path, 'http: "127.0.0.1:-1"\njournal { slot_size: 1MB, slot_count: 4 }') as server:
        yield server


def error_code(reply):
    return json.loads(reply.data).get("error", {}).get("err_code")


async def fill_disk(server, nc, free):
    server.leave_free(free)
    await eventually(lambda: nc.request("probe", timeout=20), lambda m: error_code(m) == NO_SPACE, "a full disk")


async def test_an_atomic_batch_is_no_duplicate_of_a_refused_one(on_tmpfs, connect):
    nc = await connect(on_tmpfs)
    await request(nc, "STREAM.CREATE.S", {"name": "S", "subjects": ["probe"], "allow_atomic": True})
    await fill_disk(on_tmpfs, nc, 128 * MIB)

    headers = {"Nats-Batch-Id": "a", "Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1", "Nats-Msg-Id": "1"}
    replies = await asyncio.gather(*(nc.request("probe", headers=headers, timeout=20) for _ in range(20)))
    assert {error_code(reply) for reply in replies} == {NO_SPACE}
