# SPDX-License-Identifier: Apache-2.0
"""The console of a read-only copy marks every page, and offers no change that the copy refuses."""
import re

import pytest
from playwright.sync_api import expect

from console_site import PASSWORD, check_accessibility, settled
from steps import answer, choose, produce, submit, take
from support.harness import free_port, until
from test_console_every_page import show

REFUSED = re.compile(r"^(Create|Add job|Add recurring|Retry|Cancel…|Produce|Publish again|Pause|Resume|Reset|Settings|Change|Edit|Remove|Purge|Resend|Copy$|Drop|Delete|Give up|Upload|Attach|"
                     r"Activate|Get started|More actions|Actions for|New (quota|user|schema|version|bucket|object store|key))")


@pytest.fixture
def regions(make_site):
    """Returns the writable site, and a function that starts its copy."""
    port = free_port()
    east = make_site(config=f'leafnodes {{ listen: "127.0.0.1:{port}" }}')

    def follow(*options):
        west = make_site(config='outbound_allow: ["127.0.0.1"]')
        west.cli("region", "follow", f"nats-leaf://127.0.0.1:{port}", "--login", "root", "--secret-file", "-", *options, input=PASSWORD)
        until(lambda: west.api("GET", "region").get("up_to_date"), "the copy", pause=0.1)
        return west

    return east, follow


def expect_read_only(page, route, text):
    main = show(page, route, text).get_by_role("main")
    expect(page.locator(".banner").first).to_contain_text("Read-only copy")
    expect(main.get_by_role("button", name=REFUSED).or_(main.locator("a.button", has_text=REFUSED))).to_have_count(0)


def test_copy_is_marked_for_every_user_and_offers_no_refused_change(regions, visit):
    east, follow = regions
    east.cli("station", "add", "orders", "--group", "billing")
    east.cli("station", "add", "large")
    east.cli("queue", "add", "mails")
    east.cli("job", "add", "mails", "remind", "--id", "remind-7", "--delay", "3d")
    east.cli("user", "add", "clerk", "--read", "orders", "--write", "orders", input=PASSWORD)
    east.cli("schema", "add", "order", "-", "--type", "json", input="{}")
    east.cli("flow", "add", "sorter", "--from", "orders", "--to", "large")
    east.cli("tag", "add", "money", "station", "orders")
    east.api("POST", "buckets", {"name": "prices"})
    east.api("PUT", "buckets/prices/keys/tea", b"3.20")
    east.api("POST", "object-stores", {"name": "files"})
    produce(east, "orders", ["first", "second"])
    answer(east, "orders", "billing", "refuse", take(east, "orders", "billing", 2)[:1])
    west = follow()
    until(lambda: len(west.api("GET", "region")["definitions"]) == 2, "the flow and the tag", pause=0.1)

    page = visit(west, "/")
    for route, text in {"/": "Overview", "/stations": "orders", "/stations/orders": "Local group", "/stations/orders/settings": "Storage",
                        "/stations/orders/messages?seq=2": "Not acknowledged by", "/stations/orders/dead-letters?id=1:1": "A member refused",
                        "/stations/orders/groups/billing": "Standby", "/flows/sorter": "Standby", "/users": "clerk", "/schemas": "order",
                        "/schemas/order": "Active", "/new-schema": "This region is read-only", "/start": "This region is read-only", "/tags": "money",
                        "/queues": "mailsStandby", "/queues/mails": "How jobs run", "/queues/mails/jobs?id=remind-7": "has no job ids",
                        "/queues/mails/workers": "No workers", "/queues/mails/schedules": "remind", "/queues/mails/settings": "Storage",
                        "/buckets": "prices", "/buckets/prices?key=tea": "3.20", "/objects/files": "Read-only", "/quotas": "No quotas yet"}.items():
        expect_read_only(page, route, text)
    check_accessibility(page)
    clerk = visit(west, "/", user="clerk", narrow=True)
    expect_read_only(clerk, "/stations/orders/messages?seq=1", "first")
    expect(clerk.locator(".banner").get_by_role("link")).to_have_count(0)

    old_side = visit(east, "/stations/orders")
    expect(settled(old_side).locator(".banner")).to_have_count(0)
    west.cli("region", "promote", "--planned")
    expect(clerk.locator(".banner")).to_have_count(0)
    expect(clerk.get_by_role("button", name="Publish again")).to_be_visible()
    expect(old_side.locator(".banner")).to_contain_text("this region is fenced")
    expect(old_side.get_by_role("button", name="Produce")).to_have_count(0)


@pytest.mark.bulk
def test_partial_copy_keeps_its_own_stations_writable_and_shows_a_stale_local_group(regions, visit):
    east, follow = regions
    east.cli("station", "add", "orders")
    produce(east, "orders", ["first"])
    west = follow("--stations", "orders")
    west.cli("station", "add", "own")
    west.cli("group", "add", "orders", "reports")
    answer(west, "orders", "reports", "refuse", take(west, "orders", "reports", 1))

    page = visit(west, "/stations/own")
    expect(page.locator(".banner")).to_contain_text("Stations that are not copied stay writable")
    expect(page.get_by_role("button", name="Produce", exact=True)).to_be_visible()
    expect_read_only(page, "/stations/orders/dead-letters", "Refused")
    show(page, "/stations/orders/dead-letters?group=reports", "Refused")
    choose(page, "More actions on dead letters", "Drop 1 matching")
    submit(page, "Drop", {"Type orders to confirm": "orders"})

    east.server.stop()
    show(page, "/stations/orders/groups/reports", "The copy is behind the writable region")
    expect(page.locator(".page-header")).to_contain_text("Stale copy")
    expect(page.get_by_role("button", name="Pause")).to_be_visible()
    check_accessibility(page)
    for route in ("/stations/orders", "/groups"):
        show(page, route, "Stale copy")
