# SPDX-License-Identifier: Apache-2.0
"""Adds the jobs of producer.mjs with the Python library, and prints the seconds that this took after connecting.

usage: producer.py URL QUEUE JOBS"""
import sys
import time

from thebes_queue import NewJob, QueueError, SyncQueue

url, name, count = sys.argv[1:]
with SyncQueue(name, servers=url, timeout=100) as queue:
    queue.counts()
    jobs = [NewJob(name="resize", data={"asset": n, "path": f"uploads/{n}.jpg"}) for n in range(int(count))]
    began = time.monotonic()
    for outcome in queue.add_many(jobs):
        if isinstance(outcome, QueueError):
            raise outcome
    print(time.monotonic() - began)
