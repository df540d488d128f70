# SPDX-License-Identifier: Apache-2.0
"""A node that cluster.members omits joins and holds replicas, but no sole replica is moved to it unasked."""
import pytest

from support.cli_run import thebes
from support.harness import eventually, free_port
from support.replicas import Nodes, request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


class Listed(Nodes):
    members = "n0, n1, n2"

    def text(self, index):
        return super().text(index).replace("name: c,", f"name: c, members: [{self.members}],")


async def test_sole_replicas_avoid_an_unlisted_node_until_it_is_listed(make_server, connect):
    nodes = Listed(make_server, config='healing { delay: "100ms" }').start()
    nc = await connect(nodes[1])
    replicas = {f"S{i}": 1 for i in range(9)} | {"SAFE": 3}
    for name, count in replicas.items():
        assert "error" not in await request(nc, f"STREAM.CREATE.{name}", {"name": name, "num_replicas": count})

    async def on_new_node():
        infos = {name: (await request(nc, f"STREAM.INFO.{name}")).get("cluster", {}) for name in replicas}
        return {name for name, c in infos.items()
                if "n3" in [c.get("leader"), *(r["name"] for r in c.get("replicas", []))]}

    nodes.ports.append(free_port())
    nodes.start()
    code, out, error = thebes("cluster", "drain", "n0", "--server", nodes[1].url())
    assert code == 0, out + error
    replicas["NEW"] = 1
    assert "error" not in await request(nc, "STREAM.CREATE.NEW", {"name": "NEW"})
    assert await on_new_node() == {"SAFE"}

    nodes.members += ", n3"
    for index, node in enumerate(nodes.nodes):
        (node.directory / "server.conf").write_text(nodes.text(index))
        node.reload()
    await eventually(on_new_node, lambda names: len(names) > 1, "a move to the listed node")
