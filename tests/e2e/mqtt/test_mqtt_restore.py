# SPDX-License-Identifier: Apache-2.0
"""A restore while devices reconnect, and so create a new store."""
import contextlib
import threading
import time

import pytest

from mqtt_wire import Client, Closed, port_config
from support.cli_run import good, lines, thebes
from support.harness import until
from support.replicas import Nodes, request

pytestmark = pytest.mark.thebes


@pytest.fixture
def backup(serve, join, tmp_path):
    """Has a retained message, and one that waits for the session `lamp`."""
    server = serve()
    lamp = join(server, "lamp", keep=True)
    lamp.subscribe("orders")
    lamp.disconnect()
    office = join(server)
    office.publish("orders", "switch off")
    office.publish("settings", "saved", retain=True)
    good(thebes("backup", tmp_path / "backup", "--server", server.url()))
    server.kill()
    return tmp_path / "backup"


@contextlib.contextmanager
def reconnecting(servers, reports_status=False):
    """Runs a device for each server, which connects again as soon as it is closed. Yields their numbers of connections."""
    counts, stop = [0] * len(servers), threading.Event()

    def run(index):
        while not stop.is_set():
            device = Client(servers[index], 4)
            with contextlib.suppress(Closed, ConnectionError), contextlib.closing(device.input), device.socket:
                if device.connect(f"sensor-{index}", keep=True).connack.reason:
                    continue
                if reports_status:
                    device.publish(f"status/{index}", "online", retain=True)
                counts[index] += 1
                while not stop.wait(0.02):
                    device.publish("readings", "21")

    threads = [threading.Thread(target=run, args=(index,)) for index in range(len(servers))]
    for thread in threads:
        thread.start()
    try:
        until(lambda: all(counts), "the devices")
        yield counts
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def refusal(*words):
    code, _, err = thebes("restore", *words)
    assert code == 1 and "stream mqtt~store is not restored" in err
    return err


def check_restored(join, server):
    lamp = join(server, "lamp", keep=True)
    lamp.subscribe("settings")
    assert lamp.connack.present and lamp.payloads() == ["switch off", "saved"]


def test_restore_replaces_a_store_that_has_only_reconnected_devices(serve, join, backup):
    server = serve()
    with reconnecting([server, server]) as counts:
        assert "restored stream mqtt~store" in good(thebes("restore", backup, "--server", server.url()))
        until(lambda: min(counts) > 1, "the return of the devices")
        check_restored(join, server)
        assert "mqtt~store is there already" in good(thebes("restore", backup, "--server", server.url()))
        assert join(server, "lamp", keep=True).payloads() == []


def test_a_store_with_messages_is_replaced_only_on_request(serve, join, backup):
    server = serve()
    with reconnecting([server], reports_status=True):
        assert "retained messages: 1. It stays as it is; --replace-mqtt" in refusal(backup, "--server", server.url())
        assert [m["topic"] for m in lines(thebes("mqtt", "retained", "--json", "--server", server.url()))] == ["status/0"]
        for _ in range(2):  # the second time, the restored store goes back
            good(thebes("restore", backup, "--replace-mqtt", "--server", server.url()))
            check_restored(join, server)


def test_restore_discards_only_the_statuses_and_deliveries_of_connected_devices(serve, join, backup):
    server = serve()
    door, twin = (join(server, name, keep=True, will=("door/state", "offline", 1, True)) for name in ("door", "twin"))
    door.subscribe("door/orders")
    door.publish("door/state", "online", retain=True)
    twin.publish("door/orders", "open")  # the door does not acknowledge it

    twin.publish("door/settings", "new", retain=True)
    assert "retained messages: 2" in refusal(backup, "--server", server.url())
    twin.publish("door/settings", "", retain=True)

    sleeper = join(server, "sleeper", keep=True)
    sleeper.subscribe("alarms")
    sleeper.disconnect()
    twin.publish("alarms", "fire")
    assert "queued messages: 2" in refusal(backup, "--server", server.url())
    good(thebes("mqtt", "rm", "sleeper", "-y", "--server", server.url()))

    assert "restored stream mqtt~store" in good(thebes("restore", backup, "--server", server.url()))
    check_restored(join, server)


async def test_nothing_is_acknowledged_between_the_check_of_a_store_and_its_removal(serve, join, connect):
    server = serve()
    device, admin = join(server, "door", keep=True), await connect(server)
    hold_end = time.monotonic() + 7
    assert (await request(admin, "THEBES.MQTT.LIST.mqtt~store", {"prepare_removal": True}))["expendable"]

    def publish():
        with contextlib.suppress(Closed, ConnectionError):
            device.publish("door/settings", "new", retain=True)
            acknowledged.set()

    acknowledged, thread = threading.Event(), threading.Thread(target=publish)
    thread.start()
    kept = good(thebes("mqtt", "retained", "--server", server.url()))
    assert (await request(admin, "STREAM.DELETE.mqtt~store"))["success"]
    is_late = time.monotonic() > hold_end
    thread.join()
    assert is_late or ("no retained messages" in kept and not acknowledged.is_set())


def test_the_queue_of_a_client_that_was_connected_before_a_crash_is_not_discarded(serve, join, backup):
    server = serve()
    join(server, "door", keep=True).subscribe("door/orders")
    join(server).publish("door/orders", "open")
    server.kill()
    server.start()
    until(lambda: thebes("mqtt", "ls", "--server", server.url())[0] == 0, "the leader")
    assert "queued messages: 1" in refusal(backup, "--server", server.url())


def test_a_damaged_backup_replaces_nothing(serve, join, backup):
    server = serve()
    device = join(server, "new", keep=True)
    largest = max((path for path in (backup / "data").rglob("*") if path.is_file()), key=lambda path: path.stat().st_size)
    largest.write_bytes(largest.read_bytes()[:-1])
    assert largest.name in refusal(backup, "--replace-mqtt", "--station", "mqtt~store", "--server", server.url())
    device.sync()


def test_restore_works_while_devices_reconnect_to_three_nodes(make_server, join, backup):
    nodes = Nodes(make_server, config="stations { default_replicas: 3 }\n" + port_config()).start()
    with reconnecting([nodes[0], nodes[1], nodes[2]], reports_status=True) as counts:
        good(thebes("restore", backup, "--replace-mqtt", "--server", nodes[1].url()))
        until(lambda: min(counts) > 1, "the return of the devices")
        check_restored(join, nodes[2])
        assert "mqtt~store is there already" in good(thebes("restore", backup, "--server", nodes[0].url()))


def test_clients_wait_after_a_removal_so_that_a_restore_can_take_the_name(serve, join):
    server = serve()
    join(server, "lamp", keep=True).disconnect()
    before = time.monotonic()
    good(thebes("station", "rm", "mqtt~store", "-y", "--server", server.url()))
    assert not join(server, "lamp", keep=True).connack.present and time.monotonic() - before > 2
