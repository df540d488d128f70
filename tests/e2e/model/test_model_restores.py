# SPDX-License-Identifier: Apache-2.0
"""Puts a node, a cluster or a region back to an earlier copy of its disks. A message that is acknowledged afterwards must reach every reader once, or
that reader must stop and say why (docs/internals/model-test.md).

THEBES_MODEL_SEED=N runs one seed. THEBES_MODEL_SECONDS=S runs the seeds from N on for so long.
"""
import pytest

from model.restores.plan import draw
from model.restores.steps import run_plan
from model.restores.trial import RestoreTrial
from model.seeds import SECONDS, SEED, Seeds

pytestmark = [pytest.mark.release, pytest.mark.jetstream, pytest.mark.thebes]
DEFAULT_SEEDS = (1741, 2206, 1856, 2282, 35)
BULK_SEEDS = [pytest.param(seed, marks=pytest.mark.bulk) for seed in (224, 27, 48, 49, 21, 936, 1343, 3806, 3291, 20073)]  # the other ways and features
SEEDS = Seeds(__file__, draw, RestoreTrial, run_plan)


@pytest.mark.skipif(bool(SECONDS), reason="THEBES_MODEL_SECONDS is set")
@pytest.mark.parametrize("seed", [int(SEED)] if SEED else [*DEFAULT_SEEDS, *BULK_SEEDS], ids=lambda seed: f"{seed}-{'-'.join(draw(seed).operations)}")
async def test_new_messages_reach_every_reader_once_after_a_restore(seed, tmp_path):
    await SEEDS.check(seed, tmp_path)


@pytest.mark.skipif(not SECONDS, reason="only with THEBES_MODEL_SECONDS")
@pytest.mark.timeout(0)
async def test_seeds_one_after_the_other(tmp_path, capsys):
    with capsys.disabled():
        await SEEDS.search(tmp_path)
