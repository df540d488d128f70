# SPDX-License-Identifier: Apache-2.0
"""Measures a load of publishes in the steady state: its rate, the bytes that the device writes, and the CPU time.

The first seconds of a load are not typical. Thebes zeroes its journal, and has not begun to copy it to segments;
nats-server writes only to the page cache. So the load first runs until the journal has wrapped, or until nats-server
has stored as much as the slow disk lets it leave unwritten. A checkpoint copies several slots at once, so Thebes is
measured from the start of one slot to the start of another, at least one round of the journal later."""
import dataclasses
import json
import math
import os
import signal
import struct
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

POLL_SECONDS, WAIT_SECONDS_MAX = 0.02, 600
SECTOR_BYTES, SECTORS_WRITTEN_FIELD = 512, 6  # of the file `stat` of a block device
USE_OFFSET = 8  # in journal/current (docs/reference/formats.md#journal)


@dataclasses.dataclass
class Nodes:
    stores: list[Path]  # the leader's first
    pids: list[int]
    is_thebes: bool


def cpu_seconds(pid: int) -> float:
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def device_bytes(stores: list[Path]) -> float:
    """Returns the bytes written to the stores' devices by all programs, or NaN if a store has no block device."""
    numbers = {store.stat().st_dev for store in stores}
    files = [Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}/stat") for number in numbers]
    if not all(file.exists() for file in files):
        return math.nan
    return sum(int(file.read_text().split()[SECTORS_WRITTEN_FIELD]) for file in files) * SECTOR_BYTES


def stored_bytes(store: Path) -> int:
    """Returns the size of nats-server's blocks of messages, without those of its Raft logs, which it removes meanwhile."""
    return sum(path.stat().st_size for path in store.glob("jetstream/*/streams/*/msgs/*.blk"))


class Journal:
    def __init__(self, store: Path) -> None:
        self.current = next(store.rglob("journal/current"))
        self.slot_count = len(list(self.current.parent.glob("[0-9][0-9]")))

    def use(self) -> int:
        """Returns the number of slots that have been begun."""
        return int(struct.unpack_from("<Q", self.current.read_bytes(), USE_OFFSET)[0])


def wait_until(load: subprocess.Popen[bytes], is_reached: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not is_reached():
        if load.poll() is not None or time.monotonic() > deadline:
            raise SystemExit(f"the load has ended, or does not reach a steady state: {load.args!r}")
        time.sleep(POLL_SECONDS)


def measure(nodes: Nodes, argv: list[str], seconds: float, unwritten_bytes: int) -> dict[str, float]:
    """Runs the load generator for at least `seconds` in the steady state. Returns its results, with `device_bytes` (of
    one node) and `cpu_us` (of all nodes) for each message."""
    def mark() -> tuple[float, float]:
        load.send_signal(signal.SIGUSR1)
        return device_bytes(nodes.stores) / len(nodes.stores), 1e6 * sum(map(cpu_seconds, nodes.pids))

    journal = Journal(nodes.stores[0]) if nodes.is_thebes else None
    with subprocess.Popen([*argv, "--signalled"], stdout=subprocess.PIPE) as load:
        try:
            if journal:
                wait_until(load, lambda: journal.use() > journal.slot_count)
            else:
                wait_until(load, lambda: stored_bytes(nodes.stores[0]) > unwritten_bytes)
            before, first_use = mark(), journal.use() if journal else 0

            time.sleep(seconds)
            if journal:
                last_use = max(journal.use() + 1, first_use + journal.slot_count)
                wait_until(load, lambda: journal.use() >= last_use)
            after = mark()
            output = load.communicate(timeout=WAIT_SECONDS_MAX)[0]
        finally:
            load.kill()
    if load.returncode:
        raise SystemExit(f"the load has failed: {' '.join(argv)}")

    result: dict[str, float] = json.loads(output)
    written, cpu_us = ((end - start) / (result["messages"] or math.nan) for start, end in zip(before, after))
    return result | {"device_bytes": written, "cpu_us": cpu_us}
