# SPDX-License-Identifier: Apache-2.0
"""`station add --queue` loses no job: none is confirmed and then dropped, for want of a group or by a filter."""
import asyncio
import json

import pytest
from nats.js.errors import APIError

from support.cli_run import bad, good, lines, thebes
from support.cli_run import run as run  # fixture
from support.harness import until
from support.memphis_wire import Wire
from support.region_sites import Region, become_equal
from support.replicas import Nodes, all_current, lead_at, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

NO_GROUP, NO_TAKER, SECOND_GROUP = 15606, 15609, 15642
FURTHER_GROUP = "each group runs every job"


def taken(run, group):
    return sorted(good(run("consume", "jobs", "--group", group)).splitlines())


def stored(run):
    return len(good(run("tail", "jobs")).splitlines())


async def add_group(nc, name, **settings):
    config = {"durable_name": name, "ack_policy": "explicit", **settings}
    assert "error" not in await request(nc, f"CONSUMER.CREATE.jobs$1.{name}", {"stream_name": "jobs$1", "config": config, "thebes_add_group": True})


async def refusal_of(js, payload, subject="jobs"):
    with pytest.raises(APIError) as refusal:
        await js.publish(subject, payload)
    return refusal.value.err_code


async def test_a_job_is_retried_and_becomes_a_dead_letter_that_stays(server, run, connect):
    good(run("station", "add", "jobs", "--queue", "--partitions", 3))
    group = lines(run("group", "info", "jobs", "workers", "--json"))[0]
    delays = group["retry_delay"]
    assert group["max_deliveries"] == 10 and delays == sorted(delays) and (delays[0], delays[-1]) == (3 * 10**9, 3600 * 10**9)

    good(run("group", "set", "jobs", "workers", "--retry-delay", "1ms"))
    nc = await connect(server)
    js = nc.jetstream()
    await js.publish("jobs", b"resize 7")
    workers = await js.pull_subscribe("jobs", "workers")
    for attempt in range(1, 11):
        [job] = await workers.fetch(10, timeout=60)
        assert (job.data, job.metadata.num_delivered) == (b"resize 7", attempt)
        await nc.request(job.reply, b"-NAK", timeout=30)
    until(lambda: len(lines(run("dls", "ls", "jobs", "--json"))) == 1, "the dead letter")
    settings = lines(run("queue", "info", "jobs", "--json"))[0]["settings"]
    assert (settings["dls_max_age"], settings["dls_full"]) == (0, "hold")


@pytest.mark.parametrize("failure", ["nak", "term"])
async def test_resent_dead_letters_pass_a_job_of_their_key_that_waits_for_room(server, run, connect, failure):
    good(run("station", "add", "jobs", "--queue", "--dls-max-count", 2, "--max-deliveries", 1))
    good(run("group", "set", "jobs", "workers", "--ordered-by", "key"))
    nc = await connect(server)
    js = nc.jetstream(timeout=30)
    workers = await js.pull_subscribe("jobs", "workers")

    async def answer(verb):
        [job] = await workers.fetch(1, timeout=30)
        await nc.request(job.reply, verb, timeout=30)
        return job.data

    for payload in b"1", b"2", b"3", b"4":
        await js.publish("jobs", payload, headers={"Thebes-Key": "a"})
    for payload in b"1", b"2", b"3":
        assert await answer({"nak": b"-NAK", "term": b"+TERM"}[failure]) == payload
    good(run("dls", "resend", "jobs", "--all"))
    assert await answer(b"+ACK") == b"1"
    assert {await answer(b"+ACK"), await answer(b"+ACK")} == {b"2", b"4"}
    until(lambda: len(lines(run("dls", "ls", "jobs", "--json"))) == 1, "the dead letter of the third job")


def test_the_command_can_be_repeated_and_its_own_options_win(run):
    add = ["station", "add", "jobs", "--queue", "--group", "mail", "--max-deliveries", 3, "--dls-max-age", "1h"]
    for more in [], [], ["--partitions", 2]:
        code, out, err = run(*add, *more)
        assert code == 0 and FURTHER_GROUP not in err, (out, err)
    for _ in range(2):
        assert "create one first" not in good(run("station", "add", "jobs", "--partitions", 3))
    assert [group["group"] for group in lines(run("group", "ls", "jobs", "--json"))] == ["mail"]
    assert lines(run("group", "info", "jobs", "mail", "--json"))[0]["max_deliveries"] == 3
    assert "dls_max_age: 1h" in good(run("export"))
    bad(run("station", "add", "log", "--queue", "--retention", "age"), 2, "no other --retention than ack")
    bad(run("station", "add", "log", "--needs-group"), 2, "--retention ack")
    bad(run("station", "add", "log", "--max-deliveries", 3), 2, "give --group too")


def test_a_file_with_a_queue_equals_the_command(run, tmp_path):
    (tmp_path / "thebes.yaml").write_text("stations:\n  jobs:\n    queue: true\n")
    good(run("apply", "-f", tmp_path / "thebes.yaml", "-y"))
    exported = good(run("export"))
    assert "queues:\n  jobs:\n" in exported and "workers" in good(run("group", "ls", "jobs"))
    for text in "stations:\n  jobs:\n    queue: true\n", exported:
        (tmp_path / "thebes.yaml").write_text(text)
        assert "matches the file" in good(run("apply", "-f", tmp_path / "thebes.yaml", "-y"))
    good(run("station", "rm", "jobs", "-y"))
    good(run("station", "add", "jobs", "--queue"))
    assert good(run("export")) == exported


async def test_the_jobs_of_the_last_group_wait_for_the_next_one(server, run, connect):
    good(run("station", "add", "jobs", "--no-protect", "--queue", "--partitions", 2))
    js = (await connect(server)).jetstream()
    for number in range(4):
        await js.publish("jobs", b"%d" % number)
    good(run("produce", "jobs", "delayed", "--delay", "2s"))
    await js.delete_consumer("jobs", "workers")  # as Unsubscribe of nats.go does
    assert await refusal_of(js, b"x") == await refusal_of(js, b"x", "jobs$2.final") == NO_GROUP

    reader = await js.pull_subscribe("", stream="jobs$1")  # no group
    for job in await reader.fetch(10, timeout=30):
        await job.ack_sync()
    assert await refusal_of(js, b"x", "jobs$1.final") == NO_GROUP
    await js.delete_consumer("jobs$1", (await reader.consumer_info()).name)
    until(lambda: "delayed" in good(run("tail", "jobs")), "the delayed job")
    server.end()
    server.start()
    assert taken(run, "next") == ["0", "1", "2", "3", "delayed"]
    until(lambda: stored(run) == 0, "the removal of the finished jobs")


async def test_a_job_that_no_filter_matches_is_refused_or_a_dead_letter(server, run, connect):
    good(run("station", "add", "jobs", "--queue", "--group", "mail,sms"))
    js = (await connect(server)).jetstream()
    await js.publish("jobs", b'{"by": "fax"}')
    for name in "mail", "sms":
        good(run("group", "set", "jobs", name, "--where", f"payload.by = '{name}'", "-y"))
    assert await refusal_of(js, b'{"by": "pigeon"}') == NO_TAKER
    for name in "mail", "sms":
        await js.publish("jobs", json.dumps({"by": name}).encode())

    assert [taken(run, name) for name in ("mail", "sms")] == [['{"by": "mail"}'], ['{"by": "sms"}']]
    until(lambda: len(lines(run("dls", "ls", "jobs", "--json"))) == 2, "a dead letter of each group")
    assert {letter["reason"] for letter in lines(run("dls", "ls", "jobs", "--json"))} == {"the filter of each group excludes it"}
    good(run("dls", "resend", "jobs", "--all", "--group", "mail"))
    assert good(run("consume", "jobs", "--group", "mail", "--follow", "-n", 1)) == '{"by": "fax"}\n'


async def test_a_group_that_starts_later_does_not_take_a_job_that_the_filter_excludes(server, run, connect):
    good(run("station", "add", "jobs", "--queue"))
    good(run("produce", "jobs", '{"by": "fax"}'))
    good(run("group", "add", "jobs", "late", "--from", "new"))
    good(run("group", "set", "jobs", "workers", "--where", "payload.by = 'mail'", "-y"))
    assert taken(run, "workers") == taken(run, "late") == []
    until(lambda: len(lines(run("dls", "ls", "jobs", "--json"))) == 1, "the dead letter")

    nc = await connect(server)
    js = nc.jetstream(timeout=30)
    await add_group(nc, "far", deliver_policy="by_start_sequence", opt_start_seq=2**60)
    good(run("group", "rm", "jobs", "late", "-y"))
    assert await refusal_of(js, b'{"by": "fax"}') == NO_TAKER


@pytest.mark.parametrize("restarts", [False, True])
def test_a_job_that_an_earlier_filter_has_skipped_outlives_its_own_group(server, run, restarts):
    good(run("station", "add", "jobs", "--queue", "--group", "workers,low"))
    for group, condition in ("workers", "payload > 2"), ("low", "payload <= 2"):
        good(run("group", "set", "jobs", group, "--where", condition, "-y"))
    good(run("produce", "jobs", input="1\n3\n"))
    assert taken(run, "workers") == ["3"]
    good(run("group", "set", "jobs", "workers", "--where", ""))
    good(run("produce", "jobs", "4"))
    assert taken(run, "workers") == ["4"]
    if restarts:
        server.end()
        server.start()
    good(run("group", "rm", "jobs", "low", "-y"))
    until(lambda: "jobs_without_group" in run("doctor", "--json")[1], "the finding")
    good(run("group", "add", "jobs", "rest"))
    assert taken(run, "rest") == ["1"]  # 3 and 4 are known to be finished
    until(lambda: stored(run) == 0, "the removal of the finished jobs")


def test_removing_a_mistyped_group_frees_the_jobs_that_the_workers_have_finished(server, run):
    good(run("station", "add", "jobs", "--queue", "--group", "workers,wokers"))
    good(run("produce", "jobs", input="1\n2\n"))
    assert taken(run, "workers") == ["1", "2"]
    server.end()
    server.start()
    good(run("group", "rm", "jobs", "wokers", "-y"))
    until(lambda: stored(run) == 0, "the removal of the finished jobs")


@pytest.mark.parametrize("dead_letters", ["failed", "off"])
def test_a_filter_keeps_the_job_that_another_group_has_never_seen(run, dead_letters):
    good(run("station", "add", "jobs", "--queue", "--dead-letters", dead_letters))
    good(run("produce", "jobs", "1"))
    good(run("group", "add", "jobs", "late", "--from", "new"))
    good(run("group", "set", "jobs", "workers", "--where", "payload > 1", "-y"))
    assert taken(run, "workers") == []
    until(lambda: lines(run("job", "ls", "jobs", "--state", "dead", "--json")), "the dead job")
    assert stored(run) == (dead_letters == "off")


async def test_a_group_with_a_subject_that_matches_nothing_takes_no_job_away(server, run, connect):
    good(run("station", "add", "jobs", "--queue"))
    nc = await connect(server)
    js = nc.jetstream()
    await js.publish("jobs", b"kept")
    await add_group(nc, "typo", filter_subject="jobs$1.finale")
    good(run("group", "add", "jobs", "late", "--from", "new"))
    good(run("group", "rm", "jobs", "workers", "-y"))
    good(run("group", "rm", "jobs", "late", "-y"))
    assert await refusal_of(js, b"x") == NO_TAKER
    good(run("group", "add", "jobs", "workers"))
    assert taken(run, "workers") == ["kept"]


async def test_only_group_add_gives_a_queue_a_further_group(make_server, connect):
    server = make_server(*WEB, config="memphis { enabled: true }", jetstream=True)
    nc = await connect(server)

    def run(*words):
        return thebes(*words, "--server", server.url(), "--timeout", "30s")

    async def refusals(group):
        """Returns the error that each kind of worker gets; empty if it has joined the group."""
        found = []
        for subject, stream in ("jobs", None), ("jobs$2.final", "jobs$2"):
            try:
                await nc.jetstream().pull_subscribe(subject, group, stream=stream)
                found.append("")
            except APIError as error:
                found.append(error.description)
        rest = Web(server).post(f"stations/jobs/groups/{group}/consume", json={"wait": "0s"})
        found.append("" if rest.status == 200 else rest.json["error"]["message"])
        sdk = await Wire(nc).consumer("jobs", group=group)
        found.append(sdk if isinstance(sdk, str) else sdk["error"])
        code, _, err = run("consume", "jobs", "--group", group)
        return [*found, err if code else ""]

    good(run("station", "add", "jobs", "--queue", "--partitions", 2))
    for text in await refusals("worker"):
        assert "has the group workers" in text and "`thebes group add jobs worker`" in text, text
    assert [group["group"] for group in lines(run("group", "ls", "jobs", "--json"))] == ["workers"]
    bad(run("consume", "jobs"), 1, "--group workers")

    first, again = run("group", "add", "jobs", "audit"), run("group", "add", "jobs", "audit")
    assert first[0] == again[0] == 0 and FURTHER_GROUP in first[2] and FURTHER_GROUP not in again[2], (first, again)
    assert server.log_text().count("gets the group audit beside workers") == 1
    good(run("group", "reset", "jobs", "audit", "--from", "first", "-y"))
    good(run("station", "add", "jobs", "--partitions", 3))
    assert not any(await refusals("audit"))

    for group in "workers", "audit":
        good(run("group", "rm", "jobs", group, "-y"))
    assert not any(await refusals("first"))


async def test_one_of_two_simultaneous_workers_creates_the_first_group(server, run, connect):
    good(run("station", "add", "jobs", "--queue"))
    good(run("group", "rm", "jobs", "workers", "-y"))
    js = (await connect(server)).jetstream()
    results = await asyncio.gather(*(js.add_consumer("jobs$1", durable_name=name) for name in "ab"), return_exceptions=True)
    assert [getattr(result, "err_code", None) for result in results] == [None, SECOND_GROUP]


async def test_three_replicas_keep_the_jobs_without_a_group(make_server, connect):
    nodes = Nodes(make_server).start()

    def run(*words):
        return thebes(*words, "--server", nodes[0].url(), "--timeout", "30s")

    good(run("station", "add", "jobs", "--queue", "--replicas", 3))
    nc = await connect(nodes[1])
    good(run("produce", "jobs", "kept"))
    assert "the jobs stay" in good(run("group", "rm", "jobs", "workers", "-y"))
    for name in "n0", "n1", "n2":
        await all_current(nc, "jobs$1")
        await lead_at(nc, name, "jobs$1")
        assert stored(run) == 1
    assert taken(run, "workers") == ["kept"]


def test_rest_avoids_a_partition_without_a_leader(make_server):
    nodes = Nodes(make_server, config='web { listen: "127.0.0.1:-1" }\n').start()
    good(thebes("station", "add", "jobs", "--queue", "--partitions", 3, "--replicas", 1, "--server", nodes[0].url()))
    web = Web(nodes[0])
    leaders = [partition["leader"] for partition in web.get("stations/jobs").json["partitions"]]
    lost = next(name for name in leaders if name != "n0")
    nodes[int(lost[1])].end()
    until(lambda: web.get("stations/jobs").json.get("partial"), "the loss of a leader")
    assert [web.post("stations/jobs/messages", data=b"job").status for _ in range(20)] == [200] * 20


@pytest.mark.bulk
async def test_a_second_region_has_the_unfinished_jobs_and_keeps_them_without_a_group(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    good(east.run("station", "add", "jobs", "--queue", "--partitions", 2))
    await west.follow(east)
    good(east.run("produce", "jobs", input="1\n2\n"))
    assert taken(east.run, "workers") == ["1", "2"]
    good(east.run("produce", "jobs", input="3\n4\n"))
    await become_equal(west, east, "jobs$1", "jobs$2")
    await west.promote()
    assert lines(west.run("group", "info", "jobs", "workers", "--json"))[0]["max_deliveries"] == 10
    good(west.run("group", "rm", "jobs", "workers", "-y"))
    assert await refusal_of(west.js, b"x") == NO_GROUP
    assert taken(west.run, "next") == ["3", "4"]


def test_a_restored_queue_has_the_jobs_that_wait_for_a_group(run, make_server, tmp_path):
    good(run("station", "add", "jobs", "--queue", "--partitions", 2))
    good(run("produce", "jobs", input="1\n2\n"))
    good(run("group", "rm", "jobs", "workers", "-y"))
    good(run("backup", tmp_path / "backup"))
    other = make_server(jetstream=True)
    good(thebes("restore", tmp_path / "backup", "--server", other.url()))
    assert taken(lambda *words: thebes(*words, "--server", other.url()), "next") == ["1", "2"]
