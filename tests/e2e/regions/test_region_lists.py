# SPDX-License-Identifier: Apache-2.0
"""A copy has no limits of its own, but shows those of its origin."""
import json
import re
import urllib.request

import pytest

from support.cli_run import good
from support.harness import eventually
from support.region_sites import PASSWORD
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
STATIONS = {"aged": ["--max-age", "3h"], "counted": ["--retention", "messages", "--max-msgs", "70"], "sized": ["--retention", "bytes", "--max-bytes", "1MiB"],
            "jobs": ["--retention", "ack"], "keyed": ["--retention", "key"]}
SETTINGS = ("station", "retention", "max_age", "max_msgs", "max_bytes", "storage")


def views_of(region):
    web = Web(region.server, "admin", PASSWORD)
    chart = web.get("/api/v1/map").json
    with urllib.request.urlopen(f"{region.server.monitoring}/metrics", timeout=30) as page:
        limits = re.findall(r'^(jetstream_stream_limit_\w+).*stream_name="([^"]*)".* (\S+)$', page.read().decode(), re.M)
    return {"list": [[row.get(key) for key in SETTINGS] for row in web.get("/api/v1/stations").json["stations"]],
            "map": (sorted([str(row.get(key)) for key in SETTINGS] for row in chart["stations"]), chart["edges"]),
            "pages": [web.get(f"/api/v1/stations/{name}").json["settings"] for name in STATIONS],
            "command": [json.loads(line)["config"] for line in good(region.run("station", "ls", "--json")).splitlines()],
            "metrics": sorted(limits)}


async def test_lists_on_a_copy_show_the_settings_of_the_origin(make_region):
    east, west = [await make_region(name, more='web { listen: "127.0.0.1:-1" }') for name in ("east", "west")]
    for name, options in STATIONS.items():
        good(east.run("station", "add", name, *options))
    await east.add("TO")
    await east.add("FROM", republish={"src": "FROM.>", "dest": "TO.>"})
    await west.follow(east)
    await eventually(lambda: west.do("STREAM.NAMES"), lambda answer: answer["total"] == len(STATIONS) + 2, "the copies")
    origin = views_of(east)
    assert origin["map"][1] == [{"from": "FROM", "to": "TO", "via": "republish"}] and ("jetstream_stream_limit_messages", "counted$1", "70") in origin["metrics"]
    assert views_of(west) == origin
