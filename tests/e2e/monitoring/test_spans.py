# SPDX-License-Identifier: Apache-2.0
"""Spans of messages with a sampled traceparent, as a collector receives them by OTLP over HTTP."""
import asyncio
import http.server
import json
import socket
import subprocess
import threading
import urllib.request

import pytest

from support.cli_run import thebes
from support.harness import BUILD, eventually, free_port, nth_seq
from support.memphis_sdks import CONFIG
from support.replicas import Nodes, lead_at, request
from test_trace import pull

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]

TRACE, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
SAMPLED = {"traceparent": f"00-{TRACE}-{PARENT}-01"}


class Received:
    """The bodies of the requests that a collector has accepted."""

    def __init__(self):
        self.bodies = []

    async def spans(self, count):
        async def so_far():
            return [{**span, **{a["key"]: next(iter(a["value"].values())) for a in resource["resource"]["attributes"] + span["attributes"]}}
                    for body in list(self.bodies) for resource in body["resourceSpans"] for scope in resource["scopeSpans"] for span in scope["spans"]]
        return await eventually(so_far, lambda spans: len(spans) >= count, f"{count} spans")


@pytest.fixture
def collector():
    """Answers with the statuses in `refusals`, and then accepts."""
    received = Received()
    received.refusals, received.requests = [], []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            status = received.refusals.pop(0) if received.refusals else 200
            received.requests.append((self.path, self.headers["Content-Type"], self.headers["Authorization"]))
            if status == 200:
                received.bodies.append(body)
            self.send_response(status)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as site:
        threading.Thread(target=site.serve_forever, args=(0.02,)).start()
        received.config = f'tracing {{ endpoint: "http://127.0.0.1:{site.server_port}", headers: ["Authorization: Bearer s3cret"] }}\n'
        yield received
        site.shutdown()


async def add_stream(nc, replicas=1):
    assert "error" not in await request(nc, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": replicas}, timeout=30)
    config = {"durable_name": "g", "ack_policy": "explicit", "ack_wait": 600 * 10**9}
    assert "error" not in await request(nc, "CONSUMER.DURABLE.CREATE.S.g", {"stream_name": "S", "config": config}, timeout=30)


async def consume(nc, answer):
    message = await pull(nc, "S", "g")
    await nc.request(message.reply, answer, timeout=30)
    return message


async def check_the_spans_of_a_message(nc, received):
    await add_stream(nc)
    for header in (f"00-{TRACE}-{PARENT}-00", f"00-{'0' * 32}-{PARENT}-01", "nonsense"):
        await nc.request("s", b"not traced", headers={"traceparent": header}, timeout=30)
        await consume(nc, b"+ACK")
    await nc.request("s", b"order", headers=SAMPLED, timeout=30)
    await consume(nc, b"-NAK")
    assert (await consume(nc, b"+ACK")).headers == SAMPLED

    spans = publish, store, deliver, nak, again, ack = await received.spans(6)
    assert [s["name"] for s in spans] == ["publish S", "store S", "deliver S", "ack S", "deliver S", "ack S"]
    assert [s["parentSpanId"] for s in spans] == [PARENT, *(s["spanId"] for s in (publish, publish, deliver, publish, again))]
    assert len({s["spanId"] for s in spans}) == 6 and {(s["traceId"], s["thebes.sequence"], s["service.name"]) for s in spans} == {(TRACE, str(nth_seq(4)), "thebes")}
    assert [s["thebes.outcome"] for s in (publish, nak, ack)] == ["stored", "nak", "ack"] and nak["status"]["code"] == 2 and not ack.get("status")
    assert (again["messaging.consumer.group.name"], again["thebes.deliveries"]) == ("g", "2")
    times = [publish["startTimeUnixNano"], store["startTimeUnixNano"], *(s["endTimeUnixNano"] for s in (store, deliver, nak, again, ack))]
    assert times == sorted(times) and times[0] < times[-1]


async def test_a_sampled_message_gets_spans_that_reach_a_busy_collector_once(make_server, connect, collector):
    collector.refusals += [429, 503]
    server = make_server(config=CONFIG + collector.config, jetstream=True)
    nc = await connect(server)
    await check_the_spans_of_a_message(nc, collector)
    assert set(collector.requests) == {("/v1/traces", "application/json", "Bearer s3cret")}

    for more in ({"Nats-Msg-Id": "a"}, {"Nats-Msg-Id": "a"}, {"Nats-Expected-Stream": "other"}):
        await nc.request("s", b"order", headers={**SAMPLED, **more}, timeout=30)
    assert server.stop() == 0  # sends what is queued
    assert [s["thebes.outcome"] for s in (await collector.spans(10))[6:]] == ["stored", "stored", "duplicate", "rejected"]
    assert server.log_text().count("spans are not exported") == 1 and "s3cret" not in server.log_text()


@pytest.mark.bulk
async def test_the_receiver_of_the_opentelemetry_collector_understands_the_spans(make_server, connect):
    address, received = f"127.0.0.1:{free_port()}", Received()
    with subprocess.Popen([BUILD / "tools" / "bin" / "otlp_receiver", address], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as receiver:
        assert receiver.stdout.readline() == "ready\n"
        reader = threading.Thread(target=lambda: [received.bodies.append(json.loads(line)) for line in receiver.stdout])
        reader.start()
        try:
            server = make_server(config=f'{CONFIG}\ntracing {{ endpoint: "http://{address}" }}', jetstream=True)
            await check_the_spans_of_a_message(await connect(server), received)
        finally:
            receiver.stdin.close()
            reader.join()


async def test_a_collector_that_never_answers_costs_spans_and_no_message(make_server, connect):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        server = make_server(config=f'{CONFIG}\ntracing {{ endpoint: "http://127.0.0.1:{silent.getsockname()[1]}" }}', jetstream=True)
        nc = await connect(server)
        await add_stream(nc)
        for _ in range(20):
            answers = await asyncio.gather(*(nc.request("s", b"order", headers=SAMPLED, timeout=60) for _ in range(400)))
        assert json.loads(answers[-1].data)["seq"] == 8000
        with urllib.request.urlopen(f"{server.monitoring}/varz", timeout=30) as page:
            counters = json.load(page)["thebes"]["counters"]
        assert counters["spans_dropped"] > 0 and counters["spans_exported"] == 0
        assert server.stop() == 0


async def test_a_new_leader_continues_the_trace(make_server, connect, collector):
    nodes = Nodes(make_server, config=collector.config).start()
    nc = await connect(nodes[0])
    await add_stream(nc, replicas=3)
    await lead_at(nc, "n1")
    await nc.request("s", b"order", headers=SAMPLED, timeout=30)
    await lead_at(nc, "n2")
    await consume(nc, b"+ACK")
    spans = {s["name"]: s for s in await collector.spans(4)}
    assert spans["deliver S"]["parentSpanId"] == spans["publish S"]["spanId"]
    assert [spans[name]["service.instance.id"] for name in ("publish S", "ack S")] == ["n1", "n2"]


@pytest.mark.parametrize("setting", ['endpoint: "collector:4318"', 'endpoint: "http://127.0.0.1:1", headers: ["no colon"]'])
def test_a_wrong_setting_is_refused(tmp_path, setting):
    (path := tmp_path / "server.conf").write_text(f"jetstream: true\ntracing {{ {setting} }}")
    code, out, err = thebes("server", "-t", "-c", path)
    assert code != 0 and "tracing." in out + err
