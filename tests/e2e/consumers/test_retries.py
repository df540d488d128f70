# SPDX-License-Identifier: Apache-2.0
"""Retry delays, last errors, and a station's defaults for new groups. tests/unit/storage/consumer/test_retries.c has the timing."""
import json

import pytest
from nats.js.api import ConsumerConfig

from support.cli_run import bad, good, lines, thebes
from support.harness import eventually, nth_seq, until
from support.replicas import Nodes, all_current, lead_at, request
from support.web_client import WEB, Web

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
SECOND, HOUR = 10**9, 3600 * 10**9
BACKOFF = [seconds * SECOND for seconds in (3, 10, 30, 60, 180, 600, 1200, 2400, 3600)]
GROUP = "stations/jobs/groups/workers"
DEFAULTS = ("--default-max-deliveries", 10, "--default-retry-delay", "1s,1h")


def command_of(server):
    return lambda *words, **how: thebes(*words, "-s", server.url(), "--timeout", "30s", **how)


def reasons(run):
    return [letter.get("reason") for letter in lines(run("dls", "ls", "jobs", "-j"))]


def retries_of(run, group):
    (info,) = lines(run("group", "info", "jobs", group, "-j"))
    return info["max_deliveries"], info.get("retry_delay")


def test_groups_that_thebes_creates_back_off_and_give_up_only_into_a_dlq(make_server):
    server = make_server(*WEB, jetstream=True)
    run, web = command_of(server), Web(server)
    good(run("station", "add", "jobs", "--partitions", 2, "--group", "first"))
    good(run("group", "add", "jobs", "added"))
    good(run("consume", "jobs", "--group", "consumed"))
    assert web.post("stations/jobs/groups", json={"name": "posted"}).status == 201
    assert web.post("stations/jobs/groups/polled/consume", json={"wait": "0s"}).status == 200
    good(run("apply", "-f", "-", input="stations: {jobs: {partitions: 2, groups: {applied: {}, "
                                       "bare: {max_deliveries: 0, retry_delay: []}}}}"))
    for group in "first", "added", "consumed", "posted", "polled", "applied":
        assert retries_of(run, group) == (10, BACKOFF), group

    good(run("group", "add", "jobs", "bare"))
    good(run("apply", "-f", "-", input="stations: {jobs: {partitions: 2, groups: {bare: {}}}}"))
    assert retries_of(run, "bare") == (0, None)
    good(run("group", "add", "jobs", "ordered", "--ordered-by", "key"))
    assert retries_of(run, "ordered") == (0, BACKOFF)

    good(run("station", "set", "jobs", "--dead-letters", "off", "-y"))
    good(run("group", "add", "jobs", "endless"))
    assert retries_of(run, "endless") == (0, BACKOFF)
    good(run("station", "set", "jobs", "--default-max-deliveries", 3))
    good(run("group", "add", "jobs", "limited"))
    assert retries_of(run, "limited") == (3, BACKOFF)


async def test_the_consumer_of_a_nats_client_gets_no_retry_policy(server, connect):
    run, js = command_of(server), (await connect(server)).jetstream(timeout=30)
    good(run("station", "add", "jobs", "--group", "ours"))
    for name in "ours", "theirs":
        await js.add_consumer("jobs$1", ConsumerConfig(durable_name=name))
    assert [retries_of(run, name) for name in ("ours", "theirs")] == [(10, BACKOFF), (0, None)]


def test_a_consumer_that_cannot_start_its_command_uses_up_no_attempt(server):
    run = command_of(server)
    good(run("station", "add", "jobs", "--group", "workers", "--max-deliveries", 1, "--retry-delay", "1h"))
    good(run("produce", "jobs", input="a\nb\n"))
    for _ in range(2):
        bad(run("consume", "jobs", "--group", "workers", "--exec", "exit 127"), 1, "cannot find or execute")
    assert good(run("consume", "jobs", "--group", "workers", "--follow", "-n", 2)).split() == ["a", "b"]


def test_a_nak_waits_for_the_delay_and_its_reason_reaches_the_dead_letter(make_server):
    server = make_server(*WEB, jetstream=True)
    run, web = command_of(server), Web(server)
    good(run("station", "add", "jobs", "--retention", "ack"))
    good(run("group", "add", "jobs", "workers", "--retry-delay", "1h", "--max-deliveries", 3))
    assert "retry delay            1h" in good(run("group", "info", "jobs", "workers"))
    good(run("produce", "jobs", "mail"))

    def take(wait="30s"):
        return [message["handle"] for message in web.post(f"{GROUP}/consume", json={"wait": wait}).json["messages"]]
    handles = take()
    assert "warning" not in web.post(f"{GROUP}/nak", json={"handles": handles, "reason": "no route\nto " + "ü" * 1000}).json
    assert take("50ms") == []
    assert 'delay is 30 nanoseconds, which is less than a millisecond: for seconds, write "30s"' == web.post(
        f"{GROUP}/nak", json={"handles": handles, "delay": 30}).json["warning"]
    web.post(f"{GROUP}/nak", json={"handles": take(), "delay": 0})
    web.post(f"{GROUP}/nak", json={"handles": take()})
    (reason,) = until(lambda: reasons(run), "the dead letter")
    assert reason.startswith("no route\nto üü") and "ü…ü" in reason and len(reason.encode()) <= 512

    assert "wait is 5 nanoseconds" in web.post(f"{GROUP}/consume", json={"wait": 5}).json["warning"]
    assert "for is 60 nanoseconds" in web.post(f"{GROUP}/pause", json={"for": 60}).json["warning"]
    assert "counts nanoseconds" in web.patch(GROUP, json={"retry_delay": [10, 60]}).message
    bad(run("group", "set", "jobs", "workers", "--retry-delay", "10"), 2, "--retry-delay", "10s,1m,10m")
    good(run("group", "set", "jobs", "workers", "--retry-delay", ""))
    assert retries_of(run, "workers") == (3, None)


def test_the_end_of_a_commands_errors_is_its_reason(run):
    good(run("station", "add", "jobs"))
    good(run("group", "add", "jobs", "workers", "--retry-delay", "1h", "--max-deliveries", 2))
    good(run("produce", "jobs", "mail"))
    code, _, errors = run("consume", "jobs", "--group", "workers", "--exec", "exit 1")
    assert code == 1 and "after the retry delay of the group" in errors
    good(run("group", "add", "jobs", "once", "--max-deliveries", 1))
    code, _, errors = run("consume", "jobs", "--group", "once", "--exec", r"seq 50000 >&2; printf 'no \377 route\n' >&2; exit 3", errors="replace")
    assert code == 1 and errors.startswith("1\n2\n") and "\n50000\n" in errors
    (reason,) = until(lambda: reasons(run), "the dead letter")
    assert reason.startswith("exit code 3: ") and " 49999 50000 no " in reason and reason.endswith(" route")


async def test_new_groups_get_the_defaults_of_their_station_unless_they_name_their_own(make_server, connect):
    server = make_server(jetstream=True)
    run, nc = command_of(server), await connect(server)
    good(run("station", "add", "jobs", "--group", "first", *DEFAULTS))
    good(run("group", "add", "jobs", "endless", "--max-deliveries", 0, "--retry-delay", ""))
    good(run("group", "add", "jobs", "own", "--retry-delay", "5s"))
    good(run("group", "add", "jobs", "nats", "--backoff", "5s"))

    async def declare():
        await nc.jetstream(timeout=30).add_consumer("jobs$1", ConsumerConfig(durable_name="python"))
        config = {"durable_name": "strict", "ack_policy": "explicit", "max_deliver": -1, "metadata": {}}
        assert "error" not in await request(nc, "CONSUMER.CREATE.jobs$1.strict", {"stream_name": "jobs$1", "action": "create", "config": config})
    await declare()
    good(run("group", "set", "jobs", "strict", "--max-deliveries", 20, "--retry-delay", "1s"))
    good(run("station", "set", "jobs", "--default-max-deliveries", 7))
    await declare()
    good(run("station", "add", "jobs", "--partitions", 2))
    expected = {"first": (10, [SECOND, HOUR]), "endless": (0, None), "own": (10, [5 * SECOND]), "nats": (10, None),
                "python": (10, [SECOND, HOUR]), "strict": (20, [SECOND])}
    assert {name: retries_of(run, name) for name in expected} == expected
    for name in expected:
        first, second = [(await request(nc, f"CONSUMER.INFO.jobs${number}.{name}"))["config"] for number in (1, 2)]
        assert first == second

    export = good(run("export"))
    good(run("station", "rm", "jobs", "-y"))
    good(run("apply", "-f", "-", input=export))
    assert good(run("export")) == export and retries_of(run, "endless") == (0, None)


def test_a_file_gives_its_groups_the_defaults_once(run):
    station = {"default_max_deliveries": 4, "default_retry_delay": ["1s"], "dls_max_age": "0s", "dls_full": "hold", "groups": {"workers": {}}}
    file = json.dumps({"stations": {"jobs": station}})
    good(run("apply", "-f", "-", input=file))
    assert retries_of(run, "workers") == (4, [SECOND])
    assert lines(run("apply", "-f", "-", "-j", input=file))[0]["changes"] == []
    assert "kept for     ever" in good(run("dls", "info", "jobs"))
    bad(run("station", "set", "jobs", "--dead-letters", "all", "--dls-full", "hold"), 1, "cannot be held")

    station = {"default_max_deliveries": 0, "default_retry_delay": [], "groups": {"workers": {}}}
    good(run("apply", "-f", "-", input=json.dumps({"stations": {"jobs": station}})))
    assert retries_of(run, "workers") == (4, [SECOND])
    station["groups"]["workers"] = {"max_deliveries": 0, "retry_delay": []}
    good(run("apply", "-f", "-", input=json.dumps({"stations": {"jobs": station}})))
    assert retries_of(run, "workers") == (0, None)


async def fail_first(nc):
    """Naks the first of two jobs, and acknowledges the second."""
    first, second = await fetch(nc, 2)
    await nc.request(first.reply, b"-NAK", headers={"Thebes-Reason": "no route"}, timeout=30)
    await second.ack_sync(30)


async def fetch(nc, count):
    pull = await nc.jetstream(timeout=30).pull_subscribe_bind("workers", "jobs$1")
    return [(await pull.fetch(1, timeout=30))[0] for _ in range(count)]


async def expect_waiting_retry(run, nc):
    """The first job must neither be due, nor count as running."""
    good(run("group", "set", "jobs", "workers", "--retry-delay", "0s"))
    good(run("produce", "jobs", "third"))
    (third,) = await fetch(nc, 1)
    assert third.data == b"third"
    assert (await request(nc, "CONSUMER.INFO.jobs$1.workers"))["thebes_occupied"] == 1
    good(run("group", "give-up", "jobs", "workers", nth_seq(1)))
    assert reasons(run) == ["given up by a user; last error: no route"]


def add_jobs(run, *options):
    good(run("station", "add", "jobs", "--retention", "ack", *options))
    good(run("group", "add", "jobs", "workers", "--ack-wait", "1h", "--retry-delay", "1h"))
    good(run("produce", "jobs", input="first\nsecond\n"))


async def test_a_retry_and_its_reason_pass_another_node_and_outlive_the_leader(make_server, connect):
    nodes = Nodes(make_server).start()
    run, nc = command_of(nodes[0]), await connect(nodes[0])
    add_jobs(run, "--replicas", 3)
    await all_current(nc, "jobs$1")
    await lead_at(nc, "n1", "jobs$1")
    await fail_first(nc)
    await lead_at(nc, "n2", "jobs$1")
    await eventually(lambda: request(nc, "CONSUMER.INFO.jobs$1.workers"), lambda info: "config" in info, "the new leader")
    await expect_waiting_retry(run, nc)


async def test_a_backup_has_retries_and_their_reasons(make_server, connect, tmp_path):
    old, new = make_server(jetstream=True), make_server(jetstream=True)
    add_jobs(command_of(old))
    await fail_first(await connect(old))
    good(command_of(old)("backup", tmp_path / "backup"))
    good(command_of(new)("restore", tmp_path / "backup"))
    await expect_waiting_retry(command_of(new), await connect(new))
