# SPDX-License-Identifier: Apache-2.0
"""Handlers in child processes: their outcomes, and that none outlives its job or its worker."""
import os
import signal
import textwrap

import pytest

from libraries.installed import LANGUAGES, is_running, run
from libraries.test_queue_libraries import SMALL, USERS, Site, fields
from support.harness import until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.xdist_group("libraries")]


@pytest.fixture(params=LANGUAGES)
def site(request, make_server, start):
    return Site(make_server(config=f"{SMALL}\n{USERS}", jetstream=True), start, request.param)


def awaits_end_of_handler(worker, count=1):
    """Waits until the handler's process has ended, and the program that it has started."""
    pids = [worker.awaits("spawned", count)[-1]["pid"], worker.events("start")[-1]["pid"]]
    until(lambda: not any(map(is_running, pids)), "the end of the processes")


def has_ended_for_parent(pid, language):
    """A process is a zombie before its other threads have ended. Node.js knows of its end once it has reaped it."""
    try:
        return os.listdir(f"/proc/{pid}/task") == [str(pid)] and language == "python" and not is_running(pid)
    except OSError:
        return True


@pytest.mark.parametrize("threads", [False, True])
def test_one_process_serves_many_jobs_with_their_usual_outcomes(site, threads):
    site.add_queue("--max-deliveries", 1)
    producer, worker = site.client("admin"), site.worker(processes=True, threads=threads, hook=True)
    tasks = [{"returns": {"é": [1]}}, {"snooze": 0.01, "returns": 0}, {}, {"odd": "coroutine"}, {"is_no_json": True},
             {"permanent": "no user"}, {"failures": 1, "error": "busy"}, {"odd": "generator"}, {"odd": "odd_error"}]
    jobs = producer.call("add_many", [{"data": {"name": number, **task}} for number, task in enumerate(tasks)])

    results = [producer.call("result", job) for job in jobs]
    assert results[:4] == [{"é": [1]}, 0, None, "awaited"]
    assert [result["error"] for result in results[4:]] == ["dropped", "dead", "dead", "dead", "dead"]
    assert "TypeError: busy" in results[6]["message"] and "application." in results[6]["message"]
    assert fields(worker.awaits("failure", 4), "is_permanent", "error")[-1] == (True, "no user")
    [(pid,)] = set(fields(worker.events("start"), "pid"))
    assert pid != worker.process.pid and worker.terminate().exit_code() == 0 and not is_running(pid)


def test_a_timeout_or_a_crash_ends_the_process_and_fails_only_its_job(site):
    site.add_queue("--retry-delay", "1h")
    producer, worker = site.client(), site.worker(processes=True, timeout=3)
    for count, kind in enumerate(("hangs", "crashes"), 1):
        producer.call("add", {"name": kind, kind: True})
        awaits_end_of_handler(worker, count)

    assert producer.call("result", producer.call("add", {"name": "next", "returns": 1}, id="next")) == 1
    hung, crashed = site.jobs()
    assert hung["last_error"].startswith("TimeoutError") and "process was killed by" in crashed["last_error"]

    os.kill(idle := worker.events("start")[-1]["pid"], signal.SIGKILL)
    until(lambda: has_ended_for_parent(idle, site.language), "the end of the idle process")
    assert producer.call("result", producer.call("add", {"name": "last", "returns": 2}, id="last")) == 2


def test_a_cancellation_or_the_death_of_the_worker_ends_the_process(site):
    site.add_queue("--ack-wait", "3s")
    producer, worker = site.client(), site.worker(processes=True)
    job = producer.call("add", {"name": "cancelled", "hangs": True})
    worker.awaits("spawned")
    assert producer.call("cancel", job) == "already_delivered"
    awaits_end_of_handler(worker)

    producer.call("add", {"name": "orphan", "hangs": True, "holds_gil": True})
    worker.awaits("spawned", 2)
    worker.process.kill()
    awaits_end_of_handler(worker, 2)


def test_the_death_of_an_idle_worker_ends_the_programs_that_its_handler_has_left(site):
    site.add_queue()
    producer, worker = site.client(), site.worker(processes=True)
    assert producer.call("result", producer.call("add", {"name": "browser", "spawns": True, "returns": 1}, id="a")) == 1
    worker.process.kill()
    awaits_end_of_handler(worker)


def test_a_blocking_handler_shows_the_last_of_many_progress_values(site):
    site.add_queue()
    producer, _ = site.client(), site.worker(processes=True)
    job = producer.call("add", {"name": "rows", "counts_to": 10_000, "hangs": True}, id="rows")
    until(lambda: producer.call("get", job)["progress"] == 10_000, "the last value")


def test_a_signal_that_also_ends_a_starting_process_is_an_ordinary_shutdown(site, installed, tmp_path):
    site.add_queue()
    (tmp_path / "starting.py").write_text(textwrap.dedent("""
        import os, signal, sys
        if "--multiprocessing-fork" in sys.orig_argv:
            for pid in os.getppid(), os.getpid():
                os.kill(pid, signal.SIGTERM)
        def handle(job): pass
    """))
    (tmp_path / "starting.mjs").write_text('process.kill(process.ppid, "SIGTERM"); process.exit(1);')
    run(installed, site.language, site.server.url("worker", "secret"), {"python": f"""
        import asyncio, sys
        from thebes_queue import Worker
        sys.path.append("{tmp_path}")
        from starting import handle
        asyncio.run(Worker("jobs", handle, processes=True).run())
    """, "javascript": f"""
        import {{ Worker }} from "thebes-queue";
        await new Worker("jobs", "{tmp_path}/starting.mjs").run();
    """}[site.language])


def test_a_signal_to_all_processes_drains_and_then_releases(site):
    site.add_queue("--max-deliveries", 1)
    producer, worker = site.client(), site.worker(processes=True, concurrency=2)
    producer.call("add", {"name": "endless", "hangs": True})
    worker.awaits("spawned")
    short = producer.call("add", {"name": "short", "seconds": 1, "returns": 1}, id="short")
    pids = [job["pid"] for job in worker.awaits("start", 2)]

    for pid in *pids, worker.process.pid:
        os.kill(pid, signal.SIGTERM)
    assert producer.call("result", short) == 1
    assert worker.terminate().exit_code() == 0 and not any(map(is_running, pids))
    assert not site.jobs("--state", "dead")
    assert fields(site.worker(processes=True).awaits("start"), "name", "attempt") == [("endless", 1)]


def test_a_handler_that_cannot_be_loaded_ends_the_worker_before_it_takes_a_job(site, installed):
    site.add_queue()
    site.client().call("add", {})
    printed = run(installed, site.language, site.server.url("worker", "secret"), {"python": """
        import asyncio
        from thebes_queue import Worker
        try:
            asyncio.run(Worker("jobs", lambda job: None, processes=True).run())
        except RuntimeError as error:
            print(error)
    """, "javascript": """
        import { Worker } from "thebes-queue";
        await new Worker("jobs", "missing.mjs").run().catch((error) => console.log(error.message));
    """}[site.language])
    assert printed.startswith("cannot start a process") and [job["state"] for job in site.jobs()] == ["waiting"]
