# SPDX-License-Identifier: Apache-2.0
"""Clusters that are joined by gateways: of Thebes or of nats-server."""
from support.harness import free_port, until
from support.leaf_sites import BINARIES, cluster_of, page

JOURNAL = "journal { slot_size: 1MB, slot_count: 4 }\n"
DUPLICATES = "allow_duplicate_streams: true"


def listing(*clusters, login=""):
    """Returns the key `gateways` with the first node of each cluster."""
    entries = (f'{{ name: {nodes[0].cluster}, url: "nats://{login}127.0.0.1:{nodes[0].gateway_port}" }}' for nodes in clusters)
    return f"gateways: [{', '.join(entries)}]"


def gatewayz(server, query=""):
    return page(server, f"/gatewayz{query}")


def joined(*clusters):
    """Returns when each running node has a connection to every other cluster."""
    names = {nodes[0].cluster for nodes in clusters}
    for node in (node for nodes in clusters for node in nodes if node.is_running()):
        until(lambda node=node: set(gatewayz(node)["outbound_gateways"]) >= names - {node.cluster}, f"the gateways of {node.name}", pause=0.02)


class Mesh:
    def __init__(self, make_server):
        self.make_server = make_server

    def cluster(self, name, kind="thebes", size=1, gateway="", config="", jetstream=False):
        routes = cluster_of(name, size) if size > 1 else [""]
        nodes = [self.node(name, f"{name}{i + 1}", kind, gateway, f"{config}\n{routes[i]}", jetstream) for i in range(size)]
        for node in nodes if size > 1 else []:
            until(lambda node=node: len({route["remote_id"] for route in page(node, "/routez")["routes"]}) == size - 1, "the routes", pause=0.02)
        return nodes

    def node(self, cluster, name, kind, gateway, config, jetstream):
        port = free_port()

        def text(gateway, more=""):
            return (f'server_name: {name}\nhttp: "127.0.0.1:-1"\n{JOURNAL if jetstream and kind == "thebes" else ""}{config}\n{more}\n'
                    f'gateway {{\nname: {cluster}\nlisten: "127.0.0.1:{port}"\n{gateway}\n}}\n')

        server = self.make_server(config=text(gateway), jetstream=jetstream, binary=BINARIES[kind])
        server.cluster, server.name, server.gateway_port, server.text = cluster, name, port, text
        return server
