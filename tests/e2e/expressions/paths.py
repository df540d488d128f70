# SPDX-License-Identifier: Apache-2.0
"""Evaluates expressions in each path of a real server.

A flow for each expression would be too slow, and one failure would take all values of its message. So the station has each row SLOTS times, and a
*batch* of expressions is one CASE that chooses by the slot. A path returns the value or the Failure of each message, by its id.
"""
import base64
import json
import re
import subprocess
from dataclasses import dataclass

from support.harness import binary_under_test, until
from support.plain_client import Client

SLOTS, TEXT_BYTES_MAX = 25, 3900
END = 0  # the id of a last message, which every path lets through


@dataclass(frozen=True)
class Failure:
    reason: str


class Refusal(Exception):
    pass


def chosen_by_slot(texts, otherwise):
    return "CASE " + " ".join(f"WHEN payload.slot = {slot} THEN {text}" for slot, text in enumerate(texts)) + f" ELSE {otherwise} END"


def condition_of(texts):
    return chosen_by_slot(texts, f"payload.id = {END}")


class Station:
    """The rows of one round, and its flows, which all write to one stream."""

    def __init__(self, server, name, rows):
        self.server, self.name, self.rows, self.api = server, name, rows, Client(server.port)
        self.flows, self.outputs, self.letters = [], {}, {}
        messages = [{"id": self.id_of(slot, number), "slot": slot, **row} for slot in range(SLOTS) for number, row in enumerate(rows)]
        self.command("station", "add", name)
        self.command("produce", name, input="".join(json.dumps(message) + "\n" for message in [*messages, {"id": END}]))
        self.api.request(f"$JS.API.STREAM.CREATE.{name}-out", {"name": f"{name}-out", "subjects": [f"{name}-out.*"]})

    def id_of(self, slot, number):
        """It is also the sequence."""
        return slot * len(self.rows) + number + 1

    def command(self, *words, input=""):
        done = subprocess.run([binary_under_test(), *words, "--server", self.server.url(), "--timeout", "120s"], input=input, capture_output=True, text=True)
        if done.returncode:
            raise Refusal(done.stderr.strip())
        return [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]

    def query(self, *options):
        return self.command("query", self.name, "--json", *options)

    def add_flow(self, **fields):
        name = f"{self.name}-{len(self.flows)}"
        try:
            self.api.request(f"$JS.API.THEBES.FLOW.ADD.{name}", {"from": [self.name], "to": f"{self.name}-out", "subject": f"{self.name}-out.{name}", **fields})
        except RuntimeError as error:
            raise Refusal(str(error)) from None
        self.flows.append(name)
        return name

    def has_ended(self, flow):
        try:
            last = self.api.request(f"$JS.API.STREAM.MSG.GET.{self.name}-out", {"last_by_subj": f"{self.name}-out.{flow}"})
        except RuntimeError:  # it has written nothing yet
            return False
        return json.loads(base64.b64decode(last["message"]["data"])).get("id") == END

    def collect(self):
        """Waits for all flows, and reads their outputs and the station's dead letters."""
        for flow in self.flows:
            until(lambda flow=flow: self.has_ended(flow), f"the end of the flow {flow}", seconds=300, pause=0.05)
        for row in self.command("query", f"{self.name}-out", "--json"):
            self.outputs.setdefault(row["subject"].partition(".")[2], []).append(row["payload"])
        for letter in self.command("dls", "ls", self.name, "--json"):
            self.letters.setdefault(letter["group"], {})[letter["seq"]] = Failure(letter["reason"])

    def failed_results(self, flow):
        inbox, failures = f"flow~{flow}", {}
        for letter in self.command("dls", "ls", inbox, "--exact", "--json") if self.api.request(f"$JS.API.THEBES.FLOW.INFO.{flow}")["failed"] else []:
            message = self.api.request(f"$JS.API.DLS.GET.{inbox}", {"id": letter["id"]})["message"]
            failures[json.loads(base64.b64decode(message["data"]))["id"]] = Failure(letter["reason"])
        return failures

    def close(self):
        for flow in self.flows:
            self.api.request(f"$JS.API.THEBES.FLOW.DELETE.{flow}", {"accept_loss": True})
        self.command("station", "rm", self.name, "-y")
        self.api.request(f"$JS.API.STREAM.DELETE.{self.name}-out")
        self.api.socket.close()

    # ---- the paths. Each starts its work, and returns a function that gives the outcomes after collect() ----

    def values_of(self, flow):
        return lambda: {row["id"]: row["v"] for row in self.outputs[flow]} | self.letters.get(f"flow~{flow}", {})

    def by_set(self, texts):
        return self.values_of(self.add_flow(set=[f"payload.v = {chosen_by_slot(texts, 'NULL')}"]))

    def by_select(self, texts, function):
        """Each message is a group, whose aggregate is the value itself."""
        return self.values_of(self.add_flow(group_by=["payload.id"], window="none", select=["id = payload.id", f"v = {function}({chosen_by_slot(texts, 'NULL')})"]))

    def by_where(self, texts):
        flow = self.add_flow(where=condition_of(texts))
        return lambda: {row["id"]: True for row in self.outputs[flow]} | self.letters.get(f"flow~{flow}", {})

    def by_having(self, texts):
        """Each message is a group, whose result has the same fields."""
        selects = [f"{name} = last(payload.{name})" for name in ("id", "slot", *self.rows[0])]
        flow = self.add_flow(group_by=["payload.id"], window="none", select=selects, having=condition_of(texts))
        return lambda: {row["id"]: True for row in self.outputs[flow]} | self.failed_results(flow)

    def by_group(self, texts):
        group = f"g{len(self.flows)}"
        matches = {row["id"]: True for row in self.command("consume", self.name, "--group", group, "--where", condition_of(texts), "--from", "first")}
        return lambda: matches | self.letters.get(group, {})

    def by_query(self, texts, is_condition):
        """A query ends at its first failure. It is repeated without that slot, whose other messages then have no outcome."""
        failures, slots = {}, set(range(len(texts)))
        while True:
            left = [text if slot in slots else "NULL" for slot, text in enumerate(texts)]
            options = ("--where", condition_of(left), "--select", "v = TRUE") if is_condition else ("--select", f"v = {chosen_by_slot(left, 'NULL')}")
            try:
                values = {row["id"]: row["v"] for row in self.query("--select", "id = payload.id", *options)}
                break
            except Refusal as refusal:
                named = re.search(r"message (?:\d+:)?(\d+) of \S+: (.*);", str(refusal))
                if not named:
                    raise
                failures[int(named[1])] = Failure(named[2])
                slots.remove((int(named[1]) - 1) // len(self.rows))
        unknown = {self.id_of(slot, number): ... for slot in set(range(len(texts))) - slots for number in range(len(self.rows))}
        return lambda: values | unknown | failures
