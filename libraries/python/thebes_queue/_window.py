# SPDX-License-Identifier: Apache-2.0
"""Back-pressure for producers."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

REQUESTS_MAX = 512
BYTES_MAX = 1024 * 1024  # a larger request is sent alone


class Window:
    """Bounds the requests in flight. The others wait in the order of their arrival."""

    def __init__(self) -> None:
        self._count, self._bytes = 0, 0
        self._waiting: deque[tuple[int, asyncio.Future[None]]] = deque()

    @asynccontextmanager
    async def slot(self, size: int) -> AsyncIterator[None]:
        self._waiting.append((size, turn := asyncio.get_running_loop().create_future()))
        self._admit()
        try:
            await turn
            yield
        finally:
            if turn.done() and not turn.cancelled():
                self._count, self._bytes = self._count - 1, self._bytes - size
            self._admit()

    def _admit(self) -> None:
        while self._waiting:
            size, turn = self._waiting[0]
            if not turn.cancelled():
                if self._count >= REQUESTS_MAX or (self._count and self._bytes + size > BYTES_MAX):
                    return
                self._count, self._bytes = self._count + 1, self._bytes + size
                turn.set_result(None)
            self._waiting.popleft()
