# SPDX-License-Identifier: Apache-2.0
"""Tags on stations, schemas and users."""
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.region_sites import PASSWORD, Region
from support.replicas import Nodes
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def tags(run, *words):
    return {tag["name"]: (tag["color"], tag["stations"], tag["schemas"], tag["users"]) for tag in lines(run("tag", "ls", *words, "--json"))}


async def test_tags_are_set_exported_saved_and_copied(make_server, connect, tmp_path):
    east, west, restored = [await Region(make_server, connect, name, more='web { listen: "127.0.0.1:-1" }').open() for name in ("east", "west", "new")]
    run, web = east.run, Web(east.server, "admin", PASSWORD)
    (schema := tmp_path / "order.json").write_text('{"type":"object"}')
    for name in "orders.eu", "old":
        good(run("station", "add", name))
    good(run("schema", "add", "order.v1", schema))
    await east.do("USER.ADD", {"name": "ann", "password": "ann-secret", "read_stations": ["*"]})
    assert "stations orders.eu, old" in good(run("tag", "add", "billing", "station", "Orders.EU", "old", "--color", "#00a5ff"))
    good(run("tag", "add", "billing", "schema", "order.v1"))
    assert web.post("tags/billing/attach", json={"users": ["ann", "admin"]}).status == 200
    assert web.post("tags/billing/detach", json={"users": ["admin"]}).json["users"] == ["ann"]
    good(run("tag", "add", "spare"))
    for words, text in [(("x", "station", "none"), "no station none"), (("Upper",), "lower-case"), (("x", "--color", "red;"), "color")]:
        bad(run("tag", "add", *words), 1, text)
    bad(run("tag", "add", "x", "group", "g"), 2, "station, schema or user")
    bad(run("tag", "detach", "x", "user", "ann"), 1, "no tag x")
    for words in ("ls",), ("add", "mine"), ("rm", "spare", "-y"):
        bad(east.run_as("ann", "ann-secret", "tag", *words), 1)
    assert [tag["name"] for tag in web.get("tags", params={"user": "ann"}).json["tags"]] == list(tags(run, "station", "old")) == ["billing"]

    good(run("station", "rm", "old", "-y"))
    until(lambda: "old" not in good(run("export")).replace("dls_full: hold", ""), "the removal of the name", pause=0.1)
    good(run("station", "add", "old"))
    wanted = {"billing": ("#00a5ff", ["orders.eu"], ["order.v1"], ["ann"]), "spare": ("#6557ff", [], [], [])}
    assert tags(run) == wanted
    (file := tmp_path / "account.yaml").write_text(good(run("export")))
    good(run("backup", tmp_path / "backup"))
    assert web.delete("tags/billing").status == 200 and list(tags(run)) == ["spare"]
    good(run("apply", "-f", file))
    assert tags(run) == wanted and not json.loads(good(run("apply", "-f", file, "--dry-run", "--json")))["changes"]
    good(restored.run("restore", tmp_path / "backup"))
    await west.follow(east)
    assert tags(restored.run) == tags(west.run) == wanted
    bad(west.run("tag", "add", "billing", "station", "old"), 1, "read-only")
    assert "attach" in good(run("audit"))


@pytest.mark.bulk
def test_every_node_has_the_tags(make_server):
    nodes = Nodes(make_server).start()
    runs = [lambda *words, node=node: thebes(*words, "--server", node.url()) for node in nodes]
    good(runs[0]("station", "add", "orders", "--replicas", "3"))
    good(runs[1]("tag", "add", "billing", "station", "orders"))
    assert [tags(run)["billing"][1] for run in runs] == [["orders"]] * 3
    good(runs[2]("station", "rm", "orders", "-y"))
    until(lambda: "orders" not in good(runs[0]("export")), "the removal of the name", pause=0.1)
