# SPDX-License-Identifier: Apache-2.0
"""The pages of queues: the list, pausing, attempts and rate, workers, and jobs by their ids."""
import re
from collections.abc import Callable

import pytest
from playwright.sync_api import Locator, Page, expect

from console_site import Site, check_accessibility, settled
from shop import PASSWORD
from steps import choose, press, rows, run_instead, submit, tile
from support.cli_run import spawn
from support.harness import nth_seq, until
from support.replicas import Nodes
from test_console_cluster import ACCOUNTS
from test_console_every_page import show
from test_console_jobs import add, details, one_in_each_state, search

type Visit = Callable[..., Page]

QUEUE = "/queues/mails"
# Each tab with a text that it shows for one_in_each_state.
TABS = {"": "How jobs run", "/jobs": "for waiting", "/workers": "Running jobs", "/dead-letters": "Refused",
        "/schedules": "Delayed jobs", "/settings": "Purge jobs"}


@pytest.fixture
def site(make_site: Callable[..., Site]) -> Site:
    site = make_site()
    site.cli("queue", "add", "mails", "--ack-wait", "20m")  # a running job stays so on a slow machine
    return site


def open_tab(page: Page, name: str) -> None:
    page.get_by_role("navigation", name="Queue", exact=True).get_by_role("link", name=name).click()


def fact(page: Page, label: str) -> Locator:
    return page.locator(".facts > div").filter(has=page.get_by_text(label, exact=True)).locator("dd")


def test_first_run_creates_a_queue_and_shows_a_worker_complete_its_job(make_site: Callable[..., Site], visit: Visit) -> None:
    site = make_site(users=False)
    page = visit(site)
    press(page, "Create queue")
    press(page, "Add job")
    expect(tile(page, "Waiting")).to_have_text("1")
    expect(page.get_by_text("thebes work mails -- cat")).to_be_visible()
    with spawn("--server", site.url, "work", "mails", "--", "cat") as worker:
        try:
            expect(tile(page, "Completed")).to_have_text("1")
            check_accessibility(page)
            page.get_by_role("link", name="Open mails").click()
            expect(fact(page, "Workers")).to_have_text("1 connected")
            open_tab(page, "Workers")
            expect(rows(page, "Workers")).to_contain_text(["Active"])
        finally:
            worker.terminate()
            worker.communicate(timeout=60)


@pytest.mark.bulk
def test_every_tab_is_accessible_fits_a_phone_and_stays_under_queues(site: Site, visit: Visit) -> None:
    one_in_each_state(site)
    site.cli("station", "add", "orders")
    page, phone = visit(site, "/stations"), visit(site, "/queues", narrow=True)
    entry = page.get_by_role("navigation", name="Main").get_by_role("link", name="Queues")
    entry.click()
    expect(rows(page, "Queues").locator("td")).to_have_text(["mails", "Active", "1", "1", "1", "1", "1"])
    for route, text in {"/queues": "Active", **{QUEUE + tab: text for tab, text in TABS.items()}}.items():
        check_accessibility(show(page, route, text))
        expect(entry).to_have_attribute("aria-current", "page")
        assert show(phone, route, text).evaluate("document.documentElement.scrollWidth <= innerWidth"), route

    show(page, "/stations/mails", "Producers").get_by_role("link", name="Open as a queue").click()
    expect(page.get_by_text("How jobs run")).to_be_visible()
    tile(page, "Dead").click()
    expect(page).to_have_url(re.compile(f"#{QUEUE}/jobs"))
    show(page, "/queues/orders", "This station is not a queue")


def test_a_pause_is_shown_on_every_tab_until_it_is_ended(site: Site, visit: Visit) -> None:
    one_in_each_state(site)
    page = visit(site, QUEUE)
    press(page, "Pause")
    submit(page, "Pause", {"Resume by itself after": "1h"}, "thebes queue pause mails --for 1h")
    site.cli("queue", "set", "mails", "--pause-schedules")
    for route, text in {**{QUEUE + tab: text for tab, text in TABS.items()}, "/stations/mails": "Producers"}.items():
        expect(show(page, route, text).locator(".notice.warn strong")).to_contain_text(
            ["The queue is paused until", "Schedules are paused"])
    check_accessibility(show(page, QUEUE, "How jobs run"))
    expect(rows(show(page, "/queues", "thebes queue ls"), "Queues")).to_contain_text("Paused")

    press(show(page, QUEUE, "How jobs run"), "Resume")
    press(page, "Resume schedules")
    expect(page.locator("main .notice.warn")).to_have_count(0)
    queue = site.api("GET", "queues/mails")
    assert not queue["paused"] and not queue["settings"]["pause_schedules"]


def test_attempts_rate_purge_and_removal_are_on_the_page_of_the_queue(site: Site, visit: Visit) -> None:
    one_in_each_state(site)
    before = site.api("GET", "queues/mails")["settings"]
    page = visit(site, f"{QUEUE}/settings")
    press(page, "Change attempts and rate")
    check_accessibility(page)
    submit(page, "Save", {"Attempts": "1", "Rate": "5/s"}, "thebes queue set mails --max-deliveries 1 --rate 5/s")
    expect(fact(page, "Rate")).to_have_text("5/s")
    assert site.api("GET", "queues/mails")["settings"] == before | {"max_deliveries": 1, "rate": "5/s"}
    press(page, "Change attempts and rate")
    run_instead(site, page, {"Rate": ""}, "--rate ''")
    expect(fact(page, "Rate")).to_have_text("No limit")

    open_tab(page, "Overview")
    expect(tile(page, "Retrying")).to_have_text("0")
    choose(page, "More actions", "Purge jobs")
    submit(page, "Purge", {"Type mails to confirm": "mails"}, "thebes queue purge mails --yes")
    expect(tile(page, "Waiting")).to_have_text("0")
    choose(page, "More actions", "Remove queue")
    submit(page, "Remove", {"Type mails to confirm": "mails"}, "thebes queue rm mails --yes")
    expect(page.get_by_text("No queues yet")).to_be_visible()


def test_an_open_page_follows_a_queue_that_stops_being_one_and_returns(site: Site, visit: Visit) -> None:
    page = visit(site, QUEUE)
    page.allowed.append("status of 409 .*/queues/mails$")
    expect(fact(page, "State")).to_have_text("Active")
    # The page asks for the queue as long as it has the old report of the station.
    station = site.api("GET", "stations/mails")
    page.route("**/v1/stations/mails", lambda route: route.fulfill(json=station))
    site.cli("station", "set", "mails", "--no-needs-group", "-y")
    expect(page.get_by_role("main").get_by_role("alert")).to_contain_text("is not a queue")

    site.cli("station", "set", "mails", "--needs-group", "-y")
    site.cli("queue", "pause", "mails")
    expect(fact(page, "State")).to_have_text("Paused")


def test_a_job_has_its_id_on_every_tab_and_a_recurring_job_its_payload(site: Site, visit: Visit) -> None:
    one_in_each_state(site)
    site.cli("schedule", "add", "mails", "report", "weekly figures", "--cron", "@yearly")
    page = visit(site, f"{QUEUE}/workers")
    expect(rows(page, "Running jobs").locator("a.name")).to_have_text(["running"])
    open_tab(page, "Dead letters")
    expect(rows(page, "Dead letters").locator(".job-name")).to_have_text(["dead"])
    rows(page, "Dead letters").locator("a.name").click()
    details(page).get_by_role("link", name="dead", exact=True).click()
    expect(details(page)).to_contain_text("Job dead")

    open_tab(page, "Scheduled")
    expect(rows(page, "Recurring jobs")).to_contain_text("weekly figures")
    expect(rows(page, "Delayed jobs")).to_contain_text(["delayedfor delayed"])
    press(rows(page, "Delayed jobs"), "Cancel…")
    site.cli("job", "retry", "mails", "delayed")  # it becomes due, and gets another sequence
    submit(page, "Cancel the job", command="thebes job cancel mails delayed")
    expect(page.get_by_text("Job delayed: cancelled before any delivery")).to_be_visible()
    open_tab(page, "Jobs")
    search(page, "delayed")
    expect(fact(page, "State")).to_have_text("Cancelled")

    search(page, "running")
    expect(details(page)).to_contain_text("Job running")
    press(details(page), "Cancel…")
    expect(page.get_by_role("dialog")).to_contain_text("thebes work and the Thebes libraries stop it")


def test_a_number_finds_only_a_job_with_that_id(site: Site, visit: Visit) -> None:
    add(site, "first")
    add(site, "second")
    site.cli("job", "add", "mails", "without an id")
    page = visit(site, f"{QUEUE}/jobs?id={nth_seq(2)}")
    expect(page.get_by_text("No such job")).to_be_visible()
    search(page, f"@{nth_seq(2)}")
    expect(details(page)).to_contain_text("Job second")
    search(page, str(nth_seq(3)))
    expect(page.get_by_text("No such job")).to_be_visible()
    search(page, f"@{nth_seq(3)}")
    expect(details(page)).to_contain_text("without an id")


@pytest.mark.bulk
@pytest.mark.parametrize(("right", "buttons", "has_payloads"), [
    ("--write", ["Add job"], False), ("--read", ["Pause"], True), ("--manage", ["Pause"], False), ("--view", [], False)])
def test_tabs_and_buttons_follow_the_permissions(
        site: Site, visit: Visit, right: str, buttons: list[str], has_payloads: bool) -> None:
    one_in_each_state(site)
    site.cli("schedule", "add", "mails", "report", "weekly figures", "--cron", "@yearly")
    site.cli("user", "add", "ann", right, "mails", input=PASSWORD)
    page = visit(site, QUEUE, user="ann")
    expect(page.get_by_role("heading", name="Now")).to_be_visible()
    expect(page.get_by_role("button", name=re.compile("^(Add job|Pause)$"))).to_have_text(buttons)
    for tab in page.get_by_role("navigation", name="Queue", exact=True).get_by_role("link").all():
        tab.click()
        expect(tab).to_have_attribute("aria-current", "page")
        expect(settled(page).get_by_role("main")).not_to_contain_text(re.compile("undefined|NaN|do not have permission"))
    expect(rows(show(page, f"{QUEUE}/schedules", "@yearly"), "Recurring jobs").filter(has_text="weekly")).to_have_count(int(has_payloads))
    if "Pause" in buttons:
        press(page, "Pause")
        submit(page, "Pause")


@pytest.mark.bulk
def test_every_tab_says_that_a_partition_has_no_leader(make_server: Callable[..., object], visit: Visit) -> None:
    nodes = Nodes(make_server, config=ACCOUNTS).start()
    site = Site(nodes[0])
    site.cli("queue", "add", "mails", "--partitions", 3, "--replicas", 1)
    leaders = [partition["leader"] for partition in site.api("GET", "stations/mails")["partitions"]]
    nodes[next(name for name in leaders if name != "n0")].kill()
    until(lambda: site.api("GET", "queues").get("partial"), "a partition without a leader", pause=0.2)

    page = visit(site, "/queues")
    expect(rows(page, "Queues")).to_contain_text("No leader")
    for tab, text in (TABS | {"/jobs": "No jobs", "/dead-letters": "No dead letters"}).items():
        main = show(page, QUEUE + tab, text).get_by_role("main")
        expect(main).to_contain_text("The figures and lists here are partial")
        expect(main).not_to_contain_text(re.compile("undefined|NaN|do not have permission|could not be loaded"))
