# SPDX-License-Identifier: Apache-2.0
"""Two clusters with the same name, and a node whose routes lead to the wrong one."""
import re
import shutil
from types import SimpleNamespace

import pytest

from support.harness import free_port, until
from support.releases import earlier_releases
from support.replicas import Nodes

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
REFUSED = "is refused: its store belongs to another cluster"


class Staging(Nodes):
    def text(self, index):
        return super().text(index).replace("server_name: n", "server_name: staging")


def set_routes(server, *clusters):
    routes = ", ".join(f'"nats://127.0.0.1:{port}"' for nodes in clusters for port in nodes.ports)
    path = server.directory / "server.conf"
    path.write_text(re.sub(r"routes: \[.*?\]", f"routes: [{routes}]", path.read_text()))


def restart(server, *clusters):
    assert server.stop() == 0
    set_routes(server, *clusters)
    server.start()


def wait_for_mesh(servers):
    """Waits until each server offers its clients exactly these servers."""
    urls = {f"127.0.0.1:{server.port}" for server in servers}
    until(lambda: all(set(server.info().get("connect_urls", [])) == urls for server in servers), "a mesh", pause=0.05)


async def test_a_node_with_the_routes_of_another_cluster_opens_none(make_server):
    production, staging = Nodes(make_server).start(), Staging(make_server).start()
    restart(staging[0], production)
    until(lambda: all(f"node staging0 {REFUSED}" in node.log_text() for node in production.nodes), "refusals")
    until(lambda: "belongs to another cluster" in staging[0].log_text(), "the reason on the other side")
    wait_for_mesh(staging.nodes)

    # An empty store joins the cluster of its routes, although the stray node keeps dialing it.
    assert production[0].stop() == 0
    shutil.rmtree(production[0].store)
    production[0].start()
    production.ready()
    wait_for_mesh(production.nodes)
    assert all(node.log_text().count(REFUSED) == 1 for node in production.nodes[1:])
    assert not any("Route to node staging" in node.log_text() for node in production.nodes[1:])

    restart(staging[0], staging)
    staging.ready()


async def test_a_node_without_jetstream_is_in_one_cluster_and_follows_its_routes(make_server):
    production, staging = Nodes(make_server).start(), Staging(make_server).start()
    edge = make_server(config=f"""server_name: edge
        cluster {{ name: c, listen: "127.0.0.1:{free_port()}", routes: [] }}""")
    restart(edge, production)
    wait_for_mesh([edge, *production.nodes])

    set_routes(edge, production, staging)
    edge.reload()
    until(lambda: all("node edge is refused" in node.log_text() for node in staging.nodes), "refusals")
    wait_for_mesh([edge, *production.nodes])
    wait_for_mesh(staging.nodes)

    set_routes(edge, staging)
    edge.reload()
    wait_for_mesh([edge, *staging.nodes])
    wait_for_mesh(production.nodes)


async def test_a_node_follows_its_routes_to_a_node_that_it_has_refused(make_server):
    production, staging = Nodes(make_server).start(), Staging(make_server).start()
    port = free_port()
    edge = make_server(config=f"""server_name: edge
        cluster {{ name: c, listen: "127.0.0.1:{port}", routes: [] }}""")
    of_edge = SimpleNamespace(ports=[port])
    set_routes(staging[0], staging, of_edge)
    staging[0].reload()
    wait_for_mesh([edge, *staging.nodes])
    for node in production.nodes:
        set_routes(node, production, of_edge)
        node.reload()
    until(lambda: all(f"node n{index} {REFUSED}" in edge.log_text() for index in range(3)), "refusals")

    set_routes(edge, production)
    edge.reload()
    wait_for_mesh([edge, *production.nodes])
    wait_for_mesh(staging.nodes)


@pytest.mark.release
@pytest.mark.parametrize("old", earlier_releases("THEBES_PREVIOUS_BIN"))
async def test_a_cluster_of_the_previous_release_is_disconnected(make_server, old):
    production = Nodes(make_server).start()
    staging = Staging(lambda **options: make_server(binary=old, **options)).start()
    restart(staging[0], production)
    until(lambda: all(f"node staging0 {REFUSED}" in node.log_text() for node in production.nodes), "refusals")
    until(lambda: "it refused: each of the two nodes" in staging[0].log_text(), "a refused handshake")
    wait_for_mesh(production.nodes)
    wait_for_mesh(staging.nodes)
