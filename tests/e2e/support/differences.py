# SPDX-License-Identifier: Apache-2.0
"""The intended differences from nats-server, as the reference lists them. A test excuses a difference only by its id."""
import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[3] / "docs/reference/differences.md"
ROWS, _, MONITORING_FIELDS = PAGE.read_text().partition("### Monitoring fields")


def read_reasons() -> dict[str, str]:
    reasons = {}
    for line in ROWS.splitlines():
        if line.startswith("|") and not line.startswith(("| id |", "|---")):
            row = re.fullmatch(r"\| `([a-z0-9-]+)` \| [^|]+\|[^|]+\| ([^|]+) \|", line)
            assert row and row[1] not in reasons, f"{PAGE.name}: a row needs an id of its own and a reason: {line}"
            reasons[row[1]] = row[2]
    return reasons


REASONS = read_reasons()


def intended(name: str) -> str:
    """Returns the id of a difference, and fails if the reference does not list it."""
    assert name in REASONS, f"{PAGE.name} does not list the difference {name}"
    return name
