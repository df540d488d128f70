# SPDX-License-Identifier: Apache-2.0
"""The operations that move the clients to another site: backup and restore, and the switches of regions."""
import asyncio
import contextlib

from model.link import Link
from model.load import GROUP, pull
from model.plan import BACKLOG
from model.sites import NO_ANSWER, PASSWORD, Retry, patiently

LOCAL_GROUP = "local-readers"


async def backup(trial):
    """Makes a backup through a slow link, in some runs on top of an earlier one, and restores it on an empty site."""
    old, location = trial.site, trial.directory / f"backup{len(trial.sites)}"
    await trial.fill_copies()
    if trial.rng.random() < 0.3:
        await old.command("backup", location)
    await trial.burst()
    async with Link(old.nodes[old.entry].port) as link, trial.load() as load:
        link.pause = 0.004
        await load.advances(10)
        safe = trial.ledger.tick()
        await old.command("backup", location, port=link.port)
        await load.advances(2)  # so the writes with an unknown outcome are later than the backup
    await old.end()

    trial.site = await trial.add_site(trial.plan.other_nodes)
    await trial.site.command("restore", location, "--skip-sequences", 0)
    await trial.compare_copy_of_site(safe, are_streams_apart=False)
    for flow in trial.flows:
        await trial.site.command("flow", "resume", flow, user=trial.owner)


async def planned(trial):
    """Switches while the copy lags behind a slow link."""
    old = trial.site
    async with following(trial) as (new, link):
        link.pause = trial.rng.choice((0, 0.02, 0.05))
        await trial.burst()
        async with trial.load() as load:
            await load.advances(20)
            await new.command("region", "promote", "--planned")
    await take_over(trial, old, new)
    if trial.devices:
        trial.devices.switch()
    await trial.compare_streams()
    for write in trial.ledger.recent():
        write.may_repeat.add("flow")
    await remove_local_groups(trial)


async def unplanned(trial):
    """Loses the first site when the link has carried only a part of a burst."""
    old = trial.site
    async with following(trial) as (new, link):
        safe = trial.ledger.tick()
        if trial.rng.random() < 0.5:
            await trial.burst()
        async with trial.load() as load:
            await load.advances(15)
            link.budget = 0
        await trial.burst()
        async with trial.load() as load:
            await load.advances(15)
            link.budget = trial.rng.random() * BACKLOG * (trial.plan.size + 100) * len(trial.writers) * (1 + len(trial.copies))
            await load.advances(30)
            for node in old.nodes:
                node.kill()
    await new.command("region", "promote", "--force")
    await take_over(trial, old, new)
    await trial.compare_copy_of_site(safe, are_streams_apart=True, may_group_lag=not trial.plan.waits_for_acks)
    await remove_local_groups(trial)


@contextlib.asynccontextmanager
async def following(trial):
    """Yields a new site and its link when it has everything that the resting first site has."""
    old = trial.site
    await trial.fill_copies()
    new = await trial.add_site(trial.plan.other_nodes)
    async with Link(old.leaf_ports[old.entry]) as link:
        await new.command("region", "follow", f"nats-leaf://127.0.0.1:{link.port}", "--login", "admin", "--secret-file", "-", input=PASSWORD)
        streams = await trial.all_streams()
        groups = [f"{stream}.{group}" for stream in trial.writers for group in [GROUP, *(f"flow~{flow}" for flow in trial.flows)]]

        async def has_everything():
            there, here = await asyncio.gather(positions(old, streams, groups), positions(new, streams, groups))
            if there != here:
                raise Retry(f"the copy does not catch up with a resting region: {here} instead of {there}")
        await patiently(has_everything)
        await new.api_until("THEBES.REGION.STATUS", lambda status: status["settled"], "the copy of the flows")
        is_over = asyncio.Event()  # nats-py may swallow a cancellation
        readers = [asyncio.create_task(read_locally(new, stream, is_over)) for stream in await add_local_groups(trial, new)]
        try:
            yield new, link
        finally:
            is_over.set()
            await asyncio.gather(*readers)


async def add_local_groups(trial, site):
    """The model knows nothing of them, so any effect on the copy is a difference. Returns their streams."""
    streams = [stream for stream in trial.writers if (await site.api(f"STREAM.INFO.{stream}"))["config"]["retention"] != "workqueue"]
    for stream in streams:
        await site.api(f"CONSUMER.CREATE.{stream}.{LOCAL_GROUP}", {"stream_name": stream, "config": {"durable_name": LOCAL_GROUP, "ack_policy": "explicit"}})
    return streams


async def read_locally(site, stream, is_over):
    """Acknowledges a third of the messages, refuses a third, and leaves the others open."""
    while not is_over.is_set():
        for number, message in enumerate(await pull(site, stream, 30, LOCAL_GROUP)):
            with contextlib.suppress(*NO_ANSWER):
                await (message.ack, message.term, message.in_progress)[number % 3]()
        await asyncio.sleep(0.05)


async def local_group_streams(trial):
    return [stream for stream in trial.writers if LOCAL_GROUP in (await trial.site.api(f"CONSUMER.NAMES.{stream}"))["consumers"]]


async def positions(site, streams, groups):
    found = {"users": (await site.api("USER.LIST"))["total"]}
    for stream in streams:
        state = (await site.api(f"STREAM.INFO.{stream}"))["state"]
        found[stream] = [state.get(figure, 0) for figure in ("messages", "last_seq", "scheduled", "num_dead_letters")]
    for group in groups:
        info = await site.api(f"CONSUMER.INFO.{group}")
        found[group] = [info["delivered"]["stream_seq"], info["num_ack_pending"]]
    return found


async def take_over(trial, old, new):
    await old.end()
    trial.site = new
    await new.command("region", "forget", "-y")
    for stream in await local_group_streams(trial):
        await new.api(f"DLS.DROP.{stream}", {"all": True, "group": LOCAL_GROUP})
        await new.api_until(f"CONSUMER.INFO.{stream}.{LOCAL_GROUP}", lambda info: "num_dead_letters" not in info, "the removal of local dead letters")


async def remove_local_groups(trial):
    """A later partition would get them as ordinary groups."""
    for stream in await local_group_streams(trial):
        await trial.site.api(f"CONSUMER.DELETE.{stream}.{LOCAL_GROUP}")
