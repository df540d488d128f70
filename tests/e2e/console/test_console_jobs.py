# SPDX-License-Identifier: Apache-2.0
"""A station's tab Jobs."""
import re

import pytest
from playwright.sync_api import expect

from console_site import check_accessibility
from shop import PASSWORD
from steps import MARKUP, MARKUP_NAME, answer, expect_text_only, fill, press, rows, run_instead, submit, take, tile
from support.harness import nth_seq

TAB = "/stations/mails/jobs"
ERROR = f"Traceback (most recent call last):\n  in send\nValueError: {MARKUP}"
RESULT = '{"sent": 9007199254740993, "result": ["}", {"a": "\\","}]}'


@pytest.fixture
def site(make_site):
    site = make_site()
    site.cli("queue", "add", "mails", "--ack-wait", "20m")  # a running job stays so on a slow machine
    return site


def add(site, name, *options):
    site.cli("job", "add", "mails", f"for {name}", "--id", name, *options)


def complete(site, result):
    handle = take(site, "mails", "workers", 1)[0]["handle"]
    site.api("POST", "stations/mails/groups/workers/ack", {"handles": [handle], "result": result})


def one_in_each_state(site):
    """Each job has its state as its id."""
    for name in ("completed", "dead", "retrying", "running", "cancelled", "waiting"):
        add(site, name)
    add(site, "delayed", "--delay", "3d")
    complete(site, {"sent": 9007199254740993, "result": ["}", {"a": '",'}]})
    answer(site, "mails", "workers", "refuse", take(site, "mails", "workers", 1), reason=ERROR)
    answer(site, "mails", "workers", "nak", take(site, "mails", "workers", 1), delay="1h", reason="no route")
    take(site, "mails", "workers", 1)
    site.cli("cancel", "mails", nth_seq(5))


def search(page, text):
    page.get_by_role("searchbox", name="Find a job by its id").fill(text)


def details(page):
    return page.locator(".detail-pane")


def test_counters_filter_and_every_state_shows_id_and_payload(site, visit):
    one_in_each_state(site)
    page = visit(site, TAB)
    states = ("Delayed", "Waiting", "Running", "Retrying", "Dead", "Completed", "Cancelled")
    for state in states:
        tile(page, state).click()
        expect(page.locator(".tile[aria-current]")).to_contain_text(state)
        expect(rows(page, "Jobs").locator("a.name")).to_have_text([state.lower()])
        expect(page.locator(".tile-value")).to_have_text(["1"] * len(states))
        if state not in ("Completed", "Cancelled"):
            expect(rows(page, "Jobs")).to_contain_text(f"for {state.lower()}")

    tile(page, "Dead").click()
    page.get_by_role("link", name="dead", exact=True).press("Enter")
    expect(details(page).get_by_role("group", name="Last error")).to_have_text(ERROR)
    expect(details(page).get_by_role("group", name="Payload")).to_have_text("for dead")
    expect_text_only(page, MARKUP)
    check_accessibility(page)

    search(page, "completed")
    expect(rows(page, "Jobs")).to_contain_text(RESULT)
    expect(details(page).get_by_role("group", name="Result")).to_contain_text("9007199254740993")
    shared = visit(site, page.url.split("#")[1], narrow=True)
    expect(details(shared)).to_contain_text("Job completed")
    assert shared.evaluate("document.documentElement.scrollWidth <= innerWidth")
    search(page, f"@{nth_seq(7)}")
    expect(details(page)).to_contain_text("Job delayed")
    search(page, "nobody")
    expect(page.get_by_text("No such job")).to_be_visible()
    page.route("**/jobs/get", lambda route: route.fulfill(json={"outcome": "unavailable", "jobs": []}))
    expect(page.get_by_role("alert")).to_contain_text("Unavailable")


def test_a_due_time_has_two_units(site, visit):
    add(site, "later", "--delay", "60h")
    expect(rows(visit(site, TAB), "Jobs")).to_contain_text("Due in 2d 11h")


def test_a_running_job_shows_the_address_of_its_worker(site, visit):
    add(site, "running")
    site.cli("consume", "mails", "--group", "workers", "-n", 1, "--no-ack")
    expect(rows(visit(site, TAB), "Jobs")).to_contain_text(re.compile(r"on thebes \(127\.0\.0\.1:\d+\)"))


def test_a_selection_is_retried_cancelled_and_removed(site, visit):
    one_in_each_state(site)
    page = visit(site, TAB)
    expect(rows(page, "Jobs")).to_have_count(5)
    page.get_by_role("checkbox", name="Select all").check()
    press(page, "Remove 1 selected…")
    submit(page, "Remove the job")
    expect(page.get_by_text("Job dead: removed")).to_be_visible()

    press(page, "Retry 2 selected…")
    expect(page.get_by_role("dialog")).to_contain_text("This leaves out 2 selected jobs in another state.")
    site.cli("cancel", "mails", nth_seq(7))
    submit(page, "Retry the jobs")
    expect(page.get_by_role("dialog", name="Retried 1 of 2 jobs")).to_be_visible()
    expect(rows(page, "Outcomes")).to_have_text([re.compile("^delayedNot retried"), "retryingDue now"])
    check_accessibility(page)
    press(page, "Done")

    press(page, "Cancel 2 selected…")
    submit(page, "Cancel the jobs", command="thebes job cancel mails running; thebes job cancel mails waiting")
    expect(page.get_by_role("dialog", name="Cancelled 2 of 2 jobs")).to_contain_text("Already delivered")
    press(page, "Done")
    expect(rows(page, "Jobs").locator("a.name")).to_have_text(["retrying"])

    tile(page, "Cancelled").click()
    expect(rows(page, "Jobs")).to_have_count(4)
    press(rows(page, "Jobs").first, "Remove…")
    run_instead(site, page, {}, "thebes job rm mails @")
    expect(rows(page, "Jobs")).to_have_count(3)
    page.get_by_role("checkbox", name="Select all").check()
    press(page, "Remove 3 selected…")
    submit(page, "Remove the jobs")
    expect(page.get_by_text("3 jobs: removed")).to_be_visible()
    expect(tile(page, "Cancelled")).to_have_text("0")


def test_a_change_without_an_answer_is_not_reported_as_done_or_failed(site, visit):
    for name in "abc":
        add(site, name)
    page = visit(site, TAB)
    page.allowed.append("ERR_FAILED at .*/jobs/cancel")
    lost = {"job_id": "b"}
    page.route("**/jobs/cancel", lambda call: call.abort() if call.request.post_data_json == lost else call.continue_())
    page.get_by_role("checkbox", name="Select all").check()
    press(page, "Cancel 3 selected…")
    submit(page, "Cancel the jobs")
    expect(rows(page, "Outcomes")).to_contain_text(["bNot confirmed", "cNot tried", "aCancelled before any delivery"])
    press(page, "Done")
    expect(page.get_by_role("button", name="Cancel 2 selected…")).to_be_visible()


def test_a_job_is_added_with_an_id_that_is_free(site, visit):
    page = visit(site, f"{TAB}?state=delayed")
    page.allowed.append("status of 4.* at .*/messages")
    fields = {"Payload": MARKUP, "Job id": MARKUP_NAME, "Delay": "3d"}
    press(page, "Add job")
    submit(page, "Add the job", fields)
    expect(rows(page, "Jobs")).to_have_count(1)
    expect_text_only(page, MARKUP, MARKUP_NAME)

    press(page, "Add job")
    fill(page.get_by_role("dialog"), fields)
    press(page, "Add the job")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text(f"is delayed: @{nth_seq(1)}")
    run_instead(site, page, {"Job id": "second"}, "--id second")
    expect(rows(page, "Jobs")).to_have_count(2)

    press(rows(page, "Jobs").last, "Retry…")
    run_instead(site, page, {}, f"thebes job retry mails @{nth_seq(2)}")
    expect(rows(page, "Jobs")).to_have_count(1)
    press(page, "Retry all…")
    submit(page, "Retry the jobs", command="thebes job retry mails --all --state delayed")
    expect(page.get_by_text("Retried: 1")).to_be_visible()

    press(page, "Add job")
    submit(page, "Add the job", {"Payload": "unnamed", "Delay": "3d"})
    expect(rows(page, "Jobs").locator("a.name")).to_have_text([re.compile("^job-")])


def test_users_with_few_permissions_get_what_they_may_use(site, visit):
    one_in_each_state(site)
    site.cli("user", "add", "writer", "--write", "mails", input=PASSWORD)
    site.cli("user", "add", "auditor", "--view", "mails", "--payloads", input=PASSWORD)
    page = visit(site, TAB, user="writer")
    expect(rows(page, "Jobs").locator("a.name")).to_have_text([f"@{nth_seq(7)}"])
    search(page, "retrying")
    expect(details(page)).to_contain_text("Only readers see payloads and errors.")
    expect(page.get_by_role("main")).not_to_contain_text(re.compile("for retrying|no route|Unknown"))

    page = visit(site, f"{TAB}?id=retrying", user="auditor")
    expect(details(page).get_by_role("group", name="Payload")).to_have_text("for retrying")
    expect(page.get_by_role("main").get_by_role("button", name=re.compile("Retry|Cancel|Add"))).to_have_count(0)
    expect(page.get_by_role("checkbox")).to_have_count(0)


@pytest.mark.parametrize(("right", "of_dead", "of_delayed", "of_group", "of_letters"), [
    ("--write", ["Retry…"], ["Retry…", "Cancel…"], None, None),
    ("--read", ["Retry…"], ["Retry…"], ["Pause", "Settings"], ["Copy all"]),
    ("--manage", ["Retry…", "Remove…"], ["Retry…", "Cancel…"], ["Pause", "Reset", "Settings"], ["Drop all"]),
])
def test_buttons_follow_the_permissions(site, visit, right, of_dead, of_delayed, of_group, of_letters):
    one_in_each_state(site)
    site.cli("user", "add", "ann", right, "mails", input=PASSWORD)
    page = visit(site, TAB, user="ann")
    for job, expected in (("dead", of_dead), ("delayed", of_delayed)):
        search(page, job)
        expect(details(page).get_by_role("button", name=re.compile("^(Retry|Cancel|Remove)…"))).to_have_text(expected)
    expect(page.get_by_role("button", name="Add job")).to_have_count(int(right == "--write"))
    if not of_group:
        return

    page.get_by_role("navigation", name="Station", exact=True).get_by_role("link", name="Dead letters").click()
    expect(page.get_by_role("button", name="Resend all")).to_be_enabled()
    page.get_by_role("button", name="More actions on dead letters").click()
    expect(page.get_by_role("button", name=re.compile("^(Copy|Drop) all"))).to_have_text(of_letters)

    page = visit(site, "/stations/mails/groups/workers", user="ann")
    expect(page.get_by_role("button", name=re.compile("^(Pause|Reset|Settings)$"))).to_have_text(of_group)


def test_names_filter_the_list_progress_is_shown_and_a_job_is_replaced(site, visit, tmp_path):
    for name, kind in (("upload-1", "upload"), ("upload-2", "upload"), ("remind-7", "reminder")):
        add(site, name, "--name", kind)
    for progress in (42.5, {"page": MARKUP, "row": 9007199254740993}):
        answer(site, "mails", "workers", "progress", take(site, "mails", "workers", 1), progress=progress)
    page = visit(site, TAB)
    expect(rows(page, "Jobs")).to_contain_text(["42%", '{"page":', "reminder"])
    expect(rows(page, "Jobs").nth(1)).to_contain_text("9007199254740993")
    expect(page.get_by_role("meter", name="Progress")).to_have_count(1)
    check_accessibility(page)
    page.screenshot(path=tmp_path / "jobs.png")

    page.get_by_role("link", name="reminder", exact=True).click()
    expect(rows(page, "Jobs").locator("a.name")).to_have_text(["remind-7"])
    press(page, "Add job")
    fill(page, {"Payload": "later", "Job id": "remind-7", "Name": "reminder"})
    page.get_by_label("If the id is taken").select_option("replace")
    page.screenshot(path=tmp_path / "add.png")
    submit(page, "Add the job", command="thebes job add mails later --id remind-7 --if-exists replace --name reminder")
    expect(page.get_by_text("Replaced job remind-7")).to_be_visible()
    expect(rows(page, "Jobs")).to_contain_text(["later"])

    search(page, "upload-1")
    expect(details(page)).to_contain_text("42%")
    page.screenshot(path=tmp_path / "detail.png")
