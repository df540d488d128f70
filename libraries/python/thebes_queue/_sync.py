# SPDX-License-Identifier: Apache-2.0
"""Queue for synchronous code. Its coroutines run in the caller's thread, where they block instead of suspending."""

from collections.abc import Coroutine, Iterable
from dataclasses import dataclass, field
from typing import Any, Self, Unpack

from ._background import BlockingConnection
from ._connection import QueueError
from ._encoding import AddOptions, Duration, JobId, NewJob
from ._queue import AddedJob, CancelOutcome, JobHandle, JobStatus, Queue


@dataclass(frozen=True, slots=True)
class SyncAddedJob(JobHandle):
    _queue: SyncQueue = field(repr=False, compare=False)

    def result(self, timeout: Duration | None = None) -> Any:
        """Waits until the job is completed, and returns what its handler has returned."""
        return self._queue.result(self, timeout)


class _BlockingQueue(Queue):
    _connection_type = BlockingConnection


class SyncQueue:
    """Has the methods of Queue, without `await`. Threads and forked processes can share one SyncQueue."""

    _queue_type: type[Queue] = _BlockingQueue

    def __init__(self, name: str, *, timeout: Duration = 30, **options: Any) -> None:
        self._queue = self._queue_type(name, timeout=timeout, **options)

    def add(self, data: object, **options: Unpack[AddOptions]) -> SyncAddedJob:
        return self._handle_of(_finish(self._queue.add(data, **options)))

    def add_many(self, jobs: Iterable[NewJob]) -> list[SyncAddedJob | QueueError]:
        outcomes = _finish(self._queue.add_many(jobs))
        return [outcome if isinstance(outcome, QueueError) else self._handle_of(outcome) for outcome in outcomes]

    def get(self, job: JobHandle | JobId) -> JobStatus | None:
        return _finish(self._queue.get(job))

    def result(self, job: JobHandle | JobId, timeout: Duration | None = None) -> Any:
        return _finish(self._queue.result(job, timeout))

    def cancel(self, job: JobHandle | JobId) -> CancelOutcome:
        return _finish(self._queue.cancel(job))

    def retry(self, job: JobHandle | JobId) -> bool:
        return _finish(self._queue.retry(job))

    def counts(self) -> dict[str, int]:
        return _finish(self._queue.counts())

    def close(self) -> None:
        _finish(self._queue.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _handle_of(self, job: AddedJob) -> SyncAddedJob:
        return SyncAddedJob(job.id, job.ref, job.is_duplicate, self)


def _finish[T](call: Coroutine[Any, Any, T]) -> T:
    try:
        call.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call has suspended")
