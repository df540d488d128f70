# SPDX-License-Identifier: Apache-2.0
"""Writes to a station with drawn features during a drawn operation, and compares the result with a model (docs/internals/MODEL_TEST.md).

THEBES_MODEL_SEED=N runs one seed. THEBES_MODEL_SECONDS=S runs the seeds from N on for so long.
"""
import asyncio
import itertools
import os
import shutil
import time

import pytest

from harness import binary_under_test
from model import changes, moves
from model.ledger import Difference
from model.plan import draw
from model.trial import Trial

pytestmark = [pytest.mark.release, pytest.mark.jetstream, pytest.mark.thebes]
SEED, SECONDS = os.environ.get("THEBES_MODEL_SEED"), os.environ.get("THEBES_MODEL_SECONDS")
DEFAULT_SEEDS = (424, 3481, 378, 43, 620, 3053, 286, 207)
MQTT_SEEDS = [pytest.param(seed, marks=pytest.mark.bulk) for seed in (121, 10, 52)]  # the operations that no default seed has with MQTT
SEED_SECONDS_MAX = 540  # below the time-out of pytest, which would print no report
OPERATIONS = {operation.__name__: operation for operation in (
    moves.backup, moves.planned, moves.unplanned, changes.leave, changes.recover, changes.partitions, changes.replicas, changes.right)}


async def run_operations(trial):
    await trial.set_up()
    trial.phase = "the load before any operation"
    async with trial.load() as load:
        await load.advances(15)
    await trial.settle()
    for name in trial.plan.operations:
        trial.phase = name
        await OPERATIONS[name](trial)
        trial.phase = f"the load after {name}"
        async with trial.load() as load:
            await load.advances(10)
            await trial.free_copies()
            await load.advances(10)
        await trial.settle()


def crashes(trial):
    """Yields the end of the log of each server that has ended by itself, or has a report of a sanitizer."""
    for node in (node for site in trial.sites for node in site.nodes if node.process):
        text = node.log_text()
        if node.process.poll() not in (None, 0, -9) or "runtime error:" in text or "ERROR: AddressSanitizer" in text:
            yield f"the server of {node.log_path} has crashed:\n{text[-2000:]}"


async def run_seed(seed, directory):
    """Returns the number of writes, and the report of a failure or None. The files of a failure stay."""
    trial, failures = Trial(draw(seed), directory), []
    async with trial.resources:
        try:
            await asyncio.wait_for(run_operations(trial), SEED_SECONDS_MAX)
        except Exception as error:
            failures.append(str(error) if isinstance(error, Difference) else repr(error))
        failures += crashes(trial)
    if not failures:
        shutil.rmtree(directory)
        return len(trial.ledger.writes), None
    return len(trial.ledger.writes), "\n".join([
        *(f"  in {trial.phase}: {failure}" for failure in failures), f"  stores and logs: {directory}",
        f"  repeat: THEBES_MODEL_SEED={seed} THEBES_BIN={binary_under_test()} build/venv/bin/pytest tests/e2e/model"])


@pytest.mark.skipif(bool(SECONDS), reason="THEBES_MODEL_SECONDS is set")
@pytest.mark.parametrize("seed", [int(SEED)] if SEED else [*DEFAULT_SEEDS, *MQTT_SEEDS], ids=lambda seed: f"{seed}-{'-'.join(draw(seed).operations)}")
async def test_nothing_is_lost_or_doubled_during_an_operation(seed, tmp_path):
    _, report = await run_seed(seed, tmp_path / f"seed{seed}")
    if report:
        pytest.fail(f"seed {seed}: {draw(seed)}\n{report}", pytrace=False)


@pytest.mark.skipif(not SECONDS, reason="only with THEBES_MODEL_SECONDS")
@pytest.mark.timeout(0)
async def test_seeds_one_after_the_other(tmp_path, capsys):
    deadline, first, failed = time.monotonic() + float(SECONDS), int(SEED or 0), []
    with capsys.disabled():
        print()
        for seed in itertools.count(first):
            began = time.monotonic()
            writes, report = await run_seed(seed, tmp_path / f"seed{seed}")
            print(f"seed {seed} {'FAILED' if report else 'ok'} ({time.monotonic() - began:.0f} s, {writes} writes): {draw(seed)}", flush=True)
            if report:
                print(report, flush=True)
                failed.append(seed)
            if time.monotonic() > deadline:
                break
        print(f"seeds {first} to {seed}: {seed + 1 - first - len(failed)} ok, {len(failed)} failed {failed or ''}", flush=True)
    if failed:
        pytest.fail(f"failed seeds: {failed}", pytrace=False)
