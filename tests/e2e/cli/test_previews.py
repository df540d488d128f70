# SPDX-License-Identifier: Apache-2.0
"""A preview counts what its change removes, and a confirmation is for the preview that was shown."""
import json
import os
import pty
from pathlib import Path
from typing import Any

import pytest

from support.cli_run import bad, good, lines, spawn, thebes
from support.harness import until
from support.web_client import Web

pytestmark = [pytest.mark.thebes]
KINDS = ("messages", "dead_letters", "delayed_messages", "recurring_jobs", "finished_jobs")


class Site:
    def __init__(self, server):
        self.server, self.web = server, Web(server)

    def run(self, *words, **how):
        return thebes(*words, "--server", self.server.url(), **how)

    def confirm(self, meanwhile, *words, answers: bytes = b"y\n"):
        """Runs a command on a terminal, and calls `meanwhile` while its first question is open."""
        ours, theirs = pty.openpty()
        process = spawn(*words, "--server", self.server.url(), stdin=theirs)
        try:
            shown = b""
            while not shown.endswith(b"[y/N] "):
                part = os.read(process.stdout.fileno(), 4096)
                assert part, shown
                shown += part
            meanwhile()
            os.write(ours, answers)
            process.communicate(timeout=60)
            return process.returncode
        finally:
            process.kill()
            os.close(ours)
            os.close(theirs)

    def add(self, count, *options):
        good(self.run("job", "add", "jobs", *options, input="job\n" * count))

    def report(self):
        answer = self.web.get("queues/jobs")
        return answer.json if answer.status == 200 else {"jobs": {}, "recurring": 0}

    def content(self):
        """Counts what the queue has, by the reports that users read."""
        report = self.report()
        jobs = report["jobs"]

        def total(*states):
            return sum(jobs.get(state, 0) for state in states)

        counts = (total("waiting", "running", "retrying"), total("dead"), total("delayed"), report["recurring"],
                  total("completed", "cancelled"))
        return dict(zip(KINDS, counts, strict=True))

    def work(self, exit_code, state, count):
        worker = spawn("work", "jobs", "--server", self.server.url(), "--", "sh", "-c", f"exit {exit_code}")
        try:
            until(lambda: self.report()["jobs"].get(state) == count, f"{count} jobs are {state}")
        finally:
            worker.terminate()
            worker.communicate(timeout=60)

    def fill(self):
        """Gives the queue 3 finished, 4 retried, 2 dead, 5 new and 6 delayed jobs, and a recurring one."""
        self.add(3)
        self.work(0, "completed", 3)
        for number in range(6):
            self.add(1, "--id", f"failing-{number}")
        self.work(65, "dead", 6)
        for number in range(4):
            good(self.run("job", "retry", "jobs", f"failing-{number}"))
        self.add(5)
        self.add(6, "--delay", "1h")
        good(self.run("schedule", "add", "jobs", "yearly", "job", "--cron", "@yearly"))
        assert self.content() == dict(zip(KINDS, (9, 2, 6, 1, 3), strict=True))


@pytest.fixture
def site(make_server):
    site = Site(make_server(config='web { listen: "127.0.0.1:-1" }\n', jetstream=True))
    good(site.run("queue", "add", "jobs", "--partitions", "2"))
    return site


@pytest.mark.parametrize("change", ["station purge", "queue purge", "queue rm", "queue set --keep-finished 0s",
                                    "queue set --keep-finished 1h", "station set --retention forever"])
def test_a_preview_counts_what_is_removed(site, change):
    site.fill()
    before = site.content()
    words = [*change.split()[:2], "jobs", *change.split()[2:]]
    loss = lines(site.run(*words, "--dry-run", "--json"))[0]["loss"]
    assert loss["text"] and site.content() == before
    if "--retention" in words:  # the station is then no queue, and has no such report
        assert loss["finished_jobs"] == before["finished_jobs"]
        return
    if "rm" in words:  # a retried job keeps its dead letter until it ends, and counts once
        before.update(messages=before["messages"] - 4, dead_letters=before["dead_letters"] + 4)

    good(site.run(*words, "-y"))
    expected = {kind: before[kind] - loss.get(kind, 0) for kind in KINDS}
    until(lambda: site.content() == expected, f"the queue has {expected}")


def test_a_shorter_time_for_finished_jobs_counts_the_older_ones_and_needs_a_confirmation(site):
    site.add(3)
    site.work(0, "completed", 3)

    def preview():
        return site.web.patch("stations/jobs", json={"keep_finished": "1s", "dry_run": True}).json["loss"]

    until(lambda: preview()["finished_jobs"] == 3, "the jobs are older than a second")
    assert preview()["text"] == "removes 3 finished jobs; keeps finished jobs only for 1s"
    assert site.web.patch("stations/jobs", json={"keep_finished": "0s"}).status == 409
    assert site.content()["finished_jobs"] == 3


def test_the_preview_of_a_removal_names_the_flows_that_stop(site):
    for name in ("orders", "archive"):
        good(site.run("station", "add", name))
    flows = {"feed": ("orders", "jobs"), "messages": ("jobs", "archive"), "other": ("orders", "archive")}
    for name, (source, target) in flows.items():
        good(site.run("flow", "add", name, "--from", source, "--to", target))
    assert site.web.delete("stations/jobs", params={"dry_run": "true"}).json["loss"]["flows"] == ["feed", "messages"]
    assert "stops the flows feed and messages" in good(site.run("queue", "rm", "jobs", "--dry-run"))


@pytest.mark.parametrize("is_empty", [True, False])
def test_a_purge_leaves_what_came_after_its_preview(site, is_empty):
    def traffic():
        site.add(25)
        site.add(7, "--delay", "1h")
        if not is_empty:
            good(site.run("job", "retry", "jobs", "failing-5"))

    if not is_empty:
        site.fill()
    assert site.confirm(traffic, "queue", "purge", "jobs") == 0
    content = site.content()
    assert (content["messages"], content["delayed_messages"]) == (25 if is_empty else 26, 7)


@pytest.mark.parametrize("change", ["station purge jobs", "queue rm jobs", "queue set jobs --keep-finished 1h"])
def test_other_settings_void_a_confirmation_and_traffic_does_not(site, change):
    site.add(2)
    assert site.confirm(lambda: good(site.run("queue", "set", "jobs", "--keep-finished", "48h")), *change.split()) == 1
    assert site.content()["messages"] == 2
    assert site.confirm(lambda: site.add(1), *change.split()) == 0


@pytest.mark.parametrize("meanwhile", ["job add jobs work", "job add jobs work --delay 1h", "group add jobs audit",
                                       "schedule add jobs yearly work --cron @yearly"])
def test_a_removal_is_confirmed_for_the_kinds_of_loss_that_were_shown(site: Site, meanwhile: str) -> None:
    assert site.confirm(lambda: good(site.run(*meanwhile.split())), "queue", "rm", "jobs") == 1
    assert site.confirm(lambda: None, "queue", "rm", "jobs") == 0


def test_a_lower_limit_is_confirmed_for_the_kinds_of_loss_that_were_shown(site: Site) -> None:
    good(site.run("station", "add", "logs", "--no-protect"))

    def produce() -> None:
        good(site.run("produce", "logs", "line", "--count", "20"))

    assert site.confirm(produce, "station", "set", "logs", "--max-msgs", "10") == 1
    assert site.web.get("stations/logs").json["messages"] == 20
    assert site.confirm(produce, "station", "set", "logs", "--max-msgs", "10") == 0
    until(lambda: site.web.get("stations/logs").json["messages"] == 10, "the new limit")


def test_rest_refuses_a_further_kind_of_loss_with_a_new_plan(site: Site) -> None:
    def remove(plan: str) -> Any:
        return site.web.delete("stations/jobs", params={"accept_loss": "true", "expected_plan": plan})

    plan = site.web.delete("stations/jobs", params={"dry_run": "true"}).json["plan"]
    site.add(3)
    refusal = remove(plan)
    assert (refusal.status, refusal.json["error"]["code"], refusal.json["loss"]["messages"]) == (409, 15605, 3)
    site.add(1)
    assert remove(refusal.json["plan"]).status == 200


def test_apply_asks_again_for_a_further_kind_of_loss(site: Site, tmp_path: Path) -> None:
    good(site.run("station", "add", "logs", "--no-protect"))
    (file := tmp_path / "empty.yaml").write_text("stations: {}\n")
    body = {"text": file.read_text(), "prune": True, "accept_loss": True}
    plan = site.web.post("apply", json={**body, "dry_run": True}).json["plan"]

    def produce() -> None:
        good(site.run("produce", "logs", "line"))

    assert site.confirm(produce, "apply", "-f", str(file), "--prune", answers=b"y\nn\n") == 1
    assert site.web.post("apply", json={**body, "expected_plan": plan}).status == 409
    assert site.web.get("stations/logs").json["messages"] == 1
    assert site.confirm(produce, "apply", "-f", str(file), "--prune") == 0
    assert site.web.get("stations/logs").status == 404


def test_a_failed_preview_is_an_error_and_no_question(make_server) -> None:
    user = '{ user: ann, password: pw, permissions: { publish: { deny: "$JS.API.CONSUMER.LIST.>" } } }'
    url = make_server(config=f"authorization {{ users: [{user}] }}", jetstream=True).url("ann", "pw")
    good(thebes("station", "add", "logs", "--group", "readers", "--server", url))
    good(thebes("produce", "logs", "line", "--server", url))
    ours, theirs = pty.openpty()
    with open(ours, "wb", buffering=0) as keyboard, open(theirs, "rb") as terminal:
        keyboard.write(b"y\n")
        process = spawn("station", "purge", "logs", "--keep-unread", "--server", url, stdin=terminal)
        output, _ = process.communicate(timeout=60)
    assert process.returncode == 1 and "[y/N]" not in output


def test_rest_purges_up_to_its_plan(site):
    def purge(dry_run="false", **body):
        return site.web.post("queues/jobs/purge", params={"accept_loss": "true", "dry_run": dry_run}, json=body)

    site.add(3)
    plan = purge(dry_run="true").json["plan"]
    site.add(25)
    assert [purge(expected_plan=bad).status for bad in ("other", plan.split(".")[0], plan + "x")] == [409, 400, 400]
    longest = plan + ".9223372036854775807" * 9998  # as of 10,000 partitions
    assert purge(expected_plan=longest).json["purged"] == 3
    assert purge().json["purged"] == 25


@pytest.mark.parametrize("selection", [(), ("--cause", "refused"), ("--since", "1h")])
def test_dropping_all_dead_letters_leaves_those_after_the_preview(site, selection):
    def fail(count, total):
        site.add(count)
        site.work(65, "dead", total)

    fail(4, 4)
    assert site.confirm(lambda: fail(3, 7), "dlq", "rm", "jobs", "--all", *selection) == 0
    assert site.content()["dead_letters"] == 3

    refusal = site.web.post("stations/jobs/dead-letters/drop", json={"all": True}).json
    fail(2, 5)
    body = {"all": True, "accept_loss": True, "expected_plan": refusal["plan"]}
    assert site.web.post("stations/jobs/dead-letters/drop", json=body).json["job"]["total"] == 3
    until(lambda: site.content()["dead_letters"] == 2, "the later dead letters are left")


def test_the_removal_of_a_group_is_confirmed_for_the_group_that_was_shown(site):
    def replace():
        good(site.run("group", "rm", "jobs", "audit", "-y"))
        good(site.run("group", "add", "jobs", "audit"))

    good(site.run("group", "add", "jobs", "audit"))
    assert site.confirm(replace, "group", "rm", "jobs", "audit") == 1
    assert site.confirm(lambda: good(site.run("group", "rm", "jobs", "workers", "-y")), "group", "rm", "jobs", "audit") == 1
    assert site.confirm(lambda: site.add(1), "group", "rm", "jobs", "audit") == 1  # its first job
    assert site.confirm(lambda: site.add(1), "group", "rm", "jobs", "audit") == 0


def test_a_reset_to_the_end_skips_only_what_its_preview_has_counted(site):
    site.add(3)
    assert site.confirm(lambda: site.add(5), "group", "reset", "jobs", "workers", "--from", "new", "--accept-loss") == 0
    assert site.web.get("stations/jobs/groups/workers").json["lag"] == 5


def test_removing_all_schedules_leaves_those_after_the_preview(site):
    def add(name, count):
        site.add(count, "--delay", "1h")
        good(site.run("schedule", "add", "jobs", name, "job", "--cron", "@yearly"))

    add("early", 3)
    assert site.confirm(lambda: add("late", 2), "schedule", "rm", "jobs", "--all") == 0
    content = site.content()
    assert (content["delayed_messages"], content["recurring_jobs"]) == (2, 1)


def test_a_new_start_of_a_flow_needs_a_confirmation(site):
    def copies():
        return site.web.get("stations/copies").json["messages"]

    for name in ("orders", "copies"):
        good(site.run("station", "add", name))
    good(site.run("produce", "orders", "order"))
    good(site.run("flow", "add", "copy", "--from", "orders", "--to", "copies"))
    until(lambda: copies() == 1, "the message is copied")
    revision = site.web.get("flows/copy").json["revision"]

    for start, effect in (("first", "a second time"), ("new", "skips the messages")):
        bad(site.run("flow", "set", "copy", "--start", start), 1, effect)
        refusal = site.web.patch("flows/copy", json={"start": start})
        assert refusal.status == 409 and effect in refusal.json["loss"]["text"]
    assert site.web.get("flows/copy").json["revision"] == revision
    assert site.confirm(lambda: good(site.run("flow", "pause", "copy")), "flow", "set", "copy", "--start", "first") == 1

    assert site.web.patch("flows/copy", json={"start": "all", "paused": False, "accept_loss": True}).status == 200
    until(lambda: copies() == 2, "the message is copied again")


def test_the_state_of_an_aggregate_is_discarded_only_with_a_confirmation(site):
    def file(window):
        flow = {"from": "orders", "to": "counts", "select": ["n = count(*)"], "window": window, "start": "first"}
        return json.dumps({"stations": {"orders": {}, "counts": {}}, "flows": {"count": flow}})

    good(site.run("apply", "-f", "-", input=file("1h")))
    bad(site.run("apply", "-f", "-", input=file("2h")), 2, "writes all results again")
    for body in ({"text": file("2h")}, {"text": "flows: {}", "prune": True}):
        assert "open windows" in site.web.post("apply", json=body).message
    assert "open windows" in site.web.delete("flows/count").message
    assert site.web.get("flows/count").json["definition"]["window"] == "1h"
    assert site.web.delete("flows/count?accept_loss=true").status == 200


def test_removing_a_flow_with_a_backlog_needs_a_confirmation(site):
    good(site.run("station", "add", "archive"))
    good(site.run("flow", "add", "copy", "--from", "jobs", "--to", "archive"))
    assert "keeps only for the flow" in site.web.post("apply", json={"text": "flows: {}", "prune": True}).message
    assert "keeps only for the flow" in site.web.delete("flows/copy").message
    assert site.web.delete("flows/copy?accept_loss=true").status == 200


def test_apply_makes_the_changes_of_its_plan_or_returns_a_new_one(site):
    good(site.run("station", "add", "orders", "--max-age", "1h"))
    site.add(1)
    body = {"text": "stations:\n  orders: {max_age: 1d}\n", "prune": True, "accept_loss": True}
    plan = site.web.post("apply", json={**body, "dry_run": True}).json["plan"]
    good(site.run("station", "set", "orders", "--max-age", "7d"))
    refusal = site.web.post("apply", json={**body, "expected_plan": plan})
    assert refusal.status == 409 and refusal.json["changes"][0]["fields"][0]["before"] == "7d"

    site.add(1)
    assert site.web.post("apply", json={**body, "expected_plan": refusal.json["plan"]}).json["applied"]
