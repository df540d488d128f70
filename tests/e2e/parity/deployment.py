# SPDX-License-Identifier: Apache-2.0
"""The processes of one kind of server: the cluster `hub`, and perhaps the cluster `far` behind a link.

Starting them costs more than a scenario, so they serve several. Each scenario has two accounts of its own."""
import urllib.error
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass

from support.gateway_sites import JOURNAL
from support.harness import ANSWER_SECONDS, PLANTED_BINARY, Server, free_port, until
from support.leaf_sites import BINARIES, cluster_of, page
from support.tenants import accounts

LINKS = ("none", "leaf", "gateway")
HUB_NODES, FAR_NODES = ("n0", "n1", "n2"), ("f0", "f1")
THEBES_SETTINGS = 'healing { balance_leaders: false }, outbound_allow: ["127.0.0.1"]'  # the hub dials `far` back

# B uses the JetStream of A as docs/operate/sharing.md describes.
JETSTREAM_EXPORTS = """{service: "$JS.API.>", response_type: stream}, {service: "$JS.ACK.>"}, {service: "$JS.FC.>"}
    {service: "$KV.>"}, {service: "store.>"}, {stream: "deliver.>"}"""
JETSTREAM_IMPORTS = """{service: {account: EXPORTER, subject: "$JS.API.>"}, to: "shared.API.>"}
    {service: {account: EXPORTER, subject: "$KV.>"}, to: "shared.API.$KV.>"}
    {service: {account: EXPORTER, subject: "$JS.ACK.>"}}, {service: {account: EXPORTER, subject: "$JS.FC.>"}}
    {service: {account: EXPORTER, subject: "store.>"}}, {stream: {account: EXPORTER, subject: "deliver.>"}}"""


@dataclass(frozen=True)
class Sharing:
    """The rules between the accounts of a scenario, in the syntax of the configuration file."""
    exports: tuple[str, ...]
    imports: tuple[str, ...]
    mappings: tuple[str, ...]


def accounts_text(sharings: dict[int, Sharing], has_rules: bool) -> str:
    bodies = {}
    for seed, sharing in sharings.items():
        exports = ", ".join([JETSTREAM_EXPORTS, *sharing.exports])
        imports = ", ".join([JETSTREAM_IMPORTS, *sharing.imports]).replace("EXPORTER", f"A{seed}")
        mappings = ", ".join(sharing.mappings)
        bodies[f"A{seed}"] = f"jetstream: true, exports: [{exports}], mappings {{ {mappings} }}" * has_rules
        bodies[f"B{seed}"] = f"imports: [{imports}]" * has_rules
    return accounts(**bodies)


def is_healthy(server: Server) -> bool:
    try:
        with urllib.request.urlopen(f"{server.monitoring}/healthz", timeout=ANSWER_SECONDS):
            return True
    except urllib.error.HTTPError as error:
        error.close()
        return False


class Deployment:
    def __init__(self, make_server: Callable[..., Server], kind: str, link: str, sharings: dict[int, Sharing],
                 bug: str = "") -> None:
        self.make_server, self.kind, self.link, self.bug = make_server, kind, link, bug
        self.nodes: dict[str, Server] = {}
        ports = [free_port() for _ in HUB_NODES]

        own = JOURNAL + THEBES_SETTINGS if kind == "thebes" else ""
        for name, routes, port in zip(HUB_NODES, cluster_of("hub", len(HUB_NODES)), ports):
            listener = {"none": "", "leaf": f'leafnodes {{ listen: "127.0.0.1:{port}" }}',
                        "gateway": f'gateway {{ name: hub, listen: "127.0.0.1:{port}" }}'}[link]
            self.add(name, own, routes, listener, "jetstream { domain: hub }", accounts_text(sharings, True))

        for name, routes in zip(FAR_NODES, cluster_of("far", len(FAR_NODES))) if link != "none" else ():
            dialer = self.remotes(ports, sharings) if link == "leaf" else self.gateway(ports)
            self.add(name, routes, dialer, accounts_text(sharings, link == "gateway"))

    def add(self, name: str, *parts: str) -> None:
        head = [f"server_name: {name}", 'http: "127.0.0.1:-1"', "failpoints: true" * bool(self.bug)]
        self.nodes[name] = self.make_server(config="\n".join([*head, *parts, ""]), jetstream=name in HUB_NODES,
                                            binary=PLANTED_BINARY if self.bug else BINARIES[self.kind],
                                            env={"THEBES_FAILPOINT": self.bug} if self.bug else None)

    @staticmethod
    def remotes(ports: list[int], sharings: dict[int, Sharing]) -> str:
        def remote(account: str) -> str:
            urls = ", ".join(f'"nats-leaf://{account.lower()}:pw@127.0.0.1:{port}"' for port in ports)
            return f"{{ account: {account}, urls: [{urls}] }}"

        listed = ", ".join(remote(f"{letter}{seed}") for seed in sharings for letter in "AB")
        return f'leafnodes {{ reconnect: "100ms", remotes: [{listed}] }}'

    @staticmethod
    def gateway(ports: list[int]) -> str:
        urls = ", ".join(f'"nats://127.0.0.1:{port}"' for port in ports)
        listed = f"gateways: [{{ name: hub, urls: [{urls}] }}]"
        return f'gateway {{ name: far, listen: "127.0.0.1:{free_port()}", {listed} }}'

    def running(self, names: tuple[str, ...] = HUB_NODES + FAR_NODES) -> dict[str, Server]:
        return {name: server for name, server in self.nodes.items() if name in names and server.is_running()}

    def wait_for_links(self, seed: int) -> None:
        """Returns when each running node has all links of this scenario, and none to a stopped node."""
        for cluster in HUB_NODES, FAR_NODES:
            for name, server in self.running(cluster).items():
                others = self.running(cluster).keys() - {name}
                until(lambda: {route["remote_name"] for route in page(server, "/routez")["routes"]} == others,
                      f"the routes of {name}", pause=0.02)

        def leaf_count(cluster: tuple[str, ...]) -> int:
            return sum(len(page(server, f"/leafz?acc={letter}{seed}")["leafs"] or [])
                       for server in self.running(cluster).values() for letter in "AB")

        if self.link == "leaf":
            until(lambda: leaf_count(HUB_NODES) == leaf_count(FAR_NODES) == 2 * len(FAR_NODES), "the leaf connections",
                  pause=0.02)
        for name, server in self.running().items() if self.link == "gateway" else ():
            until(lambda: page(server, "/gatewayz")["outbound_gateways"], f"the gateway of {name}", pause=0.02)

    def prepare(self, seed: int) -> None:
        """Starts the node that an earlier scenario has stopped."""
        for server in self.nodes.values():
            if not server.is_running():
                server.start()
        self.wait_for_links(seed)
        for name, server in self.running(HUB_NODES).items():
            until(lambda: is_healthy(server), f"the health of {name}", pause=0.02)

    def wait_for_replicas(self, seed: int, stream: str) -> None:
        """Returns when all replicas have the same messages."""
        def states() -> set[tuple[int, int]]:
            return {(detail["state"]["messages"], detail["state"]["last_seq"])
                    for server in self.running(HUB_NODES).values()
                    for account in page(server, f"/jsz?acc=A{seed}&streams=1").get("account_details", [])
                    for detail in account.get("stream_detail", []) if detail["name"] == stream}

        until(lambda: len(states()) == 1, f"equal replicas of {stream}")
