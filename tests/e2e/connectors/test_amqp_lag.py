# SPDX-License-Identifier: Apache-2.0
"""The lag and the gaps of RabbitMQ's queues, and what a full store does to a quorum queue."""
import json

import pytest

from connector_tools import Receiver
from exposition import RULE_SERIES_OF_SOURCES, Scrape
from pipeline import Pipeline
from support.cli_run import good
from support.harness import free_port
from test_amqp_waits import QUORUM, STREAM, Queues

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk, pytest.mark.xdist_group("amqp")]


@pytest.fixture(scope="module")
def rabbit():
    with Queues(4) as server:
        server.url = f"amqp://shop@127.0.0.1:{server.port}"
        yield server


def test_a_full_store_costs_a_quorum_queue_no_deliveries(rabbit, make_server):
    p = Pipeline(make_server(jetstream=True, config="jetstream { max_file_store: 1MB }"))
    good(p.run("station", "add", "filler"))
    p.run("produce", "filler", input=f"{'x' * 999}\n" * 2000)
    rabbit.declare("orders", **QUORUM)
    rabbit.send("orders", [f"{n:1000}" for n in range(100)])
    p.connect(rabbit.url)
    p.read_from("orders")
    p.await_text("cannot write to its inbox")
    # Three measurements take longer than reconnects would need to reach the delivery limit.
    times = set()
    p.until(lambda: times.add(p.info()["sources"][0].get("measured")) or len(times - {None}) >= 3, "three measurements")
    good(p.run("station", "rm", "filler", "-y"))
    messages = p.messages(100)
    assert [int(m["payload"]) for m in messages] == list(range(100))
    assert max(int(m["headers"].get("x-delivery-count", 0)) for m in messages) == 0


@pytest.mark.parametrize("kind", [QUORUM, STREAM], ids=["quorum", "stream"])
def test_lag_of_a_paused_flow_is_shown_everywhere(rabbit, make_server, kind):
    queue, port = kind["x-queue-type"], free_port()
    p = Pipeline(make_server(jetstream=True, config=f'http: "127.0.0.1:{port}"'))
    rabbit.declare(queue, **kind)
    rabbit.send(queue, range(10))
    p.connect(rabbit.url)
    p.read_from(queue)
    p.await_count(10)
    p.until(lambda: p.info().get("source_lag") == 0, "a lag of 0")
    p.pause()
    rabbit.send(queue, range(10, 1510))
    p.until(lambda: p.info().get("source_lag") == 1500, "the lag")
    assert f"c:{queue}: lag 1500 messages" in p.story()
    metrics = Scrape(p.server)
    assert metrics.value(RULE_SERIES_OF_SOURCES["amqp"], flow="f") == 1500 and not metrics.find(RULE_SERIES_OF_SOURCES["postgres"])
    findings = json.loads(p.run("doctor", "--stuck-after", "1ms", "--json")[1])["findings"]
    assert [f["details"]["source_lag"] for f in findings if f["check"] == "flow_source_lags"] == [1500]
    with Receiver() as hook:
        good(p.run("alert", "add", "a", "--on", "lag", "--interval", "100ms", "--webhook", hook.url))
        p.until(lambda: any(b"flow f is 1500 messages behind its source" in r.body for r in hook.accepted), "the alert")
        p.resume()
        p.until(lambda: len(hook.accepted) > 1, "the end of the alert")
    p.until(lambda: p.info().get("source_lag") == 0 and p.count() == 1510, "the end of the lag")


def test_a_stream_that_was_created_again_is_a_stored_gap(rabbit, make_server):
    p = Pipeline(make_server(jetstream=True))
    rabbit.declare("renewed", **STREAM)
    rabbit.send("renewed", range(10))
    p.connect(rabbit.url)
    p.read_from("renewed")
    p.await_count(10)
    p.pause()
    with rabbit.channel() as channel:
        channel.queue_delete("renewed")
    rabbit.declare("renewed", **STREAM)
    rabbit.send("renewed", range(10, 30))
    p.resume()
    p.await_count(30)
    p.server.again()
    p.until(lambda: p.info()["state"] == "running", "the start")
    assert p.info()["missed"] == 1 and "missed an unknown number at" in p.story()
