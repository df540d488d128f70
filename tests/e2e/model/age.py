# SPDX-License-Identifier: Apache-2.0
"""Runs one turn of the search `age` on a store that grows older from turn to turn (docs/internals/testing.md).

usage, in tests/e2e: python -m model.age DIRECTORY [--rounds N] [--size N]
Exits with 1 after a finding, and with 77 if it cannot run. THEBES_BIN names the binary."""
import argparse
import asyncio
import contextlib
import dataclasses
import fcntl
import json
import os
import shutil
import socket
import sys
import time
from pathlib import Path

from connectors import connector_tools
from model import age_figures
from model.age_loads import LOADS
from model.age_sites import Lake, OldSite, memory_limit_problem
from model.ledger import Difference
from model.seeds import crashes
from model.sites import PASSWORD, Retry, patiently
from model.trial import add_tier
from support.harness import binary_under_test, free_port, until

UNAVAILABLE = 77
PORT_COUNT = 15  # three routes, four leaf ports, and eight of SeaweedFS
ROUNDS_ABSENT = 2


@dataclasses.dataclass
class Model:
    """What must survive. It is saved only after the servers have confirmed it, so it is never ahead of the store."""
    size: int
    rounds_a_turn: int
    ports: list
    rounds_begun: int = 0
    rounds: list = dataclasses.field(default_factory=list)  # the names of the completed ones
    last_seqs: dict = dataclasses.field(default_factory=dict)
    turns: list = dataclasses.field(default_factory=list)  # the figures of each completed one

    def save(self, path):
        with open(path.with_suffix(".new"), "w") as file:
            json.dump(dataclasses.asdict(self), file)
            file.flush()
            os.fsync(file.fileno())
        path.with_suffix(".new").replace(path)


class Turn:
    """Only n2 is ever wiped, so the files of n0 and n1 grow old. Each of the three answers one of the readings."""

    def __init__(self, directory, model):
        self.directory, self.model, self.path = directory, model, directory / "model.json"
        self.loads = [load(model) for load in LOADS]
        self.resources = contextlib.AsyncExitStack()
        next_port = iter(model.ports).__next__
        self.lake = Lake(directory / "s3", next_port)
        self.site, self.region = OldSite(directory / "cluster", 3, next_port), OldSite(directory / "region", 1, next_port)
        self.sites, self.phase, self.began = [], None, time.monotonic()

    def begin(self, phase):
        self.phase = phase
        print(f"{time.monotonic() - self.began:4.0f} s: {phase}", flush=True)

    async def start(self, site):
        self.sites.append(site)
        self.resources.push_async_callback(site.end)
        return await site.start()

    async def set_up(self):
        await self.site.command("tier", "add", "cold", "s3://lake/thebes", "--endpoint", f"http://127.0.0.1:{self.lake.port}", "--access-key", "shop",
                                "--secret-file", "-", input=connector_tools.PASSWORD)
        for load in self.loads:
            await load.set_up(self.site)
        await self.region.command("region", "follow", f"nats-leaf://127.0.0.1:{self.site.leaf_ports[0]}", "--login", "admin", "--secret-file", "-", input=PASSWORD)

    async def work(self, rounds):
        for _ in range(rounds):
            self.model.rounds_begun += 1
            self.model.save(self.path)
            name = f"r{self.model.rounds_begun}"
            for load in self.loads:
                await load.round(self.site, name)
            self.model.rounds.append(name)
            self.model.save(self.path)
        for load in self.loads:
            await load.settle(self.site)

    async def read(self, site, is_copy=False):
        """A copy may lag, so its differences count only if they stay."""
        async def attempt():
            if differences := [text for load in self.loads if load.works_on_copy or not is_copy for text in await load.differences(site)]:
                raise (Retry if is_copy else Difference)("; ".join(differences))
        await patiently(attempt)

    async def read_at(self, index):
        """Reads again if another node has taken a stream over meanwhile."""
        async def attempt():
            await self.site.lead_at(index)
            await self.read(self.site)
            if (leaders := await self.site.leaders()) != {f"n{index}"}:
                raise Retry(f"n{index} does not stay the leader of all streams: {leaders}")
        await patiently(attempt, 1200)

    async def measure_load(self):
        nodes, rounds = self.site.nodes + self.region.nodes, self.model.rounds_a_turn
        before_ms = age_figures.processor_ms(nodes)
        await self.work(rounds)
        return {"processor_ms": (age_figures.processor_ms(nodes) - before_ms) / rounds, "memory_mib": age_figures.memory_mib(nodes)}

    async def restart(self):
        """Every second turn kills the servers."""
        nodes = [node for node in self.site.nodes + self.region.nodes if node.is_running()]
        if len(self.model.turns) % 2:
            for node in nodes:
                node.kill()
        else:
            await self.site.stop(*nodes)
        await self.site.restart(*self.site.nodes, *self.region.nodes)

    async def read_backup(self):
        """Adds to the backups of the earlier turns. The restored tier gets a bucket of its own."""
        await self.site.command("backup", self.directory / "backups", "--keep", 2)
        shutil.rmtree(self.directory / "restored", ignore_errors=True)
        restored = await self.start(OldSite(self.directory / "restored", 1, free_port))
        await add_tier(restored, self.resources)
        await restored.command("restore", self.directory / "backups", "--skip-sequences", 0)
        await restored.stop(*restored.nodes)  # so that the messages are read from segments
        await restored.restart(*restored.nodes)
        await self.read(restored)
        await restored.stop(*restored.nodes)
        shutil.rmtree(restored.nodes[0].store)

    async def run(self):
        site = self.site
        self.begin("the start")
        self.resources.enter_context(self.lake)
        await self.start(site)
        await self.start(self.region)
        if not self.path.exists():
            await self.set_up()
        await site.lead_at(0)
        self.begin("the load")
        figures = await self.measure_load()
        self.begin("the reading after the load")
        await self.read_at(0)
        self.begin("the load without n1")
        await site.stop(site.nodes[1])
        await self.work(ROUNDS_ABSENT)
        self.begin("the reading after a restart")
        await self.restart()
        await self.read_at(1)
        self.begin("the reading from a wiped replica")
        await site.wipe(site.nodes[2])
        await site.restart(site.nodes[2])
        await site.ready()
        await self.read_at(2)
        self.begin("the reading from the other region")
        await self.read(self.region, is_copy=True)
        self.begin("the reading from a restored backup")
        await self.read_backup()
        self.begin("the figures")
        figures |= age_figures.disk_figures(site.nodes + self.region.nodes) | {"bucket_mib": self.lake.object_bytes() / 2**20}
        await site.stop(*self.region.nodes, *site.nodes)
        self.lake.vacuum()
        self.record(figures)

    def record(self, figures):
        turns = self.model.turns
        turns.append({"rounds": len(self.model.rounds)} | {name: round(value, 1) for name, value in figures.items()})
        self.model.save(self.path)
        print("turn", *(f"{name:>13}" for name in turns[-1]))
        for number, turn in list(enumerate(turns))[-20:]:
            print(f"{number:4}", *(f"{value:13}" for value in turn.values()))
        if growths := list(age_figures.growths(turns)):
            raise Difference("; ".join(growths))

    async def findings(self):
        found = []
        async with self.resources:
            try:
                await self.run()
            except (AssertionError, RuntimeError, TimeoutError) as error:
                found.append(f"in {self.phase}: {error}")
            return [*found, *crashes(self), *(text for site in self.sites for text in site.kills())]


def is_unused(port):
    """Connections of the last turn may linger on the port, which does not keep a server from listening there."""
    with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
        return True


def open_model(directory, options):
    """Without a model the set-up has not ended, and begins again."""
    if (directory / "model.json").exists():
        return Model(**json.loads((directory / "model.json").read_text()))
    for name in ("cluster", "region", "s3", "backups"):
        shutil.rmtree(directory / name, ignore_errors=True)
    return Model(options.size, options.rounds, [free_port() for _ in range(PORT_COUNT)])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--rounds", type=int, default=40, help="in each turn; only for a new store")
    parser.add_argument("--size", type=int, default=1000, help="of the churn in a round, at least 20; only for a new store")
    options = parser.parse_args()
    directory = options.directory.resolve()
    directory.mkdir(parents=True, exist_ok=True)
    try:
        connector_tools.WEED.stat()
        fcntl.flock(os.open(directory, os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
        model = open_model(directory, options)
        until(lambda: all(map(is_unused, model.ports)), f"the release of the ports {model.ports}")
    except OSError as error:
        print(f"skipped age: it needs SeaweedFS, its ports, and {directory} for itself: {error}")
        return UNAVAILABLE
    if problem := memory_limit_problem():
        print(f"skipped the limit of age: {problem}")
    print(f"turn {len(model.turns)} of {directory}, with {binary_under_test()}", flush=True)
    findings = asyncio.run(Turn(directory, model).findings())
    for finding in findings:
        print(f"FAILED {finding}")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
