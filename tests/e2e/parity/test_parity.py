# SPDX-License-Identifier: Apache-2.0
"""Random scenarios on clusters of Thebes and of nats-server, whose clients must observe the same.

THEBES_PARITY_SEEDS=FIRST-LAST selects other seeds."""
import itertools
import os

import pytest

from parity.comparison import Inconclusive, deploy, run_scenario
from parity.deployment import LINKS
from parity.scenario import Scenario
from parity.verdict import Share

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

FIRST, LAST = map(int, os.environ.get("THEBES_PARITY_SEEDS", "0-5").split("-"))
SEEDS_FOR_A_DEPLOYMENT = 10
BATCHES = [batch for offset in range(len(LINKS))
           for batch in itertools.batched(range(FIRST + offset, LAST + 1, len(LINKS)), SEEDS_FOR_A_DEPLOYMENT,
                                          strict=False)]


@pytest.mark.parametrize("seeds", BATCHES, ids=lambda seeds: f"{LINKS[seeds[0] % len(LINKS)]}-{seeds[0]}")
async def test_clients_observe_the_same_as_on_nats_server(make_server, seeds):
    scenarios = [Scenario(seed) for seed in seeds]
    deployments, inconclusive = deploy(make_server, scenarios), []
    for scenario in scenarios:
        print(f"seed {scenario.seed}: {len(scenario.steps)} steps")
        try:
            finding = await run_scenario(scenario, deployments)
        except Inconclusive as reason:
            print(f"seed {scenario.seed} is inconclusive: {reason}")
            inconclusive.append(scenario.seed)
            continue
        if finding:
            pytest.fail(str(finding), pytrace=False)

    # An overloaded machine spoils a few scenarios. If it is most of them, the generator has a bug.
    assert len(inconclusive) <= max(2, len(scenarios) // 2), f"inconclusive seeds: {inconclusive}"
    if len(inconclusive) == len(scenarios):
        pytest.skip(f"the machine is overloaded: the seeds {inconclusive} are inconclusive")


@pytest.mark.bulk
@pytest.mark.parametrize("bug, symptom", [("bug_queue_prefers_local", "/shares/"),
                                          ("bug_queue_not_redirected", "/leaving")])
async def test_a_planted_bug_of_queue_groups_is_found(make_server, bug, symptom):
    scenarios = [Scenario(seed) for seed in range(0, SEEDS_FOR_A_DEPLOYMENT * len(LINKS), len(LINKS))]
    deployments = deploy(make_server, scenarios, bug)
    for scenario in scenarios:
        try:
            finding = await run_scenario(scenario, deployments)
        except Inconclusive:
            continue
        if finding:
            print(finding)
            assert any(symptom in difference for difference in finding.differences), str(finding)
            return
    pytest.fail(f"no scenario has found {bug}")


def test_shares_may_differ_by_chance_but_not_by_a_starved_member():
    assert Share(160).fits(Share(240)) and Share(0).fits(Share(0))
    assert not Share(0).fits(Share(80)) and not Share(400).fits(Share(200))
