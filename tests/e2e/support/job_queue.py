# SPDX-License-Identifier: Apache-2.0
"""The queue `jobs`, as its users see it through the command line."""
import signal

from support.cli_run import good, lines, spawn, thebes
from support.harness import until


class JobQueue:
    def __init__(self, server, *login):
        self.env = {"THEBES_URL": server.url(*login)}

    def run(self, *words, **how):
        return thebes(*words, env=self.env, **how)

    def spawn(self, *words, **how):
        return spawn(*words, env=self.env, **how)

    def create(self, *options, group=()):
        good(self.run("station", "add", "jobs", "--queue", *options))
        good(self.run("group", "set", "jobs", "workers", "--retry-delay", "1h", *group))
        return self

    def add(self, text, *options):
        good(self.run("produce", "jobs", text, *options))

    def list(self):
        return lines(self.run("job", "ls", "jobs", "--json"))

    def states(self):
        return sorted(job["state"] for job in self.list())

    def reaches(self, *states):
        """Returns the jobs once they have these states."""
        until(lambda: self.states() == sorted(states), f"jobs in the states {states}")
        return self.list()

    def take(self, group="workers"):
        return good(self.run("consume", "jobs", "--group", group)).split()


def finish_a_job_of_frozen_worker(queue, worker, payload):
    """Lets a job go to the open pull of a stopped process, finishes that job elsewhere, and resumes the process."""
    def is_delivered():
        worker.send_signal(signal.SIGSTOP)
        queue.add(payload)
        if queue.states() != ["waiting"]:
            return True
        queue.take()  # it had no open pull
        worker.send_signal(signal.SIGCONT)
        return False

    until(lambda: lines(queue.run("queue", "info", "jobs", "--json"))[0]["workers"], "a worker")
    until(is_delivered, "a delivery to the frozen worker")
    until(queue.take, "the end of its lease")
    worker.send_signal(signal.SIGCONT)
