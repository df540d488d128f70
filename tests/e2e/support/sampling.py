# SPDX-License-Identifier: Apache-2.0
"""Chooses the variants of slow tests that the release gate runs. The others get the mark `soak`."""
import collections
import hashlib

import pytest

SAMPLED_FOLDERS = ("connectors", "console")


def omitted_variants(cases: list[str], features: set[str]) -> set[str]:
    """Each test function keeps its variants in `features`, or else the one with the lowest hash.

    With the first variant instead, all functions would test the same version of PostgreSQL or RabbitMQ."""
    functions = collections.defaultdict(set)
    for case in cases:
        if case.partition("/")[0] in SAMPLED_FOLDERS:
            functions[case.partition("[")[0]].add(case)

    omitted = set()
    for variants in functions.values():
        kept = variants & features or {min(variants, key=lambda case: hashlib.sha256(case.encode()).digest())}
        omitted |= variants - kept
    return omitted


def mark_omitted_variants(items: list[pytest.Item]) -> None:
    features = {item.nodeid for item in items if item.get_closest_marker("feature")}
    omitted = omitted_variants([item.nodeid for item in items], features)
    for item in items:
        if item.nodeid in omitted:
            item.add_marker("soak")
