# SPDX-License-Identifier: Apache-2.0
"""Hosts in network namespaces, connected by a router in a namespace of its own.

    host 0 (10.77.0.2) ─┐
    host 1 (10.77.1.2) ─┼─ router: forwards or drops packets between hosts; clients run here and reach every host
    host 2 (10.77.2.2) ─┘

No interface, route or rule is added to the namespace of the machine.
"""
import contextlib
import ctypes
import os
import secrets
import shutil
import subprocess

CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)


class Unavailable(Exception):
    """The kernel, the permissions or the installed programs do not allow something."""


def command(*words, input=None):
    try:
        done = subprocess.run([str(word) for word in words], input=input, capture_output=True, text=True)
    except FileNotFoundError:
        raise Unavailable(f"{words[0]} is not installed") from None
    if done.returncode:
        raise Unavailable(f"{' '.join(map(str, words))}: {done.stderr.strip()}")


def call(function, *arguments):
    if getattr(LIBC, function)(*arguments):
        raise Unavailable(f"{function}: {os.strerror(ctypes.get_errno())}")


def make_mounts_private():
    """Lets all later mounts, which include those of named namespaces, end with this process and its children. Call it before any thread starts."""
    call("unshare", CLONE_NEWNS)
    command("mount", "--make-rprivate", "/")


class Network:
    """A context manager. Raises Unavailable if namespaces are not permitted."""

    def __init__(self, count=3):
        prefix = f"thebes-{os.getpid()}-{secrets.token_hex(3)}"
        self.router = f"{prefix}-router"
        self.hosts = [f"{prefix}-{index}" for index in range(count)]
        self.cuts = set()
        self.is_lossy = False
        self.undo = contextlib.ExitStack()

    def __enter__(self):
        try:
            self.build()
        except BaseException:
            self.undo.close()
            raise
        return self

    def __exit__(self, *_):
        self.undo.close()

    def build(self):
        for name in [self.router, *self.hosts]:
            command("ip", "netns", "add", name)
            self.undo.callback(command, "ip", "netns", "delete", name)
        for index, name in enumerate(self.hosts):
            self.ip(self.router, f"link add name host{index} type veth peer name eth0 netns {name}",
                    f"address add 10.77.{index}.1/24 dev host{index}", f"link set dev host{index} up", "link set dev lo up")
            self.ip(name, f"address add {self.address(index)}/24 dev eth0", "link set dev eth0 up", "link set dev lo up",
                    f"route add default via 10.77.{index}.1")
        command(*self.inside(self.router), "tee", "/proc/sys/net/ipv4/ip_forward", input="1")

    @staticmethod
    def ip(name, *lines):
        command("ip", "-netns", name, "-batch", "-", input="\n".join(lines) + "\n")

    @staticmethod
    def address(index):
        return f"10.77.{index}.2"

    @staticmethod
    def inside(name):
        """Returns the words that run a program in a namespace, with the same process id."""
        return [shutil.which("nsenter") or "nsenter", f"--net=/run/netns/{name}"]

    def with_names(self, name, hosts_file):
        """The same for a program that resolves host names with this file."""
        script = f'{shutil.which("mount")} --bind "$0" /etc/hosts && exec "$@"'
        return [*self.inside(name), shutil.which("unshare"), "--mount", "/bin/sh", "-c", script, str(hosts_file)]

    def enter_router(self):
        """Moves the calling thread, and the threads and processes that it starts, into the router until the network is removed."""
        home = self.undo.enter_context(open("/proc/thread-self/ns/net"))
        with open(f"/run/netns/{self.router}") as router:
            call("setns", router.fileno(), CLONE_NEWNET)
        self.undo.callback(call, "setns", home.fileno(), CLONE_NEWNET)

    def rule(self, verb, source, target):
        return f"rule {verb} from {self.address(source)} to {self.address(target)} blackhole"

    def cut(self, pairs):
        """Silently drops the packets of each (source, target)."""
        new = set(pairs) - self.cuts
        self.ip(self.router, *(self.rule("add", *pair) for pair in new))
        self.cuts |= new

    def lose(self, percent):
        """Drops this share of the packets between hosts."""
        command(*self.inside(self.router), "nft", "add table ip loss; add chain ip loss packets { type filter hook forward priority 0; }; "
                f"add rule ip loss packets numgen random mod 100 < {percent} drop")
        self.is_lossy = True

    def heal(self):
        if self.cuts:
            self.ip(self.router, *(self.rule("delete", *pair) for pair in self.cuts))
        if self.is_lossy:
            command(*self.inside(self.router), "nft", "delete table ip loss")
        self.cuts, self.is_lossy = set(), False
