# SPDX-License-Identifier: Apache-2.0
"""Runs one row on Thebes and on nats-server, prints the figures, and compares those of Thebes with the targets."""
import asyncio
import enum
import math
import traceback
from pathlib import Path

from .measurement import Result, measure
from .quiet import PATIENCE_SECONDS
from .rows import NEIGHBOURS
from .servers import BEYOND_BUDGET_MIB, BUDGET_MIB

ADDED_MS_MAX = 20


class Verdict(enum.Enum):
    PASS = "pass"
    MISS = "MISS"  # a target is missed
    FAILED = "FAILED"  # nothing was measured


def format_ms(ms: float) -> str:
    return f"{ms:,.1f}" if math.isfinite(ms) else f">{PATIENCE_SECONDS * 1000:,}"


def print_result(server: str, result: Result, has_budget: bool) -> None:
    for probe, idle, beside in zip(result.probes, result.idle, result.beside):
        failed = f"{beside.failures}/{len(beside.times_ms)}"
        print(f"  {server:13}{probe.title:25}{format_ms(idle.p99_ms):>12}{format_ms(beside.p99_ms):>15}{failed:>11}{beside.lost_connections:>18}")
        server = ""
    budget = f", of {BUDGET_MIB} + {BEYOND_BUDGET_MIB} allowed" if has_budget else ""
    print(f"  {'':13}peak memory: {result.anonymous_mib:,.0f} MiB{budget}; {result.resident_mib:,.0f} with mapped files")
    print(f"  {'':13}neighbour: {result.outcome.text}", flush=True)


def judge(result: Result) -> tuple[Verdict, str]:
    if not result.outcome.has_acted:
        return Verdict.FAILED, "the neighbour did not do its part"
    if any(sample.failures for sample in result.idle):
        return Verdict.FAILED, "operations failed without the neighbour"
    misses = [f"{probe.title}: p99 more than {ADDED_MS_MAX} ms above idle"
              for probe, idle, beside in zip(result.probes, result.idle, result.beside) if beside.p99_ms > idle.p99_ms + ADDED_MS_MAX]
    if any(sample.lost_connections for sample in result.beside):
        misses.append("the quiet tenant lost a connection")
    if result.anonymous_mib > BUDGET_MIB + BEYOND_BUDGET_MIB:
        misses.append("memory above the budget")
    if result.outcome.miss:
        misses.append(result.outcome.miss)
    return (Verdict.MISS, "; ".join(misses)) if misses else (Verdict.PASS, "all targets are met")


def run_neighbour(name: str, thebes: Path, nats_server: Path | None, directory: Path, seconds: float, is_quick: bool) -> Verdict:
    """An error ends only this row. nats-server has no part in the verdict."""
    def run_on(server: str, binary: Path) -> Result | None:
        try:
            result = asyncio.run(measure(kind, binary, directory, seconds, is_quick))
        except (Exception, SystemExit):  # read_back raises the latter
            print(f"  {server:13}no result\n{traceback.format_exc()}", flush=True)
            return None
        print_result(server, result, has_budget=binary == thebes)
        return result

    kind = NEIGHBOURS[name]
    print(f"{name}: {kind.title}{' (reduced by --quick)' if is_quick else ''}")
    print(f"  {'':38}{'p99 idle, ms':>12}{'beside it, ms':>15}{'failed':>11}{'lost connections':>18}", flush=True)
    result = run_on("Thebes", thebes)
    if nats_server and kind.runs_on_nats_server:
        run_on("nats-server", nats_server)
    verdict, reason = judge(result) if result else (Verdict.FAILED, "see the error above")
    print(f"  {verdict.value}: {reason}", flush=True)
    return verdict
