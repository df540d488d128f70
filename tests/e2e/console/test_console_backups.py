# SPDX-License-Identifier: Apache-2.0
"""The page of the last backup."""
import pytest
from playwright.sync_api import expect

from console_site import check_accessibility, settled


@pytest.mark.bulk
def test_page_shows_the_last_backup(make_site, visit, tmp_path):
    site = make_site()
    site.cli("station", "add", "orders")
    page = visit(site, "/backups")
    expect(page.get_by_role("main")).to_contain_text("No backup yet")
    expect(page.get_by_role("navigation", name="Main").get_by_role("link", name="Backups")).to_be_in_viewport()
    site.cli("backup", tmp_path / "<b> it's")
    expect(page.get_by_role("main")).to_contain_text(str(tmp_path / "<b> it's"))
    check_accessibility(settled(page))
