# SPDX-License-Identifier: Apache-2.0
"""A tombstone goes when it is older than the current age, and every reader has passed it."""
import json

import pytest

from remedies.printed import Operator
from remedies.remedy_sites import SINGLE
from support.cli_run import bad, good, lines, thebes
from support.harness import eventually, until
from support.memory_group import limited_server
from support.pipeline import Pipeline
from support.region_sites import Region
from support.replicas import Nodes, lead_at
from support.shifted_clock import Clock

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
DAY, LIMIT_BYTES = 86400, 128 * 2**20


class Site:
    """Commands and requests for the station `carts`."""

    def __init__(self, run):
        self.run = run

    @classmethod
    def of(cls, server):
        return cls(lambda *words, **how: thebes(*words, "--server", server.url(), **how))

    def __call__(self, *words):
        return good(self.run(*words))

    def api(self, subject, body=None):
        answer = json.loads(self("request", f"$JS.API.{subject}", json.dumps(body or {}), "--raw"))
        assert "error" not in answer, answer
        return answer

    def add(self, *options, age="1s", name="carts"):
        self("station", "add", name, "--retention", "key", "--tombstone-age", age, *options)

    def write(self, station="carts", **values):
        for key, value in values.items():
            self("produce", station, value, "--key", key)

    def count(self, stream="carts$1"):
        return self.api(f"STREAM.INFO.{stream}")["state"]["messages"]

    def reaches(self, count, stream="carts$1"):
        until(lambda: self.count(stream) == count, f"{count} messages in {stream}")

    def outlasts_the_age(self):
        """Returns when a later tombstone without readers has gone."""
        self.add(name="witness")
        self.write("witness", a="")
        self.reaches(0, "witness$1")
        self("station", "rm", "witness", "-y")


@pytest.fixture
def server(make_server):
    return make_server(jetstream=True)


@pytest.fixture
def site(server):
    return Site.of(server)


def test_a_lower_age_removes_the_stored_tombstones(site):
    site("station", "add", "carts", "--retention", "key")
    assert "tombstone_age: 7d" in site("export").replace('"', "")
    site.write(a="1", b="", c="3", d="")
    site.outlasts_the_age()
    code, _, question = site.run("station", "set", "carts", "--tombstone-age", "1s")
    assert code and "keeps tombstones only for 1s" in question and "removes no stored message" not in question
    site("station", "set", "carts", "--tombstone-age", "1s", "-y")
    site.reaches(2)
    assert site("consume", "carts", "--from", "first") == "1\n3\n"


@pytest.mark.release
def test_a_higher_age_keeps_them_and_a_clock_that_was_ahead_delays_nothing(make_server, tmp_path):
    clock = Clock(tmp_path / "clock")
    server = make_server(jetstream=True, env=clock.env)
    site = Site.of(server)
    site.add(age="1d")
    site.write(a="", b="2")
    site("station", "set", "carts", "--tombstone-age", "30d")
    server.stop()
    clock.shift(29 * DAY)
    server.start()
    site.outlasts_the_age()
    assert site.count() == 2

    clock.shift(31 * DAY)
    site.write(c="")
    site.reaches(2)
    clock.shift(0)
    site("station", "set", "carts", "--tombstone-age", "1s", "-y")
    site.reaches(1)


def test_a_stopped_group_or_flow_keeps_them_and_a_filter_that_excludes_them_does_not(server, site):
    site.add("--group", "cache")
    site.add(name="copy", age="1h")
    site("flow", "add", "f", "--from", "carts", "--to", "copy")
    others = {"durable_name": "others", "ack_policy": "explicit", "filter_subject": "carts$1.key.other"}
    site.api("CONSUMER.CREATE.carts$1.others", {"stream_name": "carts$1", "config": others})
    site.write(a="1")
    site.reaches(1, "copy$1")
    site("flow", "pause", "f")
    site.write(a="")
    server.again()
    site.outlasts_the_age()
    assert site("consume", "carts", "--group", "cache") == "\n"

    site.outlasts_the_age()
    assert site.count() == 1
    site("flow", "resume", "f")
    site.reaches(0)
    assert site("query", "copy", "--select", "n = count(*)", "--csv").split() == ["n", "0"]


def test_a_dead_letter_keeps_its_tombstone_and_no_later_one(site):
    site.add("--group", "cache")
    site.write(a="")
    [message] = lines(site.run("consume", "carts", "--group", "cache", "--no-ack", "--json"))
    site("group", "give-up", "carts", "cache", message["seq"])
    site.write(b="")
    assert site("consume", "carts", "--group", "cache") == "\n"
    site.reaches(1)

    site("dlq", "resend", "carts", "--all")
    [resent] = lines(site.run("consume", "carts", "--group", "cache", "--json"))
    assert resent["seq"] == message["seq"]
    site.reaches(0)


@pytest.mark.parametrize("origin", [{"mirror": {"name": "carts$1"}}, {"sources": [{"name": "carts$1"}]}])
def test_a_copy_that_is_behind_keeps_them_and_its_own_expire(server, site, origin):
    site.add()
    copy = {"name": "copy", "max_msgs_per_subject": 1, "allow_msg_ttl": True, **origin}
    site.api("STREAM.CREATE.copy", copy | {"max_msg_size": 200})
    site.write(a="1", large="x" * 300)
    site.reaches(1, "copy")
    site.write(a="")
    server.again()
    site.outlasts_the_age()
    assert site.count() == 2

    site.api("STREAM.UPDATE.copy", copy)
    site.reaches(1)
    left = {"carts$1.key.large": 1}
    until(lambda: site.api("STREAM.INFO.copy", {"subjects_filter": ">"})["state"].get("subjects") == left, "the expiry")
    site.api("STREAM.DELETE.copy")
    until(lambda: site.api("STREAM.INFO.carts$1")["state"]["consumer_count"] == 0, "the end of its consumer")


async def test_a_region_and_its_local_groups_keep_them_until_it_is_forgotten(make_server, connect):
    east, west = [await Region(make_server, connect, name).open() for name in ("east", "west")]
    origin, copy = Site(east.run), Site(west.run)
    origin.add()
    await west.follow(east)
    copy("group", "add", "carts", "reports")
    origin.write(a="1")
    await eventually(lambda: west.do("STREAM.INFO.carts$1"), lambda info: info["state"]["messages"], "the copied value")
    west.server.stop()
    origin.write(a="")
    east.server.again()
    origin.outlasts_the_age()
    assert origin.count() == 1

    west.server.start()
    last_seq = origin.api("STREAM.INFO.carts$1")["state"]["last_seq"]
    until(lambda: copy.api("STREAM.INFO.carts$1")["state"]["last_seq"] == last_seq, "the copied tombstone")
    origin.outlasts_the_age()
    assert copy("consume", "carts", "--group", "reports") == "\n"
    copy.reaches(0)

    west.server.stop()
    origin.write(b="")
    origin("region", "forget", "-y")
    origin.reaches(0)


async def test_a_new_leader_keeps_them_for_the_group_and_then_removes_them(make_server, connect):
    three = Nodes(make_server).start()
    nc, site = await connect(three[0]), Site.of(three[2])
    site.add("--replicas", "3", "--group", "cache")
    await lead_at(nc, "n0", "carts$1")
    site.write(a="", b="2")
    assert site("consume", "carts", "--group", "cache") == "\n2\n"
    site.write(c="")
    site.reaches(2)

    await lead_at(nc, "n1", "carts$1")
    site.outlasts_the_age()
    assert site("consume", "carts", "--group", "cache") == "\n"
    await lead_at(nc, "n2", "carts$1")
    site.reaches(1)


def test_an_old_dead_letter_of_a_flow_revives_a_deleted_key_only_if_confirmed(site):
    site.add()
    site("station", "add", "events")
    site("flow", "add", "f", "--from", "events", "--to", "carts", "--set", "payload.n = 1")
    site.write("events", a="no JSON")
    until(lambda: lines(site.run("dlq", "ls", "events", "--json")), "the dead letter")
    site.write(a="")
    site.reaches(0)
    site("station", "set", "carts", "--tombstone-age", "1h")
    site("flow", "set", "f", "--set", "")

    site("dlq", "resend", "events", "--all")
    until(lambda: "may have been deleted" in site("dlq", "show", "events", 1), "the refusal")
    assert site.count() == 0
    site("dlq", "resend", "events", 1, "--overwrite")
    site.reaches(1)


def test_an_old_rejected_message_revives_a_deleted_key_only_if_confirmed(site):
    site.add()
    good(site.run("schema", "add", "number", "-", "--type", "json", input='{"type": "integer"}'))
    site("schema", "attach", "number", "carts", "--mode", "dead-letter")
    bad(site.run("produce", "carts", "text", "--key", "a"), 1)
    site("schema", "detach", "carts")
    site.write(a="")
    site.reaches(0)
    bad(site.run("dlq", "resend", "carts", 1, "--to-station"), 1, "may have been deleted", "--overwrite")
    site("dlq", "resend", "carts", 1, "--to-station", "--overwrite")
    assert site.count() == 1


# ---- memory ----

def delete_new_keys(client, keys):
    """Writes and deletes each key, and returns the errors."""
    messages = [(b"carts$1.final", payload, b"Thebes-Key: %s" % key) for payload in (b"value", b"") for key in keys]
    return [answer for answer in client.ask_all(messages) if not answer or b'"error"' in answer]


@pytest.mark.release
@pytest.mark.costly
def test_the_doctor_suggests_a_lower_age_and_then_names_the_group(tmp_path):
    with limited_server(LIMIT_BYTES, tmp_path, config=SINGLE, jetstream=True) as server:
        site, client, operator = Site.of(server), Pipeline(server.port, seconds=120), Operator(tmp_path, server.url())
        site.add("--group", "cache", age="7d")
        batches = ([b"%01000d" % (first + n) for n in range(500)] for first in range(0, 10**6, 500))

        def advice():
            while not delete_new_keys(client, next(batches)):
                pass
            findings = (operator.doctor() or {}).get("findings", [])
            return "".join(each["remedy"] for each in findings if each["check"] == "stream_memory")

        assert "thebes station set carts --tombstone-age TIME" in until(advice, "the finding", 300)
        site("station", "set", "carts", "--tombstone-age", "1s", "-y")
        until(lambda: "until the group cache has acknowledged them" in advice(), "the name of the group", 300)
        site("group", "rm", "carts", "cache", "-y")
        until(lambda: site.count() <= 500 * 20, "the removal", 300)
        client.close()


@pytest.mark.release
@pytest.mark.bulk
def test_a_million_deleted_keys_fit_into_128_mib(tmp_path):
    with limited_server(LIMIT_BYTES, tmp_path, config=SINGLE, jetstream=True) as server:
        site, client = Site.of(server), Pipeline(server.port, seconds=120)
        site.add()
        for first in range(0, 10**6, 2000):
            assert not delete_new_keys(client, [b"%064d" % (first + n) for n in range(2000)])
        site.reaches(0)
        client.close()
