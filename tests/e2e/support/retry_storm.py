# SPDX-License-Identifier: Apache-2.0
"""A blocking producer and worker that is quick enough to make a million jobs wait for their retry."""
import json
import os
from pathlib import Path

from support.plain_client import Client

WINDOW = 2000
TRACEBACK = b'File "worker.py", line 12, in send; ' * 12


class QueueClient(Client):
    def __init__(self, port: int, **login: str) -> None:
        super().__init__(port, {"headers": True, **login})

    def next_message(self) -> tuple[bytes, bytes]:
        """Returns the reply subject, which may be empty, and the headers with the payload."""
        while not (words := self.lines.readline().split())[0].endswith(b"MSG"):
            if words[0] == b"PING":
                self.socket.sendall(b"PONG\r\n")
        has_reply = len(words) == (6 if words[0] == b"HMSG" else 5)
        return words[3] if has_reply else b"", self.lines.read(int(words[-1]) + 2)[:-2]

    def add(self, queue: str, count: int) -> None:
        job = b"PUB %s %s 3\r\njob\r\n" % (queue.encode(), self.reply)
        for first in range(0, count, WINDOW):
            size = min(WINDOW, count - first)
            self.socket.sendall(job * size)
            for _ in range(size):
                answer = self.next_message()[1]
                assert b'"seq"' in answer and b'"error"' not in answer, answer

    def fetch(self, queue: str, count: int) -> list[bytes]:
        """Returns the ack subjects of exactly so many jobs."""
        pull = json.dumps({"batch": count, "expires": 120 * 10**9}).encode()
        subject = b"$JS.API.CONSUMER.MSG.NEXT.%s.workers" % queue.encode()
        self.socket.sendall(b"PUB %s %s %d\r\n%s\r\n" % (subject, self.reply, len(pull), pull))
        jobs = []
        while len(jobs) < count:
            ack_subject, content = self.next_message()
            assert ack_subject, content
            jobs.append(ack_subject)
        return jobs

    def answer(self, jobs: list[bytes], word: bytes, error: bytes = b"") -> None:
        """Each error ends with the sequence of its job. Returns when the server has confirmed the last answer."""
        lines = []
        for job in jobs:
            reason = b"Thebes-Reason: %s%s\r\n" % (error, job.split(b".")[-4]) if error else b""
            header, reply = b"NATS/1.0\r\n%s\r\n" % reason, self.reply if job is jobs[-1] else b""
            sizes = len(header), len(header) + len(word)
            lines.append(b"HPUB %s %s %d %d\r\n%s%s\r\n" % (job, reply, *sizes, header, word))
        self.socket.sendall(b"".join(lines))
        assert self.next_message() == (b"", b"")

    def run(self, queue: str, count: int, word: bytes = b"+ACK", error: bytes = b"", window: int = WINDOW) -> None:
        """Adds jobs, and answers each with `word`."""
        for first in range(0, count, window):
            size = min(window, count - first)
            self.add(queue, size)
            self.answer(self.fetch(queue, size), word, error)

    def fail(self, queue: str, count: int) -> None:
        self.run(queue, count, b"-NAK", TRACEBACK)


def process_costs(pid: int) -> tuple[float, int]:
    """Returns the CPU seconds of a process, and the bytes that it has written to files and sockets."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    counters = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"), int(counters["wchar"])
