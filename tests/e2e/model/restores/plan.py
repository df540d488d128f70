# SPDX-License-Identifier: Apache-2.0
"""Draws from a seed the readers of a stream, and one or two restores.

    far ── leaf ── hub ── leaf or gateway ── east ── follows ── west, north
    a mirror and   a mirror and              the stream,        regions, with
    a source of    a source                  and its local      local groups
    hub's mirror                             readers
"""
import random
from dataclasses import dataclass, replace

from model.plan import AGGREGATES, FLOWS, RETENTIONS, Plan

LOCAL_READERS = (*FLOWS, "mirror", "source", "dead-letters")
HUB_READERS = ("hub-mirror", "hub-source")
REGIONS = ("west", "north")
ORIGIN_NODE, TARGET_NODE = 0, 1  # of a cluster whose stream has fewer than three replicas
# What goes back first, and how. Consecutive seeds take turns.
FIRST_RESTORES = (("east", "disks"), ("east", "apart"), ("west", "disks"), ("east", "disks"), ("east", "recover"), ("hub", "disks"), ("east", "disks"),
                  ("east", "node"), ("east", "failover"), ("east", "backup"))


@dataclass(frozen=True)
class Restore:
    site: str
    way: str  # the name of a function in disks.py, "failover" or "backup"
    node: int  # whose disk goes back, unless all do; with "newest_last" the one whose disk does not
    copy: str  # "new"; the "same" as in the restore before; or one of the history that the restore before has "abandoned"
    is_stopped_for_copy: bool  # or else the copy is a snapshot under load
    is_killed_under_load: bool  # or else the readers have caught up
    has_purge: bool  # between the copy and the restore
    kept: int  # writes before the copy
    lost: int  # writes between the copy and the restore
    new: int  # writes after the restore
    absences: tuple  # pairs of a site or "flows", and the time: at the "copy", during the "loss" and the restore, or at the "restore"

    def away(self, *times):
        return [name for name, time in self.absences if time in times]

    def __str__(self):
        facts = [f"{self.site} {self.way}" + (f" n{self.node}" if self.way in ("apart", "node", "recover", "newest_last") else ""), f"{self.copy} copy",
                 self.is_stopped_for_copy and "stopped", self.has_purge and "purge", self.is_killed_under_load and "under load",
                 f"{self.kept} kept {self.lost} lost {self.new} new", *(f"{name} away at the {time}" for name, time in self.absences)]
        return ", ".join(filter(None, facts))


@dataclass(frozen=True)
class RestorePlan(Plan):
    restores: tuple
    switch: str | None  # planned switches: "there" after the restores, "back" too, or there and back "before" them

    @property
    def restarts(self):
        """Returns when the origin is restarted more often than it keeps epochs: before the first "copy", during its "loss", or with the "new" writes."""
        rng = self.random("restarts")
        return rng.choice(("copy", "loss", "new")) if self.nodes == self.other_nodes == 1 and rng.random() < 0.15 else None

    @property
    def has_late_acks(self):
        """Returns true if workers hold messages through each restore, and answer them afterwards."""
        return self.random("late acks").random() < 0.5

    @property
    def has_labels(self):
        """Returns true if the operator names each put-back of all disks in jetstream.restored."""
        return self.random("labels").random() < 0.4

    @property
    def is_plain(self):
        """Returns true for a single restore of the origin, without other changes."""
        return len(self.restores) == 1 and self.restores[0].site == "east" and not (self.switch or self.restarts)

    @property
    def late_readers(self):
        """Returns the readers that are added after the copy, with a start sequence. The flow must outlast the restore."""
        first, rng = self.restores[0], self.random("late readers")
        if not self.is_plain or self.waits_for_acks or first.way == "failover":
            return []
        has_hub = bool(self.features & set(HUB_READERS)) and "hub" not in first.away("copy", "loss")
        keeps_flow = first.way == "backup" or (first.way in ("apart", "node") and first.node == ORIGIN_NODE)
        return [name for name, is_possible in (("late-source", has_hub), ("late-flow", keeps_flow)) if is_possible and rng.random() < 0.7]

    @property
    def has_late_stream(self):
        """Returns true if a second stream is created after the copy. A restored or recovered catalogue lacks it, and the regions must keep it."""
        first = self.restores[0]
        return self.is_plain and self.has("west") and first.way in ("disks", "recover", "newest_last") and self.random("late stream").random() < 0.7

    @property
    def may_lack_proof(self):
        """Returns true if a region may have no epoch and no message in common with its origin. It then takes more for lost than is."""
        return bool(self.restarts) and self.retention != "age"

    @property
    def is_spread(self):
        """Returns true if the targets of the local readers are on another node than the stream."""
        return self.nodes > self.replicas

    def __str__(self):
        facts = [*(f"[{restore}]" for restore in self.restores), f"nodes {self.nodes}, replicas {self.replicas}", self.other_nodes > 1 and "west is a cluster",
                 f"retention {self.retention}", self.switch and f"switch {self.switch}",
                 self.restarts and f"many restarts at the {self.restarts}", self.has_labels and "labels", self.has_late_acks and "late acks",
                 *self.late_readers,
                 self.has_late_stream and "late stream", " ".join(sorted(self.features))]
        return "; ".join(filter(None, facts))


def draw(seed):
    rng = random.Random(repr((seed, "restores")))
    site, way = FIRST_RESTORES[seed % len(FIRST_RESTORES)]
    nodes = 3 if way in ("apart", "node", "recover") or rng.random() < 0.12 else 1
    if (site, way) == ("east", "disks") and random.Random(repr((seed, "newest last"))).random() < 0.25:
        nodes, way = 3, "newest_last"
    replicas = 1 if way in ("apart", "node") else rng.choice((2, 2, 3)) if way == "recover" else nodes
    retention = rng.choice(RETENTIONS)
    features = draw_features(rng, site, way, retention, is_spread=nodes > replicas)
    restores = [draw_restore(rng, features, site, way, "new", is_spread=nodes > replicas)]
    if rng.random() < 0.45:
        restores.append(draw_second_restore(rng, features, restores[0], is_spread=nodes > replicas))
    switch = draw_switch(rng, features)
    rng.random()  # the seeds that tests name depend on the number of draws
    last = restores[-1]
    if switch in ("there", "back") and last.site == "east" and last.way != "failover" and not last.absences:  # west has had no time to notice
        restores[-1] = replace(last, absences=(("west", "restore"),))
    # A purge or a limit deletes objects that the copy of the disks still lists, and readers wait for those.
    has_tier = retention == "age" and not any(each.has_purge or each.way in ("failover", "backup") for each in restores) and rng.random() < 0.4
    return RestorePlan(seed=seed, operations=tuple(f"{each.site}-{each.way}" for each in restores), nodes=nodes, replicas=replicas,
                       other_nodes=3 if "west" in features and nodes == 1 and rng.random() < 0.12 else 1, is_station=False, partitions=1,
                       retention=retention, limit=rng.choice((25, 100)), size=6000 if has_tier else rng.choice((60, 60, 1500)),
                       features=features | {"tier"} if has_tier else features, restores=tuple(restores), switch=switch)


def draw_features(rng, site, way, retention, is_spread):
    odds = dict.fromkeys(LOCAL_READERS, 0.55 if is_spread else 0.08) | dict.fromkeys((*HUB_READERS, "west"), 0.25 if is_spread else 0.55)
    odds |= {"far": 0.4, "north": 0.4, "gateway": 0.25, "backup": 0.35, "batches": 0.25}
    features = {feature for feature, chance in odds.items() if rng.random() < chance}
    features |= {"west": {"west"}, "hub": {"hub-mirror", "far"}}.get(site, set())
    if way == "failover":  # the other readers would stay with the lost region
        features = features & {"backup", "batches"} | set(REGIONS)
    if way == "backup":  # a region removes its copy with the stream
        features = features - {"west"} | {rng.choice(LOCAL_READERS), rng.choice(LOCAL_READERS)}
    if retention == "workqueue":
        features -= set(FLOWS)  # their groups would overlap with the workers
    if not features & {*LOCAL_READERS, *HUB_READERS, "west"}:
        features.add("source" if is_spread else "hub-source")
    needs = {"far": {"hub-mirror"}, "north": {"west"}, "gateway": set(HUB_READERS)}
    return frozenset(feature for feature in features if feature not in needs or features & needs[feature])


def draw_restore(rng, features, site, way, copy, is_spread, node=None):
    if node is None:
        node = rng.randrange(3) if not is_spread else ORIGIN_NODE if way == "recover" else rng.choice((ORIGIN_NODE,) * 4 + (TARGET_NODE, 2))
    has_purge = site == "east" and way != "failover" and rng.random() < 0.2
    lost = 0 if has_purge and rng.random() < 0.5 else rng.randint(1, 50)
    new = rng.choice((rng.randint(1, max(lost - 1, 1)), max(lost, 1), lost + rng.randint(1, 30), lost + rng.randint(1, 30)))
    readers = {"flows": FLOWS, "hub": HUB_READERS, "far": ("far",), "west": ("west",), "north": ("north",)}
    may_be_away = [name for name, kinds in readers.items() if features & set(kinds) and (way != "failover" or name == "north")]
    absences = tuple((name, rng.choice(("copy", "loss", "restore", "restore"))) for name in may_be_away if rng.random() < 0.5)
    is_stopped_for_copy, is_killed_under_load = rng.random() < 0.3, rng.random() < 0.3
    if (lost, new, copy, is_killed_under_load) == (0, 1, "new", False):
        new = 0  # so no sequence shows that the purge is undone
    return Restore(site=site, way=way, node=node, copy=copy, is_stopped_for_copy=is_stopped_for_copy, is_killed_under_load=is_killed_under_load,
                   has_purge=has_purge, kept=rng.choice((0, 1, rng.randint(2, 40), rng.randint(2, 40))), lost=lost, new=new, absences=absences)


def draw_second_restore(rng, features, first, is_spread):
    if first.way == "failover":
        return draw_restore(rng, features - {"west"}, "west", "disks", "new", is_spread)  # the new origin, which is never away
    if rng.random() < 0.65:
        copy = rng.choice(("new", "same", "abandoned"))
        return draw_restore(rng, features, first.site, first.way, "new" if first.way == "newest_last" else copy, is_spread, first.node)
    sites = ["east", *features & {"west"}, *(["hub"] if features & set(HUB_READERS) else [])]
    return draw_restore(rng, features, rng.choice(sites), "disks", "new", is_spread)


def draw_switch(rng, features):
    """A flow may repeat its outputs after a switch, and the hub stays connected to the first region."""
    switch = rng.choice((None, None, "there", "there", "back", "before"))
    if "west" not in features or features & {"flow", *AGGREGATES, "dead-letters"}:
        return None
    return "back" if switch == "there" and features & set(HUB_READERS) else switch
