# SPDX-License-Identifier: Apache-2.0
"""An application of the Python library. application.mjs does the same, and installed.py runs both.

usage: application.py work OPTIONS     runs jobs, whose JSON says what the handler does
       application.py call OPTIONS     calls the methods of a Queue that the lines of the input name"""
import asyncio
import ctypes
import dataclasses
import json
import os
import signal
import ssl
import subprocess
import sys
import threading
import time
from collections import Counter
from datetime import UTC, datetime

from thebes_queue import AddedJob, JobStatus, Permanent, Queue, QueueError, Snooze, Worker

snoozed, added = set(), {}


def report(event, **fields):
    os.write(1, json.dumps({"event": event, **fields}).encode() + b"\n")


def begin(job):
    task = job.json()
    report("start", name=task["name"], attempt=job.attempt, id=job.id, key=job.key, ref=job.ref, pid=os.getpid(),
           job_name=job.name, is_last_attempt=job.is_last_attempt, added_at=job.added_at.timestamp())
    for value in task.get("progress", []):
        job.progress(value)
    for value in range(task.get("counts_to", -1) + 1):
        job.progress(value)
    if task.get("hangs") or task.get("crashes") or task.get("spawns"):
        report("spawned", pid=subprocess.Popen(["sleep", "600"], close_fds=False).pid)
    if task.get("crashes"):
        os.kill(os.getpid(), signal.SIGKILL)
    if task.get("hangs"):
        if task.get("holds_gil"):
            ctypes.PyDLL(None).sleep(600)
        threading.Event().wait()
    if "snooze" in task and task["name"] not in snoozed:
        snoozed.add(task["name"])
        raise Snooze(task["snooze"])
    if "permanent" in task:
        raise Permanent(task["permanent"])
    if "exit" in task:
        sys.exit(task["exit"])
    if "cause" in task:
        raise RuntimeError("outer") from OSError(task["cause"])
    if job.attempt <= task.get("failures", 0):
        fail_deeply(100, task["error"])
    return task


class Unprintable(Exception):
    @property
    def __notes__(self):
        raise self


def end_oddly(kind):
    async def later():
        return "awaited"

    async def produce():
        yield

    if kind == "huge_error":
        raise ExceptionGroup("many", [ValueError("é" * 1000) for _ in range(9)])
    if kind in ("odd_error", "unprintable"):
        raise KeyboardInterrupt if kind == "odd_error" else Unprintable
    return later() if kind == "coroutine" else produce() if kind == "async_generator" else (n for n in ())


def finish(job, task):
    if "odd" in task:
        return end_oddly(task["odd"])
    report("done", name=task["name"], attempt=job.attempt)
    return job if task.get("is_no_json") else task["repeats"] * "é" if "repeats" in task else task.get("returns")


def fail_deeply(depth, text):
    if depth:
        fail_deeply(depth - 1, text)
    raise TypeError(text)


def in_thread(job):
    task = begin(job)
    if task.get("is_deaf"):
        time.sleep(task["seconds"])
    elif job.cancelled.wait(task.get("seconds", 0)):
        return report("cancelled", name=task["name"], reason=job.cancel_reason)
    return finish(job, task)


async def in_task(job):
    task = begin(job)
    try:
        await asyncio.sleep(task.get("seconds", 0))
    except asyncio.CancelledError:
        return report("cancelled", name=task["name"], reason=job.cancel_reason)
    return finish(job, task)


def by_name(job):
    return f"by name: {job.name}"


def on_failure(job, error):
    report("failure", name=job.json()["name"], is_last_attempt=job.is_last_attempt, error=str(error),
           is_permanent=isinstance(error, Permanent))
    raise OSError("the hook is broken")


def describe(result):
    if isinstance(result, list):
        return [*map(describe, result)]
    if isinstance(result, AddedJob):
        added[result.ref] = result
        return {"id": result.id, "ref": result.ref, "is_duplicate": result.is_duplicate}
    if isinstance(result, Exception):
        return {"error": getattr(result, "code", "invalid"), "message": str(result)}
    return dataclasses.asdict(result) if isinstance(result, JobStatus) else result


async def gather(queue, count, task, padding=0):
    calls = [queue.add(task | {"padding": "x" * padding}) for _ in range(count)]
    outcomes = await asyncio.gather(*calls, return_exceptions=True)
    return Counter(outcome.code if isinstance(outcome, Exception) else "stored" for outcome in outcomes)


async def call(queue, method, arguments, options):
    if method != "add" and arguments and isinstance(arguments[0], dict):
        arguments = [added[arguments[0]["ref"]]]
    if "at" in options:
        options["at"] = datetime.fromtimestamp(options["at"], UTC)
    try:
        if method == "result" and isinstance(arguments[0], AddedJob):
            result = await arguments[0].result(**options)
        elif method == "gather":
            result = await gather(queue, *arguments, **options)
        else:
            result = await getattr(queue, method)(*arguments, **options)
        return describe(result)
    except (QueueError, ValueError) as error:
        return describe(error)


async def main(verb, options):
    name = options.pop("queue")
    if "ca" in options:
        options["tls"] = ssl.create_default_context(cafile=options.pop("ca"))
    if verb == "work":
        handler = in_thread if options.pop("threads", False) else in_task
        if options.pop("named", False):
            handler = {"task": handler, "grüße": by_name}
        if options.pop("hook", False):
            options["on_failure"] = on_failure
        asyncio.get_running_loop().call_soon(report, "ready")  # for signals
        return await Worker(name, handler, **options).run()

    async with Queue(name, **options) as queue:
        while line := await asyncio.to_thread(sys.stdin.readline):
            began = time.monotonic()
            report("result", value=await call(queue, *json.loads(line)), seconds=time.monotonic() - began)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], json.loads(sys.argv[2])))
