# SPDX-License-Identifier: Apache-2.0
"""--slow-disk gives each server, and each node of a cluster, its own model of a cloud volume: a sync takes 1 ms, and
the disk carries 125 MB/s. It is ext4 on a loop device whose requests slow_disk.c delays, so it is the same for every
program and every kind of sync, and background writes use the same bandwidth. At most 128 MiB of its pages may be
unwritten, so a server that does not sync soon slows down to the disk. It needs root, FUSE, loop devices and Linux 6.2.

The limits of the model:
- The file system has no journal, so a sync that extends a file also takes 1 ms. On a real volume it takes longer.
- Requests are served in order. A sync waits for up to 8 MiB of other writes, and for a sync that has already begun.
- Reads use bandwidth, but have no latency. There is no limit of IOPS, no burst credit and no variation.
- The model needs CPU time, which is not counted as the server's, and adds a little to each sync.
"""
import contextlib
import functools
import mmap
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SYNC_MICROSECONDS, MEGABYTES_PER_SECOND, DISK_BYTES = 1000, 125, 64 << 30
UNWRITTEN_BYTES_MAX = 128 << 20  # by default a fifth of the memory, which takes most of a minute to fill
QUEUE = {"nr_requests": "32", "max_sectors_kb": "256"}  # by default a sync could wait behind 160 MiB


def run(*argv: str | Path) -> None:
    done = subprocess.run(argv, capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(f"the slow disk does not work: {' '.join(map(str, argv))}\n{done.stdout}{done.stderr}")


def is_possible() -> bool:
    has_devices = all(os.access(device, os.W_OK) for device in ("/dev/fuse", "/dev/loop-control"))
    return os.geteuid() == 0 and has_devices and any(Path("/sys/class/bdi").glob("*/max_bytes"))


@functools.cache
def device_program() -> Path:
    if not is_possible():
        raise SystemExit("the slow disk needs root, /dev/fuse, /dev/loop-control and Linux 6.2")
    run("bash", "-c", '. "$0/scripts/lib.sh" && slow_disk_tools', ROOT)
    return ROOT / "build/tools/bin/slow_disk"


@contextlib.contextmanager
def limited(directory: str | Path) -> Iterator[None]:
    """Limits the queue and the unwritten pages of the directory's loop device. Restores the settings afterwards,
    because the device keeps them for its next user."""
    number = os.stat(directory).st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}")
    with contextlib.ExitStack() as stack:
        for name in (*(f"queue/{name}" for name in QUEUE), "bdi/strict_limit", "bdi/max_ratio_fine"):
            stack.callback((device / name).write_text, (device / name).read_text())
        for name, value in QUEUE.items():
            (device / "queue" / name).write_text(value)
        (device / "bdi/strict_limit").write_text("1")  # also while the machine is below its own limit
        (device / "bdi/max_bytes").write_text(str(UNWRITTEN_BYTES_MAX))  # the kernel keeps it as max_ratio_fine
        yield


@contextlib.contextmanager
def mounted(directory: str | Path) -> Iterator[None]:
    """Mounts a new, empty slow disk on the directory."""
    program = device_program()
    with tempfile.NamedTemporaryFile(prefix="thebes-slow-disk-") as image:
        image.truncate(DISK_BYTES)
        run("mkfs.ext4", "-q", "-O", "^has_journal,^resize_inode,sparse_super2", "-E", "nodiscard", image.name)

        # Ctrl-C must not reach the device, which has to outlive the file system.
        argv = [str(program), image.name, str(SYNC_MICROSECONDS), str(MEGABYTES_PER_SECOND * 10**6)]
        device = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True)
        assert device.stdout
        with device.stdout:
            if (line := device.stdout.readline()) != b"mounted\n":
                raise SystemExit(f"the slow disk does not work: {line.decode()}")
        try:
            # With lazytime, fdatasync skips the timestamps, as it does on a file system with a journal.
            run("mount", "-t", "ext4", "-o", "loop,lazytime,noinit_itable", image.name, directory)
        finally:
            run("umount", "--lazy", "--no-canonicalize", image.name)  # the device now ends with its last user

    try:
        os.rmdir(Path(directory, "lost+found"))
        with limited(directory):
            yield
    finally:
        run("umount", "--lazy", directory)  # a child of a killed server may still have open files
        with contextlib.suppress(subprocess.TimeoutExpired):
            device.wait(10)


def sync_microseconds(directory: str | Path) -> float:
    """Returns the median time to overwrite and sync 4 KiB."""
    page, times = b"x" * 4096, []
    with tempfile.TemporaryFile(dir=directory, buffering=0) as f:
        for _ in range(500):
            f.write(page)
        os.fdatasync(f.fileno())

        for i in range(500):
            start = time.monotonic()
            os.pwrite(f.fileno(), page, i * 4096)
            os.fdatasync(f.fileno())
            times.append(time.monotonic() - start)
    return statistics.median(times) * 1e6


def megabytes_per_second(directory: str | Path) -> float:
    """Returns the rate of a long write that bypasses the page cache."""
    with tempfile.NamedTemporaryFile(dir=directory) as f, mmap.mmap(-1, 64 << 20) as data:
        descriptor = os.open(f.name, os.O_WRONLY | os.O_DIRECT | os.O_DSYNC)
        try:
            start = time.monotonic()
            return os.write(descriptor, data) / (time.monotonic() - start) / 1e6
        finally:
            os.close(descriptor)


def check() -> str:
    """Measures a slow disk and returns the figures as a sentence. Ends the program if it is faster than the model."""
    with tempfile.TemporaryDirectory(prefix="thebes-slow-disk-") as directory, mounted(directory):
        sync, rate = sync_microseconds(directory), megabytes_per_second(directory)

    figures = f"{sync:,.0f} us per synced 4 KiB write, {rate:.0f} MB/s written and synced"
    if sync < SYNC_MICROSECONDS or rate > MEGABYTES_PER_SECOND:
        raise SystemExit(f"the slow disk does not work: {figures}")
    if sync > 1.3 * SYNC_MICROSECONDS or rate < 0.8 * MEGABYTES_PER_SECOND:
        figures += "; this is slower than the model, so the machine is too busy for valid figures"
    return f"slow disk (a model): {figures}"
