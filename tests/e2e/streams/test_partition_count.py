# SPDX-License-Identifier: Apache-2.0
"""A station stores its number of partitions, so keys do not move when the last one is missing."""
import json

import pytest

from support.cli_run import bad, good, thebes
from support.harness import until

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
KEY = "thebes.by_name.partitions"
KEYS = "abcdefghijkl"


@pytest.fixture
def run(make_server):
    server = make_server(jetstream=True)
    return lambda *words, **how: thebes(*words, "--server", server.url(), "--timeout", "30s", **how)


def api(run, subject, body=None):
    answer = json.loads(good(run("request", f"$JS.API.{subject}", json.dumps(body) if body else "")))
    assert "error" not in answer
    return answer


def counts(run, station):
    return [api(run, f"STREAM.INFO.{station}${number}")["state"]["messages"] for number in (1, 2, 3)]


def lose_last(run, station="orders", number=3):
    api(run, f"STREAM.DELETE.{station}${number}", {"thebes_accept_loss": True})


def assert_refuses_messages(run):
    code, _, err = run("produce", "orders", "x")
    assert code == 1 and "nothing was stored: without partition 3" in err


def add_as_before(run):
    """0.6.0 stores no number."""
    good(run("station", "add", "orders", "--partitions", "3"))
    config = api(run, "STREAM.INFO.orders$1")["config"]
    del config["metadata"][KEY]
    assert KEY not in api(run, "STREAM.UPDATE.orders$1", config)["config"]["metadata"]


def test_the_number_follows_a_growth_and_falls_only_by_force(run):
    good(run("station", "add", "orders", "--partitions", "2", "--group", "billing"))
    good(run("station", "add", "orders", "--partitions", "3"))
    lose_last(run)
    assert_refuses_messages(run)
    assert "--partitions 3`" in run("station", "info", "orders")[2]
    for words in (), ("--partitions", "2"), ("--force",):
        bad(run("station", "add", "orders", *words), 1, "partition 3 of orders is missing")

    assert "map to other partitions" not in run("station", "add", "orders", "--partitions", "3")[2]
    assert api(run, "STREAM.INFO.orders$3")["state"]["consumer_count"] == 1
    lose_last(run)
    good(run("station", "add", "orders", "--partitions", "2", "--force"))
    good(run("produce", "orders", "x"))


def test_an_interrupted_creation_is_completed_or_repeated_with_fewer_partitions(run):
    for name, count in ("completed", "3"), ("smaller", "2"):
        good(run("station", "add", name, "--partitions", "3"))
        lose_last(run, name)
        good(run("station", "add", name, "--partitions", count))
        good(run("produce", name, "x"))


def test_job_ids_do_not_block_the_repair_of_a_queue(run):
    good(run("queue", "add", "jobs", "--partitions", "3"))
    for key in KEYS:
        good(run("job", "add", "jobs", "x", "--id", key))
    lose_last(run, "jobs")
    good(run("queue", "set", "jobs", "--partitions", "3"))
    assert counts(run, "jobs")[2] == 0


@pytest.mark.parametrize("is_repeated", [False, True])
def test_a_station_without_a_number_gets_it(run, is_repeated):
    add_as_before(run)
    if is_repeated:
        good(run("station", "add", "orders", "--partitions", "3"))
        lose_last(run)
    else:
        good(run("station", "rm", "orders$3", "-y"))
    assert_refuses_messages(run)


def test_a_flow_waits_for_the_partition_of_a_key(run):
    good(run("station", "add", "source"))
    for name in "orders", "model":
        good(run("station", "add", name, "--partitions", "3"))
    good(run("flow", "add", "copy", "--from", "source", "--to", "orders"))
    lose_last(run)
    for key in KEYS:
        for name in "source", "model":
            good(run("produce", name, "x", "--key", key))
    until(lambda: "cannot write to" in good(run("flow", "info", "copy")), "the flow's problem", pause=0.1)

    good(run("station", "add", "orders", "--partitions", "3"))
    until(lambda: sum(counts(run, "orders")) == len(KEYS), "all copies", pause=0.1)
    assert counts(run, "orders") == counts(run, "model")


def test_a_backup_is_incomplete_and_keeps_the_earlier_one(run, tmp_path):
    good(run("station", "add", "orders", "--partitions", "3"))
    good(run("produce", "orders", input="1\n2\n3\n"))
    good(run("backup", str(tmp_path / "saved")))
    lose_last(run)
    code, out, err = run("backup", str(tmp_path / "saved"))
    assert code == 1 and "incomplete" in out and "orders$3 is missing" in err and "earlier backups are kept" in err

    good(run("restore", str(tmp_path / "saved"), "--station", "orders", "--number", "1"))
    assert counts(run, "orders") == [1, 1, 1]


def test_an_export_has_the_full_number_and_apply_names_the_repair(run):
    good(run("station", "add", "orders", "--partitions", "3"))
    lose_last(run)
    code, exported, err = run("export")
    assert code == 0 and "partitions: 3" in exported and "a partition is missing" in err
    code, out, err = run("apply", "-f", "-", "-y", input=exported)
    assert code == 0 and "created empty" in out + err
    good(run("produce", "orders", "x"))
