# SPDX-License-Identifier: Apache-2.0
"""The name, the replicas and the acks of a consumer, as in nats-server."""
import nats
import pytest

from support.replicas import Nodes, all_current, request

pytestmark = pytest.mark.jetstream


async def create(nc, subject, **config):
    return await request(nc, f"CONSUMER.{subject}", {"stream_name": "S", "config": config}, timeout=30)


async def test_the_name_in_the_subject_counts(nc):
    await request(nc, "STREAM.CREATE.S", {"name": "S"})
    for subject, config in (("CREATE.S.a", {}), ("CREATE.S.b", {"durable_name": "b"}), ("DURABLE.CREATE.S.c", {"durable_name": "c"})):
        made = await create(nc, subject, name="other", **config)
        assert made["name"] == made["config"]["name"] == subject[-1]
    assert (await create(nc, "CREATE.S.d", durable_name="other"))["error"]["err_code"] == 10017


@pytest.mark.thebes
async def test_consumers_follow_a_stream_with_fewer_replicas_and_acks_need_an_ack_policy(make_server, connect):
    nodes = Nodes(make_server).start()
    clients = [await connect(node) for node in nodes]
    nc = clients[0]
    await request(nc, "STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    await all_current(nc)
    await create(nc, "CREATE.S.c", durable_name="c", ack_policy="none", num_replicas=3)
    await nc.request("S", b"x", timeout=30)
    [message] = await (await nc.jetstream(timeout=30).pull_subscribe_bind("c", "S")).fetch(1, timeout=30)
    for client in clients:
        with pytest.raises(nats.errors.NoRespondersError):
            await client.request(message.reply, b"+ACK", timeout=30)

    assert "error" not in await request(nc, "STREAM.UPDATE.S", {"name": "S", "num_replicas": 1}, timeout=30)
    await all_current(nc, replicas=1)
    config = (await request(nc, "CONSUMER.INFO.S.c", timeout=30))["config"]
    assert config["num_replicas"] == 1
    for more in ({"action": "create"}, {"action": "update", "thebes_expected_config": config}):
        assert "error" not in await request(nc, "CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config, **more}, timeout=30)
