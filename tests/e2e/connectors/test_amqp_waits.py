# SPDX-License-Identifier: Apache-2.0
"""What waits, restarts and bad messages do to the queues of a real RabbitMQ, in versions 3 and 4."""
import base64
import json
import subprocess

import pytest

from pipeline import Pipeline
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good
from test_amqp import Rabbit

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk, pytest.mark.xdist_group("amqp")]

QUORUM = {"x-queue-type": "quorum", "x-delivery-limit": 3}
STREAM = {"x-queue-type": "stream"}
TEXTS = ("Content-Type", "Amqp-Correlation-Id", "Amqp-Reply-To", "Amqp-Type")


class Queues(Rabbit):
    def send(self, queue, payloads, **properties):
        """Only classic queues have transactions."""
        import pika

        with self.channel() as channel:
            payloads = [payload if isinstance(payload, bytes) else str(payload) for payload in payloads]
            for payload in payloads[:-1]:
                channel.basic_publish("", queue, payload, pika.BasicProperties(delivery_mode=2, **properties))
            channel.confirm_delivery()
            channel.basic_publish("", queue, payloads[-1], pika.BasicProperties(delivery_mode=2, **properties))

    def take(self, queue):
        """Returns (properties, body) of the messages that are ready."""
        with self.channel() as channel:
            return [got[1:] for got in iter(lambda: channel.basic_get(queue, auto_ack=True), (None, None, None))]

    def first_offset(self, stream):
        with self.channel() as channel:
            channel.basic_qos(prefetch_count=1)
            return next(channel.consume(stream, arguments={"x-stream-offset": "first"}))[1].headers["x-stream-offset"]

    def evaluate(self, erlang):
        """Starts faster than rabbitmqctl."""
        subprocess.run(["erl", "-noshell", "-sname", "test@localhost", "-eval", f"ok = rpc:call(rabbit@localhost, {erlang}), halt()."],
                       env=self.env, cwd=self.directory, check=True, timeout=120, **self.identity)


@pytest.fixture(scope="module", params=[3, 4])
def rabbit(request):
    with Queues(request.param, "max_message_size = 500000") as server:
        server.url = f"amqp://shop@127.0.0.1:{server.port}"
        yield server


@pytest.fixture
def small(make_server):
    return Pipeline(make_server(jetstream=True, config="max_payload: 100000"))


def encoded(data):
    return f"=?binary?B?{base64.b64encode(data).decode()}?="


def payloads(pipeline, count):
    return [m["payload"] for m in pipeline.messages(count)]


def test_a_source_that_waits_at_a_large_message_spends_no_deliveries(rabbit, small):
    rabbit.declare("orders", **QUORUM)
    rabbit.send("orders", [*range(100), "x" * 200000, *range(100, 500)])
    small.connect(rabbit.url)
    small.read_from("orders")
    small.await_text("raise max_payload")
    small.until(lambda: rabbit.declare("orders", **QUORUM) == (401, 0), "the return of the messages")
    small.server.again()
    small.await_text("raise max_payload")
    small.until(lambda: rabbit.declare("orders", **QUORUM) == (401, 0), "the return of the large message")
    good(small.run("connector", "set", "c", "--option", "oversize=skip"))
    messages = small.messages(500)
    assert [m["payload"] for m in messages] == [str(n) for n in range(500)]
    assert max(int(m["headers"].get("x-delivery-count", 0)) for m in messages) == 1


def test_a_blocked_source_goes_on_when_the_message_is_removed(rabbit, small):
    rabbit.declare("blocked", **QUORUM)
    rabbit.send("blocked", ["x" * 200000, *range(3000)])
    small.connect(rabbit.url)
    small.read_from("blocked?prefetch=300")
    small.await_text("raise max_payload")
    small.until(lambda: rabbit.declare("blocked", **QUORUM) == (3001, 0), "the return of the messages")
    with rabbit.channel() as channel:
        assert len(channel.basic_get("blocked", auto_ack=True)[2]) == 200000
    assert payloads(small, 3000) == [str(n) for n in range(3000)]
    assert rabbit.declare("blocked", **QUORUM) == (0, 1)


def test_a_source_whose_target_waits_gives_its_messages_back_once(rabbit, pipeline):
    """80 MB are more than the flow takes in."""
    rabbit.declare("held", **QUORUM)
    rabbit.send("held", [f"{n:400000}" for n in range(200)])
    pipeline.connect(rabbit.url)
    good(pipeline.run("flow", "add", "f", "--from", "c:held", "--to", "c:later"))
    pipeline.await_text("NOT_FOUND")
    pipeline.until(lambda: (state := rabbit.declare("held", **QUORUM))[0] > 0 and state[1] == 0, "the return of the messages")
    good(pipeline.run("flow", "set", "f", "--to", "s"))
    assert [int(data) for data in payloads(pipeline, 200)] == list(range(200))


def test_a_stream_is_read_once_from_where_the_source_was(rabbit, pipeline):
    rabbit.declare("log", **STREAM)
    rabbit.send("log", range(3000))
    pipeline.connect(rabbit.url)
    pipeline.read_from("log?prefetch=100")
    pipeline.await_count(1)
    pipeline.server.again()
    pipeline.await_count(3000)
    pipeline.pause()
    rabbit.send("log", range(3000, 3010))
    pipeline.resume()
    assert payloads(pipeline, 3010) == [str(n) for n in range(3010)]
    assert "the stream log" not in pipeline.story()


def test_a_stream_source_can_begin_with_new_messages(rabbit, pipeline):
    rabbit.declare("news", **STREAM)
    rabbit.send("news", ["old"])
    pipeline.connect(rabbit.url)
    pipeline.read_from("news?start=new")
    pipeline.until(lambda: pipeline.info()["state"] == "running", "the beginning")
    rabbit.send("news", ["new"])
    assert payloads(pipeline, 1) == ["new"]


def test_a_stream_that_is_truncated_or_created_again_is_a_gap(rabbit, pipeline):
    short = STREAM | {"x-max-length-bytes": 20000, "x-stream-max-segment-size-bytes": 5000}
    rabbit.declare("short", **short)
    rabbit.send("short", ["first"])
    pipeline.connect(rabbit.url)
    pipeline.read_from("short")
    pipeline.await_count(1)
    pipeline.pause()
    for n in range(30):
        rabbit.send("short", [f"{n:3000}"])
    pipeline.until(lambda: rabbit.first_offset("short") > 5, "the truncation")
    pipeline.resume()
    pipeline.await_text("removed the offsets 1 to")
    pipeline.await_all([f"{29:3000}"])
    kept = pipeline.messages()[1:]
    assert [int(m["payload"]) for m in kept] == list(range(30 - len(kept), 30))
    end = kept[-1]["headers"]["x-stream-offset"]
    for count in (2, 40):  # it ends before the position, and then behind it
        pipeline.pause()
        before = pipeline.count()
        with rabbit.channel() as channel:
            channel.queue_delete("short")
        rabbit.declare("short", **STREAM)
        wanted = [f"{n} of {count}" for n in range(count)]
        rabbit.send("short", wanted)
        pipeline.resume()
        assert payloads(pipeline, before + count)[before:] == wanted
        pipeline.await_text(f"created again after it was read up to offset {end};")
        end = pipeline.messages()[-1]["headers"]["x-stream-offset"]


def test_a_bounded_queue_gets_each_message_once(rabbit, pipeline):
    rabbit.declare("jobs", **{"x-max-length": 50, "x-overflow": "reject-publish"})
    pipeline.connect(rabbit.url)
    pipeline.produce(range(300))
    pipeline.write_to("amq.default?routing_key=jobs")
    pipeline.await_text("a queue is full")
    got = []
    pipeline.until(lambda: got.extend(int(body) for _, body in rabbit.take("jobs")) or len(got) >= 300, "all messages")
    assert sorted(got) == list(range(300))


def test_a_blocked_sink_keeps_its_connection(rabbit, pipeline):
    rabbit.declare("calm")
    pipeline.connect(rabbit.url)
    pipeline.produce(range(100))
    rabbit.evaluate("rabbit_alarm, set_alarm, [{{resource_limit, disk, rabbit@localhost}, []}]")
    try:
        pipeline.write_to("amq.default?routing_key=calm")
        pipeline.until(lambda: "blocks publishers" in pipeline.info().get("trouble", ""), "the wait")
    finally:
        rabbit.evaluate("rabbit_alarm, clear_alarm, [{resource_limit, disk, rabbit@localhost}]")
    pipeline.await_written()
    assert [int(body) for _, body in rabbit.take("calm")] == list(range(100))


def test_messages_that_close_the_channel_become_dead_letters(rabbit, pipeline):
    rabbit.declare("picky", **STREAM)
    pipeline.connect(rabbit.url)
    pipeline.produce([*range(20), "x" * 600000, 20])
    pipeline.produce(["reply"], "-H", "Amqp-Reply-To: amq.rabbitmq.reply-to")
    pipeline.produce(["type"], *(word for name in TEXTS for word in ("-H", f"{name}: {encoded(bytes([255, 0]))}")))
    pipeline.produce([21])
    pipeline.write_to("amq.default?routing_key=picky")
    pipeline.await_written(dead_letters=3 if rabbit.version == 4 else 2)
    pipeline.await_text("larger than configured max size")
    good(pipeline.run("station", "add", "back"))
    good(pipeline.run("flow", "add", "g", "--from", "c:picky", "--to", "back"))
    got = set()
    pipeline.until(lambda: got.update(good(pipeline.run("consume", "back")).split()) or got >= {str(n) for n in range(22)}, "all others")


def test_bytes_stay_bytes_from_queue_to_queue(rabbit, pipeline):
    headers = {"": "nameless", "a b": " x\ty\r\n", "raw": b"\xff\0", "none": None, "empty": "", "looks": encoded(b"x")}
    rabbit.declare("from")
    rabbit.declare("to")
    rabbit.send("from", [bytes(range(256))], headers=headers, correlation_id=b"\xfe\n")
    pipeline.connect(rabbit.url)
    good(pipeline.run("flow", "add", "f", "--from", "c:from", "--to", "c:amq.default?routing_key=to"))
    [(properties, body)] = pipeline.until(lambda: rabbit.take("to"), "the copy")
    assert (body, properties.correlation_id) == (bytes(range(256)), b"\xfe\n")
    assert headers.items() <= properties.headers.items()


def test_exchange_and_routing_key_are_computed(rabbit, pipeline):
    rabbit.declare("de")
    with rabbit.channel() as channel:
        channel.exchange_declare("shop-a", "topic")
        channel.queue_bind("de", "shop-a", "order.de.#")
    pipeline.connect(rabbit.url)
    orders = [{"shop": shop, "land": land} for shop, land in (("a", "de"), ("a", "de.x"), ("a", "#"), ("b", "de"), ("a", "fr"), ("a", "de"))]
    pipeline.produce(json.dumps(order | {"n": n}) for n, order in enumerate(orders))
    pipeline.write_to("shop-{payload.shop}?routing_key=order.{payload.land}")
    pipeline.await_written(dead_letters=4)
    assert {json.loads(body)["n"] for _, body in rabbit.take("de")} == {0, 5}
