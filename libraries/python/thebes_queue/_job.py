# SPDX-License-Identifier: Apache-2.0
"""What a handler receives and raises."""

import json
import threading
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Literal, Self, Unpack

from ._encoding import AddOptions, Duration, duration_text, encode_job

ERROR_BYTES_MAX = 512  # the server keeps no more
RESULT_BYTES_MAX = 32 * 1024
PROGRESS_BYTES_MAX = 512
CancelReason = Literal["lease_lost", "timeout", "shutdown"]


class Permanent(Exception):
    """Makes the job a dead letter, without further attempts."""


class Snooze(Exception):
    """Runs the job again after `delay` seconds. This costs no attempt."""

    def __init__(self, delay: Duration = 0) -> None:
        super().__init__(delay)
        self.delay = duration_text(delay)


class ProcessTraceback(Exception):
    """The cause of an exception that a handler has raised in another process."""

    def __init__(self, summary: str, details: str) -> None:
        super().__init__(f"\n{details}")
        self.summary = summary  # its error_text()


@dataclass
class DroppedResult:
    """Stands for a result that a handler's process could not serialize."""

    reason: str


class Cancellation(threading.Event):
    """Is set when the handler should stop. A handler that has seen this may simply return: that is no success."""

    reason: CancelReason | None = None
    was_seen = False

    def is_set(self) -> bool:
        return self.wait(0)

    def wait(self, timeout: float | None = None) -> bool:
        if is_set := super().wait(timeout):
            self.was_seen = True
        return is_set


class Job:
    def __init__(self, data: bytes, headers: dict[str, str], ref: str, attempt: int = 1, is_last_attempt: bool = False,
                 added_at: datetime | None = None) -> None:
        self.data, self.headers = data, headers
        self.id, self.name, self.key = map(headers.get, ("Thebes-Job-Id", "Thebes-Job-Name", "Thebes-Key"))
        self.ref = ref  # PARTITION:SEQUENCE, as in `thebes job ls`
        self.attempt, self.is_last_attempt = attempt, is_last_attempt
        self.added_at = added_at or datetime.now(UTC)  # for a delayed job, when it became due
        self.cancelled = Cancellation()
        self._progress_text: str | None = None
        self._on_progress: Callable[[str], None] | None = None

    @classmethod
    def fake(cls, data: object, *, attempt: int = 1, is_last_attempt: bool = False, added_at: datetime | None = None,
             **options: Unpack[AddOptions]) -> Self:
        """Returns a job for a test of a handler, as if add(data, **options) had stored it."""
        return cls(*encode_job(data, **options), "1:1", attempt, is_last_attempt, added_at)

    def __reduce__(self) -> tuple[type[Self], tuple[object, ...]]:
        """A copy is not cancelled with the original, and its progress is its own."""
        return type(self), (self.data, self.headers, self.ref, self.attempt, self.is_last_attempt, self.added_at)

    @property
    def cancel_reason(self) -> CancelReason | None:
        return self.cancelled.reason if self.cancelled.is_set() else None

    @property
    def reported_progress(self) -> Any:
        """The latest value of progress(), or None."""
        return self._progress_text and json.loads(self._progress_text)

    def progress(self, value: object) -> None:
        """Shows a small JSON value in the job's status. Returns at once; the worker sends the latest value soon."""
        text, earlier = _json_line(value, PROGRESS_BYTES_MAX), self._progress_text
        self._progress_text = text
        if (report := self._on_progress) and text != earlier:
            report(text)

    def text(self) -> str:
        return self.data.decode()

    def json(self) -> Any:
        return json.loads(self.data)


def job_ref(stream: str, sequence: int) -> str:
    return f"{stream.partition('$')[2] or 1}:{sequence}"


def error_text(error: BaseException) -> str:
    """Returns the traceback from the handler on. Of a long one it omits parts that the server would not keep."""
    if isinstance(error.__cause__, ProcessTraceback):
        return error.__cause__.summary
    try:
        parts = traceback.format_exception(type(error), error, error.__traceback__ and error.__traceback__.tb_next)
    except Exception:
        return f"{type(error).__name__}: the error cannot be printed"
    del parts[1:-8]
    end = ERROR_BYTES_MAX
    text = "".join(part if len(part) <= 2 * end else f"{part[:end]}…{part[-end:]}" for part in parts)
    return text.rstrip().encode(errors="replace").decode()


def result_text(result: object) -> str:
    """Raises an exception if the server would not keep the result."""
    if isinstance(result, DroppedResult):
        raise ValueError(result.reason)
    return _json_line(result, RESULT_BYTES_MAX)


def _json_line(value: object, bytes_max: int) -> str:
    text = json.dumps(value, allow_nan=False, ensure_ascii=False, separators=(",", ":"))
    if len(text.encode()) > bytes_max:
        raise ValueError(f"the JSON of the value exceeds {bytes_max} bytes")
    return text
