# SPDX-License-Identifier: Apache-2.0
"""When batches are packed, and packed batches through power cuts, secure deletes, encryption, catch-up, damage and limits."""
import asyncio
import json
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest
from nats.aio.client import Client

from support.cli_run import good, thebes
from support.damage_store import IN_DOUBT, counters
from support.erasure import check_whole, delete, files_with, wait_gone
from support.harness import PACKED, Server, eventually, nth_seq, read_files
from support.hostile_schemas import SOURCES, compiled
from support.powercut import Rig
from support.replicas import Nodes, all_current, lead_at, read_all, request, stream_info
from support.store_bytes import damage_text, filler, frames_in, read_unpacked

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

CONFIG = 'http: "127.0.0.1:-1"\nmax_payload: 64KB\njournal { slot_size: 1MB, slot_count: 4 }\n'
BATCH = 20


@pytest.fixture
def make_packing(make_server: Callable) -> Callable:
    def make(config: str = CONFIG, env: dict[str, str] | None = None, jetstream: bool = True) -> Server:
        return make_server(config=f"{config}\nfailpoints: true", jetstream=jetstream,
                           env={**(env or {}), "THEBES_FAILPOINT": "all_batches_packed"})
    return make


def mark(number: int) -> bytes:
    return b"<order %d>" % number


def text(number: int) -> str:
    return mark(number).decode() + ' {"state": "paid", "currency": "EUR"}' * 20


def texts(numbers: Iterable[int]) -> dict[int, str]:
    return {nth_seq(number): text(number) for number in numbers}


async def add_stream(nc: Client, name: str = "S", **settings: object) -> None:
    assert "error" not in await request(nc, f"STREAM.CREATE.{name}", {"name": name, "allow_atomic": True, **settings})


async def add_streams(nc: Client, replicas: int = 1) -> None:
    await add_stream(nc, num_replicas=replicas)
    await add_stream(nc, "FILLER", max_msgs=1, num_replicas=replicas)


async def publish(nc: Client, first: int, last: int, stream: str = "S") -> None:
    """Publishes atomic batches, so that it is known which messages share an entry."""
    for start in range(first, last + 1, BATCH):
        for at in range(BATCH):
            headers = {"Nats-Batch-Id": str(start), "Nats-Batch-Sequence": str(at + 1)}
            if at < BATCH - 1:
                await nc.publish(stream, text(start + at).encode(), headers=headers)
        headers["Nats-Batch-Commit"] = "1"
        ack = await nc.request(stream, text(start + BATCH - 1).encode(), timeout=60, headers=headers)
        assert json.loads(ack.data)["seq"] == nth_seq(start + BATCH - 1)


def segments_with(server: Server, number: int) -> list[Path]:
    return [path for path, data in read_files(server.store, read_unpacked, "*.seg").items() if mark(number) in data]


async def checkpoint(nc: Client, server: Server, number: int) -> None:
    """Fills the journal until a segment of the server has this message."""
    async def fill() -> list[Path]:
        await asyncio.gather(*(nc.jetstream(timeout=60).publish("FILLER", filler(50_000)) for _ in range(4)))
        return segments_with(server, number)
    await eventually(fill, bool, "the checkpoint")


def is_compressed(server: Server, number: int) -> bool:
    files = read_files(server.store, Path.read_bytes).values()
    return any(mark(number) in content for data in files for _, _, content in frames_in(data))


@pytest.fixture
def on_slow_disk(make_server: Callable, tmp_path: Path) -> Server:
    library, switch = compiled("slow_writes.so", [SOURCES / "slow_writes.c"], "-fPIC", "-shared"), tmp_path / "slow"
    server = make_server("-m", "-1", jetstream=True, config="journal { slot_size: 8MB, slot_count: 4 }",
                         env={"LD_PRELOAD": str(library), "SLOW_WRITES_FILE": str(switch)})
    switch.touch()
    return server


async def keep_disk_busy(nc: Client, stored: dict[int, str]) -> None:
    """Publishes as much as the slow disk takes in a second, without a pause. Adds the messages to `stored`."""
    async def publish_some() -> None:
        for _ in range(3):
            payload = text(len(stored)) * 150
            stored[(await nc.jetstream().publish("S", payload.encode())).seq] = payload
    await asyncio.gather(*(publish_some() for _ in range(3)))


@pytest.mark.release
@pytest.mark.skipif(PACKED, reason="the failpoint packs on a fast disk too")
async def test_a_slow_disk_makes_the_server_pack(on_slow_disk: Server, connect: Callable) -> None:
    nc, stored = await connect(on_slow_disk), {}
    await add_stream(nc)
    for _ in range(30):
        await keep_disk_busy(nc, stored)
        if (counted := await counters(on_slow_disk))["pack_batches"]:
            break
    assert 0 < counted["pack_stored_bytes"] < counted["pack_plain_bytes"] / 4

    on_slow_disk.env = {}
    assert await read_all(await connect(on_slow_disk.again())) == stored


@pytest.mark.release
@pytest.mark.store_files
@pytest.mark.skipif(PACKED, reason="the failpoint packs in spite of the mark")
async def test_the_mark_store_files_keeps_batches_plain(on_slow_disk: Server, connect: Callable) -> None:
    nc = await connect(on_slow_disk)
    await add_stream(nc)
    for _ in range(2):
        await keep_disk_busy(nc, {})
    assert (await counters(on_slow_disk))["pack_batches"] == 0


@pytest.mark.durability
@pytest.mark.parametrize("keep", ["all", "nothing"], ids=["kill", "power cut"])
async def test_acked_messages_survive(make_packing: Callable, connect: Callable, tmp_path: Path, keep: str) -> None:
    rig = Rig(tmp_path / "server0" / "store", tmp_path)
    server = make_packing(env=rig.env())
    nc = await connect(server)
    await add_streams(nc)
    await publish(nc, 1, 100)
    await checkpoint(nc, server, 100)
    await publish(nc, 101, 200)
    server.kill()
    rig.cut(1, keep)

    server.env = {}
    assert is_compressed(server, 1) and is_compressed(server, 200)
    assert await read_all(await connect(server.start())) == texts(range(1, 201))


async def test_a_secure_delete_erases_one_message_of_a_frame(make_packing: Callable, connect: Callable) -> None:
    server = make_packing()
    nc = await connect(server)
    await add_streams(nc)
    await publish(nc, 1, 40)
    await checkpoint(nc, server, 40)
    await publish(nc, 41, 60)

    deleted = {7, 47}
    for number in deleted:
        assert is_compressed(server, number) and files_with(server, [mark(number)])
        await delete(nc, "S", nth_seq(number))
    await asyncio.to_thread(wait_gone, server, [mark(number) for number in deleted])
    server.kill()
    check_whole(server)
    assert is_compressed(server, 8)
    assert await read_all(await connect(server.start())) == texts(set(range(1, 61)) - deleted)


@pytest.mark.skipif(PACKED, reason="the failpoint packs in an encrypted store too")
async def test_an_encrypted_store_packs_only_on_request(make_server: Callable, connect: Callable) -> None:
    server = make_server(jetstream=True, config=CONFIG + f'jetstream {{ key: "{"k" * 32}" }}')
    nc = await connect(server)
    await add_stream(nc, "PLAIN")
    await publish(nc, 1, 100, "PLAIN")
    assert (await counters(server))["pack_batches"] == 0

    await add_stream(nc, compression="s2")
    await publish(nc, 1, 100)
    assert (await counters(server))["pack_batches"] == 100 // BATCH
    server.kill()
    assert not files_with(server, [mark(1)])
    assert await read_all(await connect(server.start())) == texts(range(1, 101))


async def test_a_follower_catches_up_from_segments(make_packing: Callable, connect: Callable) -> None:
    three = Nodes(make_packing).start()
    nc = await connect(three[0])
    await add_streams(nc, replicas=3)
    for name in "FILLER", "S":
        await lead_at(nc, "n0", name)
    await publish(nc, 1, 20)
    assert three[2].stop() == 0
    await publish(nc, 21, 200)
    await checkpoint(nc, three[0], 200)

    three.ready([three[2].start()])
    await all_current(nc)
    await lead_at(nc, "n2")
    assert await read_all(nc) == texts(range(1, 201))
    assert three[2].stop() == 0 and is_compressed(three[2], 200)


async def test_damage_is_reported_with_all_sequences_of_its_batch(make_packing: Callable, connect: Callable) -> None:
    server = make_packing()
    nc = await connect(server)
    await add_streams(nc)
    await publish(nc, 1, 60)
    await checkpoint(nc, server, 60)
    assert server.stop() == 0
    assert sum(damage_text(path, mark(30)) for path in segments_with(server, 30)) == 1

    nc = await connect(server.start())
    for number in 30, 21, 40:
        assert (await request(nc, "STREAM.MSG.GET.S", {"seq": nth_seq(number)}))["error"]["err_code"] == IN_DOUBT
    report = good(thebes("station", "recover", "S", "--accept-loss", "--server", server.url()))
    assert "20 messages" in report and f"{nth_seq(21)} to {nth_seq(40)}" in report, report
    assert await read_all(nc) == texts([*range(1, 21), *range(41, 61)])


async def test_max_bytes_counts_the_plain_size(make_packing: Callable, connect: Callable) -> None:
    server = make_packing()
    js = (nc := await connect(server)).jetstream(timeout=60)
    size = 30 + len("S") + 1000  # as nats-server counts a message in a file
    await add_stream(nc, max_bytes=50 * size)
    await asyncio.gather(*(js.publish("S", bytes(1000)) for _ in range(80)))

    counted = await counters(server)
    assert 0 < counted["pack_stored_bytes"] < counted["pack_plain_bytes"] / 4
    state = (await stream_info(nc))["state"]
    assert (state["messages"], state["bytes"], state["first_seq"]) == (50, 50 * size, nth_seq(31))
    assert (await stream_info(await connect(server.again())))["state"] == state
