# SPDX-License-Identifier: Apache-2.0
"""The page of connectors."""
import pytest
from playwright.sync_api import expect

from steps import choose, press, submit
from support.harness import free_port

pytestmark = [pytest.mark.console, pytest.mark.bulk]


def test_connector_is_added_tested_changed_and_removed(demo, visit):
    url = f"redis://127.0.0.1:{free_port()}"
    page = visit(demo, "/connectors")
    press(page, "New connector")
    submit(page, "Create", {"Name": "cache", "URL": url, "Secret": "geheim-4711"}, f"thebes connector add cache {url} --secret-file secret.txt")
    choose(page, "Actions for cache", "Test")
    expect(page.get_by_text("127.0.0.1, port")).to_be_visible()
    assert "geheim" not in page.content()

    choose(page, "Actions for cache", "Change")
    page.get_by_text("More settings").click()
    submit(page, "Save", {"maxlen": "50"}, f"thebes connector set cache {url} --option maxlen=50")
    stored = demo.api("GET", "connectors/cache")
    assert (stored["fields"]["options"], stored["secrets"]) == ({"maxlen": "50"}, ["secret"])

    choose(page, "Actions for cache", "Remove")
    submit(page, "Remove")
    expect(page.get_by_text("No connectors yet")).to_be_visible()


def test_a_new_flow_shows_the_warnings_of_its_connector(make_site, visit):
    site = make_site()
    site.api("POST", "stations", {"name": "in"})
    site.api("PUT", "connectors/db", {"fields": {"url": f"postgres://shop@127.0.0.1:{free_port()}/shop"}})
    page = visit(site, "/flows")
    page.get_by_text("New flow").first.click()
    for label, text in {"Name": "f", "From": "in", "To": "db:orders"}.items():
        page.get_by_label(label, exact=True).fill(text)
    press(page, "Create")
    expect(page.get_by_role("dialog", name="Warnings of flow f")).to_contain_text("db:orders: ")
    press(page, "Continue")
    expect(page.get_by_role("heading", name="f", exact=True)).to_be_visible()


def test_a_webhook_gets_headers_and_a_copy_offers_a_recopy(make_site, visit):
    site, url = make_site(), f"http://127.0.0.1:{free_port()}"
    page = visit(site, "/connectors")
    press(page, "New connector")
    submit(page, "Create", {"Name": "hook", "URL": url, "Secret": "geheim-4711-geheim", "Headers": "X-Tenant: a:b", "Secret headers": "X-Api-Key: geheim"},
           f"thebes connector add hook {url} --secret-file secret.txt --secret-headers-file secret_headers.txt --header 'X-Tenant: a:b'")
    choose(page, "Actions for hook", "Change")
    submit(page, "Save", {"Headers": ""}, f"thebes connector set hook {url} --header X-Tenant:")
    stored = site.api("GET", "connectors/hook")
    assert "headers" not in stored["fields"] and sorted(stored["secrets"]) == ["secret", "secret_headers"]

    site.api("POST", "stations", {"name": "in"})
    site.api("PUT", "connectors/db", {"fields": {"url": f"postgres://shop@127.0.0.1:{free_port()}/shop"}})
    site.api("POST", "flows/f", {"from": ["db:p"], "to": "in"})
    page = visit(site, "/flows/f")
    page.allowed.append("409")
    choose(page, "More actions", "Copy a table afresh")
    page.get_by_label("Table of the PostgreSQL source").fill("orders")
    expect(page.get_by_role("dialog").locator(".command code")).to_have_text("thebes flow recopy f orders")
    press(page.get_by_role("dialog"), "Copy")
    expect(page.get_by_role("dialog")).to_contain_text("outbound_allow")
