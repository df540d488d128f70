# SPDX-License-Identifier: Apache-2.0
"""The generator of hostile schemas and documents, and a meter for the turns of a server's loop. Both are C programs in tests/e2e/hostile."""
import json
import mmap
import os
import subprocess
from dataclasses import dataclass

from support.harness import BUILD, ROOT

SOURCES = ROOT / "tests" / "e2e" / "hostile"
TYPES = ("json", "avro", "protobuf", "graphql")  # enum schema_type


def compiled(name, sources, *flags):
    """Returns the path of a program. The release build has no test programs, so it is compiled here."""
    path = BUILD / "e2e-hostile" / name
    if not path.exists() or path.stat().st_mtime < max(source.stat().st_mtime for source in sources):
        path.parent.mkdir(parents=True, exist_ok=True)
        new = path.with_suffix(f".{os.getpid()}")
        subprocess.run(["gcc", "-std=gnu23", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", *flags, "-o", new, *sources], check=True)
        new.replace(path)
    return path


@dataclass
class Case:
    seed: int
    family: str
    type: str
    is_never_valid: bool
    schema: bytes
    next_version: bytes  # means the same, with another text
    other_version: bytes  # is likely to be incompatible
    document: bytes


class Generator:
    def __init__(self, size_bits):
        base = [ROOT / "src/base/base" / f"{name}.c" for name in ("assert", "mem", "slice", "units")]
        sources = [SOURCES / "cases.c", ROOT / "tests/unit/base/schema/hostile.c", *base]
        program = compiled("cases", sources, f"-I{ROOT / 'include/base'}", f"-I{ROOT / 'tests'}")
        self.process, self.size_bits = subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE), size_bits

    def case(self, seed):
        self.process.stdin.write(b"%d %d\n" % (seed, self.size_bits))
        self.process.stdin.flush()
        head = json.loads(self.process.stdout.readline())
        return Case(seed, head["family"], TYPES[head["type"]], head["is_never_valid"], *map(self.process.stdout.read, head["lengths"]))

    def end(self):
        self.process.communicate()


class TurnMeter:
    """Reads the results of turn_meter.c. Start the server with `env`."""

    WORDS = 2 + 32

    def __init__(self, directory):
        path = directory / "turns"
        path.write_bytes(bytes(8 * self.WORDS))
        with open(path, "r+b") as file:
            self.words = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")
        self.env = {"LD_PRELOAD": str(compiled("turn_meter.so", [SOURCES / "turn_meter.c"], "-O2", "-fPIC", "-shared")), "TURN_METER_FILE": str(path)}

    def take_longest_ms(self):
        """Returns the longest turn since the last call."""
        longest, self.words[0] = self.words[0], 0
        return longest / 1e6

    def longest_unqueued_ms(self):
        """Returns the longest turn by the clock, without the time in which the loop waited for a core."""
        return self.words[1] / 1e6

    def counts(self):
        """Returns the numbers of turns by their whole milliseconds."""
        return {ms: count for ms, count in enumerate(self.words[2:]) if count}
