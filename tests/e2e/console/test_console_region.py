# SPDX-License-Identifier: Apache-2.0
"""The pages of a second region, and of tags."""
import pytest
from playwright.sync_api import expect

from console_site import check_accessibility, settled
from support.harness import free_port, until


@pytest.mark.bulk
def test_page_follows_another_region_and_switches(make_site, visit):
    port = free_port()
    east, west = make_site(users=False, config=f'\nleafnodes {{ listen: "127.0.0.1:{port}" }}'), make_site(users=False)
    east.cli("station", "add", "orders")
    east.cli("tag", "add", "billing", "station", "orders")
    page = visit(west, "/region")
    main = page.get_by_role("main")
    expect(main).to_contain_text("No second region")
    main.get_by_role("button", name="Follow").click()
    page.get_by_label("Its leaf port").fill(f"nats-leaf://127.0.0.1:{port}")
    page.get_by_role("dialog").get_by_role("button", name="Follow").click()
    expect(main).to_contain_text("Read-only copy")
    expect(main).to_contain_text("orders$1")
    expect(main.get_by_role("table", name="Regions").get_by_role("row")).to_have_count(3)
    expect(main.get_by_role("table", name="Definitions")).to_contain_text("billing")
    check_accessibility(settled(page))
    west.cli("group", "add", "orders", "reports")
    group = visit(west, "/stations/orders/groups/reports")
    expect(group.locator(".page-header")).to_contain_text("Local")
    expect(group.locator(".tiles").first).to_contain_text("Missed")
    main.get_by_role("button", name="Switch to this region").click()
    page.get_by_role("dialog").get_by_role("button", name="Switch").click()
    expect(main).to_contain_text("Writable")


@pytest.mark.bulk
def test_a_tag_is_made_and_shown_on_its_station(make_site, visit):
    site = make_site(users=False)
    site.cli("station", "add", "orders")
    page = visit(site, "/tags")
    main = page.get_by_role("main")
    main.get_by_role("button", name="New tag").click()
    page.get_by_label("Name", exact=True).fill("billing")
    page.get_by_label("Their names").fill("orders")
    page.get_by_role("dialog").get_by_role("button", name="Create").click()
    expect(main.get_by_role("table", name="Tags")).to_contain_text("billing")
    check_accessibility(settled(page))
    main.get_by_role("link", name="orders").click()
    expect(main.get_by_role("heading", name="orders", level=1)).to_be_visible()
    expect(main.locator(".page-header")).to_contain_text("billing")


@pytest.mark.bulk
def test_the_overview_shows_that_a_copy_is_cut_off(make_site, visit):
    port = free_port()
    east, west = make_site(users=False, config=f'\nleafnodes {{ listen: "127.0.0.1:{port}" }}'), make_site(users=False)
    east.cli("station", "add", "orders")
    west.cli("region", "follow", f"nats-leaf://127.0.0.1:{port}")
    until(lambda: "orders" in west.cli("station", "ls"), "the copy", pause=0.1)
    page = visit(west, "/")
    expect(page.locator(".page-header")).to_contain_text("In service")
    east.server.stop()
    expect(page.locator(".page-header")).to_contain_text("Cut off", timeout=120_000)
    expect(page.get_by_role("main")).to_contain_text("is cut off from the writable region")
    page = visit(west, "/region")
    page.get_by_role("button", name="Take over now").click()
    expect(page.get_by_role("dialog")).to_contain_text("It gives up whatever the old side has accepted since")
