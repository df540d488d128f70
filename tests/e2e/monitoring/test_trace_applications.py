# SPDX-License-Identifier: Apache-2.0
"""`thebes trace` through applications: by the header Thebes-Cause, and by the trace context."""
import pytest

from monitoring.test_trace import USERS, command, links
from support.cli_run import MINE, good, lines, thebes
from support.harness import nth_seq
from support.replicas import Nodes, lead_at, request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


def context(trace, span):
    return {"traceparent": f"00-{trace:032x}-{span:016x}-00"}


def cause(text):
    return {"Thebes-Cause": text}


@pytest.fixture
def server(make_server):
    server = make_server(config=USERS, jetstream=True)
    good(command(server)("apply", "-f", "-", input="stations:\n  first:\n  second:\n  third:\n"))
    return server


@pytest.fixture
async def nc(server, connect):
    return await connect(server, user="root", password="pw")


async def store(nc, station, *headers):
    for each in headers[:-1]:
        await nc.publish(f"{station}$1.final", b"x", headers=each)
    await nc.jetstream().publish(f"{station}$1.final", b"x", headers=headers[-1], timeout=60)


async def journey(nc, station, seq, **more):
    return (await request(nc, f"THEBES.TRACE.JOURNEY.{station}$1", {"seq": seq, **more}, timeout=60))["messages"]


def sources(messages):
    return {(m["station"], m["seq"]): tuple(m["came_from"][key] for key in ("via", "station", "seq")) for m in messages if "came_from" in m}


async def test_a_command_of_consume_continues_the_journey(server, nc):
    root = command(server)
    await store(nc, "first", None, context(7, 1))
    good(root("flow", "add", "f", "--from", "second", "--to", "third"))
    good(root("consume", "first", "--exec", f"{MINE()} produce second --server {server.url('root', 'pw')}"))
    good(root("consume", "third", "--follow", "-n", 2))
    for seq in (nth_seq(1), nth_seq(2)):
        for station in ("first", "third"):
            assert sources(await journey(nc, station, seq)) == {("second", seq): ("cause", "first", seq), ("third", seq): ("flow", "second", seq)}
    assert links((await journey(nc, "first", nth_seq(1)))[0]) == [("cause", "second", nth_seq(1))]
    assert (await journey(nc, "third", nth_seq(2)))[0]["trace_id"] == f"{7:032x}"
    assert f"came from    message {nth_seq(1)} of station first (cause)" in good(root("trace", "second", nth_seq(1)))


async def test_a_trace_context_links_stations_within_the_rights_of_the_user(server, nc):
    await store(nc, "first", context(8, 1), context(7, 1))
    await store(nc, "second", None, context(7, 2), cause("first:1"), cause("nothing:1"))
    await store(nc, "third", context(7, 3), context(9, 3), cause("second:2"))
    for place in (("first", 2), ("second", 2), ("third", 1)):
        assert sources(await journey(nc, *place)) == {("second", 2): ("trace", "first", 2), ("third", 1): ("trace", "second", 2), ("third", 3): ("cause", "second", 2)}
    for seq in (2, 3, 4):
        (only,) = lines(command(server, "second")("trace", "second", seq, "--json"))
        assert "first" not in str(only) and "third" not in str(only)
        assert only.get("came_from") == (None if seq == 2 else {"via": "cause", "hidden": True})


@pytest.mark.bulk
async def test_wrong_causes_lead_nowhere(server, nc):
    invalid = ("", ":", "first", "first:0", "first:-1", f"first:{2**63}", "x" * 400 + ":1")
    await store(nc, "second", *map(cause, ("first:1", "a b>*\":1", "first:9", "second:4", *invalid)))
    await store(nc, "first", None)
    assert len(await journey(nc, "first", 1)) == 1
    for seq in (1, 2):
        assert [m["came_from"] for m in await journey(nc, "second", seq)] == [{"via": "cause", "removed": True}]
    assert "error" in (await journey(nc, "second", 3))[1] and len(await journey(nc, "second", 4)) == 1
    for seq in range(len(invalid)):
        assert sources(await journey(nc, "second", 5 + seq)) == {}


async def test_a_trace_says_that_messages_were_out_of_reach(server, nc):
    await store(nc, "first", None)
    await store(nc, "second", *[None] * 500)
    assert "not searched" not in good(command(server)("trace", "first", nth_seq(1)))
    await store(nc, "second", *[None] * 1000, cause(f"first:{nth_seq(1)}"))
    assert "not searched" in good(command(server)("trace", "first", nth_seq(1)))
    further = good(command(server)("trace", "first", nth_seq(1), "--search", 1_000_000))
    assert "not searched" not in further and "led to" in further


@pytest.mark.bulk
async def test_the_search_follows_a_backlog_and_is_bounded(nc):
    await store(nc, "first", None, None)
    await store(nc, "second", *[cause("first:1")] * 5000, cause("first:2"))
    await store(nc, "third", *[None] * 1500, cause("first:2"))
    both = [("cause", "second", 5001), ("cause", "third", 1501)]
    assert links((await journey(nc, "first", 2))[0]) == both[:1]
    assert sorted(links((await journey(nc, "first", 2, search=1_000_000))[0])) == both
    full = await journey(nc, "first", 1)
    assert len(full) == len(links(full[0])) == 32 and "no room" in str(full[0]["not_searched"])
    assert (await request(nc, "STREAM.PURGE.first$1", {"thebes_accept_loss": True}))["purged"] == 2
    assert sorted(links((await journey(nc, "first", 2))[0])) == both


@pytest.mark.bulk
async def test_the_journey_passes_the_leaders_of_a_cluster(make_server, connect):
    nodes = Nodes(make_server).start()
    nc = await connect(nodes[0])
    for node, (name, headers) in enumerate({"first": None, "second": cause("first$1:1") | context(7, 1), "third": context(7, 2)}.items()):
        good(thebes("station", "add", name, "--replicas", 3, "--server", nodes[0].url()))
        await lead_at(nc, f"n{node}", f"{name}$1")
        await store(nc, name, headers)
    for name in ("first", "third"):
        assert sources(await journey(nc, name, 1)) == {("second", 1): ("cause", "first", 1), ("third", 1): ("trace", "second", 1)}
