# SPDX-License-Identifier: Apache-2.0
"""One POST to the web port, which a task can cancel while it waits for the answer."""
import asyncio
import base64

from .connection import PASSWORD


async def post(port: int, user: str, path: str, body: bytes) -> tuple[int, float]:
    """Returns the status, and the seconds of Retry-After."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    try:
        login = base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()
        writer.write(f"POST /api/v1/{path} HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Basic {login}\r\n"
                     f"Content-Length: {len(body)}\r\n\r\n".encode() + body)
        status, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().lower().strip().split("\r\n")
        headers = dict(line.split(": ", 1) for line in lines)
        await reader.readexactly(int(headers.get("content-length", 0)))
        return int(status.split()[1]), float(headers.get("retry-after", 0))
    except asyncio.IncompleteReadError as error:
        raise ConnectionError("the server has closed the connection") from error
    finally:
        writer.close()
