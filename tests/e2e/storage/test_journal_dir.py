# SPDX-License-Identifier: Apache-2.0
"""journal.dir: the journal lies in a second directory, and a wrong directory never costs a message."""
import asyncio
import hashlib
import json
import os
import shutil
import subprocess
import tempfile
import urllib.request
from pathlib import Path

import nats.js.errors
import pytest

from support.cli_run import thebes
from support.harness import nth_seq, read_files, until
from support.powercut import Rig
from support.replicas import Nodes, all_current, lead_at, publish, read_all, wipe
from support.store_bytes import filler_text, read_unpacked

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes, pytest.mark.store_files]

SLOTS = "slot_size: 256KB, slot_count: 4"
KEY, NEW_KEY = "1" * 32, "2" * 32


def config(journal_dir, **jetstream):
    place = f', dir: "{journal_dir}"' if journal_dir else ""
    return f'http: "127.0.0.1:-1", max_payload: 16KB, journal {{ {SLOTS}{place} }}\njetstream {json.dumps(jetstream)}\n'


def configure(server, journal_dir, **jetstream):
    (server.directory / "server.conf").write_text(config(journal_dir, **jetstream))
    return server


@pytest.fixture
def fast(tmp_path):
    (tmp_path / "fast").mkdir()
    return tmp_path / "fast"


@pytest.fixture
def other_device(tmp_path):
    if not os.access("/dev/shm", os.W_OK) or os.stat("/dev/shm").st_dev == tmp_path.stat().st_dev:
        pytest.skip("needs a second file system")
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        yield Path(directory)


def refusal(server, *others):
    """Returns the error of a start that must change no file."""
    def state():
        found = [read_files(d, lambda path: hashlib.sha256(path.read_bytes()).digest()) for d in (server.store, *others)]
        return {path: digest for files in found for path, digest in files.items() if path.name != "lock"}
    before = state()
    ended = subprocess.run(server.argv(), capture_output=True, text=True, timeout=60)
    assert ended.returncode == 1 and state() == before, ended.stderr
    return ended.stderr


def text(number):
    return f"planted {number}." + filler_text(5400, number)


async def fill(nc, last, first=1, **settings):
    js = nc.jetstream(timeout=60)
    if first == 1:
        await js.add_stream(name="S", subjects=["s.*"], **settings)
    for number in range(first, last + 1):
        await publish(js, "s.a", text(number), timeout=10)


def texts(last):
    return {nth_seq(number): text(number) for number in range(1, last + 1)}


def holders(part, *directories):
    return [path for d in directories for path, has in read_files(d, lambda path: part in read_unpacked(path)).items() if has]


def doctor(server):
    return thebes("doctor", "--json", "--server", server.url())[1]


async def test_the_journal_moves_to_a_second_directory_and_back(make_server, connect, fast):
    server = make_server(jetstream=True, config=config(None))
    inside = server.store / "jetstream/journal"
    await fill(await connect(server), 5)
    server.kill()
    assert f"mv {inside} {fast}/" in refusal(configure(server, fast), fast)
    shutil.move(inside, fast)
    await fill(await connect(server.start()), 10, first=6)
    with urllib.request.urlopen(server.monitoring + "/varz", timeout=60) as answer:
        assert json.load(answer)["thebes"]["journal_dir"] == str(fast / "journal")
    assert "journal_shares_disk" in doctor(server) and not inside.exists()
    server.kill()
    assert thebes("check", server.store)[0] == 0
    assert f"had its journal in {fast}" in refusal(configure(server, None), fast)
    shutil.move(fast / "journal", inside)
    assert await read_all(await connect(server.start())) == texts(10)


def test_the_doctor_names_a_journal_on_tmpfs(make_server, other_device):
    findings = json.loads(doctor(make_server(jetstream=True, config=config(other_device))))["findings"]
    (found,) = [found for found in findings if found["check"] == "unsafe_file_system" and "the journal of" in found["summary"]]
    assert found["details"] == {"file_system": "tmpfs", "dir": str(other_device / "journal")}


@pytest.mark.bulk
async def test_kills_scrub_and_secure_delete_on_a_second_device(make_server, connect, other_device, fast):
    server = make_server(jetstream=True, config=config(other_device))
    for first in (1, 201):
        await fill(await connect(server), first + 199, first)
        server.again()
    nc = await connect(server)
    assert await read_all(nc) == texts(400) and "journal_shares_disk" not in doctor(server)

    await nc.jetstream(timeout=60).publish("s.a", text(401).encode())
    assert holders(b"planted 401.", other_device)
    await nc.jetstream(timeout=60).delete_msg("S", 401)
    until(lambda: not holders(b"planted 401.", other_device, server.store), "the erasure", 60, 0.2)

    (other_device / "journal/current").unlink()
    assert thebes("scrub", "start", "--server", server.url())[0] == 0
    until((other_device / "journal/current").exists, "the scrub's repair", 60)

    configure(server, fast).reload()
    until(lambda: "journal.dir" in server.log_text(), "the refused reload", 60)
    assert not list(fast.iterdir()) and not (server.store / "jetstream/journal").exists()

    assert server.stop() == 0
    (other_device / "journal").rename(other_device / "elsewhere")
    code, _, error = thebes("check", server.store)
    assert code == 2 and f"its journal is not in {other_device}" in error
    shutil.copytree(other_device / "elsewhere", server.store / "jetstream/journal")
    assert thebes("check", server.store)[0] == 0


@pytest.mark.bulk
async def test_power_cuts_of_two_devices_lose_nothing(make_server, connect, tmp_path):
    second = tmp_path / "server0/store/fast"
    second.mkdir(parents=True)
    rig = Rig(second.parent, tmp_path, second_device=second)
    server = make_server(jetstream=True, config=config(second), env=rig.env())
    last = 0
    for seed, count in enumerate((1, 30, 100, 170, 70)):
        await fill(await connect(server), last + count, last + 1)
        last += count
        server.kill()
        rig.cut(seed, keep="nothing" if seed % 2 == 0 else None)
        assert await read_all(await connect(server.start())) == texts(last)


@pytest.mark.bulk
async def test_the_journal_is_encrypted_also_after_a_conversion_and_a_rotation(make_server, connect, fast, tmp_path):
    server = make_server(jetstream=True, config=config(fast))
    await fill(await connect(server), 100)
    assert server.stop() == 0 and holders(b"planted", fast)
    code, _, error = thebes("encrypt", server.store, tmp_path / "copy", "--key-file", "-", input=KEY)
    assert code == 1 and "--journal-dir" in error
    code, _, error = thebes("encrypt", server.store, tmp_path / "copy", "--journal-dir", fast / "journal", "--key-file", "-", input=KEY)
    assert code == 1 and "Give --journal-dir the directory that contains" in error
    code, out, error = thebes("encrypt", server.store, tmp_path / "copy", "--journal-dir", fast, "--key-file", "-", input=KEY)
    assert code == 0 and f"replace {fast}/journal by" in out, error
    wipe(server)
    (tmp_path / "copy").rename(server.store)
    assert "The last start used the one in the store" in refusal(configure(server, fast, key=KEY), fast)
    shutil.rmtree(fast / "journal")
    shutil.move(server.store / "jetstream/journal", fast)
    await fill(await connect(server.start()), 300, 101)
    server.kill()
    await fill(await connect(configure(server, fast, key=NEW_KEY, prev_key=KEY).start()), 310, 301)
    server.kill()
    assert thebes("check", server.store, "--key-file", "-", input=NEW_KEY)[0] == 0
    assert not holders(b"planted", fast, server.store)
    shutil.move(fast / "journal", server.store / "jetstream")
    assert await read_all(await connect(configure(server, None, key=NEW_KEY).start())) == texts(310)


@pytest.mark.bulk
async def test_a_single_node_continues_after_a_lost_journal(make_server, connect, fast):
    server = make_server(jetstream=True, config=config(fast))
    await fill(await connect(server), 400)
    server.kill()
    shutil.rmtree(fast / "journal")
    assert "storage.md#a-lost-journal" in refusal(server, fast)
    (server.store / "jetstream/journal-lost").touch()
    js = (await connect(server.start())).jetstream(timeout=60)
    with pytest.raises(nats.js.errors.APIError):
        await js.publish("s.a", b"refused")
    for words in (("station", "recover", "S"), ("catalogue", "recover")):
        code, out, error = thebes(*words, "--accept-loss", "--server", server.url())
        assert code == 0, out + error
    nc = await connect(server.again())
    kept = await read_all(nc)
    assert len(kept) >= 150 and kept == texts(len(kept))
    assert (await nc.jetstream(timeout=60).publish("s.a", b"new")).seq > 400


class NodesApart(Nodes):
    def __init__(self, make_server, directory):
        super().__init__(make_server)
        self.dirs = [directory / f"n{index}" for index in range(3)]
        for made in self.dirs:
            made.mkdir()

    def text(self, index):
        self.journal = f'slot_size: 1MB, slot_count: 4, dir: "{self.dirs[index]}"'
        return super().text(index)


@pytest.mark.bulk
@pytest.mark.parametrize("way", ["repair", "new member"])
async def test_a_cluster_refills_a_node_whose_journal_is_lost(make_server, connect, fast, way):
    three = NodesApart(make_server, fast).start()
    nc = await connect(three[0])
    await fill(nc, 400, num_replicas=3)
    await all_current(nc)
    three[2].kill()
    if way == "new member":
        wipe(three[2])
        assert "is empty, but" in refusal(three[2], three.dirs[2])
    shutil.rmtree(three.dirs[2] / "journal")
    if way == "repair":
        assert "its journal is not in" in refusal(three[2], three.dirs[2])
        (three[2].store / "jetstream/journal-lost").touch()
    await fill(nc, 410, 401)
    await asyncio.to_thread(three.ready, [three[2].start()])
    await all_current(nc)
    await lead_at(nc, "n2")
    assert await read_all(nc) == texts(410)

    for node in three.nodes:
        node.kill()
    code, _, error = thebes("cluster", "leave", three[2].store, "--accept-loss")
    assert code == 1 and "--journal-dir" in error
    code, _, error = thebes("cluster", "leave", three[2].store, "--accept-loss", "--journal-dir", three.dirs[2])
    assert code == 0, error
    assert await read_all(await connect(configure(three[2], three.dirs[2]).start())) == texts(410)
