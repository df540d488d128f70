# SPDX-License-Identifier: Apache-2.0
"""Requests that create streams and consumers. The same tests pass on the newest nats-server."""
import json

import pytest

pytestmark = pytest.mark.jetstream


async def ask(nc, subject, **body):
    return json.loads((await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"", timeout=10)).data)


async def test_metadata_of_nats_server_does_not_make_a_configuration_differ(nc):
    """A backup of nats-server has these keys; the program that then creates its stream again does not."""
    for metadata in {"_nats.req.level": "0", "_nats.ver": "2.11.0", "_nats.level": "1"}, {}:
        stream = await ask(nc, "STREAM.CREATE.S", name="S", metadata=metadata)
        assert "error" not in stream, stream
        config = {"durable_name": "C", "metadata": metadata | {"team": "a"}}
        consumer = await ask(nc, "CONSUMER.CREATE.S.C", stream_name="S", action="create", config=config)
        assert "error" not in consumer and consumer["config"]["metadata"]["team"] == "a", consumer
    assert (await ask(nc, "STREAM.CREATE.S", name="S", metadata={"team": "a"}))["error"]["err_code"] == 10058


async def test_push_consumer_may_not_deliver_to_subjects_of_the_server(nc):
    await ask(nc, "STREAM.CREATE.S", name="S")
    for subject in "$JS.API.STREAM.PURGE.S", "$JS.hub.API.INFO", "$JS.ACK.S.C.1.1.1.0.0", "$JS.FC.S.C.1":
        answer = await ask(nc, "CONSUMER.CREATE.S.C", stream_name="S", config={"durable_name": "C", "deliver_subject": subject})
        assert answer.get("error", {}).get("err_code") == 10112, subject
