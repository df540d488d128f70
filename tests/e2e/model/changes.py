# SPDX-License-Identifier: Apache-2.0
"""The operations that change a site: a node leaves, a majority is lost, partitions or replicas are added, and a right is taken away."""
import asyncio
import contextlib
import copy

from model.aggregates import counted_numbers
from model.ledger import Difference
from model.plan import AGGREGATES, COPIES
from model.sites import SINGLE, Retry, Site, patiently
from model.trial import ORIGIN, OWNER
from model.views import messages_of
from support.cli_run import thebes
from support.replicas import wipe

RIGHT_IS_LOST = 15420


async def all_current(trial):
    def is_current(info):
        return [replica["current"] and not replica.get("lag") for replica in info["cluster"].get("replicas", [])] == [True, True]
    for stream in await trial.all_streams():
        await trial.site.api_until(f"STREAM.INFO.{stream}", is_current, f"three current replicas of {stream}")


async def use_node(site, index):
    site.entry = index
    await site.disconnect()


async def streams_reach_tier(site, streams, local_count):
    """Gives the tier time to take the older messages. The comparisons hold without that, so a slow machine only makes them find less."""
    async def attempt():
        for stream in streams:
            info = await site.api(f"STREAM.INFO.{stream}")
            if info.get("tier", {}).get("tiered_seq", 0) < info["state"]["last_seq"] - local_count:
                raise Retry
    with contextlib.suppress(Difference):
        await patiently(attempt, seconds=10)


async def tier_catches_up(trial):
    if trial.plan.has("tier"):
        await streams_reach_tier(trial.site, trial.writers, 150)


async def leave(trial):
    """Stops a node under load, and runs it as a single server beside the cluster, which goes on. Both are written, and compared."""
    site, leaver = trial.site, trial.rng.randrange(3)
    await use_node(site, (leaver + 1) % 3)
    await trial.fill_copies()
    await all_current(trial)
    safe = trial.ledger.tick()
    await trial.burst()
    await tier_catches_up(trial)
    async with trial.load() as load:
        await load.advances(20)
        await asyncio.to_thread(site.nodes[leaver].stop)
        await load.advances(10)
    fork = fork_of(trial, site.nodes[leaver])
    for writer in trial.writers.values():
        await writer.repeat_unknown(site)
    await trial.burst()
    await tier_catches_up(trial)

    await start_alone(fork.site)
    if trial.plan.has("tier") and trial.plan.has_limit:  # the cluster's retention deletes objects that the single server still lists
        for writer in fork.writers.values():
            await writer.burst(fork.site)
    else:
        trial.phase = "leave, on the single server"
        await fork.compare_copy_of_site(safe, are_streams_apart=True)
        await fork.burst()
        await fork.free_copies()
        await fork.settle()
    await tier_catches_up(fork)
    await fork.site.end()
    trial.phase = "leave, in the cluster"
    await trial.compare_streams()


def fork_of(trial, node):
    """Returns a trial with a model of its own for this node."""
    fork = copy.copy(trial)
    fork.ledger, fork.writers, fork.devices = copy.deepcopy((trial.ledger, trial.writers, trial.devices))
    fork.site = Site(node.directory)
    fork.site.nodes = [node]
    trial.resources.push_async_callback(fork.site.end)
    return fork


async def start_alone(site):
    node, = site.nodes
    code, _, err = await asyncio.to_thread(thebes, "cluster", "leave", node.store, "--accept-loss", timeout=300)
    if code:
        raise Difference(f"thebes cluster leave exits with {code}: {err.strip()}")
    (node.directory / "server.conf").write_text(SINGLE)
    await site.restart(node)


async def recover(trial):
    """Loses the disks of two nodes under load. In half of the runs the third node was down, and so is behind."""
    site, survivor = trial.site, trial.rng.randrange(3)
    lost = site.cluster.others(site.nodes[survivor])
    await use_node(site, (survivor + 1) % 3)
    await trial.fill_copies()
    await all_current(trial)
    safe = trial.ledger.tick()
    await trial.burst()
    async with trial.load() as load:
        await load.advances(20)
        if trial.rng.random() < 0.5:
            site.nodes[survivor].kill()
            await load.advances(20)
        for node in lost:
            node.kill()
    for node in lost:
        wipe(node)
    await site.restart(*(node for node in site.nodes if not node.is_running()))
    await use_node(site, survivor)
    await site.command("cluster", "recover", "--accept-loss", "--skip-sequences", 0, user="operator")
    await site.ready()
    await trial.compare_copy_of_site(safe, are_streams_apart=True)


async def partitions(trial):
    """Adds partitions under load, and writes to them too."""
    await trial.fill_copies()
    await trial.burst()
    async with trial.load() as load:
        await load.advances(10)
        await trial.site.command("station", "add", ORIGIN, "--partitions", len(trial.writers) + trial.rng.randint(1, 2))
        writers = await trial.add_writers()
        await trial.copies_attach()
        for writer in writers:
            load.add(writer)
        await load.advances(20)
    await trial.compare_streams()


async def replicas(trial):
    """Goes from one replica to three under load, and then kills the node that had the only one."""
    site = trial.site
    first = (await site.api(f"STREAM.INFO.{next(iter(trial.writers))}"))["cluster"]["leader"]
    await use_node(site, (site.nodes.index(site.cluster[first]) + 1) % 3)
    await trial.fill_copies()
    await trial.burst()
    await tier_catches_up(trial)
    async with trial.load() as load:
        await load.advances(10)
        for name in [ORIGIN, *(COPIES[kind] for kind in trial.copies)]:
            await site.command("station", "set", name, "--replicas", 3)
        await all_current(trial)
        await site.ready()
        site.cluster[first].kill()
        await load.advances(20)
    await trial.compare_streams()
    await site.restart(site.cluster[first])
    await site.ready()


async def right(trial):
    """Takes the right to read the station from the owner of the copies, in half of the runs after an administrator has changed them."""
    site, targets = trial.site, ",".join(COPIES.values())
    if trial.rng.random() < 0.5:
        for kind in trial.copies:
            await site.command("station", "set", COPIES[kind], "--max-age", "2d", "-y")
    async with trial.load() as load:
        await load.advances(10)
        await site.command("user", "set", OWNER, "--read", targets)
        await patiently(lambda: copies_have_stopped(trial))
        revoked = trial.ledger.tick()
        await load.advances(30)
    for kind, stream in await trial.copy_streams():
        messages, ledger = await messages_of(site, stream), trial.ledger
        copied = [ledger.writes[n] for n in counted_numbers(messages)] if kind in AGGREGATES else [ledger.write_of(m, stream) for m in messages]
        if leaked := [w for w in copied if w.sent > revoked]:
            raise Difference(f"the {kind} {stream} has got {len(leaked)} messages after its owner lost the right to read them, such as {leaked[0]}")
    await site.command("user", "set", OWNER, "--read", f"{ORIGIN},{targets}")


async def copies_have_stopped(trial):
    for kind, stream in await trial.copy_streams(("mirror", "source")):
        info = await trial.site.api(f"STREAM.INFO.{stream}")
        for origin in info.get("sources") or [info["mirror"]]:
            if origin.get("error", {}).get("err_code") != RIGHT_IS_LOST:
                raise Retry(f"the {kind} {stream} does not stop when its owner loses the right to read the origin: {origin}")
    for flow in trial.flows:
        if (info := await trial.flow_info(flow))["state"] != "waiting":
            raise Retry(f"the flow does not wait when its owner loses the right to read its source: {info}")
