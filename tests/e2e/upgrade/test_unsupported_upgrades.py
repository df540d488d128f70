# SPDX-License-Identifier: Apache-2.0
"""A rolling upgrade from a version before 0.7.0, or from an unfinished upgrade to it, is refused and changes nothing.

Both ways that the refusal names must work. THEBES_UNSUPPORTED_BIN names 0.6.0, and THEBES_PREVIOUS_BIN 0.7.0."""
import asyncio
import hashlib
import os
import socketserver
import subprocess
import threading
from pathlib import Path

import pytest

from old_peer import OldPeer
from support.cli_run import good, thebes
from support.harness import START_SECONDS, Server, binary_under_test, eventually, free_port, read_files, until
from support.mqtt_probe import accepts_device
from support.releases import FORMAT_LEVEL, RAISED_LEVEL, STORES, store_level, unpack
from support.replicas import Load, Nodes, all_current, lead_at, publish, read_all, stream_info, wipe

UNSUPPORTED, PREVIOUS = (os.environ.get(name) for name in ("THEBES_UNSUPPORTED_BIN", "THEBES_PREVIOUS_BIN"))
TOO_OLD = ("runs a version before 0.7.0", "stop all nodes", "upgrade all nodes to 0.7.0 first")
UNFINISHED = ("runs 0.7.0, but its upgrade is not finished", "format level 9", "stop all nodes")
BOTH_SIDES = "both sides need Thebes 0.7.0 or later"

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
needs_releases = pytest.mark.skipif(
    not (UNSUPPORTED and PREVIOUS),
    reason="needs releases in THEBES_UNSUPPORTED_BIN and THEBES_PREVIOUS_BIN, which scripts/test --full builds")


def files_of(store):
    return read_files(store, lambda path: (path.stat().st_mtime_ns, hashlib.sha256(path.read_bytes()).digest()))


def assert_refused(node, words):
    """Starts this version on a stopped node."""
    before, node.binary = files_of(node.store), binary_under_test()
    done = subprocess.run(node.argv(), capture_output=True, text=True, timeout=START_SECONDS)
    assert done.returncode == 1, done.stderr
    for word in *words, "thebes cluster finish-upgrade", "The store was not changed":
        assert word in done.stderr, done.stderr
    assert files_of(node.store) == before


# ---- beside a mock ----

@pytest.mark.parametrize("archive", ["0.6.0", None], ids=["old store", "empty disk"])
@pytest.mark.parametrize("peer, words", [(("0.5.0", 5), TOO_OLD), (("0.6.0", 6, 9), TOO_OLD), (("0.7.0", 6, 9), UNFINISHED)],
                         ids=["0.5.0", "0.6.0", "0.7.0 at level 9"])
def test_node_starts_only_when_the_older_one_has_stopped(make_server, tmp_path, archive, peer, words):
    nodes, directory = Nodes(make_server), tmp_path / "server0"
    directory.mkdir()
    if archive:
        unpack(STORES / f"{archive}.tar.xz", directory, "store")

    with OldPeer(nodes.ports[1], *peer):
        assert_refused(Server(directory, config=nodes.text(0), jetstream=True), ("node n1", *words))
    assert [store_level(node.store) for node in nodes.start()] == [RAISED_LEVEL if archive else FORMAT_LEVEL] * 3


def test_store_is_raised_beside_a_node_with_a_finished_upgrade(make_server, tmp_path):
    nodes = Nodes(make_server)
    unpack(STORES / "0.6.0.tar.xz", tmp_path / "server0", "store")
    with OldPeer(nodes.ports[1], "0.7.0", 6, RAISED_LEVEL):
        assert store_level(make_server(config=nodes.text(0), jetstream=True).store) == RAISED_LEVEL


@pytest.mark.parametrize("release, is_old", [("0.6.0", True), ("0.7.0", False), ("0.10.0-dev", False)])
def test_command_refuses_a_server_that_is_too_old(release, is_old):
    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            self.wfile.write(b'INFO {"thebes":"%s","max_payload":1000,"headers":true}\r\n' % release.encode())
            for line in self.rfile:
                self.wfile.write(b"PONG\r\n" if line.startswith(b"PING") else b"")

    with socketserver.TCPServer(("127.0.0.1", 0), Handler) as mock:
        threading.Thread(target=mock.handle_request, daemon=True).start()
        code, _, error = thebes("pub", "a", "b", "--server", f"127.0.0.1:{mock.server_address[1]}")
    assert code == int(is_old), error
    assert (f"the server runs Thebes {release}" in error) == is_old


# ---- beside the releases ----

@pytest.fixture
def nodes(make_server):
    return Nodes(lambda **options: make_server(binary=Path(UNSUPPORTED), **options)).start()


@pytest.fixture
async def nc(nodes, connect):
    client = await connect(nodes[2], allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05)
    await client.jetstream().add_stream(name="S", subjects=["s.>"], num_replicas=3, duplicate_window=3600)
    return client


async def start(nodes, binary, *stopped):
    for node in stopped:
        node.binary = Path(binary)
    await asyncio.gather(*(asyncio.to_thread(node.start) for node in stopped))
    await asyncio.to_thread(nodes.ready)


async def stop(*nodes):
    assert await asyncio.gather(*(asyncio.to_thread(node.stop) for node in nodes)) == [0] * len(nodes)


async def roll(nodes, binary, load):
    for node in nodes:
        await stop(node)
        await start(nodes, binary, node)
        await load.advances(20)


async def assert_each_node_has(nc, acked):
    for name in "n0", "n1", "n2":
        await all_current(nc)
        await lead_at(nc, name)
        assert await read_all(nc) == acked


@needs_releases
@pytest.mark.release
async def test_cluster_of_0_6_refuses_a_rolling_upgrade_and_is_upgraded_when_all_nodes_stop(nodes, nc):
    load = Load([nc], each=2, pause=0.01)
    await load.advances(20)
    await stop(nodes[0])
    await asyncio.to_thread(assert_refused, nodes[0], TOO_OLD)
    await start(nodes, UNSUPPORTED, nodes[0])
    await load.advances(20)

    await stop(*nodes)
    await start(nodes, binary_under_test(), *nodes)
    await load.advances(20)
    await assert_each_node_has(nc, await load.end())
    assert [store_level(node.store) for node in nodes] == [RAISED_LEVEL] * 3


@needs_releases
@pytest.mark.release
@pytest.mark.parametrize("has_empty_disk", [False, True], ids=["old store", "empty disk"])
async def test_cluster_of_0_7_is_upgraded_only_after_finish_upgrade(nodes, nc, has_empty_disk):
    load = Load([nc], each=2, pause=0.01)
    await roll(nodes, PREVIOUS, load)
    await stop(nodes[0])
    if has_empty_disk:
        wipe(nodes[0])
    await asyncio.to_thread(assert_refused, nodes[0], UNFINISHED)
    await start(nodes, PREVIOUS, nodes[0])
    await all_current(nc)

    # The attempt has not ended the time for a rollback.
    await roll(nodes, UNSUPPORTED, load)
    await roll(nodes, PREVIOUS, load)

    def finish_upgrade():
        until(lambda: thebes("cluster", "finish-upgrade", "--server", nodes[1].url())[0] == 0, "the end of the upgrade")
        until(lambda: all(store_level(node.store) == RAISED_LEVEL for node in nodes), "the new level on all nodes")

    await asyncio.to_thread(finish_upgrade)
    await roll(nodes, binary_under_test(), load)
    await assert_each_node_has(nc, await load.end())


@needs_releases
@pytest.mark.release
async def test_node_that_was_down_during_the_upgrade_is_raised_when_it_returns(nodes, nc):
    acked = {(await publish(nc.jetstream(), "s.a", "old")).seq: "old"}
    await all_current(nc)
    await stop(*nodes)
    for node in nodes:
        node.binary = binary_under_test()
    await asyncio.gather(*(asyncio.to_thread(node.start) for node in nodes.others(nodes[0])))
    await stream_info(nc)
    acked[(await publish(nc.jetstream(), "s.a", "new")).seq] = "new"

    await start(nodes, binary_under_test(), nodes[0])
    await assert_each_node_has(nc, acked)


@needs_releases
@pytest.mark.release
async def test_the_mqtt_store_of_0_6_gets_three_replicas_and_a_station_keeps_one(make_server, connect):
    nodes = Nodes(lambda **options: make_server(binary=Path(UNSUPPORTED), **options),
                  config='mqtt { listen: "127.0.0.1:-1" }').start()
    good(thebes("station", "add", "old", "--server", nodes[0].url(), executable=UNSUPPORTED))
    until(lambda: accepts_device(nodes[0]), "a session")
    assert (await stream_info(await connect(nodes[0]), "mqtt~store"))["config"]["num_replicas"] == 1

    await stop(*nodes)
    await start(nodes, binary_under_test(), *nodes)
    nc = await connect(nodes[0])
    await all_current(nc, "mqtt~store")
    assert (await stream_info(nc, "old$1"))["config"]["num_replicas"] == 1


@needs_releases
@pytest.mark.release
@pytest.mark.parametrize("jetstream", [False, True])
def test_a_node_of_0_6_that_dials_gets_no_route(make_server, jetstream):
    """Its clients would bypass the checks of later versions, such as the refusal of an outdated command."""
    nodes = Nodes(make_server).start()
    nodes.ports.append(free_port())  # no other node dials it
    old = make_server(config=nodes.text(3), jetstream=jetstream, binary=Path(UNSUPPORTED))
    for server in *nodes, old:
        until(lambda server=server: "node n3 runs a version before 0.7.0" in server.log_text(), "the refusal")
    assert not any("Route to node n3 is open" in node.log_text() for node in nodes)


def link_config(kind, name, port, other_port=None):
    if kind == "leaf":
        remotes = f'remotes: [{{ url: "nats-leaf://127.0.0.1:{other_port}" }}]' if other_port else ""
        return f'leafnodes {{ listen: "127.0.0.1:{port}"\n{remotes} }}'
    remotes = f'gateways: [{{ name: hub, url: "nats://127.0.0.1:{other_port}" }}]' if other_port else ""
    return f'gateway {{ name: {name}, listen: "127.0.0.1:{port}"\n{remotes} }}'


def start_linked(make_server, kind, binary, old_side):
    """Returns the server of this version, and the other one."""
    port, binaries = free_port(), {old_side: Path(binary)}
    hub = make_server(config=link_config(kind, "hub", port), binary=binaries.get("hub"))
    spoke = make_server(config=link_config(kind, "spoke", free_port(), port), binary=binaries.get("spoke"))
    return (spoke, hub) if old_side == "hub" else (hub, spoke)


@needs_releases
@pytest.mark.release
@pytest.mark.parametrize("old_side", ["hub", "spoke"])
@pytest.mark.parametrize("kind", ["leaf", "gateway"])
def test_a_link_to_0_6_is_refused(make_server, kind, old_side):
    new, _ = start_linked(make_server, kind, UNSUPPORTED, old_side)
    until(lambda: BOTH_SIDES in new.log_text(), "the refusal")


@needs_releases
@pytest.mark.release
@pytest.mark.parametrize("old_side", ["hub", "spoke"])
@pytest.mark.parametrize("kind", ["leaf", "gateway"])
async def test_a_link_to_0_7_carries_messages_for_many_queue_groups(make_server, connect, kind, old_side):
    """The names of the groups exceed one line of the protocol."""
    clients = [await connect(server) for server in start_linked(make_server, kind, PREVIOUS, old_side)]
    for subject, (sender, receiver) in ("out", clients), ("back", clients[::-1]):
        members = [await receiver.subscribe(subject, f"{number:0200}") for number in range(400)]
        probe = await receiver.subscribe(f"{subject}.probe")

        async def arrived(sender=sender, probe=probe):
            await sender.publish(probe.subject)
            return probe.pending_msgs

        await eventually(arrived, bool, "the interest", pause=0.05)
        await sender.publish(subject, b"x")
        assert [(await member.next_msg(30)).data for member in members] == [b"x"] * len(members)
