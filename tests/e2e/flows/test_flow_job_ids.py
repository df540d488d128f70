# SPDX-License-Identifier: Apache-2.0
"""A flow that relays an outbox to a queue gives the jobs their ids."""
import json

import pytest

from support.cli_run import good, lines
from support.flow_waits import await_drained
from support.harness import until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

SET_ID = ("--set", "header['thebes-job-id'] = payload.id")


@pytest.fixture
def server(make_server):
    return make_server(jetstream=True)


def produce(run, ids, *options):
    good(run("produce", "outbox", *options, input="".join(json.dumps({"id": job_id}) + "\n" for job_id in ids)))


def drained(run, name="relay"):
    return await_drained(lambda: lines(run("flow", "info", name, "--json"))[0])


def has_job(run, job_id):
    return run("job", "get", "jobs", job_id)[0] == 0


@pytest.mark.parametrize("key", [(), ("--key", "row")])
def test_an_id_that_a_flow_sets_is_that_of_the_job(run, key):
    ids = [f"order-{n}" for n in range(6)]
    good(run("station", "add", "outbox"))
    good(run("queue", "add", "jobs", "--partitions", 3))
    produce(run, [*ids, ids[0], "@invalid", None], *key)
    good(run("flow", "add", "relay", "--from", "outbox", "--to", "jobs", *SET_ID))
    assert {"written": 7, "failed": 2}.items() <= drained(run).items()
    assert all(has_job(run, job_id) for job_id in ids)

    produce(run, ids[1:2], *key)
    letters = until(lambda: len(found := lines(run("dlq", "ls", "outbox", "--json"))) == 3 and found, "the dead letters", pause=0.05)
    assert sorted("is taken" in letter["reason"] for letter in letters) == [False, True, True]


def test_only_a_queue_claims_the_id_and_only_if_the_flow_sets_it(run):
    good(run("queue", "add", "outbox"))
    good(run("queue", "add", "jobs"))
    good(run("station", "add", "log"))
    good(run("job", "add", "outbox", '{"id": "a"}', "--id", "a"))
    good(run("flow", "add", "copy", "--from", "outbox", "--to", "jobs"))
    good(run("flow", "add", "logged", "--from", "outbox", "--to", "log", *SET_ID))
    assert (drained(run, "copy")["written"], drained(run, "logged")["written"]) == (1, 1)
    assert not has_job(run, "a") and "Thebes-Original-Job-Id" in good(run("tail", "log", "--json"))

    good(run("flow", "add", "relay", "--from", "outbox", "--to", "jobs", *SET_ID))
    assert drained(run)["written"] == 1 and has_job(run, "a")
