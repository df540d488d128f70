# SPDX-License-Identifier: Apache-2.0
"""Both libraries on a network that is slow, stalls, or loses a node without a word."""
import time

import pytest

from libraries.installed import LANGUAGES
from libraries.relay import Relay
from libraries.test_queue_libraries import fields
from support.cli_run import good, lines, thebes
from support.harness import until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.xdist_group("libraries"),
              pytest.mark.parametrize("language", LANGUAGES)]
REQUESTS_MAX = 512


@pytest.fixture
def server(make_server):
    server = make_server(config="journal { slot_size: 8MiB, slot_count: 4 }", jetstream=True)
    good(thebes("queue", "add", "jobs", "--max-deliveries", 1, "--server", server.url()))
    return server


def job_count(server):
    counts = lines(thebes("queue", "ls", "--json", "--server", server.url()))[0]["jobs"]
    return sum(counts.values()) - counts["completed"]


def test_calls_in_flight_are_bounded_and_not_resent_while_their_answers_are_on_the_way(server, start, language):
    with Relay(server.port) as relay:
        producer = start(language, "call", servers=relay.url, timeout=300, ping_interval=300)
        producer.call("counts")
        relay.returns.clear()
        producer.send("gather", 1200, {"name": "a"})
        until(lambda: relay.sent.count(b"HPUB jobs ") >= REQUESTS_MAX, "a full window")
        time.sleep(3)  # longer than a request waits before it is repeated
        assert relay.sent.count(b"HPUB jobs ") == REQUESTS_MAX

        relay.resume()
        assert producer.results()[-1] == {"stored": 1200}
    assert job_count(server) == 1200


@pytest.mark.costly
def test_a_producer_with_a_full_socket_leaves_a_vanished_node(server, start, language):
    with Relay(server.port) as relay:
        producer = start(language, "call", servers=[relay.url, server.url()], dont_randomize=True, timeout=100,
                         ping_interval=1)
        producer.call("counts")
        relay.vanish()
        producer.send("gather", 30, {"name": "a"}, padding=100_000)
        assert producer.results(120)[-1] == {"stored": 30}
    assert job_count(server) == 30


@pytest.mark.costly
def test_a_bulk_add_stores_each_job_once_although_its_answers_are_lost(server, start, language):
    with Relay(server.port) as relay:
        producer = start(language, "call", servers=[relay.url, server.url()], dont_randomize=True, timeout=100,
                         ping_interval=1)
        producer.call("counts")
        relay.returns.clear()
        producer.send("add_many", [{"data": number, "id": number} for number in range(6000)])
        outcomes = producer.results(120)[-1]
        assert 1000 < relay.sent.count(b"HPUB jobs ") <= 4000  # the batches in flight

    assert fields(outcomes, "id", "is_duplicate") == sorted((str(number), False) for number in range(6000))
    assert len({outcome["ref"] for outcome in outcomes}) == job_count(server) == 6000


@pytest.mark.costly
def test_no_call_outlasts_its_timeout(server, start, language):
    good(thebes("queue", "set", "jobs", "--priorities", "--server", server.url()))
    with Relay(server.port) as relay:
        producer = start(language, "call", servers=relay.url, timeout=3)
        job = until(lambda: "ref" in (added := producer.call("add", {}, wants_result=True)) and added, "a job")
        relay.vanish()
        producer.send("add", {}, priority=1)
        producer.send("result", job, timeout=3)
        producer.send("gather", 3, {}, padding=900_000)
        producer.send("add_many", [{"data": "x" * 100}] * 10_000)
        producer.send("close")

        added, result, gathered, many, _ = producer.results()[-5:]
        assert [outcome["error"] for outcome in many] == ["unavailable"] * 10_000
        assert (added["error"], result["error"], gathered) == ("unavailable", "unavailable", {"unavailable": 3})
        assert max(event["seconds"] for event in producer.events("result")[-5:]) < 5.5  # two steps would take 6


@pytest.mark.bulk
def test_two_megabits_cost_no_connection_no_copy_and_no_attempt(server, start, language):
    good(thebes("queue", "set", "jobs", "--ack-wait", "15s", "--auto-renew", "0s", "--server", server.url()))
    with Relay(server.port, 250_000) as relay:
        producer = start(language, "call", servers=relay.url, timeout=300)
        producer.send("gather", 20, {"name": "medium"}, padding=200_000)
        producer.send("gather", 1, {"name": "large"}, padding=1_000_000)
        assert producer.results(300) == [{"stored": 20}, {"stored": 1}]
        assert relay.sent.count(b"HPUB jobs ") == 21

        worker = start(language, "work", servers=relay.url, concurrency=32)
        assert fields(worker.awaits("done", 21, 300), "attempt") == [(1,)] * 21
        until(lambda: job_count(server) == 0, "an empty queue")
        assert relay.connection_count == 2


def test_a_job_that_exceeds_the_bytes_of_a_pull_is_pulled_alone(server, start, language):
    producer = start(language, "call", servers=server.url())
    for padding in (0, 900_000, 0):
        assert producer.call("gather", 2, {"name": padding}, padding=padding) == {"stored": 2}
    worker = start(language, "work", servers=server.url(), concurrency=8)
    assert fields(worker.awaits("done", 6), "attempt") == [(1,)] * 6
