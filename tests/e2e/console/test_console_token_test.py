# SPDX-License-Identifier: Apache-2.0
"""The dialog that tests the token of an identity provider."""
import pytest
from playwright.sync_api import expect

from console_site import check_accessibility
from steps import MARKUP, press
from support.identity_provider import Provider

pytestmark = [pytest.mark.console, pytest.mark.bulk]


def test_the_dialog_shows_the_role_or_the_reason(make_site, visit, tmp_path):
    with Provider(tmp_path) as provider:
        page = visit(make_site(config=provider.config()), "/users")
        dialog = page.get_by_role("dialog")
        for groups, result in ((["ops"], "gets the role ops"), (["sales"], "no role of provider corp")):
            press(page, "Test a token")
            dialog.get_by_role("textbox").fill(provider.token(MARKUP, groups=groups) + "\n")
            dialog.get_by_role("button", name="Test", exact=True).click()
            expect(dialog).to_contain_text(result)
            expect(dialog).to_contain_text(MARKUP)
            assert dialog.locator("img, script").count() == 0
            check_accessibility(page)
            page.keyboard.press("Escape")
