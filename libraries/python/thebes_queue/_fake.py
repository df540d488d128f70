# SPDX-License-Identifier: Apache-2.0
"""Queues for tests of producers. They need no server, and run no job."""

import itertools
import re
from collections.abc import Iterable
from typing import Any, Literal, override

from ._connection import QueueError
from ._encoding import Duration, JobId, NewJob, encode_job
from ._job import Job
from ._queue import AddedJob, CancelOutcome, JobHandle, JobStatus, Queue, selector_of
from ._sync import SyncQueue

DELAY_HEADERS = ("Thebes-Delay", "Thebes-Deliver-At")
ID_BYTES_MAX = 256


class FakeQueue(Queue):
    """Checks jobs as Queue does, and keeps them in `jobs` until they are cancelled or replaced."""

    def __init__(self, name: str = "fake", **options: Any) -> None:
        super().__init__(name, **options)
        self.jobs: list[Job] = []
        self._cancelled: list[Job] = []
        self._name, self._sequences = name, itertools.count(1)

    @override
    async def get(self, job: JobHandle | JobId) -> JobStatus | None:
        if not (found := self._find(job) or _find_among(self._cancelled, job)):
            return None
        return JobStatus(found.id, found.ref, "cancelled" if found in self._cancelled else _state_of(found), 0, None,
                         None, False, found.name)

    @override
    async def result(self, job: JobHandle | JobId, timeout: Duration | None = None) -> Any:
        status, id = await self.get(job), selector_of(job).get("job_id")
        if status and status.state == "cancelled":
            raise QueueError(self._name, "cancelled", "the job was cancelled")
        if not status and id and await self.get(id):
            raise QueueError(self._name, "replaced", "a newer job has its id")
        raise QueueError(self._name, "timeout" if status else "unknown", "a fake queue runs no job")

    @override
    async def cancel(self, job: JobHandle | JobId) -> CancelOutcome:
        if found := self._find(job):
            self.jobs.remove(found)
            self._cancelled.append(found)
        return "cancelled" if found else "unknown"

    @override
    async def retry(self, job: JobHandle | JobId) -> bool:
        found = self._find(job)
        return bool(found and [found.headers.pop(name) for name in DELAY_HEADERS if name in found.headers])

    @override
    async def counts(self) -> dict[str, int]:
        states: list[str] = [*map(_state_of, self.jobs)]
        return {state: states.count(state) for state in ("delayed", "dead", "waiting", "running", "retrying")}

    @override
    async def close(self) -> None:
        pass

    @override
    async def _add(self, jobs: Iterable[NewJob]) -> list[AddedJob | QueueError]:
        encoded = [encode_job(**job) for job in jobs]
        return [self._record(Job(payload, headers, f"1:{next(self._sequences)}")) for payload, headers in encoded]

    def _record(self, job: Job) -> AddedJob | QueueError:
        if job.id and (re.search(r"^@|[\x00-\x1f\x7f]", job.id) or len(job.id.encode()) > ID_BYTES_MAX):
            rule = f"an id has up to {ID_BYTES_MAX} bytes, no control character, and no @ at its start"
            return QueueError(self._name, "refused", rule)
        if job.id and (earlier := self._find(job.id)):
            if (if_exists := job.headers.get("Thebes-If-Exists")) == "keep":
                return AddedJob(earlier.id, earlier.ref, True, self)
            if if_exists != "replace":
                return QueueError(self._name, "taken", f"an unfinished job has the id {job.id}")
            self.jobs.remove(earlier)
        if job.id:
            self._cancelled = [one for one in self._cancelled if one.id != job.id]
        self.jobs.append(job)
        return AddedJob(job.id, job.ref, False, self)

    def _find(self, job: JobHandle | JobId) -> Job | None:
        return _find_among(self.jobs, job)


class FakeSyncQueue(SyncQueue):
    """A FakeQueue for code that uses SyncQueue."""

    _queue_type = FakeQueue
    _queue: FakeQueue

    def __init__(self, name: str = "fake", **options: Any) -> None:
        super().__init__(name, **options)

    @property
    def jobs(self) -> list[Job]:
        return self._queue.jobs


def _find_among(jobs: list[Job], job: JobHandle | JobId) -> Job | None:
    selector = selector_of(job)
    ref = selector.get("seq") or selector.get("job")
    return next((one for one in jobs if (one.ref == ref if ref else one.id == selector["job_id"])), None)


def _state_of(job: Job) -> Literal["delayed", "waiting"]:
    return "delayed" if any(name in job.headers for name in DELAY_HEADERS) else "waiting"
