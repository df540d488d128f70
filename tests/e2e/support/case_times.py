# SPDX-License-Identifier: Apache-2.0
"""A plugin of pytest that measures the processor time of each case, with its servers and commands, and names what was skipped.

The time is the property `processor_seconds` in the JUnit report. A fixture of a module counts for the case that sets it up."""
import collections
import contextlib
import os
import resource
from pathlib import Path

import pytest

LIGHT_SECONDS_MAX = 5
PROPERTY = "processor_seconds"
started = pytest.StashKey[float]()


def ticks_of_descendants(pid: int | str) -> int:
    """Returns the processor time of the running descendants, and of the children that those have waited for."""
    ticks = 0
    with contextlib.suppress(OSError):  # a process may end at any time
        for thread in os.listdir(f"/proc/{pid}/task"):
            with contextlib.suppress(OSError):
                for child in Path(f"/proc/{pid}/task/{thread}/children").read_text().split():
                    fields = Path(f"/proc/{child}/stat").read_text().rpartition(")")[2].split()
                    ticks += sum(map(int, fields[11:15])) + ticks_of_descendants(child)
    return ticks


def processor_seconds() -> float:
    usages = [resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    return sum(usage.ru_utime + usage.ru_stime for usage in usages) + ticks_of_descendants(os.getpid()) / os.sysconf("SC_CLK_TCK")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    item.stash[started] = processor_seconds()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo) -> None:
    if call.when == "teardown" and started in item.stash:
        item.user_properties.append((PROPERTY, round(max(0, processor_seconds() - item.stash[started]), 2)))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    reports = [report for report in terminalreporter.stats.get("", []) if PROPERTY in dict(report.user_properties)]
    cases = sorted(((dict(report.user_properties)[PROPERTY], report) for report in reports), key=lambda case: -case[0])
    terminalreporter.section(f"processor seconds: {sum(seconds for seconds, _ in cases):.0f} in all")
    for seconds, report in cases[:10]:
        terminalreporter.line(f"{seconds:6.1f} {report.nodeid}")

    for seconds, report in cases:
        if seconds > LIGHT_SECONDS_MAX and not {"costly", "bulk", "feature", "changed"} & set(report.keywords):
            terminalreporter.line(f"costly without that mark: {report.nodeid}, {seconds:.0f} s of processor")

    reasons = collections.Counter(report.longrepr[2].removeprefix("Skipped: ") for report in terminalreporter.stats.get("skipped", []))
    for reason, count in reasons.most_common():
        terminalreporter.line(f"skipped {count}: {reason.partition(chr(10))[0]}")
