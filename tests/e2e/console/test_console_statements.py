# SPDX-License-Identifier: Apache-2.0
"""The console reports only what it knows, and its Create changes nothing that exists."""
from collections.abc import Callable

import pytest
from playwright.sync_api import Page, expect

from console_site import PASSWORD, Site
from steps import choose, fill, press, rows, submit, tile
from support.harness import Server
from support.replicas import Nodes

type MakeSite = Callable[..., Site]
type Visit = Callable[..., Page]

USERS = f"""web {{ listen: "127.0.0.1:-1" }}
    accounts {{ SYS {{ }}, SHOP {{ jetstream: enabled, users: [
        {{ user: root, password: "{PASSWORD}" }}
        {{ user: reader, password: "{PASSWORD}", permissions: {{ read_stations: orders }} }} ] }} }}
    system_account: SYS"""


def test_create_refuses_an_existing_name(make_site: MakeSite, visit: Visit) -> None:
    site = make_site(users=False)
    site.cli("station", "add", "orders", "--group", "billing")
    site.cli("queue", "add", "mails")
    site.cli("schedule", "add", "mails", "report", "--cron", "@yearly")
    site.cli("kv", "add", "settings")
    site.api("POST", "schemas/order/versions", {"schema_type": "json", "content": "{}"})
    page = visit(site)
    page.allowed.append("409")
    for route, button, fields, noun in (("/stations", "Create station", {"Name": "orders", "Partitions": "3"}, "station orders"),
                                        ("/queues", "Create queue", {"Name": "mails"}, "queue mails"),
                                        ("/groups", "New group", {"Station": "orders", "Name": "billing"}, "group billing"),
                                        ("/buckets", "New bucket", {"Name": "settings"}, "bucket settings")):
        page.goto(f"{site.base}#{route}")
        page.get_by_role("button", name=button).first.click()
        dialog = page.get_by_role("dialog")
        fill(dialog, fields)
        press(dialog, "Create")
        expect(dialog.get_by_role("alert")).to_contain_text(f"The {noun} exists already.")
        press(dialog, "Cancel")
    assert len(site.api("GET", "stations/orders")["partitions"]) == 1

    page.goto(f"{site.base}#/queues/mails/schedules")
    press(page, "Add recurring job…")
    fill(dialog, {"Name": "report", "Times": "@daily"})
    press(dialog, "Add job")
    expect(dialog.get_by_role("alert")).to_contain_text("The recurring job report exists already.")
    press(dialog, "Cancel")
    assert site.api("GET", "stations/mails/schedules?recurring=true")["schedules"][0]["schedule"] == "@yearly"

    page.goto(f"{site.base}#/new-schema")
    fill(page, {"Name": "order"})
    press(page, "Create")
    expect(page.get_by_role("main")).to_contain_text("The schema order exists already.")


def test_alert_keeps_hidden_settings_and_reports_a_blind_trigger_as_such(make_site: MakeSite, visit: Visit) -> None:
    site = make_site(users=False, config=USERS.partition("\n")[2] + '\noutbound_allow: ["127.0.0.1"]')
    site.has_users = True
    hook = {"target": "webhook", "url": f"{site.base}hook"}
    site.api("PUT", "alerts/backlog", {"triggers": ["lag", "disk"], "quiet": "1h", **hook})
    before = site.api("GET", "alerts/backlog")["fields"]
    page = visit(site, "/alerts")
    expect(page.locator(".alert-card")).to_contain_text("This alert has a problem")
    choose(page, "Actions for backlog", "Change")
    submit(page, "Save", {"Backlog (messages)": "5"}, "thebes alert add backlog --replace --on lag,disk --lag 5 --quiet 1h")
    assert site.api("GET", "alerts/backlog")["fields"] == before | {"lag": 5}


@pytest.mark.bulk
def test_cluster_and_overview_report_what_lost_nodes_put_at_risk(make_server: Callable[..., Server], visit: Visit) -> None:
    nodes = Nodes(make_server, config=USERS).start()
    site = Site(nodes[0])
    site.api("POST", "stations", {"name": "orders"})
    page = visit(site, "/cluster", user="reader")
    page.allowed.append("503|504")
    main = page.get_by_role("main")
    expect(page.get_by_role("list", name="Nodes").locator(".badge")).to_have_text(["Up"] * 3)
    for falsehood in ("undefined", "no leader", "Learner"):
        expect(main).not_to_contain_text(falsehood)

    page.goto(f"{site.base}#/")
    expect(main).to_contain_text("No messages yet")
    nodes[2].kill()
    expect(main).to_contain_text("because n2 is down: it stops if 1 more fails")
    expect(main.locator(".badge.warn")).to_have_text("Degraded")

    nodes[1].kill()
    expect(main.locator(".badge.bad")).to_have_text("No majority")
    expect(main).to_contain_text("Station orders has no leader")
    expect(tile(page, "Lag")).not_to_have_text("0")
    for falsehood in ("No stations", "Nothing has failed", "No group is behind"):
        expect(main).not_to_contain_text(falsehood)


def test_a_majority_is_one_of_the_voters(demo: Site, visit: Visit) -> None:
    # A letter is a node: a voter, a learner, or unknown to the user. A capital one is online.
    cases = {"VVvl": False, "VvvL": True, "VVVvvlll": False, "VVvvvLLL": True,
             "Uuu": True, "UUuu": False, "UUuuu": True, "UUUuuu": False, "U": False, "": False}
    found = visit(demo, "/tags").evaluate("""async (cases) => {
        const { lacksMajority } = await import("./lib/health.js");
        const node = (letter) => ({ online: letter < "a", voter: { v: true, l: false }[letter.toLowerCase()] });
        return cases.map((letters) => lacksMajority({ nodes: [...letters].map(node) }));
    }""", list(cases))
    assert dict(zip(cases, found, strict=True)) == cases


def test_flow_preview_explains_each_outcome_and_ends_with_an_edit(make_site: MakeSite, visit: Visit) -> None:
    site = make_site(users=False)
    for name in ("orders", "big"):
        site.api("POST", "stations", {"name": name})
    site.api("POST", "schemas/order/versions", {"schema_type": "json", "content": '{"required": ["item"]}'})
    site.api("PUT", "stations/big/schema", {"schema": "order"})
    for payload in ({"total": 5}, b"text", {"total": 150}, {"total": 150, "item": "lamp"}):
        site.api("POST", "stations/orders/messages", payload)
    page = visit(site, "/new-flow")
    fill(page, {"From": "orders", "Where": "payload.total > 100", "To": "big", "Set": "header['Size'] = 'big'"})
    press(page, "Preview")
    expect(rows(page, "Preview")).to_contain_text(
        ["does not match the condition", "is not JSON", "does not match the schema order", "Sets Size: big"])
    fill(page, {"Where": "payload.total > 1"})
    expect(rows(page, "Preview")).to_have_count(0)


def test_apply_withdraws_its_verdict_after_an_edit(make_site: MakeSite, visit: Visit) -> None:
    site = make_site(users=False)
    site.cli("station", "add", "orders", "--max-age", "1h")
    page = visit(site, "/apply")
    fill(page, {"File": "stations:\n  orders: {max_age: 1h}\n"})
    press(page, "Show the changes")
    expect(page.locator(".results")).to_contain_text("The server matches the file")
    fill(page, {"File": "stations:\n  orders: {max_age: 2h}\n"})
    expect(page.locator(".results")).to_be_empty()


def test_produce_reports_a_delay_a_duplicate_and_a_lost_reply(make_site: MakeSite, visit: Visit) -> None:
    site = make_site(users=False)
    site.cli("station", "add", "orders")
    site.cli("produce", "orders", "first", "--id", "a")
    page = visit(site, "/stations/orders")
    press(page, "Produce")
    submit(page, "Produce", {"Payload": "again", "Id": "a"})
    expect(page.locator(".toast.warn")).to_contain_text("Not stored: it is a duplicate")
    press(page, "Produce")
    page.get_by_text("More settings").click()
    submit(page, "Produce", {"Payload": "later", "Delay": "1h"})
    expect(page.locator(".toast.good")).to_contain_text("listed under Scheduled")

    page.allowed.append("net::ERR_")
    page.route("**/orders/messages", lambda route: (route.fetch(), route.abort()))
    press(page, "Produce")
    press(page.get_by_role("dialog"), "Produce")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("it may have carried out the request")
    assert site.api("GET", "stations/orders")["messages"] == 2


def test_live_view_that_begins_in_an_outage_connects_afterwards(make_site: MakeSite, visit: Visit) -> None:
    site = make_site(users=False)
    site.cli("station", "add", "orders")
    page = visit(site, "/stations/orders/messages")
    page.allowed.append("net::ERR_|503")
    expect(page.get_by_role("main")).to_contain_text("No messages")
    site.server.kill()
    press(page, "Follow live")
    expect(page.get_by_role("button", name="Try again").first).to_be_visible()
    site.server.start()
    expect(page.get_by_text("Live", exact=True)).to_be_visible()


def test_the_overview_of_a_producer_does_not_vouch_for_groups(make_site: MakeSite, visit: Visit) -> None:
    site = make_site()
    site.cli("queue", "add", "mails")
    site.cli("job", "add", "mails", "waiting")
    site.cli("user", "add", "producer", "--write", "mails", input=PASSWORD)
    page = visit(site, user="producer")
    expect(page.get_by_text("No group that you may see is behind")).to_be_visible()
    expect(page.locator(".tile", has_text="Of the groups that you may see").locator(".tile-value")).not_to_have_text("0")
    expect(page.get_by_text("Nothing has failed")).to_have_count(0)

    page.goto(f"{site.base}#/queues/mails")
    expect(page.get_by_role("main")).to_contain_text("Unknown: you lack the permission to see a pause")
