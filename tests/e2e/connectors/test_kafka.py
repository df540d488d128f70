# SPDX-License-Identifier: Apache-2.0
"""Flows from and to a real Kafka broker. The other side is kafka-python."""
import contextlib
import select
import signal
import socket

import pytest

from brokers import CERTS, Kafka, SecondKafka
from pipeline import CA, CERTIFICATE, WRONG_CA, Pipeline, pipeline_that_allows
from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good
from support.harness import BUILD
from support.replicas import Nodes

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream, pytest.mark.bulk, pytest.mark.xdist_group("kafka"),
              pytest.mark.filterwarnings("ignore:(read|open)_text is deprecated")]  # in kafka-python


class Cluster(Kafka):
    @property
    def url(self):
        return f"kafka://127.0.0.1:{self.port}"

    def client(self, kind, *words, **options):
        import kafka

        return contextlib.closing(getattr(kafka, kind)(*words, bootstrap_servers=f"127.0.0.1:{self.port}", **options))

    def add_topic(self, name, partitions=1, **settings):
        from kafka.admin import NewTopic

        with self.client("KafkaAdminClient") as admin:
            admin.create_topics([NewTopic(name, partitions, 1, topic_configs={k.replace("_", "."): v for k, v in settings.items()})])

    def place_topic(self, name, *brokers):
        """Each argument lists the brokers of one partition, with its leader first."""
        from kafka.admin import NewTopic

        with self.client("KafkaAdminClient") as admin:
            admin.create_topics([NewTopic(name, -1, -1, replica_assignments=dict(enumerate(brokers)))])

    def send(self, topic, records):
        with self.client("KafkaProducer", acks="all") as producer:
            for sent in [producer.send(topic, **record) for record in records]:
                sent.get(120)

    def send_numbers(self, topic, numbers, partitions=(0,)):
        self.send(topic, [{"value": b"%d" % i, "partition": partitions[i % len(partitions)]} for i in numbers])

    def records(self, topic):
        from kafka import TopicPartition

        with self.client("KafkaConsumer", auto_offset_reset="earliest") as consumer:
            partitions = [TopicPartition(topic, i) for i in consumer.partitions_for_topic(topic)]
            consumer.assign(partitions)
            count, found = sum(consumer.end_offsets(partitions).values()), []
            while len(found) < count:
                found += [record for records in consumer.poll(1000).values() for record in records]
            return found


class Kafka3(Cluster):
    """Kafka 4 refuses the SCRAM logins of Debian 12's librdkafka."""

    jars = BUILD / "tools/kafka-3"


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as started:
        yield started


@pytest.fixture
def kafka(cluster):
    """A test that has failed may have left the broker down."""
    return cluster if cluster.process.poll() is None else cluster.start()


def numbers(messages):
    return [int(m["payload"]) for m in messages]


def test_tls_and_logins(kafka, pipeline):
    kafka.add_topic("logins", 2)
    url = f"kafkas://shop@localhost:{kafka.tls_port}"
    assert "partitions: 2" in pipeline.accepts(f"{url}?sasl=plain", *CA, resource="logins")
    pipeline.refuses("uthentication", url, *CA, secret="wrong")
    pipeline.refuses("certificate verify failed", url, *WRONG_CA)
    pipeline.refuses("certificate verify failed", url)
    pipeline.accepts(f"kafkas://127.0.0.1:{kafka.client_port}", *CA, *CERTIFICATE, secret=None, resource="logins")
    pipeline.refuses("SSL", f"kafkas://127.0.0.1:{kafka.client_port}", *CA, secret=None)
    pipeline.refuses("certificate verify failed", f"kafkas://localhost:{kafka.false_port}", "--tls-ca-file", CERTS / "elsewhere.pem", secret=None)
    pipeline.refuses("Unknown topic", url, *CA, resource="missing")
    code, _, err = pipeline.run("connector", "add", "x", kafka.url, "--option", "plugin.library.paths=x")
    assert code != 0 and "has no option" in err


def test_scram_logins(pipeline: Pipeline) -> None:
    with Kafka3() as kafka:
        kafka.add_topic("logins", 2)
        for sasl in ("scram-sha-256", "scram-sha-512"):
            url = f"kafkas://shop@localhost:{kafka.tls_port}?sasl={sasl}"
            assert "partitions: 2" in pipeline.accepts(url, *CA, resource="logins")
            pipeline.refuses("uthentication", url, *CA, secret="wrong")

        kafka.send_numbers("logins", range(10), (0, 1))
        pipeline.connect(url, *CA)
        pipeline.read_from("logins")
        pipeline.await_all(range(10))


def test_advertised_addresses_must_be_allowed(kafka, make_server):
    kafka.add_topic("advertised")
    pipeline = pipeline_that_allows(make_server, "127.0.0.1")
    pipeline.accepts(kafka.url, secret=None, resource="advertised")
    url = f"kafka://127.0.0.1:{kafka.other_port}"
    with socket.create_server(("127.0.0.2", kafka.other_port)) as advertised:
        pipeline.refuses("outbound_allow", url, secret=None, resource="advertised")
        pipeline.connect(url, secret=None)
        pipeline.produce(["a"])
        pipeline.write_to("advertised")
        pipeline.await_text("outbound_allow")
        assert not select.select([advertised], [], [], 0)[0]


def test_keys_and_headers_go_both_ways(kafka, pipeline):
    sent = [{"key": b"k1", "value": b"a", "headers": [("Color", b"red"), ("Kafka-Offset", b"99")]}, {"key": b"\0\xff", "value": b"b"},
            {"key": b"k1", "value": None}, {"key": None, "value": b""}]
    kafka.add_topic("there")
    kafka.add_topic("back")
    kafka.send("there", sent)
    pipeline.connect(f"kafkas://shop@localhost:{kafka.tls_port}", *CA)
    pipeline.read_from("there")
    headers = pipeline.messages(4)[0]["headers"]
    assert {"Kafka-Topic": "there", "Kafka-Partition": "0", "Kafka-Offset": "0", "Thebes-Key": "k1", "Color": "red"}.items() <= headers.items()
    pipeline.run("flow", "rm", "f", "-y")
    pipeline.write_to("back?compression=gzip")
    pipeline.await_written()
    back = kafka.records("back")
    assert [(r.key, r.value) for r in back] == [(r["key"], r["value"]) for r in sent]
    assert dict(back[0].headers)["Color"] == b"red" and "Kafka-Offset" not in dict(back[0].headers)


def test_a_source_stores_each_record_once_through_kills(kafka, pipeline):
    kafka.add_topic("orders", 3)
    kafka.send_numbers("orders", range(15000), (0, 1, 2))
    pipeline.connect(kafka.url, secret=None)
    pipeline.read_from("orders")
    for count in (1, 4000):
        pipeline.await_count(count)
        pipeline.server.again()
    pipeline.await_count(6000)
    kafka.kill()
    pipeline.await_text("Connection refused")
    kafka.start()
    kafka.send_numbers("orders", range(15000, 15300), (0, 1, 2))
    pipeline.await_all(range(15300))
    found = numbers(pipeline.messages())
    for partition in range(3):
        assert [i for i in found if i % 3 == partition] == list(range(partition, 15300, 3))


def test_a_source_continues_on_another_node(kafka, make_server):
    kafka.add_topic("moving", 2)
    nodes = Nodes(make_server).start()
    pipeline = Pipeline(nodes[0], "--replicas", "3")
    pipeline.connect(kafka.url, secret=None)
    pipeline.read_from("moving")
    for step, node in enumerate(nodes.nodes):
        kafka.send_numbers("moving", range(step * 2000, (step + 1) * 2000), (0, 1))
        node.again()
        nodes.ready()
    pipeline.await_all(range(6000))
    assert sorted(numbers(pipeline.messages()), key=lambda i: i % 2) == [*range(0, 6000, 2), *range(1, 6000, 2)]


def test_a_source_follows_new_partitions_and_reports_removed_records(kafka, pipeline):
    from kafka import TopicPartition
    from kafka.admin import NewPartitions

    first = TopicPartition("growing", 0)
    kafka.add_topic("growing")
    kafka.send_numbers("growing", range(5))
    pipeline.connect(kafka.url, secret=None)
    pipeline.read_from("growing?start=latest&group=watched")
    with kafka.client("KafkaConsumer", group_id="watched") as watcher:
        pipeline.until(lambda: watcher.committed(first) == 5, "the group's offset")
    with kafka.client("KafkaAdminClient") as admin:
        admin.create_partitions({"growing": NewPartitions(2)})
        kafka.send_numbers("growing", [100], (1,))
        assert numbers(pipeline.messages()) == [100]
        pipeline.pause()
        kafka.send_numbers("growing", range(5, 10))
        admin.delete_records({first: 8})
    pipeline.resume()
    assert numbers(pipeline.messages(3)) == [100, 8, 9]
    pipeline.await_text("partition 0: Kafka removed the offsets 5 to 7")


def test_a_source_leaves_out_aborted_transactions(kafka, pipeline):
    kafka.add_topic("atomic")
    with kafka.client("KafkaProducer", transactional_id="t") as producer:
        producer.init_transactions()
        for value, end in ((b"1", producer.abort_transaction), (b"2", producer.commit_transaction)):
            producer.begin_transaction()
            producer.send("atomic", value).get(120)
            end()
    pipeline.connect(kafka.url, secret=None)
    pipeline.read_from("atomic")
    assert numbers(pipeline.messages()) == [2]


def test_a_sink_loses_nothing_through_kills(kafka, pipeline):
    from kafka.partitioner import murmur2

    kafka.add_topic("out", 4)
    pipeline.connect(kafka.url, secret=None)
    pipeline.produce(range(20000), "--key", "customer-7")
    pipeline.write_to("out")
    pipeline.until(lambda: pipeline.info()["lag"] < 20000, "the first records")
    pipeline.server.again()
    pipeline.await_written()
    kafka.process.send_signal(signal.SIGSTOP)  # so that it dies with a write in flight
    pipeline.produce(range(20000, 21000), "--key", "customer-7")
    kafka.kill()
    pipeline.await_text("Connection refused")
    kafka.start()
    pipeline.await_written()
    records = kafka.records("out")
    by_id = {dict(r.headers)["Thebes-Id"]: int(r.value) for r in records}
    assert list(by_id.values()) == list(range(21000))
    assert {r.partition for r in records} == {(murmur2(b"customer-7") & 0x7FFFFFFF) % 4}


def test_only_a_refused_record_becomes_a_dead_letter(kafka, pipeline):
    kafka.add_topic("small", max_message_bytes="2000")
    pipeline.connect(kafka.url, secret=None)
    pipeline.produce([*range(100), "x" * 5000, *range(100, 200)])
    pipeline.write_to("small")
    pipeline.await_written(dead_letters=1)
    pipeline.await_text("Message size too large")
    assert [int(r.value) for r in kafka.records("small")] == list(range(200))


def test_a_compacted_topic_refuses_records_without_a_key(kafka, pipeline):
    kafka.add_topic("compact", cleanup_policy="compact")
    pipeline.connect(kafka.url, secret=None)
    pipeline.produce(range(50))
    pipeline.produce(["kept"], "--key", "k")
    pipeline.write_to("compact")
    pipeline.await_written(dead_letters=50)
    assert [r.value for r in kafka.records("compact")] == [b"kept"]


def test_flows_follow_a_new_leader_and_wait_for_a_partition_without_one(kafka, pipeline):
    with SecondKafka(kafka) as second:
        kafka.place_topic("from", [2, 1], [1, 2])
        kafka.place_topic("to", [2, 1])
        kafka.place_topic("single", [1], [2])
        kafka.send_numbers("from", range(6000), (0, 1))
        kafka.send_numbers("single", range(2), (0, 1))
        pipeline.connect(kafka.url, secret=None)
        good(pipeline.run("station", "add", "other"))
        good(pipeline.run("flow", "add", "stuck", "--from", "c:single", "--to", "other"))
        pipeline.until(lambda: len(pipeline.run("consume", "other", "--from", "1")[1].split()) == 2, "both partitions")
        good(pipeline.run("flow", "add", "back", "--from", "s", "--to", "c:to"))
        pipeline.read_from("from")
        pipeline.await_count(1)
        second.kill()
        pipeline.until(lambda: "the leader of a partition does not answer" in pipeline.run("flow", "info", "stuck")[1], "the reason")
    kafka.send_numbers("from", range(6000, 7000), (0, 1))
    pipeline.await_all(range(7000))
    stored = numbers(pipeline.messages())
    assert sorted(stored, key=lambda i: i % 2) == [*range(0, 7000, 2), *range(1, 7000, 2)]
    pipeline.until(lambda: list(dict.fromkeys(int(r.value) for r in kafka.records("to"))) == stored, "all records in order")


def test_a_paused_flow_begins_when_it_is_added_and_other_options_keep_the_offsets(kafka, pipeline):
    kafka.add_topic("kept")
    kafka.send_numbers("kept", [0])
    pipeline.connect(kafka.url, secret=None)
    good(pipeline.run("flow", "add", "f", "--from", "c:kept?start=latest", "--to", "s", "--paused"))
    pipeline.until(lambda: [p.get("unready_sources") for p in pipeline.info()["partitions"]] == [[]] and pipeline.info()["partitions"][0]["state"] == "paused",
                   "the beginning")
    kafka.send_numbers("kept", [1])
    good(pipeline.run("flow", "set", "f", "--from", "c:kept?start=earliest"))
    pipeline.resume()
    assert numbers(pipeline.messages()) == [1]
