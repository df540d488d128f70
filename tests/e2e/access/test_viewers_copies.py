# SPDX-License-Identifier: Apache-2.0
"""A viewer stays one in restarts, exports, backups and regions."""

import pytest

from support.cli_run import good
from support.harness import eventually, until
from support.region_sites import Region
from test_users import ACCEPTED, SECRET, verdict

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

NO_STATIONS = {"read_stations": [], "write_stations": [], "deny_read_stations": [], "deny_write_stations": []}
VIEWER = {"name": "ann", "user_type": "viewer", "view_stations": ["ord*"], "view_payloads": True, **NO_STATIONS}


@pytest.fixture
def site(make_server, connect):
    return lambda name, **options: Region(make_server, connect, name, **options).open()


@pytest.fixture
async def east(site):
    region = await site("east")
    good(region.run("user", "add", "ann", "--view", "ord*", "--payloads", input=SECRET))
    return region


async def users(region):
    return [{key: value for key, value in user.items() if key != "created"} for user in (await region.do("USER.LIST"))["users"]]


async def test_a_viewer_is_exported_applied_restored_and_kept(east, site, tmp_path):
    west, file = await site("west"), tmp_path / "thebes.yaml"
    good(west.run("user", "add", "ann", "--management", input=SECRET))
    file.write_text("users: {ann: {view: ['*'], write: ['*']}}")
    assert "a viewer has no permissions other than" in west.run("apply", "-f", file, "-y")[2]
    file.write_text(good(east.run("export")))
    good(west.run("apply", "-f", file, "-y"))
    assert await users(west) == [VIEWER]
    file.write_text("users: {ann: {read: []}}")
    assert "no longer a viewer" in good(west.run("apply", "-f", file, "-y"))
    assert await users(west) == [{"name": "ann", "user_type": "application", **NO_STATIONS}]
    west = await site("north")  # a restore skips a user that was removed
    good(east.run("backup", tmp_path / "backup"))
    good(west.run("restore", tmp_path / "backup"))
    assert west.server.stop() == 0
    west.server.start()
    assert await users(await west.open()) == [VIEWER] and verdict(west.server, "ann") == ACCEPTED


@pytest.mark.bulk
async def test_a_viewer_cannot_be_a_leaf_node(east, site):
    west = await site("west", leaf=f'remotes: [{{ url: "nats-leaf://ann:{SECRET}@127.0.0.1:{east.leaf_port}" }}]')
    until(lambda: "Authorization Violation" in west.server.log_text(), "the refusal")
    good(east.run("user", "set", "ann", "--application", "--all-stations"))
    until(lambda: "west" in good(east.run("leaf", "ls")), "the connection", seconds=60, pause=0.2)


@pytest.mark.bulk
async def test_a_region_copies_a_viewer(east, site):
    west = await site("west")
    await west.follow(east)
    assert await users(west) == [VIEWER] and verdict(west.server, "ann") == ACCEPTED
    good(east.run("user", "set", "ann", "--no-payloads"))
    await eventually(lambda: users(west), lambda found: found == [VIEWER | {"view_payloads": False}], "the new rights")
