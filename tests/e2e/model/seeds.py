# SPDX-License-Identifier: Apache-2.0
"""Runs one seed of a model test, or one after the other, and reports failures."""
import asyncio
import itertools
import os
import shutil
import time
from pathlib import Path

import pytest

from model.ledger import Difference
from support.harness import ROOT, binary_under_test

SEED, SECONDS = os.environ.get("THEBES_MODEL_SEED"), os.environ.get("THEBES_MODEL_SECONDS")
SEED_SECONDS_MAX = 540  # below the time-out of pytest, which would print no report


def crashes(trial):
    """Yields the end of the log of each server that has ended by itself, or has a report of a sanitizer."""
    for node in (node for site in trial.sites for node in site.nodes if node.process):
        text = node.log_text()
        if node.process.poll() not in (None, 0, -9) or "runtime error:" in text or "ERROR: AddressSanitizer" in text:
            yield f"the server of {node.log_path} has crashed:\n{text[-2000:]}"


class Seeds:
    """draw(seed) returns a plan, make_trial(plan, directory) its trial, and run(trial) raises the first difference. A trial may skip its seed."""

    def __init__(self, test_file, draw, make_trial, run):
        self.test_file = Path(test_file).relative_to(ROOT)
        self.draw, self.make_trial, self.run = draw, make_trial, run

    async def run_seed(self, seed, parent):
        """Returns the number of writes, and the report of a failure or None. The files of a failure stay."""
        directory = parent / f"seed{seed}"
        trial, failures = self.make_trial(self.draw(seed), directory), []
        async with trial.resources:
            try:
                await asyncio.wait_for(self.run(trial), SEED_SECONDS_MAX)
            except Exception as error:
                failures.append(str(error) if isinstance(error, Difference) else repr(error))
            failures += crashes(trial)
        if not failures:
            shutil.rmtree(directory)
            return len(trial.ledger.writes), None
        return len(trial.ledger.writes), "\n".join([
            *(f"  in {trial.phase}: {failure}" for failure in failures), f"  stores and logs: {directory}",
            f"  repeat: THEBES_MODEL_SEED={seed} THEBES_BIN={binary_under_test()} build/venv/bin/pytest {self.test_file}"])

    async def check(self, seed, parent):
        _, report = await self.run_seed(seed, parent)
        if report:
            pytest.fail(f"seed {seed}: {self.draw(seed)}\n{report}", pytrace=False)

    async def search(self, parent):
        deadline, first, failed, skipped = time.monotonic() + float(SECONDS), int(SEED or 0), [], 0
        print()
        for seed in itertools.count(first):
            began = time.monotonic()
            try:
                writes, report = await self.run_seed(seed, parent)
            except pytest.skip.Exception as reason:
                print(f"seed {seed} skipped: {reason}", flush=True)
                skipped += 1
                continue
            print(f"seed {seed} {'FAILED' if report else 'ok'} ({time.monotonic() - began:.0f} s, {writes} writes): {self.draw(seed)}", flush=True)
            if report:
                print(report, flush=True)
                failed.append(seed)
            if time.monotonic() > deadline:
                break
        print(f"seeds {first} to {seed}: {seed + 1 - first - len(failed) - skipped} ok, {skipped} skipped, {len(failed)} failed {failed or ''}", flush=True)
        if failed:
            pytest.fail(f"failed seeds: {failed}", pytrace=False)
