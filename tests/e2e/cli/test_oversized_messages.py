# SPDX-License-Identifier: Apache-2.0
"""A message that is larger than a whole partition."""
import pytest

from support.cli_run import bad, good, thebes
from support.replicas import request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


async def test_a_station_refuses_it_and_a_plain_stream_drops_it(server, nc):
    def run(*words):
        return thebes(*words, "--server", server.url(), "--timeout", "30s")

    good(run("station", "add", "logs", "--retention", "bytes", "--max-bytes", "1000"))
    good(run("produce", "logs", "small"))
    for size in (990, 2000):  # the first one exceeds the limit only with its subject and overhead
        bad(run("produce", "logs", "x" * size), 1, "message size exceeds", "--max-bytes")
    assert (await request(nc, "STREAM.INFO.logs$1"))["state"]["messages"] == 1

    await request(nc, "STREAM.CREATE.PLAIN", {"name": "PLAIN", "subjects": ["plain"], "max_bytes": 1000})
    await nc.jetstream().publish("plain", b"x" * 2000)
    assert (await request(nc, "STREAM.INFO.PLAIN"))["state"]["messages"] == 0
