# SPDX-License-Identifier: Apache-2.0
"""Every view counts and lists jobs by the same states, and only jobs that fail or hang make a group stuck."""
import json
import os
import pty
import re
import time
import urllib.request
from datetime import datetime

import pytest

from support.cli_run import bad, good, lines, spawn, thebes
from support.harness import nth_seq, until
from support.replicas import Nodes, lead_at, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

STATES = ("running", "retrying", "waiting", "delayed", "dead")
USERS = """authorization { users: [{user: root, password: secret},
    {user: reader, password: secret, permissions: {read_stations: jobs}},
    {user: writer, password: secret, permissions: {write_stations: jobs}},
    {user: viewer, password: secret, permissions: {view_stations: jobs, view_payloads: false}},
    {user: listed, password: secret, permissions: {publish: ["$JS.API.STREAM.INFO.*", "$JS.API.CONSUMER.LIST.*"]}}] }"""


class Site:
    def __init__(self, server):
        self.server = server

    def run(self, *words, user="root"):
        return thebes(*words, "--server", self.server.url(user, "secret"), "--timeout", "30s")

    def jobs(self, *words, user="root"):
        return lines(self.run("job", "ls", "jobs", "--json", *words, user=user))

    def group(self):
        return json.loads(good(self.run("group", "info", "jobs", "workers", "--json")))

    def health(self, *words):
        """Returns the state of the group, its findings, and those of the doctor."""
        group, doctor = self.group(), json.loads(self.run("doctor", "--json", *words)[1])
        return group["state"], [f["check"] for f in group["findings"]], [f["check"] for f in doctor["findings"] if "group" in f]

    async def worker(self, connect, name="worker-1"):
        self.nc = await connect(self.server, url=self.server.url("root", "secret"), name=name)
        self.js = self.nc.jetstream(timeout=30)
        return await self.js.pull_subscribe_bind("workers", "jobs$1")

    async def produce(self, count, partition=1, **headers):
        for _ in range(count):
            await self.js.publish(f"jobs${partition}.final", b"m", headers=headers or None)

    async def answer(self, message, payload, **headers):
        await self.nc.request(message.reply, payload.encode(), timeout=30, headers=headers or None)

    def question(self, verb):
        """Returns what the command asks on a terminal, and declines."""
        ours, theirs = pty.openpty()
        os.write(ours, b"n\n")
        with spawn("station", verb, "jobs", "--server", self.server.url("root", "secret"), stdin=theirs) as command:
            text = command.communicate(timeout=60)[0]
        os.close(ours)
        os.close(theirs)
        return text if isinstance(text, str) else text.decode()


@pytest.fixture
def site(make_server):
    return Site(make_server(*WEB, "-m", "-1", config=USERS, jetstream=True))


def add(site, *group_options, station=()):
    good(site.run("station", "add", "jobs", "--retention", "ack", *station))
    good(site.run("group", "add", "jobs", "workers", *group_options))


def counts(**some):
    return dict.fromkeys(STATES, 0) | some


def seconds_until(text):
    return datetime.fromisoformat(re.sub(r"(\.\d+)?Z", "+00:00", text)).timestamp() - time.time()


async def take(pull, count):
    taken = []
    while len(taken) < count:
        taken += await pull.fetch(count - len(taken), timeout=30)
    return taken


async def one_in_each_state(site, connect, *station):
    """Messages 1 to 5 of partition 1 are running, retrying, dead, gone and waiting. Message 6 is delayed."""
    add(site, "--ack-wait", "1h", station=station)
    pull = await site.worker(connect)
    await site.produce(5)
    await site.produce(1, **{"Thebes-Delay": "2h"})
    running, retrying, dead, gone = await take(pull, 4)
    await site.answer(running, "+WPI")
    await site.answer(retrying, "-NAK 1h", **{"Thebes-Reason": "mail server is down"})
    await site.answer(dead, "+TERM no such address")
    await gone.ack_sync(30)
    return running


@pytest.mark.parametrize("user", ["root", "reader", "writer"])
async def test_the_numbers_alone_equal_those_of_the_whole_report(site, connect, user):
    await one_in_each_state(site, connect, "--partitions", 2)
    nc = await connect(site.server, url=site.server.url(user, "secret"))

    async def partitions(**fields):
        body = json.dumps({"station": "jobs", "groups": True, **fields}).encode()
        return json.loads((await nc.request("$JS.API.THEBES.STATION.INFO", body, timeout=30)).data)["partitions"]

    async def compare():
        whole = await partitions()
        assert len(whole) == 2 and await partitions(only_jobs=True) == [{"jobs": each["jobs"]} for each in whole]

    await compare()
    good(site.run("group", "add", "jobs", "second"))
    await compare()
    await site.produce(2, partition=2)
    for group in "workers", "second":
        good(site.run("group", "rm", "jobs", group, "--yes"))
    await compare()


async def test_all_views_count_and_list_the_same_jobs(site, connect):
    await one_in_each_state(site, connect, "--partitions", 2)
    await site.produce(2, partition=2)
    wanted, text = counts(running=1, retrying=1, waiting=3, delayed=1, dead=1), "1 delayed, 3 waiting, 1 running, 1 retrying, 1 dead"
    web = Web(site.server, "root", "secret")
    station = web.get("stations/jobs").json
    for report in (station, {"jobs": station["group_jobs"]["workers"]}, web.get("stations").json["stations"][0], web.get("groups").json["groups"][0],
                   web.get("stations/jobs/groups/workers").json, site.group()):
        assert report["jobs"] == wanted
    assert [row["jobs"]["waiting"] for row in lines(site.run("station", "ls", "--json"))] == [1, 2]
    assert text in good(site.run("group", "ls")) and "1 delayed" in good(site.run("station", "ls"))
    assert text in site.question("rm") and "Delayed jobs and dead letters stay" in site.question("purge")
    for words in (("station", "info", "jobs"), ("group", "info", "jobs", "workers")):
        shown = good(site.run(*words))
        assert text in shown and re.search(r"running .* attempt 1, since .*: worker-1 of user root at 127", shown)
        assert re.search(r"retrying .* attempt 1 failed, due .*\(in .*last error: mail server is down", shown)

    listed = site.jobs()
    assert [(job["state"], job["partition"], job["seq"]) for job in listed] == [
        (state, partition, nth_seq(number)) for state, partition, number in
        [("running", 1, 1), ("retrying", 1, 2), ("waiting", 1, 5), ("waiting", 2, 1), ("waiting", 2, 2), ("delayed", 1, 6), ("dead", 1, 3)]]
    running, retrying, *_, delayed, dead = listed
    assert running["member"]["client"] == "worker-1" and running["last_delivery"] and running["last_progress"]
    assert (retrying["deliveries"], retrying["last_error"], dead["last_error"]) == (1, "mail server is down", "no such address")
    assert 3000 < seconds_until(retrying["due"]) <= 3600 < seconds_until(delayed["due"])
    assert len(good(site.run("job", "ls", "jobs")).splitlines()) == 8

    traces = [lines(site.run("trace", "jobs", f"1:{nth_seq(number)}", "--json"))[0] for number in range(1, 7)]
    assert [trace["groups"][0]["job_state"] for trace in traces] == ["running", "retrying", "dead", "gone", "waiting", "delayed"]
    assert (traces[1]["groups"][0]["state"], traces[5]["state"]) == ("pending", "delayed")
    assert "last error: mail server is down" in good(site.run("trace", "jobs", f"1:{nth_seq(2)}"))

    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{site.server.monitoring}/metrics", timeout=30) as page:
        metrics = page.read().decode()
    assert {state: sum(map(int, re.findall(rf"^thebes_\w+_jobs_{state}{{.*}} (\d+)$", metrics, re.M))) for state in STATES} == wanted

    good(site.run("dls", "resend", "jobs", "--all"))
    until(lambda: site.group()["jobs"] == wanted | {"dead": 0, "waiting": 4}, "the resend")
    assert site.jobs("--state", "dead") == [] and site.jobs("--state", "waiting")[0]["seq"] == nth_seq(3)


async def test_pages_cover_every_state_group_and_partition_once(site, connect):
    await one_in_each_state(site, connect, "--partitions", 2)
    await site.produce(3, partition=2)
    good(site.run("group", "add", "jobs", "Audit.EU", "--from", "new"))
    await site.produce(2)
    web, whole = Web(site.server, "root", "secret"), [{k: v for k, v in job.items() if k != "station"} for job in site.jobs()]
    assert len(whole) == 12 and len(site.jobs("--group", "audit.eu")) == 3 and len(site.jobs("-n", 5)) == 5
    for limit in (1, 2, 5):
        paged, query = [], {"limit": limit}
        while query.get("cursor", "") is not None:
            page = web.get("stations/jobs/jobs", params=query).json
            assert page["total"] == 12 and len(page["jobs"]) <= limit
            paged += page["jobs"]
            query["cursor"] = page["next"]
        assert paged == whole
    for query in ({"cursor": "1:1"}, {"cursor": "gone:1:1:"}, {"cursor": "dead:1:x:"}, {"state": "gone"}):
        assert web.get("stations/jobs/jobs", params=query).status == 400
    assert web.get("stations/jobs/jobs?group=nobody").status == 404


async def test_a_stream_without_groups_has_waiting_jobs_but_schedules_are_none(site, connect):
    nc = await connect(site.server, url=site.server.url("root", "secret"))
    await request(nc, "STREAM.CREATE.jobs", {"name": "jobs", "subjects": ["s.*"], "allow_msg_schedules": True})
    js = nc.jetstream(timeout=30)
    await js.publish("s.plan", b"m", headers={"Nats-Schedule": "@every 24h", "Nats-Schedule-Target": "s.job"})
    await js.publish("s.job", b"m")
    assert [(job["state"], job["seq"]) for job in site.jobs()] == [("waiting", nth_seq(2))]
    web = Web(site.server, "root", "secret")
    assert web.get("stations/jobs").json["jobs"] == web.get("stations").json["stations"][0]["jobs"] == counts(waiting=1)


async def test_a_group_counts_neither_recurring_jobs_nor_schedules(site, connect):
    add(site)
    await site.worker(connect)
    good(site.run("schedule", "add", "jobs", "yearly", "--cron", "0 0 1 1 *", "m"))
    config = (await request(site.nc, "STREAM.INFO.jobs$1"))["config"]
    await request(site.nc, "STREAM.UPDATE.jobs$1", config | {"allow_msg_schedules": True, "allow_rollup_hdrs": True, "deny_purge": False, "thebes_accept_loss": True})
    await site.js.publish("jobs$1.plan", b"m", headers={"Nats-Schedule": "@every 24h", "Nats-Schedule-Target": "jobs$1.final"})
    assert site.group()["jobs"] == counts() and site.jobs() == [] and site.health()[1:] == ([], [])


async def test_users_with_few_rights_see_what_they_may(site, connect):
    await one_in_each_state(site, connect)
    def known(user):
        return json.loads(good(site.run("station", "info", "jobs", "--json", user=user)))["jobs"]
    assert known("reader") == known("viewer") == dict.fromkeys(STATES, 1) and len(site.jobs(user="reader")) == 5
    assert known("writer") == {"delayed": 1, "dead": 1} and len(site.jobs("--state", "delayed", user="writer")) == 1
    for user, wanted in (("reader", known("reader")), ("writer", known("writer"))):
        assert Web(site.server, user, "secret").get("stations/jobs/jobs?state=delayed").json["counts"] == wanted
    assert known("listed") == {"delayed": 1, "waiting": 1, "dead": 1}
    for user in ("writer", "viewer"):
        bad(site.run("job", "ls", "jobs", user=user), 1)
        assert "mail server" not in good(site.run("station", "info", "jobs", user=user))
    assert "mail server" not in json.dumps(Web(site.server, "viewer", "secret").get("stations/jobs/groups/workers/unacknowledged").json)


async def test_a_job_that_was_pulled_by_the_name_of_its_queue_names_its_worker(site, connect):
    good(site.run("station", "add", "jobs", "--queue", "--partitions", 2))
    js = (await connect(site.server, url=site.server.url("root", "secret"), name="resizer")).jetstream(timeout=30)
    for _ in range(2):
        await js.publish("jobs", b"m")
    await js.publish("jobs", b"m", headers={"Thebes-Delay": "1h"})
    await take(await js.pull_subscribe("jobs", "workers"), 2)
    assert [(job["state"], job.get("member", {}).get("client")) for job in site.jobs()] == [("running", "resizer")] * 2 + [("delayed", None)]
    nc = await connect(site.server, url=site.server.url("root", "secret"))
    assert (await request(nc, "STREAM.INFO.jobs"))["state"]["delayed"] == 1 and "thebes_jobs" not in await request(nc, "CONSUMER.INFO.jobs.workers")


async def test_a_job_is_retrying_when_its_ack_wait_ends_without_a_pull(site, connect):
    add(site, "--ack-wait", "100ms", "--retry-delay", "")
    pull = await site.worker(connect)
    await site.produce(1)
    await take(pull, 1)
    until(lambda: site.group()["jobs"] == counts(retrying=1), "the end of the ack wait")
    assert seconds_until(site.jobs()[0]["due"]) <= 0
    assert site.health("--stuck-after", "1ms")[2] == ["group_stuck"]


async def test_a_poison_message_that_an_ordered_group_retries_without_limit_is_reported(site, connect):
    add(site, "--ack-wait", "1h", "--ordered-by", "key")
    pull = await site.worker(connect)
    await site.produce(2, **{"Thebes-Key": "k"})
    (job,) = await pull.fetch(2, timeout=30)  # reaches the second job, which is held
    for _ in range(9):
        await site.answer(job, "-NAK 1ms")
        (job,) = await take(pull, 1)
    assert site.health() == ("retrying", [], [])
    await site.answer(job, "-NAK")
    assert site.health() == ("stuck", ["key_blocked", "failing_message"], ["group_stuck"])


async def test_delayed_retries_and_progress_are_healthy_also_after_a_restart(site, connect):
    add(site, "--ack-wait", "1h", "--ordered-by", "key", "--retry-delay", "")
    pull = await site.worker(connect)
    await site.produce(2, **{"Thebes-Key": "k"})
    (first,) = await pull.fetch(2, timeout=30)  # reaches the second job, which is held
    await site.answer(first, "-NAK 1ms")
    for _ in range(2):
        await site.answer((await take(pull, 1))[0], "-NAK 1ms")
    (job,) = await take(pull, 1)
    assert site.health() == ("retrying", [], [])
    assert site.server.stop() == 0
    site.server.start()
    assert site.health() == ("retrying", [], []) and site.jobs()[0]["deliveries"] == 4

    pull = await site.worker(connect)
    for _ in range(2):
        await site.answer(job, "-NAK")
        (job,) = await take(pull, 1)
    assert site.health() == ("stuck", ["key_blocked", "failing_message"], ["group_stuck"])
    await site.answer(job, "+WPI")
    assert site.health() == ("retrying", [], [])
    await site.answer(job, "-NAK 1h")
    await site.nc.close()
    assert site.server.stop() == 0
    site.server.start()
    assert site.group()["jobs"] == counts(retrying=1, waiting=1) and "group_stuck" not in site.health("--stuck-after", "1ms")[2]


async def test_a_job_that_hangs_is_found_behind_many_that_wait_for_their_retry(site, connect):
    add(site, "--ack-wait", "1h")
    pull = await site.worker(connect)
    await site.produce(150)
    for job in await take(pull, 150):
        await site.answer(job, "-NAK 1h")
    assert site.health("--stuck-after", "1ms") == ("retrying", [], [])
    await site.produce(1)
    await take(pull, 1)
    (found,) = [f for f in json.loads(site.run("doctor", "--json", "--stuck-after", "1ms")[1])["findings"] if "group" in f]
    assert (found["check"], found["details"]["seq"]) == ("group_stuck", nth_seq(151))


async def test_a_worker_with_a_long_job_is_a_member_on_all_partitions(site, connect):
    add(site, "--ack-wait", "1h", station=("--partitions", 2))
    pull = await site.worker(connect)
    for partition in (1, 2):
        await site.produce(1, partition)
    (job,) = await take(pull, 1)
    await site.answer(job, "+WPI")
    assert site.health() == ("working", [], [])
    await job.ack_sync(30)
    assert site.health()[0] == "no_members"


async def test_the_only_worker_hangs_in_a_group_with_retry_delays(site, connect):
    add(site, "--ack-wait", "100ms", "--retry-delay", "100ms")
    pull = await site.worker(connect)
    await site.produce(1)
    await take(pull, 1)
    until(lambda: site.group()["jobs"] == counts(retrying=1), "the end of the ack wait")
    until(lambda: site.health("--stuck-after", "1ms")[2] == ["group_stuck"], "the finding")


@pytest.mark.bulk
async def test_states_outlast_a_leader_and_a_partition_that_is_down_is_left_out(make_server, connect):
    three = Nodes(make_server, config=USERS).start()
    site = Site(three[0])
    running = await one_in_each_state(site, connect, "--replicas", 3)
    before = site.jobs()
    for node in ("n1", "n2"):
        await lead_at(site.nc, node, "jobs$1")
        await site.answer(running, "+WPI")
        after = site.jobs()
        assert [(job["state"], job["seq"], job.get("last_error")) for job in after] == [(job["state"], job["seq"], job.get("last_error")) for job in before]
        assert after[0]["member"]["client"] == "worker-1" and site.health() == ("retrying", [], [])

    good(site.run("station", "add", "spread", "--partitions", 3, "--replicas", 1, "--group", "workers"))
    for partition in (1, 2, 3):
        await site.js.publish(f"spread${partition}.final", b"m")
    leaders = [row["cluster"]["leader"] for row in lines(site.run("station", "info", "spread", "--json"))]
    down = next(name for name in leaders if name != "n0")
    three[down].kill()
    def partial():
        code, out, err = site.run("job", "ls", "spread", "--json")
        return "partial" in err and (code, [json.loads(line)["partition"] for line in out.splitlines()])
    assert until(partial, "a partial list", seconds=60) == (3, [number for number, name in enumerate(leaders, 1) if name != down])
