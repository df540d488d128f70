# SPDX-License-Identifier: Apache-2.0
"""Reads the server's tables, so that tests of all requests or routes also cover those that are added later."""
import re

from support.harness import ROOT


def rows(pattern: str, macro: str, files: str = "include/base/thebes/operations/*.def") -> list[tuple[str, ...]]:
    """Returns the groups of `pattern`, which must match each row of the macro."""
    text = "\n".join(path.read_text() for path in sorted(ROOT.glob(files)))
    found = re.findall(pattern, text, re.M)
    assert len(found) == len(re.findall(rf"^\w*{macro}\(", text, re.M)) > 0
    return found


def all_requests() -> dict[str, int]:
    """Returns, for each subject below `$JS.API.`, the number of names that follow it."""
    found = rows(r'^(\w*)REQUEST\(\w+,\s*"([^"]+)",\s*(?:"\w+",\s*)?(\d?)', "REQUEST")
    return {("THEBES." if kind == "STATION_" else "") + subject: int(names or 0) for kind, subject, names in found}


def all_routes() -> dict[str, tuple[str, str]]:
    """Returns the method and the pattern of each route of the web port."""
    found = rows(r'^\w*ROUTE\((\w+),\s*"[^"]*",\s*"(\w+)",\s*"([^"]+)"', "ROUTE")
    return {name: (method, pattern) for name, method, pattern in found}


def monitoring_pages() -> list[str]:
    return [path for _, path in rows(r'^MONITOR\("(\w+)", "([^"]+)"', "MONITOR", "include/frontends/thebes/routes.def")]


def system_reports() -> list[str]:
    """Returns the reports that the system account can request."""
    found = rows(r"^REPORT\((\w+), \w+, \w+, (\w+)", "REPORT", "src/frontends/monitor/reports.def")
    return [name for name, requesters in found if requesters == "PUBLIC"]
