# SPDX-License-Identifier: Apache-2.0
"""`$JS.API.THEBES.STATION.…` and `GROUP.…` as a NATS client sends them, and the command line where a server lacks them."""
import asyncio

import pytest

from support.cli_run import good, lines, thebes
from support.harness import binary_under_test
from support.releases import earlier_releases
from support.replicas import Nodes, request

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

FIRST = {"deliver_policy": "all"}
INVALID, DENIED, NO_STATION, LOSS = 15600, 15601, 15603, 15605


async def ask(nc, name, **body):
    return await request(nc, f"THEBES.{name}", {"station": "jobs", "timeout": 30 * 10**9, **body}, timeout=60)


async def done(nc, name, **body):
    answer = await ask(nc, name, **body)
    assert "error" not in answer, answer
    return answer


async def refusal(nc, name, **body):
    return (await ask(nc, name, **body))["error"]["err_code"]


async def test_the_life_of_a_station_through_every_node(make_server, connect):
    nodes = Nodes(make_server).start()
    a, b, c = [await connect(node) for node in nodes.nodes]
    assert (await done(a, "STATION.CREATE", partitions=2, config={"retention": "interest", "num_replicas": 3}))["partitions"] == 2
    assert (await done(b, "GROUP.CREATE", group="G.1", changes={"max_deliver": 4}))["created"]
    assert (await done(c, "STATION.GROW", partitions=3))["previous_partitions"] == 2
    for number in range(30):
        await a.jetstream(timeout=30).publish(f"jobs${number % 3 + 1}.final", b"x")
    resets = await asyncio.gather(*(done(nc, "GROUP.RESET", group="g.1", start=FIRST) for nc in (a, b, c)))
    assert [(r["group"]["lag"], r["group"]["max_deliveries"]) for r in resets] == [(30, 4)] * 3
    assert await refusal(a, "GROUP.RESET", group="g.1", start={"deliver_policy": "new"}) == LOSS
    assert await refusal(b, "STATION.UPDATE", changes={"max_msgs": 5}) == LOSS
    await done(b, "STATION.UPDATE", changes={"max_msgs": 50})
    parts = (await done(c, "STATION.INFO", groups=True))["partitions"]
    assert [(p["config"]["max_msgs"], p["state"]["messages"], p["state"]["consumer_count"], p["lag"]) for p in parts] == [(50, 10, 1, 10)] * 3
    assert [g["group"] for g in (await done(a, "GROUP.LIST"))["groups"]] == ["g.1"]
    assert [p["purged"] for p in (await done(a, "STATION.PURGE"))["partitions"]] == [10] * 3
    await request(a, "STREAM.DELETE.jobs$2")
    assert (await done(b, "STATION.INFO"))["missing_partition"] == 2
    assert await refusal(a, "STATION.GROW", dry_run=True) == INVALID
    assert (await done(c, "STATION.DELETE"))["changed_partitions"] == 2
    assert await refusal(c, "STATION.INFO") == NO_STATION


USERS = """authorization { users: [
    { user: admin, password: x }
    { user: reader, password: x, permissions: { read_stations: jobs } }
    { user: keeper, password: x, permissions: { publish: { deny: ["$JS.API.CONSUMER.DELETE.>", "$JS.API.STREAM.DELETE.>"] } } }
    { user: listed, password: x, permissions: { publish: ["$JS.API.STREAM.>", "$JS.API.CONSUMER.>", "*.final"] } }
] }"""


def life_of_a_group(*login):
    """Uses every command about stations and groups."""
    def run(*words, **how):
        return thebes(*words, *login, "--timeout", "30s", **how)

    good(run("station", "add", "life", "--retention", "ack", "--group", "g"))
    good(run("station", "add", "life", "--partitions", "3"))
    good(run("station", "set", "life", "--dedup", "1m"))
    good(run("produce", "life", input="1\n2\n3\n"))
    good(run("group", "set", "life", "g", "--ack-wait", "7s"))
    (state,) = lines(run("group", "reset", "life", "g", "--from", "first", "-y", "-j"))
    assert (state["lag"], state["ack_wait"], state["missing_partitions"]) == (3, 7 * 10**9, 0)
    assert [(g["group"], "age" in g["oldest_unacknowledged"]) for g in lines(run("group", "ls", "life", "-j"))] == [("g", True)]
    assert [part["state"]["consumer_count"] for part in lines(run("station", "info", "life", "-j"))] == [1] * 3
    good(run("group", "rm", "life", "g", "-y"))
    good(run("station", "purge", "life", "-y"))
    good(run("station", "rm", "life", "-y"))
    assert "life" not in good(run("station", "ls"))


async def test_a_request_has_the_rights_of_its_sender(make_server, connect):
    server = make_server(config=USERS, jetstream=True)
    admin, reader, keeper = [await connect(server, user=user, password="x") for user in ("admin", "reader", "keeper")]
    for station in ("jobs", "other"):
        await done(admin, "STATION.CREATE", station=station)
    await done(reader, "GROUP.CREATE", group="g")
    await done(reader, "GROUP.RESET", group="g", start=FIRST)  # as its creator
    assert [p["config"]["name"] for p in (await done(reader, "STATION.LIST"))["partitions"]] == ["jobs$1"]
    assert "manage station jobs" in (await ask(reader, "STATION.DELETE"))["error"]["description"]
    assert await refusal(reader, "STATION.INFO", station="other") == DENIED
    assert await refusal(keeper, "STATION.DELETE") == DENIED
    assert await refusal(keeper, "GROUP.RESET", group="g", start=FIRST) == DENIED
    assert (await request(keeper, "THEBES.CONSUMER.RESET.jobs$1.g", FIRST))["error"]["err_code"] == DENIED
    await asyncio.to_thread(life_of_a_group, "-s", server.url(), "--user", "listed", "--password", "x")


@pytest.mark.release
@pytest.mark.parametrize("release", earlier_releases("THEBES_PREVIOUS_BIN"))
def test_commands_work_in_the_middle_of_an_upgrade(make_server, release):
    binaries = iter([release, release, binary_under_test()])
    nodes = Nodes(lambda **how: make_server(binary=next(binaries), **how)).start()
    for node in nodes.nodes[1:]:
        life_of_a_group("-s", node.url())
