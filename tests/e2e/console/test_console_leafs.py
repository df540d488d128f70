# SPDX-License-Identifier: Apache-2.0
"""The console's lists of links, leaf connections and gateways."""
import re

import pytest
from playwright.sync_api import expect

from console_site import Site, check_accessibility
from steps import rows
from support.gateway_sites import Mesh, joined, listing
from support.harness import free_port
from support.leaf_sites import Sites


def test_cluster_page_lists_leaf_connections_and_remotes_that_are_down(make_server, visit):
    sites, nowhere = Sites(make_server), free_port()
    hub = sites.hub(leafnodes=f'remotes: [{{ url: "nats://127.0.0.1:{nowhere}" }}]', config='web { listen: "127.0.0.1:-1" }', domain="hub")
    sites.spoke("nats", hub, name="shop")
    page = visit(Site(hub, users=False), "/cluster?tab=leafs")
    expect(rows(page, "Leaf connections")).to_contain_text("shopSpoke")
    expect(page.get_by_text(f"127.0.0.1:{nowhere}: connection refused")).to_be_visible()
    check_accessibility(page)


@pytest.mark.bulk
def test_cluster_page_lists_gateways_and_clusters_that_are_down(make_server, visit):
    mesh = Mesh(make_server)
    west = mesh.cluster("west", "nats")
    east = mesh.cluster("east", gateway=listing(west), config='web { listen: "127.0.0.1:-1" }', jetstream=True)
    joined(east, west)
    page = visit(Site(east[0], users=False), "/cluster?tab=gateways")
    expect(rows(page, "Gateways")).to_contain_text("westeast1Connected")
    expect(page.locator(".badge.good", has_text="Connected")).to_be_visible()
    west[0].kill()
    expect(page.get_by_text("east1 cannot connect to cluster west")).to_be_visible()
    expect(page.locator(".badge.bad", has_text="Down")).to_be_visible()
    check_accessibility(page)


def test_cluster_page_lists_links_and_shows_full_memory(make_server, visit):
    sites, nowhere = Sites(make_server), free_port()
    hub = sites.hub(leafnodes=f'remotes: [{{ url: "nats://127.0.0.1:{nowhere}" }}]', domain="hub",
                    config='web { listen: "127.0.0.1:-1" }')
    sites.spoke("thebes", hub, name="shop")
    page = visit(Site(hub, users=False), "/cluster?tab=links")
    expect(rows(page, "Links").filter(has_text="shop")).to_contain_text(re.compile(r"OK[\d.]+ m?s"))
    expect(rows(page, "Links").filter(has_text=f"127.0.0.1:{nowhere}")).to_contain_text("Down")
    check_accessibility(page)

    def fill_memory(route):
        cluster = route.fetch().json()
        assert cluster["nodes"][0]["memory_full"] is False
        route.fulfill(json={**cluster, "nodes": [{**cluster["nodes"][0], "memory_full": True}]})
    page.route("**/api/v1/cluster", fill_memory)
    expect(page.locator(".node .badge.bad")).to_have_text("Memory full")
    page.unroute_all(behavior="wait")
