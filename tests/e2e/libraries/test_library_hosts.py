# SPDX-License-Identifier: Apache-2.0
"""The libraries inside programs that fork or use threads, under gunicorn, and under Jest."""
import json
import socket
import subprocess
import textwrap
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

from libraries.installed import check, run
from libraries.test_queue_libraries import SMALL
from support.cli_run import default_signals, environment, good, lines, thebes
from support.harness import BUILD, START_SECONDS

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.xdist_group("libraries")]


@pytest.fixture
def url(make_server):
    url = make_server(config=SMALL, jetstream=True).url()
    good(thebes("queue", "add", "jobs", "--server", url))
    return url


def stored_refs(url):
    return {job["job_id"]: job["ref"] for job in lines(thebes("job", "ls", "jobs", "--json", "--server", url))}


def test_threads_and_forked_processes_share_a_queue_and_get_their_own_confirmations(installed, url):
    printed = run(installed, "python", url, """
        import asyncio, json, multiprocessing
        from concurrent.futures import ThreadPoolExecutor
        from thebes_queue import Queue, SyncQueue

        queue, sync_queue = Queue("jobs"), SyncQueue("jobs")
        sync_queue.counts()

        def add(name):
            is_sync = name.endswith(("1", "3", "5"))
            return name, (sync_queue.add({}, id=name) if is_sync else asyncio.run(queue.add({}, id=name))).ref

        def add_in_threads(prefix):
            with ThreadPoolExecutor(3) as threads:
                return list(threads.map(add, [f"{prefix}{number}" for number in range(6)]))

        added = [add("before")]
        with multiprocessing.get_context("fork").Pool(3) as pool:
            children = pool.map_async(add_in_threads, "abc")
            added += add_in_threads("parent") + sum(children.get(), [])
        print(json.dumps(dict([*added, add("after")])))
    """)
    assert json.loads(printed) == stored_refs(url) and len(json.loads(printed)) == 26


def test_synchronous_code_needs_no_event_loop_and_can_be_interrupted(installed, url):
    run(installed, "python", url, """
        import asyncio, pickle, signal, threading
        from datetime import timedelta
        from thebes_queue import QueueError, Snooze, SyncQueue, Worker

        def jobs():  # like a query of an ORM, which belongs to its thread
            assert threading.current_thread() is threading.main_thread()
            yield from ({"data": number, "id": number % 2} for number in range(3))

        with SyncQueue("jobs", timeout=timedelta(minutes=2)) as queue:
            first, second, taken = queue.add_many(jobs())
            assert isinstance(taken, QueueError) and taken.code == "taken"
            later = queue.add(7, delay=timedelta(hours=1))
            assert (queue.get(later).state, queue.counts()["waiting"]) == ("delayed", 2)
            assert queue.cancel(first) == "cancelled" and queue.retry(later)

            signal.signal(signal.SIGALRM, signal.default_int_handler)
            try:
                signal.setitimer(signal.ITIMER_REAL, 0.2)
                second.result()
            except KeyboardInterrupt:
                pass

            worker = Worker("jobs", lambda job: job.json() + 1, timeout=timedelta(minutes=1))
            threading.Thread(target=asyncio.run, args=[worker.run()], daemon=True).start()
            assert pickle.loads(pickle.dumps(second)).result(timedelta(minutes=1)) == 2

            async def inside_a_loop():
                return later.result()
            assert asyncio.run(inside_a_loop()) == 8
            assert Snooze(timedelta(minutes=1)).delay == "60000ms"
    """)


def test_a_queue_and_its_added_jobs_pass_between_the_processes_of_a_pool(installed, url, tmp_path):
    (tmp_path / "pool.py").write_text(textwrap.dedent("""
        import asyncio, json, multiprocessing
        from thebes_queue import Queue

        def add(queue, name):
            return asyncio.run(queue.add({}, id=name))

        if __name__ == "__main__":
            queue = Queue("jobs")
            jobs = [add(queue, "parent")]
            with multiprocessing.Pool(2) as pool:
                jobs += pool.starmap(add, [(queue, name) for name in "ab"])
            print(json.dumps({job.id: asyncio.run(queue.get(job)).ref for job in jobs}))
    """))
    refs = json.loads(check(installed / "venv/bin/python", tmp_path / "pool.py", env=environment({"THEBES_URL": url})))
    assert refs == stored_refs(url) and len(refs) == 3


def test_a_handler_adds_jobs_and_terminates_its_child_processes(installed, url):
    printed = run(installed, "python", url, """
        import asyncio, multiprocessing, time
        from thebes_queue import Queue, Worker

        queue, codes = Queue("jobs"), []

        def handle(job):
            child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[30])
            child.start()
            child.terminate()
            child.join()
            codes.append(child.exitcode)
            if len(codes) < 10:
                asyncio.run(queue.add({}))
            else:
                loop.call_soon_threadsafe(worker.stop)

        async def main():
            global loop
            loop = asyncio.get_running_loop()
            await queue.add({})
            await worker.run()

        worker = Worker("jobs", handle)
        asyncio.run(main())
        print(set(codes))
    """)
    assert printed == "{-15}\n"


@pytest.mark.costly
def test_gunicorn_preloads_a_queue_that_has_been_used(installed, url):
    (installed / "web.py").write_text("""
import asyncio
from thebes_queue import Queue, SyncQueue

queue, sync_queue = Queue("jobs"), SyncQueue("jobs")
asyncio.run(queue.counts())
sync_queue.counts()

def application(request, respond):
    name = request["PATH_INFO"][1:]
    job = sync_queue.add({}, id=name) if int(name[-1]) % 2 else asyncio.run(queue.add({}, id=name))
    respond("200 OK", [])
    return [job.ref.encode()]
""")
    [packages] = BUILD.glob("gunicorn-venv/lib/*/site-packages")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    variables = {"THEBES_URL": url, "PYTHONPATH": str(packages), "HOME": str(installed)}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        argv = [installed / "venv/bin/python", "-m", "gunicorn", "--preload", "--workers", "3", "--threads", "4",
                "--bind", f"fd://{listener.fileno()}", "web:application"]
        process = subprocess.Popen(argv, cwd=installed, env=environment(variables), pass_fds=[listener.fileno()],
                                   stderr=subprocess.PIPE, text=True, preexec_fn=default_signals)

        def add(name):
            with opener.open(f"http://127.0.0.1:{listener.getsockname()[1]}/{name}", timeout=START_SECONDS) as answer:
                return name, answer.read().decode()

        try:
            with ThreadPoolExecutor(12) as threads:
                added = dict(threads.map(add, [f"job{number}" for number in range(48)]))
        finally:
            process.terminate()
            log = process.communicate(timeout=START_SECONDS)[1]
    assert added == stored_refs(url)
    assert "asyncio" not in log and "thebes_queue" not in log, log


@pytest.mark.costly
def test_jest_loads_the_package_without_configuration(installed, url):
    (installed / "queue.test.js").write_text("""
        const { Queue, Worker } = require("thebes-queue");

        test("a job runs", async () => {
            const [queue, worker] = [new Queue("jobs"), new Worker("jobs", (job) => job.text())];
            const running = worker.run();
            const job = await queue.add(new TextEncoder().encode("bytes").buffer, { wantsResult: true });
            expect(await job.result()).toBe("bytes");
            worker.stop();
            await Promise.all([running, queue.close()]);
        }, 60_000);
    """)
    check(BUILD / "e2e-libraries/node_modules/.bin/jest", "--runInBand", "--no-watchman", "--no-cache", "queue.test.js",
          cwd=installed, env=environment({"THEBES_URL": url}), timeout=4 * START_SECONDS)
