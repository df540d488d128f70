# SPDX-License-Identifier: Apache-2.0
"""Flows between tables in the console."""
import pytest
from playwright.sync_api import expect

from steps import fill, press


@pytest.mark.bulk
def test_a_refused_flow_between_tables_is_added_as_a_log(make_site, visit):
    site = make_site(users=False)
    for name in ("users", "cities"):
        site.api("POST", "stations", {"name": name, "retention": "key"})
    page = visit(site, "/new-flow")
    page.allowed.append("400")
    page.get_by_text("More settings").click()
    fill(page, {"Name": "f", "From": "users", "To": "cities", "Key": "payload.city"})
    press(page, "Create")
    expect(page.get_by_role("main")).to_contain_text("remove --key")
    page.get_by_label("Treat tables as logs").check()
    expect(page.get_by_role("main")).to_contain_text("--key payload.city --as-log")
    press(page, "Create")
    expect(page.get_by_role("main")).to_contain_text("Treated as logs")
    page.evaluate("location.hash = '/flows/f/edit'")
    page.get_by_label("Treat tables as logs").uncheck()
    expect(page.get_by_role("main")).to_contain_text("thebes flow set f --no-as-log")
