# SPDX-License-Identifier: Apache-2.0
"""Direct gets at a node with a replica that does not lead."""
import json
import urllib.request

import pytest
from nats.js.errors import NotFoundError

from support.harness import eventually
from support.replicas import Nodes, publish

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


def replica_gets(node):
    with urllib.request.urlopen(f"{node.monitoring}/varz", timeout=10) as answer:
        return json.load(answer)["thebes"]["counters"]["replica_gets"]


async def test_a_current_replica_answers_and_no_answer_is_older_than_a_puback(make_server, connect):
    three = Nodes(make_server).start()
    info = await (await connect(three[0])).jetstream(timeout=20).add_stream(name="S", subjects=["s.*"], num_replicas=3, allow_direct=True)
    follower = three.others(three[info.cluster.leader])[0]
    writer, reader = [(await connect(node)).jetstream(timeout=20) for node in (three[info.cluster.leader], follower)]

    async def last():
        return (await reader.get_last_msg("S", "s.a", direct=True)).data

    async def replica_answers(expected):
        async def ask():
            before = replica_gets(follower)
            assert await last() == expected
            return replica_gets(follower) > before
        await eventually(ask, bool, "an answer of the replica")

    for i in range(1, 51):
        await publish(writer, "s.a", str(i), timeout=20)
        assert await last() == b"%d" % i
    await replica_answers(b"50")
    assert (await reader.get_msg("S", 7, direct=True)).data == b"7"
    await writer.delete_msg("S", 50)
    with pytest.raises(NotFoundError):
        await reader.get_msg("S", 50, direct=True)
    await replica_answers(b"49")
    with pytest.raises(NotFoundError):
        await reader.get_last_msg("S", "s.other", direct=True)
