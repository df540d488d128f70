# SPDX-License-Identifier: Apache-2.0
"""`thebes history events`: what happened is found afterwards, once, and only by users who may see it."""
import json

import pytest

from support.cli_run import bad, good, thebes
from support.harness import free_port, nth_seq, until
from support.replicas import Nodes, all_current, lead_at, request
from support.small_disk import on_tmpfs as on_tmpfs  # a fixture
from support.store_bytes import filler_text, flip_bit, offsets_of
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
HISTORY = 'history { interval: "100ms" }\nweb { listen: "127.0.0.1:-1", allow_anonymous: true }\n'
CONFIG = HISTORY + "journal { slot_size: 1MB, slot_count: 4 }\n"
ACCOUNTS = """system_account: SYS
    accounts {
      SYS { users: [{user: root, password: p}] }
      other { jetstream: enabled, users: [{user: stranger, password: p}] }
      shop { jetstream: enabled, users: [{user: admin, password: p}, {user: reader, password: p, permissions: {read_stations: orders}},
        {user: viewer, password: p, permissions: {view_stations: payroll}}, {user: writer, password: p, permissions: {write_stations: "*"}},
        {user: narrow, password: p, permissions: {publish: ["$JS.API.THEBES.HISTORY.EVENTS", "$JS.API.CONSUMER.INFO.>"]}}] } }"""
STALLS = "group_stalled,group_recovered"


def cli(server, *words, user=None):
    return thebes(*words, "--server", server.url(user, "p"), "--timeout", "30s")


def events(server, kind, user=None, **params):
    """Follows all pages, and returns the oldest first."""
    found = []
    while True:
        answer = Web(server, user, user and "p").get("/api/v1/history/events", params={"kind": kind, **params})
        assert answer.status == 200, answer
        found += answer.json["events"]
        if "next" not in answer.json:
            return found[::-1]
        params["before"] = answer.json["next"]


def recorded(server, kind, seconds=60, **how):
    return until(lambda: events(server, kind, **how), f"the event {kind}", seconds=seconds, pause=0.1)


async def stall(server, nc, station, *options, user=None):
    """Returns the message on which the group billing fails."""
    good(cli(server, "station", "add", station, "--group", "billing", "--retry-delay", "", *options, user=user))
    good(cli(server, "produce", station, "confidential", user=user))
    pull = await nc.jetstream().pull_subscribe_bind("billing", f"{station}$1")
    for _ in range(2):
        await (await pull.fetch(1, timeout=30))[0].nak()
    (poison,) = await pull.fetch(1, timeout=30)
    recorded(server, "group_stalled", station=station, user=user)
    return poison


async def test_an_outage_and_a_stall_are_found_after_all_nodes_restarted(make_server, connect):
    nodes = Nodes(make_server, config=HISTORY).start()
    nc = await connect(nodes[0], name="worker")
    poison = await stall(nodes[0], nc, "orders", "--replicas", "3")
    await all_current(nc, "orders$1")
    for leader in ("n1", "n0"):
        await lead_at(nc, leader, "orders$1")
    recorded(nodes[0], "leader_changed", station="orders", node="n0")
    since = events(nodes[0], "group_stalled")[0]["time"]
    nodes[2].kill()
    recorded(nodes[0], "node_down", node="n2", since=since)
    assert "events of node n2 are missing" in cli(nodes[0], "history", "events")[2]
    await poison.ack_sync(30)
    await nc.close()
    nodes[2].start()
    nodes.ready()
    recorded(nodes[0], "group_recovered")
    recorded(nodes[0], "node_up", node="n2", since=since)
    for node in nodes.nodes:
        assert node.stop() == 0
    for node in nodes.nodes:
        node.start()
    nodes.ready()

    until(lambda: len(events(nodes[2], "node_stopped")) == 3, "the answers of all nodes", pause=0.1)
    assert [e["kind"] for e in events(nodes[2], "node_down,node_up", node="n2", since=since)][:2] == ["node_down", "node_up"]
    assert ["reason" in e for e in events(nodes[1], "node_started", node="n2")] == [False, True, False]
    stalled, recovered = events(nodes[2], STALLS)
    assert (stalled["station"], stalled["group"]) == ("orders", "billing") and "delivered 3 times, last to worker" in stalled["reason"]
    assert recovered["text"] == "group billing of station orders has recovered"
    out = good(cli(nodes[1], "history", "events", "--since", "1h"))
    assert "node n2 is down" in out and f"stuck at message {nth_seq(1)}" in out and "create station orders" in out and "confidential" not in out


def test_a_change_of_a_station_is_one_event_on_every_page(make_server):
    server = make_server(config=CONFIG, jetstream=True)
    good(cli(server, "station", "add", "orders", "--max-age", "1h", "--no-protect", "--partitions", "4", "--group", "billing"))
    good(cli(server, "produce", "orders", "x", "-n", "10"))
    for words in (["station", "set", "orders", "--max-age", "2h"], ["station", "set", "orders", "--max-age", "3h"], ["group", "pause", "orders", "billing"],
                  ["station", "purge", "orders", "-y"], ["station", "add", "single"]):
        good(cli(server, *words))
    recorded(server, "change", station="single")

    found = events(server, "change", join_partitions="true")
    assert [event["text"].split(":")[0] for event in found] == [
        f"{change} orders (partitions 1-4)" for change in ("create station", "create group billing of", "change station", "change station",
                                                           "pause group billing of", "purge station")] + ["create station single"]
    assert found[5]["text"].endswith("purged 10") and (found[5]["partition"], found[5]["partitions"]) == (1, [1, 2, 3, 4])
    assert "partitions" not in found[6] and events(server, "change", join_partitions="true", limit=1) == found
    assert [line.split(maxsplit=3)[3] for line in good(cli(server, "history", "events", "--kind", "change", "-n", "3")).splitlines()[1:]] == [
        event["text"] for event in found[-3:]]

    # Scripts get an event for each partition.
    apart = events(server, "change")
    assert sorted(event["partition"] for event in apart if event["text"].startswith("purge")) == [1, 2, 3, 4]
    assert len(apart) == 6 * 4 + 1 and not any("partitions" in event for event in apart) and events(server, "change", limit=1) == apart
    assert [json.loads(line) for line in good(cli(server, "history", "events", "--kind", "change", "--json")).splitlines()] == apart


@pytest.mark.bulk
def test_a_page_of_the_audit_log_does_not_divide_a_change(make_server):
    server = make_server(config=CONFIG, jetstream=True)
    good(cli(server, "station", "add", "wide", "--partitions", "70", "--max-age", "1h"))
    for hours in range(2, 10):
        good(cli(server, "station", "set", "wide", "--max-age", f"{hours}h"))
    good(cli(server, "station", "rm", "wide", "-y"))
    good(cli(server, "station", "add", "last"))
    recorded(server, "change", station="last")
    assert [event["partitions"] for event in events(server, "change", station="wide", join_partitions="true")] == [list(range(1, 71))] * 10


def test_other_nodes_show_the_figures_and_events_of_a_node_that_is_down(make_server):
    nodes = Nodes(make_server, config=HISTORY).start()

    def memory(answer):
        steps = enumerate(answer["series"][0]["figures"]["memory_bytes"] if answer["series"] else [])
        return {answer["start_ms"] + index * answer["step_ms"]: value for index, value in steps if value}

    def figures():
        return Web(nodes[0]).get("/api/v1/history", params={"node": "n2", "since": "30s"}).json

    def starts_and_stops():
        return [event["kind"] for event in events(nodes[0], "node_started,node_stopped", node="n2")]

    def kill_after_a_copy():
        """A node's copy is visible only after the kill. It lags if a round awaited a stopped node, so then n2 starts again."""
        own = until(lambda: len(points := memory(figures())) > 10 and points, "figures of n2", pause=0.1)
        own_events = starts_and_stops()
        until(lambda: len(memory(figures()).keys() - own.keys()) > 10, "further rounds", pause=0.1)
        nodes[2].kill()

        # The asked node has lost its copy, and uses that of the third.
        assert nodes[0].stop() == 0
        nodes[0].start()
        copied = until(lambda: (answer := figures()).get("copied") and answer["missing"] == ["n2"] and answer, "the copy", pause=0.1)
        if max(own) in memory(copied) and len(starts_and_stops()) >= len(own_events):
            return own, own_events, copied
        nodes[2].start()
        nodes.ready()
        return None

    # The copy begins again after a restart, and has no event twice.
    assert nodes[2].stop() == 0
    nodes[2].start()
    nodes.ready()
    until(lambda: starts_and_stops() == ["node_started", "node_stopped", "node_started"], "the events of the restart", pause=0.1)
    own, own_events, copied = until(kill_after_a_copy, "a current copy", seconds=300)
    assert [copy["node"] for copy in copied["copied"]] == ["n2"] and memory(copied)[max(own)] == own[max(own)]
    assert starts_and_stops() == own_events
    assert "another node has copied its figures" in good(cli(nodes[0], "history", "node", "n2"))


async def test_users_see_the_events_of_what_they_may_read_now(make_server, connect):
    server = make_server(config=CONFIG + ACCOUNTS, jetstream=True)
    for user, station in (("admin", "orders"), ("admin", "payroll"), ("stranger", "theirs")):
        await stall(server, await connect(server, user=user, password="p", name="worker"), station, user=user)

    def seen(user, kind=STALLS, **params):
        return {e.get("station") for e in events(server, kind, user, **params)}
    assert seen("root") == {"orders", "payroll", "theirs"} and seen("root", account="other") == {"theirs"}
    assert [seen(user) for user in ("admin", "reader", "viewer", "writer", "stranger")] == [{"orders", "payroll"}, {"orders"}, {"payroll"}, set(), {"theirs"}]
    assert [seen(user, "change") for user in ("admin", "reader", "viewer")] == [{"orders", "payroll"}, set(), set()]
    assert {e["reason"] for e in events(server, STALLS, "narrow")} == {"message 1 was not acknowledged after delivery 3"}
    bad(cli(server, "history", "events", "--account", "shop", user="stranger"), 1, "only the system account")
    for wrong in ({"kind": "nothing"}, {"before": "x"}, {"before": "-1-1"}, {"since": "soon"}, {"station": "s" * 300}):
        assert Web(server, "admin", "p").get("/api/v1/history/events", params=wrong).status == 400
    (server.directory / "server.conf").write_text(CONFIG + ACCOUNTS.replace("read_stations: orders", "read_stations: none"))
    server.reload()
    until(lambda: not seen("reader"), "the loss of the right", pause=0.1)


@pytest.mark.bulk
async def test_a_stall_and_its_alert_outlast_a_restart_and_end_with_the_group(make_server, connect):
    server = make_server(config=CONFIG, jetstream=True)
    nc = await connect(server)
    await stall(server, nc, "orders")
    await nc.close()
    good(cli(server, "alert", "add", "slow", "--on", "lag", "--lag", "1", "--interval", "1s", "--slack", f"http://127.0.0.1:{free_port()}/hidden"))
    assert "billing" in recorded(server, "alert_fired")[0]["reason"]
    assert server.stop() == 0
    good(cli(server.start(), "group", "rm", "orders", "billing", "-y"))
    assert recorded(server, "group_recovered")[0]["text"] == "group billing of station orders was removed"
    recorded(server, "alert_resolved")
    assert len(events(server, STALLS + ",alert_fired,alert_resolved")) == 4
    assert "hidden" not in good(cli(server, "history", "events", "--json"))
    assert events(server, STALLS + ",change,node_started", limit=1) == events(server, STALLS + ",change,node_started")


def test_a_damaged_or_unwritable_file_costs_only_events(make_server):
    server = make_server(config=CONFIG, jetstream=True)
    assert server.stop() == 0
    (path,) = server.store.rglob("events")
    path.write_bytes(path.read_bytes()[:-1])
    path.with_suffix(".new").mkdir()
    good(cli(server.start(), "station", "add", "orders"))
    good(cli(server, "produce", "orders", "m"))
    until(lambda: "New events stay in memory" in server.log_text(), "the warning")
    path.with_suffix(".new").rmdir()
    until(lambda: path.read_bytes().count(b"node_started") == 2, "the next attempt")
    assert [e["kind"] for e in events(server.again(), "node_started,node_stopped")] == ["node_started"] * 3


@pytest.mark.bulk
async def test_pages_reach_through_a_long_audit_log(make_server, connect):
    server = make_server(config=CONFIG, jetstream=True)
    nc = await connect(server)
    await request(nc, "STREAM.CREATE.S", {"name": "S"})
    for _ in range(1200):
        await request(nc, "STREAM.PURGE.S")
    times = [json.loads(line)["time"] for line in good(cli(server, "audit", "--count", "0", "--json")).splitlines()]
    assert len(times) > 1000
    for limit in (170, 1000):
        assert [e["time"] for e in events(server, "change,node_started", limit=limit)][1:] == times
    assert [e["time"] for e in events(server, "change", since=times[5], until=times[9])] == times[5:9]


@pytest.mark.bulk
def test_a_flow_that_waits_and_a_group_without_members_are_recorded(make_server):
    """Both count after a minute."""
    server = make_server(config=CONFIG, jetstream=True)
    good(cli(server, "station", "add", "in", "--group", "abandoned"))
    good(cli(server, "station", "add", "out", "--retention", "ack"))
    good(cli(server, "produce", "in", "m"))
    assert cli(server, "flow", "add", "f", "--from", "in", "--to", "out")[0] == 0
    assert recorded(server, "flow_waiting", seconds=100, flow="f")[0]["reason"] == "a target station does not accept its messages"
    assert "no member" in recorded(server, "group_stalled", group="abandoned")[0]["reason"]
    good(cli(server, "group", "add", "out", "g"))
    assert recorded(server, "flow_resumed")[0]["text"] == "flow f no longer waits"


@pytest.mark.bulk
@pytest.mark.store_files
def test_a_full_disk_is_recorded(on_tmpfs):
    on_tmpfs.leave_free(8 << 20)
    line = until(lambda: good(cli(on_tmpfs, "history", "events", "--kind", "disk_full", "--json")), "the event", seconds=100, pause=2)
    assert json.loads(line)["severity"] == "critical"


@pytest.mark.bulk
async def test_a_new_leader_takes_over_a_stall_without_further_events(make_server, connect):
    nodes = Nodes(make_server, config=HISTORY).start()
    nc = await connect(nodes[0])
    poison = await stall(nodes[0], nc, "orders", "--replicas", "3")
    await all_current(nc, "orders$1")
    witness = events(nodes[0], STALLS)[0]["node"]
    await lead_at(nc, "n1" if witness == "n0" else "n0", "orders$1")
    until(lambda: b"handed_over" in (nodes[witness].store / "history/events").read_bytes(), "the hand-over")
    assert len(events(nodes[0], STALLS)) == 1
    await poison.ack_sync(30)
    recorded(nodes[0], "group_recovered")
    assert len(events(nodes[0], STALLS)) == 2


@pytest.mark.bulk
@pytest.mark.store_files
def test_damage_that_the_scrub_finds_is_recorded(make_server):
    server = make_server(config=CONFIG, jetstream=True)
    good(cli(server, "station", "add", "orders"))
    good(thebes("produce", "orders", "--server", server.url(), input="".join(f"precious{filler_text(8000)}\n" for _ in range(500))))
    assert server.stop() == 0
    server.start()
    files = (path for path in (server.store / "jetstream/groups").rglob("*") if path.is_file())
    segment = max(files, key=lambda path: path.stat().st_size)
    offsets = offsets_of(b"precious", segment.read_bytes())
    flip_bit(segment, offsets[len(offsets) // 2])  # not the oldest message: the server may read that before the scrub
    good(cli(server, "scrub", "start"))
    assert "found damage" in recorded(server, "repair")[0]["text"]
    assert recorded(server, "problem", station="orders")[0]["check"] == "stream_damaged"


@pytest.mark.bulk
async def test_an_account_learns_that_its_conditions_are_left_out(make_server, connect):
    server = make_server(config=CONFIG + ACCOUNTS, jetstream=True)
    js = (await connect(server, user="admin", password="p")).jetstream(timeout=30)
    await js.add_stream(name="S", max_msgs=1)
    for n in range(201):
        await js.add_consumer("S", durable_name=f"g{n}")

    def overflows(kind, user="admin"):
        return [e for e in events(server, kind, user) if e["check"] == "timeline_full"]
    await js.publish("S", b"retention threatens this message for each group")
    until(lambda: overflows("problem"), "the event", pause=0.2)
    await js.delete_stream("S")
    until(lambda: overflows("problem_ended"), "its end", pause=0.2)
    assert [len(overflows("problem", user)) for user in ("admin", "root", "stranger")] == [1, 1, 0]


async def test_the_first_of_several_partitions_is_named(make_server, connect):
    server = make_server(config=CONFIG, jetstream=True)
    nc = await connect(server)
    good(cli(server, "station", "add", "orders", "--partitions", 2, "--group", "billing", "--retry-delay", ""))
    await nc.jetstream(timeout=30).publish("orders$1.final", b"m")
    pull = await nc.jetstream().pull_subscribe_bind("billing", "orders$1")
    for _ in range(3):
        await (await pull.fetch(1, timeout=30))[0].nak()
    recorded(server, "group_stalled")
    good(cli(server, "group", "give-up", "orders", "billing", "1:1"))
    assert recorded(server, "group_recovered")[0]["text"] == "group billing of station orders (partition 1) has recovered"
