# SPDX-License-Identifier: Apache-2.0
"""The charts of the stored history, and the timeline."""
import re
import time
from datetime import datetime

import pytest
from playwright.sync_api import expect

from console_site import PASSWORD, USERS, Site, check_accessibility, run_shown, settled
from steps import MARKUP, answer, expect_text_only, press, produce, take
from support.harness import until
from support.replicas import Nodes
from test_console_cluster import ACCOUNTS


def events(page, text):
    return page.get_by_role("list", name="Events").get_by_role("listitem").filter(has_text=text)


def time_of(event):
    return datetime.fromisoformat(event.locator("time").get_attribute("datetime")).timestamp()


def chart(page, title):
    return page.get_by_role("img", name=f"{title} over time", exact=True)


def wait_for_event(site, query):
    until(lambda: site.api("GET", f"history/events?{query}")["events"], f"an event with {query}", seconds=120, pause=0.2)


def wait_for_figure(site, query, figure, value):
    until(lambda: any(value in each["figures"][figure] for each in site.api("GET", f"history?since=5m&{query}")["series"]), f"{figure} of {query}", pause=0.2)


@pytest.mark.parametrize("interval, outage_seconds", [("1s", 0), pytest.param("10s", 120, marks=pytest.mark.bulk)], ids=["short", "two_minutes"])
def test_user_finds_an_outage_and_a_stalled_group_after_all_nodes_have_restarted(make_server, visit, interval, outage_seconds):
    nodes = Nodes(make_server, config=f'web {{ listen: "127.0.0.1:-1" }}\n{USERS}\nhistory {{ interval: "{interval}" }}').start()
    site = Site(nodes[0])
    site.api("POST", "stations", {"name": "orders", "replicas": 3})
    site.cli("group", "add", "orders", "billing", "--max-deliveries", 100, "--retry-delay", "")
    produce(site, "orders", "x" * 41)

    began = time.time()
    nodes["n2"].kill()
    wait_for_event(site, "kind=node_down&node=n2")
    noticed = time.time()
    until(lambda: not site.api("GET", "overview")["totals"]["unavailable"], "a leader of orders", pause=0.1)
    for _ in range(4):
        answer(site, "orders", "billing", "nak", take(site, "orders", "billing", 1))
    wait_for_event(site, "kind=group_stalled")
    wait_for_figure(site, "station=orders&group=billing", "lag", 40)
    time.sleep(max(0, began + outage_seconds - time.time()))
    ended = time.time()
    nodes["n2"].start()
    wait_for_event(site, "kind=node_up&node=n2")
    restarted = time.time()
    for node in nodes:
        node.stop()
    for node in nodes:
        node.start()
    nodes.ready()

    # The user asks the node that has witnessed nothing.
    page = visit(Site(nodes["n2"]), "/history")
    page.allowed.append("503|504")
    down, up = (events(page, kind).filter(has=page.get_by_role("link", name="n2")).last for kind in ("Node down", "Node up"))
    stalled = events(page, "Group stalled").last
    assert began <= time_of(down) <= noticed
    assert began <= time_of(stalled) <= ended <= time_of(up) <= restarted
    expect(up).to_contain_text(re.compile(r"lasted \d"))
    expect(events(page, "Node n2 has started").filter(has_text="killed")).to_have_count(1)
    expect(stalled).to_contain_text(re.compile(r"billing.*orders.*message 1\b", re.I))

    stalled.get_by_role("link", name="billing").click()
    expect(page.locator("h1")).to_have_text("billing")
    expect(stalled).to_be_visible()
    press(page, "1h" if outage_seconds else "5m")
    expect(chart(page, "Backlog").locator(".plot-mark:is(.bad, .warn)").first).to_be_attached()
    peak = re.compile(r"Lag: at most 4[01], at ([^.]+)")
    expect(chart(page, "Backlog")).to_have_attribute("aria-description", peak)
    assert datetime.fromisoformat(peak.match(chart(page, "Backlog").get_attribute("aria-description"))[1]).timestamp() <= restarted


def test_user_sees_the_past_of_a_node_that_is_down_and_one_line_for_a_change(make_server, visit):
    nodes = Nodes(make_server, config=f'web {{ listen: "127.0.0.1:-1" }}\n{USERS}\nhistory {{ interval: "200ms" }}').start()
    site = Site(nodes[0])
    site.api("POST", "stations", {"name": "orders", "partitions": 4, "replicas": 3})
    until(lambda: sum(map(bool, site.api("GET", "history?since=1m&node=n2")["series"][0]["figures"]["memory_bytes"])) > 10, "figures of n2", pause=0.2)
    nodes["n2"].kill()

    page = visit(site, "/nodes/n2?range=5m")
    page.allowed.append("503|504")
    expect(page.get_by_role("main")).to_contain_text("come from a copy on another node")
    expect(chart(page, "Memory")).to_have_attribute("aria-description", re.compile("Used: at most [1-9]"))
    expect(events(page, "Node n2 has started")).to_be_visible()
    check_accessibility(page)

    page.goto(f"{site.base}#/history?range=5m")
    expect(chart(page, "Memory")).to_have_attribute("aria-description", re.compile("n2: at most [1-9]"))
    expect(events(page, "Create station orders")).to_have_text([re.compile(r"\(partitions 1-4\), by root")])


@pytest.mark.bulk
def test_chart_shows_gaps_events_and_missing_nodes_and_keeps_its_range_in_the_url(demo, visit):
    start = 1_700_000_000_000
    figures = {"lag": [5] * 20 + [None] * 20 + [7] * 20, "partitions": [1] * 3 + [2] * 7 + [1] * 10 + [None] * 20 + [2] * 20}
    report = {"enabled": True, "start_ms": start, "step_ms": 60_000, "count": 60, "missing": ["n7"], "omitted": 0,
              "series": [{"kind": "station", "name": "orders", "figures": figures}]}
    event = {"time": "2023-11-14T22:43:20Z", "time_ms": start + 1_800_000, "kind": "of_a_later_version", "severity": "critical", "text": MARKUP}
    page = visit(demo, None)
    page.route("**/v1/history?*", lambda route: route.fulfill(json=report))
    page.route("**/v1/history/events?*", lambda route: route.fulfill(json={"events": [event], "missing": ["n8"]}))
    page.goto(f"{demo.base}#/stations/orders?range=nonsense&until=never")
    expect(page.get_by_role("button", name="1h", exact=True)).to_have_attribute("aria-pressed", "true")
    expect_text_only(page, "The history of n7, n8 is missing", MARKUP, "some partitions were not measured")

    lag = chart(page, "Lag")
    value = page.locator(".chart").filter(has=lag).locator(".legend strong")
    assert [lag.locator(part).get_attribute("d").count("M") for part in (".line", ".shade")] == [2, 13]
    expect(value).to_have_text("7")
    lag.press("Home")
    expect(value).to_have_text("5")
    lag.hover()
    expect(value).to_have_text("–")
    expect(lag.locator(".plot-events")).to_contain_text(MARKUP)

    box = lag.bounding_box()
    page.mouse.down()
    page.mouse.move(box["x"] + box["width"] + 5, box["y"] + 20)
    page.mouse.up()
    expect(page).to_have_url(re.compile(r"range=(29|30)m\w*&until=2023-11-14T23%3A13%3A20Z"))
    with page.expect_request(re.compile(r"/history\?station=orders&since=2023-11-14T17%3A13%3A20Z&until=2023-11-14T23%3A13%3A20Z")):
        press(page, "6h")
    press(page, "Now")
    expect(page).to_have_url(re.compile(r"orders\?range=6h$"))
    page.goto(f"{demo.base}#/history")  # the total of the account
    expect(page.locator("h1")).to_have_text("History")
    expect(settled(page).get_by_role("main")).to_contain_text("some partitions were not measured")

    # When all nodes answer, fewer partitions at the beginning mean that the others were added later.
    report["missing"] = []
    page.goto(f"{demo.base}#/stations/orders")
    page.reload()
    expect(lag.locator(".shade")).to_have_attribute("d", re.compile(r"^(M[^M]*){10}$"))


@pytest.mark.bulk
def test_pages_show_the_history_of_their_object_within_the_rights_of_the_user(make_site, visit):
    site = make_site(config='server_name: alone, history { interval: "1s" }')
    for name in ("orders", "salaries"):
        site.cli("station", "add", name)
    site.cli("flow", "add", "copy", "--from", "orders", "--to", "salaries")
    site.cli("user", "add", "reader", "--read", "orders", input=PASSWORD)
    site.cli("user", "add", "writer", "--write", "orders", input=PASSWORD)
    produce(site, "orders", "abc")
    wait_for_figure(site, "station=salaries", "messages", 3)
    page = visit(site, None)
    for route, title, text in [("/stations/orders", "Retained messages", "Kept: at most 3,"), ("/flows/copy", "Throughput", "Read: at most"),
                               ("/nodes/alone", "Memory", "Used: at most [1-9]"), ("/history", "Used disk", "alone: at most [1-9]")]:
        page.goto(f"{site.base}#{route}?range=5m")
        expect(chart(page, title)).to_have_attribute("aria-description", re.compile(text))
        check_accessibility(page)
    page.get_by_role("searchbox", name="Station").fill("salaries")
    expect(events(page, "Node started")).to_have_count(0)
    assert "salaries" in run_shown(site, page.get_by_role("main"))

    for user in ("reader", "writer"):
        page = visit(site, None, user=user, narrow=True)
        for route, title in {"/history": "History", "/": "Overview", "/stations/orders": "orders", "/nodes/alone": "alone"}.items():
            page.goto(f"{site.base}#{route}")
            expect(page.locator("h1")).to_have_text(title)
            assert "salaries" not in settled(page).get_by_role("main").text_content()
            assert page.evaluate("document.documentElement.scrollWidth - innerWidth") <= 0, route


@pytest.mark.bulk
def test_system_account_sees_the_charts_of_nodes_and_a_tenant_its_own(make_server, visit):
    site = Site(make_server(config=ACCOUNTS, jetstream=True))
    for user, shown, hidden in [("operator", "Memory", "Lag"), ("root", "Lag", "Memory")]:
        page = visit(site, "/history", user=user)
        expect(chart(page, shown)).to_be_visible()
        expect(chart(settled(page), hidden)).to_have_count(0)


@pytest.mark.bulk
def test_overview_measures_by_itself_when_history_is_off(make_site, visit):
    site = make_site(config="history { enabled: false }")
    site.cli("station", "add", "orders", "--group", "billing")
    produce(site, "orders", "abc")
    page = visit(site)
    expect(chart(page, "Lag")).to_have_attribute("aria-description", re.compile("at most 3,"))
    page.get_by_role("link", name="History").click()
    expect(page.locator("h1")).to_have_text("History")
    expect(page.get_by_role("main")).to_contain_text("This server keeps no history")
