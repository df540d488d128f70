# SPDX-License-Identifier: Apache-2.0
"""Copies the disks of a site, and puts them back in the ways that backup.md, cluster.md and members.md describe."""
import asyncio
import json
import signal
import subprocess
import uuid
from pathlib import Path

from model.ledger import Difference
from model.restores.plan import TARGET_NODE
from model.sites import Retry, patiently
from support.harness import until
from support.replicas import trouble, wipe
from support.store_copies import label


def is_paused(node):
    return all(path.read_text().rpartition(")")[2].split()[0] == "T" for path in Path(f"/proc/{node.process.pid}/task").glob("*/stat"))


def copy_store(source, target):
    subprocess.run(["cp", "-a", source, target], check=True)


def snapshot(nodes, directory):
    """Copies the stores at one moment, as a snapshot of their volumes does. Returns the copy of each node."""
    running = [node for node in nodes if node.is_running()]
    directory.mkdir()
    for node in running:
        node.process.send_signal(signal.SIGSTOP)
    try:
        until(lambda: all(map(is_paused, running)), "the pause of all threads")
        for node in nodes:
            copy_store(node.store, directory / node.directory.name)
    finally:
        for node in running:
            node.process.send_signal(signal.SIGCONT)
    return {node: directory / node.directory.name for node in nodes}


def put_back(stores):
    for node, store in stores.items():
        node.end()
        wipe(node)
        copy_store(store, node.store)


def forget_peers(site):
    for node in site.nodes if site.cluster else ():
        (node.store / "jetstream/peers").unlink(missing_ok=True)


async def disks(site, stores, plan):
    """All nodes go back to one moment."""
    for node in site.nodes:
        node.end()
    put_back(stores)
    if not plan.has_labels:
        forget_peers(site)
        return
    text = uuid.uuid4().hex
    for node in site.nodes:
        label(node, text)


async def apart(site, stores, plan):
    """All nodes are restored. The copy of one is older than those of the others, which start first."""
    await disks(site, stores, plan)
    newer = [node for node in site.nodes if node not in stores]
    await site.restart(*newer)
    await site.ready(newer)


async def newest_last(site, stores, plan):
    """All nodes are restored. The copy of one is the newest, and its node stays down until the others have new messages."""
    await disks(site, stores, plan)
    site.entry = site.nodes.index(next(iter(stores)))
    await site.restart(*stores)
    await site.ready(list(stores))


async def node(site, stores, _):
    """One node goes back while the others run."""
    put_back(stores)
    await site.restart(*stores)
    await recover_until_ready(site)


async def recover(site, stores, plan):
    """The disks of the stream's other replicas are lost."""
    lost = [each for each in site.nodes if each not in stores and not (plan.is_spread and each is site.nodes[TARGET_NODE])]
    for each in lost:
        each.end()
    put_back(stores)
    for each in lost:
        wipe(each)
    await site.restart(*stores, *lost)
    await recover_until_ready(site)


async def recover_until_ready(site):
    """The command leaves the streams alone that have a majority."""
    async def attempt():
        if reasons := [reason for each in site.nodes if (reason := await asyncio.to_thread(trouble, each))]:
            _, _, err = await site.run("cluster", "recover", "--accept-loss", "--skip-sequences", 0, user="operator")
            await accept_older_copies(site)
            raise Retry(f"the cluster is not ready after thebes cluster recover: {reasons} {err.strip()}")
    await patiently(attempt)


async def accept_older_copies(site):
    """A stream whose only replica is on an older copy is read-only until the operator follows the doctor's advice."""
    _, out, _ = await site.run("doctor", "--json")
    for finding in json.loads(out or "{}").get("findings", []):
        if finding["check"] == "stream_damaged" and "older copy" in finding["summary"]:
            if (await site.api(f"STREAM.INFO.{finding['stream']}"))["config"]["num_replicas"] > 1:
                raise Difference(f"the doctor advises to accept a loss in a replicated stream: {finding}")
            await site.command("station", "recover", finding["station"], "--accept-loss")


WAYS = {way.__name__: way for way in (disks, apart, newest_last, node, recover)}
