# SPDX-License-Identifier: Apache-2.0
"""Every view of the console is current, or states its age."""
import re

import pytest
from playwright.sync_api import expect

from console_site import USERS, Site
from steps import produce, tile
from support.harness import until
from support.replicas import Nodes

AGE = re.compile(r"As of \d\d:\d\d:\d\d, ")


def test_live_view_shows_why_it_has_ended(demo, visit):
    demo.api("POST", "stations", {"name": "short-lived", "protect": False})
    station = demo.api("GET", "stations/short-lived")
    page = visit(demo, None)
    # Otherwise "Not found" replaces the whole page at its next refresh.
    page.route("**/v1/stations/short-lived", lambda route: route.fulfill(json=station))
    page.goto(f"{demo.base}#/stations/short-lived/messages?live=1")
    expect(page.get_by_text("Live", exact=True)).to_be_visible()
    expect(page.locator(".age")).to_have_count(0)
    page.allowed.append("status of 404 .*/short-lived/")  # the live view opens before the first list has arrived
    demo.api("DELETE", "stations/short-lived")
    expect(page.get_by_role("main").get_by_role("alert")).to_contain_text(re.compile("The live view has ended: .*(not found|does not exist|removed)"))
    expect(page.locator(".toolbar .age")).to_contain_text(AGE)


@pytest.mark.bulk
@pytest.mark.parametrize("refresh", ["fails", "hangs"])
def test_page_states_its_age_until_a_refresh_succeeds(demo, visit, refresh):
    page = visit(demo, "/stations")
    page.allowed.append("503")
    expect(page.get_by_role("table", name="Stations")).to_be_visible()
    held = []
    page.route("**/v1/stations?*", lambda route: held.append(route) if refresh == "hangs" else route.fulfill(status=503))
    banner = page.locator(".banner", has_text="out of date")
    expect(banner).to_contain_text(AGE)
    expect(page.get_by_role("table", name="Stations")).to_be_visible()
    for route in held:
        route.continue_()
    page.unroute("**/v1/stations?*")
    expect(banner).to_have_count(0)


@pytest.mark.bulk
def test_rates_of_the_overview_move_while_a_station_has_no_leader(make_server, visit):
    nodes = Nodes(make_server, config=f'web {{ listen: "127.0.0.1:-1" }}\n{USERS}').start()
    site = Site(nodes[0])
    site.api("POST", "stations", {"name": "single", "replicas": 1})
    victim = nodes[site.api("GET", "cluster/streams")["streams"][0]["leader"]]
    site = Site(nodes.others(victim)[0])
    site.api("POST", "stations", {"name": "orders", "replicas": 3})
    victim.stop()
    until(lambda: site.api("GET", "overview")["totals"]["uncounted_partitions"] == 1, "a leader of orders alone", pause=0.1)

    page = visit(site)
    page.allowed.append("503|504")
    expect(page.locator(".notice", has_text="These figures are incomplete")).to_contain_text("1 station")
    expect(tile(page, "Stored")).to_have_text("0/s")
    until(lambda: produce(site, "orders", "x" * 10) or re.match("[1-9]", tile(page, "Stored").text_content()), "a rate", pause=0.2)
    expect(tile(page, "Stored")).to_have_text("0/s")
