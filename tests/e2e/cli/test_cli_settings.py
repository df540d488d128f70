# SPDX-License-Identifier: Apache-2.0
"""`thebes station add`, `set` and `ls` for a new user, and lines from files of other systems."""
import json
import os
import subprocess

import pytest

from support.cli_run import bad, good, lines

pytestmark = [pytest.mark.jetstream, pytest.mark.thebes]

DAY = 86400 * 10**9


def configs(run, station):
    return [part["config"] for part in lines(run("station", "info", station, "--json"))]


KEPT = [
    ("", "it keeps messages for ever:"), ("--max-age 1.5d", "it keeps messages for 1d12h:"), ("--retention messages --max-msgs 5 --partitions 2", "the newest 5 messages of each partition"),
    ("--retention bytes --max-bytes 1G", "the newest 1000000000 bytes"), ("--retention ack --group A,b", "with the groups a, b; it keeps messages until every group has acknowledged them:")]


def test_add_reports_how_long_messages_are_kept(run):
    for number, (words, text) in enumerate(KEPT):
        assert text in good(run("station", "add", f"s{number}", *words.split()))
    bad(run("station", "add", "x", "--group", "a,b c"), 2, "--group", '"b c"')
    bad(run("station", "add", "x", "--retention", "bytes", "--max-bytes", "10000000T"), 2, "too large")
    assert "x" not in [s["station"] for s in lines(run("station", "ls", "-j"))]


def test_set_changes_what_is_given_on_every_partition(run):
    good(run("station", "add", "s", "--partitions", "2", "--subjects", "old", "--dedup", "10m", "--no-protect"))
    good(run("produce", "s", input="1\n2\n3\n4\n"))
    before = configs(run, "s")
    assert "it keeps messages for 7d" in good(run("station", "set", "s", "--max-age", "1w", "-y"))
    assert configs(run, "s") == [{**config, "max_age": 7 * DAY} for config in before]
    good(run("station", "set", "s", "--subjects", "a.>, b", "-y"))
    assert [config["subjects"] for config in configs(run, "s")] == [["s$1.>", "a.>", "b"], ["s$2.>"]]
    bad(run("station", "set", "s"), 2, "needs a setting")
    bad(run("station", "set", "s", "--max-msgs", "1"), 2, "remove stored messages of station s", "-y")
    bad(run("station", "set", "s", "--retention", "ack", "-y"), 1, "no group", "thebes group add s NAME")
    bad(run("station", "set", "s", "--retention", "messages", "--max-msgs", "1"), 2, "remove stored messages of station s", "-y")
    assert lines(run("station", "set", "s", "--retention", "messages", "--max-msgs", "1", "-y", "-j")) == [{"station": "s", "partitions": 2, "retention": "messages", "max_msgs": 1}]
    good(run("group", "add", "s", "g"))
    good(run("station", "set", "s", "--retention", "ack", "-y"))
    assert {(config["retention"], config["max_age"], config["max_msgs"]) for config in configs(run, "s")} == {("interest", 0, -1)}
    assert sorted(good(run("consume", "s", "-g", "g")).split()) == ["3", "4"]


def test_lists_show_subjects_groups_and_lag(run):
    good(run("station", "add", "s", "--subjects", "extra", "--group", "fast,slow"))
    good(run("produce", "s", input="1\n2\n"))
    good(run("consume", "s", "-g", "fast"))
    wide = good(run("station", "ls", "--wide"))
    assert wide.splitlines()[1].split()[4:] == ["2", "2", "fast,slow", "s$1.>,extra"]
    assert len(good(run("station", "ls")).splitlines()[1].split()) == 5  # for scripts
    screen, terminal = os.openpty()
    with open(screen, "rb", 0) as shown, open(terminal, "wb", 0) as out, run.spawn("station", "ls", stdout=out, stdin=subprocess.DEVNULL):
        heading, row = (shown.readline().decode().split() for _ in range(2))
    assert heading == wide.splitlines()[0].split() and row[4:] == wide.splitlines()[1].split()[4:]
    (station,) = lines(run("station", "ls", "--json"))
    assert station["lag"] == 2 and station["groups"] == [{"group": "fast", "lag": 0, "unacknowledged": 0}, {"group": "slow", "lag": 2, "unacknowledged": 0}]
    assert "slow: lag 2, 0 unacknowledged" in good(run("station", "info", "s"))


def test_lines_from_windows_are_cleaned(run):
    good(run("station", "add", "s"))
    windows = b"\xef\xbb\xbfa\r\nb\rc\r\n\r\nd"
    code, out, err = run("produce", "s", input=windows, text=False)
    assert code == 0 and err.count(b"\n") == 1 and b"a byte order mark and CR LF" in err and b"--verbatim" in err
    assert run("produce", "s", "--verbatim", input=windows, text=False)[::2] == (0, b"")
    code, out, err = run("produce", "s", input="a\r\n".encode("utf-16"), text=False)
    assert code == 1 and b"UTF-16" in err and b"0 stored" in err
    assert b"one message" in run("produce", "s", input=b"x\ry\r", text=False)[2]
    assert good(run("consume", "s", text=False)) == b"a\nb\rc\n\nd\n" + windows + b"\nx\ry\r\n"


def test_add_with_fewer_partitions_changes_nothing(run):
    good(run("station", "add", "s"))
    good(run("station", "add", "s", "--partitions", "3"))  # as after an interrupted creation
    code, out, err = run("station", "add", "s", "--partitions", "1", "--json")
    assert code == 0 and json.loads(out)["partitions"] == 3 and "keeps its 3 partitions" in err
    assert lines(run("station", "add", "s", "--json"))[0]["partitions"] == len(configs(run, "s")) == 3


async def test_add_gives_new_partitions_the_settings_the_schema_and_the_groups(run, nc, tmp_path):
    settings = ["--retention", "ack", "--dead-letters", "all", "--subjects", "extra"]
    good(run("station", "add", "s", *settings))
    good(run("group", "add", "s", "g", "--ack-wait", "7s", "--from", "new"))
    js = nc.jetstream(timeout=30)
    await js.add_consumer("s$1", durable_name="sdk", filter_subject="s$1.final")
    await js.add_consumer("s$1", durable_name="only-first", filter_subject="extra")
    (tmp_path / "n.json").write_text('{"type": "number"}')
    good(run("schema", "add", "n", tmp_path / "n.json"))
    good(run("schema", "attach", "n", "s"))
    good(run("produce", "s", "1"))
    bad(run("station", "add", "s", "--partitions", "2", "--max-age", "2h"), 1, "already exists with other settings")
    for words in (["--partitions", "2", *settings], ["--partitions", "3"]):
        code, _, err = run("station", "add", "s", *words)
        assert code == 0 and "keys map to other partitions" in err, err
    first, *added = configs(run, "s")
    assert first["metadata"]["thebes.schema"] == "n"
    assert first["metadata"].pop("thebes.by_name.partitions") == "3"
    first["metadata"]["_nats.ver"] = first["metadata"]["_nats.ver"].replace("thebes.by_name.partitions ", "")
    assert added == [{**first, "name": name, "subjects": [f"{name}.>"]} for name in ("s$2", "s$3")]
    groups = {info.name: info.config for info in await js.consumers_info("s$3")}
    assert (set(groups), groups["g"].ack_wait, groups["sdk"].filter_subject) == ({"g", "sdk"}, 7, "s$3.final")
    await js.publish("s$3.final", b"3")
    assert sorted(good(run("consume", "s", "--group", "g")).split()) == ["1", "3"]
