# SPDX-License-Identifier: Apache-2.0
"""The brokers that many scenarios share, and the steps that these take together."""
import asyncio
import contextlib
import json
import os
import subprocess
import urllib.request
from pathlib import Path
from urllib.parse import urlparse

import nats

from mqtt_wire import CONFIG, UNSUBSCRIBE, Client, Closed, is_listening, port_config, text
from scenarios.client import Recorder
from scenarios.draw import COMMON_STEPS, HALF_HOUR, HOUR
from support.harness import START_SECONDS, Server, free_port, until
from support.hostile_schemas import compiled
from support.replicas import Nodes, all_current, lead_at, leader_of, request, stream_info
from support.shifted_clock import Clock

STORE, STATION = "mqtt~store", "topics"
# name: the number of nodes, and whether a station takes the topics
SETUPS = {"alone": (1, False), "station": (1, True), "cluster": (3, False), "cluster-station": (3, True)}


class Broker:
    """`patience` has the seconds after which a step has failed."""
    COMMON = COMMON_STEPS

    def __init__(self, directory, patience):
        self.directory, self.patience = directory, patience
        directory.mkdir(parents=True)
        self.clock, self.hour_count = Clock(directory / "clock"), 0
        self.election_count, self.has_unplanned_election = 0, False
        self.backlog = asyncio.Semaphore(50)  # Mosquitto has 100 places for new connections

    async def play(self, players):
        """Starts the broker, runs the players side by side, and stops it."""
        self.barrier = asyncio.Barrier(len(players) + 1)
        try:
            await self.start()
            self.election_count = self.count_elections()
            async with asyncio.TaskGroup() as tasks:
                for player in players:
                    tasks.create_task(player.run())
                for action in COMMON_STEPS:
                    await self.barrier.wait()
                    with self.planned_elections():
                        await getattr(self, action)()
                    await self.barrier.wait()
            self.note_elections()
        finally:
            self.end()

    def common_steps(self):
        """Yields for each common step a coroutine that ends when the broker has taken it."""
        async def take_part():
            await self.barrier.wait()
            await self.barrier.wait()
        return (take_part() for _ in COMMON_STEPS)

    def count_elections(self):
        return 0

    def note_elections(self):
        self.has_unplanned_election |= self.count_elections() != self.election_count

    @contextlib.contextmanager
    def planned_elections(self):
        self.note_elections()
        yield
        self.election_count = self.count_elections()

    async def election(self):
        pass

    async def restart(self):
        pass

    async def hour(self):
        """Advances the clock, and waits for a will that is due after everything else of this hour."""
        with contextlib.closing(Client(self.first)) as watcher, contextlib.closing(Client(self.first)) as last:
            watcher.connect().subscribe("hour")
            last.connect(keep=True, will=("hour", "over", 1, False, {"delay": (HALF_HOUR + HOUR) // 2})).disconnect(reason=4)
            watcher.sync()
            self.hour_count += 1
            self.clock.shift(self.hour_count * HOUR)
            watcher.receive()
            watcher.sync()


class Mosquitto(Broker):
    """It sends a copy for each matching subscription, since with 3.1.1 its only copy would not have the highest QoS (MQTT-3.3.5-1)."""
    process = None

    async def start(self):
        port, path = free_port(), self.directory / "mosquitto.conf"
        self.first, self.mqtt = self, f"mqtt://127.0.0.1:{port}"
        path.write_text(f"listener {port} 127.0.0.1\nallow_anonymous true\nallow_duplicate_messages true\nset_tcp_nodelay true\n"
                        "max_inflight_messages 1000\nmax_queued_messages 10000\n")
        library = compiled("shifted_time.so", [Path(__file__).parent / "shifted_time.c"], "-fPIC", "-shared")
        env = {**os.environ, **self.clock.env, "LD_PRELOAD": f"{self.clock.env['LD_PRELOAD']} {library}"}
        with (self.directory / "mosquitto.log").open("w") as log:
            self.process = subprocess.Popen(["/usr/sbin/mosquitto", "-c", path], stderr=log, env=env)
        until(lambda: is_listening(port), "Mosquitto's port")

    def port(self, _):
        return urlparse(self.mqtt).port

    def end(self):
        if self.process:
            self.process.kill()
            self.process.wait()


class Thebes(Broker):
    """`settings` are added to the map `mqtt`."""

    def __init__(self, directory, patience, setup, settings):
        super().__init__(directory, patience)
        self.node_count, self.has_station = SETUPS[setup]
        self.settings, self.servers, self.probes, self.cluster = settings, [], [], None

    def add_server(self, **options):
        directory = self.directory / f"n{len(self.servers)}"
        directory.mkdir()
        self.servers.append(Server(directory, env=self.clock.env, **options))
        return self.servers[-1].start()

    async def start(self):
        if self.node_count == 1:
            self.add_server(config=CONFIG + port_config(self.settings), jetstream=True)
        else:
            config = "stations { default_replicas: 3 }\nhealing { balance_leaders: false }\n" + port_config(self.settings)
            self.cluster = Nodes(self.add_server, self.node_count, config).start()
        self.first = self.servers[0]
        if self.has_station:
            async with await nats.connect(self.first.url(), connect_timeout=START_SECONDS) as nc:
                config = {"name": STATION, "subjects": ["t.>"], "num_replicas": self.node_count}
                assert "error" not in await request(nc, f"STREAM.CREATE.{STATION}", config, START_SECONDS)
        await self.await_service()

    def port(self, node):
        return urlparse(self.servers[node % self.node_count].mqtt).port

    def end(self):
        for probe in self.probes:
            probe.wire.transport.abort()
        for server in self.servers:
            server.end()

    # ---- a round trip through the link from a node to the leader ----

    async def await_service(self):
        """Waits until each node accepts clients, and knows the station."""
        self.probes, self.progress = [], asyncio.Event()
        for node, server in enumerate(self.servers):
            until(lambda: is_serving(server), "MQTT")
            if self.has_station:
                async with await nats.connect(server.url(), connect_timeout=START_SECONDS) as nc:
                    await stream_info(nc, STATION)
            probe = Recorder(f"probe{node}", "", self.on_progress)
            await probe.dial(self.port(node), 5)
            probe.send(probe.hello(probe.name))
            self.probes.append(probe)
        await self.sync_all()

    def on_progress(self):
        self.progress.set()
        self.progress.clear()

    async def sync(self, node):
        """Returns when the leader has handled all that this node has sent, such as the end of a connection."""
        probe = self.probes[node % self.node_count]
        probe.ask(UNSUBSCRIBE, probe.props() + text("nothing"))
        id = probe.last_id
        while id in probe.awaited:
            await self.progress.wait()

    async def sync_all(self):
        async with asyncio.timeout(START_SECONDS):
            for node in range(self.node_count):
                await self.sync(node)

    # ---- common steps ----

    async def election(self):
        if self.cluster:
            async with await nats.connect(self.first.url(), connect_timeout=START_SECONDS) as nc:
                await lead_at(nc, f"n{(int((await leader_of(nc, STORE))[1:]) + 1) % self.node_count}", STORE)
            await self.sync_all()

    async def restart(self):
        """Restarts one node after the other."""
        for server in self.servers:
            assert server.stop() == 0, server.log_text()[-3000:]
            server.start()
            if self.cluster:
                self.cluster.ready()
                async with await nats.connect(server.url(), connect_timeout=START_SECONDS) as nc:
                    await all_current(nc, STORE)
        await self.await_service()

    def note_elections(self):
        """Follows each phase of the scenarios, so it also checks the servers."""
        for server in self.servers:
            log = server.log_text()
            assert server.is_running() and "runtime error:" not in log, f"{server.log_path}:\n{log[-3000:]}"
        super().note_elections()

    def count_elections(self):
        def count(server):
            with urllib.request.urlopen(f"{server.monitoring}/varz", timeout=START_SECONDS) as page:
                return json.load(page)["thebes"]["counters"]["raft_elections"]
        return sum(map(count, self.servers))


def is_serving(server):
    with contextlib.closing(Client(server)) as client, contextlib.suppress(Closed):
        return client.connect().connack.reason == 0
