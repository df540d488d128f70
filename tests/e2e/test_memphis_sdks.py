# SPDX-License-Identifier: Apache-2.0
"""The unmodified Memphis SDKs for Python, JavaScript and Go. Starting an SDK takes a second, so a test is a whole story; memphis/CHECKLIST.md names its parts."""
import json
import time
import urllib.request

import pytest

from harness import eventually, until
from memphis_sdks import CONFIG, MEMPHIS, SdkError, texts
from memphis_sdks import broker as broker, sdk as sdk  # fixtures
from replicas import Nodes, all_current, leader_of, request

pytestmark = [pytest.mark.other_client, pytest.mark.thebes, pytest.mark.jetstream]


def numbers(count, first=1):
    return [str(n) for n in range(first, first + count)]


async def stored(nc, stream):
    return (await request(nc, f"STREAM.INFO.{stream}"))["state"]["messages"]


async def groups(nc, stream):
    return (await request(nc, f"CONSUMER.NAMES.{stream}"))["consumers"]


async def settled(nc, stream, group):
    await eventually(lambda: request(nc, f"CONSUMER.INFO.{stream}.{group}"), lambda info: info.get("num_ack_pending") == 0, "all acks")


def connections(server):
    with urllib.request.urlopen(f"{server.monitoring}/varz", timeout=30) as page:
        return json.load(page)["connections"]


def succeeds(action):
    """Returns a function for `until`: an SDK reports errors while it reconnects."""
    def attempt():
        try:
            return action() or True
        except SdkError:
            return False
    return attempt


def check_logins(sdk, broker, make_server):
    for wrong in (dict(password="wrong"), dict(user="acme", account=1), dict(user="nobody")):
        with pytest.raises(SdkError, match="(?i)authorization violation"):
            sdk.connect(broker, **wrong)
    with_token = make_server(config=CONFIG + "memphis { enabled: true }\nauthorization { token: secret }", jetstream=True)
    sdk.connect(with_token, user="anybody", password="", token="secret").producer(station="s").produce(values=["x"])
    with pytest.raises(SdkError, match="(?i)authorization violation"):
        sdk.connect(with_token, password="", token="wrong", reconnect=False)


def check_tenants(sdk, broker):
    one, two = sdk.connect(broker), sdk.connect(broker, user="acme", account=2)
    one.producer(station="shared").produce(values=["of one"])
    two.producer(station="shared").produce(values=["of two"])
    assert texts(two.consumer(station="shared").take(1)) == ["of two"]
    assert texts(one.consumer(station="shared").take(1)) == ["of one"]


def check_rights(sdk, broker):
    reader, writer = sdk.connect(broker, user="reader"), sdk.connect(broker, user="writer")
    writer.station(name="a1", partitions=2)
    writer.producer(station="a1").produce(values=["x"], partition=2)
    station = reader.station(name="a1")
    consumer = reader.consumer(station="a1")
    [message] = consumer.take(1, partition=2)
    message.ack()
    consumer.destroy()
    for action, text in ((lambda: reader.producer(station="a1"), "reader is not allowed to access station a1"),
                         (lambda: writer.consumer(station="a1"), "writer is not allowed to access station a1"),
                         (lambda: writer.producer(station="ba1"), "writer is not allowed to access station ba1"),
                         (lambda: reader.station(name="a2"), "reader is not allowed to create station a2"),
                         (station.destroy, "reader is not allowed to remove station a1")):
        with pytest.raises(SdkError, match=text):
            action()


def test_logins_tenants_and_rights(sdk, broker, make_server):
    check_logins(sdk, broker, make_server)
    check_tenants(sdk, broker)
    check_rights(sdk, broker)


async def check_producing(sdk, client, nc):
    name = "my.station" if sdk.language == "node" else "My.Station"  # memphis-dev fails on capitals by itself
    station = client.station(name=name)
    client.station(name=name, partitions=5)
    producer = client.producer(station=name)
    producer.produce(values=["first", "repeated"], id="x", headers={"a": "b"})
    producer.produce(values=numbers(500), wait=False)
    await eventually(lambda: stored(nc, "my#station$1"), lambda count: count == 501, "all messages")
    messages = client.consumer(station=name).take(501)
    assert texts(messages) == ["first", *numbers(500)] and messages[0].headers["a"] == "b"
    producer.destroy()
    station.destroy()
    await eventually(lambda: request(nc, "STREAM.NAMES"), lambda names: names["total"] == 0, "the removal")
    client.producer(station=["left", "right"]).produce(values=["both"])
    assert [await stored(nc, "left$1"), await stored(nc, "right$1")] == [1, 1]
    with pytest.raises(SdkError, match="can not exceed 24 hours"):
        client.station(name="long", window_ms=25 * 3600_000)


async def check_partitions(sdk, client, nc):
    client.station(name="parts", partitions=3)
    producer, consumer = client.producer(station="parts"), client.consumer(station="parts")
    producer.produce(values=numbers(9))
    assert [await stored(nc, f"parts${n}") for n in (1, 2, 3)] == [3, 3, 3]
    assert sorted(texts(consumer.take(3) + consumer.take(3) + consumer.take(3))) == numbers(9)
    keys = ["ann", "bob", "cy", "dan", "eve", "fay", "a", "b"]
    for key in keys:
        producer.produce(values=[key, key], key=key)
    counts = [await stored(nc, f"parts${n}") - 3 for n in (1, 2, 3)]
    assert sum(counts) == 16 and all(counts)
    by_partition = [texts(consumer.take(count, partition=n)) for n, count in enumerate(counts, 1)]
    assert all(sum(key in found for found in by_partition) == 1 for key in keys)
    key = by_partition[1][0]
    producer.produce(values=["again"], key=key)
    assert texts(consumer.take(1, key=key)) == ["again"]


async def check_groups(client, nc):
    client.producer(station="work").produce(values=numbers(10))
    first, second = (client.consumer(station="work", name=name, group="team") for name in ("first", "second"))
    assert texts(first.take(4) + second.take(6)) == numbers(10)
    assert texts(client.consumer(station="work", name="other").take(10)) == numbers(10)
    assert texts(client.consumer(station="work", name="late", start=5).take(6)) == numbers(6, 5)
    assert texts(client.consumer(station="work", name="tail", last=3).take(3)) == numbers(3, 8)
    first.destroy()
    assert "team" in await groups(nc, "work$1")
    second.destroy()
    await eventually(lambda: groups(nc, "work$1"), lambda names: "team" not in names, "the removal of the group")


async def check_redelivery(client, nc):
    producer, consumer = client.producer(station="retry"), client.consumer(station="retry", deliveries=5, ack_ms=600_000)
    producer.produce(values=["m"])
    consumer.take(1)[0].nack()
    [message] = consumer.take(1)
    delayed = time.monotonic()
    message.delay(ms=200)
    [message] = consumer.take(1)
    assert time.monotonic() - delayed > 0.15
    message.ack()
    await settled(nc, "retry$1", "c")
    forgetful = client.consumer(station="retry", name="forgetful", ack_ms=100)
    assert texts(forgetful.take(1) + forgetful.take(1)) == ["m", "m"]


async def test_stations_partitions_and_groups(sdk, broker, connect):
    nc, client = await connect(broker, user="root", password="memphis"), sdk.connect(broker)
    await check_producing(sdk, client, nc)
    await check_partitions(sdk, client, nc)
    await check_groups(client, nc)
    await check_redelivery(client, nc)


async def test_producers_and_consumers_continue_after_a_restart(sdk, broker, connect):
    nc, client = await connect(broker, user="root", password="memphis"), sdk.connect(broker)
    producer = client.producer(station="orders")
    first, second = (client.consumer(station="orders", name=name, group="team", deliveries=10, ack_ms=600_000) for name in ("first", "second"))
    producer.produce(values=["before", "waiting"])
    first.take(1)[0].ack()
    await settled(nc, "orders$1", "team")
    await nc.close()
    broker.again()
    until(lambda: connections(broker) == 1, "a reconnect")
    nc = await connect(broker, user="root", password="memphis")
    until(succeeds(lambda: producer.produce(values=["after"], id="after")), "a reconnect")
    assert texts(first.take(2)) == ["waiting", "after"]
    first.destroy()
    assert await groups(nc, "orders$1") == ["team"]
    second.destroy()
    await eventually(lambda: groups(nc, "orders$1"), lambda names: names == [], "the removal of the group")


async def test_three_nodes_serve_after_the_loss_of_one(sdk, make_server, connect):
    nodes = Nodes(make_server, config=MEMPHIS).start()
    nc = await connect(nodes[0], user="root", password="memphis")
    sdk.connect(nodes[0]).station(name="orders", partitions=2, replicas=3)
    for partition in (1, 2):
        await all_current(nc, f"orders${partition}")
    lost = nodes[await leader_of(nc, "orders$1")]
    nc, client = await connect(nodes.others(lost)[0], user="root", password="memphis"), sdk.connect(lost)
    producer, consumer = client.producer(station="orders"), client.consumer(station="orders", group="team")
    producer.produce(values=["before"], partition=1)
    lost.kill()
    other = sdk.connect(nodes.others(lost)[1]).consumer(station="orders", name="other", group="team")
    until(succeeds(lambda: producer.produce(values=["after"], id="after", partition=1)), "a reconnect")
    assert texts(consumer.take(1, partition=1) + other.take(1, partition=1)) == ["before", "after"]
    other.destroy()
    assert await groups(nc, "orders$2") == ["team"]
