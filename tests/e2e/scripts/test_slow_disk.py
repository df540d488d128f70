# SPDX-License-Identifier: Apache-2.0
"""The slow disk of the benchmarks. Only lower bounds are checked, because a busy machine adds time."""
import os
import runpy
import subprocess
from pathlib import Path

import pytest

from support.harness import ROOT

slow_disk = runpy.run_path(str(ROOT / "tests/bench/slow_disk.py"))
pytestmark = [pytest.mark.thebes, pytest.mark.costly,
              pytest.mark.skipif(not slow_disk["is_possible"](), reason="needs root, FUSE and loop devices")]

# Prints the microseconds of the fastest of ten synced writes: WRITER FILE BYTES fdatasync|O_DSYNC
WRITER = r"""
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static long now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

int main(int argc, char **argv)
{
    static char data[1000000];
    const int bytes = atoi(argv[2]), flag = argv[3][0] == 'O' ? O_DSYNC : 0;
    const int fd = open(argv[1], O_CREAT | O_WRONLY | flag, 0600);
    long fastest = 1L << 60;
    for (int i = 0; i < 10; i++) {
        const long start = now_us();
        if (pwrite(fd, data, bytes, 0) != bytes || (!flag && fdatasync(fd) != 0)) return 1;
        const long spent = now_us() - start;
        if (spent < fastest) fastest = spent;
    }
    printf("%ld\n", fastest);
}
"""


def test_the_syncs_of_a_statically_linked_program_are_delayed(tmp_path):
    writer, disk = tmp_path / "writer", tmp_path / "disk"
    subprocess.run(["gcc", "-static", "-xc", "-o", writer, "-"], input=WRITER, text=True, check=True)
    disk.mkdir()

    with slow_disk["mounted"](disk):
        for way in ("fdatasync", "O_DSYNC"):
            for size, microseconds_min in ((128, 1000), (1_000_000, 8000)):
                assert int(subprocess.check_output([writer, disk / "file", str(size), way])) >= microseconds_min
    assert not os.path.ismount(disk)


def test_unwritten_pages_are_limited_on_the_slow_disk_alone(tmp_path: Path) -> None:
    def written_bytes() -> int:
        return int((device / "stat").read_text().split()[6]) * 512

    machine_limits = {path: path.read_text() for path in Path("/proc/sys/vm").glob("dirty_*")}
    limit, piece = slow_disk["UNWRITTEN_BYTES_MAX"], bytes(1 << 20)
    with slow_disk["mounted"](tmp_path), open(tmp_path / "file", "wb", buffering=0) as file:
        number = tmp_path.stat().st_dev
        device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}")
        before = written_bytes()
        for _ in range(2 * limit // len(piece)):
            file.write(piece)

        assert written_bytes() - before > limit // 2
        assert all(path.read_text() == value for path, value in machine_limits.items())
