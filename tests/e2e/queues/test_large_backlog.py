# SPDX-License-Identifier: Apache-2.0
"""Many unacknowledged jobs: a purge or a deletion ends exactly the right ones, and a retry reads little from the disk."""
import json
from pathlib import Path

import pytest

from support.harness import until
from support.plain_client import Client
from support.thread_reads import NO_SCRUB, foreground_reads

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.store_files]
BATCH = 500


class Queue(Client):
    """The stream S with jobs that its consumer C has delivered. The payload of a job begins with its sequence."""

    def __init__(self, server, count, size=0, stream=None, consumer=None):
        super().__init__(server.port)
        self.server, self.size = server, size
        self.request("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "retention": "workqueue", **(stream or {})})
        self.request("$JS.API.CONSUMER.DURABLE.CREATE.S.C", {"stream_name": "S", "config": {
            "durable_name": "C", "ack_policy": "explicit", "max_ack_pending": -1, "ack_wait": 3600 * 10**9, **(consumer or {})}})
        for first in range(1, count, BATCH):
            jobs = [(seq % 20000, self.job(seq)) for seq in range(first, first + BATCH)]
            self.socket.sendall(b"".join(b"PUB s.%d %d\r\n%s\r\n" % (key, len(job), job) for key, job in jobs[:-1]))
            self.request(f"s.{jobs[-1][0]}", jobs[-1][1])

    def job(self, seq):
        return (b"%d " % seq).ljust(self.size + seq % 7, b"x")

    def fetch(self, count):
        seqs = []
        while len(seqs) < count:
            batch = b"%d" % min(BATCH, count - len(seqs))
            self.socket.sendall(b"PUB $JS.API.CONSUMER.MSG.NEXT.S.C r %d\r\n%s\r\n" % (len(batch), batch))
            for _ in range(int(batch)):
                self.wait_for(b"MSG")
                job = self.lines.readline()[:-2]
                seqs.append(int(job.split()[0]))
                assert job == self.job(seqs[-1])
        return seqs

    def answer(self, seqs, word):
        self.socket.sendall(b"".join(b"PUB $JS.ACK.S.C.1.%d.%d.0.0 %d\r\n%s\r\n" % (seq, seq, len(word), word) for seq in seqs))

    def info(self):
        return self.request("$JS.API.CONSUMER.INFO.S.C")

    def retry(self, seqs):
        """Returns the bytes and the calls with which the server has read for each retry."""
        before = foreground_reads(self.server)
        self.answer(seqs, b"-NAK")
        assert self.fetch(len(seqs)) == list(seqs)
        return [(after - first) / len(seqs) for first, after in zip(before, foreground_reads(self.server), strict=True)]


@pytest.mark.parametrize("consumer", [{}, {"metadata": {"thebes.ordered_by": "subject"}}], ids=["plain", "ordered"])
def test_purges_end_exactly_the_deliveries_of_their_jobs(make_server, consumer):
    server = make_server(jetstream=True)
    queue = Queue(server, 30000, consumer=consumer)
    queue.fetch(20000)  # with an order, the others wait for the first job of their key
    assert queue.request("$JS.API.STREAM.PURGE.S", {"seq": 19001})["purged"] == 19000
    info = queue.info()
    assert (info["num_ack_pending"], info["num_pending"], info["ack_floor"]["stream_seq"]) == (1000, 10000, 19000)
    assert sorted(queue.fetch(10000)) == list(range(20001, 30001))

    assert queue.request("$JS.API.STREAM.PURGE.S")["purged"] == 11000
    info = queue.info()
    assert (info["num_ack_pending"], info["num_pending"], info["ack_floor"]["stream_seq"]) == (0, 0, 30000)
    queue.request("s.10000", queue.job(30001))  # the key of a purged job
    assert queue.fetch(1) == [30001]
    queue.request("$JS.API.STREAM.DELETE.S")
    assert server.stop() == 0


@pytest.mark.parametrize("journal", ["", "journal { slot_size: 4MB, slot_count: 4 }"], ids=["journal", "segments"])
def test_a_scattered_retry_reads_only_its_job(make_server, journal):
    queue = Queue(make_server(jetstream=True, config=NO_SCRUB + journal + "\nmax_payload: 64KB"), 32000, size=1000)
    queue.fetch(32000)
    for first in 50, 3000, 6000:
        assert queue.size < queue.retry(range(first, first + 2500, 97))[0] < 16000
    assert queue.retry(range(9000, 13000))[1] < 0.5  # neighbours are read together


def test_a_retry_finds_its_job_after_the_segment_was_rewritten(make_server):
    server = make_server(jetstream=True, config="journal { slot_size: 4MB, slot_count: 4 }\nmax_payload: 64KB")
    queue, failed = Queue(server, 32000, size=1000), range(7, 32000, 20)
    queue.answer(sorted(set(queue.fetch(32000)) - set(failed)), b"+ACK")
    queue.request("$JS.API.STREAM.CREATE.O", {"name": "O", "subjects": ["o"], "max_msgs": 1})

    def is_rewritten():
        queue.request("o", json.dumps("x" * 60000).encode())
        return any(Path(server.store).glob("**/*-*.seg"))
    until(is_rewritten, "a rewrite")
    queue.retry(failed)
