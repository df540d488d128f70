# SPDX-License-Identifier: Apache-2.0
"""A protected station keeps the delayed jobs that a later change makes it refuse."""
import json

import pytest

from support.cli_run import good, thebes
from support.harness import until
from support.replicas import Nodes

pytestmark = [pytest.mark.thebes]
PROTECTED = 15630
STRICT, LENIENT = '{"type": "object", "required": ["id"]}', '{"type": "object"}'
MATCHING, MISMATCHING = '{"id":1}', ['{"n":1}', '{"n":2}', '{"n":3}']


class Queue:
    """Its delayed jobs fire only after `resume`. The schema `job` has a strict version 1 and a lenient version 2."""

    def __init__(self, server, replicas):
        self.server, self.replicas = server, replicas
        for text in STRICT, LENIENT:
            self.run("schema", "add", "job", "-", "--type", "json", input=text)

    def run(self, *words, **how):
        return good(thebes(*words, "--server", self.server.url(), **how))

    def api(self, subject, body):
        return json.loads(self.run("request", f"$JS.API.{subject}", json.dumps(body), "--raw"))

    def create(self, *settings):
        self.run("station", "add", "jobs", "--queue", "--protect", "--pause-schedules", "--replicas", self.replicas,
                 *settings)

    def delay_jobs(self):
        for payload in *MISMATCHING, MATCHING:
            self.run("job", "add", "jobs", payload, "--delay", "1s")

    def attach_strict(self):
        self.run("schema", "activate", "job", 1)
        self.run("schema", "attach", "job", "jobs")

    def update(self, metadata=None, **changes):
        config = self.api("STREAM.INFO.jobs$1", {})["config"]
        changes["metadata"] = config["metadata"] | (metadata or {})
        return self.api("STREAM.UPDATE.jobs$1", config | changes)

    def resume(self):
        self.run("station", "set", "jobs", "--no-pause-schedules")

    def counts(self):
        state = self.api("STREAM.INFO.jobs$1", {})["state"]
        delayed = self.api("THEBES.SCHEDULE.LIST.jobs$1", {})["schedules"]
        return {"waiting": state["messages"], "dead": state.get("num_dead_letters", 0), "delayed": len(delayed)}

    def expect_after_firing(self, waiting, dead, delayed=0):
        def fired():
            return (counts := self.counts())["waiting"] == waiting and counts["delayed"] <= delayed

        until(fired, "the firings")
        assert self.counts() == {"waiting": waiting, "dead": dead, "delayed": delayed}

    def expect_all_jobs_after_resend(self):
        self.run("schema", "detach", "jobs")
        self.run("dls", "resend", "jobs", "--all", "--to-station")
        self.expect_after_firing(waiting=4, dead=0)
        payloads = self.run("consume", "jobs", "--group", "workers", "-n", 4, "--raw")
        assert all(payload in payloads for payload in (MATCHING, *MISMATCHING)), payloads


@pytest.fixture(params=[1, 3], ids=["one_node", "three_nodes"])
def queue(request, make_server):
    server = make_server(jetstream=True) if request.param == 1 else Nodes(make_server).start().nodes[0]
    return Queue(server, request.param)


def attach_a_schema(queue):
    queue.create("--dead-letters", "off")
    queue.delay_jobs()
    queue.attach_strict()


def activate_another_version(queue):
    queue.run("schema", "activate", "job", 2)
    queue.create("--dead-letters", "off")
    queue.run("schema", "attach", "job", "jobs")
    queue.delay_jobs()
    queue.run("schema", "activate", "job", 1)


def enforce_through_jetstream(queue):
    queue.run("schema", "activate", "job", 1)
    queue.create("--dead-letters", "off")
    queue.run("schema", "attach", "job", "jobs", "--mode", "observe")
    queue.delay_jobs()
    assert "error" not in queue.update({"thebes.schema_mode": "enforce"})


def turn_dead_letters_off(queue):
    queue.create()
    queue.delay_jobs()
    queue.attach_strict()
    queue.run("station", "set", "jobs", "--dead-letters", "off", "-y")


@pytest.mark.parametrize(
    "change", [attach_a_schema, activate_another_version, enforce_through_jetstream, turn_dead_letters_off])
def test_mismatching_delayed_jobs_become_dead_letters_although_those_are_off(queue, change):
    change(queue)
    queue.resume()
    queue.expect_after_firing(waiting=1, dead=3)
    queue.expect_all_jobs_after_resend()


@pytest.mark.parametrize("limit, room", [(("--dls-max-count", 2), 2), (("--dls-max-bytes", 10), 0)],
                         ids=["count", "size"])
def test_mismatching_delayed_jobs_wait_at_the_limit_of_dead_letters(queue, limit, room):
    queue.create("--dls-full", "discard", *limit)
    queue.delay_jobs()
    queue.attach_strict()
    queue.resume()
    queue.expect_after_firing(waiting=1, dead=room, delayed=3 - room)

    queue.run("station", "set", "jobs", limit[0], 10000)
    queue.expect_after_firing(waiting=1, dead=3)
    queue.expect_all_jobs_after_resend()


def test_a_mismatching_recurring_job_stays_due(queue):
    queue.create("--dead-letters", "off")
    queue.run("schedule", "add", "jobs", "tick", MISMATCHING[0], "--cron", "@every 1s")
    queue.attach_strict()
    queue.resume()
    until(lambda: "does not match" in queue.run("schedule", "ls", "jobs"), "the refusal")

    queue.run("schema", "detach", "jobs")
    until(lambda: queue.counts()["waiting"] > 0, "the firing")
    assert queue.run("consume", "jobs", "--group", "workers", "-n", 1, "--raw").strip() == MISMATCHING[0]


def test_a_delayed_rollup_becomes_a_dead_letter_when_rollups_have_ended(queue):
    queue.create("--dead-letters", "off")
    assert "error" not in queue.update(allow_rollup_hdrs=True, thebes_accept_loss=True)
    queue.run("produce", "jobs", "job", "--delay", "1s", "--header", "Nats-Rollup: sub")
    assert "error" not in queue.update(allow_rollup_hdrs=False)
    queue.resume()
    queue.expect_after_firing(waiting=0, dead=1)
    assert "rollup not permitted" in queue.run("dls", "show", "jobs", 1)


def test_turning_dead_letters_on_with_a_lower_limit_needs_a_confirmation(queue):
    queue.create("--dead-letters", "off")
    turned_on = {"thebes.dead_letters": "on", "thebes.dead_letters.expired": "off"}
    refused = queue.update(turned_on | {"thebes.dead_letters.max_count": "1"})
    assert refused.get("error", {}).get("err_code") == PROTECTED
    assert "error" not in queue.update(turned_on)


def test_an_unprotected_station_without_dead_letters_discards_mismatching_delayed_jobs(queue):
    attach_a_schema(queue)
    queue.run("station", "set", "jobs", "--no-protect", "-y")
    queue.resume()
    queue.expect_after_firing(waiting=1, dead=0)
