# SPDX-License-Identifier: Apache-2.0
"""What a handler receives and raises."""

import json
import math
import threading
import traceback
from typing import Any, Literal

from nats.aio.msg import Msg

ERROR_BYTES_MAX = 512  # the server keeps no more
RESULT_BYTES_MAX = 32 * 1024
CancelReason = Literal["lease_lost", "timeout", "shutdown"]


class Permanent(Exception):
    """Makes the job a dead letter, without further attempts."""


class Snooze(Exception):
    """Runs the job again after `delay` seconds. This costs no attempt."""

    def __init__(self, delay: float = 0) -> None:
        super().__init__(delay)
        self.delay = duration_text(delay)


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
    def __init__(self, delivery: Msg) -> None:
        self.data: bytes = delivery.data
        self.headers: dict[str, str] = dict(delivery.headers or {})
        self.id: str | None = self.headers.get("Thebes-Job-Id")
        self.key: str | None = self.headers.get("Thebes-Key")
        self.attempt: int = delivery.metadata.num_delivered  # from 1
        self.ref: str = f"{delivery.metadata.stream.partition('$')[2] or 1}:{delivery.metadata.sequence.stream}"
        self.cancelled = Cancellation()

    @property
    def cancel_reason(self) -> CancelReason | None:
        return self.cancelled.reason if self.cancelled.is_set() else None

    def text(self) -> str:
        return self.data.decode()

    def json(self) -> Any:
        return json.loads(self.data)


def duration_text(seconds: float) -> str:
    if not 0 <= seconds < math.inf:
        raise ValueError(f"a delay must be a number of seconds from 0, not {seconds}")
    return f"{math.ceil(seconds * 1000)}ms"


def error_text(error: BaseException) -> str:
    """Returns the traceback from the handler on. Of a long one it omits parts that the server would not keep."""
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
    text = json.dumps(result, allow_nan=False, ensure_ascii=False, separators=(",", ":"))
    if len(text.encode()) > RESULT_BYTES_MAX:
        raise ValueError(f"its JSON exceeds {RESULT_BYTES_MAX} bytes")
    return text
