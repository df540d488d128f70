# SPDX-License-Identifier: Apache-2.0
"""Cancelling on a station's tab Jobs."""
import pytest
from playwright.sync_api import expect

from console_site import check_accessibility
from steps import press, rows, submit
from support.harness import nth_seq


@pytest.mark.bulk
def test_a_job_is_cancelled_and_the_outcome_is_shown(make_site, visit, tmp_path):
    site = make_site(users=False)
    site.api("POST", "stations", {"name": "jobs", "retention": "ack", "groups": ["workers"]})
    for query in ("", "", "?delay=1h"):
        site.api("POST", f"stations/jobs/messages{query}", {"to": "ada"})
    page = visit(site, "/stations/jobs/jobs")
    press(rows(page, "Jobs").first, "Cancel…")
    submit(page, "Remove the job", command=f"thebes cancel jobs {nth_seq(1)}")
    expect(page.get_by_text("Cancelled before any delivery")).to_be_visible()
    expect(rows(page, "Jobs")).to_have_count(2)
    page.screenshot(path=tmp_path / "jobs.png")
    check_accessibility(page)

    press(rows(page, "Jobs").last, "Run now…")
    submit(page, "Run the job", command=f"thebes job retry jobs {nth_seq(3)}")
    expect(page.get_by_text("The job is due now")).to_be_visible()
    site.api("POST", "stations/jobs/messages?delay=1h", {"to": "bob"})
    page = visit(site, "/stations/jobs/jobs?state=delayed")
    press(page, "Run all now…")
    submit(page, "Run the jobs", command="thebes job retry jobs --all --state delayed")
    expect(page.get_by_text("Retried: 1")).to_be_visible()
