# SPDX-License-Identifier: Apache-2.0
"""Draws from a seed the features of a station or stream, and the operations that run while it is written."""
import random
from dataclasses import dataclass

OPERATIONS = ("backup", "planned", "unplanned", "leave", "recover", "partitions", "replicas", "right")
RETENTIONS = ("age", "messages", "bytes", "ack", "workqueue", "key")
COPIES = {"mirror": "archive", "source": "all", "flow": "out", "windows": "counts", "totals": "sums"}  # the station that each kind of copy fills
AGGREGATES = ("windows", "totals")
FLOWS = ("flow", *AGGREGATES)  # each is also the name of its flow
BACKLOG = 300  # messages of a burst, and keys


@dataclass(frozen=True)
class Plan:
    seed: int
    operations: tuple
    nodes: int  # of the first site
    other_nodes: int  # of the site that a restore or a switch leads to
    replicas: int
    is_station: bool
    partitions: int
    retention: str
    limit: int  # in messages, for the retention by messages or bytes
    size: int  # of a payload
    features: frozenset

    def has(self, feature):
        return feature in self.features

    @property
    def copies(self):
        return [kind for kind in COPIES if self.has(kind)]

    @property
    def waits_for_acks(self):
        return self.retention in ("ack", "workqueue")

    @property
    def has_limit(self):
        return self.retention in ("messages", "bytes")

    @property
    def max_bytes(self):
        return self.limit * (self.size + 200)

    def random(self, *purpose):
        """Returns a generator of its own for each purpose, so that the timing of one task does not change the draws of another."""
        return random.Random(repr((self.seed, *purpose)))

    def __str__(self):
        kind = f"station of {self.partitions}" if self.is_station else "stream"
        limit = f" {self.limit}" if self.has_limit else ""
        moves = {"backup", "planned", "unplanned"} & set(self.operations)
        nodes = f"{self.nodes} to {self.other_nodes}" if moves else self.nodes
        return (f"{' then '.join(self.operations)}; nodes {nodes}, replicas {self.replicas}; {kind}, retention {self.retention}{limit}, "
                f"{self.size} bytes; {' '.join(sorted(self.features)) or 'plain'}")


def draw(seed):
    """Returns the plan of a seed. Consecutive seeds begin with different operations."""
    rng = random.Random(seed)
    operations = draw_operations(rng, OPERATIONS[seed % len(OPERATIONS)])
    needs_cluster = {"leave", "recover", "replicas"} & set(operations)
    nodes = 3 if needs_cluster or rng.random() < 0.25 else 1
    needs_station = {"partitions", "right"} & set(operations)
    excluded = {"workqueue"} if needs_station else set()
    excluded |= {"key"} if "partitions" in operations else set()
    retention = rng.choice([each for each in RETENTIONS if each not in excluded])
    is_station = retention != "workqueue" and (bool(needs_station) or rng.random() < 0.6)
    size = rng.choice((60, 1500, 20_000) if "backup" in operations else (60, 1500, 1500, 6000))
    return Plan(seed=seed, operations=operations, nodes=nodes, other_nodes=3 if rng.random() < 0.2 else 1,
                replicas=1 if "replicas" in operations else nodes, is_station=is_station,
                partitions=2 if is_station and size <= 1500 and rng.random() < 0.3 else 1, retention=retention,
                limit=rng.choice((100, BACKLOG)), size=size, features=draw_features(rng, operations, retention, is_station, size) | draw_devices(seed))


def draw_operations(rng, first):
    """A third of the plans have a second operation, which shows what the first one has left behind."""
    if first == "leave" or rng.random() < 2 / 3:
        return (first,)
    seconds = ["backup", "planned", "unplanned", "partitions", "right"]
    if first in ("recover", "replicas"):
        seconds += ["leave", "recover"]
    return first, rng.choice(seconds)


def draw_devices(seed):
    """Has a generator of its own, and so changes no other draw."""
    return {"mqtt"} if random.Random(repr((seed, "mqtt"))).random() < 0.35 else set()


def draw_features(rng, operations, retention, is_station, size):
    """Leaves out the combinations for which the manual promises nothing."""
    odds = {"batches": 0.4, "delays": 0.4, "dead-letters": 0.4, "mirror": 0.4, "source": 0.35, "flow": 0.35, "full-copy": 0.5, "emptied-source": 0.5,
            "counters": 0.25 if retention == "age" or (retention == "key" and not is_station) else 0,
            "tier": 0.5 if retention in ("age", "messages", "bytes") and size >= 1500 else 0}
    features = {feature for feature, chance in odds.items() if rng.random() < chance}
    if "right" in operations and not features & set(COPIES):
        features.add(rng.choice(("mirror", "source", "flow")))
    features |= {kind for kind in AGGREGATES if rng.random() < 0.25}
    if retention == "workqueue":
        features -= set(FLOWS)  # their groups would overlap with the workers
    if "counters" in features:
        features -= {"delays", "tier"}
    if "recover" in operations and retention in ("messages", "bytes"):
        features.discard("tier")  # the lost nodes have deleted objects that the remaining one still lists, and readers wait for those
    if not features & {"mirror", "source"}:
        features.discard("full-copy")
    if "source" not in features or "full-copy" in features:
        features.discard("emptied-source")
    return frozenset(features)
