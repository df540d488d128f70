# SPDX-License-Identifier: Apache-2.0
"""The queue `jobs`, as its users see it through the command line."""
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
