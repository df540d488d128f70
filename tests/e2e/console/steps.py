# SPDX-License-Identifier: Apache-2.0
"""Steps of a user that the tests of several pages share."""
from playwright.sync_api import expect

from console_site import run_shown

MARKUP = "<img src=x onerror=alert(1)><script>alert(2)</script>"
MARKUP_NAME = "<img/src=x/onerror=alert(1)>"


def press(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def choose(page, menu, item):
    press(page, menu)
    press(page.locator(".menu:popover-open"), item)


def fill(scope, fields):
    """Sets the fields of a form by their labels: True ticks a box, and a list chooses an option or a file."""
    for label, value in fields.items():
        control = scope.get_by_label(label, exact=True)
        if isinstance(value, bool):
            control.set_checked(value)
        elif isinstance(value, dict):
            control.set_input_files(value)
        elif isinstance(value, list):
            control.select_option(value)
        else:
            control.fill(value)


def submit(page, name, fields=None, command=None):
    """Fills in the open dialog, checks the command that it shows, and waits until its action is done."""
    dialog = page.get_by_role("dialog").element_handle()
    fill(page.get_by_role("dialog"), fields or {})
    if command:
        expect(page.get_by_role("dialog").locator(".command code")).to_have_text(command)
    press(page.get_by_role("dialog"), name)
    dialog.wait_for_element_state("hidden")


def run_instead(site, page, fields, part):
    """Fills in the open dialog, runs the command that it shows once that contains `part`, and cancels the dialog."""
    dialog = page.get_by_role("dialog")
    fill(dialog, fields)
    expect(dialog.locator(".command code")).to_contain_text(part)
    run_shown(site, dialog)
    press(dialog, "Cancel")
    expect(dialog).to_have_count(0)


def rows(page, table):
    return page.get_by_role("table", name=table, exact=True).locator("tbody tr")


def tile(page, label):
    return page.locator(".tile").filter(has=page.get_by_text(label, exact=True)).locator(".tile-value")


def expect_text_only(page, *texts):
    for text in texts:
        expect(page.get_by_role("main")).to_contain_text(text)
    assert page.locator("main img, main script").count() == 0


def produce(site, station, payloads, **members):
    site.api("POST", f"stations/{station}/messages/batch", {"messages": [{"payload": payload, **members} for payload in payloads]})


def take(site, station, group, count):
    """Consumes `count` messages without acknowledging them."""
    messages = []
    while len(messages) < count:
        messages += site.api("POST", f"stations/{station}/groups/{group}/consume", {"limit": count - len(messages), "wait": "20s"})["messages"]
    return messages


def answer(site, station, group, verb, messages, **members):
    site.api("POST", f"stations/{station}/groups/{group}/{verb}", {"handles": [message["handle"] for message in messages], **members})
