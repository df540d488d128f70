# SPDX-License-Identifier: Apache-2.0
"""An update of a stream is checked against its consumers, wherever the stream and the catalogue have their leaders."""
import pytest

from support.both_clusters import start_cluster
from support.replicas import request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


async def test_update_is_checked_against_the_consumers_on_another_node(make_server, connect):
    nodes = start_cluster(make_server, "thebes", "")
    nc = await connect(nodes[0])
    for node in "n0", "n1", "n2":  # two of them do not lead the catalogue
        name = f"{node}$1"
        stream = {"name": name, "subjects": [f"{name}.>"], "num_replicas": 1, "placement": {"tags": [node]}}
        assert (await request(nc, f"STREAM.CREATE.{name}", stream))["cluster"]["leader"] == node
        consumer = {"durable_name": "c", "ack_policy": "explicit", "max_ack_pending": 50, "filter_subject": f"{name}.a"}
        assert "error" not in await request(nc, f"CONSUMER.CREATE.{name}.c", {"stream_name": name, "config": consumer})

        async def update(changes: dict) -> tuple[int, str] | None:
            error = (await request(nc, f"STREAM.UPDATE.{name}", stream | changes)).get("error")
            return error and (error["err_code"], error["description"])

        low_limit = {"consumer_limits": {"max_ack_pending": 49}}
        priorities = {"metadata": {"thebes.priorities": "on"}}
        assert await update(low_limit) == (10069, "change to limits violates consumers: c")
        assert await update(priorities) == (10052, "priorities cannot be combined with the group c, which has a "
                                                   "subject filter, and would miss the messages of other priorities")
        assert await update({"consumer_limits": {"max_ack_pending": 50}}) is None

        assert "error" not in await request(nc, f"CONSUMER.DELETE.{name}.c")
        assert await update(low_limit | priorities) is None
