# SPDX-License-Identifier: Apache-2.0
"""Tests of the simulated power cut: synced data stays, unsynced data may be lost. Without a loss the tests of the server would prove nothing."""
import os
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from support.hostile_schemas import compiled
from support.powercut import Rig

PRELUDE = """
import ctypes, os
libc = ctypes.CDLL(None)
fd = os.open("a", os.O_RDWR | os.O_CREAT, 0o600)
here = os.open(".", os.O_RDONLY)
def sync(): os.fdatasync(fd); os.fsync(here)
"""


@pytest.fixture
def rig(tmp_path):
    return Rig(tmp_path / "store", tmp_path)


def run(rig, code, prelude=PRELUDE, env=None, **options):
    env = {**os.environ, **rig.env(**options), **(env or {})}
    subprocess.run([sys.executable, "-c", prelude + textwrap.dedent(code)], cwd=rig.store, check=True, env=env)


def content(rig, name="a"):
    return (rig.store / name).read_bytes()


def test_unsynced_bytes_are_lost(rig):
    run(rig, """
        os.pwrite(fd, b"one" * 1000, 0); sync()
        os.pwrite(fd, b"two" * 2000, 0)
    """)
    assert content(rig) == b"two" * 2000
    rig.cut(1, keep="nothing")
    assert content(rig) == b"one" * 1000


def test_synced_bytes_stay(rig):
    run(rig, 'os.pwrite(fd, b"one", 0); os.pwritev(fd, [b"two", b"three"], 3); os.write(fd, b"O"); sync()')
    for seed in range(20):
        rig.cut(seed)
        assert content(rig) == b"Onetwothree"


def test_a_sync_of_another_file_does_not_help(rig):
    run(rig, """
        other = os.open("b", os.O_RDWR | os.O_CREAT, 0o600); sync()
        os.pwrite(fd, b"x", 0); os.pwrite(other, b"y", 0); os.fsync(other)
    """)
    rig.cut(1, keep="nothing")
    assert (content(rig), content(rig, "b")) == (b"", b"y")


def test_a_sync_covers_what_ended_beside_what_has_not(rig, tmp_path):
    """A write of another thread that has not ended when the sync begins may be lost, and no other one."""
    library = compiled("held_write.so", [Path(__file__).with_name("held_write.c")], "-fPIC", "-shared")
    env = {"LD_PRELOAD": f"{rig.env()['LD_PRELOAD']} {library}", "HELD_WRITE_FILE": str(tmp_path / "released")}
    run(rig, """
        import struct, threading, time
        slow = os.open("slow", os.O_RDWR | os.O_CREAT, 0o600)
        sync(); data = ctypes.create_string_buffer(b"slow", 4)
        vector = struct.pack("PN", ctypes.addressof(data), 4)
        writer = threading.Thread(target=lambda: libc.pwritev(slow, vector, 1, ctypes.c_long(0)), daemon=True)
        writer.start()
        while os.path.getsize("slow") == 0: time.sleep(0.001)
        os.pwrite(fd, b"kept", 0); sync(); os.pwrite(fd, b"lost", 4)
        if not writer.is_alive(): raise SystemExit("the slow write was not slow")
        os.mkdir(os.environ["HELD_WRITE_FILE"]); writer.join()
    """, env=env)
    rig.cut(1, keep="nothing")
    assert content(rig) == b"kept" and content(rig, "slow") == b""


def test_o_dsync_syncs_its_own_write_alone(rig):
    run(rig, """
        sync()
        direct = os.open("a", os.O_RDWR | os.O_DSYNC)
        os.pwrite(fd, b"lost", 0); os.pwrite(direct, b"kept", 4096)
    """)
    rig.cut(1, keep="nothing")
    assert content(rig)[4096:] == b"kept" and content(rig)[:4] == bytes(4)


def test_o_dsync_takes_the_unit_with_it(rig):
    run(rig, """
        sync()
        direct = os.open("a", os.O_RDWR | os.O_DSYNC)
        os.pwrite(fd, b"old", 0); os.pwrite(direct, b"new", 0); os.pwrite(fd, b"newer", 0)
    """)
    rig.cut(1, keep="nothing")
    assert content(rig) == b"new"


def test_truncate_and_allocate(rig):
    run(rig, """
        os.pwrite(fd, b"x" * 10000, 0); sync()
        os.ftruncate(fd, 100); os.posix_fallocate(fd, 0, 50000)
    """)
    assert len(content(rig)) == 50000
    rig.cut(1, keep="nothing")
    assert content(rig) == b"x" * 10000


def test_open_with_truncate(rig):
    run(rig, 'os.pwrite(fd, b"old", 0); sync(); os.open("a", os.O_WRONLY | os.O_TRUNC)')
    assert content(rig) == b""
    rig.cut(1, keep="nothing")
    assert content(rig) == b"old"


def test_names_need_a_sync_of_their_directory(rig):
    run(rig, """
        os.pwrite(fd, b"a", 0); sync()
        os.mkdir("d")
        new = os.open("new", os.O_RDWR | os.O_CREAT, 0o600); os.pwrite(new, b"new", 0); os.fsync(new)
        os.rename("new", "a")
    """)
    assert content(rig) == b"new" and (rig.store / "d").is_dir()
    rig.cut(1, keep="nothing")
    assert content(rig) == b"a" and sorted(os.listdir(rig.store)) == ["a"]


def test_names_relative_to_a_directory(rig):
    run(rig, """
        os.mkdir("old"); sync()
        os.mkdir("d", dir_fd=here); os.rmdir("old", dir_fd=here)
        os.rename("a", "b", src_dir_fd=here, dst_dir_fd=here); os.unlink("b", dir_fd=here)
    """)
    assert os.listdir(rig.store) == ["d"]
    rig.cut(1, keep="nothing")
    assert sorted(os.listdir(rig.store)) == ["a", "old"]


@pytest.mark.parametrize("on", [".", ".."])
def test_syncfs_covers_all_earlier_bytes_and_names(rig, on):
    run(rig, f"""
        os.mkdir("d"); os.write(os.open("d/b", os.O_WRONLY | os.O_CREAT), b"b"); os.write(fd, b"kept")
        assert libc.syncfs(os.open("{on}", os.O_RDONLY)) == 0
        os.write(fd, b"lost"); os.mkdir("lost")
    """)
    rig.cut(1, keep="nothing")
    assert (content(rig), content(rig, "d/b"), sorted(os.listdir(rig.store))) == (b"kept", b"b", ["a", "d"])


def test_syncfs_of_another_file_system_does_not_help(rig):
    run(rig, 'sync(); os.write(fd, b"lost"); assert libc.syncfs(libc.memfd_create(b"other", 0)) == 0')
    rig.cut(1, keep="nothing")
    assert content(rig) == b""


@pytest.mark.parametrize("on, left", [(".", {"a": b"a", "fast/a": b"", "new": b""}), ("fast", {"a": b"", "fast/a": b"a", "fast/new": b""})])
def test_syncfs_covers_one_of_two_devices(tmp_path, on, left):
    rig = Rig(tmp_path / "store", tmp_path, second_device=tmp_path / "store/fast")
    rig.second_device.mkdir()
    run(rig, f"""
        fast = os.open("fast/a", os.O_RDWR | os.O_CREAT); os.fsync(os.open("fast", os.O_RDONLY)); sync()
        os.write(fd, b"a"); os.write(fast, b"a"); os.open("new", os.O_CREAT); os.open("fast/new", os.O_CREAT)
        libc.syncfs(os.open("{on}", os.O_RDONLY))
    """)
    rig.cut(1, keep="nothing")
    assert {str(path.relative_to(rig.store)): path.read_bytes() for path in rig.store.rglob("*") if path.is_file()} == left


@pytest.mark.parametrize("moment, left", [("before syncfs", b""), ("after syncfs", b"a")])
def test_a_process_is_killed_at_its_syncfs(rig, moment, left):
    with pytest.raises(subprocess.CalledProcessError, match="SIGKILL"):
        run(rig, 'sync(); os.write(fd, b"a"); libc.syncfs(here); os.write(fd, b"b"); sync()', kill=moment)
    rig.cut(1, keep="nothing")
    assert content(rig) == left


def test_what_failed_is_not_undone(rig):
    run(rig, """
        os.mkdir("d"); sync()
        for attempt in (lambda: os.mkdir("d"), lambda: os.rename("none", "a"), lambda: os.unlink("none"), lambda: os.rmdir("none")):
            try: attempt()
            except OSError: pass
            else: raise SystemExit("it did not fail")
    """)
    rig.cut(1, keep="nothing")
    assert sorted(os.listdir(rig.store)) == ["a", "d"]


def test_unlinked_files_come_back(rig):
    run(rig, """
        os.pwrite(fd, b"a", 0); b = os.open("b", os.O_RDWR | os.O_CREAT, 0o600); os.pwrite(b, b"b", 0); os.fsync(b); sync()
        os.unlink("a"); os.fsync(here); os.unlink("b")
    """)
    rig.cut(1, keep="nothing")
    assert os.listdir(rig.store) == ["b"] and content(rig, "b") == b"b"


def test_what_a_killed_process_left_unsynced_is_still_unsynced_for_the_next(rig):
    run(rig, 'sync(); os.pwrite(fd, b"first", 0)')
    run(rig, 'os.pwrite(fd, b"second", 4096)')
    rig.cut(1, keep="nothing")
    assert content(rig) == b""
    run(rig, 'os.pwrite(fd, b"first", 0)')
    run(rig, "os.fsync(fd); os.fsync(here)")
    rig.cut(1, keep="nothing")
    assert content(rig) == b"first"


def test_units_end_as_they_were_at_some_moment(rig):
    """Writes thirty versions of eight units, then cuts the power: each unit has one of its versions since the sync, and seeds give different results."""
    seen = set()
    for seed in range(30):
        run(rig, """
            os.ftruncate(fd, 0); os.pwrite(fd, bytes(8 * 4096), 0); sync()
            for version in range(1, 31): os.pwrite(fd, bytes([version]) * 8 * 4096, 0)
        """)
        rig.cut(seed)
        got = content(rig)
        assert len(got) == 8 * 4096
        units = [got[i:i + 512] for i in range(0, len(got), 512)]
        assert all(unit == unit[:1] * 512 and unit[0] <= 30 for unit in units)
        seen.add(tuple(unit[0] for unit in units))
    assert len(seen) > 10
    assert any(len(set(units)) > 2 for units in seen), "no cut tore anything"
