# SPDX-License-Identifier: Apache-2.0
"""Follows the manual after a restore of one end of a flow between tables."""
import pytest

from remedies.printed import section
from remedies.remedy_sites import procedure
from support.harness import until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


@procedure("backup.md", "Rebuilding a table")
def test_a_rebuilt_table_lacks_the_keys_that_its_restored_source_has_lost(make_site):
    site = make_site()
    site.run("thebes station add users --retention key && thebes station add active-users --retention key")
    site.run("thebes flow add active --from users --to active-users && thebes produce users kept --key ann")
    site.run("thebes backup shop && thebes produce users lost --key bob")
    until(lambda: site.read("active-users") == ["kept", "lost"], "the flow", 180)
    site.run("thebes station rm users -y && thebes restore shop --station users")
    with site.obeys(section("backup.md", "Rebuilding a table")) as step:
        step("thebes station purge active-users -y")
        step("thebes flow set active --start first -y")
    until(lambda: site.read("active-users") == ["kept"], "the rebuilt table", 180)
