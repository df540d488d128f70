# SPDX-License-Identifier: Apache-2.0
"""The console's page for stored accounts."""
import pytest
from playwright.sync_api import expect

from console_site import PASSWORD, check_accessibility
from steps import choose, press, rows, submit
from support.cli_run import thebes


@pytest.mark.bulk
def test_account_is_added_changed_given_a_user_and_removed(make_site, visit, tmp_path):
    site = make_site(users=False, config=f'accounts {{ SYS {{ users: [{{ user: root, password: "{PASSWORD}" }}] }} }}\nsystem_account: SYS')
    site.has_users = True
    page = visit(site, "/accounts")
    press(page, "New account")
    submit(page, "Create", {"Name": "acme", "Bytes on disk": "1GiB", "Streams": "5"}, "thebes account add acme --max-store 1GiB --max-streams 5")
    expect(rows(page, "Accounts")).to_contain_text(["acme"])
    check_accessibility(page)
    choose(page, "Actions for acme", "Change the limits")
    page.screenshot(path=tmp_path / "accounts.png")
    submit(page, "Save", {"Streams": ""}, "thebes account set acme --jetstream on --max-store 1GiB --unlimited max-streams")
    assert site.api("GET", "accounts/acme")["fields"] == {"jetstream": True, "max_store": 2**30}
    choose(page, "Actions for acme", "Add a management user")
    submit(page, "Create", {"Name": "ann", "Password": PASSWORD, "Repeat the password": PASSWORD}, "thebes user add ann --account acme --management")
    assert thebes("user", "ls", "--server", site.server.url("ann", PASSWORD))[0] == 0
    assert thebes("station", "add", "logs", "--server", site.server.url("ann", PASSWORD))[0] == 0
    choose(page, "Actions for acme", "Remove")
    submit(page, "Remove", command="thebes account rm acme --yes")
    expect(page.get_by_text("No stored accounts yet")).to_be_visible()
    expect(page.get_by_text("The removed account acme still has streams")).to_be_visible()
    check_accessibility(page)
    press(page, "Revive acme")
    submit(page, "Revive", command="thebes account add acme --revive")
    expect(rows(page, "Accounts")).to_contain_text(["acme"])
    assert "logs" in thebes("station", "ls", "--server", site.server.url("ann", PASSWORD))[1]
    choose(page, "Actions for acme", "Remove")
    submit(page, "Remove", command="thebes account rm acme --yes")
    press(page, "Purge acme")
    submit(page, "Purge", {"Type acme to confirm": "acme"}, command="thebes account purge acme --yes")
    expect(page.get_by_text("The removed account acme still has streams")).to_be_hidden()


@pytest.mark.bulk
def test_the_first_account_asks_before_it_closes_the_global_one(make_site, visit):
    site = make_site(users=False, config=f'accounts {{ SYS {{ users: [{{ user: root, password: "{PASSWORD}" }}] }} }}\nsystem_account: SYS')
    assert thebes("station", "add", "orders", "--server", site.server.url())[0] == 0
    site.has_users = True
    page = visit(site, "/accounts")
    page.allowed.append("409")
    press(page, "New account")
    page.get_by_role("dialog").get_by_label("Name").fill("acme")
    press(page.get_by_role("dialog"), "Create")
    question = page.get_by_role("dialog", name="Close the global account?")
    expect(question).to_contain_text("no_auth_user")
    press(question, "Add and close")
    expect(rows(page, "Accounts")).to_contain_text(["acme"])
    assert thebes("station", "ls", "--server", site.server.url())[0] == 1
