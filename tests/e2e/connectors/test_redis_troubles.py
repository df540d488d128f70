# SPDX-License-Identifier: Apache-2.0
"""Bytes, computed streams, bad messages, gaps and lag with a real Redis."""
import json

import pytest

from connector_tools import PASSWORD
from pipeline import Pipeline
from support.cli_run import bad, good
from support.replicas import Nodes
from test_connectors import redis as redis
from test_mqtt_troubles import encoded

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


@pytest.fixture
def pipeline(make_server, redis):
    pipeline = Pipeline(make_server(jetstream=True))
    pipeline.connect(redis.url.replace("//", "//shop@"), secret=PASSWORD)
    return pipeline


def payloads(redis, stream):
    return list(dict.fromkeys(entry["payload"] for entry in redis.entries(stream)))


def test_a_message_chooses_its_stream(redis, pipeline):
    redis.cli("SET", "out:{t}:text", "no stream")
    redis.cli("ACL", "SETUSER", "shop", "resetkeys", "~out:{t}:[at]*")
    sent = [json.dumps({"id": value}) for value in ("a", "text", "denied", "a b", None, "a\r\nFLUSHALL")]
    pipeline.produce(sent)
    target = "c:out:{{t}}:{payload.id}"
    assert "c:out:{t}:a b" in good(pipeline.run("flow", "test", "--from", "s", "--to", target))
    bad(pipeline.run("flow", "add", "f", "--from", "s", "--to", "c:out:{t t}"), 1, "write {{ and }}")
    good(pipeline.run("flow", "add", "f", "--from", "s", "--to", target))
    pipeline.until(lambda: pipeline.info()["dead_letters"] == 4 and redis.entries("out:{t}:a b"), "four dead letters")
    assert (payloads(redis, "out:{t}:a"), payloads(redis, "out:{t}:a b")) == ([sent[0]], [sent[3]])


@pytest.mark.bulk
def test_braces_of_an_older_flow_stay_literal(redis, pipeline):
    definition = {"from": ["s"], "to": "c:{payload.id}", "computed": False}
    assert "error" not in json.loads(good(pipeline.run("request", "$JS.API.THEBES.FLOW.ADD.f", json.dumps(definition))))
    good(pipeline.run("flow", "set", "f", "--where", "payload.id > 0", "--to", "c:{payload.id}"))
    exported = good(pipeline.run("export"))
    assert "c:{{payload.id}}" in exported
    pipeline.produce(['{"id":1}'])
    pipeline.until(lambda: redis.entries("{payload.id}"), "the entry")
    good(pipeline.run("flow", "set", "f", "--to", "c:{ payload.id }"))
    pipeline.produce(['{"id":2}'])
    pipeline.until(lambda: redis.entries("2"), "the entry of the computed stream")


@pytest.mark.bulk
def test_bytes_of_fields_come_back(redis, pipeline):
    redis.cli(input='XADD in * payload "\\xff\\x00" "a b" "M\\xfcller" Note " x\\r\\n"\nXADD in * data "\\x08\\x96\\x01" text "a\\tb"\n')
    pipeline.read_from("in")
    assert json.loads(pipeline.messages(2)[1]["payload"]) == {"data": encoded(b"\x08\x96\x01"), "text": "a\tb"}
    good(pipeline.run("flow", "add", "back", "--from", "s", "--to", "c:out"))
    pipeline.until(lambda: int(redis.cli("XLEN", "out")) >= 2, "both entries")
    first = redis.cli("--csv", "XRANGE", "out", "-", "+", "COUNT", 1)
    assert '"payload","\\xff\\x00"' in first and '"a b","M\\xfcller","Note"," x\\r\\n"' in first


@pytest.mark.bulk
def test_an_entry_above_the_limit_of_redis_becomes_a_dead_letter(redis, make_server):
    pipeline = Pipeline(make_server(jetstream=True, config="max_payload: 4000000"))
    pipeline.connect(redis.url, secret=PASSWORD)
    assert redis.cli("CONFIG", "SET", "proto-max-bulk-len", "1mb") == "OK\n"
    pipeline.produce(["a", "x" * 3000000, "b"])
    pipeline.write_to("out")
    pipeline.await_written(dead_letters=1)
    assert payloads(redis, "out") == ["a", "b"]


@pytest.mark.bulk
def test_gaps_and_lag_are_reported_with_three_replicas(redis, make_server):
    nodes = Nodes(make_server).start()
    pipeline = Pipeline(nodes[0], "--replicas", "3")
    pipeline.connect(redis.url, secret=PASSWORD)
    redis.cli("XADD", "in", "1-0", "payload", "old")
    pipeline.read_from("in")
    pipeline.await_all(["old"])
    pipeline.pause()
    redis.cli("DEL", "in")
    for n in (1, 2):  # the new stream passes the position
        redis.cli("XADD", "in", f"{n}-0", "payload", f"new {n}")
    pipeline.resume()
    pipeline.await_all(["new 1", "new 2"])
    pipeline.await_missed(1, "created again")
    pipeline.pause()
    redis.add("in", range(5))
    redis.cli("XTRIM", "in", "MAXLEN", 2)
    pipeline.await_source_lag(2)
    pipeline.resume()
    pipeline.await_missed(4, "3 of its entries are missing")
    pipeline.await_source_lag(0)
    assert [m["payload"] for m in pipeline.messages(5)] == ["old", "new 1", "new 2", "3", "4"]
