# SPDX-License-Identifier: Apache-2.0
"""Draws configurations of streams and consumers. A table has the alternatives for each independent part of one."""
import random

from parity.stream_steps import HOUR, Config
from support.differences import intended

KEYS = ("k0", "k1", "k2", "k3")
TIMES = ("2001-02-03T04:05:06Z", "2001-02-03T04:05:06.5+02:00", "2001-02-03T04:05:06.123456789-07:30")
FUTURE = ("2101-02-03T04:05:06Z", "2101-02-03T04:05:06.25+09:00")

type Table = list[list[Config]]


def values(key: str, *alternatives: object) -> list[Config]:
    return [{key: value} for value in alternatives]


def draw(r: random.Random, table: Table, chance: float) -> Config:
    return {key: value for part in table if r.random() < chance for key, value in r.choice(part).items()}


def stream_behaviour(name: str) -> Table:
    """Returns the settings that change what is stored. None of them starts a timer that a scenario could reach."""
    return [
        values("retention", "limits", "interest", "workqueue"),
        values("storage", "file", "memory"),
        values("max_msgs", 5, 12),
        [*values("max_msgs_per_subject", 1, 3),
         {"max_msgs_per_subject": 2, "discard": "new", "discard_new_per_subject": True}],
        values("discard", "new"),
        values("first_seq", 1000),
        values("subject_transform", {"src": f"store.{name}.k3", "dest": f"store.{name}.k0"}),
        values("compression", "s2"),
    ]


def bucket(r: random.Random, name: str) -> Config:
    return {"subjects": [f"$KV.{name}.>"], "max_msgs_per_subject": r.choice([1, 1, 3, 64]), "discard": "new",
            "deny_delete": True, "storage": r.choice(["file", "memory"])}


def start_positions(subjects: list[str]) -> list[Config]:
    everything = {"filter_subject": subjects[0].rpartition(".")[0] + ".*"}
    return [
        *values("deliver_policy", "all", "new"),
        {"deliver_policy": "last"} | (everything if intended("deliver-last") else {}),
        {"deliver_policy": "last_per_subject"} | everything,
        *({"deliver_policy": "by_start_sequence", "opt_start_seq": seq} for seq in (1, 4, 9)),
        *({"deliver_policy": "by_start_time", "opt_start_time": time} for time in TIMES),
    ]


def reading(r: random.Random, subjects: list[str]) -> Config:
    """Returns the settings that select the messages of a consumer."""
    config = draw(r, [start_positions(subjects)], 0.6) | draw(r, [values("headers_only", True)], 0.2)
    filters = [{"filter_subject": r.choice(subjects)}, {"filter_subjects": r.sample(subjects, 2)}]
    return config if "filter_subject" in config else config | draw(r, [filters], 0.5)


ACKING: Table = [values("ack_policy", "all", "none"), values("max_ack_pending", 1, 4) + values("max_deliver", 1, 2, 3)]


def stream_settings(name: str) -> Table:
    origins = [{"name": "ORIGIN"} | more for more in (
        {}, {"opt_start_seq": 7}, {"filter_subject": "origin.a"}, *values("opt_start_time", *TIMES),
        {"subject_transforms": [{"src": "origin.*", "dest": "copy.{{wildcard(1)}}"}]},
        {"external": {"api": "$JS.other.API", "deliver": "from.other"}})]
    return [
        *stream_behaviour(name),
        values("description", "", "orders of the shop"),
        values("max_consumers", 0, -1, 5),
        values("max_bytes", 0, -1, 1 << 20),
        values("max_age", 0, HOUR // 60, HOUR),
        values("max_msg_size", 0, -1, 1024),
        values("duplicate_window", 0, HOUR // 60),
        values("no_ack", True),
        values("placement", {"cluster": "hub"}, {}),
        [{"subjects": None, "mirror": origin} for origin in origins] + values("sources", *([o] for o in origins)),
        values("republish", {"dest": "again.>"}, {"src": f"store.{name}.>", "dest": "again.>", "headers_only": True}),
        values("allow_direct", True), values("mirror_direct", True), values("deny_delete", True),
        values("deny_purge", True), values("allow_rollup_hdrs", True),
        values("consumer_limits", {"max_ack_pending": 500}, {"inactive_threshold": 2 * HOUR}),
        [{"allow_msg_ttl": True}, {"subject_delete_marker_ttl": HOUR}, {"allow_msg_counter": True},
         {"allow_msg_schedules": True}],
        values("allow_atomic", True), values("allow_batched", True),
        values("persist_mode", "default", "async"),
        values("metadata", {}, {"owner": "shop", "empty": ""}),
    ]


def consumer_settings(name: str) -> Table:
    push = {"deliver_subject": f"deliver.to.{name}"}
    return [
        *ACKING,
        values("description", "billing"),
        [*values("ack_wait", 0, HOUR), *values("backoff", [HOUR], [HOUR, 2 * HOUR])],
        values("replay_policy", "instant", "original"),
        values("sample_freq", "50", "100%"),
        [push, push | {"deliver_group": "group"}, push | {"idle_heartbeat": HOUR, "flow_control": True},
         push | {"rate_limit_bps": 80_000}, {"max_waiting": 7}, {"max_batch": 10, "max_expires": HOUR},
         {"max_bytes": 4096}, *({"priority_groups": ["jobs"], "priority_policy": policy}
                                for policy in ("overflow", "pinned_client", "prioritized"))],
        values("inactive_threshold", HOUR),
        values("num_replicas", 0, 1),
        values("mem_storage", True),
        values("pause_until", *FUTURE, TIMES[1]),
        values("metadata", {}, {"owner": "billing"}),
    ]
