# SPDX-License-Identifier: Apache-2.0
"""The console's list of leaf connections."""
from playwright.sync_api import expect

from console_site import Site, check_accessibility
from harness import free_port
from leaf_sites import Sites
from steps import rows


def test_cluster_page_lists_leaf_connections_and_remotes_that_are_down(make_server, visit):
    sites, nowhere = Sites(make_server), free_port()
    hub = sites.hub(leafnodes=f'remotes: [{{ url: "nats://127.0.0.1:{nowhere}" }}]', config='web { listen: "127.0.0.1:-1" }', domain="hub")
    sites.spoke("nats", hub, name="shop")
    page = visit(Site(hub, users=False), "/cluster?tab=leafs")
    expect(rows(page, "Leaf connections")).to_contain_text("shopSpoke")
    expect(page.get_by_text(f"127.0.0.1:{nowhere}: connection refused")).to_be_visible()
    check_accessibility(page)
