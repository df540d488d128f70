# SPDX-License-Identifier: Apache-2.0
"""Flows from and to a real RabbitMQ. The other side is Pika."""
import pytest

from brokers import RabbitMQ
from pipeline import CA, CERTIFICATE, WRONG_CA, pipeline_that_allows
from pipeline import pipeline as pipeline  # a fixture
from support.harness import until

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk, pytest.mark.xdist_group("amqp")]


class Rabbit(RabbitMQ):
    def declare(self, queue, **arguments):
        """Returns the number of messages that are ready, and of consumers."""
        with self.channel() as channel:
            state = channel.queue_declare(queue, durable=True, arguments=arguments).method
            return state.message_count, state.consumer_count

    def send(self, queue, payloads, **properties):
        import pika

        with self.channel() as channel:
            channel.tx_select()
            for payload in payloads:
                channel.basic_publish("", queue, str(payload), pika.BasicProperties(delivery_mode=2, **properties))
            channel.tx_commit()

    def take_all(self, queue):
        """Returns (method, properties, body) of each message."""
        count = self.declare(queue)[0]
        with self.channel() as channel:
            taken = [delivery for _, delivery in zip(range(count), channel.consume(queue), strict=False)]
            if taken:
                channel.basic_ack(taken[-1][0].delivery_tag, multiple=True)  # those that have arrived since go back
            return taken


@pytest.fixture(scope="module")
def rabbit():
    with Rabbit() as server:
        server.url, server.tls_url = f"amqp://shop@127.0.0.1:{server.port}", f"amqps://shop@localhost:{server.tls_port}"
        yield server


def test_tls_and_logins(rabbit, pipeline, make_server):
    rabbit.declare("seen")
    assert "queue seen, messages: 0" in pipeline.accepts(rabbit.url, resource="seen")
    assert "exchange amq.topic exists" in pipeline.accepts(rabbit.tls_url + "/%2F", *CA, resource="amq.topic")
    assert "RabbitMQ" in pipeline.accepts(rabbit.tls_url.replace("shop@", ""), *CA, *CERTIFICATE, secret=None)
    pipeline.refuses("ACCESS_REFUSED", rabbit.url, secret="wrong")
    pipeline.refuses("NOT_ALLOWED", rabbit.url + "/other")
    pipeline.refuses("NOT_FOUND", rabbit.url, resource="missing")
    pipeline.refuses("certificate of localhost is not accepted", rabbit.tls_url, *WRONG_CA)
    pipeline_that_allows(make_server, "127.0.0.2").refuses("outbound_allow", rabbit.url)


def test_a_source_acknowledges_only_what_is_synced(rabbit, pipeline):
    rabbit.declare("held")
    pipeline.connect(rabbit.tls_url, *CA)
    pipeline.read_from("held")
    pipeline.until(lambda: rabbit.declare("held") == (0, 1), "the consumer")
    pipeline.freeze()
    rabbit.send("held", range(10), content_type="text/plain", message_id="m", headers={"Count": -7, "Good": True, "Nested": {"a": 1}})
    until(lambda: rabbit.declare("held") == (0, 1), "the deliveries")
    pipeline.server.kill()
    until(lambda: rabbit.declare("held") == (10, 0), "the return of all messages")
    pipeline.server.start()
    wanted = {"Amqp-Exchange": "amq.default", "Amqp-Routing-Key": "held", "Amqp-Redelivered": "true", "Amqp-Message-Id": "m", "Content-Type": "text/plain",
              "Count": "-7", "Good": "true"}
    assert wanted.items() <= pipeline.messages(10)[0]["headers"].items()
    with rabbit.channel() as channel:
        channel.queue_delete("held")
    pipeline.await_text("NOT_FOUND")


def test_nothing_is_lost_through_kills_in_either_direction(rabbit, pipeline):
    """One test for both, because RabbitMQ takes long to start."""
    rabbit.declare("in")
    rabbit.declare("out")
    rabbit.send("in", range(8000), content_type="text/plain", headers={"Color": "red"})
    pipeline.connect(rabbit.tls_url, *CA)
    pipeline.read_from("in?prefetch=200")
    assert pipeline.run("flow", "add", "back", "--from", "s", "--to", "c:amq.default?routing_key=out")[0] == 0
    for count in (1, 2000):
        pipeline.await_count(count)
        pipeline.server.again()
    pipeline.await_count(4000)
    rabbit.kill()
    pipeline.await_text("cannot be reached")
    rabbit.start()
    pipeline.await_all(range(8000))
    taken = []

    def has_all():
        taken.extend(rabbit.take_all("out"))
        return {int(body) for _, _, body in taken} == set(range(8000))

    pipeline.until(has_all, "all messages in the other queue")
    properties = taken[0][1]
    assert (properties.delivery_mode, properties.content_type, properties.headers["Color"]) == (2, "text/plain", "red")
    assert len({(p.message_id, body) for _, p, body in taken}) == len({p.message_id for _, p, _ in taken})


def test_a_sink_sets_unroutable_messages_aside_and_waits_for_a_full_queue(rabbit, pipeline):
    limit = {"x-max-length": 2, "x-overflow": "reject-publish"}
    rabbit.declare("short", **limit)
    pipeline.connect(rabbit.url)
    pipeline.produce(["a"], "-H", "CC: x")
    pipeline.produce(["b"], "-H", "Queue: nowhere")
    pipeline.produce(["c"], "-H", "Queue: " + "x" * 300)
    pipeline.produce(["d"])
    pipeline.write_to("amq.default?routing_key=short&routing_header=Queue")
    pipeline.await_written(dead_letters=2)
    pipeline.await_text("no queue for the routing key nowhere")
    pipeline.produce(["e"])
    pipeline.await_text("a queue is full")
    with rabbit.channel() as channel:
        assert [channel.basic_get("short", auto_ack=True)[2] for _ in range(2)] == [b"a", b"d"]
        pipeline.await_written(dead_letters=2)
        assert channel.basic_get("short", auto_ack=True)[2] == b"e"
