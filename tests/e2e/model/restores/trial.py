# SPDX-License-Identifier: Apache-2.0
"""The run of one plan: creates its sites and readers, writes, and compares the readers with the model."""
import asyncio
import contextlib

from model.aggregates import aggregate_options
from model.compare import summary
from model.ledger import Difference, Ledger
from model.load import GROUP
from model.moves import LOCAL_GROUP
from model.plan import AGGREGATES, COPIES, FLOWS
from model.restores.plan import HUB_READERS, ORIGIN_NODE, REGIONS, TARGET_NODE
from model.restores.readers import Group, Region, content_differences, content_of
from model.restores.targets import Aggregate, DeadLetters, Flow, Mirror, Target
from model.sites import PASSWORD, Retry, Site, patiently
from model.trial import ORIGIN, add_tier, stream_config
from model.writer import Writer
from support.harness import free_port

FAILED = "failed"  # the target of `copy_to`


class RestoreTrial:
    def __init__(self, plan, directory):
        self.plan, self.directory = plan, directory
        self.rng = plan.random("restores")
        self.resources = contextlib.AsyncExitStack()
        self.ledger = Ledger()
        self.writer = Writer(plan, self.ledger, ORIGIN)
        self.histories = [[]]  # the writes of each history that the stream has had; the last is the present one
        self.revived = set()  # writes that were lost, and have returned with a later copy
        self.was_recreated = False  # from a backup
        self.sites = []
        self.origin = None  # the writable site
        self.away = set()  # names of stopped sites, and "flows" while these are paused
        self.workers = Group("group of the origin", GROUP, may_refuse=plan.has("dead-letters"))
        self.targets = []
        self.regions = []  # including the origin, if it has a copy
        self.late_stream_regions = []  # those that have copied it
        self.phase = "the set-up"

    def site(self, name):
        return next(site for site in self.sites if site.directory.name == name)

    def is_present(self, site):
        return site.directory.name not in self.away

    @property
    def followers(self):
        return [region for region in self.regions if region.site is not self.origin]

    # ---- Set-up

    async def add_site(self, name, nodes=1, **options):
        site = Site(self.directory / name, **options)
        self.sites.append(site)
        self.resources.push_async_callback(site.end)
        return await site.start(nodes)

    async def set_up(self):
        plan = self.plan
        gateway_ports = [free_port() for _ in range(plan.nodes)]

        def settings(index):
            gateway = f'gateway {{ name: c, listen: "127.0.0.1:{gateway_ports[index]}" }}' if plan.has("gateway") else ""
            tag = "targets" if index == TARGET_NODE else "origin" if index == ORIGIN_NODE or plan.replicas > 1 else "spare"
            return f"jetstream {{ domain: east }}\nserver_tags: [{tag}]\n{gateway}"
        east = self.origin = await self.add_site("east", plan.nodes, settings=settings)
        if plan.has("tier"):
            await add_tier(east, self.resources)
        config = stream_config(plan) | ({"placement": {"tags": ["origin"]}} if plan.is_spread else {})
        if plan.has("dead-letters"):
            await self.add_target(DeadLetters("copy of dead letters", east, FAILED), subjects=[FAILED])
            config["metadata"]["thebes.dead_letters.copy_to"] = FAILED
        await east.api(f"STREAM.CREATE.{ORIGIN}", config)
        await self.workers.add(east)
        await self.add_copies(east, "", {"name": ORIGIN})
        for kind in (kind for kind in FLOWS if plan.has(kind)):
            await self.add_target((Aggregate if kind in AGGREGATES else Flow)(kind, east, COPIES[kind]))
            await east.create("flow", "add", kind, "--from", ORIGIN, "--to", COPIES[kind], *(aggregate_options(kind) if kind in AGGREGATES else []))
        if plan.features & set(HUB_READERS):
            await self.add_hub(gateway_ports)
        if plan.waits_for_acks:  # such a stream keeps nothing for a reader that has not yet created its consumer
            count = sum(not target.middle and not isinstance(target, DeadLetters) for target in self.targets)
            await east.api_until(f"STREAM.INFO.{ORIGIN}", lambda info: info["state"]["consumer_count"] > count, "a consumer for each reader")
        for name in (name for name in REGIONS if plan.has(name)):
            await self.add_region(name)

    async def add_target(self, target, **config):
        if target.site is self.origin:
            config |= {"placement": {"tags": ["targets"]}} if self.plan.is_spread else {"num_replicas": self.plan.replicas}
        await target.site.api(f"STREAM.CREATE.{target.stream}", {"name": target.stream, **config})
        self.targets.append(target)

    async def add_copies(self, site, prefix, origin, middle=None):
        if middle or self.plan.has(f"{prefix}mirror"):
            await self.add_target(Mirror(f"{prefix}mirror", site, f"{prefix}archive", middle), mirror=origin)
        if middle or self.plan.has(f"{prefix}source"):
            await self.add_target(Target(f"{prefix}source", site, f"{prefix}all", middle), sources=[origin])

    async def add_hub(self, gateway_ports):
        def remote(site):
            urls = ", ".join(f'"nats-leaf://admin:{PASSWORD}@127.0.0.1:{port}"' for port in site.leaf_ports)
            return f"{{ urls: [{urls}], account: shop }}"
        settings, remotes = "jetstream { domain: hub }", remote(self.origin)
        if self.plan.has("gateway"):
            urls = ", ".join(f'"nats://127.0.0.1:{port}"' for port in gateway_ports)
            settings, remotes = f'{settings}\ngateway {{ name: hub, listen: "127.0.0.1:{free_port()}", gateways: [{{ name: c, urls: [{urls}] }}] }}', ""
        hub = await self.add_site("hub", settings=lambda _: settings, remotes=remotes)
        await self.add_copies(hub, "hub-", {"name": ORIGIN, "external": {"api": "$JS.east.API"}})
        if self.plan.has("far"):
            middle = next(target for target in self.targets if target.name == "hub-mirror")
            far = await self.add_site("far", settings=lambda _: "jetstream { domain: far }", remotes=remote(hub))
            await self.add_copies(far, "far-", {"name": middle.stream, "external": {"api": "$JS.hub.API"}}, middle)

    async def add_region(self, name):
        self.regions = self.regions or [Region(self.origin)]
        region = Region(await self.add_site(name, self.plan.other_nodes if name == "west" else 1))
        self.regions.append(region)
        await self.follow(region.site)
        await region.site.api_until("THEBES.REGION.STATUS", lambda status: status["settled"], "the first copy")
        if self.plan.retention != "workqueue":
            region.group = Group(f"local group in {name}", f"{LOCAL_GROUP}-{name}")
            await region.group.add(region.site)

    async def follow(self, site):
        urls = ",".join(f"nats-leaf://127.0.0.1:{port}" for port in self.origin.leaf_ports)
        await site.command("region", "follow", urls, "--login", "admin", "--secret-file", "-", input=PASSWORD)

    # ---- Readers that are away

    async def send_away(self, names):
        for name in (name for name in names if name not in self.away):
            self.away.add(name)
            await (self.set_flows("pause") if name == "flows" else self.stop(self.site(name)))

    async def bring_back(self, names):
        for name in [name for name in names if name in self.away]:
            self.away.remove(name)
            await (self.set_flows("resume") if name == "flows" else self.start(self.site(name)))

    async def set_flows(self, verb):
        for kind in (kind for kind in FLOWS if self.plan.has(kind)):
            await self.origin.command("flow", verb, kind)

    async def stop(self, site):
        await site.disconnect()
        for node in site.nodes:
            await asyncio.to_thread(node.stop)

    async def start(self, site):
        await site.restart(*(node for node in site.nodes if not node.is_running()))
        await site.ready()

    # ---- Writes

    async def write(self, count):
        """Half of the writes replace one of a few keys, if the stream has keys."""
        writer = self.writer
        while count > 0:
            keys = [writer.rng.choice(writer.keys[:writer.rng.choice((5, len(writer.keys)))]) for _ in range(min(count, writer.rng.randint(1, 6)))]
            writes = writer.draw_step(keys, may_delay=False)
            self.histories[-1] += writes
            await writer.send(self.origin, writes)
            count -= len(writes)

    async def write_and_work(self, count):
        """The workers finish a drawn part, so that a stream that waits for acks often keeps some."""
        worked = self.rng.choice((count, count // 2, count // 2 if self.plan.has("dead-letters") else 0))
        await self.write(worked)
        if worked:
            await self.workers.work(self, self.origin)
        await self.write(count - worked)

    async def write_and_hold(self, count):
        if self.plan.has_late_acks:
            await self.write(count)
            await self.workers.hold(self)
        else:
            await self.write_and_work(count)

    # ---- Comparisons

    async def compare(self, with_workers=False):
        """Waits until each reader that is present has what it is owed."""
        async def attempt():
            content = await content_of(self.origin)
            stored = {self.ledger.writes[number] for number in content[1].values()}
            if strays := [w for w in stored if w.is_lost or content[1].get(w.seq) != w.number]:
                raise Difference("; ".join(summary("writes that the origin has from another history", strays)))
            owed = [w for w in self.histories[-1] if w.seq and (w in stored or self.plan.waits_for_acks)]
            differences = await self.workers.differences(self, self.origin, owed) if with_workers else []
            for target in filter(self.can_advance, self.targets):
                differences += await target.differences(self, owed)
                if isinstance(target, Mirror) and target.has_stopped and not target.middle:
                    differences += summary(f"writes that the origin has removed, although the {target.name} has stopped before them",
                                           (w for w in owed if w not in stored and w not in target.had and target.name not in w.may_miss))
            for region in self.followers:
                differences += await region.differences(self, content) if self.is_present(region.site) else []
            if not differences and content != await content_of(self.origin):
                differences.append("the origin keeps changing without clients")
            if differences:
                raise Retry("; ".join(differences))
        await patiently(attempt)

    def can_advance(self, target):
        is_paused = target.name in FLOWS and "flows" in self.away
        return self.is_present(target.site) and not is_paused and (not target.middle or self.is_present(target.middle.site))

    async def back_up(self):
        if self.plan.has("backup"):
            await self.origin.command("backup", self.directory / "backups")

    async def compare_backup(self):
        """Adds a backup to the earlier ones, and restores it on an empty site."""
        async def attempt():
            content = await content_of(self.origin)
            await self.back_up()
            if content != await content_of(self.origin):
                raise Retry("the origin keeps changing without clients")
            return content
        if self.plan.has("backup"):
            content = await patiently(attempt)
            site = await self.add_site(f"restored{len(self.sites)}", binary=None)
            await site.command("restore", self.directory / "backups", "--station", ORIGIN, "--skip-sequences", 0)
            if differences := list(content_differences(self, "the restored backup", await content_of(site), content)):
                raise Difference("; ".join(differences))
            await site.end()
