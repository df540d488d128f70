# SPDX-License-Identifier: Apache-2.0
"""Traces of messages (Nats-Trace-Dest). Where nats-server has the same case, both servers must report the same."""
import asyncio
import json
import subprocess

import pytest

from support.harness import BUILD, eventually
from support.leaf_sites import BINARIES, PAIRS, Sites, drain, settle
from support.replicas import Nodes, all_current

pytestmark = pytest.mark.thebes
ONLY = {"Nats-Trace-Only": "true"}
PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-0"


def events(report):
    """The events without what differs between two runs. Their order after the first is not defined."""
    kept = [{key: value for key, value in event.items() if key not in ("ts", "cid")} for event in report["events"]]
    return kept[:1] + sorted(kept[1:], key=lambda event: json.dumps(event, sort_keys=True))


async def trace(nc, reports, subject, headers=None, count=1, **options):
    await nc.publish(subject, b"body", headers={"Nats-Trace-Dest": reports.subject, **(headers or {})}, **options)
    return [json.loads((await reports.next_msg(timeout=30)).data) for _ in range(count)]


async def beside_nats(make_server, story, **options):
    ours, theirs = [await story(make_server(binary=BINARIES[kind], **options)) for kind in ("thebes", "nats")]
    assert ours == theirs
    return ours


async def test_subscribers_and_streams_are_reported_and_get_no_message_that_is_only_traced(make_server, connect):
    async def story(server):
        nc, other = await connect(server, name="sender", no_echo=True), await connect(server, name="receiver")
        reports, got = await other.subscribe("reports"), await other.subscribe("orders.>")
        await other.subscribe("orders.*", queue="workers")
        await nc.subscribe("orders.new")
        js = other.jetstream(timeout=30)
        await js.add_stream(name="S", subjects=["orders.*"], subject_transform={"src": "orders.*", "dest": "kept.{{wildcard(1)}}"})
        await nc.flush()
        seen = []
        for subject, headers in [("orders.new", ONLY), ("orders.new", {**ONLY, "Nats-Expected-Stream": "T"}), ("nobody", ONLY), ("orders.new", {"A": "b"})]:
            [report] = await trace(nc, reports, subject, headers)
            assert report["server"]["id"] == server.info()["server_id"]
            seen.append((report["request"], events(report)))
        stored = await eventually(lambda: js.stream_info("S"), lambda info: info.state.messages, "the stored message")
        return seen, [m.headers for m in await drain(got)], stored.state.messages, (await js.get_msg("S", 1)).headers

    seen, delivered, stored_count, stored_headers = await beside_nats(make_server, story, jetstream=True)
    assert {"type": "js", "stream": "S", "subject": "kept.new"} in seen[0][1]
    assert delivered == [{"Nats-Trace-Dest": "reports", "A": "b"}] and stored_count == 1
    assert stored_headers["Nats-Trace-Dest"] == "trace disabled"


async def test_request_that_is_only_traced_is_not_executed(make_server, connect):
    nc = await connect(make_server(jetstream=True))
    js, reports = nc.jetstream(timeout=30), await nc.subscribe("reports")
    await js.add_stream(name="S")
    await trace(nc, reports, "$JS.API.STREAM.DELETE.S", ONLY, reply="answer")
    assert (await js.stream_info("S")).config.name == "S"


async def test_report_goes_only_where_the_sender_may_publish(make_server, connect):
    server = make_server(jetstream=True, config="""authorization { users: [{ user: all, password: p },
        { user: few, password: p, permissions: { publish: ["mine.>"], subscribe: { allow: ">", deny: "mine.secret" } } }] }""")
    errors = asyncio.Queue()
    few, admin = await connect(server, user="few", password="p", error_cb=errors.put), await connect(server, user="all", password="p", error_cb=errors.put)
    everything, reports = await admin.subscribe("*"), await few.subscribe("mine.reports")
    await few.subscribe("mine.*")
    await admin.jetstream(timeout=30).add_stream(name="S")
    for nc, destination in [(few, "foreign"), (few, "$JS.API.STREAM.DELETE.S"), (admin, "$JS.API.STREAM.DELETE.S"), (admin, "_GR_.local.1")]:
        await nc.publish("mine.a", headers={"Nats-Trace-Dest": destination})
        assert f'publish to "{destination.lower()}"' in str(await asyncio.wait_for(errors.get(), 30)).lower()
    [denied] = await trace(few, reports, "foreign")
    assert [event["error"] for event in denied["events"]] == ['Permissions Violation for Publish to "foreign"']
    [hidden] = await trace(few, reports, "mine.secret")
    assert hidden["events"][1]["error"] == "Not delivered because subscription denies this subject"
    assert (await admin.jetstream(timeout=30).stream_info("S")).config.name == "S" and everything.pending_msgs == 0


async def test_each_node_on_the_path_reports_and_a_replicated_stream_stores_once(make_server, connect):
    nodes = Nodes(make_server).start()
    nc, far = await connect(nodes[0]), await connect(nodes[1], name="far")
    js, reports, got = nc.jetstream(timeout=30), await nc.subscribe("reports"), await far.subscribe("S")
    await js.add_stream(name="S", num_replicas=3)
    await all_current(nc)
    await settle(nc, far)
    await settle(far, nc)
    for headers in (ONLY, {}):
        first, second = await trace(nc, reports, "S", headers, count=2)
        assert first["hops"] == 1 and second["request"]["header"]["Nats-Trace-Hop"] == ["1"]
        assert events(first)[1:] == [{"type": "eg", "kind": 1, "name": second["server"]["name"], "hop": "1"}, {"type": "js", "stream": "S", "subject": "S"}]
        assert events(second) == [{"type": "in", "kind": 1, "name": first["server"]["name"], "acc": "$G", "subj": "S"},
                                  {"type": "eg", "kind": 0, "name": "far", "sub": "S"}]
    assert (await js.publish("S", b"last")).seq == 2
    assert [(await got.next_msg(timeout=30)).data for _ in range(2)] == [b"body", b"last"]
    shown = subprocess.run([BUILD / "tools/bin/nats", "-s", nodes[0].url(), "--timeout", "30s", "trace", "S"], capture_output=True, text=True, check=True)
    assert '"far"' in shown.stdout and "JetStream" in shown.stdout and "missing" not in shown.stdout


@pytest.mark.parametrize("kinds", [*PAIRS, pytest.param(("nats-2.10", "thebes"), marks=pytest.mark.bulk)], ids="-".join)
async def test_trace_crosses_a_leaf_connection_only_to_a_server_that_has_traces(kinds, make_server, connect):
    sites = Sites(make_server)
    hub = sites.hub(kinds[0])
    servers = [sites.spoke(kinds[1], hub), hub]
    is_old = kinds[0] == "nats-2.10"
    for sender, receiver in [servers] if is_old else [servers, servers[::-1]]:
        nc, far = await connect(sender), await connect(receiver, name="far")
        reports, got = await nc.subscribe("reports"), await far.subscribe("news")
        await settle(nc, far)
        await settle(far, nc)
        path = await trace(nc, reports, "news", ONLY, count=1 if is_old else 2)
        path.sort(key=lambda report: report["events"][0]["kind"])
        if is_old:
            assert path[0]["events"][1]["error"] == "Not delivered because remote does not support message tracing"
        else:
            assert path[0]["events"][1]["hop"] == "1" and events(path[1])[1:] == [{"type": "eg", "kind": 0, "name": "far", "sub": "news"}]
        await nc.publish("news", b"real")
        assert (await got.next_msg(timeout=30)).data == b"real"
        await nc.close()
        await far.close()


ACCOUNTS = """accounts {
    A { users: [{user: a, password: p}], mappings { old: news }, msg_trace { dest: sampled }
        exports: [{stream: news}], imports: [{service: {account: B, subject: open}}, {service: {account: B, subject: closed}}] }
    B { users: [{user: b, password: p}], exports: [{service: open, allow_trace: true}, {service: closed}]
        imports: [{stream: {account: A, subject: news}, prefix: a, allow_trace: true}] }
    C { users: [{user: c, password: p}], imports: [{stream: {account: A, subject: news}}] } }"""


async def test_trace_enters_only_the_accounts_that_allow_it(make_server, connect):
    server = make_server(config=ACCOUNTS)
    a, b, c = [await connect(server, user=name, password="p", name=name) for name in "abc"]
    reports, sampled, in_b, in_c = await a.subscribe("reports"), await a.subscribe("sampled"), await b.subscribe(">"), await c.subscribe(">")
    for nc in (b, c):
        await nc.flush()

    async def path(subject, headers):
        return [(event["type"], event.get("acc"), event.get("to")) for event in (await trace(a, reports, subject, headers))[0]["events"][1:]]

    for headers in (ONLY, {}):
        assert [step for step in await path("old", headers) if step[1] != "C"] == [("sm", None, "news"), ("se", "B", "a.news"), ("eg", "B", None)]
        assert await path("open", headers) == [("si", "B", "open"), ("eg", "B", None)]
        assert "eg" not in [kind for kind, _, _ in await path("closed", headers)]
    for flag in "01":
        await a.publish("nobody", headers={"traceparent": PARENT + flag})
    assert json.loads((await sampled.next_msg(timeout=30)).data)["request"]["header"] == {"traceparent": [PARENT + "1"]}
    for nc in (b, c):
        await nc.flush()
    assert [(m.subject, m.headers["Nats-Trace-Dest"]) for m in await drain(in_b) + await drain(in_c)] == [
        ("a.news", "reports"), ("open", "reports"), ("closed", "trace disabled"), ("news", "trace disabled")]
