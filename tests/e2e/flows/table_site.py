# SPDX-License-Identifier: Apache-2.0
"""A server with tables and flows, driven by the command line of the version that it runs."""
import json
import subprocess

from support.cli_run import environment, good
from support.harness import until

DEBTORS = ("--from", "moves", "--group-by", "payload.name", "--window", "none", "--select",
           "balance = sum(payload.amount)", "--having", "payload.balance < 0", "--to", "debtors")


class TableSite:
    def __init__(self, server):
        self.server = server

    def run(self, *words, input=""):
        done = subprocess.run([self.server.binary, *map(str, words), "--server", self.server.url(), "--timeout", "60s"],
                              env=environment(), input=input, capture_output=True, text=True, timeout=120)
        return done.returncode, done.stdout, done.stderr

    def until(self, happened):
        return until(happened, "a flow", pause=0.1)

    def tables(self, *names, partitions=1):
        for name in names:
            good(self.run("station", "add", name, "--retention", "key", "--partitions", partitions))

    def add(self, name, *options):
        code, _, err = self.run("flow", "add", name, *options)
        assert code == 0, err

    def info(self, name):
        return json.loads(good(self.run("flow", "info", name, "--json")))

    def put(self, table, **values):
        """None is a tombstone."""
        for key, value in values.items():
            good(self.run("produce", table, "" if value is None else json.dumps(value), "--key", key))

    def move(self, **amounts):
        moves = "".join(json.dumps({"name": name, "amount": amount}) + "\n" for name, amount in amounts.items())
        good(self.run("produce", "moves", input=moves))

    def messages(self, table):
        rows = map(json.loads, self.run("tail", table, "-n", 100, "--json")[1].splitlines())
        return {dict(row["headers"])["Thebes-Key"]: row for row in rows}

    def values(self, table):
        return {key: json.loads(row["payload"] or "null") for key, row in self.messages(table).items()}

    def awaits(self, table, **wanted):
        try:
            self.until(lambda: self.values(table) == wanted)
        except TimeoutError:
            assert self.values(table) == wanted

    def findings(self):
        """Returns the findings flow_mishandles_keys by their flows."""
        found = json.loads(self.run("doctor", "--json")[1])["findings"]
        return {f["details"]["flow"]: f for f in found if f["check"] == "flow_mishandles_keys"}
