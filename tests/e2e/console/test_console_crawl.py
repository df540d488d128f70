# SPDX-License-Identifier: Apache-2.0
"""Opens every page in the console's table of routes, as several users and in three states of one cluster.

crawler.js checks the text of each page and tries its actions. It holds back the requests that would change something.
They are sent at the end, and none may be refused for lack of permission.
"""
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Page

from console_site import PASSWORD, Site
from steps import answer, produce, take
from support.harness import nth_seq, until
from support.replicas import Nodes

CRAWLER = Path(__file__).with_name("crawler.js")
CONFIG = f"""web {{ listen: "127.0.0.1:-1" }}
    accounts {{ SHOP {{ jetstream: enabled, users: [{{ user: root, password: "{PASSWORD}" }}] }}
                SYS {{ users: [{{ user: operator, password: "{PASSWORD}" }}] }} }}
    system_account: SYS
    functions {{ enabled: true, timeout: 60s }}, require_landlock: false"""
USERS = {
    "viewer": ["--view", "*", "--payloads"],
    "reader": ["--read", "orders,mails"],
    "writer": ["--write", "orders,mails,fresh", "--subscribe", "fresh"],
}
# The value of a route's parameter, by the word before it. A new word needs an entry, and its object in `fill`.
PARAMETERS = {"stations": "orders", "groups": "billing", "messages": str(nth_seq(1)), "queues": "mails", "nodes": "n0",
              "flows": "copy", "schemas": "order", "functions": "same", "buckets": "flags", "objects": "files"}
# The values of required fields. A form that needs an address is not sent, so that the server contacts nobody.
FIELDS = {"name": "fresh", "station": "orders", "from": "orders", "schema": "order", "key": "fresh",
          "password": PASSWORD, "repeated": PASSWORD}

type Change = dict[str, Any]


def fill(site: Site) -> None:
    """Creates one object of each kind, with a dead letter, an unacknowledged message and a delayed job."""
    site.cli("station", "add", "orders", "--group", "billing", "--lineage")
    site.cli("station", "add", "copies")
    site.cli("queue", "add", "mails")
    site.cli("job", "add", "mails", "now", "--id", "first")
    site.cli("job", "add", "mails", "later", "--id", "second", "--delay", "1d")
    produce(site, "orders", ['{"id": 1}', '{"id": 2}', '{"id": 3}'])
    for station, group, count in [("orders", "billing", 2), ("mails", "workers", 1)]:
        answer(site, station, group, "refuse", take(site, station, group, count)[:1])
    site.api("POST", "flows/copy", {"from": ["orders"], "to": "copies"})
    site.api("POST", "schemas/order/versions", {"schema_type": "json", "content": "{}"})
    source = "def handler(payload, headers, inputs):\n    return payload, headers\n"
    site.api("POST", "functions/same/versions", {"language": "python", "source": source})
    site.api("POST", "buckets", {"name": "flags"})
    site.api("PUT", "buckets/flags/keys/open", b"yes")
    site.api("POST", "object-stores", {"name": "files"})
    site.api("PUT", "object-stores/files/objects/note", b"text")
    for name, rights in USERS.items():
        site.cli("user", "add", name, *rights, input=PASSWORD)


def paths_of(page: Page) -> list[str]:
    patterns = page.evaluate("async () => (await import('./lib/routes.js')).ROUTES.map((route) => route.path)")
    paths = [re.sub(r"(\w+)/:\w+", lambda found: f"{found[1]}/{PARAMETERS[found[1]]}", each) for each in patterns]
    return [*paths, "/stations/orders/groups/flow~copy"]


def crawl(pages: dict[str, Page], state: str, changes: dict[str, list[Change]]) -> list[str]:
    """Lets the users look at all pages at the same time. Returns the faults, and adds to `changes`."""
    for page in pages.values():
        page.evaluate("(args) => void (window.crawling = crawl(...args))", [paths_of(page), FIELDS])
    faults = []
    for user, page in pages.items():
        found = page.evaluate("crawling")
        faults += [f"{state}, {user}: {fault}" for fault in found["faults"]]
        changes[user] += found["changes"]
    return faults


def refusals(site: Site, user: str, page: Page, changes: list[Change]) -> list[str]:
    """Sends the changes, the removals last. Returns those for which the user lacks the permission."""
    distinct = {(change["method"], change["url"], change["body"]): change for change in changes}
    refused = []
    for change in sorted(distinct.values(), key=lambda change: change["method"] == "DELETE"):
        reply = page.context.request.fetch(site.base + change["url"], method=change["method"],
                                           headers=change["headers"], data=change["body"])
        assert reply.status != 401, change
        if reply.status == 403:
            refused.append(f"{user}: {change['action']}: {reply.json()['error']['message']}")
    return refused


@pytest.mark.bulk
def test_every_page_works_for_every_user_in_every_state(make_server: Callable[..., Any],
                                                        visit: Callable[..., Page]) -> None:
    nodes = Nodes(make_server, config=CONFIG).start()
    site = Site(nodes[0])
    fill(site)
    pages = {user: visit(site, None, user=user) for user in [*USERS, "root", "operator"]}
    for page in pages.values():
        page.allowed.append("Failed to load resource")
        page.add_init_script(path=CRAWLER)
        page.goto(site.base)
    changes: dict[str, list[Change]] = {user: [] for user in pages}
    faults = crawl(pages, "healthy", changes)

    main_pages = {user: pages[user] for user in ("root", "viewer", "reader")}
    nodes[2].kill()
    until(lambda: site.api("GET", "session")["health"]["nodes_online"] == 2, "the loss of a node")
    faults += crawl(main_pages, "one node down", changes)
    nodes[1].kill()
    until(lambda: not site.api("GET", "session")["health"]["has_leader"], "the loss of the majority")
    faults += crawl(main_pages, "no majority", changes)

    nodes[1].start()
    nodes[2].start()
    nodes.ready()
    for user, page in pages.items():
        page.close()
        faults += refusals(site, user, page, changes[user])
    assert not faults, "\n".join(faults)
    assert all(len(changes[user]) >= least for user, least in [("reader", 3), ("writer", 3), ("root", 30)])
