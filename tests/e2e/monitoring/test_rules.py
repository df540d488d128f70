# SPDX-License-Identifier: Apache-2.0
"""Each rule for Prometheus is silent before its fault, fires for as long as the fault lasts, and ends after it."""
import json

import pytest
import yaml

from exposition import promtool
from support.harness import ROOT

pytestmark = [pytest.mark.thebes, pytest.mark.bulk]
RULES = ROOT / "monitoring/prometheus-rules.yaml"
GOOD, BAD = 60, 900  # steps of two minutes; the fault lasts longer than any range of a rule


def gauge(good, bad):
    return [good] * GOOD + [bad] * BAD + [good] * GOOD


def counter(step=1):
    return [0] * GOOD + [step * i for i in range(BAD)] + [step * BAD] * GOOD


FAULTS = [
    ("NodeDown", {"up": gauge(1, 0), "start_time_seconds": gauge(5, "stale")}),
    ("MemberUnreachable", {"members_online": gauge(3, 2), "members": gauge(3, 3)}),
    ("StreamsWithoutLeader", {"streams_leaderless": gauge(0, 1)}),
    ("FrequentElections", {"raft_elections_total": counter(), "stations": gauge(1, 1)}),
    ("MemoryFull", {"memory_used": gauge(50, 95), "memory_budget": gauge(100, 100)}),
    ("DataMemoryAlmostFull", {"memory_data": gauge(50, 95), "memory_data_max": gauge(100, 100)}),
    ("CertificateExpires", {"certificate_expiry_time_seconds": gauge(90 * 86400, 86400)}),
    ("ReloadRejected", {"config_rejected": gauge(0, 1)}),
    ("SeriesOmitted", {"omitted_streams": gauge(0, 0), "omitted_groups": gauge(0, 1)}),
    ("LinkDown", {"link_up": gauge(1, 0)}),
    ("RouteBridged", {"link_bridged": gauge(0, 1)}),
    ("LinkFlapping", {"link_reconnects_total": counter()}),
    ("LinkSaturated", {"link_saturated": gauge(0, 1)}),
    ("LinkDropsMessages", {"link_dropped_messages_total": counter()}),
    ("DiskAlmostFull", {"disk_usable_bytes": gauge(50, 5), "disk_size_bytes": gauge(100, 100)}),
    ("DiskWillBeFull", {"disk_usable_bytes": gauge(50, 0), "disk_size_bytes": gauge(100, 100)}),
    ("StorageLimitWillBeReached", {"jetstream_storage": gauge(50, 100), "storage_max": gauge(100, 100)}),
    ("PublishesRefused", {"publishes_refused_total": counter()}),
    ("Damage", {"stations_in_doubt": gauge(0, 1), "catalogue_in_doubt": gauge(0, 0)}),
    ("Damage", {"stations_in_doubt": gauge(0, 0), "catalogue_in_doubt": gauge(0, 1)}),
    ("DamageUnrepaired", {"replicas_unrepairable": gauge(0, 1)}),
    ("DamageUnrepaired", {"scrub_unrepaired": gauge(0, 1)}),
    ("DiskFaults", {"log_reads_damaged_total": counter(), "raft_segments_repaired_total": counter(0), "log_disk_hangs_total": counter(0)}),
    ("DiskFaults", {"scrub_findings_total": counter()}),
    ("SlowSync", {"log_commit_seconds_bucket 0.1": counter(0), "log_commit_seconds_bucket 1": counter(), "log_commit_seconds_bucket +Inf": counter()}),
    ("GroupBehind", {"group_oldest_age_seconds": gauge(1, 900)}),
    ("GroupStuck", {"group_oldest_deliveries": gauge(1, 3)}),
    ("DeadLetters", {"stream_failed_total": counter()}),
    ("DeadLettersDiscarded", {"stream_dead_letters_discarded_total": counter()}),
    ("GroupStopped", {"group_stopped": gauge(0, 1)}),
    ("TierFails", {"stream_tier_failing": gauge(0, 1)}),
    ("ReplicaLags", {"stream_replica_lag_entries": gauge(5, 5000)}),
    ("FlowWaits", {"flow_waiting": gauge(0, 1)}),
    ("FlowBehind", {"flow_lag": gauge(5, 20000)}),
    ("FlowBehind", {"flow_lag": gauge(5, 5), "flow_source_lag": gauge(5, 20000)}),
    ("FlowWindowOverdue", {"flow_window_overdue_seconds": gauge(0, 900)}),
    ("FlowFails", {"flow_failed_total": counter()}),
    ("GroupMissesMessages", {"group_missed_total": counter()}),
    ("FlowMissesMessages", {"flow_missed_total": counter()}),
    ("FlowHoldsSourceDisk", {"flow_source_held_bytes": gauge(2**20, 2**34)}),
    ("BackupOld", {"backup_age_seconds": gauge(86400, 2 * 86400)}),
    ("TierRequestsFail", {"tier_failures_total": counter()}),
]


def series(key, values):
    name, _, bucket = key.partition(" ")
    labels = 'job="j",instance="a"' + (f',le="{bucket}"' if bucket else "")
    return {"series": f"{name if name == 'up' else 'thebes_' + name}{{{labels}}}", "values": " ".join(map(str, values))}


def firing(first, last, count):
    """Expects the alert in `count` of the steps from `first` to `last`."""
    query = f'sum(count_over_time(ALERTS{{alertstate="firing"}}[{2 * (last - first) + 1}m])) or vector(0)'
    return {"expr": query, "eval_time": f"{2 * last}m", "exp_samples": [{"labels": "{}", "value": count}]}


def test_every_rule_fires_without_a_gap_during_a_fault_of_thirty_hours(tmp_path):
    rules = {rule["alert"].removeprefix("Thebes"): rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]}
    assert set(rules) == {name for name, _ in FAULTS}
    end = GOOD + BAD
    checks = [firing(0, GOOD - 1, 0), firing(GOOD + 20, end - 1, BAD - 20), firing(end + 35, end + GOOD - 1, 0)]
    for number, (name, inputs) in enumerate(FAULTS):
        (tmp_path / f"{name}.rules").write_text(json.dumps({"groups": [{"name": name, "rules": [rules[name]]}]}))
        case = {"interval": "2m", "input_series": [series(*each) for each in inputs.items()], "promql_expr_test": checks}
        (tmp_path / f"{name}-{number}.yaml").write_text(json.dumps({"rule_files": [f"{name}.rules"], "evaluation_interval": "2m", "tests": [case]}))
        assert "SUCCESS" in promtool("test", "rules", tmp_path / f"{name}-{number}.yaml")
