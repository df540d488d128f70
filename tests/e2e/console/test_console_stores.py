# SPDX-License-Identifier: Apache-2.0
"""The console's pages for key-value buckets and object stores."""
from pathlib import Path

from playwright.sync_api import expect

from steps import MARKUP, MARKUP_NAME, choose, expect_text_only, fill, press, rows, submit
from support.harness import until


def test_key_is_put_restored_from_its_history_and_deleted(demo, visit):
    page = visit(demo, "/buckets")
    page.allowed.append("409")
    press(page, "New bucket")
    submit(page, "Create", {"Name": "flags", "Values kept for each key": "5"}, "thebes kv add flags --history 5")
    press(page, "New key")
    submit(page, "Save", {"Key": "shop/eu.banner", "Value": MARKUP})
    detail = page.locator(".detail-pane")
    expect_text_only(page, MARKUP)

    press(detail, "Edit")
    fill(page.get_by_role("dialog"), {"Value": "mine"})
    demo.cli("pub", "$KV.flags.shop/eu.banner", "theirs")
    expect(rows(page, "History")).to_have_count(2)
    press(page.get_by_role("dialog"), "Save")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_be_visible()
    press(page.get_by_role("dialog"), "Cancel")
    assert demo.api("GET", "buckets/flags/keys/shop/eu.banner")["payload"] == "theirs"

    rows(page, "History").get_by_role("link", name="1", exact=True).click()
    press(detail, "Restore this value")
    submit(page, "Save")
    assert demo.api("GET", "buckets/flags/keys/shop/eu.banner")["payload"] == MARKUP

    press(detail, "Delete")
    submit(page, "Delete", command="thebes kv rm flags shop/eu.banner")
    expect(detail).to_contain_text("deleted in revision 4")
    assert demo.api("GET", "buckets/flags/keys")["keys"] == []

    choose(page, "More actions", "Remove bucket")
    submit(page, "Remove", {"Type flags to confirm": "flags"})
    assert demo.api("GET", "buckets?search=flags")["total"] == 0


def test_object_is_uploaded_with_progress_and_downloaded_but_never_rendered(demo, visit):
    content = MARKUP.encode() * 20_000
    name = f"{MARKUP_NAME}/page?#%.html"
    page = visit(demo, "/objects")
    press(page, "New object store")
    submit(page, "Create", {"Name": "pages"})

    held = []
    page.route("**/objects/*", lambda route: held.append(route), times=1)
    press(page, "Upload")
    submit(page, "Upload", {"File": {"name": "page.html", "mimeType": "text/html", "buffer": content}, "Name": name})
    expect(page.get_by_role("meter", name="Upload of")).to_be_visible()
    until(lambda: page.evaluate("true") and held, "the request")  # Playwright handles events only during a call
    held[0].continue_()
    expect(rows(page, "Objects")).to_have_count(1)
    expect_text_only(page, name)

    rows(page, "Objects").get_by_role("link", name=name, exact=True).click()
    with page.expect_download() as download:
        page.locator(".detail-pane").get_by_role("link", name="Download").click()
    assert Path(download.value.path()).read_bytes() == content

    press(page.locator(".detail-pane"), "Delete")
    submit(page, "Delete")
    expect(page.get_by_text("No objects yet")).to_be_visible()
    assert demo.api("GET", "object-stores/pages/objects")["objects"] == []
