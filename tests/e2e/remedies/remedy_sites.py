# SPDX-License-Identifier: Apache-2.0
"""Servers with stations, and the ways in which the cases of this folder break them."""
import json

from remedies.printed import Operator
from support.harness import free_port, until
from support.replicas import Nodes, wipe

SINGLE = 'server_name: n0\nhttp: "127.0.0.1:-1"\nmax_payload: 64KB\njournal { slot_size: 1MB, slot_count: 4 }\n'


def procedure(page, *headings):
    """Marks a case as the one that follows these sections (test_coverage.py)."""
    def mark(case):
        case.sections = [*getattr(case, "sections", []), *((page, heading) for heading in headings)]
        return case
    return mark


def remedy(*checks):
    """Marks a case as the one that follows the advice of these findings."""
    def mark(case):
        case.checks = checks
        return case
    return mark


def payloads(count, first=1):
    return [f"<{number}>" for number in range(first, first + count)]


class Site(Operator):
    """One server or a cluster, with its operator, who is connected to the first node."""

    def __init__(self, make_server, directory, count=1, config="", **how):
        self.make_server = make_server
        self.cluster = Nodes(make_server, count, config).start() if count > 1 else None
        self.nodes = self.cluster.nodes if self.cluster else [make_server(config=SINGLE + config, jetstream=True, **how)]
        super().__init__(directory, self.nodes[0].url())

    def name(self, node):
        return f"n{self.nodes.index(node)}"

    def avoid(self, *nodes):
        """Connects the operator to another node, and returns that."""
        other = next(node for node in self.nodes if node not in nodes and node.is_running())
        self.url = other.url()
        return other

    def api(self, subject, body=None):
        code, out, _ = self.attempt(f"thebes request '$JS.API.{subject}' '{json.dumps(body) if body else ''}' --raw")
        return json.loads(out) if code == 0 else {}

    def info(self, stream):
        return until(lambda: "config" in (info := self.api(f"STREAM.INFO.{stream}")) and info, f"a leader of {stream}", 180)

    def holders(self, stream):
        """Returns the nodes with a replica, the leader first, once all are current."""
        def current():
            info = self.info(stream)
            others = info.get("cluster", {}).get("replicas", [])
            return [r["current"] for r in others] == [True] * (info["config"]["num_replicas"] - 1) and info
        if not self.cluster:
            return self.nodes
        cluster = until(current, f"the replicas of {stream}", 180)["cluster"]
        return [self.cluster[name] for name in (cluster["leader"], *(r["name"] for r in cluster.get("replicas", [])))]

    def station(self, name, options="", count=5):
        self.run(f"thebes station add {name} {options}")
        return self.produce(name, payloads(count))

    def produce(self, station, lines):
        (self.directory / "lines").write_text("".join(f"{line}\n" for line in lines))
        self.run(f"thebes produce {station} <lines")
        return lines

    def read(self, station):
        """Returns all payloads. They are sorted, because partitions have no common order."""
        def attempt():
            code, out, _ = self.attempt(f"thebes tail {station} -n 10000")
            return code == 0 and [out]
        return sorted(until(attempt, f"the messages of {station}", 180)[0].split())

    def serves(self, station, lines):
        """Checks that the station has exactly these messages, and takes a new one."""
        assert self.read(station) == sorted(lines)
        assert self.read_after_one_more(station) == sorted([*lines, "new"])

    def read_after_one_more(self, station):
        until(lambda: self.attempt(f"thebes produce {station} new --id new")[0] == 0, f"a message in {station}", 180)
        return self.read(station)

    def replace_disks(self, *nodes):
        for node in nodes:
            node.end()
            wipe(node)
        for node in nodes:
            node.start()

    def add_node(self):
        self.cluster.ports.append(free_port())
        self.nodes.append(self.make_server(config=self.cluster.text(len(self.nodes)), jetstream=True))
        return self.nodes[-1]

    def reconfigure(self, config):
        """Replaces the additional settings of a single server, without a reload."""
        (self.nodes[0].directory / "server.conf").write_text(SINGLE + config)

    def awaits_health(self, **how):
        self.awaits_clean_doctor("single_replica", **how)
