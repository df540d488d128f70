# SPDX-License-Identifier: Apache-2.0
"""A start time comes back as it was declared. Otherwise Terraform's provider replaces a consumer at each apply."""
import json

import pytest

from support.harness import BUILD, binary_under_test, eventually
from support.releases import earlier_releases
from support.replicas import Nodes

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

# What is sent, and what comes back.
TIMES = {
    "2021-03-04T05:06:07+02:00": "2021-03-04T05:06:07+02:00",
    "2021-03-04T05:06:00.250-05:30": "2021-03-04T05:06:00.25-05:30",
    "2021-03-04T05:06:00.000-00:00": "2021-03-04T05:06:00Z",
    "1960-01-01T00:00:00.1234567891+14:00": "1960-01-01T00:00:00.123456789+14:00",
    "1970-01-01T00:00:00Z": "1970-01-01T00:00:00Z",
    "0001-01-01T00:00:00Z": "0001-01-01T00:00:00Z",
    "3000-01-01T00:00:00+01:00": "3000-01-01T00:00:00+01:00",
}
IN_ATHENS, IN_UTC = "2021-03-04T05:06:07+02:00", "2021-03-04T03:06:07Z"


async def ask(nc, subject, **body):
    return json.loads((await nc.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"")).data)


def start_times(mirror, sourced, consumer):
    """Returns the times in the answers about these three, or the errors."""
    if errors := [answer["error"] for answer in (mirror, sourced, consumer) if "error" in answer]:
        return errors
    starts = (mirror["config"]["mirror"], sourced["config"]["sources"][0], consumer["config"])
    return [start.get("opt_start_time") for start in starts]


async def declare(nc, name, time, verb="CREATE", replicas=1):
    source = {"name": "ORIGIN", "opt_start_time": time}
    consumer = {"durable_name": name, "ack_policy": "explicit", "deliver_policy": "by_start_time", "opt_start_time": time}
    await ask(nc, "STREAM.CREATE.ORIGIN", name="ORIGIN", num_replicas=replicas)
    return start_times(
        await ask(nc, f"STREAM.{verb}.M{name}", name=f"M{name}", mirror=source, num_replicas=replicas),
        await ask(nc, f"STREAM.{verb}.S{name}", name=f"S{name}", sources=[source], num_replicas=replicas),
        await ask(nc, f"CONSUMER.CREATE.ORIGIN.{name}", stream_name="ORIGIN", config=consumer, action=verb.lower()))


async def shown(nc, name):
    subjects = (f"STREAM.INFO.M{name}", f"STREAM.INFO.S{name}", f"CONSUMER.INFO.ORIGIN.{name}")
    return start_times(*[await ask(nc, subject) for subject in subjects])


@pytest.mark.parametrize("binary", [None, pytest.param(BUILD / "tools/bin/nats-server-2.15", marks=pytest.mark.other_client)],
                         ids=["thebes", "nats"])
async def test_start_times_come_back_as_declared(make_server, connect, binary):
    server = make_server(jetstream=True, binary=binary)
    nc = await connect(server, allow_reconnect=False)
    if not binary:  # nats-server cannot update a mirror
        assert await declare(nc, "a", IN_UTC) == [IN_UTC] * 3
        assert await declare(nc, "a", IN_ATHENS, "UPDATE") == [IN_ATHENS] * 3
    for i, (sent, expected) in enumerate(TIMES.items()):
        assert await declare(nc, f"n{i}", sent) == [expected] * 3
    server.stop()
    server.start()
    nc = await connect(server)
    for i, expected in enumerate(TIMES.values()):
        assert await shown(nc, f"n{i}") == [expected] * 3


async def test_another_zone_is_no_conflict_and_an_update_stores_it_on_every_node(make_server, connect):
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[0])
    assert await declare(nc, "a", IN_UTC, replicas=3) == [IN_UTC] * 3
    assert await declare(nc, "a", IN_ATHENS, replicas=3) == [IN_UTC] * 3
    assert await declare(nc, "a", IN_ATHENS, "UPDATE", replicas=3) == [IN_ATHENS] * 3

    leader = nodes[(await ask(nc, "STREAM.INFO.ORIGIN"))["cluster"]["leader"]]
    leader.stop()
    for node in nodes.others(leader):
        other = await connect(node)
        await eventually(lambda: shown(other, "a"), lambda times: times == [IN_ATHENS] * 3, "the declared times")


@pytest.mark.parametrize("previous", earlier_releases("THEBES_PREVIOUS_BIN"))
async def test_the_previous_release_reads_the_same_times(make_server, connect, previous):
    server = make_server(jetstream=True, binary=previous)
    assert await declare(await connect(server, allow_reconnect=False), "a", IN_ATHENS) == [IN_UTC] * 3
    for binary, verb, expected in ((binary_under_test(), "CREATE", IN_UTC), (binary_under_test(), "UPDATE", IN_ATHENS), (previous, "CREATE", IN_UTC)):
        server.stop()
        server.binary = binary
        server.start()
        assert await declare(await connect(server, allow_reconnect=False), "a", IN_ATHENS, verb) == [expected] * 3
