# SPDX-License-Identifier: Apache-2.0
"""The systems of tests/bench/jobs. Each syncs a job before it confirms it. The stack ends their servers, and removes their files."""
import dataclasses
import re
import secrets
import subprocess
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import TypeVar
from urllib.parse import quote

import slow_disk

import brokers
import connector_tools
from support import harness
from support.plain_client import Client
from support.read_back import read_back

T = TypeVar("T")


class Stack(ExitStack):
    def __init__(self, has_slow_disks: bool) -> None:
        super().__init__()
        self.has_slow_disks = has_slow_disks
        self.disks: list[str] = []  # a directory on the disk of each node

    def on_own_disk(self, create: Callable[[], T]) -> T:
        """Returns the result of `create`, whose temporary directories are on a new slow disk if those are selected."""
        if not self.has_slow_disks:
            self.disks.append(tempfile.gettempdir())
            return create()
        directory = self.enter_context(tempfile.TemporaryDirectory(prefix="thebes-slow-disk-"))
        self.enter_context(slow_disk.mounted(directory))
        self.disks.append(directory)

        usual, tempfile.tempdir = tempfile.tempdir, directory
        try:
            return create()
        finally:
            tempfile.tempdir = usual


@dataclasses.dataclass
class Queue:
    title: str
    driver: str  # of jobs_load
    url: str
    pids: list[int]
    verify: Callable[[int], None] = lambda job_count: None  # runs after the last load
    disks: list[str] = dataclasses.field(default_factory=list)
    job_count: int = 0  # of all loads, including those whose figures are not used
    drained_per_second: float = 0  # in the last load that drained a backlog


def version_of(*argv: str | Path) -> str:
    return str(re.findall(r"\d+(?:\.\d+)+", subprocess.check_output(argv, text=True))[0])


def new_directory(stack: Stack) -> Path:
    return Path(stack.enter_context(stack.on_own_disk(lambda: tempfile.TemporaryDirectory(prefix="thebes-jobs-"))))


def start_node(stack: Stack, binary: Path, config: str) -> harness.Server:
    node = harness.Server(new_directory(stack), config=config, jetstream=True, binary=binary)
    stack.callback(node.end)
    return node.start()


def start_thebes(stack: Stack, binary: Path, title: str, count: int) -> Queue:
    """The clients connect to the leader, as those of RabbitMQ do."""
    addresses = [f"127.0.0.1:{harness.free_port()}" for _ in range(count)]
    routes = ", ".join(f'"nats://{address}"' for address in addresses)
    nodes = {}
    for i, address in enumerate(addresses):
        cluster = f'server_name: n{i}\ncluster {{ name: jobs, listen: "{address}", routes: [{routes}] }}'
        nodes[f"n{i}"] = start_node(stack, binary, cluster if count > 1 else "")

    add = [str(binary), "queue", "add", "jobs", "--replicas", str(count), "--server", nodes["n0"].url()]
    harness.until(lambda: subprocess.run(add, capture_output=True).returncode == 0, " ".join(add), pause=0.2)

    def current_leader() -> harness.Server | None:
        cluster = Client(nodes["n0"].port).request("$JS.API.STREAM.INFO.jobs$1")["cluster"]
        are_current = [replica["current"] for replica in cluster.get("replicas", [])] == [True] * (count - 1)
        return nodes[cluster["leader"]] if are_current else None
    leader = harness.until(current_leader, "a queue with current followers") if count > 1 else nodes["n0"]

    def verify(job_count: int) -> None:
        read_back(leader.port)
        state = Client(leader.port).request("$JS.API.STREAM.INFO.jobs$1")["state"]
        if (state["last_seq"] - state.get("finished_seqs", 0), state["messages"]) != (job_count, 0):
            raise SystemExit(f"{title} has finished {job_count:,} jobs, but its state is {state}")
    return Queue(title, "jetstream", leader.url(), [node.process.pid for node in nodes.values()], verify)


def start_nats(stack: Stack) -> Queue:
    binary = max(harness.BUILD.glob("tools/bin/nats-server-2.*"), key=lambda path: int(path.suffix[1:]))
    node = start_node(stack, binary, "jetstream { sync_interval: always }")
    client = Client(node.port)
    client.request("$JS.API.STREAM.CREATE.jobs", {"name": "jobs", "retention": "workqueue"})
    consumer = {"durable_name": "workers", "ack_policy": "explicit", "max_ack_pending": -1}
    client.request("$JS.API.CONSUMER.DURABLE.CREATE.jobs.workers", {"stream_name": "jobs", "config": consumer})
    return Queue(f"nats-server {version_of(binary, '-v')}", "jetstream", node.url(), [node.process.pid])


def start_redis(stack: Stack) -> Queue:
    server = connector_tools.Redis(new_directory(stack))
    server.argv += ["--save", "", "--auto-aof-rewrite-percentage", "0"]  # a fork would slow whichever load runs then
    stack.enter_context(server)
    url = f"redis://:{connector_tools.PASSWORD}@127.0.0.1:{server.port}"
    return Queue(f"Redis {version_of('redis-cli', '--version')}", "redis", url, [server.process.pid])


class Postgres(brokers.Postgres):
    def argv(self) -> list[str]:
        """The connections of the previous load may not have ended yet."""
        return [*super().argv(), "-c", "wal_level=replica", "-c", "max_connections=300"]


def start_postgres(stack: Stack) -> Queue:
    server = stack.enter_context(stack.on_own_disk(Postgres))
    url = f"postgres://admin@127.0.0.1:{server.port}/postgres"
    return Queue(f"PostgreSQL {version_of(server.bin / 'postgres', '--version')}", "postgres", url, [server.process.pid])


class Beanstalkd(brokers.Broker):
    def configure(self) -> None:
        self.tls_port = self.port  # it has no TLS

    def argv(self) -> list[str]:
        return ["beanstalkd", "-l", "127.0.0.1", "-p", str(self.port), "-b", ".", "-f0", "-z", "65536"]


def start_beanstalkd(stack: Stack) -> Queue:
    server = stack.enter_context(stack.on_own_disk(Beanstalkd))
    return Queue(f"beanstalkd {version_of('beanstalkd', '-v')}", "beanstalkd", f"beanstalk://127.0.0.1:{server.port}", [server.process.pid])


class RabbitNode(brokers.RabbitMQ):
    """Joins the earlier nodes. It is version 4 if that is installed, and otherwise Debian's."""

    def __init__(self, earlier: list["RabbitNode"]) -> None:
        names = [f"rabbit{i}@localhost" for i in range(len(earlier) + 1)]
        settings = ["cluster_formation.peer_discovery_backend = classic_config"]
        settings += [f"cluster_formation.classic_config.nodes.{i} = {name}" for i, name in enumerate(names, 1)]
        super().__init__(4 if (harness.BUILD / "tools/rabbitmq-4/.packages").exists() else 3, "\n".join(settings))
        self.name, self.first = names[-1], earlier[0] if earlier else self
        self.cookie: str = earlier[0].cookie if earlier else secrets.token_hex()

    def configure(self) -> None:
        super().configure()
        self.write(".erlang.cookie", self.cookie)
        self.env |= {"RABBITMQ_NODENAME": self.name, "ERL_EPMD_PORT": self.first.env["ERL_EPMD_PORT"]}


def start_rabbitmq(stack: Stack, count: int) -> Queue:
    nodes: list[RabbitNode] = []
    for _ in range(count):
        nodes.append(stack.enter_context(stack.on_own_disk(lambda: RabbitNode(nodes))))
    first = nodes[0]

    def verify(job_count: int) -> None:
        """A node that fails to join runs alone, without an error."""
        replicas = sum(any(node.directory.glob("data/*/quorum/*/2F_JOB*")) for node in nodes)
        if replicas != count:
            raise SystemExit(f"the queue of RabbitMQ has {replicas} replicas instead of {count}")
    version = re.findall(r"Starting RabbitMQ ([\d.]+)", first.output())[0]
    url = f"amqp://shop:{quote(brokers.PASSWORD)}@127.0.0.1:{first.port}"
    return Queue(f"RabbitMQ {version}", "rabbitmq", url, [node.process.pid for node in nodes], verify)
