# SPDX-License-Identifier: Apache-2.0
"""Workers in a container of 512 MiB, the smallest size in docs/operate/kubernetes.md. The server reads that limit from files in a
mount namespace of its own; the kernel does not enforce it."""
import contextlib
import json
import subprocess
from pathlib import Path

import pytest

from function_bed import JOURNAL, add, cli, enabled, marks, payload_of, running, trial, workers_of
from support.cli_run import good
from support.harness import BUILD, Server, until
from support.web_client import WEB, Web
from test_function_flows import dead_letters, flow, outputs

pytestmark = [*marks, pytest.mark.bulk]
PYTHON = BUILD / "functions-venv" / "bin" / "python"
LIMIT = """points=$(awk '/ - cgroup2? / { print $5 }' /proc/self/mountinfo) && mount -t tmpfs none /sys/fs/cgroup &&
for point in $points; do mkdir -p $point && echo 536870912 | tee $point/memory.max >$point/memory.limit_in_bytes; done && exec "$@" """


class ServerInContainer(Server):
    def argv(self):
        return ["unshare", "--map-root-user", "--mount", "sh", "-c", LIMIT, "-", *super().argv()]


@pytest.fixture(scope="module")
def server(module_path):
    if subprocess.run(["unshare", "--map-root-user", "--mount", "sh", "-c", LIMIT, "-", "true"], check=False).returncode:
        pytest.skip("no mount namespace, or no control groups")
    config = JOURNAL + enabled("timeout: 60s" + (f', python: "{PYTHON}"' if PYTHON.exists() else ""))
    with running(ServerInContainer(module_path, *WEB, config=config, jetstream=True, env={"ASAN_OPTIONS": "quarantine_size_mb=8"})) as shared:
        assert "192 MiB are for workers" in shared.log_text()
        yield shared


@pytest.mark.parametrize("code", [
    ("python", "kept = []\ndef handler(p, h, i):\n    while True: kept.append(b'x' * (1 << 24))"),
    ("javascript", "const kept = []; function handler() { for (;;) kept.push(Buffer.alloc(1 << 24, 1)); }"),
], ids=["python", "javascript"])
def test_one_function_gets_no_more_than_the_limit_leaves(server, code):
    failure = trial(server, *code).json["failure"]
    assert "192 MiB" in failure and "the node's limit leaves" in failure


@pytest.mark.skipif(not PYTHON.exists(), reason="build/functions-venv is missing: scripts/test --full installs it")
def test_pandas_fits(server):
    source = "import pandas\ndef handler(p, h, i): return str((pandas.DataFrame([[1.0] * 200] * 200) @ pandas.Series([1.0] * 200)).sum())"
    assert json.loads(payload_of(trial(server, "python", source))) == 40000


def test_functions_that_do_not_fit_together_take_turns_and_only_culprits_fail(server):
    source = """import time
def handler(payload, headers, inputs):
    kept = []
    while len(kept) < 15 or payload == b"endless":
        kept.append(b"x" * (8 << 20))
    time.sleep(0.3)
    return payload"""
    names = ["one", "two", "three"]
    for name in names:
        add(server, name, "python", source)
    for name in names:
        flow(server, name, ["a", "endless", "b"], "--paused")
    for name in names:
        good(cli(server, "flow", "resume", name))
    web = Web(server)
    for name in names:
        until(lambda: len(web.get(f"stations/{name}-out/messages").json["messages"]) == 2, f"the flow {name}", seconds=100, pause=0.1)
        assert outputs(web, name, 2) == ["a", "b"]
        letters = until(lambda: dead_letters(server, name), "the dead letter")
        assert list(letters) == [2] and "the node's limit leaves" in letters[2]


def test_a_message_that_fits_alone_is_retried_without_its_neighbours(server):
    """The neighbours stay busy, and are too small to be the large worker's peers."""
    neighbour = """import time
def handler(payload, headers, inputs):
    kept = b"x" * (30 << 20)
    print("holding")
    time.sleep(50)"""
    add(server, "large", "python", "import time\ndef handler(p, h, i):\n    kept = b'x' * (140 << 20)\n    time.sleep(0.5)\n    return p")
    for name in ("small1", "small2"):
        add(server, name, "python", neighbour)
        flow(server, name, ["a"])
        until(lambda: "holding" in good(cli(server, "flow", "logs", name)), f"the start of {name}", seconds=30, pause=0.1)
    flow(server, "large", ["a"])
    web = Web(server)
    until(lambda: web.get("flows/large").json["read"], "the end of the message", seconds=40, pause=0.1)
    assert not any(dead_letters(server, name) for name in ("large", "small1", "small2"))
    assert outputs(web, "large", 1) == ["a"]
    for name in ("small1", "small2"):
        good(cli(server, "flow", "rm", name, "-y"))


def test_idle_workers_make_way(server):
    source = "kept = b'x' * (120 << 20)\ndef handler(payload, headers, inputs): return payload"
    for name in ("first", "second"):
        add(server, name, "python", source)
        flow(server, name, ["a"])
        assert outputs(Web(server), name, 1) == ["a"]
    until(lambda: "first" not in names_of_workers(server), "the end of the idle worker", seconds=30)


def names_of_workers(server):
    names = []
    for pid in workers_of(server):
        with contextlib.suppress(OSError):
            names += Path(f"/proc/{pid}/cmdline").read_text().split("\0")
    return names
