# SPDX-License-Identifier: Apache-2.0
"""The programs of the dialog Connect run each job once. test_console_stations.py runs them unchanged."""
import pytest

from support.sample_workers import QUEUE, Workers, edited

# Each program loses its publish, waits for new messages as its comment describes, and runs $JOB as its work.
EDITS = {
    "Python": ("py", [
        (r"^.*js\.publish.*\n", ""),
        (r"^.*# remove this.*\n.*\n", ""),
        (r"print\(message.*", 'import os, subprocess; subprocess.run([os.environ["JOB"], message.data])')]),
    "JavaScript": ("mjs", [
        (r"^.*js\.publish.*\n", ""),
        (r"^.*// remove this.*\n", ""),
        (r"console\.log\(message.*",
         'const { execFile } = await import("child_process");'
         "await new Promise((end) => execFile(process.env.JOB, [message.string()], end));")]),
    "Go": ("go", [
        (r"^.*js\.Publish.*\n", ""),
        (r"^.*// remove this.*\n.*\n.*\n", ""),
        ('"fmt"', '"os"; "os/exec"'),
        (r"fmt\.Println.*", 'exec.Command(os.Getenv("JOB"), string(message.Data())).Run()')]),
}


@pytest.fixture(params=EDITS)
def workers(make_site, visit, tmp_path, request):
    site = make_site(users=False)
    site.cli("station", "add", *QUEUE)
    page = visit(site, "/stations/jobs")
    for name in ("Connect", "Produce and consume", request.param):
        page.get_by_role("button", name=name, exact=True).click()
    text = page.get_by_role("group", name=f"Code for {request.param}").text_content()
    page.close()

    language, edits = EDITS[request.param]
    return Workers(site.server, tmp_path, language, edited(text, *edits))


def test_slow_jobs_run_once_although_they_end_during_an_outage(workers):
    workers.check_slow_jobs_and_outage()


def test_idle_workers_outlast_an_outage_and_then_take_one_job_each(workers):
    workers.check_empty_queue_and_outage()
