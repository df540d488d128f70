# SPDX-License-Identifier: Apache-2.0
"""A blocking NATS connection that sends many requests at once, for large loads at little CPU time."""
import contextlib
import json
import uuid

from support.plain_client import Client

WRITE_BYTES = 4 * 2**20  # of requests without an answer


class Pipeline(Client):
    """A message is a subject, a payload, and the lines of its header."""

    def __init__(self, port, options=None, seconds=30):
        self.inbox, self.sent_count = b"_INBOX.%s." % uuid.uuid4().hex[:8].encode(), 0
        super().__init__(port, {"headers": True, "no_responders": True, **(options or {})}, self.inbox + b"*")
        self.socket.settimeout(seconds)

    def close(self):
        self.lines.close()
        self.socket.close()

    def encode(self, subject, payload=b"", header=b""):
        self.sent_count += 1
        if not header:
            return b"PUB %s %s%d %d\r\n%s\r\n" % (subject, self.inbox, self.sent_count, len(payload), payload)
        block = b"NATS/1.0\r\n%s\r\n\r\n" % header
        sizes = len(block), len(block) + len(payload)
        return b"HPUB %s %s%d %d %d\r\n%s%s\r\n" % (subject, self.inbox, self.sent_count, *sizes, block, payload)

    def receive(self):
        """Returns the subject, the reply subject, the header and the payload of the next message."""
        while (words := self.lines.readline().split()) and words[0] not in (b"MSG", b"HMSG"):
            if words[0] == b"PING":
                self.socket.sendall(b"PONG\r\n")
        has_header = bool(words) and words[0] == b"HMSG"
        if len(words) < 4 + has_header or len(body := self.lines.read(int(words[-1]) + 2)) < int(words[-1]) + 2:
            raise ConnectionError("the server has closed the connection")
        split = int(words[-2]) if has_header else 0
        return words[1], words[3] if len(words) == 5 + has_header else b"", body[:split], body[split:-2]

    def ask_all(self, messages):
        """Returns the payload of the answer to each message, or None if it has none, as after a failed connection."""
        answers, first, at = [None] * len(messages), self.sent_count + 1, 0
        with contextlib.suppress(OSError):
            while at < len(messages):
                parts, size = [], 0
                while at < len(messages) and size < WRITE_BYTES:
                    parts.append(self.encode(*messages[at]))
                    size, at = size + len(parts[-1]), at + 1
                self.socket.sendall(b"".join(parts))
                for _ in parts:
                    subject, _, header, payload = self.receive()
                    answers[int(subject[len(self.inbox):]) - first] = None if header else payload
        return answers

    def fetch(self, subject, body):
        """Sends a pull or a direct get of a batch, and returns its messages as `receive` does."""
        self.socket.sendall(self.encode(subject, json.dumps(body).encode()))
        messages = []
        while not (message := self.receive())[2].startswith(b"NATS/1.0 "):
            messages.append(message)
            if len(messages) == body["batch"] and message[1].startswith(b"$JS.ACK."):
                break
        return messages
