# SPDX-License-Identifier: Apache-2.0
"""The faults. Each function gets the run and a victim, begins its fault, and returns a description. Run.heal ends all of them."""
import contextlib


def others(run, victim):
    return [machine for machine in run.machines if machine is not victim]


def kill(run, victim):
    victim.cut_power(0, keep="all")
    return victim.name


def pause(run, victim):
    victim.pause()
    return victim.name


def partition(run, victim):
    run.network.cut(pair for other in others(run, victim) for pair in ((victim.index, other.index), (other.index, victim.index)))
    return victim.name


def one_way(run, victim):
    is_outgoing = run.rng.random() < 0.5
    run.network.cut((victim.index, other.index) if is_outgoing else (other.index, victim.index) for other in others(run, victim))
    return f"{'from' if is_outgoing else 'to'} {victim.name}"


def broken_link(run, victim):
    other = run.rng.choice(others(run, victim))
    run.network.cut([(victim.index, other.index), (other.index, victim.index)])
    return f"{victim.name} and {other.name}"


def packet_loss(run, _):
    percent = run.rng.choice([2, 10, 30])
    run.network.lose(percent)
    return f"{percent} %"


def power_loss(run, victim):
    victim.cut_power(run.rng.getrandbits(32))
    return victim.name


def power_loss_all(run, _):
    for stop in (lambda m: m.pause(), lambda m: m.kill(), lambda m: m.cut_power(run.rng.getrandbits(32))):
        for machine in run.machines:
            stop(machine)
    return "all"


def disk_full(run, _):
    (victim,) = [machine for machine in run.machines if machine.is_tmpfs]
    free = run.rng.choice([0, 0, 64 << 10, 40 << 20])
    victim.fill_disk(free)
    return f"{victim.name}, {free} bytes free"


# Damage to old messages stays unnoticed until they are read. So only one node is damaged until its disk is replaced: else a majority could be damaged.


def damage(run, victim):
    victim = run.damaged = run.damaged or victim
    victim.cut_power(0, keep="all")
    rng = run.fork_rng()
    return f"{victim.name}: " + ", ".join(victim.damage_file(rng) for _ in range(rng.randint(1, 3)))


def live_damage(run, victim):
    victim = run.damaged = run.damaged or victim
    rng = run.fork_rng()
    while True:
        with contextlib.suppress(FileNotFoundError):  # the node has removed the file meanwhile
            return f"{victim.name}: {victim.damage_file(rng)}"


def replaced_disk(run, victim):
    victim, run.damaged = run.damaged or victim, None
    victim.replace_disk()
    return victim.name


FAULTS = {fault.__name__.replace("_", "-"): fault for fault in (
    kill, pause, partition, one_way, broken_link, packet_loss, power_loss, power_loss_all, disk_full, damage, live_damage, replaced_disk)}
DESTRUCTIVE = {"damage", "live-damage", "replaced-disk"}  # begin only when all nodes are ready
SECONDARY = ["kill", "pause", "partition", "one-way", "broken-link", "packet-loss", "power-loss"]  # may join another fault
