# SPDX-License-Identifier: Apache-2.0
"""The recurring jobs on a station's tab Scheduled."""
import pytest
from playwright.sync_api import expect

from console_site import check_accessibility
from steps import press, rows, submit


@pytest.mark.bulk
def test_a_recurring_job_is_added_shows_its_refusal_and_is_removed(make_site, visit, tmp_path):
    site = make_site(users=False)
    site.api("POST", "stations", {"name": "jobs", "retention": "ack", "groups": ["workers"]})
    site.api("DELETE", "stations/jobs/groups/workers?accept_loss=true")
    site.api("POST", "stations/jobs/schedules", {"name": "tick", "cron": "@every 1s"})
    page = visit(site, "/stations/jobs/schedules")
    press(page, "Add recurring job…")
    page.get_by_label("Skip a run while the previous one is unfinished").check()
    submit(page, "Add job", {"Name": "report", "Times": "30 8 * * mon", "Time zone": "Europe/Berlin", "Payload": "weekly"},
           "thebes schedule add jobs report weekly --cron '30 8 * * mon' --time-zone Europe/Berlin --overlap skip")
    expect(rows(page, "Recurring jobs")).to_contain_text(["30 8 * * mon in Europe/Berlin, no overlap", "has no group"])
    check_accessibility(page)
    page.screenshot(path=tmp_path / "schedules.png")
    press(rows(page, "Recurring jobs").first, "Cancel…")
    submit(page, "Remove the recurring job", command="thebes schedule rm jobs report")
    expect(rows(page, "Recurring jobs")).to_have_count(1)
