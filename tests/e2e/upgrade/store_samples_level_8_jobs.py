# SPDX-License-Identifier: Apache-2.0
"""Samples of format level 8: the state of jobs and their groups, also in a backup and in a region. store_samples.py has the rules for samples."""
import json
import time

from store_samples_level_8 import DAY, PLACES, advance_clock, follow, start_region
from store_site import connected, stored, take
from support.harness import free_port, until


def add_queues(admin, *options):
    """Creates a queue for each place. A checkpoint follows each new stream, so both must exist before the journal gets its records."""
    for place in PLACES:
        admin("station", "add", place, "--queue", "--ack-wait", "1d", *options)


def work(admin, station, count, group="workers"):
    return admin("consume", station, "--group", group, "--follow", "--count", count).split()


def dead_letters(admin, station):
    return admin.api(f"DLS.LIST.{station}$1")["dead_letters"]


async def fail_next(admin, station, reason):
    """Naks the next job. The nak is logged with the group's next ack at the latest."""
    async with connected(admin) as nc:
        (job,) = await (await nc.jetstream(timeout=30).pull_subscribe_bind("workers", f"{station}$1")).fetch(1, timeout=30)
        await nc.request(job.reply, b"-NAK", headers={"Thebes-Reason": reason}, timeout=30)


def assert_first_job_failed(admin, station, reason):
    assert reason in admin("job", "ls", station, "--state", "retrying", "--json")
    admin("group", "give-up", station, "workers", 1)
    (letter,) = until(lambda: dead_letters(admin, station), "the dead letter", pause=0.1)
    assert letter["reason"].endswith(reason)


class GroupDefaults:
    """A station has the retries for groups that do not exist yet."""

    async def write(self, site):
        admin = site.start()
        admin("station", "add", "jobs", "--retention", "forever", "--default-max-deliveries", 2, "--default-retry-delay", "1d")
        admin.produce("jobs", ["fails", "next"])

    async def check(self, site):
        admin = site.start()
        admin("group", "add", "jobs", "workers")
        await fail_next(admin, "jobs", "first")
        assert work(admin, "jobs", 1) == ["next"]
        advance_clock(site, 2 * DAY)
        await fail_next(admin := site.start(), "jobs", "second")
        assert [letter["seq"] for letter in until(lambda: dead_letters(admin, "jobs"), "the dead letter", pause=0.1)] == [1]


class LastErrors:
    """A job waits for its retry, with an error that fills several rows."""
    REASON = "the mail server has refused the address of the recipient three times"

    async def write(self, site):
        add_queues(site.start(), "--retry-delay", "1d")
        for place in PLACES:
            admin = site.start()
            admin.produce(place, ["fails", "done"])
            await fail_next(admin, place, self.REASON)
            assert work(admin, place, 1) == ["done"]

    async def check(self, site):
        admin = site.start()
        for place in PLACES:
            assert_first_job_failed(admin, place, self.REASON)


class DelayedNaks:
    """Two groups run a job for the third time. It counts as failing only in the group whose naks had no delay."""
    NAKS = {"delayed": b'-NAK {"delay": 1000000}', "plain": b"-NAK"}

    async def write(self, site):
        add_queues(site.start(), "--group", "delayed,plain", "--default-retry-delay", "", "--retry-delay", "")
        for place in PLACES:
            admin = site.start()
            admin("produce", place, "fails")
            async with connected(admin) as nc:
                for group, nak in self.NAKS.items():
                    for _ in range(2):
                        await take(nc, f"{place}$1", group, nak)
                    await (await nc.jetstream(timeout=30).pull_subscribe_bind(group, f"{place}$1")).fetch(1, timeout=30)
            admin("produce", place, "done")
            for group in self.NAKS:
                assert work(admin, place, 1, group) == ["done"]  # the delivery is logged with this ack

    async def check(self, site):
        admin = site.start()
        for place in PLACES:
            assert [group for group in self.NAKS if "failing_message" in admin("group", "info", place, group, "--json")] == ["plain"]


class DiscardedLetters:
    """The limit has discarded a dead letter, and the doctor reports when."""

    def times(self, admin):
        findings = json.loads(admin.run("doctor", "--json")[1])["findings"]
        return sorted(finding["details"]["last_discarded"] for finding in findings if finding["check"] == "dead_letters_discarded")

    async def write(self, site):
        admin = site.start()
        for place in PLACES:
            admin("station", "add", place, "--retention", "ack", "--group", "workers", "--dls-max-count", 1, "--dls-full", "discard")
        for count, place in enumerate(PLACES, 1):
            admin = site.start()
            admin.produce(place, [1, 2])
            async with connected(admin) as nc:
                for _ in range(2):
                    await take(nc, f"{place}$1", "workers", b"+TERM")
            until(lambda: len(self.times(admin)) == count, "the finding", pause=0.1)
        site.notes["times"] = self.times(admin)

    async def check(self, site):
        for _ in range(2):  # only the mark of the policy takes the time from the journal into the next checkpoint
            admin = site.start()
            assert [letter["seq"] for place in PLACES for letter in dead_letters(admin, place)] == [2, 2]
            assert self.times(admin) == site.notes["times"]


class BusyKeys:
    """A group has a rate, and runs one job of each key. The second job of a busy key waits, and a later job is finished."""

    async def write(self, site):
        add_queues(site.start(), "--per-key", 1, "--rate", "10/s")
        for place in PLACES:
            admin = site.start()
            for payload, key in ("running", "a"), ("waiting", "a"), ("done", "b"):
                admin("produce", place, payload, "--key", key)
            async with connected(admin) as nc:
                assert [await take(nc, f"{place}$1", "workers", answer) for answer in (b"+WPI", b"+ACK")] == [b"running", b"done"]

    async def check(self, site):
        admin = site.start()
        for place in PLACES:
            admin.produce(place, [1, 2, 3])
            started = time.monotonic()
            assert work(admin, place, 3) == ["1", "2", "3"]
            assert time.monotonic() - started > 0.15
            admin("group", "give-up", place, "workers", 1)
            assert work(admin, place, 1) == ["waiting"]


class ChangedFilters:
    """An earlier filter of the workers has skipped the job 1. Their present filter covers only the job 3, which they have finished.

    The job 2 is known to be finished too. A store of level 8 lacks the earlier filter, but its replay finds it."""

    async def write(self, site):
        add_queues(site.start(), "--group", "workers,idle")
        for place in PLACES:
            admin = site.start()
            admin("group", "set", place, "workers", "--where", "payload > 1", "-y")
            admin.produce(place, [1, 2])
            assert work(admin, place, 1) == ["2"]
            admin("group", "set", place, "workers", "--where", "")
            admin.produce(place, [3])
            assert work(admin, place, 1) == ["3"]

    async def check(self, site):
        admin = site.start()
        for place in PLACES:
            admin("group", "rm", place, "idle", "-y")
            until(lambda: admin.info(f"{place}$1")["state"]["messages"] <= 1, "the removal of finished jobs", pause=0.1)
            admin("group", "add", place, "rest")
            assert work(admin, place, 1, "rest") == ["1"]


class FiredJobs:
    """A yearly job with a zone and a header has fired twice, so its origin has a position in a checkpoint and in the journal."""
    START, YEAR = 1_780_000_000, 365 * DAY  # in May 2026, far from a firing

    async def write(self, site):
        site.clock.shift(self.START - int(time.time()))
        admin = site.start()
        admin("station", "add", "jobs", "--retention", "forever")
        admin("schedule", "add", "jobs", "report", "yearly", "--cron", "0 12 1 1 *", "--time-zone", "Asia/Tokyo", "--header", "Team:sales")
        for count in 1, 2:
            assert admin.server.stop() == 0
            admin = self.fire(site, count)

    def fire(self, site, count):
        site.clock.shift(self.START + count * self.YEAR - int(time.time()))
        admin = site.start()
        stored(admin, "jobs", count)
        until(lambda: f"{2027 + count}-01-01" in admin("schedule", "ls", "jobs", "--json"), "the next time", pause=0.1)
        return admin

    async def check(self, site):
        headers = [json.loads(line)["headers"] for line in self.fire(site, 3)("consume", "jobs", "--from", 1, "--json").splitlines()]
        assert [(h["Thebes-Scheduled-For"], h["Team"]) for h in headers] == [(f"{year}-01-01T03:00:00Z", "sales") for year in (2027, 2028, 2029)]


def add_mixed_station(admin, name):
    admin("station", "add", name, "--by-name", "--priorities", "--retention", "forever", "--dedup", "1d", "--group", "workers", "--retry-delay", "100d")


async def add_mixed_jobs(admin, station):
    """Leaves a failed job, a waiting one, a finished one ahead of it, one for the caller to cancel, and a recurring one."""
    admin("produce", station, "fails")
    await fail_next(admin, station, "no route")
    admin("produce", station, "waiting", "--priority", 5)
    admin("produce", station, "done", "--priority", 1)
    assert work(admin, station, 1) == ["done"]
    admin("produce", station, "cancelled", "--id", "freed")
    admin("schedule", "add", station, "report", "recurring", "--cron", "@every 1440h")


def check_mixed_jobs(site, admin, *stations):
    for station in stations:
        admin("request", station, "again", "--header", "Nats-Msg-Id:freed")
        assert work(admin, station, 2) == ["again", "waiting"]
    advance_clock(site, 99 * DAY)
    admin = site.start(may_connect=False)
    for station in stations:
        assert work(admin, station, 1) == ["recurring"]  # a retry that is due would come first
        assert_first_job_failed(admin, station, "no route")


class BackupJobs:
    """A backup has the jobs of add_mixed_jobs."""

    async def write(self, site):
        admin = site.start()
        add_mixed_station(admin, "jobs")
        await add_mixed_jobs(admin, "jobs")
        admin("cancel", "jobs", "--id", "freed")
        (site.folder / "backups").mkdir()
        admin("backup", site.folder / "backups/store")
        site.discard(admin)

    async def check(self, site):
        admin = site.start()
        admin("restore", site.folder / "backups/store")
        check_mixed_jobs(site, admin, "jobs")


class RegionJobs:
    """The copy of a lost region has the jobs of add_mixed_jobs."""

    async def write(self, site):
        port = free_port()
        east = start_region(site, "east", port)
        for place in PLACES:
            add_mixed_station(east, place)
        follow(site.start(), port)
        for place in PLACES:
            west = site.start()
            await add_mixed_jobs(east, place)
            until(lambda: self.state(west, place) == self.state(east, place), "the copy of the jobs", pause=0.1)
            east("cancel", place, "--id", "freed")
            until(lambda: self.state(west, place) == self.state(east, place), "the copy of the cancellation", pause=0.1)
        site.discard(east)

    def state(self, admin, station):
        stream, group = admin.info(f"{station}$1")["state"], admin.api(f"CONSUMER.INFO.{station}$1.workers")
        return stream["last_seq"], stream["messages"], group.get("delivered", {}).get("stream_seq"), group.get("num_ack_pending")

    async def check(self, site):
        admin = site.start(may_connect=False)
        admin("region", "promote", "--force")
        check_mixed_jobs(site, admin, *PLACES)


LEVEL_8_JOB_SAMPLES = {"group-defaults": GroupDefaults(), "last-errors": LastErrors(), "delayed-naks": DelayedNaks(), "discarded-letters": DiscardedLetters(),
                       "busy-keys": BusyKeys(), "changed-filters": ChangedFilters(), "fired-jobs": FiredJobs(), "backup-jobs": BackupJobs(),
                       "region-jobs": RegionJobs()}
