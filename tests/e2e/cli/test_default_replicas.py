# SPDX-License-Identifier: Apache-2.0
"""stations { default_replicas } applies to new stations and to the buckets that REST makes, and to nothing else."""
import json

import pytest

from support.cli_run import good, thebes
from support.harness import eventually
from support.replicas import Nodes, request
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
DEFAULT = "stations { default_replicas: 3 }"
USERS = """no_auth_user: all
    authorization { users: [{ user: all, password: p }, { user: blind, password: p, permissions: { publish: { deny: "$JS.API.STREAM.INFO.>" } } }] }
    """


async def test_only_new_stations_get_the_default(make_server, connect, tmp_path):
    defaults, file = tmp_path / "defaults.conf", tmp_path / "stations.yaml"
    defaults.write_text("stations {}")
    nodes = Nodes(make_server, config=f'{USERS}include "{defaults}"').start()
    nc = await connect(nodes[0])

    def run(*words):
        return good(thebes(*words, "--server", nodes[0].url(), "--timeout", "30s"))
    assert "not replicated" in run("station", "add", "old")
    defaults.write_text(DEFAULT)
    nodes[0].reload()
    await eventually(lambda: request(nc, "THEBES.STATION.LIST"), lambda answer: answer.get("default_replicas") == 3, "the reload")

    assert "not replicated" in run("station", "add", "old")
    run("station", "add", "old", "--user", "blind", "--password", "p")
    run("station", "add", "old", "--partitions", "2", "--max-age", "1h")
    for words in (["new"], ["new"], ["one", "--replicas", "1"]):
        assert "not replicated" not in run("station", "add", *words)
    file.write_text("stations: { old: { partitions: 2 }, new: {}, applied: {}, applied-one: { replicas: 1 } }")
    for _ in range(2):
        run("apply", "-f", file)
    await request(nc, "THEBES.STATION.CREATE", {"station": "requested"}, timeout=30)
    await request(nc, "STREAM.CREATE.PLAIN", {"name": "PLAIN"}, timeout=30)
    listed = await eventually(lambda: request(nc, "STREAM.LIST"), lambda page: "missing" not in page, "all leaders")
    found = {each["config"]["name"]: each["config"]["num_replicas"] for each in listed["streams"]}
    assert found == {"old$1": 1, "old$2": 1, "new$1": 3, "one$1": 1, "applied$1": 3, "applied-one$1": 1, "requested$1": 3, "PLAIN": 1}


async def test_new_buckets_of_the_rest_api_get_the_default(make_server, connect, tmp_path):
    defaults = tmp_path / "defaults.conf"
    defaults.write_text("stations {}")
    nodes = Nodes(make_server, config=f'web {{ listen: "127.0.0.1:-1" }}\ninclude "{defaults}"').start()
    nc, web = await connect(nodes[0]), Web(nodes[0])

    def add(name, **more):
        return [web.post(f"/api/v1/{kind}", json={"name": name, **more}).json["replicas"] for kind in ("buckets", "object-stores")]
    assert add("old") == [1, 1]
    defaults.write_text(DEFAULT)
    nodes[0].reload()
    await eventually(lambda: request(nc, "THEBES.STATION.LIST"), lambda answer: answer.get("default_replicas") == 3, "the reload")
    assert (add("old"), add("new"), add("one", replicas=1)) == ([1, 1], [3, 3], [1, 1])


def test_a_single_node_ignores_the_default(make_server):
    url = make_server(config=DEFAULT, jetstream=True).url()
    assert "not replicated" not in good(thebes("station", "add", "orders", "--server", url))
    assert json.loads(good(thebes("station", "ls", "--json", "--server", url)))["config"]["num_replicas"] == 1
