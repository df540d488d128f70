# SPDX-License-Identifier: Apache-2.0
"""Runs handlers in child processes, which can be killed. A child runs one job at a time, and is reused.

The worker sends a job. The child answers with any number of progress reports, and then with the outcome."""

import asyncio
import json
import multiprocessing
import os
import pickle
import signal
import sys
import threading
import traceback
from contextlib import suppress
from multiprocessing.connection import Connection
from typing import Any

from ._handlers import Handlers, Outcome, final_result, handler_for, start_thread
from ._job import DroppedResult, Job, Permanent, ProcessTraceback, Snooze, error_text, result_text
from ._signals import on_stop_signal

EXIT_S = 0.5  # for a child that should exit by itself, before it is killed

# A fork would copy the locks of other threads. A fork server would end at the SIGTERM of a service manager.
_context = multiprocessing.get_context("spawn")


class ProcessSlot:
    """One slot of a worker, and the process that runs its jobs."""

    def __init__(self, handlers: Handlers) -> None:
        self._handlers = handlers
        self._child: _Child | None = None

    @property
    def is_ready(self) -> bool:
        return bool(self._child and self._child.is_ready)

    async def prepare(self) -> None:
        """Replaces a process that has ended. Raises an exception if the new one cannot load the handlers."""
        if not self.is_ready:
            self._child = _Child(self._handlers)
            if error := (await asyncio.shield(start_thread("start", self._child.start)))[1]:
                raise RuntimeError(f"cannot start a process for the handlers: {error}") from error

    async def call(self, job: Job) -> Outcome:
        """If it is cancelled, it kills the process and waits for its end."""
        assert self._child
        ended = start_thread(f"job {job.ref}", self._child.run, job)
        try:
            return await asyncio.shield(ended)
        except asyncio.CancelledError:
            self._child.kill()
            await asyncio.shield(ended)
            raise

    async def close(self) -> None:
        if (child := self._child) and not child.has_ended:
            try:
                if child.is_ready:
                    await asyncio.shield(start_thread("stop", child.stop))
            finally:
                child.kill()


class _Child:
    """start(), run() and stop() block. Another thread may call kill() meanwhile."""

    def __init__(self, handlers: Handlers) -> None:
        self._has_loaded = self._is_killed = False
        self._pipe, self._their_pipe = _context.Pipe()
        self._process = _context.Process(target=_serve, args=(handlers, self._their_pipe))

    @property
    def is_ready(self) -> bool:
        return self._has_loaded and not self._is_killed and not self.has_ended

    @property
    def has_ended(self) -> bool:
        return self._process.exitcode is not None

    def start(self) -> None:
        with self._their_pipe:
            self._process.start()
        if self._is_killed:
            self.kill()
        self._receive()
        self._has_loaded = True

    def run(self, job: Job) -> object:
        with suppress(OSError):  # _receive() reports the end of the process
            self._pipe.send(job)
        while (message := self._receive())[0] == "progress":
            job._progress_text = message[1]

        match message:
            case "returned", text:
                return json.loads(text)
            case "dropped", reason:
                return DroppedResult(reason)
            case _, pickled, stand_in, summary, details:
                try:
                    error = pickle.loads(pickled)
                except Exception:
                    error = stand_in
                raise error from ProcessTraceback(summary, details)
        raise AssertionError(message)

    def stop(self) -> None:
        with suppress(OSError):
            self._pipe.send(None)
        self._process.join(EXIT_S)

    def kill(self) -> None:
        """Also kills the programs that the handler has started. The child has its group before it reads a job."""
        self._is_killed = True
        if pid := self._process.pid:
            with suppress(OSError):
                (os.killpg if self._has_loaded else os.kill)(pid, signal.SIGKILL)

    def _receive(self) -> Any:
        """The pipe can outlive the child, in a process that the handler has forked."""
        with suppress(EOFError, OSError):
            while True:
                has_ended = self.has_ended
                if self._pipe.poll(0 if has_ended else EXIT_S):
                    return self._pipe.recv()
                if has_ended:
                    break

        self._process.join(EXIT_S)
        self.kill()
        self._process.join()
        code = self._process.exitcode or 0
        end = f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"
        raise ChildProcessError(f"the handler's process {end}")


# ---- in the child ----


def _serve(handlers: Handlers, pipe: Connection) -> None:
    """Ignores SIGTERM, which a service manager also sends to this process, so that its job can finish."""
    os.setsid()
    threading.Thread(target=_end_with_parent, daemon=True).start()
    sending = threading.Lock()

    def send(*message: object) -> None:
        with sending:
            pipe.send(message)

    with on_stop_signal(lambda: None), asyncio.Runner() as runner:
        send("ready")
        while job := pipe.recv():
            _let_kernel_end_with_parent()
            job._on_progress = lambda text: send("progress", text)
            outcome = _run(handlers, job, runner)
            job._on_progress = None
            for stream in sys.stdout, sys.stderr:  # a later job may be killed
                with suppress(Exception):
                    stream.flush()
            send(*outcome)


def _end_with_parent() -> None:
    """Another worker will get the job, so it must not keep running here."""
    if parent := multiprocessing.parent_process():
        parent.join()
        os.killpg(0, signal.SIGKILL)


def _let_kernel_end_with_parent() -> None:
    """The thread cannot run while a handler holds the GIL, as a regular expression or a C extension may do for ever.

    Linux can signal the group at any event of the parent's pipe. Once a job has arrived, the only one is its end."""
    if sys.platform == "linux" and (parent := multiprocessing.parent_process()):
        import fcntl  # Windows has none

        fcntl.fcntl(parent.sentinel, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(parent.sentinel, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(parent.sentinel, fcntl.F_SETFL, os.O_ASYNC)


def _run(handlers: Handlers, job: Job, runner: asyncio.Runner) -> tuple[object, ...]:
    try:
        result = runner.run(final_result(handler_for(handlers, job)(job), job))
    except BaseException as error:
        return "raised", *_describe(error)
    try:
        return "returned", result_text(result)
    except Exception as error:
        return "dropped", str(error)


def _describe(error: BaseException) -> tuple[bytes, Exception, str, str]:
    """Many exceptions cannot be pickled or unpickled. The stand-in has the same effect on the job."""
    summary = details = error_text(error)
    stand_in: Exception = (Permanent if isinstance(error, Permanent) else RuntimeError)(summary.rpartition("\n")[2])
    if isinstance(error, Snooze):
        stand_in = Snooze()
        stand_in.delay = error.delay

    pickled = b""
    with suppress(Exception):
        details = "".join(traceback.format_exception(error))
        pickled = pickle.dumps(error)
    return pickled, stand_in, summary, details
