# SPDX-License-Identifier: Apache-2.0
"""A site of the previous release is upgraded while it works: three nodes with MQTT devices and flows, and a second region that copies them.
THEBES_PREVIOUS_BIN names the binary of that release, and THEBES_UNSUPPORTED_BIN that of the one before it."""
import asyncio
import json
import subprocess
from collections import Counter

import pytest

from mqtt.mqtt_load import MqttNodes, Sender, paho_client
from support.cli_run import environment, good
from support.harness import binary_under_test, eventually, free_port, until
from support.region_sites import OUTDATED, PASSWORD, Region, become_equal, expect_outdated_finding, messages_of
from support.releases import FORMAT_LEVEL, earlier_releases, store_level
from support.replicas import Load, all_current, lead_at, publish, read_all, stream_info
from test_released_cluster import unless_unavailable

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.release, pytest.mark.bulk]

LOGINS = f"""
    authorization {{ users: [{{ user: admin, password: "{PASSWORD}" }}] }}
    no_auth_user: admin
    accounts {{ SYS {{ users: [{{ user: system, password: "{PASSWORD}" }}] }} }}
    system_account: SYS
    outbound_allow: ["127.0.0.1"]
"""
EVENTS, COPIES, TOTALS = STATIONS = "events$1", "copies$1", "totals$1"
SESSIONS = "mqtt~store"
SECONDS = 120


def leaf_config(port):
    return f'leafnodes {{ listen: "127.0.0.1:{port}", reconnect: "100ms", no_advertise: true }}\n'


class East(MqttNodes):
    def __init__(self, make_server):
        super().__init__(make_server, LOGINS, journal="slot_size: 4MB, slot_count: 4")
        self.leaf_ports = [free_port() for _ in self.ports]

    def text(self, index):
        return f"{super().text(index)}\n{leaf_config(self.leaf_ports[index])}"


def run(server, *words, user="admin", input=""):
    """Uses the command line of the version that the server runs."""
    done = subprocess.run([server.binary, *map(str, words), "--server", server.url(user, PASSWORD), "--timeout", "60s"], env=environment(), input=input,
                          capture_output=True, text=True, timeout=SECONDS)
    return done.returncode, done.stdout, done.stderr


def restart(server, binary):
    assert server.stop() == 0
    server.binary = binary
    server.start()


async def finish_upgrade(*servers):
    """Returns when each server has the level of this version, which may be that of the previous release."""
    await asyncio.to_thread(until, lambda: run(servers[0], "cluster", "finish-upgrade", user="system")[0] == 0, "the end of the upgrade", SECONDS)
    await asyncio.to_thread(until, lambda: all(store_level(each.store) == FORMAT_LEVEL for each in servers), "the new level", SECONDS)


class Devices:
    """Two publishers with QoS 2, of which the station `events` stores one. Each node has a subscriber, and two more sessions stay offline."""

    def __init__(self, ports):
        self.received, self.clients = {}, []
        for index in range(3):
            self.subscribe(f"reader{index}", ports[index])
        self.close(self.subscribe("sleeper", ports[0]), self.subscribe("traveller", ports[0]))
        self.senders = [Sender(topic, 2, port, at_once=1) for topic, port in (("devices/stored", ports[0]), ("plain", ports[1]))]
        self.clients += [sender.client for sender in self.senders]

    def join(self, name, port, **callbacks):
        log = self.received.setdefault(name, [])
        self.clients.append(paho_client(name, port, on_message=lambda _c, _d, m: log.append((m.topic, int(m.payload))), **callbacks))
        return self.clients[-1]

    def subscribe(self, name, port):
        """Subscribes only once, so the session must outlast each restart."""
        granted = []
        client = self.join(name, port, on_subscribe=lambda _c, _d, _id, reasons, _p: granted.extend(reasons))
        until(client.is_connected, "a CONNACK", SECONDS)
        client.subscribe([("devices/+", 2), ("plain", 2)])
        assert [reason.value for reason in until(lambda: granted, "a SUBACK", SECONDS)] == [2, 2]
        return client

    def close(self, *clients):
        for client in clients:
            client.disconnect()
            client.loop_stop()
            self.clients.remove(client)

    def advance(self):
        for sender, goal in [(each, each.acknowledged + 20) for each in self.senders]:
            until(lambda: sender.acknowledged >= goal, "progress of a device", SECONDS)  # noqa: B023

    def end(self):
        """Returns the payloads that the station must have."""
        for sender in self.senders:
            sender.goes_on = False
        until(lambda: all(each.acknowledged == each.sent for each in self.senders), "the last acknowledgements", SECONDS)
        return [str(number) for number in range(self.senders[0].sent)]

    def check(self, *names):
        """These subscribers get each message once and in order."""
        for name in names:
            log = self.received[name]
            until(lambda: len(set(log)) == sum(each.sent for each in self.senders), f"all messages at {name}", SECONDS, 0.2)  # noqa: B023
            for sender in self.senders:
                assert [number for topic, number in log if topic == sender.topic] == list(range(sender.sent)), (name, sender.topic)


async def last_seq(nc, stream):
    return (await stream_info(nc, stream))["state"]["last_seq"]


async def reaches(nc, stream, seq):
    await eventually(lambda: last_seq(nc, stream), lambda last: last >= seq, f"sequence {seq} in {stream}", SECONDS, 0.1)


async def check_flows(nc, events):
    """The flow `copy` wrote each event once and in order, and the aggregate counted each once."""
    async def totals():
        return {result["key"]: result["n"] for result in map(json.loads, (await read_all(nc, TOTALS)).values())}

    await reaches(nc, COPIES, len(events))
    assert list((await read_all(nc, COPIES)).values()) == events
    counts = Counter(f"{EVENTS}.final" if ":" in text else "devices.stored" for text in events)
    assert await eventually(totals, lambda found: sum(found.values()) >= len(events), "the totals", SECONDS, 0.2) == counts


@pytest.mark.parametrize("old", earlier_releases("THEBES_PREVIOUS_BIN"))
async def test_mqtt_flows_and_a_region_go_on_through_an_upgrade_under_load(make_server, connect, request, old):
    east = East(lambda **options: make_server(binary=old, **options)).start()
    west_mqtt_port = free_port()
    west = make_server(binary=old, jetstream=True, config=f"""server_name: west
        max_payload: 64KB
        mqtt {{ listen: "127.0.0.1:{west_mqtt_port}" }}
        {LOGINS}{leaf_config(free_port())}""")
    new = binary_under_test()
    good(run(east[0], "station", "add", "events", "--subjects", "devices.>", "--dedup", "1h", "--max-age", "1d"))
    for name in ("copies", "totals"):  # flows rename message ids, so no duplicate window hides a repeat
        good(run(east[0], "station", "add", name, "--max-age", "1d"))
    good(run(east[0], "flow", "add", "copy", "--from", "events", "--to", "copies"))
    good(run(east[0], "flow", "add", "count", "--from", "events", "--group-by", "subject", "--window", "none", "--select", "n = count(*)", "--to", "totals"))
    addresses = ",".join(f"nats-leaf://127.0.0.1:{port}" for port in east.leaf_ports)
    good(run(west, "region", "follow", addresses, "--login", "admin", "--secret-file", "-", input=PASSWORD))
    *clients, far = [await connect(each, allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05) for each in (*east.nodes, west)]
    nc = clients[0]
    devices = Devices(east.mqtt_ports)
    request.addfinalizer(lambda: devices.close(*devices.clients))
    load = Load(clients, each=1, subject=f"{EVENTS}.final", pause=0.02)

    async def all_advance():
        """New messages of both kinds of client pass the flow, and its output reaches the other region."""
        await asyncio.gather(load.advances(20), asyncio.to_thread(devices.advance))
        await reaches(far, COPIES, await last_seq(nc, EVENTS))

    async def lead(*leaders):
        for stream, leader in zip((SESSIONS, *STATIONS), leaders, strict=True):
            await all_current(nc, stream)
            with unless_unavailable():
                await lead_at(nc, f"n{leader % 3}", stream)

    async def roll(index, binary):
        """Each version leads the sessions and runs the flows in turn, and writes to leaders of the other version."""
        await asyncio.to_thread(restart, east[index], binary)
        await asyncio.to_thread(east.ready)
        for here, there in (index, index + 1), (index + 1, index):
            await lead(here, there, here, here)
            await all_advance()

    async def roll_west(binary):
        await asyncio.to_thread(restart, west, binary)
        await all_advance()

    await all_advance()
    for binary in new, old:
        await roll_west(binary)
    for index, binary in (0, new), (1, new), (2, new), (1, old), (0, old), (2, old), (0, new), (1, new), (2, new):
        await roll(index, binary)
    await finish_upgrade(*east.nodes)
    await roll(0, new)
    await roll_west(new)
    await finish_upgrade(west)
    await all_advance()

    acked = await load.end()
    of_devices = await asyncio.to_thread(devices.end)
    devices.join("sleeper", east.mqtt_ports[2])
    await asyncio.to_thread(devices.check, "reader0", "reader1", "reader2", "sleeper")
    events = await read_all(nc, EVENTS)
    assert {seq: text for seq, text in events.items() if ":" in text} == acked
    assert [text for text in events.values() if ":" not in text] == of_devices
    await check_flows(nc, list(events.values()))
    print(len(acked), "messages of NATS clients,", [each.sent for each in devices.senders], "of devices")

    # The other region takes over with the messages, the duplicate window, the state of both flows, and the sessions.
    good(await asyncio.to_thread(run, west, "region", "promote", "--planned"))
    assert await read_all(far, EVENTS) == events
    assert (await publish(far.jetstream(), f"{EVENTS}.final", acked[min(acked)])).duplicate
    await publish(far.jetstream(), f"{EVENTS}.final", "west:0")
    await check_flows(far, [*events.values(), "west:0"])
    devices.join("traveller", west_mqtt_port)
    await asyncio.to_thread(devices.check, "traveller")


async def open_regions(make_server, connect, east_binary, west_binary):
    return [await Region(make_server, connect, name, binary=binary).open() for name, binary in (("east", east_binary), ("west", west_binary))]


async def upgrade_region(region):
    await asyncio.to_thread(restart, region.server, binary_under_test())
    await region.open()


async def add_waiting_retries(region, count):
    """The group `workers` gets more state than an entry holds."""
    await region.add("jobs")
    await region.add_group("jobs", "workers", max_ack_pending=-1, ack_wait=3600 * 10**9)
    for _ in range(count - 1):
        await region.nc.publish("jobs.mail", b"x")
    await region.send("jobs.mail", "x")
    *jobs, last = await region.fetch("jobs", "workers", count)
    for job in jobs:
        await job.nak(3600)
    await last.ack_sync(timeout=30)


@pytest.mark.parametrize("old", earlier_releases("THEBES_PREVIOUS_BIN"))
async def test_a_region_of_the_previous_release_is_origin_and_copy_in_turn(make_server, connect, old):
    east, west = await open_regions(make_server, connect, old, binary_under_test())
    await add_waiting_retries(east, 3500)

    for origin, copy in (east, west), (west, east):
        await origin.add("brief")
        await origin.send("brief.a", "x")
        await copy.follow(origin)
        await become_equal(copy, origin, "brief")
        await origin.do("STREAM.DELETE.brief")
        await become_equal(copy, origin, "brief")

        status = await copy.promote()
        assert not status["unplanned"] and not status["saved"]
        assert (await copy.do("CONSUMER.INFO.jobs.workers"))["num_ack_pending"] == 3499


@pytest.mark.parametrize("old", earlier_releases("THEBES_UNSUPPORTED_BIN"))
@pytest.mark.parametrize("upgraded", ["origin", "copy"])
async def test_copying_pauses_beside_an_unsupported_region_until_that_is_upgraded(make_server, connect, old, upgraded):
    east, west = await open_regions(make_server, connect, old, old)
    await east.add("orders")
    await east.send("orders.new", "first")
    await west.follow(east)
    await become_equal(west, east, "orders")

    first, second = (east, west) if upgraded == "origin" else (west, east)
    await upgrade_region(first)
    await expect_outdated_finding(first)
    await east.send("orders.new", "second")
    await west.status(lambda s: OUTDATED in s["streams"][0].get("trouble", ""))
    assert len(await messages_of(west.nc, "orders")) == 1
    assert ("error" in await west.ask("THEBES.REGION.PROMOTE", {"planned": True})) == (upgraded == "copy")

    await west.promote(force=True)
    await east.status(lambda s: s["role"] == "fenced")
    await upgrade_region(second)
    status = await east.follow(west)
    assert [row["from"] for row in status["saved"]] == ["orders"]
    await become_equal(east, west, "orders")
