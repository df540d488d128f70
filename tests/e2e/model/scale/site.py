# SPDX-License-Identifier: Apache-2.0
"""The nodes of the search `scale`, their streams, consumers and leaf connections, and the meters on them."""
import contextlib
import http.server
import json
import re
import select
import socket
import threading
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlparse

from access.permission_matrix import stream_config
from functions.function_bed import enabled
from model.age_sites import OldServer
from model.scale.calls import PASSWORD
from support.harness import free_port, until
from support.hostile_schemas import TurnMeter
from support.leaf_crowd import MARK, Crowd
from support.memory_group import MIB, MemoryGroup
from support.pipeline import Pipeline
from support.replicas import Nodes, trouble
from support.web_client import WEB

PATIENCE_SECONDS = 120
LEAF_SUBJECT_COUNT = 20
CONFIG = f"""http: "127.0.0.1:-1"
    journal {{ slot_size: 8MiB }}
    healing {{ balance_leaders: false, balance_replicas: false }}
    ping_interval: "10h"  # the callers read only when they wait for an answer
    outbound_allow: ["127.0.0.1"]
    mqtt {{ listen: "127.0.0.1:-1" }}
    accounts {{
        shop {{ jetstream: enabled, users: [{{ user: admin, password: "{PASSWORD}" }}, {{ user: site }}] }}
        SYS {{ users: [{{ user: operator, password: "{PASSWORD}" }}] }}
    }}
    system_account: SYS
    no_auth_user: site  # for the leaf connections
    """


@dataclass
class Size:
    node_count: int
    memory_mib: int  # of each node; 0 for no limit
    stream_count: int
    consumer_count: int
    leaf_count: int

    @property
    def replicas(self) -> int:
        return min(self.node_count, 3)


class MeteredServer(OldServer):
    def __init__(self, directory: Path, config: str) -> None:
        directory.mkdir()
        self.meter = TurnMeter(directory)
        super().__init__(directory, *WEB, config=config, jetstream=True, env=self.meter.env)
        self.before: dict[str, float] = {}

    def memory_mib(self) -> dict[str, float]:
        text = Path(f"/proc/{self.process.pid}/status").read_text()
        return {name: int(kib) / 1024 for name, kib in re.findall(r"^(\w+):\s+(\d+) kB", text, re.M)}

    def loop_ms(self) -> float:
        return int(Path(f"/proc/{self.process.pid}/schedstat").read_text().split()[0]) / 1e6

    def take_figures(self) -> tuple[float, float, float]:
        """Returns the longest turn, the growth of the anonymous memory at its peak, and the loop's CPU time, all
        since the last call. The kernel's peak includes mapped files, so they are subtracted."""
        now = self.memory_mib() | {"loop": self.loop_ms()}
        before, self.before = self.before or now, now
        Path(f"/proc/{self.process.pid}/clear_refs").write_text("5")  # resets VmHWM
        peak = max(now["RssAnon"], now["VmHWM"] - max(now["RssFile"], before["RssFile"]) - now["RssShmem"])
        return self.meter.take_longest_ms(), max(peak - before["RssAnon"], 0), now["loop"] - before["loop"]


class Accepting(http.server.BaseHTTPRequestHandler):
    """Stands for the receivers of webhooks and the buckets of tiers."""

    def answer(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(404 if self.command == "GET" else 200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = answer

    def log_message(self, *_: object) -> None:
        pass


class Mock(http.server.ThreadingHTTPServer):
    request_queue_size = 1024


class Site:
    """The clients and the leaf connections all use the first node."""

    def __init__(self, directory: Path, size: Size) -> None:
        self.directory, self.size = directory, size
        self.nodes: list[MeteredServer] = []
        self.leaf_port, self.closed_leaf_count = free_port(), 0
        self.cleanup = contextlib.ExitStack()
        self.mock = Mock(("127.0.0.1", 0), Accepting)
        threading.Thread(target=self.mock.serve_forever, daemon=True).start()

    def start(self) -> None:
        routes = [free_port() for _ in range(self.size.node_count)]
        for index in range(self.size.node_count):
            node = MeteredServer(self.directory / f"n{index}", self.config(index, routes))
            if self.size.memory_mib:
                node.group = MemoryGroup(self.size.memory_mib * MIB)
                self.cleanup.callback(node.group.close)
            self.cleanup.callback(node.end)
            self.nodes.append(node.start())
        Nodes(None, 0).ready(self.nodes)
        self.watchers = [self.connect("admin"), self.connect("operator")]

    def config(self, index: int, routes: list[int]) -> str:
        leaf_port = free_port() if index else self.leaf_port
        text = f"""server_name: n{index}\n{CONFIG}{enabled()}
            leafnodes {{ listen: "127.0.0.1:{leaf_port}" }}\n"""
        if len(routes) == 1:
            return text
        urls = ", ".join(f'"nats://127.0.0.1:{port}"' for port in routes)
        return f"""{text}server_tags: ["zone:{index % 3}"]
            jetstream {{ unique_tag: "zone:" }}
            cluster {{ name: c, listen: "127.0.0.1:{routes[index]}", routes: [{urls}] }}"""

    def connect(self, user: str) -> Pipeline:
        return Pipeline(self.nodes[0].port, {"user": user, "pass": PASSWORD}, PATIENCE_SECONDS)

    def create_all(self, requests: list[tuple[str, object]]) -> None:
        """Sends 200 at a time, and repeats those that a busy cluster has not answered in time."""
        with contextlib.closing(self.connect("admin")) as admin:
            for first in range(0, len(requests), 200):
                left = [(f"$JS.API.{name}".encode(), json.dumps(body).encode()) for name, body in requests[first:][:200]]
                for _ in range(5):
                    answers = zip(left, admin.ask_all(left), strict=True)
                    failed = [(request, answer) for request, answer in answers if not answer or b'"error"' in answer]
                    left = [request for request, _ in failed]
                assert not failed, f"{failed[0][0][0].decode()}: {failed[0][1]}"

    def add_consumers(self, streams: list[str], count: int) -> None:
        pairs = [(streams[number % len(streams)], f"c{number}") for number in range(count)]
        self.create_all([(f"CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": {
            "durable_name": name, "ack_policy": "explicit"}}) for stream, name in pairs])

    def add_streams(self, names: list[str]) -> None:
        """A third of them is replicated: with all, the nodes would be smaller than docs/operate/sizing.md asks."""
        configs = [stream_config(name, num_replicas=1 if number % 3 else self.size.replicas)
                   for number, name in enumerate(names)]
        self.create_all([(f"STREAM.CREATE.{config['name']}", config) for config in configs])

    def add_device(self) -> None:
        """Leaves the MQTT session `device` and a retained message on `state`."""
        def packet(kind: int, head: bytes, *texts: str, tail: bytes = b"") -> bytes:
            body = head + b"".join(len(text).to_bytes(2, "big") + text.encode() for text in texts) + tail
            return bytes([kind, len(body)]) + body

        with socket.create_connection(("127.0.0.1", urlparse(self.nodes[0].mqtt).port), PATIENCE_SECONDS) as device:
            answers = device.makefile("rb")
            device.sendall(packet(0x10, b"\x00\x04MQTT\x04\xc0\x00\x00", "device", "admin", PASSWORD))
            assert answers.read(4) == b"\x20\x02\x00\x00", "the MQTT client is refused"
            device.sendall(packet(0x33, b"", "state", tail=b"\x00\x01on"))
            assert answers.read(4) == b"\x40\x02\x00\x01", "the retained message is refused"

    def add_leafs(self) -> None:
        crowd, ending = Crowd(self.leaf_port, self.size.leaf_count, LEAF_SUBJECT_COUNT), threading.Event()
        self.cleanup.callback(crowd.close)
        reader = threading.Thread(target=self.serve_leafs, args=(crowd, ending))
        reader.start()
        self.cleanup.callback(reader.join)
        self.cleanup.callback(ending.set)
        until(lambda: self.closed_leaf_count or min(crowd.counts) >= crowd.expected, "the subjects of all sites", 600)

    def serve_leafs(self, crowd: Crowd, ending: threading.Event) -> None:
        """Counts the subjects of other sites, and answers PINGs."""
        sites = {link.fileno(): site for site, link in enumerate(crowd.sockets)}
        with select.epoll() as poller:
            for descriptor in sites:
                poller.register(descriptor, select.EPOLLIN)
            while not ending.wait(0.05):
                for descriptor, _ in poller.poll(0, len(sites)):
                    site, data = sites[descriptor], b""
                    with contextlib.suppress(OSError):
                        data = crowd.sockets[site].recv(MIB)
                        crowd.counts[site] += data.count(MARK)
                        if b"PING\r\n" in data:
                            crowd.sockets[site].sendall(b"PONG\r\n")
                    if not data:
                        poller.unregister(descriptor)
                        self.closed_leaf_count += 1

    def watch_elections(self) -> None:
        for watcher in self.watchers:
            watcher.socket.sendall(b"SUB $JS.EVENT.ADVISORY.*.LEADER_ELECTED.* 2\r\n"
                                   b"SUB $JS.EVENT.ADVISORY.DOMAIN.LEADER_ELECTED 3\r\n")

    def take_election_count(self) -> int:
        """Returns the elections of the catalogue and of the lasting streams since the last call."""
        count = 0
        for watcher in self.watchers:
            watcher.socket.sendall(watcher.encode(watcher.inbox + b"end"))
            while (subject := watcher.receive()[0]) != watcher.inbox + b"end":
                count += b".DOMAIN." in subject or b".crowd" in subject
        return count

    def wait_until_ready(self) -> None:
        for node in self.nodes:
            until(lambda node=node: trouble(node) is None, f"the readiness of {node.log_path}", PATIENCE_SECONDS, 0.5)

    def deaths(self) -> list[str]:
        killed = [f"the kernel has killed a process of {node.log_path} for lack of memory" for node in self.nodes
                  if node.group and node.group.kill_count()]
        return killed or [f"the server of {node.log_path} has exited with {node.process.returncode}"
                          for node in self.nodes if not node.is_running()]

    def end(self) -> None:
        self.cleanup.close()
        self.mock.shutdown()
        self.mock.server_close()
