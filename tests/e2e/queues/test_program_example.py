# SPDX-License-Identifier: Apache-2.0
"""Runs the first programs of docs/use/queues.md, docs/start/concepts.md and the README."""
import re
import shlex
import subprocess
import sys

import pytest

from support.cli_run import good, lines, spawn
from support.cli_run import run as run  # fixture
from support.harness import ROOT, until
from support.sample_workers import block, readme_program

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


def run_worker(server, run, program):
    """Runs a worker until the queue is empty, and returns its first line."""
    argv = [sys.executable, "-u", "-c", program.replace("nats://127.0.0.1:4222", server.url())]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as worker:
        try:
            line = worker.stdout.readline()
            until(lambda: [group["backlog"] for group in lines(run("group", "ls", "-j"))] == [0], "the ack")
            return line
        finally:
            worker.kill()


def test_the_program_of_the_manual_produces_and_consumes_a_station(server, run):
    page = (ROOT / "docs/use/queues.md").read_text()
    command, program = re.search(r"thebes (queue add [^#]*).*?```python\n(.*?)```", page, re.S).groups()
    good(run(*command.split()))
    assert run_worker(server, run, program) == "resize 7\n"


def test_the_readme_begins_with_a_queue_that_works(server, run):
    page = (ROOT / "README.md").read_text().partition("Then create a queue")[2]
    (_, add), (_, program) = re.findall(r"```(sh|python)\n(.*?)```", page, re.S)[:2]
    good(run(*add.split()[1:]))
    assert run_worker(server, run, readme_program(program, "resize = print")) == "b'resize 7'\n"

    # The concepts continue with the same queue.
    worker = block(ROOT / "docs/start/concepts.md", "sh", "thebes work")

    def words(line):
        return shlex.split(line, comments=True)[1:]

    def work(line, is_done, what):
        with spawn("--server", server.url(), *words(line)) as process:
            until(is_done, what)
            process.terminate()
            output = process.communicate(timeout=60)[0]
        assert process.returncode == 0
        return output

    add_job, fail, show, retry, succeed, counts, dead_letters = worker.splitlines()
    good(run(*words(add_job)))
    work(fail, lambda: "no disk" in good(run(*words(show))), "the error of the job")
    good(run(*words(retry)))
    assert work(succeed, lambda: "has no jobs" in good(run(*words(show))), "the ack") == "resize 8"
    assert good(run(*words(counts))).splitlines()[1].split() == ["jobs", *"00000", "active"]
    assert "no dead letters" in good(run(*words(dead_letters)))
