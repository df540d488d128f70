# SPDX-License-Identifier: Apache-2.0
"""Everything that a release offered is still offered."""
import pytest

from interface_facts import RECORD, broken, compact, extend, read, render
from interface_record import observe

pytestmark = pytest.mark.thebes


@pytest.mark.parametrize("part", sorted(path.stem for path in RECORD.glob("*.facts")))
def test_recorded_facts_hold(part, tmp_path):
    recorded = read(RECORD / f"{part}.facts")
    assert recorded
    observed = observe(part, tmp_path, recorded)
    if lost := broken(recorded, observed):
        names = {(subject, line.split()[0]) for subject, line in lost}
        instead = {(subject, line) for subject, line in observed - recorded if (subject, line.split()[0]) in names}
        pytest.fail(f"no longer true:\n{render(lost)}\nobserved instead:\n{render(instead)}", pytrace=False)


def test_a_new_release_keeps_the_facts_of_earlier_ones(tmp_path):
    path = tmp_path / "part.facts"
    extend(path, {("a", "x"), ("a", "y")})
    extend(path, {("a", "y"), ("b", "z")})
    assert read(path) == {("a", "x"), ("a", "y"), ("b", "z")}


def test_removal_breaks_a_fact_and_addition_does_not():
    assert broken({("a", "x"), ("a", "y")}, {("a", "x"), ("b", "y")}) == {("a", "y")}


@pytest.mark.parametrize("narrow, wide", [
    ({"maximum": 1}, {"maximum": 2}),
    ({"minLength": 2}, {"minLength": 1}),
    ({"maxItems": 1}, {}),
    ({"required": ["a", "b"]}, {"required": ["a"]}),
    ({"enum": ["a"]}, {"enum": ["a", "b"]}),
    ({"type": "string"}, {"type": ["string", "integer"]}),
])
def test_requests_may_only_widen(narrow, wide):
    narrow, wide = ({("route", f"body accepts {compact(constraints)}")} for constraints in (narrow, wide))
    assert not broken(narrow, wide)
    assert broken(wide, narrow) == broken(wide, set()) == wide
