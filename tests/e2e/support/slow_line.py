# SPDX-License-Identifier: Apache-2.0
"""A proxy in front of a local port that limits the bandwidth, or lets the other side vanish."""
import contextlib
import socket
import threading
import time


def small_socket():
    """Its buffer hides little of a backlog."""
    made = socket.socket()
    made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
    return made


class SlowLine:
    def __init__(self, port, bytes_per_second):
        self.bytes_per_second, self.sockets, self.forgotten = bytes_per_second, [], []
        self.listener = small_socket()
        self.listener.bind(("127.0.0.1", 0))
        self.listener.listen()
        self.port = self.listener.getsockname()[1]
        self.url = f"nats://127.0.0.1:{self.port}"
        threading.Thread(target=self.accept, args=(port,), daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for each in self.listener, *self.sockets:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()

    def forget(self):
        """Drops all further bytes of the connections that exist, without closing them."""
        self.forgotten = list(self.sockets)

    def accept(self, port):
        with contextlib.suppress(OSError):
            while True:
                near, far = self.listener.accept()[0], small_socket()
                self.sockets += near, far
                far.connect(("127.0.0.1", port))
                for ends in (near, far), (far, near):
                    threading.Thread(target=self.carry, args=ends, daemon=True).start()

    def carry(self, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(8192):
                time.sleep(len(data) / self.bytes_per_second)
                if source not in self.forgotten:
                    target.sendall(data)
            if source not in self.forgotten:
                target.shutdown(socket.SHUT_WR)
