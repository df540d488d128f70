# SPDX-License-Identifier: Apache-2.0
"""A blocking NATS connection for the benchmarks of flows, which takes little processor time from the server."""
import json
import socket
import time
from typing import Any


class Client:
    def __init__(self, port: int, options: dict[str, Any] | None = None, reply: bytes = b"r") -> None:
        self.reply = reply
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=600)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.lines = self.socket.makefile("rb")
        self.socket.sendall(b"CONNECT %s\r\nSUB %s 1\r\n" % (json.dumps({"verbose": False, **(options or {})}).encode(), reply))

    def wait_for(self, verb: bytes) -> None:
        while not (line := self.lines.readline()).startswith(verb):
            if not line:
                raise ConnectionError("the server has closed the connection")
            if line.startswith(b"PING"):
                self.socket.sendall(b"PONG\r\n")

    def request(self, subject: str, body: object = b"") -> dict[str, Any]:
        text = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.socket.sendall(b"PUB %s %s %d\r\n%s\r\n" % (subject.encode(), self.reply, len(text), text))
        self.wait_for(b"MSG")
        answer: dict[str, Any] = json.loads(self.lines.readline())
        if "error" in answer:
            raise RuntimeError(f"{subject}: {answer['error']}")
        return answer

    def ping_seconds(self) -> float:
        sent = time.perf_counter()
        self.socket.sendall(b"PING\r\n")
        self.wait_for(b"PONG")
        return time.perf_counter() - sent
