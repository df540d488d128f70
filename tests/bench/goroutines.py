# SPDX-License-Identifier: Apache-2.0
"""Divides the CPU time of a Go program among its goroutines, from a profile in the format of pprof.

Go moves goroutines between threads, so the time of its threads does not show which work is serial."""
import gzip
import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Any

# Field numbers of pprof's profile.proto.
SAMPLES, LOCATIONS, FUNCTIONS, STRINGS = 2, 4, 5, 6
ID, SAMPLE_STACK, SAMPLE_VALUES, LOCATION_LINES, LINE_FUNCTION, FUNCTION_NAME = 1, 1, 2, 4, 1, 2
WRAPPER = re.compile(r"\.(func|gowrap)\d")


def varint(data: Iterator[int], first: int) -> int:
    return first if first < 128 else first - 128 + (varint(data, next(data)) << 7)


def fields(message: bytes) -> dict[int, list[Any]]:
    """Decodes a Protobuf message that has only varints and byte strings."""
    found, data = defaultdict(list), iter(message)
    for first in data:
        key, value = varint(data, first), varint(data, next(data))
        found[key >> 3].append(bytes(next(data) for _ in range(value)) if key & 7 == 2 else value)
    return found


def numbers(values: list[Any]) -> list[int]:
    """Returns the elements of a repeated field, which may be packed."""
    if not values or isinstance(values[0], int):
        return values
    data = iter(b"".join(values))
    return [varint(data, first) for first in data]


def shares(profile: bytes) -> dict[str, float]:
    """Returns the share of the CPU time for each function that goroutines begin with.

    The scheduler and the garbage collector count in the total, but have no entry, because they run in parallel."""
    top = fields(gzip.decompress(profile))
    names = {f[ID][0]: top[STRINGS][f[FUNCTION_NAME][0]].decode() for f in map(fields, top[FUNCTIONS])}
    frames = {location[ID][0]: [names[fields(line)[LINE_FUNCTION][0]] for line in location[LOCATION_LINES]]
              for location in map(fields, top[LOCATIONS])}
    counts: Counter[str] = Counter()
    for sample in map(fields, top[SAMPLES]):
        stack = [name for location in numbers(sample[SAMPLE_STACK]) for name in frames[location]]
        entry = next((name for name in reversed(stack) if not WRAPPER.search(name)), "runtime.")
        counts[entry] += numbers(sample[SAMPLE_VALUES])[0]
    return {name.rpartition("/server.")[2]: count / counts.total() for name, count in counts.items()
            if not name.startswith("runtime")}
