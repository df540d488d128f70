# SPDX-License-Identifier: Apache-2.0
"""A connection to one queue that reconnects without end, and requests that outlast a failover."""

import asyncio
import itertools
import json
import logging
import os
import re
import ssl
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, Literal
from urllib.parse import unquote, urlsplit

import nats.errors
from nats.aio.client import Client
from nats.aio.msg import Msg

log = logging.getLogger("thebes_queue")

RETRY_S = 0.25
STARTUP_S = 10  # after an outage: a server that has just started may not have the queue yet
ErrorCode = Literal["not_found", "denied", "unavailable", "refused", "taken",
                    "dead", "cancelled", "replaced", "dropped", "unknown", "timeout"]  # these are of result()
REFUSALS = ("refused", "taken")
ERROR_CODES: dict[int, ErrorCode] = {
    403: "denied", 404: "not_found", 429: "unavailable", 503: "unavailable", 504: "unavailable",
    10077: "refused", 15652: "refused",  # the 503 of a full queue, and of full memory for ids
    15650: "taken",
}


class QueueError(Exception):
    """A request has failed. After the code "unavailable" its outcome is unknown."""

    def __init__(self, queue: str, code: ErrorCode, reason: str) -> None:
        super().__init__(queue, code, reason)
        self.queue, self.code, self.reason = queue, code, reason

    def __str__(self) -> str:
        return f"queue {self.queue}: {self.reason}"


def status_of(answer: Msg) -> str:
    """Returns the status line, such as "409 Lease Lost", or "" for an ordinary answer."""
    headers = answer.headers or {}
    return f"{headers.get('Status', '')} {headers.get('Description', '')}".strip()


def client_options(given: Mapping[str, Any]) -> dict[str, Any]:
    servers = given.get("servers") or os.getenv("THEBES_URL") or os.getenv("NATS_URL") or "nats://127.0.0.1:4222"
    servers = [url.strip() for url in servers.split(",")] if isinstance(servers, str) else list(servers)
    options: dict[str, Any] = {"reconnect_time_wait": 0.5, "ping_interval": 5, "max_reconnect_attempts": -1}

    # nats-py would not use the credentials of a URL for the nodes that it discovers.
    url = urlsplit(servers[0])
    if url.username and url.password:
        options |= {"user": unquote(url.username), "password": unquote(url.password)}
    elif url.username:
        options["token"] = unquote(url.username)
    return {**options, **given, "servers": servers}


class Connection:
    """Connects at its first use. One subscription receives all answers and deliveries."""

    def __init__(self, queue: str, options: Mapping[str, Any], on_delivery: Callable[[Msg], None] | None = None):
        if not re.fullmatch(r"[\w-]+(\.[\w-]+)*", queue, re.ASCII):
            raise ValueError(f"{queue!r} is not the name of a queue")
        self.queue, self.stream = queue.lower(), queue.lower().replace(".", "#")
        self._options, self._on_delivery = client_options(options), on_delivery
        self._client, self._inbox, self._tokens = Client(), "", itertools.count()
        self._requests: dict[str, tuple[str, asyncio.Queue[Msg | QueueError]]] = {}
        self._keeper: asyncio.Task[None] | None = None
        self._failure: QueueError | None = None
        self._last_error, self._quiet_until, self._starting_until = "", 0.0, 0.0

    def error(self, code: ErrorCode, reason: str) -> QueueError:
        return QueueError(self.queue, code, reason)

    @property
    def is_closed(self) -> bool:
        return self._failure is not None

    def is_final(self, error: QueueError) -> bool:
        is_starting = time.monotonic() < self._starting_until
        return error.code in REFUSALS or (error.code != "unavailable" and not is_starting)

    def warn(self, problem: object) -> None:
        """Logs at most one problem in ten seconds."""
        if time.monotonic() >= self._quiet_until:
            self._quiet_until = time.monotonic() + 10
            log.warning("queue %s: %s; trying again", self.queue, problem)

    async def close(self) -> None:
        if self._keeper and not self._keeper.done():
            self._fail(self.error("unavailable", "the connection was closed"))
            await asyncio.wait([self._keeper], timeout=1)

    def _fail(self, error: QueueError) -> None:
        assert self._keeper
        self._failure = error
        self._keeper.cancel()
        for _, answers in self._requests.values():
            answers.put_nowait(error)

    async def _keep_connected(self) -> None:
        """nats-py reconnects by itself, but closes for good after errors such as an expired token."""
        while not self._failure:
            client = self._client = Client()
            callbacks: dict[str, Any] = {"error_cb": self._on_error, "reconnected_cb": self._on_reconnect}
            try:
                await client.connect(**self._options | callbacks)
                self._starting_until = time.monotonic() + STARTUP_S if self._last_error else 0
                self._inbox = self._inbox or client.new_inbox()
                await client.subscribe(f"{self._inbox}.*", cb=self._on_message)
                while not client.is_closed and not self._failure:
                    await asyncio.sleep(RETRY_S)
                if not self._failure:
                    await self._on_error(client.last_error or nats.errors.ConnectionClosedError())
            except Exception as error:
                if not self._inbox:
                    self._fail(self.error("refused", f"cannot connect: {error!r}"))
            finally:
                with suppress(Exception):
                    await client.close()
            await asyncio.sleep(RETRY_S)

    async def _on_reconnect(self) -> None:
        self._starting_until = time.monotonic() + STARTUP_S
        if callback := self._options.get("reconnected_cb"):
            await callback()

    async def _on_error(self, error: Exception) -> None:
        text = self._last_error = str(error) or repr(error)
        is_login = "authorization violation" in text.lower()
        is_setup = is_login or isinstance(error, (ssl.SSLCertVerificationError, FileNotFoundError))

        if denied := re.search(r'violation for publish to "(.*?)"', text):
            for subject, answers in self._requests.values():
                if subject.lower() == denied[1]:
                    answers.put_nowait(self.error("denied", text))
        elif "violation for subscription" in text:
            self._fail(self.error("denied", text))
        elif is_setup and not self._inbox:
            self._fail(self.error("denied" if is_login else "refused", f"cannot connect: {text}"))
        else:
            self.warn(text)
        if callback := self._options.get("error_cb"):
            await callback(error)

    async def _on_message(self, message: Msg) -> None:
        if message.reply and self._on_delivery:
            self._on_delivery(message)
        elif request := self._requests.get(message.subject.rpartition(".")[2]):
            request[1].put_nowait(message)

    @contextmanager
    def expect(self, subject: str) -> Iterator[tuple[str, asyncio.Queue[Msg | QueueError]]]:
        """Yields the token for send(), and the queue of its answers."""
        if not self._keeper or self._keeper.done():
            self._failure, self._inbox, self._last_error = None, "", ""
            self._keeper = asyncio.create_task(self._keep_connected())
        token = str(next(self._tokens))
        self._requests[token] = (subject, asyncio.Queue())
        try:
            yield token, self._requests[token][1]
        finally:
            del self._requests[token]

    async def send(self, token: str, data: bytes, headers: dict[str, str] | None = None) -> bool:
        """Returns False while disconnected. nats-py would buffer the requests of an outage, and send them all later."""
        if self._failure:
            raise self.error(self._failure.code, self._failure.reason)
        if not (self._client.is_connected and self._inbox):
            return False

        # nats-py does not count the headers, so the server would close the connection.
        header_bytes = 12 + sum(len(f"{name}: {value}\r\n".encode()) for name, value in (headers or {}).items())
        if len(data) + header_bytes > self._client.max_payload:
            raise self.error("refused", f"the job exceeds max_payload, which is {self._client.max_payload} bytes")
        with suppress(nats.errors.ConnectionClosedError, OSError):
            await self._client.publish(self._requests[token][0], data, f"{self._inbox}.{token}", headers)
        return True

    async def call(self, subject: str, data: bytes = b"", headers: dict[str, str] | None = None, *,
                   timeout: float | None, interval: float = 2, checks_queue: bool = True) -> Msg:
        """Repeats a request until one of its copies is answered."""
        error = self.error("unavailable", "no answer")
        with self.expect(subject) as (token, answers), suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while True:
                    while not await self.send(token, data, headers):
                        error = self.error("unavailable", f"not connected ({self._last_error or 'no answer'})")
                        await asyncio.sleep(RETRY_S if self._last_error else 0.01)

                    answer: Msg | QueueError = self.error("unavailable", "no answer")
                    with suppress(TimeoutError):
                        async with asyncio.timeout(interval):
                            answer = await answers.get()
                    if isinstance(answer, QueueError):
                        error = answer
                    elif found := self._error_in(answer):
                        error = found
                    else:
                        return answer

                    if checks_queue and error.code not in REFUSALS and not self._failure and await self._is_missing():
                        error = self.error("not_found", f"there is no such queue: run `thebes queue add {self.queue}`")
                    if self.is_final(error):
                        break
                    interval = min(2 * interval, 8) if checks_queue else interval  # a lease cannot wait
                    await asyncio.sleep(RETRY_S)
        raise error

    def _error_in(self, answer: Msg) -> QueueError | None:
        if status_of(answer).startswith("503"):
            return self.error("unavailable", "no leader answers")
        try:
            body = json.loads(answer.data or "{}")
            if body.get("outcome") == "unavailable":
                return self.error("unavailable", "a partition has no leader")
            if not (error := body.get("error")):
                return None
            code = ERROR_CODES.get(error.get("err_code")) or ERROR_CODES.get(error["code"], "refused")
            return self.error(code, error["description"])
        except (ValueError, AttributeError, KeyError):
            return self.error("refused", "the answer is not from a queue")

    async def _is_missing(self) -> bool:
        """A missing queue looks like one without a leader, or like one that the user may not use."""
        try:
            await self.call(f"$JS.API.STREAM.INFO.{self.stream}", timeout=1, checks_queue=False)
        except QueueError as error:
            return error.code == "not_found"
        return False
