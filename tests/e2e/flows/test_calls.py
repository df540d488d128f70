# SPDX-License-Identifier: Apache-2.0
"""`--call`: flows that ask a service over NATS or HTTP."""
import asyncio
import base64
import hmac
import json
import threading
from collections import Counter, defaultdict

import pytest

from connectors.connector_tools import PASSWORD, Redis
from connectors.http_tools import KeepingReceiver
from flows.test_flows_under_kills import check_outputs, last_seq, produce
from functions.function_bed import ECHO, enabled
from monitoring.exposition import Scrape, promtool
from support.cli_run import bad, good, lines, thebes
from support.harness import nth_seq
from support.replicas import Nodes, leader_of, request

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]
KEY = "0123456789abcdef"
FLOW = ("flow", "add", "f", "--from", "in", "--to", "out")


class Site:
    """The stations `in` and `out`. Commands run in a thread, so that a service of the test can answer meanwhile."""

    def __init__(self, server, nc, login):
        self.server, self.nc, self.login, self.asked = server, nc, login, []

    async def run(self, *words, login=None, **how):
        return await asyncio.to_thread(thebes, *words, "--server", self.server.url(*(login or self.login)), "--timeout", "30s", **how)

    async def __call__(self, *words, **how):
        return good(await self.run(*words, **how))

    async def produce(self, *payloads, **headers):
        for payload in payloads:
            await self.nc.jetstream().publish("in$1.final", str(payload).encode(), headers=headers or None, timeout=30)

    async def serve(self, answer=lambda m: m.data):
        """`answer` returns the payload, an error code, or None for no answer."""
        async def handle(m):
            self.asked.append(m)
            result = answer(m)
            if isinstance(result, bytes):
                await self.nc.publish(m.reply, result)
            elif result:
                await self.nc.publish(m.reply, headers={"Nats-Service-Error-Code": str(result), "Nats-Service-Error": "sorry"})
        await self.nc.subscribe("svc", cb=handle)
        await self.nc.flush()

    async def flow(self, happened=lambda flow: flow["lag"] == 0 and flow["state"] == "running"):
        for _ in range(2000):
            if happened(flow := await request(self.nc, "THEBES.FLOW.INFO.f", timeout=30)):
                return flow
            await asyncio.sleep(0.03)
        raise TimeoutError(flow)

    async def waits(self, reason):
        await self.flow(lambda flow: reason in flow.get("trouble", ""))

    async def outputs(self):
        await self.flow()
        stored = [await self.nc.jetstream().get_msg("out$1", seq + 1) for seq in range(nth_seq(0), await last_seq(self.nc, "out$1"))]
        return [(m.data or b"").decode() for m in stored]

    def reload(self, config):
        (self.server.directory / "server.conf").write_text(config)
        self.server.reload()


@pytest.fixture
def open_site(make_server, connect):
    async def make(config="", login=(), stations=("in", "out")):
        server = make_server(jetstream=True, config=config)
        site = Site(server, await connect(server, **dict(zip(("user", "password"), login, strict=False))), login)
        for name in stations:
            await site("station", "add", name)
        return site
    return make


def response(status, body=b"", more=b""):
    return b"HTTP/1.1 %d X\r\n%sContent-Length: %d\r\n\r\n%s" % (status, more, len(body), body)


async def test_calls_run_in_parallel_and_outputs_keep_their_order(open_site):
    site = await open_site()
    await site.produce(*(f'{{"n":{n}}}' for n in range(4)), Color="red", **{"Idempotency-Key": "forged"})
    await site.serve(lambda m: None)
    await site(*FLOW, "--call", "nats:svc?timeout_s=300", "--into", "payload.a.b", "--parallel", 3)
    await site.flow(lambda _: len(site.asked) >= 3)
    await site.nc.flush()
    assert len(site.asked) == 3
    for n in (2, 2, 1, 0, 3):
        await site.flow(lambda _, n=n: len(site.asked) > n)
        await site.nc.publish(site.asked[n].reply, b" [%d.50]\n" % n)
    assert await site.outputs() == [f'{{"n":{n},"a":{{"b":[{n}.50]}}}}' for n in range(4)]
    assert len({m.headers.pop("Idempotency-Key") for m in site.asked}) == len(site.asked) == 4
    assert site.asked[1].headers == {"Color": "red", "Thebes-Cause": f"in$1:{nth_seq(2)}", "Thebes-Subject": "in$1.final"}
    assert "4, of which 0 failed" in await site("flow", "info", "f")


async def test_an_empty_answer_for_a_field_is_null(open_site):
    site = await open_site()
    await site.serve(lambda m: b"" if m.data == b'{"n":1}' else b"7")
    await site.produce('{"n":1}', '{"n":2}')
    await site(*FLOW, "--call", "nats:svc", "--into", "payload.risk")
    assert await site.outputs() == ['{"n":1,"risk":null}', '{"n":2,"risk":7}']


async def test_answers_refuse_or_delay_a_message(open_site):
    site = await open_site()
    answers = {b"first": b"1", b"busy": 503, b"empty": b"", b"unknown": 404, b"odd": "E_ODD", b"last": b"6"}
    await site.produce(*(payload.decode() for payload in answers))
    await site(*FLOW, "--call", "nats:svc")
    await site.waits("service svc: nobody listens")
    await site.serve(lambda m: answers[m.data])
    await site.waits("error 503: sorry")
    assert await last_seq(site.nc, "out$1") == 1
    answers[b"busy"] = b"2"
    assert await site.outputs() == ["1", "2", "6"]
    assert [data for data, count in Counter(m.data for m in site.asked).items() if count > 1] == [b"busy"]
    assert len({m.headers["Idempotency-Key"] for m in site.asked}) == len(answers)
    assert [(await site.flow())[count] for count in ("dropped", "failed")] == [0, 3]

    preview = lines(await site.run("flow", "test", "f", "--json"))
    assert [m["outcome"] for m in preview] == ["written", "written", "failed", "failed", "failed", "written"]
    assert "its answer is empty" in preview[2]["reason"]
    assert preview[3]["reason"] == "service svc: error 404: sorry" and site.asked[-1].headers["Thebes-Flow-Test"] == "true"
    assert len({m.headers["Idempotency-Key"] for m in site.asked}) == 2 * len(answers)

    answers.update({b"empty": b"3", b"unknown": b"4", b"odd": b"5"})
    await site("dls", "resend", "in", "--all")
    await site.flow(lambda flow: flow["written"] == 6)
    assert await site.outputs() == ["1", "2", "6", "3", "4", "5"]


async def test_http_calls_are_signed_parallel_and_judged_by_their_status(open_site):
    site = await open_site("max_payload: 10000\n")
    together = threading.Barrier(3, timeout=50)
    answers = {b"a": response(200, b"A", b"Content-Type: text/x-a\r\n"), b"b": response(204), b"c": response(422, b"bad key " + KEY.encode()),
               b"large": response(200, b"x" * 20000), b"cut": response(200, b"whole")[:-2], b"last": response(201, b"Z")}

    def answer(r):
        if len(r.body) == 1:
            together.wait()
        r.close_connection = r.body == b"cut"
        return answers[r.body]

    with KeepingReceiver() as service:
        service.answer = answer
        await site("connector", "add", "c", service.url + "/v1", "--secret-file", "-", input=KEY)
        await site.produce(*(payload.decode() for payload in answers))
        await site(*FLOW, "--call", "c:score", "--parallel", 3)
        await site.waits("connector c: ")
        answers[b"cut"] = response(503)
        await site.waits("HTTP status 503")
        answers[b"cut"] = response(200, b"whole")
        assert await site.outputs() == ["A", "whole", "Z"]
    for path, headers, body, _ in service.requests:
        signed = f"{headers['Idempotency-Key']}.{headers['webhook-timestamp']}.".encode() + body
        assert path == "/v1/score" and headers["webhook-signature"] == "v1," + base64.b64encode(hmac.digest(KEY.encode(), signed, "sha256")).decode()
    assert (await site.nc.jetstream().get_msg("out$1", 1)).headers["Content-Type"] == "text/x-a"
    log = await site("flow", "logs", "f")
    assert "HTTP status 422: bad key" in log and KEY not in log and "exceeds the max_payload of 10000" in log
    bad(await site.run("connector", "rm", "c", "-y"), 1, "flow")


@pytest.mark.bulk
async def test_invalid_calls_are_refused(open_site):
    site = await open_site()
    await site("connector", "add", "cache", f"redis://127.0.0.1:{site.server.port}")
    for reason, fields in {
        "nats:SUBJECT": {"call": "svc"}, "wildcards": {"call": "nats:a.*"}, "begin with $": {"call": "nats:$JS.API.INFO"}, "must be valid": {"call": "nats:"},
        "expressions": {"call": "nats:a.{payload.b}"}, "connector add": {"call": "http://localhost/x"}, "a stream stores": {"call": "nats:out$1.final"},
        "1 to 300": {"call": "nats:a?timeout_s=0"}, "options": {"call": "nats:a?b=1"}, "kind http": {"call": "cache:x"}, "gone": {"call": "gone:x"},
        "need call": {"into": "payload.a"}, "a field": {"call": "nats:a", "into": "header['A']"}, "1 to 256": {"call": "nats:a", "parallel": 257},
    }.items():
        assert reason in (await request(site.nc, "THEBES.FLOW.ADD.f", {"from": ["in"], "to": "out", **fields}))["error"]["description"]


@pytest.mark.bulk
async def test_into_needs_json_and_a_tombstone_passes(open_site):
    site = await open_site('http: "127.0.0.1:-1"\n')
    answers = {b'{"a":1}': b"null", b"{}": b'1,"b":2', b"[]": b"1"}
    await site.serve(lambda m: answers[m.data])
    await site.produce("text", *(payload.decode() for payload in answers))
    await site.produce("", **{"Kafka-Tombstone": "true"})
    await site(*FLOW, "--call", "nats:svc", "--into", "payload.a")
    assert await site.outputs() == ['{"a":null}', ""] and len(site.asked) == 3
    metrics = Scrape(site.server).text
    assert 'thebes_flow_call_errors_total{account="$G",flow="f",stream="in$1"} 2' in metrics and promtool("check", "metrics", input=metrics) == ""
    log = await site("flow", "logs", "f")
    assert all(text in log for text in ("the payload is not JSON", "a field: it is not JSON", "another type"))
    await site("flow", "set", "f", "--call", "")
    assert "into" not in (await site.flow())["definition"]


@pytest.mark.bulk
async def test_a_late_answer_is_ignored_and_a_stuck_message_can_be_given_up(open_site):
    site = await open_site()
    await site.serve(lambda m: None if m.data == b"stuck" else m.data)
    await site.produce("stuck", "next")
    await site(*FLOW, "--call", "nats:svc?timeout_s=1")
    await site.waits("no answer within timeout_s=1")
    await site.nc.publish(site.asked[0].reply, b"late")
    await site("group", "give-up", "in", "flow~f", 1)
    assert await site.outputs() == ["next"]


@pytest.mark.bulk
async def test_calls_have_the_rights_of_the_flows_user(open_site):
    def users(publish, subscribe="none"):
        return f"""authorization {{ users: [{{user: root, password: pw}},
            {{user: ann, password: pw, permissions: {{publish: {{deny: ["{publish}"]}}, subscribe: {{deny: ["{subscribe}"]}}}}}}] }}\n"""
    site, ann = await open_site(users("other"), ("root", "pw")), ("ann", "pw")
    await site.serve()
    await site("connector", "add", "c", f"http://127.0.0.1:{site.server.port}")
    for words in (FLOW, ("flow", "test", "--from", "in")):
        bad(await site.run(*words, "--call", "nats:other", login=ann), 1, "ann", "other")
        bad(await site.run(*words, "--call", "c:x", login=ann), 1, "connector")
    await site(*FLOW, "--call", "nats:svc?inbox_prefix=_ANN", login=ann)
    for number, (config, reason) in enumerate([(users("svc"), "not allowed to publish to svc"), (users("other", "_ANN.>"), "subscribe below _ANN")]):
        site.reload(config)
        await site.flow(lambda _, number=number: site.server.log_text().count("Reloaded server") == 2 * number + 1)
        await site.produce(number)
        await site.waits(reason)
        assert len(site.asked) == number
        site.reload(users("other"))
        assert len(await site.outputs()) == number + 1


@pytest.mark.bulk
async def test_outbound_allow_applies_and_a_waiting_sink_repeats_no_call(open_site):
    site = await open_site('outbound_allow: ["127.0.0.2"]\n')
    status = {"/call": 200, "/sink": 503}
    with KeepingReceiver() as service:
        service.answer = lambda r: response(status[r.path], r.body + b"!")
        await site("connector", "add", "c", service.url)
        await site.produce(1, 2, 3)
        await site("flow", "add", "f", "--from", "in", "--call", "c:call", "--to", "c:sink")
        await site.waits("outbound_allow")
        bad(await site.run("flow", "test", "f"), 1, "outbound_allow")
        assert service.requests == []
        site.reload('outbound_allow: ["127.0.0.1", "::1"]\n')
        await site.flow(lambda _: service.bodies().count("1!") >= 2)
        status["/sink"] = 200
        await site.flow()
    assert sorted(body for body in service.bodies() if "!" not in body) == ["1", "2", "3"]
    assert [body for body in service.bodies() if "!" in body][-3:] == ["1!", "2!", "3!"]


@pytest.mark.bulk
async def test_a_changed_connector_or_flow_cancels_the_calls_in_flight(open_site):
    site, released = await open_site(), threading.Event()
    with KeepingReceiver() as service:
        service.answer = lambda r: released.wait(100) and response(200, r.body)
        await site("connector", "add", "c", service.url)
        await site.produce(1, 2)
        for step, words in enumerate([(*FLOW, "--call", "c:"), ("connector", "set", "c", "--option", "timeout_s=200"), ("flow", "set", "f", "--parallel", 2)]):
            await site(*words)
            await site.flow(lambda _, step=step: len(service.requests) >= 2 * step + 2)
        released.set()
        assert await site.outputs() == ["1", "2"]


@pytest.mark.bulk
async def test_a_call_stands_between_a_connector_and_a_function(open_site, tmp_path):
    site = await open_site(enabled("timeout: 60s"))
    await site.serve(lambda m: b'{"n":%s}' % m.data if int(m.data) % 2 else b"")
    await site("function", "add", "echo", "-", "--language", "python", input=ECHO["python"])
    with Redis(tmp_path) as redis:
        redis.add("in", range(200))
        await site("connector", "add", "cache", redis.url, "--secret-file", "-", input=PASSWORD)
        await site("flow", "add", "f", "--from", "cache:in", "--call", "nats:svc", "--function", "echo", "--to", "out")
        await site.flow(lambda flow: flow["read"] == 200)
        assert [json.loads(text)["n"] for text in await site.outputs()] == list(range(1, 200, 2)) and len(site.asked) == 200


@pytest.mark.bulk
async def test_an_aggregate_calls_for_its_results(open_site):
    site = await open_site()
    await site.serve(lambda m: b"%d" % (2 * json.loads(m.data)["total"]))
    await site.produce('{"n":21}')
    await site(*FLOW, "--window", "none", "--select", "total = sum(payload.n)", "--call", "nats:svc", "--into", "payload.twice")
    await site.flow(lambda flow: flow["written"] == 1)
    assert [json.loads(text)["twice"] for text in await site.outputs()] == [42] and len(site.asked) == 1
    assert '"twice":42' in await site("flow", "test", "f")


@pytest.mark.bulk
async def test_into_decodes_protobuf(open_site, tmp_path):
    site = await open_site()
    (tmp_path / "order.proto").write_text('syntax = "proto3"; message Order { int32 n = 1; }')
    await site("schema", "add", "order", tmp_path / "order.proto")
    await site("schema", "attach", "order", "in")
    await site.serve()
    await site.produce("\x08\x07")
    await site(*FLOW, "--call", "nats:svc", "--into", "payload.echo")
    assert [json.loads(text) for text in await site.outputs()] == [{"n": 7, "echo": {"n": 7}}]


@pytest.mark.bulk
async def test_a_restored_flow_repeats_an_open_call_with_its_key(open_site, tmp_path):
    site, restored = await open_site(), await open_site(stations=())
    await site.serve(lambda m: 503 if m.data == b"2" else m.data)
    await site.produce(1, 2)
    await site(*FLOW, "--call", "nats:svc")
    await site.waits("503")
    await site("backup", tmp_path / "backup")
    await restored.serve()
    await restored("restore", tmp_path / "backup", "--skip-sequences", 0)
    await restored("flow", "resume", "f")
    assert await restored.outputs() == ["1", "2"]
    assert restored.asked[-1].headers == site.asked[-1].headers


@pytest.mark.bulk
@pytest.mark.timeout(900)
async def test_outputs_are_stored_once_while_leaders_are_killed(make_server, connect):
    nodes = Nodes(make_server, journal="slot_size: 8MB, slot_count: 4").start()
    site = Site(nodes[0], await connect(nodes[0], allow_reconnect=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05), ())
    victims, step = ("in$1", "middle$1", "out$1", "in$2"), 300
    for name, partitions in (("in", 2), ("middle", 1), ("out", 1)):
        await site("station", "add", name, "--partitions", partitions, "--replicas", 3)
    await site.serve(lambda m: b"true")
    with KeepingReceiver() as service:
        service.answer = lambda r: response(200, r.body)
        await site("connector", "add", "c", service.url)
        await site("flow", "add", "first", "--from", "in", "--call", "nats:svc?timeout_s=2", "--into", "payload.seen", "--to", "middle")
        await site("flow", "add", "f", "--from", "middle", "--call", "c:", "--parallel", 4, "--to", "out")
        for kill, stream in enumerate(victims):
            victim, calls = nodes[await leader_of(site.nc, stream)], site.asked if stream.startswith("in") else service.requests
            before = len(calls)
            for source in ("in$1", "in$2"):
                await produce(site.nc, source, step * kill, step * (kill + 1))
            while len(calls) < before + 50:
                await asyncio.sleep(0.001)
            victim.kill()
            victim.start()
            await asyncio.to_thread(nodes.ready)
        while await last_seq(site.nc, "out$1") < 2 * step * len(victims):
            await asyncio.sleep(0.05)
        await site.flow()
    await check_outputs(site.nc, step * len(victims))
    keys = defaultdict(set)
    for headers, body in [(m.headers, m.data) for m in site.asked] + [r[1:3] for r in service.requests]:
        keys[body].add(headers["Idempotency-Key"])
    assert len(set().union(*keys.values())) == len(keys) == 4 * step * len(victims)
    print(f"{len(site.asked)} calls over NATS and {len(service.requests)} over HTTP for {len(keys) // 2} messages")
