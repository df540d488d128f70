# SPDX-License-Identifier: Apache-2.0
"""Jobs of the queue `jobs` in every state, and what the server must answer about each of them."""
import asyncio
import copy
import itertools
import json
import socket
import uuid

from support.harness import eventually
from support.replicas import RETRIED, request

QUEUE_OPTIONS = ["--ack-wait", "20m", "--retry-delay", "1h"]
ID_TAKEN = 15650


class Jobs:
    """The requests of a plain NATS client."""

    def __init__(self, nc):
        self.nc = nc

    async def ask(self, verb, **fields):
        return await request(self.nc, f"THEBES.STATION.{verb}", {"station": "jobs", **fields})

    async def publish(self, job_id, payload=None, delay=None):
        """Repeats the publish while there is no leader, and returns the PubAck."""
        headers = {"Nats-Msg-Id": uuid.uuid4().hex, "Thebes-Job-Id": job_id, "Thebes-Delay": delay}
        headers = {name: value for name, value in headers.items() if value}

        async def attempt():
            try:
                answer = await self.nc.request("jobs", (payload or job_id).encode(), timeout=3, headers=headers)
                return json.loads(answer.data)
            except RETRIED:
                return {"error": {"err_code": 10008}}
        return await eventually(attempt, lambda ack: ack.get("error", {}).get("err_code") != 10008, "a PubAck")

    async def add(self, job_id, payload=None, delay=None):
        ack = await self.publish(job_id, payload, delay)
        assert "error" not in ack, ack
        return f"{ack['stream'].partition('$')[2]}:{ack['seq']}"

    async def lookup(self, name, **fields):
        """Takes an id or @PARTITION:SEQUENCE. Repeats only an answer that says that it cannot know."""
        fields |= {"job": name[1:]} if name.startswith("@") else {"job_id": name}
        answer = await eventually(lambda: self.ask("JOB_GET", **fields),
                                  lambda answer: answer.get("outcome") != "unavailable", f"an answer about {name}")
        assert "error" not in answer, answer
        return answer

    async def get(self, name, **fields):
        answer = await self.lookup(name, **fields)
        if answer["outcome"] != "found":
            return {"state": answer["outcome"]}
        [job] = answer["jobs"]
        return job

    async def take(self, count=1):
        workers, jobs = await self.nc.jetstream().pull_subscribe_bind("workers", "jobs"), []
        while len(jobs) < count:
            jobs += await workers.fetch(count - len(jobs))
        await workers.unsubscribe()
        return jobs

    async def settle(self, job, verdict="+ACK", result=None):
        headers = result and {"Thebes-Result": result if isinstance(result, str) else json.dumps(result)}
        answer = await self.nc.request(job.reply, verdict.encode(), headers=headers)
        assert not answer.headers and not answer.data, answer

    async def run(self, job_id, verdict="+ACK", result=None, **how):
        """Adds a job to a queue without waiting ones, and settles it."""
        ref = await self.add(job_id, **how)
        await self.settle(*await self.take(), verdict, result)
        return ref


class Ledger:
    """Each step takes its connection, because the jobs move between servers."""

    def __init__(self):
        self.expected = {}  # for each name, fields of its job; None: the field is absent
        self.refs = {}

    def copy(self):
        return copy.deepcopy(self)

    def expect(self, name, state, **fields):
        self.expected[name] = {"state": state, **fields}

    async def fill(self, nc):
        jobs = Jobs(nc)
        await jobs.add("running")
        await jobs.take()  # first, because a delivery is durable only with a later ack
        self.expect("running", "running", payload="running", deliveries=1)

        for name, result, delay in [("done é", {"sum": 7}, None), ("large", ["x" * 30_000], None),
                                    ("plain", None, None), ("fired", {"late": True}, "1ms"),
                                    ("reused", {"old": 1}, None), ("removed", {"gone": 1}, None)]:
            self.refs[name] = await jobs.run(name, result=result, delay=delay)
            self.expect(name, "completed", job_id=name, result=result, deliveries=1, result_dropped=None)
        self.expect(f"@{self.refs['fired']}", "completed", job_id="fired", result={"late": True})
        self.expect(f"@{await jobs.run(None, result=[1], payload='no id')}", "completed", job_id=None, result=[1])
        await jobs.run("dropped", result="no JSON")
        self.expect("dropped", "completed", result=None, result_dropped=True)

        await jobs.run("retrying", '-NAK {"reason": "busy"}')
        self.expect("retrying", "retrying", payload="retrying", deliveries=1, last_error="busy")
        await jobs.run("dead", "+TERM invalid")
        self.expect("dead", "dead", payload="dead", last_error="invalid")
        await jobs.run("dead once", "+TERM invalid", delay="1ms")
        await jobs.run("dead once", result={"second": 1})
        self.expect("dead once", "completed", result={"second": 1})

        for name, delay in [("delayed", "3d"), ("reused", "3d"), ("waiting", None), ("due", "1ms")]:
            await jobs.add(name, delay=delay)
            self.expect(name, "delayed" if delay == "3d" else "waiting", job_id=name, payload=name, result=None)
        for name, delay in [("cancelled early", "3d"), ("cancelled", None)]:
            await jobs.add(name, delay=delay)
            assert (await jobs.ask("CANCEL", job_id=name))["outcome"] == "cancelled"
            self.expect(name, "cancelled", job_id=name, result=None)
        assert (await jobs.ask("JOB_REMOVE", job_id="removed"))["outcome"] == "removed"
        self.expect("removed", "unknown")
        self.expect("never added", "unknown")

        await eventually(lambda: jobs.get("due"), lambda job: job["state"] == "waiting", "a due job")
        await self.check(nc)
        return self

    async def check(self, nc):
        """Only reads, apart from publishes that must be refused."""
        jobs = Jobs(nc)
        found = {name: await jobs.get(name) for name in self.expected}
        wrong = {name: (fields, found[name]) for name, fields in self.expected.items()
                 if fields != {field: found[name].get(field) for field in fields}}
        assert not wrong, wrong
        assert (await jobs.lookup("reused", seq=self.refs["reused"]))["outcome"] == "replaced"

        for name, fields in self.expected.items():
            if fields["state"] in ("delayed", "waiting", "running", "retrying"):
                error = (await jobs.publish(name)).get("error", {})
                assert error.get("err_code") == ID_TAKEN, (name, error)
        listed = await jobs.ask("JOBS", state="delayed")
        delayed = [name for name, fields in self.expected.items() if fields["state"] == "delayed"]
        assert sorted(job["job_id"] for job in listed["jobs"]) == sorted(delayed)

    async def finish(self, nc):
        """Ends all jobs by their ids, and uses some ids again. No finished job may be delivered."""
        jobs = Jobs(nc)
        assert (await jobs.ask("CANCEL", job_id="running"))["outcome"] == "already_delivered"
        self.expect("running", "cancelled")
        for name in ("delayed", "reused", "retrying", "dead"):
            assert (await jobs.ask("JOB_RETRY", job_id=name))["retried"] == 1, name
        for name in ("plain", "cancelled", "removed"):
            await jobs.add(name)

        names = ["cancelled", "dead", "delayed", "due", "plain", "removed", "retrying", "reused", "waiting"]
        waiters = [asyncio.create_task(jobs.get(name, wait=25 * 10**9)) for name in names]
        taken = await jobs.take(len(names))
        assert sorted(job.headers["Thebes-Job-Id"] for job in taken) == names
        for job in taken:
            await jobs.settle(job, result={"of": job.data.decode()})
            self.expect(job.data.decode(), "completed", result={"of": job.data.decode()})
        assert [job.get("result") for job in await asyncio.gather(*waiters)] == [{"of": name} for name in names]

        assert [job["state"] for job in (await jobs.ask("JOBS"))["jobs"]] == ["dead"]
        await self.check(nc)


def many_id(number):
    return f"{number:036}"


def add_many(port, count, has_ids, window=5000):
    """Adds jobs of 128 bytes until one is refused. Returns a number of stored jobs from the first, and the error."""
    with socket.create_connection(("127.0.0.1", port), timeout=300) as link, link.makefile("rb") as answers:
        link.sendall(b'CONNECT {"verbose":false,"headers":true}\r\nSUB r 1\r\n')
        name = "Thebes-Job-Id" if has_ids else "Application-Id"
        for first in range(0, count, window):
            heads = [f"NATS/1.0\r\n{name}: {many_id(first + i)}\r\n\r\n".encode() for i in range(window)]
            link.sendall(b"".join(b"HPUB jobs r %d %d\r\n%s%s\r\n" % (len(head), len(head) + 128, head, b"x" * 128)
                                  for head in heads) + b"PONG\r\n")
            for answer in list(itertools.islice((line for line in answers if line.startswith(b"{")), window)):
                if b'"error"' in answer:
                    return first, json.loads(answer)["error"]
    return count, None
