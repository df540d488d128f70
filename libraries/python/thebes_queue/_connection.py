# SPDX-License-Identifier: Apache-2.0
"""A connection to one queue that reconnects without end, and requests that outlast a failover."""

import asyncio
import itertools
import json
import logging
import re
import ssl
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple, TypedDict, Unpack

import nats.errors
from nats.aio.msg import Msg

from ._link import CLIENT_OPTIONS, Link, Message, NatsClient, message_of, size_of
from ._options import client_options, wants_tls
from ._window import Window

log = logging.getLogger("thebes_queue")

RETRY_S = 0.25
READ_STREAM_S = 5
PROBE_S = 1  # a retry waits this long for the check that the queue exists
STARTUP_S = 10  # after an outage: a server that has just started may not have the queue yet
ErrorCode = Literal["not_found", "denied", "unavailable", "refused", "taken",
                    "dead", "cancelled", "replaced", "dropped", "unknown", "timeout"]  # these are of result()
REFUSALS = ("refused", "taken")
ERROR_CODES: dict[int, ErrorCode] = {
    403: "denied", 404: "not_found", 429: "unavailable", 503: "unavailable", 504: "unavailable",
    10077: "refused", 15652: "refused",  # the 503 of a full queue, and of full memory for ids
    15650: "taken",
}
SETUP_ERRORS = (ssl.SSLCertVerificationError, FileNotFoundError, nats.errors.SecureConnWantedError)


class QueueError(Exception):
    """A request has failed. After the code "unavailable" its outcome is unknown."""

    def __init__(self, queue: str, code: ErrorCode, reason: str) -> None:
        super().__init__(queue, code, reason)
        self.queue, self.code, self.reason = queue, code, reason

    def __str__(self) -> str:
        return f"queue {self.queue}: {self.reason}"


class Answer(NamedTuple):
    status: str  # such as "409 Lease Lost", or "" for an ordinary answer
    body: Any  # its JSON


def _first_result_text(answer: str) -> str:
    """Returns the value of the first member "result" as it was sent, which parsing would round or reorder."""
    members = re.finditer(r'("[^"\\]*(?:\\.[^"\\]*)*")(\s*:\s*)?', answer)
    start = next(found.end() for found in members if found[1] == '"result"' and found[2])
    return answer[start:json.JSONDecoder().raw_decode(answer, start)[1]]


class CallOptions(TypedDict, total=False):
    interval: float
    checks_queue: bool
    is_windowed: bool
    is_needed: Callable[[], bool]


@dataclass(eq=False)
class Session:
    """Lasts from the first use of a connection until it is closed, or fails for good."""

    keeper: asyncio.Task[None] = field(init=False)
    link: Link | None = None
    inbox: str = ""  # is set by the first connect
    failure: QueueError | None = None
    requests: dict[str, Request] = field(default_factory=dict)  # by token, once they are being sent
    stream_reads: dict[str, asyncio.Task[dict[str, Any] | QueueError]] = field(default_factory=dict)

    def notify(self) -> None:
        for request in self.requests.values():
            request.changed.set()


@dataclass(eq=False, slots=True)
class Request:
    """One or more messages to one subject, which are sent together. Each gets an answer of its own."""

    session: Session
    subject: str
    token: str
    changed: asyncio.Event
    unanswered: dict[int, Message]  # by their numbers
    link: Link | None = None  # that has carried the last copy
    answers: dict[int, Answer | QueueError] = field(default_factory=dict)

    def answer(self, number: int, answer: Answer | QueueError) -> None:
        if self.unanswered.pop(number, None):
            self.answers[number] = answer
            if not self.unanswered:
                self.changed.set()


async def wait_until(changed: asyncio.Event, is_done: Callable[[], object], timeout: float | None = None) -> bool:
    """Returns False after the timeout."""
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout):
            while not is_done():
                changed.clear()
                await changed.wait()
    return bool(is_done())


class Connection:
    """Connects at its first use, and belongs to that event loop. One subscription receives answers and deliveries."""

    def __init__(self, queue: str, options: Mapping[str, Any], on_delivery: Callable[[Msg], None] | None = None):
        if not re.fullmatch(r"[\w-]+(\.[\w-]+)*", queue, re.ASCII):
            raise ValueError(f"{queue!r} is not the name of a queue")
        self.queue, self.stream = queue.lower(), queue.lower().replace(".", "#")
        self._options, self._on_delivery = client_options(options), on_delivery
        self._session: Session | None = None
        self._tokens, self._window = itertools.count(), Window()
        self._last_error, self._quiet_until, self._starting_until = "", 0.0, 0.0

    def error(self, code: ErrorCode, reason: str) -> QueueError:
        return QueueError(self.queue, code, reason)

    @property
    def is_closed(self) -> bool:
        return not self._session

    @property
    def is_connected(self) -> bool:
        return bool(self._session and self._session.link)

    def is_final(self, error: QueueError) -> bool:
        is_starting = time.monotonic() < self._starting_until
        return error.code in REFUSALS or (error.code != "unavailable" and not is_starting)

    def warn(self, problem: object) -> None:
        """Logs at most one problem in ten seconds."""
        if time.monotonic() >= self._quiet_until:
            self._quiet_until = time.monotonic() + 10
            log.warning("queue %s: %s; trying again", self.queue, problem)

    async def close(self) -> None:
        if session := self._session:
            self._fail(session, self.error("unavailable", "the connection was closed"))
            await asyncio.wait([session.keeper], timeout=1)

    # ---- staying connected ----

    def _open(self) -> Session:
        if not (session := self._session):
            session = self._session = Session()
            session.keeper, self._last_error = asyncio.create_task(self._keep_connected(session)), ""
        return session

    def _fail(self, session: Session, error: QueueError) -> None:
        if session is self._session:
            self._session, session.failure = None, error
            session.keeper.cancel()
            self._end_link(session)

    def _begin_link(self, session: Session, client: NatsClient) -> None:
        if session.failure or session.link or not client.is_connected:
            return
        interval = self._options["ping_interval"]
        session.link = Link(client, interval, interval * self._options["max_outstanding_pings"])
        session.notify()

    def _end_link(self, session: Session) -> None:
        if session.link:
            session.link.end()
        session.link = None
        session.notify()

    async def _keep_connected(self, session: Session) -> None:
        """nats-py reconnects by itself, but closes for good after errors such as an expired token."""
        while not session.failure:
            client = NatsClient(lambda message: self._on_message(session, message), lambda: self._end_link(session))
            try:
                await self._run_client(session, client)
            except Exception as error:
                if not session.inbox:
                    self._fail(session, self.error("refused", f"cannot connect: {error!r}"))
            finally:
                with suppress(Exception):
                    await client.close()
            await asyncio.sleep(0 if session.failure else RETRY_S)

    async def _run_client(self, session: Session, client: NatsClient) -> None:
        async def on_error(error: Exception) -> None:
            self._on_error(session, error)
            if callback := self._options.get("error_cb"):
                await callback(error)

        async def on_reconnect() -> None:
            self._starting_until = time.monotonic() + STARTUP_S
            self._begin_link(session, client)
            if callback := self._options.get("reconnected_cb"):
                await callback()

        if wants_tls(self._options) and not client.enforces_tls:
            raise RuntimeError("TLS needs nats-py 2.17 or later")
        ours: dict[str, Any] = {**CLIENT_OPTIONS, "error_cb": on_error, "reconnected_cb": on_reconnect}
        await client.connect(**self._options | ours)
        self._starting_until = time.monotonic() + STARTUP_S if self._last_error else 0
        session.inbox = session.inbox or client.new_inbox()
        await client.subscribe(f"{session.inbox}.*")
        self._begin_link(session, client)

        while not client.is_closed and not session.failure:
            await asyncio.sleep(RETRY_S)
        if not session.failure:
            await on_error(client.last_error or nats.errors.ConnectionClosedError())

    def _on_message(self, session: Session, message: Msg) -> None:
        if message.reply and self._on_delivery:
            self._on_delivery(message)
            return
        token, _, number = message.subject.rpartition(".")[2].partition("-")
        if (request := session.requests.get(token)) and number.isdecimal() and len(number) < 10:
            request.answer(int(number), self._read(message))

    def _on_error(self, session: Session, error: Exception) -> None:
        if session.failure:
            return
        text = self._last_error = str(error) or repr(error)
        is_login = "authorization violation" in text.lower()

        if denied := re.search(r'violation for publish to "(.*?)"', text):
            for request in session.requests.values():
                if request.subject.lower() == denied[1]:
                    for number in list(request.unanswered):
                        request.answer(number, self.error("denied", text))
        elif "violation for subscription" in text:
            self._fail(session, self.error("denied", text))
        elif (is_login or isinstance(error, SETUP_ERRORS)) and not session.inbox:
            self._fail(session, self.error("denied" if is_login else "refused", f"cannot connect: {text}"))
        else:
            self.warn(text)

    # ---- requests ----

    @contextmanager
    def expect(self, subject: str, messages: Sequence[Message],
               changed: asyncio.Event | None = None) -> Iterator[Request]:
        """Yields a request for send(), which collects its answers."""
        session, token = self._open(), str(next(self._tokens))
        try:
            yield Request(session, subject, token, changed or asyncio.Event(), dict(enumerate(messages)))
        finally:
            session.requests.pop(token, None)

    async def send(self, request: Request) -> bool:
        """Returns False while disconnected. nats-py would buffer the requests of an outage, and send them all later."""
        session = request.session
        session.requests[request.token] = request
        if session.failure:
            raise self.error(session.failure.code, session.failure.reason)
        if not (link := session.link):
            return False
        if not link.client.is_connected:
            self._end_link(session)
            return False

        limit = link.client.max_payload  # the server would close the connection
        for number in [number for number, message in request.unanswered.items() if size_of(message) > limit]:
            request.answer(number, self.error("refused", f"the job exceeds max_payload, which is {limit} bytes"))
        request.link = link
        await link.publish(request.subject, f"{session.inbox}.{request.token}-", request.unanswered)
        return True

    async def receive(self, request: Request, patience: float, is_served: Callable[[], bool] = lambda: False) -> None:
        """Waits for the answers, or until the copy that was just sent is lost.

        It is lost with its link. Otherwise one round trip shows that the server has read it, the server then gets most
        of `patience`, and a second round trip shows that no answer is on its way."""
        link, changed = request.link, request.changed
        if not link:
            return

        def is_over() -> bool:
            return not request.unanswered or link.is_lost or is_served()

        for share in (1 / 3, 2 / 3):
            if await wait_until(changed, is_over, share * patience):
                return
            round_trip = link.round_trip()
            round_trip.add_done_callback(lambda _: changed.set())
            await wait_until(changed, lambda: is_over() or round_trip.done())

    async def call(self, subject: str, data: bytes = b"", headers: dict[str, str] | None = None, *,
                   timeout: float | None, **options: Unpack[CallOptions]) -> Answer:
        [outcome] = await self.call_many(subject, [message_of(data, headers)], timeout=timeout, **options)
        if isinstance(outcome, QueueError):
            raise outcome
        return outcome

    async def call_many(self, subject: str, messages: Sequence[Message], *, timeout: float | None, interval: float = 2,
                        checks_queue: bool = True, is_windowed: bool = False,
                        is_needed: Callable[[], bool] = lambda: True) -> list[Answer | QueueError]:
        """Repeats each message until it is answered. `timeout` ends the call at once, `is_needed` between copies."""
        size, error = sum(map(size_of, messages)), None
        outcomes: dict[int, Answer | QueueError] = {}
        with self.expect(subject, messages) as request:
            try:
                async with asyncio.timeout(timeout):
                    while is_needed() and (timeout is None or timeout > 0):
                        async with self._window.slot(size) if is_windowed else nullcontext():
                            if not await self._exchange(request, interval, is_needed):
                                break
                        if not (error := self._take_answers(request, messages, outcomes)):
                            break

                        if checks_queue and request.session.link and (absence := await self._find_absence()):
                            error = self.error("not_found", absence)
                        if self.is_final(error):
                            raise error
                        interval = min(2 * interval, 8) if checks_queue else interval  # a lease cannot wait
                        await wait_until(request.changed, lambda: request.session.failure, RETRY_S)
            except TimeoutError:
                error = self._why_unanswered(request, error)
            except QueueError as failure:
                error = failure
            else:
                error = self._why_unanswered(request, error)

        self._take_answers(request, messages, outcomes)  # of an exchange that was cut short
        return [outcomes.get(number, error) for number in range(len(messages))]

    async def _exchange(self, request: Request, patience: float, is_needed: Callable[[], bool]) -> bool:
        """Sends one copy once there is a link, unless an earlier copy has been answered meanwhile."""
        session = request.session
        while request.unanswered and not await self.send(request):
            await wait_until(request.changed, lambda: session.link or session.failure, patience)
            if not is_needed():
                return False
        await self.receive(request, patience)
        return True

    def _take_answers(self, request: Request, messages: Sequence[Message],
                      outcomes: dict[int, Answer | QueueError]) -> QueueError | None:
        """Moves successes and refusals to `outcomes`. Returns why the other messages have failed, if there are any."""
        error = self.error("unavailable", "no answer") if request.unanswered else None
        for number, outcome in request.answers.items():
            if isinstance(outcome, QueueError) and outcome.code not in REFUSALS:
                error, request.unanswered[number] = outcome, messages[number]
            else:
                outcomes[number] = outcome
        request.answers, request.unanswered = {}, dict(sorted(request.unanswered.items()))
        return error

    def _read(self, answer: Msg) -> Answer | QueueError:
        headers = answer.headers
        status = f"{headers.get('Status', '')} {headers.get('Description', '')}".strip() if headers else ""
        if status.startswith("503"):
            return self.error("unavailable", "no leader answers")
        try:
            body = json.loads(text := answer.data.decode() or "{}")
            if isinstance(jobs := body.get("jobs"), list) and jobs and "result" in jobs[0]:
                jobs[0]["result_text"] = _first_result_text(text)
            if body.get("outcome") == "unavailable":
                return self.error("unavailable", "a partition has no leader")
            if not (error := body.get("error")):
                return Answer(status, body)
            code = ERROR_CODES.get(error.get("err_code")) or ERROR_CODES.get(error["code"], "refused")
            return self.error(code, error["description"])
        except (ValueError, AttributeError, KeyError, TypeError, RecursionError):
            return self.error("refused", "the answer is not from a queue")

    def _why_unanswered(self, request: Request, last_error: QueueError | None) -> QueueError:
        if not request.session.link:
            return self.error("unavailable", f"not connected ({self._last_error or 'no answer'})")
        if not request.link:
            return self.error("unavailable", "not sent, because earlier calls used up the timeout")
        return last_error or self.error("unavailable", "no answer")

    # ---- the queue's stream ----

    async def read_stream(self, timeout: float, suffix: str = "") -> dict[str, Any] | QueueError:
        """Returns its settings. Concurrent callers share one request."""
        async def read(session: Session) -> dict[str, Any] | QueueError:
            if session.failure:
                return session.failure
            try:
                answer = await self.call(f"$JS.API.STREAM.INFO.{self.stream}{suffix}", timeout=READ_STREAM_S,
                                         checks_queue=False)
            except QueueError as error:
                return error
            return dict(answer.body.get("config", {}))

        session = self._open()
        if not (task := session.stream_reads.get(suffix)) or task.done():
            task = session.stream_reads[suffix] = asyncio.create_task(read(session))
        await asyncio.wait([task], timeout=timeout)
        return task.result() if task.done() else self.error("unavailable", "no answer")

    async def _find_absence(self) -> str | None:
        """A missing queue looks like one without a leader, or like one that the user may not use."""
        found = await self.read_stream(PROBE_S)
        if not isinstance(found, QueueError) or found.code != "not_found":
            return None
        if self.is_closed or isinstance(await self.read_stream(READ_STREAM_S, "$1"), QueueError):
            return f"there is no such queue: run `thebes queue add {self.queue}`"
        return f"this station is not addressed by name: run `thebes station set {self.queue} --by-name`"
