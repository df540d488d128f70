# SPDX-License-Identifier: Apache-2.0
"""Small stores with the records of format level 8. store_samples.py has the rules for samples."""
import json
import os
import time

from connectors.connector_tools import Receiver
from store_site import HOUR, connected, do, take
from support.harness import eventually, free_port, read_files, until
from support.replicas import all_current, lead_at, request, trouble
from support.store_bytes import read_unpacked
from support.web_client import Web

DAY = 24 * HOUR
PLACES = ("checkpoint", "journal")  # of the records before and after the last restart


def advance_clock(site, seconds):
    """Sets the clock to that long after the sample was written."""
    site.clock.shift(int(site.notes["time"] - time.time()) + seconds)


def files_with(store, text):
    return [path for path, data in read_files(store, read_unpacked).items() if text in data]


def start_nodes(site, ports, *numbers, waits=True):
    routes = ", ".join(f'"nats://127.0.0.1:{port}"' for port in ports)
    admins = [site.start(f"""server_name: n{number}
        http: "127.0.0.1:-1"
        cluster {{ name: c, listen: "127.0.0.1:{ports[number]}", routes: [{routes}] }}""", name=f"n{number}") for number in numbers]
    for admin in admins if waits else ():
        until(lambda: trouble(admin.server) is None, "readiness", pause=0.05)
    return admins


def start_region(site, name, port):
    return site.start(f'leafnodes {{ listen: "127.0.0.1:{port}", no_advertise: true }}', name)


def follow(admin, port):
    admin("region", "follow", f"nats-leaf://127.0.0.1:{port}", "--login", "root", "--secret-file", "-", input="p")
    return until(lambda: (status := admin.json("region", "status")).get("up_to_date") and status, "the copy", pause=0.1)


class LongDelay:
    """Two redeliveries wait for 100 days, which 32 bits of milliseconds do not hold."""

    async def write(self, site):
        for count in (1, 2):  # the first is in a checkpoint, the second in the journal
            async with connected(site.start()) as nc:
                await do(nc, "STREAM.CREATE.JOBS", {"name": "JOBS", "subjects": ["jobs"]})
                await do(nc, "CONSUMER.CREATE.JOBS.workers", {"stream_name": "JOBS", "config": {"durable_name": "workers", "ack_policy": "explicit"}})
                await nc.request("jobs", b"%d" % count, timeout=30)
                await take(nc, "JOBS", "workers", b"-NAK " + json.dumps({"delay": 100 * DAY * 10**9}).encode())
                await nc.request("jobs", b"done", timeout=30)
                await take(nc, "JOBS", "workers", b"+ACK")  # the delay is logged with the next ack

    async def check(self, site):
        advance_clock(site, 99 * DAY)
        async with connected(site.start()) as nc:
            await nc.request("jobs", b"3", timeout=30)
            assert await take(nc, "JOBS", "workers", b"+ACK") == b"3"  # a redelivery that is due would come first
        advance_clock(site, 101 * DAY)
        async with connected(site.start()) as nc:
            assert sorted([await take(nc, "JOBS", "workers", b"+ACK") for _ in range(2)]) == [b"1", b"2"]


class RecurringJobs:
    """Two jobs with a key are due in 100 days."""

    async def write(self, site):
        for name in PLACES:
            async with connected(site.start()) as nc:
                await do(nc, "STREAM.CREATE.jobs$1", {"name": "jobs$1", "subjects": ["jobs$1.>"]})
                await do(nc, "THEBES.SCHEDULE.SET.jobs$1", {"name": name, "cron": "@every 2400h", "payload": name, "key": "k"})

    async def check(self, site):
        advance_clock(site, 301 * DAY)
        async with connected(site.start()) as nc:
            await eventually(lambda: do(nc, "THEBES.SCHEDULE.LIST.jobs$1"), lambda page: sum("last" in job for job in page["schedules"]) == 2, "firings")
            assert (await do(nc, "STREAM.INFO.jobs$1"))["state"]["messages"] == 2


class FailedJobs:
    """The dead letters are full. In a checkpoint and in the journal, a job waits for its retry, and a refused one for room."""

    async def write(self, site):
        for is_first in (True, False):
            admin = site.start()
            admin("station", "add", "jobs", "--retention", "ack", "--group", "workers", "--default-retry-delay", "100d",
                  "--dls-max-age", "0s", "--dls-max-count", "1", "--dls-full", "hold")
            async with connected(admin) as nc:
                for answer in [b"+TERM first"] * is_first + [b"+TERM held", b"-NAK"]:
                    await nc.request("jobs$1.final", answer, timeout=30)
                    await take(nc, "jobs$1", "workers", answer)

    async def check(self, site):
        advance_clock(site, 99 * DAY)
        admin = site.start()
        async with connected(admin) as nc:
            await nc.request("jobs$1.final", b"new", timeout=30)
            assert await take(nc, "jobs$1", "workers", b"+ACK") == b"new"
            admin("station", "set", "jobs", "--dls-max-count", "10", "-y")
            letters = await eventually(lambda: do(nc, "DLS.LIST.jobs$1"), lambda page: len(page["dead_letters"]) == 3, "the held jobs")
        assert [letter["reason"] for letter in letters["dead_letters"]] == ["first", "held", "held"]


class KeptSegments:
    """The node n2 was away, and an install has kept its older segment in the directory of the generation before."""
    COUNT, MISSED = 30, 10

    def body(self, seq):
        return (b"%d" % seq).ljust(50_000, b".")

    async def publish(self, nc, subject, seqs):
        for seq in seqs:
            await nc.jetstream(timeout=30).publish(subject, self.body(seq))

    async def write(self, site):
        ports = [free_port() for _ in range(3)]
        first, _, away = start_nodes(site, ports, 0, 1, 2)
        async with connected(first) as nc:
            await do(nc, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
            await do(nc, "STREAM.CREATE.OTHER", {"name": "OTHER", "subjects": ["other"], "num_replicas": 3, "max_msgs": 1})
            for name in ("S", "OTHER"):
                await lead_at(nc, "n0", name)
            await do(nc, "CONSUMER.CREATE.S.workers", {"stream_name": "S", "config": {"durable_name": "workers", "ack_policy": "explicit"}})
            await self.publish(nc, "s", range(1, self.COUNT + 1))
            await all_current(nc)
            assert away.server.stop() == 0
            kept = max(sizes := read_files(away.server.store, os.path.getsize, "*.seg"), key=sizes.get)
            await self.publish(nc, "s", range(self.COUNT + 1, self.COUNT + self.MISSED + 1))
            await take(nc, "S", "workers", b"+ACK")  # a checkpoint leaves this entry out, so the leader must install
            await self.publish(nc, "other", range(100))
            start_nodes(site, ports, 2)
            await all_current(nc)
        assert kept.exists() and len({path.parent for path in kept.parent.parent.rglob("*.seg")}) > 1, "no install has kept the segment"

    async def check(self, site):
        first, _, _ = start_nodes(site, [free_port() for _ in range(3)], 0, 1, 2)
        async with connected(first) as nc:
            await eventually(lambda: request(nc, "STREAM.INFO.S"), lambda info: "state" in info, "the stream")
            await all_current(nc)
            await lead_at(nc, "n2", "S")
            for seq in range(1, self.COUNT + self.MISSED + 1):
                assert (await nc.jetstream(timeout=30).get_msg("S", seq)).data == self.body(seq)
            assert await take(nc, "S", "workers", b"+ACK") == self.body(2)
        assert not any("damage" in server.log_text() for server in site.servers)


class RefusingQuota:
    async def write(self, site):
        site.start()("quota", "set", "root", "--bytes-per-sec", "1MiB", "--refuse")

    async def check(self, site):
        effective = site.start().json("quota", "set", "root", "--msgs-per-sec", 900)["effective"]
        assert effective == {"msgs_per_sec": 900, "bytes_per_sec": 2**20, "refuse": True}


class WebhookHeaders:
    async def write(self, site):
        admin = site.start()
        admin("station", "add", "hooks", "--http-headers", "X-Event")
        admin("connector", "add", "hook", "http://127.0.0.1:9", "--header", "X-Tenant:acme", "--secret-headers-file", "-", input="X-Api-Key: secret")

    async def check(self, site):
        admin = site.start('web { listen: "127.0.0.1:-1" }')
        hook = admin.json("connector", "info", "hook")
        assert hook["fields"]["headers"] == {"X-Tenant": "acme"} and "secret_headers" in hook["secrets"]
        assert "X-Event" in admin("station", "info", "hooks")
        receiver = site.enter_context(Receiver())
        admin("connector", "set", "hook", receiver.url)  # clears the secret headers
        admin("flow", "add", "post", "--from", "hooks", "--to", "hook:")
        Web(admin.server, "root", "p").post("stations/hooks/messages", data=b"1", headers={"X-Event": "push"})
        assert until(lambda: receiver.accepted, "the request")[0].headers["X-Tenant"] == "acme"
        assert admin.json("consume", "hooks", "--from", 1)["headers"]["X-Event"] == "push"


class StationByName:
    async def write(self, site):
        admin = site.start()
        admin("station", "add", "jobs", "--by-name", "--partitions", 2, "--retention", "ack", "--group", "workers")
        async with connected(admin) as nc:
            await nc.request("jobs", b"1", timeout=30)

    async def check(self, site):
        async with connected(site.start()) as nc:
            assert {json.loads((await nc.request("jobs", b"2", timeout=30)).data)["stream"] for _ in range(2)} == {"jobs$1", "jobs$2"}
            assert (await do(nc, "CONSUMER.INFO.jobs.workers"))["num_pending"] == 3


class SkippedSequences:
    """The skip of the first label is in a checkpoint, that of the second in the journal."""

    def start(self, site, label):
        return site.start(f'jetstream {{ restored: "{label}", restored_skip: 1000000 }}')

    async def write(self, site):
        for label in ("new", "first", "second"):
            async with connected(self.start(site, label)) as nc:
                await do(nc, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
                await nc.request("s", label.encode(), timeout=30)

    async def check(self, site):
        async with connected(self.start(site, "second")) as nc:
            state = (await request(nc, "STREAM.INFO.S"))["state"]
            assert (state["messages"], state["last_seq"], state.get("num_deleted")) == (3, 2_000_003, None)
            assert state["skipped"] == [[2, 1_000_001], [1_000_003, 2_000_002]]


class RegionRecords:
    """West has taken over from east, and has deleted a station while east was stopped."""

    async def write(self, site):
        ports = free_port(), free_port()
        east, west = start_region(site, "east", ports[0]), start_region(site, "west", ports[1])
        east("station", "add", "orders")
        east.produce("orders", [1])
        follow(west, ports[0])
        west("region", "promote", "--planned")
        follow(east, ports[1])
        assert east.server.stop() == 0
        west("station", "rm", "orders", "-y")

    async def check(self, site):
        port = free_port()
        west = start_region(site, "west", port)
        until(lambda: len(west.json("region", "status").get("former_origins", [])) == 1, "the former origin", pause=0.1)
        east = start_region(site, "east", free_port())
        assert follow(east, port)["saved"] == [] and east.run("station", "info", "orders")[0] == 1


class QueueWithoutGroup:
    async def write(self, site):
        admin = site.start()
        admin("station", "add", "jobs", "--queue")
        admin("produce", "jobs", "kept")
        admin("group", "rm", "jobs", "workers", "-y")

    async def check(self, site):
        admin = site.start()
        async with connected(admin) as nc:
            assert json.loads((await nc.request("jobs", b"refused", timeout=30)).data)["error"]["err_code"] == 15606
        assert admin("consume", "jobs", "--group", "next").split() == ["kept"]


class OvertakenJobs:
    """The station keeps two urgent jobs that its group has finished. One ack is in a checkpoint, the other in the journal."""

    async def write(self, site):
        admin = site.start()
        admin("station", "add", "jobs", "--priorities", "--retention", "forever", "--group", "workers", "--per-key", "2", "--rate", "1000/s")
        admin("produce", "jobs", "last", "--priority", "5")
        for _ in range(2):
            admin = site.start()
            admin("produce", "jobs", "done", "--priority", "1")
            assert admin("consume", "jobs", "--group", "workers", "-n", "1").split() == ["done"]
        admin("produce", "jobs", "next")

    async def check(self, site):
        assert site.start()("consume", "jobs", "--group", "workers").split() == ["next", "last"]


class MarkedTimes:
    """The state of an aggregate has a time with its unit."""

    async def write(self, site):
        admin = site.start()
        for name in ("people", "ends"):
            admin("station", "add", name)
        admin("flow", "add", "ends", "--from", "people", "--window", "none", "--select", "last = max(payload.t::timestamp)::date", "--select", "n = count(*)",
              "--to", "ends")
        for count, day in enumerate(("9999-12-30", "9999-12-31"), 1):  # the first is in a checkpoint, the second in the journal
            self.add(site.start(), day, count)

    def add(self, admin, day, count):
        admin("produce", "people", json.dumps({"t": day}))
        return until(lambda: admin("query", "ends", "--where", f"payload.n = {count}", "--select", "last = payload.last", "--csv").split()[1:], "the result", pause=0.1)

    async def check(self, site):
        assert self.add(site.start(), "2026-03-01", 3) == ["9999-12-31"]


class CancelledJobs:
    async def write(self, site):
        for place in PLACES:
            admin = site.start()
            admin("station", "add", "jobs", "--queue", "--dedup", "1d")
            for state, options in (("running", ()), ("waiting", ()), ("delayed", ("--delay", "1h"))):
                admin("produce", "jobs", "old", "--id", f"{state}-{place}", *options)
            async with connected(admin) as nc:
                await take(nc, "jobs$1", "workers", b"+WPI")
            assert "already_delivered" in admin.run("cancel", "jobs", "--id", f"running-{place}")[1]
            for state in ("waiting", "delayed"):
                admin("cancel", "jobs", "--id", f"{state}-{place}")

    async def check(self, site):
        admin = site.start()
        assert "has no jobs" in admin("job", "ls", "jobs")
        ids = [f"{state}-{place}" for state in ("running", "waiting", "delayed") for place in PLACES]
        for name in ids:
            admin("produce", "jobs", name, "--id", name)
        assert admin("consume", "jobs", "--group", "workers").split() == ids[2:]


LEVEL_8_SAMPLES = {"webhook-headers": WebhookHeaders(), "marked-times": MarkedTimes(), "queue-without-group": QueueWithoutGroup(),
                   "region-records": RegionRecords(), "long-delay": LongDelay(), "failed-jobs": FailedJobs(),
                   "kept-segments": KeptSegments(), "refusing-quota": RefusingQuota(), "cancelled-jobs": CancelledJobs(), "overtaken-jobs": OvertakenJobs(),
                   "station-by-name": StationByName(), "recurring-jobs": RecurringJobs(), "skipped-sequences": SkippedSequences()}
