# SPDX-License-Identifier: Apache-2.0
"""The producers' connections run in one thread of each process, so any thread and any event loop can use them."""

import asyncio
import concurrent.futures
import os
import threading
import weakref
from collections import deque
from collections.abc import Callable, Coroutine, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any, Self, override

from ._connection import Connection
from ._options import client_options

TASKS_MAX = 1024  # for one Queue. A call in the backlog takes far less memory than a task that waits for the window


@dataclass(slots=True)
class _Call:
    use: Callable[[Connection], Coroutine[Any, Any, Any]]
    outcome: asyncio.Future[Any] | concurrent.futures.Future[Any]  # of the caller's loop, or of a blocked thread
    task: asyncio.Task[Any] | None = None

    def end(self, result: object, error: BaseException | None) -> None:
        def deliver() -> None:
            if self.outcome.done():
                return
            if error:
                self.outcome.set_exception(error)
            else:
                self.outcome.set_result(result)

        with suppress(RuntimeError, concurrent.futures.InvalidStateError):  # the caller has gone
            if isinstance(self.outcome, asyncio.Future):
                self.outcome.get_loop().call_soon_threadsafe(deliver)
            else:
                deliver()

    def cancel(self) -> None:
        if self.task:
            self.task.cancel()


class _Channel:
    """Runs the calls of one Queue in the background thread.

    The backlog needs no timers: its calls have the same timeout as the running ones, and have begun later."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._backlog: deque[_Call] = deque()
        self._task_count = 0

    def start(self, call: _Call, may_wait: bool) -> None:
        if may_wait and self._task_count >= TASKS_MAX:
            self._backlog.append(call)
        elif not call.outcome.cancelled():
            self._task_count += may_wait
            call.task = asyncio.create_task(call.use(self._connection))
            call.task.add_done_callback(lambda task: self._on_done(call, task, may_wait))

    def _on_done(self, call: _Call, task: asyncio.Task[Any], is_counted: bool) -> None:
        if not task.cancelled():
            call.end(None if task.exception() else task.result(), task.exception())
        call.task = None
        self._task_count -= is_counted
        while self._backlog and self._task_count < TASKS_MAX:
            self.start(self._backlog.popleft(), True)

    async def close(self) -> None:
        while self._backlog:
            self._backlog.popleft().end(None, self._connection.error("unavailable", "the connection was closed"))
        await self._connection.close()


class _Background:
    """The thread of this process, which starts at its first use."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self.thread: threading.Thread | None = None
        self.channels: dict[object, _Channel] = {}

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        if not self._loop:
            with self._lock:
                if not self._loop:
                    loop = asyncio.new_event_loop()
                    self.thread = threading.Thread(target=loop.run_forever, name="thebes_queue", daemon=True)
                    self.thread.start()
                    self._loop = loop
        return self._loop


# The last is ours. Those of our ancestors stay referenced, because collecting their tasks would run their cleanup.
_backgrounds = [_Background()]

if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: _backgrounds.append(_Background()))


class SharedConnection:
    """Has one Connection in each process that uses it, and closes it when it is garbage collected."""

    def __init__(self, queue: str, options: Mapping[str, Any]) -> None:
        self._arguments = queue, client_options(options)
        Connection(*self._arguments)  # checks them
        self._key = object()
        weakref.finalize(self, _discard, self._key).atexit = False

    def __reduce__(self) -> tuple[type[Self], tuple[str, dict[str, Any]]]:
        """A copy has a connection of its own. multiprocessing pickles arguments and results."""
        return type(self), self._arguments

    async def run[T](self, use: Callable[[Connection], Coroutine[Any, Any, T]], *, may_wait: bool = True) -> T:
        """Runs the coroutine in the background thread. A call may wait only if it has the timeout of its Queue."""
        outcome: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        with self._running(_Call(use, outcome), may_wait):
            return await outcome

    async def close(self) -> None:
        await self.run(lambda _: self._channel().close(), may_wait=False)

    @contextmanager
    def _running(self, call: _Call, may_wait: bool) -> Iterator[None]:
        """Cancels the call if its caller is cancelled or interrupted."""
        loop = _backgrounds[-1].loop
        loop.call_soon_threadsafe(self._channel().start, call, may_wait)
        try:
            yield
        finally:
            if call.outcome.cancel() or call.outcome.cancelled():
                loop.call_soon_threadsafe(call.cancel)

    def _channel(self) -> _Channel:
        channels = _backgrounds[-1].channels
        return channels.get(self._key) or channels.setdefault(self._key, _Channel(Connection(*self._arguments)))


class BlockingConnection(SharedConnection):
    """Blocks the caller's thread, which needs no event loop."""

    @override
    async def run[T](self, use: Callable[[Connection], Coroutine[Any, Any, T]], *, may_wait: bool = True) -> T:
        if threading.current_thread() is _backgrounds[-1].thread:
            raise RuntimeError("a callback of a connection cannot use a SyncQueue: await a Queue there")
        outcome: concurrent.futures.Future[T] = concurrent.futures.Future()
        with self._running(_Call(use, outcome), may_wait):
            return outcome.result()


def _discard(key: object) -> None:
    if channel := _backgrounds[-1].channels.pop(key, None):
        asyncio.run_coroutine_threadsafe(channel.close(), _backgrounds[-1].loop)
