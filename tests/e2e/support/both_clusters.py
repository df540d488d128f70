# SPDX-License-Identifier: Apache-2.0
"""Three nodes of Thebes or of nats-server with one configuration, for cases that must pass on both."""
import json
import secrets
import time
from collections.abc import Callable

import pytest

from support.harness import Server, until
from support.leaf_sites import BINARIES, cluster_of
from support.replicas import Nodes, trouble
from support.tenants import Tenant

KINDS = ["thebes", pytest.param("nats", marks=pytest.mark.bulk)]
REPEAT_SECONDS = 10


class TaggedNodes(Nodes):
    """Each node has its name as a tag."""

    def text(self, index: int) -> str:
        return f"server_tags: [n{index}]\n{super().text(index)}"


def start_cluster(make_server: Callable[..., Server], kind: str, config: str) -> list[Server]:
    """Returns the nodes n0, n1 and n2, which have these tags, when they are ready."""
    if kind == "thebes":
        return TaggedNodes(make_server, config=config).start().nodes
    texts = [f'server_name: n{i}\nserver_tags: [n{i}]\nhttp: "127.0.0.1:-1"\n{routes}\n{config}'
             for i, routes in enumerate(cluster_of("c", 3))]
    nodes = [make_server(config=text, jetstream=True, binary=BINARIES[kind]) for text in texts]
    until(lambda: not any(map(trouble, nodes)), "readiness", seconds=60, pause=0.1)
    return nodes


def ask_until_served(client: Tenant, request: str, body: dict | None = None) -> dict:
    """Repeats a request of the JetStream API until it succeeds. nats-server drops requests while a leader moves."""
    inbox = f"_INBOX.{secrets.token_hex(8)}"
    client.sync(f"SUB {inbox} {inbox}\r\n")
    due = 0.0

    def attempt() -> dict | None:
        nonlocal due
        if time.monotonic() >= due:
            due = time.monotonic() + REPEAT_SECONDS
            client.put(f"$JS.API.{request}", json.dumps(body) if body else "", inbox)
        for message in client.take():
            if message.subject != inbox:
                continue
            if not message.header and "error" not in (answer := json.loads(message.payload)):
                return answer
            due = time.monotonic() + 0.1
        return None

    return until(attempt, f"success of {request}")
