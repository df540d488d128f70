# SPDX-License-Identifier: Apache-2.0
"""No path takes a long product, or a value that cannot be computed, for NULL."""
import json

import pytest

from support.cli_run import bad, good, lines, thebes
from support.flow_waits import await_drained
from support.harness import nth_seq, until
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


def test_each_path_reports_an_invalid_argument_and_changes_the_case_of_all_letters(server, run):
    for name in ("events", "recent"):
        good(run("station", "add", name))
    events = [{"sent": "2026-03-03T10:00:00Z", "city": "KÖLN"}, {"sent": "2026/03/03", "city": "Köln"}]
    good(run("produce", "events", input="".join(json.dumps(event) + "\n" for event in events)))
    where = "parse_time(payload.sent) > '2026-01-01' AND lower(payload.city) = 'köln'"

    good(run("flow", "add", "f", "--from", "events", "--where", where, "--to", "recent"))
    flow = await_flow(run, "f")
    assert (flow["written"], flow["failed"]) == (1, 1) and "legacy_dialect" not in flow
    good(run("group", "add", "events", "g", "--where", where))
    server.again()
    assert lines(run("consume", "events", "--group", "g")) == events[:1]
    letters = until(lambda: len(found := lines(run("dls", "ls", "events", "--json"))) == 2 and found, "the dead letters")
    assert all(letter["seq"] == nth_seq(2) and "is not a time" in letter["reason"] for letter in letters), letters

    search = Web(server).get("stations/events/messages", params={"where": where}).json
    assert (len(search["messages"]), search["unevaluated"]) == (1, 1)
    bad(run("query", "events", "--where", where), 1, f"{nth_seq(2)} of events", "is not a time")
    assert len(lines(run("query", "events", "--json", "--where", "try_" + where))) == 1
    assert lines(run("query", "events", "--json", "--group-by", "upper(payload.city)")) == [{"key": "KÖLN", "n": 2}]
    bad(run("query", "events", "--select", "1 / (count(*) - 2)"), 1, "division by zero")
    (day,) = lines(run("query", "events", "--json", "--window", "1d", "--time", "20260301"))
    assert day["window_start"] == "2026-03-01T00:00:00Z"


def test_a_backup_keeps_the_dialect_of_flows_and_filters(run, make_server, tmp_path):
    where = ("--where", "lower(payload) = 'köln'")
    for name in ("cities", "found"):
        good(run("station", "add", name))
    good(run("group", "add", "cities", "g", *where))
    good(run("flow", "add", "f", "--from", "cities", *where, "--to", "found"))
    await_flow(run, "f")
    good(run("backup", tmp_path / "backup"))

    other = make_server(jetstream=True)

    def restored(*words):
        return thebes(*words, "--server", other.url(), "--timeout", "30s")
    good(restored("restore", tmp_path / "backup"))
    good(restored("produce", "cities", "KÖLN"))
    assert good(restored("consume", "cities", "--group", "g")) == "KÖLN\n"
    assert [m["outcome"] for m in lines(restored("flow", "test", "f", "--json"))] == ["written"]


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
