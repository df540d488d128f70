# SPDX-License-Identifier: Apache-2.0
"""Measures the costs of a turn of the search `age`, and decides whether they level off."""
import os
from pathlib import Path

from support.harness import read_files

WARM_TURNS = 3  # the streams with a limit fill up
COMPARED_TURNS = 3
GROWTH_MAX = 1.5
# What a figure may grow besides: in all, and for each round, whose survivors stay. Space is freed in whole segments, and memory in whole arenas.
ALLOWANCES = {"segments_mib": (64, 0.01), "state_mib": (4, 0.004), "bucket_mib": (16, 0), "memory_mib": (32, 0.004), "processor_ms": (10, 0)}


def processor_ms(nodes):
    fields = [Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split() for node in nodes]
    return sum(int(each[11]) + int(each[12]) for each in fields) * 1000 / os.sysconf("SC_CLK_TCK")


def memory_mib(nodes):
    """Returns the anonymous memory of the largest process."""
    return max(int(Path(f"/proc/{node.process.pid}/status").read_text().partition("RssAnon:")[2].split()[0]) for node in nodes) / 2**10


def files_mib(nodes, is_counted):
    """Returns the space of these files in the store that has most of them."""
    stores = [read_files(node.store, lambda path: path.stat().st_blocks * 512) for node in nodes]
    return max(sum(size for path, size in files.items() if is_counted(path)) for files in stores) / 2**20


def disk_figures(nodes):
    """Leaves out the journal, whose size is fixed."""
    return {"segments_mib": files_mib(nodes, lambda path: path.suffix != ".lmdb" and path.parent.name != "journal"),
            "state_mib": files_mib(nodes, lambda path: path.suffix == ".lmdb")}


def growths(turns):
    """Yields each figure whose lowest value in the last turns is too far above its highest in the first turns after the warm-up."""
    first, last = turns[WARM_TURNS:][:COMPARED_TURNS], turns[WARM_TURNS + COMPARED_TURNS:][-COMPARED_TURNS:]
    if len(last) < COMPARED_TURNS:
        return
    for name, (in_all, each_round) in ALLOWANCES.items():
        before, now = max(turn[name] for turn in first), min(turn[name] for turn in last)
        if now > (limit := GROWTH_MAX * before + in_all + each_round * last[-1]["rounds"]):
            yield f"{name} does not level off: it was at most {before}, and is now at least {now}; the limit is {limit:.1f}"
