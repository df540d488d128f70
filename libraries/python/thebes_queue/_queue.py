# SPDX-License-Identifier: Apache-2.0
"""The producer's side of a queue."""

import json
import math
import re
import time
import uuid
from collections import Counter
from collections.abc import Awaitable, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, Self

from ._background import SharedConnection
from ._connection import Connection, QueueError
from ._job import duration_text

POLL_S = 5  # short, because a poll is lost if the leader fails
PATIENCE_S = 8  # for requests about jobs; the server gets two thirds of it, which must exceed a poll
RESULT_TIMEOUT_MIN_S = 1  # for the first answer
PRIORITIES_CHECK_S = 60
HEADER_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")

JobId = str | int | uuid.UUID


@dataclass(frozen=True)
class JobStatus:
    id: str | None
    ref: str  # PARTITION:SEQUENCE, as in `thebes job ls`
    state: Literal["delayed", "waiting", "running", "retrying", "dead", "completed", "cancelled"]
    attempts: int
    last_error: str | None
    result: Any
    is_result_dropped: bool


@dataclass(frozen=True)
class AddedJob:
    id: str | None
    ref: str
    is_duplicate: bool  # the queue already had a job with the given Nats-Msg-Id
    _queue: Queue = field(repr=False, compare=False)

    async def result(self, timeout: float | None = None) -> Any:
        """Waits until the job is completed, and returns what its handler has returned."""
        return await self._queue.result(self, timeout)


class Queue:
    """Adds, finds and controls jobs. Each call lasts up to `timeout`. Other options go to nats.connect().

    Threads, event loops and forked processes can share one Queue."""

    def __init__(self, name: str, *, timeout: float = 30, **options: Any) -> None:
        self._shared, self._timeout = SharedConnection(name, options), timeout
        self._priorities_checked_until = 0.0

    async def add(self, data: object, *, id: JobId | None = None, key: str | None = None, delay: float = 0,
                  priority: int | None = None, wants_result: bool = False,
                  headers: Mapping[str, str] | None = None) -> AddedJob:
        """Returns when the job is stored. Bytes and text are stored as they are, and other data as JSON."""
        if not isinstance(data, (bytes, bytearray, memoryview)):
            data = (data if isinstance(data, str) else json.dumps(data, allow_nan=False)).encode()
        ours = {"Thebes-Job-Id": None if id is None else _id_text(id), "Thebes-Key": key,
                "Thebes-Priority": priority, "Thebes-Delay": duration_text(delay) if delay else None}
        given = {**(headers or {})} | {name: str(value) for name, value in ours.items() if value is not None}
        token = uuid.uuid4().hex
        sent = {"Nats-Msg-Id": token, **({"Thebes-Job-Id": token} if delay or wants_result else {}), **given}
        job_id = sent.get("Thebes-Job-Id")
        if job_id is not None and (not job_id or job_id != job_id.strip()):
            raise ValueError("an id must not be empty, or begin or end with a space")
        if any("\n" in value or "\r" in value for value in sent.values()):
            raise ValueError("no id, key or header may have a line break")
        if not all(map(HEADER_NAME.fullmatch, sent)):
            raise ValueError("a header's name must be ASCII, without spaces or separators")

        payload, deadline = bytes(data), self._deadline()
        stored = await self._shared.run(lambda connection: self._store(connection, payload, sent, deadline))
        ref = f"{stored['stream'].partition('$')[2] or 1}:{stored['seq']}"
        is_duplicate = "Nats-Msg-Id" in given and stored.get("duplicate", False)
        return AddedJob(given.get("Thebes-Job-Id") if is_duplicate else job_id, ref, is_duplicate, self)

    async def get(self, job: AddedJob | JobId) -> JobStatus | None:
        """Returns the status of a job, given by the result of add() or by its id. None: the queue has no such job."""
        name, deadline = _name_of(job), self._deadline()
        return _status_in(await self._shared.run(lambda connection: _ask(connection, "JOB_GET", name, deadline)))

    async def result(self, job: AddedJob | JobId, timeout: float | None = None) -> Any:
        """Waits until the job is completed, also through outages, and returns what its handler has returned."""
        name, began, seconds = _name_of(job), time.monotonic(), math.inf if timeout is None else timeout
        if not seconds >= 0:
            raise ValueError("a timeout is a number from 0")
        return await self._shared.run(lambda connection: _await_result(connection, name, began, seconds),
                                      may_wait=False)

    async def cancel(self, job: AddedJob | JobId) -> Literal["cancelled", "already_delivered", "unknown"]:
        """Removes a job. A handler that runs it is cancelled."""
        outcome: Literal["cancelled", "already_delivered", "unknown"] = (await self._control("CANCEL", job))["outcome"]
        return outcome

    async def retry(self, job: AddedJob | JobId) -> bool:
        """Runs a delayed, retrying or dead job now. Returns False if there is no such job."""
        return bool((await self._control("JOB_RETRY", job))["retried"])

    async def counts(self) -> dict[str, int]:
        """Returns the numbers of delayed and dead jobs. A reader also gets waiting, running and retrying."""
        deadline = self._deadline()
        answer = await self._shared.run(lambda connection: _ask(connection, "INFO", {"groups": True}, deadline))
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

    async def _control(self, verb: str, job: AddedJob | JobId) -> Any:
        name, deadline = _name_of(job), self._deadline()
        return await self._shared.run(lambda connection: _control(connection, verb, name, deadline))

    # ---- in the background thread, like all coroutines that take a Connection ----

    async def _store(self, connection: Connection, payload: bytes, headers: dict[str, str], deadline: float) -> Any:
        if any(name.lower() == "thebes-priority" for name in headers):
            await self._check_priorities(connection, deadline)

        answer = await connection.call(connection.queue, payload, headers, timeout=deadline - time.monotonic(),
                                       is_windowed=True)
        stored = json.loads(answer.data or "{}")
        if "seq" not in stored:
            raise connection.error("refused", "the answer is not from a queue")
        return stored

    async def _check_priorities(self, connection: Connection, deadline: float) -> None:
        """The server would ignore the priority. If the settings cannot be read, `thebes doctor` reports the job."""
        if time.monotonic() < self._priorities_checked_until:
            return
        config = await connection.read_stream(deadline - time.monotonic())
        if isinstance(config, QueueError):
            if connection.is_closed:
                raise connection.error(config.code, config.reason)
            if config.code != "denied":
                return
        elif (metadata := config.get("metadata", {})).get("thebes.priorities") != "on":
            is_queue = config.get("retention") == "interest" and metadata.get("thebes.needs_group") == "on"
            remedy = f"thebes {'queue' if is_queue else 'station'} set {connection.queue} --priorities"
            raise connection.error("refused", f"it has no priorities: run `{remedy}` first")
        self._priorities_checked_until = time.monotonic() + PRIORITIES_CHECK_S


async def _ask(connection: Connection, verb: str, fields: Mapping[str, object], deadline: float) -> Any:
    """A poll takes no slot of the window, or it would delay other calls for as long as it waits."""
    body = json.dumps({"station": connection.queue, **fields}).encode()
    timeout = None if deadline == math.inf else deadline - time.monotonic()
    answer = await connection.call(f"$JS.API.THEBES.STATION.{verb}", body, timeout=timeout, interval=PATIENCE_S,
                                   is_windowed="wait" not in fields)
    return json.loads(answer.data)


async def _control(connection: Connection, verb: str, name: dict[str, str], deadline: float) -> Any:
    """Names an added job by its sequence, since its id may be reused. A delayed job gets a new one when due."""
    def ask(ref: str) -> Awaitable[Any]:
        return _ask(connection, verb, {"job": ref} if verb == "CANCEL" else {"jobs": [ref]}, deadline)

    if not (ref := name.get("seq") or name.get("job")):
        return await _ask(connection, verb, name, deadline)
    answer = await ask(ref)
    is_missed = answer.get("outcome") == "unknown" or answer.get("retried") == 0
    status = _status_in(await _ask(connection, "JOB_GET", name, deadline)) if is_missed and "job_id" in name else None
    return await ask(status.ref) if status and status.ref != ref else answer


async def _await_result(connection: Connection, name: dict[str, str], began: float, timeout: float) -> Any:
    """The first poll ends halfway at the latest, so that the job's state is known when the timeout expires."""
    error, label, status = connection.error, f"job {name.get('job_id') or name['job']}", None
    deadline = began + max(timeout, RESULT_TIMEOUT_MIN_S)
    while (left := began + timeout - time.monotonic()) > 0 or not status:
        wait = min(max(left if status else left / 2, 0), POLL_S)
        try:
            answer = await _ask(connection, "JOB_GET", {**name, "wait": int(wait * 1e9)}, deadline)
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


def _id_text(id: JobId) -> str:
    if not isinstance(id, JobId):
        raise TypeError(f"an id is a string, an integer or a UUID, not {type(id).__name__}")
    return str(id)


def _name_of(job: AddedJob | JobId) -> dict[str, str]:
    """The sequence tells a job from a later one with the same id."""
    if isinstance(job, JobId) or not hasattr(job, "ref"):
        return {"job_id": _id_text(job)}  # type: ignore[arg-type]
    return {"job_id": job.id, "seq": job.ref} if job.id else {"job": job.ref}


def _status_in(answer: Any) -> JobStatus | None:
    if answer["outcome"] != "found":
        return None
    job = answer["jobs"][0]
    result = json.loads(job["result_text"]) if "result_text" in job else job.get("result")
    return JobStatus(job.get("job_id"), job["ref"], job["state"], job.get("deliveries", 0), job.get("last_error"),
                     result, job.get("result_dropped", False))
