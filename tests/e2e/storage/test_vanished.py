# SPDX-License-Identifier: Apache-2.0
"""Files and directories of the store are deleted while the server is stopped or running: their content is lost, and the server and all other streams
continue."""
import shutil
import subprocess

import nats.errors
import nats.js.errors
import pytest

from support.store_bytes import filler, read_unpacked

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]

SMALL_SLOTS = "journal { slot_size: 1MB, slot_count: 4 }\n"
COUNT, SIZE = 400, 20_000  # twice the size of the journal, so most of it is in segments


async def publish(js, name, first, count):
    for i in range(first, first + count):
        await js.publish(f"{name}.a", b"<%s-%d>" % (name.encode(), i) + filler(SIZE))


async def readable(js, name, count):
    """Returns how many of the first messages exist, and checks their content."""
    found = 0
    for seq in range(1, count + 1):
        try:
            message = await js.get_msg(name, seq)
        except (nats.js.errors.NotFoundError, nats.js.errors.APIError):
            continue
        assert message.data.startswith(b"<%s-%d>" % (name.encode(), seq))
        found += 1
    return found


def group_of(server, name):
    """Returns the directory with the segments of the stream."""
    for path in sorted((server.store / "jetstream" / "groups").glob("*/*/*.seg")):
        if b"<%s-1>" % name.encode() in read_unpacked(path):
            return path.parent.parent
    raise AssertionError(f"{name} has no segments")


async def two_streams(make_server, connect):
    server = make_server(jetstream=True, config=SMALL_SLOTS)
    js = (await connect(server)).jetstream(timeout=10)
    for name in ("LOST", "KEPT"):
        await js.add_stream(name=name, subjects=[f"{name}.>"])
        await publish(js, name, 1, COUNT)
    return server, js


async def goes_on_after_recover(server, connect):
    """The damaged stream is read-only, and then recovered. After another start both streams are unchanged."""
    js = (await connect(server)).jetstream(timeout=10)
    assert await readable(js, "KEPT", COUNT) == COUNT
    assert (await js.stream_info("LOST")).state.last_seq >= COUNT
    with pytest.raises(nats.js.errors.APIError):
        await js.publish("LOST.a", b"no", timeout=5)
    done = subprocess.run([str(server.binary), "station", "recover", "LOST", "--accept-loss", "-s", server.url()],
                          capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done
    last = (await js.publish("LOST.a", b"again")).seq
    await publish(js, "LOST", last + 1, COUNT)  # fills the journal twice, so that new messages are copied to segments
    server.again()
    js = (await connect(server)).jetstream(timeout=10)
    assert (await js.get_msg("LOST", last)).data == b"again"
    assert (await js.get_msg("LOST", last + COUNT)).data.startswith(b"<LOST-%d>" % (last + COUNT))
    assert await readable(js, "KEPT", COUNT) == COUNT


@pytest.mark.parametrize("replaced", [False, pytest.param(True, marks=pytest.mark.bulk)], ids=["removed", "replaced-by-a-file"])
async def test_directory_of_a_stream_vanishes_while_the_server_is_stopped(make_server, connect, replaced):
    server, _ = await two_streams(make_server, connect)
    server.kill()
    path = group_of(server, "LOST")
    shutil.rmtree(path)
    if replaced:
        path.write_text("not a directory")
    server.start()
    await goes_on_after_recover(server, connect)


@pytest.mark.bulk
async def test_directory_of_a_stream_vanishes_under_the_server(make_server, connect):
    server, js = await two_streams(make_server, connect)
    shutil.rmtree(group_of(server, "LOST"))
    # Checkpoints continue. The stream may become read-only, and nothing else happens.
    for name in ("LOST", "KEPT"):
        try:
            await publish(js, name, COUNT + 1, COUNT)
        except (nats.js.errors.APIError, nats.errors.TimeoutError):
            assert name == "LOST"
    assert server.is_running()
    assert await readable(js, "KEPT", 2 * COUNT) == 2 * COUNT
    server.again()
    await goes_on_after_recover(server, connect)
