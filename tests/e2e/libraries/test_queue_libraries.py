# SPDX-License-Identifier: Apache-2.0
"""Queue and Worker of both libraries, as installed from their packages, with the fewest rights."""
import json
import re
import signal
import subprocess

import pytest

from libraries.installed import LANGUAGES, check, interpreter
from support.authority import Authority
from support.cli_run import environment, good, lines, thebes
from support.harness import BUILD, ROOT, until
from support.job_queue import JobQueue, finish_a_job_of_frozen_worker
from support.plain_client import Client
from support.replicas import Nodes

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.xdist_group("libraries")]
USERS = """authorization { users: [
    { user: admin, password: secret }
    { user: producer, password: secret, permissions: { write_stations: "jobs*" } }
    { user: worker, password: secret, permissions: { read_stations: "jobs*" } }
] }"""
SMALL = "journal { slot_size: 1MB, slot_count: 4 }, max_payload: 64KB"


class Site:
    """A server, and the applications of one language."""

    def __init__(self, server, start, language):
        self.server, self.start, self.language = server, start, language

    def admin(self, *words):
        return thebes(*words, "--server", self.server.url("admin", "secret"))

    def add_queue(self, *options, name="jobs"):
        good(self.admin("queue", "add", name, *options))

    def client(self, user="producer", **options):
        return self.start(self.language, "call", **{"servers": self.server.url(user, "secret"), **options})

    def worker(self, user="worker", **options):
        return self.start(self.language, "work", **{"servers": self.server.url(user, "secret"), **options})

    def jobs(self, *options):
        return lines(self.admin("job", "ls", "jobs", "--json", *options))

    def awaits_no_jobs(self):
        until(lambda: not self.jobs(), "an empty queue")


@pytest.fixture(params=LANGUAGES)
def site(request, make_server, start):
    return Site(make_server(config=f"{SMALL}\n{USERS}", jetstream=True), start, request.param)


def fields(events, *names):
    return sorted(tuple(event[name] for name in names) for event in events)


# ---- packages ----


def test_packages_have_the_version_of_the_product_and_their_types(installed):
    version = re.search(r"set\(THEBES_VERSION (\S+)\)", (ROOT / "CMakeLists.txt").read_text())[1]
    assert {path.name for path in installed.glob("packages/*")} == {
        f"thebes-queue-{version}.tgz", f"thebes_queue-{version.replace('-dev', '.dev0')}-py3-none-any.whl"}
    assert list(installed.glob("venv/lib/*/site-packages/thebes_queue/py.typed"))

    (installed / "typed.mts").write_text("""
        import { FakeQueue, Job, Queue, Worker, type AddedJob } from "thebes-queue";
        const queue = new Queue<{ to: string }>("mails", { connection: { tls: { caFile: "ca.pem" } } });
        export const added: AddedJob = await queue.add({ to: "ada" }, { delay: 5, priority: 1 });
        export const done: [unknown, string | undefined] = [await added.result(5), (await queue.get("id"))?.state];
        // @ts-expect-error
        await queue.add({ from: "ada" });
        await new Worker<{ to: string }>("mails", (job) => job.json().to.length + job.attempt, { timeout: 1 }).run();
        const named = { mail: (job: Job<{ to: string }>) => job.json().to, sum: (job: Job<number>) => job.json() + 1 };
        new Worker("mails", named, { onFailure: (job, error) => console.log(job.name, error) });
        new Worker("mails", { mail: (job) => job.progress(1) });
        named.sum(Job.fake(1, { attempt: 2 }));
        const fake: Queue<{ to: string }> = new FakeQueue<{ to: string }>();
        await fake.addMany([{ data: { to: "ada" }, name: "mail", at: new Date() }]);
    """)
    tools = BUILD / "libraries-javascript/node_modules"
    check(tools / ".bin/tsc", "--strict", "--noEmit", "--skipLibCheck", "--module", "node16", "--target", "es2022",
          "--lib", "es2022", "--typeRoots", tools / "@types", "--types", "node", "typed.mts", cwd=installed)


@pytest.mark.parametrize("language, suffix", [("python", "py"), ("javascript", "mjs")])
def test_the_program_of_the_manual_runs(installed, make_server, language, suffix):
    server, program = make_server(config=SMALL, jetstream=True), installed / f"manual.{suffix}"
    good(thebes("queue", "add", "mails", "--server", server.url()))
    program.write_text(re.search(f"(?s)```{language}\n(.*?)```", (ROOT / "docs/use/libraries.md").read_text())[1])

    env = environment({"THEBES_URL": server.url(), "PYTHONUNBUFFERED": "1"})
    with subprocess.Popen([interpreter(installed, language), program], env=env, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout.readline() == b"sending to ada@example.com\n"
            found = good(thebes("job", "get", "mails", "welcome-7", "--wait", "1m", "--json", "--server", server.url()))
            assert json.loads(found)["jobs"][0]["result"] == {"sent": True}
            process.terminate()
            assert process.wait(60) == 0
        finally:
            process.kill()


# ---- producers ----


def test_jobs_are_added_counted_and_cancelled(site):
    site.add_queue("--partitions", 3, "--priorities", name="jobs.eu")
    producer, reader = site.client(queue="Jobs.EU"), site.client("worker", queue="jobs.eu")

    slow = producer.call("add", {"name": "slow"}, key="ada", priority=5)
    urgent = producer.call("add", {"name": "urgent"}, key="ada", priority=1, id="u-1")
    taken = producer.call("add", {"name": "again"}, key="ada", id="u-1")
    assert taken["error"] == "taken" and "waiting" in taken["message"] and slow["id"] is None
    later = producer.call("add", {"name": "later"}, delay=3600)
    producer.call("add", "text", id="unwanted")
    counts = {"delayed": 1, "dead": 0}
    assert producer.call("counts") == counts
    assert reader.call("counts") == counts | {"waiting": 3, "running": 0, "retrying": 0}

    assert [producer.call("cancel", job) for job in (later, later, "unwanted")] == ["cancelled", "unknown", "cancelled"]
    due = producer.call("add", {"name": "due"}, delay=0.01)
    until(lambda: reader.call("counts")["waiting"] == 3, "a due job")
    assert producer.call("cancel", due) == "cancelled"

    started = site.worker(queue="jobs.eu").awaits("start", 2)
    assert [(job["name"], job["id"], job["key"], job["ref"]) for job in started] == [
        ("urgent", "u-1", "ada", urgent["ref"]), ("slow", slow["id"], "ada", slow["ref"])]


def test_mistakes_are_errors_that_name_their_cause(site):
    site.add_queue()
    ignored = site.client().call("add", "x", priority=1)
    assert ignored["error"] == "refused" and "thebes queue set jobs --priorities" in ignored["message"], ignored
    good(site.admin("queue", "set", "jobs", "--priorities"))
    producer = site.client()
    wrong_login = {"user": "producer", "password": "wrong"}
    calls = [
        (producer.call("add", "x", priority=9), "refused", "Thebes-Priority"),
        (producer.call("add", "x" * (64 * 1024 - 8)), "refused", "max_payload"),
        (producer.call("add", "x", key="a\r\nThebes-Delay: 1h"), "invalid", "line break"),
        (producer.call("add", "x", id=""), "invalid", "must not be empty"),
        (producer.call("add", "x", id="@1"), "refused", "a job id"),
        (producer.call("add", "x", delay=-1), "invalid", "a delay must be"),
        (site.client("worker").call("add", "x"), "denied", "write station jobs"),
        (site.client(queue="jobs2").call("add", "x"), "not_found", "thebes queue add jobs2"),
        (site.client("admin", queue="jobs2").call("add", "x"), "not_found", "thebes queue add jobs2"),
        (site.start(site.language, "call", servers=site.server.url(), **wrong_login).call("counts"), "denied",
         "Authorization Violation"),
    ]
    for result, code, words in calls:
        assert result["error"] == code and words in result["message"], result
    assert "ref" in producer.call("add", {"name": "valid"})

    refused = {"read station jobs": site.worker("producer"), "no such queue": site.worker(queue="jobs2")}
    for words, worker in refused.items():
        assert worker.exit_code() == 1 and words in worker.log.read_text()

    worker = site.worker()
    worker.awaits("done")
    site.awaits_no_jobs()
    good(site.admin("queue", "rm", "jobs", "-y"))
    assert worker.exit_code() == 1 and "no such queue" in worker.log.read_text()


@pytest.mark.parametrize("language", LANGUAGES)
def test_options_for_tls_reach_the_client(make_server, start, tmp_path, language):
    Authority(tmp_path).issue("server", subject="localhost")  # the name that nats.js checks for an address
    Authority(tmp_path, "other")
    tls = f'tls {{ cert_file: "{tmp_path}/server.pem", key_file: "{tmp_path}/server.key" }}'
    url, ca = make_server(config=f"{SMALL}\n{tls}", jetstream=True).url(), str(tmp_path / "ca.pem")
    good(thebes("queue", "add", "jobs", "--server", url, "--tlscacert", ca))

    assert "ref" in start(language, "call", servers=url, ca=ca).call("add", {"name": "secret"})
    start(language, "work", servers=url, ca=ca).awaits("done")
    distrustful = start(language, "work", servers=url, ca=str(tmp_path / "other.pem"))
    assert distrustful.exit_code() == 1 and "certificate" in distrustful.log.read_text()


# ---- status and results ----


@pytest.mark.parametrize("threads", [False, True])
def test_a_producer_gets_what_the_handler_returns(site, threads):
    site.add_queue("--partitions", 3)
    producer, values = site.client(), [{"text": "é\r\n", "list": [1, None]}, "", 0, False, None]
    jobs = [producer.call("add", {"name": "a", "returns": value}, wants_result=True) for value in values]
    delayed = producer.call("add", {"name": "b", "returns": 7}, delay=0.01)
    until(lambda: producer.call("result", jobs[0], timeout=0.05)["error"] == "timeout", "an answer within a second")
    assert producer.call("get", jobs[0]["id"]) == {
        "id": jobs[0]["id"], "ref": jobs[0]["ref"], "state": "waiting", "attempts": 0, "last_error": None,
        "result": None, "is_result_dropped": False, "name": None, "progress": None, "result_text": None}

    site.worker(threads=threads)
    assert [producer.call("result", job) for job in [*jobs, delayed, delayed["id"]]] == [*values, 7, 7]
    assert fields([producer.call("get", delayed)], "state", "attempts", "result") == [("completed", 1, 7)]
    assert producer.call("get", "other") is None and producer.call("result", "other")["error"] == "unknown"

    reader = site.client("admin")
    assert reader.call("result", reader.call("add", {"name": "c", "returns": 8})) == 8
    refused = producer.call("result", producer.call("add", {"name": "d", "returns": 9}))
    assert refused["error"] == "denied" and "id" in refused["message"]


def test_a_job_without_a_result_raises_the_reason(site):
    site.add_queue()
    producer, worker = site.client(), site.worker()
    dead = producer.call("add", {"name": "dead", "permanent": "no such user"}, id="dead")
    large = producer.call("add", {"name": "large", "repeats": 100_000}, id="large")
    odd = producer.call("add", {"name": "odd", "is_no_json": True}, id="odd")
    cancelled = producer.call("add", {"name": "cancelled"}, delay=3600)
    assert producer.call("cancel", cancelled["id"]) == "cancelled"
    first = producer.call("add", {"name": "first", "repeats": 16_383}, id="reused")
    assert producer.call("result", first) == "é" * 16_383
    second = producer.call("add", {"name": "second", "returns": 2}, id="reused", delay=3600)

    errors = [producer.call("result", job)["error"] for job in (dead, large, odd, cancelled, first)]
    assert errors == ["dead", "dropped", "dropped", "cancelled", "replaced"]
    assert "no such user" in site.client("worker").call("result", "dead")["message"]
    assert worker.log.read_text().count("is dropped") == 2

    assert [producer.call(method, first) for method in ("get", "cancel", "retry")] == [None, "unknown", False]
    assert producer.call("retry", second) and producer.call("result", second) == 2
    assert producer.call("retry", "dead") and len(worker.awaits("start", 6)) == 6


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_producer_waits_through_the_loss_of_the_leader(make_server, start, language):
    nodes = Nodes(make_server, config=USERS).start()
    site = Site(nodes[0], start, language)
    site.add_queue()
    info = Client(nodes[0].port, {"user": "admin", "pass": "secret"}).request("$JS.API.STREAM.INFO.jobs$1")
    leader = nodes[info["cluster"]["leader"]]
    producer = Site(leader, start, language).client()
    producer.send("result", producer.call("add", {"name": "a", "returns": 7}, wants_result=True))

    leader.kill()
    Site(nodes.others(leader)[0], start, language).worker()
    assert producer.results()[-1] == 7


# ---- workers ----


def test_a_worker_takes_jobs_only_for_its_free_slots(site):
    site.add_queue("--partitions", 2)
    producer = site.client("admin")
    for name in "abcdefg":
        producer.call("add", {"name": name, "seconds": 600})

    worker = site.worker(concurrency=3, threads=True)
    worker.awaits("start", 3)
    producer.call("add", {"name": "h"})  # for a pull that should not exist
    counts = producer.call("counts")
    assert (counts["running"], counts["waiting"], len(worker.events("start"))) == (3, 5, 3)


def test_errors_are_retried_and_kept_but_a_snooze_costs_no_attempt(site):
    site.add_queue("--max-deliveries", 2, "--retry-delay", "10ms")
    producer, worker = site.client(), site.worker(concurrency=4, threads=True)

    producer.call("add", {"name": "flaky", "failures": 1, "error": "busy"})
    producer.call("add", {"name": "broken", "failures": 9, "error": "no\r\ngood " + "é" * 5000})
    producer.call("add", {"name": "invalid", "permanent": "no such user"})
    producer.call("add", {"name": "sleepy", "snooze": 0.2})

    assert fields(worker.awaits("done", 2), "name", "attempt") == [("flaky", 2), ("sleepy", 1)]
    until(lambda: len(site.jobs("--state", "dead")) == 2, "two dead letters")
    broken, invalid = sorted(site.jobs("--state", "dead"), key=lambda job: job["seq"])
    assert broken["last_error_line"] == "TypeError: no", broken
    assert invalid["last_error_line"].endswith("Permanent: no such user"), invalid
    assert re.search(r"\n +(File|at) .*application\.(py|mjs)", invalid["last_error"]), invalid
    assert [name for name, in fields(worker.events("start"), "name")].count("invalid") == 1


def test_an_error_keeps_its_end_and_its_cause(site):
    site.add_queue("--max-deliveries", 1)
    producer = site.client()
    producer.call("add", {"name": "long", "failures": 1, "error": "x" * 5000 + " THE END"})
    producer.call("add", {"name": "wrapped", "cause": "no disk"})

    site.worker()
    until(lambda: len(site.jobs("--state", "dead")) == 2, "two dead letters")
    long, wrapped = site.jobs("--state", "dead")
    assert re.fullmatch("TypeError: x+….*x THE END", long["last_error_line"]), long
    assert wrapped["last_error_line"].endswith("Error: outer") and "Error: no disk" in wrapped["last_error"], wrapped
    assert "node:internal" not in wrapped["last_error"]


@pytest.mark.parametrize("threads", [False, True])
def test_an_exit_in_a_python_handler_fails_only_its_job(make_server, start, threads):
    site = Site(make_server(config=f"{SMALL}\n{USERS}", jetstream=True), start, "python")
    site.add_queue("--max-deliveries", 1)
    producer = site.client()
    producer.call("add", {"name": "exits", "exit": 3})
    producer.call("add", {"name": "next"})

    site.worker(threads=threads).awaits("done")
    assert until(lambda: site.jobs("--state", "dead"), "a dead letter")[0]["last_error_line"] == "SystemExit: 3"


def test_a_handler_that_ignores_its_cancellation_is_logged(site):
    site.add_queue()
    site.client().call("add", {"name": "deaf", "seconds": 600, "is_deaf": True})
    worker = site.worker(threads=True, timeout=0.1)
    until(lambda: re.search("ignores its cancellation.*Free slots: 0", worker.log.read_text()), "the log line")


def test_a_frozen_worker_does_not_start_a_job_that_another_has_finished(site):
    site.add_queue("--ack-wait", "1s", "--auto-renew", "1s", "--retry-delay", "10ms")
    worker = site.worker()
    finish_a_job_of_frozen_worker(JobQueue(site.server, "admin", "secret"), worker.process, '{"name": "stale"}')

    site.client().call("add", {"name": "next"})
    until(lambda: not site.jobs(), "the next job")
    assert fields(worker.events("start"), "name") == [("next",)]


def test_a_snoozed_job_waits_for_its_delay(site):
    site.add_queue()
    site.client().call("add", {"name": "sleepy", "snooze": 3600})
    site.client().call("add", {"name": "next"})

    worker = site.worker()
    worker.awaits("done")
    until(lambda: len(site.jobs()) == 1, "the ack")
    assert fields(worker.events("start"), "name") == [("next",), ("sleepy",)]


def test_heartbeats_keep_a_job_until_it_is_cancelled(site):
    site.add_queue("--ack-wait", "3s", "--auto-renew", "0s")
    producer, worker = site.client(), site.worker(concurrency=3)
    endless = producer.call("add", {"name": "endless", "seconds": 600})
    producer.call("add", {"name": "slow", "seconds": 4})

    assert fields(worker.awaits("done"), "name", "attempt") == [("slow", 1)]
    assert producer.call("cancel", endless) == "already_delivered"
    assert fields(worker.awaits("cancelled"), "name", "reason") == [("endless", "lease_lost")]
    assert len(worker.events("start")) == 2


def test_a_handler_is_cancelled_when_its_job_has_gone_to_another_worker(site):
    site.add_queue("--ack-wait", "1s", "--auto-renew", "0s", "--retry-delay", "10ms")
    site.client().call("add", {"name": "moved", "seconds": 600})
    paused = site.worker(threads=True)
    paused.awaits("start")

    paused.process.send_signal(signal.SIGSTOP)
    site.worker().awaits("start")
    paused.process.send_signal(signal.SIGCONT)

    assert fields(paused.awaits("cancelled"), "reason") == [("lease_lost",)]
    assert len(site.jobs()) == 1  # the handler's return is no success


@pytest.mark.parametrize("auto_renew, options", [("0s", {"timeout": 0.5}), ("1s", {})], ids=["own", "queue"])
def test_a_timeout_fails_the_job_but_a_late_success_counts(site, auto_renew, options):
    site.add_queue("--retry-delay", "1h", "--auto-renew", auto_renew)
    producer, worker = site.client(), site.worker(concurrency=2, threads=True, **options)
    producer.call("add", {"name": "endless", "seconds": 600})
    producer.call("add", {"name": "late", "seconds": 1.5, "is_deaf": True})

    assert fields(worker.awaits("cancelled"), "name", "reason") == [("endless", "timeout")]
    worker.awaits("done")
    until(lambda: [job["state"] for job in site.jobs()] == ["retrying"], "one failed job")
    assert site.jobs()[0]["last_error"].startswith("TimeoutError")


def test_sigterm_drains_and_then_releases_the_rest(site):
    site.add_queue("--max-deliveries", 1)
    producer, worker = site.client(), site.worker(concurrency=9, threads=True, drain_timeout=2)
    producer.call("add", {"name": "long", "seconds": 600})
    producer.call("add", {"name": "deaf", "seconds": 600, "is_deaf": True})
    producer.call("add", {"name": "short", "seconds": 0.5})
    worker.awaits("start", 3)

    worker.terminate()
    worker.awaits("done")
    producer.call("add", {"name": "late"})  # for the pull that is still open

    assert worker.exit_code() == 0 and len(worker.events("start")) == 3
    assert fields(worker.events("cancelled"), "name", "reason") == [("long", "shutdown")]
    successor = site.worker(concurrency=9)
    assert fields(successor.awaits("start", 3), "name", "attempt") == [("deaf", 1), ("late", 1), ("long", 1)]


@pytest.mark.parametrize("partitions", [1, 3])
def test_workers_that_stop_among_arriving_jobs_cost_none_an_attempt(site, partitions):
    site.add_queue("--partitions", partitions, "--ack-wait", "1h")
    producer, workers = site.client(), [site.worker(concurrency=50, drain_timeout=0)]
    producer.call("add", {"name": -1})
    workers[0].awaits("done")

    for number in range(300):
        producer.send("add", {"name": number})
    workers[0].awaits("done", 20)
    assert workers[0].terminate().exit_code() == 0
    producer.results()
    workers.append(site.worker(concurrency=50))

    site.awaits_no_jobs()
    done = [event for worker in workers for event in worker.events("done")]
    assert fields(done, "name", "attempt") == [(number, 1) for number in range(-1, 300)]


def test_applications_start_before_the_server_and_repeat_an_ack_after_an_outage(site):
    site.server.stop()
    producer, worker, impatient = site.client(), site.worker(), site.client(timeout=0.3)
    producer.send("add", {"name": "first", "seconds": 1})
    assert impatient.call("add", "lost")["error"] == "unavailable"
    until(lambda: "trying again" in worker.log.read_text(), "a warning")

    site.server.start()
    site.add_queue()
    worker.awaits("start")
    site.server.stop()
    worker.awaits("done")
    site.server.start()

    site.awaits_no_jobs()
    assert producer.results()[0]["ref"] and producer.call("add", {"name": "second"})["ref"]
    assert fields(worker.awaits("done", 2), "name", "attempt") == [("first", 1), ("second", 1)]
    site.server.stop()
    assert worker.terminate().exit_code() == 0
