# SPDX-License-Identifier: Apache-2.0
"""Consumers that are created and deleted on a stream with a large backlog."""
import json
import random

import pytest

from support.harness import until
from support.plain_client import Client
from support.thread_reads import NO_SCRUB, foreground_reads

pytestmark = pytest.mark.jetstream


class Queue:
    """The interest stream Q."""

    def __init__(self, server):
        self.server, self.client = server, Client(server.port)
        self.client.request("$JS.API.STREAM.CREATE.Q", {"name": "Q", "subjects": ["q.>"], "retention": "interest"})

    def add(self, name, *filters, **more):
        config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": 3600 * 10**9, "max_ack_pending": -1, **more}
        if filters:
            config["filter_subjects"] = filters
        return self.client.request(f"$JS.API.CONSUMER.DURABLE.CREATE.Q.{name}", {"stream_name": "Q", "config": config})

    def delete(self, name):
        self.client.request(f"$JS.API.CONSUMER.DELETE.Q.{name}")

    def publish(self, subjects, size=1):
        for first in range(0, len(subjects), 500):
            *others, last = subjects[first:first + 500]
            self.client.socket.sendall(b"".join(b"PUB %s %d\r\n%s\r\n" % (s.encode(), size, b"x" * size) for s in others))
            self.client.request(last, b"x" * size)

    def fetch(self, name, count, acks=lambda seq: False):
        """Receives this number of messages, and acknowledges some. Returns the sequences of those."""
        pull = json.dumps({"batch": count}).encode()
        self.client.socket.sendall(b"PUB $JS.API.CONSUMER.MSG.NEXT.Q.%s r %d\r\n%s\r\n" % (name.encode(), len(pull), pull))
        replies = []
        while len(replies) < count:
            if (line := self.client.lines.readline()).startswith(b"MSG"):
                replies.append(line.split()[3])
        acked = {seq: reply for reply in replies if acks(seq := int(reply.split(b".")[5]))}
        self.client.socket.sendall(b"".join(b"PUB %s 0\r\n\r\n" % reply for reply in acked.values()))
        self.client.request(f"$JS.API.CONSUMER.INFO.Q.{name}")
        return set(acked)

    def state(self):
        """The answer waits for the sweeps of a stream of this size."""
        return self.client.request("$JS.API.STREAM.INFO.Q", {"deleted_details": True})["state"]

    def restart(self):
        self.server.stop()
        self.server.again()
        self.client = Client(self.server.port)
        self.state()


BACKLOG, SIZE = 12_000, 1000


@pytest.mark.thebes
@pytest.mark.parametrize("workers, received", [([[]], 0), ([["q.a"], ["q.b"]], 0), ([["q.*"]], BACKLOG)])
def test_removing_interest_reads_only_messages_that_can_lose_their_last(make_server, workers, received):
    server = make_server(jetstream=True, config=NO_SCRUB)
    q = Queue(server)
    for number, filters in enumerate(workers):
        q.add(f"worker{number}", *filters)
    for name in "deleted", "narrowed":
        q.add(name, "q.a", "q.b")
    q.add("last", "q.rare")
    q.publish(["q.a", "q.b"] * (BACKLOG // 2), SIZE)
    if received:
        q.fetch("worker0", received)
    q.restart()
    before = foreground_reads(server).bytes
    q.delete("deleted")
    q.add("narrowed", "q.none")
    q.delete("last")
    assert q.state()["messages"] == BACKLOG
    assert foreground_reads(server).bytes - before < BACKLOG * SIZE / 100
    q.delete("worker0")
    assert q.state()["messages"] == (BACKLOG // 2 if len(workers) == 2 else 0)
    if len(workers) == 2:  # this deletion has to read the subjects
        assert foreground_reads(server).bytes - before > BACKLOG * SIZE / 100, "the measure misses a sweep"


@pytest.mark.thebes
@pytest.mark.parametrize("seed", range(4))
def test_a_deletion_removes_exactly_the_messages_that_nobody_else_needs(server, seed):
    rng, q = random.Random(seed), Queue(server)
    long = "x" * 300  # the removals of one read do not fit into one record
    subjects = [f"q.{rng.choice('abc' if seq // 1500 % 2 else 'a')}.{rng.randrange(1 + 9 * seed)}{long}" for seq in range(6000)]
    needs = {}
    for number, kinds in enumerate(["", "a", "ab", "b", "c", rng.choice(["", "a", "bc"])]):
        q.add(f"c{number}", *[f"q.{kind}.*" for kind in kinds])
        needs[f"c{number}"] = {seq for seq, s in enumerate(subjects, 1) if not kinds or s[2] in kinds}
    q.publish(subjects)
    for name, seqs in needs.items():
        share = rng.choice([0, 0.5, 0.99, 1])
        seqs -= q.fetch(name, rng.choice([1, rng.randrange(1, len(seqs)), len(seqs)]), lambda seq, share=share: rng.random() < share)
    if seed % 2:
        q.restart()
    for name in rng.sample(sorted(needs), len(needs)):
        q.delete(name)
        del needs[name]
        state = q.state()
        assert set(range(state["first_seq"], state["last_seq"] + 1)) - set(state.get("deleted", [])) == set().union(*needs.values())


@pytest.mark.thebes
def test_a_temporary_consumer_outlasts_the_count_of_its_creation(server):
    q = Queue(server)
    q.add("worker")
    q.publish([f"q.{number}.x" for number in range(30_000)])
    filters = [f"q.*.{number}" for number in range(50)] + ["q.*.x"]  # each is compared with each subject
    assert q.add("brief", *filters, inactive_threshold=5_000_000)["num_pending"] == 30_000
    until(lambda: q.client.request("$JS.API.CONSUMER.NAMES.Q")["consumers"] == ["worker"], "the consumer to expire")
