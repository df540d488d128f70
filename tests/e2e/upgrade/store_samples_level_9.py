# SPDX-License-Identifier: Apache-2.0
"""Small stores with the records of format level 9. store_samples.py has the rules for samples."""
import json
import shutil

from store_samples_level_8 import DAY, PLACES, advance_clock, follow, start_nodes, start_region
from store_samples_level_8_jobs import add_queues, dead_letters, work
from store_samples_level_8_recovery import put_store_back, save_store
from store_site import connected, flow_shows, stations, stored
from support.harness import free_port, until
from support.replicas import trouble
from support.retry_storm import QueueClient
from tiering.tier_tools import Admin


def counts(admin, queue, group="workers"):
    return admin.json("group", "info", queue, group)["jobs"]


def job(admin, queue, name):
    (found,) = admin.json("job", "get", queue, name)["jobs"]
    return found


async def deliver(admin, queue, answer=None, headers=None):
    async with connected(admin) as nc:
        workers = await nc.jetstream(timeout=30).pull_subscribe_bind("workers", f"{queue}$1")
        (message,) = await workers.fetch(1, timeout=30)
        if answer:
            await nc.request(message.reply, answer, headers=headers, timeout=30)
        return message


class InStore:
    """Has the jobs of a kind in a checkpoint and in the journal. A kind adds a queue, fills it and continues it."""

    def __init__(self, kind):
        self.kind = kind

    async def write(self, site):
        admin = site.start()
        for place in PLACES:  # a checkpoint follows each new stream
            self.kind.add_queue(admin, place)
        for place in PLACES:
            await self.kind.fill(site.start(), place)

    async def check(self, site):
        admin = site.start()
        for place in PLACES:
            await self.kind.check(admin, place)


class InBackup(InStore):
    """Has them in a backup, and in the journal of a restored store. A group with several pending jobs has parts."""

    async def write(self, site):
        site.clock.env["THEBES_FAILPOINT"] = "small_groups_in_parts"  # otherwise only a group of 16 MiB has parts
        admin = site.start("failpoints: true")
        del site.clock.env["THEBES_FAILPOINT"]
        self.kind.add_queue(admin, "jobs")
        await self.kind.fill(admin, "jobs")

        (site.folder / "backups").mkdir()
        admin("backup", site.folder / "backups/store")
        site.discard(admin)
        site.start(name="restored")("restore", site.folder / "backups/store")

    async def check(self, site):
        admin = site.start()
        admin("restore", site.folder / "backups/store")
        for each in admin, site.start(name="restored"):
            await self.kind.check(each, "jobs")


class InRegion(InStore):
    """Has them in the copy of a lost region."""

    async def write(self, site):
        port = free_port()
        east = start_region(site, "east", port)
        for place in PLACES:
            self.kind.add_queue(east, place)
        follow(site.start(), port)

        for place in PLACES:
            west = site.start()
            await self.kind.fill(east, place)
            until(lambda w=west, p=place: self.state(w, p) == self.state(east, p), "the copy of the jobs", pause=0.1)
        site.discard(east)

    def state(self, admin, queue):
        stream, group = admin.info(f"{queue}$1")["state"], admin.api(f"CONSUMER.INFO.{queue}$1.workers")
        return (stream["last_seq"], stream["messages"], stream.get("num_dead_letters"),
                group.get("delivered", {}).get("stream_seq"), group.get("num_ack_pending"))

    async def check(self, site):
        admin = site.start(may_connect=False)
        admin("region", "promote", "--force")
        for place in PLACES:
            await self.kind.check(admin, place)


class NamedJobs:
    """Jobs with ids in every state. The id `reused` was first that of a dead job, and `resent` runs a second time."""
    STATES = {"resent": "running", "done": "completed", "reused": "completed", "dead": "dead", "retrying": "retrying",
              "cancelled": "cancelled", "removed": "unknown", "delayed": "delayed", "waiting": "waiting"}

    def add_queue(self, admin, queue):
        admin("queue", "add", queue, "--ack-wait", "24h", "--auto-renew", "0s", "--retry-delay", "24h")

    async def fill(self, admin, queue):
        async def run(name, answer, result=None):
            admin("job", "add", queue, name, "--id", name)
            await deliver(admin, queue, answer, result and {"Thebes-Result": json.dumps(result)})

        await run("resent", b"+TERM")
        admin("job", "retry", queue, "resent")
        await deliver(admin, queue, b"+WPI")
        for name, answer in ("dead", b"+TERM"), ("reused", b"+TERM"), ("retrying", b"-NAK"), ("removed", b"+ACK"):
            await run(name, answer)
        admin("job", "rm", queue, "removed")
        for name in "done", "reused":
            await run(name, b"+ACK", {"of": name})

        admin("job", "add", queue, "cancelled", "--id", "cancelled")
        admin("job", "cancel", queue, "cancelled")
        admin("job", "add", queue, "delayed", "--id", "delayed", "--delay", "24h")
        admin("job", "add", queue, "waiting", "--id", "waiting")

    async def check(self, admin, queue):
        for name, state in self.STATES.items():
            if state == "unknown":
                assert admin.run("job", "get", queue, name)[0] == 1
            else:
                assert job(admin, queue, name)["state"] == state, name
        for name in "done", "reused":
            assert job(admin, queue, name)["result"] == {"of": name}
        for name in "delayed", "retrying", "waiting":
            assert admin.run("job", "add", queue, "second", "--id", name)[0] == 1

        admin("job", "rm", queue, "reused")
        assert admin.run("job", "get", queue, "reused")[0] == 1  # the id does not name the dead job again
        admin("job", "retry", queue, "dead", "delayed", "retrying")
        admin("job", "add", queue, "again", "--id", "done")
        assert sorted(work(admin, queue, 5)) == ["again", "dead", "delayed", "retrying", "waiting"]
        assert job(admin, queue, "delayed")["state"] == "completed" and "result" not in job(admin, queue, "done")


class LargeGroup:
    """So many jobs wait for their retry that the state store has the group in blocks, and a region gets it in parts."""
    COUNT = 4200

    def add_queue(self, admin, queue):
        admin("queue", "add", queue, "--ack-wait", "24h", "--retry-delay", "24h", "--keep-finished", "0s")

    async def fill(self, admin, queue):
        client = QueueClient(admin.server.port, user="root", **{"pass": "p"})
        with client.socket, client.lines:
            client.run(queue, self.COUNT, b"-NAK", b"no route ")
            client.run(queue, 1)  # the naks are logged with this ack
        admin("job", "add", queue, "waiting")

    async def check(self, admin, queue):
        assert {"retrying": self.COUNT, "running": 0, "waiting": 1}.items() <= counts(admin, queue).items()
        for seq in 1, self.COUNT:
            assert job(admin, queue, f"@{seq}")["last_error"] == f"no route {seq}"

        admin("job", "retry", queue, "--all")
        assert sorted(work(admin, queue, self.COUNT + 1)) == ["job"] * self.COUNT + ["waiting"]
        until(lambda: admin.info(f"{queue}$1")["state"]["messages"] == 0, "an empty queue", pause=0.1)


class EarlierFilters:
    """The workers have finished a job under a filter that is replaced. The group `video` has not looked at it."""

    def add_queue(self, admin, queue):
        admin("station", "add", queue, "--queue", "--group", "workers,video")

    async def fill(self, admin, queue):
        for group, wanted in ("workers", 1), ("video", 3):
            admin("group", "set", queue, group, "--where", f"payload = {wanted}", "-y")
        admin.produce(queue, [1])
        assert work(admin, queue, 1) == ["1"]
        admin("group", "set", queue, "workers", "--where", "payload = 2", "-y")
        admin.produce(queue, [2, 3])
        assert work(admin, queue, 1) == ["2"]

    async def check(self, admin, queue):
        assert work(admin, queue, 1, "video") == ["3"]
        admin.produce(queue, [2])
        assert work(admin, queue, 1) == ["2"]
        until(lambda: admin.info(f"{queue}$1")["state"]["messages"] <= 1, "the removal of finished jobs", pause=0.1)
        assert dead_letters(admin, queue) == []


class FiredIds:
    """A delayed job has fired. Its message id still makes a duplicate, and still cancels it."""

    def add_queue(self, admin, queue):
        admin("station", "add", queue, "--queue", "--dedup", "24h")

    async def fill(self, admin, queue):
        admin("produce", queue, "fired", "--id", "once", "--delay", "1ms")
        until(lambda: counts(admin, queue)["waiting"] == 1, "the firing", pause=0.1)

    async def check(self, admin, queue):
        assert admin.json("produce", queue, "duplicate", "--id", "once")["duplicate"]
        admin("cancel", queue, "--id", "once")
        admin("produce", queue, "again", "--id", "once")
        assert work(admin, queue, 1) == ["again"]


class Settings:
    """The new keys of streams and consumers, durations in days, and a header in another letter case."""

    async def write(self, site):
        add_queues(site.start(), "--priorities")
        for place in PLACES:
            admin = site.start()
            admin("station", "set", place, "--protect", "--pause-schedules", "--keep-finished", "1w")
            admin("group", "set", place, "workers", "--auto-renew", "2d", "--retry-delay", "1h")
            config = admin.info(f"{place}$1")["config"]
            config["metadata"]["thebes.keep_finished"] = "1w"
            assert "error" not in admin.api(f"STREAM.UPDATE.{place}$1", config)
            config = admin.api(f"CONSUMER.INFO.{place}$1.workers")["config"] | {"max_waiting": 7}
            assert "error" not in admin.api(f"CONSUMER.CREATE.{place}$1.workers",
                                            {"stream_name": f"{place}$1", "config": config})

            admin("produce", place, "paused", "--delay", "1ms")
            admin("request", place, "later", "--header", "thebes-delay:3d")
            admin("produce", place, "first")

    async def check(self, site):
        admin = site.start()
        for place in PLACES:
            assert admin.api(f"STREAM.DELETE.{place}$1")["error"]["err_code"] == 15630
            assert admin.api(f"CONSUMER.INFO.{place}$1.workers")["config"]["max_waiting"] == 7
            first = await deliver(admin, place, b"+ACK")
            assert (first.data, first.headers["Thebes-Lease"]) == (b"first", f"{DAY * 1000} {2 * DAY * 1000}")
            admin("station", "set", place, "--no-pause-schedules")
            assert work(admin, place, 1) == ["paused"]

        advance_clock(site, 6 * DAY)
        admin = site.start()
        for place in PLACES:
            assert work(admin, place, 1) == ["later"]
            assert job(admin, place, "@3")["state"] == "completed"


class DaysInExpressions:
    """A flow has a duration in days."""

    async def write(self, site):
        admin = site.start()
        stations(admin, "orders", "days")
        admin("flow", "add", "days", "--from", "orders", "--set", "payload.day = truncate_time(payload.at, '1d')",
              "--to", "days")
        admin("produce", "orders", json.dumps({"at": 20_000 * DAY + 50_000}))
        flow_shows(admin, "days", lag=0)

    async def check(self, site):
        admin = site.start()
        admin("produce", "orders", json.dumps({"at": 20_001 * DAY + 50_000}))
        assert [json.loads(line)["day"] for line in stored(admin, "days", 2)] == [20_000 * DAY, 20_001 * DAY]


class UserSubjects:
    """Stored users may subscribe to one subject each, and so create the queue of that name."""

    async def write(self, site):
        for place in PLACES:
            site.start()("user", "add", place, "--read", "*", "--write", "*", "--subscribe", place, input="password")

    async def check(self, site):
        server = site.start().server
        for place in PLACES:
            owner = Admin(server, place, "password")
            assert "--subscribe" in owner.run("station", "add", "other", "--queue")[2]
            owner("station", "add", place, "--queue")


class OlderCopy:
    """A node with the only replica of a station runs on an older copy of its disk. The newest store is kept too."""

    async def write(self, site):
        ports = [free_port() for _ in range(3)]
        admins = start_nodes(site, ports, 0, 1, 2)
        until(lambda: admins[0].run("station", "add", "orders", "--replicas", 1, "--retention", "forever")[0] == 0,
              "a station", pause=0.1)
        admins[0].produce("orders", ["kept"])
        site.notes["holder"] = number = int(admins[0].info("orders$1")["cluster"]["leader"][1:])
        save_store(site, admins[number])

        (holder,) = start_nodes(site, ports, number)
        holder.produce("orders", ["newer"])
        assert holder.server.stop() == 0
        shutil.copytree(holder.server.store, site.folder / "newest/store")
        put_store_back(site, holder)
        self.assert_read_only(Admin(holder.server.start(), "root", "p"))

    def assert_read_only(self, holder):
        until(lambda: "older copy" in (trouble(holder.server) or ""), "the finding", pause=0.1)
        assert holder.run("produce", "orders", "refused")[0] == 1

    async def check(self, site):
        ports, number = [free_port() for _ in range(3)], site.notes["holder"]
        others = start_nodes(site, ports, *({0, 1, 2} - {number}), waits=False)
        (holder,) = start_nodes(site, ports, number, waits=False)
        self.assert_read_only(holder)

        site.discard(holder)
        shutil.move(site.folder / "newest", holder.server.directory)
        start_nodes(site, ports, number)
        others[0].produce("orders", ["new"])
        assert stored(others[0], "orders", 3) == ["kept", "newer", "new"]


KINDS = {"named-jobs": NamedJobs(), "large-group": LargeGroup(), "earlier-filters": EarlierFilters(),
         "fired-ids": FiredIds()}
LEVEL_9_SAMPLES = {
    **{name + suffix: where(kind) for name, kind in KINDS.items()
       for suffix, where in (("", InStore), ("-backup", InBackup), ("-region", InRegion))},
    "settings": Settings(), "days-in-expressions": DaysInExpressions(), "user-subjects": UserSubjects(),
    "older-copy": OlderCopy()}
