# SPDX-License-Identifier: Apache-2.0
"""Flows that aggregate and join, as docs/use/aggregates.md describes them."""
import json
import urllib.request
from decimal import Decimal

import pytest

from flows.aggregate_bed import HOUR, MIDNIGHT, SALES, brief, hours_of, sale, stamp
from model.sites import PASSWORD, Retry, patiently
from model.views import messages_of, pages_of
from support.cli_run import bad, good, lines
from support.web_client import Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
OPTIONS = ("--from", "orders", "--group-by", "payload.shop", "--window", "1h", "--select", "n = count(*)", "--select", "total = sum(payload.total)", "--to", "sales")


async def test_aggregate_is_previewed_added_watched_and_written_when_the_stream_is_quiet(shop):
    await shop.produce(sale("a", 0.1, paid=True), sale("a", 0.5), sale("b", 7), sale("a", None), sale("a", 0.3, paid=True), sale("test"))
    selects = ("given = count(payload.total)", "mean = avg(payload.total)", "least = min(payload.total)", "most = max(payload.total)",
               "opening = first(payload.total)", "closing = last(payload.total)", "paid = sum(payload.total) FILTER (WHERE payload.paid)")
    options = (*OPTIONS, *(word for text in selects for word in ("--select", text)), "--where", "payload.shop <> 'test'", "--having", "payload.n > 1",
               "--set", "payload.twice = 2 * payload.n")
    figures = {"total": "0.9", "mean": "0.3", "least": "0.1", "most": "0.5", "opening": "0.1", "closing": "0.3", "paid": "0.4"}
    wanted = {"key": "a", "window_start": stamp(0), "window_end": stamp(1), "n": 4, "given": 3, "twice": 8} | {k: Decimal(v) for k, v in figures.items()}

    *inputs, result = lines(await shop.run("flow", "test", *options, "--json"))
    assert [row["outcome"] for row in inputs] == ["aggregated"] * 5 + ["unmatched"]
    assert result["target"] == "sales" and json.loads(result["outputs"][0]["text"], parse_float=Decimal) == wanted

    good(await shop.run("flow", "add", "f", *options))
    await shop.has_keys(2)
    info = good(await shop.run("flow", "info", "f"))
    assert "n = count(*)" in info and "2 open" in info
    with urllib.request.urlopen(f"{shop.nodes[0].monitoring}/metrics") as page:
        assert 'thebes_flow_open_keys{account="shop",flow="f",stream="flow~f"} 2' in page.read().decode()
    assert await shop.stored() == []

    assert await shop.results_at(1) == [wanted]
    assert (await messages_of(shop, "sales$1"))[0].headers["Thebes-Key"] == "a"
    flow = Web(shop.nodes[0], "admin", PASSWORD).get("flows/f").json
    assert (flow["read"], flow["unmatched"], flow["written"], flow["aggregate"]["open_keys"]) == (6, 1, 1, 0)
    good(await shop.run("flow", "rm", "f", "-y"))
    await shop.api_until("STREAM.NAMES", lambda answer: "flow~f" not in answer["streams"], "the removal of the state")


async def test_mistakes_and_changes_that_would_spoil_the_state_are_refused(shop):
    mistakes = [({"window": ""}, "select needs a window"), ({"select": []}, "needs select"), ({"select": "n = count(*)"}, "must be a list"),
                ({"select": ["n = cont(*)"]}, "column"), ({"select": ["n = payload.total"]}, "select"), ({"select": [1]}, "select"),
                ({"window": "soon"}, "or none"), ({"window": 60}, "duration"), ({"window": "0s"}, "longer than 0"), ({"window": "400d"}, "window"),
                ({"every": "1s"}, "every"), ({"every": "2h"}, "every"), ({"every": "0s"}, "every"), ({"grace": "9000d"}, "at most"),
                ({"window": "none", "time": "payload.t"}, "time is not for"), ({"group_by": "payload.a"}, "must be a list"), ({"having": "1 +"}, "having"),
                ({"max_keys": 0}, "max_keys"), ({"where": "true", "else": "sales"}, "no else"), ({"from": ["db:orders"]}, "only stations")]
    for fields, words in mistakes:
        assert words in (await shop.ask("ADD.f", SALES | fields))["error"]["description"], fields
    await shop.add_flow()
    for key, value in {"select": ["n = count(*)"], "group_by": "", "window": "2h", "every": "30m", "time": "payload.t", "grace": "1m", "from": ["sales"]}.items():
        assert f"a change of {key} needs a start" in (await shop.ask("SET.f", {key: value}))["error"]["description"]
    assert "another flow" in (await shop.ask("SET.f", {"select": [], "group_by": "", "window": "", "start": "new"}))["error"]["description"]
    assert "error" not in await shop.ask("SET.f", {"window": "60m", "grace": "5s", "having": "payload.n > 1", "max_keys": 5})


async def test_late_future_and_surplus_messages_become_dead_letters(shop):
    shop.set_clock(5)
    await shop.add_flow(time="payload.at", grace="30m", max_keys=2)
    await shop.produce(sale("a", 1, at=stamp(4.5)), sale("a", 2, at=stamp(3.5)), sale("a", 4, at=stamp(7)), sale("a", 8),
                       sale("a", 16, at=MIDNIGHT + 5 * HOUR), sale("b", 32, at=stamp(5)), sale("a", 64, at=1000 * (MIDNIGHT + 5 * HOUR)))
    reasons = await shop.reasons(4)
    assert "late" in reasons[2] and "future" in reasons[3] and "time" in reasons[4] and "keys" in reasons[6]
    assert [row["seq"] for row in (await shop.ask("TEST", {"name": "f"}))["messages"] if row["outcome"] == "failed"] == [2, 3, 4, 6]

    await shop.change(max_keys=3)
    await shop.command("dls", "resend", "orders", "--group", "flow~f", "--all")
    await shop.has_keys(3)
    assert sorted(await shop.reasons(3)) == [2, 3, 4]
    assert brief(await shop.results_at(7)) == [(4, "a", 1, 1), (5, "a", 2, 80), (5, "b", 1, 32)]


async def test_a_message_or_result_that_cannot_be_computed_becomes_a_dead_letter(shop):
    """As NULL, the root would be missing from its sum, and the logarithm would fail `having`."""
    await shop.produce(sale("a", 64), sale("a", -1), sale("b", 1), sale("b", 0), sale("b", 0))
    await shop.add_flow(select=["roots = sum(sqrt(payload.total))", "mean = avg(payload.total)"], having="ln(payload.mean - 1) > 0")
    assert "sqrt() needs a number that is not negative" in (await shop.reasons(1))[2]
    assert [row["outcome"] for row in (await shop.ask("TEST", {"name": "f"}))["results"]] == ["written", "failed"]
    assert [(r["key"], r["roots"]) for r in await shop.results_at(1)] == [("a", 8)]
    [letter] = await pages_of(shop, "DLS.LIST.flow~f", "dead_letters")
    assert "cannot be computed: ln() needs" in letter["reason"]
    assert '"mean":0.333' in await shop.command("dls", "show", "flow~f", letter["id"], "--exact")


@pytest.mark.bulk
async def test_a_window_is_shown_as_open_until_its_results_count_as_lag(shop):
    await shop.add_flow()
    for hour in range(1, 21):
        await shop.produce(sale("a"))
        flow = await shop.has_keys(1)
        shop.set_clock(hour)
        while "next_close" in flow["aggregate"] or flow["lag"]:  # without a pause, to meet the commit
            flow = await shop.api("THEBES.FLOW.INFO.f")
        assert await shop.last_seq("sales$1") == hour


@pytest.mark.bulk
async def test_overlapping_windows_close_one_by_one_and_a_replay_gives_the_same(shop):
    await shop.add_flow(window="2h", every="1h")
    await shop.produce(sale("a", 1))
    assert brief(await shop.results_at(1)) == [(-1, "a", 1, 1)]
    await shop.produce(sale("a", 2), sale("b", 4))
    first = await shop.results_at(9)
    assert brief(first) == [(-1, "a", 1, 1), (0, "a", 2, 3), (0, "b", 1, 4), (1, "a", 1, 2), (1, "b", 1, 4)]
    assert {hours_of(r["window_end"]) - hours_of(r["window_start"]) for r in first} == {2}
    await shop.command("flow", "set", "f", "--start", "first", "-y")
    assert await shop.results_at(10) == first + first


@pytest.mark.bulk
async def test_running_totals_are_written_when_they_change_and_survive_a_kill(shop):
    await shop.add_flow(window="none")
    await shop.produce(sale("a", 1), sale("b", 2), sale("a", 4))
    await shop.totals_become({"a": (2, 5), "b": (1, 2)})
    shop.nodes[0].kill()
    await shop.restart(shop.nodes[0])
    await shop.produce(sale("a", 8))
    await shop.totals_become({"a": (3, 13), "b": (1, 2)})
    assert [r for r in await shop.stored() if r["key"] == "b"] == [{"key": "b", "n": 1, "total": 2}]


@pytest.mark.bulk
async def test_keys_may_be_absent_null_or_several_and_payloads_need_not_be_json(shop):
    await shop.stations("all", "pairs")
    await shop.produce(sale("a\r\nü", 1, till=1), sale("a\r\nü", 2, till=1.0), {"total": 4}, sale("", 8), sale("x" * 900, 16))
    await shop.add_flow()
    await shop.command("flow", "add", "pairs", *OPTIONS[:-1], "pairs", "--group-by", "payload.till")
    assert {r["key"]: r["total"] for r in await shop.results_at(1)} == {"a\r\nü": 3, None: 4, "": 8, "x" * 900: 16}
    assert [(r["key"], r["n"]) for r in await shop.results_at(1.5, "pairs", "pairs")][:2] == [(["a\r\nü", 1], 2), ([None, None], 1)]
    await shop.produce(b"\xff")
    await shop.add_flow("all", to="all", group_by="", window="1d", select=["n = count(*)"])
    assert await shop.results_at(24, "all", "all") == [{"window_start": stamp(0), "window_end": stamp(24), "n": 6}]


@pytest.mark.bulk
async def test_stations_are_joined_within_a_window(shop):
    await shop.stations("payments", partitions=2)
    await shop.add_flow(**{"from": ["orders", "payments"]}, group_by=["payload.id"], having="payload.ordered IS NOT NULL",
                        select=["ordered = last(payload) FILTER (WHERE source = 'orders')", "paid = sum(payload.amount) FILTER (WHERE source = 'payments')"])
    await shop.produce({"id": 1, "amount": 3}, {"id": 3, "amount": 9}, stream="payments$2")
    await shop.produce({"id": 1, "items": ["tea"]}, {"id": 2})
    await shop.produce({"id": 1, "amount": 4}, stream="payments$1")
    tried = [json.loads(row["outputs"][0]["text"]) for row in (await shop.ask("TEST", {"name": "f"}))["results"]]
    for results in (tried, await shop.results_at(1)):
        assert {r["key"]: (r["ordered"], r["paid"]) for r in results} == {1: ({"id": 1, "items": ["tea"]}, 7), 2: ({"id": 2}, None)}


@pytest.mark.bulk
async def test_a_bucket_is_joined_with_the_rights_of_the_owner(shop):
    bucket = await (await shop.connection()).jetstream().create_key_value(bucket="shops")
    for name, region in (("a", "north"), ("b", "north"), ("c", "south")):
        await bucket.put(name, json.dumps({"region": region}).encode())
    await shop.produce(sale("a", 1), sale("b", 2), sale("c", 4), sale("d", 8))
    options = (*OPTIONS[:3], "coalesce(lookup('shops', payload.shop).region, 'other')", *OPTIONS[4:])
    await shop.command("user", "add", "ann", "--read", "orders", "--write", "sales", input=PASSWORD)
    bad(await shop.run("flow", "add", "f", *options, user="ann"), 1, "shops")
    bad(await shop.run("flow", "test", *options, user="ann"), 1, "shops")
    assert '"key":"north"' in good(await shop.run("flow", "test", *options))
    good(await shop.run("flow", "add", "f", *options))
    assert brief(await shop.results_at(1)) == [(0, "north", 2, 3), (0, "other", 1, 8), (0, "south", 1, 4)]


@pytest.mark.bulk
async def test_results_pass_a_service_choose_their_target_and_can_be_resent(shop):
    async def double(message):
        await message.respond(b"%d" % (2 * json.loads(message.data)["total"]))
    await (await shop.connection()).subscribe("double", cb=double)
    await shop.produce(sale("sales", 1), sale("later", 4), sale("sales", 2))
    await shop.add_flow(to="{payload.key}", call="nats:double", into="payload.twice")
    assert '"twice":6' in good(await shop.run("flow", "test", "f"))
    assert [r["twice"] for r in await shop.results_at(1)] == [6]
    await shop.flow(lambda flow: flow["dead_letters"] == 1)
    await shop.stations("later")
    await shop.command("dls", "resend", "flow~f", "--exact", "--all")
    await shop.flow(lambda flow: flow["written"] == 2)
    assert [r["twice"] for r in await shop.stored("later")] == [8]


@pytest.mark.bulk
async def test_a_new_start_discards_the_open_windows_and_other_changes_keep_them(shop):
    await shop.add_flow()
    await shop.produce(sale("a", 1), sale("b", 1))
    await shop.has_keys(2)
    await shop.command("flow", "set", "f", "--start", "new", "-y")
    await shop.produce(sale("a", 2))
    await shop.has_keys(1)
    await shop.stations("other")
    await shop.command("flow", "set", "f", "--where", "payload.total > 4", "--to", "other", "--window", "60m", "--grace", "5s")
    await shop.produce(sale("a", 4), sale("a", 8))
    assert brief(await shop.results_at(1, target="other")) == [(0, "a", 2, 10)]
    assert (await shop.flow())["missed"] == 0


@pytest.mark.bulk
async def test_apply_exports_an_aggregate_and_changes_it_only_with_a_start(shop):
    async def apply(**fields):
        return await shop.run("apply", "-f", "-", "-y", input=json.dumps({"flows": {"f": SALES | {"grace": "1m", "max_keys": 10} | fields}}))
    await shop.produce(sale("a", 1))
    good(await apply())
    await shop.has_keys(1)
    exported = good(await shop.run("export"))
    assert "- n = count(*)" in exported and "max_keys: 10" in exported
    good(await shop.run("apply", "-f", "-", "--dry-run", "--exit-code", input=exported))
    good(await apply(having="payload.n > 0", start="new"))
    assert brief(await shop.results_at(1.5)) == [(0, "a", 1, 1)]

    code, out, err = await apply(window="2h")
    assert code != 0 and "start: first" in out + err
    code, out, err = await apply(window="2h", start="first")
    assert code == 0 and "discards" in out + err
    assert [r["window_end"] for r in await shop.results_at(3)] == [stamp(1), stamp(2)]


@pytest.mark.bulk
async def test_a_source_without_the_right_keeps_windows_open_and_the_doctor_names_it(shop):
    await shop.stations("refunds")
    await shop.command("user", "add", "ann", "--read", "orders,refunds", "--write", "sales", input=PASSWORD)
    await shop.command("flow", "add", "f", *OPTIONS, "--from", "refunds", "--max-keys", 1, user="ann")
    await shop.produce(sale("a", 10))
    await shop.has_keys(1)
    await shop.command("user", "set", "ann", "--read", "orders")
    await shop.produce(sale("a", -3), stream="refunds$1")
    await shop.flow(lambda flow: flow["state"] == "waiting")
    shop.set_clock(2)

    async def is_reported():
        _, out, _ = await shop.run("doctor", "--json")
        findings = {finding["check"]: finding for finding in json.loads(out)["findings"]}
        if findings.get("flow_window_open", {}).get("details", {}).get("waits_for") != "refunds$1" or "flow_keys_full" not in findings:
            raise Retry(out)
    await patiently(is_reported)
    assert await shop.stored() == []
    await shop.command("user", "set", "ann", "--read", "orders,refunds")
    assert brief(await shop.results_at(3)) == [(0, "a", 2, 7)]
