# SPDX-License-Identifier: Apache-2.0
"""The neighbours by the names that `--rows` takes."""
from . import above_quota, memory, passwords, removed_account, requests, shared_quota
from .neighbour import Neighbour

NEIGHBOURS: dict[str, type[Neighbour]] = {
    "stuck": memory.StuckSubscribers,
    "stuck-cluster": memory.StuckSubscribersInCluster,
    "unacknowledged": memory.UnacknowledgedDeliveries,
    "old-password": passwords.OldPassword,
    "first-logins": passwords.OldPasswordBesideFirstLogins,
    "rest-batch": shared_quota.RestBatch,
    "mqtt-wildcard": shared_quota.MqttWildcard,
    "scans": requests.Scans,
    "purges": requests.Purges,
    "schedules": above_quota.Schedules,
    "core-publisher": above_quota.CorePublisher,
    "removed-account": removed_account.RemovedAccount,
}
