# SPDX-License-Identifier: Apache-2.0
"""What a server has read from files and sockets. A checkpoint reads the journal at a time of its own, so the counters
of the whole process do not show the cost of an operation. Checkpoints have their own thread, which is counted apart.

The scrub shares its threads with other reads, so a test that measures them starts the server with NO_SCRUB."""
from pathlib import Path
from typing import NamedTuple

NO_SCRUB = "scrub { enabled: false }\n"


class Reads(NamedTuple):
    bytes: int
    calls: int


def reads_of(folders):
    rows = [dict(line.split(": ") for line in (folder / "io").read_text().splitlines()) for folder in folders]
    return Reads(sum(int(row["rchar"]) for row in rows), sum(int(row["syscr"]) for row in rows))


def threads(server, of_checkpoints):
    tasks = Path(f"/proc/{server.process.pid}/task").iterdir()
    return [task for task in tasks if ((task / "comm").read_text() == "thebes-checkpt\n") == of_checkpoints]


def foreground_reads(server):
    """Counts all threads except that of the checkpoints."""
    return reads_of(threads(server, of_checkpoints=False))


def checkpoint_reads(server):
    return reads_of(threads(server, of_checkpoints=True))


def process_reads(server):
    """Counts all threads, and the children that have ended."""
    return reads_of([Path(f"/proc/{server.process.pid}")])
