# SPDX-License-Identifier: Apache-2.0
"""The producer's side of a queue."""

import json
import math
import time
import uuid
from collections import Counter
from collections.abc import Awaitable, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, Self

from ._connection import Connection, QueueError
from ._job import duration_text

POLL_S = 5  # short, because a poll is lost if its node fails
POLL_GRACE_S = 3
PRIORITIES_CHECK_S = 60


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
    _queue: "Queue" = field(repr=False, compare=False)

    async def result(self, timeout: float | None = None) -> Any:
        """Waits until the job is completed, and returns what its handler has returned."""
        return await self._queue.result(self, timeout)


class Queue:
    """Adds, finds and controls jobs. Each call lasts up to `timeout`. Other options go to nats.connect()."""

    def __init__(self, name: str, *, timeout: float = 30, **options: Any) -> None:
        self._connection, self._timeout = Connection(name, options), timeout
        self._priorities_checked_until = 0.0

    async def add(self, data: object, *, id: str | None = None, key: str | None = None, delay: float = 0,
                  priority: int | None = None, wants_result: bool = False,
                  headers: Mapping[str, str] | None = None) -> AddedJob:
        """Returns when the job is stored. Bytes and text are stored as they are, and other data as JSON."""
        if not isinstance(data, (bytes, bytearray, memoryview)):
            data = (data if isinstance(data, str) else json.dumps(data, allow_nan=False)).encode()
        ours = {"Thebes-Job-Id": id, "Thebes-Key": key, "Thebes-Priority": priority,
                "Thebes-Delay": duration_text(delay) if delay else None}
        given = {**(headers or {})} | {name: str(value) for name, value in ours.items() if value is not None}
        token = uuid.uuid4().hex
        sent = {"Nats-Msg-Id": token, **({"Thebes-Job-Id": token} if delay or wants_result else {}), **given}
        job_id = sent.get("Thebes-Job-Id")
        if job_id is not None and (not job_id or job_id != job_id.strip()):
            raise ValueError("an id must not be empty, or begin or end with a space")
        if any("\n" in value or "\r" in value for value in sent.values()):
            raise ValueError("no id, key or header may have a line break")
        if any(name.lower() == "thebes-priority" for name in sent):
            await self._check_priorities()

        answer = await self._connection.call(self._connection.queue, bytes(data), sent, timeout=self._timeout)
        stored = json.loads(answer.data or "{}")
        if "seq" not in stored:
            raise self._connection.error("refused", "the answer is not from a queue")
        ref = f"{stored['stream'].partition('$')[2] or 1}:{stored['seq']}"
        is_duplicate = "Nats-Msg-Id" in given and stored.get("duplicate", False)
        return AddedJob(given.get("Thebes-Job-Id") if is_duplicate else job_id, ref, is_duplicate, self)

    async def get(self, job: AddedJob | str) -> JobStatus | None:
        """Returns the status of a job, given by the result of add() or by its id. None: the queue has no such job."""
        return _status_in(await self._ask("JOB_GET", _name_of(job)))

    async def result(self, job: AddedJob | str, timeout: float | None = None) -> Any:
        """Waits until the job is completed, also through outages, and returns what its handler has returned."""
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        error, label = self._connection.error, f"job {job if isinstance(job, str) else job.id or job.ref}"
        while True:
            wait = min(max(deadline - time.monotonic(), 0), POLL_S)
            try:
                answer = await self._ask("JOB_GET", _name_of(job) | {"wait": int(wait * 1e9)}, wait + POLL_GRACE_S)
            except QueueError as failure:
                if failure.code != "unavailable" or time.monotonic() >= deadline or self._connection.is_closed:
                    raise
                continue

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
            if time.monotonic() >= deadline:
                raise error("timeout", f"{label} is still {status.state}")

    async def cancel(self, job: AddedJob | str) -> Literal["cancelled", "already_delivered", "unknown"]:
        """Removes a job. A handler that runs it is cancelled."""
        outcome: Literal["cancelled", "already_delivered", "unknown"] = (await self._control("CANCEL", job))["outcome"]
        return outcome

    async def retry(self, job: AddedJob | str) -> bool:
        """Runs a delayed, retrying or dead job now. Returns False if there is no such job."""
        return bool((await self._control("JOB_RETRY", job))["retried"])

    async def counts(self) -> dict[str, int]:
        """Returns the numbers of delayed and dead jobs. A reader also gets waiting, running and retrying."""
        counts: Counter[str] = Counter()
        for partition in (await self._ask("INFO", {"groups": True}))["partitions"]:
            counts.update(partition["jobs"])
        return dict(counts)

    async def close(self) -> None:
        await self._connection.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _check_priorities(self) -> None:
        """The server would ignore the priority. If the settings cannot be read, `thebes doctor` reports the job."""
        connection = self._connection
        if time.monotonic() < self._priorities_checked_until:
            return
        try:
            answer = await connection.call(f"$JS.API.STREAM.INFO.{connection.stream}",
                                           timeout=min(self._timeout, POLL_S), checks_queue=False)
        except QueueError as error:
            if error.code != "denied":
                return
        else:
            if json.loads(answer.data).get("config", {}).get("metadata", {}).get("thebes.priorities") != "on":
                remedy = f"thebes queue set {connection.queue} --priorities"
                raise connection.error("refused", f"it has no priorities: run `{remedy}` first")
        self._priorities_checked_until = time.monotonic() + PRIORITIES_CHECK_S

    async def _control(self, verb: str, job: AddedJob | str) -> Any:
        """Names an added job by its sequence, since its id may be reused. A delayed job gets a new one when due."""
        def ask(ref: str) -> Awaitable[Any]:
            return self._ask(verb, {"job": ref} if verb == "CANCEL" else {"jobs": [ref]})

        if isinstance(job, str):
            return await self._ask(verb, {"job_id": job})
        answer = await ask(job.ref)
        is_missed = answer.get("outcome") == "unknown" or answer.get("retried") == 0
        status = await self.get(job) if is_missed and job.id else None
        return await ask(status.ref) if status and status.ref != job.ref else answer

    async def _ask(self, verb: str, fields: Mapping[str, object], timeout: float | None = None) -> Any:
        subject, body = f"$JS.API.THEBES.STATION.{verb}", json.dumps({"station": self._connection.queue, **fields})
        answer = await self._connection.call(subject, body.encode(), timeout=timeout or self._timeout, interval=6)
        return json.loads(answer.data)


def _name_of(job: AddedJob | str) -> dict[str, object]:
    """The sequence tells a job from a later one with the same id."""
    if isinstance(job, str):
        return {"job_id": job}
    return {"job_id": job.id, "seq": job.ref} if job.id else {"job": job.ref}


def _status_in(answer: Any) -> JobStatus | None:
    if answer["outcome"] != "found":
        return None
    job = answer["jobs"][0]
    result = json.loads(job["result_text"]) if "result_text" in job else job.get("result")
    return JobStatus(job.get("job_id"), job["ref"], job["state"], job.get("deliveries", 0), job.get("last_error"),
                     result, job.get("result_dropped", False))
