# SPDX-License-Identifier: Apache-2.0
"""Gives the hosts of tests/chaos/network.py a delay and a bandwidth, which each direction of each pair has for itself.

The router diverts forwarded packets to a TUN device, and a process returns them when they are due. Unlike a proxy, it
leaves TCP's windows and acknowledgements to the servers; unlike netem, it needs no module of the kernel. Clients run
in the router, so their packets are not delayed."""
import contextlib
import dataclasses
import fcntl
import heapq
import itertools
import multiprocessing
import os
import select
import struct
import time
from collections.abc import Iterator

from network import Network, command

TUNSETIFF, IFF_TUN_NO_PI = 0x400454CA, 0x1001
DEVICE, TABLE, HOST_COUNT = "line", 100, 3
SOURCE_BYTE, TARGET_BYTE = 14, 18  # of an IPv4 header: the third byte of an address is the index of the host
QUEUE_SECONDS = 0.1  # a packet that would wait longer is dropped


@dataclasses.dataclass(frozen=True)
class Link:
    rtt_ms: int
    mbit: int
    mtu: int  # large frames save CPU time where the rate is high

    @property
    def bytes_per_second(self) -> int:
        return self.mbit * 125_000


class Line:
    def __init__(self, network: Network, link: Link) -> None:
        self.network, self.link = network, link
        self.is_limited = multiprocessing.RawValue("b", False)
        self.received = multiprocessing.RawArray("Q", HOST_COUNT)

    def limit(self) -> None:
        """Until this call the line has no limit, so that a row is set up quickly. It always has its delay, because BBR
        sizes its window by the shortest round trip of the last ten seconds."""
        self.is_limited.value = True

    def received_bytes(self, host: int) -> int:
        """Returns the size of all packets that the other hosts have sent to this one."""
        return int(self.received[host])

    def carry(self, device: int) -> None:
        waiting: list[tuple[float, int, bytes]] = []
        busy_until = dict.fromkeys(itertools.product(range(HOST_COUNT), repeat=2), 0.0)
        order, parent = itertools.count(), os.getppid()
        while os.getppid() == parent:
            timeout = max(0, waiting[0][0] - time.monotonic()) if waiting else 1
            if select.select([device], [], [], timeout)[0]:
                packet = os.read(device, 65536)
                due = now = time.monotonic()
                way = packet[SOURCE_BYTE], packet[TARGET_BYTE]
                if packet[0] >> 4 == 4 and way in busy_until and busy_until[way] - now < QUEUE_SECONDS:
                    if self.is_limited.value:
                        busy_until[way] = max(now, busy_until[way]) + len(packet) / self.link.bytes_per_second
                        due = busy_until[way]
                    due += self.link.rtt_ms / 2000
                    self.received[way[1]] += len(packet)
                    heapq.heappush(waiting, (due, next(order), packet))

            while waiting and waiting[0][0] <= time.monotonic():
                os.write(device, heapq.heappop(waiting)[2])


def divert(network: Network, mtu: int) -> None:
    network.ip(network.router, f"link set dev {DEVICE} mtu {mtu} txqueuelen 10000 up",
               f"route add default dev {DEVICE} table {TABLE}")
    for index, host in enumerate(network.hosts):
        network.ip(network.router, f"link set dev host{index} mtu {mtu}", f"rule add iif host{index} table {TABLE}")
        network.ip(host, f"link set dev eth0 mtu {mtu}")
    for name in "all", DEVICE:  # packets return on another device than that of their source
        command("tee", f"/proc/sys/net/ipv4/conf/{name}/rp_filter", input="0")


@contextlib.contextmanager
def open_line(link: Link) -> Iterator[Line]:
    """Moves the caller into the router of a new network."""
    with Network(HOST_COUNT) as network:
        network.enter_router()
        with open("/dev/net/tun", "r+b", buffering=0) as device:
            fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN_NO_PI))
            divert(network, link.mtu)
            line = Line(network, link)
            carrier = multiprocessing.get_context("fork").Process(target=line.carry, args=(device.fileno(),))
            carrier.start()
            try:
                yield line
            finally:
                carrier.kill()
                carrier.join()
