# SPDX-License-Identifier: Apache-2.0
"""Producers and workers for the job queues of Thebes, on nats-py. A duration is seconds, or a timedelta."""

from ._connection import QueueError
from ._encoding import AddOptions, NewJob
from ._fake import FakeQueue, FakeSyncQueue
from ._job import Job, Permanent, Snooze
from ._queue import AddedJob, JobStatus, Queue
from ._sync import SyncAddedJob, SyncQueue
from ._worker import Worker

__all__ = ["AddOptions", "AddedJob", "FakeQueue", "FakeSyncQueue", "Job", "JobStatus", "NewJob", "Permanent", "Queue",
           "QueueError", "Snooze", "SyncAddedJob", "SyncQueue", "Worker"]
