# SPDX-License-Identifier: Apache-2.0
"""A downstream service is down, so the jobs of one queue wait for their retry, each with a traceback. The queue beside it
is healthy. cluster_sim --large-groups 1 has the faults."""
import json
import urllib.request
from datetime import datetime, timedelta

import pytest

from support.cli_run import good, thebes
from support.harness import free_port, until
from support.retry_storm import TRACEBACK, QueueClient

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

HEALTHY_JOBS = 2000


class Site:
    def __init__(self, make_server, name):
        self.leaf = f"127.0.0.1:{free_port()}"
        self.server = make_server(jetstream=True, config=f"""server_name: {name}
            journal {{ slot_size: 4MB, slot_count: 4 }}
            memory_budget: 4GB
            http: "127.0.0.1:-1"
            outbound_allow: ["127.0.0.1"]
            leafnodes {{ listen: "{self.leaf}" }}""")
        self.server.start_seconds = 600

    def run(self, *words):
        return good(thebes(*words, "--server", self.server.url(), "--timeout", "10m", timeout=900))

    def client(self):
        return QueueClient(self.server.port)

    def counts(self, queue):
        jobs = json.loads(self.run("group", "info", queue, "workers", "--json"))["jobs"]
        return {state: count for state, count in jobs.items() if count}

    def retries(self, count):
        """Returns the attempts, the error and the due time of each retrying job, by its sequence."""
        lines = self.run("job", "ls", "mails", "--state", "retrying", "--json", "-n", count + 1).splitlines()
        jobs = map(json.loads, lines)
        return {j["seq"]: (j["deliveries"], j["last_error"], datetime.fromisoformat(j["due"])) for j in jobs}

    def is_up_to_date(self):
        return json.loads(self.run("region", "status", "--json"))["up_to_date"]

    def bytes_sent(self):
        with urllib.request.urlopen(f"{self.server.monitoring}/metrics", timeout=60) as page:
            lines = page.read().decode().splitlines()
        return next(float(line.split()[-1]) for line in lines if line.startswith("thebes_region_bytes_sent"))


def expect_same_retries(site, expected):
    found = site.retries(len(expected))
    assert found.keys() == expected.keys()
    for seq, (attempts, error, due) in expected.items():
        assert found[seq][:2] == (attempts, error) and abs(found[seq][2] - due) < timedelta(seconds=10), seq


def expect_healthy_jobs_run(site, retrying_count):
    for queue in ("payments", "mails"):
        site.client().run(queue, HEALTHY_JOBS)
    assert site.counts("payments") == {} and site.counts("mails") == {"retrying": retrying_count}


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("count", [pytest.param(36000, marks=pytest.mark.costly),
                                   pytest.param(1000000, marks=pytest.mark.bulk)])
def test_retries_survive_a_restart_a_backup_and_a_planned_switch(make_server, tmp_path, count):
    east, west = Site(make_server, "east"), Site(make_server, "west")
    for queue in ("mails", "payments"):
        east.run("station", "add", queue, "--queue", "--retry-delay", "24h")
    west.run("region", "follow", f"nats-leaf://{east.leaf}")

    east.client().fail("mails", count)
    expected = east.retries(count)
    assert len(expected) == count and expected[count][:2] == (1, f"{TRACEBACK.decode()}{count}")
    expect_healthy_jobs_run(east, count)

    east.server.again()
    expect_same_retries(east, expected)
    expect_healthy_jobs_run(east, count)

    east.run("backup", tmp_path / "backup")
    assert (tmp_path / "backup/backups/00000001").read_bytes().startswith(b"thebes-backup 4 ")
    restored = Site(make_server, "restored")
    restored.run("restore", tmp_path / "backup")
    expect_same_retries(restored, expected)
    expect_healthy_jobs_run(restored, count)
    restored.server.kill()

    until(west.is_up_to_date, "a complete copy", seconds=600, pause=0.2)
    assert "nothing is missing" in west.run("region", "promote", "--planned")
    expect_same_retries(west, expected)
    expect_healthy_jobs_run(west, count)


def test_a_job_beside_waiting_retries_sends_few_bytes_also_after_a_restart(make_server):
    east, west = Site(make_server, "east"), Site(make_server, "west")
    east.run("station", "add", "mails", "--queue", "--keep-finished", "0s", "--retry-delay", "24h")
    west.run("region", "follow", f"nats-leaf://{east.leaf}")
    east.client().fail("mails", 5000)
    expected = east.retries(5000)

    def finish_a_job():
        east.client().run("mails", 1)
        last_seq = east.client().request("$JS.API.STREAM.INFO.mails$1")["state"]["last_seq"]
        until(lambda: west.client().request("$JS.API.CONSUMER.INFO.mails$1.workers")["delivered"]["stream_seq"] ==
              last_seq and west.is_up_to_date(), "the job in the copy", pause=0.05)

    until(west.is_up_to_date, "a copy", pause=0.05)
    finish_a_job()
    sent = east.bytes_sent()
    finish_a_job()
    assert east.bytes_sent() - sent < 100_000  # the group has 2.5 MB; each idle second sends a chunk too

    assert east.server.stop() == 0
    east.server.start()
    finish_a_job()
    assert east.bytes_sent() < 1_000_000  # the copy's digests match

    assert "nothing is missing" in west.run("region", "promote", "--planned")
    assert west.server.stop() == 0
    west.server.start()
    expect_same_retries(west, expected)
