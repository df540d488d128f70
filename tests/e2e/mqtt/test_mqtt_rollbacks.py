# SPDX-License-Identifier: Apache-2.0
"""The store goes back in time, and its clients do not: no message with QoS 2 is dropped for its packet id."""
import pytest

from cli_run import good, thebes
from harness import eventually, until
from mqtt_wire import PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, packet, port_config, unique
from region_sites import PASSWORD, Region
from replicas import Nodes, request, stream_info, wipe

pytestmark = pytest.mark.thebes


def read_queue(reader, held):
    """Returns the payloads that a client takes which holds these packet ids, up to a message that it publishes now."""
    mark, taken, awaited = unique(), [], set()
    reader.send(reader.message("t", mark, 1))
    while mark not in taken or awaited:
        p = reader.read()
        if p.kind == PUBREL:
            held.discard(p.id)
            awaited.discard(p.id)
            reader.ack(PUBCOMP, p.id)
        elif p.kind == PUBLISH:
            if p.qos == 1 or p.id not in held:
                taken.append(p.payload.decode())
            if p.qos == 2:
                held.add(p.id)
                awaited.add(p.id)
            reader.ack(PUBREC if p.qos == 2 else PUBACK, p.id)
    reader.sync()
    return taken[:-1]


def begin(join, server, **login):
    """Leaves a subscriber without a connection, and returns a publisher whose packet id 1 the store holds."""
    reader, meter = join(server, "reader", keep=True, **login), join(server, "meter", keep=True, **login)
    reader.subscribe("t", options=2)
    reader.disconnect()
    meter.send(meter.message("t", "old", 2, id=1))
    meter.expect(PUBREC)
    return meter


def go_on(join, server, meter, **login):
    """The publisher releases its id. Returns the ids that the subscriber holds after two further messages."""
    meter.ack(PUBREL, 1)
    meter.expect(PUBCOMP)
    reader = join(server, "reader", keep=True, **login)
    assert reader.receive().payload == b"old"
    for _ in range(2):
        meter.publish("t", "forgotten", 2)
    return {reader.expect(PUBLISH).id for _ in range(2)}


def expect_no_loss(join, server, held, **login):
    meter = join(server, "meter", keep=True, **login)
    assert meter.connack.present and held == {2, 3}
    meter.publish("t", "same id as the publisher's", 2, id=1, dup=True)
    meter.publish("t", "same id as the subscriber's", 2, id=2)
    assert read_queue(join(server, "reader", keep=True, **login), held) == ["old", "same id as the publisher's", "same id as the subscriber's"]


def restored(serve, join, tmp_path):
    first, second = serve(), serve()
    meter = begin(join, first)
    good(thebes("backup", tmp_path / "backup", "--server", first.url()))
    held = go_on(join, first, meter)
    good(thebes("restore", tmp_path / "backup", "--server", second.url()))
    return second, held


def test_restore_drops_no_message_and_later_kills_double_none(serve, join, tmp_path):
    server, held = restored(serve, join, tmp_path)
    join(server).sync()
    server.again()
    expect_no_loss(join, server, held)
    for _ in range(2):
        meter = join(server, "meter", keep=True)
        meter.send(meter.message("t", "once", 2, id=1))
        meter.expect(PUBREC)
        server.again()
    assert read_queue(join(server, "reader", keep=True), held) == ["once"]


@pytest.mark.bulk
def test_doubtful_ids_outlast_a_compaction_and_end_with_a_delivery(serve, join, tmp_path):
    server, _ = restored(serve, join, tmp_path)
    sender = join(server, "sender", keep=True)
    sender.publish("t", "with QoS 1")
    sender.send(sender.message("t", "with QoS 2", 2, id=9))
    sender.expect(PUBREC)
    while '"first_seq":1,' in good(thebes("request", "$JS.API.STREAM.INFO.mqtt~store", "", "--server", server.url())):
        for _ in range(50):
            sender.publish("garbage", b"x" * 60000, retain=True)
    server.again()
    join(server, "sender", keep=True).publish("t", "with QoS 2", 2, id=9)
    reader = join(server, "reader", keep=True)
    assert [(p.kind, p.id) for p in (reader.read() for _ in range(6))] == [(PUBREL, 1), (PUBLISH, 1), (PUBLISH, 2), (PUBREL, 2), (PUBREL, 3), (PUBLISH, 3)]
    for id in (1, 2, 3):
        reader.ack(PUBCOMP, id)
    reader.disconnect()
    reader = join(server, "reader", keep=True)
    assert read_queue(reader, set()) == ["old", "with QoS 1", "with QoS 2"]
    server.again()
    reader = join(server, "reader", keep=True)
    join(server).publish("t", "next", 2)
    assert [(p.kind, p.id) for p in (reader.read() for _ in range(3))] == [(PUBREL, 4), (PUBREL, 5), (PUBLISH, 5)]


@pytest.mark.bulk
async def test_unplanned_switch_drops_no_message_and_a_planned_one_doubles_none(make_server, connect, join):
    east, west, north = [await Region(make_server, connect, name, more=port_config()).open() for name in ("east", "west", "north")]
    login = {"user": "admin", "password": PASSWORD}
    begin(join, east.server, **login)
    await west.follow(east)
    await west.promote()
    meter = join(west.server, "meter", keep=True, **login)
    meter.send(meter.message("t", "old", 2, id=1, dup=True))
    meter.expect(PUBREC)
    await north.follow(west)
    last = (await stream_info(west.nc, "mqtt~store"))["state"]["last_seq"]
    await eventually(lambda: request(north.nc, "STREAM.INFO.mqtt~store"), lambda info: info.get("state", {}).get("last_seq") == last, "the copy")
    north.server.kill()
    held = go_on(join, west.server, meter, **login)
    west.server.kill()
    north.server.start()
    await (await north.open()).promote(force=True)
    expect_no_loss(join, north.server, held, **login)


@pytest.mark.bulk
async def test_recovery_from_a_node_that_is_behind_drops_no_message(make_server, connect, join):
    nodes = Nodes(make_server, config="stations { default_replicas: 3 }\n" + port_config()).start()
    meter, nc = begin(join, nodes[0]), await connect(nodes[0])
    info = await eventually(lambda: stream_info(nc, "mqtt~store"),
                            lambda info: [r["current"] and not r.get("lag") for r in info["cluster"].get("replicas", [])] == [True, True], "all replicas")
    survivor = nodes[2 if info["cluster"]["leader"] == "n1" else 1]
    survivor.kill()
    held = go_on(join, nodes[0], meter)
    for node in nodes.others(survivor):
        node.kill()
        wipe(node)
    for node in nodes.nodes:
        node.start()
    until(lambda: thebes("cluster", "recover", "--accept-loss", "--server", survivor.url())[0] == 0, "the recovery", 120, 0.5)
    nodes.ready()
    expect_no_loss(join, survivor, held)


@pytest.mark.bulk
def test_recovery_of_a_damaged_store_drops_no_message_and_later_kills_double_none(serve, join):
    server, mark = serve(), unique().encode()
    meter = begin(join, server)
    meter.send(packet(PUBREL, b"\0\1", 2) + meter.message("in the same batch", mark, 1, retain=True))
    meter.expect(PUBACK)
    meter.publish("behind the damage", retain=True)
    assert server.stop() == 0
    for path in server.store.rglob("*"):
        if path.is_file() and mark in (data := path.read_bytes()):
            path.write_bytes(data.replace(mark, mark.upper()))
    server.start()
    until(lambda: thebes("station", "recover", "mqtt~store", "--accept-loss", "--server", server.url())[0] == 0, "the recovery", 20, 0.2)
    for _ in range(2):
        meter = join(server, "meter", keep=True)
        meter.send(meter.message("t", "new", 2, id=1))
        meter.expect(PUBREC)
        server.again()
    assert read_queue(join(server, "reader", keep=True), set()) == ["old", "new"]
