# SPDX-License-Identifier: Apache-2.0
"""Builds the load generator (loadgen/), and gives its payloads to the benchmarks that have a client of their own."""
import functools
import itertools
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

BENCH = Path(__file__).resolve().parent
PROGRAM = BENCH.parents[1] / "build/bench/loadgen"


@functools.cache
def build() -> Path:
    """The rename spares a load generator that is running."""
    PROGRAM.parent.mkdir(parents=True, exist_ok=True)
    new, sources = f"{PROGRAM}.{os.getpid()}", sorted(BENCH.glob("loadgen/*.c"))
    subprocess.run(["gcc", "-std=gnu23", "-D_GNU_SOURCE", "-O2", "-o", new, *sources], check=True)
    os.replace(new, PROGRAM)
    return PROGRAM


@functools.cache
def orders(size: int) -> Iterator[bytes]:
    """Returns endless order events in JSON, of `size` bytes each. The first call for a size takes a second or two."""
    pool = subprocess.check_output([build(), "payloads", "--size", str(size)])
    return itertools.cycle([pool[at:at + size] for at in range(0, len(pool), size)])
