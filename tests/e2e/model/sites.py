# SPDX-License-Identifier: Apache-2.0
"""A site is a single server or a cluster, with a connection and the command line. Requests are repeated until a leader answers."""
import asyncio
import contextlib
import json
import time

import nats

from model.ledger import Difference
from support.cli_run import thebes
from support.harness import Server, free_port
from support.replicas import Nodes

PATIENCE = 120  # seconds; only a failing run waits so long
PASSWORD = "model-secret"
NO_ANSWER = (nats.errors.Error, asyncio.TimeoutError, OSError)
CONFIG = f"""outbound_allow: ["127.0.0.1"]
    backup_key: "0123456789abcdef0123456789abcdef"
    mqtt {{ listen: "127.0.0.1:-1", stream_replicas: 3 }}
    accounts {{
        shop {{ jetstream: enabled, users: [{{ user: admin, password: "{PASSWORD}" }}] }}
        SYS {{ users: [{{ user: operator, password: "{PASSWORD}" }}] }}
    }}
    system_account: SYS
    """
SINGLE = 'http: "127.0.0.1:-1"\njournal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n' + CONFIG


class Retry(Exception):
    """An attempt has failed for a reason that may pass."""


async def patiently(attempt, seconds=None):
    """Awaits attempt() until it raises no Retry. The pauses grow, so that a long wait takes little processor time."""
    deadline, pause = time.monotonic() + (seconds or PATIENCE), 0.02
    while True:
        try:
            return await attempt()
        except Retry as reason:
            if time.monotonic() > deadline:
                raise Difference(str(reason)) from None
        await asyncio.sleep(pause)
        pause = min(pause * 1.3, 5)


async def ignore(_):
    pass


class Site:
    def __init__(self, directory, binary=None, settings=lambda index: "", remotes=""):
        self.directory, self.binary = directory, binary
        self.settings = settings  # returns further ones for a node
        self.remotes = remotes  # of leaf connections
        self.nodes = []
        self.leaf_ports = []
        self.cluster = None
        self.entry = 0  # the node that clients use
        self.client = None
        self.connecting = asyncio.Lock()

    async def start(self, count):
        if count == 1:
            await asyncio.to_thread(self.start_node, f"server_name: {self.directory.name}\n{SINGLE}", jetstream=True)
        else:
            self.cluster = Nodes(self.start_node, count, CONFIG, balances_leaders=True)
            await asyncio.to_thread(self.cluster.start)
        return self

    def start_node(self, config, jetstream):
        directory = self.directory / f"n{len(self.nodes)}"
        directory.mkdir(parents=True)
        config += f"\n{self.settings(len(self.nodes))}"
        self.leaf_ports.append(free_port())
        leaf = f'leafnodes {{ listen: "127.0.0.1:{self.leaf_ports[-1]}", no_advertise: true, reconnect: "100ms", remotes: [{self.remotes}] }}'
        self.nodes.append(Server(directory, config=f"{config}\n{leaf}", jetstream=jetstream, binary=self.binary))
        return self.nodes[-1].start()

    async def restart(self, *nodes):
        for node in nodes:
            await asyncio.to_thread(node.start)

    async def ready(self, nodes=None):
        if self.cluster:
            await asyncio.to_thread(self.cluster.ready, nodes)

    async def end(self):
        await self.disconnect()
        for node in self.nodes:
            node.end()

    async def connection(self):
        async with self.connecting:
            if not self.client or not self.client.is_connected:
                await self.disconnect()
                self.client = await nats.connect(self.nodes[self.entry].url("admin", PASSWORD), allow_reconnect=False, connect_timeout=30,
                                                 max_reconnect_attempts=1, reconnect_time_wait=0.05, error_cb=ignore)
            return self.client

    async def disconnect(self):
        client, self.client = self.client, None
        if client and not client.is_closed:
            with contextlib.suppress(*NO_ANSWER):
                await client.close()

    async def request(self, subject, payload=b"", headers=None, timeout=10):
        """Makes one attempt."""
        try:
            return await (await self.connection()).request(subject, payload, timeout=timeout, headers=headers)
        except NO_ANSWER as error:
            raise Retry(f"{subject} is not answered: {error!r}") from None

    async def api(self, subject, body=None):
        async def attempt():
            answer = json.loads((await self.request(f"$JS.API.{subject}", json.dumps(body).encode() if body else b"")).data)
            if "error" in answer:
                raise Retry(f"{subject} fails on {self.directory.name}: {answer['error']}")
            return answer
        return await patiently(attempt)

    async def api_until(self, subject, is_so, what):
        async def attempt():
            if not is_so(answer := await self.api(subject)):
                raise Retry(f"{what} does not happen: {({name: value for name, value in answer.items() if name != 'config'})}")
            return answer
        return await patiently(attempt)

    async def run(self, *words, user="admin", port=None, input=""):
        """Runs `thebes word …` once, and returns exit code, standard output and standard error."""
        url = f"nats://{user}:{PASSWORD}@127.0.0.1:{port or self.nodes[self.entry].port}"
        return await asyncio.to_thread(thebes, *words, "--server", url, "--timeout", "60s", input=input, timeout=3 * PATIENCE)

    async def command(self, *words, **how):
        """Repeats a command until it succeeds, as an operator does after an election."""
        async def attempt():
            code, out, err = await self.run(*words, **how)
            if code:
                raise Retry(f"thebes {' '.join(map(str, words))} exits with {code}: {err.strip()[-500:]}")
            return out
        return await patiently(attempt)

    async def create(self, *words, **how):
        """Runs a command that refuses a repeat, although the answer to its first run may be lost."""
        async def attempt():
            code, _, err = await self.run(*words, **how)
            if code and "exists" not in err:
                raise Retry(f"thebes {' '.join(words)} exits with {code}: {err.strip()}")
        await patiently(attempt)

    async def streams(self, name):
        """Returns the names of the partitions of a station, or the name of a stream."""
        answer = await self.api("THEBES.STATION.INFO", {"station": name})
        return [info["config"]["name"] for info in answer["partitions"]]

    async def update(self, stream, **changes):
        await self.api(f"STREAM.UPDATE.{stream}", (await self.api(f"STREAM.INFO.{stream}"))["config"] | changes | {"thebes_accept_loss": True})
