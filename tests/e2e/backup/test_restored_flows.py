# SPDX-License-Identifier: Apache-2.0
"""After a restore a flow continues exactly, or it waits for a decision."""
import json

import pytest

from connectors.connector_tools import Receiver
from support.flow_waits import await_drained
from support.harness import until
from support.releases import earlier_releases
from support.replicas import Nodes
from support.web_client import WEB, Web
from test_backup import ask
from test_restore import backup, restore
from test_restore_limits import archive, entry
from test_whole_backup import HOOK_KEY, KEY, SMALL, Admin, texts

pytestmark = pytest.mark.thebes
CONFIG = 'outbound_allow: ["127.0.0.1"]\n'


class Site(Admin):
    def flow(self, name="f"):
        return self.json("flow", "info", name)

    def drain(self, name="f"):
        await_drained(lambda: self.flow(name))

    def payloads(self, station):
        return self("tail", station, "-n", 1000).splitlines()

    def add_stations(self, *names, options=()):
        for name in names:
            self("station", "add", name, *options)

    def replace(self, place, *stations):
        """Returns what the last restore has printed."""
        for name in stations:
            self("station", "rm", name, "-y")
            code, out, err = self.run("restore", place, "--station", name, "--timeout", "50s")
            assert code == 0, err
        return out + err

    def is_held_up(self, kind="restored", name="f"):
        flow = self.flow(name)
        return (flow["state"], flow.get("trouble_kind")) == ("waiting", kind)

    def awaits_refusal(self, name="f"):
        """Returns when the flow has a batch, and has refused to handle it."""
        until(lambda: "was restored" in self("flow", "logs", name), "the wait of the flow", pause=0.1)


@pytest.fixture
def start(make_server):
    def start(count=1, config=KEY, **how):
        if count > 1:
            nodes = Nodes(make_server, config=CONFIG + config).start()
            site = Site(nodes[1])
            site.nodes = nodes
            return site
        return Site(make_server(*WEB, config=SMALL + CONFIG + config, jetstream=True, **how))

    return start


def full_at(count):
    return {"max_msgs": count, "discard": "new", "thebes_accept_loss": True}


def save_with_backlog(site, place):
    """The backup has 0 to 2 in both stations, and 3 to 5 only in the source. The flow has copied those since."""
    site.add_stations("in", "out")
    site("flow", "add", "f", "--from", "in", "--to", "out")
    site.produce("in", range(3))
    site.drain()
    site("flow", "pause", "f")
    site.produce("in", range(3, 6))
    site("backup", place)
    site("flow", "resume", "f")
    site.drain()


# ---- a part of a flow's streams ----


def test_a_restored_target_is_filled_from_the_printed_position(start, tmp_path):
    site = start(3)
    save_with_backlog(site, tmp_path / "b")
    printed = site.replace(tmp_path / "b", "out")
    assert "station out was restored, but station in was not" in printed and "in in$1: done up to 3," in printed
    assert site.is_held_up() and "--accept-loss" in site("flow", "info", "f")
    until(lambda: "one of its streams was restored" in site.run("doctor")[1], "the finding", pause=0.2)

    site.produce("in", [6, 7])
    site("station", "set", "out", "--max-age", "30d", "-y")
    assert "the flow waits" in site.run("flow", "resume", "f")[2]
    for node in site.nodes.nodes:
        node.kill()
    for node in site.nodes.nodes:
        node.start()
    site.nodes.ready()
    site.awaits_refusal()
    assert site.is_held_up() and site.payloads("out") == texts(0, 3)

    assert "`thebes flow set --start 4 f`" in printed
    site("flow", "set", "--start", 4, "f", "-y")
    site.drain()
    assert site.payloads("out") == texts(0, 8)
    assert "thebes_restored" not in json.dumps(site.api("STREAM.INFO.out$1"))


def test_a_restored_source_repeats_its_backlog_only_if_that_is_accepted(start, tmp_path):
    site = start()
    save_with_backlog(site, tmp_path / "b")
    for count in 1, 2:
        site("station", "rm", "in", "-y")
        (flow,) = site.json("restore", tmp_path / "b")["flows"]
        assert flow["positions"] == [{"stream": "in$1", "position": 3, "in_progress": 0}]
        assert site.is_held_up()
        assert Web(site.server).post("flows/f/resume?accept_loss=true").status == 200
        site.drain()
        assert site.payloads("out") == texts(0, 6) + count * texts(3, 6)


def test_a_write_in_progress_does_not_reach_a_restored_target(start, tmp_path):
    site = start()
    save_with_backlog(site, tmp_path / "b")
    config = site.api("STREAM.INFO.out$1")["config"]
    assert "error" not in site.api("STREAM.UPDATE.out$1", config | full_at(6))
    site.produce("in", [6])
    site.waits("f", "cannot write to out$1")
    site.replace(tmp_path / "b", "out")
    site.awaits_refusal()
    assert site.payloads("out") == texts(0, 3)


def test_a_computed_target_counts_and_a_copy_does_not(start, tmp_path):
    site = start()
    site.add_stations("in", "out-a", "other")
    site("flow", "add", "f", "--from", "in", "--to", "out-{payload.to}")
    site("backup", tmp_path / "b")
    site.replace(tmp_path / "b", "other")
    site("restore", tmp_path / "b", "--station", "out-a", "--as", "out-monday")
    site("produce", "in", '{"to":"a"}')
    site.drain()
    assert "station out-a was restored" in site.replace(tmp_path / "b", "out-a") and site.is_held_up()


def test_a_flow_may_begin_to_use_a_station_that_was_restored_before(start, tmp_path):
    site = start()
    site.add_stations("in", "out", "old")
    site("flow", "add", "f", "--from", "in", "--to", "out")
    site("backup", tmp_path / "b")
    site.replace(tmp_path / "b", "old")
    site("flow", "set", "f", "--to", "old")
    site("flow", "add", "g", "--from", "old", "--to", "out")
    site.produce("in", [1])
    assert site.read("out", 1) == ["1"]


@pytest.mark.parametrize("stream", ["in", "out"])
def test_the_restore_of_nats_makes_a_flow_wait_too(start, tmp_path, stream):
    site = start()
    save_with_backlog(site, tmp_path / "unused")
    backup(site.server, f"{stream}$1", tmp_path / "saved")
    site.produce("in", [6])
    site.drain()
    site("station", "rm", stream, "-y")
    restore(site.server, tmp_path / "saved")
    site.produce("in", [7])
    site.awaits_refusal()
    assert site.is_held_up()
    site("flow", "resume", "f", "--accept-loss")
    site.drain()
    assert site.payloads("out") == texts(0, 6) + (["6", "7"] if stream == "in" else ["7"])


def test_accepting_the_loss_keeps_the_owner(start, tmp_path):
    root = Site(start(config="authorization { users: [{user: root, password: p}] }").server, "root", "p")
    root.add_stations("in", "out")
    root("user", "add", "ann", "--read", "in", "--write", "out", input="password-1")
    Site(root.server, "ann", "password-1")("flow", "add", "f", "--from", "in", "--to", "out")
    root("backup", tmp_path / "b")
    root.replace(tmp_path / "b", "out")
    flow = root.json("flow", "resume", "f", "--accept-loss")
    assert (flow["state"], flow["changed_by"]) == ("running", "ann")


def test_one_restored_station_sends_nothing_to_a_webhook_again_until_it_is_resumed(start, tmp_path):
    site = start()
    with Receiver() as hook:
        site.connector("hook", hook.url, secret=HOOK_KEY)
        site.add_stations("in")
        site("flow", "add", "f", "--from", "in", "--to", "hook:", "--paused")
        site.produce("in", [0])
        site("backup", tmp_path / "b")
        site("flow", "resume", "f")
        site.drain()
        assert "its connector gets the later messages again" in site.replace(tmp_path / "b", "in")
        site.awaits_refusal()
        assert site.is_held_up("restored_together") and len(hook.accepted) == 1
        site("flow", "resume", "f")
        site.drain()
        assert len(hook.accepted) == 2


def test_a_flow_that_is_restored_alone_gets_its_position_from_the_printed_command(start, tmp_path):
    site = start()
    save_with_backlog(site, tmp_path / "b")
    site("flow", "rm", "f", "-y")
    code, out, err = site.run("restore", tmp_path / "b")
    assert code == 0 and "has no position for it" in err and "`thebes flow set --start 4 f`" in out


# ---- all of them ----


@pytest.mark.parametrize("is_whole", [False, True])
def test_a_running_flow_continues_when_all_its_stations_are_restored(start, tmp_path, is_whole):
    site = start(3 if is_whole else 1)
    save_with_backlog(site, tmp_path / "b")
    site.produce("in", ["lost"])
    site.drain()
    if is_whole:
        for name in "in", "out":
            site("station", "rm", name, "-y")
    printed = site("restore", tmp_path / "b") if is_whole else site.replace(tmp_path / "b", "in", "out")
    assert "flow f continues at its saved position" in printed
    site.produce("in", [6])
    site.drain()
    assert site.payloads("out") == texts(0, 7)

    site.replace(tmp_path / "b", "in")
    assert site.is_held_up(), "the target has changed since its restore"


def test_stations_of_two_backups_do_not_fit(start, tmp_path):
    site = start()
    save_with_backlog(site, tmp_path / "b")
    site("backup", tmp_path / "later")
    site.replace(tmp_path / "later", "in")
    site.replace(tmp_path / "b", "out")
    assert site.is_held_up()


def test_an_empty_inbox_and_a_later_partition_need_no_question(start, tmp_path):
    old, new = start(), start()
    old.add_stations("in", "out")
    old("flow", "add", "f", "--from", "in", "--to", "out", "--select", "n = count(*)", "--window", "none", "--paused")
    old("backup", tmp_path / "b")
    assert new.json("restore", tmp_path / "b")["flows"] == []
    new("station", "add", "in", "--partitions", 2)
    new("flow", "resume", "f")
    new.produce("in", [1])
    assert json.loads(new.read("out", 1)[0])["n"] == 1


# ---- a flow in a batch ----


def stop_in_batch(site, hook):
    """The station `odd` gets its part of a batch, and the webhook refuses the rest."""
    hook.answer = lambda request: 503
    site.connector("hook", hook.url, secret=HOOK_KEY)
    site.add_stations("in", "odd", options=("--partitions", 2))
    site("flow", "add", "f", "--from", "in", "--where", "payload % 2 = 0", "--key", "payload", "--to", "hook:",
         "--else", "odd", "--paused")
    site.produce("in", [*range(0, 20, 2), *range(1, 20, 2)])  # each partition gets both kinds
    site("flow", "resume", "f")
    until(lambda: len(site.payloads("odd")) == 10, "the first part of the batches", pause=0.1)
    assert site.flow()["lag"] == 20


@pytest.mark.parametrize("is_paused", [False, True])
def test_a_batch_that_waits_for_its_webhook_is_written_once(start, tmp_path, is_paused):
    old, middle, new = start(1 if is_paused else 3), start(), start(3 if is_paused else 1)
    with Receiver() as hook:
        stop_in_batch(old, hook)
        if is_paused:
            old("flow", "pause", "f")
        old("backup", tmp_path / "first")
        old("flow", "pause", "f")
        middle("restore", tmp_path / "first")
        middle("backup", tmp_path / "second")  # before the flow has settled the batch
        new("restore", tmp_path / ("second" if is_paused else "first"))
        new("flow", "set", "f", "--key", "")
        hook.answer = lambda request: 200
        new("flow", "resume", "f")
        new.produce("in", [20, 21])
        new.drain()
        assert sorted(map(int, new.payloads("odd"))) == list(range(1, 22, 2))
        assert {int(request.body) for request in hook.accepted} == set(range(0, 22, 2))


def test_a_resent_dead_letter_that_its_target_has_is_written_once(start, tmp_path):
    old, new = start(), start()
    with Receiver() as hook:
        old.connector("hook", hook.url, secret=HOOK_KEY)
        old.add_stations("in", "odd")
        old("flow", "add", "f", "--from", "in", "--where", "payload.n > 0", "--to", "hook:", "--else", "odd")
        old.produce("in", ['{"n":true}', '{"n":false}'])
        until(lambda: old.flow()["dead_letters"] == 2, "the dead letters", pause=0.1)
        hook.answer = lambda request: 503
        old("flow", "set", "f", "--where", "payload.n = true")
        old("flow", "pause", "f")
        old("dlq", "resend", "in", "--all")
        old("flow", "resume", "f")
        until(lambda: old.payloads("odd"), "the first part of the batch", pause=0.1)
        old("flow", "pause", "f")
        old("backup", tmp_path / "b")
        hook.answer = lambda request: 200
        new("restore", tmp_path / "b")
        new("flow", "resume", "f")
        until(lambda: hook.accepted, "the rest of the batch")
        new.drain()
        assert new.payloads("odd") == ['{"n":false}']


@pytest.mark.parametrize("damage", [{"route": 7}, {"route": {"where": "("}}, {"generation": 2**63 - 1},
                                    {"route": {"to": "OUT", "select": ["n = count(*)"], "window": "none"}},
                                    {"targets": {"OUT": -1}, "choices": 7, "missed_ranges": [[9, 1]]}], ids=str)
async def test_an_invalid_plan_in_an_archive_stops_nothing(start, connect, damage):
    site = start()
    for name in "IN", "OUT":
        site.api(f"STREAM.CREATE.{name}", {"name": name})
    site("flow", "add", "f", "--from", "IN", "--to", "OUT")
    site.api("STREAM.DELETE.IN")
    plan = {"generation": 1, "route": {"to": "OUT"}, "targets": {"OUT": 5}, "stored": {"OUT": [0, 0]}, "strict": True}
    start_of_group = {"consumer_seq": 0, "stream_seq": 0}
    group = {"config": {"durable_name": "flow~f", "ack_policy": "explicit"}, "thebes_flow": plan | damage,
             "state": {"delivered": start_of_group, "ack_floor": start_of_group}}

    nc = await connect(site.server)
    subject = (await ask(nc, "STREAM.RESTORE.IN", config={"name": "IN"}, state={}))["deliver_subject"]
    for chunk in archive(entry(b"consumers/flow~f", payload=json.dumps(group).encode())), b"":
        assert b"error" not in (await nc.request(subject, chunk, timeout=60)).data
    site("flow", "resume", "f", "--accept-loss")
    await nc.request("IN", b"1", timeout=60)
    site.drain()
    assert site.payloads("OUT") == ["1"]


def test_a_flow_stands_still_between_the_cuts_of_a_backup(start):
    """An ack after the cut of the target, and before that of the source, would lose the message."""
    site = start()
    site.add_stations("in", "out")
    config = site.api("STREAM.INFO.out$1")["config"]
    assert "error" not in site.api("STREAM.UPDATE.out$1", config | full_at(1))
    site.produce("out", ["full"])
    site("flow", "add", "f", "--from", "in", "--to", "out")
    site.produce("in", [1])
    site.waits("f", "cannot write to out$1")

    hold = site.api("STREAM.SNAPSHOT.in$1", {"thebes_hold": True})["thebes_control"]
    assert json.loads(site("request", f"{hold}.thebes.settle", "", "--raw"))["is_intact"]
    site.api("STREAM.UPDATE.out$1", config)
    until(lambda: site.payloads("out") == ["full", "1"], "the write in progress", pause=0.1)
    assert site.flow()["lag"] == 1
    site("request", f"{hold}.thebes.release", "")
    site.drain()


@pytest.mark.bulk
@pytest.mark.parametrize("release", earlier_releases("THEBES_PREVIOUS_BIN"))
def test_a_default_backup_of_an_earlier_release_comes_back_with_its_webhook(start, tmp_path, release):
    """That release saves no positions, so it may write the batch in progress again."""
    old, new = start(config="", binary=release), start()
    with Receiver() as hook:
        stop_in_batch(old, hook)
        old("flow", "pause", "f")
        old("backup", tmp_path / "b")
        hook.answer = lambda request: 200
        assert new.json("restore", tmp_path / "b")["flows"] == []
        new("connector", "set", "hook", "--secret-file", "-", input=HOOK_KEY)
        new("flow", "resume", "f")
        new.drain()
        assert set(map(int, new.payloads("odd"))) == set(range(1, 20, 2))
        assert {int(request.body) for request in hook.accepted} == set(range(0, 20, 2))
    code, _, err = start(config="", binary=release).run("restore", tmp_path / "b")
    assert code == 1 and "it needs its secrets" in err
