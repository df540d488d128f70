# SPDX-License-Identifier: Apache-2.0
"""A dialog confirms what it has shown, and nothing that has happened since."""
from playwright.sync_api import expect

from steps import choose, fill, press, submit


def test_purge_of_a_queue_takes_its_delayed_jobs_and_leaves_later_ones(make_site, visit):
    site = make_site()
    site.cli("queue", "add", "jobs")
    site.cli("job", "add", "jobs", "later", "--delay", "1h")
    page = visit(site, "/stations/jobs")
    choose(page, "More actions", "Purge messages")
    expect(page.get_by_role("dialog")).to_contain_text("removes 1 delayed message")
    site.cli("produce", "jobs", "job", "--count", 25)
    submit(page, "Purge", {"Type jobs to confirm": "jobs"}, "thebes queue purge jobs --yes")
    assert {"waiting": 25, "delayed": 0}.items() <= site.api("GET", "queues/jobs")["jobs"].items()


def test_apply_shows_a_new_plan_if_the_server_has_changed(make_site, visit):
    site = make_site()
    site.cli("station", "add", "orders", "--max-age", "1h")
    page = visit(site, "/apply")
    page.allowed.append("409")
    fill(page, {"File": "stations:\n  orders: {max_age: 1d}\n"})
    press(page, "Show the changes")
    expect(page.get_by_role("list", name="Changes")).to_contain_text("1h → 1d")
    site.cli("station", "set", "orders", "--max-age", "2h")
    press(page, "Apply")
    expect(page.locator(".results")).to_contain_text("nothing was applied")
    expect(page.get_by_role("list", name="Changes")).to_contain_text("2h → 1d")
    press(page, "Apply")
    expect(page.locator(".results")).to_contain_text("The server matches the file")


def test_restarting_a_flow_from_the_oldest_message_is_confirmed(make_site, visit):
    site = make_site()
    for name in ("orders", "copies"):
        site.cli("station", "add", name)
    site.cli("flow", "add", "copy", "--from", "orders", "--to", "copies")
    revision = site.api("GET", "flows/copy")["revision"]
    page = visit(site, "/flows/copy/edit")
    page.allowed.append("409")
    page.get_by_text("More settings").click()
    fill(page, {"Start": ["all"]})
    press(page, "Save")
    press(page.get_by_role("dialog"), "Cancel")
    assert site.api("GET", "flows/copy")["revision"] == revision

    press(page, "Save")
    submit(page, "Save and restart", command="thebes flow set copy --start all --yes")
    expect(page.get_by_text("Changed copy")).to_be_visible()
