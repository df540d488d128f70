# SPDX-License-Identifier: Apache-2.0
"""The console's pages for flows."""
import pytest
from playwright.sync_api import expect

from connectors.connector_tools import PASSWORD, Redis
from connectors.http_tools import KeepingReceiver
from console_site import check_accessibility, settled
from steps import MARKUP, choose, expect_text_only, fill, press, rows, submit
from support.harness import free_port


@pytest.mark.bulk
def test_flow_is_previewed_created_shown_on_the_map_and_removed(make_site, visit):
    site = make_site(users=False)
    for name in ("orders", "big"):
        site.api("POST", "stations", {"name": name})
    for total in (50, 150):
        site.api("POST", "stations/orders/messages", {"total": total, "note": MARKUP})
    page = visit(site, "/new-flow")
    page.allowed.append("400")
    page.get_by_text("Examples of expressions").click()
    expect(page.get_by_text("lookup('customers'")).to_be_visible()
    fill(page, {"Name": "large", "From": "orders", "Where": "payload.total >", "To": "big"})
    press(page, "Preview")
    expect(page.get_by_role("main")).to_contain_text("column 16")
    fill(page, {"Where": "payload.total > 100"})
    press(page, "Preview")
    expect(rows(page, "Preview")).to_contain_text(["Skipped", "Match"])
    expect(page.get_by_role("main")).to_contain_text("thebes flow add large --from orders --where 'payload.total > 100' --to big")
    expect_text_only(page, MARKUP)
    press(page, "Create")
    expect(page.get_by_role("main")).to_contain_text("2 in all, 1 unmatched")
    check_accessibility(settled(page))
    press(page, "Pause")
    submit(page, "Pause", command="thebes flow pause large")

    page.evaluate("location.hash = '/map'")
    # The name is not enough: the previous page has it too, and so has the flow's group until the map knows the flows.
    link = page.get_by_role("region", name="Map of stations and groups").locator("a[href='#/flows/large']")
    expect(link).to_contain_text("Paused")
    link.click()
    choose(page, "More actions", "Remove")
    page.allowed.append("404")
    submit(page, "Remove", command="thebes flow rm large")
    expect(page.get_by_role("main")).to_contain_text("No flows yet")


@pytest.mark.bulk
def test_what_waits_after_a_restore_is_shown_and_a_flow_is_resumed(make_site, visit, tmp_path):
    site = make_site(users=False)
    for name in ("orders", "big"):
        site.api("POST", "stations", {"name": name})
    site.cli("flow", "add", "f", "--from", "orders", "--to", "big")
    site.cli("connector", "add", "hook", f"http://127.0.0.1:{free_port()}/in")
    site.cli("backup", tmp_path / "backup")
    site.cli("station", "rm", "big", "-y")
    site.cli("connector", "rm", "hook", "-y")
    site.cli("restore", tmp_path / "backup")
    page = visit(site, "/flows/f")
    expect(page.get_by_role("main")).to_contain_text("Station big was restored")
    press(page, "Resume")
    submit(page, "Resume", command="thebes flow resume f --accept-loss")
    expect(page.get_by_role("main")).not_to_contain_text("The flow waits")
    page.evaluate("location.hash = '/connectors'")
    expect(page.get_by_role("main")).to_contain_text("thebes connector set hook URL --secret-file FILE")


@pytest.mark.bulk
def test_the_map_draws_a_flow_from_a_connector_without_its_inbox(make_site, visit):
    site = make_site(users=False)
    site.api("POST", "stations", {"name": "orders"})
    site.cli("connector", "add", "cache", f"redis://127.0.0.1:{free_port()}")
    site.cli("flow", "add", "load", "--from", "cache:in", "--to", "orders")
    chart = visit(site, "/map").get_by_role("region", name="Map of stations and groups")
    expect(chart.locator("a")).to_contain_text(["cache:in", "load", "orders"])
    expect(chart).not_to_contain_text("flow~")


@pytest.mark.bulk
def test_aggregate_is_previewed_created_and_changed(make_site, visit):
    site = make_site(users=False)
    for name in ("orders", "sales"):
        site.api("POST", "stations", {"name": name})
    for shop, total in (("north", 50), ("north", 150), (MARKUP, 1)):
        site.api("POST", "stations/orders/messages", {"shop": shop, "total": total})
    page = visit(site, "/new-flow")
    main = page.get_by_role("main")
    page.get_by_label("Writes").select_option("aggregates")
    fill(page, {"Name": "sums", "From": "orders", "Select": "total = sum(payload.total)", "Group by": "payload.shop", "Window": "none", "To": "sales"})
    press(page, "Preview")
    expect(rows(page, "Results")).to_contain_text(['{"key":"north","total":200}', '"total":1'])
    expect(main).to_contain_text("--window none --to sales --group-by payload.shop --select 'total = sum(payload.total)'")
    expect_text_only(page, MARKUP)
    check_accessibility(settled(page))
    press(page, "Create")
    expect(main).to_contain_text("Open keys2, in")
    check_accessibility(settled(page))

    page.get_by_role("link", name="Edit").click()
    page.allowed.append("400")
    fill(page, {"Window": "1h"})
    press(page, "Save")
    expect(main).to_contain_text("a change of window needs a start")
    fill(page, {"Window": "none", "Having": "payload.total > 1"})
    expect(main).to_contain_text("thebes flow set sums --having 'payload.total > 1'")
    press(page, "Save")
    expect(main).to_contain_text("None: running totals")


@pytest.mark.bulk
def test_source_outside_shows_its_gaps(make_site, visit, tmp_path):
    site = make_site(users=False, config="max_payload: 10000")
    with Redis(tmp_path) as redis:
        redis.add("in", ["x" * 20000, 1])
        site.api("POST", "stations", {"name": "out"})
        site.cli("connector", "add", "cache", redis.url, "--secret-file", "-", input=PASSWORD)
        site.cli("flow", "add", "f", "--from", "cache:in?oversize=skip", "--to", "out")
        page = visit(site, "/flows/f")
        expect(page.get_by_role("main")).to_contain_text("a message has more than 10000 bytes")
        expect(page.get_by_role("main")).to_contain_text("1 message missed")
        expect(rows(page, "Sources outside")).to_contain_text(["cache:in?oversize=skip"])
        check_accessibility(settled(page))

        flow = site.api("GET", "flows/f")
        del flow["sources"][0]["gaps"][0]["count"]
        page.route("**/v1/flows/f", lambda route: route.fulfill(json=flow))
        expect(page.get_by_role("main")).to_contain_text("An unknown number of messages missed")


@pytest.mark.bulk
def test_flow_calls_a_service_and_the_journey_passes_an_application(make_site, visit):
    site = make_site(users=False)
    for name in ("orders", "scored", "invoices"):
        site.api("POST", "stations", {"name": name})
    site.api("POST", "stations/orders/messages", {"total": 50})
    with KeepingReceiver() as service:
        service.answer = lambda request: b'HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n"low"'
        site.cli("connector", "add", "risk", service.url)
        site.cli("flow", "add", "score", "--from", "orders", "--call", "risk:score", "--to", "scored")
        page = visit(site, "/flows/score/edit")
        fill(page, {"Answer into": "payload.risk", "Parallel calls": "4"})
        press(page, "Preview")
        expect(rows(page, "Preview")).to_contain_text(['"risk":"low"'])
        expect(page.get_by_role("main")).to_contain_text("thebes flow set score --into payload.risk --parallel 4")
        press(page, "Save")
        expect(page.get_by_role("main")).to_contain_text("of which 0 failed")
        site.cli("consume", "scored", "--follow", "-n", "1")
    site.cli("produce", "invoices", "{}", "-H", "Thebes-Cause: scored:1")
    page.evaluate("location.hash = '/stations/orders/messages/1/journey'")
    expect(page.get_by_role("link", name="By an application")).to_contain_text("invoices")
