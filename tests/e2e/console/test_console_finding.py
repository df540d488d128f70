# SPDX-License-Identifier: Apache-2.0
"""Finding things in the console: the quick jump, long chains on the map, the system's overview, and one stuck message."""
import json
import socket

import pytest
from playwright.sync_api import expect

from console_site import check_accessibility, settled
from shop import PASSWORD
from steps import fill, press, produce, rows, submit, take
from support.cli_run import good, thebes
from support.harness import until


def test_quick_jump_finds_objects_of_other_kinds_than_stations(demo, visit, tmp_path):
    page = visit(demo, "/stations")
    settled(page).keyboard.press("Control+k")
    for name, kind in {"carts": "Bucket", "invoices": "Object store", "analyst": "User", "order": "Schema", "ledger": "Group of payments"}.items():
        page.get_by_role("combobox", name="Object or page").fill(name)
        expect(page.get_by_role("listbox")).to_contain_text(name + kind)
    expect(page.get_by_role("combobox", name="Object or page")).to_have_css("box-shadow", "none")
    page.screenshot(path=tmp_path / "jump.png")
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", level=1)).to_have_text("ledger")


@pytest.mark.bulk
def test_map_fits_a_long_chain_with_whole_labels(make_site, visit, tmp_path):
    site = make_site(users=False)
    names = [f"orders-of-the-european-warehouses-step-{n}" for n in range(6)]
    for name in names:
        site.api("POST", "stations", {"name": name, "groups": ["audit"]})
    for n in range(5):
        site.cli("flow", "add", f"enrich-with-customer-details-{n}", "--from", names[n], "--to", names[n + 1])
    page = visit(site, "/map")
    expect(page.locator(".tree-title", has_text="enrich")).to_have_text([f"enrich-with-customer-details-{n}" for n in range(5)])
    page.screenshot(path=tmp_path / "map.png")
    assert page.locator(".canvas, .tree-box, .tree-text > span").evaluate_all("(all) => all.every((each) => each.scrollWidth <= each.clientWidth)")
    check_accessibility(page)
    page.keyboard.press("Control+k")
    page.get_by_role("combobox", name="Object or page").fill("details-3")
    expect(page.get_by_role("listbox")).to_contain_text("details-3Flow")


@pytest.mark.bulk
def test_system_account_lands_on_all_accounts_and_the_settings(make_site, visit, tmp_path):
    site = make_site(users=False, config=f'accounts {{ SYS {{ users: [{{ user: root, password: "{PASSWORD}" }}] }}, shop {{}} }}\nsystem_account: SYS')
    site.has_users = True
    page = visit(site, "/")
    expect(rows(page, "Accounts")).to_contain_text(["SYS", "shop"])
    page.get_by_label("Search settings").fill("system_account")
    expect(rows(page, "Settings")).to_have_text(["system_accountSYS"])
    page.screenshot(path=tmp_path / "system.png")
    check_accessibility(page)
    page.keyboard.press("Control+k")
    page.get_by_role("combobox", name="Object or page").fill("shop")
    expect(page.get_by_role("listbox")).to_contain_text("shopAccount")


@pytest.mark.bulk
def test_system_account_sees_the_findings_and_clients_of_each_account(make_site, visit, tmp_path):
    tenants = " ".join(f"{name} {{ jetstream: enabled, users: [{{ user: {name}, password: p }}] }}," for name in ("east", "west"))
    site = make_site(users=False, config=f'accounts {{ {tenants} SYS {{ users: [{{ user: root, password: "{PASSWORD}" }}] }} }}\nsystem_account: SYS')
    site.has_users = True
    for name in ("east", "west"):
        for words in (("station", "add", "jobs"), ("group", "add", "jobs", "g", "--ack-wait", "100ms", "--retry-delay", ""),
                      ("produce", "jobs", "poison")):
            good(thebes(*words, "--server", site.server.url(name, "p"), "--timeout", "50s"))
    address = ("127.0.0.1", site.server.port)
    with socket.create_connection(address) as east, socket.create_connection(address) as west:
        for name, member in ((b"east", east), (b"west", west)):  # each takes three deliveries, and acknowledges none
            member.sendall(b'CONNECT {"user": "%s", "pass": "p"}\r\nSUB in 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.jobs$1.g in 1\r\n3\r\n' % name)
        until(lambda: sum(f["check"] == "group_stuck" for f in site.api("GET", "doctor")["findings"]) == 2, "both findings", pause=0.1)
        page = visit(site, "/system")
        expect(page.locator(".node-row")).to_contain_text("2 clients")
    for name in ("east", "west"):
        expect(page.locator(".doctor-row", has_text=f"Account {name}").get_by_role("link")).to_have_attribute("href", "#/cluster")
    page.screenshot(path=tmp_path / "findings.png")
    page.evaluate("location.hash = '/cluster'")
    expect(page.get_by_role("heading", name="account west")).to_be_visible()
    page.screenshot(path=tmp_path / "cluster.png")


@pytest.mark.bulk
def test_message_of_a_flow_is_given_up(make_site, visit, tmp_path):
    site = make_site(users=False)
    site.api("POST", "stations", {"name": "jobs"})
    site.api("POST", "stations", {"name": "gone"})
    site.cli("flow", "add", "copy", "--from", "jobs", "--to", "gone")
    site.api("DELETE", "stations/gone?accept_loss=true")
    produce(site, "jobs", ["{}"])
    page = visit(site, "/stations/jobs/messages?partition=1&seq=1")
    press(page, "Give up")
    page.screenshot(path=tmp_path / "flow.png")
    submit(page, "Give up")
    until(lambda: "flow~copy" in site.cli("dls", "ls", "jobs"), "the dead letter")


@pytest.mark.bulk
def test_messages_are_given_up_and_then_found_by_a_condition(make_site, visit, tmp_path):
    site = make_site(users=False)
    site.api("POST", "stations", {"name": "jobs"})
    site.cli("group", "add", "jobs", "g", "--ack-wait", "1h")
    produce(site, "jobs", [json.dumps({"n": n}) for n in (1, 2, 3)])
    take(site, "jobs", "g", 3)
    site.api("POST", "stations/jobs/groups/g/give-up", {"message": "1"})
    page = visit(site, "/stations/jobs/messages?partition=1&seq=2")
    expect(page.get_by_text("Not acknowledged by")).to_be_visible()
    page.screenshot(path=tmp_path / "message.png")
    press(page, "Give up")
    submit(page, "Give up", {"Reason": "bad"}, "thebes group give-up jobs g 1:2 --reason bad")

    page.evaluate("location.hash = '/stations/jobs/dead-letters'")
    expect(rows(page, "Dead letters")).to_have_count(2)
    expect(page.get_by_text("Given up", exact=True)).to_have_count(0)  # no other cause has the name of this action
    fill(page, {"Condition": "payload.n = 2", "Since": "24h"})
    press(page, "Search")
    expect(rows(page, "Dead letters")).to_have_count(1)
    page.screenshot(path=tmp_path / "letters.png")
    press(page, "Resend all matching")
    submit(page, "Resend")
    assert ["resent" in letter for letter in site.api("GET", "stations/jobs/dead-letters")["dead_letters"]] == [False, True]

    site.cli("station", "set", "jobs", "--dead-letters", "off", "-y")
    page.evaluate("location.hash = '/stations/jobs/groups/g'")
    press(rows(page, "Unacknowledged messages"), "Give up")
    expect(page.get_by_role("dialog")).to_contain_text("keeps no dead letters")
    page.screenshot(path=tmp_path / "group.png")
    submit(page, "Give up for good", command="thebes group give-up jobs g 1:3 --accept-loss")
    assert site.api("GET", "stations/jobs/groups/g")["unacknowledged"] == 0
