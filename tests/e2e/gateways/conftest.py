# SPDX-License-Identifier: Apache-2.0
import pytest

from support.gateway_sites import Mesh


@pytest.fixture
def mesh(make_server):
    return Mesh(make_server)
