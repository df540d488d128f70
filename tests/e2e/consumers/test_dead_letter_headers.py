# SPDX-License-Identifier: Apache-2.0
"""A dead letter that is published again carries none of the instructions of its first publication."""
import pytest

from support.dead_letters import add_group, add_stream, done, fetch, refuse, settings
from support.harness import eventually

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

INSTRUCTIONS = {"Nats-TTL": "1h", "Nats-Msg-Id": "m", "Nats-Expected-Stream": "S", "Nats-Expected-Last-Sequence": "0", "Nats-Rollup": "all",
                "Nats-Marker-Reason": "MaxAge", "Nats-Batch-Sequence": "1", "Nats-Schedule-Target": "t"}


async def test_copies_and_resends_keep_only_the_headers_of_the_application(nc):
    js = await add_stream(nc, settings(copy_to="automatic"), allow_msg_ttl=True, allow_rollup_hdrs=True)
    await js.add_stream(name="automatic")
    await js.add_stream(name="manual", allow_msg_ttl=True)
    group = await add_group(js, "g")
    await js.publish("s.a", b"x", headers={"Trace": "7", **INSTRUCTIONS})
    await refuse(nc, await fetch(group, 1))
    await eventually(lambda: js.stream_info("automatic"), lambda info: info.state.messages, "the copy")
    await done(nc, "COPY", id=1, subject="manual")
    resent = await done(nc, "RESEND", id=1, to="station")
    for stream, seq in (("automatic", 1), ("manual", 1), ("S", resent["seq"])):
        headers = (await js.get_msg(stream, seq)).headers
        assert (headers["Trace"], headers["Thebes-Original-TTL"], headers["Thebes-Original-Msg-Id"]) == ("7", "1h", "m")
        assert not [key for key, value in INSTRUCTIONS.items() if headers.get(key) == value]
