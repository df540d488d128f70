# SPDX-License-Identifier: Apache-2.0
"""The dialogs show the server's preview of a change, and confirm it for a protected station."""
from playwright.sync_api import expect

from console_site import check_accessibility


def click(place, name):
    place.get_by_role("button", name=name, exact=True).click()


def confirm(page, loss, typed, button):
    dialog = page.get_by_role("dialog").last
    expect(dialog).to_contain_text("The station is protected")
    expect(dialog).to_contain_text(loss)
    check_accessibility(page)
    dialog.get_by_label(f"Type {typed} to confirm").fill(typed)
    click(dialog, button)
    expect(page.get_by_role("dialog")).to_have_count(0)


def test_dialogs_show_the_loss_and_a_protected_station_needs_its_name(make_site, visit):
    site = make_site()
    site.cli("station", "add", "jobs", "--queue", "--protect")
    site.cli("produce", "jobs", "job", "--count", 5)
    page = visit(site, "/stations/jobs")
    expect(page.locator(".page-header")).to_contain_text("Protected")

    page.get_by_role("link", name="Settings").click()
    click(page, "Change")
    page.get_by_role("dialog").get_by_label("One stream for NATS clients").uncheck()
    click(page.get_by_role("dialog"), "Save")
    confirm(page, "releases the name", "jobs", "Change")
    assert not site.api("GET", "stations/jobs")["settings"].get("by_name")

    click(page, "Purge…")
    confirm(page, "removes 5 messages", "jobs", "Purge")
    site.cli("produce", "jobs", "job")
    station_page = page

    page = visit(site, "/apply")
    page.get_by_label("File", exact=True).fill("stations:\n  jobs: {max_age: 1h}\n")
    click(page, "Show the changes")
    click(page, "Apply")
    confirm(page, "keeps messages only for 1h", "apply", "Apply")
    expect(station_page.get_by_text("Purge messages", exact=True).last).to_be_visible()  # it is no queue any longer

    page = visit(site, "/stations/jobs")
    page.get_by_role("link", name="Settings").click()
    click(page, "Remove…")
    confirm(page, "removes 1 message", "jobs", "Remove")
    assert site.api("GET", "stations")["total"] == 0
    expect(station_page.get_by_text("Not found", exact=True)).to_be_visible()
