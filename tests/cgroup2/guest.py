# SPDX-License-Identifier: Apache-2.0
"""Loads a server whose memory is limited by cgroup v2, which also charges the buffers of sockets. It changes settings
of the kernel, so it runs only in the guest of scripts/run-cgroup2."""
import contextlib
import os
import resource
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

MIB = 2**20
PORT, CLIENT_COUNT, CALM_ROUNDS = 4222, 3000, 20
MESSAGE = b"PUB news 16000\r\n" + b"x" * 16000 + b"\r\n"


class Node:
    def __init__(self, name: str, limit_bytes: int, config: str) -> None:
        self.group, self.log = Path("/sys/fs/cgroup", name), Path("/tmp", name + ".log")
        self.clients: list[socket.socket] = []
        self.peak = (0, 0)
        self.group.mkdir()
        self.set_limit(limit_bytes)
        Path("/tmp/conf").write_text(f'listen: "127.0.0.1:{PORT}"\nwrite_deadline: 10m\n{config}\n')
        enter = f"echo $$ >{self.group}/cgroup.procs && exec /thebes server -c /tmp/conf 2>{self.log}"
        self.process = subprocess.Popen(["/bin/sh", "-c", enter])
        self.await_line("Server is ready")

    def set_limit(self, limit_bytes: int) -> None:
        (self.group / "memory.max").write_text(str(limit_bytes))

    def await_line(self, text: str) -> None:
        """Connects meanwhile, because an idle node does not read its limit."""
        for _ in range(600):
            if self.log.exists() and text in self.log.read_text():
                return
            with contextlib.suppress(OSError):
                socket.create_connection(("127.0.0.1", PORT)).close()
            time.sleep(0.1)
        raise TimeoutError(text)

    def connect(self, operations: bytes = b"") -> socket.socket:
        """The client has the segment size of Ethernet. Its own buffers are small, to keep the guest small."""
        client = socket.socket()
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1448)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 32768)
        client.settimeout(120)
        client.connect(("127.0.0.1", PORT))
        client.sendall(b'CONNECT {"verbose":false}\r\n' + operations + b"PING\r\n")
        received = b""
        while b"PONG" not in received:
            received += (part := client.recv(4096))
            assert part, "the server has closed a new connection"
        client.setblocking(False)
        self.clients.append(client)
        return client

    def flood(self, publishers: list[socket.socket]) -> None:
        """Publishes until the memory has stopped growing."""
        unsent, calm_rounds = dict.fromkeys(publishers, b""), 0
        while calm_rounds < CALM_ROUNDS and self.process.poll() is None:
            for client in publishers:
                rest = unsent[client] or MESSAGE * 2
                with contextlib.suppress(OSError):
                    unsent[client] = rest[client.send(rest):]
            figures = dict(line.split() for line in (self.group / "memory.stat").read_text().splitlines())
            now = (int(figures["anon"]) // MIB, int(figures["sock"]) // MIB)
            calm_rounds = 0 if sum(now) > sum(self.peak) else calm_rounds + 1
            self.peak = max(self.peak, now, key=sum)
            time.sleep(0.5)

    def close_clients(self) -> None:
        while self.clients:
            self.clients.pop().close()


def stalled_subscribers(node: Node) -> None:
    for _ in range(CLIENT_COUNT):
        node.connect(b"SUB news 1\r\n")
    node.flood([node.connect()])


def paused_publishers(node: Node) -> None:
    """The output of the subscribers uses up the budget, which pauses the publishers."""
    publishers = [node.connect() for _ in range(CLIENT_COUNT)]
    for _ in range(CLIENT_COUNT // 2):
        node.connect(b"SUB news 1\r\n")
    node.flood(publishers)


def lowered_limit(node: Node) -> None:
    node.set_limit(256 * MIB)
    node.await_line("Memory is limited to 256 MiB")
    for _ in range(CLIENT_COUNT // 3):
        node.connect(b"SUB news 1\r\n")
    node.flood([node.connect()])


SCENARIOS: dict[str, tuple[Callable[[Node], None], int, str]] = {
    "subscribers": (stalled_subscribers, 512 * MIB, ""),
    "publishers": (paused_publishers, 512 * MIB, ""),
    "threads": (paused_publishers, 512 * MIB, "io_threads: 2"),
    "lowered": (lowered_limit, 2048 * MIB, ""),
}


def passes(name: str) -> bool:
    load, limit_bytes, config = SCENARIOS[name]
    node = Node(name, limit_bytes, config)
    load(node)
    node.close_clients()
    is_alive = node.process.poll() is None
    if is_alive:
        node.connect()
    anon, sock = node.peak
    print(f"{name}: {'alive' if is_alive else 'KILLED'}; at the peak, heap {anon} MiB and sockets {sock} MiB")
    node.process.kill()
    node.process.wait()
    return is_alive


def main() -> int:
    if os.getppid() != 1 or not Path("/guest.py").exists():
        sys.exit("run scripts/run-cgroup2")
    resource.setrlimit(resource.RLIMIT_NOFILE, (16384, 16384))
    Path("/sys/fs/cgroup/cgroup.subtree_control").write_text("+memory")
    Path("/proc/sys/net/ipv4/tcp_mem").write_text("700000 700000 700000")  # as on a large machine
    print("Linux", os.uname().release)
    results = [passes(name) for name in sys.argv[1:] or SCENARIOS]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
