# SPDX-License-Identifier: Apache-2.0
"""`thebes queue` and `thebes job`, and the same queue through REST, `apply` and `export`."""
import json

import pytest
import yaml

from support.cli_run import bad, good, lines, thebes
from support.cli_run import run as run  # fixture
from support.harness import until
from support.job_queue import JobQueue
from support.replicas import Nodes
from support.web_client import Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

MINUTE = 60 * 10**9
WEB = 'web { listen: "127.0.0.1:-1" }\n'


def runner(server, *options):
    return lambda *words, **how: thebes(*words, "--server", server.url(), "--timeout", "30s", *options, **how)


def info(run, name="mails"):
    [report] = lines(run("queue", "info", name, "--json"))
    return report


def safety(run, name="mails"):
    settings = info(run, name)["settings"]
    return settings["replicas"], settings.get("protect", False), settings.get("auto_renew", 0)


async def with_a_job_in_each_state(run, nc):
    good(run("queue", "add", "mails", "--partitions", 3, "--retry-delay", "1h"))
    good(run("job", "add", "mails", "--key", "k", input="dead\nretrying\nrunning\nwaiting\n"))
    good(run("job", "add", "mails", "later", "--delay", "1h", "-n", 4))
    good(run("schedule", "add", "mails", "report", "--cron", "@yearly"))
    workers = await nc.jetstream(timeout=30).pull_subscribe("mails", "workers")
    for verb in b"+TERM", b"-NAK", b"+WPI":
        [job] = await workers.fetch(1, timeout=30)
        await nc.request(job.reply, verb, timeout=30)
    wanted = {"waiting": 1, "running": 1, "retrying": 1, "delayed": 4, "dead": 1, "completed": 0, "cancelled": 0}
    until(lambda: info(run)["jobs"] == wanted, "the counts")


def test_add_has_safe_defaults_and_can_be_repeated(run):
    for _ in range(2):
        assert run("queue", "add", "mails", "--rate", "100/s") == (
            0, "queue mails is ready: thebes job add mails hello\n", "")
    assert safety(run) == (1, True, 30 * MINUTE)
    for other in ("--rate", "5/s"), ("--priorities",), ("--no-protect",), ("--auto-renew", "0s"):
        bad(run("queue", "add", "mails", *other), 1, "other settings", "thebes queue set mails")

    good(run("queue", "add", "bare", "--no-protect", "--auto-renew", "0s", "--keep-finished", "0s"))
    before = info(run, "bare")["settings"]
    for words in ("queue", "add", "bare"), ("station", "add", "bare", "--queue"):
        assert run(*words)[::2] == (0, "")
    good(run("apply", "-f", "-", input="queues: {bare: {}}"))
    assert info(run, "bare")["settings"] == before and safety(run, "bare") == (1, False, 0)

    good(run("station", "add", "named", "--queue", "--group", "senders"))
    for words in ("queue", "add", "named"), ("station", "add", "named", "--queue"):
        bad(run(*words), 1, "another group")
    bad(run("queue", "add", "a b"), 2, "not a queue name")


def test_every_way_to_create_a_queue_gives_the_same_settings(make_server):
    server = make_server(jetstream=True, config=WEB)
    run, web = runner(server), Web(server)
    good(run("queue", "add", "mails"))
    good(run("station", "add", "a", "--queue"))
    good(run("station", "add", "b", "--queue", "--group", "senders"))
    assert web.post("stations", json={"name": "c", "queue": True}).status == 201
    assert web.post("queues", json={"name": "d"}).status == 201
    good(run("apply", "-f", "-", input="queues: {e: {}}\nstations: {f: {queue: true}}"))

    settings = info(run)["settings"]
    assert (settings["protect"], settings["auto_renew"], settings["keep_finished"]) == (True, 30 * MINUTE, 1440 * MINUTE)
    assert [info(run, name)["settings"] for name in "abcdef"] == [settings] * 6
    for route in "queues", "stations":
        assert web.post(route, json={"name": "b"} | ({"queue": True} if route == "stations" else {})).status == 409


def test_tier_options_are_not_listed_and_the_server_refuses_them(run):
    good(run("queue", "add", "mails"))
    for verb, name in ("add", "new"), ("set", "mails"):
        listed = good(thebes("help", "queue", verb))
        assert "--max-deliveries" in listed
        for option, value in ("--tier", "cold"), ("--local-max-age", "1h"), ("--local-max-bytes", "1G"):
            assert option not in listed and option in good(thebes("help", "station", verb))
            bad(run("queue", verb, name, option, value), 1, "tier")


def test_other_stations_and_missing_queues_are_refused(server, run):
    good(run("station", "add", "log"))
    for words in (("queue", "info"), ("queue", "set", "--rate", "1/s"), ("queue", "pause"), ("queue", "resume"),
                  ("queue", "purge", "-y"), ("queue", "rm", "-y"), ("job", "add")):
        bad(run(*words, "log", input="job"), 1, "not a queue")
        bad(run(*words, "nothing", input="job"), 1, "there is no queue nothing", "thebes queue add nothing")
    for words in ("work nothing -- cat", "job ls nothing", "job retry nothing --all"):
        bad(JobQueue(server).run(*words.split()), 1, "thebes queue add nothing")
    bad(run("queue", "add", "log"), 1, "not a queue")
    assert good(run("queue", "ls")) == "no queues yet: thebes queue add NAME\n"


def test_a_job_timeout_below_the_ack_wait_gets_a_warning(run):
    assert "stops each job after 1s" in run("queue", "add", "mails", "--auto-renew", "1s", "--ack-wait", "30s")[2]
    assert run("queue", "set", "mails", "--auto-renew", "1m")[::2] == (0, "")
    assert "less than its ack wait of 2m" in run("queue", "set", "mails", "--ack-wait", "2m")[2]


def test_a_loss_is_told_in_the_words_of_a_queue(run):
    good(run("queue", "add", "mails"))
    good(run("job", "add", "mails", "now"))
    good(run("job", "add", "mails", "later", "--delay", "1h"))
    for words in ("rm --dry-run", "purge --dry-run", "set --acks early --dry-run", "set --acks early"):
        verb, *options = words.split()
        text = "".join(run("queue", verb, "mails", *options)[1:])
        assert "queue mails is protected" in text and "job" in text, text
        assert "station" not in text and "message" not in text, text


def test_set_changes_the_station_and_its_workers_or_nothing(run):
    good(run("queue", "add", "mails"))
    bad(run("queue", "set", "mails", "--priorities", "--rate", "fast"), 2, "--rate")
    bad(run("queue", "set", "mails", "--no-protect", "--rate", "1/s"), 2, "queue mails is protected", "-y")
    bad(run("queue", "set", "mails", "--retention", "age"), 2, "has no option --retention")
    before = info(run)["settings"]
    assert (before["priorities"], before["protect"], "rate" in before) == (False, True, False)

    good(run("queue", "set", "mails", "--priorities", "--rate", "5/s", "--partitions", 40))
    assert info(run)["settings"] == before | {"priorities": True, "rate": "5/s", "partitions": 40}
    assert lines(run("group", "info", "mails", "workers", "--json"))[0]["missing_partitions"] == 0
    bad(run("queue", "set", "mails", "--partitions", 2), 1, "cannot be lowered")
    shown = good(run("queue", "info", "mails")).splitlines()
    assert len(shown) < 24 and max(map(len, shown)) <= 80

    good(run("group", "add", "mails", "audit"))
    good(run("job", "add", "mails", "once", "--priority", 1))
    assert "thebes group pause mails audit" in run("queue", "pause", "mails")[2]
    report = info(run)
    assert (report["paused"], report["other_groups"], report["jobs"]["waiting"]) == (True, ["audit"], 1)


async def test_ls_counts_each_state_and_purge_keeps_dead_and_recurring_jobs(server, run, connect):
    await with_a_job_in_each_state(run, await connect(server))
    said = good(run("queue", "pause", "mails"))
    assert [row.split() for row in good(run("queue", "ls")).splitlines()] == [
        ["QUEUE", "WAITING", "RUNNING", "RETRYING", "DELAYED", "DEAD", "STATE"],
        ["mails", "1", "1", "1", "4", "1", "paused"]]
    said += good(run("queue", "resume", "mails"))
    assert good(run("dlq", "ls", "mails", "--json")) == good(run("dls", "ls", "mails", "--json"))
    good(run("job", "add", "mails", "unwanted", "--id", "u", "--delay", "1h"))
    said += good(run("job", "cancel", "mails", "--id", "u"))

    bad(run("queue", "purge", "mails"), 2, "-y")
    assert "4 delayed jobs" in good(run("queue", "purge", "mails", "--dry-run"))
    said += good(run("queue", "purge", "mails", "-y"))
    assert "removed 7 jobs" in said and "1 dead letter and 1 recurring job stay" in said
    report = info(run)
    assert (report["jobs"], report["recurring"]) == (
        {"waiting": 0, "running": 0, "retrying": 0, "delayed": 0, "dead": 1, "completed": 0, "cancelled": 1}, 1)

    said += good(run("queue", "rm", "mails", "-y"))
    assert said.endswith("removed queue mails\n") and good(run("queue", "ls", "--json")) == ""
    assert not [word for word in ("station", "group", "partition", "stream") if word in said]


def test_purge_takes_more_delayed_jobs_than_one_request_holds(run):
    good(run("queue", "add", "mails", "--partitions", 2))
    good(run("job", "add", "mails", "later", "--delay", "1h", "-n", 1200))
    good(run("schedule", "add", "mails", "report", "--cron", "@yearly"))
    good(run("job", "add", "mails", "later", "--delay", "1h", "-n", 1200))
    assert lines(run("queue", "purge", "mails", "-y", "--json")) == [
        {"queue": "mails", "purged": 2400, "delayed": 2400, "kept": {"dead": 0, "recurring": 1}}]
    assert (info(run)["jobs"]["delayed"], info(run)["recurring"]) == (0, 1)


def test_users_get_as_far_as_their_permissions_reach(make_server):
    server = make_server(config="authorization { users: [{user: root, password: secret}] }", jetstream=True)
    root = runner(server, "--user", "root", "--password", "secret")

    def user(name, *rights):
        good(root("user", "add", name, *rights, "--new-password-file", "-", input="a long password\n"))
        return runner(server, "--user", name, "--password", "a long password")

    owner = user("owner", "--read", "mails", "--write", "mails", "--subscribe", "mails")
    producer, worker = user("producer", "--write", "mails"), user("worker", "--read", "mails")
    viewer = user("viewer", "--view", "mails")
    good(root("queue", "add", "hidden"))
    assert owner("queue", "add", "mails")[::2] == (0, "") and safety(owner) == (1, True, 30 * MINUTE)

    good(producer("job", "add", "mails", "one"))
    assert good(producer("queue", "ls")).splitlines()[1].split() == ["mails", "?", "?", "?", "0", "0", "?"]
    shown = good(producer("queue", "info", "mails"))
    assert "permission to read" in shown and "connected" not in shown
    assert "0 connected" in good(worker("queue", "info", "mails"))
    for reader in worker, viewer:
        [row] = lines(reader("queue", "ls", "--json"))
        assert (row["queue"], row["jobs"]["waiting"]) == ("mails", 1)
    good(worker("queue", "set", "mails", "--rate", "1/s"))
    good(worker("queue", "pause", "mails"))
    assert viewer("queue", "resume", "mails")[0] == 1 and worker("queue", "purge", "mails", "-y")[0] == 1
    assert producer("queue", "purge", "mails", "-y")[0] == 1
    assert "removed 1 job " in good(user("manager", "--manage", "mails")("queue", "purge", "mails", "-y"))


def test_rest_and_apply_create_the_same_queue_and_export_is_brief(make_server):
    server = make_server(config=WEB, jetstream=True)
    run, web = runner(server), Web(server)
    good(run("queue", "add", "a", "--rate", "5/s", "--priorities"))
    body = {"name": "b", "rate": "5/s", "priorities": True}
    assert [web.post("queues", json=each).status for each in (body, body, body | {"rate": "6/s"})] == [201, 200, 409]
    good(run("apply", "-f", "-", input="queues:\n  c: {rate: 5/s, priorities: true}\n"))
    assert info(run, "a")["settings"] == web.get("queues/b").json["settings"] == info(run, "c")["settings"]
    assert web.get("queues").json["queues"] == lines(run("queue", "ls", "--json"))
    good(run("job", "add", "b", "later", "--delay", "1h"))
    assert web.post("queues/b/purge").status == 409
    assert web.post("queues/b/purge", params={"accept_loss": "true"}).json["purged"] == 1

    good(run("queue", "add", "plain"))
    good(run("queue", "add", "open", "--no-protect", "--max-deliveries", 0, "--retry-delay", "", "--dls-max-age", "7d"))
    good(run("queue", "add", "unrenewed", "--auto-renew", "0s", "--dead-letters", "off", "--backoff", "1m,2m"))
    good(run("group", "add", "a", "audit"))
    good(run("station", "add", "released", "--queue"))
    good(run("station", "add", "log"))
    exported = good(run("export"))
    file = yaml.safe_load(exported)
    assert not {"retention", "needs_group", "by_name"} & file["queues"]["plain"].keys()
    assert [file["queues"][name]["auto_renew"] for name in ("released", "unrenewed")] == ["30m", "0s"]
    assert "matches the file" in good(run("apply", "-f", "-", "--prune", "--dry-run", input=exported))
    empty = runner(make_server(jetstream=True))
    good(empty("apply", "-f", "-", input=exported))
    for words in ("export",), ("group", "ls", "--json"), *(("queue", "info", name) for name in ("open", "unrenewed")):
        assert good(empty(*words)) == good(run(*words))

    plan = json.loads(good(run("apply", "-f", "-", "--prune", "--dry-run", "--json", input="queues: {}\n")))
    removed = {change["name"] for change in plan["changes"]}
    assert {"plain", "released"} <= removed and "log" not in removed


def test_three_nodes_give_three_replicas_while_one_is_down(make_server):
    nodes = Nodes(make_server, config=WEB).start()
    run = runner(nodes[0])
    assert "with 3 replicas" in good(run("queue", "add", "first"))
    good(run("queue", "add", "single", "--replicas", 1))
    queues = yaml.safe_load(good(run("export")))["queues"]
    assert (queues["first"]["replicas"], queues["single"]["replicas"]) == ("auto", 1)
    good(run("station", "add", "released", "--queue"))
    assert safety(run, "released") == (3, True, 30 * MINUTE)
    good(run("queue", "rm", "single", "-y"))
    good(run("queue", "rm", "released", "-y"))

    nodes[2].stop()
    until(lambda: run("queue", "add", "a")[0] == 0, "a queue on two of three nodes", seconds=60)
    assert Web(nodes[1]).post("queues", json={"name": "b"}).status == 201
    good(run("apply", "-f", "-", input="queues: {c: {}}"))
    assert [safety(run, name) for name in "abc"] == [(3, True, 30 * MINUTE)] * 3
    good(run("job", "add", "a", "later", "--delay", "1h", "-n", 600))
    assert "removed 600 jobs" in good(run("queue", "purge", "a", "-y"))


def test_a_queue_without_a_leader_is_listed_and_can_be_removed(make_server):
    nodes = Nodes(make_server).start()
    good(runner(nodes[0])("queue", "add", "mails", "--replicas", 1))
    leader = lines(runner(nodes[0])("station", "info", "mails", "--json"))[0]["cluster"]["leader"]
    run = runner(nodes.others(nodes[leader])[0])
    for number in range(30):
        good(run("station", "add", f"log{number}", "--replicas", 1))
        if lines(run("station", "info", f"log{number}", "--json"))[0]["cluster"]["leader"] == leader:
            break

    nodes[leader].stop()
    until(lambda: run("queue", "ls")[0] == 3, "a partial list", seconds=60, pause=0.1)
    assert run("queue", "ls")[1].splitlines()[1].endswith("no leader")
    bad(run("queue", "rm", f"log{number}", "-y"), 1, "not a queue")
    until(lambda: run("queue", "rm", "mails", "-y")[0] == 0, "the removal", seconds=60, pause=0.1)
