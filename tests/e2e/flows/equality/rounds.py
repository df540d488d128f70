# SPDX-License-Identifier: Apache-2.0
"""Runs ten seeds side by side on one site, so that they share the cost of its kills, backups and restores."""
import asyncio
import random
from collections.abc import Awaitable, Callable
from pathlib import Path

from flows.equality.plans import FUNCTION, draw
from flows.equality.trial import Trial
from model.ledger import Difference
from model.sites import PATIENCE, Site
from support.harness import PLANTED_BINARY, Server

ROUND_SEEDS = 10
SETTINGS = "functions { enabled: true }, require_landlock: false"


class FlowSite(Site):
    def __init__(self, directory: Path, bug: str | None):
        super().__init__(directory, PLANTED_BINARY if bug else None)
        self.bug = bug

    def start_node(self, config: str, jetstream: bool) -> Server:
        directory = self.directory / f"n{len(self.nodes)}"
        directory.mkdir(parents=True)
        env = {"THEBES_FAILPOINT": self.bug} if self.bug else {}
        config = f"{config}\n{SETTINGS}\nfailpoints: {bool(self.bug)}"
        self.nodes.append(Server(directory, config=config, jetstream=jetstream, binary=self.binary, env=env))
        return self.nodes[-1].start()


class Stage:
    """Round n has the seeds from 10 n on. `failures` has a report for each seed that has failed."""

    def __init__(self, number: int, directory: Path, bug: str | None = None, patience: float = PATIENCE):
        self.rng = random.Random(f"round {number}")
        self.node_count = 3 if number % 4 == 3 else 1
        self.directory, self.bug, self.patience = directory, bug, patience
        self.backup = directory / "backup"
        self.site = FlowSite(directory / "first", bug)
        self.calm = asyncio.Lock()  # no node is down while it is held
        self.trials = [Trial(draw(number * ROUND_SEEDS + index), self) for index in range(ROUND_SEEDS)]
        self.failures: dict[int, str] = {}

    async def each(self, phase: str, step: Callable[[Trial], Awaitable[None]]) -> None:
        async def guarded(trial: Trial):
            try:
                await step(trial)
            except Difference as difference:
                self.failures[trial.plan.seed] = (f"seed {trial.plan.seed}, {phase}: {difference}\n"
                                                  f"  thebes flow add {trial.name} {trial.options()}\n  {trial.plan}")
        await asyncio.gather(*(guarded(trial) for trial in self.trials if trial.plan.seed not in self.failures))

    async def kill_a_node(self) -> None:
        """Strikes when the trials have made a drawn number of further writes, or have ended their act."""
        def write_count():
            return sum(len(trial.writes) for trial in self.trials)
        node, due = self.rng.choice(self.site.nodes), write_count() + self.rng.randint(1, 10 * ROUND_SEEDS)
        while write_count() < due and not self.failures:
            await asyncio.sleep(0.005)
        async with self.calm:
            node.kill()
            await self.site.restart(node)
            await self.site.ready()

    async def move_by_backup(self) -> None:
        await self.site.command("backup", self.directory / "move")
        await self.site.end()
        self.site = FlowSite(self.directory / "second", self.bug)
        await self.site.start(self.node_count)
        await self.site.command("restore", self.directory / "move")

    async def run(self) -> None:
        try:
            await self.site.start(self.node_count)
            await self.site.command("function", "add", "eu", "-", "--language", "python", input=FUNCTION)
            await self.each("at the start", Trial.set_up)
            await self.each("in act 1", lambda trial: trial.play(0))

            await self.site.command("backup", self.backup)
            for trial in self.trials:
                trial.saved_count = len(trial.writes)
            await asyncio.gather(self.kill_a_node(), self.each("in act 2", lambda trial: trial.play(1)))

            if self.rng.random() < 0.5:
                await self.move_by_backup()
            await self.each("in act 3", lambda trial: trial.play(2))
            await self.each("at the end", Trial.settle)
            await self.each("after the restore of one end", Trial.restore_one_end)
            for node in self.site.nodes:
                assert node.process.poll() is None, node.log_text()[-3000:]
        finally:
            await self.site.end()
