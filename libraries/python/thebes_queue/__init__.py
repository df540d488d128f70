# SPDX-License-Identifier: Apache-2.0
"""Producers and workers for the job queues of Thebes, on nats-py. Durations are seconds."""

from ._connection import QueueError
from ._job import Job, Permanent, Snooze
from ._queue import AddedJob, Queue
from ._worker import Worker

__all__ = ["AddedJob", "Job", "Permanent", "Queue", "QueueError", "Snooze", "Worker"]
