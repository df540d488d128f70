# SPDX-License-Identifier: Apache-2.0
"""Runs two copies of a sample worker on the queue `jobs`, with jobs that block until the test lets them end.

The caller replaces the sample's work by the command $JOB. The retry delay is an hour, so a heartbeat that a busy
machine delays repeats no job. The checks look at the causes of repeated jobs instead: prefetching, missing heartbeats
and lost acks."""
import contextlib
import itertools
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import textwrap
import time
from collections import defaultdict
from datetime import datetime
from urllib.parse import urlparse

from support.cli_run import environment, good, thebes
from support.harness import BUILD, ROOT, binary_under_test, until
from support.web_client import Web

ACK_WAIT_SECONDS = 1
QUEUE_OPTIONS = ["--ack-wait", f"{ACK_WAIT_SECONDS}s", "--retry-delay", "1h"]
QUEUE = ["jobs", "--queue", "--auto-renew", "0s", *QUEUE_OPTIONS]
JOBS = [f"job-{number}" for number in range(6)]
WAIT_SECONDS = 120
MANY_RECONNECTS = 200  # by default, each of the two clients gives up after at most 60
FEW_RECONNECTS = 6
FETCH_SECONDS = 6  # just over the timeout of a sample's fetch

JOB = """#!/bin/sh
job=${1:-$(cat)}
echo "$job" >>started
until [ -e may-end ]; do sleep 0.1; done
echo "$job" >>ended
"""

# For each language: the option that reconnects without a limit, and a shorter pause to add to it.
QUICK_RECONNECTS = {
    "py": ("max_reconnect_attempts=-1", ", reconnect_time_wait=0.005"),
    "mjs": ("maxReconnectAttempts: -1", ", reconnectTimeWait: 5, reconnectJitter: 1"),
    "go": ("nats.MaxReconnects(-1)", ", nats.ReconnectWait(5e6), nats.ReconnectJitter(0, 0)"),
    "c": ("natsOptions_SetMaxReconnect(options, -1)",
          " + natsOptions_SetReconnectWait(options, 5) + natsOptions_SetReconnectJitter(options, 1, 1)"),
}


def block(page, language, word):
    """Returns the first block of code on the page that contains the word."""
    return next(text for text in re.findall(rf"```{language}\n(.*?)```", page.read_text(), re.S) if word in text)


def edited(text, *edits):
    """Applies pairs of a regular expression and its replacement. Each must match, so a changed sample is noticed."""
    for pattern, replacement in edits:
        text, count = re.subn(pattern, replacement, text, flags=re.M)
        assert count, f"{pattern} is not in the sample:\n{text}"
    return text


def readme_program(block, definitions):
    """Returns a whole program for the README's lines of Python."""
    body = textwrap.indent(block, "    ")
    return f"import asyncio, nats\n{definitions}\nasync def main():\n{body}asyncio.run(main())"


def build(folder, language, text):
    """Writes a program into the folder, and returns the command that runs it."""
    source = folder / f"worker.{language}"
    source.write_text(text)

    if language == "mjs":
        (folder / "node_modules").symlink_to(BUILD / "e2e-node" / "node_modules")
    elif language == "go":
        for name in ("go.mod", "go.sum"):
            shutil.copy(ROOT / "examples/go" / name, folder)
        subprocess.run(["go", "build", "-o", "worker", source], cwd=folder, check=True)
    elif language == "c":
        subprocess.run(["cc", source, "-lnats", "-pthread", "-o", "worker"], cwd=folder, check=True)
    interpreter = {"py": sys.executable, "mjs": "node", "sh": "bash"}.get(language)
    return [interpreter, source] if interpreter else [folder / "worker"]


class Workers:
    """Two processes that run one program, against a server with a web port."""

    def __init__(self, server, folder, language, text, is_renewed=False):
        self.server, self.folder, self.language, self.is_renewed = server, folder, language, is_renewed
        self.text = text.replace("nats://127.0.0.1:4222", server.url())
        self.web = Web(server)
        self.port = urlparse(server.web).port if "$api" in text else server.port
        (folder / "resize").write_text(JOB)
        (folder / "resize").chmod(0o755)

    @contextlib.contextmanager
    def running(self, text):
        argv = build(self.folder, self.language, text)
        env = environment({"JOB": str(self.folder / "resize"), "NATS_URL": self.server.url(), "no_proxy": "127.0.0.1",
                           "api": f"{self.server.web.rstrip('/')}/api/v1",
                           "PATH": f"{binary_under_test().parent}:{os.environ['PATH']}"})
        self.processes = [subprocess.Popen(argv, cwd=self.folder, env=env, start_new_session=True) for _ in range(2)]
        try:
            yield
        finally:
            for process in self.processes:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()

    def group(self):
        return self.web.get("stations/jobs/groups/workers").json

    def logged(self, name):
        path = self.folder / name
        return path.read_text().split() if path.exists() else []

    def wait(self, happened, what):
        def check():
            assert [process.poll() for process in self.processes] == [None, None], f"a worker has ended before {what}"
            return happened()

        until(check, what, WAIT_SECONDS, 0.1)

    def start_jobs(self):
        """Fills the queue. Each worker must take one job, and send heartbeats in time for longer than the ack wait."""
        good(thebes("produce", "jobs", "--server", self.server.url(), input="\n".join(JOBS)))
        self.wait(lambda: len(self.logged("started")) >= 2, "the start of two jobs")
        heartbeats = defaultdict(set)

        def are_alive():
            for job in self.web.get("stations/jobs/jobs").json["jobs"]:
                if "last_progress" in job:
                    heartbeats[job["seq"]].add(datetime.fromisoformat(job["last_progress"]).timestamp())
            return sum(is_kept_alive(sorted(times)) for times in heartbeats.values()) >= 2

        self.wait(are_alive, "the heartbeats of two jobs")
        assert self.is_renewed or self.group()["deliveries"] == 2  # renewal also covers prefetched jobs

    def finish_jobs(self):
        (self.folder / "may-end").touch()
        self.wait(lambda: self.group()["backlog"] == 0, "the acks of all jobs")
        assert sorted(self.logged("started")) == JOBS

    def refuse_connections(self, count):
        """Stands in for the stopped server, and closes this many connections."""
        with socket.create_server(("127.0.0.1", self.port)) as listener:
            listener.settimeout(WAIT_SECONDS)
            for _ in range(count):
                listener.accept()[0].close()

    def check_slow_jobs_and_outage(self):
        """Two jobs outlast their ack wait, and end while the server is down."""
        text, reconnects = self.text, FEW_RECONNECTS
        if self.language in QUICK_RECONNECTS:
            option, pause = QUICK_RECONNECTS[self.language]
            text, reconnects = edited(text, (re.escape(option), option + pause)), MANY_RECONNECTS

        with self.running(text):
            self.start_jobs()
            self.server.kill()
            self.refuse_connections(reconnects)
            (self.folder / "may-end").touch()
            self.wait(lambda: len(self.logged("ended")) == 2, "the end of two jobs")

            self.server.start()
            self.finish_jobs()

    def check_empty_queue_and_outage(self):
        """Fetches time out, first on an empty queue and then without a server. None may bring a job later."""
        with self.running(self.text):
            self.wait(lambda: self.group()["members"] == 2, "the fetches of both workers")
            time.sleep(FETCH_SECONDS)
            self.server.kill()
            time.sleep(2 * FETCH_SECONDS)

            self.server.start()
            self.start_jobs()
            self.finish_jobs()


def is_kept_alive(times):
    """Returns whether these heartbeats span more than the ack wait, and the worker aims at a shorter interval."""
    gaps = [later - earlier for earlier, later in itertools.pairwise(times)]
    return sum(gaps) > ACK_WAIT_SECONDS and min(gaps) < ACK_WAIT_SECONDS / 2
