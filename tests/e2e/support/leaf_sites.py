# SPDX-License-Identifier: Apache-2.0
"""Servers that are joined by leaf connections: Thebes or nats-server, on either side."""
import json
import secrets
import urllib.request
from pathlib import Path

from support.harness import BUILD, eventually, free_port, until

BINARIES = {"thebes": None, "nats": BUILD / "tools/bin/nats-server-2.15", "nats-2.10": BUILD / "tools/bin/nats-server-2.10",
            "nats-2.9": Path("/usr/sbin/nats-server")}
MIXED = [("thebes", "nats"), ("nats", "thebes")]  # hub, spoke
PAIRS = MIXED + [("thebes", "thebes")]


class Sites:
    def __init__(self, make_server):
        self.make_server = make_server

    def start(self, kind, name, leafnodes="", config="", domain=None, listens=False):
        """With `listens`, server.leaf_port accepts leaf connections."""
        port = free_port() if listens else None
        head = f'server_name: {name}\nhttp: "127.0.0.1:-1"\n'
        if domain:
            head += f'jetstream {{ domain: "{domain}" }}\n'
        if domain and kind == "thebes":
            head += "journal { slot_size: 1MB, slot_count: 4 }\n"
        listen = f'listen: "127.0.0.1:{port}"\n' if listens else ""

        def text(leafnodes, config):
            return f'{head}{config}\nleafnodes {{\n{listen}reconnect: 1\n{leafnodes}\n}}\n'.replace("reconnect: 1", 'reconnect: "50ms"' if kind != "nats-2.10" else "reconnect: 1")

        server = self.make_server(config=text(leafnodes, config), jetstream=domain is not None, binary=BINARIES[kind])
        server.leaf_port, server.text = port, text
        return server

    def hub(self, kind="thebes", leafnodes="", name="hub", **options):
        return self.start(kind, name, leafnodes, listens=True, **options)

    def spoke(self, kind, hub, login="", remote="", name="spoke", waits=True, **options):
        server = self.start(kind, name, remotes(hub, login, remote), **options)
        if waits:
            until(lambda: leafs(server) and any(leaf["name"] == name for leaf in leafs(hub)), f"the connection of {name}")
        return server


def cluster_of(name, count):
    ports = [free_port() for _ in range(count)]
    routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in ports)
    return [f'cluster {{ name: {name}, listen: "127.0.0.1:{port}", routes: [{routes}] }}' for port in ports]


def remotes(hub, login="", more=""):
    return f'remotes: [{{ url: "nats-leaf://{login}127.0.0.1:{hub.leaf_port}", {more} }}]'


def reconfigure(server, leafnodes="", config=""):
    before = server.log_text().count("Reloaded server configuration")
    (server.directory / "server.conf").write_text(server.text(leafnodes, config))
    server.reload()
    until(lambda: server.log_text().count("Reloaded server configuration") > before, "the reload", pause=0.02)


def page(server, path):
    with urllib.request.urlopen(server.monitoring + path, timeout=30) as answer:
        return json.load(answer)


def leafs(server, query=""):
    return page(server, f"/leafz{query}")["leafs"] or []


def logged(server, text):
    until(lambda: text in server.log_text(), f"{text!r} in the log of {server.directory}", pause=0.02)


async def settle(publisher, subscriber, prefix="settle"):
    """Returns when the publisher's server has the subscriber's interest so far, and the subscriber all that was published."""
    subject = f"{prefix}.{secrets.token_hex(8)}"
    sub = await subscriber.subscribe(subject)

    async def count():
        await publisher.publish(subject)
        await publisher.flush()
        return sub.pending_msgs

    await eventually(count, bool, "a message over the leaf connection")
    await sub.unsubscribe()


async def drain(sub):
    return [await sub.next_msg() for _ in range(sub.pending_msgs)]
