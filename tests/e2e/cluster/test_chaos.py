# SPDX-License-Identifier: Apache-2.0
"""A short run of tests/chaos, and proof that its checker can fail."""
import os
import subprocess
import sys

import pytest

from history import History, Message, check
from support.harness import BUILD, ROOT, binary_under_test

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.durability, pytest.mark.timeout(1200)]
full = pytest.mark.skipif(not os.environ.get("THEBES_TEST_FULL"), reason="only with THEBES_TEST_FULL")


def chaos(tmp_path, options, binary=None):
    done = subprocess.run([sys.executable, ROOT / "tests/chaos/run", "--verbose", "--binary", binary or binary_under_test(), *options.split()],
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env={**os.environ, "TMPDIR": str(tmp_path)})
    if done.returncode == 77:
        pytest.skip(done.stdout.strip())
    return done


def expect_success(done):
    assert done.returncode == 0, done.stdout
    if lacking := {line for line in done.stdout.splitlines() if line.startswith("unavailable")}:
        pytest.skip(f"passed without some faults: {sorted(lacking)}")


@pytest.mark.costly
def test_nothing_is_lost_when_each_fault_occurs_once(tmp_path):
    expect_success(chaos(tmp_path, "--seconds 0 --hold 0.7 --overlap 0"))


@full
def test_nothing_is_lost_in_long_and_overlapping_faults(tmp_path):
    expect_success(chaos(tmp_path, "--seeds 2 --seconds 180"))


@full
def test_messages_that_are_acknowledged_too_early_are_reported_as_lost(tmp_path):
    done = chaos(tmp_path, "--failpoint bug_ack_before_durable --faults partition --seconds 40 --overlap 0", BUILD / "dev/thebes")
    assert done.returncode == 1 and "LOST: " in done.stdout, done.stdout


GOOD = {1: "a", 2: "b"}


@pytest.mark.parametrize("change, kinds", [
    ({}, []),
    ({"n1": {1: "a"}}, ["lost", "diverged"]),
    ({"n0": {**GOOD, 3: "a"}, "n1": {**GOOD, 3: "a"}}, ["duplicated"]),
    ({"n0": {**GOOD, 3: "x"}, "n1": {**GOOD, 3: "x"}}, ["invented"]),
    ({"order": "ba"}, ["reordered"]),
    ({"order": "ba", "attempts": 2}, []),
    ({"delivered": [(1, "a")]}, ["skipped"]),
    ({"delivered": [*GOOD.items(), (2, "a")]}, ["misdelivered"]),
])
def test_the_checker_names_each_violation(change, kinds):
    sent = {name: Message(name, "connection", change.get("attempts", 1), seq=" ab".index(name)) for name in change.get("order", "ab")}
    history = History("S", sent, set(GOOD.items()), set(change.get("delivered", GOOD.items())))
    found = check(history, {node: change.get(node, GOOD) for node in ("n0", "n1")})
    assert [kind for kind, cases in found.items() if cases] == kinds
