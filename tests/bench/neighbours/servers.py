# SPDX-License-Identifier: Apache-2.0
"""The servers of one measurement: their configuration, the operator's commands, and their memory."""
import asyncio
import contextlib
import re
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from support import harness

from .connection import PASSWORD, Connection, Refused, connect

BUDGET_MIB = 64
BEYOND_BUDGET_MIB = 64  # for the rest of the process: docs/operate/operations.md
THEBES_SETTINGS = f"memory_budget: {BUDGET_MIB}MiB\njournal {{ slot_size: 8MiB }}\n"
# nats-server has no budget. With its default of 64 MB for each client, the stuck subscribers take gigabytes.
NATS_SERVER_SETTINGS = "max_pending: 2MB\n"


def accounts_config(quiet_users: str = "", noisy_users: str = "") -> str:
    """The user `colleague` is the quiet one in rows whose neighbour is in the same account."""
    return f"""authorization {{ timeout: 30 }}
        system_account: SYS
        accounts {{
            SYS {{ users: [{{ user: root, password: {PASSWORD} }}] }}
            quiet {{ jetstream: enabled, users: [{{ user: quiet, password: {PASSWORD} }}, {quiet_users}] }}
            noisy {{ jetstream: enabled, users: [{{ user: noisy, password: {PASSWORD} }}, {{ user: colleague, password: {PASSWORD} }}, {noisy_users}] }}
        }}
        """


class Servers:
    """One node, or a cluster of the nodes n0, n1, … The stack ends them, and closes the connections."""

    def __init__(self, stack: contextlib.ExitStack, binary: Path, directory: Path) -> None:
        self.stack, self.binary, self.is_thebes = stack, binary, harness.is_thebes(binary)
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=directory)))
        self.nodes: list[harness.Server] = []
        self.connections: list[Connection] = []
        self.anonymous_mib_max = 0.0
        stack.callback(self.close_connections)

    @property
    def port(self) -> int:
        return int(self.nodes[0].port)

    def start(self, config: str, count: int) -> None:
        addresses = [f"127.0.0.1:{harness.free_port()}" for _ in range(count)]
        routes = ", ".join(f'"nats://{address}"' for address in addresses)
        for index, address in enumerate(addresses):
            text = f"server_name: n{index}\n{THEBES_SETTINGS if self.is_thebes else NATS_SERVER_SETTINGS}{config}\n"
            if count > 1:
                text += f'cluster {{ name: c, listen: "{address}", routes: [{routes}] }}\n'
            node = harness.Server(tempfile.mkdtemp(dir=self.directory), config=text, jetstream=True, binary=self.binary)
            self.stack.callback(node.end)
            self.nodes.append(node.start())

    async def connect(self, user: str, port: int = 0, receive_buffer_bytes: int = 0) -> Connection:
        self.connections.append(connection := await connect(port or self.port, user, receive_buffer_bytes=receive_buffer_bytes))
        return connection

    def close_connections(self) -> None:
        while self.connections:
            self.connections.pop().close()

    async def add_stream(self, user: str, name: str, **settings: object) -> dict[str, Any]:
        """Creates a stream of the subjects NAME.>, with a replica on each node. Tries again while a new cluster has no leader."""
        connection, config = await self.connect(user), {"name": name, "subjects": [f"{name}.>"], "num_replicas": len(self.nodes), **settings}
        for _ in range(60):
            try:
                return await asyncio.wait_for(connection.request(f"$JS.API.STREAM.CREATE.{name}", config), 2)
            except (Refused, TimeoutError) as error:
                problem = repr(error)
                await asyncio.sleep(0.25)
        raise Refused(f"the stream {name} cannot be created: {problem}")

    async def command(self, words: str, user: str = "root", text: str = "", check: bool = True) -> subprocess.CompletedProcess[str]:
        argv = [str(self.binary), *words.split(), "--server", self.nodes[0].url(user, PASSWORD), "--timeout", "30s"]
        done = await asyncio.to_thread(subprocess.run, argv, input=text, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if check and done.returncode:
            raise Refused(f"thebes {words}: {done.stdout.strip()}")
        return done

    async def set_quota(self, msgs_per_sec: int) -> None:
        await self.command(f"quota set --account noisy --msgs-per-sec {msgs_per_sec}")

    async def remove_quota(self) -> None:
        await self.command("quota rm --account noisy")

    def memory_mib(self, field: str) -> float:
        """Returns the largest value that a node has in this field of /proc/PID/status."""
        text = "".join(Path(f"/proc/{node.process.pid}/status").read_text() for node in self.nodes if node.process)
        return max(map(int, re.findall(rf"^{field}:\s*(\d+)", text, re.MULTILINE))) / 1024

    async def watch_memory(self) -> None:
        """Samples the anonymous memory, because the kernel keeps only a peak that includes mapped files."""
        while True:
            self.anonymous_mib_max = max(self.anonymous_mib_max, self.memory_mib("RssAnon"))
            await asyncio.sleep(0.02)
