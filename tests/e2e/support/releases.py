# SPDX-License-Identifier: Apache-2.0
"""The format level of this version, and the commits, levels and binaries of earlier ones."""
import os
import re
from pathlib import Path

import pytest

from support.harness import ROOT

FORMAT_LEVEL = int(re.search(r"LOG_FORMAT_LEVEL = (\d+)", (ROOT / "include/storage/thebes/log.h").read_text())[1])
ROWS = [line.split() for line in (ROOT / "scripts/releases.txt").read_text().splitlines() if line[:1].isdigit()]
RELEASE_COMMITS = {version: release for version, _, release, _, _ in ROWS if release != "-"}
ARCHIVE_LEVELS = {version: int(level) for version, level, _, _, store in ROWS if store != "-"}


def earlier_releases(*variables):
    """Returns a parameter for each of the binaries that these variables name. The case of an unset one is skipped."""
    return [pytest.param(Path(os.environ.get(name, "")), id=name, marks=pytest.mark.skipif(
        name not in os.environ, reason=f"needs an earlier release in {name}, which scripts/test --full builds")) for name in variables]
