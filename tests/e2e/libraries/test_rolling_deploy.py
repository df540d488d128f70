# SPDX-License-Identifier: Apache-2.0
"""Jobs run through a rolling deploy of the libraries' workers, and a rolling restart of three nodes."""
import os
import random
import time
from collections import Counter

import pytest

from libraries.installed import LANGUAGES
from libraries.test_queue_libraries import USERS
from support.cli_run import good, lines, thebes
from support.harness import until
from support.replicas import Nodes

IS_FULL = "THEBES_TEST_FULL" in os.environ
JOB_COUNT, LONGEST_S, OPTIONS = (2000, 90, {}) if IS_FULL else (200, 5, {"drain_timeout": 1.5})
KINDS = [("python", {"threads": True}), ("python", {}), ("javascript", {}), ("javascript", {})]

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream,
              pytest.mark.xdist_group("rolling_deploy" if IS_FULL else "libraries")]


def test_each_job_completes_once(make_server, start):
    began, nodes, draw = time.monotonic(), Nodes(make_server, config=USERS).start(), random.Random(96)

    def admin(*words):
        return thebes(*words, "--server", nodes[0].url("admin", "secret"))

    def start_worker(index):
        language, options = KINDS[index]
        url = nodes[index % 3].url("worker", "secret")  # it must discover the other nodes
        return start(language, "work", servers=url, concurrency=JOB_COUNT // 5, **options, **OPTIONS)

    def add_jobs(fifth):
        for name in range(fifth * JOB_COUNT // 5, (fifth + 1) * JOB_COUNT // 5):
            seconds = (0.1, LONGEST_S)[name] if name < 2 else draw.uniform(0.1, LONGEST_S)
            producers[name % 2].send("add", {"name": name, "seconds": seconds})

    def events(kind):
        return [event for worker in workers for event in worker.events(kind)]

    good(admin("queue", "add", "jobs", "--replicas", 3, "--partitions", 3))
    producers = [start(language, "call", servers=nodes[index].url("producer", "secret"), timeout=100)
                 for index, language in enumerate(LANGUAGES)]
    workers = [start_worker(index) for index in range(len(KINDS))]
    add_jobs(0)
    for application in producers:
        application.results()
    for worker in workers:
        worker.awaits("ready")
    until(lambda: len(events("start")) >= JOB_COUNT // 5, "running jobs")

    # Each step replaces a worker. Meanwhile jobs are added, and a node restarts.
    for index in range(len(KINDS)):
        workers.append(start_worker(index))
        workers[-1].awaits("ready")
        workers[index].terminate()
        add_jobs(index + 1)
        if index < 3:
            assert nodes[index].stop() == 0
            nodes[index].start()
            nodes.ready()
        assert workers[index].exit_code() == 0

    added = [result for producer in producers for result in producer.results(seconds=200)]
    assert len({result.get("ref") for result in added}) == JOB_COUNT, [r for r in added if "ref" not in r]
    until(lambda: len({event["name"] for event in events("done")}) == JOB_COUNT, "all jobs", LONGEST_S + 120, pause=0.2)
    until(lambda: not lines(admin("job", "ls", "jobs", "--json")), "an empty queue")
    assert [worker.exit_code() for worker in [worker.terminate() for worker in workers[4:]]] == [0] * 4

    completions = Counter(event["name"] for event in events("done"))
    cancellations = Counter(event["reason"] for event in events("cancelled"))
    attempts = Counter(event["attempt"] for event in events("done"))
    print(f"{JOB_COUNT} jobs of 0.1 to {LONGEST_S} s in {time.monotonic() - began:.0f} s:",
          f"{len(events('start'))} starts, {completions.total()} completions,",
          f"cancelled {dict(cancellations)}, completed in attempt {dict(attempts)}")
    assert completions == Counter(range(JOB_COUNT))
    assert set(cancellations) <= {"shutdown"}
