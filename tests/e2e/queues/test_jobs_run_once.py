# SPDX-License-Identifier: Apache-2.0
"""A finished job stays finished, and a running job stays with its worker."""
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import nth_seq, until
from support.region_sites import Region, become_equal
from support.replicas import Nodes, all_current, lead_at, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]


def kinds(*names):
    return " OR ".join(f"payload.kind = '{name}'" for name in names)


class Queue:
    """The queue jobs."""

    def __init__(self, run):
        self.run = run

    @classmethod
    def at(cls, server):
        return cls(lambda *words: thebes(*words, "--server", server.url(), "--timeout", "30s"))

    def add(self, *options):
        good(self.run("station", "add", "jobs", "--queue", *options))
        return self

    def select(self, group, *names, verb="set"):
        good(self.run("group", verb, "jobs", group, "--where", kinds(*names), *["-y"] * (verb == "set")))

    def send(self, *names):
        for name in names:
            good(self.run("produce", "jobs", json.dumps({"kind": name})))

    def send_once(self, name, *options):
        """Returns whether the job was stored."""
        return not lines(self.run("produce", "jobs", name, "--id", name, "--json", *options))[0].get("duplicate")

    def take(self, group="workers"):
        return good(self.run("consume", "jobs", "--group", group)).splitlines()

    def count(self, state, group="workers"):
        return json.loads(good(self.run("group", "info", "jobs", group, "--json")))["jobs"][state]

    def finish_mails(self):
        """The group video has not looked at them."""
        self.select("workers", "mail")
        self.select("video", "video", verb="add")
        self.send("mail", "mail", "video")
        assert len(self.take()) == 2

    def expect_only_the_video(self):
        assert len(self.take("video")) == 1
        assert self.count("dead", "video") == 0 and self.take() == []


async def pull(nc, answer=None, stream="jobs$1"):
    message = await nc.request(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.workers", b"1", timeout=30, old_style=True)
    if answer:
        await nc.request(message.reply, answer, timeout=30)
    return message


async def fail_and_resend(queue, nc, count):
    for _ in range(count):
        await pull(nc, b"+TERM")
    good(queue.run("dls", "resend", "jobs", "--all"))


@pytest.fixture
def node(make_server):
    return make_server(*WEB, jetstream=True)


@pytest.mark.parametrize("filters", [(), ("mail", "sms"), ("sms",)], ids=["same", "wider", "other"])
def test_finished_jobs_stay_finished_after_a_new_filter_a_restart_and_a_restore(node, make_server, tmp_path, filters):
    queue = Queue.at(node).add()
    queue.finish_mails()
    if filters:
        queue.select("workers", *filters)
    for end in (node.end, node.stop):  # from the journal, then from a checkpoint
        end()
        node.start()
    good(queue.run("backup", tmp_path / "backup"))
    restored = Queue.at(make_server(jetstream=True))
    good(restored.run("restore", tmp_path / "backup"))
    for each in (queue, restored):
        each.expect_only_the_video()


@pytest.mark.parametrize("how", [{"planned": True}, {"force": True}], ids=["planned", "forced"])
async def test_finished_jobs_stay_finished_after_a_switch_of_regions(make_server, connect, how):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    origin, copy = Queue(east.run).add("--priorities"), Queue(west.run)
    origin.finish_mails()
    origin.select("workers", "mail", "sms")
    await west.follow(east)
    await become_equal(west, east, "jobs$1")
    west.server.stop()
    west.server.start()
    await west.open()
    if "force" in how:
        east.server.end()
    await west.promote(**how)
    copy.expect_only_the_video()


async def test_a_new_leader_knows_which_jobs_changed_their_group(make_server, connect):
    nodes = Nodes(make_server).start()
    queue, nc = Queue.at(nodes[0]).add("--replicas", 3), await connect(nodes[0])
    await all_current(nc, "jobs$1")
    await lead_at(nc, "n0", "jobs$1")
    queue.select("workers", "mail")
    queue.select("video", "video", "sms", verb="add")
    queue.send("sms", "mail")
    assert len(queue.take()) == 1
    queue.send("sms", "video")
    queue.select("workers", "mail", "sms")
    queue.select("video", "video")
    assert len(queue.take()) == 1
    await lead_at(nc, "n1", "jobs$1")
    assert len(queue.take("video")) == 1
    assert [letter["seq"] for letter in lines(queue.run("dls", "ls", "jobs", "--json"))] == [nth_seq(1)]


async def test_a_retrying_job_is_not_lost_when_its_group_gets_other_subjects(node, connect):
    queue, nc = Queue.at(node).add("--subjects", "kind.*", "--no-protect"), await connect(node)
    queue.select("video", "video", verb="add")

    async def set_subject(subject):
        config = (await request(nc, "CONSUMER.INFO.jobs$1.workers"))["config"] | {"filter_subject": subject}
        answer = await request(nc, "CONSUMER.CREATE.jobs$1.workers", {"stream_name": "jobs$1", "config": config})
        assert "error" not in answer

    await set_subject("kind.mail")
    await nc.request("kind.mail", b"{}", timeout=30)
    await pull(nc, b"-NAK 1h")
    await set_subject("kind.sms")
    assert queue.take("video") == []
    until(lambda: queue.count("dead", "video") == 1, "the dead letter")


@pytest.mark.parametrize("is_replaced", [False, True], ids=["present", "earlier"])
def test_a_filter_that_has_failed_has_not_run_the_job(node, is_replaced):
    queue = Queue.at(node).add("--dead-letters", "off")
    good(queue.run("group", "set", "jobs", "workers", "--where", "ln(payload.n) > 0", "-y"))
    queue.select("video", "video", verb="add")
    job = '{"n": 0, "kind": "video"}'
    good(queue.run("produce", "jobs", job))
    good(queue.run("produce", "jobs", '{"n": 2}'))
    assert len(queue.take()) == 1
    if is_replaced:
        queue.select("workers", "mail")
    queue.select("video", "film")
    queue.send("film")
    assert len(queue.take("video")) == 1
    good(queue.run("group", "add", "jobs", "all"))
    assert job in queue.take("all")


def test_finished_jobs_of_a_station_that_became_a_queue_stay_finished(node, make_server, tmp_path):
    queue = Queue.at(node)
    good(queue.run("station", "add", "jobs", "--retention", "ack", "--by-name", "--no-needs-group"))
    queue.select("workers", "mail", verb="add")
    good(queue.run("station", "set", "jobs", "--needs-group"))
    queue.select("video", "video", verb="add")
    queue.send("mail")
    assert len(queue.take()) == 1
    good(queue.run("backup", tmp_path / "backup"))
    restored = Queue.at(make_server(jetstream=True))
    good(restored.run("restore", tmp_path / "backup"))
    assert restored.take("video") == [] and restored.count("dead", "video") == 0


def test_late_reports_over_rest_leave_the_job_to_its_next_worker(node):
    queue, web = Queue.at(node).add("--ack-wait", "100ms", "--retry-delay", "1ms"), Web(node)

    def post(verb, **body):
        answer = web.post(f"stations/jobs/groups/workers/{verb}", json=body)
        assert answer.status == 200, answer.text
        return answer.json

    queue.send("mail")
    first = post("consume", limit=1, wait="30s")["messages"][0]["handle"]
    until(lambda: queue.count("retrying") == 1, "the end of the ack wait")
    good(queue.run("group", "set", "jobs", "workers", "--ack-wait", "3d"))
    assert post("consume", limit=1, wait="30s")["messages"][0]["deliveries"] == 2
    for _ in range(2):
        for verb in ("nak", "refuse", "progress"):
            post(verb, handles=[first])
            assert queue.count("running") == 1
        node.stop()
        node.start()
    post("ack", handles=[first])
    assert queue.count("running") == queue.count("dead") == 0


async def test_a_refusal_from_before_a_resend_does_not_end_it(node, connect):
    queue, nc = Queue.at(node).add(), await connect(node)
    queue.send("mail")
    first = await pull(nc, b"+TERM")
    good(queue.run("dls", "resend", "jobs", "--all"))
    await pull(nc)
    await nc.request(first.reply, b"+TERM", timeout=30)
    assert queue.count("running") == 1


@pytest.mark.parametrize("body, purged, left", [
    ({}, 4, []), ({"seq": nth_seq(2)}, 1, ["b", "c", "d"]), ({"keep": 1}, 3, ["d"]), ({"keep": 9}, 0, list("abcd")),
    ({"filter": "jobs$1.final"}, 4, []), ({"filter": "jobs$1.other"}, 0, list("abcd"))])
async def test_a_purge_removes_resent_jobs_and_keeps_dead_ones(node, connect, body, purged, left):
    queue, nc = Queue.at(node).add("--no-protect"), await connect(node)
    queue.send("a", "b", "c", "d")
    await fail_and_resend(queue, nc, 3)
    queue.send("dead")
    running = [await pull(nc) for _ in range(4)]
    await pull(nc, b"+TERM")
    for message in running:
        await nc.request(message.reply, b"-NAK 0s", timeout=30)
    assert (await request(nc, "STREAM.PURGE.jobs$1", body))["purged"] == purged
    assert sorted(json.loads(job)["kind"] for job in queue.take()) == left
    assert len(lines(queue.run("dls", "ls", "jobs", "--json"))) == 1


async def test_a_resent_job_is_not_also_resent_to_the_station(node, connect):
    queue, nc = Queue.at(node).add(), await connect(node)
    queue.send("running", "waiting")
    await fail_and_resend(queue, nc, 2)
    running = await pull(nc)
    ids = [letter["id"] for letter in lines(queue.run("dls", "ls", "jobs", "--json"))]
    bad(queue.run("dls", "resend", "jobs", ids[0], "--to-station"), 1, "twice")
    good(queue.run("dls", "resend", "jobs", ids[1], "--to-station"))
    await nc.request(running.reply, b"+ACK", timeout=30)
    assert len(queue.take()) == 1


@pytest.mark.parametrize("options", [(), ("--priorities",)])
async def test_a_resent_job_that_its_group_reads_again_runs_once(node, connect, options):
    queue, nc = Queue.at(node).add("--max-deliveries", 1, *options), await connect(node)
    queue.send("first", "second")
    for _ in range(2):
        await pull(nc, b"-NAK")
    until(lambda: len(lines(queue.run("dls", "ls", "jobs", "--json"))) == 2, "the dead letters")
    assert "error" not in await request(nc, "CONSUMER.RESET.jobs$1.workers", {"seq": nth_seq(1)})
    good(queue.run("dls", "resend", "jobs", "--all"))
    assert len(queue.take() + queue.take()) == 2 and queue.count("dead") == 0


async def test_a_running_resent_job_stays_with_its_worker_in_a_switch_and_a_restore(make_server, connect, tmp_path):
    east, west, north = [await Region(make_server, connect, name).open() for name in ("east", "west", "north")]
    origin = Queue(east.run).add("--ack-wait", "1h")
    origin.send("mail")
    await fail_and_resend(origin, east.nc, 1)
    running = await pull(east.nc, b"+WPI")
    origin.send("other")
    await pull(east.nc, b"+ACK")  # its record has the first delivery too
    good(east.run("backup", tmp_path / "backup"))
    good(north.run("restore", tmp_path / "backup"))
    await west.follow(east)
    await west.promote()
    for region in (west, north):
        queue = Queue(region.run)
        assert queue.count("running") == 1 and queue.take() == []
        await region.nc.request(running.reply, b"+ACK", timeout=30)
        assert queue.count("running") == 0 and lines(queue.run("dls", "ls", "jobs", "--json")) == []


def test_a_delayed_job_does_not_renew_its_id_or_payload(node):
    queue = Queue.at(node).add("--dedup", "1s", "--dedup-content", "1s")
    assert queue.send_once("again", "--delay", "1100ms")
    until(lambda: queue.count("waiting") == 1, "the end of the delay")
    assert queue.send_once("again")


async def test_a_fired_job_is_a_duplicate_and_is_cancelled_by_its_id_in_both_regions(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    origin, copy = Queue(east.run).add("--dedup", "1h"), Queue(west.run)
    assert origin.send_once("here", "--delay", "1ms") and origin.send_once("there", "--delay", "1ms")
    until(lambda: origin.count("waiting") == 2, "the end of the delays")
    await west.follow(east)
    for queue, name in ((origin, "here"), (copy, "there")):
        if queue is copy:
            await west.promote()
        assert not queue.send_once(name)
        good(queue.run("cancel", "jobs", "--id", name))
        assert queue.send_once(name)
    assert sorted(copy.take()) == ["here", "there"]
