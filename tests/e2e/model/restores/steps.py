# SPDX-License-Identifier: Apache-2.0
"""The steps of a plan: copies, losses, restores and switches of regions, each with its effect on the model."""
import asyncio
import json
from dataclasses import dataclass
from pathlib import Path

from model.changes import streams_reach_tier
from model.ledger import Difference
from model.plan import FLOWS
from model.restores.disks import WAYS, snapshot
from model.restores.latecomers import add_late_readers, add_late_stream, late_stream_is_kept
from model.restores.plan import ORIGIN_NODE, TARGET_NODE
from model.restores.readers import content_differences, content_of
from model.restores.targets import Aggregate, DeadLetters, Flow, Mirror, doctor_finds, writes_in
from model.sites import Retry, patiently
from model.trial import ORIGIN, TIER_LOCAL_BYTES

RESTARTS = 18  # more than the epochs that a stream keeps


@dataclass
class Copy:
    directory: Path
    stores: dict  # by node
    history: list  # of the origin, with later writes
    began: int
    ended: int
    finished: dict  # by each group
    begun: list  # the targets that are known to have messages


async def run_plan(trial):
    plan, copies = trial.plan, {}
    await trial.set_up()
    if plan.switch == "before":
        await trial.write_and_work(10)
        await switch_regions(trial)
    for restore in plan.restores:
        is_last = restore is plan.restores[-1]
        trial.phase = f"the time before restore {plan.restores.index(restore) + 1}"
        copy = await keep(trial, restore, copies.get(restore.copy))
        await lose(trial, restore)
        copies = {"same": copy}
        if not is_last and plan.restores[-1].copy == "abandoned":
            copies["abandoned"] = await take_copy(trial, restore)
            await trial.compare()  # after the writes during the copy
        trial.phase = f"the time after restore {plan.restores.index(restore) + 1}"
        await go_back(trial, restore, copy)
        await go_on(trial, restore)
        if is_last and plan.switch in ("there", "back"):
            await switch_regions(trial)
        await trial.compare()
        if len(plan.restores) == 1 and restore.way != "backup" and not (plan.switch or plan.restarts):
            await losses_are_reported(trial)
        await late_stream_is_kept(trial)
        await trial.compare_backup()
    trial.phase += ", at the end"
    await trial.write(3)  # behind any repeats
    await trial.compare(with_workers=True)
    for target in trial.targets:
        if isinstance(target, Mirror) and target.has_stopped:
            await doctor_finds(target.site, "source_stopped", lambda finding, name=target.stream: finding["stream"] == name, f"the stopped {target.name}")


async def keep(trial, restore, copy):
    """Writes, and returns a new copy unless there is one."""
    await trial.send_away(restore.away("copy"))
    await restart_often(trial, restore, "copy")
    await trial.write_and_work(restore.kept)
    if restore.is_stopped_for_copy or trial.plan.random("rest", restore).random() < 0.5:
        await trial.compare()
    await trial.back_up()
    copy = copy or await take_copy(trial, restore)
    await trial.bring_back(restore.away("copy"))
    return copy


async def restart_often(trial, restore, time):
    for _ in range(RESTARTS if trial.plan.restarts == time and restore is trial.plan.restores[0] else 0):
        await trial.stop(trial.origin)
        await trial.start(trial.origin)
        await trial.write(1)


async def take_copy(trial, restore):
    site, began = trial.site(restore.site), trial.ledger.tick()
    groups = [trial.workers, *(region.group for region in trial.regions if region.group)]
    one, directory = site.nodes[restore.node:restore.node + 1], trial.directory / f"copy{began}"
    nodes = {"disks": site.nodes, "newest_last": [node for node in site.nodes if node not in one]}.get(restore.way, one)
    copy = Copy(directory, {}, trial.histories[-1], began, began, {group: set(group.finished) for group in groups},
                [target for target in trial.targets if target.had])
    if restore.way == "failover":
        await trial.compare()
        await asyncio.gather(trial.write(6), trial.send_away(["west"]))
    elif restore.way == "backup":
        await asyncio.gather(trial.write(6 if restore.lost else 0), site.command("backup", directory))
    elif not trial.is_present(site):
        copy.stores = snapshot(nodes, directory)
    elif restore.is_stopped_for_copy:
        await trial.stop(site)
        copy.stores = snapshot(nodes, directory)
        await trial.start(site)
    else:
        _, copy.stores = await asyncio.gather(trial.write(6 if restore.lost else 0), asyncio.to_thread(snapshot, nodes, directory))
    copy.ended = trial.ledger.tick()
    return copy


async def lose(trial, restore):
    """Makes the changes that the copy lacks."""
    await trial.send_away(restore.away("loss"))
    await trial.write_and_work(restore.lost // 2)
    if restore.lost:
        await restart_often(trial, restore, "loss")
    if restore.has_purge:
        await trial.compare()
        await purge(trial)
        excuse(trial, [*trial.targets, trial.workers, *(region.group for region in trial.regions if region.group)])
    if restore.way == "newest_last":
        await elect(trial, "loss")
    await trial.write_and_hold(restore.lost - restore.lost // 2)
    await add_late_readers(trial)
    await trial.compare()
    await add_late_stream(trial)
    await trial.back_up()
    if trial.plan.has("tier"):
        await streams_reach_tier(trial.origin, [ORIGIN], 2 * TIER_LOCAL_BYTES // trial.plan.size)
    if restore.way == "failover":
        trial.regions[0].had = set(await writes_in(trial, trial.origin, ORIGIN))


async def elect(trial, time, last=None):
    """Changes the stream's leader up to three times, and then to the node `last`."""
    site, rng = trial.origin, trial.plan.random("elections", time)
    running = [index for index, node in enumerate(site.nodes) if node.is_running()]
    for index in [*rng.choices(running, k=rng.randint(0, 3)), *([] if last is None else [last])]:
        async def attempt(name=f"n{index}"):
            if (await site.api(f"STREAM.INFO.{ORIGIN}"))["cluster"].get("leader") != name:
                await site.request(f"$JS.API.STREAM.LEADER.STEPDOWN.{ORIGIN}", json.dumps({"placement": {"preferred": name}}).encode())
                raise Retry(f"{name} does not become the leader")
        await patiently(attempt)


async def purge(trial):
    """Removes all messages, all but the last two, or one in the middle."""
    kind, seqs = trial.plan.random("purge").choice(("all", "older", "one")), list((await content_of(trial.origin))[1])
    if kind == "one" and seqs and not trial.plan.waits_for_acks:
        await trial.origin.api(f"STREAM.MSG.DELETE.{ORIGIN}", {"seq": seqs[len(seqs) // 2], "no_erase": True})
    else:
        await trial.origin.api(f"STREAM.PURGE.{ORIGIN}", {"keep": 2} if kind == "older" else None)


def excuse(trial, readers):
    """These readers may lack the writes up to now."""
    for write in trial.ledger.writes.values():
        write.may_miss |= {reader.name for reader in readers}


async def go_back(trial, restore, copy):
    site = trial.site(restore.site)
    await trial.send_away(restore.away("restore"))
    if restore.is_killed_under_load:
        await trial.write(6)
        writing = asyncio.create_task(trial.write(6))
        await asyncio.sleep(trial.rng.random() / 200)
    for node in site.nodes if restore.way in ("disks", "apart", "newest_last", "failover") else copy.stores:
        node.end()
    while restore.is_killed_under_load and writing.cancel():  # nats-py may swallow a cancellation
        await asyncio.wait([writing], timeout=0.05)
    await site.disconnect()

    if restore.way == "failover":
        await fail_over(trial)
    elif restore.way == "backup":
        await restore_backup(trial, copy)
    else:
        await WAYS[restore.way](site, copy.stores, trial.plan)
        if trial.is_present(site) and restore.way != "newest_last":
            await trial.start(site)
    is_partial = restore.way != "disks" and trial.plan.is_spread
    has_origin = restore.way == "failover" or (site is trial.origin and (not is_partial or restore.node == ORIGIN_NODE))
    if has_origin:
        await cut_history(trial, restore, copy)
    else:
        await trial.writer.repeat_unknown(trial.origin)
    await trial.set_flows("pause" if "flows" in trial.away else "resume")  # the catalogue may have gone back
    has_targets = restore.way != "backup" and (not is_partial or restore.node == TARGET_NODE)
    rewind_groups(trial, restore, copy, has_origin)
    rewind_targets(trial, restore, copy, [target for target in trial.targets if target.site is site and has_targets])


async def fail_over(trial):
    """West has been away since the copy, and becomes the origin. The other regions follow it once they are back."""
    trial.away.add("east")
    await trial.bring_back(["west"])
    trial.origin = trial.site("west")
    await trial.origin.command("region", "promote", "--force")
    if "north" not in trial.away:
        await trial.follow(trial.site("north"))


async def restore_backup(trial, copy):
    """A flow continues from the saved position once that is accepted, and a mirror may stop."""
    await trial.origin.command("station", "rm", ORIGIN, "-y")
    await trial.origin.command("restore", copy.directory, "--station", ORIGIN, "--skip-sequences", 0)
    for flow in (target for target in trial.targets if isinstance(target, Flow)):
        await trial.origin.command("flow", "resume", flow.name, "--accept-loss")
    for write in trial.ledger.writes.values():
        write.may_repeat |= {*FLOWS, "late-flow"}
    trial.was_recreated = True


async def cut_history(trial, restore, copy):
    state = (await trial.origin.api(f"STREAM.INFO.{ORIGIN}"))["state"]
    last_seq = next((first - 1 for first, last in state.get("skipped", []) if last == state["last_seq"]), state["last_seq"])
    sent = [w for w in copy.history if w.seq and (w.sent < copy.ended or restore.way == "failover")]
    history = [w for w in sent if w.seq <= last_seq]
    if restore.way not in ("recover", "failover") and (lacking := [w for w in sent if w.seq > last_seq and w.stored < copy.began]):
        raise Difference(f"the restored stream ends at sequence {last_seq}, and lacks {lacking[0]}, which was acknowledged before the copy")
    trial.revived |= {w for w in history if w.is_lost}
    kept = set(history)
    for write in trial.ledger.writes.values():
        write.is_lost = write not in kept
    trial.histories.append(history)


def rewind_groups(trial, restore, copy, has_origin):
    if has_origin:  # a replica or a region may lag
        trial.workers.finished = set() if restore.way in ("recover", "failover") else set(copy.finished[trial.workers])
    trial.workers.refused.clear()
    for region in trial.followers:
        if region.site is trial.site(restore.site) and restore.way != "failover":
            region.had, region.must_save = set(), set()
            if region.group:
                region.group.finished = set(copy.finished[region.group])
        elif not restore.is_killed_under_load or trial.plan.retention == "age":  # or else the last writes may have removed some
            region.must_save |= {w for w in region.had if w.is_lost}
        if region.group and trial.plan.retention != "age":  # it has missed those that the lost history removed
            excuse(trial, [region.group])
        for write in trial.ledger.writes.values() if region.group and trial.plan.may_lack_proof else ():
            write.may_repeat.add(region.group.name)


def rewind_targets(trial, restore, copy, restored):
    """Allows what the manual allows for the writes before a restore."""
    plan, writes = trial.plan, trial.ledger.writes.values()
    has_removed = plan.retention != "age" and not plan.waits_for_acks  # messages that a reader has not got, and that return now
    may_have_missed = has_removed or any(each.has_purge for each in plan.restores)
    for target in trial.targets:
        if target in restored:
            target.had.clear()
        has_gone_back = target in restored or target.middle in restored
        is_refilled = not isinstance(target, Flow) and not plan.waits_for_acks
        if has_removed or isinstance(target, Aggregate) or (has_gone_back and not is_refilled):  # the inbox of an aggregate may be on any node
            excuse(trial, [target])
        begins_again = target not in copy.begun or may_have_missed
        for write in writes if isinstance(target, DeadLetters) or target.name == "late-flow" or (target.name == "flow" and begins_again) else ():
            write.may_repeat.add(target.name)
        for write in trial.revived:
            write.may_miss.add(target.name)


async def go_on(trial, restore):
    """Writes the new messages, and brings all readers back."""
    site = trial.origin if restore.way == "failover" else trial.site(restore.site)
    if trial.rng.random() < 0.3:
        await trial.back_up()
    if trial.workers.held:
        await trial.write(restore.new)
        await trial.workers.answer_late(trial)
    else:
        await trial.write_and_work(restore.new)
    if restore.way == "newest_last":
        await elect(trial, "new")
        await trial.start(site)
        await elect(trial, "return", last=restore.node)  # the comparisons then read its replica
    await restart_often(trial, restore, "new")
    returning = sorted(trial.away)
    await trial.bring_back(returning)
    for name in returning if restore.way == "failover" else ():
        await trial.follow(trial.site(name))


async def losses_are_reported(trial):
    """The doctor counts at least the lost messages that a reader in another site had."""
    if trial.plan.restores[0].way == "failover" and not set(trial.histories[0]) & set(trial.histories[-1]):
        return  # a promoted copy without any message is taken for a new stream
    readers = [(target.site, target.had) for target in trial.targets if target.site is not trial.origin and not target.middle]
    for site, had in [*readers, *((region.site, region.must_save) for region in trial.followers)]:
        if count := sum(write.is_lost for write in had):
            await doctor_finds(site, "stream_went_back", lambda finding, count=count: finding["details"]["lost"] >= count, f"the loss of {count} messages")


async def switch_regions(trial):
    """In half of the runs the third region keeps the address of the first, if the switch is taken back."""
    trial.phase += ", with a planned switch"
    first, second = trial.origin, trial.site("west" if trial.origin is trial.site("east") else "east")
    is_third_moved = trial.plan.has("north") and (trial.plan.switch == "there" or trial.rng.random() < 0.5)
    for old, new in [(first, second), (second, first)][:1 if trial.plan.switch == "there" else 2]:
        await new.command("region", "promote", "--planned")
        trial.origin = new
        for target in (target for target in trial.targets if target.site is old):
            target.site = new
        content, wanted = await content_of(new), await content_of(old)
        if trial.plan.waits_for_acks:  # the readers go on at once, and the later comparison shows that they have got the removed ones
            wanted = wanted[0], {seq: number for seq, number in wanted[1].items() if seq in content[1] or not trial.targets}
        if differences := list(content_differences(trial, f"the promoted region {new.directory.name}", content, wanted)):
            raise Difference("; ".join(differences))
        for site in (old, trial.site("north")) if is_third_moved else (old,):
            await trial.follow(site)
        await trial.write_and_work(trial.rng.choice((0, 5, 15)))
