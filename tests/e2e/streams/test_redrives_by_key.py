# SPDX-License-Identifier: Apache-2.0
"""A redrive gives a group no value behind a later change of its key."""
import json

import pytest

from support.cli_run import bad, good, lines
from support.harness import until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
OUTDATED = "no longer the current value of its key"


@pytest.fixture
def server(make_server):
    return make_server(jetstream=True)


def letters(run, station="prices"):
    return lines(run("dlq", "ls", station, "--json"))


def refuse_all(run, station="prices"):
    for message in lines(run("consume", station, "--group", "g", "--no-ack", "--json")):
        place = f"{message['partition']}:{message['seq']}" if message.get("partition") else message["seq"]
        good(run("group", "give-up", station, "g", place))


def consumed(run, station="prices"):
    return sorted(good(run("consume", station, "--group", "g")).splitlines())


def test_replaced_and_deleted_values_stay_dead_letters_in_all_partitions(server, run):
    good(run("station", "add", "prices", "--retention", "key", "--partitions", 3, "--group", "g"))
    for key in "abcd":
        good(run("produce", "prices", f"{key}1", "--key", key))
    refuse_all(run)
    good(run("produce", "prices", "a2", "--key", "a"))
    good(run("produce", "prices", "", "--key", "b"))
    assert consumed(run) == ["", "a2"]

    bad(run("dlq", "resend", "prices", "--all"), 1, "2 dead letters were skipped")
    server.process.kill()  # the replay must skip the same ones
    server.end()
    server.start()
    assert consumed(run) == ["c1", "d1"]
    [old] = [f"{letter['partition']}:{letter['id']}" for letter in letters(run) if letter["subject"].endswith(".a")]
    bad(run("dlq", "resend", "prices", old), 1, OUTDATED, "--overwrite")
    good(run("dlq", "resend", "prices", old, "--overwrite"))
    assert consumed(run) == ["a1"]
    assert len(letters(run)) == 1


@pytest.mark.parametrize("is_retried", [False, True])
def test_a_value_that_is_replaced_after_its_redrive_is_a_dead_letter_again(run, is_retried):
    good(run("station", "add", "prices", "--retention", "key"))
    good(run("group", "add", "prices", "g", "--ack-wait", "1s", "--retry-delay", "100ms"))
    good(run("produce", "prices", "old", "--key", "a"))
    refuse_all(run)
    good(run("dlq", "resend", "prices", 1))
    if is_retried:
        assert good(run("consume", "prices", "--group", "g", "--no-ack")) == "old\n"
    good(run("produce", "prices", "new", "--key", "a"))

    seen = []
    until(lambda: seen.extend(consumed(run)) or OUTDATED in json.dumps(letters(run)), "the dead letter")
    assert seen + consumed(run) == ["new"] and not letters(run)[0].get("resent")


def test_a_bucket_skips_replaced_values_and_a_log_resends_purged_ones(run):
    good(run("kv", "put", "prices", "a", "old"))
    config = json.loads(good(run("request", "$JS.API.STREAM.INFO.KV_prices", "", "--raw")))["config"]
    config["metadata"]["thebes.dead_letters"] = "on"
    good(run("request", "$JS.API.STREAM.UPDATE.KV_prices", json.dumps(config)))
    good(run("station", "add", "events"))
    good(run("produce", "events", "old", "--key", "a"))
    for station in "KV_prices", "events":
        good(run("group", "add", station, "g"))
        refuse_all(run, station)
    good(run("kv", "put", "prices", "a", "new"))
    good(run("station", "purge", "events", "-y"))

    bad(run("dlq", "resend", "KV_prices", 1), 1, OUTDATED)
    good(run("dlq", "resend", "events", 1))
    assert consumed(run, "events") == ["old"]
