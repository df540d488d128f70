# SPDX-License-Identifier: Apache-2.0
"""The producer's side of a queue."""

import asyncio
import json
import math
import time
import uuid
from collections import Counter
from collections.abc import Awaitable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple, Self, Unpack

from ._background import SharedConnection
from ._connection import REFUSALS, Answer, Connection, QueueError, log
from ._encoding import AddOptions, Duration, JobId, NewJob, encode_job, id_text, seconds_of
from ._job import job_ref
from ._link import Message, message_of, size_of
from ._window import BYTES_MAX

POLL_S = 5  # short, because a poll is lost if the leader fails
PATIENCE_S = 8  # for requests about jobs; the server gets two thirds of it, which must exceed a poll
RESULT_TIMEOUT_MIN_S = 1  # for the first answer
PRIORITIES_CHECK_S = 60
BATCHES_MAX = 4  # of one add_many() in flight, so that the server syncs one while the next is on its way
BATCH_BYTES_MAX = BYTES_MAX // BATCHES_MAX
BATCH_JOBS_MAX = 1000

CancelOutcome = Literal["cancelled", "already_delivered", "unknown"]


@dataclass(frozen=True)
class JobStatus:
    id: str | None
    ref: str  # PARTITION:SEQUENCE, as in `thebes job ls`
    state: Literal["delayed", "waiting", "running", "retrying", "dead", "completed", "cancelled"]
    attempts: int
    last_error: str | None
    result: Any
    is_result_dropped: bool
    name: str | None = None
    progress: Any = None  # of a running job
    result_text: str | None = None  # the JSON of the result, exactly as it is stored


@dataclass(frozen=True, slots=True)
class JobHandle:
    id: str | None
    ref: str
    is_duplicate: bool  # nothing was stored, because of if_exists="keep" or the caller's Nats-Msg-Id


@dataclass(frozen=True, slots=True)
class AddedJob(JobHandle):
    _queue: Queue = field(repr=False, compare=False)

    async def result(self, timeout: Duration | None = None) -> Any:
        """Waits until the job is completed, and returns what its handler has returned."""
        return await self._queue.result(self, timeout)


class _Outgoing(NamedTuple):
    message: Message
    id: str | None
    is_id_random: bool
    has_own_message_id: bool


class Queue:
    """Adds, finds and controls jobs. Each call lasts up to `timeout`. Other options go to nats.connect().

    Threads, event loops and forked processes can share one Queue."""

    _connection_type = SharedConnection

    def __init__(self, name: str, *, timeout: Duration = 30, **options: Any) -> None:
        self._shared, self._timeout = self._connection_type(name, options), seconds_of(timeout)
        self._priorities_checked_until = 0.0

    async def add(self, data: object, **options: Unpack[AddOptions]) -> AddedJob:
        """Returns when the job is stored. Bytes and text are stored as they are, and other data as JSON."""
        [outcome] = await self._add([{"data": data, **options}])
        if isinstance(outcome, QueueError):
            raise outcome
        return outcome

    async def add_many(self, jobs: Iterable[NewJob]) -> list[AddedJob | QueueError]:
        """Takes the arguments of add() for each job, and returns what add() would return or raise for it.

        An invalid argument raises an exception before any job is sent."""
        outcomes = await self._add(jobs)
        if errors := [outcome for outcome in outcomes if isinstance(outcome, QueueError)]:
            log.warning("%s (%d of %d jobs have an error)", errors[0], len(errors), len(outcomes))
        return outcomes

    async def get(self, job: JobHandle | JobId) -> JobStatus | None:
        """Returns the status of a job, given by the result of add() or by its id. None: the queue has no such job."""
        selector, deadline = selector_of(job), self._deadline()
        return _status_in(await self._shared.run(lambda connection: _ask(connection, "JOB_GET", selector, deadline)))

    async def result(self, job: JobHandle | JobId, timeout: Duration | None = None) -> Any:
        """Waits until the job is completed, also through outages, and returns what its handler has returned."""
        selector, began = selector_of(job), time.monotonic()
        seconds = math.inf if timeout is None else seconds_of(timeout)
        if not seconds >= 0:
            raise ValueError("a timeout is a number from 0")
        return await self._shared.run(lambda connection: _await_result(connection, selector, began, seconds),
                                      may_wait=False)

    async def cancel(self, job: JobHandle | JobId) -> CancelOutcome:
        """Removes a job. A handler that runs it is cancelled."""
        outcome: CancelOutcome = (await self._control("CANCEL", job))["outcome"]
        return outcome

    async def retry(self, job: JobHandle | JobId) -> bool:
        """Runs a delayed, retrying or dead job now. Returns False if there is no such job."""
        return bool((await self._control("JOB_RETRY", job))["retried"])

    async def counts(self) -> dict[str, int]:
        """Returns the numbers of delayed and dead jobs. A reader also gets waiting, running and retrying."""
        deadline = self._deadline()
        fields = {"groups": True, "only_jobs": True}
        answer = await self._shared.run(lambda connection: _ask(connection, "INFO", fields, deadline))
        counts: Counter[str] = Counter()
        for partition in answer["partitions"]:
            counts.update(partition["jobs"])
        return dict(counts)

    async def close(self) -> None:
        """Closes the connection of this process. A later call opens it again."""
        await self._shared.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _deadline(self) -> float:
        return time.monotonic() + self._timeout

    async def _control(self, verb: str, job: JobHandle | JobId) -> Any:
        selector, deadline = selector_of(job), self._deadline()
        return await self._shared.run(lambda connection: _control(connection, verb, selector, deadline))

    async def _add(self, jobs: Iterable[NewJob]) -> list[AddedJob | QueueError]:
        token, outgoing, prioritized = uuid.uuid4().hex, [], set()
        for number, job in enumerate(jobs):
            if not isinstance(job, Mapping):
                raise TypeError(f'a job is a mapping such as {{"data": ..., "id": ...}}, not {type(job).__name__}')
            payload, headers = encode_job(**job)
            given = job.get("headers") or ()
            if "Thebes-Priority" in headers or (given and "thebes-priority" in map(str.lower, given)):
                prioritized.add(number)

            headers.setdefault("Nats-Msg-Id", f"{token}{number:x}")
            is_id_random = job.get("id") is None and "Thebes-Job-Id" not in given
            outgoing.append(_Outgoing(message_of(payload, headers), headers.get("Thebes-Job-Id"), is_id_random,
                                      "Nats-Msg-Id" in given))
        if not outgoing:
            return []
        deadline = self._deadline()
        return await self._shared.run(lambda connection: self._store(connection, outgoing, prioritized, deadline))

    # ---- in the background thread, like all coroutines that take a Connection ----

    async def _store(self, connection: Connection, jobs: list[_Outgoing], prioritized: set[int],
                     deadline: float) -> list[AddedJob | QueueError]:
        outcomes: dict[int, AddedJob | QueueError] = {}
        failure: QueueError | None = None  # that all further batches would have
        if prioritized and (error := await self._check_priorities(connection, deadline)):
            outcomes = dict.fromkeys(prioritized, error)
            failure = error if connection.is_closed else None
        batches = _batches_of(jobs, [number for number in range(len(jobs)) if number not in outcomes])

        async def send_batches() -> None:
            nonlocal failure
            while not failure and (batch := next(batches, None)):
                answers = await connection.call_many(connection.queue, [jobs[number].message for number in batch],
                                                     timeout=deadline - time.monotonic(), is_windowed=True)
                for number, answer in zip(batch, answers):
                    outcomes[number] = self._outcome_of(connection, jobs[number], answer)
                    if isinstance(answer, QueueError) and (answer.code not in REFUSALS or connection.is_closed):
                        failure = answer

        await (asyncio.gather(*(send_batches() for _ in range(BATCHES_MAX))) if len(jobs) > 1 else send_batches())
        return [outcomes.get(number, failure) if failure else outcomes[number] for number in range(len(jobs))]

    def _outcome_of(self, connection: Connection, job: _Outgoing, answer: Answer | QueueError) -> AddedJob | QueueError:
        if isinstance(answer, QueueError):
            return answer
        if "seq" not in (stored := answer.body) or "stream" not in stored:
            return connection.error("refused", "the answer is not from a queue")
        is_duplicate = stored.get("outcome") == "kept" or (job.has_own_message_id and stored.get("duplicate", False))
        job_id = None if is_duplicate and job.is_id_random else job.id
        return AddedJob(job_id, job_ref(stored["stream"], stored["seq"]), is_duplicate, self)

    async def _check_priorities(self, connection: Connection, deadline: float) -> QueueError | None:
        """The server would ignore the priority. If the settings cannot be read, `thebes doctor` reports the job."""
        if time.monotonic() < self._priorities_checked_until:
            return None
        config = await connection.read_stream(deadline - time.monotonic())
        if isinstance(config, QueueError):
            if connection.is_closed:
                return config
            if config.code != "denied":
                return None
        elif (metadata := config.get("metadata", {})).get("thebes.priorities") != "on":
            is_queue = config.get("retention") == "interest" and metadata.get("thebes.needs_group") == "on"
            remedy = f"thebes {'queue' if is_queue else 'station'} set {connection.queue} --priorities"
            return connection.error("refused", f"it has no priorities: run `{remedy}` first")
        self._priorities_checked_until = time.monotonic() + PRIORITIES_CHECK_S
        return None


def _batches_of(jobs: list[_Outgoing], numbers: list[int]) -> Iterator[list[int]]:
    batch: list[int] = []
    batch_bytes = 0
    for number in numbers:
        size = size_of(jobs[number].message)
        if batch and (batch_bytes + size > BATCH_BYTES_MAX or len(batch) == BATCH_JOBS_MAX):
            yield batch
            batch, batch_bytes = [], 0
        batch.append(number)
        batch_bytes += size
    if batch:
        yield batch


async def _ask(connection: Connection, verb: str, fields: Mapping[str, object], deadline: float) -> Any:
    """A poll takes no slot of the window, or it would delay other calls for as long as it waits."""
    body = json.dumps({"station": connection.queue, **fields}).encode()
    timeout = None if deadline == math.inf else deadline - time.monotonic()
    answer = await connection.call(f"$JS.API.THEBES.STATION.{verb}", body, timeout=timeout, interval=PATIENCE_S,
                                   is_windowed="wait" not in fields)
    return answer.body


async def _control(connection: Connection, verb: str, selector: dict[str, str], deadline: float) -> Any:
    """Names an added job by its sequence, since its id may be reused. A delayed job gets a new one when due."""
    def ask(ref: str) -> Awaitable[Any]:
        return _ask(connection, verb, {"job": ref} if verb == "CANCEL" else {"jobs": [ref]}, deadline)

    if not (ref := selector.get("seq") or selector.get("job")):
        return await _ask(connection, verb, selector, deadline)
    answer = await ask(ref)
    is_missed = answer.get("outcome") == "unknown" or answer.get("retried") == 0
    if not is_missed or "job_id" not in selector:
        return answer
    status = _status_in(await _ask(connection, "JOB_GET", selector, deadline))
    return await ask(status.ref) if status and status.ref != ref else answer


async def _await_result(connection: Connection, selector: dict[str, str], began: float, timeout: float) -> Any:
    """The first poll ends halfway at the latest, so that the job's state is known when the timeout expires."""
    error, label, status = connection.error, f"job {selector.get('job_id') or selector['job']}", None
    deadline = began + max(timeout, RESULT_TIMEOUT_MIN_S)
    while (left := began + timeout - time.monotonic()) > 0 or not status:
        wait = min(max(left if status else left / 2, 0), POLL_S)
        try:
            answer = await _ask(connection, "JOB_GET", {**selector, "wait": int(wait * 1e9)}, deadline)
        except QueueError as failure:
            if failure.code == "unavailable" and status and connection.is_connected:
                break
            raise

        if answer["outcome"] == "replaced":
            raise error("replaced", f"{label} has ended, and a newer job has its id")
        if not (status := _status_in(answer)):
            raise error("unknown", f"{label} is not in the queue, and not among the finished jobs that it keeps")
        if status.state == "dead":
            raise error("dead", f"{label} is dead" + (f": {status.last_error}" if status.last_error else ""))
        if status.state == "cancelled":
            raise error("cancelled", f"{label} was cancelled")
        if status.is_result_dropped:
            raise error("dropped", f"{label} is completed, but its result was not kept")
        if answer["jobs"][0].get("result_hidden"):
            raise error("denied", f"{label} is completed, but its result needs an id or the read permission")
        if status.state == "completed":
            return status.result
    raise error("timeout", f"{label} is still {status.state}")


def selector_of(job: JobHandle | JobId) -> dict[str, str]:
    """The sequence tells a job from a later one with the same id."""
    if isinstance(job, JobId) or not hasattr(job, "ref"):
        return {"job_id": id_text(job)}  # type: ignore[arg-type]
    return {"job_id": job.id, "seq": job.ref} if job.id else {"job": job.ref}


def _status_in(answer: Any) -> JobStatus | None:
    if answer["outcome"] != "found":
        return None
    job = answer["jobs"][0]
    result = json.loads(job["result_text"]) if "result_text" in job else None
    return JobStatus(job.get("job_id"), job["ref"], job["state"], job.get("deliveries", 0), job.get("last_error"),
                     result, job.get("result_dropped", False), job.get("job_name"), job.get("progress"),
                     job.get("result_text"))
