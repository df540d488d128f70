# SPDX-License-Identifier: Apache-2.0
"""Runs the search `scarce`: three nodes reach the limits of their memory and disks (docs/internals/testing.md).

usage, in tests/e2e: python -m model.scarce DIRECTORY [--seed N] [--seconds N] [--rounds N] [--scale X]
Exits with 1 after a finding, and with 77 if it cannot run. THEBES_BIN names the binary."""
import argparse
import asyncio
import collections
import concurrent.futures
import contextlib
import itertools
import random
import shutil
import sys
import time
from pathlib import Path

from model import scarce_loads as loads
from model.age import UNAVAILABLE
from model.age_sites import MEMORY_BYTES, memory_limit_problem
from model.ledger import Difference
from model.scarce_site import VOLUME_BYTES, ScarceSite
from model.seeds import crashes
from model.sites import Retry, patiently
from support.harness import binary_under_test
from support.memory_group import MIB
from support.small_disk import Volume, unshare_mounts

LOADS = {"ids": loads.Load, "keys": loads.Keys, "blobs": loads.Blobs, "jobs": loads.Jobs, "delayed": loads.DelayedJobs,
         "letters": loads.DeadLetters, "queue": loads.DrainedQueues, "devices": loads.Devices, "flows": loads.Flows,
         "totals": loads.Aggregate, "functions": loads.Functions, "purged": loads.Keys, "deleted": loads.Keys}
# For each limit, the loads that can reach it.
FILLERS = {"memory": ["keys", "keys", "letters"], "disk": ["blobs", "delayed", "keys"]}
# In a round about memory, one of these gets so many times its amount. MQTT and the aggregate then reach their limits.
HEAVY = {"devices": 10, "totals": 10, "ids": 10, "flows": 5}
EMPTY_STORE_BYTES_MAX = 512 * MIB  # with a journal of 384 MiB
REFUSED_WRITES = 3  # in a row, a second apart: the limit is no passing one


class Round:
    """Goes to a limit and back. Its seed decides everything but the timing, and an even one is about memory."""

    def __init__(self, search, seed):
        self.search, self.site, self.begin = search, search.site, search.begin
        self.draw = draw = random.Random(seed)
        self.limit = "disk" if seed % 2 else "memory"
        self.loads = {name: load(name, random.Random(draw.random())) for name, load in LOADS.items()}
        self.filler = self.loads[draw.choice(FILLERS[self.limit])]
        self.shares = {name: search.scale * draw.uniform(0.5, 1) for name in LOADS}
        self.sizes = [VOLUME_BYTES] * 3
        if self.limit == "memory":
            heavy = draw.choice(list(HEAVY))
            self.shares[heavy] = search.scale * HEAVY[heavy]
        else:  # the majority decides, so one volume may be larger
            self.sizes = [int((768 + search.scale * draw.randrange(640, 896)) * MIB)] * 3
            self.sizes[draw.randrange(3)] += draw.choice([0, 512 * MIB])

    def __str__(self):
        heavy = [name for name, share in self.shares.items() if share > self.search.scale]
        sizes = [size // MIB for size in self.sizes]
        return f"{self.filler.name} fill the {self.limit}; heavy loads {heavy}; volumes of {sizes} MiB"

    async def grow(self, part):
        await asyncio.gather(*(load.grow(self.site, part * self.shares[name]) for name, load in self.loads.items()))

    async def fill(self):
        """Writes until a limit refuses everything."""
        async def attempt():
            outcomes = await self.filler.write(self.site, self.filler.step)
            if not any(outcomes):
                raise Retry(f"writes to {self.filler.name} get neither a PubAck nor a refusal: {self.site.refusals}")
            return None if any(isinstance(outcome, int) for outcome in outcomes) else next(filter(None, outcomes))
        refused_count = 0
        while refused_count < REFUSED_WRITES:
            limit = await patiently(attempt)
            refused_count = refused_count + 1 if limit else 0
            await asyncio.sleep(1 if limit else 0)
        self.search.limits[limit] += 1

    async def overwrite(self, count, index=None):
        with contextlib.suppress(Retry):
            await self.loads["keys"].overwrite(self.site, count, index)

    async def look(self):
        for words in (["station", "ls"], ["station", "info", self.filler.name], ["group", "ls", "jobs"],
                      ["dls", "ls", "letters", "-n", 5], ["flow", "ls"], ["mqtt", "ls"]):
            await self.site.command(*words)
        await self.site.api("STREAM.MSG.GET.ids", {"last_by_subj": "ids.in"})

    async def replace(self, index, end):
        """Ends a node, lets it miss some writes, and waits until it is ready again."""
        node = self.site.nodes[index]
        self.site.entry = (index + 1) % 3
        await self.site.disconnect()
        await end(node)
        await self.site.stream_names()
        for _ in range(5):
            await self.overwrite(2000)
        await self.site.restart(node)
        await self.site.current()

    async def kill(self, node):
        """Kills it during writes."""
        writes = asyncio.create_task(self.overwrite(5000))
        await asyncio.sleep(self.draw.uniform(0, 0.2))
        await asyncio.to_thread(node.kill)
        await writes

    async def compare(self, site, chosen, is_copy=False):
        if differences := [text for load in chosen for text in await load.differences(site, is_copy)]:
            raise Difference("; ".join(differences))

    async def restore(self, backups):
        """The data has filled three nodes, so one of their size may refuse it. It then gets more memory."""
        async with self.search.running("restored", 1) as site:
            node = site.nodes[0]
            code, out, err = await site.run("restore", backups, "--skip-sequences", 0)
            if code and "memory" not in out + err:
                raise Difference(f"thebes restore exits with {code}: {err.strip()[-1000:]}")
            if code:
                print(f"       the restore is refused: {err.strip()[-300:]}")
            await site.stop(node)
            node.group.set_limit(MEMORY_BYTES * (2 if code else 1))
            await site.restart(node)
            if code:
                await site.command("restore", backups, "--skip-sequences", 0)
            await self.compare(site, self.loads.values(), is_copy=True)

    async def at_the_limit(self):
        site, backups = self.site, self.search.directory / "backups"
        self.begin("the writes at the limit")
        await self.grow(0.3)
        await self.overwrite(20_000)
        await self.fill()
        await self.look()
        for index in self.draw.sample(range(3), 3):
            is_killed = self.draw.random() < 0.5
            self.begin(f"the restart of n{index} after {'kill -9' if is_killed else 'SIGTERM'}")
            await self.replace(index, self.kill if is_killed else site.stop)

        self.begin("the backup")
        await site.command("backup", backups)
        self.begin("the restore")
        await self.restore(backups)
        shutil.rmtree(backups)

        self.begin("the work at the limit")
        await self.fill()
        await self.look()
        await self.loads["delayed"].finish(site, 500)
        await self.loads["jobs"].finish(site, len(self.loads["jobs"].owed) // 2)
        self.begin("the purge and the deletion at the limit")
        await self.fill()
        await site.api("STREAM.PURGE.purged")
        self.loads["purged"].owed.clear()
        await self.loads.pop("deleted").clear(site)

    async def expect_empty_stores(self):
        used = [shutil.disk_usage(node.volume.path).used for node in self.site.nodes]
        if max(used) > EMPTY_STORE_BYTES_MAX:
            raise Retry(f"stores without streams take {[size // MIB for size in used]} MiB")

    async def run(self):
        site = self.site
        for node, size in zip(site.nodes, self.sizes):
            node.volume.resize(size)
        self.begin("the set-up")
        for load in self.loads.values():
            await load.set_up(site)
        self.begin("the load")
        await self.loads["ids"].accept(site)
        await self.grow(1)
        self.begin(f"the filling with {self.filler.name}")
        await self.fill()
        await self.at_the_limit()

        index = self.draw.randrange(3)
        self.begin(f"the wipe of n{index}")
        await self.replace(index, site.wipe)
        self.begin(f"the reading from n{index}, which leads all streams")
        await site.lead_at(index)
        await self.compare(site, [self.filler])
        await self.loads.pop(self.filler.name).clear(site)  # flows need space to catch up
        await self.compare(site, self.loads.values())

        self.begin("the way back")
        await self.loads["ids"].accept(site)
        await self.loads["purged"].accept(site)
        for load in self.loads.values():
            await load.clear(site)
        for node in site.nodes:
            node.volume.resize(VOLUME_BYTES)
        self.begin("the return of the space")
        await patiently(self.expect_empty_stores)


class Search:
    def __init__(self, directory, scale):
        self.directory, self.scale = directory, scale
        self.sites, self.site, self.phase, self.began = [], None, "the start", time.monotonic()
        self.limits, self.peaks = collections.Counter(), {}  # the bytes and the phase, by the name of the node

    def begin(self, phase):
        self.phase = phase
        memory = " ".join(f"{node.group.anonymous_bytes() // MIB:3}" for node in self.site.nodes)
        free = " ".join(f"{shutil.disk_usage(node.volume.path).free // MIB:4}" for node in self.site.nodes)
        print(f"{time.monotonic() - self.began:4.0f} s, memory {memory}, free {free} MiB: {phase}", flush=True)

    def failures(self):
        return [*(text for site in self.sites for text in site.failures()), *crashes(self)]

    @contextlib.asynccontextmanager
    async def running(self, name, count):
        shutil.rmtree(self.directory / name, ignore_errors=True)
        self.sites.append(site := ScarceSite(self.directory / name, count))
        try:
            yield await site.start()
        finally:
            failures = self.failures()
            self.sites.remove(site)
            await site.end()
            if failures:  # they explain any other error
                raise Difference("; ".join(failures))

    async def watch(self, rounds):
        """Samples the memory, and ends the rounds at the first kill or exit."""
        while not rounds.done():
            for site in self.sites:
                for node in (node for node in site.nodes if node.group):
                    name = f"{site.directory.name}/{node.directory.name}"
                    self.peaks[name] = max(self.peaks.get(name, ()), (node.group.anonymous_bytes(), self.phase))
            if any(text for site in self.sites for text in site.failures()):
                rounds.cancel()
            await asyncio.wait([rounds], timeout=0.05)

    async def run_rounds(self, options):
        for count, seed in enumerate(itertools.count(options.seed), 1):
            print(f"seed {seed}: {(each := Round(self, seed))}", flush=True)
            await each.run()
            if count >= options.rounds and time.monotonic() - self.began > options.seconds:
                break
        if count > 1 and len(self.limits) < 2:
            raise Difference("the rounds have not reached both limits")

    async def run(self, options):
        asyncio.get_running_loop().set_default_executor(concurrent.futures.ThreadPoolExecutor(256))
        async with self.running("cluster", 3) as self.site:
            rounds = asyncio.create_task(self.run_rounds(options))
            await self.watch(rounds)
            await rounds

    def report(self):
        for (code, text), count in self.site.refusals.most_common() if self.site else ():
            print(f"{count:9} refusals with {code}: {text}")
        for name, (peak, phase) in sorted(self.peaks.items()):
            print(f"peak of {name}: {peak // MIB} MiB, in {phase}")
        print("limits:", ", ".join(f"{name} reached {count} times" for name, count in self.limits.items()) or "none")


def machine_problem(directory):
    try:
        unshare_mounts()
        Volume(directory / "probe", 16 * MIB).close()
    except OSError as error:
        return f"no volumes: {error}"
    return memory_limit_problem()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="for logs and images; those of an earlier run are removed")
    parser.add_argument("--seed", type=int, default=0, help="of the first round")
    parser.add_argument("--seconds", type=int, default=0, help="after which no further round begins")
    parser.add_argument("--rounds", type=int, default=2, help="at least")
    parser.add_argument("--scale", type=float, default=1, help="of the loads before the filling")
    options = parser.parse_args()
    directory = options.directory.resolve()
    directory.mkdir(parents=True, exist_ok=True)
    for name in ("probe", "backups"):
        shutil.rmtree(directory / name, ignore_errors=True)
    if problem := machine_problem(directory):
        print(f"skipped scarce: {problem}")
        return UNAVAILABLE

    print(f"three nodes of {binary_under_test()} in {MEMORY_BYTES // MIB} MiB each; logs in {directory}", flush=True)
    search = Search(directory, options.scale)
    try:
        asyncio.run(search.run(options))
    except (AssertionError, RuntimeError, TimeoutError) as error:
        print(f"FAILED in {search.phase}: {error}")
        return 1
    finally:
        search.report()
    return 0


if __name__ == "__main__":
    sys.exit(main())
