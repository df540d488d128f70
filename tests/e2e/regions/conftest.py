# SPDX-License-Identifier: Apache-2.0
"""Two regions, each a single server with a leaf port and a management user."""
import pytest

from support.region_sites import Region, SlowLink


@pytest.fixture
def make_region(make_server, connect):
    async def make(name, **options):
        return await Region(make_server, connect, name, **options).open()
    return make


@pytest.fixture
async def east(make_region):
    return await make_region("east")


@pytest.fixture
async def west(make_region):
    return await make_region("west")


@pytest.fixture
async def link(east):
    made = await SlowLink(east).open()
    yield made
    made.close()
