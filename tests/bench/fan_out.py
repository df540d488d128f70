# SPDX-License-Identifier: Apache-2.0
"""Core messages from one publisher to several subscribers, with or without TLS."""
import selectors
import socket
import ssl
import time
from pathlib import Path

CERTS = Path(__file__).resolve().parents[1] / "wire/certs"
TLS_CONFIG = f'tls {{ cert_file: "{CERTS}/server.pem", key_file: "{CERTS}/server-key.pem", handshake_first: true }}\n'
BATCH_BYTES = 256 * 1024
BATCHES_IN_FLIGHT = 8


def connect(port: int, tls: bool, operations: bytes) -> socket.socket:
    link = socket.create_connection(("127.0.0.1", port), timeout=30)
    if tls:
        link = ssl.create_default_context(cafile=CERTS / "ca.pem").wrap_socket(link, server_hostname="localhost")
    with link.makefile("rb") as lines:
        lines.readline()
        link.sendall(b'CONNECT {"verbose":false}\r\n' + operations + b"PING\r\n")
        assert lines.readline() == b"PONG\r\n"
    link.setblocking(False)
    return link


class Traffic:
    """Publishes batches, and keeps the publisher at most BATCHES_IN_FLIGHT ahead of the slowest subscriber."""

    def __init__(self, port: int, size: int, subscribers: int, tls: bool) -> None:
        self.batch_count = BATCH_BYTES // size
        self.batch = memoryview(b"PUB load %d\r\n%b\r\n" % (size, bytes(size)) * self.batch_count)
        self.delivered_bytes = len(b"MSG load 1 %d\r\n%b\r\n" % (size, bytes(size))) * self.batch_count
        self.publisher = connect(port, tls, b"")
        self.received = {connect(port, tls, b"SUB load 1\r\n"): 0 for _ in range(subscribers)}
        self.sent = 0
        self.buffer = bytearray(1024 * 1024)
        self.selector = selectors.DefaultSelector()
        for link in self.received:
            self.selector.register(link, selectors.EVENT_READ)

    def send(self, batches_max: int) -> None:
        try:
            while self.sent < batches_max * len(self.batch):
                self.sent += self.publisher.send(self.batch[self.sent % len(self.batch):])
        except (BlockingIOError, ssl.SSLWantWriteError):
            pass

    def receive(self) -> None:
        for key, _ in self.selector.select(timeout=0.001):
            try:
                while count := key.fileobj.recv_into(self.buffer):
                    self.received[key.fileobj] += count
                raise ConnectionError("the server has closed a subscriber")
            except (BlockingIOError, ssl.SSLWantReadError):
                pass

    def run(self, seconds: float) -> int:
        """Returns the number of messages that were delivered. None is in flight afterwards."""
        first = batches = self.sent // len(self.batch)
        end = time.monotonic() + seconds
        while (done := min(self.received.values()) // self.delivered_bytes) < batches or time.monotonic() < end:
            if time.monotonic() < end:
                batches = done + BATCHES_IN_FLIGHT
            elif time.monotonic() > end + 30:
                raise TimeoutError("messages are missing")
            self.send(batches)
            self.receive()
        assert {count - batches * self.delivered_bytes for count in self.received.values()} <= {0, len(b"PING\r\n")}
        return (batches - first) * self.batch_count * len(self.received)

    def close(self) -> None:
        for link in (self.publisher, *self.received):
            link.close()
