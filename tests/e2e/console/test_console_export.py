# SPDX-License-Identifier: Apache-2.0
"""Exporting the messages of a search, and publishing a message again."""
import base64
import csv
import io
import json

import pytest
from playwright.sync_api import expect

from console_site import PASSWORD, check_accessibility
from steps import press, produce, rows, run_instead, submit
from support.harness import nth_seq

LARGE_BINARY = bytes(range(256)) * 300
LARGE_TEXT = "\ufeff" + "ä" * 40_000


def export(page, fields):
    """Returns the name and the bytes of the file."""
    press(page, "Export")
    with page.expect_download() as saved:
        submit(page, "Export", fields)
    return saved.value.suggested_filename, saved.value.path().read_bytes()


def payload_of(message):
    return base64.b64decode(message["payload"]) if message["encoding"] == "base64" else message["payload"].encode()


def test_search_is_exported_with_all_pages_and_exact_payloads(make_site, visit):
    site = make_site()
    site.cli("station", "add", "orders", "--partitions", 2)
    texts = ["=1+1", 'a,"b"\r\nc', '{"id": 18446744073709551617}', "007", "", LARGE_TEXT]
    payloads = [*(text.encode() for text in texts), b"\x00\xff", LARGE_BINARY]
    for payload in payloads:
        site.api("POST", "stations/orders/messages?key=%40home&header=Type:a&header=Type:b", payload)
    produce(site, "orders", [f"plain {n}" for n in range(1100)])

    page = visit(site, "/stations/orders/messages?key=%40home&order=oldest")
    expect(rows(page, "Messages")).to_have_count(len(payloads))
    name, content = export(page, {"Format": ["json"]})
    messages = [json.loads(line) for line in content.splitlines()]
    assert name == "orders-messages.jsonl" and [payload_of(message) for message in messages] == payloads
    assert messages[0]["headers"] == {"Thebes-Key": ["@home"], "Type": ["a", "b"]}

    name, content = export(page, {})
    cells = list(csv.DictReader(io.StringIO(content.decode("utf-8-sig"), newline="")))
    assert name == "orders-messages.csv" and content.startswith(b"\xef\xbb\xbf") and {row["key"] for row in cells} == {"'@home"}
    expect(page.locator(".toasts")).to_contain_text("a spreadsheet may cut them")
    assert [row["payload"] for row in cells[:6]] == ["'=1+1", *texts[1:3], "'007", *texts[4:]] and payload_of(cells[-1]) == LARGE_BINARY

    page.goto(f"{site.base}#/stations/orders/messages?text=plain")
    page.get_by_role("link", name="Older").click()
    for limit, file in ((1100, "orders-messages.jsonl"), (1099, "orders-messages-partial.jsonl")):
        name, content = export(page, {"Format": ["json"], "Most messages": str(limit)})
        assert (name, len(set(content.splitlines()))) == (file, limit)
    expect(page.locator(".toasts")).to_contain_text("Only a part: exported 1,099 messages")

    page.route("**/messages?*cursor=*payload_bytes=65536*", lambda route: None)
    press(page, "Export")
    press(page.get_by_role("dialog"), "Export")
    expect(page.get_by_role("dialog")).to_contain_text("Found ")
    expect(page.get_by_role("dialog")).not_to_contain_text("Found 0 ")
    check_accessibility(page)
    with page.expect_download() as saved:
        press(page, "Stop and save")
    assert saved.value.suggested_filename == "orders-messages-partial.csv"


def test_message_is_published_again_whole_and_a_duplicate_is_reported(make_site, visit):
    site = make_site()
    site.cli("station", "add", "orders", "--partitions", 3, "--dedup", "1h")
    site.api("POST", f"stations/orders/messages?partition=2&id=first&header=Type:a&header=Nats-Expected-Last-Sequence:{nth_seq(0)}", LARGE_BINARY)
    page = visit(site, f"/stations/orders/messages?partition=2&seq={nth_seq(1)}")
    press(page, "Publish again")
    check_accessibility(page)
    submit(page, "Publish", {"Keep its id": True}, f"thebes republish orders 2:{nth_seq(1)} --id first")
    expect(page.locator(".toast.warn")).to_contain_text(f"Not stored: it is a duplicate of message 2:{nth_seq(1)}")

    press(page, "Publish again")
    submit(page, "Publish", {}, f"thebes republish orders 2:{nth_seq(1)}")
    expect(page.locator(".toasts")).to_contain_text(f"Stored as message 2:{nth_seq(2)}")
    press(page, "Publish again")
    run_instead(site, page, {}, "republish")
    for seq in (nth_seq(2), nth_seq(3)):
        message = site.api("GET", f"stations/orders/messages/{seq}?partition=2&payload_bytes=200000")
        assert payload_of(message) == LARGE_BINARY and message["headers"] == {"Thebes-Original-Msg-Id": ["first"], "Type": ["a"]}


@pytest.mark.bulk
def test_refusal_is_shown_and_only_writers_may_publish_again(make_site, visit):
    site = make_site()
    site.cli("station", "add", "orders")
    produce(site, "orders", ["no JSON"])
    site.cli("schema", "add", "order", "-", "--type", "json", input='{"type": "object"}')
    site.cli("schema", "attach", "order", "orders")
    page = visit(site, "/stations/orders/messages?seq=1")
    page.allowed.append("422|400")
    press(page, "Publish again")
    press(page.get_by_role("dialog"), "Publish")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("schema")

    for user, rights in {"reader": ["--read", "orders"], "auditor": ["--view", "*", "--payloads"]}.items():
        site.cli("user", "add", user, *rights, input=PASSWORD)
        page = visit(site, "/stations/orders/messages?seq=1", user=user)
        expect(page.get_by_role("group", name="Payload")).to_have_text("no JSON")
        expect(page.get_by_role("button", name="Publish again")).to_have_count(0)
        assert b"no JSON" in export(page, {})[1]
