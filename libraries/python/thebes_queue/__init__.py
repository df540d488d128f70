# SPDX-License-Identifier: Apache-2.0
"""Producers and workers for the job queues of Thebes, on nats-py. Durations are seconds."""

from ._connection import QueueError
from ._job import Job, Permanent, Snooze
from ._queue import AddedJob, JobStatus, Queue
from ._worker import Worker

__all__ = ["AddedJob", "Job", "JobStatus", "Permanent", "Queue", "QueueError", "Snooze", "Worker"]
