# SPDX-License-Identifier: Apache-2.0
"""`thebes restore` stops before it restores data that the server would remove at once."""
import json

import pytest

from support.cli_run import good, thebes
from support.harness import until
from support.shifted_clock import Clock

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
DAY = 86400


class Site:
    """A server whose clock the test sets. The command keeps the real time."""

    def __init__(self, make_server, clock_path, seconds):
        self.clock = Clock(clock_path, seconds)
        self.server = make_server(jetstream=True, env=self.clock.env)

    def run(self, *words, **how):
        return thebes(*words, "--server", self.server.url(), **how)

    def __call__(self, *words, **how):
        return good(self.run(*words, **how))

    def api(self, subject):
        return json.loads(self("request", f"$JS.API.{subject}", "", "--raw"))

    def state(self, stream):
        return self.api(f"STREAM.INFO.{stream}")["state"]


@pytest.fixture
def old(make_server, tmp_path):
    return Site(make_server, tmp_path / "old-clock", 0)


@pytest.fixture
def new(make_server, tmp_path):
    return Site(make_server, tmp_path / "new-clock", 2 * DAY)


def test_expired_messages_are_counted_and_need_a_decision(old, new, tmp_path):
    place = tmp_path / "backup"
    old("station", "add", "orders", "--max-age", "36h", "--partitions", 2, "--group", "billing")
    old("station", "add", "young", "--max-age", "3d")
    old("produce", "orders", input="1\n2\n3\n")
    old("produce", "young", "1")
    old.clock.shift(DAY)
    old("produce", "orders", input="4\n5\n")
    old("produce", "orders", "later", "--delay", "30d")
    old("backup", place)

    for more in [], ["--station", "orders"], ["--max-age", "40h"]:
        code, _, err = new.run("restore", place, *more)
        assert code == 2 and "3 messages (--max-age)" in err and "--max-age 4d" in err and "young" not in err, err
    assert not new.api("STREAM.NAMES")["streams"]

    new("restore", place, "--max-age", "4d")
    assert sorted(new("consume", "orders", "--group", "billing").split()) == list("12345")
    assert new.api("STREAM.INFO.young$1")["config"]["max_age"] == 3 * DAY * 10**9
    assert "2 there already" in new("restore", place)

    new("station", "rm", "orders", "-y")
    [expired] = json.loads(new("restore", place, "-y", "--json"))["expired"]
    assert (expired["name"], expired["messages"]) == ("orders", 3)
    until(lambda: sum(new.state(f"orders${n}")["messages"] for n in (1, 2)) == 2, "the expiry")


def test_dead_letters_and_finished_jobs_are_counted_and_kept(old, new, tmp_path):
    place = tmp_path / "backup"
    old("queue", "add", "jobs", "--max-deliveries", 1, "--dls-max-age", "1d", "--keep-finished", "1d")
    old("produce", "jobs", input="good\ngood\nbad\n")
    old.run("consume", "jobs", "--group", "workers", "-n", 3, "--exec", "grep -q good")
    until(lambda: old.state("jobs$1").get("num_dead_letters") == 1, "the dead letter")
    old("backup", place)

    code, _, err = new.run("restore", place)
    assert code == 2 and ": 1 dead letter (--dls-max-age), 2 finished jobs (--keep-finished)" in err, err
    for name, more in ("copy", ["--as", "copy"]), ("jobs", ["--max-age", "0s"]):
        assert json.loads(new("restore", place, "--json", *more))["expired"] == []
        assert new.state(f"{name}$1")["num_dead_letters"] == 1
        assert new("job", "ls", name, "--state", "completed").count("completed") == 2


def test_keys_and_messages_with_a_time_to_live_are_counted(old, new, tmp_path):
    place = tmp_path / "backup"
    old("kv", "add", "sessions", "--ttl", "1d")
    old("kv", "put", "sessions", "ann", "1")
    config = {"name": "S", "subjects": ["s"], "allow_msg_ttl": True, "max_age": DAY * 10**9}
    old("request", "$JS.API.STREAM.CREATE.S", json.dumps(config))
    for ttl in "1h", "never", "100h":
        old("request", "s", ttl, "--header", f"Nats-TTL:{ttl}")
    old("backup", place)

    code, _, err = new.run("restore", place)
    assert code == 2 and "KV_sessions has expired data" in err and "--as" in err, err
    assert ": 1 message (--max-age), 1 message (Nats-TTL)" in err
    new("restore", place, "--station", "S", "--as", "COPY")
    assert new.state("COPY")["messages"] == 3
