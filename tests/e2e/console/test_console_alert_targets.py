# SPDX-License-Identifier: Apache-2.0
"""The form of an alert for PagerDuty and for mail with OAuth. Every address is on loopback, and no condition begins."""
import pytest

from steps import choose, press, submit

pytestmark = pytest.mark.bulk
NOWHERE = "https://127.0.0.1:9"


def test_alert_goes_from_pagerduty_to_mail_with_oauth(demo, visit):
    def stored():
        return demo.api("GET", "alerts/pager")

    page = visit(demo, "/alerts")
    press(page, "New alert")
    submit(page, "Create", {"Name": "pager", "There are dead letters": False, "Backlog (messages)": "999999999", "Target": ["pagerduty"],
                            "Integration key": "0123456789abcdef", "Events API outside the US region": NOWHERE},
           f"thebes alert add pager --on lag --lag 999999999 --pagerduty @key.txt --events-url {NOWHERE}")
    assert (stored()["secrets"], stored()["host"]) == (["routing_key"], "127.0.0.1")

    choose(page, "Actions for pager", "Change")
    submit(page, "Save", {"Target": ["email"], "To": "ops@example.com", "From": "ann@example.com", "Mail server": "smtp://127.0.0.1:9",
                          "User at the mail server": "ann@example.com", "Token endpoint, for OAuth": NOWHERE, "Client id": "app", "Client secret": "s3cret"})
    assert (stored()["secrets"], stored()["fields"]["client_id"]) == (["client_secret"], "app")
    choose(page, "Actions for pager", "Remove")
    submit(page, "Remove")


def test_saving_keeps_the_quiet_time_and_the_endpoint(demo, visit):
    page = visit(demo, "/alerts")
    press(page, "New alert")
    page.get_by_role("dialog").locator("summary").first.click()
    submit(page, "Create", {"Name": "gaps", "A flow has missed messages": True, "A group is behind": False, "There are dead letters": False,
                            "End after a quiet time of": "7m", "Target": ["pagerduty"], "Integration key": "0123456789abcdef",
                            "Events API outside the US region": NOWHERE})
    before = demo.api("GET", "alerts/gaps")["fields"]
    choose(page, "Actions for gaps", "Change")
    submit(page, "Save", {}, "thebes alert add gaps --replace --on flow-missed --quiet 7m")
    assert demo.api("GET", "alerts/gaps")["fields"] == before and "quiet" in before
    choose(page, "Actions for gaps", "Remove")
    submit(page, "Remove")
