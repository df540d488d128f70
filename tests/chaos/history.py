# SPDX-License-Identifier: Apache-2.0
"""What the clients of one stream observed, and the checker that compares it with the content of the replicas."""
import collections
from dataclasses import dataclass, field

DAMAGED = "(damaged payload)"


def payload_of(name):
    """Returns 100 to 3,000 bytes that depend only on the message id."""
    size = 100 + int(name.rpartition("-")[2]) * 7919 % 2900
    return ((name + " ") * (size // len(name) + 1))[:size].encode()


def name_of(payload):
    name = payload.partition(b" ")[0].decode(errors="replace")
    return name if name.rpartition("-")[2].isdecimal() and payload == payload_of(name) else DAMAGED


@dataclass
class Message:
    name: str  # the message id
    connection: object = None  # of the first attempt
    attempts: int = 0
    retry_at: float = 0
    seq: int = 0  # of the first PubAck


@dataclass
class History:
    stream: str
    sent: dict = field(default_factory=dict)  # message id -> Message, in the order of the first attempts
    acks: set = field(default_factory=set)  # (sequence, message id)
    deliveries: set = field(default_factory=set)  # (sequence, message id)

    def undelivered(self):
        return self.acks - self.deliveries


def reordered(history):
    """Yields messages that one connection sent once, and that were stored before an earlier such message."""
    last = {}
    for message in history.sent.values():
        if message.attempts == 1 and message.seq:
            if message.seq < last.get(message.connection, 0):
                yield message.seq, message.name
            last[message.connection] = message.seq


def check(history, replicas):
    """Returns {kind of violation: cases}. `replicas` is {node: {sequence: message id}}."""
    found = {kind: [] for kind in ("lost", "duplicated", "invented", "reordered", "diverged", "misdelivered", "skipped")}
    first = next(iter(replicas.values()))
    for node, stored in replicas.items():
        found["lost"] += [(node, seq, name) for seq, name in sorted(history.acks) if stored.get(seq) != name]
        found["duplicated"] += [(node, name) for name, count in collections.Counter(stored.values()).items() if count > 1]
        found["invented"] += [(node, seq, name) for seq, name in stored.items() if name not in history.sent]
        found["diverged"] += [(node, seq) for seq in sorted(stored.keys() | first.keys()) if stored.get(seq) != first.get(seq)]
    found["reordered"] = list(reordered(history))
    found["misdelivered"] = [(seq, name) for seq, name in sorted(history.deliveries) if first.get(seq) != name]
    found["skipped"] = sorted(history.undelivered())
    return found
