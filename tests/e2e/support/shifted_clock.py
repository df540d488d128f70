# SPDX-License-Identifier: Apache-2.0
"""The wall clock of a server, which a test can set while the server runs."""
import struct
from pathlib import Path

from support.hostile_schemas import compiled

YEAR = 365 * 86400


class Clock:
    """Start the server with `env`."""

    def __init__(self, path, seconds=0):
        library = compiled("shifted_clock.so", [Path(__file__).parents[1] / "hostile" / "shifted_clock.c"], "-fPIC", "-shared")
        self.path = path
        self.env = {"LD_PRELOAD": str(library), "SHIFTED_CLOCK_FILE": str(path), "ASAN_OPTIONS": "verify_asan_link_order=0"}
        path.touch()
        self.shift(seconds)

    def shift(self, seconds):
        """Sets its distance from the real time."""
        with self.path.open("r+b") as file:
            file.write(struct.pack("q", seconds))
