# SPDX-License-Identifier: Apache-2.0
"""What a store's format level or an older server lacks is refused with the reason, and never done in another way."""
import json
import os
from pathlib import Path

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import binary_under_test, free_port
from support.leaf_sites import BINARIES
from support.replicas import Nodes, lead_at, request
from support.web_client import Web
from test_released_stores import CONFIG, unpack

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

LEVEL_4 = os.environ.get("THEBES_LEVEL_4_BIN")  # built from version 0.1.0-level4
REASON = "thebes cluster finish-upgrade"
DELAYS = ["produce orders x --delay 1h", "produce orders x --at 2126-01-01T00:00:00Z", "produce orders x -H Thebes-Delay:1h"]
BATCHES = ["station add new --batches atomic", "station add new --batches fast", "station set orders --batches all"]
OTHERS = ["station add new --counters", "station add new --retention key", "station add new --lineage", "station add new --mirror orders",
          "station add new --sources orders", "station add new --tier cold", "group add orders big --where payload.total>1",
          "flow add copy --from orders --to new", "account add tenant", "region status", "audit"]


def runner(server):
    return lambda command: thebes(*command.split(), "--server", server.url(), "--timeout", "30s")


def stored(run):
    return {s["station"]: s["state"]["messages"] for s in lines(run("station ls --json")) if s["station"] in ("orders", "new")}


async def check_refusals(server, nc, tmp_path, commands):
    run = runner(server)
    (tmp_path / "new.yaml").write_text("stations:\n  new:\n    batches: atomic\n")
    for command in commands:
        bad(result := run(command), 1, REASON)
        assert "other settings" not in result[2]  # nothing is done in part
    code, out, err = run(f"apply -f {tmp_path / 'new.yaml'}")
    assert code == 1 and REASON in out + err
    for answer in (Web(server).post("stations/orders/messages", params={"delay": "1h"}, data=b"x"),
                   Web(server).post("stations", json={"name": "new", "batches": "atomic"})):
        assert answer.status == 409 and REASON in answer.message
    for headers in ({"Thebes-Delay": "1h"}, {"Nats-Schedule": "@hourly"}, {"Nats-Schedule-Next": "purge", "Nats-Scheduler": "orders$1.a"},
                    {"Nats-Incr": "+1"}, {"Nats-Batch-Id": "b"}):
        assert "error" in json.loads((await nc.request("orders$1.final", b"x", headers=headers, timeout=30)).data)
    for setting in ({"allow_msg_schedules": True}, {"allow_msg_counter": True}, {"persist_mode": "async"}):
        assert "error" in await request(nc, "STREAM.CREATE.NEW", {"name": "NEW", **setting})
    assert stored(run) == {"orders": 0}


async def test_a_store_of_level_4_refuses_the_features_of_level_5_until_the_upgrade_is_finished(make_server, connect, tmp_path):
    unpack(Path(__file__).parents[1] / "upgrade/stores" / "0.1.0-level4.tar.xz", tmp_path)
    server = make_server("--web", "127.0.0.1:-1", jetstream=True, config=CONFIG)
    run = runner(server)
    good(run("station add orders"))
    await check_refusals(server, await connect(server), tmp_path, DELAYS + BATCHES + OTHERS)
    good(run("cluster finish-upgrade"))
    assert "delayed" in good(run(DELAYS[0])) and stored(run) == {"orders": 0}
    good(run(BATCHES[0]))


def test_a_store_of_level_6_has_no_quota_until_the_upgrade_is_finished(make_server, tmp_path):
    unpack(Path(__file__).parents[1] / "upgrade/stores" / "0.3.0.tar.xz", tmp_path)
    run = runner(make_server(jetstream=True, config=CONFIG))
    bad(run("quota set --msgs-per-sec 1000"), 1, REASON)
    assert REASON in good(run('request $JS.API.THEBES.OBJECT.PUT.quota.any {"fields":{"msgs_per_sec":1000}} --raw'))
    good(run("cluster finish-upgrade"))
    good(run("quota set --msgs-per-sec 1000"))


def test_a_store_of_level_7_delivers_nothing_ahead_until_the_upgrade_is_finished(make_server, tmp_path):
    unpack(Path(__file__).parents[1] / "upgrade/stores" / "0.4.0.tar.xz", tmp_path)
    run = runner(make_server(jetstream=True, config=CONFIG))
    for command in ("station add tasks", "group add tasks ordered --ordered-by key", "produce tasks a --key a -n 100", "produce tasks b --key b",
                    "produce tasks later --delay 1h", "schedule rm tasks 102"):
        good(run(command))
    newer = ["station add new --priorities", "group add tasks fair --per-key 1", "group add tasks slow --rate 1/s", "cancel tasks 50"]
    for command in newer:
        bad(run(command), 1, REASON)
    assert good(run("consume tasks --group ordered --no-ack")).split() == ["a", "b"]
    assert "thebes_position" not in good(run("request $JS.API.CONSUMER.INFO.tasks$1.ordered {} --raw"))
    good(run("cluster finish-upgrade"))
    for command in newer:
        good(run(command))


def test_a_store_of_level_7_has_no_refusing_quota_until_the_upgrade_is_finished(make_server, tmp_path):
    unpack(Path(__file__).parents[1] / "upgrade/stores" / "0.4.0.tar.xz", tmp_path)
    run = runner(make_server(jetstream=True, config=CONFIG))
    good(run("quota set --msgs-per-sec 1000 --no-refuse"))
    bad(run("quota set --refuse"), 1, REASON)
    assert REASON in good(run('request $JS.API.THEBES.OBJECT.PUT.quota.any {"fields":{"msgs_per_sec":1000,"refuse":true}} --raw'))
    good(run("cluster finish-upgrade"))
    good(run("quota set --refuse"))


def test_a_store_of_level_7_has_no_overlapping_transforms_until_the_upgrade_is_finished(make_server, tmp_path):
    unpack(Path(__file__).parents[1] / "upgrade/stores" / "0.4.0.tar.xz", tmp_path)
    run = runner(make_server(jetstream=True, config=CONFIG))
    create = 'request $JS.API.STREAM.CREATE.X {"name":"X","sources":[{"name":"O","subject_transforms":[{"src":"a.*"},{"src":"*.b"}]}]} --raw'
    assert REASON in good(run(create))
    good(run("cluster finish-upgrade"))
    assert "did_create" in good(run(create))


def test_a_store_of_level_7_has_no_option_migrations_until_the_upgrade_is_finished(make_server, tmp_path):
    unpack(Path(__file__).parents[1] / "upgrade/stores" / "0.4.0.tar.xz", tmp_path)
    run = runner(make_server(jetstream=True, config=CONFIG))
    url = f"postgres://shop@127.0.0.1:{free_port()}/shop"
    good(run(f"connector add plain {url}"))
    good(run("station add changes"))
    commands = [f"connector add db {url}?migrations=wait", "flow add writer --from changes --to plain:t?format=changes&migrations=follow",
                "flow add reader --from plain:p?migrations=wait --to changes"]
    for command in commands:
        bad(run(command), 1, REASON)
    good(run("cluster finish-upgrade"))
    good(run(commands[0]))


@pytest.mark.skipif(not LEVEL_4, reason="needs a binary of format level 4 in THEBES_LEVEL_4_BIN")
async def test_a_leader_of_level_4_gets_no_delayed_message(make_server, connect, tmp_path):
    nodes = Nodes(lambda **options: make_server(binary=Path(LEVEL_4), **options), journal="slot_size: 4MB, slot_count: 4",
                  balances_leaders=True).start()  # that release does not know the setting
    good(runner(nodes[0])("station add orders --replicas 3"))
    assert nodes[0].stop() == 0
    nodes[0].binary = binary_under_test()
    nodes[0].flags += ["--web", "127.0.0.1:-1"]
    nodes[0].start()
    nc = await connect(nodes.ready()[0])
    await lead_at(nc, "n1", "orders$1")
    await check_refusals(nodes[0], nc, tmp_path, [*DELAYS, *BATCHES, "schedule ls orders", "cluster drain n2"])
    bad(runner(nodes[1])(DELAYS[0]), 1, "nothing was stored", REASON)
    bad(runner(nodes[1])(BATCHES[2]), 1, "no batches")


def test_produce_sends_no_delayed_message_to_a_nats_server(make_server):
    run = runner(make_server(binary=BINARIES["nats"], jetstream=True))
    good(run("station add orders"))
    for command in DELAYS:
        bad(run(command), 1, "nothing was stored", "does not know delayed messages")
    assert stored(run) == {"orders": 0}
