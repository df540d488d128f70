# SPDX-License-Identifier: Apache-2.0
"""The simulated power cut knows every call by which the server changes or syncs its store, and fails with the name of any other."""
import os
import signal
import subprocess

import pytest

from support import harness
from support.powercut import Rig
from support.powercut_calls import has_ended, traced_calls, under_strace, unknown_imports
from support.replicas import request
from test_hurried_checkpoint import CONFIG, Streams

PROGRAM = """
#include <fcntl.h>
#include <linux/falloc.h>
#include <linux/fs.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
int main(int argc, char **argv)
{
    const char *path = argv[1];
    int fd = open(path, O_RDWR | O_CREAT, 0600);
    if (write(fd, "known", 5) != 5 || fsync(fd)) return 1;
    %s;
    return 0;
}
"""
WHAT_TO_DO = "model these calls in tests/e2e/powercut/powercut.c, or list them as harmless in tests/e2e/support/powercut_calls.py"


@pytest.fixture
def rig(tmp_path):
    return Rig(tmp_path / "store", tmp_path)


def program_with(directory, statement, *libraries):
    subprocess.run(["gcc", "-D_GNU_SOURCE", "-w", "-o", directory / "program", "-x", "c", "-", *libraries], input=PROGRAM % statement, text=True, check=True)
    return directory / "program"


@pytest.mark.thebes
@pytest.mark.durability
def test_the_server_imports_no_unknown_function():
    assert not unknown_imports(harness.binary_under_test()), WHAT_TO_DO


@pytest.mark.thebes
@pytest.mark.jetstream
@pytest.mark.durability
@pytest.mark.store_files
async def test_the_server_makes_no_unknown_system_call(connect, rig, tmp_path):
    """The life of a store: creation, checkpoints of both kinds, a secure delete, a purge, a deletion, and starts after a stop and after a kill."""
    server = harness.Server(tmp_path, jetstream=True, config=f"failpoints: true\n{CONFIG}", env={"THEBES_FAILPOINT": "catalogue_stays_in_journal"})
    argv, modelled = server.argv(), set()

    async def create(nc):
        await Streams(server, nc).complete_hurried_checkpoint()

    async def remove(nc):
        for subject, body in (("MSG.DELETE.OLD0", {"seq": 1}), ("PURGE.OLD1", None), ("DELETE.OLD2", None)):
            assert (await request(nc, f"STREAM.{subject}", body, timeout=60))["success"]
        await Streams(server, nc).fill_slots(4)

    async def read(nc):
        assert (await request(nc, "STREAM.INFO.OLD0", timeout=60))["state"]["messages"] == 9

    for work, end in ((create, server.stop), (remove, server.kill), (read, server.stop)):
        trace = tmp_path / f"{work.__name__}.trace"
        server.argv = lambda: under_strace(trace, rig.env()) + argv
        try:
            nc = await connect(server.start())
            await work(nc)
            await nc.close()
            assert not end()
        finally:
            server.end()
        harness.until(lambda: has_ended(trace, server.process.pid), "the end of the trace")
        known, unknown = traced_calls(trace, rig)
        assert not unknown, WHAT_TO_DO
        modelled |= known
    assert modelled >= {"openat", "pwritev", "pwrite64", "fallocate", "fdatasync", "fsync", "syncfs", "mkdirat", "unlinkat"}, "the trace is incomplete"


@pytest.mark.parametrize("statement, names", [
    ("ftruncate(fd, 0); syncfs(fd)", set()),
    ("sync_file_range(fd, 0, 0, 0); truncate(path, 0)", {"sync_file_range", "truncate"}),
    ("mprotect(0, 0, PROT_WRITE); fdopen(fd, path)", {"mprotect", "fdopen"}),
    ("uv_fs_fsync(0, 0, fd, 0)", {"uv_fs_fsync"}),
])
def test_an_unknown_import_is_named(tmp_path, statement, names):
    assert unknown_imports(program_with(tmp_path, statement, "-Wno-implicit-function-declaration", "-luv")) == names


@pytest.mark.parametrize("statement, names", [
    ("ftruncate(fd, 0); unlink(path)", set()),
    ("sync_file_range(fd, 0, 0, 0); truncate(path, 0)", {"sync_file_range", "truncate"}),
    ('fputs("inside libc", fdopen(fd, "w"))', {"write"}),
])
def test_an_unknown_system_call_is_named(rig, tmp_path, statement, names):
    trace = tmp_path / "trace"
    process = subprocess.Popen([*under_strace(trace, rig.env()), program_with(tmp_path, statement), rig.store / "a"])
    assert process.wait() == 0
    harness.until(lambda: has_ended(trace, process.pid), "the end of the trace")
    modelled, unknown = traced_calls(trace, rig)
    assert modelled >= {"openat", "write", "fsync"} and set(unknown) == names


@pytest.mark.parametrize("statement, name", [
    ("ftruncate(fd, 8192); munmap(mmap(0, 8192, PROT_WRITE, MAP_SHARED, fd, 0), 4096)", "munmap"),
    ('fopen(path, "r+")', "fopen"),
    ('dprintf(fd, "%d", argc)', "dprintf"),
    ("fchmod(fd, 0400)", "fchmod"),
    ("ioctl(fd, FICLONE, fd)", "ioctl"),
    ("fallocate(fd, FALLOC_FL_INSERT_RANGE, 0, 4096)", "fallocate"),
    ('rename(path, "outside")', "rename"),
    ("syscall(SYS_sync_file_range, fd, 0, 0, 0)", "sync_file_range"),
    ("syscall(SYS_io_uring_setup, 0, 0)", "io_uring_setup"),
])
def test_an_unknown_use_of_a_known_function_ends_the_process_and_fails_the_cut(rig, tmp_path, statement, name):
    done = subprocess.run([program_with(tmp_path, statement), rig.store / "a"], env={**os.environ, **rig.env()}, cwd=tmp_path)
    assert done.returncode == -signal.SIGABRT
    with pytest.raises(AssertionError, match=f"powercut: .*{name} "):
        rig.cut(1)


@pytest.mark.parametrize("statements, left", [
    ("", b"kn"),
    ("fsync(fd); p[0] = 3; fsync(fd)", b"kn"),  # the model is stricter than Linux while the mapping exists
    ("msync(p, 8192, MS_ASYNC)", b"kn"),
    ("msync(p, 8192, MS_SYNC); p[0] = 3", b"\1\2"),
    ("msync(p + 4096, 4096, MS_SYNC); p[4096] = 3", b"k\2"),
    ("munmap(p, 8192); fsync(fd)", b"\1\2"),
])
def test_a_cut_keeps_only_the_synced_bytes_of_a_mapping(rig, tmp_path, statements, left):
    changes = """pwrite(fd, "n", 1, 4096); ftruncate(fd, 8192); fsync(fd); fsync(open(argv[2], O_RDONLY));
                 char *p = mmap(0, 8192, PROT_WRITE, MAP_SHARED, fd, 0); p[0] = 1; p[4096] = 2;"""
    program = program_with(tmp_path, changes + statements)
    subprocess.run([program, rig.store / "a", rig.store], env={**os.environ, **rig.env()}, check=True)

    rig.cut(1, keep="nothing")
    assert (rig.store / "a").read_bytes()[::4096] == left
