# SPDX-License-Identifier: Apache-2.0
"""A full disk and a failing one: nothing is acknowledged that is not stored, and the service resumes."""
import contextlib
import json
from pathlib import Path

import pytest

from mqtt_wire import CONFIG, PUBACK, PUBCOMP, PUBREC, PUBREL, Closed, packet, port_config
from support.cli_run import good, thebes
from support.harness import until
from support.hostile_schemas import compiled
from test_full_disk import MIB, on_tmpfs  # noqa: F401

pytestmark = [pytest.mark.thebes, pytest.mark.bulk]
QUOTA_EXCEEDED = 0x97
REQUESTS = {PUBACK: lambda client: client.message("plain", "QoS 1", 1, id=2), PUBREC: lambda client: client.message("stored", "QoS 2", 2, id=3),
            PUBCOMP: lambda _: packet(PUBREL, b"\0\1", 2)}


def begin(server, join):
    """Leaves a subscriber without a connection. Returns a publisher for each kind of answer."""
    good(thebes("station", "add", "readings", "--subjects", "stored", "--max-age", "1d", "--server", server.url()))
    reader = join(server, "reader", keep=True)
    reader.subscribe("plain", "stored", options=2)
    reader.disconnect()
    senders = {kind: join(server, f"sender{kind}", keep=True) for kind in REQUESTS}
    senders[PUBCOMP].send(senders[PUBCOMP].message("stored", "before", 2, id=1))
    senders[PUBCOMP].expect(PUBREC)
    return senders


def last_packets(client):
    found = []
    with contextlib.suppress(Closed):
        while True:
            found.append(client.read().kind)
    return found


def expect_all_once(server, join):
    """Repeats the requests as clients do. Only the message with QoS 1 may arrive twice."""
    for kind, request in REQUESTS.items():
        sender = join(server, f"sender{kind}", keep=True)
        data = request(sender)
        sender.send(data if kind == PUBCOMP else bytes([data[0] | 8]) + data[1:])
        assert sender.connack.present and sender.expect(kind).reason == 0
    assert sorted(join(server, "reader", keep=True).payloads()) in (["QoS 1", "QoS 2", "before"], ["QoS 1", "QoS 1", "QoS 2", "before"])
    assert json.loads(good(thebes("request", "$JS.API.STREAM.INFO.readings$1", "", "--server", server.url())))["state"]["messages"] == 2


def begin_on_full_disk(server, join, free_bytes):
    (server.directory / "server.conf").write_text(CONFIG + port_config())
    senders = begin(server.again(), join)
    good(thebes("station", "add", "filler", "--subjects", "filler", "--max-age", "1d", "--server", server.url()))
    server.leave_free(free_bytes)
    until(lambda: "10047" in thebes("request", "filler", "", "--server", server.url())[1], "a full disk", pause=0.1)
    return senders


def test_full_disk_refuses_messages_and_delivers_queues(on_tmpfs, join):  # noqa: F811
    senders = begin_on_full_disk(on_tmpfs, join, 176 * MIB)
    for kind, sender in senders.items():
        sender.send(REQUESTS[kind](sender))
    assert [sender.expect(kind).reason for kind, sender in senders.items()] == [QUOTA_EXCEEDED, QUOTA_EXCEEDED, 0]
    assert join(on_tmpfs, "reader", keep=True).receive().payload == b"before"


@pytest.mark.parametrize("ends_with_a_kill", [False, True])
def test_used_up_reserve_delays_answers_until_there_is_space(on_tmpfs, dial, join, ends_with_a_kill):  # noqa: F811
    server = on_tmpfs
    senders = begin_on_full_disk(server, join, 128 * MIB)
    senders[PUBCOMP].send(REQUESTS[PUBCOMP](senders[PUBCOMP]))  # only this request needs a write
    until(lambda: "clients wait, because writing the stream mqtt~store has failed" in server.log_text(), "the warning")
    for kind in (PUBACK, PUBREC):
        senders[kind].send(REQUESTS[kind](senders[kind]))
    if ends_with_a_kill:
        server.again()
        assert [last_packets(sender) for sender in senders.values()] == [[], [], []]
    server.leave_free(1024 * MIB)
    if ends_with_a_kill:
        until(lambda: dial(server).connect().connack.reason == 0, "a write", pause=0.1)
        expect_all_once(server, join)
        return
    assert [sender.expect(kind).reason for kind, sender in senders.items()] == [0, 0, 0]
    assert sorted(join(server.again(), "reader", keep=True).payloads()) == ["QoS 1", "QoS 2", "before"]


@pytest.mark.parametrize("kind", REQUESTS, ids=["PUBACK", "PUBREC", "PUBCOMP"])
def test_failed_sync_ends_the_server_without_an_answer(make_server, join, tmp_path, kind):
    library, switch = compiled("failing_sync.so", [Path(__file__).parents[1] / "hostile" / "failing_sync.c"], "-fPIC", "-shared"), tmp_path / "fail"
    server = make_server(jetstream=True, config=CONFIG + port_config(),
                         env={"LD_PRELOAD": str(library), "FAILING_SYNC_FILE": str(switch), "ASAN_OPTIONS": "verify_asan_link_order=0"})
    sender = begin(server, join)[kind]
    switch.touch()
    with contextlib.suppress(ConnectionError):  # a checkpoint may be the first to fail
        sender.send(REQUESTS[kind](sender))
    assert last_packets(sender) == [] and server.process.wait(60) != 0 and "[FTL]" in server.log_text()
    switch.unlink()
    expect_all_once(server.again(), join)
