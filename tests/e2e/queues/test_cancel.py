# SPDX-License-Identifier: Apache-2.0
"""`thebes cancel` reports truly whether a job was delivered, and frees the id only of one that was not."""
import asyncio
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import nth_seq, until
from support.region_sites import Region, become_equal
from support.replicas import Nodes, all_current, lead_at, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

CANCELLED, STOPPED, ENDED, UNKNOWN = ("cancelled", True), ("already_delivered", True), ("already_delivered", False), ("unknown", False)


class Jobs:
    """The station jobs."""

    def __init__(self, run):
        self.run = run

    @classmethod
    def at(cls, server, *login):
        return cls(lambda *words: thebes(*words, "--server", server.url(*login), "--timeout", "30s"))

    def add(self, *options):
        good(self.run("station", "add", "jobs", "--dedup", "1h", *options))
        return self

    def send(self, name, *options, text=None):
        """Returns whether the job was stored."""
        return not lines(self.run("produce", "jobs", text or name, "--id", name, "--json", *options))[0].get("duplicate")

    def cancel(self, *words):
        """Returns the outcome, and whether anything was removed."""
        code, out, err = self.run("cancel", "jobs", *words, "--json")
        assert out, err
        self.answer = json.loads(out)
        assert code == (self.answer["outcome"] != "cancelled")
        return self.answer["outcome"], any(job["removed"] for job in self.answer["jobs"])

    def states(self):
        return [job["state"] for job in lines(self.run("job", "ls", "jobs", "--json"))]

    def take(self, group="workers"):
        return sorted(good(self.run("consume", "jobs", "--group", group)).split())


@pytest.fixture
def node(make_server):
    return make_server(*WEB, jetstream=True)


async def pull(nc, answer=None, group="workers"):
    message = await nc.request(f"$JS.API.CONSUMER.MSG.NEXT.jobs$1.{group}", b"1", timeout=30, old_style=True)
    if answer:
        await nc.request(message.reply, answer, timeout=30)
    return message


def test_a_reminder_is_moved_in_any_partition(node):
    jobs = Jobs.at(node).add("--queue", "--partitions", 3)
    assert jobs.send("a", "--delay", "1h", text="old") and jobs.send("b", "--key", "customer") and jobs.send("c")
    assert not jobs.send("a")
    assert [jobs.cancel("--id", name) for name in "abaz"] == [CANCELLED, CANCELLED, UNKNOWN, UNKNOWN]
    ref = lines(jobs.run("job", "ls", "jobs", "--json"))[0]["ref"]
    assert good(jobs.run("cancel", "jobs", ref)) == f"cancelled: job {ref} of station jobs was not delivered, and will not be\n"
    assert jobs.send("a", text="new") and not jobs.send("a") and jobs.send("c")
    assert jobs.take() == ["c", "new"]
    bad(jobs.run("cancel", "jobs", 1), 1, "PARTITION:SEQUENCE")
    bad(jobs.run("cancel", "jobs"), 2, "either")
    bad(jobs.run("cancel", "jobs", ref, "--id", "a"), 2, "either")


async def test_a_delivered_job_ends_its_retries_and_keeps_its_id(node, connect):
    jobs, nc = Jobs.at(node).add("--queue", "--keep-finished", "0s"), await connect(node)
    answers = {"running": None, "retrying": b"-NAK 1h", "done": b"+ACK", "dead": b"+TERM"}
    messages = [await pull(nc, answer) for name, answer in answers.items() if jobs.send(name)]
    assert [jobs.cancel("--id", name) for name in answers] == [STOPPED, STOPPED, UNKNOWN, ENDED]
    await nc.request(messages[0].reply, b"-NAK", timeout=30)
    assert jobs.states() == ["dead"]
    good(jobs.run("dls", "resend", "jobs", 1))
    assert jobs.cancel("--id", "dead") == STOPPED
    assert not any(jobs.send(name) for name in answers)
    assert jobs.states() == jobs.take() == []


@pytest.mark.parametrize("options", [(), ("--ordered-by", "key")])
async def test_a_released_job_counts_as_delivered_also_after_a_restart(node, connect, options):
    jobs, nc = Jobs.at(node).add("--queue"), await connect(node)
    good(jobs.run("group", "set", "jobs", "workers", "--max-deliveries", 5, *options))
    names = ("now", "crash", "restart")
    for message in [await pull(nc) for name in names if jobs.send(name, "--key", name)]:
        await nc.request(message.reply, b"-NAK thebes_return", timeout=30)
    assert jobs.states() == ["waiting"] * 3 and jobs.cancel("--id", "now") == STOPPED
    for name, end in ("crash", node.end), ("restart", node.stop):
        end()
        node.start()
        assert jobs.cancel("--id", name) == STOPPED
    assert not any(jobs.send(name) for name in names)


async def test_an_entry_of_a_log_that_any_group_has_processed_stays(node, connect):
    jobs, nc = Jobs.at(node).add("--group", "workers,audit"), await connect(node)
    assert all(map(jobs.send, "abcde"))
    for answer in b"+ACK", b"+ACK", b"+TERM", None:
        await pull(nc, answer)
    await pull(nc, b"+ACK", "audit")
    assert [jobs.cancel("--id", name) for name in "abcde"] == [ENDED, ENDED, ENDED, STOPPED, CANCELLED]
    code, out, _ = jobs.run("job", "cancel", "jobs", f"@{nth_seq(2)}")
    assert code == 1 and "was not cancelled" in out
    assert jobs.take("audit") == ["b", "c"] and jobs.take("later") == ["a", "b", "c"]


def test_a_job_of_a_queue_is_cancelled_for_the_group_that_is_behind(node):
    jobs = Jobs.at(node).add("--queue", "--group", "workers,audit")
    assert jobs.send("a") and jobs.take() == ["a"]
    assert jobs.cancel("--id", "a") == STOPPED and jobs.take("audit") == []


async def test_a_job_that_was_only_skipped_held_or_watched_is_not_delivered(node, connect):
    jobs, nc = Jobs.at(node).add(), await connect(node)
    good(jobs.run("group", "add", "jobs", "workers", "--ordered-by", "key"))
    good(jobs.run("group", "add", "jobs", "picky", "--where", "payload = 3"))
    assert jobs.send("1", "--key", "a") and jobs.send("2", "--key", "a") and jobs.send("3", "--key", "b")
    watcher = await nc.jetstream().subscribe("jobs$1.final", ordered_consumer=True)
    assert [(await watcher.next_msg(30)).data for _ in range(3)] == [b"1", b"2", b"3"]
    first, third = await pull(nc), await pull(nc, b"+ACK")
    assert third.data == b"3" and jobs.take("picky") == ["3"]
    assert jobs.cancel("--id", "2") == CANCELLED
    await nc.request(first.reply, b"+ACK", timeout=30)
    assert jobs.send("4", "--key", "a") and jobs.take() == ["4"]


async def test_a_job_that_was_overtaken_or_passed_over_is_not_delivered(node, connect):
    jobs, nc = Jobs.at(node).add("--queue", "--priorities"), await connect(node)
    good(jobs.run("group", "set", "jobs", "workers", "--per-key", 1))
    for name, key, priority in (("overtaken", "a", 5), ("urgent", "b", 1), ("passed", "b", 1), ("next", "b", 1), ("other", "c", 1)):
        assert jobs.send(name, "--key", key, "--priority", priority)
    assert [(await pull(nc)).data for _ in range(2)] == [b"urgent", b"other"]
    assert [jobs.cancel("--id", name) for name in ("overtaken", "passed", "urgent", "other")] == [CANCELLED, CANCELLED, STOPPED, STOPPED]
    assert jobs.take() == ["next"] and jobs.states() == []


async def test_a_station_is_removed_while_its_jobs_are_being_cancelled(node, connect):
    jobs, nc = Jobs.at(node).add("--queue", "--no-protect"), await connect(node)
    good(jobs.run("produce", "jobs", "job", "--count", 200))
    cancels = [request(nc, "THEBES.JOB.CANCEL.jobs$1", {"seq": nth_seq(n + 1)}) for n in range(200)]
    *answers, removal = await asyncio.gather(*cancels, request(nc, "STREAM.DELETE.jobs$1"))
    assert removal["success"] and all("error" in answer or answer["outcome"] == "cancelled" for answer in answers)
    assert node.stop() == 0


def test_ids_and_payloads_stay_free_after_a_crash_a_restart_and_a_restore(node, make_server, tmp_path):
    jobs = Jobs.at(node).add("--queue", "--dedup-content", "1h")
    assert jobs.send("fired", "--delay", "1ms")
    until(lambda: jobs.states() == ["waiting"], "the end of the delay")
    assert jobs.send("delayed", "--delay", "1h") and jobs.send("kept")
    good(jobs.run("backup", tmp_path / "backup"))
    good(jobs.run("schedule", "rm", "jobs", nth_seq(3)))
    assert [jobs.cancel(nth_seq(1)), jobs.cancel("--id", "fired")] == [UNKNOWN, CANCELLED]
    good(jobs.run("backup", tmp_path / "backup"))
    restored = Jobs.at(make_server(jetstream=True))
    good(restored.run("restore", tmp_path / "backup"))
    for end in (node.end, node.stop):  # from the journal, then from a checkpoint
        end()
        node.start()
    for each in (jobs, restored):
        assert [each.send(name) for name in ("fired", "delayed", "kept")] == [True, True, False]
        assert each.cancel("--id", "kept") == CANCELLED and each.answer["jobs"][0]["earlier_leader"]
        assert each.take() == ["delayed", "fired"]


async def test_one_of_several_requests_cancels_and_a_new_replica_knows_the_free_id(make_server, connect):
    nodes = Nodes(make_server).start()
    jobs, nc = Jobs.at(nodes[0]).add("--queue", "--replicas", 1), await connect(nodes[0])
    assert all(jobs.send(name) and jobs.cancel("--id", name) == CANCELLED for name in ("n0", "n1", "n2"))
    good(jobs.run("station", "set", "jobs", "--replicas", 3))
    await all_current(nc, "jobs$1")
    for name in ("n0", "n1", "n2"):
        await lead_at(nc, name, "jobs$1")
        assert jobs.send(name)
    answers = await asyncio.gather(*(request(nc, "THEBES.JOB.CANCEL.jobs$1", {"id": "n2"}) for _ in range(4)))
    assert sorted(answer["outcome"] for answer in answers) == ["cancelled"] + 3 * ["unknown"]
    assert jobs.take() == ["n0", "n1"]


async def test_ids_are_free_after_a_switch_of_regions(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    origin, copy = Jobs(east.run).add("--queue"), Jobs(west.run)
    assert origin.send("done") and origin.take() == ["done"]
    assert all(map(origin.send, ("never-copied", "during-outage", "copied"))) and origin.send("delayed", "--delay", "1h")
    assert origin.cancel("--id", "never-copied") == CANCELLED
    await west.follow(east)
    await become_equal(west, east, "jobs$1")
    bad(west.run("cancel", "jobs", "--id", "copied"), 1, "read-only")
    west.server.stop()
    assert origin.cancel("--id", "during-outage") == CANCELLED
    west.server.start()
    await become_equal(await west.open(), east, "jobs$1")
    assert origin.cancel("--id", "copied") == origin.cancel("--id", "delayed") == CANCELLED
    assert east.metric("jobs_cancelled_total") == [4]
    await west.promote()
    freed = ["copied", "delayed", "during-outage", "never-copied"]
    assert [name for name in [*freed, "done"] if copy.send(name)] == freed == copy.take()


async def test_rest_cancels_an_id_in_each_partition_that_has_it(node, connect):
    jobs, nc, web = Jobs.at(node).add("--queue", "--partitions", 3), await connect(node), Web(node)
    for partition in (1, 3):
        await nc.request(f"jobs${partition}.final", b"a", timeout=30, headers={"Nats-Msg-Id": "a"})
    await pull(nc)
    answer = web.post("stations/jobs/jobs/cancel", json={"id": "a"}).json
    assert answer["outcome"] == "already_delivered" and jobs.states() == []
    assert [(job["partition"], job["outcome"]) for job in answer["jobs"]] == [(1, "already_delivered"), (3, "cancelled")]
    assert web.post("stations/jobs/jobs/cancel", json={"job": f"2:{2**63 - 1}"}).json["outcome"] == "unknown"
    assert [web.post("stations/jobs/jobs/cancel", json=body).status for body in ({}, {"job": "4:1"}, {"job": "1:1", "id": "a"})] == [400] * 3


async def test_cancelling_needs_the_write_right_and_a_stream_that_allows_deletes(make_server, connect):
    server = make_server(jetstream=True, config="""authorization { users: [{user: root, password: p},
        {user: reader, password: p, permissions: {read_stations: jobs}}, {user: writer, password: p, permissions: {write_stations: jobs}}] }""")
    root, reader, writer = [Jobs.at(server, user, "p") for user in ("root", "reader", "writer")]
    assert root.add("--queue").send("a")
    bad(reader.run("cancel", "jobs", "--id", "a"), 1, "write station jobs")
    assert writer.cancel("--id", "a") == CANCELLED
    until(lambda: [e["user"] for e in lines(root.run("audit", "--json")) if e["action"] == "cancel"] == ["writer"], "the entry of the audit log")
    good(root.run("schedule", "add", "jobs", "report", "--cron", "@yearly"))
    assert writer.cancel(nth_seq(2)) == UNKNOWN and "report" in good(root.run("schedule", "ls", "jobs"))

    nc = await connect(server, url=server.url("root", "p"))
    await request(nc, "STREAM.CREATE.LEDGER", {"name": "LEDGER"})
    await nc.request("LEDGER", b"kept", timeout=30)
    for change, refusal in (({"deny_delete": True}, "not permitted"), ({"deny_delete": True, "sealed": True}, "sealed")):
        assert (await request(nc, "STREAM.UPDATE.LEDGER", {"name": "LEDGER", **change}))["state"]["messages"] == 1
        bad(root.run("cancel", "LEDGER", nth_seq(1)), 1, refusal)


def test_a_user_who_may_not_delete_messages_cannot_cancel(make_server):
    server = make_server(jetstream=True, config='authorization { users: [{user: app, password: p, permissions: {publish: {deny: "$JS.API.STREAM.MSG.DELETE.>"}}}] }')
    jobs = Jobs.at(server, "app", "p").add("--queue")
    jobs.send("a")
    bad(jobs.run("cancel", "jobs", "--id", "a"), 1, "not allowed")
    assert jobs.states() == ["waiting"]


async def test_a_job_before_the_start_of_a_mirrors_consumer_counts_as_delivered(server, connect):
    jobs, nc = Jobs.at(server).add(), await connect(server)
    jobs.send("a")
    jobs.send("b")
    await request(nc, "STREAM.CREATE.M", {"name": "M", "mirror": {"name": "jobs$1", "opt_start_seq": nth_seq(2)}})  # as after a new connection
    until(lambda: good(jobs.run("tail", "M")).split() == ["b"], "the copy")
    assert jobs.cancel("--id", "a") == ENDED


async def test_a_conditional_publish_may_follow_a_cancellation_at_once(nc):
    await request(nc, "STREAM.CREATE.S", {"name": "S"})
    seqs = [json.loads((await nc.request("S", b"x", timeout=30)).data)["seq"] for _ in range(4)]
    assert (await request(nc, "THEBES.JOB.CANCEL.S", {"seq": seqs[-1]}))["removed"]
    assert b"error" not in (await nc.request("S", b"y", headers={"Nats-Expected-Last-Subject-Sequence": str(seqs[-2])}, timeout=30)).data
