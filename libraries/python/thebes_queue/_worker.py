# SPDX-License-Identifier: Apache-2.0
"""The worker: pulls jobs for its free slots, keeps their leases, and reports their outcomes."""

import asyncio
import json
import re
import time
from collections.abc import Callable, Coroutine
from contextlib import nullcontext
from typing import Any

from nats.aio.msg import Msg

from ._connection import RETRY_S, Answer, Connection, QueueError, log, wait_until
from ._encoding import Duration, seconds_of
from ._handlers import Handlers, call_function, checked_handlers, handler_for
from ._job import Job, Permanent, Snooze, error_text, job_ref, result_text
from ._link import message_of
from ._processes import ProcessSlot
from ._signals import on_stop_signal

PULL_S = 1  # short, because a worker that stops must wait for the end of its pull
BATCH_MAX = 32
PULL_BYTES_MAX = 512 * 1024  # a job gets no heartbeat while it is in transit; a larger job is pulled alone
RETRY_DELAY_MAX_S = 600  # in a group without retry delays
CONFIRM_S = 10  # for a verdict, before the group is checked
CLEANUP_S = 1  # after the drain, for the cancelled handlers
SETTLE_S = 4  # after the drain, for those and the releases
STUCK_S = 5  # after its cancellation, a handler that still runs is logged
HOOK_S = 30  # for on_failure, before its slot is freed
PROGRESS_S = 0.5  # between checks for a new value
RELEASE = "-NAK thebes_return"
CHECK_LEASE = {"Thebes-Lease": "check"}
DROPPED_RESULT = {"Thebes-Result": "dropped"}  # no JSON, so the server records a dropped result
TOO_LARGE = "409 Message Size Exceeds MaxBytes"
ORDINARY_END = re.compile(f"404|408|409 (Batch Completed|Leadership Change|Server Shutdown)|{TOO_LARGE}")


class Worker:
    """Calls handler(job) for up to `concurrency` jobs at a time. Unknown options go to nats.connect().

    `handler` is a function, or a mapping from the names of jobs to functions. A coroutine runs in a task, and any other
    function in a thread. With `processes`, both run in a child process, which is killed if its job is cancelled.
    `timeout` defaults to the queue's job timeout. on_failure(job, error) is called after each failed attempt."""

    def __init__(self, name: str, handler: Handlers, *, concurrency: int = 1, group: str = "workers",
                 timeout: Duration | None = None, drain_timeout: Duration = 25, signals: bool = True,
                 processes: bool = False, on_failure: Callable[[Job, BaseException], object] | None = None,
                 **options: Any) -> None:
        self._timeout = None if timeout is None else seconds_of(timeout)
        if not isinstance(concurrency, int) or concurrency < 1 or (self._timeout is not None and not self._timeout > 0):
            raise ValueError("concurrency must be an integer from 1, and timeout above 0")
        if not re.fullmatch(r"[^\s*>]+", group):
            raise ValueError(f"{group!r} is not the name of a group")
        if not isinstance(processes, bool) or not (on_failure is None or callable(on_failure)):
            raise TypeError("processes is True or False (concurrency is their number), and on_failure is a function")

        self._connection = Connection(name, options, self._on_delivery)
        self._consumer = f"{self._connection.stream}.{group.lower().replace('.', '#')}"
        self._handlers, self._on_failure = checked_handlers(handler), on_failure
        self._processes = [ProcessSlot(self._handlers) for _ in range(concurrency if processes else 0)]
        self._free_slots: list[ProcessSlot | None] = [] if processes else [None] * concurrency
        self._drain_timeout, self._has_signals = seconds_of(drain_timeout), signals
        self._config: dict[str, Any] = {}
        self._credit = 0  # the jobs that the open pull may still bring
        self._pulled_at = 0.0  # no lease of that pull has begun earlier
        self._is_next_job_large = False
        self._tasks: set[asyncio.Task[None]] = set()
        self._changed = asyncio.Event()
        self._stop_count = 0
        self._drain_ended: asyncio.Future[None] | None = None
        self._failure: Exception | None = None

    async def run(self) -> None:
        """Works until stop(), SIGTERM or SIGINT. Raises QueueError if the queue is missing or not allowed."""
        if self._drain_ended:
            raise RuntimeError("a worker runs only once")
        loop = asyncio.get_running_loop()
        self._drain_ended = loop.create_future()

        with on_stop_signal(lambda: loop.call_soon_threadsafe(self.stop)) if self._has_signals else nullcontext():
            for slot in self._processes:
                self._spawn(self._free(slot))
            self._spawn(self._pull_jobs())
            try:
                await self._until(lambda: self._stop_count > 0)
                await self._until(lambda: not self._tasks or self._stop_count > 1, self._drain_timeout)
            finally:
                self.stop()
                self._drain_ended.set_result(None)
                await self._close()
        if self._failure:
            raise self._failure

    async def _close(self) -> None:
        try:
            await self._until(lambda: not self._tasks, SETTLE_S)
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(self._connection.close(), *(slot.close() for slot in self._processes))

    def stop(self) -> None:
        """Takes no further jobs, and lets run() drain. A second call releases the running jobs at once."""
        self._stop_count += 1
        self._changed.set()

    async def _until(self, is_done: Callable[[], object], timeout: float | None = None) -> None:
        await wait_until(self._changed, is_done, timeout)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        def on_done(task: asyncio.Task[None]) -> None:
            self._tasks.remove(task)
            if not task.cancelled() and isinstance(error := task.exception(), Exception):
                self._fail(error)
            self._changed.set()

        self._tasks.add(task := asyncio.create_task(work))
        task.add_done_callback(on_done)

    def _fail(self, error: Exception) -> None:
        self._failure = self._failure or error
        if not self._stop_count:
            self.stop()

    # ---- pulling ----

    async def _read_group(self, timeout: float) -> bool:
        """Returns True if all partitions have answered."""
        try:
            answer = await self._connection.call(f"$JS.API.CONSUMER.INFO.{self._consumer}", timeout=timeout)
        except QueueError as error:
            if error.code != "unavailable":
                raise
            self._connection.warn(error.reason)
            return False
        self._config = answer.body["config"]
        return not answer.body.get("unavailable")

    async def _pull_jobs(self) -> None:
        fresh_until = 0.0
        while True:
            await self._until(lambda: self._free_slots or self._stop_count)
            if self._stop_count:
                return

            if time.monotonic() >= fresh_until:
                await self._read_group(timeout=4)
                fresh_until = time.monotonic() + 10 if self._config else 0
            elif problem := await self._pull():
                self._connection.warn(problem)
                fresh_until = 0

    def _pull_terms(self) -> dict[str, int]:
        def limit(name: str, ours: int) -> int:
            return min(max(self._config.get(name, 0), 0) or ours, ours)

        expires = limit("max_expires", PULL_S * 10**9)
        if self._is_next_job_large:
            return {"batch": 1, "expires": expires}
        batch = min(len(self._free_slots), limit("max_batch", BATCH_MAX))
        terms = {"batch": batch, "expires": expires}
        return terms | {"max_bytes": limit("max_bytes", PULL_BYTES_MAX)} if batch > 1 else terms

    async def _pull(self) -> str | None:
        """Waits for the end of one pull, even at shutdown: a job on its way to a closed inbox would lose an attempt."""
        terms = self._pull_terms()
        self._credit, self._pulled_at = terms["batch"], time.monotonic()
        subject, message = f"$JS.API.CONSUMER.MSG.NEXT.{self._consumer}", message_of(json.dumps(terms).encode())
        with self._connection.expect(subject, [message], self._changed) as request:
            if not await self._connection.send(request):
                return "not connected"
            await self._connection.receive(request, PULL_S + 3, lambda: self._credit <= 0)

        answer, is_empty = request.answers.get(0), self._credit == terms["batch"]
        self._is_next_job_large = is_empty and isinstance(answer, Answer) and answer.status == TOO_LARGE
        if is_empty and not self._is_next_job_large:  # a leader with a full disk may end each pull at once
            await asyncio.sleep(self._pulled_at + RETRY_S - time.monotonic())
        if not answer:
            return "a pull got no answer" if self._credit > 0 else None
        if isinstance(answer, QueueError):
            if self._connection.is_final(answer):
                raise answer
            return answer.reason
        return None if ORDINARY_END.match(answer.status) else f"a pull has ended with {answer.status}"

    def _on_delivery(self, delivery: Msg) -> None:
        self._credit -= 1
        self._changed.set()
        if self._stop_count or not self._free_slots:  # a pull that seemed lost can still deliver
            self._spawn(self._settle(delivery, RELEASE))
        else:
            self._spawn(self._start(delivery, self._free_slots.pop(), self._pulled_at))

    async def _free(self, slot: ProcessSlot | None) -> None:
        """Starts the slot's process first, so that no job waits for it."""
        if slot and not self._stop_count:
            try:
                await slot.prepare()
            except RuntimeError:
                if not self._stop_count:  # the signal that stops the worker may have ended the process
                    raise
        self._free_slots.append(slot)

    # ---- one job ----

    def _lease_of(self, delivery: Msg) -> tuple[float, float | None]:
        """Returns the time between heartbeats, and the job's timeout."""
        ack_wait, timeout = min(self._config.get("backoff") or [self._config["ack_wait"]]) / 1e9, None
        if lease := re.match(r"([0-9]{1,15}) ([0-9]{1,15})$", (delivery.headers or {}).get("Thebes-Lease", "")):
            ack_wait, timeout = int(lease[1]) / 1e3, int(lease[2]) / 1e3 or None
        return min(max(ack_wait / 3, 0.01), 10), self._timeout or timeout

    def _is_last_attempt(self, delivery: Msg) -> bool:
        return bool(0 < self._config.get("max_deliver", 0) <= delivery.metadata.num_delivered)

    def _job_of(self, delivery: Msg) -> Job:
        return Job(delivery.data, dict(delivery.headers or {}), _ref_of(delivery), delivery.metadata.num_delivered,
                   self._is_last_attempt(delivery), delivery.metadata.timestamp)

    async def _start(self, delivery: Msg, slot: ProcessSlot | None, pulled_at: float) -> None:
        """A delivery may have waited in the socket while the process was frozen, and be another worker's by now."""
        interval, queue = self._lease_of(delivery)[0], self._connection.queue
        try:
            if time.monotonic() - pulled_at > interval and not await self._renew(delivery, interval):
                log.warning("queue %s: job %s is not started: lease_lost", queue, _ref_of(delivery))
            elif self._stop_count or (slot and not slot.is_ready):  # its process has died while it was idle
                await self._settle(delivery, RELEASE)
            else:
                await self._process(delivery, slot)
        except Exception as error:  # for example, an error of the handler that cannot be logged or sent
            if isinstance(error, QueueError) and error.code != "refused":
                raise
            reason = f"{type(error).__name__}: the worker cannot process the job or its outcome"
            log.error("queue %s: job %s failed: %s", queue, _ref_of(delivery), reason)
            await self._nak(delivery, reason)
            await self._notify_failure(self._job_of(delivery), error)
        await self._free(slot)

    async def _process(self, delivery: Msg, slot: ProcessSlot | None) -> None:
        assert self._drain_ended
        job, (interval, timeout) = self._job_of(delivery), self._lease_of(delivery)
        call = slot.call(job) if slot else call_function(handler_for(self._handlers, job), job)
        handler = asyncio.create_task(call)
        lease = asyncio.create_task(self._keep_lease(job, delivery, interval))
        ends: list[asyncio.Future[Any]] = [handler, self._drain_ended]
        try:
            await asyncio.wait([*ends, lease], timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            lease.cancel()
            if handler.done():
                await self._report(job, delivery, *handler.result())
                return

            reason = job.cancelled.reason = (
                "lease_lost" if lease.done() else "shutdown" if self._drain_ended.done() else "timeout")
            log.warning("queue %s: job %s is cancelled: %s", self._connection.queue, job.ref, reason)
            job.cancelled.set()
            handler.cancel()
            if slot:  # so that the next attempt does not overlap with this one
                await asyncio.wait([handler], timeout=CLEANUP_S)
            if reason == "timeout":
                error = TimeoutError(f"the job ran for longer than {timeout:g}s")
                await self._nak(delivery, error_text(error))
                await self._notify_failure(job, error)

            # The handler keeps its slot for as long as it runs. One that has not noticed may still succeed.
            if not (await asyncio.wait(ends, timeout=STUCK_S, return_when=asyncio.FIRST_COMPLETED))[0]:
                log.error("queue %s: the handler of job %s ignores its cancellation, and blocks a slot until it "
                          "returns. Free slots: %d; without one, this worker takes no jobs",
                          self._connection.queue, job.ref, len(self._free_slots))
            await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            await asyncio.wait([handler], timeout=min(CLEANUP_S, interval))
            if handler.done() and not (handler.cancelled() or job.cancelled.was_seen) and handler.result()[1] is None:
                await self._complete(job, delivery, handler.result()[0])
            elif reason == "shutdown":
                await self._settle(delivery, RELEASE)
        finally:
            lease.cancel()
            handler.cancel()

    async def _renew(self, delivery: Msg, interval: float, progress: str | None = None) -> bool:
        """Repeats a heartbeat until it is answered. Returns False if the lease is lost."""
        headers = CHECK_LEASE | {"Thebes-Progress": progress} if progress else CHECK_LEASE
        answer = await self._connection.call(delivery.reply, b"+WPI", headers, timeout=None,
                                             interval=min(interval, 2), checks_queue=False)
        return not answer.status.startswith("409")

    async def _keep_lease(self, job: Job, delivery: Msg, interval: float) -> None:
        """Sends heartbeats, and returns when the lease is lost. Each has the progress, which a new leader lacks."""
        progress = None
        while True:
            due = time.monotonic() + interval
            while (left := due - time.monotonic()) > 0:
                await asyncio.sleep(min(left, PROGRESS_S))
                if job._progress_text != progress:
                    break
            try:
                if not await self._renew(delivery, interval, progress := job._progress_text):
                    return
            except QueueError as error:
                return self._fail(error)

    async def _report(self, job: Job, delivery: Msg, result: object, error: BaseException | None) -> None:
        if error is None:
            await self._complete(job, delivery, result)
        elif isinstance(error, Snooze):
            await self._settle(delivery, f"{RELEASE} {error.delay}")
        else:
            log.error("queue %s: job %s failed in attempt %d", self._connection.queue, job.ref, job.attempt,
                      exc_info=error)
            reason = error_text(error)
            if isinstance(error, Permanent):
                job.is_last_attempt = True
                await self._settle(delivery, f"+TERM {reason}")
            else:
                await self._nak(delivery, reason)
            await self._notify_failure(job, error)

    async def _notify_failure(self, job: Job, error: BaseException) -> None:
        """The verdict has been sent, so the hook can neither change nor delay it."""
        if not (hook := self._on_failure):
            return
        call = asyncio.create_task(call_function(hook, job, error))
        try:
            await asyncio.wait([call], timeout=HOOK_S)
            if problem := call.result()[1] if call.done() else TimeoutError(f"it ran for longer than {HOOK_S}s"):
                log.error("queue %s: on_failure of job %s failed", self._connection.queue, job.ref, exc_info=problem)
        finally:
            call.cancel()

    async def _nak(self, delivery: Msg, reason: str) -> None:
        """A group without retry delays would redeliver at once. It gets the delays that `thebes work` uses."""
        fields: dict[str, object] = {"reason": reason}
        attempt, backoff = delivery.metadata.num_delivered, self._config.get("backoff")
        if not self._is_last_attempt(delivery) and "thebes.retry_delay" not in self._config.get("metadata", {}):
            fields["delay"] = (backoff[min(attempt, len(backoff)) - 1] if backoff else
                               min(2 ** min(attempt - 1, 10), RETRY_DELAY_MAX_S) * 10**9)
        await self._settle(delivery, f"-NAK {json.dumps(fields, ensure_ascii=False)}")

    async def _complete(self, job: Job, delivery: Msg, result: object) -> None:
        """A result that cannot be sent must not make the job run again."""
        try:
            await self._settle(delivery, "+ACK", None if result is None else {"Thebes-Result": result_text(result)})
        except Exception as error:
            if isinstance(error, QueueError) and error.code != "refused":
                raise
            log.warning("queue %s: the result of job %s is dropped: %s", self._connection.queue, job.ref, error)
            await self._settle(delivery, "+ACK", DROPPED_RESULT)

    async def _settle(self, delivery: Msg, verdict: str, headers: dict[str, str] | None = CHECK_LEASE) -> None:
        """Repeats the verdict through any outage. Gives up if a healthy group ignores it, as after a reset."""
        interval, ignored_count = min(self._lease_of(delivery)[0], 2), 0
        while ignored_count < 3:
            check_at = time.monotonic() + CONFIRM_S
            try:
                await self._connection.call(delivery.reply, verdict.encode(), headers, timeout=None, interval=interval,
                                            checks_queue=False, is_needed=lambda: time.monotonic() < check_at)
                return
            except QueueError as error:
                if error.code != "unavailable":
                    raise
            ignored_count = ignored_count + 1 if await self._read_group(timeout=interval) else 0
        log.warning("queue %s: the outcome of job %s is not confirmed", self._connection.queue, _ref_of(delivery))


def _ref_of(delivery: Msg) -> str:
    return job_ref(delivery.metadata.stream, delivery.metadata.sequence.stream)
