# SPDX-License-Identifier: Apache-2.0
"""Dead letters at their limits are reported."""
import json

import pytest

from support.cli_run import good, lines, thebes
from support.harness import until
from targets import Hooks

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]
CONFIG = 'history { interval: "100ms" }\njournal { slot_size: 1MB, slot_count: 4 }\n'


def command_of(server):
    return lambda *words, **how: thebes(*words, "-s", server.url(), "--timeout", "30s", **how)


def checks(run):
    return [finding["check"] for finding in json.loads(run("doctor", "-j")[1])["findings"]]


@pytest.mark.parametrize("limit", [("--dls-max-count", 1, "--dls-full", "discard"), ("--dls-max-age", "1s")], ids=["count", "age"])
def test_a_discard_is_shown_by_the_doctor_the_timeline_and_an_alert(make_server, limit):
    server = make_server(config=CONFIG, jetstream=True)
    run = command_of(server)
    good(run("station", "add", "jobs", "--default-max-deliveries", 1, "--group", "workers", *limit))
    with Hooks() as hooks:
        good(run("alert", "add", "failures", "--on", "dead-letters", "--interval", "100ms", "--webhook", hooks.url("failures")))
        good(run("produce", "jobs", "job", "-n", 2))
        run("consume", "jobs", "--group", "workers", "--exec", "false")
        until(lambda: any(change.get("check") == "dead_letters_discarded" for change in hooks.changes("failures")), "the alert", 60, 0.1)
    until(lambda: "station jobs has discarded dead letters" in good(run("history", "events")), "the event", 60, 0.1)
    assert server.stop() == 0
    server.start()
    until(lambda: "dead_letters_discarded" in checks(run), "the finding", 60, 0.1)


def test_the_inbox_of_a_flow_keeps_its_dead_letters_like_a_station(run):
    for name in "orders", "counts":
        good(run("station", "add", name))
    good(run("flow", "add", "f", "--from", "orders", "--to", "counts", "--select", "n = count(*)", "--window", "none"))

    def policy(stream):
        metadata = json.loads(good(run("request", f"$JS.API.STREAM.INFO.{stream}", ""))).get("config", {}).get("metadata", {})
        return [metadata.get(f"thebes.dead_letters.{key}") for key in ("max_age", "full")]
    until(lambda: policy("flow~f") == policy("orders$1") == ["none", "hold"], "the inbox", 60, 0.1)


@pytest.mark.parametrize("limit", [("--dls-max-count", 1), ("--dls-max-bytes", 10)], ids=["count", "bytes"])
def test_a_flow_waits_for_room_among_the_dead_letters_only_after_a_failure_of_its_own(server, run, limit):
    def await_flow(name, **wanted):
        def has_them():
            code, out, _ = run("flow", "info", name, "-j")
            return code == 0 and wanted.items() <= (flow := json.loads(out)).items() and flow
        return until(has_them, f"{wanted} in {name}", 60, 0.05)

    good(run("station", "add", "jobs", *limit, "--dls-full", "hold"))
    good(run("station", "add", "done"))
    good(run("flow", "add", "f", "--from", "jobs", "--to", "done", "--where", "ln(payload.n) > 0"))
    good(run("flow", "add", "healthy", "--from", "jobs", "--to", "done"))
    good(run("produce", "jobs", '{"n":0}'))
    await_flow("f", dead_letters=1, state="running")
    assert "dead_letters_full" in checks(run)
    good(run("produce", "jobs", '{"n":2}'))
    await_flow("f", written=1, lag=0)

    good(run("produce", "jobs", '{"n":0}'))
    assert "DLQ of its source is full" in await_flow("f", dead_letters=2, state="waiting")["trouble"]
    assert "group_stopped" in checks(run)
    server.again()
    good(run("produce", "jobs", '{"n":3}'))
    await_flow("healthy", lag=0, state="running")
    await_flow("f", lag=1, state="waiting")
    assert lines(run("group", "info", "jobs", "flow~f", "-j"))[0]["state"] == "waiting"

    good(run("dls", "rm", "jobs", "--all", "-y"))
    await_flow("f", lag=0, state="running")
    assert len(lines(run("tail", "done", "-j"))) == 6
