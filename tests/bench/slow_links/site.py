# SPDX-License-Identifier: Apache-2.0
"""The servers of one measurement, each on a host of its own, and their clients."""
import asyncio
import http.client
import json
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import nats
from nats.aio.client import Client

from support import harness
from support.authority import Authority

from .line import HOST_COUNT, Line

USER, PASSWORD = "load", "p"
ROUTE_PORT, LEAF_PORT, MQTT_PORT, WEB_PORT, MONITORING_PORT = 6222, 7422, 1883, 8080, 8222
SETUP_SECONDS = 60


class Node(harness.Server):
    def __init__(self, site: "Site", index: int, settings: str, domain: str) -> None:
        self.index, self.name, self.host = index, f"n{index}", site.line.network.address(index)
        self.enter = site.line.network.inside(site.line.network.hosts[index])
        directory = site.directory / self.name
        directory.mkdir()
        super().__init__(directory, binary=site.binary, config=f"""
            server_name: {self.name}
            http_port: {MONITORING_PORT}
            authorization {{ user: {USER}, password: {PASSWORD} }}
            jetstream {{ store_dir: "{directory}/store", domain: {domain} }}
            {"journal { slot_size: 16MiB }" if site.is_thebes else ""}
            {settings}""")

    def argv(self) -> list[str]:
        return [*self.enter, *(self.host if word == "127.0.0.1" else word for word in super().argv())]

    async def page(self, path: str) -> dict[str, Any]:
        def read() -> dict[str, Any]:
            connection = http.client.HTTPConnection(self.host, MONITORING_PORT, timeout=SETUP_SECONDS)
            try:
                connection.request("GET", path)
                return dict(json.load(connection.getresponse()))
            finally:
                connection.close()
        return await asyncio.to_thread(read)

    async def is_ready(self) -> bool:
        return (await self.page("/healthz")).get("status") == "ok"


async def until(check: Callable[[], Awaitable[Any]], what: str, seconds: float = SETUP_SECONDS) -> None:
    """A request that fails, as during an election, counts as "not yet"."""
    async def ask() -> Any:
        try:
            return await check()
        except (nats.errors.Error, OSError):
            return False
    await harness.eventually(ask, bool, what, seconds, pause=0.05)


async def api(client: Client, request: str, body: object = None) -> dict[str, Any]:
    answer = await client.request(f"$JS.API.{request}", json.dumps(body).encode() if body else b"", timeout=3)
    fields: dict[str, Any] = json.loads(answer.data)
    if "error" in fields:
        raise nats.errors.Error(f"{request}: {fields['error']}")
    return fields


async def is_replicated(client: Client, stream: str) -> bool:
    replicas = (await api(client, f"STREAM.INFO.{stream}"))["cluster"].get("replicas", [])
    return len(replicas) == HOST_COUNT - 1 and all(r["current"] and not r.get("lag") for r in replicas)


async def add_stream(client: Client, name: str, leader: Node) -> None:
    """Adds a stream with three replicas, and with its name as the subject."""
    async def is_led() -> bool:
        if (await api(client, f"STREAM.INFO.{name}"))["cluster"].get("leader") == leader.name:
            return await is_replicated(client, name)
        await api(client, f"STREAM.LEADER.STEPDOWN.{name}", {"placement": {"preferred": leader.name}})
        await asyncio.sleep(0.3)
        return False

    await until(lambda: api(client, f"STREAM.CREATE.{name}", {"name": name, "num_replicas": HOST_COUNT}), name)
    await until(is_led, f"{leader.name} as the leader of {name}")


class Site:
    def __init__(self, line: Line, binary: Path, directory: Path, seconds: float) -> None:
        self.line, self.binary, self.directory, self.seconds = line, binary, directory, seconds
        self.is_thebes = harness.is_thebes(binary)
        self.nodes: list[Node] = []
        self.clients: list[Client] = []

    @property
    def volume_bytes(self) -> int:
        """What the link carries in the time of a row."""
        return int(self.line.link.bytes_per_second * self.seconds)

    def deadline(self) -> float:
        """Returns when a transfer that begins now is given up."""
        return time.monotonic() + 3 * self.seconds + 5

    def start(self, settings: str, domain: str = "hub") -> Node:
        self.nodes.append(Node(self, len(self.nodes), settings, domain))
        self.nodes[-1].start()
        return self.nodes[-1]

    def tls(self) -> str:
        """Returns a map of settings with a certificate for all hosts."""
        authority = Authority(self.directory)
        names = ",".join(f"IP:{self.line.network.address(index)}" for index in range(HOST_COUNT))
        settings = self.directory / "ca.cnf"
        settings.write_text(settings.read_text().replace("IP:127.0.0.1", names))
        authority.issue("node")
        here = self.directory
        return f'tls {{ cert_file: "{here}/node.pem", key_file: "{here}/node.key", ca_file: "{here}/ca.pem" }}'

    async def cluster(self, settings: str = "", route_settings: str = "") -> list[Node]:
        routes = [f"nats://r:r@{self.line.network.address(index)}:{ROUTE_PORT}" for index in range(HOST_COUNT)]
        for _ in routes:
            self.start(f"""{settings}
                cluster {{
                    name: c, port: {ROUTE_PORT}, no_advertise: true, routes: {json.dumps(routes)}
                    authorization {{ user: r, password: r }}
                    {route_settings}
                }}""")
        for node in self.nodes:
            await until(node.is_ready, f"the start of {node.name}")
        return self.nodes

    async def hub_and_spoke(self, tls: str = "") -> tuple[Node, Node]:
        async def is_connected() -> bool:
            return bool((await spoke.page("/leafz"))["leafnodes"])

        hub = self.start(f"leafnodes {{ port: {LEAF_PORT}\n{tls} }}")
        url = f"nats-leaf://{USER}:{PASSWORD}@{hub.host}:{LEAF_PORT}"
        spoke = self.start(f'leafnodes {{ remotes: [{{ url: "{url}"\n{tls} }}] }}', domain="spoke")
        await until(is_connected, "the leaf connection")
        return hub, spoke

    async def connect(self, node: Node) -> Client:
        async def ignore(_: Exception) -> None:
            """A row counts what is missing."""
        self.clients.append(await nats.connect(f"nats://{USER}:{PASSWORD}@{node.host}:{node.port}",
                                               allow_reconnect=False, error_cb=ignore, connect_timeout=SETUP_SECONDS))
        return self.clients[-1]

    async def close(self) -> None:
        for node in self.nodes:
            node.end()
        await asyncio.gather(*(client.close() for client in self.clients), return_exceptions=True)
