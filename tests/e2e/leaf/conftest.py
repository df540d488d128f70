# SPDX-License-Identifier: Apache-2.0
import pytest

from support.leaf_sites import Sites


@pytest.fixture
def sites(make_server):
    return Sites(make_server)
