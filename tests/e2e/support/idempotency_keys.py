# SPDX-License-Identifier: Apache-2.0
"""A flow `f`: the idempotency keys that it sends to a webhook, and the names that it gives to its sources."""
import json
import re

from support.harness import until

OLD_KEY, TIMED_KEY = re.compile(r"f:\d+:\d+:0"), re.compile(r"f:\d+:\d+:\d{19}:0")
SECRET = "k" * 32


def add_flow(op, hook, *station):
    op("station", "add", "sales", *station)
    op.connector("hook", hook.url, secret=SECRET)
    op("flow", "add", "f", "--from", "sales", "--to", "hook:")


def keys_of(hook, numbers):
    """Waits for these payloads, and returns their keys. All requests with one payload must have the same key."""
    until(lambda: {int(r.body) for r in hook.accepted} >= set(numbers), f"the payloads {numbers}", 60, 0.02)
    pairs = {(int(r.body), r.headers["Idempotency-Key"]) for r in hook.accepted}
    assert len(pairs) == len(dict(pairs)) == len({key for _, key in pairs}), sorted(pairs)
    return [dict(pairs)[number] for number in numbers]


def send(op, hook, numbers, form):
    op.produce("sales", numbers)
    assert all(form.fullmatch(key) for key in keys_of(hook, numbers)), keys_of(hook, numbers)


def repeat(op, hook, numbers):
    """Makes the flow write these messages again."""
    before = len(hook.accepted)
    op("flow", "set", "f", "--start", "all", "-y")
    until(lambda: {int(r.body) for r in hook.accepted[before:]} >= set(numbers), "the repeats", 60, 0.02)
    keys_of(hook, numbers)


def add_sources(op, port):
    """Nothing listens at the port: the names are known without a connection."""
    op("station", "add", "changes")
    op("connector", "add", "db", f"postgres://shop@127.0.0.1:{port}/shop")
    op("connector", "add", "broker", f"mqtt://127.0.0.1:{port}")
    op("flow", "add", "f", "--from", "db:orders,broker:events", "--to", "changes", "--paused")


def names_of(op):
    flow = json.loads(op("flow", "info", "f", "--json"))
    assert "naming" not in flow["definition"]
    return {claim["source"]: re.search(r"thebes_\w+", claim["claim"])[0] for claim in flow["claims"]}
