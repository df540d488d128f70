# SPDX-License-Identifier: Apache-2.0
"""An application that declares its stream in two clusters gets one stream."""
import asyncio
import signal
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
from nats.aio.client import Client
from nats.js.errors import APIError

from support.cli_run import good, thebes
from support.gateway_sites import DUPLICATES, Mesh, joined, listing
from support.harness import Server, until
from support.leaf_sites import BINARIES, logged, reconfigure, settle
from support.releases import earlier_releases
from support.replicas import request, trouble

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
type Connect = Callable[[Server], Awaitable[Client]]
ELSEWHERE = 15620


async def connect_all(connect: Connect, *clusters: list[Server]) -> list[Client]:
    """Returns a client of each cluster, when each node can reach the API of the others."""
    joined(*clusters)
    nodes = [node for cluster in clusters for node in cluster]
    until(lambda: not any(map(trouble, nodes)), "readiness", seconds=60, pause=0.05)
    clients = {node: await connect(node) for node in nodes}
    for node, client in clients.items():
        await asyncio.gather(*(settle(client, clients[other[0]]) for other in clusters if node not in other))
    return [clients[cluster[-1]] for cluster in clusters]


async def declare(client: Client, name: str, **config: object) -> int | None:
    """Returns the code of the error."""
    return (await request(client, f"STREAM.CREATE.{name}", {"name": name, **config})).get("error", {}).get("err_code")


async def test_a_second_stream_or_bucket_is_refused_with_the_way_to_the_first(mesh: Mesh, connect: Connect) -> None:
    west = mesh.cluster("west", jetstream=True)
    east = mesh.cluster("east", jetstream=True, gateway=listing(west))
    at_west, at_east = await connect_all(connect, west, east)
    await at_west.jetstream().create_key_value(bucket="locks")
    with pytest.raises(APIError, match="cluster west has the stream KV_locks: use it with the JetStream domain west"):
        await at_east.jetstream().create_key_value(bucket="locks")
    await (await at_east.jetstream(domain="west").create_key_value(bucket="locks")).status()

    assert [await declare(client, "JOBS") for client in (at_east, at_west, at_east)] == [None, ELSEWHERE, None]
    await request(at_east, "STREAM.DELETE.JOBS")
    assert await declare(at_west, "JOBS") is None

    reconfigure(east[0], f"{listing(west)}\n{DUPLICATES}")
    assert await declare(at_east, "JOBS") is None
    reconfigure(east[0], listing(west))
    assert [await declare(client, "JOBS") for client in (at_east, at_west)] == [None, None]
    assert "error" not in await request(at_east, "STREAM.UPDATE.JOBS", {"name": "JOBS", "max_msgs": 5})


async def test_stations_queues_mirrors_and_restores_may_repeat_a_name(
        mesh: Mesh, connect: Connect, tmp_path: Path) -> None:
    west = mesh.cluster("west", jetstream=True)
    east = mesh.cluster("east", jetstream=True, gateway=listing(west))
    at_west, at_east = await connect_all(connect, west, east)
    for nodes in west, east:
        good(thebes("station", "add", "orders", "--server", nodes[0].url()))
        good(thebes("queue", "add", "mails", "--server", nodes[0].url()))

    assert await declare(at_west, "LOG") is None
    assert await declare(at_east, "LOG", mirror={"name": "LOG", "external": {"api": "$JS.west.API"}}) is None
    await request(at_west, "STREAM.DELETE.LOG")
    assert await declare(at_west, "LOG") is None

    await request(at_east, "STREAM.DELETE.LOG")
    for name in "orders$1", "mails$1":
        await request(at_west, f"STREAM.DELETE.{name}")
    good(thebes("backup", tmp_path / "backup", "--server", west[0].url()))
    good(thebes("restore", tmp_path / "backup", "--server", east[0].url()))
    assert "error" not in await request(at_east, "STREAM.INFO.LOG")


@pytest.mark.parametrize("sizes", [(1, 1, 1), (3, 3)], ids=["three_servers", "two_clusters"])
async def test_of_declarations_at_the_same_time_exactly_one_succeeds(
        mesh: Mesh, connect: Connect, sizes: tuple[int, ...]) -> None:
    clusters: list[list[Server]] = []
    for name, size in zip(("west", "east", "north"), sizes, strict=False):
        clusters.append(mesh.cluster(name, size=size, jetstream=True, gateway=listing(*clusters) if clusters else ""))
    clients = await connect_all(connect, *clusters)
    names = [f"S{number}" for number in range(30)]
    outcomes = await asyncio.gather(*(asyncio.gather(*(declare(client, name) for client in clients)) for name in names))
    assert [sorted(codes, key=bool) for codes in outcomes] == [[None] + [ELSEWHERE] * (len(sizes) - 1)] * len(names)
    listed = [(await request(client, "STREAM.NAMES"))["streams"] or [] for client in clients]
    assert sorted(name for page in listed for name in page) == sorted(names)


async def test_a_silent_or_lost_cluster_blocks_nothing(mesh: Mesh, connect: Connect) -> None:
    west = mesh.cluster("west", jetstream=True)
    east = mesh.cluster("east", jetstream=True, gateway=listing(west))
    at_west, at_east = await connect_all(connect, west, east)
    assert [await declare(at_west, name) for name in "AB"] == [None, None]
    west[0].process.send_signal(signal.SIGSTOP)
    assert await declare(at_east, "A") is None
    logged(east[0], "Cluster west has not answered whether it has a stream A")

    # The overlap is checked again after the wait.
    overlapping = await asyncio.gather(*(declare(at_east, name, subjects=["same"]) for name in "CD"))
    assert sorted(overlapping, key=bool) == [None, 10065]
    west[0].kill()
    assert await declare(at_east, "B") is None


async def test_a_server_stops_while_it_waits_for_an_answer(mesh: Mesh, connect: Connect) -> None:
    west = mesh.cluster("west", jetstream=True)
    east = mesh.cluster("east", jetstream=True, gateway=listing(west))
    _, at_east = await connect_all(connect, west, east)
    west[0].process.send_signal(signal.SIGSTOP)
    await at_east.publish("$JS.API.STREAM.CREATE.S", b'{"name": "S"}', reply="answer")
    await at_east.flush()
    assert east[0].stop() == 0
    west[0].kill()


async def test_a_client_cannot_send_a_claim(mesh: Mesh, connect: Connect) -> None:
    client = await connect(mesh.cluster("west", jetstream=True)[0])
    await declare(client, "S")
    answer = await request(client, "STREAM.NAMES", {"thebes_claim": {"stream": "T", "cluster": "a", "domain": "a"}})
    assert answer["streams"] == ["S"]


@pytest.mark.parametrize("release", earlier_releases("THEBES_PREVIOUS_BIN"))
async def test_the_streams_of_the_previous_release_are_found(
        mesh: Mesh, connect: Connect, release: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setitem(BINARIES, "thebes", release)
        old = mesh.cluster("old", jetstream=True)
    new = mesh.cluster("new", jetstream=True, gateway=listing(old))
    at_old, at_new = await connect_all(connect, old, new)
    assert await declare(at_old, "OLD") is None
    assert [await declare(at_new, name) for name in ("OLD", "NEW")] == [ELSEWHERE, None]
