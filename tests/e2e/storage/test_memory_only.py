# SPDX-License-Identifier: Apache-2.0
"""With `max_file_store: 0`, the payloads of new memory streams reach no disk, and existing streams are still served and rebuilt."""
import json
import shutil
import tempfile
from pathlib import Path

import pytest

from support.cli_run import bad, good, thebes
from support.harness import eventually, read_files, until
from support.replicas import Nodes, all_current, lead_at, publish, read_all, request, stream_info

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
NO_FILES = "jetstream { max_file_store: 0 }\n"
SMALL = "journal { slot_size: 1MB, slot_count: 4 }\n"
TOKEN = "token-8c1f0b7e52d94a36"


@pytest.fixture
def tmpfs(make_server, tmp_path):
    if tmp_path.stat().st_dev == Path("/dev/shm").stat().st_dev:
        pytest.skip("needs a disk beside /dev/shm")
    with tempfile.TemporaryDirectory(dir="/dev/shm", ignore_cleanup_errors=True) as directory:
        yield Path(directory)


def mount_store(tmp_path, number, tmpfs):
    """Puts the store of the server that make_server starts as that number on the tmpfs."""
    (tmpfs / str(number)).mkdir()
    (tmp_path / f"server{number}").mkdir()
    (tmp_path / f"server{number}/store").symlink_to(tmpfs / str(number))


def run(server, *words):
    return thebes(*words, "--server", server.url(), "--timeout", "30s")


def findings(server):
    found = json.loads(run(server, "doctor", "--json")[1])["findings"]
    return {f["check"]: f for f in found if f["check"] == "memory_streams_refused" or f["details"].get("file_system") == "tmpfs"}


async def create(nc, name="S", replicas=1, verb="CREATE"):
    return await request(nc, f"STREAM.{verb}.{name}", {"name": name, "storage": "memory", "num_replicas": replicas}, timeout=30)


def is_refusal(answer):
    error = answer.get("error", {})
    return error.get("err_code") == 10028 and all(remedy in error["description"] for remedy in ("tmpfs", "key_file", "another max_file_store"))


async def holders(nc, name="S"):
    cluster = (await stream_info(nc, name))["cluster"]
    return {cluster["leader"], *(replica["name"] for replica in cluster.get("replicas", []))}


def configure(server, text):
    (server.directory / "server.conf").write_text(text)
    server.reload()


async def test_a_node_with_a_plain_disk_refuses_only_new_memory_streams(make_server, connect, tmp_path, tmpfs):
    server = make_server(jetstream=True, config=SMALL)
    nc = await connect(server)
    await create(nc)
    good(run(server, "station", "add", "saved", "--storage", "memory"))
    good(run(server, "backup", tmp_path / "backup"))
    good(run(server, "station", "rm", "saved", "-y"))

    configure(server, SMALL + NO_FILES)
    until(lambda: "this node refuses new memory streams" in server.log_text(), "the warning")
    assert is_refusal(await create(nc, "NEW"))
    bad(run(server, "station", "add", "new", "--storage", "memory"), 1, "tmpfs")
    code, _, error = run(server, "restore", tmp_path / "backup", "--station", "saved")
    assert code == 1 and "tmpfs" in error
    assert "error" not in await create(nc) and "error" not in await create(nc, verb="UPDATE")
    await nc.jetstream(timeout=30).publish("S", b"served")
    found = findings(server)["memory_streams_refused"]
    assert found["severity"] == "warning" and found["details"]["bytes"] > 0 and "tmpfs" in found["remedy"]

    assert server.stop() == 0
    nc = await connect(server.start())
    assert server.log_text().count("this node refuses new memory streams") == 2
    assert (await nc.jetstream(timeout=30).publish("S", b"served")).seq == 1

    configure(server, SMALL + "jetstream { max_file_store: 1GB }")
    await eventually(lambda: create(nc, "NEW"), lambda answer: "error" not in answer, "a new stream")
    assert not findings(server)


@pytest.mark.parametrize("on_tmpfs", ["store", "journal"])
async def test_the_store_and_its_journal_must_both_be_on_tmpfs(make_server, connect, tmp_path, tmpfs, on_tmpfs):
    if on_tmpfs == "store":
        mount_store(tmp_path, 0, tmpfs)
    journal = (tmpfs if on_tmpfs == "journal" else tmp_path) / "apart"
    journal.mkdir()
    server = make_server(jetstream=True, config=SMALL + NO_FILES + f'journal {{ dir: "{journal}" }}')
    assert is_refusal(await create(await connect(server)))
    assert findings(server).keys() == {"memory_streams_refused", "unsafe_file_system"}


@pytest.mark.parametrize("remedy", ["tmpfs", "key"])
async def test_no_file_on_the_disk_has_a_payload(make_server, connect, tmp_path, tmpfs, remedy):
    if remedy == "tmpfs":
        mount_store(tmp_path, 0, tmpfs)
    server = make_server(jetstream=True, config=SMALL + NO_FILES + (f'jetstream {{ key: "{"k" * 32}" }}' if remedy == "key" else ""))
    nc = await connect(server)
    await create(nc)
    await nc.jetstream(timeout=30).publish("S", TOKEN.encode())
    assert await read_all(nc) == {1: TOKEN} and not findings(server)

    assert server.stop() == 0
    on_disk, in_memory = (read_files(folder, lambda path: TOKEN.encode() in path.read_bytes()).values() for folder in (tmp_path, tmpfs))
    assert not any(on_disk) and any(in_memory) == (remedy == "tmpfs")


async def test_a_cluster_places_new_memory_streams_on_tmpfs_and_rebuilds_them_anywhere(make_server, connect, tmp_path, tmpfs):
    for number in range(3):
        mount_store(tmp_path, number, tmpfs)
    nodes = Nodes(make_server, 4, NO_FILES + "healing { rebuild_after: 1s, delay: 200ms }").start()
    nc = await connect(nodes[0])

    async def has_profiles():
        report = await request(nc, "THEBES.CLUSTER.BALANCE")
        return len(report.get("nodes", [])) == 4 and "pending" not in report
    await eventually(has_profiles, bool, "a round of balancing")
    assert is_refusal(await create(nc, "FOUR", 4))
    await create(nc, "S", 3)
    assert await holders(nc) == {"n0", "n1", "n2"}
    acked = {(await publish(nc.jetstream(), "S", text)).seq: text for text in ("first", "second")}

    nodes[1].kill()
    shutil.rmtree(nodes[1].store / "jetstream")
    nodes.ready([nodes[1].start()])
    await all_current(nc)
    await lead_at(nc, "n1")
    assert await read_all(nc) == acked

    nodes[2].kill()
    await eventually(lambda: holders(nc), lambda names: names == {"n0", "n1", "n3"}, "a new replica", 60, 0.1)
    await all_current(nc)
    await lead_at(nc, "n3")
    assert await read_all(nc) == acked
