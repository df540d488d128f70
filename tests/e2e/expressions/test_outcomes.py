# SPDX-License-Identifier: Apache-2.0
"""No path takes a long product, or a value that cannot be computed, for NULL; also not across an upgrade."""
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.flow_waits import await_drained
from support.harness import binary_under_test, nth_seq, until
from support.releases import earlier_releases
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

WINDS = [10.357019999999999, 3.4523399999999995, -1, 12.658579999999999]
CUBE = "payload.wind * payload.wind * payload.wind"
ROOT = f"coalesce(sqrt({CUBE}), 0)"  # 33.3, 6.4, a failure, 45.0
REASON = "sqrt() needs a number that is not negative"


@pytest.fixture
def server(make_server):
    return make_server(*WEB, jetstream=True)


def produce(run, winds):
    good(run("produce", "weather", input="".join(json.dumps({"wind": wind}) + "\n" for wind in winds)))


def stored(run, station):
    return lines(run("query", station, "--json", "--select", "payload"))


def winds_in(run, station):
    return [row["payload"]["wind"] for row in stored(run, station)]


def await_flow(run, name):
    return await_drained(lambda: lines(run("flow", "info", name, "--json"))[0])


def test_each_path_continues_in_doubles_and_reports_a_failure(server, run):
    flows = {"where": ("--where", f"{ROOT} > 10", "--else", "calm"), "set": ("--set", f"payload.root = round({ROOT})"), "key": ("--key", f"round({ROOT})"),
             "target": ("--to", f"{{CASE WHEN {ROOT} > 10 THEN 'target' ELSE 'calm' END}}")}
    for name in ("weather", "calm", *flows):
        good(run("station", "add", name))
    produce(run, WINDS)
    for name, options in flows.items():
        good(run("flow", "add", name, "--from", "weather", *options, *(() if name == "target" else ("--to", name))))
    for name in flows:
        assert {"failed": 1, "unreadable": 0}.items() <= await_flow(run, name).items()
    assert winds_in(run, "where") == winds_in(run, "target") == [WINDS[0], WINDS[3]]
    assert winds_in(run, "calm") == [WINDS[1]] * 2
    assert [row["payload"]["root"] for row in stored(run, "set")] == [33, 6, 45]

    windy = ("--where", f"{ROOT} > 10")
    assert [row["wind"] for row in lines(run("consume", "weather", "--group", "windy", *windy))] == [WINDS[0], WINDS[3]]
    letters = until(lambda: len(found := lines(run("dls", "ls", "weather", "--json"))) == len(flows) + 1 and found, "the dead letters")
    assert all(letter["seq"] == nth_seq(3) and letter["reason"].endswith(REASON) for letter in letters), letters
    good(run("dls", "resend", "weather", "--all", "--group", "windy", "--no-wait"))
    assert lines(run("consume", "weather", "--group", "windy", "--follow", "-n", 1)) == [{"wind": -1}]

    code, out, err = run("consume", "weather", *windy)
    assert (code, out.count("\n")) == (0, 2) and "could not be computed for 1 of the messages" in err
    bad(run("query", "weather", *windy), 1, f"{nth_seq(3)} of weather", REASON)
    bad(run("query", "weather", "--select", ROOT), 1, f"{nth_seq(3)} of weather", REASON)
    bad(run("dls", "ls", "weather", *windy), 1, REASON)
    search = Web(server).get("stations/weather/messages", params={"where": windy[1]})
    assert search.status == 400 and f"message {nth_seq(3)}: {REASON}" in search.message
    assert len(lines(run("query", "weather", "--json", "--where", f"payload.wind >= 0 AND {ROOT} > 10"))) == 2


@pytest.mark.bulk
@pytest.mark.parametrize("previous", earlier_releases("THEBES_LEVEL_6_BIN"))
def test_doubles_begin_when_the_upgrade_is_finished(make_server, previous):
    """The old version stores a message in `calm`, and then waits for the full `gale`. So the next version finds it unacknowledged."""
    server = make_server(binary=previous, jetstream=True)

    def run(*words, **how):
        return thebes(*words, "--server", server.url(), "--timeout", "30s", **how)

    for name in ("weather", "calm"):
        good(run("station", "add", name))
    flows = {"retried": "gale", "settled": "storm"}
    for target in flows.values():
        good(run("station", "add", target, "--retention", "ack"))  # refuses outputs until it has a group
    produce(run, [WINDS[0], 11])
    for name, target in flows.items():
        good(run("flow", "add", name, "--from", "weather", "--where", f"{CUBE} > 1000", "--to", target, "--else", "calm"))
    until(lambda: winds_in(run, "calm") == [WINDS[0]] * 2, "the outputs of the old version", pause=0.05)
    assert server.stop() == 0
    server.binary = binary_under_test()
    server.start()

    good(run("group", "add", "gale", "g"))
    assert await_flow(run, "retried")["dead_letters"] == 0
    produce(run, [WINDS[3]])
    assert await_flow(run, "retried")["dead_letters"] == 1
    assert "finished upgrade" in lines(run("dls", "ls", "weather", "--json"))[0]["reason"]
    for options in (("--where", "sqrt(payload.wind) > 1"), ("--window", "1d", "--select", "count(*)", "--time-zone", "CET"),
                    ("--window", "none", "--select", "stddev(payload.wind)"), ("--window", "none", "--select", "CAST(count(*) AS INT)"),
                    ("--window", "none", "--select", "varies = max(payload.wind) <> min(payload.wind)")):
        bad(run("flow", "add", "newer", "--from", "weather", "--to", "calm", *options), 1, "finish-upgrade")
    bad(run("group", "add", "weather", "newer", "--where", "least(payload.wind, 2) > 1"), 1, "finish-upgrade")

    good(run("flow", "pause", "settled"))
    good(run("cluster", "finish-upgrade"))
    good(run("group", "add", "storm", "g"))
    good(run("flow", "resume", "settled"))
    good(run("dls", "resend", "weather", "--all", "--group", "flow~retried"))
    for name, target in flows.items():
        assert await_flow(run, name)["dead_letters"] == 0
        assert winds_in(run, target) == [11, WINDS[3]]
    assert winds_in(run, "calm") == [WINDS[0]] * 2


@pytest.mark.bulk
@pytest.mark.parametrize("previous", earlier_releases("THEBES_LEVEL_6_BIN"))
def test_a_restore_adds_no_flow_that_the_previous_version_would_misread(make_server, server, run, previous, tmp_path):
    """A new aggregate has other keys than that version would give to its results."""
    flows = {"plain": ("--where", "payload.wind > 1"), "root": ("--where", "sqrt(payload.wind) > 1"), "counts": ("--window", "1h", "--select", "count(*)")}
    for name in ("weather", "calm"):
        good(run("station", "add", name))
    for name, options in flows.items():
        good(run("flow", "add", name, "--from", "weather", "--to", "calm", *options))
    good(run("backup", tmp_path / "backup"))

    upgraded = make_server(binary=previous, jetstream=True)
    assert upgraded.stop() == 0
    upgraded.binary = binary_under_test()
    upgraded.start()

    def run_there(*words):
        return thebes(*words, "--server", upgraded.url(), "--timeout", "30s")

    def restored_flows():
        return {name for name in flows if run_there("flow", "info", name)[0] == 0}

    code, out, err = run_there("restore", tmp_path / "backup")
    assert code == 1 and "finish-upgrade" in out + err, (out, err)
    assert restored_flows() == {"plain"}
    good(run_there("cluster", "finish-upgrade"))
    good(run_there("restore", tmp_path / "backup"))
    assert restored_flows() == set(flows)
