# SPDX-License-Identifier: Apache-2.0
"""Stores of released versions keep opening. Each archive in stores/ was written by the commit in its name, which was then killed:

    build/venv/bin/python tests/e2e/test_released_stores.py PATH/TO/thebes tests/e2e/stores/COMMIT.tar.xz
"""
import asyncio
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

import nats
import pytest

import harness

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

CONFIG = "max_payload: 100KB\njournal { slot_size: 1MB, slot_count: 4 }\n"
COUNT, FETCHED, ACKED, DELETED = 500, 100, 90, 200
STREAMS = {"LOG": "limits", "QUEUE": "workqueue"}


def body(number):
    return (b"%d" % number).ljust(3000, b".")


async def write_store(binary, archive):
    """Older messages are in segments, the newest ones only in the journal."""
    with tempfile.TemporaryDirectory() as directory:
        server = harness.Server(directory, jetstream=True, config=CONFIG, binary=binary).start()
        nc = await nats.connect(server.url())
        js = nc.jetstream()
        for name, retention in STREAMS.items():
            await js.add_stream(name=name, subjects=[f"{name}.*"], retention=retention)
            for number in range(1, COUNT + 1):
                await js.publish(f"{name}.{number % 7}", body(number), headers={"Number": str(number)})
            reader = await js.pull_subscribe(f"{name}.*", "reader")
            messages = []
            while len(messages) < FETCHED:
                messages += await reader.fetch(FETCHED - len(messages))
            for message in messages[:ACKED]:
                await message.ack_sync()
        await js.delete_msg("LOG", DELETED)
        await nc.close()
        server.kill()
        with tarfile.open(archive, "w:xz") as tar:
            tar.add(server.store, "store")


@pytest.mark.parametrize("archive", sorted((Path(__file__).parent / "stores").glob("*.tar.xz")), ids=lambda path: path.name)
async def test_store_opens_with_all_messages_and_positions(archive, make_server, connect, tmp_path):
    (tmp_path / "server0").mkdir()
    subprocess.run(["tar", "--no-same-owner", "-xf", archive, "-C", tmp_path / "server0"], check=True)
    server = make_server(jetstream=True, config=CONFIG)
    live = {"LOG": set(range(1, COUNT + 1)) - {DELETED}, "QUEUE": set(range(ACKED + 1, COUNT + 1))}
    for added in (0, 1):
        js = (await connect(server)).jetstream(timeout=20)
        for name, numbers in live.items():
            assert (await js.stream_info(name)).state.messages == len(numbers) + added
            for number in numbers:
                message = await js.get_msg(name, number)
                assert (message.subject, message.data, message.headers) == (f"{name}.{number % 7}", body(number), {"Number": str(number)})
            reader = await js.consumer_info(name, "reader")
            assert (reader.ack_floor.stream_seq, reader.num_ack_pending) == (ACKED, FETCHED - ACKED)
            assert (await js.publish(f"{name}.new", b"")).seq == COUNT + 1 + added
        assert server.stop() == 0
        server.start()
    assert server.log_text().count("format level 1 becomes 2") == 1
    assert "[ERR]" not in server.log_text() and "[WRN]" not in server.log_text()


if __name__ == "__main__":
    asyncio.run(write_store(Path(sys.argv[1]), sys.argv[2]))
