# SPDX-License-Identifier: Apache-2.0
"""Selects the application's function for a job, and calls it in a task or a thread."""

import asyncio
import contextvars
import inspect
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress

from ._encoding import checked_name
from ._job import Job

NO_GENERATOR = "a handler must not be or return a generator, whose code would never run"

Handler = Callable[[Job], object]
Handlers = Handler | Mapping[str, Handler]  # one for all jobs, or one for each name
Outcome = tuple[object, BaseException | None]  # what a function has returned, or raised


def checked_handlers(handlers: Handlers) -> Handlers:
    if isinstance(handlers, Mapping):
        handlers = {checked_name(name): handler for name, handler in handlers.items()}
    functions = list(handlers.values()) if isinstance(handlers, Mapping) else [handlers]
    if not functions or not all(map(callable, functions)):
        raise ValueError("a worker needs a function as its handler, or a mapping from names to functions")
    if any(inspect.isgeneratorfunction(one) or inspect.isasyncgenfunction(one) for one in functions):
        raise TypeError(NO_GENERATOR)
    return handlers


def handler_for(handlers: Handlers, job: Job) -> Handler:
    return handlers.get(job.name or "", _fail_unknown) if isinstance(handlers, Mapping) else handlers


def _fail_unknown(job: Job) -> None:
    """The job is retried, because a newer worker may know its name."""
    raise LookupError(f"this worker has no handler for {f'the name {job.name}' if job.name else 'jobs without a name'}")


async def call_function(function: Callable[..., object], job: Job, *arguments: object) -> Outcome:
    result: object
    try:
        if inspect.iscoroutinefunction(function):
            result, error = function(job, *arguments), None
        else:
            result, error = await _call_in_thread(function, job, *arguments)
        return await final_result(result, job), error
    except BaseException as raised:
        return None, raised


async def final_result(result: object, job: Job) -> object:
    while inspect.isawaitable(result):
        job.cancelled.was_seen = True  # a coroutine can catch its cancellation, and return
        result = await result
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(NO_GENERATOR)
    return result


def start_thread(name: str, function: Callable[..., object], *arguments: object) -> asyncio.Future[Outcome]:
    """Uses a daemon thread, because the process would wait for a thread of an executor at its exit."""
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[Outcome] = loop.create_future()

    def work() -> None:
        result, error = None, None
        try:
            result = function(*arguments)
        except BaseException as raised:
            error = raised
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(ended.set_result, (result, error))

    threading.Thread(target=work, context=contextvars.copy_context(), name=name, daemon=True).start()
    return ended


async def _call_in_thread(handler: Callable[..., object], job: Job, *arguments: object) -> Outcome:
    ended = start_thread(f"job {job.ref}", handler, job, *arguments)
    try:
        return await asyncio.shield(ended)
    except asyncio.CancelledError:  # a thread cannot be interrupted
        result, error = await asyncio.shield(ended)
        if inspect.isawaitable(result):
            raise
        return result, error
