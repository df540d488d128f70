# SPDX-License-Identifier: Apache-2.0
"""The sites of the tests of aggregates."""
import pytest

from flows.aggregate_bed import Shop
from support.shifted_clock import Clock


@pytest.fixture
async def make_shop(make_server, tmp_path):
    """make_shop(nodes): starts a site. The first one begins at hour 0."""
    clock, made = Clock(tmp_path / "clock"), []

    async def make(nodes=1, config=""):
        made.append(Shop(tmp_path / f"site{len(made)}", make_server, clock, config))
        if len(made) == 1:
            made[0].set_clock(0)
        return await made[-1].start(nodes)
    yield make
    for site in made:
        await site.disconnect()


@pytest.fixture
async def shop(make_shop):
    site = await make_shop()
    await site.stations("orders", "sales")
    return site
