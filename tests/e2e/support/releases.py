# SPDX-License-Identifier: Apache-2.0
"""The format level of this version, and the commits, levels, stores and binaries of earlier ones."""
import os
import re
import subprocess
from pathlib import Path

import pytest

from support.harness import ROOT

LOG_HEADER = (ROOT / "include/storage/thebes/log.h").read_text()
FORMAT_LEVEL = int(re.search(r"LOG_FORMAT_LEVEL = (\d+)", LOG_HEADER)[1])
RAISED_LEVEL = int(re.search(r"LOG_FORMAT_LEVEL_MIN = (\d+)", LOG_HEADER)[1])  # an older store gets it at the start
ROWS = [line.split() for line in (ROOT / "scripts/releases.txt").read_text().splitlines() if line[:1].isdigit()]
RELEASE_COMMITS = {version: release for version, _, release, _, _ in ROWS if release != "-"}
ARCHIVE_LEVELS = {version: int(level) for version, level, _, _, store in ROWS if store != "-"}
STORES = ROOT / "tests/e2e/upgrade/stores"
ARCHIVE_CONFIG = "max_payload: 100KB\njournal { slot_size: 1MB, slot_count: 4 }\n"


def unpack(archive, directory, *members):
    directory.mkdir(exist_ok=True)
    selection = ["--occurrence=1", *members] if members else []  # stops after the members
    subprocess.run(["tar", "--no-same-owner", "-xf", archive, "-C", directory, *selection], check=True)


def level_in(identity):
    return int.from_bytes(identity[4:8], "little")


def store_level(store):
    return min(level_in((store / f"jetstream/identity.{copy}").read_bytes()) for copy in (0, 1))


def earlier_releases(*variables):
    """Returns a parameter for each of the binaries that these variables name. The case of an unset one is skipped."""
    return [pytest.param(Path(os.environ.get(name, "")), id=name, marks=pytest.mark.skipif(
        name not in os.environ, reason=f"needs an earlier release in {name}, which scripts/test --full builds")) for name in variables]
