# SPDX-License-Identifier: Apache-2.0
"""The servers of the search `age`: sites with default settings whose stores outlast the turn, and SeaweedFS for their tier."""
import asyncio
import re
import shutil
import urllib.request

from connectors.connector_tools import Seaweed
from model.ledger import Difference
from model.sites import CONFIG, Retry, Site, patiently
from support.harness import Server, read_files
from support.memory_group import MIB, MemoryGroup
from support.replicas import Nodes

# A turn that is killed must leave no process that holds a store.
ENDS_WITH_PARENT = ["setpriv", "--pdeathsig", "KILL"]
MEMORY_BYTES = 512 * MIB  # what the manual recommends for a small installation


def memory_limit_problem():
    """Returns why servers cannot get a limit of memory here, or None."""
    try:
        MemoryGroup(MEMORY_BYTES).close()
    except OSError as error:
        return f"no control group with a limit of memory: {error}"


class OldServer(Server):
    group = None

    def argv(self):
        return ENDS_WITH_PARENT + (self.group.entering() if self.group else []) + super().argv()


class OldNodes(Nodes):
    def text(self, index):
        routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in self.ports)
        return f'server_name: n{index}\ncluster {{ name: c, listen: "127.0.0.1:{self.ports[index]}", routes: [{routes}] }}'


class OldSite(Site):
    """The configuration has only names, ports and users. The stores record the addresses of routes and leaf ports, so `next_port` returns the same
    ones in each turn. Each server has MEMORY_BYTES, if this machine can limit it."""
    server_class = OldServer

    def __init__(self, directory, count, next_port):
        super().__init__(directory)
        self.has_limit = not memory_limit_problem()
        self.leaf_ports = [next_port() for _ in range(count)]
        if count > 1:
            self.cluster = OldNodes(self.start_node, count)
            self.cluster.ports = [next_port() for _ in range(count)]

    async def start(self):
        if self.cluster:
            await asyncio.to_thread(self.cluster.start)
        else:
            await asyncio.to_thread(self.start_node, f"server_name: {self.directory.name}", jetstream=True)
        return self

    def start_node(self, config, jetstream):
        directory = self.directory / f"n{len(self.nodes)}"
        directory.mkdir(parents=True, exist_ok=True)
        for stale in directory.glob("*.ports"):
            stale.unlink()
        if (directory / "server.log").exists():
            (directory / "server.log").replace(directory / "server-before.log")
        leaf = f'leafnodes {{ listen: "127.0.0.1:{self.leaf_ports[len(self.nodes)]}" }}'
        self.nodes.append(self.server_class(directory, config=f'{config}\nhttp: "127.0.0.1:-1"\n{leaf}\n{CONFIG}', jetstream=jetstream))
        if self.has_limit:
            self.nodes[-1].group = MemoryGroup(MEMORY_BYTES)
        return self.nodes[-1].start()

    async def end(self):
        await super().end()
        for node in self.nodes:
            if node.group:
                node.group.close()

    def kills(self):
        for node in self.nodes:
            if node.group and (count := node.group.kill_count()):
                yield f"the kernel has killed {count} processes of the server of {node.log_path} for lack of memory"

    async def stop(self, *nodes):
        for node in nodes:
            if code := await asyncio.to_thread(node.stop):
                raise Difference(f"the server of {node.log_path} exits with {code} after SIGTERM")

    async def wipe(self, node):
        """Renames the store first, so that a killed turn leaves no half of it."""
        await self.stop(node)
        aside = node.directory / "wiped"
        shutil.rmtree(aside, ignore_errors=True)
        shutil.rmtree(node.store.rename(aside))

    async def stream_names(self):
        return (await self.api("STREAM.NAMES"))["streams"]

    async def leaders(self):
        return {(await self.api(f"STREAM.INFO.{stream}"))["cluster"]["leader"] for stream in await self.stream_names()}

    async def leader_if_current(self, stream):
        cluster = (await self.api(f"STREAM.INFO.{stream}"))["cluster"]
        if [replica["current"] for replica in cluster.get("replicas", [])] != [True] * (len(self.nodes) - 1):
            raise Retry(f"the replicas of {stream} do not become current: {cluster}")
        return cluster["leader"]

    async def current(self):
        for stream in await self.stream_names():
            await patiently(lambda: self.leader_if_current(stream), 600)

    async def lead_at(self, index):
        """Waits until all replicas are current. Then this node leads every stream, and the clients connect to it."""
        async def attempt(stream):
            if await self.leader_if_current(stream) != f"n{index}":
                await self.api(f"STREAM.LEADER.STEPDOWN.{stream}", {"placement": {"preferred": f"n{index}"}})
                raise Retry(f"n{index} does not become the leader of {stream}")
        self.entry = index
        await self.disconnect()
        for stream in await self.stream_names():
            await patiently(lambda: attempt(stream), 600)


class Lake(Seaweed):
    def __init__(self, directory, next_port):
        directory.mkdir(exist_ok=True)
        (directory / "output").unlink(missing_ok=True)
        super().__init__(directory, next_port)
        self.argv = ENDS_WITH_PARENT + self.argv

    def vacuum(self):
        """Frees the space of deleted objects, which SeaweedFS does by itself only after it has run for longer than a turn. It takes minutes."""
        if sum(read_files(self.directory, lambda path: path.stat().st_size, "*.dat").values()) < 2**30:
            return
        urllib.request.urlopen(f"http://127.0.0.1:{self.ports['master.port']}/vol/vacuum?garbageThreshold=0.3", timeout=1800).close()

    def object_bytes(self):
        status, listing = self.request("GET", query="list-type=2")
        assert status == 200, listing
        return sum(map(int, re.findall(rb"<Size>(\d+)</Size>", listing)))
