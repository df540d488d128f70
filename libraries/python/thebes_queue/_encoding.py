# SPDX-License-Identifier: Apache-2.0
"""Checks the arguments of add(), and turns them into a payload and headers."""

import functools
import json
import math
import re
import uuid
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Literal, Required, TypedDict

NAME_BYTES_MAX = 128
HEADER_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
JOB_NAME = re.compile(r"(?!\s)[^\x00-\x1f\x7f]+(?<!\s)")

JobId = str | int | uuid.UUID
Duration = float | timedelta  # a number is seconds

_json_text = json.JSONEncoder(allow_nan=False).encode


class AddOptions(TypedDict, total=False):
    name: str | None
    id: JobId | None
    if_exists: Literal["fail", "keep", "replace"]
    key: str | None
    delay: Duration
    at: datetime | None
    priority: int | None
    wants_result: bool
    headers: Mapping[str, str] | None


class NewJob(AddOptions, total=False):
    """The arguments of add(), for add_many()."""

    data: Required[object]


def encode_job(data: object, *, name: str | None = None, id: JobId | None = None, if_exists: str = "fail",
               key: str | None = None, delay: Duration = 0, at: datetime | None = None, priority: int | None = None,
               wants_result: bool = False, headers: Mapping[str, str] | None = None) -> tuple[bytes, dict[str, str]]:
    """Bytes and text are stored as they are, and other data as JSON."""
    if not isinstance(data, (bytes, bytearray, memoryview)):
        data = (data if isinstance(data, str) else _json_text(data)).encode()

    fields = dict(headers) if headers else {}
    if fields and not all(map(HEADER_NAME.fullmatch, fields)):
        raise ValueError("a header's name must be ASCII, without spaces or separators")
    if name is not None:
        fields["Thebes-Job-Name"] = checked_name(name)
    if id is not None:
        fields["Thebes-Job-Id"] = id_text(id)
    if key is not None:
        fields["Thebes-Key"] = str(key)
    if priority is not None:
        fields["Thebes-Priority"] = str(priority)
    if delay and at is not None:
        raise ValueError("give either delay or at")
    if delay:
        fields["Thebes-Delay"] = duration_text(delay)
    if at is not None:
        fields["Thebes-Deliver-At"] = _time_text(at)

    if if_exists not in ("fail", "keep", "replace"):
        raise ValueError(f'if_exists is "fail", "keep" or "replace", not {if_exists!r}')
    if (job_id := fields.get("Thebes-Job-Id")) is not None:
        if not job_id or job_id != job_id.strip():
            raise ValueError("an id must not be empty, or begin or end with a space")
        if if_exists != "fail" or "Nats-Msg-Id" not in fields:  # so that a late copy cannot undo a cancellation
            fields["Thebes-If-Exists"] = if_exists
    elif if_exists != "fail":
        raise ValueError("if_exists needs an id")
    elif delay or at or wants_result:
        fields["Thebes-Job-Id"] = uuid.uuid4().hex

    if "\n" in (values := "".join(fields.values())) or "\r" in values:
        raise ValueError("no id, key or header may have a line break")
    return bytes(data), fields


@functools.lru_cache
def checked_name(name: str) -> str:
    if not JOB_NAME.fullmatch(name) or len(name.encode()) > NAME_BYTES_MAX:
        raise ValueError(f"a name is 1 to {NAME_BYTES_MAX} bytes, without control characters or surrounding spaces")
    return name


def id_text(id: JobId) -> str:
    if not isinstance(id, JobId):
        raise TypeError(f"an id is a string, an integer or a UUID, not {type(id).__name__}")
    return str(id)


def seconds_of(duration: Duration) -> float:
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def duration_text(duration: Duration) -> str:
    if not 0 <= (seconds := seconds_of(duration)) < math.inf:
        raise ValueError(f"a delay must be a number of seconds from 0, not {seconds}")
    return f"{math.ceil(seconds * 1000)}ms"


def _time_text(time: datetime) -> str:
    if not isinstance(time, datetime) or time.utcoffset() is None:
        raise ValueError(f"at must be a datetime with a time zone, not {time!r}")
    return time.astimezone(UTC).isoformat().replace("+00:00", "Z")
