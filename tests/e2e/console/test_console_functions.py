# SPDX-License-Identifier: Apache-2.0
"""The console's pages for functions."""
import pytest
from playwright.sync_api import expect

from console_site import check_accessibility, settled
from steps import MARKUP, choose, expect_text_only, fill, press, rows, submit


@pytest.mark.bulk
def test_function_is_written_tried_changed_and_removed(make_site, visit):
    site = make_site(users=False, config="functions { enabled: true, timeout: 60s }, require_landlock: false")
    page = visit(site, "/new-function")
    page.allowed.append("400")
    fill(page, {"Name": "shout", "Source": "def handler(payload, headers, inputs):\n    return payload +"})
    press(page, "Create")
    expect(page.locator(".editor-numbers mark")).to_have_text("2")
    fill(page, {"Source": "def handler(payload, headers, inputs):\n    print(inputs['to'])\n    return payload", "Payload": MARKUP, "Inputs": "to=a=b"})
    press(page, "Run")
    expect(page.get_by_label("Printed lines", exact=True)).to_have_text("a=b")
    expect_text_only(page, MARKUP)
    press(page, "Create")
    expect(rows(page, "Versions")).to_have_count(1)
    second = visit(site, "/new-function")
    second.allowed.append("409")
    fill(second, {"Name": "shout"})
    press(second, "Create")
    expect(second.get_by_role("main")).to_contain_text("The function shout exists already.")

    site.api("POST", "functions/shout/versions", {"language": "python", "source": "handler = lambda *_: 1 / 0", "activate": False})
    rows(page, "Versions").get_by_role("link", name="Version 2").click()
    check_accessibility(settled(page))
    press(page, "Activate")
    submit(page, "Activate", command="thebes function activate shout 2")
    page.get_by_role("link", name="Try it").click()
    press(page, "Run")
    expect(page.get_by_role("main")).to_contain_text("ZeroDivisionError")
    choose(page, "More actions", "Remove function")
    page.allowed.append("404")
    submit(page, "Remove", command="thebes function rm shout")
    expect(page.get_by_role("main")).to_contain_text("No functions yet")
