# SPDX-License-Identifier: Apache-2.0
"""The field "Run as", and the table of groups with long names."""
import pytest

from steps import press, submit

pytestmark = pytest.mark.bulk


def test_forms_name_a_stored_user(make_site, visit):
    site = make_site()
    site.api("POST", "users", {"name": "etl", "password": "long enough"})
    for name in "in", "out":
        site.api("POST", "stations", {"name": name})
    page = visit(site, "/alerts")
    press(page, "New alert")
    submit(page, "Create", {"Name": "a", "URL": "https://127.0.0.1:9", "Run as": "etl"},
           "thebes alert add a --on lag,dead-letters --slack @url.txt --run-as etl")
    assert site.api("GET", "alerts/a")["changed_by"] == "etl"
    page = visit(site, "/flows")
    page.get_by_text("New flow").first.click()
    for label, text in {"Name": "f", "From": "in", "To": "out", "Run as": "etl"}.items():
        page.get_by_label(label, exact=True).fill(text)
    page.get_by_text("--run-as").wait_for()
    press(page, "Create")
    page.get_by_text("Runs as").wait_for()
    assert site.api("GET", "flows/f")["changed_by"] == "etl"


def test_long_names_stay_inside_the_table_of_groups(make_site, visit):
    site = make_site()
    site.api("POST", "stations", {"name": "s" * 100})
    site.api("POST", f"stations/{'s' * 100}/groups", {"name": "g" * 100})
    page = visit(site, "/groups")
    page.get_by_role("link", name="g" * 100).wait_for()
    assert page.locator(".table").evaluate("table => table.scrollWidth <= table.clientWidth")
