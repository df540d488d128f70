# SPDX-License-Identifier: Apache-2.0
"""Works around a bug of Python 3.15.1 with OpenSSL 3.6.

A reset or a broken pipe on one TLS socket stays in the thread's OpenSSL error queue. The next read that has to wait
raises it again, also on another socket, so a healthy connection seems closed."""
import contextlib
import functools
import ssl
from collections.abc import Callable


def clear_error_queue() -> None:
    """The module ssl has no function for this, but clears the queue when it rejects a list of ciphers."""
    with contextlib.suppress(ssl.SSLError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).set_ciphers("no such cipher")


def clearing[**P, T](method: Callable[P, T]) -> Callable[P, T]:
    @functools.wraps(method)
    def call(*arguments: P.args, **options: P.kwargs) -> T:
        try:
            return method(*arguments, **options)
        except ConnectionError:
            clear_error_queue()
            raise

    return call


def isolate_sockets() -> None:
    for name in "do_handshake", "read", "send", "write", "unwrap":
        setattr(ssl.SSLSocket, name, clearing(getattr(ssl.SSLSocket, name)))
