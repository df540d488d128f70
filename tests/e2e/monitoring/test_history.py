# SPDX-License-Identifier: Apache-2.0
"""The history of figures, read over REST and with `thebes history`. Samples are taken every 100 ms."""
import json
import shutil
import urllib.request

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.region_sites import Region
from support.replicas import Nodes, all_current, lead_at
from support.shifted_clock import YEAR, Clock
from support.small_disk import on_tmpfs as on_tmpfs  # a fixture
from support.web_client import WEB, Web
from tiering.test_tiers import SMALL, events
from tiering.tier_tools import Admin, Bucket

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

FAST = 'history { interval: "100ms" }\n'
SECRET = "open-sesame-4711"
ACCOUNTS = f"""accounts {{ SYS {{ users: [{{user: op, password: {SECRET}}}] }} }}
    system_account: SYS
    authorization {{ users: [{{user: root, password: {SECRET}}}] }}"""
LEVELS = {"30s": 100, "10m": 600, "1h": 9000}


class User:
    def __init__(self, server, name=None):
        self.server, self.login = server, (name, SECRET) if name else ()

    def __call__(self, *words, **how):
        return thebes(*words, "--server", self.server.url(*self.login), "--timeout", "30s", **how)

    def ask(self, since="10m", **subject):
        return Web(self.server, *self.login).get("history", params={"since": since, **subject})

    def points(self, figure, **question):
        """Returns the values by time, without the gaps."""
        answer = self.ask(**question)
        assert answer.status == 200, answer
        values = answer.json["series"][0]["figures"][figure]
        start, step = answer.json["start_ms"], answer.json["step_ms"]
        assert len(values) == answer.json["count"]
        return {start + i * step: value for i, value in enumerate(values) if value is not None}

    def sees(self, figure, value, **question):
        until(lambda: value in list(self.points(figure, **question).values())[:-1], f"{figure} {value} of {question}", pause=0.1)

    def fill(self, station, count, *options):
        good(self("station", "add", station, "--group", "billing", *options))
        good(self("produce", station, "x", "--count", str(count)))


def await_saves(server):
    """Returns when the file has everything that was sampled before the call."""
    file, sizes = server.store / "history" / "series", set()
    until(lambda: file.is_file() and (sizes.add(file.stat().st_size) or len(sizes) > 2), "two saves", pause=0.05)
    return file


def test_figures_of_all_kinds_survive_a_kill(make_server):
    server = make_server(*WEB, config=FAST, jetstream=True)
    user = User(server)
    user.fill("orders.eu", 12, "--partitions", "2")
    good(user("station", "add", "copies"))
    good(user("flow", "add", "copy", "--from", "orders.eu", "--to", "copies", "--start", "all"))
    user.sees("messages", 24)
    user.sees("partitions", 2, flow="copy")
    assert any(user.points("latency_ms", station="orders.eu", group="billing").values())
    assert all(user.points("memory_bytes", node="*").values()) and any(user.points("disk_free_bytes", node="*").values())
    until(lambda: user("produce", "copies", "x") and any(user.points("in_rate", station="copies").values()), "a rate", pause=0.1)
    assert {since: user.ask(since).json["step_ms"] for since in LEVELS} == LEVELS

    before = dict(list(user.points("lag", station="orders.eu", group="billing").items())[:-1])
    await_saves(server)
    server.kill()
    server.start()
    assert 12 in before.values() and before.items() <= user.points("lag", station="orders.eu", group="billing").items()
    table = good(user("history", "group", "orders.eu", "billing", "--since", "10m"))
    assert "group billing, in steps of" in table and "UNACKNOWLEDGED" in table and "no figures" in table and " 12 " in table
    assert lines(user("history", "node", "--json"))[0]["series"][0]["kind"] == "node"
    bad(user("history", "station", "nothing"), 1, "there is no station nothing")
    bad(user("history", "flow", "nothing"), 1, "there is no flow nothing")
    assert "has no group nothing" in user("history", "group", "orders.eu", "nothing")[2]
    bad(user("history", "orders.eu"), 2, "station NAME")
    for wrong in ({"since": "soon"}, {"until": "1h"}, {"group": "g"}, {"flow": "copy", "node": "*"}, {"node": "other"}):
        assert user.ask(**wrong).status == 400, wrong
    assert user.ask("1970-01-01T00:00:00Z").json["count"] == 672
    assert user.ask("2200-01-01T00:00:00Z", until="2201-01-01T00:00:00Z").json["count"] == 0


def test_history_follows_present_rights_and_ends_with_its_account(make_server):
    server = make_server(*WEB, config=FAST + ACCOUNTS, jetstream=True)
    op, root, ann, bob = (User(server, name) for name in ("op", "root", "ann", "bob"))
    good(op("account", "add", "acme"))
    good(op("user", "add", "ann", "--account", "acme", "--management", input=SECRET))
    ann.fill("orders", 5)
    ann.fill("wages", 70)
    good(ann("flow", "add", "pay", "--from", "wages", "--to", "orders", "--where", "false"))
    good(ann("user", "add", "bob", "--read", "orders", input=SECRET))
    ann.sees("messages", 75)
    assert max(bob.points("messages").values()) == 5 and not root.points("messages") and not op.points("messages")
    for hidden in ({"station": "wages"}, {"station": "nothing"}, {"stream": "wages$1", "group": "billing"}, {"flow": "pay"}):
        assert bob.ask(**hidden).status == 403, hidden
    assert {bob.ask(stream=name).status for name in ("*", ">", "a b", "a..b", "\0", "x" * 900)} <= {400, 403, 404}
    assert [user.ask(node="*").status for user in (op, root, ann, bob)] == [200, 200, 403, 403]
    good(ann("user", "set", "bob", "--read", "other"))
    assert bob.ask(station="orders").status == 403 and not bob.points("messages")

    good(ann("station", "purge", "wages", "-y"))
    good(op("account", "rm", "acme", "-y"))
    good(op("account", "add", "acme", "--revive"))
    ann.sees("messages", 5)
    assert max(ann.points("messages").values()) == 5


@pytest.mark.bulk
async def test_three_nodes_join_the_parts_of_two_leaders_and_name_a_missing_node(make_server, connect):
    nodes = Nodes(lambda **how: make_server(*WEB, **how), config=FAST).start()
    user, nc = User(nodes[2]), await connect(nodes[2])
    user.fill("orders", 7, "--replicas", "3")
    await all_current(nc, "orders$1")
    await lead_at(nc, "n0", "orders$1")
    good(user("produce", "orders", "x"))
    user.sees("lag", 8, station="orders", group="billing")
    user.sees("messages", 8, station="orders")
    await lead_at(nc, "n1", "orders$1")
    good(user("produce", "orders", "x"))
    user.sees("lag", 9, station="orders", group="billing")
    user.sees("messages", 9, station="orders")
    for since in LEVELS:
        assert set(user.points("partitions", station="orders", since=since).values()) == {1}
    assert [series["name"] for series in user.ask(node="*").json["series"]] == ["n0", "n1", "n2"]
    before = dict(list(user.points("messages", station="orders").items())[:-1])

    assert nodes[0].stop() == 0
    assert [user.ask(**subject).json["missing"] for subject in ({}, {"node": "n0"}, {"node": "n1"})] == [["n0"], ["n0"], []]
    assert "incomplete: node n0" in good(user("history"))
    for node in nodes.nodes[1:]:
        assert node.stop() == 0
    for node in nodes.nodes:
        node.start()
    nodes.ready()
    until(lambda: user.ask().json.get("missing") == [], "all nodes", pause=0.1)
    assert {8, 9} <= set(before.values()) and before.items() <= user.points("messages", station="orders").items()


@pytest.mark.bulk
def test_damaged_and_unwritable_files_cost_only_history(make_server):
    server = make_server(*WEB, config=FAST, jetstream=True)
    user = User(server)
    user.fill("orders", 3)
    user.sees("messages", 3)
    file = await_saves(server)
    for count, damage, keeps in ((4, lambda data: data[:-3], True), (5, lambda data: bytes(len(data)), False)):
        good(user("produce", "orders", "x"))
        assert server.stop() == 0
        file.write_bytes(damage(file.read_bytes()))
        good(thebes("check", str(server.store)))
        server.start()
        user.sees("messages", count)
        assert (3 in user.points("messages").values()) == keeps and "The history has a gap" in server.log_text()

    assert server.stop() == 0
    shutil.rmtree(file.parent)
    file.parent.touch()
    server.start()
    until(lambda: "The history stays in memory" in server.log_text(), "a failed save")
    user.sees("messages", 5)
    good(user("produce", "orders", "x"))
    file.parent.unlink()
    await_saves(server)
    server.kill()
    server.start()
    assert 5 in user.points("messages").values()


@pytest.mark.bulk
def test_a_clock_that_was_ahead_leaves_the_past_as_it_was(make_server, tmp_path):
    clock = Clock(tmp_path / "clock")
    user = User(make_server(*WEB, config=FAST, jetstream=True, env=clock.env))
    user.fill("orders", 1, "--max-age", "900d")
    for count, seconds in ((1, YEAR), (2, 0)):
        user.sees("messages", count)
        clock.shift(seconds)
        good(user("produce", "orders", "x"))
    user.sees("messages", 3)
    assert 1 in user.points("messages").values()


@pytest.mark.bulk
def test_a_restored_station_begins_a_new_history(make_server, tmp_path):
    user = User(make_server(*WEB, config=FAST, jetstream=True))
    user.fill("orders", 2)
    good(user("backup", tmp_path / "backup"))
    good(user("produce", "orders", "x"))
    user.sees("messages", 3)
    good(user("station", "rm", "orders", "-y"))
    good(user("restore", tmp_path / "backup"))
    user.sees("messages", 2)
    assert max(user.points("messages").values()) == 2


@pytest.mark.bulk
def test_the_limits_keep_the_busy_station(make_server):
    server = make_server(*WEB, config='history { interval: "100ms", max_disk: 256KiB }', jetstream=True)
    user = User(server)
    good(user("station", "add", "idle", "--partitions", "90"))
    until(lambda: user.ask().json["omitted"], "the limit", pause=0.1)
    user.fill("orders", 9)
    user.sees("messages", 9, station="orders")
    assert "history.max_memory leaves out" in good(user("history", "station", "idle"))
    file, sizes = await_saves(server), [0]
    until(lambda: sizes.append(file.stat().st_size) or sizes[-1] < sizes[-2], "a new file", seconds=200, pause=0.1)
    assert max(sizes) < 192 * 1024
    before = dict(list(user.points("messages", station="orders").items())[:-1])
    assert server.stop() == 0
    server.start()
    assert before.items() <= user.points("messages", station="orders").items()


def test_history_can_be_switched_off(make_server):
    server = make_server(*WEB, config="history { enabled: false }", jetstream=True)
    answer = User(server).ask().json
    assert (answer["enabled"], answer["series"]) == (False, [])
    bad(User(server)("history"), 1, "history.enabled")
    assert server.stop() == 0 and not (server.store / "history").exists()


def recorded(run, figure, *subject):
    """Returns the values in the shortest steps, without the gaps."""
    (answer,) = lines(run("history", *subject, "--since", "30s", "--json"))
    return [value for value in answer["series"][0]["figures"][figure] if value is not None]


@pytest.mark.bulk
async def test_the_rate_has_the_first_messages_of_a_station(make_server, connect):
    """The first is filled right after the start. The second has removed its first message when it is sampled."""
    server = make_server(*WEB, config='history { interval: "3s" }', jetstream=True)
    user, js = User(server), (await connect(server)).jetstream(timeout=30)
    for name, limit in (("early", -1), ("short", 1)):
        await js.add_stream(name=name, max_msgs=limit)
        for _ in range(3):
            await js.publish(name, b"m")
        until(lambda name=name: any(user.points("in_rate", stream=name).values()), f"the rate of {name}", pause=0.2)


async def test_all_views_agree_on_lag_and_backlog(make_server, connect):
    server = make_server(*WEB, "-m", "-1", config=FAST, jetstream=True)
    user = User(server)
    user.fill("orders", 5)
    await (await (await connect(server)).jetstream().pull_subscribe_bind("billing", "orders$1")).fetch(1, timeout=30)
    for figure, value in (("lag", 4), ("backlog", 5)):
        user.sees(figure, value, station="orders", group="billing")
        assert Web(server).get("groups").json["groups"][0][figure] == value
        assert [figure, str(value)] in map(str.split, good(user("group", "info", "orders", "billing")).splitlines())
    findings = json.loads(user("doctor", "orders", "--stuck-after", "1ms", "--json")[1])["findings"]
    assert [f["details"]["backlog"] for f in findings] == [5]
    with urllib.request.urlopen(f"{server.monitoring}/metrics") as page:
        assert [line.split()[-1] for line in page if line.startswith((b"thebes_group_lag{", b"thebes_group_backlog{"))] == [b"5"] * 2


@pytest.mark.bulk
async def test_a_region_records_its_copy_through_a_promotion(make_server, connect):
    east, west = [await Region(make_server, connect, name, more=FAST).open() for name in ("east", "west")]
    good(east.run("station", "add", "orders", "--group", "billing"))
    good(east.run("produce", "orders", "x", "--count", 3))
    await west.follow(east)
    until(lambda: 3 in recorded(west.run, "lag"), "the figures of the copy", pause=0.1)
    await west.promote()
    good(west.run("produce", "orders", "x"))
    until(lambda: {3, 4} <= set(recorded(west.run, "lag", "group", "orders", "billing")), "the figures of both roles", pause=0.1)
    assert 3 in recorded(east.run, "messages", "station", "orders")


@pytest.mark.bulk
def test_a_tiered_station_is_recorded_while_its_bucket_is_down(make_server):
    admin = Admin(make_server(*WEB, config=SMALL + FAST, jetstream=True))
    user = User(admin.server)
    with Bucket() as bucket:
        events(admin, bucket, "--group", "billing")
        user.sees("messages", 3000)
        assert admin.server.stop() == 0
        bucket.is_down = True
        admin.server.start()
        good(user("produce", "events", "x", "--count", 10))
        user.sees("lag", 3010, station="events", group="billing")
        assert {3000, 3010} <= set(user.points("messages").values())


@pytest.mark.bulk
@pytest.mark.store_files
def test_figures_from_the_time_of_a_full_disk_are_saved_afterwards(on_tmpfs):
    server, user = on_tmpfs, User(on_tmpfs)
    assert server.stop() == 0
    with (server.directory / "server.conf").open("a") as conf:
        conf.write(f'\n{FAST}web {{ listen: "127.0.0.1:-1", allow_anonymous: true }}')
    server.start()
    user.fill("orders", 3)
    server.leave_free(8 << 20)
    until(lambda: "The history stays in memory" in server.log_text(), "a skipped save", seconds=60)
    until(lambda: any(free < 16 << 20 for free in list(user.points("disk_free_bytes", node="*").values())[:-1]), "the figure", pause=0.1)
    server.leave_free(900 << 20)
    until(lambda: user("produce", "orders", "x")[0] == 0, "space", seconds=60, pause=0.2)
    assert server.stop() == 0
    server.start()
    user.sees("messages", 4)
    assert min(user.points("disk_free_bytes", node="*").values()) < 16 << 20
