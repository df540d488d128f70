# SPDX-License-Identifier: Apache-2.0
"""Runs the search `scale`: each operation, 200 times at once, on a large cluster (docs/internals/testing.md).

Exits with 1 after a finding, and with 77 if it cannot run. THEBES_BIN names the binary."""
import argparse
import collections
import json
import re
import shutil
import signal
import sys
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path

from model.age import UNAVAILABLE
from model.age_sites import memory_limit_problem
from model.scale.callers import Answer, Callers, Values
from model.scale.calls import OBJECTS, Call, all_calls
from model.scale.site import Site, Size
from support.harness import binary_under_test

TURN_MS_MAX, GROWTH_MIB_MAX = 50, 32
STREAM_COUNT, CONSUMER_COUNT, LEAF_COUNT = 10_000, 50_000, 1000
WIDE_SHARE = 0.04  # of the consumers are on the station that the reading calls share
QUIET_SECONDS_MAX = 2
WHOLE_LIST_LIMIT = "for one answer: request them in pages"  # of a list without pages (docs/reference/limits.md)


@dataclass
class Figures:
    """Of the worst node."""
    turn_ms: float = 0
    growth_mib: float = 0
    cpu_ms: float = 0


@dataclass
class Result:
    name: str
    row: str = ""
    one: Figures = field(default_factory=Figures)
    all: Figures = field(default_factory=Figures)
    success_count: int = 0
    error: str = ""  # the most frequent one
    findings: list[str] = field(default_factory=list)

    @property
    def turn_ms(self) -> float:
        return max(self.one.turn_ms, self.all.turn_ms)

    def badness(self) -> tuple[bool, float]:
        return bool(self.findings), max(self.turn_ms / TURN_MS_MAX, self.one.growth_mib / GROWTH_MIB_MAX)

    def line(self) -> str:
        return (f"{self.one.turn_ms:7.1f} {self.one.growth_mib:6.1f} | {self.all.turn_ms:7.1f} "
                f"{self.all.growth_mib:6.1f} {self.all.cpu_ms:7.0f} {self.success_count:4} | {self.name[:100]}"
                + "".join(f"\n{'':45}FINDING: {finding}" for finding in self.findings)
                + (f"\n{'':45}{self.error[:200].strip()}" if self.error else ""))


HEADING = "      one call |             all at once     |\nturn ms    MiB | turn ms    MiB  CPU ms   ok |"


class Search:
    def __init__(self, site: Site, call_count: int) -> None:
        self.site, self.call_count = site, call_count
        self.results: list[Result] = []
        self.closed_leaf_count = 0

    def figures(self) -> Figures:
        """Waits for the work that goes on after the answers, until no loop is a fifth busy."""
        deadline = time.monotonic() + QUIET_SECONDS_MAX
        while time.monotonic() < deadline:
            before = [node.loop_ms() for node in self.site.nodes]
            time.sleep(0.01)
            if all(node.loop_ms() - ms < 2 for node, ms in zip(self.site.nodes, before, strict=True)):
                break
        return Figures(*map(max, zip(*(node.take_figures() for node in self.site.nodes), strict=True)))

    def begin(self, name: str, row: str = "") -> Result:
        self.results.append(Result(name, row))
        return self.results[-1]

    def judge(self, result: Result, moves_leaders: bool = False) -> None:
        assert not self.site.deaths()
        if result.turn_ms > TURN_MS_MAX:
            result.findings.append(f"a turn of the loop took {result.turn_ms:.0f} ms")
        if result.one.growth_mib > GROWTH_MIB_MAX:
            result.findings.append(f"one call added {result.one.growth_mib:.0f} MiB")
        if (count := self.site.take_election_count()) and not moves_leaders:
            result.findings.append(f"{count} leaders were lost")
        if closed := self.site.closed_leaf_count - self.closed_leaf_count:
            result.findings.append(f"{closed} leaf connections were closed")
            self.closed_leaf_count += closed
        print(result.line(), flush=True)

    def populate(self) -> None:
        site, size = self.site, self.site.size
        names, wide_count = [f"crowd{n}" for n in range(size.stream_count)], int(size.consumer_count * WIDE_SHARE)

        def add_shared() -> None:
            site.add_device()
            self.callers = Callers(site, self.call_count)
            self.wide, self.queue = self.callers.values("wide"), self.callers.values("jobs")
            errors = self.callers.create({"schema", "flow", *OBJECTS} - {"handle"}, [self.wide])
            errors += self.callers.create({"queue"}, [self.queue])
            assert not errors, errors
            site.add_consumers(["wide$1"], wide_count)

        steps = {"streams": lambda: site.add_streams(["sink", *names]), "the shared station": add_shared,
                 "consumers": lambda: site.add_consumers([f"{name}$1" for name in names],
                                                         size.consumer_count - wide_count),
                 "leaf connections": site.add_leafs}
        for name, step in steps.items():
            result = self.begin(f"(adding {name})")
            self.figures()
            step()
            result.all = self.figures()
            self.judge(result)
        site.wait_until_ready()
        site.watch_elections()

    def idle(self, seconds: float) -> None:
        """Measures the periodic work, which may also fall into the time of any call."""
        result = self.begin(f"(idle for {seconds:g} s)")
        time.sleep(seconds)
        result.all = self.figures()
        self.judge(result)

    def is_expected(self, call: Call, answer: Answer) -> bool:
        is_success, text = answer
        if WHOLE_LIST_LIMIT in text:
            return True
        if len(self.site.nodes) < call.nodes_min:
            return not text.startswith("no answer")
        return not is_success and call.refusal in text if call.refusal else is_success

    def targets(self, call: Call) -> list[Values]:
        if call.changes:
            return [self.callers.values() for _ in range(1 + self.call_count)]
        return [self.queue if "queue" in call.kinds else self.wide] * (1 + self.call_count)

    def measure(self, call: Call) -> None:
        result = self.begin(name_of(call), call.row)
        callers, targets = self.callers, self.targets(call)
        errors = callers.create(call.kinds, targets) if call.changes else []
        self.figures()

        [first] = callers.at_once(call, targets[:1])
        result.one = self.figures()
        answers = callers.at_once(call, targets[1:])
        result.all = self.figures()

        result.success_count = sum(is_success for is_success, _ in answers)
        errors += [text for is_success, text in answers if not is_success and not self.is_expected(call, (False, text))]
        result.error = next(iter(collections.Counter(errors).most_common(1)), [""])[0]
        if not self.is_expected(call, first):
            result.findings.append(f"unexpected answer to the single call: {first[1][:300].strip()}")
        if lost := sum(text.startswith("no answer") for _, text in answers):
            result.findings.append(f"{lost} calls got no answer")

        for undo in call.undo:
            callers.for_each(undo, targets[:1])
        if call.changes:
            callers.remove(call.kinds, targets, has_new="<NEW>" in result.name)
        if call.moves_leaders:
            self.site.wait_until_ready()
        self.judge(result, call.moves_leaders)

    def report(self, count: int) -> None:
        worst = sorted(self.results, key=Result.badness, reverse=True)
        failed = sum(bool(result.findings) for result in worst)
        (self.site.directory / "results.json").write_text(json.dumps([asdict(result) for result in worst], indent=1))
        print("", "worst first:", HEADING, *(result.line() for result in worst[:max(count, failed)]), sep="\n")
        print(f"limits: {failed} of {len(worst)} lines have findings; the longest turn took "
              f"{max(result.turn_ms for result in worst):.0f} ms, and one call added at most "
              f"{max(result.one.growth_mib for result in worst):.0f} MiB")


def name_of(call: Call) -> str:
    body = "" if call.body is None else json.dumps(call.body, separators=(",", ":"))
    return f"{call.target.removeprefix('$JS.API.')} {body}".strip()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python -m model.scale", description=__doc__)
    parser.add_argument("directory", type=Path, help="for logs and results.json; an earlier run's nodes are removed")
    parser.add_argument("--nodes", type=int, default=9, choices=[1, *range(3, 16)], metavar="N", help="1, or 3 to 15")
    parser.add_argument("--memory", type=int, default=512, metavar="MIB", help="of each node; 0 for no limit")
    parser.add_argument("--scale", type=float, default=1, help="of the streams, consumers and leaf connections")
    parser.add_argument("--leafs", type=int, metavar="N", help="leaf connections, whatever the scale")
    parser.add_argument("--calls", type=int, default=200, metavar="N", help="at once")
    parser.add_argument("--rows", default="", metavar="REGEX", help="only the calls whose line in the table matches")
    parser.add_argument("--part", default="1/1", metavar="K/N", help="only every Nth of those calls")
    parser.add_argument("--idle", type=float, default=20, metavar="SECONDS", help="before the first call")
    return parser.parse_args()


def main() -> int:
    options = parse_options()
    part, part_count = map(int, options.part.split("/"))
    calls = [call for call in all_calls() if re.search(options.rows, name_of(call))][part - 1::part_count]
    streams, consumers, leafs = (max(int(n * options.scale), 2) for n in (STREAM_COUNT, CONSUMER_COUNT, LEAF_COUNT))
    size = Size(options.nodes, options.memory, streams, consumers, max(options.leafs or leafs, 2))
    if size.memory_mib and (problem := memory_limit_problem()):
        print(f"skipped scale: {problem}")
        return UNAVAILABLE

    directory = options.directory.resolve()
    directory.mkdir(parents=True, exist_ok=True)
    for earlier in directory.glob("n*/server.conf"):
        shutil.rmtree(earlier.parent)
    print(f"{binary_under_test()}: {size}; {len(calls)} calls, {options.calls} at once\n{HEADING}", flush=True)
    site = Site(directory, size)
    search = Search(site, options.calls)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        site.start()
        search.populate()
        search.idle(options.idle)
        for call in calls:
            search.measure(call)
    except (AssertionError, KeyError, OSError, RuntimeError) as error:  # KeyError: /proc has no figures of a dead node
        last = search.results[-1] if search.results else search.begin("(starting)")
        last.findings += site.deaths() or [f"the search cannot go on: {error!r}"]
    finally:
        site.end()
        search.report(25)
    return int(any(result.findings for result in search.results))


if __name__ == "__main__":
    sys.exit(main())
