# SPDX-License-Identifier: Apache-2.0
"""A hub with hundreds of sites, each of which gets the subjects of all others."""
import contextlib
from typing import Any

import pytest

from support.harness import is_sanitized
from support.leaf_crowd import Crowd, peak_mib

pytestmark = [pytest.mark.thebes, pytest.mark.release, pytest.mark.costly]


@pytest.mark.parametrize("site_count", [300, pytest.param(1000, marks=pytest.mark.bulk)])
def test_a_hub_keeps_the_subjects_of_its_sites_once(sites: Any, site_count: int) -> None:
    hub = sites.hub(leafnodes="ping_interval: 10m\nauthorization { timeout: 120 }", config="write_deadline: 10m")
    stalled_count = site_count // 2
    with contextlib.closing(Crowd(hub.leaf_port, site_count, 20, stalled_count)) as crowd:
        crowd.read(range(stalled_count, site_count))
        crowd.read(range(stalled_count))
        assert set(crowd.counts) == {crowd.expected}
    assert is_sanitized() or peak_mib(hub.process.pid) < 100
