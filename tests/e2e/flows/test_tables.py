# SPDX-License-Identifier: Apache-2.0
"""Flows between tables: each input sets or deletes its own key, and a flow that cannot do so is refused."""
import json
import re

import pytest

from flows.table_site import DEBTORS, TableSite
from support.cli_run import bad, good
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
ACTIVE = ("--from", "users", "--where", "payload.active", "--to", "view")
COUNTS = ("--window", "none", "--group-by", "payload.city", "--select", "n = count(*)")
REFUSED = [
    (("--from", "users", *COUNTS, "--to", "log"), "thebes query"),
    (("--from", "KV_b", "--window", "1m", "--select", "n = count(*)", "--to", "log"), "thebes query"),
    (("--from", "users", "--key", "payload.city", "--to", "view"), "remove --key"),
    (("--from", "log", *COUNTS, "--key", "payload.n", "--to", "view"), "remove --key"),
    (("--from", "users", "--set", "header['thebes-key'] = 'k'", "--to", "view"), "remove --key"),
    (("--from", "users", "--subject", "view$1.final", "--to", "view"), "remove --subject"),
    ((*ACTIVE, "--else", "log"), "a second flow"),
    (("--from", "users", "--where", "payload.active", "--to", "log", "--else", "view"), "a second flow"),
    (("--from", "users", "--to", "vi{payload.city}"), "for each table"),
    (("--from", "log,users", "--to", "view"), "its own target"),
    (("--from", "users", "--where", "payload.active", "--to", "users"), "another target"),
    (("--from", "KV_b", "--to", "view"), "in place of the bucket"),
    (("--from", "users", "--subject", "$KV.b.{header['Thebes-Key']}", "--to", "KV_b"), "in place of the bucket"),
]


@pytest.fixture
def site(make_server):
    config = 'functions { enabled: true }, require_landlock: false, outbound_allow: ["127.0.0.1"]'
    return TableSite(make_server(config=config, jetstream=True))


def test_a_filter_deletes_the_keys_that_it_leaves_out(site):
    site.tables("users", "view", partitions=2)
    site.add("f", *ACTIVE)
    site.put("users", ann={"active": True}, bob={"active": False}, cy={"active": True}, di={"active": True})
    site.awaits("view", ann={"active": True}, cy={"active": True}, di={"active": True})
    site.put("users", ann={"active": False}, cy={}, di=None)
    site.awaits("view", ann=None, cy=None, di=None)  # bob has got no tombstone
    assert "no match, to view" in good(site.run("flow", "test", "f"))

    good(site.run("flow", "set", "f", "--where", "NOT payload.active"))
    site.awaits("view", ann={"active": False}, bob={"active": False}, cy=None, di=None)


def test_a_log_keeps_its_keys_until_the_flow_treats_it_as_a_table(site):
    site.tables("users", "view")
    site.add("f", *ACTIVE, "--as-log")
    site.put("users", ann={"active": True})
    site.awaits("view", ann={"active": True})
    site.put("users", ann={"active": False}, bob={"active": True})
    site.awaits("view", ann={"active": True}, bob={"active": True})
    good(site.run("flow", "set", "f", "--description", "keeps its mode"))
    export = good(site.run("export"))
    assert "as_log: true" in export and not site.findings()

    good(site.run("apply", "-f", "-", "-y", input=export.replace("as_log: true", "as_log: false")))
    site.awaits("view", ann=None, bob={"active": True})
    assert "as_log" not in site.info("f")["definition"]


def test_totals_lose_the_keys_that_fail_having_also_after_its_change(site):
    site.tables("debtors")
    good(site.run("station", "add", "moves"))
    site.add("f", *DEBTORS, "--select", "kinds = count(DISTINCT payload.amount)")
    site.move(ann=-50, bob=-5, cy=10)
    bob = {"key": "bob", "balance": -5, "kinds": 1}
    site.awaits("debtors", ann={"key": "ann", "balance": -50, "kinds": 1}, bob=bob)
    site.move(ann=80)
    site.awaits("debtors", ann=None, bob=bob)

    good(site.run("flow", "set", "f", "--having", "payload.balance = 10"))
    site.awaits("debtors", ann=None, bob=None, cy={"key": "cy", "balance": 10, "kinds": 1})
    site.server.stop()
    site.server.start()
    before = site.messages("debtors")["cy"]["seq"]
    site.move(di=10)
    site.until(lambda: "di" in site.messages("debtors"))
    assert site.messages("debtors")["cy"]["seq"] == before


def test_a_function_deletes_what_it_drops_and_keeps_the_key(site):
    site.tables("users", "view")
    source = """def handler(payload, headers, inputs):
    if b"other" in payload:
        headers["Thebes-Key"] = "other"
    return None if b"drop" in payload or not payload else payload"""
    good(site.run("function", "add", "step", "-", "--language", "python", input=source))
    site.add("f", "--from", "users", "--function", "step", "--to", "view")
    site.put("users", ann=1, bob=2, cy=3)
    site.awaits("view", ann=1, bob=2, cy=3)
    site.put("users", ann="drop", bob=None, cy="other")
    site.until(lambda: site.info("f")["dead_letters"] == 1)
    site.awaits("view", ann=None, bob=None, cy=3)
    assert "has changed its key" in site.info("f")["last_error"]["text"]


def test_a_function_must_pass_on_each_change_of_a_copy(site):
    good(site.run("station", "add", "changes"))
    good(site.run("produce", "changes", '{"op":"delete","table":"t","old":{"id":1}}'))
    good(site.run("connector", "add", "c", "postgres://shop@127.0.0.1:1/shop"))  # a test does not connect
    good(site.run("function", "add", "drop", "-", "--language", "python", input="def handler(p, h, i): return None"))
    test = ("flow", "test", "--from", "changes", "--function", "drop", "--to", "c:t?format=changes")
    assert "the function has dropped a change" in good(site.run(*test))
    assert "dropped by the function" in good(site.run(*test, "--as-log"))


def test_a_filter_into_a_table_with_keys_needs_a_confirmation(make_server, tmp_path):
    site = TableSite(make_server(*WEB, jetstream=True))
    site.tables("users", "view", "empty", partitions=3)
    site.put("view", ann=1)
    site.put("users", ann={"active": False})
    fields, file = {"from": ["users"], "where": "payload.active", "to": "view"}, tmp_path / "thebes.yaml"
    file.write_text(json.dumps({"flows": {"f": fields | {"start": "all"}}}))

    bad(site.run("flow", "add", "f", *ACTIVE), 1, "give -y", "--as-log")
    refusal = Web(site.server).post("flows/f", json=fields)
    assert refusal.status == 409 and refusal.json["loss"]["deletes_keys"]
    assert "deletes the keys of station view" in site.run("request", "$JS.API.THEBES.FLOW.ADD.f", json.dumps(fields))[1]
    code, _, err = site.run("apply", "-f", file, "-y")
    assert code == 1 and "deletes the keys of station view" in err and "as_log: true" in err
    site.add("f", *ACTIVE[:-1], "empty")
    bad(site.run("flow", "set", "f", "--to", "view"), 1, "give -y", "--as-log")
    assert site.values("view") == {"ann": 1}

    good(site.run("flow", "set", "f", "--to", "view", "-y"))
    site.awaits("view", ann=None)
    good(site.run("flow", "set", "f", "--where", "NOT payload.active"))
    site.awaits("view", ann={"active": False})
    good(site.run("apply", "-f", file))
    site.awaits("view", ann=None)

    good(site.run("flow", "rm", "f", "-y"))
    bad(site.run("flow", "add", "f", *ACTIVE), 1, "a second time", "deletes the keys")
    assert Web(site.server).post("flows/f", json=fields | {"accept_loss": True}).status == 200


def restore_and_rebuild(site, backup, station):
    """Follows the advice in the reason of the waiting flow."""
    assert site.run("station", "rm", station, "-y")[0] == 0
    code, out, err = site.run("restore", backup, "--station", station, "-y")
    assert code == 0 and "to continue from there" not in out
    for command in re.findall(r"`thebes ([^`]+)`", err)[:2]:
        good(site.run(*command.split(), "-y"))


@pytest.mark.parametrize("restored", ["users", "view"])
def test_the_advice_after_a_restore_leaves_no_key_that_the_source_lacks(site, tmp_path, restored):
    active = {"active": True}
    good(site.run("station", "add", "users", "--retention", "key", "--tombstone-age", "1s"))
    site.tables("view")
    site.add("f", *ACTIVE)
    site.put("users", ann=active, bob=active)
    site.awaits("view", ann=active, bob=active)
    assert site.run("backup", tmp_path / "saved")[0] == 0
    site.put("users", bob=None, eve=active)
    site.awaits("users", ann=active, eve=active)
    site.awaits("view", ann=active, bob=None, eve=active)

    restore_and_rebuild(site, tmp_path / "saved", restored)
    site.awaits("view", ann=active, **{"bob" if restored == "users" else "eve": active})


def test_the_advice_after_a_restore_leaves_no_total_of_lost_messages(site, tmp_path):
    good(site.run("station", "add", "moves"))
    site.tables("debtors")
    site.add("f", *DEBTORS)
    site.move(ann=-1)
    assert site.run("backup", tmp_path / "saved")[0] == 0
    site.move(ann=-1, bob=-1)
    site.awaits("debtors", ann={"key": "ann", "balance": -2}, bob={"key": "bob", "balance": -1})

    restore_and_rebuild(site, tmp_path / "saved", "moves")
    site.awaits("debtors", ann={"key": "ann", "balance": -1})


def test_a_changed_filter_does_not_end_the_wait_after_a_restore(site, tmp_path):
    site.tables("users", "view")
    site.add("f", *ACTIVE)
    site.put("users", ann={"active": True})
    site.awaits("view", ann={"active": True})
    for words in (("backup", tmp_path / "saved"), ("station", "rm", "view", "-y"),
                  ("restore", tmp_path / "saved", "--station", "view"), ("flow", "set", "f", "--where", "false")):
        assert site.run(*words)[0] == 0
    assert site.info("f")["trouble_kind"] == "restored" and "--start first" in site.findings()["f"]["remedy"]
    good(site.run("flow", "set", "f", "--start", "first", "-y"))
    site.awaits("view", ann=None)
    assert not site.findings()


def test_a_flow_that_would_leave_wrong_keys_needs_as_log(site):
    site.tables("users", "view")
    good(site.run("station", "add", "log"))
    good(site.run("kv", "add", "b"))
    for options, remedy in REFUSED:
        bad(site.run("flow", "add", "f", *options), 1, remedy, "--as-log")
        good(site.run("flow", "test", *options, "--as-log"))
    bad(site.run("flow", "test", *REFUSED[0][0]), 1, "--as-log")
    site.add("routes", "--from", "users", "--to", "log-{payload.city}")

    site.add("f", *ACTIVE)
    bad(site.run("flow", "add", "g", "--from", "log", "--to", "view"), 1, "give that flow --as-log")
    good(site.run("flow", "set", "f", "--as-log"))
    site.add("g", "--from", "log", "--to", "view")
    bad(site.run("flow", "set", "f", "--no-as-log"), 1, "the other flow")


def test_a_replay_of_a_grown_log_into_a_table_waits(site):
    keys = [f"k{number}" for number in range(6)]
    site.tables("view", "replayed")
    good(site.run("station", "add", "log"))
    site.add("f", "--from", "log", "--to", "view")
    site.put("log", **dict.fromkeys(keys, 1))
    site.until(lambda: site.run("station", "add", "log", "--partitions", 4)[0] == 0)
    site.put("log", **dict.fromkeys(keys, 2))
    site.awaits("view", **dict.fromkeys(keys, 2))

    site.add("replay", "--from", "log", "--to", "replayed")
    site.until(lambda: "partition 1 of log could replace a newer value" in site.info("replay").get("trouble", ""))
    assert 1 not in site.values("replayed").values()

    grown = min(message["time"] for message in map(json.loads, good(site.run("tail", "log", "-n", 100, "--json"))
                                                   .splitlines()) if message["payload"] == "2")
    good(site.run("flow", "set", "replay", "--start", grown, "-y"))
    site.awaits("replayed", **dict.fromkeys(keys, 2))


def test_a_flow_waits_when_its_target_becomes_a_table(site):
    site.tables("users")
    good(site.run("station", "add", "view"))
    site.add("fixed", "--from", "users", "--key", "payload.city", "--to", "view")
    site.add("computed", "--from", "users", "--to", "in-{payload.city}")
    good(site.run("station", "rm", "view", "-y"))
    site.tables("view", "in-bonn")
    site.put("users", ann={"city": "bonn"})
    for name in "fixed", "computed":
        site.until(lambda name=name: "--as-log" in site.info(name).get("trouble", ""))
        assert f"thebes flow set {name} --as-log" in site.findings()[name]["remedy"]
    assert site.messages("view") == site.messages("in-bonn") == {}

    good(site.run("flow", "set", "fixed", "--as-log"))
    site.awaits("view", bonn={"city": "bonn"})
    assert json.loads(good(site.run("flow", "ls", "--json")).splitlines()[0])["state"] == "waiting"
