# SPDX-License-Identifier: Apache-2.0
"""Flows that aggregate the writes. Each write has its own decimal digit in the sum of its key, so a result shows how often it was counted."""
import json
from collections import Counter

from model.compare import owed_writes, summary
from model.views import NUMBER

KEYS, DIGITS = 64, 16  # a key gets every 64th write, so its state has to last through an operation


def aggregate_options(kind):
    number = f"number(header['{NUMBER}'])"
    digit = f"number(substr('{10 ** DIGITS}', 1, 1 + floor({number} / {KEYS}) % {DIGITS}))"
    window = ["--window", "1s", "--grace", "0s"] if kind == "windows" else ["--window", "none"]
    return ["--group-by", f"{number} - {number} % {KEYS * DIGITS} + {number} % {KEYS}", "--select", f"digits = sum({digit})", *window,
            "--as-log"]  # each write counts, also in a station with retention by key


def numbers_of(result):
    return [result["key"] + place * KEYS for place, digit in enumerate(reversed(str(result["digits"]))) for _ in range(int(digit))]


def counted_numbers(messages):
    """Returns how often each write is counted. A later result replaces one with the same key and window."""
    results = (json.loads(message.payload) for message in messages)
    latest = {(result["key"], result.get("window_start")): result for result in results}
    return Counter(number for result in latest.values() for number in numbers_of(result))


def aggregate_differences(plan, ledger, kind, view, origins):
    """Has the arguments of copy_differences. Where a flow may repeat its outputs, results may come twice, but no write is counted twice."""
    counts, where = counted_numbers(view.messages), f"the {kind} in {view.name}"
    if strangers := [number for number in counts if number not in ledger.writes]:
        yield from summary(f"numbers of {where} that nobody wrote", strangers)
        return
    counted = [ledger.writes[number] for number in counts]
    yield from summary(f"writes that {where} count twice", (w for w in counted if counts[w.number] > 1 and kind not in w.may_repeat))
    yield from summary(f"delayed messages that {where} count early", (w for w in counted if w.stays_delayed))
    for origin in origins:
        owed = (w for w in owed_writes(plan, ledger, kind, origin) if w.payload or w.increment is not None)  # no tombstones
        yield from summary(f"acknowledged writes that {where} lack", (w for w in owed if w.number not in counts))
    results = (json.loads(message.payload) for message in view.messages)
    final = [result for result in results if not any("flow" in ledger.writes[number].may_repeat for number in numbers_of(result))]
    written = Counter((result["key"], result.get("window_start") or result["digits"]) for result in final)
    yield from summary(f"results that {where} have twice", (result for result, count in written.items() if count > 1))
