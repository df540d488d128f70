# SPDX-License-Identifier: Apache-2.0
"""`thebes work` runs a command for each job, and loses neither jobs nor attempts when it is stopped."""
import json
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from support.cli_run import bad, good
from support.harness import until
from support.job_queue import JobQueue, finish_a_job_of_frozen_worker

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

# Logs its start, and runs until the file `go` exists.
GATED = 'echo "$THEBES_JOB $THEBES_DELIVERY $(cat)" >>log; until [ -e go ]; do sleep 0.05; done; echo >>done'
NOT_BY_NAME = ["--retention", "ack", "--group", "workers"]
# Has a child that ignores SIGTERM.
STUBBORN = "(trap '' TERM; exec sleep 600) & echo $! >>log; wait"


@pytest.fixture
def work(tmp_path):
    workers = []

    def start(queue, script, *options):
        words = ["sh", "-c", script] if isinstance(script, str) else script
        workers.append(queue.spawn("work", "jobs", *options, "--", *words, cwd=tmp_path, stderr=subprocess.PIPE))
        return workers[-1]

    yield start
    (tmp_path / "go").touch()
    for worker in workers:
        worker.kill()
        worker.wait()


def logged(tmp_path, count, name="log"):
    path = tmp_path / name
    until(lambda: path.exists() and path.read_text().count("\n") >= count, f"{count} lines in {name}")
    return path.read_text().splitlines()


def is_gone(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except (FileNotFoundError, ProcessLookupError):
        return True


def stop(worker):
    worker.terminate()
    assert worker.wait(60) == 0, worker.stderr.read()


@pytest.mark.parametrize("layout", [["--queue"], ["--queue", "--partitions", 3], [*NOT_BY_NAME, "--partitions", 3]])
def test_it_takes_only_jobs_for_free_slots_and_drains(server, work, tmp_path, layout):
    queue = JobQueue(server)
    good(queue.run("station", "add", "jobs", *layout))
    queue.add("a $(b)", "--count", 7)
    worker = work(queue, GATED, "--concurrency", 3)
    assert [line.split(" ", 1)[1] for line in logged(tmp_path, 3)] == ["1 a $(b)"] * 3
    queue.reaches(*["running"] * 3, *["waiting"] * 4)
    worker.terminate()
    assert "waiting up to 25s for 3 running jobs" in worker.stderr.readline()
    (tmp_path / "go").touch()
    assert worker.wait(60) == 0 and queue.states() == ["waiting"] * 4

    worker = work(queue, GATED, "--concurrency", 3)
    queue.reaches()
    queue.add("late")
    names = {line.split()[0] for line in logged(tmp_path, 8)}
    assert len(names) == 8 and all(name.startswith("@") for name in names)
    stop(worker)


def test_arguments_reach_the_command_unchanged(server, work):
    queue = JobQueue(server).create()
    queue.add("x")
    worker = work(queue, ["echo", "--json", "$HOME;", "a  b"])
    assert worker.stdout.readline() == "--json $HOME; a  b\n"
    stop(worker)


def test_exit_codes_retry_dead_letter_and_snooze(server, work):
    queue = JobQueue(server).create()
    for code in (0, 3, 65, 75):
        queue.add(code)
    worker = work(queue, "read code; echo first >&2; echo last >&2; exit $code", "--snooze", "1h")
    failed, snoozed, dead = queue.reaches("retrying", "retrying", "dead")
    assert (failed["deliveries"], failed["last_error"]) == (1, "exit code 3: first\nlast")
    assert "deliveries" not in snoozed and dead["last_error"] == "exit code 65: first\nlast"
    stop(worker)


def test_the_result_file_becomes_the_result(server, work, tmp_path):
    queue = JobQueue(server)
    good(queue.run("queue", "add", "jobs"))
    results = {'{\n\t"sum": 1234567890123456789\r\n}\n': {"sum": 1234567890123456789}, "": None,
               'two\n"lines" é\n': 'two\n"lines" é', "x" * 32_766: "x" * 32_766, "x" * 32_767: "dropped",
               "1" * 100_000: "dropped", "\udcff": "dropped"}
    for number, text in enumerate(results):
        (tmp_path / f"job {number}").write_text(text, errors="surrogateescape")
        good(queue.run("job", "add", "jobs", "x", "--id", f"job {number}"))
    worker = work(queue, 'echo "$THEBES_RESULT_FILE" >>log; cat "$THEBES_JOB_ID" >>"$THEBES_RESULT_FILE"')

    for number, result in enumerate(results.values()):
        [job] = json.loads(good(queue.run("job", "get", "jobs", f"job {number}", "--wait", "1m", "--json")))["jobs"]
        assert ("dropped" if job.get("result_dropped") else job.get("result")) == result
    assert not any(Path(path).exists() for path in logged(tmp_path, len(results)))
    stop(worker)
    assert worker.stderr.read().count("its result is dropped") == 3


def test_a_long_traceback_keeps_its_exception(server, work):
    queue = JobQueue(server).create()
    queue.add("x")
    calls = "".join(f"def f{n}(): f{n + 1}()\n" for n in range(60)) + "def f60(): raise KeyError('é')\nf0()"
    worker = work(queue, [sys.executable, "-c", calls])
    (job,) = queue.reaches("retrying")
    assert job["last_error"].startswith("exit code 1: Traceback") and "\n…" in job["last_error"]
    assert job["last_error"].endswith("\nKeyError: 'é'") and job["last_error_line"] == "KeyError: 'é'"
    assert "KeyError: 'é'" in good(queue.run("job", "ls", "jobs")).splitlines()[1]
    stop(worker)


def test_a_command_that_cannot_run_costs_no_attempt(server, tmp_path):
    queue = JobQueue(server).create()
    bad(queue.run("work", "jobs", "--", "no-such-program"), 1, "not found")
    bad(queue.run("work", "jobs", "--", "echo hello"), 1, "sh -c")
    bad(queue.run("work", "jobs", "--concurrency", 0, "--", "true"), 2, "--concurrency")
    queue.add("x", "--count", 5)
    script = tmp_path / "script"
    for interpreter in ("/no/such/shell", "/usr/bin/env no-such-shell"):
        script.write_text(f"#!{interpreter}\n")
        script.chmod(0o755)
        code, _, err = queue.run("work", "jobs", "--concurrency", 2, "--", script)
        assert code == 1 and "cannot be run" in err
        assert [job.get("deliveries", 0) for job in queue.list()] == [0] * 5


@pytest.mark.parametrize("signals, options", [([signal.SIGTERM], ["--drain", "100ms"]), ([signal.SIGINT] * 2, [])])
def test_a_shutdown_stops_the_process_group_and_releases_the_job(server, work, tmp_path, signals, options):
    queue = JobQueue(server).create()
    queue.add("x")
    worker = work(queue, STUBBORN, *options)
    (pid,) = logged(tmp_path, 1)
    until(lambda: Path(f"/proc/{pid}/comm").read_text() == "sleep\n", "the child's trap")
    worker.send_signal(signals[0])
    assert "waiting up to" in worker.stderr.readline()
    if signals[1:]:
        until(lambda: worker.send_signal(signals[1]) or worker.poll() is not None, "the end of the worker")
    assert worker.wait(60) == 0
    until(lambda: is_gone(pid), "the end of the child")
    assert [job.get("deliveries", 0) for job in queue.list()] == [0] and queue.take() == ["x"]


def test_the_job_timeout_and_a_lost_lease_stop_the_command(server, work, tmp_path):
    queue = JobQueue(server).create(group=("--ack-wait", "3s", "--auto-renew", "1h"))
    queue.add("cancelled", "--id", "a")
    worker = work(queue, "sleep 600 & echo $! >>log; wait")
    (pid,) = logged(tmp_path, 1)
    good(queue.run("group", "set", "jobs", "workers", "--auto-renew", "3s"))
    queue.run("cancel", "jobs", "--id", "a")
    assert "the lease is lost" in worker.stderr.readline()
    until(lambda: is_gone(pid), "the end of the cancelled job")

    queue.add("slow")
    (job,) = queue.reaches("retrying")
    assert job["last_error"] == "job timeout after 3s" and is_gone(logged(tmp_path, 2)[1])
    stop(worker)


def test_a_job_that_ends_during_an_outage_runs_once(make_server, work, tmp_path):
    server = make_server(jetstream=True)
    queue = JobQueue(server).create()
    queue.add("first")
    worker = work(queue, GATED)
    logged(tmp_path, 1)
    server.end()
    (tmp_path / "go").touch()
    logged(tmp_path, 1, "done")
    server.start()
    queue.add("second")
    queue.reaches()
    assert [line.split()[2] for line in logged(tmp_path, 2)] == ["first", "second"]
    stop(worker)


def test_a_killed_worker_takes_its_command_along(server, work, tmp_path):
    queue = JobQueue(server).create()
    queue.add("x")
    worker = work(queue, "echo $$ >>log; exec sleep 600")
    (pid,) = logged(tmp_path, 1)
    worker.kill()
    until(lambda: is_gone(pid), "the end of the command")


def test_a_frozen_worker_does_not_start_a_job_that_another_has_finished(server, work, tmp_path):
    queue = JobQueue(server)
    good(queue.run("queue", "add", "jobs", "--ack-wait", "1s", "--auto-renew", "1s", "--retry-delay", "10ms"))
    worker = work(queue, "cat >>log; echo >>log")
    finish_a_job_of_frozen_worker(queue, worker, "stale")

    queue.add("next")
    queue.reaches()
    stop(worker)
    assert logged(tmp_path, 1) == ["next"] and "it is not started" in worker.stderr.read()


def test_the_last_attempt_points_to_the_dlq(server, work):
    queue = JobQueue(server)
    good(queue.run("queue", "add", "jobs", "--max-deliveries", 1))
    queue.add("a")
    worker = work(queue, "exit 1")
    until(lambda: "max_deliver" in good(queue.run("dlq", "ls", "jobs", "--json")), "the dead letter")
    worker.terminate()
    assert "(see `thebes dlq ls jobs`)" in worker.communicate(timeout=60)[1]


def test_the_last_attempt_does_not_point_to_a_dlq_that_is_off(server, work):
    queue = JobQueue(server)
    good(queue.run("queue", "add", "jobs", "--max-deliveries", 1, "--dead-letters", "off"))
    queue.add("a")
    worker = work(queue, "exit 1")
    queue.reaches("dead")
    worker.terminate()
    errors = worker.communicate(timeout=60)[1]
    assert "dead letters are off" in errors and "dlq ls" not in errors
