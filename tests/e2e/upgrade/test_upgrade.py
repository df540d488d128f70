# SPDX-License-Identifier: Apache-2.0
"""Upgrades to a binary of the next format level, and rollbacks (S20)."""
import json

import pytest

from support.cli_run import thebes
from support.harness import binary_under_test, until
from support.releases import FORMAT_LEVEL, store_level
from support.replicas import Load, Nodes, read_all, wipe

OLD = binary_under_test()
NEW = OLD.with_name("thebes-next-level")
RAISED = f"has format level {FORMAT_LEVEL + 1} now"

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.skipif(not NEW.exists(), reason="needs the target thebes-next-level")]


def restart(node, binary):
    assert node.stop() == 0
    node.binary = binary
    node.start()


def finish(node, *flags):
    return thebes("cluster", "finish-upgrade", "-s", node.url(), *flags)


def assert_old_binary_is_refused(node):
    with pytest.raises(RuntimeError, match="higher format level than this binary supports"):
        restart(node, OLD)
    node.binary = NEW
    node.start()


async def store_one(server, connect):
    return (await (await connect(server)).jetstream(timeout=30).publish("s.a", b"x")).seq


async def test_single_node_rolls_back_until_the_upgrade_is_finished(make_server, connect):
    server = make_server(jetstream=True)
    await (await connect(server)).jetstream(timeout=30).add_stream(name="S", subjects=["s.>"])
    for seq, binary in enumerate((NEW, OLD, NEW), 1):
        restart(server, binary)
        assert await store_one(server, connect) == seq
    until(lambda: "thebes cluster finish-upgrade" in server.log_text(), "the advice in the log")
    code, out, err = finish(server, "--json")
    assert (code, json.loads(out)) == (0, {"level": FORMAT_LEVEL + 1, "level_max": FORMAT_LEVEL + 1}), err
    assert_old_binary_is_refused(server)
    assert await store_one(server, connect) == 4


async def test_level_rises_when_the_time_for_a_rollback_is_over(make_server, connect):
    server = make_server(jetstream=True, config="failpoints: true", env={"THEBES_FAILPOINT": "rollback_time_short"})
    await (await connect(server)).jetstream(timeout=30).add_stream(name="S", subjects=["s.>"])
    restart(server, NEW)
    until(lambda: RAISED in server.log_text(), "the new level", seconds=30)


def test_only_the_system_account_finishes_an_upgrade(make_server):
    server = make_server(jetstream=True, config="""system_account: SYS
        accounts { A { jetstream: enabled, users: [{user: a, password: p}] }, SYS { users: [{user: admin, password: p}] }
                   PLAIN { users: [{user: plain, password: p}] } }""")
    for user in "a", "plain":
        code, _, err = finish(server, "--user", user, "--password", "p")
        assert code == 1 and "only users of the system account" in err
    code, _, err = finish(server, "--user", "admin", "--password", "p")
    assert code == 0, err


def test_new_store_gets_the_level_of_its_binary(make_server):
    assert_old_binary_is_refused(make_server(jetstream=True, binary=NEW))


def test_new_cluster_gets_the_level_of_its_binaries(make_server):
    for node in Nodes(lambda **options: make_server(binary=NEW, **options)).start():
        until(lambda: store_level(node.store) == FORMAT_LEVEL + 1, "the level on all nodes", seconds=30)


async def test_rolling_upgrade_and_rollback_lose_nothing(make_server, connect):
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[0], allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05)
    await nc.jetstream(timeout=30).add_stream(name="S", subjects=["s.>"], num_replicas=3)
    load = Load([nc], each=2)

    async def roll(node, binary):
        restart(node, binary)
        nodes.ready()
        await load.advances(20)

    for node in nodes:
        await roll(node, NEW)
    await roll(nodes[2], OLD)
    acked = await load.end()

    delay = "node n2 runs an older version"
    for node in (nodes[0], nodes[2]):
        until(lambda: f"is not finished: {delay}" in thebes("cluster", "status", "-s", node.url())[1], "the status", seconds=30)
    until(lambda: delay in finish(nodes[0])[2], "the name of the older node", seconds=30)
    assert nodes[2].stop() == 0
    until(lambda: "node n2 is down: start the new version on every node" in finish(nodes[0])[2], "the name of the missing node", seconds=30)
    assert not any(RAISED in node.log_text() for node in nodes)

    nodes[2].binary = NEW
    nodes[2].start()
    nodes.ready()
    until(lambda: finish(nodes[1])[0] == 0, "the end of the upgrade", seconds=30)
    until(lambda: all(RAISED in node.log_text() for node in nodes), "the new level on all nodes", seconds=30)
    assert_old_binary_is_refused(nodes[2])

    assert nodes[2].stop() == 0
    wipe(nodes[2])
    nodes[2].binary = OLD
    nodes[2].start()
    until(lambda: "Upgrade this node" in nodes[2].log_text(), "the refusal of an older binary with an empty store", seconds=30)
    until(lambda: "node n2 runs, but is refused: its version is too old" in thebes("doctor", "-s", nodes[0].url())[1], "the finding", seconds=30, pause=0.2)
    restart(nodes[2], NEW)
    nodes.ready()
    until(lambda: nodes[2].log_text().count(RAISED) >= 2, "the new level of the empty store")
    assert nodes[2].log_text().count(RAISED) == 2
    assert await read_all(await connect(nodes[2])) == acked
