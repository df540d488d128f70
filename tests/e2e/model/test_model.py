# SPDX-License-Identifier: Apache-2.0
"""Writes to a station with drawn features during a drawn operation, and compares the result with a model (docs/internals/model-test.md).

THEBES_MODEL_SEED=N runs one seed. THEBES_MODEL_SECONDS=S runs the seeds from N on for so long.
"""
import pytest

from model import changes, moves
from model.plan import draw
from model.seeds import SECONDS, SEED, Seeds
from model.trial import Trial

pytestmark = [pytest.mark.release, pytest.mark.jetstream, pytest.mark.thebes]
DEFAULT_SEEDS = (424, 3481, 378, 43, 620, 3053, 286, 207)
MQTT_SEEDS = [pytest.param(seed, marks=pytest.mark.bulk) for seed in (121, 10, 52)]  # the operations that no default seed has with MQTT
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


SEEDS = Seeds(__file__, draw, Trial, run_operations)


@pytest.mark.skipif(bool(SECONDS), reason="THEBES_MODEL_SECONDS is set")
@pytest.mark.parametrize("seed", [int(SEED)] if SEED else [*DEFAULT_SEEDS, *MQTT_SEEDS], ids=lambda seed: f"{seed}-{'-'.join(draw(seed).operations)}")
async def test_nothing_is_lost_or_doubled_during_an_operation(seed, tmp_path):
    await SEEDS.check(seed, tmp_path)


@pytest.mark.skipif(not SECONDS, reason="only with THEBES_MODEL_SECONDS")
@pytest.mark.timeout(0)
async def test_seeds_one_after_the_other(tmp_path, capsys):
    with capsys.disabled():
        await SEEDS.search(tmp_path)
