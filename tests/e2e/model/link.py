# SPDX-License-Identifier: Apache-2.0
"""A proxy on loopback that slows down or holds back what a server sends."""
import asyncio
import contextlib
import math

from support.harness import free_port

PIECE_BYTES = 32 * 1024


class Link:
    def __init__(self, server_port):
        self.server_port = server_port
        self.port = free_port()
        self.pause = 0  # seconds after each piece
        self.budget = math.inf  # the bytes that may still pass
        self.tasks = set()

    async def __aenter__(self):
        self.listener = await asyncio.start_server(self.serve, "127.0.0.1", self.port)
        return self

    async def __aexit__(self, *_):
        self.listener.close()
        for task in self.tasks:
            task.cancel()
        await asyncio.gather(*self.tasks, return_exceptions=True)

    async def serve(self, from_client, to_client):
        self.tasks.add(asyncio.current_task())
        with contextlib.closing(to_client), contextlib.suppress(OSError, asyncio.CancelledError):
            from_server, to_server = await asyncio.open_connection("127.0.0.1", self.server_port)
            await asyncio.gather(self.carry(from_client, to_server, is_slow=False), self.carry(from_server, to_client, is_slow=True))

    async def carry(self, reader, writer, is_slow):
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while piece := await reader.read(PIECE_BYTES):
                if is_slow:
                    await asyncio.sleep(self.pause)
                    while self.budget <= 0:
                        await asyncio.sleep(0.02)
                    self.budget -= len(piece)
                writer.write(piece)
                await writer.drain()
