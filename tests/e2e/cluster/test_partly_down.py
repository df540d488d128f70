# SPDX-License-Identifier: Apache-2.0
"""A station of which one partition has no leader, or is at its max_ack_pending: readers work on the others."""
import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.cli_run import good, spawn, thebes
from support.harness import until
from support.replicas import Nodes
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
PARTITIONS = (1, 2, 3)


def ok(answer):
    assert answer.status == 200, answer
    return answer.json


def payloads(tag, partitions):
    return sorted(f"{tag}{number}" for number in partitions)


class Orders:
    """Three partitions on three nodes. `victim` has the first one, and `down` lists those that cannot do without it."""

    def __init__(self, make_server, replicas, *groups):
        self.nodes = Nodes(make_server, config='web { listen: "127.0.0.1:-1" }').start()
        self.node = self.nodes[0]
        good(self.run("station", "add", "orders", "--partitions", 3, "--replicas", replicas, "--dead-letters", "failed"))
        for group in groups:
            good(self.run("group", "add", "orders", group))
        rows = ok(Web(self.node).get("stations/orders"))["partitions"]
        name = rows[0]["leader"]
        self.down = [row["partition"] for row in rows if name in [row["leader"], *(r["name"] for r in row.get("replicas", []))]]
        self.up = [number for number in PARTITIONS if number not in self.down]
        assert self.up
        self.victim = self.nodes[name]
        self.node = self.nodes.others(self.victim)[0]
        self.web = Web(self.node)
        self.mark = {"partial": True, "unavailable": [f"orders${number}" for number in self.down]}

    def run(self, *words):
        return thebes(*words, "--server", self.node.url(), "--timeout", "30s", timeout=200)

    def produce(self, tag, partitions=PARTITIONS):
        for number in partitions:
            until(lambda: self.web.post("stations/orders/messages", data=f"{tag}{number}", params={"partition": number, "id": tag}).status == 200,
                  "a leader", 60, 0.1)

    def kill(self):
        self.victim.kill()
        until(lambda: sum(json.loads(line).get("no_leader", False) for line in self.run("station", "ls", "--json")[1].splitlines()) == len(self.down),
              "the partitions without a leader", 60, 0.1)

    def partial(self, *words):
        """Returns the lines of a command that has marked its result."""
        code, out, err = self.run(*words, "--json")
        assert code == 3 and json.loads(err.splitlines()[-1]).items() >= self.mark.items(), (words, code, out, err)
        return [json.loads(line) for line in out.splitlines()]

    def get(self, path, **params):
        answer = ok(self.web.get(f"stations/orders{path}", params=params))
        assert answer.items() >= self.mark.items(), (path, answer)
        return answer


class Lines(list):
    """Collects the lines of a stream in the background."""

    def __init__(self, stream):
        threading.Thread(target=lambda: self.extend(line.strip() for line in stream), daemon=True).start()


def at_once(*checks):
    """Each of them waits some seconds for an election."""
    with ThreadPoolExecutor(len(checks)) as pool:
        for done in [pool.submit(check) for check in checks]:
            done.result()


@pytest.mark.parametrize("replicas", [1, pytest.param(2, marks=pytest.mark.bulk)])
def test_readers_work_on_the_other_partitions_and_nothing_else_takes_that_for_all(make_server, tmp_path, replicas):
    s = Orders(make_server, replicas, "idle", "shell", "rest", "failing")
    s.produce("m")
    for number in PARTITIONS:
        handle = ok(s.web.post("stations/orders/groups/failing/consume", json={"partition": number, "wait": "30s"}))["messages"][0]["handle"]
        ok(s.web.post("stations/orders/groups/failing/refuse", json={"handles": [handle]}))
    s.kill()
    there = payloads("m", s.up)

    def reports():
        assert [row["partition"] for row in s.partial("station", "info", "orders") if row.get("no_leader")] == s.down
        code, out, err = s.run("station", "info", "orders")
        assert code == 3 and "no leader" in out and "partition 1 of station orders (stream orders$1)" in err
        report = s.get("")
        assert (report["status"], report["messages"], report["settings"]["partitions"]) == ("no_leader", len(s.up), 3)

    def groups():
        for report in s.partial("group", "info", "orders", "idle")[0], s.get("/groups/idle"):
            assert (report["lag"], report["missing_partitions"], report["partial"]) == (len(s.up), 0, True)
            assert [row["partition"] for row in report["partitions"] if row.get("no_leader")] == s.down
            assert report["findings"][0]["check"] == "no_leader"

    def lists_of_groups():
        for reports in s.partial("group", "ls", "orders"), s.get("/groups")["groups"], map(json.loads, s.run("group", "ls", "--json")[1].splitlines()):
            assert [(r["partial"], r["missing_partitions"]) for r in reports if r["group"] == "idle"] == [(True, 0)]

    def other_routes():
        assert s.web.get("stations/orders/groups/unknown").status == 503  # it may be on the partition that is down
        assert s.get("/groups/idle/unacknowledged")["total"] == s.get("/schedules")["total"] == 0

    def dead_letters():
        for letters in s.partial("dls", "ls", "orders"), s.get("/dead-letters")["dead_letters"]:
            assert [letter["partition"] for letter in letters] == s.up
        assert s.get("/dead-letters/info")["count"] == len(s.up)
        ok(s.web.get(f"stations/orders/dead-letters/{letters[0]['ref']}"))

    def messages():
        for words in ["tail"], ["consume", "--from", "first"], ["consume", "--group", "made"], ["consume", "--group", "shell", "--exec", "cat; echo"]:
            code, out, err = s.run(words[0], "orders", *words[1:])
            assert code == 3 and sorted(word for word in out.split() if word in there) == there and "orders$1" in err, (words, out, err)

    def pages():
        page = s.get("/messages")
        assert sorted(m["payload"] for m in page["messages"]) == there and not page["is_end"] and page["remaining"] == 0
        s.cursor = page["next"]
        assert "orders$1" in s.web.get("stations/orders/messages", params={"cursor": s.cursor}).message

    def polls():
        for group in "rest", "posted":
            taken = []
            while len(taken) < len(there):
                answer = ok(s.web.post(f"stations/orders/groups/{group}/consume", json={"ack": True}))
                assert answer.items() >= s.mark.items()
                taken += [m["payload"] for m in answer["messages"]]
            assert sorted(taken) == there
        assert s.web.post("stations/orders/groups/rest/consume", json={}).status == 503

    def queries():
        assert s.partial("query", "orders", "--select", "n = count(*)") == [{"n": len(s.up)}]
        result = ok(s.web.post("query", json={"from": ["orders"], "select": ["n = count(*)"]}))
        assert result.items() >= {**s.mark, "rows": [{"n": len(s.up)}], "has_more": True}.items()

    def changes():
        for words in ["station", "purge", "orders", "-y"], ["group", "rm", "orders", "idle", "-y"], ["dls", "rm", "orders", "--all", "-y"], ["export"]:
            assert s.run(*words)[0] == 1, words

    def requests():
        def error(request, **body):
            return json.loads(good(s.run("request", f"$JS.API.THEBES.{request}", json.dumps({"station": "orders", **body}), "--raw")))["error"]
        assert error("STATION.INFO")["err_code"] == 10008  # as clients of earlier versions send it
        assert "partial" in error("STATION.PURGE", partial=True)["description"]
        assert thebes("backup", tmp_path / "backup", "--server", s.node.url(), timeout=200)[0] == 1

    at_once(reports, groups, lists_of_groups, other_routes, dead_letters, messages, pages, polls, queries, changes, requests)

    s.victim.start()
    s.nodes.ready()
    rest = payloads("m", s.down)
    assert sorted(m["payload"] for m in ok(s.web.get("stations/orders/messages", params={"cursor": s.cursor}))["messages"]) == rest
    assert sorted(good(s.run("consume", "orders", "--group", "made", "--raw")).replace("m", " m").split()) == rest
    assert ok(s.web.post("stations/orders/groups/posted/consume", json={"wait": "30s"}))["messages"][0]["payload"] in rest
    assert "partial" not in ok(s.web.get("stations/orders"))


@pytest.mark.parametrize("starts", ["before", "during"])
def test_followers_take_a_partition_up_again_and_skip_nothing(make_server, starts):
    s = Orders(make_server, 1, "old")
    s.produce("a")
    if starts == "during":
        s.kill()
    commands = {"tail": ["tail", "-f"], "old": ["consume", "-f", "--group", "old"], "made": ["consume", "-f", "--group", "made", "--exec", "cat; echo"],
                "all": ["consume", "-f", "--from", "first"], "new": ["consume", "-f", "--from", "new"],
                "fresh": ["consume", "-f", "--group", "fresh", "--from", "new"]}
    processes = {name: spawn(words[0], "orders", *words[1:], "--server", s.node.url(), "--timeout", "30s") for name, words in commands.items()}
    try:
        outputs = {name: Lines(process.stdout) for name, process in processes.items()}
        events = Lines(s.web.open("stations/orders/events"))
        until(lambda: b"event: ready" in events, "the events", 60)

        def seen(name):
            if name != "events":
                return {line for line in outputs[name] if not line.startswith("p")}
            return {m["payload"] for line in events if line.startswith(b"data: ") and (m := json.loads(line[6:])).get("payload", "p")[0] != "p"}

        def await_all(expected):
            for name in [*commands, "events"]:
                until(lambda name=name: seen(name) >= set(expected), f"{expected} in {name}", 90, 0.05)

        tags = itertools.count()

        def have_begun():
            s.produce(f"p{next(tags)}-", s.up if starts == "during" else PARTITIONS)
            return all({line[-1] for line in lines if line.startswith("p")} >= {*map(str, s.up if starts == "during" else PARTITIONS)} for lines in outputs.values())
        until(have_begun, "the readers", 90, 0.5)

        if starts == "before":
            s.kill()
        until(lambda: b"data: " + json.dumps(s.mark, separators=(",", ":")).encode() in events, "the event about the partition", 60, 0.05)
        s.produce("b", s.up)
        await_all(payloads("b", s.up))
        s.victim.start()
        s.produce("c")
        await_all(payloads("c", PARTITIONS))
        until(lambda: b'data: {"partial":false}' in events, "the event about its return", 60, 0.05)

        later = {*payloads("b", s.up), *payloads("c", PARTITIONS)}
        for name in [*commands, "events"]:
            assert seen(name) == (later if name in ("new", "fresh", "events") else {*later, *payloads("a", PARTITIONS)}), name
        assert [process.poll() for process in processes.values()] == [None] * len(processes)
    finally:
        for process in processes.values():
            process.kill()
            process.wait()


def test_a_partition_at_its_max_ack_pending_holds_up_no_other(make_server):
    server = make_server(*WEB, jetstream=True)
    web = Web(server)

    def run(*words):
        return thebes(*words, "--server", server.url())

    good(run("station", "add", "jobs", "--partitions", 2))
    for number in 1, 2:
        for group in "rest", "shell":
            config = {"durable_name": group, "ack_policy": "explicit", "max_ack_pending": 1, "ack_wait": 3600 * 10**9}
            assert "error" not in good(run("request", f"$JS.API.CONSUMER.CREATE.jobs${number}.{group}", json.dumps({"stream_name": f"jobs${number}", "config": config})))
        for tag in "abc":
            ok(web.post("stations/jobs/messages", data=f"{tag}{number}", params={"partition": number}))
    held = {group: ok(web.post(f"stations/jobs/groups/{group}/consume", json={"partition": 1}))["messages"] for group in ("rest", "shell")}
    assert [m["payload"] for m in held["rest"] + held["shell"]] == ["a1", "a1"]

    for expected in ["a2"], ["b2"], ["c2"], []:
        assert [m["payload"] for m in ok(web.post("stations/jobs/groups/rest/consume", json={"ack": True}))["messages"]] == expected

    worker = spawn("consume", "jobs", "--group", "shell", "--exec", "cat; echo", "--server", server.url(), "--timeout", "60s")
    try:
        assert [worker.stdout.readline() for _ in range(3)] == ["a2\n", "b2\n", "c2\n"]
        ok(web.post("stations/jobs/groups/shell/ack", json={"handles": [held["shell"][0]["handle"]]}))
        assert worker.communicate(timeout=60)[0].split() == ["b1", "c1"] and worker.returncode == 0
    finally:
        worker.kill()
    code, out, err = run("consume", "jobs", "--group", "rest", "--exec", "cat", "--timeout", "3s")
    assert (code, out) == (1, "") and "partition 1 of station jobs" in err and "max_ack_pending" in err
