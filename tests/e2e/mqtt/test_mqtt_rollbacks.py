# SPDX-License-Identifier: Apache-2.0
"""The store goes back in time, and its clients do not: no message with QoS 2 is dropped for its packet id."""
import json
import resource
import shutil
import signal
import socket
import subprocess
import time
from pathlib import Path
from urllib.parse import urlparse

import pytest
from paho.mqtt import client as paho

from mqtt_wire import (
    PINGREQ,
    PINGRESP,
    PUBACK,
    PUBCOMP,
    PUBLISH,
    PUBREC,
    PUBREL,
    SUBSCRIBE,
    packet,
    port_config,
    text,
    unique,
)
from support.cli_run import good, thebes
from support.harness import BUILD, eventually, until
from support.leaf_sites import page
from support.region_sites import PASSWORD, Region
from support.replicas import Nodes, all_current, lead_at, request, stream_info, wipe
from support.store_bytes import damage_text, filler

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


def next_packets(client, count):
    return [(p.kind, p.id) for p in (client.read() for _ in range(count))]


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


def copy_files(servers):
    for server in servers:
        server.kill()
    for server in servers:
        shutil.copytree(server.store, server.directory / "copy")
        server.start()


def raise_generation(server):
    """The operator's step for a store that was put back. It takes effect with the next start."""
    path = server.directory / "server.conf"
    path.write_text(path.read_text().replace("mqtt { ", "mqtt { store_generation: 1, "))
    return server


def give_label(server):
    with (server.directory / "server.conf").open("a") as file:
        file.write('\njetstream { restored: "2027-01-01" }\n')
    return server


def put_back_files(servers, step=raise_generation):
    for server in servers:
        server.kill()
    for server in servers:
        shutil.rmtree(server.store)
        (server.directory / "copy").rename(server.store)
        step(server).start()


@pytest.mark.parametrize("step", [raise_generation, give_label])
@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.bulk)])
def test_copies_of_files_drop_no_message(make_server, serve, join, count, step):
    nodes = Nodes(make_server, config="stations { default_replicas: 3 }\n" + port_config()).start() if count > 1 else None
    servers = nodes.nodes if nodes else [serve()]
    begin(join, servers[0])
    counter = join(servers[0], "counter", keep=True)
    counter.send(counter.message("t", "pulse", 2, id=1))
    counter.expect(PUBREC)
    copy_files(servers)
    if nodes:
        nodes.ready()
    meter, counter, reader = (join(servers[0], name, keep=True) for name in ("meter", "counter", "reader"))
    for client in meter, counter:
        client.ack(PUBREL, 1)
        client.expect(PUBCOMP)
    meter.publish("t", "forgotten", 2)
    held = {[reader.expect(PUBLISH) for _ in range(3)][2].id}
    put_back_files(servers, step)
    if nodes:
        nodes.ready()
    join(servers[0], "meter", keep=True).publish("t", "another payload", 2, id=1, dup=True)
    join(servers[0], "counter", keep=True).publish("t", "pulse", 2, id=1)
    lazy = join(servers[0], "reader", keep=True)
    assert held == {3} and next_packets(lazy, 3) == [(PUBREL, 1), (PUBREL, 2), (PUBREL, 3)]  # as if the network lost them
    assert read_queue(join(servers[0], "reader", keep=True), held) == ["old", "pulse", "another payload", "pulse"]


@pytest.mark.bulk
def test_all_packet_ids_are_released_once_after_a_rollback(serve, join):
    server = serve()
    join(server, "reader", keep=True).subscribe("t", options=2)
    reader, sender = join(raise_generation(server).again(), "reader", keep=True), join(server)
    sender.publish("t", "first", 2)
    assert next_packets(reader, 32) == [(PUBREL, id) for id in range(1, 33)]
    reader.ack(PUBCOMP, 32)
    assert reader.receive().id == 1
    for _ in range(66):
        sender.send(b"".join(sender.message("t", qos=1) for _ in range(1000)))
        assert all(sender.read().kind == PUBACK for _ in range(1000))
        reader.send(b"".join(packet(PUBACK, reader.read().id.to_bytes(2, "big")) for _ in range(1000)))
    sender.publish("t", "after a full turn of the ids", 2)
    assert next_packets(reader, 65503) == [(PUBREL, id) for id in range(33, 65536)]
    reader.ack(PUBCOMP, 65535)
    assert (reader.receive().id, reader.early) == (467, [])
    sender.publish("t", "without a probe", 2)
    assert next_packets(reader, 1) == [(PUBLISH, 468)]


def test_only_the_last_pubcomp_of_a_probe_reaches_the_store(serve, join):
    def last_seq():
        return json.loads(good(thebes("request", "$JS.API.STREAM.INFO.mqtt~store", "", "--server", server.url())))["state"]["last_seq"]

    server = serve()
    join(server, "reader", keep=True).subscribe("t", options=2)
    reader, sender = join(raise_generation(server).again(), "reader", keep=True), join(server)
    sender.publish("t", "x", 2)
    assert next_packets(reader, 32) == [(PUBREL, id) for id in range(1, 33)]
    before = last_seq()
    for id in range(1, 32):
        reader.ack(PUBCOMP, id)
        reader.send(packet(PINGREQ))
        reader.expect(PINGRESP)
    reader.sync()
    assert last_seq() == before + 1
    reader.ack(PUBCOMP, 32)
    assert reader.receive().id == 1
    reader.disconnect()
    reader = join(server, "reader", keep=True)
    reader.sync()
    assert reader.early == []  # the PUBCOMP of the delivery has counted


@pytest.mark.bulk
def test_unanswered_probes_of_a_node_are_bounded(serve, join, dial):
    def unread(client):
        client.socket.setblocking(False)
        try:
            return client.socket.recv(1 << 16, socket.MSG_PEEK)
        except BlockingIOError:
            return b""
        finally:
            client.socket.settimeout(60)

    def join_all():
        clients = [dial(server) for _ in topics]
        for n, client in enumerate(clients):
            client.send(client.hello(f"r{n}", keep=True, window=1))
        assert all(client.read().reason == 0 for client in clients)
        return clients

    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    server, topics = serve(), ["long"] * 70 + ["short"] * 2100
    readers = join_all()
    for reader, topic in zip(readers, topics, strict=True):
        reader.send(packet(SUBSCRIBE, b"\0\1\0" + text(topic) + b"\2", 2))
    for reader in readers:
        assert reader.read().payload == b"\2"
        reader.drop()
    sender, readers = join(raise_generation(server).again(), version=4), join_all()
    sender.publish("long", "fills the window, so that the probes begin together")
    sender.send(b"".join(sender.message("long", qos=2) for _ in range(1024)))
    assert all(sender.read().kind == PUBREC for _ in range(1024))
    for reader in readers[:70]:
        reader.receive()
    sender.sync()
    sender.publish("short", "x", 2)
    sender.sync()
    # A probe that has timed out is followed by a message, and gives its room to a later reader. So these are counted first.
    waiting = [data for data in map(unread, reversed(readers)) if set(data[::4]) == {PUBREL << 4 | 2}]
    assert sum(map(len, waiting)) // 4 <= 131072
    for reader in readers[:35]:
        reader.drop()
    assert all(reader.expect(PUBLISH).qos == 2 for reader in readers[35:])
    assert server.stop() == 0


@pytest.mark.bulk
async def test_failed_link_does_not_count_as_silence_of_the_client(make_server, connect, join):
    nodes = Nodes(make_server, config="stations { default_replicas: 3 }\nhealing { balance_leaders: false }\n" + port_config()).start()
    join(nodes[0], "reader", keep=True).subscribe("t", options=2)
    copy_files(nodes.nodes)
    put_back_files(nodes.nodes)
    nodes.ready()
    nc = await connect(nodes[0])
    await all_current(nc, "mqtt~store")
    leader = nodes.others(nodes[(await stream_info(nc, "mqtt~store"))["cluster"]["leader"]])[0]
    await lead_at(nc, f"n{nodes.nodes.index(leader)}", "mqtt~store")
    edge = next(node for node in nodes.others(leader) if node is not nodes[page(leader, "/jsz")["meta_cluster"]["leader"]])
    join(edge).sync()  # a CONNECT that is repeated for the new leader would be refused
    reader, probe = join(edge, "reader", keep=True), [(PUBREL, id) for id in range(1, 33)]
    join(leader).publish("t", "x", 2)
    assert next_packets(reader, 32) == probe
    edge.process.send_signal(signal.SIGSTOP)
    time.sleep(8)  # longer than a probe waits, and shorter than a session keeps its connection
    edge.process.send_signal(signal.SIGCONT)
    assert next_packets(reader, 32) == probe
    reader.sync()
    assert reader.early == []
    reader.ack(PUBCOMP, 32)
    assert reader.receive().payload == b"x"


def test_restore_drops_no_message_and_later_kills_double_none(serve, join, tmp_path):
    server, held = restored(serve, join, tmp_path)
    join(server).sync()
    server.again()
    expect_no_loss(join, server, held)
    for is_repeat in False, True:
        meter = join(server, "meter", keep=True)
        meter.send(meter.message("t", "once", 2, id=1, dup=is_repeat))
        meter.expect(PUBREC)
        server.again()
    assert read_queue(join(server, "reader", keep=True), held) == ["once"]


@pytest.mark.bulk
def test_doubtful_ids_outlast_a_compaction_and_end_with_the_last_pubcomp(serve, join, tmp_path):
    server, _ = restored(serve, join, tmp_path)
    sender = join(server, "sender", keep=True)
    sender.publish("t", "with QoS 1")
    sender.send(sender.message("t", "with QoS 2", 2, id=9))
    sender.expect(PUBREC)
    while '"first_seq":1,' in good(thebes("request", "$JS.API.STREAM.INFO.mqtt~store", "", "--server", server.url())):
        for _ in range(50):
            sender.publish("garbage", filler(60000), retain=True)
    server.again()
    join(server, "sender", keep=True).publish("t", "with QoS 2", 2, id=9, dup=True)
    reader = join(server, "reader", keep=True)
    assert next_packets(reader, 32) == [(PUBREL, id) for id in range(1, 33)]
    for id in range(1, 32):
        reader.ack(PUBCOMP, id)
    reader.disconnect()
    reader = join(server, "reader", keep=True)
    assert next_packets(reader, 32) == [(PUBREL, id) for id in range(1, 33)]
    reader.ack(PUBCOMP, 32)
    assert next_packets(reader, 3) == [(PUBLISH, 1), (PUBLISH, 2), (PUBLISH, 3)]
    server.again()
    reader = join(server, "reader", keep=True)
    assert read_queue(reader, {1, 3}) == ["with QoS 1"]
    server.again()
    reader = join(server, "reader", keep=True)
    join(server).publish("t", "next", 2)
    assert next_packets(reader, 1) == [(PUBLISH, 5)]  # the probe has covered its id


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


async def test_planned_switch_doubles_no_message_after_an_earlier_one_is_forgotten(make_server, connect, join):
    east, west, north = [await Region(make_server, connect, name, more=port_config()).open() for name in ("east", "west", "north")]
    login = {"user": "admin", "password": PASSWORD}
    begin(join, east.server, **login)
    await west.follow(east)
    await west.promote()
    join(west.server, "meter", keep=True, **login).sync()
    last = (await stream_info(west.nc, "mqtt~store"))["state"]["last_seq"]
    east.server.kill()
    good(west.run("region", "forget", "-y"))
    await eventually(lambda: stream_info(west.nc, "mqtt~store"), lambda info: info["state"]["last_seq"] > last, "the new stamp")
    await north.follow(west)
    await north.promote()
    meter = join(north.server, "meter", keep=True, **login)
    meter.publish("t", "old", 2, id=1, dup=True)
    assert read_queue(join(north.server, "reader", keep=True, **login), set()) == ["old"]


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
@pytest.mark.store_files
def test_recovery_of_a_damaged_store_drops_no_message_and_later_kills_double_none(serve, join):
    server, mark = serve(), unique().encode()
    meter = begin(join, server)
    meter.send(packet(PUBREL, b"\0\1", 2) + meter.message("in the same batch", mark, 1, retain=True))
    meter.expect(PUBACK)
    meter.publish("behind the damage", retain=True)
    assert server.stop() == 0
    for path in server.store.rglob("*"):
        if path.is_file():
            damage_text(path, mark)
    server.start()
    until(lambda: thebes("station", "recover", "mqtt~store", "--accept-loss", "--server", server.url())[0] == 0, "the recovery", 20, 0.2)
    for is_repeat in False, True:
        meter = join(server, "meter", keep=True)
        meter.send(meter.message("t", "new", 2, id=1, dup=is_repeat))
        meter.expect(PUBREC)
        server.again()
    assert read_queue(join(server, "reader", keep=True), set()) == ["old", "new"]


NUMBERS = [str(n) for n in range(40)]


def queue_numbers(server, join):
    sender = join(server)
    for payload in [*NUMBERS, "end"]:
        sender.publish("t", payload, 2)


@pytest.mark.bulk
@pytest.mark.parametrize("protocol, acknowledges_itself", [(paho.MQTTv311, False), (paho.MQTTv5, False), (paho.MQTTv311, True)])
def test_paho_gives_up_its_packet_ids(serve, join, protocol, acknowledges_itself):
    """With manual_ack, Paho answers no PUBREL for an id that it does not hold."""
    server, log, payloads = serve(), [], []
    join(server, "reader", keep=True).subscribe("t", options=2)
    copy_files([server])
    client = paho.Client(paho.CallbackAPIVersion.VERSION2, "reader", protocol=protocol, manual_ack=acknowledges_itself,
                         **({} if protocol == paho.MQTTv5 else {"clean_session": False}))
    client.on_log = lambda _client, _data, _level, line: log.append(line)
    client.on_message = lambda _client, _data, message: (payloads.append(message.payload.decode()), client.ack(message.mid, message.qos))

    def resume_until(is_done):
        lasting = paho.Properties(paho.PacketTypes.CONNECT)
        lasting.SessionExpiryInterval = 3600
        client.connect("127.0.0.1", urlparse(server.mqtt).port, **({"clean_start": False, "properties": lasting} if protocol == paho.MQTTv5 else {}))
        until(lambda: client.loop(0.1) == paho.MQTT_ERR_SUCCESS and is_done(), "Paho's messages", 60, 0)

    join(server).publish("t", "forgotten", 2)
    resume_until(lambda: any(line.startswith("Received PUBLISH") for line in log))
    assert payloads == []
    put_back_files([server])
    queue_numbers(server, join)
    resume_until(lambda: "end" in payloads)
    client.disconnect()
    assert payloads == ["forgotten", *NUMBERS, "end"]


@pytest.mark.bulk
@pytest.mark.other_client
@pytest.mark.parametrize("version", [4, 5])
def test_mqtt_js_and_mosquitto_answer_the_extra_pubrels(serve, join, tmp_path, version):
    first, server = serve(), serve()
    for name in "js", "mosquitto":
        join(first, name, keep=True).subscribe("t", options=2)
    queue_numbers(first, join)
    good(thebes("backup", tmp_path / "backup", "--server", first.url()))
    good(thebes("restore", tmp_path / "backup", "--server", server.url()))

    def output(*argv, **how):
        return subprocess.run(list(map(str, argv)), stdout=subprocess.PIPE, text=True, timeout=60, check=True, **how).stdout

    script = Path(__file__).with_name("subscriber.mjs").read_text()
    assert json.loads(output("node", "--input-type=module", "-", server.mqtt, version, "js", input=script, cwd=BUILD / "e2e-mqtt")) == {"payloads": NUMBERS, "releases": 82}
    log = output("mosquitto_sub", "-h", "127.0.0.1", "-p", urlparse(server.mqtt).port, "-V", {4: "311", 5: "5"}[version], "-i", "mosquitto", "-c", "-t", "nothing",
                 "-C", 41, "-d").splitlines()
    assert [line for line in log if line.isalnum()] == [*NUMBERS, "end"] and sum("sending PUBCOMP" in line for line in log) >= 81
