# SPDX-License-Identifier: Apache-2.0
"""A station with retention by key keeps the last message of each key."""
import json
import random

import pytest

from support.cli_run import bad, good, lines, thebes
from support.harness import until
from support.replicas import Nodes, lead_at, request
from support.shifted_clock import Clock
from support.web_client import WEB, Web

pytestmark = [pytest.mark.thebes, pytest.mark.jetstream]


@pytest.fixture
def server(make_server):
    return make_server(*WEB, jetstream=True)


def content(web, station="prices"):
    messages = web.get(f"stations/{station}/messages", params={"limit": 1000}).json["messages"]
    return sorted((m["key"], m["payload"]) for m in messages)


def test_the_last_message_of_each_key_stays_and_a_tombstone_goes(server, run):
    web, keys = Web(server), ["tea", "a.b", "a%2Eb", "*", ">", "grüner Tee"]
    good(run("station", "add", "prices", "--retention", "key", "--partitions", "3"))
    good(run("schema", "add", "price", "-", "--type", "json", input='{"type": "integer"}'))
    good(run("schema", "attach", "price", "prices"))
    good(run("produce", "prices", "--key", "tea", input="1\n2\n"))
    batch = [{"key": key, "payload": str(n)} for n in (3, 4) for key in keys]
    assert web.post("stations/prices/messages/batch", json={"messages": batch}).status == 200
    good(run("produce", "prices", "", "--key", "tea"))
    server.again()
    assert content(web) == sorted((key, "" if key == "tea" else "4") for key in keys)

    assert {"retention": "key", "tombstone_age": 10**9}.items() <= web.patch("stations/prices", json={"tombstone_age": "1s", "accept_loss": True}).json["settings"].items()
    assert web.post("stations/prices/messages", params={"key": "*"}, data=b"").status == 200
    until(lambda: "*" not in dict(content(web)), "the end of the tombstone")
    assert sorted(dict(content(web))) == sorted(set(keys) - {"tea", "*"})

    bad(run("produce", "prices", "5"), 1, "needs a key")
    answers = [web.post("stations/prices/messages", params={"key": "a"}, data=b"5"),
               web.post("subjects/prices$2.final/request", params={"header": "Thebes-Key:a"}, data=b"6")]
    assert answers[0].json["partition"] == 1 and "belongs to partition 1" in answers[1].json["payload"]
    bad(run("station", "add", "prices", "--partitions", "4"), 1, "no further partitions")
    bad(run("station", "set", "prices", "--retention", "forever", "-y"), 2, "only for a new station")
    bad(run("station", "set", "prices", "--dedup-content", "1m"), 1, "cannot remember payloads")
    bad(run("station", "add", "other", "--tombstone-age", "1h"), 2, "goes with --retention key")
    assert web.post("stations", json={"name": "plain"}).status == 201
    assert "only for a new station" in web.patch("stations/plain", json={"retention": "key"}).message


def test_a_group_that_was_stopped_for_a_month_gets_the_tombstone(make_server, tmp_path):
    clock = Clock(tmp_path / "clock")
    server = make_server(jetstream=True, env=clock.env)
    url = ("--server", server.url())
    good(thebes("station", "add", "prices", "--retention", "key", "--group", "cache", *url))
    good(thebes("produce", "prices", "", "--key", "tea", *url))
    good(thebes("produce", "prices", "2", "--key", "milk", *url))

    server.stop()
    clock.shift(30 * 86400)
    server.start()
    assert good(thebes("consume", "prices", "--group", "cache", *url)) == "\n2\n"


@pytest.mark.bulk
async def test_replicas_keep_the_same_messages(make_server, connect):
    three = Nodes(make_server).start()
    nc, url = await connect(three[0]), ("--server", three[2].url())
    good(thebes("station", "add", "prices", "--retention", "key", "--replicas", "3", "--tombstone-age", "1s", *url))
    for leader, key, payload in (("n0", "tea", "1"), ("n0", "milk", "2"), ("n1", "tea", "3"), ("n1", "milk", "")):
        await lead_at(nc, leader, "prices$1")
        good(thebes("produce", "prices", payload, "--key", key, *url))
    await lead_at(nc, "n2", "prices$1")
    until(lambda: good(thebes("consume", "prices", "--from", "first", *url)) == "3\n", "only the last price of tea")


@pytest.mark.bulk
@pytest.mark.store_files
async def test_the_disk_shrinks(make_server, connect):
    server = make_server(config="journal { slot_size: 8MB, slot_count: 4 }", jetstream=True)
    nc, rng, keys = await connect(server), random.Random(1), 64
    js = nc.jetstream(timeout=60)

    def segment_bytes():
        try:
            return sum(path.stat().st_size for path in server.store.rglob("*.seg"))
        except FileNotFoundError:  # it was compacted meanwhile
            return 2**40

    assert lines(thebes("station", "add", "files", "--retention", "key", "--json", "--server", server.url()))
    for key in range(keys):
        await js.publish("files$1.final", rng.randbytes(10**6), headers={"Thebes-Key": str(key)})
        await js.publish("files$1.final", b"stays", headers={"Thebes-Key": f"small {key}"})
    until(lambda: 2**40 > segment_bytes() > keys * 10**6 // 2, "segments with the first versions")
    for key in range(keys):
        await js.publish("files$1.final", json.dumps(key).encode(), headers={"Thebes-Key": str(key)})
    until(lambda: segment_bytes() < 10**6, "compacted segments", seconds=120, pause=0.05)
    assert (await request(nc, "STREAM.INFO.files$1", timeout=30))["state"]["messages"] == 2 * keys
