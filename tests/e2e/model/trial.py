# SPDX-License-Identifier: Apache-2.0
"""The run of one plan: creates its stations, and compares them with the model whenever the clients rest."""
import asyncio
import contextlib
import json

from model.aggregates import aggregate_differences, aggregate_options, counted_numbers
from model.compare import copy_differences, drained_differences, stream_differences
from model.devices import STATION, STORE, Devices
from model.ledger import Difference, Ledger
from model.load import GROUP, Load, drain
from model.plan import AGGREGATES, COPIES, FLOWS
from model.sites import PASSWORD, Retry, Site, patiently
from model.views import view_of, waiting_of
from model.writer import Writer
from tiering.tier_tools import Bucket

ORIGIN = "orders"
OWNER = "ann"
DAY_NS = 86_400 * 10**9
TIER_LOCAL_BYTES = 64 * 1024
MIRROR_IS_AHEAD = 15421


class Trial:
    def __init__(self, plan, directory):
        self.plan, self.directory = plan, directory
        self.rng = plan.random("operations")
        self.ledger = Ledger()
        self.resources = contextlib.AsyncExitStack()
        self.sites = []
        self.site = None  # where the clients are
        self.writers = {}
        self.devices = Devices(self.ledger) if plan.has("mqtt") else None
        self.copies = plan.copies
        self.owner = OWNER if "right" in plan.operations else "admin"  # of the copies
        self.mirror_may_stop = False
        self.phase = "the set-up"

    @property
    def flows(self):
        return [kind for kind in self.copies if kind in FLOWS]

    async def add_site(self, nodes):
        site = Site(self.directory / f"site{len(self.sites)}")
        self.sites.append(site)
        self.resources.push_async_callback(site.end)
        return await site.start(nodes)

    def load(self):
        return Load(self.site, self.ledger, self.writers.values(), self.devices)

    async def burst(self):
        await asyncio.gather(*(writer.burst(self.site) for writer in self.writers.values()))

    async def add_writers(self):
        """Returns new writers for the partitions that have none."""
        new = {stream: Writer(self.plan, self.ledger, stream) for stream in await self.site.streams(ORIGIN) if stream not in self.writers}
        self.writers |= new
        return new.values()

    # ---- Set-up

    async def set_up(self):
        plan = self.plan
        site = self.site = await self.add_site(plan.nodes)
        if plan.has("tier"):
            await add_tier(site, self.resources)
        if plan.is_station:
            await site.command("station", "add", ORIGIN, *station_options(plan))
        else:
            await site.api(f"STREAM.CREATE.{ORIGIN}", stream_config(plan))
        await site.command("group", "add", ORIGIN, GROUP, "--ack-wait", "500ms", "--retry-delay", "", "--max-deliveries", "0")
        await self.add_writers()
        if self.owner == OWNER:
            targets = ",".join(COPIES.values())
            await site.create("user", "add", OWNER, "--read", f"{ORIGIN},{targets}", "--write", targets, input=PASSWORD)
        for kind in self.copies:
            await self.add_copy(kind)
        await self.copies_attach()
        if self.devices:
            await self.devices.set_up(site)

    async def add_copy(self, kind):
        origin = {"mirror": ["--mirror", ORIGIN], "source": ["--sources", ORIGIN]}.get(kind, [])
        await self.site.command("station", "add", COPIES[kind], "--no-protect", "--max-age", "1d", "--replicas", self.plan.replicas, *origin, user=self.owner)
        if kind in FLOWS:
            await self.add_flow(kind)
        if kind == "source":  # message ids would hide a repeat
            await self.site.command("station", "set", COPIES[kind], "--dedup", "100ms", user=self.owner)

    async def copies_attach(self):
        """A stream that waits for acks keeps nothing for a copy that has not yet created its consumer."""
        for stream in self.writers if self.plan.waits_for_acks else ():
            await self.site.api_until(f"STREAM.INFO.{stream}", lambda info: info["state"]["consumer_count"] > len(self.copies), "a consumer for each copy")

    async def add_flow(self, kind):
        options = aggregate_options(kind) if kind in AGGREGATES else []
        await self.site.create("flow", "add", kind, "--from", ORIGIN, "--to", COPIES[kind], *options, user=self.owner)

    async def flow_info(self, kind):
        return json.loads(await self.site.command("flow", "info", kind, "--json"))

    async def copy_streams(self, kinds=None):
        return [(kind, stream) for kind in self.copies if kind in (kinds or COPIES) for stream in await self.site.streams(COPIES[kind])]

    async def all_streams(self):
        of_devices = [STORE, *await self.site.streams(STATION)] if self.devices else []
        return [*self.writers, *of_devices, *(stream for _, stream in await self.copy_streams()), *(f"flow~{kind}" for kind in self.copies if kind in AGGREGATES)]

    # ---- Copies that lag

    async def fill_copies(self):
        """Gives the mirror and the source a limit that they have reached, so that they lag through an operation."""
        if self.plan.has("full-copy"):
            for _, stream in await self.copy_streams(("mirror", "source")):
                count = (await self.site.api(f"STREAM.INFO.{stream}"))["state"]["messages"]
                await self.site.update(stream, max_msgs=max(count, 1), discard="new")

    async def free_copies(self):
        if self.plan.has("full-copy"):
            for _, stream in await self.copy_streams(("mirror", "source")):
                await self.site.update(stream, max_msgs=-1)

    async def empty_source(self):
        """Removes what the source has collected, as workers do that finish it."""
        if self.plan.has("emptied-source"):
            self.ledger.emptied = {w for w in self.ledger.writes.values() if "source" in w.seen_in}
            for _, stream in await self.copy_streams(("source",)):
                await self.site.api(f"STREAM.PURGE.{stream}")

    # ---- Comparisons

    async def compare_copy_of_site(self, safe, are_streams_apart, may_group_lag=False):
        """Compares a site that has an earlier state of each stream, and continues the model from there. Writes before `safe` must be there.
        With `are_streams_apart` nothing orders the points of a stream and its copies."""
        views = [await view_of(self.site, stream) for stream in self.writers]
        present = {message.number for view in views for message in view.messages}
        for write in self.ledger.recent():
            write.may_repeat.add("flow")
            if are_streams_apart:
                write.may_repeat |= set(COPIES) if write.delay or not write.seq else set()
                is_kept_for_copies = write.number in present or self.plan.has("full-copy")
                write.may_miss |= set(FLOWS) if is_kept_for_copies else set(COPIES)
        for view in views:
            self.ledger.cut(view, safe, may_group_lag)
        if self.devices:
            self.devices.cut(safe)
        self.mirror_may_stop = are_streams_apart
        await self.compare_streams(views)

    async def compare_streams(self, views=None):
        """Compares the written streams, and repeats their newest publishes, which must be duplicates."""
        for view in views or [await view_of(self.site, stream) for stream in self.writers]:
            if differences := list(stream_differences(self.plan, self.ledger, view)):
                raise Difference("; ".join(differences))
            for message in view.messages[-2:]:
                if not (write := self.ledger.writes[message.number]).delay:
                    await self.writers[view.name].repeat_stored(self.site, write)
        await self.compare_devices()

    async def compare_devices(self):
        if self.devices:
            await self.devices.compare(self.site)

    async def settle(self):
        """Completes all writes and all work, waits for the copies, and compares everything."""
        for stream, writer in self.writers.items():
            await writer.repeat_unknown(self.site)
            await waiting_of(self.site, stream)
        await asyncio.gather(*(drain(self.site, self.ledger, stream) for stream in self.writers))
        for flow in self.flows:
            for stream in self.writers:
                await self.site.api_until(f"CONSUMER.INFO.{stream}.flow~{flow}", lambda info: not info["num_pending"] and not info["num_ack_pending"],
                                          "the end of the flow's work")
        await patiently(self.compare_settled)
        await self.compare_devices()
        self.mirror_may_stop = False
        await self.empty_source()
        self.ledger.settled = self.ledger.tick()

    async def compare_settled(self):
        plan, ledger = self.plan, self.ledger
        views = {stream: await view_of(self.site, stream) for stream in self.writers}
        if differences := [text for view in views.values() for text in stream_differences(plan, ledger, view)]:
            raise Difference("; ".join(differences))
        copies = [(kind, await view_of(self.site, stream)) for kind, stream in await self.copy_streams()]
        for kind, view in copies:
            errors = [origin["error"] for origin in view.origins.values() if origin.get("error")]
            if kind == "mirror" and self.mirror_may_stop and any(error.get("err_code") == MIRROR_IS_AHEAD for error in errors):
                await self.site.command("station", "rm", COPIES[kind], "-y")
                self.copies = [other for other in self.copies if other != kind]
                raise Retry("the mirror was ahead of its origin")
            origins = [views[name] for name in views if kind != "mirror" or name in view.origins]
            compare = aggregate_differences if kind in AGGREGATES else copy_differences
            differences += [f"{text} {errors or ''}".strip() for text in compare(plan, ledger, kind, view, origins)]
        if "mirror" in self.copies and sum(kind == "mirror" for kind, _ in copies) < len(views):
            differences.append("the mirror lacks partitions of its origin")
        differences += [text for view in views.values() for text in drained_differences(plan, ledger, view)]
        if differences:
            raise Retry("; ".join(differences))
        for kind, view in copies:
            for number in counted_numbers(view.messages) if kind in AGGREGATES else (message.number for message in view.messages):
                ledger.writes[number].seen_in.add(kind)
        for message in (letter for view in views.values() for letter in view.letters):
            ledger.writes[message.number].has_letter = True


async def add_tier(site, resources):
    bucket = resources.enter_context(Bucket())
    await site.command("tier", "add", "cold", "s3://lake/thebes", "--endpoint", f"http://127.0.0.1:{bucket.port}", "--access-key", "shop",
                       "--secret-file", "-", input=PASSWORD)


def station_options(plan):
    retention = {"age": ["--max-age", "1d"], "messages": ["--max-msgs", plan.limit], "bytes": ["--max-bytes", plan.max_bytes]}
    features = {"batches": ["--batches", "atomic"], "counters": ["--counters"], "tier": ["--tier", "cold", "--local-max-bytes", TIER_LOCAL_BYTES]}
    return ["--no-protect", "--partitions", plan.partitions, "--replicas", plan.replicas, "--dedup", "1h", "--dead-letters", "failed" if plan.has("dead-letters") else "off",
            "--retention", plan.retention, *retention.get(plan.retention, []), *(word for name in features if plan.has(name) for word in features[name])]


def stream_config(plan):
    retention = {"age": {"max_age": DAY_NS}, "messages": {"max_msgs": plan.limit}, "bytes": {"max_bytes": plan.max_bytes}, "ack": {"retention": "interest"},
                 "workqueue": {"retention": "workqueue"}, "key": {"max_msgs_per_subject": 1}}
    metadata = {"thebes.dead_letters": "on", "thebes.dead_letters.expired": "off"} if plan.has("dead-letters") else {}
    metadata |= {"thebes.tier": "cold", "thebes.tier.local_max_bytes": str(TIER_LOCAL_BYTES)} if plan.has("tier") else {}
    return {"name": ORIGIN, "subjects": [f"{ORIGIN}.>"], "num_replicas": plan.replicas, "duplicate_window": DAY_NS // 24, "metadata": metadata,
            "allow_atomic": plan.has("batches"), "allow_msg_counter": plan.has("counters"), **retention[plan.retention]}
