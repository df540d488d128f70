# SPDX-License-Identifier: Apache-2.0
"""TLS, the REST routes, the metrics and the alert of a region; large backlogs, and flows."""
import asyncio
import json
from pathlib import Path

import pytest

from monitoring.targets import Hooks
from support.cli_run import bad, good
from support.harness import eventually
from support.hostile_schemas import compiled
from support.region_sites import PASSWORD, become_equal, messages_of
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


@pytest.mark.bulk
async def test_rest_metrics_and_the_alert_show_a_lost_origin(east, make_region):
    west = await make_region("west", more='web { listen: "127.0.0.1:-1" }')
    web = Web(west.server, "admin", PASSWORD)
    await east.add("s")
    assert web.get("/api/v1/region").json["role"] == "none"
    assert web.post("/api/v1/region/follow", json={"url": east.url, "user": "admin", "password": PASSWORD}).status == 200
    await west.status(lambda s: s["role"] == "following" and s["settled"])
    assert web.delete("/api/v1/region").status == 409
    assert (west.metric("region_connected"), west.metric("region_epoch"), west.metric("region_lag_messages")) == ([1], [1], [0])
    with Hooks() as hooks:
        good(west.run("alert", "add", "copy", "--on", "region", "--region-lag", "1s", "--interval", "100ms", "--webhook", hooks.url("copy")))
        east.server.kill()
        assert "behind its origin" in json.dumps(hooks.changes("copy", 1))
        assert west.metric("region_connected") == [0] and west.metric("region_lag_seconds")[0] >= 1
        assert web.post("/api/v1/region/promote", json={"force": True}).json["unplanned"]
        assert len(hooks.changes("copy", 2)) == 2


@pytest.mark.bulk
async def test_tls_checks_the_certificate_of_the_origin(make_region, west, tmp_path):
    made = await asyncio.create_subprocess_exec("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=east",
                                                "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "key.pem", "-out", "cert.pem", cwd=tmp_path)
    assert await made.wait() == 0
    east = await make_region("east", leaf=f'tls {{ cert_file: "{tmp_path}/cert.pem", key_file: "{tmp_path}/key.pem" }}')
    await east.add("s")
    bad(west.follow_command(east), 1, "requires TLS")
    east.url = east.url.replace("nats-leaf", "tls")
    bad(west.follow_command(east), 1, "TLS handshake error")
    good(west.follow_command(east, "--tls-ca-file", tmp_path / "cert.pem"))
    await become_equal(west, east, "s")


@pytest.mark.bulk
async def test_a_backlog_with_scattered_removals_is_copied(east, west):
    await east.add("keys", max_msgs_per_subject=1, compression="s2")
    await east.add("large")

    async def overwrite(numbers):
        for first in range(0, len(numbers), 500):
            await asyncio.gather(*(east.send(f"keys.{n}", n) for n in numbers[first:first + 500]))

    await overwrite(range(30000))
    for number in range(200):
        await east.send("large.a", str(number).ljust(65000))
    await west.follow(east)
    await overwrite(range(0, 30000, 7))
    await west.promote()
    for stream in ("keys", "large"):
        here, there = [(await side.do(f"STREAM.INFO.{stream}", {"deleted_details": True}))["state"] for side in (west, east)]
        assert here == there
    await west.send("keys.1", "new")
    assert (await west.do("STREAM.INFO.keys"))["state"]["messages"] == 30000


@pytest.mark.bulk
@pytest.mark.store_files
async def test_a_promotion_waits_for_space_in_the_journal(east, make_region, tmp_path):
    switch = tmp_path / "hang"
    library = compiled("hanging_sync.so", [Path(__file__).parents[1] / "hostile" / "hanging_sync.c"], "-fPIC", "-shared")
    west = await make_region("west", env={"LD_PRELOAD": str(library), "HANGING_SYNC_FILE": str(switch), "ASAN_OPTIONS": "verify_asan_link_order=0"})
    await west.follow(east, stations=["other"])
    counts = {60000: 80, 2000: 100, 1: 300}  # by size: each stream fills the space that is too small for the one before
    for size in counts:
        await west.add(f"s{size}")
    switch.touch()
    for size, count in counts.items():
        for _ in range(count):
            await west.nc.publish(f"s{size}.a", b"x" * size)
            await west.nc.flush()
    answers = await west.nc.subscribe(west.nc.new_inbox())
    await west.nc.publish("$JS.API.THEBES.REGION.PROMOTE", b'{"planned": true}', reply=answers.subject)
    await west.nc.flush()
    switch.unlink()
    assert "error" not in json.loads((await answers.next_msg(60)).data)


@pytest.mark.bulk
async def test_flows_and_mirrors_run_only_in_the_writable_region(east, west):
    await east.add("in")
    await east.add("out")
    await east.do("STREAM.CREATE.m", {"name": "m", "mirror": {"name": "in"}})
    await east.do("STREAM.CREATE.all", {"name": "all", "sources": [{"name": "in"}]})
    good(east.run("flow", "add", "f", "--from", "in", "--to", "out", "--subject", "out.a"))
    await east.fill("in.a", range(3))

    async def have(side, count, *streams):
        for stream in streams:
            await eventually(lambda stream=stream: messages_of(side.nc, stream), lambda found: len(found) == count, f"{count} messages in {stream}")

    await have(east, 3, "out", "m", "all")
    await west.follow(east)
    await west.promote()
    await east.follow(west)
    await west.fill("in.a", range(3, 5))
    await have(east, 5, "in", "m", "all", "out")
    await east.promote()
    await east.fill("in.a", [5])
    await have(east, 6, "out", "m", "all")
    assert (await east.status())["saved"] == []


async def test_a_flow_continues_at_the_position_of_the_other_region(east, west):
    async def has_done(side, count):
        await eventually(lambda: side.ask("CONSUMER.INFO.in.flow~f"), lambda info: info.get("ack_floor", {}).get("stream_seq") == count, "the acks of the flow")
        assert len(await messages_of(side.nc, "out")) == count

    for name in "in", "out", "east-only":
        await east.add(name)
    flow = "flow", "add", "f", "--from", "in", "--to", "out", "--subject", "out.a"
    good(east.run(*flow))
    good(east.run("flow", "add", "g", "--from", "in", "--to", "east-only", "--subject", "east-only.a"))
    await east.fill("in.a", range(3))
    await has_done(east, 3)
    await east.do("STREAM.PURGE.in", {"seq": 3})
    await west.follow(east)
    await west.promote()
    await west.fill("in.a", [3])
    await has_done(west, 4)
    assert await west.refusal("CONSUMER.DELETE.in.flow~f")
    assert "missed" not in good(west.run("flow", "info", "f"))
    good(west.run("flow", "rm", "g", "--yes"))

    await east.follow(west)
    await east.promote()
    await east.fill("in.a", [4])
    await has_done(east, 5)


@pytest.mark.bulk
@pytest.mark.parametrize("move", ["planned", "force", "restore"])
async def test_missed_messages_of_a_flow_survive_a_switch(east, west, move, tmp_path):
    """The flow has stored the first gap. The second one has pending messages, which the group's ack floor passes."""
    async def shows(side, **wanted):
        return await eventually(lambda: side.do("THEBES.FLOW.INFO.f"), lambda info: wanted.items() <= info.items(), str(wanted))

    async def has_both_gaps(side):
        await side.fill("in.a", [side.url])
        info = await shows(side, state="running", lag=0)
        assert (info["missed"], len(info["partitions"][0]["missed_ranges"])) == (5, 2), info

    for name in "in", "out":
        await east.add(name)
    flow = "flow", "add", "f", "--from", "in", "--to", "out", "--subject", "out.a"
    good(east.run(*flow, "--paused"))
    await east.fill("in.a", range(1, 5))
    await east.do("STREAM.PURGE.in", {"seq": 4})
    good(east.run("flow", "resume", "f"))
    await shows(east, lag=0, missed=3)
    await east.do("STREAM.DELETE.out")
    await east.fill("in.a", [5, 6])
    await shows(east, state="waiting")
    good(east.run("flow", "pause", "f"))
    await east.do("STREAM.PURGE.in")
    await shows(east, state="paused", missed=5)
    await east.add("out")

    if move == "restore":
        good(east.run("backup", tmp_path / "backup"))
        good(west.run("restore", tmp_path / "backup"))
        good(west.run("flow", "resume", "f"))
    else:
        await west.follow(east)
        await west.status(lambda status: status["up_to_date"], "a current copy")
        if move == "force":
            east.server.kill()
        await west.promote(**{move: True})
        good(west.run("flow", "resume", "f"))
    await has_both_gaps(west)
    if move == "planned":
        await east.follow(west)
        await east.promote()
        await has_both_gaps(east)
