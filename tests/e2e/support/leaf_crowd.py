# SPDX-License-Identifier: Apache-2.0
"""Many spokes on raw sockets, each with subjects of its own. They count the hub's announcements without parsing them."""
import json
import resource
import select
import socket
import time
from pathlib import Path

MARK = b"~"  # once in each subject of a site, and nowhere else


class Crowd:
    def __init__(self, port: int, site_count: int, subject_count: int, stalled_count: int = 0) -> None:
        """All sites announce their subjects at once. The first `stalled_count` have a small receive buffer."""
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, 65536), hard))
        self.expected = (site_count - 1) * subject_count
        self.sockets: list[socket.socket] = []
        self.counts = [0] * site_count
        for first in range(0, site_count, 200):  # each must log in within the timeout
            batch = range(first, min(first + 200, site_count))
            self.sockets += [self.dial(port, is_stalled=site < stalled_count) for site in batch]
            for site in batch:
                self.sockets[site].recv(65536)
                login = json.dumps({"name": f"site{site}", "cluster": f"site{site}"})
                self.sockets[site].sendall(f"CONNECT {login}\r\n".encode())
        for site, link in enumerate(self.sockets):
            link.sendall(b"".join(b"LS+ sites.%d.devices.%s%d\r\n" % (site, MARK, n) for n in range(subject_count)))

    @staticmethod
    def dial(port: int, is_stalled: bool) -> socket.socket:
        link = socket.socket()
        if is_stalled:
            link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)
        link.settimeout(120)
        link.connect(("127.0.0.1", port))
        return link

    def read(self, sites: range) -> None:
        """Returns when each of these sites has as many subjects as all others have announced."""
        waiting = {self.sockets[site].fileno(): site for site in sites if self.counts[site] < self.expected}
        deadline = time.monotonic() + 400
        with select.epoll() as poller:
            for descriptor in waiting:
                poller.register(descriptor, select.EPOLLIN)
            while waiting:
                assert time.monotonic() < deadline, f"{len(waiting)} sites lack subjects"
                for descriptor, _ in poller.poll(1):
                    site = waiting[descriptor]
                    data = self.sockets[site].recv(1 << 18)
                    assert data, f"the hub has closed the connection of site {site}"
                    self.counts[site] += data.count(MARK)
                    if self.counts[site] >= self.expected:
                        poller.unregister(descriptor)
                        del waiting[descriptor]

    def close(self) -> None:
        for link in self.sockets:
            link.close()


def peak_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024
