# SPDX-License-Identifier: Apache-2.0
"""A dialog confirms what it has shown, and nothing that has happened since."""
import pytest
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


def test_purge_of_old_messages_removes_those_that_it_has_shown(make_site, visit) -> None:
    site = make_site()
    site.cli("station", "add", "orders")
    site.cli("produce", "orders", "order", "--count", 10)
    page = visit(site, "/stations/orders")
    choose(page, "More actions", "Purge old messages")
    fill(page, {"Keep": ["unread"]})
    press(page, "Preview")
    expect(page.get_by_role("dialog")).to_contain_text("This would remove no messages.")

    fill(page, {"Keep": ["newest"], "Number to keep": "3"})
    page.get_by_role("button", name="Preview").click()
    question = page.get_by_role("dialog", name="Purge orders?")
    expect(question).to_contain_text("removes 7 messages")
    expect(question).to_contain_text("thebes station purge orders --keep 3 --yes")
    site.cli("produce", "orders", "order", "--count", 5)
    fill(question, {"Type orders to confirm": "orders"})
    press(question, "Purge")
    expect(page.get_by_role("dialog")).to_have_count(0)
    assert site.api("GET", "stations/orders")["messages"] == 8


ASKED_AGAIN = "This loses more than the last question showed."


@pytest.mark.parametrize("protection", ["--protect", "--no-protect"])
def test_a_removal_asks_again_for_each_further_kind_of_loss(make_site, visit, protection: str) -> None:
    site = make_site()
    site.cli("queue", "add", "jobs", protection)
    page = visit(site, "/queues/jobs")
    page.allowed.append("409")
    dialog = page.get_by_role("dialog")
    choose(page, "More actions", "Remove queue")
    expect(dialog).to_contain_text("with 1 group and everything in it, now 0 messages")

    site.cli("produce", "jobs", "job", "--count", 500)
    fill(dialog, {"Type jobs to confirm": "jobs"} if protection == "--protect" else {})
    press(dialog, "Remove")
    expect(dialog).to_contain_text(ASKED_AGAIN)
    expect(dialog).to_contain_text("everything in it, now 500 messages")

    site.cli("group", "add", "jobs", "audit")
    submit(page, "Remove", {"Type jobs to confirm": "jobs"})
    expect(dialog).to_contain_text("with 2 groups and everything in it")
    assert site.api("GET", "stations/jobs")["messages"] == 500

    site.cli("produce", "jobs", "job")  # more of the same kind
    submit(page, "Remove", {"Type jobs to confirm": "jobs"})
    expect(page.get_by_text("Removed jobs")).to_be_visible()
    assert site.api("GET", "stations")["stations"] == []


def test_a_lower_limit_asks_again_when_it_begins_to_remove_messages(make_site, visit) -> None:
    site = make_site()
    site.cli("station", "add", "logs", "--no-protect", "--retention", "messages", "--max-msgs", 100)
    page = visit(site, "/stations/logs")
    page.allowed.append("409")
    choose(page, "More actions", "Change settings")
    fill(page, {"Maximum number": "10"})
    page.get_by_role("button", name="Save").click()
    first = page.get_by_role("dialog", name="Change logs all the same?")
    expect(first).to_contain_text("removes no stored message now")

    site.cli("produce", "logs", "line", "--count", 50)
    press(first, "Change")
    second = page.get_by_role("dialog", name="Remove stored messages?")
    expect(second).to_contain_text("removes 40 messages")
    press(second, "Cancel")
    expect(page.get_by_role("dialog")).to_contain_text("Nothing was changed.")
    assert site.api("GET", "stations/logs")["messages"] == 50


@pytest.mark.parametrize("action", ["Purge messages", "Remove station"])
def test_a_failed_preview_is_an_error_and_no_question(make_site, visit, action: str) -> None:
    site = make_site()
    site.cli("station", "add", "logs", "--no-protect")
    page = visit(site, "/stations/logs")
    page.allowed.append("503")
    outage = {"error": {"status": 503, "message": "the station has no leader"}}
    page.route(lambda url: "dry_run=true" in url, lambda route: route.fulfill(status=503, json=outage))
    choose(page, "More actions", action)
    expect(page.locator(".toast.bad")).to_contain_text("station has no leader")
    expect(page.get_by_role("dialog")).to_have_count(0)
