# SPDX-License-Identifier: Apache-2.0
"""taskiq, FastStream and Watermill on a queue by its name, with the samples of docs/use/frameworks.md."""
import contextlib
import os
import re
import signal
import subprocess
import textwrap
from collections import Counter

import pytest

from support.cli_run import environment, good, lines, thebes
from support.harness import BUILD, ROOT, until
from support.replicas import Nodes
from support.sample_workers import block, edited
from support.web_client import Web

PAGE = ROOT / "docs/use/frameworks.md"
VENV = BUILD / "frameworks-venv/bin"
WATERMILL = BUILD / "watermill-worker"
WAIT_SECONDS = 120
ATTEMPTS = 3
CONFIG = """web { listen: "127.0.0.1:-1" }
authorization { users: [{ user: admin, password: p },
    { user: worker, password: p, permissions { read_stations: jobs } },
    { user: producer, password: p, permissions { read_stations: jobs, write_stations: jobs } }] }"""
WORK = (r"print\(image\)", 'print("ran", image, flush=True); assert not image.startswith("fail")')
PRODUCER = """import asyncio, sys, tasks
async def main():
    await tasks.broker.{start}()
    for text in sys.argv[1:]:
        await tasks.{send}
asyncio.run(main())"""

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.other_client]


class Framework:
    """Runs a framework's producer and worker. `setup` is Watermill's $SETUP, or edits of a sample in Python."""

    def __init__(self, name, folder, setup):
        self.name, self.folder, self.setup, self.log = name, folder, setup, folder / "worker.log"
        self.worker, self.producer = {
            "taskiq": ([VENV / "taskiq", "worker", "tasks:broker", "--workers", "1", "--max-fails", "1"],
                       [VENV / "python", "-c", PRODUCER.format(start="startup", send="resize.kiq(text)")]),
            "faststream": ([VENV / "faststream", "run", "tasks:app"],
                           [VENV / "python", "-c",
                            PRODUCER.format(start="connect", send='broker.publish(text, "jobs", stream="jobs")')]),
            "watermill": ([WATERMILL], [WATERMILL]),
        }[name]
        if not self.worker[0].exists():
            pytest.skip(f"{name} is not installed: scripts/test --full installs it")

    def start(self, argv, url):
        env = {"NATS_URL": url}
        if self.name == "watermill":
            env["SETUP"] = self.setup
        else:
            address = ('"nats://127.0.0.1:4222"', '__import__("os").environ["NATS_URL"]')
            sample = block(PAGE, "python", f"from {self.name} import")
            (self.folder / "tasks.py").write_text(edited(sample, WORK, address, *self.setup))
        with self.log.open("a") as log:
            return subprocess.Popen(argv, cwd=self.folder, env=environment(env), stdout=log, stderr=log,
                                    start_new_session=True)

    def produce(self, url, jobs):
        assert self.start([*self.producer, *jobs], url).wait(WAIT_SECONDS) == 0, self.log.read_text()

    @contextlib.contextmanager
    def working(self, url):
        process = self.start(self.worker, url)
        try:
            yield process
        except TimeoutError as error:
            raise AssertionError(self.log.read_text()) from error
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def runs(self):
        return Counter(re.findall(r"^ran (\S+)$", self.log.read_text(), re.M))


@pytest.mark.parametrize("node_count, partitions", [
    (1, 3), *(pytest.param(*shape, marks=pytest.mark.costly) for shape in [(1, 1), (3, 1), (3, 3)])])
@pytest.mark.parametrize("name, setup, group", [
    pytest.param("taskiq", [], "workers", id="taskiq"),
    pytest.param("faststream", [], "workers", id="faststream"),
    pytest.param("watermill", "existing", "workers", id="watermill"),
    pytest.param("watermill", "grouped", "watermill__mailers__jobs", id="watermill-grouped")])
def test_a_worker_starts_twice_and_empties_the_queue(make_server, tmp_path, name, setup, group, node_count, partitions):
    framework = Framework(name, tmp_path, setup)
    nodes = Nodes(make_server, config=CONFIG).start().nodes if node_count > 1 else [
        make_server(config=CONFIG, jetstream=True)]

    def run(*words):
        return thebes(*words, "--server", nodes[0].url("admin", "p"))

    def group_report():
        return lines(run("group", "info", "jobs", group, "--json"))[0]

    def has_only_dead_letters():
        station = Web(nodes[0], "admin", "p").get("stations/jobs").json
        return station["messages"] == station["dead_letters"]

    def settings():
        report = group_report()
        return [report[key] for key in ("ack_wait", "max_deliveries", "retry_delay")]

    good(run("station", "add", "jobs", "--queue", "--partitions", partitions, "--replicas", node_count,
             "--ack-wait", "1h", "--retry-delay", "10ms", "--max-deliveries", ATTEMPTS,
             *([] if group == "workers" else ["--group", group])))
    before, expected = settings(), Counter()

    for start in 1, 2:
        jobs = [f"job-{start}-{number}" for number in range(6)]
        expected.update([*jobs, *[f"fail-{start}"] * ATTEMPTS])
        framework.produce(nodes[0].url("producer", "p"), [f"fail-{start}", *jobs])
        with framework.working(nodes[-start % node_count].url("producer" if name == "taskiq" else "worker", "p")):
            until(lambda: framework.runs() == expected, "all jobs", WAIT_SECONDS)
            until(has_only_dead_letters, "an empty queue", WAIT_SECONDS)

    assert framework.runs() == expected and settings() == before
    assert group_report()["dead_letters"] == (0 if name == "taskiq" else 2)
    assert "nats: " not in framework.log.read_text()


PULL = 'durable pull consumer with explicit acks, such as the durable "workers"'
REFUSALS = {
    "taskiq-push": ("taskiq", [("PullBased", "PushBased")], PULL),
    "taskiq-stream": ("taskiq", [('stream_name="jobs", ', "")], "to use the station jobs, name the stream jobs"),
    "taskiq-subject": ("taskiq", [('subject="jobs", ', "")], "declare the stream jobs with only the subject jobs"),
    "taskiq-durable": ("taskiq", [(' durable="workers",', "")], 'set durable="workers"'),
    "faststream-push": ("faststream", [(r'durable="workers", pull_sub=PullSub\(\), ', "")], PULL),
    "faststream-ephemeral": ("faststream", [('durable="workers", ', "")], 'Use the durable "workers"'),
    "watermill-push": ("watermill", "push", PULL),
    "watermill-ephemeral": ("watermill", "ephemeral", 'Use the durable "workers"'),
    "watermill-grouped": ("watermill", "grouped", "--group watermill__mailers__jobs"),
}


@pytest.mark.costly
@pytest.mark.parametrize("case", REFUSALS)
def test_a_setup_that_cannot_work_is_refused_with_one_that_does(server, tmp_path, case):
    name, setup, advice = REFUSALS[case]
    framework = Framework(name, tmp_path, setup)
    good(thebes("station", "add", "jobs", "--queue", "--partitions", 2, "--server", server.url()))

    with framework.working(server.url()):
        until(lambda: advice in " ".join(framework.log.read_text().split()), "the refusal", WAIT_SECONDS)
    assert [row["group"] for row in lines(thebes("group", "ls", "jobs", "--json", "--server", server.url()))] == [
        "workers"]


def test_the_manual_shows_the_subscriber_of_the_watermill_program():
    program = (ROOT / "tests/e2e/frameworks/watermill/main.go").read_text()
    assert textwrap.indent(block(PAGE, "go", "ExistingConsumer"), "\t") in program
