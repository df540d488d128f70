# SPDX-License-Identifier: Apache-2.0
"""Compares batches of scenarios, and reports a difference with the fewest steps that still show one."""
import itertools
import resource
import shutil

from scenarios.brokers import Mosquitto, Thebes
from scenarios.draw import Scenario
from scenarios.play import MosquittoPlayer, ThebesPlayer
from support.harness import START_SECONDS

BATCH_SIZE = 250
ATTEMPTS_MAX = 3
SHRINK_PATIENCE_SECONDS = 5  # decides only how short the report is
SHRINK_ROUNDS = 4


class Search:
    """`settings` are added to the map `mqtt` of Thebes."""

    def __init__(self, directory, settings=""):
        self.directory, self.settings, self.numbers = directory, settings, itertools.count()
        limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))  # a batch has over 1,024 sockets

    def new_directory(self, name):
        return self.directory / f"{next(self.numbers)}-{name}"

    async def record(self, scenarios):
        broker = Mosquitto(self.new_directory("mosquitto"), START_SECONDS)
        players = [MosquittoPlayer(scenario, broker, number) for number, scenario in enumerate(scenarios)]
        await broker.play(players)
        for player in players:
            assert not player.difference, f"on Mosquitto, {report(player)}"
        return players

    async def compare(self, references, setup, patience=START_SECONDS):
        """Returns the players that have found a difference. The logs and stores stay if there is one.

        An overloaded machine can cause an election, which may lose messages with QoS 0. Such a run is repeated."""
        for _ in range(ATTEMPTS_MAX):
            broker = Thebes(self.new_directory(setup), patience, setup, self.settings)
            players = [ThebesPlayer(reference, broker, number) for number, reference in enumerate(references)]
            await broker.play(players)
            failed = [player for player in players if player.difference]
            if not failed or not broker.has_unplanned_election:
                break
        if not failed:
            shutil.rmtree(broker.directory)
        return failed

    async def try_slots(self, seed, choices, setup):
        references = await self.record([Scenario(seed, slots) for slots in choices])
        return await self.compare(references, setup, SHRINK_PATIENCE_SECONDS)

    async def shrink(self, player, setup):
        """Each round finds the slots that can be left out alone, and then leaves out as many of them as possible."""
        seed = player.scenario.seed
        for _ in range(SHRINK_ROUNDS):
            slots = set(player.scenario.slots)
            failed = await self.try_slots(seed, [slots - {slot} for slot in sorted(slots, reverse=True)], setup)
            spare = [(slots - set(each.scenario.slots)).pop() for each in failed]
            if len(spare) > 1:
                failed += await self.try_slots(seed, [slots - set(spare[:count]) for count in range(2, len(spare) + 1)], setup)
            if not failed:
                break
            player = min(failed, key=lambda each: len(each.scenario.slots))
        return player


def report(player):
    scenario = player.scenario
    steps = scenario.steps[:player.step_count]
    traits = [f"{device.name} connects with {device.limits}" for device in scenario.devices.values()
              if device.limits and any(step.device == device.name for step in steps)]
    if any(step.action == "join" for step in steps):
        group = scenario.group
        traits.append(f"members of version {group.version} share {group.filter!r} with options={group.options}, id={group.id}, session={group.session}")
    lines = [*traits, *(f"{number:2}. {step}" for number, step in enumerate(steps, 1)), "In the last step:", *player.difference.splitlines()]
    return f"seed {scenario.seed}:\n" + "\n".join(f"  {line}" for line in lines)
