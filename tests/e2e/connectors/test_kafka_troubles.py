# SPDX-License-Identifier: Apache-2.0
"""Bytes, tombstones, computed topics, compressed backlogs, gaps and lag with a real Kafka broker."""
import json
import re
from pathlib import Path

from pipeline import pipeline as pipeline  # a fixture
from support.cli_run import good
from test_kafka import cluster as cluster
from test_kafka import kafka as kafka
from test_kafka import pytestmark as pytestmark


def test_bytes_come_back_also_with_a_new_key(kafka, pipeline):
    headers = [("trace", b"\0\1\xff\r\n"), ("two words", b" a "), ("empty", b""), ("like", b"=?binary?B?YQ==?=")]
    for topic in ("bytes", "same", "rekeyed", "edited"):
        kafka.add_topic(topic)
    kafka.send("bytes", [{"key": b"\0\xff", "value": b'{"id":"abcd"}', "headers": headers}, {"key": b"\0\xff", "value": None}, {"key": b"k", "value": b""}])
    pipeline.connect(kafka.url, secret=None)
    for name, *words in (("same",), ("rekeyed", "--key", "payload.id"), ("edited", "--set", "header['Thebes-Key'] = 'efgh'")):
        good(pipeline.run("flow", "add", name, "--from", "c:bytes", "--to", f"c:{name}", *words))
    for topic, keys in (("same", [b"\0\xff", b"\0\xff", b"k"]), ("rekeyed", [b"abcd", b"\0\xff", b"k"]), ("edited", [b"efgh"] * 3)):
        pipeline.until(lambda topic=topic: len(kafka.records(topic)) >= 3, f"the records of {topic}")
        records = kafka.records(topic)
        assert [(r.key, r.value) for r in records] == list(zip(keys, (b'{"id":"abcd"}', None, b""), strict=True))
        assert [h for h in records[0].headers if not h[0].startswith("Thebes-")] == headers


def test_a_tombstone_of_a_station_is_null(kafka, pipeline):
    kafka.add_topic("deletions")
    pipeline.connect(kafka.url, secret=None)
    good(pipeline.run("station", "add", "keyed", "--retention", "key"))
    for station in ("keyed", "s"):
        good(pipeline.run("produce", station, "", "--key", station))
    good(pipeline.run("flow", "add", "f", "--from", "keyed,s", "--to", "c:deletions"))
    pipeline.until(lambda: len(kafka.records("deletions")) >= 2, "both records")
    assert {r.key: r.value for r in kafka.records("deletions")} == {b"keyed": None, b"s": b""}


def test_a_message_chooses_its_topic(kafka, pipeline):
    kafka.add_topic("region.eu")
    kafka.add_topic("region.us", cleanup_policy="compact")
    pipeline.connect(kafka.url, secret=None)
    pipeline.produce(json.dumps({"region": region, "n": n}) for n, region in enumerate(["eu", "missing", "e u", None, "us", "eu"]))
    pipeline.produce(['{"region":"us","n":6}'], "--key", "k")
    pipeline.write_to("region.{payload.region}")
    pipeline.await_written(dead_letters=4)
    assert [[json.loads(r.value)["n"] for r in kafka.records(f"region.{region}")] for region in ("eu", "us")] == [[0, 5], [6]]


def test_a_backlog_that_inflates_beyond_the_workers_memory_is_read_in_parts(kafka, pipeline):
    """Zstandard makes 1.3 GB of these records fit into one usual answer of a broker."""
    kafka.add_topic("inflating", 4, compression_type="zstd")
    with kafka.client("KafkaProducer", acks="all", compression_type="gzip") as producer:  # Python's checksum is too slow for the plain bytes
        for n in range(1500):
            producer.send("inflating", b"0" * 900000, partition=n % 4).get(120)
    pipeline.connect(kafka.url, secret=None)
    good(pipeline.run("flow", "add", "f", "--from", "c:inflating", "--where", "header['Kafka-Offset'] < 0", "--to", "s"))
    for count in range(50, 200, 50):  # the rest would take minutes with sanitizers
        pipeline.until(lambda count=count: pipeline.info()["read"] >= count, f"{count} records")
    assert "worker" not in pipeline.story()
    pid = pipeline.server.process.pid
    workers = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    peaks = [int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{worker}/status").read_text())[1]) for worker in workers]
    assert max(peaks) < 1024 * 1024  # KiB; with sanitizers a worker has no limit


def test_gaps_and_lag_are_reported(kafka, pipeline):
    from kafka import TopicPartition

    kafka.add_topic("gaps")
    kafka.send_numbers("gaps", range(2))
    pipeline.connect(kafka.url, secret=None)
    pipeline.read_from("gaps")
    pipeline.await_all(range(2))
    pipeline.pause()
    kafka.send_numbers("gaps", range(2, 7))
    with kafka.client("KafkaAdminClient") as admin:
        admin.delete_records({TopicPartition("gaps", 0): 5})
        pipeline.await_source_lag(2)
        pipeline.resume()
        pipeline.await_missed(3, "Kafka removed the offsets 2 to 4")
        pipeline.await_all([5, 6])
        pipeline.await_source_lag(0)
        pipeline.pause()
        admin.delete_topics(["gaps"])
    kafka.add_topic("gaps")
    kafka.send_numbers("gaps", range(100, 110))  # beyond the position
    pipeline.resume()
    pipeline.await_missed(4, "it has other records now")
    assert [int(m["payload"]) for m in pipeline.messages(14)] == [0, 1, 5, 6, *range(100, 110)]
