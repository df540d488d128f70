# SPDX-License-Identifier: Apache-2.0
"""Dead letters, schemas, duplicates, stored users and the state store on a full disk.

The store is on a tmpfs in a private mount namespace, whose size the test changes."""
import asyncio
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from nats.js.errors import APIError

from support.cli_run import thebes
from support.dead_letters import add_group, add_stream, done, error_of, fetch, letters, payload, refuse, settings
from support.harness import eventually, nth_seq, until
from support.replicas import request, stream_info
from support.small_disk import on_tmpfs as on_tmpfs  # a fixture
from support.store_bytes import filler, filler_text

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]
NO_SPACE = 10047
MIB = 1 << 20


@pytest.mark.bulk
@pytest.mark.parametrize("ahead, size, free", [(1, 0, 0), (1, 0, 300_000), (1, 300_000, 0), (0, 300_000, 0)])
async def test_a_full_journal_device_with_a_short_slot_is_no_damage(on_tmpfs, connect, tmp_path, ahead, size, free):
    server, device = on_tmpfs, on_tmpfs.store / "fast"
    seen = Path(f"/proc/{server.holder.pid}/root{device}")

    def inside(*words):
        subprocess.run([*server.inside, *map(str, words)], check=True)

    await (await connect(server)).jetstream(timeout=60).add_stream(name="S", subjects=["s.*"])
    assert server.stop() == 0
    seen.mkdir()
    inside("mount", "-t", "tmpfs", "-o", "size=5M", "fast", device)
    inside("mv", server.store / "jetstream/journal", device)
    (tmp_path / "server.conf").write_text(f'journal {{ dir: "{device}" }}')
    assert server.start().stop() == 0
    use = int.from_bytes((seen / "journal/current").read_bytes()[8:16], "little")
    os.truncate(seen / f"journal/{(use - 1 + ahead) % 4:02}", size)
    (seen / "filler").write_bytes(bytes(shutil.disk_usage(seen).free - free))

    nc = await connect(server.start())
    acked = 0
    while "the journal cannot be written" not in server.log_text():
        assert acked < 500 and "damaged" not in server.log_text()
        sent = asyncio.create_task(publish_error(nc.jetstream(timeout=60), filler(8000)))
        while not sent.done() and "the journal cannot be written" not in server.log_text():
            await asyncio.sleep(0.002)
        acked += sent.done() and sent.result() is None
        sent.cancel()
    findings = thebes("doctor", "--json", "--server", server.url())[1]

    state = await request(await connect(server.again()), "STREAM.INFO.S")
    assert "doubt" not in state and "damaged" not in server.log_text()
    assert "disk_full" in findings and str(device) in findings
    (seen / "filler").unlink()
    nc = await connect(server)
    await eventually(lambda: stream_info(nc), lambda info: info["state"]["messages"] >= acked, "the messages")
    assert await publish_error((await connect(server.again())).jetstream(timeout=60), b"new") is None


async def publish_error(js, data):
    try:
        await js.publish("s.a", data)
    except APIError as e:
        return e.err_code


async def test_failures_become_dead_letters_while_everything_that_needs_space_is_refused(on_tmpfs, connect):
    nc = await connect(on_tmpfs)
    await request(nc, "SCHEMA.ADD.number", {"schema_type": "json", "content": '{"type": "number"}'})
    js = await add_stream(nc, {**settings(), "thebes.schema": "number", "thebes.schema_mode": "dead-letter"}, retention="workqueue")
    group = await add_group(js, "g")
    assert [await publish_error(js, data) for data in (b"1", b"2", b"3", b'"four"')] == [None, None, None, 15100]
    first, second, third = await fetch(group, 3)
    await refuse(nc, [first], "before")

    on_tmpfs.leave_free(128 * MIB)  # between the two thresholds of docs/operate/storage.md
    await eventually(lambda: publish_error(js, b"0"), lambda code: code == NO_SPACE, "a full disk")
    assert await publish_error(js, b'"five"') == NO_SPACE  # not 15100, which would promise a dead letter
    assert (await request(nc, "SCHEMA.ADD.other", {"schema_type": "json", "content": "{}"}))["error"]["err_code"] == NO_SPACE
    assert (await request(nc, "SCHEMA.DETACH.S"))["error"]["err_code"] == NO_SPACE
    assert await error_of(nc, "RESEND", id=2, to="station") == NO_SPACE
    await refuse(nc, [second, third], "when full")
    await done(nc, "DROP", id=4)
    before = await letters(nc)
    assert [(x["id"], x["seq"], x["cause"]) for x in before] == [(1, nth_seq(4), "schema"), (2, nth_seq(1), "refused"), (3, nth_seq(2), "refused")]

    nc = await connect(on_tmpfs.again())
    js = nc.jetstream(timeout=20)
    assert await letters(nc) == before and [await payload(nc, number) for number in (1, 2, 3)] == [b'"four"', b"1", b"2"]
    assert await error_of(nc, "RESEND", id=2, to="station") == NO_SPACE

    on_tmpfs.leave_free(1024 * MIB)
    await eventually(lambda: publish_error(js, b"0"), lambda code: code is None, "space")
    assert (await js.get_msg("S", (await done(nc, "RESEND", id=2, to="station"))["seq"])).data == b"1"
    assert await publish_error(js, b'"six"') == 15100
    assert [x["id"] for x in await letters(nc)] == [1, 3, 5]


@pytest.mark.bulk
async def test_a_refused_payload_can_be_retried_for_long_and_is_then_stored_once(on_tmpfs, connect):
    nc = await connect(on_tmpfs)
    js = await add_stream(nc, {"thebes.dedup_content": "1h"})
    for first in range(0, 20_000, 1000):
        await asyncio.gather(*(js.publish("s.a", b"%d" % number) for number in range(first, first + 1000)))
    js = (await connect(on_tmpfs.again())).jetstream(timeout=10)  # its index has several chunks, and is far from its next move

    on_tmpfs.leave_free(128 * MIB)
    probes = iter(range(10**6))
    await eventually(lambda: publish_error(js, b"probe %d" % next(probes)), lambda code: code == NO_SPACE, "a full disk")
    assert {await publish_error(js, b"retried") for _ in range(14_000)} == {NO_SPACE}
    refused, known = await asyncio.gather(publish_error(js, b"retried"), js.publish("s.a", b"0"))
    assert (refused, known.seq, known.duplicate) == (NO_SPACE, 1, True)

    last = (await js.stream_info("S")).state.last_seq
    on_tmpfs.leave_free(1024 * MIB)
    await eventually(lambda: publish_error(js, b"retried"), lambda code: code is None, "space")
    again = await js.publish("s.a", b"retried")
    assert (again.seq, again.duplicate) == (last + 1, True)


async def test_a_user_is_not_added_but_can_be_removed(on_tmpfs, connect):
    with open(on_tmpfs.directory / "server.conf", "a") as config:
        config.write("\nauthorization { users: [ { user: root, password: secret } ] }\n")
    nc = await connect(on_tmpfs.again(), user="root", password="secret")
    js = await add_stream(nc, settings())
    assert (await request(nc, "USER.ADD", {"name": "ann", "password": "long enough"}))["name"] == "ann"

    on_tmpfs.leave_free(128 * MIB)
    await eventually(lambda: publish_error(js, b"0"), lambda code: code == NO_SPACE, "a full disk")
    assert (await request(nc, "USER.ADD", {"name": "bob", "password": "long enough"}))["error"]["err_code"] == NO_SPACE
    assert (await request(nc, "USER.DELETE", {"name": "ann"}))["success"]
    nc = await connect(on_tmpfs.again(), user="root", password="secret")
    assert (await request(nc, "USER.LIST"))["total"] == 0


async def test_queues_with_one_unfinished_job_return_their_space(on_tmpfs, connect):
    js = (await connect(on_tmpfs)).jetstream(timeout=60)
    names = [f"q{number}" for number in range(5)]
    for name in names:
        await js.add_stream(name=name, retention="workqueue")
        await asyncio.gather(*(js.publish(name, filler(50_000)) for _ in range(30)))

    await js.add_stream(name="S", subjects=["s.*"])
    on_tmpfs.leave_free(190 * MIB)
    await eventually(lambda: publish_error(js, b"0"), lambda code: code == NO_SPACE, "a full disk")
    for name in names:
        for job in await (await js.pull_subscribe(name, "workers")).fetch(29, timeout=60):
            await job.ack()
    await eventually(lambda: publish_error(js, b"0"), lambda code: code is None, "space")


async def test_large_consumers_do_not_use_up_the_space_for_purges(on_tmpfs, connect):
    nc = await connect(on_tmpfs)
    js = await add_stream(nc, {})
    await js.add_stream(name="OTHER")

    async def create_error(name, size, stream="S"):
        config = {"durable_name": name, "ack_policy": "explicit", "metadata": {"note": "x" * size}}
        answer = await request(nc, f"CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": config})
        return answer.get("error", {}).get("err_code")

    on_tmpfs.leave_free(128 * MIB)
    await eventually(lambda: publish_error(js, b"0"), lambda code: code == NO_SPACE, "a full disk")
    assert [await create_error(f"c{number}", 100_000) for number in range(12)] == [None] * 11 + [NO_SPACE]
    assert [await create_error("c0", size) for size in (100_001, 100_000, 99_999)] == [NO_SPACE, None, None]
    assert await create_error("worker", 0, "OTHER") is None
    await js.delete_consumer("S", "c1")
    assert await create_error("worker", 0) is None


@pytest.mark.parametrize("free", [0, 64 * MIB])
async def test_a_stream_is_deleted_below_the_second_threshold(on_tmpfs, connect, free):
    nc = await connect(on_tmpfs)
    js = await add_stream(nc, {})
    await js.add_stream(name="KEPT")
    await js.publish("KEPT", b"kept")
    for _ in range(120):
        await js.publish("s.a", filler(100_000))

    nc = await connect(on_tmpfs.again())
    on_tmpfs.leave_free(free)
    js = nc.jetstream(timeout=60)
    await eventually(lambda: publish_error(js, b"0"), lambda code: code == NO_SPACE, "a full disk", pause=0.1)
    assert (await request(nc, "STREAM.PURGE.S"))["error"]["err_code"] == NO_SPACE
    assert (await request(nc, "STREAM.DELETE.S"))["success"]
    store = f"/proc/{on_tmpfs.holder.pid}/root{on_tmpfs.store}"
    until(lambda: shutil.disk_usage(store).free > free + 4 * MIB, "the space of the segments")
    js = (await connect(on_tmpfs.again())).jetstream(timeout=60)
    assert [stream.config.name for stream in await js.streams_info()] == ["KEPT"]
    assert (await js.get_msg("KEPT", 1)).data == b"kept"


def state_bytes(server):
    return sum(path.stat().st_size for path in Path(f"/proc/{server.holder.pid}/root{server.store}").glob("jetstream/state*"))


@pytest.mark.costly
async def test_a_large_state_store_shrinks_although_its_checkpoint_has_no_room(on_tmpfs, connect):
    """Each long subject takes a page, so each file is larger than the space that is left, in which a purge is still admitted."""
    nc = await connect(on_tmpfs)
    js = nc.jetstream(timeout=60)
    await js.add_stream(name="KEYS", subjects=["key.>"], max_msgs_per_subject=1)
    await js.add_stream(name="ORDERS")
    await js.publish("ORDERS", b"kept")
    for first in range(0, 30_000, 100):
        await asyncio.gather(*(js.publish(f"key.{filler_text(2100, n)}", b"v") for n in range(first, first + 100)))
    until(lambda: state_bytes(on_tmpfs) > 220 * MIB, "the checkpoints of the subjects")
    on_tmpfs.leave_free(104 * MIB)
    assert (await request(nc, "STREAM.PURGE.KEYS", timeout=60))["success"]

    async def is_accepted():
        return state_bytes(on_tmpfs) < 10 * MIB and "error" not in json.loads((await nc.request("ORDERS", b"new", timeout=60)).data)

    await eventually(is_accepted, bool, "a small state store", pause=0.1)
    assert "no room for a checkpoint" in on_tmpfs.log_text()
    js = (await connect(on_tmpfs.again())).jetstream(timeout=60)
    assert (await js.get_msg("ORDERS", 1)).data == b"kept" and " is damaged" not in on_tmpfs.log_text()
