# SPDX-License-Identifier: Apache-2.0
"""jetstream.limits.default_max_consumers limits the streams for which nothing else does."""
import json
from typing import Any

import pytest
from nats.js.api import StreamSource

from support.harness import eventually, until

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
ACCOUNTS = """accounts {
    A { jetstream: enabled, users: [{ user: a, password: a }] }
    B { jetstream { max_consumers: 3 }, users: [{ user: b, password: b }] }
}
"""


async def fill(nc: Any, stream: str) -> int:
    """Creates or updates up to six consumers, and returns how many the stream has accepted."""
    for count in range(6):
        body = json.dumps({"stream_name": stream, "config": {"durable_name": f"c{count}", "ack_policy": "explicit"}})
        answer = await nc.request(f"$JS.API.CONSUMER.CREATE.{stream}.c{count}", body.encode(), timeout=30)
        if error := json.loads(answer.data).get("error"):
            assert error["err_code"] == 10026
            return count
    return 6


async def test_the_limits_of_streams_and_accounts_replace_it(make_server: Any, connect: Any) -> None:
    server = make_server(jetstream=True, config=ACCOUNTS + "jetstream { limits { default_max_consumers: 2 } }")
    a, b = await connect(server, user="a", password="a"), await connect(server, user="b", password="b")
    for nc, name, own, expected in [(a, "PLAIN", -1, 2), (a, "OWN", 4, 4), (b, "PLAIN", -1, 3)]:
        await nc.jetstream(timeout=30).add_stream(name=name, max_consumers=own)
        assert await fill(nc, name) == expected

    js = a.jetstream(timeout=30)
    await js.publish("PLAIN")
    await js.add_stream(name="COPY", sources=[StreamSource(name="PLAIN")])
    await eventually(lambda: js.stream_info("COPY"), lambda info: info.state.messages, "a source of the full stream")

    (server.directory / "server.conf").write_text(ACCOUNTS + "jetstream {}")
    server.reload()
    until(lambda: "Reloaded server configuration" in server.log_text(), "the reload")
    assert await fill(a, "PLAIN") == 6
