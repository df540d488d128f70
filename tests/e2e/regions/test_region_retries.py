# SPDX-License-Identifier: Apache-2.0
"""Failed messages in a region's copy."""
import pytest

from consumers.test_retries import add_jobs, expect_waiting_retry, fail_first

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


async def test_retries_and_their_reasons_go_on_after_a_switch(east, west):
    add_jobs(east.run)
    await west.follow(east)
    await fail_first(east.nc)
    await west.promote()
    await expect_waiting_retry(west.run, west.nc)
