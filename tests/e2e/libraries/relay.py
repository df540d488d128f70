# SPDX-License-Identifier: Apache-2.0
"""A network between an application and a server on this machine, which can be slow or stop."""
import contextlib
import socket
import threading
import time


class Relay:
    """While `forwards` or `returns` is cleared, no bytes pass in that direction, and no socket is closed."""

    def __init__(self, port, bytes_per_second=None):
        self.port, self.rate = port, bytes_per_second
        self.forwards, self.returns = threading.Event(), threading.Event()
        self.sent, self.sockets, self.connection_count = bytearray(), [], 0
        self.resume()

        # With the segments of Ethernet, the client's socket buffers no more than on a real network.
        self.listener = socket.socket()
        self.listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        self.listener.bind(("127.0.0.1", 0))
        self.listener.listen()
        self.url = f"nats://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for one in (self.listener, *self.sockets):
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
            one.close()
        self.resume()

    def vanish(self):
        self.forwards.clear()
        self.returns.clear()

    def resume(self):
        self.forwards.set()
        self.returns.set()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, server = self.listener.accept()[0], socket.create_connection(("127.0.0.1", self.port))
                self.sockets += [client, server]
                self.connection_count += 1
                for way in (client, server, self.forwards), (server, client, self.returns):
                    threading.Thread(target=self.carry, args=way, daemon=True).start()

    def carry(self, source, target, is_open):
        with contextlib.suppress(OSError):
            while (data := source.recv(8192)) and is_open.wait():
                if is_open is self.forwards:
                    self.sent += data
                target.sendall(data)
                time.sleep(len(data) / self.rate if self.rate else 0)
            target.shutdown(socket.SHUT_WR)
