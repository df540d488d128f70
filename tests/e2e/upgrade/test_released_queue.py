# SPDX-License-Identifier: Apache-2.0
"""A cluster of the previous release with a busy queue is upgraded, rolled back and upgraded again in 512 MiB."""
import asyncio
import contextlib

import pytest

from support.harness import binary_under_test, eventually
from support.job_ledger import Jobs
from support.memory_group import MIB, limited_server
from support.releases import earlier_releases
from support.replicas import Load, Nodes, all_current, lead_at, stream_info
from support.retry_storm import QueueClient
from test_released_cluster import BusyStream, PreviousAdmin, finish_upgrade, unless_unavailable
from tiering.tier_tools import Admin

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.release, pytest.mark.bulk]

LIMIT_BYTES, JOB_BYTES = 512 * MIB, 1024
# The jobs of the queue `mails` fill the memory: some wait for a retry with a long error, and the others are delayed.
MAILS = {"retrying": 100_000, "delayed": 2_500_000}
FAILING, DELAYED, BACKLOG = ([f"{kind}-{number}" for number in range(count)]
                             for kind, count in (("failing", 5000), ("delayed", 5000), ("waiting", 100_000)))
TOMORROW = b'-NAK {"delay": 86400000000000}'


class Workers:
    """A worker on each connection. Together they finish about `quota()` jobs, so the backlog lasts on any machine."""

    def __init__(self, clients):
        self.finished, self.failed = set(), set()
        self.quota, self.batch = lambda: 1, 500
        self.has_outage, self.is_over = True, False
        self.tasks = [asyncio.create_task(self.run(nc)) for nc in clients]

    async def run(self, nc):
        queue = await nc.jetstream().pull_subscribe_bind("workers", "jobs$1")
        while not self.is_over:
            if len(self.finished) >= self.quota():
                await asyncio.sleep(0.01)
                continue
            with unless_unavailable():
                for job in await queue.fetch(self.batch, timeout=1):
                    name = job.data.decode().rstrip(".")
                    fails = self.has_outage and name.startswith("failing")
                    (self.failed if fails else self.finished).add(name)
                    await nc.publish(job.reply, TOMORROW if fails else b"+ACK")

    async def reach(self, is_reached, what):
        async def counts():
            for task in self.tasks:
                if task.done():
                    task.result()
            return {"finished": len(self.finished), "failed": len(self.failed)}
        await eventually(counts, lambda _: is_reached(), what, seconds=180)

    async def end(self):
        self.is_over = True
        await asyncio.gather(*self.tasks)


def add_jobs(node, names, header=b"", window=1000):
    """Returns when the server has confirmed all jobs."""
    client, head = QueueClient(node.port), b"NATS/1.0\r\n%s\r\n" % header
    start = b"HPUB jobs %s %d %d\r\n%s" % (client.reply, len(head), len(head) + JOB_BYTES, head)
    with client.socket, client.lines:
        for first in range(0, len(names), window):
            jobs = [start + name.encode().ljust(JOB_BYTES, b".") + b"\r\n" for name in names[first:first + window]]
            client.socket.sendall(b"".join(jobs))
            for _ in jobs:
                assert b'"error"' not in (answer := client.next_message()[1]) and b'"seq"' in answer, answer


def add_mails(node, window=2000):
    client, head = QueueClient(node.port), b"NATS/1.0\r\nThebes-Delay: 24h\r\n\r\n"
    delayed = b"HPUB mails %s %d %d\r\n%sjob\r\n" % (client.reply, len(head), len(head) + 3, head)
    with client.socket, client.lines:
        client.fail("mails", MAILS["retrying"])
        for _ in range(MAILS["delayed"] // window):
            client.socket.sendall(delayed * window)
            for _ in range(window):
                assert b'"error"' not in (answer := client.next_message()[1]), answer


@pytest.fixture
def nodes(old, tmp_path):
    """Three nodes of the previous release, with the default journal."""
    with contextlib.ExitStack() as servers:
        def make_server(**options):
            (directory := tmp_path / f"n{len(cluster.nodes)}").mkdir()
            return servers.enter_context(limited_server(LIMIT_BYTES, directory, binary=old, **options))

        cluster = Nodes(make_server, journal="")
        yield cluster.start()


@pytest.fixture
async def peaks(nodes):
    """Samples the most anonymous memory of each node and binary, and prints it after the test."""
    found = {}

    async def sample():
        while True:
            for node in nodes:
                key = f"{node.directory.name}, {node.binary}"
                found[key] = max(found.get(key, 0), node.group.anonymous_bytes())
            await asyncio.sleep(0.05)

    sampler = asyncio.create_task(sample())
    yield found
    sampler.cancel()
    for key, peak_bytes in sorted(found.items()):
        print(f"{key}: at most {peak_bytes // MIB} MiB")


@pytest.mark.parametrize("old", earlier_releases("THEBES_PREVIOUS_BIN"))
async def test_a_busy_queue_is_upgraded_and_rolled_back_in_512_mib(old, nodes, peaks, connect):
    """The kernel must kill no node, and no node may refuse growth, which would stop the producers."""
    new, admin = binary_under_test(), Admin(nodes[0])
    PreviousAdmin(nodes[0])("station", "add", "jobs", "--queue", "--replicas", 3, "--dedup", "1h", "--ack-wait", "3s",
                            "--retry-delay", "10ms", "--max-deliveries", 1000)
    PreviousAdmin(nodes[0])("queue", "add", "mails", "--replicas", 3, "--retry-delay", "24h")
    await asyncio.to_thread(add_mails, nodes[0])
    clients = [await connect(node, allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05)
               for node in nodes]
    nc = clients[0]
    for names, header in (FAILING, b""), (DELAYED, b"Thebes-Delay: 24h\r\n"), (BACKLOG, b""):
        await asyncio.to_thread(add_jobs, nodes[0], names, header)

    workers = Workers(clients)
    await workers.reach(lambda: workers.finished, "the first jobs behind the failing ones")
    events, producers = await BusyStream().start(clients, "events", 1), Load(clients, subject="jobs", pause=0.02)
    head_start = len(workers.finished)
    workers.quota, workers.batch = lambda: head_start + len(producers.acked), 10

    async def all_advance():
        wanted = len(workers.finished) + 100
        await asyncio.gather(producers.advances(100), events.advance(),
                             workers.reach(lambda: len(workers.finished) >= wanted, "further finished jobs"))

    async def lead(name):
        for stream in "jobs$1", "mails$1", "events":
            await all_current(nc, stream)
            with unless_unavailable():
                await lead_at(nc, name, stream)
        await all_advance()
        mails = await asyncio.to_thread(admin.json, "queue", "info", "mails")
        assert MAILS.items() <= mails["jobs"].items()

    def restart(node, binary):
        assert node.stop() == 0, node.log_text()[-3000:]
        node.binary = binary
        node.start()
        nodes.ready()

    for binary in new, old, new:
        for name in "n0", "n1", "n2":
            events.load.allow(50)
            await asyncio.to_thread(restart, nodes[name], binary)
            await lead(name)

    await asyncio.to_thread(finish_upgrade, nodes)
    await lead("n0")
    confirmed = {*FAILING, *DELAYED, *BACKLOG, *(await producers.end()).values()}
    await events.end()
    for name in "n1", "n2", "n0":
        await events.check_at(name)

    # Only the delayed and the retrying jobs outlast the backlog.
    workers.quota, workers.batch = lambda: len(confirmed) + 1, 500
    due = confirmed - {*FAILING, *DELAYED}
    await workers.reach(lambda: len(workers.finished) >= len(due), "the end of the backlog")
    assert workers.finished == due and workers.failed == set(FAILING)
    left = {"waiting": 0, "running": 0, "retrying": len(FAILING), "dead": 0}
    await eventually(lambda: asyncio.to_thread(admin.json, "group", "info", "jobs", "workers"),
                     lambda info: left.items() <= info["jobs"].items(), "the last acks", pause=0.1)

    workers.has_outage = False
    for state in "retrying", "delayed":
        await asyncio.to_thread(admin, "job", "retry", "jobs", "--all", "--state", state)
    await workers.reach(lambda: len(workers.finished) >= len(confirmed), "the delayed and the retrying jobs")
    assert workers.finished == confirmed
    await eventually(lambda: stream_info(nc, "jobs$1"), lambda info: info["state"]["messages"] == 0, "an empty queue")
    await workers.end()

    await Jobs(nc).add("report", delay="3d")
    await lead_at(nc, "n1", "jobs$1")
    assert (await Jobs(nc).get("report"))["state"] == "delayed"
    assert admin("dls", "ls", "jobs", "--json") == ""

    assert not any("Memory is full" in node.log_text() for node in nodes)
    assert min(peaks.values()) > LIMIT_BYTES / 4, "the load is too small to test the limit"
