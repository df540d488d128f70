# SPDX-License-Identifier: Apache-2.0
import itertools

import pytest

from remedies.remedy_sites import Site


@pytest.fixture
def make_site(make_server, tmp_path):
    """make_site(count=1, config=""): a server or a cluster, with its operator."""
    numbers = itertools.count()
    return lambda *arguments, **options: Site(make_server, tmp_path / f"site{next(numbers)}", *arguments, **options)
