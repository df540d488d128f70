# SPDX-License-Identifier: Apache-2.0
"""Runs scenarios on Thebes and on nats-server, step by step, until a step's observations differ."""
import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass

from parity.core_steps import Step
from parity.deployment import Deployment
from parity.scenario import Scenario
from parity.side import Side
from parity.stream_steps import delete_stream
from parity.verdict import differences
from support.harness import ANSWER_SECONDS, Server


class Inconclusive(Exception):
    """The scenario has no expected result from this step on."""


@dataclass
class Finding:
    scenario: Scenario
    step_count: int
    differences: list[str]

    def __str__(self) -> str:
        seed = self.scenario.seed
        return "\n".join([f"seed {seed}:", self.scenario.text(self.step_count), "The last step differs:",
                          *self.differences, f"To repeat it: THEBES_PARITY_SEEDS={seed}-{seed}"])


async def step_differences(step: Step, sides: list[Side]) -> list[str]:
    started = time.monotonic()
    while True:
        is_last = not step.is_read or time.monotonic() > started + ANSWER_SECONDS
        ours, theirs = await asyncio.gather(*(step.run(side) for side in sides), return_exceptions=True)
        if isinstance(theirs, TimeoutError):
            raise Inconclusive(f"nats-server is stuck in {step}: {theirs}")
        if isinstance(theirs, BaseException):
            raise theirs
        if isinstance(ours, BaseException):
            return [f"Thebes fails: {ours!r}"]

        found = list(differences(ours, theirs))
        if is_last or not found:
            return found
        await asyncio.sleep(max(0.005, (time.monotonic() - started) / 2))


async def run_scenario(scenario: Scenario, deployments: list[Deployment]) -> Finding | None:
    sides = [Side(deployment, scenario.seed, scenario.logins) for deployment in deployments]
    try:
        await asyncio.gather(*(side.open() for side in sides))
        for count, step in enumerate(scenario.steps, 1):
            if found := await step_differences(step, sides):
                if any([await side.had_unplanned_election() for side in sides]):
                    raise Inconclusive(f"an election has disturbed {step}")
                return Finding(scenario, count, found)
        await asyncio.gather(*(delete_streams(side) for side in sides))
        return None
    finally:
        for side in sides:
            side.close()


async def delete_streams(side: Side) -> None:
    for name in list(side.streams):
        await delete_stream(side, name)


def deploy(make_server: Callable[..., Server], scenarios: list[Scenario], bug: str = "") -> list[Deployment]:
    """Starts both servers for scenarios that have the same link. `bug` is planted in Thebes."""
    [link] = {scenario.link for scenario in scenarios}
    sharings = {scenario.seed: scenario.sharing for scenario in scenarios}
    return [Deployment(make_server, "thebes", link, sharings, bug), Deployment(make_server, "nats", link, sharings)]
