# SPDX-License-Identifier: Apache-2.0
"""The producer's side of a queue."""

import json
import uuid
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal, Self

from ._connection import Connection
from ._job import duration_text


@dataclass(frozen=True)
class AddedJob:
    id: str
    ref: str  # PARTITION:SEQUENCE, as in `thebes job ls`
    is_delayed: bool
    is_duplicate: bool  # the queue already had a job with the given id


class Queue:
    """Adds, cancels and counts jobs. Each call lasts up to `timeout`. Other options go to nats.connect()."""

    def __init__(self, name: str, *, timeout: float = 30, **options: Any) -> None:
        self._connection, self._timeout = Connection(name, options), timeout

    async def add(self, data: object, *, id: str | None = None, key: str | None = None, delay: float = 0,
                  priority: int | None = None, headers: Mapping[str, str] | None = None) -> AddedJob:
        """Returns when the job is stored. Bytes and text are stored as they are, and other data as JSON."""
        if not isinstance(data, (bytes, bytearray, memoryview)):
            data = (data if isinstance(data, str) else json.dumps(data, allow_nan=False)).encode()
        ours = {"Nats-Msg-Id": id, "Thebes-Key": key, "Thebes-Priority": priority,
                "Thebes-Delay": duration_text(delay) if delay else None}
        sent = {"Nats-Msg-Id": uuid.uuid4().hex, **(headers or {})}
        sent |= {name: str(value) for name, value in ours.items() if value is not None}
        if not sent["Nats-Msg-Id"].strip() or any("\n" in value or "\r" in value for value in sent.values()):
            raise ValueError("an id must not be empty, and no id, key or header may have a line break")

        answer = await self._connection.call(self._connection.queue, bytes(data), sent, timeout=self._timeout)
        stored = json.loads(answer.data or "{}")
        if "seq" not in stored:
            raise self._connection.error("refused", "the answer is not from a queue")
        ref = f"{stored['stream'].partition('$')[2] or 1}:{stored['seq']}"
        return AddedJob(sent["Nats-Msg-Id"], ref, bool(delay), id is not None and stored.get("duplicate", False))

    async def cancel(self, job: AddedJob | str) -> Literal["cancelled", "already_delivered", "unknown"]:
        """Removes a job, given by the result of add() or by its id. A handler that runs it is cancelled."""
        answer = await self._ask("CANCEL", {"id": job} if isinstance(job, str) else {"job": job.ref})
        if answer["outcome"] == "unknown" and isinstance(job, AddedJob) and job.is_delayed:
            answer = await self._ask("CANCEL", {"id": job.id})  # a due job has a new sequence
        outcome: Literal["cancelled", "already_delivered", "unknown"] = answer["outcome"]
        return outcome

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

    async def _ask(self, verb: str, fields: dict[str, object]) -> Any:
        subject, body = f"$JS.API.THEBES.STATION.{verb}", json.dumps({"station": self._connection.queue, **fields})
        answer = await self._connection.call(subject, body.encode(), timeout=self._timeout, interval=6)
        return json.loads(answer.data)
