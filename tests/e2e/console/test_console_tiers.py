# SPDX-License-Identifier: Apache-2.0
"""The page of tiers."""
import pytest
from playwright.sync_api import expect

from steps import choose, press, submit
from support.harness import free_port

pytestmark = [pytest.mark.console, pytest.mark.bulk]


def test_tier_is_added_tested_shown_and_removed(demo, visit):
    endpoint = f"http://127.0.0.1:{free_port()}"
    page = visit(demo, "/tiers")
    for name in ("cold", "spare"):
        press(page, "New tier")
        submit(page, "Create", {"Name": name, "Bucket": "s3://lake/a", "Endpoint": endpoint, "Access key": "shop", "Secret key": "geheim-4711"},
               f"thebes tier add {name} s3://lake/a --endpoint {endpoint} --access-key shop --secret-file key.txt")
    choose(page, "Actions for spare", "Test")
    expect(page.get_by_text("127.0.0.1, port")).to_be_visible()
    assert "geheim" not in page.content()
    choose(page, "Actions for spare", "Change")
    submit(page, "Save", {"Region": "eu-west-1", "Bucket": "s3://lake/b"})
    expect(page.get_by_text("spare: s3://lake/b")).to_be_visible()  # before that, a change would name the old revision
    stored = demo.api("GET", "tiers/spare")
    assert (stored["fields"]["region"], stored["secrets"]) == ("eu-west-1", ["secret"])
    choose(page, "Actions for spare", "Change")
    submit(page, "Save", {"Encryption key": "geheim-1" * 4})
    expect(page.get_by_text("spare: s3://lake/b (encrypted)")).to_be_visible()
    choose(page, "Actions for spare", "Change")
    submit(page, "Save", {"Region": "eu-west-2"})
    assert demo.api("GET", "tiers/spare")["fields"]["encrypted"] and "geheim" not in page.content()
    choose(page, "Actions for spare", "Remove")
    submit(page, "Remove")

    demo.api("POST", "stations", {"name": "tiered", "tier": "cold"})
    expect(page.get_by_role("row", name="tiered$1")).to_contain_text("Trouble")
    demo.api("DELETE", "stations/tiered?accept_loss=true")
