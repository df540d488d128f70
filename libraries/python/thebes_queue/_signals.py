# SPDX-License-Identifier: Apache-2.0
"""SIGTERM and SIGINT stop the workers of this process. A forked child gets Python's default handlers."""

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

DEFAULTS: dict[int, Any] = {signal.SIGTERM: signal.SIG_DFL, signal.SIGINT: signal.default_int_handler}

_listeners: list[Callable[[], object]] = []
_earlier_handlers: dict[int, Any] = {}
_forking = threading.local()


@contextmanager
def on_stop_signal(listener: Callable[[], object]) -> Iterator[None]:
    """Does nothing outside the main thread."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    _listeners.append(listener)
    if len(_listeners) == 1:
        for number in DEFAULTS:
            _earlier_handlers[number] = signal.signal(number, lambda *_: [notify() for notify in _listeners])
    try:
        yield
    finally:
        if listener in _listeners:  # not in a forked child
            _listeners.remove(listener)
        while not _listeners and _earlier_handlers:
            number, handler = _earlier_handlers.popitem()
            signal.signal(number, DEFAULTS[number] if handler is None else handler)


def _block() -> None:
    """A signal that reached the child before its handlers are reset would be lost."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, DEFAULTS) if _listeners else None


def _unblock() -> None:
    if _forking.mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _reset_in_child() -> None:
    for number in _earlier_handlers:
        signal.signal(number, DEFAULTS[number])
    _earlier_handlers.clear()
    _listeners.clear()
    _unblock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_reset_in_child)
